#!/usr/bin/env python3
"""What capture costs a writer outside global transactions, with and without the extension.

usage: writers.py BUILD [--rounds N]

One pgbench client sends a prepared UPDATE by key in autocommit, to databases whose reads wait. The databases take
turns. A figure is the server's median CPU time for one statement, and the share of plain SQL's rate that it allows.
"""

import argparse
import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
from measure import ROOT, show, table  # noqa: E402
from transfer import cpu_us  # noqa: E402

sys.path += [str(ROOT / "tests/live/script")]
from fixture import output  # noqa: E402
from variant import native_library  # noqa: E402

ACCOUNTS = """CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, frozen bigint NOT NULL);
INSERT INTO account SELECT generate_series(0, 9999), 0, 0; ANALYZE account"""
# For a number of rows: the condition, and how many statements make a turn.
UPDATES = {1: ("id = :id", 3000), 100: ("id BETWEEN :id AND :id + 99", 500)}
PATHS = {"plain": "Plain SQL", "capture": "Capture", "native": "Capture with the extension"}


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the table into this page")
    args = parser.parse_args()
    treaty = args.build.resolve() / "bin/treaty"
    runs: dict[tuple[str, int], list[float]] = {(path, rows): [] for rows in UPDATES for path in PATHS}
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="treaty-writers-")))
        folder.chmod(0o755)  # under root, the database runs as another user
        command = [str(ROOT / "scripts/servers"), "run", f"{folder}/db", str(os.getpid()), "postgresql"]
        servers = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(servers.terminate)
        assert servers.stdout
        admin = dict(line.split() for line in servers.stdout if " " in line)["postgresql"]
        server = int((folder / "db/postgresql/data/postmaster.pid").read_text("ascii").split()[0])
        programs = output("psql", "-XAt", admin, "-cSELECT setting FROM pg_config WHERE name = 'BINDIR'").strip()
        urls = {path: f"{admin.rsplit('/', 1)[0]}/{path}" for path in PATHS}
        for path, url in urls.items():
            output("psql", "-X", admin, f"-cCREATE DATABASE {path}")
            output("psql", "-X", url, "-c", ACCOUNTS)
            if path != "plain":
                native = ["--native-library", native_library(treaty)] if path == "native" else []
                output(treaty, "at", "install", *native, url)
        for turn in range(args.rounds):
            for path, rows in reversed(runs) if turn % 2 else runs:
                condition, count = UPDATES[rows]
                script = folder / "update.sql"
                update = f"UPDATE account SET frozen = frozen + 1 WHERE {condition}"
                script.write_text(f"\\set id random(0, 9900)\n{update};\n")
                before = cpu_us(server)
                output(f"{programs}/pgbench", "-n", "-Mprepared", f"-t{count}", f"-f{script}", urls[path])
                runs[path, rows].append((cpu_us(server) - before) / count)

    def cells(path: str, rows: int) -> list[str]:
        shares = [plain / own for plain, own in zip(runs["plain", rows], runs[path, rows], strict=True)]
        return [f"{statistics.median(runs[path, rows]):.0f}", f"{statistics.median(shares):.2f}"]

    lines = [[title, *(cell for rows in UPDATES for cell in cells(path, rows))] for path, title in PATHS.items()]
    show(
        table(["Path", "One row: CPU, µs", "Share", "100 rows: CPU, µs", "Share"], lines), args.page, "writers figures"
    )


if __name__ == "__main__":
    main()
