#!/usr/bin/env python3
"""Where the extension's hook is active, libtreaty and the proxy send no probe. Without it, they say what no plan shows.

usage: hooked_clients.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The oracle is the server's statement log. tests/clients/native_cases.py has the packages.
"""

import itertools
import re
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any

from capture_world import Answer, Library, Session, check, check_equal, main, pg_wire, threads, until
from variant import native_library

SCHEMA = """CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item VALUES (1, 1), (2, 2), (3, 3);
CREATE TABLE card (id int PRIMARY KEY, code int UNIQUE, n int CHECK (n >= 0),
                   late int UNIQUE DEFERRABLE INITIALLY DEFERRED)"""
PROBE = re.compile(
    r"EXPLAIN|treaty_at\.(?:before_read|before_statement|after_read|wait_for_locked_rows|note_locking|reads_wait)\("
)
LOCK = "SELECT n FROM item WHERE id = {} FOR UPDATE"


class Setup:
    """A database with the extension, whose server logs the application's statements."""

    def __init__(self, w: Any) -> None:
        self.w, self.library = w, native_library(sys.argv[3])
        self.db = w.database(SCHEMA, "--native-library", self.library, serve=False)
        for role in "app", "service":
            self.db.root.sql(f"ALTER ROLE {role} IN DATABASE {self.db.name} SET log_statement = 'all'")
        self.db.serve()
        self.log = Path(w.root.sql("SHOW data_directory")).with_name("log")

    def clients(self) -> Iterator[Any]:
        with closing(Library(self.db)) as library:
            yield library
        with closing(Session(self.db.proxied)) as session:
            yield session

    def begin(self, client: Any) -> str:
        xid: str = self.w.begin()
        if isinstance(client, Library):
            client.join(xid)
        else:
            client.sql(f"SET treaty_xid = '{xid}'")
        return xid

    def hold(self) -> str:
        xid: str = self.w.begin()
        with closing(self.db.joined(xid)) as holder:
            holder.sql("UPDATE item SET n = 0 WHERE id = 1")
        return xid

    @contextmanager
    def expecting(self, probes: bool) -> Iterator[None]:
        start = self.log.stat().st_size
        yield
        sent = re.findall(r"LOG: +(?:statement|execute [^:]*): (.*)", self.log.read_bytes()[start:].decode())
        check("the log has the join", any("treaty_at.enter(" in text for text in sent), sent)
        found = [text for text in sent if PROBE.search(text)]
        check(f"probes are sent: {probes}", bool(found) == probes, found)


setup_of = cache(Setup)


def run(client: Any, *texts: str) -> None:
    for text in texts:
        answer = client.attempt(text)
        check(text, not answer.error, answer.error)


def test_a_read_waits_and_notices_a_rollback(w: Any) -> None:
    s = setup_of(w)
    waiter = "SELECT 1 FROM pg_stat_activity WHERE wait_event_type IN ('Lock', 'Timeout') AND query ~ '^SELECT n FROM'"
    for client in s.clients():
        # In autocommit the statement is repeated. After an earlier read, the proxy passes it straight through.
        for before, decision, expected in (
            ((), "rollback", (None, "1")),
            (("BEGIN",), "rollback", ("40001", "")),
            (("BEGIN", "SELECT n FROM item WHERE id = 2"), "rollback", ("40001", "")),
            (("BEGIN",), "commit", (None, "")),
        ):
            s.db.root.sql("UPDATE item SET n = 1 WHERE id = 1")
            holder, xid = s.hold(), s.begin(client)
            with s.expecting(probes=False):
                run(client, *before)
                reading = threads.submit(client.attempt, "SELECT n FROM item WHERE n = 1")
                until("the read waits", lambda reading=reading: reading.done() or s.db.root.sql(waiter))
                check("the read waits", not reading.done())
                w.finish(holder, decision)
                check_equal(f"the read after {before}", (reading.result().state, reading.result().rows), expected)
                run(client, *["ROLLBACK"] * bool(before))
            w.finish(xid, "rollback")


def test_locks_are_kept_and_each_local_transaction_asks_for_the_hook(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients():
        for is_on in True, False, True:
            s.db.root.sql(f"SELECT treaty_at.set_native({repr(s.library) if is_on else 'NULL'})")
            xid = s.begin(client)
            with s.expecting(probes=not is_on):
                run(client, LOCK.format(1))
            with s.expecting(probes=not is_on):
                run(client, "BEGIN", "SAVEPOINT a", LOCK.format(3), "ROLLBACK TO a", LOCK.format(2), "COMMIT")
            kept = s.db.root.sql(f"SELECT new_key FROM treaty_at.change WHERE xid = '{xid}' ORDER BY 1")
            check_equal("the kept rows", kept.split(), ["(1)", "(2)"])
            w.finish(xid, "rollback")


def test_a_copy_through_the_proxy_needs_no_refusal(w: Any) -> None:
    s = setup_of(w)
    s.db.root.sql("UPDATE item SET n = 1 WHERE id = 1")
    holder, copy = s.hold(), "COPY (SELECT n FROM item WHERE id = {}) TO STDOUT"
    with closing(s.db.joined(xid := w.begin())) as session, s.expecting(probes=False):
        run(session, "BEGIN", copy.format(2), "SET LOCAL treaty.lock_wait = 0")
        session.fails(copy.format(1), "40001", holder)
        run(session, "ROLLBACK")
    w.finish(xid, "rollback")
    w.finish(holder, "rollback")


@contextmanager
def probing(s: Setup) -> Iterator[None]:
    s.db.root.sql("SELECT treaty_at.set_native(NULL)")
    try:
        yield
    finally:
        s.db.root.sql(f"SELECT treaty_at.set_native('{s.library}')")


def check_nowait(s: Setup) -> None:
    holder, busy = s.hold(), LOCK.format(1) + " NOWAIT"
    for client in s.clients():
        xid, began = s.begin(client), time.monotonic()
        check_equal("in autocommit", client.attempt(busy).state, "55P03")
        run(client, "BEGIN", "SAVEPOINT a")
        check_equal("in a local transaction", client.attempt(busy).state, "55P03")
        check("neither has waited", time.monotonic() - began < 8)
        run(client, "ROLLBACK TO a", LOCK.format(2) + " NOWAIT", "SET LOCAL treaty.lock_wait = 0")
        check_equal("a later statement", client.attempt(LOCK.format(1)).state, "40001")
        run(client, "ROLLBACK")
        s.w.finish(xid, "rollback")
    with closing(Library(s.db)) as library:
        library.join("none")
        for code, expected in (0, "its code|1"), (1, "its code|1"), (-1, "conflict|2"):
            check_equal(f"treaty_retry() after {code}", library.attempt(f"RETRY {code} {busy}").rows, expected)
    s.w.finish(holder, "rollback")


def test_nowait_fails_at_once(w: Any) -> None:
    check_nowait(s := setup_of(w))
    with probing(s):
        check_nowait(s)


def await_session(s: Setup, running: Any, condition: str) -> None:
    waiter = f"SELECT 1 FROM pg_stat_activity WHERE datname = '{s.db.name}' AND {condition}"
    until(condition, lambda: running.done() or s.db.root.sql(waiter))
    check(condition, not running.done(), running.done() and vars(running.result()))


def test_code_waits_without_the_hook(w: Any) -> None:
    s = setup_of(w)
    test = "BEGIN IF (SELECT n FROM item WHERE id = 1) = 0 THEN RAISE 'undecided'; END IF; END"
    s.db.root.sql(f"UPDATE item SET n = 1 WHERE id = 1; CREATE PROCEDURE test() LANGUAGE plpgsql AS $${test}$$")
    with probing(s):
        for client in s.clients():
            # After a write, the proxy passes most statements straight through.
            for before, text in (
                ((), f"DO $${test}$$"),
                (("BEGIN", "UPDATE item SET n = 5 WHERE id = 3"), "CALL test()"),
            ):
                xid = s.begin(client)
                run(client, *before)
                holder = s.hold()
                running = threads.submit(client.attempt, text)
                await_session(s, running, "wait_event = 'PgSleep'")
                w.finish(holder, "rollback")
                check(text, running.result().state in (None, *["40001"] * bool(before)), running.result().error)
                run(client, *["ROLLBACK"] * bool(before))
                w.finish(xid, "rollback")
        # The proxy cannot probe between the statements of a text that it streams.
        session = s.db.joined(xid := w.begin())
        session.fails("CALL test(); COPY item FROM STDIN", "0A000", "refused")
        session.close()
        w.finish(xid, "rollback")


def test_a_plain_read_is_repeated_without_the_hook(w: Any) -> None:
    """The second holder begins while the first probe waits, and rolls back."""
    s = setup_of(w)
    with probing(s):
        for client in s.clients():
            for into, expected in ("", (None, "2")), ("INTO TEMP copy", ("40001", "")):
                s.db.root.sql("UPDATE item SET n = id")
                first, xid = s.hold(), s.begin(client)
                run(client, "BEGIN")
                running = threads.submit(client.attempt, f"SELECT sum(n) {into} FROM item WHERE id < 3")
                await_session(s, running, "wait_event = 'PgSleep' AND query ~ 'before_(read|statement)'")
                with closing(s.db.joined(second := w.begin())) as holder:
                    holder.sql("UPDATE item SET n = 7 WHERE id = 2")
                w.finish(first, "commit")
                await_session(s, running, "wait_event = 'PgSleep' AND query ~ 'after_read'")
                w.finish(second, "rollback")
                check_equal(f"the read {into}", (running.result().state, running.result().rows), expected)
                run(client, "ROLLBACK")
                w.finish(xid, "rollback")


def race(s: Setup, write: str, attempt: Any, decision: str) -> Any:
    """The answer to an attempt that meets a holder's write before its local commit."""
    s.db.root.sql("DELETE FROM card WHERE id < 3; INSERT INTO card VALUES (1, 1, 1, 1), (2, 2, 2, 2)")
    s.db.root.sql("DELETE FROM treaty_at.former")  # the previous race's rollback may be less than 100 ms old
    with closing(s.db.joined(holder := s.w.begin())) as rival:
        run(rival, "BEGIN", write)
        running = threads.submit(attempt)
        await_session(s, running, "wait_event = 'transactionid'")
        run(rival, "COMMIT")
    await_session(s, running, "wait_event = 'PgSleep'")
    s.w.finish(holder, decision)
    return running.result()


def check_errors_wait(s: Setup) -> None:
    debit = "UPDATE card SET n = n - 1 WHERE id = 1"
    written = "BEGIN", "UPDATE item SET n = 5 WHERE id = 3"
    for client, (write, text, state), decision in itertools.product(
        ("library", "proxy"),
        (
            ("UPDATE card SET code = 7 WHERE id = 1", "UPDATE card SET code = 7 WHERE id = 2", "23505"),
            ("UPDATE card SET late = 7 WHERE id = 1", "UPDATE card SET late = 7 WHERE id = 2", "23505"),
            (debit, debit, "23514"),
        ),
        ("commit", "rollback"),
    ):
        with closing(Library(s.db) if client == "library" else Session(s.db.proxied)) as session:
            for before in (), written, (*written, 'SAVEPOINT "a ""b"')[: 2 if "late" in text else 3]:
                xid = s.begin(session)
                run(session, *before)

                def attempt(session: Any = session, text: str = text, commits: bool = bool(before)) -> Any:
                    answer = session.attempt(text)
                    return session.attempt("COMMIT") if commits and "late" in text else answer

                expected = state if decision == "commit" else "40001" if before else None
                check_equal(
                    f"{client}: {before}, {text}, {decision}", race(s, write, attempt, decision).state, expected
                )
                if len(before) == 3:
                    check_equal("the aborted transaction", session.attempt("SELECT 1").state, "25P02")
                    run(session, 'ROLLBACK TO "a ""b"')
                    check_equal("the earlier write", session.attempt("SELECT n FROM item WHERE id = 3").rows, "5")
                run(session, *["ROLLBACK"] * (bool(before) and "late" not in text))
                s.w.finish(xid, "rollback")
    for session in s.clients():
        xid = s.begin(session)
        run(session, *written)

        def check_now(session: Any = session) -> Any:
            run(session, "UPDATE card SET late = 7 WHERE id = 2")
            return session.attempt("SET CONSTRAINTS ALL IMMEDIATE")

        check_equal(
            "SET CONSTRAINTS", race(s, "UPDATE card SET late = 7 WHERE id = 1", check_now, "rollback").state, "40001"
        )
        run(session, "ROLLBACK")
        s.w.finish(xid, "rollback")
    with closing(s.db.joined(xid := s.w.begin())) as session:
        bound = pg_wire.run("UPDATE card SET n = n - $1 WHERE id = $2", 1, b"\0\0\0\1", types=(0, 23), formats=(0, 1))
        run(session, *written)
        answer = race(s, debit, lambda: Answer(session.send(bound + pg_wire.SYNC)), "rollback")
        check_equal("with parameters", answer.state, "40001")
    s.w.finish(xid, "rollback")


def test_an_error_waits_for_the_holder_that_caused_it(w: Any) -> None:
    check_errors_wait(s := setup_of(w))
    with probing(s):
        check_errors_wait(s)


def test_an_error_keeps_a_savepoint_from_before_the_xid(w: Any) -> None:
    s = setup_of(w)
    with closing(Session(s.db.proxied)) as session:
        run(session, "BEGIN", "SAVEPOINT a")
        xid = s.begin(session)
        check_equal("the error", session.attempt("INSERT INTO item VALUES (1)").state, "23505")
        run(session, "ROLLBACK TO a")
        for decision, state in ("commit", "23505"), ("rollback", "40001"):
            attempt = partial(session.attempt, "UPDATE card SET code = 7 WHERE id = 2")
            check_equal(decision, race(s, "UPDATE card SET code = 7 WHERE id = 1", attempt, decision).state, state)
            run(session, "ROLLBACK TO a")
        run(session, "UPDATE item SET n = 9 WHERE id = 3", "RELEASE a", "UPDATE item SET n = 9 WHERE id = 2", "COMMIT")
    check_equal("the writes", s.db.root.sql("SELECT count(*) FROM item WHERE n = 9"), "2")
    w.finish(xid, "rollback")
    check_equal("their rollback", s.db.root.sql("SELECT count(*) FROM item WHERE n = 9"), "0")


def copy(session: Session, is_extended: bool, rows: bytes) -> Answer:
    """Sends the messages that libpq does."""
    text = "COPY card (id, code) FROM STDIN"
    session.socket.sendall(pg_wire.run(text) + pg_wire.SYNC if is_extended else pg_wire.query(text))
    session.read("G")
    return Answer(session.send(pg_wire.message("d", rows) + pg_wire.message("c") + pg_wire.SYNC * is_extended))


def check_copy_waits(s: Setup) -> None:
    with closing(Session(s.db.proxied)) as session:
        for is_extended, before, (decision, state) in itertools.product(
            (False, True), ((), ("BEGIN", "SAVEPOINT a")), (("commit", "23505"), ("rollback", "40001"))
        ):
            xid = s.begin(session)
            run(session, *before)
            attempt = partial(copy, session, is_extended, b"8\t7\n")
            answer = race(s, "UPDATE card SET code = 7 WHERE id = 1", attempt, decision)
            check_equal(f"extended: {is_extended}, {before}, {decision}", answer.state, state)
            if before:
                check_equal("the aborted transaction", session.attempt("SELECT 1").state, "25P02")
                run(session, "ROLLBACK TO a")
            check_equal("bad data", copy(session, is_extended, b"x\t8\n" * 200_000).state, "22P02")
            run(session, *["ROLLBACK TO a"] * bool(before))
            check_equal("good data", copy(session, is_extended, b"8\t8\n").tag, "COPY 1")
            run(session, *["COMMIT"] * bool(before))
            check_equal("its row", s.db.root.sql("SELECT code FROM card WHERE id = 8"), "8")
            s.w.finish(xid, "rollback")


def test_the_error_of_a_copy_waits_in_the_proxy(w: Any) -> None:
    check_copy_waits(s := setup_of(w))
    with probing(s):
        check_copy_waits(s)


def check_copy_is_refused(s: Setup) -> None:
    with closing(Library(s.db)) as library:
        xid, text = s.begin(library), "COPY card (id, code) FROM STDIN"
        run(library, "BEGIN")
        answer = library.attempt(text)
        check(text, answer.state == "0A000" and "use INSERT" in answer.error["M"], answer)
        # The next call ends the COPY that has begun.
        run(library, "ROLLBACK", "BEGIN", "SET LOCAL treaty.reads = 'undecided'", text, "ROLLBACK")
        s.w.finish(xid, "rollback")


def test_libtreaty_refuses_a_copy_whose_error_cannot_wait(w: Any) -> None:
    check_copy_is_refused(s := setup_of(w))
    with probing(s):
        check_copy_is_refused(s)


if __name__ == "__main__":
    main(globals())
