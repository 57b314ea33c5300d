from sqlmodel import Field, SQLModel


class Account(SQLModel, table=True):
    id: str = Field(primary_key=True)
    balance: int


class PaymentCreate(SQLModel):
    account_id: str = Field(foreign_key="account.id")
    order_id: int = Field(unique=True)
    amount: int


class Payment(PaymentCreate, table=True):
    id: int | None = Field(default=None, primary_key=True)
