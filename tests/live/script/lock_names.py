"""Errors, lists and filters name a locked row by its own key, whatever its lock key is.

usage: lock_names.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]

The word --record writes the fixture: the store of a treatyd that was killed while it held such locks.
"""

import shutil
import signal
import sys
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlencode, urlsplit

sys.dont_write_bytecode = True
from fixture import check, check_equal, output, select_cases, until  # noqa: E402
from proxy_world import ProxyWorld, with_port  # noqa: E402

FIXTURE = Path(__file__).parents[2] / "fakes/store_key_labels_killed.tar.xz"
w = ProxyWorld(*sys.argv[1:5])
direct = {kind: urlsplit(dsn)._replace(path="names").geturl() for kind, dsn in w.dsn.items()}
ROWS = "INSERT INTO account VALUES ('ann', 'Ann@shop.test', 100), ('Bob O''Neil', 'bob@shop.test', 100)"
w.sql(w.dsn["mysql"], "CREATE DATABASE names COLLATE utf8mb4_unicode_ci")
w.sql(w.dsn["postgresql"], "CREATE DATABASE names")
for dsn in direct.values():
    w.sql(dsn, f"CREATE TABLE account (name varchar(40) PRIMARY KEY, mail varchar(40) UNIQUE, balance int); {ROWS}")
w.sql(
    direct["mysql"],
    "CREATE TABLE tier (name enum('basic', 'gold') PRIMARY KEY, n int); INSERT INTO tier VALUES ('gold', 0)",
)
w.install_capture(direct["postgresql"])
proxy = w.proxy("--lock-wait=3s", databases=list(direct.values()))
until("the proxy is ready", lambda: proxy.get("/readyz")[0] == 200)
DEBIT = "UPDATE account SET balance = balance - 30 WHERE name = 'ann'"


def attempt(xid, text, kind="mysql"):
    return w.attempt(with_port(direct[kind], proxy.ports[kind]), f"SET treaty_xid = '{xid}';\n{text}")


def hold(text, kind="mysql"):
    xid = w.begin()
    done = attempt(xid, text, kind)
    check(text, done.returncode == 0, done.stderr)
    return xid


def keys(**query):
    return sorted(lock["key"] for lock in w.tc.api("locks?" + urlencode(query))["locks"])


def branch_of(xid):
    return w.tc.api("transactions/" + xid)["branches"][0]


def a_filter_finds_a_row_as_people_type_it():
    xid = hold("UPDATE account SET balance = 0 WHERE name IN ('ANN', 'bob o''neil')")
    ann, bob = "names.account('ann')", "names.account('Bob O\\'Neil')"
    check_equal("the list", keys(), [bob, ann])
    check_equal("the branch", sorted(branch_of(xid)["lock_keys"]), [bob, ann])
    for typed, found in {"ann": ann, " Ann ": ann, ann: ann, "o'neil": bob, "BobO": bob, bob: bob}.items():
        check_equal(f"the filter {typed!r}", keys(key=typed), [found])
    check("the command", ann in w.tc.good("lock", "list", "--key", "ann"))
    lock = w.tc.api("locks")["locks"][0]
    for typed in lock["resource"], lock["database"], f" {lock['database']} ":
        check_equal(f"the resource {typed!r}", keys(resource=typed), [bob, ann])
    check_equal("another resource", keys(resource="other"), [])
    w.finish(xid, "rollback")


def other_kinds_of_locks_have_their_own_values():
    for text, expected in {
        "UPDATE tier SET n = 1": {"names.tier('gold')"},
        "UPDATE account SET mail = 'New@shop.test' WHERE name = 'ann'": {
            "names.account('ann')",
            "names.account(mail = 'Ann@shop.test')",
            "names.account(mail = 'New@shop.test')",
        },
    }.items():
        xid = hold(text)
        check_equal(text, set(keys()), expected)
        w.finish(xid, "rollback")
    xid = hold("BEGIN; SELECT * FROM account WHERE name = 'ANN' FOR UPDATE; COMMIT")
    check_equal("a kept lock", keys(key="'ann'"), keys())
    check_equal("its keys", len(keys()), 2)
    w.finish(xid, "rollback")


def a_waiter_is_shown_on_its_row():
    for kind, text, row in (
        ("mysql", DEBIT, "names.account('ann')"),
        ("mysql", "SELECT balance FROM account WHERE name = 'ANN'", "names.account('ann')"),
        ("postgresql", DEBIT, "public.account('ann')"),
    ):
        holder, waiter = hold(DEBIT, kind), hold("UPDATE tier SET n = 1")
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(attempt, waiter, text, kind)
            until("the wait", lambda row=row: [edge["key"] for edge in w.tc.api("waits")["edges"]] == [row])
            until("its lock", lambda row=row: keys(waited_for="true") == [row])
            until("its blocker", lambda row=row: [b["key"] for b in w.tc.api("blockers")["blockers"]] == [row])
            check("no table of Treaty's is shown", "treaty_at" not in w.tc.good("lock", "list"))
            error = waiting.result().stderr
        check("the error names the row", row in error or "the row is account(ann)" in error, error)
        w.finish(waiter, "rollback")
        said = f"global lock not granted: {row}"
        until("so does the history", lambda said=said, xid=waiter: said in w.tc.good("tx", "show", xid))
        w.finish(holder, "rollback")


def a_lock_is_released_by_the_key_that_is_shown():
    xid = hold("UPDATE account SET balance = 0")
    w.sql(direct["mysql"], "UPDATE account SET balance = 7")
    w.tc.decide(xid, "rollback")
    until("it hangs", lambda: w.tc.status(xid) == "RollbackFailed")
    ann, bob = "names.account('ann')", "names.account('Bob O\\'Neil')"
    for _ in "once", "and again":
        w.tc.good("lock", "release", xid, branch_of(xid)["id"], ann, "--reason", "test", "--yes")
    w.tc.stop()
    w.tc.start()
    check_equal("the locks after a restart", (keys(), branch_of(xid)["released"]), ([bob], [ann]))
    w.tc.good("tx", "resolve", xid, branch_of(xid)["id"], "--keep-current", "--reason", "test", "--yes")
    until("it has ended", lambda: not keys())


def a_stored_label_opens():
    data = Path(w.tc.data)
    if "--record" in sys.argv:
        hold("UPDATE account SET mail = 'New@shop.test' WHERE name = 'ann'")
    proxy.stop()
    w.tc.stop(signal.SIGKILL)
    if "--record" in sys.argv:
        with tarfile.open(FIXTURE, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
            for path in sorted(data.glob("treaty.db*")):
                tar.add(path, path.name)
    shutil.rmtree(data)
    data.mkdir(0o700)
    output("tar", "--no-same-owner", "-xf", FIXTURE, "-C", data)
    w.tc.start()
    check_equal(
        "the locks",
        keys(),
        ["names.account('ann')", "names.account(mail = 'Ann@shop.test')", "names.account(mail = 'New@shop.test')"],
    )


CASES = [
    a_filter_finds_a_row_as_people_type_it,
    other_kinds_of_locks_have_their_own_values,
    a_waiter_is_shown_on_its_row,
    a_lock_is_released_by_the_key_that_is_shown,
    a_stored_label_opens,
]
for case in select_cases(CASES, [word for word in sys.argv[5:] if word != "--record"]):
    case()
    print("ok", case.__name__)
