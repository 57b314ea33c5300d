#!/usr/bin/env python3
"""A C service on the recommended setup: a service role without a grant, and `treaty agent`.

The last tests have an admin that may not alter the role, so that capture enforces its settings.

usage: service_role.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import json

from capture_world import (
    NATIVE_OPTIONS,
    Agent,
    CaptureWorld,
    Database,
    Library,
    Session,
    check,
    check_equal,
    main,
    threads,
    until,
    with_port,
)

SCHEMA = """
CREATE TABLE wallet (id int PRIMARY KEY, balance int, parent int REFERENCES wallet INITIALLY DEFERRED);
INSERT INTO wallet VALUES (1, 100);
CREATE FUNCTION debit() RETURNS void LANGUAGE sql AS 'UPDATE wallet SET balance = balance - 1';
CREATE TABLE barrier (id serial, trans_type text, gid text, branch_id text, op text, barrier_id text, reason text,
                      create_time timestamptz, update_time timestamptz, UNIQUE (gid, branch_id, op, barrier_id));
GRANT ALL ON ALL TABLES IN SCHEMA public TO shop;
GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO shop
"""
DEBIT = "UPDATE wallet SET balance = balance - 30 WHERE id = 1"
READ = "SELECT balance FROM wallet WHERE id = 1"


def set_up(w: CaptureWorld) -> tuple[Database, Library]:
    """The database's DSN is the agent's."""
    w.root.attempt("CREATE ROLE shop LOGIN; CREATE ROLE treaty_agent LOGIN")
    db = w.database(SCHEMA, install=False, serve=False)
    w.tc.good("at", "install", db.admin_dsn, "--grant", "treaty_agent", "--service-role", "shop", *NATIVE_OPTIONS)
    db.dsn = w.dsn_of("treaty_agent", db.name)
    return db, Library(db, w.dsn_of("shop", db.name))


def passes(service: Library, context: str, *texts: str) -> str:
    service.join(context)
    for text in texts:
        answer = service.attempt(text)
        check(f"{context}: {text}", not answer.error, answer.error)
    return str(answer.rows)


def fails(service: Library, context: str, text: str, state: str, *words: str) -> None:
    service.join(context)
    answer = service.attempt(text)
    check(f"{context}: {text}", answer.state == state and all(word in answer.error["M"] for word in words), answer)


def test_the_agent_ends_its_branches(w: CaptureWorld) -> None:
    db, service = set_up(w)
    fails(service, w.begin(), DEBIT, "42501", "treaty agent", "GRANT SELECT, DELETE")
    agent = Agent(w, db)
    for decision in "rollback", "commit", "rollback", "rollback":
        passes(service, xid := w.begin(), "BEGIN", DEBIT, "COMMIT", "SELECT debit()")
        w.finish(xid, decision)
    check_equal("the balance", db.root.sql(READ), "69")

    reader = Library(db, w.dsn_of("shop", db.name))
    passes(service, xid := w.begin(), DEBIT)
    read = threads.submit(passes, reader, w.begin(), READ)
    until("the read waits", lambda: db.root.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
    w.finish(xid, "rollback")
    check_equal("what it has read", read.result(), "69")
    reader.close()

    said = w.tc.treaty("doctor", "--json", w.dsn_of("shop", db.name), "--ignore", "token")
    problems = [f for f in json.loads(said.stdout)["findings"] if f["status"] == "problem" and not f["ignored"]]
    check_equal("the doctor's problems", problems, [])
    check_equal("what capture has left", db.undecided(), 0)
    check_equal(
        "the undo tables", db.root.sql("SELECT count(*) FROM pg_tables WHERE tablename ~ 'undo_log(_home)?$'"), "0"
    )

    # With the grant, the running service takes phase two over.
    passes(service, xid := w.begin(), DEBIT)
    agent.stop()
    w.tc.decide(xid, "rollback")
    check_equal("the balance without an agent", db.root.sql(READ), "39")
    db.root.sql("GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO shop")
    w.finish(xid, "rollback")
    check_equal("the balance in the end", db.root.sql(READ), "69")
    service.close()


def test_its_outside_writes_pass_the_strict_role(w: CaptureWorld) -> None:
    db, service = set_up(w)
    fails(service, "none", DEBIT, "25000", "treaty_outside()")
    fails(service, "none", "SELECT debit()", "0A000", "treaty.strict is on")
    passes(service, "outside", DEBIT, "SELECT debit()", "BEGIN", "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
    passes(service, "outside", "SAVEPOINT a", DEBIT, "ROLLBACK TO a", DEBIT, "COMMIT", "VACUUM (ANALYZE) wallet")
    passes(service, "exec", "SELECT debit(); SELECT debit()", "DO $$ BEGIN PERFORM debit(); END $$")
    check_equal("the balance", db.root.sql(READ), "36")

    # A failure leaves no transaction open, also one at the commit. The mark does not outlive either.
    fails(service, "outside", "INSERT INTO wallet VALUES (1, 0)", "23505")
    fails(service, "outside", "INSERT INTO wallet VALUES (2, 0, 99)", "23503")
    fails(service, "exec", "INSERT INTO wallet VALUES (2, 0, 99)", "XX000", "foreign key")
    fails(service, "outside", "COPY wallet FROM stdin", "0A000", "BEGIN")
    fails(service, "none", "SELECT debit()", "0A000")

    passes(service, "none", "BEGIN")
    passes(service, "barrier", "1")
    passes(service, "none", DEBIT, "COMMIT")
    fails(service, "none", DEBIT, "25000")
    check_equal("the rows", db.root.sql("TABLE wallet"), "1|6|")
    check_equal("a returned row", passes(service, "outside", "DELETE FROM wallet RETURNING balance"), "6")
    service.close()


def test_it_has_xa_branches_and_returns_to_the_parser(w: CaptureWorld) -> None:
    db, service = set_up(w)
    for decision in "commit", "rollback":
        passes(service, xid := w.begin(), "XA " + DEBIT)
        w.finish(xid, decision)
    check_equal("the balance", db.root.sql(READ), "70")

    db.root.sql("GRANT CREATE ON SCHEMA public TO shop")
    w.tc.good("at", "uninstall", db.admin_dsn)
    passes(service, xid := w.begin(), DEBIT)
    w.finish(xid, "rollback")
    check_equal("the balance after its own undo", db.root.sql(READ), "70")
    service.close()


def set_up_managed(w: CaptureWorld) -> Database:
    """`web` is to be the service role. `second` is its member through a group, and `stranger` is none."""
    w.root.attempt(
        "CREATE ROLE web LOGIN IN ROLE app; ALTER ROLE web SET role = app; CREATE ROLE rotated IN ROLE web;"
        " CREATE ROLE second LOGIN IN ROLE rotated; CREATE ROLE stranger LOGIN IN ROLE app"
    )
    w.root.attempt("CREATE ROLE shop LOGIN")
    db = w.database(SCHEMA, managed=True, install=False, serve=False)
    # A managed service lets its admin create event triggers, which PostgreSQL itself does not.
    w.root.sql("ALTER ROLE managed SUPERUSER")
    w.tc.good("at", "install", db.admin_dsn, "--grant", "app", *NATIVE_OPTIONS)
    w.root.sql("ALTER ROLE managed NOSUPERUSER")
    return db


def read_beside_a_holder(w: CaptureWorld, db: Database, reader: Library | Session, *texts: str) -> bool:
    """Whether the last text waits for a debit of 30 from 100, which is then rolled back."""
    holder, xid = Library(db, w.dsn_of("stranger", db.name)), w.begin()
    passes(holder, held := w.begin(), DEBIT)
    if isinstance(reader, Library):
        reader.join(xid)
    else:
        reader.sql(f"SET treaty_xid = '{xid}'")
    for text in texts[:-1]:
        check(text, not reader.attempt(text).error)
    read = threads.submit(reader.attempt, texts[-1])
    sleepers = f"SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = '{db.name}'"
    until("the read waits or ends", lambda: read.done() or db.root.sql(sleepers))
    w.finish(held, "rollback")
    holder.close()
    answer = read.result()
    if "BEGIN" in texts:
        reader.attempt("ROLLBACK")
    w.finish(xid, "rollback")
    return {"100": True, "40001": True, "70": False}[answer.state or answer.rows]


def test_capture_enforces_what_the_admin_cannot_set(w: CaptureWorld) -> None:
    db = set_up_managed(w)
    Agent(w, db)
    web = Session(w.dsn_of("web", db.name))
    web.sql("UPDATE wallet SET balance = 100")
    w.tc.good("at", "install", db.admin_dsn, "--service-role", "web")
    check_equal("stored settings", db.root.sql("SELECT treaty_at.login_setting('web', 'treaty.strict')"), "")

    for text in DEBIT, "SELECT debit()", "TRUNCATE wallet", "INSERT INTO wallet VALUES (2)":
        web.fails(text, "0A000", "has no xid")
    refusal = web.attempt(DEBIT).error
    cause = "refused: this write to public.wallet has no xid, and treaty.strict is on, so its code may have lost its context"
    check_equal("the message", refusal["M"], cause + "; run it in a global transaction, or mark it as outside")
    remedies = "Treaty's hook", "treaty_outside()", "capture.md#strict-roles", "must reconnect"
    check("the remedies", all(words in refusal["H"] for words in remedies), refusal)
    web.sql("BEGIN; SET LOCAL treaty.strict = off; INSERT INTO wallet VALUES (2); COMMIT")
    web.fails("DELETE FROM wallet WHERE id = 2", "0A000")
    web.sql("SET treaty.strict = off; DELETE FROM wallet WHERE id = 2")
    web.sql("RESET treaty.strict")
    web.fails(DEBIT, "0A000")
    for login in "second", "stranger", "treaty":
        Session(w.dsn_of(login, db.name)).sql("UPDATE wallet SET balance = 100")
    Session(w.dsn_of("second", db.name)).sql("SET ROLE web; UPDATE wallet SET balance = 100")

    web.fails("SELECT treaty_at.join('tc:7090:1', true)", "0A000", "this client does not wait", "'undecided'")
    web.sql("BEGIN; SET LOCAL treaty.reads = 'undecided'; SELECT treaty_at.join('tc:7090:1', true); ROLLBACK")

    service, opt_out = Library(db, w.dsn_of("web", db.name)), "SET LOCAL treaty.reads = 'undecided'"
    fails(service, "none", "SELECT debit()", "0A000")
    passes(service, "outside", "SELECT debit()", "UPDATE wallet SET balance = 100")
    check("a read waits", read_beside_a_holder(w, db, service, READ))
    check("its own setting wins", not read_beside_a_holder(w, db, service, "BEGIN", opt_out, READ))
    check("until its RESET", read_beside_a_holder(w, db, service, "BEGIN", opt_out, READ, "RESET treaty.reads", READ))
    service.close()
    db.serve()
    check(
        "a read through the proxy waits",
        read_beside_a_holder(w, db, Session(with_port(w.dsn_of("web", db.name), db.proxy.ports["postgresql"])), READ),
    )
    db.stop()

    db.admin().sql("SELECT treaty_at.stop_enforcing('web')")
    web.sql(DEBIT)


def test_a_plain_upgrade_enforces_nothing(w: CaptureWorld) -> None:
    db = set_up_managed(w)
    # What 0.8.0 has stored when it exits with 9.
    asked = {"wait_reads": True, "service_roles": {"web": {"asked": "2026-01-01", "replaced": {}}}}
    db.admin().sql(f"SELECT treaty_at.configure('{json.dumps(asked)}')")
    w.tc.good("at", "install", db.admin_dsn)
    web = Session(w.dsn_of("web", db.name), **{"treaty.probes": "on"})
    web.sql(DEBIT)
    web.fails("SELECT treaty_at.join('tc:7090:1', true)", "0A000", "lacks treaty.reads", "--service-role again")
    db.admin().sql(w.tc.good("at", "install", "--sql", "--service-role", "web"))
    web.fails(DEBIT, "0A000")
    web.sql("BEGIN; SELECT treaty_at.join('tc:7090:1', true); ROLLBACK")


def test_the_reads_of_other_roles_wait_too(w: CaptureWorld) -> None:
    for admin in "managed", "treaty":  # the second makes the settings
        db = set_up_managed(w)
        w.tc.good("at", "install", w.dsn_of(admin, db.name), "--service-role", "web")
        db.serve()
        for login in "stranger", "treaty":
            service = Library(db, w.dsn_of(login, db.name))
            check(f"a read of {login} waits", read_beside_a_holder(w, db, service, READ))
            service.close()
        proxied = Session(with_port(w.dsn_of("second", db.name), db.proxy.ports["postgresql"]))
        check("a read through the proxy waits", read_beside_a_holder(w, db, proxied, READ))
        db.stop()


def test_a_member_joins_only_if_it_is_strict(w: CaptureWorld) -> None:
    db = set_up_managed(w)
    Agent(w, db)
    w.tc.good("at", "install", db.admin_dsn, "--service-role", "web")
    member, xid = Library(db, w.dsn_of("second", db.name)), w.begin()
    for text in DEBIT, READ:
        fails(member, xid, text, "0A000", xid, "--service-role second")
    passes(member, "none", "BEGIN")
    fails(member, xid, DEBIT, "0A000", "--service-role second")
    passes(member, "none", "ROLLBACK")
    check_equal("an outside read", passes(member, "outside", READ), "100")
    member.close()

    w.tc.good("at", "install", db.admin_dsn, "--service-role", "second")
    member = Library(db, w.dsn_of("second", db.name))
    passes(member, xid, DEBIT)
    w.finish(xid, "rollback")
    fails(member, "none", "SELECT debit()", "0A000")
    check_equal("the balance", db.root.sql(READ), "100")
    member.close()


main(globals())
