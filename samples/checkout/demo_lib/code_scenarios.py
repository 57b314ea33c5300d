"""The polyglot checkout as a saga in code (../polyglot/order/saga.py)."""

from functools import partial

from matrix import check, scenario
from polyglot import PolyglotStack
from stack import until


def checkout(token: str, answer: str | None, points: list[str], quantity: int, stack: PolyglotStack) -> str:
    """Kills the order service at each breakpoint: the first is before the wait, and the second after it."""

    def kill_at(point: str) -> None:
        until(f"the saga to reach {point}", lambda: stack.how_many_hold("order", point))
        stack.processes["order"].kill_service()
        stack.processes["order"].start()

    before = stack.audit()["orders"]
    if points:
        stack.arm("order", points[0])
    xid = stack.must(
        "POST", "order", "/saga/checkout", {"token": token, "user": "u1", "item": "book", "quantity": quantity}
    )["xid"]
    if points:
        kill_at(points[0])
        stack.arm("order", points[1])
    if answer:
        stack.must("POST", "order", f"/saga/{answer}/{token}", {})
    if points:
        kill_at(points[1])
    until("the saga to end", lambda: stack.status(xid) in ("Committed", "Rollbacked"))
    committed = stack.status(xid) == "Committed"
    check(stack.audit()["orders"] - before == committed, f"the orders do not match the outcome of {xid}")
    return "committed" if committed else "rolled back"


for name, expected, run in (
    ("confirmed", "committed", partial(checkout, "code-confirmed", "confirm", [], 1)),
    ("balance too low", "rolled back", partial(checkout, "code-poor", None, [], 1000)),
    ("killed in two steps", "committed", partial(checkout, "code-killed", "confirm", ["deduct action", "record"], 1)),
    (
        "cancelled and killed",
        "rolled back",
        partial(checkout, "code-cancelled", "cancel", ["pick action", "deduct compensate"], 1),
    ),
):
    scenario("saga as code: " + name, expected, services="polyglot")(run)


def behind_gateway(fault: str, stack: PolyglotStack) -> str:
    setattr(stack.lossy, fault, 1)
    end = checkout("code-" + fault, "confirm", [], 1, stack)
    check(getattr(stack.lossy, fault) == 0, "no call has passed the gateway")
    return end


for name, fault in (("a gateway repeats a step", "repeat"), ("a gateway answers a step", "answer")):
    scenario("saga as code: " + name, "committed", services="polyglot")(partial(behind_gateway, fault))
