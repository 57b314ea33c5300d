"""The programs of run.py: programs.py SETUP MODULE…

Each runs its work in a block that rolls back, and then in one that commits. Work on the database takes 30 from buyer 1.
"""

import asyncio
import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from typing import Annotated, Any

import treaty

SETUP, *MODULES = sys.argv[1:]
DATABASE, PEER = os.environ["POSTGRESQL_URL"], os.environ["PEERS"]
PAY = "UPDATE buyer SET balance = balance - 30 WHERE id = 1"


class Declined(Exception):
    pass


def run_twice(work: Callable[[], object]) -> None:
    def declined() -> None:
        work()
        raise Declined

    with suppress(Declined):
        treaty.retry(SETUP, declined)
    treaty.retry(SETUP, work)


def has_xid(xid: str | None) -> None:
    assert xid and xid == treaty.current_xid(), xid


def bare() -> None:
    assert not any(map(find_spec, ["anyio", "greenlet", "sqlalchemy", "typing_extensions"]))
    run_twice(lambda: asyncio.run(treaty.aio.send(to=PEER + "/", data={})))


def celery() -> None:
    from celery import Celery

    app = Celery(broker="memory://")
    app.conf.task_always_eager = True

    @app.task(base=treaty.celery.JoinedTask)
    def joined() -> str | None:
        return treaty.current_xid()

    run_twice(lambda: has_xid(joined.delay().get()))


def django() -> None:
    from django import setup
    from django.conf import settings
    from django.db import connection, transaction
    from psycopg.conninfo import conninfo_to_dict

    address = {key.upper().removeprefix("DB"): value for key, value in conninfo_to_dict(DATABASE).items()}
    settings.configure(
        INSTALLED_APPS=["treaty.django.Hook"],
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **address}},
    )
    setup()
    mails: list[str] = []

    @transaction.atomic
    def pay() -> None:
        connection.cursor().execute(PAY)
        transaction.on_commit(lambda: mails.append("paid"))

    run_twice(pay)
    assert mails == ["paid"], mails


def grpc() -> None:
    import grpc

    handler = grpc.unary_unary_rpc_method_handler(lambda request, context: str(treaty.current_xid()).encode())
    handlers = [grpc.method_handlers_generic_handler("shop.Wallet", {"Pay": handler})]
    server = grpc.server(ThreadPoolExecutor(1), handlers, [treaty.grpc.ServerInterceptor(join=["/shop.Wallet/"])])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    with treaty.grpc.intercept_channel(grpc.insecure_channel(address)) as channel:
        run_twice(lambda: has_xid(channel.unary_unary("/shop.Wallet/Pay")(b"").decode()))
    server.stop(0)


def httpx() -> None:
    import httpx

    async def call() -> Any:
        async with treaty.httpx.install(httpx.AsyncClient(trust_env=False), [PEER]) as client:
            return await client.post(PEER)

    client = treaty.httpx.install(httpx.Client(trust_env=False), [PEER])
    run_twice(lambda: [has_xid(response.json()["tx-xid"]) for response in (client.post(PEER), asyncio.run(call()))])


def psycopg() -> None:
    from psycopg_pool import ConnectionPool

    def pay() -> None:
        with pool.connection() as db:
            db.execute(PAY)

    with ConnectionPool(DATABASE, min_size=1, open=True, connection_class=treaty.psycopg.Connection) as pool:
        run_twice(pay)


def requests() -> None:
    session = treaty.requests.Session([PEER])
    session.trust_env = False
    run_twice(lambda: has_xid(session.post(PEER, timeout=60).json()["tx-xid"]))


def sqlalchemy() -> None:
    from sqlalchemy import NullPool, text
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    engine = treaty.sqlalchemy.install(create_async_engine(DATABASE.replace(":", "+psycopg:", 1), poolclass=NullPool))

    async def pay() -> None:
        async with AsyncSession(engine) as db, db.begin():
            await db.execute(text(PAY))

    run_twice(lambda: asyncio.run(pay()))


def guide() -> None:
    """The reference's example of a request's session."""
    from fastapi import Depends, FastAPI
    from fastapi.testclient import TestClient
    from sqlalchemy import create_engine
    from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

    assert not find_spec("greenlet")

    class Base(DeclarativeBase):
        pass

    class Buyer(Base):
        __tablename__ = "buyer"
        id: Mapped[int] = mapped_column(primary_key=True)
        balance: Mapped[int]

    engine = treaty.sqlalchemy.install(create_engine(DATABASE.replace(":", "+psycopg:", 1)))
    app = FastAPI()
    app.add_middleware(treaty.asgi.Middleware, join=[])

    def get_db() -> Any:
        with Session(engine) as db:
            yield db

    def login(db: Annotated[Session, Depends(get_db)]) -> Buyer:
        return db.get_one(Buyer, 1)

    @app.post("/buy")
    def buy(buyer: Annotated[Any, Depends(login)], db: Annotated[Session, Depends(get_db)]) -> None:
        def pay() -> None:
            db.get_one(Buyer, buyer.id, with_for_update=True).balance -= 30
            db.commit()

        run_twice(pay)

    TestClient(app).post("/buy").raise_for_status()


for module in MODULES:
    import_module("treaty." + module)
globals()[SETUP]()
