#!/usr/bin/env python3
"""What a hooked statement outside global transactions costs under capture.

usage: outsiders.py BUILD [--rounds N] [--page FILE]

One client of Python's psycopg hook logs in as a service role. Plain SQL has neither the hook nor capture. A figure is
the median CPU time of client and server, or of its ratio to plain SQL's.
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

sys.path += [str(ROOT / "tests"), str(ROOT / "tests/live/script")]
from fixture import output  # noqa: E402
from python_env import python_env  # noqa: E402
from variant import native_library  # noqa: E402

SCHEMA = """SET ROLE shop; CREATE TABLE account (id int PRIMARY KEY, owner int, balance bigint NOT NULL);
INSERT INTO account SELECT n, n, 0 FROM generate_series(0, 9999) n; CREATE INDEX ON account (owner);
CREATE TABLE entry (id bigserial PRIMARY KEY, amount int); ANALYZE"""
STATEMENTS = {
    "`UPDATE` by key": "UPDATE account SET balance = balance + 1 WHERE id = %s",
    "`UPDATE` by another column": "UPDATE account SET balance = balance + 1 WHERE owner = %s",
    "`INSERT`": "INSERT INTO entry (amount) VALUES (%s)",
    "Locking read": "SELECT balance FROM account WHERE id = %s FOR UPDATE",
    "Plain read": "SELECT balance FROM account WHERE id = %s",
}
COUNT = 500
# For each line that it reads, it runs that statement so often, and prints its own CPU time.
CLIENT = f"""
import sys, time, psycopg, treaty, treaty.psycopg
driver = psycopg if sys.argv[2] == "plain" else treaty.psycopg
with treaty.outside(), driver.Connection.connect(sys.argv[1], autocommit=True) as db:
    for text in sys.stdin:
        before = time.process_time()
        for n in range({COUNT}):
            db.execute(text, [n * 17])
        print((time.process_time() - before) * 1e6, flush=True)
"""


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the table into this page")
    args = parser.parse_args()
    python = python_env(str(ROOT / "build/applications/python"), str(ROOT / "tests/applications/requirements.txt"))
    treaty, paths = args.build.resolve() / "bin/treaty", ("plain", "capture", "native")
    runs: dict[tuple[int, str], list[float]] = {(path, name): [] for name in STATEMENTS for path in range(len(paths))}
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="treaty-outsiders-")))
        folder.chmod(0o755)  # under root, the database runs as another user
        command = [str(ROOT / "scripts/servers"), "run", f"{folder}/db", str(os.getpid()), "postgresql"]
        servers = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(servers.terminate)
        assert servers.stdout
        admin = dict(line.split() for line in servers.stdout if " " in line)["postgresql"]
        server = int((folder / "db/postgresql/data/postmaster.pid").read_text("ascii").split()[0])
        output("psql", "-X", admin, "-cCREATE ROLE shop LOGIN")
        clients = []
        for number, path in enumerate(paths):
            url = f"{admin.rsplit('/', 1)[0]}/db{number}"
            output("psql", "-X", admin, f"-cCREATE DATABASE db{number} OWNER shop")
            output("psql", "-X", url, "-c", SCHEMA)
            if path != "plain":
                native = ["--native-library", native_library(treaty)] if path == "native" else []
                output(treaty, "at", "install", url, "--service-role", "shop", *native)
                output("psql", "-X", url, "-cSELECT treaty_at.publish('bench', '1.1.1.1.1.0', 'bench', '')")
            env = os.environ | {
                "PYTHONPATH": str(ROOT / "clients/python/src"),
                "TREATY_COORDINATOR_URL": "http://127.0.0.1:1",  # outside code never calls it
            }
            argv = [f"{python}/python", "-c", CLIENT, f"postgresql://shop@{url.split('@')[1]}", path]
            client = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env)
            clients.append(stack.enter_context(client))
        for turn in range(args.rounds + 1):  # the first warms up
            for number, name in reversed(runs) if turn % 2 else runs:
                client, before = clients[number], cpu_us(server)
                assert client.stdout
                print(STATEMENTS[name], file=client.stdin, flush=True)
                runs[number, name].append((float(client.stdout.readline()) + cpu_us(server) - before) / COUNT)

    def ratio(number: int, name: str) -> str:
        pairs = zip(runs[number, name][1:], runs[0, name][1:], strict=True)
        return f"{statistics.median(own / plain for own, plain in pairs):.1f}"

    lines = [
        [name, f"{statistics.median(runs[0, name][1:]):.0f}", ratio(1, name), ratio(2, name)] for name in STATEMENTS
    ]
    show(
        table(["Statement", "Plain SQL: CPU, µs", "Capture over that", "With the extension"], lines),
        args.page,
        "outsiders figures",
    )


if __name__ == "__main__":
    main()
