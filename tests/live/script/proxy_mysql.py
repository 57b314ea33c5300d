#!/usr/bin/env python3
"""treaty-proxy keeps its invariants on the protocol of MariaDB and MySQL.

usage: proxy_mysql.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE… | all]

The oracles are the same commands on a direct connection, a relay that records what the
server gets, and the tables after a global rollback. Some cases run with an old client's
capabilities and with a new one's. The cases in LONG run only when they are asked for.
"""

import ctypes
import ctypes.util
import os
import random
import struct
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial, update_wrapper
from itertools import product
from urllib.parse import urlsplit

from fixture import check, select_cases, until
from mysql_wire import (
    COMPRESS,
    CURSOR_EXISTS,
    IN_TRANSACTION,
    MULTI_STATEMENTS,
    NEW,
    OLD,
    PAYLOAD_MAX,
    Client,
    Recorder,
    Result,
    frame,
)
from proxy_world import ProxyWorld, client_command, with_port

sys.path.append(os.path.join(sys.argv[1], "tests"))
from python_env import python_env  # noqa: E402

REFUSED = 29999
w = ProxyWorld(*sys.argv[1:5], kinds=("mysql",))
DIRECT = w.dsn["mysql"]


def make_certificate(name):
    files = [f"{w.folder}/{name}.{suffix}" for suffix in ("pem", "key")]
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-out",
            files[0],
            "-keyout",
            files[1],
            "-subj",
            f"/CN={name}",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
        ],
        check=True,
        capture_output=True,
    )
    return files


def restart_server_with_tls():
    cert, key = make_certificate("server")
    os.chmod(key, 0o644)
    w.stop_servers()
    for name in os.listdir(w.folder + "/servers"):
        if os.path.exists(f"{w.folder}/servers/{name}/my.cnf"):
            with open(f"{w.folder}/servers/{name}/more.cnf", "w", encoding="ascii") as f:
                f.write(f"[mysqld]\nssl_cert={cert}\nssl_key={key}\nmax_allowed_packet=64M\nlocal_infile=1\n")
    w.start_servers()
    return cert


SERVER_CERT = restart_server_with_tls()
recorder = Recorder(urlsplit(DIRECT).port)
RECORDED = with_port(DIRECT, recorder.port)
proxy = w.proxy("--lock-wait=60s", "--retry-for=60s", databases=[RECORDED + "?ssl=0"])
PROXIED = proxy.dsn["mysql"]
# For the cases about writes that pass unchecked without an xid.
LAX = w.proxy("--strict=no", "--wait-keys=no", databases=[RECORDED + "?ssl=0"]).dsn["mysql"]
admin = Client(DIRECT)
admin.run("CREATE DATABASE other", "CREATE TABLE other.t (id int PRIMARY KEY)")


def reset_table():
    admin.run(
        "DROP TABLE IF EXISTS t",
        "CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, n int, s varchar(5), b longtext)",
        "INSERT INTO t (n, s) VALUES (10, 'a'), (20, 'b'), (30, 'c')",
    )


def table():
    return admin.run("SELECT id, n, s, CRC32(b) FROM t ORDER BY id").rows


def same(what, got, wanted):
    check(what, got == wanted, f"got    {got!r:.3000}", f"wanted {wanted!r:.3000}")


def fails(result, number, words=""):
    check(f"error {number} with '{words}'", result.error == number and words in result.message, result)


@contextmanager
def rolled_back(*clients):
    """A global transaction whose rollback must restore the table."""
    before, xid = table(), w.begin()
    for c in clients:
        c.run(f"SET treaty_xid = '{xid}'")
    yield xid
    w.finish(xid, "rollback")
    same("the table after the rollback", table(), before)


def as_direct(work, capabilities):
    """In an xid the work must see what it sees on a direct connection, and do the same."""
    reset_table()
    wanted = [r.seen() for r in work(Client(DIRECT, capabilities))]
    wanted_table = table()
    reset_table()
    with rolled_back(c := Client(PROXIED, capabilities)):
        got = [r.seen() for r in work(c)]
        for i, pair in enumerate(zip(got, wanted, strict=True)):
            same(f"result {i} of {work.__name__}", *pair)
        same("the table", table(), wanted_table)


# ---- without an xid ----


def bytes_pass_untouched(capabilities):
    c = Client(LAX, capabilities | MULTI_STATEMENTS)
    check("compression is not offered", admin.offered & COMPRESS and not c.offered & COMPRESS)
    fails(Client(LAX, unoffered=COMPRESS).verdict, 1043, "compression")
    admin.run("DROP PROCEDURE IF EXISTS two", "CREATE PROCEDURE two() BEGIN SELECT 1; SELECT 2; END")
    recording = recorder.session_of(c)
    same("results", len(c.results("SELECT * FROM t; CALL two(); DO 1; SELECT nothing")), 6)
    read = c.prepare("SELECT id, s FROM t WHERE id > ?")
    check("a cursor", c.execute(read, 0, cursor=True).status & CURSOR_EXISTS)
    same("fetched", c.fetch(read, 2).rows + c.fetch(read, 2).rows, [("1", "a"), ("2", "b"), ("3", "c")])
    write = c.prepare("UPDATE t SET b = ? WHERE id = 1")
    c.long_data(write, 0, "long")
    same("long data", c.execute(write, ...).affected, 1)
    c.send(c.query_packet("LOAD DATA LOCAL INFILE 'x' INTO TABLE t (n)"))
    same("a local file", c.result(file=b"1\n2\n").affected, 2)
    c.send(struct.pack("<BI", 0x19, write))
    fails(c.execute(write, "x"), 1243)
    for command in (b"\x0e", b"\x02test", b"\x1b\1\0", b"\x63", b"\x1f"):
        c.command(command)
    same("what the server got", bytes(recording.up), c.sent)
    same("what the client got", c.received, recording.down)


def pipelined_commands_stay_one_round_trip(capabilities):
    c = Client(LAX, capabilities)
    recording = recorder.session_of(c)
    batch = [c.query_packet(f"SELECT {i}") for i in range(20)]
    if c.mariadb:
        batch += [b"\x16UPDATE t SET n = ? WHERE id = 1", c.execute_packet(0xFFFFFFFF, [7])]
    c.write(b"".join(map(frame, batch)))
    for i in range(20):
        c.seq = 1
        same("in order", c.result().rows, [(str(i),)])
    if c.mariadb:
        c.seq = 1
        statement, c.seq = c.prepared(), 1
        same("PREPARE and EXECUTE together", c.result(statement).affected, 1)
    same("round trips", recording.trips, 1)
    if c.mariadb:
        with rolled_back(c):
            same("with the types sent then", c.execute(statement, 8, types=False).affected, 1)


def large_messages_pass_and_stream():
    c = Client(PROXIED)
    exact = PAYLOAD_MAX - len(c.query_packet("SELECT LENGTH('')"))
    same("a full packet and an empty one", c.run(f"SELECT LENGTH('{'x' * exact}')").rows, [(str(exact),)])
    with rolled_back(c := Client(PROXIED)):
        size = PAYLOAD_MAX + 10
        statement = c.prepare("UPDATE t SET b = ? WHERE id = 1")
        same("a parameter and an image of two packets", c.execute(statement, "x" * size).affected, 1)
        same("its length", admin.run("SELECT MAX(LENGTH(b)) FROM t").rows, [(str(size),)])
    small = w.proxy("--message-max=1MiB")
    with rolled_back(c := Client(small.dsn["mysql"])):
        c.run("BEGIN", "SET @treaty_reads = 'undecided'")  # a read that waits is buffered
        rows = c.run(f"SELECT REPEAT('x', {PAYLOAD_MAX} - 5 + id) FROM t WHERE id < 3").rows
        c.run("COMMIT")
        same("rows beyond message_max", [len(r[0]) for r in rows], [PAYLOAD_MAX - 4, PAYLOAD_MAX - 3])
        with open(f"/proc/{small.process.pid}/status", encoding="ascii") as status:
            peak_kb, libraries_kb = (int(line.split()[1]) for line in status if line.startswith(("VmHWM", "RssFile")))
        check("they were not buffered", peak_kb - libraries_kb < 8000, (peak_kb, libraries_kb))
        long_result = "SELECT REPEAT('x', 600000) FROM t WHERE id < 4"
        for start in "SELECT 1", "BEGIN":
            c.run(start)
            fails(c.query(long_result), REFUSED, "in pages")
            fails(c.execute(c.prepare(long_result)), REFUSED, "in pages")
            same("a page", [len(r[0]) for r in c.run(long_result + " LIMIT 1").rows], [600000])
        c.run("COMMIT")
        statement = c.prepare("UPDATE t SET b = ? WHERE id = 1")
        for _ in range(3):
            c.long_data(statement, 0, "x" * 500000)
        fails(c.execute(statement, ...), REFUSED, "message_max")
        fails(c.query(f"UPDATE t SET b = '{'x' * 2000000}'"), 1153, "message_max")
    small.stop()


# ---- in an xid ----


def text_statements_answer_as_direct(capabilities):
    def texts(c):
        for sql in (
            "UPDATE t SET n = 20 WHERE id < 3",
            "SELECT ROW_COUNT(), row_count() + 1 AS x",
            "SELECT ROW_COUNT()",
            "INSERT INTO t (n) VALUES (1), (2)",
            "SELECT ROW_COUNT(), LAST_INSERT_ID()",
            "INSERT INTO t (n) VALUES (3)",
            "INSERT INTO t (n) SELECT 4",
            "UPDATE IGNORE t SET s = 'too long' WHERE id = 1",
            "SHOW WARNINGS",
            "SHOW COUNT(*) WARNINGS",
            "SHOW ERRORS",
            "UPDATE IGNORE t SET s = 'again too long' WHERE id < 4",
            "SHOW WARNINGS LIMIT 1, 1",
            "UPDATE t SET id = id WHERE id = 99",
            "SHOW WARNINGS",
            "INSERT INTO t (id) VALUES (1)",
            "SHOW ERRORS",
            "UPDATE t SET n = 0 WHERE n > YEAR(SYSDATE())",
            "UPDATE t SET s = 'too long' WHERE id = 2",
            "SELECT ROW_COUNT()",
            "BEGIN",
            "SELECT n FROM t WHERE id = 2 FOR UPDATE",
            "DELETE FROM t WHERE id = 2",
            "SET @n = ROW_COUNT()",
            "SAVEPOINT p",
            "DELETE FROM t",
            "ROLLBACK TO p",
            "SELECT @n",
            "COMMIT",
            "SET autocommit = 0",
            "UPDATE t SET n = n + 1",
            "ROLLBACK",
            "UPDATE t SET n = n + 2",
            "COMMIT",
            "SELECT * FROM nowhere",
            "INSERT INTO t (s) VALUES (_binary 'a\\\0b'), ('a\0c')",
            "UPDATE t SET b = '\0''' WHERE s = 'a\0b'",
            "DELETE FROM t WHERE s = 'a\0c'",
            "COMMIT",
        ):
            yield c.query(sql)

    as_direct(texts, capabilities)


def session_state_is_the_applications():
    def texts(c):
        for sql in (
            "UPDATE t SET n = 0",
            "GET DIAGNOSTICS @r = ROW_COUNT",
            "GET DIAGNOSTICS @c = NUMBER",
            "SELECT @r, @c, ROW_COUNT()",
            "BEGIN",
            "UPDATE IGNORE t SET s = 'too long'",
            "GET DIAGNOSTICS @c = NUMBER, @r = ROW_COUNT",
            "SHOW WARNINGS",
            "COMMIT",
            "SHOW WARNINGS",
            "SELECT @r, @c",
            "SELECT 1 / 0 FROM t",
            "GET DIAGNOSTICS CONDITION 1 @e = MYSQL_ERRNO",
            "GET DIAGNOSTICS CONDITION 2 @m = MESSAGE_TEXT",
            "SELECT @e, @m",
            "PREPARE s FROM 'SELECT id, ?, LEFT(111, ?) FROM t ORDER BY ? DESC, id'",
            "SET @x = 'x', @a = 1e30, @b = 1",
            "EXECUTE s USING @x, @a, @b",
            "SELECT FOUND_ROWS()",
            "PREPARE s FROM 'SELECT ?, id FROM t WHERE id > ? FOR UPDATE'",
            "EXECUTE s USING @x, @b",
            "PREPARE s FROM 'UPDATE t SET s = ? ORDER BY ? DESC, id LIMIT ?'",
            "EXECUTE s USING @x, @b, @b",
            "SELECT ROW_COUNT()",
            "PREPARE s FROM 'INSERT INTO t (n, s) VALUES (?, ?)'",
        ):
            # These replies repeat or drop the count of earlier warnings.
            if sql.startswith("GET"):
                c.run(sql)
            else:
                yield c.query(sql)
        yield from c.results("EXECUTE s USING @b, @x; SELECT ROW_COUNT(), LAST_INSERT_ID()")

    as_direct(texts, NEW | MULTI_STATEMENTS)

    reset_table()
    c = Client(PROXIED, NEW | MULTI_STATEMENTS)
    c.run("SELECT SQL_CALC_FOUND_ROWS id FROM t LIMIT 1")
    with rolled_back(c):
        fails(c.query("INSERT INTO t (id) VALUES (1)"), 1062)
        condition = c.query("GET DIAGNOSTICS CONDITION 1 @e = MYSQL_ERRNO")
        if not c.mariadb:
            fails(condition, REFUSED, "overwritten")
        c.run("DELETE FROM t WHERE id < 3", "SET treaty_xid = ''")
        results = c.results("SELECT ROW_COUNT(), FOUND_ROWS(); SELECT ROW_COUNT(), FOUND_ROWS()")
        same("across both ends of an xid", [r.rows for r in results], [[("2", "3")], [("-1", "1")]])
        same("the condition", c.run("SELECT @e").rows, [("1062" if c.mariadb else None,)])


def prepared_statements_answer_as_direct(capabilities):
    def prepared(c):
        update = c.prepare("UPDATE IGNORE t SET s = ?, n = ? WHERE id = ?")
        count, show = c.prepare("SELECT ROW_COUNT()"), c.prepare("SHOW WARNINGS") if c.mariadb else 0
        yield c.execute(update, "x", -5, 1)
        yield c.execute(count)
        yield c.execute(update, "too long", None, 2, types=False)
        yield c.execute(show) if show else c.query("SHOW WARNINGS")
        yield c.command(b"\x16SELECT nothing FROM t")  # a PREPARE that fails
        yield c.query("SHOW WARNINGS")
        insert = c.prepare("INSERT INTO t (n, s) VALUES (?, ?)")
        yield from (c.execute(insert, n, "") for n in range(3))
        yield c.execute(c.prepare("DELETE FROM t WHERE n < ? ORDER BY id LIMIT 2"), 2)
        lock = c.prepare("SELECT id, ? FROM t WHERE n > 0 ORDER BY id LIMIT 2 FOR UPDATE")
        # MariaDB changes the column's type with the parameter's.
        yield from (c.execute(lock, p) for p in ((1, "one", "two", 2) if c.mariadb else (1, 2)))
        read = c.prepare("SELECT id FROM t WHERE id > ?")
        c.run("BEGIN", "SET @treaty_reads = 'undecided'")  # a read that waits has no cursor
        yield c.execute(read, 0, cursor=True)
        yield c.execute(update, "y", 1, 3)
        yield c.fetch(read, 10)
        c.run("COMMIT")

    as_direct(prepared, capabilities)


def several_statements_answer_as_direct(capabilities):
    def several(c):
        c.command(b"\x1b\0\0")
        yield from c.results(
            "UPDATE t SET n = 1; SELECT ROW_COUNT(); BEGIN; SELECT * FROM t;"
            "DELETE FROM t WHERE id = 1; COMMIT; INSERT INTO t (n) VALUES (5)"
        )
        yield from c.results("UPDATE t SET n = 2; INSERT INTO t (id) VALUES (2); DELETE FROM t")

    as_direct(several, capabilities)
    with rolled_back(c := Client(PROXIED, capabilities | MULTI_STATEMENTS)):
        results = c.results("SELECT 1; TRUNCATE t; SELECT 2")
        same("up to the refusal", [r.error for r in results], [None, REFUSED])
        c.command(b"\x1b\1\0")
        check("switched off", c.query("DELETE FROM t; DELETE FROM t").error and len(table()) > 0)


def what_was_sent_before_the_xid_counts(capabilities):
    c = Client(LAX, capabilities)
    update = c.prepare("UPDATE t SET b = CONCAT(IFNULL(b, ''), ?) WHERE s = ?")
    pinned = c.prepare("UPDATE t SET b = ? WHERE n > ? ORDER BY id LIMIT 1")
    drop = c.prepare("TRUNCATE t")
    c.execute(update, "", "none")
    lock = c.prepare("SELECT n FROM t WHERE id = ? FOR UPDATE")
    c.execute(lock, 1, cursor=True)
    c.fetch(lock, 10)
    c.run("PREPARE early FROM 'DELETE FROM t'")
    for statement, index, text in ((update, 0, "long "), (update, 1, "b"), (pinned, 0, "pinned")):
        c.long_data(statement, index, text)
    with rolled_back(c):
        c.long_data(update, 0, "data")
        same("long data", c.execute(update, ..., ..., types=False).affected, 1)
        same("with another text", c.execute(pinned, ..., 25).affected, 1)
        same("values", admin.run("SELECT b FROM t").rows, [(None,), ("long data",), ("pinned",)])
        same("rows in place of a cursor", c.execute(lock, 1, cursor=True).rows, [("10",)])
        fails(c.execute(drop), REFUSED)
        fails(c.query("EXECUTE early"), REFUSED)
        c.run("PREPARE late FROM 'DELETE FROM t WHERE id = 1'", "EXECUTE late")
        c.run("SET treaty_xid = ''", "PREPARE late FROM 'DELETE FROM t'")
    # The server never saw these types, nor used that long data.
    same("passing again", c.execute(pinned, "short", 25, types=False).affected, 1)
    same("the value", admin.run("SELECT b FROM t WHERE id = 3").rows, [("short",)])
    with rolled_back(c):
        fails(c.query("EXECUTE late"), REFUSED)


def nothing_reaches_the_server_unjudged():
    recording = recorder.session_of(c := Client(PROXIED))
    with rolled_back(c):
        c.run("UPDATE t SET n = 0 WHERE id = 1")
        known = c.prepare("SELECT 1")
        recording.clear()
        for sql in ("LOAD DATA LOCAL INFILE 'x' INTO TABLE t", "/*!40000 TRUNCATE t */"):
            fails(c.query(sql), REFUSED)
        same("SHOW ERRORS has the refusal", c.run("SHOW ERRORS").rows[0][:2], ("Error", "29999"))
        for command in (b"\x06test", b"\x07\4", b"\x63", b""):
            fails(c.command(command), REFUSED, "protocol command")
        check(
            "the server saw none",
            b"LOAD" not in recording.up and b"TRUNC" not in recording.up and b"\x06test" not in recording.up,
        )
        for engines in range(max(1, known - 30), known):
            fails(c.execute(engines), 1243)
        statement = c.prepare("DELETE FROM t WHERE id = ?")
        fails(c.command(c.execute_packet(statement, [1])[:-3]), REFUSED, "malformed")


def a_statement_is_judged_as_it_was_prepared():
    for first, sql, then in (
        (
            "SET sql_mode = ''",
            r"UPDATE t SET b = 'a\' WHERE id = 1 -- '",
            "SET @@SESSION.sql_mode = 'NO_BACKSLASH_ESCAPES'",
        ),
        ("SET sql_mode = ''", 'DELETE FROM t WHERE s = "a"', "DO 1; SET sql_mode = 'ANSI'"),
        ("SET NAMES utf8mb4", "UPDATE t SET s = 'é'", "/*!40101 SET NAMES latin1 */"),
    ):
        c = Client(LAX, NEW | MULTI_STATEMENTS)
        c.run(first)
        statement, neutral = c.prepare(sql), c.prepare("UPDATE t SET n = 0 WHERE id = 3")
        with rolled_back(c):
            c.run(first)
            check("the same setting again", not c.execute(statement).error, sql)
            c.run("SET treaty_xid = ''", then)
        with rolled_back(c):
            fails(c.execute(statement), REFUSED, "prepare it again")
            same("a text that reads the same", c.execute(neutral).affected, 1)


def a_bulk_execution_is_atomic():
    def bulk(c):
        insert = c.prepare("INSERT INTO t (id, s) VALUES (?, ?)")
        yield c.bulk(insert, [(7, "x"), (1, "twice")])
        c.run("BEGIN")
        yield c.bulk(insert, [(8, "x"), (1, "twice")])
        yield c.bulk(c.prepare("INSERT INTO t (n, s) VALUES (?, ?)"), [(1, "x"), (2, None)])
        yield c.query("SELECT LAST_INSERT_ID()")
        yield c.bulk(c.prepare("UPDATE t SET n = 0 WHERE id = ?"), [(1,), (2,), (50,)])
        yield c.bulk(c.prepare("DELETE FROM t WHERE id = ?"), [(1,), (2,), (50,)])
        c.run("COMMIT")

    def children(c: Client) -> Iterator[Result]:
        yield c.query("INSERT INTO t (s) VALUES ('p')")
        for parent in "LAST_INSERT_ID()", "last_insert_id ( )", "@@IDENTITY", "@@last_insert_id":
            yield c.bulk(c.prepare(f"INSERT INTO t (n, s) VALUES ({parent}, ?)"), [("x",), ("y",), ("z",)])
        yield c.query("SELECT LAST_INSERT_ID(), ROW_COUNT()")

    def failing(start: str, value: str, c: Client) -> Iterator[Result]:
        c.run(start)
        fails(
            c.bulk(c.prepare(f"INSERT INTO t (n, s) VALUES ({value}, ?)"), [("x",), ("y",), ("z",), ("too long",)]),
            1406,
        )
        yield c.query("SELECT LAST_INSERT_ID(), ROW_COUNT()")
        c.run("COMMIT")

    if admin.mariadb:
        for start, value in ("BEGIN", "1"), ("COMMIT", "1"), ("COMMIT", "LAST_INSERT_ID()"):
            as_direct(update_wrapper(partial(failing, start, value), failing), NEW)
        as_direct(children, NEW)
        as_direct(bulk, NEW)
        with rolled_back(c := Client(PROXIED)):
            fails(c.bulk(c.prepare("INSERT INTO t (n) VALUES (?)"), [(1,), (...,)]), REFUSED)


def bulk_executions_answer_as_direct() -> None:
    """Each form of write with each way to read the insert id, on random rows. SEED=n draws others."""
    forms = [
        "INSERT INTO t (n, s) VALUES ({} + ?, ?)",
        "INSERT INTO t (n, id, s) VALUES ({}, ?, ?)",
        "INSERT IGNORE INTO t (n, id, s) VALUES ({}, ?, ?)",
        "REPLACE INTO t (n, id, s) VALUES ({}, ?, ?)",
        "INSERT INTO t (n, id, s) VALUES ({}, ?, ?) ON DUPLICATE KEY UPDATE n = n + 1",
        "UPDATE t SET n = {} WHERE id = ? OR s = ?",
        "DELETE FROM t WHERE id = {} + ? OR s = ?",
    ]
    values = [
        "1",
        "LAST_INSERT_ID()",
        "last_insert_id ( )",
        "LAST_INSERT_ID(/* c */)",
        "`last_insert_id`()",
        "@@IDENTITY",
        "@@last_insert_id",
        "@@session.identity",
        "@@local.last_insert_id",
        "@@`identity`",
        "LENGTH('last_insert_id(1)')",
    ]
    dice = random.Random(int(os.environ.get("SEED", "2")))
    direct, proxied = Client(DIRECT), Client(PROXIED)

    def observe(c: Client, start: str, sql: str, rows: list[tuple[int, str]]) -> list[object]:
        c.run("INSERT INTO t (n, s) VALUES (10, 'a'), (20, 'b'), (30, 'c')", start)
        r = c.bulk(c.prepare(sql), rows)
        # After UPDATE and DELETE, the server's ROW_COUNT() covers only the last row of parameters.
        state = c.run("SELECT LAST_INSERT_ID()" + ", ROW_COUNT()" * ("INTO" in sql)).rows
        c.run("COMMIT")
        return [r.error, r.affected, r.insert_id, r.warnings, state, table()]

    for form, value in product(forms if admin.mariadb else [], values):
        # The id 0 is generated, and the others are duplicates. Giving 1, the session's insert id,
        # is a documented limit.
        rows = [(dice.choice([0, 0, 0, 2, 3]), dice.choice([*"abxyz", "too long"])) for _ in range(dice.randint(2, 4))]
        case = dice.choice(["BEGIN", "COMMIT"]), form.format(value), rows
        admin.run("TRUNCATE t")
        wanted = observe(direct, *case)
        admin.run("TRUNCATE t")
        with rolled_back(proxied):
            same(repr(case), observe(proxied, *case), wanted)


def savepoints_keep_the_undo_record() -> None:
    def work(steps: tuple[str, ...], c: Client) -> Iterator[Result]:
        yield c.query("BEGIN")
        for sql in steps:
            yield c.query("UPDATE t SET n = n + 1")
            yield c.query(sql)
        yield c.query("COMMIT")

    for steps in (
        ("SAVEPOINT a", "SET autocommit = 1", "ROLLBACK TO A"),
        ("SAVEPOINT é", "SAVEPOINT é", "ROLLBACK TO É"),
        ("SAVEPOINT да", "SAVEPOINT не", "ROLLBACK TO да"),
    ):
        as_direct(update_wrapper(partial(work, steps), work), NEW)
    with rolled_back(c := Client(PROXIED)):
        c.run("BEGIN", "SAVEPOINT e", "UPDATE t SET n = 0", "SAVEPOINT é")
        fails(c.query("ROLLBACK TO e"), REFUSED, "distinct names")
        c.run("COMMIT")


def no_setting_commits_without_the_undo_record() -> None:
    def work(setting: str, c: Client) -> Iterator[Result]:
        for sql in (
            "SET autocommit = 0",
            "SET sql_mode = ANSI_QUOTES",
            "UPDATE t SET n = n + 1",
            "SAVEPOINT a",
            f"SET {setting}",
            "ROLLBACK TO a",
            "COMMIT",
        ):
            yield c.query(sql)

    for setting in "@@`autocommit` = 1", '"autocommit" = 1', "autocommit = DEFAULT":
        as_direct(update_wrapper(partial(work, setting), work), NEW)
    with rolled_back(c := Client(PROXIED)):
        c.run("SET autocommit = 0", "UPDATE t SET n = 0", "SAVEPOINT a")
        fails(c.query("SET @a = 1, PASSWORD = PASSWORD('treaty')"), REFUSED, "accounts")
        if admin.mariadb:
            fails(c.query("SET ROLE NONE, autocommit = 1"), REFUSED, "set it alone")
            c.run("SET ROLE NONE, @a = 1")
        admin.run("SET GLOBAL autocommit = 0")
        c.run("SET autocommit = DEFAULT")
        admin.run("SET GLOBAL autocommit = 1")
        c.run("ROLLBACK TO a", "COMMIT")


def a_rejected_rollback_commits_nothing() -> None:
    for begin in "BEGIN", "SET autocommit = 0":
        with rolled_back(c := Client(PROXIED)):
            c.run(begin, "UPDATE t SET n = 0")
            fails(c.query("; ROLLBACK"), 1064)
            fails(c.query("COMMIT"), REFUSED, "rolled back")
            c.run(begin, "UPDATE t SET n = 1")
            fails(c.query("; ROLLBACK"), 1064)
            c.run("ROLLBACK", "UPDATE t SET n = 2", "COMMIT")


def a_rejected_commit_leaves_no_open_transaction() -> None:
    for commit in "; COMMIT", "; SET autocommit = 1":
        with rolled_back(c := Client(PROXIED)):
            c.run("SET autocommit = 0", "UPDATE t SET n = 0", "SAVEPOINT a")
            fails(c.query(commit), REFUSED, "may have taken effect; roll back the global")
            fails(c.query("ROLLBACK TO a"), 1305)
            c.run("COMMIT")


def a_read_after_a_lock_is_current() -> None:
    admin.run(
        "CREATE TABLE payment (id int AUTO_INCREMENT PRIMARY KEY)",
        "CREATE VIEW first_id AS SELECT (SELECT count(*) + 1 FROM other.t) id",
    )
    count = "SELECT count(*) FROM payment WHERE id > "
    for begin in ("BEGIN", "SET autocommit = 0"):
        c = Client(PROXIED, NEW | MULTI_STATEMENTS)
        c.run(
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
        )
        with rolled_back(c):
            c.run(begin, "UPDATE t SET n = 0 WHERE id IN (SELECT id FROM first_id)")
            admin.run("INSERT INTO payment VALUES ()")
            c.run("SELECT n FROM t WHERE id = 2 FOR UPDATE")
            wanted = admin.run(count + "0").rows
            same("as text", c.run(count + "0").rows, wanted)
            same("among several", c.results(f"SELECT 1; {count}0")[1].rows, wanted)
            same("prepared", *(x.execute(x.prepare(count + "?"), 0).rows for x in (c, admin)))
            fails(c.execute(c.prepare(f"SELECT ({count}?)"), 0), 1213, "snapshot")
            c.run("ROLLBACK")


def round_trips_are_few():
    recording = recorder.session_of(c := Client(PROXIED))
    with rolled_back(c) as xid:
        update = c.prepare("UPDATE t SET n = n + 1 WHERE id = ?")

        def least_trips(work):
            """Caches must warm up, and each second the engine repeats its checks."""
            counts = []
            for _ in range(8):
                recording.clear()
                work()
                counts.append(recording.trips)
            return min(counts)

        trips = least_trips(lambda: c.execute(update, 1))
        check("an UPDATE", trips <= (3 if c.mariadb else 4), trips)
        same("a read", least_trips(lambda: c.run("SELECT n FROM t")), 1)
        recording.clear()
        c.run(f"SET treaty_xid_once = '{xid}'")
        for sql, params in ((f"SET treaty_xid = '{xid}'", ()), ("SET treaty_xid = ?", (xid,))):
            check(sql, not c.execute(join := c.prepare(sql), *params).error)
        fails(c.execute(join, "no xid"), REFUSED)
        c.send(struct.pack("<BI", 0x19, join))
        check("none for SET treaty_xid", recording.trips == 0, recording.up)


def a_pools_autocommit_pair_is_spared_and_invisible(capabilities: int) -> None:
    cycle = ["SET autocommit=0", "UPDATE t SET n = n + 1 WHERE id = 1", "COMMIT", "SET autocommit=1"]
    sequels = (
        ["SELECT @@autocommit, ROW_COUNT()"],
        ["SHOW WARNINGS"],
        ["SET autocommit=1", "SELECT @@autocommit"],
        ["SET autocommit=0", "SELECT @@autocommit, ROW_COUNT()", "ROLLBACK", "SET autocommit=1"],
        ["INSERT INTO t (id) VALUES (9)", "ROLLBACK", "DELETE FROM t WHERE id = 9"],
        ["SET autocommit=0", "INSERT INTO t (id) VALUES (9)", "ROLLBACK", "SET autocommit=1", "SELECT count(*) FROM t"],
        [*cycle[:2], "SET autocommit=1", "ROLLBACK", "SELECT n FROM t"],
        ["SET sql_mode = 'NO_BACKSLASH_ESCAPES'", *cycle, *cycle],
    )

    def work(c: Client) -> list[Result]:
        return [c.query(text) for sequel in sequels for text in (*cycle * 3, *sequel)]

    def received_by(c: Client) -> bytes:
        """With the session state that the replies report."""
        reset_table()
        work(c)
        for _ in range(3):
            c.run(*cycle)
            c.command(b"\x0e")
        c.run(*cycle * 3, "SET session_track_system_variables = ''", *cycle * 3)
        c.command(b"\x1f")
        c.run(*cycle * 3)
        return bytes(c.received)

    as_direct(work, capabilities)
    same("the bytes", received_by(Client(LAX, capabilities)), received_by(Client(DIRECT, capabilities)))
    recording = recorder.session_of(c := Client(PROXIED, capabilities))

    def is_spared() -> bool:
        """Once a second, a check of the engine may come between the two."""
        c.run(*cycle)
        recording.clear()
        for _ in range(3):
            check("a ping shows autocommit", c.command(b"\x0e").status & 2)
            c.run(*cycle)
        return b"SET autocommit" not in recording.up

    with rolled_back(c):
        until("the server gets no SET", is_spared)
        same("the server gets each ping", recording.up.count(frame(b"\x0e")), 3)
        c.command(b"\x0e")
        same("autocommit after a ping", c.run("SELECT @@autocommit + 0").rows, [("1",)])
        same("the held SET went ahead", recording.up.count(b"SET autocommit=1"), 1)


# ---- the xid of a connection ----


def once_lasts_for_one_local_transaction():
    c = Client(LAX, NEW | MULTI_STATEMENTS)
    with rolled_back() as xid:
        once = f"SET treaty_xid_once = '{xid}'"
        for texts in (
            [once, "UPDATE t SET n = 1"],
            [once, "SET TRANSACTION READ WRITE", "BEGIN", "UPDATE t SET n = 2", "COMMIT"],
            ["BEGIN", "SELECT * FROM t", once, "UPDATE t SET n = 3", "COMMIT"],
            ["SET treaty_xid_once = ''", "BEGIN", "DELETE FROM t", "ROLLBACK AND CHAIN"],
            ["COMMIT", once, "BEGIN", "UPDATE t SET n = 6", "COMMIT; BEGIN"],
            ["COMMIT", "SET treaty_xid_once = ''", "BEGIN", "BEGIN"],
            ["COMMIT", "SET autocommit = 0", once, "UPDATE t SET n = 7; COMMIT"],
            [
                "COMMIT",
                "SET autocommit = 0",
                once,
                "SELECT 1",
                "UPDATE t SET n = 4",
                "SAVEPOINT p",
                "ROLLBACK TO p",
                "UPDATE t SET n = 5",
                "COMMIT",
            ],
        ):
            c.run(*texts)
            same("unsaid", c.query("DELETE FROM t").sqlstate, "25000")
        same("written", table()[0][1], "5")


def once_outlasts_only_connector_js_own_statements():
    java, other = (Client(PROXIED, NEW | MULTI_STATEMENTS, driver=name) for name in (b"MySQL Connector/J", b"pymysql"))
    read_only = "SELECT @@session." + ("tx_read_only" if java.mariadb else "transaction_read_only")
    with rolled_back() as xid:
        once = f"SET treaty_xid_once = '{xid}'"
        for c, texts in (
            (java, [read_only, "UPDATE t SET n = 1"]),
            (java, [read_only, "SET net_write_timeout=600", "SET sql_select_limit=9", "UPDATE t SET n = 2"]),
            (java, [read_only, read_only]),
            (java, ["SELECT @@version"]),
            (java, [read_only + ", 1"]),
            (java, ["SET sql_select_limit=DEFAULT; UPDATE t SET n = 3"]),
            (other, [read_only]),
        ):
            c.run(once, *texts)
            same(f"unsaid after {texts}", c.query("DELETE FROM t").sqlstate, "25000")
        same("written", table()[0][1], "3")


def a_local_transaction_has_one_xid():
    c = Client(PROXIED)
    with rolled_back() as xid, rolled_back() as second:
        c.run("SET treaty_xid = ''", "BEGIN", "UPDATE t SET n = 0")
        fails(c.query(f"SET treaty_xid = '{xid}'"), REFUSED, "outside any global")
        c.run("ROLLBACK", f"SET treaty_xid = '{xid}'", "BEGIN", "UPDATE t SET n = 0")
        for other in (second, ""):
            fails(c.query(f"SET treaty_xid = '{other}'"), REFUSED, xid)
        check("it cannot commit unsaid", c.query("COMMIT").error)
        c.run("ROLLBACK")


def an_error_may_have_ended_the_transaction():
    c = Client(PROXIED)
    c.run("SET treaty_xid = ''", "BEGIN")
    fails(c.query("CREATE TABLE t (id int)"), 1050)  # it commits first
    with rolled_back(c):
        same("in autocommit", c.run("UPDATE t SET n = 0").status & IN_TRANSACTION, 0)


def a_reset_forgets_the_xid_and_the_transaction():
    c = Client(PROXIED)
    for reset in (lambda: c.command(b"\x1f"), c.change_user):
        with rolled_back(c) as xid:
            statement = c.prepare("DELETE FROM t WHERE id = 3")
            c.run("UPDATE t SET n = 0 WHERE id = 1", "BEGIN", "UPDATE t SET n = 0 WHERE id = 2")
            check("reset", not reset().error)
            fails(c.execute(statement), 1243)
            same("unsaid", c.query("DELETE FROM t").sqlstate, "25000")
            c.run(f"SET treaty_xid = '{xid}'", "UPDATE t SET n = 1 WHERE id = 1")
            same("rows", [row[1] for row in table()], ["1", "20", "30"])


def another_database_passes_and_is_refused_in_an_xid(capabilities):
    c = Client(LAX, capabilities | MULTI_STATEMENTS, "other")
    c.run("DELETE FROM t")
    elsewhere = c.prepare("DELETE FROM t")
    with rolled_back(c):
        for to_test, to_other in (
            (lambda: c.command(b"\2test"), lambda: c.run("USE `other`")),
            (lambda: c.run("SELECT 1; use test"), lambda: c.command(b"\2other")),
        ):
            fails(c.query("INSERT INTO t VALUES (1)"), REFUSED, "other")
            to_test()
            fails(c.query("USE nowhere"), 1049)
            fails(c.execute(elsewhere), REFUSED, "other")
            same("here", c.execute(c.prepare("UPDATE t SET n = n + 1")).affected, 3)
            to_other()
        fails(c.query("USE test; DELETE FROM t WHERE id = 3; USE other; INSERT INTO t VALUES (1)"), REFUSED, "other")


# ---- conflicts ----


def a_conflict_is_1213_and_no_second_half_commits():
    c = Client(PROXIED)
    with rolled_back(holder := Client(PROXIED)), rolled_back(c):
        with rolled_back(holder):
            holder.run("UPDATE t SET n = 0 WHERE id = 1")
            c.run("BEGIN", "UPDATE t SET n = 1 WHERE id = 1")
            result = c.query("COMMIT")
            same("the commit", (result.error, result.sqlstate), (1213, "40001"))
            c.run("SET autocommit = 0", "UPDATE t SET n = 1 WHERE id = 2")
            fails(c.query("SELECT * FROM t WHERE id = 1 FOR UPDATE"), 1213)
            check("still open", c.command(b"\x0e").status & IN_TRANSACTION)
            check("refused", c.query("UPDATE t SET n = 1 WHERE id = 3").error)
            check("not committed", c.query("COMMIT").error)
            same("rows", [row[1] for row in table()], ["0", "20", "30"])
        c.run("UPDATE t SET n = 1", "COMMIT")


def insert_ignore_waits_for_a_truncated_duplicate() -> None:
    admin.run("ALTER TABLE t ADD UNIQUE (s)")
    with rolled_back(holder := Client(PROXIED)), rolled_back(c := Client(PROXIED)):
        holder.run("INSERT INTO t (s) VALUES ('abcde')")
        for source in "VALUES ('abcdef')", "SELECT 'abcdef'":
            c.run("BEGIN", f"INSERT IGNORE INTO t (s) {source}")
            fails(c.query("COMMIT"), 1213)
        holder.run("DELETE FROM t WHERE s = 'abcde'")


def a_deadlocks_victim_commits_no_second_half():
    c, other = Client(PROXIED), Client(DIRECT)
    with rolled_back(c), ThreadPoolExecutor() as pool:
        c.run("BEGIN", "UPDATE t SET n = 0 WHERE id = 1")
        other.run(
            "BEGIN",
            "INSERT INTO other.t VALUES " + ",".join(f"({i})" for i in range(50)),
            "UPDATE t SET n = 0 WHERE id = 2",
        )
        waiting = pool.submit(other.run, "UPDATE t SET n = 0 WHERE id = 1")
        fails(c.query("UPDATE t SET n = 1 WHERE id = 2"), 1213)
        waiting.result()
        other.run("ROLLBACK")
        for result in (c.command(b"\x0e"), c.query("SHOW WARNINGS")):
            check("still open", result.status & IN_TRANSACTION)
        check("refused", c.query("UPDATE t SET n = 1 WHERE id = 3").error)
        check("not committed", c.query("COMMIT").error)
        same("rows", [row[1] for row in table()], ["10", "20", "30"])


def a_wait_for_a_global_lock_can_be_ended():
    def waiter():
        recording = recorder.session_of(c := Client(PROXIED))
        c.run(f"SET treaty_xid = '{xid}'")
        c.send(c.query_packet("UPDATE t SET n = 1 WHERE id = 1"))
        until("it waits", lambda: b"SLEEP" in recording.up)
        return c

    with rolled_back(holder := Client(PROXIED)), rolled_back() as xid:
        with rolled_back(holder):
            holder.run("UPDATE t SET n = 0 WHERE id = 1")
            c = waiter()
            holder.run(f"KILL QUERY {c.id}")
            fails(c.result(), 1317)
            c.run("SET innodb_lock_wait_timeout = 1")
            fails(c.query("UPDATE t SET n = 1 WHERE id = 1"), 1205)
            c = waiter()
            c.close()
            gone = f"SELECT 1 FROM information_schema.processlist WHERE id = {c.id}"
            until("its session ends", lambda: not admin.run(gone).rows)
        same("no waiter wrote", table()[0][1], "10")


# ---- real clients ----


def mysqldb_begins_with_autocommit_off():
    script = (
        "import MySQLdb, sys\n"
        "db = MySQLdb.connect('127.0.0.1', 'treaty', 'treaty', 'test', port=int(sys.argv[1]))\n"
        "c = db.cursor()\n"
        "c.execute('SELECT * FROM t')\n"
        "c.execute('SET treaty_xid_once = %s', [sys.argv[2]])\n"
        "print(c.executemany('INSERT INTO t (s) VALUES (%s)', ['x', 'y']), c.lastrowid)\n"
        "db.commit()\n"
    )
    tools = python_env(w.source + "/build/clients/python/c-drivers", w.source + "/tests/clients/python/c-drivers.txt")
    with rolled_back() as xid:
        done = subprocess.run(
            [tools + "/python", "-c", script, str(proxy.ports["mysql"]), xid],
            capture_output=True,
            text=True,
            check=False,
        )
        same(done.stderr, (done.stdout, len(table())), ("2 4\n", 5))


def connector_c_prepares_and_executes_in_one_trip():
    lib = ctypes.CDLL(ctypes.util.find_library("mariadb"))
    lib.mysql_init.restype = lib.mysql_stmt_init.restype = ctypes.c_void_p
    lib.mysql_stmt_error.restype = ctypes.c_char_p
    conn = ctypes.c_void_p(lib.mysql_init(None))
    lib.mysql_real_connect(
        conn, b"127.0.0.1", b"treaty", b"treaty", b"test", proxy.ports["mysql"], None, ctypes.c_ulong(COMPRESS)
    )
    with rolled_back() as xid:
        for sql in (
            "SELECT * FROM t",
            f"SET treaty_xid = '{xid}'",
            "DELETE FROM t WHERE id = 1",
            "SELECT * FROM t LIMIT 1 FOR UPDATE",
            "DELETE FROM t LIMIT 1",
        ):
            statement = ctypes.c_void_p(lib.mysql_stmt_init(conn))
            failed = lib.mariadb_stmt_execute_direct(statement, sql.encode(), ctypes.c_size_t(len(sql)))
            check(
                sql,
                not failed and not (b"SELECT" in sql.encode() and lib.mysql_stmt_store_result(statement)),
                lib.mysql_stmt_error(statement),
            )
            lib.mysql_stmt_close(statement)
        same("rows", len(table()), 1)
    lib.mysql_close(conn)


def every_connection_of_the_proxy_takes_tls_that_is_offered():
    admin.run("CREATE USER offered IDENTIFIED BY 'secret'", "GRANT ALL ON *.* TO offered")
    own = Recorder(urlsplit(DIRECT).port)
    p = w.proxy(databases=[f"mysql://offered:secret@127.0.0.1:{own.port}/test"])
    with rolled_back() as xid:
        done = w.attempt(p.dsn["mysql"], f"SET treaty_xid = '{xid}'; DELETE FROM t; SHOW STATUS LIKE 'Ssl_version'")
        check("the client's session", "TLS" in done.stdout, done)
    p.stop()
    sent = b"".join(s.up for s in own.sessions)
    check("no statement went in clear", sent and b"undo_log" not in sent and b"DELETE" not in sent, sent[:2000])


def authentication_passes_with_tls_on_either_side():
    password = "not-to-be-seen"
    if admin.mariadb:
        admin.run("INSTALL SONAME 'auth_ed25519'")
        plugins = {p: f"VIA {p} USING PASSWORD('{password}')" for p in ("mysql_native_password", "ed25519")}
    else:
        plugins = {p: f"WITH {p} BY '{password}'" for p in ("caching_sha2_password", "sha256_password")}
    for name, how in plugins.items():
        admin.run(f"CREATE USER {name}@'127.0.0.1' IDENTIFIED {how}", f"GRANT ALL ON *.* TO {name}@'127.0.0.1'")
    cert, key = make_certificate("proxy")
    for server_tls in (False, True):
        p = w.proxy(
            "--tls-cert-file",
            cert,
            "--tls-key-file",
            key,
            databases=[RECORDED + (f"?ssl_ca={SERVER_CERT}" if server_tls else "?ssl=0")],
        )

        def login(user, secret, *options, sql="SHOW STATUS LIKE 'Ssl_version'", p=p):
            dsn = f"mysql://{user}:{secret}@127.0.0.1:{p.ports['mysql']}/test"
            return subprocess.run(
                client_command(dsn) + list(options), input=sql, text=True, capture_output=True, check=False, timeout=90
            )

        for tls in ("--skip-ssl", f"--ssl-ca={cert}"):
            for user in plugins:
                admin.run("FLUSH PRIVILEGES")  # caching_sha2_password asks for the password again
                wrong = login(user, "wrong", tls)
                check("a wrong password", "1045" in wrong.stderr, user, tls, wrong)
                for done in (login(user, password, tls), login(user, password, tls)):
                    check(
                        "a login",
                        done.returncode == 0 and ("TLS" in done.stdout) == server_tls,
                        user,
                        tls,
                        server_tls,
                        done,
                    )
            with rolled_back() as xid:
                done = login(user, password, tls, sql=f"SET treaty_xid = '{xid}'; DELETE FROM t")
                same(done.stderr, table(), [])
        if not server_tls:
            done = login(user, password, tls, "--default-auth=mysql_clear_password")
            check("a clear password is held back", "1251" in done.stderr, done)
        p.stop()
    check("no password went in clear", not any(password.encode() in s.up for s in recorder.sessions))
    p = w.proxy(databases=[f"{RECORDED}?ssl_ca={cert}"])
    done = w.attempt(p.dsn["mysql"], "SELECT 1")
    check("another CA", "1429" in done.stderr and "certificate" in done.stderr, done)
    p.stop()
    if not admin.mariadb:
        admin.run("CREATE USER plain IDENTIFIED BY 'clear'", "GRANT ALL ON test.* TO plain")
        p = w.proxy(databases=[DIRECT + "?ssl=0"])
        done = login("plain", "clear", p=p)
        check("a client that expected TLS gets the remedy", "1045" in done.stderr and "--skip-ssl" in done.stderr, done)
        same("the remedy", login("plain", "clear", "--skip-ssl", p=p).returncode, 0)
        p.stop()
        tunnel = Recorder(w.folder + "/servers/mariadb/sock")
        p = w.proxy(databases=[with_port(DIRECT, tunnel.port) + "?ssl=0"])
        admin.run("FLUSH PRIVILEGES")
        done = login("plain", "clear", p=p)
        check("the server accepts that client through a tunnel to its socket", done.returncode == 0, done)
        p.stop()


def a_function_is_held_to_its_declaration():
    admin.run(
        "CREATE FUNCTION fee(x int) RETURNS int READS SQL DATA"
        " BEGIN IF x THEN UPDATE t SET n = n + x; END IF; RETURN x; END"
    )
    read = "SELECT SQL_CALC_FOUND_ROWS fee(0), 1 / 0 FROM t LIMIT 2"
    with rolled_back() as xid:
        client = Client(PROXIED)
        client.run(f"SET treaty_xid = '{xid}'")
        for text in "SELECT fee(1)", "BEGIN; SELECT fee(1); COMMIT", "DO fee(1)":
            done = w.attempt(PROXIED, f"SET treaty_xid = '{xid}'; {text}")
            check(text, str(REFUSED) in done.stderr and not done.stdout, done)
        for then in read, "SHOW WARNINGS", "SELECT FOUND_ROWS(), ROW_COUNT()":
            same(then, client.run(read, then).rows, admin.run(read, then).rows)


WITH_CAPABILITIES = [
    bytes_pass_untouched,
    pipelined_commands_stay_one_round_trip,
    text_statements_answer_as_direct,
    prepared_statements_answer_as_direct,
    several_statements_answer_as_direct,
    what_was_sent_before_the_xid_counts,
    a_pools_autocommit_pair_is_spared_and_invisible,
    another_database_passes_and_is_refused_in_an_xid,
]
ONCE = [
    bulk_executions_answer_as_direct,
    savepoints_keep_the_undo_record,
    no_setting_commits_without_the_undo_record,
    a_rejected_rollback_commits_nothing,
    a_rejected_commit_leaves_no_open_transaction,
    a_function_is_held_to_its_declaration,
    insert_ignore_waits_for_a_truncated_duplicate,
    session_state_is_the_applications,
    a_read_after_a_lock_is_current,
    nothing_reaches_the_server_unjudged,
    once_lasts_for_one_local_transaction,
    once_outlasts_only_connector_js_own_statements,
    a_reset_forgets_the_xid_and_the_transaction,
    a_conflict_is_1213_and_no_second_half_commits,
    a_statement_is_judged_as_it_was_prepared,
    a_bulk_execution_is_atomic,
    round_trips_are_few,
    a_local_transaction_has_one_xid,
    an_error_may_have_ended_the_transaction,
    a_deadlocks_victim_commits_no_second_half,
    a_wait_for_a_global_lock_can_be_ended,
    mysqldb_begins_with_autocommit_off,
    connector_c_prepares_and_executes_in_one_trip,
    every_connection_of_the_proxy_takes_tls_that_is_offered,
]
LONG = [large_messages_pass_and_stream]
# It empties MySQL's authentication cache, without which Client cannot log in.
LAST = [authentication_passes_with_tls_on_either_side]

words = sys.argv[5:]
chosen = select_cases(
    WITH_CAPABILITIES + ONCE + (LONG if words or os.environ.get("CASE") else []) + LAST,
    [] if words == ["all"] else words,
)
for case, arguments in [(case, [caps]) for case in WITH_CAPABILITIES for caps in (OLD, NEW)] + [
    (case, []) for case in ONCE + LONG + LAST
]:
    if case in chosen:
        print(case.__name__, *map(hex, arguments), flush=True)
        reset_table()
        case(*arguments)
same("the proxy stops", proxy.stop(), 0)
