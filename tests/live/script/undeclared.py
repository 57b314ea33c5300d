#!/usr/bin/env python3
"""A job, an event or a notification does not escape, and a bare version needs a declaration.

usage: undeclared.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

Each test runs by the parser on both servers, and under capture with and without the extension.
The oracle is what a direct connection reads or hears.
"""

import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

sys.dont_write_bytecode = True
import pg_wire  # noqa: E402
from fixture import check, check_equal, select_cases  # noqa: E402
from proxy_world import Proxy, ProxyWorld, with_port  # noqa: E402
from variant import native_library  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
LISTS = ("--safe-tables=safe_outbox,quiet", "--version-columns=counted.version,*.version_id")
LISTS += ("--data-columns=terms.version,terms.version_id",)
QUEUES = {
    "outbox_event": "kind text",
    "OrderOutbox": "kind text",
    "river_job": "kind text",
    "shop_qrtz_triggers": "kind text",
    "jobs": "queue text, payload text, attempts int, reserved_at int",
    "domain_event": "aggregatetype text, aggregateid text, payload text",
    "message": "destination text, payload text, published int",
    "modulith": "serialized_event text, MaxAttempts int",
}
NO_QUEUES = {
    "job": "state text",
    "article": "body text, published int, published_at int",
    "login": "attempts int, locked_until int",
    "outbox_archive": "payload text, attempts int",
    "failed_jobs": "queue text, payload text",
    "delivery_log": "payload text, retries int",
}


class Shop:
    """A database of its own, behind a proxy."""

    def __init__(self, form: str) -> None:
        self.form, self.is_mysql = form, form == "mysql"
        self.captured = form in ("capture", "extension")
        kind = "mysql" if self.is_mysql else "postgresql"
        self.dsn = w.dsn[kind]
        if self.captured:
            w.sql(self.dsn, f"CREATE DATABASE {form}")
            self.dsn = self.dsn.rpartition("/")[0] + "/" + form
            native = ["--native-library", native_library(w.tc.program)] if form == "extension" else []
            self.install(*LISTS, "--safe-functions=declared_ring,declared_sql", *native)
        self.proxy = w.proxy(*LISTS * (not self.captured), databases=[self.dsn])
        self.proxied = with_port(self.dsn, self.proxy.ports[kind])

    def install(self, *options: str) -> str:
        return w.tc.good("at", "install", self.dsn, *options)

    def sql(self, text: str) -> str:
        return re.sub(r"[|\t]", " ", w.sql(self.dsn, text)).replace("\n", ", ")

    def table(self, name: str, columns: str) -> None:
        self.sql(f"CREATE TABLE {name} (id int PRIMARY KEY, {columns})")

    def block(self, text: str, decision: str) -> None:
        xid = w.begin()
        w.sql(self.proxied, f"SET treaty_xid = '{xid}'; {text}")
        w.finish(xid, decision)

    def refuses(self, text: str, *words: str) -> None:
        """The transaction commits, so that the caller's oracle sees whatever has passed."""
        xid = w.begin()
        said = w.attempt(self.proxied, f"SET treaty_xid = '{xid}'; {text}").stderr
        w.finish(xid, "commit")
        check(f"{text} is refused with {words}", all(word in said for word in ("0A000", "refused", *words)), said)

    def option(self, name: str) -> str:
        return f"--{name}" if self.captured else name.replace("-", "_")


def test_an_insert_into_a_queue_is_refused(s: Shop) -> None:
    for name, columns in QUEUES.items():
        s.table(name, columns)
        s.refuses(f"INSERT INTO {name} (id) VALUES (1)", "send a message", s.option("safe-tables"))
        check_equal(name, s.sql(f"SELECT count(*) FROM {name}"), "0")
    upsert = "ON DUPLICATE KEY UPDATE kind = 'b'" if s.is_mysql else "ON CONFLICT (id) DO UPDATE SET kind = 'b'"
    for text in (
        "BEGIN; INSERT INTO outbox_event VALUES (1, 'a'); DELETE FROM outbox_event; COMMIT",
        "INSERT INTO outbox_event SELECT 1, 'a'",
        f"INSERT INTO outbox_event VALUES (1, 'a') {upsert}",
        "REPLACE INTO outbox_event VALUES (1, 'a')"
        if s.is_mysql
        else "WITH e AS (INSERT INTO outbox_event VALUES (1, 'a') RETURNING id) SELECT id FROM e",
    ):
        s.refuses(text, "outbox_event")
    check_equal("the outbox", s.sql("SELECT count(*) FROM outbox_event"), "0")


def test_other_tables_and_declared_ones_take_inserts(s: Shop) -> None:
    for name, columns in (NO_QUEUES | {"safe_outbox": "payload text"}).items():
        s.table(name, columns)
        s.block(f"INSERT INTO {name} (id) VALUES (1)", "commit")
        s.block(f"INSERT INTO {name} (id) VALUES (2)", "rollback")
        check_equal(name, s.sql(f"SELECT id FROM {name}"), "1")


def test_a_consumer_inserts_a_job_and_a_block_may_take_it(s: Shop) -> None:
    s.table("delayed_jobs", "state text")
    w.sql(s.proxied, "SET treaty_xid = ''; INSERT INTO delayed_jobs VALUES (1, 'new'), (2, 'new')")
    s.block("UPDATE delayed_jobs SET state = 'done' WHERE id = 1; DELETE FROM delayed_jobs WHERE id = 2", "rollback")
    check_equal("the jobs", s.sql("SELECT * FROM delayed_jobs ORDER BY id"), "1 new, 2 new")


def test_a_table_that_becomes_a_queue_is_refused_from_then_on(s: Shop) -> None:
    s.table("mails", "payload text")
    s.block("INSERT INTO mails VALUES (1, 'a')", "commit")
    s.sql("ALTER TABLE mails ADD attempts int")
    if s.captured:  # the parser keeps a table's description for a second
        s.refuses("INSERT INTO mails (id) VALUES (2)", "its columns")
    s.sql("ALTER TABLE mails RENAME TO mail_outbox")
    s.refuses("INSERT INTO mail_outbox (id) VALUES (2)", "its name")
    s.sql("ALTER TABLE mail_outbox DROP attempts; ALTER TABLE mail_outbox RENAME TO sent_mails")
    s.block("INSERT INTO sent_mails VALUES (3, 'c')", "commit")
    check_equal("the rows", s.sql("SELECT id FROM sent_mails ORDER BY id"), "1, 3")


def test_capture_refuses_every_route_into_a_queue(s: Shop) -> None:
    if not s.captured:
        return
    s.sql(
        "CREATE TABLE parted_outbox (id int PRIMARY KEY) PARTITION BY RANGE (id);"
        "CREATE TABLE first_part PARTITION OF parted_outbox DEFAULT;"
        "CREATE FUNCTION enqueue() RETURNS void LANGUAGE sql AS 'INSERT INTO parted_outbox VALUES (1)'"
    )
    for text in "INSERT INTO parted_outbox VALUES (1)", "INSERT INTO first_part VALUES (1)", "SELECT enqueue()":
        s.refuses(text, "add parted_outbox to --safe-tables")
    s.refuses("COPY first_part FROM stdin;\n1\n\\.\n", "parted_outbox")
    s.install(LISTS[0] + ",parted_outbox")
    s.block("SELECT enqueue()", "commit")
    s.install(LISTS[0])
    s.refuses("INSERT INTO first_part VALUES (2)", "parted_outbox")
    check_equal("the rows", s.sql("TABLE parted_outbox"), "1")


class Listener(pg_wire.Client):
    def __init__(self, dsn: str) -> None:
        super().__init__(dsn)
        self.socket.sendall(pg_wire.query("LISTEN news"))
        self.read()

    def heard(self) -> list[str]:
        """A session gets its own notification after all earlier ones."""
        self.socket.sendall(pg_wire.query("NOTIFY news, 'end'"))
        return [body.split(b"\0")[-2].decode() for kind, body in self.read() if kind == "A"][:-1]


def notifying_table(s: Shop, name: str, body: str) -> None:
    s.table(name, "state text")
    s.sql(
        f"INSERT INTO {name} VALUES (1, 'new');"
        f"CREATE FUNCTION tell_{name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NULL; END $$;"
        f"CREATE TRIGGER tell AFTER INSERT OR UPDATE ON {name} FOR EACH ROW EXECUTE FUNCTION tell_{name}()"
    )


def test_a_listener_hears_nothing_of_a_block(s: Shop) -> None:
    if s.is_mysql:
        return
    listener = Listener(s.dsn)
    for text in (
        "NOTIFY news, 'a'",
        "BEGIN; notify news; COMMIT",
        "SELECT pg_notify('news', 'a')",
        "SELECT pg_catalog.pg_notify('news', n::text) FROM generate_series(1, 2) n",
    ):
        s.refuses(text, "message")
    s.sql(
        "CREATE FUNCTION ring() RETURNS int LANGUAGE plpgsql AS $$ BEGIN NOTIFY news; RETURN 1; END $$;"
        "CREATE FUNCTION outer_ring() RETURNS int LANGUAGE plpgsql AS $$"
        " BEGIN RETURN ring(); EXCEPTION WHEN OTHERS THEN RETURN 0; END $$;"
        "CREATE FUNCTION any_ring(c text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE format('NOTIFY %I', c); END $$;"
        "CREATE TABLE ruled (id int PRIMARY KEY); INSERT INTO ruled VALUES (1);"
        "CREATE RULE tell AS ON DELETE TO ruled DO ALSO NOTIFY news"
    )
    notifying_table(s, "orders", "PERFORM pg_notify('news', NEW.state)")
    notifying_table(s, "carts", "PERFORM ring()")
    for text, remedy in (
        ("SELECT ring()", "add ring to --safe-functions"),
        ("SELECT outer_ring()", "add ring to --safe-functions"),
        ("SELECT any_ring('news')", "add any_ring to --safe-functions"),
        ("DELETE FROM ruled", "--safe-functions"),
        ("DO $$ BEGIN NOTIFY news; END $$", "--safe-functions"),
        ("UPDATE orders SET state = 'paid' WHERE id = 1", "add orders to --safe-tables"),
        ("INSERT INTO orders VALUES (2, 'paid')", "add orders to --safe-tables"),
        ("UPDATE carts SET state = 'paid'", "add ring to --safe-functions"),
    ):
        s.refuses(text, *("send a message", remedy) * s.captured)
    check_equal("the notifications", listener.heard(), [])
    check_equal("the rows", s.sql("TABLE orders UNION ALL TABLE carts"), "1 new, 1 new")
    if s.captured:
        w.sql(s.proxied, "SET treaty_xid = ''; UPDATE orders SET state = 'out'; SELECT ring(); NOTIFY news, 'own'")
        s.block("DELETE FROM orders", "rollback")
        check_equal("those of outside code", listener.heard(), ["out", "", "own"])


def test_a_declared_table_or_function_may_notify(s: Shop) -> None:
    if not s.captured:
        return
    listener = Listener(s.dsn)
    notifying_table(s, "quiet", "PERFORM pg_notify('news', NEW.state)")
    s.sql(
        "CREATE FUNCTION declared_ring() RETURNS void LANGUAGE plpgsql AS $$ BEGIN NOTIFY news, 'ring'; END $$;"
        "CREATE FUNCTION declared_sql() RETURNS void LANGUAGE sql AS $$ NOTIFY news, 'sql' $$;"
        "CREATE TABLE wishes (id int PRIMARY KEY, notify bool); INSERT INTO wishes VALUES (1, false);"
        "CREATE FUNCTION wish() RETURNS void LANGUAGE plpgsql AS $$ DECLARE n int; notify bool; BEGIN -- NOTIFY news\n"
        " n := CASE WHEN n > 0 THEN notify END::int; IF (notify AND true) THEN RETURN; END IF; RAISE DEBUG 'pg_notify(x)'; END $$"
    )
    s.block("UPDATE quiet SET state = 'paid'; SELECT declared_ring(); SELECT declared_sql()", "rollback")
    s.block("SELECT wish(), notify AND id > 0 FROM wishes", "rollback")
    check_equal("the notifications", listener.heard(), ["paid", "ring", "sql"])
    check_equal("the row", s.sql("TABLE quiet"), "1 new")


def test_a_session_whose_reads_do_not_wait_notifies_nobody(s: Shop) -> None:
    if not s.captured:
        return
    listener = Listener(s.dsn)
    notifying_table(s, "bells", "NOTIFY news")
    xid = w.begin()
    said = w.attempt(s.dsn, f"BEGIN; SELECT treaty_at.join('{xid}'); UPDATE bells SET state = 'paid'; COMMIT").stderr
    w.finish(xid, "rollback")
    check("the refusal", "add bells to --safe-tables" in said, said)
    check_equal("the notifications", listener.heard(), [])


def test_adding_1_to_a_bare_version_is_refused(s: Shop) -> None:
    s.table("account", "balance int, Version bigint")
    s.sql("INSERT INTO account VALUES (1, 100, 5), (2, 100, NULL), (3, 100, 9223372036854775807)")
    before = s.sql("SELECT * FROM account ORDER BY id")
    upsert = "ON DUPLICATE KEY UPDATE" if s.is_mysql else "ON CONFLICT (id) DO UPDATE SET"
    s.block(
        "UPDATE account SET balance = 0; UPDATE account SET version = 7 WHERE id < 3;"
        "UPDATE account SET version = 6 WHERE id = 1; INSERT INTO account VALUES (4, 0, 1); DELETE FROM account",
        "rollback",
    )
    s.block("UPDATE account SET version = 4 WHERE id = 1", "rollback")  # the rollback itself adds 1
    for text in (
        "UPDATE account SET balance = 1000, version = 6 WHERE id = 1 AND version = 5",
        "BEGIN; UPDATE account SET version = version + 1 WHERE id < 3; COMMIT",
        f"INSERT INTO account VALUES (1, 0, 0) {upsert} version = account.version + 1",
    ):
        s.refuses(text, "account.", s.option("version-columns"), s.option("data-columns"))
    check_equal("the rows", s.sql("SELECT * FROM account ORDER BY id"), before)
    w.sql(s.proxied, "SET treaty_xid = ''; UPDATE account SET version = 6 WHERE id = 1")
    s.sql("ALTER TABLE account DROP version")
    s.block("UPDATE account SET balance = balance + 1", "rollback")


def test_a_version_that_identifies_rows_or_is_text_needs_no_declaration(s: Shop) -> None:
    for name, column in ("page", "version int UNIQUE"), ("package", "version varchar(9)"):
        s.table(name, column)
        s.sql(f"INSERT INTO {name} VALUES (1, '5')")
        s.block(f"UPDATE {name} SET version = '6'", "rollback")
        check_equal(name, s.sql(f"SELECT version FROM {name}"), "5")


def test_a_stale_form_cannot_save_over_a_declared_counter(s: Shop) -> None:
    s.table("counted", "balance int, version int")
    s.sql("INSERT INTO counted VALUES (1, 100, 5)")
    s.block("UPDATE counted SET balance = 1000, version = 6 WHERE id = 1 AND version = 5", "rollback")
    s.block("UPDATE counted SET balance = balance + 5, version = version + 1 WHERE id = 1", "commit")
    s.block("UPDATE counted SET balance = 1000, version = 7 WHERE id = 1 AND version = 6", "commit")
    check_equal("the balance", s.sql("SELECT balance FROM counted"), "105")


def test_a_version_that_is_declared_as_data_is_restored(s: Shop) -> None:
    """For version_id, that overrules the counters' pattern."""
    s.table("terms", "version int, version_id int")
    s.sql("INSERT INTO terms VALUES (1, 3, 3)")
    s.block("UPDATE terms SET version = version + 1, version_id = 4", "rollback")
    check_equal("the row", s.sql("SELECT * FROM terms"), "1 3 3")


def names_in(said: str) -> Iterable[str]:
    return re.findall(r"add (\S+) to (?:the setting |--)", said)


def test_the_checks_list_what_needs_a_declaration(s: Shop) -> None:
    s.table("listed_outbox", "version int")
    s.table("listed_plain", "n int")
    argv = Proxy(w, ["--check-config", *LISTS], [s.dsn]).argv
    said = subprocess.run(argv, capture_output=True, text=True, check=True, env=w.tc.environment()).stdout
    names = set(names_in(said))
    check("the proxy's check", {"listed_outbox", "listed_outbox.version"} <= names and "is good" in said, said)
    check("it omits the rest", not names & {"listed_plain", "safe_outbox", "counted.version", "terms.version"}, said)
    check("at check", "listed_outbox" in names_in(w.tc.treaty("at", "check", s.dsn).stdout))


def test_both_forms_have_one_list_of_words(s: Shop) -> None:
    """The parser reads that file itself, so each product's table must be refused by both."""
    source = Path(w.source, "capture/ddl/queue_words.sql").read_text(encoding="ascii")
    products = re.findall(r"\b[a-z]{8,}\b", source.partition("'tables'")[2].partition("}")[0])
    check("the list has the products", len(products) > 10, products)
    s.sql(";".join(f"CREATE TABLE _{name} (id int PRIMARY KEY)" for name in products))
    said = w.tc.treaty("at", "check", s.dsn).stdout
    check_equal("the tables that it misses", {"_" + name for name in products} - set(names_in(said)), set())


tests = select_cases([test for name, test in globals().items() if name.startswith("test_")], sys.argv[5:])
for form in "postgresql", "mysql", "capture", "extension":
    shop = Shop(form)
    for test in tests:
        print(form, test.__name__, flush=True)
        test(shop)
    check_equal("the proxy's exit status", shop.proxy.stop(), 0)
