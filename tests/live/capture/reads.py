#!/usr/bin/env python3
"""With treaty.reads = 'wait', no statement acts on a change that is then rolled back.

usage: reads.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]

The sessions send the protocol of capture/reads/wait.sql themselves, so that a holder can come
and go between any two of its steps. The random test draws COUNT cases with SEED.
"""

import os
import random
from collections import Counter
from concurrent.futures import wait
from itertools import cycle

from capture_world import NATIVE, OFFSET, Session, check, check_equal, main, until
from queries import PLANNER, SCHEMA, Draw
from reads_world import (
    AFTER,
    PLAIN,
    agents_round,
    before,
    call,
    compile_text,
    hold,
    join,
    shop,
    undo,
    with_parameters,
    would_wait,
)


def result_of(answer):
    return answer.state or (answer.tag, sorted(answer.rows.splitlines()))


class Arena:
    def __init__(self, w, schema, ways):
        self.db, twin = shop(w, schema), w.database(schema, install=False, serve=False)
        self.reader, self.agent = self.db.direct(), self.db.admin()
        self.twin, self.twin_holder = twin.direct(), twin.direct()
        for session in self.db.root, self.agent, self.reader, self.twin:
            session.sql("SET synchronous_commit = off; SET jit = off; SET TimeZone = 'Asia/Kolkata'")
        agents_round(self.db)
        self.ways, self.turns, self.hooks = ways, cycle((True, False)), cycle((NATIVE, NATIVE, False))

    def await_wait(self, future):
        """Returns when that text has ended, or some session waits."""
        waiters = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' OR wait_event = 'PgSleep'"
        while wait([future], 0.01).not_done and self.db.root.attempt(waiters).tag == "SELECT 0":
            pass

    def on_twin(self, text, write):
        """The statement's result beside an open transaction that rolls back, and after one that has committed."""
        self.twin_holder.sql(f"BEGIN; {write}")
        self.await_wait(beside := self.twin.later(f"BEGIN; {text}"))
        self.twin_holder.sql("ROLLBACK")
        beside = result_of(beside.result())
        self.twin.sql(f"ROLLBACK; BEGIN; {write}")
        after = result_of(self.twin.attempt(text))
        self.twin.sql("ROLLBACK")
        return beside, after

    def play(self, draw):
        db, reader = self.db, self.reader
        rows, (text, tables) = draw.rows(), draw.statement()
        if text.startswith(("UPDATE", "DELETE", "INSERT")) and "RETURNING" not in text:
            text += " RETURNING " + ("*" if text.startswith("INSERT") else "a.*")
        held = draw.pick(tables)
        write, commits, is_late = draw.write(held), draw.chance(0.15), draw.chance(0.6)
        level = "repeatable read" if not is_late and draw.chance(0.2) else "read committed"
        locks_rows = "RETURNING" in text or "FOR UPDATE" in text
        # Strangers commit the other tables' rows only after the first probe, and delete them before the second.
        fleeting = [t for t in tables if t != held] if is_late and not locks_rows and draw.chance(0.6) else []
        planner = ";".join(f"SET enable_{name} = {draw.chance(0.6)}" for name in PLANNER)
        self.twin.sql(rows)
        alone, after = self.on_twin(text, write)
        if isinstance(alone, str) or isinstance(after, str):
            return "invalid"

        vanish = ";".join(["SELECT", *(f"DELETE FROM {table}" for table in fleeting)])
        db.root.sql(f"{rows}; {vanish}")
        holder, decision = None if is_late else hold(db, write), None

        def decide():
            nonlocal decision
            decision = decision or self.agent.later(f"SELECT treaty_at.{'release' if commits else 'undo'}('{holder}')")
            return decision

        def send(step):
            self.await_wait(future := reader.later(step))
            if holder and not future.done():
                decide()
            return future.result()

        reader.sql(planner)
        numbered, types, literals = with_parameters(text)
        join(reader, level, hooked=next(self.hooks))
        compiled = draw.chance(0.6) and compile_text(reader, numbered, types)
        way = (
            "explained" if not compiled else "plain" if '"plain": true' in compiled and next(self.turns) else "compiled"
        )
        self.ways[way] += 1
        first, last = {
            "explained": (before(reader, text), AFTER),
            "compiled": (call("before_text", compiled, literals), AFTER),
            "plain": ("SELECT", call("after_text", compiled, literals)),
        }[way]
        answer = probed = send(first)
        if probed.rows in ("found", "outdated"):
            answer = probed = send(before(reader, text))
        if is_late:
            db.root.sql(rows)
            holder = hold(db, write)
        if not probed.state:
            answer = send(text)
        if not answer.state and probed.rows != "f":
            db.root.sql(vanish)
            if not locks_rows and draw.chance(0.5):
                decide().result()
            if (probed := send(last)).state:
                answer = probed
        reader.sql("ROLLBACK")
        check("phase two", not decide().result().state and not decision.result().rows, vars(decision.result()))

        if way == "plain" and not answer.state and probed.rows != "clear":
            return "repeated"
        got = result_of(answer)
        may_fail = not commits or level != "read committed"
        if got == alone or (commits and got == after) or (got == "40001" and may_fail):
            return ("conflict" if got == "40001" else "passed") + (", harmless" if alone == after else "")
        print(f"wrong: {rows};\n{planner};\n{write};\n{text}\n{commits=} {is_late=} {fleeting=} {level} {way}")
        print(f"  got {answer.error or got}\n  alone {alone}", flush=True)
        return "wrong"


def test_random(w):
    draw, verdicts = Draw(random.Random(int(os.environ.get("SEED", 1 + OFFSET)))), Counter()
    ways = Counter()
    for deterministic in "true", "false":
        arena = Arena(w, SCHEMA.format(deterministic=deterministic), ways)
        verdicts.update(arena.play(draw) for _ in range(int(os.environ.get("COUNT", "160")) // 2))
    verdicts.update(arena.play(draw) for _ in range(300) if len(ways) < 3)  # few statements are plain
    check("each way occurs", len(ways) == 3, ways)
    print(dict(verdicts), dict(ways))
    check("no statement is wrong", not verdicts["wrong"], verdicts)
    check("both outcomes occur", verdicts["conflict"] and verdicts["passed, harmless"], verdicts)


def test_usual_statements_wait_only_for_their_rows(w):
    db = shop(w)
    db.root.sql("UPDATE buyer SET doc = jsonb_build_object('n', id), vip = id = 1")
    reader = db.direct()
    for table, text in (
        ("item", "SELECT * FROM item WHERE id = {}"),
        ("item", "SELECT * FROM item WHERE id IN ({}, 7) AND random() < 2 ORDER BY n LIMIT 21"),
        ("item", "SELECT * FROM receipt WHERE id = {}"),
        ("item", "SELECT * FROM sale s LEFT JOIN item i ON i.id = s.item WHERE s.buyer = {}"),
        ("item", "SELECT * FROM buyer b, sale s, item i WHERE s.buyer = b.id AND s.item = i.id AND b.n = {}"),
        ("item", "SELECT (SELECT n FROM item WHERE id = s.item) FROM sale s WHERE s.id = {}"),
        ("sale", "SELECT sum(n) FROM sale WHERE buyer = {} OR buyer IS NULL"),
        ("sale", "UPDATE sale SET n = 0 WHERE name = chr(96 + {})"),
        ("part", "SELECT sum(p.n) FROM part p JOIN sale s ON s.id = p.n WHERE s.buyer = {}"),
        ("item", "SELECT * FROM part JOIN item ON item.id = part.id WHERE part.n = {}"),
        ("part", "SELECT * FROM part a JOIN part b ON a.name = b.name WHERE a.n = {}"),
        ("buyer", "SELECT * FROM buyer WHERE lower(name) = chr(96 + {})"),
        ("buyer", "SELECT * FROM buyer WHERE upper(name::text) = upper(chr(96 + {}))"),
        ("buyer", "SELECT * FROM buyer WHERE name ILIKE '%' || chr(64 + {})"),
        ("item", "SELECT * FROM item WHERE name LIKE chr(96 + {}) || '%'"),
        ("buyer", "SELECT * FROM buyer WHERE doc ->> 'n' = '{}'"),
        ("buyer", "SELECT * FROM buyer WHERE (doc #> ARRAY['n'])::jsonb = '{}'"),
        ("buyer", "SELECT * FROM buyer WHERE CAST(doc ->> 'n' AS varchar) = '{}'"),
        ("buyer", "SELECT * FROM buyer WHERE vip IS FALSE OR vip IS TRUE AND {} = 1"),
        ("part", "DECLARE c CURSOR FOR SELECT * FROM part WHERE id = {} AND name IN ('a', 'b')"),
    ):
        holder = hold(db, f"DELETE FROM {table} WHERE id = 1")
        for setup in "SELECT", "SET LOCAL enable_nestloop = off", "SET LOCAL enable_seqscan = off":
            check_equal(
                f"{text} after {setup}", [would_wait(reader, text.format(n), setup) for n in (1, 2)], [True, False]
            )
        undo(db, holder)


def test_the_wait_names_the_holder(w):
    db, text = shop(w), "SELECT n FROM item"
    holder, reader = hold(db, "UPDATE item SET n = 0"), join(db.direct())
    reader.sql("SET LOCAL treaty.lock_wait = '20ms'")
    error = reader.attempt(before(reader, text)).error
    check("the error", holder in error["M"] and "treaty.reads" not in error["M"], error)
    check("the row to queue for", error["n"].startswith("item/") and error["D"] == f"Holder: {holder}", error)
    reader.sql("ROLLBACK")
    check("the opt-out", not would_wait(reader, text, "SET LOCAL treaty.reads = 'undecided'"))
    check("outside", not would_wait(reader, text, "SELECT treaty_at.enter('')"))
    check("read-only", would_wait(reader, text, "SET TRANSACTION READ ONLY"))

    join(reader).sql(f"SELECT treaty_at.before_read(NULL); {text}")
    future = db.blocked(reader, AFTER)
    until("operators see the waiter", lambda: holder in db.root.sql("SELECT * FROM treaty_at.row_waiters()"))
    db.root.sql(f"SELECT treaty_at.release('{holder}')")
    check_equal("after the commit", future.result().error, None)


def test_a_promise_that_cannot_be_kept_refuses_the_join(w):
    db = shop(w)
    session, joins = Session(db.dsn), "SELECT treaty_at.join('test:1:1', seal => true)"
    session.fails(f"SET LOCAL treaty.reads = wait; {joins}", "0A000", "this client does not wait")
    session.fails(f"SET LOCAL treaty.reads = wiat; {joins}", "0A000", "unknown")
    join(session).sql("ROLLBACK")
    db.root.fails("SELECT treaty_at.set_wait_reads(false)", "55006", "service has treaty.reads")
    db.root.sql(f"ALTER ROLE service IN DATABASE {db.name} RESET treaty.reads")
    db.install("--no-wait-reads")
    session.fails(f"SET LOCAL treaty.reads = wait; SET LOCAL treaty.probes = on; {joins}", "0A000", "--wait-reads")
    undo(db, hold(db, "DELETE FROM item"))
    check_equal("former rows", db.root.sql("SELECT count(*) FROM treaty_at.former"), "0")


def test_a_probe_runs_and_shows_nothing_of_its_own(w):
    db = shop(
        w,
        PLAIN
        + """; CREATE SEQUENCE calls; CREATE DOMAIN counted AS int CHECK (nextval('calls') > 0);
        CREATE TABLE odd (id int PRIMARY KEY, n counted); INSERT INTO odd VALUES (1, 1);
        ALTER TABLE sale ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY p ON sale USING (n < 9)""",
    )
    hold(db, "UPDATE item SET n = 0 WHERE id = 1; UPDATE sale SET n = 9 WHERE id = 1; DELETE FROM odd")
    reader, calls = db.direct(), db.root.sql("TABLE calls")
    check_equal("the wait beside a domain", would_wait(reader, "SELECT FROM odd WHERE id > 5"), not NATIVE)
    for text in (
        "SELECT FROM item WHERE nextval('calls') < 0",
        "SELECT FROM item WHERE name::int = 1",
        "SELECT FROM sale WHERE n = 5",
    ):
        check(f"{text} waits for the table", would_wait(reader, text))
    check_equal("volatile calls", db.root.sql("TABLE calls"), calls)
    check("a key still narrows", not would_wait(reader, "SELECT FROM sale WHERE id = 2"))

    db.root.sql("CREATE ROLE guest LOGIN")
    db.root.sql("CREATE SCHEMA hr CREATE TABLE pay (n int) GRANT SELECT ON pay TO app; INSERT INTO hr.pay VALUES (9)")
    hold(db, "DELETE FROM hr.pay")
    unusable = db.root.sql("SELECT 'hr.pay'::regclass::oid")
    for session, table in (reader, "sale"), (reader, unusable), (Session(w.dsn_of("guest", db.name)), "item"):
        session.sql("SET treaty.seen = '3:3:'")
        for source in f"rival_images('{table}'::regclass, NULL) r (h, l, i)", f"former_images('{table}'::regclass) i":
            check_equal(source, session.sql(f"SELECT count(*) > 0, count(i) FROM treaty_at.{source}"), "t|0")


def test_a_bulk_write_hides_no_partner(w):
    db, text = shop(w), "SELECT * FROM receipt WHERE id = 200"
    db.root.sql("INSERT INTO sale SELECT n, 'a', 1, 1, 1 FROM generate_series(3, 200) n")
    reader = join(db.direct())
    reader.sql(before(reader, text))
    holder = hold(db, "UPDATE item SET n = 0")
    reader.sql(text)
    db.root.sql("DELETE FROM sale")
    undo(db, holder)
    reader.fails(AFTER, "40001", holder, "rolled back")


def test_former_rows_are_kept_for_a_bounded_time(w):
    db = shop(w)
    count = "SELECT count(*) FROM treaty_at.former"
    minute_later = "UPDATE treaty_at.next_purge SET taken = taken - interval '61s'; SELECT treaty_at.purge_former()"
    slow = db.direct()
    slow.sql("BEGIN; DELETE FROM sale")
    undo(db, hold(db, "DELETE FROM item"))
    db.root.sql(minute_later)
    slow.sql("COMMIT")
    for expected in "7", "2", "0":  # the first five are the undone items' and their rollback's
        db.root.sql("SELECT treaty_at.purge_former()")
        check_equal("former rows", db.root.sql(count), expected)
        db.root.sql(minute_later)
    join(slow).sql(before(slow, "TABLE item"))
    slow.fails(f"SET LOCAL treaty.seen_at = 0; {AFTER}", "40001", "has run for over")


def test_a_read_by_key_fetches_no_other_image(w):
    db = shop(w)
    hold(db, "INSERT INTO item SELECT n, 'a', 1 FROM generate_series(3, 5002) n")
    reader = join(db.direct())
    reader.sql(f"{before(reader, 'SELECT * FROM item WHERE id = 1')}; {AFTER}")
    read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_all_tables WHERE relname = 'change'"
    check("rows of treaty_at.change", int(reader.sql(read)) < 10, reader.sql(read))


def test_the_proxy_holds_back_each_kind_of_read(w):
    db = shop(w)
    db.serve()
    for prefix, text in (
        ("SELECT", "; (SELECT n FROM item WHERE id = 1);"),
        ("BEGIN; DELETE FROM buyer", "SELECT n FROM item WHERE id = 1"),
        ("BEGIN; SAVEPOINT s; SELECT; ROLLBACK TO s", "SELECT WHERE false; SELECT n FROM item WHERE id = 1"),
        ("BEGIN", "DECLARE c CURSOR FOR SELECT n FROM item WHERE id = 1; FETCH c"),
        ("PREPARE p AS SELECT n FROM item WHERE id = $1", "EXECUTE p(1)"),
        ("BEGIN", "CREATE TEMP TABLE z AS SELECT n FROM item WHERE id = 1; TABLE z"),
    ):
        holder, xid = w.begin(), w.begin()
        db.joined(holder).sql("UPDATE item SET n = 7 WHERE id = 1")
        reader = db.joined(xid)
        reader.sql(prefix)
        future = reader.later(text)
        check(f"{text} waits", wait([future], 0.3).not_done, future.done() and vars(future.result()))
        w.finish(holder, "rollback")
        check(
            text, (future.result().state, future.result().rows) in (("40001", ""), (None, "1")), vars(future.result())
        )
        reader.close()
        w.finish(xid, "rollback")
    reader = db.joined(w.begin())
    reader.fails("SELECT nothing FROM item", "42703")
    if not NATIVE:  # hooked_clients.py has its COPY
        reader.fails("COPY item TO STDOUT", "0A000", "undecided")
    reader.sql("BEGIN; SET LOCAL treaty.reads = 'undecided'")
    reader.sql("COPY item TO STDOUT")
    reader.sql("COMMIT")
    db.stop()


main(globals())
