#!/usr/bin/env python3
"""A gate never opens where the probe finds a holder, and a gated text does what its own text does, once.

usage: gates.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]

test_random draws COUNT cases with SEED. Its oracles are the probe, and the text's result without the holder.
With the extension, its hook must likewise wait or give that result.
"""

import json
import os
import random
from collections import Counter
from typing import Any

from capture_world import NATIVE, CaptureWorld, Database, Session, check, check_equal, main, pg_wire, until
from reads_world import agents_round, before, call, compile_text, hold, join, undo

SCHEMA = """
CREATE TABLE item (id bigint PRIMARY KEY, name text, n int);
CREATE TABLE sale (id int PRIMARY KEY, name varchar(30), n int, buyer int2, item int);
CREATE TABLE pair (id int, name text COLLATE "C", n int, PRIMARY KEY (id, name));
CREATE TABLE log (id int, name text, n int);
CREATE TABLE part (id int, name text, n int) PARTITION BY LIST (id);
CREATE TABLE part_rest PARTITION OF part DEFAULT;
CREATE VIEW shown AS SELECT id, name, n FROM item;
CREATE INDEX ON sale (buyer); CREATE INDEX ON sale (name); CREATE INDEX ON log (name); CREATE INDEX ON item (name)"""
TABLES = "item", "sale", "pair", "log"
NAMES = "'a'", "'A'", "''", "'a b'", "'(1,\"x\")'", "'a\"'", "'b\\c'", "'é,'", "'1'"
# Each text has its tables, and the kinds of its parameters: a number or a string.
TEXTS = [
    *(
        (text.format(table), [table], kinds)
        for table in TABLES
        for text, kinds in [
            ("SELECT * FROM {} WHERE id = $1", "n"),
            ("SELECT * FROM {} WHERE name = $1 ORDER BY id, n, name LIMIT 2 -- the end", "s"),
            ("SELECT count(*) FROM {} WHERE n = $1", "n"),
            ("SELECT * FROM {} WHERE n IN ($1, $2)", "nn"),
            ("SELECT * FROM {} WHERE id IN ($1, $2) AND name = $3", "nns"),
            ("SELECT * FROM {} WHERE id = $1 OR n = $2", "nn"),
            ("SELECT * FROM {} WHERE n::text = $1", "s"),
            ("SELECT * FROM {} WHERE id = ($1 + 0.4)::int", "n"),
            ("SELECT * FROM {} WHERE name = $1::char(1)", "s"),
            ('SELECT * FROM {} WHERE name COLLATE "und-x-icu" = $1', "s"),
            ("UPDATE {} SET n = 9 WHERE name = $1 OR id = $2 RETURNING id", "sn"),
            ("DELETE FROM {} t WHERE t.name = $1 /* where */", "s"),
        ]
    ),
    ("SELECT sum(12 / (n - 4)), max(lower(name)) FROM sale WHERE buyer = $1", ["sale"], "n"),
    ("SELECT (SELECT sum(n) FROM sale WHERE item = i.id) FROM item i WHERE id = $1", ["sale", "item"], "n"),
    ("SELECT id FROM item i WHERE name = $1 AND NOT EXISTS (SELECT FROM log WHERE n = i.id)", ["item", "log"], "s"),
    ("SELECT * FROM shown WHERE id = $1", ["item", "log"], "n"),
    ("SELECT * FROM part WHERE id = $1", ["part"], "n"),
    ("SELECT * FROM part_rest WHERE n = $1", ["part"], "n"),
    *2
    * [
        ("SELECT * FROM sale s JOIN item i ON i.id = s.item WHERE s.buyer = $1", ["sale", "item"], "n"),
        ("SELECT * FROM sale s JOIN log l ON l.name = s.name WHERE s.id = $1", ["sale", "log"], "n"),
        ("SELECT * FROM public.sale s LEFT JOIN item i ON i.id = s.item WHERE s.id = $1", ["sale", "item"], "n"),
        ("SELECT * FROM item i LEFT JOIN sale s ON s.item = i.n WHERE i.id = $1", ["sale", "item"], "n"),
        ("SELECT * FROM sale s RIGHT JOIN item i ON i.id = s.item AND s.buyer = $1", ["sale", "item"], "n"),
        ("SELECT * FROM sale a JOIN sale b ON b.buyer = a.item WHERE a.id = $1", ["sale"], "n"),
        ("UPDATE item SET n = n + 1 WHERE id = $1 AND n > $2", ["item"], "nn"),
        ("UPDATE item SET n = s.n FROM sale s WHERE item.id = s.item AND s.id = $1", ["sale", "item"], "n"),
        ("DELETE FROM pair WHERE id = $1 AND name = $2", ["pair"], "ns"),
    ],
]
CASELESS = "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);"
# Each follows the compilation, and precedes the holder. The second text takes it back.
MIGRATIONS = [
    ("ALTER TABLE {0} ALTER n TYPE numeric(5, 1)", "ALTER TABLE {0} ALTER n TYPE int"),
    (
        CASELESS + "ALTER TABLE {0} ALTER name TYPE text COLLATE caseless",
        'ALTER TABLE {0} ALTER name TYPE text COLLATE "C"; DROP COLLATION caseless',
    ),
    ("CREATE TABLE child () INHERITS ({0})", "DROP TABLE child; ANALYZE {0}"),
    (
        "CREATE OR REPLACE VIEW shown AS SELECT id::bigint, name, n FROM log",
        "CREATE OR REPLACE VIEW shown AS SELECT id, name, n FROM item",
    ),
]


def gate_of(probe: dict[str, Any]) -> str | None:
    return probe.get("gate") or probe.get("read_gate")


def gated(db: Database, text: str, types: list[str]) -> tuple[Session, dict[str, Any]]:
    """A session that has prepared the gated text as `q`."""
    session = db.direct()
    agents_round(db)
    probe: dict[str, Any] = json.loads(compile_text(join(session), text, types))
    session.sql(f"ROLLBACK; PREPARE q {f'({", ".join(types)})' * bool(types)} AS {probe['gate']}")
    return session, probe


def after_gate(probe: dict[str, Any], *literals: str) -> str:
    return str(call("after_gate", json.dumps(probe), literals))


def test_random(w: CaptureWorld) -> None:
    db = w.database(SCHEMA, serve=False)
    draw, verdicts = random.Random(os.environ.get("SEED", "1")), Counter[str]()
    reader, pick = db.direct(), draw.choice
    for session in db.root, reader:
        session.sql("SET synchronous_commit = off; SET jit = off")

    def value(kind: str) -> str:
        return pick(NAMES) if kind == "s" else str(pick((1, 2, 3, 4)))

    def row(table: str, key: int) -> str:
        more = f", {value('n')}, {value('n')}" * (table == "sale")
        return f"INSERT INTO {table} VALUES ({key}, {value('s')}, {pick((value('n'), value('n'), 'NULL'))}{more})"

    def result(text: str, then: str = "SELECT") -> tuple[object, str]:
        reader.sql("SAVEPOINT s")
        answer = reader.attempt(text)
        later = reader.attempt(then)
        reader.sql("ROLLBACK TO s")
        return answer.state or (answer.tag, sorted(answer.rows.splitlines())), later.state or later.rows

    for _ in range(int(os.environ.get("COUNT", "70"))):
        fill = (f"DELETE FROM {t};" + ";".join(row(t, key) for key in (1, 2, 3)) for t in (*TABLES, "part"))
        db.root.sql(";".join(fill))
        agents_round(db)
        text, tables, kinds = pick(TEXTS)
        types = [pick(("varchar", "text") if kind == "s" else ("int4", "int8")) for kind in kinds]
        probe = json.loads(compile_text(join(reader), text, types) or "{}")
        reader.sql(f"ROLLBACK; DEALLOCATE ALL; SET plan_cache_mode = {pick(('auto', 'force_generic_plan'))}")
        if not gate_of(probe):
            check("the text has a gate", "part" in text, text)
            verdicts["no gate"] += 1
            continue
        check("a partition gets no gate", "part" not in text, text)
        calls = [list(map(value, kinds)) for _ in range(8)]
        reader.sql(f"PREPARE q ({', '.join(types)}) AS {gate_of(probe)}")
        join(reader).sql(f"EXECUTE q ({', '.join(calls[0])}); ROLLBACK")  # so that DDL meets a plan

        table = target = pick(tables)
        migration = pick(MIGRATIONS) if draw.random() < 0.25 or "shown" in text else None
        if migration and db.root.attempt("SET LOCAL ROLE app;" + migration[0].format(table)).error:
            migration = None  # as for a column of a view
        if migration and "child" in migration[0]:
            target = "child"
        elif migration and "TYPE" in migration[0]:  # as a driver does if the result's type has changed
            reader.sql(f"DEALLOCATE q; PREPARE q ({', '.join(types)}) AS {gate_of(probe)}")
        if migration and draw.random() < 0.5:
            agents_round(db)
        reader.sql(f"PREPARE own ({', '.join(types)}) AS {text}\n; BEGIN")
        alone = [result(f"EXECUTE own ({', '.join(values)})")[0] for values in calls]
        reader.sql("ROLLBACK")

        where = f"WHERE id = {pick((1, 2, 3))}"
        changes = [f"n = {value('n')}", "n = NULL", f"name = {value('s')}", "id = 4"]
        changes += [f"item = {value('n')}", f"buyer = {value('n')}"] * (table == "sale")
        writes = [row(table, 4).replace(table, target), f"DELETE FROM {table} {where}"] * 2
        write = pick(writes + [f"UPDATE {table} SET {change} {where}" for change in changes])
        holder = hold(db, write)
        if not migration and draw.random() < 0.3:  # the holder's tags are then of another layout
            column = pick(("name", "n"))
            ddl = pick(("CREATE INDEX IF NOT EXISTS {0}_{1}_idx ON {0} ({1})", "DROP INDEX IF EXISTS {0}_{1}_idx"))
            db.root.sql(ddl.format(table, column))
            agents_round(db)
            probe = json.loads(compile_text(join(reader), text, types))
            reader.sql(f"ROLLBACK; DEALLOCATE q; PREPARE q ({', '.join(types)}) AS {gate_of(probe)}")

        join(reader).sql("SET LOCAL treaty.lock_wait = 0")
        for values, expected in zip(calls, alone, strict=True):
            arguments = f"({', '.join(values)})"
            then = "SELECT treaty_at.was_shut()" if text.startswith("SELECT") else after_gate(probe, *values)
            got, answer = result(f"EXECUTE q {arguments}", then)
            reader.sql("SAVEPOINT plan; SET LOCAL plan_cache_mode = force_custom_plan")
            first_probe = before(reader, f"EXECUTE own {arguments}")
            reader.sql("ROLLBACK TO plan")
            finds = result(first_probe)[0] == "40001"
            case = text, values, migration, write, gate_of(probe), got, answer
            if answer in ("t", "shut"):
                check("a shut gate passes no row", isinstance(got, tuple) and got[0].endswith(" 0"), *case)
                verdicts["shut, " + ("needed" if finds else "harmless")] += 1
            elif "40001" in (got, answer):
                check("only an ungated write fails", migration and not text.startswith("SELECT") and finds, *case)
            else:
                check("the probe finds no holder", not finds, *case)
                check("the result is that without the holder", got == expected, expected, *case)
                verdicts["open" if answer != "stale" else answer] += 1
        reader.sql("ROLLBACK")
        if NATIVE:
            join(reader, hooked=True).sql("SET LOCAL treaty.lock_wait = 0")
            for values, expected in zip(calls, alone, strict=True):
                got = result(f"EXECUTE own ({', '.join(values)})")[0]
                check("a hooked statement", got in ("40001", expected), text, values, write, got)
            reader.sql("ROLLBACK")
        undo(db, holder)
        if migration:
            db.root.sql(migration[1].format(table))
    print(dict(verdicts))
    check("both outcomes are common", min(verdicts["open"], verdicts["shut, needed"]) > 20, verdicts)


def test_a_read_keeps_its_columns_and_its_parallel_plan(w: CaptureWorld) -> None:
    db = w.database(SCHEMA + "; INSERT INTO log SELECT n, 'a', n FROM generate_series(1, 99) n", serve=False)
    text = "SELECT l.id, l.name, i.id, 1 FROM log l LEFT JOIN item i ON i.n = l.n WHERE l.n = 5 ORDER BY 1"
    reader = db.direct()
    agents_round(db)
    gate = json.loads(compile_text(join(reader), text))["gate"]

    def description(query: str) -> list[bytes]:
        reader.socket.sendall(pg_wire.query(query))
        return [body for kind, body in reader.read() if kind in "TDC"]

    check_equal("the columns, rows and tag", description(gate), description(text))
    reader.sql("SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0")
    for query in text, gate:
        check(f"{query} has workers", "Gather" in reader.sql("EXPLAIN " + query))
    check_equal("an open gate", (reader.sql(gate), reader.sql("SELECT treaty_at.was_shut()")), ("5|a||1", "f"))
    hold(db, "DELETE FROM log WHERE n = 5")
    check_equal("a shut one", (reader.sql(gate), reader.sql("SELECT treaty_at.was_shut()")), ("", "t"))
    check_equal("its mark is gone", reader.sql("SELECT treaty_at.was_shut()"), "f")


def test_a_new_statement_trigger_fires_once(w: CaptureWorld) -> None:
    db = w.database(SCHEMA + "; INSERT INTO item VALUES (1, 'a', 1); INSERT INTO sale VALUES (1)", serve=False)
    text = "UPDATE item SET n = n + 1 WHERE id = $1"
    writer, probe = gated(db, text, ["int8"])
    db.root.sql(
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql"
        " AS 'BEGIN INSERT INTO log (n) SELECT count(*) FROM sale; RETURN NULL; END';"
        "CREATE TRIGGER audit AFTER UPDATE ON item EXECUTE FUNCTION audit()"
    )
    for key, tag in ("1", "UPDATE 1"), ("2", "UPDATE 0"):
        join(writer).socket.sendall(pg_wire.query(f"EXECUTE q ({key})"))
        replies = writer.read()
        check_equal("the notices", [pg_wire.fields(body)["C"] for kind, body in replies if kind == "N"], ["01T01"])
        check("the write has run", ("C", tag.encode() + b"\0") in replies, replies)
        check_equal("its second probe", writer.sql(after_gate(probe, key)), "stale")
        check_equal("the trigger's rows", writer.sql("SELECT count(*) FROM log; ROLLBACK"), "1")
    holder = hold(db, "DELETE FROM sale")
    join(writer).sql("EXECUTE q (1)")
    undo(db, holder)
    writer.fails(after_gate(probe, "1"), "40001", "sale", "rolled back")
    writer.sql("ROLLBACK")
    agents_round(db)
    check_equal("the new gate", json.loads(compile_text(join(writer), text, ["int8"]))["gate"], None)


def test_a_write_that_follows_its_row_gets_the_second_probe(w: CaptureWorld) -> None:
    db = w.database(SCHEMA + "; INSERT INTO item VALUES (1, 'a', 1), (2, 'a', 1)", serve=False)
    for condition in "id = $1 AND n = 1", "n = $1":
        writer, probe = gated(db, f"UPDATE item SET name = 'b' WHERE {condition}", ["int4"])
        rival = db.admin()
        rival.sql("BEGIN; SELECT treaty_at.enter('test:2:1'); UPDATE item SET n = 0 WHERE id = 1")
        update = join(writer).later("EXECUTE q (1)")
        until("the write waits", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1")
        rival.sql("SELECT treaty_at.close_branch('test:2:1', 9, 0, true); COMMIT")
        check_equal("it has skipped the row", update.result().tag, f"UPDATE {int(not probe['by_key'])}")
        writer.fails("SET LOCAL treaty.lock_wait = 0; " + after_gate(probe, "1"), "40001", "test:2:1")
        writer.sql("ROLLBACK")
        undo(db, "test:2:1")


def test_a_write_without_an_xid_has_the_same_gate(w: CaptureWorld) -> None:
    db = w.database(SCHEMA + "; INSERT INTO log VALUES (1, 'a', 1), (2, 'b', 1)", serve=False)
    writer, enter = db.direct(), "BEGIN; SELECT treaty_at.enter_outside('{}', false); SET LOCAL treaty.hooked = ''"
    agents_round(db)
    writer.sql(enter.format(""))
    probe = json.loads(compile_text(writer, "DELETE FROM log WHERE name = $1", ["text"]))
    writer.sql(f"ROLLBACK; PREPARE q (text) AS {probe['gate']}")
    holder = hold(db, "UPDATE log SET name = 'c' WHERE id = 1")
    for own, name, expected in ("", "'a'", "0 shut"), ("", "'b'", "1 clear"), (holder, "'a'", "0 clear"):
        writer.sql(enter.format(own))
        tag = writer.attempt(f"EXECUTE q ({name})").tag
        check_equal(name, f"{tag} {writer.sql(after_gate(probe, name))}", f"DELETE {expected}")
        writer.sql("ROLLBACK")


def test_a_read_by_an_indexed_column_visits_no_other_holder(w: CaptureWorld) -> None:
    db = w.database(SCHEMA + "; INSERT INTO sale SELECT n, 'old', 0, 0 FROM generate_series(1, 40) n", serve=False)
    writes = "INSERT INTO sale VALUES ({0} + 100, 'new{0}', 0, 2)", "UPDATE sale SET n = 1 WHERE id = {0}"
    for n in range(1, 31):
        hold(db, (*writes, "DELETE FROM sale WHERE id = {0}")[n % 3].format(n))
    visits = "SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid)) FROM pg_index WHERE indrelid = {}"
    visits = visits.format("'treaty_at.change'::regclass")

    def check_reads(*cases: tuple[str, bool]) -> None:
        for condition, waits in cases:
            text = f"SELECT count(*) FROM sale WHERE {condition}"
            reader, probe = gated(db, text, [])
            start = int(join(reader, hooked=NATIVE).sql("SET LOCAL treaty.lock_wait = 0; " + visits))
            answer = reader.attempt(text if NATIVE else probe["gate"])
            check_equal(f"whether {text} waits", answer.state == "40001" if NATIVE else not answer.rows, waits)
            check_equal(f"the changes that {text} visits", 0 if waits else int(reader.sql(visits)) - start, 0)
            reader.close()

    check_reads(("buyer = 1", False), ("name = 'new1'", False), ("buyer = 0", True), ("name = 'new3'", True))
    for ddl in "CREATE INDEX CONCURRENTLY by_item ON sale (item)", "DROP INDEX sale_name_idx":
        for holder in db.root.sql("SELECT DISTINCT xid FROM treaty_at.change").split():
            undo(db, holder)
        db.root.sql(ddl)
        hold(db, "UPDATE sale SET item = 7 WHERE id = 1")
        check_reads(("item = 7", True), ("item = 8", False))
    hold(db, "UPDATE sale SET buyer = 5 WHERE id = 2")
    check_reads(("buyer = 5", True), ("buyer = 0", True))


def test_a_term_betrays_no_value(w: CaptureWorld) -> None:
    db = w.database(SCHEMA, serve=False)
    db.root.sql("CREATE ROLE gate_stranger LOGIN")
    agents_round(db)
    reader = join(db.direct())
    texts = "id = 1", "id IN (1, 2)", "name = 'a'", "n = 1"
    gates = [json.loads(compile_text(reader, "SELECT FROM item WHERE " + text))["gate"] for text in texts]
    reader.sql("ROLLBACK")
    terms = "SELECT " + ", ".join(gate.partition(")) AND ")[2].partition(" THEN true")[0] for gate in gates)
    stranger = Session(w.dsn_of("gate_stranger", db.name))
    check_equal("without a holder", (reader.sql(terms), stranger.sql(terms)), ("t|t|t|t", "f|f|f|f"))
    hold(db, "INSERT INTO item VALUES (1, 'a', 1)")
    check_equal("with one", (reader.sql(terms), stranger.sql(terms)), ("f|f|f|f", "f|f|f|f"))
    stranger.fails("SELECT tag1 FROM treaty_at.change", "42501")
    db.root.sql("ANALYZE treaty_at.change")
    check_equal("the statistics", stranger.sql("SELECT attname FROM pg_stats WHERE tablename ~ '^change'"), "")


main(globals())
