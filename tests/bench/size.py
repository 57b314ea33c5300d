"""What it takes to be large: memory, the slowest answers at half load, what a
transaction costs beside a full archive and many unfinished ones, and a start
after kill -9.

Each round has new servers, and each figure is the median of the rounds. The bare
limit gets the same half load: how late its slowest answers are is the machine's
doing.
"""

import contextlib
import os
import shutil
import statistics
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from measure import Row, Server

SECONDS = 5  # the tables are written several times meanwhile
ARCHIVE_FULL = 110000  # more than SMALL_ARCHIVE
SMALL_ARCHIVE = ("--archive-max=100000", "--history-max=1000000")
KEEP_ALL = ("--archive-max=10000000", "--history-max=100000000")

Figures = dict[str, float]


@contextlib.contextmanager
def running(server: Server) -> Iterator[Server]:
    try:
        server.start()
        yield server
    finally:
        server.kill()
        shutil.rmtree(server.data)


def run(server: Server, *more: str) -> dict[str, Any]:
    got = server.bench(Row("size", "at", more=more), SECONDS)
    assert got
    return got


def half_of(full: dict[str, Any]) -> int:
    return max(1, int(full["transactions_per_second"] / 2))


def fill_archive(server: Server) -> None:
    while server.counters()["committed"] < ARCHIVE_FULL:
        run(server)


def at_rate(server: Server, rate: int, what: str) -> Figures:
    os.sync()  # or what the build and earlier servers wrote holds up a sync
    times = run(server, "--rate", str(rate))["latency_us"]
    return {what + ": p50, ms": times["p50"] / 1000, what + ": p99, ms": times["p99"] / 1000}


def on_one_processor(server: Server) -> Figures:
    """With its load. A virtual machine that uses up its share of the host is
    stopped for a while; so it does not, and who is late is so by our doing."""
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(allowed)})
    try:
        with running(server):
            fill_archive(server)
            return at_rate(server, half_of(run(server)), "50 % load, full archive, one CPU")
    finally:
        os.sched_setaffinity(0, allowed)


def cpu_us_each(server: Server) -> float:
    """Of the transactions that somebody else begins meanwhile."""
    cpu_us, begun = server.cpu_and_memory()[0], server.counters()["begun"]
    time.sleep(SECONDS)
    return (server.cpu_and_memory()[0] - cpu_us) / (server.counters()["begun"] - begun)


def beside_unfinished(server: Server, n: int) -> Figures:
    found = {}
    time.sleep(1)  # what it still has to write is memory, too
    _, before = server.cpu_and_memory()
    bench = server.fill(n)
    try:
        found["memory per active transaction, bytes"] = (server.cpu_and_memory()[1] - before) / n
        found["CPU with %d active, µs/tx" % n] = cpu_us_each(server)
        with server.listen():
            found["CPU with %d active and a console, µs/tx" % n] = cpu_us_each(server)
        server.kill()
    finally:
        bench.kill()
        bench.wait()
    ready_s, cpu_s = server.restart()
    found["restart after kill -9 with %d active, s" % n] = ready_s
    found["CPU time of that restart, s"] = cpu_s
    return found


def one_round(name: str, programs: dict[str, Path], folder: Path, n: int) -> Figures:
    found = {}
    with running(Server(name, programs[name], folder, *KEEP_ALL)) as server:
        found["memory when idle, MB"] = server.cpu_and_memory()[1] / 1e6
        fresh = run(server)
        found["CPU with a new store, µs/tx"] = fresh["cpu_us_per_transaction"]
        rate = half_of(fresh)
        found |= at_rate(server, rate, "50 % load")
    with running(Server("bare", programs["bare"], folder)) as server:
        found |= at_rate(server, rate, "50 % load, minimal server")
    found |= on_one_processor(Server(name, programs[name], folder, *SMALL_ARCHIVE))
    with running(Server(name, programs[name], folder, *SMALL_ARCHIVE)) as server:
        fill_archive(server)
        found |= at_rate(server, rate, "50 % load, full archive")
        found["CPU with a full archive, µs/tx"] = run(server)["cpu_us_per_transaction"]
        return found | beside_unfinished(server, n)


def summary(figures):
    """The capacity figures of docs/reference/performance.md."""

    def figure(start):
        return next(item for item in figures.items() if item[0].startswith(start))

    restart, seconds = figure("restart after kill -9")
    return (
        "treatyd takes %.0f MB when idle, and %.0f bytes for each active "
        "transaction with one AT branch. At half of its maximum throughput, with "
        "a full archive, p50 is %.1f ms and p99 %.0f ms. A %s transactions takes "
        "%.2f s."
        % (
            figure("memory when idle")[1],
            figure("memory per active")[1],
            figure("50 % load, full archive: p50")[1],
            figure("50 % load, full archive: p99")[1],
            restart.removesuffix(", s"),
            seconds,
        )
    )


def compare(programs: dict[str, Path], folder: Path, n: int, rounds: int) -> dict[str, Figures]:
    print("\nCapacity", flush=True)
    folder /= "size"
    folder.mkdir()
    measured: dict[str, list[Figures]] = {name: [] for name in programs if name != "bare"}
    for _ in range(rounds):
        for name, runs in measured.items():
            runs.append(one_round(name, programs, folder, n))
    found = {
        name: {what: statistics.median(one[what] for one in runs) for what in runs[0]}
        for name, runs in measured.items()
    }
    print("  %-48s" % "" + "".join("%11s" % name for name in found) + "   new, round by round")
    for what in found["new"]:
        print(
            "  %-48s" % what
            + "".join("%11.4g" % values[what] for values in found.values())
            + "  "
            + "".join(" %.4g" % one[what] for one in measured["new"]),
            flush=True,
        )
    return found
