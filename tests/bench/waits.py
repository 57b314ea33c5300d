#!/usr/bin/env python3
"""What capture's waits cost a global transaction that has nobody to wait for.

usage: waits.py BUILD

The figures are the CPU time of the server's session, as the median of five rounds.
"""

import itertools
import statistics
import sys
from pathlib import Path

sys.dont_write_bytecode = True
SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/live/script"))
import pg_wire  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(1, 100000), 0;
CREATE TABLE request (id int PRIMARY KEY); ANALYZE"""
READ = "SELECT FROM account WHERE id = 100000 FOR UPDATE; SELECT treaty_at.wait_for_locked_rows()"
INSERT = "INSERT INTO account SELECT generate_series({}) ON CONFLICT DO NOTHING"


def main(build: Path) -> None:
    w = ProxyWorld(
        str(SOURCE),
        *(str(build / "bin" / name) for name in ("treatyd", "treaty", "treaty-proxy")),
        kinds=("postgresql",),
    )
    dsn, numbers = w.dsn["postgresql"], itertools.count(1)
    w.sql(dsn, SCHEMA)
    w.tc.good("at", "install", dsn)
    session = pg_wire.Client(dsn)

    def run(text: str, end: str) -> None:
        session.sql(f"BEGIN; SELECT treaty_at.enter('bench:1:{next(numbers)}'); {text}; {end}")

    stat = Path(f"/proc/{int(pg_wire.column(session.sql('SELECT pg_backend_pid()'))[0])}/schedstat")

    def measure(title: str, text: str, repeats: int) -> None:
        rounds = []
        for _ in range(5):
            before_ns = int(stat.read_text().split()[0])
            for _ in range(repeats):
                run(text, "ROLLBACK")
            rounds.append((int(stat.read_text().split()[0]) - before_ns) / repeats / 1e6)
        print(f"| {title} | {statistics.median(rounds):.1f} |", flush=True)

    print("| A local transaction with | CPU time, ms |\n|---|---|")
    measure("A locking read by key, and no undecided row", READ, 100)
    measure(
        "A locking read with `treaty_at.wait()`, and JIT on",
        "SET LOCAL jit = on; SELECT FROM account a WHERE id = 100000 AND treaty_at.wait(a) FOR UPDATE",
        100,
    )
    text = READ.partition(";")[0]
    plan = pg_wire.column(session.sql("EXPLAIN (VERBOSE, FORMAT JSON) " + text))[0]
    keep = f"SET LOCAL treaty.keeps = on; SELECT treaty_at.before_read($plan${plan}$plan$); {READ}"
    measure("The first read with a kept lock, from its plan", keep, 100)
    run("INSERT INTO request SELECT generate_series(1, 50000)", "COMMIT")
    measure("A locking read beside 50,000 undecided rows of another table", READ, 100)
    run("UPDATE account SET balance = 1 WHERE id <= 10", "COMMIT")
    measure("The same beside 10 undecided rows of its table", READ, 100)
    measure("An `INSERT` of 1,000 new rows", INSERT.format("200001, 201000"), 1)
    measure("An `INSERT` that skips 1,000 duplicates", INSERT.format("90001, 91000"), 1)
    run("UPDATE account SET balance = 1 WHERE id BETWEEN 11 AND 50000", "COMMIT")
    measure("The locking read beside 50,000 undecided rows of its table", READ, 2)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve()) if len(sys.argv) == 2 else __doc__)
