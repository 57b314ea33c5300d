#!/usr/bin/env python3
"""Walks the tables of docs/reference/permissions.md against a treatyd, and checks who owns which work.

usage: permissions.py SOURCE_DIR TREATYD TREATY [WORD…]

`permissions.py SOURCE_DIR TREATYD_OF_0_9_0 TREATY --record` writes the fixture with that release's credentials.
"""

import base64
import hmac
import http.client
import itertools
import json
import os
import re
import shutil
import signal
import socket
import struct
import sys
import tarfile
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import LIMIT_S, World, check, check_equal, fetch, output, select_cases, until  # noqa: E402

SOURCE = Path(sys.argv[1])
FIXTURE = SOURCE / "tests/fakes/store_0_9_0_credentials.tar.xz"
SECRET = "078-05-1120"
YEAR_MS = 365 * 86400000
HIRE = {"name": "hire", "strict": True, "steps": [{"name": "approve", "wait_for_answer_ms": YEAR_MS}]}
APPROVE = {"step": "approve"}
DENIED, NOT_FOUND = 13, 5
numbers = itertools.count(1)


def table(path, heading):
    """The rows of the first table below a heading, as lists of cells."""
    text = (SOURCE / path).read_text().partition(heading + "\n")[2]
    rows = re.search(r"(?:^\|.*\n)+", text, re.MULTILINE)[0].splitlines()[2:]
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in rows]


def quoted(cell):
    return re.findall(r"`([^`]+)`", cell)


def by_name(heading):
    rows = [(name, row[1:]) for row in table("docs/reference/permissions.md", heading) for name in quoted(row[0])]
    check("no name has two rows", len(dict(rows)) == len(rows))
    return dict(rows)


ROUTES, REQUESTS = by_name("## HTTP routes"), by_name("## Agent requests")
TYPES = {row[1]: int(row[0]) for row in table("docs/reference/protocol.md", "### Types")}
TAGS = {row[1].split(",")[0]: int(row[0]) for row in table("docs/reference/protocol.md", "### Tags")}


def full_path(path):
    return path if path.startswith("/") else "/api/v1/" + path


class Service:
    """An HTTP client. All of them claim the same application, which must count for nothing."""

    def __init__(self, w, label, *scopes, token=None):
        self.w = w
        self.token = token or w.api("tokens", {"label": label, "scopes": scopes or ["service"]})["token"]

    def ask(self, path, body=None, key=None):
        headers = {"Authorization": "Bearer " + self.token} | ({"Idempotency-Key": key} if key else {})
        return fetch(f"http://127.0.0.1:{self.w.http}{full_path(path)}", body, headers)

    def expect(self, status, path, body=None, key=None):
        got, answer = self.ask(path, body, key)
        check(f"{path} {body} answers {status}", got == status, got, answer)
        return answer

    def beginning(self, kind, key):
        """The body that begins such work, which has the secret wherever it can."""
        common = {"application": "shop", "business_key": key}
        if kind == "sagas":
            return common | {"definition": HIRE, "input": {"tax_number": SECRET}}
        common |= {"name": SECRET, "timeout_ms": 3600000}
        delivery = {"to": self.w.url + "/mail", "data": {"link": SECRET}, "deliver_after_ms": 3600000}
        return common | ({"deliveries": [delivery], "submit": False} if kind == "messages" else {})

    def branch(self):
        return {"mode": "TCC", "confirm": self.w.url + "/ok", "cancel": self.w.url + "/ok", "data": {"n": SECRET}}

    def begin(self, kind):
        """Returns the xid, the key, and a transaction's branch."""
        key = f"key-{os.urandom(6).hex()}"
        xid = self.expect(201, kind, self.beginning(kind, key), None if kind == "sagas" else key)["xid"]
        branch = kind == "transactions" and self.expect(201, f"{kind}/{xid}/branches", self.branch())["branch"]
        return xid, key, branch

    def send(self, to, data):
        return self.ask(
            "messages", {"name": "m", "submit": True, "wait_ms": 60000, "deliveries": [{"to": to, "data": data}]}
        )

    def sees(self, xid):
        return SECRET in json.dumps([self.ask(f"{kind}/{xid}") for kind in ("transactions", "messages", "sagas")])


class Agent:
    """A connection of the agent protocol with a signed hello."""

    def __init__(self, w, application, key=None, **order):
        key = key or w.api(f"applications/{application}/keys", order)
        self.socket = socket.create_connection(("127.0.0.1", w.agents), LIMIT_S)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(bytes.fromhex("0053500000300000"))
        self.input.read(8)
        names = {"application": application, "instance": f"i{next(numbers)}"}
        challenge, nonce = self.ask("hello", **names, signs=True), os.urandom(32)
        signed = [text.encode() for text in ("treaty hello 1", "agent", *names.values(), key["key_id"])]
        signed += [challenge[TAGS["coordinator"]], challenge[TAGS["nonce"]], nonce, b""]
        transcript = b"".join(struct.pack(">I", len(part)) + part for part in signed)
        signature = hmac.digest(base64.urlsafe_b64decode(key["secret"] + "="), transcript, "sha256")
        welcome = self.ask("hello", **names, signs=True, key_id=key["key_id"], nonce=nonce, signature=signature)
        check("the agent is welcome", TAGS["heartbeat_ms"] in welcome, welcome)

    def ask(self, request, **fields):
        """The reply's fields by tag."""
        body = struct.pack(">BBQ", 1, TYPES[request], next(numbers))
        for name, value in fields.items():
            if isinstance(value, int):
                value = value.to_bytes(1 if value is True else 8)
            value = value.encode() if isinstance(value, str) else value
            body += struct.pack(">BI", TAGS[name], len(value)) + value
        self.socket.sendall(struct.pack(">QI", 4 + len(body), 1 << 31) + body)
        rest, reply = self.input.read(int.from_bytes(self.input.read(8)))[14:], {}
        while rest:
            tag, length = struct.unpack_from(">BI", rest)
            reply[tag], rest = rest[5 : 5 + length], rest[5 + length :]
        return reply

    def error(self, request, **fields):
        return int.from_bytes(self.ask(request, **fields).get(TAGS["err"], b""))


def finish(owner, kind, xid):
    verb = {"transactions": "commit", "messages": "abort", "sagas": "complete"}[kind]
    owner.expect(200, f"{kind}/{xid}/{verb}", APPROVE if kind == "sagas" else {})
    until("it is archived", lambda: owner.ask(f"{kind}/{xid}")[1].get("ended_at"))


def every_route_and_request_has_a_row(w):
    source = (SOURCE / "tc/door/http/routes.c").read_text()
    for name, text in re.findall(r'#define (\w+) +(".*")', source):
        source = re.sub(rf"\b{name}\b", text, source)
    found = re.findall(r'\{\s*"([A-Z]+)",\s*((?:"[^"]*"\s*)+),', source)
    check_equal("the routes that were parsed", len(found), source.count(".serve ="))
    served = {method + " " + re.sub(r'["\s?]', "", path) for method, path in found}
    listed = {route.split()[0] + " " + re.sub(r"\{\w+\}", "{}", full_path(route.split()[1])) for route in ROUTES}
    check_equal("routes without a row, and rows without a route", served ^ listed, set())
    types = re.findall(r"\tMSG_(\w+) = (\d+),", (SOURCE / "base/wire/msg.h").read_text())
    sent = {name.lower() for name, number in types if int(number) < TYPES["welcome"]}
    check_equal("requests without a row, and rows without a request", sent ^ set(REQUESTS), set())


def each_route_admits_exactly_its_level(w):
    def status(route, headers):
        method, path = route.split()
        path = re.sub(r"\{\w+\}", "999", full_path(path)) + ("?business_key=1" if route == "GET sagas" else "")
        connection = http.client.HTTPConnection("127.0.0.1", w.http, timeout=LIMIT_S)
        connection.request(
            method, path, "{}" if method == "POST" else None, headers | {"Content-Type": "application/json"}
        )
        code = connection.getresponse().status
        connection.close()
        return code

    def log_in(role):
        password = {"password": "a password of " + role}
        w.api("users", {"name": "a-" + role, "role": role} | password)
        connection = http.client.HTTPConnection("127.0.0.1", w.http, timeout=LIMIT_S)
        body = json.dumps({"user": "a-" + role} | password)
        connection.request("POST", "/api/v1/login", body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        headers = {"Cookie": response.headers["Set-Cookie"].split(";")[0], "X-Treaty-CSRF": json.load(response)["csrf"]}
        change = {"old": password["password"], "new": "another password of " + role}
        check_equal("a new password", fetch(f"http://127.0.0.1:{w.http}/api/v1/me/password", change, headers)[0], 200)
        return headers

    rows = table("docs/reference/permissions.md", "## Levels")
    levels = {
        level: {"scope " + s for s in quoted(scopes)} | {"role " + r for r in quoted(roles)}
        for level, scopes, roles in rows
    }
    callers = {"nobody": {}}
    for caller in levels["self"]:
        kind, name = caller.split()
        callers[caller] = (
            log_in(name) if kind == "role" else {"Authorization": "Bearer " + Service(w, name, name).token}
        )
    wrong = []
    for route, (level, _) in sorted(ROUTES.items(), key=lambda row: row[0] == "POST logout"):
        for caller, headers in callers.items():
            admitted, got = level == "anyone" or caller in levels[level], status(route, headers)
            if got in (401, 403, 429) if admitted else got != (403 if headers else 401):
                wrong.append((route, caller, got))
    check_equal("answers that contradict the table", wrong, [])


def each_route_treats_anothers_work_as_its_row_says(w):
    shop, replica, other = Service(w, "shop"), Service(w, "shop"), Service(w, "newsletter")
    office = Service(w, "office", "backoffice")

    def attempt(route, caller, work):
        (method, path), (xid, key, branch) = route.split(), work
        if "/" not in path:
            if method == "GET":
                return caller.ask(f"{path}?business_key={key}")
            return caller.ask(path, caller.beginning(path, key), None if path == "sagas" else key)
        body = {
            "branches": caller.branch(),
            "report": {"status": "PhaseOne_Done"},
            "work": {"key": "k", "status": "open"},
            "queue": {"rows": [f"stock/{next(numbers)}@{xid}"]},
            "complete": APPROVE,
            "refuse": APPROVE,
        }.get(path.rpartition("/")[2], {}) | ({} if "{xid}" in path else {"business_key": key})
        return caller.ask(path.format(xid=xid, branch=branch), body if method == "POST" else None)

    for route, (level, rule) in ROUTES.items():
        names_work = level in ("status", "serve") and route != "GET agents/count"
        check(route + " has a rule if a service can name work in it", bool(rule) == names_work)
        if not rule:
            continue
        kind = route.split()[1].split("/")[0]
        work = shop.begin(kind)
        before = w.api("transactions/" + work[0])["revision"]
        status, answer = attempt(route, other, work)
        check(route + " shows no data", SECRET not in json.dumps(answer), answer)
        as_listed = {
            "allowed": status in (200, 201),
            "status only": status == 200 and answer.get("status_only") and answer["status"] == "Begin",
            "once decided": status == 403,
            "refused": status == 403 and "backoffice" in answer["detail"],
            "not found": status == 404 or answer.get("transactions") == [],
        }[rule]
        check(f"{route}: {rule}", as_listed, status, answer)
        if rule != "allowed":
            check_equal(route + " changes nothing", w.api("transactions/" + work[0])["revision"], before)
        for caller, its_work in (replica, work), (office, shop.begin(kind)):
            status, answer = attempt(route, caller, its_work)
            check(route + " serves the owner and a back office", status in (200, 201), status, answer)
            check(route + " shows them the work", route.startswith("POST") or its_work[1] in json.dumps(answer), answer)
        if rule == "once decided":
            check_equal(route + " can be repeated", attempt(route, other, work)[0], 200)
    for kind, verb, wanted in (
        ("transactions", "rollback", 200),
        ("messages", "abort", 403),
        ("sagas", "rollback", 403),
    ):
        path = f"{'messages' if verb == 'abort' else 'transactions'}/{shop.begin(kind)[0]}/{verb}"
        status, answer = other.ask(path, {"why": "its joined block failed"})
        check(f"a veto of {kind}", status == wanted and SECRET not in json.dumps(answer), status, answer)
    message = shop.begin("messages")[0]
    check_equal("a veto of a message", other.ask(f"transactions/{message}/rollback", {"why": "no"})[0], 403)
    denied = w.api("audit?action=denied&actor=token%20newsletter")
    check("refusals are audited", "POST /api/v1/transactions/" in json.dumps(denied), denied)


def each_agent_request_treats_anothers_work_as_its_row_says(w):
    shop, own, other = Service(w, "shop"), Agent(w, "shop"), Agent(w, "newsletter")
    office = Agent(w, "office", backoffice=True)
    kinds = {"saga_start": "sagas", "saga_move": "sagas", "saga_show": "sagas"}
    kinds |= {"begin": "messages", "cancel": "messages", "reserve": "messages"}

    def fields(request, work):
        xid, key, branch = work
        return {
            "begin": {"kind": 1, "name": SECRET, "business_key": key},
            "saga_start": {"text": json.dumps(HIRE), "business_key": key},
            "saga_move": {"xid": xid, "move": 3, "task": 2**32 - 1, "name": "approve"},
            "register": {"xid": xid, "mode": 1, "resource": "stock", "client_key": next(numbers)},
            "report": {"xid": xid, "branch": int(branch), "status": 2},
            "work": {"xid": xid, "client_key": 1, "status": 1, "resource": "stock"},
            "reserve": {"xid": xid, "count": 1},
        }.get(request, {"xid": xid})

    for request, (rule, *_) in REQUESTS.items():
        if not rule:
            continue
        kind = kinds.get(request, "transactions")
        work = shop.begin(kind)
        check_equal(
            f"{request}: {rule}", other.error(request, **fields(request, work)), 0 if rule == "allowed" else DENIED
        )
        check_equal(request + " decides nothing", w.status(work[0]), "Begin")
        for agent, its_work in (own, work), (office, shop.begin(kind)):
            check_equal(
                request + " serves the owner and a back office", agent.error(request, **fields(request, its_work)), 0
            )
        if rule == "once decided":
            check_equal(request + " can be repeated", other.error(request, **fields(request, work)), 0)

    started = own.ask("saga_start", text=json.dumps(HIRE), business_key="by-agent", input=json.dumps({"n": SECRET}))
    xid = started[TAGS["xid"]].decode()
    check("a key's work is its application's", shop.sees(xid) and not Service(w, "newsletter").sees(xid))
    finds = [agent.error("saga_show", business_key="by-agent") for agent in (own, office, other)]
    check_equal("who finds it by its key", finds, [0, 0, NOT_FOUND])
    check_equal("a stranger's rollback of a saga", other.error("rollback", xid=xid), DENIED)
    answer = {"resource": "sagas:complete", "mode": 32, "application_data": json.dumps(APPROVE | {"xid": xid})}
    sends = [a.error("register", xid=a.ask("begin")[TAGS["xid"]], **answer) for a in (other, own)]
    check_equal("who answers it by a delivery", sends, [DENIED, 0])


def a_restricted_key_has_the_limits_of_its_columns(w):
    shop = Service(w, "strict")  # so the key's own limit refuses, by the body's application
    w.api("topics/paid/subscribers", {"subscriber": "mail", "to": w.url + "/mail"})
    keys = Agent(w, "narrow", resources=["own:*"]), Agent(w, "strict", own_transactions=True)
    for request, (_, *limits) in REQUESTS.items():
        for agent, limit in zip(keys, limits, strict=True):
            xid, _, branch = shop.begin("transactions")
            if request == "hello" or not limit:
                continue
            fields = {
                "begin": {"kind": 1, "check": "theirs"},
                "saga_start": {"text": json.dumps(HIRE)},
                "register": {"xid": xid, "mode": 1, "resource": "theirs", "application": "shop"},
                "report": {"xid": xid, "branch": int(branch), "status": 2},
                "work": {"xid": xid, "status": 1, "resource": "theirs"},
                "unsubscribe": {"name": "paid", "subscriber": "mail"},
            }.get(request, {"xid": xid, "resource": "theirs"})
            check_equal(f"{request}: {limit}", agent.error(request, **fields), DENIED)


def a_delivery_to_a_saga_has_its_senders_rights(w):
    shop, other, office = Service(w, "shop"), Service(w, "newsletter"), Service(w, "office", "backoffice")
    carrier = other.begin("transactions")[0]
    start = {"mode": "MSG", "to": "sagas:start", "data": shop.beginning("sagas", "sent")}
    shop.expect(201, f"transactions/{carrier}/branches", start)
    restart(w)
    other.expect(200, f"transactions/{carrier}/commit", {"wait_ms": 60000})
    xid = until("the saga starts", lambda: shop.expect(200, "sagas?business_key=sent")["transactions"])[0]["xid"]
    check("its sender owns it, not the transaction's owner", shop.sees(xid) and not other.sees(xid))
    for to in "sagas:complete", "sagas:refuse":
        check_equal(to + " by xid", other.send(to, APPROVE | {"xid": xid})[0], 403)
        check_equal(to + " by key", other.send(to, APPROVE | {"business_key": "sent"})[0], 400)
    check_equal("a start with its key", other.send("sagas:start", start["data"])[0], 403)
    check_equal("the saga still waits", w.status(xid), "Begin")
    check_equal("a back office's answer", office.send("sagas:complete", APPROVE | {"business_key": "sent"})[0], 201)
    until("the saga commits", lambda: w.status(xid) == "Committed")


def restart(w, *flags):
    # A cluster would wait for the lease of a killed leader.
    w.stop(signal.SIGTERM if "TREATY_STORE" in os.environ else signal.SIGKILL)
    start(w, *flags)


def start(w, *flags):
    w.start("--http-rate=10000", "--http-burst=10000", *flags)
    until("treatyd leads", lambda: w.request("hold")[0] == 200)


def owners_outlast_restarts_completion_and_tombstones(w):
    shop, other, reader = Service(w, "shop"), Service(w, "newsletter"), Service(w, "report", "service", "read")
    kinds = "transactions", "messages", "sagas"
    active, done = ({kind: shop.begin(kind) for kind in kinds} for _ in range(2))
    for kind, (xid, _, _) in done.items():
        finish(shop, kind, xid)
    shop.begin("sagas")  # its fsync also makes those ends durable
    for flags in (), ("--tombstones-max=1",), ("--tombstones-max=1",):
        restart(w, *flags)
        rotated = Service(w, "shop")
        for kind, (xid, key, _) in [*active.items(), *done.items()]:
            check_equal(f"who sees {kind}/{xid}", [s.sees(xid) for s in (rotated, reader, other)], [True, True, False])
            check_equal("its owner", w.api("transactions/" + xid)["owner"], "shop")
            check_equal("its status", other.expect(200, "transactions/" + xid)["status"], w.status(xid))
            if xid != done["messages"][0]:  # an aborted message frees its key
                again = kind, shop.beginning(kind, key), None if kind == "sagas" else key
                check("a refused key does not name its work", xid not in json.dumps(other.expect(403, *again)))
                check_equal("its key", rotated.expect(200, *again)["xid"], xid)
        for stranger in other, reader:
            stranger.expect(403, f"transactions/{active['transactions'][0]}/commit", {})
            stranger.expect(403, f"sagas/{active['sagas'][0]}/complete", APPROVE)
        other.expect(200, f"transactions/{done['transactions'][0]}/commit", {})
        other.expect(409, f"transactions/{done['transactions'][0]}/rollback", {})
        check("no guess at an answer is confirmed", other.ask(f"sagas/{done['sagas'][0]}/complete", APPROVE)[0] >= 400)


def record(w):
    w.start()
    shop, desk = Service(w, "shop"), Service(w, "desk")
    stored = {"shop": shop.token, "desk": desk.token, "prometheus": Service(w, "prometheus", "read").token}
    stored |= {
        "key": w.api("applications/desk/keys", {}),
        "work": {k: shop.begin(k) for k in ("transactions", "messages", "sagas")},
    }
    w.stop()
    Path(w.data, "stored.json").write_text(json.dumps(stored))
    with tarfile.open(FIXTURE, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
        for path in [*Path(w.data).glob("treaty.db*"), Path(w.data, "stored.json")]:
            tar.add(path, path.name)


def credentials_of_0_9_0_reach_only_their_own_work(w):
    def restart_for_remedies():
        """Restarts treatyd, and returns the commands in its warnings."""
        log = Path(w.folder, "log")
        log.write_text("")
        restart(w, "--log-level=warn")
        return re.findall(r'inherited grant has ended.* command="(.*)"', log.read_text())

    w.stop()
    shutil.rmtree(w.data)
    os.mkdir(w.data, 0o700)
    output("tar", "--no-same-owner", "-xf", FIXTURE, "-C", w.data)
    stored = json.loads(Path(w.data, "stored.json").read_text())
    start(w)
    shop, desk = (Service(w, label, token=stored[label]) for label in ("shop", "desk"))
    newcomer, (old_saga, old_key, _) = Service(w, "newsletter"), stored["work"]["sagas"]
    check("work without an owner stays reachable", all(newcomer.sees(xid) for xid, _, _ in stored["work"].values()))
    check_equal("its starter finds it", len(shop.expect(200, "sagas?business_key=" + old_key)["transactions"]), 1)
    newcomer.expect(200, f"sagas/{old_saga}/complete", APPROVE)

    xid, key, _ = shop.begin("sagas")
    desk.expect(200, "me")  # the first use rewrites the token's row
    shop.begin("sagas")
    remedies = restart_for_remedies()
    check("a token reads only its own work", shop.sees(xid) and not desk.sees(xid))
    desk.expect(403, f"sagas/{xid}/complete", APPROVE)
    desk.expect(403, f"transactions/{shop.begin('transactions')[0]}/commit", {})
    check_equal("so does a key", Agent(w, "desk", stored["key"]).error("saga_show", xid=xid), DENIED)

    ids = {token["label"]: token["id"] for token in w.api("tokens")["tokens"]}
    for_shop, for_desk = (f"treaty token set {ids[label]} --scope backoffice" for label in ("shop", "desk"))
    for_key = "treaty key create desk --backoffice --out treaty.key"
    check_equal("the log has each remedy", sorted(remedies), sorted([for_shop, for_desk, for_key]))
    w.good(*for_desk.split()[1:])
    desk.expect(200, "sagas/complete", APPROVE | {"business_key": key})
    key_file = Path(w.folder, "treaty.key")
    w.good(*for_key.split()[1:-1], str(key_file))
    new_key = dict(re.findall(r"^(\w+) = (.*)$", key_file.read_text(), re.MULTILINE))
    waiting = shop.begin("sagas")[0]
    check_equal("the new key reaches all work", Agent(w, "desk", new_key).error("saga_show", xid=waiting), 0)

    w.good("key", "revoke", "desk", stored["key"]["key_id"])
    w.good("token", "set", ids["shop"], "--scope", "service")
    check_equal("then the warnings end", restart_for_remedies(), [])
    w.good("token", "set", ids["prometheus"], "--scope", "metrics")
    prometheus = Service(w, "prometheus", token=stored["prometheus"])
    check("monitoring reads no data", "treaty_" in prometheus.expect(200, "/metrics") and not prometheus.sees(xid))


CASES = [
    every_route_and_request_has_a_row,
    each_route_admits_exactly_its_level,
    each_route_treats_anothers_work_as_its_row_says,
    each_agent_request_treats_anothers_work_as_its_row_says,
    a_restricted_key_has_the_limits_of_its_columns,
    a_delivery_to_a_saga_has_its_senders_rights,
    owners_outlast_restarts_completion_and_tombstones,
    credentials_of_0_9_0_reach_only_their_own_work,
]

if "--record" in sys.argv:
    record(World(*sys.argv[2:4]))
    sys.exit()
for case in select_cases(CASES, sys.argv[4:]):
    print(case.__name__, flush=True)
    world = World(*sys.argv[2:4])
    start(world)
    case(world)
    world.stop()
    shutil.rmtree(world.folder)
