"""Contended checkouts behind a login check, with each framework's default session and pool.

More buyers than the pool has connections buy one item, and some payments are declined after the local commit.
The oracle is the tables.
"""

import socket
import threading
import time
import unittest
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, nullcontext
from typing import Annotated, Any

import fastapi
import flask
import flask_sqlalchemy
import requests
import sqlalchemy
import sqlmodel
import uvicorn
from sqlalchemy.ext.asyncio import create_async_engine
from sqlmodel.ext.asyncio.session import AsyncSession
from steps import ENV, wsgi_server
from support import URL, until
from world import LIMIT_S, Shell

import treaty
import treaty.sqlalchemy
import treaty.wsgi

admin = Shell(ENV["POSTGRESQL_ADMIN_URL"])
DATABASE = ENV["POSTGRESQL_DIRECT_URL"].replace(":", "+psycopg:", 1)
BUYERS, POOL, PRICE = 20, 15, 10


class Customer(sqlmodel.SQLModel, table=True):
    id: int = sqlmodel.Field(primary_key=True)
    balance: int


class Product(sqlmodel.SQLModel, table=True):
    id: int = sqlmodel.Field(primary_key=True)
    sold: int


class Declined(Exception):
    pass


def setUpModule() -> None:
    admin(
        "SET ROLE shop; CREATE TABLE customer (id int PRIMARY KEY, balance int);"
        " CREATE TABLE product (id int PRIMARY KEY, sold int); RESET ROLE"
    )


def is_declined(customer: int) -> bool:
    return customer % 5 == 0


def take(session: Any, customer: int, product: int) -> None:
    session.get_one(Customer, customer).balance -= PRICE
    session.get_one(Product, product, with_for_update=True).sold += 1
    session.commit()


def pay(customer: int) -> None:
    time.sleep(0.02)  # the rows stay undecided meanwhile
    if is_declined(customer):
        raise Declined


class Checkouts(unittest.TestCase):
    def setUp(self) -> None:
        self.runs: list[int] = []
        self.logins = 0
        self.pool_is_empty = threading.Event()

    def note_login(self) -> None:
        self.logins += 1
        if self.logins >= POOL:
            self.pool_is_empty.set()

    def checkout(self, new_session: Callable[[], Any], user: Customer, product: int) -> None:
        def work() -> None:
            self.runs.append(user.id)
            with new_session() as session:
                take(session, customer := user.id, product)
            pay(customer)

        self.pool_is_empty.wait(LIMIT_S)
        treaty.retry("checkout", work)

    def check(self, route: str, shares_row: bool = True) -> None:
        def buy(customer: int) -> int:
            product = 1 if shares_row else customer
            return requests.post(f"{URL}{route}/{product}?customer={customer}", timeout=LIMIT_S).status_code

        self.setUp()
        admin(
            f"DELETE FROM customer; INSERT INTO customer SELECT i, 100 FROM generate_series(1, {BUYERS}) i;"
            f" DELETE FROM product; INSERT INTO product SELECT i, 0 FROM generate_series(1, {BUYERS}) i"
        )
        customers = range(1, BUYERS + 1)
        with ThreadPoolExecutor(BUYERS) as buyers:
            statuses = list(buyers.map(buy, customers))
        self.assertEqual(statuses, [402 if is_declined(each) else 200 for each in customers])
        self.assertEqual(
            admin("SELECT balance FROM customer ORDER BY id"),
            [(str(100 if is_declined(each) else 100 - PRICE),) for each in customers],
        )
        self.assertEqual(admin("SELECT sum(sold) FROM product"), [(str(Counter(statuses)[200]),)])
        self.assertEqual(len(self.runs) > BUYERS, shares_row)

    def serve_fastapi(self, app: fastapi.FastAPI) -> None:
        """It has no middleware of Treaty's, which a service that only begins transactions does not need."""
        app.add_exception_handler(Declined, lambda *_: fastapi.Response(status_code=402))
        server = uvicorn.Server(uvicorn.Config(app, log_level="error"))
        listener = socket.create_server(("127.0.0.1", int(ENV["PORT"])))
        thread = threading.Thread(target=server.run, args=([listener],))
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(setattr, server, "should_exit", True)
        until("uvicorn has started", lambda: server.started)

    def test_fastapi_with_sqlmodel(self) -> None:
        app, engine = fastapi.FastAPI(), treaty.sqlalchemy.install(sqlmodel.create_engine(DATABASE))
        self.addCleanup(engine.dispose)

        def get_db() -> Iterator[sqlmodel.Session]:
            with sqlmodel.Session(engine) as session:
                yield session

        Db = Annotated[sqlmodel.Session, fastapi.Depends(get_db)]

        def login(db: Db, customer: int) -> Customer:
            user = db.exec(sqlmodel.select(Customer).where(Customer.id == customer)).one()
            self.note_login()
            return user

        @app.post("/shared/{product}")
        def shared(product: int, db: Db, user: Annotated[Customer, fastapi.Depends(login)]) -> None:
            self.checkout(lambda: nullcontext(db), user, product)

        @app.post("/own/{product}")
        def own(product: int, user: Annotated[Customer, fastapi.Depends(login)]) -> None:
            self.checkout(lambda: sqlmodel.Session(engine), user, product)

        self.serve_fastapi(app)
        self.check("/shared")
        self.check("/own", shares_row=False)

    def test_fastapi_with_asyncio(self) -> None:
        @asynccontextmanager
        async def lifespan(app: fastapi.FastAPI) -> AsyncIterator[None]:
            yield
            await engine.dispose()

        app = fastapi.FastAPI(lifespan=lifespan)
        engine = treaty.sqlalchemy.install(create_async_engine(DATABASE.replace("psycopg", "asyncpg", 1)))

        async def get_db() -> AsyncIterator[AsyncSession]:
            async with AsyncSession(engine) as session:
                yield session

        Db = Annotated[AsyncSession, fastapi.Depends(get_db)]

        async def login(db: Db, customer: int) -> Customer:
            return await db.get_one(Customer, customer)

        @app.post("/shared/{product}")
        async def shared(product: int, db: Db, user: Annotated[Customer, fastapi.Depends(login)]) -> None:
            async def work() -> None:
                self.runs.append(customer := user.id)
                await db.run_sync(take, customer, product)
                await fastapi.concurrency.run_in_threadpool(pay, customer)

            await treaty.aio.retry("checkout", work)

        self.serve_fastapi(app)
        self.check("/shared")

    def test_flask_with_flask_sqlalchemy(self) -> None:
        app = flask.Flask("shop")
        app.config["SQLALCHEMY_DATABASE_URI"] = DATABASE
        app.wsgi_app = treaty.wsgi.Middleware(app.wsgi_app, join=["/internal/"])
        app.register_error_handler(Declined, lambda _: ("", 402))
        db = flask_sqlalchemy.SQLAlchemy(app)
        with app.app_context():
            self.addCleanup(treaty.sqlalchemy.install(db.engine).dispose)

        @app.before_request
        def login() -> None:
            flask.g.user = db.session.get_one(Customer, int(flask.request.args["customer"]))
            self.note_login()

        @app.post("/<session>/<int:product>")
        def buy(session: str, product: int) -> str:
            sessions = {"shared": lambda: nullcontext(db.session), "own": lambda: sqlalchemy.orm.Session(db.engine)}
            self.checkout(sessions[session], flask.g.user, product)
            return ""

        server = wsgi_server(app)
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.check("/shared")
        self.check("/own", shares_row=False)
