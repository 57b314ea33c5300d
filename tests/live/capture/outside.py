#!/usr/bin/env python3
"""A write or locking read without an xid ends as in one database, with and without the extension.

usage: outside.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]
"""

import itertools

from capture_world import Session, check, check_equal, main, threads, until
from native_world import database, is_conflict
from reads_world import AFTER, before, hold, undo

SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, balance int, state text, mail varchar(40) UNIQUE);
CREATE TABLE loan (id int PRIMARY KEY, amount int);
CREATE TABLE pledge (id int PRIMARY KEY, amount int);
CREATE TABLE role (account int, name text, PRIMARY KEY (account, name));
CREATE FUNCTION revoke_roles(who int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN DELETE FROM role WHERE account = who; END $$;
CREATE FUNCTION cap() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN NEW.amount := least(NEW.amount, (SELECT balance FROM account WHERE id = NEW.id)); RETURN NEW; END $$;
CREATE TRIGGER cap BEFORE INSERT ON pledge FOR EACH ROW EXECUTE FUNCTION cap()"""
RESET = """TRUNCATE account, loan, pledge, role;
INSERT INTO account VALUES (1, 100, 'open', 'a'), (2, 200, 'open', 'b'); INSERT INTO role VALUES (1, 'admin')"""
TABLES = "; ".join(f"SELECT * FROM {name} ORDER BY 1, 2" for name in ("account", "loan", "pledge", "role"))
RICH = "UPDATE account SET balance = 1000 WHERE id = 1"
LENT = "INSERT INTO loan VALUES (7, 500)"
# What a holder has done, and a statement whose result depends on that.
PAIRS = (
    ("DELETE FROM role", "DELETE FROM role WHERE account = 1 AND name = 'admin'"),
    ("DELETE FROM role", "SELECT revoke_roles(1)"),
    ("UPDATE account SET state = 'paid' WHERE id = 1", "UPDATE account SET state = 'expired' WHERE state = 'open'"),
    (LENT, "INSERT INTO loan VALUES (7, 9) ON CONFLICT DO NOTHING"),
    (LENT, "INSERT INTO loan VALUES (7, 9) ON CONFLICT (id) DO UPDATE SET amount = loan.amount + 9"),
    (LENT, "INSERT INTO loan VALUES (7, 9)"),
    (RICH, "SELECT balance FROM account WHERE id = 1 FOR UPDATE"),
    (RICH, "SELECT id FROM account WHERE balance < 500 ORDER BY id FOR SHARE"),
    (RICH, "INSERT INTO loan SELECT id, balance FROM account"),
    (RICH, "INSERT INTO pledge VALUES (1, 900)"),
)


def enter(session, own="", plain_reads=False):
    """Begins a local transaction as a package does for outside code. Returns whether it is hooked."""
    return session.sql(f"BEGIN; SELECT treaty_at.enter_outside('{own}', {plain_reads})") == "t"


def run(session, text, is_hooked):
    """Returns the first answer that is an error, or the statement's."""
    if is_hooked or text.startswith("INSERT") and "SELECT" not in text:
        return session.attempt(text)
    answers = []
    for step in before(session, text), text, "SELECT treaty_at.wait_for_locked_rows()", AFTER:
        answers.append(session.attempt(step))
        if answers[-1].error:
            return answers[-1]
    return answers[1]


def outcome(db, session, answer):
    session.sql("COMMIT")
    return answer.state, answer.tag, answer.rows, db.root.sql(TABLES)


def waits(db, work):
    """The future of work(), once that waits for a holder."""
    future = threads.submit(work)
    awaited = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid = treaty_at.awaited_holder_lock()"
    until("the statement waits", lambda: future.done() or db.root.sql(awaited) != "0")
    check("the statement waits", not future.done(), future.done() and vars(future.result()))
    return future


def check_pairs(w, db, start):
    """start(session, text) runs the statement, and leaves its local transaction open."""
    twin = w.database(SCHEMA, install=False, serve=False)
    session, alone = Session(db.dsn), Session(twin.dsn)
    for (work, text), commits in itertools.product(PAIRS, (False, True)):
        twin.root.sql(RESET + f"; {work}" * commits)
        alone.sql("BEGIN")
        expected = outcome(twin, alone, alone.attempt(text))
        db.root.sql(RESET)
        session.sql("BEGIN; UPDATE account SET balance = 200 WHERE id = 2; COMMIT")  # loads the library
        holder = hold(db, work)
        future = waits(db, lambda text=text: start(session, text))
        if commits:
            db.root.sql(f"SELECT treaty_at.release('{holder}')")
        else:
            undo(db, holder)
        answer = future.result()
        if not commits and not text.endswith(("FOR UPDATE", "FOR SHARE")) and "VALUES (7" not in text:
            # Its values may come from the undone row, so only its caller may repeat it. A trigger's may pass.
            check(f"{text} is a conflict", is_conflict(answer) or "pledge" in text, vars(answer))
            if answer.error:
                check_equal("the hint", answer.error["H"], "Repeat the work from its first read.")
                session.sql("ROLLBACK")
                answer = start(session, text)
        check_equal(f"{text} beside {work}, which commits: {commits}", outcome(db, session, answer), expected)


def test_a_statement_ends_as_in_one_database(w):
    for is_native in False, True:

        def start(session, text, is_native=is_native):
            check_equal("whether the hook is active", enter(session), is_native)
            return run(session, text, is_native)

        check_pairs(w, database(w, SCHEMA, is_native), start)


def test_the_extension_covers_a_session_without_a_hook(w):
    def start(session, text):
        session.sql("BEGIN")
        return session.attempt(text)

    check_pairs(w, database(w, SCHEMA), start)


def test_a_plain_read_waits_only_behind_a_barrier_and_never_for_its_own_transaction(w):
    plain = "SELECT balance FROM account WHERE id = 1"
    for is_native in False, True:
        db = database(w, f"{SCHEMA}; {RESET}", is_native)
        session, holder = Session(db.dsn), hold(db, f"{RICH}; {LENT}")
        session.sql(f"SET treaty.lock_wait = 0; PREPARE plain AS {plain}")
        for text, own, plain_reads, is_waiting in (
            (plain, "", False, False),
            ("EXECUTE plain", "", False, False),
            (plain, "other:1:1", True, True),
            (plain, holder, True, False),
            (f"{plain} FOR UPDATE", holder, True, False),
            (f"{plain} FOR UPDATE", "other:1:1", False, True),
            ("INSERT INTO loan VALUES (7, 9) ON CONFLICT DO NOTHING", holder, True, False),
        ):
            is_hooked = enter(session, own, plain_reads)
            session.sql("UPDATE account SET balance = 5 WHERE id = 2")
            if text.startswith("EXECUTE") and not is_hooked:
                check_equal("a second probe is due", session.sql(before(session, text)), "f")
            answer = session.attempt(text) if text.startswith("EXECUTE") else run(session, text, is_hooked)
            session.sql("ROLLBACK")
            check(f"{text} of '{own}' waits: {is_waiting}", is_conflict(answer) if is_waiting else not answer.error)


def test_a_poller_skips_or_fails_at_once(w):
    text = "SELECT id FROM account a WHERE state = 'open' {} ORDER BY id LIMIT 1 FOR UPDATE {}"
    for is_native in False, True:
        db = database(w, f"{SCHEMA}; {RESET}", is_native)
        session = Session(db.dsn)
        hold(db, RICH)
        enter(session)
        answer = run(session, text.format("" if is_native else "AND treaty_at.is_free(a)", "SKIP LOCKED"), is_native)
        check_equal("the next free row", (answer.error, answer.rows), (None, "2"))
        session.sql("SET LOCAL treaty.nowait = on")
        check_equal("the error of NOWAIT", run(session, text.format("", "NOWAIT"), is_native).state, "55P03")
        session.sql("ROLLBACK")
        check_equal("kept locks", db.root.sql("SELECT count(*) FROM treaty_at.change WHERE old_key = ''"), "0")


def test_only_a_write_that_its_row_guards_counts_as_by_key(w):
    more = """CREATE TABLE audited (id int PRIMARY KEY, n int); CREATE TABLE capped (id int PRIMARY KEY, amount int);
    CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;
    CREATE TRIGGER each AFTER UPDATE ON audited EXECUTE FUNCTION nothing();
    CREATE TRIGGER touch BEFORE UPDATE ON loan FOR EACH ROW EXECUTE FUNCTION nothing();
    CREATE TRIGGER cap BEFORE UPDATE ON capped FOR EACH ROW EXECUTE FUNCTION cap()"""
    session = Session(database(w, f"{SCHEMA}; {RESET}; {more}; ANALYZE account", is_native=False).dsn)
    for text, expected in {
        "UPDATE account SET balance = balance - $1 WHERE id = $2": True,
        "UPDATE account a SET state = 'x' WHERE $1 = a.id AND state = 'open' RETURNING balance;": True,
        "UPDATE account SET balance = 0 WHERE mail = $1": True,
        "DELETE FROM role WHERE account = 1 AND name = 'it''s'": True,
        "UPDATE loan SET amount = 0 WHERE id = $1::bigint": True,
        "DELETE FROM role WHERE account = $1": False,
        "DELETE FROM account WHERE id = $1 OR id = $2": False,
        "DELETE FROM account WHERE id = ANY ($1)": False,
        "DELETE FROM account WHERE id = balance": False,
        "DELETE FROM account WHERE lower(mail) = $1": False,
        "UPDATE account SET balance = (SELECT sum(amount) FROM loan) WHERE id = $1": False,
        "UPDATE account SET balance = amount FROM loan WHERE account.id = $1 AND loan.id = $1": False,
        "UPDATE account SET balance = 0 WHERE id = 1; DELETE FROM role": False,
        "UPDATE audited SET n = 0 WHERE id = $1": False,
        "UPDATE capped SET amount = 0 WHERE id = $1": False,
        "UPDATE missing SET n = 0 WHERE id = $1": False,
        "SELECT * FROM account WHERE id = $1 FOR UPDATE": False,
    }.items():
        check_equal(text, session.sql(f"SELECT treaty_at.is_by_key($text${text}$text$)") == "t", expected)


def test_the_writing_routines_are_listed_with_their_callers(w):
    more = """CREATE FUNCTION "Close"(who int) RETURNS void LANGUAGE sql AS 'SELECT revoke_roles(who)';
    CREATE FUNCTION claim() RETURNS int LANGUAGE sql AS 'SELECT id FROM loan LIMIT 1 FOR SHARE';
    CREATE FUNCTION wipe(t text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'DELETE FROM ' || t; END $$;
    CREATE FUNCTION total() RETURNS bigint LANGUAGE sql AS 'SELECT sum(balance) FROM account -- no update'"""
    session = Session(database(w, f"{SCHEMA}; {more}", is_native=False).dsn)
    names = session.sql("SELECT treaty_at.writing_routines()").split()
    check_equal("the routines", sorted(names), ["claim", "close", "revoke_roles", "wipe"])


def test_a_long_statement_keeps_the_former_rows_that_it_needs(w):
    db = database(w, f"{SCHEMA}; {RESET}", is_native=False)
    session, text = Session(db.dsn), "DELETE FROM account WHERE balance > 500"
    enter(session)
    session.sql(before(session, text))
    undo(db, hold(db, RICH))
    purge = """DELETE FROM treaty_at.next_purge; INSERT INTO treaty_at.next_purge VALUES (pg_current_snapshot(), now());
    CREATE OR REPLACE FUNCTION treaty_at.former_rows_time() RETURNS interval LANGUAGE sql AS $$ SELECT interval '0' $$;
    SELECT treaty_at.purge_former(); SELECT count(*) > 0 FROM treaty_at.former"""
    check_equal("former rows stay", db.root.sql(purge).split()[-1], "t")
    check("the undone change is found", is_conflict(session.attempt(f"{text}; {AFTER}")))
    session.sql("ROLLBACK")
    enter(session)
    check_equal("a statement that has outlasted their time", run(session, text, is_hooked=False).error, None)
    session.sql("COMMIT")
    check_equal("former rows stay after it", db.root.sql(purge).split()[-1], "f")


main(globals())
