"""Random tables with many kinds of key, type and index, and random statements on them, for twins.py."""

from dataclasses import dataclass
from random import Random

TYPES = """
CREATE DOMAIN code AS varchar(9) CHECK (VALUE <> 'bad');
CREATE TYPE pair AS (a int, b text);
CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE SCHEMA "Odd ""one"" x"
"""
TEXTS = ("''", "'a b'", "'A B'", r"E'\"q\", (r) \\ é\n'", "'NULL'")
# Five values of each type. Some are equal, but differ in their text.
KEYS = {
    "int2": ("1", "-2", "3", "32767", "0"),
    "int": ("1", "2", "-2147483648", "4", "0"),
    "bigint": ("1", "-1", "4294967297", "9223372036854775807", "0"),
    "numeric": ("1.0", "2.50", "'NaN'", "1.00", "1e20"),
    "float8": ("0.1", "'-0'", "'Infinity'", "0", "1e-300"),
    "text": TEXTS,
    'text COLLATE "C"': TEXTS,
    "text COLLATE caseless": TEXTS,
    "varchar(20)": TEXTS,
    "char(4)": ("'a'", "''", "'a,b'", "'a  '", "'é'"),
    "code": ("'a'", "'(b)'", "'c\"'", "' '", "'e'"),
    "uuid": tuple(f"'A0EEBC99-9c0b-4ef8-bb6d-6bb9bd380a1{n}'" for n in range(5)),
    "bytea": (r"'\x00'", "''", r"'\x5c22'", "'a'", r"'\xff'"),
    "date": ("'2020-01-02'", "'2020-02-01'", "'infinity'", "'0044-03-15 BC'", "'1999-12-31'"),
    "timestamptz": ("'2020-01-02 03:04:05.6Z'", "'1900-01-01Z'", "'-infinity'", "'2020-02-01Z'", "'2021-07-01 1:00+5'"),
    "timestamp": ("'2020-01-02 03:04:05.6'", "'2020-02-01'", "'infinity'", "'2020-03-01'", "'2021-07-01'"),
    "interval": ("'1 day'", "'-1 month +2 hours'", "'0'", "'24 hours'", "'1.5 s'"),
    "inet": ("'10.0.0.1'", "'::1'", "'10.0.0.0/8'", "'10.0.0.1/24'", "'fe80::1'"),
    "int[]": ("'{1,2}'", "'{}'", "'{NULL}'", "'[2:3]={1,2}'", "'{{1},{2}}'"),
}
VALUES = KEYS | {
    "boolean": ("true", "false", "true", "false", "true"),
    "float4": ("0.1", "1.1754944e-38", "'NaN'", "16777217", "0"),
    "money": ("'1.5'", "'-2'", "'0'", "'1000000'", "'3'"),
    "jsonb": ('\'{"a": [1, "x,y"]}\'', "'null'", "'1.0'", "'1.00'", "'\"\"'"),
    "time": ("'24:00'", "'1:02:03.4'", "'0:00'", "'12:00'", "'13:00'"),
    "pair": ("'(1,\"a b\")'", "'(,)'", "'(2,)'", "'(,\"\")'", "'(3,c)'"),
    "tstzrange": ("'empty'", "'[2020-01-02Z,)'", "'(,)'", "'[2020-01-02Z,2020-02-01Z]'", "'(,2020-01-01Z)'"),
    "regclass": ("'item'", "'pg_class'", "'sale'", "'buyer'", "'receipt'"),
    "varchar": (
        "repeat('long text ', 900)",
        "(SELECT string_agg(md5(g::text), '') FROM generate_series(1, 300) g)",
        *TEXTS[:3],
    ),
}
USUAL_KEYS = ("int", "bigint", "text", "uuid")
USUAL_INDEXES = ("SELECT", "CREATE INDEX ON {} (n) INCLUDE (u)", "CREATE UNIQUE INDEX ON {} (u)")
OTHER_INDEXES = (
    "CREATE UNIQUE INDEX ON {} (u DESC, n)",
    "CREATE UNIQUE INDEX ON {} (u) NULLS NOT DISTINCT",
    "CREATE UNIQUE INDEX ON {} (u) WHERE n > 1",
    "CREATE UNIQUE INDEX ON {} (u, (n % 2))",
    "ALTER TABLE {} ADD UNIQUE (u) DEFERRABLE",
)


@dataclass
class Table:
    """It has the columns of `key`, and n, v and u. With a parent, r refers to that."""

    name: str
    key: dict[str, str]
    value_type: str
    unique_type: str
    parent: "Table | None"


class Zoo:
    def __init__(self, random: Random, count: int) -> None:
        self.random, self.pick = random, random.choice
        self.tables: list[Table] = []
        self.schema = ";".join([TYPES, *(self.create(n) for n in range(count))])

    def chance(self, p: float) -> bool:
        return self.random.random() < p

    def create(self, n: int) -> str:
        """Every second table lacks the features that leave most writes to PL/pgSQL."""
        is_usual = n % 2 == 1
        names = self.random.sample(("id", '"Key, (1)"', '"order"', '"é""x"', '"NEW.id"'), self.pick((1, 1, 2)))
        parents = [t for t in self.tables if len(t.key) == 1]
        t = Table(
            self.pick((f"z{n}", f'"Z.{n}"', f'"Odd ""one"" x".z{n}')),
            {name: self.pick(USUAL_KEYS if self.chance(0.4) else list(KEYS)) for name in names},
            self.pick(list(VALUES)),
            self.pick(list(KEYS)),
            self.pick(parents) if parents and self.chance(0.5) else None,
        )
        self.tables.append(t)
        columns = [f"{name} {kind}" for name, kind in t.key.items()]
        columns += ["n int", f"v {t.value_type}", f"u {t.unique_type}", "gone int"]
        columns += ["twice int GENERATED ALWAYS AS (n * 2) STORED"] * (not is_usual and self.chance(0.3))
        if t.parent:
            action = self.pick(("", "", "ON DELETE CASCADE", "ON DELETE SET NULL ON UPDATE CASCADE", "DEFERRABLE"))
            columns.append(f"r {next(iter(t.parent.key.values()))} REFERENCES {t.parent.name} {action}")
        self.random.shuffle(columns)
        create = f"CREATE TABLE {t.name} ({', '.join(columns)}, PRIMARY KEY ({', '.join(t.key)}))"
        drop = f"ALTER TABLE {t.name} DROP gone"
        if not is_usual and self.chance(0.3):
            parts = (
                f"CREATE TABLE z{n}_{k} PARTITION OF {t.name} FOR VALUES WITH (MODULUS 2, REMAINDER {k})" for k in "01"
            )
            return ";".join([f"{create} PARTITION BY HASH ({names[0]})", *parts, drop])
        index = self.pick(USUAL_INDEXES if is_usual else OTHER_INDEXES)
        return f"{create}; {drop}; {index.format(t.name)}"

    def value(self, kind: str, at: int | None = None) -> str:
        literal = self.pick(VALUES[kind]) if at is None else VALUES[kind][at]
        return f"({literal})::{kind.partition(' COLLATE')[0]}"

    def row(self, t: Table, at: int | None = None) -> dict[str, str]:
        row = {name: self.value(kind, at) for name, kind in t.key.items()}
        row |= {"n": str(self.pick((1, 2, 3))), "v": self.value(t.value_type), "u": self.value(t.unique_type, at)}
        if t.parent:
            row["r"] = self.value(next(iter(t.parent.key.values())), self.pick((0, 1) if at is not None else (0, 1, 4)))
        if self.chance(0.2):
            row[self.pick(("n", "v") if at is not None else ("n", "v", "u"))] = "NULL"
        return row

    def insert(self, t: Table, at: int | None = None) -> str:
        row = self.row(t, at)
        return f"INSERT INTO {t.name} AS t ({', '.join(row)}) VALUES ({', '.join(row.values())})"

    def rows(self) -> str:
        deletes = [f"DELETE FROM {t.name}" for t in reversed(self.tables)]
        return ";".join(
            deletes + [self.insert(t, at) for t in self.tables for at in ((0, 1, 2) if self.is_strict(t) else (0, 1))]
        )

    @staticmethod
    def is_strict(t: Table) -> bool:
        """Whether the first three values differ in its key and in u."""
        return not any("caseless" in kind for kind in (*t.key.values(), t.unique_type))

    def by_key(self, t: Table) -> str:
        at = self.pick((0, 0, 1, 1, 2, 3, 4))
        tests = [f"t.{name} = {self.value(kind, at)}" for name, kind in t.key.items()]
        if self.chance(0.2):
            name, kind = next(iter(t.key.items()))
            tests[0] = f"t.{name} IN ({self.value(kind, at)}, {self.value(kind)}, NULL)"
        return " AND ".join(tests)

    def condition(self, t: Table) -> str:
        if self.chance(0.5):
            return self.by_key(t)
        column, kind = self.pick((("v", t.value_type), ("u", t.unique_type), *t.key.items()))
        test = f"t.{column} {self.pick(('=', '=', '<', '>=', '<>', 'IS DISTINCT FROM'))} {self.value(kind)}"
        other = self.pick((f"t.n = {self.pick((1, 2, 3))}", "t.v IS NULL", self.by_key(t)))
        return self.pick((test, test, other, f"{test} AND {other}", f"({test} OR {other})"))

    def change(self, t: Table) -> tuple[str, str]:
        row = self.row(t)
        column = self.pick(("n", "v", *row))
        return column, row[column]

    def write(self, t: Table) -> list[str]:
        """The statements of a local transaction."""
        assignment = " = ".join(self.change(t))
        update = f"UPDATE {t.name} t SET {assignment} WHERE {self.by_key(t)}"
        insert, row = self.insert(t, self.pick((None, 3, 4))), self.row(t)
        merge = (
            f"MERGE INTO {t.name} t USING (SELECT) s ON {self.by_key(t)}"
            f" WHEN MATCHED AND t.n = 1 THEN DELETE WHEN MATCHED THEN UPDATE SET {assignment}"
            f" WHEN NOT MATCHED THEN INSERT ({', '.join(row)}) VALUES ({', '.join(row.values())})"
        )
        return self.pick(
            [[update]] * 4
            + [[insert]] * 3
            + [
                [f"UPDATE {t.name} t SET n = n + 1 WHERE {self.condition(t)} RETURNING t.*"],
                [f"DELETE FROM {t.name} t WHERE {self.condition(t)}"],
                [f"{insert} ON CONFLICT ({', '.join(t.key)}) DO NOTHING"],
                [f"{self.insert(t)} ON CONFLICT ({', '.join(t.key)}) DO UPDATE SET {assignment}"],
                [merge],
                [f"WITH w AS ({update} RETURNING n) SELECT count(*) FROM w"],
                [f"WITH unread AS ({insert}) SELECT"],
                [insert, update, update],
                ["SAVEPOINT s", update, "ROLLBACK TO s", insert],
                [update, "SAVEPOINT s", insert, "RELEASE s"],
                [f"SELECT FROM {t.name} t WHERE {self.by_key(t)} FOR UPDATE", update],
                [self.locking_read(t)],
            ]
        )

    def locking_read(self, t: Table) -> str:
        strength = self.pick(("UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE"))
        return f"SELECT * FROM {t.name} t WHERE {self.condition(t)} FOR {strength}"

    def read(self, t: Table) -> str:
        if self.chance(0.2):
            return self.locking_read(t)
        if t.parent and self.chance(0.4):
            tie = f"p.{next(iter(t.parent.key))} = t.r"
            return f"SELECT * FROM {t.name} t {self.pick(('', 'LEFT'))} JOIN {t.parent.name} p ON {tie} WHERE {self.condition(t)}"
        return f"SELECT {self.pick(('*', 'count(*)'))} FROM {t.name} t WHERE {self.condition(t)}"

    def ddl(self, t: Table) -> str:
        """It leaves the columns that the statements name."""
        name = f"x{self.random.randrange(10**6)}"
        return self.pick(
            (
                f"ALTER TABLE {t.name} ADD {name} timestamptz DEFAULT '2020-01-02Z'",
                f"ALTER TABLE {t.name} ADD {name} int; ALTER TABLE {t.name} DROP {name}",
                f"ALTER TABLE {t.name} RENAME v TO {name}; ALTER TABLE {t.name} ADD v {t.value_type}",
                f"ALTER TABLE {t.name} ALTER n TYPE {self.pick(('bigint', 'numeric'))}",
                f"CREATE UNIQUE INDEX {name} ON {t.name} (n, {', '.join(t.key)})",
                f"CREATE INDEX {name} ON {t.name} (u)",
                f"ALTER TABLE {t.name} ADD CHECK (n < 99)",
                f"ANALYZE {t.name}",
            )
        )
