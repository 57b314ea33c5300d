#!/usr/bin/env python3
"""samples/nanomsg commits, rolls back, and outlasts a crash on either side.

usage: nanomsg_sample.py TREATYD TREATY PUBLISH
"""

import atexit
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import World, check, until  # noqa: E402

w = World(*sys.argv[1:3])
w.start()
folder = tempfile.TemporaryDirectory()


def publish(text, *xid):
    run = subprocess.Popen(
        [sys.argv[3], f"tcp://127.0.0.1:{w.agents}", "price", text, *xid],
        cwd=folder.name,
        stdout=subprocess.PIPE,
        text=True,
    )
    atexit.register(run.kill)
    return run, run.stdout.readline().removeprefix("registered in ").strip()


def ends(run, xid, status, text):
    check("the exit status is the outcome", run.wait(90) == (0 if status == "Committed" else 3))
    until(status, lambda: w.status(xid) == status)
    files = {path.name: path.read_text() for path in Path(folder.name).iterdir()}
    check("only the committed text is left", files == {"price": text + "\n"}, files)


ends(*publish("10"), "Committed", "10")

run, xid = publish("20", w.begin("rolled back"))
w.decide(xid, "rollback")
ends(run, xid, "Rollbacked", "10")

run, xid = publish("30", w.begin("treatyd crashes"))
w.stop(signal.SIGKILL)
w.start()
w.decide(xid, "commit")
ends(run, xid, "Committed", "30")

run, orphan = publish("40", w.begin("the participant crashes"))
run.kill()
run.wait()
run, xid = publish("50", w.begin("its next run"))
w.decide(orphan, "commit")
until("the next run completes the branch", lambda: w.status(orphan) == "Committed")
w.decide(xid, "rollback")
ends(run, xid, "Rollbacked", "40")

check("a completed transaction takes no branch", publish("60", xid)[0].wait(90) == 1)
