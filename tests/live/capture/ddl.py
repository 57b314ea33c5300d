#!/usr/bin/env python3
"""DDL never leaves a rollback that hangs, and costs no more locks or work than it must.

usage: ddl.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

These sessions have no agent, and end their transactions in the database.
"""

import functools
import itertools
import re
import subprocess
from pathlib import Path

from capture_world import check, check_equal, main, output, until

DRAIN = "treaty at drain"
MEMBER = "CREATE TABLE member (id int PRIMARY KEY, email text, visits int); INSERT INTO member VALUES (1, 'one', 0), (2, 'two', 0)"
INDEX = "CREATE UNIQUE INDEX CONCURRENTLY by_email ON member (lower(email))"
FREE, TAKE = "UPDATE member SET email = 'uno' WHERE id = 1", "INSERT INTO member VALUES (3, 'ONE')"
xids = map("tc:7090:{}".format, itertools.count(1))  # threads share it, which a generator forbids


@functools.cache
def shared_database(w):
    return w.database("SELECT", serve=False)


def prepare(w, schema):
    """The database with only these tables, and a session of their owner."""
    db = shared_database(w)
    session = db.direct()
    session.sql("DROP SCHEMA IF EXISTS app CASCADE; CREATE SCHEMA app; " + schema)
    return db, session


def write(session, text, level="read committed"):
    """Leaves the local transaction open, and returns its xid."""
    xid = next(xids)
    session.sql(f"BEGIN ISOLATION LEVEL {level}; SELECT treaty_at.enter('{xid}'); {text}")
    return xid


def hold(session, text, level="read committed"):
    xid = write(session, text, level)
    session.sql("COMMIT")
    return xid


def undo(db, xid):
    check_equal(f"the dirty rows of {xid}", db.root.sql(f"SELECT count(*) FROM treaty_at.undo('{xid}')"), "0")


def impatient(db):
    session = db.direct()
    session.sql("SET treaty.lock_wait = '1ms'; SET lock_timeout = '20s'")
    return session


def await_lock_wait(db, future, waiters=1):
    until(
        "a session waits for a lock",
        lambda: future.done() or int(db.root.sql("SELECT count(*) FROM pg_locks WHERE NOT granted")) >= waiters,
    )
    check("its statement has not ended", not future.done(), future.done() and vars(future.result()))


def members(session):
    return session.sql("SELECT string_agg(email, ' ' ORDER BY id) FROM member")


def index_state(db):
    return db.root.sql("SELECT indisready, indisvalid FROM pg_index WHERE indexrelid = to_regclass('app.by_email')")


def test_ddl_waits_only_if_it_could_break_the_rollback(w):
    db, service = prepare(
        w,
        MEMBER
        + """;
        CREATE TYPE state AS ENUM ('new', 'paid'); CREATE DOMAIN amount AS int; CREATE TYPE item AS (s state[], n amount);
        CREATE TABLE bill (id int PRIMARY KEY, l item, member int REFERENCES member); INSERT INTO bill VALUES (1, ('{new}', -1), 1);
        CREATE TABLE event (day int PRIMARY KEY) PARTITION BY RANGE (day); CREATE TABLE rest PARTITION OF event DEFAULT;
        CREATE TABLE late PARTITION OF event FOR VALUES FROM (20) TO (30); CREATE TABLE loose (day int PRIMARY KEY);
        CREATE TABLE remark (day int REFERENCES event); INSERT INTO event VALUES (5), (25); INSERT INTO remark VALUES (25);
        INSERT INTO loose VALUES (99); CREATE TABLE base (n int); CREATE TABLE heir () INHERITS (base); INSERT INTO heir VALUES (NULL)""",
    )
    migrator, before = impatient(db), db.dump()
    for held, breaking, harmless in (
        (
            "DELETE FROM event WHERE day = 5",
            [
                "CREATE TABLE early PARTITION OF event FOR VALUES FROM (0) TO (10)",
                "ALTER TABLE event RENAME TO happening",
                "CREATE TABLE early (day int PRIMARY KEY); ALTER TABLE event ATTACH PARTITION early FOR VALUES FROM (0) TO (10)",
                "ALTER TABLE event DETACH PARTITION rest",
                "ALTER TABLE event ADD note text",
                "CREATE UNIQUE INDEX ON event (day DESC)",
            ],
            ["CREATE INDEX ON event (day)", "ALTER TABLE late ADD CHECK (day > 0)"],
        ),
        ("DELETE FROM loose", ["ALTER TABLE event ATTACH PARTITION loose FOR VALUES FROM (0) TO (5)"], []),
        (
            "DELETE FROM remark",
            ["ALTER TABLE event DETACH PARTITION late", "ALTER TABLE event RENAME day TO number"],
            [],
        ),
        ("DELETE FROM heir", ["ALTER TABLE base ALTER n SET NOT NULL"], ["ALTER TABLE base ALTER n SET DEFAULT 1"]),
        (
            "DELETE FROM bill",
            [
                "ALTER TYPE state RENAME VALUE 'new' TO 'draft'",
                "ALTER TYPE item ADD ATTRIBUTE note text",
                "ALTER TYPE item DROP ATTRIBUTE n",
                "ALTER DOMAIN amount ADD CHECK (VALUE > 0) NOT VALID",
                "ALTER SCHEMA app RENAME TO shop",
                "ALTER TABLE member RENAME TO person",
                "ALTER TABLE member RENAME id TO number",
                "ALTER TABLE bill DROP member",
                "DROP TYPE item CASCADE",
                "DROP TABLE bill",
            ],
            [
                "ALTER TYPE state ADD VALUE 'void'",
                "ALTER SCHEMA app OWNER TO app",
                "ALTER TABLE member ADD note text",
                "ALTER INDEX bill_pkey RENAME TO bill_key",
            ],
        ),
        (
            FREE,
            ["CREATE UNIQUE INDEX ON member (email)", "CREATE UNIQUE INDEX ON member (visits) WHERE email = 'one'"],
            ["CREATE UNIQUE INDEX ON member (id, visits)"],
        ),
    ):
        xid = hold(service, held)
        for text in breaking:
            migrator.fails(text, "40001", xid, DRAIN)
        for text in harmless:
            migrator.sql(f"BEGIN; {text}; ROLLBACK")
        undo(db, xid)
    check_equal("the database", db.dump(), before)


def test_a_unique_index_is_guarded_during_its_build_and_after_a_failure(w):
    for ending in "built", "cancelled":
        db, service = prepare(w, MEMBER)
        rival, report, builder = impatient(db), db.direct(), db.direct()
        for session in service, rival:
            session.sql("UPDATE member SET visits = 1")  # the trigger's plans are older than the index
        pid = builder.sql("SELECT pg_backend_pid()")
        report.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")  # the build waits for this snapshot
        build = builder.later(INDEX)
        until("the index is enforced", lambda db=db: index_state(db) == "t|f")
        if ending == "cancelled":
            db.root.sql(f"SELECT pg_cancel_backend({pid})")
            check_equal("the build", build.result().state, "57014")
        check("at check names the index", "app.by_email of app.member is invalid" in w.tc.good("at", "check", db.dsn))

        for level, session in ("read committed", service), ("repeatable read", db.direct()):
            xid = hold(session, FREE, level)
            rival.fails(TAKE, "40001", xid)
            rival.sql("INSERT INTO member VALUES (4, 'four'); DELETE FROM member WHERE id = 4")
            undo(db, xid)

        # The build outlasts a rollback, and ignores a holder of other columns.
        xid, other = hold(service, FREE), hold(service, "UPDATE member SET visits = 2 WHERE id = 2")
        report.sql("COMMIT")
        if ending == "built":
            until(
                "the build waits",
                lambda db=db, pid=pid: (
                    db.root.sql(f"SELECT wait_event FROM pg_stat_activity WHERE pid = {pid}") == "PgSleep"
                ),
            )
            later = hold(service, "INSERT INTO member VALUES (5, 'five'); DELETE FROM member WHERE id = 5")
            undo(db, xid)
            check_equal("the build", (build.result().error, index_state(db)), (None, "t|t"))
            rival.fails("INSERT INTO member VALUES (6, 'FIVE')", "40001", later)
            xid = later
        else:
            builder.sql("DROP INDEX CONCURRENTLY by_email")
            rival.sql(TAKE + "; DELETE FROM member WHERE id = 3")
        undo(db, xid)
        undo(db, other)
        check("at check is content", "by_email" not in w.tc.good("at", "check", db.dsn))
        check_equal("the rows", members(service), "one two")


def test_the_first_rollbacks_of_an_owner_run_beside_each_other_and_a_migration(w):
    db = w.database(MEMBER, serve=False)
    service, migrator, agent = db.direct(), db.direct(), db.admin()
    first, second = (hold(service, f"UPDATE member SET visits = 1 WHERE id = {n}") for n in (1, 2))
    agent.sql(f"BEGIN; SELECT treaty_at.undo('{first}')")
    rollback = db.admin().later(f"SELECT treaty_at.undo('{second}')")
    await_lock_wait(db, rollback)
    build = migrator.later(INDEX)
    await_lock_wait(db, build, waiters=2)
    agent.sql("COMMIT")
    check_equal("the errors", (rollback.result().error, build.result().error), (None, None))
    check_equal("the visits", service.sql("SELECT sum(visits) FROM member"), "0")


def test_a_rollback_that_restores_a_duplicate_defeats_the_index(w):
    for has_failed in False, True:
        db, service = prepare(w, MEMBER)
        xid = hold(service, FREE)
        service.sql(TAKE)
        builder = db.direct()
        if has_failed:
            builder.sql("SET lock_timeout = '300ms'")
            builder.fails(INDEX, "55P03", xid, DRAIN)
            undo(db, xid)
        else:
            build = db.blocked(builder, INDEX)
            undo(db, xid)
            check_equal("the build", build.result().state, "40001")
        check_equal("the rows and the index", (members(service), index_state(db)), ("one two ONE", ""))


def test_a_validation_blocks_no_writer_and_misses_no_restored_row(w):
    for rule in "CHECK (member < 9)", "FOREIGN KEY (member) REFERENCES member":
        db, service = prepare(
            w,
            MEMBER
            + f"""; CREATE TABLE card (id int PRIMARY KEY, member int); INSERT INTO card VALUES (1, 9), (2, 2);
                                               ALTER TABLE card ADD CONSTRAINT rule {rule} NOT VALID""",
        )
        migrator, validate, repair = (
            db.direct(),
            "ALTER TABLE card VALIDATE CONSTRAINT rule",
            "UPDATE card SET member = 1 WHERE id = 1",
        )
        xid = hold(service, repair)
        validation = db.blocked(migrator, validate)
        undo(db, xid)
        check_equal(f"the validation of {rule}", validation.result().state, "40001")

        service.sql(repair)
        xid = hold(service, "DELETE FROM card WHERE id = 2")
        service.sql("BEGIN; UPDATE card SET member = 2 WHERE id = 1")
        validation = db.blocked(migrator, validate)
        undo(db, xid)
        check_equal("the validation beside an open writer and a harmless rollback", validation.result(30).error, None)
        service.sql("COMMIT")


def test_an_old_row_passes_a_check_that_was_never_proven_for_it(w):
    rule = "CREATE OR REPLACE FUNCTION fits(int) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT $1 > {}';"
    nested = """CREATE FUNCTION lowest(int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN abs($1); END';
        CREATE OR REPLACE FUNCTION fits(int) RETURNS boolean RETURN $1 >= lowest(1)"""
    raising = """CREATE OR REPLACE FUNCTION fits(int) RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS
        $$ BEGIN IF $1 = -1 THEN RAISE 'too low'; END IF; RETURN $1 > 0; END $$"""
    for setup, migration in (
        (
            "",
            "ALTER DOMAIN amount ADD CONSTRAINT rule CHECK (VALUE > 0) NOT VALID; COMMENT ON CONSTRAINT rule ON DOMAIN amount IS 'why'",
        ),
        ("", "ALTER TABLE bill ADD CONSTRAINT rule CHECK (n > 0) NOT VALID"),
        ("", "ALTER TABLE bill ADD CONSTRAINT rule CHECK (6 / (n + 1) > 0) NOT VALID"),  # a division by zero
        ("ALTER TABLE bill ADD CONSTRAINT rule CHECK (fits(n))", raising),
        ("ALTER DOMAIN amount ADD CONSTRAINT rule CHECK (fits(VALUE))", rule.format(0)),
        ("ALTER TABLE bill ADD CONSTRAINT rule CHECK (fits(n))", rule.format(0)),
        # VOLATILE is the default.
        ("ALTER TABLE bill ADD CONSTRAINT rule CHECK (fits(n))", raising.replace("IMMUTABLE", "")),
        ("ALTER DOMAIN amount ADD CONSTRAINT rule CHECK (fits(VALUE))", rule.format(0).replace("IMMUTABLE", "")),
        ("ALTER TABLE bill ADD CONSTRAINT rule CHECK (fits(n))", nested),
    ):
        db, service = prepare(
            w,
            rule.format(-9)
            + """CREATE DOMAIN amount AS int; CREATE DOMAIN price AS amount;
            CREATE TABLE bill (id int PRIMARY KEY, n price) PARTITION BY HASH (id);
            CREATE TABLE part PARTITION OF bill FOR VALUES WITH (MODULUS 1, REMAINDER 0); INSERT INTO bill VALUES (1, -1);"""
            + setup,
        )
        xid = hold(service, "DELETE FROM bill")
        impatient(db).fails(migration, "40001", xid, DRAIN)
        undo(db, xid)
        service.sql(migration)
        db.root, service = db.admin(), db.direct()  # a session keeps the old body inlined in a domain's check
        before = None if setup else db.dump()
        for text in "UPDATE bill SET n = 5", "DELETE FROM bill":
            undo(db, hold(service, text))
            check_equal(f"the rows after {migration} and {text}", service.sql("TABLE bill"), "1|-1")
        service.fails("INSERT INTO bill VALUES (2, -2)", "23514", "rule")
        check_equal(
            "whether it is valid",
            service.sql("SELECT bool_or(convalidated) FROM pg_constraint WHERE conname = 'rule'"),
            "f",
        )
        if before:
            check_equal("the database", db.dump(), before)


def test_an_old_row_does_not_pass_a_check_that_counts_other_rows(w):
    for check_sql in "taken(room) < 1", "is_free(room)":
        db, service = prepare(
            w,
            f"""CREATE TABLE booking (id int PRIMARY KEY, room int);
            CREATE FUNCTION taken(int) RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM app.booking WHERE room = $1';
            CREATE FUNCTION is_free(int) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN app.TAKEN ($1) = 0; END';
            ALTER TABLE booking ADD CONSTRAINT rule CHECK ({check_sql}); INSERT INTO booking VALUES (1, 7)""",
        )
        xid = hold(service, "DELETE FROM booking")
        service.sql("SET treaty.reads = undecided; INSERT INTO booking VALUES (2, 7)")  # the extension would wait
        db.root.fails(f"SELECT treaty_at.undo('{xid}')", "23000", "nothing is undone", "rule")
        service.sql("DELETE FROM booking")
        undo(db, xid)
        check_equal(
            "the rows, and whether the check is valid",
            service.sql("SELECT booking.*, convalidated FROM booking, pg_constraint WHERE conname = 'rule'"),
            "1|7|t",
        )


def test_an_old_value_of_a_domain_stops_neither_an_index_nor_the_first_rollback(w):
    db = w.database(
        """CREATE DOMAIN code AS text; CREATE TABLE t (id int PRIMARY KEY, c code, n int); INSERT INTO t VALUES (1, 'x', 1);
                       ALTER DOMAIN code ADD CHECK (length(VALUE) > 2) NOT VALID""",
        serve=False,
    )
    xid = hold(db.direct(), "UPDATE t SET n = 2")
    build = db.blocked(db.direct(), "CREATE UNIQUE INDEX CONCURRENTLY ON t (id, n)")
    undo(db, xid)
    check_equal("the build and the row", (build.result().error, db.root.sql("TABLE t")), (None, "1|x|1"))


def test_ddl_visits_only_the_tables_that_it_affects(w):
    db, _ = prepare(
        w,
        MEMBER
        + """; CREATE SCHEMA tenant CREATE TABLE item (id int);
        CREATE TABLE event (day int PRIMARY KEY, member int REFERENCES member) PARTITION BY RANGE (day);"""
        + "".join(f"CREATE TABLE event{n} PARTITION OF event FOR VALUES FROM ({n}) TO ({n + 1});" for n in range(8)),
    )
    for text in (
        "ALTER TABLE app.event DETACH PARTITION app.event0",
        "ALTER TABLE app.event ATTACH PARTITION app.event0 FOR VALUES FROM (0) TO (1)",
        "CREATE TABLE app.rest PARTITION OF app.event DEFAULT",
        "ALTER SCHEMA tenant OWNER TO app",
        "ALTER SCHEMA tenant RENAME TO north",
    ):
        admin = db.admin()
        calls = admin.sql(
            f"SET track_functions = 'pl'; {text}; SELECT calls FROM pg_stat_xact_user_functions WHERE funcname = 'update_triggers'"
        )
        check(
            f"{text} visits the parent, one partition and, for each of two events, the referenced table",
            1 <= int(calls) <= 4,
            calls,
        )
        admin.close()


def test_the_filter_of_the_manual_copies_a_schema_and_restores_a_table(w):
    db, service = prepare(
        w,
        MEMBER
        + "; CREATE TABLE event (day int) PARTITION BY RANGE (day); CREATE TABLE rest PARTITION OF event DEFAULT",
    )
    command = re.search(r"^sed .*treaty_.*$", Path(w.source, "docs/operate/migrations.md").read_text(), re.MULTILINE)[0]

    def load(script, dsn):
        filtered = subprocess.run(
            ["sh", "-c", command], input=script, capture_output=True, text=True, check=True
        ).stdout
        subprocess.run(
            [w.pg_program("psql"), "-Xq1", "-v", "ON_ERROR_STOP=1", "-f", "-", dsn],
            input=filtered,
            text=True,
            stdout=subprocess.DEVNULL,
            check=True,
        )

    script, archive = output(w.pg_program("pg_dump"), "-n", "app", db.dsn), f"{w.folder}/member.dump"
    load(script.replace("SCHEMA app", "SCHEMA south").replace("app.", "south."), db.dsn)
    load(script, w.database("SELECT", install=False, serve=False).dsn)
    output(w.pg_program("pg_dump"), "-Fc", "-t", "app.member", "-f", archive, db.dsn)
    service.sql("DELETE FROM member")
    load(output(w.pg_program("pg_restore"), "--clean", "--if-exists", "-f", "-", archive), db.dsn)

    xid = hold(service, "DELETE FROM member; DELETE FROM south.member; INSERT INTO south.event VALUES (1)")
    undo(db, xid)
    check_equal(
        "the rows",
        service.sql(
            "SELECT (SELECT count(*) FROM member), (SELECT count(*) FROM south.member), count(*) FROM south.event"
        ),
        "2|2|0",
    )


def test_a_rollback_under_forced_row_security_passes_a_dump_and_its_readers(w):
    db, service = prepare(
        w,
        MEMBER
        + """; ALTER TABLE member ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
                                          CREATE POLICY own ON member USING (id = current_setting('app.member')::int)""",
    )
    service.sql("SET app.member = 1")
    xid, dump, agent = hold(service, FREE), db.admin(), db.admin()
    dump.sql("BEGIN; LOCK TABLE app.member IN ACCESS SHARE MODE")
    agent.sql(f"SET lock_timeout = '5s'; BEGIN; SELECT treaty_at.undo('{xid}')")
    service.sql("SET lock_timeout = '5s'")
    check_equal("a reader during the rollback", members(service), "uno")
    agent.sql("COMMIT")
    dump.sql("COMMIT")
    check_equal("the policy still applies", members(service), "one")


main(globals())
