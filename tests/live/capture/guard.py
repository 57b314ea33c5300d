#!/usr/bin/env python3
"""Every other writer waits for undecided rows, and gives way to their transaction.

usage: guard.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

from capture_world import NATIVE, check, check_equal, main, until

LEVELS = ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")
SCHEMA = """
CREATE EXTENSION citext; CREATE EXTENSION btree_gist;
CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE FUNCTION own_lower(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT lower($1)';
CREATE TYPE state AS ENUM ('open', 'shut');
CREATE TABLE account (id int PRIMARY KEY, balance int);
CREATE TABLE card (id int PRIMARY KEY, account int8 REFERENCES account);
CREATE TABLE late_card (id int PRIMARY KEY, account int REFERENCES account INITIALLY DEFERRED);
CREATE TABLE pair (a int, b text, PRIMARY KEY (a, b));
CREATE TABLE swapped (b varchar(9), a int2, FOREIGN KEY (b, a) REFERENCES pair (b, a));
CREATE TABLE day (at timestamp PRIMARY KEY); CREATE TABLE on_day (d date REFERENCES day);
CREATE TABLE v (id int PRIMARY KEY, n numeric UNIQUE, c citext UNIQUE, i text COLLATE caseless UNIQUE, b bit(2) UNIQUE, m money UNIQUE,
                e text, p int, s state, late int UNIQUE INITIALLY DEFERRED, room int, during int4range,
                EXCLUDE USING gist (room WITH =, during WITH &&));
CREATE UNIQUE INDEX ON v (lower(e)); CREATE UNIQUE INDEX ON v (p) WHERE s = 'open';
CREATE TABLE own (name text); CREATE UNIQUE INDEX ON own (own_lower(name));
CREATE TABLE log (n int, j json);
CREATE TABLE part (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE part1 PARTITION OF part DEFAULT;
CREATE TABLE of_part (id int REFERENCES part);
"""
ROWS = """
TRUNCATE account, pair, day, v, own, log, part CASCADE; INSERT INTO own VALUES ('Ab');
INSERT INTO account VALUES (1, 100), (2, 100), (3, 100); INSERT INTO card VALUES (1, 2); INSERT INTO late_card VALUES (1, 3);
INSERT INTO v VALUES (1, 1.0, 'Ab', 'Ab', '01', 5, 'Ab', 1, 'open', 1, 1, '[1,5)'); INSERT INTO log VALUES (1, '{}');
"""
DEBIT = "UPDATE account SET balance = balance - 30 WHERE id = 1"
TOP_UP = "UPDATE account SET balance = balance + 5 WHERE id = 1"
# The extension also makes a scan wait, which under an old snapshot fails even after a commit.
ONLY_TRIGGERS = "SET treaty.reads = undecided"
LATE_CARD = "INSERT INTO late_card VALUES (9, 9)"

# The holder's statement, and one that must wait for it.
CONFLICTS = [
    (DEBIT, TOP_UP),
    (DEBIT, "DELETE FROM account WHERE id = 1"),
    ("DELETE FROM account WHERE id = 1", "INSERT INTO account VALUES (1)"),
    ("UPDATE account SET id = 9 WHERE id = 1", "INSERT INTO account VALUES (1)"),
    ("INSERT INTO account VALUES (9)", "INSERT INTO card VALUES (9, 9)"),
    ("INSERT INTO account VALUES (9)", LATE_CARD),
    ("DELETE FROM card", "DELETE FROM account WHERE id = 2"),
    ("UPDATE late_card SET account = 1", "UPDATE account SET id = 8 WHERE id = 3"),
    ("INSERT INTO pair VALUES (1, 'x')", "INSERT INTO swapped VALUES ('x', 1)"),
    ("INSERT INTO day VALUES ('2020-01-02')", "INSERT INTO on_day VALUES ('2020-01-02')"),
    ("INSERT INTO part VALUES (4)", "INSERT INTO of_part VALUES (4)"),
    ("UPDATE v SET n = -1.0", "INSERT INTO v (id, n) VALUES (2, 1.00)"),  # -1 and 1 have one hash
    *(
        (f"UPDATE v SET {column} = NULL", f"INSERT INTO v (id, {column}) VALUES (2, {value})")
        for column, value in (("c", "'aB'"), ("i", "'aB'"), ("b", "'01'"), ("m", "5"), ("e", "'aB'"), ("late", "1"))
    ),
    ("DELETE FROM own", "INSERT INTO own VALUES ('aB')"),
    ("UPDATE v SET s = 'shut'", "INSERT INTO v (id, p, s) VALUES (2, 1, 'open')"),
    ("UPDATE v SET during = '[1,2)'", "INSERT INTO v (id, room, during) VALUES (2, 1, '[3,9)')"),
    ("INSERT INTO log VALUES (2, '{}')", "DELETE FROM log WHERE n = 2"),
]
# These touch nothing that the holder's rollback needs.
INDEPENDENT = [
    (DEBIT, "UPDATE account SET balance = 0 WHERE id = 2"),
    (DEBIT, "INSERT INTO card VALUES (9, 1)"),
    ("INSERT INTO card VALUES (8, 1)", "INSERT INTO card VALUES (9, 1)"),
    ("INSERT INTO card VALUES (8, 1)", TOP_UP),
    ("DELETE FROM card", "INSERT INTO card VALUES (9, 2)"),
    ("DELETE FROM v", "INSERT INTO v (id, n, e, p, s, room, during) VALUES (2, 2, 'other', 1, 'shut', 2, '[1,5)')"),
    ("INSERT INTO log VALUES (2, '{}')", "INSERT INTO log VALUES (2, '{}')"),
    ("DELETE FROM log", "INSERT INTO log VALUES (1, '{}')"),
]


def hold(w, db, text, rows=ROWS):
    db.root.sql(rows)
    xid = w.begin()
    session = db.joined(xid)
    session.sql(text)
    session.close()
    return xid


def test_a_direct_writer_waits_for_the_decision(w):
    db = w.database(SCHEMA)
    writer, brake = db.direct(), db.direct()
    if w.version >= 15:
        db.root.sql("CREATE TABLE one_null (n int UNIQUE NULLS NOT DISTINCT); ALTER TABLE one_null OWNER TO app")
        xid = hold(w, db, "DELETE FROM one_null", "INSERT INTO one_null VALUES (NULL)")
        waiting = db.blocked(writer, "INSERT INTO one_null VALUES (NULL)")
        w.finish(xid, "commit")
        check_equal("a freed NULL", waiting.result().state, None)
    for level in LEVELS:
        writer.sql(f"SET default_transaction_isolation = '{level}'")
        if level != LEVELS[0]:
            writer.sql(ONLY_TRIGGERS)
        for held, text in CONFLICTS:
            for decision in ("commit", "rollback"):
                xid = hold(w, db, held)
                waiting = db.blocked(writer, text)
                if decision == "rollback" and text == LATE_CARD and not NATIVE:
                    # This waiter locks nothing that the undo needs, so a quick rollback could pass between two of its polls.
                    brake.sql("BEGIN; SELECT FROM account WHERE id = 9 FOR KEY SHARE")
                    waiting.add_done_callback(lambda _: brake.sql("ROLLBACK"))
                w.finish(xid, decision)
                answer = waiting.result()
                has_failed = answer.state == "40001" and xid in answer.error["M"]
                if NATIVE and text.startswith("INSERT"):  # it can wait before it writes, and meet the restored rows
                    has_failed |= answer.state in ("23503", "23505", "23P01", "40001")
                check(
                    f"{level}: {text} after the {decision} of {held}",
                    not answer.error if decision == "commit" else has_failed,
                    answer.error,
                )
        for held, text in INDEPENDENT:
            xid = hold(w, db, held)
            writer.sql(text)
            w.finish(xid, "rollback")
    check_equal("what capture has left", db.undecided(), 0)
    db.stop()


def test_a_job_outlasts_a_slow_holder(w):
    schema = (
        "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(1, 4), 100"
    )
    db = w.database(schema)
    slow, hung = (hold(w, db, f"UPDATE account SET balance = 70 WHERE id {ids}", rows="") for ids in ("< 4", "= 4"))
    db.root.sql(f"SELECT treaty_at.mark_hung('{hung}')")
    job = db.blocked(db.direct(), TOP_UP)
    # These begin later than the job, and still give up after 10 s or their own setting.
    for words, waiter in [
        (words, db.direct().later(text))
        for words, text in (
            (
                ("in time", "a longer treaty.lock_wait"),
                "SET treaty.lock_wait = '11s'; DELETE FROM account WHERE id = 2",
            ),
            (("in time",), f"SELECT treaty_at.enter('{w.begin()}'); DELETE FROM account WHERE id = 3"),
            (("is hung",), "DELETE FROM account WHERE id = 4"),
        )
    ]:
        answer = waiter.result()
        check(str(words), answer.state == "40001" and all(word in answer.error["M"] for word in words), answer.error)
    for xid in slow, hung:
        w.finish(xid, "commit")
    check_equal("the job", (job.result().error, db.root.sql("SELECT max(balance) FROM account")), (None, "75"))
    db.stop()


def test_an_old_snapshot_misses_no_lock(w):
    db = w.database(SCHEMA)
    writer = db.direct()
    writer.sql(ONLY_TRIGGERS)
    for level in LEVELS[1:]:
        for held, text in [*CONFLICTS, (DEBIT, "TRUNCATE account CASCADE"), (DEBIT, "ALTER TABLE account ADD n int")]:
            db.root.sql(ROWS)
            writer.sql(f"BEGIN ISOLATION LEVEL {level}; SELECT 1")
            xid = hold(w, db, held, rows="")
            answer = writer.attempt(text + "; SET CONSTRAINTS ALL IMMEDIATE")
            check(
                f"{level}: {text} beside a newer {held}",
                answer.state in ("40001", "23503") or "DELETE FROM log" in text,
                answer.error,
            )
            writer.sql("ROLLBACK")
            w.finish(xid, "rollback")
    # The snapshot still shows a lock that is gone.
    xid = hold(w, db, DEBIT)
    writer.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    w.finish(xid, "commit")
    writer.sql(TOP_UP + "; COMMIT")
    db.stop()


def test_a_deferred_constraint_is_guarded_at_the_commit(w):
    db = w.database(SCHEMA)
    writer = db.direct()
    for text, held in (
        ("INSERT INTO late_card VALUES (9, 9)", "INSERT INTO account VALUES (9)"),
        ("DELETE FROM account WHERE id = 3", "DELETE FROM late_card"),
        ("INSERT INTO v (id, late) VALUES (2, 1)", "UPDATE v SET late = NULL"),
    ):
        db.root.sql(ROWS)
        writer.sql("BEGIN; " + text)
        xid = hold(w, db, held, rows="")
        waiting = db.blocked(writer, "COMMIT")
        w.finish(xid, "rollback")
        check_equal(text, waiting.result().state, "40001")
    # A migration may change rows and then their table.
    writer.sql(
        "BEGIN; INSERT INTO v (id, late) VALUES (5, 5); UPDATE late_card SET account = account; ALTER TABLE v ADD x int;"
        "ALTER TABLE late_card ALTER account TYPE int8; COMMIT"
    )
    db.stop()


def test_waiters_give_way_to_the_holder(w):
    db = w.database(SCHEMA)
    xid = hold(w, db, DEBIT)
    waiting = [db.blocked(db.direct(), "SET treaty.lock_wait = '10min'; " + TOP_UP)]
    waiting += [db.direct().later("SET treaty.lock_wait = '10min'; " + TOP_UP) for _ in range(2)]
    until(
        "they queue", lambda: db.root.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'") == "2"
    )
    db.joined(xid).sql(DEBIT)
    check(
        "the first has given way", "waits for this session" in waiting[0].result().error["M"], waiting[0].result().error
    )
    w.finish(xid, "commit")
    done = sum(not future.result().error for future in waiting)
    check_equal("the balance", db.root.sql("SELECT balance FROM account WHERE id = 1"), str(40 + 5 * done))
    db.stop()


def test_a_waiter_gives_way_to_a_third_transaction(w):
    """The holder may in turn wait for that one, even in another database."""
    db = w.database("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)")
    for rolls_back in False, True:
        holder, third = w.begin(), w.begin()
        db.joined(holder).sql("UPDATE t SET n = n + 1 WHERE id = 1")
        db.joined(third).sql("UPDATE t SET n = n + 1 WHERE id = 2")
        waiting = db.blocked(
            db.direct(), "SET treaty.lock_wait = '10min'; SELECT FROM t FOR UPDATE; UPDATE t SET n = 9 WHERE id = 1"
        )
        if not rolls_back:
            db.joined(third).sql("UPDATE t SET n = n + 1 WHERE id = 2")
        w.finish(third, "rollback")
        check(
            "it has given way",
            "another global transaction waits" in waiting.result().error["M"],
            waiting.result().error,
        )
        w.finish(holder, "rollback")
    db.stop()


def test_a_wait_ends(w):
    db = w.database(SCHEMA)
    xid = hold(w, db, DEBIT)
    db.direct().fails(
        "SET treaty.lock_wait = '50ms'; " + TOP_UP, "40001", xid, "public.account", "treaty tx show", "cancel handler"
    )
    db.direct().fails("SET lock_timeout = '50ms'; " + TOP_UP, "55P03", xid)
    db.direct().fails("SET statement_timeout = '50ms'; " + TOP_UP, "57014")
    db.root.fails(
        "SET LOCAL treaty.lock_wait = '50ms'; SET LOCAL session_replication_role = replica; " + TOP_UP, "40001", xid
    )
    db.direct().fails("SET treaty.bypass = on; " + TOP_UP, "42501", "treaty.bypass")
    w.finish(xid, "rollback")
    db.stop()


def test_a_writer_behind_the_rollback_finds_its_row(w):
    """The undo has locked the row, and waits for the second."""
    db = w.database(SCHEMA + "CREATE TABLE z (id int PRIMARY KEY);")
    queue = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
    for held, text, table in (
        (DEBIT, TOP_UP, "account"),
        ("UPDATE log SET j = '[]'", "UPDATE log SET n = 7 WHERE n = 1", "log"),
        ("UPDATE v SET id = 5", "UPDATE v SET p = 7 WHERE n = 1", "v"),
    ):
        xid = hold(w, db, held + "; INSERT INTO z VALUES (1)")
        locker, writer = db.direct(), db.direct()
        locker.sql("BEGIN; SELECT FROM z FOR UPDATE")
        w.tc.decide(xid, "rollback")
        until("the undo waits", lambda: db.root.sql(queue) == "1")
        waiting = writer.later(text)
        until("the writer waits", lambda waiting=waiting: db.root.sql(queue) == "2" or waiting.done())
        locker.sql("COMMIT")
        answer = waiting.result()
        # On a slow machine, the undo has given up its first attempt by now.
        check(f"the write to {table} is not lost", answer.tag == "UPDATE 1" or answer.state == "40001", vars(answer))
        w.finish(xid, "rollback")
    db.stop()


def test_global_transactions_wait_for_each_other(w):
    db = w.database(SCHEMA)
    for decision, balance in (("commit", "75"), ("rollback", "105")):
        first, second = hold(w, db, DEBIT), w.begin()
        waiting = db.joined(second).later(TOP_UP)
        until("it waits at the coordinator", lambda: "\ntreaty_lock_waiters 1\n" in w.request("/metrics"))
        w.finish(first, decision)
        check_equal("a statement in autocommit is tried again", waiting.result().tag, "UPDATE 1")
        w.finish(second, "commit")
        check_equal("the balance", db.root.sql("SELECT balance FROM account WHERE id = 1"), balance)
    db.stop()


def test_a_deadlock_across_databases_ends(w):
    a, b = w.database(SCHEMA, serve=False), w.database(SCHEMA, serve=False)
    for db in (a, b):
        db.serve("--lock-wait", "5min")
    for form in ("{}", "BEGIN; {}; COMMIT"):
        older, younger = hold(w, a, DEBIT), hold(w, b, DEBIT)
        sessions = {older: b.joined(older), younger: a.joined(younger)}
        waiting = {xid: session.later(form.format(TOP_UP)) for xid, session in sessions.items()}
        victim = until(
            "one gives up", lambda waiting=waiting: next((xid for xid, f in waiting.items() if f.done()), None)
        )
        check_equal("its error", waiting.pop(victim).result().state, "40001")
        sessions[victim].close()
        w.finish(victim, "rollback")
        ((other, future),) = waiting.items()
        # A probe holds no row lock, so the rollback can end before the waiter notices it.
        allowed = [None] if form == "{}" else [None, "40001"]
        check("the other one", future.result().state in allowed, future.result().error)
        sessions[other].close()
        w.finish(other, "rollback")
    a.stop()
    b.stop()


def test_a_locking_read_waits_if_it_asks(w):
    db = w.database(SCHEMA)
    reader = db.direct()
    for decision, balance in (("commit", "70"), ("rollback", "100")):
        xid = hold(w, db, DEBIT + "; INSERT INTO part VALUES (1)")
        check_equal("a plain locking read", reader.sql("SELECT balance FROM account WHERE id = 1 FOR UPDATE"), "70")
        reader.fails("SET LOCAL treaty.lock_wait = '1ms'; SELECT FROM part p WHERE treaty_at.wait(p)", "40001", xid)
        check_equal("its own rows", db.joined(xid).sql("SELECT count(*) FROM account a WHERE treaty_at.wait(a)"), "3")
        waiting = db.blocked(reader, "SELECT balance FROM account a WHERE treaty_at.wait(a) AND id = 1 FOR UPDATE")
        w.finish(xid, decision)
        answer = waiting.result()
        check(
            "the decided value",
            answer.rows == balance or decision == "rollback" and answer.state == "40001",
            vars(answer),
        )
    reader.fails("SELECT treaty_at.wait(1)", "22023", "row of a table")
    db.stop()


def test_truncate_and_ddl_wait(w):
    db = w.database(SCHEMA + "CREATE TABLE gone (n int);")
    migrator = db.direct()
    for held, text in (
        (DEBIT, "TRUNCATE account CASCADE"),
        (DEBIT, "ALTER TABLE account ADD note text"),
        (DEBIT, "ALTER TABLE account ALTER balance TYPE int USING balance * 100"),
        (DEBIT, "ALTER TABLE account ADD CHECK (balance < 90 OR id > 1) NOT VALID"),
        ("UPDATE card SET account = 1", "CREATE UNIQUE INDEX ON card (account)"),
        ("UPDATE v SET p = 2", "ALTER TYPE state RENAME VALUE 'shut' TO 'closed'"),
        ("INSERT INTO part VALUES (1)", "TRUNCATE part CASCADE"),
        ("INSERT INTO gone VALUES (1)", "DROP TABLE gone"),
    ):
        xid = hold(w, db, held)
        waiting = db.blocked(migrator, f"BEGIN; {text}; ROLLBACK")
        w.finish(xid, "rollback")
        gives_way = "RENAME" not in text  # such a rename has no lock that the undo needs
        check_equal(f"{text} after the rollback", waiting.result().state, "40001" if gives_way else None)
        migrator.sql("ROLLBACK")
        xid = hold(w, db, held)
        waiting = db.blocked(migrator, f"BEGIN; {text}; ROLLBACK")
        w.finish(xid, "commit")
        check_equal(f"{text} goes on", waiting.result().error, None)
    xid = hold(w, db, DEBIT)
    for text in (
        "CREATE INDEX CONCURRENTLY ON account (balance)",
        "COMMENT ON TABLE account IS 'x'",
        "GRANT SELECT ON account TO PUBLIC",
    ):
        migrator.sql(text)
    w.finish(xid, "rollback")
    db.stop()


def test_the_guard_follows_migrations(w):
    db = w.database("CREATE TABLE first (id int PRIMARY KEY)")
    migrator = db.direct()
    for text in (
        "CREATE SCHEMA s CREATE TABLE parent (id int PRIMARY KEY, old int) CREATE TABLE child (parent int, gone int)",
        "ALTER TABLE s.child ADD FOREIGN KEY (parent) REFERENCES s.parent",
        "ALTER TABLE s.parent RENAME id TO number",
        "CREATE UNIQUE INDEX CONCURRENTLY ON s.parent (old)",
        "ALTER TABLE s.parent RENAME old TO code",
        "CREATE UNIQUE INDEX dropped ON s.child (gone)",
        "DROP INDEX CONCURRENTLY s.dropped",
        "ALTER TABLE s.child DROP gone",
        "ALTER TABLE s.parent RENAME TO mother",
        "ALTER SCHEMA s RENAME TO shop",
        "CREATE TABLE shop.parent AS SELECT 1 AS n",
        "ALTER TABLE shop.mother DISABLE TRIGGER USER",
        "DROP TRIGGER treaty_capture_needs_0_5 ON shop.child",
        "DROP TABLE first",
        "INSERT INTO shop.mother VALUES (1, 1)",
    ):
        migrator.sql(text)
    check_equal(
        "three functions for each table",
        db.root.sql("SELECT count(*) FROM pg_proc WHERE proname LIKE 'capture\\_%'"),
        "9",
    )
    before = db.dump()
    xid = hold(
        w,
        db,
        "UPDATE shop.mother SET code = 2; INSERT INTO shop.mother VALUES (2); INSERT INTO shop.child VALUES (1);"
        "DELETE FROM shop.parent",
        rows="",
    )
    migrator.sql("SET treaty.lock_wait = '1ms'")
    for text in (
        "INSERT INTO shop.mother VALUES (3, 1)",
        "INSERT INTO shop.child VALUES (2)",
        "DELETE FROM shop.child",
    ):
        migrator.fails(text, "40001", xid)
    w.finish(xid, "rollback")
    check("it is undone", db.dump() == before)
    db.stop()


def test_phase_two_and_phase_one_keep_their_order(w):
    db = w.database(SCHEMA)
    for level in LEVELS[:2]:
        xid = hold(w, db, DEBIT)
        late = db.joined(xid)
        late.sql(f"BEGIN ISOLATION LEVEL {level}; SELECT 1")
        w.finish(xid, "rollback")  # a local transaction that only reads does not hold it up
        late.fails("INSERT INTO log VALUES (9); COMMIT", "25000", xid)
        check_equal("the late write", db.root.sql("SELECT count(*) FROM log WHERE n = 9"), "0")

    # A branch is sealed and registered, and its COMMIT is slow.
    for decision, left in (("commit", "1"), ("rollback", "0")):
        xid = hold(w, db, DEBIT)
        slow = db.direct()
        slow.sql(
            f"BEGIN; SELECT treaty_at.join('{xid}', true); INSERT INTO log VALUES (9); SELECT treaty_at.seal('{xid}')"
        )
        w.tc.decide(xid, decision)
        until(
            "phase two waits",
            lambda: db.root.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'advisory'") == "1",
        )
        slow.sql("COMMIT")
        w.finish(xid, decision)
        check_equal("its row", db.root.sql("SELECT count(*) FROM log WHERE n = 9"), left)
        check_equal("what capture has left", db.undecided(), 0)
    db.stop()


def test_an_open_local_transaction_stops_the_commit_only_if_it_has_written(w):
    db = w.database(SCHEMA + "CREATE FUNCTION pay() RETURNS void LANGUAGE sql AS $$ " + DEBIT + " $$;")
    db.root.sql(ROWS)
    xid = w.begin()
    session = db.joined(xid)
    session.sql("BEGIN; SELECT own_lower('A'); SELECT FROM account FOR UPDATE; SAVEPOINT s")
    w.finish(xid, "commit")
    # It goes on outside, also after going back to a savepoint from inside.
    session.sql("SET treaty_xid = ''")
    for text in (TOP_UP, "ROLLBACK TO s", TOP_UP, "COMMIT"):
        session.sql(text)
    check_equal("nothing is captured outside", db.undecided(), 0)

    xid = w.begin()
    session = db.joined(xid)
    session.sql("BEGIN; SELECT pay()")
    session.fails(f"SET treaty_xid = '{w.begin()}'", "25000", xid)
    w.request(f"/api/v1/transactions/{xid}/commit", {})
    check_equal("the commit", w.tc.status(xid), "Rollbacked")
    session.close()
    check_equal("the balance", db.root.sql("SELECT balance FROM account WHERE id = 1"), "105")
    db.stop()


def test_an_ordered_commit_releases_its_locks_first(w):
    db = w.database(SCHEMA)
    db.root.sql(ROWS)
    w.tc.answers["/stuck/confirm"] = 500
    xid = w.tc.api("transactions", {"name": "ordered", "ordered": True})["xid"]
    w.tc.api(
        f"transactions/{xid}/branches",
        {"mode": "TCC", "confirm": w.tc.url + "/stuck/confirm", "cancel": w.tc.url + "/cancel"},
    )
    db.joined(xid).sql(DEBIT)
    w.tc.decide(xid, "commit")
    until("the AT branch is done", lambda: "Committed" in w.tc.api("transactions/" + xid)["branches"][1]["status"])
    check_equal("what capture has left", db.undecided(), 0)
    del w.tc.answers["/stuck/confirm"]
    db.stop()


def test_a_strict_proxy_keeps_its_meaning(w):
    db = w.database(
        SCHEMA
        + "CREATE FUNCTION pay() RETURNS void LANGUAGE sql AS $$ UPDATE account SET balance = 0 WHERE id = 2 $$;",
    )
    xid = hold(w, db, DEBIT)
    unbound = db.joined("")
    for text in (TOP_UP, "SELECT pay()"):
        unbound.sql("SET treaty_xid_once = '' /* unbound */")
        unbound.fails(text, "25000", "not bound")
    outside = db.joined("")
    outside.sql("SELECT pay()")  # under the parser, it would wait for every lock in the database
    waiting = db.blocked(outside, TOP_UP)
    w.finish(xid, "commit")
    check_equal("an outside write", waiting.result().tag, "UPDATE 1")
    db.stop()


main(globals())
