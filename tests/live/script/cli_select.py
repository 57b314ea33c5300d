#!/usr/bin/env python3
"""Actions reach what was named, and lists and the audit log show what happened.

usage: cli_select.py TREATYD TREATY [CASE…]

With TREATY_STORE (see on_store.py) it runs on a remote store.
"""

import datetime
import http.client
import itertools
import json
import os
import pty
import random
import shlex
import shutil
import subprocess
import sys
import termios
from functools import partial
from typing import Any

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
    for scope, actors in ("operate", ["token operate"]), ("admin", ["token admin"]), ("service", []):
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
        w.good("audit", "--action=user_add").splitlines()[1].split()[1:],
        ["local", "user_add", "ok", "(vic)"],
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
)
for case in select_cases(CASES, sys.argv[3:]):
    case()
w.stop()
shutil.rmtree(w.folder)
