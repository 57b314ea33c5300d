"""Treaty's own tables beside migration tools and default privileges.

usage: undo_tables.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]
"""

import itertools
import json
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import check, check_equal, select_cases, until  # noqa: E402
from proxy_world import KINDS, ProxyWorld, with_port  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
numbers = itertools.count(1)
w.sql(
    w.dsn["postgresql"],
    "CREATE ROLE shop LOGIN; CREATE ROLE web LOGIN; CREATE ROLE anon; CREATE ROLE reports LOGIN;"
    "CREATE ROLE services; CREATE ROLE billing LOGIN BYPASSRLS IN ROLE services",
)


class Shop:
    """A new database. On PostgreSQL its owner is no superuser."""

    def __init__(self, kind="postgresql", prepare=""):
        self.kind, self.name = kind, f"shop{next(numbers)}"
        w.sql(w.dsn[kind], f"CREATE DATABASE {self.name}" + " OWNER shop" * (kind == "postgresql"))
        self.admin = urlsplit(w.dsn[kind])._replace(path=self.name).geturl()
        self.dsn = self.dsn_of("shop") if kind == "postgresql" else self.admin
        self.sql(
            prepare
            + "CREATE TABLE product (id int PRIMARY KEY, stock int); INSERT INTO product VALUES (1, 100), (2, 100), (3, 100)"
        )

    def dsn_of(self, role):
        return f"postgresql://{role}@127.0.0.1:{urlsplit(self.admin).port}/{self.name}"

    def sql(self, text):
        return w.sql(self.dsn, text)

    def serve(self, *options, dsn=None):
        self.proxy = w.proxy(*options, databases=[dsn or self.dsn])
        self.proxied = with_port(dsn or self.dsn, self.proxy.ports[self.kind])
        until("the proxy is ready", lambda: self.proxy.get("/readyz")[0] == 200)
        return self

    def try_to_sell(self, product):
        xid = w.begin()
        return xid, w.attempt(
            self.proxied, f"SET treaty_xid = '{xid}';\nUPDATE product SET stock = stock - 1 WHERE id = {product}"
        )

    def sell(self, product):
        xid, done = self.try_to_sell(product)
        check("the sale", done.returncode == 0, done.stderr)
        return xid

    def stock(self, product):
        return int(self.sql(f"SELECT stock FROM product WHERE id = {product}"))

    def rolls_back(self, product):
        xid = self.sell(product)
        check_equal("the stock before the rollback", self.stock(product), 99)
        w.finish(xid, "rollback")
        check_equal("the stock after it", self.stock(product), 100)

    def tables(self):
        return self.sql(
            "SELECT table_name FROM information_schema.tables WHERE table_schema = "
            + ("'public'" if self.kind == "postgresql" else "DATABASE()")
            + " ORDER BY 1"
        ).split()


def needs_operator(xid):
    w.tc.decide(xid, "rollback")
    until(f"phase two of {xid}", lambda: w.tc.status(xid) in ("Rollbacked", "RollbackFailed"))
    found = w.tc.api("transactions/" + xid)
    check(
        "the rollback hangs, and says why",
        found["status"] == "RollbackFailed" and "was dropped or replaced" in json.dumps(found),
        found,
    )


def test_a_dropped_table_returns_and_its_branches_need_an_operator():
    for kind in KINDS:
        shop = Shop(kind).serve()
        tables, early, late = shop.tables(), shop.sell(1), shop.sell(2)
        shop.sql("DROP TABLE undo_log_identity, undo_log_home, undo_log")
        needs_operator(early)
        until("the tables are back", lambda shop=shop, tables=tables: shop.tables() == tables)
        needs_operator(late)
        shop.rolls_back(3)
        check_equal("the stock", (shop.stock(1), shop.stock(2)), (99, 99))
        shop.proxy.stop()


def test_a_restart_does_not_hide_the_loss():
    for kind, loss in (
        ("mysql", "DROP TABLE undo_log"),
        ("postgresql", "DROP TABLE undo_log"),
        ("postgresql", "TRUNCATE undo_log"),
    ):
        shop = Shop(kind).serve()
        xid = shop.sell(1)
        shop.proxy.stop()
        shop.sql(loss)
        shop.serve()
        needs_operator(xid)
        shop.rolls_back(2)
        shop.proxy.stop()


def test_a_database_restart_is_not_taken_for_a_loss():
    shop = Shop("mysql").serve()
    shop.rolls_back(1)
    w.stop_servers()
    time.sleep(1)  # MariaDB's CREATE_TIME is a file's ctime in seconds, which a start script's chown changes
    files = list(Path(w.folder, "servers/mariadb/data", shop.name).glob("undo_log.*"))
    check("the table has files", files)
    for file in files:
        file.touch()
    w.start_servers()
    check_equal("the stock after the restart", shop.stock(1), 100)
    written, failed = shop.sell(1), shop.sell(2)
    # A service that dies between its registration and its local commit leaves this state.
    shop.sql(f"UPDATE product SET stock = 100 WHERE id = 2; DELETE FROM undo_log WHERE xid = '{failed}'")
    w.tc.decide(failed, "rollback")
    until("its phase two", lambda: w.tc.status(failed) in ("Rollbacked", "RollbackFailed"))
    check_equal("the first rollback after the restart", w.tc.status(failed), "Rollbacked")

    time.sleep(1)
    shop.sql("CREATE TABLE twin LIKE undo_log; RENAME TABLE undo_log TO aside, twin TO undo_log")
    needs_operator(written)
    check_equal("the stock", (shop.stock(1), shop.stock(2)), (99, 100))
    shop.proxy.stop()


def test_a_rebuilt_table_keeps_its_records():
    for kind, rebuild in (("mysql", "OPTIMIZE TABLE undo_log"), ("postgresql", "VACUUM FULL undo_log")):
        shop = Shop(kind).serve()
        xid = shop.sell(1)
        shop.sql(rebuild)
        w.finish(xid, "rollback")
        check_equal("the stock", shop.stock(1), 100)
        shop.proxy.stop()


def test_an_agent_that_may_not_create_the_table_is_not_ready():
    shop = Shop().serve()
    shop.proxy.stop()
    shop.serve("--create-undo-table=no").sql("ALTER TABLE undo_log RENAME TO aside")
    until("the proxy is not ready", lambda: shop.proxy.get("/readyz")[0] == 503)
    check("/readyz has the cure", "CREATE TABLE" in shop.proxy.get("/readyz")[1])
    for _ in range(2):
        error = shop.try_to_sell(1)[1].stderr
        check("the write fails, and names the cause", "migration" in error or "CREATE TABLE" in error, error)
    shop.sql("ALTER TABLE aside RENAME TO undo_log")
    until("the proxy is ready again", lambda: shop.proxy.get("/readyz")[0] == 200)
    shop.rolls_back(1)
    shop.proxy.stop()


def test_an_agent_with_another_undo_table_leaves_the_branch_alone():
    shop = Shop().serve()
    xid = shop.sell(1)
    shop.proxy.stop()
    other = w.proxy("--undo-table=elsewhere", databases=[shop.dsn])
    w.tc.decide(xid, "rollback")
    until("it says so", lambda: "another undo table" in json.dumps(w.tc.api("transactions/" + xid)))
    other.stop()
    shop.serve()
    until("the right agent rolls back", lambda: w.tc.status(xid) == "Rollbacked")
    check_equal("the stock", shop.stock(1), 100)
    shop.proxy.stop()


def test_the_manuals_sql_hides_the_tables():
    with open(w.source + "/docs/operate/migrations.md", encoding="utf-8") as page:
        hide = page.read().split("```sql\n")[1].split("```")[0]
    used = Shop().serve()
    xid = used.sell(1)
    used.proxy.stop()
    for shop in used, Shop():
        shop.sql(hide)
        shop.serve().rolls_back(2)
        check_equal("the tables in sight", shop.tables(), ["product"])
        check("the check passes", "Ready for AT mode" in w.tc.good("at", "check", shop.dsn))
        if shop is used:
            check(
                "tx show finds the record",
                "product" in w.tc.good("tx", "show", xid, "--undo", shop.dsn).split("undo record")[1],
            )
            w.finish(xid, "rollback")
            check_equal("the stock", shop.stock(1), 100)
        shop.proxy.stop()


def test_capture_needs_no_table_in_sight():
    shop = Shop()
    w.install_capture(shop.admin, "--grant", "shop")
    shop.serve().rolls_back(1)
    check_equal("the tables in sight", shop.tables(), ["product"])
    w.tc.good("at", "uninstall", shop.admin)
    shop.rolls_back(1)
    shop.proxy.stop()


def test_default_privileges_open_the_images_only_to_services():
    shop = Shop(
        prepare="ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO web, anon, billing;"
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reports, PUBLIC;"
    )
    shop.sql("ALTER TABLE product ENABLE ROW LEVEL SECURITY")
    shop.serve().proxy.stop()
    for role in "web", "anon", "reports":
        check_equal(
            f"what {role} may do",
            shop.sql(
                f"SELECT has_table_privilege('{role}', 'undo_log', 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE'),"
                f" has_table_privilege('{role}', 'undo_log_home', 'UPDATE'), has_table_privilege('{role}', 'undo_log_identity', 'DELETE')"
            ),
            "f|f|f",
        )
    shop.serve(dsn=shop.dsn_of("billing")).rolls_back(1)
    shop.proxy.stop()

    def exposed():
        return json.loads(w.tc.good("at", "check", shop.dsn, "--json"))["undo_table_exposed_to"]

    check_equal("the exposed roles", exposed(), None)
    shop.sql("GRANT ALL ON undo_log TO web")
    check_equal("the exposed roles", exposed(), "web")
    shop.sql(next(line for line in w.tc.good("at", "check", shop.dsn).splitlines() if "REVOKE" in line).split(": ")[-1])
    check_equal("the exposed roles after the fix", exposed(), None)


def test_the_images_follow_row_level_security():
    w.sql(w.dsn["postgresql"], "CREATE ROLE analyst LOGIN IN ROLE pg_read_all_data")
    shop = Shop(prepare="ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO services;").serve()
    xid, count = shop.sell(1), "SELECT count(*) FROM undo_log"
    check_equal("the records in the open", w.sql(shop.dsn_of("analyst"), count), "1")
    shop.sql("ALTER TABLE product ENABLE ROW LEVEL SECURITY")
    until("the records are hidden", lambda: w.sql(shop.dsn_of("analyst"), count) == "0")
    shop.sql("GRANT ALL ON undo_log TO web")
    check_equal("the records for a writer", w.sql(shop.dsn_of("web"), count), "1")
    w.finish(xid, "rollback")
    check_equal("the stock", shop.sql("SELECT stock FROM product WHERE id = 1"), "100")
    shop.rolls_back(2)
    shop.proxy.stop()
    w.sql(w.dsn["postgresql"], "DROP ROLE analyst")


def test_services_and_backups_keep_their_default_privileges():
    shop = Shop(
        prepare="ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reports; CREATE TABLE schema_version (n int);"
        "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO services, anon; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO web;"
    )
    shop.serve().proxy.stop()
    for role, reads in ("anon", "f"), ("web", "f"), ("reports", "t"):
        check_equal(f"{role} may read", shop.sql(f"SELECT has_table_privilege('{role}', 'undo_log', 'SELECT')"), reads)
    shop.serve(dsn=shop.dsn_of("billing")).rolls_back(1)
    shop.proxy.stop()


def test_a_role_under_row_level_security_is_told_its_grant():
    shop = Shop(
        prepare="ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO web;"
        "CREATE TABLE note (tenant text); ALTER TABLE note ENABLE ROW LEVEL SECURITY;"
    ).serve()
    shop.proxied = with_port(shop.dsn_of("web"), shop.proxy.ports["postgresql"])
    for write in "UPDATE product SET stock = 0", "BEGIN; INSERT INTO product VALUES (4, 0); COMMIT":
        xid = w.begin()
        error = w.attempt(shop.proxied, f"SET treaty_xid = '{xid}';\n{write}").stderr
        check("the error asks for no retry, but for a grant", "42501" in error and "GRANT" in error, error)
        w.finish(xid, "rollback")
    check(
        "the owning coordinator is still checked",
        "no second coordinator" not in shop.proxy.log(),
        shop.proxy.log(),
    )
    shop.sql(error[error.index("GRANT") :].splitlines()[0].replace("ROLE", "web"))
    shop.rolls_back(1)
    shop.proxy.stop()


def test_a_primary_that_is_read_only_on_purpose_is_not_written():
    shop = Shop().serve()
    shop.proxy.stop()
    shop.sql(f"ALTER DATABASE {shop.name} SET default_transaction_read_only = on")
    overriding = "?options=-cdefault_transaction_read_only%3Doff"
    shop.serve().proxied += overriding
    error = shop.try_to_sell(1)[1].stderr
    check("the write is refused, with the cure", "ALTER ROLE" in error, error)
    shop.proxy.stop()


for test in select_cases([test for name, test in globals().items() if name.startswith("test_")], sys.argv[5:]):
    print(test.__name__, flush=True)
    test()
