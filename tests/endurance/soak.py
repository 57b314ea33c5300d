"""The endurance test, which run.py starts.

A run has four equal rounds. In each, both databases are dumped slowly, purged during the dump, and
migrated after it; then capture's tables are shrunk. No order may fail, so the ledger follows from
the seed and the number of orders alone.

Memory has levelled off if its median in the last round is hardly above that of an earlier one.
Caches take some thousand orders to fill, so a shorter run only prints the figures.
"""

import contextlib
import itertools
import os
import re
import statistics
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import FIRST_EXCEPTION, wait
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import treaty
import treaty.sqlalchemy
from capture_world import Agent, threads
from fixture import check, check_equal, output, until
from proxy_world import ProxyWorld
from shop import SCHEMA, Buyer, Declined, make_engine, make_order, serve_wallet

SECONDS = float(os.environ.get("MINUTES", "60")) * 60
RATE = float(os.environ.get("RATE", "5"))
SEED = os.environ.get("SEED", "1")
ROUNDS, BUYERS = 4, 4
OLD_ROWS = 12000  # more than a strict proxy locks one by one
WARM_ORDERS = 4000
GROWTH_MB, GROWTH_RATIO = 1, 1.05


def private_mb(pid):
    return int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1024


class Soak:
    def __init__(self):
        self.w = w = ProxyWorld(*sys.argv[1:5])
        w.tc.stop()
        w.tc.start("--archive-max=200", "--tombstones-max=200")  # so that treatyd soon reaches its steady state
        os.environ.update({name: value for name, value in w.tc.environment().items() if name.startswith("TREATY_")})
        self.admins = {kind: make_engine(dsn, isolation_level="AUTOCOMMIT") for kind, dsn in w.dsn.items()}
        for kind, engine in self.admins.items():
            barrier = treaty.sqlalchemy.Barrier(engine)
            for statement in (
                *SCHEMA[kind].split(";"),
                *barrier.ddl(),
                *barrier.result_ddl(),
                *treaty.Once(barrier).ddl(),
            ):
                self.query(kind, statement)
            print(kind, self.value(kind, "SELECT version()"))
            engine.dispose()

        self.pg = w.dsn["postgresql"]
        w.sql(
            self.pg,
            "CREATE ROLE agent LOGIN; CREATE ROLE shop LOGIN; ALTER ROLE shop SET treaty.strict = on;"
            "GRANT ALL ON ALL TABLES IN SCHEMA public TO shop",
        )
        w.install_capture(self.pg, "--grant", "agent")
        self.agent = Agent(w, SimpleNamespace(dsn=self.pg.replace("treaty@", "agent@")))
        proxy = w.proxy("--strict", databases=[w.dsn["mysql"]])
        wallet = serve_wallet(proxy.dsn["mysql"])
        self.buyers = [Buyer(self.pg.replace("treaty@", "shop@"), wallet) for _ in range(BUYERS)]
        self.pids = {
            "treatyd": w.tc.process.pid,
            "treaty agent": self.agent.process.pid,
            "treaty-proxy": proxy.process.pid,
            "Python": os.getpid(),
            "mysqld": int(Path(self.value("mysql", "SELECT @@pid_file")).read_text()),
        } | {f"backend of buyer {n}": buyer.db.info.backend_pid for n, buyer in enumerate(self.buyers)}
        self.numbers, self.stopping = itertools.count(), threading.Event()
        self.latencies, self.memory = [], defaultdict(lambda: defaultdict(list))
        self.round, self.began = 0, time.monotonic()

    def query(self, kind, sql):
        with self.admins[kind].connect() as db:
            result = db.exec_driver_sql(sql)
            return [tuple(row) for row in result] if result.returns_rows else None

    def value(self, kind, sql):
        return self.query(kind, sql)[0][0]

    def take_orders(self, buyer):
        while not self.stopping.is_set():
            order = make_order(SEED, next(self.numbers))
            time.sleep(max(0, self.began + order.id / RATE - time.monotonic()))
            began = time.monotonic()
            with contextlib.suppress(Declined):
                treaty.retry("order", partial(buyer.buy, order), attempts=60, timeout=120)
            self.latencies.append(time.monotonic() - began)

    def sample_memory(self):
        while not self.stopping.wait(SECONDS / 200):
            for name, pid in self.pids.items():
                self.memory[name][self.round].append(private_mb(pid))
            sizes = []
            for (pid,) in self.query("postgresql", "SELECT pid FROM pg_stat_activity WHERE usename = 'agent'"):
                with contextlib.suppress(OSError, TypeError):  # a health check's has ended
                    sizes.append(private_mb(pid))
            self.memory["largest backend of the agent"][self.round].append(max(sizes))

    def add_old_rows(self, kind):
        """Their keys lie between those of the live calls. A driver would cache these texts, and seem to leak."""
        statements = []
        for _ in range(OLD_ROWS // 500):
            keys = [os.urandom(32).hex() for _ in range(500)]
            calls = ", ".join(f"('{key}', 'old', '', 1600000000)" for key in keys)
            statements.append(f"INSERT INTO treaty_calls (id, xid, request, created) VALUES {calls}")
            operations = ", ".join(f"('{key}', '2020-01-01')" for key in keys)
            statements.append(f"INSERT INTO barrier (gid, create_time) VALUES {operations}")
        self.w.sql(self.w.dsn[kind], ";\n".join(statements))

    def dump_commands(self):
        pg_bin = self.value("postgresql", "SELECT setting FROM pg_config WHERE name = 'BINDIR'")
        url = urlsplit(self.w.dsn["mysql"])
        mysqldump = output(self.w.source + "/scripts/conda", "prefix", "mysql") + "/bin/mysqldump"
        login = [f"-h{url.hostname}", f"-P{url.port}", f"-u{url.username}", f"-p{url.password}"]
        return [
            [f"{pg_bin}/pg_dump", self.pg],
            [mysqldump, "--no-defaults", *login, "--single-transaction", "--set-gtid-purged=OFF", url.path[1:]],
        ]

    def cli(self, *words):
        done = self.w.tc.treaty(*words, timeout=600)
        check(f"treaty {words}", done.returncode == 0, done.stdout, done.stderr)

    def wait_for(self, part_of_round):
        if self.stopping.wait(self.began + (self.round + part_of_round) * SECONDS / ROUNDS - time.monotonic()):
            sys.exit("another thread has failed")

    def play_round(self):
        for kind in self.admins:
            self.add_old_rows(kind)
        with contextlib.ExitStack() as stack:
            # Each keeps its snapshot while its pipe is full.
            dumps = [
                stack.enter_context(subprocess.Popen(argv, stdout=subprocess.PIPE)) for argv in self.dump_commands()
            ]
            for dump in dumps:
                check(f"{dump.args[0]} has begun", len(dump.stdout.read(65536)) == 65536)
            self.wait_for(0.2)
            for kind, dsn in self.w.dsn.items():
                self.cli("database", "purge", dsn, "--older-than", "30d")
                left = "SELECT gid FROM barrier UNION ALL SELECT id FROM treaty_calls WHERE xid = 'old' LIMIT 1"
                check_equal(f"old rows in {kind}", self.query(kind, left), [])
            self.wait_for(0.7)
            age = self.agent.metric("treaty_proxy_oldest_snapshot_age_transactions")
            size = self.agent.metric("treaty_proxy_table_bytes", table="treaty_at.change")
            for dump in dumps:
                check(f"{dump.args[0]} has lasted", dump.poll() is None)
                while dump.stdout.read(65536):
                    pass
                check_equal(f"the exit status of {dump.args[0]}", dump.wait(), 0)

        column = f"ADD COLUMN extra_{self.round} int NOT NULL DEFAULT 7"
        migration = ["psql", "-qX", self.pg, "-c", f"ALTER TABLE orders {column}"]
        self.cli("at", "drain", self.pg, "--timeout=60s", "--", *migration)
        self.query("mysql", f"ALTER TABLE wallet {column}")
        page = Path(self.w.source, "docs/operate/databases.md").read_text("utf-8")
        recipe = re.search(r"# Shrink the tables.*?```sql\n(.*?)```", page, re.DOTALL)[1]
        until("the tables are shrunk", lambda: self.w.attempt(self.pg, recipe).returncode == 0)
        self.wait_for(1)
        latencies, self.latencies = self.latencies, []
        print(
            f"round {self.round + 1}: {len(latencies)} orders, p50 {statistics.median(latencies) * 1000:.0f} ms,"
            f" maximum {max(latencies):.1f} s; the dump lasted {age} transactions, and change reached {size >> 10} KiB"
        )

    def play_rounds(self):
        for number in range(ROUNDS):
            self.round = number
            self.play_round()
        self.stopping.set()

    def check_books(self, paid):
        for kind, table in ("postgresql", "treaty_at.change"), ("mysql", "undo_log WHERE log_status = 0"):
            until(f"phase two in {kind}", partial(self.value, kind, f"SELECT count(*) = 0 FROM {table}"))
        visits, spent = Counter(o.customer for o in paid), Counter()
        for order in paid:
            spent[order.customer] += order.price
        for kind, query, ledger in (
            ("postgresql", "id, customer, item, state FROM orders", [(*o[:3], "paid") for o in paid]),
            ("postgresql", "id, sold FROM stock WHERE sold <> 0", Counter(o.item for o in paid).items()),
            ("postgresql", "* FROM customer WHERE points <> 0", [(c, n * (n + 1) // 2) for c, n in visits.items()]),
            ("mysql", "id, price FROM payment", [(o.id, o.price) for o in paid]),
            ("mysql", "id, spent FROM wallet", spent.items()),
            ("mysql", "count(*) FROM treaty_calls", [(len(paid),)]),
        ):
            differences = set(self.query(kind, "SELECT " + query)) ^ set(ledger)
            check(f"{query} equals the ledger", not differences, sorted(differences)[:20])

    def report_memory(self):
        """Returns the names of the processes that still grow."""
        growing = []
        print("median private memory in each round, in MiB:")
        for name, rounds in self.memory.items():
            medians = [statistics.median(samples) for samples in rounds.values()]
            print(f"  {name:30}", *(f"{median:7.1f}" for median in medians))
            if medians[-1] > max(medians[:-1]) * GROWTH_RATIO + GROWTH_MB:
                growing.append(name)
        return growing

    def run(self):
        jobs = [*(partial(self.take_orders, buyer) for buyer in self.buyers), self.sample_memory, self.play_rounds]
        try:
            for job in wait([threads.submit(job) for job in jobs], return_when=FIRST_EXCEPTION).done:
                job.result()
        finally:
            self.stopping.set()
        growing, count = self.report_memory(), next(self.numbers)
        paid = [order for number in range(count) if not (order := make_order(SEED, number)).is_declined]
        self.check_books(paid)
        verdict = f"{count} orders, {count - len(paid)} declined: exact books"
        if SECONDS * RATE < WARM_ORDERS:
            print(verdict + "; too few to judge memory")
            return
        check("enough orders to judge memory; raise MINUTES on a slow machine", count >= WARM_ORDERS, verdict)
        check("memory levels off", not growing, growing, verdict)
        print(verdict + ", and memory levels off")


Soak().run()
