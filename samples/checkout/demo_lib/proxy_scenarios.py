"""kill -9 of each treaty-proxy while its service keeps running, and the reverse."""

from functools import partial

from matrix import Background, check, ending, scenario
from polyglot import SERVICES, PolyglotStack
from stack import until


def kill_proxy_in_phase_one(service: str, point: str, stack: PolyglotStack) -> str:
    """Until the local commit, the server rolls the work back with the lost connection."""
    before = stack.audit()["orders"]
    stack.arm(service, point)
    checkout = Background(stack, f"{service}-proxy-{point}", once=True)
    xid = stack.wait_held(service, point)
    proxy = stack.processes[f"{service}-proxy"]
    proxy.kill()
    proxy.start()
    stack.go_on(service, point)
    return audited_ending(stack, checkout, xid, before)


def kill_proxy_in_phase_two(service: str, point: str, refuse: bool, stack: PolyglotStack) -> str:
    """treatyd gets no result, and repeats its command to the restarted proxy."""
    before = stack.audit()["orders"]
    token = f"{service}-proxy-{point}-{refuse}"
    checkout = Background(stack, token, once=True, hold_ms=30000)
    xid = stack.wait_holding(token)
    stack.arm(service, point)
    stack.release(token, refuse)
    stack.wait_held(service, point)
    proxy = stack.processes[f"{service}-proxy"]
    proxy.kill()
    proxy.start()
    return audited_ending(stack, checkout, xid, before)


def audited_ending(stack: PolyglotStack, checkout: Background, xid: str, orders_before: int) -> str:
    """The coordinator's outcome, with which the response and the orders must agree."""
    answer = checkout.result()
    stack.settle()
    status = stack.status(xid)
    end = {"Committed": "committed", "Rollbacked": "rolled back"}.get(status, str(status))
    # Without its database, order cannot rule out that another request has used the token.
    unsure = answer[0] == 503 and end == "rolled back"
    check(unsure or ending(answer) == end, f"{end}, but the response is {answer}")
    made = stack.audit()["orders"] - orders_before
    check(made == (end == "committed"), f"{end}, but with {made} new orders")
    return end


for name in SERVICES:
    for when, expected, run in (
        ("before phase one ends", "rolled back", partial(kill_proxy_in_phase_one, name, "phase one")),
        ("once it has registered", "rolled back", partial(kill_proxy_in_phase_one, name, "registered")),
        ("after phase one", "committed", partial(kill_proxy_in_phase_one, name, "phase one done")),
        ("before its commit", "committed", partial(kill_proxy_in_phase_two, name, "phase two", False)),
        ("after its commit", "committed", partial(kill_proxy_in_phase_two, name, "phase two done", False)),
        ("before its rollback", "rolled back", partial(kill_proxy_in_phase_two, name, "phase two", True)),
        ("after its rollback", "rolled back", partial(kill_proxy_in_phase_two, name, "phase two done", True)),
    ):
        scenario(f"{name} proxy killed {when}", expected, services="polyglot")(run)


@scenario("user and goods killed, their proxies undo", "rolled back", services="polyglot")
def services_killed_alone(stack: PolyglotStack) -> str:
    before = stack.audit()["orders"]
    checkout = Background(stack, "services-alone", hold_ms=30000)
    xid = stack.wait_holding("services-alone")
    for service in ("user", "goods"):
        stack.processes[service].kill_service()
    stack.release("services-alone", refuse=True)
    until("the rollback to finish without the services", lambda: stack.status(xid) == "Rollbacked")
    for service in ("user", "goods"):
        stack.processes[service].start()
    return audited_ending(stack, checkout, xid, before)
