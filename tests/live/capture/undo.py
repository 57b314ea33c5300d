#!/usr/bin/env python3
"""A rollback hides no row from a waiting writer, and `treaty at check` names what could make it hang.

usage: undo.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import json

from capture_world import NATIVE, check, check_equal, main, until

QUEUE = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
PLAIN = "t (id int PRIMARY KEY, name text, pos int UNIQUE, hits int)"
PARTED = """t (id int, name text, pos int, hits int, PRIMARY KEY (id, pos)) PARTITION BY LIST (pos);
    CREATE TABLE low PARTITION OF t FOR VALUES IN (1, 2); CREATE TABLE high PARTITION OF t DEFAULT"""
SWAP = "UPDATE t SET pos = -1 WHERE id = 1; UPDATE t SET pos = 1 WHERE id = 2; UPDATE t SET pos = 2 WHERE id = 1"
# A table, what the holder does to the rows 'a' and 'b', and whether its rollback needs the table's lock.
HOLDERS = [
    (PLAIN, SWAP, True),
    (PARTED, "UPDATE t SET pos = 7 WHERE id = 1", True),
    (
        PLAIN.replace("id int", "id int GENERATED ALWAYS AS IDENTITY (START 5)"),
        "UPDATE t SET id = DEFAULT WHERE id = 1",
        True,
    ),
    (
        PLAIN.replace(" UNIQUE", ""),
        "UPDATE t SET id = 9 WHERE id = 1; UPDATE t SET id = 1 WHERE id = 2; UPDATE t SET id = 2 WHERE id = 9",
        True,
    ),
    (
        "t (id int, name text, pos int, hits int)",
        ";".join(f"UPDATE t SET pos = pos + 10 WHERE id = {n}" for n in (1, 2, 1)),
        True,
    ),
    (PLAIN, "UPDATE t SET pos = pos + 10; UPDATE t SET pos = pos + 10 WHERE id = 1; INSERT INTO t VALUES (3)", False),
    (PLAIN, "UPDATE t SET id = id + 10", False),
    (PLAIN, "DELETE FROM t; INSERT INTO t VALUES (1, 'a', 5, 0)", False),
    (PARTED, "UPDATE t SET hits = 5; INSERT INTO t VALUES (3, 'c', 7)", False),
    ("t (id int, name text, pos int, hits int)", "UPDATE t SET pos = pos + 10", False),
]


AT_THE_ROW = "SET treaty.reads = undecided"  # or the extension makes a writer wait before its scan


def test_a_waiting_writer_finds_its_row(w):
    """The undo is done, and has not committed yet."""
    db = w.database("SELECT", serve=False)
    app, agent = db.direct(), db.direct()
    app.sql(AT_THE_ROW)
    for n, (table, held, locks) in enumerate(HOLDERS):
        app.sql(
            f"DROP TABLE IF EXISTS t; CREATE TABLE {table}; INSERT INTO t OVERRIDING SYSTEM VALUE VALUES (1, 'a', 1, 0), (2, 'b', 2, 0)"
        )
        app.sql(f"SELECT treaty_at.enter('tc:7090:{n}'); {held}")
        check_equal("the dirty rows", agent.sql(f"BEGIN; SELECT count(*) FROM treaty_at.undo('tc:7090:{n}')"), "0")
        check_equal(
            f"whether the undo of {held} locks a table",
            agent.sql("SELECT count(*) > 0 FROM pg_locks WHERE locktype = 'relation' AND mode = 'ExclusiveLock'"),
            "t" if locks else "f",
        )
        waiting = app.later("UPDATE t SET hits = hits + 1 WHERE name = 'a'")
        until("the writer waits", lambda: db.root.sql(QUEUE) == "1")
        agent.sql("COMMIT")
        check_equal(f"the write after {held}", waiting.result().tag, "UPDATE 1")
        check_equal("the rows", app.sql("SELECT * FROM t ORDER BY id"), "1|a|1|1\n2|b|2|0")


def test_a_row_that_a_cascade_takes_along_is_locked_too(w):
    db = w.database(
        f"""CREATE TABLE {PLAIN}; INSERT INTO t VALUES (1, 'a', 1, 0), (2, 'b', 2, 0);
        CREATE TABLE child (t int REFERENCES t ON DELETE CASCADE, hits int); INSERT INTO child VALUES (1, 0)""",
        managed=True,
        serve=False,
    )
    app, agent = db.direct(), db.direct()
    app.sql(f"{AT_THE_ROW}; SELECT treaty_at.enter('tc:7090:1'); {SWAP}")
    agent.sql("BEGIN; SELECT FROM treaty_at.undo('tc:7090:1')")
    waiting = app.later("UPDATE child SET hits = 1")
    until("the writer waits", lambda: db.root.sql(QUEUE) == "1")
    agent.sql("COMMIT")
    check_equal("the write", waiting.result().tag, "UPDATE 1")


def test_a_cascade_never_takes_rows_of_an_excluded_table_along(w):
    db = w.database(
        f"""CREATE TABLE {PLAIN}; INSERT INTO t VALUES (1, 'a', 1, 0), (2, 'b', 2, 0);
        CREATE TABLE log (t int REFERENCES t ON DELETE CASCADE); INSERT INTO log VALUES (1)""",
        "--exclude",
        "log",
        serve=False,
    )
    db.direct().sql(f"SELECT treaty_at.enter('tc:7090:1'); {SWAP}")
    db.root.fails("SELECT treaty_at.undo('tc:7090:1')", "23000", "does not cover")
    db.install("--exclude", "")
    db.root.sql("SELECT treaty_at.undo('tc:7090:1')")
    check_equal("the rows", db.root.sql("SELECT pos FROM t JOIN log ON log.t = id"), "1")


def test_a_rollback_passes_event_triggers(w):
    db = w.database(f"""CREATE TABLE {PLAIN.replace("UNIQUE", "UNIQUE DEFERRABLE")}; INSERT INTO t VALUES (1, 'a', 1, 0), (2, 'b', 2, 0);
        ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY anyone ON t USING (true);
        CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.hits := NEW.hits + 1; RETURN NEW; END';
        CREATE TRIGGER touch BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION touch()""")
    db.root.sql("""CREATE FUNCTION no_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'the schema is frozen'; END $$;
        CREATE EVENT TRIGGER no_ddl ON ddl_command_start EXECUTE FUNCTION no_ddl()""")
    before, xid = db.dump(), w.begin()
    db.joined(xid).sql(SWAP)
    w.finish(xid, "rollback")
    check_equal("the database", db.dump(), before)
    db.stop()


def test_at_check_names_the_limits_as_warnings(w):
    db = w.database(
        """CREATE UNLOGGED TABLE cache (id int PRIMARY KEY); CREATE DOMAIN future AS date CHECK (VALUE >= current_date);
        CREATE TABLE offer (id int PRIMARY KEY, until timestamptz CONSTRAINT is_open CHECK (until > clock_timestamp()), due future,
                            name text CHECK (length(name) > 0), CHECK (until > due));
        CREATE FUNCTION own(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT $1 -- not FOR UPDATE'; CREATE UNIQUE INDEX ON offer (own(name));
        CREATE FUNCTION locks() RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM FROM offer FOR NO KEY UPDATE; END';
        CREATE FUNCTION atomic() RETURNS int BEGIN ATOMIC SELECT id FROM offer FOR SHARE; END;
        CREATE VIEW locked AS SELECT * FROM offer FOR UPDATE""",
        managed=True,
    )
    db.direct().sql(
        "CREATE FUNCTION waits() RETURNS int LANGUAGE sql AS 'SELECT id FROM offer o WHERE treaty_at.wait(o) FOR UPDATE'"
    )
    db.root.sql("""CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
        CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION audit()""")

    def warnings():
        return sorted(
            found["what"]
            for found in json.loads(w.tc.good("at", "check", db.dsn, "--json", "--strict"))["capture"]["warnings"]
            if found.get("code") != "no_agent"
        )

    expected = [
        "index public.offer_own_idx",
        "constraint is_open of public.offer",
        "domain public.future of public.offer.due",
        "event trigger audit",
        "routine public.atomic()",
        "routine public.locks()",
        "table public.cache is unlogged",
        "view public.locked",
    ]
    if NATIVE:  # it keeps those locks itself
        expected = [words for words in expected if not words.startswith(("routine", "view"))]
    found = warnings()
    check(
        "the warnings",
        len(found) == len(expected) and all(words in text for words, text in zip(expected, found, strict=True)),
        *found,
    )

    # The cure for the constraint works on a rollback that hangs already.
    db.root.sql("INSERT INTO offer VALUES (1, clock_timestamp() + '1s')")
    xid = w.begin()
    db.joined(xid).sql("UPDATE offer SET until = until + '1 day'")
    db.root.sql("SELECT pg_sleep(1)")
    branch = w.hangs(xid)
    check("the error names it", "is_open" in branch["last_error"], branch)
    db.root.sql(
        "BEGIN; SET LOCAL treaty.bypass = on; ALTER TABLE offer DROP CONSTRAINT is_open,"
        " ADD CONSTRAINT is_open CHECK (until > clock_timestamp()) NOT VALID; COMMIT"
    )
    check("its warning is gone", not any("is_open" in text for text in warnings()))
    w.tc.treaty("tx", "retry", xid, "--yes", "--reason", "test")
    until("the bypass has marked the row", lambda: "dirty" in w.tc.api("transactions/" + xid)["last_error"])
    w.tc.good("tx", "resolve", xid, branch["id"], "--use-undo", "--yes", "--reason", "test")
    w.finish(xid, "rollback")
    db.stop()


main(globals())
