"""A block's retry after a lock conflict, while the last attempt's undo is held up."""

import copy
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from cases import Service, block, case, problem, same, sql, unique
from world import Relay, Shell, fetch, until

CONFLICT = problem(409, "lock_conflict")


class Purchase:
    """Inserts its order unless that exists. The first attempt then meets a conflict, while a worker locks the order."""

    def __init__(self, s: Service, **faults: list[Any]) -> None:
        self.s, self.item = copy.copy(s), unique()
        self.hook = next(name for name, db in s.info["hooks"].items() if db == "postgresql")
        self.worker = Shell(s.world.urls["postgresql"])
        self.relay = Relay(s.tc, **{"branches": [self.conflict], **faults})

    def conflict(self, forward: Any) -> Any:
        same(self.worker(f"BEGIN; SELECT n FROM items WHERE id = '{self.item}' FOR UPDATE"), [("0",)])
        return CONFLICT(forward)

    def step(self, *first: Any, **options: Any) -> Any:
        return block(
            *first,
            sql(self.hook, "auto", f"INSERT INTO items (id) VALUES ('{self.item}') ON CONFLICT DO NOTHING"),
            {"do": "tcc", "url": self.s.world.peer.url + "/stock", "data": {}},
            **{"name": self.item, "attempts": 2, "timeout_ms": 600000, **options},
        )

    def run(self, step: Any, error: str | None = None, then: str | None = None) -> list[str]:
        """Returns the attempts' xids. The worker runs `then` once the block has polled twice, or has started again."""

        def polls() -> bool:
            return (
                sum(route[-1].isdigit() for route in self.relay.seen) > 1 or self.relay.seen.count("transactions") > 1
            )

        with ThreadPoolExecutor(1) as pool, self.worker.process:
            running = pool.submit(self.s.run, step, error=error, coordinator_url=[self.relay.url])
            if then:
                until("the block waits for the undo", lambda: polls() or running.done())
                self.worker(then)
            return [result for result in running.result() if isinstance(result, str)]

    def gave_up(self, xid: str, why: str) -> None:
        assert f"retry gave up, because the rollback of {xid} {why}" in self.s.error["text"], self.s.error
        same((self.s.error["code"], self.s.tc.named(self.item)), ("lock_conflict", {xid}))

    def stands(self, first: str, second: str) -> None:
        same([self.s.tc.outcome(xid) for xid in (first, second)], ["Rollbacked", "Committed"])
        same(self.s.items(self.hook, self.item), {self.item})


def waits_for_the_undo_but_for_no_cancel(s: Service) -> None:
    purchase, is_up = Purchase(s), threading.Event()
    purchase.relay.faults["branches"].insert(0, lambda forward: forward())
    url = s.world.peer.on(lambda request: "op=cancel" in request.path and not is_up.is_set() and (500, {}, b"{}"))
    try:
        first, second = purchase.run(purchase.step({"do": "tcc", "url": url, "data": {}}), then="ROLLBACK")
        assert not s.tc.api("transactions/" + first)["finished"]
    finally:
        is_up.set()
    purchase.stands(first, second)


def gives_up_at_the_timeout(s: Service) -> None:
    purchase = Purchase(s)
    (xid,) = purchase.run(purchase.step(timeout_ms=4000), error="conflict")
    purchase.gave_up(xid, "has outlasted the transaction's timeout")
    same((s.tc.outcome(xid), s.items(purchase.hook, purchase.item)), ("Rollbacked", set()))


def gives_up_when_the_undo_hangs(s: Service) -> None:
    purchase = Purchase(s)
    (xid,) = purchase.run(
        purchase.step(), error="conflict", then=f"UPDATE items SET n = 7 WHERE id = '{purchase.item}'; COMMIT"
    )
    purchase.gave_up(xid, "is hung")
    # Behind the strict proxy, a later COPY would wait for this lock.
    (branch,) = (branch["id"] for branch in s.tc.api("transactions/" + xid)["branches"] if branch["mode"] == "AT")
    s.tc.api(
        f"transactions/{xid}/branches/{branch}/resolve", {"resolution": "keep_current", "reason": "the case is over"}
    )
    same(s.tc.outcome(xid), "Rollbacked")


def gives_up_when_the_coordinator_does_not_say(s: Service) -> None:
    purchase = Purchase(s)

    def deny_the_polls(forward: Any) -> Any:
        (xid,) = s.tc.named(purchase.item)
        for route in (xid, xid.replace(":", "%3A")):
            purchase.relay.faults[route] = [problem(410, "other_life")]
        return forward()

    purchase.relay.faults["rollback"] = [deny_the_polls]
    (xid,) = purchase.run(purchase.step(), error="conflict")
    purchase.gave_up(xid, "is in an unknown state")


def repeats_a_lost_rollback(s: Service) -> None:
    purchase = Purchase(s, branches=[CONFLICT], rollback=[problem(401, "unauthenticated")])
    purchase.stands(*purchase.run(purchase.step()))


def is_cancelled_while_it_waits(s: Service) -> None:
    purchase = Purchase(s)
    with purchase.worker.process:
        status, answer = fetch(
            s.url + "/run",
            {"steps": [purchase.step(cancel_ms=4500)], "client": {"coordinator_url": [purchase.relay.url]}},
        )
    assert status == 200 and answer["error"] and "retry gave up" not in answer["error"]["text"], answer
    (xid,) = s.tc.named(purchase.item)
    same((s.tc.outcome(xid), s.items(purchase.hook, purchase.item)), ("Rollbacked", set()))


@case
def retry_never_overlaps_its_own_undo(s: Service) -> None:
    """The checks run together, because each outlasts the three seconds of a rollback request."""
    s.world.need_proxy("postgresql")
    repeats_a_lost_rollback(s)  # first, because it is quick and opens the hook's pool
    checks = [
        waits_for_the_undo_but_for_no_cancel,
        gives_up_at_the_timeout,
        gives_up_when_the_undo_hangs,
        gives_up_when_the_coordinator_does_not_say,
        *[is_cancelled_while_it_waits] * bool(s.info.get("cancels")),
    ]
    with ThreadPoolExecutor(len(checks)) as pool:
        list(pool.map(lambda check: check(s), checks))
