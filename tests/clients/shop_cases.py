"""The cases of the shop that a service builds on a real web framework; see README.md."""

import http.client
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from cases import adapter_case, needs, runs_in, same, unique
from world import LIMIT_S, LONG, fetch, until


def shop_case(function):
    return needs("shop")(runs_in("proxy", "direct", *["pgbouncer"] * LONG)(adapter_case(function)))


class Shop:
    """Rows of the table items under a prefix of their own."""

    def __init__(self, service, **rows):
        self.url, self.prefix = service.url, unique()
        db = service.info["shop"]
        service.world.need_proxy(db)
        self.sql = service.world.sql[db]
        self.sql("INSERT INTO items VALUES " + ", ".join(f"('{self.prefix}{name}', {n})" for name, n in rows.items()))

    def post(self, route, headers=(), **body):
        return fetch(
            f"{self.url}/shop/{route}",
            {k: self.prefix + v if isinstance(v, str) else v for k, v in body.items()},
            headers,
        )

    def pay(self, xid, key="pay", price=30):
        return self.post("pay", {"TX-XID": xid, "Idempotency-Key": key}, buyer="ann", price=price)

    def reserve(self, route, xid, order, item):
        """The status and the mark of a conflict."""
        connection = http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=LIMIT_S)
        with closing(connection):
            connection.request(
                "POST",
                "/shop/" + route,
                json.dumps({"order": self.prefix + order, "item": self.prefix + item}),
                {"Content-Type": "application/json", "TX-XID": xid, "Idempotency-Key": order},
            )
            response = connection.getresponse()
            return response.status, response.headers["TX-Conflict"]

    def rows(self):
        return {
            name.removeprefix(self.prefix): int(n)
            for name, n in self.sql(f"SELECT id, n FROM items WHERE id LIKE '{self.prefix}%'")
        }


def active(service):
    return {t["xid"]: t for t in service.tc.api("transactions?limit=1000")["transactions"]}


def at_once(*functions):
    together = threading.Barrier(len(functions))
    with ThreadPoolExecutor(len(functions)) as pool:
        return list(pool.map(lambda function: (together.wait(LIMIT_S), function())[1], functions))


@shop_case
def shop_counts_the_money_of_20_concurrent_buyers(s):
    """They want 12 books. Five are declined after they have paid, while their wallets are
    topped up outside any transaction, and one cannot pay."""
    wallets = {f"buyer{i}": 10 if i == 1 else 100 for i in range(20)}
    shop, declined, earlier = Shop(s, book=12, **wallets), range(0, 20, 4), active(s)

    def buy(i):
        return shop.post("buy", order=f"order{i}", buyer=f"buyer{i}", item="book", price=30, decline=i in declined)[0]

    def top_up(i):
        for _ in range(3):
            while (status := shop.post("top-up", buyer=f"buyer{i}", price=5)[0]) == 423:
                pass
            same(status, 200)

    def settled():
        left = [t for xid, t in active(s).items() if xid not in earlier]
        assert not any(t["hung"] for t in left), json.dumps(left)
        return not left

    statuses = at_once(*(lambda i=i: buy(i) for i in range(20)), *(lambda i=i: top_up(i) for i in declined))[:20]
    until("all purchases are complete", settled)
    served = [i for i, status in enumerate(statuses) if status == 200]
    # A buyer may find the shelf empty while a declined one holds a book.
    assert set(statuses) == {200, 409} and 11 <= len(served) <= 12, statuses
    assert not set(served) & {1, *declined}, statuses
    same(
        shop.rows(),
        {
            "book": 12 - len(served),
            **{name: n - 30 * (i in served) + 15 * (i in declined) for i, (name, n) in enumerate(wallets.items())},
            **{f"order{i}": 30 for i in served},
            **{f"order{i}-mail": 0 for i in served},
        },
    )


@shop_case
def shop_marks_the_response_after_a_lock_conflict(s):
    shop, xid, holder = Shop(s, book=5, pen=0), s.tc.begin(), s.tc.begin()  # capture's wait for a later holder is short
    same(shop.reserve("reserve", holder, "a", "book"), (200, None))
    same(shop.reserve("reserve", xid, "b", "book"), (500, xid))
    same([shop.reserve("pay/reserve", xid, "c", "book") for _ in range(2)], [(500, xid)] * 2)
    same(shop.reserve("reserve", xid, "d", "pen"), (402, None))
    same([s.tc.decide(each, "rollback") for each in (xid, holder)], ["Rollbacked"] * 2)
    same(shop.rows(), {"book": 5, "pen": 0})


@shop_case
def shop_retries_after_a_lock_conflict_of_its_callee_and_after_no_other_error(s):
    shop, holder = Shop(s, book=2, pen=0), s.tc.begin()
    same(shop.reserve("reserve", holder, "a", "book")[0], 200)

    def attempts(order):
        return len(s.tc.named(shop.prefix + order))

    def release():
        # Not while the callee waits: a read that sleeps through the rollback goes on without a conflict.
        until("the buyer tries again", lambda: attempts("b") > 1, 20)
        s.tc.decide(holder, "rollback")

    same(at_once(lambda: shop.post("order", order="b", item="book")[0], release)[0], 200)
    assert attempts("b") > 1
    same((shop.post("order", order="c", item="pen")[0], attempts("c")), (409, 1))
    same(shop.rows(), {"book": 1, "pen": 0, "b": 0})


@shop_case
def shop_applies_a_repeated_call_once(s):
    shop, xid = Shop(s, ann=100), s.tc.begin()
    first, *others = at_once(*[lambda: shop.pay(xid)] * 4)
    same((first[0], others, shop.rows()), (200, [first] * 3, {"ann": 70}))
    same(shop.pay(xid, price=31)[0], 422)
    same(shop.post("pay", {"TX-XID": xid}, buyer="ann", price=30)[0], 400)
    same([shop.pay(xid, "dear", 71)[0] for _ in range(2)], [402, 402])
    assert shop.pay(xid, "second")[1]["receipt"] != first[1]["receipt"]
    s.tc.decide(xid, "commit")
    shop.pay(xid)
    same((s.tc.outcome(xid), shop.rows()), ("Committed", {"ann": 40}))


@shop_case
def shop_forgets_a_call_that_was_rolled_back(s):
    shop, xid = Shop(s, ann=100), s.tc.begin()
    same(shop.pay(xid)[0], 200)
    same(s.tc.decide(xid, "rollback"), "Rollbacked")
    assert shop.pay(xid)[0] >= 400
    same((shop.sql(f"SELECT id FROM treaty_calls WHERE xid = '{xid}'"), shop.rows()), ([], {"ann": 100}))


@shop_case
def shop_ignores_an_xid_on_a_public_route(s):
    shop, xid = Shop(s, ann=100, book=5), s.tc.begin()
    same(
        [
            shop.post("buy", {"TX-XID": header}, order=order, buyer="ann", item="book", price=30, decline=order == "a")[
                0
            ]
            for order, header in (("a", xid), ("b", xid), ("c", "no xid"))
        ],
        [409, 200, 200],
    )
    same((s.tc.status(xid), s.tc.decide(xid, "rollback")), ("Begin", "Rollbacked"))
    same(shop.rows(), {"ann": 40, "book": 3, "b": 30, "b-mail": 0, "c": 30, "c-mail": 0})
