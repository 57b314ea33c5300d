#!/usr/bin/env python3
"""On MySQL and MariaDB a service writes only through Treaty, and a migration runs in a drain.

usage: proxy_roles_my.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]

Each case has a database and a login of its own. The oracles are what the server lets a direct session do,
its SHOW GRANTS, and the tables.
"""

import itertools
import json
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote, urlsplit

from fixture import check, check_equal, select_cases, until
from mysql_wire import Client
from proxy_world import Proxy, ProxyWorld, client_command, with_port

FAILED, USAGE, REFUSED, NOT_STARTED = 1, 2, 5, 125
DENIED, CONFLICT = 1142, 1213
RESET = b"\x1f"
WRITE = "UPDATE item SET n = n + 1 WHERE id = 1"

w = ProxyWorld(*sys.argv[1:5], kinds=("mysql",))
SERVER = urlsplit(w.dsn["mysql"])
w.sql(SERVER.geturl(), "DO 0")  # a bare client needs MySQL's cache of the password
admin = Client(SERVER.geturl())
numbers = itertools.count(1)


def url(user: str, database: str) -> str:
    return f"mysql://{quote(user, safe='')}:treaty@{SERVER.hostname}:{SERVER.port}/{database}"


def create_login(user: str, *grants: str, host: str = "%") -> None:
    admin.run(f"CREATE USER `{user}`@`{host}` IDENTIFIED BY 'treaty'")
    admin.run(*(f"GRANT {grant} TO `{user}`@`{host}`" for grant in ("PROCESS ON *.*", *grants)))


def set_default_role(role: str, user: str) -> None:
    admin.run(f"GRANT {role} TO {user}", f"SET DEFAULT ROLE {role} {'FOR' if admin.mariadb else 'TO'} {user}")


def grants_of(user: str) -> list[bytes]:
    return sorted(row[0] for row in admin.run(f"SHOW GRANTS FOR `{user}`").rows)


class Shop:
    """A database and a login of one name. The underscore is a wildcard in a grant."""

    def __init__(self, *grants: str) -> None:
        self.name = f"shop_{next(numbers)}"
        self.url, self.admin_url = url(self.name, self.name), url("treaty", self.name)
        admin.run(
            f"CREATE DATABASE {self.name}",
            f"CREATE TABLE {self.name}.item (id int PRIMARY KEY, n int)",
            f"INSERT INTO {self.name}.item VALUES (1, 10), (2, 20)",
        )
        create_login(self.name, *(grant.format(self.name) for grant in grants or ["ALL ON {}.*"]))
        w.sql(self.url, "DO 0")

    def install(self, *options: str, status: int = 0, login: str = "") -> str:
        done = w.tc.treaty("at", "install", self.admin_url, "--service-role", login or self.name, *options)
        check_equal(f"the install's status: {done.stderr}", done.returncode, status)
        return done.stdout + done.stderr

    def proxy(self) -> Proxy:
        return w.proxy(databases=[self.url])

    def through(self, proxy: Proxy, xid: str = "") -> Client:
        client = Client(with_port(self.url, proxy.ports["mysql"]))
        client.run(f"SET treaty_xid = '{xid}'")
        return client

    def is_refused(self, text: str = WRITE) -> bool:
        return f"ERROR {DENIED}" in w.attempt(self.url, text).stderr

    def values(self) -> list[int]:
        return [int(row[0]) for row in admin.run(f"SELECT n FROM {self.name}.item ORDER BY id").rows]

    def findings(self, dsn: str) -> dict[str, dict[str, str]]:
        return {f["code"]: f for f in json.loads(w.tc.treaty("doctor", "--json", dsn).stdout)["findings"]}

    def drain(self, *command: str, timeout: str = "60s") -> subprocess.Popen[str]:
        argv = [w.tc.program, "at", "drain", self.admin_url, "--timeout", timeout, "--", *command]
        return subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def open_drain(self) -> subprocess.Popen[str]:
        """It lasts until its input is closed."""
        drain = self.drain("sh", "-c", "echo; cat")
        check_equal("the command starts", drain.stdout.readline(), "\n")
        return drain

    def attempt_globally(self, proxy: Proxy, *texts: str) -> int | None:
        """The first error of a transaction that is then rolled back."""
        xid = w.begin()
        client = self.through(proxy, xid)
        error = next((result.error for text in texts if (result := client.query(text)).error), None)
        client.close()
        w.finish(xid, "rollback")
        return error


def a_login_writes_only_through_the_proxy_until_the_uninstall() -> None:
    shop = Shop()
    before = grants_of(shop.name)
    check("it names the admin", "directly: " in (said := shop.install()) and "treaty@%" in said, said)
    for text in WRITE, "INSERT INTO item VALUES (3, 0)", "DELETE FROM item", "TRUNCATE item", "ALTER TABLE item DROP n":
        check(text, shop.is_refused(text))
    check_equal("a direct read", w.sql(shop.url, "SELECT n FROM item WHERE id = 2"), "20")
    proxy = shop.proxy()
    for decision, expected in ("rollback", 10), ("commit", 11):
        xid = w.begin()
        shop.through(proxy, xid).run(WRITE)
        check("a webhook cannot write the undecided row", shop.is_refused())
        w.finish(xid, decision)
        check_equal(decision, shop.values(), [expected, 20])
    client = shop.through(proxy)
    client.run(WRITE, "SET ROLE NONE")
    check("a reset", not client.command(RESET).error)
    client.run("SET treaty_xid = ''", WRITE)
    check("a change of user", not client.change_user().error)
    client.run("SET treaty_xid = ''", WRITE)
    check("a second install needs no stop", "treaty_writer_" + shop.name in shop.install("--json"))

    check_equal("removed", w.tc.good("at", "uninstall", "--json", shop.admin_url), '{"removed":true}\n')
    check_equal("the former grants", grants_of(shop.name), before)
    xid = w.begin()
    client.run(WRITE, f"SET treaty_xid = '{xid}'", WRITE)
    w.finish(xid, "rollback")
    w.sql(shop.url, WRITE)
    check_equal("open sessions went on", shop.values(), [16, 20])
    check_equal("again", w.tc.good("at", "uninstall", "--json", shop.admin_url), '{"removed":false}\n')
    proxy.stop()


def own_roles_and_narrow_grants_stay_as_they_are() -> None:
    other = Shop()
    shop = Shop("SELECT, CREATE ON {}.*", "UPDATE (n), INSERT (id), INSERT ON {}.item", f"ALL ON {other.name}.*")
    admin.run("CREATE ROLE reader", "CREATE TABLE test.rate (n int)", "GRANT SELECT ON test.rate TO reader")
    set_default_role("reader", shop.name)
    before = grants_of(shop.name)
    shop.install()
    check("a column's privilege has moved", shop.is_refused())
    w.sql(url(shop.name, other.name), WRITE)
    other.install(login=shop.name)
    proxy = w.proxy("--strict=no", databases=[shop.admin_url])
    client = Client(with_port(shop.url, proxy.ports["mysql"]))
    for _ in range(2):
        client.run(WRITE, "SELECT * FROM test.rate")
        check(
            "it has gained nothing", all(client.query(t).error for t in ("DELETE FROM item", "UPDATE item SET id = id"))
        )
        client.change_user()
    w.tc.good("at", "uninstall", other.admin_url)
    check("the other database's uninstall leaves this one", shop.is_refused() and not client.query(WRITE).error)
    w.tc.good("at", "uninstall", shop.admin_url)
    client.run(WRITE, "SELECT * FROM test.rate")
    proxy.stop()
    until("the role is gone", lambda: w.tc.good("at", "uninstall", shop.admin_url) and grants_of(shop.name) == before)


def any_name_and_several_hosts_work() -> None:
    shop, name = Shop(), "Sh'op \\ TO é@x ON y"
    for host in "%", "127.0.0.1":
        create_login(name, f"ALL ON `{shop.name.replace('_', '\\_')}`.*", host=host)
    shop.install(login=name)

    def write_at(port: int | None) -> str:
        argv = [*client_command(with_port(shop.url, port)), "--default-character-set=utf8mb4", "-u" + name, "-e", WRITE]
        return subprocess.run(argv, capture_output=True, text=True, check=False).stderr

    check("a direct write", f"ERROR {DENIED}" in write_at(SERVER.port))
    proxy = w.proxy("--strict=no", databases=[url(name, shop.name)])
    write_at(proxy.ports["mysql"])
    w.tc.good("at", "uninstall", shop.admin_url)
    write_at(SERVER.port)
    check_equal("through the proxy, and after the uninstall", shop.values(), [12, 20])
    proxy.stop()


def without_the_install_a_login_costs_one_statement() -> None:
    shop = Shop()
    proxy = w.proxy("--strict=no", databases=[shop.url])  # which sends nothing else of its own
    direct, proxied = Client(shop.url), Client(with_port(shop.url, proxy.ports["mysql"]))

    def further_statements() -> int:
        counts = [int(client.run("SHOW SESSION STATUS LIKE 'Questions'").rows[0][1]) for client in (direct, proxied)]
        return counts[1] - counts[0]

    check_equal("a login", further_statements(), 1)
    for client in direct, proxied:
        client.command(RESET)
    check("a reset costs none", further_statements() == 0)
    proxy.stop()


def an_install_that_would_not_hold_changes_nothing() -> None:
    def refused(shop: Shop, remedy: str) -> None:
        before = grants_of(shop.name)
        check(remedy, remedy in (said := shop.install("--wait=100ms", status=REFUSED)), said)
        check_equal("the grants", grants_of(shop.name), before)

    shop = Shop()
    session = Client(shop.url)
    refused(shop, "open sessions")
    session.close()
    admin.run(
        f"CREATE DEFINER = {shop.name} TRIGGER {shop.name}.cap BEFORE UPDATE ON {shop.name}.item FOR EACH ROW SET NEW.n = 1"
    )
    refused(shop, "definer of the trigger `cap`")
    refused(Shop("SELECT, UPDATE ON *.*"), "covers other databases")
    refused(Shop("ALL ON `shop%`.*"), "covers other databases")
    refused(Shop("SELECT ON {}.*"), "may not write")
    refused(Shop("INSERT ON {}.*"), "may not read")
    shop = Shop()
    create_login(shop.name, f"SELECT, INSERT ON {shop.name}.*", host="10.0.0.1")
    refused(shop, "differ in their write privileges")
    shop = Shop()
    admin.run("CREATE ROLE staff, senior", "GRANT senior TO staff", f"GRANT DELETE ON {shop.name}.item TO senior")
    set_default_role("staff", shop.name)
    refused(shop, "through the role `senior`")
    shop = Shop()
    if admin.mariadb:
        admin.run(f"GRANT UPDATE ON {shop.name}.* TO PUBLIC")
        refused(shop, "through the role `PUBLIC`")
    else:
        admin.run(f"GRANT UPDATE ON {shop.name}.* TO senior", "SET GLOBAL mandatory_roles = '`staff`@`%`'")
        refused(shop, "through the role `senior`")
        admin.run("SET GLOBAL mandatory_roles = '', GLOBAL activate_all_roles_on_login = ON")
        refused(Shop(), "activate_all_roles_on_login")
        admin.run("SET GLOBAL activate_all_roles_on_login = OFF")
    shop.install(login="nobody", status=REFUSED)
    shop.install("--exclude=item", status=USAGE)
    admin.run("CREATE USER blind IDENTIFIED BY 'treaty'", "GRANT SELECT ON *.* TO blind")
    shop = Shop()
    w.sql(blind := url("blind", shop.name), "DO 0")
    done = w.tc.treaty("at", "install", blind, "--service-role", shop.name)
    check("an admin who sees no sessions", done.returncode == FAILED and "looking for open" in done.stderr, done)
    check_equal("without a login", w.tc.treaty("at", "install", shop.admin_url).returncode, USAGE)


def an_install_that_is_cut_off_anywhere_is_finished_by_the_next() -> None:
    """The server ends this admin's install after so many statements."""
    shop = Shop("SELECT, INSERT, UPDATE, DELETE, CREATE ON {}.*")
    admin.run("CREATE USER dba IDENTIFIED BY 'treaty'", "GRANT ALL ON *.* TO dba WITH GRANT OPTION")
    dba, before = url("dba", shop.name), grants_of(shop.name)
    w.sql(dba, "DO 0")
    proxy = w.proxy("--strict=no", databases=[shop.admin_url])
    writes = f"{WRITE}; INSERT INTO item VALUES (3, 0); DELETE FROM item WHERE id = 3"
    cut_off = set()
    for limit in itertools.count(8):
        admin.run(f"ALTER USER dba WITH MAX_QUERIES_PER_HOUR {limit}", "FLUSH USER_RESOURCES")
        done = w.tc.treaty("at", "install", dba, "--service-role", shop.name)
        w.sql(with_port(shop.url, proxy.ports["mysql"]), writes)
        if done.returncode == 0:
            break
        check("it is the limit", "max_q" in done.stderr, done)
        cut_off.add(tuple(grants_of(shop.name)))
        admin.run("ALTER USER dba WITH MAX_QUERIES_PER_HOUR 0")
        w.tc.good("at", "install", dba, "--service-role", shop.name)
        check("the next has finished it", all(map(shop.is_refused, writes.split(";"))))
        w.tc.good("at", "uninstall", dba)
        check_equal("the former grants", grants_of(shop.name), before)
    check("it was cut off before the role's grant, and before each revoke", len(cut_off) >= 4, cut_off)
    proxy.stop()


def the_doctor_finds_a_login_that_can_write_directly() -> None:
    shop = Shop()
    create_login("cron", f"SELECT, DELETE ON {shop.name}.item")
    create_login("report", f"SELECT ON {shop.name}.*")
    found = shop.findings(shop.url)
    check_equal("no role", found["service_role"]["status"], "problem")
    check("its fix", found["service_role"]["command"].endswith("--service-role " + shop.name), found)
    check_equal("a service cannot see the others", found["other_writers"]["status"], "not_checked")
    shop.install()
    proxy = shop.proxy()
    dsn = with_port(shop.url, proxy.ports["mysql"])
    found = shop.findings(dsn)
    check_equal("with the role", [found[code]["status"] for code in ("service_role", "tables")], ["ok", "ok"])
    said = shop.findings(shop.admin_url)["other_writers"]["what"]
    check("the other writers", "cron@%" in said and "report" not in said and shop.name + "@" not in said, said)
    check("at check lists them too", "cron@%" in w.tc.good("at", "check", shop.admin_url))
    default = f"SET DEFAULT ROLE {{}} {'FOR' if admin.mariadb else 'TO'} {shop.name}"
    leaks = {
        f"GRANT DELETE ON {shop.name}.item TO {shop.name}": f"REVOKE DELETE ON {shop.name}.item FROM {shop.name}",
        default.format("treaty_writer_" + shop.name): default.format("NONE"),
    }
    if not admin.mariadb:
        leaks["SET GLOBAL activate_all_roles_on_login = ON"] = "SET GLOBAL activate_all_roles_on_login = OFF"
    for leak, cure in leaks.items():
        admin.run(leak)
        check(leak, not shop.is_refused("DELETE FROM item WHERE 0"))
        check_equal(leak, shop.findings(dsn)["service_role"]["status"], "problem")
        admin.run(cure)
    proxy.stop()


def treaty_dev_revokes_nothing() -> None:
    shop = Shop()
    before = grants_of(shop.name)
    done = w.tc.treaty("dev", "--database", shop.url, "--", "true", XDG_STATE_HOME=w.folder)
    check("it ran", done.returncode == 0, done)
    check_equal("the grants", grants_of(shop.name), before)


def a_drain_waits_for_undecided_rows_and_pauses_global_writes() -> None:
    shop = Shop()
    check("nothing to pause yet", "no undo table" in shop.drain("true").communicate()[1])
    shop.install()
    proxy = shop.proxy()
    xid = w.begin()
    shop.through(proxy, xid).run("DELETE FROM item WHERE id = 2")
    drain = shop.drain("false", timeout="200ms")
    check("it names the holder", xid in drain.communicate()[1] and drain.returncode == NOT_STARTED)
    check_equal("and resumes", shop.attempt_globally(proxy, WRITE), None)

    drain = shop.drain(*client_command(shop.admin_url), "-e", "UPDATE item SET n = n * 100")
    until("the pause", lambda: shop.attempt_globally(proxy, WRITE) == CONFLICT)
    w.finish(xid, "rollback")
    check_equal("the migration", (drain.communicate()[1], drain.returncode), ("", 0))
    check_equal("it has converted the restored row too", shop.values(), [1000, 2000])

    drain = shop.open_drain()
    for _ in range(2):  # before and after the proxy has heard of the pause
        check_equal("a local transaction", shop.attempt_globally(proxy, "BEGIN", WRITE, "COMMIT"), CONFLICT)
    check_equal(
        "reads go on", shop.attempt_globally(proxy, "SELECT * FROM item", "SELECT * FROM item FOR UPDATE"), None
    )
    shop.through(proxy).run(WRITE, "BEGIN", WRITE, "COMMIT")
    second = shop.open_drain()
    drain.communicate()
    check_equal("a second drain keeps the pause", shop.attempt_globally(proxy, WRITE), CONFLICT)
    second.kill()
    until("a killed drain's pause ends", lambda: shop.attempt_globally(proxy, WRITE) is None)
    second.communicate()
    check_equal("only the outside writes stay", shop.values(), [1002, 2000])

    client = shop.through(proxy)
    client.run("BEGIN", "SELECT * FROM item FOR UPDATE")
    drain = shop.drain("false", timeout="200ms")
    check("an open transaction", "still open" in drain.communicate()[1] and drain.returncode == NOT_STARTED)
    client.run("ROLLBACK")
    drain = shop.open_drain()
    query = f"SELECT id FROM information_schema.processlist WHERE user = 'treaty' AND db = '{shop.name}'"
    admin.run(f"KILL {int(admin.run(query).rows[0][0])}")
    check("a lost session is reported", "may have run beside" in drain.communicate()[1])
    proxy.stop()


def conversions_under_load_miss_no_row() -> None:
    """Each transaction deletes a row and rolls back, so a conversion beside one would miss that row."""
    shop, done = Shop(), threading.Event()
    proxy = shop.proxy()

    def delete_and_restore(row: int) -> set[int | None]:
        errors = set()
        while not done.is_set():
            texts = [f"DELETE FROM item WHERE id = {row}"]
            errors.add(shop.attempt_globally(proxy, *(texts if row == 1 else ["BEGIN", *texts, "COMMIT"])))
        return errors

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(delete_and_restore, row) for row in (1, 2)]
        try:
            for _ in range(3):
                time.sleep(0.3)
                drain = shop.drain(*client_command(shop.admin_url), "-e", "UPDATE item SET n = n * 2")
                check_equal("the migration", (drain.communicate()[1], drain.returncode), ("", 0))
        finally:
            done.set()
    check("only conflicts", all(worker.result() <= {None, CONFLICT} for worker in workers), workers)
    check_equal("the rows", shop.values(), [80, 160])
    proxy.stop()


CASES = [
    a_login_writes_only_through_the_proxy_until_the_uninstall,
    own_roles_and_narrow_grants_stay_as_they_are,
    any_name_and_several_hosts_work,
    without_the_install_a_login_costs_one_statement,
    an_install_that_would_not_hold_changes_nothing,
    an_install_that_is_cut_off_anywhere_is_finished_by_the_next,
    the_doctor_finds_a_login_that_can_write_directly,
    treaty_dev_revokes_nothing,
    a_drain_waits_for_undecided_rows_and_pauses_global_writes,
    conversions_under_load_miss_no_row,
]
for case in select_cases(CASES, sys.argv[5:]):
    print(case.__name__, flush=True)
    case()
