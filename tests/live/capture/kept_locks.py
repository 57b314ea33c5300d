#!/usr/bin/env python3
"""The rows of a locking read stay locked until the decision.

usage: kept_locks.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The rules run in each way: under capture and with the parser, through the proxy and in libtreaty, and on MySQL.
The oracle is a rival, which gets a conflict for exactly the rows that the statement has returned.
tests/clients/lock_cases.py has the packages.
"""

import sys
import threading
import time
from contextlib import closing, contextmanager
from queue import SimpleQueue
from types import SimpleNamespace

from capture_world import NATIVE, CaptureWorld, Library, Session, check, check_equal, threads, until
from fixture import select_cases
from mysql_wire import Client
from proxy_world import KINDS, with_port

SCHEMA = [
    "CREATE TABLE customer (id int PRIMARY KEY, credit int)",
    "CREATE TABLE card (id int PRIMARY KEY, customer int, FOREIGN KEY (customer) REFERENCES customer (id))",
    "CREATE TABLE job (id int PRIMARY KEY, state varchar(9))",
    "CREATE TABLE orders (id int PRIMARY KEY, customer int, total int)",
    "CREATE TABLE barrier (trans_type varchar(9), gid varchar(128), branch_id varchar(9), op varchar(9),"
    " barrier_id varchar(9), PRIMARY KEY (gid, op))",
]
ROWS = [
    *(f"DELETE FROM {table}" for table in ("card", "customer", "job", "orders")),
    "INSERT INTO customer VALUES (1, 100), (2, 100), (3, 100)",
    "INSERT INTO job VALUES (1, 'new'), (2, 'new')",
]
CONFLICT = "40001"
LOCK = "SELECT credit FROM customer WHERE id = 1 FOR UPDATE"
WRITE = "UPDATE customer SET credit = credit + 1 WHERE id = 1"


class Conflict(Exception):
    pass


class Declined(Exception):
    pass


class MySession(Client):
    def attempt(self, text):
        result = self.query(text)
        rows = "\n".join("|".join(row) for row in result.rows)
        return SimpleNamespace(state=result.sqlstate, rows=rows, error=result.error and {"M": result.message})


def run(session, *texts):
    """Returns the rows of the last text that has any."""
    rows = ""
    for text in texts:
        answer = session.attempt(text)
        if answer.state in (CONFLICT, "40P01"):
            if text != "COMMIT":
                session.attempt("ROLLBACK")
            raise Conflict(answer.error["M"])
        check(text, not answer.error, answer.error)
        rows = answer.rows or rows
    return rows


class Way:
    """A database with a patient and a hasty proxy. Rivals use those, and holders the way's own client."""

    def __init__(self, w, name, dsn, db=None):
        self.w, self.name, self.db, self.dsn = w, name, db, dsn
        self.is_mysql = dsn.startswith("mysql")
        self.open = MySession if self.is_mysql else Session
        self.admin = db.root if db else self.open(dsn)
        self.share = "LOCK IN SHARE MODE" if self.is_mysql else "FOR SHARE"
        self.in_library, self.libraries = False, SimpleQueue()
        for _ in range(2 if db else 0):
            self.libraries.put(Library(db))
        self.patient, self.hasty = self.proxy(), self.proxy("--lock-wait=30ms")

    def proxy(self, *options):
        proxy = self.w.proxy(*options, databases=[self.dsn])
        return with_port(self.dsn, *proxy.ports.values())

    @contextmanager
    def joined(self, xid, dsn=None):
        if self.in_library and not dsn:
            library = self.libraries.get()
            library.join(xid)
            try:
                yield library
            finally:
                self.libraries.put(library)
        else:
            with closing(self.open(dsn or self.patient)) as session:
                run(session, f"SET treaty_xid = '{xid}'")
                yield session

    def visit(self, xid, *texts, dsn=None):
        """One local transaction."""
        with self.joined(xid, dsn) as session:
            return run(session, "BEGIN", *texts, "COMMIT")

    def hold(self, *texts):
        xid = self.w.begin()
        self.visit(xid, *texts)
        return xid

    def conflicts(self, *texts):
        xid = self.w.begin()
        try:
            self.visit(xid, *texts, dsn=self.hasty)
            return False
        except Conflict:
            return True
        finally:
            self.w.finish(xid, "rollback")

    def end(self, xid, decision="commit"):
        self.w.finish(xid, decision)


def in_every_way(rule):
    def test(ways):
        for way in ways:
            for in_library in (False, True)[: 1 if way.is_mysql else 2]:
                way.in_library = in_library
                print("  ", way.name, "in libtreaty" * way.in_library, flush=True)
                run(way.admin, *ROWS)
                rule(way)
        ways[0].in_library = False
        until("no lock is left", lambda: ways[0].db.undecided() == 0)

    return test


@in_every_way
def test_a_kept_lock_stops_only_writers_and_lockers_of_its_row(way):
    share = f"SELECT credit FROM customer WHERE id = 1 {way.share}"
    upsert = "INSERT IGNORE INTO" if way.is_mysql else "INSERT INTO"
    passing = [
        "SELECT credit FROM customer WHERE id = 1",
        "SELECT sum(credit) FROM customer",
        "SELECT credit FROM customer WHERE id = 2 FOR UPDATE",
        "UPDATE customer SET credit = 5 WHERE id = 2",
        "INSERT INTO card VALUES (3, 2)",
        *[f"{upsert} customer VALUES (1, 0) ON CONFLICT DO NOTHING"] * (way.name == "capture"),
    ]
    for lock, decision in (LOCK, "commit"), (share, "rollback"):
        holder = way.hold(lock)
        rivals = [WRITE, "DELETE FROM customer WHERE id = 1", LOCK, share, *passing]
        check_equal(
            f"the rivals of {lock}",
            [text for text in rivals if way.conflicts(text)],
            rivals[: 4 if lock == LOCK else 3],
        )
        way.end(holder, decision)
        check("the row is free after the decision", not way.conflicts(WRITE))
    holder = way.hold("INSERT INTO card VALUES (2, 3)")
    check("a foreign key's check keeps no lock", not way.conflicts("UPDATE customer SET credit = 1 WHERE id = 3"))
    way.end(holder, "rollback")


@in_every_way
def test_only_for_update_keeps_new_children_out(way):
    run(way.admin, "INSERT INTO card VALUES (9, 2)")
    children = ["INSERT INTO card VALUES (1, 1)", "UPDATE card SET customer = 1 WHERE id = 9"]
    read = LOCK.removesuffix("FOR UPDATE")
    weaker = [[read + way.share], [WRITE], *[[read + "FOR NO KEY UPDATE"]] * (not way.is_mysql)]
    for texts in [LOCK], [LOCK, WRITE], [WRITE, LOCK], *weaker:
        holder = way.hold(*texts)
        expected = LOCK in texts
        check_equal(f"the children beside {texts}", [way.conflicts(text) for text in children], [expected] * 2)
        way.visit(holder, "INSERT INTO card VALUES (2, 1)")
        way.end(holder, "rollback")
        check("a child after the decision", not way.conflicts(children[0]))


@in_every_way
def test_a_lock_is_kept_in_autocommit_and_beside_writes_but_not_after_a_local_rollback(way):
    other = "UPDATE customer SET credit = 7 WHERE id = 2"
    for texts, is_kept in (
        ([LOCK], True),
        (["BEGIN", LOCK, other, "COMMIT"], True),
        (["BEGIN", LOCK, WRITE, "COMMIT"], True),
        (["BEGIN", LOCK, "ROLLBACK"], False),
        (["BEGIN", "SAVEPOINT s", LOCK, "ROLLBACK TO s", other, "COMMIT"], way.is_mysql),  # as the server does
    ):
        xid = way.w.begin()
        with way.joined(xid) as session:
            run(session, *texts)
        check_equal(f"whether {texts} keeps the lock", way.conflicts(WRITE), is_kept)
        way.end(xid, "rollback")
        check_equal("the credits", run(way.admin, "SELECT sum(credit) FROM customer"), "300")


@in_every_way
def test_a_local_transaction_that_only_locks_commits_after_the_decision(way):
    xid = way.w.begin()
    with way.joined(xid) as session:
        run(session, "BEGIN", LOCK)
        way.end(xid)
        run(session, "COMMIT")
    check("the row is free", not way.conflicts(WRITE))


@in_every_way
def test_the_holders_rollback_fails_no_waiter(way):
    for text in WRITE, LOCK:
        holder, waiter = way.hold(LOCK, "UPDATE customer SET credit = 7 WHERE id = 2"), way.w.begin()
        with way.joined(waiter, way.patient) as session:
            # With the parser, an explicit local transaction waits only briefly.
            waiting = threads.submit(run, session, *(["BEGIN", text, "COMMIT"] if way.name == "capture" else [text]))
            time.sleep(0.15)
            check(f"{text} waits", not waiting.done())
            way.end(holder, "rollback")
            waiting.result()
        way.end(waiter)
    check_equal("the credits", run(way.admin, "SELECT credit FROM customer ORDER BY id"), "101\n100\n100")


def test_the_holders_own_outside_write_or_try_is_refused(ways):
    for way in ways:
        run(way.admin, *ROWS)
        holder = way.hold(LOCK)
        for comment, *texts in (
            (f"/* outside {holder} */",),
            (f"/* outside {holder} */", "BEGIN"),
            (
                "",
                "BEGIN",
                f"INSERT INTO barrier (trans_type, gid, branch_id, op, barrier_id) VALUES ('tcc', '{holder}', '1', 'try', '01')",
            ),
        ):
            with closing(way.open(way.patient)) as session:
                run(session, f"SET treaty_xid = '' {comment}", *texts)
                answer = session.attempt(WRITE)
                check(
                    f"{way.name}: the write after {comment} {texts} names its cause, and is no conflict",
                    answer.state != CONFLICT and "own outside block or" in answer.error["M"],
                    answer.error,
                )
        with closing(way.open(way.patient)) as job:
            waiting = threads.submit(run, job, "SET treaty_xid = '' /* outside another:1:1 */", WRITE)
            time.sleep(0.7)
            way.end(holder)
            waiting.result()
    library, holder = ways[0].libraries.get(), ways[0].hold(LOCK)
    library.join(holder)
    answer = library.attempt("OUTSIDE " + WRITE)
    check("treaty_outside() in the holder", "own outside block" in answer.error["M"], answer.error)
    ways[0].libraries.put(library)
    ways[0].end(holder)


# Programs that are right in one database. The first request pauses until the second has met it, or has ended.


def lock_then_later_write(visit, n, pause, way):
    if int(visit(LOCK)) < 70:
        raise Declined
    pause()
    visit(f"INSERT INTO orders VALUES ({n}, 1, 70)")
    visit("UPDATE customer SET credit = credit - 70 WHERE id = 1")


def lock_parent_in_other_service(visit, n, pause, way):
    visit(LOCK)
    if int(visit("SELECT coalesce(sum(total), 0) FROM orders WHERE customer = 1")) + 70 > 100:
        raise Declined
    pause()
    visit(f"INSERT INTO orders VALUES ({n}, 1, 70)")


def share_lock_as_foreign_key(visit, n, pause, way):
    if n == 1:
        if not visit(f"SELECT id FROM customer WHERE id = 1 {way.share}"):
            raise Declined
        pause()
        visit("INSERT INTO orders VALUES (1, 1, 70)")
    else:
        visit("DELETE FROM customer WHERE id = 1")
        if visit("SELECT id FROM orders WHERE customer = 1"):
            raise Declined


def skip_locked_claim(visit, n, pause, way):
    job = visit("SELECT id FROM job WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED")
    pause()
    visit(f"INSERT INTO orders VALUES ({n}, 1, {job})")
    visit(f"UPDATE job SET state = 'done' WHERE id = {job}")


def play(way, program):
    paused, met = threading.Event(), threading.Event()

    def request(n):
        for _ in range(10):
            xid = way.w.begin()
            try:
                program(
                    lambda *texts, xid=xid: way.visit(xid, *texts),
                    n,
                    lambda: n == 1 and (paused.set(), met.wait(0.3)),
                    way,
                )
                return way.end(xid)
            except Declined:
                return way.end(xid, "rollback")
            except Conflict:
                way.end(xid, "rollback")
            finally:
                (paused if n == 1 else met).set()
        raise AssertionError(f"request {n} has given up")

    first = threads.submit(request, 1)
    paused.wait()
    request(2)
    first.result()
    return [
        run(way.admin, text).split()
        for text in ("SELECT credit FROM customer WHERE id = 1", "SELECT total FROM orders ORDER BY total")
    ]


@in_every_way
def test_programs_end_as_in_one_database(way):
    for program, credit, orders in (
        (lock_then_later_write, "30", ["70"]),
        (lock_parent_in_other_service, "100", ["70"]),
        (share_lock_as_foreign_key, "100", ["70"]),
        (skip_locked_claim, "100", ["1", "2"]),
    ):
        run(way.admin, *ROWS)
        check_equal(program.__name__, play(way, program), [[credit], orders])


# Capture finds the rows by the statement's plan.

LARGE = """
CREATE TABLE item (id int PRIMARY KEY, kind int, email text, state text, due int);
INSERT INTO item SELECT n, n % 5000, 'User' || n, CASE WHEN n % 2 = 0 THEN 'new' ELSE 'done' END, -n FROM generate_series(1, 20000) n;
CREATE INDEX ON item (kind); CREATE INDEX ON item (lower(email)); CREATE INDEX ON item (due) WHERE state = 'new';
CREATE TABLE line (id int PRIMARY KEY, cart int, item int); CREATE INDEX ON line (cart);
INSERT INTO line SELECT n, n / 2, n + 7 FROM generate_series(1, 10000) n;
CREATE TABLE parted (id int PRIMARY KEY, n int) PARTITION BY HASH (id);
CREATE TABLE part0 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE part1 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO parted SELECT n, n FROM generate_series(1, 10000) n;
CREATE TABLE "Odd One" ("Key" text, id int, PRIMARY KEY ("Key", id)); INSERT INTO "Odd One" VALUES ('a "b", c', 1), ('d', 2);
CREATE TABLE secret (id int PRIMARY KEY); INSERT INTO secret VALUES (1), (2);
ALTER TABLE secret ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON secret USING (id = 1);
CREATE TABLE keyless (id int); INSERT INTO keyless VALUES (1); CREATE TABLE excluded (id int PRIMARY KEY); INSERT INTO excluded VALUES (1);
CREATE VIEW fresh AS SELECT id, kind FROM item WHERE state = 'new';
CREATE TABLE pick (id int PRIMARY KEY, item int); INSERT INTO pick VALUES (1, 11), (2, 12);
CREATE TABLE word (id int PRIMARY KEY, plain text UNIQUE, other text); CREATE INDEX ON word (other COLLATE "und-x-icu");
INSERT INTO word SELECT n, 'w' || n, 'W' || n FROM generate_series(1, 5000) n;
CREATE FUNCTION mine() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN 2; END'; ANALYZE
"""
KEPT = "SELECT string_agg(substring(new_key, '([0-9]+)[)]$'), ' ') FROM treaty_at.change WHERE old_key = ''"
READ = "SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0)) FROM pg_stat_xact_user_tables WHERE schemaname = 'public'"
# Each returns the ids of the rows that it locks.
NARROW = [
    "SELECT id FROM item WHERE id = 7 FOR UPDATE",
    "SELECT id FROM item WHERE id = 7 ORDER BY id LIMIT 1 FOR NO KEY UPDATE",
    "SELECT id FROM item WHERE id IN (7, 9, 0) ORDER BY id FOR SHARE",
    "SELECT id FROM item WHERE id BETWEEN 5 AND 9 AND id % 2 = 0 FOR KEY SHARE",
    "SELECT id FROM item WHERE kind = 3 ORDER BY email LIMIT 2 FOR UPDATE",
    "SELECT id FROM item WHERE lower(email) = 'user12' FOR UPDATE",
    "SELECT id FROM item WHERE state = 'new' ORDER BY id LIMIT 3 FOR UPDATE SKIP LOCKED",
    "SELECT id FROM item ORDER BY id DESC LIMIT 1 FOR UPDATE",
    "SELECT id FROM item WHERE state = 'new' ORDER BY due LIMIT 2 FOR UPDATE SKIP LOCKED",
    "SELECT id FROM item WHERE state = 'new' LIMIT 1 FOR UPDATE",
    "SELECT id FROM fresh WHERE kind = 4 FOR UPDATE",
    "SELECT i.id FROM line l JOIN item i ON i.id = l.item WHERE l.cart = 5 FOR UPDATE OF i",
    "SELECT i.id, l.id FROM line l JOIN item i ON i.id = l.item WHERE l.cart = 5 FOR UPDATE",
    "WITH a AS (SELECT id FROM item WHERE kind = 9 FOR UPDATE) TABLE a",
    "SELECT id FROM parted WHERE id IN (1, 2, 3) FOR UPDATE",
    "SELECT p.id FROM line l JOIN parted p ON p.id = l.item WHERE l.cart = 5 FOR UPDATE OF p",
    """SELECT id FROM "Odd One" WHERE "Key" = 'a "b", c' FOR UPDATE""",
    "SELECT id FROM secret FOR UPDATE",
    "SELECT id FROM item WHERE id = length(current_setting('DateStyle')) + 1 FOR UPDATE",
    "SELECT id FROM item WHERE state = 'new' AND due < extract(year FROM now())::int / 10000 - 19995 FOR UPDATE",
    "SELECT id FROM item WHERE (id, kind) > (19997, 0) FOR UPDATE",
    "SELECT id FROM item WHERE id = 7 AND kind > mine() FOR UPDATE",
    "SELECT id FROM item WHERE ctid = '(0,3)' FOR UPDATE",
    "SELECT id FROM word WHERE plain > 'w997' FOR UPDATE",
    "SELECT id FROM item WHERE id IN (SELECT item FROM line WHERE cart = 5) FOR UPDATE",
    "SELECT i.id FROM pick p JOIN item i ON i.id = p.item FOR UPDATE OF i",
    "SELECT id FROM item i WHERE kind = 6 AND EXISTS (SELECT FROM item o WHERE o.id = i.id + 1 OFFSET 0) FOR UPDATE",
]
# These are narrow where reads wait, and refused elsewhere.
SUBQUERIES = [
    "SELECT id FROM item WHERE id = (SELECT item FROM line WHERE id = 5) FOR UPDATE",
    "SELECT id FROM item WHERE kind = (SELECT max(item) FROM line WHERE cart = 5) ORDER BY email FOR UPDATE",
    "SELECT id FROM item WHERE id = (SELECT id FROM item WHERE kind = 3 ORDER BY due LIMIT 1) FOR UPDATE",
    "SELECT id FROM pick WHERE id = (SELECT cart FROM line WHERE id = 5) FOR UPDATE",
]
# These read many rows themselves.
WIDE = [
    "SELECT id FROM item WHERE id % 9000 = 0 ORDER BY id LIMIT 2 FOR UPDATE",
    "SELECT id FROM item WHERE id < 300 FOR UPDATE",
]
# Only a scan would find their rows. The value is a part of the refusal.
REFUSED = {
    "SELECT id FROM item WHERE id = (SELECT max(item) FROM line) FOR UPDATE": "a subquery",
    "SELECT id FROM item WHERE id = mine() FOR UPDATE": "a function",
    "SELECT id FROM pick WHERE id = mine() FOR UPDATE": "a function",
    "SELECT id FROM item JOIN (VALUES (1), (2)) v (n) ON id = n FOR UPDATE OF item": "VALUES",
    "SELECT id FROM pick JOIN (VALUES (1), (2)) v (n) ON id = n FOR UPDATE OF pick": "VALUES",
    "SELECT id FROM item JOIN (SELECT 1 UNION ALL SELECT 2 OFFSET 0) v (n) ON id = n FOR UPDATE OF item": "a subquery",
    """SELECT id FROM word WHERE other COLLATE "und-x-icu" > 'w997' FOR UPDATE""": "a condition",
    "SELECT a.id, b.id FROM item a JOIN item b ON b.id = a.id + 500 ORDER BY a.id LIMIT 1 FOR UPDATE": "LIMIT",
}


def test_capture_keeps_exactly_the_statements_rows_and_reads_few_others(ways):
    w = ways[0].w
    db = w.database(LARGE, "--exclude", "excluded")
    unkept = ["SELECT FROM keyless FOR UPDATE", "SELECT FROM excluded FOR UPDATE"]
    claim = "UPDATE item SET state = 'run' WHERE id = (SELECT id FROM item WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)"
    cursor = "DECLARE c CURSOR FOR SELECT id FROM item WHERE kind = 3 FOR UPDATE"
    for reads in "wait", "undecided":
        db.set_reads(reads)
        session = db.joined("")
        refused = REFUSED | dict.fromkeys(SUBQUERIES * (reads != "wait"), "a subquery")
        passing = [*NARROW, *SUBQUERIES, *WIDE, *unkept, claim]
        xid = w.begin()
        session.sql(f"SET treaty_xid = '{xid}'")
        for text, cause in () if NATIVE else refused.items():  # the hook searches nothing
            session.fails(text, "0A000", cause, "treaty.scan_for_locks")
        w.finish(xid, "rollback")
        for texts in *([text] for text in dict.fromkeys([*passing, *refused])), [cursor, "FETCH c", "FETCH 2 c"]:
            xid = w.begin()
            session.sql(f"SET treaty_xid = '{xid}'")
            session.sql("BEGIN")
            session.sql("SET LOCAL treaty.reads = 'undecided'")
            before = int(session.sql(READ))
            if reads == "wait":
                session.sql("SET LOCAL treaty.reads = 'wait'")
            if texts[0] in refused and not NATIVE:
                session.sql("SET LOCAL treaty.scan_for_locks = on")
            ids = " ".join(session.sql(text) for text in texts).replace("|", " ").split()
            n_read = int(session.sql(READ)) - before
            session.sql("COMMIT")
            check_equal(f"the kept locks of {texts}", sorted(db.root.sql(KEPT).split()), sorted(ids))
            check(f"{texts} reads few rows", n_read < 500 or texts[0] in (*WIDE, *refused), n_read)
            w.finish(xid, "rollback")
    check_equal("the rows left in capture's tables", db.undecided(), 0)


def test_an_old_snapshot_misses_no_kept_lock(ways):
    way = ways[0]
    run(way.admin, *ROWS)
    share = LOCK.replace("UPDATE", "SHARE")
    for lock, text, fails in (LOCK, WRITE, True), (share, WRITE, True), (LOCK, share, True), (share, share, False):
        rival = way.w.begin()
        with way.joined(rival) as session:
            run(session, "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT FROM job")
            holder = way.hold(lock)
            check_equal(f"whether {text} fails after {lock}", session.attempt(text).state == CONFLICT, fails)
            run(session, "ROLLBACK")
        way.end(holder)
        way.end(rival)


def main():
    tests = {name: test for name, test in globals().items() if name.startswith("test_")}
    wanted = select_cases(tests, sys.argv[5:])
    w = CaptureWorld(*sys.argv[1:5], kinds=KINDS)
    captured, parsed = (w.database(";".join(SCHEMA), install=install, serve=False) for install in (True, False))
    w.sql(w.dsn["mysql"], ";".join(SCHEMA))
    ways = [Way(w, "capture", captured.dsn, captured), Way(w, "parser", parsed.dsn, parsed)]
    ways.append(Way(w, "MySQL", w.dsn["mysql"]))
    for name in wanted:
        print(name, flush=True)
        tests[name](ways)
    for way in ways:
        while not way.libraries.empty():
            way.libraries.get().close()


main()
