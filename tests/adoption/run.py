#!/usr/bin/env python3
"""Follows docs/operate/adopting.md under load, to the default path and back, on PostgreSQL and MySQL.

usage: run.py BUILD_DIR [postgresql | mysql]

It runs the page's own commands. Buyers order throughout, and a job without a package writes the same rows in each
database. No request may fail. The oracle is the ledger of the responses, and the schema from before the first step.
"""

import itertools
import os
import random
import re
import shlex
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from string import Template
from urllib.parse import urlsplit

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path += [str(ROOT / "tests"), str(ROOT / "tests/live/script")]
from fixture import Process, check, check_equal, fetch, free_port, output, until  # noqa: E402
from proxy_world import ProxyWorld, with_port  # noqa: E402
from python_env import python_env  # noqa: E402

if len(sys.argv) < 2:
    sys.exit(__doc__)
PROGRAMS = Path(sys.argv[1], "bin").absolute()
PYTHON = python_env(f"{ROOT}/build/clients/python", f"{ROOT}/tests/clients/python/requirements.txt") + "/python"
COMMANDS = re.findall(r"(?m)^    (\S.*)", (ROOT / "docs/operate/adopting.md").read_text())
DROP_TABLES = re.search(r"DROP TABLE[^;]+", (ROOT / "docs/operate/install.md").read_text())[0]
ROWS, START, BUYERS = 4, 10**9, 3
ORDERS_PER_STATE = 15
unused = set(COMMANDS)


class Service:
    """A service's database, its agent or proxy, its job, and a load balancer for its replicas."""

    def __init__(self, w, name, counters, entries):
        self.w, self.name, self.counters, self.entries = w, name, counters, entries
        (server,) = w.dsn.values()
        self.is_mysql, self.proxy_port = server.startswith("mysql"), free_port()
        self.admin = urlsplit(server)._replace(path=name).geturl()
        self.old_url = self.job_url = self.admin.replace("treaty@", name + "@", not self.is_mysql)
        self.dsn = self.admin.replace("//treaty", f"//{name}_tx")
        self.new_url = with_port(self.dsn, self.proxy_port) if self.is_mysql else self.dsn
        owned = f"CREATE ROLE {name} LOGIN; CREATE DATABASE {name} OWNER {name}"
        w.sql(server, f"CREATE DATABASE {name}" if self.is_mysql else owned)
        tables = "".join(f"CREATE TABLE {table} (id int PRIMARY KEY, n int);" for table in (counters, entries))
        w.sql(
            self.old_url, f"{tables} INSERT INTO {counters} VALUES {','.join(f'({n}, {START})' for n in range(ROWS))}"
        )
        self.env = w.tc.environment() | {"TREATY_TOKEN_FILE": f"{w.folder}/{name}.token"}
        self.ports, self.replicas, self.in_flight = [free_port(), free_port()], {}, Counter()
        self.lock, self.job_lock, self.added, self.conflicts = threading.Lock(), threading.Lock(), Counter(), 0

    def argv(self, words):
        (line,) = (line for line in COMMANDS if re.search(words, line))
        unused.discard(line)
        text = Template(line.replace("shop", self.name)).substitute(
            ADMIN_DSN=self.admin,
            DSN=self.dsn,
            AGENT_DSN=self.admin.replace("treaty@", self.name + "_agent@"),
            DATABASE_URL=self.new_url,
            PROXY=f"mysql://127.0.0.1:{self.proxy_port}",
            COORDINATOR=self.w.coordinator,
            DATA_DIR=self.w.tc.data,
            ADMIN_TOKEN=f"{self.w.tc.data}/token",
        )
        return shlex.split(text)

    def run(self, words, env=None):
        return output(*self.argv(words), env=env or self.w.tc.environment(), cwd=self.w.folder)

    def prepare(self):
        if self.is_mysql:
            grants = f"ALL ON {self.name}.*", "PROCESS ON *.*", "SELECT ON performance_schema.data_lock_waits"
            self.w.sql(self.admin, f"CREATE USER {self.name}_tx IDENTIFIED BY 'treaty'")
            self.w.sql(self.admin, ";".join(f"GRANT {grant} TO {self.name}_tx" for grant in grants))
        for words in ["at install.*_tx$", "at check"] if self.is_mysql else ["CREATE ROLE", "--grant", "GRANT"]:
            self.run(words)
        argv = self.argv("treaty proxy" if self.is_mysql else "treaty agent")
        self.daemon = Process(argv, f"{self.w.folder}/{self.name}-agent.log", self.env).start()
        self.daemon.says("proxy ready" if self.is_mysql else "agent ready")

    def unprepare(self):
        check_equal("the agent's exit status", self.daemon.stop(), 0)
        self.run("at uninstall")
        self.w.sql(self.admin, DROP_TABLES)
        if not self.is_mysql:
            self.run("DROP ROLE")

    def add_replica(self, step, wallet_ports):
        port = next(port for port in self.ports if port not in self.replicas)
        env = {"STEP": str(step), "DATABASE_URL": self.new_url if step >= 4 else self.old_url}
        if step >= 4:
            env |= self.env | {"PYTHONPATH": f"{ROOT}/clients/python/src"}
            env["WALLETS"] = " ".join(f"http://127.0.0.1:{port}" for port in wallet_ports)
        argv = PYTHON, "-B", Path(__file__).with_name("service.py"), port
        replica = Process(argv, f"{self.w.folder}/{port}.log", env).start().listening(port)
        with self.job_lock, self.lock:
            self.replicas[port] = replica
            self.job_url = env["DATABASE_URL"] if self.is_mysql else self.old_url

    def retire_replica(self):
        with self.lock:
            replica = self.replicas.pop(port := next(iter(self.replicas)))
        until("the old replica is drained", lambda: not self.in_flight[port])
        replica.stop()

    @contextmanager
    def route(self):
        with self.lock:
            port, replica = random.choice(list(self.replicas.items()))
            self.in_flight[port] += 1
        try:
            yield f"http://127.0.0.1:{port}"
        except BaseException:
            print(replica.tail())
            raise
        finally:
            with self.lock:
                self.in_flight[port] -= 1

    def run_job(self):
        row = random.randrange(ROWS)
        with self.job_lock:
            mark = "SET treaty_xid = '';" if self.job_url != self.old_url else ""
            verbose = "" if self.is_mysql else "\\set VERBOSITY verbose\n"
            sql = f"{verbose}{mark} BEGIN; UPDATE {self.counters} SET n = n + 1 WHERE id = {row}; COMMIT;"
            done = self.w.attempt(self.job_url, sql)
        if done.returncode:
            check("a job's only error is 40001", "40001" in done.stderr, done.stderr)
            self.conflicts += 1
        else:
            self.added[row] += 1

    def rows(self, table):
        numbers = list(map(int, re.findall(r"\d+", self.w.sql(self.admin, f"SELECT id, n FROM {table}"))))
        return dict(zip(numbers[::2], numbers[1::2], strict=True))

    def check_books(self, orders, taken):
        check_equal(self.entries, self.rows(self.entries), {order["id"]: order["price"] for order in orders})
        expected = {n: START + self.added[n] - sum(taken(order, n) for order in orders) for n in range(ROWS)}
        check_equal(self.counters, self.rows(self.counters), expected)

    def schema(self):
        if self.is_mysql:
            return self.w.sql(self.admin, "SHOW TABLES")
        return re.sub(r"(?m)^\\.*", "", output("pg_dump", "--schema-only", "--create", self.admin))


class Adoption:
    def __init__(self, kind):
        programs = (str(PROGRAMS / name) for name in ("treatyd", "treaty", "treaty-proxy"))
        self.w = w = ProxyWorld(str(ROOT), *programs, kinds=(kind,))
        self.shop, self.wallet = Service(w, "shop", "stock", "orders"), Service(w, "wallet", "account", "payment")
        self.services, self.numbers, self.sold, self.declined = (self.shop, self.wallet), itertools.count(), [], []
        self.stopping, self.workers = threading.Event(), []

    def buy(self):
        draw = random.Random(number := next(self.numbers))
        order = {"id": number, "buyer": draw.randrange(ROWS), "item": draw.randrange(ROWS)}
        order |= {"price": draw.randint(1, 99), "is_fraud": number % 4 == 0}
        with self.shop.route() as shop, self.wallet.route() as wallet:
            status, text = fetch(shop + "/checkout", order | {"wallet": wallet}, raw=True)
            check(f"{order} is served", status == 200 or status == 402 and order["is_fraud"], status, text)
        (self.sold if status == 200 else self.declined).append(order)

    def repeat(self, work):
        while not self.stopping.wait(0.3):
            work()

    def serve(self, state):
        goal = len(self.sold) + ORDERS_PER_STATE
        until(state, lambda: len(self.sold) >= goal or any(worker.done() for worker in self.workers))
        check(f"{state}: no buyer or job has failed", not any(worker.done() for worker in self.workers))
        print(f"{state}: {len(self.sold)} orders", flush=True)

    def deploy(self, step, *services):
        for service in services:
            service.add_replica(step, self.wallet.ports)
        self.serve(f"replicas of step {step} beside the last ones")
        for service in services:
            service.retire_replica()
        self.serve(f"step {step}")

    def go_there_and_back(self):
        self.serve("plain services")
        for service in self.services:
            service.run("token create", {k: v for k, v in self.w.tc.environment().items() if "TOKEN" not in k})
            service.prepare()
        self.deploy(3, *self.services)
        self.deploy(4, *self.services)
        for service in self.services:
            report = service.run("treaty doctor", service.env)
            check("the doctor says what the page expects", "Problems: 0" in report, report)
            if not service.is_mysql:
                check("the old role dumps a new replica's table", "treaty_calls" in output("pg_dump", service.old_url))
        check_equal("the conflicts before step 6", self.shop.conflicts + self.wallet.conflicts, 0)
        self.deploy(6, self.shop)
        self.deploy(7, self.wallet)
        with self.wallet.route() as wallet:
            check_equal("a call without an xid", fetch(wallet + "/pay", {}, raw=True)[0], 400)
        self.deploy(6, self.wallet)
        self.deploy(4, self.shop)
        until("no transaction is listed", lambda: "checkout" not in self.shop.run("tx list"))
        self.deploy(0, *self.services)
        for service in self.services:
            service.unprepare()
        self.w.tc.stop()
        self.serve("plain services again")

    def run(self):
        schemas = [service.schema() for service in self.services]
        for service in self.services:
            service.add_replica(0, ())
        works = [self.shop.run_job, self.wallet.run_job, *[self.buy] * BUYERS]
        with ThreadPoolExecutor(len(works)) as pool:
            self.workers = [pool.submit(self.repeat, work) for work in works]
            try:
                self.go_there_and_back()
            finally:
                self.stopping.set()
                for worker in self.workers:
                    worker.result()
        check("some orders were rolled back", self.declined)
        self.shop.check_books(self.sold, lambda order, n: order["item"] == n)
        self.wallet.check_books(self.sold, lambda order, n: order["price"] * (order["buyer"] == n))
        check_equal("the schemas", [service.schema() for service in self.services], schemas)
        conflicts = self.shop.conflicts + self.wallet.conflicts
        print(f"{len(self.sold)} orders, {len(self.declined)} rolled back, {conflicts} conflicts of jobs: exact books")
        for service in self.services:
            service.retire_replica()
        self.w.stop_servers()


os.environ["SERVERS_MARIADB"] = "mysql"
for database in sys.argv[2:] or ("postgresql", "mysql"):
    print(database, flush=True)
    Adoption(database).run()
check("each command of the page has run", sys.argv[2:] or not unused, unused)
