#!/usr/bin/env python3
"""Transfers and checkouts in two databases through the packages, on the paths that users take.

usage: packages.py BUILD [--rounds N] [--seconds S] [--clients N] [--old COMMIT] [--far] [WORD…]

With words, only the rows whose titles contain all of them run, such as "Go TCC" or "checkout".
A word may have alternatives: "plain|wait".
--old adds each row with the package of that commit.
--far puts the databases 0.5 ms away from the application and the proxies.

A transfer is one UPDATE in each database, and its clients share no row. A checkout has the 15
statements of packages/checkout.txt. Figures are for each transaction that commits.

One process in packages/ has the clients, callees and participants, with the drivers' default
options. Rates and CPU times include phase two, and the books are checked after each run. Rows take
turns, and the median counts. A ratio compares the runs of one turn with the first row of their
group. A separate run counts the process's requests to the coordinator.
"""

import argparse
import contextlib
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
from measure import ROOT, Distance, show, table  # noqa: E402
from transfer import DISTANCE_US, Databases, cpu_us  # noqa: E402

sys.path += [str(ROOT / "tests"), str(ROOT / "tests/clients")]
from fixture import Process, Treatyd, check, check_equal, fetch, free_port, output, until  # noqa: E402
from variant import native_library  # noqa: E402
from python_env import python_env  # noqa: E402
from world import Relay, Shell  # noqa: E402

PROGRAMS = ROOT / "tests/bench/packages"
ACCOUNTS = 10_000
# Transactions for each client. A session plans a query five times before it keeps a plan.
WARM_UP = 15
# A title, the programs' WAY, and the databases.
POSTGRESQL_PATHS = [
    ("plain SQL, PostgreSQL", "plain", "postgresql"),
    ("AT under capture, with --no-wait-reads", "at", "capture"),
    ("AT under capture, with reads that wait", "at", "waiting"),
    ("AT under capture, with reads that wait and the extension", "at", "native"),
    ("AT under capture, with reads that wait and compiled_probes = off", "at", "uncompiled"),
]
PATHS = {
    "transfer": [
        *POSTGRESQL_PATHS,
        ("two callees under capture, with --no-wait-reads", "callees", "capture"),
        ("two callees under capture, with reads that wait", "callees", "waiting"),
        ("plain SQL, MariaDB", "plain", "mariadb"),
        ("AT through the proxy, with --wait-keys=no", "at", "proxy"),
        ("AT through the proxy", "at", "keys"),
        ("two callees through the proxy, with --wait-keys=no", "callees", "proxy"),
        ("two callees through the proxy", "callees", "keys"),
        ("plain SQL, MariaDB to PostgreSQL", "plain", "mixed"),
        ("TCC", "tcc", "mixed"),
        ("saga", "saga", "mixed"),
        ("message", "message", "mixed"),
    ],
    "checkout": POSTGRESQL_PATHS,
}


class Row(NamedTuple):
    language: str
    work: str
    title: str
    way: str
    databases: str
    commit: str  # "" for the work tree


class Run(NamedTuple):
    rate: float
    cpu_ms: float  # of all processes
    application_ms: float
    database_ms: float


class Bench:
    def __init__(self, stack: contextlib.ExitStack, build: Path, pairs: set[str], is_far: bool) -> None:
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="treaty-packages-")))
        self.folder.chmod(0o755)  # under root, the databases run as other users
        servers, self.port, self.out = Databases(stack, self.folder / "db"), free_port(), build.parent / "bench"
        self.url = f"http://127.0.0.1:{self.port}"
        flags = f"--http-targets={self.url}/", "--http-rate-known=0", "--log-level=error"
        self.tc = Treatyd(build / "bin/treatyd", f"{self.folder}/tc", *flags).start().ready()
        self.database_pids, self.commands = list(servers.pids.values()), {}
        ports = {
            port: stack.enter_context(Distance(build, port, DISTANCE_US)).port if is_far else port
            for port in (servers.my_port, servers.pg_port)
        }
        daemons: list[Process] = [self.tc]
        stack.callback(lambda: [daemon.kill() for daemon in daemons])

        # The payer's and the payee's database: the program's URL, and a session of the bench.
        self.pairs: dict[str, list[tuple[str, Shell]]] = {}
        for pair in sorted(pairs - {"mixed"} | {"postgresql", "mariadb"}):
            for name in pair + "_payer", pair + "_payee":
                has_proxy = pair in ("proxy", "keys")
                is_mariadb = has_proxy or pair == "mariadb"
                (servers.my if is_mariadb else servers.pg)("CREATE DATABASE " + name)
                scheme, port = ("mysql", servers.my_port) if is_mariadb else ("postgresql", servers.pg_port)
                sql = Shell(url := f"{scheme}://treaty:treaty@127.0.0.1:{port}/{name}")
                sql("CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, frozen bigint NOT NULL)")
                sql("INSERT INTO account VALUES " + ", ".join(f"({n}, 0, 0)" for n in range(ACCOUNTS)))
                if not is_mariadb and name.endswith("_payer"):
                    output("psql", "-Xq", "-vON_ERROR_STOP=1", "-f", PROGRAMS / "checkout.sql", url)
                near, url = url, url.replace(f":{port}/", f":{(port := ports[port])}/")
                serves = "--database", url if has_proxy else near, "--coordinator", self.tc.address
                log = f"{self.folder}/{name}.log"
                if pair in ("capture", "waiting", "native", "uncompiled"):
                    env = {"PATH": f"{build}/bin:{os.environ['PATH']}"}
                    reads = "--no-wait-reads" if pair == "capture" else "--wait-reads"
                    treaty = build / "bin/treaty"
                    native = ["--native-library", native_library(treaty)] if pair == "native" else []
                    output(treaty, "at", "install", reads, *native, near, env=env)
                    if pair == "uncompiled":
                        sql(f"ALTER DATABASE {name} SET treaty.compiled_probes = off")
                    daemons.append(Process([build / "bin/treaty", "agent", *serves], log, env).start())
                    daemons[-1].says("agent ready")
                elif has_proxy:
                    url = url.replace(f":{port}/", f":{(port := free_port())}/")
                    listens = ["--application", name, "--listen", f"mysql://127.0.0.1:{port}"]
                    listens += ["--wait-keys=no"] * (pair == "proxy")
                    daemons.append(
                        Process([build / "bin/treaty-proxy", *listens, *serves], log).start().listening(port)
                    )
                self.pairs.setdefault(pair, []).append((url, sql))
        self.pairs["mixed"] = [self.pairs["mariadb"][0], self.pairs["postgresql"][1]]
        self.daemon_pids = [daemon.process.pid for daemon in daemons]

    def prepare(self, language: str, commit: str) -> None:
        tree = self.folder / f"{language}-{commit}" if commit else ROOT
        programs = tree / PROGRAMS.relative_to(ROOT)
        if commit:
            shutil.copytree(PROGRAMS, programs)
            archive = subprocess.check_output(["git", "archive", commit, "clients"], cwd=ROOT)
            subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
        if language == "Go":
            command = [f"{self.folder}/bank-{commit}"]
            subprocess.run(["go", "build", "-buildvcs=false", "-o", *command, "."], cwd=programs, check=True)
        else:
            command = [python_env(str(self.out), str(PROGRAMS / "requirements.txt")) + "/gunicorn", "bank:app"]
            command += ["--threads=128", "--keep-alive=60", "--graceful-timeout=1", f"--bind=127.0.0.1:{self.port}"]
            command += [f"--pythonpath={programs},{tree}/clients/python/src"]
        self.commands[language, commit] = command

    @contextlib.contextmanager
    def program(self, row: Row, server: str) -> Iterator[Process]:
        (payer, _), (payee, _) = self.pairs[row.databases]
        env = {"WAY": row.way, "PAYER": payer, "PAYEE": payee, "ACCOUNTS": str(ACCOUNTS), "URL": self.url}
        env |= {"TREATY_COORDINATOR_URL": server, "TREATY_TOKEN_FILE": self.tc.data + "/token"}
        env |= {"WORK": row.work, "PYTHONDONTWRITEBYTECODE": "1"}
        process = Process(self.commands[row.language, row.commit], f"{self.folder}/bank.log", env).start()
        try:
            yield process.listening(self.port)
        except BaseException:
            print(row, process.tail(), sep="\n", file=sys.stderr)
            raise
        finally:
            process.stop()

    def transfer(self, clients: int, seconds: float) -> int:
        status, answer = fetch(self.url + "/run", {"clients": clients, "seconds": seconds}, raw=True)
        check("the transfers succeed", status == 200, answer)
        until("phase two", lambda: not self.tc.api("transactions?limit=1")["transactions"])
        return int(answer)

    def books(self, row: Row) -> list[int]:
        """What the payer has and has frozen, and the same for the payee. A shop pays with its stock."""
        (_, payer), (_, payee) = self.pairs[row.databases]
        money, stock = "SELECT sum(balance), sum(abs(frozen)) FROM account", "SELECT sum(stock), 0 FROM product"
        return [int(value) for value in (*payer(stock if row.work == "checkout" else money)[0], *payee(money)[0])]

    def measure(self, row: Row, clients: int, seconds: float) -> Run:
        with self.program(row, self.tc.url) as process:
            count = 0
            while count < WARM_UP * clients:
                count += self.transfer(clients, 1)
            paid, _, received, _ = self.books(row)
            pids = [process.process.pid, *self.daemon_pids, *self.database_pids]
            before, began = list(map(cpu_us, pids)), time.monotonic()
            count = self.transfer(clients, seconds)
            rate = count / (time.monotonic() - began)
            cpu_ms = [(cpu_us(pid) - start) / 1000 / count for pid, start in zip(pids, before, strict=True)]
        first = 2 if (row.work, row.way) == ("checkout", "plain") else 0  # plain SQL undoes no declined order
        check_equal("the books", self.books(row)[first:], [paid - count, 0, received + count, 0][first:])
        return Run(rate, sum(cpu_ms), cpu_ms[0], sum(cpu_ms[-len(self.database_pids) :]))

    def count_requests(self, row: Row) -> float:
        relay = Relay(self.tc)
        with self.program(row, relay.url):
            count = self.transfer(1, 0.2)
        return len(relay.seen) / count


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("words", nargs="*")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--clients", type=int, default=16)
    parser.add_argument("--old")
    parser.add_argument("--far", action="store_true")
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the table into this page")
    args = parser.parse_intermixed_args()
    groups = [
        [Row(language, work, title, way, databases, args.old)] * bool(args.old)
        + [Row(language, work, title, way, databases, "")]
        for language in ("Go", "Python")
        for work, paths in PATHS.items()
        for title, way, databases in paths
        if all(re.search(word, f"{language} {work} {title}") for word in args.words)
    ]
    runs: dict[Row, list[Run]] = {row: [] for group in groups for row in group}
    if not runs:
        parser.error("no row has these words")
    with contextlib.ExitStack() as stack:
        bench = Bench(stack, args.build.resolve(), {row.databases for row in runs}, args.far)
        for language, commit in {(row.language, row.commit) for row in runs}:
            bench.prepare(language, commit)
        requests = {row: bench.count_requests(row) for row in runs}
        for turn in range(args.rounds):
            for row in reversed(runs) if turn % 2 else runs:
                runs[row].append(bench.measure(row, args.clients, args.seconds))

    def ratio(row: Row, first: Row, figure: str) -> str:
        ratios = [getattr(a, figure) / getattr(b, figure) for a, b in zip(runs[row], runs[first], strict=True)]
        return "" if row == first else f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"

    lines = [
        [f"{row.language} {row.commit}".strip(), row.work, row.title]
        + [f"{requests[row]:.3g}", f"{rate:.0f}", *(f"{ms:.1f}" for ms in cpu_ms)]
        + [ratio(row, group[0], "rate"), ratio(row, group[0], "cpu_ms")]
        for group in groups
        for row in group
        for rate, *cpu_ms in [map(statistics.median, zip(*runs[row], strict=True))]
    ]
    headings = ["Package", "Work", "Path", "Requests", "Commits/s", "CPU, ms"]
    headings += ["Application's CPU, ms", "Databases' CPU, ms"]
    show(table([*headings, "Ratio of rates", "Ratio of CPU"], lines), args.page, "packages figures")


if __name__ == "__main__":
    main()
