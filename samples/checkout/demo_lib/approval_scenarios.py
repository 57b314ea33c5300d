"""A large order waits until somebody approves it. The scenario does, or not."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING

from matrix import Background, check, ending, scenario, wallet_of
from stack import until

if TYPE_CHECKING:
    from stack import Stack

STEP = "approval"
PATIENT_MS = 50000


def waiting(stack: Stack, token: str, ms: int) -> tuple[Background, str]:
    """A checkout that waits for its approval, and its xid."""
    checkout = Background(stack, token, approval_ms=ms * stack.patience)
    xid = until(
        "the order to wait for its approval",
        lambda: next((t["xid"] for t in stack.transactions() if t["awaited"] and t["awaited"]["step"] == STEP), None),
    )
    return checkout, xid


def answer(stack: Stack, xid: str, word: str, *more: str) -> None:
    """As a person does it: again, until the coordinator has said yes."""
    until(
        f"the coordinator to take the {word}",
        lambda: stack.treaty("saga", word, xid, STEP, "-y", "-r", "the demo's boss", *more).returncode == 0,
    )


@scenario("a large order is approved", "committed", "saga")
def approved(stack: Stack) -> str:
    checkout, xid = waiting(stack, "approved", PATIENT_MS)
    shown = stack.treaty("saga", "list").stdout
    check(f'waiting for an answer to "{STEP}"' in shown, f"treaty saga list does not tell it:\n{shown}")
    answer(stack, xid, "complete", "--result", '{"by": "the boss"}')
    return ending(checkout.result())


@scenario("a large order is not approved", "rolled back", "saga")
def refused(stack: Stack) -> str:
    before = wallet_of(stack, "u1")
    checkout, xid = waiting(stack, "refused-by-boss", PATIENT_MS)
    answer(stack, xid, "refuse", "--error", "too_large")
    end = ending(checkout.result())
    check(wallet_of(stack, "u1") == before, "it was paid for")
    return end


@scenario("nobody looks at a large order", "rolled back", "saga")
def forgotten(stack: Stack) -> str:
    return ending(Background(stack, "forgotten", approval_ms=300).result())


@scenario("treatyd killed again and again around an approval", "committed once", "saga")
def killed(stack: Stack) -> str:
    """What was acknowledged counts, and nothing else does."""
    before = stack.audit()["orders"]
    checkout, xid = waiting(stack, "approved-killed", PATIENT_MS)
    over = threading.Event()

    def kills() -> None:
        treatyd = stack.processes["treatyd"]
        for n in range(6):
            time.sleep(0.01 * n)
            treatyd.kill()
            treatyd.start()
        over.set()

    killer = threading.Thread(target=kills)
    killer.start()
    answers = 0
    while not over.is_set() or answers == 0:
        answer(stack, xid, "complete", "--result", "1")
        answers += 1
    killer.join()
    other = stack.treaty("saga", "complete", xid, STEP, "--result", "2", "-y", "-r", "another one")
    check(other.returncode != 0, "another answer was taken, too")
    stack.note = f"approved {answers} times, always the same"
    end = ending(checkout.result())
    check(stack.audit()["orders"] == before + 1, "not one order")
    return "committed once" if end == "committed" else end
