"""The same events by further brokers at once; whatever dies on the way, each
order gets one parcel or mail by each of them."""

import contextlib
import time
from collections.abc import Iterator

import brokers
from event_scenarios import buy, killed_at
from matrix import also, scenario
from stack import Stack

also("brokers", "an order is an event", "the relay killed")


@contextlib.contextmanager
def consumers_killed(stack: Stack) -> Iterator[None]:
    """Not Kafka's: it would take 45 s to believe it."""
    with killed_at(stack, "parcels-nats", "event done"), killed_at(stack, "parcels-rabbitmq", "event done"):
        yield


@scenario("consumers killed after their commit", "heard once by each", "brokers")
def after_their_commit(stack: Stack) -> str:
    return buy(stack, consumers_killed(stack))


@contextlib.contextmanager
def all_killed(stack: Stack) -> Iterator[None]:
    names = brokers.there(stack)
    for name in names:
        stack.processes[name].kill()
    yield
    brokers.together(lambda name: stack.processes[name].start(), names)


@scenario("each broker killed", "heard once by each", "brokers")
def brokers_killed(stack: Stack) -> str:
    stack.note = ", ".join(brokers.there(stack))
    return buy(stack, all_killed(stack))


@contextlib.contextmanager
def all_still(stack: Stack) -> Iterator[None]:
    with contextlib.ExitStack() as frozen:
        for name in brokers.there(stack):
            frozen.enter_context(stack.frozen(name))
        yield
        time.sleep(2.5)  # longer than the relay waits


@scenario("each broker stands still", "heard once by each", "brokers")
def brokers_frozen(stack: Stack) -> str:
    return buy(stack, all_still(stack))
