"""A wallet checkout through the strict proxy, whose buyers share no row. It runs on MySQL, and in the long form."""

import copy
import os
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from cases import FAIL, Service, block, needs, runs_in, same, sql, unique
from tcc_cases import observed
from world import LONG

BUYERS, BALANCE, STOCK, PRICE = 40, 100, 5, 10
MODES = ("at", "tcc", "saga")
# A payment is declined, or succeeds and is then cancelled.
FATES = ("paid", "declined", "paid", "cancelled", "paid")


class Buyer:
    """Has an account, its frozen amount, a product and orders, as rows of `items`."""

    def __init__(self, s: Service, hook: str, name: str) -> None:
        self.s, self.hook, self.name = copy.copy(s), hook, name
        self.books = {f"{name}-account": BALANCE, f"{name}-frozen": 0, f"{name}-product": STOCK}
        self.failed_calls: list[tuple[str, int]] = []

    def add(self, **amounts: int) -> str:
        """One statement that changes those rows."""
        values = ", ".join(f"('{self.name}-{row}', {n})" for row, n in amounts.items())
        return f"INSERT INTO items VALUES {values} ON DUPLICATE KEY UPDATE n = n + VALUES(n)"

    def update(self, row: str, n: int) -> str:
        return f"UPDATE items SET n = n + {n} WHERE id = '{self.name}-{row}'"

    def participant(self, statements: dict[str, str], refuses: bool) -> str:
        def observe(op: str, status: int) -> None:
            if status not in (200, 409):
                self.failed_calls.append((op, status))

        return observed(self.s, "mysql", observe, note=self.name, sql=statements, refuse=["try", "action"] * refuses)

    def plan(self, mode: str, fate: str) -> tuple[dict[str, Any], str | None]:
        """Returns a purchase and its expected error, and enters it in the expected books."""
        order, debit = "order_" + mode, self.update("account", -PRICE)
        if fate == "paid":
            self.books[f"{self.name}-account"] -= PRICE
            self.books[f"{self.name}-product"] -= 1
            self.books[f"{self.name}-{order}"] = 1
        if mode == "saga":
            urls = {
                "pay": self.participant(
                    {"action": debit, "compensate": self.update("account", PRICE)}, fate == "declined"
                ),
                "take": self.participant({"action": self.add(product=-1, **{order: 1})}, fate == "cancelled"),
            }
            steps = [{"name": name, "action": url, "compensation": url} for name, url in urls.items()]
            return {"do": "saga", "input": {}, "definition": {"name": unique(), "steps": steps}}, None
        take = sql(self.hook, "commit", self.update("product", -1), self.add(**{order: 1}))
        if mode == "at":
            pay = sql(self.hook, "rollback" if fate == "declined" else "commit", debit)
        else:
            statements = {
                "try": self.add(account=-PRICE, frozen=PRICE),
                "confirm": self.update("frozen", -PRICE),
                "cancel": self.add(account=PRICE, frozen=-PRICE),
            }
            pay = {"do": "tcc", "data": {}, "url": self.participant(statements, fate == "declined")}
        if fate == "paid":
            return block(take, pay), None
        return block(take, pay, FAIL), "refused" if (mode, fate) == ("tcc", "declined") else "application"

    def buy(self, purchase: tuple[dict[str, Any], str | None]) -> str:
        step, error = purchase
        first = self.s.run(step, error=error)[0]
        return str(self.s.tc.outcome(first if isinstance(first, str) else first["xid"]))


@needs("hooked_barriers")
@runs_in(*["proxy"] * (LONG or os.environ.get("SERVERS_MARIADB") == "mysql"))
def wallet_serves_unrelated_buyers_in_one_attempt(s: Service) -> None:
    """Each round mixes the modes, and each buyer pays once in every mode."""
    hook = next((name for name, db in s.info["hooks"].items() if db == "mysql"), None)
    assert hook, "this service has a hook for MySQL only with LONG=1"
    prefix, rows = unique(), s.world.sql["mysql"]
    s.need_proxy(hook)
    with ThreadPoolExecutor(BUYERS) as pool:
        buyers = [Buyer(s, hook, f"{prefix}-{n:02}") for n in range(BUYERS)]
        rows("INSERT INTO items VALUES " + ", ".join(str(row) for buyer in buyers for row in buyer.books.items()))
        for first in range(len(MODES)):
            fates = [FATES[n % len(FATES)] for n in range(first, first + BUYERS)]
            purchases = [buyer.plan(MODES[(first + n) % len(MODES)], fates[n]) for n, buyer in enumerate(buyers)]
            same(
                list(pool.map(Buyer.buy, buyers, purchases)),
                ["Committed" if fate == "paid" else "Rollbacked" for fate in fates],
            )
    same([call for buyer in buyers for call in buyer.failed_calls], [])
    same(
        {row: int(n) for row, n in rows(f"SELECT id, n FROM items WHERE id LIKE '{prefix}%'")},
        {row: n for buyer in buyers for row, n in buyer.books.items()},
    )
