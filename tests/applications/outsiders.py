"""A shop whose checkouts are often declined ends as its twin in one database does, on PostgreSQL and on MariaDB.

While a checkout is undecided, a refund saga, an expiry consumer or an admin starts on the same order. Procrastinate
runs a job for each sale, and an incremental copy follows the stock. In the twin, each checkout is one local
transaction, so the database itself makes the others wait.
"""

import random
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from socketserver import ThreadingMixIn
from typing import Any
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

import procrastinate
import psycopg
import sqlalchemy
import treaty
import treaty.psycopg
import treaty.sqlalchemy
import treaty.wsgi
from direct_world import Direct
from psycopg_pool import ConnectionPool
from world import Process, World, until

ORDERS = 80
HOT = 0  # the item of every fourth order
WORKER = """
import sys, procrastinate, psycopg
queue = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=sys.argv[1]))
@queue.task(name="mail")
def mail(shop, order):
    with psycopg.connect(sys.argv[1]) as db:
        db.execute("INSERT INTO mails VALUES (%s, %s)", [shop, order])
queue.run_worker()
"""


class Declined(Exception):
    pass


def schema(kind: str) -> list[str]:
    numbers = range(ORDERS + 1)
    stamp = "timestamp" if kind == "postgresql" else "datetime(6) ON UPDATE now(6)"
    touch = [
        "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.changed = now(); RETURN NEW; END'",
        "CREATE TRIGGER touch BEFORE UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION touch()",
    ]
    return [
        "CREATE TABLE orders (id int PRIMARY KEY, state varchar(10))",
        "CREATE TABLE wallets (id int PRIMARY KEY, balance int)",
        "CREATE TABLE rights (buyer int, name varchar(10), PRIMARY KEY (buyer, name))",
        f"CREATE TABLE stock (id int PRIMARY KEY, n int, changed {stamp})",
        *touch * (kind == "postgresql"),
        *(
            f"INSERT INTO {table} VALUES " + ", ".join(f"({n}, {rest})" for n in numbers)
            for table, rest in (
                ("orders", "'unpaid'"),
                ("wallets", "100"),
                ("rights", "'coupon'"),
                ("stock", "1000, '2020-01-01'"),
            )
        ),
    ]


def run(db: sqlalchemy.Connection, text: str, **values: Any) -> Any:
    return db.execute(sqlalchemy.text(text), values)


def pay(db: sqlalchemy.Connection, order: int) -> None:
    run(db, "UPDATE orders SET state = 'paid' WHERE id = :id AND state = 'unpaid'", id=order)
    run(db, "DELETE FROM rights WHERE buyer = :id AND name = 'coupon'", id=order)
    run(db, "UPDATE wallets SET balance = balance - 30 WHERE id = :id", id=order)


def take(db: sqlalchemy.Connection, order: int) -> None:
    run(db, "UPDATE stock SET n = n - 1 WHERE id = :id", id=order if order % 4 else HOT)


def refund(db: sqlalchemy.Connection, order: int) -> None:
    if run(db, "SELECT state FROM orders WHERE id = :id FOR UPDATE", id=order).scalar() == "paid":
        run(db, "UPDATE orders SET state = 'refunded' WHERE id = :id", id=order)
        run(db, "UPDATE wallets SET balance = balance + 30 WHERE id = :id", id=order)


def expire(db: sqlalchemy.Connection, order: int) -> None:
    run(db, "UPDATE orders SET state = 'expired' WHERE id = :id AND state = 'unpaid'", id=order)


def revoke(db: sqlalchemy.Connection, order: int) -> None:
    run(db, "DELETE FROM rights WHERE buyer = :id", id=order)


Rival = Callable[[sqlalchemy.Connection, int], None]


class Twin:
    """The shop without Treaty."""

    def __init__(self, url: str) -> None:
        self.engine = sqlalchemy.create_engine(url, pool_size=40)
        self.mailed: list[int] = []
        self.others = ThreadPoolExecutor(40)

    @contextmanager
    def local(self) -> Iterator[sqlalchemy.Connection]:
        with self.engine.begin() as db:
            yield db

    def checkout(self, order: int, decide: Callable[[], None]) -> None:
        with self.local() as db:
            pay(db, order)
            take(db, order)
            decide()
        self.mailed.append(order)

    def start(self, rival: Rival, order: int) -> Callable[[], object]:
        """Returns the wait for its end."""

        def work() -> None:
            with self.local() as db:
                rival(db, order)

        return self.others.submit(work).result

    def mails(self) -> list[int]:
        return sorted(self.mailed)


class Shop(Twin):
    def __init__(self, url: str, name: str, direct: Direct, routes: dict[str, Any]) -> None:
        super().__init__(url)
        self.name, self.direct, self.url = name, direct, f"{direct.service_url}/{name}/"
        self.tc = direct.tc
        barrier = treaty.sqlalchemy.Barrier(treaty.sqlalchemy.install(self.engine))
        with treaty.outside():
            barrier.create_table()
        for rival in refund, expire:
            participant = treaty.Participant(barrier)
            participant.on("action")(lambda db, call, rival=rival: rival(db, call.data["order"]))
            routes[f"/{name}/{rival.__name__}"] = treaty.wsgi.App(participant)

    def checkout(self, order: int, decide: Callable[[], None]) -> None:
        def work() -> None:
            with self.engine.begin() as db:
                take(db, order)
            with self.engine.begin() as db:
                pay(db, order)
            treaty.send(to=self.direct.service_url + "/jobs", data={"shop": self.name, "order": order})
            decide()

        treaty.retry("checkout", work, attempts=50)

    @contextmanager
    def local(self) -> Iterator[sqlalchemy.Connection]:
        with treaty.outside(), self.engine.begin() as db:
            yield db

    def start(self, rival: Rival, order: int) -> Callable[[], object]:
        def revoke_until_done() -> None:
            while True:
                try:
                    with self.local() as db:
                        return revoke(db, order)
                except sqlalchemy.exc.DBAPIError as error:
                    if not treaty.is_conflict(error):
                        raise

        if rival is revoke:
            return self.others.submit(revoke_until_done).result
        url, data = self.url + rival.__name__, {"order": order}
        with treaty.outside():
            if rival is refund:
                xid = treaty.start_saga({"name": "refund", "steps": [{"name": "refund", "action": url}]}, data).xid
            else:
                xid = treaty.publish("expire", [{"to": url, "data": data}])
        return lambda: self.tc.outcome(xid)

    def mails(self) -> list[int]:
        return [int(n) for (n,) in self.direct.admin(f"SELECT id FROM mails WHERE shop = '{self.name}' ORDER BY 1")]


def trade(shop: Twin) -> dict[str, Any]:
    """Returns the tables, the copy and the mails."""
    choices = random.Random(1)
    script = [(n, choices.random() < 0.5, choices.choice([refund, expire, revoke])) for n in range(1, ORDERS + 1)]
    copy: dict[int, int] = {}
    mark, is_over = datetime(2000, 1, 1), threading.Event()
    ends: list[Callable[[], object]] = []

    def follow() -> None:
        nonlocal mark
        with shop.local() as db:  # the overlap is for commits that come late
            text = "SELECT id, n, changed FROM stock WHERE changed > :since"
            for item, n, changed in run(db, text, since=mark - timedelta(minutes=1)):
                copy[item], mark = n, max(mark, changed)

    def keep_following() -> None:
        while not is_over.wait(0.03):
            follow()

    def buy(order: int, is_declined: bool, rival: Rival) -> None:
        def decide() -> None:
            ends.append(shop.start(rival, order))
            time.sleep(0.15)
            if is_declined:
                raise Declined

        with suppress(Declined):
            shop.checkout(order, decide)

    follow()
    with ThreadPoolExecutor(9) as pool:
        follower = pool.submit(keep_following)
        try:
            list(pool.map(buy, *zip(*script, strict=True)))
            for end in ends:
                end()
        finally:
            is_over.set()
        follower.result()
    sales = sum(not is_declined for _, is_declined, _ in script)
    until("each sale's job has run", lambda: len(shop.mails()) >= sales)
    follow()
    with shop.local() as db:
        texts = "* FROM orders", "* FROM wallets", "* FROM rights", "id, n FROM stock"
        tables = {text: run(db, f"SELECT {text} ORDER BY 1").all() for text in texts}
    return tables | {"copy": sorted(copy.items()), "mails": shop.mails()}


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads, request_queue_size = True, 128


class Quiet(WSGIRequestHandler):
    def log_message(self, *args: Any) -> None:
        pass


def main(build: str) -> None:
    world = World(build)
    direct, twin = Direct(world), Direct(world)
    for db in direct, twin:
        db.admin(
            ";".join(["SET ROLE shop", *schema("postgresql"), "CREATE TABLE mails (shop text, id int); RESET ROLE"])
        )
    for name in "twin", world.urls["mysql"].rpartition("/")[2]:
        world.sql["mysql"](";".join([f"CREATE DATABASE IF NOT EXISTS {name}; USE {name}", *schema("mysql")]))
    jobs_url = direct.url("shop") + "?options=-ctreaty.strict%3Doff"
    queue = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=jobs_url))
    with psycopg.connect(jobs_url) as connection:
        connection.execute(queue.schema_manager.get_schema())
    direct.install()
    world.need_proxy("mysql")
    worker = Process([sys.executable, "-c", WORKER, jobs_url], f"{world.folder}/worker.log").start()
    treaty.configure(coordinator_url=world.tc.url, token_file=world.folder + "/token")

    pool = ConnectionPool(direct.url("shop"), open=True, connection_class=treaty.psycopg.Connection)
    jobs = treaty.Participant(treaty.psycopg.Barrier(pool))
    jobs.on("action")(lambda db, call: queue.configure_task("mail", connection=db).defer(**call.data) and None)
    routes = {"/jobs": treaty.wsgi.App(jobs)}
    server = make_server(
        "127.0.0.1",
        world.service_port,
        lambda request, respond: routes[request["PATH_INFO"]](request, respond),
        Server,
        Quiet,
    )
    threading.Thread(target=server.serve_forever, daemon=True).start()
    for name, driver, url, twin_url in (
        ("postgresql", "+psycopg:", direct.url("shop"), twin.url("shop")),
        ("mysql", "+pymysql:", world.proxy_url("mysql"), world.urls["mysql"].rpartition("/")[0] + "/twin"),
    ):
        expected = trade(Twin(twin_url.replace(":", driver, 1)))
        for part, rows in trade(Shop(url.replace(":", driver, 1), name, direct, routes)).items():
            assert rows == expected[part], (name, part, set(rows) ^ set(expected[part]))
        assert worker.runs(), worker.tail()
        print(name, "ok", flush=True)
    pool.close()


main(sys.argv[1])
