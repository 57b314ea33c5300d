#!/usr/bin/env python3
"""treaty store, on stores that a real treatyd left.

usage: cli_store.py TREATYD TREATY

A treatyd with open, hung and finished transactions is killed. Its store is
checked, dumped and compacted, also by a treaty that is killed while it writes,
and treatyd starts with it and has everything.
"""
import json
import os
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
import time

sys.dont_write_bytecode = True
from cli_world import World, check, until  # noqa: E402

w = World(*sys.argv[1:3])
w.start()
open_ones = [w.begin("open %d" % i) for i in range(5)]
hung = w.hang("checkout", "/never")
for i in range(300):
    xid = w.begin("done %d" % i)
    w.decide(xid, "commit")
until("they are done", lambda: w.status(xid) == "Committed")
w.api("transactions/%s/retry" % hung, {"reason": "secret? no, a reason"})
until("it hangs again", lambda: w.api("transactions/" + hung)["hung"])
lost = w.hang("lost", "/never")
w.api("transactions/%s/stop" % hung, {"reason": "ticket 7"})
w.api("transactions/%s/give-up" % lost, {"reason": "ticket 8"})

key = w.api("applications/order/keys", {"own_transactions": False})

# It runs: nobody else may touch its store.
for command in "check", "dump", "compact":
    done = w.treaty("store", command, "--data-dir", w.data)
    check(command + " of a running one", done.returncode == 5 and
          "a treatyd is using" in done.stderr, done)
w.stop(signal.SIGKILL)
wal = os.path.getsize(os.path.join(w.data, "treaty.db-wal"))
check("it left a WAL", wal > 0)


def dump():
    text = w.good("store", "dump", "--data-dir", w.data)
    lines = [json.loads(line) for line in text.splitlines()]
    check("the first line is the store", lines[0]["is"] == "store", lines[0])
    return lines[1:], text


# ---- check and dump change nothing ----

before, text = dump()
out = w.good("store", "check", w.data)
check("it is sound", "is consistent" in out, out)
check("nothing at pipes", "\033" not in out and "%" not in out, out)
check("check left the WAL alone",
      os.path.getsize(os.path.join(w.data, "treaty.db-wal")) == wal)
said = json.loads(w.good("store", "check", "--json", "--data-dir", w.data))
check("JSON", said["sound"] and said["rows"]["gtx"] == 6 and
      said["problems"] == [], said)

# ---- a dump says what helps, and nothing secret ----

branches = [r for r in before if r["is"] == "branch"]
check("branches", len(branches) == 6 and {b["mode"] for b in branches} ==
      {"TCC"}, branches)
check("URLs of participants are not in it", "/confirm" not in
      "".join(json.dumps(r) for r in before if r["is"] != "history" and
              "error" not in r and "unconfirmed" not in r), text[:2000])
check("nor their bodies", all("body" not in r for r in before))
archive = [r for r in before if r["is"] == "archive"]
check("an archive", len(archive) == 301)
stopped = [r["stopped"] for r in before if r["is"] == "gtx" and r["stopped"]]
check("what an operator stopped", len(stopped) == 1 and "ticket 7" in
      stopped[0], stopped)
ends = [r for r in before if r.get("ended") == "given_up"]
check("what an operator gave up, and what nobody confirmed of it",
      {r["is"] for r in ends} == {"archive", "tombstone"} and "ticket 8" in
      [r for r in ends if r["is"] == "archive"][0]["unconfirmed"][0]["why"],
      ends)
keys = [r for r in before if r["is"] == "app_key"]
check("a key without its secret", len(keys) == 1 and key["secret"] not in text
      and set(keys[0]) == {"is", "id", "name", "body_bytes"}, keys)
number = hung.rsplit(":", 1)[1]
one = w.good("store", "dump", "--data-dir", w.data, "--xid", hung)
rows = [json.loads(line) for line in one.splitlines()][1:]
check("one transaction", rows and all(r.get("gtx", r.get("id")) == number
                                      for r in rows), one)
check("wrong xid", w.treaty("store", "dump", w.data, "--xid", "x").returncode
      == 2)
# A large dump fails while the store is being read, a small one at the end.
check("the dump exceeds the output buffer", len(text) > 65536, len(text))
for only in [], ["--xid", hung]:
    with open("/dev/full", "wb") as full:
        done = subprocess.run([w.program, "store", "dump", w.data, *only],
                              stdout=full, stderr=subprocess.PIPE, text=True,
                              env=w.environment(), timeout=90, check=False)
    check("a full disk is the only error", done.returncode == 1 and
          done.stderr == "treaty: cannot write the output\n", done)

# ---- compact ----

path = os.path.join(w.data, "treaty.db")
os.chmod(path, 0o600)
size = os.path.getsize(path)
out = w.good("store", "compact", "--data-dir", w.data)
check("it says how much", "KiB before" in out, out)
check("nothing is left", sorted(os.listdir(w.data)) ==
      sorted(f for f in os.listdir(w.data)
             if not f.endswith((".compact", "-shm"))), os.listdir(w.data))
check("the mode stays", os.stat(path).st_mode & 0o777 == 0o600)
check("the rows stay", dump()[0] == before)

# Killed at any moment: the old file or the new one, never less.
dice = random.Random(4)
left = set()
for i in range(25):
    if i % 5 == 0:      # gaps again
        with sqlite3.connect(path) as db:
            db.execute("CREATE TABLE gap AS WITH RECURSIVE n(i) AS (SELECT 1 "
                       "UNION ALL SELECT i + 1 FROM n WHERE i < 3000) "
                       "SELECT i, zeroblob(500) FROM n")
            db.execute("DROP TABLE gap")
        db.close()
    process = subprocess.Popen([w.program, "store", "compact", w.data],
                               stdout=subprocess.DEVNULL,
                               stderr=subprocess.DEVNULL)
    time.sleep(dice.uniform(0, 0.08))
    process.kill()
    process.wait()
    left.add(process.returncode)
    check("rows after kill %d" % i, dump()[0] == before)
    check("sound after kill %d" % i, w.treaty("store", "check", w.data)
          .returncode == 0)
check("some were killed", -9 in left, left)
w.good("store", "compact", w.data)

# ---- damage is found ----

copy = os.path.join(w.folder, "copy")


def damaged(sql):
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(w.data, copy)
    with sqlite3.connect(os.path.join(copy, "treaty.db")) as db:
        db.execute(sql)
    db.close()
    return w.treaty("store", "check", copy)


for sql, word in (
        ("UPDATE branch SET body = zeroblob(20)", "checksum mismatch"),
        ("DELETE FROM tombstone", "rows are missing"),
        ("DELETE FROM gtx", "which has no row"),
        ("UPDATE archive SET finished = replace(finished, ':[9,', ':[99,')",
         "invalid status 99"),
        ("UPDATE app_key SET body = x'ff'", "checksum mismatch"),
        ("INSERT INTO user SELECT 9, 0, 0, 'x', 0, 0, x'ff', ''",
         "checksum mismatch"),
        ("PRAGMA user_version = 4000", "newer treatyd")):
    done = damaged(sql)
    check(sql, done.returncode in (1, 5) and
          word in done.stdout + done.stderr, done)
    done = w.treaty("store", "compact", copy)
    check("compact after " + sql, word == "invalid status 99" or
          done.returncode in (1, 5), done)
damaged("SELECT 1")
with open(os.path.join(copy, "treaty.db"), "r+b") as f:
    f.seek(4096 * 3)
    f.write(b"\xff" * 4096)
done = w.treaty("store", "check", copy)
check("a page of rubbish", done.returncode == 1, done)
check("no store", w.treaty("store", "check", w.folder).returncode == 3)
check("no folder", w.treaty("store", "check").returncode == 2)


# ---- a copy goes into an empty folder, or nothing changes ----


def name(folder, text=None):
    """What stands in front of its xids."""
    with open(os.path.join(folder, "coordinator"), "w" if text else "r",
              encoding="ascii") as f:
        return f.write(text) if text else f.read()


damaged("SELECT 1")
name(w.data, "orders:1\n")
name(copy, "payments:1\n")
there = w.good("store", "dump", copy, "--xid", hung)
done = w.treaty("store", "copy", w.data, copy)
check("a folder that is in use", done.returncode == 5, done)
check("it keeps its name", name(copy) == "payments:1\n", name(copy), done)
check("and its rows", w.good("store", "dump", copy, "--xid", hung)
      .splitlines()[1:] == there.splitlines()[1:])
os.unlink(os.path.join(copy, "coordinator"))  # its configuration has it
done = w.treaty("store", "copy", w.data, copy)
check("nor without a name there", done.returncode == 5 and
      "not empty" in done.stderr, done)
check("and it gets none", not os.path.exists(os.path.join(copy, "coordinator")))
new = os.path.join(w.folder, "new")
w.good("store", "copy", w.data, new)
check("a new one gets the name", name(new).strip() == "orders:1", name(new))
os.unlink(os.path.join(w.data, "coordinator"))
w.good("store", "unseal", w.data, new)

# Nobody asks who it is: a token that cannot be read is no hindrance.
done = w.treaty("store", "check", w.data, TREATY_TOKEN_FILE="/nowhere")
check("without a token", done.returncode == 0, done)

# ---- treatyd goes on with it ----

w.start()
for xid in open_ones:
    w.decide(xid, "commit")
until("the open ones are done",
      lambda: all(w.status(x) == "Committed" for x in open_ones))
check("the hung one hangs", w.api("transactions/" + hung)["hung"])
w.answers.clear()
w.api("transactions/%s/resume" % hung, {"reason": "it is repaired"})
w.api("transactions/%s/retry" % hung, {"reason": "it is repaired"})
until("it is done", lambda: w.status(hung) == "Committed")
w.stop()
w.good("store", "check", w.data)
shutil.rmtree(w.folder)
