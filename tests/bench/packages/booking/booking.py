"""The Python client of tests/bench/booking.py, on SQLAlchemy. PyMySQL sends each statement as text."""

import contextlib
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import sqlalchemy
import treaty
import treaty.sqlalchemy

CLIENTS, GUESTS = 8, 1000
LINES = [line.split(" ", 2) for line in Path(sys.argv[1]).read_text("utf-8").splitlines()]
ENGINES = [
    sqlalchemy.create_engine(f"mysql+pymysql://treaty:treaty@127.0.0.1:{port}/{name}", pool_size=CLIENTS)
    for port, name in zip(sys.argv[2::2], sys.argv[3::2], strict=True)
]
client, numbers = treaty.Client(), itertools.count(1)


class Declined(Exception):
    pass


def book(number: int) -> None:
    guest = number * 37 % GUESTS
    values = {"g": guest, "e": f"g{guest}@example.com", "c": f"{time.time_ns() // 1000 * GUESTS + guest:036}"}
    for side, engine in enumerate(ENGINES):
        if side == 1 and number % 10 == 0:
            raise Declined
        with engine.begin() as db:
            for database, names, sql in LINES:
                if database == str(side):
                    db.exec_driver_sql(sql.replace("?", "%s"), tuple(values[name] for name in names)).close()


def book_until(deadline: float) -> int:
    committed = 0
    while time.monotonic() < deadline:
        with contextlib.suppress(Declined):
            client.retry("booking", partial(book, next(numbers)))
            committed += 1
    return committed


for each in ENGINES:
    treaty.sqlalchemy.install(each)
with ThreadPoolExecutor(CLIENTS) as pool:
    for seconds in sys.stdin:
        print(sum(pool.map(book_until, [time.monotonic() + float(seconds)] * CLIENTS)), flush=True)
