#!/usr/bin/env python3
"""What the operator on call is told under capture, and whether each action does what it reports.

usage: on_call.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The oracle is the database: a row's value, and whether another session can write it.
"""

import functools
import json
import socket
import subprocess
import sys
import time

from capture_world import Agent, Database, check, check_equal, main, output, until

SCHEMA = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account SELECT generate_series(1, 20), 100"


@functools.cache
def bank(w):
    w.tc.stop()
    w.tc.start("--late-after=1s")
    db = w.database(SCHEMA, serve=False)
    db.agent = Agent(w, db)
    return db


def debit(db, row, xid=None):
    xid, session = xid or db.w.tc.api("transactions", {"name": "pay", "timeout_ms": 600000})["xid"], db.direct()
    session.sql(f"BEGIN; SELECT treaty_at.join('{xid}', true); UPDATE account SET n = n - 30 WHERE id = {row}")
    db.w.tc.api(f"transactions/{xid}/branches", json.loads(session.sql(f"SELECT treaty_at.seal('{xid}')")))
    session.sql("COMMIT")
    session.close()
    return xid


def bypass(db, row, n):
    db.root.sql(f"BEGIN; SET LOCAL treaty.bypass = on; UPDATE account SET n = {n} WHERE id = {row}; COMMIT")


def hung(db, row):
    """Returns the xid and branch of a rollback that has found 75 instead of 70."""
    xid = debit(db, row)
    bypass(db, row, 75)
    return xid, db.w.hangs(xid)["id"]


def state(db, row):
    write = db.root.attempt(f"BEGIN; SET LOCAL treaty.lock_wait = '1ms'; UPDATE account SET n = 0 WHERE id = {row}")
    db.root.sql("ROLLBACK")
    return int(db.root.sql(f"SELECT n FROM account WHERE id = {row}")), {None: "free", "40001": "locked"}[write.state]


def await_states(db, expected):
    for row, wanted in expected.items():
        until(f"row {row} is {wanted}", lambda row=row, wanted=wanted: state(db, row) == wanted)


def act(w, *words):
    return w.tc.good(*words, "--reason", "test", "--yes")


def says(text, *words):
    check(f"it says {words}", all(word in text for word in words), text)


def incident(w, cause):
    return next((i for i in w.tc.api("incidents")["incidents"] if i["cause"] == cause), None)


def test_a_drain_is_shown_with_its_session_and_a_long_one_is_an_incident(w):
    db, started = bank(w), time.monotonic()
    command = [sys.argv[3], "at", "drain", db.dsn, "--", "sh", "-c", "echo started; read answer"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as drain:
        drain.stdout.readline()
        migration = db.direct()
        migration.sql("BEGIN; ALTER TABLE account ADD note text")
        until("the incident", lambda: incident(w, "drain"))
        [shown] = w.tc.api("stats")["drains"]
        check("its age", 1000 <= shown["age_ms"] <= (time.monotonic() - started) * 1000, shown)
        check_equal(
            "its backend", db.root.sql(f"SELECT usename FROM pg_stat_activity WHERE pid = {shown['pid']}"), "app"
        )
        session = f"process {drain.pid}@{socket.gethostname()}, role app, backend pid {shown['pid']}"
        says(w.tc.good("status").splitlines()[1], "drain", db.name, session)
        says(w.tc.good("incidents"), session)
        says(w.tc.good("at", "check", db.dsn), session, "fail until the drain ends")
        [listed] = json.loads(w.tc.good("at", "check", db.dsn, "--json"))["capture"]["drains"]
        check_equal("the pid in JSON", listed["pid"], shown["pid"])
        says(w.request("/metrics"), 'treaty_incident_transactions{cause="drain"')
        migration.sql("ROLLBACK")
    check("at check forgets it", "drain" not in w.tc.good("at", "check", db.dsn))
    until("the coordinator forgets it", lambda: "drains" not in w.tc.api("stats") and not incident(w, "drain"))

    db.root.sql("SELECT treaty_at.pause('0123456789abcdef', '1min')")  # as the CLI of 0.6 does
    says(w.tc.good("at", "check", db.dsn), "a drain has paused new global transactions\n")
    db.root.sql("SELECT treaty_at.pause('0123456789abcdef', '0')")


def test_each_action_does_what_it_reports(w):
    def check_release_is_refused(xid, branch, key):
        for option in "--dry-run", "--yes":
            done = w.tc.treaty("lock", "release", xid, branch, key, "--reason", "test", option)
            check("the refusal names the remedy", done.returncode == 5 and "treaty at resolve" in done.stderr, done)

    db = bank(w)
    xid, branch = hung(db, 1)
    keys = [lock["key"] for lock in w.tc.api("locks")["locks"]]
    check_equal("the number of locks", len(keys), 2)
    for key in keys:
        check_release_is_refused(xid, branch, key)
    says(w.tc.good("lock", "list"), *keys)
    check_equal("the row", state(db, 1), (75, "locked"))
    w.tc.good("at", "resolve", db.dsn, xid, "--keep")
    check_equal("the row after the remedy", state(db, 1), (75, "free"))
    act(w, "tx", "give-up", xid)

    for row, option, n in (2, "--use-undo", 100), (3, "--keep-current", 75), (4, "--give-back", 105):
        says(act(w, "tx", "resolve", *hung(db, row), option), "has completed")
        check_equal(option, state(db, row), (n, "free"))
    act(w, "tx", "commit", debit(db, 5))
    act(w, "tx", "rollback", debit(db, 6))
    retried, _ = hung(db, 7)
    says(w.tc.good("tx", "show", retried), "retry, once you have restored the before image")
    bypass(db, 7, 100)
    act(w, "tx", "retry", retried)
    await_states(db, {5: (70, "free"), 6: (100, "free"), 7: (100, "free")})

    # Without an agent, these decisions stay pending.
    paused = {"commit": debit(db, 8), "rollback": debit(db, 9)}
    half_paused, clean = debit(db, 11, debit(db, 10)), debit(db, 12)
    dirty = {"give-up": hung(db, 13), "delete": hung(db, 14)}
    db.agent.stop()
    for decision, xid in (*paused.items(), ("rollback", clean)):
        act(w, "tx", decision, xid)
        act(w, "tx", "stop", xid)
    act(w, "tx", "rollback", half_paused)
    older = w.tc.api("transactions/" + half_paused)["branches"][0]["id"]
    says(act(w, "tx", "stop", half_paused, "--branch", older), "may still follow the decision")
    says(w.tc.good("tx", "give-up", clean, "--dry-run"), "stay locked until an agent", "still applies the decision")
    act(w, "tx", "give-up", clean)
    for command, (xid, _) in dirty.items():
        preview = w.tc.good("tx", command, xid, "--dry-run")
        says(preview, "stay changed and locked", "treaty tx resolve")
        check("no rollback is promised", "still applies the decision" not in preview, preview)
        says(act(w, "tx", command, xid), "stay locked until an agent")
    check_equal("a force-completed row", state(db, 12), (70, "locked"))

    # The sweep takes the oldest holder first, so it has passed the others when it reports these.
    db.agent = Agent(w, db)
    for xid, _ in dirty.values():
        until("tx show has the orphan", lambda xid=xid: "(not undone in " in w.tc.good("tx", "show", xid))
    await_states(db, {8: (70, "locked"), 9: (70, "locked"), 10: (100, "free"), 12: (100, "free"), 13: (75, "locked")})
    for xid in *paused.values(), half_paused:
        act(w, "tx", "resume", xid)
    await_states(db, {8: (70, "free"), 9: (100, "free")})
    until("the coordinator has no lock", lambda: not w.tc.api("locks")["locks"])
    check("lock list does not deny the orphans", w.tc.good("lock", "list").startswith("orphaned branches that hold"))
    check_release_is_refused(*dirty["delete"], "public.account(14)")
    w.tc.good("at", "resolve", db.dsn, "--orphans", "--undo", "--overwrite", "--yes")
    check_equal("the orphans' rows", [state(db, 13), state(db, 14)], [(100, "free")] * 2)


def test_a_quiet_coordinator_hears_of_a_half_restored_transaction(w):
    db = bank(w)
    broken, half = debit(db, 15), debit(db, 16)
    dump = output(w.pg_program("pg_dump"), db.admin_dsn)
    debit(db, 17, half)
    w.tc.stop()  # an earlier incident's end would be traffic
    w.tc.start("--late-after=10min")
    w.finish(broken, "commit")
    w.finish(half, "commit")
    db.agent.stop()
    w.root.sql(f"DROP DATABASE {db.name} WITH (FORCE)")
    w.root.sql(f"CREATE DATABASE {db.name} OWNER app")
    output(w.pg_program("psql"), "-Xq", "-vON_ERROR_STOP=1", db.admin_dsn, input=dump + "\n")
    db = Database(w, db.name, "treaty")
    # The sweep now fails for the older holder, which must not hide the other.
    db.root.sql("REVOKE EXECUTE ON FUNCTION treaty_at.release FROM PUBLIC")
    agent = Agent(w, db)

    until("tx show names it", lambda: "Committed (completed) (half-restored in " in w.tc.good("tx", "show", half))
    says(next(line for line in w.tc.good("status").splitlines() if half in line), "half-restored")
    says(w.tc.good("tx", "show", half, "--undo", db.dsn), "100", "70", "treaty at resolve")
    says(w.tc.treaty("at", "resolve", db.dsn, "--orphans", "--keep").stderr, "half-restored")
    check_equal("its rows", [state(db, 16), state(db, 17)], [(70, "locked"), (100, "free")])

    until("the incident names the half", lambda: "half-restored" in w.tc.good("incidents"))
    agent.stop()


main(globals())
