#!/usr/bin/env python3
"""What a hotel booking costs on MySQL: in Go and Python through strict proxies, and in C with libtreaty.

Its schema has what the shops lack: composite and text keys, JSON, a cascade and a trigger. Its 12 statements, in
packages/booking/statements.txt, lock and update a range, insert several rows, delete and upsert.

Each program has eight clients, and declines every tenth booking between its two databases. Its arguments are that file,
and a port and a name for each database. For each number of seconds on its input, it prints how many bookings committed.

The builds take turns, each with its own treatyd, proxies and libtreaty, but with the same packages. A figure is the median
CPU time of all processes for one committed booking, with phase two. The books are checked after each run.
"""

import argparse
import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from measure import ROOT, show, table  # noqa: E402
from transfer import cpu_us  # noqa: E402

sys.path += [str(ROOT / "tests"), str(ROOT / "tests/live/script"), str(ROOT / "tests/clients")]
from fixture import ENV, Process, Treatyd, check, check_equal, free_port, output, until  # noqa: E402
from python_env import python_env  # noqa: E402
from world import Shell  # noqa: E402

PROGRAMS = ROOT / "tests/bench/packages/booking"
NUMBERS = "CREATE TABLE numbers (n int PRIMARY KEY); INSERT INTO numbers VALUES " + ",".join(
    f"({n})" for n in range(1000)
)
# Each of these counts the committed bookings.
BOOKS = (
    "SELECT -sum(free) DIV 3 FROM inventory; SELECT count(*) DIV 3 FROM booked_night; SELECT sum(visits) FROM guest",
    "SELECT -sum(balance) DIV 240 FROM wallet; SELECT count(*) FROM ledger; SELECT sum(points) FROM loyalty",
)


class Run(NamedTuple):
    rate: float
    cpu_ms: float  # the sum of the next three
    program_ms: float
    database_ms: float
    treaty_ms: float  # treatyd and the proxies


class Site:
    """One program with its databases and daemons. `build` is a build folder, or an installation's prefix."""

    def __init__(
        self, stack: contextlib.ExitStack, folder: Path, url: str, build: Path, argv: list[str], has_proxies: bool
    ) -> None:
        server, admin = urlsplit(url), Shell(url)
        self.server_pid = int(Path(admin("SELECT @@pid_file")[0][0]).read_text("ascii"))
        self.tc = (
            Treatyd(build / "bin/treatyd", str(folder), "--http-rate-known=0", "--log-level=error").start().ready()
        )
        stack.callback(self.tc.kill)
        self.daemon_pids, self.shells, self.booked = [self.tc.process.pid], [], 0
        argv = [*argv, str(PROGRAMS / "statements.txt")]
        for name in f"{folder.name}_hotel", f"{folder.name}_billing":
            admin(f"CREATE DATABASE {name}")
            self.shells.append(Shell(database := server._replace(path=name).geturl()))
            self.shells[-1](NUMBERS + ";\n" + (PROGRAMS / "schema.sql").read_text("utf-8"))
            port = free_port() if has_proxies else server.port
            if has_proxies:
                flags = f"--listen=mysql://127.0.0.1:{port}", "--database", database, "--coordinator", self.tc.address
                command = [build / "bin/treaty", "proxy", "--application=booking", *flags]
                proxy = Process(command, f"{folder}/{name}.log")
                stack.callback(proxy.start().kill)
                proxy.says("proxy ready")
                self.daemon_pids.append(proxy.process.pid)
            argv += [str(port), name]
        env = ENV | {"TREATY_COORDINATOR_URL": self.tc.url, "TREATY_TOKEN_FILE": self.tc.data + "/token"}
        env |= {"PYTHONPATH": str(ROOT / "clients/python/src"), "PYTHONDONTWRITEBYTECODE": "1"}
        if not has_proxies:  # the program's own path leads to the build's library
            env |= {"TREATY_COORDINATOR": self.tc.address, "LD_LIBRARY_PATH": str(build / "lib")}
        pipe = subprocess.PIPE
        self.program = stack.enter_context(subprocess.Popen(argv, stdin=pipe, stdout=pipe, text=True, env=env))

    def book(self, seconds: float) -> tuple[int, float]:
        """Returns the commits and their rate, once their undo records are deleted."""
        assert self.program.stdout
        began = time.monotonic()
        print(seconds, file=self.program.stdin, flush=True)
        answer = self.program.stdout.readline()
        check("each booking commits or is declined", bool(answer))
        rate = int(answer) / (time.monotonic() - began)
        left = "SELECT count(*) FROM undo_log WHERE log_status = 0"
        until("phase two", lambda: all(sql(left) == [("0",)] for sql in self.shells))
        self.booked += int(answer)
        return int(answer), rate

    def measure(self, seconds: float) -> Run:
        def clocks() -> list[float]:
            return [cpu_us(self.program.pid), cpu_us(self.server_pid), sum(map(cpu_us, self.daemon_pids))]

        self.book(1)  # puts the timed caches into their steady state
        before = clocks()
        count, rate = self.book(seconds)
        cpu_ms = [(end - start) / 1000 / count for start, end in zip(before, clocks(), strict=True)]
        books = [int(row[0]) for sql, sums in zip(self.shells, BOOKS, strict=True) for row in sql(sums)]
        check_equal("the books", books, [self.booked] * 6)
        return Run(rate, sum(cpu_ms), *cpu_ms)


def prepare(stack: contextlib.ExitStack, build: Path, server: str) -> tuple[Path, str, dict[str, list[str]]]:
    """Returns a folder, the server's URL, and each language's command."""
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="treaty-booking-")))
    folder.chmod(0o755)  # under root, the database runs as another user
    command = [str(ROOT / "scripts/servers"), "run", f"{folder}/db", str(os.getpid()), server]
    servers = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
    stack.callback(servers.terminate)
    assert servers.stdout
    urls = dict(line.split() for line in servers.stdout if " " in line)
    output("go", "build", "-buildvcs=false", "-o", folder / "booking", cwd=PROGRAMS)
    python = python_env(str(build.parent / "bench"), str(PROGRAMS.parent / "requirements.txt")) + "/python"
    return (
        folder,
        urls[server],
        {
            "Go": [f"{folder}/booking"],
            "Python": [python, str(PROGRAMS / "booking.py")],
            "C": [str(build / "tests/bench/booking_load")],
        },
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument(
        "--baseline", type=Path, metavar="PREFIX", help="also measure the Treaty that is installed there"
    )
    parser.add_argument("--server", choices=("mysql", "mariadb"), default="mysql")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=4)
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the table into this page")
    args = parser.parse_args()
    builds = {"Baseline": args.baseline.resolve()} if args.baseline else {}
    builds["Treaty"] = args.build.resolve()
    runs: dict[tuple[str, str], list[Run]] = defaultdict(list)
    with contextlib.ExitStack() as stack:
        folder, url, commands = prepare(stack, builds["Treaty"], args.server)
        for language, argv in commands.items():
            with contextlib.ExitStack() as running:
                sites = {
                    title: Site(running, folder / f"{language}_{title}".lower(), url, build, argv, language != "C")
                    for title, build in builds.items()
                }
                for site in sites.values():
                    site.book(2)
                for turn in range(args.rounds):
                    for title in list(sites)[:: -1 if turn % 2 else 1]:
                        runs[language, title].append(sites[title].measure(args.seconds))
    lines = []
    for (language, title), own in runs.items():
        rate, *cpu_ms = map(statistics.median, zip(*own, strict=True))
        ratios = [a.cpu_ms / b.cpu_ms for a, b in zip(own, runs[language, next(iter(builds))], strict=True)]
        ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        lines.append([language, title, f"{rate:.0f}", *(f"{ms:.1f}" for ms in cpu_ms), ratio if args.baseline else ""])
    headings = ["Language", "Build", "Commits/s", "CPU, ms", "Program", "Database server", "Treaty's daemons"]
    show(table([*headings, "CPU over the first build's"], lines), args.page, "booking figures")


if __name__ == "__main__":
    main()
