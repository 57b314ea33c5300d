#!/usr/bin/env python3
"""A store that treatyd 0.10.0 left when it was killed opens whole, and still enforces what 0.10.0 has added.

usage: store_0_10_0.py TREATYD TREATY [--record]

One fixture has the same kinds of data as 0.7.0's. The other has owners of work, tokens of each new scope, keys,
exceptions for programs without a key, labels of locks and lists of tables. It began as 0.9.0's store with a key,
so it also has the exceptions that 0.10.0 made by itself, in a survey that the kill has interrupted.
The oracle is what record() has asked for.

--record writes both fixtures; give it the programs of 0.10.0.
"""

import base64
import hmac
import json
import os
import shutil
import signal
import socket
import struct
import sys
import tarfile
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
from fixture import LIMIT_S, World, check, check_equal, fetch, output, until  # noqa: E402
from store_0_6_0 import KEEP  # noqa: E402
from store_0_7_0 import FAKES, main  # noqa: E402

FIXTURE = FAKES / "store_0_10_0_access_killed.tar.xz"
# A clean stop moves the first half of the data into the tables. The kill leaves the second in the journal.
PLACES = {"tables": signal.SIGTERM, "journal": signal.SIGKILL}
SECRET = "078-05-1120"
HIRE = {"name": "hire", "strict": True, "steps": [{"name": "approve", "wait_for_answer_ms": 3650 * 86400000}]}
# The numbers of docs/reference/protocol.md in 0.10.0.
TYPES = {"hello": 1, "register": 4, "saga_show": 16, "waiters": 25}
TAGS = {
    "list": 1,
    "xid": 2,
    "name": 4,
    "application": 5,
    "instance": 6,
    "mode": 9,
    "resource": 10,
    "client_key": 12,
    "count": 15,
    "err": 17,
    "text": 21,
    "heartbeat_ms": 27,
    "coordinator": 28,
    "nonce": 29,
    "signature": 30,
    "input": 42,
    "key_id": 52,
    "signs": 53,
}


def prefixed(*parts: bytes) -> bytes:
    """Each part behind its length, as in a lock key and in the transcript of a hello."""
    return b"".join(struct.pack(">I", len(part)) + part for part in parts)


class Agent:
    """A connection of the agent protocol. Its hello is signed if it has a key."""

    def __init__(self, w: World, application: str, key: dict[str, str] | None = None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", w.agents), LIMIT_S)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(b"\0SP\0\0\x30\0\0")
        self.input.read(8)
        self.requests = 0
        names = {"application": application, "instance": os.urandom(4).hex()}
        if key:
            challenge, nonce = self.ask("hello", **names, signs=True), os.urandom(32)
            words = (text.encode() for text in ("treaty hello 1", "agent", *names.values(), key["key_id"]))
            transcript = prefixed(*words, challenge["coordinator"], challenge["nonce"], nonce, b"")
            signature = hmac.digest(base64.urlsafe_b64decode(key["secret"] + "="), transcript, "sha256")
            reply = self.ask("hello", **names, signs=True, key_id=key["key_id"], nonce=nonce, signature=signature)
        else:
            reply = self.ask("hello", **names)
        self.is_welcome = "heartbeat_ms" in reply

    def ask(self, request: str, **fields: int | str | bytes) -> dict[str, bytes]:
        self.requests += 1
        body = struct.pack(">BBQ", 1, TYPES[request], self.requests)
        for name, value in fields.items():
            if isinstance(value, int):
                value = value.to_bytes(1 if value is True else 8)
            body += bytes([TAGS[name]]) + prefixed(value.encode() if isinstance(value, str) else value)
        self.socket.sendall(struct.pack(">QI", 4 + len(body), 1 << 31) + body)
        rest, by_tag = self.input.read(int.from_bytes(self.input.read(8)))[14:], {}
        while rest:
            tag, length = struct.unpack_from(">BI", rest)
            by_tag[tag], rest = rest[5 : 5 + length], rest[5 + length :]
        return {name: by_tag[tag] for name, tag in TAGS.items() if tag in by_tag}

    def lock(self, xid: str, resource: str, table: str, value: str) -> str:
        """Registers a branch that locks the folded value, with the value as its label. Returns the refusal."""
        key, label = (prefixed(resource.encode(), table.encode(), text.encode()) for text in (value.upper(), value))
        labels = struct.pack(">I", 0) + prefixed(label)
        reply = self.ask(
            "register", xid=xid, mode=0, resource=resource, client_key=self.requests, list=key, input=labels
        )
        return reply["text"].decode() if "err" in reply else ""


def request(w: World, token: str, path: str, body: object = None) -> tuple[int, Any]:
    return fetch(f"http://127.0.0.1:{w.http}{path}", body, {"Authorization": "Bearer " + token})


def begin(w: World) -> str:
    return w.api("transactions", {"name": "holder", "timeout_ms": 3600000})["xid"]


def unpack(w: World, fixture: Path) -> None:
    os.mkdir(w.data, 0o700)
    output("tar", "--no-same-owner", "-xf", fixture, "-C", w.data)


def fill(w: World, place: str) -> dict[str, Any]:
    """Returns the secrets and the xids. Each name of a token, an application or a resource starts with the place."""
    scopes = {"owner": "service", "other": "service", "office": "backoffice", "prometheus": "metrics"}
    tokens = {
        name: w.api("tokens", {"label": f"{place}-{name}", "scopes": [scope]})["token"]
        for name, scope in scopes.items()
    }
    orders = {"plain": {}, "office": {"backoffice": True}, "narrow": {"resources": [place + "-own*"]}, "unsigned": {}}
    keys = {name: w.api(f"applications/{place}-{name}/keys", order) for name, order in orders.items()}
    w.good("key", "revoke", place + "-unsigned", keys.pop("unsigned")["key_id"], "--allow-unsigned")

    sagas = {}
    for state in "waiting", "finished":
        start = {"definition": HIRE, "input": {"tax_number": SECRET}}
        sagas[state] = request(w, tokens["owner"], "/api/v1/sagas", start)[1]["xid"]
    w.api(f"sagas/{sagas['finished']}/complete", {"step": "approve"})
    until("the saga has ended", lambda: w.api("transactions/" + sagas["finished"])["finished"])

    agent = Agent(w, place + "-plain", keys["plain"])
    report = agent.ask("waiters", resource=place + "-db", name="shop", count=3, input="account,item")
    check_equal("the list's version", report.get("count"), (3).to_bytes(8))
    check_equal("the branch's refusal", agent.lock(begin(w), place + "-db", "account", "Ann of " + place), "")
    return {"tokens": tokens, "keys": keys, "sagas": sagas}


def record(w: World) -> None:
    unpack(w, FAKES / "store_0_9_0_keys.tar.xz")
    stored = {}
    for place, how in PLACES.items():
        w.start(*KEEP)
        until("the old transactions name two programs", lambda: len(w.api("setup")["keyless_applications"]) >= 2)
        stored[place] = fill(w, place)
        w.stop(how)
    Path(w.data, "stored.json").write_text(json.dumps(stored, indent=1))
    with tarfile.open(FIXTURE, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
        for path in (*sorted(Path(w.data).glob("treaty.db*")), Path(w.data, "stored.json")):
            tar.add(path, path.name)
    shutil.rmtree(w.data)


def check_owners(w: World, place: str, tokens: dict[str, str], keys: dict[str, Any], sagas: dict[str, str]) -> None:
    for xid in sagas.values():
        readers = [name for name in tokens if SECRET in str(request(w, tokens[name], "/api/v1/sagas/" + xid))]
        check_equal("the tokens that read the saga", readers, ["owner", "office"])
    for name, reads in ("plain", False), ("office", True):
        reply = Agent(w, f"{place}-{name}", keys[name]).ask("saga_show", xid=sagas["waiting"])
        check_equal(f"whether the key {name} reads the saga", "err" not in reply, reads)
    check_equal("the scrape", request(w, tokens["prometheus"], "/metrics")[0], 200)


def check_keys(w: World, place: str, keys: dict[str, Any]) -> None:
    check("an application with a key must sign", not Agent(w, place + "-plain").is_welcome)
    narrow = Agent(w, place + "-narrow", keys["narrow"])
    check("a restricted key has no other resource", narrow.lock(begin(w), "theirs", "item", "1"))
    check_equal("the refusal of its own", narrow.lock(begin(w), place + "-own", "item", os.urandom(4).hex()), "")


def check_locks(w: World, place: str, keys: dict[str, Any]) -> None:
    check("the lock has its label", f"account('Ann of {place}')" in [lock["key"] for lock in w.api("locks")["locks"]])
    agent, resource = Agent(w, place + "-plain", keys["plain"]), place + "-db"
    check("its key conflicts", agent.lock(begin(w), resource, "account", "ann of " + place))
    check("an unlisted table is refused", "member is not listed" in agent.lock(begin(w), resource, "member", "1"))
    check_equal("the refusal of a listed one", agent.lock(begin(w), resource, "item", os.urandom(4).hex()), "")


def check_access(w: World) -> None:
    unpack(w, FIXTURE)
    stored = json.loads(Path(w.data, "stored.json").read_text())
    keyless = ["journal-unsigned", "nightly", "stock", "tables-unsigned"]
    for _ in "as 0.10.0 left it", "after another kill":
        w.good("store", "check", w.data)
        w.start(*KEEP)
        admitted = [name for name in (*keyless, "relay", "stranger") if Agent(w, name).is_welcome]
        check_equal("the programs that need no key", admitted, keyless)
        for place, found in stored.items():
            check_owners(w, place, **found)
            check_keys(w, place, found["keys"])
            check_locks(w, place, found["keys"])
        w.stop(signal.SIGKILL)


main(FAKES / "store_0_10_0_killed.tar.xz")
world = World(*sys.argv[1:3])
if "--record" in sys.argv:
    record(world)
else:
    check_access(world)
shutil.rmtree(world.folder)
