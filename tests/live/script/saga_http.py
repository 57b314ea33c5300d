#!/usr/bin/env python3
"""Sagas as an HTTP service uses them, across kill -9.

usage: saga_http.py TREATYD TREATY

A webhook answers a step by business key, before the step waits; a service sees
only its own sagas; nobody cancels a saga past its point of no return.
"""

import json
import signal
import sys
import urllib.error
import urllib.request

sys.dont_write_bytecode = True
from fixture import World, check, opener, until  # noqa: E402

YEAR_MS = 366 * 86400000
w = World(*sys.argv[1:3])


def ask(token, path, body=None):
    request = urllib.request.Request(
        f"http://127.0.0.1:{w.http}/api/v1/{path}",
        None if body is None else json.dumps(body).encode(),
        {"Content-Type": "application/json", "Authorization": "Bearer " + token},
    )
    try:
        with opener.open(request, timeout=90) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def expect(status, token, path, body=None):
    got, answer = ask(token, path, body)
    check(f"{path} {body} answers {status}", got == status, got, answer)
    return answer


def service(label):
    return w.api("tokens", {"label": label, "scopes": ["service"]})["token"]


def start(token, name, key, *steps):
    return expect(
        201, token, "sagas", {"definition": {"name": name, "strict": True, "steps": steps}, "business_key": key}
    )["xid"]


def found(token, query):
    return [t["xid"] for t in expect(200, token, "sagas?" + query)["transactions"]]


def restart():
    w.stop(signal.SIGKILL)
    w.start()


def waits(name):
    return {"name": name, "wait_for_answer_ms": YEAR_MS}


w.start()
shop, other = service("shop"), service("other")
order = start(shop, "order", "7", waits("charge"), waits("paid"))
theirs = start(other, "gift", "7", waits("paid"))
sleeper = start(shop, "renew", "8", {"name": "rest", "sleep_ms": YEAR_MS})
wakes = w.api("sagas/" + sleeper)["run"]["path"][0]["until"]
paid = {"business_key": "7", "step": "paid", "result": {"sum": 5}}
check("the early answer reaches the shop's saga", expect(200, shop, "sagas/complete", paid)["xid"] == order)
restart()

check(
    "each service finds its own saga",
    (found(shop, "business_key=7"), found(other, "business_key=7")) == ([order], [theirs]),
)
check("and no other", found(other, "business_key=8") == [])
expect(403, shop, "sagas")
expect(403, shop, "sagas?text=7")
expect(400, shop, "sagas?business_key=7&text=" + theirs)
expect(404, other, "sagas/refuse", {"business_key": "7", "machine": "order", "step": "paid"})
expect(409, shop, "sagas/refuse", {"business_key": "7", "step": "paid"})
shown = w.good("saga", "show", order)
check("the answer is kept", "step paid was answered in advance" in shown, shown)
shown = w.good("saga", "show", sleeper)
check("the sleep is as long as before", "rest sleeps until " + wakes in shown, shown)

said = w.treaty("saga", "complete", "--business-key", "7", "charge", "--reason", "r")
check("an operator must name the machine", "several sagas" in said.stderr, said)
w.good("saga", "complete", "--business-key", "7", "--machine", "order", "charge", "--reason", "r")
check("the kept answer completed its step", w.status(order) == "Committed")
restart()
check("a repeated webhook succeeds after the end", expect(200, shop, "sagas/complete", paid)["status"] == "Committed")
check(
    "the finished saga is found, by its owner",
    (found(shop, "business_key=7&finished=1"), found(other, "business_key=7&finished=1")) == ([order], []),
)

w.answers["/ship"] = 500
shipped = start(
    shop,
    "ship",
    "9",
    {"name": "pay", "action": w.url + "/pay", "compensation": w.url + "/refund"},
    {"name": "ship", "action": w.url + "/ship", "retry": False},
)
until("it hangs", lambda: w.status(shipped) == "CommitFailed")
restart()
refusal = expect(409, shop, f"transactions/{shipped}/rollback", {})
check("a cancel is told why", "point of no return" in refusal["detail"], refusal)
shown = w.good("saga", "show", shipped)
check("so is the operator", "step ship is a point of no return" in shown, shown)
w.answers["/ship"] = 200
w.good("saga", "forward", shipped, "--reason", "the carrier is back")
until("it commits", lambda: w.status(shipped) == "Committed")

lax = w.api(
    "sagas",
    {
        "wait_ms": 60000,
        "definition": {
            "name": "lax",
            "strict": False,
            "steps": [{"name": "a", "action": w.url + "/a", "input": "$.[coupon]"}],
        },
    },
)["xid"]
until(
    "the history notes the absent value",
    lambda: any("[coupon] is absent" in line["text"] for line in w.api("sagas/" + lax)["history"]),
)


def message(token, status, target, data, **members):
    delivery = {"to": target, "data": data, **members}
    return expect(status, token, "messages", {"name": "m", "submit": False, "deliveries": [delivery]})


refund = {"name": "refund", "steps": [waits("approve"), {"name": "pay", "action": w.url + "/pay"}]}
approval = {"business_key": "10", "step": "approve", "result": 1}
secret = {"headers": {"X-Key": "hidden"}}
starts = message(shop, 201, "sagas:start", {"definition": refund, "business_key": "10"}, **secret)["xid"]
check("a delivery's headers are not shown", "hidden" not in json.dumps(w.api("messages/" + starts)))
restart()
check("an undecided message starts nothing", found(shop, "business_key=10") == [])
expect(200, shop, f"messages/{starts}/submit", {"wait_ms": 60000})
(run,) = found(shop, "business_key=10")
message(other, 400, "sagas:complete", approval)
approves = message(shop, 201, "sagas:complete", approval)["xid"]
expect(200, shop, f"messages/{approves}/submit", {})
until("the answer ends the saga", lambda: w.status(run) == "Committed")
unlisted = {"name": "x", "steps": [{"name": "a", "action": "http://unlisted.invalid/"}]}
message(shop, 403, "sagas:start", {"definition": unlisted})
message(shop, 400, "sagas:start", None, data_base64="e30=")
said = w.treaty("topic", "subscribe", "orders", "refunds", "sagas:start")
check("a topic starts no saga", "a topic cannot start" in said.stderr, said)

hasty = start(shop, "hasty", "11", {"name": "approve", "wait_for_answer_ms": 1})
until("its wait times out", lambda: w.status(hasty) == "Rollbacked")
late = expect(409, shop, "sagas/complete", {"business_key": "11", "step": "approve"})
check("a late answer hears of the timeout", "timed out" in late["detail"], late)
w.stop()
