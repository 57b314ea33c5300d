#!/usr/bin/env python3
"""A C service on the recommended setup: a service role without a grant, and `treaty agent`.

usage: service_role.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import json

from capture_world import Agent, CaptureWorld, Database, Library, check, check_equal, main, threads, until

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
    w.tc.good("at", "install", db.admin_dsn, "--grant", "treaty_agent", "--service-role", "shop")
    db.dsn = w.dsn_of("treaty_agent", db.name)
    return db, Library(db, w.dsn_of("shop", db.name), level="0.9")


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

    said = w.tc.treaty("doctor", "--json", w.dsn_of("shop", db.name), "--ignore", "token", TREATY_COMPAT="0.9")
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
    fails(service, "none", "SELECT debit()", "0A000", "treaty_outside()")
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


main(globals())
