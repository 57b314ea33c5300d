#!/usr/bin/env python3
"""The end-to-end benchmark: transfers from MariaDB to PostgreSQL, in every mode.

usage: transfer.py BUILD [--seconds N] [--rounds N] [--only TEXT] [--ways A,B]
                   [--baseline LIBDIR] [--page FILE | --mysql]

A transfer is one UPDATE by key on each database. For each scenario the ways take
turns, and each figure is the median of the rounds; a share of plain SQL is the
quotient of two such medians. No speed is asserted, but the books must balance
after every run.
"""

import argparse
import contextlib
import json
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
import measure  # noqa: E402
from measure import ROOT, Distance, Server, free_port, table  # noqa: E402

ACCOUNTS = 100000
DISTANCE_US = 500
WARM_UP_MS = 600
LIMIT_S = 60

WAYS = {
    "plain": "plain SQL, no coordinator",
    "coordinator": "coordinator alone",
    "hand": "the least SQL that AT needs, no coordinator",
    "at": "AT, native calls",
    "baseline": "AT, native calls of the baseline",
    "proxy": "AT through `treaty-proxy`",
    "xa": "XA",
    "tcc": "TCC with the barrier",
}
HEADINGS = {
    "coordinator": "Coordinator alone",
    "hand": "Least SQL",
    "at": "AT",
    "baseline": "AT, baseline",
    "proxy": "AT, proxy",
    "xa": "XA",
    "tcc": "TCC",
}
PROCESSES = ("client", "proxies", "treatyd", "MariaDB", "PostgreSQL")


class Scenario(NamedTuple):
    name: str
    threads: int = 16
    payers: int = ACCOUNTS
    payees: int = ACCOUNTS
    statements: str = "text"
    local: str = "autocommit"
    far: bool = False

    def suits(self, way):
        """Some ways have only one form, which the first scenario measures."""
        return not (
            way in ("hand", "tcc")
            and self.statements != "text"
            or way in ("hand", "xa", "tcc")
            and self.local != "autocommit"
        )


HEADLINE = Scenario("16 threads, text, autocommit")
COUNTED = Scenario("1 thread, 0.5 ms away", 1, far=True)
SCENARIOS = (
    HEADLINE,
    Scenario("prepared statements", statements="prepared"),
    Scenario("BEGIN … COMMIT", local="explicit"),
    Scenario("prepared, BEGIN … COMMIT", statements="prepared", local="explicit"),
    Scenario("1 thread", 1),
    Scenario("one hot row in MariaDB", payers=1),
    Scenario("one hot row in PostgreSQL", payees=1),
    Scenario("0.5 ms away", far=True),
    COUNTED,
)


def cpu_us(pid):
    """CPU time of a process with its children, dead or alive."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except FileNotFoundError, ProcessLookupError:
        return 0
    return sum(map(int, stat[11:15])) * 1e6 / os.sysconf("SC_CLK_TCK") + sum(cpu_us(int(child)) for child in children)


class Databases:
    """MariaDB and PostgreSQL, with fsync on, and the accounts in them."""

    def __init__(self, stack, folder):
        process = stack.enter_context(
            subprocess.Popen(
                [ROOT / "scripts/servers", "run", folder, str(os.getpid())], stdout=subprocess.PIPE, text=True
            )
        )
        stack.callback(process.terminate)
        urls = dict(line.split() for line in process.stdout if " " in line)
        self.my_port = urlsplit(urls["mariadb"]).port
        self.pg_port = urlsplit(urls["postgresql"]).port
        self.pids = {
            "MariaDB": int(Path(self.my("SELECT @@pid_file")).read_text()),
            "PostgreSQL": int(Path(folder, "postgresql/data/postmaster.pid").read_text().split()[0]),
        }
        self.both(
            "CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, "
            "frozen bigint NOT NULL); CREATE TABLE undo_by_hand (client int, "
            "n bigint, record text, PRIMARY KEY (client, n))"
        )
        self.my(
            "INSERT INTO account WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 "
            "FROM s WHERE n < 999) SELECT a.n * 1000 + b.n + 1, 0, 0 FROM s a, s b "
            f"WHERE a.n < {ACCOUNTS // 1000} ORDER BY 1"
        )
        self.pg(f"INSERT INTO account SELECT generate_series(1, {ACCOUNTS}), 0, 0; ANALYZE account")
        self.expected = [0, 0, 0, 0, 0, 0]

    @staticmethod
    def output(*command):
        return subprocess.run(
            command, check=True, stdout=subprocess.PIPE, text=True, env={**os.environ, "MYSQL_PWD": "treaty"}
        ).stdout.strip()

    def my(self, sql):
        return self.output(
            "mariadb", "--no-defaults", "-h127.0.0.1", "-utreaty", f"-P{self.my_port}", "-BN", "test", "-e", sql
        )

    def pg(self, sql):
        return self.output("psql", "-XAtF\t", pg_url(self.pg_port), "-c", sql)

    def both(self, sql):
        return self.my(sql).split() + self.pg(sql).split()

    def book(self, run):
        moved = (-run["transfers"], -run["sum_from"], 0, run["transfers"], run["sum_to"], 0)
        self.expected = [a + b for a, b in zip(self.expected, moved, strict=True)]

    def audit(self, what):
        """The weighted sums also tell whether the right accounts changed."""
        found = list(map(int, self.both("SELECT sum(balance), sum(balance * id), sum(abs(frozen)) FROM account")))
        if found != self.expected:
            sys.exit(f"{what}: the books are wrong: {found}, expected {self.expected}")


def pg_url(port):
    return f"postgresql://treaty@127.0.0.1:{port}/postgres"


class Bench:
    def __init__(self, stack, options):
        self.build, self.options = options.build.resolve(), options
        # The servers' own users must be able to reach this folder.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="treaty-bench-", dir="/var/tmp")))
        folder.chmod(0o711)
        self.databases = Databases(stack, folder / "databases")
        self.treatyd = Server("new", self.build / "bin/treatyd", folder)
        stack.callback(self.treatyd.kill)
        self.treatyd.start()
        self.near = (self.databases.my_port, self.databases.pg_port, self.treatyd.agents)
        self.far = [stack.enter_context(Distance(self.build, port, DISTANCE_US)) for port in self.near]

    def start_proxy(self, stack, database, coordinator):
        port = free_port()
        process = stack.enter_context(
            subprocess.Popen(
                [
                    self.build / "bin/treaty-proxy",
                    "--database",
                    database,
                    "--listen",
                    f"{urlsplit(database).scheme}://127.0.0.1:{port}",
                    "--coordinator",
                    coordinator,
                    "--application",
                    "transfer",
                    "--log-level",
                    "error",
                ]
            )
        )
        stack.callback(process.terminate)
        measure.wait_for_port(port, process)
        return port, process.pid

    def usage(self, pids):
        return {
            **{name: sum(map(cpu_us, pids[name])) for name in PROCESSES},
            "MariaDB trips": self.far[0].round_trips(),
            "PostgreSQL trips": self.far[1].round_trips(),
        }

    def transfers(self, load, ms):
        """Runs the load for so long, and waits for the end of phase two."""
        print(ms, file=load.stdin, flush=True)
        run = json.loads(load.stdout.readline() or sys.exit("the load has failed"))
        self.databases.book(run)
        end = time.monotonic() + LIMIT_S
        while self.treatyd.counters()["transactions_now"]:
            if time.monotonic() > end:
                sys.exit("phase two does not finish")
            time.sleep(0.05)
        return run

    def run(self, scenario, way):
        """Rate and latency of one run, and its costs per transfer."""
        my, pg, agents = [d.port for d in self.far] if scenario.far else self.near
        coordinator = f"tcp://127.0.0.1:{agents}"
        pids = {name: [pid] for name, pid in self.databases.pids.items()}
        pids.update(treatyd=[self.treatyd.process.pid], proxies=[])
        env = dict(os.environ)
        if way == "baseline":
            env["LD_LIBRARY_PATH"] = str(self.options.baseline)
        with contextlib.ExitStack() as stack:
            if way == "proxy":
                my, my_pid = self.start_proxy(stack, f"mysql://treaty:treaty@127.0.0.1:{my}/test", coordinator)
                pg, pg_pid = self.start_proxy(stack, pg_url(pg), coordinator)
                pids["proxies"] = [my_pid, pg_pid]
            load = stack.enter_context(
                subprocess.Popen(
                    [
                        self.build / "tests/bench/transfer_load",
                        "at" if way == "baseline" else way,
                        coordinator,
                        pg_url(pg),
                        *map(str, (my, scenario.threads, scenario.payers, scenario.payees)),
                        scenario.statements,
                        scenario.local,
                    ],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    text=True,
                    env=env,
                )
            )
            pids["client"] = [load.pid]
            self.transfers(load, WARM_UP_MS)
            before = self.usage(pids)
            run = self.transfers(load, int(self.options.seconds * 1000))
            after = self.usage(pids)
        self.databases.audit(f"{scenario.name}, {way}")
        if way == "hand":
            self.databases.both("TRUNCATE undo_by_hand")
        return {
            "rate": run["transfers"] * 1e6 / run["us"],
            "p50": run["p50_us"] / 1000,
            "p99": run["p99_us"] / 1000,
            "conflicts": run["conflicts"] / run["transfers"],
            **{name: (after[name] - before[name]) / run["transfers"] for name in after},
        }

    def compare(self, scenario, ways):
        """The medians of each way."""
        ways = [way for way in ways if scenario.suits(way)]
        rounds = [
            {way: self.run(scenario, way) for way in random.sample(ways, len(ways))} for _ in range(self.options.rounds)
        ]
        medians = {
            way: {figure: statistics.median(r[way][figure] for r in rounds) for figure in rounds[0][way]}
            for way in ways
        }
        for figures in medians.values():
            figures["share"] = figures["rate"] / medians["plain"]["rate"]
        return medians


def ways_table(figures, counted):
    """One scenario in full. `counted` has the round trips, if they were counted."""

    def trips(way):
        if way not in counted:
            return "-"
        return "%.1f, %.1f" % (counted[way]["MariaDB trips"], counted[way]["PostgreSQL trips"])

    return table(
        [
            "Way",
            "Transfers/s",
            "Share of plain",
            "p50, p99 in ms",
            "Round trips to MariaDB, PostgreSQL",
            "CPU in µs: " + ", ".join(PROCESSES),
        ],
        [
            [
                WAYS[way],
                "%.0f" % f["rate"],
                "%.2f" % f["share"],
                "%.1f, %.1f" % (f["p50"], f["p99"]),
                trips(way),
                ", ".join("%.0f" % f[name] for name in PROCESSES),
            ]
            for way, f in figures.items()
        ],
    )


def scenarios_table(results, ways):
    others = [way for way in ways if way != "plain"]
    return table(
        ["Variant", "Plain, transfers/s", *(HEADINGS[way] for way in others)],
        [
            [
                scenario.name,
                "%.0f" % figures["plain"]["rate"],
                *("%.2f" % figures[way]["share"] if way in figures else "-" for way in others),
            ]
            for scenario, figures in results.items()
            if scenario != HEADLINE
        ],
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("build", type=Path)
    parser.add_argument("--seconds", type=float, default=1.5)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", metavar="TEXT", help="only scenarios with this in their name")
    parser.add_argument(
        "--ways", default=",".join(WAYS), metavar="A,B", help="only these beside plain SQL (%(default)s)"
    )
    parser.add_argument(
        "--baseline", type=Path, metavar="LIBDIR", help="also measure AT with the libtreaty.so in this folder"
    )
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the tables into this page")
    parser.add_argument("--mysql", action="store_true", help="use MySQL in place of MariaDB")
    options = parser.parse_args()
    if options.mysql:
        os.environ["SERVERS_MARIADB"] = "mysql"
    if options.page and (options.only or options.mysql or options.ways != ",".join(WAYS)):
        parser.error("--page needs all scenarios and ways, on MariaDB")
    ways = [
        way for way in WAYS if way in ["plain", *options.ways.split(",")] and (way != "baseline" or options.baseline)
    ]
    measure.treaty = str(options.build.resolve() / "bin/treaty")
    machine = measure.machine()
    results = {}
    with contextlib.ExitStack() as stack:
        bench = Bench(stack, options)
        for scenario in SCENARIOS:
            if options.only in scenario.name:
                figures = results[scenario] = bench.compare(scenario, ways)
                text = f"\n{scenario.name}\n" + ways_table(figures, figures if scenario.far else {})
                print(text.replace("MariaDB", "MySQL") if options.mysql else text)
                for way, f in figures.items():
                    if f["conflicts"]:
                        print(f"{way}: {f['conflicts']:.2f} retries per transfer")
                sys.stdout.flush()
    if options.page:
        ways = [way for way in ways if way != "baseline"]
        headline = {way: results[HEADLINE][way] for way in ways}
        measure.write_page(
            options.page,
            "transfer figures",
            "\n\n".join(
                (
                    machine,
                    ways_table(headline, results[COUNTED]),
                    "Each variant changes only what it names. The figures are shares of plain SQL.",
                    scenarios_table(results, ways),
                )
            ),
        )


if __name__ == "__main__":
    main()
