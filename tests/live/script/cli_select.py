#!/usr/bin/env python3
"""Actions reach what was named, and lists and the audit log show what happened.

usage: cli_select.py TREATYD TREATY [CASE…]

With TREATY_STORE (see on_store.py) it runs on a remote store.
"""

import csv
import datetime
import http.client
import itertools
import json
import os
import pty
import random
import shlex
import shutil
import socket
import struct
import subprocess
import sys
import termios
from functools import partial
from typing import Any
from urllib.parse import quote

from fixture import World, check, select_cases, until

PASSWORD = "only for this test run"
w = World(*sys.argv[1:3])
HOTEL = w.url.replace("127.0.0.1", "localhost")
# The second --http-targets must not displace the World's.
FLAGS = ["--http-targets", HOTEL + "/ net:127.0.0.1", "--late-after=1s", "--retry-max=1s", "--saga-ask-again=100ms"]


def same(what: str, got: object, wanted: object) -> None:
    check(what, got == wanted, got, wanted)


def ask(path: str, body: Any, who: dict[str, str]) -> tuple[http.client.HTTPResponse, Any]:
    link = http.client.HTTPConnection("127.0.0.1", w.http, timeout=90)
    link.request(
        "GET" if body is None else "POST",
        "/api/v1/" + path,
        None if body is None else json.dumps(body),
        {"Content-Type": "application/json", **who},
    )
    response = link.getresponse()
    return response, json.load(response)


def log_in(name: str, role: str) -> dict[str, str]:
    w.api("users", {"name": name, "role": role, "password": PASSWORD})
    response, body = ask("login", {"user": name, "password": PASSWORD}, {})
    return {"Cookie": response.headers["Set-Cookie"].split(";")[0], "X-Treaty-CSRF": body["csrf"]}


def listed(*options: str) -> set[str]:
    return set(w.good("tx", "list", "-q", "--all", *options).split())


def found(text: str) -> list[tuple[str, str]]:
    return [(tx["xid"], tx["matched"]) for tx in w.api("search?q=" + text)["transactions"]]


def await_archive(*xids: str) -> None:
    until("they are archived", lambda: set(xids) <= listed("--completed"))


def empty_and_repeated_filters_are_refused(ann: dict[str, str]) -> None:
    xid = w.begin("import")
    action = ["tx", "rollback", "--all-matching", "-r", "test", "--yes"]
    for name in "business_key", "name", "application", "resource", "text", "error":
        flag = "--" + name.replace("_", "-")
        for options in [flag, ""], [flag + "= "], [flag, "other", flag, "import"]:
            done = w.treaty(*action, *options)
            check("a usage error", done.returncode == 2 and flag in done.stderr, done)
        for path in "jobs", "jobs?dry_run=1", "batch":
            response, body = ask(
                path, {"action": "rollback", "reason": "test", "filter": {"kind": "plain", name: ""}}, ann
            )
            check(path, response.status == 400 and name in body["detail"], body)
    same("an empty branch", w.treaty("tx", "pause", xid, "--branch=", "-r", "x").returncode, 2)
    same("two in a query", ask("transactions?name=a&name=b", None, ann)[0].status, 400)
    same("untouched", w.status(xid), "Begin")
    same("a list takes both", listed("--text=", "--name=import", "--name=import"), {xid})
    w.good("token", "create", "both", "--scope", "read", "--scope", "service")
    same("a list adds up", sorted(w.api("tokens")["tokens"][0]["scopes"]), ["read", "service"])
    w.good("token", "create", "shop", "--scope", "service", "--out", path := w.folder + "/shop.token")
    same("a service's token", "pass --token-file" in w.treaty("tx", "list", TREATY_TOKEN_FILE=path).stderr, True)
    done = subprocess.run(
        [
            w.treatyd,
            "--check-config",
            "--data-dir",
            w.folder + "/other",
            "--agents-listen=tcp://127.0.0.1:1",
            "--agents-listen=tcp://127.0.0.1:0",
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    check("a warning", "only the last --agents-listen" in done.stderr, done)


def no_condition_is_dropped(ann: dict[str, str]) -> None:
    xid = w.hang("spared", "/refuses")
    for path in "jobs", "jobs?dry_run=1", "batch":
        response, body = ask(
            path, {"action": "delete", "reason": "test", "filter": {"name": "spared", "hung": False}}, ann
        )
        same(path, (response.status, body.get("parameter")), (400, "filter.hung"))
    for ages in "min_age=1h&age_ms_min=0", "age_ms_min=3600000&min_age=1ms":
        same(ages, w.api("transactions?" + ages)["transactions"], [])
    same("untouched", listed("--hung"), {xid})
    same(
        "no match is paused",
        w.api(
            "batch",
            {"action": "delete", "reason": "test", "filter": {"name": "spared", "stopped": False, "hung": None}},
        )["done"],
        1,
    )


def a_key_with_several_spellings_is_refused(ann: dict[str, str]) -> None:
    for n, keys in enumerate(itertools.product(("aB3x", "Ab3X", "aB3x "), ("aB3x", "Ab3X"))):
        name = f"spelling-{n}"
        xids = [w.api("transactions", {"name": name, "business_key": key})["xid"] for key in keys]
        job = {"reason": "test", "limit": 1, "filter": {"name": name, "business_key": keys[0]}}
        for action in "retry", "stop", "resume", "commit", "rollback", "give-up", "delete":
            response, body = ask("jobs?dry_run=1", job | {"action": action}, ann)
            same(
                f"{action} {keys}",
                (response.status, body.get("parameter")),
                (202, None) if action == "retry" or keys[0] == keys[1] else (400, "filter.business_key"),
            )
        command = ["tx", "rollback", "--all-matching", "-r", "test", "--yes", "--name", name, "--business-key"]
        if keys[0] != keys[1]:
            done = w.treaty(*command, keys[0])
            check("refused", done.returncode == 2 and "act by xid" in done.stderr, done)
            w.api("batch", job | {"action": "rollback"})
            same("a batch compares bytes", [w.status(xid) for xid in xids], ["Rollbacked", "Begin"])
        w.good(*command, " AB3X ")
        same("one spelling matches in any case", {w.status(xid) for xid in xids}, {"Rollbacked"})


def a_bulk_action_reaches_one_spelling(ann: dict[str, str], seed: int) -> None:
    dice = random.Random(seed)
    blank = dice.choice(" \u00a0\u200b\u3000\ufeff")
    stem = dice.choice(("aB3x", "a_%b", "a b", "\u00e4b"))

    def spell() -> str:
        word = dice.choice((stem, stem, stem.upper(), stem.title(), stem + "2"))
        return dice.choice((word, word, word, blank + word, word + blank))

    name, keys = f"spelled-{seed}", [spell() for _ in range(dice.randint(1, 4))]
    typed = dice.choice([*keys, spell()])
    begun = {w.api("transactions", {"name": name, "business_key": key})["xid"]: key for key in keys}
    request = {
        "action": dice.choice(("commit", "rollback")),
        "reason": "test",
        "limit": dice.choice((1, 9)),
        "filter": {"name": name, "business_key": typed},
    }
    path = dice.choice(("jobs", "jobs", "jobs", "batch"))
    response, body = ask(path, request, ann)
    if response.status == 202:
        until("the job ends", lambda: w.api("jobs/" + body["id"])["state"] == "completed")
    reached = {key for xid, key in begun.items() if w.status(xid) != "Begin"}
    alike = {key for key in keys if key.strip(blank).lower() == typed.strip(blank).lower()}
    case = seed, path, keys, request, reached, body
    if response.status >= 400:
        check("only an ambiguous key is refused", len(alike) > 1 and not reached, case)
    elif typed in keys:
        check("no other order is decided", reached <= {typed}, case)
        check("the named order is decided", reached or typed != typed.strip(blank), case)
    else:
        check("at most one order is decided", len(reached) <= 1 and reached <= alike, case)


def decisions_of_people_are_audited(ann: dict[str, str]) -> None:
    def message(submit: bool) -> str:
        return str(
            w.api(
                "messages",
                {
                    "name": "mail",
                    "submit": submit,
                    "check": w.url + "/check",
                    "deliveries": [{"to": w.url + "/mail", "deliver_after_ms": 600000}],
                },
            )["xid"]
        )

    for xid, path, action in [
        (w.begin("pay"), "transactions/%s/commit", "commit"),
        (w.begin("pay"), "transactions/%s/rollback", "rollback"),
        (message(False), "messages/%s/submit", "commit"),
        (message(False), "messages/%s/abort", "rollback"),
        (message(True), "messages/%s/cancel", "cancel"),
    ]:
        same(path, ask(path % xid, {}, ann)[0].status, 200)
        entries = ask("audit?xid=" + xid, None, ann)[1]["audit"]
        same(path, [(e["actor"], e["action"], e["reason"]) for e in entries], [("user ann", action, None)])
        check("the history names her", "(user ann)" in w.good("tx", "show", xid), path)
    waited = ask("transactions/%s/commit" % w.begin("pay"), {"wait_ms": 30000}, ann)[1]
    same("her commit still waits", waited["status"], "Committed")
    xid = w.begin("pay")
    w.decide(xid, "commit")
    same("a service is not audited", w.api("audit?xid=" + xid)["audit"], [])
    for scope, actors in ("operate", ["token operate"]), ("admin", ["token admin"]), ("backoffice", []):
        token = w.api("tokens", {"label": scope, "scopes": [scope]})["token"]
        for action in "commit", "rollback":
            xid = w.begin("pay")
            same(scope, ask(f"transactions/{xid}/{action}", {}, {"Authorization": "Bearer " + token})[0].status, 200)
            same(scope, [e["actor"] for e in w.api("audit?xid=" + xid)["audit"]], actors)

    w.good("tx", "retry", "--all-matching", "--name=mail", "-r", "a job", "--yes")
    for path in "audit", "export/audit?format=json":
        same(path, {e["action"] for e in ask(path, None, ann)[1]["audit"]}, {"commit", "rollback", "cancel", "retry"})
    same("no accounts", ask("audit?action=user_add", None, ann)[1]["audit"], [])
    same("a viewer", ask("audit", None, log_in("vic", "viewer"))[0].status, 403)
    same("the target", w.api("audit?action=user_add")["audit"][0]["target"], "vic")
    same(
        "a pipe keeps its columns",
        w.good("audit", "--action=user_add").splitlines()[1].split(None, 4)[1:],
        ["local", "user_add", "ok", "role: viewer, disabled: no, must_change: no (vic)"],
    )


def a_future_time_of_day_is_the_last_one() -> None:
    now = datetime.datetime.now(datetime.timezone.utc)
    zone = f"XXX{now.hour - 8:+d}"  # it is 08:xx there
    today, yesterday = now.date(), now.date() - datetime.timedelta(days=1)
    check("last night", "login" in w.treaty("audit", "--since=22:00", TZ=zone).stdout)
    for command in (
        ["audit"],
        ["tx", "list"],
        ["export", "audit"],
        ["export", "audit", "--json"],
        ["tx", "retry", "--all-matching", "--dry-run"],
    ):
        for since, end, day in (
            ("22:00", "23:00", yesterday),
            ("22:00", "06:00", today),
            ("yesterday 22:00", "06:00", today),
        ):
            done = w.treaty(*command, "--since", since, "--until", end, TZ=zone)
            said = done.stdout + done.stderr
            check("the range", f"since {yesterday} 22:00" in said and f"until {day} {end}" in said, done)


def forced_ends_are_marked() -> None:
    for action, mark in ("force-complete", "(force-completed)"), ("delete", "(deleted)"):
        xid = w.hang("never-" + action, "/refuses")
        same("the alias", listed("--needs-attention"), {xid})
        results = w.good("tx", action, "--all-matching", "--hung", "-r", "test", "--yes")
        await_archive(xid)
        check("audited", "test" in w.good("audit", "--action", action))
        for text in (
            results,
            w.good("find", "never-" + action),
            w.treaty("tx", "watch", xid).stdout,
            w.good("tx", "list", "--completed", "--name", "never-" + action),
        ):
            check("marked", mark in text, text)
        row = w.good("find", "never-" + action).splitlines()[1].split()
        same("a pipe keeps its columns", row[3:], ["never-" + action, "text", mark])
        history = w.good("tx", "show", xid).split("\nhistory\n")[1]
        check("plain words", "commit failed" in history and "PhaseTwo" not in history, history)


def failing_saga(key: str) -> str:
    """A saga whose two steps fail until they are skipped."""
    w.answers.update({"/first": 503, "/second": 503})
    xid = w.api(
        "sagas",
        {
            "business_key": key,
            "definition": {
                "name": "stuck",
                "recovery": "forward",
                "retry": {"attempts": 0, "interval_ms": 100},
                "steps": [
                    {"name": step, "action": f"{w.url}/{step}", "compensation": w.url + "/ok"}
                    for step in ("first", "second")
                ],
            },
        },
    )["xid"]
    await_error(xid, "/first")
    return str(xid)


def act(*command: str) -> None:
    """A step cannot be skipped while its retry is in flight."""

    def is_done() -> bool:
        done = w.treaty(*command, "-r", "test", "--yes")
        check(" ".join(command), done.returncode == 0 or "no matching task is failing" in done.stderr, done.stderr)
        return bool(done.returncode == 0)

    until(" ".join(command), is_done)


def await_error(xid: str, text: str) -> None:
    until("it fails", lambda: xid in listed("--error", text))


def a_stale_skip_takes_no_other_step(ann: dict[str, str], backward: bool, recovers: bool) -> None:
    """The operator sees one failing step. A parallel one fails before she confirms."""
    w.answers.update({"/seen": 503, "/unseen": 425, "/refuses-last": 409})
    steps: list[dict[str, Any]] = [
        {"name": name, "after": [], "action": w.url + "/ok", "compensation": w.url + "/ok"}
        | {"compensation" if backward else "action": f"{w.url}/{name}"}
        for name in ("seen", "unseen")
    ]
    xid = w.api(
        "sagas",
        {
            "definition": {
                "name": "parallel",
                "retry": {"attempts": 0, "interval_ms": 100},
                "steps": [*steps, {"name": "last", "after": ["seen", "unseen"], "action": w.url + "/refuses-last"}],
            }
        },
    )["xid"]

    def task(name: str) -> dict[str, Any]:
        path = w.api("sagas/" + xid)["run"]["path"]
        return next((t for t in path if t["state"] == name and ("of" in t) == backward), {})

    until("one fails", lambda: "503" in task("seen").get("message", "") and task("unseen"))
    revision, attempts = w.api("sagas/" + xid)["revision"], task("seen")["attempts"]
    until("it is retried", lambda: task("seen")["attempts"] > attempts)
    same("a retry keeps the revision", w.api("sagas/" + xid)["revision"], revision)
    w.answers.update({"/seen": 200 if recovers else 503, "/unseen": 503})
    until(
        "the other fails",
        lambda: "503" in task("unseen").get("message", "") and (task("seen")["is"] == "done") == recovers,
    )
    same("stale", ask(f"sagas/{xid}/skip", {"reason": "test", "revision": revision}, ann)[1].get("code"), "changed")
    w.good("tx", "pause", xid, "-r", "test", "--yes", "--revision", w.api("sagas/" + xid)["revision"])


def dead_message(key: str) -> tuple[str, list[str]]:
    """The xid of a message, and the ids of its two dead letters."""
    w.answers["/dead"] = 409
    xid = w.api(
        "messages", {"name": "mail", "business_key": key, "submit": True, "deliveries": [{"to": w.url + "/dead"}] * 2}
    )["xid"]

    def letters() -> list[str]:
        return [d["branch"] for d in w.api("dead-letters")["dead_letters"] if d["xid"] == xid]

    until("both are dead", lambda: len(letters()) == 2)
    return xid, letters()


def skipped_steps_and_abandoned_deliveries_are_marked() -> None:
    def expect(kind: str, mark: str, *state: str) -> None:
        only = ["--business-key", "forced-" + kind, *state]
        for command in ["find", "forced-" + kind], ["tx", "list", *only], [kind, "list", *only]:
            row = w.good(*command).splitlines()[1]
            check(mark, row.endswith(mark), command, row)

    saga, (message, letters) = failing_saga("forced-saga"), dead_message("forced-message")
    check("not marked yet", "(" not in w.good("find", "forced-"))
    act("saga", "skip", saga)
    w.good("message", "give-up", message, letters[0], "-r", "test", "--yes")
    for restart in False, True:
        if restart:
            w.stop()
            w.start(*FLAGS)
        expect("saga", "(step skipped)")
        expect("message", "(partly force-completed)")
    await_error(saga, "/second")
    act("saga", "skip", saga)
    w.answers["/dead"] = 200
    w.good("message", "replay", message, letters[1], "-r", "test", "--yes")
    await_archive(saga, message)
    expect("saga", "(step skipped)", "--completed")
    expect("message", "(force-completed)", "--completed")
    rows = w.api("export/transactions?format=json&state=finished&text=forced-")["transactions"]
    same(
        "the export",
        {r["kind"]: (r["ended"], r.get("skipped_count")) for r in rows},
        {"saga": ("confirmed", 2), "message": ("given_up", None)},
    )


def the_local_token_decides_nothing_unaudited() -> None:
    def actors(xid: str) -> list[str]:
        """A skip that act() had to repeat has a further entry, for its refusal."""
        return [e["actor"] for e in w.api("audit?xid=" + xid)["audit"] if e["done"]]

    hung, saga, (message, letters) = w.hang("local", "/refuses"), failing_saga("local"), dead_message("local")
    for command in (
        ["tx", "commit", w.begin("local")],
        ["tx", "rollback", w.begin("local")],
        ["tx", "pause", hung],
        ["tx", "force-complete", hung],
        ["tx", "delete", w.hang("local", "/refuses")],
        ["saga", "skip", saga],
        ["saga", "compensate", saga],
        *(["message", "give-up", message, d] for d in letters),
    ):
        before = actors(command[2])
        for no_reason in [], ["--reason="]:
            done = w.treaty(*command, *no_reason, "--yes")
            check("a reason is required", done.returncode == 2 and "--reason" in done.stderr, done)
        act(*command)
        same(str(command), actors(command[2]), [*before, "local"])
    xid = w.api(
        "messages",
        {"name": "mail", "submit": True, "deliveries": [{"to": w.url + "/mail", "deliver_after_ms": 600000}]},
    )["xid"]
    w.good("message", "cancel", xid)
    same("a cancellation needs no reason", actors(xid), ["local"])


def first_row_at_a_terminal(*command: str) -> list[str]:
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (40, 200))
    subprocess.run([w.program, "--no-color", *command], stdout=theirs, env=w.environment(), check=True)
    with open(ours, encoding="utf-8") as screen:
        screen.readline()
        row = screen.readline().split()
    os.close(theirs)
    return row


def job_results_lead_with_the_key() -> None:
    xids = [w.api("transactions", {"name": "sweep", "business_key": key})["xid"] for key in ("cart-1", None, "cart-3")]
    w.good("tx", "rollback", "--all-matching", "--name=sweep", "-r", "sweep", "--yes")
    w.stop()
    w.start(*FLAGS)
    [job] = [j["id"] for j in w.api("jobs")["jobs"] if j["reason"] == "sweep"]
    same("stored", [r.get("business_key") for r in w.api(f"jobs/{job}/results")["results"]], ["cart-1", None, "cart-3"])
    same("at a terminal", first_row_at_a_terminal("job", "results", job)[:2], ["cart-1", f"({xids[0]})"])
    same("in a pipe", w.good("job", "results", job).splitlines()[1].split()[:2], [xids[0], "done"])


def a_terminal_leads_with_the_key() -> None:
    xid = w.api("transactions", {"name": "checkout", "business_key": "order-x"})["xid"]
    same("at a terminal", first_row_at_a_terminal("find", "order-x")[:3], ["order-x", "checkout", xid])
    same("in a pipe", w.good("find", "order-x").splitlines()[1].split()[0], xid)


def examples_are_valid_commands() -> None:
    for command in (
        "find",
        "audit",
        "tx list",
        "tx show",
        "tx retry",
        "tx pause",
        "tx rollback",
        "tx force-complete",
        "tx resolve",
        "saga resume",
        "saga reject",
        "lock list",
    ):
        example = w.good(*command.split(), "--help").split("Example:\n")[1]
        w.good(*shlex.split(example)[1:], "--help")


def filters_find_active_and_completed_ones() -> None:
    w.answers.update({"/unbook": 503, "/card": 409, "/flaky/confirm": 502})
    sagas = {
        w.api(
            "sagas",
            {
                "definition": {
                    "name": "trip",
                    "steps": [
                        {"name": "hotel", "action": HOTEL + "/book", "compensation": HOTEL + "/unbook"},
                        {"name": "card", "action": w.url + "/card", "compensation": w.url + "/ok"},
                    ],
                }
            },
        )["xid"]
        for _ in range(3)
    }
    until(
        "the incident", lambda: any((i["count"], i["resource"]) == (3, HOTEL) for i in w.api("incidents")["incidents"])
    )
    same("its sagas", listed("--resource", HOTEL), sagas)
    same("they wait for no other", listed("--resource", w.url, "--kind=saga"), set())

    flaky = w.begin("flaky", "/flaky")
    for i in range(60):
        w.decide(w.begin("between"), "rollback" if i % 3 else "commit")
    w.api(f"transactions/{flaky}/branches", {"mode": "TCC", "confirm": w.url + "/ok", "cancel": w.url + "/ok"})
    branches = [b["id"] for b in w.api("transactions/" + flaky)["branches"]]
    w.decide(flaky, "commit")
    until("its error", lambda: listed("--error", "FLAKY/confirm") == {flaky})
    same("an active branch", found(branches[0]), [(flaky, "branch")])
    refused = w.begin("refused")
    w.api(f"transactions/{refused}/rollback", {"why": 'Out of "stock" at mysql://u:hunter2@db/x'})
    w.answers.clear()
    await_archive(flaky, refused, *sagas)
    until("all are archived", lambda: len(listed("--completed", "--name=between")) == 60)

    for restart in False, True:  # from the pending batches, then from the index
        if restart:
            w.stop()
            w.start(*FLAGS)
        same("by resource", listed("--completed", "--resource", HOTEL), sagas)
        same("a saga's error", listed("--completed", "--error", "/unbook"), sagas)
        same("why it compensated", listed("--completed", "--error", "/card"), sagas)
        same("by reason", listed("--completed", "--error", 'out of "Stock"'), {refused})
        same("a password", found("hunter2"), [])
        same("by error", found("flaky/confirm"), [(flaky, "error")])
        same("only once", found("flaky"), [(flaky, "text")])
        for branch in branches:
            same("by branch", found(branch), [(flaky, "branch")])
        same(
            "the count",
            w.good("tx", "list", "--completed", "--name=between", "--status=rolled-back", "--count"),
            "40\n",
        )
    w.begin("between")
    same("with active ones", w.api("transactions?state=all&name=between&total=1&limit=1")["total"], 61)


def audited(**query: str) -> list[dict[str, Any]]:
    """Oldest first."""
    return list(w.api("audit?limit=1000" + "".join(f"&{k}={quote(v)}" for k, v in query.items()))["audit"][::-1])


def changes_of(target: str) -> list[tuple[Any, ...]]:
    return [
        (e["action"], e["reason"], e["change"].get("before"), e["change"].get("after"))
        for e in audited()
        if e["target"] == target
    ]


def changes_of_access_are_audited_without_secrets() -> None:
    secrets = [json.loads(w.good("user", "add", "cy", "-r", "hired", "--json"))["one_time_password"]]
    w.good("user", "set", "cy", "--disable")
    w.good("user", "set", "cy", "--role=admin", "-r", "promoted")
    secrets.append(json.loads(w.good("user", "set", "cy", "--reset-password", "--json"))["one_time_password"])
    w.good("user", "remove", "cy", "-r", "left & gone")
    new = {"role": "viewer", "disabled": False, "must_change": True}
    off = new | {"disabled": True}
    admin = off | {"role": "admin"}
    same(
        "a user",
        changes_of("cy"),
        [
            ("user_add", "hired", None, new),
            ("user_set", None, new, off),
            ("user_set", "promoted", off, admin),
            ("user_set", None, admin, admin),
            ("user_remove", "left & gone", admin, None),
        ],
    )
    table = w.good("audit", "--action=user_set")
    for text in "disabled: no -> yes", "role: viewer -> admin", "password_reset: yes":
        same(text, table.count(text), 1)

    token = json.loads(
        w.good("token", "create", "brief", "--scope=read,service", "--expires=1ms", "-r", "ci", "--json")
    )
    until("it is shown as expired", lambda: "expired" in w.good("token", "list"))
    same("it is refused", ask("stats", None, {"Authorization": "Bearer " + token["token"]})[0].status, 401)
    same("which is audited", audited(action="denied", actor="nobody")[-1]["target"], "GET /api/v1/stats")
    w.good("token", "revoke", token["id"], "-r", "over")
    access = {"id": token["id"], "scopes": ["read", "service"], "expires_at": token["expires_at"]}
    same("a token", changes_of("brief"), [("token_create", "ci", None, access), ("token_revoke", "over", access, None)])

    for version in "1", "2":
        w.api("machines", {"name": "ship", "version": version, "steps": [{"name": "a", "action": w.url + "/ok"}]})
    w.good("machine", "drop", "ship", "--version=1")
    one, two = {"version": "1"}, {"version": "2"}
    same(
        "a machine",
        changes_of("ship"),
        [("machine_put", None, None, one), ("machine_put", None, one, two), ("machine_drop", None, one, None)],
    )

    for path, header in ("/a?key=s3cret-0", "s3cret-1"), ("/b", "s3cret-2"):
        w.api("topics/news/subscribers", {"subscriber": "mail", "to": w.url + path, "headers": {"X-Key": header}})
    w.good("topic", "unsubscribe", "news", "mail")
    a, b = {"to": w.url + "/a"}, {"to": w.url + "/b"}
    same(
        "a subscriber",
        [change[2:] for change in changes_of("news")],
        [(None, a), (a, b | {"settings_changed": True}), (b, None)],
    )
    log = json.dumps(audited())
    same("secrets", [s for s in (*secrets, token["token"], "s3cret", "argon2", PASSWORD) if s in log], [])


def denied_requests_are_entered_or_counted() -> None:
    viewer, xid = log_in("val", "viewer"), w.begin("guarded")
    for _ in range(25):
        same("status", ask(f"transactions/{xid}/rollback", {"reason": PASSWORD}, viewer)[0].status, 403)
    w.stop()  # in the middle of the period
    w.start(*FLAGS)
    *entries, rest = audited(action="denied", actor="val")
    same(
        "the entries",
        [(e["xid"], e["change"]["request"], e["outcome"], e["reason"]) for e in entries],
        [(xid, f"POST /api/v1/transactions/{xid}/rollback", "denied", None)] * 10,
    )
    same("the rest", rest["change"]["omitted"], 15)
    w.decide(xid, "rollback")


def a_new_role_reaches_an_open_stream() -> None:
    link = http.client.HTTPConnection("127.0.0.1", w.http, timeout=60)
    link.request("GET", "/api/v1/events", headers=log_in("dee", "viewer"))
    stream = link.getresponse()
    w.good("user", "set", "dee", "--role=operator")
    check("the event", b"event: me\n" in iter(stream.readline, b""))
    same("its data", stream.readline(), b'data: {"role":"operator"}\n')
    link.close()


def a_replay_is_found_by_what_lists_show() -> None:
    xid, letters = dead_message('Parcel "B" 77123')
    w.api(f"dead-letters/{xid}/{letters[0]}/replay", {"reason": "fixed"})
    digits = xid.split(":")[-1][-8:]
    replay = ("replay", xid, 'Parcel "B" 77123')

    def entries(**query: str) -> list[tuple[str, str | None, str | None]]:
        return [(e["action"], e["xid"], e["business_key"]) for e in audited(**query)]

    for typed in xid, ' parcel "b" 77123', "77123":
        same(typed, entries(xid=typed), [replay])
    # Each start of treatyd begins on a round million, so the digits can also end an earlier start's xid.
    earlier = [e for e in entries() if e[1] and e[1] != xid and e[1].endswith(digits)]
    for typed in f" {digits} ", "…" + digits:
        same(typed, entries(xid=typed), [*earlier, replay])
    same("a part of a word", audited(xid="arcel"), [])
    same("by action", audited(action="Replay")[-1]["xid"], xid)
    w.good("tx", "delete", xid, "-r", "test", "--yes")


def connect_agent(application: str, instance: str, resource: str, database: str) -> socket.socket:
    """An agent that only says hello, as docs/reference/protocol.md describes."""
    hello = struct.pack(">IBBQ", 0x80000001, 1, 1, 1)
    for tag, text in (5, application), (6, instance), (1, resource), (63, database + "\t"):
        hello += struct.pack(">BI", tag, len(text)) + text.encode()
    link = socket.create_connection(("127.0.0.1", w.agents))
    link.sendall(b"\0SP\0\0\x30\0\0" + struct.pack(">Q", len(hello)) + hello)
    until("it is listed", lambda: any(a["instance"] == instance for a in w.api("agents")["agents"]))
    return link


def an_agent_that_has_gone_stays_listed() -> None:
    def unserved() -> list[dict[str, Any]]:
        return [u for u in w.api("agents")["unserved"] if u["resource"] == "db-stock"]

    def gone() -> list[dict[str, Any]]:
        return [a for a in w.api("agents")["gone"] if a["application"] == "stock"]

    second, first = (connect_agent("stock", name, "db-stock", "pg1:5432/Stock") for name in ("s2", "s1"))
    same("the order", [a["instance"] for a in w.api("agents")["agents"] if a["application"] == "stock"], ["s1", "s2"])
    first.close()
    until("one has gone", gone)
    same("the other serves", unserved(), [])
    before = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=1)
    second.close()
    (row,) = until("nobody serves", unserved)
    same("the database", (row["database"], row["application"], row["waiting"]), ("pg1:5432/Stock", "stock", 0))
    check("the time", before < datetime.datetime.fromisoformat(row["since"]) < datetime.datetime.now(datetime.UTC))
    same("both", [(a["instance"], a["resources"]) for a in gone()], [("s2", ["db-stock"]), ("s1", ["db-stock"])])
    for command in ("status",), ("agent", "list"):
        lines = w.good(*command).splitlines()
        check(command[0], any("pg1:5432/Stock" in x and " stock " in x and row["since"] in x for x in lines), *lines)
    shown = w.treaty("agent", "show", " PG1:5432/stock ")
    check("show", shown.returncode == 3 and row["since"] in shown.stdout, shown)
    with connect_agent("stock", "s2", "db-stock", "pg1:5432/Stock"):
        same("it is back", (unserved(), [a["instance"] for a in gone()]), ([], ["s1"]))


def a_list_may_have_blanks_and_no_filter_is_dropped() -> None:
    w.good("key", "create", "kiosk", "--resources", " db-a , db b,", "--yes")
    [key] = w.api("applications/kiosk/keys")["keys"]
    same("the resources", key["resources"], ["db-a", "db b"])
    check("blanks alone do not allow all", w.treaty("key", "create", "kiosk", "--resources", " ").returncode != 0)
    w.good("key", "revoke", "kiosk", key["key_id"], "--allow-unsigned")
    w.good("token", "create", "kiosk", "--scope", "service, metrics")
    [scopes] = [token["scopes"] for token in w.api("tokens")["tokens"] if token["label"] == "kiosk"]
    same("the scopes", scopes, ["service", "metrics"])
    refused = w.treaty("tx", "list", "--finished", "--hung")
    check("completed ones cannot hang", refused.returncode != 0 and "hung" in refused.stderr, refused)


def an_only_key_can_be_taken_back() -> None:
    def state() -> tuple[bool, int]:
        keys = w.api("applications/till/keys")
        return keys["unsigned_allowed"], keys["unsigned_agents"]

    with connect_agent("till", "t1", "db-till", "pg1/till"):
        same("before", state(), (True, 1))
        made = w.treaty("key", "create", "till", "--resources=db-*", "--yes")
        same("connected agents stay", state(), (False, 1))
    way_back = shlex.split(made.stderr.split("To undo that: treaty ")[1])
    check("the way back", "any agent can now connect" in w.good(*way_back, "-r", "too early"))
    connect_agent("till", "t2", "db-till", "pg1/till").close()
    access = {"resources": ["db-*"], "own_transactions": False, "expires_at": None}
    same("audit", changes_of("till"), [("key_create", None, None, access), ("key_revoke", "too early", access, None)])
    secret = made.stdout.split("secret = ")[1].strip()
    check("the secret", secret not in json.dumps(audited()))


def only_a_participant_that_works_is_healthy() -> None:
    def health() -> str | None:
        return next((a["health"] for a in w.api("agents")["agents"] if a["resources"] == [HOTEL]), None)

    xid = w.api("transactions", {"name": "idle"})["xid"]
    w.api(f"transactions/{xid}/branches", {"mode": "TCC", "confirm": HOTEL + "/ok", "cancel": HOTEL + "/ok"})
    same("never called", health(), "unknown")

    def run(*actions: str) -> str:
        steps = [{"name": a, "action": f"{HOTEL}/{a}", "compensation": HOTEL + "/refund"} for a in actions]
        definition = {"name": "stay", "retry": {"attempts": 0, "interval_ms": 100}, "steps": steps}
        return str(w.api("sagas", {"definition": definition})["xid"])

    w.answers.update({"/decline": 409, "/refund": 409})
    await_archive(run("decline"))
    same("a declined action is an answer", health(), "healthy")
    stuck = run("ok", "decline")
    until("it refuses the compensation", lambda: health() == "failing")
    for _ in range(5):
        await_archive(run("ok"))
        same("although its actions succeed", health(), "failing")
    check("status", "failing or unresponsive" in w.good("status"))
    until("it needs attention", lambda: stuck in listed("--attention"))
    check("only that", xid not in listed("--attention") and stuck not in listed("--hung"))
    del w.answers["/refund"]
    await_archive(stuck)
    same("it has recovered", health(), "healthy")
    w.decide(xid, "rollback")
    await_archive(xid)


def what_is_shown_can_be_pasted() -> None:
    def captured(database: str) -> str:
        xid = w.api("transactions", {"name": "pasted"})["xid"]
        capture = {"installation": "ab", "instance": "1", "database": database}
        w.api(f"transactions/{xid}/branches", {"mode": "AT", "resource": "db-shop", "capture": capture})
        return str(xid)

    pooled, direct = captured("bouncer:6432/shop"), captured("pg2:5432/shop")
    w.answers["/inbox"] = 503
    for name in "mail", "sms":
        w.api(f"topics/{name}-out/subscribers", {"subscriber": name, "to": w.url + "/inbox"})
    mail, sms = (
        w.api("messages", {"name": "pasted", "submit": True, "deliveries": [{"topic": topic}]})["xid"]
        for topic in ("mail-out", "sms-out")
    )

    def paste(*options: str) -> None:
        for typed, wanted in (
            (" PG2:5432/Shop ", {pooled, direct}),
            ("db-shop (pg2:5432/shop)", {pooled, direct}),
            ("bouncer:6432/shop", {pooled}),
            ("pg2:5432/sho", set()),
            ("mail-out → mail", {mail}),
        ):
            same(typed, listed("--resource", typed, *options), wanted)

    with connect_agent("shop", "p1", "db-shop", "pg2:5432/shop"):
        paste()
        same("in a search", found(quote(" pg2:5432/shop")), [(direct, "resource"), (pooled, "resource")])
        same("in bulk", selected("--resource", "PG2:5432/shop "), {pooled, direct})
        for xid in pooled, direct:
            w.decide(xid, "rollback")
            for action in "pause", "force-complete":
                w.good("tx", action, xid, "-r", "test", "--yes")
    del w.answers["/inbox"]
    await_archive(pooled, direct, mail, sms)
    paste("--completed")
    w.stop()
    w.start(*FLAGS)
    same("from the index", listed("--completed", "--resource", "bouncer:6432/shop"), {pooled})
    same("a delivery", listed("--completed", "--resource", "sms-out → sms"), {sms})


def selected(*options: str) -> set[str]:
    preview = json.loads(w.good("tx", "rollback", "--all-matching", "--dry-run", "--json", *options))
    return {result["xid"] for result in preview["results"]}


def a_preview_selects_the_rows_of_its_list() -> None:
    xids = [w.api("transactions", {"name": "billing run", "application": a})["xid"] for a in "abbbcc"]
    text = w.good("tx", "rollback", "--all-matching", "--text=billing", "--dry-run")
    check("each application", "by application: b 3, c 2, a 1\n" in text, text)
    number = xids[0].split(":")[-1]
    for typed in number[-4:], f" …{number[-8:]} ", number, xids[0]:
        rows = listed("--text", typed)
        check(typed, xids[0] in rows)
        same(typed, selected("--text", typed), rows)

    # Unattended, four digits may have meant an order.
    refused = w.treaty("tx", "rollback", "--all-matching", "--text", number[-4:], "-r", "test", "--yes")
    check("a script", refused.returncode == 2 and "nothing was done" in refused.stderr, refused)
    job = {"action": "rollback", "filter": {"text": number[-4:]}, "reason": "test"}
    same("a job without a preview", ask("jobs", job, ann)[0].status, 400)
    same("it is untouched", w.status(xids[0]), "Begin")
    w.good("tx", "rollback", "--all-matching", "--text", number[-8:], "-r", "wrong account", "--yes")
    same("the others", listed("--text=billing"), set(xids[1:]))

    late = w.api("transactions", {"name": "billing run", "timeout_ms": 1})["xid"]
    for xid in xids[1:]:
        w.decide(xid, "commit")
    await_archive(late, *xids)
    same("rolled back", listed("--completed", "--text=billing", "--status=Rolled back"), {xids[0], late})
    same("one status", listed("--completed", "--text=billing", "--status=Rollbacked"), {xids[0]})
    # Each start of treatyd begins on a round million, so eight digits can also fit an earlier one's xid.
    (row,) = csv.DictReader(w.good("export", "transactions", "--text", "…" + number[-13:]).splitlines())
    check("the CSV", "wrong account" in row["rollback_reason"], row)


w.start(*FLAGS)
ann, bea = log_in("ann", "operator"), log_in("bea", "operator")
CASES = (
    partial(empty_and_repeated_filters_are_refused, ann),
    partial(decisions_of_people_are_audited, ann),
    a_future_time_of_day_is_the_last_one,
    partial(no_condition_is_dropped, ann),
    forced_ends_are_marked,
    a_terminal_leads_with_the_key,
    examples_are_valid_commands,
    filters_find_active_and_completed_ones,
    skipped_steps_and_abandoned_deliveries_are_marked,
    the_local_token_decides_nothing_unaudited,
    job_results_lead_with_the_key,
    partial(a_key_with_several_spellings_is_refused, bea),
    *(partial(a_bulk_action_reaches_one_spelling, bea, seed) for seed in range(60)),
    partial(a_stale_skip_takes_no_other_step, bea, backward=False, recovers=False),
    partial(a_stale_skip_takes_no_other_step, bea, backward=True, recovers=True),
    changes_of_access_are_audited_without_secrets,
    denied_requests_are_entered_or_counted,
    a_new_role_reaches_an_open_stream,
    a_replay_is_found_by_what_lists_show,
    an_agent_that_has_gone_stays_listed,
    an_only_key_can_be_taken_back,
    a_list_may_have_blanks_and_no_filter_is_dropped,
    only_a_participant_that_works_is_healthy,
    what_is_shown_can_be_pasted,
    a_preview_selects_the_rows_of_its_list,
)
for case in select_cases(CASES, sys.argv[3:]):
    case()
w.stop()
shutil.rmtree(w.folder)
