"""The clients, callees and participants of packages.py, on Flask and SQLAlchemy."""

import contextlib
import itertools
import os
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import flask
import sqlalchemy
import treaty
import treaty.requests
import treaty.sqlalchemy
import treaty.wsgi
from checkout import Declined, next_checkout
from werkzeug.middleware.dispatcher import DispatcherMiddleware

WAY, URL, ACCOUNTS = os.environ["WAY"], os.environ["URL"], int(os.environ["ACCOUNTS"])
WORK = os.environ["WORK"]
AMOUNTS = {"payer": -1, "payee": 1}
# The multiples of the amount that each operation adds to the balance and to the frozen sum.
OPERATIONS = {"try": (0, 1), "confirm": (1, -1), "cancel": (0, -1), "action": (1, 0), "compensate": (-1, 0)}
UPDATE = sqlalchemy.text("UPDATE account SET balance = balance + :balance, frozen = frozen + :frozen WHERE id = :id")
STEPS = [{"name": side, "action": f"{URL}/{side}", "compensation": f"{URL}/{side}"} for side in AMOUNTS]


def update(db: sqlalchemy.Connection, side: str, account: int, op: str = "action") -> None:
    balance, frozen = (AMOUNTS[side] * factor for factor in OPERATIONS[op])
    db.execute(UPDATE, {"balance": balance, "frozen": frozen, "id": account})


engines, barriers, mounts = {}, {}, {}
for name in AMOUNTS:
    dsn = os.environ[name.upper()].replace("mysql:", "mysql+pymysql:").replace("postgresql:", "postgresql+psycopg:")
    engines[name] = sqlalchemy.create_engine(dsn, pool_size=32, max_overflow=0)
    if WAY in ("at", "callees"):
        treaty.sqlalchemy.install(engines[name])
    elif WAY != "plain":
        barriers[name] = treaty.sqlalchemy.Barrier(engines[name])
        barriers[name].create_table()
        participant = treaty.Participant(barriers[name])
        participant.on(*OPERATIONS)(lambda db, call, side=name: update(db, side, call.data["id"], call.op))
        mounts["/" + name] = treaty.wsgi.App(participant)
        mounts["/check/" + name] = treaty.wsgi.App(treaty.CheckBack(barriers[name]))

client, app = treaty.Client(), flask.Flask(__name__)
app.wsgi_app = DispatcherMiddleware(treaty.wsgi.Middleware(app.wsgi_app, join=["/callee/"]), mounts)


@app.post("/callee/<side>/<int:account>")
def write(side: str, account: int) -> dict[str, Any]:
    with engines[side].begin() as db:
        update(db, side, account)
    return {}


def transfer(session: treaty.requests.Session, account: int) -> None:
    def both_sides() -> None:
        for side in AMOUNTS:
            if WAY == "tcc":
                client.tcc(f"{URL}/{side}", {"id": account})
            elif WAY == "callees":
                session.post(f"{URL}/callee/{side}/{account}").raise_for_status()
            else:
                write(side, account)

    work = next_checkout(engines) if WORK == "checkout" else both_sides
    if WAY == "plain":
        work()
    elif WAY == "saga":
        client.start_saga({"name": "transfer", "steps": STEPS}, {"id": account}, wait=60)
    elif WAY == "message":
        deliveries = [{"to": URL + "/payee", "data": {"id": account}}]
        with client.message(
            "transfer", barriers["payer"], check=URL + "/check/payer", deliveries=deliveries
        ) as message:
            update(message.db, "payer", account)
    else:
        client.retry(WORK, work)


@app.post("/run")
def run() -> str:
    """Returns the number of transfers or checkouts that have committed."""
    clients, deadline = flask.request.json["clients"], time.monotonic() + flask.request.json["seconds"]

    def keep_transferring(first: int) -> int:
        count, accounts = 0, itertools.cycle(range(first, ACCOUNTS, clients))
        with treaty.requests.Session(origins=[URL]) as session:
            while not count or time.monotonic() < deadline:
                with contextlib.suppress(Declined):
                    transfer(session, next(accounts))
                    count += 1
        return count

    with ThreadPoolExecutor(clients) as pool:
        return str(sum(pool.map(keep_transferring, range(clients))))
