#!/usr/bin/env python3
"""Capture beside the parser: transfers between two PostgreSQL databases, and the guard's cost.

usage: capture.py BUILD [--seconds N] [--rounds N] [--only REGEX] [--python PROGRAM] [--page FILE]
       capture.py BUILD --bloat MINUTES

The ways take turns, and each figure is the median of the rounds. The books must balance after every run.
--bloat prints the rate and the size of capture's tables, while a transaction stays open for a tenth of the time.
"""

import argparse
import contextlib
import json
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
import measure  # noqa: E402
from measure import ROOT, Server, free_port, table  # noqa: E402
from fixture import fetch  # noqa: E402
from variant import native_options  # noqa: E402
from transfer import ACCOUNTS, LIMIT_S, Databases, cpu_us  # noqa: E402

WORKERS = 16
WARM_UP_MS = 2000
ENGINES = ("parser", "capture")
WITH_WAITING_READS = ("parser", "waiting")
PROCESSES = ("client", "agent or proxy", "treatyd", "PostgreSQL")


class Bench:
    def __init__(self, stack, options):
        self.options, self.build = options, options.build.resolve()
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="treaty-bench-", dir="/var/tmp")))
        folder.chmod(0o711)
        servers = stack.enter_context(
            subprocess.Popen(
                [ROOT / "scripts/servers", "run", folder / "databases", str(os.getpid()), "postgresql"],
                stdout=subprocess.PIPE,
                text=True,
            )
        )
        stack.callback(servers.terminate)
        self.port = urlsplit(dict(line.split() for line in servers.stdout if " " in line)["postgresql"]).port
        self.server_pid = int((folder / "databases/postgresql/data/postmaster.pid").read_text().split()[0])
        self.treatyd = Server("new", self.build / "bin/treatyd", folder)
        stack.callback(self.treatyd.kill)
        self.treatyd.start()
        self.coordinator = f"tcp://127.0.0.1:{self.treatyd.agents}"
        self.env = {
            **os.environ,
            "TREATY_COORDINATOR_URL": f"http://127.0.0.1:{self.treatyd.http}",
            "TREATY_TOKEN_FILE": str(self.treatyd.data / "token"),
            "PYTHONPATH": str(ROOT / "clients/python/src"),
        }
        for name in (name for engine in (*ENGINES, "waiting", "baseline") for name in self.names(engine)):
            self.sql("postgres", f"CREATE DATABASE {name}")
            self.sql(
                name,
                "CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, frozen bigint NOT NULL);"
                f"INSERT INTO account SELECT generate_series(1, {ACCOUNTS}), 0, 0; ANALYZE account",
            )
            if name.startswith(("capture", "waiting")):
                reads = "--wait-reads" if name.startswith("waiting") else "--no-wait-reads"
                options = reads, *native_options(measure.treaty), self.dsn(name)
                Databases.output(measure.treaty, "at", "install", *options)
        self.sql("baseline_payer", "CREATE TABLE decision (client int, number bigint, PRIMARY KEY (client, number))")

    @staticmethod
    def names(engine):
        return [engine + "_payer", engine + "_payee"]

    def dsn(self, name, port=None):
        return f"postgresql://treaty@127.0.0.1:{port or self.port}/{name}"

    def sql(self, name, *texts):
        return Databases.output("psql", "-XAtq", "-vON_ERROR_STOP=1", self.dsn(name), *(f"-c{text}" for text in texts))

    def books(self, engine):
        return [
            int(n)
            for name in self.names(engine)
            for n in self.sql(name, "SELECT sum(balance), sum(balance * id) FROM account").split("|")
        ]

    def start_sidecar(self, stack, engine, is_proxy):
        """Returns the pid, and the DSNs for clients."""
        port = free_port()
        where = (
            [f"--listen=postgresql://127.0.0.1:{port}"]
            if is_proxy
            else ["--agent", f"--metrics-listen=127.0.0.1:{port}"]
        )
        process = stack.enter_context(
            subprocess.Popen(
                [
                    self.build / "bin/treaty-proxy",
                    *where,
                    "--coordinator",
                    self.coordinator,
                    "--log-level",
                    "error",
                    "--application",
                    "transfer",
                    *(f"--database={self.dsn(name)}" for name in self.names(engine)),
                ]
            )
        )
        stack.callback(process.terminate)
        measure.wait_for_port(port, process)
        return process.pid, [self.dsn(name, port if is_proxy else None) for name in self.names(engine)]

    @contextlib.contextmanager
    def load(self, engine, way, payees=ACCOUNTS):
        """Yields a function that runs the load for some milliseconds, and returns its figures."""
        pids = {"treatyd": self.treatyd.process.pid, "PostgreSQL": self.server_pid}
        expected = self.books(engine)

        def run(ms):
            before = {name: cpu_us(pid) for name, pid in pids.items()}
            print(ms, file=client.stdin, flush=True)
            done = json.loads(client.stdout.readline() or sys.exit("the load has failed"))
            end = time.monotonic() + LIMIT_S
            while self.treatyd.counters()["transactions_now"]:
                if time.monotonic() > end:
                    sys.exit("phase two does not finish")
                time.sleep(0.05)
            for i, moved in enumerate((-done["transfers"], -done["sum_from"], done["transfers"], done["sum_to"])):
                expected[i] += moved
            return {
                "rate": done["transfers"] * 1e6 / done["us"],
                "p99": done["p99_us"] / 1000,
                **{
                    name: (cpu_us(pids[name]) - before[name]) / done["transfers"] if name in pids else 0
                    for name in PROCESSES
                },
            }

        with contextlib.ExitStack() as stack:
            payer, payee = map(self.dsn, self.names(engine))
            command = [
                self.build / "tests/bench/transfer_load",
                way,
                self.coordinator,
                payee,
                payer,
                *map(str, (WORKERS, ACCOUNTS, payees)),
                "text",
                "autocommit",
            ]
            if way == "python":
                pids["agent or proxy"], dsns = self.start_sidecar(stack, engine, engine == "parser")
                command = [
                    self.options.python,
                    "-B",
                    ROOT / "tests/bench/capture_worker.py",
                    *dsns,
                    str(WORKERS),
                    str(ACCOUNTS),
                ]
            client = stack.enter_context(
                subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=self.env)
            )
            pids["client"] = client.pid
            run(WARM_UP_MS)
            yield run
        if self.books(engine) != expected:
            sys.exit(f"{engine}, {way}: the books are wrong: {self.books(engine)}, expected {expected}")

    def transfers(self, way, payees=ACCOUNTS, engines=ENGINES):
        """Both loads stay connected, so that they can take short turns."""
        ways = {"parser": "at", "baseline": way} if way == "2pc" else dict.fromkeys(engines, way)
        with contextlib.ExitStack() as stack:
            runs = {engine: stack.enter_context(self.load(engine, ways[engine], payees)) for engine in ways}
            return self.compare(
                lambda engine: runs[engine](int(self.options.seconds * 1000)),
                tuple(ways),
                rounds=3 * self.options.rounds,
            )

    def bulk_update(self, engine):
        """The second UPDATE is timed, in a table that has just been rewritten."""
        name = self.names(engine)[0]
        update = "UPDATE account SET frozen = frozen + 1"
        said = self.sql(name, "VACUUM FULL account", update + " WHERE id = 1", "\\timing", update)
        return {"ms": float(said.split("Time: ")[1].split()[0])}

    def rollback(self, engine, rows):
        name, before = self.names(engine)[0], self.books(engine)
        with contextlib.ExitStack() as stack:
            _, (proxied, _) = self.start_sidecar(stack, engine, True)
            self.sql(name, "VACUUM FULL account")
            xid = self.post("transactions", {"name": "bulk", "timeout_ms": 600000})["xid"]
            Databases.output(
                "psql",
                "-Xq",
                proxied,
                f"-cSET treaty_xid = '{xid}'",
                f"-cUPDATE account SET balance = balance + 1 WHERE id <= {rows}",
            )
            began = time.monotonic()
            status = self.post(f"transactions/{xid}/rollback", {"wait_ms": 60000})["status"]
            spent = time.monotonic() - began
        if status != "Rollbacked" or self.books(engine) != before:
            sys.exit(f"the rollback of {rows} rows is {status}, or the books are wrong")
        return {"ms": spent * 1000}

    def post(self, route, body):
        token = (self.treatyd.data / "token").read_text().strip()
        return fetch(
            f"{self.env['TREATY_COORDINATOR_URL']}/api/v1/{route}", body, {"Authorization": "Bearer " + token}
        )[1]

    def compare(self, measure_one, engines=ENGINES, rounds=None):
        runs = [
            {engine: measure_one(engine) for engine in random.sample(engines, len(engines))}
            for _ in range(rounds or self.options.rounds)
        ]
        return [
            {figure: statistics.median(r[engine][figure] for r in runs) for figure in runs[0][engine]}
            for engine in engines
        ]

    def bloat(self, minutes):
        name, slice_ms = self.names("capture")[0], int(minutes * 60000 / 20)
        size = "SELECT sum(pg_total_relation_size(oid)) / 1e6 FROM pg_class WHERE relkind = 'r' AND relnamespace = 'treaty_at'::regnamespace"
        with self.load("capture", "at") as run, contextlib.ExitStack() as stack:
            for n in range(20):
                if n == 4:
                    stack.enter_context(
                        subprocess.Popen(
                            [
                                "psql",
                                "-Xq",
                                "-o",
                                os.devnull,
                                self.dsn(name),
                                f"-cSELECT pg_current_xact_id(), pg_sleep({slice_ms / 500})",
                            ]
                        )
                    )
                figures = run(slice_ms)
                print(
                    f"{(n + 1) * slice_ms / 1000:4.0f} s: {figures['rate']:5.0f} transfers/s, p99 {figures['p99']:.0f} ms,"
                    f" {float(self.sql(name, size)):.1f} MB" + ", beside an open transaction" * (n in (4, 5)),
                    flush=True,
                )


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("--seconds", type=float, default=1.5)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="")
    parser.add_argument("--python", help="a Python that has psycopg")
    parser.add_argument("--page", type=Path)
    parser.add_argument("--bloat", type=float)
    options = parser.parse_args()
    if options.page and options.only:
        parser.error("--page needs all rows")
    measure.treaty = str(options.build.resolve() / "bin/treaty")
    machine, rows = measure.machine(), []
    with contextlib.ExitStack() as stack:
        b = Bench(stack, options)
        if options.bloat:
            b.bloat(options.bloat)
            return
        for work, compare in {
            "AT with libtreaty": lambda: b.transfers("at"),
            "AT with 16 Python processes: the parser by the proxy, capture directly": lambda: b.transfers("python"),
            "AT with libtreaty, 10 % rolled back": lambda: b.transfers("declines"),
            "Baseline: PostgreSQL's two-phase commit in capture's place": lambda: b.transfers("2pc"),
            "AT with libtreaty, one hot row": lambda: b.transfers("at", 1),
            "Plain SQL by key, without Treaty": lambda: b.transfers("plain"),
            "Plain SQL by key, after `--wait-reads`": lambda: b.transfers("plain", engines=WITH_WAITING_READS),
            "Plain `UPDATE` of 100,000 rows": lambda: b.compare(b.bulk_update),
            "Plain `UPDATE` of 100,000 rows, after `--wait-reads`": lambda: b.compare(
                b.bulk_update, WITH_WAITING_READS
            ),
            "Rollback of 10,000 rows": lambda: b.compare(lambda engine: b.rollback(engine, 10000)),
            # The parser's lock keys would not fit in one request.
            "Rollback of 100,000 rows": lambda: [
                None,
                *b.compare(lambda engine: b.rollback(engine, 100000), ("capture",)),
            ],
        }.items():
            if not re.search(options.only, work):
                continue
            if "Python" in work and not options.python:
                subprocess.run([ROOT / "tests/clients/python/build", b.build / "bench-python"], check=True)
                options.python = b.build / "bench-python/env/bin/python"
            parsed, captured = both = compare()
            figure, unit = ("rate", "/s") if "rate" in captured else ("ms", " ms")
            rows.append(
                [
                    work,
                    *(f"{f[figure]:.0f}{unit}" if f else "Refused" for f in both),
                    f"{captured[figure] / parsed[figure]:.2f}" if parsed else "-",
                ]
            )
            print(*rows[-1], sep=" | ", flush=True)
            for label, f in zip(("parser", "2PC") if "two-phase" in work else ENGINES, both, strict=True):
                if figure == "rate":
                    print(
                        f"  {label}: p99 {f['p99']:.0f} ms; CPU in µs:",
                        ", ".join(f"{name} {f[name]:.0f}" for name in PROCESSES),
                        flush=True,
                    )
    if options.page:
        measure.write_page(
            options.page, "capture figures", machine + "\n\n" + table(["Work", "Parser", "Capture", "Ratio"], rows)
        )


main()
