#!/usr/bin/env python3
"""What admins and operators meet: rights, coverage, the bypass, dirty rows and their repair.

usage: admin.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import json
import os
import re
import sys
from pathlib import Path

from capture_world import Session, check, check_equal, main, output, until

ACCOUNT = """
CREATE TABLE account (id int PRIMARY KEY, balance numeric(9, 2), name text UNIQUE, twice numeric GENERATED ALWAYS AS (2 * balance) STORED);
CREATE TABLE card (id int PRIMARY KEY, account int REFERENCES account ON DELETE CASCADE); CREATE TABLE log (n int, note text);
"""
ROWS = "TRUNCATE account, card, log; INSERT INTO account VALUES (1, 100, 'a \"b\", \\c'), (2, 100, 'two'); INSERT INTO log VALUES (1, 'x')"
DEBIT = "UPDATE account SET balance = balance - 30 WHERE id = 1; UPDATE account SET balance = balance + 30 WHERE id = 2"


def report(w, dsn, status=0):
    done = w.tc.treaty("at", "check", dsn, "--json")
    check_equal("the exit status of at check: " + done.stdout + done.stderr, done.returncode, status)
    return json.loads(done.stdout)


def make_dirty(w, db, held, past_the_guard):
    db.root.sql(ROWS)
    xid = w.begin()
    db.joined(xid).sql(held)
    db.admin().sql("SET treaty.bypass = on; " + past_the_guard)
    return xid, w.hangs(xid)


def resolve(w, xid, branch, *how):
    w.tc.good("tx", "resolve", xid, branch["id"], *how, "--yes", "--reason", "test")
    w.finish(xid, "rollback")


def test_a_row_changed_past_the_guard_is_repaired_with_the_usual_commands(w):
    values = os.path.join(w.folder, "values.json")
    with open(values, "w", encoding="utf-8") as f:
        json.dump(
            {
                "rows": [
                    {"table": "public.account", "key": {"id": "1"}, "choice": "values", "values": {"balance": "7.5"}}
                ]
            },
            f,
        )
    for managed in (False, True):
        db = w.database(ACCOUNT, managed=managed)
        for how, balance in (
            (["--use-undo"], "100.00"),
            (["--keep-current"], "75.00"),
            (["--give-back"], "105.00"),
            (["--values", values], "7.50"),
        ):
            xid, branch = make_dirty(w, db, DEBIT, "UPDATE account SET balance = balance + 5 WHERE id = 1")
            check_equal("nothing is undone", db.root.sql("SELECT balance FROM account ORDER BY id"), "75.00\n130.00")
            shown = w.tc.good("tx", "show", xid, "--undo", db.dsn)
            check(
                "the difference and the images",
                all(word in shown for word in ("public.account", "100.00", "70.00", "75.00", "130.00")),
                shown,
            )
            resolve(w, xid, branch, *how)
            check_equal(
                str(how),
                db.root.sql("SELECT balance, name, twice = 2 * balance FROM account ORDER BY id"),
                f'{balance}|a "b", \\c|t\n100.00|two|t',
            )
        for held, past, how, query, expected in (
            (DEBIT, "DELETE FROM account WHERE id = 1", "--use-undo", "SELECT sum(balance) FROM account", "200.00"),
            (
                DEBIT,
                "UPDATE account SET balance = 100 WHERE id = 1",
                "--keep-current",
                "SELECT sum(balance) FROM account",
                "200.00",
            ),
            (DEBIT, "TRUNCATE account CASCADE", "--keep-current", "SELECT count(*) FROM account", "0"),
            (
                "DELETE FROM account WHERE id = 1",
                "INSERT INTO account VALUES (1, 5)",
                "--use-undo",
                "SELECT sum(balance) FROM account",
                "200.00",
            ),
            (
                "DELETE FROM account WHERE id = 2",
                "INSERT INTO account VALUES (3, 5, 'two')",
                "--keep-current",
                "SELECT sum(id) FROM account",
                "4",
            ),
            (
                "INSERT INTO account VALUES (3)",
                "INSERT INTO card VALUES (1, 3)",
                "--keep-current",
                "SELECT account FROM card",
                "3",
            ),
            (
                "UPDATE account SET id = 5 WHERE id = 1",
                "UPDATE account SET balance = 1 WHERE id = 5",
                "--use-undo",
                "SELECT sum(id), sum(balance) FROM account",
                "3|200.00",
            ),
            ("UPDATE log SET n = 2", "UPDATE log SET note = 'y'", "--keep-current", "SELECT * FROM log", "2|y"),
        ):
            resolve(w, *make_dirty(w, db, held, past), how)
            check_equal(f"{past} after {held}", db.root.sql(query), expected)

        # The undo must not take along a row that refers to the branch's.
        xid, branch = make_dirty(w, db, "INSERT INTO account VALUES (3)", "INSERT INTO card VALUES (1, 3)")
        w.tc.treaty("tx", "resolve", xid, branch["id"], "--use-undo", "--yes", "--reason", "test")
        until(
            "it names the obstacle", lambda xid=xid: "card_account_fkey" in json.dumps(w.tc.api("transactions/" + xid))
        )
        db.root.sql("DELETE FROM card")
        w.tc.good("tx", "retry", xid, "--yes", "--reason", "test")
        until("the rollback ends", lambda xid=xid: w.tc.status(xid) == "Rollbacked")

        # The transaction writes the row again after the bypass.
        db.root.sql(ROWS)
        xid = w.begin()
        db.joined(xid).sql(DEBIT)
        db.admin().sql("SET treaty.bypass = on; UPDATE account SET balance = 1 WHERE id = 1")
        db.joined(xid).sql(DEBIT)
        resolve(w, xid, w.hangs(xid), "--use-undo")
        check_equal("the balances", db.root.sql("SELECT balance FROM account ORDER BY id"), "100.00\n100.00")
        check_equal("what capture has left", db.undecided(), 0)
        db.stop()


def test_a_rollback_that_locks_tables_does_not_deadlock_with_their_writers(w):
    db = w.database(
        """CREATE TABLE a (id int PRIMARY KEY, n int); CREATE TABLE b (LIKE a INCLUDING ALL);
        INSERT INTO a VALUES (1, 0), (2, 0); INSERT INTO b TABLE a;
        CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
        CREATE TRIGGER f AFTER UPDATE ON a FOR EACH ROW EXECUTE FUNCTION f();
        CREATE TRIGGER f AFTER UPDATE ON b FOR EACH ROW EXECUTE FUNCTION f()""",
        managed=True,
    )
    xid = w.begin()
    db.joined(xid).sql("UPDATE a SET n = 1 WHERE id = 1; UPDATE b SET n = 1 WHERE id = 1")
    writer = db.direct()
    writer.sql("BEGIN; UPDATE b SET n = 2 WHERE id = 2")
    w.tc.decide(xid, "rollback")
    until(
        "the rollback waits for a table", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") != "0"
    )
    writer.sql("UPDATE a SET n = 2 WHERE id = 2; COMMIT")
    w.finish(xid, "rollback")
    check_equal("the rows", db.root.sql("SELECT a.n, b.n FROM a JOIN b USING (id) ORDER BY id"), "0|0\n2|2")
    db.stop()
    check_equal(
        "deadlocks", db.root.sql("SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()"), "0"
    )


def test_a_rollback_does_not_deadlock_with_a_writer_that_locks_rows_in_its_own_order(w):
    db = w.database("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)")
    xid = w.begin()
    db.joined(xid).sql("UPDATE t SET n = 1 WHERE id = 1; UPDATE t SET n = 1 WHERE id = 2")
    writer = db.direct()
    writer.sql("BEGIN; SELECT FROM t WHERE id = 2 FOR UPDATE")
    w.tc.decide(xid, "rollback")
    until("the rollback waits for a row", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") != "0")
    writer.sql("SELECT FROM t WHERE id = 1 FOR UPDATE; COMMIT")
    w.finish(xid, "rollback")
    db.stop()
    check_equal(
        "deadlocks", db.root.sql("SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()"), "0"
    )


def test_operators_see_who_holds_which_rows(w):
    db = w.database(ACCOUNT + ROWS)
    xid = w.begin()
    db.joined(xid).sql(DEBIT)
    locks = w.tc.good("lock", "list")
    check("the rows", all(word in locks for word in (xid, "public.account(1)", "public.account(2)")), locks)
    shown = w.tc.good("tx", "show", xid)
    check("the SQL summary", "UPDATE account" in shown, shown)
    check_equal("at check", [(u["xid"], u["rows"]) for u in report(w, db.dsn)["capture"]["undecided"]], [(xid, 2)])
    w.finish(xid, "commit")
    db.stop()


def test_only_granted_roles_read_images_and_run_phase_two(w):
    w.root.sql("CREATE ROLE web LOGIN")
    db = w.database(
        ACCOUNT + ROWS + "; GRANT ALL ON account TO web; GRANT CREATE ON SCHEMA public TO web",
        install=False,
        serve=False,
    )
    db.root.sql(
        "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO web; ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO web;"
        "ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO web"
    )
    db.install()
    db.dsn = w.dsn_of("web", db.name)
    db.serve()
    grant = "GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO web"
    xid = w.begin()
    check_equal("a read", db.joined(xid).sql("SELECT count(*) FROM account"), "2")
    db.joined(xid).fails("DELETE FROM account", "42501", grant)
    db.joined(xid).fails("BEGIN; DELETE FROM account", "42501", grant)
    check("at check names it", grant in report(w, db.dsn, 9)["missing_privileges"][0]["what"])
    for text in (
        "SELECT FROM treaty_at.change",
        "SELECT treaty_at.undo('x')",
        "SELECT treaty_at.release('x')",
        "SELECT treaty_at.images('x')",
        "SELECT treaty_at.overrule('x', true, false)",
        "SELECT treaty_at.configure('{}')",
        "CREATE TABLE treaty_at.own ()",
        "SELECT treaty_at.as_owner('account', 'SELECT', '{}')",
        "INSERT INTO treaty_at.recheck VALUES ('account', '{}')",
    ):
        db.direct().fails(text, "42501")
    db.root.sql(grant)
    db.joined(xid).sql("DELETE FROM account")
    w.finish(xid, "rollback")
    check_equal("the rows", db.root.sql("SELECT count(*) FROM account"), "2")
    for routine in db.root.sql(
        "SELECT oid::regprocedure FROM pg_proc WHERE proname ~ '^(run_as|capture)_'"
    ).splitlines():
        check_equal(routine, db.root.sql(f"SELECT has_function_privilege('web', '{routine}', 'EXECUTE')"), "f")
    db.stop()


def test_the_code_of_an_application_runs_only_as_its_owner(w):
    schema = """
        CREATE FUNCTION as_app(anyelement) RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
        BEGIN IF current_user <> 'app' THEN RAISE 'it ran as %', current_user; END IF; RETURN true; END $$;
        CREATE DOMAIN checked AS int CHECK (as_app(VALUE));
        CREATE TABLE t (id checked PRIMARY KEY, n int CHECK (as_app(n)), g bool GENERATED ALWAYS AS (as_app(n)) STORED, version int);
        CREATE UNIQUE INDEX ON t (as_app(n), n) WHERE as_app(id); CREATE UNIQUE INDEX ON t ((n::checked));
        CREATE FUNCTION as_text(t) RETURNS text LANGUAGE sql AS 'SELECT as_app(1)::text'; CREATE CAST (t AS text) WITH FUNCTION as_text;
        CREATE TABLE seat (id int PRIMARY KEY, n int, EXCLUDE ((n + as_app(n)::int) WITH =) DEFERRABLE); INSERT INTO seat VALUES (1, 1), (2, 2);
        CREATE TABLE child (t checked REFERENCES t); ALTER TABLE child ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        CREATE POLICY own ON child USING (as_app(t)); INSERT INTO t (id, n, version) VALUES (1, 1, 1), (2, 2, 1); INSERT INTO child VALUES (2)"""
    for managed in (False, True):
        db = w.database(schema, "--version-columns", "t.version", managed=managed)
        xid = w.begin()
        db.joined(xid).sql(
            "UPDATE t SET n = 5 WHERE id = 1; DELETE FROM child; DELETE FROM t WHERE id = 2; SELECT treaty_at.wait(t) FROM t"
        )
        w.finish(xid, "rollback")
        check_equal("the rows", db.root.sql("SELECT id, n FROM t, child ORDER BY 1"), "1|1\n2|2")
        xid = w.begin()
        db.joined(xid).sql("UPDATE seat SET n = 3 - n")
        w.finish(xid, "rollback")
        check_equal("the seats", db.root.sql("SELECT n FROM seat ORDER BY id"), "1\n2")
        db.stop()


def test_one_role_cannot_stop_the_others(w):
    w.root.sql("CREATE ROLE analyst LOGIN; CREATE ROLE visitor LOGIN")
    db = w.database(ACCOUNT + ROWS + "; GRANT INSERT ON log TO visitor")
    Session(w.dsn_of("visitor", db.name)).sql(
        "SELECT treaty_at.enter('laptop:7:1'); INSERT INTO log VALUES (2);"
        "SELECT FROM treaty_at.close_branch('laptop:7:1', 9, 9, true)"
    )
    analyst = Session(w.dsn_of("analyst", db.name))
    for squat in (
        "pg_advisory_xact_lock(7092, hashtext('{0}')), pg_advisory_xact_lock(7091, hashtext('{0}'))",
        "pg_advisory_xact_lock_shared(7092, hashtext('{0}'))",
    ):
        for decision in "rollback", "commit":
            xid = w.begin()
            analyst.sql("BEGIN; SELECT " + squat.format(xid))
            db.joined(xid).sql(DEBIT)
            check("at check names the stranger", "laptop:7" in report(w, db.dsn)["capture"]["warnings"][0]["what"])
            # Phase two still waits for a branch that is about to commit.
            slow = db.direct()
            slow.sql(
                f"BEGIN; SELECT treaty_at.join('{xid}', true); INSERT INTO card VALUES (1, 1); SELECT treaty_at.seal('{xid}')"
            )
            db.root.fails(f"SET LOCAL lock_timeout = '50ms'; SELECT treaty_at.release('{xid}')", "55P03")
            slow.sql("ROLLBACK")
            w.finish(xid, decision)
            analyst.sql("ROLLBACK")
    check_equal("the balances", db.root.sql("SELECT balance FROM account ORDER BY id"), "40.00\n160.00")
    db.stop()


def test_no_change_escapes_by_a_grant_or_an_old_snapshot(w):
    db = w.database("CREATE TABLE t (n int)", managed=True)
    session, grant = db.joined(w.begin()), f"GRANT CREATE ON DATABASE {db.name} TO managed"
    session.fails(grant, "0A000", "role or database")
    session.sql("SET treaty_xid = ''")
    session.sql(grant)
    session.sql(f"SET treaty_xid = '{w.begin()}'")
    session.sql("INSERT INTO t VALUES (1)")
    for table, owner in ("covered", "app"), ("uncovered", "treaty"):
        session.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t")
        db.root.sql(
            f"CREATE TABLE {table} (id int); ALTER TABLE {table} OWNER TO {owner}; GRANT INSERT ON {table} TO app"
        )
        session.sql(f"INSERT INTO {table} VALUES (1)")
        check_equal(f"the commit of a write to a newer table that is {table}", session.attempt("COMMIT").state, "40001")
    db.stop()


def test_a_table_without_a_working_trigger_is_never_missed(w):
    w.root.sql("CREATE ROLE stranger")
    db = w.database(
        "CREATE TABLE t (n int); CREATE TABLE cache (n int); CREATE SCHEMA stats CREATE TABLE hits (n int)",
        "--exclude",
        "cache,stats.*,typo",
        managed=True,
    )
    xid = w.begin()
    db.joined(xid).sql("INSERT INTO cache VALUES (1); INSERT INTO stats.hits VALUES (1)")
    found = report(w, db.dsn)
    check_equal(
        "the verdicts",
        [(t["name"], t["insert"]["state"]) for t in found["tables"]],
        [("cache", "partly"), ("t", "protected"), ("hits", "partly")],
    )
    check("a name that matches nothing", "typo" in found["capture"]["warnings"][0]["what"], found)

    db.root.sql(
        "CREATE SCHEMA theirs AUTHORIZATION stranger CREATE TABLE u (n int); GRANT USAGE ON SCHEMA theirs TO app; GRANT ALL ON theirs.u TO app"
    )
    db.joined(xid).fails("INSERT INTO theirs.u VALUES (1)", "0A000", "does not cover the table theirs.u")
    said = w.tc.treaty("at", "check", db.dsn)
    check(
        "at check names the cure",
        said.returncode == 9 and "theirs.u" in said.stdout and "GRANT stranger TO managed" in said.stdout,
        said,
    )
    db.root.sql("GRANT stranger TO managed")
    db.install()
    db.joined(xid).sql("INSERT INTO theirs.u VALUES (1)")

    db.root.sql("ALTER EVENT TRIGGER treaty_at_ddl DISABLE")
    db.joined(xid).fails("INSERT INTO t VALUES (1)", "0A000", "event triggers", "treaty at install")
    db.root.sql("ALTER TABLE t DISABLE TRIGGER ALL; ALTER EVENT TRIGGER treaty_at_ddl ENABLE ALWAYS")
    db.joined(xid).fails("DO $$ BEGIN INSERT INTO t VALUES (1); END $$", "0A000", "does not cover the table public.t")
    report(w, db.dsn, 9)
    db.install("--exclude", "stats.*")
    db.joined(xid).sql("INSERT INTO t VALUES (1); INSERT INTO cache VALUES (2)")
    w.finish(xid, "rollback")
    check_equal(
        "only excluded writes stay",
        db.root.sql(
            "SELECT n FROM t UNION ALL SELECT n FROM theirs.u UNION ALL SELECT n FROM cache UNION ALL SELECT n FROM stats.hits"
        ),
        "1\n1",
    )
    db.stop()


def test_a_dropped_schema_is_no_rollback(w):
    db = w.database(ACCOUNT + ROWS)
    xid = w.begin()
    db.joined(xid).sql(DEBIT)
    for drop in ('DROP SCHEMA "treaty_at" CASCADE', "SELECT 1; drop schema if exists other,\nTreaty_At cascade"):
        db.root.fails(drop, "2BP01", "exclude it in your migration tool")
    db.root.sql("CREATE SCHEMA treaty_attic; DROP SCHEMA treaty_attic; SELECT FROM treaty_at.change")
    db.root.sql("DROP EVENT TRIGGER treaty_at_schema")
    # The DROP locks capture's tables in another order than the running agent, so PostgreSQL may abort either.
    until("the DROP meets no deadlock", lambda: db.root.attempt("DROP SCHEMA treaty_at CASCADE").state != "40P01")
    check_equal("the schema", db.root.sql("SELECT to_regnamespace('treaty_at')"), "")
    db.install()
    check("it says why", "was dropped" in w.hangs(xid)["last_error"])
    db.stop()


def test_uninstall_leaves_the_database_as_it_was(w):
    db = w.database(ACCOUNT + ROWS, install=False, serve=False)
    before = db.dump()
    db.install()
    db.serve()
    xid = w.begin()
    db.joined(xid).sql(DEBIT)
    w.finish(xid, "rollback")
    user = Session(db.dsn)
    user.sql("CREATE VIEW decided AS SELECT * FROM account a WHERE treaty_at.wait(a)")
    refused = w.tc.treaty("at", "uninstall", db.admin_dsn)
    check(
        "a view that needs capture",
        refused.returncode == 5 and "view" in refused.stderr and "decided" in refused.stderr,
        refused,
    )
    user.sql("DROP VIEW decided")
    w.tc.good("at", "uninstall", db.admin_dsn)
    check("the dump", db.dump() == before, set(db.dump()) ^ set(before))
    check_equal(
        "what is left", db.root.sql("SELECT to_regnamespace('treaty_at'), count(*) FROM pg_event_trigger"), "|0"
    )
    check_equal("at check", report(w, db.dsn)["capture"]["installed"], False)
    db.stop()


def test_the_install_and_the_check_name_job_queues(w):
    db = w.database(
        "CREATE TABLE river_job (id int); CREATE TABLE oban_jobs (id int); CREATE TABLE job (id int);"
        "CREATE SCHEMA graphile_worker; CREATE TABLE graphile_worker._private_jobs (id int);"
        "CREATE VIEW graphile_worker.jobs AS TABLE graphile_worker._private_jobs",
        install=False,
        serve=False,
    )
    for said in db.install("--exclude", "oban_jobs"), w.tc.good("at", "check", db.dsn):
        check_equal(
            "the queues", re.findall(r"refused: (\w+) is an outbox or a job", said), ["_private_jobs", "river_job"]
        )
        check("the remedies", "send a message" in said and "--safe-tables" in said, said)


def test_the_install_and_the_check_name_the_remedy_for_timescaledb_and_citus(w):
    """The two catalogs stand in for the extensions, with the columns of their install scripts."""
    tables = ";".join(f"CREATE TABLE {name} (id int PRIMARY KEY)" for name in ("reading", "event", "log", "account"))
    db = w.database(tables, install=False, serve=False)
    db.root.sql(
        "CREATE SCHEMA _timescaledb_catalog; CREATE SCHEMA _timescaledb_internal;"
        "CREATE TABLE _timescaledb_catalog.hypertable AS SELECT 'public'::name schema_name, 'reading'::name table_name;"
        "CREATE TABLE _timescaledb_internal._hyper_1_1_chunk () INHERITS (reading);"
        "SET allow_system_table_mods = on; CREATE TABLE pg_catalog.pg_dist_partition (logicalrelid regclass)"
    )

    def remedy(*words):
        said = w.tc.treaty("at", *words)
        check(f"at {words[0]} fails", said.returncode != 0, said.stdout)
        return re.search(r"tables of (\w+).*?--exclude '(.*?)'", said.stdout + said.stderr, re.DOTALL).groups()

    for given in "log", "log,reading":
        product, advised = remedy("install", db.admin_dsn, "--exclude", given)
        entries = sorted(advised.replace("public.", "").split(","))
        check_equal("the remedy", (product, entries), ("TimescaleDB", ["_timescaledb_internal.*", "log", "reading"]))
    check_equal("what is installed", db.root.sql("SELECT count(*) FROM pg_namespace WHERE nspname = 'treaty_at'"), "0")
    db.install("--exclude", advised)
    db.root.sql("INSERT INTO pg_dist_partition VALUES ('event')")
    check_equal("the check's remedy", remedy("check", db.dsn), ("Citus", advised + ",public.event"))
    db.install("--exclude", advised + ",public.event")
    w.tc.good("at", "check", db.dsn)


def test_the_install_and_the_check_name_published_tables_that_refuse_a_delete(w):
    cases = [
        "CREATE TABLE {t} (id int); {publish}",
        "CREATE TABLE {t} (id int); {publish} WITH (publish = 'insert')",
        "CREATE TABLE {t} (id int); ALTER TABLE {t} REPLICA IDENTITY FULL; {publish}",
        "CREATE TABLE {t} (id int PRIMARY KEY); {publish}",
        "CREATE TABLE {t} (id int PRIMARY KEY DEFERRABLE); {publish}",
        "CREATE TABLE {t} (id int PRIMARY KEY); ALTER TABLE {t} REPLICA IDENTITY NOTHING; {publish}",
        "CREATE TABLE {t} (id int NOT NULL UNIQUE); ALTER TABLE {t} REPLICA IDENTITY USING INDEX {t}_id_key; {publish}",
        (
            "CREATE TABLE {t}_root (id int) PARTITION BY LIST (id); CREATE TABLE {t} PARTITION OF {t}_root DEFAULT;"
            "{publish}_root WITH (publish_via_partition_root)"
        ),
    ]
    if w.version >= 15:
        parts = "(id)", "(n)", "WHERE (id > 0)", "WHERE (n > 0)"
        cases += ["CREATE TABLE {t} (id int PRIMARY KEY, n int); {publish} " + part for part in parts]
    tables = {f"t{n}": case for n, case in enumerate(cases)}
    schema = ";".join(case.format(t=t, publish=f"CREATE PUBLICATION {t} FOR TABLE {t}") for t, case in tables.items())
    db = w.database(schema, install=False, serve=False)
    refusing = sorted(t for t in tables if db.root.attempt(f"DELETE FROM {t}").error)
    check("the server refuses some", 0 < len(refusing) < len(tables), refusing)
    for said in db.install(), w.tc.good("at", "check", db.dsn, "--strict"):
        check_equal("the tables", sorted(re.findall(r"warning: the table public.(\w+) is in the pub", said)), refusing)


def test_the_manual_removes_treaty_without_a_trace(w):
    def schema():
        text = output(w.pg_program("pg_dump"), "--schema-only", "--create", db.w.dsn_of("treaty", db.name))
        return [line for line in text.splitlines() if not line.startswith("\\")], db.root.sql(
            "TABLE pg_db_role_setting"
        )

    def manual(page, heading):
        text = Path(sys.argv[1], "docs", page).read_text(encoding="utf-8").split(heading)[1]
        return re.findall(r"```sql\n(.*?)```", text, re.DOTALL)

    db = w.database(ACCOUNT + ROWS, install=False, serve=False, managed=True)
    before = schema()
    db.serve()
    db.joined(xid := w.begin()).sql("UPDATE account SET name = 'parsed' WHERE id = 1")
    w.finish(xid, "commit")
    db.direct().sql(";".join(manual("reference/barrier.md", "### PostgreSQL")[:2]))
    db.install()
    # This rollback runs DDL, because its admin cannot set session_replication_role.
    db.joined(xid := w.begin()).sql(DEBIT + "; DELETE FROM account WHERE id = 2")
    w.finish(xid, "rollback")
    db.root.sql("ALTER ROLE app SET treaty.strict = on; ALTER ROLE app SET treaty.reads = 'wait'")
    tables = "SELECT count(*) FROM pg_tables WHERE tablename ~ '^(undo_log|barrier)'"
    check_equal("Treaty's tables", db.root.sql(tables), "5")

    db.stop()
    done = w.tc.treaty("at", "uninstall", db.admin_dsn)
    check("the uninstall", done.returncode == 0, done)
    for statement in re.findall("ask a superuser to run: (.*)", done.stderr):  # the service role's settings
        db.root.sql(statement)
    for statement in manual("operate/install.md", "## Remove Treaty"):
        db.root.sql(statement.replace("ROLE shop", "ROLE app"))
    check_equal("the schema and the settings", schema(), before)
    check_equal("the role's settings", db.root.sql("SELECT rolconfig FROM pg_roles WHERE rolname = 'app'"), "")


main(globals())
