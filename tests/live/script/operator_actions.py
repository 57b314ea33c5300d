#!/usr/bin/env python3
"""What operators are offered for messages and sagas, and actions on what has changed since its preview.

usage: operator_actions.py TREATYD TREATY [CASE…]

The oracle is the participant's list of calls.
"""

import sys

sys.dont_write_bytecode = True
from cli_world import World, check, until  # noqa: E402
from fixture import check_equal, select_cases  # noqa: E402

w = World(*sys.argv[1:3])
w.start("--late-after=200ms")


def act(path, status=200, code=None, **body):
    got, answer = w.request(path, {"reason": "test", **body})
    check(f"{path} with {body}", (got, answer.get("code")) == (status, code), answer)
    return answer


def last_audit_entry(xid):
    return max(w.api("audit?xid=" + xid)["audit"], key=lambda entry: int(entry["id"]))


def send(*deliveries):
    return w.api("messages", {"name": "mail", "submit": True, "deliveries": list(deliveries)})["xid"]


def dead_letter(*others):
    w.answers["/mail"] = 409
    xid = send({"to": w.url + "/mail"}, *others)
    until("it hangs", lambda: w.api("messages/" + xid)["hung"])
    return xid, f"dead-letters/{xid}/{w.api('messages/' + xid)['branches'][0]['id']}"


def test_no_action_succeeds_on_a_transaction_that_has_completed_since():
    for action in ("retry", "stop", "resume", "commit", "give-up", "delete"):
        xid = w.hang("order")
        revision = act(f"transactions/{xid}/{action}?dry_run=1")["revision"]
        act(f"transactions/{xid}/give-up")
        act(f"transactions/{xid}/{action}", 409, "changed", revision=revision)
        check_equal("the audit entry of " + action, last_audit_entry(xid)["done"], False)


def test_a_force_completed_delivery_is_not_replayed():
    for others in ((), ({"to": w.url + "/later", "deliver_after_ms": 600000},)):
        xid, letter = dead_letter(*others)
        preview = act(letter + "/replay?dry_run=1")
        words = " ".join(preview["change"]["changes"])
        check("the preview", "will be attempted again" in words and "ommit" not in words, words)
        act(letter + "/give-up")
        act(letter + "/replay", 409, "changed", revision=preview["revision"])
        act(letter + "/replay", 409, "wrong_state")
        check_equal("the audit entry", last_audit_entry(xid)["done"], False)


def test_the_error_is_that_of_the_branch_that_hangs():
    w.answers["/busy"] = 503
    xid, _ = dead_letter({"to": w.url + "/busy"})
    until("both have failed", lambda: all(b["last_error"] for b in w.api("messages/" + xid)["branches"]))
    check("the error", "409" in w.api("messages/" + xid)["last_error"], w.api("messages/" + xid))


def test_an_operator_cancels_a_scheduled_message():
    later = {"to": w.url + "/reminder", "deliver_after_ms": 600000}
    for deliveries, offer, status in (
        ([later], "all", "Rollbacked"),
        ([{"to": w.url + "/now"}, later], "remaining", "Committed"),
    ):
        xid = send(*deliveries)
        until("only the reminder is left", lambda xid=xid: w.api("messages/" + xid)["next_due"] == "delivery")
        check_equal("the offer", w.api("messages/" + xid)["can_cancel"], offer)
        preview = act(f"messages/{xid}/cancel?dry_run=1", remaining=offer == "remaining")
        check_equal("after the dry run", w.api("messages/" + xid)["can_cancel"], offer)
        act(f"messages/{xid}/cancel", 409, "changed", remaining=offer == "remaining", revision="1")
        act(f"messages/{xid}/cancel", remaining=offer == "remaining", revision=preview["revision"])
        check_equal("the outcome", (preview["change"]["after"]["status"], w.status(xid)), (status, status))
    check("no reminder", "/reminder" not in str(w.calls), w.calls)


def failing_saga():
    w.answers |= {"/pay": 409, "/back": 409}
    steps = [{"name": name, "action": f"{w.url}/{name}", "compensation": w.url + "/back"} for name in ("take", "pay")]
    xid = w.api("sagas", {"definition": {"name": "buy", "steps": steps}})["xid"]
    until("it needs attention", lambda: w.api("sagas/" + xid).get("needs_attention"))
    return xid


def test_a_late_compensation_can_be_skipped():
    xid = failing_saga()
    saga = w.api("sagas/" + xid)
    check_equal("the offer", (saga["hung"], saga["can_skip"]), (False, "compensation"))
    check_equal("the task", [(t["state"], t["of"]) for t in saga["run"]["path"] if t.get("failing")], [("take", 0)])
    check("the CLI offers it", "saga skip" in w.good("saga", "show", xid))
    # A skip is refused for the moment in which a retry is under way.
    change = until("the preview", lambda: w.request(f"sagas/{xid}/skip?dry_run=1", {})[1].get("change"))
    check("its words", "counts as compensated" in str(change["changes"]) and "undone" in change["warnings"][0], change)
    until("the skip", lambda: w.request(f"sagas/{xid}/skip", {"reason": "undone by hand"})[0] == 200)
    check_equal("the outcome", w.status(xid), "Rollbacked")


def test_a_force_completed_saga_needs_no_attention():
    xid = failing_saga()
    act(f"transactions/{xid}/give-up")
    saga = w.api("sagas/" + xid)
    check("no attention", "needs_attention" not in saga and saga["run"]["status"] == "abandoned", saga)
    check_equal("the tasks", [t["is"] for t in saga["run"]["path"]], ["done", "refused", "abandoned"])


def test_a_sleeping_saga_awaits_no_response():
    xid = w.api("sagas", {"definition": {"name": "nap", "steps": [{"name": "nap", "sleep_ms": 600000}]}})["xid"]
    check_equal("what is next", w.api("sagas/" + xid)["next_due"], "wake")


for test in select_cases([test for name, test in globals().items() if name.startswith("test_")], sys.argv[3:]):
    print(test.__name__, flush=True)
    test()
check_equal("the exit status", w.stop(), 0)
