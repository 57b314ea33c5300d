"""Work inside a transaction belongs to it, or is refused. clients/README.md has the rules."""

from collections.abc import Callable
from typing import Any

from cases import FAIL, Service, also_direct, block, case, insert, needs, outside, same, sql, unique
from receipt_world import services_of
from world import fetch

Step = dict[str, Any]
Error = dict[str, Any] | None


def unbound(*steps: Step) -> Step:
    return {"do": "unbound", "steps": steps}


def publish(s: Service, name: str) -> Step:
    return {"do": "publish", "name": name, "deliveries": [{"to": s.world.peer.url + "/", "data": {}}]}


def saga(s: Service, name: str) -> Step:
    definition = {"name": name, "steps": [{"name": "one", "action": s.world.peer.url + "/"}]}
    return {"do": "saga", "business_key": name, "input": {}, "definition": definition}


def message(s: Service, name: str, *steps: Step) -> Step:
    check = f"{s.world.service_url}/check/{s.db}"  # the coordinator calls no other process
    step: Step = s.message(s.db, name, *steps)
    return step | {"check": check, "deliveries": publish(s, name)["deliveries"]}


# The places. Each runs a step, and returns its error.


def in_route(s: Service, step: Step, **headers: str) -> Error:
    status, answer = fetch(s.url + "/run", {"steps": [step], "client": {}}, headers)
    same((status, answer), (200, answer))
    error: Error = answer["error"]
    return error


def in_block(s: Service, step: Step) -> Error:
    error = in_route(s, block(step, FAIL))
    return None if error and error["kind"] == "application" else error


def in_callee(s: Service, step: Step) -> Error:
    xid = s.tc.begin()
    error = in_route(s, step, **{"TX-XID": xid})
    s.tc.decide(xid, "rollback")
    return error


def in_participant(s: Service, step: Step, db: str | None = None) -> Error:
    note = unique()
    status, answer = s.call(db or s.db, note, "action", note=note, steps=[step])
    same((status, answer, s.effects(note, (db or s.db).removesuffix("-hooked"))), (200, answer, ["action"]))
    error: Error = answer["error"]
    return error


def in_message(s: Service, step: Step) -> Error:
    return in_route(s, message(s, unique(), step))


REMEDIES: dict[Callable[[Service, Step], Error], list[str]] = {
    in_block: ["send", "commit"],
    in_callee: ["consumer"],
    in_participant: ["key"],
    in_message: ["key"],
}


def is_refusal(error: Error, *remedy: str) -> bool:
    """Any other error fails the case."""
    assert not error or all(word in error["text"].lower() for word in ("is refused", "outside", *remedy)), error
    return bool(error)


# The probes. Each tells whether the work was refused, and checks that against the world.


def independent_call(s: Service, place: Any = in_block, make: Any = publish, wrap: Any = lambda step: step) -> bool:
    name = unique()
    refused = is_refusal(place(s, wrap(make(s, name))), *REMEDIES.get(place, []))
    same((place.__name__, make.__name__, len(s.tc.named(name))), (place.__name__, make.__name__, int(not refused)))
    return refused


def write_beside_barrier(
    s: Service, hook: str | None = None, local: str = "auto", place: Any = in_participant, wrap: Any = lambda step: step
) -> bool:
    hook, item = hook or next(iter(s.info["hooks"])), unique()
    s.need_proxy(hook)
    refused = is_refusal(place(s, wrap(sql(hook, local, insert(item)))), "barrier")
    same(s.items(hook, item), set() if refused else {item})
    return refused


def unbound_call(s: Service, wrap: Any = unbound, peer: Any = None, **members: str) -> bool:
    xids: list[str | None] = []
    url = (peer or s.world.peer).on(lambda request: xids.append(request.headers["TX-XID"]))
    refused = is_refusal(in_block(s, wrap({"do": "call", "url": url, "body": {}} | members)), "context")
    same(xids, [] if refused else [None])
    return refused


@case
def escape_by_an_independent_call_is_refused(s: Service) -> None:
    shop = services_of(s).shop
    for place in REMEDIES:
        for make in [publish, saga] + [message] * (place in (in_block, in_callee)):
            assert independent_call(shop, place, make), (place, make)
            assert not independent_call(shop, place, make, outside), (place, make)
    for make in publish, saga, message:
        assert not independent_call(shop, in_route, make), make


@case
def escape_by_an_answer_or_a_cancellation_is_refused(s: Service) -> None:
    shop, delivery = services_of(s).shop, {"to": s.world.peer.url + "/", "deliver_after_ms": 600_000}
    xid = s.tc.api("messages", {"name": unique(), "submit": True, "deliveries": [delivery]})["xid"]
    status = s.tc.status(xid)
    for verb in ["cancel"] + ["complete", "refuse"] * ("saga_code" not in s.info.get("lacks", [])):
        for place in in_block, in_callee:
            assert is_refusal(place(shop, {"do": verb, "xid": xid, "data": {}}), *REMEDIES[place]), (verb, place)
    same(s.tc.status(xid), status)
    same((in_block(shop, outside({"do": "cancel", "xid": xid})), s.tc.outcome(xid)), (None, "Rollbacked"))


@also_direct
def escape_by_a_write_beside_the_barrier_is_refused(s: Service, hook: str) -> None:
    shop = services_of(s).shop
    for local in "auto", "commit":
        assert write_beside_barrier(shop, hook, local), local
        assert not write_beside_barrier(shop, hook, local, wrap=outside), local
    assert write_beside_barrier(shop, hook, place=in_message)
    assert write_beside_barrier(shop, hook, wrap=block)
    if s.language != "java":  # the starter begins no block inside a local transaction
        assert not write_beside_barrier(shop, hook, wrap=lambda step: outside(block(step)))
    same(in_participant(shop, sql(hook, "auto", "SELECT count(*) FROM items")), None)


@needs("hooked_barriers")
@also_direct
def escape_rules_let_a_hooked_barrier_write_and_call(s: Service) -> None:
    call = {"do": "call", "url": s.world.peer.url + "/", "body": {}}
    for db in set(s.info["barriers"]) & set(s.info["hooks"].values()):
        s.world.need_proxy(db)
        same(in_participant(services_of(s).shop, call, db + "-hooked"), None)


@needs("unbound")
@case
def escape_by_a_call_without_a_context_is_refused(s: Service, caller: str) -> None:
    shop = services_of(s).shop
    assert unbound_call(shop, caller=caller)
    assert not unbound_call(shop, caller=caller, method="GET")
    assert not unbound_call(shop, caller=caller, peer=s.world.stranger)
    assert not unbound_call(shop, lambda step: unbound(outside(step)), caller=caller)


@case
def escape_by_binding_a_missing_xid_is_refused(s: Service) -> None:
    hook, item = next(iter(s.info["hooks"])), unique()
    s.need_proxy(hook)
    error = in_route(s, {"do": "bind", "steps": [sql(hook, "auto", insert(item))]})
    assert error and "xid" in error["text"], error
    same(s.items(hook, item), set())
