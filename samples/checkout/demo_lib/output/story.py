"""Two purchases in each main mode, one that commits and one that is declined, with the books before, during and after."""

import textwrap
from dataclasses import dataclass
from functools import partial

from matrix import Background, Scenario, check, ending
from output.books import Books
from output.screen import Screen
from stack import Stack, until

BALANCE, LAMPS, PRICE = 100, 10, 30
PAUSE_MS = 600_000
INTRO = """\
A checkout spans three services, each with its own database: one charges a
wallet, one takes the item from stock, and one records the order. Treaty makes
these changes commit together or not at all."""
PLOT = f"""

In each mode a buyer makes two purchases of a lamp at {PRICE}. The second is
declined at the last moment. The demo pauses each before its decision
("during"), and reads every value from the databases."""

Reading = dict[str, int | str]


@dataclass
class Story:
    how: str
    during: tuple[int, int, str]  # lamps taken, lamps frozen, and the order's state
    declined: str = "none"  # the order's state after a rollback
    kept: tuple[str, str] | None = None  # what the databases keep until the decision: its label, and its audit's name


STORIES = {
    "at": Story(
        "Each service commits ordinary SQL at once, with an undo record from which a rollback restores the row.",
        during=(1, 0, "paid"),
        kept=("undo records", "undo rows"),
    ),
    "tcc": Story(
        "Each service first freezes what it needs (try), and then either spends it (confirm) or releases it (cancel).",
        during=(1, 1, "pending"),
        declined="cancelled",
    ),
    "saga": Story(
        "The coordinator runs the steps, the order last, and if one is refused it calls a compensation for "
        "each earlier step.",
        during=(1, 0, "none"),
    ),
    "xa": Story(
        "Each database holds its change in a prepared transaction, which no reader sees until all of them commit.",
        during=(0, 0, "none"),
        kept=("prepared", "prepared"),
    ),
}


def section_of(mode: str) -> str:
    return f"story {mode}"


def heading(mode: str, where: str) -> str:
    return "\n" + textwrap.fill(f"{mode.upper()} ({where}). {STORIES[mode].how}", 79)


def expected(sold: int, taken: int = 0, frozen: int = 0, order: str = "none") -> Reading:
    return {
        "wallet": BALANCE - (sold + taken) * PRICE,
        "frozen money": frozen * PRICE,
        "stock": LAMPS - sold - taken,
        "frozen stock": frozen,
        "order": order,
    }


def read(stack: Stack, story: Story, token: str) -> Reading:
    books = Books(stack.dsn)
    wallet, stock = books.wallets[f"ann-{stack.mode}"], books.stock[f"lamp-{stack.mode}"]
    return {
        "wallet": wallet.free,
        "frozen money": wallet.frozen,
        "stock": stock.free,
        "frozen stock": stock.frozen,
        "order": next((order["state"] for order in books.orders if order["token"] == stack.own(token)), "none"),
        **({story.kept[0]: stack.audit()["left"][story.kept[1]]} if story.kept else {}),
    }


def purchase(stack: Stack, story: Story, token: str, decline: bool) -> tuple[str, list[Reading]]:
    """Returns how it ended, and the readings before, during and after."""
    before = read(stack, story, token)
    cart = {"user": f"ann-{stack.mode}", "item": f"lamp-{stack.mode}", "timeout_ms": PAUSE_MS}
    if stack.mode == "saga":  # it has no decision, so it pauses before its last step
        pause = "action"
        stack.arm("order", pause)
        checkout = Background(stack, token, call_ms=PAUSE_MS, **cart)
    else:
        pause = stack.own(token)
        checkout = Background(stack, token, hold_ms=PAUSE_MS, **cart)
    until(f"the purchase {token} to pause", lambda: checkout.answer or stack.holding(pause))
    check(not checkout.answer, f"the purchase {token} ended before its pause: {checkout.answer}")
    during = read(stack, story, token)
    stack.must("POST", "order", "/release", {"token": pause, "refuse": int(decline)})
    end = ending(checkout.result())
    stack.settle()
    return end, [before, during, read(stack, story, token)]


def tell(screen: Screen, stack: Stack) -> str:
    story, section = STORIES[stack.mode], section_of(stack.mode)
    screen.add(section, heading(stack.mode, stack.describe()))
    stack.add_money(f"ann-{stack.mode}", BALANCE)
    stack.must("POST", "goods", "/stock", {"item": f"lamp-{stack.mode}", "quantity": LAMPS, "price": PRICE})
    stack.stock_before += LAMPS
    first, readings = purchase(stack, story, "first-lamp", decline=False)
    second, more = purchase(stack, story, "second-lamp", decline=True)
    readings += more

    def line(label: str, cells: list[int | str]) -> str:
        return f"  {label:<13}" + " | ".join("".join(f"{c:>10}" for c in cells[n : n + 3]) for n in (0, 3))

    screen.add(section, f"{'':<19}{f' {first} ':-^26} |     {f' declined, {second} ':-^26}")
    screen.add(section, line("", ["before", "during", "after"] * 2))
    for label in readings[0]:
        if any(values := [reading[label] for reading in readings]):
            screen.add(section, line(label, values))

    wanted = [expected(0), expected(0, *story.during), expected(1, order="paid")]
    wanted += [expected(1), expected(1, *story.during), expected(1, order=story.declined)]
    for n, (reading, right) in enumerate(zip(readings, wanted, strict=True)):
        if story.kept:
            is_during = n % 3 == 1
            check(bool(reading.pop(story.kept[0])) == is_during, f"column {n + 1} has the wrong {story.kept[0]}")
        check(reading == right, f"column {n + 1} should be {right}")
    return f"{first}, {second}"


def scenario_of(mode: str, screen: Screen) -> Scenario:
    return Scenario("two purchases", "committed, rolled back", [mode], partial(tell, screen))
