#!/usr/bin/env python3
"""Outside writes to undecided rows, and their repair: by the parser on both servers, and under capture.

usage: dirty_rows.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The oracle is the table, read on a direct connection, against what the writes add up to.
"""

import json
import os
import re
import sys

sys.dont_write_bytecode = True
from fixture import check, check_equal, select_cases, until  # noqa: E402
from proxy_world import ProxyWorld, with_port  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
SURE = ("--reason", "test", "--yes")


class Shop:
    """A database with the tables `plain` and `listed`; only the second is in undo_columns."""

    def __init__(self, kind, captured=False):
        self.kind, self.captured, self.dsn = kind, captured, w.dsn[kind]
        if captured:
            w.sql(self.dsn, "CREATE DATABASE captured")
            self.dsn = self.dsn.rpartition("/")[0] + "/captured"
        touched = "timestamp(6) DEFAULT current_timestamp(6)" + (
            " ON UPDATE current_timestamp(6)" if kind == "mysql" else ""
        )
        w.sql(
            self.dsn,
            "CREATE TABLE plain (id int PRIMARY KEY, stock int CHECK (stock < 500), title varchar(20));"
            f"CREATE TABLE listed (id int PRIMARY KEY, stock int, title varchar(20), version int DEFAULT 1, touched {touched})",
        )
        if captured:
            w.install_capture(self.dsn, "--version-columns=listed.version")
        self.proxy = w.proxy(
            "--undo-columns=other, listed",
            "--version-columns=listed.version",
            "--lock-wait=300ms",
            databases=[self.dsn],
        )
        self.proxied = with_port(self.dsn, self.proxy.ports[kind])

    def fill(self):
        w.sql(
            self.dsn,
            "".join(
                f"DELETE FROM {t}; INSERT INTO {t} (id, stock, title) VALUES (1, 100, 'a'), (2, 100, 'a'), (3, 100, 'a');"
                for t in ("plain", "listed")
            ),
        )

    def branches(self, sql, xid=None):
        """Each statement is a branch, unless the text opens a transaction."""
        xid = xid or w.begin()
        w.sql(self.proxied, f"SET treaty_xid = '{xid}'; {sql}")
        return xid

    def outside(self, sql):
        w.sql(self.dsn, ("SET treaty.bypass = on; " if self.captured else "") + sql)

    def holds(self, table, expected, columns="stock, title"):
        rows = w.sql(self.dsn, f"SELECT {columns} FROM {table} ORDER BY id")
        check_equal(f"the table {table}", ", ".join(re.sub(r"[|\t]", " ", row) for row in rows.splitlines()), expected)


def settled(xid):
    until(f"{xid} ends or hangs", lambda: w.tc.status(xid) in ("Rollbacked", "RollbackFailed"))
    return w.tc.api("transactions/" + xid)


def hung_branch(xid):
    tx = settled(xid)
    check("it hangs", tx["status"] == "RollbackFailed", tx)
    return next(b for b in tx["branches"] if "Unretryable" in b["status"])


def hangs(xid):
    w.tc.decide(xid, "rollback")
    return hung_branch(xid)


def rolls_back(xid, *command):
    if command:
        w.tc.good("tx", *command, xid, *SURE)
    else:
        w.tc.decide(xid, "rollback")
    tx = settled(xid)
    check("it is rolled back", tx["status"] == "Rollbacked", tx)


def history_says(xid, words):
    until(f"the history says {words}", lambda: words in w.tc.good("tx", "show", xid))


def resolve(status, *words, **env):
    done = w.tc.treaty("tx", "resolve", *words, *SURE, **env)
    check_equal(f"the exit status of resolve {words}: {done.stdout}{done.stderr}", done.returncode, status)
    return done.stdout + done.stderr


def take(table, where="id = 1"):
    return f"UPDATE {table} SET stock = stock - 1 WHERE {where};"


def test_a_write_that_cancels_the_branch_is_not_taken_for_its_undo(s):
    for table in ("plain", "listed"):
        xid = s.branches(take(table))
        s.outside(f"UPDATE {table} SET stock = stock + 1 WHERE id = 1")
        branch = hangs(xid)
        check("the reason", "back to its before image" in branch["detail"]["rows"][0]["reason"], branch)
        resolve(0, xid, branch["id"], "--give-back")
        s.holds(table, "101 a, 100 a, 100 a")


def test_a_retry_accepts_only_restored_rows_that_were_reported(s):
    xid = s.branches(take("plain", "id > 0"))
    s.outside("UPDATE plain SET stock = 7 WHERE id = 1")
    hangs(xid)
    s.outside("UPDATE plain SET stock = 100 WHERE id < 3")
    w.tc.good("tx", "retry", xid, *SURE)
    check_equal("the rows of the second report", len(hung_branch(xid)["detail"]["rows"]), 2)
    s.holds("plain", "100 a, 100 a, 99 a")
    rolls_back(xid, "retry")
    s.holds("plain", "100 a, 100 a, 100 a")
    history_says(xid, "the retry accepted 2 rows")


def test_a_row_that_the_transaction_itself_brought_back_is_not_dirty(s):
    give = "UPDATE plain SET stock = stock + 1 WHERE id = 1;"
    rolls_back(
        s.branches(
            f"{take('plain')} {give} BEGIN; {take('plain')} {give} {take('plain', 'id = 2')} COMMIT;"
            "UPDATE plain SET stock = stock"
        )
    )
    s.holds("plain", "100 a, 100 a, 100 a")


def test_undo_columns_keeps_edits_of_other_columns(s):
    # One statement changes different columns in different rows, and a second branch follows.
    xid = s.branches(
        "UPDATE listed SET stock = CASE id WHEN 2 THEN stock ELSE 5 END, title = CASE id WHEN 2 THEN 'x' ELSE title END;"
        + take("listed")
    )
    s.outside("UPDATE listed SET title = 'edited' WHERE id = 1; UPDATE listed SET stock = 42 WHERE id = 2")
    touched = w.sql(s.dsn, "SELECT touched FROM listed WHERE id = 1")
    rolls_back(xid)
    s.holds("listed", "100 edited, 42 a, 100 a")
    check_equal("the time of the edit", w.sql(s.dsn, "SELECT touched FROM listed WHERE id = 1"), touched)
    history_says(xid, "undo_columns kept outside changes to other columns in 2 rows")

    for held, edit in (
        (take("listed"), "SET stock = 3, title = 'b' WHERE id = 1"),
        ("INSERT INTO listed (id) VALUES (4)", "SET title = 'b' WHERE id = 4"),
    ):
        xid = s.branches(held)
        s.outside("UPDATE listed " + edit)
        resolve(0, xid, hangs(xid)["id"], "--keep-current")
    s.holds("listed WHERE id < 4", "3 b, 42 a, 100 a")


def test_a_declared_version_keeps_counting_with_undo_columns(s):
    xid = s.branches("UPDATE listed SET stock = 5, version = version + 1 WHERE id = 1")
    s.outside("UPDATE listed SET title = 'b' WHERE id = 1")
    rolls_back(xid)
    s.holds("listed WHERE id = 1", "100 b 3", "stock, title, version")


def test_a_rollback_never_hands_out_a_version_again(s):
    def save(stock, version):
        return f"UPDATE listed SET stock = {stock}, version = {version + 1} WHERE id < 3 AND version = {version};"

    xid = s.branches(save(200, 1) + save(300, 2))  # a reader may have seen either
    s.branches("UPDATE listed SET version = version + 1 WHERE id = 3", xid)
    rolls_back(xid)
    current = int(w.sql(s.dsn, "SELECT version FROM listed WHERE id = 1"))
    s.outside(save(101, current) + save(201, 2) + save(301, 3))
    s.holds("listed", "101 a, 101 a, 100 a")
    s.holds("listed WHERE id = 3", "3", "version")


def test_an_edit_between_two_branches_is_never_lost(s):
    xid = s.branches(take("listed"))
    s.outside("UPDATE listed SET title = 'b' WHERE id = 1")
    s.branches(take("listed"), xid)
    s.outside("UPDATE listed SET touched = '2020-01-01' WHERE id = 1")
    if s.captured:  # It undoes both branches at once, and their images include the edit.
        branch = hangs(xid)
        resolve(5, xid, branch["id"], "--give-back")
        s.outside("UPDATE listed SET stock = 100 WHERE id = 1")
        w.tc.good("tx", "retry", xid, *SURE)
        resolve(0, xid, hung_branch(xid)["id"], "--keep-current")
    else:
        rolls_back(xid)
    s.holds("listed", "100 b, 100 a, 100 a")


def test_the_report_names_the_setting_and_a_conflict_names_the_hang(s):
    xid, buyer = s.branches(take("plain")), w.begin()
    s.outside("UPDATE plain SET title = 'b' WHERE id = 1")
    limit = "SET lock_timeout = 100;" if s.captured else ""

    def refusal():
        return w.attempt(s.proxied, f"{limit} SET treaty_xid = '{buyer}'; {take('plain')}").stderr

    said = refusal()
    check("an active holder", xid in said and "hung" not in said, said)
    branch = hangs(xid)
    check("the reason", "undo_columns" in branch["detail"]["rows"][0]["reason"], branch)
    said = refusal()
    check("a hung holder", xid in said and "is hung" in said, said)
    resolve(0, xid, branch["id"], "--give-back")
    rolls_back(buyer)
    s.holds("plain", "100 b, 100 a, 100 a")


def test_each_resolution_writes_what_its_preview_shows(s):
    path = os.path.join(w.folder, "values.json")
    for option, expected in (
        ("--use-undo", "100 a"),
        ("--keep-current", "77 a"),
        ("--give-back", "78 a"),
        ("--values=" + path, "5 new"),
    ):
        s.fill()
        xid = s.branches(take("plain"))
        s.outside("UPDATE plain SET stock = 77 WHERE id = 1")
        branch = hangs(xid)
        row = branch["detail"]["rows"][0]
        with open(path, "w", encoding="utf-8") as f:
            json.dump(
                {
                    "rows": [
                        {
                            "table": row["table"],
                            "key": row["key"],
                            "choice": "values",
                            "values": {"stock": "5", "title": "new"},
                        }
                    ]
                },
                f,
            )
        shown = {
            "title": "a",
            **dict(
                re.findall(r"^    (stock|title) .* (\S+)$", resolve(0, xid, branch["id"], option, "--dry-run"), re.M)
            ),
        }
        check_equal("the preview of " + option, f"{shown['stock']} {shown['title']}", expected)
        resolve(0, xid, branch["id"], option)
        s.holds("plain WHERE id = 1", expected)


def test_only_give_back_follows_a_row_that_changed_again(s):
    restock = "UPDATE plain SET stock = stock + 5 WHERE id = 1"
    xid = s.branches(take("plain"))
    s.outside(restock)
    branch = hangs(xid)["id"]
    s.outside(restock)
    check("the new report", "109" in resolve(8, xid, branch, "--use-undo"))
    s.outside(restock)
    resolve(0, xid, branch, "--give-back")
    s.holds("plain", "115 a, 100 a, 100 a")
    history_says(xid, "computed again for 1 row")


def test_a_retry_does_not_repeat_a_failed_give_back(s):
    xid = s.branches(take("plain"))
    s.outside("UPDATE plain SET stock = 499 WHERE id = 1")
    branch = hangs(xid)["id"]
    resolve(8, xid, branch, "--give-back")  # 500 violates the constraint
    s.outside("UPDATE plain SET stock = 300 WHERE id = 1")
    w.tc.good("tx", "retry", xid, *SURE)
    resolve(0, xid, hung_branch(xid)["id"], "--keep-current")
    s.holds("plain", "300 a, 100 a, 100 a")


def incident_of(xid):
    def find():
        return [
            i["id"]
            for i in w.tc.api("incidents")["incidents"]
            if i["cause"] == "dirty_rows" and xid in w.tc.good("tx", "list", "--incident", i["id"])
        ]

    until("the incident", find)
    return "--all-matching", "--incident", find()[0]


def test_one_command_repairs_an_incident(s):
    xids = [
        s.branches(take("plain") * 2),
        s.branches(take("plain", "id = 2")),
        s.branches("INSERT INTO plain VALUES (4, 0, 'n')"),
    ]
    s.outside("UPDATE plain SET stock = stock + 1 WHERE id <> 3")
    for xid in xids:
        hangs(xid)
    incident = incident_of(xids[0])
    resolve(6, *incident, "--give-back", "--dry-run")
    s.holds("plain", "99 a, 100 a, 100 a, 1 n")
    resolve(6, *incident, "--give-back")  # An inserted row has nothing to give back.
    check_equal("the transactions", [w.tc.status(xid) for xid in xids], ["Rollbacked", "Rollbacked", "RollbackFailed"])
    check("the preview", "the row will be deleted" in resolve(0, *incident, "--use-undo"))
    s.holds("plain", "101 a, 101 a, 100 a")


def test_a_renamed_column(s):
    xids = [
        s.branches(sql)
        for sql in (
            "UPDATE plain SET title = 'b' WHERE id = 1",
            "DELETE FROM plain WHERE id = 2",
            "UPDATE plain SET title = 'b' WHERE id = 3",
        )
    ]
    s.outside("ALTER TABLE plain RENAME COLUMN title TO name")
    if s.kind == "postgresql" and not s.captured:
        for xid in xids:
            rolls_back(xid)
    else:  # MySQL cannot prove the rename, and capture distrusts all that bypassed it.
        for xid in xids:
            hangs(xid)
        s.outside("UPDATE plain SET name = 'a' WHERE id = 3")
        rolls_back(xids[2], "retry")
        resolve(0, *incident_of(xids[0]), "--use-undo")
    s.holds("plain", "100 a, 100 a, 100 a", "stock, name")
    s.outside("ALTER TABLE plain RENAME COLUMN name TO title")


def test_a_replaced_column_is_not_taken_for_a_renamed_one(s):
    if s.captured:
        return
    xid = s.branches("UPDATE plain SET title = NULL WHERE id = 1")
    s.outside("ALTER TABLE plain DROP COLUMN title; ALTER TABLE plain ADD COLUMN color varchar(20)")
    resolve(0, xid, hangs(xid)["id"], "--keep-current")
    s.holds("plain", "0", "count(color) AS id")
    s.outside("ALTER TABLE plain RENAME COLUMN color TO title")


tests = select_cases([test for name, test in globals().items() if name.startswith("test_")], sys.argv[5:])
for shop in (Shop("postgresql"), Shop("mysql"), Shop("postgresql", captured=True)):
    for test in tests:
        print(shop.kind, "under capture" * shop.captured, test.__name__, flush=True)
        shop.fill()
        test(shop)
    check_equal("the proxy's exit status", shop.proxy.stop(), 0)
