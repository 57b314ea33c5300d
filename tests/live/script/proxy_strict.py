#!/usr/bin/env python3
"""treaty-proxy --strict, and commits that meet an open local transaction.

usage: proxy_strict.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]
"""

import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import check, select_cases, until  # noqa: E402
from proxy_world import ProxyWorld, client_command  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
OUTSIDE = "SET treaty_xid = '';\n"
DEBIT = "UPDATE account SET balance = balance - 30 WHERE id = 1;"
TOP_UP = "UPDATE account SET balance = balance + 50 WHERE id = 1;"
SCHEMA = """
CREATE TABLE account (id int PRIMARY KEY, balance int, name varchar(20) UNIQUE);
CREATE TABLE card (id int PRIMARY KEY, account int, n int,
                   FOREIGN KEY (account) REFERENCES account (id) ON DELETE CASCADE);
CREATE TABLE deposit (id int PRIMARY KEY);
CREATE TABLE keyless (n int);
CREATE TABLE spare (id int PRIMARY KEY);
CREATE VIEW accounts AS SELECT * FROM account;
"""
ROUTINES = {
    "postgresql": f"""
CREATE PROCEDURE top_up() LANGUAGE sql AS $$ {TOP_UP} $$;
CREATE FUNCTION topped() RETURNS int LANGUAGE sql AS $$ {TOP_UP} SELECT 1 $$;
CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {TOP_UP} RETURN NEW; END $$;
CREATE TRIGGER fire AFTER INSERT ON deposit FOR EACH ROW EXECUTE FUNCTION fire();
CREATE PROCEDURE late() LANGUAGE sql AS $$ UPDATE card SET n = 7; {TOP_UP} $$;
""",
    "mysql": f"""
CREATE PROCEDURE top_up() {TOP_UP}
CREATE TRIGGER fire AFTER INSERT ON deposit FOR EACH ROW {TOP_UP}
DELIMITER //
CREATE FUNCTION topped() RETURNS int DETERMINISTIC MODIFIES SQL DATA BEGIN {TOP_UP} RETURN 1; END//
CREATE PROCEDURE late() BEGIN UPDATE card SET n = 7; {TOP_UP} END//
CREATE PROCEDURE commits() BEGIN {TOP_UP} COMMIT; SELECT 1; SELECT 2; END//
""",
}


class Client:
    """A connection that stays open between statements."""

    def __init__(self, dsn: str) -> None:
        comments = ["--comments"] if dsn.startswith("mysql") else []
        self.process = subprocess.Popen(
            client_command(dsn) + comments,
            stdin=subprocess.PIPE,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def send(self, text: str) -> "Client":
        print(text, file=self.process.stdin, flush=True)
        return self

    def run(self, text: str) -> "Client":
        self.send(text + " SELECT 'done';")
        assert self.process.stdout
        line = self.process.stdout.readline()
        check(text, line == "done\n", line)
        return self

    def close(self) -> str:
        return self.process.communicate(timeout=90)[0]


def reset(kind: str) -> None:
    w.sql(
        w.dsn[kind],
        "DELETE FROM account; DELETE FROM deposit;"
        "INSERT INTO account VALUES (1, 100, 'a'), (2, 100, 'b'); INSERT INTO card VALUES (1, 2, 0)",
    )


def balance_is(kind: str, expected: int, what: str) -> None:
    got = w.sql(w.dsn[kind], "SELECT balance FROM account WHERE id = 1")
    check(f"{kind}: {what}", got == str(expected), got)


def holding(kind: str, text: str) -> str:
    xid = w.begin()
    w.sql(strict.dsn[kind], f"SET treaty_xid = '{xid}'; {text}")
    return xid


def refused(dsn: str, text: str, *words: str) -> None:
    said = Client(dsn).send(text).close()
    check(f"{dsn} refuses {text}", all(word in said for word in words), said)


def migrations_pass(kind: str) -> None:
    dsn = strict.dsn[kind]
    got = w.sql(
        dsn,
        OUTSIDE
        + """
        BEGIN; CREATE TABLE m (id int PRIMARY KEY); INSERT INTO m VALUES (1), (2);
        ALTER TABLE m ADD n int; UPDATE m SET n = id; UPDATE m SET id = id + 10; COMMIT;
        BEGIN; UPDATE m SET n = n + 1; SAVEPOINT s; DELETE FROM m; ROLLBACK TO SAVEPOINT s; COMMIT;
        BEGIN; DELETE FROM m; ROLLBACK;
        INSERT INTO keyless VALUES (1); UPDATE keyless SET n = 100;
        SELECT sum(id + m.n + keyless.n) FROM m, keyless; TRUNCATE m;""",
    )
    check("a migration's rows", got == "228", got)
    for text in ("NONSENSE;", "UPDATE m SET;"):
        refused(dsn, OUTSIDE + text, "syntax")
    values = ", ".join(f"({i}, 0)" for i in range(20))
    got = w.sql(hasty.dsn[kind], OUTSIDE + f"INSERT INTO m VALUES {values}; UPDATE m SET n = 2; SELECT sum(n) FROM m")
    check("more rows than rows_max", got == "40", got)
    reset(kind)
    if kind == "postgresql":
        got = w.sql(
            dsn,
            OUTSIDE + "CREATE INDEX CONCURRENTLY ON m (n); VACUUM m; COPY m FROM STDIN;\n50\t1\n\\.\n"
            "SELECT sum(n) FROM m",
        )
        check("COPY", got == "41", got)
    else:
        got = w.sql(dsn, OUTSIDE + "CALL commits(); SELECT 3")
        check("a procedure's results", got == "1\n2\n3", got)
        balance_is(kind, 150, "a procedure that commits")
        refused(dsn, OUTSIDE + "LOCK TABLES m WRITE;", "0A000")


def unbound_code_cannot_write(kind: str) -> None:
    reset(kind)
    refused(strict.dsn[kind], TOP_UP, "25000")
    for name in ("treaty_xid", "treaty_xid_once"):
        unbound = f"SET {name} = '' /* unbound */;\n"
        refused(strict.dsn[kind], unbound + TOP_UP, "25000", "TREATY_OUTSIDE")
        Client(strict.dsn[kind]).run(unbound).run(OUTSIDE + TOP_UP).close()
        Client(plain.dsn[kind]).run(unbound + TOP_UP).close()
    balance_is(kind, 300, "only unbound writes are refused, and only with --strict")


def outside_writes_leave_rollbacks_clean(kind: str) -> None:
    reset(kind)
    w.sql(w.dsn[kind], "INSERT INTO account VALUES (3, 0, 'c'), (4, 0, 'd')")
    everything = "SELECT * FROM account ORDER BY id; SELECT * FROM card; SELECT * FROM deposit"
    before = w.sql(w.dsn[kind], everything)
    xid = holding(
        kind, DEBIT + "UPDATE card SET n = 1; DELETE FROM account WHERE id = 3;INSERT INTO account VALUES (5, 0, 'e')"
    )
    free = "UPDATE account SET balance = balance + 1 WHERE id = 4;"
    texts = [
        TOP_UP,
        f"BEGIN; {free} {TOP_UP} COMMIT;",
        "DELETE FROM account WHERE id = 2;",
        "INSERT INTO account VALUES (3, 0, 'x');",
        "INSERT INTO account VALUES (9, 0, 'c');",
        "UPDATE account SET name = 'c' WHERE id = 4;",
        "INSERT INTO card VALUES (9, 5, 0);",
        "UPDATE account SET id = id + 10 WHERE id = 1;",
        "UPDATE accounts SET balance = 0;",
        "CALL top_up();",
        "SELECT topped();",
        "INSERT INTO deposit VALUES (1);",
        "TRUNCATE card;",
        "SELECT * FROM account WHERE id = 1 FOR UPDATE;",
    ]
    if kind == "postgresql":
        texts += [
            f"WITH x AS ({TOP_UP[:-1]} RETURNING id) SELECT * FROM x;",
            f"{free[:-1]}\\; {TOP_UP}",
            f"PREPARE p AS {TOP_UP} EXECUTE p;",
            f"DO $$ BEGIN {TOP_UP} END $$;",
            "EXPLAIN ANALYZE " + TOP_UP,
            "CREATE TEMP VIEW mine AS SELECT * FROM account; UPDATE mine SET balance = 0;",
        ]
        skips = "INSERT INTO account VALUES (4, 0, 'd') ON CONFLICT DO NOTHING;"
    else:
        texts += [
            "UPDATE account, card SET balance = 0, n = 5;",
            f"PREPARE p FROM '{TOP_UP[:-1]}'; EXECUTE p;",
            f"SET autocommit = 0; {TOP_UP} COMMIT;",
            "SET @x = topped();",
            "DO topped();",
            "SET STATEMENT max_statement_time = 60 FOR " + TOP_UP,
        ]
        skips = "INSERT IGNORE INTO account VALUES (4, 0, 'd');"
    for text in texts:
        refused(hasty.dsn[kind], OUTSIDE + text, "40001", xid)
    refused(hasty.dsn[kind], OUTSIDE + "DELETE FROM missing;", "exist")
    w.sql(
        hasty.dsn[kind],
        OUTSIDE + f"BEGIN; {skips} {free} COMMIT; UPDATE account SET balance = balance - 1 WHERE id = 4",
    )
    w.finish(xid, "rollback")
    check("the rollback restores every row", w.sql(w.dsn[kind], everything) == before)


def lock_waits() -> int:
    return len(w.tc.api("waits")["edges"])


def outside_writes_wait(kind: str) -> None:
    for text in (TOP_UP, f"BEGIN; {TOP_UP} COMMIT;", "CALL top_up();"):
        for decision, expected in (("rollback", 100), ("commit", 120)):
            reset(kind)
            xid = holding(kind, DEBIT)
            client = Client(strict.dsn[kind]).send(OUTSIDE + text)
            until(text + " waits", lock_waits)
            w.finish(xid, decision)
            said = client.close()
            check(f"{text} conflicts only after a rollback", ("40001" in said) == (decision == "rollback"), said)
            balance_is(kind, expected, f"{text} after a {decision}")


def table_locks_shorten_the_wait() -> None:
    kind = "postgresql"
    alter, new_key = "ALTER TABLE account ADD note text;", "UPDATE card SET id = 2;"
    blocked = "SELECT 1 FROM pg_stat_activity WHERE query LIKE '%pg_sleep(0.%' AND pid <> pg_backend_pid()"
    reset(kind)
    xid = holding(kind, DEBIT)
    for text in (
        alter + new_key,
        alter + TOP_UP,
        alter + "COPY deposit FROM STDIN;\n1\n\\.\n",
        "LOCK TABLE account;" + new_key,
    ):
        refused(strict.dsn[kind], f"{OUTSIDE} BEGIN; {text}", "40001", xid)
    # An earlier transaction's locks do not count.
    patient = Client(strict.dsn[kind]).run(f"{OUTSIDE} BEGIN; LOCK TABLE account; COMMIT; BEGIN;").send(new_key)
    until("it waits longer", lambda: w.sql(w.dsn[kind], blocked + " AND now() - xact_start > '2 s'"))
    migration = Client(strict.dsn[kind]).run(f"{OUTSIDE} BEGIN; {alter}")
    w.tc.decide(xid, "rollback")
    said = migration.send(new_key).close()
    check("a migration gives way to the undo", "40001" in said, said)
    until("the rollback ends", lambda: w.tc.status(xid) == "Rollbacked")
    said = patient.close()
    check("the patient write has met a rollback", "40001" in said, said)
    balance_is(kind, 100, "the undo is not blocked")


def unsupported_locking_reads_wait(kind: str) -> None:
    texts = [
        "SELECT balance FROM accounts WHERE id = 1 FOR UPDATE;",
        "BEGIN; SELECT a.balance FROM account a JOIN accounts USING (id) WHERE id = 1 FOR UPDATE; COMMIT;",
        "WITH x AS (SELECT balance FROM account ORDER BY id LIMIT 1 FOR UPDATE) SELECT * FROM x;",
    ]
    if kind == "postgresql":
        texts += [
            "SELECT balance FROM account, unnest(ARRAY[1]) u WHERE id = u FOR UPDATE;",
            "SELECT balance FROM (SELECT * FROM account) x WHERE id = 1 FOR UPDATE;",
            "CREATE TEMP VIEW mine AS SELECT balance FROM account WHERE id = 1; SELECT * FROM mine FOR UPDATE;",
        ]
    for limit in ("", "LIMIT 1"):
        read = f"SELECT balance FROM account WHERE id = 1 {limit} FOR UPDATE"
        texts.append(f"CREATE TEMPORARY TABLE z AS {read}; SELECT * FROM z;")
        if kind == "mysql":
            texts.append(f"SET @x = ({read}); SELECT @x;")
    reset(kind)
    for text in texts:
        xid = holding(kind, DEBIT)
        client = Client(strict.dsn[kind]).send(OUTSIDE + text)
        until(text + " waits", lock_waits)
        w.finish(xid, "rollback")
        got = client.close()
        check(text + " reads the restored balance", got.split() == ["100"], got)


def locking_subqueries_wait(kind: str) -> None:
    read = "SELECT balance FROM account WHERE id = 1 FOR UPDATE"
    for text in (f"UPDATE card SET n = ({read});", f"BEGIN; INSERT INTO card VALUES (2, 2, ({read})); COMMIT;"):
        for decision, expected in (("rollback", "0"), ("commit", "70")):
            reset(kind)
            xid = holding(kind, DEBIT)
            client = Client(strict.dsn[kind]).send(OUTSIDE + text)
            until(text + " waits", lock_waits)
            w.finish(xid, decision)
            said = client.close()
            got = w.sql(w.dsn[kind], "SELECT max(n) FROM card")
            check(f"{text} conflicts only after a rollback", ("40001" in said) == (decision == "rollback"), said)
            check(f"{text} stores {expected} after a {decision}", got == expected, got + said)


def hibernates_id_counter_is_a_sequence() -> None:
    direct, through = w.dsn["mysql"], strict.dsn["mysql"]
    w.sql(
        direct,
        """
        CREATE TABLE note_seq (next_val bigint); INSERT INTO note_seq VALUES (1);
        CREATE TABLE keyed_seq (next_val bigint, id int DEFAULT 1 PRIMARY KEY); INSERT INTO keyed_seq VALUES (1, 1);
        CREATE TABLE hibernate_sequences (sequence_name varchar(255) PRIMARY KEY, next_val bigint);
        CREATE TABLE wide_seq (next_val bigint, id int PRIMARY KEY, n int); INSERT INTO wide_seq VALUES (1, 1, 1)""",
    )

    def refill(table: str, old: int) -> str:
        return (
            f"SET autocommit = 0; select next_val as id_val from {table} for update;"
            f"update {table} set next_val= {old + 50} where next_val={old}; COMMIT;"
        )

    def after_rollback(table: str, text: str) -> str:
        w.finish(holding("mysql", text), "rollback")
        return w.sql(direct, f"SELECT next_val FROM {table}")

    for table in ("note_seq", "keyed_seq"):
        reset("mysql")
        undecided = holding("mysql", DEBIT + refill(table, 1))
        other = holding("mysql", refill(table, 51))  # a wait would take ten minutes
        w.sql(through, OUTSIDE + refill(table, 101))
        w.finish(undecided, "rollback")
        w.finish(other, "rollback")
        balance_is("mysql", 100, "the write beside a refill is undone")
        check(table + " stays advanced", w.sql(direct, f"SELECT next_val FROM {table}") == "151")
        check(
            "other writes to it are undone",
            after_rollback(table, f"UPDATE {table} SET next_val = next_val + 1") == "151",
        )
    check(
        "a table generator stays advanced",
        "50"
        == after_rollback(
            "hibernate_sequences",
            """
        BEGIN; select tbl.next_val from hibernate_sequences tbl where tbl.sequence_name='a' for update;
        insert into hibernate_sequences (sequence_name, next_val) values ('a', 0);
        update hibernate_sequences set next_val=50 where next_val=0 and sequence_name='a'; COMMIT""",
        ),
    )
    check(
        "a write that names the key is undone",
        after_rollback("keyed_seq", "UPDATE keyed_seq SET next_val = 7 WHERE next_val = 151 AND id = 1") == "151",
    )
    check("a table with other columns is undone", after_rollback("wide_seq", refill("wide_seq", 1)) == "1")
    report = subprocess.run([sys.argv[3], "at", "check", direct], capture_output=True, text=True, check=False).stdout
    named = {line.split()[0].rpartition(".")[2] for line in report.splitlines() if "id counter" in line}
    check("the check names the counters", named == {"note_seq", "keyed_seq", "hibernate_sequences"}, report)

    client = Client(through).send(OUTSIDE).run("update keyed_seq set next_val=151 where next_val=151;")
    w.sql(direct, "ALTER TABLE keyed_seq ADD n int")
    xid = w.begin()
    client.run(f"SET treaty_xid = '{xid}'; update keyed_seq set next_val=9 where next_val=151;").close()
    w.finish(xid, "rollback")
    check("a migrated table is no counter", w.sql(direct, "SELECT next_val FROM keyed_seq") == "151")


def an_uncovered_table_waits(kind: str) -> None:
    w.sql(
        w.dsn[kind],
        {
            "postgresql": "CREATE FUNCTION uncover() RETURNS int LANGUAGE sql AS 'DROP TABLE account; SELECT 1'",
            "mysql": "DELIMITER //\nCREATE FUNCTION uncover() RETURNS int DETERMINISTIC "
            "BEGIN DROP TEMPORARY TABLE account; RETURN 1; END//",
        }[kind],
    )
    for text in TOP_UP, "SELECT balance FROM account WHERE id = 1 FOR UPDATE;":
        reset(kind)
        client = Client(strict.dsn[kind]).send(OUTSIDE)
        client.run("CREATE TEMPORARY TABLE account (id int PRIMARY KEY, balance int);")
        client.run(text + text + "SELECT 1 FROM card WHERE uncover() = 0;")
        xid = holding(kind, DEBIT)
        client.send(text)
        until(text + " waits", lock_waits)
        w.finish(xid, "rollback")
        client.close()
        balance_is(kind, 100, "the uncovered row is restored")


def a_locking_read_starts_no_snapshot() -> None:
    reset("mysql")
    said = (
        Client(strict.dsn["mysql"])
        .send(
            OUTSIDE + "PREPARE p FROM 'SELECT 7'; BEGIN;"
            "SELECT DISTINCT n FROM account JOIN card ON account = account.id FOR UPDATE; EXECUTE p; COMMIT;"
        )
        .close()
    )
    check("EXECUTE follows a locking read", said.split() == ["0", "7"], said)


def execute_follows_an_early_snapshot() -> None:
    early = "BEGIN; SELECT id FROM card WHERE EXISTS (SELECT 1 FROM deposit WHERE id = card.account FOR UPDATE);"
    prepare = OUTSIDE + "PREPARE p FROM 'SELECT balance FROM account WHERE id = ?'; SET @id = 1;"
    reset("mysql")
    client = Client(strict.dsn["mysql"]).run(prepare + early)
    w.sql(w.dsn["mysql"], TOP_UP)
    said = client.send("EXECUTE p USING @id; COMMIT;").close()
    check("EXECUTE reads the current row", said == "150\n", said)
    w.sql(w.dsn["mysql"], "CREATE PROCEDURE prepares() PREPARE p FROM 'SELECT 7 + ?'")
    replaced = f"{prepare} CALL prepares(); {early} EXECUTE p USING @id;"
    refused(strict.dsn["mysql"], replaced, "0A000")
    said = w.sql(strict.dsn["mysql"], "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;" + replaced)
    check("READ COMMITTED needs no prepared text", said == "8", said)
    database = w.sql(w.dsn["mysql"], "SELECT DATABASE()")
    refused(
        strict.dsn["mysql"],
        f"{OUTSIDE} CREATE DATABASE other; USE other; PREPARE p FROM 'DROP TABLE IF EXISTS card';"
        f"USE {database}; {early} EXECUTE p;",
        "0A000",
        "database other",
    )
    xid = holding("mysql", DEBIT)
    refused(hasty.dsn["mysql"], f"{OUTSIDE} PREPARE p FROM '{TOP_UP[:-1]}'; {early} EXECUTE p;", "40001", xid)
    w.finish(xid, "rollback")


def executed(kind: str, text: str, argument: str = "") -> str:
    """PREPARE and EXECUTE of a text with at most one ?."""
    if kind == "postgresql":
        return f"PREPARE p AS {text.replace('?', '$1')}; EXECUTE p{argument and f'({argument})'};"
    return f"PREPARE p FROM '{text}'; SET @a = {argument or 0}; EXECUTE p{argument and ' USING @a'};"


def execute_waits_like_its_statement(kind: str) -> None:
    reset(kind)
    dsn = hasty.dsn[kind]
    xid = holding(kind, DEBIT)
    read = "SELECT balance FROM account WHERE id = ?"
    write = "UPDATE account SET balance = balance + 1 WHERE id = ?"
    for begin in (OUTSIDE, OUTSIDE + "BEGIN;"):
        got = w.sql(dsn, begin + executed(kind, read, "1"))
        check("a prepared read waits for nothing", got == "70", got)
        for text in (write, read + " FOR UPDATE"):
            w.sql(dsn, begin + executed(kind, text, "2") + "COMMIT;")
            refused(dsn, begin + executed(kind, text, "1"), "40001", xid)
        refused(dsn, begin + executed(kind, "SELECT topped()"), "40001", xid)
    if kind == "postgresql":
        refused(dsn, OUTSIDE + executed(kind, write, "0 + 1"), "40001", xid)
    else:
        w.sql(dsn, OUTSIDE + executed(kind, "DROP TEMPORARY TABLE IF EXISTS staging"))
        refused(dsn, OUTSIDE + executed(kind, "CALL top_up()"), "40001", xid)
    w.finish(xid, "rollback")
    got = w.sql(dsn, OUTSIDE + executed(kind, read, "1 + 1"))
    check("the free row was written", got == "102", got)
    balance_is(kind, 100, "the held row was not")


def execute_answers_like_the_server() -> None:
    w.sql(
        w.dsn["mysql"],
        "CREATE PROCEDURE replaces() PREPARE q FROM 'SELECT 2';"
        "CREATE PROCEDURE gives(OUT n int) SET n = 5; CREATE DATABASE elsewhere",
    )
    page = executed("mysql", "SELECT SQL_CALC_FOUND_ROWS id FROM account ORDER BY id LIMIT 1")
    for text in (
        f"PREPARE q FROM 'SELECT ROW_COUNT()'; {TOP_UP} EXECUTE q;",
        f"PREPARE q FROM 'SELECT FOUND_ROWS()'; {page} EXECUTE q;",
        page + "DEALLOCATE PREPARE p; SELECT FOUND_ROWS();",
        executed("mysql", "UPDATE account SET balance = ?", "7") + "SELECT ROW_COUNT();",
        executed("mysql", "CALL gives(?)", "1") + "SELECT @a;",
        "PREPARE q FROM 'SELECT 1';" + executed("mysql", "CALL replaces()") + "EXECUTE q;",
        f"USE elsewhere; PREPARE q FROM 'DROP TABLE IF EXISTS card'; USE {w.sql(w.dsn['mysql'], 'SELECT DATABASE()')};"
        "EXECUTE q; SELECT count(*) FROM card;",
    ):
        for begin in ("", "BEGIN;"):
            reset("mysql")
            wanted = w.sql(w.dsn["mysql"], begin + text)
            reset("mysql")
            got = w.sql(strict.dsn["mysql"], OUTSIDE + begin + text)
            check(f"{begin}{text} gives {wanted}", got == wanted, got)
    said = subprocess.run(
        [*client_command(strict.dsn["mysql"]), "--force"],
        text=True,
        capture_output=True,
        check=False,
        input=OUTSIDE + "PREPARE p FROM 'DELETE FROM missing';\nEXECUTE p;",
    ).stderr
    check("a failed PREPARE leaves nothing to execute", "1146" in said and "1243" in said, said)


def a_duplicate_after_analyze_is_no_conflict() -> None:
    for begin in ("", "BEGIN;"):
        reset("postgresql")
        client = Client(strict.dsn["postgresql"]).send(OUTSIDE)
        for key in range(3, 8):
            client.run(f"INSERT INTO card VALUES ({key}, 1, 0);")
        w.sql(w.dsn["postgresql"], "ANALYZE card; ALTER TABLE card SET (fillfactor = 90)")
        said = client.send(begin + "INSERT INTO card VALUES (3, 1, 0);").close()
        check(begin + " the server's error arrives", "duplicate key" in said, said)


def a_lock_taken_during_a_procedure_counts(kind: str) -> None:
    reset(kind)
    blocker = Client(w.dsn[kind]).run("BEGIN; UPDATE card SET n = 1;")
    caller = Client(hasty.dsn[kind]).send(OUTSIDE + "CALL late();")
    blocked = (
        "SELECT 1 FROM pg_locks WHERE NOT granted"
        if kind == "postgresql"
        else "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'UPDATE card%'"
    )
    until("the procedure runs", lambda: w.sql(w.dsn[kind], blocked))
    xid = holding(kind, DEBIT)
    blocker.close()
    said = caller.close()
    check("the procedure conflicts", "40001" in said, said)
    w.finish(xid, "rollback")
    balance_is(kind, 100, "the procedure is rolled back")


def commit(xid: str) -> str:
    """Returns the refusal, if there is one."""
    try:
        w.tc.decide(xid, "commit")
        return ""
    except SystemExit as refusal:
        return str(refusal)


def half_done(kind: str, dsn: str) -> tuple[str, Client]:
    """A transaction with a committed debit and an open top-up."""
    reset(kind)
    xid = holding(kind, DEBIT)
    return xid, Client(dsn).run(f"SET treaty_xid = '{xid}'; BEGIN; {TOP_UP}")


def commits_cover_open_work(kind: str) -> None:
    dsn = plain.dsn[kind]
    for ending, expected in (("COMMIT;", 120), ("ROLLBACK;", 70)):
        xid, client = half_done(kind, dsn)
        client.run(ending)
        w.finish(xid, "commit")
        client.close()
        balance_is(kind, expected, "a commit after " + ending)
    for text in (TOP_UP, "BEGIN; " + TOP_UP):
        refused(dsn, f"SET treaty_xid = '{xid}'; {text}", "25000", xid)
    balance_is(kind, 70, "no write under an ended xid")

    xid, client = half_done(kind, dsn)
    with ThreadPoolExecutor() as pool:
        asked = pool.submit(commit, xid)
        balance_is(kind, 70, "the top-up is not committed yet")
        client.send("COMMIT;").close()
    w.finish(xid, "rollback" if asked.result() else "commit")
    balance_is(kind, 100 if asked.result() else 120, "all or nothing if the commits race")

    xid, client = half_done(kind, dsn)
    client.close()
    check("a closed connection prevents the commit", "a local transaction on" in commit(xid))
    w.finish(xid, "rollback")
    balance_is(kind, 100, "the debit is undone")


def open_work_outlasts_proxy_and_coordinator(kind: str) -> None:
    mortal = w.proxy()
    xid, client = half_done(kind, mortal.dsn[kind])
    mortal.stop(signal.SIGKILL)
    client.close()
    w.tc.stop()
    w.tc.start()
    check("the commit says why", "had not finished" in commit(xid))
    w.finish(xid, "rollback")
    balance_is(kind, 100, "the debit is undone")


def pg_dump_passes() -> None:
    def dump(dsn: str, *options: str) -> list[str]:
        done = subprocess.run(["pg_dump", *options, dsn], capture_output=True, text=True, check=False, timeout=90)
        check("pg_dump succeeds", done.returncode == 0, done.stderr)
        return [line for line in done.stdout.splitlines() if "restrict " not in line]

    direct, via = w.dsn["postgresql"], strict.dsn["postgresql"]
    reset("postgresql")
    w.sql(direct, "SELECT lo_from_bytea(0, 'scan'); GRANT SELECT (name) ON account TO PUBLIC")
    xid = holding("postgresql", DEBIT)
    for options in [], ["--inserts"]:
        check("it equals a direct dump, and waits for no lock", dump(via, *options) == dump(direct, *options))
    dump(via, "--format=directory", "--jobs=2", "--file", w.folder + "/dump")
    w.finish(xid, "rollback")
    refused(via, "BEGIN READ ONLY; CALL top_up();", "25006")
    refused(via, "BEGIN READ ONLY; SET TRANSACTION READ WRITE; CALL top_up();", "25000")
    refused(via, "BEGIN READ ONLY; COMMIT \\; CALL top_up();", "25000")
    balance_is("postgresql", 100, "a read-only transaction lets no write pass")


def trust_is_reloaded() -> None:
    def reload(text: str, logged: str) -> None:
        before = proxy.log().count(logged)
        conf.write_text(text)
        proxy.process.send_signal(signal.SIGHUP)
        until(logged, lambda: proxy.log().count(logged) > before)

    conf = Path(w.folder, "trust.conf")
    conf.write_text("")
    proxy = w.proxy("--config", str(conf))
    for kind, dsn in proxy.dsn.items():
        reset(kind)
        xid = w.begin()
        join, deposit = f"SET treaty_xid = '{xid}';", "INSERT INTO deposit VALUES (1);"
        refused(dsn, join + deposit, "trust_tables", "stay after a rollback")
        client = Client(dsn).run(join + "UPDATE card SET n = 1;")
        reload("trust_tables = deposit\n", "trust settings reloaded")
        reload("nonsense\n", "not reloaded")
        client.run(deposit)
        reload("", "trust settings reloaded")
        said = client.send("INSERT INTO deposit VALUES (2);").close()
        check("an open connection loses the trust", "refused" in said, said)
        w.finish(xid, "rollback")
        balance_is(kind, 150, "the trigger ran once, and its write stays")
    check("it stops", proxy.stop() == 0)


def nothing_is_written_without_the_coordinator() -> None:
    lonely = w.proxy("--request-timeout=300ms")
    w.tc.stop(signal.SIGKILL)
    for each in w.kinds:
        reset(each)
        refused(lonely.dsn[each], OUTSIDE + TOP_UP, "58000")
        w.sql(lonely.dsn[each], OUTSIDE + "SELECT * FROM account; DROP TABLE spare")
        balance_is(each, 100, "no write without the coordinator")


strict = w.proxy("--lock-wait=10min")
hasty = w.proxy("--lock-wait=20ms", "--rows-max=10")
plain = w.proxy("--strict=no", "--require-xid")
for each in w.kinds:
    w.sql(strict.dsn[each], OUTSIDE + SCHEMA + ROUTINES[each])
ON_EACH_KIND = (
    migrations_pass,
    unbound_code_cannot_write,
    outside_writes_leave_rollbacks_clean,
    outside_writes_wait,
    unsupported_locking_reads_wait,
    locking_subqueries_wait,
    an_uncovered_table_waits,
    execute_waits_like_its_statement,
    a_lock_taken_during_a_procedure_counts,
    commits_cover_open_work,
)
CASES = (
    *(partial(case, kind) for kind in w.kinds for case in ON_EACH_KIND),
    hibernates_id_counter_is_a_sequence,
    table_locks_shorten_the_wait,
    pg_dump_passes,
    trust_is_reloaded,
    a_duplicate_after_analyze_is_no_conflict,
    a_locking_read_starts_no_snapshot,
    execute_follows_an_early_snapshot,
    execute_answers_like_the_server,
    partial(open_work_outlasts_proxy_and_coordinator, "postgresql"),
    nothing_is_written_without_the_coordinator,
)
for case in select_cases(CASES, sys.argv[5:]):
    case()
