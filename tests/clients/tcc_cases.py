"""A TCC try that meets a lock conflict is a conflict, which retry repeats."""

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qs, urlsplit

from cases import FAIL, Service, also_direct, block, case, catch, needs, same, sql, unique
from swallowed_cases import call as call_joined
from world import Shell, fetch

MARKED = b'{"error": "Internal", "conflict": true}'
RECEIPT = {"TX-Receipt": "participant"}


def observed(s: Service, db: str, observe: Callable[[str, int], object], **data: Any) -> str:
    """Returns a URL that calls the hooked participant with the data. `observe` gets each op and status before the caller."""

    def forward(request: Any) -> Any:
        query = urlsplit(request.path).query
        status, body = fetch(f"{s.participant(db)}-hooked?{query}", data, raw=True)
        observe(parse_qs(query)["op"][0], status)
        return status, RECEIPT, body.encode()

    return str(s.world.peer.on(forward))


def failing_try(s: Service, status: int = 500, body: bytes = MARKED) -> dict[str, Any]:
    return {
        "do": "tcc",
        "data": {},
        "url": s.world.peer.on(lambda request: "op=try" in request.path and (status, RECEIPT, body)),
    }


def pay_beside_a_holder(s: Service, db: str, hook: str) -> None:
    s.need_proxy(hook)
    account, holder, tries = unique(), s.tc.begin(), []
    s.world.sql[db](f"INSERT INTO items VALUES ('{account}', 100)")
    s.run(sql(hook, "auto", f"UPDATE items SET n = n - 1 WHERE id = '{account}'"), xid=holder)
    for ops in ("try", "confirm", "confirm"), ("try", "cancel"), ("cancel",), ("action", "compensate"):
        gid = unique()  # an unrelated branch does not wait for that lock
        same([(op, s.call(db + "-hooked", gid, op, note=gid)[0]) for op in ops], [(op, 200) for op in ops])

    def observe(op: str, status: int) -> None:
        if op == "try":
            tries.append(status)
            s.tc.decide(holder, "rollback")

    url = observed(
        s,
        db,
        observe,
        note=account,
        work=["SET LOCAL treaty.lock_wait = '100ms'"] if hasattr(s.world, "admin") else [],
        sql={"try": f"UPDATE items SET n = n - 10 WHERE id = '{account}'"},
    )
    *xids, _ = s.run(block({"do": "tcc", "data": {}, "url": url}, attempts=10))
    same((tries, [s.tc.outcome(xid) for xid in xids]), ([500, 200], ["Rollbacked", "Committed"]))
    same(s.effects(account, db), ["confirm", "try"])
    same(s.world.sql[db](f"SELECT n FROM items WHERE id = '{account}'"), [("90",)])


@needs("hooked_barriers")
@also_direct
def try_conflict_with_an_at_branch_is_repeated(s: Service) -> None:
    for db, hook in {db: name for name, db in reversed(s.info["hooks"].items())}.items():
        pay_beside_a_holder(s, db, hook)


@case
def try_conflict_is_marked_unless_the_work_may_remain(s: Service) -> None:
    def call(op: str, statement: str, gid: str = "", **more: Any) -> tuple[int, object]:
        status, body = s.call("mysql", gid or unique(), op, note=unique(), sql={op: statement}, **more)
        return status, body.get("conflict")

    deadlock = "SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213"
    same(call("try", deadlock), (500, True))
    same(call("try", deadlock, work=["COMMIT"]), (500, None))
    same(call("try", "SELECT no_such_column FROM items"), (500, None))
    same(call("action", deadlock), (500, None))
    gid, neighbour = unique(), Shell(s.world.urls["mysql"])
    with neighbour.process:
        neighbour(f"BEGIN; SELECT op FROM barrier WHERE gid = '{gid}' LOCK IN SHARE MODE")
        same(call("try", "DO 0", gid), (425, True))


@case
def try_conflict_needs_the_participants_mark(s: Service) -> None:
    unmarked = json.dumps({"error": "Internal", "message": "try failed with OperationalError"}).encode()
    for status, body, attempts, error in (
        (500, MARKED, 2, "conflict"),
        (425, MARKED, 2, "conflict"),
        (409, MARKED, 1, "refused"),
        (500, unmarked, 1, "rolled_back"),
        (500, b'{"conflict": "true"}', 1, "rolled_back"),
        (502, b"<html>conflict</html>", 1, "rolled_back"),
    ):
        xids = s.run(block(failing_try(s, status, body), attempts=2), error=error)
        same([s.tc.outcome(xid) for xid in xids], ["Rollbacked"] * attempts)
    same(s.run(block(failing_try(s, 200), attempts=2))[1:], [json.loads(MARKED)])


@case
def try_conflict_is_repeated_even_if_the_block_hides_it(s: Service) -> None:
    for rest, error in ([], "rolled_back"), ([FAIL], "application"):
        xids = s.run(block(catch(failing_try(s)), *rest, attempts=2), error=error)
        same([s.tc.outcome(xid) for xid in xids], ["Rollbacked"] * 2)


@case
def try_conflict_in_a_callee_reaches_its_caller(s: Service) -> None:
    same(call_joined(s, catch(failing_try(s))), (500, True))
