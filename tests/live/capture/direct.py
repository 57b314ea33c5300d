#!/usr/bin/env python3
"""A client joins with one SQL call and one HTTP call, and only `treaty agent` runs beside the database.

usage: direct.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import json
from types import SimpleNamespace
from urllib.parse import urlsplit

from capture_world import Agent, Session, check, check_equal, main, output, until
from proxy_world import with_port

SCHEMA = """CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 5), 0;
CREATE TABLE named (a text, b text, PRIMARY KEY (a, b)); CREATE TABLE log (n int);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO log VALUES (NEW.n); RETURN NULL; END$$;
CREATE CONSTRAINT TRIGGER note AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note();
CREATE TABLE barrier (gid text, branch_id text, op text, barrier_id text)"""


def served(w):
    db = w.database(SCHEMA, serve=False)
    db.proxy = Agent(w, db)
    return db


def post(w, xid, route, body):
    status, text = w.respond(f"/api/v1/transactions/{xid}/{route}", json.loads(body) if isinstance(body, str) else body)
    return status, json.loads(text)


def register(w, xid, body):
    status, reply = post(w, xid, "branches", body)
    check("the registration", status == 201, reply)
    return reply["branch"]


def write(w, session, xid, text):
    body = session.sql(f"BEGIN; SELECT treaty_at.join('{xid}')")
    session.sql(text)
    branch = register(w, xid, body)
    session.sql("COMMIT")
    return branch


def write_sealed(w, session, xid, text):
    session.sql(f"BEGIN; SELECT treaty_at.join('{xid}', seal => true); {text}")
    branch = register(w, xid, session.sql(f"SELECT treaty_at.seal('{xid}')"))
    session.sql("COMMIT")
    return branch


def test_both_forms_commit_and_roll_back_with_deferred_triggers(w):
    db = served(w)
    session = db.direct()
    for form in write, write_sealed:
        for level in "read committed", "repeatable read", "serializable":
            session.sql(f"SET default_transaction_isolation = '{level}'")
            before, xid = db.dump(), w.begin()
            form(
                w,
                session,
                xid,
                "UPDATE t SET n = n + 1; SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED; UPDATE t SET n = n + 1",
            )
            form(w, session, xid, "DELETE FROM t WHERE id = 1")
            db.direct().fails("SET treaty.lock_wait = '10ms'; DELETE FROM t WHERE id = 2", "40001", xid)
            w.finish(xid, "rollback")
            check_equal("the database", db.dump(), before)
            xid = w.begin()
            form(w, session, xid, "UPDATE t SET n = n + 1 WHERE id = 2")
            w.finish(xid, "commit")
    check_equal("the commits", db.root.sql("SELECT (SELECT n FROM t WHERE id = 2), count(*) FROM log"), "6|6")
    check_equal("what capture has left", db.undecided(), 0)
    db.stop()


def test_operators_see_a_sealed_branch_as_they_see_one_of_the_proxy(w):
    db, shown = w.database(SCHEMA), []
    text = """INSERT INTO named VALUES ('a,"b"\\', ''), ('x', 'y'); DELETE FROM t WHERE id = 3"""
    for direct in True, False:
        xid = w.begin()
        if direct:
            write_sealed(w, db.direct(), xid, text)
        else:
            db.joined(xid).sql(f"BEGIN; {text}; COMMIT")
        (branch,) = w.tc.api("transactions/" + xid)["branches"]
        shown.append(
            (
                branch["resource"],
                branch["application_data"],
                branch["sql"]["statements"],
                sorted(key.replace(xid, "XID") for key in branch["lock_keys"]),
            )
        )
        w.finish(xid, "rollback")
    check_equal("the branch", *shown)
    check_equal("its keys", len(shown[0][3]), 4)
    db.stop()


def test_one_registration_serves_until_a_branch_of_another_kind(w):
    db, xid = served(w), w.begin()
    session, before = db.direct(), db.dump()
    first = [write(w, session, xid, f"UPDATE t SET n = 1 WHERE id = {n}") for n in (1, 2)]
    tcc = register(w, xid, {"mode": "TCC", "resource": "elsewhere"})
    later = [write(w, session, xid, f"UPDATE t SET n = 1 WHERE id = {n}") for n in (3, 4)]
    check("the branches", first[0] == first[1] != later[0] == later[1], first, later)
    check_equal("a report", post(w, xid, f"branches/{first[0]}/report", {"status": "PhaseOne_Failed"})[0], 400)
    w.tc.decide(xid, "rollback")
    until("the undo precedes the cancel", lambda: db.undecided() == 0)
    check_equal("the database", db.dump(), before)
    check_equal(
        "a late registration", post(w, xid, "branches", session.sql(f"BEGIN; SELECT treaty_at.join('{xid}')"))[0], 409
    )
    session.sql("ROLLBACK")
    w.tc.good("tx", "pause", xid, "--reason", "test", "--yes")
    w.tc.good("tx", "give-up", xid, "--branch", tcc, "--reason", "test", "--yes")
    db.stop()


def test_phase_two_waits_for_statements_that_follow_the_registration(w):
    db = served(w)
    for decision, left in ("rollback", "0"), ("commit", "7"):
        xid, session = w.begin(), db.direct()
        register(w, xid, session.sql(f"BEGIN; SELECT treaty_at.join('{xid}')"))
        w.tc.decide(xid, decision)
        until(
            "phase two waits",
            lambda: db.root.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'advisory'") == "1",
        )
        session.sql("UPDATE t SET n = 7 WHERE id = 1; COMMIT")
        w.finish(xid, decision)
        check_equal("the row", db.root.sql("SELECT n FROM t WHERE id = 1"), left)
    check_equal("what capture has left", db.undecided(), 0)
    db.stop()


def test_a_join_that_was_never_registered_is_never_taken_as_committed(w):
    db = served(w)
    committed, rolled_back = w.begin(), w.begin()
    for n, xid in enumerate((committed, rolled_back), 1):
        session = db.direct()
        session.sql(f"BEGIN; SELECT treaty_at.join('{xid}')")
        session.sql(f"UPDATE t SET n = 9 WHERE id = {n}; COMMIT")
    w.finish(committed, "commit")
    w.finish(rolled_back, "rollback")
    until("the incident", lambda: committed in w.tc.good("status").split())
    until("the undo", lambda: db.root.sql("SELECT n FROM t WHERE id = 2") == "0")
    db.direct().fails("SET treaty.lock_wait = '10ms'; DELETE FROM t WHERE id = 1", "40001", committed)
    w.tc.good("at", "resolve", db.dsn, committed, "--undo")
    check_equal("the rows", db.root.sql("SELECT sum(n) FROM t"), "0")
    db.stop()


def test_mistakes_are_refused_and_leave_nothing(w):
    db, xid = served(w), w.begin()
    session, before = db.direct(), db.dump()
    session.fails(f"SELECT treaty_at.join('{xid}')", "25P01", "BEGIN")
    session.fails(f"BEGIN; DELETE FROM t; SELECT treaty_at.join('{xid}')", "25001", "right after BEGIN")
    session.sql("ROLLBACK")
    for wrong in "NULL", "''", "'null'", "'host:'":
        session.fails(f"SELECT treaty_at.join({wrong})", "22023", "not an xid")
    for seal, text, state, words in (
        ("true", "UPDATE t SET n = 1", "0A000", "bypassed the hook"),
        ("false", "SET LOCAL treaty.rows_max = 4; DELETE FROM t", "54000", "rows_max is 4"),
        ("false", "DELETE FROM t; INSERT INTO barrier VALUES ('')", "0A000", "barrier"),
        ("false", "RESET treaty.xid; DELETE FROM t", "0A000", "reset"),
    ):
        session.sql(f"BEGIN; SELECT treaty_at.join('{xid}', {seal}); {text}")
        session.fails("COMMIT", state, words)
    check_equal("the database", db.dump(), before)
    body = json.loads(session.sql(f"BEGIN; SELECT treaty_at.join('{xid}')"))
    session.sql("ROLLBACK")
    for wrong, member in (
        ({"mode": "AT", "resource": "r"}, "capture"),
        ({**body, "data": 1}, "data"),
        ({**body, "mode": "TCC"}, "capture"),
        ({**body, "resource": "http://127.0.0.1:1"}, "resource"),
        ({**body, "capture": {**body["capture"], "instance": '"'}}, "instance"),
        ({**body, "capture": {**body["capture"], "changes": [{"schema": "s", "table": "t", "key": [1]}]}}, "key"),
    ):
        status, problem = post(w, xid, "branches", wrong)
        check(f"a wrong {member}", status == 400 and member in problem["detail"], problem)
    check_equal("the branches", w.tc.api("transactions/" + xid)["branches"], [])
    db.stop()


def test_no_write_escapes_while_commits_skip_the_lock_table(w):
    db, xid = served(w), w.begin()
    db.root.sql(
        "SELECT lo_from_bytea(7, 'a'); CREATE TABLE side (n int); CREATE EXTENSION file_fdw; ALTER EXTENSION file_fdw ADD TABLE side"
    )
    off, on = (f"ALTER EVENT TRIGGER treaty_at_ddl {word}; " for word in ("DISABLE", "ENABLE ALWAYS"))
    for before, text in (
        ("", "INSERT INTO barrier VALUES ('')"),
        ("", "SELECT lo_put(7, 0, 'b')"),
        ("", "SELECT lo_unlink(7)"),
        ("", "CREATE ROLE escaped"),
        ("", "INSERT INTO side VALUES (1)"),
        ("", "TRUNCATE side"),
        ("CREATE TABLE barrier2 (LIKE barrier)", "INSERT INTO barrier2 VALUES ('')"),
        (off + "CREATE TABLE unseen (n int); " + on, "INSERT INTO unseen VALUES (1)"),
        (off, "INSERT INTO log VALUES (1)"),
    ):
        db.root.sql("SELECT treaty_at.list_uncovered()")
        until("commits take the short way", lambda: db.admin().sql("SELECT treaty_at.may_have_escaped()") == "f")
        db.root.sql(before)
        session = db.admin()
        session.sql(f"BEGIN; SELECT treaty_at.join('{xid}', true); DELETE FROM t; {text}")
        session.fails(f"SELECT treaty_at.seal('{xid}')", "0A000", "refused")
        session.close()
    db.stop()


def test_a_local_transaction_that_only_reads_needs_no_branch(w):
    db, xid = served(w), w.begin()
    session = db.direct()
    for begin in "BEGIN", "BEGIN READ ONLY":
        session.sql(f"{begin}; SELECT treaty_at.join('{xid}', true); SELECT count(*) FROM t")
        check_equal(
            "has_written() and seal()", session.sql(f"SELECT treaty_at.has_written(), treaty_at.seal('{xid}')"), "f|"
        )
        session.sql("COMMIT")
    session.sql(
        f"BEGIN; SELECT treaty_at.join('{xid}', true); SAVEPOINT s; SELECT treaty_at.join('{xid}', true); DELETE FROM t"
    )
    check_equal("has_written()", session.sql("SELECT treaty_at.has_written()"), "t")
    session.sql("ROLLBACK TO s")
    w.finish(xid, "rollback")  # the open local transaction does not hold it up
    session.sql(f"SELECT treaty_at.seal('{xid}'); COMMIT")
    db.stop()


def test_open_work_stops_the_commit(w):
    for end, outcome in ("committed", 200), ("rolled_back", 200), ("failed", 409), ("open", 409):
        xid = w.begin()
        register(w, xid, {"mode": "SAGA", "resource": "elsewhere"})  # so that the transaction is stored
        for status in "open", end:
            check_equal(status, post(w, xid, "work", {"key": "k", "status": status, "resource": "shop"})[0], 200)
        status, reply = post(w, xid, "commit", {})
        check(f"the commit after {end}", status == outcome and (status == 200 or "on shop" in reply["detail"]), reply)
        check_equal("late work", post(w, xid, "work", {"key": "l", "status": "open"})[0], 409)
    post(w, xid := w.begin(), "work", {"key": "k", "status": "failed"})
    check_equal("the commit after a failure that was never announced", post(w, xid, "commit", {})[0], 409)
    check_equal("another status", post(w, w.begin(), "work", {"key": "k", "status": "done"})[0], 400)


def test_only_a_server_that_an_agent_has_seen_accepts_branches(w):
    db, xid = w.database(SCHEMA, serve=False), w.begin()
    db.direct().fails(f"BEGIN; SELECT treaty_at.join('{xid}')", "55000", "treaty agent")
    agent = Agent(w, db)
    write(w, db.direct(), xid, "DELETE FROM t WHERE id = 1")
    agent.stop()
    write(w, db.direct(), xid, "DELETE FROM t WHERE id = 2")  # a stopped agent delays only phase two

    # A write waits for the agent's check, which is played by hand here.
    db.root.sql("UPDATE treaty_at.server SET started = '2000-01-01'")
    waiting = db.blocked(db.direct(), f"BEGIN; SELECT treaty_at.join('{xid}'); ROLLBACK")
    db.root.sql("UPDATE treaty_at.server SET started = pg_postmaster_start_time()")
    check_equal("a join during the check", waiting.result().error, None)

    db.root.close()
    until(
        "the sessions end",
        lambda: (
            w.root.sql(f"SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = '{db.name}'")
            == "0"
        ),
    )
    w.root.sql(f"CREATE DATABASE staging TEMPLATE {db.name}")
    Session(w.dsn_of("app", "staging")).fails(f"BEGIN; SELECT treaty_at.join('{xid}')", "55000", "staging")
    db.proxy = Agent(w, db)
    w.finish(xid, "rollback")
    check_equal("the rows", db.direct().sql("SELECT count(*) FROM t"), "5")
    db.stop()


def test_a_strict_role_writes_only_with_a_context(w):
    db, xid = served(w), w.begin()
    session = db.direct(db.service_dsn)
    for text in "UPDATE t SET n = 1", "INSERT INTO log VALUES (1)", "DELETE FROM t", "TRUNCATE log":
        session.fails(text, "0A000", "treaty.strict")
    session.sql("BEGIN; SET LOCAL treaty.strict = off; INSERT INTO log VALUES (1); COMMIT")
    session.sql("BEGIN; INSERT INTO barrier VALUES ('g'); INSERT INTO log VALUES (2); COMMIT")
    session.fails("INSERT INTO log VALUES (3)", "0A000", "treaty.strict")
    db.root.sql("INSERT INTO log VALUES (4)")
    db.stop()
    db.proxy = Agent(w, SimpleNamespace(dsn=db.service_dsn))  # as the strict role
    write(w, session, xid, "DELETE FROM log")
    w.finish(xid, "rollback")
    check_equal("the rows", session.sql("SELECT n FROM log ORDER BY n"), "1\n2\n4")
    db.stop()


def test_branches_survive_a_crash_of_the_server_and_a_running_copy_is_refused(w):
    def servers(*words):
        return output(w.source + "/scripts/servers", words[0], w.folder + "/servers", *words[1:])

    db, undone, kept = served(w), w.begin(), w.begin()
    w.root.sql("ALTER SYSTEM SET wal_writer_delay = '10s'")  # so that the crash loses the release
    w.root.sql("SELECT pg_reload_conf()")
    write(w, db.direct(), undone, "UPDATE t SET n = 1 WHERE id = 1")
    write_sealed(w, db.direct(), kept, "UPDATE t SET n = 2 WHERE id = 2")
    w.finish(kept, "commit")
    servers("kill", "postgresql")
    servers("start", "postgresql")
    db.root = db.admin()
    write_sealed(w, db.direct(), undone, "UPDATE t SET n = 3 WHERE id = 3")
    w.finish(undone, "rollback")
    until("the sweep repeats the release", lambda: db.undecided() == 0)
    check_equal("the rows", db.root.sql("SELECT id, n FROM t WHERE n > 0"), "2|2")

    copy = SimpleNamespace(dsn=with_port(db.dsn, urlsplit(servers("replica").split()[1]).port))
    read = f"SELECT treaty_at.join('{kept}', true); TABLE t; SELECT treaty_at.seal('{kept}'); COMMIT"
    db.direct(copy.dsn).fails(f"BEGIN; {read}", "0A000", "standby")
    db.direct(copy.dsn).sql(f"BEGIN; SET LOCAL treaty.reads = 'undecided'; {read}")  # a read replica
    servers("promote")
    join = f"BEGIN; SELECT treaty_at.join('{w.begin()}')"
    db.direct(copy.dsn).fails(join, "55000", "treaty agent")
    agent = Agent(w, copy)
    db.direct(copy.dsn).fails(join, "42501", "same resource id")
    agent.stop()
    db.stop()


main(globals())
