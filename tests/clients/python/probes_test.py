"""Compiled probes on each driver. It needs a process of its own, as direct_test.py does."""

import asyncio
import unittest
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any
from unittest.mock import patch
from uuid import UUID

from direct_test import C_DRIVERS, DIRECT, HOOKS, POOLED, Db, Failure, admin, connect, greenlet_spawn
from steps import LONG
from support import outcome, until

import treaty
from treaty._direct import probes

AT = datetime(2020, 1, 2, 3, 4, 5, 6)
INDIA = timezone(timedelta(hours=5, minutes=30))
# A column's type, the held row's value in SQL and in Python, and a value close to it.
VALUES: list[tuple[str, str, Any, Any]] = [
    ("int", "-2", -2, 2),
    ("bigint", "9007199254740993", 2**53 + 1, 2**53),
    ("numeric", "1.50", Decimal("1.5"), Decimal("1.51")),
    ("float8", "0.30000000000000004", 0.1 + 0.2, 0.3),
    ("boolean", "true", True, False),
    ("text", "NULL", "NULL", None),
    ("varchar", "it''s \\\\ \"%s\", {é}", "it''s \\\\ \"%s\", {é}", 'it\'s \\ "%s", {é}'),
    ("uuid", "0" * 31 + "a", UUID(int=10), UUID(int=11)),
    ("date", "1999-01-02", date(1999, 1, 2), date(1999, 2, 1)),
    ("time", "03:04:05.000006", AT.time(), time(3, 4, 5)),
    ("timestamp", "2020-01-02 03:04:05.000006", AT, AT.replace(microsecond=7)),
    ("timestamptz", "2020-01-01 21:34:05.000006Z", AT.replace(tzinfo=INDIA), AT.replace(tzinfo=timezone.utc)),
]
# Some drivers take the four steps for these.
RARE_VALUES: list[tuple[str, str, Any, Any]] = [
    ("interval", "-01:00:00.5", -timedelta(seconds=3600.5), timedelta(seconds=3600.5)),
    ("bytea", "\\x005c", b"\0\\", b"\0"),
    ("mood", "glad", "glad", "sad"),
]
PROBE_RUNS = (
    "SELECT coalesce(sum(generic_plans + custom_plans), 0) FROM pg_prepared_statements"
    " WHERE name ~ '^treaty_at_probe_'; -- after a semicolon, so that this text is never compiled"
)
HAS_PASSED_GATE = (
    "SELECT 1 FROM pg_stat_activity WHERE state = 'idle in transaction' AND datname = current_database()"
    " AND query ~ 'treaty_at[.]was_shut'"
)


def new_epoch() -> None:
    admin("SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0), treaty_at.list_uncovered()")


def on_each_driver(test: Callable[[Any, Db], None]) -> Callable[[Any], None]:
    """The hooks take turns at PgBouncer."""

    def run(case: Any, name: str, url: str) -> None:
        probes._entry.cache_clear()
        with connect(name, url, False) as db:
            test(case, db)

    def each(case: Any) -> None:
        for n, name in enumerate(name for name in HOOKS if LONG or "raw" not in name):
            for url in (DIRECT, POOLED) if LONG else [(DIRECT, POOLED)[(n + len(test.__name__)) % 2]]:
                with case.subTest(name, url=url):
                    asyncio.run(greenlet_spawn(run, case, name, url)) if "async" in name else run(case, name, url)

    return each


class CompiledProbes(unittest.TestCase):
    holder: str

    @classmethod
    def setUpClass(cls) -> None:
        columns = ", ".join(f"a_{type} {type} DEFAULT $v${text}$v$" for type, text, _, _ in VALUES + RARE_VALUES)
        admin(
            "SET ROLE shop; CREATE TYPE mood AS ENUM ('glad', 'sad'); CREATE TABLE shift (id int PRIMARY KEY, v text);"
            f" CREATE TABLE typed (id int PRIMARY KEY, ends date DEFAULT 'infinity', {columns}); RESET ROLE;"
            " INSERT INTO typed VALUES (1); CREATE SCHEMA tenant AUTHORIZATION shop; SET ROLE shop;"
            " CREATE VIEW tenant.shift AS SELECT id, a_text AS v FROM typed; RESET ROLE"
        )
        cls.holder = treaty.begin("holder", timeout=900)
        with connect("django", DIRECT, True) as db:
            treaty.bind(cls.holder)(db.execute)("DELETE FROM typed")
        cls.enterClassContext(patch.object(probes, "USES_MIN", 1))

    @classmethod
    def tearDownClass(cls) -> None:
        treaty.rollback(cls.holder)
        outcome(cls.holder)
        until("phase two", lambda: not admin("SELECT 1 FROM treaty_at.change WHERE rel = 'typed'::regclass"))
        admin("DROP VIEW tenant.shift; DROP SCHEMA tenant; DROP TABLE typed, shift; DROP TYPE mood")

    def setUp(self) -> None:
        new_epoch()

    @contextmanager
    def reading(self, db: Db) -> Iterator[None]:
        with suppress(Failure), treaty.transaction("reader", timeout=900), db.transaction():
            db.execute("SET LOCAL treaty.lock_wait = '1ms'")
            db.execute("SET LOCAL TimeZone = 'Pacific/Chatham'")
            db.execute("SAVEPOINT reading")
            yield
            raise Failure

    def read(self, db: Db, where: str, *values: Any, table: str = "typed") -> tuple[bool, bool]:
        """Whether the read has waited, and whether it has passed after a compiled probe or its gate has run."""
        sql = f"SELECT id FROM {table} WHERE {where}"
        runs, has_waited = db.execute(PROBE_RUNS).fetchall(), False
        try:
            db.execute(sql.replace("%s", "$1") if "asyncpg" in db.name else sql, values)
        except Exception as error:
            if not (treaty.is_conflict(error) and self.holder in str(error)):
                raise
            has_waited = True
        has_run = not has_waited and (bool(admin(HAS_PASSED_GATE)) or db.execute(PROBE_RUNS).fetchall() != runs)
        db.execute("ROLLBACK TO reading")
        return has_waited, has_run

    def check(self, db: Db, where: str, rival: Any, stranger: Any, is_compiled: bool | None = True) -> None:
        has_waited, has_run = self.read(db, where, stranger)
        self.assertFalse(has_waited, where)
        self.assertIn(is_compiled, (has_run, None), where)
        self.assertTrue(self.read(db, where, rival)[0], where)

    @on_each_driver
    def test_a_rival_waits_and_a_stranger_passes(self, db: Db) -> None:
        with self.reading(db):
            for type, _, rival, stranger in VALUES:
                self.check(db, f"a_{type} = %s", rival, stranger)
                if type in ("int", "varchar", "uuid", "timestamptz"):
                    self.check(db, f"a_{type} = ANY (%s)", [None, rival], [None, stranger])
            for type, _, rival, stranger in RARE_VALUES:
                self.check(db, f"a_{type} = %s", rival, stranger, None)

    @on_each_driver
    def test_a_value_means_what_the_driver_sends(self, db: Db) -> None:
        with self.reading(db):
            if "asyncpg" in db.name:
                local = AT.replace(tzinfo=INDIA).astimezone().replace(tzinfo=None)
                self.check(db, "a_timestamptz = %s", local, datetime(2021, 1, 1), False)
                self.check(db, "ends = %s", date.max, date.min, False)
                self.check(db, "a_int = %s", -2, 2)
                codec = {"schema": "pg_catalog", "encoder": lambda n: str(-n), "decoder": int}
                adapter = db.cursor()._adapt_connection
                adapter.run_async(lambda raw: raw.set_type_codec("int4", **codec))
                self.check(db, "%s = a_int", 2, -2, False)
            else:
                self.check(db, "id > %s", 0, 1)
                self.check(db, "id > %s", 0.6, 1.4)
                self.check(db, "a_int = %s", Negated(2), Negated(-2))
            if C_DRIVERS or db.name == "django":
                self.check(db, "id = '%s'", 1, 2, False)
            if C_DRIVERS:
                self.check(db, "id IN %s", (3, 1), (3, 2))

    @on_each_driver
    def test_a_repeated_read_keeps_its_rows_and_its_own_error(self, db: Db) -> None:
        sql = f"SELECT v FROM shift WHERE id = {'$1' if 'asyncpg' in db.name else '%s'}"
        admin("INSERT INTO shift VALUES (1, 'one'), (2, 'two') ON CONFLICT DO NOTHING")
        with self.reading(db), self.assertNoLogs("psycopg", "WARNING"):
            for key, rows in [(1, [("one",)]), (2, [("two",)]), (3, [])] * 3:
                self.assertEqual(list(map(tuple, db.execute(sql, (key,)).fetchall())), rows)
            db.execute("SET LOCAL search_path = pg_catalog")
            with self.assertRaisesRegex(Exception, '"shift" does not exist'):
                db.execute(sql, (1,))
            db.execute("ROLLBACK TO reading")
            self.assertEqual(db.execute(sql, (2,)).fetchall()[0][0], "two")

    @on_each_driver
    def test_a_setting_turns_them_off(self, db: Db) -> None:
        with self.reading(db):
            self.check(db, "id = %s", 1, 2)
            db.execute("SET LOCAL treaty.compiled_probes = off")
            db.execute("SAVEPOINT reading")
            self.check(db, "id = %s", 1, 2, False)
            self.check(db, "id <= %s", 1, 0, False)

    @on_each_driver
    def test_a_changed_or_renamed_type_fails_no_statement(self, db: Db) -> None:
        for ddl in (
            "CREATE DOMAIN label AS text; ALTER TABLE shift ALTER v TYPE label",
            "ALTER DOMAIN label RENAME TO tag",
            "ALTER TABLE shift ALTER v TYPE varchar; DROP DOMAIN tag",
        ):
            admin(ddl)
            new_epoch()
            with patch.object(probes, "REST_TIME", 0), self.reading(db):
                self.assertFalse(self.read(db, "v = %s", "a", table="shift")[0])
                self.assertEqual(self.read(db, "v = %s", "a", table="shift"), (False, True))

    @on_each_driver
    def test_a_batch_that_changes_a_setting_waits_for_its_tables(self, db: Db) -> None:
        sql = f"SELECT count(*), set_config('search_path', {'$1' if 'asyncpg' in db.name else '%s'}, true) FROM shift"
        with self.assertRaisesRegex(Exception, self.holder), self.reading(db):
            db.cursor().executemany(sql, [("tenant",), ("public",)])


class Negated(int):
    """The application's own adapter sends it with the other sign."""


if C_DRIVERS:
    from psycopg2.extensions import adapt, register_adapter

    register_adapter(Negated, lambda value: adapt(-value))
else:
    import psycopg

    class NegatedDumper(psycopg.adapt.Dumper):
        def dump(self, value: Negated) -> bytes:
            return b"%d" % -value

    psycopg.adapters.register_dumper(Negated, NegatedDumper)
