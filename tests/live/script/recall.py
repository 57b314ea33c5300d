#!/usr/bin/env python3
"""Outcomes and keys outlive their tombstones, kill -9 and `treaty store copy`.

usage: recall.py SOURCE TREATYD TREATY

One store moves from a file to PostgreSQL, to MariaDB and back to a file. On each,
treatyd has three tombstones, takes new keyed requests, is killed, and must answer
every request so far as it did the first time.
"""

import atexit
import json
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import urllib.error
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import World, check, opener, until  # noqa: E402

source, treatyd, treaty = sys.argv[1:]
w = World(treatyd, treaty)
servers = subprocess.Popen(
    [
        os.path.join(source, "scripts/servers"),
        "run",
        os.path.join(w.folder, "servers"),
        str(os.getpid()),
        "postgresql",
        "mariadb",
    ],
    stdout=subprocess.PIPE,
    text=True,
)
atexit.register(lambda: (servers.terminate(), servers.wait(60), shutil.rmtree(w.folder, ignore_errors=True)))
os.chmod(w.folder, 0o711)  # the servers run as users of their own
password = Path(w.folder, "password")
password.touch(0o600)
password.write_text("treaty\n")
done = []  # path, body, key, xid


def post(path, body, key=None):
    headers = {
        "Content-Type": "application/json",
        "Authorization": "Bearer " + Path(w.data, "token").read_text().strip(),
    }
    if key:
        headers["Idempotency-Key"] = key
    request = urllib.request.Request(f"http://127.0.0.1:{w.http}/api/v1/{path}", json.dumps(body).encode(), headers)
    try:
        with opener.open(request, timeout=90) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def start(store, *more):
    if "://" in store:
        more += ("--store", store, "--store-password-file", str(password), "--lease", "2s")
    w.start("--tombstones-max", "3", "--log-level", "warn", *more)
    until("it leads", lambda: post("transactions", {"name": "ready"})[0] == 201)


def pay(name):
    """A transaction, a message and a saga, each sent twice at once."""
    step = {"name": "charge", "action": w.url + "/charge"}
    for path, body, key in (
        ("transactions", {"name": "pay"}, name),
        ("messages", {"name": "paid", "submit": True, "deliveries": [{"to": w.url + "/paid"}]}, name),
        ("sagas", {"definition": {"name": "order", "steps": [step]}, "business_key": name}, None),
    ):
        with ThreadPoolExecutor(2) as pool:
            both = list(pool.map(post, [path] * 2, [body] * 2, [key] * 2))
        xids = {answer.get("xid") for _, answer in both}
        check("one key begins once", len(xids) == 1 and None not in xids, both)
        xid = xids.pop()
        check("a new key is new", xid not in [d[3] for d in done], both)
        if path == "transactions":
            w.decide(xid, "commit")
        until("it is committed", lambda x=xid: w.status(x) == "Committed")
        done.append((path, body, key, xid))


def repeat_all():
    for path, body, key, xid in done:
        status, answer = post(path, body, key)
        check(
            "a repeat meets the first",
            status < 300 and answer["xid"] == xid and answer["status"] == "Committed",
            path,
            body,
            key,
            xid,
            answer,
        )
        status, answer = post(f"transactions/{xid}/rollback", {})
        check("it cannot be rolled back", status == 409, xid, answer)
        if path == "transactions":
            status, answer = post(f"transactions/{xid}/commit", {})
            check("a repeated commit is told the outcome", status == 200 and answer["status"] == "Committed", answer)
            status, answer = post(path, {"name": "another"}, key)
            check("other content is refused", status in (409, 422), answer)


def stats():
    return w.api("stats")["store"]


def try_store(store, name):
    start(store)
    repeat_all()
    for i in range(3):
        pay(f"{name}-{i}")
    until("the keys are in the table", lambda: stats()["keys"] >= len(done) - 3)
    pay(name + "-pending")
    w.begin("a forced row")
    w.stop(signal.SIGKILL)
    start(store)
    repeat_all()
    pay(name + "-last")
    w.stop()


def move(old, new, data):
    said = json.loads(w.good("store", "copy", "--json", "--password-file", password, old, new))
    check("the keys are copied", said["keys"] == len(done) - 3, said, len(done))
    w.data = os.path.join(w.folder, data)


try_store(w.data, "file")
postgresql, mariadb = (servers.stdout.readline().split()[1].replace(":treaty@", "@") for _ in range(2))
check("the servers are up", servers.stdout.readline() == "ready\n")
move(w.data, postgresql, "on-postgresql")
try_store(postgresql, "postgresql")
move(postgresql, mariadb, "on-mariadb")
try_store(mariadb, "mariadb")
move(mariadb, os.path.join(w.folder, "back"), "back")

w.good("store", "compact", "--data-dir", w.data)
said = json.loads(w.good("store", "check", "--json", "--data-dir", w.data))
check("check counts the keys", said["rows"]["caller_key"] == len(done) - 3, said)
lines = [json.loads(line) for line in w.good("store", "dump", "--data-dir", w.data).splitlines()]
check("dump shows them", [line["business_key"] for line in lines if line["is"] == "caller_key"][:3] == ["file-0"] * 3)
start(w.data)
repeat_all()
w.stop()

# A damaged key is neither believed nor taken for a new one.
with sqlite3.connect(os.path.join(w.data, "treaty.db")) as db:
    db.execute("UPDATE caller_key SET gtx = gtx + 1 WHERE seq = 1")
db.close()
said = w.treaty("store", "check", "--data-dir", w.data)
check("check finds it", said.returncode == 1 and "the key of" in said.stdout, said)
said = w.treaty("store", "backup", w.data, os.path.join(w.folder, "backup"))
check("so does a backup", said.returncode == 1 and "the key of" in said.stderr, said)
start(w.data)
status, answer = post(*done[0][:3])
check("its request is told to ask again", status == 503, answer)
w.stop()

start(w.data, "--keys-max", "5")
stored = stats()["keys"]
until("an incident names the limit", lambda: "keys_max is 5" in str(w.api("incidents")))
message = {"name": "pay", "submit": True, "deliveries": [{"to": w.url + "/charge"}]}
saga = {"definition": {"name": "pay", "steps": [{"name": "charge", "action": w.url + "/charge"}]}}
for path, body in ("transactions", {"name": "pay"}), ("messages", message), ("sagas", saga):
    status, answer = post(path, body, "chosen")
    check(f"a full table refuses a new key for {path}", status == 429 and "keys_max" in answer["detail"], answer)
    check(f"but no resend key for {path}", post(path, body, "tx-resend.1")[0] == 201)
check("it refuses a business key", post("sagas", saga | {"business_key": "chosen"})[0] == 429)
check("and a key that looks made up", post("transactions", {"name": "pay"}, str(uuid.uuid4()))[0] == 429)
check("an old key is still known", post(*done[1][:3])[1]["xid"] == done[1][3])
check("no key is dropped", stats()["keys"] >= stored > 10, stored)
w.stop()

start(w.data, "--keys-max", "5", "--tombstone-keep", "1ms")
until("expired keys make room", lambda: post("transactions", {"name": "pay"}, "later")[0] == 201)
w.stop()
