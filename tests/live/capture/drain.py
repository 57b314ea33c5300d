#!/usr/bin/env python3
"""`treaty at drain` runs a command while no row is undecided. All tests share one database.

usage: drain.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import functools
import itertools
import os
import signal
import time
from pathlib import Path
from urllib.parse import urlsplit

from capture_world import CaptureWorld, Database, Session, check, check_equal, main, until
from fixture import Process, free_port
from proxy_world import with_port
from switch import BANK, TWO_TABLES, Bank, ends

LEASE_S = 5
numbers = itertools.count()


@functools.cache
def shared(w: CaptureWorld) -> Database:
    return w.database(f"{BANK}; {TWO_TABLES}")


class Drain(Process):
    """Its command runs until release(), and then exits with 7."""

    def __init__(self, db: Database, *options: str, dsn: str | None = None) -> None:
        self.mark = Path(db.w.folder, f"drain{next(numbers)}")
        script = 'touch "$0"; while [ -e "$0" ]; do sleep 0.05; done; exit 7'
        super().__init__(
            [db.w.tc.program, "at", "drain", dsn or db.dsn, *options, "--", "sh", "-c", script, self.mark],
            f"{self.mark}.log",
        )
        self.start()

    def await_command(self) -> None:
        until("the command starts", lambda: self.mark.exists() or not self.runs())
        check("the drain runs", self.runs(), self.log_text())

    def release(self) -> None:
        self.mark.unlink()
        ends(self, 7)


def is_paused(db: Database) -> bool:
    session = db.direct()
    answer = session.attempt("BEGIN; SELECT treaty_at.enter('tc:7090:1')")
    session.close()
    check("only a pause refuses a join", not answer.error or "treaty at drain" in answer.error["M"], answer.error)
    return bool(answer.error)


def test_holders_finish_new_transactions_get_a_conflict_and_other_sessions_go_on(w: CaptureWorld) -> None:
    db = shared(w)
    undone, uncommitted, reader, new = (w.begin() for _ in range(4))
    db.joined(undone).sql("UPDATE a SET n = 1 WHERE id = 1")
    (writing := db.joined(uncommitted)).sql("BEGIN; UPDATE b SET n = 2 WHERE id = 2")
    (reading := db.joined(reader)).sql(
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM a WHERE id = 0 FOR KEY SHARE"
    )
    drain = Drain(db, "--timeout", "80s")
    until("the pause", lambda: is_paused(db))

    reading.fails("UPDATE a SET n = 3 WHERE id = 3", "40001", "treaty at drain", reader)
    reading.sql("ROLLBACK")
    db.joined(new).fails("BEGIN; UPDATE a SET n = 3 WHERE id = 1", "40001", "treaty at drain", new)
    db.direct().sql(
        f"BEGIN READ ONLY; SELECT treaty_at.join('{new}', seal => true); SELECT FROM a WHERE id = 3; COMMIT"
    )
    db.direct().sql("UPDATE a SET n = 5 WHERE id = 2")
    db.joined(undone).sql("UPDATE b SET n = 1 WHERE id = 1")
    w.finish(undone, "rollback")
    time.sleep(0.3)
    check("the command waits for an open local transaction", not drain.mark.exists())
    writing.sql("UPDATE b SET n = 2 WHERE id = 3; COMMIT")
    time.sleep(0.3)
    check("the command waits for its rows", not drain.mark.exists())
    w.finish(uncommitted, "commit")
    drain.await_command()

    # No new transaction queues behind the migration's lock.
    (migration := db.direct()).sql("BEGIN; ALTER TABLE a ADD extra int")
    db.joined(new).fails("UPDATE a SET n = 3 WHERE id = 3", "40001", "treaty at drain")
    for form in "false", "true":
        db.direct().fails(
            f"BEGIN; SELECT treaty_at.join('{new}', {form}); UPDATE a SET n = 3", "40001", "treaty at drain"
        )
    migration.sql("COMMIT")
    drain.release()
    check_equal("its output", drain.log_text(), "")
    db.joined(new).sql("UPDATE a SET extra = 1")
    w.finish(new, "rollback")
    check_equal(
        "the rows", db.root.sql("SELECT a.n, extra, b.n FROM a JOIN b USING (id) ORDER BY id"), "0||0\n5||2\n0||2"
    )


def test_a_timeout_or_a_signal_resumes_without_the_command(w: CaptureWorld) -> None:
    db, holder, writer = shared(w), w.begin(), w.begin()
    db.joined(holder).sql("UPDATE a SET n = 9 WHERE id = 1")
    pid = (
        (session := db.direct())
        .sql(f"BEGIN; SELECT treaty_at.enter('{writer}'); DELETE FROM b; SELECT pg_backend_pid()")
        .strip()
    )
    ends(late := Drain(db, "--timeout", "100ms"), 125, "not started", holder, f"backend {pid}")
    check("the database has resumed", not is_paused(db))
    stopped = Drain(db, "--timeout", "80s")
    until("the pause", lambda: is_paused(db))
    check_equal("the exit status", stopped.stop(), 128 + signal.SIGTERM)
    check(
        "no command ran, and the database has resumed",
        not (late.mark.exists() or stopped.mark.exists() or is_paused(db)),
    )
    session.sql("ROLLBACK")
    w.finish(holder, "rollback")

    (running := Drain(db)).await_command()
    check_equal("the command gets the signal", running.stop(), 128 + signal.SIGTERM)
    check("the database has resumed", not is_paused(db))


def test_the_lease_is_renewed_through_pgbouncer_and_ends_after_a_kill(w: CaptureWorld) -> None:
    db, port, config = shared(w), free_port(), Path(w.folder, "pgbouncer.ini")
    config.write_text(
        f"[databases]\n{db.name} = host=127.0.0.1 port={urlsplit(db.dsn).port} user=app\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
        "pool_mode = transaction\nserver_reset_query_always = 1\n" + ("user = postgres\n" if os.geteuid() == 0 else "")
    )
    pooler = Process(["pgbouncer", config], f"{w.folder}/pgbouncer.log").start().listening(port)
    pooled, other = Drain(db, dsn=with_port(db.dsn, port)), Drain(db)
    pooled.await_command()
    other.await_command()
    other.release()
    check("the end of one drain leaves the other's pause", is_paused(db))
    pooler.kill()
    pooler.start().listening(port)
    deadline = time.monotonic() + LEASE_S + 1
    while time.monotonic() < deadline:
        check("the pause outlasts its first lease and connection", is_paused(db), pooled.log_text())
        time.sleep(0.5)
    pooled.kill()
    until("the pause ends by itself", lambda: time.sleep(0.3) or not is_paused(db))
    pooled.mark.unlink()
    pooler.kill()


def test_an_open_analyze_does_not_block_the_lease_but_another_renewal_does(w: CaptureWorld) -> None:
    db = shared(w)
    (migration := db.admin()).sql("BEGIN; ANALYZE")
    (drain := Drain(db)).await_command()
    drain.release()
    check_equal("its output", drain.log_text(), "")

    migration.sql("SELECT treaty_at.pause('first', '1min')")
    second = db.direct().later("SELECT treaty_at.pause('second', '1min')")
    until("the second waits", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") != "0")
    migration.sql("COMMIT")
    check_equal("its error", second.result().error, None)
    check_equal(
        "the leases", db.root.sql("SELECT jsonb_object_keys(treaty_at.settings() -> 'drains')"), "first\nsecond"
    )
    db.root.sql("SELECT treaty_at.pause('first', '0'), treaty_at.pause('second', '0')")


def test_migrations_succeed_beside_busy_workers(w: CaptureWorld) -> None:
    db = shared(w)
    bank = Bank(db)
    for change in ("ADD note text", "ALTER balance TYPE numeric", "DROP note"):
        bank.work()
        w.tc.good(
            "at",
            "drain",
            db.dsn,
            "--timeout",
            "80s",
            "--",
            "psql",
            "-qXw",
            db.dsn,
            "-c",
            f"ALTER TABLE account {change}",
        )
    bank.work()
    bank.verify()


def test_a_command_that_cannot_be_protected_is_not_started(w: CaptureWorld) -> None:
    db = shared(w)
    Session(db.admin_dsn).sql("CREATE ROLE stranger LOGIN")
    for words, status, said in (
        ((w.dsn["postgresql"], "--", "true"), 125, "does not use capture"),
        ((w.dsn_of("stranger", db.name), "--", "true"), 125, "GRANT SELECT, DELETE"),
        ((w.dsn_of("app", "missing"), "--", "true"), 125, "cannot open"),
        ((db.dsn, "--", f"{w.folder}/missing"), 127, "cannot run"),
        ((db.dsn, "--", w.folder), 126, "cannot run"),
        ((db.dsn, "--timeout", "soon", "--", "true"), 2, "--timeout soon"),
        ((db.dsn, "--"), 2, "needs a command"),
    ):
        done = w.tc.treaty("at", "drain", *words)
        check(f"{words} exits with {status} and says {said}", done.returncode == status and said in done.stderr, done)
    check("the database has resumed", not is_paused(db))


main(globals())
