"""A checkout by messages, of which others hear by events: "paid" goes through
treaty-relay to a Redis stream, and from there to `mails`, which uses
libtreaty-consume, and to `stamps`, which uses nothing. Whatever dies on the
way, each order gets one mail and one stamp."""

import contextlib
import time
from collections.abc import Iterator

from matrix import check, ending, scenario
from stack import Stack, until


def heard(stack: Stack) -> list[int]:
    now = stack.audit()
    return [now[name] for name in stack.hearers]


def buy(stack: Stack, trouble: contextlib.AbstractContextManager[None] | None = None) -> str:
    """How often each has heard of a checkout that is made amid the trouble."""
    before = heard(stack)
    with trouble or contextlib.nullcontext():
        answer = stack.checkout(f"event-{sum(before)}", user="u24", item="book")
        check(ending(answer) == "committed", str(answer))
    until("each to have heard of it", lambda: all(now > then for now, then in zip(heard(stack), before, strict=True)))
    until("the message to end", lambda: not stack.transactions())
    got = [now - then for now, then in zip(heard(stack), before, strict=True)]
    return "heard once by each" if set(got) == {1} else f"heard {got}"


@contextlib.contextmanager
def killed(stack: Stack, name: str) -> Iterator[None]:
    stack.processes[name].kill()
    yield
    stack.processes[name].start()


@contextlib.contextmanager
def still(stack: Stack, name: str) -> Iterator[None]:
    """Longer than the relay waits: what it sends again is there already."""
    with stack.frozen(name):
        yield
        time.sleep(1.5)


@contextlib.contextmanager
def killed_at(stack: Stack, name: str, point: str) -> Iterator[None]:
    stack.arm(name, point)
    yield
    stack.wait_held(name, point)
    stack.processes[name].kill()
    stack.processes[name].start()


@scenario("an order is an event", "heard once by each", "events")
def success(stack: Stack) -> str:
    return buy(stack)


@scenario("the relay killed", "heard once by each", "events")
def relay_killed(stack: Stack) -> str:
    return buy(stack, killed(stack, "relay"))


@scenario("Redis killed", "heard once by each", "events")
def redis_killed(stack: Stack) -> str:
    return buy(stack, killed(stack, "redis"))


@scenario("Redis stands still", "heard once by each", "events")
def redis_frozen(stack: Stack) -> str:
    return buy(stack, still(stack, "redis"))


@scenario("a consumer killed after its commit", "heard once by each", "events")
def consumer_killed(stack: Stack) -> str:
    end = buy(stack, killed_at(stack, "mails", "event done"))
    stack.note = "it came twice, mailed once"
    return end
