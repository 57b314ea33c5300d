#!/usr/bin/env python3
"""What treatyd answers is what docs/openapi.json says.

usage: openapi.py SOURCE_DIR TREATYD [CASE…]

Transactions of every mode are brought into every state that can be reached
without a database; each operation is called well and badly. Of every answer
the status must be listed, the type of content be the right one, and the body
be valid, with all members that are listed and none that are not. What breaks
the schema of a body in one place (a member missing, unknown, of another type,
too long, …) must be refused. In the end every operation has given each good
answer and each code that is listed for it, but for those named below; only a
run of all cases checks that.
"""
import copy
import http.client
import itertools
import json
import os
import re
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote, urlsplit

from fixture import select_cases
from free_port import free_port

sys.path.append(os.path.join(sys.argv[1], "tests"))
from libraries import jsonschema  # noqa: E402

source, treatyd = sys.argv[1:3]
NOBODY = "http://127.0.0.1:%d" % free_port()  # may not be called
wrong, seen, counts = [], set(), {"calls": 0, "broken": 0}
# What takes a failing store, a full memory, a bug, or a stop in the right
# moment: the unit tests have those.
WHY = {"reason": "r"}
RARE = {"internal", "no_memory", "store_failed", "closing", "outcome_unknown"}
# What takes another request in the midst of this one.
RACES = {("message", "wrong_state"), ("message", "transaction_not_found"),
         ("replay", "wrong_state"), ("giveUpLetter", "wrong_state"),
         ("testWebhook", "wrong_state"), ("testWebhook", "no_webhook"),
         ("setUser", "changed"), ("changePassword", "changed"),
         # … or more than a test can make
         ("setUser", "too_many"), ("addUser", "too_many"),
         ("addUser", "limit_reached"), ("createToken", "limit_reached"),
         ("moveGroup", "wrong_state"), ("createJob", "limit_reached"),
         ("startJob", "limit_reached"), ("startJob", "wrong_state"),
         ("createToken", "wrong_state"), ("setToken", "wrong_state"),
         ("queue", "limit_reached"), ("queue", "deadlock")}
# What only a group of coordinators does: live/group has it.
GROUPS = {"group", "moveGroup"}
# What takes an identity provider: console/sso has it.
OIDC = {"beginOidcLogin", "finishOidcLogin"}
RACES |= {(name, code) for name in OIDC for code in (
    "oidc_failed", "oidc_no_role", "too_many", "limit_reached")}
# Of people who are logged in: no token will do.
OWN = {"logout", "changePassword"}
# Who may ask for anything may ask for these; but for the first login.
ALL_MAY = {"countAgents", "showTransaction", "showMessage", "showSaga", "me"}
with open(os.path.join(source, "docs/openapi.json"), "rb") as file:
    text = file.read()
doc = json.loads(text)


# ---- the description ----

def of(thing):
    while "$ref" in thing:
        at = doc
        for part in thing["$ref"].removeprefix("#/").split("/"):
            at = at[part]
        thing = at
    return thing


def close(thing):
    """A member of an answer that is not listed is a mistake here, though
    clients should bear it."""
    if isinstance(thing, dict):
        for value in list(thing.values()):
            close(value)
        if thing.get("type") == "object" and "properties" in thing:
            thing.setdefault("additionalProperties", False)
    elif isinstance(thing, list):
        for value in thing:
            close(value)


closed = copy.deepcopy(doc["components"])
close(closed)
validators = {}


def errors_of(schema, value, components):
    key = (id(schema), id(components))
    if key not in validators:
        validators[key] = (schema, jsonschema.Draft202012Validator(
            {"allOf": [schema], "components": components}))
    return validators[key][1].iter_errors(value)


def is_valid(schema, value):
    return next(iter(errors_of(schema, value, doc["components"])), None) is None


# ---- calls ----

def events_in(stream):
    """Name and data of each, as they come."""
    name = None
    for line in stream:
        field, _, value = line.decode().rstrip("\n").partition(": ")
        if field == "event":
            name = value
        elif field == "data":
            yield name, json.loads(value)


class Answer:
    def __init__(self, response, method):
        self.status = response.status
        self.headers = response.headers
        self.type = (response.headers["Content-Type"] or "").split(";")[0]
        if self.type == "text/event-stream":
            self.events = events_in(response) if method != "HEAD" else ()
            self.bytes, self.json, self.code = b"", "", None
            return
        self.bytes = response.read()
        self.json = (self.bytes.decode() if self.type == "text/csv" else
                     json.loads(self.bytes) if self.bytes else None)
        self.code = self.json.get("code") if self.status >= 400 and \
            method != "HEAD" else None


def send(method, target, body=None, headers=None, chunked=False):
    """Headers that are None are left out."""
    connection = http.client.HTTPConnection("127.0.0.1", world.http, timeout=70)
    sent = {"Host": "127.0.0.1:%d" % world.http,
            "Authorization": "Bearer " + world.token}
    if body is not None:
        sent["Content-Type"] = "application/json"
        sent["Content-Length"] = str(len(body))
    sent.update(headers or {})
    connection.putrequest(method, target, skip_host=True,
                          skip_accept_encoding=True)
    for name, value in sent.items():
        if value is not None:
            connection.putheader(name, value)
    connection.endheaders()
    if chunked:
        connection.send(b"0\r\n\r\n")
    elif body:
        connection.send(body)
    answer = Answer(connection.getresponse(), method)
    if answer.type == "text/event-stream":
        answer.connection = connection  # kept as long as the answer is
    else:
        connection.close()
    return answer


def complain(where, what):
    wrong.append("%s: %s" % (where, what))


def check(where, response, answer, operation):
    """`response` is the description's, for the status that came."""
    content = of(response).get("content")
    seen.add((operation, answer.status, answer.code))
    if content is None:
        if answer.bytes:
            complain(where, "%d with a body" % answer.status)
        return
    if answer.type not in content:
        complain(where, "%d of type %s" % (answer.status, answer.type))
        return
    for error in errors_of(content[answer.type]["schema"], answer.json, closed):
        complain(where, "%d, at %s: %s" % (
            answer.status, "/".join(map(str, error.absolute_path)) or "/",
            error.message[:300]))
    problem = of(response).get("x-problem")
    if problem and (answer.json["status"] != problem["status"] or
                    answer.code not in problem["codes"]):
        complain(where, "%d %s is not listed" % (answer.status, answer.code))
    if answer.code == "bad_query" and "parameter" not in answer.json:
        complain(where, "it is not said which parameter")
    for name, header in of(response).get("headers", {}).items():
        if of(header).get("required", True) and name not in answer.headers:
            complain(where, "no header " + name)


def operations():
    for path, item in doc["paths"].items():
        for method, operation in item.items():
            yield method.upper(), path, operation


by_id = {operation["operationId"]: (method, path, operation)
         for method, path, operation in operations()}


def target_of(path, names, query=""):
    return re.sub(r"\{(\w+)\}", lambda m: quote(str(names[m[1]]), safe=""),
                  path) + query


def call(name, /, body=None, expect=None, query="", headers=None, raw=None,
         **names):
    """Call an operation and hold the answer against its description. `expect`
    is a status, or a problem's code."""
    method, path, operation = by_id[name]
    if method == "POST" and raw is None:
        raw = b"" if body is None else json.dumps(body).encode()
    if name in OWN and "Authorization" not in (headers or {}):
        headers = {**world.session, **(headers or {})}
    answer = send(method, target_of(path, names, query), raw, headers)
    counts["calls"] += 1
    where = "%s %s %s %s" % (name, names, query, (raw or b"")[:300])
    response = operation["responses"].get(str(answer.status))
    if response is None:
        complain(where, "%d is not listed: %s" %
                 (answer.status, answer.bytes[:300]))
    else:
        check(where, response, answer, name)
    if expect is not None and expect not in (answer.status, answer.code):
        complain(where, "%s, not %s: %s" % (answer.status, expect,
                                            answer.bytes[:400]))
    return answer


# ---- what is there to be called ----

def wait_for(what, look, seconds=90):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        got = look()
        if got:
            return got
        time.sleep(0.02)
    return sys.exit("waited for " + what)


class Participant(BaseHTTPRequestHandler):
    """/ok does it, /no refuses, /later and /bad never know."""
    protocol_version = "HTTP/1.1"

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        status = {"/ok": 200, "/no": 409, "/later": 425}.get(
            urlsplit(self.path).path, 500)
        body = b'{"error": "no", "message": "never"}' if status == 409 else b"{}"
        self.send_response(status)
        self.send_header("TX-Receipt", "participant")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = answer

    def log_message(self, *args):
        pass


class World:
    def __init__(self, folder, *flags):
        self.folder, self.flags = folder, flags
        self.http, self.agents = free_port(), free_port()
        self.token = ""
        server = ThreadingHTTPServer(("127.0.0.1", 0), Participant)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.url = "http://127.0.0.1:%d" % server.server_address[1]

    def start(self, *more):
        secret = self.folder + "-secret"
        with open(secret, "w", encoding="ascii") as f:
            f.write("s" * 32)
        os.chmod(secret, 0o600)
        more += ("--webhook-url", self.url + "/ok",
                 "--webhook-secret-file", secret)
        self.process = subprocess.Popen(
            [treatyd, "--data-dir", self.folder, "--coordinator",
             "127.0.0.1:7090", "--agents-listen",
             "tcp://127.0.0.1:%d" % self.agents, "--http-listen",
             "127.0.0.1:%d" % self.http, "--http-targets", self.url + "/",
             "--log-level", "error", "--retry-first", "20ms", "--retry-max",
             "100ms", "--attempts-max", "6", *self.flags, *more])
        wait_for("treatyd", self.is_up)
        with open(self.folder + "/token", encoding="ascii") as f:
            self.token = f.read().strip()

    def is_up(self):
        try:
            return send("GET", "/readyz").status == 200
        except OSError:
            return False

    def stop(self):
        self.process.terminate()
        self.process.wait(20)


class Agent:
    """Speaks docs/reference/protocol.md: one AT branch, which is dirty at first."""

    def __init__(self):
        self.tc = socket.create_connection(("127.0.0.1", world.agents))
        self.inn = self.tc.makefile("rb")
        self.tc.sendall(bytes.fromhex("0053500000300000"))
        self.inn.read(8)
        self.commands = 0

    def send(self, kind, number, *fields):
        body = struct.pack(">BBQ", 1, kind, number)
        for tag, value in fields:
            if isinstance(value, int):
                value = struct.pack(">Q", value)
            body += struct.pack(">BI", tag, len(value)) + value
        self.tc.sendall(struct.pack(">QI", 4 + len(body),
                                    number & 0x7fffffff | 1 << 31) + body)

    def receive(self):
        size, _ = struct.unpack(">QI", self.inn.read(12))
        body, fields, at = self.inn.read(size - 4), {}, 10
        while at < len(body):
            tag, size = struct.unpack(">BI", body[at:at + 5])
            fields[tag] = body[at + 5:at + 5 + size]
            at += 5 + size
        return body[1], int.from_bytes(body[2:10], "big"), fields

    def ask(self, kind, *fields):
        self.send(kind, 1000 + kind, *fields)
        while True:
            got, number, answer = self.receive()
            if got in (64, 66) and number == 1000 + kind:
                return answer

    def serve(self):
        detail = {"rows": [{"table": "stock", "key": {"id": 1}, "columns": [{"name": "n", "type": "int", "now": "2"}]}]}
        try:
            while True:
                kind, number, command = self.receive()
                if kind == 67:
                    self.commands += 1
                    dirty = self.commands == 1
                    self.send(11, number, (2, command[2]), (3, command[3]),
                              (14, 10 if dirty else 8),
                              (22, json.dumps(detail).encode() if dirty
                               else b""))
        except (OSError, ValueError, struct.error):
            return

    def dirty(self):
        """xid and branch of a transaction whose AT branch is rolled back."""
        self.ask(1, (5, b"shop"), (6, b"0123456789abcdef"), (1, b"db"),
                 (40, b"1.2.3"))
        xid = self.ask(3, (4, b"dirty"))[2]
        branch = self.ask(4, (2, xid), (10, b"db"), (12, 1))[3]
        threading.Thread(target=self.serve, daemon=True).start()
        return xid.decode(), str(int.from_bytes(branch, "big"))


def is_hung(xid):
    return lambda: call("showTransaction", xid=xid).json["hung"]


def is_finished(xid):
    return lambda: call("showTransaction", xid=xid).json["finished"]


def urls(value):
    """An example of the description, with our participant in it."""
    return json.loads(json.dumps(value).replace("http://127.0.0.1:8081",
                                                world.url))


def examples(name):
    body = by_id[name][2]["requestBody"]["content"]["application/json"]
    return {key: urls(e["value"]) for key, e in body["examples"].items()}


# ---- transactions of all kinds in all states ----

def begin(**more):
    return call("begin", dict({"name": "t"}, **more), 201).json["xid"]


def register(xid, expect=201, **body):
    got = call("register", body, expect, xid=xid)
    return got.json.get("branch")


def tcc(how="/ok"):
    return {"mode": "TCC", "confirm": world.url + how, "cancel": world.url + how}


def look(xid, *shows):
    for show in ("showTransaction", *shows):
        call(show, expect=200, xid=xid)
        call(show, expect=200, xid=xid.split(":")[-1])


def transactions():
    for way in ("commit", "rollback"):
        for branch in (tcc(), {"mode": "SAGA", "compensate": world.url + "/ok"},
                       {"mode": "XA", "commit": world.url + "/ok",
                        "rollback": world.url + "/ok"},
                       {"mode": "MSG", "to": world.url + "/ok"}):
            xid = begin(timeout_ms=600000)
            branch_id = register(xid, **branch)
            for body in examples("report").values():
                call("report", body, 400 if branch["mode"] == "MSG" else 200,
                     xid=xid, branch=branch_id)
            call("report", body, "branch_not_found", xid=xid, branch="99")
            for body in examples("work").values():
                call("work", body, 200, xid=xid)
            look(xid)
            stale(way, WHY, xid)
            call(way, examples(way)["wait"], 200, xid=xid)
            look(xid)
            call(way, {}, 200, xid=xid)
            call("commit" if way == "rollback" else "rollback", {},
                 "wrong_state", xid=xid)
            call("register", tcc(), "wrong_state", xid=xid)
            call("work", examples("work")["open"], "wrong_state", xid=xid)
            call("queue", examples("queue")["queue"], "wrong_state", xid=xid)
            call("report", {"status": "PhaseOne_Done"}, "wrong_state", xid=xid,
                 branch=branch_id)


def waiting_and_hung():
    for way, op in (("commit", "confirm"), ("rollback", "cancel")):
        for how in ("/bad", "/later", "/no"):
            xid = begin()
            branch = register(xid, data={"n": 1}, headers={"X-Key": "secret"},
                              lock_keys=[{"table": how, "key": [way]}],
                              **tcc(how))
            call(way, {}, 200, xid=xid)
            if how == "/no":
                wait_for(op + " to hang", is_hung(xid))
                stale("retryTransaction", WHY, xid)
                stale("retryBranch", WHY, xid, branch=branch)
            look(xid)
            call("retryTransaction", examples("retryTransaction")["reason"],
                 200, xid=xid)
            look(xid)
            call("retryBranch", examples("retryBranch")["reason"], 200,
                 xid=xid, branch=branch)
            call("retryBranch", WHY, "branch_not_found", xid=xid, branch="99")
            look(xid)
    for timeout_ms in 50, 1000, 20000:  # it may be over too soon
        xid = begin(timeout_ms=timeout_ms)
        if call("register", tcc(), xid=xid).status == 201:
            break
    wait_for("a time-out", is_finished(xid))
    look(xid)
    agent = begin()
    register(agent, mode="TCC", resource="nobody", application="bank")
    call("commit", {"wait_ms": 30}, 200, xid=agent)
    look(agent)
    world.kept = begin(timeout_ms=600000)
    world.branch = register(world.kept, **tcc())
    call("retryTransaction", WHY, "wrong_state", xid=world.kept)
    call("retryBranch", WHY, "wrong_state", xid=world.kept, branch=world.branch)


def dirty():
    xid, branch = Agent().dirty()
    say = examples("resolve")
    call("resolve", say["undo"], "wrong_state", xid=xid, branch=branch)
    call("resolve", say["undo"], "bad_request", xid=world.kept,
         branch=world.branch)
    call("rollback", {}, 200, xid=xid)
    wait_for("a dirty branch", is_hung(xid))
    look(xid)
    row = {"table": "stock", "key": {"id": 1}, "choice": "values", "values": {"n": "9,940"}}
    for values, answer in (({"choice": "keep", "a": "b" * 20000}, "limit_reached"),
                           ({"rows": []}, "resolution_incomplete"), ({"rows": [row]}, "value_refused")):
        call("resolve", dict(say["undo"], resolution="values", values=values), answer, xid=xid, branch=branch)
    call("resolve", say["undo"], "branch_not_found", xid=xid, branch="99")
    agents = call("listAgents", expect=200).json["agents"]
    if not [a for a in agents if a["instance"] == "0123456789abcdef" and
            a["resources"] == ["db"] and a["version"] == "1.2.3"]:
        complain("listAgents", agents)
    stale("resolve", say["keep"], xid, branch=branch)
    call("resolve", say["keep"], 200, xid=xid, branch=branch)
    wait_for("the end of a dirty branch", is_finished(xid))
    look(xid)


def stale(name, body, xid, **names):
    """An order on what was seen before, and one that only asks."""
    call(name, dict(body, revision="1"), "changed", xid=xid, **names)
    for _ in range(20):  # it may be retried, and so change, in between
        before = call("showTransaction", xid=xid).json
        told = call(name, body, 200, "?dry_run=1", xid=xid, **names).json
        after = call("showTransaction", xid=xid).json
        if before["revision"] == after["revision"]:
            break
    else:
        complain(name, "a dry run changed " + xid)
    if told.get("change", {}).get("before", {}).get("status") != \
            before["status"]:
        complain(name, "a dry run told %s" % told)


def registrations():
    xid = begin(timeout_ms=600000)
    call("report", {"status": "PhaseOne_Done", "data": "x" * 20000},
         "limit_reached", xid=world.kept, branch=world.branch)
    call("register", examples("register")["topic"], "topic_not_found", xid=xid)
    for body in examples("subscribe").values():
        call("subscribe", body, 200, topic="orders")
    for body in examples("register").values():
        call("register", body, 201, xid=xid)
    call("unsubscribe", None, 200, topic="orders", subscriber="stock")
    key = {"Idempotency-Key": "order-7"}
    one = call("begin", examples("begin")["full"], 201, headers=key).json
    two = call("begin", examples("begin")["full"], 200, headers=key).json
    if one["xid"] != two["xid"]:
        complain("begin", "an Idempotency-Key gave two transactions")
    call("begin", dict(examples("begin")["full"], name="sell"),
         "idempotency_key_reused", headers=key)
    key = {"Idempotency-Key": "k"}
    one = call("register", tcc(), 201, headers=key, xid=xid).json
    two = call("register", tcc(), 201, headers=key, xid=xid).json
    if one != two:
        complain("register", "an Idempotency-Key gave two branches")
    call("register", dict(tcc(), headers={"X-Try": "2"}), 201, headers=key, xid=xid)
    for url in ("confirm", "cancel"):
        call("register", {**tcc(), url: tcc()[url] + "2"}, "bad_request", headers=key, xid=xid)
    call("register", dict(tcc(), confirm=NOBODY + "/"),
         "target_not_allowed", xid=xid)
    look(xid)


def locks():
    def locking(row, wait):
        return dict(tcc(), lock_wait_ms=wait, lock_keys=[
            {"table": "account", "key": [row]}])

    a, b = begin(timeout_ms=600000), begin(timeout_ms=600000)
    register(a, **locking("a", 0))
    register(b, **locking("b", 0))
    call("register", locking("a", 0), "lock_conflict", xid=b)
    call("register", locking("a", 50), "lock_timeout", xid=b)
    waits = threading.Thread(target=call, args=("register",
                                                locking("b", 60000)),
                             kwargs={"xid": a})
    waits.start()
    wait_for("a waiter", lambda: call("stats").json["core"]["waiters_now"])
    call("register", locking("a", 60000), "deadlock", xid=b)
    edges = call("listWaits", expect=200).json["edges"]
    if [(e["waiter"], e["holder"], e["key"]) for e in edges] != [
            (a, b, "account('b')")]:
        complain("listWaits", edges)
    blockers = call("listBlockers", expect=200, query="?xid=" + b).json["blockers"]
    if [(x["xid"], x["waiting"]) for x in blockers] != [(b, 1)]:
        complain("listBlockers", blockers)
    held = call("listLocks", expect=200, query="?waited_for=1").json["locks"]
    if [(l["xid"], l["waiters"]) for l in held] != [(b, 1)]:
        complain("listLocks", held)
    follow("listLocks", "?limit=1", "locks")
    for query in ("?resource=nobody", "?key=account", "?limit=1000"):
        call("listLocks", expect=200, query=query)
    look(a)
    call("rollback", {"wait_ms": 10000}, 200, xid=b)
    waits.join()
    call("rollback", {"wait_ms": 10000}, 200, xid=a)


def queue():
    holder, a, b = (begin(timeout_ms=600000) for _ in range(3))
    row = {"rows": ["stock/1@" + holder]}
    call("queue", row, "lock_conflict", xid=a)
    call("queue", row | {"wait_ms": 50}, "lock_timeout", xid=a)
    for rows in ([], ["stock"], [1], ["stock/1@" + holder, "a b/1@" + holder]):
        call("queue", {"rows": rows}, 400, xid=a)
    waits = threading.Thread(target=call, args=("queue", row | {"wait_ms": 60000}, 200), kwargs={"xid": a})
    waits.start()
    wait_for("a waiter", lambda: call("stats").json["core"]["waiters_now"])
    blockers = call("listBlockers", expect=200, query="?xid=" + holder).json["blockers"]
    if [(x["xid"], x["waiting"]) for x in blockers] != [(holder, 1)]:
        complain("listBlockers", blockers)
    call("commit", {}, 200, xid=holder)
    waits.join()
    call("queue", examples("queue")["queue"], 200, xid=b)
    if "reason" in call("claimVerdict", {}, 200, xid=b).json:
        complain("claimVerdict", "a reason for a transaction that was no victim")
    for xid in (a, b):
        call("rollback", {}, 200, xid=xid)


def limits():
    xid = begin(timeout_ms=600000)
    while call("register", tcc(), xid=xid).status == 201:
        pass
    if call("register", tcc(), "limit_reached", xid=xid).status != 422:
        complain("register", "a client would wait for room beyond branches_max")
    for key in itertools.count():
        if call("work", {"key": str(key), "status": "open"}, xid=xid).status != 200:
            break
    call("rollback", {}, 200, xid=xid)


def messages():
    say = examples("message")
    done = call("message", say["submit"], 201).json["xid"]
    look(done, "showMessage")
    xid = call("message", say["prepare"], 201).json["xid"]
    look(xid, "showMessage")
    stale("submit", WHY, xid)
    stale("abort", WHY, xid)
    call("submit", examples("submit")["wait"], 200, xid=xid)
    call("submit", {}, 200, xid=xid)
    call("abort", {}, "wrong_state", xid=xid)
    xid = call("message", say["prepare"], 201).json["xid"]
    call("abort", examples("abort")["wait"], 200, xid=xid)
    call("submit", {}, "wrong_state", xid=xid)
    look(xid, "showMessage")
    key = {"Idempotency-Key": "order-7"}
    call("message", say["submit"], 201, headers=key)
    call("message", say["submit"], 200, headers=key)
    key = {"Idempotency-Key": "order-8"}
    call("message", say["prepare"], 201, headers=key)
    other = copy.deepcopy(say["prepare"])
    other["deliveries"][0] = {"to": "msg:other"}
    call("message", other, "idempotency_key_reused", headers=key)
    call("message", dict(say["submit"], deliveries=[{"topic": "odrers"}]),
         "topic_not_found")
    call("message", dict(say["submit"], deliveries=[
        {"to": NOBODY + "/"}]), "target_not_allowed")
    call("message", dict(say["submit"], deliveries=[
        {"to": world.url + "/ok"}] * 50), "limit_reached")
    call("submit", {}, "transaction_not_found", xid=world.kept)
    call("abort", {}, "transaction_not_found", xid=world.kept)
    xid = call("message", {"name": "m", "submit": False}, 201).json["xid"]
    call("reserveMessage", examples("reserveMessage")["first"], 200, xid=xid)
    call("abort", {}, 200, xid=xid)
    call("reserveMessage", {}, "wrong_state", xid=xid)
    call("reserveMessage", {}, "transaction_not_found", xid=world.kept)
    for delay_ms, answer in ((3600000, 200), (0, "wrong_state")):
        later = call("message", {"name": "m", "submit": True, "deliveries": [
            {"to": world.url + "/ok", "deliver_after_ms": delay_ms}]}, 201)
        if delay_ms:
            stale("cancelMessage", WHY, later.json["xid"])
        call("cancelMessage", {"why": "paid"}, answer, xid=later.json["xid"])
    call("cancelMessage", {}, "transaction_not_found", xid=world.kept)
    call("showMessage", expect="transaction_not_found", xid=world.kept)
    asked = call("message", dict(say["prepare"], timeout_ms=50,
                                 check=world.url + "/later"), 201).json["xid"]
    wait_for("a check", lambda: call("showMessage", xid=asked).json["why"])
    look(asked, "showMessage")
    call("message", {"name": "m", "submit": True, "deliveries": [
        {"to": "msg:nobody", "data": "x"}]}, 201)


def letters():
    for how in ("/no", "/bad"):
        xid = call("message", {"name": "dead", "submit": True, "deliveries": [
            {"to": world.url + how, "data": {"n": 1}, "schedule_ms": [10]}]},
            201).json["xid"]
        wait_for("a dead letter", is_hung(xid))
        look(xid, "showMessage")
    page = call("listDeadLetters", query="?limit=1").json
    call("listDeadLetters", query="?limit=1&after=" + page["next"], expect=200)
    letter = page["dead_letters"][0]
    stale("replay", WHY, letter["xid"], branch=letter["branch"])
    call("replay", examples("replay")["reason"], 200, xid=letter["xid"],
         branch=letter["branch"])
    call("replay", WHY, "branch_not_found", xid=world.kept, branch=world.branch)
    call("giveUpLetter", WHY, "branch_not_found", xid=world.kept,
         branch=world.branch)
    xid = call("message", {"name": "dead", "submit": True, "deliveries": [
        {"to": world.url + "/no"}]}, 201).json["xid"]
    wait_for("a dead letter", is_hung(xid))
    branch = call("showMessage", xid=xid).json["branches"][0]["id"]
    stale("giveUpLetter", WHY, xid, branch=branch)
    call("giveUpLetter", examples("giveUpLetter")["reason"], 200, xid=xid,
         branch=branch)
    call("giveUpLetter", WHY, 200, xid=xid, branch=branch)


def topics():
    call("listSubscribers", expect=200, topic="orders")
    call("listTopics", expect=200)
    call("listSubscribers", expect="topic_not_found", topic="odrers")
    call("subscribe", {"subscriber": "x", "to": NOBODY + "/"},
         "target_not_allowed", topic="orders")
    call("subscribe", {"subscriber": "x", "to": "msg:x"}, 200, topic="a/b%")
    call("unsubscribe", expect=200, topic="a/b%", subscriber="x")
    call("unsubscribe", expect="topic_not_found", topic="a/b%", subscriber="x")
    while call("subscribe", {"subscriber": "s%d" % counts["calls"],
                             "to": "msg:x"}, topic="full").status == 200:
        pass


def keys():
    """Their secrets are told once; two are enough."""
    names = {"application": "a/b%"}
    made = [call("createKey", dict(examples("createKey")[how], refuse_unsigned=True), 201, **names).json
            for how in ("all", "limited")]
    call("createKey", {}, "wrong_state", **names)
    told = call("listKeys", expect=200, **names)
    if [k["key_id"] for k in told.json["keys"]] != \
            [k["key_id"] for k in made] or \
            made[0]["secret"].encode() in told.bytes:
        complain("listKeys", told.json)
    if {"application": "a/b%", "keys": 2, "agents": 0} not in call(
            "listApplications", expect=200).json["applications"]:
        complain("listApplications", "no a/b%")
    call("revokeKey", expect=200, key_id=made[0]["key_id"], **names)
    call("revokeKey", expect="key_not_found", key_id=made[0]["key_id"], **names)
    last = {"key_id": made[1]["key_id"], **names}
    call("revokeKey", expect="wrong_state", **last)
    call("revokeKey", expect="bad_query", query="?allow_unsigned=x", **last)
    call("revokeKey", expect=200, query="?allow_unsigned=1", **last)
    call("createKey", {"refuse_unsigned": True}, 201, **names)
    call("createKey", {}, "bad_request", application="x" * 300)
    call("createKey", {"resources": ["a*b"]}, "bad_json", application="x")


def log_in(user, password):
    """What a browser sends from then on."""
    answer = call("login", {"user": user, "password": password}, 200)
    return {"Authorization": None, "X-Treaty-CSRF": answer.json["csrf"],
            "Cookie": answer.headers["Set-Cookie"].split(";")[0]}


def one_time(user):
    made = call("addUser", {"name": user, "role": "admin"}, 201).json
    return made["one_time_password"]


def too_many(name, body):
    for _ in range(30):
        if call(name, body).code == "too_many":
            return
    complain(name, "nobody has to wait")


def people():
    """Users, sessions and tokens."""
    password, other = "a password of some", "another of the same"
    call("addUser", {"name": "keeper", "role": "admin",
                     "password": password}, 201)
    call("addUser", {"name": "kept", "role": "viewer",
                     "password": password}, 201)
    call("addUser", examples("addUser")["given"], 201)
    call("addUser", examples("addUser")["given"], "already_exists")
    world.fresh = log_in("fresh", one_time("fresh"))
    call("me", headers=world.fresh, expect=200)
    once = one_time("left")
    world.session = log_in("left", once)
    call("changePassword", {"old": once, "new": other}, 200)
    call("logout", {}, 200)
    call("logout", {}, "unauthenticated")
    for how in examples("setUser").values():
        call("setUser", how, 200, user="left")
    call("setUser", WHY, "user_not_found", user="nobody")
    call("removeUser", expect=200, user="left")
    call("removeUser", expect="user_not_found", user="left")
    world.session = log_in("keeper", password)
    call("changePassword", {"old": other, "new": password + "!"},
         "login_failed")
    too_many("changePassword", {"old": other, "new": password + "!"})
    call("login", {"user": "nobody", "password": other}, "login_failed")
    too_many("login", {"user": "nobody", "password": other})
    for name in OIDC:
        call(name, next(iter(examples(name).values())), "oidc_unavailable")
    for name in ("listUsers", "listTokens", "me", "loginMethods"):
        call(name, expect=200)
    tokens()
    last_admin()


def tokens():
    world.lesser = []
    for how in ("service", "read"):
        made = call("createToken", {"label": how, "scopes": [how]}, 201).json
        world.lesser.append(made["token"])
    for example in examples("createToken").values():
        made = call("createToken", example, 201).json
        change = examples("setToken")["backoffice"]
        call("setToken", change, 200, id=made["id"])
        call("revokeToken", expect=200, id=made["id"])
        call("setToken", change, "token_not_found", id=made["id"])
        call("revokeToken", expect="token_not_found", id=made["id"])
    told = call("listTokens", expect=200)
    world.token_id = told.json["tokens"][0]["id"]
    if world.lesser[0].encode() in told.bytes:
        complain("listTokens", "tells a token")


def last_admin():
    """There is always one who can administer."""
    others = [u["name"] for u in call("listUsers").json["users"]
              if u["role"] == "admin" and u["name"] not in ("keeper", "fresh")]
    for name in others + ["fresh"]:
        call("setUser", dict(WHY, disabled=True), 200, user=name)
    call("setUser", dict(WHY, disabled=True), "wrong_state", user="keeper")
    call("removeUser", expect="wrong_state", user="keeper")
    for name in others + ["fresh"]:
        call("setUser", dict(WHY, disabled=False), 200, user=name)
    once = call("setUser", dict(WHY, reset_password=True), 200,
                user="fresh").json["one_time_password"]
    world.fresh = log_in("fresh", once)


def webhook():
    told = call("testWebhook", {}, 200).json
    if not told["ok"] or told["http"] != 200 or told["answer"] != "{}":
        complain("testWebhook", told)


def machines():
    document = examples("putMachine")["machine"]
    call("putMachine", document, 201)
    call("putMachine", document, 200)
    call("putMachine", dict(document, Comment="x"), "already_exists")
    call("putMachine", dict(document, StartState="No"), "bad_machine")
    call("putMachine", json.loads(json.dumps(document).replace(
        world.url, NOBODY)), "target_not_allowed")
    call("listMachines", expect=200)
    call("showMachine", expect=200, name="reserve")
    call("showMachine", expect=200, query="?version=1.0", name="reserve")
    call("showMachine", expect="machine_not_found", query="?version=2",
         name="reserve")
    call("showMachine", expect="bad_query", query="?v=2", name="reserve")
    call("dropMachine", expect="bad_query", name="reserve")
    call("dropMachine", expect="machine_not_found", query="?version=2",
         name="reserve")


def graph(*hows, back="/ok"):
    return {"name": "g", "steps": [
        {"name": "s%d" % n, "action": world.url + how,
         "compensation": world.url + back} for n, how in enumerate(hows)]}


def start(expect=201, **body):
    return call("startSaga", body, expect).json["xid"]


def answered_from_outside():
    for name, another in (("completeStep", {"result": {"limit": 1}}),
                          ("refuseStep", {"error": "another"})):
        body = next(iter(examples(name).values()))
        saga = start(definition={"name": "g", "steps": [
            {"name": "approve", "wait_for_answer_ms": 600000}]})
        wait_for("a step that waits", lambda saga=saga: call(
            "showSaga", xid=saga).json["run"]["calls"] or True)
        call(name, {"reason": "r", "step": "nobody"}, "task_not_found",
             xid=saga)
        stale(name, body, saga)
        call(name, body, 200, xid=saga)
        call(name, body, 200, xid=saga)
        call(name, dict(body, **another), "wrong_state", xid=saga)
        by_key, body = name + "ByKey", dict(body, business_key=name)
        call(by_key, body, "transaction_not_found")
        start(business_key=name, definition={"name": "g", "steps": [
            {"name": "approve", "wait_for_answer_ms": 600000}]})
        call(by_key, dict(body, step="nobody"), "task_not_found")
        call(by_key, dict(body, revision="1"), "changed")
        call(by_key, body, 200)
        call(by_key, dict(body, **another), "wrong_state")


def sagas():
    say = examples("startSaga")
    done = call("startSaga", say["machine"], 201).json["xid"]
    look(done, "showSaga")
    call("startSaga", say["graph"], 201)
    call("startSaga", say["graph"], 200)
    key = {"Idempotency-Key": "order-7"}
    call("startSaga", say["machine"], 201, headers=key)
    call("startSaga", say["machine"], 200, headers=key)
    call("startSaga", dict(say["machine"], input={"n": 5}),
         "idempotency_key_reused", headers=key)
    call("startSaga", {"machine": "nobody"}, "machine_not_found")
    call("startSaga", {"definition": {"name": "g"}}, "bad_machine")
    call("startSaga", {"definition": {"name": "g", "steps": [
        {"name": "a", "action": NOBODY + "/"}]}}, "target_not_allowed")
    undone = start(definition=graph("/ok", "/no"), wait_ms=10000)
    look(undone, "showSaga")
    hung = start(definition=graph("/ok", "/no", back="/no"))
    wait_for("a saga to hang", is_hung(hung))
    look(hung, "showSaga")
    call("skip", {"reason": "r", "task": 99}, "task_not_found", xid=hung)
    stale("forward", WHY, hung)
    stale("skip", WHY, hung)
    call("forward", examples("forward")["reason"], 200, xid=hung)
    wait_for("a saga to hang again", is_hung(hung))
    call("skip", {"reason": "by hand"}, 200, xid=hung)
    look(hung, "showSaga")
    answered_from_outside()
    # Under way for ever: one that fails would be compensated by itself.
    on = start(definition=graph("/later"))
    wait_for("a call", lambda: call("showSaga", xid=on).json["run"]["calls"])
    look(on, "showSaga")
    stale("compensate", WHY, on)
    call("compensate", examples("compensate")["reason"], 200, xid=on)
    for move in ("forward", "compensate", "skip"):
        call(move, WHY, "wrong_state", xid=done)
        call(move, WHY, "wrong_state", xid=world.kept)
    call("commit", {}, "wrong_state", xid=on)
    call("showSaga", expect="transaction_not_found", xid=world.kept)
    call("putMachine", {"Name": "slow", "Version": "1.0", "StartState": "A",
                        "States": {"A": {"Type": "ServiceTask",
                                         "ServiceName": "nobody",
                                         "ServiceMethod": "m",
                                         "Next": "E"},
                                   "E": {"Type": "Succeed"}}}, 201)
    look(start(machine="slow"), "showSaga")
    call("dropMachine", expect="wrong_state", query="?version=1.0", name="slow")
    call("dropMachine", expect=200, query="?version=1.0", name="reserve")


def next_event(stream, name, look=lambda data: True):
    said = by_id["listen"][2]["responses"]["200"]["content"][
        "text/event-stream"]["x-events"]
    for got, data in stream.events:
        for error in errors_of(said[got], data, closed):
            complain("event " + got, error.message[:300])
        seen.add(("event", got, None))
        if got == name and look(data):
            return data
    return complain("listen", "ended without " + name)


def events():
    stream = call("listen", expect=200)
    next_event(stream, "overview")
    xid = begin()
    next_event(stream, "changed", lambda data: data["transactions"])
    watched = call("listen", expect=200, query="?xid=" + xid)
    next_event(watched, "transaction",
               lambda data: (data["xid"], data["status"]) == (xid, "Begin"))
    call("rollback", {}, 200, xid=xid)
    next_event(watched, "gone", lambda data: data["status"] == "Rollbacked")
    next_event(stream, "changed", lambda data: data["finished"])
    call("listen", expect="bad_request", query="?xid=x")
    call("listen", expect="transaction_not_found", query="?xid=elsewhere:1:5")
    many = [call("listen") for _ in range(5)]
    if many[-1].code != "limit_reached":
        complain("listen", "no limit")
    for name in ("exportTransactions", "exportAudit"):
        call(name, expect="limit_reached")
    world.stop()
    next_event(stream, "closing")
    world.start()


def probes():
    for name in ("health", "ready", "stats", "unfinished", "trend", "hold", "setup", "listIncidents"):
        call(name, expect=200)
    call("releaseHold", examples("releaseHold")["reason"], 200)
    call("releaseHold", {}, 200, query="?dry_run=1")
    call("group", expect="not_found")
    call("moveGroup", examples("moveGroup")["node"], "not_found")
    answer = call("openapi", expect=200)
    if answer.bytes != text:
        complain("openapi", "it is not docs/openapi.json")
    tag = answer.headers["ETag"]
    for value in (tag, 'W/%s' % tag, '"x", ' + tag, "*"):
        call("openapi", expect=304, headers={"If-None-Match": value})
    call("openapi", expect=200, headers={"If-None-Match": '"x"'})


# ---- questions ----

LISTS = ("listTransactions", "listMessages", "listSagas")


def follow(name, query, key, behind="&after="):
    after, pages = "", 0
    while after is not None and pages < 40:
        page = call(name, expect=200, query=query + after).json
        if not isinstance(page[key], list):
            break
        after = page["next"] and behind + page["next"]
        pages += 1


def hung(path="/no", way="commit"):
    xid = begin()
    branch = register(xid, lock_keys=[{"table": "t", "key": [xid]}],
                      **tcc(path))
    call(way, {}, 200, xid=xid)
    if path == "/no":
        wait_for("a branch to hang", is_hung(xid))
    return xid, branch


def operate():
    """Stop, resume, give up, delete, release, each in states that fit and in
    one that does not."""
    transaction = ("stopTransaction", "resumeTransaction", "giveUpTransaction",
                   "deleteTransaction")
    branches = ("stopBranch", "resumeBranch", "giveUpBranch")
    for name in transaction:
        call(name, WHY, "wrong_state" if name != "resumeTransaction" else None,
             xid=world.kept)
    for name in branches:
        call(name, WHY, xid=world.kept, branch=world.branch)
        call(name, WHY, "branch_not_found", xid=world.kept, branch="99")
    xid, branch = hung("/bad")
    for name in transaction[:2] * 2:
        stale(name, WHY, xid)
        call(name, WHY, 200, xid=xid)
        call(name, WHY, 200, xid=xid)
        look(xid)
    for name in branches[:2] * 2:
        stale(name, WHY, xid, branch=branch)
        call(name, WHY, 200, xid=xid, branch=branch)
        look(xid)
    call("stopTransaction", WHY, 200, xid=xid)
    call("resumeBranch", WHY, "wrong_state", xid=xid, branch=branch)
    listed = call("listTransactions", expect=200, query="?stopped=1").json
    if [t["xid"] for t in listed["transactions"]] != [xid]:
        complain("listTransactions", listed)
    stale("deleteTransaction", WHY, xid)
    call("deleteTransaction", WHY, 200, xid=xid)
    ended(xid, "deleted")
    call("deleteTransaction", WHY, 200, xid=xid)
    for name in transaction[::2]:
        call(name, WHY, "wrong_state", xid=xid)
    for name in branches[::2]:
        call(name, WHY, "wrong_state", xid=xid, branch=branch)
    release()
    xid, branch = hung()
    stale("giveUpTransaction", WHY, xid)
    stale("giveUpBranch", WHY, xid, branch=branch)
    call("giveUpBranch", WHY, 200, xid=xid, branch=branch)
    ended(xid, "given_up")
    xid, branch = hung()
    call("giveUpTransaction", WHY, 200, xid=xid)
    ended(xid, "given_up")
    call("commit", {}, 200, xid=xid)


def jobs():
    """A dry run, and the job that is made of it."""
    xid = hung()[0]
    body = {"action": "give-up", "filter": {"text": xid}}
    job = world.job = call("createJob", body, 202, "?dry_run=1").json["id"]
    wait_for("the dry run", lambda: call("showJob", expect=200, job=job).json["finished"])
    call("startJob", WHY, 202, job=job)
    ended(xid, "given_up")
    results = call("listJobResults", expect=200, job=job).json["results"]
    if [(r["xid"], r["outcome"]) for r in results] != [(xid, "done")]:
        complain("listJobResults", results)
    call("cancelJob", {}, 200, job=job)
    call("listJobs", expect=200)
    for name in ("showJob", "listJobResults", "startJob", "cancelJob"):
        call(name, WHY, "job_not_found", job="999999")


def batches():
    """All that hang on one resource, counted first."""
    many = [hung()[0] for _ in range(5)]
    body = {"action": "retry", "reason": "again", "filter": {
        "hung": True, "text": "t", "kind": "plain", "mode": "TCC"}}
    told = call("batch", body, 200, "?dry_run=1").json
    if told["done"] + told["refused"] != told["matched"] or told["more"] or \
            not set(many) <= {r["xid"] for r in told["results"] if r["ok"]}:
        complain("batch", told)
    count = told["matched"]
    call("batch", dict(body, expect=count + 1), "changed")
    part = call("batch", dict(body, expect=count, limit=2, action="stop"),
                200).json
    if [r["ok"] for r in part["results"]] != [True] * 2 or not part["more"]:
        complain("batch", part)
    for action in ("retry", "resume", "commit", "rollback", "give-up"):
        for xid in many if action == "give-up" else ():
            wait_for("it to hang again", is_hung(xid))
        call("batch", dict(body, action=action, limit=1000), 200)
    call("batch", dict(body, action="delete", filter={"text": "no such"}), 200)
    call("batch", dict(body, filter={}), "bad_json")
    for xid in many:
        ended(xid, "given_up")


def ended(xid, how):
    wait_for("an end", lambda: call("showTransaction", xid=xid).json["name"]
             is not None and is_finished(xid)())
    look(xid)
    got = call("showTransaction", expect=200, xid=xid).json
    if got["ended"] != how or not got["unconfirmed"]:
        complain("showTransaction", "%s, not %s" % (got, how))


def release():
    xid, branch = hung(way="rollback")
    body = dict(WHY, key="t('%s')" % xid)
    call("release", dict(WHY, key="t('x')"), "lock_not_found", xid=xid,
         branch=branch)
    call("release", body, "branch_not_found", xid=xid, branch="99")
    stale("release", body, xid, branch=branch)
    call("release", body, 200, xid=xid, branch=branch)
    call("release", body, 200, xid=xid, branch=branch)
    page = call("showTransaction", expect=200, xid=xid).json
    if page["branches"][0]["released"] != [body["key"]] or \
            page["branches"][0]["lock_keys"]:
        complain("release", page)
    call("giveUpTransaction", WHY, 200, xid=xid)
    xid = begin()
    branch = register(xid, lock_keys=[{"table": "t", "key": ["k"]}], **tcc())
    call("release", dict(WHY, key="t('k')"), "wrong_state", xid=xid,
         branch=branch)
    call("rollback", {}, 200, xid=xid)


def lists():
    for name in LISTS:
        for state in ("unfinished", "finished"):
            follow(name, "?limit=7&state=" + state, "transactions")
        for query in ("?hung=true", "?text=dea", "?resource=nobody",
                      "?min_age=1ms", "?status=Begin", "?status=9&limit=1000",
                      "?mode=TCC&sort=-number&total=1", "?name=t&sort=age",
                      "?application=shop&age_ms_min=1&age_ms_max=99999999",
                      "?finished=1&name=t&age_ms_min=1"):
            call(name, expect=200, query=query)
    for kind in of(doc["components"]["schemas"]["Kind"])["enum"]:
        call("listTransactions", expect=200, query="?kind=" + kind)
    finished()


def finished():
    """The archive is asked the same: by mode and resource, and by the key that
    a service gave its saga."""
    query = "?finished=1&limit=5&mode=XA&resource=" + quote(world.url, safe="")
    found = call("listTransactions", expect=200, query=query).json
    for tx in found["transactions"]:
        branches = call("showTransaction", expect=200, xid=tx["xid"]).json
        if [(b["mode"], b["resource"]) for b in branches["branches"]] != [
                ("XA", world.url)]:
            complain("showTransaction", branches)
    runs = call("listSagas", expect=200, query="?finished=1&text=order-").json
    if not found["transactions"] or {run["business_key"] for run in
                                     runs["transactions"]} != {"order-7"}:
        complain("listSagas", "%s %s" % (found, runs))


def bad_values(schema):
    yield from ("", "-1", "no%20such", "1e3", "99999999999999999999")
    if "maximum" in schema:
        yield str(schema["maximum"] + 1)
        yield str(schema["minimum"] - 1)


def fits(schema, value):
    if schema["type"] == "integer":
        return value.isdigit() and is_valid(schema, int(value))
    return is_valid(schema, value)


def queries():
    """Parameters that break their schema, and ones that nobody knows."""
    for name, (_, path, operation) in by_id.items():
        if "bad_query" not in codes_of(operation):
            continue
        names = names_of(name)
        # /readyz ignores unknown parameters, as it did when it was released.
        bad = "?standby=maybe" if path == "/readyz" else "?nobody_knows=1"
        call(name, expect="bad_query", query=bad, **names)
        for param in map(of, operation.get("parameters", ())):
            schema = of(param["schema"])
            if param["in"] != "query" or not set(schema) & {
                    "enum", "pattern", "minimum"}:
                continue
            for value in bad_values(schema):
                if not fits(schema, value.replace("%20", " ")):
                    call(name, expect="bad_query", query="?%s=%s" % (
                        param["name"], value), **names)


# ---- bodies that break their schema ----

def inside(schema, value):
    """The alternative that the value is one of."""
    schema = of(schema)
    for one in schema.get("oneOf", ()):
        if "$ref" in one and is_valid(one, value):
            return of(one)
    return schema


def broken_object(schema, value):
    for name in schema.get("required", ()):
        yield {k: v for k, v in value.items() if k != name}
    yield dict(value, nobody_knows=1)
    for name, one in schema.get("properties", {}).items():
        for bad in broken(one, value.get(name)):
            yield dict(value, **{name: bad})
    if isinstance(schema.get("additionalProperties"), dict):
        for bad in broken(schema["additionalProperties"], "x"):
            yield {"X-Y": bad}


def broken_array(schema, value):
    if "maxItems" in schema:
        yield (value or [{}])[:1] * (schema["maxItems"] + 1)
    yield []
    for item in value[:2]:
        for bad in broken(schema.get("items", {}), item):
            yield [bad, *value[1:]]


def broken(schema, value):
    """What is near to the value. Some of it may be valid all the same."""
    schema = inside(schema, value)
    yield from (None, True, 7, 7.5, -1, "", "nothing", [], [None], {})
    if schema.get("maxLength", 1 << 24) < 1 << 24:  # a longer one gets 413 for its body
        yield "a" * (schema["maxLength"] + 1)
    if "maximum" in schema:
        yield schema["maximum"] + 1
    types = schema.get("type", ())
    if "array" in types:
        yield from broken_array(schema, value or [])
    if "object" in types and not isinstance(value, (str, list)):
        yield from broken_object(schema, value or {})


def names_of(name):
    path = by_id[name][1]
    have = {"xid": world.kept, "branch": world.branch, "topic": "orders",
            "subscriber": "mail", "name": "slow", "application": "locksmith",
            "key_id": "none", "user": "kept", "id": world.token_id, "job": world.job}
    return {n: have[n] for n in re.findall(r"\{(\w+)\}", path)}


def codes_of(operation):
    codes = set()
    for status, response in operation["responses"].items():
        if "4" <= status < "6":
            codes |= set(of(response)["x-problem"]["codes"])
    return codes


NOT_JSON = (b"{", b"{}{}", b'{"name": "\xff"}', b"[]", b'"x"', b"nul", b'{"a"}',
            b"[" * 200, b'{"reason":"a","reason":"b"}')


def bodies():
    for name, (method, _, operation) in by_id.items():
        if method != "POST":
            continue
        schema = operation["requestBody"]["content"]["application/json"]["schema"]
        names = names_of(name)
        for raw in NOT_JSON:
            call(name, expect=400, raw=raw, **names)
        for example in examples(name).values():
            told = set()
            for body in broken(schema, example):
                raw = json.dumps(body)
                if raw in told or is_valid(schema, body):
                    continue
                told.add(raw)
                counts["broken"] += 1
                if call(name, raw=raw.encode(), **names).status not in (400, 422):
                    complain(name, "taken: " + raw[:300])


def nulls():
    """null is as if the member were not there."""
    for name, (method, _, operation) in by_id.items():
        if method != "POST":
            continue
        schema = operation["requestBody"]["content"]["application/json"]["schema"]
        for example in examples(name).values():
            for member in inside(schema, example).get("properties", {}):
                body = dict(example, **{member: None})
                if member in example or not is_valid(schema, body):
                    continue
                got = call(name, body, **names_of(name))
                if got.code == "bad_json":
                    complain(name, "null for %s: %s" % (member, got.json))


# ---- what is wrong whatever is asked ----

def envelopes():
    for name, (method, path, operation) in by_id.items():
        names = names_of(name)
        body = b"{" if method == "POST" else None

        def refused(code, query="", sent=body, **headers):
            call(name, expect=code, raw=sent, query=query,
                 headers=headers, **names)

        refused("bad_request", "?%zz=1")
        refused("too_large", sent=None if method != "POST" else b"",
                **{"Content-Length": "99999999", "Content-Type":
                   "application/json"})
        if "wrong_host" in codes_of(operation):
            refused("wrong_host", Host="evil.example")
        if method != "GET":
            refused("cross_site", Origin="http://evil.example")
        if method == "POST":
            refused("unsupported_media_type", **{"Content-Type": "text/plain"})
        if "unauthenticated" in codes_of(operation):
            for sent in (None, "Basic YTpi", "Bearer tty_" + "A" * 43,
                         "Bearer " + world.token + "A"):
                refused("unauthenticated", Authorization=sent)
            refused("unauthenticated", Authorization=None,
                    Cookie="treaty_session=" + "A" * 43)
            forbidden(name, body, names)
        compressed(name, method, path, operation, names)
        misplaced(name, path, names)
        if method == "GET":
            head(name, path, names)


def forbidden(name, body, names):
    """To a program that may only serve or only read, and to a person whose
    password was made for the first login."""
    sent = b"{}" if name in OWN else body
    codes = {call(name, raw=sent, headers={"Authorization": "Bearer " + token},
                  **names).code for token in world.lesser}
    if ("forbidden" in codes) == (name in ALL_MAY):
        complain(name, "forbidden? %s" % codes)
    if name not in OWN and name != "me":
        call(name, expect="password_change_required", raw=body,
             headers=world.fresh, **names)


def compressed(name, method, path, operation, names):
    answer = send(method, target_of(path, names), None, {
        "Transfer-Encoding": "gzip, chunked",
        "Content-Type": "application/json"}, chunked=True)
    check(name, operation["responses"].get("411", {}), answer, name)


def misplaced(name, path, names):
    everywhere = doc["components"]["responses"]
    answer = send("PUT", target_of(path, names), b"{}")
    check("PUT " + path, everywhere["MethodNotAllowed"], answer, "everywhere")
    answer = send("GET", target_of(path, names) + "/x/y/none")
    check("GET " + path + "/…", everywhere["NotFound"], answer, "everywhere")


def head(name, path, names):
    get = send("GET", target_of(path, names))
    answer = send("HEAD", target_of(path, names))
    if answer.bytes or answer.status != get.status:
        complain("HEAD " + name, "%d, and GET says %d" %
                 (answer.status, get.status))


def ids():
    """Transactions that are not there, not ours, of another life."""
    for name, (method, path, operation) in by_id.items():
        names = names_of(name)
        if "xid" not in names:
            continue
        body = next(iter(examples(name).values())) if method == "POST" else None
        kept = world.kept.split(":")[-1]
        for xid, code in (("x", "bad_request"), ("0", "bad_request"),
                          ("elsewhere:1:5", "transaction_not_found"),
                          (world.kept.rsplit(":", 1)[0] + ":1", "other_life")):
            call(name, body, code, **dict(names, xid=xid))
        gone = call(name, body, **dict(names, xid=str(int(kept) + 10 ** 6)))
        if gone.status not in (404, 410):
            complain(name, "%d for what never began" % gone.status)
        if "branch" in names:
            call(name, body, "bad_request", **dict(names, branch="x"))


def full():
    """A coordinator that takes no more."""
    world.stop()
    world.start("--machines-max", "1", "--transactions-max", "1")
    if call("begin", {"name": "one more"}, "limit_reached").status != 429:
        complain("begin", "a client would not wait for room in transactions_max")
    call("message", examples("message")["submit"], "limit_reached")
    call("startSaga", {"definition": graph("/ok")}, "limit_reached")
    call("putMachine", dict(examples("putMachine")["machine"], Name="other"),
         "limit_reached")
    for name in LISTS:
        call(name, expect=200)


def audit():
    """What was ordered stands there, refused or done; what was tried does
    not."""
    follow("listAudit", "?limit=20", "audit", "&before=")
    number = world.kept.split(":")[-1]
    entries = call("listAudit", expect=200,
                   query="?limit=500&xid=" + number).json["audit"]
    if {e["xid"] for e in entries} != {world.kept} or \
            not [e for e in entries if e["action"] == "retry" and
                 not e["done"] and e["reason"] == "r"]:
        complain("listAudit", entries)
    for query in ("?actor=nobody", "?action=resolve&limit=1", "?before=5"):
        call("listAudit", expect=200, query=query)


def searches():
    """live/find tests which rows come."""
    for query in ("?q=order", "?q=" + world.kept, "?q=t&limit=1", "?q=t&after=2-5"):
        call("search", expect=200, query=query)
    call("search", expect="bad_query")
    for name in ("listTransactions", "listAudit"):
        call(name, expect=200, query="?since=1h&until=2100-01-01T00:00:00Z")
    call("listTransactions", expect=200, query="?state=all")
    for name in ("exportTransactions", "exportAudit"):
        for query in ("", "?format=json", "?format=json&since=1h"):
            call(name, expect=200, query=query)


def missing():
    """Everything that is listed has come, but for what is rare."""
    for name, (_, _, operation) in by_id.items():
        for status in operation["responses"]:
            if status < "4" and name not in GROUPS | OIDC and \
                    (name, int(status), None) not in seen:
                complain(name, "%s never came" % status)
        came = {code for op, _, code in seen if op == name}
        for code in sorted(codes_of(operation) - RARE - came):
            if (name, code) not in RACES:
                complain(name, "%s never came" % code)


PARTS = (events, probes, transactions, waiting_and_hung, dirty, registrations,
         locks, queue, limits, messages, letters, topics, keys, webhook, people,
         machines, sagas, operate, batches, jobs, lists, queries, bodies, nulls,
         envelopes, ids, audit, searches, full)
# The earlier parts whose transactions, users and machines a part works on.
NEEDS = {
    **dict.fromkeys((dirty, registrations, letters, operate, audit, searches),
                    (waiting_and_hung,)),
    **dict.fromkeys((queries, bodies, nulls, envelopes, ids),
                    (waiting_and_hung, registrations, people, machines, sagas,
                     jobs)),
    messages: (waiting_and_hung, registrations),
    topics: (waiting_and_hung, registrations),
    sagas: (waiting_and_hung, machines),
    lists: (transactions, waiting_and_hung, machines, sagas),
    full: (waiting_and_hung, machines),
}


def main():
    chosen = set(select_cases(PARTS, sys.argv[3:]))
    chosen.update(*[NEEDS.get(part, ()) for part in chosen])
    world.start()
    try:
        for part in PARTS:
            if part in chosen:
                part()
        if chosen == set(PARTS):
            missing()
    finally:
        world.stop()
    for line in wrong[:60]:
        print(line)
    print("%(calls)d calls, %(broken)d bodies that break their schema" % counts)
    if bodies in chosen and counts["broken"] < 300:
        sys.exit("too few")
    return 1 if wrong else 0


with tempfile.TemporaryDirectory(prefix="treaty-openapi-") as where:
    world = World(where + "/data", "--branches-max", "40", "--subscribers-max",
                  "10", "--application-data-max", "16KiB",
                  "--http-streams-max", "6")
    sys.exit(main())
