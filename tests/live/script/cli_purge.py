#!/usr/bin/env python3
"""treaty database purge, on the tables that the Python package defines.

usage: cli_purge.py SOURCE TREATYD TREATY TREATY_PROXY LIBTROUBLE [CASE…]
"""

import json
import os
import struct
import subprocess
import sys
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import patch
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.append(sys.argv[1] + "/clients/python/src")
import treaty  # noqa: E402
from fixture import check, check_equal, select_cases, until  # noqa: E402
from proxy_world import ProxyWorld, client_command  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
PG, MY = w.kinds
TABLES = ("barrier", "barrier_result", "treaty_calls")
WEEK_H = 7 * 24
FAILED, USAGE, NOT_FOUND, REFUSED = 1, 2, 3, 5


def sql(kind, text):
    return w.sql(w.dsn[kind], text)


def create(kind, table="barrier"):
    barrier = treaty.DBAPIBarrier(None, kind, table)
    sql(kind, ";".join(barrier.ddl() + barrier.result_ddl() + treaty.Once(barrier).ddl()))


def inserts(kind, rows, table="barrier"):
    """A row in each table for each name and age in hours. Results share their gid across portions."""
    barriers, calls, now = [], [], int(time.time())
    for i, (name, hours) in enumerate(rows):
        at = f"now() - interval '{hours}h'" if kind == PG else f"UTC_TIMESTAMP() - INTERVAL {hours} HOUR"
        barriers.append(f"('g''{i // 7}', '{name}', 'try', '01', {at}, '1')")
        calls.append(f"('{name}', '', '', {now - hours * 3600})")
    columns = "gid, branch_id, op, barrier_id, create_time"
    return (
        f"INSERT INTO {table} ({columns}, reason) VALUES {','.join(barriers)};"
        f"INSERT INTO {table}_result ({columns}, result) VALUES {','.join(barriers)};"
        f"INSERT INTO treaty_calls (id, xid, request, created) VALUES {','.join(calls)};"
    )


def fill(kind, n=3):
    """Every third row is an hour short of a week, and the others an hour past it. Returns the young names."""
    rows = [(f"{i}r", WEEK_H + (1 if i % 3 else -1)) for i in range(n)]
    sql(kind, "".join(f"DELETE FROM {table};" for table in TABLES) + inserts(kind, rows))
    return {name for name, hours in rows if hours < WEEK_H}


def names(kind, tables=TABLES):
    return [set(sql(kind, f"SELECT {'id' if t == 'treaty_calls' else 'branch_id'} FROM {t}").split()) for t in tables]


def counts(kind, tables=TABLES):
    return [len(each) for each in names(kind, tables)]


def purge(dsn, *options, age="7d", status=0, says="", **env):
    """Returns the rows that it reports for each table."""
    done = w.tc.treaty("--json", "database", "purge", dsn, "--older-than", age, *options, **env)
    check(f"exit status {status}, and {says!r}", done.returncode == status and says in done.stderr, done)
    tables = json.loads(done.stdout)["tables"] if done.stdout else []
    check_equal("completeness", all(table["complete"] for table in tables), status != FAILED)
    return [table["rows"] for table in tables]


@contextmanager
def open_transaction(kind, text):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(client_command(w.dsn[kind]), **pipes) as client:
        print(f"BEGIN; {text} SELECT 'open';", file=client.stdin, flush=True)
        check_equal("the local transaction", client.stdout.readline(), "open\n")
        yield
        client.communicate("ROLLBACK;")


def check_purge_beside_a_buyer(kind, dsn):
    for n in 2, 30, 1600:
        young = fill(kind, n)
        with open_transaction(kind, inserts(kind, [("0open", 0), ("2open", 0), ("open", 0)])):
            check_equal("the report", purge(dsn), [n - len(young)] * 3)
        check_equal("the rows that stay", names(kind), [young] * 3)


def all_old_rows_go_beside_an_open_local_transaction(kind):
    check_purge_beside_a_buyer(kind, w.dsn[kind])
    check_equal("a second purge", purge(w.dsn[kind]), [0] * 3)


def a_strict_proxy_passes_it_beside_a_global_lock(kind):
    proxy, xid = w.proxy("--strict", databases=[w.dsn[kind]]), w.begin()
    sql(kind, "CREATE TABLE wallet (id int PRIMARY KEY)")
    w.sql(proxy.dsn[kind], f"SET treaty_xid = '{xid}';\nINSERT INTO wallet VALUES (1)")
    check_purge_beside_a_buyer(kind, proxy.dsn[kind])
    w.finish(xid, "rollback")
    proxy.stop()


def time_zones_do_not_move_the_cutoff(kind):
    for zone in "-11:00", "+12:00":
        sql(kind, ("ALTER ROLE treaty SET timezone" if kind == PG else "SET GLOBAL time_zone") + f" = '{zone}'")
        young = fill(kind)
        purge(w.dsn[kind], TZ="FAR" + zone)
        check_equal(zone, names(kind), [young] * 3)


def a_dry_run_only_counts(kind):
    fill(kind)
    check_equal("a refused one", purge(w.dsn[kind], "--dry-run", age="1d", status=REFUSED), [3] * 3)
    lines = w.tc.good("database", "purge", w.dsn[kind], "--older-than=7d", "--dry-run").splitlines()[1:]
    check_equal("its table", [line.split(".")[1].split()[:2] for line in lines], [[t, "2"] for t in TABLES])
    check_equal("the rows", counts(kind), [3] * 3)


def other_tables_must_be_named(kind):
    sql(kind, "CREATE SCHEMA other")
    for table in "fence", "other.barrier":
        both = (table, table + "_result")
        create(kind, table)
        sql(kind, inserts(kind, [("old", 999)], table))
        purge(w.dsn[kind], says=".fence looks like")
        fill(kind)
        purge(w.dsn[kind], "--tables", table + ",typo", status=NOT_FOUND, says="typo")
        purge(w.dsn[kind], "--tables", both[1], status=NOT_FOUND)
        check_equal("unnamed", counts(kind, both), [1, 1])
        purge(w.dsn[kind], "--tables", table)
        check_equal("named", counts(kind, both + TABLES), [0, 0, 3, 3, 3])


def results_stay_while_a_barrier_row_is_locked():
    fill(MY)
    with open_transaction(MY, "UPDATE barrier SET reason = 'x' WHERE branch_id = '2r';"):
        check_equal("the report", purge(w.dsn[MY], status=FAILED, says="Lock wait timeout"), [0, 0, 2])
    check_equal("the rows", counts(MY), [3, 3, 1])


def an_age_needs_the_coordinator_or_force():
    def token(scope):
        return json.loads(w.tc.good("--json", "token", "create", scope, "--scope", scope))["token"]

    dsn = w.dsn[PG]
    fill(PG)
    check_equal("no default age", w.tc.treaty("database", "purge", dsn, "--force").returncode, USAGE)
    for age in "", "7", "0s", "-7d", "366d":
        purge(dsn, "--force", age=age, status=USAGE)
    purge(dsn, "--tables=", status=USAGE)
    purge(dsn, age="167h", status=REFUSED, says="under 7d")
    purge(dsn, status=REFUSED, says="cannot ask", TREATY_TOKEN=token("service"))
    purge(dsn, age="365d", TREATY_TOKEN=token("read"))
    w.tc.stop()
    purge(dsn, status=REFUSED, says="cannot ask")
    check_equal("refusals", counts(PG), [3] * 3)
    purge(dsn, "--force", age="1h")
    check_equal("forced", counts(PG), [0] * 3)
    w.tc.start(f"--hold={int(time.time())}")
    purge(dsn, status=REFUSED, says="on hold")
    w.tc.api("hold/release", {"reason": "test"})


def old_unfinished_work_keeps_its_rows():
    w.tc.stop()
    trouble = Path(w.folder, "trouble")
    trouble.write_bytes(struct.pack("8q", 0, 0, 0, -200 * 3600, 0, 0, 0, 0))  # clock_s of struct trouble
    with patch.dict(os.environ, LD_PRELOAD=sys.argv[5], TREATY_TROUBLE=str(trouble)):
        w.tc.start()
    hung = w.tc.hang("order")
    w.tc.answers["/mail"] = 409
    letter = w.tc.api("messages", {"name": "mail", "submit": True, "deliveries": [{"to": w.tc.url + "/mail"}]})["xid"]
    until("a dead letter", lambda: w.tc.api("dead-letters")["dead_letters"])
    w.tc.stop()
    w.tc.start()
    for kind, margin in (PG, 1), (MY, 13):
        fill(kind)
        purge(w.dsn[kind], age=f"{199 + margin}h", status=REFUSED, says=hung + " is unfinished after 8d08h")
        purge(w.dsn[kind], age=f"{201 + margin}h")
    w.tc.answers.clear()
    for xid in hung, letter:
        purge(w.dsn[PG], status=REFUSED, says=xid)
        w.tc.api(f"transactions/{xid}/retry", {"reason": "test"})
        until("it ends", lambda xid=xid: w.tc.api("transactions/" + xid)["finished"])
    check_equal("afterwards", purge(w.dsn[PG]), [2] * 3)


def a_strict_role_purges_under_capture_but_no_undecided_row():
    url = urlsplit(w.dsn[PG])
    dsn = url._replace(netloc=f"shop:shop@{url.hostname}:{url.port}").geturl()
    sql(PG, "CREATE ROLE shop LOGIN PASSWORD 'shop'; ALTER ROLE shop SET treaty.strict = on")
    sql(PG, "ALTER ROLE shop SET treaty.lock_wait = '100ms'")
    w.install_capture(w.dsn[PG])
    fill(PG)
    purge(dsn, status=FAILED, says="grant SELECT and DELETE")
    sql(PG, f"GRANT SELECT, DELETE ON {', '.join(TABLES)} TO shop")
    check("the role is strict", "strict" in w.attempt(dsn, "DELETE FROM treaty_calls").stderr)
    check_purge_beside_a_buyer(PG, dsn)

    proxy, xid = w.proxy("--strict", databases=[w.dsn[PG]]), w.begin()
    fill(PG)
    call = f"INSERT INTO treaty_calls VALUES ('undecided', '', '', '', {int(time.time()) - 7200})"
    w.sql(proxy.dsn[PG], f"SET treaty_xid = '{xid}';\n{call}")
    check_equal("through the proxy", purge(proxy.dsn[PG]), [2] * 3)
    purge(dsn, "--force", age="1h", status=FAILED, says=xid)
    w.finish(xid, "commit")
    check("the call's row", "undecided" in names(PG)[2])


ON_EACH_KIND = (
    all_old_rows_go_beside_an_open_local_transaction,
    a_strict_proxy_passes_it_beside_a_global_lock,
    time_zones_do_not_move_the_cutoff,
    a_dry_run_only_counts,
    other_tables_must_be_named,
)
CASES = (
    old_unfinished_work_keeps_its_rows,
    *(partial(case, kind) for case in ON_EACH_KIND for kind in w.kinds),
    results_stay_while_a_barrier_row_is_locked,
    an_age_needs_the_coordinator_or_force,
    a_strict_role_purges_under_capture_but_no_undecided_row,
)
for each in w.kinds:
    purge(w.dsn[each], status=NOT_FOUND, says="sees no table")
    create(each)
for case in select_cases(CASES, sys.argv[6:]):
    case()
