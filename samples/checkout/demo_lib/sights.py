"""What --keep leaves behind, to be looked at and repaired by hand: something
that hangs, something that waits, and the many that have finished."""
import threading
import time

from delay_scenarios import place
from matrix import Background, check, ending
from output.books import save_opening
from scenarios import write_wallet
from stack import until

DAY_MS = 24 * 3600 * 1000
HOUR_MS = 3600 * 1000


def hung_by_a_dirty_row(stack):
    """Somebody changed a wallet by hand while a checkout was under way, and
    now it cannot be undone without a person who looks."""
    stack.use("at")
    Background(stack, "seen-dirty", user="u7", item="book", quantity=3,
               hold_ms=30000)
    xid = stack.wait_holding("seen-dirty")
    write_wallet(stack, "u7", 77)
    stack.release("seen-dirty", refuse=True)
    until("the branch to hang", lambda: stack.transaction(xid)["hung"])
    return xid


def dead_letter(stack):
    """The service that tells the buyer is out of service."""
    stack.use("msg")
    stack.must("POST", "notify", "/down", {"down": 1})
    answer = stack.checkout("seen-dead", user="u18", item="book")
    check(ending(answer) == "committed", str(answer))
    xid = answer[1]["xid"]
    until("the schedule to end", lambda: (
        stack.transaction(xid) or {}).get("hung"))
    return xid


def undecided(stack):
    """A buyer who thinks about it for a day, with the last globe in hand."""
    stack.use("at")
    stack.must("POST", "goods", "/stock",
               {"item": "globe", "quantity": 1, "price": 50})
    Background(stack, "seen-thinking", user="u5", item="globe",
               hold_ms=DAY_MS, timeout_ms=DAY_MS)
    return stack.wait_holding("seen-thinking")


def waiting_for_a_lock(stack):
    """Another buyer of the same globe, who asks again and again."""
    def buy():
        n = 0
        while True:
            n += 1
            answer = stack.checkout(f"seen-eager-{n}", user="u6", item="globe")
            if answer[0] == 200:
                return
            time.sleep(1)
    threading.Thread(target=buy, daemon=True).start()


def waiting_for_its_time(stack):
    """An order that may be paid for an hour. The books are held by the hung
    checkout, so even their price cannot be read."""
    stack.use("delay")
    place(stack, "seen-unpaid", "u31", ms=HOUR_MS, item="pen")


def leave(stack):
    """Lines that say what is there."""
    if stack.db == "servers":  # where every mode works, also XA
        stack.shelf = "postgresql"
    stack.use("at")
    save_opening(stack.dir, stack.dsn)
    lines = [
        f"{hung_by_a_dirty_row(stack)}  hung: a row was changed by hand; the "
        "difference waits for you",
    ]
    has_messages = "notify" in stack.services
    if has_messages:
        lines.append(f"{dead_letter(stack)}  hung: a dead letter; notify is down")
    lines.append(f"{undecided(stack)}  undecided, with a row lock for which "
                 "another buyer waits")
    if has_messages:
        waiting_for_its_time(stack)
        stack.use("at")
        lines.append("and a message that waits for its time; what has finished "
                     "is in the archive")
    waiting_for_a_lock(stack)
    return lines
