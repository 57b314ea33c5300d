#!/usr/bin/env python3
"""The procedure of docs/operate/backup.md under load, with the money counted.

usage: backup.py SOURCE TREATYD TREATY

Each round backs up a busy coordinator, lets it go on, kills it, and restores
the backup: SQLite into PostgreSQL, that into MariaDB, and that into a data
directory. The bank is a TCC participant with a ledger of its own. It notes
every call that contradicts an earlier one, or what a client was told.
"""

import atexit
import http.client
import json
import os
import random
import shutil
import signal
import stat
import subprocess
import sys
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
from fixture import World, check, until  # noqa: E402

source, treatyd, treaty = sys.argv[1:]
ACCOUNTS, MONEY, CLIENTS = 8, 1000, 4
TRANSFERS = int(os.environ.get("TRANSFERS", "20"))  # in each phase of a round
w = World(treatyd, treaty)
folder = Path(w.folder)
folder.chmod(0o711)  # the servers run as users of their own
servers = subprocess.Popen(
    [os.path.join(source, "scripts/servers"), "run", folder / "servers", str(os.getpid()), "postgresql", "mariadb"],
    stdout=subprocess.PIPE,
    text=True,
)
atexit.register(lambda: (w.kill(), servers.terminate(), servers.wait(60), shutil.rmtree(folder, ignore_errors=True)))
password = folder / "password"
password.touch(0o600)
password.write_text("treaty\n")


class Bank:
    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.balances = [MONEY] * ACCOUNTS
        # xid -> leg -> (account, amount), until phase two
        self.reserved: dict[str, dict[str, tuple[int, int]]] = defaultdict(dict)
        self.outcomes: dict[str, str] = {}  # as first heard, by anybody
        self.contradictions: list[str] = []

    def hear(self, xid: str, outcome: str) -> None:
        with self.lock:
            if self.outcomes.setdefault(xid, outcome) != outcome:
                self.contradictions.append(xid)

    def finish(self, xid: str, leg: str, outcome: str) -> None:
        with self.lock:
            self.hear(xid, outcome)
            account, amount = self.reserved[xid].pop(leg, (0, 0))
            self.balances[account] += amount if outcome == "commit" else 0

    def unfinished(self) -> list[str]:
        with self.lock:
            return [xid for xid, legs in self.reserved.items() if legs]


bank = Bank()


class Participant(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        _, outcome, leg, xid = self.path.split("?")[0].split("/")
        bank.finish("127.0.0.1:7090:" + xid, leg, outcome)
        self.send_response(200)
        self.send_header("TX-Receipt", "participant")
        self.end_headers()

    def log_message(self, *args: Any) -> None:
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *args: Any) -> None:
        if not isinstance(sys.exc_info()[1], ConnectionError):  # treatyd was killed
            bank.contradictions.append(repr(sys.exc_info()[1]))


server = Server(("127.0.0.1", 0), Participant)
w.url = f"http://127.0.0.1:{server.server_port}"
threading.Thread(target=server.serve_forever, daemon=True).start()


def ask(path: str, body: Any = None, key: str = "") -> tuple[int, Any]:
    connection = http.client.HTTPConnection("127.0.0.1", w.http, timeout=90)
    try:
        connection.request(
            "GET" if body is None else "POST",
            "/api/v1/" + path,
            None if body is None else json.dumps(body),
            {
                "Content-Type": "application/json",
                **({"Idempotency-Key": key} if key else {}),
                "Authorization": "Bearer " + Path(w.data, "token").read_text().strip(),
            },
        )
        answer = connection.getresponse()
        return answer.status, json.load(answer)
    finally:
        connection.close()


def must(path: str, body: Any, key: str = "") -> Any:
    status, answer = ask(path, body, key)
    if status >= 300:
        raise ConnectionError(f"{path}: {answer}")
    return answer


class Transfer:
    def __init__(self) -> None:
        self.amount = random.randint(1, 50)
        self.xid = must("transactions", {"name": "pay", "timeout_ms": 600000})["xid"]

    def leg(self, name: str) -> "Transfer":
        rest = f"{name}/{self.xid.rsplit(':', 1)[1]}"
        must(
            f"transactions/{self.xid}/branches",
            {"mode": "TCC", "confirm": f"{w.url}/commit/{rest}", "cancel": f"{w.url}/rollback/{rest}"},
        )
        with bank.lock:
            bank.reserved[self.xid][name] = (
                random.randrange(ACCOUNTS),
                self.amount if name == "credit" else -self.amount,
            )
        return self

    def decide(self, outcome: str) -> None:
        must(f"transactions/{self.xid}/{outcome}", {"wait_ms": 30000})
        bank.hear(self.xid, outcome)


class Load:
    """Clients that transfer money until they are stopped or treatyd is gone."""

    def __init__(self) -> None:
        self.done: list[str] = []
        self.errors: list[str] = []
        self.over = False
        self.threads = [threading.Thread(target=self.run, daemon=True) for _ in range(CLIENTS)]
        for thread in self.threads:
            thread.start()

    def run(self) -> None:
        while not self.over:
            try:
                transfer = Transfer().leg("debit").leg("credit")
                transfer.decide(random.choice(["commit", "commit", "rollback"]))
            except (OSError, http.client.HTTPException, ValueError) as error:
                self.errors.append(repr(error))
                return
            self.done.append(transfer.xid)

    def go_on(self) -> None:
        wanted = len(self.done) + TRANSFERS
        until("the clients work", lambda: len(self.done) >= wanted or self.errors)
        check("no request fails", not self.errors, *self.errors)

    def stop(self) -> None:
        self.over = True
        for thread in self.threads:
            thread.join()


def store(*argv: Any) -> subprocess.CompletedProcess[str]:
    return w.treaty("store", *argv, "--password-file", password, TMPDIR=w.folder)


def start(where: str) -> None:
    remote = ["--store", where, "--store-password-file", str(password)]
    # Few tombstones, so that outcomes and keys have to come from their tables.
    w.start("--tombstones-max", "10", *(remote if "://" in where else []))


def contents(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def outcome_of(xid: str) -> str | None:
    status, answer = ask("transactions/" + xid)
    if status == 410:
        return None
    check("no record is never a plain 404 after a restore", status == 200, xid, answer)
    return "commit" if "Commit" in answer["status"] else "rollback"


def recover(acknowledged: list[str], surely_in_doubt: list[str]) -> None:
    """The operator's part."""
    hold = w.api("hold")
    check("it starts on hold", hold["held"] and hold["backup_taken"], hold)
    check("nothing begins", ask("transactions", {"name": "new"})[0] == 503)
    in_doubt = w.good("tx", "list", "--in-doubt", "--all", "-q").split()
    check("they are listed", set(surely_in_doubt) <= set(in_doubt), in_doubt)
    for xid in acknowledged:
        check(
            "what was acknowledged before is in the backup",
            xid not in in_doubt and outcome_of(xid) == bank.outcomes[xid],
            xid,
        )
    check("with its history", w.api("transactions/" + acknowledged[0])["history"])
    for xid in in_doubt:
        check("a client cannot decide it", ask(f"transactions/{xid}/rollback", {})[0] == 503)
        w.good("tx", bank.outcomes.get(xid, "rollback"), xid, "--yes", "--reason", "as the ledger says")
    until("phase two ends", lambda: not w.api("transactions")["transactions"])
    for xid in bank.unfinished():  # branches that the backup does not have
        outcome = outcome_of(xid) or bank.outcomes.get(xid, "rollback")
        for leg in list(bank.reserved[xid]):
            bank.finish(xid, leg, outcome)
    w.good("hold", "release", "--yes", "--reason", "all are decided")


def disaster(name: str, old: str, new: str) -> None:
    backup = folder / name
    keyed = {"name": "pay", "submit": True, "wait_ms": 30000, "deliveries": [{"to": f"{w.url}/commit/none/0"}]}
    messages = [must("messages", keyed, f"{name}-{i}")["xid"] for i in range(15)]
    load = Load()
    load.go_on()
    committed = Transfer().leg("debit").leg("credit")
    rolled_back = Transfer().leg("debit").leg("credit")
    growing = Transfer().leg("debit")
    abandoned = Transfer().leg("debit")
    empty = Transfer()
    acknowledged = list(load.done)
    done = store("backup", old, backup)
    check("the backup is taken", done.returncode == 0, done)

    committed.decide("commit")
    rolled_back.decide("rollback")
    growing.leg("credit").decide("commit")
    empty.leg("debit").leg("credit").decide("commit")
    load.go_on()
    w.stop(signal.SIGKILL)
    load.stop()

    check("it is one file and the name", sorted(contents(backup)) == ["coordinator", "treaty.db"])
    check(
        "only its owner can read it",
        not any(stat.S_IMODE(path.stat().st_mode) & 0o077 for path in [backup, *backup.iterdir()]),
    )
    check("it is sound", "is consistent" in w.good("store", "check", backup))
    saved = contents(backup)
    for taken in old, w.data:
        done = store("restore", backup, taken)
        check("nothing is overwritten", done.returncode == 5, done)
    if "://" not in old or "://" not in new:  # a cluster's node keeps its directory
        shutil.rmtree(w.data)
    done = store("restore", backup, new)
    check("it is restored", done.returncode == 0, done)
    check("the backup is unchanged", contents(backup) == saved)
    check("nothing is left over", not list(folder.glob("*partial*")))

    start(new)
    recover(acknowledged, [t.xid for t in (committed, rolled_back, growing, abandoned)])
    check("one that had no row yet is unknown", outcome_of(empty.xid) is None)
    for i, xid in enumerate(messages):
        check("an idempotency key still counts", must("messages", keyed, f"{name}-{i}")["xid"] == xid, name, i)


start(w.data)
assert servers.stdout
postgresql = servers.stdout.readline().split()[1]
mariadb = servers.stdout.readline().split()[1].replace(":treaty@", "@")
check("the servers are up", servers.stdout.readline() == "ready\n")
for missing in postgresql, folder / "nowhere":
    done = store("backup", missing, folder / "none")
    check("there is nothing to back up", done.returncode == 3, done)

disaster("of-sqlite", w.data, postgresql)
disaster("of-postgresql", postgresql, mariadb)
disaster("of-mariadb", mariadb, w.data)

last = Load()
last.go_on()
last.stop()
until("all is finished", lambda: not bank.unfinished())
check("nobody was told both ways", not bank.contradictions, bank.contradictions)
check(
    "the money is all there",
    sum(bank.balances) == ACCOUNTS * MONEY and bank.balances != [MONEY] * ACCOUNTS,
    bank.balances,
)
w.stop()

w.data = str(folder / "of-sqlite")
start(w.data)
check("treatyd holds on the backup itself, too", w.api("hold")["held"])
w.stop()
