#!/usr/bin/env python3
"""treaty at check, on real servers.

usage: at_check.py SOURCE TREATY [CASE…]

Verdicts for tables of each kind; the options; missing privileges, and that the
printed GRANT statements supply them; that the check writes nothing; and the
example of docs/operate/doctor.md.
"""

import atexit
import json
import os
import shutil
import subprocess
import sys
import tempfile
import textwrap
from functools import partial
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import check, select_cases  # noqa: E402

source, treaty = sys.argv[1:3]
folder = tempfile.mkdtemp(prefix="treaty-check-")
os.chmod(folder, 0o711)  # the servers run as users of their own
servers = subprocess.Popen(
    [source + "/scripts/servers", "run", folder + "/servers", str(os.getpid()), "postgresql", "mariadb"],
    stdout=subprocess.PIPE,
    text=True,
)
atexit.register(lambda: (servers.terminate(), servers.wait(60), shutil.rmtree(folder, ignore_errors=True)))
postgresql, mariadb = (servers.stdout.readline().split()[1] for _ in range(2))
check("the servers are up", servers.stdout.readline() == "ready\n")
sqlite = "sqlite:" + folder + "/shop.db"

TABLES = """
CREATE TABLE plain (id int NOT NULL PRIMARY KEY, n int);
CREATE TABLE keyless (n int);
CREATE TABLE cart (id int NOT NULL PRIMARY KEY);
CREATE TABLE item (id int NOT NULL PRIMARY KEY, cart int,
                   FOREIGN KEY (cart) REFERENCES cart (id) ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE owner (id int NOT NULL PRIMARY KEY);
CREATE TABLE audited (id int NOT NULL PRIMARY KEY, owner int,
                      FOREIGN KEY (owner) REFERENCES owner (id) ON DELETE CASCADE);
CREATE TABLE product (id int NOT NULL PRIMARY KEY, sku int NOT NULL UNIQUE);
CREATE TABLE offer (id int NOT NULL PRIMARY KEY, sku int,
                    FOREIGN KEY (sku) REFERENCES product (sku) ON UPDATE CASCADE);
"""
TRIGGER = "CREATE TRIGGER note AFTER DELETE ON audited FOR EACH ROW "
TRIGGERS = {
    postgresql: "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS "
    "$$BEGIN INSERT INTO keyless VALUES (1); RETURN NULL; END$$;" + TRIGGER + "EXECUTE FUNCTION note();",
    mariadb: TRIGGER + "INSERT INTO keyless VALUES (1);",
    sqlite: TRIGGER + "BEGIN INSERT INTO keyless VALUES (1); END;",
}
FINE = ("protected",) * 3
EXPECTED = {
    "plain": FINE,
    "cart": FINE,
    "item": FINE,
    "offer": FINE,
    "keyless": FINE,
    # The undo of an INSERT is a DELETE, which fires the trigger.
    "audited": ("refused trigger", "protected", "refused trigger"),
    "owner": ("protected", "protected", "partly cascade"),
    "product": ("protected", "partly update_cascade", "protected"),
}


def sql(dsn, text):
    url = urlsplit(dsn)
    command = {
        "postgresql": ["psql", "-qAtX", "-v", "ON_ERROR_STOP=1", dsn],
        "mysql": [
            "mariadb",
            "--no-defaults",
            "-N",
            "-h",
            "127.0.0.1",
            "-utreaty",
            "-ptreaty",
            "-P",
            str(url.port),
            "test",
        ],
        "sqlite": ["sqlite3", "-bail", url.path],
    }[url.scheme]
    done = subprocess.run(command, input=text, text=True, capture_output=True, check=False)
    check(text, done.returncode == 0, done.stderr)
    return done.stdout


def run(expect, *argv):
    done = subprocess.run([treaty, "at", "check", *argv], text=True, capture_output=True, timeout=120, check=False)
    check("exit status of %s" % (argv,), done.returncode == expect, done.returncode, done.stdout, done.stderr)
    return json.loads(done.stdout) if "--json" in argv else done.stdout + done.stderr


def verdicts(report):
    return {
        t["name"]: tuple(
            " ".join([t[w]["state"], *(r["code"] for r in t[w]["reasons"])]) for w in ("insert", "update", "delete")
        )
        for t in report["tables"]
    }


def tables(dsn):
    report = run(9, dsn, "--json")
    check("the verdicts", verdicts(report) == EXPECTED, dsn, verdicts(report))
    check("the summary", (report["ready"], report["partly"], report["missing_privileges"]) == (False, 2, []), report)
    text = run(9, dsn)
    for part in (
        "INSERT, DELETE refused: ",
        "note",
        "fix: ",
        "UPDATE refused if it changes sku",
        "Not ready for AT mode",
    ):
        check("the text says " + part, part in text, text)
    check("only some", "Ready" in run(0, dsn, "--tables", "plain,owner"))
    run(9, dsn, "--tables", "plain,owner", "--strict")
    run(0, dsn, "--tables", "audited,owner", "--strict", "--trust-tables", "audited")
    check("a misspelt table", '"plane"' in run(3, dsn, "--tables", "plane"))
    listing = (
        "SELECT count(*) FROM "
        + ("sqlite_master WHERE name" if dsn == sqlite else "information_schema.tables WHERE table_name")
        + " LIKE '%undo%';"
    )
    check("it created no undo table", sql(dsn, listing) == "0\n")


def privileges(admin, user, dsn, expected):
    sql(
        admin,
        "GRANT SELECT, INSERT, UPDATE ON plain TO {0}; GRANT SELECT ON product TO {0};"
        "GRANT SELECT, INSERT, UPDATE, DELETE ON cart TO {0}; GRANT SELECT ON item TO {0};".format(user),
    )
    options = (dsn, "--json", "--tables", "plain,cart,product")
    report = run(9, *options)
    check("no undo table", any("undo_log" in p["what"] for p in report["missing_privileges"]), report)
    check("a table that is only read", [t["name"] for t in report["tables"] if t["read_only"]] == ["product"], report)
    sql(
        admin,
        "CREATE TABLE undo_log (xid int PRIMARY KEY, part int);GRANT SELECT, INSERT, DELETE ON undo_log TO %s;" % user,
    )
    grants = [p["remedy"].removesuffix(" and reconnect") for p in run(9, *options)["missing_privileges"]]
    check("what is missing", sorted(grants) == sorted(expected), grants)
    sql(admin, ";".join(grants) + ";")
    run(0, *options)


for dsn, trigger in TRIGGERS.items():
    sql(dsn, TABLES + trigger)
sql(postgresql, "CREATE ROLE shop LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;")
shop = postgresql.replace("treaty@", "shop@")


def postgresql_privileges():
    privileges(
        postgresql,
        "shop",
        shop,
        [
            'GRANT DELETE ON "public"."plain" TO shop',
            'GRANT UPDATE ON "public"."undo_log" TO shop',
            'GRANT INSERT, UPDATE ON "public"."item" TO shop',
        ],
    )
    sql(postgresql, "ALTER TABLE plain ENABLE ROW LEVEL SECURITY;")
    check(
        "row level security",
        verdicts(run(9, shop, "--json", "--tables", "plain")) == {"plain": ("refused row_security",) * 3},
    )


def old_rows_that_could_not_be_restored():
    sql(
        postgresql,
        """
CREATE TABLE old (id int PRIMARY KEY, cart int);
ALTER TABLE old ADD FOREIGN KEY (cart) REFERENCES cart NOT VALID;
CREATE TABLE tag (id int PRIMARY KEY, name text);
CREATE FUNCTION tidy() RETURNS trigger LANGUAGE plpgsql
  AS $$BEGIN NEW.name := lower(NEW.name); RETURN NEW; END$$;
CREATE TRIGGER tidy BEFORE INSERT OR UPDATE ON tag FOR EACH ROW EXECUTE FUNCTION tidy();""",
    )
    found = verdicts(run(0, postgresql, "--json", "--tables", "old,tag"))
    check(
        "old rows that could not be restored",
        found
        == {
            "old": ("protected", "partly not_valid", "partly not_valid"),
            "tag": ("protected", "partly stale_rows", "partly stale_rows"),
        },
        found,
    )


def refused_routines_are_listed():
    sql(
        postgresql,
        """
CREATE FUNCTION restock() RETURNS int LANGUAGE sql AS 'UPDATE plain SET n = n + 1 RETURNING n';
CREATE FUNCTION stock() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT sum(n) FROM plain';
CREATE FUNCTION ifnull(int, int) RETURNS int LANGUAGE sql AS 'SELECT coalesce($1, $2)';
CREATE PROCEDURE sell_out() LANGUAGE sql AS 'DELETE FROM plain';""",
    )
    sql(
        mariadb,
        """
CREATE FUNCTION stock() RETURNS int READS SQL DATA RETURN (SELECT sum(n) FROM plain);
CREATE PROCEDURE sell_out() DELETE FROM plain;
DELIMITER //
CREATE FUNCTION restock() RETURNS int DETERMINISTIC BEGIN UPDATE plain SET n = n + 1; RETURN 1; END//""",
    )
    for dsn in postgresql, mariadb:
        for options, refused in (
            ([], [("function", "restock"), ("procedure", "sell_out")]),
            (["--trust-functions", "restock"], [("procedure", "sell_out")]),
        ):
            report = run(0, dsn, "--json", "--strict", "--tables", "cart", *options)
            check(
                "refused routines are listed, and the schema stays ready",
                report["ready"] and [(r["kind"], r["name"]) for r in report["refused_routines"]] == refused,
                report,
            )
        said = run(0, dsn, "--tables", "cart")
        check(
            "only PostgreSQL has capture",
            ".restock\n" in said and ("capture" in said) == (dsn == postgresql),
            said,
        )
        check("the advice to trust names its cost", "stay after a rollback" in run(9, dsn, "--tables", "audited"))


def mariadb_privileges():
    sql(mariadb, "CREATE USER shop IDENTIFIED BY 'hunter2'; GRANT TRIGGER ON test.* TO shop;")
    privileges(
        mariadb,
        "shop",
        mariadb.replace("treaty:treaty", "shop:hunter2"),
        [
            "GRANT PROCESS ON *.* TO 'shop'@'%'",
            "GRANT DELETE ON `test`.`plain` TO 'shop'@'%'",
            "GRANT UPDATE ON `test`.`undo_log` TO 'shop'@'%'",
            "GRANT INSERT, UPDATE ON `test`.`item` TO 'shop'@'%'",
        ],
    )
    said = run(1, mariadb.replace("treaty:treaty", "shop:hunter3"))
    check("a wrong password is not shown", "cannot open" in said and "hunter3" not in said, said)


def a_name_cannot_steer_the_terminal():
    sql(sqlite, 'CREATE TABLE "a\033[2Jb" (id integer PRIMARY KEY);')
    with open(folder + "/dsn", "w", encoding="utf-8") as f:
        f.write(sqlite + "\n")
    check("a name cannot steer the terminal", "a\\x1b[2Jb" in run(9, "@" + folder + "/dsn"))


def the_manuals_example():
    sql(postgresql, "CREATE DATABASE shop;")
    sql(
        postgresql.removesuffix("postgres") + "shop",
        """
CREATE TABLE cart (id int PRIMARY KEY);
CREATE TABLE event (what text, day date) PARTITION BY RANGE (day);
CREATE TABLE invoice (id int PRIMARY KEY, state text);
CREATE TABLE note (what text);
CREATE FUNCTION log_state() RETURNS trigger LANGUAGE plpgsql
  AS $$BEGIN INSERT INTO note VALUES (NEW.state); RETURN NULL; END$$;
CREATE TRIGGER log_state AFTER UPDATE OF state ON invoice FOR EACH ROW EXECUTE FUNCTION log_state();
CREATE FUNCTION reserve() RETURNS int LANGUAGE sql AS 'INSERT INTO cart VALUES (1) RETURNING id';
GRANT CREATE ON SCHEMA public TO shop;
GRANT ALL ON cart, event, invoice TO shop;
GRANT SELECT, INSERT, UPDATE ON note TO shop;""",
    )
    with open(source + "/docs/operate/doctor.md", encoding="utf-8") as f:
        shown = f.read().split("$ treaty at check ")[1].split("\n", 1)[1].split("\n\nHere ")[0]
    said = run(9, shop.removesuffix("postgres") + "shop")
    check("the manual's example", said == textwrap.dedent(shown) + "\n", said)


CASES = (
    *(partial(tables, dsn) for dsn in TRIGGERS),
    postgresql_privileges,
    old_rows_that_could_not_be_restored,
    refused_routines_are_listed,
    mariadb_privileges,
    a_name_cannot_steer_the_terminal,
    the_manuals_example,
)
for case in select_cases(CASES, sys.argv[3:]):
    case()
