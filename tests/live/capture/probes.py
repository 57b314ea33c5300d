#!/usr/bin/env python3
"""A probe narrows only where that is safe, says when it is wide, and is compiled only while that is safe.

usage: probes.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]
"""

from capture_world import NATIVE, Answer, check, check_equal, main, pg_wire
from queries import SCHEMA
from reads_world import (
    AFTER,
    PLAIN,
    agents_round,
    before,
    call,
    compile_text,
    conflict,
    hold,
    join,
    shop,
    undo,
    would_wait,
)

PREPARED = "SELECT count(*) FROM pg_prepared_statements"


def test_a_pattern_holds_under_each_collation(w):
    """The server's own comparisons are the oracle."""
    db = shop(w)
    # Letters whose case leaves ASCII, enters it or changes their number, and a combining dot.
    db.root.sql(
        r"""CREATE TEMP TABLE word AS WITH letter (c) AS (SELECT regexp_split_to_table(
              U&'iIkS\0130\0131\212A\00DF\00CC\0307%_', '') UNION VALUES (''), ('\\'), ('\_'))
            SELECT DISTINCT a.c || b.c AS x FROM letter a, letter b"""
    )
    for collation in '"C"', '"default"', '"tr-x-icu"', '"lt-x-icu"', '"und-x-icu"':
        value, pattern = (f"{side}.x COLLATE {collation}" for side in "vp")
        for operator, has_wildcards in ("=", False), ("LIKE", True):
            matches = [f"{value} ILIKE p.x"] * has_wildcards + [
                f"{f}({value}) {operator} {g}({pattern})"
                for f in ("lower", "upper", "")
                for g in ("lower", "upper", "")
            ]
            missed = db.root.sql(
                f"SELECT count(*) > 200, array_agg((v.x, p.x)) FILTER (WHERE NOT treaty_at.may_match(v.x, ARRAY[p.x],"
                f" {has_wildcards})) FROM word v, word p WHERE {' OR '.join(matches)}"
            )
            check_equal(f"the missed pairs of {operator} under {collation}", missed, "t|")

    # Each character that has a case, also under the C library's rules and those for Greek.
    for collation in "C.utf8", "tr-x-icu", "lt-x-icu", "el-x-icu", "und-x-icu":
        missed = db.root.sql(
            f"""SELECT count(*) > 2000, array_agg(to_hex(n)) FILTER (WHERE NOT treaty_at.may_match(c, ARRAY[other], false))
            FROM generate_series(1, 125300) n, chr(CASE WHEN n NOT BETWEEN 55296 AND 57343 THEN n END) c,
              LATERAL (VALUES (lower(c COLLATE "{collation}")), (upper(c COLLATE "{collation}"))) v (other) WHERE other <> c"""
        )
        check_equal(f"the missed characters under {collation}", missed, "t|")
    for value, pattern in ("Émile", "bob"), ("José", "%bob%"), ("Jose", "李四"), ("张三", "李四"), ("Иван", "пётр%"):
        check_equal(value, db.root.sql(f"SELECT treaty_at.may_match('{value}', ARRAY['{pattern}'], true)"), "f")

    hold(db, "UPDATE buyer SET name = 'I' WHERE id = 1")
    check("Turkish", would_wait(db.direct(), r"""SELECT FROM buyer WHERE lower(name COLLATE "tr-x-icu") = U&'\0131'"""))
    db = shop(w, SCHEMA.format(deterministic="false").replace("ks-level2", "ka-shifted"))
    hold(db, "UPDATE buyer SET name = 'x-y' WHERE id = 1")
    text = "SELECT id FROM buyer WHERE lower(name COLLATE loose) = 'xy'"
    check("nondeterministic", db.root.sql(text) == "1" and would_wait(db.direct(), text))


def test_returning_sees_the_partner_of_the_new_row(w):
    db = shop(w)
    hold(db, "UPDATE item SET n = 9 WHERE id = 2")
    returning = "RETURNING (SELECT n FROM item i WHERE i.id = s.n)"
    for table in "sale", "part":
        check(table, would_wait(db.direct(), f"UPDATE {table} s SET n = 2 WHERE n = 1 {returning}"))
    if w.version >= 17:
        merge = "MERGE INTO sale s USING (SELECT) v ON s.n = 1 WHEN MATCHED THEN UPDATE SET n = 2"
        check("MERGE", would_wait(db.direct(), f"{merge} {returning}"))


def test_only_a_widened_wait_suggests_the_opt_out(w):
    db = shop(w)
    db.root.sql(
        "ALTER TABLE buyer ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY p ON buyer USING (n > 0)"
    )
    hold(db, "; ".join(f"DELETE FROM {table} WHERE id = 1" for table in ("item", "buyer", "part")))
    reader, passed = db.direct(), []
    for text, table, kind in (
        ("SELECT FROM item WHERE md5(name) = 'secret'", "item", "a function"),
        ("SELECT FROM part WHERE name > 'secret'", "part", "operator"),
        ("SELECT FROM item WHERE id = (SELECT max(n) FROM sale)", "item", "subquery"),
        ("SELECT FROM item JOIN unnest('{7,8}'::int[]) k ON id = k", "item", "join"),
        ("SELECT FROM item i JOIN sale s ON i.id = s.item WHERE s.n > 0 AND abs(s.n) = 2", "item", "a function"),
        (
            "SELECT c FROM sale s JOIN (SELECT n, count(*) c FROM item GROUP BY n) i ON i.n = s.id WHERE s.n = 2",
            "item",
            "aggregate",
        ),
        ("SELECT FROM item WHERE name::int = 1", "item", "has failed"),
        ("SELECT FROM buyer WHERE name = 'secret'", "buyer", "row-level security"),
    ):
        said = conflict(reader, text)
        if NATIVE and not said:  # the hook understands more conditions, and the deleted rows are in no result
            passed.append(text)
            continue
        check(
            text,
            f"{table} was widened" in said and kind in said and "'undecided'" in said and "secret" not in said,
            said,
        )
    check_equal("the reads that only the hook lets pass", len(passed), 5 * NATIVE)
    for text in (
        "SELECT sum(n) FROM item",
        "SELECT FROM item WHERE name = 'a' AND n IS NOT NULL LIMIT 1",
        "SELECT FROM item WHERE id = 1 AND md5(name) <> ''",
        "SELECT FROM receipt WHERE id = 1",
        "SELECT FROM buyer WHERE id = 1",
    ):
        check(text, "treaty.reads" not in (said := conflict(reader, text)), said)


def test_the_guides_recipe_for_row_level_security(w):
    db = shop(w)
    db.root.sql(
        "ALTER TABLE sale ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;"
        "CREATE POLICY tenant ON sale USING (buyer = current_setting('app.buyer')::int)"
    )
    stranger, reader = hold(db, "UPDATE sale SET n = 9 WHERE id = 1"), db.direct()
    reader.sql("SET app.buyer = 2")
    check("a read by key passes", not would_wait(reader, "SELECT n FROM sale WHERE id IN (2, 3)"))
    waiting = db.blocked(reader, before(join(reader), "SELECT sum(n) FROM sale"))
    undo(db, stranger)
    check("a sum before the first write holds up no rollback", waiting.result().state in (None, "40001"))


def compiled(db, session, text, types=()):
    agents_round(db)
    probe = compile_text(join(session), text, types)
    session.sql("ROLLBACK")
    return probe


def verdict(session, probe, *literals, setup="SELECT"):
    join(session).sql(setup)
    said = session.sql(call("before_text", probe, literals))
    session.sql(f"{AFTER}; ROLLBACK")
    return said


def test_a_compiled_probe_is_as_narrow_with_typed_parameters(w):
    db = shop(w)
    hold(db, "DELETE FROM buyer WHERE id = 2")
    reader = db.direct()
    for condition, types, rival, stranger in (
        ("n > $1", ["numeric"], "1.5", "2.0"),
        ("id = $1::int", ["int2"], "2", "NULL"),
        ("id = ANY ($1)", [], "'{2,3}'", "'{1}'"),
        ("name IN ($1, $2)", ["varchar", "varchar"], "'x', 'b'", r"'it''s', '\'"),
        ("upper(name) = upper($1)", [], "'B'", "'A'"),
    ):
        probe = compiled(db, reader, f"SELECT FROM buyer WHERE {condition}", types)
        check_equal(condition, [verdict(reader, probe, values) for values in (rival, stranger)], ["found", "clear"])

    # Its generic plan is wider, and must cause no wait.
    probe = compiled(db, reader, "SELECT FROM item WHERE id = $1 + 1")
    check_equal("the verdict", join(reader).sql(call("before_text", probe, ["0"])), "clear")
    hold(db, "DELETE FROM item WHERE id = 2")
    reader.sql(f"{AFTER}; ROLLBACK")

    for text in (
        "SELECT FROM buyer WHERE name = '$1' AND id = $1",
        "SELECT FROM buyer WHERE seen < 'today'",
        "TABLE no",
        "TABLE item; TABLE sale",
    ):
        check_equal(text, compiled(db, reader, text), "")
    for text, is_plain in (
        ("SELECT count(*) FROM receipt WHERE name = $1 OR id IN (1, 2) LIMIT 1", True),
        ("SELECT 1 / n FROM item", False),
        ("SELECT name::int FROM item", False),
        ("SELECT random() FROM item", False),
        ("SELECT (SELECT n FROM item)", False),
        ("SELECT FROM item FOR UPDATE", False),
        ("WITH gone AS (DELETE FROM item) SELECT", False),
    ):
        check(text, f'"plain": {is_plain}'.lower() in compiled(db, reader, text))


def test_a_compiled_probe_ends_with_its_schema_and_settings(w):
    db, text = shop(w), "SELECT FROM shelf WHERE n = $1"
    owner, reader = db.direct(), db.direct()
    owner.sql("CREATE SCHEMA other; CREATE VIEW shelf AS SELECT n FROM sale")
    probe = compiled(db, reader, text)
    db.root.sql(
        "UPDATE treaty_at.uncovered SET listed = listed - interval '5s';"
        "UPDATE treaty_at.floor SET writer = pg_current_xact_id()::xid"
    )
    db.root.sql("SELECT treaty_at.list_uncovered()")
    for setup, expected in (
        ("SELECT", "clear"),
        ("DEALLOCATE ALL", "clear"),
        ("SET LOCAL search_path = other, public", "outdated"),
        ("SET LOCAL TimeZone = 'Asia/Tokyo'", "outdated"),
        ("SET LOCAL treaty.compiled_probes = off", "outdated"),
        ("CREATE TEMP VIEW shelf AS TABLE buyer", "outdated"),
    ):
        check_equal(setup, verdict(reader, probe, "1", setup=setup), expected)

    # The view gets another table between the probe and the statement.
    holder = hold(db, "DELETE FROM buyer")
    check_equal(
        "before", join(reader).sql("SET LOCAL treaty.lock_wait = 0;" + call("before_text", probe, ["1"])), "clear"
    )
    owner.sql("CREATE OR REPLACE VIEW shelf AS SELECT n FROM buyer")
    reader.fails(f"TABLE shelf; {AFTER}", "40001", holder)
    reader.sql("ROLLBACK")
    undo(db, holder)

    for ddl in (
        "ALTER TYPE mood RENAME TO temper",
        "ALTER TABLE buyer ALTER mood TYPE text",
        "ALTER TABLE buyer DROP mood",
    ):
        probe = compiled(db, reader, "SELECT FROM buyer WHERE mood = $1")
        check_equal(f"before {ddl}", verdict(reader, probe, "'calm'"), "clear")
        owner.sql(ddl)
        db.root.sql("SELECT treaty_at.list_uncovered()")
        for session in reader, db.direct():
            check_equal(ddl, [verdict(session, probe, value) for value in ("'calm'", "'odd'")], ["outdated"] * 2)


FAMILIES = """
CREATE TABLE ancestor (id int PRIMARY KEY); CREATE TABLE heir (PRIMARY KEY (id)) INHERITS (ancestor);
CREATE SCHEMA far; CREATE TABLE far."Odd ""part" (id int PRIMARY KEY) PARTITION BY HASH (id);
CREATE TABLE far.odd PARTITION OF far."Odd ""part" FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE TABLE far.item (id int) PARTITION BY HASH (id);
CREATE TABLE far.item_0 PARTITION OF far.item FOR VALUES WITH (MODULUS 1, REMAINDER 0);
CREATE VIEW near AS TABLE part; CREATE VIEW nearer AS TABLE near; CREATE MATERIALIZED VIEW copied AS TABLE part;
CREATE FUNCTION hidden(int) RETURNS SETOF part LANGUAGE sql STABLE AS 'SELECT * FROM part WHERE id = $1'
"""
LOCKED = """SELECT relname FROM pg_locks JOIN pg_class c ON c.oid = relation
WHERE pid = {} AND relnamespace::regnamespace::text IN ('public', 'far')"""


def test_compiling_neither_waits_for_a_table_nor_keeps_its_lock(w):
    db = shop(w, f"{PLAIN}; {FAMILIES}")
    agents_round(db)
    reader, maintenance = db.direct(), db.direct()
    reader.sql("SET statement_timeout = '1min'; SET client_min_messages = debug1")  # maintenance outlasts that
    locks = LOCKED.format(reader.sql("SELECT pg_backend_pid()"))

    def attempt(text):
        """Whether the text gets a probe, and whether the compiler gave up after it had begun to plan."""
        join(reader).socket.sendall(pg_wire.query(f"SELECT treaty_at.compile_text($text${text}$text$)"))
        replies = reader.read()
        answer = Answer(replies)
        check(text, not answer.error, answer.error)
        check_equal(f"the locks after {text}", db.root.sql(locks), "")
        reader.sql("ROLLBACK")
        return bool(answer.rows), any(kind == "N" and b"no compiled probe" in body for kind, body in replies)

    for obstacle in "SELECT", "LOCK part_2, heir, far.odd":
        maintenance.sql("BEGIN; " + obstacle)
        for text in (
            "SELECT n FROM part WHERE id = $1",
            'UPDATE "public"."part" SET n = 0 WHERE id = $1',
            "DELETE FROM sale USING PART WHERE part.id = $1",
            "SELECT FROM nearer WHERE id = $1",
            "SELECT FROM ancestor WHERE id = $1",
            'SELECT FROM far."Odd ""part" WHERE id = $1',
        ):
            check_equal(f"{text} after {obstacle}", attempt(text), (False, False))
        check_equal(f"an inlined function after {obstacle}", attempt("SELECT FROM hidden($1)"), (False, True))
        for text in "SELECT FROM item WHERE id = $1", "SELECT FROM copied WHERE id = $1":
            check_equal(text, attempt(text), (True, False))
        maintenance.sql("ROLLBACK")

    join(reader).sql("TABLE part")
    check("a probe beside a partitioned table", compile_text(reader, "SELECT FROM sale WHERE id = $1"))
    check_equal("the session's lock_timeout", reader.sql("SHOW lock_timeout"), "0")


def test_a_write_commits_beside_a_foreign_partition(w):
    db = shop(w)
    db.root.sql(
        """CREATE EXTENSION postgres_fdw;
        CREATE SERVER archive FOREIGN DATA WRAPPER postgres_fdw;
        CREATE TABLE tiered (id int, day int, n int) PARTITION BY LIST (day);
        CREATE FOREIGN TABLE tiered_0 PARTITION OF tiered FOR VALUES IN (0) SERVER archive;
        CREATE TABLE tiered_2 PARTITION OF tiered (PRIMARY KEY (id)) FOR VALUES IN (2);
        INSERT INTO tiered VALUES (1, 2, 0); GRANT ALL ON tiered TO app"""
    )
    agents_round(db)
    writer = join(db.direct())
    compile_text(writer, "UPDATE tiered SET n = 1 WHERE day = $1")
    writer.sql("UPDATE tiered SET n = 1 WHERE day = 2")
    writer.sql("SELECT treaty_at.close_branch(current_setting('treaty.xid'), 10000, 0, true); COMMIT")
    check_equal("the row", db.root.sql("SELECT n FROM tiered_2"), "1")


def test_a_session_keeps_a_bounded_number_of_probes(w):
    db = shop(w)
    reader = db.direct()
    reader.sql("SET treaty.compiled_probes = 3; PREPARE own AS SELECT")
    for n in range(5):
        check_equal("the verdict", verdict(reader, compiled(db, reader, f"SELECT FROM item WHERE id = {n}")), "clear")
    check_equal("its prepared statements", reader.sql(PREPARED), "4")
    reader.sql("SET treaty.compiled_probes = off")
    check_equal("without the cache", compiled(db, reader, "TABLE item"), "")


main(globals())
