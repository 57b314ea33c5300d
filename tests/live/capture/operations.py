"""What operators do to a database under capture: dumps, failovers, publications, pg_repack,
PgBouncer and migration tools.

    operations.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME]…

The oracle is the application's rows as pg_dump prints them, before the writes or in a twin.
"""

import functools
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from capture_world import (
    NATIVE_OPTIONS,
    Database,
    Session,
    check,
    check_equal,
    main,
    output,
    until,
)
from fixture import Process, Treatyd, free_port
from proxy_world import Proxy, with_port

# The enum in a key has other oids in a restored copy.
TABLES = """
CREATE TYPE currency AS ENUM ('eur', 'usd');
CREATE TABLE account (id int PRIMARY KEY, email text UNIQUE, balance int NOT NULL);
CREATE TABLE entry (id serial PRIMARY KEY, account int NOT NULL REFERENCES account ON DELETE CASCADE, amount int);
CREATE TABLE rate (currency currency PRIMARY KEY, value numeric);
CREATE TABLE audit (note text);
CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  UPDATE public.account SET balance = balance + NEW.amount WHERE id = NEW.account;
  INSERT INTO public.audit VALUES ('booked on ' || NEW.account);
  RETURN NULL;
END $$;
CREATE TRIGGER book AFTER INSERT ON entry FOR EACH ROW EXECUTE FUNCTION book();
"""
SCHEMA = (
    TABLES
    + """
INSERT INTO account SELECT n, n || '@example.com', 100 FROM generate_series(1, 9) n;
INSERT INTO entry (account, amount) VALUES (1, 10), (2, 20);
INSERT INTO rate VALUES ('eur', 1), ('usd', 1.1);
"""
)
WORK = (
    "INSERT INTO entry (account, amount) VALUES (1, -30)",
    "DELETE FROM account WHERE id = 2",
    "INSERT INTO account VALUES (20, 'new@example.com', 0)",
    "UPDATE rate SET value = 2 WHERE currency = 'usd'",
)
# Each of these needs a row or a value that WORK holds.
CONFLICTS = (
    "UPDATE account SET balance = 0 WHERE id = 1",
    "INSERT INTO account VALUES (2, 'other@example.com', 0)",
    "INSERT INTO account VALUES (30, '2@example.com', 0)",
    "INSERT INTO entry (account, amount) VALUES (20, 0)",
    "DELETE FROM rate WHERE currency = 'usd'",
    "DELETE FROM audit",
    "TRUNCATE rate",
    "ALTER TABLE account DROP COLUMN email",
)
# The options of pg_dump, and those of pg_restore or None for psql.
DUMPS = {
    "plain": ((), None),
    "parallel": (("-Fc",), ("-j", "4")),
    "no owner": (("-Fc",), ("--no-owner", "-1")),
    "schema only": (("--schema-only",), None),
}
PSQL = ("psql", "-qXw", "-v", "ON_ERROR_STOP=1")


@functools.cache
def template(w):
    # No test loses power, and restores and restarts are much faster without fsync.
    w.root.sql("ALTER SYSTEM SET fsync = off")
    w.root.sql("SELECT pg_reload_conf()")
    db = w.database(SCHEMA, serve=False)
    db.root.close()
    return db.name


def shop(w, serve=True):
    """A new database with SCHEMA under capture. It is cloned, because an install waits for agents to notice it."""
    name = f"db{next(w.numbers)}"
    w.root.sql(f"CREATE DATABASE {name} OWNER app TEMPLATE {template(w)}")
    db = Database(w, name, "treaty")
    if serve:
        db.serve()
    return db


def rows(db):
    lines = output(
        db.w.pg_program("pg_dump"),
        "--data-only",
        "--inserts",
        "-n",
        "public",
        "-T",
        "undo_log*",
        db.w.dsn_of("treaty", db.name),
    ).splitlines()
    return sorted(line for line in lines if line.startswith("INSERT"))


def write(db, *statements, xid=None):
    """Commits each statement as a branch of its own, and returns the xid."""
    xid = xid or db.w.begin()
    session = db.joined(xid)
    for statement in statements:
        session.sql(statement)
    session.close()
    return xid


def debit(account):
    return f"UPDATE account SET balance = balance - 30 WHERE id = {account}"


def balance(db, account):
    return int(db.root.sql(f"SELECT balance FROM account WHERE id = {account}"))


def check_ready(db):
    said = db.w.tc.good("at", "check", db.dsn, "--strict")
    check("capture covers every table", "Capture (format" in said and "not covered" not in said, said)
    return said


def check_guarded(db, xid, statements=CONFLICTS):
    session = db.admin()
    session.sql("SET treaty.lock_wait = '10ms'")
    for level in ("READ COMMITTED", "REPEATABLE READ"):
        for statement in statements:
            session.sql(f"BEGIN ISOLATION LEVEL {level}")
            # DDL names any holder of its table.
            session.fails(statement, "40001", "global transaction" if statement.startswith("ALTER") else xid)
            session.sql("ROLLBACK")
    session.close()


def check_restored(db, before):
    check_equal(f"the rows of {db.name}", rows(db), before)
    check_equal(f"capture's rows in {db.name}", db.undecided(), 0)


def check_rollback(db, statements=WORK):
    before = rows(db)
    xid = write(db, *statements)
    check_guarded(db, xid, CONFLICTS[:3])
    db.w.finish(xid, "rollback")
    check_restored(db, before)


def commit(db, xid):
    db.w.finish(xid, "commit")
    until(
        f"{xid} releases its rows",
        lambda: db.root.sql(f"SELECT count(*) FROM treaty_at.change WHERE xid = '{xid}'") == "0",
    )


def await_status(w, xid, *statuses):
    """Retries phase two at once, because an agent defers it for some seconds on a server that is new to it."""

    def reached():
        if w.tc.status(xid) == "RollbackRetrying":
            w.tc.treaty("tx", "retry", xid, "--reason", "test", "--yes")
            time.sleep(0.3)
        return w.tc.status(xid) in statuses

    until(f"{xid} is one of {statuses}", reached)


def restart_server(w):
    w.stop_servers()
    w.start_servers()
    w.root = Session(w.dsn["postgresql"])


# ---- dumps ----


def restore(db, kind="plain"):
    """A copy in a new database, without a proxy."""
    w, (dump_options, restore_options) = db.w, DUMPS[kind]
    copy, path = w.database("", install=False, serve=False), f"{w.folder}/dump"
    output(w.pg_program("pg_dump"), *dump_options, "-f", path, db.admin_dsn)
    done = subprocess.run(
        [*PSQL, "-f", path, copy.admin_dsn]
        if restore_options is None
        else [w.pg_program("pg_restore"), *restore_options, "-d", copy.admin_dsn, path],
        capture_output=True,
        text=True,
        check=False,
    )
    check(f"the {kind} dump is restored without a warning", done.returncode == 0 and not done.stderr, done.stderr)
    if kind == "no owner":
        copy.root.sql(
            "GRANT ALL ON ALL TABLES IN SCHEMA public TO app; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO app"
        )
    return copy


def test_a_restored_dump_is_captured_and_can_be_migrated(w):
    db = shop(w)
    check_rollback(db)
    for kind in DUMPS:
        copy = restore(db, kind)
        if kind == "schema only":
            copy.root.sql(SCHEMA.removeprefix(TABLES))
        check_restored(copy, rows(db))
        check_ready(copy)
        copy.serve()
        check_rollback(copy)
        copy.root.sql(
            "ALTER TABLE account ADD nick text UNIQUE; ALTER TABLE audit RENAME TO trail;"
            "CREATE TABLE audit (note text); GRANT ALL ON audit TO app"
        )
        check_ready(copy)
        check_rollback(copy, (*WORK, "UPDATE account SET nick = 'n' || id", "DELETE FROM trail"))
        copy.stop()
    db.stop()


def test_a_granted_owner_can_still_dump(w):
    db = w.database("CREATE TABLE t (id int PRIMARY KEY)", serve=False)
    check("the dump", "COPY treaty_at.claim" in output(w.pg_program("pg_dump"), db.dsn))


def test_an_install_repairs_a_dump_without_privileges(w):
    usable = (
        "SELECT proname FROM pg_proc WHERE pronamespace = 'treaty_at'::regnamespace"
        " AND has_function_privilege('app', oid, 'EXECUTE') ORDER BY 1"
    )
    db, copy = shop(w, serve=False), w.database("", install=False, serve=False)
    output(*PSQL, copy.admin_dsn, input=output(w.pg_program("pg_dump"), "--no-privileges", db.admin_dsn) + "\n")
    for dsn in (copy.dsn, copy.admin_dsn):
        done = w.tc.treaty("at", "check", dsn)
        check("at check names the repair", "treaty at install" in done.stdout + done.stderr, done)
    copy.install()
    check_ready(copy)
    check_equal("the functions that the application may call", copy.root.sql(usable), db.root.sql(usable))


def test_restored_rows_stay_locked_until_the_sweep_applies_their_outcome(w):
    db = shop(w)
    kept = write(db, debit(5))
    expected = rows(db)
    undone = write(db, *WORK)
    empty = restore(db, "schema only")
    check_ready(empty)
    check_restored(empty, [])
    copies = [restore(db, kind) for kind in DUMPS if kind != "schema only"]
    for copy in copies:
        said = check_ready(copy)
        check("at check lists the holders", kept in said and undone in said, said)
        check_guarded(copy, undone)
        check_guarded(copy, kept, [debit(5)])
        copy.serve()
        own = write(copy, debit(6))
        w.finish(own, "rollback")
        check_equal("the copy's rows", rows(copy), rows(db))
    commit(db, kept)
    w.finish(undone, "rollback")
    for each in (db, *copies):
        until(f"the sweep of {each.name}", lambda each=each: each.undecided() == 0)
        check_restored(each, expected)
        each.root.sql("ALTER TABLE account ADD nick text")
        check_rollback(each)
        each.stop()


def await_orphans(treaty, *xids):
    """`treaty` runs a command against the coordinator."""
    until(f"status lists {xids}", lambda: all(xid in treaty("status").split() for xid in xids))
    check("status names the command", "treaty at resolve" in treaty("status"), treaty("status"))
    until("incidents has the orphans", lambda: "orphaned" in treaty("incidents"))


def test_the_sweep_ends_a_deleted_transaction_and_leaves_rows_joined_by_hand_to_an_operator(w):
    db = shop(w)
    deleted = [write(db, debit(1)), write(db, debit(2))]
    db.stop()
    for xid, decision in zip(deleted, ("rollback", "commit"), strict=True):
        for command in (decision, "pause", "delete"):
            w.tc.good("tx", command, xid, "--reason", "test", "--yes")
    # The last xid is one that the coordinator never issued.
    by_hand = [w.begin(), w.begin(), "127.0.0.1:7090:5"]
    for account, xid in enumerate(by_hand, 3):
        db.direct().sql(f"BEGIN; SELECT treaty_at.enter('{xid}'); {debit(account)}; COMMIT")
    for xid in by_hand[:2]:
        w.finish(xid, "commit")
    db.serve()
    await_orphans(w.tc.good, *by_hand)
    until("the sweep", lambda: set(db.root.sql("SELECT xid FROM treaty_at.change").split()) == set(by_hand))
    for account, xid in enumerate(by_hand, 3):
        check_guarded(db, xid, [debit(account)])
        w.tc.good("at", "resolve", db.dsn, xid, "--keep" if account % 2 else "--undo")
    check_equal("the balances", [balance(db, account) for account in range(1, 6)], [110, 90, 70, 100, 70])
    check_equal("capture's rows", db.undecided(), 0)
    db.stop()


def test_a_backup_between_two_local_transactions_leaves_orphans(w):
    def resolve(*options):
        return w.tc.treaty("at", "resolve", db.dsn, "--orphans", *options)

    def holders():
        return set(db.root.sql("SELECT xid FROM treaty_at.holders()").split())

    db = shop(w)
    # The coordinator has finished the first two at the restore, and still sends commands for the others.
    half, whole, pending_half, pending_whole = xids = [write(db, debit(account)) for account in (3, 4, 5, 6)]
    for xid in whole, pending_whole:
        write(db, f"INSERT INTO audit VALUES ('{xid}')", xid=xid)
    dump = output(w.pg_program("pg_dump"), db.admin_dsn)
    for xid in half, pending_half:
        write(db, f"INSERT INTO audit VALUES ('{xid}')", xid=xid)
    for xid in xids[:2]:
        commit(db, xid)
    db.stop()
    for xid in xids[2:]:
        w.tc.decide(xid, "commit")

    w.root.sql(f"DROP DATABASE {db.name} WITH (FORCE)")
    w.root.sql(f"CREATE DATABASE {db.name} OWNER app")
    output(*PSQL, db.admin_dsn, input=dump + "\n")
    db = Database(w, db.name, "treaty")
    done = resolve("--undo", "--yes")
    check("without an agent, no orphan is known", done.returncode == 5 and "no agent" in done.stderr, done)
    w.tc.kill()  # so the branches of the finished ones come from the archive
    w.tc.start()
    db.serve()
    active = write(db, debit(7))
    await_orphans(w.tc.good, half, pending_half)
    until("the complete ones are released", lambda: holders() == {half, pending_half, active})
    check("the log names the cause", "as after a restore" in db.proxy.log(), db.proxy.log())
    check_guarded(db, half, [debit(3)])

    for options in ("--undo",), (half, "--undo", "--yes"), ("--yes",):
        check_equal(f"the exit status of {options}", resolve(*options).returncode, 2)
    db.root.sql(f"BEGIN; SET LOCAL treaty.bypass = on; {debit(3)}; COMMIT")
    done = resolve("--undo", "--yes")
    check(
        "a dirty orphan does not stop the next",
        done.returncode == 6 and "1 of 2" in done.stdout and half in done.stderr,
        done,
    )
    check_equal("the holders", holders(), {half, active})
    check_equal(
        "the second run",
        json.loads(resolve("--undo", "--overwrite", "--yes", "--json").stdout),
        {"orphans": 1, "resolved": 1, "changes": 1, "other_holders": 1},
    )
    # Without a restore, a local transaction that failed after its registration is not missed.
    w.tc.api(
        f"transactions/{active}/branches",
        json.loads(
            (session := db.direct()).sql(
                f"BEGIN; SELECT treaty_at.join('{active}', seal => true); {debit(9)}; SELECT treaty_at.seal('{active}')"
            )
        ),
    )
    session.sql("ROLLBACK")
    commit(db, active)
    check_equal("the balances", [balance(db, account) for account in range(3, 8)], [100, 70, 100, 70, 70])
    check_equal("capture's rows", db.undecided(), 0)
    db.stop()


def test_a_resolve_against_the_later_outcome_hangs_the_transaction(w):
    db = shop(w)
    for account, (choice, decision) in enumerate(
        (("--keep", "commit"), ("--undo", "rollback"), ("--keep", "rollback"), ("--undo", "commit")), 3
    ):
        xid = write(db, debit(account))
        w.tc.good("at", "resolve", db.dsn, xid, choice)
        if (choice == "--keep") == (decision == "commit"):
            w.finish(xid, decision)
        else:
            w.tc.decide(xid, decision)
            until(
                f"{xid} ends or hangs",
                lambda xid=xid: xid not in w.tc.good("tx", "list").split() or w.tc.api("transactions/" + xid)["hung"],
            )
            shown = w.tc.good("tx", "show", xid)
            check(
                f"a {decision} after {choice} hangs, and says why",
                w.tc.api("transactions/" + xid).get("hung") and "treaty at resolve" in shown,
                shown,
            )
        check_equal("the balance", balance(db, account), 70 if choice == "--keep" else 100)
    db.stop()


def test_rename_releases_the_locks_of_a_copy_and_refuses_on_the_original(w):
    db = shop(w)
    before = rows(db)
    xid = write(db, *WORK)
    written, copy = rows(db), restore(db)
    done = w.tc.treaty("database", "rename", db.dsn)
    check("the original refuses", done.returncode == 5 and xid in done.stderr, done)
    check_guarded(db, xid)
    done = w.tc.treaty("database", "rename", copy.dsn)
    check(
        "the copy's undecided rows are mentioned", done.returncode == 0 and "keeps the rows of 1 " in done.stderr, done
    )
    check_restored(copy, written)
    copy.serve()
    w.finish(xid, "rollback")
    check_restored(db, before)
    w.finish(write(copy, debit(1)), "rollback")
    check_restored(copy, written)
    db.stop()
    copy.stop()


def test_a_mistaken_rename_after_a_restart_never_fakes_a_rollback(w):
    db = shop(w)
    before = rows(db)
    xid = write(db, *WORK)
    resource = w.tc.api("transactions/" + xid)["branches"][0]["resource"]
    db.stop()
    restart_server(w)
    renamed = w.tc.treaty("database", "rename", db.dsn).returncode == 0
    db.serve(*(("--resource", resource) if renamed else ()))
    w.tc.decide(xid, "rollback")
    await_status(w, xid, "Rollbacked", "RollbackFailed")
    if w.tc.status(xid) == "Rollbacked":
        check_equal("the rows of a transaction that is reported as rolled back", rows(db), before)
    db.stop()


def test_a_second_coordinator_respects_the_rows_of_the_first_and_lists_them_as_orphans(w):
    def serve_for_second(database):
        database.proxy = Proxy(w, (), [database.dsn])
        database.proxy.argv[database.proxy.argv.index(w.coordinator)] = second.address
        database.proxied = with_port(database.dsn, database.proxy.start().ports["postgresql"])

    def begin():
        return second.api("transactions", {"name": "second", "timeout_ms": 600000})["xid"]

    second = Treatyd(w.tc.treatyd, f"{w.folder}/second", "--coordinator=staging:7090").start().ready()
    db = shop(w)
    before = rows(db)
    held = write(db, *WORK)
    copy, shared = restore(db), Database(w, db.name, "treaty")
    for each in (copy, shared):
        serve_for_second(each)
        xid = begin()
        each.joined(xid).fails("BEGIN; SET LOCAL lock_timeout = '50ms'; " + WORK[0], "55P03", held)
        each.joined(xid).sql(debit(5))
        second.api(f"transactions/{xid}/rollback", {})
        until("the second coordinator's rollback", lambda xid=xid: second.status(xid) == "Rollbacked")
        check_equal("its own row", balance(each, 5), 100)
    shared.stop()
    await_orphans(second.cli, held)
    w.finish(held, "rollback")
    check_restored(db, before)

    check_guarded(copy, held)
    w.tc.good("at", "resolve", copy.dsn, held, "--undo")
    xid = write(copy, *WORK, xid=begin())
    second.api(f"transactions/{xid}/rollback", {})
    until("the second coordinator's rollback", lambda: second.status(xid) == "Rollbacked")
    check_restored(copy, before)
    db.stop()
    copy.stop()
    second.stop()


# ---- replication ----


def test_phase_two_waits_while_the_server_is_fenced(w):
    def fence(value):
        w.root.sql(f"ALTER SYSTEM SET default_transaction_read_only = {value}")
        w.root.sql("SELECT pg_reload_conf()")
        until("the server has reloaded", lambda: db.root.sql("SHOW default_transaction_read_only") == value)

    db = shop(w)
    kept, undone = write(db, debit(5)), write(db, debit(6))
    fence("on")
    held = db.undecided()
    for xid, decision in (kept, "commit"), (undone, "rollback"):
        w.request(f"/api/v1/transactions/{xid}/{decision}", {"wait_ms": 0})
        until(f"the {decision} waits", lambda xid=xid: "read-only" in w.tc.good("tx", "show", xid))
    check_equal("the fenced server's rows", (balance(db, 6), db.undecided()), (70, held))
    fence("off")
    await_status(w, undone, "Rollbacked")
    until("the locks are released", lambda: db.undecided() == 0)
    check_equal("the balances", (balance(db, 5), balance(db, 6)), (70, 100))
    db.stop()


def test_a_promoted_replica_guards_and_undoes_the_rows_that_it_has(w):
    def servers(command, *names):
        return output(w.source + "/scripts/servers", command, w.folder + "/servers", *names)

    def serve(db, dsn):
        db.proxy = w.proxy(databases=[dsn])
        db.proxied = with_port(db.dsn, db.proxy.ports["postgresql"])

    # One proxy has both servers in its DSN. The other is restarted with the replica's, which proves less.
    listed, moved = databases = [shop(w, serve=False) for _ in range(2)]
    replica_dsn = servers("replica").split()[1]
    replica, port = Session(replica_dsn), urlsplit(replica_dsn).port
    serve(listed, listed.dsn.replace(f"/{listed.name}", f",127.0.0.1:{port}/{listed.name}"))
    moved.serve()
    kept = {db: write(db, debit(5)) for db in databases}
    expected = rows(listed)
    single = {db: write(db, debit(6)) for db in databases}
    held = {db: write(db, *WORK) for db in databases}

    position = w.root.sql("SELECT pg_current_wal_lsn()")
    until("the replica has the rows", lambda: replica.sql(f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == "t")
    replica.sql("ALTER SYSTEM SET primary_conninfo = ''")
    replica.sql("SELECT pg_reload_conf()")
    until("the replica is cut off", lambda: w.root.sql("SELECT count(*) FROM pg_stat_replication") == "0")
    lost = {db: write(db, debit(7)) for db in databases}
    moved.stop()
    servers("kill", "postgresql")
    servers("promote")

    w.dsn["postgresql"] = replica_dsn
    for db in databases:
        db.dsn, db.admin_dsn = with_port(db.dsn, port), with_port(db.admin_dsn, port)
        db.root = db.admin()
        check_ready(db)
        check_guarded(db, held[db])
    moved.serve()
    for db in databases:
        commit(db, kept[db])
        w.finish(single[db], "rollback")
        w.finish(held[db], "rollback")
        check_restored(db, expected)

    for db in databases:
        w.tc.decide(lost[db], "rollback")
    await_status(w, lost[listed], "Rollbacked")
    until(
        "the lost branch gets an answer",
        lambda: (
            w.tc.status(lost[moved]) == "Rollbacked"
            or "not known to be its successor" in w.tc.good("tx", "show", lost[moved])
        ),
    )
    check("the lost branch waits for an operator", w.tc.status(lost[moved]) != "Rollbacked")
    w.tc.good("database", "adopt", moved.dsn)
    await_status(w, lost[moved], "Rollbacked")
    for db in databases:
        check_restored(db, expected)
        check_rollback(db)
        db.stop()


def enable_logical_replication(w):
    if w.root.sql("SHOW wal_level") != "logical":
        w.root.sql("ALTER SYSTEM SET wal_level = logical")
        restart_server(w)


def test_a_subscriber_sees_commits_and_rollbacks(w):
    enable_logical_replication(w)
    keyless = "ALTER TABLE audit REPLICA IDENTITY FULL;"
    db = w.database(SCHEMA + keyless)
    subscriber = w.database(TABLES + keyless, install=False, serve=False)
    db.root.sql("CREATE PUBLICATION shop FOR TABLE account, entry, rate, audit")
    check("no warning", "publication" not in check_ready(db))
    # In one cluster, CREATE SUBSCRIPTION would wait for itself while it creates the slot.
    db.root.sql("SELECT pg_create_logical_replication_slot('shop', 'pgoutput')")
    subscriber.root.sql(
        f"CREATE SUBSCRIPTION shop CONNECTION '{db.admin_dsn}' PUBLICATION shop WITH (create_slot = false)"
    )
    before = rows(db)
    until("the subscriber has the first copy", lambda: rows(subscriber) == before)
    for decision in ("rollback", "commit"):
        xid = write(db, *WORK)
        written = rows(db)
        until("the subscriber has the undecided rows", lambda written=written: rows(subscriber) == written)
        w.finish(xid, decision)
        db.root.sql("INSERT INTO audit VALUES ('later')")
        until("the subscriber has caught up", lambda: subscriber.root.sql("SELECT 1 FROM audit WHERE note = 'later'"))
        db.root.sql("DELETE FROM audit WHERE note = 'later'")
        expected = before if decision == "rollback" else written
        until(f"the subscriber has the {decision}", lambda expected=expected: rows(subscriber) == expected)
        check_equal("the publisher's rows", rows(db), expected)
    subscriber.root.sql("DROP SUBSCRIPTION shop")
    db.stop()


def test_a_publication_of_all_tables_works_with_consent(w):
    enable_logical_replication(w)
    schema = SCHEMA + "ALTER TABLE audit REPLICA IDENTITY FULL"
    first, later = w.database(schema, install=False, serve=False), w.database(schema)
    first.root.sql("CREATE PUBLICATION everything FOR ALL TABLES")
    done = w.tc.treaty("at", "install", first.admin_dsn)
    check("the install refuses", done.returncode != 0 and "--allow-publication" in done.stderr, done)
    check_equal("its schema", first.root.sql("SELECT to_regnamespace('treaty_at')"), "")
    first.install("--allow-publication")
    first.serve()

    later.install("--allow-publication")
    later.root.sql("CREATE PUBLICATION everything FOR ALL TABLES")
    for db in (first, later):
        said = check_ready(db)
        check("at check names it", "warning: the publication everything" in said, said)
        check_rollback(db)
        xid = write(db, *WORK)
        written = rows(db)
        commit(db, xid)
        check_restored(db, written)
        db.stop()


# ---- tools ----


def test_pg_repack_keeps_undecided_rows_and_the_rollbacks_that_run_meanwhile(w):
    def repack(db, *tables):
        return [
            w.pg_program("pg_repack"),
            "--no-kill-backend",
            "-h",
            "127.0.0.1",
            "-p",
            str(urlsplit(db.dsn).port),
            "-U",
            "treaty",
            "-d",
            db.name,
            *(f"--table={table}" for table in tables),
        ]

    def files(db):
        return set(
            db.root.sql("SELECT relfilenode FROM pg_class WHERE relname IN ('account', 'entry', 'rate')").split()
        )

    if os.environ.get("SERVERS_POSTGRESQL", "postgresql") != "postgresql":
        print("  skipped: pg_repack is installed only for the system's PostgreSQL")
        return
    # Without the replica role, a rollback disables triggers, and must spare that of pg_repack.
    for managed in (False, True):
        db = w.database(SCHEMA, managed=managed)
        db.root.sql("CREATE EXTENSION pg_repack")
        before, old_files = rows(db), files(db)
        output(*repack(db, "rate"))
        xid = write(db, *WORK)
        output(*repack(db))
        check("each table is rewritten", not files(db) & old_files)
        check_ready(db)
        check_guarded(db, xid)
        w.finish(xid, "rollback")
        check_restored(db, before)

        # pg_repack copies the table, and then applies its log until older transactions have ended.
        earlier, older, old_files = write(db, debit(5)), db.direct(), files(db)
        older.sql("BEGIN; SELECT 1")
        running = Process(repack(db, "account"), f"{w.folder}/repack.log").start()
        running.says("Waiting for")
        check_equal(
            "pg_repack's tables and their triggers",
            db.root.sql(
                "SELECT count(DISTINCT c.oid), count(g.oid) FROM pg_class c LEFT JOIN pg_trigger g ON g.tgrelid = c.oid"
                " WHERE c.relnamespace = 'repack'::regnamespace AND c.relkind = 'r'"
            ),
            "2|0",
        )
        w.tc.good("at", "check", db.dsn)
        w.finish(write(db, *WORK), "rollback")
        w.finish(earlier, "rollback")
        outlasting = write(db, *WORK)
        older.sql("COMMIT")
        check("pg_repack succeeds", running.process.wait(90) == 0 and files(db) != old_files, running.tail())
        check_guarded(db, outlasting)
        w.finish(outlasting, "rollback")
        check_restored(db, before)
        check_ready(db)
        db.stop()


def test_no_xid_leaks_through_pgbouncer_in_transaction_mode(w):
    def check_pool_is_clean():
        """Open transactions occupy every server connection of the pool."""
        clients = [Session(pooled) for _ in range(pool_size)]
        for client in clients:
            client.sql("BEGIN")
            check_equal(
                "a pooled connection's state",
                client.sql(
                    "SELECT concat(current_setting('treaty.xid', true), current_setting('treaty.branch', true)), count(*)"
                    " FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()"
                ),
                "|0",
            )
        for client in clients:
            client.sql(f"{debit(9)}; COMMIT")
            client.close()

    db, twin = shop(w, serve=False), w.database(SCHEMA, install=False, serve=False)
    port, pool_size, path = free_port(), 3, f"{w.folder}/pgbouncer.ini"
    with open(path, "w", encoding="ascii") as file:
        file.write(
            f"[databases]\n{db.name} = host=127.0.0.1 port={urlsplit(db.dsn).port} user=app\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
            f"pool_mode = transaction\ndefault_pool_size = {pool_size}\nserver_round_robin = 1\n"
            + ("user = postgres\n" if os.geteuid() == 0 else "")
        )
    pooler = Process(["pgbouncer", path], f"{w.folder}/pgbouncer.log").start().listening(port)
    pooled = with_port(db.dsn, port)
    db.proxy = w.proxy(databases=[pooled])
    db.proxied = with_port(db.dsn, db.proxy.ports["postgresql"])

    for decision in ("commit", "rollback"):
        statements = WORK if decision == "commit" else ("INSERT INTO entry (account, amount) VALUES (3, 5)", debit(4))
        xid = w.begin()
        joined = db.joined(xid)
        for text in (statements[0], "BEGIN", *statements[1:], "COMMIT", "BEGIN", debit(8), "ROLLBACK"):
            joined.sql(text)
        joined.fails("INSERT INTO account VALUES (1, '', 0)", "23505")
        check_pool_is_clean()
        db.joined("").sql(debit(9))
        for text in (*(statements if decision == "commit" else ()), *[debit(9)] * (pool_size + 1)):
            twin.root.sql(text)
        check_guarded(db, xid, [debit(1 if decision == "commit" else 4)])
        w.finish(xid, decision)
        until("the locks are released", lambda: db.undecided() == 0)
        check_restored(db, rows(twin))
    check_pool_is_clean()
    db.stop()
    pooler.kill()


def test_the_printed_script_installs_and_can_be_repeated(w):
    script = w.tc.good("at", "install", "--sql", "--grant", "app", "--service-role", "service", *NATIVE_OPTIONS)
    for options in (("-1",), ()):
        db = w.database(SCHEMA, install=False, serve=False)
        before = rows(db)
        output(*PSQL, *options, "-f", "-", db.admin_dsn, input=script)
        check_ready(db)
        db.serve()
        xid = write(db, *WORK)
        output(*PSQL, *options, "-f", "-", db.admin_dsn, input=script)
        check_ready(db)
        check_guarded(db, xid)
        w.finish(xid, "rollback")
        check_restored(db, before)
        check_rollback(db)
        db.stop()


def test_treaty_run_undoes_a_data_only_dump_that_fails_at_its_end(w):
    def run(text):
        with open(f"{w.folder}/load.sql", "w", encoding="utf-8") as file:
            file.write(text)
        return w.tc.treaty("run", "--database", db.dsn, "--coordinator", w.coordinator, "--", *PSQL, "-f", file.name)

    source = w.database(SCHEMA, install=False, serve=False)
    db, twin = w.database(TABLES, serve=False), w.database(TABLES, install=False, serve=False)
    script = output(w.pg_program("pg_dump"), "--data-only", source.dsn) + "\n"
    check("the dump uses COPY", "COPY public.account" in script, script)
    done = run(script + "SELECT 1 / (count(*) - 9) FROM public.account;\n")
    check("psql fails at the end", done.returncode == 3 and "division by zero" in done.stderr, done)
    check_restored(db, [])
    done = run(script)
    check("without the failure it commits", done.returncode == 0, done)
    output(*PSQL, twin.dsn, input=script)
    check_restored(db, rows(twin))


# These mostly wait, so they run beside the others on a server of their own. The last one ends that server.
apart = {
    test.__name__: test
    for test in (
        test_a_second_coordinator_respects_the_rows_of_the_first_and_lists_them_as_orphans,
        test_a_mistaken_rename_after_a_restart_never_fakes_a_rollback,
        test_a_promoted_replica_guards_and_undoes_the_rows_that_it_has,
    )
}
with ThreadPoolExecutor(1) as pool:
    beside = pool.submit(main, apart)
    main({name: test for name, test in globals().items() if name not in apart})
    beside.result()
