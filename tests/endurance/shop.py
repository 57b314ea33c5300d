"""A shop on the default path: orders in PostgreSQL, and a wallet service on MySQL that is called over HTTP."""

import json
import random
import socketserver
import threading
from typing import NamedTuple
from wsgiref import simple_server

import sqlalchemy
import treaty
import treaty.psycopg
import treaty.requests
import treaty.sqlalchemy
import treaty.wsgi

CUSTOMERS = ITEMS = 500
SCHEMA = {
    "postgresql": f"""
        CREATE TABLE customer (id int PRIMARY KEY, points int NOT NULL);
        CREATE TABLE stock (id int PRIMARY KEY, sold int NOT NULL);
        CREATE TABLE orders (id int PRIMARY KEY, customer int REFERENCES customer, item int REFERENCES stock, state text);
        CREATE INDEX ON orders (customer);
        INSERT INTO customer SELECT generate_series(0, {CUSTOMERS - 1}), 0;
        INSERT INTO stock SELECT generate_series(0, {ITEMS - 1}), 0""",
    "mysql": """
        CREATE TABLE wallet (id int PRIMARY KEY, spent int NOT NULL);
        CREATE TABLE payment (id int PRIMARY KEY, price int NOT NULL)""",
}


class Declined(Exception):
    pass


class Order(NamedTuple):
    id: int
    customer: int
    item: int
    price: int
    is_declined: bool


def make_order(seed, number):
    """A tenth of the orders want the hot item 0, and a tenth are declined after all their writes."""
    rng = random.Random(f"{seed} {number}")
    item = 0 if rng.random() < 0.1 else rng.randrange(ITEMS)
    return Order(number, rng.randrange(CUSTOMERS), item, rng.randint(1, 99), rng.random() < 0.1)


class Server(socketserver.ThreadingMixIn, simple_server.WSGIServer):
    daemon_threads = True


class QuietHandler(simple_server.WSGIRequestHandler):
    def log_request(self, *_):
        pass


def make_engine(dsn, **options):
    url = dsn.replace("mysql:", "mysql+pymysql:").replace("postgresql:", "postgresql+psycopg:")
    return sqlalchemy.create_engine(url, **options)


def serve_wallet(dsn):
    """Returns the service's origin."""
    engine = make_engine(dsn)
    treaty.sqlalchemy.install(engine)

    def pay(environ, start_response):
        order = Order(*json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))))
        with engine.begin() as db:
            db.exec_driver_sql(
                "INSERT INTO wallet (id, spent) VALUES (%s, %s) ON DUPLICATE KEY UPDATE spent = spent + %s",
                (order.customer, order.price, order.price),
            )
            db.exec_driver_sql("INSERT INTO payment (id, price) VALUES (%s, %s)", (order.id, order.price))
        start_response("200 OK", [("Content-Length", "2")])
        return [b"{}"]

    app = treaty.wsgi.Middleware(pay, join=["/"], once=treaty.Once(treaty.sqlalchemy.Barrier(engine)))
    server = simple_server.make_server("127.0.0.1", 0, app, Server, QuietHandler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


class Buyer:
    """It keeps one connection for the whole run, so that a leak in its backend shows."""

    def __init__(self, dsn, wallet):
        self.db = treaty.psycopg.Connection.connect(dsn, autocommit=True)
        self.wallet, self.http = wallet, treaty.requests.Session(origins=[wallet])
        self.http.trust_env = False

    def buy(self, order):
        db = self.db
        with db.transaction():
            db.execute("UPDATE stock SET sold = sold + 1 WHERE id = %s", [order.item])
            db.execute("SELECT FROM customer WHERE id = %s FOR UPDATE", [order.customer])
            # The points are wrong if this read counts an order that is then declined.
            (earlier,) = db.execute("SELECT count(*) FROM orders WHERE customer = %s", [order.customer]).fetchone()
            db.execute("UPDATE customer SET points = points + %s WHERE id = %s", [earlier + 1, order.customer])
            db.execute("INSERT INTO orders (id, customer, item, state) VALUES (%s, %s, %s, 'new')", order[:3])
        self.http.post(self.wallet + "/pay", json=order, headers={"Idempotency-Key": "pay"}).raise_for_status()
        db.execute("UPDATE orders SET state = 'paid' WHERE id = %s", [order.id])
        if order.is_declined:
            raise Declined
