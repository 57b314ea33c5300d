#!/usr/bin/env python3
"""What 5,000 kept HTTP connections cost treatyd, and how fast they return after a restart.

usage: fleet.py BUILD [cost] [restart]

Two coordinators, one with the idle connections, take turns under 16 busy clients. Each figure is a median.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/live/script"))
from fixture import ENV, Treatyd, check, free_port, select_cases  # noqa: E402
from kept_connection import allow_open_files, keep_idle, serve_tls  # noqa: E402
from measure import show, table  # noqa: E402

FLEET, PAIRS, RESTARTS = 5000, 15, 3


def resident_kb(tc: Treatyd) -> float:
    return int(Path(f"/proc/{tc.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") / 1000


def cpu_seconds(tc: Treatyd) -> float:
    return (
        sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{tc.process.pid}").glob("task/*/schedstat")) / 1e9
    )


def cost(treatyd: Path, folder: str) -> Iterator[list[str]]:
    participants = f"127.0.0.1:{free_port()}"
    flags = "--http-request-timeout=1h", "--http-rate-known=0", f"--http-targets=http://{participants}/"
    alone, crowded, secure = (Treatyd(treatyd, tempfile.mkdtemp(dir=folder), *flags) for _ in range(3))
    serve_tls(secure)
    idle = []
    for tc, title in (secure, "with TLS"), (crowded, "without TLS"):
        idle.clear()
        before_kb = resident_kb(tc.start().ready())
        idle += keep_idle(tc, FLEET)
        yield [f"An idle connection {title}", f"{(resident_kb(tc) - before_kb) / FLEET:.0f} kB"]
    secure.kill()
    alone.start().ready()

    rates: dict[Treatyd, list[float]] = {alone: [], crowded: []}
    cpu_us: dict[Treatyd, list[float]] = {alone: [], crowded: []}
    for pair in range(PAIRS):
        for tc in (alone, crowded) if pair % 2 else (crowded, alone):
            cpu, begun = cpu_seconds(tc), tc.api("stats")["core"]["begun"]
            report = tc.cli(
                "bench", "--door=http", f"--listen={participants}", "--clients=16", "--duration=1s", "--json"
            )
            run = json.loads(report)["runs"][0]
            rates[tc].append(run["transactions"] * 1e6 / run["measured_us"])
            cpu_us[tc].append((cpu_seconds(tc) - cpu) * 1e6 / (tc.api("stats")["core"]["begun"] - begun))
    check("the idle connections were kept", all(connection.ask("hold")[0] == 200 for connection in idle))
    for title, runs in ("TCC transactions per second", rates), ("CPU time of each, µs", cpu_us):
        ratio = median(beside / without for beside, without in zip(runs[crowded], runs[alone], strict=True))
        yield [title, f"{median(runs[alone]):.0f} alone; {ratio:.2f} times that beside the idle connections"]
    alone.kill()
    crowded.kill()


def restart(treatyd: Path, folder: str) -> Iterator[list[str]]:
    program = folder + "/clients"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "."], cwd=SOURCE / "tests/bench/fleet", check=True)
    for title in "without TLS", "with TLS":
        tc = Treatyd(treatyd, tempfile.mkdtemp(dir=folder))
        env = ENV | ({"TREATY_CA_FILE": serve_tls(tc)} if title == "with TLS" else {})
        token = tc.start().ready().api("tokens", {"label": "fleet", "scopes": ["service"]})["token"]
        env |= {"TREATY_COORDINATOR_URL": tc.url, "TREATY_TOKEN": token}
        with subprocess.Popen(
            [program, f"-clients={FLEET}"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env
        ) as clients:
            assert clients.stdout
            runs = []
            for _ in range(1 + RESTARTS):  # the first one finds no connections
                tc.kill()
                print(file=clients.stdin, flush=True)
                tc.start()
                runs.append((*map(float, clients.stdout.readline().split()), cpu_seconds(tc)))
        tc.kill()
        seconds, failures, cpu = zip(*runs[1:], strict=True)
        yield [
            f"From kill -9 until all clients have committed, {title}",
            f"{median(seconds):.1f} s ({median(cpu):.1f} s of CPU time); {sum(failures):.0f} failed",
        ]


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("words", nargs="*")
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the table into this page")
    args = parser.parse_args()
    build = args.build.resolve()
    allow_open_files(9000)
    with tempfile.TemporaryDirectory(prefix="fleet-", dir=build) as folder:
        rows = [
            row for part in select_cases((cost, restart), args.words) for row in part(build / "bin/treatyd", folder)
        ]
    show(table(["Subject", "Figure"], rows), args.page, "fleet figures")


if __name__ == "__main__":
    main()
