"""Receipts: a transaction commits only the calls that its caller saw finish. clients/README.md has the rules.

In the callee's cases the harness is the caller. SEED repeats a seeded run.
"""

import json
import os
import random
import re
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from cases import (
    FAIL,
    Service,
    adapter_case,
    also_direct,
    block,
    case,
    catch,
    cut_response,
    insert,
    needs,
    outside,
    problem,
    same,
    sql,
    unique,
)
from receipt_world import BAD_GATEWAY, Fault, Response, exchange, services_of
from world import LONG, fetch, until

Step = dict[str, Any]
PAGE: Response = 200, {}, b'{"page": "please log in"}'
receipts = needs("receipts")


class Order:
    """Counters in the table items, each of which starts at 0."""

    def __init__(self, s: Service, hook: str | None = None) -> None:
        self.s, self.hook, self.id = s, hook or next(iter(s.info["hooks"])), unique()
        s.need_proxy(self.hook)
        self.sql = s.world.sql[s.info["hooks"][self.hook]]
        self.sql("INSERT INTO items VALUES " + ", ".join(f"('{self.id}{n}', 0)" for n in ("ordered", "paid", "fee")))

    def add(self, name: str = "paid", local: str = "auto", condition: str = "") -> Step:
        return sql(self.hook, local, f"UPDATE items SET n = n + 1 WHERE id = '{self.id}{name}'{condition}")

    def decline(self, local: str = "auto") -> Step:
        return self.add("paid", local, " AND n >= 100")

    def read(self, local: str = "auto") -> Step:
        return sql(self.hook, local, f"SELECT count(*) FROM items WHERE id = '{self.id}'")

    def books(self) -> dict[str, int]:
        rows = self.sql(f"SELECT id, n FROM items WHERE id LIKE '{self.id}%' AND n <> 0")
        return {name.removeprefix(self.id): int(n) for name, n in rows}

    def place(self, *steps: Step, **options: Any) -> tuple[str, dict[str, Any] | None]:
        """Runs a block in the shop, and returns its last xid and its error."""
        body = {"steps": [block(self.add("ordered"), *steps, **options)], "client": {}}
        answer = fetch(services_of(self.s).shop.url + "/run", body)[1]
        xids = [result for result in answer["results"] if isinstance(result, str)]
        assert xids, answer
        return xids[-1], answer["error"]

    def commits(self, *steps: Step, **books: int) -> None:
        xid, error = self.place(*steps)
        same((error, self.books()), (None, {"ordered": 1} | books))
        assert "Commit" in self.s.tc.status(xid)

    def rolls_back(self, *steps: Step, kind: str | None = "rolled_back") -> str:
        """Returns the error's text."""
        xid, error = self.place(*steps)
        assert error and kind in (None, error["kind"]), (error, self.books())
        assert "Rollbacked" in self.s.tc.outcome(xid)
        same(self.books(), {})
        return str(error["text"])


def call(url: str, *steps: Step, **body: Any) -> Step:
    return {"do": "call", "url": url, "checks": True, "body": {"steps": steps, "client": {}, "throws": True} | body}


def wallet(s: Service, *fault: Fault, route: str = "/run", **more: str) -> str:
    services = services_of(s)
    return services.gateway.to(services.wallet.url + route, *fault, **more)


def bank(s: Service, *fault: Fault, **more: str) -> str:
    """The first process of the service."""
    return services_of(s).gateway.to(s.url + "/run", *fault, **more)


def repeat(forward: Any) -> Response:
    return forward() and forward()


def lose(forward: Any) -> Response:
    return forward() and BAD_GATEWAY


def strip(forward: Any) -> Response:
    status, _, body = forward()
    return status, {}, body


def page(_forward: Any) -> Response:
    return PAGE


class Asked:
    """A request of the harness that asks for a receipt. `keys` is None without one."""

    def __init__(
        self,
        url: str,
        xid: str | None,
        *steps: Step,
        token: str = "",
        headers: dict[str, str] | None = None,
        **body: Any,
    ) -> None:
        token = token or "w" + unique()[:16]
        headers = {"TX-Call": token} | ({"TX-XID": xid, "TX-Queue": xid} if xid else {}) | (headers or {})
        self.status, self.headers, self.body = exchange(
            url, json.dumps(call(url, *steps, **body)["body"]).encode(), headers
        )
        receipt = self.headers.get("tx-receipt")
        assert receipt is None or re.fullmatch(token + r"( tx-call\.[0-9a-f]{16}){0,32}", receipt), receipt
        self.keys = None if receipt is None else receipt.split()[1:]
        self.marks = [mark for mark in ("thrown", "refused") if "tx-" + mark in self.headers]
        assert all(self.headers["tx-" + mark] == token for mark in self.marks), self.headers


def commits(s: Service, xid: str, keys: list[str] | None = None) -> bool:
    status, text = s.tc.request(f"/api/v1/transactions/{xid}/commit", {"receipts": keys} if keys else {})
    assert status in (200, 202, 409), text
    if status == 409:
        assert "Rollbacked" in s.tc.outcome(xid)
    return status != 409


# The callee


@receipts
@also_direct
@adapter_case
def receipt_has_a_key_that_the_commit_needs(s: Service, hook: str) -> None:
    for local, presents in ("auto", True), ("auto", False), ("commit", True), ("commit", False):
        order, xid = Order(s, hook), s.tc.begin()
        keys = Asked(s.url + "/run", xid, order.add(local=local), order.add("fee", local)).keys
        same(len(keys or []), 1)
        same((local, commits(s, xid, keys if presents else None)), (local, presents))
        same(order.books(), {"paid": 1, "fee": 1} if presents else {})


@receipts
@also_direct
@adapter_case
def receipt_key_is_withdrawn_if_nothing_is_left(s: Service, hook: str) -> None:
    order = Order(s, hook)
    for step in (
        order.read(),
        order.read("commit"),
        order.decline(),
        order.decline("commit"),
        order.add(local="rollback"),
        catch(sql(hook, "auto", insert(order.id + "paid"))),
    ):
        xid = s.tc.begin()
        returned, thrown = Asked(s.url + "/run", xid, step, status=402), Asked(s.url + "/run", xid, step, FAIL)
        same((step, returned.status, returned.keys, thrown.status, thrown.keys), (step, 402, [], 500, None))
        assert commits(s, xid), step
    same(order.books(), {})


@receipts
@also_direct
@adapter_case
def receipt_is_withheld_after_a_failure(s: Service) -> None:
    """A later local rollback must not withdraw the key of an earlier write."""
    order = Order(s)
    for rest, body in ([FAIL], {}), ([], {"status": 503}), ([order.add("fee", "rollback"), FAIL], {}):
        xid = s.tc.begin()
        same(Asked(s.url + "/run", xid, order.add(), *rest, **body).keys, None)
        same((commits(s, xid), order.books()), (False, {}))


@receipts
@adapter_case
def receipt_needs_a_handler_and_a_valid_token(s: Service) -> None:
    xid, order = s.tc.begin(), Order(s)
    same(Asked(s.url + "/run", xid).keys, [])
    same(Asked(s.url + "/run", None).keys, [])
    same(Asked(s.url + "/public/run", xid, outside(order.read())).keys, [])
    same(Asked(s.url + "/run", xid, status=303).keys, None)
    for token in "w123", "x" + "0" * 16, "w" + "A" * 16, "w" + "0" * 17:
        same(Asked(s.url + "/run", xid, order.add(), token=token).keys, None)
    redirected = exchange(s.url + "/info", b"", {"TX-XID": xid, "TX-Call": "w" + "0" * 16}, "GET")
    same((redirected[0], redirected[1].get("tx-receipt")), (200, None))
    keys = [key for status in (303, 402) for key in Asked(s.url + "/run", xid, order.add(), status=status).keys or []]
    same((len(set(keys)), commits(s, xid, keys), order.books()), (2, True, {"paid": 6}))


@receipts
@case
def receipt_covers_branches_and_messages(s: Service) -> None:
    for presents in True, False:
        tried, sent = unique(), unique()
        for step in s.tcc(tried), {"do": "send", "delivery": s.delivery(sent)}:
            xid = s.tc.begin()
            keys = Asked(s.url + "/run", xid, step).keys
            same((len(keys or []), commits(s, xid, keys if presents else None)), (1, presents))
            s.tc.outcome(xid)
        same((s.effects(tried), len(s.effects(sent))), (["confirm" if presents else "cancel", "try"], int(presents)))


@receipts
@also_direct
@adapter_case
def receipt_of_a_stream_is_in_its_headers(s: Service) -> None:
    for rest, presents in ([], True), ([], False), ([FAIL], False):
        order, xid = Order(s), s.tc.begin()
        asked = Asked(s.url + "/stream/run", xid, {"do": "sleep", "wait_ms": 50}, order.add(), *rest)
        if asked.status != 500 or not rest:  # a failure may still replace a response that is held
            same((asked.status, len(asked.keys or [])), (200, 1))
            if ("Content-Length" in asked.headers) != bool(rest):  # HTTP/1.0 hides a cut, so the key must not help
                assert rest and not commits(s, xid, asked.keys)
        same(
            (commits(s, xid, asked.keys if presents else None), order.books()),
            (presents, {"paid": 1} if presents else {}),
        )


@receipts
@also_direct
@adapter_case
def receipt_gives_way_to_a_conflict_until_it_is_overcome(s: Service) -> None:
    order, holder, xid = Order(s), s.tc.begin(), s.tc.begin()
    s.run(order.add(), xid=holder)
    for status in 200, 402:
        asked = Asked(s.url + "/run", xid, catch(order.add()), status=status)
        same((asked.keys, asked.headers.get("tx-conflict")), (None, xid))
    s.tc.decide(xid, "rollback")
    xid = s.tc.begin()
    release = s.meanwhile(lambda _: s.tc.decide(holder, "rollback") and None)
    asked = Asked(s.url + "/run", xid, catch(order.add()), release, order.add(), status=402)
    same((asked.headers.get("tx-conflict"), commits(s, xid, asked.keys)), (None, True))
    same(order.books(), {"paid": 1})


@receipts
@adapter_case
def receipt_of_a_participant_comes_with_each_success(s: Service) -> None:
    def receipt(op: str, gid: str, **data: Any) -> tuple[int, str | None]:
        url = f"{s.participant()}?gid={gid}&branch_id=7&op={op}&trans_type={'saga' if op == 'action' else 'tcc'}"
        status, headers, _ = exchange(url, json.dumps({"note": gid} | data).encode(), {"TX-XID": "orders:1:5"})
        return status, headers.get("tx-receipt")

    gid = unique()
    for op, key in ("try", gid), ("confirm", gid), ("confirm", gid), ("cancel", unique()), ("action", unique()):
        same((op, receipt(op, key)), (op, (200, "participant")))
    same(receipt("try", unique(), fail=["try"]), (500, None))
    (xid,) = s.run(s.message(s.db, unique()))
    status, headers, _ = exchange(f"{s.url}/check/{s.db}?gid={xid}&branch_id=00&op=msg&trans_type=msg", b"", {}, "GET")
    same((status, headers.get("tx-receipt")), (200, "participant"))


@receipts
@also_direct
def receipt_request_cannot_write_on_a_route_that_does_not_join(s: Service) -> None:
    services, order, xid = services_of(s), Order(s), s.tc.begin()
    public = services.wallet.url + "/public/run"
    publish = {"do": "publish", "name": order.id, "deliveries": [s.delivery(order.id)]}
    services.switch.seen.clear()
    for url, sent in (public, xid), (services.wallet.url + "/run", None):
        for step in order.add(), order.add(local="commit"), block(order.add()), publish:
            asked = Asked(url, sent, step, throws=False)
            assert asked.keys is None and (step is publish or b"does not join" in asked.body), (step, vars(asked))
    relayed = Asked(public, xid, catch(call(wallet(s), order.add(), throws=False)))
    same((relayed.keys, order.books(), services.switch.seen), (None, {}, []))
    for step in {"do": "outside", "steps": [order.add()]}, block(order.add("fee"), new=True):
        same(Asked(public, xid, step).keys, [])
    same(fetch(public, {"steps": [order.add()], "client": {}}, {"TX-XID": xid})[1]["error"], None)
    s.tc.decide(xid, "rollback")
    same(order.books(), {"paid": 2, "fee": 1})


@receipts
@also_direct
def receipt_key_that_cannot_be_opened_stops_the_write(s: Service) -> None:
    services, order = services_of(s), Order(s)
    for local in "auto", "commit":
        xid = s.tc.begin()
        services.switch.faults["work"] = [problem(401, "unauthenticated")]
        asked = Asked(services.wallet.url + "/run", xid, catch(order.add(local=local)))
        same((asked.status, asked.keys, order.books()), (500, None, {}))
        s.tc.decide(xid, "rollback")


# The caller


@receipts
@also_direct
def receipt_lets_right_programs_commit(s: Service) -> None:
    services = services_of(s)
    (o := Order(s)).commits(*[call(wallet(s), o.add())] * 2, paid=2)
    (o := Order(s)).commits(catch(call(wallet(s), o.decline(), status=402)), call(wallet(s), o.add()), paid=1)
    (o := Order(s)).commits(catch(call(wallet(s), o.decline(), FAIL)), call(wallet(s), o.add()), paid=1)
    (o := Order(s)).commits(catch(call(wallet(s), o.add("fee"), status=402)), call(wallet(s), o.add()), paid=1, fee=1)
    (o := Order(s)).commits(catch(call(wallet(s, lambda _: BAD_GATEWAY))), call(wallet(s), o.add()), paid=1)
    (o := Order(s)).commits(call(wallet(s, route="/public/run"), outside(o.read())), call(wallet(s, repeat), o.read()))
    Order(s).commits(*(call(url) | {"method": "GET"} for url in (wallet(s, route="/info"), wallet(s, page))))
    (o := Order(s)).commits(call(wallet(s, route="/stream/run"), o.add(), call(bank(s), o.add("fee"))), paid=1, fee=1)
    (o := Order(s)).commits(call(services.gateway.to(services.shop.url + "/run"), o.add(local="commit")), paid=1)
    (o := Order(s)).commits(call(wallet(s), block(o.add(), call(bank(s), o.add("fee")))), paid=1, fee=1)


@receipts
@also_direct
def receipt_that_nobody_presents_rolls_back(s: Service) -> None:
    services, o = services_of(s), Order(s)
    text = o.rolls_back(call(wallet(s, repeat) + "?card=secret", o.add()))
    assert "POST /run" in text and "secret" not in text, text
    o.rolls_back(catch(call(wallet(s, lose), o.add())), call(wallet(s), o.add()))
    o.rolls_back(catch(call(wallet(s), o.add(), FAIL)), call(wallet(s), o.add()))
    o.rolls_back(catch(call(wallet(s, cut_response), o.add())))
    o.rolls_back(call(wallet(s, repeat), call(bank(s), o.add())))
    o.rolls_back(call(wallet(s), call(bank(s, repeat), o.add())))
    o.rolls_back(catch(call(wallet(s), call(bank(s), o.add()), FAIL)))
    o.rolls_back(call(wallet(s, repeat, route="/stream/run"), call(bank(s), o.add())))
    o.rolls_back(call(services.gateway.to(services.shop.url + "/run", repeat), o.add()))


@receipts
@adapter_case
def receipt_that_is_missing_fails_the_block(s: Service, caller: str) -> None:
    o, url, by = Order(s), bank(s, page), {"caller": caller}
    text = o.rolls_back(call(url + "?card=secret") | by, kind=None)
    assert all(words in text for words in ("without a receipt", "TREATY_NO_RECEIPTS", "POST " + url)), text

    def with_receipt(change: Any) -> Fault:
        return lambda forward: (200, {"TX-Receipt": change(forward()[1]["tx-receipt"])}, b"{}")

    info = services_of(s).gateway.to(s.url + "/info")
    for fault in (
        page,
        lambda _: (302, {"Location": url}, b"{}"),
        lambda _: (303, {"Location": info}, b"{}"),
        lambda _: (307, {"Location": s.world.stranger.url + "/"}, b"{}"),
        with_receipt(lambda _: "w" + "0" * 16),
        with_receipt(lambda receipt: receipt + " other"),
        with_receipt(lambda receipt: receipt + "".join(f" tx-call.{n:016}" for n in range(33))),
    ):
        text = o.rolls_back(catch(call(bank(s, fault) + "?card=secret") | by))
        assert "without a receipt" in text and "secret" not in text, text
    o.commits(catch(call(bank(s), o.add("fee"), status=402) | by), call(bank(s), o.add()) | by, paid=1, fee=1)


@receipts
@case
def receipt_that_a_callee_misses_cannot_be_swallowed(s: Service) -> None:
    Order(s).rolls_back(catch(call(wallet(s), catch(call(bank(s, page))))))
    xid = s.tc.begin()  # a caller that asks for none
    fetch(services_of(s).wallet.url + "/run", call("", catch(call(bank(s, page))))["body"], {"TX-XID": xid})
    assert not commits(s, xid)


@receipts
@case
def receipt_of_a_try_is_required(s: Service) -> None:
    peer = s.world.peer

    def page_for_a_try(request: Any) -> Any:
        return "op=try" in request.path and PAGE  # treatyd would repeat a confirm or cancel that gets it

    peer.actions["/exempt/try"] = page_for_a_try
    unproven = {"do": "tcc", "data": {}, "url": peer.on(page_for_a_try)}
    Order(s).rolls_back(catch(unproven))
    text = Order(s).rolls_back(unproven, kind=None)
    assert "TREATY_NO_RECEIPTS" in text and "no_receipt_targets" in text, text
    Order(s).commits({"do": "tcc", "data": {}, "url": peer.url + "/exempt/try"}, s.tcc(unique()))


@receipts
@also_direct
def receipt_rules_repeat_a_conflict_that_a_fallback_swallows(s: Service) -> None:
    for is_relayed in False, True:
        order, holder = Order(s), s.tc.begin()
        s.run(order.add(), xid=holder)
        step = catch(call(bank(s), catch(order.add()))) if is_relayed else order.add()
        release = s.meanwhile(lambda _, xid=holder: s.tc.decide(xid, "rollback") and None)
        same(order.place(catch(call(wallet(s), step)), release, attempts=5)[1], None)
        same(order.books(), {"ordered": 1, "paid": 1})
    for status in 200, 402, 500:
        url = s.world.peer.on(lambda request, n=status: (n, {"TX-Conflict": request.headers["TX-XID"]}, b"{}"))
        Order(s).rolls_back(catch(call(url)), kind="conflict")


@needs("receipts", "shop")
@also_direct
@adapter_case
def receipt_is_replayed_by_once(s: Service) -> None:
    order = Order(s, next(hook for hook, db in s.info["hooks"].items() if db == s.info["shop"]))
    xid = s.tc.begin()

    def pay(key: str, price: int) -> tuple[int, list[str]]:
        token, body = "w" + unique()[:16], json.dumps({"buyer": order.id + "paid", "price": price}).encode()
        status, headers, _ = exchange(
            s.url + "/shop/pay", body, {"TX-XID": xid, "TX-Call": token, "Idempotency-Key": key}
        )
        echo, *keys = headers.get("tx-receipt", token).split()
        same(echo, token)
        return status, keys

    same(pay("declined", 100), (402, []))
    first, second = pay("pay", -1), pay("pay", -1)
    same((first[0], len(first[1]), second), (200, 1, first))
    same((commits(s, xid, second[1]), order.books()), (True, {"paid": 1}))


@receipts
@case
def receipt_keys_are_bounded(s: Service) -> None:
    order, xid = Order(s), s.tc.begin()
    keys = Asked(services_of(s).wallet.url + "/run", xid, *[call(bank(s), order.add())] * 33).keys
    same((len(keys or []), commits(s, xid, keys), order.books()), (32, True, {"paid": 33}))
    if LONG:
        (o := Order(s)).commits(*[call(wallet(s), *[call(bank(s), o.add())] * 30)] * 9, paid=270)


@receipts
@also_direct
def receipt_costs_one_request_for_each_callee(s: Service) -> None:
    """A proxy registers its branches on its own connection."""
    services = services_of(s)
    for local in "auto", "commit":
        o = Order(s)
        calls = [call(wallet(s), step) for step in (o.add(local=local), o.add("fee", local), o.read(local))]
        services.switch.seen.clear()
        services.shop.run(block(*calls))
        expected = Counter(transactions=1, work=2, branches=2 * hasattr(s.world, "admin"), commit=1)
        same((Counter(services.switch.seen), o.books()), (expected, {"paid": 1, "fee": 1}))


# Calls that ask for no receipt, and a restart


@receipts
@also_direct
def receipt_is_not_asked_of_listed_targets(s: Service) -> None:
    services, exempt = services_of(s), bank(s, strip, prefix="/exempt")
    (o := Order(s)).commits(call(exempt, o.add()), call(wallet(s), call(exempt, o.add("fee"))), paid=1, fee=1)
    same(services.gateway.requests[exempt]["TX-Call"], None)
    (o := Order(s)).rolls_back(call(wallet(s, repeat), call(exempt, o.add())))
    for fault, books in ([], {"paid": 1}), ([repeat], {}):  # the wallet is not asked, so it closes the bank's key
        order, xid = Order(s), s.tc.begin()
        services.wallet.run(call(bank(s, *fault), order.add()), xid=xid)
        same((commits(s, xid), order.books()), (bool(books), books))


@receipts
@case
def receipt_survives_a_restart_of_the_coordinator(s: Service) -> None:
    services, (tc, token) = services_of(s), s.world.mortal
    restart = s.meanwhile(lambda _: tc.kill() or tc.start().ready())
    services.switch.coordinator, services.switch.token = tc, token
    try:
        for fault, error, deliveries in ([], None, 1), ([repeat], "rolled_back", 0):
            note = unique()
            send = call(wallet(s, *fault), {"do": "send", "delivery": s.delivery(note)})
            tc.outcome(services.shop.run(block(send, restart), error=error)[0])
            same(len(s.effects(note)), deliveries)
    finally:
        services.switch.coordinator, services.switch.token = s.tc, None


# Each order is paid exactly once, or does not exist


def audit(s: Service, placed: list[tuple[Order, str, Any]], books: dict[str, int], seed: int) -> None:
    for order, xid, error in placed:
        committed = s.tc.outcome(xid) == "Committed"
        same((seed, xid, error is None, order.books()), (seed, xid, committed, books if committed else {}))
    outcomes = Counter(error["kind"] if error else "committed" for _, _, error in placed)
    print(f"SEED={seed}: {dict(outcomes)}", flush=True)
    assert outcomes["committed"] and outcomes["rolled_back"], outcomes


@receipts
@also_direct
def receipt_keeps_the_books_behind_a_faulty_relay(s: Service) -> None:
    """The shop calls the wallet, which calls the bank. After an error or a decline, a caller may try another card."""
    seed = int(os.environ.get("SEED", random.randrange(10**6) if LONG else 1))
    rng, late, cached = random.Random(seed), [], [PAGE]

    def later(forward: Any, delay_s: float) -> None:
        late.append(threading.Timer(delay_s, forward))
        late[-1].start()

    def remember(forward: Any) -> Response:
        cached.append(response := forward())
        return response

    def fault() -> Fault:
        delay_s = rng.choice([0, 0.01, 0.05, 0.2])
        faults: list[Fault] = [
            *(repeat, lose, strip, page, cut_response),
            lambda _: None,
            lambda _: BAD_GATEWAY,
            lambda _: cached[-1],
            lambda forward: forward() and None,
            lambda forward: forward() and PAGE,
            lambda forward: later(forward, delay_s) or BAD_GATEWAY,
            lambda forward: later(forward, delay_s) or forward(),
            lambda forward: (forward(), time.sleep(delay_s))[0],
        ]
        return rng.choice(faults) if rng.random() < 0.4 else remember

    def pay(target: Any, *steps: Step) -> list[Step]:
        if rng.random() < 0.15:  # the callee throws a decline, and its caller ignores the response
            declined = call(target(s, fault()), *rng.choice([(), steps]), FAIL, declines=True)
            return [declined] + [call(target(s), *steps)] * rng.randrange(2)
        first: Fault = rng.choice([lose, lambda _: BAD_GATEWAY, lambda forward: later(forward, 0.02) or BAD_GATEWAY])
        return [catch(call(target(s, first), *steps))] * (rng.random() < 0.2) + [call(target(s, fault()), *steps)]

    def plan() -> tuple[Order, list[Step]]:
        order = Order(s, rng.choice(list(s.info["hooks"])) if LONG else None)
        paid, fee = (order.add(name, rng.choice(["auto", "commit"])) for name in ("paid", "fee"))
        to_bank = pay(bank, fee)
        return order, pay(wallet, *rng.choice([[paid, *to_bank], [*to_bank, paid]]))

    plans = [plan() for _ in range(400 if LONG else 24)]
    assert services_of(s).shop  # starts it, before the threads would
    with ThreadPoolExecutor(4) as pool:
        placed = list(pool.map(lambda plan: (plan[0], *plan[0].place(*plan[1])), plans))
    for timer in late:
        timer.join()
    audit(s, placed, {"ordered": 1, "paid": 1, "fee": 1}, seed)


def receipt_keeps_the_books_behind_nginx_whose_replicas_are_killed(s: Service) -> None:
    services, seed = services_of(s), int(os.environ.get("SEED", random.randrange(10**6)))
    rng, replicas, placed, done = random.Random(seed), services.replicas_behind_nginx(2), [], threading.Event()

    def buy(local: str) -> None:
        while not done.is_set():
            order = Order(s)
            pay = call(services.nginx_url + "/run", order.add(local=local), {"do": "sleep", "wait_ms": 200})
            placed.append((order, *order.place(pay)))

    (o := Order(s)).commits(call(services.nginx_url + "/run", o.add()), paid=1)
    with ThreadPoolExecutor(6) as pool:
        buyers = [pool.submit(buy, local) for local in ["auto", "commit"] * 3]
        try:
            for port in rng.choices(list(replicas), k=8):
                goal = len(placed) + rng.randrange(12, 24)
                until("more orders are placed", lambda goal=goal: len(placed) >= goal)
                replicas[port].kill()
                replicas[port].start().listening(port)
        finally:
            done.set()
    for buyer in buyers:
        buyer.result()
    audit(s, placed, {"ordered": 1, "paid": 1}, seed)


if LONG:
    receipts(also_direct(receipt_keeps_the_books_behind_nginx_whose_replicas_are_killed))
