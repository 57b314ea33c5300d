#!/usr/bin/env python3
"""Runs three Spring Boot shops under load and kill -9, and counts their money and stock. ../../README.md describes them.

usage: run.py BUILD_DIR [jpa] [mybatis] [cloud] [proxy] [capture]
"""

import http.client
import itertools
import os
import random
import shutil
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree import ElementTree

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path += [str(HERE.parents[1]), str(HERE.parents[2] / "live/script")]
from direct_world import Direct  # noqa: E402
from fixture import listens  # noqa: E402
from java.neighbours.run import dubbo_on_loopback  # noqa: E402
from world import ROOT, Process, Shell, World, fetch, free_port, output, until  # noqa: E402

SHOPS, WAYS = ("jpa", "mybatis", "cloud"), ("proxy", "capture")
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
BUYERS, SALES_BETWEEN_KILLS = 20, 40
PRICES, STOCK = {1: 10, 2: 20, 3: 30}, {1: 5, 2: 100_000, 3: 100_000}  # the job restocks product 1
FUNDS = {f"buyer{i}": 1_000_000 if i % 4 else 45 for i in range(BUYERS)} | {"merchant": 0}
SOLD, DECLINED, SOLD_OUT, UNDELIVERABLE, FAILED, UNKNOWN = 201, 402, 410, 422, 500, 504
RECOVERY_S = 240  # a dead store's transactions keep their locks until the default timeout


@dataclass
class Database:
    sql: Shell
    keeper: Process  # its proxy or agent
    env: dict[str, str]


@dataclass
class Order:
    token: str
    buyer: str
    product: int
    deliverable: bool
    status: int = UNKNOWN


def build_shops(folder: Path, shops: list[str]) -> None:
    """Installs the starter into a Maven repository of its own, and builds the shops outside the clone."""

    def maven(source: Path, *words: str) -> None:
        shutil.copytree(source, folder / source.name, ignore=shutil.ignore_patterns("target"))
        output(
            "mvn",
            "-q",
            "-B",
            f"-Dmaven.repo.local={ROOT}/build/clients/frameworks/maven",
            *words,
            cwd=folder / source.name,
            env=os.environ | {"MAVEN_OPTS": " ".join(JVM)},
        )

    starter = Path(ROOT, "clients/java")
    maven(starter, "install")
    for shop in shops:
        maven(
            HERE / shop, f"-Dtreaty.version={ElementTree.parse(starter / 'pom.xml').findtext('{*}version')}", "package"
        )


def behind_proxy(world: World, name: str) -> Database:
    assert world.sql["mysql"]("SELECT VERSION()")[0][0].startswith("9."), "this is not MySQL 9"
    world.sql["mysql"]("CREATE DATABASE " + name)
    url, port = urlsplit(world.urls["mysql"])._replace(path="/" + name).geturl(), free_port()
    proxy = Process(
        [
            world.build + "/bin/treaty-proxy",
            "--listen",
            f"mysql://127.0.0.1:{port}",
            "--application",
            name,
            "--database",
            url,
            "--coordinator",
            world.tc.address,
        ],
        f"{world.folder}/proxy-{name}.log",
    )
    return Database(
        Shell(url),
        proxy.start().listening(port),
        {
            "SPRING_DATASOURCE_URL": f"jdbc:mysql://127.0.0.1:{port}/{name}?allowPublicKeyRetrieval=true",
            "SPRING_DATASOURCE_USERNAME": "treaty",
            "SPRING_DATASOURCE_PASSWORD": "treaty",
        },
    )


def under_capture(world: World) -> Database:
    db = Direct(world)
    db.admin("SET client_min_messages = warning; DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION shop")
    db.install()
    return Database(
        db.admin,
        db.agent,
        {
            "SPRING_DATASOURCE_URL": f"jdbc:postgresql://127.0.0.1:{db.port}/{db.name}",
            "SPRING_DATASOURCE_USERNAME": "shop",
        },
    )


def buy(url: str, buyer: str, orders: list[Order], stop: threading.Event) -> None:
    for number in itertools.count():
        order = Order(f"{buyer}-{number}", buyer, random.choice(list(PRICES)), deliverable=random.random() > 0.2)
        try:
            order.status = fetch(
                url, {name: getattr(order, name) for name in ("token", "buyer", "product", "deliverable")}
            )[0]
        except ConnectionRefusedError:
            order.status = FAILED
        except OSError, http.client.HTTPException:
            order.status = UNKNOWN
        orders.append(order)
        if stop.wait(1 if order.status in (FAILED, UNKNOWN) else 0.05):
            return


def sell(url: str, victims: dict[str, Process]) -> list[Order]:
    """Kills each victim in turn during the rush. Sales must resume each time."""
    orders: list[Order] = []
    stop = threading.Event()

    def await_sales(when: str) -> None:
        start = len(orders)
        until(
            "sales " + when,
            lambda: sum(order.status == SOLD for order in orders[start:]) >= SALES_BETWEEN_KILLS,
            RECOVERY_S,
        )

    with ThreadPoolExecutor(BUYERS) as pool:
        buyers = [pool.submit(buy, url, f"buyer{i}", orders, stop) for i in range(BUYERS)]
        try:
            await_sales("before any kill")
            calm = Counter(order.status for order in orders)
            assert not calm[FAILED] and not calm[UNKNOWN], f"failures before any kill: {calm}"
            for name, victim in victims.items():
                assert victim.runs(), f"{name} has ended by itself"
                victim.kill()
                victim.start()
                await_sales(f"after the kill of {name}")
        finally:
            stop.set()
    for buyer in buyers:
        buyer.result()
    return orders


def audit(world: World, orders: list[Order], goods: Database, money: Database) -> str:
    """The tables must match the responses. An order without a definite response must be whole or absent."""
    purchases = sorted(goods.sql("SELECT token, buyer, product_id FROM purchase"))
    stored = {token for token, _, _ in purchases}
    sales = [order for order in orders if order.status == SOLD or order.status == UNKNOWN and order.token in stored]
    assert all(order.deliverable for order in sales), "an undeliverable order was sold"

    def same(what: str, found: list[tuple[str, ...]], expected: list[tuple[object, ...]]) -> None:
        rows, wanted = Counter(found), Counter(tuple(map(str, row)) for row in expected)
        suspects = {row[0] for row in (rows - wanted) + (wanted - rows)}
        for order in [order for order in orders if order.token in suspects][:3]:
            print(order)
            for tx in world.tc.api("transactions?state=all&business_key=" + order.token)["transactions"]:
                print(world.tc.cli("tx", "show", tx["xid"]))
        assert rows == wanted, f"{what}: unexpected {list(rows - wanted)}, missing {list(wanted - rows)}"

    same("purchases", purchases, [(order.token, order.buyer, order.product) for order in sales])
    same(
        "payments",
        money.sql("SELECT token, buyer, amount FROM payment"),
        [(order.token, order.buyer, PRICES[order.product]) for order in sales],
    )
    stock, balances = dict(STOCK), dict(FUNDS)
    for order in sales:
        stock[order.product] -= 1
        balances[order.buyer] -= PRICES[order.product]
        balances["merchant"] += PRICES[order.product]
    same("balances", money.sql("SELECT id, balance FROM account"), list(balances.items()))
    same("stock", goods.sql("SELECT id, stock - restocked FROM product"), list(stock.items()))
    [(restocked, least)] = goods.sql("SELECT sum(restocked), min(stock) FROM product")
    assert int(restocked) > 0 and int(least) >= 0 and min(balances.values()) >= 0, (restocked, least, balances)
    statuses = Counter(order.status for order in orders)
    assert statuses.keys() - {FAILED, UNKNOWN} == {SOLD, DECLINED, SOLD_OUT, UNDELIVERABLE}, statuses
    return f"{len(sales)} sales for {balances['merchant']}, {restocked} runs of the job, responses {dict(sorted(statuses.items()))}"


def run_shop(world: World, shop: str, way: str) -> None:
    goods, money = (
        behind_proxy(world, f"{shop}_{name}") if way == "proxy" else under_capture(world) for name in ("goods", "money")
    )
    store_port, wallet_port, ledger_port = free_port(), free_port(), free_port()
    jvm = [*JVM, *dubbo_on_loopback(world.folder)]
    wallet_url = f"http://127.0.0.1:{wallet_port}"
    store, wallet = (
        Process(
            ["java", *jvm, "-jar", f"{world.folder}/{shop}/target/shop-1.jar"],
            f"{world.folder}/{shop}-{way}-{port}.log",
            db.env
            | {
                "SERVER_ADDRESS": "127.0.0.1",
                "SERVER_PORT": str(port),
                "WALLET_URL": wallet_url,
                "TREATY_ORIGINS": wallet_url,
                "LEDGER_PORT": str(ledger_port),
                "SPRING_PROFILES_ACTIVE": "store" if port == store_port else "wallet",
                "TREATY_COORDINATOR_URL": world.tc.url,
                "TREATY_TOKEN_FILE": world.folder + "/token",
            },
        ).start()
        for db, port in ((goods, store_port), (money, wallet_port))
    )
    victims = {
        "the wallet": wallet,
        "the wallet's " + way: money.keeper,
        "treatyd": world.tc,
        "the store's " + way: goods.keeper,
        "the store": store,
    }
    began = time.monotonic()
    try:
        until(
            "the services listen",
            lambda: listens(store_port) and listens(wallet_port) or not (store.runs() and wallet.runs()),
            RECOVERY_S,
        )
        assert store.runs() and wallet.runs(), "a service did not start"
        goods.sql(
            "INSERT INTO product VALUES " + ", ".join(f"({i}, {price}, {STOCK[i]}, 0)" for i, price in PRICES.items())
        )
        money.sql("INSERT INTO account VALUES " + ", ".join(map(str, FUNDS.items())))
        orders = sell(f"http://127.0.0.1:{store_port}/orders", victims)
        until("all transactions have finished", lambda: not world.tc.api("transactions")["transactions"], RECOVERY_S)
        print(f"ok {shop}, {way}: {audit(world, orders, goods, money)} in {time.monotonic() - began:.0f} s", flush=True)
    except AssertionError, SystemExit:
        print(*(f"--- {name}\n{victim.tail()}" for name, victim in victims.items()), sep="\n")
        raise
    for process in store, wallet, goods.keeper, money.keeper:
        process.kill()


def main(build: str, *words: str) -> None:
    assert set(words) <= {*SHOPS, *WAYS}, __doc__
    shops, ways = ([word for word in choices if word in words] or list(choices) for choices in (SHOPS, WAYS))
    os.environ["SERVERS_MARIADB"] = "mysql"
    world = World(build)
    build_shops(Path(world.folder), shops)
    for shop, way in itertools.product(shops, ways):
        run_shop(world, shop, way)
    print("passed:", *shops, *ways)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
