#!/usr/bin/env python3
"""A store that treatyd 0.2.0 left when it was killed opens whole.

usage: store_0_2_0.py TREATYD TREATY [--record]

0.2.0 writes the commit marker of a batch together with the next batch. Until
then the marker is only in treaty.db-mark, and after kill -9 that file alone
proves that the last batch was acknowledged.

The fixture holds the files of such a store, and the status of each transaction
as 0.2.0 reported it. --record writes it; give it the programs of 0.2.0.
"""

import json
import os
import shutil
import signal
import struct
import subprocess
import sys
import tarfile
import time
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import World, check, until  # noqa: E402

FIXTURE = Path(__file__).parents[2] / "fakes" / "store_0_2_0_killed.tar.xz"
LAST = "the last batch"  # the name of the transaction in it

w = World(*sys.argv[1:3])
data = Path(w.data)
mark = data / "treaty.db-mark"


def record():
    w.start()
    xids = []
    for pause in 3, 0:  # the first round reaches the tables, the second does not
        for how, status in ("commit", "Committed"), ("rollback", "Rollbacked"):
            xids.append(w.begin(how))
            w.decide(xids[-1], how)
            until(status, lambda s=status: w.status(xids[-1]) == s)
        xids.append(w.begin("undecided"))
        time.sleep(pause)
    xids.append(w.begin(LAST))
    statuses = {xid: w.status(xid) for xid in xids}
    w.stop(signal.SIGKILL)
    (data / "statuses.json").write_text(json.dumps(statuses, indent=1))
    with tarfile.open(FIXTURE, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
        for path in [data / "statuses.json", *sorted(data.glob("treaty.db*"))]:
            member = tarfile.TarInfo(path.name)
            member.size = path.stat().st_size
            with open(path, "rb") as f:
                tar.addfile(member, f)


def unpack():
    shutil.rmtree(data, ignore_errors=True)
    data.mkdir(0o700)
    with tarfile.open(FIXTURE) as tar:
        for member in tar:
            (data / member.name).write_bytes(tar.extractfile(member).read())
            os.chmod(data / member.name, 0o600)


def journal():
    return [data / f"treaty.db-turns{n}" for n in (1, 2, 3)]


def damage(name):
    """Change one byte of the batch that has the transaction of this name."""
    (path,) = (p for p in journal() if name.encode() in p.read_bytes())
    path.write_bytes(path.read_bytes().replace(name.encode(), b"?" + name[1:].encode(), 1))


def check_refused(what):
    done = w.treaty("store", "check", w.data)
    check(what + ": treaty store check finds it", done.returncode != 0, done)
    done = subprocess.run(
        [
            w.treatyd,
            "--data-dir",
            w.data,
            "--coordinator",
            "127.0.0.1:7090",
            "--agents-listen",
            "tcp://127.0.0.1:%d" % w.agents,
            "--http-listen",
            "127.0.0.1:%d" % w.http,
        ],
        capture_output=True,
        text=True,
        timeout=90,
        check=False,
    )
    check(what + ": treatyd refuses it", done.returncode != 0 and "is missing or damaged" in done.stderr, done)


def start_whole(what):
    w.good("store", "check", w.data)
    w.start("--archive-keep=3650d")  # the fixture is older than the default
    got = {xid: w.status(xid) for xid in expected}
    check(what + ": every transaction is there", got == expected, got)
    found = w.good("tx", "list", "--finished", "--name", "COMMIT")
    check(
        what + ": a search finds the archived ones",
        {xid for xid in expected if xid in found} == {xid for xid, status in expected.items() if status == "Committed"},
        found,
    )
    check(what + ": treaty.db-mark is removed", not mark.exists())


if "--record" in sys.argv:
    record()
unpack()
expected = json.loads((data / "statuses.json").read_text())
old_marker = mark.read_bytes()
magic, number, _ = struct.unpack(">8sQQ", old_marker)
batches = b"".join(path.read_bytes() for path in journal())
check(
    "the fixture has its last marker only in treaty.db-mark",
    magic == b"TrTymark" and old_marker not in batches and struct.pack(">8sQ", b"TrTyfrm1", number) in batches,
)
if "--record" in sys.argv:
    sys.exit()

damage(LAST)
check_refused("a damaged last batch")
check_refused("the same at the next start")

unpack()
mark.unlink()  # a power failure may do that
start_whole("without treaty.db-mark")
w.stop()

unpack()
start_whole("as 0.2.0 left it")
w.stop(signal.SIGKILL)
start_whole("after another kill")

# A marker that comes back belongs to an earlier start, whatever it names.
for stale in old_marker, old_marker[:8] + b"\x7f" + old_marker[9:]:
    w.stop(signal.SIGKILL)
    mark.write_bytes(stale)
    start_whole("with a stale treaty.db-mark")

w.begin("a batch of this version")
w.stop(signal.SIGKILL)
damage("a batch of this version")
check_refused("a damaged last batch of this version")
shutil.rmtree(w.folder)
