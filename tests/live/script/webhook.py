#!/usr/bin/env python3
"""Who is told of what hangs, and how often.

usage: webhook.py TREATYD TREATY [CASE…]

A receiver of this test checks each signature and keeps what it was told. It is
up, down, slow, refuses and redirects; treatyd is killed while it is down. In
the end each transaction that hung was told exactly once each time it hung.
"""
import hashlib
import hmac
import json
import os
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from fixture import select_cases  # noqa: E402
from outlets import (Receiver, Treatyd, check, finish, free_port,  # noqa: E402
                     wait_for)

treatyd, treaty = sys.argv[1:3]
SECRET = b"0123456789abcdef0123456789abcdef"
shop = Receiver()
TO = "http://127.0.0.1:%d" % shop.port


def is_signed(header, body):
    """As docs/operate/monitoring.md shows it."""
    parts = dict(p.split("=", 1) for p in header.split(","))
    if abs(time.time() - int(parts["t"])) > 300:
        return False
    mac = hmac.new(SECRET, parts["t"].encode() + b"." + body, hashlib.sha256)
    return hmac.compare_digest(mac.hexdigest(), parts["v1"])


def told(hook, kind="transaction.hung"):
    """What it was told, in order."""
    documents = []
    for path, headers, body in hook.taken():
        check(path == "/hook", "it asked for " + path)
        check(is_signed(headers["Treaty-Signature"], body), "a signature")
        check(not is_signed(headers["Treaty-Signature"], body + b" "),
              "a signature of something else")
        document = json.loads(body)
        check(headers["Treaty-Event"] == document["type"], str(headers))
        check(headers["Treaty-Delivery"] == document["id"], str(headers))
        check(headers["Content-Type"] == "application/json", str(headers))
        if document["type"] == kind:
            documents.append(document)
    return documents


def hang(t, name="/never"):
    shop.status = {name: 409}
    xid, _ = t.tcc(TO, {"traceparent": "00-%032x-%016x-01" % (7, 8)}, [name],
                   0)
    wait_for("a hung one", lambda: t.request(
        "GET", "/api/v1/transactions/" + xid)[1]["status"].endswith(
            ("Failed", "Timeout")))
    return xid


def retry(t, xid):
    t.post("/transactions/%s/retry" % xid, {"reason": "repaired"})


def repair(t, xid):
    shop.status = 200
    retry(t, xid)
    wait_for("the end", lambda: t.request(
        "GET", "/api/v1/transactions/" + xid)[1]["status"] == "Committed")


def wait_told(hook, xid, n=1):
    def there():
        found = [d for d in told(hook) if d["xid"] == xid]
        return found if len(found) >= n else None
    return wait_for("%d times %s" % (n, xid), there)


def pass_a_marker(t, hook):
    """Returns a new xid once it is told, and with it all that was due."""
    marker = hang(t, "/marker")
    wait_told(hook, marker)
    wait_for("quiet", lambda: t.metric("treaty_webhook_waiting") == 0)
    repair(t, marker)
    return marker


def check_refused(folder):
    """What cannot be right does not start."""
    short, open_ = os.path.join(folder, "short"), os.path.join(folder, "open")
    for path, text, mode in (short, b"abc\n", 0o600), (open_, SECRET, 0o644):
        with open(path, "wb") as f:
            f.write(text)
        os.chmod(path, mode)
    url = "http://127.0.0.1:%d/hook" % free_port()
    for flags in (["--webhook-url", url],
                  ["--webhook-url", url, "--webhook-secret-file", short],
                  ["--webhook-url", url, "--webhook-secret-file", open_],
                  ["--webhook-url", url, "--webhook-secret-file", "/none"],
                  ["--webhook-url", "nonsense", "--webhook-secret-file",
                   os.path.join(folder, "secret")],
                  ["--otlp-url", "nonsense"],
                  ["--otlp-url", url, "--otlp-headers-file", short]):
        run = subprocess.run(
            [treatyd, "--data-dir", os.path.join(folder, "bad"),
             "--agents-listen", "tcp://127.0.0.1:%d" % free_port(),
             "--http-listen", "127.0.0.1:%d" % free_port(), *flags],
            capture_output=True, text=True, timeout=90)
        check(run.returncode in (1, 2), "%s: %d" % (flags, run.returncode))
        check(any(w in run.stderr for w in ("webhook", "otlp", short, open_,
                                            "/none")), run.stderr)


def check_once(t, hook):
    xid = hang(t)
    first, = wait_told(hook, xid)
    check(first["status"] == "CommitFailed" and first["name"] == "checkout" and
          first["application"] == "shop" and first["kind"] == "plain",
          str(first))
    check(first["id"] == "%s-%s" % (xid, first["since_ms"]), first["id"])
    check(first["link"] == "https://console.example/console/transactions/" +
          xid, first["link"])
    check(first["traceparent"].startswith("00-%032x-" % 7), str(first))
    branch, = first["branches"]
    check(branch["hung"] and branch["resource"] == TO and
          branch["mode"] == "TCC" and "409" in branch["last_error"],
          str(branch))
    check("409" in first["why"] and first["branches_left_out"] == 0,
          first["why"])
    check(abs(int(first["since_ms"]) / 1000 - time.time()) < 60, "since")
    marker = pass_a_marker(t, hook)
    check([d["xid"] for d in told(hook)] == [xid, marker], "told once")
    shop.status = {"/never": 409}
    # It hangs again: that is news.
    retry(t, xid)
    both = wait_told(hook, xid, 2)
    check(both[0]["id"] != both[1]["id"], "another id")
    repair(t, xid)


def check_saga(t, hook):
    shop.status = {"/back": 409, "/fly": 409}
    xid = t.post("/sagas", {"wait_ms": 3000, "definition": {
        "Name": "trip", "Version": "1", "StartState": "Book",
        "IsRetryPersistModeUpdate": False, "States": {
            "Book": {"Type": "ServiceTask", "ServiceName": TO,
                     "ServiceMethod": "book", "CompensateState": "Back",
                     "Next": "Fly"},
            "Fly": {"Type": "ServiceTask", "ServiceName": TO,
                    "ServiceMethod": "fly", "Catch": [
                        {"Exceptions": ["java.lang.Throwable"],
                         "Next": "Undo"}], "Next": "End"},
            "Back": {"Type": "ServiceTask", "ServiceName": TO,
                     "ServiceMethod": "back"},
            "Undo": {"Type": "CompensationTrigger", "Next": "Failed"},
            "Failed": {"Type": "Fail", "ErrorCode": "no"},
            "End": {"Type": "Succeed"}}}})["xid"]
    found = wait_told(hook, xid)[0]
    check(found["kind"] == "saga" and found["branches"] == [] and
          found["why"], str(found))
    shop.status = 200


def check_down(t, hook):
    """Told after both were down; what was told is not told again."""
    before = len(told(hook))
    hook.down()
    xids = [hang(t, "/down%d" % i) for i in range(3)]
    wait_for("attempts", lambda: t.metric("treaty_webhook_requests_total") > 3)
    check(t.metric("treaty_webhook_waiting") >= 3, "they wait")
    repaired = hang(t, "/repaired")
    repair(t, repaired)
    t.kill()
    shop.status = {"/down%d" % i: 409 for i in range(3)}
    hook.up()
    t.start()
    for xid in xids:
        wait_told(hook, xid)
    wait_for("quiet", lambda: t.metric("treaty_webhook_waiting") == 0)
    check(sorted(d["xid"] for d in told(hook)[before:]) == sorted(xids),
          "each once, and nothing else")
    t.kill()
    t.start()
    marker = pass_a_marker(t, hook)
    check([d["xid"] for d in told(hook)[before + 3:]] == [marker],
          "told over a restart")


def check_stopped(t, hook):
    """What an operator stopped does not hang: somebody knows of it."""
    before = len(told(hook))
    shop.status = {"/busy": 503}
    xid, _ = t.tcc(TO, None, ["/busy"], 0)
    t.post("/transactions/%s/stop" % xid, {"reason": "look at it first"})
    other = hang(t, "/other")
    wait_told(hook, other)
    wait_for("quiet", lambda: t.metric("treaty_webhook_waiting") == 0)
    repair(t, other)
    check([d["xid"] for d in told(hook)[before:]] == [other],
          "told of what was stopped")
    t.post("/transactions/%s/resume" % xid, {"reason": "go on"})
    wait_for("the end", lambda: t.request(
        "GET", "/api/v1/transactions/" + xid)[1]["status"] == "Committed")


def check_no(t, hook):
    """What is not 2xx is not taken; nobody is followed."""
    # An alert about an incident would take part in the backoff.
    def incidents_are_told():
        hung = t.request("GET", "/api/v1/transactions?hung=true")[1]
        incidents = t.request("GET", "/api/v1/incidents")[1]["incidents"]
        opened = {a["incident"]["id"] for a in told(hook, "incident.opened")}
        return len(hung["transactions"]) == sum(
            i["count"] for i in incidents if i["id"] in opened)

    wait_told(hook, hang(t, "/earlier"))
    wait_for("an alert of each incident", incidents_are_told)
    wait_for("no paused incident", lambda: len([
        a for a in told(hook, "incident.opened")
        if a["incident"]["cause"] == "paused"]) == len([
            a for a in told(hook, "incident.resolved")
            if a["incident"]["cause"] == "paused"]))
    hook.status = 302
    xid = hang(t, "/no")
    wait_told(hook, xid)
    hook.status = 500
    wait_told(hook, xid, 4)  # the next one comes in 8 seconds
    hook.status = 204
    hook.answer = b""
    other = hang(t, "/news")
    wait_for("quiet", lambda: t.metric("treaty_webhook_waiting") == 0)
    wait_told(hook, other)
    found = wait_told(hook, xid, 5)
    check([d["xid"] for d in told(hook)][-2:] == [other, xid],
          "news waits for what is sent again")
    check(len({d["id"] for d in found}) == 1, "the same id each time")
    hook.status, hook.answer = 200, b"{}"


def cli(t, *words):
    return subprocess.run([treaty, "--server", "http://127.0.0.1:%d" % t.http,
                           "--data-dir", t.folder, *words],
                          capture_output=True, text=True, timeout=90)


def check_test(t, hook):
    hook.answer = b'{"heard": true}'
    status, answer = t.request("POST", "/api/v1/webhook/test", {})
    check(status == 200 and answer["ok"] and answer["http"] == 200 and
          answer["answer"] == '{"heard": true}' and answer["error"] is None,
          str(answer))
    test, = told(hook, "test")
    check(test["coordinator"] == "127.0.0.1:7090" and test["asked_by"],
          str(test))
    run = cli(t, "webhook", "test")
    check(run.returncode == 0 and "delivered: HTTP 200" in run.stdout,
          run.stdout + run.stderr)
    run = cli(t, "webhook", "test", "--json")
    check(json.loads(run.stdout)["http"] == 200, run.stdout + run.stderr)
    hook.status = 403
    run = cli(t, "webhook", "test")
    check(run.returncode == 1 and "not delivered: HTTP 403" in run.stdout,
          run.stdout + run.stderr)
    hook.status, hook.delay = 200, 12
    answers = []
    slow = threading.Thread(target=lambda: answers.append(
        t.request("POST", "/api/v1/webhook/test", {})))
    before = len(hook.taken())
    slow.start()
    wait_for("a slow test", lambda: len(hook.taken()) > before)
    status, answer = t.request("POST", "/api/v1/webhook/test", {})
    check(status == 409 and answer["code"] == "wrong_state", str(answer))
    check(t.tcc(TO)[1] == "Committed", "meanwhile")
    check(slow.is_alive(), "nobody waits for it")
    slow.join()
    check(answers[0][1]["ok"] is False and answers[0][1]["http"] is None and
          answers[0][1]["error"], str(answers))
    hook.delay = 0
    _, audit = t.request("GET", "/api/v1/audit?action=webhook_test")
    check(len(audit["audit"]) == 5, str(audit))


def check_given_up(folder):
    nobody = Receiver()
    nobody.down()
    t = Treatyd(treatyd, os.path.join(folder, "late"), "--http-targets", TO,
                "--webhook-url", "http://127.0.0.1:%d/hook" % nobody.port,
                "--webhook-secret-file", os.path.join(folder, "secret"),
                "--webhook-keep", "1s")
    hang(t, "/late")
    wait_for("it and its incident are given up",
             lambda: t.metric("treaty_webhook_failed_total") == 2)
    t.kill()
    t.start()
    time.sleep(1)
    check(t.metric("treaty_webhook_requests_total") == 0, "for good")
    t.stop()


def check_late(folder):
    """Many transactions that wait for one participant are one cause."""
    hook, pay = Receiver(), Receiver()
    to = "http://127.0.0.1:%d" % pay.port
    t = Treatyd(treatyd, os.path.join(folder, "pay"), "--http-targets", to,
                "--webhook-url", "http://127.0.0.1:%d/hook" % hook.port,
                "--webhook-secret-file", os.path.join(folder, "secret"),
                "--late-after", "1s", "--retry-max", "500ms")
    pay.down()

    def wait_late(n):
        return wait_for("%d causes" % n, lambda: (
            lambda found: found if len(found) >= n else None)(
                told(hook, "resource.late")))

    xids = [t.tcc(to, None, ["/pay%d" % i], 0)[0] for i in range(5)]
    first, = wait_late(1)
    check(first["resource"] == to and first["transactions"] >= 1 and
          first["oldest_xid"] == xids[0] and first["why"], str(first))
    wait_for("all to be late", lambda: t.request(
        "GET", "/api/v1/unfinished")[1]["late"] == 5)
    run = cli(t, "status")
    check("5 transactions are overdue" in run.stdout,
          run.stdout + run.stderr)
    run = cli(t, "tx", "list", "--late", "-q")
    check(run.stdout.split() == xids, run.stdout + run.stderr)
    xids.append(t.tcc(to, None, ["/later"], 0)[0])
    t.kill()
    t.start()
    time.sleep(3)  # it looks every second
    check(len(told(hook, "resource.late")) == 1, "told again")

    pay.up()
    for xid in xids:
        wait_for("the end", lambda x=xid: t.request(
            "GET", "/api/v1/transactions/" + x)[1]["status"] == "Committed")
    wait_for("the end of it", lambda: told(hook, "incident.resolved"))
    pay.down()
    t.tcc(to, None, ["/again"], 0)
    both = wait_late(2)
    check(both[0]["id"] != both[1]["id"], "another id")
    t.stop()


def check_backlog(folder):
    """A backlog is announced once, while sends to it still succeed."""
    hook = Receiver()
    t = Treatyd(treatyd, os.path.join(folder, "backlog"),
                "--webhook-url", "http://127.0.0.1:%d/hook" % hook.port,
                "--webhook-secret-file", os.path.join(folder, "secret"),
                "--target-backlog-max", "10")
    message = {"name": "m", "submit": True, "deliveries": [{"to": "msg:down"}]}
    for _ in range(5):
        t.post("/messages", message)
    alert, = wait_for("the alert", lambda: told(hook, "incident.opened"))
    check([alert["incident"][m] for m in ("cause", "resource", "count")] ==
          ["backlog", "msg:down", 5], str(alert))
    alert, = wait_for("its own alert", lambda: told(hook, "target.backlog"))
    check((alert["target"], alert["transactions"],
           alert["transactions_limit"]) == ("msg:down", 5, 10), str(alert))
    wait_for("its record", lambda: t.metric("treaty_webhook_sent_total") == 2)
    for _ in range(5):
        t.post("/messages", message)
    t.kill()
    t.start()
    status, answer = t.request("POST", "/api/v1/messages", message)
    check(status == 429 and "msg:down" in answer["detail"], str(answer))
    # A second backlog's alert proves that treatyd has looked again.
    for _ in range(5):
        t.post("/messages", dict(message, deliveries=[{"to": "msg:too"}]))
    wait_for("the next", lambda: len(told(hook, "incident.opened")) > 1)
    check([a["incident"]["resource"] for a in told(hook, "incident.opened")] ==
          ["msg:down", "msg:too"], "one alert for each")
    wait_for("its own", lambda: len(told(hook, "target.backlog")) > 1)
    check([a["target"] for a in told(hook, "target.backlog")] ==
          ["msg:down", "msg:too"], "one target.backlog for each")
    t.stop()


def check_none(folder):
    t = Treatyd(treatyd, os.path.join(folder, "none"), "--http-targets", TO)
    status, answer = t.request("POST", "/api/v1/webhook/test", {})
    check(status == 409 and answer["code"] == "no_webhook", str(answer))
    run = cli(t, "webhook", "test")
    check(run.returncode not in (0, 1), run.stdout + run.stderr)
    t.stop()


def main():
    shared = (check_once, check_saga, check_down, check_stopped, check_no,
              check_test)
    apart = (check_refused, check_given_up, check_none, check_late,
             check_backlog)
    chosen = select_cases(shared + apart, sys.argv[3:])
    hook = Receiver()
    with tempfile.TemporaryDirectory() as folder:
        secret = os.path.join(folder, "secret")
        with open(secret, "wb") as f:
            f.write(SECRET + b"\n")
        os.chmod(secret, 0o600)
        t = Treatyd(treatyd, os.path.join(folder, "data"), "--http-targets",
                    TO, "--webhook-url",
                    "http://127.0.0.1:%d/hook" % hook.port,
                    "--webhook-secret-file", secret, "--webhook-timeout",
                    "10s", "--console-url", "https://console.example/",
                    "--attempts-max", "3", "--retry-first", "50ms",
                    "--retry-max", "100ms")
        for case in shared:
            if case in chosen:
                case(t, hook)
        check(t.stop() == 0, "it stops")
        for case in apart:
            if case in chosen:
                case(folder)
    finish()


main()
