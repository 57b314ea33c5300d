"""The flash sale: first one failure at a time, each with an item of its own,
then the crowd with all failures together."""

import json
import time
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from http.client import HTTPConnection, HTTPException
from typing import Any

from matrix import check, scenario
from sale import SaleStack
from stack import until

BUYERS, PHONES = 1000, 100
CHECK_BACK_MS = 300  # the coordinator checks back on a silent shop after this
UNTIL_RELEASED_MS = 600000
Answer = tuple[int, dict[str, Any]]


class Sale:
    """One item on sale, and what its buyers can do."""

    def __init__(self, stack: SaleStack, item: str, quantity: int, pay_ms: int = 100) -> None:
        self.stack, self.item, self.pay_ms = stack, item, pay_ms
        self.closed = False
        self.threads = ThreadPoolExecutor(16)
        stack.must("POST", "shop", "/stock", {"item": item, "quantity": quantity})

    def __enter__(self) -> "Sale":
        return self

    def __exit__(self, *_: object) -> None:
        self.closed = True
        self.threads.shutdown(wait=False, cancel_futures=True)

    def post(self, path: str, **body: Any) -> Answer:
        """As stack.ask(), which is too slow for a crowd."""
        shop = HTTPConnection(self.stack.url["shop"].removeprefix("http://"))
        try:
            shop.request("POST", path, json.dumps(body))
            answer = shop.getresponse()
            return answer.status, json.load(answer)
        except OSError, HTTPException, ValueError:
            return 0, {}
        finally:
            shop.close()

    def insist(self, path: str, **body: Any) -> Answer:
        """Repeat the request until the shop says yes or no."""

        def definite() -> Answer | None:
            if self.closed:
                raise RuntimeError("the sale is over")
            answer = self.post(path, **body)
            if answer[0] in (0, 408, 503):
                time.sleep(0.1)
                return None
            return answer

        return until(f"an answer to {path} {body}", definite)

    def click(self, buyer: str, pays: bool = False) -> Answer:
        answer = self.insist(
            "/buy", item=self.item, buyer=buyer, pay_ms=self.pay_ms, timeout_ms=2000 * self.stack.patience
        )
        if pays and answer[0] == 200:
            self.insist("/pay", xid=answer[1]["xid"])
        return answer

    def click_twice(self, buyer: str, pays: bool = False) -> list[Future[Answer]]:
        return [self.threads.submit(self.click, buyer, pays) for _ in range(2)]

    def stall(self, buyer: str, where: str) -> tuple[str, Future[Answer]]:
        """Start a purchase that stops "before" or "after" its script. Returns its
        xid and its answer. A busy machine may need a longer timeout to get there."""
        for n in range(8):
            answer = self.threads.submit(
                self.post,
                "/buy",
                item=self.item,
                buyer=buyer,
                pay_ms=self.pay_ms,
                timeout_ms=CHECK_BACK_MS << n,
                **{"stall_" + where: UNTIL_RELEASED_MS},
            )
            until(f"{buyer} to stall", lambda a=answer: a.done() or self.stack.holding(buyer, "shop"))
            if answer.done():
                check(answer.result()[0] == 503, f"{buyer}: {answer.result()}")
                continue
            xid = self.stack.holding(buyer, "shop")
            if where == "before" or xid == self.stack.redis("HGET", f"{{sale}}:{self.item}:buyers", buyer):
                return xid, answer
            self.stack.go_on("shop", buyer)
            answer.result()
        raise TimeoutError(f"{buyer} never got as far as the script")

    def await_check_back(self, xid: str) -> None:
        until(f"the check-back of {xid}", lambda: self.stack.status(xid) not in (None, "Begin"))

    def totals(self) -> dict[str, int]:
        """The reconciliation's figures, once all messages have finished."""
        self.stack.settle()
        return self.stack.audit()["items"][self.item]

    def outcome(self) -> str:
        totals = self.totals()
        orders = totals["paid"] + totals["unpaid"] + totals["cancelled"]
        return f"{totals['deducted']} deducted, {orders} ordered"


def crash(stack: SaleStack, name: str, down_s: float = 0) -> None:
    stack.processes[name].kill()
    time.sleep(down_s)
    stack.processes[name].start()


@scenario("a buyer clicks twice", "1 deducted, 1 ordered", "flash-sale")
def double_click(stack: SaleStack) -> str:
    with Sale(stack, "pen", 5) as sale:
        first, second = (click.result() for click in sale.click_twice("ann"))
        check(first == second and first[0] == 200, f"{first}, {second}")
        stack.note = "both clicks got the same order"
        return sale.outcome()


@scenario("the shop killed before its script", "0 deducted, 0 ordered", "flash-sale")
def killed_before(stack: SaleStack) -> str:
    with Sale(stack, "cup", 5) as sale:
        sale.stall("bob", "before")
        crash(stack, "shop")
        stack.note = "the check-back dropped the message"
        return sale.outcome()


@scenario("the shop killed after its script", "1 deducted, 1 ordered", "flash-sale")
def killed_after(stack: SaleStack) -> str:
    with Sale(stack, "bag", 5) as sale:
        sale.stall("cat", "after")
        crash(stack, "shop")
        stack.note = "the check-back sent the message"
        return sale.outcome()


@scenario("a script comes after the check-back", "0 deducted, 0 ordered", "flash-sale")
def late_script(stack: SaleStack) -> str:
    with Sale(stack, "book", 5) as sale:
        xid, answer = sale.stall("dan", "before")
        sale.await_check_back(xid)
        stack.go_on("shop", "dan")
        stack.note = (
            "the barrier kept it out" if answer.result()[0] == 408 else "it ran although its message was dropped"
        )
        return sale.outcome()


@scenario("a repeat beside a purchase that is dropped", "1 deducted, 1 ordered", "flash-sale")
def repeat_beside_dropped(stack: SaleStack) -> str:
    with Sale(stack, "mug", 5) as sale:
        xid, first = sale.stall("fay", "before")
        status, repeat = sale.click("fay")
        check(status == 200 and repeat["xid"] != xid, f"{xid} is undecided, but its repeat got {status} {repeat}")
        sale.await_check_back(xid)
        stack.go_on("shop", "fay")
        check(first.result()[0] == 408, f"the dropped purchase got {first.result()}")
        return sale.outcome()


@scenario("a gateway repeats a purchase", "1 deducted, 1 ordered", "flash-sale")
def repeated_by_gateway(stack: SaleStack) -> str:
    """The first run has deducted, and never submits. The repeat's 200 must hold all the same."""
    with Sale(stack, "vase", 5) as sale:
        xid, _ = sale.stall("gus", "after")
        repeat = sale.click("gus")
        check(repeat == (200, {"xid": xid}), f"the repeat of {xid} got {repeat}")
        crash(stack, "shop")
        return sale.outcome()


@scenario("the shop killed while it returns stock", "1 returned", "flash-sale")
def unpaid(stack: SaleStack) -> str:
    with Sale(stack, "lamp", 5) as sale:
        stack.arm("shop", "given back")
        sale.click("eve")
        stack.wait_held("shop", "given back")
        crash(stack, "shop")
        stack.note = "the delivery came twice"
        return f"{sale.totals()['returned']} returned"


def crash_under_load(sale: Sale, victim: str, buyers: list[str]) -> dict[str, list[Future[Answer]]]:
    """Kill a process while these buyers buy. Four of them stall, two before
    their script and two after it: they die with the shop, or else go on late."""
    stalled = {buyer: sale.stall(buyer, where) for buyer, where in zip(buyers, ["before", "after"] * 2, strict=False)}
    clicks = {buyer: sale.click_twice(buyer, pays=n % 5 > 0) for n, buyer in enumerate(buyers[len(stalled) :])}
    pending = [click for both in clicks.values() for click in both]
    wait(pending, return_when=FIRST_COMPLETED)
    crash(sale.stack, victim, down_s=0.5)
    print(f"     kill -9 {victim}, restarted", flush=True)
    for buyer, (xid, answer) in stalled.items():
        sale.await_check_back(xid)
        if victim != "shop":
            sale.stack.go_on("shop", buyer)
        answer.result()
    wait(pending)
    return clicks


@scenario("1,000 buyers want 100 phones", "100 paid, 0 left", "flash-sale")
def crowd(stack: SaleStack) -> str:
    """Each buyer clicks twice, and one in five never pays."""
    buyers = [f"buyer-{n}" for n in range(BUYERS)]
    clicks: dict[str, list[Future[Answer]]] = {}
    with Sale(stack, "phone", PHONES, pay_ms=2000 * stack.patience) as sale:
        # The kills come early, while there is stock to lose.
        for victim in ("redis", "relay", "treatyd", "shop"):
            clicks |= crash_under_load(sale, victim, buyers[:20])
            del buyers[:20]
        clicks |= {buyer: sale.click_twice(buyer, pays=n % 5 > 0) for n, buyer in enumerate(buyers)}

        waiting = []
        for buyer, both in clicks.items():
            answers = [click.result() for click in both]
            check({status for status, _ in answers} <= {200, 409}, str(answers))
            xids = {body["xid"] for status, body in answers if status == 200}
            check(len(xids) <= 1, f"{buyer} has bought twice: {xids}")
            if not xids:
                waiting.append(buyer)
            for xid in xids:
                sale.await_check_back(xid)
                check(
                    stack.status(xid) not in ("Rollbacked", "TimeoutRollbacked"),
                    f"{buyer} was promised a phone, but {xid} is rolled back",
                )
        print(f'     {len(waiting)} buyers heard "sold out"', flush=True)

        # Unpaid orders return their phones, and some of those buyers try again.
        while (totals := sale.totals())["left_in_redis"] > 0 and waiting:
            n = totals["left_in_redis"]
            print(f"     {n} phones of unpaid orders are on sale again", flush=True)
            wait([click for buyer in waiting[: 2 * n] for click in sale.click_twice(buyer, pays=True)])
            del waiting[: 2 * n]
            sale.pay_ms *= 2  # on a busy machine, payments may have been too slow
        stack.note = f"{totals['cancelled']} unpaid orders were cancelled"
        return f"{totals['paid']} paid, {totals['left_in_redis']} left"
