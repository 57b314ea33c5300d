#!/usr/bin/env python3
"""PostgreSQL's protocol through treaty-proxy, message by message.

usage: proxy_pg.py SOURCE TREATYD TREATY TREATY_PROXY [CASE...]

The oracle of the dialogues is the server itself: each runs directly, passing through
and in a global transaction, and must get the same replies and leave the same rows.
"""

import os
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time

from fixture import check, select_cases, until
from pg_wire import (
    FLUSH,
    SYNC,
    Client,
    Relay,
    bind,
    close,
    column,
    describe,
    error,
    execute,
    fields,
    message,
    packet,
    parse,
    query,
    run,
    status,
    text,
)
from proxy_world import ProxyWorld, with_port

sys.path.append(sys.argv[1] + "/tests")
from python_env import python_env  # noqa: E402

w = ProxyWorld(*sys.argv[1:5], kinds=("postgresql",))
DIRECT = w.dsn["postgresql"]
admin = Client(DIRECT)
admin.sql("""
    CREATE TABLE t (id serial PRIMARY KEY, v int CHECK (v >= 0), s text);
    CREATE TABLE late (id int PRIMARY KEY, u int UNIQUE DEFERRABLE INITIALLY DEFERRED);
    CREATE FUNCTION noisy(n int) RETURNS int LANGUAGE plpgsql STABLE
        AS $$BEGIN RAISE NOTICE 'saw %', n USING HINT = 'a hint'; RETURN n; END$$;
    CREATE FUNCTION wipe() RETURNS int LANGUAGE sql AS 'DELETE FROM t; SELECT 1'""")
admin.sql("CREATE DATABASE other")
proxy = w.proxy("--lock-wait", "10min", "--retry-for", "10min", "--message-max", "1000000")
VIA = proxy.dsn["postgresql"]
# For the cases about writes that pass unchecked without an xid.
LAX = w.proxy("--strict=no", "--wait-keys=no", "--message-max", "1000000").dsn["postgresql"]
LENIENT = w.proxy("--strict=no", "--message-max", "1000000").dsn["postgresql"]
relay = Relay(DIRECT)
RELAYED = w.proxy(
    "--lock-wait", "10min", "--retry-for", "10min", databases=[with_port(DIRECT, relay.port) + "?sslmode=disable"]
).dsn["postgresql"]


def rows():
    return column(admin.sql("SELECT t::text FROM t UNION ALL SELECT late::text FROM late ORDER BY 1"))


def fill():
    admin.sql(
        "DELETE FROM t; DELETE FROM late; SELECT setval('t_id_seq', 10);"
        "INSERT INTO t VALUES (1, 10, 'a'), (2, 20, 'b'), (3, 30, NULL)"
    )
    return rows()


def joined(xid, dsn=VIA, **how):
    client = Client(dsn, **how)
    client.sql(f"SET treaty_xid = '{xid}'")
    return client


def undone(xid, before):
    w.finish(xid, "rollback")
    check("the rollback restores the rows", rows() == before, rows(), before)


def int4(n):
    return struct.pack("!i", n)


BUMP = "UPDATE t SET v = v + 1 WHERE id = 1"
ADD = "INSERT INTO t (v) VALUES ($1)"
SET = "UPDATE t SET v = $1 WHERE id = $2"

# A step is what the client sends before it waits: for one ReadyForQuery, or else as the
# other members of a tuple tell Client.send().
DIALOGUES = {
    "simple statements": [
        query(BUMP),
        query("INSERT INTO t (v) VALUES (5), (6) RETURNING v, s, id"),
        query(""),
        query("-- ping"),
        query("DELETE FROM t WHERE id > 1"),
        query("SELECT * FROM t FOR UPDATE"),
        query("COPY t TO STDOUT"),
    ],
    "errors and notices": [
        query("UPDATE t SET v = -1"),
        query("INSERT INTO t VALUES (1, 1)"),
        query("UPDATE t SET v = 'é'::text::int WHERE id = 2"),
        query("SELECT noisy(v) FROM t"),
        query("INSERT INTO t (s, v) VALUES ('é', nothing)"),
        run(SET, "x", 1) + SYNC,
        query("INSERT INTO t (v) VALUES (noisy(4))"),
        query("COMMIT"),
    ],
    "a Query is one transaction": [
        query(f"{BUMP}; SELECT v FROM t ORDER BY 1; INSERT INTO t (v) VALUES (1)"),
        query(f"{BUMP}; SELECT 'é'; INSERT INTO t (v) VALUES (nothing); SELECT 2"),
        query(f"{BUMP}; BEGIN; {BUMP}; COMMIT; {BUMP}; SELECT 1 / 0"),
        query(f"{BUMP}; INSERT INTO late VALUES (1, 1), (2, 1)"),
    ],
    "savepoints": [
        query("BEGIN"),
        query(BUMP),
        query("SAVEPOINT a"),
        query("DELETE FROM t"),
        query("UPDATE late SET u = 1 / 0"),
        query("SELECT 1"),
        query("SELECT 1; SELECT 2"),
        run(SET, int4(1), int4(1), formats=[1]) + SYNC,
        query("ROLLBACK TO a"),
        query(BUMP),
        query("COMMIT"),
    ],
    "COMMIT of a failed transaction": [query("BEGIN"), query(BUMP), query("SELECT 1 / 0"), query("COMMIT")],
    "a deferred constraint fails COMMIT": [
        query("BEGIN"),
        query("INSERT INTO late VALUES (1, 1), (2, 1)"),
        run("COMMIT") + SYNC,
    ],
    "binary and mixed formats": [
        run(SET + " RETURNING id, s, v", int4(7), int4(2), formats=[1], results=[1, 0, 1]) + SYNC,
        run(SET + " RETURNING v", int4(8), 3, types=[23], formats=[1, 0], results=[1]) + SYNC,
        run("INSERT INTO t (v, s) VALUES ($1, $2) RETURNING s, id", None, "", results=[0, 1]) + SYNC,
        run("DELETE FROM t WHERE id = $1 RETURNING *", int4(1), formats=[1], results=[1, 1, 0]) + SYNC,
    ],
    "named statements": [
        parse(SET, "s") + describe("S", "s") + SYNC,
        *(bind(int4(n), int4(1), statement="s", formats=[1]) + execute() + SYNC for n in range(4)),
        parse("SELECT 1", "s") + SYNC,
        bind(9, 2, statement="s") + execute() + SYNC,
        close("S", "s") + parse(ADD, "s") + bind(3, statement="s") + execute() + SYNC,
        parse(BUMP, "n" * 63 + "a") + bind(statement="n" * 63 + "b") + execute() + SYNC,
    ],
    "the unnamed statement survives the engine": [
        run(SET, 1, 1) + SYNC,
        bind(2, 2) + execute() + SYNC,
        describe("S") + SYNC,
        parse("SELECT v FROM t ORDER BY id") + parse(BUMP, "s") + SYNC,
        bind(statement="s") + execute() + SYNC,
        bind() + execute() + SYNC,
    ],
    "row limits": [
        query("BEGIN"),
        parse("SELECT id FROM t ORDER BY id") + bind() + execute(limit=1) + SYNC,
        parse("UPDATE t SET v = 0 RETURNING id", "s") + bind(statement="s", portal="p") + execute("p", 2) + SYNC,
        execute(limit=1) + describe("P", "p") + execute("p", 1) + SYNC,
        execute("p", 1) + execute("p") + close("P", "p") + execute() + SYNC,
        parse(BUMP) + bind() + execute(limit=1) + SYNC,
        query("COMMIT"),
    ],
    "Flush between the messages": [
        (parse(SET + " RETURNING s") + describe("S") + FLUSH, "T"),
        (bind(4, 1) + FLUSH, "2"),
        (describe("P") + FLUSH, "T"),
        (execute() + FLUSH, "C"),
        (run(ADD, 1) + FLUSH, "C"),
        SYNC,
        run(BUMP) + FLUSH + SYNC,
    ],
    "portals that are never executed": [parse(BUMP) + bind(portal="a") + bind(portal="b") + SYNC, run(BUMP) + SYNC],
    "two portals at once": [
        parse(SET) + bind(1, 1, portal="a") + bind(2, 2, portal="b") + execute("b") + execute("a") + SYNC
    ],
    "a pipeline is one transaction": [
        run(BUMP) + run("SELECT v FROM t WHERE id = 1") + run(ADD, 1) + SYNC,
        run("SELECT 1") + run(BUMP) + run(SET, -1, 2) + run(BUMP) + SYNC,
        run(BUMP) + run("SELECT 1 / 0") + SYNC,
        run(BUMP) + parse("SELEC") + SYNC,
        run("SELECT 1 / 0") + run(BUMP) + SYNC,
        run(BUMP) + run("SAVEPOINT a") + SYNC,
        run(BUMP) + run("INSERT INTO late VALUES (1, 1), (2, 1)") + SYNC,
    ],
    "transactions in a pipeline": [
        run("BEGIN") + run(BUMP) + run("COMMIT") + run(BUMP) + run("SELECT 1 / 0") + SYNC,
        run("SELECT 1") + run(BUMP) + run("BEGIN") + run(BUMP) + SYNC,
        query("ROLLBACK"),
        (run(BUMP) + SYNC + run(SET, -1, 1) + run(BUMP) + SYNC + run("SELECT 1") + SYNC + query(BUMP), "Z", 4),
    ],
    "batches of inserts": [
        b"".join(run(ADD, n) for n in range(30)) + run("SELECT count(*) FROM t") + SYNC,
        parse(ADD, "s") + b"".join(bind(n, statement="s") + execute(limit=1) for n in range(30)) + SYNC,
        query("BEGIN"),
        query(BUMP),
        query("SAVEPOINT a"),
        b"".join(run("INSERT INTO t VALUES ($1, noisy($2))", 100 + n, 5 - n) for n in range(9)) + SYNC,
        query("ROLLBACK TO a"),
        query("COMMIT"),
    ],
    "cursors": [
        query("BEGIN"),
        query("DECLARE c CURSOR FOR SELECT id FROM t ORDER BY id"),
        describe("P", "c") + SYNC,
        query(BUMP),
        run("FETCH 2 FROM c") + SYNC,
        query("COMMIT"),
    ],
    "PREPARE in SQL": [
        query("PREPARE p (int) AS UPDATE t SET v = $1 WHERE id = 2"),
        query("EXECUTE p (3)"),
        parse(BUMP, "s") + SYNC,
        query("EXECUTE s"),
        query("DEALLOCATE s"),
        parse("SELECT 1", "s") + bind(statement="s") + execute() + SYNC,
        query("DEALLOCATE ALL"),
        query(BUMP),
    ],
    "notices of Parse come once": [
        query("SET standard_conforming_strings = off"),
        run(r"UPDATE t SET s = 'a\'b'") + SYNC,
        bind() + execute() + SYNC,
        parse(r"UPDATE t SET s = 'c\'d'", "s") + SYNC,
        bind(statement="s") + execute() + SYNC,
    ],
    "settings and encodings": [
        query("SET client_encoding = 'LATIN1'"),
        run("UPDATE t SET s = $1", b"\xe9") + SYNC,
        query(b"DELETE FROM t WHERE s = '\xe9' AND id = 1 RETURNING s"),
        query("BEGIN"),
        query("SET LOCAL application_name = 'x'"),
        query(BUMP),
        query("COMMIT"),
    ],
}


def play(client, steps):
    fill()
    replies = [client.send(*step) if isinstance(step, tuple) else client.send(step) for step in steps]
    client.close()
    return replies, rows()


def essential(replies):
    """The engine may report a failed statement without the replies that led up to its
    error. Notices and ParameterStatus may come at any time."""
    kept = []
    for kind, body in replies:
        while kind == "E" and kept and kept[-1][0] in "12nT":
            kept.pop()
        if kind == "E":
            body = fields(body)
            if body["C"] == "25P01":  # PostgreSQL 18 raises it elsewhere in a pipeline
                del body["L"], body["R"]
        if kind not in "NS":
            kept.append((kind, body))
    return kept + [reply for reply in replies if reply[0] in "NS"]


def dialogues_are_as_direct():
    for name, steps in DIALOGUES.items():
        direct, left = play(Client(DIRECT), steps)
        check(name + ", passing", play(Client(LAX), steps) == (direct, left))
        replies, rows_outside = play(Client(LENIENT), steps)
        for step, wanted, got in zip(steps, direct, replies, strict=True):
            check(name + ", without an xid", essential(got) == essential(wanted), step, wanted, got)
        check(name + ": rows without an xid", rows_outside == left, rows_outside, left)
        before, xid = fill(), w.begin()
        replies, rows_in_xid = play(joined(xid), steps)
        for step, wanted, got in zip(steps, direct, replies, strict=True):
            check(name, essential(got) == essential(wanted), step, wanted, got)
        check(name + ": rows", rows_in_xid == left, rows_in_xid, left)
        undone(xid, before)


def a_failing_write_is_acknowledged_as_direct():
    before, xid = fill(), w.begin()
    clients = Client(DIRECT), joined(xid)
    for request in (run(SET, -1, 1), run(ADD, "x"), run(ADD, 1) * 2 + run(ADD, -1)):
        wanted, got = ([reply[0] for reply in c.send(request + SYNC) if reply[0] in "12CEZ"] for c in clients)
        check("ParseComplete and BindComplete", "E" in got and got == wanted, wanted, got)
    undone(xid, before)


def a_migration_invalidates_a_prepared_result():
    texts = {
        "u": "UPDATE wide SET n = n + 1 WHERE id = 1 RETURNING *",
        "d": "DELETE FROM wide WHERE id = 9 RETURNING *",
        "i": "INSERT INTO wide (n) VALUES (0) RETURNING *",
        "l": "SELECT * FROM wide WHERE id = 1 FOR UPDATE",
        "named": "UPDATE wide SET n = n + 1 WHERE id = 1 RETURNING n",
        "none": "UPDATE wide SET n = 0 WHERE id = 1",
    }
    uses = [bind(statement=name) + execute() + SYNC for name in texts]
    uses += [query("EXECUTE u"), query("BEGIN"), uses[0], query("COMMIT")]
    outcomes = []
    for xid in None, w.begin():
        admin.sql("CREATE TABLE wide (id serial PRIMARY KEY, n int); INSERT INTO wide (n) VALUES (0)")
        client = joined(xid) if xid else Client(DIRECT)
        client.send(b"".join(parse(sql, name) for name, sql in texts.items()) + SYNC)
        for use in uses * 3:
            check("before the migration", not error(client.send(use)), use)
        admin.sql("ALTER TABLE wide ADD note text")
        again = close("S", "u") + parse(texts["u"], "u") + uses[0]
        replies = [client.send(use) for use in (*uses, again)]
        # Drivers recognize the error by its routine.
        outcomes.append(
            (
                [(error(r), status(r), [body for kind, body in r if kind in "CD"]) for r in replies],
                [fields(body)["R"] for r in replies[:4] for kind, body in r if kind == "E"],
                column(admin.sql("SELECT wide::text FROM wide ORDER BY id")),
            )
        )
        client.close()
        if xid:
            w.finish(xid, "rollback")
        admin.sql("DROP TABLE wide")
    check("it fails as on the server", outcomes[0] == outcomes[1] and len(outcomes[0][1]) == 4, *outcomes)


def bytes_pass_untouched():
    lax = w.proxy("--strict=no", "--wait-keys=no", databases=[with_port(DIRECT, relay.port) + "?sslmode=disable"])
    client, sent, received = Client(lax.dsn["postgresql"]), b"", []
    record = relay.of(client)
    start, answered = len(record.sent), len(record.received)
    copy = message("d", b"7\t7\t\\N\n") + message("c")
    steps = [
        step for name in ("row limits", "a pipeline is one transaction", "named statements") for step in DIALOGUES[name]
    ]
    steps += [
        (query("COPY t FROM STDIN"), "G"),
        copy,
        query("COPY t TO STDOUT"),
        (run("COPY t FROM STDIN") + SYNC, "G"),
        copy + SYNC,
        (run("COPY t FROM STDIN") + SYNC, "G"),
        message("f", text("no")) + SYNC,
        message("F", struct.pack("!IHHH", 2026, 0, 0, 0)),
        message("B", b"bad") + SYNC,
        SYNC,
    ]
    fill()
    for step in steps:
        step = step if isinstance(step, tuple) else (step,)
        sent += step[0]
        received += client.send(*step)
    check("the server gets the client's bytes", record.sent[start:] == sent)
    check(
        "the client gets the server's bytes",
        record.received[answered:] == b"".join(message(*reply) for reply in received),
    )
    before, xid = rows(), w.begin()
    client.sql(f"SET treaty_xid = '{xid}'")
    client.sql(BUMP)
    undone(xid, before)


def nothing_runs_unjudged():
    before, xid = fill(), w.begin()
    wipe = int(column(admin.sql("SELECT 'wipe'::regproc::oid"))[0])
    named = parse("SELECT 1", "s") + SYNC
    use = bind(statement="s") + execute() + SYNC
    redefine = "DEALLOCATE s; PREPARE s AS DELETE FROM t"
    bound_delete = parse("DELETE FROM t RETURNING id") + bind(portal="p")
    hidden_delete = r"WITH a AS (SELECT '\'), d AS (DELETE FROM t RETURNING 1) SELECT 1 --') SELECT 1"
    for earlier, request, sqlstate in (
        ([], message("F", struct.pack("!IHHH", wipe, 0, 0, 0)), "0A000"),
        ([], query("COPY t FROM STDIN"), "0A000"),
        ([], run("COPY t FROM STDIN") + SYNC, "0A000"),
        ([], run("SELECT 1") + run("SELECT wipe()") + SYNC, "0A000"),
        ([], query("SELECT 1; TRUNCATE t"), "0A000"),
        ([], message("Q", b"SELECT 1\0; DELETE FROM t\0"), "08P01"),
        ([], message("?"), "08P01"),
        ([query("BEGIN"), parse("SELECT wipe()") + bind(portal="p") + SYNC], execute("p") + SYNC, "25000"),
        ([query("BEGIN"), query("DECLARE c CURSOR FOR SELECT wipe()")], execute("c") + SYNC, "34000"),
        ([query("BEGIN"), query("DECLARE c CURSOR FOR SELECT wipe()")], query("FETCH c"), "25000"),
        ([query("BEGIN")], bound_delete + query("MOVE FORWARD 1 p"), "0A000"),
        (
            [query("BEGIN")],
            parse("FETCH p", "f") + bind(statement="f", portal="q") + bound_delete + execute("q") + SYNC,
            "0A000",
        ),
        ([parse(hidden_delete, "s") + SYNC, query("SET standard_conforming_strings = off")], use, "0A000"),
        ([parse("UPDATE t SET s = 'é'", "s") + SYNC, query("SET client_encoding = LATIN1")], use, "0A000"),
        ([query("PREPARE s AS DELETE FROM t")], use, "26000"),
        ([named, query("DEALLOCATE s"), query("PREPARE s AS DELETE FROM t")], use, "26000"),
        ([parse("SELECT 1", "treaty_proxy") + SYNC], bind(statement="treaty_proxy") + SYNC, "42939"),
        ([named, query(redefine)], use, "26000"),
        ([named, query(f"DO $$BEGIN EXECUTE '{redefine}'; END$$")], use, "26000"),
    ):
        client = Client(LAX)
        for step in earlier:
            check("before the xid", error(client.send(step)) is None, step)
        replies = client.send(query(f"SET treaty_xid = '{xid}'"))
        if not error(replies):
            replies = client.send(request)
        check("refused", error(replies) == sqlstate, earlier, request, replies)
        client.send(query("COMMIT"))
        check("nothing was written", rows() == before, request)
        client.close()
    # The second Parse fails, so the name still means the write.
    client = joined(xid)
    client.send(parse("DELETE FROM t", "s") + SYNC + named + use, times=3)
    check("the write ran", rows() == [])
    undone(xid, before)


def the_xid_lasts_as_it_was_set():
    before, xid, other = fill(), w.begin(), w.begin()
    once = f"SET treaty_xid_once = '{xid}'"
    client = Client(VIA)
    replies = client.send(
        query(once) + parse(BUMP, "s") + describe("S", "s") + SYNC + (bind(statement="s") + execute() + SYNC) * 2,
        times=4,
    )
    check(
        "once lasts for one statement",
        [r for r in replies if r[0] in "CE"][1][1] == b"UPDATE 1\0" and error(replies) == "25000",
        replies,
    )
    replies = client.send(run("BEGIN") + run("SELECT 1") + run(once) + run(BUMP) + run(BUMP) + SYNC)
    check("behind an unsynced BEGIN", not error(replies) and status(replies) == "T", replies)
    replies = client.send(query(f"SET treaty_xid = '{other}'"))
    check("one local transaction, one xid", error(replies) == "25000" and status(replies) == "E")
    client.sql("ROLLBACK")
    replies = client.send(run("SET treaty_xid_once = ''") + run("BEGIN") + run("COMMIT") + run(BUMP) + SYNC)
    check("once ends at COMMIT", error(replies) == "25000", replies)
    client.send(run(once) + run("BEGIN") + run(BUMP) + run("COMMIT") + run(once) + SYNC)
    client.sql(BUMP)
    for value, chain in (
        (xid, query("COMMIT; BEGIN")),
        ("", query("COMMIT AND CHAIN")),
        ("", run("ROLLBACK AND CHAIN") + SYNC),
    ):
        client.sql(f"SET treaty_xid_once = '{value}'")
        client.sql("BEGIN")
        check("a chain", status(client.send(chain)) == "T", chain)
        check("once ends with its transaction", error(client.send(query(BUMP))) == "25000", chain)
        client.sql("ROLLBACK")
    for reset in "DISCARD ALL", "SELECT 1; UNLISTEN *;\nRESET ALL;":
        for value in xid, "":
            replies = client.send(query(f"SET treaty_xid = '{value}'") + query(reset) + query(BUMP), times=3)
            check(reset, error(replies) == "25000" and replies[-2][0] == "E", replies)
    client.send(parse(once, "x") + describe("S", "x") + SYNC)
    for _ in range(2):
        check("a prepared SET", not error(client.send(bind(statement="x") + execute() + run(BUMP) + SYNC)))
    client.sql("DEALLOCATE x")

    # The proxy's SET neither commits an implicit transaction nor leaves it open.
    client, kept = Client(VIA), rows()
    none, add = run("SET treaty_xid = ''"), run("INSERT INTO late VALUES (1, 1)")
    for last in run("SELECT 1 / 0"), run(once):
        replies = client.send(none + add + none + last + SYNC)
        check("all or none", error(replies) and status(replies) == "I" and rows() == kept, replies)
    replies = client.send(none + add + none + SYNC)
    check("all", status(replies) == "I" and rows() != kept, replies)
    admin.sql("DELETE FROM late")
    replies = joined(xid).send(run(BUMP) + query("SELECT 1"))
    check("a Query ends the batch", status(replies) == "I" and rows() != kept, replies)
    undone(xid, before)


def the_startup_option_joins():
    before, xid = fill(), w.begin()
    for parameters in (
        {"treaty_xid": xid},
        {"options": f"-c treaty_xid={xid}"},
        {"options": f"-c work_mem=5MB  --Treaty-Xid={xid} -c search_path=public,\\ x"},
        {"options": f"-ctreaty_xid={xid}", "minor": 2},
    ):
        client = Client(VIA, **parameters)
        client.sql(BUMP)
        if "work_mem" in str(parameters):
            check("other options stay", column(client.sql("SHOW work_mem; SHOW search_path")) == ["5MB", "public, x"])
    undone(xid, before)
    check("a bad xid", error(Client(VIA, treaty_xid="x").greeting) == "25000")
    check("a server refuses it", error(Client(DIRECT, treaty_xid=xid).greeting) == "42704")
    check("replication with an xid", error(Client(VIA, treaty_xid=xid, replication="database").greeting) == "0A000")
    check("replication through a strict proxy", error(Client(VIA, replication="database").greeting) == "0A000")
    client = Client(LAX, replication="database")
    client.sql("IDENTIFY_SYSTEM")
    check("replication", error(client.send(query(f"SET treaty_xid = '{xid}'"))) == "0A000")
    client = Client(VIA, database="other", treaty_xid="")
    client.sql("CREATE TABLE t (id int PRIMARY KEY)")
    client.sql(f"SET treaty_xid = '{w.begin()}'")
    check("another database", error(client.send(query("INSERT INTO t VALUES (1)"))))
    check("it has no row", column(client.sql("SELECT count(*) FROM t")) == ["0"])


def backend(client):
    return struct.unpack("!I", client.key[:4])[0]


def await_lock_wait(client):
    client.socket.sendall(query(BUMP))
    until(
        "it waits",
        lambda: column(
            admin.sql(f"SELECT 1 FROM pg_stat_activity WHERE pid = {backend(client)} AND wait_event = 'PgSleep'")
        ),
    )


def cancel_ends_a_wait(client):
    await_lock_wait(client)
    client.cancel()
    replies = client.read()
    check("cancelled", error(replies) == "57014" and status(replies) == "I", replies)
    client.sql("SELECT 1")


def a_slow_cancel_ends_one_statement(client):
    await_lock_wait(client)
    relay.connect_delay = 0.5
    canceller = threading.Thread(target=client.cancel)
    canceller.start()
    check("cancelled", error(client.read()) == "57014")
    client.sql("SELECT pg_sleep(0.7)")
    canceller.join()
    relay.connect_delay = 0


def conflicts_and_waits():
    before, holder, xid = fill(), w.begin(), w.begin()
    joined(holder).sql(BUMP)
    held, client = rows(), joined(xid)
    client.sql("BEGIN")
    client.sql("UPDATE t SET v = 0 WHERE id = 2")
    replies = client.send(query(BUMP))
    if not error(replies):
        replies = client.send(query("COMMIT"))
        check("COMMIT has ended it", status(replies) == "I", replies)
    check("a conflict", error(replies) == "40001", replies)
    client.send(query("ROLLBACK"))
    client.sql("BEGIN")
    client.sql("UPDATE t SET v = 0 WHERE id = 2")
    replies = client.send(query("SELECT * FROM t WHERE id = 1 FOR UPDATE"))
    check("the transaction has failed", error(replies) == "40001" and status(replies) == "E", replies)
    replies = client.send(run("UPDATE t SET v = 0 WHERE id = 3") + SYNC)
    check("until the client ends it", error(replies) == "25P02" and status(replies) == "E", replies)
    client.send(query("COMMIT"))
    replies = client.send(run(ADD, 1) + run(BUMP) + SYNC)
    check("in a pipeline", error(replies) == "40001" and status(replies) == "I", replies)
    check("nothing is committed", rows() == held, rows())

    cancel_ends_a_wait(joined(xid, minor=2))
    a_slow_cancel_ends_one_statement(joined(xid, RELAYED))
    client.sql("SET statement_timeout = 300")
    check("statement_timeout", error(client.send(query(BUMP))) == "57014")
    client = joined(xid)
    await_lock_wait(client)
    client.close()
    until(
        "a closed socket ends the wait",
        lambda: not column(admin.sql(f"SELECT 1 FROM pg_stat_activity WHERE pid = {backend(client)}")),
    )
    client = joined(xid)
    await_lock_wait(client)
    admin.sql(f"SELECT pg_terminate_backend({backend(client)})")
    replies = client.read()
    check("a lost session closes the client's", error(replies) and replies[-1][0] == "E", replies)
    undone(holder, before)


def notifications_arrive():
    before, xid = fill(), w.begin()
    client = joined(xid)
    client.sql("LISTEN news")
    admin.sql("NOTIFY news, 'idle'")
    check("while idle", client.read("A")[-1][1].endswith(b"idle\0"))
    client.sql("BEGIN")
    client.sql(BUMP)
    admin.sql("NOTIFY news, 'busy'")
    replies = client.sql("COMMIT")
    check("during the engine's commit", "A" in dict(replies) or client.read("A"))
    undone(xid, before)


def round_trips_are_few():
    before, xid = fill(), w.begin()
    client = joined(xid, RELAYED)
    record = relay.of(client)
    client.send(parse(SET, "s") + SYNC)
    for what, request, most in (
        ("SET", query(f"SET treaty_xid = '{xid}'"), 0),
        ("extended SET", run(f"SET treaty_xid = '{xid}'") + SYNC, 0),
        ("SELECT", run("SELECT v FROM t") + SYNC, 1),
        ("20 SELECTs without a table", run("SELECT 1") * 20 + SYNC, 1),
        ("20 SELECTs, each checked for undecided rows", run("SELECT v FROM t") * 20 + SYNC, 23),
        ("UPDATE", query(BUMP), 2),
        ("extended UPDATE", run(SET, 1, 1) + SYNC, 2),
        ("prepared UPDATE", bind(1, 1, statement="s") + execute() + SYNC, 2),
        ("INSERT", run(ADD, 1) + SYNC, 2),
        ("100 INSERTs", run(ADD, 1) * 100 + SYNC, 6),
    ):
        trips = []
        # Caches must warm up, and each second the engine looks at the catalog again.
        while len(trips) < 10 and min(trips, default=99) > most:
            start = record.trips
            check(what, not error(client.send(request)))
            trips.append(record.trips - start)
        check("round trips of " + what, min(trips) <= most, trips)
    undone(xid, before)


def large_messages():
    before, xid = fill(), w.begin()
    client, resident = joined(xid), proxy.resident_kb()
    client.socket.sendall(query("SELECT repeat('x', 2000000) FROM generate_series(1, 50)"))
    client.read("D")
    time.sleep(0.2)  # lets a proxy that buffers get ahead
    check("a result is streamed", proxy.resident_kb() < resident + 20000, proxy.resident_kb())
    check("and is complete", len(client.read()) == 51)

    echo = run("SELECT $1::text", "x" * 100000)
    pipeline = (echo * 20 + run("UPDATE t SET s = $1 WHERE id = 1 RETURNING s", "y" * 100000)) * 5
    writer = threading.Thread(target=client.socket.sendall, args=(pipeline + SYNC,))
    writer.start()
    replies = client.read()
    writer.join()
    check("both sides write a lot", len(column(replies)) == 105 and not error(replies))
    undone(xid, before)

    client = Client(VIA, treaty_xid="")
    client.send(query("COPY t (s) FROM STDIN"), "G")
    replies = client.send(message("d", b"x" * 3000000 + b"\n") + message("c"))
    check("COPY has no limit", replies[0] == ("C", b"COPY 1\0"), replies)
    replies = client.send(b"Q" + struct.pack("!I", 2000000))
    check("a Query has", error(replies) == "54000" and b"message_max" in replies[0][1], replies)
    done = w.attempt(VIA, f"SELECT '{'x' * 30000000}'")
    check("libpq gets the error although it is still sending", "54000" in done.stderr, done.stderr)
    check("a bad length", error(Client(VIA).send(b"Q" + struct.pack("!I", 3))) == "08P01")


def certificate(name):
    cert, key = (os.path.join(w.folder, name + ending) for ending in (".crt", ".key"))
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-subj",
            "/CN=" + name,
            "-keyout",
            key,
            "-out",
            cert,
        ],
        check=True,
        capture_output=True,
    )
    return cert, key


def secure_the_server(cert, key):
    data = column(admin.sql("SHOW data_directory"))[0]
    for source, name in (cert, "server.crt"), (key, "server.key"):
        subprocess.run(["install", "-m600", f"-o{os.stat(data).st_uid}", source, f"{data}/{name}"], check=True)
    with open(data + "/pg_hba.conf", "w", encoding="ascii") as hba:
        hba.write(
            "host all scram 127.0.0.1/32 scram-sha-256\nhost all old 127.0.0.1/32 md5\n"
            "host all treaty 127.0.0.1/32 trust\n"
        )
    admin.sql("CREATE ROLE scram SUPERUSER LOGIN PASSWORD 'right'")
    admin.sql("SET password_encryption = md5; CREATE ROLE old SUPERUSER LOGIN PASSWORD 'right'")
    admin.sql("ALTER SYSTEM SET ssl = on")
    admin.sql("SELECT pg_reload_conf()")
    until("the server has TLS", lambda: w.attempt(DIRECT + "?sslmode=require", "").returncode == 0)


def authentication_and_tls():
    own, other = certificate("server"), certificate("other")
    secure_the_server(*own)
    before, xid = fill(), w.begin()

    def start(keys, sslmode):
        return w.proxy(
            "--tls-cert-file",
            keys[0],
            "--tls-key-file",
            keys[1],
            "--lock-wait",
            "10min",
            databases=[f"{DIRECT}?sslmode={sslmode}"],
        ).dsn["postgresql"]

    same, another, plain = start(own, "require"), start(other, "require"), start(other, "disable")
    for dsn, user, options, outcome in (
        (same, "scram:right", "sslmode=disable", "t"),
        (same, "scram:right", "sslmode=require&channel_binding=require", "t"),
        (same, "old:right", "sslmode=require", "t"),
        (plain, "scram:right", "sslmode=require", "f"),
        (another, "scram:right", "sslmode=require&channel_binding=disable", "t"),
        (another, "scram:right", "sslmode=require", "channel binding"),
        (same, "scram:wrong", "sslmode=require", "password authentication failed"),
        (plain, "old:wrong", "sslmode=disable", "password authentication failed"),
    ):
        done = w.attempt(
            f"{dsn.replace('treaty@', user + '@')}?{options}",
            f"SET treaty_xid = '{xid}'; {BUMP};SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
        )
        check(
            f"{user} with {options}",
            done.stdout == outcome + "\n" if len(outcome) == 1 else outcome in done.stderr,
            done.stdout,
            done.stderr,
        )

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.load_verify_locations(own[0])
    cancel_ends_a_wait(joined(w.begin(), same, tls=tls, minor=2))
    tools = python_env(w.source + "/build/clients/python", w.source + "/tests/clients/python/requirements.txt")
    done = subprocess.run(
        [tools + "/python", w.source + "/tests/live/script/proxy_psycopg.py", same, xid, w.begin()],
        check=False,
        timeout=90,
    )
    check("psycopg", done.returncode == 0 and len(rows()) == 103, rows())
    undone(xid, before)

    address = Client(same).address
    login = packet(struct.pack("!HH", 3, 0) + b"user\0treaty\0database\0postgres\0\0")
    with socket.create_connection(address, 90) as raw:
        raw.sendall(packet(struct.pack("!I", 80877104)))
        check("GSS encryption is declined", raw.recv(1) == b"N")
        raw.sendall(packet(struct.pack("!I", 80877103)) + login)
        check("no plaintext across the handshake", b"08P01" in raw.makefile("rb").read())


def hidden_writes_do_not_commit():
    admin.sql("""
        CREATE FUNCTION fee(int, int) RETURNS int LANGUAGE sql
            AS 'UPDATE t SET v = v + $2 WHERE id = 3 RETURNING $1';
        CREATE OPERATOR ### (LEFTARG = int, RIGHTARG = int, FUNCTION = fee)""")
    before, xid = fill(), w.begin()
    client = joined(xid)
    hidden, harmless = "SELECT 1 ### 2", "SELECT nextval('t_id_seq')"
    for read in hidden, harmless:
        for requests, groups in (
            (query(read), 1),
            (query(f"SELECT 1; {read}"), 1),
            (run(read) + SYNC, 1),
            (query(f"COPY ({read}) TO STDOUT"), 1),
            (query(read) * 3, 3),
            ((run("SELECT 1") + run(read) + SYNC) * 3, 3),
            (query("SELECT 1") + run(read) + SYNC + query(read), 3),
            (parse(read) + bind() + execute(limit=1) + FLUSH + execute() + SYNC, 1),
            (run(read) + run(BUMP) + SYNC, 1),
            (run(BUMP) + run(read) + SYNC, 1),
            (query(f"{read}; {BUMP}"), 1),
            (query("BEGIN") + query(read) + query("COMMIT"), 3),
            (run("BEGIN") + run("SHOW work_mem") + run(read) + run("COMMIT") + SYNC, 1),
            (
                query("BEGIN")
                + query(read)
                + query("SET treaty_xid = ''")
                + query("COMMIT AND CHAIN")
                + query("COMMIT")
                + query(f"SET treaty_xid = '{xid}'"),
                6,
            ),
            (
                query("BEGIN")
                + query(read)
                + query("SET treaty_xid = ''")
                + query("COMMIT")
                + query(f"SET treaty_xid = '{xid}'"),
                5,
            ),
        ):
            replies = client.send(requests, times=groups)
            states = {fields(body)["C"] for kind, body in replies if kind == "E"}
            check(
                "only a write is refused",
                states == ({"0A000"} if read == hidden else set()) and status(replies) == "I",
                requests,
                replies,
            )
            check("nothing is committed", read == harmless or rows() == before, requests)
    undone(xid, before)


def pgbench_is_undone():
    before, xid = fill(), w.begin()
    script = os.path.join(w.folder, "pgbench.sql")
    with open(script, "w", encoding="ascii") as out:
        out.write(
            "\\set v random(1, 9)\nUPDATE t SET v = :v WHERE id = 1;\n\\startpipeline\n"
            + "INSERT INTO t (v) VALUES (:v);\n" * 5
            + "SELECT 1;\n\\endpipeline\n"
            "BEGIN;\nDELETE FROM t WHERE id = 2;\nEND;\n"
        )
    for mode in "extended", "prepared":
        done = subprocess.run(
            ["pgbench", "-n", "-t3", "-M", mode, "-f", script, VIA],
            check=False,
            env=os.environ | {"PGOPTIONS": f"-c treaty_xid={xid}"},
            capture_output=True,
            text=True,
            timeout=90,
        )
        check("pgbench -M " + mode, done.returncode == 0, done.stderr)
    check("its rows", len(rows()) == 32, rows())
    undone(xid, before)


CASES = (
    dialogues_are_as_direct,
    bytes_pass_untouched,
    nothing_runs_unjudged,
    the_xid_lasts_as_it_was_set,
    the_startup_option_joins,
    conflicts_and_waits,
    hidden_writes_do_not_commit,
    notifications_arrive,
    round_trips_are_few,
    large_messages,
    pgbench_is_undone,
    a_failing_write_is_acknowledged_as_direct,
    a_migration_invalidates_a_prepared_result,
    authentication_and_tls,
)
for case in select_cases(CASES, sys.argv[5:]):
    print(case.__name__, flush=True)
    case()
