#!/usr/bin/env python3
"""With the parser, an undecided transaction's locks and rows hold others up as an open local transaction's do.

usage: proxy_locks.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]

Expected errors are the server's own: a session without Treaty provokes them.
"""

import itertools
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from typing import NamedTuple

import mysql_wire
import pg_wire
from fixture import check, check_equal, select_cases
from proxy_world import KINDS, ProxyWorld

PG, MY = KINDS
CONFLICTS, REFUSALS = ("40001", 1213), ("0A000", 29999)
PAUSE_S = 0.1  # a statement that does not wait has ended by then, unless the machine is busy

w = ProxyWorld(*sys.argv[1:5])
patient, hasty = w.proxy("--lock-wait=60s", "--retry-for=60s"), w.proxy("--lock-wait=50ms")
instant = w.proxy("--lock-wait=1ms", "--trust-functions=tally", "--trust-tables=priced")
pool = ThreadPoolExecutor(2)


class Answer(NamedTuple):
    error: str | int | None
    message: str
    values: list[str]  # of the only column


class Session:
    def __init__(self, kind: str, dsn: str) -> None:
        self.kind, self.client = kind, (pg_wire if kind == PG else mysql_wire).Client(dsn)

    def ask(self, text: str) -> Answer:
        if self.kind == MY:
            result = self.client.query(text)
            return Answer(result.error, result.message, [row[0] for row in result.rows])
        replies = self.client.send(pg_wire.query(text))
        message = "".join(pg_wire.fields(body)["M"] for kind, body in replies if kind == "E")
        return Answer(pg_wire.error(replies), message, pg_wire.column(replies))

    def run(self, *texts: str) -> list[str]:
        for text in texts:
            answer = self.ask(text)
            check(text, answer.error is None, answer)
        return answer.values

    def transact(self, text: str, is_explicit: bool) -> Answer:
        """Runs it in a local transaction, whose commit belongs to the answer."""
        if not is_explicit:
            return self.ask(text)
        self.run("BEGIN")
        answer = self.ask(text)
        end = answer if answer.error else self.ask("COMMIT")
        self.run("ROLLBACK")
        return end if end.error else answer

    def join(self, xid: str) -> "Session":
        self.run(f"SET treaty_xid = '{xid}'")
        return self


class Database:
    def __init__(self, kind: str) -> None:
        self.kind = kind
        self.admin, self.twin = Session(kind, w.dsn[kind]), Session(kind, w.dsn[kind])
        self.holder, self.rival = Session(kind, patient.dsn[kind]), Session(kind, hasty.dsn[kind])
        self.waiter = Session(kind, patient.dsn[kind])
        self.is_mariadb = kind == MY and self.admin.client.mariadb


@contextmanager
def block(session: Session, *texts: str, decision: str = "rollback") -> Iterator[str]:
    xid = w.begin()
    session.join(xid)
    for text in texts:
        session.run(text)
    yield xid
    w.finish(xid, decision)


def waiting(session: Session, text: str) -> Future[Answer]:
    answer = pool.submit(session.ask, text)
    check(f"{text} waits", not wait([answer], PAUSE_S).done, answer.done() and answer.result())
    return answer


def a_locked_parent_keeps_new_children_out(db: Database) -> None:
    db.admin.run(
        "CREATE TABLE account (id int PRIMARY KEY, code varchar(9) UNIQUE, a int, b date, n int, UNIQUE (a, b))",
        "CREATE TABLE loan (id int PRIMARY KEY, account int, code varchar(9), a int, b date,"
        " FOREIGN KEY (account) REFERENCES account (id), FOREIGN KEY (code) REFERENCES account (code),"
        " FOREIGN KEY (a, b) REFERENCES account (a, b))",
        "INSERT INTO account VALUES (1, 'x', 5, '2027-01-02', 0), (2, 'y', NULL, NULL, 0)",
        "INSERT INTO loan (id, account) VALUES (1, 2)",
    )
    children = [
        "INSERT INTO loan (id, account) VALUES (2, 1)",
        f"INSERT INTO loan (id, code) VALUES (2, '{'x' if db.kind == PG else 'X'}')",
        "INSERT INTO loan (id, a, b) VALUES (2, 5, '2027-01-02')",
        "UPDATE loan SET account = 1",
    ]
    reads = [
        "SELECT n FROM account WHERE id = 1 {}",
        "SELECT n FROM account ORDER BY id LIMIT 1 {}",
        "SELECT 1 WHERE EXISTS (SELECT 1 FROM account WHERE a = 5 {})",
    ]
    weaker = ["FOR SHARE", "FOR NO KEY UPDATE"] if db.kind == PG else ["LOCK IN SHARE MODE"]
    for n, read in enumerate(reads):
        with block(db.holder, read.format("FOR UPDATE")) as holder, block(db.rival):
            for child in children:
                got = db.rival.transact(child, n == 1)
                check(f"{child} after {read}", got.error in CONFLICTS and holder in got.message, got)
            db.rival.run("SELECT n FROM account WHERE id = 1", "INSERT INTO loan (id, account) VALUES (3, 2)")
        for clause in weaker:
            with block(db.holder, read.format(clause)), block(db.rival):
                db.rival.run(children[n], children[-1])
    with block(db.holder, children[0]) as holder, block(db.rival):
        got = db.rival.ask(reads[0].format("FOR UPDATE"))
        check("a lock waits for an undecided child", got.error in CONFLICTS and holder in got.message, got)
        check_equal("or skips its parent", db.rival.run("SELECT id FROM account FOR UPDATE SKIP LOCKED"), ["2"])
    with block(db.holder, "BEGIN", reads[0].format("FOR UPDATE"), "UPDATE account SET n = 1", "COMMIT", children[0]):
        outside = waiting(db.waiter.join(""), "INSERT INTO loan (id, account) VALUES (4, 1)")
    check_equal("an outside child comes after the decision", outside.result().error, None)
    check_equal("the loans", db.admin.run("SELECT id FROM loan ORDER BY id"), ["1", "4"])


def a_derived_table_locks_the_rows_that_it_returns(db: Database) -> None:
    db.admin.run(
        "CREATE TABLE deal (id int PRIMARY KEY, state varchar(9), n int)",
        "CREATE TABLE line (id int PRIMARY KEY, deal int, n int)",
        "CREATE INDEX by_state ON deal (state)",
        "CREATE INDEX by_sale ON line (deal)",
        "INSERT INTO deal VALUES (1, 'new', 10), (2, 'new', 20), (3, 'paid', 30)",
        "INSERT INTO line VALUES (1, 1, 0), (2, 1, 0), (3, 3, 0)",
    )
    # What SQLAlchemy sends for joinedload() with first(), and for count(), under with_for_update().
    first = "SELECT s.n FROM (SELECT * FROM deal WHERE {} LIMIT 1 {}) AS s LEFT JOIN line p ON p.deal = s.id {}"
    count = "SELECT count(*) FROM (SELECT id FROM line WHERE deal = 1 FOR UPDATE) AS x"
    # Each read's possible answers, with the rows that it must then hold.
    reads = {count + " FOR UPDATE" * (db.kind == MY): {("2",): ["line 1", "line 2"]}}
    forms = [("FOR UPDATE", "FOR UPDATE" if db.kind == MY else "FOR UPDATE OF s")]
    for clauses in forms + [("FOR UPDATE OF deal", "")] * (not db.is_mariadb):
        parts = ["line 1", "line 2"] if clauses[1] == "FOR UPDATE" else []
        one, two = {("10", "10"): ["deal 1", *parts]}, {("20",): ["deal 2"]}
        reads[first.format("id = 1", *clauses)] = one
        reads[first.format("state = 'new'", *clauses)] = one | two
        reads[first.format("state = 'new' ORDER BY n DESC", *clauses)] = two
        reads[first.format("id = 9", *clauses)] = {(): []}

    def change(row: str) -> str:
        return "UPDATE {} SET n = n + 1 WHERE id = {}".format(*row.split())

    for n, (read, answers) in enumerate(reads.items()):
        check(f"{read} without Treaty", tuple(db.twin.run(read)) in answers)
        with block(db.holder) as holder:
            got = db.holder.transact(read, n % 2 == 1)
            check(read, got.error is None and tuple(got.values) in answers, got)
            locked = answers[tuple(got.values)]
            for row in "deal 1", "deal 2", "deal 3", "line 1", "line 2", "line 3":
                with block(db.rival):
                    got = db.rival.ask(change(row))
                check_equal(f"{read} locks {row}", got.error in CONFLICTS and holder in got.message, row in locked)
        if locked and len(answers) == 1:
            with block(db.waiter):
                with block(db.holder, change(locked[0])):
                    answer = waiting(db.waiter, read)
                got = answer.result()
                check(f"{read} after the rollback", got.error is None and tuple(got.values) in answers, got)


def nowait_fails_as_on_the_server(db: Database) -> None:
    db.admin.run("CREATE TABLE pen (id int PRIMARY KEY, n int)", "INSERT INTO pen VALUES (1, 0), (2, 0)")
    read = "SELECT n FROM pen WHERE id = 1 FOR UPDATE NOWAIT"
    db.admin.run("BEGIN", read)
    expected = db.twin.ask(read).error
    db.admin.run("ROLLBACK")
    check("the server refuses it", expected)
    changes = ["UPDATE pen SET n = 1 WHERE id = 1", read] + ["DELETE FROM pen WHERE id = 1"] * (db.kind == MY)
    for change in changes:
        with block(db.holder, change) as holder, block(db.waiter):
            for is_explicit in False, True:
                got = db.waiter.transact(read, is_explicit)
                check(f"NOWAIT after {change}", got.error == expected and holder in got.message, got)
            db.waiter.run("BEGIN", "UPDATE pen SET n = 2 WHERE id = 2", "SAVEPOINT s")
            check_equal("after a write", db.waiter.ask(read).error, expected)
            db.waiter.run("ROLLBACK TO SAVEPOINT s", "COMMIT")
            check_equal("the transaction has gone on", db.admin.run("SELECT n FROM pen WHERE id = 2"), ["2"])


def skip_locked_passes_many_held_rows(db: Database) -> None:
    """The rival's proxy waits for 50 ms, and the queue's order is not that of the key."""
    db.admin.run(
        "CREATE TABLE job (id int PRIMARY KEY, due int UNIQUE, n int)",
        "INSERT INTO job VALUES " + ", ".join(f"({n * 7 % 601}, {n}, 0)" for n in range(1, 601)),
    )
    take = "SELECT due AS d FROM job WHERE n = 0 ORDER BY {} LIMIT {} FOR UPDATE SKIP LOCKED"
    count = "SHOW SESSION STATUS LIKE 'Com_rollback_to_savepoint'"
    with block(db.holder, take.format("due", 500)):
        for order, is_explicit in ("due", False), ("d", True):
            with block(db.rival):
                before = db.kind == MY and int(db.rival.client.run(count).rows[0][1])
                got = db.rival.transact(take.format(order, 2), is_explicit)
                check_equal("the next free jobs", got, (None, "", ["501", "502"]))
                runs = db.kind == MY and int(db.rival.client.run(count).rows[0][1]) - before
                check("it does not run once for each held row", runs < 40, runs)
        with block(db.rival, "BEGIN", "UPDATE job SET n = 1 WHERE due = 600"):
            check_equal("after a write", db.rival.run(take.format("due", 1)), ["501"])
            db.rival.run("COMMIT")
        with block(db.rival):
            check_equal("by position", db.rival.run(take.replace("n = 0", "due > 480").format(1, 1)), ["501"])
    if db.kind == PG:
        with block(db.holder, "UPDATE job SET n = 2 WHERE due <= 500"), block(db.rival):
            choice = "SELECT id FROM job ORDER BY due LIMIT 1 FOR UPDATE SKIP LOCKED"
            check_equal(
                "a write's choice", db.rival.run(f"UPDATE job SET n = 3 WHERE id = ({choice}) RETURNING due"), ["501"]
            )


def a_duplicate_of_an_undecided_row_is_a_conflict(db: Database) -> None:
    raw, unhex = ("bytea", "decode('{}', 'hex')") if db.kind == PG else ("binary(4)", "UNHEX('{}')")
    db.admin.run(
        f"CREATE TABLE pay (id int PRIMARY KEY, ref varchar(99) UNIQUE, who varchar(9), day date, raw {raw} UNIQUE,"
        " mail varchar(20), UNIQUE (day, who))",
        f"CREATE UNIQUE INDEX odd ON pay ({'lower(mail)' if db.kind == PG else 'mail(3)'})",
        "CREATE TABLE aside (id int PRIMARY KEY, n int)",
        "INSERT INTO aside VALUES (1, 0)",
        "INSERT INTO pay (id, day) VALUES (9, '2027-01-02')",
    )
    long, binary = "z" * 80, unhex.format("ff41e900")
    first = [
        f"INSERT INTO pay VALUES (1, 'it''s é', 'a-b, c', '2027-01-02', {binary}, 'abc')",
        f"INSERT INTO pay (id, ref) VALUES (2, '{long}')",
    ]
    named = [
        "INSERT INTO pay (id) VALUES (1)",
        "INSERT INTO pay (id) VALUES (3), (3 - 2)",
        "INSERT INTO pay (id, ref) VALUES (3, 'it''s é')",
        "INSERT INTO pay (id, ref) SELECT 3, CONCAT('it''s', ' é')",
        f"INSERT INTO pay (id, raw) VALUES (3, {binary})",
        f"INSERT INTO pay (id, ref) VALUES (3, '{long}')",
        "UPDATE pay SET ref = 'it''s é' WHERE id = 9",
        "UPDATE pay SET who = 'a-b, c' WHERE ref IS NULL",
    ]
    unnamed = [f"UPDATE pay SET ref = '{long}' WHERE id = 9", "INSERT INTO pay (id, mail) VALUES (3, 'ABC')"]
    with block(db.holder, *first, decision="commit") as holder, block(db.rival):
        for text in named + unnamed:
            for is_explicit in False, True:
                got = db.rival.transact(text, is_explicit)
                check(text, got.error in CONFLICTS and holder in got.message, got)
    with block(db.holder, "UPDATE aside SET n = 1"), block(db.rival):
        own = "INSERT INTO pay (id, ref) VALUES (3, 'q'), (4, CONCAT('q', ''))"
        for text in [*named, own] + unnamed * (db.kind == PG):
            for is_explicit in False, True:
                check_equal(f"decided: {text}", db.rival.transact(text, is_explicit), db.twin.ask(text))
    with block(db.waiter):
        with block(db.holder, "UPDATE aside SET n = 1", decision="commit"):
            answer = pool.submit(db.waiter.ask, unnamed[1])
        check_equal("decided, after the database's holders", answer.result(), db.twin.ask(unnamed[1]))
    for decision, row in ("rollback", 20), ("commit", 21):
        with block(db.waiter):
            with block(db.holder, "BEGIN", f"INSERT INTO pay (id, ref) VALUES ({row}, 'r{row}')", decision=decision):
                click = f"UPDATE pay SET ref = 'r{row}' WHERE id = 9"
                answer = waiting(db.waiter, click)
                db.holder.run("COMMIT")
                check("it waits for the decision too", not wait([answer], PAUSE_S).done, answer)
            expected = db.twin.ask(click).error if decision == "commit" else None
            check_equal(f"a second click before the local commit, and a {decision}", answer.result().error, expected)


def an_error_of_an_undecided_value_is_a_conflict(db: Database) -> None:
    if db.kind == PG:
        return
    db.admin.run(
        "CREATE TABLE purse (id int PRIMARY KEY, code varchar(9) UNIQUE, plain int, positive int unsigned)",
        "CREATE TRIGGER covered BEFORE UPDATE ON purse FOR EACH ROW"
        " IF NEW.plain < 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'insufficient'; END IF",
        "INSERT INTO purse VALUES (1, 'a', 100, 100), (2, 'b', 20, 20)",
    )
    debits = [
        "UPDATE purse SET positive = positive - 50 WHERE id = {id}",
        "UPDATE purse SET plain = plain - 50 WHERE id = {id}",
        "UPDATE purse SET plain = plain - 50 WHERE code = '{code}'",
        "UPDATE purse SET plain = 50 WHERE id = {id} AND positive - 50 >= 0",
        "INSERT INTO purse (id) VALUES ({id}) ON DUPLICATE KEY UPDATE positive = positive - 50",
    ]
    spend = "UPDATE purse SET plain = 20, positive = 20 WHERE id = 1"
    for debit in debits:
        undecided, decided = debit.format(id=1, code="a"), debit.format(id=2, code="b")
        expected = db.twin.ask(decided).error
        check(f"the server refuses {decided}", expected)
        with block(db.waiter):
            with block(db.holder, spend) as holder, block(db.rival):
                for is_explicit in False, True:
                    got = db.rival.transact(undecided, is_explicit)
                    check(undecided, got.error in CONFLICTS and holder in got.message, got)
                    check_equal(decided, db.rival.transact(decided, is_explicit).error, expected)
                answer = waiting(db.waiter, undecided)
            check_equal("after the rollback", answer.result().error, None)
            check_equal("one debit", db.admin.run("SELECT plain + positive FROM purse WHERE id = 1"), ["150"])
    debit = debits[1].format(id=1)
    with block(db.waiter):
        with block(db.holder, spend, decision="commit"):
            answer = waiting(db.waiter, debit)
        check_equal("after a commit", answer.result(), db.twin.ask(debit))


def a_foreign_key_waits_for_the_other_table(db: Database) -> None:
    if db.kind == PG:
        return
    db.admin.run(
        "CREATE TABLE shop (id int PRIMARY KEY, code varchar(9) UNIQUE, a int, b date, UNIQUE (b, a))",
        "CREATE TABLE sale (id int PRIMARY KEY, shop int, code varchar(9), a int, b date,"
        " FOREIGN KEY (shop) REFERENCES shop (id), FOREIGN KEY (code) REFERENCES shop (code),"
        " FOREIGN KEY (b, a) REFERENCES shop (b, a))",
        "INSERT INTO shop VALUES (1, 'x', 5, '2027-01-02'), (2, 'y', NULL, NULL)",
        "INSERT INTO sale (id, shop) VALUES (1, 2)",
    )
    delete = "DELETE FROM shop WHERE id = 1"
    children = [
        "INSERT INTO sale (id, shop) VALUES (2, 1)",
        "INSERT INTO sale (id, code) VALUES (2, 'X')",
        "INSERT INTO sale (id, a, b) VALUES (2, 5, '2027-1-2')",
        "UPDATE sale SET shop = 1 WHERE id = 1",
        "INSERT IGNORE INTO sale (id, shop) VALUES (2, 1)",
        "UPDATE IGNORE sale SET shop = 1 WHERE id = 1",
    ]
    decided = [
        "INSERT INTO sale VALUES (3, 7, NULL, NULL, NULL)",
        "INSERT INTO sale VALUES (3, NULL, 'z', 5, '2027-01-03')",
        "DELETE FROM shop WHERE code = 'w'",
    ]
    db.admin.run("INSERT INTO shop (id, code) VALUES (3, 'w')", "INSERT INTO sale (id, shop) VALUES (9, 3)")
    for child in children:
        for first, second in (delete, child), (child, delete):
            with block(db.waiter):
                with block(db.holder, first) as holder, block(db.rival):
                    for is_explicit in False, True:
                        got = db.rival.transact(second, is_explicit)
                        check(f"{second} after {first}", got.error in CONFLICTS and holder in got.message, got)
                        for text in decided:
                            check_equal(text, db.rival.transact(text, is_explicit), db.twin.ask(text))
                    answer = waiting(db.waiter, second)
                check_equal(f"{second} after the rollback", answer.result().error, None)


def a_foreign_key_with_unknown_values_waits_for_all_holders(db: Database) -> None:
    if db.kind == PG:
        return
    db.admin.run(
        "CREATE TABLE town (id int PRIMARY KEY, a int, b int, UNIQUE (a, b))",
        "CREATE TABLE street (id int PRIMARY KEY, town int DEFAULT 2, a int, b int,"
        " FOREIGN KEY (town) REFERENCES town (id) ON DELETE CASCADE, FOREIGN KEY (a, b) REFERENCES town (a, b))",
        "CREATE TABLE house (id int PRIMARY KEY, street int, FOREIGN KEY (street) REFERENCES street (id))",
        "INSERT INTO town VALUES (1, 1, 1), (2, 1, 2), (3, 1, 3)",
        "INSERT INTO street VALUES (1, 1, 1, 1), (3, 3, NULL, NULL)",
    )
    delete = "DELETE FROM town WHERE id = 2"
    for first, second in (
        (delete, "INSERT INTO street (id, town) VALUES (2, 1 + 1)"),
        (delete, "INSERT INTO street (id, town) VALUES (4, 1), (2, 1 + 1)"),
        (delete, "INSERT INTO street (id) VALUES (2)"),
        (delete, "INSERT INTO street (id, town) SELECT 2, id + 1 FROM street WHERE id = 1"),
        (delete, "INSERT INTO street (id, town) VALUES (1, 1) ON DUPLICATE KEY UPDATE town = 2"),
        (delete, "UPDATE street SET town = 1, b = 2 WHERE id = 1"),
        ("INSERT INTO house VALUES (1, 3)", "DELETE FROM town WHERE id = 3"),
        ("UPDATE street SET b = 2 WHERE id = 1", "UPDATE town SET b = 7 WHERE id = 2"),
    ):
        with block(db.holder, first, decision="rollback") as holder, block(db.rival):
            check(f"the server refuses {second}", db.twin.ask(second).error in (1451, 1452))
            for is_explicit in False, True:
                got = db.rival.transact(second, is_explicit)
                check(f"{second} after {first}", got.error in CONFLICTS and holder in got.message, got)
    orphan = "INSERT INTO street (id, town) VALUES (2, 1 + 1)"
    for decision in "rollback", "commit":
        with block(db.waiter):
            with block(db.holder, delete, decision=decision):
                answer = waiting(db.waiter, orphan)
            check_equal(f"after a {decision}", answer.result().error, 1452 if decision == "commit" else None)


def a_named_lock_lasts_until_the_decision(db: Database) -> None:
    if db.kind == PG:
        with block(db.rival):
            for call in "pg_advisory_xact_lock(7)", "pg_catalog.pg_try_advisory_lock_shared(7, 8)":
                for _ in range(3):
                    got = db.rival.ask(f"SELECT {call}")
                    check(call, got.error in REFUSALS and "capture" in got.message, got)
        db.rival.join("").run("SELECT pg_advisory_xact_lock(7)")
        return
    forms = [
        "GET_LOCK('Day 7', 0)",
        "GET_LOCK(CONCAT('Day ', @day), 0)",
        "get_lock('day 7', 0)",
        "GET_LOCK('Day 8', 0)",
    ]
    for session in db.twin, db.rival:
        session.run("SET @day = 7")
    db.admin.run("DO GET_LOCK('Day 7', 0)")
    expected = [db.twin.client.run(f"SELECT {form}") for form in forms]
    db.admin.run("DO RELEASE_LOCK('Day 7')")
    db.twin.run("DO RELEASE_LOCK('day 7'), RELEASE_LOCK('Day 8')")
    take, release = "SELECT GET_LOCK('Day 7', 60)", "SELECT RELEASE_LOCK('Day 7')"
    with block(db.waiter):
        with block(db.holder, "BEGIN", take, release, "ROLLBACK", take, release), block(db.rival):
            for form, twins in zip(forms, expected, strict=True):
                got = db.rival.client.run(f"SELECT {form}")
                check_equal(form, (got.rows, got.columns[0][0]), (twins.rows, twins.columns[0][0]))
            prepared = db.rival.client.execute(db.rival.client.prepare("SELECT GET_LOCK(?, ?) AS got"), "Day 7", 0)
            check_equal("with parameters", [int(value) for (value,) in prepared.rows], [0])
            check_equal("in SET", db.rival.run("SET @got = GET_LOCK('Day 7', 0)", "SELECT @got"), ["0"])
            began = time.monotonic()
            check_equal("after its timeout", db.rival.run("SELECT GET_LOCK('Day 7', 1)"), ["0"])
            check("which has passed", time.monotonic() - began >= 1)
            got = db.rival.ask("SELECT GET_LOCK(t.n, 0) FROM (SELECT 'a' AS n) t")
            check("a name from a row", got.error in REFUSALS and "a statement of its own" in got.message, got)
            got = db.rival.ask("DO RELEASE_LOCK('day 7')")
            check("DO", got.error in REFUSALS and "use SELECT" in got.message, got)
            db.rival.run("SELECT RELEASE_LOCK('day 7'), RELEASE_LOCK('Day 8')")
            check_equal("outside", db.rival.join("").run("SELECT GET_LOCK('Day 7', 0)"), ["0"])
            answer = waiting(db.waiter, take)
        check_equal("after the decision", answer.result().values, ["1"])
        check_equal("the session has it too", db.waiter.run(release), ["1"])


def a_lock_in_a_function_or_trigger_is_refused(db: Database) -> None:
    db.admin.run("CREATE TABLE till (id int PRIMARY KEY, n int)", "INSERT INTO till VALUES (1, 0)")
    if db.kind == PG:
        db.admin.run(
            "CREATE FUNCTION by_row() RETURNS int LANGUAGE sql AS 'SELECT n FROM till FOR UPDATE'",
            "CREATE FUNCTION by_name() RETURNS void STABLE LANGUAGE sql AS 'SELECT pg_advisory_xact_lock(1)'",
            "CREATE FUNCTION plain() RETURNS int STABLE LANGUAGE sql AS 'SELECT n FROM till'",
        )
        texts = []
    else:
        function = "CREATE FUNCTION {}() RETURNS int READS SQL DATA BEGIN DECLARE v int; {}; RETURN v; END"
        db.admin.run(
            function.format("by_row", "SELECT n INTO v FROM till FOR UPDATE"),
            function.format("by_share", "SELECT n INTO v FROM till LOCK IN SHARE MODE"),
            function.format("by_name", "SET v = GET_LOCK('f', 0)"),
            function.format("by_callee", "SELECT n INTO v FROM till; SET v = by_name()"),
            function.format("plain", "SELECT n INTO v FROM till /* not FOR UPDATE */"),
            "CREATE VIEW locker AS SELECT by_row() AS n",
            "CREATE TABLE hooked (id int PRIMARY KEY, n int)",
            "INSERT INTO hooked VALUES (1, 0)",
            "CREATE TRIGGER named BEFORE INSERT ON hooked FOR EACH ROW SET NEW.n = GET_LOCK('f', 0)",
            "CREATE TRIGGER locking BEFORE UPDATE ON hooked FOR EACH ROW SET NEW.n = (SELECT n FROM till FOR UPDATE)",
        )
        texts = ["SELECT by_share()", "SELECT by_callee()", "SELECT n FROM locker", "UPDATE till SET n = by_name()"]
        texts += ["INSERT INTO hooked VALUES (2, 0)", "UPDATE hooked SET n = 1"]
    with block(db.rival):
        for text in "SELECT by_row()", "SELECT by_name()", *texts:
            got = db.rival.ask(text)
            check(text, got.error in REFUSALS and "trust" in got.message, got)
        check_equal("a function without a lock", db.rival.run("SELECT plain()"), ["0"])
    check_equal("outside", db.rival.join("").run("SELECT by_row()"), ["0"])


def a_scan_waits_only_for_rows_that_it_may_use(db: Database) -> None:
    """Each read whose answer the change alters must be a conflict. Those that are listed beside it must be none."""
    if db.kind == PG:
        return
    db.admin.run(
        "CREATE TABLE item (id int PRIMARY KEY, price int, kind int)",
        "CREATE TABLE trade (id int PRIMARY KEY, buyer bigint, item int, name varchar(9), tag binary(2), n int)",
        "INSERT INTO item VALUES (1, 10, 0), (2, 20, 0)",
        "INSERT INTO trade VALUES (1, 7, 1, 'Rene', 'a', 1), (2, 8, 2, 'Zoe', x'ff01', 1)",
        "CREATE VIEW sold AS SELECT * FROM trade",
        "CREATE FUNCTION total() RETURNS int READS SQL DATA RETURN (SELECT SUM(n) FROM trade)",
    )
    own = [
        "SELECT SUM(n) FROM trade WHERE buyer = 7",
        "SELECT SUM(n) FROM trade WHERE buyer IN ('07', 9) AND n = 1",
        "SELECT SUM(n) FROM trade s WHERE s.name = 'RENE'",
        "SELECT SUM(n) FROM trade WHERE tag = x'6100'",
        "SELECT n FROM trade WHERE buyer = 7 FOR UPDATE",
        "SELECT i.price FROM trade s LEFT JOIN item i ON i.id = s.item WHERE s.id = 1",
        "SELECT SUM(i.price) FROM trade s JOIN item i ON s.item = i.id WHERE s.buyer = 7 AND i.kind = 0",
        "SELECT SUM(i.price) FROM item i JOIN trade s ON s.item = i.id WHERE s.buyer = 7",
        "SELECT i.price FROM (SELECT s.item AS x FROM trade s WHERE id = 1 LIMIT 1) d LEFT JOIN item i ON d.x = i.id",
        "SELECT price FROM item WHERE id IN (SELECT DISTINCT item FROM trade WHERE buyer = 7) FOR UPDATE",
        "SELECT i.price FROM trade s JOIN item i ON i.id = s.item WHERE s.id = 1 FOR UPDATE",
        "SELECT (SELECT COUNT(*) FROM trade s WHERE s.item = i.id) FROM item i WHERE i.id = 1 AND price > 0",
        "SELECT SUM(price + s.n) FROM trade t LEFT JOIN (trade s JOIN item i ON i.id = s.item) ON t.id = s.id WHERE t.id = 1",
        "SELECT SUM(price + n) FROM ((trade s JOIN item i ON i.id = s.item)) WHERE buyer = 7",
    ]
    others = [
        "SELECT SUM(n) FROM trade",
        "SELECT SUM(n) FROM trade WHERE buyer > 7",
        "SELECT SUM(n) FROM trade WHERE buyer = 7 OR item = 2",
        "SELECT SUM(n) FROM trade WHERE buyer IN (7, 4 + 4)",
        "SELECT SUM(n) FROM trade WHERE id IN (1, 1 + 1)",
        "SELECT SUM(n) FROM trade WHERE buyer = 8.0",
        "SELECT SUM(n) FROM trade WHERE name = 'zoé'",
        "SELECT SUM(n) FROM trade WHERE name = 0",
        "SELECT SUM(n) FROM trade WHERE tag = x'ff01'",
        "SELECT SUM(n) FROM sold",
        "SELECT total()",
        "SELECT SUM(n) FROM item i RIGHT JOIN trade s ON s.buyer = 7 AND s.item = i.id",
        "SELECT SUM(price) FROM item i LEFT JOIN trade s ON i.id = 1 AND s.id = 1",
        "SELECT SUM(price) FROM item i LEFT JOIN trade s ON s.item = i.id AND s.buyer = 7",
        "SELECT i.price FROM (SELECT item + 1 AS item FROM trade s WHERE id = 1) s JOIN item i ON s.item = i.id",
        "SELECT SUM(price + n) FROM (SELECT 1) x RIGHT JOIN (trade s JOIN item i ON i.id = s.item) ON s.buyer = 7",
        "SELECT SUM(price + n) FROM (trade s JOIN item i ON i.id = s.item) LEFT JOIN (SELECT 1) x ON s.buyer = 7",
        "SELECT SUM(m) FROM (SELECT SUM(n) m, 7 buyer FROM (trade)) s WHERE buyer = 7",
        "SELECT SUM(price) FROM item WHERE id NOT IN (SELECT item FROM trade WHERE buyer = 7)",
        "SELECT SUM(price) FROM item WHERE id IN (SELECT item FROM trade WHERE buyer = 7 UNION SELECT 2)",
    ]
    changes = {
        "UPDATE trade SET n = 5 WHERE id = 2": own,
        "DELETE FROM trade WHERE id = 2": own,
        "UPDATE item SET price = 0 WHERE id = 2": own + others[:11],
        "INSERT INTO trade VALUES (3, 7, 1, 'René', 'a', 1)": [],
        "UPDATE trade SET buyer = 8, item = 2, name = 'x', tag = 'b' WHERE id = 1": [],
        "UPDATE item SET price = 0 WHERE id = 1": own[:5],
    }
    before = {read: db.admin.run(read) for read in own + others}
    for (change, unaffected), level in itertools.product(changes.items(), [None, "REPEATABLE READ", "READ COMMITTED"]):
        # A connection that has once been below REPEATABLE READ is treated as one that may be.
        reader = Session(MY, instant.dsn[MY])
        reader.run(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}" if level else "SELECT 1")
        with block(db.holder, change) as holder, block(reader):
            for read, committed in before.items():
                got, what = reader.transact(read, bool(level)), f"{read} beside {change}, {level}"
                if read in unaffected or (db.admin.run(read) == committed and not got.error):
                    check_equal(what, got, (None, "", committed))
                else:
                    check(what, got.error in CONFLICTS and holder in got.message, got)
    with block(db.holder, "SELECT n FROM trade WHERE id = 1 FOR UPDATE"), block(db.rival):
        check_equal("beside a lock without a change", db.rival.run(others[0]), before[others[0]])
    with block(db.holder, "BEGIN", "UPDATE item SET price = 0", "UPDATE trade SET n = 0", "COMMIT"), block(db.rival):
        for table, column in ("trade", "n"), ("item", "price"):
            got = db.rival.ask(f"SELECT SUM({column}) FROM {table}")
            check("the conflict names a row of the table", f".{table}(" in got.message, got)
    if db.is_mariadb:
        first, second = (f"{n}23e4567-e89b-12d3-a456-426655440000" for n in "12")
        db.admin.run("CREATE TABLE bonus (id int PRIMARY KEY, owner uuid)")
        with block(db.holder, f"INSERT INTO bonus VALUES (1, '{first}')"), block(db.rival):
            count, digits = "SELECT COUNT(*) FROM bonus WHERE owner = ", first.replace("-", "").upper()
            check_equal("another UUID", db.rival.run(f"{count}'{second}'"), ["0"])
            for same in f"'{first}'", f"'{digits}'", f"x'{digits}'":
                check(same, db.rival.ask(count + same).error in CONFLICTS)
    with block(db.holder, "DELETE FROM trade WHERE id = 1"), block(db.rival):
        for write in "UPDATE trade SET n = 2 WHERE buyer = 7", "INSERT INTO item SELECT 3, COUNT(*), 0 FROM trade":
            for is_explicit in False, True:
                check(write, db.rival.transact(write, is_explicit).error in CONFLICTS)
    with block(db.waiter):
        with block(db.holder, "UPDATE trade SET n = 9"):
            answer = waiting(db.waiter, own[0])
        check_equal("after a rollback", answer.result().values, ["1"])
    with block(db.waiter):
        with block(db.holder, "UPDATE trade SET n = n - 1 WHERE id = 1", decision="commit"):
            answer = waiting(db.waiter, others[0])
            db.holder.run("UPDATE trade SET n = n + 1 WHERE id = 2")
        check_equal("never the state between two branches", answer.result().values, ["2"])


def a_scan_is_narrowed_by_ranges_and_columns(db: Database) -> None:
    """The server's own answers are the oracle, as above. Each change also lists reads that must not wait."""
    if db.kind == PG:
        return
    db.admin.run(
        "CREATE TABLE stay (id int PRIMARY KEY, n int, big bigint, fee decimal(30, 20), day date, at datetime(6),"
        " seen timestamp NULL, `No``te` text, twice int AS (2 * n))",
        "INSERT INTO stay (id, n, big, fee, day, at, seen) VALUES"
        " (1, -5, 1, 4.99999999999999999999, '2027-01-31', '2027-02-01 00:00:00', '2027-01-01 00:00:00'),"
        " (2, 50, 9007199254740993, 70, '2027-06-01', '2027-06-01 12:00:00', '2027-06-01 00:00:00')",
    )
    first = [
        "n < 0",
        "-5 >= n",
        "n BETWEEN -5 AND 5 AND id > 0",
        "n <= -4.5",
        "big < '2'",
        "fee < 5",
        "fee BETWEEN '5' AND 6e0 AND fee < 9",
        "fee IN (1, 4.99999999999999999999)",
        "day = '2027-01-31'",
        "day <= DATE '2027-02-01'",
        "day BETWEEN '2027-01-31 00:00:00' AND '2027-01-31 23:59:59.999999'",
        "at <= '2027-01-31 23:59:59.999999999'",
        "at >= '2027-02-01' AND at < '2027-02-02'",
    ]
    second = ["n >= 50", "big = 9007199254740993", "big > 9007199254740992", "fee > 69.5", "at > '2027-03-01'"]
    unclear = [
        "n BETWEEN 40 AND 60 IS FALSE",
        "n NOT BETWEEN 40 AND 60",
        "n BETWEEN 40 AND 60 = 0",
        "NOT n > 0",
        "n > 0 IS FALSE",
        "n > 0 OR id = 1",
        "n <> 50",
        "n > 3 - 9",
        "day < 20270201",
        "day < '2027-2-1'",
        "at > '2027-02-01 05:00:00+09:00'",
        "seen < '2027-02-01'",
    ]
    first, second, unclear = ([f"SELECT COUNT(*) FROM stay WHERE {c}" for c in cs] for cs in (first, second, unclear))
    columns = [
        "SELECT SUM(n) FROM stay",
        "SELECT SUM(twice) FROM stay",
        "SELECT MAX(s.`no``TE`) FROM stay s",
        "SELECT MAX(`No``te`) FROM (SELECT * FROM stay) s",
        "SELECT COUNT(*) FROM stay NATURAL JOIN (SELECT 50 n) s",
        "SELECT SUM(_rowid) FROM stay",
    ]
    changes = {
        "DELETE FROM stay WHERE id = 1": second,
        "DELETE FROM stay WHERE id = 2": first,
        "UPDATE stay SET n = 7, big = 7, fee = 20, day = '2027-03-01', at = '2027-02-15' WHERE id = 1": second,
        "UPDATE stay SET n = -5, big = 1, fee = 1, day = '2027-01-31', at = '2027-02-01' WHERE id = 2": [],
        "INSERT IGNORE INTO stay (id, day, at) VALUES (3, '0000-00-00', '1900-01-01')": second,
        "UPDATE stay SET `No``te` = 'x'": first + second + unclear + columns[:1],
        "UPDATE stay SET n = 1": columns[2:3],
    }
    before = {read: db.admin.run(read) for read in first + second + unclear + columns}
    for change, unaffected in changes.items():
        with block(db.holder, change) as holder, block(reader := Session(MY, instant.dsn[MY])):
            for read, committed in before.items():
                got = reader.ask(read)
                if read in unaffected or (db.admin.run(read) == committed and not got.error):
                    check_equal(f"{read} beside {change}", got, (None, "", committed))
                else:
                    check(f"{read} beside {change}", got.error in CONFLICTS and holder in got.message, got)


def a_join_with_a_quiet_table_takes_no_further_query(db: Database) -> None:
    if db.kind == PG:
        return
    db.admin.run(
        "CREATE TABLE ware (id int PRIMARY KEY, price int, stock int)",
        "CREATE TABLE basket (id int PRIMARY KEY, token varchar(9) UNIQUE, ware int)",
        "INSERT INTO ware VALUES (1, 10, 5), (2, 20, 5)",
        "INSERT INTO basket VALUES (1, 'a', 1)",
    )
    read = "SELECT w.price FROM basket b JOIN ware w ON w.id = b.ware WHERE b.token = 'a'"

    def count_lookups(reader: Session) -> int:
        def executed() -> int:
            return int(reader.client.query("SHOW SESSION STATUS LIKE 'Com_stmt_execute'").rows[0][1])

        before = executed()
        check_equal(read, reader.run(read), ["10"])
        return executed() - before

    for change, is_quiet in ("UPDATE ware SET stock = 4", True), ("UPDATE ware SET price = 0 WHERE id = 2", False):
        with block(db.holder, change), block(reader := Session(MY, instant.dsn[MY])):
            # The others may also have checked the catalog.
            check_equal(f"none beside {change}", min(count_lookups(reader) for _ in range(5)) == 0, is_quiet)


def connections_share_the_description_of_a_table_that_is_only_read(db: Database) -> None:
    if db.kind == PG:
        return
    db.admin.run("CREATE TABLE region (id int PRIMARY KEY, n int)", "INSERT INTO region VALUES (1, 1)")

    def count_catalog_reads() -> int:
        with block(reader := Session(MY, instant.dsn[MY]), "SELECT SUM(n) FROM region"):
            status = reader.client.query("SHOW SESSION STATUS WHERE Variable_name IN ('Com_select', 'Com_show_fields')")
        return sum(int(row[1]) for row in status.rows)

    first, second = count_catalog_reads(), count_catalog_reads()
    check("the second connection asks less", second < first, (first, second))
    db.admin.run("ALTER TABLE region ADD twice int AS (2 * n)")
    with block(db.holder, "UPDATE region SET n = 2"), block(reader := Session(MY, instant.dsn[MY])):
        check("a new one sees DDL at once", reader.ask("SELECT SUM(twice) FROM region").error in CONFLICTS)


def no_kind_of_read_shows_an_undecided_row(db: Database) -> None:
    """Each change is rolled back, so each read must give what it gave before, or a conflict."""
    if db.kind == PG:
        return
    home = db.admin.run("SELECT DATABASE()")[0]
    db.admin.run(
        "CREATE DATABASE annex",
        "CREATE TABLE annex.rate (id int PRIMARY KEY, n int)",
        "CREATE TABLE memo (code int, n int)",
        "CREATE TABLE part (id int PRIMARY KEY, no varchar(9) UNIQUE, n int)",
        "CREATE TABLE priced (id int PRIMARY KEY, n int)",
        "CREATE TABLE quiet (id int PRIMARY KEY)",
        "INSERT INTO annex.rate VALUES (1, 1)",
        "INSERT INTO part VALUES (1, '07', 1), (2, NULL, 1)",
        "CREATE VIEW rates AS SELECT r.n FROM (quiet q RIGHT JOIN annex.rate r ON q.id = r.id)",
        "CREATE FUNCTION rate() RETURNS int READS SQL DATA RETURN (SELECT SUM(r.n) FROM (SELECT 1) x, rates r)",
        f"CREATE FUNCTION tally() RETURNS int READS SQL DATA RETURN `{home}`.rate()",
        "CREATE TRIGGER price BEFORE INSERT ON priced FOR EACH ROW SET NEW.n = (SELECT n FROM part WHERE id = 1)",
    )
    reads = {
        "UPDATE annex.rate SET n = 2": ["SELECT n FROM rates", "SELECT rate()", "SELECT tally()", "SET @n = rate()"],
        "INSERT INTO memo VALUES (1, 1)": ["SELECT COUNT(*) FROM memo", "SELECT n FROM memo WHERE code = 1"],
        "UPDATE part SET n = 2": [
            "SET @n = (SELECT n FROM part WHERE id = 1)",
            "SELECT n FROM part WHERE no = 7",
            "SELECT n FROM part WHERE no IS NULL",
            "CREATE TEMPORARY TABLE copied SELECT * FROM part",
            "INSERT INTO priced VALUES (1, 0)",
            "INSERT INTO memo VALUES (2, (SELECT MAX(n) FROM part))",
        ],
    }
    for change, texts in reads.items():
        reader = Session(MY, instant.dsn[MY])
        with block(db.holder, change) as holder, block(reader):
            for text, is_explicit in itertools.product(itertools.chain(*reads.values()), [False, True]):
                got = reader.transact(text, is_explicit)
                if text in texts:
                    check(f"{text} beside {change}", got.error in CONFLICTS and holder in got.message, got)
                else:
                    check(f"{text} beside {change}", got.error in (None, 1062), got)
                reader.run("DROP TEMPORARY TABLE IF EXISTS copied")
    with block(reader := Session(MY, instant.dsn[MY]), "USE annex", "SELECT n FROM rate", "SELECT n FROM annex.rate"):
        got = reader.ask(f"SELECT n FROM `{home}`.part")
        check(
            "from a database that the proxy does not serve", got.error in REFUSALS and "select one" in got.message, got
        )
    with block(db.holder, "UPDATE part SET n = 2 WHERE id = 1") as holder:
        db.admin.run("ALTER TABLE part ADD shelf int DEFAULT 4")
        with block(reader := Session(MY, instant.dsn[MY])):
            got = reader.ask("SELECT SUM(n) FROM part WHERE shelf = 4")
            check("by a column that is newer than the change", holder in got.message, got)


def no_read_of_postgresql_shows_an_undecided_row(db: Database) -> None:
    """at_treatyd_test has the conditions. These are the relations, and the ways to send a read."""
    if db.kind == MY:
        return
    first, second = "00000000-0000-0000-0000-00000000000a", "00000000-0000-0000-0000-00000000000b"
    db.admin.run(
        "CREATE TABLE fee (id uuid PRIMARY KEY, n int) PARTITION BY HASH (id)",
        "CREATE TABLE all_fees PARTITION OF fee FOR VALUES WITH (MODULUS 1, REMAINDER 0)",
        "CREATE TABLE thing (n int)",
        "CREATE TABLE word (id text PRIMARY KEY) INHERITS (thing)",
        "CREATE TABLE heap (code int, n int)",
        f"INSERT INTO fee VALUES ('{first}', 1), ('{second}', 2)",
        "INSERT INTO word VALUES (1, 'ä'), (2, 'ö')",
    )
    total = "SELECT sum(n) FROM fee"
    db.rival.join("").run("PREPARE by_word (text) AS SELECT n FROM word WHERE id = $1")
    changes = (
        f"UPDATE fee SET n = 9 WHERE id = '{first}'",
        "DELETE FROM word WHERE n = 1",
        "INSERT INTO heap VALUES (1, 1)",
    )
    with block(db.holder, *changes) as holder, block(db.rival):
        for text, is_explicit in itertools.product(
            [
                f"SELECT n FROM fee WHERE id = '{first.upper().replace('-', '')}'::uuid",
                "SELECT sum(n) FROM all_fees",
                "SELECT sum(n) FROM thing",
                "SELECT n FROM heap WHERE code = 1",
                "EXECUTE by_word('ä')",
                "COPY word TO STDOUT",
                f"DECLARE fees CURSOR WITH HOLD FOR {total}",
                f"SELECT 1; {total}",
            ],
            [True, False],
        ):
            got = db.rival.transact(text, is_explicit)
            check(text, got.error in CONFLICTS and holder in got.message, got)
        check_equal("another text key", db.rival.run("EXECUTE by_word('ö')"), ["2"])
        for ids, error in (f"{{{second}}}", None), (f'{{{second},"{first}"}}', "40001"):
            replies = db.rival.client.send(pg_wire.run(f"{total} WHERE id = ANY ($1)", ids) * 2 + pg_wire.SYNC)
            check_equal(ids, (pg_wire.error(replies), pg_wire.column(replies)), (error, [] if error else ["2", "2"]))
        check_equal("an opt-out", db.rival.run("BEGIN", "SET LOCAL treaty.reads = 'undecided'", total), ["11"])
        db.rival.run("COMMIT")
        check_equal("ends with its local transaction", db.rival.transact(total, True).error, "40001")

    db.admin.run(
        "CREATE TABLE payer (id int PRIMARY KEY)",
        "CREATE TABLE paid (id int PRIMARY KEY, payer int REFERENCES payer)",
        "INSERT INTO payer VALUES (1)",
    )
    orphan, removal = "INSERT INTO paid VALUES (1, 1)", "DELETE FROM payer WHERE id = 1"
    for change, text in itertools.permutations([orphan, removal]):
        with block(db.holder, change) as holder, block(db.rival):
            for is_explicit in False, True:
                got = db.rival.transact(text, is_explicit)
                check(f"{text} beside {change}", got.error in CONFLICTS and holder in got.message, got)
    with block(db.rival):
        check_equal("a decided error", db.rival.ask("INSERT INTO paid VALUES (1, 2)").error, "23503")

    # The snapshot is older than the xid, and has a change that is undone before the read.
    for level, answer in ("READ COMMITTED", (None, ["3"])), ("REPEATABLE READ", ("40001", [])):
        with block(db.holder, changes[0]):
            db.rival.join("").run(f"BEGIN ISOLATION LEVEL {level}", "SELECT 1")
        with block(db.rival):
            got = db.rival.ask(total)
            db.rival.run("ROLLBACK")
        check_equal(level, (got.error, got.values), answer)


def a_scan_of_a_busy_table_does_not_starve(db: Database) -> None:
    """Checkouts overlap all the time. Each adds 1 to a row and takes it off again, or is declined in between."""
    db.admin.run(
        "CREATE TABLE drawer (id int PRIMARY KEY, n int)",
        "CREATE TABLE report (id serial PRIMARY KEY)",
        "INSERT INTO drawer VALUES (0, 0), (1, 0), (2, 0), (3, 0)",
    )
    is_over = threading.Event()

    def sell(till: int) -> None:
        session = Session(db.kind, patient.dsn[db.kind])
        time.sleep(till * 0.05)
        for n in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count(till)):
            with block(
                session, f"UPDATE drawer SET n = 1 WHERE id = {till}", decision="commit" if n % 4 else "rollback"
            ):
                time.sleep(0.2)
                if n % 4:
                    session.run(f"UPDATE drawer SET n = 0 WHERE id = {till}")

    def attempt(*before: str) -> list[str] | None:
        with block(db.waiter, *before):
            got = db.waiter.ask("SELECT SUM(n) FROM drawer")
            check("only a conflict may fail it", got.error in (None, *CONFLICTS), got)
            db.waiter.run("ROLLBACK")
        return None if got.error else got.values

    with ThreadPoolExecutor(4) as tills:
        sellers = [tills.submit(sell, till) for till in range(4)]
        try:
            for before in [], ["BEGIN"], ["BEGIN", "INSERT INTO report VALUES (DEFAULT)"]:
                time.sleep(0.3)
                # As `retry` does.
                sums = (time.sleep(0.02 * n * n) or attempt(*before) for n in range(10))
                check_equal(f"the sum after {before}", next(filter(None, sums), None), ["0"])
        finally:
            is_over.set()
        for seller in sellers:
            seller.result()


CASES = [
    a_scan_waits_only_for_rows_that_it_may_use,
    a_scan_is_narrowed_by_ranges_and_columns,
    a_join_with_a_quiet_table_takes_no_further_query,
    connections_share_the_description_of_a_table_that_is_only_read,
    no_kind_of_read_shows_an_undecided_row,
    no_read_of_postgresql_shows_an_undecided_row,
    a_scan_of_a_busy_table_does_not_starve,
    a_locked_parent_keeps_new_children_out,
    a_derived_table_locks_the_rows_that_it_returns,
    nowait_fails_as_on_the_server,
    skip_locked_passes_many_held_rows,
    a_duplicate_of_an_undecided_row_is_a_conflict,
    an_error_of_an_undecided_value_is_a_conflict,
    a_foreign_key_waits_for_the_other_table,
    a_foreign_key_with_unknown_values_waits_for_all_holders,
    a_named_lock_lasts_until_the_decision,
    a_lock_in_a_function_or_trigger_is_refused,
]
databases = [Database(kind) for kind in KINDS]
for case in select_cases(CASES, sys.argv[5:]):
    for database in databases:
        print(case.__name__, database.kind, flush=True)
        case(database)
