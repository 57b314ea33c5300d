#!/usr/bin/env python3
"""A flash sale: buyers of a few products start at once, and share a connection pool.

usage: sale.py BUILD [--buyers N] [--rounds N] [--proxy] [--parser] [--shape SHAPE] [POOL…]

A buyer takes one item from the stock, pays for 50 ms, and records the sale with a second
connection from the pool. Each pool runs with its default size. The baseline
is the same program with a connection for each buyer; it is left out above 80 buyers.
The two take turns, and the median counts. The programs are in sale/.

The Python pools have two more shapes. In "last" the payment takes 500 ms and comes first.
In "crossed" each buyer takes two products, half of them in the opposite order.
"""

import argparse
import os
import shutil
import statistics
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
SOURCE = Path(__file__).resolve().parents[2]
PROGRAMS = SOURCE / "tests/bench/sale"
sys.path.append(str(SOURCE / "tests/live/script"))
from fixture import check, check_equal, until  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

LANGUAGES = {
    "pg": "typescript",
    "prisma": "typescript",
    "psycopg_pool": "python",
    "sqlalchemy": "python",
    "pgxpool": "go",
    "hikari": "java",
}
SCHEMA = "CREATE TABLE items (id text PRIMARY KEY, n int); CREATE TABLE sale (buyer int PRIMARY KEY)"
RESET = "TRUNCATE items, sale; INSERT INTO items SELECT generate_series(0, 2), 0"
BASELINE_BUYERS_MAX = 80


def prepare(pool: str) -> list[str | Path]:
    """Installs the package as its tests do, and returns the command of the buyers."""
    language = LANGUAGES[pool]
    out = SOURCE / "build/clients" / language
    out.mkdir(parents=True, exist_ok=True)
    if language == "go":
        subprocess.run(["go", "build", "-buildvcs=false", "-o", out / "buyers", "."], cwd=PROGRAMS, check=True)
        return [out / "buyers"]
    subprocess.run([SOURCE / "tests/clients" / language / "build", out], check=True)
    if language == "python":
        return [out / "env/bin/python", "-B", PROGRAMS / "buyers.py", pool]
    if language == "java":
        return [out / "run", PROGRAMS / "Buyers.java"]
    if pool == "prisma":
        subprocess.run([SOURCE / "tests/clients/typescript/prisma/install", out], check=True)
    return ["node", shutil.copy(PROGRAMS / "buyers.mjs", out / ("app/prisma" if pool == "prisma" else "app")), pool]


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("pools", nargs="*", default=list(LANGUAGES))
    parser.add_argument("--buyers", type=int, default=40)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--proxy", action="store_true")
    parser.add_argument("--parser", action="store_true")
    parser.add_argument("--shape", choices=("first", "last", "crossed"), default="first")
    args = parser.parse_intermixed_args()
    commands = {pool: prepare(pool) for pool in args.pools}
    w = ProxyWorld(
        str(SOURCE),
        *(str(args.build.resolve() / "bin" / name) for name in ("treatyd", "treaty", "treaty-proxy")),
        kinds=("postgresql",),
    )
    dsn = w.dsn["postgresql"]
    w.sql(dsn, SCHEMA)
    if not args.parser:
        w.tc.good("at", "install", dsn)
    proxy = w.proxy()  # also for phase two of direct connections
    environment = (
        os.environ
        | w.tc.environment()
        | {
            "DATABASE_URL": proxy.dsn["postgresql"] if args.proxy or args.parser else dsn,
            "BUYERS": str(args.buyers),
            "SHAPE": args.shape,
            "TIMEOUT": str(max(60, args.buyers)),
            "GUIDE": str(SOURCE / "docs/reference/typescript.md"),
        }
    )

    def sell(pool: str, products: int, baseline: bool) -> list[float]:
        """Seconds, attempts, and buyers that got an error."""
        w.sql(dsn, RESET)
        output = subprocess.run(
            commands[pool],
            check=True,
            stdout=subprocess.PIPE,
            env=environment
            | {
                "PRODUCTS": str(products),
                "POOL": str(args.buyers if baseline else 0),
            },
        ).stdout
        result = [float(word) for word in output.split()[-3:]]
        until("phase two", lambda: not w.tc.api("transactions")["transactions"])
        sold = args.buyers - int(result[2])
        check_equal(
            "the books",
            w.sql(dsn, "SELECT -sum(n), (SELECT count(*) FROM sale) FROM items").replace("\t", "|"),
            f"{sold * (2 if args.shape == 'crossed' else 1)}|{sold}",
        )
        check("no buyer gets an error", baseline or sold == args.buyers, result)
        return result

    print(
        "| Pool | Products | A connection each, s | Its errors | Default pool, s | Ratio | Attempts |\n|---|---|---|---|---|---|---|"
    )
    for pool in args.pools:
        for products in (2,) if args.shape == "crossed" else (1, 3):
            rounds = [
                (sell(pool, products, True) if args.buyers <= BASELINE_BUYERS_MAX else [float("nan")] * 3)
                + sell(pool, products, False)
                for _ in range(args.rounds)
            ]
            each, _, errors, default, attempts, _ = map(statistics.median, zip(*rounds, strict=True))
            print(
                f"| {pool} | {products} | {each:.1f} | {errors:.0f} | {default:.1f} | {default / each:.1f} | {attempts:.0f} |",
                flush=True,
            )
    proxy.stop()


main()
