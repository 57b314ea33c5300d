"""treaty.psycopg's write in autocommit, which takes one round trip up to its seal."""

import asyncio
import tempfile
import unittest
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg
from steps import ENV
from support import outcome, until

import treaty.psycopg

DIRECT, POOLED = ENV["POSTGRESQL_DIRECT_URL"], ENV["POSTGRESQL_PGBOUNCER_URL"]
INSERT = "INSERT INTO items (id) VALUES (%s) RETURNING id"


class Pipeline(unittest.TestCase):
    def setUp(self) -> None:
        self.prefix = uuid.uuid4().hex[:12]
        self.admin = self.enterContext(psycopg.connect(ENV["POSTGRESQL_ADMIN_URL"], autocommit=True))

    def connect(self, url: str = DIRECT, **options: Any) -> Any:
        return self.enterContext(treaty.psycopg.Connection.connect(url, autocommit=True, **options))

    def items(self) -> set[str]:
        rows = self.admin.execute("SELECT id FROM items WHERE starts_with(id, %s)", [self.prefix])
        return {id.removeprefix(self.prefix) for (id,) in rows}

    def put(self, db: Any, name: str) -> None:
        self.assertEqual(db.execute(INSERT, [self.prefix + name]).fetchall(), [(self.prefix + name,)])

    @contextmanager
    def undone(self, *names: str) -> Iterator[None]:
        """The code must write exactly these items, and a rollback must remove them."""
        with treaty.bind(xid := treaty.begin("pipeline")):
            yield
        self.assertEqual(self.items(), set(names))
        treaty.rollback(xid)
        self.assertEqual((outcome(xid), self.items()), ("Rollbacked", set()))

    def test_a_write_takes_two_round_trips_with_its_commit(self) -> None:
        for db in self.connect(prepare_threshold=1), self.connect(POOLED, prepare_threshold=None):
            with self.undone(*"abc"), tempfile.TemporaryFile() as log:
                self.put(db, "a")
                db.pgconn.trace(log.fileno())
                self.put(db, "b")
                self.put(db, "c")
                db.pgconn.untrace()
                log.seek(0)
                self.assertEqual(log.read().count(b"ReadyForQuery"), 4)

    def test_a_failure_at_any_step_leaves_the_connection_usable(self) -> None:
        def no_rows(cursor: Any) -> Any:
            raise ZeroDivisionError

        for threshold in None, 0, 1:
            db, lost = self.connect(prepare_threshold=threshold), [self.prefix + "x"]
            db.prepared_max = 1
            with self.subTest(threshold=threshold), self.undone("a", "b"):
                self.put(db, "a")
                for error, cursor, sql, values in (
                    (psycopg.ProgrammingError, db, INSERT, [object()]),
                    (psycopg.errors.UndefinedFunction, db, INSERT + ", missing()", lost),
                    (psycopg.errors.UniqueViolation, db, INSERT, [self.prefix + "a"]),
                    (psycopg.errors.FeatureNotSupported, db, INSERT + ", set_config('treaty.xid', '', true)", lost),
                    (ZeroDivisionError, db.cursor(row_factory=no_rows), INSERT, lost),
                ):
                    for _ in range(3):
                        self.assertRaises(error, cursor.execute, sql, values)
                        self.assertEqual(db.info.transaction_status, psycopg.pq.TransactionStatus.IDLE)
                self.put(db, "b")

    def test_libpq_may_reject_the_statement(self) -> None:
        db = self.connect()
        with self.undone("a"):
            with self.assertRaisesRegex(psycopg.OperationalError, "65535"):
                psycopg.RawCursor(db).execute("INSERT INTO items (id) VALUES ($1)", [None] * 65536)
            self.put(db, "a")

    def test_a_cancelled_or_terminated_write_stores_nothing(self) -> None:
        async def run(terminates: bool) -> None:
            async with await treaty.psycopg.AsyncConnection.connect(DIRECT, autocommit=True) as db:
                pid = [db.info.backend_pid]
                task = asyncio.create_task(db.execute(INSERT + ", pg_sleep(100)", [self.prefix + "x"]))
                await asyncio.to_thread(
                    until,
                    "the statement runs",
                    lambda: (
                        self.admin.execute(
                            "SELECT FROM pg_stat_activity WHERE pid = %s AND wait_event = 'PgSleep'", pid
                        ).rowcount
                    ),
                )
                if terminates:
                    self.admin.execute("SELECT pg_terminate_backend(%s)", pid)
                else:
                    task.cancel()
                with self.assertRaises(psycopg.errors.AdminShutdown if terminates else asyncio.CancelledError):
                    await task
                self.assertEqual(db.broken, terminates)
                if not terminates:
                    await db.execute(INSERT, [self.prefix + "a"])

        with self.undone("a"):
            asyncio.run(run(terminates=False))
            asyncio.run(run(terminates=True))

    def test_a_missing_function_of_the_application_is_its_own_error(self) -> None:
        db = self.connect()
        with self.undone("a"):
            with self.assertRaisesRegex(psycopg.errors.UndefinedFunction, "no_such"):
                db.execute("INSERT INTO items (id) VALUES (no_such())")
            self.put(db, "a")
