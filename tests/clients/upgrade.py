#!/usr/bin/env python3
"""Upgrades a deployment of the last release to this build, one process at a time, while money moves.

usage: upgrade.py BUILD_DIR [SCENARIO…]

  single    one coordinator on a local store; it is upgraded first, as the manual advises
  cluster   two nodes on PostgreSQL; one site is upgraded before them, and each version
            takes over from the other

Each of two sites has an agent for PostgreSQL under capture, a proxy for MariaDB, and a service in each language,
all set up as that release's guides do. The services' source is always that of the release: only their package changes.
Transfers cross the sites and compete for a few accounts. The tables must agree with what the services answered.

Capture's functions are upgraded between the two sites, while rows are undecided. With CAPTURE_NATIVE=yes the
database has the extension, whose file is replaced before that install in `single`, and after it in `cluster`.
"""

import collections
import http.client
import json
import os
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "live/script"))
from cases import FAIL, block, insert, sql, unique  # noqa: E402
from direct_world import Direct  # noqa: E402
from fixture import Process, Treatyd, check, check_equal, fetch, free_port, output, until  # noqa: E402
from receipt_world import exchange  # noqa: E402
from released import export, upgrade_packages  # noqa: E402
from releases import LAST_COMMIT  # noqa: E402
from world import NATIVE, ROOT, World, native_library  # noqa: E402

SERVICES = {"python": "service-wsgi", "go": "service", "typescript": "service"}
DATABASES = ("postgresql", "mysql")
ACCOUNTS = [f"account{n}" for n in range(8)]
CLIENTS = 4
# A release's test service ignores the status, and fails only because the body is not JSON.
BAD_GATEWAY = 502, {}, b"failed"
# The effects that each kind of work may leave, by its outcome.
EFFECTS = {
    "transfer": {True: [["action", "confirm", "mysql", "postgresql", "try"]], False: [[], ["cancel", "try"]]},
    "saga": {True: [["action", "action"]], False: [[], ["action", "compensate"]]},
    "message": {True: [["action", "sent"]], False: [[]]},
    "open": {True: [["mysql", "postgresql"]], False: [[]]},
}


class Version:
    def __init__(self, build, tree):
        self.treatyd, self.proxy, self.treaty = (
            f"{build}/bin/{name}" for name in ("treatyd", "treaty-proxy", "treaty")
        )
        self.services = {}
        for language, program in SERVICES.items():
            out = f"{tree}/build/clients/{language}"
            os.makedirs(out, exist_ok=True)
            output(f"{tree}/tests/clients/{language}/build", out, timeout=3600)
            self.services[language] = f"{out}/{program}"


def build_versions(build):
    targets = ["treatyd", "treaty-proxy", "treaty_cli", *["capture/native/all"] * NATIVE]
    old = output(ROOT + "/tests/abi/release", *targets, timeout=3600)
    released, upgraded = (export(Path(ROOT, "build", name)) for name in ("upgrade-from", "upgrade"))
    return Version(old + "/build/dev", released), Version(build, upgrade_packages(upgraded))


def restart(process, program, port):
    process.stop()
    process.argv[0] = program
    process.start().listening(port)


class Service:
    def __init__(self, language):
        self.language, self.port = language, free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def start(self, program, log, env):
        self.process = Process([program], log, env | {"PORT": str(self.port)}).start().listening(self.port)
        info = fetch(self.url + "/info")[1]
        self.hooks = {db: hook for hook, db in reversed(info["hooks"].items())}

    def run(self, *steps, xid=None):
        """The results and the error's kind. Without a response the kind is unknown."""
        try:
            status, answer = fetch(self.url + "/run", {"steps": steps, "client": {}}, {"TX-XID": xid} if xid else {})
        except OSError, http.client.HTTPException:
            return [], "unknown"
        if answer == "":  # the service was stopped between the headers and the body
            return [], "unknown"
        check("the service runs the steps", status == 200, answer)
        return answer["results"], (answer["error"] or {}).get("kind")

    def supervise(self):
        """node-postgres ends a program that has no error listener when its connection closes."""
        if not self.process.runs():
            check(
                "a service exits only for that reason",
                "Unhandled 'error' event" in self.process.log_text(),
                self.process.tail(),
            )
            self.process.start().listening(self.port)

    def book(self, db, work):
        amount = work.amount if db == "mysql" else -work.amount
        return sql(
            self.hooks[db],
            "commit",
            insert(work.note),
            f"UPDATE items SET n = n + {amount} WHERE id = '{work.account}'",
        )


class Site:
    def __init__(self, name):
        self.name, self.ports, self.proxies = name, {db: free_port() for db in DATABASES}, {}
        self.services = [Service(language) for language in SERVICES]

    def start(self, world, version, nodes):
        env = world.service_env() | {"TREATY_COORDINATOR_URL": ",".join(node.url for node in nodes)}
        for db, port in self.ports.items():
            if db == "postgresql":
                url, role = world.url("agent"), ["--agent", f"--metrics-listen=127.0.0.1:{port}"]
            else:
                url, role = world.urls[db], [f"--listen={db}://127.0.0.1:{port}"]
                env["MYSQL_PROXY_URL"] = url.replace(f":{urlsplit(url).port}/", f":{port}/")
            self.proxies[db] = (
                Process(
                    [
                        version.proxy,
                        *role,
                        f"--database={url}",
                        f"--application=bank-{db}",
                        "--coordinator=" + ",".join(node.address for node in nodes),
                    ],
                    f"{world.folder}/{self.name}-{db}.log",
                )
                .start()
                .listening(port)
            )
        for service in self.services:
            service.start(version.services[service.language], f"{world.folder}/{self.name}-{service.language}.log", env)

    def upgrade_proxies(self, version):
        for db, proxy in self.proxies.items():
            restart(proxy, version.proxy, self.ports[db])
            yield f"{self.name}: proxy or agent for {db}"

    def upgrade_packages(self, version):
        for service in self.services:
            restart(service.process, version.services[service.language], service.port)
            yield f"{self.name}: package for {service.language}"


@dataclass
class Work:
    kind: str
    note: str
    account: str = ""
    amount: int = 0
    xid: str | None = None
    committed: bool | None = None  # as the service answered; None if it could not tell


class Load:
    def __init__(self, world, sites):
        self.world, self.sites, self.ledger = world, sites, []
        self.commits, self.stopping = collections.Counter(), threading.Event()
        self.forwarder = world.peer.on(self.forward)
        self.credits, self.receipts = {}, collections.Counter()
        pool = ThreadPoolExecutor(CLIENTS)
        self.clients = [pool.submit(self.run) for _ in range(CLIENTS)]

    def forward(self, request):
        """/run answers 200 for failed steps too, so this turns them into an error for the caller."""
        callee, step = self.credits.pop(urlsplit(request.path).query, (None, None))
        if not callee:
            return BAD_GATEWAY
        body = json.dumps({"steps": [step], "client": {}}).encode()
        try:
            status, headers, body = exchange(callee.url + "/run", body, request.headers)
        except OSError, http.client.HTTPException:
            return BAD_GATEWAY
        if not body.strip():
            return BAD_GATEWAY
        self.receipts[callee] += "tx-receipt" in headers
        return (200, headers, body) if status == 200 and not json.loads(body)["error"] else BAD_GATEWAY

    def step_for(self, work, caller, callee, fails):
        db, other = random.sample(DATABASES, 2)
        participant, data = f"{callee.url}/participant/{other}", {"note": work.note}
        ending = [FAIL] if fails else []
        if work.kind == "message":
            return {
                "do": "message",
                "db": db,
                "name": "message",
                "note": work.note,
                "steps": ending,
                "timeout_ms": 5000,
                "check": f"{caller.url}/check/{db}",
                "deliveries": [{"to": participant, "data": data}],
            }
        if work.kind == "saga":
            steps = [{"name": name, "action": participant, "compensation": participant} for name in ("one", "two")]
            steps[1]["input"] = data | {"refuse": ["action"] if fails else []}
            return {
                "do": "saga",
                "wait_ms": 5000,
                "input": data,
                "definition": {"name": "saga", "strict": True, "steps": steps},
            }
        work.account, work.amount = random.choice(ACCOUNTS), random.randint(1, 1000)
        self.credits[work.note] = callee, callee.book("mysql", work)
        return block(
            caller.book("postgresql", work),
            {"do": "call", "url": f"{self.forwarder}?{work.note}", "body": {}},
            {"do": "tcc", "url": participant, "data": data},
            {"do": "send", "delivery": {"to": participant, "data": data}},
            *ending,
            timeout_ms=10000,
        )

    def run(self):
        while not self.stopping.is_set():
            caller, callee = (random.choice(site.services) for site in random.sample(self.sites, 2))
            work = Work(random.choice(["transfer"] * 3 + ["saga", "message"]), unique())
            results, error = caller.run(self.step_for(work, caller, callee, fails=random.randrange(4) == 0))
            if work.kind == "saga" and results:
                work.xid = results[0]["xid"]
                work.committed = {"Committed": True, "Rollbacked": False}.get(results[0]["status"])
            else:
                work.xid = results[0] if results else None
                work.committed = None if error == "unknown" else not error
            self.ledger.append(work)
            self.commits[caller, work.kind] += bool(work.committed)
            if error not in (None, "application"):
                time.sleep(0.1)

    def every_service_commits(self):
        def has_committed():
            for client in self.clients:
                if client.done():
                    client.result()
            for service in services:
                service.supervise()
            return all(self.commits[service, kind] for service in services for kind in ("transfer", "saga", "message"))

        services = [service for site in self.sites for service in site.services]
        self.commits.clear()
        until("every service commits every kind of work", has_committed)


class Deployment:
    def __init__(self, world, scenario, old):
        self.world, self.sites = world, [Site("east"), Site("west")]
        targets = " ".join(service.url + "/" for site in self.sites for service in site.services)
        # Steps are retried without limit, so only a refusal may compensate a saga.
        flags = [
            "--retry-first=50ms",
            "--retry-max=1s",
            "--saga-attempts=0",
            "--coordinator=bank:1",
            "--http-targets=" + targets,
            "--receipt-targets=" + targets,
        ]
        if scenario == "cluster":
            world.sql["postgresql"]("CREATE DATABASE store")
            flags.append("--store=" + world.urls["postgresql"].rsplit("/", 1)[0] + "/store")
            self.nodes = [Treatyd(old.treatyd, f"{world.folder}/{name}", f"--node={name}", *flags) for name in "ab"]
        else:
            self.nodes = [Treatyd(old.treatyd, world.folder + "/single", *flags)]
        token = self.nodes[0].start().ready().api("tokens", {"label": "bank", "scopes": ["service"]})["token"]
        Path(world.folder, "token").write_text(token)
        for standby in self.nodes[1:]:
            standby.start().listening(standby.http)
        for account in ACCOUNTS:
            self.on_both(insert(account))
        self.library = native_library(old.treaty) if NATIVE else None
        native = [f"--native-library={self.library}"] * NATIVE
        self.install_capture(old, "--service-role=shop", "--grant=agent", *native)
        self.check_extension()
        for site in self.sites:
            site.start(world, old, self.nodes)

    def install_capture(self, version, *options):
        return output(version.treaty, "at", "install", self.world.url("treaty"), *options)

    def check_extension(self):
        is_native = output("psql", "-XAt", self.world.url("treaty"), "-cSELECT treaty_at.is_native()")
        check_equal("whether the extension serves a new session", is_native.strip() == "t", NATIVE)

    def replace_library(self, new):
        if NATIVE:
            os.replace(native_library(new.treaty), self.library)
            yield "the extension's file"

    def on_both(self, statement):
        return [row for db in DATABASES for row in self.world.sql[db](statement)]

    def leader(self):
        return until("a node leads", lambda: next((node for node in self.nodes if node.leads()), None))

    def move_leadership(self, node):
        output(
            self.world.build + "/bin/treaty", f"--data-dir={self.leader().data}", "group", "move", Path(node.data).name
        )
        node.ready()

    def upgrade(self, new, load):
        """Yields after each step."""
        east, west = self.sites
        first, last = self.nodes[0], self.nodes[-1]
        if first is last:
            restart(first, new.treatyd, first.http)
            yield "coordinator"
        yield from east.upgrade_proxies(new)
        yield from east.upgrade_packages(new)
        if first is last:
            yield from self.replace_library(new)
        check("rows are undecided", self.captured_rows())
        said = self.install_capture(new)
        # A release's functions keep their version until the first change after it.
        has_changed = output("git", "-C", ROOT, "diff", "--stat", LAST_COMMIT, "--", "capture/*.sql")
        check("the install upgrades the functions", "upgraded from version" in said or not has_changed, said)
        yield "capture's functions"
        if first is not last:
            yield from self.replace_library(new)
            restart(last, new.treatyd, last.http)
            yield "standby"
            self.move_leadership(last)
            yield "the new node leads"
            last.kill()
            first.ready()
            last.start().listening(last.http)
            yield "the old node leads after a crash"
            restart(first, new.treatyd, first.http)
            yield "old leader"
        self.check_extension()
        yield from west.upgrade_packages(new)
        yield from west.upgrade_proxies(new)
        check("every callee has given a receipt", all(load.receipts[s] for s in east.services + west.services))

    def captured_rows(self):
        return self.world.sql["postgresql"]("SELECT xid FROM treaty_at.change")

    def open_transactions(self):
        """For each site, one that will commit and one that will roll back."""
        opened = []
        for site in self.sites:
            for commits in True, False:
                xid = self.leader().api("transactions", {"name": "open", "timeout_ms": 600000})["xid"]
                work = Work("open", unique(), xid=xid, committed=commits)
                service = site.services[0]
                steps = [sql(service.hooks[db], "auto", insert(work.note)) for db in DATABASES]
                check_equal("a branch is written", service.run(*steps, xid=xid)[1], None)
                opened.append(work)
        return opened

    def decide(self, opened):
        for work in opened:
            self.leader().api(f"transactions/{work.xid}/{'commit' if work.committed else 'rollback'}", {})

    def audit(self, ledger):
        tc = self.leader()
        until("every transaction ends", lambda: tc.api("transactions?limit=1")["transactions"] == [])
        until(
            "no undo record is left",
            lambda: not self.world.sql["mysql"]("SELECT xid FROM undo_log WHERE log_status = 0"),
        )
        until("no captured row is left", lambda: not self.captured_rows())
        effects, moved = collections.defaultdict(list), dict.fromkeys(ACCOUNTS, 0)
        for db in DATABASES:
            for note, effect in self.world.sql[db](
                f"SELECT note, op FROM effects UNION ALL SELECT id, '{db}' FROM items"
            ):
                effects[note].append(effect)
        for work in ledger:
            found = sorted(effects[work.note])
            done = found in EFFECTS[work.kind][True]
            check("the work is whole or absent", done or found in EFFECTS[work.kind][False], work, found)
            check("the service's answer is true", work.committed in (None, done), work, found)
            if work.xid:
                status, text = tc.request("/api/v1/transactions/" + work.xid)
                # A restart forgets a transaction that has no branch.
                committed = status == 200 and tc.status(work.xid) == "Committed"
                check("the coordinator's answer is true", committed == done, work, found, text)
            if done and work.account:
                moved[work.account] += work.amount
        for account, amount in moved.items():
            check_equal(
                "the balances of " + account,
                self.on_both(f"SELECT n FROM items WHERE id = '{account}'"),
                [(str(-amount),), (str(amount),)],
            )


def play(world, scenario, old, new):
    deployment = Deployment(world, scenario, old)
    load = Load(world, deployment.sites)
    try:
        load.every_service_commits()
        opened = deployment.open_transactions()
        for step in deployment.upgrade(new, load):
            print(f"{scenario}: {step}", flush=True)
            load.every_service_commits()
            deployment.decide(opened)
            load.ledger.extend(opened)
            opened = deployment.open_transactions()
        load.every_service_commits()
        check(
            "capture has the open transactions' rows",
            {(work.xid,) for work in opened} <= set(deployment.captured_rows()),
        )
        deployment.decide(opened)
    finally:
        load.stopping.set()
    for client in load.clients:
        client.result()
    deployment.audit(load.ledger + opened)
    answers = collections.Counter(work.committed for work in load.ledger)
    print(f"{scenario}: {answers[True]} committed, {answers[False]} not, {answers[None]} unknown; the tables agree")


def main(build, *scenarios):
    check("the scenarios exist", set(scenarios) <= {"single", "cluster"}, __doc__)
    old, new = build_versions(os.path.abspath(build))
    for scenario in scenarios or ("single", "cluster"):
        world = Direct(World(build))
        try:
            play(world, scenario, old, new)
        except BaseException:
            for log in Path(world.folder).glob("*.log"):
                print(f"---- {log.name}", *log.read_text(errors="replace").splitlines()[-10:], sep="\n")
            raise


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
