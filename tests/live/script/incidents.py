#!/usr/bin/env python3
"""Stuck transactions appear as incidents, the same in every output.

usage: incidents.py TREATYD

The test causes one fault of each kind that HTTP can cause, and knows which
transactions it spoiled. The API, the filter, the CLI, the metrics, the log and the
webhook must name each cause once, also after kill -9, and then report its end.
"""

import json
import os
import re
import sys
import tempfile
import threading

from fixture import Receiver, Treatyd, check, until

treatyd = sys.argv[1]
hook, wallet, mail, bank = (Receiver() for _ in range(4))
WALLET, MAIL, BANK = ("http://127.0.0.1:%d" % r.port for r in (wallet, mail, bank))


def start(folder):
    secret = folder + "/secret"
    with open(os.open(secret, os.O_CREAT | os.O_WRONLY, 0o600), "w") as f:
        f.write("0123456789abcdef")
    return (
        Treatyd(
            treatyd,
            folder + "/data",
            "--log-level",
            "info",
            "--http-targets",
            " ".join((WALLET, MAIL, BANK)),
            "--late-after",
            "300ms",
            "--retry-first",
            "100ms",
            "--retry-max",
            "200ms",
            "--webhook-url",
            "http://127.0.0.1:%d/hook" % hook.port,
            "--webhook-secret-file",
            secret,
        )
        .start()
        .ready()
    )


def alerts(kind):
    return [a for a in (json.loads(body) for _, _, body in hook.taken()) if a["type"] == kind]


def send(t, name, *targets):
    return t.api("messages", {"name": name, "submit": True, "deliveries": [{"to": to} for to in targets]})["xid"]


def saga(t, name, *steps, **more):
    return t.api(
        "sagas",
        {
            "definition": {
                "name": name,
                **more,
                "steps": [
                    {"name": "step%d" % i, "action": action, "compensation": undo}
                    for i, (action, undo) in enumerate(steps)
                ],
            }
        },
    )["xid"]


def commit(t, url, wait_ms):
    xid = t.api("transactions", {"name": "checkout", "application": "shop"})["xid"]
    t.api("transactions/%s/branches" % xid, {"mode": "TCC", "confirm": url, "cancel": url})
    t.api("transactions/%s/commit" % xid, {"wait_ms": wait_ms})
    return xid


def lock(t, name, wait_ms):
    xid = t.api("transactions", {"name": name, "timeout_ms": 600000})["xid"]
    return xid, t.request(
        "/api/v1/transactions/%s/branches" % xid,
        {
            "mode": "TCC",
            "confirm": BANK + "/ok",
            "cancel": BANK + "/ok",
            "lock_wait_ms": wait_ms,
            "lock_keys": [{"table": "stock", "key": ["4711"]}],
        },
    )[0]


def spoil(t):
    """{(cause, resource): (xids, action)}"""
    wallet.down()
    mail.status = 409
    bank.status = {"/never": 409, "/down": 503}
    both = send(t, "pay", WALLET + "/pay", WALLET + "/again", "msg:nobody")
    waiting = [send(t, "pay", WALLET + "/pay") for _ in range(4)]
    waiting.append(saga(t, "top-up", (WALLET + "/pay", WALLET + "/undo"), recovery="forward"))
    paused = send(t, "pay", WALLET + "/pay")
    t.api("transactions/%s/stop" % paused, {"reason": "ticket 7"})
    # Its point of no return has an unknown outcome, and no retries.
    payout = t.api(
        "sagas",
        {"definition": {"name": "payout", "steps": [{"name": "wire", "action": BANK + "/down", "retry": False}]}},
    )["xid"]
    holder, _ = lock(t, "stocktaking", 0)
    for _ in range(2):
        check("the row is locked", lock(t, "checkout", 0)[1] == 409)
    return {
        ("waiting", WALLET): ([both] + waiting, "retry"),
        ("waiting", "msg:nobody"): ([both], "retry"),
        ("dead_letters", MAIL): ([send(t, "receipt", MAIL + "/x") for _ in range(3)], "retry"),
        ("failed", BANK): ([commit(t, BANK + "/never", 0)], "retry"),
        ("waiting", BANK): (
            [saga(t, "refund", (BANK + "/ok", BANK + "/never"), (BANK + "/never", BANK + "/ok"))],
            "retry",
        ),
        ("stuck_sagas", BANK): ([payout], "retry"),
        ("paused", None): ([paused], "resume"),
        ("blocking", None): ([holder], "rollback"),
    }


def check_open(t, faults):
    counts = {key: len(xids) for key, (xids, _) in faults.items()}

    def listed():
        found = {(i["cause"], i["resource"]): i for i in t.api("incidents")["incidents"]}
        return found if {key: i["count"] for key, i in found.items()} == counts else None

    found = until("these incidents: %s" % counts, listed)
    status, metrics = t.cli("status"), t.request("/metrics")[1]
    for key, (xids, action) in faults.items():
        incident = found[key]
        selected = t.api("transactions?incident=" + incident["filter"]["incident"])
        check("the filter of %s" % incident, [x["xid"] for x in selected["transactions"]] == xids)
        check(str(incident), (incident["action"], incident["oldest_xid"]) == (action, xids[0]))
        check("%s in %s" % (key, status), status.count(incident["summary"]) == 1)
        series = 'treaty_incident_transactions{cause="%s",resource="%s"} %d\n' % (key[0], key[1] or "", len(xids))
        check(series, series in metrics)
    check(
        str(found["waiting", WALLET]),
        found["waiting", WALLET]["summary"] == "6 transactions (pay, top-up) wait for " + WALLET
        and WALLET in found["waiting", WALLET]["error"],
    )
    check("no agent", found["waiting", "msg:nobody"]["no_agent"])
    check(str(found["stuck_sagas", BANK]), "503" in found["stuck_sagas", BANK]["error"])
    check(str(found["paused", None]), "ticket 7" in found["paused", None]["error"])
    return found


def check_blockers(t, holder):
    waiter = threading.Thread(target=lock, args=(t, "patient", 60000))
    waiter.start()
    (blocker,) = until("a waiter", lambda: [b for b in t.api("blockers")["blockers"] if b["waiting"]])
    check(
        str(blocker),
        (blocker["xid"], blocker["blocked"], blocker["waiting"], blocker["key"], blocker["action"])
        == (holder, 3, 1, "stock(4711)", "rollback"),
    )
    for words in ("lock", "blockers"), ("tx", "show", holder):
        check(
            str(words),
            re.search(
                r"stocktaking has blocked 3 others for \S+; 1 waiting now\n.*stock\(4711\)"
                r".*\n  treaty tx rollback " + holder,
                t.cli(*words),
            ),
        )
    t.api("transactions/%s/rollback" % holder, {})
    waiter.join()
    # It keeps its locks until phase two has undone its branch.
    until("it blocks no more", lambda: t.api("blockers?xid=" + holder)["blockers"] == [])


def repair(t, found):
    wallet.up()
    mail.status = bank.status = 200
    for (cause, _), incident in found.items():
        if cause not in ("waiting", "blocking"):  # those end by themselves
            t.cli(
                "tx",
                incident["action"],
                "--all-matching",
                "--incident",
                incident["id"],
                "--reason",
                "repaired",
                "--yes",
            )


def main(folder):
    t = start(folder)
    faults = spoil(t)
    found = check_open(t, faults)
    stuck = {xid for xids, _ in faults.values() for xid in xids}
    check("a transaction counts once", t.api("incidents")["stuck"] == len(stuck))
    until(
        "all alerts",
        lambda: (
            len(alerts("incident.opened")) == len(faults)
            and len(alerts("transaction.hung")) == 5
            and t.metric("treaty_webhook_waiting") == 0
        ),
    )
    check_blockers(t, faults.pop(("blocking", None))[0][0])
    commit(t, BANK + "/ok", 60000)  # its fsync covers the record of the last alert

    t.kill()
    t.start("--webhook-incidents-only", "yes").ready()
    again = check_open(t, faults)
    for key, incident in again.items():
        check(
            "the same incident after a restart: %s" % incident,
            (incident["id"], incident["since"]) == (found[key]["id"], found[key]["since"]),
        )
    send(t, "receipt", MAIL + "/x")
    until(
        "it grows",
        lambda: any(
            (i["cause"], i["count"], i["trend"]) == ("dead_letters", 4, "growing")
            for i in t.api("incidents")["incidents"]
        ),
    )
    check("webhook_incidents_only", len(alerts("transaction.hung")) == 5)

    repair(t, found)
    over = sorted(i["id"] for key, i in found.items() if key != ("waiting", "msg:nobody"))
    until("the ends", lambda: len(alerts("incident.resolved")) >= len(over))
    answer = t.api("incidents")
    check(str(answer), [i["resource"] for i in answer["incidents"]] == ["msg:nobody"])
    check(str(answer), sorted(i["id"] for i in answer["resolved"]) == over)
    check("the CLI shows the ends", t.cli("incidents").count("resolved: ") == len(over))
    check("it stops", t.stop() == 0)
    with open(t.log, encoding="utf-8") as f:
        log = f.read()
    for state, ids in ("opened", sorted(i["id"] for i in found.values())), ("resolved", over):
        check(
            "one alert for each that is " + state,
            sorted(a["incident"]["id"] for a in alerts("incident." + state)) == ids,
        )
        check(
            "one log line for each that is " + state,
            sorted(re.findall(r"incident %s.* incident=(\w+)" % state, log)) == ids,
        )
    check("one line for each hung transaction", log.count("transaction hangs") == 6)


with tempfile.TemporaryDirectory() as scratch:
    main(scratch)
