"""Twelve rivals buy one item from the shop of docs/guides/shop.md, across an outage of its provider.

usage: shop_rivals.py OUTAGE_SECONDS ADMIN_URL

shop_guide.py runs it in the guide's shell. It puts two new replicas and the wallet behind a gateway that
answers some calls by itself, and judges by the provider's ledger and the tables. It prints only failures.
"""

import http.client
import itertools
import os
import random
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlencode, urlsplit

from fixture import LIMIT_S, Process, check_equal, fetch, free_port, output, until
from world import Mock

RIVALS = [f"rival{n}" for n in range(12)]
PRICE, CREDIT, STOCK, BALANCE = 30, 10, 100_000, 1_000_000
FAKED_SHARE = 0.1
PROVIDER = os.environ["PROVIDER_URL"]
HOP_HEADERS = {"connection", "content-length", "keep-alive", "transfer-encoding", "date"}


class Gateway(Mock):
    """Answers 200 by itself to the first internal call of each kind, and to a share of the others.

    It spares the coordinator's repeat of such a call, whose backoff would otherwise have no bound.
    """

    def __init__(self, shop_ports: list[int]) -> None:
        super().__init__()
        self.shop_ports, self.wallet_port = itertools.cycle(shop_ports), urlsplit(os.environ["WALLET_URL"]).port
        self.faked: Counter[str] = Counter()
        self.spared: set[str] = set()
        self.random = random.Random(1)

    def answer(self, request: Any, body: bytes) -> tuple[int, dict[str, str], bytes]:
        url = urlsplit(request.path)
        name = url.path.rpartition("/")[2]
        kind = parse_qs(url.query)["op"][0] if name == "card" else name
        may_fake = url.path.startswith("/internal/") and request.path not in self.spared
        if may_fake and (not self.faked[kind] or self.random.random() < FAKED_SHARE):
            self.spared.add(request.path)
            self.faked[kind] += 1
            return 200, {"Content-Type": "text/html"}, b"<h1>We will be back soon</h1>"
        port = self.wallet_port if name in ("pay", "credit") else next(self.shop_ports)
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT_S)
        try:
            connection.request(
                "POST" if url.path.startswith("/internal/") else "PUT", request.path, body, request.headers
            )
            response = connection.getresponse()
            headers = {key: value for key, value in response.getheaders() if key.lower() not in HOP_HEADERS}
            return response.status, headers, response.read()
        finally:
            connection.close()


class Shop:
    def __init__(self) -> None:
        ports = [free_port(), free_port()]
        self.gateway = Gateway(ports)
        self.sold: dict[str, tuple[str, int]] = {}  # the buyer and the credit of each sale that was reported as done
        self.returned: set[str] = set()
        env = os.environ | {"SHOP_URL": self.gateway.url, "WALLET_URL": self.gateway.url}
        replicas = [
            Process(["node", "shop.ts"], f"shop-{port}.log", env | {"PORT": str(port)}).start() for port in ports
        ]
        for replica, port in zip(replicas, ports, strict=True):
            replica.listening(port)

    def ask(self, route: str, **query: object) -> int:
        return fetch(f"{self.gateway.url}/{route}?{urlencode(query)}", {})[0]

    def try_to_buy(self, sale: str, buyer: str, credit: int) -> bool:
        status = self.ask("sales", id=sale, buyer=buyer, item="atlas", credit=credit)
        assert status in (200, 503), f"{sale} got {status}"
        if status == 200:
            self.sold[sale] = buyer, credit
        return status == 200

    def buy(self, sale: str, buyer: str, credit: int) -> None:
        until(f"{sale} is sold", lambda: self.try_to_buy(sale, buyer, credit))

    def take_back(self, sale: str) -> None:
        until(f"{sale} is returned", lambda: self.ask("returns", id=sale) == 200)
        self.returned.add(sale)


def for_each_rival(work: Callable[[str], object]) -> None:
    with ThreadPoolExecutor(len(RIVALS)) as pool:
        list(pool.map(work, RIVALS))


def trade(shop: Shop, outage_s: float) -> None:
    for_each_rival(lambda rival: shop.buy(f"{rival}-before", rival, CREDIT))
    fetch(PROVIDER + "/down", {})
    end = time.monotonic() + outage_s

    def during_the_outage(rival: str) -> None:
        if rival in RIVALS[::2]:
            shop.take_back(f"{rival}-before")  # its capture may still be pending
        for n in itertools.count():
            assert not shop.try_to_buy(f"{rival}-delayed", rival, CREDIT), "a card was accepted during the outage"
            shop.buy(f"{rival}-wallet{n}", rival, PRICE)  # it needs the rows of the failed purchase
            if time.monotonic() > end:
                return
            time.sleep(min(outage_s / 10, 5))

    for_each_rival(during_the_outage)
    fetch(PROVIDER + "/up", {})
    for _ in range(2):  # the second round repeats each request
        for_each_rival(lambda rival: shop.buy(f"{rival}-delayed", rival, CREDIT))
    for_each_rival(lambda rival: shop.take_back(f"{rival}-wallet0"))


def check_books(shop: Shop, query: Callable[[str, str], list[list[str]]]) -> None:
    ledger = fetch(PROVIDER + "/ledger")[1]
    payments = {key: each for key, each in ledger["payments"].items() if each["sale"].startswith("rival")}
    kept = {sale: terms for sale, terms in shop.sold.items() if sale not in shop.returned}
    check_equal(
        "one authorization for each sale by card, and no other",
        sorted((each["sale"], each["amount"], each["state"]) for each in payments.values()),
        sorted(
            (sale, PRICE - credit, "captured" if sale in kept else "refunded")
            for sale, (_, credit) in shop.sold.items()
            if credit < PRICE
        ),
    )
    check_equal(
        "the payments' keys",
        dict(query("orders", "SELECT key, sale FROM payment WHERE sale LIKE 'rival%'")),
        {key: each["sale"] for key, each in payments.items()},
    )
    check_equal("the mails", sorted(s for s in ledger["mails"].values() if s.startswith("rival")), sorted(shop.sold))
    check_equal(
        "the sales",
        dict(query("orders", "SELECT id, returned FROM sale WHERE item = 'atlas'")),
        {sale: "f" if sale in kept else "t" for sale in shop.sold},
    )
    check_equal("the stock", query("orders", "SELECT stock FROM item WHERE name = 'atlas'"), [[str(STOCK - len(kept))]])
    check_equal(
        "the wallets",
        dict(query("wallet", "SELECT name, balance FROM account WHERE name LIKE 'rival%'")),
        {rival: str(BALANCE - sum(credit for buyer, credit in kept.values() if buyer == rival)) for rival in RIVALS},
    )
    kinds = ["cancel", "confirm", "credit", "mail", "pay", "refund", "try"]
    check_equal("the kinds of calls that the gateway has answered", sorted(shop.gateway.faked), kinds)


def main(outage_s: str, admin: str) -> None:
    def query(database: str, sql: str) -> list[list[str]]:
        return [line.split("|") for line in output("psql", "-XAtq", f"{admin}/{database}", "-c", sql).splitlines()]

    def unfinished() -> str:
        return output("treaty", "tx", "list", "-q")

    query("orders", f"INSERT INTO item VALUES ('atlas', {PRICE}, {STOCK})")
    query("wallet", "INSERT INTO account VALUES " + ", ".join(f"('{rival}', {BALANCE})" for rival in RIVALS))
    shop = Shop()
    try:
        trade(shop, float(outage_s))
        deadline = time.monotonic() + 3 * LIMIT_S  # a backoff reaches a minute, and its call may be faked again
        while unfinished():
            assert time.monotonic() < deadline, output("treaty", "tx", "list")
            time.sleep(1)
        check_books(shop, query)
    except BaseException:
        for log in [Path("dev.log"), Path("wallet.log"), *Path().glob("shop*.log")]:
            print(f"--- the end of {log}", *log.read_text().splitlines()[-25:], sep="\n")
        raise


if __name__ == "__main__":
    main(*sys.argv[1:])
