"""Runs checkout.txt on SQLAlchemy."""

import itertools
import re
import secrets
from collections.abc import Callable
from pathlib import Path

import sqlalchemy

BUYERS, PRODUCTS = 4000, 1999
STATEMENTS: dict[str, list[tuple[int, sqlalchemy.TextClause]]] = {"payer": [], "payee": []}
for line in re.finditer(r"(?m)^(\w+) (\d+) (.*)", Path(__file__).with_suffix(".txt").read_text()):
    STATEMENTS[line[1]].append((int(line[2]), sqlalchemy.text(line[3])))

numbers = itertools.count(1)


class Declined(Exception):
    pass


def next_checkout(engines: dict[str, sqlalchemy.Engine]) -> Callable[[], None]:
    """Returns the next buyer's work, which may be repeated."""
    number = next(numbers)
    buyer = number * 37 % BUYERS
    values = {"one": 1, "state": "new", "buyer": buyer, "product": buyer * buyer % PRODUCTS}
    values |= {"email": f"c{buyer}@example.com", "token": secrets.token_hex(13)}

    def both_sides() -> None:
        for side, statements in STATEMENTS.items():
            with engines[side].begin() as db:
                for expected, statement in statements:
                    result = db.execute(statement, values)
                    rows = result.all() if result.returns_rows else []
                    if (count := len(rows) if result.returns_rows else result.rowcount) != expected:
                        raise AssertionError(f"{count} rows from {statement}")
                    if "RETURNING" in statement.text:
                        values["order"] = rows[0].id
                    if side == "payee" and number % 10 == 0:
                        raise Declined

    return both_sides
