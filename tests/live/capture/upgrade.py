#!/usr/bin/env python3
"""`treaty at install` upgrades an installation of 0.5.0, and no install replaces newer functions.

usage: upgrade.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

It reads 0.5.0's script from the clone's history.
"""

import json
import lzma
import subprocess
from pathlib import Path

from capture_world import Agent, Session, check, check_equal, main, output, until
from load import Link, Workers

RELEASE = "911d5b97"
SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(1, 5), 100;
CREATE TABLE entry (id serial PRIMARY KEY, account int REFERENCES account)"""
FUNCTIONS = "SELECT md5(string_agg(prosrc, '' ORDER BY oid)) FROM pg_proc WHERE pronamespace = 'treaty_at'::regnamespace AND proname !~ '^run_as'"


def released_script(w):
    names = output("git", "-C", w.source, "ls-tree", "--name-only", RELEASE, "capture/").split()
    return "\n".join(
        output("git", "-C", w.source, "show", f"{RELEASE}:{name}") for name in names if name.endswith(".sql")
    )


def warnings(w, db):
    return [
        found["what"]
        for found in json.loads(w.tc.good("at", "check", db.dsn, "--json", "--strict"))["capture"]["warnings"]
    ]


def test_a_dump_of_0_5_0_keeps_its_undecided_rows(w):
    db = w.database("SELECT", install=False, serve=False)
    subprocess.run(
        [w.pg_program("psql"), "-qX", "-v", "ON_ERROR_STOP=1", db.admin_dsn],
        check=True,
        stdout=subprocess.DEVNULL,
        input=lzma.decompress(Path(w.source, "tests/fakes/capture_0_5_0.sql.xz").read_bytes()),
    )
    check("at check says that it is behind", "older than this program" in warnings(w, db)[0])
    check("the install says what it did", "upgraded from version 1" in db.install("--wait", "1s"))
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


def test_a_busy_database_is_upgraded(w):
    db = w.database(SCHEMA, install=False, serve=False)
    db.root.sql(
        released_script(w)
        + "SELECT count(treaty_at.enrol(rel)) FROM treaty_at.coverage(); SELECT treaty_at.switch('on');"
        "GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO app"
    )
    db.serve()
    holder, reader = w.begin(), db.joined(w.begin())
    db.joined(holder).sql("UPDATE account SET balance = 1000 WHERE id = 5")
    locking_read = "SELECT balance FROM account WHERE id = 5 FOR UPDATE"
    check_equal(
        "with the old functions, a locking read is as it was",
        [reader.sql(locking_read) for _ in range(2)],
        ["1000"] * 2,
    )

    workers, committed = Workers(1), []

    def buy(link, rng):
        xid, account = w.begin(), rng.randint(1, 2)
        link.attempt(f"SET treaty_xid = '{xid}'")
        answer = link.attempt(
            f"BEGIN; INSERT INTO entry (account) VALUES ({account});"
            f" UPDATE account SET balance = balance - 1 WHERE id = {account}; COMMIT"
        )
        check("at worst a conflict", answer.state in (None, "40001", "40P01"), answer.error)
        link.attempt("ROLLBACK")
        commits = not answer.error and rng.random() < 0.8
        w.finish(xid, "commit" if commits else "rollback")
        committed.extend([xid] * commits)

    for link in [Link(db.proxied) for _ in range(6)]:
        workers.add(lambda rng, link=link: buy(link, rng))
    workers.until("purchases before the upgrade", lambda: len(committed) > 15)
    db.install("--wait", "80s")
    done = len(committed)
    workers.until("purchases after the upgrade", lambda: len(committed) > done + 15)
    workers.stop()

    check_equal("the warnings", warnings(w, db), [])
    check_equal("the agent's warnings", db.proxy.log().count("functions are outdated"), 1)
    waiting = reader.later(locking_read)
    until("the locking read waits now", lambda: waiting.done() or "\ntreaty_lock_waiters 1\n" in w.request("/metrics"))
    w.finish(holder, "rollback")
    check_equal("the locking read", waiting.result().rows, "100")
    check_equal(
        "the books",
        db.root.sql("SELECT (SELECT count(*) FROM entry), 500 - sum(balance) FROM account"),
        f"{len(committed)}|{len(committed)}",
    )
    db.stop()


def test_locks_and_images_equal_those_of_0_5_0(w):
    schema = """CREATE TYPE state AS ENUM ('new'); CREATE TABLE log (n numeric, doc json, at timestamptz);
        CREATE TABLE parent (z bigint, a text COLLATE "C", s state UNIQUE, n numeric UNIQUE, PRIMARY KEY (z, a));
        CREATE UNIQUE INDEX ON parent (lower(a)) WHERE z > 0;
        CREATE TABLE child (id int PRIMARY KEY, x int, y varchar, n int REFERENCES parent (n), at timestamptz,
                            twice int GENERATED ALWAYS AS (2 * id) STORED, FOREIGN KEY (x, y) REFERENCES parent) PARTITION BY LIST (id);
        CREATE TABLE part PARTITION OF child DEFAULT"""
    old, new = w.database(schema, install=False, serve=False), w.database(schema, serve=False)
    old.root.sql(
        released_script(w)
        + "SELECT count(treaty_at.enrol(rel)) FROM treaty_at.coverage(); SELECT treaty_at.switch('on')"
    )
    writes = """SET TimeZone = UTC; SELECT FROM treaty_at.enter('tc:7090:1');
        INSERT INTO parent VALUES (1, 'A', 'new', 2); INSERT INTO child VALUES (1, 1, 'A', 2); INSERT INTO log VALUES (1.0, '{}');
        UPDATE child SET at = '2020-01-02'; UPDATE log SET at = '2020-01-02'; DELETE FROM child; DELETE FROM parent; DELETE FROM log;
        SELECT rel::text, lock, old_key, new_key, old_image, new_image FROM treaty_at.change ORDER BY 1, 2, 3, 4, 5, 6"""
    check_equal("the changes", new.root.sql(writes), old.root.sql(writes))


def test_an_older_install_changes_nothing(w):
    db = w.database(SCHEMA, serve=False)
    db.proxy = Agent(w, db)
    before = db.root.sql(FUNCTIONS)
    db.root.fails(released_script(w), "P0001", "use a newer treaty")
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
        Session(db.dsn).fails("BEGIN; " + text, "55000", "format 2")
    said = w.tc.treaty("at", "check", db.dsn)
    check("at check", said.returncode == 9 and "Capture (format 2)" in said.stdout, said)
    db.stop()


main(globals())
