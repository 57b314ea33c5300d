"""An order-entry workload with its stock in a second database.

An order keeps its local transaction open while it takes the stock, or commits before that. Both kinds run together.
"""

import threading
from collections import Counter

from lab import LONG, SEED, Database, query, run_clients, treaty

DISTRICTS, CUSTOMERS, ITEMS = 3, 10, 60
orders = Database(
    "orders",
    [
        "CREATE TABLE warehouse (id int PRIMARY KEY, takings int NOT NULL)",
        "CREATE TABLE district (id int PRIMARY KEY, takings int NOT NULL, next_order int NOT NULL)",
        "CREATE TABLE customer (id int PRIMARY KEY, debt int NOT NULL, paid int NOT NULL)",
        (
            "CREATE TABLE orders (district int, id int, customer int, line_count int, is_delivered int,"
            " PRIMARY KEY (district, id), FOREIGN KEY (customer) REFERENCES customer (id))"
        ),
        "CREATE TABLE backlog (district int, id int, PRIMARY KEY (district, id))",
        (
            "CREATE TABLE line (district int, id int, item int, quantity int, PRIMARY KEY (district, id, item),"
            " FOREIGN KEY (district, id) REFERENCES orders (district, id))"
        ),
        "INSERT INTO warehouse VALUES (0, 0)",
        "INSERT INTO district VALUES " + ", ".join(f"({n}, 0, 1)" for n in range(DISTRICTS)),
        "INSERT INTO customer VALUES " + ", ".join(f"({n}, 0, 0)" for n in range(CUSTOMERS)),
    ],
)
stock = Database(
    "stock",
    [
        "CREATE TABLE stock (item int PRIMARY KEY, sold int NOT NULL)",
        "INSERT INTO stock VALUES " + ", ".join(f"({n}, 0)" for n in range(ITEMS)),
    ],
)
LINES_OF_ORDER = "FROM line l WHERE l.district = o.district AND l.id = o.id"
VIOLATIONS = {
    "the districts add up to the warehouse": "SELECT 1 FROM warehouse WHERE takings <> (SELECT sum(takings) FROM district)",
    "the customers have paid the takings": "SELECT 1 FROM warehouse WHERE takings <> (SELECT sum(paid) FROM customer)",
    "order numbers have no gaps": (
        "SELECT 1 FROM district d WHERE next_order - 1 <> (SELECT count(*) FROM orders WHERE district = d.id)"
        " OR next_order <= (SELECT max(id) FROM orders WHERE district = d.id)"
    ),
    "each order has its lines": f"SELECT 1 FROM orders o WHERE line_count <> (SELECT count(*) {LINES_OF_ORDER})",
    "the backlog has the undelivered orders": (
        "SELECT 1 FROM orders o LEFT JOIN backlog b USING (district, id) WHERE (is_delivered = 0) <> (b.id IS NOT NULL)"
    ),
    "the oldest orders are delivered first": (
        "SELECT 1 FROM orders o WHERE is_delivered = 1 AND id > (SELECT min(id) FROM backlog WHERE district = o.district)"
    ),
    "a customer owes what was delivered and not paid": (
        f"SELECT 1 FROM customer c WHERE debt + paid <> (SELECT coalesce(sum((SELECT sum(quantity) {LINES_OF_ORDER})), 0)"
        " FROM orders o WHERE customer = c.id AND is_delivered = 1)"
    ),
}
ledger, attempts, lock = Counter(), Counter(), threading.Lock()


class Declined(Exception):
    pass


def new_order(rng):
    district, customer, keeps_open = rng.randrange(DISTRICTS), rng.randrange(CUSTOMERS), rng.random() < 0.5
    lines = {item: rng.randint(1, 9) for item in sorted(rng.sample(range(ITEMS), rng.randint(2, 5)))}

    def work(db):
        ((number,),) = query(db, f"SELECT next_order FROM district WHERE id = {district} FOR UPDATE")
        query(db, f"UPDATE district SET next_order = {number + 1} WHERE id = {district}")
        query(db, f"INSERT INTO orders VALUES ({district}, {number}, {customer}, {len(lines)}, 0)")
        query(db, f"INSERT INTO backlog VALUES ({district}, {number})")
        if not keeps_open:
            db.commit()
        with stock.connect() as other, other.begin():
            for item, quantity in lines.items():
                ((sold,),) = query(other, f"SELECT sold FROM stock WHERE item = {item} FOR UPDATE")
                query(other, f"UPDATE stock SET sold = {sold + quantity} WHERE item = {item}")
        query(db, "INSERT INTO line VALUES " + ", ".join(f"({district}, {number}, {i}, {n})" for i, n in lines.items()))
        return {"orders": 1} | lines

    return work


def payment(rng):
    district, customer, amount = rng.randrange(DISTRICTS), rng.randrange(CUSTOMERS), rng.randint(1, 50)

    def work(db):
        ((debt,),) = query(db, f"SELECT debt FROM customer WHERE id = {customer} FOR UPDATE")
        db.commit()  # the lock must outlast this
        query(db, f"UPDATE warehouse SET takings = takings + {amount} WHERE id = 0")
        query(db, f"UPDATE district SET takings = takings + {amount} WHERE id = {district}")
        query(db, f"UPDATE customer SET debt = {debt - amount}, paid = paid + {amount} WHERE id = {customer}")
        return {"takings": amount}

    return work


def delivery(rng):
    district = rng.randrange(DISTRICTS)

    def work(db):
        oldest = query(db, f"SELECT id FROM backlog WHERE district = {district} ORDER BY id LIMIT 1 FOR UPDATE")
        for (number,) in oldest:
            key = f"district = {district} AND id = {number}"
            query(db, f"DELETE FROM backlog WHERE {key}")
            ((customer,),) = query(db, f"SELECT customer FROM orders WHERE {key} FOR UPDATE")
            query(db, f"UPDATE orders SET is_delivered = 1 WHERE {key}")
            total = sum(quantity for (quantity,) in query(db, f"SELECT quantity FROM line WHERE {key} FOR UPDATE"))
            query(db, f"UPDATE customer SET debt = debt + {total} WHERE id = {customer}")
        return {"deliveries": len(oldest)}

    return work


def terminal(rng):
    kind = rng.choice([new_order] * 5 + [payment] * 3 + [delivery] * 2)
    work, is_declined, runs = kind(rng), rng.random() < 0.1, []

    def attempt():
        runs.append(None)
        with orders.connect() as db:
            result = work(db)
            db.commit()
        if is_declined:
            raise Declined
        return result

    try:
        result = treaty.retry(kind.__name__, attempt)
    except Declined:
        result = {}
    with lock:
        ledger.update(result)
        attempts[kind.__name__] = max(attempts[kind.__name__], len(runs))


longest = run_clients(6, 400 if LONG else 30, terminal)
broken = [name for name, sql in VIOLATIONS.items() if orders.admin(sql)]
assert not broken, f"SEED={SEED}: it is not true that {broken}"
(totals,) = orders.admin("SELECT count(*), sum(is_delivered), (SELECT takings FROM warehouse) FROM orders")
books = dict(zip(("orders", "deliveries", "takings"), map(int, totals), strict=True))
books |= {int(item): int(sold) for item, sold in stock.admin("SELECT item, sold FROM stock")}
assert books == {key: ledger[key] for key in books}, (SEED, books, ledger)
print(f"{ledger['orders']} orders; the most attempts: {dict(attempts)}; the longest took {longest:.1f} s")
