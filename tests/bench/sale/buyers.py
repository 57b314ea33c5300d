"""The buyers of sale.py, on psycopg_pool or SQLAlchemy. Prints seconds, attempts and errors."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import sqlalchemy
import treaty
import treaty.psycopg
import treaty.sqlalchemy
from psycopg_pool import ConnectionPool

URL, SHAPE = os.environ["DATABASE_URL"], os.environ["SHAPE"]
BUYERS, PRODUCTS, POOL, TIMEOUT = (int(os.environ[name]) for name in ("BUYERS", "PRODUCTS", "POOL", "TIMEOUT"))
attempts = []

if sys.argv[1] == "psycopg_pool":
    pool = ConnectionPool(
        URL, open=True, connection_class=treaty.psycopg.Connection, **({"min_size": POOL} if POOL else {})
    )
    pool.wait()

    def write(sql):
        with pool.connection() as db:
            db.execute(sql)
else:
    engine = sqlalchemy.create_engine(URL.replace("://", "+psycopg://", 1), **({"pool_size": POOL} if POOL else {}))
    treaty.sqlalchemy.install(engine)

    def write(sql):
        with engine.begin() as db:
            db.execute(sqlalchemy.text(sql))


def take(product):
    write(f"UPDATE items SET n = n - 1 WHERE id = '{product % PRODUCTS}'")


def buy(buyer):
    def work():
        attempts.append(buyer)
        if SHAPE == "last":
            time.sleep(0.5)
            write(f"INSERT INTO sale VALUES ({buyer})")
            take(buyer)
            return
        take(buyer)
        time.sleep(0.05)
        if SHAPE == "crossed":
            take(buyer + 1)
        write(f"INSERT INTO sale VALUES ({buyer})")

    try:
        treaty.retry("buy", work, timeout=TIMEOUT)
    except Exception as error:
        print(error, file=sys.stderr)
        return 1
    return 0


started = time.monotonic()
with ThreadPoolExecutor(BUYERS) as threads:
    errors = sum(threads.map(buy, range(BUYERS)))
print(time.monotonic() - started, len(attempts), errors, flush=True)
os._exit(0)  # the pool's threads would delay the exit
