#!/usr/bin/env python3
"""treatyd --hold, after a snapshot of its volume was rolled back in place.

usage: hold.py TREATYD TREATY

A transaction is undecided in the snapshot and committed after it. The test
follows the hold through everything that shows it, and through its release.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import World, check, opener, until  # noqa: E402

w = World(*sys.argv[1:])
snapshot = os.path.join(w.folder, "snapshot")


def start(*more: str) -> None:
    w.start("--log-level", "warn", *more)


def log() -> str:
    return Path(w.folder, "log").read_text()


def metrics() -> str:
    token = Path(w.data, "token").read_text().strip()
    request = urllib.request.Request(f"http://127.0.0.1:{w.http}/metrics", headers={"Authorization": "Bearer " + token})
    with opener.open(request, timeout=90) as answer:
        return answer.read().decode()


def roll_back_volume() -> None:
    w.stop(signal.SIGKILL)
    shutil.copytree(snapshot, w.data, dirs_exist_ok=True)


for wrong in 1, int(time.time()) + 3600:
    done = subprocess.run(
        [w.treatyd, "--data-dir", w.data, f"--hold={wrong}", "--check-config"],
        capture_output=True,
        text=True,
        check=False,
    )
    check("only a time is taken", "date +%s" in done.stderr, done)

start()
viewer = json.loads(w.good("--json", "token", "create", "eye", "--scope", "read"))
paid = w.begin("paid")
forgotten = w.begin("forgotten")
w.stop(signal.SIGKILL)
shutil.copytree(w.data, snapshot)
start()
check("a restart does not hold", w.good("hold") == "not on hold\n")
w.decide(paid, "commit")
roll_back_volume()

flag = f"--hold={int(time.time())}"
start(flag)
check("the log tells", "on hold after a restore" in log(), log())
w.stop(signal.SIGKILL)
start()
out = w.good("hold")
check("it is still held, and lists both", paid in out and forgotten in out, out)
check("status tells", "on hold after a restore" in w.good("status"))
check("metrics tell", "\ntreaty_hold 1\n" in metrics() and "\ntreaty_hold_transactions 2\n" in metrics())
check("nothing is due", w.api("transactions/" + paid)["next_due_ms"] is None)

w.good("tx", "commit", paid, "--reason", "the wallet has it", "--yes")
until("phase two runs", lambda: w.status(paid) == "Committed")
check("one is left", w.good("tx", "list", "--in-doubt", "-q") == forgotten + "\n")

out = w.good("hold", "release", "--dry-run")
check("the preview", "roll back at their timeout" in out, out)
for what, done in (
    ("--yes", w.treaty("hold", "release", "--reason", "x")),
    ("--reason", w.treaty("hold", "release", "--yes")),
    ("may not", w.treaty("hold", "release", "--yes", "--reason", "x", TREATY_TOKEN=viewer["token"])),
):
    check("refused: " + what, done.returncode != 0 and what in done.stderr, done)
check("and still held", w.api("hold")["held"])
w.good("hold", "release", "--yes", "--reason", "ticket 4711")
check("it is audited", "hold_release" in w.good("audit"))
check("the timeout runs", w.api("transactions/" + forgotten)["next_due_ms"] > 0)
w.begin("new")
check("metrics tell", "\ntreaty_hold 0\n" in metrics())

w.stop(signal.SIGKILL)
start(flag)
check("a flag that was left behind does not hold", not w.api("hold")["held"])
check("and says so", "not on hold: the setting `hold`" in log(), log())

roll_back_volume()
start(flag)
check("the snapshot knows of no release", w.api("hold")["held"])
check("it stops without waiting for what is in doubt", w.stop() == 0)
shutil.rmtree(w.folder)
