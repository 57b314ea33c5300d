"""Thrown declines, refused reads, participants' calls and swallowed conflicts.

clients/README.md has the rules.
"""

import json
from typing import Any

from cases import (
    FAIL,
    Service,
    adapter_case,
    also_direct,
    block,
    case,
    catch,
    needs,
    outside,
    problem,
    same,
    unique,
)
from escape_cases import in_message, in_participant, in_route, publish
from receipt_cases import Asked, Order, Step, bank, call, commits, page, wallet
from receipt_world import exchange, services_of
from world import fetch, until

DECLINED = {"declined": True}


def marked(s: Service, header: str, status: int = 200) -> Step:
    """A call whose response has that mark, and which leaves the status to the caller's code."""
    url = s.world.peer.on(lambda request: (status, {header: request.headers["TX-Call"]}, json.dumps(DECLINED).encode()))
    return {"do": "call", "url": url, "body": {}}


def logged(s: Service, *words: str) -> int:
    return sum(all(word in line for word in words) for line in s.process.log_text().splitlines())


# Thrown declines


@adapter_case
def mark_of_a_thrown_decline_replaces_the_receipt(s: Service) -> None:
    order, holder, xid = Order(s), s.tc.begin(), s.tc.begin()
    for route in "/run", "/public/run":
        asked = Asked(s.url + route, xid, FAIL, declines=True)
        same((asked.status, json.loads(asked.body), asked.marks, asked.keys), (200, DECLINED, ["thrown"], None))
    same(Asked(s.url + "/run", xid, catch(FAIL), declines=True).marks, [])
    s.run(order.add(), xid=holder)
    asked = Asked(s.url + "/run", xid, order.add(), declines=True)
    same((asked.marks, asked.keys, asked.headers.get("tx-conflict")), ([], None, xid))
    for each in holder, xid:
        s.tc.decide(each, "rollback")


@adapter_case
def mark_of_a_thrown_decline_hands_the_response_over(s: Service, caller: str) -> None:
    order, shop, url = Order(s), services_of(s).shop, bank(s)
    declined = call(url + "?card=secret", FAIL, declines=True) | {"caller": caller}
    for rest, error in ([FAIL], "application"), ([call(url, order.add())], "rolled_back"), ([], "rolled_back"):
        xid, answer, *more = shop.run(block(order.add("ordered"), declined, *rest, attempts=3), error=error)
        assert not any(isinstance(result, str) for result in more), "retry has repeated the block"
        same((answer, s.tc.outcome(xid), order.books()), (DECLINED, "Rollbacked", {}))
    assert "POST " + url in shop.error["text"], shop.error
    assert "secret" not in shop.error["text"] and "NO_RECEIPTS" not in shop.error["text"], shop.error


@adapter_case
def mark_of_a_declined_read_fails_nothing(s: Service) -> None:
    xid = s.tc.begin()
    asked = Asked(s.url + "/run", xid, Order(s).read(), FAIL, token="r" + unique()[:16], declines=True)
    same((asked.marks, commits(s, xid)), (["thrown"], True))


@adapter_case
def mark_of_a_thrown_decline_passes_two_hops(s: Service) -> None:
    services, order = services_of(s), Order(s)
    steps, relayed = [order.add(), call(bank(s), FAIL, declines=True)], {"results": [DECLINED], "error": None}
    for step, expected in (
        (call(wallet(s), *steps), relayed),
        (call(wallet(s), *steps, FAIL, declines=True), DECLINED),
        (call(wallet(s), steps[1], status=402) | {"checks": False}, relayed),
    ):
        xid, answer = services.shop.run(block(step), error="rolled_back")
        assert "Rollbacked" in s.tc.outcome(xid)
        same((answer, order.books()), (expected, {}))
    xid = s.tc.begin()  # a caller that asks for no receipt trusts the status
    same(fetch(services.wallet.url + "/run", call("", steps[1])["body"], {"TX-XID": xid}, raw=True)[0], 500)
    assert not commits(s, xid)


@case
def mark_of_a_thrown_decline_fails_the_call_if_the_commit_is_still_possible(s: Service) -> None:
    services, xid, went_on = services_of(s), s.tc.begin(), []
    services.switch.faults["work"] = [problem(401, "unauthenticated")]
    asked = Asked(services.wallet.url + "/run", xid, catch(marked(s, "TX-Thrown"), s.meanwhile(went_on.append)))
    same((asked.status, asked.keys, went_on), (500, None, []))
    s.tc.decide(xid, "rollback")
    assert in_participant(s, marked(s, "TX-Thrown"))


# Once


def with_once(s: Service) -> Order:
    return Order(s, next(hook for hook, db in s.info["hooks"].items() if db == s.info["once"]))


@needs("once")
@adapter_case
def mark_of_a_thrown_decline_is_replayed_by_once(s: Service) -> None:
    order, xid = with_once(s), s.tc.begin()
    for _ in range(2):
        asked = Asked(s.url + "/once/run", xid, order.add(), FAIL, declines=True, headers={"Idempotency-Key": "pay"})
        same((asked.status, json.loads(asked.body), asked.marks, asked.keys), (200, DECLINED, ["thrown"], None))
    same((order.books(), commits(s, xid), order.books()), ({"paid": 1}, False, {}))


@needs("once")
@adapter_case
def once_can_let_a_request_without_an_xid_pass(s: Service) -> None:
    order, xid, key = with_once(s), s.tc.begin(), {"Idempotency-Key": "pay"}
    for name, headers in [("fee", {}), ("fee", key), ("paid", key | {"TX-XID": xid})] * 2:
        same(exchange(s.url + "/once/run", json.dumps(call("", order.add(name))["body"]).encode(), headers)[0], 200)
    same((commits(s, xid), order.books()), (True, {"paid": 1, "fee": 4}))


# Reads on a route that does not join


@also_direct
@adapter_case
def mark_refuses_a_read_on_a_route_that_does_not_join(s: Service, hook: str) -> None:
    order, public, xid = Order(s, hook), s.url + "/public/run", "orders:1:5"
    for local in "auto", "commit":
        asked = Asked(public, xid, order.read(local), throws=False)
        assert (asked.marks, asked.keys) == (["refused"], None) and b"does not join" in asked.body, vars(asked)
    for step, body in (catch(order.read()), {}), (order.read(), {}), (order.read(), {"declines": True}):
        asked = Asked(public, xid, step, token="r" + unique()[:16], **body)
        same((step, body, asked.marks, asked.keys), (step, body, ["refused"], None))
    ping = order.read() | {"statements": ["SELECT 1"]}
    for sent, step in (xid, outside(order.read())), (xid, ping), (None, order.read()):
        same((step, Asked(public, sent, step).keys), (step, []))
    same(fetch(public, call("", order.read())["body"], {"TX-XID": xid})[0], 200)


@also_direct
@adapter_case
def mark_of_a_refusal_replaces_the_answer_of_a_public_route(s: Service, hook: str) -> None:
    """A login swallows the error of its failure counter. Whatever it then answers must not reach a stranger."""
    order, public, token = Order(s, hook), s.url + "/public/run", "w" + unique()[:16]
    counters = order.add(), block(order.add()), marked(s, "TX-Refused", 500)
    for counter in counters:
        for xid, headers in (None, {}), ("orders:1:5", {}), (None, {"TX-Read-Only": token}):
            for status in 200, 401, 503:
                asked = Asked(public, xid, catch(counter), token=token, headers=headers, status=status)
                same(
                    (counter, headers, status, asked.status, asked.marks), (counter, headers, status, 500, ["refused"])
                )
                assert b"results" not in asked.body and b"outside" in asked.body.lower(), vars(asked)
    same(Asked(public, None, order.add(), declines=True).status, 500)
    same(Asked(public, "orders:1:5", catch(order.read()), status=403).status, 500)
    same(order.books(), {})
    same((Asked(public, None, outside(order.add()), status=401).status, order.books()), (401, {"paid": 1}))


@adapter_case
def mark_of_a_refusal_fails_the_call(s: Service, caller: str) -> None:
    order, by = Order(s), {"caller": caller}
    for method, status in ("GET", 200), ("GET", 404), ("POST", 500):
        error = in_route(s, block(marked(s, "TX-Refused", status) | by | {"method": method}))
        assert error and "join" in error["text"] and "NO_RECEIPTS" not in error["text"], (method, status, error)
    read = call(services_of(s).gateway.to(s.url + "/public/run"), catch(order.read())) | by
    order.rolls_back(read, kind=None)
    order.commits(outside(read))


# A participant's calls


@case
def mark_of_a_participant_replaces_the_xid(s: Service) -> None:
    seen: list[Any] = []
    same(in_participant(s, call(s.world.peer.on(lambda request: seen.append(request.headers)))), None)
    assert seen[0]["TX-Call"], seen[0]
    same((seen[0]["TX-XID"], seen[0]["TX-Read-Only"]), (None, seen[0]["TX-Call"]))


@also_direct
@adapter_case
def mark_of_a_participant_lets_a_callee_only_read(s: Service) -> None:
    order, token = Order(s), "w" + unique()[:16]
    for route in "/run", "/public/run":
        for step, marks in (
            (order.add(), ["refused"]),
            (catch(order.add(local="commit")), ["refused"]),
            (catch(block(order.add())), ["refused"]),
            (catch(publish(s, order.id)), ["refused"]),
            (order.read(), []),
            (outside(order.add("fee")), []),
        ):
            asked = Asked(s.url + route, None, step, token=token, headers={"TX-Read-Only": token})
            same((step, asked.marks, asked.keys), (step, marks, None if marks else []))
    same((order.books(), s.tc.named(order.id)), ({"fee": 2}, set()))


@adapter_case
def mark_of_a_participant_fails_its_call_that_writes(s: Service, caller: str) -> None:
    order, shop, by = Order(s), services_of(s).shop, {"caller": caller, "checks": False}
    for place, step in (
        (in_participant, call(bank(s), order.add())),
        (in_participant, call(bank(s), catch(order.add()))),
        (in_participant, call(wallet(s), catch(call(bank(s), order.add())))),
        (in_message, call(bank(s), order.add())),
    ):
        error = place(shop, step | by)
        assert error and all(word in error["text"].lower() for word in ("outside", "idempotency")), (step, error)
    same(order.books(), {})
    for step in (
        call(bank(s), order.read()) | by,
        call(bank(s, page)) | by,  # as a callee without Treaty answers
        call(bank(s, prefix="/exempt"), order.add("fee")) | by,
        outside(call(bank(s), order.add()) | by),
    ):
        same((step, in_participant(shop, step)), (step, None))
    same(order.books(), {"paid": 1, "fee": 1})


@case
def mark_of_a_refused_call_is_logged_even_if_the_participant_swallows_it(s: Service) -> None:
    shop, refused = services_of(s).shop, marked(s, "TX-Refused")
    same(in_participant(shop, catch(refused | {"url": refused["url"] + "?key=hidden"})), None)
    until("the warning", lambda: logged(shop, "POST " + refused["url"], "idempotency key"))
    same(logged(shop, "key=hidden"), 0)


# Swallowed conflicts


def attempts_beside_a_holder(order: Order, first: Step, *rest: Step, error: str | None = None) -> int:
    """The block swallows the conflict of its first step, and the holder then rolls back."""
    s, holder = order.s, order.s.tc.begin()
    s.run(order.add(), xid=holder)
    release = s.meanwhile(lambda _: s.tc.decide(holder, "rollback") and None)
    s.run(block(catch(first), release, *rest, name=order.id, attempts=5), error=error)
    return len([s.tc.outcome(xid) for xid in s.tc.named(order.id)])


@also_direct
@adapter_case
def swallowed_conflict_repeats_the_block(s: Service, hook: str) -> None:
    for local in "auto", "commit":
        o = Order(s, hook)
        same((attempts_beside_a_holder(o, o.add(local=local), o.add("fee")), o.books()), (2, {"paid": 1, "fee": 1}))
    o = Order(s, hook)
    same((attempts_beside_a_holder(o, o.add(), FAIL, error="application"), o.books()), (2, {}))
    o = Order(s, hook)
    same((attempts_beside_a_holder(o, o.add(), o.add()), o.books()), (1, {"paid": 1}))
    if hasattr(s.world, "admin"):
        add = {
            "do": "query",
            "hook": hook,
            "local": "auto",
            "text": "UPDATE items SET n = n + 1 WHERE id = ? RETURNING id",
        }
        for second, expected in ("paid", (1, {"paid": 1})), ("fee", (2, {"paid": 1, "fee": 1})):
            o = Order(s, hook)
            steps = [add | {"values": [["text", o.id + name]]} for name in ("paid", second)]
            same((attempts_beside_a_holder(o, *steps), o.books()), expected)


@also_direct
def swallowed_conflict_fails_a_callee_despite_another_write(s: Service) -> None:
    order, holder, xid = Order(s), s.tc.begin(), s.tc.begin()
    s.run(order.add(), xid=holder)
    asked = Asked(s.url + "/run", xid, catch(order.add()), order.add("fee"))
    same((asked.status, asked.headers.get("tx-conflict"), commits(s, xid, asked.keys)), (500, xid, False))
    s.tc.decide(holder, "rollback")
    same(order.books(), {})
