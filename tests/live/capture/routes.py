#!/usr/bin/env python3
"""Whatever route a write takes, it commits as on a twin without Treaty, and rolls back exactly.

Each case runs with the replica role and, under a managed admin, without it.
usage: routes.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
ONLY=TEXT keeps the routes whose names contain the text.
"""

import os

from capture_world import OFFSET, Answer, check, check_equal, main, pg_wire

TRIGGER = "CREATE FUNCTION {0}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {1} END $$;"

# name: (schema, statements[, the first server version that has them])
CASES = {
    "a function that takes from several rows": (
        """
        CREATE TABLE batch (id int PRIMARY KEY, item text, free int);
        CREATE TABLE taken (id serial PRIMARY KEY, batch int NOT NULL REFERENCES batch, n int);
        INSERT INTO batch VALUES (1, 'tea', 4), (2, 'tea', 9);
        CREATE FUNCTION take(wanted int) RETURNS int LANGUAGE plpgsql AS $$
        DECLARE b batch;
        BEGIN
          FOR b IN SELECT * FROM batch ORDER BY id FOR UPDATE LOOP
            UPDATE batch SET free = free - least(b.free, wanted) WHERE id = b.id;
            INSERT INTO taken VALUES (b.id, b.id, least(b.free, wanted));
            wanted := wanted - least(b.free, wanted);
          END LOOP;
          RETURN wanted;
        END $$""",
        ["SELECT take(6)"],
    ),
    "triggers that read, audit, guard, stamp and notify": (
        """
        CREATE TABLE doc (id int PRIMARY KEY, posted bool, amount int, editor text);
        CREATE TABLE audit (op text, was jsonb, became jsonb);
        INSERT INTO doc VALUES (1, false, 80, 'first'), (2, false, 5, 'first');"""
        + TRIGGER.format("within", "IF (SELECT sum(amount) FROM doc) > 999 THEN RAISE 'over'; END IF; RETURN NULL;")
        + TRIGGER.format("log", "INSERT INTO audit VALUES (TG_OP, to_jsonb(OLD), to_jsonb(NEW)); RETURN NULL;")
        + TRIGGER.format(
            "frozen",
            "IF OLD.posted THEN RAISE 'posted'; END IF; NEW.editor := current_setting('web.editor', true); RETURN NEW;",
        )
        + TRIGGER.format("never", "RAISE 'append-only';")
        + TRIGGER.format("ring", "NOTIFY docs; RETURN NULL;")
        + """
        CREATE TRIGGER within AFTER INSERT ON doc FOR EACH ROW EXECUTE FUNCTION within();
        CREATE TRIGGER log AFTER INSERT OR UPDATE OR DELETE ON doc FOR EACH ROW EXECUTE FUNCTION log();
        CREATE TRIGGER frozen BEFORE UPDATE ON doc FOR EACH ROW EXECUTE FUNCTION frozen();
        CREATE TRIGGER ring AFTER UPDATE ON doc EXECUTE FUNCTION ring();
        CREATE TRIGGER never BEFORE UPDATE OR DELETE ON audit EXECUTE FUNCTION never();
        ALTER TABLE audit ENABLE ALWAYS TRIGGER never""",
        [
            "BEGIN",
            "SET LOCAL web.editor = 'second'",
            "UPDATE doc SET posted = true WHERE id = 1",
            "COMMIT",
            "INSERT INTO doc VALUES (3, true, 7)",
            "DELETE FROM doc WHERE id = 2",
        ],
    ),
    "a trigger that updates its own row again": (
        "CREATE TABLE t (id int PRIMARY KEY, n int, twice int); INSERT INTO t VALUES (1, 1, 2);"
        + TRIGGER.format(
            "again", "UPDATE t SET twice = 2 * n WHERE id = NEW.id AND twice IS DISTINCT FROM 2 * n; RETURN NULL;"
        )
        + "CREATE TRIGGER again AFTER INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION again()",
        ["UPDATE t SET n = 5", "INSERT INTO t VALUES (2, 3)"],
    ),
    "a deferred trigger that writes": (
        "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE late (id int);"
        + TRIGGER.format("note", "INSERT INTO late VALUES (NEW.id); RETURN NULL;")
        + "CREATE CONSTRAINT TRIGGER note AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()",
        ["INSERT INTO t VALUES (1)", "BEGIN", "INSERT INTO t VALUES (2)", "COMMIT"],
    ),
    "procedures, blocks, prepared statements, views and rules": (
        """
        CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE log (n int); INSERT INTO t VALUES (1, 1), (2, 2);
        CREATE PROCEDURE bump(INOUT k int) LANGUAGE sql AS 'UPDATE t SET n = n + 1 WHERE id = k RETURNING n';
        CREATE FUNCTION sneak() RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES (9) RETURNING n';
        CREATE VIEW plain AS SELECT * FROM t; CREATE VIEW sneaky AS SELECT sneak();
        CREATE RULE also AS ON DELETE TO t DO ALSO INSERT INTO log VALUES (OLD.n);
        CREATE RULE keep AS ON DELETE TO log DO INSTEAD NOTHING""",
        [
            "CALL bump(1)",
            "DO $$ BEGIN INSERT INTO t VALUES (3, 3); END $$",
            "UPDATE plain SET n = 0 WHERE id = 3",
            "PREPARE p (int) AS DELETE FROM t WHERE id = $1",
            "EXECUTE p (1 + 1)",
            "SELECT * FROM sneaky",
            "BEGIN",
            "SELECT * FROM sneaky",
            "COMMIT",
            "SET treaty.reads = 'undecided'",  # the proxy refuses this COPY while reads wait
            "COPY (SELECT sneak()) TO STDOUT",
            "RESET treaty.reads",
            "EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF, BUFFERS OFF) SELECT sneak()",
        ],
    ),
    "MERGE": (
        "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2)",
        [
            "MERGE INTO t USING (VALUES (1), (2), (3)) s (id) ON s.id = t.id WHEN MATCHED AND n = 1 THEN DELETE"
            " WHEN MATCHED THEN UPDATE SET n = 9 WHEN NOT MATCHED THEN INSERT VALUES (s.id, 0)"
        ],
        15,
    ),
    "cascades and changed keys": (
        """
        CREATE TABLE a (id int PRIMARY KEY, code text UNIQUE);
        CREATE TABLE b (a int REFERENCES a ON UPDATE CASCADE ON DELETE CASCADE, n int, PRIMARY KEY (a, n));
        CREATE TABLE c (a int, n int, code text REFERENCES a (code) ON UPDATE SET NULL ON DELETE CASCADE,
                        FOREIGN KEY (a, n) REFERENCES b ON UPDATE CASCADE ON DELETE SET NULL);
        INSERT INTO a VALUES (1, 'x'), (2, 'y'), (3, 'z'); INSERT INTO b VALUES (1, 1), (1, 2), (2, 1), (3, 1);
        INSERT INTO c VALUES (1, 1, 'x'), (1, 1, 'x'), (2, 1, 'z'), (3, 1, 'y')""",
        [
            "UPDATE a SET id = 7 WHERE id = 1",
            "DELETE FROM a WHERE id = 2",
            "INSERT INTO a VALUES (1, 'y')",
            "INSERT INTO c VALUES (7, 2, 'y')",
            "UPDATE a SET code = 'w', id = 2 WHERE id = 3",
        ],
    ),
    "unique values that move and swap": (
        """
        CREATE TABLE t (id int PRIMARY KEY, pos int UNIQUE); INSERT INTO t SELECT i, i FROM generate_series(60, 1, -1) i;
        CREATE TABLE child (t int REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (1), (2)""",
        [
            "DO $$ BEGIN FOR i IN REVERSE 60..1 LOOP UPDATE t SET pos = pos + 1 WHERE id = i; END LOOP; END $$",
            "UPDATE t SET pos = 0 WHERE id = 1",
            "UPDATE t SET pos = 2 WHERE id = 2",
            "UPDATE t SET pos = 3 WHERE id = 1",
        ],
    ),
    "an index expression that fails outside its predicate": (
        """
        CREATE TABLE t (kind text, data jsonb); CREATE UNIQUE INDEX ON t (((data ->> 'n')::int)) WHERE kind = 'number';
        INSERT INTO t VALUES ('word', '{"n": "one"}')""",
        [
            """INSERT INTO t VALUES ('word', '{"n": "two"}'), ('number', '{"n": 2}')""",
            "DELETE FROM t WHERE data ->> 'n' = 'one'",
        ],
    ),
    "deferrable keys": (
        """
        CREATE TABLE t (id int PRIMARY KEY DEFERRABLE, pos int UNIQUE DEFERRABLE INITIALLY DEFERRED);
        INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)""",
        ["UPDATE t SET id = 4 - id", "UPDATE t SET pos = pos % 3 + 1"],
    ),
    "rows that refer to each other": (
        """
        CREATE TABLE person (id int PRIMARY KEY, home int); CREATE TABLE address (id int PRIMARY KEY, person int NOT NULL REFERENCES person);
        ALTER TABLE person ADD FOREIGN KEY (home) REFERENCES address;
        INSERT INTO person VALUES (9); INSERT INTO address VALUES (9, 9); UPDATE person SET home = 9""",
        [
            "INSERT INTO person VALUES (1)",
            "INSERT INTO address VALUES (1, 1)",
            "UPDATE person SET home = nullif(id, 9)",
            "DELETE FROM address WHERE id = 9",
            "DELETE FROM person WHERE id = 9",
        ],
    ),
    "equal rows without a key": (
        """
        CREATE TABLE t (n numeric, j json, p point); CREATE TABLE empty ();
        INSERT INTO t VALUES (1.0, '{"a": 1}'), (1.0, '{"a": 1}'), (1.00, '{"a":1}'), (NULL, NULL), (NULL, NULL)""",
        [
            "DELETE FROM t WHERE ctid = (SELECT min(ctid) FROM t WHERE n::text = '1.0')",
            "INSERT INTO t SELECT * FROM t",
            "UPDATE t SET p = '(0.1,2)' WHERE n IS NULL",
            "INSERT INTO empty DEFAULT VALUES",
        ],
    ),
    "partitions and inheritance": (
        """
        CREATE TABLE t (id int, zone text, n int, PRIMARY KEY (id, zone)) PARTITION BY LIST (zone);
        CREATE TABLE east PARTITION OF t FOR VALUES IN ('e'); CREATE TABLE west (n int, zone text NOT NULL, id int NOT NULL);
        ALTER TABLE t ATTACH PARTITION west FOR VALUES IN ('w');
        CREATE TABLE ref (id int, zone text, FOREIGN KEY (id, zone) REFERENCES t ON DELETE CASCADE);
        CREATE TABLE base (id int PRIMARY KEY); CREATE TABLE derived (n int) INHERITS (base);
        INSERT INTO t VALUES (1, 'e', 1), (2, 'w', 2), (3, 'w', 3); INSERT INTO ref VALUES (2, 'w');
        INSERT INTO base VALUES (1); INSERT INTO derived VALUES (1, 5)""",
        [
            "UPDATE t SET zone = 'w' WHERE id = 1",
            "DELETE FROM t WHERE id = 2",
            "UPDATE west SET n = 0",
            "UPDATE base SET id = 2",
        ],
    ),
    "generated, identity, dropped and added columns": (
        """
        CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, gone int, n int, twice int GENERATED ALWAYS AS (2 * n) STORED);
        INSERT INTO t (n) VALUES (1), (2), (3); ALTER TABLE t DROP gone, ADD "Odd name" text NOT NULL DEFAULT 'filled'""",
        ["UPDATE t SET n = 7 WHERE id = 1", "DELETE FROM t WHERE id = 2", "UPDATE t SET id = DEFAULT WHERE id = 3"],
    ),
    "virtual columns and periods": (
        """
        CREATE TABLE t (id int4range, during daterange, n int, twice int GENERATED ALWAYS AS (2 * n), PRIMARY KEY (id, during WITHOUT OVERLAPS));
        CREATE TABLE ref (id int4range, during daterange, FOREIGN KEY (id, PERIOD during) REFERENCES t);
        INSERT INTO t VALUES ('[1,2)', '[2020-01-01,2021-01-01)', 1), ('[1,2)', '[2021-01-01,2022-01-01)', 2)""",
        [
            "UPDATE t SET n = 5 WHERE n = 1",
            "DELETE FROM t WHERE n = 2",
            "INSERT INTO ref VALUES ('[1,2)', '[2020-02-01,2020-03-01)')",
        ],
        18,
    ),
    "values under unusual settings": (
        r"""
        CREATE EXTENSION hstore; CREATE EXTENSION citext; CREATE EXTENSION ltree;
        CREATE TYPE mood AS ENUM ('a', 'b'); CREATE TYPE pair AS (x float8, d date); CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
        CREATE TABLE t (k bit(3), m money, c citext, l ltree, e mood, at timestamptz, f float8, i interval, b bytea, a int[], p pair,
                        j json, h hstore, x xml, r regclass, d positive, s text, PRIMARY KEY (k, m, c, l, e, at));
        INSERT INTO t VALUES ('101', 3.5, 'Ab', 'a.b', 'a', '2020-02-03 04:05:06+01', 0.1::float8 + 0.2, '-1 day 2 hours', '\x00ff5c', '[0:1]={1,NULL}',
                              (-0.0, '2020-02-03'), '{"a": 1, "a": 2}', 'k=>NULL', 'a<b/>', 't', 1, E'(",\\ \n')""",
        [
            "SET DateStyle = 'SQL, DMY'",
            "SET IntervalStyle = sql_standard",
            "SET extra_float_digits = -3",
            "SET TimeZone = 'Asia/Kolkata'",
            "SET bytea_output = escape",
            "UPDATE t SET c = 'aB', s = ''",
            "INSERT INTO t SELECT k, m, c, l, 'b', at, f, i, b, a, p, j, h, x, r, 2 FROM t",
            "DELETE FROM t WHERE e = 'a'",
            "INSERT INTO t (k, m, c, l, e, at, d) SELECT k, m, 'AB', l, 'a', at, 3 FROM t",
        ],
    ),
    "old rows that break a NOT VALID constraint": (
        """
        CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY, n int, parent int); INSERT INTO t VALUES (1, -1), (2, -2);
        INSERT INTO t VALUES (3, 3, 404); ALTER TABLE t ADD CONSTRAINT plus CHECK (n > 0) NOT VALID, ADD FOREIGN KEY (parent) REFERENCES parent NOT VALID;
        COMMENT ON CONSTRAINT plus ON t IS 'kept'""",
        ["UPDATE t SET n = 1 WHERE id = 1", "DELETE FROM t WHERE id > 1"],
    ),
    "forced row security, and an owner without DELETE": (
        """
        CREATE TABLE t (id int PRIMARY KEY, tenant text); CREATE TABLE entry (id int PRIMARY KEY, t int REFERENCES t);
        INSERT INTO t VALUES (1, 'a'), (2, 'b'); REVOKE UPDATE, DELETE ON entry FROM app;
        ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (tenant = current_setting('web.tenant'))""",
        [
            "SET web.tenant = 'a'",
            "INSERT INTO t VALUES (3, 'a')",
            "DELETE FROM t WHERE id = 1",
            "INSERT INTO entry VALUES (1, 3)",
        ],
    ),
    "savepoints, and transaction control inside a text": (
        "CREATE TABLE t (id int PRIMARY KEY)",
        [
            "BEGIN",
            "SAVEPOINT early",
            "INSERT INTO t VALUES (1)",
            "ROLLBACK TO early",
            "INSERT INTO t VALUES (2)",
            "COMMIT",
            "BEGIN",
            "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
            "INSERT INTO t VALUES (3)",
            "SAVEPOINT s",
            "INSERT INTO t VALUES (3)",
            "ROLLBACK\nTo s",
            "COMMIT",
            "INSERT INTO t VALUES (4); ROLLBACK; INSERT INTO t VALUES (5)",
            "INSERT INTO t VALUES (6); COMMIT; INSERT INTO t VALUES (7); SELECT 1/0",
        ],
    ),
    "temporary tables, lastval() and cursors": (
        "CREATE TABLE t (id serial PRIMARY KEY, n int); INSERT INTO t VALUES (-1, 0)",
        [
            "BEGIN",
            "CREATE TEMPORARY TABLE scratch (n int PRIMARY KEY) ON COMMIT DROP",
            "INSERT INTO scratch VALUES (4)",
            "INSERT INTO t (n) SELECT n FROM scratch",
            "SELECT lastval() = max(id) FROM t",
            "UPDATE t SET id = 0 WHERE n = 4",
            "DECLARE c CURSOR FOR SELECT n FROM t WHERE id = -1 FOR UPDATE",
            "FETCH c",
            "DELETE FROM t WHERE CURRENT OF c",
            "COMMIT",
            "CREATE TEMPORARY TABLE kept AS SELECT 1",
            "TRUNCATE kept",
            "DROP TABLE kept",
        ],
    ),
}


def play(session, statements):
    answers = [session.attempt(text) for text in statements]
    session.close()
    return [(a.rows, a.tag, a.state) for a in answers]


def rows_of(dump):
    return [line for line in dump if line and "treaty" not in line and not line.startswith("--")]


def test_every_route_is_undone(w):
    """SHORT=1 tries every second route, and the managed admin on a third of those."""
    only = os.environ.get("ONLY", "")
    check("ONLY matches a route", any(only in name for name in CASES), *CASES)
    for name, (schema, statements, *since) in CASES.items():
        if since and w.version < since[0] or only not in name:
            continue
        number = list(CASES).index(name) + OFFSET
        if os.environ.get("SHORT") and not only and number % 2:
            continue
        print(" ", name, flush=True)
        twin = w.database(schema, install=False, serve=False)
        expected = play(twin.direct(), statements)
        for managed in [False] if os.environ.get("SHORT") and number % 3 else [False, True]:
            db = w.database(schema, "--safe-tables", "doc", managed=managed)
            before = db.dump()
            rewind = db.root.sql(
                "SELECT format('SELECT setval(%L, %s, %L);', sequencename, coalesce(last_value, 1), last_value IS NOT NULL)"
                " FROM pg_sequences WHERE schemaname <> 'treaty_at'"
            )
            xid = w.begin()
            check_equal(name, play(db.joined(xid), statements), expected)
            check(f"{name} changes rows", db.dump() != before)
            w.finish(xid, "rollback")
            check(f"{name} is undone", db.dump() == before, set(db.dump()) ^ set(before))
            if not managed:
                db.root.sql(rewind)
                xid = w.begin()
                play(db.joined(xid), statements)
                w.finish(xid, "commit")
                ours, theirs = rows_of(db.dump()), rows_of(twin.dump())
                check(f"{name} commits", ours == theirs, set(ours) ^ set(theirs))
            check_equal("what capture has left", db.undecided(), 0)
            db.stop()


def test_copy_and_pipelines_are_undone(w):
    db = w.database("CREATE TABLE t (id int PRIMARY KEY)")
    xid = w.begin()
    session = db.joined(xid)

    def copy(data):
        session.socket.sendall(pg_wire.query("COPY t FROM STDIN"))
        check_equal("the server wants data", session.read("GZ")[-1][0], "G")
        session.socket.sendall(pg_wire.message("d", data) + pg_wire.message("c"))
        return Answer(session.read())

    check_equal("in autocommit", copy(b"1\n2\n").tag, "COPY 2")
    check_equal("a failed one", copy(b"9\n1\n").state, "23505")
    session.sql("BEGIN")
    check_equal("in a transaction", copy(b"3\n").tag, "COPY 1")
    session.sql("COMMIT")
    for first, state in ((10, None), (-5, "23505")):
        session.socket.sendall(
            b"".join(pg_wire.run("INSERT INTO t VALUES ($1)", first + n) for n in range(50)) + pg_wire.SYNC
        )
        check_equal("a pipeline", Answer(session.read()).state, state)
    check_equal("the rows", db.root.sql("SELECT count(*) FROM t"), "53")
    check_equal("its branches", len(w.tc.api("transactions/" + xid)["branches"]), 3)
    w.finish(xid, "rollback")
    check_equal("the rows afterwards", db.root.sql("SELECT count(*) FROM t"), "0")
    db.stop()


def test_what_cannot_be_undone_is_refused(w):
    db = w.database("""
        CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE MATERIALIZED VIEW summary AS SELECT count(*) FROM t;
        CREATE TABLE barrier (gid text, branch_id text, op text, barrier_id text); CREATE TABLE barrier_gate (id int); SELECT lo_create(77);
        CREATE FUNCTION wipe() RETURNS void LANGUAGE sql AS 'TRUNCATE t'; CREATE FUNCTION add() RETURNS int LANGUAGE sql AS 'INSERT INTO t VALUES (8) RETURNING id';
        CREATE PROCEDURE commits() LANGUAGE plpgsql AS $$ BEGIN DELETE FROM t; COMMIT; END $$""")
    db.root.sql(f"""CREATE EXTENSION postgres_fdw;
        CREATE SERVER here FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{db.root.address[1]}', dbname '{db.name}');
        CREATE USER MAPPING FOR app SERVER here OPTIONS (user 'app', password_required 'false');
        CREATE FOREIGN TABLE far (id int) SERVER here OPTIONS (table_name 't'); GRANT ALL ON far TO app""")
    before = db.dump()
    xid = w.begin()
    for text, state, words in (
        ("TRUNCATE t", "0A000", "use DELETE"),
        ("SELECT wipe()", "0A000", "use DELETE"),
        ("ALTER TABLE t ADD n int", "0A000", "ALTER TABLE cannot be undone"),
        ("DROP TABLE t CASCADE", "0A000", "DROP TABLE"),
        ("DO $$ BEGIN CREATE TABLE u (); END $$", "0A000", "CREATE TABLE"),
        ("REFRESH MATERIALIZED VIEW summary", "0A000", "REFRESH"),
        ("GRANT SELECT ON t TO PUBLIC", "0A000", "GRANT"),
        ("ALTER ROLE app PASSWORD 'x'", "0A000", "role"),
        ("INSERT INTO far VALUES (2)", "0A000", "foreign table public.far"),
        ("SELECT lo_put(77, 0, 'x')", "0A000", "large object"),
        ("SELECT lo_unlink(77)", "0A000", "large object"),
        ("INSERT INTO barrier VALUES ('g')", "0A000", "barrier"),
        ("SELECT set_config('treaty.xid', '', true), add()", "0A000", "treaty.xid was changed"),
        ("DECLARE c CURSOR WITH HOLD FOR SELECT add()", "0A000", "after the branch"),
        ("CALL commits()", "2D000", ""),
        ("BEGIN; DELETE FROM t; PREPARE TRANSACTION 'x'", "0A000", ""),
        ("BEGIN; DELETE FROM t; COMMIT AND CHAIN", "0A000", ""),
    ):
        session = db.joined(xid)
        session.fails(text, state, words)
        session.close()
    check_equal("reading a foreign table", db.joined(xid).sql("SELECT * FROM far"), "1")
    db.joined(xid).sql("INSERT INTO barrier_gate VALUES (1)")
    w.finish(xid, "rollback")
    check("nothing has changed", db.dump() == before, set(db.dump()) ^ set(before))
    db.stop()


def test_version_columns_keep_counting(w):
    db = w.database(
        "CREATE TABLE t (id int PRIMARY KEY, n int, version int2); INSERT INTO t VALUES (1, 0, 5), (2, 0, 5)",
        "--version-columns",
        "*.version",
    )
    xid = w.begin()
    db.joined(xid).sql("UPDATE t SET n = 1, version = version + 1 WHERE id = 1; DELETE FROM t WHERE id = 2")
    w.finish(xid, "rollback")
    check_equal("the rows", db.root.sql("SELECT * FROM t ORDER BY id"), "1|0|7\n2|0|5")
    db.stop()


def test_a_large_rollback_and_its_limit(w):
    db = w.database(
        "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE log (n int); INSERT INTO t SELECT generate_series(1, 12000), 0",
        serve=False,
    )
    db.serve("--rows-max", "25000")
    xid = w.begin()
    db.joined(xid).fails("UPDATE t SET n = 1; UPDATE t SET n = 2; UPDATE t SET n = 3", "54000", "rows_max")
    db.joined(xid).sql("UPDATE t SET n = 1; INSERT INTO log SELECT id % 7 FROM t")
    db.root.sql("VACUUM FULL")  # moves the rows
    w.finish(xid, "rollback")
    check_equal("the rows", db.root.sql("SELECT count(*), sum(n), (SELECT count(*) FROM log) FROM t"), "12000|0|0")
    db.stop()


main(globals())
