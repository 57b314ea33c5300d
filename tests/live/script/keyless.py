#!/usr/bin/env python3
"""Once a key exists, programs without one are refused, except those that the store lists.

usage: keyless.py TREATYD TREATY [--record | --record-list | PART OF A CASE'S NAME …]

--record writes the fixture with a key; give it the treatyd of 0.9.0.
--record-list writes the one with a list; give it the treatyd of 0.10.0.
"""

import itertools
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tarfile
from datetime import datetime
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import World, check, check_equal, free_port, output, select_cases, until  # noqa: E402

FIXTURE = Path(__file__).parents[2] / "fakes/store_0_9_0_keys.tar.xz"
LIST_FIXTURE = FIXTURE.with_name("store_0_10_0_keyless.tar.xz")
HELLO, BEGIN, REGISTER, COMMIT, WELCOME = 1, 3, 4, 6, 64
LIST, XID, NAME, APPLICATION, INSTANCE, MODE, RESOURCE, CLIENT_KEY, TEXT = 1, 2, 4, 5, 6, 9, 10, 12, 21
REMEDY = "every program needs one: give the application a key (treaty key create)"


class Program:
    """An agent without a key, which speaks docs/reference/protocol.md. `refusal` is empty if it is admitted."""

    def __init__(self, w: World, application: str) -> None:
        self.link = socket.create_connection(("127.0.0.1", w.agents), 90)
        self.input = self.link.makefile("rb")
        self.link.sendall(b"\0SP\0\0\x30\0\0")
        self.input.read(8)
        kind, fields = self.ask(HELLO, {APPLICATION: application.encode(), INSTANCE: b"i1", LIST: b"db"})
        self.refusal = "" if kind == WELCOME else fields[TEXT].decode()

    def ask(self, kind: int, fields: dict[int, bytes]) -> tuple[int, dict[int, bytes]]:
        frame = struct.pack(">IBBQ", 0x80000001, 1, kind, 1)
        frame += b"".join(struct.pack(">BI", tag, len(value)) + value for tag, value in fields.items())
        self.link.sendall(struct.pack(">Q", len(frame)) + frame)
        body = self.input.read(*struct.unpack(">Q", self.input.read(8)))
        found, at = {}, 14
        while at < len(body):
            tag, size = struct.unpack_from(">BI", body, at)
            found[tag], at = body[at + 5 : at + 5 + size], at + 5 + size
        return body[5], found

    def close(self) -> None:
        self.input.close()
        self.link.close()


def refusal(w: World, application: str) -> str:
    program = Program(w, application)
    program.close()
    return program.refusal


def doctor(w: World) -> list[tuple[str, str]]:
    findings = json.loads(w.treaty("doctor", "--json").stdout)["findings"]
    return [(f["status"], f["what"]) for f in findings if f["code"] == "agents_auth"]


def restart(w: World, *flags: str) -> None:
    w.api("tokens", {"label": "flush", "scopes": ["read"]})  # its response waits for all earlier writes
    w.stop(signal.SIGKILL)
    w.start(*flags)


def record(w: World) -> None:
    """The relay has a key. One program's transaction is archived, and another's is active."""
    w.start()
    w.api("applications/relay/keys", {})
    nightly, stock = Program(w, "nightly"), Program(w, "stock")
    nightly.ask(COMMIT, {XID: nightly.ask(BEGIN, {NAME: b"report"})[1][XID]})
    xid = w.api("transactions", {"name": "open", "timeout_ms": 600000})["xid"].encode()
    one = struct.pack(">Q", 1)
    stock.ask(REGISTER, {XID: xid, MODE: one, RESOURCE: b"db", CLIENT_KEY: one})
    for _ in range(1200):  # the first transaction is not on the archive's first page
        w.api(f"transactions/{w.api('transactions', {'name': 'filler'})['xid']}/commit", {})
    w.stop(signal.SIGKILL)
    w.start()
    w.stop()
    pack(w, FIXTURE)


def record_list(w: World) -> None:
    """0.10.0 lists whom the store of 0.9.0 has served, and stops while it still admits every application."""
    start_on(w, FIXTURE)
    until("its transactions name two", lambda: listed(w) == ["nightly", "stock"])
    check("an idle agent reconnects", not refusal(w, "idle") and w.api("setup")["keyless_survey"])
    w.stop()
    pack(w, LIST_FIXTURE)


def pack(w: World, fixture: Path) -> None:
    with tarfile.open(fixture, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
        for path in sorted(Path(w.data).glob("treaty.db*")):
            tar.add(path, path.name)


def start_on(w: World, fixture: Path, *flags: str) -> None:
    os.mkdir(w.data, 0o700)
    output("tar", "--no-same-owner", "-xf", fixture, "-C", w.data)
    w.start(*flags)


def listed(w: World) -> list[str]:
    return sorted(w.api("setup")["keyless_applications"])


def a_refused_agent_backs_off(w: World) -> None:
    w.start("--agents-auth=required")
    database = f"postgresql://agent@127.0.0.1:{free_port()}/down"
    argv = [w.program, "agent", "--coordinator", f"tcp://127.0.0.1:{w.agents}", "--database", database]
    with subprocess.Popen(argv, stderr=subprocess.PIPE, text=True) as agent:
        refusals = list(itertools.islice((line for line in agent.stderr or () if "--key-file" in line), 7))
        agent.kill()
    times = [datetime.fromisoformat(line.split()[0].removeprefix("time=")) for line in refusals]
    check("the pauses double", len(times) == 7 and (times[-1] - times[0]).total_seconds() > 1.5, refusals)


def the_first_key_is_confirmed_and_refuses_strangers(w: World) -> None:
    w.start()
    connected = Program(w, "stock")
    check_equal("without keys, it is admitted", connected.refusal, "")
    path = w.folder + "/relay.key"
    create = ["key", "create", "relay", "--out", path]
    done = w.treaty(*create)
    check("a script needs --yes", done.returncode == 2 and "stock (i1)" in done.stderr and "--yes" in done.stderr, done)
    status, problem = w.request("applications/relay/keys", {})
    check("so does the API", status == 409 and "stock" in problem["detail"], problem)
    for answer in "no", "yes":
        check("there is no key yet", not os.path.exists(path) and not w.api("applications/relay/keys")["keys"])
        keyboard, terminal = os.openpty()
        os.write(keyboard, answer.encode() + b"\n")
        subprocess.run([w.program, *create], stdin=terminal, env=w.environment(), capture_output=True, check=False)
    for _ in "before", "after a restart":
        check("a stranger is refused", all(REMEDY in refusal(w, name) for name in ("other", "stock")))
        check_equal("the doctor", doctor(w), [("ok", "each agent needs a key")])
        restart(w)
    connected.close()

    def revoke(application: str, *flags: str) -> subprocess.CompletedProcess[str]:
        [key] = w.api(f"applications/{application}/keys")["keys"]
        return w.treaty("key", "revoke", application, key["key_id"], *flags)

    w.good("key", "create", "stock")
    check("a revoked key lets nobody in", revoke("stock").returncode == 0 and REMEDY in refusal(w, "stock"))
    w.good("key", "create", "stock")
    revoke("stock", "--allow-unsigned")
    restart(w)
    check("unless that is asked for", not refusal(w, "stock") and refusal(w, "other") and "stock" in doctor(w)[0][1])
    check("the last key stays", "--allow-unsigned" in revoke("relay").stderr)
    revoke("relay", "--allow-unsigned")
    check_equal("without it, everybody is admitted", refusal(w, "other"), "")
    w.good("key", "create", "relay", "--yes")
    check("a new first key makes no exception", REMEDY in refusal(w, "stock"))


def a_key_from_a_file_refuses_strangers(w: World) -> None:
    key = Path(w.folder, "credentials/relay.key")
    key.parent.mkdir()
    key.touch(0o600)
    key.write_text(f"key_id = first\nsecret = {'A' * 43}\n")
    w.start(f"--credentials-dir={key.parent}")
    check("at first", REMEDY in refusal(w, "other"))
    restart(w)
    check("and after a restart", REMEDY in refusal(w, "other"))


def stored_exceptions_stay_and_get_no_others(w: World) -> None:
    start_on(w, LIST_FIXTURE)
    check_equal("the list is loaded", listed(w), ["idle", "nightly", "stock"])
    check("each is admitted", not any(refusal(w, name) for name in listed(w)))
    check("nobody else is", REMEDY in refusal(w, "other") and "must sign" in refusal(w, "relay"))
    check("the doctor names each", all(f" {name}," in str(doctor(w)) for name in listed(w)), doctor(w))
    w.good("key", "create", "stock")
    restart(w)
    check("until it has a key", "must sign" in refusal(w, "stock") and listed(w) == ["idle", "nightly"])
    restart(w, "--agents-auth=required")
    check("or keys are required", refusal(w, "nightly"))
    w.stop()
    for command in "check", "dump":
        w.good("store", command, w.data)


def a_store_with_keys_and_no_list_makes_no_exception(w: World) -> None:
    start_on(w, FIXTURE)
    check("its key counts", "must sign" in refusal(w, "relay"))
    check("even its old applications are refused", REMEDY in refusal(w, "nightly") and listed(w) == [])


def a_downgrade_admits_no_stranger(w: World) -> None:
    """0.10.0 admits every application while the list's row is missing, or has the value 1."""
    for fixture in FIXTURE, LIST_FIXTURE:
        start_on(w, fixture)
        w.stop()
        rows = map(json.loads, w.good("store", "dump", w.data).splitlines())
        check_equal(fixture.name, [row["value"] for row in rows if row.get("id") == str(2**59)], ["0"])
        shutil.rmtree(w.data)


CASES = (
    a_refused_agent_backs_off,
    the_first_key_is_confirmed_and_refuses_strangers,
    a_key_from_a_file_refuses_strangers,
    stored_exceptions_stay_and_get_no_others,
    a_store_with_keys_and_no_list_makes_no_exception,
    a_downgrade_admits_no_stranger,
)
RECORDERS = {"--record": record, "--record-list": record_list}
for case in [RECORDERS[sys.argv[-1]]] if sys.argv[-1] in RECORDERS else select_cases(CASES, sys.argv[3:]):
    world = World(*sys.argv[1:3])
    case(world)
    world.kill()
    shutil.rmtree(world.folder)
