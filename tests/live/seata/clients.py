#!/usr/bin/env python3
"""Services on Seata's published Java clients, with treatyd as their coordinator.

usage: clients.py SOURCE_DIR BUILD_DIR FOLDER [DATABASE [VERSION]]

Two of them move money on PostgreSQL, then on MariaDB (or on DATABASE alone, postgresql
or mariadb) in the modes AT, TCC and XA: commits, rollbacks, a locked row, a time-out,
one database under several URLs, a try that adds to its context, a confirm that fails, a
client without a heartbeat, and kill -9 of treatyd and of a service. In the end each row
is what it must be, and no undo record is left. XA branches are ended by hand, and a table
has a binary key. A service with libtreaty shares the database and its locks with them.
Then their application gets a key, and only who has it
comes in. With two coordinators on one store a service goes on with the second one when
the first is killed.
The clients (40 MB each) are fetched into FOLDER, unless they are there.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

source, build, folder = map(os.path.abspath, sys.argv[1:4])
only = sys.argv[4:]
treatyd = build + "/bin/treatyd"
agent = build + "/tests/live/seata_agent"
sys.path.append(os.path.join(source, "tests/live/script"))
from fixture import Treatyd, check_equal, free_port, select_cases, until  # noqa: E402

HERE = os.path.join(source, "tests/live/seata")
LIMIT_S = 300
until = partial(until, seconds=LIMIT_S)  # Java starts slowly
JOINED_S = 10  # then clients know of a new node, says docs/guides/seata.md
# The newest one, and the last one under its old name.
CLIENTS = [("org.apache.seata", "2.7.0", "2.0.20"), ("io.seata", "1.8.0", "1.7.36")]

# As Seata's own scripts make them.
UNDO_LOG = {
    "postgresql": """
CREATE TABLE undo_log (
  id SERIAL PRIMARY KEY, branch_id BIGINT NOT NULL, xid VARCHAR(128) NOT NULL,
  context VARCHAR(128) NOT NULL, rollback_info BYTEA NOT NULL,
  log_status INT NOT NULL, log_created TIMESTAMP(0) NOT NULL,
  log_modified TIMESTAMP(0) NOT NULL, UNIQUE (xid, branch_id));
""",
    "mariadb": """
CREATE TABLE undo_log (
  branch_id BIGINT NOT NULL, xid VARCHAR(128) NOT NULL,
  context VARCHAR(128) NOT NULL, rollback_info LONGBLOB NOT NULL,
  log_status INT NOT NULL, log_created DATETIME(6) NOT NULL,
  log_modified DATETIME(6) NOT NULL,
  UNIQUE KEY ux_undo_log (xid, branch_id)) ENGINE = InnoDB;
""",
}
TABLES = """
CREATE TABLE acc (id INT PRIMARY KEY, money INT);
CREATE TABLE names (name VARCHAR(20) PRIMARY KEY, money INT);
CREATE TABLE points (xid TEXT, what TEXT);
INSERT INTO acc VALUES (1, 100), (2, 100), (3, 100), (4, 100), (5, 100), (6, 100),
  (7, 100), (8, 100), (9, 100);
INSERT INTO names VALUES ('Bob', 100), ('Eve', 100);
"""


started: list[subprocess.Popen[str]] = []


def end_all() -> None:
    for process in started:
        process.kill()
        process.wait()


def read(path: str) -> str:
    with open(path, encoding="utf-8") as f:
        return f.read()


def fetch(group: str, version: str, slf4j: str, program: str = "Service") -> str:
    """The class path of that program and what it needs."""
    place = f"{folder}/{version}"
    jars, classes = place + "/jars", place + "/classes"
    wanted = read(HERE + "/pom.xml")
    if not os.path.exists(place + "/done") or read(place + "/done") != wanted:
        subprocess.run(
            [
                "mvn",
                "-q",
                "-B",
                "-f",
                HERE + "/pom.xml",
                "dependency:copy-dependencies",
                "-DincludeScope=runtime",
                "-DoutputDirectory=" + jars,
                "-Dseata.group=" + group,
                "-Dseata.version=" + version,
                "-Dslf4j.version=" + slf4j,
            ],
            check=True,
        )
        with open(place + "/done", "w", encoding="utf-8") as f:
            f.write(wanted)
    os.makedirs(classes, exist_ok=True)
    with open(f"{place}/{program}.java", "w", encoding="utf-8") as f:
        f.write(read(f"{HERE}/{program}.java").replace("org.apache.seata", group))
    subprocess.run(
        ["javac", "-nowarn", "-d", classes, "-cp", jars + "/*", f"{place}/{program}.java"],
        check=True,
        stderr=subprocess.DEVNULL,
    )
    return f"{classes}:{jars}/*"


class Coordinator(Treatyd):
    def __init__(self, place: str, jdbc: str, *options: str) -> None:
        self.place, self.seata = place, free_port()
        super().__init__(
            treatyd,
            place + "/data",
            "--log-level=warn",
            f"--seata-listen=tcp://127.0.0.1:{self.seata}",
            f"--seata-databases={jdbc}=shared",
            *options,
            logs=False,
        )
        os.makedirs(place + "/conf")
        self.configure("file", self)
        self.start()

    def configure(self, registry: str, *nodes: "Coordinator") -> None:
        """What its services read."""
        http = ",".join(f"127.0.0.1:{n.http}" for n in nodes)
        seata = ";".join(f"127.0.0.1:{n.seata}" for n in nodes)
        with open(self.place + "/conf/registry.conf", "w", encoding="ascii") as f:
            f.write(
                f'registry {{ type = "{registry}"\n'
                f'  raft {{ serverAddr = "{http}" }} }}\n'
                'config { type = "file"\n  file { name = "file.conf" } }\n'
            )
        with open(self.place + "/conf/file.conf", "w", encoding="ascii") as f:
            f.write(f'service {{\n  vgroupMapping.group = "default"\n  default.grouplist = "{seata}"\n}}\n')

    def start(self) -> None:
        address = Path(self.data, "address")
        address.unlink(missing_ok=True)
        started.append(super().start().process)
        until("treatyd is up", address.exists)


class Database:
    def __init__(self, kind: str, dsn: str, name: str) -> None:
        place = urlsplit(dsn)
        self.kind = kind
        self.dsn = dsn
        self.ask("CREATE DATABASE " + name)
        self.dsn = place._replace(path="/" + name).geturl()
        driver = "mysql" if kind == "mariadb" else kind
        self.resource = f"jdbc:{driver}://127.0.0.1:{place.port}/{name}"
        self.jdbc = f"{self.resource}?user={place.username}"
        if place.password:
            self.jdbc += "&password=" + place.password
        self.ask(UNDO_LOG[kind] + TABLES)

    def ask(self, sql: str) -> str:
        place = urlsplit(self.dsn)
        command = ["psql", "-qAt", self.dsn, "-c", sql]
        if self.kind == "mariadb":
            command = [
                "mariadb",
                "-N",
                "-B",
                "--default-character-set=utf8mb4",
                f"-h{place.hostname}",
                f"-P{place.port}",
                f"-u{place.username}",
                f"-p{place.password}",
                place.path[1:],
                "-e",
                sql,
            ]
        done = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
        return done.stdout.strip()

    def money(self, account: int) -> int:
        return int(self.ask(f"SELECT money FROM acc WHERE id = {account}"))

    def all(self) -> str:
        return self.ask("SELECT * FROM acc ORDER BY id") + self.ask("SELECT * FROM names ORDER BY name")

    def points(self, xid: str) -> str:
        return self.ask(f"SELECT what FROM points WHERE xid = '{xid}'")


class Service:
    """A process that does what it is told."""

    def __init__(self, *command: str) -> None:
        self.process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            bufsize=1,
        )
        started.append(self.process)
        self.ready = self.hear() == "ready"

    def hear(self) -> str:
        assert self.process.stdout
        for line in self.process.stdout:
            if line.startswith("> "):
                return line[2:].rstrip()
        return "gone"

    def send(self, command: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(command + "\n")

    def say(self, command: str) -> str:
        self.send(command)
        return self.hear()

    def answer(self, command: str = "") -> str:
        said = self.hear()
        if not said.startswith("ok"):
            sys.exit(f"{command}: {said}")
        return said[3:]

    def do(self, command: str) -> str:
        self.send(command)
        return self.answer(command)

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()


def shop(classes: str, tc: Coordinator, db: Database, *options: str) -> Service:
    """One of the application "shop", on Seata's client."""
    return Service(
        "java",
        "-Xmx256m",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
        *options,
        "-cp",
        f"{classes}:{tc.place}/conf",
        "Service",
        "shop",
        db.jdbc,
    )


def add(money: int, account: int) -> str:
    return f"UPDATE acc SET money = money + {money} WHERE id = {account}"


def warmed(service: Service) -> Service:
    """Its next statements take no seconds, as the first ones of a process do."""
    service.do("begin 600000")
    service.do("at " + add(1, 9))
    service.do("rollback")
    return service


def plain_ways(a: Service, db: Database) -> None:
    a.do("begin 60000")
    a.do("at " + add(-10, 1))
    a.do("at " + add(10, 2) + " ;; " + add(5, 2))
    check_equal("AT", a.do("commit"), "Committed")
    check_equal("AT", (db.money(1), db.money(2)), (90, 115))

    a.do("begin 60000")
    a.do("at " + add(-10, 1) + " ;; " + add(-1, 1))
    a.do("at INSERT INTO acc VALUES (50, 1)")
    a.do("at DELETE FROM acc WHERE id = 2")
    check_equal("AT", a.do("rollback"), "Rollbacked")
    check_equal("AT", (db.money(1), db.money(2)), (90, 115))
    check_equal("AT", db.ask("SELECT count(*) FROM acc"), "9")

    for end, what, status in (("commit", "confirm", "Committed"), ("rollback", "cancel", "Rollbacked")):
        xid = a.do("begin 60000")
        a.do("try")
        a.do("xa " + add(1, 3))
        check_equal("TCC and XA", a.do(end), status)
        check_equal("TCC", db.points(xid), what)
        check_equal("XA", db.money(3), 101)


def other_service(a: Service, b: Service, db: Database) -> None:
    """Takes part, and meets a locked row."""
    xid = a.do("begin 60000")
    b.do("join " + xid)
    a.do("at " + add(-20, 1))
    b.do("at " + add(20, 4))
    b.do("leave")
    b.do("begin 60000")
    said = b.say("at " + add(1, 1))
    if "lock" not in said.lower():
        sys.exit("a locked row: " + said)
    check_equal("a locked row", b.do("rollback"), "Rollbacked")
    check_equal("two services", a.do("rollback"), "Rollbacked")
    check_equal("two services", (db.money(1), db.money(4)), (90, 100))


def too_slow(a: Service, db: Database) -> None:
    a.do("begin 5000")
    a.do("at " + add(-50, 1))
    until("a time-out", lambda: db.money(1) == 90)
    check_equal("a time-out", a.do("commit"), "TimeoutRollbacked")


def service_dies(a: Service, db: Database, start: Callable[[], Service]) -> None:
    """Another process of its application undoes what it did."""
    victim = warmed(start())
    victim.do("begin 8000")
    victim.do("at " + add(-50, 1))
    check_equal("before the kill", db.money(1), 40)
    victim.kill()
    until("what a dead service did is undone", lambda: db.money(1) == 90)
    a.do("begin 60000")
    a.do("at " + add(-1, 1))
    check_equal("after the kill", a.do("commit"), "Committed")


def coordinator_dies(a: Service, tc: Coordinator, db: Database) -> None:
    for end, status, money in (("commit", "Committed", 79), ("rollback", "Rollbacked", 79)):
        a.do("begin 600000")
        a.do("at " + add(-10, 1))
        tc.kill()
        tc.start()
        # A client connects again for the next request of a branch.
        a.do("at " + add(10, 5))
        check_equal("after a crash", a.do(end), status)
        check_equal("after a crash", db.money(1), money)


def two_urls(a: Service, db: Database) -> None:
    """Two resources that are one database: the undos must not overtake each other."""
    for account in range(60, 70):
        a.do("begin 60000")
        a.do("use " + db.jdbc.replace("127.0.0.1", "localhost"))
        a.do(f"at INSERT INTO acc VALUES ({account}, 1)")
        a.do("use " + db.jdbc)
        a.do(f"at DELETE FROM acc WHERE id = {account}")
        check_equal("two URLs", a.do("rollback"), "Rollbacked")
    check_equal("two URLs", db.ask("SELECT count(*) FROM acc WHERE id >= 60"), "0")


def failover_url(a: Service, tc: Coordinator, db: Database) -> None:
    """After a reconnect, the URL's comma is one of many in the list of resources."""
    host = urlsplit(db.dsn).netloc.rpartition("@")[2]
    before = db.all()
    for crash in False, True:
        a.do("begin 600000")
        a.do("use " + db.jdbc.replace(host, f"{host},{host}"))
        a.do("at " + add(-1, 1))
        if crash:
            tc.kill()
            tc.start()
        a.do("use " + db.jdbc)
        a.do("at " + add(1, 2))
        check_equal("a failover URL", a.do("rollback"), "Rollbacked")
        check_equal("a failover URL", db.all(), before)


def added_context(a: Service, tc: Coordinator, db: Database) -> None:
    for end, what in ("commit", "confirm"), ("rollback", "cancel"):
        for crash in False, True:
            xid = a.do("begin 600000")
            a.do("try 12F")
            if crash:
                tc.kill()
                tc.start()
                a.do("at " + add(1, 9))  # reconnects
            a.do(end)
            check_equal("an added context", db.points(xid), what + " 12F")


def failing_confirm(a: Service, db: Database) -> None:
    """The caller does not wait for the retries; it could wait for 15 seconds."""
    xid = a.do(f"begin {2**31 - 1}")
    a.do("try")
    a.do("failing yes")
    asked = time.monotonic()
    check_equal("a failing confirm", a.do("commit"), "CommitRetrying")
    check_equal("answered early", time.monotonic() - asked < 10, True)
    a.do("failing no")
    until("the confirm is retried", lambda: db.points(xid) == "confirm")


def no_heartbeat(classes: str, tc: Coordinator, db: Database) -> None:
    def connections() -> list[str]:
        agents = json.loads(tc.cli("agent", "list", "--json"))["agents"]
        return sorted(agent["address"] for agent in agents)

    until("other services are gone", lambda: not connections())
    a = shop(classes, tc, db, "-Dtransport.heartbeat=false")
    money = db.money(1)
    a.do("begin 600000")
    a.do("at " + add(-1, 1))
    before = connections()
    time.sleep(20)  # a client with a heartbeat may be silent for 15 seconds
    check_equal("without a heartbeat", connections(), before)
    check_equal("without a heartbeat", a.do("rollback"), "Rollbacked")
    check_equal("without a heartbeat", db.money(1), money)
    a.kill()


def ended_by_hand(a: Service, tc: Coordinator, db: Database, start: Callable[[], Service]) -> None:
    """Two prepared XA branches lose their service, and are ended against their decisions."""

    def prepared() -> set[str]:
        if db.kind == "postgresql":
            return set(db.ask("SELECT quote_literal(gid) FROM pg_prepared_xacts").splitlines())
        rows = [line.split("\t") for line in db.ask("XA RECOVER").splitlines()]
        return {f"'{data[: int(n)]}', '{data[int(n) :]}', {form}" for form, n, _, data in rows}

    def end_in_database(verb: str, gid: str) -> bool:
        try:
            db.ask(f"{verb} PREPARED {gid}" if db.kind == "postgresql" else f"XA {verb} {gid}")
        except subprocess.CalledProcessError:  # MariaDB has not yet closed its session
            return False
        return True

    before, xids, gids = (db.money(4), db.money(5)), [], []
    for account in 4, 5:
        known = prepared()
        xids.append(a.do("begin 60000"))
        a.do("xa " + add(1, account))
        a.do("leave")
        gids += prepared() - known
    a.kill()
    until("no service is left", lambda: not tc.api("agents")["agents"])
    for xid, decision, verb, gid in zip(xids, ("commit", "rollback"), ("ROLLBACK", "COMMIT"), gids, strict=True):
        tc.cli("tx", decision, xid, "--reason", "test", "--yes")
        until("it is ended by hand", partial(end_in_database, verb, gid))
    tc.kill()
    tc.start()
    successor = start()
    check_equal("ended by hand", (db.money(4), db.money(5)), (before[0], before[1] + 1))

    def shown(xid: str) -> Any:
        return tc.api("transactions/" + xid)

    def rollback_has_ended() -> bool:
        tc.request(f"/api/v1/transactions/{xids[1]}/retry", {"reason": "skip the backoff"})
        time.sleep(2)
        return bool(shown(xids[1])["finished"])

    until("the missing branch's grace period is over", rollback_has_ended)
    tc.request(f"/api/v1/transactions/{xids[0]}/retry", {"reason": "skip the backoff"})
    time.sleep(3)
    commit, rollback = map(shown, xids)
    check_equal(
        "ended by hand",
        [(tx["status"], tx["ended"]) for tx in (commit, rollback)],
        [("CommitRetrying", None), ("Rollbacked", "given_up")],
    )
    check_equal("the reason", rollback["unconfirmed"][0]["why"].split(":")[0], "presumed rolled back")
    check_equal("the advice", "tx give-up" in tc.cli("tx", "show", xids[0]), True)
    tc.cli("tx", "give-up", xids[0], "--reason", "checked", "--yes")
    successor.kill()


def binary_key(classes: str, db: Database) -> None:
    """JPA's UUID on MySQL. Clients before 2.6.0 send the hash of a byte array as its lock key."""
    kind, key, other = (
        ("BYTEA", "'\\x0a0b'", "'\\x0c0d'") if db.kind == "postgresql" else ("BINARY(2)", "x'0a0b'", "x'0c0d'")
    )
    db.ask(f"CREATE TABLE coupon (id {kind} PRIMARY KEY, uses INT); INSERT INTO coupon VALUES ({key}, 0), ({other}, 7)")
    use = "at UPDATE coupon SET uses = uses + 1 WHERE uses < 7"
    with tempfile.TemporaryDirectory(prefix="treaty-seata-") as place:
        tc = Coordinator(place, "jdbc:mysql://another/database")
        a, b = shop(classes, tc, db), shop(classes, tc, db)
        for service in a, b:
            service.do("begin 600000")
        a.do(use)
        check_equal("a second writer of the row", b.say(use).startswith("ok"), False)
        for service in a, b:
            service.do("commit")
        time.sleep(3)  # two scans
        check_equal("incidents", tc.api("incidents")["incidents"], [])
        before = db.ask("SELECT uses FROM coupon ORDER BY id")
        xid = a.do("begin 600000")
        a.do(use)
        a.say("rollback")
        tx = tc.api("transactions/" + xid)
        check_equal("the cause", "binary primary key of table coupon" in tx["last_error"], True)
        branch = tx["branches"][0]["id"]
        tc.cli("tx", "resolve", xid, branch, "--use-undo", "--undo", db.dsn, "--reason", "binary key", "--yes")
        until("the repair", lambda: tc.status(xid) == "Rollbacked")
        check_equal("the repair", db.ask("SELECT uses FROM coupon ORDER BY id"), before)
        for process in a, b, tc:
            process.kill()


def exclude(one: Service, its: str, other: Service, others: str) -> None:
    """The second one must not write the row of the first."""
    one.do("begin 60000")
    one.do("at " + its)
    other.do("begin 60000")
    said = other.say("at " + others)
    if "lock" not in said.lower() and "is held by" not in said:
        sys.exit(f"{others} beside {its}: {said}")
    other.do("rollback")
    one.do("rollback")


def written(tc: Coordinator, db: Database, xid: str) -> list[list[str]]:
    """What undo records say of it: each row's table, key and money."""
    said = tc.cli("tx", "show", xid, "--json", "--undo", db.dsn)
    return [
        [row["table"].rpartition(".")[2], row["key"]["id"], column["before"], column["after"]]
        for record in json.loads(said)["undo"]
        for row in record["rows"]
        for column in row["columns"]
    ]


def beside_ours(a: Service, tc: Coordinator, db: Database, start: Callable[[], Service]) -> None:
    """A service with libtreaty: one transaction, and one lock for a row."""

    def start_ours() -> Service:
        return Service(agent, f"tcp://127.0.0.1:{tc.agents}", db.dsn, "shared")

    c = start_ours()
    for end in "commit", "rollback":
        before = db.money(7), db.money(8)
        xid = a.do("begin 60000")
        c.do("join " + xid)
        a.do("at " + add(-1, 7))
        c.do("at " + add(1, 8))
        c.do("leave")
        check_equal(
            "records",
            written(tc, db, xid),
            [["acc", "7", str(before[0]), str(before[0] - 1)], ["acc", "8", str(before[1]), str(before[1] + 1)]],
        )
        a.do(end)
        moved = int(end == "commit")
        check_equal("together", (db.money(7), db.money(8)), (before[0] - moved, before[1] + moved))
    bob = "UPDATE names SET money = 1 WHERE name = 'Bob'"
    same = bob
    if db.kind == "mariadb":  # for which it is the same
        same = bob.replace("Bob", "bob ")
    for one, other in ((a, c), (c, a)):
        exclude(one, add(1, 7), other, add(1, 7))
        exclude(one, bob, other, same)
        one.do("begin 60000")
        one.do("at " + add(1, 7))
        other.do("begin 60000")
        other.do("at " + add(1, 8))
        check_equal("other rows", other.do("rollback"), "Rollbacked" if other is a else "")
        one.do("rollback")

    # One of them is killed, and others of its kind undo what it did.
    before_all = db.all()
    for dies in "ours", "Seata's":
        victim = warmed(start())
        xid = victim.do("begin 8000")
        c.do("join " + xid)
        victim.do("at " + add(-9, 7))
        c.do("at " + add(9, 8))
        c.do("at " + bob)
        if dies == "ours":
            c.kill()
            c = start_ours()
        else:
            c.do("leave")
        victim.kill()
        until(f"all is undone when {dies} died", lambda: db.all() == before_all)
    until(
        "no undo record of ours is left",
        lambda: db.ask("SELECT count(*) FROM treaty_undo_log WHERE log_status = 0") == "0",
    )
    c.kill()


def next_leader(classes: str, dsn: str, db: Database, registry: str) -> None:
    """Two nodes of a group, and a service that is told of both; or, if it can ask
    who they are, that was there before the second one."""
    schema = registry + db.dsn.rpartition("/")[2]
    with tempfile.TemporaryDirectory(prefix="treaty-seata-") as place:

        def node(name: str) -> Coordinator:
            return Coordinator(
                f"{place}/{name}",
                db.resource,
                "--node=" + name,
                f"--store={dsn}?schema={schema}",
                "--lease=2s",
                "--coordinator=group:1",
            )

        nodes = [node(name) for name in ("a" if registry == "raft" else "ab")]
        nodes[0].configure(registry, *nodes)
        a = shop(classes, nodes[0], db)
        if registry == "raft":
            nodes.append(node("b"))
            time.sleep(JOINED_S)
        before = db.money(1), db.money(2)
        for end, status in (("commit", "Committed"), ("rollback", "Rollbacked")):
            a.do("begin 600000")
            a.do("at " + add(-1, 1))
            if end == "commit":
                nodes[0].kill()
                killed = time.monotonic()
            until("another one leads", lambda: a.say("at " + add(1, 2)).startswith("ok"))
            if end == "commit":
                print(f"registry {registry}: a pause of {time.monotonic() - killed:.1f} s", flush=True)
            check_equal("the next leader", a.do(end), status)
            check_equal("the next leader", (db.money(1), db.money(2)), (before[0] - 1, before[1] + 1))
        a.kill()
        nodes[1].kill()


def with_key(classes: str, tc: Coordinator, db: Database) -> None:
    said = tc.cli("key", "create", "shop", "--yes")
    key = dict(line.split(" = ") for line in said.splitlines() if " = " in line)
    a = shop(classes, tc, db, "-Dseata.accesskey=" + key["key_id"], "-Dseata.secretkey=" + key["secret"])
    a.do("begin 60000")
    a.do("at " + add(1, 6))
    check_equal("with a key", a.do("commit"), "Committed")
    # Some clients end at once when they are refused, others when they begin.
    b = shop(classes, tc, db)
    if b.ready and b.say("begin 60000").startswith("ok"):
        sys.exit("a service without its application's key came in")


def play(client: tuple[str, str, str], kind: str, dsn: str) -> None:
    classes = fetch(*client)
    with tempfile.TemporaryDirectory(prefix="treaty-seata-") as place:
        db = Database(kind, dsn, "seata_" + client[1].replace(".", "_"))
        tc = Coordinator(place, db.resource)

        def start() -> Service:
            return shop(classes, tc, db)

        a, b = start(), start()
        plain_ways(a, db)
        other_service(a, b, db)
        too_slow(a, db)
        service_dies(a, db, start)
        coordinator_dies(a, tc, db)
        two_urls(a, db)
        failover_url(a, tc, db)
        added_context(a, tc, db)
        failing_confirm(a, db)
        beside_ours(a, tc, db, start)
        until("no undo record is left", lambda: db.ask("SELECT count(*) FROM undo_log") == "0")
        b.kill()
        ended_by_hand(a, tc, db, start)
        binary_key(classes, db)
        no_heartbeat(classes, tc, db)
        with_key(classes, tc, db)
        if kind == "postgresql":
            next_leader(classes, dsn, db, "file")
        if kind == "postgresql" and not client[1].startswith("1."):
            next_leader(classes, dsn, db, "raft")
        end_all()
    print(f"seata-all {client[1]} works on {kind}", flush=True)


def with_servers(play: Callable[[tuple[str, str, str], str, str], None], *kinds: str) -> None:
    """For each client and these databases, with the kind and the address."""
    runs = [f"{kind} {client[1]}" for client in CLIENTS for kind in kinds]
    chosen = select_cases(runs, [" ".join(only)] if only else [])
    with tempfile.TemporaryDirectory(prefix="treaty-seata-db-") as place:
        os.chmod(place, 0o755)
        with subprocess.Popen(
            [source + "/scripts/servers", "run", place + "/db", str(os.getpid())], stdout=subprocess.PIPE, text=True
        ) as servers:
            assert servers.stdout
            try:
                lines = list(iter(servers.stdout.readline, "ready\n"))
                for client in CLIENTS:
                    for kind, dsn in map(str.split, lines):
                        if f"{kind} {client[1]}" in chosen:
                            play(client, kind, dsn)
            finally:
                end_all()
                servers.terminate()


if __name__ == "__main__":
    with_servers(play, *UNDO_LOG)
