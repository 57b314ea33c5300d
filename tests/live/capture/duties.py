#!/usr/bin/env python3
"""An agent's background duties that keep failing reach the operator, and are withdrawn after a repair.

usage: duties.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

from capture_world import Agent, check, main, until

FUNCTIONS = {"holders": "the sweep", "publish": "admitting direct connections", "wait_counts": "looking for waiters"}


def test_each_duty_is_reported_with_its_error(w):
    def reported(*words):
        return any(all(word in line for word in words) for line in w.tc.good("agent", "list").splitlines())

    w.tc.stop()
    w.tc.start("--late-after=1s")
    databases = {name: w.database("CREATE TABLE t (id int PRIMARY KEY)", serve=False) for name in FUNCTIONS}
    closed = w.database("CREATE TABLE t (id int PRIMARY KEY)", install=False, serve=False)
    agents = [Agent(w, db) for db in (*databases.values(), closed)]
    for name, db in databases.items():
        db.root.sql(f"REVOKE EXECUTE ON FUNCTION treaty_at.{name} FROM PUBLIC")
    w.root.sql(f"ALTER DATABASE {closed.name} ALLOW_CONNECTIONS false")
    w.root.sql(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{closed.name}'")

    for name, duty in FUNCTIONS.items():
        until(duty, lambda name=name, duty=duty: reported(duty, f"permission denied for function {name}"))
    until("the proxy's own report stays", lambda: reported("cannot reach database", "; checking the server"))
    until("the incident", lambda: "4 agents" in w.tc.good("status"))
    for agent in agents:
        check("one warning", agent.log().count("a background duty keeps failing") == 1, agent.log())

    for name, db in databases.items():
        db.root.sql(f"GRANT EXECUTE ON FUNCTION treaty_at.{name} TO PUBLIC")
    w.root.sql(f"ALTER DATABASE {closed.name} ALLOW_CONNECTIONS true")
    until("the reports are withdrawn", lambda: not reported("failing") and "no open incidents" in w.tc.good("status"))
    for agent in agents:
        agent.stop()


def test_an_admin_who_can_no_longer_undo_is_reported(w):
    db = w.database("CREATE TABLE t (id int PRIMARY KEY)", managed=True, serve=False)
    agent = Agent(w, db)
    db.root.sql("REVOKE app FROM managed")
    until("the report", lambda: "managed lacks the rights of app" in w.tc.good("agent", "list"))
    check("the remedy", "REASSIGN OWNED BY managed" in w.tc.treaty("at", "check", db.dsn).stdout)
    db.root.sql("REASSIGN OWNED BY managed TO treaty")
    until("it is withdrawn", lambda: "lacks the rights" not in w.tc.good("agent", "list"))
    agent.stop()


main(globals())
