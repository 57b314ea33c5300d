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
    after = w.sql(s.dsn, "SELECT touched FROM listed WHERE id = 1")
    check("only ON UPDATE changes the time of the edit", after > touched if s.kind == "mysql" else after == touched)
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
    history_says(xid, "(id = 1): stock 114 -> 115")


def test_the_audit_log_has_the_result_of_each_resolution(s):
    xid = s.branches(take("plain"))
    s.outside("UPDATE plain SET stock = 7 WHERE id = 1")
    branch = hangs(xid)["id"]
    s.outside("UPDATE plain SET stock = 8 WHERE id = 1")
    resolve(8, xid, branch, "--use-undo")
    resolve(0, xid, branch, "--use-undo")
    s.holds("plain", "100 a, 100 a, 100 a")

    def results():
        return [entry for entry in w.tc.api("audit?xid=" + xid)["audit"] if entry["action"] == "resolve_result"]

    until("both results", lambda: len(results()) == 2)
    applied, failed = results()
    check("the first has failed", failed["outcome"] != "ok" and "failed" in str(failed["change"]), failed)
    check("the second says what it overwrote", applied["outcome"] == "ok" and "stock 8 -> 100" in str(applied), applied)


def test_a_retry_does_not_repeat_a_failed_give_back(s):
    xid = s.branches(take("plain"))
    s.outside("UPDATE plain SET stock = 499 WHERE id = 1")
    branch = hangs(xid)["id"]
    resolve(8, xid, branch, "--give-back")  # 500 violates the constraint
    s.outside("UPDATE plain SET stock = 300 WHERE id = 1")
    w.tc.good("tx", "retry", xid, *SURE)
    resolve(0, xid, hung_branch(xid)["id"], "--keep-current")
    s.holds("plain", "300 a, 100 a, 100 a")


def act(path, body, status, code=None):
    got, answer = w.tc.request("transactions/" + path, {"reason": "test", **body})
    check(f"{path} with {body}", (got, answer.get("code")) == (status, code), answer)
    return answer


def typed(branch, **values):
    rows = [{k: row[k] for k in ("table", "key", "seen")} for row in branch["detail"]["rows"]]
    return {"resolution": "values", "values": {"rows": [{**row, "choice": "values", "values": values} for row in rows]}}


COLUMNS = {
    "postgresql": "b bigint NOT NULL, d numeric(6,2), t varchar(5), c char(3), day date, at timestamp(0), f real,"
    " z timestamptz, flag boolean, o cents, u int UNIQUE",
    "mysql": "b bigint NOT NULL, d decimal(6,2), t varchar(5), c char(3), day date, at datetime, f float,"
    " z timestamp(3) NULL, flag enum('t', 'it''s'), o varchar(5) CHARSET latin1, u int UNIQUE",
}


def dirty_typed_row(s):
    domain = "DROP DOMAIN IF EXISTS cents; CREATE DOMAIN cents numeric(6,2);" if s.kind == "postgresql" else ""
    w.sql(
        s.dsn,
        f"DROP TABLE IF EXISTS kinds; {domain} CREATE TABLE kinds (id int PRIMARY KEY, {COLUMNS[s.kind]});"
        "INSERT INTO kinds (id, b, u) VALUES (1, 10000, 1), (2, 0, 2)",
    )
    xid = s.branches("UPDATE kinds SET b = b - 60")
    s.outside("UPDATE kinds SET b = 77 WHERE id = 1")
    branch = hangs(xid)
    return xid, branch, f"{xid}/branches/{branch['id']}/resolve"


def test_a_value_is_stored_as_typed_or_not_at_all(s):
    xid, branch, path = dirty_typed_row(s)
    mysql = s.kind == "mysql"
    for column, value, why in (
        *(("b", text, "not_integer") for text in ("9,940", "", "1000.6", " 5", "1e3")),
        ("b", "9" * 20, "out_of_range"),
        ("b", None, "not_null"),
        ("b", 5, "not_text"),
        ("d", "7.999", "too_precise"),
        ("d", "10000", "out_of_range"),
        ("d", "7,5", "not_number"),
        ("t", "sixsix", "too_long"),
        ("t", "five  ", "too_long"),
        ("c", "a ", "blanks"),
        ("day", "2023-02-29", "not_date"),
        ("day", "01/02/2023", "not_date"),
        ("at", "2023-01-02 03:04:05.6", "too_precise"),
        ("at", "2023-01-02 24:04:05", "not_timestamp"),
        ("z", "2023-01-02 03:04:05+08", "not_timestamp"),
        ("f", "0.1234567891", "too_precise"),
        ("flag", "T", "not_member" if mysql else "not_boolean"),
        ("id", "2", "not_writable"),
        ("nowhere", "2", "no_column"),
    ):
        for query in ("?dry_run=1", ""):
            refused = act(path + query, typed(branch, **{column: value}), 422, "value_refused")["refused"]
            check_equal(f"the refusal of {value!r}", (refused["column"], refused["why"]), (column, why))

    # Only the database can judge these.
    for column, value, words in (
        ("f", "16777217", "would store"),
        ("o", "\u4e2d" if mysql else "7.999", "varchar(5)" if mysql else '"8.00"'),
        ("u", "2", "(u int"),
    ):
        act(path, typed(branch, **{column: value}), 200)
        branch = hung_branch(xid)
        error = branch["last_error"]
        check("the error", error.startswith("the resolution is refused") and words in error, error)
        check("another chance", branch["detail"]["rows"] and "resolution" not in branch, branch)
    w.tc.good("tx", "retry", xid, *SURE)
    check("the retry repeats no value", "changed from outside" in hung_branch(xid)["last_error"])
    s.holds("kinds", "77 1, -60 2", "b, u")

    good = {"b": "-9223372036854775808", "d": "7.5", "t": "\u4e2d\u6587abc", "c": "a", "day": "2024-02-29"}
    good |= {"at": "2023-01-02 03:04:05", "f": "0.1", "flag": "it's" if mysql else "t", "o": "7.50", "u": "3"}
    good["z"] = "2023-01-02 03:04:05.50" + ("" if mysql else "+00")
    act(path, typed(branch, **good), 200)
    check("it is rolled back", settled(xid)["status"] == "Rollbacked", w.tc.api("transactions/" + xid))
    s.holds("kinds WHERE id = 1", "-9223372036854775808 7.50 5 2024-02-29 0.1", "b, d, char_length(t), day, f")
    s.holds("kinds WHERE id = 2", "0", "b")
    history_says(xid, "b 77 -> -9223372036854775808")


def test_a_preview_lists_what_else_is_rolled_back(s):
    xid = s.branches(take("plain") + "BEGIN;" + take("plain") + "UPDATE plain SET stock = 101 WHERE id = 2; COMMIT;")
    s.outside("UPDATE plain SET stock = 77 WHERE id = 1")
    branch = hangs(xid)
    path = f"{xid}/branches/{branch['id']}/resolve?dry_run=1"
    answer = act(path, {"resolution": "use_undo"}, 200)
    check("it comes first", answer["change"]["changes"][0].startswith("the rest of the transaction"), answer)
    preview = answer["preview"]
    check_equal(
        "the other row",
        [(row["key"], row["columns"]) for row in preview["rest"]["rows"]],
        [({"id": "2"}, [{"name": "stock", "now": "101", "new": "100"}])],
    )
    check("the time", preview["read_at"].endswith("Z"), preview)
    (other,), (stock,) = preview["rest"]["branches"], preview["rows"][0]["columns"]
    if s.captured:
        check("both branches at once", other["included"] and stock["new"] == "100", preview)
    else:
        check("the older branch", other["rows"][0]["same_row"] and stock["new"] == "99", preview)
        check_equal("the change", stock["change"], "+22")
    shown = resolve(0, xid, branch["id"], "--keep-current", "--dry-run")
    check("the CLI", shown.startswith("the rest of") and "(id = 2) is restored: stock 101 -> 100" in shown, shown)

    w.tc.good("tx", "stop", xid, *SURE)
    check("a pause", "paused" in act(path.split("?")[0], {"resolution": "use_undo"}, 200)["change"]["warnings"][0])
    answer = act(xid + "/resume?dry_run=1", {}, 200)
    check("resume names it", "the waiting resolution" in str(answer["change"]) and answer["preview"]["rows"], answer)
    rolls_back(xid, "resume")
    s.holds("plain", "100 a, 100 a, 100 a")


def test_a_deleted_row_and_too_many_rows(s):
    xid = s.branches(take("plain"))
    s.outside("DELETE FROM plain WHERE id = 1")
    branch = hangs(xid)
    path = f"{xid}/branches/{branch['id']}/resolve"
    (row,) = act(path + "?dry_run=1", typed(branch, stock="5"), 200)["preview"]["rows"]
    shown = {column["name"]: column.get("new", "none") for column in row["columns"]}
    check_equal("the action", row["action"], "insert")
    act(path, typed(branch, stock="5"), 200)
    settled(xid)
    s.holds("plain WHERE id = 1", f"{shown['stock']} {shown['title']}", "stock, coalesce(title, 'none')")

    w.sql(s.dsn, "INSERT INTO plain (id, stock) VALUES " + ", ".join(f"({i}, 100)" for i in range(10, 160)))
    xid = s.branches(take("plain", "id >= 10"))
    s.outside("UPDATE plain SET stock = 7 WHERE id >= 10")
    branch = hangs(xid)
    path, body = f"{xid}/branches/{branch['id']}/resolve", typed(branch, stock="8")
    act(path, body, 422, "resolution_incomplete")
    body["values"] |= {"choice": "keep", "seen": "0"}
    act(path, body, 409, "changed")
    body["values"]["seen"] = branch["detail"]["seen"]
    answer = act(path + "?dry_run=1", body, 200)
    check_equal("the others", (answer["preview"]["unlisted"], answer["preview"]["unlisted_action"]), (50, "keep"))
    act(path, {**body, "revision": answer["revision"]}, 200)
    settled(xid)
    s.holds("plain WHERE id >= 10", str(100 * 8 + 50 * 7), "sum(stock) AS id")
    act(path, {**body, "revision": answer["revision"]}, 409, "changed")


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
