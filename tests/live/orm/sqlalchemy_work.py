"""The usual work of a program with SQLAlchemy; see player.py."""

import sys
from decimal import Decimal

import sqlalchemy as sa
from sqlalchemy.dialects import mysql, postgresql, sqlite
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

from player import Tables, play

mode, dsn = sys.argv[1:]
engine = sa.create_engine(
    dsn.replace("mysql:", "mysql+mysqldb:")
    .replace("sqlite:", "sqlite:///")
    .replace("postgresql:", "postgresql+psycopg2:")
)
DIALECT = {"postgresql": postgresql, "mysql": mysql, "sqlite": sqlite}[engine.dialect.name]


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "account"
    id: Mapped[int] = mapped_column(primary_key=True)
    owner: Mapped[str] = mapped_column(sa.String(40), unique=True)
    balance: Mapped[Decimal] = mapped_column(sa.Numeric(12, 2), default=0)
    state: Mapped[str] = mapped_column(sa.String(10), server_default="open")
    version: Mapped[int] = mapped_column(default=1)
    entries: Mapped[list["Entry"]] = relationship(
        back_populates="account", cascade="all, delete-orphan", order_by="Entry.id"
    )
    __mapper_args__ = {"version_id_col": version}


class Entry(Base):
    __tablename__ = "entry"
    id: Mapped[int] = mapped_column(primary_key=True)
    account_id: Mapped[int] = mapped_column(sa.ForeignKey("account.id"))
    account: Mapped[Account] = relationship(back_populates="entries")
    amount: Mapped[Decimal] = mapped_column(sa.Numeric(12, 2))
    about: Mapped[str | None] = mapped_column(sa.Text)
    data: Mapped[dict | None] = mapped_column(sa.JSON)


class Rate(Base):
    """Its key is of two columns that the program gives."""

    __tablename__ = "rate"
    base: Mapped[str] = mapped_column(sa.String(3), primary_key=True)
    quote: Mapped[str] = mapped_column(sa.String(3), primary_key=True)
    price: Mapped[float]


def tables() -> Tables:
    with engine.connect() as connection:
        return {
            table.name: [
                [repr(value) for value in row]
                for row in connection.execute(sa.select(table).order_by(*table.primary_key.columns))
            ]
            for table in Base.metadata.sorted_tables
        }


def find(session: Session, owner: str) -> Account:
    return session.scalars(sa.select(Account).filter_by(owner=owner)).one()


def add() -> object:
    with Session(engine) as session:
        ann = Account(owner="Ann", balance=Decimal("10.50"))
        ann.entries = [Entry(amount=5, data={"by": ["hand"]}), Entry(amount=5.5)]
        session.add_all([ann, Account(owner="Bob"), Account(owner="Eve"), Rate(base="EUR", quote="USD", price=1.1)])
        session.commit()
        return ann.id, ann.state, [e.id for e in ann.entries]


def flush_and_change() -> object:
    with Session(engine) as session:
        kim = Account(owner="Kim", balance=1)
        session.add(kim)
        session.flush()
        kim.balance = Decimal(kim.id)
        kim.entries.append(Entry(amount=kim.id, about="first"))
        session.flush()
        kim.entries[0].about = None
        session.commit()
        return kim.version


def roll_back() -> object:
    with Session(engine) as session:
        session.add(Account(owner="Nobody"))
        find(session, "Bob").balance = Decimal(100)
        session.flush()
        session.rollback()
        return find(session, "Bob").balance


def begin_nested() -> object:
    with Session(engine) as session, session.begin():
        find(session, "Bob").balance += 1
        try:
            with session.begin_nested():
                session.add(Account(owner="Max"))
                session.flush()
                session.add(Account(owner="Ann"))
        except IntegrityError:
            caught = True
        with session.begin_nested():
            session.add(Account(owner="Mia"))
    return caught


def with_for_update() -> object:
    with Session(engine) as session, session.begin():
        ann, bob = session.scalars(
            sa.select(Account).where(Account.owner.in_(["Ann", "Bob"])).order_by(Account.id).with_for_update()
        )
        ann.balance -= 2
        bob.balance += 2
        session.flush()
        session.refresh(ann, with_for_update=True)
        return ann.balance, bob.balance


def for_update_of_one_table() -> object:
    with Session(engine) as session, session.begin():
        for entry in session.scalars(
            sa.select(Entry)
            .join(Entry.account)
            .order_by(Entry.id)
            .where(Account.owner == "Ann")
            .with_for_update(of=Entry)
        ):
            entry.about = "seen"


def insert_returning() -> object:
    with engine.begin() as connection:
        return connection.execute(sa.insert(Account).values(owner="Lee").returning(Account.id, Account.state)).all()


def insert_many_returning() -> object:
    with Session(engine) as session, session.begin():
        return session.scalars(
            sa.insert(Account).returning(Account.id, sort_by_parameter_order=True),
            [{"owner": f"Owner {i}", "balance": i} for i in range(20)],
        ).all()


def executemany() -> object:
    with engine.begin() as connection:
        connection.execute(sa.insert(Rate), [{"base": "EUR", "quote": f"X{i:02}", "price": i / 7} for i in range(30)])
        return connection.execute(
            sa.update(Rate).where(Rate.quote == sa.bindparam("which")).values(price=sa.bindparam("new")),
            [{"which": f"X{i:02}", "new": i} for i in range(5)],
        ).rowcount


def upsert() -> object:
    """on_conflict_do_update, or MariaDB's on_duplicate_key_update."""
    insert = DIALECT.insert(Account).values([{"owner": "Ann", "balance": 50}, {"owner": "Zoe", "balance": 60}])
    if DIALECT is mysql:
        insert = insert.on_duplicate_key_update(balance=Account.balance + insert.inserted.balance)
    else:
        insert = insert.on_conflict_do_update(
            index_elements=["owner"], set_={"balance": Account.balance + insert.excluded.balance}
        )
    with engine.begin() as connection:
        connection.execute(insert)


def upsert_by_key() -> object:
    insert = DIALECT.insert(Rate).values(base="EUR", quote="USD", price=2)
    if DIALECT is mysql:
        insert = insert.on_duplicate_key_update(price=insert.inserted.price)
    else:
        insert = insert.on_conflict_do_update(
            index_elements=["base", "quote"], set_={"price": insert.excluded.price}
        ).returning(Rate.price)
    with engine.begin() as connection:
        done = connection.execute(insert)
        return done.all() if done.returns_rows else done.rowcount


def do_nothing() -> object:
    insert = DIALECT.insert(Rate).values(base="EUR", quote="USD", price=3)
    insert = insert.prefix_with("IGNORE") if DIALECT is mysql else insert.on_conflict_do_nothing()
    with engine.begin() as connection:
        return connection.execute(insert).rowcount


def merge() -> object:
    with Session(engine) as session, session.begin():
        session.merge(Rate(base="EUR", quote="USD", price=4))
        session.merge(Rate(base="EUR", quote="GBP", price=5))


def update_by_expression() -> object:
    with Session(engine) as session, session.begin():
        raised = session.execute(
            sa.update(Account).where(Account.owner.like("Owner 1%")).values(balance=Account.balance * 2 + 1)
        ).rowcount
        big = sa.select(Entry.account_id).where(Entry.amount >= 5)
        return raised, session.execute(sa.update(Account).where(Account.id.in_(big)).values(state="big")).rowcount


def insert_from_select() -> object:
    with engine.begin() as connection:
        return connection.execute(
            sa.insert(Rate).from_select(
                ["base", "quote", "price"],
                sa.select(sa.literal("OWN"), sa.func.substr(Account.owner, 1, 3), Account.balance).where(
                    Account.owner.in_(["Bob", "Eve"])
                ),
            )
        ).rowcount


def delete_returning() -> object:
    with engine.begin() as connection:
        return connection.execute(sa.delete(Rate).where(Rate.quote == "X28").returning(Rate.price)).scalars().all()


def autocommit() -> object:
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        connection.execute(sa.update(Rate).values(price=Rate.price + 1))
        return connection.execute(sa.delete(Rate).where(Rate.quote == "X29")).rowcount


def unique_violated() -> object:
    with Session(engine) as session, session.begin():
        find(session, "Bob").owner = "Ann"


def delete_with_related() -> object:
    with Session(engine) as session, session.begin():
        ann = find(session, "Ann")
        ann.entries.pop()
        session.flush()
        session.delete(ann)


def delete_many() -> object:
    with Session(engine) as session, session.begin():
        return session.execute(sa.delete(Account).where(~Account.entries.any(), Account.balance < 10)).rowcount


Base.metadata.create_all(engine)
play(
    mode,
    [
        add,
        flush_and_change,
        roll_back,
        begin_nested,
        with_for_update,
        for_update_of_one_table,
        insert_returning,
        insert_many_returning,
        executemany,
        upsert,
        upsert_by_key,
        do_nothing,
        merge,
        update_by_expression,
        insert_from_select,
        delete_returning,
        autocommit,
        unique_violated,
        delete_with_related,
        delete_many,
    ],
    tables,
)
