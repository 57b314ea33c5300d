"""A buyer who repeats an undecided checkout, and gateways that repeat or answer calls.

The books judge each scenario: the buyer has heard 200 if and only if there is one more order, paid once."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from lossy import LossyProxy
from matrix import Background, check, ending, scenario, wallet_of
from msg_scenarios import SOON
from stack import ITEMS, Stack, ask, until, until_known

Answer = tuple[int, dict[str, Any]]
BOOK = ITEMS["book"][1]
HOUR_MS = 3600 * 1000
ROLLS_BACK = "a repeat beside an attempt that rolls back"


class Buyer:
    """Buys one book under one token, from a wallet of its own that holds the price of `books`."""

    def __init__(self, stack: Stack, token: str, books: int = 3) -> None:
        self.stack, self.orders = stack, stack.audit()["orders"]
        self.token = f"{token}-{self.orders}"  # the modes msg and events can share a database
        self.user = stack.own(self.token)
        self.balance = books * BOOK
        self.cart: dict[str, Any] = {"user": self.user, "item": "book"}
        if stack.mode == "delay":
            self.cart["pay_within_ms"] = HOUR_MS
        stack.add_money(self.user, self.balance)

    def checkout(self, once: bool = False, **more: Any) -> Answer:
        return self.stack.checkout(self.token, once=once, **{**self.cart, **more})

    def pay(self) -> Answer:
        return ask("POST", self.stack.url["order"] + "/pay", {"token": self.stack.own(self.token)})

    def buy(self, once: bool = False) -> Answer:
        """In mode delay that takes two requests."""
        answer = self.checkout(once)
        if self.stack.mode != "delay" or answer[0] != 200:
            return answer
        return self.pay() if once else until_known(self.pay)

    def judge(self, *answers: Answer) -> str:
        stack = self.stack
        if stack.mode == "delay":
            until("only the reminder to remain", lambda: len(stack.transactions()) <= 1)
            until("the undo rows to be deleted", lambda: not stack.audit()["left"]["undo rows"])
            for reminder in stack.transactions():  # its hour is too long to wait
                operate(stack, "tx", "stop", reminder["xid"])
                operate(stack, "tx", "force-complete", reminder["xid"])
        stack.settle()
        bought = any(status == 200 for status, _ in answers)
        made, paid = stack.audit()["orders"] - self.orders, self.balance - wallet_of(stack, self.user)
        stack.note = "answered " + ", ".join(str(status) for status, _ in answers)
        check((made, paid) == (bought, bought * BOOK), f"{made} orders and {paid} paid, after {answers}")
        check(len({body["order"] for _, body in answers if "order" in body}) <= 1, f"two orders: {answers}")
        return "bought once" if bought else "not bought"


def operate(stack: Stack, *command: str) -> None:
    done = stack.treaty(*command, "-r", "a scenario of the demo", "--yes")
    check(done.returncode == 0, done.stdout)


def hold_first_attempt(buyer: Buyer, service: str) -> tuple[Background, str]:
    """Starts a checkout that stops after the service's part, and returns it with its xid."""
    buyer.stack.arm(service, "phase one done")
    first = Background(buyer.stack, buyer.token, once=True, **buyer.cart)
    return first, buyer.stack.wait_held(service, "phase one done")


# ---- the buyer repeats ----


def repeat_beside_rollback(token: str, change: dict[str, str], stack: Stack) -> str:
    """The callees have written, and the order has not. The repeat must not build on their rows."""
    buyer = Buyer(stack, token)
    service = "goods" if stack.mode == "delay" else "user"
    first, xid = hold_first_attempt(buyer, service)
    repeat = buyer.checkout(once=True, **change)
    operate(stack, "tx", "rollback", xid)
    stack.go_on(service, "phase one done")
    return buyer.judge(first.result(), repeat, buyer.buy())


scenario(ROLLS_BACK, "bought once", "at tcc xa mixed delay")(partial(repeat_beside_rollback, "beside", {}))
scenario("a repeat with another wallet and item", "bought once")(
    partial(repeat_beside_rollback, "changed", {"user": "u39", "item": "pen"})
)


@scenario("a repeat beside an attempt that commits", "bought once", "at tcc xa mixed")
def repeat_beside_commit(stack: Stack) -> str:
    """The first attempt has emptied the wallet, which is no reason to refuse the repeat."""
    buyer = Buyer(stack, "last-money", books=1)
    first, _ = hold_first_attempt(buyer, "user")
    repeat = buyer.checkout(once=True)
    stack.go_on("user", "phase one done")
    check(repeat[0] == 503, f"the checkout is undecided, but its repeat got {repeat}")
    return buyer.judge(first.result(), repeat, buyer.buy())


@scenario("a purchase beside a debit that rolls back", "bought once")
def purchase_beside_debit(stack: Stack) -> str:
    """Another checkout has left too little in the wallet. That balance is undecided, so it refuses nothing."""
    buyer = Buyer(stack, "money-back", books=1)
    rival = Background(stack, "money-held", user=buyer.user, item="pen", hold_ms=30000)
    stack.wait_holding("money-held")
    purchase = Background(stack, buyer.token, **buyer.cart)
    until(
        "the purchase to wait",
        lambda: purchase.answer or any(lock["waiters"] for lock in stack.coordinator("/api/v1/locks")[1]["locks"]),
    )
    stack.release("money-held", refuse=True)
    return buyer.judge(rival.result(), purchase.result())


@scenario("a repeat beside a payment that rolls back", "bought once", "delay")
def repeat_beside_payment(stack: Stack) -> str:
    buyer = Buyer(stack, "pays-twice")
    check(ending(buyer.checkout()) == "committed", "the order was not placed")
    stack.arm("user", "phase one done")
    with ThreadPoolExecutor() as pool:
        first = pool.submit(buyer.pay)
        xid = stack.wait_held("user", "phase one done")
        repeat = pool.submit(until_known, buyer.pay)
        until("the repeat to begin", lambda: sum(t["name"] == "pay" for t in stack.transactions()) > 1)
        operate(stack, "tx", "rollback", xid)
        stack.go_on("user", "phase one done")
        return buyer.judge(first.result(), repeat.result())


@scenario(ROLLS_BACK, "not bought", "saga machine")
def repeat_beside_compensation(stack: Stack) -> str:
    """The last step has written a paid order, which its compensation will cancel."""
    buyer = Buyer(stack, "beside")
    buyer.cart["call_ms"] = 60000  # a repeated step would end the saga
    first, xid = hold_first_attempt(buyer, "order")
    repeat = buyer.checkout(once=True)
    operate(stack, "saga", "compensate", xid)
    stack.go_on("order", "phase one done")
    return buyer.judge(first.result(), repeat, buyer.buy())


@scenario(ROLLS_BACK, "bought once", "msg events")
def repeat_beside_local_rollback(stack: Stack) -> str:
    """The wallet dies with the first payment uncommitted, while the repeat waits for it."""
    buyer = Buyer(stack, "beside")
    stack.arm("user", "phase one")
    first = Background(stack, buyer.token, once=True, timeout_ms=SOON, **buyer.cart)
    stack.wait_held("user", "phase one")
    repeat = Background(stack, buyer.token, once=True, timeout_ms=SOON, **buyer.cart)
    until("the repeat to prepare its message", lambda: repeat.answer or len(stack.transactions()) > 1)
    stack.processes["user"].kill()
    answers = first.result(), repeat.result()
    stack.processes["user"].start()
    check(all(status == 503 for status, _ in answers), f"nothing is paid yet, but the answers are {answers}")
    return buyer.judge(*answers, buyer.buy())


# ---- another buyer sends the same token ----

EVERY_MODE = "at tcc xa saga machine msg delay mixed events"


@scenario("one token for two buyers", "bought once", EVERY_MODE)
def token_of_another_buyer(stack: Stack) -> str:
    """Both send it at once. Then the loser sends it again, and the winner sends it with other carts."""
    buyers = [Buyer(stack, "shared"), Buyer(stack, "shared-too")]
    buyers[1].token = buyers[0].token
    with ThreadPoolExecutor() as pool:
        answers = list(pool.map(Buyer.checkout, buyers))
    check(sorted(status for status, _ in answers) == [200, 422], f"the two buyers got {answers}")
    winner, loser = buyers if answers[0][0] == 200 else reversed(buyers)
    bought = winner.buy()
    for answer in (loser.checkout(), winner.checkout(item="pen"), winner.checkout(quantity=2)):
        check(answer[0] == 422 and set(answer[1]) == {"error"}, f"another checkout with a used token got {answer}")
    end = winner.judge(*answers, bought)
    check(wallet_of(stack, loser.user) == loser.balance, "the refused buyer has paid")
    order = next(body for status, body in answers if status == 200)
    for word in (order["order"], stack.own(winner.token)):
        until(f"a search for {word} to find {order['xid']}", partial(is_found, stack, word, order["xid"]), 10)
    return end


def is_found(stack: Stack, word: str, xid: str) -> bool:
    """By the request that the console's search box sends."""
    return any(found["xid"] == xid for found in stack.coordinator(f"/api/v1/search?q={word}")[1]["transactions"])


@scenario("two tokens that differ only in case", "two orders", "msg")
def tokens_in_two_cases(stack: Stack) -> str:
    """The wallet keeps the tokens in this mode, and MariaDB ignores case by default."""
    answers = [stack.checkout("case", user="u24"), stack.checkout("CASE", user="u25")]
    check([status for status, _ in answers] == [200, 200], str(answers))
    return "two orders" if answers[0][1]["order"] != answers[1][1]["order"] else "one order"


# ---- a gateway misbehaves ----


def behind_gateway(gateway_of: Callable[[Stack], LossyProxy], fault: str, token: str, stack: Stack) -> str:
    buyer, gateway = Buyer(stack, token), gateway_of(stack)
    setattr(gateway, fault, 1)
    first = buyer.buy(once=True)
    end = buyer.judge(first, *([] if first[0] == 200 else [buyer.buy()]))
    check(getattr(gateway, fault) == 0, "no call has passed the gateway")
    return end


for fault, name in (("repeat", "a gateway repeats a call to {}"), ("answer", "a gateway answers 200 for {}")):
    scenario(name.format("user"), "bought once", "at tcc xa mixed delay msg events")(
        partial(behind_gateway, lambda stack: stack.lossy, fault, f"user-{fault}")
    )
    scenario(name.format("points"), "bought once", "saga machine mixed msg")(
        partial(behind_gateway, lambda stack: stack.lossy_points, fault, f"points-{fault}")
    )
