"""The shop's wallet: FastAPI with SQLModel. Every payment credits the merchant's row, so lock conflicts arise here too."""

import os
from typing import Annotated

from fastapi import Depends, FastAPI, HTTPException
from models import Account, Payment, PaymentCreate
from sqlmodel import Session, create_engine

import treaty.asgi
import treaty.sqlalchemy

engine = treaty.sqlalchemy.install(create_engine(os.environ["DATABASE_URL"]))
once = treaty.Once(treaty.sqlalchemy.Barrier(engine))
once.create_table()
app = FastAPI()
app.add_middleware(treaty.asgi.Middleware, join=["/internal/"], once=once)


def get_session():
    with Session(engine) as session:
        yield session


SessionDep = Annotated[Session, Depends(get_session)]


@app.post("/internal/payments", status_code=201)
def create_payment(wanted: PaymentCreate, session: SessionDep) -> Payment:
    account = session.get(Account, wanted.account_id, with_for_update=True)
    if not account or account.balance < wanted.amount:
        raise HTTPException(402, "declined")
    merchant = session.get_one(Account, "merchant", with_for_update=True)
    account.balance -= wanted.amount
    merchant.balance += wanted.amount
    payment = Payment.model_validate(wanted)
    session.add(payment)
    session.commit()
    session.refresh(payment)
    return payment
