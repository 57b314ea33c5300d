#!/usr/bin/env python3
"""After `treaty at install` without options, the reads of every client that can wait do so.

usage: defaults.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

from contextlib import closing

from capture_world import CaptureWorld, Database, Library, Session, check, check_equal, main, threads, until
from native_world import LIBRARY, calls

SCHEMA = "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 100)"
READ = "SELECT balance FROM account WHERE id = 1"
JOIN = "SELECT treaty_at.join('tc:7090:1', seal => true)"
PROMISE = "SET LOCAL treaty.inherits = on; SET LOCAL treaty.deadlocks = 'full'"


def installed(w: CaptureWorld, *options: str) -> Database:
    """The clients connect as the admin, so the install needs no --grant. No role has a setting."""
    db: Database = w.database(SCHEMA, install=False, serve=False)
    db.dsn = db.admin_dsn
    w.tc.good("at", "install", db.dsn, *options)
    db.serve()
    return db


def read_beside_a_rollback(db: Database, reader: Library | Session) -> str:
    """What the reader gets beside a holder that has written 70, and that rolls back."""
    holder, xid = db.w.begin(), db.w.begin()
    db.joined(holder).sql("UPDATE account SET balance = 70")
    if isinstance(reader, Library):
        reader.join(xid)
    else:
        reader.sql(f"SET treaty_xid = '{xid}'")
    read = threads.submit(reader.attempt, READ)
    until("the read waits or ends", lambda: read.done() or holder in db.root.sql("SELECT treaty_at.row_waiters()"))
    db.w.finish(holder, "rollback")
    answer = read.result()
    check("the read", not answer.error, answer.error)
    db.w.finish(xid, "commit")
    return str(answer.rows)


def check_reads(db: Database, expected: str) -> None:
    for reader in Library(db, db.dsn), Session(db.proxied):
        with closing(reader):
            check_equal(f"the read of a {type(reader).__name__}", read_beside_a_rollback(db, reader), expected)


def test_a_read_gets_the_restored_value(w: CaptureWorld) -> None:
    db = installed(w)
    check_reads(db, "100")
    db.stop()


def test_a_read_gets_the_restored_value_with_the_extension(w: CaptureWorld) -> None:
    db = installed(w, "--native-library", LIBRARY)
    check_reads(db, "100")

    session = Session(db.dsn)
    session.sql(f"SET track_functions = pl; BEGIN; {PROMISE}; SET LOCAL treaty.probes = on; {JOIN}")
    check_equal("the default that the join has set", session.sql("SHOW treaty.default_reads"), "wait")
    check_equal("the calls of enter(), which the extension replaces", calls(session, "enter"), 0)
    session.close()
    db.stop()


def test_only_a_client_that_inherits_must_promise_the_probes(w: CaptureWorld) -> None:
    for options in (), ("--native-library", LIBRARY):
        db, holder = installed(w, *options), w.begin()
        db.joined(holder).sql("UPDATE account SET balance = 70")
        session = Session(db.dsn)
        session.sql(f"BEGIN; {JOIN}")
        check_equal("the read of a client in plain SQL", session.sql(f"{READ}; ROLLBACK"), "70")
        session.fails(f"{PROMISE}; {JOIN}", "0A000", "must wait", "try again")
        w.finish(holder, "rollback")
        db.stop()


def test_the_opt_out_stays_until_an_install_ends_it(w: CaptureWorld) -> None:
    db = installed(w, "--no-wait-reads")
    said = w.tc.good("at", "install", db.dsn)
    check("the install names the risk", "Reads do not wait" in said and "--wait-reads" in said, said)
    db.root.sql(w.tc.good("at", "install", "--sql"))
    check_reads(db, "70")
    db.stop()

    check("the install", "Restart the services" in w.tc.good("at", "install", db.dsn, "--wait-reads"))
    db.serve()
    check_reads(db, "100")
    db.stop()


def test_the_printed_script_has_the_same_default(w: CaptureWorld) -> None:
    db: Database = w.database(SCHEMA, install=False, serve=False)
    db.root.sql(w.tc.good("at", "install", "--sql", "--grant", "app"))
    db.serve()
    check_reads(db, "100")
    db.stop()


main(globals())
