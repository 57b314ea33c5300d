"""What is done to one treatyd elsewhere is done to the leader of three here, in
each of four ways; and all of them in the middle of a crowd."""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from group import TROUBLES, GroupStack
from matrix import SCENARIOS, Scenario, check, ending, scenario

KILLED = "treatyd killed "
BUYERS = 8
MUGS = 10000


def in_trouble(trouble: str, run: Callable[[GroupStack], str]) -> Callable[[GroupStack], str]:
    def play(stack: GroupStack) -> str:
        stack.leader.trouble = TROUBLES[trouble]
        return run(stack)

    return play


def with_group() -> list[Scenario]:
    """Every scenario in which treatyd dies, with each trouble in the first of
    its modes, and with one after the other in the rest."""
    found = []
    known = [s for s in SCENARIOS if s.name.startswith(KILLED)]
    for n, old in enumerate(known):
        for t, trouble in enumerate(TROUBLES):
            modes = [mode for m, mode in enumerate(old.modes) if m == 0 or (n + m) % len(TROUBLES) == t]
            found.append(
                Scenario(
                    f"the leader {trouble} {old.name.removeprefix(KILLED)}",
                    old.expectations,
                    modes,
                    in_trouble(trouble, old.run),
                    "group",
                )
            )
    return found


def buy(stack: GroupStack, over: threading.Event, who: int) -> Counter[str]:
    """One after the other, of something that nobody else wants."""
    ends: Counter[str] = Counter()
    while not over.is_set():
        ends[ending(stack.checkout(f"mug-{who}-{sum(ends.values())}", user=f"u{who}", item=mug(stack, who)))] += 1
    return ends


def mug(stack: GroupStack, who: int) -> str:
    return f"mug-{stack.mode}-{who}"


@scenario("a crowd buys while all that happens", "every answer was true", "at tcc xa saga msg", store="group")
def crowd(stack: GroupStack) -> str:
    for who in range(BUYERS):
        stack.must("POST", "goods", "/stock", {"item": mug(stack, who), "quantity": MUGS, "price": 1})
        stack.stock_before += MUGS
    before = stack.audit()["orders"]
    over = threading.Event()
    with ThreadPoolExecutor(BUYERS) as pool:
        buyers = [pool.submit(buy, stack, over, who) for who in range(BUYERS)]
        try:
            for trouble in TROUBLES.values():
                time.sleep(0.5)
                stack.leader.trouble = trouble
                stack.leader.kill()
                stack.leader.start()
            time.sleep(0.5)
        finally:
            over.set()
        ends = sum((buyer.result() for buyer in buyers), Counter())
    stack.settle()
    made = stack.audit()["orders"] - before
    stack.note = ", ".join(f"{n} {end}" for end, n in sorted(ends.items()))
    check(set(ends) <= {"committed", "rolled back"}, stack.note)
    return "every answer was true" if made == ends["committed"] > 0 else f"{made} orders"


@scenario("the database gone, its replica promoted", "committed", "mixed", store="group")
def fail_over(stack: GroupStack) -> str:
    stack.store.fail_over()
    return ending(stack.checkout("fail-over", item="book"))


SCENARIOS.extend(with_group())
