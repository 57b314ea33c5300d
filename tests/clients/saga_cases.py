"""Sagas as code. README.md describes the saga that every test service has.

The oracles are the table `effects` and the ledger of an outside bank. The coordinator
reaches the service through a relay, which sees every step boundary.
"""
import json
import threading
from collections.abc import Callable
from http.client import HTTPException
from typing import Any
from urllib.parse import parse_qs, urlsplit

from cases import Service, adapter_case, case, same, unique
from world import LIMIT_S, LONG, fetch, until

Json = dict[str, Any]
Reply = tuple[int, Json, bytes]
SOLD = ["reserve", "charge", "ship", "mail"]
ANSWER = {"by": "Zoë \"🙂\""}


def reply(status: int, body: object) -> Reply:
    return status, {}, json.dumps(body).encode()


class Order:
    """One run. `fault(point)` says whether the call is lost at that point."""

    def __init__(self, s: Service, db: str | None = None, *, refuse: tuple[str, ...] = ("voucher",),
                 fault: Callable[[str], bool] = lambda point: False, **members: Any) -> None:
        self.s, self.db, self.refuse, self.fault, self.note = s, db or s.db, refuse, fault, unique()
        self.ledger: dict[str, Json] = {}
        self.undone: dict[str, Json | None] = {}
        self.points: list[str] = []
        self.calls: list[tuple[str, Json, tuple[int, Any]]] = []
        self.rewrite: Callable[[Json], object] = lambda body: None
        self.request = {
            "definition": {"name": "order", "code": s.world.peer.on(self.relay)}, "business_key": self.note,
            "input": {"note": self.note, "bank": s.world.peer.on(self.bank), "extra": [], "timeout": 600000, **members}}

    def start(self, answer: str | None = None) -> "Order":
        self.xid = self.s.run({"do": "saga", **self.request})[0]["xid"]
        if answer:
            self.answer(answer)
        return self

    def answer(self, verb: str, error: str | None = None, **address: str) -> None:
        self.s.run({"do": verb, "data": ANSWER, **(address or {"business_key": self.note})}, error=error)

    def is_lost(self, point: str) -> bool:
        self.points.append(point)
        return self.fault(point)

    def relay(self, request: Any) -> Reply:
        query, body = urlsplit(request.path).query, json.loads(request.body)
        call = f"{parse_qs(query)['op'][0]} {body.get('step', {}).get('name', len(body['journal']))}"
        self.rewrite(body)
        if self.is_lost("before " + call):
            return reply(502, {})
        url = f"{self.s.url}/saga/{self.db}?{query}"
        try:
            response = fetch(url, body, {"TX-XID": request.headers["TX_XID"]})
        except (OSError, HTTPException):
            return reply(502, {})
        if isinstance(response[1], str):  # the service died in the middle of its response
            return reply(502, {})
        self.calls.append((url, body, response))
        return reply(502, {}) if response[0] != 500 and self.is_lost("after " + call) else reply(*response)

    def bank(self, request: Any) -> Reply:
        call = json.loads(request.body)
        name, key = call["name"], call["key"]
        if self.is_lost("entering " + name):
            return reply(200, {"fail": True})
        answer: Json = {}
        if name.startswith("undo "):
            self.undone[key] = call["result"]
        elif name in self.refuse or key in self.undone:
            answer = {"refuse": True}
        else:
            answer = self.ledger.setdefault(key, {"name": name, "id": unique()})
        return reply(200, {"fail": True} if self.is_lost("leaving " + name) else answer)

    def show(self) -> Json:
        return self.s.tc.api("sagas/" + self.xid)

    def reaches(self, name: str, state: str) -> None:
        until(f"{name} is {state}", lambda: (name, state) in self.path())

    def path(self) -> list[tuple[str, str]]:
        return [("undo " * ("of" in task) + task["state"], task["is"]) for task in self.show()["run"]["path"]]

    def judge(self, status: str, standing: list[str], undone: tuple[str, ...] = ()) -> Json:
        """`undone` are the steps that committed and were compensated, newest first."""
        same(self.s.tc.outcome(self.xid), status)
        same([entry["name"] for key, entry in self.ledger.items() if key not in self.undone], standing)
        same(self.s.effects(self.note, self.db), sorted([*standing, *undone, *("undo " + name for name in undone)]))
        same([result for result in self.undone.values() if result],
             [entry for name in undone for entry in self.ledger.values() if entry["name"] == name])
        return until("the run is archived", lambda: self.show()["run"])

    def judge_answer(self, verb: str) -> None:
        if verb == "complete":
            same(self.judge("Committed", SOLD)["data"]["result"],
                 {"seat": next(iter(self.ledger.values())), "answer": ANSWER, "version": 2, "caught": "NoMoney: too little"})
        else:
            run = self.judge("Rollbacked", [], ("charge", "reserve"))
            same((run["error"], run["message"], run.get("uncompensated") or []), ("Declined", "no thanks", []))


@adapter_case
def saga_code_survives_lost_calls_and_late_duplicates(s: Service, db: str) -> None:
    def losing_first_responses() -> Order:
        order = Order(s, db, fault=lambda point: point.startswith("after") and order.points.count(point) == 1)
        return order

    orders = {verb: losing_first_responses().start(verb) for verb in ("complete", "refuse")}
    for verb, order in orders.items():
        order.judge_answer(verb)
        order.refuse = ()
        for url, body, response in order.calls:
            if response[0] != 500:  # SQLite may have been busy
                same(fetch(url, body), response)
        order.judge_answer(verb)


def kill_at(s: Service, db: str, *groups: list[tuple[str, str]]) -> None:
    """Stops one run at each (point, answer), group by group, and then kills the service."""
    restarted, orders = threading.Event(), []

    def stop_at(target: str, verb: str) -> Order:
        def fault(point: str) -> bool:
            return target in order.points and not restarted.is_set() and restarted.wait(3 * LIMIT_S)
        order = Order(s, db, fault=fault)
        return order.start(verb)

    try:
        for group in groups:
            orders.extend((point, verb, stop_at(point, verb)) for point, verb in group)
            until("every run is at its point", lambda: all(point in order.points for point, _, order in orders))
        s.world.service.kill()
        s.world.service.start().listening(s.world.service_port)
    finally:
        restarted.set()
    for _, verb, order in orders:
        order.judge_answer(verb)


@case
def saga_code_survives_kills_at_every_boundary_and_inside_every_step(s: Service) -> None:
    for db in [db for db in s.info["barriers"] if db != "sqlite"] if LONG else [s.db]:
        verbs = {}
        for verb in ("refuse", "complete"):
            order = Order(s, db).start(verb)
            order.judge_answer(verb)
            verbs.update(dict.fromkeys(order.points, verb))
        boundaries = [item for item in verbs.items() if item[0].startswith(("before", "after"))]
        inside = [item for item in verbs.items() if item not in boundaries]
        same((len(boundaries), len(inside)), (22, 14))
        for n in range(4):  # a run inside a step holds a connection, and the smallest pool has four
            kill_at(s, db, boundaries[n::4], inside[n::4])


@case
def saga_code_shows_its_own_names_and_takes_one_answer(s: Service) -> None:
    order = Order(s).start()
    order.reaches("confirmed", "awaiting")
    same(order.path(), [("reserve", "done"), ("voucher", "refused"), ("charge", "done"),
                        ("cool-off", "done"), ("confirmed", "awaiting")])
    for name, _ in order.path():
        until("the history names " + name, lambda name=name: any(
            f'"{name}"' in line["text"] for line in s.tc.api("transactions/" + order.xid)["history"]))
    xid = order.xid
    same(order.start().xid, xid)
    order.answer("complete", xid=xid)
    order.judge_answer("complete")
    order.answer("complete")
    order.answer("refuse", "rejected")
    run = Order(s, timeout=1, extra=["log"]).start().judge("Rollbacked", ["log"], ("charge", "reserve"))
    same((run["error"], [left["step"] for left in run["uncompensated"]]), ("timeout", ["log"]))


@case
def saga_code_that_changed_is_never_replayed(s: Service) -> None:
    changes: list[Callable[[Json], object]] = [
        lambda body: body["input"].update(extra=[]),
        lambda body: body["input"].update(extra=["renamed"]),
        lambda body: body["input"].update(extra=["log", "added"]),
        lambda body: body["journal"][1].update(kind="undoable"),
        lambda body: body["journal"].extend(
            {"kind": kind, "name": name, "result": None} for kind, name in (("pivot", "ship"), ("step", "mail"), ("step", "gone"))),
        lambda body: body.update(version=3),
        lambda body: body.update(saga="other")]
    orders = [Order(s, extra=["log"]).start() for _ in changes]
    for order, change in zip(orders, changes, strict=True):
        order.reaches("confirmed", "awaiting")
        order.rewrite = change
        order.answer("complete")
        until("the change is reported", lambda order=order: "deploy code" in str(order.show()["last_error"]))
        same(s.effects(order.note), ["charge", "log", "reserve"])
        same(order.calls[-1][1]["version"], 3 if change is changes[-2] else 2)
        order.rewrite = lambda body: body.update(version=1)
    for order in orders:
        same(order.judge("Committed", ["reserve", "log", *SOLD[1:]])["data"]["result"]["version"], 1)


@case
def saga_code_undoes_a_step_of_unknown_outcome(s: Service, db: str) -> None:
    for point, undone in (("leaving charge", ("reserve",)), ("after action charge", ("charge", "reserve"))):
        order = Order(s, db, fault=point.__eq__).start()
        until("the charge is lost", lambda order=order, point=point: point in order.points)
        s.tc.api(f"sagas/{order.xid}/compensate", {"reason": "test"})
        order.judge("Rollbacked", [], undone)
        order.fault, before = lambda point: False, order.points.count("entering charge")
        for url, body, _ in order.calls:
            fetch(url, body)
        same(order.points.count("entering charge"), before)
        order.judge("Rollbacked", [], undone)


@case
def saga_code_only_goes_forward_past_its_point_of_no_return(s: Service) -> None:
    Order(s, refuse=("ship",)).start("complete").judge("Rollbacked", [], ("voucher", "reserve"))
    order = Order(s, refuse=("mail",)).start("complete")
    order.reaches("fail", "hung")
    same((order.show()["status"], order.show()["run"]["point_of_no_return"]), ("CommitFailed", "ship"))
    s.tc.api(f"sagas/{order.xid}/forward", {"reason": "test"})
    same(order.show()["run"]["error"], "NoMoney")
    s.tc.api(f"sagas/{order.xid}/skip", {"reason": "mailed by hand"})
    order.judge("Committed", ["reserve", "voucher", "ship"])


@case
def saga_code_gets_the_result_of_a_skipped_step(s: Service) -> None:
    order = Order(s, fault="entering reserve".__eq__).start("complete")
    token = s.tc.api("tokens", {"label": unique(), "scopes": ["operate"]})["token"]
    until("the step is skipped between two attempts", lambda: "entering reserve" in order.points and fetch(
        f"{s.tc.url}/api/v1/sagas/{order.xid}/skip", {"result": {"id": "7"}, "reason": "by hand"},
        {"Authorization": "Bearer " + token})[0] == 200)
    same(order.judge("Committed", SOLD[1:])["data"]["result"]["seat"], {"id": "7"})


@adapter_case
def saga_code_rejects_other_calls_and_nested_steps(s: Service) -> None:
    same(fetch(f"{s.url}/saga/{s.db}?gid=a&branch_id=1&op=action&trans_type=saga", {"sum": 1})[0], 400)
    order = Order(s, extra=["nested"]).start()
    until("the nested step fails twice", lambda: [response[0] for _, _, response in order.calls].count(500) > 1)
    s.tc.api(f"sagas/{order.xid}/compensate", {"reason": "test"})
    order.judge("Rollbacked", [], ("reserve",))


@adapter_case
def a_delayed_message_is_cancelled(s: Service) -> None:
    note = unique()
    later = s.delivery(note, deliver_after_ms=3600000)
    whole, partial = (s.tc.api("messages", {"name": note, "submit": True, "deliveries": deliveries})["xid"]
                      for deliveries in ([later], [s.delivery(note), later]))
    until("the first delivery is made", lambda: s.effects(note))
    s.run({"do": "cancel", "xid": partial}, error="rejected")
    s.run(*[{"do": "cancel", "xid": whole}, {"do": "cancel", "xid": partial, "remaining": True}] * 2)
    same((s.tc.outcome(whole), s.tc.outcome(partial), s.effects(note)), ("Rollbacked", "Committed", ["action"]))
