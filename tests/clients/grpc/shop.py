"""The guide's shop: Python, Go and TypeScript call each other only by gRPC. The books must match what the buyers were told."""

import importlib
import os
import random
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import grpc
from builds import APP, run_go
from cases import same
from direct_world import Direct
from world import Process, free_port, output, until

BUYERS, STOCK, KILL_ROUNDS = 20, 100_000, 2
PRICES = {"apple": 10, "pear": 20, "plum": 30}
# Every fourth buyer can pay for one apple at most.
FUNDS = {f"buyer{i}": 1_000_000 if i % 4 else 15 for i in range(BUYERS)}


def build():
    run_go("install", "tool")
    output(
        "sh",
        "-e",
        "generate.sh",
        cwd=APP,
        env=os.environ
        | {
            "PATH": os.pathsep.join(
                [f"{APP}/bin", f"{APP}/node_modules/.bin", os.path.dirname(sys.executable), os.environ["PATH"]]
            )
        },
    )
    run_go("build", "-o", "bin/stock", "./stock")
    output(
        "node_modules/.bin/tsc",
        "--strict",
        "--skipLibCheck",
        "--module",
        "nodenext",
        "--target",
        "es2025",
        "--types",
        "node",
        "wallet.ts",
        cwd=APP,
    )
    sys.path.append(str(APP))


class Shop:
    def __init__(self, world):
        services = {
            "orders": ([sys.executable, "orders.py"], "CREATE TABLE orders (id text PRIMARY KEY, total int)"),
            "stock": (
                ["bin/stock"],
                "CREATE TABLE stock (item text PRIMARY KEY, price int, n int); INSERT INTO stock VALUES "
                + ", ".join(str((*pair, STOCK)) for pair in PRICES.items()),
            ),
            "wallet": (
                ["node", "wallet.js"],
                "CREATE TABLE accounts (buyer text PRIMARY KEY, balance int); INSERT INTO accounts VALUES "
                + ", ".join(map(str, FUNDS.items())),
            ),
        }
        ports = {name: free_port() for name in services}
        env = world.service_env() | {name.upper(): f"127.0.0.1:{port}" for name, port in ports.items()}
        self.tc, self.sql, self.processes = world.tc, {}, {"treatyd": world.tc}
        for name, (command, schema) in services.items():
            db = Direct(world)
            db.admin(f"SET ROLE shop; {schema}; RESET ROLE")
            db.install()
            self.sql[name] = db.admin
            self.processes[name] = (
                Process(command, f"{world.folder}/{name}.log", env | {"DATABASE_URL": db.url("shop")}, str(APP))
                .start()
                .listening(ports[name])
            )
            self.processes[name + "'s agent"] = db.agent
        self.stub = importlib.import_module("shop_pb2_grpc").OrdersStub(grpc.insecure_channel(env["ORDERS"]))
        self.order = importlib.import_module("shop_pb2").Order
        self.ledger = []

    def buy(self, buyer):
        order = self.order(id=os.urandom(8).hex(), buyer=buyer, items=random.sample(list(PRICES), random.randint(1, 2)))
        code = self.stub.Buy.future(order, timeout=300, wait_for_ready=True).code().name
        self.ledger.append((order, code))
        return code

    def answers(self):
        return Counter(code for _, code in self.ledger[:])

    def audit(self, title):
        until("all transactions have finished", lambda: not self.tc.api("transactions")["transactions"])
        totals = {key: int(total) for key, total in self.sql["orders"]("TABLE orders")}
        stock, balances = dict.fromkeys(PRICES, STOCK), dict(FUNDS)
        for order, code in self.ledger:
            # UNAVAILABLE means that the order service was killed, and UNKNOWN that it does not know.
            assert code in ("UNAVAILABLE", "UNKNOWN") or (code == "OK") == (order.id in totals), (order, code)
            if order.id in totals:
                same(totals.pop(order.id), sum(PRICES[item] for item in order.items))
                for item in order.items:
                    stock[item] -= 1
                    balances[order.buyer] -= PRICES[item]
        same(totals, {})
        same({item: int(n) for item, n in self.sql["stock"]("SELECT item, n FROM stock")}, stock)
        same({buyer: int(n) for buyer, n in self.sql["wallet"]("TABLE accounts")}, balances)
        assert min(balances.values()) >= 0, balances
        print(f"ok {title}: {dict(self.answers())}, {sum(FUNDS.values()) - sum(balances.values())} paid", flush=True)

    def sell_calmly(self):
        with ThreadPoolExecutor(BUYERS) as pool:
            list(pool.map(lambda buyer: (self.buy(buyer), self.buy(buyer)), FUNDS))
        self.audit("20 buyers")
        same(set(self.answers()), {"OK", "RESOURCE_EXHAUSTED"})
        same({code for order, code in self.ledger if FUNDS[order.buyer] > 15}, {"OK"})

    def sell_during_kills(self):
        stop, victims = threading.Event(), list(self.processes.items()) * KILL_ROUNDS

        def keep_buying(buyer):
            while not stop.wait(0 if self.buy(buyer) == "OK" else 0.3):
                pass

        with ThreadPoolExecutor(BUYERS) as pool:
            buyers = pool.map(keep_buying, FUNDS)
            try:
                for name, process in victims:
                    time.sleep(1 + random.random())
                    process.kill()
                    goal = self.answers()["OK"] + 10
                    process.start()
                    until(f"sales go on after a kill of {name}", lambda goal=goal: self.answers()["OK"] >= goal)
            finally:
                stop.set()
            list(buyers)
        self.audit(f"20 buyers and {len(victims)} kills")


def run(world):
    build()
    shop = Shop(world)
    try:
        shop.sell_calmly()
        shop.sell_during_kills()
    except BaseException:
        for name, process in shop.processes.items():
            print(f"--- the end of the log of {name}\n{process.tail()}")
        raise
