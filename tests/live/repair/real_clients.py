#!/usr/bin/env python3
"""treaty tx resolve on undo records that Seata's Java client wrote.

usage: real_clients.py BUILD_DIR CLASS_PATH [DSN…]

CLASS_PATH has ../seata/Service.java and its jars. Each DSN names a PostgreSQL or MariaDB
server on which the test may create a database; without one it starts its own.

A service updates, deletes and inserts rows with columns of many types. One row is changed
from outside, and the rollback fails. After the repair the table must equal its copy from
before the transaction, and the client must finish the branch.
"""

import atexit
import json
import os
import subprocess
import sys
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../script"))
from fixture import World, check, free_port, until  # noqa: E402
from seata_database import Database  # noqa: E402

build, class_path, *servers = sys.argv[1:]
ZONE = "Asia/Shanghai"
# Type, first value, second value.
BOTH = [
    ("smallint", "-32768", "7"),
    ("bigint", "9007199254740993", "-1"),
    ("decimal(12,2)", "100.10", "0"),
    ("char(5)", "'ab'", "'abcde'"),
    ("varchar(30)", "'密码 \"x\"'", "'abcd'"),
    ("text", "''", "'test'"),
    ("double precision", "0.1", "1e300"),
    ("date", "'2024-02-29'", "'1988-07-01'"),
]
MARIADB = [
    ("tinyint", "-5", "5"),
    ("int unsigned", "4294967295", "0"),
    ("datetime", "'2024-01-02 03:04:05'", "'9999-12-31 23:59:59'"),
    ("datetime(6)", "'2024-01-02 03:04:05.123456'", "'1969-12-31 23:59:59.5'"),
    ("timestamp(3) NULL", "'2024-01-02 03:04:05.120'", "'1988-07-01 00:00:00'"),
]
COLUMNS = {
    "mysql": BOTH
    + MARIADB
    + [
        ("varbinary(8)", "x'00ff80'", "x'61'"),
        ("blob", "x'0001'", "x''"),
        ("mediumtext", "'密码'", "'abcd'"),
        ("enum('a','bcde')", "'a'", "'bcde'"),
        ("json", "'{\"a\":  1}'", "'[]'"),
        ("tinyint(1)", "1", "0"),
        ("float", "1.1", "0"),
        ("time", "'03:04:05'", "'23:59:59'"),
        ("decimal(30,10)", "12345678901234567890.0123456789", "0.0000000001"),
        ("bigint unsigned", "18446744073709551615", "1"),
        ("bit(1)", "1", "0"),
        ("bit(10)", "513", "2"),
        ("year", "2024", "1999"),
        ("set('a','b')", "'a,b'", "''"),
    ],
    "postgresql": BOTH
    + [
        ("numeric", "1.50", "12345678901234567890.0123456789"),
        ("real", "1.1", "1e-7"),
        ("boolean", "true", "false"),
        ("bytea", "'\\x00ff80'", "'a'"),
        ("timestamp", "'2024-01-02 03:04:05.123456'", "'1969-12-31 23:59:59.5'"),
        ("timestamptz", "'2024-01-02 03:04:05.12+02'", "'1988-07-01 00:00:00+00'"),
        ("time(0)", "'03:04:05'", "'23:59:59'"),
        ("uuid", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "'00000000-0000-0000-0000-000000000001'"),
        ("jsonb", "'{\"a\":  1}'", "'[]'"),
    ],
}

w, port = World(build + "/bin/treatyd", build + "/bin/treaty"), free_port()
if not servers:
    kinds = ["mariadb", "postgresql"]
    os.chmod(w.folder, 0o711)  # the servers run as users of their own
    runner = subprocess.Popen(
        [
            os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../scripts/servers"),
            "run",
            w.folder + "/servers",
            str(os.getpid()),
            *kinds,
        ],
        stdout=subprocess.PIPE,
        text=True,
    )
    atexit.register(lambda: (runner.terminate(), runner.wait(60)))
    servers = [runner.stdout.readline().split()[1] for _ in kinds]
    check("the servers are up", runner.stdout.readline() == "ready\n")
w.start(f"--seata-listen=tcp://127.0.0.1:{port}", f"--coordinator=127.0.0.1:{port}")


def write(name, text):
    with open(f"{w.folder}/{name}", "w", encoding="ascii") as f:
        f.write(text)


def start(db):
    url = urlsplit(db.dsn)
    write("registry.conf", 'registry { type = "file" }\nconfig { type = "file"\n file { name = "file.conf" } }\n')
    write("file.conf", f'service {{ vgroupMapping.group = "default"\ndefault.grouplist = "127.0.0.1:{port}" }}\n')
    command = [
        "java",
        "-Xmx256m",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-Duser.timezone=" + ZONE,
        "-Dfile.encoding=UTF-8",
        "-cp",
        f"{class_path}:{w.folder}",
        "Service",
        "shop",
        f"jdbc:{url.scheme}://127.0.0.1:{url.port}{url.path}?user={url.username}&password={url.password or ''}",
    ]
    with open(w.folder + "/service.log", "a", encoding="utf-8") as log:
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1
        )
    atexit.register(process.kill)
    check("the service starts", hear(process) == "ready")
    return process


def hear(service):
    return next(line[2:].rstrip() for line in service.stdout if line.startswith("> "))


def say(service, command):
    service.stdin.write(command + "\n")
    said = hear(service)
    check(command, said.startswith("ok") or command == "rollback", said)
    return said[3:]


def repair(db, service, statements, choice):
    xid = say(service, "begin 600000")
    say(service, "at " + " ;; ".join(statements))
    db.sql("UPDATE wide SET money = 77 WHERE id = 1")
    say(service, "rollback")
    seen = w.api("transactions/" + xid)
    check("it hangs", seen["hung"], seen)
    lossy = db.kind == "mysql"
    undo = "--undo", db.dsn, "--time-zone", ZONE, *(["--accept-lossy"] * lossy)
    record = json.loads(w.good("--json", "tx", "show", xid, *undo))["undo"][0]
    check("the record is read", record.get("difference") and not record["doubt"], record)
    rows = record["difference"]["rows"]
    changed = [(r["key"], c["name"], c["now"]) for r in rows for c in r["columns"] if c["after"] != c["now"]]
    check("only the changed value differs", changed == [({"id": "1"}, "money", "77")], changed)
    w.good("tx", "resolve", xid, record["branch"], choice, *undo, "--reason", "test", "--yes")
    until("the client finishes", lambda: w.api("transactions/" + xid)["status"] == "Rollbacked")
    check("no record is left", db.sql("SELECT count(*) FROM undo_log WHERE log_status = 0") == "0")


for server in servers:
    db = Database(server, "repair_%d" % os.getpid())
    columns = COLUMNS[db.kind]
    first, second = (", ".join(c[i] for c in columns) for i in (1, 2))
    names = ", ".join(f"c{i}" for i in range(len(columns)))
    db.sql(
        "CREATE TABLE wide (id int PRIMARY KEY, money int, "
        + ", ".join(f"c{i} {c[0]}" for i, c in enumerate(columns))
        + ");"
        f"INSERT INTO wide VALUES (1, 100, {first}), (2, 0, {first}), (3, 0, {second});"
        "INSERT INTO wide (id) VALUES (4)"
    )
    before, service = db.sql("SELECT * FROM wide ORDER BY id"), start(db)
    # The client undoes the last statement first. It must meet the dirty row before the
    # large BIGINT UNSIGNED, which it fails to write back and would retry for ever.
    statements = [
        "UPDATE wide SET " + ", ".join(f"c{i} = {c[2]}" for i, c in enumerate(columns)) + " WHERE id = 1",
        "DELETE FROM wide WHERE id IN (2, 3, 4)",
        f"INSERT INTO wide (id, money, {names}) VALUES (5, 0, {first})",
        "UPDATE wide SET money = 40 WHERE id = 1",
    ]
    repair(db, service, statements, "--use-undo")
    after = db.sql("SELECT * FROM wide ORDER BY id")
    check("the before image is restored", after == before, before, after)
    repair(db, service, statements, "--give-back")
    after = db.sql("SELECT * FROM wide ORDER BY id")
    check("the branch's change is reverted", after == before.replace("100", "137", 1), after)
    service.kill()
    print("ok", db.kind, len(columns), "types")
