#!/usr/bin/env python3
"""What capture costs as dead rows, partitions and tables grow, with reads that wait.

usage: growth.py BUILD [snapshot] [partitions] [memory]

Times are CPU times of PostgreSQL's processes. The client goes through treaty-proxy.
snapshot    Orders take turns on a clean database, and on one with the dead rows of 100,000 orders
            beside an open snapshot. Those rows are written in bulk.
partitions  A read without the partition key, beside one undecided row and beside one in each partition.
memory      The private memory that a session keeps for each table that it has written.
"""

import statistics
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
from measure import ROOT, table  # noqa: E402

if len(sys.argv) < 2:
    sys.exit(__doc__)
PROGRAMS, WANTED = Path(sys.argv[1], "bin").resolve(), sys.argv[2:]
sys.argv[1:] = map(str, (ROOT, PROGRAMS / "treatyd", PROGRAMS / "treaty", PROGRAMS / "treaty-proxy"))
sys.path.insert(0, str(ROOT / "tests/live/capture"))
import orders  # noqa: E402
from capture_world import CaptureWorld, Session, check_equal  # noqa: E402


def cpu_ms(*pids):
    return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in pids) / 1e6


class Buyer(Session):
    def __init__(self, db):
        super().__init__(db.proxied)
        self.db, self.pid = db, self.sql("SELECT pg_backend_pid()")

    def run(self, *texts):
        """Commits a global transaction, and returns what it has cost the session."""
        xid, before = self.db.w.begin(), cpu_ms(self.pid)
        for text in f"SET treaty_xid = '{xid}'", "BEGIN", *texts, "COMMIT":
            self.sql(text)
        self.db.w.finish(xid, "commit")
        return cpu_ms(self.pid) - before

    def agents_ms(self):
        others = f"datname = '{self.db.name}' AND usename = 'app' AND pid <> {self.pid}"
        return cpu_ms(*self.db.root.sql(f"SELECT pid FROM pg_stat_activity WHERE {others}").split())


def snapshot(w):
    clean, aged = buyers = [Buyer(w.database(orders.SCHEMA)) for _ in range(2)]
    dump = aged.db.admin()
    dump.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
    orders.age(aged.db, 100_000)
    time.sleep(6)  # for the agent's next round
    turns = [[buyer.run(*orders.statements(n)) for buyer in buyers] for n in range(1, 61)][20:]
    before = [buyer.agents_ms() for buyer in buyers]
    time.sleep(20)
    rounds = [(buyer.agents_ms() - start) / 20 for buyer, start in zip(buyers, before, strict=True)]
    for buyer in clean, aged:
        check_equal("the sales", buyer.db.root.sql("SELECT sum(sold) FROM stock"), "60")
        buyer.db.stop()
    dump.close()
    return ["Cost", "Clean", "After 100,000 orders"], [
        ["An order, ms", *(f"{statistics.median(times):.1f}" for times in zip(*turns, strict=True))],
        ["Ratio", "1", f"{statistics.median(b / a for a, b in turns):.2f}"],
        ["The agent's scans, ms a second", *(f"{ms:.1f}" for ms in rounds)],
    ]


def partitions(w):
    lines = []
    for count in 36, 365:
        db = w.database(
            "CREATE TABLE event (day int, id int, PRIMARY KEY (id, day)) PARTITION BY LIST (day);"
            + "".join(f"CREATE TABLE day{n} PARTITION OF event FOR VALUES IN ({n});" for n in range(count))
        )
        reader, stranger, line = Buyer(db), db.joined(w.begin()), [str(count)]
        for held in 0, 1, count:
            stranger.sql(f"INSERT INTO event SELECT n, -{held} FROM generate_series(0, {held} - 1) n")
            line.append(f"{statistics.median(reader.run('SELECT FROM event WHERE id = 7') for _ in range(5)):.0f}")
        lines.append(line)
        db.stop()
    return ["Partitions", "Alone, ms", "Beside one row, ms", "Beside one in each, ms"], lines


def memory(w):
    count, lines = 40, []
    schema = "CREATE TABLE owner (id int PRIMARY KEY); INSERT INTO owner VALUES (1);" + "".join(
        f"CREATE TABLE t{n} (id serial PRIMARY KEY, code uuid UNIQUE DEFAULT gen_random_uuid(),"
        " owner int REFERENCES owner, name text, n int, at timestamptz DEFAULT now());"
        for n in range(count)
    )
    db, plain = w.database(schema), w.database(schema, install=False, serve=False)
    for name, session in ("Plain", plain.direct()), ("Outside", db.direct()), ("Global", db.joined(w.begin())):
        status, sizes = Path(f"/proc/{session.sql('SELECT pg_backend_pid()')}/status"), []
        for n in range(count):
            session.sql(f"INSERT INTO t{n} (owner) SELECT 1 FROM generate_series(1, 7); UPDATE t{n} SET n = 1")
            sizes.append(int(status.read_text().split("RssAnon:")[1].split()[0]))
        lines.append([name, f"{(sizes[-1] - sizes[9]) / (count - 10):.0f}"])
    db.stop()
    return ["Writer", "kB for each table"], lines


world = CaptureWorld(*sys.argv[1:])
for part in snapshot, partitions, memory:
    if part.__name__ in WANTED or not WANTED:
        print(table(*part(world)), end="\n\n", flush=True)
