#!/usr/bin/env python3
"""treatyd beside an earlier release and the bare limit, in one run.

usage: compare.py BUILD [--seconds N] [--rounds N] [--only TEXT]
                  [--unfinished N] [--json FILE] [--page FILE]
                  [--growth FILE]

The same client, `treaty bench` of BUILD, drives all of them in turns on this
machine: this build, the release OLD, which is built once and kept beside BUILD,
`bare`, which does nothing but answer and sync, and `group`: this build with its
store on a PostgreSQL whose commits wait for a standby. Nothing is asserted. Each
figure is the median of the rounds; CPU time a transaction says more than
transactions a second on a machine that does other work.

Behind that comes what it takes to be large (size.py), with --unfinished others.

--growth measures only how a group grows (group.py), and writes that into FILE.
"""
import argparse
import contextlib
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
import group  # noqa: E402
import measure  # noqa: E402
import size  # noqa: E402
from measure import FIGURES, ROOT, Row, Server, median, write_page  # noqa: E402

OLD = "d7b9a56"

ROWS = (
    measure.MANY,
    Row("three AT branches", "at", 3),
    Row("one TCC branch", "tcc"),
    Row("rollback, one AT branch", "rollback"),
    Row("saga, one step", "saga"),
    Row("one TCC branch over HTTP", "tcc", 1, 64, 1, "http"),
    Row("one AT branch, Seata's clients", "at", door="seata"),
    Row("no branch", "empty"),
    measure.ALONE,
    Row("one AT branch, deferred begin", "at", more=("--deferred",)),
    Row("one client alone, deferred begin", "at", 1, 1, 1, more=("--deferred",)),
)


def build_old(build: Path) -> Path | None:
    """treatyd of OLD; None after saying why there is none."""
    kept = build.parent / ("treatyd-" + OLD)
    if kept.exists():
        return kept
    if subprocess.run(["git", "-C", ROOT, "cat-file", "-e", OLD + "^{commit}"],
                      capture_output=True, check=False).returncode:
        print("The release %s is not in this clone (git fetch --unshallow gets "
              "it), so there is nothing to compare with." % OLD)
        return None
    tree = build.parent / ("tree-" + OLD)
    git = ["git", "-C", str(ROOT), "worktree"]
    log = build.parent / (OLD + ".log")
    print("building the release %s, once; see %s" % (OLD, log), flush=True)
    with open(log, "wb") as out:
        subprocess.run([*git, "remove", "--force", str(tree)], check=False,
                       stdout=out, stderr=out)
        for command in (
                [*git, "add", "--detach", str(tree), OLD],
                ["cmake", "--preset", "release", "-S", str(tree),
                 "-DTREATY_CONSOLE=OFF", "-DBUILD_TESTING=OFF"],
                ["cmake", "--build", str(tree / "build/release"),
                 "--target", "treatyd"]):
            if subprocess.run(command, stdout=out, stderr=out, cwd=tree if
                              command[0] == "cmake" else ROOT,
                              check=False).returncode:
                print("It does not build here: " + " ".join(command))
                return None
        shutil.copy(tree / "build/release/tc/host/treatyd", kept)
        subprocess.run([*git, "remove", "--force", str(tree)], check=False,
                       stdout=out, stderr=out)
    return kept


def show(row: Row, measured: dict[str, list[dict[str, Any]]]) -> None:
    """A table of its servers, and how they stand to the first one."""
    print("\n%s: %d x %d at once" % (row.what, row.clients, row.in_flight))
    print("  %-9s" % "" + "".join("%11s" % f[0] for f in FIGURES))
    medians = {}
    for name, runs in measured.items():
        values = [median(runs, *path) for _, _, path in FIGURES]
        medians[name] = values
        if not runs:
            continue
        print("  %-9s" % name + "".join(
            "%11s" % ("unknown" if value is None else form % value)
            for value, (_, form, _) in zip(values, FIGURES, strict=True)))
    for name in list(measured)[1:]:
        ours, theirs = medians["new"], medians[name]
        if measured[name]:
            print("  new/%-5s" % name + "".join(
                "%11s" % ("%.2f" % (a / b) if a and b else "-")
                for a, b in zip(ours, theirs, strict=True)), flush=True)


def compare(servers: list[Server], rows: list[Row], seconds: float,
            rounds: int) -> list[dict[str, Any]]:
    found = []
    for row in rows:
        measured: dict[str, list[dict[str, Any]]] = {
            s.name: [] for s in servers}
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


def markdown(found: list[dict[str, Any]], large: dict[str, Any],
             load: float) -> str:
    """What docs/reference/performance.md shows of it."""
    with open("/proc/cpuinfo", encoding="utf-8") as f:
        processor = next(line.split(": ")[1].strip() for line in f
                         if line.startswith("model name"))
    lines = ["%d processors (%s), %s, beside other programs with a load of %.0f."
             % (os.cpu_count() or 1, processor, time.strftime("%Y-%m-%d"), load),
             "",
        "| | clients × at once | tx/s | half, ms | 99 %, ms | CPU, µs/tx | "
        "syncs/tx | bare limit: tx/s, µs/tx |", "|---|---|---|---|---|---|---|---|"]
    for one in found:
        row = Row(**one["row"])
        cells = []
        for name in ("new", "bare"):
            values = [median(one["runs"].get(name, []), *path)
                      for _, _, path in FIGURES]
            cells.append(["-" if value is None else form % value for
                          value, (_, form, _) in zip(values, FIGURES,
                                                     strict=True)])
        lines.append("| %s | %d × %d | %s | %s, %s |" % (
            row.what, row.clients, row.in_flight, " | ".join(cells[0]),
            cells[1][0], cells[1][3]))
    lines += ["", *group.beside_a_file(found)]
    if large:
        lines += ["", "| how large it may be | |", "|---|---|"]
        lines += ["| %s | %.4g |" % item for item in large["new"].items()]
    return "\n".join(lines)


def everything(options: argparse.Namespace, build: Path, folder: Path,
               database: group.Database) -> None:
    load = os.getloadavg()[0]
    old = build_old(build)
    program = build / "tc/host/treatyd"
    programs = {"new": program, "old": old,
                "bare": build / "tests/bench/bare"}
    servers = [Server(name, program, folder)
               for name, program in programs.items() if program]
    servers.append(Server("group", program, folder,
                          *database.settings()))
    try:
        for server in servers:
            server.start()
        print("new: this build; old: %s; bare: answers and syncs, no more; "
              "group: this build, its store on PostgreSQL" % OLD)
        found = compare(servers, [r for r in ROWS if options.only in r.what],
                        options.seconds, options.rounds)
    finally:
        for server in servers:
            server.kill()
    large = {}
    if options.unfinished:
        large = size.compare(
            {name: program for name, program in programs.items() if program},
            folder, options.unfinished, options.rounds)
    if options.json:
        options.json.write_text(json.dumps({"rows": found, "size": large}),
                                encoding="utf-8")
    if options.page:
        write_page(options.page, markdown(found, large, load))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("build", type=Path)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", metavar="TEXT",
                        help="rows with this in their name")
    parser.add_argument("--unfinished", type=int, default=100000, metavar="N",
                        help="0: leave out how large it may be")
    parser.add_argument("--json", type=Path, metavar="FILE",
                        help="keep all that was measured")
    parser.add_argument("--page", type=Path, metavar="FILE",
                        help="write the figures into docs/reference/performance.md")
    parser.add_argument("--growth", type=Path, metavar="FILE",
                        help="write how a group grows into docs/operate/high-availability.md")
    options = parser.parse_args()
    build = options.build.resolve()
    measure.treaty = str(build / "tc/cli/treaty")

    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(
            prefix="bench-", dir=build.parent)))
        database = stack.enter_context(group.Database(folder))
        if options.growth:
            write_page(options.growth, group.growth(
                build, database, options.seconds, options.rounds,
                options.unfinished))
        else:
            everything(options, build, folder, database)


if __name__ == "__main__":
    main()
