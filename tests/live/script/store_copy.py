#!/usr/bin/env python3
"""treaty store copy: from a file to PostgreSQL, to MariaDB, and back to a file.

usage: store_copy.py SOURCE TREATYD TREATY

A treatyd leaves open, hung and finished transactions, a message, a user, a token, a
key and a saga's machine. After all copies a dump of the new file says what that of
the first one said, and a treatyd on MariaDB goes on with the work.
"""

import atexit
import json
import os
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
from fixture import World, check, until  # noqa: E402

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
os.chmod(w.folder, 0o711)  # the server runs as a user of its own
postgresql = servers.stdout.readline().split()[1]
database = servers.stdout.readline().split()[1].replace(":treaty@", "@")
check("the servers are up", servers.stdout.readline() == "ready\n")
password = os.path.join(w.folder, "password")
secret = os.open(password, os.O_WRONLY | os.O_CREAT, 0o600)
os.write(secret, b"treaty\n")
os.close(secret)


def copy(*argv):
    return w.treaty("store", "copy", "--password-file", password, *argv)


def copied(*argv):
    done = copy(*argv)
    check("it is copied", done.returncode == 0, done)
    return done.stdout


w.start()
open_ones = [w.begin("open %d" % i) for i in range(5)]
hung = w.hang("checkout", "/never")
for i in range(30):
    xid = w.begin("done %d" % i)
    w.decide(xid, "commit")
until("they are done", lambda: w.status(xid) == "Committed")
w.api("applications/order/keys", {"own_transactions": False})
w.good("token", "create", "robot", "--scope", "read")

done = copy(w.data, postgresql)
check("a running one is refused", done.returncode == 5 and "a treatyd is running there" in done.stderr, done)
w.stop()


def dump(folder):
    """Each line but the first, which is about the file."""
    text = w.good("store", "dump", "--data-dir", folder)
    return [json.loads(line) for line in text.splitlines()[1:]]


before = dump(w.data)
said = json.loads(copied("--json", w.data, postgresql))
check("what was copied", said["finished"] >= 30 and said["audits"] > 0, said)
done = copy(w.data, postgresql)
check("only into an empty one", done.returncode == 5 and "not empty" in done.stderr, done)

back = os.path.join(w.folder, "back")
copied(postgresql, database)
out = copied(database, back)
check("it warns of two", "two coordinators drive the same" in out, out)
after = dump(back)
check("as many lines", len(before) == len(after), len(before), len(after))
for a, b in zip(before, after, strict=True):
    check("the same line", a == b, a, b)
check("it is sound", "is consistent" in w.good("store", "check", back))

# ---- the work goes on there ----

w.good("store", "unseal", "--password-file", password, database, back)
w.data = os.path.join(w.folder, "other")
w.answers.clear()
w.start("--store", database, "--store-password-file", password)
done = copy(database, os.path.join(w.folder, "no"))
check("a database in use is refused", done.returncode == 5 and "a coordinator is using this store" in done.stderr, done)
for xid in open_ones:
    w.decide(xid, "commit")
    until("it is done", lambda one=xid: w.status(one) == "Committed")
w.api("transactions/%s/retry" % hung, {"reason": "it answers now"})
until("what hung is done", lambda: w.status(hung) == "Committed")
w.stop()
