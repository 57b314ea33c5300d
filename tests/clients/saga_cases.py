"""Sagas as code. README.md describes the saga that every test service has.

The oracles are the table `effects` and the ledger of an outside bank. The coordinator
reaches the service through a relay, which sees every step boundary.
"""

import json
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from http.client import HTTPException
from itertools import cycle
from typing import Any
from urllib.parse import parse_qs, urlsplit

from cases import FAIL, Service, adapter_case, block, case, same, unique
from world import LIMIT_S, LONG, SAMPLE, Coordinator, World, fetch, until

Json = dict[str, Any]
Reply = tuple[int, Json, bytes]
SOLD = ["reserve", "charge", "ship", "mail"]
ANSWER = {"by": 'Zoë "🙂"'}


def reply(status: int, body: object) -> Reply:
    return status, {"TX-Receipt": "participant"}, json.dumps(body).encode()


class Order:
    """One run. `fault(point)` says whether the call is lost at that point."""

    def __init__(
        self,
        s: Service,
        db: str | None = None,
        *,
        refuse: tuple[str, ...] = ("voucher",),
        fault: Callable[[str], bool] = lambda point: False,
        **members: Any,
    ) -> None:
        self.s, self.db, self.refuse, self.fault, self.note = s, db or s.db, refuse, fault, unique()
        self.tc = s.tc
        self.ledger: dict[str, Json] = {}
        self.undone: dict[str, Json | None] = {}
        self.points: list[str] = []
        self.calls: list[tuple[str, Json, tuple[int, Any]]] = []
        self.rewrite: Callable[[Json], object] = lambda body: None
        self.request = {
            "definition": {"name": "order", "code": s.world.peer.on(self.relay)},
            "business_key": self.note,
            "input": {"note": self.note, "bank": s.world.peer.on(self.bank), "extra": [], "timeout": 600000, **members},
        }

    def start(self, answer: str | None = None) -> "Order":
        self.xid = self.s.run({"do": "saga", **self.request})[0]["xid"]
        if answer:
            self.answer(answer)
        return self

    def answer(self, verb: str, error: str | None = None, **address: str) -> None:
        self.s.run({"do": verb, "data": ANSWER, **(address or {"business_key": self.note})}, error=error)

    def is_lost(self, point: str) -> bool:
        self.points.append(point)
        return self.fault(point)

    def relay(self, request: Any) -> Reply:
        query, body = urlsplit(request.path).query, json.loads(request.body)
        call = f"{parse_qs(query)['op'][0]} {body.get('step', {}).get('name', len(body['journal']))}"
        self.rewrite(body)
        if self.is_lost("before " + call):
            return reply(502, {})
        url = f"{self.s.url}/saga/{self.db}?{query}"
        try:
            response = fetch(url, body, {"TX-XID": request.headers["TX_XID"]})
        except OSError, HTTPException:
            return reply(502, {})
        if isinstance(response[1], str):  # the service died in the middle of its response
            return reply(502, {})
        self.calls.append((url, body, response))
        return reply(502, {}) if response[0] != 500 and self.is_lost("after " + call) else reply(*response)

    def bank(self, request: Any) -> Reply:
        call = json.loads(request.body)
        name, key = call["name"], call["key"]
        if self.is_lost("entering " + name):
            return reply(200, {"fail": True})
        answer: Json = {}
        if name.startswith("undo "):
            self.undone[key] = call["result"]
        elif name in self.refuse or key in self.undone:
            answer = {"refuse": True}
        else:
            answer = self.ledger.setdefault(key, {"name": name, "id": unique()})
        return reply(200, {"fail": True} if self.is_lost("leaving " + name) else answer)

    def show(self) -> Json:
        return self.tc.api("sagas/" + self.xid)

    def reaches(self, name: str, state: str) -> None:
        until(f"{name} is {state}", lambda: (name, state) in self.path())

    def path(self) -> list[tuple[str, str]]:
        return [("undo " * ("of" in task) + task["state"], task["is"]) for task in self.show()["run"]["path"]]

    def judge(self, status: str, standing: list[str], undone: tuple[str, ...] = ()) -> Json:
        """`undone` are the steps that committed and were compensated, newest first."""
        same(self.tc.outcome(self.xid), status)
        same([entry["name"] for key, entry in self.ledger.items() if key not in self.undone], standing)
        same(self.s.effects(self.note, self.db), sorted([*standing, *undone, *("undo " + name for name in undone)]))
        same(
            [result for result in self.undone.values() if result],
            [entry for name in undone for entry in self.ledger.values() if entry["name"] == name],
        )
        return self.show()["run"]

    def judge_answer(self, verb: str) -> None:
        if verb == "complete":
            same(
                self.judge("Committed", SOLD)["data"]["result"],
                {
                    "seat": next(iter(self.ledger.values())),
                    "answer": ANSWER,
                    "version": 2,
                    "caught": "NoMoney: too little",
                },
            )
        else:
            run = self.judge("Rollbacked", [], ("charge", "reserve"))
            same((run["error"], run["message"], run.get("uncompensated") or []), ("Declined", "no thanks", []))


@cache
def hasty_coordinator(world: World) -> Coordinator:
    return (
        Coordinator(
            world,
            "hasty-" + unique(),
            "--command-timeout",
            "1200ms",
            "--call-timeout",
            "1200ms",
            "--saga-ask-again",
            "50ms",
            "--http-targets",
            "loopback",
        )
        .start()
        .ready()
    )


class Script(Order):
    """A run that follows a list of steps. Its coordinator gives up on a call early, and needs no relay."""

    def __init__(self, s: Service, *script: Json, db: str | None = None, relayed: bool = False, **more: Any) -> None:
        super().__init__(s, db, script=list(script), **more)
        self.tc = hasty_coordinator(s.world)
        if not relayed:
            self.request["definition"]["code"] = f"{s.url}/saga/{self.db}"

    def begin(self, **members: Any) -> "Script":
        self.xid = self.tc.api("sagas", self.request | members)["xid"]
        return self

    def fails_with(self, *words: str) -> None:
        until(f"last_error has {words}", lambda: all(word in str(self.show()["last_error"]) for word in words))

    def order(self, verb: str, **body: Any) -> None:
        self.tc.api(f"sagas/{self.xid}/{verb}", {"reason": "test", **body})


def undoable(name: str, **options: Any) -> Json:
    return {"name": name, "undo": True, **options}


@contextmanager
def hanging_at(target: str) -> Iterator[Callable[[str], bool]]:
    """A fault that holds up the bank at that point until the block ends."""
    release = threading.Event()
    try:
        yield lambda point: point == target and not release.wait(3 * LIMIT_S)
    finally:
        release.set()


@adapter_case
def saga_code_never_takes_one_step_of_a_loop_for_another(s: Service) -> None:
    loop = [undoable("reserve", argument=item) for item in "abc"]
    run = Script(s, *loop, undoable("voucher"), relayed=True)
    run.rewrite = lambda body: body["journal"] and body["input"].update(script=loop[::-1])
    run.begin().fails_with('step 1, "reserve", had another argument')
    same(s.effects(run.note), ["reserve a"])
    # The journal of a run that began before the code had arguments.
    run.rewrite = lambda body: [entry.pop("argument", None) for entry in body["journal"]]
    run.judge("Rollbacked", [], ("reserve c", "reserve b", "reserve a"))

    run = Script(s, undoable("reserve"), undoable("reserve")).begin()
    run.fails_with('step "reserve" repeats without an argument')
    run.order("compensate")
    run.judge("Rollbacked", [], ("reserve",))


@adapter_case
def saga_code_completes_a_step_that_outlasts_its_calls(s: Service) -> None:
    with hanging_at("entering render") as fault:
        runs = [
            Script(s, undoable("render", **limits), fault=fault).begin()
            for limits in ({}, {"max_attempts": 1}, {"max_attempts": 1, "timeout_ms": 600000})
        ]
        for run in runs:
            until("the step is polled", lambda run=run: run.path() and run.show()["run"]["path"][-1]["attempts"] > 2)
        Script(s, undoable("quick")).begin().judge("Committed", ["quick"])
    for run in runs:
        run.judge("Committed", ["render"])
        same(run.points.count("entering render"), 1)


@adapter_case
def saga_code_catches_a_step_whose_attempts_are_used_up(s: Service, db: str) -> None:
    charge = undoable("charge", max_attempts=3)
    run = Script(s, charge | {"catch": True}, undoable("invoice"), db=db, fault="leaving charge".__eq__).begin()
    error = run.judge("Committed", ["invoice"])["data"]["result"][0]
    assert "attempts_exhausted" in error and "failed with" in error and "bank is down" not in error, error
    same((run.points.count("entering charge"), run.points.count("entering undo charge")), (3, 1))

    run = Script(s, undoable("seat"), charge, db=db, fault="leaving charge".__eq__).begin()
    same(run.judge("Rollbacked", [], ("seat",))["error"], "attempts_exhausted")

    # The last attempt has committed, and only its response is lost.
    run = Script(s, {"name": "record", "max_attempts": 1, "timeout_ms": 700}, db=db, relayed=True)
    run.fault = lambda point: point == "after action record" and "give_up" not in run.calls[-1][1]
    run.begin().judge("Committed", ["record"])


@adapter_case
def saga_code_gives_up_on_a_step_that_hangs(s: Service) -> None:
    with hanging_at("leaving charge") as fault:
        run = Script(
            s, undoable("charge", max_attempts=1, timeout_ms=300, catch=True), undoable("invoice"), fault=fault
        ).begin()
        run.reaches("invoice", "done")
    assert "attempts_exhausted" in run.judge("Committed", ["invoice"])["data"]["result"][0]

    # An attempt that fails after its call has ended counts too, and a poll starts no other.
    run = Script(
        s, undoable("charge", max_attempts=2), fault=lambda point: point == "leaving charge" and not time.sleep(1.3)
    )
    run.begin().judge("Rollbacked", [])
    same(run.points.count("entering charge"), 2)


@adapter_case
def saga_code_counts_only_calls_that_start_the_action(s: Service) -> None:
    # Old replicas take two calls in three. The first attempt fails, and so both are needed.
    run = Script(s, undoable("charge", max_attempts=2), relayed=True)
    run.rewrite = lambda body: "step" in body and len(run.calls) % 3 and body.update(version=3)
    run.fault = lambda point: point == "entering charge" and run.points.count(point) == 1
    run.begin().judge("Committed", ["charge"])

    # An action that ignores its timeout is one attempt however long it runs, and cannot commit.
    with hanging_at("leaving charge") as fault:
        run = Script(s, undoable("charge", max_attempts=2, timeout_ms=1100), deaf=True)
        run.fault = lambda point: run.points.count(point) == 1 and fault(point)
        run.begin()
        until(
            "calls are turned away, or the action was cancelled",
            lambda: run.show()["finished"] or (run.path() and run.show()["run"]["path"][-1]["attempts"] > 3),
        )
    run.judge("Committed", ["charge"])
    same(run.points.count("entering charge"), 2)


@adapter_case
def saga_code_keeps_its_limits_when_hung_steps_fill_the_pool(s: Service) -> None:
    script = undoable("hang", timeout_ms=500, max_attempts=1, catch=True), undoable("fallback")
    with hanging_at("entering hang") as fault:
        runs = [Script(s, *script, fault=fault, deaf=True).begin() for _ in range(11)]
        for run in runs:
            run.reaches("fallback", "done")
    for run in runs:
        run.judge("Committed", ["fallback"])

    # Steps without a timeout keep their connections, and a run that waits for one says so.
    runs = []
    with hanging_at("entering hang") as fault:
        while not runs or runs[-1].show()["finished"]:
            assert len(runs) < 100, "the pool has no limit"
            hung = Script(s, undoable("hang"), fault=fault).begin()
            until("the step holds a connection", lambda hung=hung: hung.points)
            runs += [hung, probe := Script(s, undoable("probe", timeout_ms=1000, max_attempts=1)).begin()]
            until("the probe ends or fails", lambda probe=probe: probe.show()["finished"] or probe.show()["last_error"])
        runs[-1].fails_with("pool gave no connection")
    for run, name in zip(runs, cycle(("hang", "probe"))):
        run.judge("Committed", [name])


saga_code_keeps_its_limits_when_hung_steps_fill_the_pool.needs = "shares_connections"


@adapter_case
def saga_code_does_not_repeat_an_action_that_the_function_overtakes(s: Service) -> None:
    run = Script(
        s,
        {"name": "ups", "race": undoable("dhl")},
        fault=lambda point: point == "entering dhl" and bool(time.sleep(0.4)),
    ).begin()
    until(
        "the run ends or is retried",
        lambda: run.show()["finished"] or run.path() and run.show()["run"]["path"][-1]["attempts"] > 2,
    )
    attempts = run.points.count("entering dhl")
    assert attempts <= [name for name, _ in run.path()].count("dhl"), (run.points, run.path())
    if not run.show()["finished"]:
        run.order("compensate")
    run.tc.outcome(run.xid)


@case
def saga_code_tells_a_bug_between_steps_from_a_failed_action(s: Service) -> None:
    run = Script(s, undoable("seat"), {"name": "bug", "bug": "a secret"}).begin()
    run.fails_with("the saga's function failed with", "outside its steps")
    assert "a secret" not in json.dumps(run.show()["history"])
    run.order("compensate")
    run.judge("Rollbacked", [], ("seat",))


@case
def saga_code_resumes_a_step_whose_attempts_are_used_up(s: Service, db: str) -> None:
    ship, mail = {"name": "ship", "pivot": True, "max_attempts": 1}, undoable("mail", max_attempts=1)
    for name, hung in (("ship", "ship"), ("mail", "fail")):
        # The bank books each attempt under its key, so a new key would show as a second entry.
        run = Script(s, ship, mail, undoable("invoice"), db=db, relayed=True, fault=f"leaving {name}".__eq__).begin()
        for attempts in (1, 2):
            run.reaches(hung, "hung")
            same(run.points.count("entering " + name), attempts)
            if attempts == 2:
                run.fault = lambda point: False
            run.order("forward")
        run.judge("Committed", ["ship", "mail", "invoice"])
        for url, body, _ in run.calls:  # late duplicates from every round
            fetch(url, body)
        same(run.points.count("entering " + name), 3)
        run.judge("Committed", ["ship", "mail", "invoice"])


@case
def saga_code_undoes_a_resumed_step_whose_response_was_lost(s: Service) -> None:
    run = Script(
        s, {"name": "ship", "pivot": True}, undoable("mail", max_attempts=1), relayed=True, fault="entering mail".__eq__
    ).begin()
    run.reaches("fail", "hung")
    run.fault = "after action mail".__eq__
    run.order("forward")
    until("the response is lost", lambda: "leaving mail" in run.points and run.show()["run"]["path"][1].get("error"))
    run.order("compensate")
    run.judge("Rollbacked", ["ship"], ("mail",))


@case
def saga_code_goes_on_after_a_skipped_step_past_its_point_of_no_return(s: Service) -> None:
    script = {"name": "ship", "pivot": True}, {"name": "mail", "harmless": True, "max_attempts": 1}, undoable("invoice")
    for cause in ({"refuse": ("mail",)}, {"fault": "entering mail".__eq__}):
        for task in (None, "mail", "fail"):
            run = Script(s, *script, **cause).begin()
            run.reaches("fail", "hung")
            tasks = {entry["state"]: {"task": entry["task"]} for entry in run.show()["run"]["path"]}
            run.order("skip", result={"by": "hand"}, **tasks.get(task, {}))
            same(run.judge("Committed", ["ship", "invoice"])["data"]["result"][1], {"by": "hand"})


@case
def saga_code_with_overlapping_steps_says_so_and_is_compensated(s: Service) -> None:
    trip = [undoable("car"), undoable("hotel")]
    for style in ("tasks", "promises"):
        script = [undoable("card"), {"name": style, "together": trip}]
        run = Script(s, *script).begin()
        run.fails_with("steps run one at a time", '"hotel"')
        run.order("compensate")
        run.judge("Rollbacked", [], ("card",))

        # A run that had begun one of them.
        run = Script(s, script[0], trip[0], {"name": "go", "wait": True, "timeout_ms": 600000}, relayed=True).begin()
        run.reaches("go", "awaiting")
        run.rewrite = lambda body, script=script: body["input"].update(script=script)
        run.order("compensate")
        run.judge("Rollbacked", [], ("car", "card"))


saga_code_with_overlapping_steps_says_so_and_is_compensated.needs = "shares_connections"


@adapter_case
def saga_code_refunds_every_payment_that_a_wait_has_taken(s: Service, db: str) -> None:
    for answer, is_early in (("complete", False), ("complete", True), ("refuse", True)):
        with hanging_at("entering seat" if is_early else "") as fault:
            run = Script(
                s,
                undoable("seat"),
                undoable("paid", wait=True, timeout_ms=600000),
                undoable("voucher"),
                db=db,
                fault=fault,
            ).begin()
            if not is_early:
                run.reaches("paid", "awaiting")
            run.order(answer, step="paid", **{"result": ANSWER} if answer == "complete" else {})
        same(run.tc.outcome(run.xid), "Rollbacked")
        refunds = ["undo paid"] * (answer == "complete")
        same(s.effects(run.note, db), ["seat", *refunds, "undo seat"])
        same(list(run.undone.values())[:-1], [ANSWER] * len(refunds))


@case
def saga_code_keeps_its_deadline_at_a_harmless_step(s: Service) -> None:
    run = Script(
        s, undoable("seat"), {"name": "mail", "harmless": True}, undoable("card"), fault="entering mail".__eq__
    )
    same(run.begin(deadline_ms=700).judge("Rollbacked", [], ("seat",))["error"], "deadline")


@adapter_case
def saga_code_replays_a_stored_run_against_changed_code(s: Service) -> None:
    script = [
        undoable("reserve", argument="a"),
        undoable("voucher", catch=True),
        {"name": "go", "wait": True, "timeout_ms": 600000},
    ]
    run = Script(s, *script).begin()
    run.reaches("go", "awaiting")
    stored = [run.show()]
    run.order("complete", step="go", result={})
    run.judge("Committed", ["reserve a"])
    stored.append(run.show())
    points = list(run.points)
    changes = [
        (script, None),
        ([*script, undoable("added")], None),
        (script[:2], '"go"'),
        (script[1:], '"reserve"'),
        ([undoable("reserve", argument="b"), *script[1:]], "another argument"),
        ([script[0], undoable("voucher"), script[2]], '"go"'),
    ]
    for document in stored:
        replays = [
            {
                "name": "replay",
                "catch": True,
                "replay": document | {"run": document["run"] | {"data": document["run"]["data"] | {"script": changed}}},
            }
            for changed, _ in changes
        ]
        errors = Script(s, *replays).begin().judge("Committed", [])["data"]["result"]
        for error, (_, words) in zip(errors, changes, strict=True):
            assert words in error and run.xid in error if words else error is None, (error, words)
    same(run.points, points)


@adapter_case
def saga_code_survives_lost_calls_and_late_duplicates(s: Service, db: str) -> None:
    def losing_first_responses() -> Order:
        order = Order(s, db, fault=lambda point: point.startswith("after") and order.points.count(point) == 1)
        return order

    orders = {verb: losing_first_responses().start(verb) for verb in ("complete", "refuse")}
    for verb, order in orders.items():
        order.judge_answer(verb)
        order.refuse = ()
        for url, body, response in order.calls:
            if response[0] != 500:  # SQLite may have been busy
                same(fetch(url, body), response)
        order.judge_answer(verb)


def kill_at(s: Service, db: str, *groups: list[tuple[str, str]]) -> None:
    """Stops one run at each (point, answer), group by group, and then kills the service."""
    restarted, orders = threading.Event(), []

    def stop_at(target: str, verb: str) -> Order:
        def fault(point: str) -> bool:
            return target in order.points and not restarted.is_set() and restarted.wait(3 * LIMIT_S)

        order = Order(s, db, fault=fault)
        return order.start(verb)

    try:
        for group in groups:
            orders.extend((point, verb, stop_at(point, verb)) for point, verb in group)
            until("every run is at its point", lambda: all(point in order.points for point, _, order in orders))
        s.world.service.kill()
        s.world.service.start().listening(s.world.service_port)
    finally:
        restarted.set()
    for _, verb, order in orders:
        order.judge_answer(verb)


@case
def saga_code_survives_kills_at_every_boundary_and_inside_every_step(s: Service) -> None:
    for db in [db for db in s.info["barriers"] if db != "sqlite"] if LONG else [s.db]:
        verbs = {}
        for verb in ("refuse", "complete"):
            order = Order(s, db).start(verb)
            order.judge_answer(verb)
            verbs.update(dict.fromkeys(order.points, verb))
        boundaries = [item for item in verbs.items() if item[0].startswith(("before", "after"))]
        inside = [item for item in verbs.items() if item not in boundaries]
        same((len(boundaries), len(inside)), (22, 14))
        rounds = 1 if SAMPLE and s.language != "go" else 4  # the other services take seconds to restart
        for n in range(rounds):  # a run inside a step holds a connection, and the smallest pool has four
            kill_at(s, db, boundaries[n::4], inside[n::4])


@case
def saga_code_shows_its_own_names_and_takes_one_answer(s: Service) -> None:
    order = Order(s).start()
    order.reaches("confirmed", "awaiting")
    same(
        order.path(),
        [
            ("reserve", "done"),
            ("voucher", "refused"),
            ("charge", "done"),
            ("cool-off", "done"),
            ("confirmed", "awaiting"),
        ],
    )
    for name, _ in order.path():
        until(
            "the history names " + name,
            lambda name=name: any(
                f'"{name}"' in line["text"] for line in s.tc.api("transactions/" + order.xid)["history"]
            ),
        )
    xid = order.xid
    same(order.start().xid, xid)
    order.answer("complete", xid=xid)
    order.judge_answer("complete")
    order.answer("complete")
    order.answer("refuse", "rejected")
    run = Order(s, timeout=1, extra=["log"]).start().judge("Rollbacked", ["log"], ("charge", "reserve"))
    same((run["error"], [left["step"] for left in run["uncompensated"]]), ("timeout", ["log"]))


@case
def saga_code_that_changed_is_never_replayed(s: Service) -> None:
    changes: list[Callable[[Json], object]] = [
        lambda body: body["input"].update(extra=[]),
        lambda body: body["input"].update(extra=["renamed"]),
        lambda body: body["input"].update(extra=["log", "added"]),
        lambda body: body["journal"][1].update(kind="undoable"),
        lambda body: body["journal"].extend(
            {"kind": kind, "name": name, "result": None}
            for kind, name in (("pivot", "ship"), ("step", "mail"), ("step", "gone"))
        ),
        lambda body: body.update(version=3),
        lambda body: body.update(saga="other"),
    ]
    orders = [Order(s, extra=["log"]).start() for _ in changes]
    for order, change in zip(orders, changes, strict=True):
        order.reaches("confirmed", "awaiting")
        order.rewrite = change
        order.answer("complete")
        until("the change is reported", lambda order=order: "deploy code" in str(order.show()["last_error"]))
        same(s.effects(order.note), ["charge", "log", "reserve"])
        same(order.calls[-1][1]["version"], 3 if change is changes[-2] else 2)
        order.rewrite = lambda body: body.update(version=1)
    for order in orders:
        same(order.judge("Committed", ["reserve", "log", *SOLD[1:]])["data"]["result"]["version"], 1)


@case
def saga_code_undoes_a_step_of_unknown_outcome(s: Service, db: str) -> None:
    for point, undone in (("leaving charge", ("reserve",)), ("after action charge", ("charge", "reserve"))):
        order = Order(s, db, fault=point.__eq__).start()
        until("the charge is lost", lambda order=order, point=point: point in order.points)
        s.tc.api(f"sagas/{order.xid}/compensate", {"reason": "test"})
        order.judge("Rollbacked", [], undone)
        order.fault, before = lambda point: False, order.points.count("entering charge")
        for url, body, _ in order.calls:
            fetch(url, body)
        same(order.points.count("entering charge"), before)
        order.judge("Rollbacked", [], undone)


@case
def saga_code_only_goes_forward_past_its_point_of_no_return(s: Service) -> None:
    Order(s, refuse=("ship",)).start("complete").judge("Rollbacked", [], ("voucher", "reserve"))
    order = Order(s, refuse=("mail",)).start("complete")
    order.reaches("fail", "hung")
    same((order.show()["status"], order.show()["run"]["point_of_no_return"]), ("CommitFailed", "ship"))
    s.tc.api(f"sagas/{order.xid}/forward", {"reason": "test"})
    same(order.show()["run"]["error"], "NoMoney")
    s.tc.api(f"sagas/{order.xid}/skip", {"reason": "mailed by hand"})
    same(order.judge("Committed", ["reserve", "voucher", "ship"])["data"]["result"]["answer"], ANSWER)


@case
def saga_code_gets_the_result_of_a_skipped_step(s: Service) -> None:
    order = Order(s, fault="entering reserve".__eq__).start("complete")
    token = s.tc.api("tokens", {"label": unique(), "scopes": ["operate"]})["token"]
    until(
        "the step is skipped between two attempts",
        lambda: (
            "entering reserve" in order.points
            and fetch(
                f"{s.tc.url}/api/v1/sagas/{order.xid}/skip",
                {"result": {"id": "7"}, "reason": "by hand"},
                {"Authorization": "Bearer " + token},
            )[0]
            == 200
        ),
    )
    same(order.judge("Committed", SOLD[1:])["data"]["result"]["seat"], {"id": "7"})


@adapter_case
def saga_code_rejects_other_calls_and_nested_steps(s: Service) -> None:
    same(fetch(f"{s.url}/saga/{s.db}?gid=a&branch_id=1&op=action&trans_type=saga", {"sum": 1})[0], 400)
    order = Order(s, extra=["nested"]).start()
    until("the nested step fails twice", lambda: [response[0] for _, _, response in order.calls].count(500) > 1)
    s.tc.api(f"sagas/{order.xid}/compensate", {"reason": "test"})
    order.judge("Rollbacked", [], ("reserve",))


@adapter_case
def a_delayed_message_is_cancelled(s: Service) -> None:
    note = unique()
    later = s.delivery(note, deliver_after_ms=3600000)
    whole, partial = (
        s.tc.api("messages", {"name": note, "submit": True, "deliveries": deliveries})["xid"]
        for deliveries in ([later], [s.delivery(note), later])
    )
    until("the first delivery is made", lambda: s.effects(note))
    s.run({"do": "cancel", "xid": partial}, error="rejected")
    s.run(*[{"do": "cancel", "xid": whole}, {"do": "cancel", "xid": partial, "remaining": True}] * 2)
    same((s.tc.outcome(whole), s.tc.outcome(partial), s.effects(note)), ("Rollbacked", "Committed", ["action"]))


@adapter_case
def saga_code_takes_the_correction_of_an_answer_that_it_cannot_read(s: Service) -> None:
    script = undoable("seat"), {"name": "approve", "wait": True, "amount": True, "timeout_ms": 600000}
    for verb, body in ("complete", {"step": "approve"}), ("skip", {}), ("refuse", {"step": "approve"}):
        run = Script(s, *script).begin()
        run.order("complete", step="approve", result={"amount": "20"})
        run.fails_with("BadAnswer", 'cannot read the answer to step "approve"')
        if verb == "refuse":
            run.order(verb, **body, error="Declined")
            same(run.judge("Rollbacked", [], ("seat",))["error"], "Declined")
        else:
            run.order(verb, **body, result={"amount": 20})
            same(run.judge("Committed", ["seat"])["data"]["result"][1], 20)


@case
def saga_starts_and_is_answered_only_with_the_commit(s: Service) -> None:
    def on_commit(name: str, **members: Any) -> Json:
        return {"do": "on_commit", "name": name, **members}

    for verb, status in ("complete", "Committed"), ("refuse", "Rollbacked"):
        key = unique()
        definition = {"name": "order", "steps": [{"name": "confirmed", "wait_for_answer_ms": 600000}]}

        def start(amount: int, key: str = key, definition: Json = definition) -> Json:
            return on_commit("start", definition=definition, input={"amount": amount}, business_key=key)

        s.run(block(start(1), FAIL), error="application")
        s.run(block(on_commit(verb, business_key=key, data=ANSWER)), error="rejected")
        same(s.tc.outcome(s.run(block(start(2)))[0]), "Committed")
        (saga,) = (run["xid"] for run in s.tc.api("sagas?business_key=" + key)["transactions"])
        s.run(block(start(3)), error="rejected")

        opposite = "refuse" if verb == "complete" else "complete"
        s.run(block(on_commit(opposite, xid=saga, data=ANSWER), FAIL), error="application")
        same(s.tc.outcome(s.run(block(on_commit(verb, business_key=key, data=ANSWER)))[0]), "Committed")
        same(s.tc.outcome(saga), status)
        run = s.tc.api("sagas/" + saga)["run"]
        same(run["data"], {"amount": 2, "businessKey": key} | ({"confirmed": ANSWER} if verb == "complete" else {}))
        if verb == "refuse":
            same((run["error"], run["message"]), ("Declined", "no thanks"))


@case
def saga_takes_one_of_two_rival_answers_and_retry_outlasts_the_other(s: Service) -> None:
    definition = {"name": "order", "steps": [{"name": "confirmed", "wait_for_answer_ms": 600000}]}
    saga = s.tc.api("sagas", {"definition": definition})["xid"]
    rival = s.tc.begin()
    s.run({"do": "on_commit", "name": "refuse", "xid": saga, "data": ANSWER}, xid=rival)
    complete = {"do": "on_commit", "name": "complete", "xid": saga, "data": ANSWER}
    s.run(block(complete), error="conflict")
    attempts = iter([lambda: None, lambda: s.tc.decide(rival, "rollback")])
    results = s.run(block(s.meanwhile(lambda _: next(attempts)()), complete, attempts=2))
    same([s.tc.outcome(xid) for xid in results if isinstance(xid, str)], ["Rollbacked", "Committed"])
    same(s.tc.outcome(saga), "Committed")
