"""The cases for every package's gRPC interceptors. They use plain grpcio, as a caller and as a mock callee."""

import itertools
import json
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple
from unittest.mock import ANY

import grpc
from cases import same
from direct_world import Direct
from world import LIMIT_S, LONG, OFFSET, SAMPLE, Process, command_for, free_port, until

KINDS = {"Unary": "unary_unary", "Upload": "stream_unary", "Download": "unary_stream", "Chat": "stream_stream"}
FAIL = {"op": "fail"}
LAG_S = 0.7  # for a probe to reach the end of its code, which nothing reports; a block waits 2 seconds
RETRY_POLICY = {
    "maxAttempts": 2,
    "initialBackoff": "0.01s",
    "maxBackoff": "0.01s",
    "backoffMultiplier": 1,
    "retryableStatusCodes": ["UNAVAILABLE"],
}
SERVICE_CONFIG = json.dumps({"methodConfig": [{"name": [{"service": "Mock"}], "retryPolicy": RETRY_POLICY}]})
CASES, PAIR_CASES = [], []
numbers = itertools.count(1000)


def case(*dimensions, cases=CASES):
    return lambda function: cases.extend((function, arguments) for arguments in itertools.product(*dimensions))


def insert(row, n="0", op="sql"):
    return {"op": op, "text": f"INSERT INTO items VALUES ('{row}', {n})"}


def add(row, n):
    return {"op": "sql", "text": f"UPDATE items SET n = n + {n} WHERE id = '{row}'"}


def block(*steps):
    return {"op": "block", "steps": steps}


def catch(*steps):
    return {"op": "catch", "steps": steps}


def call(address, method, requests, mode="wait", timeout_ms=60_000):
    return {
        "op": "call",
        "address": address,
        "method": method,
        "requests": requests,
        "mode": mode,
        "timeout_ms": timeout_ms,
    }


def requests_of(kind, steps):
    """A client stream has its steps in its second message."""
    return ["[]"] * KINDS[kind].startswith("stream") + [json.dumps(steps)]


class Result(NamedTuple):
    code: str
    replies: list[str]
    trailers: dict[str, str]
    details: str


class Mock:
    """A callee without Treaty. A request is the number of a function, which gets the call's context.

    It gives an empty receipt, unless that function sets other trailers.
    """

    def __init__(self):
        def serve(requests, context):
            action = self.actions[list(requests)[0].decode()]
            yield b"reply"
            if token := dict(context.invocation_metadata()).get("tx-call"):
                context.set_trailing_metadata([("tx-receipt", token)])
            action(context)

        self.actions = {}
        methods = dict.fromkeys(KINDS, grpc.stream_stream_rpc_method_handler(serve))
        methods["Unary"] = grpc.unary_unary_rpc_method_handler(
            lambda request, context: list(serve([request], context))[0]
        )
        services = "Mock", "Mock2", "Exempt", "grpc.health.v1.Health"
        handlers = [grpc.method_handlers_generic_handler(service, methods) for service in services]
        self.server = grpc.server(ThreadPoolExecutor(32), handlers)
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def step(self, action, kind="Unary", service="Mock", **options):
        self.actions[key := str(next(numbers))] = action
        return call(self.address, f"/{service}/{kind}", [key], **options)

    def noting_xid(self, xids):
        return self.step(lambda context: xids.append(dict(context.invocation_metadata())["tx-xid"]))


def refuse(context):
    context.abort(grpc.StatusCode.NOT_FOUND, "refused")


class Probe:
    def __init__(self, db, mock, name, command):
        self.db, self.tc, self.mock, self.name, self.port = db, db.tc, mock, name, free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.process = Process(
            command,
            f"{db.folder}/{name}.log",
            db.service_env()
            | {"PORT": str(self.port), "JOIN": "/Join/", "DATABASE_URL": db.url("shop")}
            | {"SERVICE_CONFIG": SERVICE_CONFIG, "TREATY_NO_RECEIPTS": "Exempt,Mock2/Unary"},
        ).start()
        self.channel = grpc.insecure_channel(self.address)

    def __str__(self):
        return self.name

    def step(self, kind, *steps, **options):
        """The step with which another probe calls this one."""
        return call(self.address, "/Join/" + kind, requests_of(kind, steps), **options)

    def ask(self, service, kind, steps, metadata=()):
        stream = self.channel.stream_stream(f"/{service}/{kind}", str.encode, bytes.decode)(
            iter(requests_of(kind, steps)), metadata=metadata, timeout=LIMIT_S
        )
        try:
            replies = list(stream)
        except grpc.RpcError:
            replies = []
        return Result(stream.code().name, replies, dict(stream.trailing_metadata()), stream.details())

    def join(self, xid, kind, *steps):
        return self.ask("Join", kind, steps, [("tx-xid", xid), ("tx-queue", xid)])

    def transact(self, *steps, xids=None):
        """Whether a block of these steps commits. Its report must agree with the coordinator and the database."""
        xids, row = [] if xids is None else xids, next(numbers)
        result = self.ask("Public", "Unary", [block(self.mock.noting_xid(xids), insert(row), *steps)])
        committed = result.code == "OK"
        same((self.tc.outcome(xids[-1]), self.value(row)), ("Committed", 0) if committed else ("Rollbacked", None))
        return committed

    def end(self, xid, how):
        self.tc.decide(xid, how)
        self.tc.outcome(xid)

    def value(self, row):
        return next((int(n) for (n,) in self.db.admin(f"SELECT n FROM items WHERE id = '{row}'")), None)

    def held_row(self):
        """A row with the value 0, and a transaction that has changed it."""
        row, rival = next(numbers), self.tc.begin()
        self.db.admin(insert(row)["text"])
        same(self.join(rival, "Unary", add(row, 100)).code, "OK")
        return row, rival

    def waiters_for(self, holder):
        return {edge["waiter"] for edge in self.tc.api("waits")["edges"] if edge["holder"] == holder}


@case(KINDS)
def a_callee_joins_by_either_key(p, kind):
    for service, key, how, value in ("Join", "tx-xid", "commit", 0), ("May", "tx_xid", "rollback", None):
        xid, row = p.tc.begin(), next(numbers)
        result = p.ask(service, kind, [insert(row)], [(key, xid)])
        same((result.code, result.replies, p.value(row)), ("OK", [xid] * (1 + KINDS[kind].endswith("stream")), 0))
        p.end(xid, how)
        same(p.value(row), value)


@case(KINDS)
def a_missing_or_bad_xid_is_refused(p, kind):
    row, xid = next(numbers), ("tx-xid", "a:1:1")
    bad = [("tx-xid", "")], [("tx-xid", "it's")], [xid, ("tx_xid", "a:1:2")], [xid, ("tx-xid", "a:1:2")]
    for service, metadata in [("Join", []), *itertools.product(("Join", "May"), bad)]:
        same(p.ask(service, kind, [insert(row)], metadata).code, "FAILED_PRECONDITION")
    same(p.value(row), None)


@case()
def a_malformed_method_name_stops_the_server(p):
    server = Process(p.process.argv, p.process.log + ".malformed", p.process.env | {"JOIN": "Join/Unary"}).start()
    assert server.process.wait(LIMIT_S) and "is not of the form /package.Service/Method" in server.log_text(), (
        server.tail()
    )


@case(KINDS)
def other_methods_run_outside(p, kind):
    xid, joins = p.tc.begin(), kind == "Chat"
    optional, public = next(numbers), next(numbers)
    same(set(p.ask("May", kind, [insert(optional)]).replies), {"outside"})
    for steps in [insert(public)], []:
        same(set(p.ask("Public", kind, steps, [("tx-xid", xid)]).replies), {xid if joins else "outside"})
    p.end(xid, "rollback")
    same((p.value(optional), p.value(public)), (0, None if joins else 0))
    same(p.process.log_text().count(f"/Public/{kind} got an xid"), 0 if joins else 1)


@case(KINDS if LONG else ["Unary"])
def an_open_local_transaction_fails_the_call(p, kind):
    xid = p.tc.begin()
    result = p.join(xid, kind, insert(next(numbers), op="open"))
    assert result.code == "INTERNAL" and xid in result.details, result


@case(KINDS if LONG else ["Upload", "Download"], ["succeeds", "fails"])
def the_status_waits_for_a_write(p, kind, fate):
    xid, row = p.tc.begin(), next(numbers)

    def unlock_later(context):
        until("the write waits", lambda: p.db.admin(f"SELECT 1 FROM pg_locks WHERE objid = {row} AND NOT granted"))
        threading.Timer(LAG_S, p.db.admin, [f"SELECT pg_advisory_unlock({row})"]).start()

    p.db.admin(f"SELECT pg_advisory_lock({row})")
    zero = f"length(pg_advisory_xact_lock({row})::text)"
    result = p.join(
        xid, kind, insert(row, zero if fate == "succeeds" else "1 / " + zero, "spawn"), p.mock.step(unlock_later)
    )
    same((result.code, p.value(row)), ("OK", 0) if fate == "succeeds" else ("INTERNAL", None))


@case(KINDS)
def only_an_error_after_a_conflict_is_marked(p, kind):
    row, rival = p.held_row()
    for steps, code, keys in (
        ([add(row, 1)], "UNKNOWN", {"tx-conflict", "tx-conflict-row"}),
        ([catch(add(row, 1)), FAIL], "OUT_OF_RANGE", {"tx-conflict", "tx-conflict-row", "own"}),
        ([catch(add(row, 1))], "INTERNAL", {"tx-conflict", "tx-conflict-row"}),
        ([catch(add(row, 1)), insert(next(numbers))], "INTERNAL", {"tx-conflict", "tx-conflict-row"}),
        ([FAIL], "OUT_OF_RANGE", {"own"}),
    ):
        xid = p.tc.begin()
        result = p.join(xid, kind, *steps)
        same(
            (result.code, result.trailers.keys() - {"date"}, result.trailers.get("tx-conflict", xid)), (code, keys, xid)
        )
    p.end(rival, "rollback")


@case(KINDS)
def a_caller_sends_only_its_own_xid(p, kind):
    seen, xid = [], p.tc.begin()
    step = p.mock.step(
        lambda context: seen.append(
            sorted(tuple(pair) for pair in context.invocation_metadata() if pair[0].startswith(("tx", "own")))
        ),
        kind,
    )
    results = (
        p.join(xid, "Unary", step),
        p.ask("Join", "Unary", [step], [("tx-xid", xid)]),
        p.ask("Public", "Unary", [step]),
    )
    same([result.code for result in results], ["OK"] * 3)
    own, xids = ("own", "kept"), [("tx-xid", xid), ("tx_xid", xid)]
    asks = ("tx-call", ANY)
    same(seen, [[own, asks, ("tx-queue", xid), *xids], [own, asks, *xids], [own]])


@case(["succeeds", "fails", "hangs"])
def a_block_waits_for_an_unawaited_call(p, fate):
    both, over, xids, statuses = threading.Barrier(2), threading.Event(), [], []

    def slow(context):
        both.wait(LIMIT_S)
        over.wait(LIMIT_S if fate == "hangs" else LAG_S)
        statuses.append(p.tc.status(xids[0]))
        if fate == "fails":
            refuse(context)

    committed = p.transact(p.mock.step(slow, mode="detach"), p.mock.step(lambda context: both.wait(LIMIT_S)), xids=xids)
    same((committed, statuses), (fate == "succeeds", [] if fate == "hangs" else ["Begin"]))
    over.set()


@case(KINDS)
def a_caught_error_rolls_back_only_for_a_stream(p, kind):
    step = catch(p.mock.step(refuse, kind))
    same(p.transact(step), kind == "Unary")
    same(p.join(p.tc.begin(), "Unary", step).code, "OK" if kind == "Unary" else "INTERNAL")


@case()
def an_abandoned_stream_rolls_back(p):
    over = threading.Event()
    assert not p.transact(p.mock.step(lambda context: over.wait(LIMIT_S), "Download", mode="abandon"))
    over.set()


@case()
def a_conflict_of_another_xid_is_not_retried(p):
    def mark(context):
        context.set_trailing_metadata([("tx-conflict", "other:1:1")])
        refuse(context)

    xids = []
    same((p.transact(p.mock.step(mark), xids=xids), len(xids)), (False, 1))


@case()
def concurrent_calls_keep_their_xids(p):
    def one(number):
        row, commits = next(numbers), number % 3 > 0
        same(p.transact(p.step(list(KINDS)[number % 4], insert(row)), *[FAIL] * (not commits)), commits)
        same(p.value(row), 0 if commits else None)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(one, range(48 if LONG else 8)))


def a_handler_may_commit_after_its_answer(p):
    xid, row, early = p.tc.begin(), next(numbers), {"op": "early"}
    same((p.join(xid, "Unary", early, insert(row, "length(pg_sleep(0.3)::text)")).code, p.value(row)), ("OK", 0))
    assert p.join(xid, "Unary", early, insert(row)).code in ("UNKNOWN", "INTERNAL")
    other = p.tc.begin()
    same(p.join(other, "Unary", early, add(row, 1)).trailers["tx-conflict"], other)


def a_status_waits_for_the_handlers_own_block(p):
    early, broken = {"op": "early"}, {"op": "sql", "text": "SELECT 1 / 0"}
    assert p.transact(early)
    assert not p.transact(early, broken)
    same(p.ask("Public", "Unary", [catch(block(early, broken))]).code, "ABORTED")
    (row, rival), xids = p.held_row(), []
    same((p.transact(early, add(row, 1), xids=xids), len(xids)), (False, 1))
    p.end(rival, "rollback")
    result = p.ask("Public", "Unary", [block(p.mock.noting_xid(xids), add(row, 1), {"op": "decline"})])
    same((result.code, p.tc.outcome(xids[-1]), p.value(row)), ("OUT_OF_RANGE", "Rollbacked", 0))


@case(KINDS, cases=PAIR_CASES)
def a_rollback_undoes_the_write_of(p, callee, kind):
    row, seen = next(numbers), []
    assert not p.transact(callee.step(kind, insert(row)), p.mock.step(lambda context: seen.append(p.value(row))), FAIL)
    same((seen, p.value(row)), ([0], None))


@case(KINDS, cases=PAIR_CASES)
def a_conflict_is_retried_through(p, callee, kind):
    (row, rival), xids = p.held_row(), []
    with ThreadPoolExecutor(1) as pool:
        buyer = pool.submit(p.transact, callee.step(kind, p.step(kind, add(row, 1))), xids=xids)
        # A caller that lost the row would try again instead of queueing, so only a new xid counts.
        until("the next attempt queues", lambda: buyer.done() or len(xids) > 1 or p.waiters_for(rival) - set(xids))
        attempts = len(xids)
        p.end(rival, "rollback")
    same((attempts, buyer.result(), p.value(row)), (1, True, 1))


@case(cases=PAIR_CASES)
def no_write_outlives_the_deadline_at(p, callee):
    row = next(numbers)
    p.db.admin(f"SELECT pg_advisory_lock({row})")
    assert not p.transact(
        callee.step("Unary", insert(row, f"length(pg_advisory_xact_lock({row})::text)"), timeout_ms=500)
    )
    p.db.admin(f"SELECT pg_advisory_unlock({row})")
    until("the write has ended", lambda: not p.db.admin(f"SELECT 1 FROM pg_locks WHERE objid = {row}"))
    same(p.value(row), None)


def run_probe(p, callees, cases, pair_cases, words):
    pairs = [(function, (callee, *arguments)) for callee in callees for function, arguments in pair_cases]
    results = []
    own = [(a_handler_may_commit_after_its_answer, ()), (a_status_waits_for_the_handlers_own_block, ())]
    for function, arguments in cases + pairs + own * (p.name == "java"):
        name, began = " ".join(map(str, (f"{p}:", function.__name__, *arguments))), time.monotonic()
        if all(word in name for word in words):
            try:
                function(p, *arguments)
                print(f"ok {time.monotonic() - began:5.2f}s {name}\n", end="", flush=True)
                results.append(True)
            except Exception, SystemExit:
                print(
                    f"FAILED {name}\n{traceback.format_exc()}--- the end of its log\n{p.process.tail()}\n"
                    f"to repeat: {command_for(sys.argv[0], p.db.build, name)}\n",
                    end="",
                    flush=True,
                )
                results.append(False)
    return results


def share_of(cases, i):
    """With SAMPLE=1, the ith probe runs every second variant of a case that has several."""
    groups = [list(group) for _, group in itertools.groupby(cases, lambda case: case[0])]
    return [case for group in groups for case in group[(i + OFFSET) % 2 :: 2] or group] if SAMPLE else cases


def run(world, commands, receipts, words):
    db, mock = Direct(world), Mock()
    db.install()
    probes = [Probe(db, mock, name, command) for name, command in commands.items() if LONG or name != "mixed"]
    for p in probes:
        p.process.listening(p.port)
    runs, cases = [], (CASES + receipts.CASES, PAIR_CASES + receipts.PAIR_CASES)
    with ThreadPoolExecutor(len(probes)) as pool:
        for i, p in enumerate(probes):
            callees = probes if LONG else [probes[(i - 2) % len(probes)]]
            runs.append(pool.submit(run_probe, p, callees, *(share_of(each, i) for each in cases), words))
    results = [result for one in runs for result in one.result()]
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1
