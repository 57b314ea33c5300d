#!/usr/bin/env python3
"""Data-only dumps of the databases' own tools load under treaty run, and roll back.

usage: proxy_dumps.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]
"""

import os
import subprocess
import sys
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import check, select_cases  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
PSQL, MARIADB = "psql -qAtX -v ON_ERROR_STOP=1", "mariadb -N"
ROWS = "SELECT * FROM owner ORDER BY id; SELECT * FROM account ORDER BY id"


def under_run(dsn, command, text, status=0, says=""):
    done = subprocess.run(
        [w.tc.program, "run", "--coordinator", w.coordinator, "--database", dsn, "--", "sh", "-ec", command],
        input=text if isinstance(text, bytes) else text.encode(),
        capture_output=True,
        env=w.tc.environment(),
        timeout=90,
    )
    check(
        f"{command}: {text[-200:]}",
        done.returncode == status and says.encode() in done.stderr,
        done.returncode,
        done.stderr,
    )
    return done.stdout


def dump_loads(server, key, client, dumper, option):
    """Returns the database that the dump was loaded into."""
    source, target = (server.rpartition("/")[0] + name for name in ("/source", "/target"))
    w.sql(server, "CREATE DATABASE source; CREATE DATABASE target;")
    for dsn in (source, target):
        w.sql(
            dsn,
            f"""CREATE TABLE owner (id {key} PRIMARY KEY, name varchar(40) UNIQUE, born timestamp NULL);
                       CREATE TABLE account (id {key} PRIMARY KEY, owner int, FOREIGN KEY (owner) REFERENCES owner (id));
                       CREATE TABLE unused (id {key} PRIMARY KEY);""",
        )
    w.sql(
        source,
        """INSERT INTO owner (name, born) VALUES ('Zoë''s; shop', '2001-02-03 04:05:06'), (NULL, NULL);
                     INSERT INTO account (owner) VALUES (2), (1), (1);""",
    )
    under_run(target, client + " || exit 9", subprocess.check_output(dumper(source)), 9, option)
    dump = subprocess.check_output([*dumper(source), option])
    under_run(target, client + "; exit 7", dump, 7, "is rolled back")
    check("a rolled-back load leaves no row", w.sql(target, ROWS) == "")
    under_run(target, client, dump)
    check("a committed load has every row", w.sql(target, ROWS) == w.sql(source, ROWS) != "")
    w.sql(target, "INSERT INTO account (owner) VALUES (1)")
    check("new keys follow the loaded ones", w.sql(target, "SELECT max(id) FROM account") == "4")
    return target


def mysqldump(dsn):
    url = urlsplit(dsn)
    program = ["mariadb-dump", "--no-defaults"]
    if os.environ.get("SERVERS_MARIADB") == "mysql":
        program = [w.sql(dsn, "SELECT @@basedir") + "/bin/mysqldump", "--no-defaults", "--set-gtid-purged=OFF"]
    return [
        *program,
        "-h",
        url.hostname,
        f"-P{url.port}",
        "-u" + url.username,
        "-p" + url.password,
        "--no-create-info",
        url.path[1:],
    ]


def postgresql_dumps_load():
    pg = dump_loads(
        w.dsn["postgresql"], "serial", PSQL, lambda dsn: ["pg_dump", "--data-only", dsn], "--rows-per-insert=1000"
    )
    w.sql(pg, "CREATE SEQUENCE down INCREMENT -1; CREATE SEQUENCE restarted; ALTER SEQUENCE restarted RESTART 100")
    under_run(pg, PSQL, "SELECT pg_catalog.setval('down', -5, true)")
    for arguments in (
        "'account_id_seq', 3, true",
        "'account_id_seq', 4, false",
        "'down', -4, true",
        "'restarted', 50, true",
    ):
        under_run(pg, PSQL, f"SELECT pg_catalog.setval({arguments})", 3, "back, which a rollback cannot undo")
    check(
        "no sequence went back",
        w.sql(pg, "SELECT nextval('account_id_seq'), nextval('down'), nextval('restarted')") == "5|-6|100",
    )


def mysql_dumps_load():
    my = dump_loads(w.dsn["mysql"], "int AUTO_INCREMENT", MARIADB, mysqldump, "--skip-add-locks")
    check(
        "a dump can be taken",
        b"INSERT INTO `owner`" in under_run(my, "mariadb-dump --single-transaction target owner", ""),
    )
    w.sql(
        my, "CREATE TABLE plain (id int, KEY (id)) ENGINE = MyISAM; ALTER TABLE owner CONVERT TO CHARACTER SET utf8mb4"
    )
    before = w.sql(my, ROWS)
    write = "BEGIN; UPDATE account SET owner = 2;"
    under_run(my, MARIADB, "ALTER TABLE plain DISABLE KEYS", 1, "not an InnoDB table")
    under_run(my, MARIADB, write + "ALTER TABLE account ENABLE KEYS", 1, "without its undo record")
    under_run(my, MARIADB + "; exit 7", write + "UNLOCK TABLES; COMMIT", 7)
    under_run(
        my, MARIADB, "SET @old = 'gbk'; SET character_set_client = @old; UPDATE owner SET name = id", 1, "character set"
    )
    under_run(my, MARIADB + " --default-character-set=gbk", "UPDATE owner SET name = id", 1, "SET NAMES utf8mb4")
    for setting in (
        "SET NAMES cp1251",
        "SET @old = 'cp1251'; SET character_set_client = @old, character_set_connection = @old",
    ):
        text = setting + "; UPDATE owner SET name = 'Я' WHERE id = 1; SELECT hex(name) FROM owner WHERE id = 1"
        check(
            "the new character set applies", under_run(my, MARIADB + "; exit 7", text.encode("cp1251"), 7) == b"D0AF\n"
        )

    # A strict proxy refuses LOCK TABLES.
    proxied, xid = w.proxy("--strict=no", databases=[my]).dsn["mysql"].rpartition("/")[0] + "/target", w.begin()
    done = w.attempt(
        proxied,
        f"""SET autocommit = 0; SET treaty_xid = '{xid}'; INSERT INTO unused VALUES (1); ROLLBACK; SET treaty_xid = '';
                              LOCK TABLES unused WRITE, undo_log_home READ; COMMIT;
                              SET treaty_xid = '{xid}'; INSERT INTO unused VALUES (2); UNLOCK TABLES;""",
    )
    check(
        "UNLOCK TABLES commits nothing",
        "UNLOCK TABLES would commit" in done.stderr and w.sql(my, "SELECT * FROM unused") == "",
        done.stderr,
    )
    check("all of these are undone", w.sql(my, ROWS) == before)


for case in select_cases((postgresql_dumps_load, mysql_dumps_load), sys.argv[5:]):
    case()
