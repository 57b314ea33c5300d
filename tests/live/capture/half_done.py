#!/usr/bin/env python3
"""No read gets the state between a holder's two branches, with probes or with the extension.

usage: half_done.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]
"""

import itertools

from capture_world import check, check_equal, main
from native_world import database, is_conflict, join
from reads_world import AFTER, before, call, compile_text, hold

SCHEMA = """
CREATE TABLE account (id int PRIMARY KEY, balance int, note text);
CREATE TABLE copy (balance bigint);
CREATE TABLE other (id int PRIMARY KEY, n int);
INSERT INTO account SELECT generate_series(1, 4), 100; INSERT INTO other VALUES (1, 1), (2, 2);
CREATE FUNCTION total() RETURNS bigint LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT sum(balance) FROM account); END';
CREATE FUNCTION balance_of(k int) RETURNS int LANGUAGE plpgsql STABLE AS
  'BEGIN RETURN (SELECT balance FROM account WHERE id = k); END'
"""
RESET = "UPDATE account SET balance = 100, note = NULL"
DEBIT = "UPDATE account SET balance = balance - 30 WHERE id = 1"
CREDIT = "UPDATE account SET balance = balance + 30 WHERE id = 2"
REFUND = "UPDATE account SET balance = balance + 30 WHERE id = 1"
LARGE = "UPDATE account SET balance = balance + 30, note = repeat('x', 70000) WHERE id = 2"
SUM = "SELECT sum(balance) FROM account"
BY_KEY = "SELECT balance FROM account WHERE id = 1"
# A read, the second branch that completes DEBIT, and the result before and after both.
READS = (
    (SUM, CREDIT, "400"),
    (SUM, LARGE, "400"),
    (BY_KEY, REFUND, "100"),
    ("SELECT count(*) FROM account WHERE balance < 100", REFUND, "0"),
    ("SELECT id FROM account WHERE id = 1 AND balance = 100 FOR UPDATE", REFUND, "1"),
    ("UPDATE account SET note = 'seen' WHERE id = 1 AND balance = 100 RETURNING id", REFUND, "1"),
    (f"INSERT INTO copy {SUM} RETURNING balance", CREDIT, "400"),
)
JOINED = "SELECT sum(balance) FROM account JOIN other USING (id)"
# A second branch that a read does not meet.
UNRELATED = (
    (SUM, "UPDATE other SET n = n + 1", "370"),
    (BY_KEY, CREDIT, "70"),
    ("SELECT sum(balance) FROM account WHERE id <> 2", CREDIT, "270"),
)


def release(db, holder):
    db.root.sql(f"SELECT treaty_at.release('{holder}')")


def around(db, reader, text, second):
    """A holder's whole life lies between the two probes, and the statement between its branches."""
    db.root.sql(RESET)
    join(reader, is_hooked=False)
    reader.sql(before(reader, text))
    holder = hold(db, DEBIT)
    rows = reader.sql(text)
    release(db, hold(db, second, holder))
    answer = reader.attempt(AFTER)
    reader.sql("ROLLBACK")
    return "a conflict" if is_conflict(answer) else answer.error or rows


def behind(db, reader, text, second):
    """The hook waits for a holder, which then writes again and commits."""
    db.root.sql(RESET)
    holder = hold(db, DEBIT)
    join(reader)
    future = db.blocked(reader, text)
    release(db, hold(db, second, holder))
    answer = future.result()
    reader.sql("ROLLBACK")
    return "a conflict" if is_conflict(answer) else answer.error or answer.rows


def test_a_holder_that_ends_during_a_statement(w):
    db = database(w, SCHEMA, is_native=False)
    reader = db.direct()
    for text, second, _ in *READS, (JOINED, CREDIT, "200"):
        check_equal(text, around(db, reader, text, second), "a conflict")
    for text, second, rows in UNRELATED:
        check_equal(text, around(db, reader, text, second), rows)


def test_a_second_holder_begins_during_the_wait(w):
    db = database(w, SCHEMA, is_native=False)
    reader, first = db.direct(), hold(db, "UPDATE account SET note = 'first' WHERE id = 4")
    join(reader, is_hooked=False)
    future = db.blocked(reader, before(reader, SUM))
    second = hold(db, DEBIT)
    release(db, first)
    check_equal("the first probe", future.result().error, None)
    check_equal("what the statement sees", reader.sql(SUM), "370")
    future = db.blocked(reader, AFTER)
    release(db, hold(db, CREDIT, second))
    check_equal("the second probe", (future.result().state, future.result().error["D"]), ("40001", f"Holder: {second}"))


def test_every_order_of_steps_with_a_compiled_probe(w):
    """The sum is right or refused, and is not refused if the holder had ended before, or began after."""
    db = database(w, SCHEMA, is_native=False)
    reader = db.direct()
    join(reader, is_hooked=False)
    compiled = compile_text(reader, SUM)
    check("it is compiled", compiled)
    reader.sql("ROLLBACK")
    forms = {
        "both probes": (call("before_text", compiled, []), SUM, AFTER),
        "one probe": ("SELECT", SUM, call("after_text", compiled, [])),
    }
    for (form, steps), places in itertools.product(forms.items(), itertools.combinations(range(6), 3)):
        db.root.sql(RESET)
        join(reader, "SET LOCAL treaty.lock_wait = 0", is_hooked=False)
        own, writes, holder, answers = iter(steps), [DEBIT, CREDIT], "", []
        for place in range(6):
            if place in places:
                answers.append(reader.attempt(next(own)))
            elif writes:
                holder = hold(db, writes.pop(0), holder)
            else:
                release(db, holder)
        reader.sql("ROLLBACK")
        is_refused = any(is_conflict(answer) or answer.rows == "found" for answer in answers)
        check(f"{form} at {places}", is_refused or answers[1].rows == "400", [vars(each) for each in answers])
        if places == (0, 1, 2) or (form, places) == ("both probes", (3, 4, 5)):
            check(f"{form} at {places} is not refused", not is_refused, [vars(each) for each in answers])


def test_a_read_without_an_effect_can_be_repeated(w):
    db = database(w, SCHEMA, is_native=False)
    reader, repeat = db.direct(), "SELECT treaty_at.after_read_or_repeat()"
    for text, second, rows in *READS, ("SELECT sum(balance), total() FROM account", CREDIT, None):
        for is_compiled in False, True:
            db.root.sql(RESET)
            join(reader, is_hooked=False)
            reader.sql(call("before_text", compile_text(reader, text), []) if is_compiled else before(reader, text))
            holder = hold(db, DEBIT)
            reader.sql(text)
            release(db, hold(db, second, holder))
            answer = reader.attempt(repeat)
            if rows and text.startswith("SELECT") and "FOR UPDATE" not in text:
                again = [reader.sql(step) for step in (before(reader, text), text, repeat)]
                check_equal(text, (answer.rows, again[1:]), ("t", [rows, "f"]))
            else:
                check(text, is_conflict(answer), vars(answer))
            reader.sql("ROLLBACK")


def test_a_role_that_sees_no_image_is_refused_only_for_its_key(w):
    db = database(w, SCHEMA, is_native=False)
    db.root.sql(f"""CREATE ROLE {db.name}_tenant; GRANT ALL ON account TO {db.name}_tenant;
        ALTER TABLE account ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON account USING (true)""")
    reader = db.admin()
    reader.sql(f"SET ROLE {db.name}_tenant")
    check_equal("its row", around(db, reader, BY_KEY, REFUND), "a conflict")
    check_equal("another row", around(db, reader, "SELECT balance FROM account WHERE id = 3", REFUND), "100")


def test_the_hook_repeats_a_statement_that_has_not_run(w):
    db = database(w, SCHEMA)
    reader = db.direct()
    for text, second, rows in *READS, *UNRELATED:
        check_equal(text, behind(db, reader, text, second), rows)
    check_equal(
        "a stable function",
        behind(db, reader, f"SELECT ({BY_KEY}), total() FROM account WHERE id = 1", REFUND),
        "100|400",
    )
    mixed = "SELECT balance + balance_of(2) FROM account WHERE id = 1"
    check_equal("a function that reads the second branch's row", behind(db, reader, mixed, CREDIT), "200")
    check_equal("a cursor", behind(db, reader, f"DECLARE c CURSOR FOR {SUM}; FETCH c", CREDIT), "400")
    # A join's scans may be tested only while it runs.
    check(JOINED, behind(db, reader, JOINED, CREDIT) in ("200", "a conflict"))
    for text in (
        "SELECT total()",
        "SELECT balance_of(1) + balance_of(2)",
        "SELECT balance_of(2) + balance_of(1)",
        "COPY account TO STDOUT",
        f"WITH copied AS (INSERT INTO copy {SUM}) SELECT",
    ):
        check_equal(text, behind(db, reader, text, CREDIT), "a conflict")


def test_only_a_holder_with_several_branches_leaves_images(w):
    db = database(w, SCHEMA, is_native=False)
    count = "SELECT count(*) FROM treaty_at.former WHERE holder IS NOT NULL AND rel::oid <> 0"
    release(db, hold(db, f"{DEBIT}; {CREDIT}"))
    check_equal("after one branch", db.root.sql(count), "0")
    release(db, hold(db, LARGE, hold(db, DEBIT)))
    check_equal("two images and a mark", db.root.sql(count), "3")


main(globals())
