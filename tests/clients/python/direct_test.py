"""The hooks on PostgreSQL with capture and no proxy: what is particular to Python's drivers.

With C_DRIVERS=1 it runs psycopg2 in place of the others. Django's settings get further databases,
so it needs a process of its own.
"""

import asyncio
import contextvars
import io
import os
import sys
import threading
import time
import unittest
import uuid
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any
from unittest import mock

C_DRIVERS = bool(os.environ.get("C_DRIVERS"))
if C_DRIVERS:
    sys.modules["psycopg"] = None  # type: ignore[assignment]

import sqlalchemy  # noqa: E402
import sqlalchemy.orm  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.db import IntegrityError, connections, models, transaction  # noqa: E402
from django.db.backends.signals import connection_created  # noqa: E402
from django.http import HttpResponse  # noqa: E402
from django.test import Client, TestCase  # noqa: E402
from django.test.utils import override_settings  # noqa: E402
from django.urls import path  # noqa: E402
from sqlalchemy.ext.asyncio import create_async_engine  # noqa: E402
from sqlalchemy.util import greenlet_spawn  # noqa: E402
from steps import ENV, connect_args, database  # noqa: E402
from support import api, outcome, until  # noqa: E402
from world import LIMIT_S, Shell  # noqa: E402

import treaty.django  # noqa: E402
import treaty.sqlalchemy  # noqa: E402
from treaty._direct.sql import Kind, classify  # noqa: E402
from treaty.django_test import savepoint_blocks  # noqa: E402

if not C_DRIVERS:
    import psycopg

    import treaty.psycopg

DIRECT, POOLED = ENV["POSTGRESQL_DIRECT_URL"], ENV["POSTGRESQL_PGBOUNCER_URL"]
INSERT = "INSERT INTO items (id) VALUES ('{}')"
admin = Shell(ENV["POSTGRESQL_ADMIN_URL"])
connections.settings.update(
    connections.configure_settings(
        {
            "default": {},
            "direct": database("POSTGRESQL_DIRECT_URL"),
            "bare": database("POSTGRESQL_BARE_URL"),
            "pooled": database("POSTGRESQL_PGBOUNCER_URL"),
        }
    )
    | {"default": connections.settings["default"]}
)
urlpatterns: list[Any] = []


class Failure(Exception):
    pass


@dataclass
class Db:
    """One hooked connection, which is either in autocommit or used only inside transaction()."""

    name: str
    execute: Callable[..., Any]  # returns an object with fetchall() and rowcount
    many: Callable[[list[str]], Any]  # inserts these items
    server_rows: Callable[[str], Iterator[Any]]
    transaction: Callable[[], AbstractContextManager[Any]]
    cursor: Callable[[], Any]


def on_cursors(name: str, cursor: Callable[[], Any], named: Callable[[], Any], begin: Callable[[], Any]) -> Db:
    def execute(sql: str, *values: Any) -> Any:
        (own := cursor()).execute(sql, *values)
        return own

    def server_rows(sql: str) -> Iterator[Any]:
        with closing(named()) as own:
            own.execute(sql)
            yield from own

    sql = f"INSERT INTO items (id) VALUES ({'$1' if 'asyncpg' in name else '%s'})"
    return Db(name, execute, lambda ids: cursor().executemany(sql, [(id,) for id in ids]), server_rows, begin, cursor)


@contextmanager
def connect(name: str, url: str, autocommit: bool) -> Iterator[Db]:
    library, _, driver = name.partition(" ")
    if library == "psycopg":
        with treaty.psycopg.Connection.connect(
            url, autocommit=autocommit, **connect_args("psycopg", url == POOLED)
        ) as db:
            yield on_cursors(
                name,
                db.cursor,
                partial(db.cursor, "rows", withhold=autocommit),
                nullcontext if autocommit else db.transaction,
            )
    elif library == "django":
        with closing(wrapper := connections[{POOLED: "pooled", DIRECT: "direct"}.get(url, "default")]):
            yield on_cursors(
                name,
                wrapper.cursor,
                wrapper.chunked_cursor,
                nullcontext if autocommit else partial(transaction.atomic, wrapper.alias),
            )
    else:
        make: Any = create_async_engine if "async" in driver else sqlalchemy.create_engine
        engine = treaty.sqlalchemy.install(
            make(
                url.replace(":", f"+{driver}:", 1),
                connect_args=connect_args(driver.removesuffix("_async"), url == POOLED),
                **({"isolation_level": "AUTOCOMMIT"} if autocommit else {}),
            )
        )
        engine = getattr(engine, "sync_engine", engine)
        with ExitStack() as stack:
            stack.callback(engine.dispose)
            c = stack.enter_context(engine.connect())
            begin, raw = nullcontext if autocommit else c.begin, c.connection
            if library == "raw":
                yield on_cursors(name, raw.cursor, partial(raw.cursor, True if driver == "asyncpg" else "rows"), begin)
            else:
                yield Db(
                    name,
                    c.exec_driver_sql,
                    lambda ids: c.execute(
                        sqlalchemy.text("INSERT INTO items (id) VALUES (:id)"), [{"id": id} for id in ids]
                    ),
                    lambda sql: iter(c.execute(sqlalchemy.text(sql).execution_options(stream_results=True))),
                    begin,
                    raw.cursor,
                )


DRIVERS = ["psycopg2"] if C_DRIVERS else ["psycopg", "psycopg_async", "asyncpg"]
HOOKS = [
    *(f"{library} {driver}" for library in ("sqlalchemy", "raw") for driver in DRIVERS),
    *([] if C_DRIVERS else ["psycopg"]),
    "django",
]


def on_each_hook(
    *modes: str, urls: tuple[str, ...] = (DIRECT,)
) -> Callable[[Callable[[Any, Db], None]], Callable[[Any], None]]:
    """A mode is "auto" or "explicit". An asynchronous engine runs the test in SQLAlchemy's greenlet."""

    def decorate(test: Callable[[Any, Db], None]) -> Callable[[Any], None]:
        def run(case: "Case", name: str, url: str, mode: str) -> None:
            with connect(name, url, mode == "auto") as db:
                test(case, db)

        def each(case: "Case") -> None:
            for arguments in ((name, url, mode) for name in HOOKS for url in urls for mode in modes):
                if "asyncpg" in arguments[0] and arguments[1:] == (POOLED, "auto"):
                    continue  # the driver itself needs a pooler that has prepared statements for that
                with case.subTest(arguments):
                    case.setUp()
                    if "async" in arguments[0]:
                        asyncio.run(greenlet_spawn(run, case, *arguments))
                    else:
                        run(case, *arguments)

        return each

    return decorate


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.p = uuid.uuid4().hex

    def items(self) -> set[str]:
        return {id.removeprefix(self.p) for (id,) in admin(f"SELECT id FROM items WHERE id LIKE '{self.p}%'")}

    def put(self, name: str = "") -> str:
        return f"SELECT put('{self.p}{name}')"

    def insert(self, name: str = "") -> str:
        return INSERT.format(self.p + name)

    @contextmanager
    def undone(self, *written: str, why: str = "") -> Iterator[None]:
        """A block that commits those items locally and then fails, or that must roll back for that reason."""
        with (
            self.assertRaisesRegex(treaty.RolledBack, why) if why else self.assertRaises(Failure),
            treaty.transaction("test") as tx,
        ):
            yield
            self.assertEqual(self.items(), set(written))
            if not why:
                raise Failure
        self.assertEqual((outcome(tx.xid), self.items()), ("Rollbacked", set()))


class EveryHook(Case):
    @on_each_hook("auto", "explicit", urls=(DIRECT, POOLED))
    def test_results_and_batches_are_unchanged_and_undone(self, db: Db) -> None:
        with self.undone("a", "b", "c", "é\\"):
            with db.transaction():
                result = db.execute(self.insert("a") + f", ('{self.p}é\\') RETURNING n + 7")
                self.assertEqual((result.rowcount, [tuple(row) for row in result.fetchall()]), (2, [(7,), (7,)]))
                db.many([self.p + "b", self.p + "c"])
            with self.assertRaisesRegex(Exception, "duplicate"), db.transaction():
                db.many([self.p + "d", self.p + "b"])

    @on_each_hook("explicit")
    def test_a_server_side_cursor_that_writes_is_work_of_the_block(self, db: Db) -> None:
        rows = f"SELECT put('{self.p}' || i) FROM generate_series(1, 2) i"
        with self.undone("1", "2"), db.transaction():
            self.assertEqual(len(list(db.server_rows(rows))), 2)
        with self.assertRaisesRegex(treaty.Error, "has ended"), db.transaction(), self.undone(why="still open"):
            list(db.server_rows(rows))
        with db.transaction(), treaty.transaction("test"):
            self.assertEqual(len(list(db.server_rows("SELECT generate_series(1, 250)"))), 250)
        self.assertEqual(self.items(), set())

    @on_each_hook("explicit")
    def test_a_server_side_cursor_can_be_the_first_statement_of_outside_code(self, db: Db) -> None:
        with treaty.outside(), db.transaction():
            self.assertEqual(len(list(db.server_rows(self.put("a")))), 1)
        self.assertEqual(self.items(), {"a"})

    @on_each_hook("auto", "explicit")
    def test_after_its_block_a_read_works_and_a_hidden_write_is_refused(self, db: Db) -> None:
        with treaty.transaction("test"):
            late = treaty.bind(lambda sql: db.execute(sql).fetchall())
        with db.transaction():
            self.assertEqual(late("SELECT abs(-1)")[0][0], 1)
        with self.assertRaisesRegex(treaty.Error, "has ended"), db.transaction():
            late(self.put())
        self.assertEqual(self.items(), set())

    @on_each_hook("explicit")
    def test_a_commit_that_silently_rolls_back_fails_the_block(self, db: Db) -> None:
        with self.undone(why="lost its writes"), db.transaction():
            db.execute(self.put())
            self.assertRaisesRegex(Exception, "duplicate", db.execute, self.put())

    @on_each_hook("explicit")
    def test_a_write_after_a_commit_statement_does_not_escape(self, db: Db) -> None:
        """psycopg2 and SQLAlchemy's asyncpg send no further BEGIN."""
        with self.undone("a", "b"), db.transaction():
            for sql in self.put("a"), "COMMIT", self.put("b"):
                db.execute(sql)

    @on_each_hook("auto")
    def test_a_transaction_of_statements_is_one_branch(self, db: Db) -> None:
        with self.undone("a", "b"):
            for sql in "BEGIN", self.put("a"), self.put("b"), "END":
                db.execute(sql)
            self.assertEqual(len(api(f"transactions/{treaty.current_xid()}")["branches"]), 1)

    @on_each_hook("explicit")
    def test_a_lost_connection_fails_the_block_even_if_its_error_is_caught(self, db: Db) -> None:
        with self.undone(why="connection was lost|result is unknown"), suppress(Exception), db.transaction():
            pid = db.execute(f"SELECT pg_backend_pid() FROM put('{self.p}')").fetchall()[0][0]
            admin(f"SELECT pg_terminate_backend({pid})")
            until("the backend ends", lambda: not admin(f"SELECT 1 FROM pg_stat_activity WHERE pid = {pid}"))

    @on_each_hook("explicit")
    def test_a_local_transaction_changes_its_context_only_until_it_writes(self, db: Db) -> None:
        with db.transaction():
            with treaty.transaction("reads"):
                db.execute("SELECT count(*) FROM items")
            with treaty.outside():
                db.execute(self.put("job"))
        with self.assertRaisesRegex(Exception, "lost its context"), db.transaction():
            treaty.outside()(db.execute)(self.put("marked"))
            db.execute(self.put("unbound"))
        with self.assertRaisesRegex(Exception, "has written"), treaty.transaction("test"), db.transaction():
            db.execute(self.put("joined"))
            treaty.outside()(db.execute)(self.put("outside"))
        self.assertEqual(self.items(), {"job"})

    @on_each_hook("auto", "explicit")
    def test_copy_and_callproc_are_undone(self, db: Db) -> None:
        cursor, names = db.cursor(), ["called"] if C_DRIVERS or db.name == "django" else []
        copies = "async" not in db.name
        with self.undone(*names, *["copied"] * copies), db.transaction():
            if names:
                cursor.callproc("put", [self.p + "called"])
            if C_DRIVERS:
                cursor.copy_from(io.StringIO(self.p + "copied\n"), "items", columns=["id"])
            elif copies:
                with cursor.copy("COPY items (id) FROM STDIN") as copy:
                    copy.write_row([self.p + "copied"])
            else:
                self.assertRaises((treaty.Error, AttributeError), lambda: cursor.copy)


def read_copy(db: Db, sql: str) -> Iterator[Any]:
    if C_DRIVERS:
        file = io.StringIO()
        try:
            db.cursor().copy_expert(f"COPY ({sql}) TO STDOUT", file)
        finally:
            yield from ((line,) for line in file.getvalue().split())
    else:
        with db.cursor().copy(f"COPY ({sql}) TO STDOUT") as copy:
            yield from copy.rows()


def read_after_failure(db: Db, sql: str) -> Iterator[Any]:
    cursor = db.cursor()
    try:
        cursor.execute(sql)
    except Exception:
        with suppress(Exception):
            if "async" not in db.name:
                cursor.scroll(0, "absolute")
        with suppress(Exception):
            yield from cursor.fetchall()
        raise
    yield from cursor.fetchall()


class LockingReads(Case):
    """The items 1 to 150 are read in order, and another transaction holds the last."""

    def setUp(self) -> None:
        if hasattr(self, "holder"):  # COPY waits for its whole table
            self.tearDown()
        super().setUp()
        admin(f"INSERT INTO items SELECT '{self.p}' || i, i FROM generate_series(1, 150) i")
        self.sql = f"SELECT n FROM items WHERE starts_with(id, '{self.p}') ORDER BY n FOR UPDATE"
        self.holder = treaty.begin("holder")
        with connect("django", DIRECT, True) as db:
            treaty.bind(self.holder)(db.execute)(f"UPDATE items SET n = 1000 WHERE id = '{self.p}150'")

    def tearDown(self) -> None:
        treaty.rollback(self.holder)
        outcome(self.holder)

    def check(
        self, transaction: Callable[[], AbstractContextManager[Any]], readers: list[Callable[[], Iterable[Any]]]
    ) -> None:
        for read in readers:
            seen: list[int] = []
            with self.assertRaises(Exception) as caught, treaty.transaction("rival"), transaction():
                for row in read():
                    seen.append(int(row[0]))
            self.assertTrue(
                treaty.is_conflict(caught.exception) and self.holder in str(caught.exception), caught.exception
            )
            self.assertNotIn(1000, seen)
        treaty.rollback(self.holder)
        self.assertEqual(outcome(self.holder), "Rollbacked")
        for read in readers:
            with treaty.transaction("rival") as rival, transaction():
                self.assertEqual([int(row[0]) for row in read()], list(range(1, 151)))
            outcome(rival.xid)  # its locks last until phase two

    def run(self, result: Any = None) -> Any:
        admin(
            "ALTER ROLE shop SET treaty.lock_wait = '1ms'; ALTER ROLE shop SET treaty.scan_for_locks = on"
        )  # for COPY
        try:
            return super().run(result)
        finally:
            connections.close_all()
            admin("ALTER ROLE shop RESET treaty.lock_wait; ALTER ROLE shop RESET treaty.scan_for_locks")

    def test_no_reader_gets_an_undecided_row(self) -> None:
        def check(case: Any, db: Db) -> None:
            readers: list[Callable[[], Any]] = [
                lambda: db.execute(self.sql).fetchall(),
                partial(read_after_failure, db, self.sql),
            ]
            if db.transaction is not nullcontext:
                readers.append(partial(db.server_rows, self.sql))
            if "async" not in db.name:
                readers.append(partial(read_copy, db, self.sql))
                readers += [] if C_DRIVERS else [lambda: db.cursor().stream(self.sql)]
            self.check(db.transaction, readers)

        on_each_hook("auto", "explicit")(check)(self)

    def test_select_for_update_and_with_for_update_wait(self) -> None:
        class Item(models.Model):
            id, n = models.TextField(primary_key=True), models.IntegerField()

            class Meta:
                app_label, db_table = "shop", "items"

        rows = (
            Item.objects.using("direct")
            .filter(id__startswith=self.p)
            .order_by("n")
            .select_for_update()
            .values_list("n")
        )
        self.check(partial(transaction.atomic, "direct"), [rows.all, partial(rows.iterator, 7)])
        self.setUp()
        items = sqlalchemy.table("items", sqlalchemy.column("id"), sqlalchemy.column("n"))
        query = (
            sqlalchemy.select(items.c.n)
            .where(items.c.id.startswith(self.p))
            .order_by("n")
            .with_for_update(key_share=True, read=True)
        )
        engine = treaty.sqlalchemy.install(sqlalchemy.create_engine(DIRECT.replace(":", f"+{DRIVERS[0]}:", 1)))
        self.addCleanup(engine.dispose)
        with sqlalchemy.orm.Session(engine) as session:
            self.check(
                session.begin,
                [partial(session.execute, each) for each in (query, query.execution_options(yield_per=7))],
            )

    def test_a_savepoint_does_not_overcome_the_conflict(self) -> None:
        def recover(db: Db, item: str) -> None:
            with treaty.Client().transaction("rival"), db.transaction():
                db.execute("SAVEPOINT one")
                self.assertRaisesRegex(Exception, "is locked by", db.execute, self.sql)
                self.assertRaisesRegex(Exception, "aborted", db.execute, "SELECT 1")
                db.execute("ROLLBACK TO one")
                db.execute(self.insert(item))

        def check(case: Any, db: Db) -> None:
            with self.assertRaises(treaty.Conflict) as raised:
                recover(db, "y")
            self.assertEqual(outcome(raised.exception.xid), "Rollbacked")
            treaty.rollback(self.holder)
            self.assertNotIn("y", self.items())

        on_each_hook("explicit")(check)(self)

    @unittest.skipIf(C_DRIVERS, "it is about psycopg 3")
    def test_pipelines_batches_and_asynchronous_readers_of_psycopg_wait(self) -> None:
        def pipelined() -> Any:
            with db.pipeline():
                yield from db.execute(self.sql)

        def batched() -> Any:
            (cursor := db.cursor()).executemany(self.sql.replace("ORDER", "AND n > %s ORDER"), [[0]], returning=True)
            return cursor

        async def stream(connection: Any) -> AsyncIterator[Any]:
            async for row in connection.cursor().stream(self.sql):
                yield row

        async def copy(connection: Any) -> AsyncIterator[Any]:
            async with connection.cursor().copy(f"COPY ({self.sql}) TO STDOUT (FORMAT binary)") as copy:
                copy.set_types(["int4"])
                async for row in copy.rows():
                    yield row

        async def collect(rows: Callable[[Any], AsyncIterator[Any]]) -> list[Any]:
            async with await treaty.psycopg.AsyncConnection.connect(DIRECT, autocommit=True) as connection:
                read = rows(connection)
                first = await anext(read)
                self.assertTrue(api("transactions/" + self.holder)["finished"])
                return [first, *[row async for row in read]]

        with treaty.psycopg.Connection.connect(DIRECT, autocommit=True) as db:
            self.check(
                nullcontext,
                [pipelined, batched, lambda: asyncio.run(collect(stream)), lambda: asyncio.run(collect(copy))],
            )


class Django(Case):
    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(connections.close_all)

    def execute(self, sql: str) -> None:
        connections["direct"].cursor().execute(sql)

    def test_a_new_connection_sends_no_probe(self) -> None:
        def statements() -> list[str]:
            connections.close_all()
            connections["direct"].ensure_connection()
            link = treaty._django_hook._session(connections["direct"]).core.link
            with mock.patch.object(link, "_query", wraps=link._query) as query, treaty.outside():
                self.execute(self.insert(uuid.uuid4().hex))
            return [call.args[0] for call in query.mock_calls]

        with (
            mock.patch("treaty._direct.session.STRICT_REUSE_TIME", LIMIT_S),
            mock.patch.dict("treaty._direct.session._targets", clear=True),
        ):
            self.assertGreater(len(statements()), 2)
            begin = "BEGIN; SET LOCAL treaty.strict = off; SELECT 1 WHERE treaty_at.enter_outside(E'', False)"
            self.assertEqual(statements(), [begin, "COMMIT"])

    def test_an_earlier_receiver_of_connection_created_can_run_statements(self) -> None:
        def configure(connection: Any, **signal: Any) -> None:
            connection.cursor().execute("SET application_name = configured")

        connection_created.disconnect(treaty._django_hook._hook)
        for receiver in configure, treaty._django_hook._hook:
            connection_created.connect(receiver)
        self.addCleanup(connection_created.disconnect, configure)
        with self.undone("a", "b"):
            for name in "ab":
                connections.close_all()
                self.execute(self.put(name))

    def test_an_atomic_that_silently_rolls_back_fails_the_block(self) -> None:
        for outer in nullcontext, partial(transaction.atomic, "direct"):
            with self.undone(why="lost its writes"), outer(), transaction.atomic("direct"):
                self.execute(self.put())
                with suppress(IntegrityError), transaction.mark_for_rollback_on_error("direct"):
                    self.execute(self.put())

    def test_a_refused_commit_drops_its_callbacks(self) -> None:
        seen: list[str] = []
        with self.assertRaisesRegex(treaty.Error, "has ended"), transaction.atomic("direct"):
            transaction.on_commit(lambda: seen.append("refused"), "direct")
            with self.undone(why="still open"):
                self.execute(self.put())
        with transaction.atomic("direct"):
            transaction.on_commit(lambda: seen.append("next"), "direct")
        self.assertEqual((seen, self.items()), (["next"], set()))

    def test_a_cursor_with_hold_reads_in_autocommit_and_cannot_write(self) -> None:
        with connect("django", DIRECT, True) as db, self.undone():
            self.assertEqual(len(list(db.server_rows("SELECT generate_series(1, 250)"))), 250)
            with connections["direct"].chunked_cursor() as cursor:
                self.assertRaisesRegex(Exception, "refused", cursor.execute, self.put())

    def test_a_callee_with_atomic_requests_applies_a_call_once(self) -> None:
        @treaty.django.Once("direct")
        def view(request: Any) -> HttpResponse:
            self.execute(self.put(uuid.uuid4().hex))
            return HttpResponse(status=201)

        urlpatterns[:] = [
            path("once", view),
            path(
                "plain", treaty.django.require_xid(lambda request: HttpResponse(self.execute(self.put()), status=201))
            ),
        ]
        xid = treaty.begin("caller")
        with (
            override_settings(ROOT_URLCONF=__name__),
            mock.patch.dict(connections.settings["direct"], ATOMIC_REQUESTS=True),
        ):
            self.assertEqual(
                [
                    Client().post(route, headers={"TX-XID": xid, "Idempotency-Key": "a"}).status_code
                    for route in ("/once", "/once", "/plain")
                ],
                [201] * 3,
            )
        self.assertEqual(len(self.items()), 2)
        treaty.rollback(xid)
        self.assertEqual(
            (outcome(xid), self.items(), admin(f"SELECT id FROM treaty_calls WHERE xid = '{xid}'")),
            ("Rollbacked", set(), []),
        )

    def test_the_test_runner_reaches_the_database_postgres(self) -> None:
        with connections["direct"]._nodb_cursor() as cursor:
            cursor.execute("SELECT current_database()")
            self.assertEqual(cursor.fetchone(), ("postgres",))
        self.assertRaisesRegex(Exception, "neither capture", connections["bare"].cursor().execute, "SELECT 1")


class Unbound(Case):
    def test_no_method_writes_but_a_migration_does(self) -> None:
        def check(case: Any, db: Db) -> None:
            def copy() -> None:
                if C_DRIVERS:
                    return db.cursor().copy_from(io.StringIO(self.p), "items", columns=["id"])
                with db.cursor().copy("COPY items (id) FROM STDIN") as stream:
                    return stream.write_row([self.p])

            for write in partial(db.many, [self.p]), *[copy] * ("async" not in db.name):
                self.assertRaisesRegex(treaty.Error, "nor deliberately outside", write)
            self.assertEqual(self.items(), set())

        def after_migrations(*arguments: Any, **options: Any) -> None:
            connections["direct"].cursor().execute(self.insert())

        on_each_hook("auto", urls=(DIRECT, ENV["POSTGRESQL_PROXY_URL"]))(check)(self)
        self.setUp()
        self.addCleanup(connections.close_all)
        with mock.patch("django.core.management.commands.migrate.emit_post_migrate_signal", after_migrations):
            call_command("migrate", database="direct", verbosity=0, skip_checks=True)
        self.assertEqual(self.items(), {""})


class DjangoTestCase(TestCase):
    databases = {"direct"}

    def test_a_block_is_a_savepoint(self) -> None:
        p, db = uuid.uuid4().hex, connections["direct"]
        with savepoint_blocks():
            for name in "kept", "undone":
                with suppress(Failure), treaty.transaction("test"):
                    db.cursor().execute(INSERT.format(p + name))
                    db.cursor().callproc("put", [p + name + " too"])
                    if name == "undone":
                        raise Failure
            with db.chunked_cursor() as cursor:
                cursor.execute(f"SELECT id FROM items WHERE id LIKE '{p}%' ORDER BY id")
                self.assertEqual(list(cursor), [(p + "kept",), (p + "kept too",)])


class Psycopg(Case):
    def connect(self, **options: Any) -> Any:
        return self.enterContext(treaty.psycopg.Connection.connect(DIRECT, **options))

    def test_a_pipeline_in_autocommit_is_atomic_up_to_each_sync(self) -> None:
        db = self.connect(autocommit=True, prepare_threshold=0)

        def work() -> None:
            with db.pipeline() as pipeline:
                first = db.execute(self.insert("a") + " RETURNING 5")
                db.cursor().executemany("SELECT put(%s)", [[self.p + "b"]])
                pipeline.sync()
                with self.assertRaises(psycopg.errors.UniqueViolation):
                    db.execute(self.put("lost"))
                    db.execute(self.put("a"))
                pipeline.sync()
                with db.transaction():
                    db.execute(self.put("c"))
                db.execute(self.put("d"))
            self.assertEqual(first.fetchall(), [(5,)])

        with self.undone(*"abcd"):
            work()
        treaty.outside()(work)()
        self.assertEqual(self.items(), set("abcd"))

    def test_a_pipeline_that_outlasts_its_block_does_not_commit(self) -> None:
        db = self.connect(autocommit=True)
        with self.assertRaisesRegex(treaty.Error, "has ended"), db.pipeline(), self.undone(why="still open"):
            db.execute(self.put())
        self.assertEqual((db.execute("SELECT 1").fetchall(), self.items()), ([(1,)], set()))

    def test_a_stream_commits_at_its_end(self) -> None:
        for cursor in self.connect(autocommit=True).cursor(), connections["direct"].cursor():
            with self.undone("a"):
                self.assertEqual(list(cursor.stream(self.insert("a") + " RETURNING n")), [(0,)])
                with self.assertRaisesRegex(psycopg.Error, "duplicate"):
                    list(cursor.stream(self.put("a")))
                with self.assertRaises(Failure), cursor.copy("COPY items (id) FROM STDIN") as copy:
                    copy.write_row([self.p + "b"])
                    raise Failure
                with cursor.copy("COPY (SELECT 1) TO STDOUT") as copy:
                    self.assertEqual(list(copy.rows()), [("1",)])
            with (
                self.undone(why="stream was dropped"),
                closing(rows := cursor.stream(f"INSERT INTO deferred VALUES ('{self.p}'), ('{self.p}') RETURNING id")),
            ):
                next(rows)
                with suppress(psycopg.errors.UniqueViolation):  # the garbage collector would drop it too
                    rows.close()
            with treaty.transaction("test"):
                next(cursor.stream("SELECT generate_series(1, 100000)"))

    def test_a_refused_commit_leaves_psycopgs_blocks_consistent(self) -> None:
        db = self.connect()
        with self.undone("a"):
            with self.assertRaises(psycopg.errors.UniqueViolation), db.transaction():
                db.execute("INSERT INTO deferred VALUES (%(p)s), (%(p)s)", {"p": self.p})
            with db.transaction():
                with db.transaction(force_rollback=True):
                    db.execute(self.put("b"))
                psycopg.ClientCursor(db).execute(psycopg.sql.SQL("SELECT put({})").format(self.p + "a"))
            db.tpc_begin("escape")
            db.execute(self.put("c"))
            self.assertRaises(psycopg.errors.FeatureNotSupported, db.tpc_prepare)
            db.close()

    def test_a_rollback_that_drops_prepared_statements_leaves_no_transaction_open(self) -> None:
        db = self.connect()
        with self.undone():
            db.execute(self.insert(), prepare=True)
            db.rollback()
            self.assertEqual(db.info.transaction_status, psycopg.pq.TransactionStatus.IDLE)
            self.assertEqual(db.execute("SELECT name FROM pg_prepared_statements").fetchall(), [])
            db.rollback()

    def test_executemany_outlasts_the_rollback_of_a_holder(self) -> None:
        db, holder, add = (
            self.connect(autocommit=True),
            treaty.begin("holder"),
            "UPDATE items SET n = n + 1 WHERE id = %s",
        )
        admin(self.insert())
        treaty.bind(holder)(db.execute)(add, [self.p])
        with ThreadPoolExecutor(1) as pool:
            waiter = pool.submit(treaty.transaction("test")(db.cursor().executemany), add, [[self.p]] * 2)
            until("it waits", lambda: admin("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
            treaty.rollback(holder)
            waiter.result()
        self.assertEqual(admin(f"SELECT n FROM items WHERE id = '{self.p}'"), [("2",)])

    def test_a_role_that_is_not_strict_is_asked_once(self) -> None:
        with treaty.psycopg.Connection.connect(ENV["POSTGRESQL_ADMIN_URL"], autocommit=True) as db, treaty.outside():
            db.execute(self.put("a"))
            link = db._treaty.link
            with mock.patch.object(link, "_query", wraps=link._query) as query:
                db.execute(self.put("b"))
                contextvars.Context().run(db.execute, self.put("c"))
        # put() writes, so it waits for undecided rows. That is all that the hook adds.
        guarded = ["BEGIN; SELECT 1 WHERE treaty_at.enter_outside(E'', False)", "COMMIT"]
        self.assertEqual([call.args[0] for call in query.mock_calls], guarded * 2)
        self.assertEqual(self.items(), set("abc"))

    def test_outside_code_controls_its_own_transactions_only_with_the_extension(self) -> None:
        is_hooked = bool(admin("SELECT 1 WHERE treaty_at.is_native()"))
        texts = {"a": f"DO $$BEGIN {self.insert('a')}; COMMIT; END$$", "b": f"BEGIN; {self.insert('b')}; COMMIT"}
        with treaty.psycopg.Connection.connect(ENV["POSTGRESQL_ADMIN_URL"], autocommit=True) as db, treaty.outside():
            for text in texts.values():
                if is_hooked:
                    db.execute(text)
                else:
                    self.assertRaisesRegex(psycopg.NotSupportedError, "controls its own", db.execute, text)
        self.assertEqual(self.items(), set(texts) if is_hooked else set())

    def test_an_engine_on_hooked_connections_registers_once(self) -> None:
        engine = treaty.sqlalchemy.install(
            sqlalchemy.create_engine(
                "postgresql+psycopg://", creator=partial(treaty.psycopg.Connection.connect, DIRECT)
            )
        )
        self.addCleanup(engine.dispose)
        with self.undone(""):
            with engine.begin() as db:
                db.exec_driver_sql(self.put())
            self.assertEqual(len(api(f"transactions/{treaty.current_xid()}")["branches"]), 1)

    def test_a_task_that_is_cancelled_during_the_registration_commits_nothing(self) -> None:
        """The cancelling task runs only if the registration leaves the event loop free."""

        def register(coordinator: Any, url: str, *rest: Any) -> Any:
            if url.endswith("/branches"):
                arrived.set()
                resume.wait(LIMIT_S)
            return send(coordinator, url, *rest)

        async def cancel(write: Callable[[str], Any]) -> None:
            arrived.clear()
            resume.clear()
            async with treaty.aio.transaction("test"):
                task, began = asyncio.create_task(write(self.put("cancelled"))), time.monotonic()
                await asyncio.to_thread(arrived.wait, LIMIT_S)
                self.assertLess(time.monotonic() - began, LIMIT_S)
                task.cancel()
                await asyncio.wait([task])
                resume.set()
                await write(self.put(uuid.uuid4().hex))

        async def on_engine(driver: str, level: str) -> None:
            engine = treaty.sqlalchemy.install(
                create_async_engine(
                    DIRECT.replace(":", f"+{driver}:", 1), isolation_level=level, pool_size=1, max_overflow=0
                )
            )

            async def write(sql: str) -> None:
                async with engine.begin() as db:
                    await db.exec_driver_sql(sql)

            await cancel(write)
            await engine.dispose()

        async def run() -> None:
            async with await treaty.psycopg.AsyncConnection.connect(DIRECT, autocommit=True) as db:

                async def explicit(sql: str) -> None:
                    async with db.transaction():
                        await db.execute(sql)

                await cancel(db.execute)
                await cancel(explicit)
            for driver in "psycopg", "asyncpg":
                for level in "AUTOCOMMIT", "READ COMMITTED":
                    await on_engine(driver, level)

        arrived, resume, send = threading.Event(), threading.Event(), treaty._coordinator.Coordinator._send
        with mock.patch.object(treaty._coordinator.Coordinator, "_send", register):
            asyncio.run(run())
        self.assertEqual((len(self.items()), "cancelled" in self.items()), (6, False))

    def test_tasks_that_share_a_connection_keep_their_own_xids(self) -> None:
        async def work(db: Any, name: str) -> None:
            await db.execute(self.put(name + "1"))
            async with db.cursor().copy("COPY items (id) FROM STDIN") as copy:
                await copy.write_row([self.p + name + "2"])
            self.assertEqual(len([row async for row in db.cursor().stream(self.put(name + "3"))]), 1)

        async def run() -> None:
            async with await treaty.psycopg.AsyncConnection.connect(
                POOLED, autocommit=True, prepare_threshold=None
            ) as db:
                await asyncio.gather(
                    *((treaty.bind(xid) if xid else treaty.outside())(work)(db, name) for name, xid in xids.items())
                )

        xids = {"k": treaty.begin("kept"), "u": treaty.begin("undone"), "j": None}
        asyncio.run(run())
        treaty.commit(str(xids["k"]))
        treaty.rollback(str(xids["u"]))
        self.assertEqual((outcome(xids["u"]), self.items()), ("Rollbacked", {a + b for a in "kj" for b in "123"}))

    def test_the_scanner_ends_a_statement_where_the_server_does(self) -> None:
        """Each text hides or has a second statement. The server's results say which."""
        db = self.enterContext(psycopg.connect(DIRECT, autocommit=True))
        parts = (
            "1 AS a$b$",
            "1 AS é$$",
            "'\\'",
            "'\\''",
            "E'\\''",
            "E'a'\n'\\''",
            "E'a' -- '\n '\\''",
            "name'\\'",
            "$é$ $$ $é$",
            "1 /* /* */ */",
            "1 /*/ */",
            "1 -- \r",
            '1 AS """"',
            "''''",
            "1 /* /* */",
            "$a$",
            "'",
            "1 --",
        )
        for setting in "on", "off":
            db.execute(f"SET standard_conforming_strings = {setting}")
            for sql in (
                f"SELECT {part}; COMMIT; -- {tail}" for part in parts for tail in ("", "'", "*/", "$a$", "$b$")
            ):
                with self.subTest(setting=setting, sql=sql), suppress(psycopg.errors.SyntaxError):
                    self.assertEqual(
                        classify(sql, setting == "off").kind is Kind.ESCAPE, bool(db.execute(sql).nextset())
                    )


if C_DRIVERS:
    del Psycopg
