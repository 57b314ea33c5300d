"""Enumerates nested blocks, and compares their deliveries with a model of which blocks commit.

A shape is a chain of blocks, of which at most one fails. Each block sends one delivery before its inner block
and one after it. A link says how a block runs its inner block, and whether that one is a new transaction.
"""

import random
import threading
import time
from itertools import product
from unittest.mock import ANY

from cases import FAIL, block, case, catch, check_all, same, unique
from world import LIMIT_S, LONG

LINKS = list(product(("await", "catch", "task"), ("join", "new")))
SETTLE_S = 2  # how long a block waits for its tasks


def shapes(depth):
    return list(product(product(LINKS, repeat=depth), (None, *range(depth + 1))))


def committed_levels(links, failing):
    lost = {failing}
    for level, (how, kind) in reversed(list(enumerate(links))):
        if level + 1 in lost and (kind == "join" or how == "await"):
            lost.add(level)
    for level, (_, kind) in enumerate(links):
        if level in lost and kind == "join":
            lost.add(level + 1)
    return set(range(len(links) + 1)) - lost


def check_shape(s, links, failing):
    note, all_entered = unique(), threading.Event()

    def body(level):
        if level == len(links):
            inner = [s.meanwhile(lambda _: all_entered.set())]
        else:
            how, kind = links[level]
            nested = block(*body(level + 1), new=kind == "new")
            inner = {
                "await": [nested],
                "catch": [catch(nested)],
                "task": [{"do": "task", "steps": [nested]}, s.meanwhile(lambda _: all_entered.wait(LIMIT_S))],
            }[how]
        if level and links[level - 1][0] == "task":
            inner.append({"do": "sleep", "wait_ms": 40})  # the outer block reaches its end meanwhile
        send = {"do": "send", "delivery": s.delivery(f"{note}{level}")}
        return [send, *inner, send, *[FAIL] * (level == failing)]

    began = time.monotonic()
    results = s.run(block(*body(0)), error=ANY)
    may_have_given_up = time.monotonic() - began > SETTLE_S
    for xid in {result for result in results if isinstance(result, str)}:
        s.tc.outcome(xid)
    delivered = [len(s.effects(f"{note}{level}")) for level in range(len(links) + 1)]
    committed = committed_levels(links, failing)
    same(
        delivered,
        [2 if level in committed and (count or not may_have_given_up) else 0 for level, count in enumerate(delivered)],
    )
    same(s.error is None, delivered[0] == 2)


@case
def any_nested_block_commits_whole_or_not_at_all(s):
    sample = random.Random(1).sample
    check_all(check_shape, s, shapes(1) + (shapes(2) + sample(shapes(3), 50) if LONG else sample(shapes(2), 8)))
