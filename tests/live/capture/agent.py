#!/usr/bin/env python3
"""`treaty agent` runs phase two for services that are gone.

usage: agent.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import json
import re
import signal
import subprocess
import sys

from capture_world import ENVIRONMENT, Agent, check, check_equal, main, until
from fixture import Process

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)"


def test_either_of_two_agents_finishes_what_a_stopped_proxy_wrote(w):
    captured, parsed = w.database(SCHEMA), w.database(SCHEMA, install=False)
    undone, kept = w.begin(), w.begin()
    for db in captured, parsed:
        db.joined(undone).sql("UPDATE t SET n = 1 WHERE id = 1")
        db.joined(kept).sql("UPDATE t SET n = 2 WHERE id = 2")
        db.stop()
    w.tc.decide(kept, "commit")
    captured.direct().fails("SET treaty.lock_wait = '50ms'; UPDATE t SET n = 3 WHERE id = 2", "40001", kept)

    first, second = Agent(w, captured, parsed), Agent(w, captured, parsed)
    w.finish(kept, "commit")
    first.stop(signal.SIGKILL)
    w.finish(undone, "rollback")
    for db in captured, parsed:
        check_equal("the rows", db.root.sql("SELECT n FROM t ORDER BY id"), "0\n2")
    check_equal("what capture has left", captured.undecided(), 0)
    check_equal("its exit status", second.stop(), 0)


def test_the_grant_of_the_install_is_all_that_its_role_needs(w):
    db, xid = w.database(SCHEMA, install=False, serve=False), w.begin()
    db.root.sql("CREATE ROLE minimal LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    w.install_capture(db.admin_dsn, "--grant", "minimal")
    owner, db.dsn = db.direct(), w.dsn_of("minimal", db.name)
    agent = Agent(w, db)
    w.tc.api(f"transactions/{xid}/branches", json.loads(owner.sql(f"BEGIN; SELECT treaty_at.join('{xid}')")))
    owner.sql("DELETE FROM t; COMMIT")
    w.finish(xid, "rollback")
    check_equal(
        "the rows", owner.sql("SELECT count(*), (SELECT count(*) FROM treaty_at.undo_log_identity) FROM t"), "2|1"
    )
    check("the agent's log has no complaint", not re.search("warn|error", agent.log(), re.IGNORECASE), agent.log())
    checked = w.tc.treaty("at", "check", w.dsn_of("app", db.name))
    check(
        "a service's role is ready without a grant",
        checked.returncode == 0 and "direct connection" in checked.stdout,
        checked,
    )
    agent.stop()

    # The parser needs the undo table again.
    db.root.sql("GRANT ALL ON t TO minimal")
    db.serve()
    db.joined(xid := w.begin()).sql("UPDATE t SET n = 1")
    w.finish(xid, "rollback")
    check("the uninstall warns direct services", "needs treaty-proxy" in w.tc.good("at", "uninstall", db.admin_dsn))
    check_equal("the identity outlives capture", db.root.sql("SELECT count(*) FROM public.undo_log_identity"), "1")
    db.joined(w.begin()).fails("UPDATE t SET n = 1", "42501", "undo table")
    until("the log names the cause", lambda: "capture was uninstalled" in db.proxy.log())
    check("the log blames no migration tool", "undo table is missing" not in db.proxy.log(), db.proxy.log())
    db.stop()


def test_without_its_grant_it_names_that_and_creates_no_table(w):
    w.root.sql("CREATE ROLE ungranted LOGIN")
    tables = "SELECT count(*) FROM pg_tables WHERE tableowner = 'ungranted'"
    for change in "GRANT CREATE ON SCHEMA public TO ungranted", "REVOKE CREATE ON SCHEMA public FROM PUBLIC":
        db = w.database(SCHEMA, install=False, serve=False)
        db.root.sql(change)
        w.install_capture(db.admin_dsn)
        argv = [sys.argv[3], "agent", "--coordinator", w.coordinator, "--database", w.dsn_of("ungranted", db.name)]
        agent = Process(argv, f"{w.folder}/{db.name}.log", ENVIRONMENT).start()
        agent.says(
            "the role ungranted may not restore rows; as the admin, run: treaty at install DSN --grant ungranted"
        )
        check("the log blames no table", "undo table" not in agent.log_text(), agent.log_text())
        check_equal("the tables that it has created", db.root.sql(tables), "0")

        w.install_capture(db.admin_dsn, "--grant", "ungranted")
        agent.says("serving phase two")
        owner, xid = db.direct(), w.begin()
        join = f"ROLLBACK; BEGIN; SELECT treaty_at.join('{xid}')"
        until("the agent has checked the server", lambda owner=owner, join=join: not owner.attempt(join).error)
        w.tc.api(f"transactions/{xid}/branches", json.loads(owner.sql(join)))
        owner.sql("DELETE FROM t; COMMIT")
        w.finish(xid, "rollback")
        check_equal("the rows", owner.sql("SELECT count(*) FROM t"), "2")
        check_equal("its exit status", agent.stop(), 0)


def test_it_is_ready_only_while_it_reaches_its_database(w):
    db = w.database(SCHEMA, serve=False)
    agent = Agent(w, db)
    for allowed, status in ("false", 503), ("true", 200):
        w.root.sql(f"ALTER DATABASE {db.name} ALLOW_CONNECTIONS {allowed}")
        until(f"/readyz gives {status}", lambda status=status: agent.get("/readyz")[0] == status)
        check_equal("the metric", agent.metric("treaty_proxy_database_reachable", database=db.name), int(status == 200))
    check("treatyd lists it", "treaty-agent" in w.tc.good("agent", "list"))
    check_equal("its exit status", agent.stop(), 0)


def test_it_creates_nothing_during_a_restore(w):
    """Each restore stops for longer than the agent's checks take: without capture's schema, or without its rows."""
    tables = "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_tables WHERE tablename ~ '^undo_log'"
    identity = "SELECT count(*) FROM treaty_at.undo_log_identity WHERE event = 'named'"
    stops = ("CREATE SCHEMA treaty_at;", "CREATE TABLE public.t ", "COPY public.t ")
    cases = [(stop, ()) for stop in stops] + [(stops[0], ("--create",))]
    databases = [w.database(SCHEMA, serve=False) for _ in cases]
    agent, restores = Agent(w, *databases), []
    for db, (stop, options) in zip(databases, cases, strict=True):
        dump = [w.pg_program("pg_dump"), "--clean", "--if-exists", *options, db.admin_dsn]
        script = subprocess.run(dump, capture_output=True, text=True, check=True).stdout
        check(f"the dump has {stop}", stop in script)
        script = re.sub("(DROP DATABASE .*);", r"\1 (FORCE);", script.replace(stop, f"SELECT pg_sleep(7);\n{stop}", 1))
        with open(path := f"{w.folder}/{db.name}.sql", "w", encoding="utf-8") as file:
            file.write(script)
        dsn = w.dsn["postgresql"] if options else db.admin_dsn
        restores.append(subprocess.Popen(["psql", "-qXo", "/dev/null", "-v", "ON_ERROR_STOP=1", "-f", path, dsn]))
    check_equal("the restores' exit statuses", [psql.wait() for psql in restores], [0] * len(cases))
    for db in databases:
        admin = db.admin()
        xid = w.begin()
        join = f"ROLLBACK; BEGIN; SELECT treaty_at.join('{xid}')"
        until("the agent serves it", lambda admin=admin, join=join: not admin.attempt(join).error)
        w.tc.api(f"transactions/{xid}/branches", json.loads(admin.sql(join)))
        admin.sql("DELETE FROM t; COMMIT")
        w.finish(xid, "rollback")
        check_equal("the rows", admin.sql("SELECT count(*) FROM t"), "2")
        check_equal("Treaty's tables", admin.sql(tables), "undo_log_identity")
        check_equal("the database's names", admin.sql(identity), "1")
    check_equal("its exit status", agent.stop(), 0)


def test_blanks_around_a_dsn_in_a_file_are_ignored(w):
    db = w.database(SCHEMA, install=False, serve=False)
    with open(path := f"{w.folder}/shop.dsn", "w", encoding="utf-8") as file:
        file.write(f"\ufeff {db.admin_dsn} \u00a0\r\n\r\n")
    w.tc.good("at", "check", f"@{path}")


def test_wrong_settings_are_named(w):
    done = subprocess.run(
        [sys.argv[3], "agent", "--coordinator", w.coordinator],
        env=ENVIRONMENT,
        capture_output=True,
        text=True,
        check=False,
    )
    check("the error", done.returncode == 2 and done.stderr.startswith("treaty agent: no database"), done)


main(globals())
