"""The hook and the barriers on SQLAlchemy. `check` runs this file on 2.0 and on 2.1."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import nullcontext, suppress
from itertools import product
from typing import Any

import psycopg
import sqlalchemy
from package_test import Case, Failure, query
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from steps import ENV
from support import SQL, URL, outcome
from world import LIMIT_S

import treaty.sqlalchemy

ASYNC_DRIVERS = {"asyncpg": "postgresql", "psycopg": "postgresql", "aiomysql": "mysql"}
INSERT = sqlalchemy.text("INSERT INTO items (id) VALUES (:id)")


class Base(DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "items"
    id: Mapped[str] = mapped_column(primary_key=True)
    n: Mapped[int] = mapped_column(default=0)


def on_async_engines(test: Callable[[Any, AsyncEngine], Awaitable[None]]) -> Callable[[Case], None]:
    """Runs a test with each driver, on a hooked pool of one connection."""

    async def run(case: Case, url: str) -> None:
        engine = treaty.sqlalchemy.install(create_async_engine(url, pool_size=1, max_overflow=0))
        try:
            await asyncio.wait_for(test(case, engine), LIMIT_S)
        finally:
            await engine.dispose()

    def each(case: Case) -> None:
        for driver, db in ASYNC_DRIVERS.items():
            with case.subTest(driver):
                case.setUp()
                asyncio.run(run(case, ENV[db.upper() + "_PROXY_URL"].replace(":", f"+{driver}:", 1)))

    return each


class SharedConnection(Case):
    async def write(self, db: AsyncConnection, name: str, style: str = "one") -> None:
        name = self.prefix + name
        if style == "raw":
            await db.run_sync(lambda db: db.connection.cursor().execute(f"INSERT INTO items (id) VALUES ('{name}')"))
        else:
            await db.execute(INSERT, [{"id": name}, {"id": name + "2"}] if style == "many" else {"id": name})

    def names(self, engine: AsyncEngine) -> set[str]:
        return {
            name.removeprefix(self.prefix)
            for (name,) in SQL[engine.name](f"SELECT id FROM items WHERE id LIKE '{self.prefix}%'")
        }

    @on_async_engines
    async def test_each_statement_runs_under_the_xid_of_its_task(self, engine: AsyncEngine) -> None:
        xids = {"kept": treaty.begin("kept"), "undone": treaty.begin("undone"), "job": None}
        async with engine.execution_options(isolation_level="AUTOCOMMIT").connect() as db:
            await asyncio.gather(
                *(
                    (treaty.bind(xids[name]) if xids[name] else treaty.outside())(self.write)(db, name + style, style)
                    for style, name in product(("one", "many", "raw"), xids)
                )
            )
        with treaty.bind(xids["undone"]):
            async with engine.begin() as db:
                await asyncio.gather(*(self.write(db, style, style) for style in ("one", "many", "raw")))
        self.assertEqual(len(self.names(engine)), 16)
        treaty.commit(xids["kept"])
        treaty.rollback(xids["undone"])
        self.assertEqual(outcome(xids["undone"]), "Rollbacked")
        self.assertEqual(
            self.names(engine), set(map("".join, product(("kept", "job"), ("one", "many", "many2", "raw"))))
        )

    @on_async_engines
    @treaty.outside()
    async def test_tasks_that_outlive_a_failure_leave_nothing_in_the_pool(self, engine: AsyncEngine) -> None:
        async def keep_writing(db: AsyncConnection, name: str) -> None:
            for i in range(5):
                await self.write(db, f"{name}{i}")

        for begin, head_start, cancels in product(
            (engine.begin, treaty.sqlalchemy.AsyncBarrier(engine).transaction), (0, 1, 4), (False, True)
        ):
            self.setUp()
            with self.assertRaises(Exception if cancels else Failure):
                async with begin() as db:
                    await self.write(db, "first")
                    tasks = [asyncio.create_task(keep_writing(db, name)) for name in "ab"]
                    for _ in range(head_start):
                        await asyncio.sleep(0)
                    if cancels:
                        tasks[1].cancel()
                        await asyncio.wait(tasks)
                    raise Failure
            async with engine.begin() as db:
                await self.write(db, "next")
                await asyncio.gather(*tasks, return_exceptions=True)
            self.assertEqual(self.names(engine), {"next"})

    @on_async_engines
    async def test_a_commit_behind_a_failing_statement_loses_nothing_silently(self, engine: AsyncEngine) -> None:
        expected = set()
        with suppress(treaty.RolledBack):
            async with treaty.aio.transaction("test"), engine.connect() as db:
                await self.write(db, "a")
                await asyncio.gather(self.write(db, "a"), db.commit(), return_exceptions=True)
            expected = {"a"}
        self.assertEqual(self.names(engine), expected)

    @on_async_engines
    async def test_a_lost_connection_leaves_the_pool(self, engine: AsyncEngine) -> None:
        async with engine.connect() as db:
            driver = (await db.get_raw_connection()).driver_connection
        await (driver.ensure_closed() if engine.name == "mysql" else driver.close())
        for expectation in self.assertRaises(sqlalchemy.exc.DBAPIError), nullcontext():
            with expectation:
                async with engine.connect() as db:
                    await db.exec_driver_sql("SELECT 1")

    @on_async_engines
    @treaty.outside()
    async def test_a_later_listener_can_use_the_connection(self, engine: AsyncEngine) -> None:
        def audit(_cursor: object, _sql: str, _values: object, context: Any) -> None:
            context.root_connection.connection.cursor().execute(f"INSERT INTO items (id) VALUES ('{self.prefix}audit')")

        async with engine.begin() as db:
            sqlalchemy.event.listen(engine.sync_engine, "do_execute", audit)
            await self.write(db, "a")
        self.assertEqual(self.names(engine), {"a", "audit"})


class Handlers(Case):
    def barrier(self, db: str) -> treaty.sqlalchemy.Barrier:
        engine = sqlalchemy.create_engine(
            {
                "postgresql": ENV["POSTGRESQL_URL"].replace(":", "+psycopg:", 1),
                "mysql": ENV["MYSQL_URL"].replace(":", "+pymysql:", 1),
                "sqlite": "sqlite:///" + ENV["SQLITE_PATH"],
            }[db]
        )
        self.addCleanup(engine.dispose)
        barrier = treaty.sqlalchemy.Barrier(engine)
        barrier.create_table()
        return barrier

    def call(self, kind: str, barrier: Any, work: Callable[[Any], Any]) -> tuple[int, Any]:
        """Runs the work as a handler or a saga's step. Returns the status and the result."""
        if kind == "step":
            endpoint = treaty.saga(name="s")(lambda run, _: run.step("a", lambda db, _: work(db))).endpoint(barrier)
        else:
            endpoint = treaty.Participant(barrier)
            endpoint.on("action")(lambda db, _: work(db))
        response = endpoint.handle(
            "POST",
            query(self.prefix, "action"),
            json.dumps(
                {"saga": "s", "version": 1, "input": {}, "journal": [], "step": {"kind": "step", "name": "a"}}
            ).encode(),
        )
        body = json.loads(response.body)
        return response.status, body.get("result") if isinstance(body, dict) else body

    def test_a_retry_gets_the_result_of_the_work_that_committed(self) -> None:
        def check(barrier: Any, kind: str, end: str, result: str | None) -> None:
            def work(db: Any) -> str | None:
                db.commit() if end == "commit" else db.rollback()
                if isinstance(db, psycopg.Connection):  # as `with db:` does
                    db.close()
                if end == "duplicate":
                    self.call(kind, barrier, lambda _: "duplicate")
                return result

            self.setUp()
            self.assertEqual(self.call(kind, barrier, work)[0], 500)
            self.assertEqual(
                self.call(kind, barrier, lambda _: "retry"),
                (200, {"commit": result, "rollback": "retry", "duplicate": "duplicate"}[end]),
            )

        barriers = [
            *map(self.barrier, (*SQL, "sqlite")),
            treaty.DBAPIBarrier(lambda: psycopg.connect(ENV["POSTGRESQL_URL"]), "postgresql"),
        ]
        for case in product(barriers, ("handler", "step"), ("commit", "rollback", "duplicate"), ("first", None)):
            with self.subTest(case), self.assertLogs("treaty"):
                check(*case)

    def test_committed_work_whose_result_cannot_be_stored_is_partial(self) -> None:
        barrier, direct = self.barrier("postgresql"), SQL["postgresql"]
        direct("ALTER TABLE barrier_result ADD CONSTRAINT storable CHECK (result NOT LIKE '%unstorable%')")
        self.addCleanup(direct, "ALTER TABLE barrier_result DROP CONSTRAINT storable")
        for kind, work in product(
            ("handler", "step"),
            (lambda db: db.commit() or "unstorable", lambda db: db.exec_driver_sql("COMMIT") and "unstorable"),
        ):
            self.setUp()
            with self.assertLogs("treaty"):
                self.assertEqual([self.call(kind, barrier, work)[0] for _ in range(2)], [500, 500])
            self.assertEqual(direct(f"SELECT DISTINCT reason FROM barrier WHERE gid = '{self.prefix}'"), [("partial",)])

    def test_work_succeeds_only_if_its_session_is_flushed(self) -> None:
        def check(kind: str, change: str, end: str | None) -> None:
            def work(db: sqlalchemy.Connection) -> None:
                session = Session(db)
                item = session.get_one(Item, self.prefix)
                if change == "add":
                    session.add(Item(id=self.prefix + "new", n=2))
                elif change == "delete":
                    session.delete(item)
                else:
                    item.n = int(change == "update")
                if end:
                    getattr(session, end)()

            self.setUp()
            direct(f"INSERT INTO items VALUES ('{self.prefix}', 0)")
            fails = not end and change != "none"
            if kind == "sender":
                with (
                    self.assertRaisesRegex(treaty.Error, "unflushed") if fails else nullcontext(),
                    treaty.message("m", barrier, check=URL + "/check") as message,
                ):
                    message.add(to=URL + "/never", deliver_after_ms=3600000)
                    work(message.db)
            else:
                with self.assertLogs("treaty") if fails else nullcontext():
                    self.assertEqual(self.call(kind, barrier, work)[0], 500 if fails else 200)
            stored = direct(f"SELECT n FROM items WHERE id LIKE '{self.prefix}%' ORDER BY n")
            self.assertEqual([int(n) for (n,) in stored], [0] if fails else changes[change])

        barrier, direct = self.barrier("postgresql"), SQL["postgresql"]
        changes = {"add": [0, 2], "update": [1], "delete": [], "none": [0]}
        for case in product(("handler", "step", "sender"), changes, (None, "flush", "commit")):
            with self.subTest(case):
                check(*case)

    @on_async_engines
    async def test_an_asynchronous_handler_loses_neither_changes_nor_its_result(self, engine: AsyncEngine) -> None:
        self.barrier(engine.name)
        participant = treaty.Participant(treaty.sqlalchemy.AsyncBarrier(engine))

        @participant.on("action")
        async def work(db: AsyncConnection, call: treaty.Call) -> int:
            session = AsyncSession(db)
            session.add(Item(id=self.prefix))
            if call.data:
                await session.flush()
                await db.commit()
            return call.data

        with self.assertLogs("treaty"):
            responses = [
                await participant.handle_async("POST", query(self.prefix, "action"), b"%d" % i) for i in range(3)
            ]
        self.assertEqual(
            ([r.status for r in responses], responses[2].body, self.count(engine.name)), ([500, 500, 200], b"1", 1)
        )


class SessionOutlivesTheAttempt(Case):
    """As Flask-SQLAlchemy's db.session does, which lasts as long as the request."""

    def run_against_a_rival(self, engine: sqlalchemy.Engine, style: str, rolls_back: bool, is_session: bool) -> None:
        self.setUp()
        with treaty.outside(), engine.begin() as db:
            db.execute(sqlalchemy.insert(Item).values(id=self.prefix))
        increment = sqlalchemy.update(Item).where(Item.id == self.prefix).values(n=Item.n + 1)
        rival, xids = treaty.begin("rival"), []
        with treaty.bind(rival), engine.begin() as db:
            db.execute(increment)
        if style == "callee":
            treaty.commit(rival)

        def work() -> None:
            xids.append(treaty.current_xid())
            treaty.after_rollback(lambda: treaty.commit(rival))
            try:
                if style == "orm":
                    session.get_one(Item, self.prefix).n += 1
                else:
                    session.execute(increment)
                if style == "callee" and len(xids) == 1:
                    raise treaty.Conflict("in another service")
                session.commit()
            except Exception:
                if rolls_back:
                    session.rollback()
                raise

        with Session(engine) if is_session else engine.connect() as session:
            if rolls_back or is_session:
                treaty.retry("test", work)
            else:
                with self.assertRaises(Exception) as caught:
                    treaty.retry("test", work)
                self.assertIn("must call rollback()", str(getattr(caught.exception, "__notes__", caught.exception)))
        self.assertGreater(len(xids), 1)
        self.assertEqual(outcome(xids[-1]), "Committed" if rolls_back or is_session else "Rollbacked")
        with treaty.outside(), Session(engine) as fresh:
            self.assertEqual(fresh.get_one(Item, self.prefix).n, 1 + (rolls_back or is_session))

    def test_only_a_connection_needs_a_rollback_and_the_error_says_so(self) -> None:
        for way, driver in (
            ("POSTGRESQL_PROXY", "psycopg"),
            ("POSTGRESQL_DIRECT", "psycopg"),
            ("MYSQL_PROXY", "pymysql"),
        ):
            url = ENV[way + "_URL"].replace(":", f"+{driver}:", 1)
            engine = treaty.sqlalchemy.install(sqlalchemy.create_engine(url))
            self.addCleanup(engine.dispose)
            for case in product(("update", "orm", "callee"), (True, False), (True, False)):
                if case[0] == "orm" and not case[2]:
                    continue
                with self.subTest((way, *case)):
                    self.run_against_a_rival(engine, *case)
