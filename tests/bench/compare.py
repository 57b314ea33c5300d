#!/usr/bin/env python3
"""Benchmarks treatyd against a baseline commit and a minimal server, in one run.

usage: compare.py BUILD [--baseline COMMIT] [--seconds N] [--rounds N]
                  [--only TEXT] [--unfinished N] [--json FILE] [--page FILE]
                  [--growth FILE]

One client, `treaty bench` of BUILD, drives four servers alternately:

  new    the treatyd of BUILD
  old    the treatyd of the baseline, built once and kept beside BUILD
  bare   a minimal server that only answers and calls fsync
  group  the treatyd of BUILD with its store on a PostgreSQL that has a
         synchronous standby

Nothing is asserted. Each figure is the median of the rounds. On a machine that
does other work, CPU time per transaction is more reliable than throughput.

The capacity measurements (size.py) follow, with --unfinished active transactions.
--growth runs only the cluster measurements (group.py).
"""

import argparse
import contextlib
import json
import random
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
import group  # noqa: E402
import measure  # noqa: E402
import size  # noqa: E402
from measure import FIGURES, ROOT, Row, Server, median, write_page  # noqa: E402

BASELINE = "d7b9a56"  # release 0.1.0

ROWS = (
    measure.MANY,
    Row("three AT branches", "at", 3),
    Row("one TCC branch", "tcc"),
    Row("rollback, one AT branch", "rollback"),
    Row("saga, one step", "saga"),
    Row("one TCC branch over HTTP", "tcc", 1, 64, 1, "http"),
    Row("one AT branch, Seata protocol", "at", door="seata"),
    Row("no branch", "empty"),
    measure.ALONE,
    Row("one AT branch, deferred begin", "at", more=("--deferred",)),
    Row("single client, deferred begin", "at", 1, 1, 1, more=("--deferred",)),
)
NOT_IN_PAGE = (
    "one AT branch, Seata protocol",
    "no branch",
    "one AT branch, deferred begin",
    "single client, deferred begin",
)


def build_baseline(build: Path, baseline: str) -> Path | None:
    """The treatyd of that commit; None after printing why there is none."""
    found = subprocess.run(
        ["git", "-C", ROOT, "rev-parse", "--verify", baseline + "^{commit}"],
        capture_output=True,
        text=True,
        check=False,
    )
    if found.returncode:
        print(
            "The baseline %s is not in this clone (try git fetch --unshallow), "
            "so there is nothing to compare with." % baseline
        )
        return None
    commit = found.stdout[:7]
    kept = build.parent / ("treatyd-" + commit)
    if kept.exists():
        return kept
    tree = build.parent / ("tree-" + commit)
    git = ["git", "-C", str(ROOT), "worktree"]
    log = build.parent / (commit + ".log")
    print("building the baseline %s, once; see %s" % (commit, log), flush=True)
    with open(log, "wb") as out:
        subprocess.run([*git, "remove", "--force", str(tree)], check=False, stdout=out, stderr=out)
        for command in (
            [*git, "add", "--detach", str(tree), found.stdout.strip()],
            ["cmake", "--preset", "release", "-S", str(tree), "-DTREATY_CONSOLE=OFF", "-DBUILD_TESTING=OFF"],
            ["cmake", "--build", str(tree / "build/release"), "--target", "treatyd"],
        ):
            if subprocess.run(
                command, stdout=out, stderr=out, cwd=tree if command[0] == "cmake" else ROOT, check=False
            ).returncode:
                print("The baseline does not build here: " + " ".join(command))
                return None
        # Its folder depends on the commit.
        shutil.copy(next(path for path in (tree / "build/release").rglob("treatyd") if path.is_file()), kept)
        subprocess.run([*git, "remove", "--force", str(tree)], check=False, stdout=out, stderr=out)
    return kept


def show(row: Row, measured: dict[str, list[dict[str, Any]]]) -> None:
    """A table of its servers, and how they stand to the first one."""
    print("\n%s: %d clients x %d in flight" % (row.what, row.clients, row.in_flight))
    print("  %-9s" % "" + "".join("%11s" % f[0] for f in FIGURES))
    medians = {}
    for name, runs in measured.items():
        values = [median(runs, *path) for _, _, path in FIGURES]
        medians[name] = values
        if not runs:
            continue
        print(
            "  %-9s" % name
            + "".join(
                "%11s" % ("unknown" if value is None else form % value)
                for value, (_, form, _) in zip(values, FIGURES, strict=True)
            )
        )
    for name in list(measured)[1:]:
        ours, theirs = medians["new"], medians[name]
        if measured[name]:
            print(
                "  new/%-5s" % name
                + "".join("%11s" % ("%.2f" % (a / b) if a and b else "-") for a, b in zip(ours, theirs, strict=True)),
                flush=True,
            )


def compare(servers: list[Server], rows: list[Row], seconds: float, rounds: int) -> list[dict[str, Any]]:
    found = []
    for row in rows:
        measured: dict[str, list[dict[str, Any]]] = {s.name: [] for s in servers}
        # One client mostly waits for the disk, whose speed changes within seconds.
        turns, share = (rounds * 16, 1 / 6) if row.clients == 1 else (rounds, 1)
        for _ in range(turns):
            # Nobody is always behind the same one, which may still be writing.
            for server in random.sample(servers, len(servers)):
                run = server.bench(row, seconds * share)
                if run:
                    measured[server.name].append(run)
        show(row, measured)
        found.append({"row": row._asdict(), "runs": measured})
    return found


def markdown(found: list[dict[str, Any]], large: dict[str, Any]) -> str:
    """The single-coordinator figures of docs/reference/performance.md."""

    def line(what, row, runs):
        values = [median(runs, *path) for _, _, path in FIGURES]
        return [
            what,
            "%d × %d" % (row.clients, row.in_flight),
            *("-" if value is None else form % value for value, (_, form, _) in zip(values, FIGURES, strict=True)),
        ]

    measured = [(Row(**one["row"]), one["runs"]) for one in found]
    parts = [
        measure.machine(),
        measure.table(
            ["Workload", "Clients × in flight", "tx/s", "p50, ms", "p99, ms", "CPU, µs/tx", "fsyncs/tx"],
            [line(row.what, row, runs["new"]) for row, runs in measured if row.what not in NOT_IN_PAGE],
        ),
    ]
    if large:
        parts.append(size.summary(large["new"]))
    return "\n\n".join(parts)


def everything(options: argparse.Namespace, build: Path, folder: Path, database: group.Database) -> None:
    old = build_baseline(build, options.baseline)
    program = build / "bin/treatyd"
    programs = {"new": program, "old": old, "bare": build / "tests/bench/bare"}
    servers = [Server(name, program, folder) for name, program in programs.items() if program]
    servers.append(Server("group", program, folder, *database.settings()))
    try:
        for server in servers:
            server.start()
        print(
            "new: this build; old: %s; bare: minimal server; "
            "group: this build, its store on PostgreSQL" % options.baseline
        )
        found = compare(servers, [r for r in ROWS if options.only in r.what], options.seconds, options.rounds)
    finally:
        for server in servers:
            server.kill()
    large = {}
    if options.unfinished:
        large = size.compare(
            {name: program for name, program in programs.items() if program}, folder, options.unfinished, options.rounds
        )
    if options.json:
        options.json.write_text(json.dumps({"rows": found, "size": large}), encoding="utf-8")
    if options.page:
        write_page(options.page, "figures", markdown(found, large))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("build", type=Path)
    parser.add_argument(
        "--baseline", default=BASELINE, metavar="COMMIT", help="the commit to compare with (%(default)s)"
    )
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", metavar="TEXT", help="only workloads with this in their name")
    parser.add_argument("--unfinished", type=int, default=100000, metavar="N", help="0 skips the capacity measurements")
    parser.add_argument("--json", type=Path, metavar="FILE", help="save the raw results")
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the tables into this page")
    parser.add_argument(
        "--growth", type=Path, metavar="FILE", help="measure only clusters, and write their tables into this page"
    )
    options = parser.parse_args()
    build = options.build.resolve()
    measure.treaty = str(build / "bin/treaty")

    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-", dir=build.parent)))
        database = stack.enter_context(group.Database(folder))
        if options.growth:
            write_page(
                options.growth,
                "cluster figures",
                group.growth(build, database, options.seconds, options.rounds, options.unfinished),
            )
        else:
            everything(options, build, folder, database)


if __name__ == "__main__":
    main()
