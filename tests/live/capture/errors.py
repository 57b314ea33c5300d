#!/usr/bin/env python3
"""A statement's error counts only if no change that caused it is undone, with probes or with the extension.

usage: errors.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]
"""

import itertools
import json
import time

from capture_world import check, check_equal, main, threads, until
from native_world import database, is_conflict, join
from reads_world import AFTER, before, hold, undo, xids

SCHEMA = """
CREATE TABLE account (id int PRIMARY KEY, email varchar(40) UNIQUE, balance int CHECK (balance >= 0), note text);
CREATE UNIQUE INDEX ON account (lower(note)) WHERE balance > 0;
CREATE TABLE payment (id int PRIMARY KEY, account int REFERENCES account, shop text, number int, UNIQUE (shop, number));
CREATE TABLE refund (id int PRIMARY KEY, account int REFERENCES account DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE booking (id int PRIMARY KEY, days daterange, EXCLUDE USING gist (days WITH &&));
CREATE TABLE seat (hall int, id int, holder text, PRIMARY KEY (hall, id), UNIQUE (hall, holder)) PARTITION BY LIST (hall);
CREATE TABLE seat_1 PARTITION OF seat FOR VALUES IN (1);
CREATE TABLE withdrawal (id int PRIMARY KEY, account int, amount int);
CREATE FUNCTION debit(k int, amount int) RETURNS void LANGUAGE sql AS
  'UPDATE account SET balance = balance - amount WHERE id = k';
CREATE FUNCTION pay(k int, amount int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  IF (SELECT balance FROM account WHERE id = k FOR UPDATE) < amount THEN RAISE 'too little'; END IF;
  UPDATE account SET balance = balance - amount WHERE id = k; END $$;
CREATE FUNCTION withdraw() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pay(NEW.account, NEW.amount); RETURN NEW; END';
CREATE TRIGGER withdraw BEFORE INSERT ON withdrawal FOR EACH ROW EXECUTE FUNCTION withdraw();
CREATE FUNCTION sign_up(address text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  UPDATE account SET email = address WHERE id = 2; EXCEPTION WHEN unique_violation THEN RAISE 'taken'; END $$;
CREATE TABLE card (id int PRIMARY KEY, credit int);
CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS
  $$ BEGIN IF NEW.credit < 0 THEN RAISE 'no credit'; END IF; RETURN NEW; END $$;
CREATE TRIGGER guard BEFORE UPDATE ON card FOR EACH ROW EXECUTE FUNCTION guard();
CREATE FUNCTION try_email(address text) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
  UPDATE account SET email = address WHERE id = 2; RETURN true; EXCEPTION WHEN unique_violation THEN RETURN false; END $$;
CREATE FUNCTION change_email(address text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  IF NOT try_email(address) THEN RAISE 'taken'; END IF; END $$;
CREATE SCHEMA tenant; CREATE TABLE tenant.stock (id int PRIMARY KEY, n int)
"""
RESET = """DELETE FROM payment; DELETE FROM refund; DELETE FROM booking; DELETE FROM seat; DELETE FROM withdrawal;
DELETE FROM account; INSERT INTO account SELECT n, n || '@x', 100 FROM generate_series(1, 5) n;
INSERT INTO payment VALUES (1, 4, 'a', 1), (2, 4, 'a', 2), (3, 4, 'a, b', 3);
DELETE FROM card; INSERT INTO card VALUES (1, 100), (2, 100);
DELETE FROM tenant.stock; INSERT INTO tenant.stock VALUES (1, 1);
INSERT INTO seat VALUES (1, 1, NULL), (1, 2, NULL); INSERT INTO booking VALUES (9, '[2030-05-01,2030-05-02)')"""
DEBIT = "UPDATE account SET balance = balance - 80 WHERE id = 1"
RENAME = "UPDATE account SET email = 'it''s (new), \"é\"' WHERE id = {}"
# A holder's write, and a statement that fails only because of it. With the extension, a routine's lock waits by itself.
RACES = (
    (RENAME.format(1), RENAME.format(2), "23505"),
    ("UPDATE account SET note = 'Vip' WHERE id = 1", "UPDATE account SET note = 'VIP' WHERE id = 2", "23505"),
    ("UPDATE payment SET number = 7 WHERE id = 1", "UPDATE payment SET number = 7 WHERE id = 2", "23505"),
    ("INSERT INTO payment VALUES (4, 4, 'a, b', 7)", "UPDATE payment SET number = 7 WHERE id = 3", "23505"),
    ("UPDATE seat SET holder = 'ann' WHERE id = 1", "UPDATE seat SET holder = 'ann' WHERE id = 2", "23505"),
    (RENAME.format(1), "INSERT INTO account SELECT 9, 'it''s (new), \"é\"'", "23505"),
    (
        "INSERT INTO booking VALUES (1, '[2030-01-01,2030-01-09)')",
        "INSERT INTO booking VALUES (2, '[2030-01-05,2030-01-12)')",
        "23P01",
    ),
    ("INSERT INTO payment VALUES (4, 1)", "DELETE FROM account WHERE id = 1", "23503"),
    ("INSERT INTO refund VALUES (1, 1)", "DELETE FROM account WHERE id = 1; SET CONSTRAINTS ALL IMMEDIATE", "23503"),
    ("DELETE FROM account WHERE id = 1", "UPDATE payment SET account = 1 WHERE id = 1", "23503"),
    (DEBIT, DEBIT, "23514"),
    (DEBIT, "UPDATE account SET note = 1 / (balance - 20) WHERE id = 1", "22012"),
    (DEBIT, "INSERT INTO account VALUES (1) ON CONFLICT (id) DO UPDATE SET balance = account.balance - 80", "23514"),
    (
        DEBIT,
        "INSERT INTO account VALUES (9, '1@x') ON CONFLICT (email) DO UPDATE SET balance = account.balance - 80",
        "23514",
    ),
    (DEBIT, "SELECT; " + DEBIT, "23514"),
    (DEBIT, "SELECT; UPDATE account SET note = 1 / (balance - 20) WHERE id = 1", "22012"),
    (DEBIT, "DO 'BEGIN END'; UPDATE account SET note = 1 / (balance - 20) WHERE id = 1", "22012"),
    (DEBIT, "INSERT INTO account VALUES (1) ON CONFLICT (id) DO UPDATE SET note = 1 / (account.balance - 20)", "22012"),
    (
        DEBIT,
        "INSERT INTO withdrawal SELECT 1, 5, 1; UPDATE account a SET balance = balance - 80 FROM withdrawal w WHERE a.id = w.id",
        "23514",
    ),
    ("UPDATE account SET email = 'new' WHERE id = 1", "SELECT sign_up('new')", "P0001"),
    (
        "UPDATE card SET credit = 20 WHERE id = 1",
        "INSERT INTO card VALUES (1) ON CONFLICT (id) DO UPDATE SET credit = card.credit - 80",
        "P0001",
    ),
    ("UPDATE account SET email = 'new' WHERE id = 1", "SELECT change_email('new')", "P0001"),
    (DEBIT, "SELECT debit(1, 80)", "23514"),
    (DEBIT, "SELECT pay(1, 80)", "P0001"),
    (DEBIT, "INSERT INTO withdrawal VALUES (1, 1, 80)", "P0001"),
)
# Changes that have no part in the errors below, and whose holders stay undecided.
BYSTANDERS = (
    "UPDATE account SET email = 'other', balance = 1 WHERE id = 5",
    "UPDATE account SET balance = 7 WHERE id = 3; INSERT INTO payment VALUES (8, 3, 'a', 8)",
    "UPDATE card SET credit = 1 WHERE id = 2",
    "INSERT INTO booking VALUES (8, '[2030-03-01,2030-03-02)')",
)
TRUE_ERRORS = (
    ("UPDATE account SET email = '3@x' WHERE id = 2", "23505"),
    ("UPDATE payment SET number = 1 WHERE id = 2", "23505"),
    ("INSERT INTO account VALUES (3)", "23505"),
    ("INSERT INTO account VALUES (20), (20)", "23505"),
    ("INSERT INTO booking VALUES (2, '[2030-05-01,2030-05-03)')", "23P01"),
    ("DELETE FROM account WHERE id = 4", "23503"),
    ("UPDATE payment SET account = 99 WHERE id = 1", "23503"),
    ("UPDATE account SET balance = -1 WHERE id = 1", "23514"),
    ("INSERT INTO account VALUES (1) ON CONFLICT (id) DO UPDATE SET balance = -1", "23514"),
    ("UPDATE card SET credit = -1 WHERE id = 1", "P0001"),
    ("UPDATE account SET note = 1 / (balance - 100) WHERE id = 1", "22012"),
    ("INSERT INTO account VALUES (20, repeat('x', 41))", "22001"),
)


class Attempt:
    """A local transaction that sends a statement, and then the steps that follow its error."""

    def __init__(self, db, is_hooked, text, level="read committed", has_savepoint=False, setup="SELECT"):
        self.db, self.session, self.text, self.has_savepoint = db, db.session, text, has_savepoint
        self.has_plan = "VALUES" not in text and ";" not in text
        self.xid = join(self.session, level=level, is_hooked=is_hooked)
        self.session.sql(setup)
        self.session.sql("SAVEPOINT inner_part" if has_savepoint else "SELECT")
        if self.has_plan:
            self.session.sql(before(self.session, text))
        self.sent = time.monotonic()

    def after(self, error):
        """Rewinds the transaction, and returns the text of the other steps."""
        names = {"C": "state", "s": "schema", "t": "table", "n": "constraint", "D": "detail", "W": "context"}
        self.session.sql("ROLLBACK TO inner_part" if self.has_savepoint else "ROLLBACK AND CHAIN")
        self.session.sql("SET LOCAL treaty.inherits = on; SET LOCAL treaty.probes = on")
        self.session.sql(f"SELECT treaty_at.join('{self.xid}', seal => true)")
        probe = before(self.session, self.text) if self.has_plan else "SELECT"
        fields = {name: error.get(code) for code, name in names.items()} | {"statement": self.text}
        fields["age_ms"] = (time.monotonic() - self.sent) * 1000
        return f"SELECT treaty_at.after_error($e${json.dumps(fields)}$e$); {probe}; SELECT treaty_at.fail_again()"

    def outcome(self, answer):
        self.session.sql("ROLLBACK")
        return "a conflict" if answer.state == "40001" else "stands" if "stands" in answer.error["M"] else answer.error


def shop(w, is_native):
    db = database(w, SCHEMA, is_native)
    db.session, db.rival = db.direct(), db.direct()
    return db


def race(db, attempt, write):
    """The holder's local transaction commits while the statement waits for it. Returns the holder and the answer."""
    holder = next(xids)
    db.rival.sql(f"BEGIN; SET LOCAL treaty.reads = undecided; SELECT treaty_at.enter('{holder}'); {write}")
    db.rival.sql("SET CONSTRAINTS ALL IMMEDIATE")
    future = attempt.session.later(attempt.text)
    until(f"{attempt.text} waits", lambda: db.root.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
    db.rival.sql(f"SELECT treaty_at.close_branch('{holder}', 10000, 0, true); COMMIT")
    return holder, future


def test_an_error_waits_for_the_holder_that_caused_it(w):
    for is_native in False, True:
        db = shop(w, is_native)
        for (write, text, state), ending in itertools.product(RACES, ("commit", "rollback", "earlier rollback")):
            if is_native and state == "P0001" and write == DEBIT:
                continue
            db.root.sql(RESET)
            attempt = Attempt(db, is_native, text, has_savepoint=ending == "rollback")
            holder, future = race(db, attempt, write)
            check_equal(f"the error of {text}", future.result().state, state)
            if ending == "earlier rollback":
                undo(db, holder)
                answer = db.session.attempt(attempt.after(future.result().error))
            else:
                future = db.blocked(db.session, attempt.after(future.result().error))
                db.root.sql(f"SELECT treaty_at.release('{holder}')") if ending == "commit" else undo(db, holder)
                answer = future.result()
            what = f"{text} after a {ending}, extension: {is_native}"
            check_equal(what, attempt.outcome(answer), "stands" if ending == "commit" else "a conflict")
            check(what + " names the holder", ending == "commit" or is_conflict(answer), answer.error)
            db.root.sql("DELETE FROM treaty_at.former")


def test_an_error_waits_although_it_has_dropped_what_its_statement_needs(w):
    db = shop(w, is_native=False)
    for setup, write, text in (
        (
            "INSERT INTO card VALUES (3, 1)",
            DEBIT,
            "UPDATE account a SET note = 1 / (balance - 20) FROM card c WHERE c.id = 3 AND a.id = c.credit",
        ),
        ("SET LOCAL search_path = tenant", "UPDATE tenant.stock SET n = 0", "UPDATE stock SET n = 1 / n WHERE id = 1"),
    ):
        db.root.sql(RESET)
        attempt = Attempt(db, False, text, setup=setup)
        attempt.has_plan = "search_path" not in setup  # that EXPLAIN would fail, and end the steps
        holder, future = race(db, attempt, write)
        check_equal(f"the error of {text}", future.result().state, "22012")
        steps = attempt.after(future.result().error)
        future = db.blocked(db.session, steps if attempt.has_plan else steps.partition("; SELECT;")[0])
        undo(db, holder)
        check_equal(text, attempt.outcome(future.result()), "a conflict")


def catcher(db, text, condition="OTHERS"):
    """A function that turns the statement's error into its result."""
    body = f"BEGIN {text.replace('SELECT;', '').replace('SELECT d', 'PERFORM d')}; RETURN 'done';"
    db.session.sql(
        "CREATE OR REPLACE FUNCTION attempt() RETURNS text LANGUAGE plpgsql AS"
        f" $f$ {body} EXCEPTION WHEN {condition} THEN RETURN SQLSTATE; END $f$"
    )


def call_catcher(db, is_native):
    """Its result once the client may return that, or a conflict."""
    answer = None
    for text in [before(db.session, "SELECT attempt()"), "SELECT attempt()", AFTER][is_native : 3 - is_native]:
        step = db.session.attempt(text)
        if step.error:
            return "a conflict" if step.state == "40001" else step.error
        answer = step.rows if text == "SELECT attempt()" else answer
    return answer


CONDITIONS = {"23505": "unique_violation", "23P01": "exclusion_violation", "23503": "foreign_key_violation"}
MANY = "INSERT INTO account SELECT generate_series(10, 50); "  # more values than a local transaction reserves


def test_a_caught_error_waits_for_the_holder_that_caused_it(w):
    cases = [case for case in RACES if not case[1].startswith("SELECT ") or "debit" in case[1]]
    cases.append(("INSERT INTO payment VALUES (7, 4, 'b', 7)", MANY + "INSERT INTO payment VALUES (7)", "23505"))
    for is_native in False, True:
        db = shop(w, is_native)
        rival, session = (each.sql("SELECT pg_backend_pid()") for each in (db.rival, db.session))
        meets = f"SELECT 1 WHERE {rival} = ANY (pg_blocking_pids({session}))"
        for write, text, state in cases:
            if "withdrawal VALUES" in text:  # its lock waits by itself
                continue
            catcher(db, text, CONDITIONS.get(state, "OTHERS"))
            for ending in "commit", "rollback":
                db.root.sql(RESET)
                join(db.session, is_hooked=is_native)
                holder = next(xids)
                db.rival.sql(f"BEGIN; SET LOCAL treaty.reads = undecided; SELECT treaty_at.enter('{holder}'); {write}")
                db.rival.sql("SET CONSTRAINTS ALL IMMEDIATE")
                future = threads.submit(call_catcher, db, is_native)
                what = f"{text} before a {ending}, extension: {is_native}"
                until(f"{what} meets the write", lambda: db.root.sql(meets))  # noqa: B023
                db.rival.sql(f"SELECT treaty_at.close_branch('{holder}', 10000, 0, true); COMMIT")
                waits = "SELECT 1 FROM pg_locks WHERE classid = treaty_at.awaited_holder_lock()"
                until(f"{what} goes on", lambda: future.done() or db.root.sql(waits))  # noqa: B023
                check(f"{what} waits", not future.done(), future.done() and future.result())
                db.root.sql(f"SELECT treaty_at.release('{holder}')") if ending == "commit" else undo(db, holder)
                check_equal(what, future.result(), state if ending == "commit" else "a conflict")
                db.session.sql("ROLLBACK")
                db.root.sql("DELETE FROM treaty_at.former")


def test_a_handler_does_not_wait_for_other_changes(w):
    for is_native in False, True:
        db = shop(w, is_native)
        cases = (
            ("INSERT INTO payment VALUES (1, 4)", "23505", "23505"),
            ("INSERT INTO payment VALUES (20, 99)", "23503", "23503"),
            ("INSERT INTO payment VALUES (20, 4)", "", "done"),
            ("UPDATE payment SET number = 20 WHERE id = 1", "23505", "done"),
            *[("UPDATE payment SET number = 2 WHERE id = 1", "23505", "23505")] * is_native,
            *[("UPDATE account SET note = 1 / 0 WHERE id = 1", "", "22012")] * is_native,
        )
        for text, state, result in cases:
            db.root.sql(RESET)
            catcher(db, text, CONDITIONS.get(state, "OTHERS"))
            holders = [hold(db, write) for write in BYSTANDERS]
            join(db.session, "SET LOCAL treaty.lock_wait = 0", is_hooked=is_native)
            for _ in range(1 + (result != "done")):
                check_equal(f"{text}, extension: {is_native}", call_catcher(db, is_native), result)
            db.session.sql("ROLLBACK")
            for holder in holders:
                undo(db, holder)


def test_a_caught_duplicate_that_is_newer_than_the_snapshot(w):
    for is_native in False, True:
        db = shop(w, is_native)
        db.root.sql(RESET)
        catcher(db, "INSERT INTO account VALUES (9)", "unique_violation")
        join(db.session, level="repeatable read", is_hooked=is_native)
        holder = hold(db, "INSERT INTO account VALUES (9)")
        check_equal(f"extension: {is_native}", call_catcher(db, is_native), "a conflict")
        db.session.sql("ROLLBACK")
        db.root.sql(f"SELECT treaty_at.release('{holder}')")

        def repeat():
            join(db.session, level="repeatable read", is_hooked=is_native)  # noqa: B023
            result = call_catcher(db, is_native)  # noqa: B023
            db.session.sql("ROLLBACK")  # noqa: B023
            return result == "23505"

        until("it stands, once nothing else commits meanwhile", repeat)


def test_a_child_that_is_newer_than_the_snapshot(w):
    db = shop(w, is_native=False)
    db.root.sql(RESET)
    attempt = Attempt(db, False, "DELETE FROM account WHERE id = 1", "repeatable read", has_savepoint=True)
    hold(db, "INSERT INTO payment VALUES (4, 1)")
    error = db.session.attempt(attempt.text).error
    check_equal("the statement", error["C"], "23503")
    check_equal("the outcome", attempt.outcome(db.session.attempt(attempt.after(error))), "a conflict")


def test_an_error_does_not_wait_for_other_changes(w):
    for is_native in False, True:
        db = shop(w, is_native)
        db.root.sql(RESET)
        for write in BYSTANDERS:
            hold(db, write)
        for text, state in (
            *TRUE_ERRORS,
            *[("SELECT debit(1, 200)", "23514"), ("SELECT pay(1, 200)", "P0001")] * is_native,
        ):
            attempt = Attempt(db, is_native, text)
            error = db.session.attempt(text)
            check_equal(f"the error of {text}", error.state, state)
            undo(db, hold(db, "INSERT INTO account VALUES (30); INSERT INTO payment VALUES (30, 30, 'b', 1)"))
            answer = db.session.attempt(attempt.after(error.error))
            check_equal(f"{text}, extension: {is_native}", attempt.outcome(answer), "stands")


def test_a_duplicate_stands_after_its_first_holder_was_rolled_back(w):
    db = shop(w, is_native=False)
    db.root.sql(RESET)
    attempt = Attempt(db, False, RENAME.format(2))
    undo(db, hold(db, RENAME.format(1)))
    db.root.sql(RENAME.format(3))
    error = db.session.attempt(attempt.text).error
    check_equal("the outcome", attempt.outcome(db.session.attempt(attempt.after(error))), "stands")


def test_a_rollback_counts_behind_many_later_ones(w):
    db = shop(w, is_native=False)
    db.root.sql(RESET)
    holder, attempt = hold(db, RENAME.format(1)), Attempt(db, False, RENAME.format(2))
    error = db.session.attempt(attempt.text).error
    undo(db, holder)
    for _ in range(300):
        db.root.sql("SELECT treaty_at.count_rollback()")
    check_equal("the outcome", attempt.outcome(db.session.attempt(attempt.after(error))), "a conflict")


def test_an_error_does_not_stand_if_its_check_fails(w):
    db = shop(w, is_native=False)
    db.root.sql(RESET + "; REVOKE ALL ON FUNCTION treaty_at.sources_of FROM PUBLIC")
    attempt = Attempt(db, False, "INSERT INTO account VALUES (3)")
    db.session.fails(attempt.after(db.session.attempt(attempt.text).error), "55000", "23505", "unknown", "sources_of")


def test_a_duplicate_that_is_newer_than_the_snapshot(w):
    db = shop(w, is_native=False)
    for has_savepoint in False, True:
        db.root.sql(RESET)
        attempt = Attempt(db, False, "INSERT INTO account VALUES (9)", "repeatable read", has_savepoint)
        holder = hold(db, "INSERT INTO account VALUES (9)")
        error = db.session.attempt(attempt.text).error
        check_equal("the statement", error["C"], "23505")
        steps = attempt.after(error)
        future = db.session.later(steps) if has_savepoint else db.blocked(db.session, steps)
        undo(db, holder)
        check_equal(f"savepoint: {has_savepoint}", attempt.outcome(future.result()), "a conflict")


def test_an_error_without_its_values_waits_for_those_who_changed_the_index(w):
    db = shop(w, is_native=False)
    db.root.sql(RESET)
    hold(db, "UPDATE account SET balance = 7 WHERE id = 3")
    for is_held in False, True:
        holder = hold(db, RENAME.format(1)) if is_held else db.root.sql(RENAME.format(4).replace("new", "old"))
        attempt = Attempt(db, False, RENAME.format(2).replace("new", "new" if is_held else "old"))
        steps = attempt.after(db.session.attempt(attempt.text).error | {"D": None})  # as under row-level security
        future = db.blocked(db.session, steps) if is_held else db.session.later(steps)
        if is_held:
            undo(db, holder)
        check_equal(f"held: {is_held}", attempt.outcome(future.result()), "a conflict" if is_held else "stands")


main(globals())
