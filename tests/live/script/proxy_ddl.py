#!/usr/bin/env python3
"""Branches on MariaDB and MySQL beside DDL and rivals, and what their checks cost the server.

usage: proxy_ddl.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]

The oracles are the server's general log, process list and counters, and the tables after a global rollback.
"""

import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import product
from urllib.parse import urlsplit

from fixture import check, select_cases, until
from mysql_wire import Client, Recorder
from proxy_world import ProxyWorld, with_port

CONFLICT, INTERRUPTED, REFUSED = 1213, 1317, 29999
EXPIRY_S = 1.05  # of a table's check
STAMP = "SELECT @treaty_stamp_"  # on MySQL it can replace a probe
IDLE_S = 10  # until a surplus connection is closed
UPSERT = "INSERT INTO line VALUES ({}, 1, 1) ON DUPLICATE KEY UPDATE n = n + 1"
READ_COMMITTED = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"

w = ProxyWorld(*sys.argv[1:5], kinds=("mysql",))
DIRECT = w.dsn["mysql"]
proxy = w.proxy(databases=[DIRECT + "?ssl=0"])  # without that option, the server would count each connection twice
PROXIED = proxy.dsn["mysql"]
admin, migrator = Client(DIRECT), Client(DIRECT)
threads = ThreadPoolExecutor(32)
admin.run(
    "SET GLOBAL log_output = 'TABLE'",
    "CREATE TABLE cart (id int PRIMARY KEY)",
    "CREATE TABLE line (id int AUTO_INCREMENT PRIMARY KEY, cart int, n int, FOREIGN KEY (cart) REFERENCES cart (id))",
    "INSERT INTO cart VALUES (1)",
    "INSERT INTO line VALUES " + ", ".join(f"({i}, 1, 1)" for i in range(1, 31)),
)


def number(sql):
    return int(admin.run(sql).rows[0][-1])


def sessions(condition="TRUE"):
    return number(f"SELECT COUNT(*) FROM information_schema.processlist WHERE {condition}")


def queued():
    return sessions("state LIKE '%metadata lock%'")


def contents(*tables):
    return [admin.run(f"SELECT * FROM {table} ORDER BY 1").rows for table in tables]


@contextmanager
def rolled_back(n=1, tables=("line",), dsn=PROXIED):
    """Yields n clients in a global transaction, whose rollback must restore the tables."""
    before, xid, clients = contents(*tables), w.begin(), [Client(dsn) for _ in range(n)]
    for c in clients:
        c.run(f"SET treaty_xid = '{xid}'")
    yield clients
    for c in clients:
        c.close()
    w.finish(xid, "rollback")
    check("the rollback restores the tables", contents(*tables) == before, contents(*tables))


@contextmanager
def logged():
    """Yields a list, which afterwards has the statements that the server got."""
    texts = []
    admin.run("TRUNCATE mysql.general_log", "SET GLOBAL general_log = 1")
    yield texts
    admin.run("SET GLOBAL general_log = 0")
    found = admin.run("SELECT HEX(argument) FROM mysql.general_log WHERE command_type IN ('Query', 'Execute')")
    texts.extend(bytes.fromhex(text).decode(errors="replace") for (text,) in found.rows)


@contextmanager
def ddl_waiting_for(client, sql="ALTER TABLE line COMMENT ''"):
    """The block must end the client's local transaction."""
    client.run("BEGIN", "UPDATE line SET n = 7 WHERE id = 30")
    ddl = threads.submit(migrator.run, sql)
    until("the DDL waits", queued)
    yield
    ddl.result()


def count(texts, *words):
    return sum(all(word in text for word in words) for text in texts)


def a_branch_goes_on_while_ddl_waits_for_it():
    for form in (
        UPSERT,
        UPSERT.format("10{}"),
        "REPLACE INTO line VALUES ({}, 1, 5)",
        "INSERT IGNORE INTO line VALUES ({0}, 1, 5), (10{0}, 1, 5)",
        "INSERT INTO line VALUES ({}, 1, 1), (NULL, 1, 1) ON DUPLICATE KEY UPDATE n = n",
        "DELETE FROM line WHERE id = {}",
    ):
        with rolled_back() as (c,):
            with ddl_waiting_for(c), logged() as texts:
                c.run(*(form.format(i) for i in range(1, 6)), "COMMIT")
            check(f"one read meets the DDL: {form}", count(texts, "START TRANSACTION READ ONLY") == 1, texts)
            limited = count(texts, "lock_wait_timeout = 0") + count(texts, "MAX_EXECUTION_TIME")
            check("it does not queue", 1 <= limited <= 3, texts)
            with logged() as texts:
                c.run("BEGIN", UPSERT.format(9), "COMMIT")
            check("the next transaction avoids gap locks again", count(texts, "READ UNCOMMITTED") == 1, texts)


def an_expired_description_is_checked_while_ddl_waits():
    with rolled_back() as (c,), ddl_waiting_for(c):
        time.sleep(EXPIRY_S)
        job = threads.submit(c.run, "UPDATE line SET n = 2 WHERE id = 1", "SELECT * FROM line")
        while not job.done():
            check("only the DDL is queued", queued() == 1)
        job.result()
        c.run("COMMIT")


def a_branch_behind_ddl_locks_no_gap():
    with rolled_back(2) as (first, second):
        second.run(UPSERT.format(1), "BEGIN")
        # ALTER TABLE may ask for its lock a second time.
        with ddl_waiting_for(first, "RENAME TABLE line TO moved, moved TO line"):
            job = threads.submit(second.run, UPSERT.format(500))
            until("it queues in its own session", lambda: sessions(f"id = {second.id} AND state LIKE '%metadata%'"))
            first.run("COMMIT")
            job.result()
            admin.run("SET innodb_lock_wait_timeout = 1", "BEGIN", "INSERT INTO line VALUES (501, 1, 1)", "ROLLBACK")
            second.run("COMMIT")


def a_check_that_ddl_blocks_is_a_conflict():
    admin.run(
        "CREATE VIEW lines_seen AS SELECT * FROM line",
        "CREATE USER clerk@'127.0.0.1' IDENTIFIED BY 'clerk'",
        "GRANT SELECT, INSERT, UPDATE, DELETE, TRIGGER ON test.* TO clerk@'127.0.0.1'",
        "GRANT PROCESS ON *.* TO clerk@'127.0.0.1'",
    )
    w.sql(DIRECT.replace("treaty:treaty", "clerk:clerk"), "DO 0")  # fills MySQL's authentication cache
    own = w.proxy()
    for sql in UPSERT.format(100), "SELECT * FROM lines_seen":
        with rolled_back(dsn=own.dsn["mysql"].replace("treaty:treaty", "clerk:clerk")) as (c,):
            c.run(READ_COMMITTED)
            with ddl_waiting_for(c):
                result = c.query(sql)
                c.run("ROLLBACK")
            check(sql, result.error == CONFLICT and "DDL waits" in result.message, result)
            c.run("BEGIN", sql, "COMMIT")
    own.stop()


def second_connections_are_reused_and_then_closed():
    with rolled_back(24) as clients:
        before, began = number("SHOW GLOBAL STATUS LIKE 'Connections'"), time.monotonic()
        for c in clients:
            c.run("BEGIN")
        for _ in range(25):
            for i, c in enumerate(clients):
                c.send(c.query_packet(UPSERT.format(i + 1)))
            check("the upserts succeed", all(c.result().error is None for c in clients))
        opened = number("SHOW GLOBAL STATUS LIKE 'Connections'") - before
        lifetimes = 1 + (time.monotonic() - began) // IDLE_S
        check("at most one for each client and background task", opened <= (len(clients) + 4) * lifetimes, opened)
    until("eight stay, beside this test's and the proxy's monitors", lambda: sessions("user = 'treaty'") <= 8 + 4)


def a_batch_that_meets_a_rivals_insert_is_a_conflict():
    admin.run(
        "CREATE TABLE by_key (k int PRIMARY KEY, v int)",
        "CREATE TABLE by_unique (id int AUTO_INCREMENT PRIMARY KEY, k int UNIQUE, v int)",
    )
    forms = "INSERT INTO {} (k, v) {} ON DUPLICATE KEY UPDATE v = v + 1", "REPLACE INTO {} (k, v) {}"
    for table, form in product(("by_key", "by_unique"), forms):
        sql = form.format(table, "VALUES (1, GET_LOCK('rival', 90) + RELEASE_LOCK('rival')), (2, 5), (3, 5)")
        c, xid = Client(PROXIED), w.begin()
        admin.run(f"DELETE FROM {table}", "DO GET_LOCK('rival', 90)")
        c.run(READ_COMMITTED, f"SET treaty_xid = '{xid}'", "BEGIN")
        job = threads.submit(c.query, sql)
        until("the statement runs", lambda: sessions("state = 'User lock'"))
        admin.run(f"INSERT INTO {table} (k, v) VALUES (2, 77)")
        rivals = contents(table)
        admin.run("DO RELEASE_LOCK('rival')")
        check(sql, job.result().error == CONFLICT, job.result())
        c.run("ROLLBACK", "BEGIN", sql, "COMMIT", "BEGIN")
        for rows in "VALUES (8, 1), (8, 2)", "SELECT 8, n + line.id FROM line":
            result = c.query(form.format(table, rows))
            check("a repeated key is no conflict", result.error == REFUSED, result)
        c.run("ROLLBACK")
        c.close()
        w.finish(xid, "rollback")
        check("the rival's row stays", contents(table) == rivals, contents(table))


def make_tables(*names):
    for name in names:
        admin.run(f"CREATE TABLE {name} (id int PRIMARY KEY, n int)", f"INSERT INTO {name} SELECT id, 0 FROM line")
    return names


def write_together(clients, tables):
    def write(row, client):
        client.run("BEGIN", *(f"UPDATE {table} SET n = n + 1 WHERE id = {row + 1}" for table in tables), "COMMIT")

    list(threads.map(write, range(len(clients)), clients))


def connections_that_start_together_share_their_checks():
    tables = (*make_tables("a1", "a2", "a3"), "line")
    admin.run("CREATE TABLE a1_child (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES a1 (id))")

    def is_checked_once():
        time.sleep(EXPIRY_S)
        with logged() as texts:
            began = time.monotonic()
            write_together(clients, tables)
            seconds = int(time.monotonic() - began)
        # On a starved machine, each client may give up one wait a second, and check by itself.
        late = seconds * (len(clients) + len(tables))
        scans, probes = count(texts, "_FOREIGN"), count(texts, "information_schema.TRIGGERS")
        print(f"{scans} scans, {probes} probes", flush=True)
        is_checked = (scans >= 1 and probes >= len(tables)) or (
            not admin.mariadb and count(texts, STAMP) >= len(tables)
        )
        return is_checked and scans <= 1 + late and probes <= len(tables) + late

    with rolled_back(6, tables) as clients:
        write_together(clients, tables)
        # A table's first renewal makes a scan of its own.
        check("one scan of the foreign keys, and one probe for each table", any(is_checked_once() for _ in range(5)))


def shared_checks_notice_ddl():
    tables = make_tables("b_first", "b_gains", "b_changes", "b_trigger")
    cascade = "FOREIGN KEY (id) REFERENCES {} (id) ON DELETE CASCADE"
    children = make_tables("c_gains", "c_changes")
    admin.run("ALTER TABLE c_changes ADD CONSTRAINT up FOREIGN KEY (id) REFERENCES b_changes (id)")
    with rolled_back(2, tables + children) as clients:
        for _ in "load", "renew":
            write_together(clients, tables)
            time.sleep(EXPIRY_S)
        admin.run("CREATE TRIGGER b_log AFTER DELETE ON b_trigger FOR EACH ROW DELETE FROM b_first")
        write_together(clients, ["b_first"])
        for c in clients:
            result = c.query("DELETE FROM b_trigger WHERE id = 9")
            check("the trigger is found by name", result.error == REFUSED and "b_log" in result.message, result)
        admin.run(
            "ALTER TABLE c_gains ADD " + cascade.format("b_gains"),
            "ALTER TABLE c_changes DROP FOREIGN KEY up",
            "ALTER TABLE c_changes ADD CONSTRAINT up " + cascade.format("b_changes"),
        )
        time.sleep(EXPIRY_S)
        write_together(clients, ["b_first"])  # another table's check makes the scan
        for table in "b_gains", "b_changes":
            clients[0].run("BEGIN", f"DELETE FROM {table} WHERE id = 10", "COMMIT")
            clients[1].run(f"DELETE FROM {table} WHERE id = 11")
        check("the children are deleted", [len(rows) for rows in contents(*children)] == [28, 28])


class ScanHolder(Recorder):
    """Once armed, it holds back the next statement that names the list of foreign keys."""

    def __init__(self, target):
        self.armed, self.holding, self.released = False, threading.Event(), threading.Event()
        super().__init__(target)

    def copy(self, _recording, source, target, up):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if up and self.armed and b"_FOREIGN" in data:
                    self.armed = False
                    self.holding.set()
                    self.released.wait()
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


def a_wait_for_a_stuck_check_ends_at_a_cancel_or_by_itself():
    relay, tables = ScanHolder(urlsplit(DIRECT).port), make_tables("d_same", "d_other")
    relayed = w.proxy(databases=[with_port(DIRECT, relay.port) + "?ssl=0"])

    def is_cancelled(client, sql):
        """False if the wait ended before a KILL reached it."""
        job = threads.submit(client.query, sql)
        while not job.done():
            if sessions(f"id = {client.id} AND state = 'User sleep'"):
                admin.run(f"KILL QUERY {client.id}")
                # The server drops a KILL that arrives between two of the wait's sleeps.
                with suppress(TimeoutError):
                    job.result(0.2)
            time.sleep(0.01)
        return job.result().error == INTERRUPTED

    with rolled_back(2, tables, relayed.dsn["mysql"]) as (stuck, waiter):
        for c in waiter, stuck:
            write_together([c], tables)
        time.sleep(EXPIRY_S)
        relay.armed = True
        job = threads.submit(stuck.run, "UPDATE d_same SET n = 5 WHERE id = 5")
        until("the scan is held", relay.holding.is_set)
        for table in tables:
            until("a cancel ends the wait", lambda t=table: is_cancelled(waiter, f"UPDATE {t} SET n = 6 WHERE id = 6"))
        waiter.run("SET innodb_lock_wait_timeout = 0", "UPDATE d_same SET n = 7 WHERE id = 7")
        check("the first is still stuck", not job.done())
        relay.released.set()
        job.result()
    relayed.stop()


CASES = [
    a_branch_goes_on_while_ddl_waits_for_it,
    an_expired_description_is_checked_while_ddl_waits,
    a_branch_behind_ddl_locks_no_gap,
    a_check_that_ddl_blocks_is_a_conflict,
    a_batch_that_meets_a_rivals_insert_is_a_conflict,
    connections_that_start_together_share_their_checks,
    shared_checks_notice_ddl,
    a_wait_for_a_stuck_check_ends_at_a_cancel_or_by_itself,
    second_connections_are_reused_and_then_closed,
]
for case in select_cases(CASES, sys.argv[5:]):
    print(case.__name__, flush=True)
    case()
check("the proxy stops", proxy.stop() == 0)
