"""A block's retry waits for a held row in the coordinator's queue, and holds no connection."""

import copy
import http.client
import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

from cases import (
    FAIL,
    Service,
    adapter_case,
    also_direct,
    block,
    calls_to_each_origin,
    catch,
    insert,
    lose_response,
    needs,
    problem,
    same,
    sql,
    unique,
)
from shop_cases import Shop
from world import LIMIT_S, Process, Relay, fetch, free_port, until

BUYERS = 8  # a hook's pool has two connections
# If the buyers waited in the database, 10 s each, the last one would reach the queue after twice this time.
QUEUED_S = 20


class QueueRelay(Relay):
    """Records the body of each queue request, by xid."""

    def __init__(self, s: Service, *faults: Any) -> None:
        super().__init__(s.tc, queue=list(faults))
        self.queued: list[tuple[str, dict[str, Any]]] = []

    def answer(self, request: Any, body: bytes) -> Any:
        if request.path.endswith("/queue"):
            self.queued.append((request.path.split("/")[-2].replace("%3A", ":"), json.loads(body)))
        return super().answer(request, body)


def process_with(s: Service, name: str, env: dict[str, str | None]) -> Process:
    """Another process of the service, on a port of its own. None unsets a variable."""
    first = s.world.service
    process = Process(first.argv, f"{first.log}.{name}")
    variables = first.env | env | {"PORT": str(free_port())}
    process.env = {key: value for key, value in variables.items() if value is not None}
    return process


@contextmanager
def service_with(s: Service, name: str, env: dict[str, str | None]) -> Iterator[Service]:
    other, process = copy.copy(s), process_with(s, name, env)
    port = int(process.env["PORT"])
    other.url = f"http://127.0.0.1:{port}"
    other.process = process.start().listening(port)
    try:
        yield other
    finally:
        process.kill()


def run(s: Service, relay: Relay, step: Any, error: str | None = None) -> list[str]:
    """Returns the xids of the attempts whose function has run."""
    results = s.run(step, error=error, coordinator_url=[relay.url])
    return [result for result in results if isinstance(result, str)]


def buyers_leave_the_pool_to_the_holder(s: Service, hook: str) -> None:
    s.need_proxy(hook)
    item, holder, relay, rows = unique(), s.tc.begin(), QueueRelay(s), s.world.sql[s.info["hooks"][hook]]
    take = f"UPDATE items SET n = n - 1 WHERE id = '{item}'"
    rows(f"INSERT INTO items VALUES ('{item}', 100)")
    s.run(sql(hook, "auto", take), xid=holder)

    def buy(n: int) -> list[str]:
        return run(
            copy.copy(s),
            relay,
            block(
                sql(hook, "auto" if n else "commit", take),
                {"do": "sleep", "wait_ms": 10},
                sql(hook, "auto", insert(f"{item}-{n}")),
                attempts=10,
            ),
        )

    with ThreadPoolExecutor(BUYERS) as pool:
        buyers = [pool.submit(buy, n) for n in range(BUYERS)]
        try:
            until(
                "all buyers are in the queue",
                lambda: len(dict(relay.queued)) >= BUYERS or any(buyer.done() for buyer in buyers),
                QUEUED_S,
            )
            s.run(sql(hook, "auto", insert(item + "-holder")), xid=holder)
        finally:
            s.tc.decide(holder, "rollback")
    requests = dict(relay.queued)
    for xids in (buyer.result() for buyer in buyers):
        same([s.tc.outcome(xid) for xid in xids], ["Rollbacked"] * (len(xids) - 1) + ["Committed"])
        same([requests[xid]["previous"] for xid in xids[1:]], xids[:-1])
        assert requests[xids[1]]["rows"][0].endswith("@" + holder), requests[xids[1]]
    same(rows(f"SELECT n FROM items WHERE id = '{item}'"), [(str(100 - BUYERS),)])
    same(s.items(hook, item + "-"), {f"{item}-{n}" for n in range(BUYERS)})


def reserve_queueing(callee: Service, shop: Shop, route: str, xid: str) -> tuple[int, dict[str, str]]:
    """Returns the response's status and its marks of a conflict."""
    with closing(http.client.HTTPConnection(callee.url.removeprefix("http://"), timeout=LIMIT_S)) as connection:
        connection.request(
            "POST",
            "/shop/" + route,
            json.dumps({"order": shop.prefix + "b", "item": shop.prefix + "book"}),
            {"Content-Type": "application/json", "Idempotency-Key": "b", "TX-XID": xid, "TX-Queue": xid},
        )
        response = connection.getresponse()
        return response.status, {
            name: response.headers[name] for name in ("TX-Conflict", "TX-Conflict-Row") if name in response.headers
        }


def the_caller_queues_for_its_callees_row(s: Service) -> None:
    """The peer stands between caller and callee, to add the call's key. A try fails the block after a failed call."""
    shop, holder, relay = Shop(s, book=5), s.tc.begin(), QueueRelay(s)
    same(shop.reserve("reserve", holder, "a", "book")[0], 200)
    responses: dict[str, tuple[int, dict[str, str]]] = {}

    def reserve(request: Any) -> Any:
        xid = request.headers["TX-Queue"]
        responses[xid] = reserve_queueing(s, shop, "pay/reserve", xid)
        status, marks = responses[xid]
        return status != 200 and (status, marks, b"{}")  # the peer's own success has a receipt

    fails_with_the_call = s.world.peer.on(
        lambda request: "op=try" in request.path and responses[request.headers["TX-XID"]][0] != 200 and (409, {}, b"{}")
    )
    with ThreadPoolExecutor(1) as pool:
        buyer = pool.submit(
            run,
            s,
            relay,
            block(
                catch({"do": "call", "url": s.world.peer.on(reserve), "body": {}}),
                {"do": "tcc", "url": fails_with_the_call, "data": {}},
                attempts=10,
            ),
        )
        until("the buyer is in the queue", lambda: relay.queued or buyer.done())
        s.tc.decide(holder, "commit")
    first, *_, last = buyer.result()
    same(relay.queued[0][1]["rows"], [responses[first][1]["TX-Conflict-Row"]])
    same((s.tc.outcome(last), shop.rows()), ("Committed", {"book": 3, "a": 0, "b": 0}))


class Loser:
    """A block whose callee reports a conflict in each attempt, for the next of `rows`."""

    def __init__(self, s: Service, rows: list[str | None], *faults: Any) -> None:
        self.s, self.name, self.rows, self.relay = copy.copy(s), unique(), iter(rows), QueueRelay(s, *faults)
        self.queues: list[bool] = []

    def answer(self, request: Any) -> Any:
        xid, row = request.headers["TX-XID"], next(self.rows)
        self.queues.append(request.headers["TX-Queue"] == xid)
        return 409, {"TX-Conflict": xid} | ({"TX-Conflict-Row": row} if row else {}), b"{}"

    def step(self, **options: Any) -> Any:
        return block(
            catch({"do": "call", "url": self.s.world.peer.on(self.answer), "body": {}}), FAIL, name=self.name, **options
        )

    def run(self, **options: Any) -> list[str]:
        return run(self.s, self.relay, self.step(**options), "application")


def row_of(holder: str) -> str:
    return f"stock/{unique()[:16]}@{holder}"


def free_row(s: Service) -> str:
    holder = s.tc.begin()
    s.tc.decide(holder, "commit")
    return row_of(holder)


def each_attempt_queues_for_all_earlier_rows(s: Service) -> None:
    a, b = free_row(s), free_row(s)
    loser = Loser(s, [None, a, "no token", b, b])
    xids = loser.run(attempts=5)
    same(loser.queues, [True] * 4 + [False])
    same(
        [(xid, body["rows"], body["previous"]) for xid, body in loser.relay.queued],
        [(xids[2], [a], xids[1]), (xids[3], [a], xids[2]), (xids[4], [a, b], xids[3])],
    )


def asking_again_uses_no_attempt(s: Service) -> None:
    loser = Loser(s, [free_row(s)] * 2, problem(409, "lock_timeout"), problem(409, "lock_conflict"), lose_response)
    _, second = loser.run(attempts=2)
    same(([xid for xid, _ in loser.relay.queued], len(s.tc.named(loser.name))), ([second] * 4, 2))


@contextmanager
def held_row(s: Service) -> Iterator[str]:
    holder = s.tc.begin()
    try:
        yield row_of(holder)
    finally:
        s.tc.decide(holder, "rollback")


def a_timeout_in_the_queue_names_the_row(s: Service) -> None:
    with held_row(s) as row:
        loser = Loser(s, [row])
        same(len(loser.run(attempts=3, timeout_ms=2500)), 1)
    text = loser.s.error["text"]
    assert f"in the queue for the row {row.partition('@')[0]}; raise the transaction's timeout" in text, text


def a_cancellation_ends_the_wait(s: Service) -> None:
    with held_row(s) as row:
        loser = Loser(s, [row])
        status, answer = fetch(
            s.url + "/run",
            {
                "steps": [loser.step(attempts=3, timeout_ms=600000, cancel_ms=2500)],
                "client": {"coordinator_url": [loser.relay.url]},
            },
        )
        assert status == 200 and answer["error"] and "retry gave up" not in answer["error"]["text"], answer
        ((waiter, _),) = loser.relay.queued
        same((s.tc.outcome(waiter), len(s.tc.named(loser.name))), ("Rollbacked", 2))


def only_a_retry_tells_only_its_origins(s: Service) -> None:
    for caller in s.info["callers"]:
        calls = calls_to_each_origin(s, caller)
        xid, *seen = s.run(block(*calls, attempts=2))
        same([headers.get("tx-queue") for headers in seen], [xid, None, None])
        same(s.run(block(calls[0]))[1].get("tx-queue"), None)
        same(s.run(block(calls[0], attempts=2), xid=s.tc.begin())[1].get("tx-queue"), None)


@adapter_case
def a_callee_passes_the_queue_header_on(s: Service) -> None:
    xid, call = s.tc.begin(), {"do": "call", "url": s.world.peer.url + "/", "body": {}}
    for value, passed in ((xid, xid), (xid + "0", None)):
        answer = fetch(s.url + "/run", {"steps": [call], "client": {}}, {"TX-XID": xid, "TX-Queue": value})[1]
        same(answer["results"][0].get("tx-queue"), passed)
    s.tc.decide(xid, "rollback")


@needs("shop")
@also_direct
@adapter_case
def a_callee_names_the_row_to_queue_for(s: Service) -> None:
    """Once replays its first response."""
    shop, holder = Shop(s, book=5), s.tc.begin()
    same(shop.reserve("reserve", holder, "a", "book")[0], 200)
    for routes in (["reserve"], ["pay/reserve"] * 2):
        xid = s.tc.begin()
        for route in routes:
            status, marks = reserve_queueing(s, shop, route, xid)
            same(
                (status, marks.get("TX-Conflict"), marks.get("TX-Conflict-Row", "").partition("@")[2]),
                (500, xid, holder),
            )
        s.tc.decide(xid, "rollback")
    s.tc.decide(holder, "rollback")


@also_direct
def retry_queues_for_a_held_row(s: Service) -> None:
    for hook in s.info["hooks"]:
        buyers_leave_the_pool_to_the_holder(s, hook)
    if s.info.get("shop"):
        the_caller_queues_for_its_callees_row(s)
    if not hasattr(s.world, "admin"):  # these use no database
        only_a_retry_tells_only_its_origins(s)
        checks = [
            each_attempt_queues_for_all_earlier_rows,
            asking_again_uses_no_attempt,
            a_timeout_in_the_queue_names_the_row,
            *[a_cancellation_ends_the_wait] * bool(s.info.get("cancels")),
        ]
        with ThreadPoolExecutor(len(checks)) as pool:
            list(pool.map(lambda check: check(s), checks))
