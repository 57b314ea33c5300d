#!/usr/bin/env python3
"""treaty tx show and tx resolve on the dirty rows of Seata's clients.

usage: seata_repair.py SOURCE TREATYD TREATY [CASE…]

The undo records have the form that the Java and Go clients write; ../repair/real_clients.py
has the Java client write them. Like the Java client, the one here refuses to roll back
while its record exists.
"""

import atexit
import gzip
import json
import os
import shlex
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
from fixture import World, check, free_port, select_cases, until  # noqa: E402
from seata_database import Database  # noqa: E402
from seata_peer import ROLLED_BACK, UNRETRYABLE, Peer  # noqa: E402

RESOURCE, REFUSED, SAGA_ROLLED_BACK = "jdbc:test://db/shop", 5, 11
w, port = World(*sys.argv[2:4]), free_port()
os.chmod(w.folder, 0o711)  # the servers run as users of their own
servers = subprocess.Popen(
    [sys.argv[1] + "/scripts/servers", "run", w.folder + "/servers", str(os.getpid()), "postgresql", "mariadb"],
    stdout=subprocess.PIPE,
    text=True,
)
atexit.register(lambda: (servers.terminate(), servers.wait(60), shutil.rmtree(w.folder, ignore_errors=True)))
dsns = [servers.stdout.readline().split()[1] for _ in range(2)]
check("the servers are up", servers.stdout.readline() == "ready\n")
w.start(f"--seata-listen=tcp://127.0.0.1:{port}")
always_done = set()


def undo(xid, branch, _):
    left = xid not in always_done and db.sql(f"SELECT 1 FROM undo_log WHERE branch_id = {branch}")
    return UNRETRYABLE if left else ROLLED_BACK


def document(items, go):
    def array(values):
        return (values or None) if go else ["java.util.ArrayList", values]

    def image(rows):
        return {
            "rows": array(
                [
                    {
                        "fields": array(
                            [
                                {"name": name, "keyType": "PRIMARY_KEY" if name == "id" else "NULL", "value": value}
                                for name, value in row.items()
                            ]
                        )
                    }
                    for row in rows
                ]
            )
        }

    return json.dumps(
        {
            "sqlUndoLogs": array(
                [
                    {"sqlType": kind, "tableName": "acc", "beforeImage": image(before), "afterImage": image(after)}
                    for kind, before, after in items
                ]
            )
        }
    ).encode()


def add_branch(xid, items, context=None):
    if not context or (context == GO and db.kind != "mysql"):  # seata-go's AT is for MySQL
        context = JAVA
    branch = peer.register(xid, RESOURCE, "acc:" + xid.rsplit(":", 1)[1])
    info = document(items, "Key=" in context)
    info = gzip.compress(info) if "GZIP" in context else info
    blob = ("x'%s'" if db.kind == "mysql" else "'\\x%s'") % info.hex()
    db.sql(f"INSERT INTO undo_log VALUES (0, {branch}, '{xid}', '{context}', {blob}, 0, now(), now())")
    return branch


def set_rows(values):
    db.sql("DELETE FROM acc; INSERT INTO acc (id, money, note) VALUES " + values)


def rows():
    return db.sql("SELECT id, money, note FROM acc ORDER BY id").replace("\t", " ").split("\n")


def hang(items, *context, now="(1, 77, 'new'), (3, 3, 'c')"):
    set_rows(now)
    xid = peer.begin()
    branch = add_branch(xid, items, *context)
    w.api(f"transactions/{xid}/rollback", {})
    until("it hangs", lambda: w.api("transactions/" + xid)["hung"])
    return xid, branch


def resolve(xid, branch, *options):
    return w.treaty("tx", "resolve", xid, branch, *options, "--reason", "checked", "--yes")


def repaired(tx, want, *options):
    done = resolve(*tx, "--undo", db.dsn, *options)
    check("it is repaired", done.returncode == 0 and rows() == want, options, done, rows())
    until("it completes", lambda: w.api("transactions/" + tx[0])["status"] == "Rollbacked")


def refused(tx, why, *options):
    before = rows(), db.sql("SELECT count(*) FROM undo_log")
    done = resolve(*tx, *options)
    check("it is refused: " + why, done.returncode == REFUSED and why in done.stderr, done)
    check("nothing has changed", (rows(), db.sql("SELECT count(*) FROM undo_log")) == before)


def values_file(row):
    with open(w.folder + "/values", "w", encoding="ascii") as f:
        json.dump(
            {"rows": [{"table": ("shop" if db.kind == "mysql" else "public") + ".acc", "key": {"id": "1"}, **row}]}, f
        )
    return "--values", w.folder + "/values"


def update(before, after):
    return "UPDATE", [{"id": 1, **before}], [{"id": 1, **after}]


# Each UPDATE has only its own columns. The branch took 60, and row 1 now has 77.
CHECKOUT = [
    update({"money": 100}, {"money": 40}),
    update({"note": "old"}, {"note": "new"}),
    ("DELETE", [{"id": 2, "money": 2, "note": "b", "at": None, "flag": None}], []),
    ("INSERT", [], [{"id": 3, "money": 3, "note": "c", "at": None, "flag": None}]),
]
JAVA, GO = "serializer=jackson&compressorType=NONE", "serializerKey=json&compressorTypeKey=zip"


def test_each_resolution():
    repaired(hang(CHECKOUT), ["1 100 old", "2 2 b"], "--use-undo")
    repaired(hang(CHECKOUT, GO), ["1 137 old", "2 2 b"], "--give-back")
    repaired(hang(CHECKOUT, "serializer=jackson&compressorType=GZIP"), ["1 77 new", "2 2 b"], "--keep-current")
    tx = hang(CHECKOUT)
    for values in ({"money": "9,940"}, {"note": "x" * 10}, {"at": "2023-02-30 00:00:00"}):
        refused(tx, "as typed", "--undo", db.dsn, *values_file({"choice": "values", "values": values}))
    repaired(tx, ["1 5 new", "2 2 b"], *values_file({"choice": "values", "values": {"money": "5"}}))
    check("the audit log names it", "resolved in the database with --values: checked" in w.good("audit"))


def test_only_rows_that_are_still_as_shown():
    xid, branch = tx = hang(CHECKOUT)
    shown = w.good("tx", "show", xid)
    check("tx show says what helps", "has dirty rows" in shown and "--undo DSN" in shown, shown)
    refused(tx, "add --undo DSN", "--use-undo")
    try:
        w.api(f"transactions/{xid}/branches/{branch}/resolve", {"resolution": "use_undo", "reason": "r"})
        problem = "accepted"
    except SystemExit as e:  # how w.api() reports a refusal
        problem = str(e)
    check("the API refuses", "--undo DSN" in problem, problem)
    shown = w.good("tx", "show", xid, "--undo", db.dsn)
    check("before, after, now", ["100", "40", "77", "137"] in [line.split()[-4:] for line in shown.splitlines()], shown)
    words = shlex.split(next(line for line in shown.splitlines() if "--give-back" in line))
    seen = "--seen", words[words.index("--seen") + 1]
    check("a dry run", resolve(*tx, "--undo", db.dsn, "--use-undo", "--dry-run").returncode == 0)
    check("it writes nothing", rows() == ["1 77 new", "3 3 c"])
    db.sql("UPDATE acc SET money = 78 WHERE id = 1")
    refused(tx, "changed since", "--undo", db.dsn, "--give-back", *seen)

    # The row changes while the question waits for its answer.
    ours, theirs = os.openpty()
    asking = subprocess.Popen(
        [w.program, "tx", "resolve", xid, str(branch), "--use-undo", "--undo", db.dsn, "-r", "r"],
        stdin=theirs,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=w.environment(),
    )
    next(line for line in asking.stdout if " 78 " in line)
    db.sql("UPDATE acc SET money = 77 WHERE id = 1")
    os.write(ours, b"yes\n")
    check("it notices", "changed since" in asking.communicate(timeout=90)[1] and rows()[0] == "1 77 new")
    repaired(tx, ["1 137 old", "2 2 b"], "--give-back", *seen)


def test_rows_beyond_the_first_hundred_are_compared_too():
    ids = range(1, 103)
    tx = hang(
        [("UPDATE", *([{"id": i, "money": money} for i in ids] for money in (100, 40)))],
        now=", ".join(f"({i}, 77, 'n')" for i in ids),
    )
    seen = json.loads(w.good("--json", "tx", "show", tx[0], "--undo", db.dsn))["undo"][0]["seen"]
    db.sql("UPDATE acc SET money = 78 WHERE id = 102")
    refused(tx, "changed since", "--undo", db.dsn, "--use-undo", "--seen", seen)
    repaired(tx, [f"{i} 100 n" for i in ids], "--use-undo")


def test_nothing_is_guessed():
    dsn = "--undo", db.dsn
    refused(hang(CHECKOUT, "serializer=kryo"), "serializer kryo", *dsn, "--use-undo")
    refused(hang(CHECKOUT, "serializer=jackson&compressorType=SEVENZ"), "SEVENZ", *dsn, "--use-undo")
    tx = hang(CHECKOUT[:1], now="(9, 9, 'i')")  # the record does not have the row's note
    refused(tx, "lacks values", *dsn, "--use-undo")
    repaired(tx, ["9 9 i"], "--keep-current")
    tx = hang([update({"money": 100, "note": ["x.Odd", "a"]}, {"money": 40, "note": ["x.Odd", "b"]})])
    refused(tx, "acc.note", *dsn, "--keep-current")
    repaired(tx, ["1 77 new", "3 3 c"], *values_file({"choice": "keep"}))

    # 2024-01-02 03:04:05 in Shanghai, and a day later.
    times = [{"money": 100 - 60 * n, "at": ["java.sql.Timestamp", 1704135845000 + n * 86400000]} for n in (0, 1)]
    tx = hang([update(*times)])
    db.sql("UPDATE acc SET at = '2024-01-03 03:04:05'")
    refused(tx, "--time-zone", *dsn, "--use-undo")
    refused(tx, "wrong time zone", *dsn, "--use-undo", "--time-zone", "UTC")
    check("an unknown zone", resolve(*tx, *dsn, "--use-undo", "--time-zone", "Mars").returncode == 2)
    repaired(tx, ["1 100 new", "3 3 c"], "--use-undo", "--time-zone", "+08:00")
    check("the time", db.sql("SELECT at FROM acc WHERE id = 1") == "2024-01-02 03:04:05")
    if db.kind == "mysql":
        tx = hang([update({"money": 100, "flag": True}, {"money": 40, "flag": None})])
        refused(tx, "--accept-lossy", *dsn, "--use-undo")
        repaired(tx, ["1 100 new", "3 3 c"], "--use-undo", "--accept-lossy")


def test_records_left_behind_are_applied_newest_first():
    set_rows("(1, 77, 'new')")
    xid = peer.begin()
    older = add_branch(xid, [update({"money": 100}, {"money": 70})], GO)
    newer = add_branch(xid, [update({"money": 70}, {"money": 40})], GO)
    refused((xid, newer), "only a failed rollback", "--undo", db.dsn, "--use-undo")
    always_done.add(xid)  # as seata-go answers
    w.api(f"transactions/{xid}/rollback", {})
    until("it completes", lambda: w.api("transactions/" + xid)["finished"])
    check("tx show tells", "never applied" in w.good("tx", "show", xid, "--undo", db.dsn))
    refused((xid, older), f"newer branch {newer}", "--undo", db.dsn, "--give-back")
    repaired((xid, newer), ["1 107 new"], "--give-back")
    repaired((xid, older), ["1 137 new"], "--give-back")
    refused((xid, older), "no undo record", "--undo", db.dsn, "--give-back")

    xid = peer.begin()
    branch = add_branch(xid, [update({"money": 100}, {"money": 137})])
    w.api(f"transactions/{xid}/commit", {})
    check(
        "a committed branch is never undone",
        resolve(xid, branch, "--undo", db.dsn, "--use-undo").returncode != 0 and rows() == ["1 137 new"],
    )


def test_a_compensated_saga_is_not_undone_again():
    xid = peer.begin("$Saga_checkout")
    branch = add_branch(xid, [update({"money": 100}, {"money": 40})])
    set_rows("(1, 130, 'new')")  # compensated to 100, and 30 came in since
    peer.report_saga(xid, SAGA_ROLLED_BACK)
    until(
        "it is archived", lambda: w.api("transactions/" + xid)["finished"] and w.api("transactions/" + xid)["branches"]
    )
    shown = w.good("tx", "show", xid, "--undo", db.dsn)
    check("tx show suggests no repair", "Rollbacked" in shown and "tx resolve" not in shown, shown)
    refused((xid, branch), "belongs to a saga", "--undo", db.dsn, "--give-back")


CASES = (
    test_each_resolution,
    test_only_rows_that_are_still_as_shown,
    test_nothing_is_guessed,
    test_records_left_behind_are_applied_newest_first,
    test_a_compensated_saga_is_not_undone_again,
    test_rows_beyond_the_first_hundred_are_compared_too,
)
chosen = select_cases(CASES, sys.argv[4:])
peer = Peer(port, "shop", [RESOURCE], undo)
for server in dsns:
    db = Database(server, "shop")
    db.sql(
        "CREATE TABLE acc (id int PRIMARY KEY, money int, note varchar(9), at %s, flag %s)"
        % (("datetime", "tinyint(1)") if db.kind == "mysql" else ("timestamp", "boolean"))
    )
    for case in chosen:
        case()
