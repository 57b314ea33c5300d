#!/usr/bin/env python3
"""The coordinator's side of sagas as code: restarts, limits and unusable plans.

usage: saga_code.py BUILD_DIR [CASE…]

The service follows a list of plans in the run's input. The oracle is its log of calls.
"""

import json
import sys
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[2] / "clients"))
from cases import same  # noqa: E402
from fixture import select_cases  # noqa: E402
from world import Coordinator, Peer, fetch, until  # noqa: E402

Json = dict[str, Any]
DONE = {"kind": "done", "result": 7}
FAIL = {"kind": "fail", "name": "NoLuck"}
calls: dict[str, list[Json]] = {}
down = {"down"}
running: dict[str, str] = {}  # the message of the 425 that a service answers, by the run's input "busy"
BARRIER_HELD = "an earlier call for this branch is still running"


def serve(request: Any) -> tuple[int, Json, bytes]:
    body = json.loads(request.body)
    calls.setdefault(request.headers["TX_XID"], []).append(
        body | {"undo": "op=compensate" in request.path, "at": time.time()}
    )
    is_graph = "journal" not in body
    message = running.get((body if is_graph else body["input"]).get("busy"))
    if message and (is_graph or body.get("step", {}).get("name") == "charge"):
        return 425, {}, json.dumps({"error": "InProgress", "message": message}).encode()
    if "op=compensate" in request.path:
        return 200, {}, b"{}"
    name = body.get("step", {}).get("name", "")
    answer = body["journal"][-1].get("result") if body["journal"] and not name else None
    if answer in ("unreadable", "outage"):
        return 500, {}, json.dumps({"error": "BadAnswer" if answer == "unreadable" else "Internal"}).encode()
    if name == "wordy":
        return 409, {}, json.dumps({"error": "Wordy", "message": "🙂é" * 5000}).encode()
    if "give_up" in body:
        return 409, {}, json.dumps({"error": "GaveUp", "message": body["give_up"]}).encode()
    if name == "broken":
        return 500, {}, b"{}"
    if name in down:
        return 503, {}, b"{}"
    plans = body["input"]["plans"]
    plan = plans[min(len(body["journal"]) + ("step" in body), len(plans) - 1)]
    return 200, {}, json.dumps({"result": name * body["input"]["times"], "next": plan}).encode()


def serve_with_receipt(request: Any) -> tuple[int, Json, bytes]:
    status, _, body = serve(request)
    return status, {"TX-Receipt": "participant"}, body


def plan(kind: str, name: str, ms: int = 600000, **options: Any) -> Json:
    return {"kind": kind, "name": name, "ms": ms, **options}


def start(*plans: Json | None, times: int = 1, name: str = "code", **more: Any) -> str:
    return tc.api(
        "sagas", {"definition": {"name": name, "code": url}, "input": {"plans": plans, "times": times}, **more}
    )["xid"]


def ended(xid: str, status: str) -> Json:
    same(tc.outcome(xid), status)
    return tc.api("sagas/" + xid)["run"]


def reaches(xid: str, state: str) -> None:
    until(state, lambda: tc.api("sagas/" + xid)["run"]["path"][-1]["is"] == state)


def post(path: str, body: Json, **headers: str) -> tuple[int, Any]:
    token = Path(tc.data, "token").read_text().strip()
    return fetch(f"{tc.url}/api/v1/{path}", body, {"Authorization": "Bearer " + token, **headers})


def status_of(path: str, body: Json) -> int:
    return post(path, body)[0]


def restart(*flags: str) -> None:
    tc.kill()
    tc.argv += flags
    tc.start().ready()


def undone(xid: str) -> list[Json]:
    return [call["step"] for call in calls[xid] if call["undo"]]


def a_journal_and_a_sleep_survive_kill_9() -> None:
    names = [f"step {n}" for n in range(30)]
    xid = start(
        *(plan("undoable", name) for name in names), plan("wait", "paid"), plan("wait", "early"), FAIL, times=50
    )
    reaches(xid, "awaiting")
    tc.api(f"sagas/{xid}/refuse", {"step": "early", "error": "No", "reason": "why"})
    sleeper = start(plan("sleep", "nap", 500), DONE)
    until("the sleep begins", lambda: "nap" in str((tc.api("sagas/" + sleeper)["run"] or {}).get("path")))
    tc.kill()
    tc.start().ready()
    tc.api(f"sagas/{xid}/complete", {"step": "paid", "result": [1]})
    same(ended(xid, "Rollbacked")["error"], "NoLuck")
    steps = [{"kind": "undoable", "name": name, "result": name * 50} for name in names]
    same(undone(xid), steps[::-1])
    same(
        max((call["journal"] for call in calls[xid]), key=len),
        [
            *steps,
            {"kind": "wait", "name": "paid", "result": [1]},
            {"kind": "wait", "name": "early", "error": "No", "message": "why"},
        ],
    )
    same(ended(sleeper, "Committed")["data"]["result"], 7)
    assert calls[sleeper][-1]["at"] - calls[sleeper][0]["at"] > 0.45


def the_code_receives_long_refusals_and_early_answers() -> None:
    xid = start(plan("pivot", "wordy"), plan("wait", "gate"), plan("wait", "instant", 0), DONE)
    for step in ("instant", "gate"):
        tc.api(f"sagas/{xid}/complete", {"step": step, "result": 2**70})
    ended(xid, "Committed")
    same([entry.get("error") or entry["result"] for entry in calls[xid][-1]["journal"]], ["Wordy", 2**70, 2**70])


def limits_end_an_endless_run() -> None:
    for times, steps in ((1, 49), (100000, 3), (300000, 1)):
        xid = start(plan("undoable", "x"), times=times)
        same((ended(xid, "Rollbacked")["error"], len(undone(xid))), ("limit", steps))


def an_unusable_plan_fails_the_run() -> None:
    for plans in (
        [None],
        [plan("undo", "x")],
        [plan("step", "")],
        [plan("step", "x" * 256)],
        [plan("sleep", "x", -1)],
        [plan("wait", "x", 10**15)],
        [plan("step", "x", timeout_ms=0.5)],
        [plan("step", "x", max_attempts=2**32)],
    ):
        xid = start(plan("undoable", "first"), *plans)
        same((ended(xid, "Rollbacked")["error"], len(undone(xid))), ("output", 1))


def a_step_without_undo_holds_off_a_rollback_only_until_the_code_goes_on() -> None:
    final, middle = (start(plan("undoable", "first"), plan("step", "down"), last) for last in (DONE, plan("wait", "w")))
    for xid in (final, middle):
        until("the step is called", lambda xid=xid: len(calls.get(xid, ())) > 2)
        same(status_of(f"transactions/{xid}/rollback", {}), 409)
    down.clear()
    ended(final, "Committed")
    reaches(middle, "awaiting")
    tc.api(f"transactions/{middle}/rollback", {})
    same([left["step"] for left in ended(middle, "Rollbacked")["uncompensated"]], ["down"])


def an_early_refusal_stops_the_point_of_no_return() -> None:
    ship = plan("pivot", "ship")
    for rest, status, shipped in (
        ([FAIL], "Rollbacked", []),
        ([plan("pivot", "courier"), FAIL], "Rollbacked", []),
        ([ship, plan("wait", "tip"), DONE], "Committed", ["ship"]),
    ):
        xid = start(plan("undoable", "first"), plan("wait", "gate"), ship, *rest)
        refusal = {"step": "tip", "error": "No", "reason": "why"}
        tc.api(f"sagas/{xid}/refuse", refusal)
        tc.api(f"sagas/{xid}/complete", {"step": "gate"})
        same(ended(xid, status).get("uncompensated") or [], [])
        same([call["step"]["name"] for call in calls[xid] if call.get("step", {}).get("kind") == "pivot"], shipped)
        journal = max((call["journal"] for call in calls[xid]), key=len)
        same([(entry["error"], entry["message"]) for entry in (journal[2], journal[-1])], [("No", "why")] * 2)
        same(status_of(f"sagas/{xid}/refuse", refusal), 200)


def a_wait_can_be_repeated_until_it_has_an_answer() -> None:
    for last, status in ((DONE, "Committed"), (plan("wait", "paid"), "Rollbacked")):
        xid = start(plan("wait", "paid", 0), plan("step", "remind"), plan("wait", "paid"), plan("step", "thank"), last)
        until("the reminder is sent", lambda xid=xid: any("step" in call for call in calls.get(xid, ())))
        reaches(xid, "awaiting")
        for result, http in ((30, 200), (30, 200), (31, 409)):
            same(status_of(f"sagas/{xid}/complete", {"step": "paid", "result": result}), http)
        ended(xid, status)
        same([entry.get("error") or entry["result"] for entry in calls[xid][-1]["journal"]], ["timeout", "remind", 30])


def only_an_answer_that_the_code_cannot_read_can_be_corrected() -> None:
    def answer(xid: str, result: object) -> int:
        return status_of(f"sagas/{xid}/complete", {"step": "paid", "result": result})

    runs = {
        first: start(plan("undoable_wait", "paid"), plan("wait", "gate"), FAIL) for first in ("unreadable", "outage")
    }
    for first, xid in runs.items():
        same(answer(xid, first), 200)
        until("the function fails", lambda xid=xid: tc.api("sagas/" + xid)["last_error"])
        same(status_of(f"sagas/{xid}/skip", {"reason": "test"}), 409)
        same("saga complete" in tc.cli("tx", "show", xid), first == "unreadable")
    same(answer(runs["outage"], 20), 409)
    tc.api(f"sagas/{runs['outage']}/skip", {"reason": "test", "result": 20})
    same([answer(runs["unreadable"], result) for result in ("unreadable", 20)], [200, 200])
    restart()
    same([answer(runs["unreadable"], result) for result in (20, "unreadable", 21)], [200, 409, 409])
    for xid in runs.values():
        tc.api(f"sagas/{xid}/complete", {"step": "gate"})
        ended(xid, "Rollbacked")
        same(undone(xid), [{"kind": "undoable_wait", "name": "paid", "result": 20}])


def an_answer_that_commits_too_late_is_repaired_by_hand() -> None:
    saga = start(plan("wait", "paid"), DONE)
    reaches(saga, "awaiting")
    xid = tc.begin()
    answer = {"mode": "MSG", "to": "sagas:complete", "data": {"xid": saga, "step": "paid"}}
    tc.api(f"transactions/{xid}/branches", answer)
    tc.api(f"sagas/{saga}/compensate", {"reason": "test"})
    ended(saga, "Rollbacked")
    tc.api(f"transactions/{xid}/commit", {})
    until("the dead letter", lambda: "repair the data by hand" in tc.cli("tx", "show", xid))
    advice = tc.cli("tx", "show", xid).partition("suggested actions")[2]
    same([words in advice for words in ("tx give-up", "message replay", "tx retry")], [True, False, False])
    branch = tc.api("transactions/" + xid)["branches"][0]["id"]
    tc.cli("tx", "give-up", xid, "--branch", str(branch), "--reason", "refunded", "--yes")
    same(tc.outcome(xid), "Committed")


def a_webhook_never_answers_another_saga_of_its_order() -> None:
    for key, plans in (("repeated", [plan("wait", "paid"), DONE]), ("late", [FAIL])):
        answer = {"business_key": key, "step": "paid", "result": 1}
        first = start(*plans, name="charge", business_key=key)
        if key == "repeated":
            tc.api("sagas/complete", answer)
        tc.outcome(first)
        second = start(plan("wait", "paid"), DONE, name="refund", business_key=key)
        same(status_of("sagas/complete", answer), 409)
        tc.api("sagas/complete", answer | {"machine": "refund"})
        ended(second, "Committed")


def options_and_the_version_survive_kill_9() -> None:
    xid = start(
        plan("undoable", "item", argument=None, version=12),
        plan("undoable_wait", "paid"),
        plan("undoable", "broken", argument={"id": 2**70}, max_attempts=4),
        FAIL,
    )
    reaches(xid, "awaiting")
    tc.api(f"sagas/{xid}/complete", {"step": "paid", "result": 30})
    until("an attempt has failed", lambda: tc.api("sagas/" + xid)["run"]["path"][-1].get("error"))
    tc.kill()
    tc.start().ready()
    same(tc.api("sagas/" + xid)["version"], "12")
    run = ended(xid, "Rollbacked")
    same(
        [(step["name"], step.get("argument", "none"), step.get("result")) for step in undone(xid)],
        [("broken", {"id": 2**70}, None), ("paid", "none", 30), ("item", None, "item")],
    )
    same((run["code_version"], run["journal"]), (12, undone(xid)[::-1]))
    attempts = [call for call in calls[xid] if call.get("step", {}).get("name") == "broken" and not call["undo"]]
    assert len([call for call in attempts if "give_up" not in call]) in (4, 5), attempts  # the restart may repeat one
    assert "answered 500" in attempts[-1]["give_up"]
    same([listed["version"] for listed in tc.api("sagas?state=all")["transactions"] if listed["xid"] == xid], ["12"])


def a_repeated_name_without_an_argument_is_noted_once() -> None:
    xid = start(
        *[plan("step", "same")] * 3, *[plan("step", "item", argument=1)] * 2, *[plan("sleep", "nap", 0)] * 2, DONE
    )
    ended(xid, "Committed")
    same(
        [line["text"].split(":")[0] for line in tc.api("sagas/" + xid)["history"] if "repeats" in line["text"]],
        ['task 2 "same"'],
    )


def a_payment_that_no_wait_took_hangs_the_compensated_run() -> None:
    for verb, status in (("complete", "RollbackFailed"), ("refuse", "Rollbacked")):
        xid = start(plan("undoable", "seat"), plan("wait", "gate"), FAIL)
        tc.api(f"sagas/{xid}/{verb}", {"step": "paid"})
        tc.api(f"sagas/{xid}/complete", {"step": "gate"})
        until(status, lambda xid=xid, status=status: tc.status(xid) == status)
        same([step["name"] for step in undone(xid)], ["seat"])
        if verb == "complete":
            assert tc.api("sagas/" + xid)["last_error"].startswith('early_answer: the saga has failed, but step "paid"')
            tc.api(f"sagas/{xid}/skip", {"reason": "refunded"})
        same(ended(xid, "Rollbacked")["error"], "NoLuck")


def fails_after_an_early_completion(xid: str, status: str) -> None:
    tc.api(f"sagas/{xid}/complete", {"step": "confirmed"})
    tc.api(f"sagas/{xid}/complete", {"step": "gate"})
    until("the run has failed", lambda: tc.status(xid) in ("Rollbacked", "RollbackFailed"))
    found = tc.api("sagas/" + xid)
    same((found["status"], [step["name"] for step in undone(xid)]), (status, ["seat"]))
    same([early["step"] for early in found["run"]["early_answers"]], ["confirmed"])


def a_run_stores_the_setting_that_ignores_early_completions() -> None:
    request = {
        "definition": {"name": "code", "code": url},
        "input": {"plans": [plan("undoable", "seat"), plan("wait", "gate"), FAIL], "times": 1},
    }
    hung, in_flight = (tc.api("sagas", request)["xid"] for _ in range(2))
    for xid in hung, in_flight:
        reaches(xid, "awaiting")
    tc.api(f"sagas/{in_flight}/complete", {"step": "confirmed"})
    fails_after_an_early_completion(hung, "RollbackFailed")

    restart("--saga-early-answers-hang=no")
    for xid in (in_flight, tc.api("sagas", request)["xid"]):
        fails_after_an_early_completion(xid, "Rollbacked")
    same(tc.status(hung), "RollbackFailed")  # it still needs its operator
    stored = tc.api("sagas", request)["xid"]
    reaches(stored, "awaiting")
    restart()
    fails_after_an_early_completion(stored, "Rollbacked")


def a_step_that_outlasts_the_deadline_hangs_the_run_until_it_ends() -> None:
    restart("--command-timeout=1s", "--saga-ask-again=50ms")
    running.update(held=BARRIER_HELD, asynchronous="the bank has not answered yet")
    code = {"name": "code", "code": url}
    graph = {"name": "graph", "steps": [{"name": "charge", "action": url, "compensation": url}]}
    plans = [plan("undoable", "seat"), plan("undoable", "charge"), DONE]

    def begin(definition: Json, busy: str) -> str:
        return tc.api(
            "sagas",
            {"definition": definition, "input": {"plans": plans, "times": 1, "busy": busy}, "deadline_ms": 1000},
        )["xid"]

    patient = begin(graph, "asynchronous")
    runs = [begin(code, "held"), begin(graph, "held")]
    for _ in ("before a restart", "after it"):
        for xid in runs:
            until("the run hangs", lambda xid=xid: tc.api("sagas/" + xid)["hung"])
            found = tc.api("sagas/" + xid)
            same(found["status"], "RollbackFailed")
            assert found["last_error"].startswith('still_running: step "charge" has outlasted'), found
            same(status_of(f"sagas/{xid}/skip", {"reason": "test"}), 409)
            polls = len(calls[xid])
            until("it polls on", lambda xid=xid, polls=polls: len(calls[xid]) > polls)
        same(tc.status(patient), "Rollbacking")
        restart()
    same({step["name"] for step in undone(runs[0])}, {"charge"})
    running.clear()
    for xid in (*runs, patient):
        until("the run ends by itself", lambda xid=xid: tc.status(xid) == "Rollbacked")
        same(ended(xid, "Rollbacked")["error"], "deadline")
    same(undone(runs[0])[-1]["name"], "seat")


def no_step_starts_after_the_deadline_unless_a_pivot_has_run() -> None:
    down.add("down")
    runs = {
        kind: start(plan("undoable", "seat"), plan(kind, "down"), plan("undoable", "card"), DONE, deadline_ms=500)
        for kind in ("step", "pivot")
    }
    time.sleep(0.6)
    assert "the deadline is suspended" in tc.api("sagas/" + runs["step"])["why"]
    down.clear()
    for kind, status in (("step", "Rollbacked"), ("pivot", "Committed")):
        ended(runs[kind], status)
        same(any(call.get("step", {}).get("name") == "card" for call in calls[runs[kind]]), kind == "pivot")


def a_function_that_fails_past_a_pivot_is_committed_only_on_request() -> None:
    xid = start(plan("pivot", "ship"), FAIL)
    reaches(xid, "hung")
    tc.api(f"sagas/{xid}/forward", {"reason": "test"})
    until("the code is asked again", lambda: len(calls[xid]) == 3)
    reaches(xid, "hung")
    task = {"task": tc.api("sagas/" + xid)["run"]["path"][-1]["task"]}
    for body in ({}, task, {"result": 1}):
        same(status_of(f"sagas/{xid}/skip", body | {"reason": "test"}), 409)
    tc.api(f"sagas/{xid}/skip", task | {"result": [5], "reason": "test"})
    same(ended(xid, "Committed")["data"]["result"], [5])


def a_skipped_wait_past_a_pivot_survives_kill_9() -> None:
    xid = start(plan("pivot", "ship", argument=[1]), plan("wait", "paid", 0), FAIL)
    reaches(xid, "hung")
    same(tc.api("sagas/" + xid)["run"]["path"][0]["argument"], [1])
    tc.api(f"sagas/{xid}/skip", {"result": 30, "reason": "test"})
    until("the code receives the result", lambda: calls[xid][-1]["journal"][-1].get("result") == 30)
    tc.kill()
    tc.start().ready()
    same(tc.api("sagas/" + xid)["run"]["journal"][-1], {"kind": "wait", "name": "paid", "result": 30})


def a_finished_run_always_has_its_result() -> None:
    for n in range(40):
        request = {
            "definition": {"name": "code", "code": url},
            "input": {"plans": [DONE | {"version": 3}], "times": 1},
            "business_key": f"result-{n}",
        }
        xid = tc.api("sagas", request)["xid"]
        answer: Json = {"finished": False}
        while not answer["finished"]:
            answer = tc.api("sagas/" + xid) if n % 2 else tc.api("sagas", request)
        same(answer["run"]["data"]["result"], 7)
    same(tc.api("sagas/" + xid)["version"], "3")
    tc.stop()
    tc.start().ready()
    same(tc.api("sagas", request)["run"]["data"]["result"], 7)


def a_saga_that_keeps_failing_is_listed_as_late() -> None:
    restart("--late-after=1ms")
    waiting, failing = start(plan("wait", "paid"), DONE), start(plan("undoable", "broken"), DONE)
    reaches(waiting, "awaiting")

    def late() -> list[str]:
        return [found["xid"] for found in tc.api("transactions?late=true")["transactions"]]

    until("the failing saga is late", lambda: failing in late())
    assert waiting not in late()


CASES = (
    a_journal_and_a_sleep_survive_kill_9,
    the_code_receives_long_refusals_and_early_answers,
    limits_end_an_endless_run,
    an_unusable_plan_fails_the_run,
    a_step_without_undo_holds_off_a_rollback_only_until_the_code_goes_on,
    an_early_refusal_stops_the_point_of_no_return,
    a_wait_can_be_repeated_until_it_has_an_answer,
    only_an_answer_that_the_code_cannot_read_can_be_corrected,
    an_answer_that_commits_too_late_is_repaired_by_hand,
    a_webhook_never_answers_another_saga_of_its_order,
    options_and_the_version_survive_kill_9,
    a_repeated_name_without_an_argument_is_noted_once,
    a_payment_that_no_wait_took_hangs_the_compensated_run,
    no_step_starts_after_the_deadline_unless_a_pivot_has_run,
    a_function_that_fails_past_a_pivot_is_committed_only_on_request,
    a_skipped_wait_past_a_pivot_survives_kill_9,
    a_finished_run_always_has_its_result,
    a_run_stores_the_setting_that_ignores_early_completions,
    a_step_that_outlasts_the_deadline_hangs_the_run_until_it_ends,
    a_saga_that_keeps_failing_is_listed_as_late,
)
with tempfile.TemporaryDirectory() as folder:
    peer = Peer()
    url = peer.on(serve_with_receipt)
    tc = (
        Coordinator(
            SimpleNamespace(folder=folder, build=sys.argv[1], service_url=url, peer=peer),
            "tc",
            "--saga-tasks-max",
            "50",
        )
        .start()
        .ready()
    )
    try:
        for case in select_cases(CASES, sys.argv[2:]):
            case()
    finally:
        tc.kill()
