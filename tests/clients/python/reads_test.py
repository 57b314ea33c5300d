"""With treaty.reads = 'wait', every path of every hook probes. It needs a process of its own, as direct_test.py does."""

import io
from contextlib import closing
from functools import partial
from typing import Any
from unittest.mock import patch

import direct_test
from direct_test import C_DRIVERS, DIRECT, Db, on_each_hook

import treaty

ODD = "it's \\ 100% é"


class PlainReads(direct_test.LockingReads):
    """The cases of locking reads, without the lock."""

    def setUp(self) -> None:
        super().setUp()
        self.sql = self.sql.removesuffix(" FOR UPDATE")

    def conflicts(self, work: Any) -> bool:
        try:
            with treaty.transaction("reader"):
                work()
        except Exception as error:
            self.assertTrue(treaty.is_conflict(error) and self.holder in str(error), repr(error))
            return True
        return False

    def test_parameters_and_batches_narrow_the_wait(self) -> None:
        def check(case: Any, db: Db) -> None:
            where = "WHERE id IN ($1, $2) AND n < 500" if "asyncpg" in db.name else "WHERE id IN (%s, %s) AND n < 500"
            read, write = "SELECT n FROM items " + where, "UPDATE items SET n = n " + where
            free, hidden = (self.p + "7", ODD), (self.p + "150", ODD)
            self.assertFalse(self.conflicts(lambda: db.execute(read, free)))
            self.assertTrue(self.conflicts(lambda: db.execute(read, hidden)))
            self.assertFalse(self.conflicts(lambda: db.cursor().executemany(write, [free, free])))
            self.assertTrue(self.conflicts(lambda: db.cursor().executemany(write, [free, hidden])))
            self.assertTrue(self.conflicts(lambda: db.cursor().executemany(write, iter([hidden]))))
            if C_DRIVERS:
                file = io.StringIO()
                self.assertEqual((self.conflicts(lambda: db.cursor().copy_to(file, "items")), file.tell()), (True, 0))

        on_each_hook("auto")(check)(self)

    def test_an_error_waits_in_a_savepoint_from_before_the_block(self) -> None:
        def check(case: Any, db: Db) -> None:
            def rename() -> None:
                try:
                    db.execute(f"UPDATE items SET id = '{self.p}new' WHERE id = '{self.p}7'")
                finally:
                    db.execute("ROLLBACK TO earlier")
                    db.execute("ROLLBACK")

            treaty.bind(self.holder)(db.execute)(f"INSERT INTO items (id) VALUES ('{self.p}new')")
            db.execute("BEGIN")
            db.execute("SAVEPOINT earlier")
            self.assertTrue(self.conflicts(rename))

        on_each_hook("auto")(check)(self)

    def test_closing_djangos_held_cursor_keeps_the_conflict(self) -> None:
        def declare() -> None:  # as QuerySet.iterator() in autocommit
            with closing(direct_test.connections["direct"].chunked_cursor()) as cursor:
                cursor.execute(self.sql)

        # Without a plan, only the wait after the DECLARE finds the holder, as it finds one that comes late.
        with patch("treaty._direct.session.PLANS_MAX", 0):
            self.assertTrue(self.conflicts(declare))

    if not C_DRIVERS:

        def test_psycopgs_cursors_pipeline_and_encoding(self) -> None:
            import psycopg

            def read(cursor_class: Any, marks: str, row: str) -> None:
                query = psycopg.sql.SQL(f"SELECT n FROM items WHERE id IN ({marks})")
                self.assertEqual(cursor_class(db).execute(query, [self.p + row, ODD]).fetchall(), [{"n": int(row)}])

            options = {"autocommit": True, "client_encoding": "latin1", "row_factory": psycopg.rows.dict_row}
            with treaty.psycopg.Connection.connect(DIRECT, **options) as db:
                for way in (psycopg.Cursor, "%b, %t"), (psycopg.ClientCursor, "%s, %s"), (psycopg.RawCursor, "$1, $2"):
                    for row, waits in ("7", False), ("150", True):
                        self.assertEqual(self.conflicts(partial(read, *way, row)), waits)
                        self.assertEqual(self.conflicts(db.pipeline()(partial(read, *way, row))), waits)

        def test_the_error_of_a_read_that_shares_a_pipeline_with_its_probe_waits(self) -> None:
            read = "SELECT 10 / (1000 - n) FROM items WHERE id = %s"
            with treaty.psycopg.Connection.connect(DIRECT, autocommit=True) as db:
                for row in "1", "2", "3", "150":  # the probe is compiled at the third use
                    self.assertEqual(self.conflicts(partial(db.execute, read, [self.p + row])), row == "150")

        def test_a_nul_in_the_text_does_not_keep_its_error_from_waiting(self) -> None:
            """libpq sends the text up to the NUL."""
            upsert = "INSERT INTO items VALUES (%s) ON CONFLICT (id) DO UPDATE SET n = 10 / (1000 - items.n) -- 5%% \0"
            with treaty.psycopg.Connection.connect(DIRECT, autocommit=True) as db:
                self.assertTrue(self.conflicts(partial(db.execute, upsert, [self.p + "150"])))
                self.assertTrue(self.conflicts(lambda: db.cursor().executemany(upsert, iter([[self.p + "150"]]))))

        def test_the_error_of_a_pipeline_waits_for_an_undecided_duplicate(self) -> None:
            def rename_in_pipeline() -> None:
                with db.pipeline():
                    db.execute(rename, names)

            rename, names = "UPDATE items SET id = %s WHERE id = %s", [self.p + "new", self.p + "7"]
            with treaty.psycopg.Connection.connect(DIRECT, autocommit=True) as db:
                treaty.bind(self.holder)(db.execute)("INSERT INTO items (id) VALUES (%s)", names[:1])
                self.assertTrue(self.conflicts(rename_in_pipeline))
                self.assertTrue(self.conflicts(lambda: db.cursor().executemany(rename, [names])))
