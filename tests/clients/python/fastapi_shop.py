"""The shop on FastAPI, with a session dependency that commits after its yield."""

import uuid
from typing import Annotated

import httpx
from fastapi import APIRouter, Depends, HTTPException
from fastapi.responses import JSONResponse
from pydantic import BaseModel
from sqlalchemy import update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from steps import ENV, connect_args, engine

import treaty
import treaty.httpx
import treaty.sqlalchemy

URL = "http://127.0.0.1:" + ENV["PORT"]
wallets = treaty.sqlalchemy.install(engine("POSTGRESQL_PROXY_URL", "psycopg"))
orders = async_sessionmaker(
    treaty.sqlalchemy.install(
        create_async_engine(
            ENV["POSTGRESQL_PROXY_URL"].replace(":", "+asyncpg:", 1), connect_args=connect_args("asyncpg")
        )
    )
)
once = treaty.Once(treaty.sqlalchemy.Barrier(wallets), optional=True)
http = treaty.httpx.install(httpx.AsyncClient(trust_env=False, timeout=60, headers={"Connection": "close"}), [URL])
router = APIRouter(prefix="/shop")


class Base(DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "items"
    id: Mapped[str] = mapped_column(primary_key=True)
    n: Mapped[int] = mapped_column(default=0)


class Payment(BaseModel):
    buyer: str
    price: int


class Purchase(Payment):
    order: str
    item: str
    decline: bool


def get_db():
    with Session(wallets) as session:
        yield session
        session.commit()


Database = Annotated[Session, Depends(get_db)]


def take(name, n):
    return update(Item).where(Item.id == name, Item.n >= n).values(n=Item.n - n)


async def database_error(request, error):
    if not treaty.is_conflict(error):
        raise error
    return JSONResponse({}, 423)


@router.post("/pay")
def pay(payment: Payment, db: Database):
    if not db.execute(take(payment.buyer, payment.price)).rowcount:
        raise HTTPException(402)
    return {"receipt": uuid.uuid4().hex}


@router.post("/top-up")
def top_up(payment: Payment, db: Database):
    db.execute(take(payment.buyer, -payment.price))
    db.commit()


class Reservation(BaseModel):
    order: str
    item: str


@router.post("/reserve")
@router.post("/pay/reserve")
def reserve(wanted: Reservation, db: Database):
    """A conflict reaches Starlette's outermost layer."""
    try:
        db.add(Item(id=wanted.order))
        db.flush()
        taken = db.execute(take(wanted.item, 1)).rowcount
        db.commit()
    except DBAPIError as error:
        raise RuntimeError(error.code) from None  # database_error() would answer 423
    if not taken:
        raise HTTPException(402)


@router.post("/order")
async def order(wanted: Reservation):
    async def call():
        if (await http.post(URL + "/shop/reserve", json=wanted.model_dump())).status_code != 200:
            raise HTTPException(409)

    await treaty.aio.retry(wanted.order, call, attempts=50)


@router.post("/buy")
async def buy(purchase: Purchase):
    async def mail():
        async with orders.begin() as db:
            db.add(Item(id=purchase.order + "-mail"))

    async def place_order():
        treaty.after_commit(mail)
        for _ in range(2):
            paid = await http.post(
                URL + "/shop/pay",
                headers={"Idempotency-Key": "pay"},
                json={"buyer": purchase.buyer, "price": purchase.price},
            )
            if paid.status_code == 402:
                raise HTTPException(409)
            if paid.status_code == 423:
                raise treaty.Conflict("the wallet is locked")
            paid.raise_for_status()
        async with orders.begin() as db:
            db.add(Item(id=purchase.order, n=purchase.price))
            if not (await db.execute(take(purchase.item, 1))).rowcount:
                raise HTTPException(409)
        if purchase.decline:
            raise HTTPException(409)

    await treaty.aio.retry("buy", place_order, attempts=50)
