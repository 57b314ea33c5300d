#!/usr/bin/env python3
"""Business keys, search, filters and exports, as an operator uses them.

usage: find.py TREATYD TREATY [CASE…]

The oracle is the test's own list of what it began. on_store.py runs it on a database.
"""

import csv
import datetime
import http.client
import io
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import urlencode

sys.dont_write_bytecode = True
from fixture import World, check, select_cases, until  # noqa: E402

w = World(*sys.argv[1:3])
RISKY = [
    "=1+1",
    "+1",
    "-1",
    "@SUM(A1)",
    "004711",
    "1234567890123456789",
    "1e5",
    "3/4",
    "'quoted",
    "TRUE",
    "Mar-1",
    "＝1",
    "€5",
]
HARMLESS = ['say "hi", twice', "two\r\nlines", "订单-7", "market-1", "a; b;", "a=1"]
# A spreadsheet whose separator is not the comma splits these.
SPLIT = {
    "a;=1+1;b": "a;'=1+1;b",
    "a\r\n@A1": "a\r\n'@A1",
    "a\t+1\r-1": "a\t'+1\r'-1",
    'a; "=1"': 'a;\' "=1"',
    "a;'b": "a;''b",
    ";;=1": "';;'=1",
    "\t=1": "'\t'=1",
}


def same(what, got, expected):
    check(what, got == expected, got, expected)


def headers():
    return {"Authorization": "Bearer " + Path(w.data, "token").read_text().strip(), "Content-Type": "application/json"}


def connect():
    return http.client.HTTPConnection("127.0.0.1", w.http, timeout=90)


def request(connection, path, body=None):
    connection.request(
        "GET" if body is None else "POST",
        "/api/v1/" + path,
        None if body is None else json.dumps(body).encode(),
        headers(),
    )
    return connection.getresponse()


def begin(name, key=None, connection=None, **more):
    body = {"name": name, "business_key": key, "timeout_ms": 600000, **more}
    return json.load(request(connection or connect(), "transactions", body))["xid"]


def finish(xid):
    w.decide(xid, "commit")
    until("it is archived", lambda: w.api("transactions/" + xid)["name"] and w.api("transactions/" + xid)["finished"])
    return xid


def walk(path, **query):
    """The rows of all pages."""
    rows = []
    while True:
        page = w.api(path + "?" + urlencode(query))
        rows += page["transactions"]
        if page["next"] is None:
            return rows
        query["after"] = page["next"]


def listed(*argv):
    return w.good("tx", "list", "-q", *argv).split()


def keys_are_durable():
    plain = begin("checkout", "order-4711")
    w.api(f"transactions/{plain}/branches", {"mode": "TCC", "confirm": w.url + "/c", "cancel": w.url + "/c"})
    messages = [
        w.api(
            "messages",
            {
                "name": "mail",
                "business_key": "order-4711",
                "submit": False,
                "timeout_ms": 600000,
                "deliveries": [{"to": w.url + "/m"}],
            },
        )["xid"]
        for _ in range(2)
    ]
    w.stop(signal.SIGKILL)
    w.start()
    xids = [plain, *messages]
    same("a key is not unique, and survives kill -9", listed("--business-key", "ORDER-4711"), xids)
    check(
        "lists show it",
        "order-4711" in w.good("tx", "list")
        and "order-4711" in w.good("message", "list")
        and "order-4711" in w.good("tx", "show", plain),
    )
    for typed in (w.url + "/", w.url.upper(), f" {w.url}// "):
        same("a resource as typed: " + typed, listed("--resource", typed), xids)
    for xid in xids:
        finish(xid)
    same("the archive has the key", w.api("transactions/" + plain)["business_key"], "order-4711")
    same(
        "filters of the archive",
        listed(
            "--finished",
            "--status",
            "committed",
            "--mode",
            "tcc",
            "--kind",
            "Plain",
            "--name",
            "CHECKOUT",
            "--resource",
            w.url + "/",
        ),
        [plain],
    )
    w.decide(gone := begin("undone"), "rollback")
    until("a status in words", lambda: listed("--finished", "--status", "rolled back") == [gone])
    refused = w.treaty("tx", "list", "--status", "done")
    check("a wrong status lists the names", refused.returncode == 2 and "Committed" in refused.stderr, refused.stderr)
    same("a completed one by its digits", w.good("find", "-q", plain[-15:]).split(), [plain])
    same("a name", w.good("find", "-q", "CheckOut").split(), [plain])


def programs_compare_exactly():
    saga = {"name": "buy", "steps": [{"name": "a", "action": w.url + "/a", "compensation": w.url + "/a"}]}
    runs = [
        w.api("sagas", {"definition": saga, "business_key": key, "wait_ms": 30000})["xid"]
        for key in ("aB3", "Ab3", "aB3")
    ]
    check("a saga's key starts one run", runs[0] == runs[2] != runs[1], runs)
    same("its lookup is exact", [t["xid"] for t in walk("sagas", state="all", business_key="aB3")], runs[:1])
    same("a search is not", w.good("find", "-q", "ab3").split(), runs[1::-1])
    begin("Exact")
    matched = [
        w.api("batch?dry_run=1", {"action": "rollback", "reason": "r", "filter": {"name": name}})["matched"]
        for name in ("Exact", "exact")
    ]
    same("a batch is exact", matched, [1, 0])


def search_ranks():
    target = begin("plain")
    digits = target[-15:]  # fewer could also end an xid from before the restart
    keyed = [begin("k", "refund-" + digits) for _ in range(4)]
    parts = [begin("k", "x9" + digits), begin(f"job-{digits}-a"), begin("k", digits + "-b")]
    for xid in keyed[::2] + parts[:1]:
        finish(xid)
    expected = [(x, "business_key") for x in keyed[::-1]] + [(target, "number")] + [(x, "text") for x in parts[::-1]]
    for limit in (1, 2, 4, 5, 50):
        same(
            f"best first, each once, in pages of {limit}",
            [(t["xid"], t["matched"]) for t in walk("search", q=digits, limit=limit)],
            expected,
        )
    for text in (target, f" {target}\u00a0", target.split(":")[-1]):
        same("an xid", [(t["xid"], t["matched"]) for t in walk("search", q=text)], [(target, "xid")])
    check("a page that is not all says so", "more: add --after" in w.good("find", digits, "-n", 2))
    for i in range(30):
        w.decide(xid := begin("brief", f"brief-{i}"), "commit")
        same("one that has just ended", [t["xid"] for t in walk("search", q=f"brief-{i}")], [xid])

    oldest = min(t["ended_at"] for t in walk("transactions", state="finished", limit=1000))
    none = w.treaty("find", "order-0")
    same(
        "nothing",
        (none.returncode, none.stdout),
        (3, f"no transaction matches\nthe archive reaches back to {oldest}\n"),
    )
    check("an empty list", oldest in w.good("tx", "list", "--finished", "--text", "order-0"))


def times_select():
    xids = []
    for _ in range(4):
        xids.append(begin("timed"))
        time.sleep(0.01)
    finish(xids[0]), finish(xids[2])
    at = w.api("transactions/" + xids[2])["began_at"]
    zoned = datetime.datetime.fromisoformat(at.replace("Z", "+00:00")).astimezone(
        datetime.timezone(datetime.timedelta(hours=8))
    )
    for value in (at, zoned.isoformat()):
        for name, expected in (("since", xids[:1:-1]), ("until", xids[1::-1])):
            same(
                f"{name} {value}",
                [t["xid"] for t in walk("transactions", state="all", name="timed", limit=1, **{name: value})],
                expected,
            )
    timed = ("--finished", "--name", "timed")
    until("a duration counts back", lambda: listed(*timed, "--until", "300ms") == xids[2::-2])
    same("since a duration", listed(*timed, "--since", "1h"), xids[2::-2])
    same("until a duration", listed(*timed, "--until", "1h"), [])
    same("an age is still a duration", listed(*timed, "--min-age", "1h"), [])
    earlier = (zoned - datetime.timedelta(minutes=30)).strftime("%Y-%m-%d %H:%M")
    for zone, typed, expected in (
        ("CST-8", earlier, 2),
        ("UTC", earlier, 0),
        ("UTC", earlier + " +08:00", 2),
        ("UTC", "yesterday", 2),
    ):
        said = w.treaty("tx", "list", "-q", *timed, "--since", typed, TZ=zone)
        same(f"{typed} in {zone}", (said.returncode, len(said.stdout.split())), (0, expected))
    for typed in ("2026-02-30", "soon", "10", "14:30Z", "2026-03-01 x"):
        same("not a time: " + typed, w.treaty("tx", "list", "--since", typed).returncode, 2)


def audit_filters():
    token = w.api("tokens", {"label": "Night-Shift", "scopes": ["operate"]})["token"]
    Path(w.folder, "night").touch(0o600)
    Path(w.folder, "night").write_text(token)
    xid = w.hang("stuck")
    w.good("--token-file", w.folder + "/night", "tx", "give-up", xid, "-y", "-r", "=cmd()")
    check("a bare name", xid in w.good("audit", "--actor", "night-shift", "--action", "Give-Up", "--since", "1h"))
    oldest = w.api("audit?limit=1000")["audit"][-1]["at"]
    same("an empty result", w.good("audit", "--until", "1h"), f"no entries\nthe audit log reaches back to {oldest}\n")
    (row,) = read_csv(w.good("export", "audit", "--xid", xid))
    same(
        "its export",
        (row["actor"], row["reason"], "changes" in json.loads(row["change"])),
        ("token Night-Shift", "'=cmd()", True),
    )
    same("all of it", json.loads(w.good("export", "audit", "--json"))["audit"], w.api("audit?limit=1000")["audit"])


def read_csv(text):
    check("a byte order mark", text.startswith("\ufeff"))
    return list(csv.DictReader(io.StringIO(text[1:], newline=""), strict=True))


def cells_stay_text():
    finish(begin("earlier"))  # the archive must reach back beyond --since
    xids = [begin("cells", key) for key in RISKY + HARMLESS + list(SPLIT)]
    since = w.api("transactions/" + xids[0])["began_at"]
    file = Path(w.folder, "out.csv")
    w.good("export", "transactions", "--name", "cells", "--since", since, "-o", file)
    rows = read_csv(file.read_bytes().decode())[::-1]
    same(
        "cells",
        [(r["xid"], r["business_key"]) for r in rows],
        list(zip(xids, ["'" + key for key in RISKY] + HARMLESS + list(SPLIT.values()), strict=True)),
    )
    same("the end mark", [r["end_of_export"] for r in rows], ["complete"] + [""] * (len(xids) - 1))
    (row,) = read_csv(w.good("export", "transactions", "--name", "nobody"))
    check("an empty export has the reach", row["end_of_export"].startswith("complete since 2"), row)
    same("one xid", [r["xid"] for r in read_csv(w.good("export", "transactions", "--text", finish(xids[0])))], xids[:1])
    response = request(connect(), "export/transactions")
    check(
        "a browser saves it",
        response.headers["Content-Disposition"].startswith('attachment; filename="treaty-transactions-'),
        response.headers,
    )
    response.read()
    refused = w.treaty("export", "transactions", "--finished", "--hung", "-o", file)
    check("a refusal leaves the old file", refused.returncode == 2 and "cells" in file.read_text(), refused.stderr)


def stalled_export():
    """It has begun, and cannot go on before it is read."""
    connection = connect()
    connection.sock = socket.socket()
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    connection.sock.connect(("127.0.0.1", w.http))
    response = request(connection, "export/transactions?format=json&text=bulk")
    return response, response.read(100000)


def exports_stream():
    connection, long = connect(), "bulk" + "x" * 1000
    xids = [begin(long, long, connection, application=long) for _ in range(3000)]

    def commit(some):
        for xid in some:
            request(connection, f"transactions/{xid}/commit", {}).read()

    commit(xids[::5])
    same(
        "an xid is not the end of a longer one",
        [r["xid"] for r in read_csv(w.good("export", "transactions", "--text", xids[200]))],
        [xids[200]],
    )
    response, first = stalled_export()
    commit(xids[1::5])
    document = json.loads(first + response.read())
    rows = document["transactions"]
    check("each row comes once, although some complete meanwhile", [t["xid"] for t in rows] == xids[::-1], len(rows))
    same("the end", (document["count"], document["complete"]), (len(xids), True))
    check("the last rows were not read in advance", rows[-2]["finished"])

    piped = subprocess.Popen(
        [w.program, "export", "transactions"], env=w.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    piped.stdout.read(1000)
    response, first = stalled_export()
    same("treatyd stops with exports under way", w.stop(), 0)
    try:
        response.read()
        check("a truncated transfer fails", False)
    except http.client.IncompleteRead, ConnectionError:
        pass
    error = piped.communicate()[1].decode()
    check("the command says so", piped.returncode == 1 and "incomplete" in error, error)


def a_hidden_truncation_is_noticed():
    """A proxy that speaks HTTP/1.0 ends a truncated response like any other."""

    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(
                b'{"transactions":[\n{"xid":"a:1:2"}' if "json" in self.path else b'xid,end_of_export\r\n"a:1:2",'
            )

        def log_message(self, *args):
            pass

    proxy = HTTPServer(("127.0.0.1", 0), Proxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    for name in ("cut.csv", "cut.json"):
        said = w.treaty(
            "export",
            "transactions",
            "-o",
            os.path.join(w.folder, name),
            TREATY_COORDINATOR_URL=f"http://127.0.0.1:{proxy.server_port}",
        )
        same(name, (said.returncode, list(Path(w.folder).glob("cut*"))), (1, []))


w.start()
same("a new store", w.good("tx", "list", "--finished"), "no completed transactions\nthe archive is empty\n")
CASES = (
    keys_are_durable,
    programs_compare_exactly,
    search_ranks,
    times_select,
    audit_filters,
    cells_stay_text,
    exports_stream,
    a_hidden_truncation_is_noticed,
)
for case in select_cases(CASES, sys.argv[3:]):
    case()
w.stop()
shutil.rmtree(w.folder)
