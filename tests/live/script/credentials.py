#!/usr/bin/env python3
"""No output shows the password in a resource's name.

usage: credentials.py TREATYD TREATY

Plants a password in names of each form, takes transactions on them through every
state, and searches the API, the event stream, the CLI, the log, metrics, traces,
webhooks and the store's dump for it.
"""

import json
import os
import shutil
import sys
import threading
import urllib.request
from urllib.parse import quote

sys.dont_write_bytecode = True
from fixture import Receiver, World, check, free_port, opener, until  # noqa: E402
from seata_peer import RETRYABLE, ROLLED_BACK, UNRETRYABLE, Peer  # noqa: E402

PART = "Zq7x"
PASSWORD = f'{PART}@{PART}/{PART}:{PART}?"{PART}'
FORMS = [
    "shop:%s@tcp(db:3306)/shop",
    "postgresql://shop:%s@db:5432/shop",
    "jdbc:mysql://db/shop?password=%s&ssl=true",
    "host=db password=%s dbname=shop",
    "cut:%s",
]
names = [form % PASSWORD for form in FORMS]
shown = ["seata:" + form % "***" for form in FORMS]

w, receiver, port = World(*sys.argv[1:]), Receiver(), free_port()
url = "http://127.0.0.1:%d" % receiver.port
with open(os.open(w.folder + "/secret", os.O_WRONLY | os.O_CREAT, 0o600), "wb") as secret:
    secret.write(b"0123456789abcdef0123456789abcdef")
w.start(
    f"--webhook-secret-file={w.folder}/secret",
    f"--seata-listen=tcp://127.0.0.1:{port}",
    "--log-level=debug",
    "--late-after=1s",
    f"--otlp-url={url}/traces",
    "--otlp-begin-traces=yes",
    f"--webhook-url={url}/hook",
)
outputs, answers, asked = {}, {}, set()


def get(path):
    with open(w.data + "/token", encoding="ascii") as token:
        headers = {"Authorization": "Bearer " + token.read().strip()}
    return opener.open(urllib.request.Request(f"http://127.0.0.1:{w.http}{path}", None, headers), timeout=90)


def note(what, text):
    outputs[what] = outputs.get(what, "") + text


def follow(stream):
    for line in stream:
        note("events", line.decode())


def undo(xid, branch, resource):
    asked.add(resource)
    return answers[xid]


def transaction(answer):
    xid = peer.begin()
    answers[xid] = answer
    for name in names:
        peer.register(xid, name, "acc:%d" % len(answers))
    w.api(f"transactions/{xid}/rollback", {"wait_ms": 0})
    return xid


def look(*xids):
    for path in [
        "agents",
        "locks",
        "waits",
        "audit",
        "transactions",
        "transactions?state=finished",
        *("transactions/" + xid for xid in xids),
    ]:
        note("API", json.dumps(w.api(path)))
    for command in [
        ("agent", "list"),
        ("agent", "show", "shop"),
        ("lock", "list"),
        ("status",),
        ("audit",),
        *(("tx", "show", xid) for xid in xids),
    ]:
        done = w.treaty(*command)
        note("CLI", done.stdout + done.stderr)
    note("metrics", get("/metrics").read().decode())


def matches(path, member, resource):
    return len(w.api(f"{path}resource={quote(resource, safe='')}")[member])


threading.Thread(target=follow, args=(get("/api/v1/events"),), daemon=True).start()
other = Peer(port, "billing", ["invoices"], undo)
peer = Peer(port, "shop", names, undo)
done = transaction(ROLLED_BACK)
until("it is rolled back", lambda: w.api("transactions/" + done)["finished"])
check("phase two names resources in full", asked == set(names), asked)
hung, forced = transaction(UNRETRYABLE), transaction(UNRETRYABLE)
failing = transaction("no such resource: " + names[0])
until("they hang", lambda: all(w.api("transactions/" + x)["hung"] for x in (hung, forced)))
until("it fails", lambda: "no such" in (w.api("transactions/" + failing)["last_error"] or ""))

agents = {a["application"]: a for a in w.api("agents")["agents"]}
check("the names", sorted(agents["shop"]["resources"]) == sorted(shown), agents)
check("the client's version", agents["shop"]["version"] == "Seata 2.6.0", agents)
check(
    "a branch has its own application's address",
    {b["address"] for b in w.api("transactions/" + hung)["branches"]} == {peer.address},
)

for action in (("retry", hung, "--dry-run"), ("give-up", forced, "--dry-run"), ("give-up", forced, "--yes")):
    note("CLI", w.good("tx", *action, "--reason", "see seata:" + names[0]))
look(done, hung, forced, failing)
until("both are archived", lambda: matches("transactions?state=finished&", "transactions", shown[0]) == 2)
for form in FORMS:
    for password in ("***", PASSWORD, "wrong"):
        name = "seata:" + form % password
        check(
            "filters ignore the password",
            (
                matches("transactions?state=unfinished&", "transactions", name),
                matches("transactions?state=finished&", "transactions", name),
                matches("locks?", "locks", name),
            )
            == (2, 2, 4),  # a lock for each row, and one for its table
            name,
        )
for part, want in (("***", 2), (PASSWORD, 2), ("other", 0)):
    batch = {"action": "retry", "filter": {"resource": "seata:cut:" + part}, "reason": "r"}
    check("a batch acts only on the resource that it names", w.api("batch?dry_run=1", batch)["matched"] == want, part)
check("agent show takes the name as shown", "shop" in w.good("agent", "show", shown[0]))

answers[failing] = RETRYABLE
peer.close()
until("a resource has no client", lambda: w.api("agents")["missing"])
look(hung, failing)
for what, text in (("/hook", "transaction.hung"), ("/hook", "resource.late"), ("/traces", "treaty.resource")):
    until(
        text,
        lambda what=what, text=text: any(path == what and text.encode() in body for path, _, body in receiver.taken()),
    )
check("treatyd stops", w.stop() == 0)
for path, headers, body in receiver.taken():
    note(path, str(headers) + body.decode())
note("dump", w.good("store", "dump", "--data-dir", w.data))
with open(w.folder + "/log", encoding="utf-8") as f:
    note("log", f.read())

for what, text in outputs.items():
    at = text.find(PART)
    check(what + " hides the password", at < 0, text[max(at - 200, 0) : at + 100])
    check(what + " names the resource", what in ("events", "metrics") or "***" in text)
shutil.rmtree(w.folder)
