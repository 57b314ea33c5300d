"""A shop's tables, and random statements and writes on them, for reads.py."""

SCHEMA = """
CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = {deterministic});
CREATE TYPE mood AS ENUM ('calm', 'keen');
CREATE TABLE buyer (id int PRIMARY KEY, name varchar(20), n int, vip boolean, mood mood, seen timestamptz, doc jsonb);
CREATE TABLE item (id bigint PRIMARY KEY, name text, n numeric, twice numeric GENERATED ALWAYS AS (n * 2) STORED);
CREATE TABLE sale (id int PRIMARY KEY, name varchar(20), n int, buyer int, item int);
CREATE TABLE "Log (x)" (id int, name text, n float8);
CREATE TABLE part (id int, name text, n int, PRIMARY KEY (id, name)) PARTITION BY RANGE (id);
CREATE TABLE part_1 PARTITION OF part FOR VALUES FROM (MINVALUE) TO (3);
CREATE TABLE part_2 (n int, name text NOT NULL, id int NOT NULL);
ALTER TABLE part ATTACH PARTITION part_2 DEFAULT;
CREATE INDEX ON sale (buyer); CREATE INDEX ON sale (item) WHERE n > 1; CREATE INDEX ON buyer (name COLLATE loose);
CREATE VIEW receipt AS SELECT s.id, i.name, i.n FROM sale s JOIN item i ON i.id = s.item
"""
TABLES = ("buyer", "item", "sale", '"Log (x)"', "part")
NAMES = ("'a'", "'A'", "'b'", "'it''s (\"x\" AND y)'")
PLANNER = ("seqscan", "indexscan", "bitmapscan", "nestloop", "hashjoin", "mergejoin", "hashagg")


class Draw:
    def __init__(self, random):
        self.pick, self.chance = random.choice, lambda p: random.random() < p

    def number(self):
        return self.pick((1, 2, 3, 4))

    def doc(self):
        return f"jsonb_build_object('n', {self.number()}, 'tags', ARRAY[{self.pick(NAMES)}])"

    def row(self, table, id):
        more = {
            "buyer": [
                self.pick(("true", "false")),
                self.pick(("'calm'", "'keen'")),
                f"'2020-01-0{self.number()}Z'",
                self.doc(),
            ],
            "sale": [self.number(), self.number()],
        }
        values = [id, self.pick(NAMES), self.pick((1, 2, 3, "NULL")), *more.get(table, [])]
        return f"INSERT INTO {table} VALUES ({', '.join(map(str, values))})"

    def rows(self):
        return ";".join(f"DELETE FROM {t};" + ";".join(self.row(t, id) for id in (1, 2, 3)) for t in TABLES)

    def write(self, table):
        where = f"WHERE id = {self.pick((1, 2, 3))}"
        changes = [f"n = {self.number()}", f"name = {self.pick(NAMES)}", "n = NULL", "id = 4"]
        changes += {
            "sale": [f"item = {self.number()}", f"buyer = {self.number()}"],
            "buyer": ["vip = NOT vip", f"doc = {self.doc()}"],
        }.get(table, [])
        updates = [f"UPDATE {table} SET {change} {where}" for change in changes]
        return self.pick([self.row(table, 4), f"DELETE FROM {table} {where}", *updates])

    def condition(self, table, t, depth=2):
        if depth and self.chance(0.35):
            a, b = (self.condition(table, t, depth - 1) for _ in "ab")
            return self.pick((f"({a} AND {b})", f"({a} OR {b})", f"NOT ({a} OR {b})", f"(({a}) = ({b}))"))
        n, m, name = self.number(), self.number(), self.pick(NAMES)
        own = {
            "buyer": [
                f"{t}.vip",
                f"NOT {t}.vip",
                f"{t}.vip IS FALSE",
                f"{t}.vip IS NOT TRUE",
                f"{t}.mood = 'keen'",
                f"{t}.seen < '2020-01-0{n}'",
            ]
            + [f"{t}.doc -> 'n' = '{n}'", f"({t}.doc ->> 'n')::int < {n}", f"{t}.doc['tags'] ->> 0 = {name}"]
            + [f"({t}.doc #>> '{{tags,0}}') COLLATE loose = {name}"],
            "item": [f"{t}.twice = {n}", f"{t}.n >= {n}.0"],
            "sale": [f"{t}.buyer = {n}", f"{t}.item = {n}"] * 2,
        }
        return self.pick(
            [f"{t}.id = {n}"] * 4
            + [f"{t}.id IN ({n}, {m})", f"{t}.id = {n}.0", f"{n} = {t}.id", f"{t}.id NOT IN ({n}, {m})"]
            + [f"{t}.n < {n}", f"{t}.n IS NULL", f"{t}.n IS NOT NULL", f"{t}.n + 1 = {n}", f"{t}.n <> {t}.id"]
            + [f"{t}.name = {name}", f"{t}.name COLLATE loose = {name}", f"{t}.name COLLATE loose < {name}"]
            + [f"lower({t}.name) = {name}", f"{t}.id::text = '{n}'", f"({t}.id, {t}.name) = ({n}, {name})"]
            + [f"upper({t}.name COLLATE loose) = upper({name})", f"{t}.name ILIKE {name}", f"{t}.name LIKE '_'"]
            + [f"CASE WHEN {t}.n = {n} OR {t}.id = {m} THEN false ELSE true END"]
            + own.get(table, [])
        )

    def source(self, table):
        if self.chance(0.75):
            return table, table
        other = self.pick(TABLES)
        return "", self.pick(
            (
                "receipt",
                f"(SELECT id, name, n FROM {table} ORDER BY 3, 1, 2 LIMIT 2)",
                f"(SELECT id, name, count(*) OVER () AS n FROM {table})",
                f"(SELECT min(id) AS id, name, sum(n) AS n FROM {table} GROUP BY name)",
                f"(SELECT id, name, n FROM {table} WHERE id = 1 UNION ALL SELECT id, name, n FROM {other} WHERE id = 2)",
                f"(SELECT id, name, n FROM {table} EXCEPT SELECT id, name, n FROM {other})",
            )
        )

    def statement(self):
        """Returns it with its tables."""
        tables = [self.pick((*TABLES, "sale", "part")) for _ in "abc"]
        (ta, a), (tb, b), (_, c) = map(self.source, tables)
        first = tables[0]
        column = self.pick(("item", "buyer") if ta == "sale" else ("n", "id"))
        tie = self.pick([f"b.id = a.{column}"] * 4 + ["a.name = b.name", "b.n < a.n", "(b.id = a.n OR b.n = 1)"])
        if self.chance(0.3):
            tie += " AND " + self.condition(tb, "b")
        where = self.condition(ta, "a")
        join, again = (self.pick(("JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN")) for _ in "12")
        shapes = [
            (1, f"SELECT * FROM {a} a WHERE {where}"),
            (1, f"SELECT max(id) FROM {a} a WHERE {where}"),
            (1, f"SELECT * FROM {first} a WHERE {where} FOR UPDATE"),
            (1, f"UPDATE {first} a SET n = n + 10 WHERE {where} RETURNING *"),
            (1, f"DELETE FROM {first} a WHERE {where}"),
            (1, f'INSERT INTO "Log (x)" SELECT 9, min(name), count(*) FROM {a} a WHERE {where}'),
            (1, f"{self.row(first, self.number())} ON CONFLICT (id) DO UPDATE SET n = 9 WHERE {first}.n = 1"),
            *[(2, f"SELECT * FROM {a} a {join} {b} b ON {tie} WHERE {where}")] * 3,
            (2, f"SELECT * FROM {a} a {join} {b} b ON {tie} AND {where}"),
            *[(3, f"SELECT * FROM {a} a {join} {b} b ON {tie} {again} {c} c ON c.id = b.n WHERE {where}")] * 2,
            (3, f"SELECT * FROM {a} a {join} ({b} b {again} {c} c ON c.id = b.n) ON {tie} WHERE {where}"),
            (
                2,
                f"SELECT * FROM {a} a WHERE {where} AND {self.pick(('', 'NOT'))} EXISTS (SELECT FROM {b} b WHERE {tie})",
            ),
            (2, f"SELECT * FROM {a} a WHERE {where} OR a.id NOT IN (SELECT n FROM {b} b WHERE b.id = 1)"),
            (2, f"SELECT id, (SELECT sum(b.n) FROM {b} b WHERE {tie}) FROM {a} a WHERE {where}"),
            (2, f"SELECT * FROM {a} a, LATERAL (SELECT b.n FROM {b} b WHERE {tie} ORDER BY 1 LIMIT 1) l WHERE {where}"),
            (2, f"WITH a AS MATERIALIZED (SELECT * FROM {a} a WHERE {where}) SELECT * FROM a {join} {b} b ON {tie}"),
            (2, f"UPDATE {first} a SET n = 9, name = 'z' FROM {b} b WHERE {tie} AND {where}"),
            (2, f"UPDATE {first} a SET n = 2 WHERE {where} RETURNING (SELECT sum(b.n) FROM {b} b WHERE {tie})"),
            (2, f"DELETE FROM {first} a USING {b} b WHERE {tie} AND {where}"),
        ]
        count, text = self.pick(shapes)
        return text, tables[:count]
