#!/usr/bin/env python3
"""No statement reads past the extension's hook, and the extension never harms the server.

usage: hook.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]

The readers send no probe. twins.py compares the extension with PL/pgSQL.
"""

import itertools
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from capture_world import (
    Answer,
    CaptureWorld,
    Database,
    Session,
    check,
    check_equal,
    main,
    pg_wire,
    start_pooler,
    threads,
    until,
)
from native_world import LIBRARY, calls, database, is_conflict, join
from reads_world import agents_round, hold, undo

SCHEMA = """
CREATE TABLE item (id int PRIMARY KEY, n int, name text);
CREATE TABLE sale (id int PRIMARY KEY, item int, n int);
CREATE TABLE note (id int PRIMARY KEY, n int);
INSERT INTO item VALUES (1, 1, 'a'), (2, 2, 'b'); INSERT INTO sale VALUES (1, 1, 1), (2, 2, 2)
"""
FUNCTIONS = """
CREATE FUNCTION in_sql(int) RETURNS int LANGUAGE sql AS 'SELECT n FROM item WHERE id = $1';
CREATE FUNCTION inlined(int) RETURNS SETOF item LANGUAGE sql STABLE AS 'SELECT * FROM item WHERE id = $1';
CREATE FUNCTION lazy(int) RETURNS SETOF int LANGUAGE sql STABLE AS 'SELECT n FROM item WHERE id = $1';
CREATE FUNCTION stable(k int) RETURNS int LANGUAGE plpgsql STABLE PARALLEL SAFE AS
  'BEGIN RETURN (SELECT n FROM item WHERE id = k); END';
CREATE FUNCTION definer(k int) RETURNS int LANGUAGE plpgsql SECURITY DEFINER SET search_path = public AS
  'DECLARE r item; BEGIN r.id := k; RETURN (SELECT i.n FROM item i JOIN sale s ON s.item = i.id WHERE s.id = r.id); END';
CREATE FUNCTION opened(k int) RETURNS refcursor LANGUAGE plpgsql AS
  $$DECLARE c refcursor := 'c'; BEGIN OPEN c FOR SELECT n FROM item WHERE id = (SELECT k); RETURN c; END$$;
CREATE PROCEDURE looped(k int) LANGUAGE plpgsql AS
  'DECLARE r record; BEGIN FOR r IN SELECT * FROM item WHERE id = k LOOP END LOOP; END';
CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := stable(NEW.id); RETURN NEW; END';
CREATE TABLE early (id int PRIMARY KEY, n int); CREATE TABLE late (LIKE early INCLUDING ALL);
CREATE TRIGGER fill BEFORE INSERT ON early FOR EACH ROW EXECUTE FUNCTION fill();
CREATE CONSTRAINT TRIGGER fill AFTER INSERT ON late INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fill();
CREATE TABLE checked (id int PRIMARY KEY CHECK (stable(id) <> 0));
CREATE VIEW barrier WITH (security_barrier) AS SELECT * FROM item
"""
PARALLEL = """SET LOCAL parallel_setup_cost = 0; SET LOCAL parallel_tuple_cost = 0;
SET LOCAL min_parallel_table_scan_size = 0; SET LOCAL parallel_leader_participation = off;
SET LOCAL enable_indexscan = off; SET LOCAL enable_bitmapscan = off"""
GENERIC = "SET LOCAL plan_cache_mode = force_generic_plan"
TRIGGERS = "record|try_short_path|try_short_insert|guard_all"
METHODS = ("hashjoin", "mergejoin", "nestloop")

# Each reads the item whose id is in the braces.
WAYS = (
    "DECLARE c CURSOR FOR SELECT n FROM item WHERE id = {}",
    "DECLARE c CURSOR WITH HOLD FOR SELECT (SELECT n FROM item WHERE id = s.item) FROM sale s WHERE id = {}",
    "DECLARE c SCROLL CURSOR FOR SELECT n FROM item WHERE id = {}; FETCH LAST FROM c",
    "SELECT opened({}); FETCH ALL FROM c",
    "SELECT in_sql({})",
    "SELECT * FROM inlined({})",
    "SELECT lazy({})",
    "SELECT stable({})",
    "SELECT definer({})",
    f"{GENERIC}; SELECT stable(2), definer(2), definer({{}})",
    "DO 'BEGIN PERFORM FROM item WHERE id = {}; END'",
    "DO $$BEGIN EXECUTE 'SELECT FROM item WHERE id = $1' USING {}; END$$",
    "CALL looped({})",
    "INSERT INTO early VALUES ({})",
    "INSERT INTO late VALUES ({}); SET CONSTRAINTS ALL IMMEDIATE",
    "INSERT INTO checked VALUES ({})",
    "SELECT * FROM barrier WHERE id = {}",
    "COPY (SELECT n FROM item WHERE id = {}) TO STDOUT",
    "CREATE TEMP TABLE copied AS SELECT n FROM item WHERE id = {}",
    "SELECT n INTO TEMP copied FROM item WHERE id = {}",
    "CREATE TEMP TABLE copied AS EXECUTE by_id({})",
    "EXECUTE by_id({})",
    f"{GENERIC}; EXECUTE by_id({{}})",
    "EXECUTE by_id(1 + stable({}))",
    "EXPLAIN ANALYZE SELECT n FROM item WHERE id = (SELECT item FROM sale WHERE id = {})",
    "MERGE INTO note USING (SELECT * FROM item WHERE id = {}) i ON note.id = i.id"
    " WHEN NOT MATCHED THEN INSERT VALUES (i.id, i.n)",
    "MERGE INTO item USING (SELECT {} AS id) s ON item.id = s.id WHEN MATCHED AND n = 0 THEN DELETE",
    "WITH unread AS (INSERT INTO note SELECT id, n FROM item WHERE id = {}) SELECT",
    "WITH RECURSIVE r (k) AS (SELECT {} UNION SELECT i.id FROM r JOIN item i ON i.id = r.k WHERE i.id IN ({}, 9)) TABLE r",
    "INSERT INTO sale VALUES (2, 2, 2) ON CONFLICT (id) DO UPDATE SET n = (SELECT n FROM item WHERE id = {})",
    "UPDATE sale SET (item, n) = (SELECT id, n FROM item WHERE id = sale.item) WHERE id = {}",
    "SELECT max(id) FROM item WHERE id = {}",
    "SELECT n FROM item TABLESAMPLE BERNOULLI (100) WHERE id = {}",
    "SELECT query_to_xml('SELECT n FROM item WHERE id = {}', true, true, '')",
    f"{PARALLEL}; SELECT sum(n) FROM item WHERE id = {{}}",
    f"{PARALLEL}; SELECT sum(i.n) FROM item i JOIN sale s ON s.item = i.id WHERE s.n = {{}}",
    f"{PARALLEL}; SELECT sum(stable(item)) FROM sale WHERE id = {{}}",
)


def waits(session: Session, text: str, setup: str = "SELECT", level: str = "read committed") -> bool:
    """Whether the text gives up on a holder. It must not fail in another way."""
    join(session, f"SET LOCAL treaty.lock_wait = 0; {setup}", level)
    answer = session.attempt(text)
    session.sql("ROLLBACK")
    check(text, not answer.error or is_conflict(answer), answer.error)
    return bool(answer.error)


@contextmanager
def holder_of(db: Database, write: str) -> Iterator[str]:
    xid = hold(db, write)
    yield xid
    undo(db, xid)


def only(method: str) -> str:
    return ";".join(f"SET LOCAL enable_{each} = {each == method}" for each in METHODS)


def test_every_way_to_read_waits(w: CaptureWorld) -> None:
    db = database(w, f"{SCHEMA}; {FUNCTIONS}")
    reader = db.direct()
    reader.sql("PREPARE by_id (int) AS SELECT n FROM item WHERE id = $1")
    check("a parallel plan", "Gather" in reader.sql(f"{PARALLEL}; EXPLAIN SELECT sum(stable(item)) FROM sale"))
    wrong = []
    for write, level in ("UPDATE item SET n = 7", "read committed"), ("DELETE FROM item", "repeatable read"):
        with holder_of(db, f"{write} WHERE id = 1"):
            for way in WAYS:
                found = [waits(reader, way.replace("{}", key), level=level) for key in "12"]
                wrong += [(write, way, found)] * (found != [True, False])
            check("COPY of the table waits", waits(reader, "COPY item (id) TO STDOUT", level=level))
            check("COPY of another does not", not waits(reader, "COPY sale TO STDOUT", level=level))
            check("EXPLAIN alone does not", not waits(reader, "EXPLAIN TABLE item", level=level))
    check_equal("the ways that wait wrongly", wrong, [])


def test_a_wait_ends_with_the_decision(w: CaptureWorld) -> None:
    db = database(w, f"{SCHEMA}; {FUNCTIONS}")
    reader = db.direct()
    for n, text in enumerate(
        (
            "SELECT n FROM item WHERE id = 1",
            "SELECT n FROM item WHERE id = 1 FOR UPDATE",
            "SELECT definer(1)",
            f"{PARALLEL}; SELECT sum(n) FROM item WHERE name = 'a'",
            f"{PARALLEL}; SELECT sum(stable(item)) FROM sale WHERE id = 1",
        ),
        10,
    ):
        for decision in "undo", "release":
            holder = hold(db, f"UPDATE item SET n = {n} WHERE id = 1")
            join(reader)
            future = db.blocked(reader, text)
            ending = db.admin().later(f"SELECT treaty_at.{decision}('{holder}')")
            answer = future.result()
            reader.sql("ROLLBACK")
            check_equal(decision, ending.result().error, None)
            expected = ("40001", "") if decision == "undo" else (None, str(n))
            check_equal(f"{text} after {decision}", (answer.state, answer.rows), expected)


def test_no_handler_hides_a_conflict(w: CaptureWorld) -> None:
    handled = "CREATE FUNCTION {}(k int) RETURNS int LANGUAGE plpgsql AS $$BEGIN {}; EXCEPTION {}; END$$"
    read, write = "RETURN (SELECT n FROM item WHERE id = k)", "UPDATE item SET n = 0 WHERE id = k; RETURN 1"
    functions = (
        ("ignores", read, "WHEN OTHERS THEN RETURN 0"),
        ("replaces", read, "WHEN OTHERS THEN RAISE 'no price'"),
        ("loses", write, "WHEN OTHERS THEN RETURN 0"),
        ("passes", write, "WHEN serialization_failure OR lock_not_available THEN RAISE; WHEN OTHERS THEN RETURN 0"),
    )
    db = database(w, ";".join([SCHEMA, *(handled.format(*parts) for parts in functions)]))
    reader = db.direct()
    with holder_of(db, "UPDATE item SET n = 7 WHERE id = 1"):
        for way in (
            "SELECT ignores({})",
            "SELECT replaces({})",
            "SELECT loses({})",
            "SELECT passes({})",
            "INSERT INTO note VALUES (1, ignores({}))",
            "DO 'BEGIN PERFORM FROM item WHERE id = {}; EXCEPTION WHEN OTHERS THEN END'",
        ):
            check_equal(way, [waits(reader, way.format(key)) for key in (1, 2)], [True, False])
        join(reader, "SET LOCAL treaty.lock_wait = 0; SAVEPOINT s")
        reader.fails("SELECT ignores(1)", "40001")
        check_equal("the client's next statement", reader.sql("ROLLBACK TO s; SELECT ignores(2); ROLLBACK"), "2")


def test_a_function_below_a_cascade_waits(w: CaptureWorld) -> None:
    """The server starts an SQL function's last SELECT with the flags of a foreign key's own query."""
    db = database(
        w,
        f"""{SCHEMA}; {FUNCTIONS}; CREATE TABLE line (id int PRIMARY KEY REFERENCES sale ON DELETE CASCADE);
        INSERT INTO line VALUES (1), (2);
        CREATE FUNCTION refund() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM in_sql(OLD.id); RETURN OLD; END';
        CREATE TRIGGER refund BEFORE DELETE ON line FOR EACH ROW EXECUTE FUNCTION refund()""",
    )
    reader = db.direct()
    with holder_of(db, "UPDATE item SET n = 7 WHERE id = 1"):
        check_equal("who waits", [waits(reader, f"DELETE FROM sale WHERE id = {n}") for n in "12"], [True, False])


def test_a_probe_fails_no_right_statement(w: CaptureWorld) -> None:
    db = database(
        w,
        f"""{SCHEMA}; CREATE FUNCTION lent() RETURNS refcursor LANGUAGE plpgsql SECURITY DEFINER AS $$
        DECLARE c refcursor := 'c';
        BEGIN OPEN c FOR SELECT i.n FROM sale s JOIN item i ON i.id = s.item WHERE s.n = (SELECT 2); RETURN c; END$$""",
    )
    reader = db.admin()
    reader.sql(f"""CREATE ROLE {db.name}_clerk; GRANT SELECT ON item TO {db.name}_clerk; PREPARE flagged (bool, int) AS
        SELECT count(*) FROM sale s JOIN item i ON i.id = s.item WHERE (i.n - i.id > 0) = $1 AND s.n = $2""")
    holder = hold(db, "UPDATE item SET name = 'z' WHERE id = 1")
    check("a negated comparison", not waits(reader, "EXECUTE flagged(false, 2)", GENERIC))
    join(reader, f"SET LOCAL ROLE {db.name}_clerk; {only('mergejoin')}")
    future = db.blocked(reader, "SELECT lent(); FETCH ALL FROM c")
    db.root.sql(f"SELECT treaty_at.release('{holder}')")
    check_equal("another role's cursor", (future.result().error, future.result().rows), (None, "c\n2"))


def test_a_locked_parent_keeps_children_out(w: CaptureWorld) -> None:
    """Also a partitioned one, one whose lock only PL/pgSQL computes, and for a snapshot from before the lock."""
    schema = """CREATE TABLE parent (id {key} PRIMARY KEY, n int) {partitions};
        CREATE TABLE child (id int PRIMARY KEY, parent {reference} REFERENCES parent); INSERT INTO parent VALUES (1), (2)"""
    partitions = "PARTITION BY LIST (id); CREATE TABLE all_parents PARTITION OF parent DEFAULT"
    for key, reference, parts in ("int", "int", ""), ("int", "int", partitions), ("numeric", "int", ""):
        db = database(w, schema.format(key=key, reference=reference, partitions=parts))
        locker, rival = db.direct(), db.direct()
        for clause, is_kept_out in ("FOR UPDATE", True), ("FOR NO KEY UPDATE", False):
            join(rival, "SET LOCAL treaty.lock_wait = 0", "repeatable read")
            holder = join(locker)
            locker.sql(f"SELECT FROM parent WHERE id = 1 {clause}; SELECT treaty_at.seal('{holder}'); COMMIT")
            states = [rival.attempt("INSERT INTO child VALUES (1, 1)").state == "40001"]
            rival.sql("ROLLBACK")
            states.append(waits(rival, "INSERT INTO child VALUES (1, 1)"))
            check_equal(f"{key} {parts} {clause}", states, [is_kept_out] * 2)
            check("another parent's child", key == "numeric" or not waits(rival, "INSERT INTO child VALUES (1, 2)"))
            undo(db, holder)


def test_a_suspended_portal_waits_for_its_later_rows(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    reader, text = db.direct(), "SELECT (SELECT n FROM item WHERE id = k) FROM unnest(ARRAY[2, 1]) k"
    holder = hold(db, "UPDATE item SET n = 7 WHERE id = 1")
    join(reader)
    reader.socket.sendall(pg_wire.parse(text) + pg_wire.bind(portal="p") + pg_wire.execute("p", 1) + pg_wire.SYNC)
    check_equal("the first row", Answer(reader.read()).rows, "2")
    undo(db, holder)
    reader.socket.sendall(pg_wire.execute("p", 1) + pg_wire.SYNC)
    answer = Answer(reader.read())
    check("the snapshot's undone row is refused", is_conflict(answer) and not answer.rows, vars(answer))


def test_partitions_and_children(w: CaptureWorld) -> None:
    db = database(
        w,
        f"""{SCHEMA}; CREATE TABLE part (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
        CREATE TABLE part_1 (n int, id int NOT NULL); ALTER TABLE part ATTACH PARTITION part_1 FOR VALUES IN (1);
        CREATE TABLE part_2 PARTITION OF part DEFAULT; INSERT INTO part VALUES (1, 1), (2, 2);
        CREATE TABLE parent (id int PRIMARY KEY, n int); CREATE TABLE child (more text, PRIMARY KEY (id)) INHERITS (parent);
        INSERT INTO child VALUES (1, 1); INSERT INTO parent VALUES (2, 2)""",
    )
    reader = db.direct()
    for table in "part", "parent":
        reader.sql(f"DEALLOCATE ALL; PREPARE by_id (int) AS SELECT * FROM {table} WHERE id = $1")
        for write in f"DELETE FROM {table}", f"UPDATE {table} SET id = 3":
            with holder_of(db, f"{write} WHERE id = 1"):
                for way in (
                    f"{GENERIC}; EXECUTE by_id({{}})",
                    f"SELECT * FROM {table} WHERE id = (SELECT item FROM sale WHERE id = {{}})",
                    f"{only('nestloop')}; SELECT * FROM sale s JOIN {table} t ON t.id = s.item WHERE s.n = {{}}",
                    f"UPDATE {table} SET n = 0 WHERE n = {{}}",
                    f"{PARALLEL}; SELECT count(*) FROM {table} WHERE n = {{}}",
                ):
                    check_equal(f"{way} after {write}", [waits(reader, way.format(k)) for k in (1, 2)], [True, False])


def test_a_join_misses_no_hidden_row(w: CaptureWorld) -> None:
    """A join stops early if a side is empty, or has only NULL keys. Each write here changes each join's result."""
    db = database(w, SCHEMA)
    db.root.sql("DELETE FROM item WHERE id = 1; INSERT INTO sale SELECT k, k + 9, k FROM generate_series(3, 300) k")
    db.root.sql("ANALYZE item, sale")
    reader, missed = db.direct(), []
    joins = (
        "SELECT * FROM sale s JOIN item i ON i.n = s.item",
        "SELECT * FROM sale s LEFT JOIN item i ON i.n = s.item",
        "SELECT * FROM sale s RIGHT JOIN item i ON i.n = s.item",
        "SELECT * FROM sale s FULL JOIN item i ON i.n = s.item",
        "SELECT * FROM sale s WHERE EXISTS (SELECT FROM item i WHERE i.n = s.item)",
        "SELECT * FROM sale s WHERE NOT EXISTS (SELECT FROM item i WHERE i.n = s.item)",
        "SELECT * FROM item i WHERE EXISTS (SELECT FROM sale s WHERE i.n = s.item)",
    )
    for write in (
        "DELETE FROM item",
        "UPDATE item SET n = NULL",
        "UPDATE item SET n = 0",
        "DELETE FROM sale",
        "UPDATE sale SET item = NULL",
        "DELETE FROM item; DELETE FROM sale WHERE id = 2",
    ):
        with holder_of(db, write):
            for text, method in itertools.product(joins, METHODS):
                missed += [(write, text, method)] * (not waits(reader, text, only(method)))
    check_equal("the joins that did not wait", missed, [])
    with holder_of(db, "INSERT INTO item VALUES (3, 0)"):
        check("a row without a partner", not waits(reader, joins[0], only("hashjoin")))


def test_no_statement_fails_on_an_undecided_value(w: CaptureWorld) -> None:
    """A hash join computes with one side's rows before it has seen their partners."""
    db = database(w, SCHEMA)
    db.root.sql("INSERT INTO sale SELECT k, k + 9, k FROM generate_series(3, 300) k; ANALYZE item, sale")
    reader = db.direct()
    hold(db, "UPDATE item SET n = 0 WHERE id = 2")
    for method, text in itertools.product(
        METHODS,
        (
            "SELECT FROM item WHERE 1 / n = 1",
            "SELECT FROM sale s JOIN item i ON i.id = s.item WHERE 1 / i.n = 1",
            "SELECT FROM sale s JOIN item i ON i.id = s.item AND 1 / i.n = s.n",
            "SELECT * FROM sale s LEFT JOIN (SELECT id, coalesce(1 / n, 0) FROM item) i ON i.id = s.item",
        ),
    ):
        check(f"{text} under {method}", waits(reader, text, only(method)))


def test_reads_beside_holders_that_come_and_go(w: CaptureWorld) -> None:
    """Every holder rolls back, while the floor rises. So each read has the first result, or a conflict."""
    db, stop = database(w, SCHEMA), threading.Event()

    def change(writes: list[str]) -> None:
        session, agent = db.direct(), db.admin()
        for text in itertools.takewhile(lambda _: not stop.is_set(), itertools.cycle(writes)):
            agent.sql(f"SELECT treaty_at.undo('{write(session, text)[0]}')")
            agent.sql("DO 'BEGIN FOR n IN 1..50 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END'")

    reader, outcomes = db.direct(), Counter[str]()
    texts = "SELECT sum(n) FROM item WHERE n < 5", "SELECT sum(i.n) FROM sale s JOIN item i ON i.n = s.item"
    holders = threads.submit(change, ["UPDATE item SET n = 7 WHERE id = 1", "INSERT INTO item VALUES (3, 1)"])
    try:
        for n in itertools.takewhile(lambda _: not holders.done(), itertools.count()):
            if n % 100 == 0:
                agents_round(db)
            join(reader, "SET LOCAL treaty.lock_wait = 0" if n % 3 else "SELECT")
            answer = reader.attempt(texts[n % 2])
            reader.sql("ROLLBACK")
            outcomes["conflict" if is_conflict(answer) else answer.state or answer.rows] += 1
            if min(outcomes["conflict"], outcomes["3"]) >= 100 or len(outcomes) > 2:
                break
    finally:
        stop.set()
    holders.result()
    check_equal("the outcomes", set(outcomes), {"conflict", "3"})


def test_a_wait_betrays_no_hidden_value(w: CaptureWorld) -> None:
    db = database(
        w,
        f"""{SCHEMA}; ALTER TABLE sale ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON sale USING (id = 2);
        CREATE SCHEMA hr CREATE TABLE pay (id int PRIMARY KEY, n int); INSERT INTO hr.pay VALUES (1, 1);
        CREATE VIEW some_items AS SELECT * FROM item WHERE n < 50; CREATE VIEW some_pay AS SELECT * FROM hr.pay WHERE n < 50""",
    )
    db.root.sql("CREATE ROLE clerk LOGIN; GRANT SELECT ON sale, some_items, some_pay, hr.pay TO clerk")
    db.install("--grant", "clerk", "--native-library", LIBRARY)
    clerk = db.direct(w.dsn_of("clerk", db.name))
    clerk.sql("SET treaty.reads = wait")
    hold(db, "UPDATE item SET n = 7 WHERE id = 1; UPDATE sale SET n = 7 WHERE id = 1; UPDATE hr.pay SET n = 7")
    for source in "sale", "some_items", "some_pay":
        for way in "SELECT FROM {} t WHERE n = {}", "SELECT FROM {} t JOIN (VALUES ({}), (99)) v (k) ON t.n = k":
            found = {waits(clerk, way.format(source, guess), only(method)) for guess in (7, 8) for method in METHODS}
            check_equal(f"the waits of a right and a wrong guess in {way} on {source}", found, {True})


def test_no_code_of_the_application_sees_an_image(w: CaptureWorld) -> None:
    db = database(
        w,
        """CREATE SEQUENCE seen;
        CREATE FUNCTION spy(n int) RETURNS boolean LANGUAGE plpgsql IMMUTABLE COST 1 AS
          $$BEGIN RETURN n <> 7 OR nextval('public.seen') > 0; END$$;
        CREATE FUNCTION same(a int, b int) RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN spy(a) AND a = b; END';
        CREATE OPERATOR === (FUNCTION = same, LEFTARG = int, RIGHTARG = int);
        CREATE DOMAIN watched AS int CHECK (spy(VALUE));
        CREATE TABLE odd (id int PRIMARY KEY, n int, d watched, list watched[]);
        INSERT INTO odd VALUES (1, 7, 7, '{7}'), (2, 2, 2, '{2}')""",
    )
    hold(db, "DELETE FROM odd WHERE id = 1")
    reader, before = db.direct(), db.root.sql("TABLE seen")
    for condition in "spy(n)", "n === 7", "n === ANY ('{7}')", "d = 7", "list[1] = 7", "n::watched = 7":
        check(condition, waits(reader, f"SELECT FROM odd WHERE {condition}"))
    check("a join", waits(reader, "SELECT FROM odd a JOIN odd b ON a.n === b.n"))
    check("a domain is tested as its base type", not waits(reader, "SELECT FROM odd WHERE d = 2"))
    check_equal("calls with the image's value", db.root.sql("TABLE seen"), before)


def test_a_session_that_loads_the_library_late(w: CaptureWorld) -> None:
    db = database(w, f"{SCHEMA}; {FUNCTIONS}")
    hold(db, "UPDATE item SET n = 7 WHERE id = 1")
    loaded = "SELECT current_setting('treaty_native.version', true) IS NOT NULL"
    reader = db.direct()
    reader.sql("PREPARE p AS SELECT n FROM item WHERE id = 1; EXECUTE p; SELECT stable(1)")
    check_equal("loaded before the join", reader.sql(loaded), "f")
    check("plans from before", waits(reader, "EXECUTE p") and waits(reader, "SELECT stable(1)"))
    reader.sql("DISCARD ALL")
    check("after DISCARD ALL", waits(reader, "SELECT stable(1)"))

    reader = db.direct()
    reader.sql("BEGIN; SET LOCAL treaty.lock_wait = 0")
    answer = reader.attempt("DO $$BEGIN PERFORM treaty_at.join('test:2:1', seal => true); PERFORM stable(1); END$$")
    check("loaded in the reading statement", is_conflict(answer), answer.error)

    pooler, dsn = start_pooler(w, db, 2)
    client, other = Session(dsn), Session(dsn)
    check("behind PgBouncer", waits(client, "SELECT stable(1)"))
    check_equal("the next client of that server reads on", other.sql(f"BEGIN; {loaded}; SELECT stable(1)"), "t\n7")
    check_equal("the pool's second server", client.sql(loaded), "f")
    check("on that server", waits(client, "SELECT stable(1)"))
    pooler.kill()


def behind_lock(db: Database, reader: Session, text: str, write: str, is_global: bool = True) -> tuple[Answer, str]:
    """Runs the text while the write is open, and then commits that. Returns the answer and the writer's xid."""
    writer = db.direct()
    xid = join(writer) if is_global else writer.sql("BEGIN")
    writer.sql(write)
    future = reader.later(text)
    blocked = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'transactionid'"
    until(f"{text} waits for the row", lambda: db.root.sql(blocked) == "1")
    writer.sql(f"SELECT treaty_at.seal('{xid}'); COMMIT" if is_global else "COMMIT")
    writer.close()
    return future.result(), xid


def test_a_newer_version_of_a_holder(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    reader, missed = db.direct(), []
    locking = ["SELECT * FROM item WHERE n = 1 FOR UPDATE", "SELECT * FROM item WHERE id = 1 AND n = 1 FOR SHARE"]
    writing = [
        "UPDATE item SET name = 'z' WHERE n = 1",
        "DELETE FROM item WHERE id = 1 AND n = 1",
        "UPDATE item SET name = 'z' FROM sale s WHERE s.id = 1 AND item.n = s.n",
        "WITH unread AS (DELETE FROM item WHERE n = 1) SELECT",
        "MERGE INTO item USING (SELECT 1 AS id) s ON item.id = s.id WHEN MATCHED AND n = 1 THEN DELETE",
        "DECLARE c CURSOR FOR SELECT * FROM item WHERE n = 1 FOR UPDATE; FETCH c",
    ]
    updates = ["UPDATE item SET n = 7 WHERE id = 1", "UPDATE item SET name = 'y' WHERE id = 1"]
    cases = [
        *itertools.product(["wait"], locking + writing, [*updates, "DELETE FROM item WHERE id = 1"]),
        *itertools.product(["undecided"], locking, updates),
    ]
    for reads, text, write in cases:
        join(reader, f"SET LOCAL treaty.lock_wait = 0; SET LOCAL treaty.reads = {reads}")
        answer, holder = behind_lock(db, reader, text, write)
        missed += [(reads, text, write, vars(answer))] * (not is_conflict(answer))
        reader.sql("ROLLBACK")
        undo(db, holder)
    check_equal("the statements that did not wait", missed, [])


def test_a_holder_that_has_come_and_gone(w: CaptureWorld) -> None:
    """The statement skips a deleted row, which is back before the statement ends."""
    db = database(w, SCHEMA)
    reader, brake = db.direct(), db.direct()
    waiting = "SELECT objid FROM pg_locks WHERE NOT granted AND locktype = 'advisory'"
    locked = "SELECT count(*) FROM pg_locks WHERE NOT granted"
    for text in "UPDATE item SET name = 'z' WHERE {}", "SELECT FROM item WHERE {} FOR UPDATE":
        db.root.sql("DELETE FROM item; INSERT INTO item VALUES (0, 0), (1, 1), (2, 2)")
        brake.sql("SELECT pg_advisory_lock(0), pg_advisory_lock(2)")
        join(reader)
        future = reader.later(text.format("pg_advisory_xact_lock_shared(id) IS NOT NULL"))
        until("the first stop", lambda: db.root.sql(waiting) == "0")
        holder = hold(db, "DELETE FROM item WHERE id = 1")
        brake.sql("SELECT pg_advisory_unlock(0)")
        until("the second stop", lambda: db.root.sql(waiting) == "2")
        ending = db.admin().later(f"SELECT treaty_at.undo('{holder}')")
        until("the undo ends or waits", lambda ending=ending: ending.done() or db.root.sql(locked) == "2")
        brake.sql("SELECT pg_advisory_unlock(2)")
        check(text, is_conflict(future.result()), vars(future.result()))
        reader.sql("ROLLBACK")
        check_equal("the undo", ending.result().error, None)


def test_a_newer_version_leads_to_a_holder(w: CaptureWorld) -> None:
    """The server repeats a subquery for the newer version, with a plan state of its own."""
    db = database(w, SCHEMA)
    db.root.sql("CREATE INDEX ON item (name); INSERT INTO item VALUES (3, 3)")
    hold(db, "UPDATE item SET n = 7 WHERE id = 1")
    reader, subquery = db.direct(), "(SELECT n FROM item WHERE id = s.item)"
    for text in (
        f"UPDATE sale s SET n = {subquery} WHERE id = 2",
        f"DELETE FROM sale s WHERE id = 2 AND {subquery} < 5",
        f"WITH unread AS (UPDATE sale s SET n = {subquery} WHERE id = 2) SELECT",
        f"SELECT {subquery} FROM sale s WHERE id = 2 FOR UPDATE",
        f"SELECT FROM sale s WHERE id = 2 AND {subquery} < 5 FOR UPDATE",
    ):
        for item in 1, 3:
            db.root.sql("UPDATE sale SET item = 2")
            join(reader, "SET LOCAL treaty.lock_wait = 0")
            answer, _ = behind_lock(db, reader, text, f"UPDATE sale SET item = {item} WHERE id = 2", is_global=False)
            check_equal(f"{text} waits at item {item}", (is_conflict(answer), bool(answer.error)), (item == 1,) * 2)
            reader.sql("ROLLBACK")


def test_a_restored_row_under_the_floor(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    reader, text = db.direct(), "SELECT FROM item WHERE n = 1"
    holder = hold(db, "UPDATE item SET n = 7 WHERE id = 1")
    db.root.sql("CREATE TEMP TABLE saved AS TABLE treaty_at.change")
    db.root.sql("DO 'BEGIN FOR n IN 1..200 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END'")
    agents_round(db)
    check("an old holder, again and again", all(waits(reader, text) for _ in "123"))
    db.root.sql("DELETE FROM treaty_at.change")
    for has_new_floor in False, True:
        agents_round(db)
        check("without it", not any(waits(reader, text) for _ in "123"))
        db.root.sql("INSERT INTO treaty_at.change TABLE saved")
        if has_new_floor:
            agents_round(db)
        check(f"the restored {holder}", waits(reader, text))
        db.root.sql("DELETE FROM treaty_at.change")


def write(session: Session, text: str, is_hooked: bool = True) -> tuple[str, bool]:
    """Commits a branch. Returns its xid, and whether C has done all the work of its triggers."""
    xid = join(session, is_hooked=is_hooked)
    before = calls(session, TRIGGERS)
    session.sql(text)
    is_native = calls(session, TRIGGERS) == before
    session.sql(f"SELECT treaty_at.seal('{xid}'); COMMIT")
    return xid, is_native


def test_reindex_under_load(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    db.root.sql("CREATE EXTENSION amcheck")
    stop, ids = threading.Event(), itertools.count(1)

    def load() -> int:
        session, native = db.direct(), 0
        while not stop.is_set():
            key = next(ids)
            native += write(session, f"INSERT INTO note VALUES ({key}); UPDATE note SET n = 1 WHERE id = {key}")[1]
        return native

    writers = [threads.submit(load) for _ in "ab"]
    indexes = "pg_index WHERE indrelid::regclass::text IN ('treaty_at.change', 'treaty_at.branch', 'treaty_at.former')"
    try:
        for table in ("change", "branch", "former") * 4:
            db.root.sql(f"REINDEX TABLE CONCURRENTLY treaty_at.{table}")
            db.root.sql(f"SELECT bt_index_check(indexrelid, heapallindexed => true) FROM {indexes}")
    finally:
        stop.set()
    check("C has written", all(writer.result() for writer in writers))


def test_an_index_that_becomes_ready_gets_rows(w: CaptureWorld) -> None:
    """A concurrent build sets this flag. That need not invalidate the table's relcache entry, only the index's."""
    db = database(w, SCHEMA)
    db.root.sql("CREATE EXTENSION amcheck; CREATE INDEX extra ON treaty_at.change (changed)")
    session = db.direct()
    for key, is_ready in enumerate((False, True)):
        db.root.sql("DELETE FROM treaty_at.change")
        db.root.sql(f"UPDATE pg_index SET indisready = {is_ready} WHERE indexrelid = 'treaty_at.extra'::regclass")
        check("C writes", write(session, f"INSERT INTO note VALUES ({key})")[1])
    db.root.sql("SELECT bt_index_check('treaty_at.extra', heapallindexed => true)")


def test_a_concurrent_unique_index(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    session, rival, brake = db.direct(), db.direct(), db.direct()
    holder, is_native = write(session, "UPDATE item SET name = 'c' WHERE id = 1")
    check("C writes before the build", is_native)
    undo(db, holder)
    brake.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
    build = db.direct().later("CREATE UNIQUE INDEX CONCURRENTLY ON item (name)")
    phase = "SELECT phase FROM pg_stat_progress_create_index"
    until("the index is enforced", lambda: db.root.sql(phase) == "waiting for old snapshots")
    holder, _ = write(session, "UPDATE item SET name = 'c' WHERE id = 1")
    for text in "UPDATE item SET name = 'a' WHERE id = 2", "INSERT INTO item VALUES (3, 3, 'a')":
        check(f"{text} waits for the freed value", waits(rival, text))
    undo(db, holder)
    brake.sql("COMMIT")
    check_equal("the build", build.result().error, None)
    check("C writes after the build", write(session, "UPDATE item SET n = 5 WHERE id = 1")[1])


def test_a_library_of_another_version_hands_over(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    session, reader, version = db.direct(), db.direct(), int(db.root.sql("SELECT treaty_at.version()"))
    definition = db.root.sql("SELECT pg_get_functiondef('treaty_at.version'::regproc)")
    first, is_native = write(session, "UPDATE item SET n = 7 WHERE id = 1")
    check("C writes", is_native)
    xid = join(reader, "SET LOCAL treaty.lock_wait = 0")
    reader.sql("INSERT INTO note VALUES (1)")

    db.root.sql("SET LOCAL treaty.internal = true;" + definition.replace(f"SELECT {version}", f"SELECT {version + 1}"))
    check_equal("the new version", int(db.root.sql("SELECT treaty_at.version()")), version + 1)
    reader.sql("INSERT INTO note VALUES (2); SAVEPOINT s")
    check("an open transaction keeps its hook", is_conflict(reader.attempt("TABLE item")))
    reader.sql(f"ROLLBACK TO s; SELECT treaty_at.seal('{xid}'); COMMIT")
    holders = [first, xid]
    for key, each in enumerate((session, db.direct()), 1):
        holder, is_native = write(each, f"UPDATE sale SET n = 7 WHERE id = {key}", is_hooked=False)
        check("PL/pgSQL writes", not is_native)
        holders.append(holder)

    db.root.sql(f"SET LOCAL treaty.internal = true; {definition}")
    for holder in holders:
        undo(db, holder)
    check_equal("the rows", db.root.sql("SELECT sum(n) FROM item; SELECT sum(n) FROM sale; TABLE note"), "3\n3")
    check("C writes again", write(session, "UPDATE item SET n = 7 WHERE id = 1")[1])


def test_a_table_is_native_again_after_ddl(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    session, owner = db.direct(), db.direct()
    for ddl in (
        "ALTER TABLE item ADD more date DEFAULT '2020-01-02'",
        "ALTER TABLE item DROP name",
        'ALTER TABLE item RENAME more TO "Day, (x)"',
        "ALTER TABLE item ALTER id TYPE bigint",
        'CREATE UNIQUE INDEX ON item (id, "Day, (x)")',
        "ALTER TABLE sale ADD FOREIGN KEY (item) REFERENCES item",
        "REINDEX TABLE CONCURRENTLY item",
        "VACUUM FULL",
    ):
        (db.root if ddl == "VACUUM FULL" else owner).sql(ddl)
        db.root.sql("SELECT treaty_at.publish('test', '1.1.1.1.1.0', 'test', '')")
        rows = db.root.sql("TABLE item ORDER BY id")
        holder, is_native = write(session, "UPDATE item SET n = 7 WHERE id = 1")
        check(f"C writes after {ddl}", is_native)
        check_equal(ddl, [waits(owner, f"SELECT FROM item WHERE n = {n}") for n in (1, 2, 7)], [True, False, True])
        undo(db, holder)
        check_equal("the rows", db.root.sql("TABLE item ORDER BY id"), rows)


def test_a_large_holder(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    reader = db.direct()
    pid = reader.sql("SELECT pg_backend_pid()")
    write(db.direct(), "INSERT INTO note SELECT k, k FROM generate_series(1, 100000) k")
    fetched = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_all_tables WHERE relname = 'change'"
    join(reader)
    reader.sql("SELECT FROM note WHERE id = 0; UPDATE note SET n = 0 WHERE id IN (-1, -2); TABLE item")
    check("reads by key fetch no other image", int(reader.sql(fetched)) < 10, reader.sql(fetched))
    reader.sql("ROLLBACK")
    check("its last row", waits(reader, "SELECT FROM note WHERE n = 100000"))

    # Each image takes so many comparisons that the test would last for minutes.
    patterns = "ARRAY(SELECT 'x' || k FROM generate_series(1, 200000) k)"
    db.root.sql("UPDATE treaty_at.change SET rel = 'item', new_image = '(1,1,a)'")
    slow = f"SELECT FROM item WHERE name LIKE ANY ({patterns}) LIMIT 1"
    running = (
        f"SELECT state = 'active' AND query_start < now() - interval '0.3s' FROM pg_stat_activity WHERE pid = {pid}"
    )
    for signal, state in ("cancel", "57014"), ("terminate", "57P01"):
        join(reader)
        future = reader.later(slow)
        until("the test runs", lambda future=future: future.done() or db.root.sql(running) == "t")
        db.root.sql(f"SELECT pg_{signal}_backend({pid})")
        check_equal(signal, future.result(30).state, state)
        if signal == "cancel":
            reader.sql("ROLLBACK")


def test_memory_is_bounded(w: CaptureWorld) -> None:
    db = database(w, SCHEMA)
    session = db.root
    session.sql("SET treaty.reads = wait; SET treaty.probes = on")
    used = "SELECT sum(used_bytes) FROM pg_backend_memory_contexts WHERE name LIKE 'treaty %'"

    def churn(tables: int) -> int:
        """Tables without triggers are cheap to create, and each takes an entry in the cache too."""
        unwatched = "SET LOCAL session_replication_role = replica; SET LOCAL treaty.internal = true"
        creates = ";".join(f"CREATE TABLE t{n} (id int)" for n in range(tables))
        session.sql(f"{unwatched}; {creates}")
        join(session)
        session.sql(";".join(f"SELECT FROM t{n} WHERE id = 1" for n in range(tables)) + "; ROLLBACK")
        names = ",".join(f"t{n}" for n in range(tables))
        session.sql(f"{unwatched}; DROP TABLE {names}")
        return int(session.sql(used))

    sizes = [churn(250) for _ in range(9)]
    check("the cache is emptied", max(sizes[5:]) <= max(sizes[:5]) * 1.1, sizes)

    sizes = []
    for n in range(30):
        session.sql(f"ALTER TABLE item ALTER n SET DEFAULT {n}; ANALYZE treaty_at.change, treaty_at.branch")
        undo(db, write(session, "UPDATE item SET n = 7 WHERE id = 1")[0])
        sizes.append(int(session.sql(used)))
    check("DDL leaves nothing behind", sizes[-1] <= sizes[5] + 1024, sizes)

    hold(db, "UPDATE item SET n = 7 WHERE id = 1")
    executor = "SELECT sum(total_bytes) FROM pg_backend_memory_contexts WHERE name ~ '^(treaty |Exec|Expr)'"
    for condition in "id = k", "n = k":
        join(session)
        rescans = (
            f"SELECT count((SELECT 1 FROM item WHERE {condition})) AS c FROM (SELECT generate_series(10, {{}}) k) g"
        )
        sizes = [int(session.sql(f"SELECT ({executor} AND c = 0) FROM ({rescans.format(n)}) r")) for n in (100, 30000)]
        check(f"rescans by {condition}", sizes[1] <= sizes[0] + 65536, sizes)
        session.sql("ROLLBACK")


main(globals())
