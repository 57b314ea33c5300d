#!/usr/bin/env python3
"""The short paths of the trigger, the release and the undo give the results of the full ones.

usage: short_paths.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import functools
import itertools
import json
import re
from pathlib import Path

from capture_world import Agent, Session, check, check_equal, main, until

ACCOUNT = "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 100), (2, 100);"
DEBIT = "UPDATE account SET balance = balance - 30"
AUDIT = """CREATE TABLE audit (n int); CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN IF NEW.balance = 100 THEN INSERT INTO audit VALUES (1); END IF; RETURN NEW; END';
    CREATE TRIGGER audit BEFORE UPDATE ON account FOR EACH ROW EXECUTE FUNCTION audit()"""
ENTRY = "CREATE TABLE entry (id int PRIMARY KEY, account int REFERENCES account ON DELETE CASCADE);"
OPEN = "INSERT INTO account VALUES (3, 0), (4, 0); INSERT INTO entry VALUES (1, 3), (2, 1)"
ADOPT = "INSERT INTO account VALUES (3, 0); UPDATE account SET parent = 3 WHERE id = 1"
EXTRAS = (
    "",
    "CREATE INDEX ON entry (account)",
    "ALTER TABLE entry ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY adds ON entry FOR INSERT WITH CHECK (true)",
    """CREATE FUNCTION keeps() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''append only''; END';
    CREATE TRIGGER keeps BEFORE DELETE ON entry EXECUTE FUNCTION keeps()""",
)
SETTINGS = "SELECT string_agg(name || setting, ',' ORDER BY name) FROM pg_settings WHERE name NOT LIKE 'plpgsql.%'"
xids = map("tc:7090:{}".format, itertools.count(1))  # threads share it, which a generator forbids


@functools.cache
def shared_database(w, managed):
    return w.database("SELECT", managed=managed, serve=False)


def prepare(w, schema, managed=False):
    db = shared_database(w, managed)
    session = db.direct()
    session.sql("DROP SCHEMA IF EXISTS app CASCADE; CREATE SCHEMA app; " + schema)
    return db, session


def hold(session, text):
    xid = next(xids)
    session.sql(f"SELECT treaty_at.enter('{xid}'); {text}; SELECT FROM treaty_at.close_branch('{xid}', 99, 99, true)")
    return xid


def test_only_rows_that_were_inserted_or_updated_once_take_the_short_undo(w):
    for managed, schema, write, afterwards, is_short in (
        (False, "", DEBIT, "", True),
        (False, AUDIT, DEBIT, "", True),
        (True, AUDIT, DEBIT, "", True),
        (
            False,
            """ALTER TABLE account ADD "{table}" float DEFAULT 0.1, ADD parent int REFERENCES account, ADD at timestamptz DEFAULT now(),
                   ADD twice int GENERATED ALWAYS AS (2 * balance) STORED""",
            DEBIT + ', "{table}" = 2',
            "",
            True,
        ),
        *((managed, ENTRY + more, f"{DEBIT}; {OPEN}", "", True) for managed in (False, True) for more in EXTRAS),
        (False, "ALTER TABLE account ADD parent int REFERENCES account", ADOPT, "", False),
        (False, "CREATE TABLE note (n int)", "INSERT INTO note VALUES (1), (2)", "", True),
        (False, ENTRY + EXTRAS[1], f"INSERT INTO entry VALUES (9, 1); {OPEN}", "", False),  # its cascade is recorded
        (
            False,
            "CREATE INDEX down ON account (id DESC); ALTER TABLE account CLUSTER ON down",
            "INSERT INTO account VALUES (3, 0)",
            "CLUSTER account",
            False,
        ),
        (False, ENTRY, f"{OPEN}; {DEBIT}", "", False),
        (False, "", "INSERT INTO account VALUES (3, 0); DELETE FROM account WHERE id = 1", "", False),
        (False, "", f"{DEBIT}; {DEBIT}", "", False),
        (False, "", DEBIT, "VACUUM FULL account", False),
        (
            False,
            "ALTER TABLE account ADD parent int DEFAULT 1 REFERENCES account",
            "UPDATE account SET parent = 2",
            "",
            False,
        ),
    ):
        db, service = prepare(w, ACCOUNT + schema, managed)
        before, xid = db.dump(), hold(service, write)
        service.sql(afterwards)
        agent = Session(w.dsn_of("treaty", db.name))
        agent.sql("SET track_functions = 'pl'")
        settings = agent.sql(SETTINGS)
        full = agent.sql(
            f"SELECT n FROM treaty_at.undo('{xid}'); SELECT calls FROM pg_stat_xact_user_functions WHERE funcname = 'restore'"
        )
        check_equal(f"the calls of restore() for {schema} and {write}", full, "" if is_short else "1")
        check_equal("the database", (db.dump(), db.undecided()), (before, 0))
        check_equal("the session's settings", agent.sql(SETTINGS), settings)
        agent.close()


def test_a_dirty_row_stops_the_undo_and_its_repair_checks_foreign_keys(w):
    db, service = prepare(w, ACCOUNT + "ALTER TABLE account ADD parent int REFERENCES account")
    xid = hold(service, DEBIT)
    # The row stays in its place, as if a write without the trigger had reused that.
    db.root.sql(f"UPDATE treaty_at.change SET new_image = '(2,71,)' WHERE xid = '{xid}' AND new_key = '(2)'")
    check_equal(
        "the dirty rows", db.root.sql(f"BEGIN; SELECT n, found FROM treaty_at.undo('{xid}') WHERE dirty"), "2|(2,70,)"
    )
    check_equal("the balances", db.root.sql("SELECT sum(balance) FROM app.account"), "140")
    db.root.fails(f"SELECT treaty_at.undo('{xid}', '{{2}}', ARRAY['(2,100,9)'])", "23000", "account_parent_fkey")
    db.root.sql(f"ROLLBACK; SELECT treaty_at.release('{xid}')")


def test_a_late_branch_that_blocks_its_rollback_is_told_so(w):
    db, service = prepare(w, ACCOUNT)
    before, xid = db.dump(), hold(service, DEBIT)
    service.sql(f"BEGIN; SELECT treaty_at.enter('{xid}'); {DEBIT}")
    agent = db.admin()
    undone = agent.later(f"SELECT n FROM treaty_at.undo('{xid}')")
    until("the rollback waits for the row", lambda: db.root.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
    service.fails(f"SELECT treaty_at.close_branch('{xid}', 10, 10, true)", "25000", xid, "is rolling back")
    service.sql("ROLLBACK")
    check_equal("the rollback and the database", (undone.result().error, db.dump()), (None, before))


def test_shifted_unique_values_come_back_under_a_restricting_key(w):
    """Of restore()'s methods, only `row by row` can do this."""
    db, service = prepare(
        w,
        """CREATE TABLE seat (id int PRIMARY KEY, pos int UNIQUE); INSERT INTO seat VALUES (1, 1), (2, 2), (3, 3);
        CREATE TABLE ticket (seat int REFERENCES seat ON DELETE RESTRICT); INSERT INTO ticket VALUES (1), (2), (3)""",
        managed=True,
    )
    before, xid = db.dump(), hold(service, ";".join(f"UPDATE seat SET pos = pos + 1 WHERE id = {n}" for n in (3, 2, 1)))
    db.root.sql(f"SELECT treaty_at.undo('{xid}')")
    check_equal("the database", db.dump(), before)


LARGE = """CREATE TABLE file (id int PRIMARY KEY, name text UNIQUE, body text, version int);
    CREATE TABLE copy (file int REFERENCES file ON UPDATE CASCADE ON DELETE CASCADE, body text);
    INSERT INTO file SELECT n, n, repeat('é' || n, 50000), 1 FROM generate_series(1, 2) n;
    INSERT INTO copy SELECT id, body FROM file, generate_series(1, 2)"""


def test_large_images_are_restored_from_their_digests(w):
    for managed in False, True:
        db, service = prepare(w, LARGE, managed)
        before = db.dump()
        for write in (
            "UPDATE file SET body = body || 'x'; UPDATE file SET body = body || 'y' WHERE id = 1",
            "INSERT INTO file SELECT 3, 3, body FROM file WHERE id = 1; DELETE FROM file WHERE id = 2",
            "UPDATE file SET id = id + 10; UPDATE copy SET body = upper(body)",
            "UPDATE file SET name = 'x' || name; UPDATE file SET name = 3 - id",
        ):
            xid = hold(service, write)
            check_equal(
                "whether the steps have only digests",
                db.root.sql(
                    f"SELECT max(length(concat(target, expected))) <= 130 FROM unnest(treaty_at.steps_of('{xid}'))"
                ),
                "t",
            )
            check_equal("the dirty rows", db.root.sql(f"SELECT n FROM treaty_at.undo('{xid}')"), "")
            check(f"the database is as before {write}", (db.dump(), db.undecided()) == (before, 0))


def test_an_operator_sees_large_images_in_full(w):
    db = w.database(LARGE, "--version-columns", "file.version", serve=False)
    row = "SELECT f::text FROM file f WHERE id = 1"
    old = db.root.sql(row)
    xid = hold(db.direct(), "UPDATE file SET body = body || 'x', version = 2")
    new = db.root.sql(row)
    db.root.sql("BEGIN; SET LOCAL treaty.bypass = on; UPDATE file SET body = body || 'y' WHERE id = 1; COMMIT")
    for query, images in (
        (f"SELECT target, expected FROM treaty_at.images('{xid}') WHERE target_key = '(1)'", [old, new]),
        (f"SELECT target, expected, found FROM treaty_at.undo('{xid}') WHERE dirty", [old, new, db.root.sql(row)]),
    ):
        check(query, db.root.sql(query).split("|") == images)
    check_equal("the dirty rows", db.root.sql(f"SELECT treaty_at.overrule('{xid}', false, true)"), "0")
    check_equal(
        "the rows",
        db.root.sql("SELECT id, body = repeat('é' || id, 50000), version FROM file ORDER BY id"),
        "1|t|3\n2|t|3",
    )


def test_an_image_ignores_the_settings_of_the_session(w):
    db, service = prepare(
        w, "CREATE TABLE event (id int PRIMARY KEY, at timestamptz); INSERT INTO event VALUES (1, '2020-01-02 03:04Z')"
    )
    for zone, style in ("UTC", "ISO, DMY"), ("Asia/Tokyo", "ISO"), ("UTC", "German"):
        writes = "UPDATE event SET at = NULL; INSERT INTO event VALUES (2, '2021-01-02 03:04Z')"
        xid = hold(service, f"SET TimeZone = '{zone}'; SET DateStyle = '{style}'; {writes}")
        check_equal(
            f"the images in {zone}, {style}",
            db.root.sql(f"SELECT coalesce(target, expected) FROM treaty_at.images('{xid}') ORDER BY 1"),
            '(1,"2020-01-02 03:04:00+00")\n(2,"2021-01-02 03:04:00+00")',
        )
        db.root.sql(f"SELECT treaty_at.undo('{xid}')")


def test_a_rollback_keeps_a_bounded_number_of_plans_and_trusts_no_name(w):
    db, service = prepare(w, ACCOUNT + "".join(f"CREATE TABLE t{n} (n int PRIMARY KEY);" for n in range(52)))
    agent, kept = db.admin(), "FROM pg_prepared_statements WHERE name ^@ 'treaty_at_revert_'"

    def undo_debit():
        agent.sql(f"SELECT treaty_at.undo('{hold(service, DEBIT)}')")
        check_equal("the balances", service.sql("SELECT sum(balance) FROM account"), "200")

    undo_debit()
    undo_debit()
    name, runs = agent.sql(f"SELECT name, generic_plans {kept}").split("|")
    check_equal("the runs of the one plan", runs, "2")
    agent.sql(f"DEALLOCATE {name}; PREPARE {name} (text, numeric, text) AS SELECT 2, NULL::tid, NULL::text")
    undo_debit()
    xid = hold(service, "; ".join(f"INSERT INTO t{n} VALUES (1)" for n in range(52)))
    agent.sql(f"SELECT treaty_at.undo('{xid}')")
    check_equal("the plans", agent.sql(f"SELECT count(*) {kept}"), "50")
    undo_debit()


def test_another_writer_keeps_each_former_row_once_and_waits_for_a_holder(w):
    db = w.database(ACCOUNT, serve=False)
    writer, former = Session(db.dsn), "SELECT string_agg(image, ' ' ORDER BY image) FROM treaty_at.former"
    writer.sql(DEBIT)
    check_equal("the former rows", db.root.sql(former), "(1,100) (2,100)")
    xid = hold(db.direct(), DEBIT + " WHERE id = 2")
    waiting = db.blocked(writer, DEBIT)
    db.root.sql(f"SELECT treaty_at.release('{xid}')")
    check_equal("the writer's error", waiting.result().error, None)
    check_equal("the former rows", db.root.sql(former), "(1,100) (1,70) (2,100) (2,40) (2,70)")


def test_only_phase_two_may_use_the_short_undo(w):
    w.root.sql("CREATE ROLE web LOGIN")
    db, service = prepare(w, ACCOUNT + "GRANT USAGE ON SCHEMA app TO web; GRANT ALL ON account TO web")
    web = Session(w.dsn_of("web", db.name))
    xid = hold(
        web,
        "SET search_path = app; SELECT set_config('treaty.branch', 'reverting ' || 'account'::regclass::oid, true);"
        + DEBIT
        + "; SELECT set_config('treaty.branch', 'deleting ' || 'account'::regclass::oid, true); DELETE FROM account",
    )
    for call in f"updates_of('{xid}', 'account')", f"release_many('{{{xid}}}')", "in_full('#')":
        web.fails("SELECT treaty_at." + call, "42501")
    db.root.sql(f"SELECT treaty_at.undo('{xid}')")
    check_equal("the balances", service.sql("SELECT sum(balance) FROM account"), "200")


def test_a_batch_of_commits_passes_a_slow_branch_and_an_overruled_one(w):
    db = w.database("CREATE TABLE t (n int PRIMARY KEY)", serve=False)
    db.root.sql(f"ALTER DATABASE {db.name} SET track_functions = 'pl'")
    db.proxy = Agent(w, db)
    service, slow = db.direct(), db.direct()
    numbers = itertools.count()

    def branch(session):
        xid = w.begin()
        session.sql(f"BEGIN; SELECT treaty_at.join('{xid}', true); INSERT INTO t VALUES ({next(numbers)})")
        w.tc.api(f"transactions/{xid}/branches", json.loads(session.sql(f"SELECT treaty_at.seal('{xid}')")))
        if session is service:
            session.sql("COMMIT")
        return xid

    for session in slow, service:
        usual, unusual = [branch(service) for _ in range(16)], branch(session)
        if session is service:
            db.root.sql(f"SELECT treaty_at.overrule('{unusual}', false, false)")
        db.root.sql("BEGIN; LOCK TABLE treaty_at.overruled")  # the commands pile up behind the busy workers
        for xid in [*usual[:12], unusual, *usual[12:]]:
            w.tc.api(f"transactions/{xid}/commit", {"wait_ms": 0})
        db.root.sql("COMMIT")
        until("the others are released", lambda usual=usual: all(w.tc.status(xid) == "Committed" for xid in usual))
        check("the unusual one is not", w.tc.status(unusual) != "Committed")
        slow.sql("COMMIT")
        outcome = "Committed" if session is slow else "CommitFailed"
        until(f"it is {outcome}", lambda unusual=unusual, outcome=outcome: w.tc.status(unusual) == outcome)
    check_equal("the rows and locks", (service.sql("SELECT count(*) FROM t"), db.undecided()), ("33", 0))
    db.stop()
    until(
        "a batch is counted",
        lambda: db.root.sql("SELECT calls FROM pg_stat_user_functions WHERE funcname = 'release_many'"),
    )


def test_the_rollback_of_new_rows_keeps_its_role_and_so_its_plans(w):
    db = w.database(
        """CREATE SEQUENCE as_replica MINVALUE 0; CREATE TABLE invoice (id int PRIMARY KEY); INSERT INTO invoice VALUES (0);
        CREATE TABLE line (id int PRIMARY KEY, invoice int REFERENCES invoice ON DELETE CASCADE,
          CHECK (setval('public.as_replica', (current_setting('session_replication_role') = 'replica')::int) >= 0));
        INSERT INTO line VALUES (0)"""
    )
    sale = "INSERT INTO invoice VALUES (1); INSERT INTO line VALUES (1); UPDATE line SET invoice = 1"
    for ddl, text, as_replica in (
        ("SELECT", sale, "1"),
        ("CREATE INDEX ON line (invoice)", sale, "0"),
        ("SELECT", f"{sale}; DELETE FROM invoice WHERE id = 0", "1"),
    ):
        db.root.sql(ddl)
        before, xid = db.dump(), w.begin()
        db.joined(xid).sql(text)
        w.finish(xid, "rollback")
        check_equal(f"the rows after {text}", db.dump(), before)
        check_equal(f"the role for {text}", db.root.sql("SELECT last_value FROM as_replica"), as_replica)
    db.stop()


def test_the_readme_shows_the_real_trigger_and_functions(w):
    db, readme = shared_database(w, False), Path(w.source, "capture/README.md").read_text()
    source = db.root.sql(ACCOUNT + "SELECT (treaty_at.trigger_function('account')).prosrc").split("\n", 1)[1]
    shown = re.sub(
        r"hash_record_extended\(ROW\(int8 \S+ (\S+)\), \S+ (& -2|\| 1)",
        lambda m: f"{'row' if '&' in m[2] else 'freed'}_lock({m[1]})",
        re.sub("-- Native: .*\n", "", source),
    )
    check("capture/README.md ends with this text", readme.endswith(shown + "\n```\n"), shown)
    functions = db.root.sql("SELECT proname FROM pg_proc WHERE pronamespace = 'treaty_at'::regnamespace").split()
    check_equal(
        "the functions that do not exist", set(re.findall(r"`(?!capture_)(\w+)\(\)`", readme)) - set(functions), set()
    )


def test_the_readme_shows_the_real_probe(w):
    db = shared_database(w, False)
    db.root.sql("CREATE TABLE cart (buyer int, item int); CREATE TABLE item (id int PRIMARY KEY, price int)")
    section = Path(w.source, "capture/README.md").read_text().split("## A generated probe")[1]
    statement, shown = section.split("`")[1], section.split("```")[1].removeprefix("sql")
    plan = db.root.sql(f"SET LOCAL enable_nestloop = off; EXPLAIN (VERBOSE, FORMAT JSON) {statement}")
    probe = db.root.sql(f"SELECT treaty_at.probe_sql($plan${plan}$plan$, '{{cart,item}}'::regclass[])")
    probe = re.sub(r"\d{5,}", lambda oid: ":" + db.root.sql(f"SELECT {oid[0]}::regclass"), probe)
    check_equal(
        "the probe", re.sub(r"(pg_catalog|treaty_at|public)\.", "", probe).split(), re.sub("--.*", "", shown).split()
    )


main(globals())
