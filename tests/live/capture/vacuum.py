#!/usr/bin/env python3
"""The agent's metrics and `treaty at check` show why capture's tables grow, and the manual's recipe shrinks them.

usage: vacuum.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The oracle is VACUUM itself: a blocker is named exactly while a dead row survives it.
"""

import json
import re
from pathlib import Path

from capture_world import Agent, Session, check, check_equal, main, output, until

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 2000), 0"
SNAPSHOT = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_backend_pid()"
AGE = "treaty_proxy_oldest_snapshot_age_transactions"


def warnings(w, dsn, code):
    found = json.loads(w.tc.good("at", "check", dsn, "--json", "--strict"))["capture"]["warnings"]
    return [f"{warning['what']}; {warning['remedy']}" for warning in found if warning.get("code") == code]


def test_each_blocker_of_vacuum_is_named_to_an_ordinary_role(w):
    db = w.database(SCHEMA, serve=False)
    agent = Agent(w, db)

    def age():
        db.root.sql("UPDATE t SET n = n + 1 WHERE id = 1")
        db.root.sql("DO $$ BEGIN FOR i IN 1..10000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")

    def has_dead_rows():
        # An ordinary query's snapshot is open meanwhile, as on any busy database.
        reader.sql(SNAPSHOT)
        db.root.sql("VACUUM t")
        reader.sql("COMMIT")
        return db.root.sql("SELECT dead_tuple_count > 0 FROM pgstattuple('t')") == "t"

    def label():
        found = re.search(AGE + r'\{.*,blocker=(".*")\} ', agent.get("/metrics")[1])
        return found and json.loads(found[1])

    def is_named(blocker, remedy):
        check("vacuum is blocked", has_dead_rows())
        until(f"the metric names {blocker}", lambda: label() == blocker and 10000 <= agent.metric(AGE) < 11000)
        found = warnings(w, db.dsn, "vacuum_blocked")
        check("at check", len(found) == 1 and found[0].startswith(blocker) and remedy in found[0], found)

    def is_clear():
        until("vacuum works, and the metric names none", lambda: label() == "" and not has_dead_rows())
        check_equal("at check", warnings(w, db.dsn, "vacuum_blocked"), [])

    db.root.sql("CREATE EXTENSION pgstattuple")
    reader, report = db.direct(), Session(db.admin_dsn, application_name='a "report" \\')
    pid = report.sql(SNAPSHOT)
    age()
    is_named(f'session {pid} (role treaty, database {db.name}, application a "report" \\)', f"backend({pid})")
    said = w.tc.good("at", "check", db.admin_dsn)
    check("the admin also sees its start", re.search(f"warning: session {pid} .*, since 2", said), said)
    report.sql("COMMIT")

    # In another database a reader does no harm, but a writer does. Later snapshots are not blamed.
    other = Session(w.dsn["postgresql"], application_name="")
    pid = other.sql(SNAPSHOT)
    age()
    is_clear()
    other.sql("SELECT pg_current_xact_id()")
    age()
    report.sql(SNAPSHOT)
    is_named(f"session {pid} (role treaty, database postgres)", f"backend({pid})")
    report.sql("COMMIT")
    other.sql("PREPARE TRANSACTION 'left'")
    is_named("prepared transaction 'left' (role treaty, database postgres)", "transaction manager")
    other.sql("ROLLBACK PREPARED 'left'")
    is_clear()

    replica_dsn = output(w.source + "/scripts/servers", "replica", w.folder + "/servers").split()[1]
    replica, dump = Session(replica_dsn), Session(replica_dsn)

    def configure(setting):
        replica.sql("ALTER SYSTEM SET " + setting)
        replica.sql("SELECT pg_reload_conf()")

    configure("wal_receiver_status_interval = 1")
    configure("hot_standby_feedback = on")
    dump.sql(SNAPSHOT)
    sender = "SELECT pid, usename, application_name FROM pg_stat_replication WHERE backend_xmin IS NOT NULL"
    pid, role, application = until("feedback", lambda: w.root.sql(sender)).split("|")
    age()
    is_named(f"the standby on walsender {pid} (role {role}, application {application})", "hot_standby_feedback")
    check_equal("a standby needs no agent", warnings(w, f"{replica_dsn.rpartition('/')[0]}/{db.name}", "no_agent"), [])
    said = w.tc.treaty("doctor", f"{replica_dsn.rpartition('/')[0]}/{db.name}").stdout
    check("the doctor names it", "no_agent: this server is a standby" in said, said)
    w.root.sql("SELECT pg_create_physical_replication_slot('stale')")
    configure("primary_slot_name = stale")
    until("the slot has feedback", lambda: w.root.sql("SELECT xmin FROM pg_replication_slots"))
    configure("primary_conninfo = ''")
    until("the slot is stale", lambda: w.root.sql("SELECT active FROM pg_replication_slots") == "f")
    db.root.sql("UPDATE t SET n = n + 1 WHERE id = 1")
    is_named("replication slot stale", remedy := "SELECT pg_drop_replication_slot('stale')")
    w.root.sql(remedy)
    is_clear()
    check_equal("its exit status", agent.stop(), 0)


def test_at_check_warns_while_no_agent_runs(w):
    db = w.database(SCHEMA, serve=False)
    check("before the first agent", "database yet" in warnings(w, db.dsn, "no_agent")[0])
    agent = Agent(w, db)
    until("the agent counts", lambda: not warnings(w, db.dsn, "no_agent"))

    db.root.sql("REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
    until("the sizes", lambda: agent.metric("treaty_proxy_table_bytes"))
    until("an unknown age is absent", lambda: AGE + "{" not in agent.get("/metrics")[1])
    agent.stop()
    db.root.sql("UPDATE treaty_at.uncovered SET listed = listed - interval '100s'")
    check("after the last one", re.search(r"for 1\d\d s", warnings(w, db.dsn, "no_agent")[0]))


def test_the_tables_are_measured_and_shrink_beside_undecided_rows(w):
    db = w.database(SCHEMA, serve=False)
    db.serve("--database-check-interval=200ms")

    def metric(name):
        return db.proxy.metric("treaty_proxy_table_" + name, database=db.name, table="treaty_at.change")

    def size():
        return int(db.root.sql("SELECT pg_table_size('treaty_at.change') + pg_indexes_size('treaty_at.change')"))

    report, kept, held = db.admin(), w.begin(), w.begin()
    report.sql(SNAPSHOT)
    db.joined(kept).sql("UPDATE t SET n = 1")
    w.finish(kept, "commit")
    until("the metrics", lambda: metric("dead_rows") >= 2000 and metric("bytes") == size())
    report.sql("COMMIT")
    db.joined(held).sql("DELETE FROM t WHERE id = 1")

    largest = size()
    page = Path(w.source, "docs/operate/databases.md").read_text("utf-8")
    recipe = re.search(r"# Shrink the tables.*?```sql\n(.*?)```", page, re.DOTALL)[1]
    until("the recipe shrinks it", lambda: not w.attempt(db.admin_dsn, recipe).returncode and size() < largest / 4)
    until("the metric follows", lambda: metric("bytes") == size())
    db.direct().fails("SET treaty.lock_wait = '50ms'; INSERT INTO t VALUES (1, 5)", "40001", held)
    w.finish(held, "rollback")
    check_equal("the rows", db.root.sql("SELECT count(*), sum(n) FROM t"), "2000|2000")
    db.stop()


main(globals())
