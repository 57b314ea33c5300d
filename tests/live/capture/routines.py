#!/usr/bin/env python3
"""What a function, procedure or trigger reads, locks or catches counts as the client's own statement does.

usage: routines.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]
"""

import json
import time

from capture_world import check, check_equal, main, threads, until
from native_world import database, is_conflict, join
from reads_world import AFTER, agents_round, before, call, compile_text, hold, undo

TABLES = """
CREATE TABLE account (id int PRIMARY KEY, balance int);
CREATE TABLE loan (id int PRIMARY KEY, account int REFERENCES account ON DELETE CASCADE, amount int);
CREATE TABLE other (id int PRIMARY KEY, n int);
CREATE TABLE log (line text);
INSERT INTO account SELECT generate_series(1, 4), 100; INSERT INTO other VALUES (1, 1);
"""


def function(head, body, returns="int", options=""):
    return f"CREATE FUNCTION {head} RETURNS {returns} LANGUAGE plpgsql {options} AS $f$ DECLARE n int; BEGIN {body}; END $f$;"


def trigger(table, when, body, kind=""):
    return function(f"on_{table}()", f"{body}; RETURN NEW", "trigger") + (
        f"CREATE {'CONSTRAINT' * bool(kind)} TRIGGER t {when} ON {table} {kind} FOR EACH ROW EXECUTE FUNCTION on_{table}();"
    )


READ = "SELECT balance INTO n FROM account WHERE id = 1"
READS = "PERFORM set_config('treaty.reads', '%s', true)"
BALANCE = function("balance_of(k int)", "RETURN (SELECT balance FROM account WHERE id = k)")
# A schema, and a statement whose code reads the first account.
READERS = (
    (BALANCE, "SELECT balance_of(1)"),
    (function("f()", "EXECUTE 'SELECT max(balance) FROM account' INTO n; RETURN n"), "SELECT f()"),
    (function("f()", "; ".join([READS % "undecided", READS % "wait", READ, READS % "wait", "RETURN n"])), "SELECT f()"),
    (BALANCE, "SELECT * FROM public.balance_of (1)"),
    (BALANCE, "INSERT INTO loan VALUES (1, 2, balance_of(1))"),
    (BALANCE, "UPDATE other SET n = balance_of(1)"),
    (BALANCE + function('"Outer one"()', "RETURN balance_of(1)"), 'SELECT "Outer one"()'),
    (BALANCE + "ALTER TABLE loan ALTER amount SET DEFAULT balance_of(1)", "INSERT INTO loan VALUES (1, 2)"),
    (BALANCE + "ALTER TABLE other ADD CHECK (n < balance_of(1))", "UPDATE other SET n = 2"),
    (BALANCE + "CREATE VIEW v AS SELECT balance_of(1)", "TABLE v"),
    ("CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT balance FROM account WHERE id = 1; END", "SELECT f()"),
    ("CREATE VIEW v AS TABLE account;" + function("f()", "RETURN (SELECT sum(balance) FROM v)"), "SELECT f()"),
    (
        function(
            "f()",
            "-- it's a join\n RETURN (SELECT ';' || 1 FROM other o, ONLY \"public\".ACCOUNT LIMIT 1) IS NULL",
            "bool",
        ),
        "SELECT f()",
    ),
    (function("f()", "EXECUTE 'SELECT sum(balance) FROM acc' || 'ount' INTO n; RETURN n"), "SELECT f()"),
    (function("f()", "UPDATE account SET balance = 0 WHERE id = 1 AND balance < 500; RETURN 1"), "SELECT f()"),
    (function("f()", f"{READ}; RAISE 'no'; EXCEPTION WHEN raise_exception THEN RETURN n"), "SELECT f()"),
    (trigger("loan", "BEFORE INSERT", READ), "INSERT INTO loan VALUES (1, 2, 3)"),
    (trigger("loan", "BEFORE INSERT", f"{READ}; RETURN NULL"), "INSERT INTO loan VALUES (1, 2, 3)"),
    (trigger("loan", "AFTER INSERT", READ, "INITIALLY DEFERRED"), "INSERT INTO loan SELECT 1, 2, 3"),
    (trigger("other", "AFTER UPDATE", READ), "INSERT INTO other VALUES (1, 2) ON CONFLICT (id) DO UPDATE SET n = 2"),
    ("INSERT INTO loan VALUES (1, 2, 3);" + trigger("loan", "AFTER DELETE", READ), "DELETE FROM account WHERE id = 2"),
    (
        trigger("other", "AFTER UPDATE", READ)
        + function("f()", "UPDATE other SET n = 2 WHERE id = 1; RETURN 1").replace("DECLARE n int;", ""),
        "SELECT f()",
    ),
    (
        "CREATE VIEW v AS TABLE log;" + trigger("v", "INSTEAD OF INSERT", f"{READ}; INSERT INTO log VALUES (n)"),
        "INSERT INTO v VALUES ('')",
    ),
    (f"CREATE PROCEDURE p(OUT n int) LANGUAGE plpgsql AS $$ BEGIN {READ}; END $$", "CALL p(NULL)"),
    ("SELECT", f"DO $$ DECLARE n int; BEGIN {READ}; END $$"),
    ("SELECT", f"DO 'DECLARE n int; BEGIN {READ}; END' LANGUAGE plpgsql"),
    (BALANCE + "CREATE OPERATOR ### (RIGHTARG = int, FUNCTION = balance_of)", "SELECT ### id FROM other"),
    (
        BALANCE + "CREATE OPERATOR ### (RIGHTARG = int, FUNCTION = balance_of);" + function("f()", "RETURN ### 1"),
        "SELECT f()",
    ),
    (
        "CREATE TYPE purse AS (balance int);"
        + function("purse_of(int)", f"{READ}; RETURN ROW(n)", "purse")
        + "CREATE CAST (int AS purse) WITH FUNCTION purse_of",
        "SELECT id::purse FROM other",
    ),
    (
        BALANCE + "CREATE DOMAIN covered int CHECK (VALUE < balance_of(1)); ALTER TABLE loan ALTER amount TYPE covered",
        "INSERT INTO loan VALUES (1, 2, 3)",
    ),
    (
        function("step(int, int)", f"{READ}; RETURN n") + "CREATE AGGREGATE cover(int) (SFUNC = step, STYPE = int)",
        "SELECT cover(id) FROM other",
    ),
    (
        BALANCE + "CREATE RULE r AS ON INSERT TO loan DO ALSO INSERT INTO log VALUES (balance_of(1))",
        "INSERT INTO loan VALUES (1, 2, 3)",
    ),
    (BALANCE, "SELECT; SELECT balance_of(1)"),
    (
        "CREATE SCHEMA b; CREATE TABLE b.account (id int PRIMARY KEY, balance int);" + BALANCE,
        "SELECT balance_of(1)",
    ),
)
DEBIT = function(
    "debit(k int)", "UPDATE account SET balance = balance - 1 WHERE id = k RETURNING balance INTO n; RETURN n"
)
LOCKED = "SELECT balance INTO n FROM account a WHERE a.id = k {} FOR UPDATE; RETURN n"
# The same for code that cannot meet a change of the first account.
BYSTANDERS = (
    (
        function("f()", "-- FROM account\n RAISE NOTICE 'FROM account'; RETURN (SELECT max(id) FROM other)"),
        "SELECT f()",
    ),
    (BALANCE, "SELECT balance FROM account WHERE id = 2"),
    (function("f()", f"{READS % 'undecided'}; {READ}; {READS % 'wait'}; RETURN n"), "SELECT f()"),
    (DEBIT, "SELECT debit(2)"),
    (DEBIT + "ALTER TABLE account ADD CHECK (balance >= 0)", "SELECT debit(2)"),
    (
        function("f()", "EXECUTE 'SELECT n FROM oth' || 'er' INTO n; RETURN n; EXCEPTION WHEN OTHERS THEN RETURN 0"),
        "SELECT f()",
    ),
    (DEBIT + function("f()", "EXECUTE 'SELECT debit($1)' INTO n USING 2; RETURN n"), "SELECT f()"),
    (function("f(k int)", LOCKED.format("")), "SELECT f(2)"),
    (trigger("loan", "BEFORE INSERT", "INSERT INTO log VALUES (NEW.account)"), "INSERT INTO loan VALUES (1, 2, 3)"),
    (
        trigger("loan", "AFTER INSERT", "UPDATE account SET balance = balance + NEW.amount WHERE id = NEW.account"),
        "INSERT INTO loan VALUES (1, 2, 3)",
    ),
    (trigger("loan", "AFTER DELETE", READ), "INSERT INTO loan VALUES (1, 2, 3)"),
    (
        trigger("account", "BEFORE UPDATE", "n := 1 WHERE NEW.balance IS DISTINCT FROM OLD.balance"),
        "UPDATE account SET balance = 1 WHERE id = 2",
    ),
)
POOR = "IF n < 50 THEN RAISE 'insufficient'; END IF"
SPEND = "UPDATE account SET balance = balance - 50 WHERE id = 1"
CHECKED = "ALTER TABLE account ADD CHECK (balance >= 0);"
COVERED = BALANCE + "CREATE DOMAIN covered int CHECK (VALUE < coalesce(balance_of(1), 0));"
DYNAMIC = "EXECUTE 'SELECT coalesce(max(balance), 0) FROM acc' || 'ount WHERE id = 1' INTO n"
CATCH = "EXCEPTION WHEN OTHERS THEN RETURN 0"
TENANTS = "CREATE SCHEMA b; CREATE TABLE b.account (LIKE account); ALTER TABLE account RENAME TO a; CREATE SCHEMA c;"
TENANTS += "ALTER TABLE a SET SCHEMA c; ALTER TABLE c.a RENAME TO account; CREATE VIEW v AS TABLE c.account;"
# The same for code that would fail or decline while the first account is empty or gone.
REFUSERS = (
    (function("f()", f"{READ} FOR UPDATE; {POOR}; RETURN 1"), "SELECT f()"),
    (function("f()", f"{READ} AND treaty_at.wait(account) FOR UPDATE; {POOR}; RETURN 1"), "SELECT f()"),
    (function("f()", f"{SPEND}; ASSERT FOUND; RETURN 1"), "SELECT f()"),
    (CHECKED + function("f()", f"{SPEND}; RETURN 1"), "SELECT f()"),
    (CHECKED + function("f()", f"{SPEND}; RETURN 1; EXCEPTION WHEN check_violation THEN RETURN 0"), "SELECT f()"),
    (CHECKED + trigger("other", "BEFORE INSERT", SPEND), "INSERT INTO other VALUES (2, 2)"),
    (trigger("other", "BEFORE INSERT", f"{READ}; {POOR}"), "INSERT INTO other VALUES (2, 2)"),
    (trigger("other", "AFTER INSERT", f"{READ}; {POOR}", "INITIALLY DEFERRED"), "INSERT INTO other VALUES (2, 2)"),
    (trigger("other", "BEFORE UPDATE", f"{READ} FOR UPDATE; {POOR}"), "UPDATE other SET n = 2"),
    (function("f()", "UPDATE account SET balance = 1 / balance WHERE id = 1; RETURN 1"), "SELECT f()"),
    (COVERED + "ALTER TABLE loan ALTER amount TYPE covered", "INSERT INTO loan VALUES (1, 2, 3)"),
    (COVERED + function("f(k covered)", "RETURN k"), "INSERT INTO other VALUES (2, f(3))"),
    (BALANCE + "ALTER TABLE other ADD CHECK (n < coalesce(balance_of(1), 0))", "INSERT INTO other VALUES (2, 2)"),
    (BALANCE + "ALTER TABLE other ALTER n SET NOT NULL", "INSERT INTO other VALUES (2, nullif(balance_of(1), 0))"),
    (function("f()", f"{DYNAMIC}; {POOR}; RETURN 1"), "SELECT f()"),
    (function("f()", f"{DYNAMIC}; {POOR}; RETURN 1; {CATCH}"), "SELECT f()"),
    *(
        (
            TENANTS + function("f()", f"{READ}; n := coalesce(n, 0); {POOR}; {end}", options="SET search_path = c"),
            "SELECT f()",
        )
        for end in ("RETURN 1", f"RETURN 1; {CATCH}")
    ),
)
FORMS = {"probes": False, "extension": True}


def steps(session, is_native, text):
    """What a client sends for a statement."""
    if is_native or text.startswith("INSERT") and "SELECT" not in text:
        return [text]
    as_code = f"SELECT treaty_at.before_read($plan${json.dumps([{'Call': text}])}$plan$)"
    if text.startswith(("CALL", "DO")):
        return [as_code, text, AFTER]
    if ";" in text:
        return [as_code, "SELECT treaty_at.before_read(NULL)", text, AFTER]
    return [before(session, text), text, *["SELECT treaty_at.wait_for_locked_rows()"] * ("FOR UPDATE" in text), AFTER]


def run(session, texts):
    """The first answer that is an error, or else the last one."""
    for text in texts:
        if (answer := session.attempt(text)).error:
            break
    return answer


def after_error(session, is_native, xid, setup, text, answer, sent):
    """What a client makes of an error that is no conflict."""
    names = {"C": "state", "s": "schema", "t": "table", "n": "constraint", "D": "detail", "W": "context"}
    fields = {name: answer.error.get(code) for code, name in names.items()} | {"statement": text}
    session.sql("ROLLBACK AND CHAIN")
    join(session, setup, is_hooked=is_native, xid=xid)
    probes = [step for step in steps(session, False, text or "INSERT") if "before_read" in step]
    fields["age_ms"] = (time.monotonic() - sent) * 1000
    check = [f"SELECT treaty_at.after_error($e${json.dumps(fields)}$e$)", *probes, "SELECT treaty_at.fail_again()"]
    verdict = run(session, check)
    return answer if "stands" in verdict.error["M"] else verdict


def branch(session, is_native, *texts, setup="SELECT", xid=""):
    """Runs a whole local transaction. Returns its xid, and its first error or the result of its seal."""
    xid, sent = join(session, setup, is_hooked=is_native, xid=xid), time.monotonic()
    for text in texts:
        if (answer := run(session, steps(session, is_native, text))).error:
            break
    else:
        text, answer = None, session.attempt(f"SELECT treaty_at.seal('{xid}')")
    if answer.error and answer.state.startswith(("22", "23", "P0")):
        answer = after_error(session, is_native, xid, setup, text, answer, sent)
    session.sql("ROLLBACK" if answer.error else "COMMIT")
    return xid, answer


def impatiently(session, is_native, *texts):
    return branch(session, is_native, *texts, setup="SET LOCAL treaty.lock_wait = 0")


def release(db, holder):
    db.root.sql(f"SELECT treaty_at.release('{holder}')")


def each_schema(db, cases):
    """Yields each case's statement, while the database has its schema."""
    owner = db.direct()
    for schema, text in cases:
        owner.sql(f"DROP SCHEMA IF EXISTS public, b, c CASCADE; CREATE SCHEMA public; {TABLES} {schema}")
        yield text


def test_code_that_reads_an_undecided_row_waits(w):
    for form, is_native in FORMS.items():
        db = database(w, "SELECT", is_native)
        db.root.sql("ALTER SCHEMA public OWNER TO app")
        session = db.direct()
        for text in each_schema(db, READERS):
            holder = hold(db, "UPDATE account SET balance = 1000 WHERE id = 1")
            answer = impatiently(session, is_native, text)[1]
            check(f"{form}: {text} waits", is_conflict(answer), vars(answer))
            undo(db, holder)
            xid, answer = impatiently(session, is_native, text)
            check_equal(f"{form}: {text} without a holder", answer.error, None)
            release(db, xid)
        for text in each_schema(db, BYSTANDERS):
            holder = hold(db, "UPDATE account SET balance = 1000 WHERE id = 1")
            xid, answer = impatiently(session, is_native, text)
            check_equal(f"{form}: {text} beside a holder", answer.error, None)
            release(db, xid), release(db, holder)


def test_a_function_in_c_waits_unless_it_is_known_to_read_no_table(w):
    for form, is_native in FORMS.items():
        db = database(w, TABLES, is_native)
        db.root.sql(
            """CREATE EXTENSION refint; CREATE EXTENSION "uuid-ossp"; CREATE TRIGGER t AFTER INSERT ON other
            FOR EACH ROW EXECUTE FUNCTION check_primary_key('n', 'account', 'balance')"""
        )
        session, holder = db.direct(), hold(db, "UPDATE account SET balance = 1000 WHERE id = 1")
        answer = impatiently(session, is_native, "INSERT INTO other VALUES (2, 1000)")[1]
        check(f"{form}: the trigger's query waits", is_conflict(answer), vars(answer))
        answer = impatiently(session, is_native, "SELECT uuid_generate_v4() FROM account WHERE id = 2")[1]
        check_equal(f"{form}: a common extension's function", answer.error, None)
        undo(db, holder)


def test_code_does_not_refuse_for_an_undecided_row(w):
    for form, is_native in FORMS.items():
        db = database(w, "SELECT", is_native)
        db.root.sql("ALTER SCHEMA public OWNER TO app")
        session = db.direct()
        for text in each_schema(db, REFUSERS):
            table = "v" if db.root.sql("SELECT to_regnamespace('c')") else "account"
            for change in f"UPDATE {table} SET balance = 0 WHERE id = 1", f"DELETE FROM {table} WHERE id = 1":
                holder = hold(db, change)
                answer = impatiently(session, is_native, text)[1]
                check(f"{form}: {text} waits for {change}", is_conflict(answer), vars(answer))
                undo(db, holder)


def test_a_change_that_comes_and_goes_around_a_function(w):
    """The function is newer than the install, and the session's last one had another body."""
    db = database(w, TABLES, is_native=False)
    session = db.direct()
    session.sql(function("balance_of(k int)", "RETURN (SELECT n FROM other)") + DEBIT)
    agents_round(db)
    branch(session, False, "SELECT balance_of(1)")
    session.sql("DROP FUNCTION balance_of;" + BALANCE)
    agents_round(db)
    for text, change in (
        ("SELECT balance_of(1)", "UPDATE account SET balance = 1000 WHERE id = 1"),
        ("SELECT debit(1)", "DELETE FROM account WHERE id = 1"),
    ):
        for is_compiled in False, True:
            join(session, is_hooked=False)
            probe = call("before_text", compile_text(session, text), []) if is_compiled else before(session, text)
            check_equal("the first probe", session.sql(probe), "clear" if is_compiled else "t")
            holder = hold(db, change)
            session.sql(text)
            undo(db, holder)
            session.fails(AFTER, "40001", holder, "has rolled back", "trigger reads public.account")
            session.sql("ROLLBACK")


def test_a_temporary_function_or_a_query_in_a_string_is_the_only_routine(w):
    for is_native in FORMS.values():
        db = database(w, TABLES, is_native)
        session = db.direct()
        hold(db, "UPDATE account SET balance = 1000 WHERE id = 1")
        answer = impatiently(session, is_native, "SELECT query_to_xml('TABLE account', true, true, '')")[1]
        check("query_to_xml() waits", is_conflict(answer), vars(answer))
        for table in "other", "account":
            session.sql(
                "DROP FUNCTION IF EXISTS pg_temp.f;" + function("pg_temp.f()", f"PERFORM FROM {table}; RETURN 1")
            )
            answer = impatiently(session, is_native, "SELECT pg_temp.f()")[1]
            check_equal(f"whether its read of {table} waits", is_conflict(answer), table == "account")


def test_a_database_without_routines_keeps_its_short_probes(w):
    db = database(w, TABLES, is_native=False)
    session, read, write = db.direct(), "SELECT n FROM other", "UPDATE other SET n = 2"
    join(session, is_hooked=False)
    run(session, steps(session, False, write))
    check_equal("a read after a write", session.sql(call("after_text", compile_text(session, read), [])), "clear")


ADVISORY = "PERFORM pg_advisory_xact_lock(k); RETURN 1"
# A schema, and a statement that locks what the number stands for.
LOCKERS = (
    ("SELECT", "SELECT pg_advisory_xact_lock({})"),
    ("SELECT", "SELECT pg_catalog.PG_TRY_ADVISORY_XACT_LOCK(-5, {})"),
    (function("f(k int)", ADVISORY), "SELECT f({})"),
    (function("f(k int)", "IF pg_try_advisory_xact_lock(k) THEN RETURN 1; END IF; RETURN 0"), "SELECT f({})"),
    (function("f(k int)", LOCKED.format("")), "SELECT f({})"),
    (function("f(k int)", LOCKED.format("AND treaty_at.wait(a)")), "SELECT f({})"),
    (function("f(k int)", "EXECUTE 'SELECT FROM account WHERE id = $1 FOR UPDATE' USING k; RETURN 1"), "SELECT f({})"),
    (
        trigger("other", "BEFORE INSERT", "PERFORM FROM account WHERE id = NEW.n FOR NO KEY UPDATE"),
        "INSERT INTO other VALUES (random() * 1e9, {})",
    ),
    (function("f(k int)", LOCKED.format("")), "SELECT; SELECT f({})"),
    (
        trigger("log", "BEFORE DELETE", "PERFORM FROM account WHERE id = OLD.line::int FOR UPDATE; RETURN NULL")
        + "INSERT INTO log VALUES ('1'), ('2')",
        "SELECT; DELETE FROM log WHERE line = '{}'",
    ),
    ("SELECT", "DO $$ BEGIN PERFORM FROM account WHERE id = {} FOR UPDATE; END $$"),
)


def test_a_lock_lasts_until_the_decision(w):
    for form, is_native in FORMS.items():
        db = database(w, "SELECT", is_native)
        db.root.sql("ALTER SCHEMA public OWNER TO app")
        session = db.direct()
        for text in each_schema(db, LOCKERS):
            holder, answer = branch(session, is_native, text.format(1))
            check(f"{form}: {text} needs a branch", answer.rows, vars(answer))
            check_equal(
                f"{text} in the same one", branch(session, is_native, text.format(1), xid=holder)[1].error, None
            )
            bystander, answer = impatiently(session, is_native, text.format(2))
            check_equal(f"{form}: {text} for another key", answer.error, None)
            answer = impatiently(session, is_native, text.format(1))[1]
            check(f"{form}: {text} waits", is_conflict(answer) and holder in answer.error["D"], vars(answer))
            undo(db, holder)
            next_one, answer = impatiently(session, is_native, text.format(1))
            check_equal(f"{form}: {text} after the decision", answer.error, None)
            release(db, bystander), release(db, next_one)
            check_equal("what is left", db.undecided(), 0)


def test_a_lock_that_shares_its_row_with_a_foreign_key_is_kept(w):
    db = database(w, TABLES + function("f(k int)", "PERFORM FROM account WHERE id = k FOR SHARE; RETURN 1"), False)
    session, other = db.direct(), db.direct()
    other.sql("BEGIN; INSERT INTO loan VALUES (1, 1, 1), (2, 2, 2)")
    for key in "1", "2":
        branch(session, False, f"SELECT f({key})")
    check_equal("the kept locks", db.root.sql("SELECT new_key FROM treaty_at.change ORDER BY changed"), "(1)\n(2)")


def test_the_kinds_of_advisory_locks(w):
    shared, exclusive = "SELECT pg_advisory_xact_lock_shared(1)", "SELECT pg_advisory_xact_lock(1)"
    w.root.sql("CREATE ROLE reader LOGIN")
    for is_native in FORMS.values():
        db = database(w, TABLES, is_native)
        session = db.direct()
        holder = branch(session, is_native, shared)[0]
        second, answer = impatiently(session, is_native, shared)
        check_equal("a second shared lock", answer.error, None)
        release(db, second)
        join(session, is_hooked=is_native)
        waiter = threads.submit(run, session, steps(session, is_native, exclusive))
        until("it waits", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE classid = 7094") == "1")  # noqa: B023
        undo(db, holder)
        check_equal("the lock after its holder's rollback", waiter.result().error, None)
        session.sql("ROLLBACK")
        answer = branch(session, is_native, exclusive, setup="SET LOCAL treaty.keep_locks = off")[1]
        check_equal("a lock that is not kept", (answer.error, answer.rows), (None, ""))
        for who, setup in (session, "SET TRANSACTION READ ONLY"), (db.direct(w.dsn_of("reader", db.name)), "SELECT"):
            answer = branch(who, is_native, exclusive, setup=setup)[1]
            check("it cannot write", answer.state == "0A000" and "keep_locks" in answer.error["M"], vars(answer))


def test_a_function_never_reads_past_a_lock_that_it_must_wait_for(w):
    """A limit of 100, under a lock in a function. The holder lends 70 in its second branch."""
    lend = (
        "IF (SELECT coalesce(sum(amount), 0) FROM loan) < 30 THEN INSERT INTO loan VALUES (2, 2, 70); END IF; RETURN 1"
    )
    for form, is_native in FORMS.items():
        for lock, own in (
            ("PERFORM pg_advisory_xact_lock(1)", "SELECT pg_advisory_xact_lock(1)"),
            ("n := pg_try_advisory_xact_lock(1)::int", "SELECT pg_advisory_xact_lock(1)"),
            ("PERFORM FROM account WHERE id = 1 FOR UPDATE", "SELECT FROM account WHERE id = 1 FOR UPDATE"),
        ):
            db = database(w, TABLES + function("lend()", f"{lock}; {lend}"), is_native)
            first, second = db.direct(), db.direct()
            holder = branch(first, is_native, own)[0]
            rival = threads.submit(branch, second, is_native, "SELECT lend()")
            until("it waits", lambda: db.root.sql("SELECT count(*) FROM pg_locks WHERE classid = 7094") == "1")  # noqa: B023
            branch(first, is_native, "INSERT INTO loan VALUES (1, 3, 70)", xid=holder)
            release(db, holder)
            answer = rival.result()[1]
            check(f"{form}: {lock} ends", not answer.error or is_conflict(answer), vars(answer))
            check_equal(f"{form}: what is lent behind {lock}", db.root.sql("SELECT sum(amount) FROM loan"), "70")


def test_a_definer_keeps_locks_that_its_caller_could_not_take(w):
    w.root.sql("CREATE ROLE teller LOGIN")
    for is_native in FORMS.values():
        db = database(w, TABLES + function("f(k int)", LOCKED.format(""), options="SECURITY DEFINER"), is_native)
        holder, answer = branch(db.direct(w.dsn_of("teller", db.name)), is_native, "SELECT f(1)")
        check_equal("the teller's call", answer.error, None)
        answer = impatiently(db.direct(), is_native, "UPDATE account SET balance = 0 WHERE id = 1")[1]
        check("a writer waits", is_conflict(answer) and holder in answer.error["D"], vars(answer))


def test_a_caught_conflict_fails_the_local_transaction(w):
    write = "UPDATE account SET balance = 0 WHERE id = 1; RETURN 1"
    insert = "INSERT INTO loan VALUES (1, 1, 1)"
    schema = (
        function("swallows()", f"{write}; EXCEPTION WHEN OTHERS THEN RETURN 0")
        + function("inserts()", f"{insert}; RETURN 1; EXCEPTION WHEN OTHERS THEN RAISE 'no'")
        + function("wraps()", "RETURN inserts(); EXCEPTION WHEN raise_exception THEN RETURN 0")
        + function("passes()", f"{write}; EXCEPTION WHEN unique_violation THEN RETURN 0")
    )
    for form, is_native in FORMS.items():
        db = database(w, TABLES + schema, is_native)
        session = db.direct()
        holder = branch(session, is_native, "SELECT FROM account WHERE id = 1 FOR UPDATE")[0]
        for text in "SELECT swallows()", "SELECT wraps()", f"DO $$ BEGIN {insert}; EXCEPTION WHEN OTHERS THEN END $$":
            answer = impatiently(session, is_native, text)[1]
            check_equal(f"{form}: {text}", answer.state, "40001")
        xid = join(session, "SET LOCAL treaty.lock_wait = 0", is_hooked=is_native)
        session.sql("SAVEPOINT s")
        check("the client gets the conflict", is_conflict(run(session, steps(session, is_native, "SELECT passes()"))))
        release(db, holder)
        session.sql("ROLLBACK TO s")
        answer = run(session, [*steps(session, is_native, "SELECT passes()"), f"SELECT treaty_at.seal('{xid}')"])
        check_equal(f"{form}: a statement that the client repeats", answer.error, None)


def test_nowait_ends_the_wait_at_once(w):
    lock = "SELECT FROM account WHERE id = 1 FOR UPDATE NOWAIT"
    for form, is_native in FORMS.items():
        schema = function("f()", lock.replace("SELECT", "PERFORM") + "; RETURN 1")
        schema += function("tries()", "RETURN f(); EXCEPTION WHEN lock_not_available THEN RETURN 0")
        db = database(w, TABLES + schema, is_native)
        session = db.direct()
        hold(db, "UPDATE account SET balance = 0 WHERE id = 1")
        if is_native:
            check_equal("a function that catches it", branch(session, True, "SELECT tries()")[1].error, None)
        for text in (lock, "SELECT f()")[: 1 + is_native]:
            setup = "SET LOCAL treaty.lock_wait = '1h'" + "; SET LOCAL treaty.nowait = on" * (not is_native)
            answer = branch(session, is_native, text, setup=setup)[1]
            check_equal(
                f"{form}: {text}", (answer.state, answer.error["H"]), ("55P03", "NOWAIT does not wait for the holder.")
            )


main(globals())
