#!/usr/bin/env python3
"""Installs the Helm chart on cluster.py, replaces every pod while money moves, and counts the money.

usage: rolling.py BUILD_DIR [SCENARIO…]      as root

  upgrade   a group, from the last release and its chart to this build
  single    one node on a volume, with the generated certificate
  tls       a group with a certificate of its own, mutual TLS for agents, and a base path

The load is the services of samples/two-services. The ledger is what the sender answered.
"""

import collections
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
from pathlib import Path

sys.dont_write_bytecode = True
from chart import NAMESPACE, RELEASE, ROOT, of_kind, released_chart, render  # noqa: E402
from fixture import check, opener, output, until  # noqa: E402
from cluster import GATEWAY, Network, Release, fetch  # noqa: E402

BUILD = Path(sys.argv[1]).resolve()
TREATYD, TREATY = BUILD / "bin/treatyd", BUILD / "bin/treaty"
APPLICATIONS = ["sender", "receiver"]
PAIRS, FUNDS = 3, 10**9
SERVICE = f"{RELEASE}.{NAMESPACE}.svc"


class Transfers(threading.Thread):
    """A sender and a receiver with an account each, and a client that keeps them busy."""

    def __init__(self, number, address, banks, credentials, variables):
        super().__init__(daemon=True)
        self.account, self.port = f"account{number}", 8080 + 2 * number
        self.banks, self.stopping = banks, False
        self.counts, self.paid, self.unknown, self.longest_pause = collections.Counter(), 0, {}, 0.0
        for bank, balance in zip(banks, (FUNDS, 0), strict=True):
            sql(bank, f"INSERT INTO account VALUES ('{self.account}', {balance})")
        arguments = (
            [self.port, address, banks[0], f"http://127.0.0.1:{self.port + 1}/"],
            [self.port + 1, address, banks[1]],
        )
        with open(credentials.parents[1] / "services.log", "a", encoding="utf-8") as log:
            self.services = [
                subprocess.Popen(
                    [
                        "setpriv",
                        "--pdeathsig=KILL",
                        BUILD / f"samples/two-services/two-services-{name}",
                        *map(str, argv),
                    ],
                    env={"PATH": os.environ["PATH"], "TREATY_KEY_FILE": f"{credentials}/{name}.key", **variables},
                    stderr=log,
                )
                for name, argv in zip(APPLICATIONS, arguments, strict=True)
            ]
        for port in self.port, self.port + 1:
            until("the service listens", lambda port=port: fetch("http", ("127.0.0.1", port), "/")[0])
        self.start()

    def transfer(self):
        """Every fifth goes to an account that does not exist, and must roll back."""
        amount, to = random.randint(1, 1000), self.account if random.randrange(5) else "nobody"
        try:
            answer = opener.open(f"http://127.0.0.1:{self.port}/?from={self.account}&to={to}&amount={amount}", b"", 120)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            words = answer.read().decode().split()
        outcome = {200: "committed", 409: "rolled back", 500: "unknown", 503: "not started"}[answer.status]
        self.counts["failed" if outcome == "rolled back" and to != "nobody" else outcome] += 1
        if outcome == "committed":
            self.paid += amount
        elif outcome == "unknown":
            self.unknown[words[2]] = amount

    def run(self):
        while not self.stopping:
            began = time.monotonic()
            self.transfer()
            self.longest_pause = max(self.longest_pause, time.monotonic() - began)

    def commits_more(self):
        enough = self.counts["committed"] + 20
        until("transfers commit", lambda: self.counts["committed"] >= enough)

    def check_balances(self, api):
        paid = self.paid + sum(
            amount for xid, amount in self.unknown.items() if api("transactions/" + xid)["status"] == "Committed"
        )
        balances = [int(sql(bank, f"SELECT balance FROM account WHERE name = '{self.account}'")) for bank in self.banks]
        check("the balances are the ledger's", balances == [FUNDS - paid, paid], balances, paid)


def sql(url, text):
    return output("psql", "-XqAt", url, "-c", text)


def treaty(release, *command):
    leader = release.leader()
    return output(
        TREATY,
        f"--server={leader.scheme()}://{leader.dns_name}:7091",
        f"--token-file={leader.volume}/data/token",
        f"--ca-file={next(release.files.glob('*tls/ca.crt'))}",
        *command,
    )


def store_more_than_transfers(release, credentials):
    """A login session, a business key and a bulk job."""
    leader = release.leader()
    headers = {"Host": SERVICE, "Content-Type": "application/json"}
    bearer = {"Authorization": "Bearer " + (leader.volume / "data/token").read_text().strip()}
    for path, body, more in (
        ("login", {"user": "admin", "password": (credentials / "admin-password").read_text()}, {}),
        ("transactions", {"name": "abandoned", "business_key": "order-1", "timeout_ms": 600000}, bearer),
    ):
        status, text = fetch(
            leader.scheme(), (leader.address, 7091), "/api/v1/" + path, body=json.dumps(body), **headers, **more
        )
        check("POST " + path, status in (200, 201), status, text)
    treaty(release, "tx", "rollback", "--all-matching", "--text=abandoned", "--reason=test", "--yes")


def make_certificate(folder):
    """One that is its own CA, for the servers and the agents."""
    output(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-subj",
        "/CN=treaty",
        "-keyout",
        folder / "key",
        "-out",
        folder / "crt",
        "-addext",
        f"subjectAltName=DNS:{SERVICE},DNS:*.{RELEASE}-nodes.{NAMESPACE}.svc.cluster.local",
    )
    return {name: (folder / name[-3:]).read_text() for name in ("tls.crt", "tls.key", "ca.crt")}


def configure(scenario, folder, server):
    """The chart's values, the user's Secrets, and the agents' variables."""
    values = {"credentials": {"applications": APPLICATIONS}, "podMonitor": {"enabled": True}}
    secrets, variables = {}, {"TREATY_TLS_CA_FILE": f"{folder}/files/{RELEASE}-tls/ca.crt"}
    if scenario != "single":
        sql(server + "postgres", f"CREATE DATABASE store_{scenario}")
        values["store"] = {"url": f"{server}store_{scenario}", "passwordSecret": "store"}
        secrets["store"] = {"password": "the server trusts this network"}
    if scenario == "tls":
        values |= {
            "agents": {"tlsSecret": "tls", "clientCASecret": "tls"},
            "http": {"tlsSecret": "tls"},
            "settings": {"http_base_path": "/treaty"},
        }
        secrets["tls"] = make_certificate(folder)
        variables = {
            f"TREATY_TLS_{what}_FILE": f"{folder}/files/tls/{name}"
            for what, name in (("CA", "ca.crt"), ("CERT", "tls.crt"), ("KEY", "tls.key"))
        }
    return values, secrets, variables


def play(scenario, first_program, network, folder, server):
    values, secrets, variables = configure(scenario, folder, server)
    manifests = first = render(values)
    if scenario == "upgrade":  # The credentials and the certificates stay.
        first = render(values, released_chart(folder))
    banks = [f"{server}{bank}_{scenario}" for bank in ("bank_a", "bank_b")]
    for bank in banks:
        sql(server + "postgres", "CREATE DATABASE " + bank.removeprefix(server))
        sql(bank, "CREATE TABLE account (name text PRIMARY KEY, balance bigint NOT NULL)")
    release = Release(network, folder, first, secrets, first_program)
    [scrape] = of_kind(first, "PodMonitor")[0]["spec"]["podMetricsEndpoints"]
    credentials = release.files / scrape["authorization"]["credentials"]["name"]
    bearer = {
        "Authorization": "Bearer " + (credentials / scrape["authorization"]["credentials"]["key"]).read_text().strip()
    }

    reader = {"Authorization": "Bearer " + treaty(release, "token", "create", "test", "--scope=read").strip()}

    def api(path):
        """Through the Service, which must lead to the leader without a redirect."""

        def attempt():
            behind = (release.proxies or release.pods)[0]
            status, text = fetch(
                release.leader().scheme(), (behind.address, 7091), "/api/v1/" + path, Host=SERVICE, **reader
            )
            return status == 200 and json.loads(text)

        return until("the Service serves " + path, attempt)

    release.leader()
    address = ",".join(f"tls://{pod.dns_name}:7090" for pod in release.pods)
    load = [Transfers(n, address, banks, credentials, variables) for n in range(PAIRS)]
    leaders = []

    def observe():
        for pair in load:
            pair.commits_more()
        leaders.append(api("stats")["version"])

    observe()
    if scenario == "upgrade":
        [release.set] = of_kind(manifests, "StatefulSet")
        release.write_files([m for m in of_kind(manifests, "ConfigMap") if "haproxy.cfg" in m["data"]], {})
        release.replace_proxies(manifests)
    for pod in release.roll(TREATYD):
        observe()
        if scenario == "upgrade" and pod is release.pods[-1]:
            for successor in pod, release.pods[0]:  # the release must be able to lead after this build has
                treaty(release, "group", "move", successor.name)
                until(successor.name + " leads", lambda successor=successor: release.leader() is successor)
                if successor is pod:
                    store_more_than_transfers(release, credentials)
                observe()
    check("this build leads in the end", output(TREATYD, "--version") == "treatyd " + leaders[-1], leaders)
    for pair in load:
        check("the client never failed", pair.is_alive())
        pair.stopping = True
        pair.join()
    until("every transaction ends", lambda: api("transactions?limit=1")["transactions"] == [])
    for bank in banks:
        until(
            "no undo record is left",
            lambda bank=bank: sql(bank, "SELECT count(*) FROM undo_log WHERE log_status = 0") == "0",
        )
    for pair in load:
        pair.check_balances(api)
        for service in pair.services:
            service.terminate()
            service.wait(30)
    for pod in release.pods:
        check(
            f"{pod.name} is scraped by its address",
            fetch("https", (pod.address, pod.port(scrape["port"])), scrape["path"], **bearer)[0] == 200,
        )
        status = fetch("https", (pod.address, 7091), "/api/v1/transactions", Host=SERVICE, **bearer)[0]
        check("the token for scraping reads no data", status in (307, 403), status)
        check(f"{pod.name} uses all that the chart gives it", " ignored" not in pod.log.read_text())
    release.uninstall()
    print(
        f"{scenario}: {dict(sum((pair.counts for pair in load), collections.Counter()))}; slowest transfer "
        f"{max(pair.longest_pause for pair in load):.1f} s; leaders' versions: {', '.join(leaders)}",
        flush=True,
    )


def released_treatyd():
    return Path(output(ROOT / "tests/abi/release", "treatyd", timeout=3600), "build/dev/bin/treatyd")


def main():
    if os.getpid() != 1:  # As the first process of a PID namespace, it leaves nothing running.
        os.execvp("unshare", ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv])
    scenarios = sys.argv[2:] or ["single", "tls", "upgrade"]
    check("the scenarios exist", set(scenarios) <= {"single", "tls", "upgrade"}, __doc__)
    os.environ["PATH"] += ":/usr/sbin"
    # Outside /tmp, which a pod replaces.
    top = Path(tempfile.mkdtemp(prefix="treaty-rolling-", dir="/var/tmp"))
    top.chmod(0o711)
    try:
        network = Network(top)
        server = (
            output(
                ROOT / "scripts/servers", "start", top / "pg", "postgresql", env=os.environ | {"SERVERS_HOST": GATEWAY}
            )
            .split()[1]
            .removesuffix("postgres")
        )
        for scenario in scenarios:
            (top / scenario).mkdir()
            play(scenario, released_treatyd() if scenario == "upgrade" else TREATYD, network, top / scenario, server)
    except BaseException:
        for log in top.glob("*/*.log"):
            print(f"---- {log}", *log.read_text().splitlines()[-25:], sep="\n")
        raise
    finally:
        subprocess.run([ROOT / "scripts/servers", "stop", top / "pg"], check=False)
        shutil.rmtree(top)


main()
