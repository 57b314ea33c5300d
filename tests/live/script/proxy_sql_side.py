#!/usr/bin/env python3
"""An operator sees a branch's statements and database, denied locks, and the proxy's refusals.

usage: proxy_sql_side.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]
"""

import json
import subprocess
import sys
import time
from typing import Any
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import check, select_cases, until  # noqa: E402
from proxy_world import KINDS, ProxyWorld, client_command  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
WIDE = [f"t{i:02}_{'x' * 56}" for i in range(18)]
for direct in w.dsn.values():
    w.sql(
        direct,
        """
        CREATE TABLE account (id int PRIMARY KEY, note varchar(20));
        CREATE TABLE card (id int PRIMARY KEY, account int,
                           FOREIGN KEY (account) REFERENCES account (id) ON DELETE CASCADE);
        INSERT INTO account VALUES (1, ''), (2, ''), (3, ''), (4, '');
        INSERT INTO card VALUES (1, 4), (2, 4);""",
    )
proxy = w.proxy("--require-xid", "--lock-wait=200ms")
patient = w.proxy("--lock-wait=60s")


def database(kind: str) -> str:
    url = urlsplit(w.dsn[kind])
    return f"{url.hostname}:{url.port}{url.path}"


def write(kind: str, text: str) -> str:
    xid = w.begin()
    w.sql(proxy.dsn[kind], f"SET treaty_xid = '{xid}';\n{text}")
    return xid


def archived(xid: str) -> dict[str, Any]:
    w.finish(xid, "rollback")
    until("it is in the archive", lambda: w.tc.api("transactions/" + xid)["ended_at"])
    return w.tc.api("transactions/" + xid)


def statements(branch: dict[str, Any]) -> list[tuple[str, str, int, int]]:
    return sorted((s["verb"], s["table"], s["rows"], s["count"]) for s in branch["sql"]["statements"])


def a_branch_shows_its_statements(kind: str) -> None:
    check("the second proxy stops", patient.stop() == 0)
    xid = write(
        kind,
        """BEGIN;
        UPDATE account SET note = 's3cr3t' WHERE id < 3;
        INSERT INTO account VALUES (5, 's3cr3t');
        UPDATE account SET note = 's3cr3t' WHERE id = 3;
        SAVEPOINT s; INSERT INTO card VALUES (3, 1); ROLLBACK TO SAVEPOINT s;
        DELETE FROM account WHERE id = 4;
        COMMIT;""",
    )
    [branch] = w.tc.api("transactions/" + xid)["branches"]
    check(
        "verbs, tables and rows",
        statements(branch)
        == [
            ("DELETE", "account", 1, 1),
            ("DELETE (cascade)", "card", 2, 1),
            ("INSERT", "account", 1, 1),
            ("UPDATE", "account", 3, 2),
        ],
        branch,
    )
    check(
        "the client",
        (branch["database"], branch["sql"]["user"], branch["sql"]["application_name"])
        == (database(kind), "treaty", "psql" if kind == "postgresql" else "mysql"),
        branch,
    )
    w.tc.stop()
    w.tc.start()
    check("locks name the database", {x["database"] for x in w.tc.api("locks")["locks"]} == {database(kind)})
    past = archived(xid)
    check("it survives a restart, and is archived", past["branches"][0]["sql"] == branch["sql"], past)
    shown = w.tc.good("tx", "show", xid)
    check(
        "the CLI shows it",
        f"on {database(kind)}, user treaty" in shown and "UPDATE account: 3 rows in 2 statements" in shown,
        shown,
    )
    check("no literal is shown", "s3cr3t" not in shown + json.dumps([branch, past]))


def only_written_rows_count(kind: str) -> None:
    cases = {
        "postgresql": {
            "INSERT INTO account VALUES (1, 'a'), (6, 'a') ON CONFLICT DO NOTHING": [("INSERT", "account", 1, 1)],
            "INSERT INTO account VALUES (1, 'b'), (7, 'b') ON CONFLICT (id) DO UPDATE SET note = 'b'": [
                ("INSERT", "account", 2, 1)
            ],
            "UPDATE account a SET note = 'j' FROM card c WHERE c.account = a.id": [("UPDATE", "account", 1, 1)],
            "WITH gone AS (DELETE FROM card) UPDATE account SET note = 'd' WHERE id = 1": [
                ("DELETE", "card", 2, 1),
                ("UPDATE", "account", 1, 1),
            ],
        },
        "mysql": {
            "INSERT IGNORE INTO account VALUES (1, 'a'), (6, 'a')": [("INSERT", "account", 1, 1)],
            "REPLACE INTO card VALUES (1, 1), (9, 1)": [("REPLACE", "card", 2, 1)],
            "UPDATE account SET note = 'b' ORDER BY id LIMIT 2": [("UPDATE", "account", 2, 1)],
            "UPDATE account a JOIN card c ON c.account = a.id SET a.note = 'j'": [("UPDATE", "account", 2, 1)],
        },
    }[kind]
    got = [statements(b) for b in archived(write(kind, ";\n".join(cases)))["branches"]]
    check("each statement is a branch", got == list(cases.values()), got)


def denials(xid: str) -> list[str]:
    return [line["text"] for line in archived(xid)["history"] if "not granted" in line["text"]]


def a_denied_lock_names_the_row_and_the_holder(kind: str) -> None:
    update = "UPDATE account SET note = 'x' WHERE id = 2;"
    holder = write(kind, update)
    [row] = [lock["key"] for lock in w.tc.api("locks")["locks"]]
    check("the row", row.endswith("account(2)"), row)
    cells = w.tc.good("lock", "list").splitlines()[1].split()
    check("a pipe keeps its columns", cells[1:3] == [row, holder] and cells[-1] == f"({database(kind)})", cells)
    for text in update, f"BEGIN; {update} COMMIT;", "SELECT * FROM account WHERE id = 2 FOR UPDATE":
        xid = w.begin()
        check("it fails", holder in w.attempt(proxy.dsn[kind], f"SET treaty_xid = '{xid}';\n{text}").stderr)
        said = denials(xid)
        check(text, said == [f"global lock not granted: {row} on {database(kind)} is held by {holder}"], said)

    xid = w.begin()
    with subprocess.Popen(client_command(patient.dsn[kind]), stdin=subprocess.PIPE, text=True) as client:
        print(f"SET treaty_xid = '{xid}';\n{update}", file=client.stdin, flush=True)
        [wait] = until("it waits", lambda: w.tc.api("waits")["edges"])
        w.finish(holder, "commit")
    check("the wait names the database", wait["database"] == database(kind), wait)
    check("a lock that was granted later is not reported", client.returncode == 0 and not denials(xid))


def refusals_are_logged_and_counted(kind: str) -> None:
    def logged(reason: str) -> list[str]:
        return [line for line in proxy.log().splitlines() if f"reason={reason} " in line and database(kind) in line]

    xid, began = w.begin(), time.monotonic()
    literal = "$x$s3cr3t$x$" if kind == "postgresql" else '"s3cr3t"'
    refused = f"CREATE TABLE t AS /* s3cr3t */ SELECT 'it''s s3cr3t', {literal}, 4711;\n"
    go_on = ["-v", "ON_ERROR_STOP=0"] if kind == "postgresql" else ["--force", "--comments"]
    subprocess.run(
        client_command(proxy.dsn[kind]) + go_on,
        text=True,
        capture_output=True,
        check=False,
        timeout=90,
        input=f"SET treaty_xid = '{xid}';\n" + refused * 100,
    )
    windows = 1 + (time.monotonic() - began) // 10
    w.attempt(proxy.dsn[kind], f"UPDATE account SET note = '{'s3cr3t ' * 1000}'")
    counts = [proxy.metric("treaty_proxy_refusals_total", protocol=kind, reason=r) for r in ("unsupported", "no_xid")]
    check(
        "all are counted, and lock conflicts are not",
        counts == [100, 1] and proxy.metric("treaty_proxy_refusals_total", protocol=kind) == 101,
        counts,
    )
    lines = logged("unsupported")
    check("the log is rate-limited", 10 <= len(lines) <= 10 * windows, proxy.log())
    for part in xid, "user=treaty", "client=127.0.0.1", "CREATE TABLE t AS SELECT ?, ?, ?", "cannot be undone":
        check("a line has " + part, part in lines[0], lines[0])
    check("a flood hides no other reason", "UPDATE account SET note = ..." in logged("no_xid")[0], proxy.log())
    check("no literal is logged", "s3cr3t" not in proxy.log(), proxy.log())


def a_large_branch_is_cut(kind: str) -> None:
    w.sql(w.dsn[kind], "CREATE SCHEMA s;" + "".join(f"CREATE TABLE s.{t} (id int PRIMARY KEY);" for t in WIDE))
    inserts = "".join(f"INSERT INTO s.{t} VALUES ({i});" for i in (1, 2) for t in WIDE)
    [branch] = archived(write(kind, f"SET application_name = 'import'; BEGIN; {inserts} COMMIT;"))["branches"]
    kept = statements(branch)
    check(
        "the first tables are kept",
        len(kept) > 8 and kept == [("INSERT", "s." + t, 2, 2) for t in WIDE[: len(kept)]],
        kept,
    )
    check("the rest is counted", branch["sql"]["omitted"] == 2 * (len(WIDE) - len(kept)) > 0, branch)
    check("the application name is the current one", branch["sql"]["application_name"] == "import", branch)


until("idle agents name their databases", lambda: all(database(k) in w.tc.good("agent", "list") for k in KINDS))
CASES = (
    only_written_rows_count,
    a_denied_lock_names_the_row_and_the_holder,
    refusals_are_logged_and_counted,
    a_large_branch_is_cut,
    a_branch_shows_its_statements,
)
for test in select_cases(CASES, sys.argv[5:]):
    for each in ["postgresql"] if test is a_large_branch_is_cut else KINDS:
        print(test.__name__, each, flush=True)
        test(each)
