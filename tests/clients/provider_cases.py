"""A participant calls its provider after the barrier's commit, and releases an authorization that a cancel overtakes."""

import json
import threading
from collections.abc import Callable
from typing import Any

from cases import Service, adapter_case, block, case, same, unique
from world import LIMIT_S


class Bank:
    """A provider whose release of an unknown key does nothing. `before` may delay a hook, or return its status."""

    def __init__(self, s: Service, db: str, before: Callable[[str], int | None] = lambda _: None) -> None:
        self.s, self.db, self.before, self.note = s, db, before, unique()
        self.payments: dict[str, str] = {}
        self.hooks: list[str] = []
        self.url = s.world.peer.on(self.answer)

    def answer(self, request: Any) -> tuple[int, dict[str, str], bytes]:
        hook, key = (json.loads(request.body)[name] for name in ("hook", "key"))
        status = self.before(hook) or 200
        self.hooks.append(hook)
        if hook == "authorize" and status != 402:  # a failure may have been applied
            self.payments.setdefault(key, "held")
        elif status == 200 and key in self.payments:
            self.payments[key] = hook
        return status, {}, json.dumps({"from": hook}).encode()

    def call(self, op: str, route: str = "provider") -> tuple[int, Any]:
        return self.s.call(f"{self.db}-{route}", self.note, op, note=self.note, provider=self.url)

    def state(self) -> str | None:
        return self.payments.get(self.note + "/7")


@adapter_case
def provider_is_called_after_each_local_commit(s: Service, db: str) -> None:
    committed = []
    bank = Bank(s, db, lambda _: committed.append(s.effects(bank.note, db)))
    xid, result = s.run(block(s.tcc(bank.note, db + "-provider", provider=bank.url)))
    same((result, s.tc.outcome(xid)), ({"from": "authorize"}, "Committed"))
    same((committed[0], committed[-1], list(bank.payments.values())), (["try"], ["confirm", "try"], ["capture"]))


@case
def provider_declines_a_try_and_its_cancel_undoes_the_rows(s: Service) -> None:
    bank = Bank(s, s.db, lambda hook: 402 if hook == "authorize" else None)
    (xid,) = s.run(block(s.tcc(bank.note, s.db + "-provider", provider=bank.url)), error="refused")
    same((s.error["code"], s.tc.outcome(xid)), ("Declined", "Rollbacked"))
    same((s.effects(bank.note), bank.payments), (["cancel", "try"], {}))


@case
def provider_is_called_again_for_a_duplicate(s: Service, db: str) -> None:
    for end, hook, other in ("confirm", "capture", "cancel"), ("cancel", "release", "confirm"):
        bank = Bank(s, db, lambda hook: None if hook in bank.hooks else 503)  # noqa: B023
        same([bank.call(op)[0] for op in ("try", "try", end, end, other)], [500, 200, 500, 200, 409])
        same((bank.hooks, bank.state()), (["authorize"] * 2 + [hook] * 2, hook))
        same(s.effects(bank.note, db), [end, "try"])
        same((bank.call("try")[0], bank.state()), (200 if end == "confirm" else 409, hook))
        same(bank.hooks.count("authorize"), 3 if end == "confirm" else 2)


@case
def provider_gets_no_authorization_after_a_cancel_and_no_capture_without_a_try(s: Service) -> None:
    bank = Bank(s, s.db)
    same([bank.call(op, "impatient")[0] for op in ("confirm", "action")], [409, 400])
    same(([bank.call(op)[0] for op in ("cancel", "try")], bank.hooks), ([200, 409], ["release"]))


@adapter_case
def provider_releases_an_authorization_that_a_cancel_overtakes(s: Service, db: str) -> None:
    def overtake(status: int) -> None:
        cancels = []

        def before(hook: str) -> int | None:
            if hook != "authorize":
                return None
            cancels.append(bank.call("cancel")[0])  # it would wait for an open local transaction
            return status

        bank = Bank(s, db, before)
        same((bank.call("try")[0], cancels), (409, [200]))
        same((bank.hooks, bank.state()), (["release", "authorize", "release"], "release"))

    overtake(200)
    overtake(504)


@adapter_case
def provider_that_hangs_is_given_up(s: Service) -> None:
    release = threading.Event()
    bank = Bank(s, s.db, lambda _: 200 if release.wait(3 * LIMIT_S) else 503)
    try:
        same([bank.call(op, "impatient")[0] for op in ("try", "cancel")], [500, 500])
    finally:
        release.set()
