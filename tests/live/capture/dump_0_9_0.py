#!/usr/bin/env python3
"""An agent finishes the branches of a database that 0.9.0 left, and its kept locks and enforced role stay.

usage: dump_0_9_0.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME … | --record]

--record writes the fixture; give it the programs of 0.9.0, and TREATY_COMPAT=0.9.
With CAPTURE_NATIVE=yes the fixture is one that 0.9.0's extension has written.
"""

import json
import lzma
import re
import sys
from pathlib import Path

from capture_world import (
    NATIVE,
    NATIVE_OPTIONS,
    Agent,
    CaptureWorld,
    Database,
    Session,
    check,
    check_equal,
    main,
    output,
    until,
)
from dump_0_7_0 import check_rows, restore, upgrade
from reads_world import agents_round, compile_text, join

FIXTURE = Path(__file__).parents[2] / "fakes" / f"capture_0_9_0{'_native' * NATIVE}.sql.xz"
LIBRARY = r"/[\w/-]*/treaty_native\.so"
SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, login text UNIQUE, balance int);
CREATE TABLE card (id int PRIMARY KEY, account int REFERENCES account);
INSERT INTO account SELECT n, 'user' || n, 100 FROM generate_series(1, 5) n; INSERT INTO card VALUES (1, 2);
CREATE TABLE seat (id int PRIMARY KEY, n int); INSERT INTO seat SELECT generate_series(1, 3), 0"""
ROLES = "SELECT treaty_at.settings() -> 'service_roles', treaty_at.settings() -> 'enforced_roles'"
LOCKERS = "SELECT xid FROM treaty_at.change WHERE rel = 'seat'::regclass ORDER BY new_key"


def fill(w: CaptureWorld, db: Database) -> None:
    undone, kept, gone = w.begin(), w.begin(), w.begin()
    db.joined(undone).sql("BEGIN; UPDATE account SET login = 'new', balance = 70 WHERE id = 1; DELETE FROM card; END")
    db.joined(kept).sql("INSERT INTO account VALUES (20, 'kept', 5)")
    db.joined(gone).sql("UPDATE account SET balance = 0 WHERE id = 3")
    w.finish(gone, "rollback")
    db.direct().sql("DELETE FROM account WHERE id = 4")


def record(w: CaptureWorld, fixture: Path = FIXTURE) -> None:
    w.root.sql("CREATE ROLE shop LOGIN IN ROLE app")
    db = w.database(SCHEMA, managed=True, serve=False)
    w.tc.good("at", "install", db.admin_dsn, "--service-role", "shop")  # this admin may not alter the role
    db.serve()
    fill(w, db)
    db.joined(w.begin()).sql("SELECT FROM seat WHERE id = 1 FOR UPDATE")
    db.joined(w.begin()).sql("SELECT FROM seat WHERE id = 2 FOR SHARE")
    agents_round(db)
    check_equal("whether the extension has served", db.direct().sql("SELECT treaty_at.is_native()") == "t", NATIVE)
    # An older psql does not know \restrict.
    dump = re.sub(r"(?m)^\\(un)?restrict .*", "", output(w.pg_program("pg_dump"), w.dsn_of("treaty", db.name)))
    fixture.write_bytes(lzma.compress(re.sub(LIBRARY, "/lib/treaty_native.so", dump).encode()))
    db.stop()


def restored(w: CaptureWorld, fixture: Path = FIXTURE, version: str = "5") -> Database:
    """The recording's coordinator is gone, so each holder gets the xid of an open transaction of this one."""
    dump = lzma.decompress(fixture.read_bytes()).decode()
    if NATIVE:
        dump = re.sub(LIBRARY, NATIVE_OPTIONS[1], dump)
    xids = {xid: w.begin() for xid in set(re.findall(r"(?m)^\S+:\d+:\d+(?=\t)", dump))}
    path = Path(w.folder, "dump.sql.xz")
    path.write_bytes(lzma.compress(re.sub(r"(?m)^\S+(?=\t)", lambda m: xids.get(m[0], m[0]), dump).encode(), preset=0))
    w.root.attempt("CREATE ROLE shop LOGIN IN ROLE app")
    w.root.sql("ALTER ROLE managed SUPERUSER")  # to own event triggers
    db: Database = restore(w, path)
    w.root.sql("ALTER ROLE managed NOSUPERUSER")
    for setting in "strict = on", "reads = wait":  # a dump lacks those that the install made
        db.root.sql(f"ALTER ROLE service IN DATABASE {db.name} SET treaty.{setting}")
    check_equal("the fixture's version", db.root.sql("SELECT treaty_at.version()"), version)
    check_equal("the fixture has a floor", db.root.sql("SELECT count(holding) > 0 FROM treaty_at.floor"), "t")
    return db


def finish(db: Database, xid: str, decision: str) -> None:
    """Registers the holder's branch, and leaves its phase two to an agent."""
    agent = Agent(db.w, db)
    body = db.root.sql(f"BEGIN; SELECT treaty_at.join('{xid}')")
    db.root.sql("ROLLBACK")
    db.w.tc.api(f"transactions/{xid}/branches", json.loads(body))
    db.w.finish(xid, decision)
    until(f"{xid} has no row left", lambda: not db.root.sql(f"SELECT xid FROM treaty_at.change WHERE xid = '{xid}'"))
    check_equal("the agent's exit status", agent.stop(), 0)


def check_kept_locks(db: Database) -> None:
    exclusive, shared = db.root.sql(LOCKERS).split()
    rival = db.direct()
    rival.sql("SET treaty.lock_wait = '1ms'")
    write = "UPDATE seat SET n = n + 1 WHERE id = {}"
    rival.fails(write.format(1), "40001", exclusive)
    rival.fails(write.format(2), "40001", shared)
    rival.sql(write.format(3))
    finish(db, exclusive, "rollback")
    finish(db, shared, "commit")
    rival.sql("UPDATE seat SET n = n + 1")
    check_equal("the seats", rival.sql("SELECT n FROM seat ORDER BY id"), "1\n1\n2")


def check_reads_by_tag(db: Database) -> None:
    """A read by an indexed column finds the stored changes, whether they have tags or not."""
    agents_round(db)
    reader = db.direct()
    for login, waits in ("user1", True), ("new", True), ("kept", True), ("user2", False):
        text = f"SELECT id FROM account WHERE login = '{login}'"
        gate = json.loads(compile_text(join(reader), text))["gate"]
        check("the gate searches by tag", "tags_are_clear" in gate, gate)
        check_equal(
            f"whether {login} is shut out", reader.sql(f"{gate}; SELECT treaty_at.was_shut(); END") == "t", waits
        )
        if NATIVE:
            answer = join(reader, hooked=True).attempt("SET LOCAL treaty.lock_wait = 0; " + text)
            check_equal(f"whether the hook waits for {login}", answer.state == "40001", waits)
            reader.sql("ROLLBACK")
    reader.close()


def check_database(db: Database) -> None:
    shop = Session(db.w.dsn_of("shop", db.name))
    shop.fails("DELETE FROM seat", "0A000", "has no xid")
    check_equal("whether its reads wait", shop.sql("SELECT treaty_at.waits_by_default(false)"), "t")
    check_kept_locks(db)
    check_rows(db, finish)


def test_an_agent_finishes_the_branches_without_an_install(w: CaptureWorld) -> None:
    check_database(restored(w))


def test_an_install_keeps_the_branches_and_the_roles(w: CaptureWorld) -> None:
    db = restored(w)
    roles = db.root.sql(ROLES)
    said = upgrade(db)
    check("the install says what it did", "upgraded from version 5" in said, said)
    check_equal("the roles", db.root.sql(ROLES), roles)
    check_equal("the layouts", db.root.sql("SELECT DISTINCT layout FROM treaty_at.change"), "0")
    check_reads_by_tag(db)
    check_database(db)


if __name__ == "__main__":
    if "--record" in sys.argv:
        record(CaptureWorld(*sys.argv[1:5]))
    else:
        main(globals())
