#!/usr/bin/env python3
"""A node never runs on the wrong store, nor on one that has lost rows.

usage: store_identity.py SOURCE TREATYD TREATY

One data directory follows its store from a file to PostgreSQL, to MariaDB and back,
with an open transaction. At each stop, every wrong setting is refused.
"""

import atexit
import glob
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import World, check, until  # noqa: E402

source, treatyd, treaty = sys.argv[1:]
w = World(treatyd, treaty)
home = w.data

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
mariadb = servers.stdout.readline().split()[1].replace(":treaty@", "@")
check("the servers are up", servers.stdout.readline() == "ready\n")
password = os.path.join(w.folder, "password")
with open(os.open(password, os.O_WRONLY | os.O_CREAT, 0o600), "w") as f:
    f.write("treaty\n")


def sql(url, text):
    if url == postgresql:
        argv = ["psql", "-qAtX", "-v", "ON_ERROR_STOP=1", url, "-c", text]
    else:
        at = urlsplit(url)
        argv = [
            "mariadb",
            "--no-defaults",
            "-N",
            "-h",
            at.hostname,
            "-P",
            str(at.port),
            "-u",
            "treaty",
            at.path[1:],
            "-e",
            text,
        ]
    return subprocess.run(
        argv,
        check=True,
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, "MYSQL_PWD": "treaty", "PGOPTIONS": "-c search_path=treaty -c client_min_messages=warning"},
    ).stdout.strip()


def flags(url):
    return ["--store", url, "--store-password-file", password] if url else []


def start(url=None, data=home):
    w.data = data
    w.start("--lease", "1s", "--drain", "1ms", *flags(url))
    until("it leads", lambda: w.treaty("tx", "list").returncode == 0)


def run(url, data, *more):
    return subprocess.run(
        [
            treatyd,
            "--data-dir",
            data,
            "--coordinator",
            "127.0.0.1:7090",
            "--agents-listen",
            "tcp://127.0.0.1:%d" % w.agents,
            "--http-listen",
            "off",
            "--lease",
            "1s",
            *flags(url),
            *more,
        ],
        capture_output=True,
        text=True,
        timeout=90,
        check=False,
    )


def refused(words, url=None, data=home, offline=False):
    """With `offline`, --check-config says so too."""
    for more in [[], ["--check-config"]][: 1 + offline]:
        done = run(url, data, *more)
        check("refused: " + words, done.returncode != 0 and words in done.stderr, done)


def store(*argv):
    return w.good("store", *argv, "--password-file", password)


def folder(name, *files):
    path = os.path.join(w.folder, name)
    os.mkdir(path, 0o700)
    for file in files:
        shutil.copy(os.path.join(home, file), path)
    return path


def local_sql(data, text):
    db = sqlite3.connect(os.path.join(data, "treaty.db"))
    try:
        return db.execute(text).fetchall()
    finally:
        db.close()


def damage_rows(url):
    """The store has just been used, and holds the open transaction."""

    def change(text):
        sql(url, text)
        refused("rows are missing from treaty_row", url)

    def undo():
        sql(url, "DELETE FROM treaty_row; INSERT INTO treaty_row SELECT * FROM good")

    def run_until(what, query):
        start(url)
        w.begin("another one")
        until(what, lambda: sql(url, query) != "0")
        w.stop()

    run_until("a checkpoint", "SELECT count(*) FROM treaty_row WHERE tab = 0")
    sql(url, "CREATE TABLE old AS SELECT * FROM treaty_row")
    run_until(
        "a checkpoint replaces a row",
        "SELECT count(*) FROM treaty_row r, old o WHERE r.tab = o.tab AND r.id = o.id AND r.checksum <> o.checksum",
    )
    sql(url, "CREATE TABLE good AS SELECT * FROM treaty_row")
    change("DELETE FROM treaty_row WHERE tab = 2")
    refused("rows are missing from treaty_row", url, folder("new " + url[:5]))
    undo()
    change("DELETE FROM treaty_row WHERE tab = 0; INSERT INTO treaty_row SELECT * FROM old WHERE tab = 0")
    undo()

    # Version 0.2.0 takes over, and checkpoints without the digest.
    sql(
        url,
        "UPDATE treaty_group SET epoch = epoch + 1, mark = 7; "
        "UPDATE treaty_moved SET epoch = epoch + 1; "
        "INSERT INTO treaty_epoch(epoch, mark, turn, node) "
        "SELECT epoch, mark, turn, 'old' FROM treaty_group; "
        "DELETE FROM treaty_row WHERE tab = 9",
    )
    start(url)
    w.stop()
    change("INSERT INTO treaty_row SELECT * FROM good WHERE tab = 9")
    sql(url, "UPDATE treaty_identity SET digest_mark = 0")  # as the manual says
    start(url)
    w.stop()

    sql(url, "UPDATE treaty_group SET turn = turn + 1")
    refused("is missing or damaged in the table treaty_turn", url, folder("gap " + url[:5]))
    sql(
        url,
        "UPDATE treaty_group SET turn = turn - 1; DELETE FROM treaty_node; UPDATE treaty_moved SET turn = turn + 1000",
    )
    refused("they are from different times", url)
    sql(
        url,
        "UPDATE treaty_moved SET turn = turn - 1000; "
        "CREATE TABLE moved AS SELECT * FROM treaty_moved; DELETE FROM treaty_moved",
    )
    refused("treaty_moved is missing", url)
    sql(url, "INSERT INTO treaty_moved SELECT * FROM moved")


# ---- a file without its journal: in the first run, and after a clean shutdown ----

for life in ("first", "second"):
    start()
    xid = w.begin("open")
    w.api("applications/order/keys", {"own_transactions": False})
    w.stop(signal.SIGKILL)
    refused("put all files of the store back", data=folder(life, "treaty.db", "coordinator"))
    start()
    w.stop()
refused("treaty.db is missing", data=folder("lost", "store-id"), offline=True)
early = folder("first run of 0.2.0", "coordinator")
local_sql(early, "PRAGMA journal_mode = WAL")
refused("treaty.db is missing or empty", data=early, offline=True)

# ---- to PostgreSQL ----

refused("has a local store", postgresql, offline=True)
before = folder("before", "treaty.db")
store("copy", home, postgresql)
refused("moved it to " + postgresql, offline=True)
check("0.2.0 refuses it", local_sql(home, "PRAGMA user_version")[0][0] > 8)
check("it can be checked", "is sealed" in w.good("store", "check", home))
check("and dumped", xid.split(":")[-1] in w.good("store", "dump", home))
refused("holds no store", postgresql + "?schema=typo")

check("unsealing is deliberate", w.treaty("store", "unseal", home).returncode == 2)
store("unseal", home, postgresql)
refused("unfinished or abandoned copy", postgresql, folder("fresh"))
start()
w.stop()
sql(postgresql, "DROP SCHEMA treaty CASCADE")
store("copy", home, postgresql)
check("the settings are right", run(postgresql, home, "--check-config").returncode == 0)
start(postgresql)
w.stop()
done = w.treaty("store", "unseal", home, postgresql)
check("a used copy stays", done.returncode == 5 and "has run on the copy" in done.stderr, done)

# ---- the directory of a node ----

for file in glob.glob(home + "/treaty.db*"):
    os.unlink(file)
refused("the setting store is missing", offline=True)
start(postgresql + "?schema=other", folder("other"))
w.stop()
refused("holds another store", postgresql + "?schema=other")
start(postgresql.replace("127.0.0.1", "localhost"))
w.stop()
shutil.copy(before + "/treaty.db", home)
refused("the setting store is missing", offline=True)
os.unlink(home + "/treaty.db")

# Version 0.2.0 leaves only `seen`, perhaps beside the unsealed source of its copy.
old = folder("0.2.0", "seen")
refused("the setting store is missing", data=old, offline=True)
shutil.copy(before + "/treaty.db", old)
local_sql(old, "DROP TABLE identity")
refused("the setting store is missing", data=old, offline=True)
refused("names the right database", postgresql + "?schema=other", old)
start(postgresql, old)
w.stop()
damage_rows(postgresql)

# ---- to MariaDB, and back ----

store("copy", postgresql, mariadb)
refused("moved it to " + mariadb, postgresql)
check("0.2.0 refuses it", int(sql(postgresql, "SELECT format FROM treaty_group")) > 1)
store("unseal", postgresql, "--force")
check("it is unsealed", sql(postgresql, "SELECT format FROM treaty_group") == "1")
start(mariadb, folder("new node"))
w.stop()
damage_rows(mariadb)
store("copy", mariadb, home)
refused("moved it to " + os.path.realpath(home), mariadb)
start()
w.decide(xid, "commit")
until("it commits", lambda: w.status(xid) == "Committed")
w.stop()
shutil.copy(before + "/treaty.db", home)
refused("an outdated copy", offline=True)

# A dump of 0.2.0 is restored over all tables but treaty_identity, so the next epoch has the
# number of the one whose digest is still there.
other = os.path.join(w.folder, "other")
sql(
    postgresql,
    "SET search_path = other; DELETE FROM treaty_epoch; DELETE FROM treaty_node; "
    "UPDATE treaty_group SET epoch = 0; UPDATE treaty_identity SET digest = digest + 1",
)
os.unlink(other + "/seen")
start(postgresql + "?schema=other", other)
w.stop()

# A remote store of 0.2.0 has no identity, and gets one.
sql(postgresql, "DROP TABLE other.treaty_identity")
os.unlink(other + "/store-id")
start(postgresql + "?schema=other", other)
w.stop()
with open(other + "/store-id", encoding="ascii") as f:
    check(
        "the directory is bound",
        int(f.read().split()[1], 16) == int(sql(postgresql, "SELECT id FROM other.treaty_identity")) % 2**64,
    )
