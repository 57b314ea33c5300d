#!/usr/bin/env python3
"""A rollback turns back no version, and restores all else: by the parser on both servers, and under capture.

usage: versions.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The oracle is the table and the server's clock, read on a direct connection.
"""

import itertools
import json
import re
import sys

sys.dont_write_bytecode = True
from fixture import check, check_equal, select_cases, until  # noqa: E402
from proxy_world import ProxyWorld, with_port  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
DECLARED = "--version-columns=*.version,*.changed_at"
LONG_AGO = "2020-01-01 00:00:00"
numbers = itertools.count()


class Shop:
    def __init__(self, kind, captured=False):
        self.is_mysql, self.captured, self.dsn = kind == "mysql", captured, w.dsn[kind]
        if captured:
            w.sql(self.dsn, "CREATE DATABASE captured")
            self.dsn = self.dsn.rpartition("/")[0] + "/captured"
            w.install_capture(self.dsn, DECLARED)
        self.serve()
        self.local_time = "datetime" if self.is_mysql else "timestamp"

    def serve(self):
        self.proxy = w.proxy(DECLARED, databases=[self.dsn])
        self.proxied = with_port(self.dsn, self.proxy.ports["mysql" if self.is_mysql else "postgresql"])

    def table(self, columns, *rows):
        """Makes the table that `{t}` means from now on. Its first columns are the key and `n`."""
        self.name = f"t{next(numbers)}"
        self.sql(f"CREATE TABLE {{t}} (id int PRIMARY KEY, n int, {columns})")
        self.sql("INSERT INTO {t} VALUES " + ", ".join(f"({key}, 0, {row})" for key, row in enumerate(rows, 1)))

    def sql(self, text):
        return re.sub(r"[|\t]", " ", w.sql(self.dsn, text.format(t=self.name))).replace("\n", ", ")

    def zone(self, hours):
        return f"SET time_zone = '{hours:+03}:00';" if self.is_mysql else f"SET TIME ZONE {hours};"

    def branches(self, text):
        """Each statement is a branch, unless the text opens a transaction."""
        xid = w.begin()
        w.sql(self.proxied, f"SET treaty_xid = '{xid}'; {text.format(t=self.name)}")
        return xid

    def undo(self, text):
        roll_back(self.branches(text))


def roll_back(xid):
    w.tc.decide(xid, "rollback")
    until(f"{xid} ends or hangs", lambda: w.tc.status(xid) in ("Rollbacked", "RollbackFailed"))
    check_equal("its status", w.tc.status(xid), "Rollbacked")


RAISE = "UPDATE {t} SET n = n + 1, {c} = {c} + 1 WHERE id = 1;"


def test_a_counter_goes_on_only_if_the_write_has_raised_it(s):
    s.table("RowVersion int, opt_lock bigint", "5, 5")
    s.undo("UPDATE {t} SET RowVersion = 6, opt_lock = 6")
    check_equal("other names", s.sql("SELECT * FROM {t}"), "1 0 7 7")
    for column in "lock_version", "version":
        raises = RAISE.replace("{c}", column)
        for text, least in (
            (raises, 7),
            (raises * 2, 8),
            (f"BEGIN; {raises * 2} COMMIT", 8),
            (raises + "UPDATE {t} SET n = 9", 7),
            (raises + "DELETE FROM {t}", 7),
            (f"BEGIN; {raises} DELETE FROM {{t}}; COMMIT", 7),
            ("UPDATE {t} SET n = 9;" + raises, 7),
            (f"UPDATE {{t}} SET n = 9, {column} = {column} + CASE id WHEN 1 THEN 1 ELSE 0 END", 7),
        ):
            s.table(f"{column} int", "5", "5")
            s.undo(text)
            count = int(s.sql(f"SELECT {column} FROM {{t}} WHERE id = 1"))
            check(f"no reader has seen the version after {text}", count >= least, count)
            check_equal(f"the rows after {text}", s.sql("SELECT * FROM {t} ORDER BY id"), f"1 0 {count}, 2 0 5")
        s.table(f"{column} int", "5", "5", "5")
        s.undo(f"UPDATE {{t}} SET n = 1; UPDATE {{t}} SET {column} = 2 WHERE id = 2; DELETE FROM {{t}} WHERE id = 3")
        check_equal("left alone, lowered and deleted", s.sql("SELECT * FROM {t} ORDER BY id"), "1 0 5, 2 0 5, 3 0 5")


def test_a_counter_at_the_end_of_its_type_is_restored(s):
    s.table("lock_version smallint", "32766", "NULL")
    s.undo("UPDATE {t} SET lock_version = coalesce(lock_version, 0) + 1")
    check_equal("the rows", s.sql("SELECT lock_version FROM {t} ORDER BY id"), "32766, 2")


def test_other_numbers_are_restored(s):
    s.table("revision int, lock_version int UNIQUE", "1, 1")
    s.undo("UPDATE {t} SET revision = 2, lock_version = 2")
    check_equal("the row", s.sql("SELECT * FROM {t}"), "1 0 1 1")


def check_has_time_of_rollback(s, column, write, hours=0):
    """An incremental copy has read the undecided row and newer ones, and asks for what has changed since."""
    xid = s.branches(s.zone(hours) + write)
    undone = s.sql(s.zone(hours) + f"SELECT {column} FROM {{t}} WHERE id = 1")
    clock = f"{s.zone(hours)} SELECT " + ("now(3)" if s.is_mysql else "date_trunc('milliseconds', localtimestamp)")
    mark = until("a later millisecond", lambda: (now := s.sql(clock)) > undone[:23] and now)
    roll_back(xid)
    changed = f"SELECT id, n FROM {{t}} WHERE {column} BETWEEN '{mark}' AND '{s.sql(clock)}'"
    check_equal(f"the changes since {mark}, after {write} at {undone}", s.sql(s.zone(hours) + changed), "1 0")
    check_equal("the other row", s.sql(f"SELECT id FROM {{t}} WHERE {column} < '2020-01-03'"), "2")


def with_trigger(s, column_type, body, condition=""):
    s.table(f"touched {column_type}", f"'{LONG_AGO}'", f"'{LONG_AGO}'")
    s.sql(
        f"CREATE FUNCTION {{t}}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NEW; END $$;"
        f"CREATE TRIGGER touch BEFORE UPDATE ON {{t}} FOR EACH ROW {condition} EXECUTE FUNCTION {{t}}()"
    )


WRITE = "UPDATE {t} SET n = n + 1 WHERE id = 1;"


def test_a_time_that_the_database_keeps_goes_on(s):
    if not (s.is_mysql or s.captured):  # that rollback fires the trigger; see at_trigger_test.c
        return
    for write, hours in (WRITE, 0), (WRITE * 2, 8), (f"BEGIN; {WRITE * 2} COMMIT", -5):
        for column_type in ("datetime(6)", "timestamp(6) NULL") if s.is_mysql else ("timestamptz", "timestamp"):
            if s.is_mysql:
                s.table(f"touched {column_type} ON UPDATE current_timestamp(6)", f"'{LONG_AGO}'", f"'{LONG_AGO}'")
            else:
                with_trigger(s, column_type, "NEW.touched := now()")
            check_has_time_of_rollback(s, "touched", write, hours)


def test_a_coarse_time_goes_on_although_two_writes_share_its_second(s):
    if s.is_mysql:
        s.table("touched datetime ON UPDATE current_timestamp", "now()")
        column, write = "touched", "UPDATE {t} SET n = 1, touched = touched"
    else:
        s.table("changed_at timestamp(0)", "date_trunc('second', localtimestamp)")
        column, write = "changed_at", WRITE
    first = s.sql(f"SELECT {column} FROM {{t}}")
    xid = s.branches(write)
    until("a later second", lambda: s.sql("SELECT " + ("now()" if s.is_mysql else "localtimestamp"))[:19] > first)
    roll_back(xid)
    check("the time", s.sql(f"SELECT {column} FROM {{t}}") > first)
    s.sql(f"UPDATE {{t}} SET {column} = '{LONG_AGO}'")
    s.undo(write)
    check_equal("a time that the write has left alone", s.sql(f"SELECT {column} FROM {{t}}"), LONG_AGO)


def test_any_other_time_goes_on_only_if_it_is_declared(s):
    now = "now(6)" if s.is_mysql else "now()"
    for hours in 0, 9:
        times = ", ".join(f"{name} {s.local_time}(6)" for name in ("changed_at", "updated_at", "paid_at"))
        s.table(times, *[f"'{LONG_AGO}', '{LONG_AGO}', NULL"] * 2)
        write = f"UPDATE {{t}} SET n = 1, changed_at = {now}, updated_at = {now}, paid_at = {now} WHERE id = 1"
        check_has_time_of_rollback(s, "changed_at", write, hours)
        restored = f"SELECT count(*) FROM {{t}} WHERE updated_at = '{LONG_AGO}' AND paid_at IS NULL"
        check_equal("the undeclared times", s.sql(restored), "2")


def test_capture_knows_the_triggers_that_set_a_time_at_every_update(s):
    if not s.captured:
        return
    for body, condition in (
        ("NEW.touched = timezone('utc', now())", ""),
        ('new."touched" := CURRENT_TIMESTAMP', "WHEN (OLD.* IS DISTINCT FROM NEW.*)"),
        (
            "IF NEW IS DISTINCT FROM OLD AND NEW.touched IS NOT DISTINCT FROM OLD.touched THEN NEW.touched := now(); END IF",
            "",
        ),
        ("IF (TG_OP = 'INSERT') THEN NEW.n := 0; ELSE NEW.touched := clock_timestamp(); END IF", ""),
    ):
        with_trigger(s, "timestamptz", body, condition)
        check_has_time_of_rollback(s, "touched", WRITE)
    s.table("touched timestamp", f"'{LONG_AGO}'", f"'{LONG_AGO}'")
    s.sql(
        "CREATE EXTENSION moddatetime;"
        "CREATE TRIGGER touch BEFORE UPDATE ON {t} FOR EACH ROW EXECUTE FUNCTION moddatetime(touched)"
    )
    check_has_time_of_rollback(s, "touched", WRITE)
    for body, condition in (
        ("IF NEW.n > 0 THEN NEW.touched := now(); END IF", ""),
        ("NEW.touched := now()", "WHEN (NEW.n > 0)"),
        ("IF NEW.touched IS NULL THEN NEW.touched := now(); END IF", ""),
        ("IF TG_OP = 'INSERT' THEN NEW.touched := now(); END IF", ""),
        ("-- NEW.touched := now()\n NULL", ""),
    ):
        with_trigger(s, "timestamp", body, condition)
        s.undo("UPDATE {t} SET n = 1, touched = now()")
        check_equal(f"{body} {condition}", s.sql("SELECT DISTINCT touched FROM {t}"), LONG_AGO)


def test_a_declared_counter_goes_on_although_the_undoing_agent_lacks_the_option(s):
    if s.captured:
        return
    s.table("version int", "5")
    xid = s.branches(RAISE.replace("{c}", "version"))
    check_equal("the proxy's exit status", s.proxy.stop(), 0)
    undeclared = w.proxy(databases=[s.dsn])
    roll_back(xid)
    check_equal("the row", s.sql("SELECT n, version FROM {t}"), "0 7")
    check_equal("the other proxy's exit status", undeclared.stop(), 0)
    s.serve()


def test_a_record_tells_every_agent_not_to_compare_a_version(s):
    """An agent of 0.9.0 may undo the older of two branches. It knows only the mark `stamped`."""
    if not s.is_mysql:
        return
    s.table("lock_version int, touched datetime ON UPDATE current_timestamp", "1, now()")
    xid = s.branches(WRITE)
    record = w.sql(s.dsn, f"SELECT substring_index(rollback_info, '\\n', -1) FROM undo_log WHERE xid = '{xid}'")
    columns = json.loads(record)["tables"][0]["columns"]
    check_equal("the marks", [c["name"] for c in columns if c.get("stamped")], ["lock_version", "touched"])
    roll_back(xid)


tests = select_cases([test for name, test in globals().items() if name.startswith("test_")], sys.argv[5:])
for shop in (Shop("postgresql"), Shop("mysql"), Shop("postgresql", captured=True)):
    for test in tests:
        print("mysql" if shop.is_mysql else "postgresql", "under capture" * shop.captured, test.__name__, flush=True)
        test(shop)
    check_equal("the proxy's exit status", shop.proxy.stop(), 0)
