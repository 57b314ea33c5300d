#!/usr/bin/env python3
"""Deadlocks across two PostgreSQL databases, for each kind of client that the packages' cases lack.

usage: deadlocks.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

A test plays both services, with a session for each local transaction. The oracle is the sessions' own results.
"""

import functools
import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from capture_world import Library, Session, check, check_equal, main, start_pooler, threads, until

SCHEMA = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account SELECT generate_series(1, 20), 0"
LONGER_THAN_A_VERDICT_S = 2.5


@functools.cache
def banks(w):
    """The second has the parser."""
    return w.database(SCHEMA), w.database(SCHEMA, install=False)


def bump(row):
    return f"UPDATE account SET n = n + 1 WHERE id = {row}"


def proxied(db, xid):
    session = db.joined(xid)
    session.sql("BEGIN")
    return session


def proxied_after_a_write(db, xid):
    """Under capture the proxy copies its further statements."""
    session = proxied(db, xid)
    session.sql("INSERT INTO account VALUES (100 + pg_backend_pid(), 0)")
    return session


def library(db, xid):
    session = Library(db)
    session.join(xid)
    check("BEGIN", not session.attempt("BEGIN").error)
    return session


def direct(db, xid, kind=""):
    """Without a kind, it is a client in plain SQL."""
    session = db.direct()
    session.sql(f"BEGIN; SET LOCAL treaty.deadlocks = '{kind}'; SELECT treaty_at.join('{xid}', true)")
    return session


def holding(session, row):
    session.sql(bump(row))
    return session


def commit_directly(w, session, xid):
    w.tc.api(f"transactions/{xid}/branches", json.loads(session.sql(f"SELECT treaty_at.seal('{xid}')")))
    session.sql("COMMIT")


def later(session, row):
    return threads.submit(session.attempt, bump(row))


def fails(what, future, state, words):
    answer = future.result(20)
    check(f"{what} fails with {state}", answer.state == state and words in answer.error["M"], answer.error)


def succeeds(what, future):
    answer = future.result(20)
    check(f"{what} succeeds", not answer.error, answer.error)


def close(w, xids, *sessions):
    for session in sessions:
        session.close()
    for xid in xids:
        w.finish(xid, "rollback")


def finding(dsn):
    said = subprocess.run([sys.argv[3], "doctor", "--json", dsn], capture_output=True, text=True, check=False)
    return next(f for f in json.loads(said.stdout)["findings"] if f["code"] == "deadlocks")


def victims(w):
    lines = w.request("/metrics").splitlines()
    return int(
        next(line for line in lines if line.startswith('treaty_deadlock_victims_total{reason="deadlock"}')).split()[1]
    )


def test_the_younger_gets_a_conflict_through_the_proxy_and_in_libtreaty(w):
    captured, parsed = banks(w)

    def meet(row, here, there, callee):
        old, young = w.begin(), w.begin()
        callers = holding(proxied(here, old), row), holding(proxied(there, young), row)
        callees = proxied(there, old), callee(here, young)
        winner, victim = (later(session, row) for session in callees)
        fails(f"{callee.__name__} in {here.name}", victim, "40001", f"{young} waits for a lock of {old}")
        check_equal("the victim's next statement", callees[1].attempt("SELECT 1").state, "25P02")
        check("the winner still waits", not winner.done())
        callers[1].sql("ROLLBACK")
        succeeds("the winner", winner)
        close(w, (old, young), *callers, *callees)

    before = victims(w)
    cases = [(captured, parsed, callee) for callee in (proxied, proxied_after_a_write, library)]
    cases += [(parsed, captured, callee) for callee in (proxied, library)]
    for running in [threads.submit(meet, row, *case) for row, case in enumerate(cases, 1)]:
        running.result()
    check_equal("the victims", victims(w) - before, len(cases))


def test_a_cycle_through_lock_table_ends_and_the_snapshot_follows_the_lock(w):
    db = w.database(SCHEMA + "; CREATE TABLE spare (id int PRIMARY KEY)")
    _, parsed = banks(w)
    locks = "LOCK TABLE spare IN SHARE MODE", "LOCK TABLE account IN EXCLUSIVE MODE"
    waiters = "SELECT count(*) FROM pg_locks WHERE relation = 'account'::regclass AND NOT granted"

    def run(session, *texts):
        for text in texts:
            check(text, not (answer := session.attempt(text)).error, answer.error)
        return answer.rows

    def bound_after_begin(db, xid):
        session = Session(db.proxied)
        run(session, "BEGIN ISOLATION LEVEL REPEATABLE READ", f"SET treaty_xid = '{xid}'")
        check_equal("a lock after the proxy's first query", session.attempt(locks[0]).state, "40001")
        run(session, "ROLLBACK", "BEGIN")
        return session

    for n, client in enumerate((proxied, bound_after_begin, library), 1):
        old, young = w.begin(), w.begin()
        callers = client(db, old), holding(proxied(parsed, young), 20)
        callees = proxied(parsed, old), client(db, young)
        run(callers[0], *locks)
        winner, victim = later(callees[0], 20), threads.submit(callees[1].attempt, locks[1])
        fails(f"LOCK TABLE in {client.__name__}", victim, "40001", f"{young} waits for a lock of {old}")
        callers[1].sql("ROLLBACK")
        succeeds("the winner", winner)
        run(callers[0], "COMMIT")
        close(w, (old, young), *callers, *callees)

        xid, writer = w.begin(), db.admin()
        writer.sql("BEGIN; " + bump(1))
        reader = client(db, xid)
        run(reader, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", r"SET LOCAL application_name = E'a''\\'")
        waiting = threads.submit(run, reader, *locks)
        until("it waits", lambda waiting=waiting: waiting.done() or db.root.sql(waiters) == "1")
        writer.sql("COMMIT")
        waiting.result(20)
        seen = run(reader, "SELECT n || current_setting('application_name') FROM account WHERE id = 1")
        check_equal(f"{client.__name__} sees the write, and has its name again", seen, f"{n}a'\\")
        close(w, (xid,), reader, writer)
    db.stop()


def test_a_long_queue_hides_no_wait_and_a_cut_report_is_logged(w):
    db = w.database(SCHEMA)
    xid, ended, pool = w.begin(), w.begin(), ThreadPoolExecutor(70)
    holders, waiters = [db.admin() for _ in range(32)], [direct(db, xid) for _ in range(70)]
    holders[0].sql("BEGIN; SELECT pg_advisory_xact_lock_shared(1); " + bump(1))
    queue = [pool.submit(session.attempt, "SELECT pg_advisory_xact_lock(1); ROLLBACK") for session in waiters]
    until("all wait", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") == "70")
    waiting = later(last := proxied(db, ended), 1)
    w.tc.decide(ended, "rollback")
    fails("a wait beside the queue", waiting, "25000", "has ended")
    check("no report was cut", "too many lock waits" not in db.proxy.log())

    for holder in holders[1:]:
        holder.sql("BEGIN; SELECT pg_advisory_xact_lock_shared(2)")
    holders[0].sql("ROLLBACK")
    for session, future in zip(waiters, queue, strict=True):
        succeeds("a waiter", future)
        session.sql(f"BEGIN; SELECT treaty_at.join('{xid}', true)")
    queue = [pool.submit(session.attempt, "SELECT pg_advisory_xact_lock(2); ROLLBACK") for session in waiters]
    until("70 waiters for 31 holders are logged", lambda: "too many lock waits" in db.proxy.log())
    close(w, (), *holders)
    for future in queue:
        succeeds("a waiter", future)
    close(w, (xid,), last, *waiters)
    db.stop()


def test_a_released_client_is_cancelled_only_if_there_is_no_other(w):
    captured, parsed = banks(w)
    old, young = w.begin(), w.begin()
    callers = holding(direct(captured, old), 6), holding(proxied(parsed, young), 6)
    callees = proxied(parsed, old), direct(captured, young)
    victim, winner = (later(session, 6) for session in callees)

    def both_waits():
        """The last test's waits are listed until the agents' next report."""
        lines = [line for line in w.tc.good("lock", "waits").splitlines() if old in line and "(idle)" in line]
        return len(lines) == 2 and lines

    shown = until("both waits are shown", both_waits)
    check("they name both transactions and the table", all(young in s and "account" in s for s in shown), shown)
    fails("the older", victim, "40001", "deadlock")
    callers[0].sql("ROLLBACK")
    succeeds("the released client", winner)
    close(w, (old, young), *callers, *callees)


def test_a_waiter_in_the_guard_gets_a_conflict_without_a_cancel(w):
    captured, parsed = banks(w)
    old, young = w.begin(), w.begin()
    commit_directly(w, committed := holding(direct(captured, old), 7), old)
    caller = holding(proxied(parsed, young), 7)
    callees = proxied(parsed, old), direct(captured, young)
    winner, victim = (later(session, 7) for session in callees)
    fails("the released client", victim, "40001", "a deadlock")
    caller.sql("ROLLBACK")
    succeeds("the older", winner)

    late = direct(captured, young)
    waiting = captured.blocked(late, bump(7))
    w.finish(young, "rollback")
    fails("a wait of an ended transaction", waiting, "25000", "has ended")
    close(w, (old,), committed, caller, late, *callees)


def test_a_cycle_joins_the_guard_and_the_coordinators_queue(w):
    """In autocommit, libtreaty waits at the coordinator."""
    captured, _ = banks(w)
    old, young = w.begin(), w.begin()
    service, committed = Library(captured), holding(direct(captured, young), 13)
    service.join(old)
    check("the older's write", not service.attempt(bump(12)).error)
    commit_directly(w, committed, young)
    callee = direct(captured, young, "full")
    winner, victim = later(service, 13), later(callee, 12)
    fails("the younger", victim, "40001", "a deadlock")
    w.finish(young, "rollback")
    succeeds("the older", winner)
    close(w, (old,), service, committed, callee)


def test_no_wait_without_a_cycle_fails(w):
    captured, parsed = banks(w)
    old, young, ended = w.begin(), w.begin(), w.begin()
    # Parallel calls: both transactions wait for each other, but one holder is still at work.
    busy, idle = holding(proxied(captured, old), 8), holding(proxied(parsed, young), 8)
    working = busy.later(f"SELECT pg_sleep({LONGER_THAN_A_VERDICT_S})")
    callees = proxied(parsed, old), proxied(captured, young)
    crossed = [later(session, 8) for session in callees]
    # Two calls of one transaction write one row.
    first, second = holding(proxied(captured, old), 9), proxied(captured, old)
    same_row = later(second, 9)
    # A local transaction that goes on outside the global one, which ends.
    outsider = direct(captured, ended)
    outsider.sql("SELECT treaty_at.join('', true)")
    w.finish(ended, "rollback")
    outside = later(outsider, 8)
    time.sleep(LONGER_THAN_A_VERDICT_S - 1)
    first.sql("COMMIT")
    succeeds("the second call", same_row)

    succeeds("the work", working)
    check("all still wait", not any(future.done() for future in (*crossed, outside)))
    busy.sql("ROLLBACK")
    idle.sql("ROLLBACK")
    succeeds("the older", crossed[0])
    until("one has the row", lambda: crossed[1].done() or outside.done())
    (callees[1] if crossed[1].done() else outsider).sql("ROLLBACK")
    succeeds("the younger", crossed[1])
    succeeds("the outsider", outside)
    close(w, (old, young), busy, idle, first, second, outsider, *callees)


def test_a_holders_age_ends_no_wait_of_a_client_that_relies_on_the_detector(w):
    captured, _ = banks(w)
    old, young = w.begin(), w.begin()
    commit_directly(w, holder := holding(holding(direct(captured, young), 10), 11), young)
    sessions = direct(captured, old, "full"), direct(captured, old, "basic")
    patient, hasty = later(sessions[0], 10), later(sessions[1], 11)
    fails("a client that does not rely on it", hasty, "40001", "began later")
    time.sleep(0.5)
    w.finish(young, "commit")
    succeeds("one that does", patient)
    close(w, (old,), holder, *sessions)


def test_the_parser_behind_a_pooler_ends_only_the_victims_wait(w):
    db = w.database(SCHEMA, install=False, serve=False)
    pooler, db.dsn = start_pooler(w, db, 20)
    db.serve()
    _, other = banks(w)

    def meet(row, callee, text):
        old, young = w.begin(), w.begin()
        callers = holding(proxied(db, old), row), holding(proxied(other, young), row)
        callees = proxied(other, old), callee(db, young)
        winner, victim = later(callees[0], row), threads.submit(callees[1].attempt, text)
        stranger = Session(db.dsn)
        queued = later(stranger, row)
        fails(f"{text} in {callee.__name__}", victim, "40001", f"{young} waits for a lock of {old}")
        callers[1].sql("ROLLBACK")
        succeeds("the winner", winner)
        callers[0].sql("ROLLBACK")
        succeeds("a session without an xid", queued)
        close(w, (old, young), *callers, *callees, stranger)

    def autocommit(db, xid):
        return db.joined(xid)

    cases = [(14, proxied, bump(14)), (15, library, bump(15)), (16, autocommit, bump(16))]
    cases.append((17, proxied, "SELECT n FROM account WHERE id = 17 FOR UPDATE"))
    for running in [threads.submit(meet, *case) for case in cases]:
        running.result()

    # The pooler lends the backend that was given back last, so the stranger waits on the ended transaction's.
    ended, holder = w.begin(), Session(db.dsn)
    holding(holder, 18).sql("BEGIN; " + bump(18))
    former, stranger = holding(proxied(db, ended), 19), Session(db.dsn)
    backend = former.sql("SELECT pg_backend_pid()")
    former.sql("COMMIT")
    check_equal("the stranger's backend", stranger.sql("BEGIN; SELECT pg_backend_pid()"), backend)
    waiting = later(stranger, 18)
    w.finish(ended, "commit")
    time.sleep(1.5)
    holder.sql("COMMIT")
    succeeds("the stranger", waiting)
    close(w, (), holder, former, stranger)
    db.stop()
    pooler.stop()


def test_the_parsers_proxy_needs_the_right_to_cancel_another_role(w):
    _, parsed = banks(w)
    w.root.sql("CREATE ROLE clerk LOGIN")
    clerk = parsed.proxied.replace("app@", "clerk@")
    check_equal("for its own role", finding(parsed.proxied)["status"], "ok")
    check("for a superuser, the doctor warns", "superuser" in finding(clerk.replace("clerk@", "treaty@"))["what"])
    check("for another role, it advises", "pg_signal_backend" in finding(clerk)["remedy"])
    w.root.sql("GRANT pg_signal_backend TO app")
    check_equal("after that grant", finding(clerk)["status"], "ok")
    w.root.sql("REVOKE pg_signal_backend FROM app")


def test_a_managed_admin_needs_two_grants(w):
    db = w.database(SCHEMA, managed=True)
    holder, ended = holding(direct(db, w.begin()), 1), w.begin()
    waiting = later(proxied(db, ended), 1)
    w.tc.decide(ended, "rollback")
    warning = finding(db.dsn)
    time.sleep(1)
    check("without them, the doctor warns and the wait goes on", warning["status"] == "warning" and not waiting.done())
    db.root.sql(warning["command"])
    fails("with them, it", waiting, "25000", "has ended")
    check_equal("the doctor", finding(db.dsn)["status"], "ok")
    check("for a superuser, it warns", "is a superuser" in str(finding(db.dsn.replace("app@", "treaty@"))))
    db.root.sql(f"ALTER DATABASE {db.name} SET track_activities = off")
    blind = finding(db.dsn)
    check("without track_activities, it warns", blind["status"] == "warning" and "track_activities" in blind["what"])
    holder.close()
    db.stop()


if __name__ == "__main__":
    main(globals())
