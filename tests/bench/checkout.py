#!/usr/bin/env python3
"""What a checkout costs behind strict proxies on MySQL or MariaDB, compared with plain SQL.

Eight Go clients run 15 statements on six tables in two databases. Checks of the catalog recur each second, so it
measures at ten checkouts a second as well as at full speed, and again beside 1,000 unrelated foreign keys.
A figure is the median CPU time of the server, the proxies, treatyd and the clients, with phase two.
"""

import argparse
import os
import shlex
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/live/script"))
from fixture import check_equal, output, until  # noqa: E402
from measure import machine, table  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

DATABASES = ("wallet", "store")
RATES = {"Ten a second": 10, "Full speed": 0}
SCHEMA = f"""CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, frozen bigint NOT NULL);
CREATE TABLE item (id int PRIMARY KEY, price int, stock int);
CREATE TABLE entry (id bigint PRIMARY KEY, account int, total int);
CREATE TABLE line (entry bigint, item int, price int, PRIMARY KEY (entry, item), FOREIGN KEY (entry) REFERENCES entry (id));
INSERT INTO account VALUES {", ".join(f"({n}, 0, 0)" for n in range(2000))};
INSERT INTO item SELECT id, 5, 0 FROM account UNION ALL SELECT id + 2000, 5, 0 FROM account;
INSERT INTO entry SELECT id, id, 5 FROM account;
INSERT INTO line SELECT id, id, 5 FROM account"""
BOOKS = "SELECT -SUM(balance) FROM wallet.account; SELECT SUM(balance) FROM store.account"


class Variant(NamedTuple):
    title: str
    build: Path | None = None  # of the proxy
    flags: str = ""


class Run(NamedTuple):
    cpu_ms: float  # for one checkout
    rate: float


class Shop:
    def __init__(self, build: Path) -> None:
        programs = (str(build / "bin" / name) for name in ("treatyd", "treaty", "treaty-proxy"))
        self.world = w = ProxyWorld(str(SOURCE), *programs, kinds=("mysql",))
        self.dsn, self.client, self.sold = w.dsn["mysql"], w.folder + "/checkout", 0
        self.server_pid = int(Path(w.sql(self.dsn, "SELECT @@pid_file")).read_text("ascii"))
        output("go", "build", "-buildvcs=false", "-o", self.client, "./checkout", cwd=SOURCE / "tests/bench/packages")
        for name in DATABASES:
            w.sql(self.dsn, f"CREATE DATABASE {name}; USE {name};\n{SCHEMA}")

    def set_unrelated_keys(self, count: int) -> None:
        keys = ", FOREIGN KEY (up) REFERENCES unrelated.t0 (id)" * 50
        tables = (f"CREATE TABLE unrelated.t{n} (id int PRIMARY KEY, up int{keys});" for n in range(count // 50))
        self.world.sql(self.dsn, "DROP DATABASE IF EXISTS unrelated; CREATE DATABASE unrelated;" + "".join(tables))

    def measure(self, variant: Variant, seconds: float) -> dict[str, Run]:
        """One run at each rate. The proxies are new, and their clients start together."""
        w, url, proxies = self.world, urlsplit(self.dsn), []
        if variant.build:
            w.proxy_program = str(variant.build / "bin/treaty-proxy")
            flags = shlex.split(variant.flags)
            proxies = [w.proxy(*flags, databases=[url._replace(path=n).geturl()]) for n in DATABASES]
        ports = [proxy.ports["mysql"] for proxy in proxies] or [url.port] * 2
        dsns = [f"{url.username}:{url.password}@tcp(127.0.0.1:{p})/{n}" for p, n in zip(ports, DATABASES, strict=True)]
        env = os.environ | {
            "TREATY_COORDINATOR_URL": f"http://127.0.0.1:{w.tc.http}",
            "TREATY_TOKEN_FILE": w.tc.data + "/token",
        }
        argv = [self.client, "global" if proxies else "plain", *dsns]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env) as client:
            pids = [self.server_pid, w.tc.process.pid, client.pid, *(proxy.process.pid for proxy in proxies)]

            def run(seconds: float, rate: int) -> Run:
                assert client.stdout
                before, began = cpu_ms(pids), time.monotonic()
                print(seconds, rate, file=client.stdin, flush=True)
                count = int(client.stdout.readline())
                until("phase two is done", lambda: not w.tc.api("transactions?limit=1")["transactions"])
                self.sold += count
                return Run((cpu_ms(pids) - before) / count, count / (time.monotonic() - began))

            run(0.5, 0)  # loads the tables' descriptions
            run(1.5, 10)  # renews them once
            figures = {title: run(seconds, rate) for title, rate in RATES.items()}
        for proxy in proxies:
            proxy.stop()
        check_equal("the books", w.sql(self.dsn, BOOKS).split(), [str(self.sold)] * 2)
        return figures


def cpu_ms(pids: list[int]) -> float:
    """By the clocks of Linux's clock_getcpuclockid(), which include threads that have ended."""
    return 1000 * sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("--old", type=Path, metavar="BUILD", help="also measure that build's bin/treaty-proxy")
    parser.add_argument("--flags", action="append", default=[], help="also measure with these: --flags='--a --b'")
    parser.add_argument("--server", choices=("mysql", "mariadb"), default="mysql")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=4)
    args = parser.parse_args()
    os.environ["SERVERS_MARIADB"] = args.server
    variants = [Variant("Plain SQL"), *[Variant("Old proxy", args.old)] * bool(args.old), Variant("Proxy", args.build)]
    variants += [Variant(f"With `{flags}`", args.build, flags) for flags in args.flags]
    shop = Shop(args.build.resolve())
    runs: dict[tuple[str, int], dict[Variant, list[Run]]] = defaultdict(lambda: defaultdict(list))
    for turn in range(args.rounds):
        for keys in 0, 1000:
            shop.set_unrelated_keys(keys)
            for variant in variants[:: -1 if turn % 2 else 1]:
                for rate, run in shop.measure(variant, args.seconds).items():
                    runs[rate, keys][variant].append(run)
    rows = []
    for (rate, keys), figures in runs.items():
        medians = [statistics.median(run.cpu_ms for run in figures[variant]) for variant in variants]
        rows.append([rate, str(keys), *(f"{ms:.1f} ({ms / medians[0]:.1f})" for ms in medians)])
    print(machine(), "CPU ms for a checkout, and as a multiple of plain SQL:\n")
    print(table(["Rate", "Unrelated foreign keys", *(variant.title for variant in variants)], rows))
    for variant, fastest in runs["Full speed", 0].items():
        print(f"{variant.title}: {statistics.median(run.rate for run in fastest):.0f} checkouts/s at full speed")


if __name__ == "__main__":
    main()
