#!/usr/bin/env python3
"""A database that 0.7.0 left with undecided and former rows keeps them.

usage: dump_0_7_0.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The fixture is a dump after an install with --wait-reads, and the writes of fill() in dump_0_9_0.py.
"""

import lzma
import subprocess
from pathlib import Path

from capture_world import NATIVE_OPTIONS, check_equal, main, until

FIXTURE = Path(__file__).parents[2] / "fakes" / "capture_0_7_0.sql.xz"
# As for a statement whose snapshot is older than every writer.
FORMER = "SET LOCAL treaty.seen = '3:3:'; SELECT DISTINCT treaty_at.former_images('account'::regclass) ORDER BY 1"


def restore(w, fixture=FIXTURE):
    db = w.database("SELECT", install=False, serve=False)
    subprocess.run(
        [w.pg_program("psql"), "-qX", "-v", "ON_ERROR_STOP=1", db.admin_dsn],
        check=True,
        stdout=subprocess.DEVNULL,
        input=lzma.decompress(fixture.read_bytes()),
    )
    return db


def upgrade(db):
    """An install that names no role, as an operator's upgrade."""
    return db.w.tc.good("at", "install", db.admin_dsn, "--wait", "1s", *NATIVE_OPTIONS)


def read_state(session, rows):
    """The SQLSTATE of a read that may not wait."""
    session.sql("BEGIN; SET LOCAL treaty.reads = wait; SET LOCAL treaty.probes = on; SET LOCAL treaty.lock_wait = 0")
    session.sql("SELECT treaty_at.enter('new:7090:1')")
    plan = session.sql("EXPLAIN (VERBOSE, FORMAT JSON) SELECT * FROM " + rows)
    answer = session.attempt(f"SELECT treaty_at.before_read($plan${plan}$plan$)")
    if not answer.error:  # the extension's hook probes while the statement runs
        answer = session.attempt("SELECT * FROM " + rows)
    session.sql("ROLLBACK")
    return answer.state


def resolve(db, xid, decision):
    db.w.tc.good("at", "resolve", db.dsn, xid, {"rollback": "--undo", "commit": "--keep"}[decision])


def check_rows(db, end=resolve):
    rival = db.direct()
    undone, kept = db.root.sql("SELECT xid FROM treaty_at.change GROUP BY 1 ORDER BY count(*) DESC").split()
    check_equal(
        "the former rows", rival.sql(FORMER).split(), ["(1,user1,100)", "(3,user3,0)", "(3,user3,100)", "(4,user4,100)"]
    )
    for rows in "account WHERE id = 1", "account WHERE login = 'user1'", "account WHERE balance = 5", "card":
        check_equal("a read of " + rows, read_state(rival, rows), "40001")
    check_equal("a read of another row", read_state(rival, "account WHERE id = 5"), None)
    rival.sql("SET treaty.lock_wait = '1ms'")
    for text, holder in (
        ("UPDATE account SET balance = 0 WHERE id = 1", undone),
        ("INSERT INTO account VALUES (30, 'user1')", undone),
        ("DELETE FROM account WHERE id = 2", undone),
        ("INSERT INTO card VALUES (2, 20)", kept),
    ):
        rival.fails("SELECT treaty_at.enter('new:7090:1'); " + text, "40001", holder)

    end(db, undone, "rollback")
    end(db, kept, "commit")
    check_equal(
        "the rows",
        db.root.sql("SELECT a FROM account a ORDER BY id; SELECT c FROM card c").split(),
        ["(1,user1,100)", "(2,user2,100)", "(3,user3,100)", "(5,user5,100)", "(20,kept,5)", "(1,2)"],
    )
    check_equal("what capture has left", db.undecided(), 0)

    def is_purged():
        db.root.sql("UPDATE treaty_at.next_purge SET taken = '-infinity'")
        db.root.sql("SELECT treaty_at.purge_former()")
        return not rival.sql(FORMER)

    until("the former rows are purged", is_purged)


def test_the_rows_are_resolved_without_an_install(w):
    check_rows(restore(w))


def test_an_install_keeps_the_rows_and_the_waiting_reads(w):
    db = restore(w)
    upgrade(db)
    check_rows(db)


if __name__ == "__main__":
    main(globals())
