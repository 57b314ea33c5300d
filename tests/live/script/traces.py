#!/usr/bin/env python3
"""One checkout is one trace, from who began it to the last participant.

usage: traces.py TREATYD BEGIN_COMMIT_PY [CASE…]

A collector of this test takes what treatyd sends by OTLP/HTTP and checks each
span: its ids, its parent, its times, its attributes. Participants by URL and
an agent (samples/other-languages/begin_commit.py, taught to say and to hear a
traceparent) check what they are given. Then the collector is down, slow, and
refuses; treatyd is killed between a decision and its end; and none of it may
hold up, or lose, a transaction.
"""
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from functools import partial

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from fixture import select_cases  # noqa: E402
from outlets import Receiver, Treatyd, check, finish, wait_for  # noqa: E402

treatyd, begin_commit = sys.argv[1:3]
TRACE = "4bf92f3577b34da6a3ce929d0e0e47"  # and two digits
MINE = "00f067aa0ba902b7"
TIMEOUT_S = 8  # of a request to the collector; who waits for it takes as long


def parent(n, flags="01"):
    return "00-%s%02x-%s-%s" % (TRACE, n, MINE, flags)


class Span:
    def __init__(self, json_span):
        s = json_span
        self.trace, self.id = s["traceId"], s["spanId"]
        self.parent = s.get("parentSpanId", "")
        self.name, self.kind = s["name"], s["kind"]
        self.start = int(s["startTimeUnixNano"])
        self.end = int(s["endTimeUnixNano"])
        self.failed = s["status"].get("code") == 2
        self.message = s["status"].get("message", "")
        self.has = {}
        for a in s["attributes"]:
            (kind, value), = a["value"].items()
            check(kind in ("stringValue", "intValue"), "value " + kind)
            check(isinstance(value, str), "%s is no string" % a)
            self.has[a["key"]] = value
        check(re.fullmatch("[0-9a-f]{32}", self.trace), "traceId " + str(s))
        check(re.fullmatch("[0-9a-f]{16}", self.id), "spanId " + str(s))
        check(not self.parent or re.fullmatch("[0-9a-f]{16}", self.parent),
              "parentSpanId " + str(s))
        check(isinstance(s["startTimeUnixNano"], str), "times are strings")
        check(0 < self.start <= self.end, "times " + str(s))
        check(abs(self.end / 1e9 - time.time()) < 100, "not now: " + str(s))
        check(s["flags"] & 1, "not sampled " + str(s))


def spans_of(collector):
    spans = []
    for path, headers, body in collector.taken():
        check(path == "/v1/traces", path)
        check(headers["Content-Type"] == "application/json", str(headers))
        for r in json.loads(body)["resourceSpans"]:
            about = {a["key"]: a["value"]["stringValue"]
                     for a in r["resource"]["attributes"]}
            check(about["service.name"] == "treatyd" and
                  about["service.instance.id"] == "127.0.0.1:7090",
                  str(about))
            for scope in r["scopeSpans"]:
                check(scope["scope"]["name"] == "treaty", str(scope))
                spans += [Span(s) for s in scope["spans"]]
    return spans


def whole(collector, trace, n):
    """The n spans of this trace, when they are there."""
    def there():
        spans = [s for s in spans_of(collector) if s.trace == trace]
        return spans if len(spans) >= n else None
    spans = wait_for("%d spans of %s" % (n, trace), there)
    check(len(spans) == n, "%s: %s" % (trace, [s.name for s in spans]))
    check(len({s.id for s in spans}) == len(spans), "an id comes twice")
    return spans


def named(spans, name):
    return [s for s in spans if s.name == name]


def check_tree(spans):
    """Whoever has a parent among them began and ended within it."""
    by_id = {s.id: s for s in spans}
    for s in spans:
        up = by_id.get(s.parent)
        if up:
            check(up.start <= s.start and s.end <= up.end,
                  "%s is not within %s" % (s.name, up.name))


def headers_to(participant, path):
    return [h.get("traceparent") for p, h, _ in participant.taken()
            if p == path]


# ---- one checkout ----

def check_checkout(t, collector, shop, to):
    xid, status = t.tcc(to, {"traceparent": parent(1)})
    check(status == "Committed", status)
    spans = whole(collector, TRACE + "01", 5)
    check_tree(spans)
    top, = named(spans, "transaction")
    check(top.parent == MINE, "the caller is not the parent")
    check(top.has["treaty.xid"] == xid and top.has["treaty.name"] == "checkout"
          and top.has["treaty.application"] == "shop"
          and top.has["treaty.status"] == "Committed"
          and top.has["treaty.branches"] == "2", str(top.has))
    branches, attempts = named(spans, "branch"), named(spans, "commit")
    check({b.parent for b in branches} == {top.id}, "branches")
    check({b.has["treaty.mode"] for b in branches} == {"TCC"}, "mode")
    check({b.has["treaty.status"] for b in branches} ==
          {"PhaseTwo_Committed"}, str(branches[0].has))
    check({a.parent for a in attempts} == {b.id for b in branches},
          "attempts are not below their branches")
    for a in attempts:
        check(a.kind == 3 and not a.failed and a.has["treaty.attempt"] == "1"
              and a.has["treaty.xid"] == xid, str(a.has))
    heard = headers_to(shop, "/a") + headers_to(shop, "/b")
    check(sorted(heard) == sorted("00-%s01-%s-01" % (TRACE, a.id)
                                  for a in attempts),
          "participants heard %s" % heard)


def check_failures(t, collector, shop, to):
    shop.status = {"/busy": 503}
    xid, _ = t.tcc(to, {"traceparent": parent(2)}, ["/busy"], 0)
    wait_for("a second attempt", lambda: len(headers_to(shop, "/busy")) > 1)
    shop.status = 200
    wait_for("the end", lambda: t.request(
        "GET", "/api/v1/transactions/" + xid)[1]["status"] == "Committed")
    n = len(headers_to(shop, "/busy"))
    check(len(set(headers_to(shop, "/busy"))) == n, "each has its own span")
    spans = whole(collector, TRACE + "02", n + 2)
    check_tree(spans)
    attempts = sorted(named(spans, "commit"), key=lambda s: s.start)
    check([a.failed for a in attempts] == [True] * (n - 1) + [False],
          str([a.failed for a in attempts]))
    check("503" in attempts[0].message, attempts[0].message)
    check([int(a.has["treaty.attempt"]) for a in attempts] ==
          list(range(1, n + 1)), "numbers of attempts")


def check_hung(t, collector, shop, to):
    shop.status = {"/never": 409}
    xid, _ = t.tcc(to, {"traceparent": parent(3)}, ["/never"], 0)
    spans = whole(collector, TRACE + "03", 2)
    hung, = named(spans, "hung")
    check(hung.failed and hung.has["treaty.xid"] == xid, str(hung.has))
    shop.status = 200
    t.post("/transactions/%s/retry" % xid, {"reason": "repaired"})
    spans = whole(collector, TRACE + "03", 5)
    branch, = named(spans, "branch")
    check(hung.parent == branch.id, "what hangs is the branch")


def check_others(t, collector, shop, to):
    # Not sampled: passed on, not exported.
    t.tcc(to, {"traceparent": parent(4, "00")}, ["/quiet"])
    heard, = headers_to(shop, "/quiet")
    check(heard.startswith("00-%s04-" % TRACE) and heard.endswith("-00")
          and MINE not in heard, heard)
    # None, and one that is none, begin a trace here.
    for n, headers in enumerate([{}, {"traceparent": "00-" + TRACE}]):
        xid, status = t.tcc(to, headers, ["/own%d" % n])
        check(status == "Committed", status)
        heard, = headers_to(shop, "/own%d" % n)
        trace = heard.split("-")[1]
        top, = named(whole(collector, trace, 3), "transaction")
        check(top.parent == "" and top.has["treaty.xid"] == xid, "a root")
    # Rolled back; a message; a saga.
    xid = t.post("/transactions", {"name": "n"},
                 {"traceparent": parent(5)})["xid"]
    t.post("/transactions/%s/branches" % xid,
           {"mode": "TCC", "confirm": to + "/r", "cancel": to + "/r"})
    t.post("/transactions/%s/rollback" % xid, {"wait_ms": 60000})
    spans = whole(collector, TRACE + "05", 3)
    check(len(named(spans, "rollback")) == 1, "a rollback")
    t.post("/messages", {"name": "m", "submit": True, "wait_ms": 60000,
                         "deliveries": [{"to": to + "/m", "data": {}}]},
           {"traceparent": parent(6)})
    spans = whole(collector, TRACE + "06", 3)
    check(len(named(spans, "message")) == 1, "a message")
    t.post("/sagas", {"wait_ms": 60000, "definition": {
        "Name": "trip", "StartState": "Fly", "Version": "1", "States": {
            "Fly": {"Type": "ServiceTask", "ServiceName": to,
                    "ServiceMethod": "s", "Next": "End"},
            "End": {"Type": "Succeed"}}}}, {"traceparent": parent(7)})
    spans = whole(collector, TRACE + "07", 2)
    check_tree(spans)
    saga, = named(spans, "saga")
    call, = named(spans, "call")
    check(saga.parent == MINE and call.parent == saga.id, "a saga")
    check(headers_to(shop, "/s") == ["00-%s07-%s-01" % (TRACE, call.id)],
          str(headers_to(shop, "/s")))


def check_agent(t, collector):
    """An agent says a traceparent at begin (tag 31), and hears one."""
    with open(begin_commit) as f:
        text = f.read()
    text = text.replace('(NAME, b"a transfer")',
                        '(NAME, b"a transfer"), (31, b"%s")' % parent(8))
    text = text.replace('    print("phase two:"',
                        '    print(command[31].decode())\n'
                        '    print("phase two:"')
    out = subprocess.run([sys.executable, "-c", text, "127.0.0.1",
                          str(t.agents)], capture_output=True, text=True,
                         timeout=90)
    check("status 9" in out.stdout, out.stdout + out.stderr)
    spans = whole(collector, TRACE + "08", 3)
    attempt, = named(spans, "commit")
    check("00-%s08-%s-01" % (TRACE, attempt.id) in out.stdout, out.stdout)
    check(attempt.has["treaty.application"] == "python", str(attempt.has))


def check_restart(t, collector, shop, to):
    shop.status = {"/late": 503}
    xid, _ = t.tcc(to, {"traceparent": parent(9)}, ["/late"], 0)
    wait_for("an attempt", lambda: any(
        s.trace == TRACE + "09" for s in spans_of(collector)))
    t.kill()
    shop.status = 200
    t.start()
    wait_for("the end", lambda: t.request(
        "GET", "/api/v1/transactions/" + xid)[1]["status"] == "Committed")
    check(all(h.startswith("00-%s09-" % TRACE)
              for h in headers_to(shop, "/late")), "the trace goes on")
    check(len(set(headers_to(shop, "/late"))) ==
          len(headers_to(shop, "/late")), "each has its own span")

    def ended():
        spans = [s for s in spans_of(collector) if s.trace == TRACE + "09"]
        return named(spans, "transaction") and spans
    spans = wait_for("its end", ended)
    top, = named(spans, "transaction")
    branch, = named(spans, "branch")
    check(top.parent == MINE and branch.parent == top.id, "the same ids")
    check(branch.has.get("treaty.began") == "before a restart",
          str(branch.has))
    check_tree(spans)


def check_down(t, collector, to):
    """Nobody there: nothing waits, and what waited arrives later."""
    collector.down()
    slowest = 0
    for i in range(30):
        from_s = time.monotonic()
        _, status = t.tcc(to, {"traceparent": parent(16 + i)}, ["/d"])
        slowest = max(slowest, time.monotonic() - from_s)
        check(status == "Committed", status)
    check(slowest < TIMEOUT_S, "%.3f s without a collector" % slowest)
    wait_for("failures", lambda: t.metric(
        "treaty_span_request_failures_total") > 0)
    collector.up()
    for i in range(30):
        whole(collector, TRACE + "%02x" % (16 + i), 3)
    check(t.metric("treaty_spans_lost_total") == 0, "nothing is lost")


def check_slow(t, collector, to):
    """It takes its time, more than we give it, then refuses for good."""
    collector.delay = TIMEOUT_S + 2
    slowest = 0
    for i in range(30):
        from_s = time.monotonic()
        t.tcc(to, {"traceparent": parent(64 + i)}, ["/e"])
        slowest = max(slowest, time.monotonic() - from_s)
    check(slowest < TIMEOUT_S, "%.3f s with a slow collector" % slowest)
    collector.delay, collector.status = 0, 400
    wait_for("spans that are lost", lambda: t.metric(
        "treaty_spans_lost_total") > 0)
    wait_for("an empty queue", lambda: t.metric(
        "treaty_spans_queued") == 0)
    collector.status = 200


def check_stop(t, collector, to):
    """What waits when it stops is sent, also behind a request under way."""
    t.tcc(to, {"traceparent": parent(128)}, ["/g"])
    wait_for("an answer", lambda: whole(collector, TRACE + "80", 3) and
             t.metric("treaty_spans_queued") == 0)
    collector.delay = 0.3
    t.tcc(to, {"traceparent": parent(129)}, ["/g"])
    whole(collector, TRACE + "81", 3)
    t.tcc(to, {"traceparent": parent(130)}, ["/g"])
    check(t.stop() == 0, "it stops")
    whole(collector, TRACE + "82", 3)


def check_full(folder, shop, to):
    """A queue of ten: the rest is lost, counted, and nobody waits."""
    closed = Receiver()
    closed.down()
    t = Treatyd(treatyd, os.path.join(folder, "full"), "--http-targets", to,
                "--otlp-url", "http://127.0.0.1:%d/v1/traces" % closed.port,
                "--otlp-queue-max", "10")
    for _ in range(20):
        check(t.tcc(to)[1] == "Committed", "without a collector")
    wait_for("losses", lambda: t.metric("treaty_spans_lost_total") >= 50)
    check(t.metric("treaty_spans_queued") <= 10, "the queue is bounded")
    from_s = time.monotonic()
    check(t.stop() == 0, "it stops")
    check(time.monotonic() - from_s < 30, "and does not wait")


def main():
    shop, collector = Receiver(), Receiver()
    to = "http://127.0.0.1:%d" % shop.port
    with tempfile.TemporaryDirectory() as folder:
        t = Treatyd(treatyd, os.path.join(folder, "data"), "--http-targets",
                    to, "--otlp-url",
                    "http://127.0.0.1:%d/v1/traces" % collector.port,
                    "--otlp-timeout", "%ds" % TIMEOUT_S, "--retry-first", "200ms")
        cases = (
            partial(check_checkout, t, collector, shop, to),
            partial(check_failures, t, collector, shop, to),
            partial(check_hung, t, collector, shop, to),
            partial(check_others, t, collector, shop, to),
            partial(check_agent, t, collector),
            partial(check_restart, t, collector, shop, to),
            partial(check_down, t, collector, to),
            partial(check_slow, t, collector, to),
            partial(check_stop, t, collector, to),
            partial(check_full, folder, shop, to),
        )
        for case in select_cases(cases, sys.argv[3:]):
            case()
        t.kill()
    finish()


main()
