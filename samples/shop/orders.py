import os

import treaty.psycopg
import treaty.requests
import treaty.wsgi
from flask import Flask
from psycopg_pool import ConnectionPool

WALLET = os.environ["WALLET_URL"]
pool = ConnectionPool(os.environ["ORDERS_DB"], connection_class=treaty.psycopg.Connection, open=True)
http = treaty.requests.Session(origins=[WALLET])
app = Flask(__name__)
app.wsgi_app = treaty.wsgi.Middleware(app.wsgi_app, join=[])  # every route is public


class Declined(Exception):
    pass


def place_order(buyer: str, item: str, cart: str) -> None:
    with pool.connection() as db:  # a local transaction, which commits at the end of this block
        if not db.execute("INSERT INTO checkout VALUES (%s, %s) ON CONFLICT DO NOTHING", [buyer, cart]).rowcount:
            return  # an earlier click has bought this cart
        row = db.execute("SELECT price, stock FROM item WHERE name = %s FOR UPDATE", [item]).fetchone()
        price, stock = row or (0, 0)
        if stock == 0:
            raise Declined("sold out")
        db.execute("UPDATE item SET stock = stock - 1 WHERE name = %s", [item])
        db.execute("INSERT INTO sale (buyer, item) VALUES (%s, %s)", [buyer, item])
    response = http.post(WALLET + "/pay", json={"buyer": buyer, "price": price}, timeout=30)
    if response.status_code == 402:
        raise Declined(response.text)
    response.raise_for_status()


@app.post("/buy/<buyer>/<item>/<cart>")
def buy(buyer: str, item: str, cart: str) -> tuple[str, int]:
    try:
        treaty.retry("buy", lambda: place_order(buyer, item, cart), business_key=buyer)
    except (Declined, treaty.RolledBack) as error:
        return f"declined: {error}\n", 409
    except treaty.Unknown as error:  # the commit got no response, and may have succeeded
        return f"pending: {error.xid}\n", 202
    return "bought\n", 200
