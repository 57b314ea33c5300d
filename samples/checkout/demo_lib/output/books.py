"""The wallets, the stock and the orders, read straight from the three databases, bypassing the services."""

import contextlib
import csv
import io
import json
import os
import sqlite3
import subprocess
from dataclasses import dataclass
from urllib.parse import urlsplit

Row = dict[str, str]
NEWEST = 5


def run_mariadb(dsn: str, sql: str) -> str:
    url = urlsplit(dsn)
    return subprocess.check_output(
        ["mariadb", "--no-defaults", "--batch", f"--user={url.username}", f"--host={url.hostname}"]
        + [f"--port={url.port}", url.path.strip("/"), "-e", sql],
        env={**os.environ, "MYSQL_PWD": url.password or ""},
        text=True,
    )


def read_table(dsn: str, table: str) -> list[Row]:
    sql = f"SELECT * FROM {table}"
    if dsn.startswith("sqlite:"):
        with contextlib.closing(sqlite3.connect(dsn.removeprefix("sqlite:"), timeout=30)) as db:
            rows = db.execute(sql)
            return [
                {column[0]: str(value) for column, value in zip(rows.description, row, strict=True)} for row in rows
            ]
    if dsn.startswith("mysql:"):
        return list(csv.DictReader(io.StringIO(run_mariadb(dsn, sql)), delimiter="\t", quoting=csv.QUOTE_NONE))
    return list(
        csv.DictReader(io.StringIO(subprocess.check_output(["psql", "-X", "--csv", dsn, "-c", sql], text=True)))
    )


@dataclass
class Account:
    """A buyer's money, or an item's stock. No checkout changes the total."""

    free: int
    frozen: int
    ordered: int = 0

    def total(self) -> int:
        return self.free + self.frozen + self.ordered


class Books:
    def __init__(self, dsn: dict[str, str]) -> None:
        # The polyglot services have only AT mode, so they freeze nothing, and each order is paid.
        self.wallets = {
            row["user_id"]: Account(int(row["balance"]), int(row.get("frozen", 0)))
            for row in read_table(dsn["user"], "wallet")
        }
        self.stock = {
            row["item"]: Account(int(row["quantity"]), int(row.get("frozen", 0)))
            for row in read_table(dsn["goods"], "stock")
        }
        self.orders = [{"state": "paid", **row} for row in read_table(dsn["order"], "orders")]
        self.orders.sort(key=lambda order: int(order["id"]))
        for order in self.orders:
            if order["state"] == "paid" and order["user_id"] in self.wallets:
                self.wallets[order["user_id"]].ordered += int(order["amount"])
            if order["state"] in ("paid", "unpaid") and order["item"] in self.stock:
                self.stock[order["item"]].ordered += int(order["quantity"])


def save_opening(folder: str, dsn: dict[str, str]) -> None:
    """Records where the databases are, and each account's total, for show()."""
    books = Books(dsn)
    opening = {
        "dsn": dsn,
        "wallets": {name: account.total() for name, account in books.wallets.items()},
        "stock": {name: account.total() for name, account in books.stock.items()},
    }
    with open(os.path.join(folder, "books.json"), "w", encoding="utf-8") as f:
        json.dump(opening, f)


def print_table(title: str, headings: list[str], rows: list[list[str]]) -> None:
    cells = [[cell if cell.isprintable() else repr(cell) for cell in row] for row in (headings, *rows)]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    print(title)
    for row in cells if rows else [["none"]]:
        print("  " + "  ".join(map(str.ljust, row, widths, strict=False)).rstrip())


def print_accounts(
    title: str, headings: list[str], accounts: dict[str, Account], opening: dict[str, int], wanted: set[str]
) -> int:
    """Prints those that are wanted or do not add up, and returns the number of the latter."""
    off = {name: accounts[name].total() - total for name, total in opening.items() if name in accounts}
    rows = [
        [name, str(account.free), str(account.frozen), str(account.ordered), f"{off[name]:+}" if off.get(name) else ""]
        for name, account in sorted(accounts.items())
        if name in wanted or off.get(name)
    ]
    print_table(title, [*headings, "DIFFERENCE"], rows)
    return sum(map(bool, off.values()))


def show(folder: str, word: str) -> None:
    """Prints the newest orders, or those that `word` names, with their wallets and stock."""
    with open(os.path.join(folder, "books.json"), encoding="utf-8") as f:
        opening = json.load(f)
    books = Books(opening["dsn"])
    columns = ["id", "token", "user_id", "item", "quantity", "amount", "state"]
    found = [order for order in books.orders if not word or word in (order[column] for column in columns[:4])]
    orders = found[-NEWEST:]
    print_table(
        f"Orders (the newest {len(orders)} of {len(found)})" if len(found) > NEWEST else "Orders",
        ["NUMBER", "TOKEN", "BUYER", "ITEM", "QUANTITY", "AMOUNT", "STATE"],
        [[order[column] for column in columns] for order in orders],
    )
    buyers, items = ({word, *(order[column] for order in orders)} for column in ("user_id", "item"))
    off = print_accounts("Wallets", ["BUYER", "BALANCE", "FROZEN", "SPENT"], books.wallets, opening["wallets"], buyers)
    off += print_accounts("Stock", ["ITEM", "ON SHELF", "FROZEN", "SOLD"], books.stock, opening["stock"], items)
    if off:
        print("A difference is a change by hand, or a transaction that has not finished: see `treaty tx list`.")
    else:
        print("Every wallet and item adds up to what it started with.")
