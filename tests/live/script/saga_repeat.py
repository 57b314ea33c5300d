#!/usr/bin/env python3
"""Repeated starts and answers, refusals in advance, and delayed messages.

usage: saga_repeat.py SOURCE TREATYD TREATY [CASE…]

The oracle is the participant's log of calls. Keys are tried in active runs, in
tombstones and in the key table, across kill -9, on a file and on PostgreSQL.
"""

import atexit
import json
import os
import shutil
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

sys.dont_write_bytecode = True
from fixture import World, check, opener, select_cases, until  # noqa: E402

Json = dict[str, Any]
DAY_MS = 86400000
source, treatyd, treaty = sys.argv[1:4]
w = World(treatyd, treaty)
os.chmod(w.folder, 0o711)  # the server runs as a user of its own
servers = subprocess.Popen(
    [os.path.join(source, "scripts/servers"), "run", os.path.join(w.folder, "servers"), str(os.getpid()), "postgresql"],
    stdout=subprocess.PIPE,
    text=True,
)
atexit.register(lambda: (servers.terminate(), servers.wait(60), shutil.rmtree(w.folder, ignore_errors=True)))


def post(path: str, body: Json | str) -> tuple[int, Json]:
    token = Path(w.data, "token").read_text().strip()
    request = urllib.request.Request(
        f"http://127.0.0.1:{w.http}/api/v1/{path}",
        (body if isinstance(body, str) else json.dumps(body)).encode(),
        {"Content-Type": "application/json", "Authorization": "Bearer " + token},
    )
    try:
        with opener.open(request, timeout=90) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def expect(status: int, path: str, body: Json | str) -> Json:
    got, answer = post(path, body)
    check(f"{path} {body} answers {status}", got == status, got, answer)
    return answer


def restart(*flags: str) -> None:
    if w.process:
        w.stop(signal.SIGKILL)
    w.start("--tombstones-max", "4", "--transactions-max", "40", *flags)
    until("it leads", lambda: post("transactions", {"name": "up", "timeout_ms": 1})[0] == 201)


def calls(xid: str) -> list[str]:
    return [url.path[1:] for url in map(urlsplit, w.calls) if parse_qs(url.query).get("gid") == [xid]]


def start(definition: Json, **more: Any) -> str:
    return expect(201, "sagas", {"definition": definition, **more})["xid"]


def ended(xid: str, status: str) -> None:
    until(f"{xid} is {status}", lambda: w.status(xid) == status)


def graph(name: str, *steps: Json) -> Json:
    return {"name": name, "strict": True, "steps": steps}


def step(name: str, **more: Any) -> Json:
    return {"name": name, "action": f"{w.url}/{name}", **more}


def wait(name: str, ms: int = DAY_MS) -> Json:
    return {"name": name, "wait_for_answer_ms": ms}


def a_key_names_one_request(*flags: str) -> None:
    restart(*flags)
    charge = graph("charge", wait("confirmed"))
    first = {"definition": charge, "business_key": "7", "input": {"sum": 30, "to": "ann"}}
    hook = {"business_key": "7", "step": "confirmed", "result": {"b": 2, "a": [1]}}
    reordered = hook | {"result": {"a": [1.0], "b": 2}}
    xid = expect(201, "sagas", first)["xid"]

    def repeat_start() -> None:
        for same in (
            {},
            {"input": {"to": "ann", "sum": 30.0}},
            {"input": None},
            {"definition": dict(reversed(charge.items()))},
        ):
            check("a repeat meets the first", expect(200, "sagas", first | same)["xid"] == xid)
        for other in (
            {"input": {"sum": 500, "to": "ann"}},
            {"input": {}},
            {"definition": graph("charge", step("games"))},
        ):
            expect(422, "sagas", first | other)

    def repeat_hooks() -> None:
        for body in hook, reordered, hook | {"business_key": "8"}, hook | {"business_key": "9"}:
            refusal = expect(409, "sagas/complete", body)
            check("it says what to do", "specify the machine" in refusal["detail"], refusal)
        check("the refunds still wait", [w.status(x) for x in refunds] == ["Begin"] * 3)

    repeat_start()
    restart(*flags)
    repeat_start()
    expect(200, "sagas/complete", hook)
    unrelated = start(graph("ship", wait("signed")), business_key="7")
    check("a repeat is recognized", expect(200, "sagas/complete", reordered)["xid"] == xid)
    w.decide(unrelated, "rollback")
    ended(start(graph("charge", wait("confirmed", 1)), business_key="8"), "Rollbacked")
    unreached = graph("charge", wait("opened", 1), wait("confirmed"))
    ended(start(unreached, business_key="9"), "Rollbacked")
    refunds = [start(graph("refund", wait("confirmed")), business_key=key) for key in "789"]
    restart(*flags)
    repeat_start()
    repeat_hooks()
    for i in range(6):
        start(graph("filler", step("fill")), business_key=str(i), wait_ms=60000)
    until("the keys are in the table", lambda: w.api("stats")["store"]["keys"] >= 8)
    repeat_start()
    repeat_hooks()
    expect(200, "sagas/complete", hook | {"result": "refunded"})
    for key in "89":
        expect(200, "sagas/complete", hook | {"business_key": key, "machine": "refund"})
    check("their own answers count", [w.status(x) for x in refunds] == ["Committed"] * 3)


def deploy(definition: Json) -> None:
    file = Path(w.folder, "machine.json")
    file.write_text(json.dumps(definition))
    w.good("machine", "put", file)


def input_is_compared_by_value() -> None:
    equal_values = [
        ["100", "1e2", "100.00", "0.1E+3"],
        ["10"],
        ["-100"],
        ['"100"', '"\\u003100"'],
        ["0", "-0.0", "0e9"],
        ["0.001", "1e-3"],
        ["0.01"],
        ["1e60", "10e59"],
        ["1.5", "15e-1"],
        ["9007199254740993"],
        ["9007199254740992"],
        ["[1,2]"],
        ["[2,1]"],
        ["[]"],
        ["{}"],
        ['{"a":1,"ab":2,"":3}', '{"a":0,"ab":2,"":3,"a":1}'],
        ['{"a":2,"ab":1,"":3}'],
    ]
    body = '{"machine": "pay", "business_key": "%d", "input": {"v": %s}}'
    deploy(graph("pay", step("old")) | {"version": "1"})
    for i, values in enumerate(equal_values):
        expect(201, "sagas", body % (i, values[0]))
    deploy(graph("pay", step("new")) | {"version": "2"})
    for i in range(len(equal_values)):
        for k, values in enumerate(equal_values[i:], i):
            for value in values:
                expect(200 if i == k else 422, "sagas", body % (i, value))


def machine(name: str, **states: Json) -> Json:
    return {"Name": name, "StartState": next(iter(states)), "States": states}


def task(name: str, **more: Any) -> Json:
    return {"Type": "ServiceTask", "ServiceName": w.url, "ServiceMethod": name, **more}


def a_refusal_in_advance_stops_the_shipment() -> None:
    waits = {"Type": "ServiceTask", "WaitForAnswerSeconds": 86400}
    each = {"Loop": {"Collection": "$.[parcels]"}}
    ship = task("ship", PointOfNoReturn=True)

    def order(**rest: Json) -> Json:
        return machine(
            "order",
            pay=task("pay", CompensateState="refund", Next="packed"),
            refund=task("refund"),
            packed=waits | {"Next": "ship"},
            **({"ship": ship | {"Next": "signed"}} | rest),
        )

    def catches(error: str) -> Json:
        return waits | {"Catch": [{"Exceptions": [error], "Next": "handler"}]}

    def asks(condition: str, shipment: Json) -> Json:
        choice = {"Type": "Choice", "Default": "end", "Choices": [{"Expression": condition, "Next": "signed"}]}
        return order(ship=shipment | {"Next": "ask"}, ask=choice, signed=waits, end={"Type": "Succeed"})

    def sub(name: str, **more: Any) -> Json:
        return {"Type": "SubStateMachine", "StateMachineName": name, **more}

    deploy(machine("signing", signed=waits))
    deploy(machine("shipping", ship=ship))
    deploy(machine("both", ship=ship | {"Next": "signed"}, signed=waits))
    cases: list[tuple[Any, ...]] = [
        (
            False,
            graph(
                "order",
                step("pay", compensation=w.url + "/refund"),
                wait("packed"),
                step("ship", point_of_no_return=True),
                wait("signed"),
            ),
        ),
        (False, order(signed=waits)),
        (False, order(signed=catches("other"), handler={"Type": "Succeed"})),
        (False, order(signed=catches("no"), handler={"Type": "Fail"})),
        (False, order(signed=catches("no"), handler={"Type": "CompensationTrigger"})),
        (False, order(signed=sub("signing"))),
        (False, order(ship=sub("shipping", Next="signed"), signed=waits)),
        (False, order(ship=sub("both"))),
        (True, order(signed=catches("no"), handler={"Type": "Succeed"})),
        (True, order(signed=waits | {"Status": {"$Exception{no}": "SU"}})),
        (True, asks("[sum] > 100", ship)),
        (False, asks("[sum] > 10", ship)),
        (True, asks("[sum] > 10", ship | {"Output": {"sum": 0}})),
        (False, order(signed=waits | each), "signed[1]"),
        (False, order(ship=sub("both") | each), "ship[1]/signed"),
        (True, order(signed=waits | {"Loop": {"Collection": "$.[none]"}}), "signed[1]"),
    ]
    for ships, definition, *path in cases:
        xid = start(definition, input={"sum": 30, "parcels": [1, 2], "none": []})
        refusal = {"step": path[0] if path else "signed", "error": "no"}
        expect(200, f"sagas/{xid}/refuse", refusal)
        expect(200, f"sagas/{xid}/complete", {"step": "packed"})
        ended(xid, "Committed" if ships else "Rollbacked")
        check("the calls", calls(xid) == ["pay", "ship" if ships else "refund"], definition, calls(xid))
        check("nothing is left", "uncompensated" not in run_of(xid), run_of(xid))


def run_of(xid: str) -> Json:
    return until("it is archived", lambda: w.api("sagas/" + xid).get("run"))


def a_rollback_names_what_it_left() -> None:
    w.answers |= {"/refused": 409, "/broken": 500}
    for last, more in ("refused", []), ("broken", [("broken", "unknown")]):
        xid = start(
            graph(
                "left",
                step("pay", compensation=w.url + "/refund"),
                step("ship"),
                step(last, point_of_no_return=False, retry=False),
            )
        )
        ended(xid, "Rollbacked")
        left = [(s["step"], s["is"]) for s in run_of(xid)["uncompensated"]]
        check("the run names them", left == [("ship", "done"), *more], left)
    until(
        "so does the history",
        lambda: (
            'step "ship" ran and was not compensated' in [line["text"] for line in w.api("sagas/" + xid)["history"]]
        ),
    )
    check("and the command", "ship was not compensated" in w.good("saga", "show", xid))


def waiting_is_not_backlog() -> None:
    sale = {
        "name": "sale",
        "submit": True,
        "ordered": True,
        "deliveries": [
            {"to": w.url + "/order"},
            {"to": w.url + "/deadline", "deliver_after_ms": DAY_MS},
            {"to": w.url + "/give-back"},
        ],
    }
    until("nothing is active", lambda: not w.api("transactions")["transactions"])
    for _ in range(30):
        xid = expect(201, "messages", sale)["xid"]
        until("the order is placed", lambda x=xid: calls(x))
    for _ in range(2):
        refusal = expect(429, "messages", sale)
        check("no consumer is blamed", "too many delayed" in refusal["detail"], refusal)
        ended(
            expect(201, "messages", {"name": "mail", "submit": True, "deliveries": [{"to": w.url + "/mail"}]})["xid"],
            "Committed",
        )
        restart()
    expect(409, f"messages/{xid}/cancel", {})
    w.good("message", "cancel", xid, "--remaining", "--reason", "paid")
    ended(xid, "Committed")
    restart()
    expect(200, f"messages/{xid}/cancel", {"remaining": True})
    check("only the order was delivered", set(calls(xid)) == {"order"}, calls(xid))
    until("its slot is free", lambda: post("messages", sale)[0] == 201)


def a_key_names_one_request_on_postgresql() -> None:
    assert servers.stdout
    store = servers.stdout.readline().split()[1].replace(":treaty@", "@")
    check("the server is up", servers.stdout.readline() == "ready\n")
    password = Path(w.folder, "password")
    password.touch(0o600)
    password.write_text("treaty\n")
    w.data = os.path.join(w.folder, "on-postgresql")
    a_key_names_one_request("--store", store, "--store-password-file", str(password), "--lease", "3s")
    w.stop()


ON_A_FILE = (
    a_key_names_one_request,
    input_is_compared_by_value,
    a_refusal_in_advance_stops_the_shipment,
    a_rollback_names_what_it_left,
    waiting_is_not_backlog,
)
chosen = select_cases((*ON_A_FILE, a_key_names_one_request_on_postgresql), sys.argv[4:])
restart()
for case in ON_A_FILE:
    if case in chosen:
        case()
w.stop()
w.good("store", "check", "--data-dir", w.data)
if a_key_names_one_request_on_postgresql in chosen:
    a_key_names_one_request_on_postgresql()
