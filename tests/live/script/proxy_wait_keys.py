#!/usr/bin/env python3
"""With --wait-keys, a statement never answers from an undecided change.

usage: [SEED=n] [COUNT=n] proxy_wait_keys.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]

The oracle is a twin database without Treaty, which gets only the changes that commit. Holders use a proxy without
the option.
"""

import json
import os
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from fixture import Treatyd, check, check_equal, free_port, select_cases, until
from variant import OFFSET
from mysql_wire import CURSOR_EXISTS, MULTI_STATEMENTS, NEW, OLD, Client, Result
from proxy_world import ProxyWorld
from seata_database import UNDO_LOG
from seata_peer import ROLLED_BACK, Peer

SEED, COUNT = int(os.environ.get("SEED", 1 + OFFSET)), int(os.environ.get("COUNT", "120"))
CONFLICT = 1213
GAP_S = 0.1  # between a decision and the statement, if the local transaction began before both


class Key(NamedTuple):
    """A column type, and two values as SQL. The held one also has other spellings, and forms as a parameter."""

    type: str
    other: str
    held: list[str]
    parameters: list[int | str]


UUID = bytes(range(0xF0, 0x100))
RAW_UUID = UUID.decode(errors="surrogateescape")
KEYS = [
    Key("bigint", "8", ["70", "'070'", "70.0", "' 70'", "(70)"], [70, "70"]),
    Key("int", "0", ["-1", "- 1"], [-1]),
    Key("decimal(8, 2)", "2", ["1.5", "'1.500'"], ["1.50"]),
    Key("varchar(20)", "'x'", ["'Né-7'", "'NE-7'", "_utf8mb4'ne-7'", "N'ne-7'"], ["nÉ-7"]),
    Key("varchar(20) COLLATE utf8mb4_bin", "'IT''S'", ["'it''s'", r"'it\'s'"], ["it's"]),
    Key("char(9) CHARACTER SET latin1", "'x'", ["'Åb'", "'åB '"], ["åb"]),
    Key("binary(16)", f"x'{'01' * 16}'", [f"x'{UUID.hex()}'", f"0x{UUID.hex()}", f"_binary'{RAW_UUID}'"], [RAW_UUID]),
    Key("date", "'2027-03-04'", ["'2027-01-02'", "'2027-1-2'", "DATE '2027-01-02'"], ["2027-01-02"]),
    Key("datetime(3)", "'2027-03-04'", ["'2027-01-02 03:04:05.5'"], ["2027-01-02 03:04:05.500000"]),
    Key("timestamp(2) DEFAULT '2001-01-01'", "'2027-03-04'", ["'2027-01-02 03:04:05'"], ["2027-01-02 03:04:05"]),
    Key(f"enum{tuple('abcdefghij')}", "'a'", ["'j'", "'J'"], ["j"]),
    Key("double", "2", ["0.1", "1e-1"], ["0.1"]),
    Key("bit(9)", "2", ["5", "b'101'"], [5]),
]
INDEXES = ["PRIMARY KEY (k)", "PRIMARY KEY (id), UNIQUE (k)", "PRIMARY KEY (a, k)", "PRIMARY KEY (id), UNIQUE (k, a)"]
CONDITIONS = [
    "k = ? AND a = 1",
    "(`{t}`.`a` = 1 AND `{t}`.`k` = ? AND 1=1)",
    "(a = TRUE) AND (? <=> k)",
    "k IN (?) AND a IN (1, 2)",
    "({t}.a, {t}.k) in ((1, ?))",
    "(k, a) = (?, 1)",
    "k = ?",  # no whole key in half of the tables
    "(k = ? OR id < 0) AND a = 1",
]
READS = [
    "select {t}.id, {t}.n from {t} where {c}",  # Hibernate
    "SELECT COUNT( * ) AS total FROM {t} WHERE ({c} AND n = 0)",  # MyBatis-Plus
    "SELECT 1 AS `a` FROM `{t}` WHERE {c} LIMIT 1",  # Django
    "SELECT n FROM `{t}` WHERE {c} AND n IS NOT NULL ORDER BY `{t}`.`id` LIMIT 1",  # GORM
    "SELECT COUNT(*) FROM (SELECT id FROM {t} WHERE {c} LIMIT 9 OFFSET 0) AS `sub`",  # Prisma
    "SELECT EXISTS (SELECT 1 FROM {t} WHERE {c} AND n = 0)",
    "SELECT n FROM {t} LEFT JOIN side ON side.s = {t}.id WHERE {c}",
]
LOCKING = [
    "SELECT n FROM {t} WHERE {c} AND n = 0 FOR UPDATE",
    "UPDATE {t} SET n = 2 WHERE {c} AND n = 0",
    "UPDATE {t} SET n = 1 WHERE {c}",
    "DELETE FROM {t} WHERE {c} AND n = 0",
    "INSERT INTO {t} VALUES (3, 1, ?, 5)",
    "INSERT INTO {t} SET k = ?, id = 3, a = 1, n = 5",
    "INSERT IGNORE INTO {t} (n, k, a, id) VALUES (5, ?, 1, 3)",
    "INSERT INTO {t} VALUES (3, 1, ?, 5) ON DUPLICATE KEY UPDATE n = n",
]
INSERT = "INSERT INTO {t} VALUES (1, 1, {k}, 0)"
CHANGES = [INSERT, "UPDATE {t} SET n = 1 WHERE id = 1", "DELETE FROM {t} WHERE id = 1"]
PAY, READ = "UPDATE orders SET paid = 1 WHERE id = 7", "SELECT paid FROM orders WHERE id = 7"

w = ProxyWorld(*sys.argv[1:5], kinds=("mysql",))
DIRECT = urlsplit(w.dsn["mysql"])
pool = ThreadPoolExecutor(1)
for database in "alone", "grouped", "mixed", "twin", "store":
    w.sql(DIRECT.geturl(), f"CREATE DATABASE {database} CHARACTER SET utf8mb4")
twins = {caps: Client(DIRECT.geturl(), caps, "twin") for caps in (OLD, NEW)}
twins[OLD].run("CREATE TABLE side (s int PRIMARY KEY)")
if twins[OLD].mariadb:
    TEXT_UUID = "123e4567-e89b-12d3-a456-426655440000"
    KEYS.append(
        Key("uuid", f"'{'1' * 32}'", [f"'{TEXT_UUID}'", f"'{TEXT_UUID.replace('-', '')}'"], [TEXT_UUID.upper()])
    )


class Site:
    """A database, its coordinators, and a proxy with the option and one without."""

    def __init__(self, name: str, *nodes: Treatyd) -> None:
        self.name, self.nodes, dsn = name, nodes, DIRECT._replace(path=name).geturl()
        self.admin = Client(dsn)
        self.admin.run("CREATE TABLE side (s int PRIMARY KEY)")
        w.coordinator = ",".join(node.address for node in nodes)
        self.proxy = w.proxy("--lock-wait=60s", "--retry-for=60s", "--request-timeout=60s", databases=[dsn])
        self.holder = Client(w.proxy(databases=[dsn]).dsn["mysql"], database=name)
        self.readers = {caps: self.connect(caps) for caps in twins}

    def connect(self, capabilities: int = NEW) -> Client:
        return Client(self.proxy.dsn["mysql"], capabilities, self.name)

    def leader(self) -> Treatyd:
        return until("a node leads", lambda: next((n for n in self.nodes if len(self.nodes) == 1 or n.leads()), None))

    def begin(self, client: Client, *texts: str, mark: str = "") -> str:
        xid = self.leader().api("transactions", {"name": "test", "timeout_ms": 600000})["xid"]
        client.run(f"SET treaty_xid = '{xid}' {mark}", *texts)
        return xid

    def end(self, xid: str, decision: str) -> None:
        answer = self.leader().api(
            f"transactions/{xid}/{decision}", {"wait_ms": 60000} if decision == "rollback" else {}
        )
        check(f"{xid} ends", decision == "commit" or answer["status"] == "Rollbacked", answer)


def send(client: Client, text: str, parameters: list[int | str], explicit: bool = False) -> Result:
    """A write that has changed its row is checked at the local commit, which belongs to its answer."""
    if parameters:
        statement = client.prepare(text)
        result = client.execute(statement, *parameters)
        client.send(b"\x19" + statement.to_bytes(4, "little"))
    else:
        result = client.query(text)
    end = client.query("COMMIT" if result.affected else "ROLLBACK") if explicit else result
    return end if end.error else result


def play(site: Site, number: int, outage: Callable[[], None] | None = None) -> str:
    """Draws one holder and one statement, and compares the answer and the table with the twin's."""
    draw = random.Random(f"{SEED}/{number}")
    key, index, change, caps = (draw.choice(among) for among in (KEYS, INDEXES, CHANGES, [OLD, NEW]))
    level = draw.choice(["REPEATABLE READ", "READ COMMITTED"])
    start = draw.choice([None, "BEGIN", "SET autocommit = 0"])
    moment = draw.choice(["undecided", "undecided", "racing", "snapshot", "later", "stranger"])
    decision, form = draw.choice(["rollback", "rollback", "commit"]), draw.choice(READS + LOCKING)
    if outage:
        moment, decision = ("snapshot", "undecided")[number % 2], "rollback"
        if moment == "snapshot":
            level, start, form = "REPEATABLE READ", "BEGIN", READS[0]
    table = f"t{KEYS.index(key)}_{INDEXES.index(index)}"
    # A stranger must not wait, so it names its key.
    text = form.format(t=table, c=draw.choice(CONDITIONS[:-2] if moment == "stranger" else CONDITIONS).format(t=table))
    parameters = [draw.choice(key.parameters)] if moment != "stranger" and draw.random() < 0.4 else []
    if not parameters:
        text = text.replace("?", key.other if moment == "stranger" else draw.choice(key.held))
    reader, twin = site.readers[caps], twins[caps]
    for client in site.admin, twin:
        client.run(
            f"CREATE TABLE IF NOT EXISTS {table} (id int, a int, k {key.type}, n int, {index})",
            f"DELETE FROM {table}",
            f"INSERT INTO {table} VALUES (2, 1, {key.other}, 0)" + f", (1, 1, {key.held[0]}, 0)" * (change != INSERT),
        )
    change = change.format(t=table, k=key.held[0])
    what = ascii((f"SEED={SEED}", number, key.type, index, change, decision, moment, level, start, text, parameters))

    holder = site.begin(site.holder, change)
    if moment == "later":
        site.end(holder, decision)
    # With a branch, the reader's transaction outlives its coordinator.
    branch = [f"INSERT INTO side VALUES ({100 + number})"] if outage else []
    xid = site.begin(reader, *branch, f"SET SESSION TRANSACTION ISOLATION LEVEL {level}", start or "SELECT 1")
    if moment == "snapshot":
        reader.run("SELECT * FROM side")
        site.end(holder, decision)
        if outage:
            outage()
        time.sleep(GAP_S)
    sent = time.monotonic()
    answer = pool.submit(send, reader, text, parameters, bool(start))
    if moment not in ("later", "snapshot"):
        wait([answer], {"undecided": 0.04, "racing": 0, "stranger": None}[moment])
        if outage:
            outage()
        site.end(holder, decision)
    got, outcome = answer.result(), "answered"
    if got.error == CONFLICT:
        # The proxy knows the time of a rollback only to within the latency of treatyd's answer.
        is_in_doubt = form in LOCKING and time.monotonic() - sent >= GAP_S
        may_be_stale = decision == "rollback" and (level == "REPEATABLE READ" or is_in_doubt)
        has_waited = moment in ("undecided", "racing") and form in LOCKING
        is_due = start and moment not in ("later", "stranger") and (may_be_stale or has_waited)
        check(f"{what}: the conflict has a cause", is_due or outage, got)
        site.end(xid, "rollback")
        xid = site.begin(reader, start or "SELECT 1")
        got, outcome = send(reader, text, parameters, bool(start)), "repeated"
    reader.run("SET autocommit = 1")
    site.end(xid, "commit")

    if decision == "commit":
        twin.run(change)
    wanted, dump = send(twin, text, parameters), f"SELECT id, HEX(k), n FROM {table} ORDER BY id"
    check_equal(what, *((r.error, r.message, r.affected, r.rows) for r in (got, wanted)))
    check_equal(f"{what}: the table", site.admin.run(dump).rows, twin.run(dump).rows)
    return outcome


def drawn_statements_answer_as_on_the_twin() -> None:
    print(Counter(play(alone, number) for number in range(COUNT)))


def each_spelling_of_a_key_finds_its_holder() -> None:
    """No row fits the condition, so only the key can lead to the holder."""
    reader = alone.connect()
    columns = ", ".join(f"k{n} {key.type} UNIQUE" for n, key in enumerate(KEYS))
    values = ", ".join(key.held[0] for key in KEYS)
    alone.admin.run(
        f"CREATE TABLE wide (id int PRIMARY KEY, n int, {columns})", f"INSERT INTO wide VALUES (1, 0, {values})"
    )
    for change in "DELETE FROM wide", "UPDATE wide SET n = 1":
        holder = alone.begin(alone.holder, change)
        for start in "SELECT 1", "BEGIN":
            alone.begin(reader, start)
            for n, key in enumerate(KEYS):
                text = f"SELECT id FROM wide WHERE n = 0 AND k{n} = ? FOR UPDATE NOWAIT"
                for form in [(text.replace("?", v), []) for v in key.held] + [(text, [p]) for p in key.parameters]:
                    got = send(reader, *form)
                    check(ascii((change, start, key.type, form)), holder in got.message, got)
                reader.run(text.replace("?", key.other))
            reader.run("ROLLBACK")
        alone.end(holder, "rollback")


def a_timestamp_is_found_in_any_time_zone() -> None:
    reader = alone.connect()
    alone.admin.run(
        "CREATE TABLE slot (id int PRIMARY KEY, room int, starts timestamp(1) NULL, taken int, UNIQUE (room, starts))",
        "INSERT INTO slot VALUES (1, 1, FROM_UNIXTIME(1799000000.5), 0)",
    )
    holder = alone.begin(alone.holder, "UPDATE slot SET taken = 1")
    zones = {"+08:00": "2027-01-04 02:13:20.5", "-05:30": "2027-01-03 12:43:20.5", "+00:00": "2027-01-03 18:13:20.5"}
    for zone in zones:
        for form in (
            "UPDATE slot SET taken = 2 WHERE room = 1 AND starts = ? AND taken = 0",
            "SELECT id FROM slot WHERE room = 1 AND starts IN ('2030-01-01', ?) AND taken = 0 FOR UPDATE",
            "INSERT INTO slot VALUES (2, 1, ?, 0)",
        ):
            for given, starts in zones.items():
                alone.begin(reader, f"SET time_zone = '{zone}'", "BEGIN", mark="/* queue */")
                got = reader.query(form.replace("?", f"'{starts}'"))
                check_equal(f"{form}, {starts} in {zone}", holder in got.message, given == zone)
                reader.run("ROLLBACK")
    alone.end(holder, "rollback")


def a_column_may_have_the_name_of_a_clause() -> None:
    reader = alone.connect()
    for word in "offset", "returning":
        name = f"`{word}`" if reader.mariadb else word  # MariaDB reserves them
        alone.admin.run(
            f"CREATE TABLE by_{word} (part int, {name} int, done int, PRIMARY KEY (part, {name}))",
            f"INSERT INTO by_{word} VALUES (1, 5, 0)",
        )
        holder = alone.begin(alone.holder, f"UPDATE by_{word} SET done = 1")
        alone.begin(reader, mark="/* queue */")
        for condition in (
            "part = 1 AND {} = 5",
            "{} = 5 AND part = 1 LIMIT 1 OFFSET 0",
            "part = 1 AND 5 = {} ORDER BY 1",
        ):
            got = reader.query(f"SELECT done FROM by_{word} WHERE {condition.format(name)}")
            check(f"{name}: {condition}", holder in got.message, got)
        alone.end(holder, "rollback")


def no_read_shows_the_state_between_two_branches() -> None:
    """The holder takes 10 from account 1, and gives them back, or to account 2."""
    reader = alone.connect()
    alone.admin.run("CREATE TABLE account (id int PRIMARY KEY, balance int)")

    def read(number: int) -> int | None:
        got = reader.query(f"SELECT balance FROM account WHERE id = {number}")
        check("only a conflict may fail it", got.error in (0, None, CONFLICT), got)
        return None if got.error else int(got.rows[0][0])

    for level in None, "READ COMMITTED", "REPEATABLE READ":
        keeps_snapshot = level == "REPEATABLE READ"
        for target, before, waiting, after, wanted in (
            (1, [], 1, [], [None] if keeps_snapshot else [100]),
            (2, [], 1, [1, 3], [90, 90, 100]),
            (2, [], 1, [2], [90, None if keeps_snapshot else 110]),
            (2, [2], 1, [], [100, None if keeps_snapshot else 90]),
        ):
            alone.admin.run("REPLACE INTO account VALUES (1, 100), (2, 100), (3, 100)")
            holder = alone.begin(alone.holder, "UPDATE account SET balance = balance - 10 WHERE id = 1")
            start = [f"SET SESSION TRANSACTION ISOLATION LEVEL {level}", "BEGIN"] if level else []
            xid = alone.begin(reader, *start)
            got = [read(number) for number in before]
            answer = pool.submit(read, waiting)
            until("the reader waits", lambda xid=xid: xid.split(":")[-1] in alone.leader().cli("lock", "waits"))
            alone.holder.run(f"UPDATE account SET balance = balance + 10 WHERE id = {target}")
            alone.end(holder, "commit")
            got += [answer.result(), *(read(number) for number in after)]
            check_equal(f"{level}, to {target}, reads {before + [waiting] + after}", got, wanted)
            reader.run("ROLLBACK")


def a_restart_hides_no_rollback() -> None:
    def restart() -> None:
        alone.nodes[0].kill()
        alone.nodes[0].start().ready()

    for number in range(2 + COUNT // 200):
        play(alone, number, restart)


def a_new_leader_hides_no_rollback() -> None:
    def move() -> None:
        old = grouped.leader()
        new = 1 - nodes.index(old)
        until("the move is accepted", lambda: old.request("/api/v1/group/move", {"node": f"n{new}"})[0] // 100 == 2)
        until(
            "the other node leads", lambda: nodes[new].request("/api/v1/transactions")[0] == 200 and nodes[new].leads()
        )

    password = Path(w.folder, "password")
    password.touch(0o600)
    password.write_text(f"{DIRECT.password}\n", "ascii")
    store = f"mysql://{DIRECT.username}@127.0.0.1:{DIRECT.port}/store"
    flags = f"--store={store}", f"--store-password-file={password}", "--coordinator=orders:1", "--lease=10s"
    nodes = [Treatyd(sys.argv[2], f"{w.folder}/n{n}", f"--node=n{n}", *flags) for n in range(2)]
    nodes[0].start().ready()
    nodes[1].start().says("standing by")
    grouped = Site("grouped", *nodes)
    for number in range(2 + COUNT // 500):
        play(grouped, number, move)


def reads_wait_for_seatas_clients_and_the_doctor_misses_none() -> None:
    port, listed, unlisted = free_port(), "jdbc:mysql://db/mixed", "jdbc:mysql://10.0.0.7:3306/mixed"
    resource = next(r for agent in alone.leader().api("agents")["agents"] for r in agent["resources"])
    resource = resource.removesuffix("alone") + "mixed"
    flags = f"--seata-listen=tcp://127.0.0.1:{port}", f"--seata-databases={listed}={resource}"
    w.sql(DIRECT._replace(path="mixed").geturl(), UNDO_LOG % ("longblob", "datetime(6)", "datetime(6)"))
    mixed = Site("mixed", Treatyd(sys.argv[2], w.folder + "/mixed", *flags).start().ready())
    mixed.admin.run(
        "CREATE TABLE Stock (id int PRIMARY KEY, code varchar(9) UNIQUE, shelf int, n int)",
        "INSERT INTO Stock VALUES (1, 'a', 1, 5), (2, 'b', 1, 5)",
    )

    def undo(*_: object) -> int:
        mixed.admin.run("UPDATE Stock SET n = 5")
        return ROLLED_BACK

    java, reader = Peer(port, "java", [listed], undo), mixed.connect()
    for condition in "id = 1", "code = 'A'", "shelf = 1 AND id < 2", "id < 2":
        holder = java.begin()
        java.register(holder, listed, "Stock:1")
        mixed.admin.run("UPDATE Stock SET n = 0 WHERE id = 1")
        xid = mixed.begin(reader, "SELECT n FROM Stock WHERE id = 2", "SELECT * FROM side")
        answer = pool.submit(reader.query, f"SELECT n FROM Stock WHERE {condition}")
        until("the reader waits", lambda xid=xid: xid.split(":")[-1] in mixed.leader().cli("lock", "waits"))
        mixed.end(holder, "rollback")
        check_equal(condition, answer.result().rows, [("5",)])

    def finding() -> dict[str, str]:
        url = urlsplit(mixed.proxy.dsn["mysql"])._replace(path="mixed").geturl()
        command = [sys.argv[3], "doctor", "--json", "--data-dir", mixed.leader().data, url]
        found = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)["findings"]
        return next(f for f in found if f["code"] == "seata_databases")

    check_equal("with the entry", finding()["status"], "ok")
    stranger = Peer(port, "java", ["jdbc:mysql://db/other", unlisted], undo)
    found = finding()
    check_equal("without one", (found["status"], found["command"]), ("problem", f"seata_databases = URL={resource}"))
    for peer in java, stranger:
        peer.close()


def readers_share_the_checks_of_a_table_and_see_its_new_key() -> None:
    readers = [alone.connect() for _ in range(6)]
    alone.admin.run(
        "CREATE TABLE coupon (id int PRIMARY KEY, code int, uses int)", "INSERT INTO coupon VALUES (1, 5, 0)"
    )

    def read_after_expiry(condition: str) -> list[Result]:
        time.sleep(1.05)
        return [reader.query(f"SELECT uses FROM coupon WHERE {condition}") for reader in readers]

    for reader in readers:
        alone.begin(reader, "SELECT uses FROM coupon WHERE id = 1", mark="/* queue */")
    read_after_expiry("id = 1")
    alone.admin.run("SET GLOBAL log_output = 'TABLE'", "SET GLOBAL general_log = ON")
    began = time.monotonic()
    check_equal("the rows", [got.rows for got in read_after_expiry("id = 1")], [[("0",)]] * len(readers))
    seconds = time.monotonic() - began
    alone.admin.run("SET GLOBAL general_log = OFF")
    logged = "SELECT COUNT(*) FROM mysql.general_log WHERE command_type <> 'Prepare' AND argument LIKE '%.STATISTICS%'"
    probes = int(alone.admin.run(logged).rows[0][0])
    stamps = int(
        alone.admin.run(logged.replace("%.STATISTICS%", "SELECT @treaty_stamp%LIMIT 0%")).rows[0][0]
    )  # on MySQL
    check("one check in a second serves all connections", 1 <= max(probes, stamps) <= seconds, probes, stamps)

    alone.admin.run("ALTER TABLE coupon ADD UNIQUE (code)")
    holder = alone.begin(alone.holder, "UPDATE coupon SET code = 6 WHERE id = 1")
    for got in read_after_expiry("code = 5"):
        check("each reader waits by the new key", holder in got.message, got)
    alone.end(holder, "rollback")


def the_wait_is_the_usual_one() -> None:
    reader, holder = alone.connect(NEW | MULTI_STATEMENTS), alone.begin(alone.holder, PAY)
    alone.begin(reader, "PREPARE p FROM 'SELECT paid FROM orders WHERE id = ?'", "SET @k = 7", mark="/* queue */")
    refused = reader.query("UPDATE orders SET paid = 2 WHERE id = 7").message
    for text in READ, f"SELECT 1; {READ}", "EXECUTE p USING @k", "SELECT o.paid FROM alone.orders o WHERE o.no = 'A'":
        got = reader.query(text)
        check(f"{text} names the holder", got.error == CONFLICT and holder in got.message, got)
        check_equal("the row to queue for", got.message.split()[-1], refused.split()[-1])
    check_equal("a duplicate in brackets", reader.query("INSERT INTO orders VALUES ((7), 'q', 0)").error, CONFLICT)
    xid = alone.begin(reader, "BEGIN")
    check_equal(
        "NOWAIT", reader.query(READ + " AND paid = 0 FOR UPDATE NOWAIT").error, 1205 if reader.mariadb else 3572
    )
    reader.run("ROLLBACK")
    answer = pool.submit(reader.query, READ)
    until("the waiter is listed", lambda: xid.split(":")[-1] in alone.leader().cli("lock", "waits"))
    alone.connect().run(f"KILL QUERY {reader.id}")
    check_equal("a cancel ends the wait", answer.result().error, 1317)
    alone.end(holder, "rollback")


def one_local_transaction_can_opt_out() -> None:
    reader, holder = alone.connect(), alone.begin(alone.holder, PAY)
    for start in "BEGIN", "SET autocommit = 0":
        for reads in 0, 2:
            alone.begin(reader, start, "SET @treaty_reads = 'undecided'", mark="/* queue */")
            for _ in range(reads):
                check_equal("it sees the undecided row", reader.run(READ).rows, [("1",)])
            reader.run("COMMIT", start)
            check_equal("the next one waits", reader.query(READ).error, CONFLICT)
            reader.run("ROLLBACK")
    alone.end(holder, "rollback")


def a_retry_never_meets_its_own_rollback() -> None:
    reader = alone.connect()
    for _ in range(30):
        alone.end(alone.begin(reader, "BEGIN", READ, PAY, "COMMIT"), "rollback")
    check_equal("the order", alone.admin.run(READ).rows, [("0",)])


def readers_take_no_lock() -> None:
    reader = alone.connect()
    alone.begin(reader, "BEGIN", READ, "SELECT paid FROM orders WHERE no IN ('a', 'z')")
    alone.end(alone.begin(alone.holder, PAY, "INSERT INTO orders VALUES (9, 'z', 0)"), "rollback")
    reader.run("COMMIT")


def odd_statements_answer_as_without_the_proxy() -> None:
    reader = alone.connect()
    conditions = [
        "paid = 1",
        "id > 6",
        "id = 7 OR id = 8",
        "id = 3 + 4",
        "id NOT IN (8)",
        "NOT id = 8",
        "id IN (NULL, 8)",
    ]
    conditions += [
        "id = 'x'",
        "id = ''",
        "id = 1e99",
        "no = '😀'",
        "nope = 1 AND id = 8",
        "(id, no) = (8)",
        "no = 0xff",
    ]
    conditions += [f"no IN {tuple(map(str, range(600)))}", f"id IN {tuple(range(8, 3000))}"]
    texts = [f"SELECT paid FROM orders WHERE {condition}" for condition in conditions] + [
        "SELECT 1 FROM nope WHERE id = 1",
        "SELECT paid FROM seen WHERE id = 7",
        "WITH c AS (SELECT 7 id) SELECT * FROM c WHERE id = 7",
        "SELECT engine FROM information_schema.engines WHERE engine = 'InnoDB'",
        "SELECT SQL_CALC_FOUND_ROWS paid FROM orders WHERE no IN ('b', 'y', 'z') LIMIT 0",
        "SELECT FOUND_ROWS()",
        "SELECT 1 / paid FROM orders WHERE no = 'b'",
        "SHOW WARNINGS",
        "SELECT SQL_CALC_FOUND_ROWS 1 / a.paid FROM orders a JOIN orders b ON b.no = a.no WHERE a.id = 8 LIMIT 0",
        "SELECT FOUND_ROWS()",
        "SELECT 1 / a.paid FROM orders a JOIN seen b ON b.no = a.no JOIN orders c ON c.no = a.no WHERE a.id = 8",
        "SHOW WARNINGS",
        "SELECT id FROM scratch WHERE id = 7",
        "USE twin",
        "SELECT * FROM side WHERE s = 1",
        "USE alone",
    ]
    reader.run("SET treaty_xid = ''")
    for client in reader, alone.admin:
        client.run("CREATE TEMPORARY TABLE scratch (id int PRIMARY KEY)", "INSERT INTO scratch VALUES (7)")
    alone.begin(reader)
    for start in "SELECT 1", "START TRANSACTION READ ONLY":
        for text in start, *texts, "ROLLBACK":
            check_equal(text[:90], *((r.error, r.rows) for r in (reader.query(text), alone.admin.query(text))))
    holder = alone.begin(alone.holder, PAY)
    unpaid = reader.prepare("SELECT id FROM orders WHERE paid = ?")
    reader.run("BEGIN", "SET @treaty_reads = 'undecided'")
    opened = reader.execute(unpaid, 1, cursor=True)
    check("a read that opts out keeps its cursor", opened.status & CURSOR_EXISTS, opened)
    reader.run("ROLLBACK")
    check_equal("a read outside", reader.run("SET treaty_xid = ''", READ).rows, [("1",)])
    alone.end(holder, "rollback")


alone = Site("alone", Treatyd(sys.argv[2], w.folder + "/alone").start().ready())
alone.admin.run(
    "CREATE TABLE orders (id int PRIMARY KEY, no varchar(9) UNIQUE, paid int)",
    "INSERT INTO orders VALUES (7, 'a', 0), (8, 'b', 0)",
    "CREATE VIEW seen AS SELECT * FROM orders",
)
CASES = [
    one_local_transaction_can_opt_out,
    a_retry_never_meets_its_own_rollback,
    readers_take_no_lock,
    odd_statements_answer_as_without_the_proxy,
    the_wait_is_the_usual_one,
    readers_share_the_checks_of_a_table_and_see_its_new_key,
    each_spelling_of_a_key_finds_its_holder,
    a_timestamp_is_found_in_any_time_zone,
    a_column_may_have_the_name_of_a_clause,
    no_read_shows_the_state_between_two_branches,
    drawn_statements_answer_as_on_the_twin,
    reads_wait_for_seatas_clients_and_the_doctor_misses_none,
    a_restart_hides_no_rollback,
    a_new_leader_hides_no_rollback,
]
for case in select_cases(CASES, sys.argv[5:]):
    print(case.__name__, flush=True)
    case()
