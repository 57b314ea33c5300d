#!/usr/bin/env python3
"""Runs the TypeScript package in frameworks that are too heavy for the suite. ../README.md describes the parts.

usage: run.py BUILD_DIR [shop] [orms] [next]
"""

import os
import random
import shutil
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path += [str(HERE.parent), str(HERE.parents[1])]
from cases import same  # noqa: E402
from direct_world import Direct  # noqa: E402
from python_env import python_env  # noqa: E402
from world import ROOT, Process, World, fetch, free_port, output, until  # noqa: E402

OUT = Path(ROOT, "build/clients/frameworks")
APP = OUT / "app"
BUYERS, ROUNDS, STOCK = 20, 3, 14
PRICES = {1: 10, 2: 20, 3: 30}


def install_node():
    package = Path(ROOT, "build/clients/typescript")
    output(HERE / "../typescript/build", package)
    stamp, pins = APP / "installed", (HERE / "package-lock.json").read_text()
    shutil.copytree(HERE, APP, dirs_exist_ok=True)
    if not stamp.exists() or stamp.read_text() != pins:
        output("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline", cwd=APP)
        stamp.write_text(pins)
    shutil.rmtree(APP / "node_modules/treaty", ignore_errors=True)
    shutil.copytree(package / "app/node_modules/treaty", APP / "node_modules/treaty")


def install_python():
    tools = python_env(str(OUT / "python"), str(HERE / "requirements.txt"))
    output(
        tools + "/pip", "install", "--no-build-isolation", "--no-index", "--force-reinstall", ROOT + "/clients/python"
    )
    return tools


def shop_database(world, way):
    """Returns an empty database, and the URL for its service. The proxy and the role are strict."""
    db = Direct(world)
    db.admin("SET client_min_messages = warning; DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION shop")
    if way == "capture":
        db.install()
        return db, db.url("shop")
    port = free_port()
    Process(
        [
            world.build + "/bin/treaty",
            "proxy",
            "--listen",
            f"postgresql://127.0.0.1:{port}",
            "--application",
            db.name,
            "--database",
            db.url("treaty"),
            "--coordinator",
            world.tc.address,
        ],
        f"{world.folder}/proxy-{db.name}.log",
    ).start().listening(port)
    return db, db.url("treaty", port)


def start_wallet(world, tools, url, port):
    """Generates and applies the migration as Alembic's tutorial does, while Treaty's own tables exist."""
    folder = f"{world.folder}/wallet-{port}"
    env = world.service_env() | {"DATABASE_URL": url.replace(":", "+psycopg:", 1)}
    os.mkdir(folder)
    alembic = {"cwd": folder, "env": os.environ | env | {"TREATY_OUTSIDE": "yes"}}
    output(tools + "/alembic", "init", "migrations", **alembic)
    shutil.copytree(HERE / "wallet", folder, dirs_exist_ok=True)
    template = Path(folder, "migrations/script.py.mako")
    template.write_text(
        template.read_text().replace("import sqlalchemy as sa", "import sqlalchemy as sa\nimport sqlmodel")
    )
    wallet = (
        Process([tools + "/uvicorn", "main:app", "--port", port], folder + ".log", env, folder).start().listening(port)
    )
    output(tools + "/alembic", "revision", "--autogenerate", "-m", "accounts", **alembic)
    output(tools + "/alembic", "upgrade", "head", **alembic)
    return wallet


def cron(db, statement, stop):
    """Repeats the statement on direct connections without a hook. It may fail by a lock conflict. Returns how often it succeeded."""
    runs = 0
    while not stop.wait(0.1):
        job = subprocess.run(
            ["psql", "-Xqv", "VERBOSITY=sqlstate", "-c", statement, db.url("treaty")],
            check=False,
            capture_output=True,
            text=True,
        )
        assert job.returncode == 0 or job.stderr.split()[-1] in ("40001", "40P01"), job.stderr
        runs += job.returncode == 0
    return runs


def run_shop(world, tools, way):
    (goods, goods_url), (money, money_url) = shop_database(world, way), shop_database(world, way)
    store_port, wallet_port = free_port(), free_port()
    wallet = start_wallet(world, tools, money_url, wallet_port)
    output(
        APP / "node_modules/.bin/drizzle-kit",
        "push",
        cwd=APP / "store",
        env=os.environ | {"DATABASE_URL": goods.url("shop" if way == "capture" else "treaty")},
    )
    store = (
        Process(
            ["node", APP / "store/index.js"],
            f"{world.folder}/store-{way}.log",
            world.service_env()
            | {"DATABASE_URL": goods_url, "PORT": str(store_port), "WALLET_URL": f"http://127.0.0.1:{wallet_port}"},
        )
        .start()
        .listening(store_port)
    )
    try:
        for with_cron in (False, True) if way == "capture" else (False,):
            began = time.monotonic()
            result = sell(world, goods, money, f"http://127.0.0.1:{store_port}/orders", with_cron)
            print(
                f"ok shop, {way}{', with cron jobs' * with_cron}: {result} in {time.monotonic() - began:.1f} s",
                flush=True,
            )
    except AssertionError:
        print(store.tail(), wallet.tail(), sep="\n---\n")
        raise
    store.kill()
    wallet.kill()


def sell(world, goods, money, url, with_cron):
    """The books must match what the buyers were told. Every fourth buyer can pay for one cheap product at most."""
    funds = {f"buyer{i}": 100 if i % 4 else 15 for i in range(BUYERS)}
    goods.admin(
        "DELETE FROM orders; DELETE FROM products; INSERT INTO products (id, name, price, stock) VALUES "
        + ", ".join(f"({i}, 'product{i}', {price}, {STOCK})" for i, price in PRICES.items())
    )
    money.admin(
        "DELETE FROM payment; DELETE FROM account; INSERT INTO account (id, balance) VALUES ('merchant', 0), "
        + ", ".join(f"('{buyer}', {balance})" for buyer, balance in funds.items())
    )

    def buy(buyer):
        return [
            (buyer, product, *fetch(url, {"buyer": buyer, "productId": product}))
            for product in random.sample(list(PRICES), ROUNDS)
        ]

    stop = threading.Event()
    with ThreadPoolExecutor(BUYERS + 3) as pool:
        # The first two reverse what a purchase does, which a comparison of values alone would not notice.
        # The third needs all three rows at once, and may never get them during the rush.
        jobs = [
            pool.submit(cron, db, statement, stop)
            for db, statement in (
                (goods, "UPDATE products SET stock = stock + 1 WHERE id = 1"),
                (money, "UPDATE account SET balance = balance - 10 WHERE id = 'merchant'"),
                (goods, "UPDATE products SET synced_at = now()"),
            )
            if with_cron
        ]
        try:
            answers = [answer for answers in pool.map(buy, funds) for answer in answers]
        finally:
            stop.set()
    restocked, payouts, syncs = [job.result() for job in jobs] or (0, 0, 0)
    assert not with_cron or (restocked and payouts), "a cron job never succeeded"
    until("all transactions have finished", lambda: not world.tc.api("transactions")["transactions"])

    refusals = Counter((status, body) for _, _, status, body in answers if status != 201)
    same(set(refusals), {(402, "declined"), (409, "sold out")})
    sales = [(body["id"], buyer, product) for buyer, product, status, body in answers if status == 201]
    same(
        sorted(goods.admin("SELECT id, buyer, product_id, total FROM orders")),
        sorted((str(order), buyer, str(product), str(PRICES[product])) for order, buyer, product in sales),
    )
    same(
        sorted(money.admin("SELECT order_id, account_id, amount FROM payment")),
        sorted((str(order), buyer, str(PRICES[product])) for order, buyer, product in sales),
    )
    stock, balances = dict.fromkeys(PRICES, STOCK), funds | {"merchant": -10 * payouts}
    stock[1] += restocked
    for _, buyer, product in sales:
        stock[product] -= 1
        balances[buyer] -= PRICES[product]
        balances["merchant"] += PRICES[product]
    same({int(i): int(n) for i, n in goods.admin("SELECT id, stock FROM products")}, stock)
    same({i: int(n) for i, n in money.admin("SELECT id, balance FROM account")}, balances)
    assert min(*stock.values(), *(balances[buyer] for buyer in funds)) >= 0, (stock, balances)
    # A buyer sees undecided purchases, so only a declined one can leave an item of a product that was sold out.
    statuses = Counter((product, status) for _, product, status, _ in answers)
    for product, left in stock.items():
        assert not statuses[product, 409] or left <= statuses[product, 402] + restocked * (product == 1), (
            stock,
            statuses,
        )
    return f"{len(sales)} sales, refusals {dict(refusals)}, runs of the jobs {restocked, payouts, syncs}"


def main(build, *parts):
    parts = parts or ("shop", "orms", "next")
    assert set(parts) <= {"shop", "orms", "next"}, __doc__
    install_node()
    world = World(build)
    if "shop" in parts:
        tools = install_python()
        for way in ("proxy", "capture"):
            run_shop(world, tools, way)

    direct = Direct(world)
    direct.install()
    world.need_proxy("postgresql")
    common = os.environ | {"GUIDE": ROOT + "/docs/reference/typescript.md", "NEXT_TELEMETRY_DISABLED": "1"}
    ways = [
        common | world.service_env() | {"POSTGRESQL_ADMIN_URL": world.urls["postgresql"]},
        common | direct.service_env() | {"POSTGRESQL_ADMIN_URL": direct.url("treaty")},
    ]
    next_cli = APP / "node_modules/.bin/next"
    if "next" in parts:
        output(next_cli, "build", "next", cwd=APP, env=ways[0])
    for env in ways:
        if "orms" in parts:
            subprocess.run(["node", "--test-reporter=spec", "orms.test.mjs"], cwd=APP, env=env, check=True, timeout=600)
        if "next" in parts:
            server = Process([next_cli, "start", "next", "-H", "127.0.0.1"], world.folder + "/next.log", env, APP)
            server.start().listening(world.service_port)
            tested = subprocess.run(
                ["node", "--test-reporter=spec", "next.test.mjs"], cwd=APP, env=env, check=False, timeout=600
            )
            assert tested.returncode == 0, server.tail()
            server.kill()
    print("passed:", *parts)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
