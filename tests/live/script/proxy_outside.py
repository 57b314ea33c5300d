#!/usr/bin/env python3
"""Through a proxy with the parser, a statement without an xid that writes or locks waits for undecided rows.

usage: proxy_outside.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]

The oracle is the same statement on a direct connection, after only the changes that commit.
"""

import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from itertools import cycle, product
from typing import NamedTuple
from unittest.mock import patch

import mysql_wire
import pg_wire
from fixture import Treatyd, check, check_equal, free_port, select_cases, until
from proxy_world import ProxyWorld

w = ProxyWorld(*sys.argv[1:5])
pool = ThreadPoolExecutor(1)
CONFLICT, REFUSED = "40001", "25000"
OUTSIDE = "SET treaty_xid = ''"
ROWS = {
    "account": "(1, 100, 'open'), (2, 100, 'open')",
    "grants": "(1, 'admin'), (2, 'admin')",
    "loan": "(1, 'a', 5)",
    "note": "(1, 0)",
}
SCHEMA = """
CREATE TABLE account (id int PRIMARY KEY, balance int, state varchar(10));
CREATE TABLE grants (account int, name varchar(10), PRIMARY KEY (account, name));
CREATE TABLE loan (id int PRIMARY KEY, request varchar(10) UNIQUE, amount int);
CREATE TABLE note (account int, n int);
CREATE TABLE barrier (id serial PRIMARY KEY, trans_type varchar(45), gid varchar(128), branch_id varchar(128),
    op varchar(45), barrier_id varchar(45), reason varchar(45), UNIQUE (gid, branch_id, op, barrier_id));
CREATE VIEW balances AS SELECT id, balance FROM account;
"""
CLOSE = "UPDATE account SET state = 'closed' WHERE id = 1"
CREDIT = "UPDATE account SET balance = 1000 WHERE id = 1"
LEND = "INSERT INTO loan VALUES (7, 'r', 500)"
READ = "SELECT balance FROM account WHERE id = 1"


class Answer(NamedTuple):
    sqlstate: str | None
    count: int
    values: list[str]  # of the only column


class Session:
    """One client for both protocols. A `?` is a parameter."""

    def __init__(self, dsn: str, *texts: str) -> None:
        self.is_pg = dsn.startswith("postgresql")
        self.client = (pg_wire if self.is_pg else mysql_wire).Client(dsn)
        self.run(*texts)

    def send(self, sql: str, *values: str) -> Answer:
        if not self.is_pg:
            r = self.client.execute(self.client.prepare(sql), *values) if values else self.client.query(sql)
            return Answer(r.sqlstate or None, r.affected, [str(row[0]) for row in r.rows])
        for number in range(len(values)):
            sql = sql.replace("?", f"${number + 1}", 1)
        replies = self.client.send(pg_wire.run(sql, *values) + pg_wire.SYNC if values else pg_wire.query(sql))
        count = dict(replies).get("C", b"").rstrip(b"\0").rpartition(b" ")[2]
        return Answer(pg_wire.error(replies), int(count) if count.isdigit() else 0, pg_wire.column(replies))

    def run(self, *texts: str) -> None:
        for sql in texts:
            check_equal(sql, self.send(sql).sqlstate, None)

    def skip_duplicates(self, insert: str) -> str:
        return insert + " ON CONFLICT DO NOTHING" if self.is_pg else insert.replace("INSERT", "INSERT IGNORE", 1)

    def enter_barrier(self, xid: str, op: str, form: int = 0) -> None:
        """The forms are those of the packages."""
        into = "INSERT INTO barrier (trans_type, gid, branch_id, op, barrier_id, reason)"
        self.run("BEGIN")
        if form == 0:
            got = self.send(self.skip_duplicates(f"{into} VALUES ('tcc', '{xid}', '1', '{op}', '01', '{op}')"))
        elif form == 1 or not self.is_pg:
            got = self.send(self.skip_duplicates(f"{into} VALUES (?, ?, ?, ?, '01', ?)"), "tcc", xid, "1", op, op)
        elif form == 2:
            got = self.send(
                "WITH claimed (trans_type, gid, branch_id) AS (SELECT CAST(? AS text), CAST(? AS text), CAST(? AS text)),"
                f" added AS ({into} SELECT trans_type, gid, branch_id, op, '01', op FROM claimed, (VALUES ('{op}')) v (op)"
                " ON CONFLICT DO NOTHING RETURNING id) SELECT id FROM added",
                *("tcc", xid, "1"),
            )
        else:
            got = self.send(
                f"WITH claimed AS (SELECT WHERE ?::text <> ''), added AS ({into} SELECT ?::text, ?::text, ?::text, op, '01',"
                f" op FROM claimed, (VALUES ('{op}')) v (op) ON CONFLICT DO NOTHING RETURNING id) SELECT id FROM added",
                *("work", "tcc", xid, "1"),
            )
        check_equal("the barrier's INSERT", got.sqlstate, None)


class Site:
    def __init__(self, kind: str) -> None:
        w.sql(w.dsn[kind], SCHEMA)
        self.kind, self.direct = kind, Session(w.dsn[kind])
        self.holder = Session(strict.dsn[kind])

    def sessions(self) -> list[tuple[str, Session]]:
        return [("strict", Session(strict.dsn[self.kind], OUTSIDE)), ("not strict", Session(lax.dsn[self.kind]))]

    def reset(self) -> None:
        self.direct.run("DELETE FROM barrier")
        for table, rows in ROWS.items():
            self.direct.run(f"DELETE FROM {table}", f"INSERT INTO {table} VALUES {rows}")

    def dump(self) -> str:
        texts = ("id, ' ', balance, state", "account, name", "id, request, amount", "account, ' ', n")
        pairs = zip(ROWS, texts, strict=True)
        return str([self.direct.send(f"SELECT CONCAT({c}) FROM {t} ORDER BY 1").values for t, c in pairs])

    def hold(self, change: str, **options: bool) -> str:
        xid = w.tc.api("transactions", {"name": "holder", "timeout_ms": 600000, **options})["xid"]
        self.holder.run(f"SET treaty_xid = '{xid}'", change)
        return xid


def start_waiting(work: Callable[[], Answer], what: str) -> Future[Answer]:
    """Returns once the work waits in treatyd."""
    answer = pool.submit(work)
    until(what, lambda: answer.done() or w.tc.api("waits")["edges"])
    check(f"{what}: it waits", not answer.done(), answer.done() and answer.result())
    return answer


def repeat_after_conflict(session: Session, start: Callable[[], None], sql: str) -> Answer:
    """An explicit local transaction, as a program must run it."""
    while True:
        start()
        got = session.send(sql)
        session.run("ROLLBACK" if got.sqlstate else "COMMIT")
        if got.sqlstate != CONFLICT:
            return got


def scenes(session: Session) -> list[tuple[str, str]]:
    upsert = "ON CONFLICT (id) DO UPDATE SET amount = 9" if session.is_pg else "ON DUPLICATE KEY UPDATE amount = 9"
    return [
        ("DELETE FROM grants WHERE account = 1", "DELETE FROM grants WHERE account = 1 AND name = 'admin'"),
        ("DELETE FROM grants WHERE account = 1", "DELETE FROM grants WHERE name = 'admin'"),
        (CLOSE, "UPDATE account SET state = 'frozen' WHERE id = 1 AND state = 'open'"),
        (CLOSE, "UPDATE account SET balance = 0 WHERE state LIKE 'op%'"),
        (CLOSE, "SELECT id FROM account WHERE state = 'open' ORDER BY id FOR UPDATE"),
        (CREDIT, READ + " FOR UPDATE"),
        (CREDIT, "INSERT INTO loan SELECT 8, 'x', balance FROM account WHERE id = 1"),
        (LEND, session.skip_duplicates("INSERT INTO loan VALUES (7, 's', 1)")),
        (LEND, session.skip_duplicates("INSERT INTO loan VALUES (8, 'r', 1)")),
        (LEND, f"INSERT INTO loan VALUES (7, 's', 1) {upsert}"),
        (LEND, "INSERT INTO loan VALUES (8, 'r', 1)"),
        ("DELETE FROM note WHERE account = 1", "UPDATE note SET n = 5 WHERE account = 1"),  # it has no key
    ]


def a_write_or_a_locking_read_ends_as_in_one_database(site: Site) -> None:
    for mode, session in site.sessions():
        ways = product(enumerate(scenes(session)), ("rollback", "commit"), (False, True))
        for (number, (change, sql)), decision, is_explicit in ways:
            if decision == "commit" and is_explicit == number % 2:
                continue
            what = f"{mode}, {change}; {sql}; {decision}, {is_explicit=}"
            site.reset()
            site.direct.run(*[change] * (decision == "commit"))
            wanted = site.direct.send(sql), site.dump()
            site.reset()
            xid = site.hold(change)

            def work(session: Session = session, sql: str = sql, is_explicit: bool = is_explicit) -> Answer:
                if is_explicit:
                    return repeat_after_conflict(session, lambda: session.run("BEGIN"), sql)
                return session.send(sql)

            answer = start_waiting(work, what)
            w.finish(xid, decision)
            got = answer.result()
            if decision == "rollback" and not is_explicit and (change != LEND or "amount = 9" in sql):
                check_equal(what, got.sqlstate, None if sql.startswith("SELECT") else CONFLICT)
                got = work() if got.sqlstate else got
            check_equal(what, (got, site.dump()), wanted)


def an_update_waits_for_a_freed_unique_value(site: Site) -> None:
    site.direct.run(
        "CREATE TABLE seat (id int PRIMARY KEY, code int UNIQUE, n int, twice int GENERATED ALWAYS AS (2 * n) STORED UNIQUE)"
    )
    for (mode, session), column in product(site.sessions(), ("code", "n")):
        site.direct.run("DELETE FROM seat", "INSERT INTO seat (id, code, n) VALUES (1, 1, 1), (2, 2, 2)")
        xid = site.hold("DELETE FROM seat WHERE id = 1")
        answer = start_waiting(partial(session.send, f"UPDATE seat SET {column} = 1 WHERE id = 2"), f"{mode}, {column}")
        w.finish(xid, "rollback")
        check(f"{mode}, {column}: the value is taken again", answer.result().sqlstate in ("23000", "23505", CONFLICT))
        check_equal("the seats", site.direct.send("SELECT code + n FROM seat ORDER BY id").values, ["2", "4"])


def a_save_of_an_undone_value_is_a_conflict(site: Site) -> None:
    save = "UPDATE account SET balance = 1000, state = 'saved' WHERE id = 1"
    for (mode, session), before in product(site.sessions(), ([READ], [READ, "BEGIN"], ["BEGIN", READ])):
        for decision, sqlstate, wanted in ("rollback", CONFLICT, "100"), ("commit", None, "1000"):
            what = f"{mode}, {before}, {decision}"
            site.reset()
            xid = site.hold(CREDIT)
            site.holder.run(CLOSE)  # treatyd times the commit of such a row like an undo
            session.run(*before)
            answer = start_waiting(lambda session=session: session.send(save), what)
            w.finish(xid, decision)
            check_equal(what, answer.result().sqlstate, sqlstate)
            session.run("ROLLBACK" if sqlstate else "COMMIT")
            check_equal(what, site.direct.send(READ).values, [wanted])


def a_write_notices_the_rollback_of_a_second_holder(site: Site) -> None:
    for (mode, session), undone in product(site.sessions(), (0, 1)):
        site.reset()
        xids = [site.hold(CREDIT), site.hold("UPDATE account SET balance = 7 WHERE id = 2")]
        answer = start_waiting(lambda s=session: s.send("UPDATE account SET state = 'x' WHERE id IN (1, 2)"), mode)
        w.finish(xids[undone], "rollback")
        w.finish(xids[1 - undone], "commit")
        check_equal(f"{mode}, {undone=}", answer.result().sqlstate, CONFLICT)


def a_first_statement_outwaits_a_slow_holder_and_does_not_block_it(site: Site) -> None:
    locking, write = READ + " FOR UPDATE", "UPDATE account SET balance = balance + 0 WHERE id = 1"
    by_request = "SELECT amount FROM loan WHERE request = 'a' FOR UPDATE"
    other = "SELECT balance FROM account WHERE id = 2"
    ways: list[tuple[list[str] | None, str]] = [  # None: behind a barrier
        (["BEGIN"], locking),
        (["BEGIN", other, "SAVEPOINT s"], locking),
        (["BEGIN", other], by_request),
        (["BEGIN", other], write),
        *((None, sql) for sql in (READ, locking, write, "INSERT INTO loan VALUES (7, 's', 1)")),
    ]
    for (before, sql), (mode, session) in zip(ways, cycle(site.sessions()), strict=False):
        what, inserts = f"{mode}, {before}: {sql}", sql.startswith("INSERT")
        site.reset()
        xid = site.hold(CREDIT)
        site.holder.run(LEND, "UPDATE loan SET amount = 6 WHERE id = 1")
        time.sleep(0.3)  # a snapshot is stale if the last undo precedes it by less than treatyd takes to answer
        if before is None:
            session.enter_barrier("saga-1", "action")
        session.run(*before or [])
        answer = start_waiting(lambda session=session, sql=sql: session.send(sql), what)
        check(f"{what}: it still waits", not wait([answer], 1.3).done)
        if not inserts:
            site.holder.run("UPDATE loan SET amount = 8 WHERE id = 1", *[CLOSE] * (sql != READ))
        w.finish(xid, "rollback" if inserts else "commit")
        check_equal(what, answer.result().sqlstate, None)
        session.run("COMMIT")


def a_transaction_with_other_locks_waits_until_it_blocks_the_holder(site: Site) -> None:
    for mode, session in site.sessions():
        site.reset()
        xid = site.hold(CREDIT)
        session.run("BEGIN", "UPDATE account SET balance = 5 WHERE id = 2")
        answer = pool.submit(session.send, READ + " FOR UPDATE")
        check(f"{mode}: it still waits", not wait([answer], 1.5).done)
        site.holder.run("UPDATE account SET balance = 6 WHERE id = 2")
        check_equal(mode, answer.result(30).sqlstate, CONFLICT)
        session.run("ROLLBACK")
        w.finish(xid, "rollback")


def parameters_and_unbound_code_wait_too(site: Site) -> None:
    _, lax_session = site.sessions()[1]
    for session, sql, wanted in (
        (lax_session, "UPDATE account SET balance = 1 WHERE state = ? AND id = 1", "open"),
        (Session(strict.dsn[site.kind]), "SELECT state FROM account WHERE state = ? AND id = 1 FOR UPDATE", "open"),
    ):
        site.reset()
        xid = site.hold(CLOSE)
        answer = start_waiting(lambda s=session, sql=sql, v=wanted: s.send(sql, v), sql)
        w.finish(xid, "rollback")
        got = answer.result()
        check(sql, got.sqlstate == CONFLICT if session is lax_session else got.values == [wanted], got)


def plain_reads_and_other_rows_do_not_wait(site: Site) -> None:
    for mode, session in site.sessions():
        site.reset()
        xid = site.hold(CREDIT)
        check_equal(f"{mode}: a plain read", session.send(READ).values, ["1000"])
        skipping = session.send("SELECT id FROM account ORDER BY id FOR UPDATE SKIP LOCKED")
        check_equal(f"{mode}: SKIP LOCKED", skipping.values, ["2"])
        for condition in "id = 1", "id = 1 AND balance = 100":
            got = session.send(f"SELECT id FROM account WHERE {condition} FOR UPDATE NOWAIT")
            check_equal(f"{mode}: NOWAIT", got.sqlstate, "55P03" if session.is_pg else "HY000")
        session.run(
            "UPDATE account SET balance = 5 WHERE id = 2",
            "DELETE FROM account WHERE id = 3",
            "DELETE FROM account WHERE state = 'gone'",
            "UPDATE loan SET amount = amount + 1",
            "CREATE TABLE migrated (id int PRIMARY KEY)",
            "DROP TABLE migrated",
        )
        w.finish(xid, "rollback")


def a_duplicate_of_the_own_local_transaction_is_no_conflict(site: Site) -> None:
    for mode, session in site.sessions():
        site.reset()
        session.run("BEGIN", LEND)
        check_equal(mode, session.send(LEND).sqlstate, "23505" if session.is_pg else "23000")
        session.run("ROLLBACK")


def behind_a_barrier_a_plain_read_waits(site: Site) -> None:
    texts = [READ, "SELECT max(balance) FROM account", "SELECT balance FROM balances WHERE id = 1"]
    for (mode, session), sql in product(site.sessions(), texts):
        site.reset()
        xid = site.hold(CREDIT)

        def work(session: Session = session, sql: str = sql) -> Answer:
            return repeat_after_conflict(session, lambda: session.enter_barrier("saga-1", "action"), sql)

        answer = start_waiting(work, f"{mode}: {sql}")
        w.finish(xid, "rollback")
        check_equal(f"{mode}: {sql}", answer.result().values, ["100"])
        xid = site.hold(CREDIT)
        check_equal(f"{mode}: the barrier has ended", session.send(READ).values, ["1000"])
        w.finish(xid, "rollback")


def a_swallowed_conflict_does_not_commit(site: Site) -> None:
    for mode, session in site.sessions():
        site.reset()
        xid = site.hold(CREDIT)
        session.enter_barrier("saga-1", "action")
        session.run("UPDATE account SET balance = 5 WHERE id = 2", "SAVEPOINT attempt")
        check_equal(f"{mode}: the read", session.send(READ).sqlstate, CONFLICT)
        session.send("ROLLBACK TO SAVEPOINT attempt")
        check(f"{mode}: the COMMIT fails", session.send("COMMIT").sqlstate)
        check_equal(f"{mode}: the call can be repeated", site.direct.send("SELECT gid FROM barrier").values, [])
        w.finish(xid, "rollback")


def a_participant_never_waits_for_its_own_transaction(site: Site) -> None:
    texts = [
        READ,
        READ + " FOR UPDATE",
        "SELECT max(balance) FROM account",
        "SELECT balance FROM balances WHERE id = 1",
    ]
    for (mode, session), form in product(site.sessions(), range(4 if site.direct.is_pg else 2)):
        site.reset()
        xid = site.hold(CREDIT, ordered=form % 2 == 1)
        for op in "try", "cancel":
            session.enter_barrier(xid, op, form)
            for sql in texts:
                check_equal(f"{mode}, {op}, {form=}: {sql}", session.send(sql).values, ["1000"])
            session.run("UPDATE account SET state = 'poor' WHERE id = 1 AND balance < 500", "COMMIT")
        w.finish(xid, "rollback")


def a_participant_waits_for_others_and_dirties_no_row(site: Site) -> None:
    for mode, session in site.sessions():
        site.reset()
        own, other = site.hold(CREDIT), site.hold("UPDATE account SET balance = 7 WHERE id = 2")

        def work(session: Session = session, own: str = own) -> Answer:
            sql = "SELECT sum(balance) FROM account"
            return repeat_after_conflict(session, lambda: session.enter_barrier(own, "try"), sql)

        answer = start_waiting(work, mode)
        w.finish(other, "rollback")
        check_equal(f"{mode}: the sum", answer.result().values, ["1100"])
        session.enter_barrier(own, "confirm")
        check_equal(f"{mode}: a write of the own row", session.send(CLOSE).sqlstate, REFUSED)
        session.run("ROLLBACK", f"{OUTSIDE} /* outside {own} */", "DELETE FROM account WHERE balance = 100 AND id = 1")
        w.finish(own, "rollback")


def a_proxy_that_is_not_strict_refuses_no_migration(site: Site) -> None:
    _, session = site.sessions()[1]
    if session.is_pg:
        session.run("CREATE PROCEDURE commits() LANGUAGE plpgsql AS $$ BEGIN DELETE FROM note; COMMIT; END $$")
        scripts = [["CALL commits()"], ["TRUNCATE note"], ["CREATE TABLE t (n int); DELETE FROM note; DROP TABLE t"]]
    else:
        session.run("CREATE PROCEDURE commits() BEGIN DELETE FROM note; COMMIT; END")
        scripts = [
            ["CALL commits()"],
            ["TRUNCATE note"],
            ["LOCK TABLES note WRITE", "DELETE FROM note", "UNLOCK TABLES"],
        ]
    for first, *rest in scripts:
        site.reset()
        xid = site.hold("DELETE FROM note")
        answer = start_waiting(lambda first=first: session.send(first), first)
        w.finish(xid, "rollback")
        may_save = "CALL" in first or "DELETE" in first
        check_equal(first, answer.result().sqlstate, CONFLICT if may_save else None)
        session.run(*[first] * may_save)
        session.run(*rest)
        check_equal(f"{first}: no row is left", site.direct.send("SELECT n FROM note").values, [])
    xid = site.hold(CREDIT)
    answer = start_waiting(lambda: session.send(CLOSE), "a later write")
    w.finish(xid, "commit")
    check_equal("a later write", answer.result().count, 1)


def a_write_inside_code_waits_and_a_read_does_not(site: Site) -> None:
    is_pg, freeze = site.direct.is_pg, "UPDATE account SET state = 'frozen' WHERE id = 1 AND state = 'open'"
    if is_pg:
        site.direct.run(
            f"CREATE FUNCTION freeze_it() RETURNS int LANGUAGE sql AS $${freeze} RETURNING 1$$",
            f"CREATE FUNCTION peek() RETURNS int LANGUAGE sql STABLE AS $${READ}$$",
        )
        prepare, others = "PREPARE {} AS {}", [f"DO $$BEGIN {freeze}; END$$", f"EXPLAIN ANALYZE {freeze}"]
    else:
        site.direct.run(
            f"CREATE FUNCTION freeze_it() RETURNS int DETERMINISTIC BEGIN {freeze}; RETURN 1; END",
            f"CREATE FUNCTION peek() RETURNS int READS SQL DATA RETURN ({READ})",
        )
        prepare, others = 'PREPARE {} FROM "{}"', ["DO freeze_it()", "SET @n = freeze_it()"]
    for mode, session in site.sessions():
        session.run(prepare.format("w", freeze), prepare.format("r", READ))
        site.reset()
        xid = site.hold(CREDIT)
        for read in "SELECT peek()", "EXECUTE r":
            check_equal(f"{mode}: {read}", session.send(read).values, ["1000"])
        w.finish(xid, "rollback")
        for sql in "SELECT freeze_it()", "EXECUTE w", *others:
            site.reset()
            xid = site.hold(CLOSE)
            answer = start_waiting(lambda session=session, sql=sql: session.send(sql), f"{mode}: {sql}")
            w.finish(xid, "rollback")
            session.run(*[sql] * (answer.result().sqlstate == CONFLICT))
            check_equal(f"{mode}: {sql}", site.direct.send("SELECT state FROM account WHERE id = 1").values, ["frozen"])


def with_seatas_protocol_a_write_that_has_waited_is_a_conflict(site: Site) -> None:
    """Seata's server does not tell whether the holder has rolled back."""
    port = free_port()
    tc = Treatyd(sys.argv[2], f"{w.folder}/seata-{site.kind}", f"--seata-listen=tcp://127.0.0.1:{port}").start().ready()
    with patch.object(w, "coordinator", f"seata://127.0.0.1:{port}"):
        proxy = w.proxy("--lock-wait=60s", "--wait-keys=no", databases=[w.dsn[site.kind]])
    site.reset()
    xid = tc.api("transactions", {"name": "holder", "timeout_ms": 600000})["xid"]
    Session(proxy.dsn[site.kind], f"SET treaty_xid = '{xid}'", CREDIT)
    session, save = (
        Session(proxy.dsn[site.kind], OUTSIDE),
        "UPDATE account SET balance = 1000, state = 'x' WHERE id = 1",
    )
    session.run("UPDATE account SET balance = 5 WHERE id = 2")
    answer = pool.submit(session.send, save)
    check("it waits", not wait([answer], 1).done)
    tc.api(f"transactions/{xid}/rollback", {})
    check_equal("the save", answer.result().sqlstate, CONFLICT)
    until("the row is restored", lambda: site.direct.send(READ).values == ["100"])
    proxy.stop()


def a_backfill_misses_no_row_beside_rollbacks(site: Site) -> None:
    _, session = site.sessions()[0]
    site.reset()
    site.direct.run("INSERT INTO account VALUES " + ", ".join(f"({n}, 0, 'open')" for n in range(3, 401)))

    def backfill() -> None:
        for first in range(1, 401, 20):
            sql = f"UPDATE account SET state = 'new' WHERE id BETWEEN {first} AND {first + 19} AND state = 'open'"
            while sqlstate := session.send(sql).sqlstate:
                check_equal(sql, sqlstate, CONFLICT)
            time.sleep(0.02)

    done, row = pool.submit(backfill), 0
    while not done.done():
        row = (row + 7) % 400
        xid = site.hold(f"DELETE FROM account WHERE id = {row + 1}")
        wait([done], 0.005)
        w.finish(xid, "rollback")
    done.result()
    check_equal("rows", site.direct.send("SELECT count(*) FROM account WHERE state = 'new'").values, ["400"])


strict, lax = (w.proxy("--lock-wait=60s", "--retry-for=60s", f"--strict={value}") for value in ("yes", "no"))
sites = [Site(kind) for kind in w.kinds]
CASES = [
    a_write_or_a_locking_read_ends_as_in_one_database,
    an_update_waits_for_a_freed_unique_value,
    a_save_of_an_undone_value_is_a_conflict,
    a_write_notices_the_rollback_of_a_second_holder,
    a_first_statement_outwaits_a_slow_holder_and_does_not_block_it,
    a_transaction_with_other_locks_waits_until_it_blocks_the_holder,
    parameters_and_unbound_code_wait_too,
    plain_reads_and_other_rows_do_not_wait,
    a_duplicate_of_the_own_local_transaction_is_no_conflict,
    behind_a_barrier_a_plain_read_waits,
    a_swallowed_conflict_does_not_commit,
    a_participant_never_waits_for_its_own_transaction,
    a_participant_waits_for_others_and_dirties_no_row,
    a_proxy_that_is_not_strict_refuses_no_migration,
    a_write_inside_code_waits_and_a_read_does_not,
    with_seatas_protocol_a_write_that_has_waited_is_a_conflict,
    a_backfill_misses_no_row_beside_rollbacks,
]
for case, site in product(select_cases(CASES, sys.argv[5:]), sites):
    print(case.__name__, site.kind, flush=True)
    case(site)
