#!/usr/bin/env python3
"""Code outside global transactions on MySQL: it outwaits a holder, and works on unlisted tables without treatyd.

usage: proxy_unconverted_my.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]

The oracles are the tables, read directly.
With RECORD, a_branch_may_lock_only_listed_tables writes the fixture.
"""

import atexit
import itertools
import json
import os
import shutil
import signal
import sys
import tarfile
import time
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path
from urllib.parse import urlsplit

from fixture import World, check, check_equal, free_port, output, select_cases, until
from mysql_wire import MULTI_STATEMENTS, NEW, Client, Result
from proxy_world import Proxy, ProxyWorld
from seata_peer import Peer

CONFLICT = 1213
LONG_S = 3.0  # an unwatched wait would have failed by then
LISTED = "item,orders"
FIXTURE = Path(__file__).parents[2] / "fakes" / "store_table_list.tar.xz"
SCHEMA = [
    "CREATE TABLE member (id int PRIMARY KEY, logins int, name varchar(20))",
    "CREATE TABLE item (id int PRIMARY KEY, stock int)",
    "CREATE TABLE orders (id int PRIMARY KEY, state int, member int, FOREIGN KEY (member) REFERENCES member (id))",
    "CREATE TABLE login_log (id int AUTO_INCREMENT PRIMARY KEY, member int, FOREIGN KEY (member) REFERENCES member (id))",
    "CREATE TABLE keyless (n int)",
    "CREATE TABLE review (id int PRIMARY KEY, item int, stars int, FOREIGN KEY (item) REFERENCES item (id))",
    "CREATE TABLE region (id int PRIMARY KEY)",
    "CREATE TABLE coupon (id int PRIMARY KEY, region int, FOREIGN KEY (region) REFERENCES region (id) ON DELETE CASCADE)",
    "ALTER TABLE orders ADD coupon int, ADD FOREIGN KEY (coupon) REFERENCES coupon (id)",
    "CREATE TABLE topic (id int PRIMARY KEY)",
    "CREATE TABLE post (id int PRIMARY KEY, topic int, FOREIGN KEY (topic) REFERENCES topic (id) ON DELETE CASCADE)",
    "CREATE TABLE returned (id int PRIMARY KEY)",
    "CREATE TRIGGER restock AFTER INSERT ON returned FOR EACH ROW UPDATE item SET stock = stock + 1 WHERE id = NEW.id",
    "CREATE TABLE wish (id int PRIMARY KEY, n int)",
    "CREATE TRIGGER look BEFORE INSERT ON wish FOR EACH ROW SET NEW.n = (SELECT stock FROM item WHERE id = NEW.id)",
    "CREATE TABLE visit (id int PRIMARY KEY, n int)",
    "CREATE TRIGGER count BEFORE INSERT ON visit FOR EACH ROW SET NEW.n = (SELECT logins FROM member WHERE id = NEW.id)",
    "CREATE VIEW stocks AS SELECT id, stock FROM item",
    "CREATE VIEW names AS SELECT id, name FROM member",
    "CREATE FUNCTION stock_of(k int) RETURNS int READS SQL DATA RETURN (SELECT stock FROM item WHERE id = k)",
    "INSERT INTO member VALUES " + ", ".join(f"({n}, 0, 'm')" for n in range(1, 50)),
    "INSERT INTO item VALUES " + ", ".join(f"({n}, 10)" for n in range(1, 50)),
    "INSERT INTO orders (id, state) VALUES " + ", ".join(f"({n}, 0)" for n in range(1, 50)),
    "INSERT INTO review VALUES (1, 1, 0), (2, 1, 0)",
    "INSERT INTO region VALUES (1)",
    "INSERT INTO topic VALUES (1)",
]
LOGIN = "UPDATE member SET logins = logins + 1 WHERE id = {}"
SELL = "UPDATE item SET stock = stock - 1 WHERE id = {}"
RESTOCK = "UPDATE item SET stock = stock + 5 WHERE id = {}"
PAY = "UPDATE orders SET state = state + 1 WHERE id = {}"

w = ProxyWorld(*sys.argv[1:5], kinds=("mysql",))
DIRECT = w.dsn["mysql"]
DATABASE = urlsplit(DIRECT).path[1:]
pool, rows = ThreadPoolExecutor(16), itertools.count(2)
w.sql(DIRECT, "DO 0")  # a bare client needs MySQL's cache of the password
Client(DIRECT).run(*SCHEMA)
OPTIONS = ("--request-timeout=1s",)
proxy, other = w.proxy(*OPTIONS), w.proxy(*OPTIONS)


def connect(xid: str, *texts: str, through: Proxy = proxy) -> Client:
    client = Client(through.dsn["mysql"], NEW | MULTI_STATEMENTS)
    client.run(f"SET treaty_xid = '{xid}'", *texts)
    return client


def value(query: str) -> str:
    return Client(DIRECT).run(query).rows[0][0]


def stock(row: int) -> int:
    return int(value(f"SELECT stock FROM item WHERE id = {row}"))


def hold(*texts: str) -> str:
    xid = w.begin()
    connect(xid, *texts, through=other)
    return xid


def still_waits(answer: Future[Result]) -> None:
    check("it still waits", not wait([answer], LONG_S).done, answer.done() and answer.result())


# ---- waiting with row locks ----


def is_watched(through: Proxy = proxy) -> bool:
    xid, callback = hold(SELL.format(1)), connect("", "BEGIN", PAY.format(1), through=through)
    answer = pool.submit(callback.query, RESTOCK.format(1))
    waits = not wait([answer], LONG_S).done
    w.finish(xid, "commit")
    answer.result()
    callback.run("ROLLBACK")
    return waits


def a_writer_with_row_locks_outwaits_a_holder() -> None:
    def run(text: str, change: int) -> None:
        row = next(rows)
        xid = hold(SELL.format(row))
        callback = connect("", "BEGIN", PAY.format(row))
        answer = pool.submit(callback.query, text.format(row))
        still_waits(answer)
        w.finish(xid, "commit")
        check_equal(text, answer.result().error, None)
        callback.run("COMMIT")
        check_equal("the books", (stock(row), value(f"SELECT state FROM orders WHERE id = {row}")), (9 + change, "1"))

    kinds = [(RESTOCK, 5), ("SELECT stock FROM item WHERE id = {} FOR UPDATE", 0)]
    list(pool.map(run, *zip(*kinds, strict=True)))


def it_gives_way_to_its_holder() -> None:
    row = next(rows)
    xid = hold(SELL.format(row))
    answer = pool.submit(connect("", "BEGIN", PAY.format(row)).query, RESTOCK.format(row))
    still_waits(answer)
    connect(xid, PAY.format(row), through=other)
    check_equal("the outside writer", answer.result().error, CONFLICT)
    check("it has not timed out", "would never end" in answer.result().message, answer.result())
    w.finish(xid, "commit")
    check_equal("the books", (stock(row), value(f"SELECT state FROM orders WHERE id = {row}")), (9, "1"))


def it_fails_when_its_holder_rolls_back() -> None:
    row = next(rows)
    xid = hold(SELL.format(row))
    answer = pool.submit(connect("", "BEGIN", PAY.format(row)).query, RESTOCK.format(row))
    still_waits(answer)
    w.finish(xid, "rollback")
    check_equal("the outside writer", answer.result().error, CONFLICT)
    check_equal("the books", (stock(row), value(f"SELECT state FROM orders WHERE id = {row}")), (10, "0"))


def it_gives_way_to_a_strangers_undo() -> None:
    row = next(rows)
    Client(DIRECT).run("INSERT INTO item VALUES (900, 1), (910, 1), (920, 1)")
    stranger = hold("DELETE FROM item WHERE id = 910")
    xid = hold(SELL.format(row))
    # It locks the gap into which the undo must insert.
    callback = connect(
        "", "BEGIN", "UPDATE item SET stock = 0 WHERE id = 905", "UPDATE item SET stock = 0 WHERE id = 915"
    )
    answer = pool.submit(callback.query, RESTOCK.format(row))
    still_waits(answer)
    w.finish(stranger, "rollback")
    check_equal("the outside writer", answer.result().error, CONFLICT)
    check("it has not timed out", "would never end" in answer.result().message, answer.result())
    w.finish(xid, "commit")
    check_equal("the books", (stock(row), stock(910)), (9, 1))


def it_outwaits_a_holder_across_a_restart_of_treatyd() -> None:
    patient = w.proxy()  # its request_timeout outlasts the restart
    until("treatyd sees every database", lambda: is_watched(patient))
    for restarts_first in False, True:
        row = next(rows)
        xid = hold(SELL.format(row))
        callback = connect("", "BEGIN", PAY.format(row), through=patient)
        if restarts_first:
            w.tc.stop(signal.SIGKILL)
        answer = pool.submit(callback.query, RESTOCK.format(row))
        if not restarts_first:
            until("it waits", lambda: len(w.tc.api("transactions")["transactions"]) > 1)
            w.tc.stop(signal.SIGKILL)
        w.tc.start()
        still_waits(answer)
        w.finish(xid, "commit")
        check_equal("the outside writer", answer.result().message, "")
        callback.run("COMMIT")
        check_equal("the stock", stock(row), 14)
    patient.stop()


def a_new_transaction_does_not_outrun_the_proxys_reconnect() -> None:
    for _ in range(3):
        row, client = next(rows), connect("")
        stop_treatyd()
        w.tc.start()
        xid = w.begin()
        client.run(f"SET treaty_xid = '{xid}'", SELL.format(row))
        w.finish(xid, "commit")
        check_equal("the stock", stock(row), 9)


def without_the_detector_it_waits_a_second() -> None:
    row = next(rows)
    admin = Client(DIRECT)
    admin.run("CREATE USER blind IDENTIFIED BY 'treaty'", f"GRANT ALL ON {DATABASE}.* TO blind")
    blind = w.proxy(databases=[DIRECT.replace("//treaty:", "//blind:")])
    xid = hold(SELL.format(row))
    answer = pool.submit(connect("", "BEGIN", PAY.format(row), through=blind).query, RESTOCK.format(row))
    check_equal("the outside writer", answer.result(8).error, CONFLICT)  # lock_wait is longer
    w.finish(xid, "commit")
    blind.stop()


# ---- the list of tables ----


def state_of_list() -> str:
    return value("SELECT state FROM undo_log_tables")


def set_list(names: str) -> None:
    w.tc.good("at", "install", DIRECT, "--tables", names)
    until("treatyd enforces the list", lambda: state_of_list() == "enforced")


def stop_treatyd(how: int = signal.SIGKILL) -> None:
    w.tc.stop(how)
    until("the proxy knows", lambda: "for longer than request_timeout" in connect("").query(RESTOCK.format(1)).message)


def start_treatyd(*options: str) -> None:
    w.tc.start(*options)
    for p in proxy, other:
        until("the proxy is back", lambda p=p: not connect("", through=p).query("DELETE FROM item WHERE id = 0").error)


def is_refused(text: str, table: str) -> bool:
    xid = w.begin()
    message = connect(xid).query(text).message
    w.finish(xid, "rollback")
    return f"the table {table} is not listed" in message


def a_login_works_while_treatyd_is_down() -> None:
    set_list(LISTED)
    old = connect("")
    stop_treatyd()
    fresh = w.proxy(*OPTIONS)
    before = int(value("SELECT logins FROM member WHERE id = 1"))
    for client in old, connect(""), connect("", through=fresh):
        client.run(LOGIN.format(1), "BEGIN", "SELECT * FROM member WHERE id = 1 FOR UPDATE", LOGIN.format(1))
        check("an insert id", client.run("INSERT INTO login_log (member) VALUES (1)").insert_id > 0)
        client.run("COMMIT", "BEGIN", LOGIN.format(1), "ROLLBACK", "SELECT * FROM item")
        check_equal("a prepared text", client.execute(client.prepare(LOGIN.format("?")), 1).affected, 1)
        check_equal("a batch", [r.error for r in client.results(f"{LOGIN.format(1)}; {LOGIN.format(1)}")], [None] * 2)
    check_equal("the logins", int(value("SELECT logins FROM member WHERE id = 1")), before + 15)
    fresh.stop()
    for text in (
        f"UPDATE {DATABASE}.member SET name = REPLACE(name, 'a', 'b') WHERE logins > 0",
        "INSERT INTO member VALUES (1, 0, 'm') ON DUPLICATE KEY UPDATE logins = logins + 1",
        "UPDATE member m JOIN login_log l ON l.member = m.id SET m.name = 'j'",
        "INSERT INTO keyless SELECT id FROM names",
        "UPDATE review SET stars = 5 WHERE id = 1",
        "DELETE FROM review WHERE id = 2",
        "DELETE FROM topic WHERE id = 1",
        "INSERT INTO visit VALUES (1, 0)",
        "DELETE FROM returned",
    ):
        check_equal(text, old.query(text).message, "")
    for text in (
        RESTOCK.format(1),
        "SELECT * FROM item WHERE id = 1 FOR UPDATE",
        "UPDATE member SET logins = (SELECT stock FROM item WHERE id = 1) WHERE id = 1",
        "UPDATE member m JOIN item i ON i.id = m.id SET m.logins = i.stock",
        "UPDATE member m JOIN item i ON i.id = m.id SET stock = logins",
        "INSERT INTO keyless SELECT stock FROM stocks",
        "UPDATE stocks SET stock = 0 WHERE id = 1",
        "UPDATE member SET logins = stock_of(1) WHERE id = 1",
        "INSERT INTO returned VALUES (1)",
        "INSERT INTO wish VALUES (1, 0)",
        "INSERT INTO review VALUES (3, 1, 0)",
        "UPDATE review SET item = 2 WHERE id = 1",
        "DELETE FROM member WHERE id = 49",
        "UPDATE member SET id = 99 WHERE id = 49",
        "REPLACE INTO member VALUES (49, 0, 'r')",
        "DELETE FROM region WHERE id = 1",
    ):
        answer = old.query(text)
        check(text, "for longer than request_timeout" in answer.message, answer)
    start_treatyd()


def a_frozen_treatyd_fails_writes_at_once() -> None:
    def logs_in_while_frozen() -> bool:
        w.tc.process.send_signal(signal.SIGSTOP)
        has_failed = connect("").query(LOGIN.format(1)).error
        if has_failed:
            w.tc.process.send_signal(signal.SIGCONT)
            time.sleep(0.5)
        return not has_failed

    set_list(LISTED)
    until("treatyd has confirmed the list on the proxy's present connection", logs_in_while_frozen)
    until("the proxy knows", lambda: "for longer than request_timeout" in connect("").query(RESTOCK.format(1)).message)
    connect("", LOGIN.format(1))
    w.tc.process.send_signal(signal.SIGCONT)
    until("writes work again", lambda: not connect("").query(RESTOCK.format(1)).error)


def a_branch_may_lock_only_listed_tables() -> None:
    set_list(LISTED)
    row = next(rows)
    xid = hold(SELL.format(row), f"INSERT INTO orders (id, member) VALUES (100, {row})", "SELECT GET_LOCK('a', 1)")
    connect("", LOGIN.format(row))  # the parent of an undecided row
    resource = w.tc.api("transactions/" + xid)["branches"][0]["resource"]
    w.finish(xid, "rollback")
    for text in LOGIN, "SELECT * FROM member WHERE id = {} FOR UPDATE":
        check(text, is_refused(text.format(row), "member"))
    check("a table without a key", is_refused("INSERT INTO keyless VALUES (1)", "keyless"))
    check_equal("the row", value(f"SELECT logins FROM member WHERE id = {row}"), "1")

    w.tc.stop(signal.SIGKILL)
    stored = Path(w.folder, "stored.tar.xz") if "RECORD" not in os.environ else FIXTURE
    with tarfile.open(stored, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
        Path(w.tc.data, "resource").write_text(resource)
        for path in (*sorted(Path(w.tc.data).glob("treaty.db*")), Path(w.tc.data, "resource")):
            tar.add(path, path.name)
    start_treatyd()
    check_stored_list(stored)


def check_stored_list(archive: Path) -> None:
    """No agent reaches this treatyd, so the list is its store's."""
    alone, url, port = World(*sys.argv[2:4]), "jdbc:mysql://db/shop", free_port()
    atexit.register(shutil.rmtree, alone.folder, ignore_errors=True)
    Path(alone.data).mkdir(0o700)
    output("tar", "--no-same-owner", "-xf", archive, "-C", alone.data)
    alone.good("store", "check", alone.data)
    alone.good("store", "dump", alone.data)
    resource = Path(alone.data, "resource").read_text()
    alone.start(f"--seata-listen=tcp://127.0.0.1:{port}", f"--seata-databases={url}={resource}")
    peer = Peer(port, "legacy", [url], lambda *_: 8)
    xid = peer.begin()
    answer = peer.try_register(xid, url, "item:1;MEMBER:1")
    check("Seata's client", answer[0] == 0 and b"the table member is not listed" in answer, answer)
    peer.register(xid, url, "ITEM:1;orders:1")
    peer.close()
    alone.stop()


def a_recorded_store_keeps_its_list() -> None:
    check_stored_list(FIXTURE)


def no_report_over_http_cancels_an_undo() -> None:
    row = next(rows)
    xid = hold(SELL.format(row))
    (branch,) = w.tc.api(f"transactions/{xid}")["branches"]
    for status in "PhaseOne_Failed", "PhaseOne_RDONLY":
        check_equal(
            status, w.tc.request(f"transactions/{xid}/branches/{branch['id']}/report", {"status": status})[0], 400
        )
    w.finish(xid, "rollback")
    check_equal("the stock", value(f"SELECT stock FROM item WHERE id = {row}"), "10")


def at_check_calls_no_unlisted_table_protected() -> None:
    """The oracle is the proxy, which refuses each write that the check does not call protected."""
    set_list(LISTED + ",topic")
    done = w.tc.treaty("at", "check", DIRECT, "--json")
    report = json.loads(done.stdout)
    states = {t["name"]: [t[write]["state"] for write in ("insert", "update", "delete")] for t in report["tables"]}
    check_equal("an unlisted table", states["member"], ["unlisted"] * 3)
    check("its write", is_refused(LOGIN.format(1), "member"))
    check_equal("a listed table", states["item"], ["protected"] * 3)
    check_equal("the parent of an unlisted table", states["topic"], ["protected", "protected", "partly"])
    connect("", "INSERT INTO topic VALUES (77)", "INSERT INTO post VALUES (77, 77)")
    check("its cascade", is_refused("DELETE FROM topic WHERE id = 77", "post"))
    check_equal("the counts", (report["protected"], report["partly"], report["unlisted"]), (2, 1, len(states) - 3))
    check_equal("the exit status", done.returncode, 0)
    named = w.tc.treaty("at", "check", DIRECT, "--tables", "item,member")
    check("a table that is asked for", named.returncode == 9 and "1 more is unlisted" in named.stdout, named)
    check("the doctor", "1 of 3 tables" in (said := w.tc.treaty("doctor", DIRECT).stdout), said)


def the_doctor_takes_the_list_for_no_table_of_the_application() -> None:
    set_list(LISTED)
    for command in ("doctor",), ("at", "check"):
        done = w.tc.treaty(*command, DIRECT)
        check(command[0], "undo_log_tables" not in done.stdout + done.stderr, done)


def a_shorter_list_waits_for_the_holders() -> None:
    set_list("*")
    row = next(rows)
    xid = hold(LOGIN.format(row))
    printed = json.loads(w.tc.good("--json", "at", "install", DIRECT, "--tables", LISTED + " , typo"))
    check_equal("the result", printed, {"tables": LISTED + ",typo", "missing_tables": "typo", "tables_enforced": False})
    until("new branches are refused", lambda: is_refused(LOGIN.format(1), "member"))
    w.tc.stop(signal.SIGKILL)
    start_treatyd()
    answer = pool.submit(connect("").query, f"UPDATE member SET logins = 7 WHERE id = {row}")
    still_waits(answer)
    check_equal("the list", state_of_list(), "pending")
    w.finish(xid, "rollback")
    check_equal("the outside writer", answer.result().error, CONFLICT)
    until("treatyd enforces the list", lambda: state_of_list() == "enforced")


def a_longer_list_waits_for_forwarded_statements() -> None:
    set_list(LISTED)
    row = next(rows)
    rival = Client(DIRECT)
    rival.run("BEGIN", LOGIN.format(row))
    forwarded = pool.submit(connect("").query, LOGIN.format(row))
    done = w.tc.treaty("at", "install", DIRECT, "--tables", LISTED + ",member", "--wait", "1s")
    check("the install gives up", done.returncode == 5 and "is still running" in done.stderr, done)
    check("treatyd has the former list", is_refused(LOGIN.format(1), "member"))
    rival.run("ROLLBACK")
    check_equal("the forwarded write", forwarded.result().error, None)
    set_list(LISTED + ",member")
    xid = hold(LOGIN.format(row))
    answer = pool.submit(connect("").query, LOGIN.format(row))
    still_waits(answer)
    w.finish(xid, "commit")
    check_equal(
        "the logins", (answer.result().error, value(f"SELECT logins FROM member WHERE id = {row}")), (None, "3")
    )


def a_restored_database_replaces_the_list() -> None:
    set_list(LISTED + ",member")
    Client(DIRECT).run(f"UPDATE undo_log_tables SET version = 1, names = '{LISTED}'")
    until("treatyd has the restored list", lambda: is_refused(LOGIN.format(1), "member"))


def an_uninstall_lists_every_table() -> None:
    set_list(LISTED)
    w.tc.good("at", "uninstall", DIRECT)
    until("a branch may write", lambda: not is_refused(LOGIN.format(1), "member"))
    stop_treatyd()
    check("a login needs treatyd", "no answer from the coordinator" in connect("").query(LOGIN.format(1)).message)
    start_treatyd()


TOGETHER = [
    a_writer_with_row_locks_outwaits_a_holder,
    it_gives_way_to_its_holder,
    it_fails_when_its_holder_rolls_back,
    it_gives_way_to_a_strangers_undo,
]
ALONE = [
    it_outwaits_a_holder_across_a_restart_of_treatyd,
    a_new_transaction_does_not_outrun_the_proxys_reconnect,
    without_the_detector_it_waits_a_second,
    a_login_works_while_treatyd_is_down,
    a_frozen_treatyd_fails_writes_at_once,
    a_branch_may_lock_only_listed_tables,
    a_recorded_store_keeps_its_list,
    no_report_over_http_cancels_an_undo,
    at_check_calls_no_unlisted_table_protected,
    the_doctor_takes_the_list_for_no_table_of_the_application,
    a_shorter_list_waits_for_the_holders,
    a_longer_list_waits_for_forwarded_statements,
    a_restored_database_replaces_the_list,
    an_uninstall_lists_every_table,
]
selected = select_cases(TOGETHER + ALONE, sys.argv[5:])
until("treatyd has told the proxy that it sees every database", is_watched)
for case, running in [(case, pool.submit(case)) for case in selected if case in TOGETHER]:
    print(case.__name__, flush=True)
    running.result()
for case in selected:
    if case in ALONE:
        print(case.__name__, flush=True)
        case()
