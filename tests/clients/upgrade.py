#!/usr/bin/env python3
"""Upgrades a deployment of an earlier release to this build, one process at a time, while money moves.

usage: upgrade.py BUILD_DIR 0.4.0|0.5.0|0.6.0|0.7.0|0.8.0 [SCENARIO…]

  single    one coordinator on a local store; it is upgraded first, as the manual advises
  cluster   two nodes on PostgreSQL; one site is upgraded before them, and each version
            takes over from the other

Each of two sites has a proxy for PostgreSQL, one for MariaDB, and a service in each language.
The services' source is always that of the release: only their package changes. Transfers cross the
sites and compete for a few accounts. The tables must agree with what the services answered.

From 0.4.0, the busy PostgreSQL database changes to capture at the end. From 0.5.0 on it has capture
throughout, the services connect straight to it, and each site has an agent in place of that proxy.
Capture's functions are upgraded between the two sites, while rows are undecided.

From 0.6.0, the first site turns TREATY_COMPAT=0.7 on while the other still has the old packages, and lists those
as giving no receipts. At the end every service and treatyd ask for receipts, and reads wait.

From 0.7.0 on, that is the setup throughout, at the release's level. At the end, one site after the other takes the newest level.
"""

import collections
import http.client
import itertools
import json
import os
import random
import shutil
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "live/script"))
# Old programs reject the harness's default level, so each step names its own.
os.environ.update(LEVEL="unset", READS="undecided")
from cases import FAIL, block, catch, insert, sql, unique  # noqa: E402
from fixture import Process, Treatyd, check, check_equal, fetch, free_port, output, until  # noqa: E402
from level import NEWEST  # noqa: E402
from receipt_world import exchange  # noqa: E402
from released import RELEASES, allow_source_folders  # noqa: E402
from world import ROOT, World  # noqa: E402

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
        self.treatyd, self.proxy = f"{build}/tc/host/treatyd", f"{build}/proxy/treaty-proxy"
        self.treaty, self.has_capture = f"{build}/tc/cli/treaty", Path(tree, "capture").is_dir()
        self.services = {}
        for language, program in SERVICES.items():
            out = f"{tree}/build/clients/{language}"
            os.makedirs(out, exist_ok=True)
            output(f"{tree}/tests/clients/{language}/build", out, timeout=3600)
            self.services[language] = f"{out}/{program}"


def build_versions(build, release):
    old, new = output(ROOT + "/tests/abi/release", RELEASES[release], timeout=3600), f"{ROOT}/build/upgrade/{release}"
    output("cmake", "--build", old + "/build", "--target", "treatyd", "treaty-proxy", "treaty_cli", timeout=3600)
    for folder, source in {"clients": ROOT, "tests": old, "scripts": old, "docs": old}.items():
        shutil.rmtree(f"{new}/{folder}", ignore_errors=True)
        shutil.copytree(f"{source}/{folder}", f"{new}/{folder}")
    shutil.copy(ROOT + "/LICENSE", new)
    allow_source_folders(Path(new))
    return Version(old + "/build", old), Version(build, new)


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
        except (OSError, http.client.HTTPException):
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

    def start(self, world, version, nodes, level_env):
        env = world.service_env() | level_env | {"TREATY_SERVER": ",".join(node.url for node in nodes)}
        for db, port in self.ports.items():
            url = world.urls[db]
            env[db.upper() + "_PROXY_URL"] = url.replace(f":{urlsplit(url).port}/", f":{port}/")
            role = [f"--listen={db}://127.0.0.1:{port}"]
            if version.has_capture and db == "postgresql":
                env["POSTGRESQL_PROXY_URL"], role = url, ["--agent", f"--metrics-listen=127.0.0.1:{port}"]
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
                    level_env,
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

    def ask_for_receipts(self, but=(), level="0.7"):
        for service in self.services:
            service.process.env |= {"TREATY_COMPAT": level, "TREATY_NO_RECEIPTS": ",".join(but)}
            restart(service.process, service.process.argv[0], service.port)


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
        self.forwarder, self.unlisted_forwarder = world.peer.on(self.forward), world.peer.on(self.forward)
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
        except (OSError, http.client.HTTPException):
            return BAD_GATEWAY
        if not body.strip():
            return BAD_GATEWAY
        self.receipts[callee] += "tx-receipt" in headers
        return (200, headers, body) if status == 200 and not json.loads(body)["error"] else BAD_GATEWAY

    def call_unlisted(self, caller, callee):
        """A transfer to a callee that gives no receipt, by a URL that the caller has not exempted."""
        work = Work("transfer", unique(), account=unique(), committed=False)
        self.credits[work.note] = callee, callee.book("mysql", work)
        call = {"do": "call", "url": f"{self.unlisted_forwarder}?{work.note}", "body": {}}
        (work.xid, *_), error = caller.run(block(caller.book("postgresql", work), catch(call)))
        check_equal("a success without a receipt", error, "rolled_back")
        self.ledger.append(work)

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
    def __init__(self, world, scenario, old, release):
        self.world, self.release, self.sites = world, release, [Site("east"), Site("west")]
        self.targets = " ".join(service.url + "/" for site in self.sites for service in site.services)
        self.has_0_7 = has_0_7 = release not in ("0.4.0", "0.5.0", "0.6.0")
        # Steps are retried without limit, so only a refusal may compensate a saga.
        flags = [
            "--retry-first=50ms",
            "--retry-max=1s",
            "--saga-attempts=0",
            "--coordinator=bank:1",
            "--http-targets=" + self.targets,
            *["--receipt-targets=" + self.targets] * has_0_7,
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
        self.had_capture = old.has_capture
        if has_0_7:
            self.make_reads_wait(old)
        elif self.had_capture:
            output(old.treaty, "at", "install", world.urls["postgresql"])
        for site in self.sites:
            site.start(world, old, self.nodes, {"TREATY_COMPAT": release.removesuffix(".0")} if has_0_7 else {})

    def make_reads_wait(self, version):
        url = self.world.urls["postgresql"]
        output("env", "TREATY_COMPAT=0.7", version.treaty, "at", "install", "--wait-reads", url)
        self.world.sql["postgresql"](f"ALTER DATABASE {urlsplit(url).path[1:]} SET treaty.reads = 'wait'")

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
        turns_0_7_on = self.release == "0.6.0"
        first, last = self.nodes[0], self.nodes[-1]
        if first is last:
            restart(first, new.treatyd, first.http)
            yield "coordinator"
        yield from east.upgrade_proxies(new)
        yield from east.upgrade_packages(new)
        if turns_0_7_on:
            east.ask_for_receipts(but=[load.forwarder, *(service.url for service in west.services)])
            for caller, callee in itertools.product(east.services, west.services):
                load.call_unlisted(caller, callee)
            yield "east: 0.7 beside old callers and callees"
        if self.had_capture:
            check("rows are undecided", self.captured_rows())
            said = output("env", "TREATY_COMPAT=0.6", new.treaty, "at", "install", self.world.urls["postgresql"])
            # A release's functions keep their version until the first change after it.
            has_changed = output("git", "-C", ROOT, "diff", "--stat", RELEASES[self.release], "--", "capture/*.sql")
            check("the install upgrades the functions", "upgraded from version" in said or not has_changed, said)
            yield "capture's functions"
        if first is not last:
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
        yield from west.upgrade_packages(new)
        if turns_0_7_on:
            east.ask_for_receipts()
            yield "east: receipts from callees with old proxies"
        yield from west.upgrade_proxies(new)
        if turns_0_7_on:
            yield from self.finish_0_7(new, load)
        if self.has_0_7:
            check("every callee has given a receipt", all(load.receipts[s] for s in east.services + west.services))
            for site in self.sites:
                site.ask_for_receipts(level=NEWEST)
                yield f"{site.name}: {NEWEST}"

    def finish_0_7(self, new, load):
        services = [service for site in self.sites for service in site.services]
        self.make_reads_wait(new)
        for site in self.sites:
            site.ask_for_receipts()
            yield f"{site.name}: 0.7, with reads that wait"
        for node in self.nodes:
            node.argv.append("--receipt-targets=" + self.targets)
            restart(node, new.treatyd, node.http)
            yield "receipt_targets"
        until("every callee has given a receipt", lambda: all(load.receipts[service] for service in services))

    def install_capture(self, opened):
        """The install waits for the parser's open transactions, so it decides them meanwhile."""
        url = self.world.urls["postgresql"]
        install = Process(
            [self.world.build + "/bin/treaty", "at", "install", url, "--grant", urlsplit(url).username],
            self.world.folder + "/install.log",
        ).start()
        until(
            "the install has begun",
            lambda: self.world.sql["postgresql"]("SELECT 1 FROM pg_namespace WHERE nspname = 'treaty_at'"),
        )
        check("the install waits for open transactions", install.runs(), install.tail())
        self.decide(opened)
        until("the install ends", lambda: not install.runs())
        check("the install succeeds", install.stop() == 0, install.tail())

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
        on_parsed = self.world.sql["mysql"] if self.had_capture else self.on_both
        until("no undo record is left", lambda: not on_parsed("SELECT xid FROM undo_log WHERE log_status = 0"))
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


def play(world, scenario, old, new, release):
    deployment = Deployment(world, scenario, old, release)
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
        if not old.has_capture:
            print(f"{scenario}: capture", flush=True)
            deployment.install_capture(opened)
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


def main(build, release, *scenarios):
    check(
        "the release and the scenarios exist", release in RELEASES and set(scenarios) <= {"single", "cluster"}, __doc__
    )
    old, new = build_versions(os.path.abspath(build), release)
    for scenario in scenarios or ("single", "cluster"):
        world = World(build)
        try:
            play(world, scenario, old, new, release)
        except BaseException:
            for log in Path(world.folder).glob("*.log"):
                print(f"---- {log.name}", *log.read_text(errors="replace").splitlines()[-10:], sep="\n")
            raise


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
