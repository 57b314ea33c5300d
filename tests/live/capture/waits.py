#!/usr/bin/env python3
"""Locking reads and skipped inserts wait for the right holders, and for no others, in every kind of table.

usage: waits.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

rivals.py has the ordinary table, through each kind of client. These sessions have no agent, and end in the database.
"""

import itertools

from capture_world import NATIVE, check, check_equal, main, until

SCHEMA = """
CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(1, 9), 100;
CREATE TABLE card (id int PRIMARY KEY, account int REFERENCES account); CREATE TABLE other (id int PRIMARY KEY); INSERT INTO other VALUES (1);
CREATE TABLE keyless (id int, balance int); CREATE TYPE tier AS ENUM ('low', 'high');
CREATE TABLE odd (id int, tier tier DEFAULT 'low', "xid" text DEFAULT 'a "b", c', key interval DEFAULT '-1 day 2 hours', balance int,
                  PRIMARY KEY (tier, "xid", key, id));
CREATE TABLE parted (id int PRIMARY KEY, balance int) PARTITION BY HASH (id);
CREATE TABLE part0 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0); CREATE TABLE part1 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE secret (LIKE account INCLUDING ALL);
INSERT INTO keyless TABLE account; INSERT INTO parted TABLE account; INSERT INTO secret TABLE account; INSERT INTO odd (id, balance) TABLE account;
CREATE FUNCTION is_app() RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN IF current_user <> 'app' THEN RAISE 'it ran as %', current_user; END IF; RETURN true; END $$;
ALTER TABLE secret ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON secret TO app USING (is_app());
"""
WAIT = "SELECT treaty_at.wait_for_locked_rows()"
SLEEPERS = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type IN ('Lock', 'Timeout') AND datname = current_database()"
xids = map("tc:7090:{}".format, itertools.count(1))  # threads share it, which a generator forbids


def joined(session, level="read committed"):
    xid = next(xids)
    session.sql(f"BEGIN ISOLATION LEVEL {level}; SELECT treaty_at.enter('{xid}')")
    if NATIVE:  # these sessions send no probe, and so test only the waits for locked rows
        session.sql("SET LOCAL treaty.reads = undecided")
    return xid


def hold(db, text):
    session = db.direct()
    xid = joined(session)
    session.sql(text + "; COMMIT")
    session.close()
    return xid


def undo(db, xid):
    check_equal(f"the dirty rows of {xid}", db.root.sql(f"SELECT count(*) FROM treaty_at.undo('{xid}')"), "0")


def impatient(db):
    session = db.direct()
    session.sql("SET treaty.lock_wait = '1ms'")
    return session


def meets(session, text, holder, level="read committed"):
    """The text waits for the holder, or with None for nobody."""
    joined(session, level)
    if NATIVE and text.startswith("INSERT"):
        session.sql("SET LOCAL treaty.reads = DEFAULT")
    if holder:
        session.fails(text, "40001", holder)
    else:
        session.sql(text)
    session.sql("ROLLBACK")


def test_a_locking_read_finds_its_rows_wherever_they_are(w):
    db = w.database(SCHEMA, managed=True, serve=False)
    rival = impatient(db)
    rival.sql(
        "ALTER TABLE part0 RENAME TO even; ALTER TABLE part1 RENAME TO uneven; ALTER TYPE tier RENAME TO level; ALTER TABLE odd RENAME xid TO me"
    )
    rival.sql("SET IntervalStyle = sql_standard")
    for table in "account", "keyless", "odd", "parted", "secret":
        xid = hold(db, f"UPDATE {table} SET balance = 500 WHERE id = 2; UPDATE {table} SET balance = 1000 WHERE id = 2")
        for is_moved in False, True:
            if is_moved and table == "secret":  # the reference names that limit
                continue
            if is_moved:
                db.root.sql(f"VACUUM FULL {table}")
            for level in "read committed", "repeatable read":
                meets(rival, f"SELECT FROM {table} WHERE id = 2 FOR UPDATE; {WAIT}", xid, level)
                meets(rival, f"SAVEPOINT s; SELECT FROM {table} FOR SHARE; RELEASE s; {WAIT}", xid, level)
                meets(rival, f"SELECT FROM {table} WHERE id <> 2 FOR UPDATE; {WAIT}", None, level)
                meets(
                    rival,
                    f"SELECT FROM other FOR UPDATE; SAVEPOINT s; SELECT FROM {table} FOR UPDATE; ROLLBACK TO s; {WAIT}",
                    xid if NATIVE else None,  # the hook waits within the statement
                    level,
                )
        undo(db, xid)


def test_only_the_own_locking_reads_count(w):
    db = w.database(SCHEMA, serve=False)
    rival, stranger, xid = impatient(db), db.direct(), hold(db, "UPDATE account SET balance = 1000 WHERE id = 1")
    refers = "INSERT INTO card VALUES (1, 1); SELECT FROM account WHERE id = 2 FOR UPDATE;"
    for theirs in "SELECT", "INSERT INTO card VALUES (2, 1)", "SELECT FROM account WHERE id = 1 FOR SHARE":
        stranger.sql("BEGIN; SET LOCAL treaty.outside = off; " + theirs)  # or the extension makes it wait
        meets(rival, refers + WAIT, None)
        meets(rival, refers + "SELECT FROM account WHERE id = 1 FOR SHARE;" + WAIT, xid)
        meets(rival, "SELECT FROM account WHERE id = 1 FOR KEY SHARE; SELECT treaty_at.wait_for_locked_rows(true)", xid)
        stranger.sql("ROLLBACK")

    # The check leaves no lock of its own behind.
    joined(rival)
    rival.sql(refers + WAIT)
    undo(db, xid)
    rival.sql("ROLLBACK")

    # An old snapshot shows an undecided row that has been changed since.
    xid = hold(db, "UPDATE account SET balance = 1000 WHERE id = 1")
    joined(rival, "repeatable read")
    rival.sql("SELECT FROM account WHERE id = 2 FOR UPDATE")
    undo(db, xid)
    rival.sql(WAIT)
    rival.fails("SELECT FROM account WHERE id = 1 FOR KEY SHARE; SELECT treaty_at.wait_for_locked_rows(true)", "40001")


def test_undecided_rows_of_other_tables_are_not_read(w):
    db = w.database(SCHEMA)
    rival, xid = db.direct(), w.begin()
    db.joined(xid).sql("INSERT INTO card SELECT generate_series(1, 3000); UPDATE account SET balance = 0 WHERE id = 1")
    read = (
        "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relnamespace = 'treaty_at'::regnamespace"
    )
    joined(rival)
    rival.sql(f"SELECT FROM account WHERE id = 2 FOR UPDATE; {WAIT}")
    check("the rows that the wait has read", int(rival.sql(read)) < 50, rival.sql(read))
    rival.sql("ROLLBACK")
    w.finish(xid, "commit")

    # Through the proxy, a prepared statement and a COPY wait too, and other statements do not ask.
    xid = w.begin()
    db.joined(xid).sql("UPDATE account SET balance = 1000 WHERE id = 1")
    session = db.joined(w.begin())
    session.sql("PREPARE locks AS SELECT FROM account FOR UPDATE")
    session.sql("SET treaty.scan_for_locks = on")  # a COPY has no plan
    for text in (
        "EXECUTE locks",
        "DO $$ BEGIN PERFORM FROM account FOR UPDATE; END $$",
        "COPY (SELECT id FROM account FOR UPDATE) TO STDOUT",
    ):
        # A read that waits would hide the wait for the lock, and the proxy would refuse the COPY.
        session.sql("BEGIN; SET LOCAL treaty.reads = 'undecided'; SELECT 1; SET LOCAL lock_timeout = 1")
        check_equal(text, session.attempt(text).state or session.attempt("COMMIT").state, "55P03")
        session.attempt("ROLLBACK")
    db.root.sql("REVOKE ALL ON FUNCTION treaty_at.wait_for_locked_rows FROM PUBLIC")
    session.sql(
        "SELECT substring('abc' FROM 1 FOR 2), 1 AS for_update FROM account WHERE id = 2; UPDATE account SET balance = 0 WHERE id = 2"
    )
    db.stop()


# A table, the holder's statement, and the values of a rival whose row it makes a duplicate.
DUPLICATES = [
    ("t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "(1)"),
    (
        "t (id serial PRIMARY KEY, v varchar(9) UNIQUE); INSERT INTO t VALUES (0, NULL)",
        "UPDATE t SET v = 'a'",
        "(DEFAULT, 'a')",
    ),
    ("t (v numeric UNIQUE, n int)", "INSERT INTO t VALUES (1.0, 1); UPDATE t SET n = 2", "(1.00, 3)"),
    ("t (v citext PRIMARY KEY)", "INSERT INTO t VALUES ('Ab')", "('aB')"),
    ("t (v text COLLATE caseless UNIQUE)", "INSERT INTO t VALUES ('Ab')", "('aB')"),
    (
        "t (a tier, b char(3), c float8, d timestamptz, e text[], PRIMARY KEY (a, b, c, d, e))",
        "INSERT INTO t VALUES ('low', 'ab', 0.1::float8 + 0.2, '2020-01-02 03:04+05:30', '{a,\"b c\"}')",
        "('low', 'ab ', 0.1::float8 + 0.2, '2020-01-02 03:04+05:30', '{a,\"b c\"}')",
    ),
    (
        "t (id int PRIMARY KEY, t jsonb, open bool); CREATE UNIQUE INDEX ON t (lower(t ->> 'k')) WHERE open; INSERT INTO t VALUES (1, '{\"k\": \"A\"}')",
        "UPDATE t SET open = true",
        '(2, \'{"k": "a"}\', true)',
    ),
    ("t (v checked PRIMARY KEY)", "INSERT INTO t VALUES (1)", "(1)"),
    (
        "t (room int, during int4range, EXCLUDE USING gist (room WITH =, during WITH &&))",
        "INSERT INTO t VALUES (1, '[1,5)')",
        "(1, '[4,9)')",
    ),
    (
        "t (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE t1 PARTITION OF t DEFAULT",
        "INSERT INTO t1 VALUES (1)",
        "(1)",
    ),
    (
        "t (v text UNIQUE); CREATE TRIGGER update_v BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fold()",
        "INSERT INTO t VALUES ('a')",
        "('A')",
    ),
    (
        "t (v numeric, w int, g numeric(3, 1) GENERATED ALWAYS AS (v + w) STORED, UNIQUE (g, w))",
        "INSERT INTO t VALUES (1.01, 1)",
        "(1.02, 1)",
    ),
    # Capture cannot look these up.
    ("t (v text); CREATE UNIQUE INDEX ON t (own_lower(v))", "INSERT INTO t VALUES ('Ab')", "('aB')"),
    ("t (v text, g text GENERATED ALWAYS AS (own_lower(v)) STORED UNIQUE)", "INSERT INTO t VALUES ('Ab')", "('aB')"),
    (
        "t (id int PRIMARY KEY); ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (is_app())",
        "INSERT INTO t VALUES (1)",
        "(1)",
    ),
]
TYPES = """CREATE EXTENSION citext; CREATE EXTENSION btree_gist; CREATE TYPE tier AS ENUM ('low', 'high');
CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE FUNCTION is_app() RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN IF current_user <> 'app' THEN RAISE 'it ran as %', current_user; END IF; RETURN true; END $$;
CREATE DOMAIN checked AS int CHECK (is_app());
CREATE FUNCTION as_tier(text) RETURNS tier LANGUAGE sql AS $$ SELECT 'low'::public.tier WHERE public.is_app() $$;
CREATE CAST (text AS tier) WITH FUNCTION as_tier AS IMPLICIT;
CREATE FUNCTION own_lower(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT lower($1) WHERE public.is_app()';
CREATE FUNCTION fold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.v := lower(NEW.v); RETURN NEW; END'"""


UNRESERVED = "SET LOCAL treaty.reserved = 1000"  # as after many rows, so the server itself meets the duplicate


def test_an_insert_fails_only_for_a_decided_duplicate(w):
    """The rival begins before the holder's local commit."""
    db = w.database(TYPES, managed=True, serve=False)
    holder, rival = db.direct(), db.direct()
    for table, held, values in DUPLICATES[:-3]:
        if "EXCLUDE" in table or "UPDATE" in held.partition(";")[0]:
            continue
        holder.sql(f"DROP TABLE IF EXISTS t; CREATE TABLE {table}")
        for level, decision in ("read committed", "undo"), ("repeatable read", "undo"), ("read committed", "release"):
            xid = joined(holder)
            holder.sql(held)
            joined(rival, level)
            waiting = rival.later(f"INSERT INTO t VALUES {values}")
            until("the rival waits", lambda: db.root.sql(SLEEPERS) == "1")
            holder.sql("COMMIT")
            until(
                "it waits for the decision",
                lambda waiting=waiting: waiting.done() or db.root.sql(SLEEPERS + " AND wait_event = 'PgSleep'") == "1",
            )
            db.root.sql(f"SELECT treaty_at.{decision}('{xid}')")
            states = ["23505"] if decision == "release" else [None, "40001"]
            check(f"{values} in {table}, {level}, {decision}", waiting.result().state in states, vars(waiting.result()))
            rival.sql("ROLLBACK")
    joined(holder)
    holder.sql("INSERT INTO t SELECT g, g FROM generate_series(2, 40) g")
    check_equal("a large insert's locks", db.root.sql("SELECT count(*) FROM pg_locks WHERE classid = 7117"), "32")


def test_a_skipped_insert_waits_for_its_duplicate(w):
    db = w.database(TYPES, managed=True, serve=False)
    holder, rival = db.direct(), db.direct()
    rival.sql("SET DateStyle = 'SQL, DMY'; SET TimeZone = 'Asia/Kolkata'; SET extra_float_digits = -3")
    for table, held, values in DUPLICATES:
        holder.sql(f"DROP TABLE IF EXISTS t; CREATE TABLE {table}")
        for is_open, decision in (True, "rollback"), (False, "rollback"), (True, "commit"):
            xid = joined(holder)
            holder.sql(held + "; COMMIT" * (not is_open))
            joined(rival)
            rival.sql(UNRESERVED)
            waiting = rival.later(f"INSERT INTO t VALUES {values} ON CONFLICT DO NOTHING")
            until("the rival waits", lambda waiting=waiting: waiting.done() or db.root.sql(SLEEPERS) == "1")
            if is_open:
                holder.sql("COMMIT")
            until(
                "it waits for the decision",
                lambda waiting=waiting: waiting.done() or db.root.sql(SLEEPERS + " AND wait_event = 'PgSleep'") == "1",
            )
            check(f"{values} waits in {table}", not waiting.done(), waiting.done() and vars(waiting.result()))
            db.root.sql(f"SELECT treaty_at.{'undo' if decision == 'rollback' else 'release'}('{xid}')")
            answer = waiting.result()
            check(
                f"{values} in {table} after a {decision}",
                answer.tag == "INSERT 0 0"
                if decision == "commit"
                else answer.tag == "INSERT 0 1" or answer.state == "40001",
                vars(answer),
            )
            rival.sql("ROLLBACK")


def test_a_duplicate_that_is_gone_before_the_check_is_a_conflict(w):
    """The rival skips its row, and then pauses until the rollback is over."""
    db = w.database("CREATE TABLE t (id int PRIMARY KEY)", serve=False)
    holder, rival = db.direct(), db.direct()
    xid = joined(holder)
    holder.sql("INSERT INTO t VALUES (1)")
    db.root.sql("SELECT pg_advisory_lock(1)")
    joined(rival)
    rival.sql(UNRESERVED)
    waiting = rival.later(
        "INSERT INTO t SELECT g FROM generate_series(1, 2) g WHERE g = 1 OR pg_advisory_xact_lock(1) IS NULL ON CONFLICT DO NOTHING"
    )
    until("the rival waits", lambda: db.root.sql(SLEEPERS) == "1")
    holder.sql("COMMIT")
    until("it has skipped the row", lambda: db.root.sql(SLEEPERS + " AND wait_event = 'advisory'") == "1")
    undo(db, xid)
    db.root.sql("SELECT pg_advisory_unlock(1)")
    check_equal("the rival's error", waiting.result().state, "40001")


def test_other_inserts_do_not_wait(w):
    db = w.database(
        SCHEMA
        + """CREATE TABLE routed (id int PRIMARY KEY);
        CREATE TABLE person (email text, folded text GENERATED ALWAYS AS (lower(email)) STORED UNIQUE); INSERT INTO person VALUES ('A');
        CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
        CREATE TRIGGER zzz BEFORE INSERT ON routed FOR EACH ROW EXECUTE FUNCTION nothing();
        CREATE TABLE ledger (id int PRIMARY KEY); INSERT INTO ledger VALUES (1); REVOKE UPDATE, DELETE ON ledger FROM app""",
        managed=True,
        serve=False,
    )
    rival = impatient(db)
    hold(
        db,
        "INSERT INTO account VALUES (20); UPDATE account SET balance = 0 WHERE id = 1; INSERT INTO keyless VALUES (1, 1);"
        "INSERT INTO person VALUES ('B'); INSERT INTO ledger VALUES (2)",
    )
    for text in (
        "INSERT INTO account VALUES (1), (2), (21), (21) ON CONFLICT DO NOTHING",
        "INSERT INTO keyless VALUES (1, 1)",
        "INSERT INTO person VALUES ('a'), ('c'), ('C') ON CONFLICT DO NOTHING",
        "INSERT INTO ledger VALUES (1) ON CONFLICT DO NOTHING",
        "INSERT INTO card VALUES (1, 1); INSERT INTO account VALUES (2) ON CONFLICT (id) DO UPDATE SET balance = 1 WHERE false",
        "INSERT INTO routed VALUES (1), (2)",
        "WITH gone AS (DELETE FROM other RETURNING id) INSERT INTO other SELECT id + 1 FROM gone",
    ):
        meets(rival, text, None)
    unhooked = rival.attempt("INSERT INTO account VALUES (20) ON CONFLICT DO NOTHING")
    check_equal("without an xid and a hook", unhooked.state, "40001" if NATIVE else None)


FORCE = "ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (is_app())"
# `note` puts commas, quotes and parentheses before the key, and the dropped column shifts it.
KEYED = """DROP TABLE IF EXISTS t;
    CREATE TABLE t (gone int, note text DEFAULT '"a",("",\\', id serial, k text, other text UNIQUE, n int DEFAULT 0);
    ALTER TABLE t DROP gone; {}; INSERT INTO t (k) VALUES ('old'), ('was')"""
# The holder's statements, and the key that they add.
KEY_CHANGES = [
    ("UPDATE t SET n = 1; UPDATE t SET note = 'plain'", None),
    ("INSERT INTO t (k) VALUES ('new'); UPDATE t SET n = 1", "new"),
    ("UPDATE t SET k = 'a, \"b' WHERE k = 'was'; UPDATE t SET note = ''; UPDATE t SET note = NULL", 'a, "b'),
]


def test_a_duplicate_waits_only_if_its_key_is_undecided(w):
    db = w.database(TYPES + "; CREATE TYPE pair AS (a text, b int)", managed=True, serve=False)
    rival = impatient(db)
    skip = "SELECT pg_current_xact_id(); INSERT INTO t (k) VALUES ('{}') ON CONFLICT DO NOTHING"
    for index in (
        "ALTER TABLE t ADD UNIQUE (k)",
        "ALTER TABLE t ADD UNIQUE (k), ADD PRIMARY KEY (id)",
        "CREATE UNIQUE INDEX ON t (own_lower(k)) WHERE k <> ''",
        "CREATE UNIQUE INDEX ON t ((ROW(k, 1)::pair))",
        "ALTER TABLE t ADD g text GENERATED ALWAYS AS (own_lower(k)) STORED UNIQUE",
        f"ALTER TABLE t ADD PRIMARY KEY (k); {FORCE}",
        f"ALTER TABLE t ADD EXCLUDE USING gist (k WITH =); {FORCE}",
    ):
        rival.sql(KEYED.format(index))
        for held, added in KEY_CHANGES:
            xid = hold(db, held + "; UPDATE t SET other = k; UPDATE t SET id = -id")
            meets(rival, skip.format("old"), None)
            meets(rival, skip.format("old"), None, "repeatable read")
            if added:
                meets(rival, skip.format(added), xid)
            undo(db, xid)


def test_an_upsert_waits_for_a_duplicate_that_has_left_its_target(w):
    db = w.database(TYPES, managed=True, serve=False)
    rival = impatient(db)
    upsert = "INSERT INTO t (k, other) VALUES ('{}', 'old') ON CONFLICT {} DO NOTHING"
    for index, target in (
        ("ALTER TABLE t ADD PRIMARY KEY (k)", "(k)"),
        ("ALTER TABLE t ADD UNIQUE (k)", "(k)"),
        ("CREATE UNIQUE INDEX ON t (upper(k)) WHERE k <> ''", "(upper(k)) WHERE k <> ''"),
        ("ALTER TABLE t ADD g text GENERATED ALWAYS AS (upper(k)) STORED UNIQUE", "(g)"),
    ):
        rival.sql(KEYED.format(index) + "; UPDATE t SET other = k; RESET treaty.wait_for_unknown_duplicates")
        xid = hold(db, "UPDATE t SET k = 'moved' WHERE k = 'old'")
        meets(rival, upsert.format("old", target), xid)
        meets(rival, upsert.format("unused", "(other)"), None)
        rival.sql("SET treaty.wait_for_unknown_duplicates = off")
        # While reads wait, every INSERT waits for a holder that has removed its primary key.
        meets(rival, upsert.format("old", "(other)"), xid if "PRIMARY" in index else None)
        undo(db, xid)


def test_a_session_can_turn_off_the_waits_for_unknown_duplicates(w):
    db = w.database(
        TYPES + ";" + KEYED.format(f"ALTER TABLE t ADD PRIMARY KEY (k); {FORCE}"), managed=True, serve=False
    )
    rival, xid = impatient(db), hold(db, "INSERT INTO t (k) VALUES ('new'); UPDATE t SET n = 1")
    upsert = "INSERT INTO t (k) VALUES ('{}') ON CONFLICT (k) DO UPDATE SET n = 2 WHERE t.n = 0"
    meets(rival, "INSERT INTO t (k) VALUES ('old') ON CONFLICT DO NOTHING", None)
    meets(rival, upsert.format("old"), xid)
    rival.sql("SET treaty.wait_for_unknown_duplicates = off")
    meets(rival, upsert.format("old"), None)
    meets(rival, upsert.format("new"), xid)


def test_for_key_share_can_pass_a_row_whose_key_is_unchanged(w):
    db = w.database(TYPES, managed=True, serve=False)
    rival = impatient(db)
    rival.sql("SET treaty.wait_for_unchanged_keys = off")
    read = "SELECT k FROM t WHERE k = '{}' FOR {}; SELECT treaty_at.wait_for_locked_rows(true)"
    for key, security in itertools.product(("PRIMARY KEY (k)", "UNIQUE (k)"), ("", FORCE)):
        rival.sql(KEYED.format(f"ALTER TABLE t ADD {key}; {security}"))
        for held, added in KEY_CHANGES:
            xid = hold(db, held)
            meets(rival, read.format("old", "KEY SHARE"), None)
            meets(rival, read.format("old", "SHARE"), xid)
            if added:
                meets(rival, read.format(added, "KEY SHARE"), xid)
            undo(db, xid)


def test_an_insert_fails_as_it_does_without_capture(w):
    schema = """CREATE TABLE t (id int PRIMARY KEY, low int, high int, code text, divisor int, name text NOT NULL,
            CHECK (low < high), EXCLUDE USING gist (int4range(low, high) WITH &&), CHECK (code <> 'bad'), CHECK (divisor <> 0));
        CREATE UNIQUE INDEX ON t ((code::int)); CREATE UNIQUE INDEX ON t (name) WHERE 1 / divisor > 0;
        INSERT INTO t VALUES (1, 1, 2, '1', 1, 'old')"""
    db, twin = w.database(schema, serve=False), w.database(schema, install=False, serve=False).direct()
    rival, states = impatient(db), set()
    for row, clause in itertools.product(
        (
            "2, 9, 5, '2', 1, 'a'",
            "2, 5, 9, 'bad', 1, 'a'",
            "2, 5, 9, '2', 0, 'a'",
            "2, 5, 9, 'x', 1, NULL",
            "2, 5, 9, 'x', 1, 'a'",
            "1, 5, 9, 'x', 1, 'a'",
        ),
        ("", "ON CONFLICT DO NOTHING", "ON CONFLICT (id) DO NOTHING", "ON CONFLICT (id) DO UPDATE SET name = 'b'"),
    ):
        text = f"INSERT INTO t VALUES ({row}) {clause}"
        joined(rival)
        twin.sql("BEGIN")
        ours, theirs = rival.attempt(text), twin.attempt(text)
        check_equal(text, (ours.tag, ours.error), (theirs.tag, theirs.error))
        states.add(theirs.state)
        rival.sql("ROLLBACK")
        twin.sql("ROLLBACK")
    check_equal("the twin's errors", states, {None, "23514", "23502", "23505", "22P02"})

    # A value that fails in one index does not hide the duplicate in another.
    xid = hold(db, "INSERT INTO t VALUES (3, 3, 4, '3', 1, 'held')")
    rival.sql("SET treaty.wait_for_unknown_duplicates = off")
    meets(rival, "INSERT INTO t VALUES (3, 5, 9, 'x', 1, 'a') ON CONFLICT (id) DO NOTHING", xid)
    meets(rival, "INSERT INTO t VALUES (1, 5, 9, 'x', 1, 'a') ON CONFLICT (id) DO NOTHING", None)


main(globals())
