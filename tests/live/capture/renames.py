#!/usr/bin/env python3
"""A rename adds no lock against writers, and still no writer misses a global lock.

usage: renames.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import itertools
import os

from capture_world import Agent, Session, check, check_equal, main, until
from load import Link, Workers

SCHEMA = """CREATE SCHEMA club; SET search_path = club;
CREATE TYPE tier AS ENUM ('plain', 'gold'); CREATE TYPE address AS (town text); CREATE COLLATION bytes FROM "C";
CREATE TABLE member (id int PRIMARY KEY, visits int, tier tier, home address, login text COLLATE bytes UNIQUE);
CREATE TABLE card (id int PRIMARY KEY, member int REFERENCES member INITIALLY DEFERRED);
CREATE TABLE event (day int PRIMARY KEY) PARTITION BY RANGE (day); CREATE TABLE rest PARTITION OF event DEFAULT;
CREATE TABLE public.other (n int); INSERT INTO member VALUES (1, 0), (2, 0), (3, 0);
ALTER ROLE app SET search_path = club, guild, public"""
RENAME, RENAME_BACK = "ALTER SCHEMA club RENAME TO guild", "ALTER SCHEMA guild RENAME TO club"
VISIT = "UPDATE member SET visits = visits + 1 WHERE id = 1"
LOCKS_AGAINST_WRITERS = """SELECT DISTINCT relname, mode FROM pg_locks JOIN pg_class c ON c.oid = relation
    WHERE pid = pg_backend_pid() AND mode ~ '^(Share|ShareRowExclusive|Exclusive|AccessExclusive)Lock$' ORDER BY 1, 2"""
POLL = "SELECT treaty_at.wait_counts(0)"  # as an agent does each second
xids = map("tc:7090:{}".format, itertools.count(1))  # threads share it, which a generator forbids


def impatient(db):
    session = db.direct()
    session.sql("SET treaty.lock_wait = '1ms'; SET lock_timeout = '20s'")
    return session


class Branch:
    """An open local transaction of a new xid, without a coordinator."""

    def __init__(self, db, text, level="read committed"):
        self.db, self.xid, self.session = db, next(xids), impatient(db)
        self.seal = f"SELECT treaty_at.close_branch('{self.xid}', 100, 100, true)"
        self.session.sql(f"BEGIN ISOLATION LEVEL {level}; SELECT treaty_at.enter('{self.xid}'); {text}")

    def commits(self):
        self.session.sql(self.seal + "; COMMIT")
        return self

    def is_refused(self, *words):
        self.session.fails(self.seal, "40001", self.xid, *words)
        self.session.close()

    def undo(self):
        check_equal("dirty rows", self.db.root.sql(f"SELECT count(*) FROM treaty_at.undo('{self.xid}')"), "0")
        self.session.close()


def await_lock_wait(db):
    until("a session waits", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1")


def test_a_rename_takes_the_locks_of_a_database_without_capture(w):
    db = w.database(SCHEMA, serve=False)
    captured, twin = db.direct(), w.database(SCHEMA, install=False, serve=False).direct()

    def locks_more(text):
        rows = [session.sql(f"BEGIN; {text}; {LOCKS_AGAINST_WRITERS}; ROLLBACK") for session in (captured, twin)]
        return rows[0] != rows[1]

    for text in (
        RENAME,
        "ALTER TYPE tier RENAME VALUE 'gold' TO 'first'",
        "ALTER TYPE tier RENAME TO level",
        "ALTER TYPE address RENAME ATTRIBUTE town TO city",
        "ALTER TYPE address ADD ATTRIBUTE street text",
        "ALTER COLLATION bytes RENAME TO octets",
        "ALTER TABLE member RENAME TO person",
        "ALTER TABLE member RENAME id TO number",
        "ALTER TABLE member SET SCHEMA public",
        "ALTER TABLE event RENAME TO happening",
        "ALTER INDEX member_pkey RENAME TO member_key",
    ):
        check(text, not locks_more(text))


def test_no_row_becomes_undecided_while_a_writer_has_the_old_trigger(w):
    db = w.database(SCHEMA, serve=False, managed=True)
    job, later_job, gate = impatient(db), impatient(db), db.direct()
    pid = job.sql("SELECT pg_backend_pid()")
    gate.sql("SELECT pg_advisory_lock(1)")
    job.sql("BEGIN" + "; UPDATE member SET visits = 1 WHERE id = 2" * 2)
    slow = job.later("UPDATE member SET visits = 10 WHERE id = (SELECT 1 FROM pg_advisory_xact_lock(1)); COMMIT")
    await_lock_wait(db)
    impatient(db).sql(RENAME)
    for level in "read committed", "repeatable read":
        Branch(db, VISIT, level).is_refused("must end first", pid)
        db.root.sql(POLL)
    Branch(db, "INSERT INTO card VALUES (1, 3)").is_refused(pid)
    Branch(db, "INSERT INTO other VALUES (1); INSERT INTO event VALUES (1)").commits().undo()
    check("at check names the job", f"(pid {pid})" in w.tc.good("at", "check", db.dsn))

    later_job.sql("BEGIN; UPDATE member SET visits = 1 WHERE id = 3")
    gate.close()
    check_equal("the job", slow.result().error, None)
    holder = Branch(db, VISIT).commits()
    later_job.fails(VISIT, "40001", holder.xid)
    holder.undo()
    check_equal("the job's write", job.sql("SELECT visits FROM member WHERE id = 1"), "10")
    db.root.sql(POLL)
    check_equal("the pending renames", db.root.sql("TABLE treaty_at.renaming"), "")

    # The job's deferred check would look for the new parent under the old name.
    job.sql("BEGIN; INSERT INTO card VALUES (1, 9)")
    impatient(db).sql("ALTER TABLE member RENAME TO person")
    Branch(db, "INSERT INTO person VALUES (9)").is_refused(pid)
    job.fails("COMMIT", "23503")

    # No constraint links one table's partition to the other's.
    job.sql(
        "CREATE TABLE note (day int REFERENCES event) PARTITION BY LIST (day); CREATE TABLE notes PARTITION OF note DEFAULT"
    )
    writes = "INSERT INTO event VALUES (1)", "INSERT INTO note VALUES (NULL)"
    for (stale, later), text in zip(itertools.permutations(writes), (RENAME_BACK, RENAME), strict=True):
        job.sql("BEGIN; " + stale)
        impatient(db).sql(text)
        db.root.sql(POLL)
        Branch(db, later).is_refused(pid)
        job.sql("ROLLBACK")


def test_no_branch_commits_with_the_old_names(w):
    db = w.database(SCHEMA, serve=False)
    migrator, renames = impatient(db), itertools.cycle((RENAME, RENAME_BACK))
    for level, polls in itertools.product(("read committed", "repeatable read", "serializable"), (0, 2)):
        early = Branch(db, VISIT, level)
        migrator.sql("BEGIN; " + next(renames))
        impatient(db).sql("INSERT INTO card VALUES (1, 2); DELETE FROM card")
        Branch(db, "INSERT INTO event VALUES (1)", level).is_refused("is renaming")
        Branch(db, "INSERT INTO other VALUES (1)", level).commits().undo()
        migrator.sql("COMMIT")
        for _ in range(polls):
            db.root.sql(POLL)
        early.is_refused("this local transaction is" if level == "read committed" else "since the snapshot")
        Branch(db, VISIT, level).commits().undo()  # with no writer left, it needs no agent

    sealed = Branch(db, VISIT)
    sealed.session.sql(sealed.seal)
    renamed = migrator.later(RENAME)
    await_lock_wait(db)
    sealed.session.sql("COMMIT")
    check_equal("a rename beside a sealed branch", renamed.result().state, "40001")
    renamed = db.blocked(db.direct(), RENAME)
    sealed.undo()
    check_equal("a rename outlasts a rollback", renamed.result().error, None)


def test_a_branch_passes_unless_it_can_be_stale(w):
    db = w.database(SCHEMA, serve=False)
    migrator = impatient(db)
    branch = Branch(db, VISIT)
    migrator.sql(f"BEGIN; {RENAME}; ROLLBACK")
    branch.commits().undo()

    branch = Branch(db, "SELECT")
    migrator.sql("ALTER TABLE member RENAME login TO nick")  # the server locks the only table that has this name
    branch.session.sql(VISIT)
    branch.commits().undo()

    for rename in (
        lambda: migrator.sql(RENAME),
        lambda: w.tc.good("at", "drain", db.dsn, "--", w.pg_program("psql"), "-Xc", RENAME_BACK, db.dsn),
    ):
        rename()
        migrator.sql("BEGIN; UPDATE member SET visits = 1 WHERE id = 2")  # a backfill
        Branch(db, VISIT).commits().undo()
        migrator.sql("COMMIT")

    db.root.sql("CREATE ROLE bystander LOGIN")
    bystander, table = Session(w.dsn_of("bystander", db.name)), migrator.sql("SELECT 'member'::regclass::oid")
    bystander.sql(f"SELECT pg_advisory_lock({db.root.sql('SELECT treaty_at.rename_lock()')}, {table})")
    bystander.fails("DELETE FROM treaty_at.renaming", "42501")
    Branch(db, VISIT).commits().undo()


def test_renames_under_load_keep_the_books(w):
    db = w.database(SCHEMA)
    agent, workers, visits, sales = Agent(w, db), Workers(1), [], []

    def visit(link, rng):
        level = rng.choice(("read committed", "read committed", "repeatable read"))
        writes = (
            f"UPDATE member SET visits = visits + 1 WHERE id = (SELECT {n} FROM pg_sleep(0.01))" for n in (1, 2, 3)
        )
        answer = link.attempt(f"BEGIN ISOLATION LEVEL {level}; {rng.choice(list(writes))}; COMMIT")
        # PostgreSQL itself can miss a table while its schema is renamed.
        check("at worst a conflict", answer.state in (None, "40001", "42P01"), answer.error)
        link.attempt("ROLLBACK")
        return not answer.error

    def sell(link, rng):
        xid = w.begin()
        link.attempt(f"SET treaty_xid = '{xid}'")
        commits = visit(link, rng) and rng.random() < 0.5
        w.finish(xid, "commit" if commits else "rollback")
        sales.extend([1] * commits)

    for direct, proxied in [(Link(db.dsn), Link(db.proxied)) for _ in range(3)]:
        workers.add(lambda rng, link=direct: visits.append(visit(link, rng)))
        workers.add(lambda rng, link=proxied: sell(link, rng))
    migrator = db.direct()
    for text in (RENAME, RENAME_BACK) * int(os.environ.get("COUNT", "2")):
        workers.until(text, lambda text=text: not migrator.attempt(text).error)
        done = len(sales)
        workers.until("sales go on", lambda done=done: len(sales) > done + 3)
    workers.stop()
    check_equal("the visits", int(migrator.sql("SELECT sum(visits) FROM member")), sum(visits) + sum(sales))
    check_equal("the agent's exit status", agent.stop(), 0)
    db.stop()


main(globals())
