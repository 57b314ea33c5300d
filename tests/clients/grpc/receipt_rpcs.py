"""The gRPC cases for receipts and lost contexts."""

import re

import grpc
from cases import same
from grpc_cases import FAIL, KINDS, add, block, call, case, catch, insert, numbers, requests_of

CASES, PAIR_CASES = [], []
TOKEN = "w0123456789abcdef"
READ = {"op": "sql", "text": "SELECT count(*) FROM items WHERE id = 'nobody'"}


def outside(*steps):
    return {"op": "outside", "steps": steps}


def unbound(*steps):
    return {"op": "unbound", "steps": steps}


def new_row(p):
    p.db.admin(insert(row := next(numbers))["text"])
    return row


def decline(row):
    return {"op": "sql", "text": f"UPDATE items SET n = n - 1 WHERE id = '{row}' AND n >= 1"}


def ask(p, service, kind, xid, *steps):
    """The status, and the receipt's keys or None."""
    result = p.ask(service, kind, steps, [("tx-xid", xid), ("tx-call", TOKEN)])
    receipt = result.trailers.get("tx-receipt")
    assert receipt is None or re.fullmatch(TOKEN + r"( tx-call\.[0-9a-f]{16})*", receipt), result
    return result.code, receipt and receipt.split()[1:]


def commits(p, xid, keys):
    p.tc.request(f"/api/v1/transactions/{xid}/commit", {"receipts": keys} if keys else {})
    return p.tc.outcome(xid) == "Committed"


def without_receipt(context):
    context.set_trailing_metadata([("own", "kept")])


@case(KINDS, cases=CASES)
def receipts_carry_a_key_that_the_commit_needs(p, kind):
    for presents in True, False:
        xid, row = p.tc.begin(), next(numbers)
        code, keys = ask(p, "Join", kind, xid, insert(row), add(row, 1))
        same((code, len(keys or [])), ("OK", 1))
        same((commits(p, xid, presents and keys), p.value(row)), (presents, 1 if presents else None))


@case(KINDS, cases=CASES)
def receipts_never_come_with_an_error(p, kind):
    row = new_row(p)
    for step, left_nothing in (add(row, 1), False), (decline(row), True):
        xid = p.tc.begin()
        same(ask(p, "Join", kind, xid, step, FAIL), ("OUT_OF_RANGE", None))
        same((commits(p, xid, None), p.value(row)), (left_nothing, 0))


@case(["Unary", "Download"], cases=CASES)
def receipts_of_a_method_that_does_not_join_admit_no_write(p, kind):
    xid, row = p.tc.begin(), new_row(p)
    same(ask(p, "Public", kind, xid, outside(READ)), ("OK", []))
    for step in add(row, 1), catch(add(row, 1)), block(add(row, 1)):
        same((ask(p, "Public", kind, xid, step), p.value(row)), (("INTERNAL", None), 0))
    # The handler's own error does not leave either.
    same(ask(p, "Public", kind, xid, catch(add(row, 1)), FAIL), ("INTERNAL", None))
    same((ask(p, "Public", kind, xid, outside(add(row, 1))), p.value(row)), (("OK", []), 1))


@case(["Unary", "Download"], cases=CASES)
def marks_report_a_refused_read_and_a_participants_write(p, kind):
    row, of_block, of_participant = new_row(p), ("tx-xid", p.tc.begin()), ("tx-read-only", TOKEN)
    for origin, step, mark in (
        (of_block, READ, "tx-refused"),
        (of_block, catch(READ), "tx-refused"),
        (of_participant, READ, "tx-receipt"),
        (of_participant, add(row, 1), "tx-refused"),
        (of_participant, catch(call(p.address, "/May/Unary", requests_of("Unary", [add(row, 1)]))), "tx-refused"),
    ):
        trailers = p.ask("Public", kind, [step], [origin, ("tx-call", TOKEN)]).trailers
        same((step, {key: value for key, value in trailers.items() if key[:3] == "tx-"}), (step, {mark: TOKEN}))
    same(p.value(row), 0)


@case(["Unary", "Chat"], cases=CASES)
def marks_hand_a_thrown_decline_over(p, kind):
    def thrown(context):
        context.set_trailing_metadata([("tx-thrown", dict(context.invocation_metadata())["tx-call"])])

    for step in p.mock.step(thrown, kind), p.step(kind, p.mock.step(thrown)):
        went_on = []
        same((p.transact(step, p.mock.noting_xid(went_on)), len(went_on)), (False, 1))


@case(KINDS, cases=CASES)
def receipts_that_are_missing_fail_the_block(p, kind):
    went_on = []
    assert p.transact(p.mock.step(lambda context: None, kind))
    for action in without_receipt, lambda context: context.set_trailing_metadata([("tx-receipt", TOKEN)]):
        assert not p.transact(catch(p.mock.step(action, kind), p.mock.noting_xid(went_on)))
    same(went_on, [])
    assert not p.transact(catch(p.step("Unary", catch(p.mock.step(without_receipt, kind)))))


@case(cases=CASES)
def receipts_are_not_asked_of_listed_methods_or_health_checks(p):
    asked = []

    def note(context):
        asked.append("tx-call" in dict(context.invocation_metadata()))
        without_receipt(context)

    for service, kind in ("Exempt", "Chat"), ("Mock2", "Unary"), ("grpc.health.v1.Health", "Unary"):
        assert p.transact(p.mock.step(note, kind, service)), service
    assert not p.transact(p.mock.step(note, "Chat", "Mock2"))
    same(asked, [False, False, False, True])


@case(["Unary", "Chat"], cases=CASES)
def receipts_rules_refuse_a_call_that_has_lost_its_context(p, kind):
    xids = []
    step = p.mock.step(lambda context: xids.append(dict(context.invocation_metadata()).get("tx-xid")), kind)
    same((p.transact(unbound(step)), xids), (False, []))
    same((p.transact(unbound(outside(step))), xids), (True, [None]))
    assert p.transact(unbound(p.mock.step(without_receipt, kind, "grpc.health.v1.Health")))


@case(KINDS, cases=PAIR_CASES)
def receipts_let_right_programs_commit_with(p, callee, kind):
    row = new_row(p)
    pay = callee.step(kind, p.step(kind, add(row, 1)), add(row, 10))
    read = call(callee.address, "/Public/" + kind, requests_of(kind, [outside(READ)]))
    assert p.transact(catch(callee.step("Unary", decline(row), FAIL)), pay, pay, read)
    same(p.value(row), 22)


@case(["request", "response"], cases=PAIR_CASES)
def receipts_keep_a_retry_policy_from_paying_twice_at(p, callee, lost):
    """The mock is a load balancer that answers the first attempt with UNAVAILABLE."""
    row, attempts = new_row(p), []

    def balance(context):
        metadata = [tuple(pair) for pair in context.invocation_metadata() if pair[0].startswith("tx")]
        attempts.append(metadata)
        if lost == "response" or len(attempts) > 1:
            result = callee.ask("Join", "Unary", [add(row, 1)], metadata)
        if len(attempts) == 1:
            without_receipt(context)
            context.abort(grpc.StatusCode.UNAVAILABLE, "the replica is gone")
        context.set_trailing_metadata([("tx-receipt", result.trailers["tx-receipt"])])

    committed = p.transact(p.mock.step(balance))
    same((len(attempts), committed, p.value(row)), (2, True, 1) if lost == "request" else (2, False, 0))


@case(cases=PAIR_CASES)
def receipts_roll_back_a_fallback_after_a_write_at(p, callee):
    row = new_row(p)
    assert not p.transact(catch(callee.step("Unary", add(row, 1), FAIL)), callee.step("Unary", add(row, 1)))
    same(p.value(row), 0)


@case(cases=PAIR_CASES)
def receipts_rules_repeat_a_swallowed_conflict_at(p, callee):
    (row, rival), xids = p.held_row(), []
    swallowed = catch(callee.step("Unary", catch(p.step("Unary", add(row, 1)))))
    committed = p.transact(swallowed, p.mock.step(lambda context: p.end(rival, "rollback")), xids=xids)
    same((committed, len(xids), p.value(row)), (True, 2, 1))
