#!/usr/bin/env python3
"""Measures first pages, searches and an export through HTTP, on each kind of store.

usage: search.py BUILD [--keep DIR] [--stores local,postgresql,mariadb] [OPTION…]

The store has 1,000,000 completed transactions (archive_fill.c describes them) and
100,000 audit entries, and treatyd has 100,000 active ones. Filling takes longer than
measuring, so --keep reuses the stores in DIR for the seven days of archive_keep.
"""

import argparse
import contextlib
import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import measure
from measure import ROOT, Server

ROUNDS = 5
FINISHED = "transactions?state=finished&limit=50"
# What is asked, and whether it has a result; None: that depends on --active.
QUESTIONS = (
    ("first page, active", "transactions?limit=50&total=1", None),
    ("first page, completed", FINISHED, True),
    ("a status that one in 1,000 has", FINISHED + "&status=Rollbacked", True),
    ("a status that none has", FINISHED + "&status=CommitFailed", False),
    ("a mode that none has", FINISHED + "&mode=XA", False),
    ("a resource that none has", FINISHED + "&resource=http://nowhere", False),
    ("two filters that never meet", FINISHED + "&status=Rollbacked&name=refund", False),
    ("the name of the oldest", FINISHED + "&name=opening", True),
    ("the key of the oldest", FINISHED + "&business_key=order-1", True),
    ("a part of a key", FINISHED + "&text=4711", True),
    ("a short text that none has", FINISHED + "&text=zq", False),
    ("older than seven hours", FINISHED + "&until=7h", True),
    ("search: a key", "search?q=order-4711", True),
    ("search: four digits", "search?q=4711", True),
    ("search: the end of an xid", "search?q=0014133", True),
    ("search: a name", "search?q=refund", True),
    ("search: nothing", "search?q=nowhere", False),
    ("audit log, first page", "audit?limit=50", True),
    ("audit log, older than seven hours", "audit?until=7h&actor=admin", True),
    ("audit log, an actor that none has", "audit?actor=nobody", False),
    ("audit log, an action that none has", "audit?action=nothing", False),
)


class Client:
    def __init__(self, server: Server) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", server.http, timeout=120)
        self.token = (server.data / "token").read_text(encoding="utf-8").strip()

    def send(self, path: str) -> http.client.HTTPResponse:
        self.connection.request("GET", path, headers={"Authorization": "Bearer " + self.token})
        return self.connection.getresponse()

    def get(self, path: str) -> http.client.HTTPResponse:
        response = self.send(path)
        if response.status != 200:
            sys.exit("%s: %d %s" % (path, response.status, response.read().decode()))
        return response

    def timed(self, path: str) -> tuple[float, bytes]:
        began = time.monotonic()
        body = self.get(path).read()
        return (time.monotonic() - began) * 1000, body


@contextlib.contextmanager
def database(kind: str, folder: Path) -> Iterator[str]:
    """The location of the store."""
    if kind == "local":
        yield str(folder / "local/treaty.db")
        return
    with subprocess.Popen(
        [ROOT / "scripts/servers", "run", folder / (kind + "-server"), str(os.getpid()), kind],
        stdout=subprocess.PIPE,
        text=True,
    ) as servers:
        assert servers.stdout
        try:
            yield servers.stdout.readline().split()[1].replace(":treaty@", "@")
        finally:
            servers.terminate()


def wait_for_index(server: Server) -> None:
    """A search fails while treatyd rebuilds the index of a kept store."""
    client, end = Client(server), time.monotonic() + 600
    while time.monotonic() < end:
        response = client.send("/api/v1/" + FINISHED + "&mode=XA")
        response.read()
        if response.status == 200:
            break
        time.sleep(5)
    time.sleep(3)  # for its last part, and the checks after a start


def open_active(server: Server, count: int) -> None:
    """The transactions stay when the load generator is killed; its load does not."""
    if server.counters()["transactions_now"] < count:
        bench = server.fill(count, "--in-use")
        bench.kill()
        bench.wait()
        time.sleep(3)  # for the checkpoint
    print("  active: %d" % server.counters()["transactions_now"])


def ask_all(server: Server) -> dict[str, float]:
    client, figures = Client(server), {}
    for what, path, has_result in QUESTIONS:
        cpu_us = server.cpu_and_memory()[0]
        runs = [client.timed("/api/v1/" + path) for _ in range(ROUNDS)]
        cpu_us = server.cpu_and_memory()[0] - cpu_us
        rows = next(v for v in json.loads(runs[0][1]).values() if isinstance(v, list))
        if has_result is not None and bool(rows) != has_result:
            sys.exit("%s: %d results" % (path, len(rows)))
        figures[what + ", ms"] = statistics.median(ms for ms, _ in runs)
        print(
            "  %-44s %7.1f ms; the first time %7.1f; treatyd's CPU %3.0f"
            % (what, figures[what + ", ms"], runs[0][0], cpu_us / 1000 / ROUNDS),
            flush=True,
        )
    return figures


def export(server: Server, query: str) -> None:
    """The event loop's latency is that of /healthz, which it answers itself."""
    waits: list[float] = []
    memory = [server.cpu_and_memory()[1]]
    done = threading.Event()

    def watch() -> None:
        client = Client(server)
        while not done.wait(0.01):
            waits.append(client.timed("/healthz")[0])
            memory.append(server.cpu_and_memory()[1])

    watcher = threading.Thread(target=watch)
    watcher.start()
    began, lines = time.monotonic(), 0
    try:
        response = Client(server).get("/api/v1/export/transactions?state=finished&format=csv" + query)
        while chunk := response.read(1 << 18):
            lines += chunk.count(b"\n")
    finally:
        done.set()
        watcher.join()
    waits.sort()
    print(
        "  export of %d rows%s: %.1f s; memory %.0f MB before, at most %.0f MB; "
        "event loop p99 %.1f ms, maximum %.1f ms"
        % (
            lines - 1,
            query,
            time.monotonic() - began,
            memory[0] / 1e6,
            max(memory) / 1e6,
            waits[len(waits) * 99 // 100],
            waits[-1],
        ),
        flush=True,
    )


def measure_store(kind: str, folder: Path, args: argparse.Namespace) -> None:
    print("\n%s store" % kind, flush=True)
    server = Server(kind, args.build / "bin/treatyd", folder, "--coordinator=bench:1", keep=True)
    password = folder / "password"
    password.touch(0o600)
    password.write_text("treaty", encoding="utf-8")
    with database(kind, folder) as location:
        filled = server.data / "filled"
        if not filled.exists():
            subprocess.run([args.build / "tests/bench/archive_fill", location, str(args.completed)], check=True)
            filled.touch()
        if args.fill_only:
            return
        remote = ["--store", location, "--store-password-file", str(password), "--node=a"]
        try:
            print("  start: %.1f s" % server.start(*(remote if kind != "local" else [])))
            wait_for_index(server)
            open_active(server, args.active)
            slowest = max(ask_all(server).values())
            print("  the slowest took %.0f ms" % slowest)
            for query in args.export.split(",") if args.export != "none" else ():
                export(server, query and "&since=" + query)
        finally:
            server.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("build", type=Path)
    parser.add_argument("--keep", type=Path, metavar="DIR")
    parser.add_argument("--stores", default="local,postgresql,mariadb")
    parser.add_argument("--completed", type=int, default=1000000)
    parser.add_argument("--active", type=int, default=100000)
    parser.add_argument("--export", default="1d", metavar="SINCE,…", help="how far back each export goes, or none")
    parser.add_argument("--fill-only", action="store_true")
    args = parser.parse_args()
    measure.treaty = str(args.build / "bin/treaty")
    with tempfile.TemporaryDirectory() as scratch:
        folder = args.keep or Path(scratch)
        folder.mkdir(parents=True, exist_ok=True)
        folder.chmod(0o711)  # the databases' users must get there
        for kind in args.stores.split(","):
            measure_store(kind, folder, args)


if __name__ == "__main__":
    main()
