#!/usr/bin/env python3
"""Searches skip the dead rows of other transactions, and never miss a live one.

usage: floor.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]

The oracles are a plain scan of treaty_at.change, and the server's count of the buffers that a session reads.
"""

import itertools
import os
import random
import subprocess
from urllib.parse import urlsplit

import orders
from capture_world import OFFSET, Session, check, check_equal, main, output, until
from proxy_world import with_port
from reads_world import agents_round, hold, join, undo, would_wait

SCHEMA = "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)"
BOTH_WAYS = """SELECT (SELECT array_agg(c.xid || c.new_key ORDER BY c.xid, c.new_key)
                       FROM unnest('{a,b}'::regclass[]) t, treaty_at.changes_in(t) c),
                      (SELECT array_agg(xid || new_key ORDER BY xid, new_key) FROM treaty_at.change)"""
HAS_FLOOR = "SELECT count(*) FROM treaty_at.current_floor()"


def check_found(db, what):
    """Row 1 of `a` is undecided. That shows at once, and after the next floor."""
    for _ in "before", "after":
        reader = db.direct()
        check(f"a read waits after {what}", would_wait(reader, "SELECT count(*) FROM a"))
        join(reader).fails(
            "SET LOCAL treaty.lock_wait = 0; TABLE a FOR SHARE; SELECT treaty_at.wait_for_locked_rows()", "40001"
        )
        reader.close()
        agents_round(db)
        check_equal(f"floors after {what}", db.root.sql(HAS_FLOOR), "1")


def test_an_order_reads_no_dead_rows_of_others(w):
    db = w.database(orders.SCHEMA)
    db.root.sql("CREATE INDEX change_rel_idx ON treaty_at.change (rel)")  # as after an upgrade
    db.root.sql("VACUUM ANALYZE")  # the planner now takes capture's tables for empty
    stranger = db.joined(w.begin())
    for text in orders.statements(5000):
        stranger.sql(text)
    buyer, numbers = Session(db.proxied), itertools.count(1)
    counted = (
        "SELECT sum(pg_stat_get_xact_blocks_fetched(oid)) FROM pg_class WHERE relnamespace = 'treaty_at'::regnamespace"
    )

    def buffers():
        agents_round(db)
        xid, n = w.begin(), next(numbers)
        buyer.sql(f"SET treaty_xid = '{xid}'")
        before = int(buyer.sql(f"BEGIN; {counted}"))
        for text in *orders.statements(n), f"INSERT INTO stock VALUES ({n}) ON CONFLICT DO NOTHING":
            buyer.sql(text)
        in_statements = int(buyer.sql(counted)) - before
        buyer.sql("COMMIT")
        w.finish(xid, "commit")
        seal = f"SELECT FROM treaty_at.close_branch('{xid}', 9, 9, true)"
        before = int(
            db.root.sql(f"BEGIN; SELECT FROM treaty_at.enter('{xid}'); DELETE FROM orders WHERE id = 1; {counted}")
        )
        return in_statements, int(db.root.sql(f"{seal}; {counted}; ROLLBACK")) - before

    dump = db.admin()
    dump.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
    orders.age(db, 2000)  # so that no index is a single page
    first = [buffers() for _ in range(7)][-1]
    orders.age(db, 20000)
    later = buffers()
    check(
        "the buffers of statements and seal", all(b <= 1.5 * a for a, b in zip(first, later, strict=True)), first, later
    )
    db.stop()


def test_random_writers_are_never_hidden(w):
    db, draw = w.database(SCHEMA, serve=False), random.Random(int(os.environ.get("SEED", 1 + OFFSET)))
    writers, report, holders = {db.admin(): None for _ in range(4)}, db.admin(), []
    for session in db.root, report, *writers:
        session.sql("SET synchronous_commit = off; SET jit = off")
    for n in range(int(os.environ.get("COUNT", "400"))):
        writer, step = draw.choice(list(writers)), draw.choice(("write", "write", "end", "decide", "floor", "report"))
        if not writers[writer]:
            writers[writer] = f"test:2:{n}"
            writer.sql(f"BEGIN; SELECT treaty_at.enter('{writers[writer]}'), pg_current_xact_id()")
        if step == "write":
            writer.sql(f"SAVEPOINT s; INSERT INTO {draw.choice('ab')} VALUES ({n})")
        elif step == "end":
            writer.sql(draw.choice(("COMMIT", "COMMIT", "ROLLBACK")))
            holders.append(writers[writer])
            writers[writer] = None
        elif step == "decide" and holders:
            db.root.sql(f"SELECT treaty_at.release('{holders.pop(draw.randrange(len(holders)))}')")
        elif step == "floor":
            agents_round(db)
        elif step == "report":
            report.sql("ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ")
        for session in db.root, report, writer:
            check_equal(f"the rows after step {n}", *session.sql(BOTH_WAYS).split("|"))
    check_equal("floors", db.root.sql(HAS_FLOOR), "1")


def test_no_restore_hides_a_row(w):
    db, path = w.database(SCHEMA, serve=False), f"{w.folder}/dump"
    holder = hold(db, "INSERT INTO a VALUES (1)")
    agents_round(db)
    output(w.pg_program("pg_dump"), "-Fc", "-f", path, db.admin_dsn)
    for options in (
        ["--data-only", "-t", "a", "-t", "change"],
        ["--data-only", "--disable-triggers", "-t", "a", "-t", "change", "-t", "floor", "-t", "uncovered"],
        ["--clean", "-1"],
    ):
        undo(db, holder)
        agents_round(db)
        # The dump has no function of a rollback, and could not drop the schema with one.
        db.root.sql(
            db.root.sql("SELECT 'DROP FUNCTION ' || oid::regproc || ';' FROM pg_proc WHERE proname ~ '^run_as_'")
        )
        output(w.pg_program("pg_restore"), *options, "-d", db.admin_dsn, path)
        check_found(db, options)

    copy = w.database("", install=False, serve=False)
    output(w.pg_program("pg_restore"), "-j2", "-d", copy.admin_dsn, path)
    check_found(copy, "a restore into a new database")

    # A clone's floor is newer than the original's, and lacks the row.
    db.root.close()
    w.root.sql(f"CREATE DATABASE clone TEMPLATE {db.name}")
    db.root, copy.root = db.admin(), Session(w.dsn_of("treaty", "clone"))
    undo(copy, holder)
    agents_round(copy)
    rows = output(w.pg_program("pg_dump"), "-a", "-t", "treaty_at.floor", w.dsn_of("treaty", "clone"))
    subprocess.run([w.pg_program("psql"), "-qX", db.admin_dsn], input=rows, text=True, check=True, capture_output=True)
    check_equal("rows of the floor's table", db.root.sql("SELECT count(*) FROM treaty_at.floor"), "2")
    check_found(db, "a restore of another floor")

    undo(db, holder)
    w.tc.good("at", "uninstall", db.admin_dsn)
    db.install()
    hold(db, "INSERT INTO a VALUES (1)")
    check_found(db, "an uninstall and an install")


def test_vacuum_takes_no_lock_that_a_standby_replays(w):
    db = w.database(SCHEMA, serve=False)
    undo(db, hold(db, "INSERT INTO a SELECT generate_series(1, 500)"))
    db.root.sql("DELETE FROM treaty_at.former")
    size = "SELECT sum(pg_relation_size(oid)) FROM pg_class WHERE relnamespace = 'treaty_at'::regnamespace"
    before = db.root.sql(size)
    db.root.sql("VACUUM treaty_at.change, treaty_at.branch, treaty_at.former")
    check_equal("the size, which only a truncation changes", db.root.sql(size), before)


def test_a_crash_or_failover_that_loses_a_release_hides_no_row(w):
    def servers(command, *names):
        return output(w.source + "/scripts/servers", command, w.folder + "/servers", *names)

    db = w.database(SCHEMA, serve=False)
    holder = hold(db, "INSERT INTO a VALUES (1)")
    agents_round(db)
    db.root.sql("CHECKPOINT")
    servers("kill", "postgresql")
    servers("start", "postgresql")
    db.root = db.admin()
    check_equal("floors after a crash", db.root.sql(HAS_FLOOR), "0")
    check_found(db, "a crash")

    replica_dsn = servers("replica").split()[1]
    replica = Session(replica_dsn)
    replica.sql("ALTER SYSTEM SET primary_conninfo = ''")
    replica.sql("SELECT pg_reload_conf()")
    until("the replica is cut off", lambda: db.root.sql("SELECT count(*) FROM pg_stat_replication") == "0")
    db.root.sql(f"SELECT treaty_at.release('{holder}')")
    agents_round(db)
    servers("kill", "postgresql")
    servers("promote")
    db.dsn, db.admin_dsn = (with_port(dsn, urlsplit(replica_dsn).port) for dsn in (db.dsn, db.admin_dsn))
    db.root = db.admin()
    check_found(db, "a failover")


main(globals())
