#!/usr/bin/env python3
"""`treaty at install` upgrades each released installation, whoever runs it, and no install replaces newer functions.

usage: upgrade.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

It reads the releases' scripts from the clone's history.
"""

import itertools
import json
import lzma
import os
import re
import subprocess
from pathlib import Path

from capture_world import NATIVE_OPTIONS, OFFSET, Agent, check, check_equal, main, output, until
from load import Link, Workers
from releases import LAST_VERSION, RELEASES, capture_script

TURN_ON = "SELECT count(treaty_at.enrol(rel)) FROM treaty_at.coverage(); SELECT treaty_at.switch('on')"
GRANT = "GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO app"
WAITS = "SELECT treaty_at.waits_by_default(true)"
SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(1, 5), 100;
CREATE TABLE entry (id serial PRIMARY KEY, account int REFERENCES account)"""
FUNCTIONS = "SELECT md5(string_agg(prosrc, '' ORDER BY oid)) FROM pg_proc WHERE pronamespace = 'treaty_at'::regnamespace AND proname !~ '^run_as'"


def warnings(w, db):
    return [
        found["what"]
        for found in json.loads(w.tc.good("at", "check", db.dsn, "--json", "--strict"))["capture"]["warnings"]
        if found.get("code") != "no_agent"
    ]


def check_is_too_old(w, db):
    said = w.tc.treaty("at", "check", db.dsn)
    check("at check fails with the remedy", said.returncode == 9 and "clients refuse the database" in said.stdout, said)


def test_a_dump_of_each_release_keeps_its_undecided_rows(w):
    upgrade_dump(w, "capture_0_5_0.sql.xz", version=1)
    upgrade_dump(w, "capture_0_6_0.sql.xz", version=2)


def upgrade_dump(w, fixture, version):
    db = w.database("SELECT", install=False, serve=False)
    subprocess.run(
        [w.pg_program("psql"), "-qX", "-v", "ON_ERROR_STOP=1", db.admin_dsn],
        check=True,
        stdout=subprocess.DEVNULL,
        input=lzma.decompress(Path(w.source, "tests/fakes", fixture).read_bytes()),
    )
    check_is_too_old(w, db)
    drain = w.tc.treaty("at", "drain", db.dsn, "--timeout", "1ms", "--", "true")
    check("a drain", ("too old" if version == 1 else "old:7090:1") in drain.stderr, drain)
    check("the install says what it did", f"upgraded from version {version}" in db.install("--wait", "1s"))
    check_equal("the warnings", warnings(w, db), [])

    rival = db.direct()
    rival.sql("SET treaty.lock_wait = '1ms'")
    for text, holder in (
        ("UPDATE account SET balance = 0 WHERE id = 1", 1),
        ("INSERT INTO account VALUES (30, 'user1')", 1),
        ("DELETE FROM account WHERE id = 2", 1),
        ("DELETE FROM log", 1),
        ("INSERT INTO card VALUES (2, 20)", 2),
        ("SELECT FROM account WHERE id = 1 FOR UPDATE; SELECT treaty_at.wait_for_locked_rows()", 1),
        ("INSERT INTO account VALUES (30, 'kept') ON CONFLICT DO NOTHING", 2),
        ("INSERT INTO event VALUES (1, 1) ON CONFLICT DO NOTHING", 1),
    ):
        rival.fails("SELECT treaty_at.enter('new:7090:1'); " + text, "40001", f"old:7090:{holder}")
    for xid, how in ("old:7090:1", "--undo"), ("old:7090:2", "--keep"):
        w.tc.good("at", "resolve", db.dsn, xid, how)
    check_equal(
        "the rows",
        db.root.sql(
            "SELECT (SELECT a FROM account a WHERE id = 1), (SELECT a FROM account a WHERE id = 20),"
            " (SELECT c FROM card c), (SELECT count(*) FROM log), (SELECT count(*) FROM event)"
        ),
        "(1,user1,100)|(20,kept,5)|(1,2)|0|0",
    )
    check_equal("what capture has left", db.undecided(), 0)
    output(w.pg_program("pg_dump"), db.dsn)  # the earlier grant still suffices


def test_the_vacuum_metrics_need_no_upgrade(w):
    db = w.database(SCHEMA, install=False, serve=False)
    db.root.sql(capture_script("0.7.0") + TURN_ON)
    db.root.sql(GRANT)
    agent = Agent(w, db)
    until("a size", lambda: agent.metric("treaty_proxy_table_bytes", table="treaty_at.change"))
    check("an age", "oldest_snapshot_age_transactions{" in agent.get("/metrics")[1])
    check_is_too_old(w, db)
    agent.stop()


def test_an_agent_finishes_the_branches_of_each_release(w):
    databases = [w.database(SCHEMA, install=False, serve=False) for _ in RELEASES]
    for db, release in zip(databases, RELEASES, strict=True):
        db.root.sql(capture_script(release) + TURN_ON + "; " + GRANT)
    agent = Agent(w, *databases)
    for decision, balances in ("rollback", "500"), ("commit", "470"):
        xid = w.begin()
        for db in databases:
            body = db.root.sql(f"BEGIN; SELECT treaty_at.join('{xid}')")
            w.tc.api(f"transactions/{xid}/branches", json.loads(body))
            db.root.sql("UPDATE account SET balance = 70 WHERE id = 1; COMMIT")
        w.finish(xid, decision)
        for db, release in zip(databases, RELEASES, strict=True):
            until(f"{release} has no row left", lambda db=db: db.undecided() == 0)
            check_equal(f"the balances of {release}", db.root.sql("SELECT sum(balance) FROM account"), balances)
    check_equal("the agent's exit status", agent.stop(), 0)


def test_an_upgrade_makes_reads_wait_unless_they_were_turned_off(w):
    """A release's bare install ran its script and TURN_ON, and only --no-wait-reads called set_wait_reads(false)."""
    cases = [("0.5.0", "", "t"), ("0.9.0", "", "t"), ("0.9.0", "; SELECT treaty_at.set_wait_reads(false)", "f")]
    for release, choice, waits in cases:
        db = w.database(SCHEMA, install=False, serve=False)
        db.root.sql(capture_script(release) + TURN_ON + choice)
        said = w.tc.good("at", "install", db.admin_dsn)
        check_equal(f"whether reads wait after {release}{choice}", db.root.sql(WAITS), waits)
        check_equal("whether it asks for a restart", "Restart the services" in said, waits == "t")


def test_an_upgrade_changes_nothing_until_each_refusal_is_answered(w):
    schema = """CREATE TABLE outbox (id int PRIMARY KEY); CREATE TABLE river_job (id int PRIMARY KEY);
        CREATE TABLE cart (id int PRIMARY KEY, version int); CREATE TABLE terms (LIKE cart INCLUDING ALL);
        CREATE FUNCTION ring() RETURNS void LANGUAGE sql AS 'NOTIFY news'"""
    db = w.database(schema, install=False, serve=False)
    db.root.sql(capture_script("0.9.0") + TURN_ON + "; " + GRANT)
    check_is_too_old(w, db)
    before, holder = db.root.sql(FUNCTIONS), "old:7090:1"
    db.root.sql(f"BEGIN; SELECT treaty_at.enter('{holder}'); INSERT INTO outbox VALUES (1); COMMIT")
    answers = []
    for answer, unanswered in (
        ((), ["cart.version", "outbox", "ring", "river_job", "terms.version"]),
        (("--version-columns=cart.version", "--data-columns=terms.version"), ["outbox", "ring", "river_job"]),
        (("--safe-tables=outbox", "--safe-functions=ring"), ["river_job"]),
    ):
        answers += answer
        said = w.tc.treaty("at", "install", db.admin_dsn, *answers)
        check("the exit status", said.returncode == 5 and "--accept-refusals" in said.stderr, said)
        check_equal("the list", sorted(re.findall(r"add (\S+) to --", said.stderr)), unanswered)
        check_equal("the functions", db.root.sql(FUNCTIONS), before)
    db.install(*answers, "--accept-refusals", "--wait", "1s")
    db.install()
    check_equal("the undecided row", db.root.sql("SELECT DISTINCT xid FROM treaty_at.change"), holder)
    session = db.direct()
    session.sql("BEGIN; SELECT treaty_at.enter('new:7090:1'); INSERT INTO outbox VALUES (2)")
    session.fails("INSERT INTO river_job VALUES (1)", "0A000", "--safe-tables")


def test_a_join_that_is_under_way_survives_the_upgrade(w):
    """It goes on with the old body of enter(), whose callees must stay open to every role."""
    db = w.database(SCHEMA, install=False, serve=False)
    db.root.sql(capture_script(LAST_VERSION) + TURN_ON)
    old_enter = db.root.sql("SELECT pg_get_functiondef('treaty_at.enter'::regproc)")
    w.tc.good("at", "install", db.admin_dsn)
    db.root.sql(old_enter)
    db.direct().sql("SELECT treaty_at.enter('tc:7090:1')")


def test_a_busy_database_is_upgraded(w):
    upgrade_under_load(w, had_wait_reads=True)


def test_a_busy_database_gets_reads_that_wait(w):
    """The proxy can learn that from a refused join."""
    upgrade_under_load(w, had_wait_reads=False)


def upgrade_under_load(w, had_wait_reads):
    db = w.database(SCHEMA, install=False, serve=False)
    db.root.sql(f"{capture_script(LAST_VERSION)}{TURN_ON}; {GRANT}")
    db.root.sql(f"SELECT treaty_at.set_wait_reads({had_wait_reads})")
    db.serve()
    holder, reader = w.begin(), db.joined(w.begin())
    db.joined(holder).sql("UPDATE account SET balance = 1000 WHERE id = 5")
    read = "SELECT balance FROM account WHERE id = 5"
    if not had_wait_reads:
        check_equal("with the old functions, a read is as it was", [reader.sql(read) for _ in range(2)], ["1000"] * 2)

    workers, committed = Workers(1), []

    def buy(link, rng):
        xid, account = w.begin(), rng.randint(1, 2)
        link.attempt(f"SET treaty_xid = '{xid}'")
        answer = link.attempt(
            f"BEGIN; INSERT INTO entry (account) VALUES ({account});"
            f" UPDATE account SET balance = balance - 1 WHERE id = {account}; COMMIT"
        )
        is_unaware = not had_wait_reads and answer.state == "0A000" and "has turned that on" in answer.error["M"]
        check("at worst a conflict", is_unaware or answer.state in (None, "40001", "40P01"), answer.error)
        link.attempt("ROLLBACK")
        commits = not answer.error and rng.random() < 0.8
        w.finish(xid, "commit" if commits else "rollback")
        committed.extend([xid] * commits)

    for link in [Link(db.proxied) for _ in range(6)]:
        workers.add(lambda rng, link=link: buy(link, rng))
    workers.until("purchases before the upgrade", lambda: len(committed) > 15)
    w.tc.good("at", "install", db.admin_dsn, "--wait", "80s", "--wait-reads", *NATIVE_OPTIONS)
    done = len(committed)
    workers.until("purchases after the upgrade", lambda: len(committed) > done + 15)
    workers.stop()

    check_equal("the warnings", warnings(w, db), [])
    check_equal("the agent's warnings", db.proxy.log().count("functions are outdated"), 1)
    waiting = reader.later(read)
    until("the read waits now", lambda: waiting.done() or "\ntreaty_lock_waiters 1\n" in w.request("/metrics"))
    w.finish(holder, "rollback")
    check_equal("the read", waiting.result().rows, "100")
    check_equal(
        "the books",
        db.root.sql("SELECT (SELECT count(*) FROM entry), 500 - sum(balance) FROM account"),
        f"{len(committed)}|{len(committed)}",
    )
    db.stop()


def test_locks_and_images_equal_those_of_each_release(w):
    schema = """CREATE TYPE state AS ENUM ('new'); CREATE TABLE log (n numeric, doc json, at timestamptz);
        CREATE TABLE parent (z bigint, a text COLLATE "C", s state UNIQUE, n numeric UNIQUE, PRIMARY KEY (z, a));
        CREATE UNIQUE INDEX ON parent (lower(a)) WHERE z > 0;
        CREATE TABLE child (id int PRIMARY KEY, x int, y varchar, n int REFERENCES parent (n), at timestamptz,
                            twice int GENERATED ALWAYS AS (2 * id) STORED, FOREIGN KEY (x, y) REFERENCES parent) PARTITION BY LIST (id);
        CREATE TABLE part PARTITION OF child DEFAULT"""
    writes = """SET TimeZone = UTC; SELECT FROM treaty_at.enter('tc:7090:1');
        INSERT INTO parent VALUES (1, 'A', 'new', 2); INSERT INTO child VALUES (1, 1, 'A', 2); INSERT INTO log VALUES (1.0, '{}');
        UPDATE child SET at = '2020-01-02'; UPDATE log SET at = '2020-01-02'; DELETE FROM child; DELETE FROM parent; DELETE FROM log;
        SELECT rel::text, lock, old_key, new_key, old_image, new_image FROM treaty_at.change ORDER BY 1, 2, 3, 4, 5, 6"""
    changes = w.database(schema, serve=False).root.sql(writes)
    for release in RELEASES:
        old = w.database(schema, install=False, serve=False)
        old.root.sql(capture_script(release) + TURN_ON)
        check_equal(f"the changes of {release}", changes, old.root.sql(writes))


class Installation:
    """A release's capture with an undecided row, and the roles that might upgrade it."""

    def __init__(self, w, release, kind):
        self.w, self.db = w, w.database(SCHEMA, install=False, serve=False)
        self.roles = {who: f"{self.db.name}_{who}" for who in ("admin", "member", "superuser", "stranger")}
        self.db.root.sql(
            "CREATE ROLE {admin} LOGIN SUPERUSER IN ROLE app; CREATE ROLE {member} LOGIN IN ROLE {admin};"
            "CREATE ROLE {superuser} LOGIN SUPERUSER; CREATE ROLE {stranger} LOGIN IN ROLE app".format(**self.roles)
        )
        self.sql("admin", capture_script(release) + TURN_ON)
        self.db.root.sql(f"ALTER ROLE {self.roles['admin']} {kind}")
        self.sql("stranger", "SELECT treaty_at.enter('tc:7090:1'); UPDATE account SET balance = 70 WHERE id = 1")

    def sql(self, who, text):
        self.db.root.sql(f"SET LOCAL ROLE {self.roles[who]}; {text}")

    def run(self, who, command, *options):
        return self.w.tc.treaty("at", command, self.w.dsn_of(self.roles[who], self.db.name), *options)

    def refuses(self, who, *words):
        before = self.db.root.sql(FUNCTIONS)
        done = self.run(who, "install")
        check("the refusal", done.returncode != 0 and all(word in done.stderr for word in words), done)
        check_equal("the functions", self.db.root.sql(FUNCTIONS), before)

    def upgrade(self, who):
        done = self.run(who, "install", "--grant", "app")
        check(f"the install by the {who}", done.returncode == 0 and "warning" not in done.stdout, done)
        owners = """SELECT proowner::regrole FROM pg_proc WHERE pronamespace = 'treaty_at'::regnamespace
            UNION SELECT relowner::regrole FROM pg_class WHERE relnamespace = 'treaty_at'::regnamespace"""
        check_equal("the owners", self.db.root.sql(owners), self.roles["admin"])
        self.sql("stranger", "UPDATE account SET balance = 5 WHERE id = 2; ALTER TABLE entry ADD note text")
        self.sql("stranger", "SELECT treaty_at.enter('tc:7090:1'); INSERT INTO account VALUES (9, 9)")
        self.db.root.fails(
            "SET treaty.lock_wait = '1ms'; SELECT treaty_at.enter('tc:7090:2'); INSERT INTO account VALUES (9) ON CONFLICT DO NOTHING",
            "40001",
        )
        self.sql("stranger", "SELECT treaty_at.undo('tc:7090:1')")
        check_equal("the balances", self.db.root.sql("SELECT sum(balance) FROM account"), "405")
        self.db.root.close()


def test_any_admin_upgrades_and_the_first_one_stays_the_owner(w):
    """SHORT=1 tries each kind of admin on one release."""
    admins = list(itertools.product(("SUPERUSER", "NOSUPERUSER"), ("admin", "member", "superuser")))
    short = zip(itertools.islice(itertools.cycle(RELEASES), OFFSET, None), admins, strict=False)
    for release, (kind, who) in short if os.environ.get("SHORT") else itertools.product(RELEASES, admins):
        installation = Installation(w, release, kind)
        installation.refuses("stranger", "belongs to the role " + installation.roles["admin"])
        installation.upgrade(who)


def test_a_repeat_repairs_what_a_second_admin_did_with_0_6_0(w):
    for culprit, who in ("member", "member"), ("member", "superuser"), ("superuser", "admin"):
        installation = Installation(w, "0.5.0", "NOSUPERUSER")
        installation.sql(culprit, capture_script("0.6.0"))
        installation.sql(culprit, "SELECT treaty_at.update_triggers(rel, true) FROM treaty_at.tables() rel")
        installation.db.root.fails("UPDATE account SET balance = 5 WHERE id = 2", "42501")
        check("the remedy", "treaty at install" in installation.run("admin", "uninstall").stderr)
        installation.upgrade(who)
        done = installation.run("admin", "uninstall")
        check("the first admin's uninstall", done.returncode == 0, done)


def test_a_dump_from_before_the_upgrade_replaces_the_images(w):
    installation = Installation(w, "0.6.0", "SUPERUSER")
    db, path = installation.db, f"{w.folder}/before"
    subprocess.run([w.pg_program("pg_dump"), "-Fc", "-f", path, db.admin_dsn], check=True)
    restore = [w.pg_program("pg_restore"), "--clean", "--if-exists", "-d", db.admin_dsn, path]
    check_equal("the upgrade", installation.run("admin", "install").returncode, 0)
    installation.sql("stranger", "SELECT treaty_at.enter('tc:7090:2'); UPDATE account SET balance = 1 WHERE id = 2")
    # It complains of the schema, in which the newer functions stay.
    subprocess.run(restore, check=False, capture_output=True)
    check_equal("the images", db.root.sql("SELECT xid FROM treaty_at.change"), "tc:7090:1")
    installation.upgrade("admin")


def test_an_install_that_would_not_work_changes_nothing(w):
    installation = Installation(w, "0.6.0", "NOSUPERUSER")
    admin = installation.roles["admin"]
    installation.sql("superuser", f"REVOKE INSERT ON treaty_at.claim FROM {admin}")
    installation.refuses("superuser", remedy := f"GRANT INSERT ON treaty_at.claim TO {admin}")
    installation.sql(
        "superuser", f"{remedy}; ALTER TABLE treaty_at.change ADD CONSTRAINT broken CHECK (false) NOT VALID"
    )
    installation.refuses("superuser", "broken")
    installation.sql("superuser", "ALTER TABLE treaty_at.change DROP CONSTRAINT broken")
    installation.sql("superuser", "ALTER FUNCTION treaty_at.on_truncate OWNER TO CURRENT_USER")
    installation.refuses("admin", installation.roles["superuser"])
    installation.sql("superuser", "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
    installation.upgrade("superuser")


def test_an_older_install_changes_nothing(w):
    db = w.database(SCHEMA, serve=False)
    db.proxy = Agent(w, db)
    before = db.root.sql(FUNCTIONS)
    db.root.fails(capture_script("0.5.0"), "P0001", "use a newer treaty")
    db.root.fails(capture_script("0.6.0"), "55000", "use a newer treaty")
    db.root.sql("""SELECT treaty_at.configure('{"format": "1.10"}')""")
    later = db.root.sql(FUNCTIONS)
    refused = w.tc.treaty("at", "install", db.admin_dsn)
    check("this install", refused.returncode == 5 and "use a newer treaty" in refused.stderr, refused)
    check_equal("the functions", db.root.sql(FUNCTIONS), later)
    db.root.sql("""SELECT treaty_at.configure(jsonb_build_object('format', '1.' || treaty_at.version()))""")
    check_equal("the functions", db.root.sql(FUNCTIONS), before)

    # No agent can undo a later format.
    db.root.sql("""SELECT treaty_at.configure('{"format": 2}')""")
    xid = w.begin()
    for text in (
        f"SELECT treaty_at.join('{xid}')",
        f"SELECT treaty_at.join('{xid}', true); DELETE FROM account; SELECT treaty_at.seal('{xid}')",
    ):
        db.direct().fails("BEGIN; " + text, "55000", "format 2")
    said = w.tc.treaty("at", "check", db.dsn)
    check("at check", said.returncode == 9 and "Capture (format 2)" in said.stdout, said)
    db.stop()


main(globals())
