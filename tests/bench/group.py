"""Measures the cost of a store on PostgreSQL, and how a cluster scales.

Every commit waits for a synchronous standby. Everything runs on one machine, so the
tables show ratios, not what a cluster achieves on dedicated machines.
"""

import contextlib
import os
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType
from typing import IO, Any
from urllib.parse import urlsplit

from measure import ALONE, MANY, ROOT, Distance, Row, Server, machine, median

CLIENTS = (8, 64, 256)
DELAYS_MS = (0, 2, 10, 40)
LIMIT_S = 120


class Database:
    """PostgreSQL with a synchronous standby, in a folder of the run."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.schemas = folder / "database", 0

    def __enter__(self) -> "Database":
        servers = str(ROOT / "scripts/servers")
        self.folder.parent.chmod(0o711)  # its user must get there
        self.process = subprocess.Popen(
            [servers, "run", str(self.folder), str(os.getpid()), "postgresql"], stdout=subprocess.PIPE, text=True
        )
        assert self.process.stdout
        self.url = self.said(self.process.stdout, "postgresql")
        with subprocess.Popen([servers, "replica", str(self.folder)], text=True, stdout=subprocess.PIPE) as replica:
            assert replica.stdout
            self.said(replica.stdout, "replica")
        self.sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")
        self.sql("SELECT pg_reload_conf()")
        end = time.monotonic() + LIMIT_S
        while self.sql("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'") != "1":
            if time.monotonic() > end:
                sys.exit("the PostgreSQL has no synchronous standby")
            time.sleep(0.1)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.process.terminate()
        self.process.wait()

    @staticmethod
    def said(output: IO[str], what: str) -> str:
        """The URL behind that word."""
        for line in output:
            if line.startswith(what + " "):
                return line.split()[1]
        sys.exit("there is no PostgreSQL to measure; see above")

    def sql(self, text: str) -> str:
        return subprocess.run(
            ["psql", "-XAt", self.url, "-c", text], check=True, capture_output=True, text=True
        ).stdout.strip()

    def settings(self, node: str = "a", port: int = 0, schema: int = 0) -> list[str]:
        """Of a coordinator in a group of its own, or of that one; by that port."""
        if not schema:
            self.schemas += 1
        url = self.url
        if port:
            head, path = url.rsplit("/", 1)
            url = "%s:%d/%s" % (head.rsplit(":", 1)[0], port, path)
        return ["--store", "%s?schema=g%d" % (url, schema or self.schemas), "--coordinator=bench:1", "--node", node]


@contextlib.contextmanager
def running(*servers: Server) -> Iterator[Server]:
    """The first one leads, the others stand by."""
    try:
        servers[0].start()
        for standby in servers[1:]:
            standby.begin()
            until_code(standby, "/healthz", 200)
        yield servers[0]
    finally:
        for server in servers:
            server.kill()


def code_of(server: Server, path: str) -> int:
    try:
        with urllib.request.urlopen("http://127.0.0.1:%d%s" % (server.http, path), timeout=5) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return 0


def until_code(server: Server, path: str, code: int) -> None:
    end = time.monotonic() + LIMIT_S
    while code_of(server, path) != code:
        if time.monotonic() > end:
            sys.exit("%s does not answer %d; see its log" % (path, code))
        time.sleep(0.01)


def cell(runs: list[dict[str, Any]], *path: str) -> str:
    value = median(runs, *path)
    return "-" if value is None else "%.0f" % value if value >= 10 else "%.1f" % value


def cells(server: Server, rows: tuple[Row, ...], seconds: float, rounds: int) -> list[list[dict[str, Any]]]:
    found = []
    for row in rows:
        runs = [server.bench(row, seconds) for _ in range(rounds)]
        found.append([run for run in runs if run])
    return found


def by_clients(program: Path, database: Database, folder: Path, seconds: float, rounds: int) -> list[str]:
    """With no, one and two coordinators that stand by."""
    rows = tuple(Row("%d clients" % n, "at", 1, n, 8) for n in CLIENTS)
    found = {}
    for standbys in (0, 1, 2):
        names = ["clients-%d-%d" % (standbys, i) for i in range(standbys + 1)]
        first = database.settings(names[0])
        servers = [
            Server(name, program, folder, *(database.settings(name, schema=database.schemas) if i else first))
            for i, name in enumerate(names)
        ]
        with running(*servers) as leader:
            found[standbys] = cells(leader, rows, seconds, rounds)
    lines = [
        "| Clients × 8 in flight | No standby: tx/s | One standby: tx/s | Two standbys: tx/s |",
        "|---|---|---|---|",
    ]
    for i, clients in enumerate(CLIENTS):
        lines.append("| %d | %s |" % (clients, " | ".join(cell(found[n][i], "transactions_per_second") for n in found)))
    return lines


def by_delay(program: Path, database: Database, folder: Path, seconds: float, rounds: int) -> list[str]:
    lines = ["| Added database latency | 64 clients × 8 in flight: tx/s | Single client: p50, ms |", "|---|---|---|"]
    for ms in DELAYS_MS:
        with (
            Distance(program.parents[1], urlsplit(database.url).port, ms * 1000) as far,
            running(Server("delay-%d" % ms, program, folder, *database.settings(port=far.port))) as server,
        ):
            many, alone = cells(server, (MANY, ALONE), seconds, rounds)
        lines.append(
            "| %d ms | %s | %s |" % (ms, cell(many, "transactions_per_second"), cell(alone, "latency_us", "p50"))
        )
    return lines


def by_unfinished(program: Path, database: Database, folder: Path, most: int) -> list[str]:
    """How long after kill -9 of the leader the other one is ready."""
    found = []
    for n in (most // 100, most // 10, most):
        old = Server("old-%d" % n, program, folder, *database.settings("old"))
        heir = Server("heir-%d" % n, program, folder, *database.settings("heir", schema=database.schemas))
        with running(old, heir):
            bench = old.fill(n)
            cpu, _ = heir.cpu_and_memory()
            killed = time.monotonic()
            old.kill()
            until_code(heir, "/readyz", 200)
            ready = time.monotonic() - killed
            cpu = heir.cpu_and_memory()[0] - cpu
            bench.kill()
            bench.wait()
        found.append("%.1f s with %d (%.2f s of CPU time)" % (ready, n, cpu / 1e6))
    return [
        "After kill -9 of the leader, a standby is ready in a time that grows with "
        "the active transactions: " + ", ".join(found) + "."
    ]


def growth(build: Path, database: Database, seconds: float, rounds: int, unfinished: int) -> str:
    """The cluster tables of docs/reference/performance.md."""
    program, folder = build / "bin/treatyd", database.folder.parent
    tables = [[machine()], by_delay(program, database, folder, seconds, rounds)]
    if unfinished:
        tables.append(by_unfinished(program, database, folder, unfinished))
    text = "\n\n".join("\n".join(lines) for lines in tables)
    print(text, "", *by_clients(program, database, folder, seconds, rounds), sep="\n")
    return text
