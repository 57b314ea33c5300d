#!/usr/bin/env python3
"""On MySQL, stamps replace the queries of the catalog in both phases, and miss no change.

usage: SERVERS_MARIADB=mysql proxy_stamps_my.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]

The oracles are the server's general log, and the tables after a global rollback. MYSQL_PREFIX chooses another server.
One that is older than 8.0.22 fails the self-test, and must notice the same changes without stamps.
"""

import re
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from fixture import check, check_equal, select_cases, until
from mysql_wire import Client
from proxy_world import ProxyWorld

REFUSED, BIGINT = 29999, 8
EXPIRY_S = 1.05  # of a table's check
COLUMNS = "id int AUTO_INCREMENT PRIMARY KEY, n int, name varchar(9) UNIQUE"
READ = "SELECT n FROM {0} WHERE id = 3"
UPDATE = "UPDATE {0} SET n = n + 1 WHERE id = 1"
INSERT = "INSERT INTO {0} (n) VALUES (5)"
DELETE = "DELETE FROM {0} WHERE id = 2"
WRITES = UPDATE, INSERT, DELETE
CASCADE = "ALTER TABLE {0}_child ADD CONSTRAINT {0}_up FOREIGN KEY (t) REFERENCES {0} (id) ON DELETE CASCADE"
TRIGGER = "CREATE TRIGGER {0}_log AFTER %s ON {0} FOR EACH ROW INSERT INTO {0}_child VALUES (9, 1)"
CATALOG = re.compile(r"SHOW CREATE|SESSION STATUS|information_schema\.(COLUMNS|INNODB_FOREIGN)")

w = ProxyWorld(*sys.argv[1:5], kinds=("mysql",))
DIRECT = w.dsn["mysql"]
w.sql(DIRECT, "SET GLOBAL log_output = 'TABLE'")  # it also fills MySQL's authentication cache
admin = Client(DIRECT)
proxy = w.proxy()
PROXIED = proxy.dsn["mysql"]
VERSION = admin.run("SELECT VERSION()").rows[0][0]
HAS_STAMPS = [int(n) for n in re.findall(r"\d+", VERSION)[:3]] >= [8, 0, 22]


def run(client: Client, table: str, *texts: str) -> None:
    client.run(*(text.format(table) for text in texts))


def create(table: str) -> None:
    run(
        admin,
        table,
        f"CREATE TABLE {table} ({COLUMNS})",
        "CREATE TABLE {0}_child (id int PRIMARY KEY, t int)",
        "INSERT INTO {0} VALUES (1, 0, 'a'), (2, 0, 'b'), (3, 0, 'c')",
        "INSERT INTO {0}_child VALUES (1, 2)",
    )


def contents(table: str) -> list[list[tuple[str, ...]]]:
    return [admin.run(f"SELECT * FROM {name} ORDER BY 1").rows for name in (table, table + "_child")]


def begin(clients: dict[str, Client], *texts: str) -> str:
    """Each client runs the texts on its table."""
    xid = w.begin()
    for table, client in clients.items():
        run(client, table, f"SET treaty_xid = '{xid}'", *texts)
    return xid


@contextmanager
def logged() -> Iterator[list[str]]:
    texts: list[str] = []
    admin.run("TRUNCATE mysql.general_log", "SET GLOBAL general_log = 1")
    yield texts
    admin.run("SET GLOBAL general_log = 0")
    found = admin.run("SELECT HEX(argument) FROM mysql.general_log WHERE command_type IN ('Query', 'Execute')")
    texts.extend(bytes.fromhex(text).decode(errors="replace") for (text,) in found.rows)


def rely_on_stamps(clients: dict[str, Client], *texts: str, pause_s: float = 0.1) -> None:
    """Returns when the texts and their rollbacks have outlasted an expiry without a query of the catalog."""

    def is_spared() -> bool:
        with logged() as seen:
            end = time.monotonic() + EXPIRY_S
            while time.monotonic() < end:
                time.sleep(pause_s)
                w.finish(begin(clients, *texts), "rollback")
        stamped = [text for text in seen if text.startswith("SELECT @treaty_stamp") and " FROM " in text]
        check("a server that fails the self-test gets no stamp", HAS_STAMPS or not stamped, stamped)
        return not HAS_STAMPS or not any(map(CATALOG.search, seen))

    until("stamps replace the queries of the catalog", is_spared)


def stamped_clients(tables: list[str], dsn: str = PROXIED) -> dict[str, Client]:
    for table in tables:
        create(table)
    clients = {table: Client(dsn) for table in tables}
    rely_on_stamps(clients, "BEGIN", *WRITES, "COMMIT")
    return clients


def check_undone(table: str, client: Client, *texts: str) -> None:
    before = contents(table)
    w.finish(begin({table: client}, *texts), "rollback")
    check_equal(f"{table} after the rollback", contents(table), before)


def check_refused(table: str, client: Client, text: str) -> None:
    before, xid = contents(table), begin({table: client})
    check_equal(f"a write to {table}", client.query(text.format(table)).error, REFUSED)
    w.finish(xid, "rollback")
    check_equal(f"{table} after the refusal", contents(table), before)


def check_outsider_stays(table: str, xid: str, *texts: str) -> None:
    """The texts give the transaction's new row a child, which its rollback must not delete."""
    run(admin, table, *texts)
    w.tc.decide(xid, "rollback")
    until("the rollback hangs", lambda: w.tc.status(xid) == "RollbackFailed")
    check_equal("the outsider's row stays", len(contents(table)[1]), 2)
    run(admin, table, "DELETE FROM {0}_child")
    w.tc.api(f"transactions/{xid}/retry", {"reason": "test"})
    until("it ends", lambda: w.tc.status(xid) == "Rollbacked")


def the_server_prepares_again_after_each_kind_of_ddl() -> None:
    """What rm-agent/db/my/my_stamp.h assumes, without Treaty."""
    create("s")
    admin.run("CREATE DATABASE far", "CREATE TABLE s_parent (id int PRIMARY KEY)", "INSERT INTO s_parent VALUES (0)")
    for checks in (1, 0) if HAS_STAMPS else ():
        admin.run(f"SET foreign_key_checks = {checks}")
        for ddl in (
            "ALTER TABLE s ADD m int, ALGORITHM = INSTANT",
            "ALTER TABLE s ALTER m SET DEFAULT 3",
            "ALTER TABLE s DROP m",
            "CREATE UNIQUE INDEX both_columns ON s (id, n)",
            "DROP INDEX both_columns ON s",
            TRIGGER % "DELETE",
            "DROP TRIGGER s_log",
            CASCADE,
            "RENAME TABLE s_child TO far.s_child",
            "ALTER TABLE far.s_child RENAME TO test.s_child",
            "ALTER TABLE s_child DROP FOREIGN KEY s_up",
            "CREATE TABLE far.c (id int, FOREIGN KEY (id) REFERENCES test.s (id))",
            "DROP TABLE far.c",
            "ALTER TABLE s ADD CONSTRAINT own FOREIGN KEY (n) REFERENCES s_parent (id)",
            "ALTER TABLE s_parent RENAME COLUMN id TO code",
            "RENAME TABLE s_parent TO s_elder",
            "ALTER TABLE s_elder RENAME COLUMN code TO id, RENAME TO s_parent",
            "ALTER TABLE s DROP FOREIGN KEY own",
            "CREATE TEMPORARY TABLE s (id int)",
            "DROP TEMPORARY TABLE s",
        ):
            admin.run("SET @stamp = 0")
            query = admin.prepare("SELECT @stamp, 1 FROM s LIMIT 0 FOR UPDATE")
            admin.run("SET @stamp = '0'")
            check_equal("the stamp", admin.execute(query).columns[0][1], BIGINT)
            run(admin, "s", ddl)
            check(f"it breaks at {ddl}, with checks {checks}", admin.execute(query).columns[0][1] != BIGINT)
    admin.run("SET foreign_key_checks = 1")


def the_next_write_notices_another_definition() -> None:
    add = "ALTER TABLE {0} ADD m int", "UPDATE {0} SET m = 7"
    changes = {
        "added": add,
        "swapped": (
            f"CREATE TABLE fresh ({COLUMNS}, m int DEFAULT 4) SELECT *, 7 AS m FROM swapped",
            "RENAME TABLE swapped TO old, fresh TO swapped",
        ),
        "flushed": ("FLUSH TABLES {0}",),
        "reset": add,
        "closed": add,
        "assigned": add,
    }
    clients = stamped_clients([*changes, "engine", "hidden"])
    clients["reset"].command(b"\x1f")
    clients["assigned"].run("SET treaty_xid = ''", "SET @treaty_stamp = 1, @treaty_stamp_00000000 = 1")
    for statement in range(1, 100):
        clients["closed"].send(struct.pack("<BI", 0x19, statement))
    for table, ddl in changes.items():
        run(admin, table, *ddl)
        for text in DELETE, INSERT, UPDATE:
            check_undone(table, clients[table], text)
    admin.run("ALTER TABLE engine ENGINE = MyISAM")
    check_refused("engine", clients["engine"], INSERT)

    before = contents("hidden")
    run(clients["hidden"], "hidden", "SET treaty_xid = ''", f"CREATE TEMPORARY TABLE hidden ({COLUMNS})")
    w.finish(begin({"hidden": clients["hidden"]}, "INSERT INTO hidden VALUES (1, 0, 'a')", UPDATE), "rollback")
    check_equal("the table behind a temporary one", contents("hidden"), before)
    rely_on_stamps({table: clients[table] for table in changes}, "BEGIN", *WRITES, "COMMIT")


def triggers_foreign_keys_and_grants_are_noticed_within_a_second() -> None:
    admin.run(
        "CREATE USER clerk IDENTIFIED BY 'treaty'",
        "GRANT SELECT, INSERT, UPDATE, DELETE ON test.* TO clerk",
        "GRANT TRIGGER ON test.* TO clerk",
        "GRANT PROCESS ON *.* TO clerk",
    )
    w.sql(DIRECT.replace("//treaty:", "//clerk:"), "DO 0")
    tables = ["on_update", "on_insert", "parent", "unchecked", "revoked"]
    clients = stamped_clients(tables, PROXIED.replace("//treaty:", "//clerk:"))
    run(admin, "on_update", TRIGGER % "UPDATE")
    run(admin, "on_insert", TRIGGER % "INSERT")
    run(admin, "parent", CASCADE)
    run(admin, "unchecked", "SET foreign_key_checks = 0", CASCADE, "SET foreign_key_checks = 1")
    # Harmless statements must not postpone the expiry.
    end = time.monotonic() + EXPIRY_S
    while time.monotonic() < end:
        xid = begin(clients, READ)
        for table, client in clients.items():
            client.query(f"UPDATE {table} SET n = 1 WHERE id = 0")
        w.finish(xid, "rollback")
    check_refused("on_update", clients["on_update"], UPDATE)
    check_refused("on_insert", clients["on_insert"], INSERT)
    for table in "parent", "unchecked":
        check_undone(table, clients[table], DELETE)

    admin.run("REVOKE TRIGGER ON test.* FROM clerk")
    time.sleep(EXPIRY_S)
    check_refused("revoked", clients["revoked"], UPDATE)


def rare_statements_need_no_catalog() -> None:
    for table in "rare", "only_read":
        create(table)
    client = Client(PROXIED)
    rely_on_stamps({"rare": client}, READ.format("only_read"), READ, *WRITES, pause_s=EXPIRY_S)
    admin.run("ALTER TABLE only_read ADD UNIQUE (id, n), DROP PRIMARY KEY, ADD PRIMARY KEY (name)")
    time.sleep(EXPIRY_S)
    with logged() as seen:
        w.finish(begin({"only_read": client}, READ), "rollback")
    check("a reader loads the new definition", any("ORDER BY ORDINAL_POSITION" in text for text in seen), seen)


def a_rollback_notices_ddl() -> None:
    clients = stamped_clients(["widened", "checked_key", "unchecked_key"])
    one = {"widened": clients.pop("widened")}
    xid = begin(one, "BEGIN", *WRITES, "COMMIT")
    admin.run("ALTER TABLE widened MODIFY n bigint, ADD m int DEFAULT 3")
    w.finish(xid, "rollback")
    check_equal("the rows", [row[:2] for row in contents("widened")[0]], [("1", "0"), ("2", "0"), ("3", "0")])
    admin.run("ALTER TABLE widened MODIFY n varchar(9)", "UPDATE widened SET n = '007'")
    check_undone("widened", one["widened"], DELETE, "UPDATE {0} SET n = '8'")

    for checks, (table, client) in zip((1, 0), clients.items(), strict=True):
        child = "INSERT INTO {0}_child SELECT 2, max(id) FROM {0}"
        ddl = f"SET foreign_key_checks = {checks}", CASCADE, "SET foreign_key_checks = 1"
        check_outsider_stays(table, begin({table: client}, INSERT), child, *ddl)


def a_rollback_notices_ddl_on_the_child_of_a_cascade() -> None:
    create("elder")
    run(admin, "elder", CASCADE)
    rely_on_stamps(one := {"elder": Client(PROXIED)}, INSERT, UPDATE)
    # Under its old name, the column of the foreign key would show no child.
    admin.run("ALTER TABLE elder_child RENAME COLUMN t TO up", "ALTER TABLE elder_child ADD t int")
    check_outsider_stays("elder", begin(one, INSERT), "INSERT INTO {0}_child SELECT 2, max(id), 0 FROM {0}")
    rely_on_stamps(one, INSERT, UPDATE)


def writes_to_no_row_need_no_counters() -> None:
    create("missed")
    rely_on_stamps({"missed": Client(PROXIED)}, "UPDATE {0} SET n = 1 WHERE id = 0", "DELETE FROM {0} WHERE id = 0")


def a_rollback_keeps_no_type_of_an_earlier_value() -> None:
    create("typed")
    admin.run(
        "ALTER TABLE typed ADD d decimal(30, 5), ADD f double, ADD b blob, ADD j json, ADD e enum('2', '1'),"
        " ADD at datetime(6), ADD u bigint unsigned, ADD bits bit(9)"
    )
    rely_on_stamps(one := {"typed": Client(PROXIED)}, *WRITES)
    names = "n", "name", "d", "f", "b", "j", "e", "at", "u", "bits"
    nulls = ", ".join(["NULL"] * len(names))
    for values in (
        nulls,
        "-5, '007', 1234567890123456789012345.12345, 1e-300, '01', '\"1\"', '1', '2020-01-02 03:04:05.678901', ~0, 257",
        "5, '1e1', 1, 1, 1, '1', '2', '2020-01-02', 0, 0",
        nulls,
    ):
        admin.run(f"REPLACE INTO typed (id, {', '.join(names)}) VALUES (2, {values})")
        check_undone("typed", one["typed"], DELETE)
        other = "3, 'z', 3, 3, 3, '3', '1', '2021-01-01', 3, 3".split(", ")
        changes = ", ".join(f"{name} = {value}" for name, value in zip(names, other, strict=True))
        check_undone("typed", one["typed"], f"UPDATE typed SET {changes} WHERE id = 2")


CASES = [
    the_server_prepares_again_after_each_kind_of_ddl,
    the_next_write_notices_another_definition,
    triggers_foreign_keys_and_grants_are_noticed_within_a_second,
    rare_statements_need_no_catalog,
    a_rollback_notices_ddl,
    a_rollback_notices_ddl_on_the_child_of_a_cascade,
    writes_to_no_row_need_no_counters,
    a_rollback_keeps_no_type_of_an_earlier_value,
]
print("MySQL", VERSION, flush=True)
for case in select_cases(CASES, sys.argv[5:]):
    print(case.__name__, flush=True)
    case()
check("the proxy stops", proxy.stop() == 0)
