"""A shop's orders, and the dead rows that many of them leave, for floor.py and tests/bench/growth.py."""

SCHEMA = """
CREATE TABLE customer (id int PRIMARY KEY, points int NOT NULL DEFAULT 0);
CREATE TABLE stock (id int PRIMARY KEY, sold int NOT NULL DEFAULT 0);
CREATE TABLE orders (id bigserial PRIMARY KEY, customer int REFERENCES customer, item int REFERENCES stock, state text);
CREATE INDEX ON orders (customer);
INSERT INTO customer SELECT generate_series(1, 5000); INSERT INTO stock SELECT generate_series(1, 5000);
INSERT INTO orders (customer, item) SELECT n, n FROM generate_series(1, 5000) n; ANALYZE customer, stock, orders"""


def statements(n):
    return [
        f"SELECT points FROM customer WHERE id = {n} FOR UPDATE",
        f"SELECT count(*) FROM orders WHERE customer = {n}",
        f"UPDATE stock SET sold = sold + 1 WHERE id = {n}",
        f"UPDATE customer SET points = points + 1 WHERE id = {n}",
        f"INSERT INTO orders (customer, item, state) VALUES ({n}, {n}, 'new')",
        f"UPDATE orders SET state = 'paid' WHERE customer = {n} AND state = 'new'",
    ]


def age(db, orders):
    """Leaves the dead rows of that many orders of other rows, and those of an agent's rounds at 50 orders a second."""
    each = f"generate_series(1, {orders}) n"
    tables = "unnest('{stock,customer,orders,orders}'::regclass[]) rel"
    for table, rows, values in (
        (
            "change (xid, local_xact, changed, rel, lock, old_key, new_key, old_image, new_image, layout, tag1)",
            f"(SELECT rel, treaty_at.layout_of(rel) AS layout FROM {tables} OFFSET 0) t, {each}",
            "'old:1:' || n, pg_current_xact_id(), now(), rel,"
            " hashint8extended(n, 0) & -2, ROW(-n), ROW(-n), ROW(-n, 'an image', 0), ROW(-n, 'an image', 1),"
            " layout, treaty_at.tag_of((-n)::text, nullif(layout, 0))",
        ),
        ("branch", each, "'old:1:' || n, pg_current_xact_id(), 0, true, '{}'"),
        ("former", each, "unnest('{stock,customer,orders}'::regclass[]), pg_current_xact_id(), NULL, ROW(-n, 0)"),
        (
            "uncovered",
            f"generate_series(1, {orders // 250}) n",
            "array_fill(1::oid, '{400}'), '{}', now() - n * interval '5s'",
        ),
    ):
        db.root.sql(
            f"INSERT INTO treaty_at.{table} SELECT {values} FROM {rows};"
            f"DELETE FROM treaty_at.{table.split()[0]} WHERE xmin = pg_current_xact_id()::xid"
        )
