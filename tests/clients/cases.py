"""The cases that every client package must pass.

A case sends steps to the language's test service (README.md), and then looks at the
coordinator's API and at the tables. A parameter named db, barrier, hook or caller repeats the
case for each one that the service offers.
"""

import inspect
import json
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import parse_qs, urlencode, urlsplit

from world import LIMIT_S, LONG, NATIVE, Relay, fetch, until

CASES = []
XID, FAIL = {"do": "xid"}, {"do": "fail"}
READ = "SELECT count(*) FROM items WHERE id = 'nobody'"  # it fits no undecided row, so it never waits
MAY_FAIL = "/* may fail */ "  # the step `sql` ignores the error of a statement that starts so
BRIEFLY_MS = 150  # the retry time of a client that is meant to give up


def case(function):
    CASES.append(function)
    return function


def adapter_case(function):
    """A case for middleware, a hook or a barrier, which differ between a language's services."""
    function.for_every_service = True
    return case(function)


def runs_in(*ways):
    """A case for those of run.py's WAYS. Other cases run only through the proxies."""

    def mark(function):
        function.ways = ways
        return function if function in CASES else case(function)

    return mark


direct_case = runs_in("direct", *["pgbouncer"] * LONG)
pooled_case = runs_in("direct", "pgbouncer")
in_every_way = runs_in("proxy", "direct", "pgbouncer")
also_direct = runs_in("proxy", "direct")


def needs(*members):
    """A case for the services that have these members in /info."""

    def mark(function):
        function.needs = members
        return function

    return mark


def about_probes(function):
    """A run with CAPTURE_NATIVE=yes leaves this case out, because the extension's hook replaces what it checks."""
    function.needs_probes = True
    return function


def slow(function):
    """The short form runs this case once: with the first service's first hook, and not through PgBouncer."""
    function.is_slow = True
    return function


def all_for(service, way, is_first, has_own_hooks):
    choices = {
        "db": service.info["barriers"],
        "hook": service.info["hooks"],
        "caller": service.info["callers"],
        "barrier": service.info["barriers"] + service.info.get("variants", []),
    }
    assert all(choices.values()), service.info
    for function in CASES:
        if way not in getattr(function, "ways", ["proxy"]):
            continue
        if NATIVE and hasattr(function, "needs_probes"):
            continue
        if not (LONG or is_first or hasattr(function, "for_every_service") or way != "proxy" and has_own_hooks):
            continue
        only_once = hasattr(function, "is_slow") and not LONG
        if only_once and not (is_first and way == "direct"):
            continue
        if not all(service.info.get(member) for member in getattr(function, "needs", ())):
            continue
        if function.__name__.startswith(tuple(service.info.get("lacks", []))):
            continue
        parameters = list(inspect.signature(function).parameters)[1:]
        if not parameters:
            yield function.__name__, function, ()
            continue
        for choice in list(choices[parameters[0]])[: 1 if only_once else None]:
            yield f"{function.__name__}[{choice}]", function, (choice,)


def same(got, expected):
    assert got == expected, f"got {got!r}, expected {expected!r}"


def check_all(check, service, inputs):
    """Runs a check on generated inputs, and names every input that fails."""
    failures = []
    for arguments in inputs:
        try:
            check(service, *arguments)
        except AssertionError as error:
            failures.append(f"{arguments}: {error}")
    assert not failures, f"{len(failures)} of {len(inputs)} inputs failed:\n" + "\n".join(failures)


def unique():
    return uuid.uuid4().hex


def block(*steps, **options):
    return {"do": "transaction", "name": "case", "steps": steps, **options}


def catch(*steps):
    return {"do": "catch", "steps": steps}


def outside(*steps):
    return {"do": "outside", "steps": steps}


def sql(hook, local, *statements):
    return {"do": "sql", "hook": hook, "local": local, "statements": statements}


def insert(item):
    return f"INSERT INTO items (id) VALUES ('{item}')"


def lose_response(forward):
    forward()


def lose_request(forward):
    return None


def cut_response(forward):
    status, headers, body = forward()
    return status, headers | {"Content-Length": len(body)}, body[:10]


def problem(status, code, applied=False, **headers):
    def fault(forward):
        if applied:
            forward()
        return (
            status,
            headers,
            json.dumps({"status": status, "code": code, "title": code, "detail": "injected"}).encode(),
        )

    return fault


class Service:
    """The test service, and the oracles."""

    def __init__(self, world, way="proxy", language=None):
        self.world, self.tc, self.url, self.language = world, world.tc, world.service_url, language
        self.way, self.info = way, fetch(self.url + "/info")[1]
        if way != "proxy":  # only PostgreSQL has capture
            self.info |= {
                "hooks": {name: db for name, db in self.info["hooks"].items() if db == "postgresql"},
                "barriers": ["postgresql"],
                "shop": self.info.get("shop") == "postgresql" and "postgresql",
            }
        self.db = self.info["barriers"][0]
        self.cleanup = ExitStack()  # for processes that several cases share

    def run(self, *steps, xid=None, error=None, **client):
        """Returns the results; the run must end with that kind of error, or none."""
        status, answer = fetch(self.url + "/run", {"steps": steps, "client": client}, {"TX-XID": xid} if xid else {})
        same(status, 200)
        self.error = answer["error"]
        assert (answer["error"] or {}).get("kind") == error, f"expected {error}: {answer}"
        return answer["results"]

    def meanwhile(self, action):
        """A step that runs `action(xid)` here."""
        return {"do": "call", "body": {}, "url": self.world.peer.on(lambda request: action(request.headers["TX-XID"]))}

    def participant(self, db=None):
        return f"{self.url}/participant/{db or self.db}"

    def tcc(self, note, db=None, **data):
        return {"do": "tcc", "url": self.participant(db), "data": {"note": note, **data}}

    def delivery(self, note, db=None, **more):
        return {"to": self.participant(db), "data": {"note": note}, **more}

    def message(self, db, note, *steps, timeout_ms=60000, **more):
        return {
            "do": "message",
            "db": db,
            "name": note,
            "note": note,
            "steps": steps,
            "check": f"{self.url}/check/{db}",
            "timeout_ms": timeout_ms,
            "deliveries": [self.delivery(note, db, **more)],
        }

    def saga(self, note, db=None, **more):
        url = self.participant(db)
        return {
            "do": "saga",
            "wait_ms": 30000,
            "input": {"note": note},
            **more,
            "definition": {
                "name": note,
                "strict": True,
                "steps": [{"name": "one", "action": url, "compensation": url}],
            },
        }

    def call(self, db, gid, op, **data):
        """Calls the participant as the coordinator would."""
        query = urlencode(
            {"gid": gid, "branch_id": "7", "op": op, "trans_type": "saga" if op in ("action", "compensate") else "tcc"}
        )
        return fetch(f"{self.participant(db)}?{query}", data, {"TX-XID": "orders:1:5"})

    def effects(self, note, db=None):
        rows = self.world.sql[db or self.db](f"SELECT op, bound FROM effects WHERE note = '{note}'")
        assert not any(bound for _, bound in rows), f"a handler ran with an xid: {rows}"
        return sorted(op for op, _ in rows)

    def items(self, hook, prefix):
        return {
            row[0]
            for row in self.world.sql[self.info["hooks"][hook]](f"SELECT id FROM items WHERE id LIKE '{prefix}%'")
        }

    def need_proxy(self, hook):
        self.world.need_proxy(self.info["hooks"][hook])


# The transaction block


@case
def a_block_commits_and_unbinds_its_xid(s):
    before, xid, inside, after = s.run(XID, block(XID), XID)
    same((before, inside, after), (None, xid, None))
    same(s.tc.outcome(xid), "Committed")


@case
def a_block_that_fails_rolls_back(s):
    note = unique()
    xid, _, after = s.run(catch(block(s.tcc(note), FAIL)), XID)
    same((after, s.tc.outcome(xid), s.effects(note)), (None, "Rollbacked", ["cancel", "try"]))


@case
def a_failed_rollback_does_not_hide_the_bodys_error(s):
    relay = Relay(s.tc, rollback=[lose_request, problem(401, "unauthenticated")])
    s.run(block(FAIL), error="application", coordinator_url=[relay.url])
    assert "rollback" in relay.seen and "commit" not in relay.seen, relay.seen


@case
def a_block_that_timed_out_reports_the_rollback(s):
    xid, _ = s.run(block(s.meanwhile(s.tc.outcome), timeout_ms=100), error="rolled_back")
    same((s.error["xid"], s.tc.status(xid)), (xid, "TimeoutRollbacked"))


@case
def a_nested_block_joins_unless_it_is_new(s):
    outer, joined, new, again = s.run(block(block(), block(new=True), XID, FAIL), error="application")
    same((joined, again), (outer, outer))
    same((s.tc.outcome(outer), s.tc.outcome(new)), ("Rollbacked", "Committed"))


@case
def a_block_joins_the_callers_xid_and_does_not_commit_it(s):
    xid = s.tc.begin()
    same(s.run(block(), xid=xid), [xid])
    same(s.tc.status(xid), "Begin")


@case
def a_swallowed_failure_of_a_nested_block_cannot_commit(s):
    xid, _ = s.run(block(catch(block(FAIL))), error="rolled_back")
    same(s.tc.outcome(xid), "Rollbacked")


@case
def a_swallowed_failure_rolls_back_another_services_transaction(s):
    xid = s.tc.begin_as("another")
    s.run(catch(block(FAIL)), xid=xid)
    same(s.tc.outcome(xid), "Rollbacked")


@case
def a_wrong_token_is_rejected_and_never_shown(s):
    relay = Relay(s.tc)
    same(s.run(block(), error="rejected", coordinator_url=[relay.url], token="tty_hush"), [])
    same((s.error["code"], relay.seen), ("unauthenticated", ["transactions"]))
    assert "hush" not in s.error["text"], s.error


# Retries, unknown outcomes and failover


@case
def lost_responses_repeat_nothing(s):
    name = unique()
    relay = Relay(
        s.tc,
        transactions=[lose_response, cut_response],
        branches=[lose_response, problem(504, "outcome_unknown", applied=True)],
        commit=[lose_request, lose_response],
    )
    xid, _ = s.run(block(s.tcc(name), name=name), coordinator_url=[relay.url])
    same((s.tc.outcome(xid), s.effects(name)), ("Committed", ["confirm", "try"]))
    same(len(until("it is archived", lambda: s.tc.api("transactions/" + xid)["branches"])), 1)
    same(until("it is listed", lambda: s.tc.named(name)), {xid})


@case
def lost_responses_start_one_saga_and_send_one_message(s):
    saga, message = unique(), unique()
    relay = Relay(s.tc, sagas=[lose_response], messages=[lose_response])
    run, xid = s.run(
        s.saga(saga),
        {"do": "publish", "name": message, "deliveries": [s.delivery(message)]},
        coordinator_url=[relay.url],
    )
    same((run["status"], s.tc.outcome(xid)), ("Committed", "Committed"))
    same((s.effects(saga), s.effects(message)), (["action"], ["action"]))
    same(until("it is listed", lambda: s.tc.named(message)), {xid})


@case
def overload_and_a_gateways_page_are_retried(s):
    relay = Relay(
        s.tc,
        commit=[problem(429, "too_many", **{"Retry-After": 1})],
        transactions=[problem(503, "closing"), lambda _: (502, {"Content-Type": "text/html"}, b"<p>no</p>")],
    )
    began = time.monotonic()
    (xid,) = s.run(block(), coordinator_url=[relay.url])
    assert time.monotonic() - began >= 1, "Retry-After was not honoured"
    same(s.tc.outcome(xid), "Committed")


@case
def a_fixed_limit_is_rejected_at_once(s):
    relay = Relay(s.tc)
    s.run(block(timeout_ms=30 * 86_400_000), error="rejected", coordinator_url=[relay.url])
    same((s.error["code"], relay.seen), ("limit_reached", ["transactions"]))
    assert "timeout_max" in s.error["text"], s.error


@case
def a_commit_without_a_response_is_unknown_and_can_be_repeated(s):
    relay = Relay(s.tc, commit=[lose_request] * 1000)
    (xid,) = s.run(block(), error="unknown", coordinator_url=[relay.url], retry_ms=300)
    same((s.error["xid"], s.tc.status(xid)), (xid, "Begin"))
    assert "rollback" not in relay.seen
    s.run({"do": "commit", "xid": xid})
    same(s.tc.outcome(xid), "Committed")


@case
def a_refusal_after_a_lost_commit_is_unknown(s):
    for status, code in ((404, "transaction_not_found"), (410, "other_life"), (401, "unauthenticated")):
        relay = Relay(s.tc, commit=[lose_response, problem(status, code)])
        (xid,) = s.run(block(), error="unknown", coordinator_url=[relay.url])
        same(s.tc.outcome(xid), "Committed")


@case
def a_saga_or_message_without_a_response_is_unknown(s):
    relay = Relay(s.tc, sagas=[lose_request] * 1000, messages=[lose_request] * 1000)
    for step in (s.saga(unique()), {"do": "publish", "name": "case", "deliveries": [s.delivery(unique())]}):
        s.run(step, error="unknown", coordinator_url=[relay.url], retry_ms=BRIEFLY_MS)


@case
def a_coordinator_that_is_down_is_unavailable(s):
    same(s.run(block(), error="unavailable", coordinator_url=[s.world.nowhere], retry_ms=BRIEFLY_MS), [])
    relay = Relay(s.tc, commit=[problem(429, "too_many")] * 1000)
    (xid,) = s.run(block(), error="unavailable", coordinator_url=[relay.url], retry_ms=BRIEFLY_MS)
    same(s.tc.status(xid), "Begin")


@case
def a_begin_fails_at_once_after_the_retry_time_without_a_coordinator(s):
    relay, during = Relay(s.tc, transactions=[problem(503, "closing")] * 1000), []

    def come_back(_):
        during.extend(relay.seen)
        relay.faults["transactions"][:] = [lambda forward: forward(), problem(503, "closing")]
        return 200, {}, b"{}"

    call = {"do": "call", "url": s.world.peer.on(come_back), "body": {}}
    steps = *[catch(block())] * 20, call, block(), block()
    *_, first, second = s.run(*steps, coordinator_url=[relay.url], retry_ms=2000)
    assert 20 < len(during) < 50, f"{len(during)} attempts; each begin that waits in full makes five or more"
    same([s.tc.outcome(first), s.tc.outcome(second)], ["Committed"] * 2)  # the second was retried


@case
def a_repeated_commit_that_reaches_no_coordinator_stays_unknown(s):
    """Unavailable would say that nothing was committed, but the first commit was."""
    (xid,) = s.run(block())
    s.run({"do": "commit", "xid": xid}, error="unknown", coordinator_url=[s.world.nowhere], retry_ms=BRIEFLY_MS)
    same(s.error["xid"], xid)


@case
def a_retry_reads_the_token_file_again(s):
    path = Path(s.world.service_env()["TREATY_TOKEN_FILE"])
    token = path.read_text()

    def restart(forward):
        path.write_text(token, "utf-8-sig", newline="\r\n")  # as an editor on Windows saves it

    path.write_text("tty_expired")
    try:
        (xid,) = s.run(block(), coordinator_url=[Relay(s.tc, transactions=[restart]).url])
    finally:
        path.write_text(token)
    same(s.tc.outcome(xid), "Committed")


@case
def tls_verifies_the_coordinator_and_presents_a_certificate(s):
    url, token = s.world.secure
    (xid,) = s.run(block(), coordinator_url=[url], token=token)
    s.run({"do": "commit", "xid": xid}, coordinator_url=[url], token=token)
    s.run(block(), error="unavailable", coordinator_url=[s.world.misnamed], retry_ms=BRIEFLY_MS)
    assert "certificate" in s.error["text"].lower(), s.error


@case
def a_coordinator_that_dies_at_the_commit_reports_it_after_its_restart(s):
    tc, token = s.world.mortal
    for applied in (False, True):
        restarted = threading.Event()

        def crash(forward, applied=applied, restarted=restarted):
            if applied:
                forward()
            tc.kill()
            threading.Thread(target=lambda: (tc.start().ready(), restarted.set())).start()

        note = unique()
        xid, _ = s.run(block(s.tcc(note)), coordinator_url=[Relay(tc, commit=[crash]).url], token=token)
        assert restarted.wait(LIMIT_S)
        same((tc.outcome(xid), s.effects(note)), ("Committed", ["confirm", "try"]))


@case
def a_standby_and_a_dead_node_lead_to_the_leader(s):
    nodes, token = s.world.group
    leader, standby = nodes if nodes[0].leads() else nodes[::-1]
    (xid,) = s.run(block(), coordinator_url=[s.world.nowhere, standby.url], token=token)
    same(leader.outcome(xid), "Committed")


@case
def a_block_survives_the_death_of_the_leader(s):
    nodes, token = s.world.group
    leader, standby = nodes if nodes[0].leads() else nodes[::-1]
    note = unique()
    try:
        xid, *_ = s.run(
            block(s.tcc(note), s.meanwhile(lambda _: leader.kill()), s.tcc(note)),
            coordinator_url=[leader.url, standby.url],
            token=token,
        )
    finally:
        leader.kill()
        leader.start()
    same(standby.outcome(xid), "Committed")
    same(s.effects(note), ["confirm", "confirm", "try", "try"])


# The xid in HTTP headers


def calls_to_each_origin(s, caller):
    """To a listed origin, to a stranger, and by a redirect from the first to the second."""
    peer, stranger = s.world.peer, s.world.stranger
    redirect = peer.on(lambda _: (307, {"Location": stranger.url + "/"}, b""))
    call = [
        {"do": "call", "caller": caller, "url": url, "body": {}}
        for url in (peer.url + "/", stranger.url + "/", redirect)
    ]
    call[1]["method"] = call[2]["method"] = "GET"  # a write to the stranger is refused
    return call


@adapter_case
def a_write_to_an_unlisted_origin_needs_outside(s, caller):
    arrived, xid = [], s.tc.begin()
    url = s.world.stranger.on(
        lambda request: arrived.append(request) or (200, {"Content-Type": "application/json"}, b"{}")
    )
    post = {"do": "call", "caller": caller, "url": url, "body": {}}
    for steps, headers in ([block(post)], {}), ([block(catch(post))], {}), ([post], {"TX-XID": xid}):
        status, answer = fetch(s.url + "/run", {"steps": steps, "client": {}}, headers)
        if headers:
            same(status, 500)
        else:
            assert "origins" in answer["error"]["text"].lower() and "utside" in answer["error"]["text"], answer
            same(s.tc.outcome(answer["results"][0]), "Rollbacked")
    s.tc.decide(xid, "rollback")
    same(arrived, [])
    s.run(block(outside(post)))
    same(fetch(s.url + "/public/run", {"steps": [post], "client": {}})[1]["error"], None)
    same(len(arrived), 2)


@adapter_case
def the_xid_goes_to_listed_origins_only(s, caller):
    call = calls_to_each_origin(s, caller)
    xid, *seen = s.run(block(*call), call[0])
    same([(h.get("tx_xid"), h.get("tx-xid")) for h in seen], [(xid, xid)] + [(None, None)] * 3)
    assert not any("authorization" in h for h in seen), seen


@adapter_case
def either_header_binds_the_xid_for_one_request(s):
    for xid in ("orders:1:5", "[::1]:7090:9223372036854775807"):
        for headers in ({"TX_XID": xid}, {"tx-xid": xid}, {"TX_XID": xid, "TX-XID": xid}, {"TX-XID": f"{xid}, {xid}"}):
            same(fetch(s.url + "/required", {}, headers), (200, {"xid": xid}))
    same(s.run(XID), [None])
    same(fetch(s.url + "/required", {})[0], 400)


@adapter_case
def a_malformed_or_ambiguous_xid_is_rejected(s):
    wrong = [
        {"TX-XID": text}
        for text in (
            "",
            "5",
            "a:1:0",
            "a:1:x",
            "a':1:5",
            "a\\:1:5",
            "a b:1:5",
            "a%s:1:5",
            "a" * 200 + ":5",
            "a:1:5,a:1:6",
        )
    ] + [{"TX_XID": "a:1:5", "TX-XID": "a:1:6"}]
    for headers in wrong:
        same((headers, fetch(s.url + "/run", {"steps": []}, headers)[0]), (headers, 400))


# TCC, sagas and messages


@case
def tcc_confirms_once(s, db):
    note = unique()
    xid, result = s.run(block(s.tcc(note, db)))
    same((result, s.tc.outcome(xid)), ({"did": "try"}, "Committed"))
    same(s.effects(note, db), ["confirm", "try"])


@case
def a_try_has_the_headers_of_the_coordinators_calls(s):
    queries = []
    url = s.world.peer.on(lambda request: queries.append(parse_qs(urlsplit(request.path).query)))
    xid, seen = s.run(block({"do": "tcc", "url": url, "data": {}}))
    same(
        [seen.get(name) for name in ("tx_xid", "tx-xid", "idempotency-key", "authorization")],
        [xid, xid, f"{xid}/{queries[0]['branch_id'][0]}/try", None],
    )


@case
def a_failed_try_cannot_commit(s):
    note = unique()
    # Not "unknown", which would tell the caller to repeat the commit.
    for data, error in (({"refuse": ["try"]}, "refused"), ({"fail": ["try"]}, "rolled_back")):
        (first,) = s.run(block(s.tcc(note, **data)), error=error)
        (second,) = s.run(block(catch(s.tcc(note, **data))), error="rolled_back")
        same([s.tc.outcome(first), s.tc.outcome(second)], ["Rollbacked"] * 2)
    same(s.effects(note), [])


@case
def a_swallowed_unknown_registration_cannot_commit_even_if_the_rollback_is_lost(s):
    note = unique()
    for step in (s.tcc(note), {"do": "send", "delivery": s.delivery(note)}):
        relay = Relay(
            s.tc, branches=[lose_response, problem(401, "unauthenticated")], rollback=[problem(401, "unauthenticated")]
        )
        s.run(block(catch(step)), error="rolled_back", coordinator_url=[relay.url])
        assert "commit" not in relay.seen, relay.seen


@case
def a_held_global_lock_is_a_conflict(s):
    note, holder = unique(), s.tc.begin()
    step = s.tcc(note) | {"lock_keys": [{"table": "account", "key": [note]}]}
    s.run(step, xid=holder)
    s.run(block(step), error="conflict")
    same((s.tc.decide(holder, "commit"), s.effects(note)), ("Committed", ["confirm", "try"]))


@adapter_case
def duplicate_calls_work_once(s, db):
    note = unique()
    with ThreadPoolExecutor(4) as pool:
        for op in ("try", "confirm"):
            calls = [pool.submit(s.call, db, note, op, note=note) for _ in range(4)]
            same([call.result()[0] for call in calls], [200] * 4)
    same(s.effects(note, db), ["confirm", "try"])
    same(
        s.world.sql[db](
            "SELECT trans_type, branch_id, op, barrier_id, reason FROM barrier"
            f" WHERE gid = '{note}' AND create_time IS NOT NULL ORDER BY op"
        ),
        [("tcc", "7", "cancel", "01", "confirm")] + [("tcc", "7", op, "01", op) for op in ("confirm", "try")],
    )


@also_direct
@case
def an_early_compensation_is_empty_and_fences_the_late_call(s, db):
    for do, undo in (("try", "cancel"), ("action", "compensate")):
        note = unique()
        same([s.call(db, note, op, note=note)[0] for op in (undo, do, undo, do)], [200, 409, 200, 409])
        same(s.effects(note, db), [])


@case
def a_cancel_waits_for_a_try_that_is_running(s, db):
    note = unique()
    with ThreadPoolExecutor(1) as pool:
        cancels = []

        def cancel(_):
            cancels.append(pool.submit(s.call, db, note, "cancel", note=note))
            time.sleep(0.1)  # either order must give the same result

        same(s.call(db, note, "try", note=note, call=s.world.peer.on(cancel))[0], 200)
        same(cancels[0].result()[0], 200)
    same(s.effects(note, db), ["cancel", "try"])


@adapter_case
def a_refusal_or_an_error_leaves_no_trace(s, db):
    note = unique()
    same(s.call(db, note, "try", note=note, refuse=["try"]), (409, {"error": "NoMoney", "message": "too little"}))
    status, body = s.call(db, note, "try", note=note, fail=["try"])
    same((status, "secret" in str(body), s.effects(note, db)), (500, False, []))
    same(s.call(db, note, "try", note=note), (200, {"did": "try"}))


@adapter_case
def work_that_lost_its_local_transaction_is_no_success(s):
    """MySQL rolls back the victim of a deadlock, and accepts the COMMIT that follows."""
    note = unique()
    same(s.call("mysql", note, "try", note=note, work=["ROLLBACK"])[0], 500)
    # A cancel that waited for the try now inserts the try's row, as its fence.
    cancel = s.world.peer.on(lambda _: s.call("mysql", note, "cancel", note=note)[0])
    same(s.call("mysql", note, "try", note=note, work=["ROLLBACK"], call=cancel)[0], 500)
    same((s.call("mysql", note, "try", note=note)[0], s.effects(note, "mysql")), (409, []))

    (xid,) = s.run(catch(s.message("mysql", note) | {"work": ["ROLLBACK"]}))
    same((s.tc.outcome(xid), s.effects(note, "mysql")), ("Rollbacked", []))


@case
def a_malformed_participant_call_is_rejected(s):
    note = unique()
    for gid, op in (("", "try"), ("x" * 129, "try"), ("a b", "try"), (note, "launch")):
        same((gid, op, s.call(s.db, gid, op, note=note)[0]), (gid, op, 400))
    same(s.effects(note), [])


@adapter_case
def a_business_key_labels_transactions_and_messages(s):
    """It is not unique, and a request that has one is still repeated safely."""
    key, note = unique(), unique()
    relay = Relay(s.tc, transactions=[lose_response], messages=[lose_response])
    publish = {"do": "publish", "name": note, "deliveries": [s.delivery(note)]}
    steps = [block(), block(), publish, s.message(s.db, note)]
    xids = s.run(*[step | {"business_key": key} for step in steps], coordinator_url=[relay.url])
    same([s.tc.outcome(xid) for xid in xids], ["Committed"] * 4)
    found = s.tc.api("search?q=" + key)["transactions"]
    same([(t["xid"], t["business_key"]) for t in found], [(xid, key) for xid in xids[::-1]])


@case
def a_saga_runs_once_for_a_business_key(s):
    note = unique()
    first, second = s.run(*[s.saga(note, business_key=note)] * 2)
    same((second, s.tc.outcome(first["xid"])), (first, "Committed"))
    same(s.effects(note), ["action"])


@case
def a_repeated_start_with_other_content_is_rejected(s):
    note = unique()
    start = s.saga(note, business_key=note)
    (first,) = s.run(start)
    for other in (start | {"input": {"note": note, "at": 2}}, s.saga(note, s.info["barriers"][1], business_key=note)):
        s.run(other, error="rejected")
        same(s.error["code"], "idempotency_key_reused")
    same(s.effects(note), ["action"])


@also_direct
@case
def a_refused_step_compensates_the_saga(s):
    note = unique()
    saga = s.saga(note)
    saga["definition"]["steps"].append({"name": "two", "action": s.world.peer.on(lambda _: (409, {}, b"{}"))})
    (run,) = s.run(saga)
    same((run["status"], s.effects(note)), ("Rollbacked", ["action", "compensate"]))


@case
def a_refused_commit_rolls_back_a_failed_branch_but_not_a_saga(s):
    xid, url = s.tc.begin(), s.world.peer.url + "/"
    branch = s.tc.api(f"transactions/{xid}/branches", {"mode": "XA", "commit": url, "rollback": url})["branch"]
    s.tc.api(f"transactions/{xid}/branches/{branch}/report", {"status": "PhaseOne_Failed"})
    s.run({"do": "commit", "xid": xid}, error="rolled_back")
    same(s.tc.outcome(xid), "Rollbacked")

    release = threading.Event()
    saga = s.saga(unique(), wait_ms=0)
    saga["definition"]["steps"][0]["action"] = s.world.peer.on(lambda _: release.wait(LIMIT_S))
    (run,) = s.run(saga)
    try:
        s.run({"do": "commit", "xid": run["xid"]}, error="rejected")
    finally:
        release.set()
    same(s.tc.outcome(run["xid"]), "Committed")


@case
def a_message_is_published_once_for_a_key(s):
    note = unique()
    first, second = s.run(
        *[{"do": "publish", "name": "case", "idempotency_key": note, "deliveries": [s.delivery(note)]}] * 2
    )
    same((second, s.tc.outcome(first), s.effects(note)), (first, "Committed", ["action"]))


@case
def a_key_whose_message_was_cancelled_is_no_success(s):
    def cancelled(forward):
        return (
            200,
            {},
            json.dumps({"xid": "orders:1:5", "status": "Rollbacked", "finished": True, "existed": True}).encode(),
        )

    s.run(
        {"do": "publish", "name": "case", "deliveries": [s.delivery(unique())]},
        error="rolled_back",
        coordinator_url=[Relay(s.tc, messages=[cancelled]).url],
    )


@case
def a_message_in_a_block_is_delivered_only_on_commit(s):
    kept, dropped = unique(), unique()
    xids = s.run(
        block({"do": "send", "delivery": s.delivery(kept)}),
        catch(block({"do": "send", "delivery": s.delivery(dropped)}, FAIL)),
    )
    same([s.tc.outcome(xid) for xid in xids], ["Committed", "Rollbacked"])
    same((s.effects(kept), s.effects(dropped)), (["action"], []))


@also_direct
@case
def a_message_follows_its_local_transaction(s, db):
    kept, dropped = unique(), unique()
    relay = Relay(s.tc)
    steps = [s.message(db, kept, key=kept), catch(s.message(db, dropped, FAIL))]
    xids = s.run(outside(*steps), coordinator_url=[relay.url], xid="orders:1:5")
    same([s.tc.outcome(xid) for xid in xids], ["Committed", "Rollbacked"])
    same((s.effects(kept, db), s.effects(dropped, db)), (["action", "sent"], []))
    same([r for r in relay.seen if r in ("reserve", "submit", "abort")], ["reserve", "submit", "abort"])


@case
def the_checkback_delivers_a_message_whose_submit_was_lost(s, db):
    note = unique()
    relay = Relay(s.tc, submit=[problem(401, "unauthenticated")])
    (xid,) = s.run(s.message(db, note), coordinator_url=[relay.url])
    same((s.tc.status(xid), s.effects(note, db)), ("Begin", ["sent"]))
    query = urlencode({"gid": xid, "trans_type": "msg", "branch_id": "0", "op": "msg"})
    same([fetch(f"{s.url}/check/{db}?{query}")[0] for _ in range(2)], [200, 200])

    # The same by the coordinator, whose check-back comes while the transaction is open.
    note = unique()
    relay = Relay(s.tc, submit=[problem(401, "unauthenticated")])
    step = s.message(db, note, s.meanwhile(lambda _: time.sleep(0.3)), timeout_ms=250)
    _, answer = fetch(s.url + "/run", {"steps": [step], "client": {"coordinator_url": [relay.url]}})
    if answer["error"]:  # on a slow machine, the check-back came before the barrier row
        same((answer["error"]["kind"], s.effects(note, db)), ("rolled_back", []))
    else:
        same(s.tc.outcome(answer["results"][0]), "Committed")
        same(s.effects(note, db), ["action", "sent"])


@also_direct
@case
def a_checkback_fences_a_sender_that_is_late(s, db):
    def delay(forward):
        response = forward()
        s.tc.outcome(json.loads(response[2])["xid"])
        return response

    note = unique()
    s.run(s.message(db, note, timeout_ms=200), error="rolled_back", coordinator_url=[Relay(s.tc, messages=[delay]).url])
    same(s.effects(note, db), [])


# AT mode


@in_every_way
@adapter_case
def hook_ties_each_request_to_its_own_xid_in_a_pool(s, hook):
    """30 requests at once on 2 connections: 20 with an xid of their own, 10 with none."""
    s.need_proxy(hook)
    prefix = unique()
    xids = {f"{prefix}-{i}": s.tc.begin() if i % 3 else None for i in range(30)}
    together = threading.Barrier(len(xids))
    gather = s.meanwhile(lambda _: together.wait(LIMIT_S))
    with ThreadPoolExecutor(len(xids)) as pool:
        for request in [
            pool.submit(
                s.run,
                gather,
                sql(hook, "auto" if i % 2 else "commit", READ, insert(item)),
                xid=xid,
            )
            for i, (item, xid) in enumerate(xids.items())
        ]:
            request.result()
    left = set(xids)
    same(s.items(hook, prefix), left)
    for item, xid in xids.items():
        if xid:
            same(s.tc.decide(xid, "rollback"), "Rollbacked")
            left.remove(item)
            same(s.items(hook, prefix), left)


@in_every_way
@case
def hook_follows_the_blocks_of_one_request(s, hook):
    s.need_proxy(hook)
    p = unique()
    xids = s.run(
        sql(hook, "auto", READ),
        catch(
            block(
                sql(hook, "auto", insert(p + "a"), insert(p + "b")),
                sql(hook, "commit", insert(p + "c"), insert(p + "d")),
                FAIL,
            )
        ),
        sql(hook, "auto", insert(p + "-plain")),
        block(sql(hook, "rollback", insert(p + "e")), sql(hook, "commit", insert(p + "-kept"))),
    )
    same([s.tc.outcome(xid) for xid in xids], ["Rollbacked", "Committed"])
    same(s.items(hook, p), {p + "-plain", p + "-kept"})


@in_every_way
@case
def hook_leaves_the_connection_usable_after_an_error(s, hook):
    s.need_proxy(hook)
    for local in ("auto", "commit", "commit"):
        p = unique()  # right after the rollback of a key, its duplicate counts as a conflict
        (xid,) = s.run(block(sql(hook, local, insert(p), insert(p))), error="database")
        assert s.error["code"] in ("23505", "1062"), s.error
        same((s.tc.outcome(xid), s.items(hook, p)), ("Rollbacked", set()))
    s.run(sql(hook, "commit", insert(p)))
    same(s.items(hook, p), {p})
