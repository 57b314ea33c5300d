"""A shop or its wallet, as it is after the step $STEP of docs/operate/adopting.md."""

import os
import sys
from functools import partial

import flask
import requests
import sqlalchemy

STEP = int(os.environ["STEP"])
URL = os.environ["DATABASE_URL"].replace("mysql:", "mysql+pymysql:").replace("postgresql:", "postgresql+psycopg:")
app, engine, new_session = flask.Flask(__name__), sqlalchemy.create_engine(URL), requests.Session

if STEP >= 4:
    import treaty
    import treaty.requests
    import treaty.sqlalchemy
    import treaty.wsgi

    treaty.sqlalchemy.install(engine)
    treaty.Once(treaty.sqlalchemy.Barrier(engine)).create_table()
    routes = {"join" if STEP >= 7 else "may_join": ["/pay", "/balance"]}
    app.wsgi_app = treaty.wsgi.Middleware(app.wsgi_app, **routes)
    new_session = partial(treaty.requests.Session, origins=os.environ["WALLETS"].split())


class Declined(Exception):
    pass


def local_transaction(work):
    while True:
        try:
            with engine.begin() as db:
                return work(lambda sql: db.execute(sqlalchemy.text(sql), flask.request.json))
        except sqlalchemy.exc.OperationalError as error:
            is_conflict = getattr(error.orig, "sqlstate", "") == "40001" or error.orig.args[0] == 1213
            if STEP < 3 or not is_conflict or STEP >= 4 and treaty.current_xid():
                raise


@app.get("/balance")
def balance():
    return {"balance": local_transaction(lambda sql: sql("SELECT n FROM account WHERE id = :buyer").scalar())}


@app.post("/pay")
def pay():
    def debit(sql):
        sql("UPDATE account SET n = n - :price WHERE id = :buyer")
        sql("INSERT INTO payment VALUES (:id, :price)")

    local_transaction(debit)
    return {}


@app.post("/checkout")
def checkout():
    order = flask.request.json

    def call(method, path):
        with new_session() as session:
            session.trust_env = False
            response = session.request(method, order["wallet"] + path, json=order)
            response.raise_for_status()
            return response.json()

    def sell(sql):
        sql("UPDATE stock SET n = n - 1 WHERE id = :item")
        sql("INSERT INTO orders VALUES (:id, :price)")
        call("POST", "/pay")

    def buy():
        if call("GET", "/balance")["balance"] < order["price"]:
            raise Declined
        local_transaction(sell)
        if STEP >= 6 and order["is_fraud"]:  # both databases have committed
            raise Declined

    try:
        treaty.retry("checkout", buy, attempts=60) if STEP >= 6 else buy()
    except Declined:
        return {}, 402
    return {}


app.run("127.0.0.1", int(sys.argv[1]))
