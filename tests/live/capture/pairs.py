"""Holders that will roll back, and rivals that meet their rows. rivals.py and the packages' cases combine them."""

from collections import namedtuple

SCHEMA = """
CREATE TABLE account (id int PRIMARY KEY, login text UNIQUE, balance int);
CREATE TABLE card (id int PRIMARY KEY, account int REFERENCES account);
CREATE TABLE loan (id int PRIMARY KEY, amount int)"""
ROWS = [
    "DELETE FROM card",
    "DELETE FROM loan",
    "DELETE FROM account",
    "INSERT INTO account VALUES (1, 'a', 100), (2, 'b', 100)",
]
STATE = """SELECT (SELECT string_agg(a::text, '' ORDER BY id) FROM account a), (SELECT string_agg(c::text, '' ORDER BY id) FROM card c),
                  (SELECT string_agg(l::text, '' ORDER BY id) FROM loan l)"""
CONFLICTS = ("40001", "40P01", "55P03")
# A named limit: PostgreSQL's foreign key sees an undecided child, and refuses before Treaty can wait.
VIOLATIONS = {("card", "delete"): "23503"}

# A condition passes over a row that is deleted or no longer matches. Unless reads wait, that is AT mode's limit,
# so a holder lists what it `hides`, and never meets a rival that `finds` its row by that.
Holder = namedtuple("Holder", "statements hides")
# A rival that `skips` rows which are locked locally, or with the parser globally, differs from its twin by design.
Rival = namedtuple("Rival", "statements finds skips", defaults=[None, False])

HOLDERS = {
    "deposit": Holder(["UPDATE account SET balance = balance + 900 WHERE id = 1"], []),
    "two deposits": Holder(["UPDATE account SET balance = balance + 450 WHERE id = 1"] * 2, []),
    "locked deposit": Holder(
        ["SELECT id FROM account WHERE id = 1 FOR UPDATE", "UPDATE account SET balance = 1000 WHERE id = 1"], []
    ),
    "upsert": Holder(["INSERT INTO account VALUES (1, 'a', 0) ON CONFLICT (id) DO UPDATE SET balance = 1000"], []),
    "insert": Holder(["INSERT INTO account VALUES (3, 'c', 1000)"], []),
    "insert and update": Holder(
        ["INSERT INTO account VALUES (3, 'x', 0)", "UPDATE account SET login = 'c', balance = 1000 WHERE id = 3"], []
    ),
    "delete": Holder(["DELETE FROM account WHERE id = 1"], ["id", "login"]),
    "replace": Holder(["DELETE FROM account WHERE id = 1", "INSERT INTO account VALUES (1, 'a', 1000)"], []),
    "rename": Holder(["UPDATE account SET login = 'c' WHERE id = 1"], ["login"]),
    "swap": Holder(
        [f"UPDATE account SET login = '{login}' WHERE id = {key}" for login, key in (("x", 1), ("a", 2), ("b", 1))], []
    ),
    "new key": Holder(["UPDATE account SET id = 3 WHERE id = 1"], ["id"]),
    "card": Holder(["INSERT INTO card VALUES (1, 1)"], []),
}

READ = "SELECT login, balance FROM account WHERE id = 1"
LEND = "INSERT INTO loan SELECT 1, balance FROM account WHERE id = 1"
RIVALS = {
    **{f"for {mode}": Rival([f"{READ} FOR {mode}", LEND], "id") for mode in ("UPDATE", "NO KEY UPDATE", "SHARE")},
    "for key share": Rival([f"{READ} FOR KEY SHARE"], "id"),
    "lock alone": Rival([f"{READ} for /* now */\tupdate"], "id"),
    "lock by login": Rival(["SELECT id, balance FROM account WHERE login = 'a' FOR UPDATE"], "login"),
    "lock a new row": Rival(["SELECT id, balance FROM account WHERE id = 3 FOR UPDATE"]),
    "nowait": Rival([f"{READ} FOR UPDATE NOWAIT", LEND], "id"),
    "skip locked": Rival([f"{READ} FOR UPDATE SKIP LOCKED", LEND], "id", skips=True),
    "lock after a write": Rival(["INSERT INTO loan VALUES (2, 2)", f"{READ} FOR UPDATE", LEND], "id"),
    "lock after a reference": Rival(["INSERT INTO card VALUES (2, 1)", f"{READ} FOR SHARE", LEND], "id"),
    "savepoint": Rival(["SAVEPOINT s", f"{READ} FOR UPDATE", "RELEASE s", LEND], "id"),
    "cursor": Rival(
        [
            "DECLARE c CURSOR FOR SELECT login, balance FROM account WHERE id IN (1, 2) ORDER BY id DESC FOR UPDATE",
            "SAVEPOINT s",
            "FETCH 1 FROM c",
            "RELEASE s",
            "FETCH 1 FROM c",
            LEND,
        ],
        "id",
    ),
    "insert select": Rival([f"{LEND} FOR UPDATE"], "id"),
    "with": Rival([f"WITH a AS ({READ} FOR UPDATE) SELECT balance FROM a"], "id"),
    "skip a new key": Rival(["INSERT INTO account VALUES (3, 'r', 5) ON CONFLICT DO NOTHING"]),
    "skip a new login": Rival(["INSERT INTO account VALUES (4, 'c', 5) ON CONFLICT (login) DO NOTHING"]),
    "skip an old key": Rival(["INSERT INTO account VALUES (1, 'r', 5) ON CONFLICT (id) DO NOTHING"]),
    "skip an old login": Rival(["INSERT INTO account VALUES (4, 'a', 5) ON CONFLICT DO NOTHING"]),
    "skip one of three": Rival(
        ["INSERT INTO account VALUES (5, 'e', 5), (3, 'c', 5), (6, 'f', 5) ON CONFLICT DO NOTHING"]
    ),
    "upsert": Rival(
        ["INSERT INTO account AS a VALUES (3, 'c', 5) ON CONFLICT (id) DO UPDATE SET balance = a.balance + 5"]
    ),
    "upsert if low": Rival(
        [
            "INSERT INTO account AS a VALUES (1, 'a', 5) ON CONFLICT (id) DO UPDATE SET balance = 500 WHERE a.balance < 500"
        ]
    ),
    "insert": Rival(["INSERT INTO account VALUES (3, 'c', 5)"]),
    "update": Rival(["UPDATE account SET balance = balance + 5 WHERE id = 1"], "id"),
    "update by login": Rival(["UPDATE account SET balance = balance + 5 WHERE login = 'a'"], "login"),
    "delete": Rival(["DELETE FROM account WHERE id = 1"], "id"),
    "reference": Rival(["INSERT INTO card VALUES (2, 3)"]),
}


def runs_in_autocommit(rival):
    """Treaty repeats such a statement, maybe just as the undo commits. FOR KEY SHARE does not protect the balance from that."""
    return len(RIVALS[rival].statements) == 1 and rival != "for key share"


def can_meet(holder, rival, before_local_commit=False):
    """A statement that waits for a local transaction misses a row that it replaces or renames, as in plain PostgreSQL."""
    if before_local_commit:
        holder = {"replace": "delete", "swap": "rename"}.get(holder, holder)
    return RIVALS[rival].finds not in HOLDERS[holder].hides
