"""A request's SQLAlchemy session inside a block, and the errors that leave a block. The oracle is an admin's session.

Most cases run with Session and with AsyncSession. The latter's calls go through run_sync(), as its own methods do,
but attributes are read outside it, where a lazy load would fail.
"""

import asyncio
import contextvars
import threading
import unittest
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from functools import partial
from itertools import product
from typing import Any

import psycopg
import sqlalchemy
from package_test import Case, Failure
from sqlalchemy import JSON, ForeignKey, Numeric, select, text
from sqlalchemy.engine.result import IteratorResult, SimpleResultMetaData
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.ext.mutable import MutableDict
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    Session,
    contains_eager,
    joinedload,
    mapped_column,
    relationship,
    selectinload,
)
from steps import ENV
from support import SQL, outcome
from world import LIMIT_S, Shell

import treaty
import treaty.psycopg
import treaty.sqlalchemy
from treaty.testing import without_coordinator

admin = Shell(ENV["POSTGRESQL_ADMIN_URL"])
DIRECT = ENV["POSTGRESQL_DIRECT_URL"]
WAYS = {
    "direct": DIRECT.replace(":", "+psycopg:", 1),
    "postgresql": ENV["POSTGRESQL_PROXY_URL"].replace(":", "+psycopg:", 1),
    "mysql": ENV["MYSQL_PROXY_URL"].replace(":", "+pymysql:", 1),
}


class Base(DeclarativeBase):
    pass


class Buyer(Base):
    __tablename__ = "buyer"
    id: Mapped[int] = mapped_column(primary_key=True)
    discount: Mapped[int]
    balance: Mapped[int]
    tally: Mapped[dict[str, int]] = mapped_column(MutableDict.as_mutable(JSON))
    cards: Mapped[list["Card"]] = relationship(back_populates="buyer", cascade="all")


class Card(Base):
    __tablename__ = "card"
    id: Mapped[int] = mapped_column(primary_key=True)
    buyer_id: Mapped[int] = mapped_column(ForeignKey("buyer.id"))
    points: Mapped[int]
    buyer: Mapped[Buyer] = relationship(back_populates="cards")


def setUpModule() -> None:
    admin(
        "SET ROLE shop; DROP TABLE IF EXISTS card, buyer;"
        " CREATE TABLE buyer (id int PRIMARY KEY, discount int, balance int, tally json DEFAULT '{\"n\": 0}');"
        " CREATE TABLE card (id int PRIMARY KEY, buyer_id int, points int); RESET ROLE"
    )


def hooked(url: str = WAYS["direct"], **options: Any) -> sqlalchemy.Engine:
    engine = treaty.sqlalchemy.install(sqlalchemy.create_engine(url, **options))
    unittest.addModuleCleanup(engine.dispose)
    return engine


rivals = {way: hooked(url) for way, url in WAYS.items()}


def hold(sql: str, way: str = "direct") -> str:
    """Returns an undecided transaction that has run the statement."""
    xid = treaty.begin("rival")
    with treaty.bind(xid), rivals[way].begin() as db:
        db.execute(text(sql))
    return xid


def stored(column: str) -> int:
    return int(admin(f"SELECT {column} FROM buyer WHERE id = 1")[0][0])


class Request:
    """One session, with the retry() that fits it."""

    def __init__(self, engine: Any, **options: Any) -> None:
        self.engine, self.is_async = engine, not isinstance(engine, sqlalchemy.Engine)
        self.outer = AsyncSession(engine, **options) if self.is_async else Session(engine, **options)
        self.session: Session = self.outer.sync_session if self.is_async else self.outer

    async def run(self, function: Callable[[Session], Any]) -> Any:
        return await self.outer.run_sync(function) if self.is_async else function(self.session)

    async def retry(self, work: Callable[[], Awaitable[Any]], **options: Any) -> Any:
        if self.is_async:
            return await treaty.aio.retry("test", work, **options)

        def blocking() -> Any:
            try:
                work().__await__().send(None)
            except StopIteration as done:
                return done.value

        return treaty.retry("test", blocking, **options)

    async def login(self) -> Buyer:
        return await self.run(lambda s: s.get_one(Buyer, 1, options=[selectinload(Buyer.cards)]))


def with_each_session(test: Callable[[Any, Callable[..., Request]], Awaitable[None]]) -> Callable[[Any], None]:
    """The test gets a function that resets the tables and makes a request."""

    async def run(case: Any, driver: str | None) -> None:
        url, requests = DIRECT.replace(":", f"+{driver}:", 1), []
        engine = treaty.sqlalchemy.install(create_async_engine(url)) if driver else hooked()

        def new_request(**options: Any) -> Request:
            case.setUp()
            requests.append(Request(engine, **options))
            return requests[-1]

        try:
            await test(case, new_request)
        finally:
            for request in requests:
                await request.run(Session.close)
            if driver:
                await engine.dispose()

    def each(case: Any) -> None:
        for driver in None, "asyncpg", "psycopg":
            with case.subTest(driver):
                asyncio.run(run(case, driver))

    return each


class WithBuyer(unittest.TestCase):
    def setUp(self) -> None:
        admin("DELETE FROM card; DELETE FROM buyer; INSERT INTO buyer VALUES (1, 0, 100)")
        admin("INSERT INTO card VALUES (1, 1, 0)")


class EarlierObjects(WithBuyer):
    @with_each_session
    async def test_a_query_or_get_refreshes_what_the_login_has_loaded(self, new_request: Any) -> None:
        buyers = select(Buyer)
        loads: dict[str, Callable[[Session], Any]] = {
            "get": lambda s: s.get(Buyer, 1),
            "select": lambda s: s.scalars(buyers).one(),
            "for update": lambda s: s.get(Buyer, 1, with_for_update=True),
            "joined": lambda s: s.scalars(buyers.options(joinedload(Buyer.cards))).unique().one(),
            "selectin": lambda s: s.scalars(buyers.options(selectinload(Buyer.cards))).one(),
            "merge": lambda s: s.merge(Buyer(id=1)),
            "many-to-one": lambda s: s.get_one(Card, 2).buyer,
        }
        for (name, load), has_committed in product(loads.items(), (False, True)):
            request = new_request(expire_on_commit=False)
            rival = hold("UPDATE buyer SET discount = 50")
            user = await request.login()
            if has_committed:
                await request.run(Session.commit)
            treaty.rollback(rival)
            admin("UPDATE card SET points = 7; INSERT INTO card VALUES (2, 1, 8)")

            async def work(request: Request = request, user: Buyer = user, load: Any = load) -> Any:
                before = user.discount, len(user.cards), request.engine.pool.checkedout()
                self.assertIs(await request.run(load), user)
                return before, user.discount, sorted(card.points for card in user.cards)

            self.assertEqual((name, await request.retry(work)), (name, ((50, 1, 0), 0, [7, 8])))
            await request.run(Session.close)
            self.assertEqual((user.balance, len(user.cards)), (100, 2))

    @with_each_session
    async def test_a_filtered_collection_keeps_its_filter_or_is_refused(self, new_request: Any) -> None:
        has_points = Card.points > 0
        queries = (
            select(Buyer).options(selectinload(Buyer.cards.and_(has_points))),
            select(Buyer).options(joinedload(Buyer.cards.and_(has_points))),
            select(Buyer).join(Buyer.cards).where(has_points).options(contains_eager(Buyer.cards)),
        )

        async def work(request: Request, query: Any, conflicts: list[Exception]) -> list[int]:
            if conflicts:
                await request.run(lambda s: setattr(s.get_one(Buyer, 1), "balance", 1))
                raise conflicts.pop()
            buyer = await request.run(lambda s: s.get(Buyer, 1) if query is None else s.scalars(query).unique().one())
            return await request.run(lambda _: sorted(card.id for card in buyer.cards))

        for query, repeats, has_conflict in product(queries, (True, False), (False, True)):
            request = new_request()
            admin("INSERT INTO card VALUES (2, 1, 5)")
            user = await request.run(lambda s, query=query: s.scalars(query).unique().one())
            admin("INSERT INTO card VALUES (3, 1, 5)")
            conflicts: list[Exception] = [treaty.Conflict("a rival")] * has_conflict
            block = request.retry(partial(work, request, query if repeats else None, conflicts))
            if repeats:
                self.assertEqual(await block, [2, 3])
            else:
                with self.assertRaisesRegex(treaty.Error, "Buyer.cards is refused.*repeat the query"):
                    await block
                await request.run(lambda s, user=user: s.expire(user, ["cards"]))
                self.assertIn(3, await request.retry(partial(work, request, None, [])))
            await request.run(Session.close)

    @with_each_session
    async def test_a_refresh_keeps_an_unflushed_change(self, new_request: Any) -> None:
        request = new_request(autoflush=False)
        user = await request.login()
        admin("UPDATE buyer SET discount = 5")

        async def work() -> None:
            user.balance, user.cards[0].points = 1, 2
            await request.run(lambda s: s.scalars(select(Buyer)).all())
            self.assertEqual((user.discount, user.balance), (5, 1))
            await request.run(Session.commit)

        await request.retry(work)
        self.assertEqual((stored("balance"), admin("SELECT points FROM card")), (1, [("2",)]))

    @with_each_session
    async def test_an_object_of_another_session_is_refreshed_too(self, new_request: Any) -> None:
        request = new_request()
        user = await request.login()
        await request.run(Session.close)
        admin("UPDATE buyer SET discount = 5")

        async def work() -> int:
            request.session.add(user)
            return (await request.run(lambda s: s.get_one(Buyer, 1))).discount

        self.assertEqual(await request.retry(work), 5)

    @with_each_session
    async def test_a_repeat_starts_from_the_rivals_value(self, new_request: Any) -> None:
        for reads_again in True, False:
            request = new_request()
            user = await request.login()
            rival, runs = hold("UPDATE buyer SET balance = balance - 30"), []

            async def work(request: Request, user: Buyer, rival: str, runs: list[int], reads_again: bool) -> None:
                runs.append(user.id)
                treaty.after_rollback(lambda: treaty.commit(rival))
                if reads_again:
                    await request.run(lambda s: s.get(Buyer, 1))
                user.balance -= 5
                await request.run(Session.commit)

            await request.retry(partial(work, request, user, rival, runs, reads_again))
            self.assertEqual((runs, stored("balance")), ([1, 1], 65))

    @with_each_session
    async def test_objects_are_readable_after_a_failure_and_lack_its_changes(self, new_request: Any) -> None:
        for end, expires in product((None, Session.flush, Session.commit), (True, False)):
            request = new_request(expire_on_commit=expires)
            user = await request.login()

            async def work(request: Request = request, user: Buyer = user, end: Any = end) -> None:
                user.balance -= 5
                user.cards.append(Card(id=2, points=0))
                if end:
                    await request.run(end)
                raise Failure

            with self.assertRaises(Failure):
                await request.retry(work)
            self.assertEqual(request.engine.pool.checkedout(), 0)
            self.assertEqual((user.balance, [card.id for card in user.cards], stored("balance")), (100, [1], 100))
            await request.run(Session.close)


class StaleChanges(WithBuyer):
    """The login has seen a rival's deposit, and the block changes the buyer without reading it again."""

    async def stale_login(self, request: Request, end: Callable[[str], object] = treaty.rollback) -> Buyer:
        rival = hold("UPDATE buyer SET balance = balance + 1000, tally = json_build_object('n', 5)")
        user = await request.login()
        self.assertEqual(user.balance, 1100)
        end(rival)
        return user

    @with_each_session
    async def test_the_block_is_repeated_only_if_the_row_differs(self, new_request: Any) -> None:
        def pay(session: Session, user: Buyer) -> None:
            user.balance -= 30

        def pay_and_get(session: Session, user: Buyer) -> None:
            pay(session, user)
            session.get(Buyer, 1, with_for_update=True)

        def derive_and_refresh(session: Session, user: Buyer) -> None:
            user.discount = user.balance
            with session.no_autoflush:
                session.get(Buyer, 1)

        def pay_and_add(session: Session, user: Buyer) -> None:
            pay(session, user)
            session.add(user)

        def pay_twice(session: Session, user: Buyer) -> None:
            pay(session, user)
            session.flush()
            session.execute(text("UPDATE buyer SET discount = 1"))
            pay(session, user)

        def swallow(session: Session, user: Buyer) -> None:
            pay(session, user)
            try:
                session.flush()
            except treaty.Conflict:
                session.rollback()

        changes: list[tuple[Callable[[Session, Buyer], None], str, int, int]] = [
            (pay, "balance", 70, 1070),
            (pay_and_get, "balance", 70, 1070),
            (derive_and_refresh, "discount", 100, 1100),
            (pay_and_add, "balance", 70, 1070),
            (pay_twice, "balance", 40, 1040),
            (lambda _, user: user.tally.update(n=user.tally["n"] + 1), "tally ->> 'n'", 1, 6),
            (swallow, "balance", 70, 1070),
            (lambda _, user: setattr(user, "balance", 1100), "balance", 1100, 1100),
            (lambda session, user: session.delete(user) if user.balance > 500 else None, "count(*)", 1, 0),
        ]
        for (change, column, *results), is_undone in product(changes, (True, False)):
            request, runs = new_request(), []
            user = await self.stale_login(request, treaty.rollback if is_undone else treaty.commit)
            if change is pay_and_add:
                await request.run(Session.close)

            async def work(request: Request, user: Buyer, change: Any, runs: list[int]) -> None:
                runs.append(1)
                await request.run(lambda s: (change(s, user), s.commit()))

            await request.retry(partial(work, request, user, change, runs))
            expected = (2, results[0]) if is_undone else (1, results[1])
            self.assertEqual((change, len(runs), stored(column)), (change, *expected))

    @with_each_session
    async def test_a_change_that_no_repeat_could_correct_is_a_conflict_at_once(self, new_request: Any) -> None:
        for how, is_undone in product(("merge", "earlier", "earlier and detached"), (True, False)):
            request, runs = new_request(), []
            user = await self.stale_login(request, treaty.rollback if is_undone else treaty.commit)
            if how != "earlier":
                await request.run(Session.close)
            if how != "merge":
                user.balance -= 30

            def pay(session: Session, user: Buyer = user, how: str = how, runs: list[int] = runs) -> None:
                runs.append(1)
                if how == "merge":
                    session.merge(user).balance -= 30
                else:
                    session.add(user)
                session.commit()

            if is_undone:
                with self.assertRaisesRegex(treaty.Conflict, "Buyer 1, .* differs in balance") as caught:
                    await request.retry(partial(request.run, pay))
                self.assertIn("did not run this function again", caught.exception.__notes__[0])
            else:
                await request.retry(partial(request.run, pay))
            self.assertEqual((how, runs, stored("balance")), (how, [1], 100 if is_undone else 1070))

    @with_each_session
    async def test_each_kind_of_merge_checks_the_objects_to_which_it_cascades(self, new_request: Any) -> None:
        def frozen(card: Card) -> Any:
            return IteratorResult(SimpleResultMetaData(["Card"]), iter([(card,)])).freeze()

        merges: dict[str, Callable[[Session, Card], object]] = {
            "cascade": lambda s, card: s.merge(instance=card),
            "from a new object": lambda s, card: s.merge(Card(id=2, points=0, buyer=card.buyer)),
            "frozen": lambda s, card: sqlalchemy.orm.merge_frozen_result(s, select(Card), frozen(card)),
        }
        if hasattr(Session, "merge_all"):
            merges["all"] = lambda s, card: getattr(s, "merge_all")(each for each in [card])  # noqa: B009
        else:
            merges["legacy"] = lambda s, card: s.query(Card).merge_result(each for each in [card])
        for (how, merge), is_undone in product(merges.items(), (True, False)):
            request = new_request()
            user = await self.stale_login(request, treaty.rollback if is_undone else treaty.commit)
            card = await request.run(lambda _, user=user: (user.cards[0], user.cards[0].buyer)[0])
            await request.run(Session.close)
            user.discount = 7
            work = partial(request.run, lambda s, merge=merge, card=card: (merge(s, card), s.commit()))
            if is_undone:
                with self.assertRaisesRegex(treaty.Conflict, "Buyer 1, .* differs in balance", msg=how):
                    await request.retry(work)
            else:
                await request.retry(work)
            expected = (100, False) if is_undone else (1100, True)
            self.assertEqual((how, stored("balance"), stored("discount") == 7), (how, *expected))

    @with_each_session
    async def test_values_that_a_merge_copies_without_loading_are_checked(self, new_request: Any) -> None:
        def pay(session: Session, user: Buyer) -> None:
            current = session.get_one(Buyer, 1)
            session.merge(user.cards[0], load=False)
            current.balance -= 30
            session.commit()

        request = new_request()
        user = await self.stale_login(request)
        await request.run(lambda _: user.cards[0].buyer)
        await request.run(Session.close)
        with self.assertRaisesRegex(treaty.Conflict, "Buyer 1, .* differs in balance"):
            await request.retry(partial(request.run, partial(pay, user=user)), attempts=1)
        self.assertEqual(stored("balance"), 100)

    @with_each_session
    async def test_a_delete_that_cascades_to_an_old_object_is_repeated(self, new_request: Any) -> None:
        request = new_request()
        user = await request.login()
        admin("UPDATE card SET points = points + 1")
        await request.retry(partial(request.run, lambda s: (s.delete(user), s.commit())), attempts=2)
        self.assertEqual((stored("count(*)"), int(admin("SELECT count(*) FROM card")[0][0])), (0, 0))

    @with_each_session
    async def test_a_block_that_reads_again_or_leaves_the_row_alone_runs_once(self, new_request: Any) -> None:
        def read_again(session: Session, user: Buyer) -> None:
            session.add(Card(id=2, points=0, buyer=user))
            session.get_one(Buyer, 1).balance -= 30

        for change, balance in (read_again, 70), (lambda _, user: user.cards.append(Card(id=2, points=0)), 100):
            request = new_request()
            user = await self.stale_login(request)
            work = partial(request.run, lambda s, change=change, user=user: (change(s, user), s.commit()))
            await request.retry(work, attempts=1)
            self.assertEqual(stored("balance"), balance)


class Item(Base):
    __tablename__ = "items"
    id: Mapped[str] = mapped_column(primary_key=True)
    n: Mapped[int]


class Sale(Base):
    __tablename__ = "sale"
    id: Mapped[int] = mapped_column(primary_key=True)
    status: Mapped[str] = mapped_column(default="new")
    created: Mapped[datetime | None]
    price: Mapped[Any] = mapped_column(Numeric(10, 2), nullable=True)


class ThroughEachWay(Case):
    def test_a_value_that_its_column_has_rounded_is_no_conflict_but_a_rivals_change_is(self) -> None:
        noon, table = (
            datetime(2030, 1, 1, 12, 0, 0),
            "sale (id int PRIMARY KEY, status varchar(9), price numeric(10, 2)",
        )
        times = (
            noon.replace(microsecond=123456),
            noon.replace(microsecond=999999, tzinfo=UTC),
            noon.replace(tzinfo=timezone(timedelta(hours=2))),
        )
        cases = [
            *(({"created": each}, "created = created + INTERVAL '2' SECOND") for each in times),
            *(({"price": each}, "price = price + 0.01") for each in (19.99, 19.994, Decimal("19.996"))),
        ]
        admin(f"SET ROLE shop; DROP TABLE IF EXISTS sale; CREATE TABLE {table}, created timestamp(0)); RESET ROLE")
        SQL["mysql"](f"DROP TABLE IF EXISTS sale; CREATE TABLE {table}, created datetime)")
        for key, (way, (values, change), has_rival) in enumerate(product(("direct", "mysql"), cases, (False, True)), 1):
            shell = SQL.get(way) or admin
            with self.subTest((way, values, has_rival)), Session(rivals[way], expire_on_commit=False) as session:
                with treaty.outside():
                    session.add(sale := Sale(id=key, **values))
                    session.commit()
                if has_rival:
                    shell(f"UPDATE sale SET {change} WHERE id = {key}")
                with suppress(treaty.Conflict), treaty.transaction("test"):
                    sale.status = "paid"
                    session.commit()
                self.assertEqual(
                    shell(f"SELECT status FROM sale WHERE id = {key}"), [("new" if has_rival else "paid",)]
                )

    def add_item(self, way: str) -> str:
        with treaty.outside(), Session(rivals[way]) as session:
            session.add(Item(id=self.prefix + way[0], n=100))
            session.commit()
        return self.prefix + way[0]

    def test_a_stale_change_waits_for_the_rival_and_is_repeated(self) -> None:
        def pay(session: Session, item: Item, rival: str) -> None:
            if item.n == 1100:
                treaty.after_rollback(partial(treaty.rollback, rival))
            item.n -= 30
            session.commit()

        for way, is_held in product(WAYS, (False, True)):
            with self.subTest((way, is_held)), Session(rivals[way]) as session:
                self.prefix += "x"
                key = self.add_item(way)
                rival = hold(f"UPDATE items SET n = n + 1000 WHERE id = '{key}'", way)
                item = session.get_one(Item, key)
                if not is_held:
                    treaty.rollback(rival)
                treaty.retry("test", partial(pay, session, item, rival))
                self.assertEqual((SQL.get(way) or admin)(f"SELECT n FROM items WHERE id = '{key}'"), [("70",)])

    def test_the_refusal_after_an_uncommitted_write_names_the_session(self) -> None:
        for way in "mysql", "postgresql":
            with self.subTest(way), Session(rivals[way]) as session:
                key = self.add_item(way)
                with treaty.outside():
                    session.get_one(Item, key).n = 1
                    session.flush()
                with self.assertRaises(sqlalchemy.exc.DBAPIError) as caught:
                    treaty.retry("test", partial(session.get, Item, key, with_for_update=True))
                self.assertRegex(caught.exception.__notes__[0], "has uncommitted writes. Commit that session before")


class EarlierWork(WithBuyer):
    """A block leaves alone whatever a session has done before it, apart from reading."""

    @with_each_session
    async def test_a_change_a_lock_or_a_setting_stays(self, new_request: Any) -> None:
        def run(sql: str) -> Callable[[Session], Any]:
            return lambda s: s.execute(text(sql))

        earlier: dict[str, Callable[[Session], Any]] = {
            "has uncommitted writes": run("UPDATE card SET points = 1"),
            "has called put()": run("SELECT put('earlier')"),
            "has called pg_advisory_xact_lock()": run("SELECT pg_advisory_xact_lock(5)"),
            "has called set_config()": run("SELECT set_config('app.tenant', 'a', true)"),
            "has changed a setting": run("/* tenant */ SET LOCAL app.tenant = 'a'"),
            "holds a lock": lambda s: s.get(Card, 1, with_for_update=True),
            "has set options": lambda s: s.connection(execution_options={"isolation_level": "READ COMMITTED"}),
            "has lent its connection": lambda s: s.connection().connection.cursor().execute("SELECT 1"),
            "is inside begin()": lambda s: s.begin() and s.get(Card, 1),
            "is streaming": lambda s: s.scalars(select(Card).execution_options(yield_per=1)),
        }
        for why, act in earlier.items():
            request = new_request()
            with treaty.outside():
                result = await request.run(act)
            transaction = request.session.get_transaction()
            await request.retry(nothing)
            self.assertEqual((why, request.session.get_transaction()), (why, transaction))
            rival = hold("UPDATE buyer SET balance = 1")

            async def work(request: Request = request, rival: str = rival) -> None:
                treaty.after_rollback(lambda: treaty.commit(rival))
                await request.run(run("UPDATE buyer SET balance = 2"))

            with self.assertRaises(sqlalchemy.exc.DBAPIError) as caught:
                await request.retry(work)
            self.assertIn("could not roll back its session, which " + why, caught.exception.__notes__[0])
            self.assertIs(request.session.get_transaction(), transaction)
            if isinstance(result, sqlalchemy.ScalarResult):
                await request.run(lambda _, result=result: result.close())
            await request.run(Session.close)

    @with_each_session
    async def test_an_earlier_change_that_a_rollback_undoes_prevents_the_repeat(self, new_request: Any) -> None:
        for conflicts in False, True:
            request, runs = new_request(), []
            (await request.login()).discount = 9

            async def work(request: Request = request, runs: list[int] = runs, conflicts: bool = conflicts) -> None:
                runs.append(1)
                await request.run(Session.commit)
                if conflicts:
                    raise treaty.Conflict("in another service")

            try:
                await request.retry(work)
            except treaty.Conflict as error:
                self.assertIn("unflushed changes from before the block", error.__notes__[0])
            self.assertEqual((runs, stored("discount")), ([1], 0 if conflicts else 9))

    def test_a_session_on_a_connection_is_not_ended(self) -> None:
        for options in (lambda db: {"bind": db}), (lambda db: {"binds": {Buyer: db}}):
            with hooked().connect() as db, Session(**options(db)) as session:
                session.get(Buyer, 1)
                transaction = session.get_transaction()
                with self.assertRaises(Failure), treaty.transaction("test"):
                    session.get(Buyer, 1)
                    raise Failure
                self.assertIs(session.get_transaction(), transaction)

    def test_another_tasks_or_threads_session_is_not_ended(self) -> None:
        async def in_tasks() -> None:
            engine = treaty.sqlalchemy.install(create_async_engine(DIRECT.replace(":", "+asyncpg:", 1)))
            async with AsyncSession(engine) as session:
                await session.get(Buyer, 1)
                await asyncio.create_task(treaty.aio.retry("test", nothing))
                self.assertTrue(session.in_transaction())
                await treaty.aio.retry("test", nothing)
                self.assertFalse(session.in_transaction())
            await engine.dispose()

        asyncio.run(in_tasks())
        with Session(hooked()) as session:
            session.get(Buyer, 1)
            thread = threading.Thread(target=contextvars.copy_context().run, args=(treaty.retry, "test", list))
            thread.start()
            thread.join(LIMIT_S)
            self.assertTrue(session.in_transaction())

    def test_each_info_has_only_the_applications_keys(self) -> None:
        def pay(session: Session) -> None:
            session.get_one(Buyer, 1).discount += 1
            self.assertEqual(session.info, {"user": 7})
            session.flush()
            pooled = session.connection().connection
            self.assertEqual((session.info, pooled.info, pooled.record_info), ({"user": 7}, {}, {}))
            session.commit()

        engine = hooked()
        with Session(engine, info={"user": 7}) as session:
            session.get_one(Buyer, 1)
            self.assertEqual(session.info, {"user": 7})
            treaty.retry("pay", partial(pay, session))
        with engine.connect() as db:
            db.detach()
            self.assertEqual((db.scalar(select(Buyer.discount)), db.info), (1, {}))

    def test_only_the_outermost_block_acts_and_none_in_the_test_mode(self) -> None:
        with Session(hooked()) as session:
            with treaty.transaction("outer"):
                user = session.get_one(Buyer, 1)
                transaction = session.get_transaction()
                treaty.retry("joins", list)
                treaty.retry("new", list, new=True)
                treaty.outside()(treaty.retry)("outside", list)
            admin("UPDATE buyer SET discount = 5")
            with without_coordinator():
                treaty.retry("test mode", lambda: session.get(Buyer, 1))
            self.assertEqual((session.get_transaction(), user.discount), (transaction, 0))


async def nothing() -> None:
    pass


class Errors(Case):
    def insert(self, way: str, suffix: str = "") -> None:
        with rivals[way].begin() as db:
            db.execute(text(f"INSERT INTO items (id) VALUES ('{self.prefix}{suffix}')"))

    def test_a_lasting_conflict_leaves_the_block_as_conflict(self) -> None:
        def write(way: str) -> None:
            with rivals[way].begin() as db:
                db.execute(text(change))

        def replace(way: str) -> None:
            try:
                write(way)
            except sqlalchemy.exc.OperationalError as error:  # inside the block it is still the ORM's
                raise Failure from error

        def swallow(way: str) -> None:
            with rivals[way].connect() as db:
                with suppress(sqlalchemy.exc.OperationalError):
                    db.execute(text(change))
                db.execute(text("SELECT 1"))

        change = f"UPDATE items SET n = n + 1 WHERE id = '{self.prefix}'"
        for way in WAYS:
            treaty.outside()(self.insert)(way)
            rival = hold(change, way)
            self.addCleanup(treaty.rollback, rival)
            # Through a proxy, the conflict comes only at the COMMIT.
            for work in (write, replace, swallow) if way == "direct" else (write, replace):
                kind = Failure if work is replace else treaty.Conflict
                with self.subTest((way, work)), self.assertRaises(kind) as caught:
                    treaty.retry("test", partial(work, way), timeout=0.4)
                self.assertIsInstance(caught.exception.__cause__, sqlalchemy.exc.DBAPIError)

    def test_the_drivers_error_is_the_cause(self) -> None:
        def fail() -> None:
            with treaty.psycopg.Connection.connect(DIRECT) as db:
                db.execute("DO 'BEGIN RAISE serialization_failure; END'")

        with self.assertRaises(treaty.Conflict) as caught, treaty.transaction("test") as transaction:
            self.assertRaises(psycopg.errors.SerializationFailure, treaty.retry, "joins", fail)
            raise psycopg.errors.SerializationFailure
        self.assertIsInstance(caught.exception.__cause__, psycopg.errors.SerializationFailure)
        self.assertEqual((caught.exception.xid, caught.exception.code), (transaction.xid, "lock_conflict"))

    def test_a_write_after_the_timeout_leaves_the_block_as_rolled_back(self) -> None:
        for way in WAYS:
            with self.subTest(way), self.assertRaisesRegex(treaty.RolledBack, "timed out, and") as caught:
                with treaty.transaction("test", timeout=0.05) as transaction:
                    outcome(transaction.xid)
                    self.insert(way)
            self.assertIsInstance(caught.exception.__cause__, sqlalchemy.exc.DBAPIError)
            self.assertEqual((SQL.get(way) or admin)(f"SELECT 1 FROM items WHERE id = '{self.prefix}'"), [])

    def test_25000_without_a_rollback_stays_the_drivers_error(self) -> None:
        with self.assertRaises(psycopg.errors.InvalidTransactionState), treaty.transaction("test") as transaction:
            with treaty.psycopg.Connection.connect(DIRECT) as db:
                db.execute("DO 'BEGIN RAISE invalid_transaction_state; END'")
        self.assertEqual(outcome(transaction.xid), "Rollbacked")


class TestMode(Case):
    """SQLAlchemy's cases need no server, and are among the package's own tests."""

    def test_psycopg_and_django_fail_a_block_that_leaves_its_own_transaction_open(self) -> None:
        from django.db import connection, transaction

        insert = f"INSERT INTO items (id) VALUES ('{self.prefix}' || random())"
        with without_coordinator(), treaty.psycopg.Connection.connect(ENV["POSTGRESQL_URL"]) as db:
            with self.assertRaisesRegex(treaty.RolledBack, "still open"):
                treaty.retry("own", lambda: db.execute(insert))
            treaty.retry("in an earlier transaction", lambda: db.execute(insert))
            db.rollback()
            treaty.retry("commits", lambda: (db.execute(insert), db.commit(), db.execute("SELECT 1")))
        insert = "DELETE FROM items WHERE false"
        with without_coordinator(), connection.cursor() as cursor:
            cursor.execute("SET treaty_xid = ''")
            with transaction.atomic():
                treaty.retry("in a fixture", lambda: cursor.execute(insert))
            treaty.retry("commits", transaction.atomic(lambda: cursor.execute(insert)))
            with self.assertRaisesRegex(treaty.RolledBack, "still open"):
                treaty.retry("own", lambda: (transaction.set_autocommit(False), cursor.execute(insert)))
        connection.close()
