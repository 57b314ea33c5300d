#!/usr/bin/env python3
"""Stuck transactions appear as incidents, the same in every output.

usage: incidents.py TREATYD TREATY

The test causes one fault of each kind that HTTP can cause, and knows which
transactions it spoiled. The API, the filter, the CLI, the metrics, the log and the
webhook must name each cause once, also after kill -9, and then report its end.
"""
import json
import os
import re
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from outlets import Receiver, Treatyd, check, finish, wait_for  # noqa: E402

treatyd, treaty = sys.argv[1:]
hook, wallet, mail, bank = (Receiver() for _ in range(4))
WALLET, MAIL, BANK = ("http://127.0.0.1:%d" % r.port for r in (wallet, mail, bank))


def start(folder):
    secret, wrapper = folder + "/secret", folder + "/treatyd"
    for path, text in ((secret, "0123456789abcdef"),
                       (wrapper, '#!/bin/sh\nexec "%s" "$@" 2>>"%s/log"\n' % (treatyd, folder))):
        with open(os.open(path, os.O_CREAT | os.O_WRONLY, 0o700), "w") as f:
            f.write(text)
    return Treatyd(wrapper, folder + "/data", "--log-level", "info", "--http-targets",
                   " ".join((WALLET, MAIL, BANK)), "--late-after", "300ms", "--retry-first", "100ms",
                   "--retry-max", "200ms",
                   "--webhook-url", "http://127.0.0.1:%d/hook" % hook.port,
                   "--webhook-secret-file", secret)


def get(t, path):
    status, answer = t.request("GET", "/api/v1/" + path)
    check(status == 200, "%s: %s" % (path, answer))
    return answer


def cli(t, *words):
    run = subprocess.run([treaty, "--server", "http://127.0.0.1:%d" % t.http, "--data-dir",
                          t.folder, *words], capture_output=True, text=True, timeout=90)
    check(run.returncode == 0, "%s: %s" % (words, run.stderr))
    return run.stdout


def alerts(kind):
    return [a for a in (json.loads(body) for _, _, body in hook.taken()) if a["type"] == kind]


def send(t, name, *targets):
    return t.post("/messages", {"name": name, "submit": True,
                                "deliveries": [{"to": to} for to in targets]})["xid"]


def saga(t, name, *steps, **more):
    return t.post("/sagas", {"definition": {"name": name, **more, "steps": [
        {"name": "step%d" % i, "action": action, "compensation": undo}
        for i, (action, undo) in enumerate(steps)]}})["xid"]


def lock(t, name, wait_ms):
    xid = t.post("/transactions", {"name": name, "timeout_ms": 600000})["xid"]
    return xid, t.request("POST", "/api/v1/transactions/%s/branches" % xid, {
        "mode": "TCC", "confirm": BANK + "/ok", "cancel": BANK + "/ok", "lock_wait_ms": wait_ms,
        "lock_keys": [{"table": "stock", "key": ["4711"]}]})[0]


def spoil(t):
    """{(cause, resource): (xids, action)}"""
    wallet.down()
    mail.status = 409
    bank.status = {"/never": 409, "/down": 503}
    both = send(t, "pay", WALLET + "/pay", WALLET + "/again", "msg:nobody")
    waiting = [send(t, "pay", WALLET + "/pay") for _ in range(4)]
    waiting.append(saga(t, "top-up", (WALLET + "/pay", WALLET + "/undo"), recovery="forward"))
    paused = send(t, "pay", WALLET + "/pay")
    t.post("/transactions/%s/stop" % paused, {"reason": "ticket 7"})
    # Its point of no return has an unknown outcome, and no retries.
    payout = t.post("/sagas", {"definition": {"name": "payout", "steps": [
        {"name": "wire", "action": BANK + "/down", "retry": False}]}})["xid"]
    holder, _ = lock(t, "stocktaking", 0)
    for _ in range(2):
        check(lock(t, "checkout", 0)[1] == 409, "the row is locked")
    return {
        ("waiting", WALLET): ([both] + waiting, "retry"),
        ("waiting", "msg:nobody"): ([both], "retry"),
        ("dead_letters", MAIL): ([send(t, "receipt", MAIL + "/x") for _ in range(3)], "retry"),
        ("failed", BANK): ([t.tcc(BANK, None, ["/never"], 0)[0]], "retry"),
        ("waiting", BANK): ([saga(t, "refund", (BANK + "/ok", BANK + "/never"),
                                  (BANK + "/never", BANK + "/ok"))], "retry"),
        ("stuck_sagas", BANK): ([payout], "retry"),
        ("paused", None): ([paused], "resume"),
        ("blocking", None): ([holder], "rollback"),
    }


def check_open(t, faults):
    counts = {key: len(xids) for key, (xids, _) in faults.items()}

    def listed():
        found = {(i["cause"], i["resource"]): i for i in get(t, "incidents")["incidents"]}
        return found if {key: i["count"] for key, i in found.items()} == counts else None
    found = wait_for("these incidents: %s" % counts, listed)
    status, metrics = cli(t, "status"), t.request("GET", "/metrics")[1]
    for key, (xids, action) in faults.items():
        incident = found[key]
        selected = get(t, "transactions?incident=" + incident["filter"]["incident"])
        check([x["xid"] for x in selected["transactions"]] == xids, "the filter of %s" % incident)
        check((incident["action"], incident["oldest_xid"]) == (action, xids[0]), str(incident))
        check(status.count(incident["summary"]) == 1, "%s in %s" % (key, status))
        series = 'treaty_incident_transactions{cause="%s",resource="%s"} %d\n' % (
            key[0], key[1] or "", len(xids))
        check(series in metrics, series)
    check(found["waiting", WALLET]["summary"] == "6 transactions (pay, top-up) wait for " + WALLET
          and WALLET in found["waiting", WALLET]["error"], str(found["waiting", WALLET]))
    check(found["waiting", "msg:nobody"]["no_agent"], "no agent")
    check("503" in found["stuck_sagas", BANK]["error"], str(found["stuck_sagas", BANK]))
    check("ticket 7" in found["paused", None]["error"], str(found["paused", None]))
    return found


def check_blockers(t, holder):
    waiter = threading.Thread(target=lock, args=(t, "patient", 60000))
    waiter.start()
    blocker, = wait_for("a waiter", lambda: [
        b for b in get(t, "blockers")["blockers"] if b["waiting"]])
    check((blocker["xid"], blocker["blocked"], blocker["waiting"], blocker["key"],
           blocker["action"]) == (holder, 3, 1, "stock(4711)", "rollback"), str(blocker))
    for words in ("lock", "blockers"), ("tx", "show", holder):
        check(re.search(r"stocktaking has blocked 3 others for \S+; 1 waiting now\n.*stock\(4711\)"
                        r".*\n  treaty tx rollback " + holder, cli(t, *words)), str(words))
    t.post("/transactions/%s/rollback" % holder, {})
    waiter.join()
    # It keeps its locks until phase two has undone its branch.
    wait_for("it blocks no more", lambda: get(t, "blockers?xid=" + holder)["blockers"] == [])


def repair(t, found):
    wallet.up()
    mail.status = bank.status = 200
    for (cause, _), incident in found.items():
        if cause not in ("waiting", "blocking"):  # those end by themselves
            cli(t, "tx", incident["action"], "--all-matching", "--incident", incident["id"],
                "--reason", "repaired", "--yes")


def main(folder):
    t = start(folder)
    faults = spoil(t)
    found = check_open(t, faults)
    stuck = {xid for xids, _ in faults.values() for xid in xids}
    check(get(t, "incidents")["stuck"] == len(stuck), "a transaction counts once")
    wait_for("all alerts", lambda: len(alerts("incident.opened")) == len(faults) and
             len(alerts("transaction.hung")) == 5 and t.metric("treaty_webhook_waiting") == 0)
    check_blockers(t, faults.pop(("blocking", None))[0][0])
    t.tcc(BANK)  # its fsync covers the record of the last alert

    t.kill()
    t.flags += ("--webhook-incidents-only", "yes")
    t.start()
    again = check_open(t, faults)
    for key, incident in again.items():
        check((incident["id"], incident["since"]) == (found[key]["id"], found[key]["since"]),
              "the same incident after a restart: %s" % incident)
    send(t, "receipt", MAIL + "/x")
    wait_for("it grows", lambda: any((i["cause"], i["count"], i["trend"]) == (
        "dead_letters", 4, "growing") for i in get(t, "incidents")["incidents"]))
    check(len(alerts("transaction.hung")) == 5, "webhook_incidents_only")

    repair(t, found)
    over = sorted(i["id"] for key, i in found.items() if key != ("waiting", "msg:nobody"))
    wait_for("the ends", lambda: len(alerts("incident.resolved")) >= len(over))
    answer = get(t, "incidents")
    check([i["resource"] for i in answer["incidents"]] == ["msg:nobody"], str(answer))
    check(sorted(i["id"] for i in answer["resolved"]) == over, str(answer))
    check(cli(t, "incidents").count("resolved: ") == len(over), "the CLI shows the ends")
    check(t.stop() == 0, "it stops")
    with open(folder + "/log", encoding="utf-8") as f:
        log = f.read()
    for state, ids in ("opened", sorted(i["id"] for i in found.values())), ("resolved", over):
        check(sorted(a["incident"]["id"] for a in alerts("incident." + state)) == ids,
              "one alert for each that is " + state)
        check(sorted(re.findall(r"incident %s.* incident=(\w+)" % state, log)) == ids,
              "one log line for each that is " + state)
    check(log.count("transaction hangs") == 6, "one line for each hung transaction")


with tempfile.TemporaryDirectory() as scratch:
    main(scratch)
finish()
