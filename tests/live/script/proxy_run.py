#!/usr/bin/env python3
"""treaty run, with psql and mariadb over two databases of each kind.

usage: proxy_run.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]
"""

import os
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
from fixture import check, select_cases  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
direct = []
for dsn in w.dsn.values():
    w.sql(dsn, "CREATE DATABASE second")
    direct += [dsn, dsn.rpartition("/")[0] + "/second"]
for dsn in direct:
    w.sql(dsn, "CREATE TABLE account (id int PRIMARY KEY, balance int);INSERT INTO account VALUES (1, 0)")
ADD = "UPDATE account SET balance = balance + {} WHERE id = 1"
WRITE = f"""set -e
psql -qX -c '{ADD.format(1)}'
psql -qX "$TREATY_DATABASE_2" -c '{ADD.format(2)}'
mariadb -e '{ADD.format(3)}'
mariadb --defaults-file="$TREATY_MYSQL_CNF_4" -e '{ADD.format(4)}'
"""
PAUSE = 'echo "$TREATY_XID $PGHOST"; read line'


def start(script, *options, databases=direct):
    return subprocess.Popen(
        [
            w.tc.program,
            "run",
            "--coordinator",
            w.coordinator,
            *options,
            *(f"--database={dsn}" for dsn in databases),
            "--",
            "sh",
            "-c",
            script,
        ],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=w.tc.environment(),
    )


def ends(what, run, status, says="", wait=False):
    """Checks how the run ends. Sends the line for PAUSE; with `wait`, only afterwards."""
    if wait:
        run.wait(90)
    out, err = run.communicate("\n", timeout=90)
    check(what, run.returncode == status and says in err, run.returncode, out, err)
    return err


def paused(script=WRITE, *options):
    run = start(script + PAUSE, *options)
    line = run.stdout.readline()
    check("the script runs", line, "" if line else run.stderr.read())
    return run, *line.split()


def set_balances(balances):
    for dsn, balance in zip(direct, balances, strict=True):
        w.sql(dsn, f"UPDATE account SET balance = {balance}")


def balances_are(what, expected):
    found = [int(w.sql(dsn, "SELECT balance FROM account")) for dsn in direct]
    check(what, found == expected, found)


def success_commits():
    run, xid, folder = paused(WRITE, "--business-key", "close-2026")
    balances_are("the writes are visible at once", [1, 2, 3, 4])
    with open(f"/proc/{run.pid}/cmdline", encoding="utf-8") as arguments:
        check("ps shows no password", "treaty:treaty" not in arguments.read())
    check("success is silent", ends("exit 0 commits", run, 0) == "")
    check("it is committed", w.tc.status(xid) == "Committed", w.tc.status(xid))
    check("it is found by its key", w.tc.good("find", "-q", "close-2026").split() == [xid])
    check("its directory is gone", not os.path.exists(folder))
    for dsn in direct:
        check("no undo record is left", w.sql(dsn, "SELECT count(*) FROM undo_log") == "0")
    balances_are("the writes stay", [1, 2, 3, 4])


def failures_roll_back():
    set_balances([1, 2, 3, 4])
    ends("the status is passed on", start(WRITE + "exit 7"), 7, "is rolled back")
    balances_are("a failure is undone before treaty run exits", [1, 2, 3, 4])

    run, _, _ = paused("trap 'exit 0' TERM\n" + WRITE)
    run.send_signal(signal.SIGTERM)
    ends("a signal rolls back, whatever the command exits with", run, 128 + signal.SIGTERM, wait=True)
    ends("a timeout", start("exec sleep 90", "--timeout=200ms"), 124, "exceeded --timeout")
    ends("a command that is killed", start(WRITE + "kill -9 $$"), 128 + signal.SIGKILL)

    ends(
        "a background process that is still connected",
        start(f"{{ {{ echo '{ADD.format(1)}; SELECT 1;'; cat <&3; }} | psql -qX & }} 3<&0 | read line"),
        121,
        "background process",
        wait=True,
    )

    run, xid, _ = paused()
    w.tc.decide(xid, "rollback")
    ends("success, but rolled back by an operator", run, 121, "is rolled back")
    ends(
        "a local transaction that is left open",
        start(WRITE + f"psql -qX -c BEGIN -c '{ADD.format(5)}'"),
        121,
        "a local transaction on",
    )
    balances_are("all of these are undone", [1, 2, 3, 4])


def refusals_are_reported():
    ends(
        "libpq cannot bypass the proxy",
        start(f"psql -X {direct[0]} -c 'SELECT 1'"),
        2,
        'unrecognized configuration parameter "treaty_xid"',
    )
    ends("a connection cannot leave the xid", start("mariadb -e \"SET treaty_xid = ''\""), 1, "cannot leave it")
    ends(
        "refusals that the command ignores",
        start("psql -X -c 'TRUNCATE account'; true"),
        0,
        "1 of its statements were refused",
    )
    ends("a database that is missing", start("echo ran >&2", databases=[direct[0] + "x"]), 125, "does not exist")
    done = w.tc.treaty("run", "--coordinator", w.coordinator, "--database", direct[0], "--", "/nothing")
    check("a command that is missing", done.returncode == 127, done.stderr)


def a_dirty_row_stops_the_rollback():
    set_balances([1, 2, 3, 4])
    run, xid, _ = paused()
    w.sql(direct[0], ADD.format(100))
    run.send_signal(signal.SIGTERM)
    ends("a dirty row", run, 122, f"treaty tx show {xid}", wait=True)
    balances_are("the newer branches are undone", [102, 2, 3, 4])


def an_unanswered_commit_is_unknown():
    run, xid, _ = paused("", "--finish-timeout=100ms", "--request-timeout=1s")
    w.tc.stop(signal.SIGKILL)
    ends("no answer to the commit", run, 123, f"global transaction {xid} is unknown")


CASES = (
    success_commits,
    failures_roll_back,
    refusals_are_reported,
    a_dirty_row_stops_the_rollback,
    an_unanswered_commit_is_unknown,
)
for case in select_cases(CASES, sys.argv[5:]):
    case()
