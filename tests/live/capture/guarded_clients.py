#!/usr/bin/env python3
"""Without an xid, the writes and locking reads of libtreaty and the proxy wait for undecided rows, and other reads do not.

usage: guarded_clients.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

Each case runs with the extension and without. Expected values are those of one database, in which the
holder is an open transaction.
"""

import itertools
import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any

from capture_world import Answer, Library, Session, check, check_equal, main, pg_wire, threads, until, with_port
from variant import native_library

SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, balance int CHECK (balance >= 0), state text, code int UNIQUE);
CREATE TABLE loan (id int PRIMARY KEY, amount int);
CREATE TABLE card (id int PRIMARY KEY, account int REFERENCES account DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE note (id int PRIMARY KEY, n int); INSERT INTO note VALUES (1, 0);
CREATE TABLE barrier (id serial, trans_type text, gid text, branch_id text, op text, barrier_id text, reason text,
                      create_time timestamptz, update_time timestamptz, UNIQUE (gid, branch_id, op, barrier_id));
CREATE FUNCTION "Freeze"() RETURNS int LANGUAGE sql AS
  $$UPDATE account SET state = 'frozen' WHERE state = 'open' AND id = 1 RETURNING id$$;
CREATE PROCEDURE commits() LANGUAGE plpgsql AS
  $$BEGIN INSERT INTO loan VALUES (8, 1); COMMIT; INSERT INTO loan VALUES (9, 1); END$$"""
ROWS = """DELETE FROM card; DELETE FROM account; DELETE FROM loan; DELETE FROM treaty_at.former;
INSERT INTO account VALUES (1, 100, 'open', 1), (2, 100, 'open', 2)"""
CLOSE = "UPDATE account SET state = 'closed' WHERE id = 1"
RAISE = "UPDATE account SET balance = 1000 WHERE id = 1"
REVOKE = "DELETE FROM account WHERE state = 'open'"
LOAN = "INSERT INTO loan VALUES (7, 500)"
READ = "SELECT balance FROM account WHERE id = 1"
STATE = "SELECT state FROM account WHERE id = 1"
BARRIER = (
    "INSERT INTO barrier (trans_type, gid, branch_id, op, barrier_id, reason)"
    " VALUES ('tcc', '{0}', '1', '{1}', '01', '{1}') ON CONFLICT DO NOTHING"
)


class Setup:
    """A database whose server logs the application's statements, with a strict proxy and a lenient one."""

    def __init__(self, w: Any) -> None:
        self.w, self.library = w, native_library(sys.argv[3])
        self.is_native = True
        self.db = w.database(SCHEMA, "--native-library", self.library, serve=False)
        for role in "app", "service":
            self.db.root.sql(f"ALTER ROLE {role} IN DATABASE {self.db.name} SET log_statement = 'all'")
        self.db.serve("--strict=yes")
        lenient = w.proxy("--strict=no", databases=[self.db.dsn])
        self.lenient = with_port(self.db.dsn, lenient.ports["postgresql"])
        self.log = Path(w.root.sql("SHOW data_directory")).with_name("log")

    def clients(self, *kinds: str) -> Iterator[Any]:
        for library, kind in itertools.product((repr(self.library), "NULL"), kinds or ("library", "strict", "lenient")):
            self.db.root.sql(f"SELECT treaty_at.set_native({library})")
            self.is_native = library != "NULL"
            print(f"  {kind}, extension: {self.is_native}", flush=True)
            if kind in ("library", "own role"):
                client = Library(self.db) if kind == "library" else Library(self.db, self.db.dsn)
                client.join("outside")
            else:
                client = Session(self.lenient) if kind == "lenient" else self.db.joined("")
            with closing(client):
                yield client

    def hold(self, write: str) -> str:
        self.db.root.sql(ROWS)
        with closing(self.db.joined(xid := self.w.begin())) as holder:
            holder.sql(write)
        return str(xid)

    def await_sleeper(self, running: Any, what: str, event: str = "PgSleep") -> None:
        sleeper = f"SELECT 1 FROM pg_stat_activity WHERE datname = '{self.db.name}' AND wait_event = '{event}'"
        until(f"{what} waits", lambda: running.done() or self.db.root.sql(sleeper))
        check(f"{what} waits", not running.done(), running.done() and vars(running.result()))

    def beside(self, write: str, attempt: Callable[[], Any], decision: str = "rollback") -> Any:
        """The answer to an attempt that must wait for the holder of that write."""
        holder, running = self.hold(write), threads.submit(attempt)
        self.await_sleeper(running, f"{attempt} after {write}")
        self.w.finish(holder, decision)
        return running.result()

    @contextmanager
    def logged(self) -> Iterator[list[str]]:
        start, sent = self.log.stat().st_size, list[str]()
        yield sent
        sent += re.findall(r"LOG: +(?:statement|execute [^:]*): (.*)", self.log.read_bytes()[start:].decode())


setup_of = cache(Setup)
branch_numbers = itertools.count(1)


def run(client: Any, *texts: str) -> Any:
    for text in texts:
        answer = client.attempt(text)
        check(text, not answer.error, answer.error)
    return answer


def transact(client: Any, text: str) -> Any:
    """Runs the text in a local transaction, and again after a conflict, as the manual asks."""
    while True:
        run(client, "BEGIN")
        answer = client.attempt(text)
        run(client, "ROLLBACK" if answer.error else "COMMIT")
        if answer.state != "40001":
            return answer


def persist(attempt: Callable[..., Any], *arguments: Any) -> Any:
    """The same in autocommit."""
    while (answer := attempt(*arguments)).state == "40001":
        pass
    return answer


def test_a_save_of_an_undone_value_is_a_conflict(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients():
        for condition in "id = 1", "id < 2":
            save = partial(client.attempt, f"UPDATE account SET balance = 1005 WHERE {condition}")
            check_equal(condition, (s.beside(RAISE, save).state, s.db.root.sql(READ)), ("40001", "100"))


def test_a_write_or_a_lock_waits_for_a_rollback(w: Any) -> None:
    s = setup_of(w)
    delete = "DELETE FROM account WHERE id = 1"
    freeze = "UPDATE account SET state = 'frozen' WHERE state = 'open' AND {}"
    cases = (
        (delete, delete, "SELECT count(*) FROM account", "1"),
        (CLOSE, freeze.format("id = 1"), STATE, "frozen"),
        (CLOSE, freeze.format("balance = 100"), STATE, "frozen"),
        (CLOSE, f"SELECT 1; {freeze.format('id < 3')}", STATE, "frozen"),
        (CLOSE, f"WITH w AS ({freeze.format('id < 3')} RETURNING id) TABLE w", STATE, "frozen"),
        (CLOSE, 'SELECT public."Freeze" ()', STATE, "frozen"),
        (CLOSE, 'DO $$BEGIN PERFORM "Freeze"(); END$$', STATE, "frozen"),
        (LOAN, LOAN + " ON CONFLICT DO NOTHING", "TABLE loan", "7|500"),
        (LOAN, LOAN, "TABLE loan", "7|500"),
        (RAISE, "INSERT INTO loan SELECT id, balance FROM account WHERE id = 1", "TABLE loan", "1|100"),
        (RAISE, READ + " FOR UPDATE", None, "100"),
    )
    for client in s.clients():
        for (write, text, query, expected), is_explicit in itertools.product(cases, (False, True)):
            attempt = partial(transact, client) if is_explicit else partial(persist, client.attempt)
            answer = s.beside(write, partial(attempt, text))
            check(text, not answer.error, answer.error)
            check_equal(text, s.db.root.sql(query) if query else answer.rows, expected)


def test_a_commit_lets_the_answer_stand(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients():
        freeze = partial(client.attempt, "UPDATE account SET state = 'frozen' WHERE id = 1 AND state = 'open'")
        check_equal("a condition", s.beside(CLOSE, freeze, "commit").tag, "UPDATE 0")
        check_equal("a duplicate", s.beside(LOAN, partial(client.attempt, LOAN), "commit").state, "23505")


def test_the_error_of_a_write_by_key_waits(w: Any) -> None:
    s = setup_of(w)
    spend, debit = (
        "UPDATE account SET balance = 0 WHERE id = 1",
        "UPDATE account SET balance = balance - 30 WHERE id = 1",
    )
    for client in s.clients():
        check_equal("in autocommit", s.beside(spend, partial(persist, client.attempt, debit)).tag, "UPDATE 1")
        check_equal("one debit", s.db.root.sql(READ), "70")
        # The extension's hook makes the statement wait before it can fail.
        for decision, state in [("commit", "23514")] + [("rollback", "40001")] * (not s.is_native):
            run(client, "BEGIN", "SAVEPOINT a", "UPDATE note SET n = 1 WHERE id = 1", "SAVEPOINT b")
            check_equal(decision, s.beside(spend, partial(client.attempt, debit), decision).state, state)
            check_equal("the aborted transaction", client.attempt("SELECT 1").state, "25P02")
            kept = run(client, "ROLLBACK TO b", "SELECT n FROM note").rows
            check_equal("the earlier write", kept, "1")
            run(client, "ROLLBACK TO a", "ROLLBACK")


def test_a_local_transaction_enters_again(w: Any) -> None:
    s = setup_of(w)
    enters = "UPDATE account SET code = 9 WHERE code > 9"
    for client in s.clients():
        for between in (
            ("SAVEPOINT a", enters, "ROLLBACK TO a"),
            ("SAVEPOINT a", enters, "SELECT 1; ROLLBACK TO a"),
            (enters, "COMMIT AND CHAIN"),
            (enters, "COMMIT", "BEGIN"),
        ):
            run(client, "BEGIN", *between)
            answer = s.beside(LOAN, partial(client.attempt, LOAN + " ON CONFLICT DO NOTHING"), "commit")
            check_equal(f"after {between}", answer.tag, "INSERT 0 0")
            run(client, "ROLLBACK")


def test_plain_reads_and_writes_by_key_go_out_alone(w: Any) -> None:
    s = setup_of(w)
    texts = ["SELECT max(balance) FROM account", "UPDATE account SET balance = balance + {0} WHERE id = 2"]
    for client in s.clients("lenient", "strict"):
        holder = s.hold(RAISE)
        run(client, *(text.format(1) for text in texts))
        with s.logged() as sent:
            rows = [run(client, text.format(2)).rows for text in texts]
        check_equal("the undecided value", rows[0], "1000")
        check_equal(
            "what was sent",
            [
                text
                for text in sent
                if "treaty_at.state()" not in text
                and "pg_proc" not in text
                and re.search("account|outside|is_by_key|routines|BEGIN", text)
            ],
            [text.format(2) for text in texts],
        )
        w.finish(holder, "rollback")
    for client in s.clients():
        holder = s.hold(RAISE)
        run(client, "BEGIN", "UPDATE account SET code = 9 WHERE code = 2 OR id = 2")
        check_equal("a read after a guarded write", run(client, READ).rows, "1000")
        run(client, "COMMIT")
        w.finish(holder, "rollback")


def test_nowait_and_skip_locked_behave_as_in_a_block(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients():
        holder, began = s.hold(RAISE), time.monotonic()
        check_equal("in autocommit", client.attempt(READ + " FOR UPDATE NOWAIT").state, "55P03")
        check_equal("in a local transaction", transact(client, READ + " FOR UPDATE NOWAIT").state, "55P03")
        check("neither has waited", time.monotonic() - began < 8)
        poll = "SELECT id FROM account {} ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
        check_equal(
            "the next row",
            run(client, poll.format("" if s.is_native else "WHERE treaty_at.is_free(account)")).rows,
            "2",
        )
        w.finish(holder, "rollback")


def enter_barrier(client: Any, xid: str, op: str) -> None:
    run(client, "BEGIN")
    if isinstance(client, Library):
        client.join("barrier")
        run(client, f"{next(branch_numbers)} {xid} {op}")
        client.join("none")
    else:
        run(client, BARRIER.format(xid, op))


def test_a_participant_waits_for_all_but_its_own_transaction(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients():
        for op in "try", "cancel":
            own = s.hold(RAISE)
            enter_barrier(client, own, op)
            check_equal(f"the {op} reads its own row", run(client, READ).rows, "1000")
            run(client, "UPDATE account SET code = 9 WHERE id > 1", "ROLLBACK")
            w.finish(own, "rollback")
        for decision, expected in ("commit", "1000"), ("rollback", "100"):

            def read(client: Any = client) -> Any:
                while True:
                    enter_barrier(client, "a:1:1", "try")
                    answer = client.attempt(READ)
                    run(client, "ROLLBACK")
                    if answer.state != "40001":
                        return answer

            check_equal(f"another's row after its {decision}", s.beside(RAISE, read, decision).rows, expected)
        holder = s.hold(RAISE)
        check_equal("a read after the barrier's end", run(client, READ).rows, "1000")
        enter_barrier(client, "a:1:1", "try")
        run(client, "INSERT INTO loan VALUES (1, 1)", "SET LOCAL treaty.lock_wait = 0", "SAVEPOINT a")
        check_equal("a conflict", client.attempt(READ).state, "40001")
        client.attempt("ROLLBACK TO a")
        client.attempt("COMMIT")
        check_equal("what a swallowed conflict commits", s.db.root.sql("TABLE loan"), "")
        w.finish(holder, "rollback")


def copy(session: Session, rows: bytes) -> Answer:
    session.socket.sendall(pg_wire.query("COPY loan FROM STDIN"))
    session.read("G")
    return Answer(session.send(pg_wire.message("d", rows) + pg_wire.message("c")))


def test_the_proxy_guards_a_copy_and_a_pipeline(w: Any) -> None:
    s = setup_of(w)
    freeze = pg_wire.run("UPDATE account SET state = $1 WHERE id = $2 AND state = 'open'", "frozen", 1)
    for session in s.clients("strict", "lenient"):
        check_equal("a duplicate", s.beside(LOAN, partial(copy, session, b"7\t1\n"), "commit").state, "23505")
        check_equal("new rows", copy(session, b"8\t1\n9\t1\n").tag, "COPY 2")
        check_equal("they are committed", s.db.root.sql("SELECT count(*) FROM loan"), "3")

        def send(messages: bytes, session: Session = session) -> Answer:
            return Answer(session.send(messages + pg_wire.SYNC))

        check_equal("with parameters", s.beside(CLOSE, partial(persist, send, freeze)).tag, "UPDATE 1")
        for before in pg_wire.run("SELECT 1"), pg_wire.run("BEGIN"), pg_wire.run("INSERT INTO loan VALUES (1, 1)"):
            check_equal("in a pipeline", s.beside(CLOSE, partial(send, before + freeze), "commit").tag, "UPDATE 0")
            run(session, "ROLLBACK")


def test_a_deferred_error_waits(w: Any) -> None:
    s = setup_of(w)
    gone, insert = "DELETE FROM account WHERE id = 1", "INSERT INTO card VALUES (1, 1)"
    for client in s.clients():

        def commit(client: Any = client) -> Any:
            run(client, "BEGIN", insert)
            return client.attempt("COMMIT")

        if (answer := s.beside(gone, commit)).error:  # the extension's check waits, and then succeeds
            check_equal("after a rollback", answer.state, "40001")
            run(client, "BEGIN", insert, "COMMIT")
        check_equal("the card", s.db.root.sql("TABLE card"), "1|1")
        answer = s.beside(gone, commit, "commit")
        check_equal("after a commit", (answer.state, "card_account_fkey" in answer.error["M"]), ("23503", True))
        check_equal("the connection is idle", client.attempt("SAVEPOINT s").state, "25P01")


def test_a_procedure_commits_only_with_the_extension(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients("lenient", "strict"):
        s.db.root.sql(ROWS)
        answer = client.attempt("CALL commits()")
        check_equal("the call", answer.state if answer.error else None, None if s.is_native else "0A000")
        check_equal("the loans", s.db.root.sql("SELECT count(*) FROM loan"), "2" if s.is_native else "0")


def test_a_migration_is_not_refused(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients("lenient"):
        s.db.root.sql(ROWS)
        run(client, "BEGIN; INSERT INTO loan VALUES (8, 1); COMMIT; BEGIN; ROLLBACK")
        run(client, "CREATE TEMP TABLE t (n int); INSERT INTO t VALUES (1); DROP TABLE t", "VACUUM loan")
        run(
            client,
            "BEGIN",
            "DECLARE c CURSOR FOR TABLE loan FOR UPDATE",
            "FETCH c",
            "DELETE FROM loan WHERE CURRENT OF c",
        )
        run(client, "INSERT INTO loan VALUES (3, 3)", "PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'")
        check_equal("the loans", s.db.root.sql("TABLE loan"), "3|3")
        check_equal(
            "a cursor needs a transaction", client.attempt("DECLARE c CURSOR FOR TABLE loan FOR UPDATE").state, "25P01"
        )
    with closing(Library(s.db, s.db.dsn)) as library:
        library.join("outside")
        check("libtreaty's refusal", "controls its own transactions" in library.attempt("CALL commits()").error["M"])
        run(library, "BEGIN; INSERT INTO loan VALUES (8, 1); COMMIT")
        check_equal("libtreaty's loans", s.db.root.sql("SELECT id FROM loan ORDER BY id").split(), ["3", "8"])


def test_a_write_beside_ddl_waits(w: Any) -> None:
    s = setup_of(w)
    atomic = "CREATE OR REPLACE FUNCTION pg_temp.one() RETURNS int BEGIN ATOMIC SELECT 0; SELECT 1; END"
    for client in s.clients():
        for text in f"CREATE TEMP TABLE t (n int); {REVOKE}; DROP TABLE t", f"{atomic}; {REVOKE}":
            s.beside(CLOSE, partial(persist, client.attempt, text))
            check_equal(text, s.db.root.sql("SELECT count(*) FROM account"), "0")
        check_equal("an error", client.attempt(f"CREATE TEMP TABLE t (n int); {LOAN}; SELECT 1 / 0").state, "22012")
        run(client, "CREATE TEMP TABLE t (n int); DROP TABLE t")
        check_equal("the failed text's loans", s.db.root.sql("SELECT count(*) FROM loan"), "0")


def test_a_text_that_cannot_be_split_needs_the_extension(w: Any) -> None:
    s = setup_of(w)
    for client in s.clients("own role", "lenient"):
        texts = [f"SET standard_conforming_strings = on; {REVOKE}"]
        if isinstance(client, Library):
            texts.append(f"BEGIN; COMMIT; {REVOKE}")
        for text in texts:
            if s.is_native:
                s.beside(CLOSE, partial(persist, client.attempt, text))
            else:
                s.db.root.sql(ROWS)
                check(text, "cannot be split" in client.attempt(text).error["M"])
            check_equal(text, s.db.root.sql("SELECT count(*) FROM account"), "0" if s.is_native else "2")


def test_a_role_without_grants_from_treaty_waits_too(w: Any) -> None:
    s = setup_of(w)
    s.db.root.sql("CREATE ROLE clerk LOGIN; GRANT ALL ON account TO clerk")
    for _ in s.clients("lenient"):
        with closing(Session(s.lenient.replace("app@", "clerk@"))) as clerk:
            freeze = partial(
                persist, clerk.attempt, "UPDATE account SET state = 'frozen' WHERE id = 1 AND state = 'open'"
            )
            check_equal("its write", s.beside(CLOSE, freeze).tag, "UPDATE 1")
            check_equal("its read", run(clerk, "SELECT count(*) FROM account").rows, "2")


if __name__ == "__main__":
    main(globals())
