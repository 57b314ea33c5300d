"""A callee cannot report success after it has swallowed a failure that Treaty caused."""

import http.client
import json
from contextlib import closing
from typing import Any

from cases import READ, Service, adapter_case, also_direct, catch, insert, problem, same, sql, unique
from queue_cases import service_with
from world import LIMIT_S, LONG, Relay, until


def call(s: Service, *steps: Any, headers: dict[str, str] | None = None, **options: Any) -> tuple[int, bool]:
    """Acts as a caller that trusts the status. Returns it, and whether the response tells of a conflict."""
    xid = s.tc.begin()
    with closing(http.client.HTTPConnection(s.url.removeprefix("http://"), timeout=LIMIT_S)) as connection:
        connection.request(
            "POST",
            "/run",
            json.dumps({"steps": steps, "client": {}, **options}),
            {"Content-Type": "application/json", "TX-XID": xid, "TX-Queue": xid, **(headers or {})},
        )
        response = connection.getresponse()
        response.read()
    s.tc.decide(xid, "commit" if response.status == 200 else "rollback")
    return response.status, response.headers["TX-Conflict"] == xid


def check_swallowed_conflict(s: Service, hook: str, local: str) -> None:
    """The callee fails and passes the conflict on. A read is no repeat, but the same write is."""
    item, holder, rows = unique(), s.tc.begin(), s.world.sql[s.info["hooks"][hook]]
    take = sql(hook, local, f"UPDATE items SET n = n - 1 WHERE id = '{item}'")
    rows(f"INSERT INTO items VALUES ('{item}', 100)")
    s.run(take, xid=holder)
    same((hook, local, call(s, catch(take), sql(hook, "auto", READ))), (hook, local, (500, True)))
    repeated = call(s, catch(take), s.meanwhile(lambda _: s.tc.decide(holder, "commit") and None), take)
    # The proxy reports the conflict at the COMMIT, and nothing overcomes that.
    may_be_lost = local == "commit" and not hasattr(s.world, "admin")
    assert repeated == (200, False) or may_be_lost and repeated == (500, True), (hook, local, repeated)
    left = [("98" if repeated[0] == 200 else "99",)]
    until("the row matches the response", lambda: rows(f"SELECT n FROM items WHERE id = '{item}'") == left)


class FailingRelay(Relay):
    """Rejects each request while `fails` is set, as the coordinator does without a token."""

    fails = False

    def answer(self, request: Any, body: bytes) -> Any:
        return problem(401, "unauthenticated")(None) if self.fails else super().answer(request, body)


def log(hook: str) -> Any:
    return sql(hook, "auto", insert(unique()))


def check_failed_registration(s: Service, relay: FailingRelay, hook: str, local: str) -> None:
    """Another write does not hide it, but the same one overcomes it."""
    item = unique()
    write = sql(hook, local, insert(item))
    for then, status, rows in (log(hook), 500, set()), (write, 200, {item}):
        relay.fails = True
        answer = call(s, catch(write), s.meanwhile(lambda _: setattr(relay, "fails", False)), then)
        same((hook, local, answer, s.items(hook, item)), (hook, local, (status, False), rows))


@also_direct
@adapter_case
def a_callee_fails_after_a_swallowed_failure(s: Service) -> None:
    """The short form takes one hook for each database."""
    relay, hooks = FailingRelay(s.tc), s.info["hooks"]
    with service_with(s, "swallowed", {"TREATY_COORDINATOR_URL": relay.url}) as callee:
        for hook in hooks if LONG else {db: name for name, db in reversed(hooks.items())}.values():
            s.need_proxy(hook)
            same(
                (hook, call(callee, catch(sql(hook, "auto", "CREATE TABLE not_undoable (id int)")), log(hook))),
                (hook, (500, False)),
            )
            for local in ("auto", "commit"):
                check_swallowed_conflict(callee, hook, local)
                item = unique()
                write = sql(hook, local, insert(item))
                if hasattr(s.world, "admin"):  # else the proxy registers
                    check_failed_registration(callee, relay, hook, local)
                # A duplicate key is the application's own business.
                same((call(callee, write, catch(write)), s.items(hook, item)), ((200, False), {item}))
