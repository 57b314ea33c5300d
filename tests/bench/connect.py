#!/usr/bin/env python3
"""What a request costs the database if it opens a new connection, as Django does by default.

usage: connect.py BUILD [--requests N] [--only SERVER] [--python PROGRAM]

A Django view writes three small tables. The figures are the server's CPU time per request,
including phase two. The ways take turns, and the median of three rounds counts.
The server "capture" is PostgreSQL with capture, where the view connects without the proxy.
"""

import argparse
import os
import statistics
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/live/script"))
from fixture import check  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402
from transfer import cpu_us  # noqa: E402

SERVERS = ("postgresql", "capture", "mariadb", "mysql")
ROUNDS = 3


def measure_server(server: str, build: Path, python: str, requests: int) -> None:
    kind = "postgresql" if server in ("postgresql", "capture") else "mysql"
    if kind == "mysql":
        os.environ["SERVERS_MARIADB"] = server
    w = ProxyWorld(
        str(SOURCE),
        *(str(build / program) for program in ("bin/treatyd", "bin/treaty", "bin/treaty-proxy")),
        kinds=(kind,),
    )
    direct, proxy = w.dsn[kind], w.proxy()
    pid_file = w.sql(
        direct,
        "SELECT @@pid_file" if kind == "mysql" else "SELECT current_setting('data_directory') || '/postmaster.pid'",
    )
    pid = int(Path(pid_file).read_text().split()[0])

    def milliseconds(way: str, count: int) -> float:
        before = cpu_us(pid)
        subprocess.run(
            [
                python,
                "-B",
                SOURCE / "tests/bench/connect_app.py",
                way,
                served if way in ("new", "kept") else direct,
                str(count),
            ],
            check=True,
            env={**w.tc.environment(), "PYTHONPATH": str(SOURCE / "clients/python/src")},
        )
        return float(cpu_us(pid) - before) / 1000 / count

    served = proxy.dsn[kind]
    milliseconds("migrate", 1)
    if server == "capture":  # in a second database, so that the plain way has no triggers
        proxy.stop()
        w.sql(direct, "CREATE DATABASE captured TEMPLATE postgres")
        served = direct.rpartition("/")[0] + "/captured"
        w.tc.good("at", "install", served)
        proxy = w.proxy(databases=[served])  # only for phase two
    rounds = [[milliseconds(way, requests) for way in ("plain", "new", "kept")] for _ in range(ROUNDS)]
    plain, new, kept = map(statistics.median, zip(*rounds, strict=True))
    check(
        "every request has committed",
        sum(
            int(w.sql(dsn, "SELECT count(*) - 1 FROM shop_order"))
            for dsn in ([direct, served] if server == "capture" else [direct])
        )
        == 3 * ROUNDS * requests,
    )
    print(f"| {server} | {plain:.1f} | {new:.1f} | {new / plain:.1f} | {kept:.1f} |", flush=True)
    proxy.stop()
    w.stop_servers()


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("--requests", type=int, default=300)
    parser.add_argument("--only", choices=SERVERS)
    parser.add_argument("--python", help="a Python that has Django, psycopg and PyMySQL")
    args = parser.parse_args()
    build = args.build.resolve()
    if not args.python:
        subprocess.run([SOURCE / "tests/clients/python/build", build / "bench-python"], check=True)
    print(
        "| Server | Without Treaty, ms | With Treaty, ms | Ratio | "
        "With Treaty, persistent connection, ms |\n|---|---|---|---|---|"
    )
    for server in [args.only] if args.only else SERVERS:
        measure_server(server, build, args.python or f"{build}/bench-python/env/bin/python", args.requests)


main()
