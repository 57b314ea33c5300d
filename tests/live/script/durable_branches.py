#!/usr/bin/env python3
"""A branch is on disk after its local commit, or it is refused.

usage: durable_branches.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]
"""

import sys

from fixture import check, check_equal, select_cases, until
from proxy_world import KINDS, ProxyWorld
from variant import native_library

w = ProxyWorld(*sys.argv[1:5])
PG, MY = (w.dsn[kind] for kind in KINDS)
ACCOUNT = "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 100)"
DEBIT = "UPDATE account SET balance = balance - 1 WHERE id = 1"
# The row's own WAL record is before the first position. Nothing else flushes it in time.
FLUSH = """
SET synchronous_commit = off;
{before};
SELECT pg_current_wal_insert_lsn() AS written \\gset
{work};
SELECT pg_current_wal_flush_lsn() > :'written', current_setting('synchronous_commit')
"""


def check_flushed(dsn: str, before: str, work: str) -> None:
    for _ in range(5):
        xid = w.begin()
        said = w.sql(dsn, FLUSH.format(before=before, work=work).replace("XID", xid))
        check_equal(f"{work}: flushed, and the session's setting", said.splitlines()[-1], "t|off")
        w.finish(xid, "commit")


def postgresql_flushes_a_branch() -> None:
    w.sql(PG, ACCOUNT + "; ALTER SYSTEM SET wal_writer_delay = '10s'; SELECT pg_reload_conf()")
    proxy = w.proxy(databases=[PG])
    for work in DEBIT, f"BEGIN; {DEBIT}; COMMIT":
        check_flushed(proxy.dsn["postgresql"], "SET treaty_xid = 'XID'", work)
    proxy.stop()
    for options in ("--no-native",), ("--native-library", native_library(sys.argv[3])):
        w.tc.good("at", "install", PG, *options)
        proxy = w.proxy(databases=[PG])
        check_flushed(proxy.dsn["postgresql"], "SET treaty_xid = 'XID'", DEBIT)
        # As a package does, but without the registration. The agent then releases the row.
        sealed = f"BEGIN; SELECT treaty_at.join('XID', seal => true); {DEBIT}; SELECT treaty_at.seal('XID'); COMMIT"
        said = w.sql(PG, FLUSH.format(before="SELECT", work=sealed).replace("XID", xid := w.begin()))
        check_equal(f"a seal with {options[0]}", said.splitlines()[-1], "t|off")
        w.finish(xid, "rollback")
        until("the row is free", lambda: w.sql(PG, "SELECT count(*) FROM treaty_at.change") == "0")
        proxy.stop()


def mysql_refuses_new_branches_under_weak_settings() -> None:
    def debit(dsn: str) -> str:
        """Returns the error of a branch that is then rolled back."""
        xid = w.begin()
        error = w.attempt(dsn, f"SET treaty_xid = '{xid}'; {DEBIT}").stderr
        w.finish(xid, "rollback")
        return error

    w.sql(MY, ACCOUNT + "; CREATE TABLE note (id int PRIMARY KEY); INSERT INTO account VALUES (2, 100)")
    dsn, earlier = w.proxy(databases=[MY]).dsn["mysql"], w.begin()
    w.sql(dsn, f"SET treaty_xid = '{earlier}'; DELETE FROM account WHERE id = 2")
    w.sql(MY, "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
    until("a running proxy notices", lambda: debit(dsn))
    for each in dsn, w.proxy(databases=[MY]).dsn["mysql"]:
        error = debit(each)
        check("both remedies", "innodb_flush_log_at_trx_commit = 1" in error and "weak_durability" in error, error)
    w.finish(earlier, "rollback")
    w.sql(dsn, "SET treaty_xid = ''; INSERT INTO note VALUES (1)")
    check_equal("the balances", w.sql(MY, "SELECT balance FROM account").split(), ["100", "100"])
    check_equal("an accepted loss", debit(w.proxy("--weak-durability=yes", databases=[MY]).dsn["mysql"]), "")
    w.sql(MY, "SET GLOBAL innodb_flush_log_at_trx_commit = 1")
    check_equal("right after the correction", debit(dsn), "")


for case in select_cases([postgresql_flushes_a_branch, mysql_refuses_new_branches_under_weak_settings], sys.argv[5:]):
    print(case.__name__, flush=True)
    case()
