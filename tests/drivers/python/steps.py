"""What the Python programs share: the output format, values, and the plain SQL."""

import datetime
import os
import sys
from decimal import Decimal
from urllib.parse import urlsplit

URL = urlsplit(sys.argv[1])
PG = URL.scheme == "postgresql"
INIT_SQL = os.environ["INIT_SQL"]
SAMPLE = {
    "big": 2**63 - 1,
    "amount": Decimal("-0.000001"),
    "ratio": 1e-300,
    "flag": False,
    "note": "a'b\"c\\d %s 🙂",
    "born": datetime.date(2024, 2, 29),
    "raw": bytes(range(256)),
    "moment": datetime.datetime(2024, 1, 2, 3, 4, 5, 678901),
}


class Abort(Exception):
    """Rolls back a local transaction or a savepoint."""


def show(name, function, *arguments):
    try:
        print(f"{name}\t{function(*arguments)!r}")
    except Exception as error:
        print(f"{name}\tERROR {str(error)!r}")


def step(function):
    show(function.__name__, function)


def error_of(function, *arguments):
    try:
        function(*arguments)
    except Exception as error:
        return type(error).__name__, str(error)
    raise AssertionError("no error")


def plain_sql(run, many):
    """`run(sql, *values)` executes in autocommit, and `many(sql, rows)` a batch."""
    add = "INSERT INTO author (name, balance) VALUES (%s, %s)"
    pay = "UPDATE author SET balance = balance + %s WHERE id = %s"
    upsert = add + (
        " ON CONFLICT (name) DO UPDATE SET balance = excluded.balance"
        if PG
        else " ON DUPLICATE KEY UPDATE balance = VALUES(balance)"
    )
    show("insert", run, add + " RETURNING id" * PG, "dan", 1)
    show("update", lambda: [run(pay, n, 1) for n in range(8)])
    show("upsert", lambda: [run(upsert, name, 7) for name in ("bob", "eve")])
    show(
        "insert batch",
        many,
        "INSERT INTO book (author_id, title, price) VALUES (%s, %s, %s)",
        [(4, f"part {n}", Decimal(n) / 4) for n in range(20)],
    )
    show("update batch", many, pay, [(1, 1), (2, 2), (3, 99)])
    show("cascading delete", run, "DELETE FROM book WHERE author_id = %s", 2)
    show(
        "insert types",
        run,
        f"INSERT INTO sample (id, doc, {', '.join(SAMPLE)}) VALUES (3, '[1]'{', %s' * len(SAMPLE)})",
        *SAMPLE.values(),
    )
    show("update types", run, f"UPDATE sample SET {' = %s, '.join(SAMPLE)} = %s WHERE id = 1", *SAMPLE.values())
    show("read types", run, "SELECT * FROM sample WHERE id > %s ORDER BY id FOR UPDATE", 0)
    show("delete types", run, "DELETE FROM sample WHERE id = %s" + " RETURNING *" * PG, 2)
    show("duplicate", error_of, run, add, "ann", 0)
    show(
        "savepoint",
        lambda: [
            run("BEGIN"),
            run(pay, 5, 2),
            run("SAVEPOINT s"),
            run(pay, 6, 3),
            error_of(run, "DELETE FROM author WHERE id = %s", 1),
            run("ROLLBACK TO SAVEPOINT s"),
            run(add, "fay", 2),
            run("COMMIT"),
        ],
    )
    show("local rollback", lambda: [run("BEGIN"), run(pay, 9, 1), run("ROLLBACK")])
    show(
        "join",
        run,
        "SELECT a.name, a.balance, b.id, b.price FROM author a"
        " LEFT JOIN book b ON b.author_id = a.id ORDER BY a.id, b.id",
    )
