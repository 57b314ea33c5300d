"""Sagas as code. Each call of the coordinator is one pass through the saga's function.

A pass replays the journal, runs or undoes at most one step, and stops at the next
one. docs/reference/saga-language.md has the calls.
"""

import asyncio
import inspect
import json
import math
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import AsyncExitStack, nullcontext, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, NoReturn, overload

from ._barrier import BaseBarrier, InProgress, Row, Verdict, is_diagnosis
from ._errors import Diagnosis, Error, Refused, refusal_name
from ._hook.threads import uninherited
from ._io import encode, run
from ._participant import Endpoint, Response, error_response, failure_response, log

Json = dict[str, Any]

_ACTIONS = ("step", "undoable", "pivot")
# How long a call waits for the pool: half of the step's timeout, within these bounds.
_POOL_WAIT_MIN_S, _POOL_WAIT_MAX_S = 0.5, 5.0
_NO_ARGUMENT = sentinel("_NO_ARGUMENT")
_working: ContextVar[object] = uninherited("treaty_saga_work")  # the pass whose action or undo runs


@dataclass(frozen=True)
class Step:
    """What an action or its undo receives, besides the connection.

    `key` is the same in every attempt and in the undo: pass it to outside services as the
    idempotency key. In an undo, `completed` tells whether the action left a `result`.
    `argument` is the step's, as decoded from JSON.
    """

    xid: str
    key: str
    input: Any
    result: Any = None
    completed: bool = False
    argument: Any = None


Work = Callable[[Any, Step], Any]
AsyncWork = Callable[[Any, Step], Awaitable[Any]]


class _Stop(BaseException):
    """Ends a pass. It is no Exception, so that the saga's `except Exception` lets it through."""


class _Discard(Exception):
    """Rolls a local transaction back."""


def _to_json(what: str, value: Any) -> bytes:
    """Also rejects a key that the undo and the later steps would not find, because JSON makes it a string."""
    try:
        encoded = encode(value)  # first, because it rejects cycles
    except (TypeError, ValueError) as error:
        raise Diagnosis(f"{what} is stored as JSON: {error}", code="NotJSON") from error
    pending = [value]
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            if not all(isinstance(key, str) for key in value):
                raise Diagnosis(f"{what} is stored as JSON, whose keys are strings; convert the keys", code="NotJSON")
            pending.extend(value.values())
        elif isinstance(value, list | tuple):
            pending.extend(value)
    return encoded


def _milliseconds(span: float | timedelta) -> int:
    return max(0, math.ceil((span.total_seconds() if isinstance(span, timedelta) else span) * 1000))


def _step_plan(
    name: str,
    undo: Work | None,
    pivot: bool,
    harmless: bool,
    argument: Any,
    timeout: float | timedelta | None,
    max_attempts: int | None,
) -> Json:
    if bool(undo) + bool(pivot) + bool(harmless) > 1:
        raise Diagnosis(f'step "{name}" can have only one of undo, point_of_no_return and harmless', code="BadStep")
    plan: Json = {"kind": "pivot" if pivot else "undoable" if undo else "step", "name": name}
    if harmless:
        plan["harmless"] = True
    if argument is not _NO_ARGUMENT:
        plan["argument"] = json.loads(_to_json(f'the argument of step "{name}"', argument))
    if timeout is not None:
        plan["timeout_ms"] = _milliseconds(timeout)
    if max_attempts is not None:
        plan["max_attempts"] = max_attempts
    if not all(type(limit) is int and limit > 0 for limit in (plan.get("timeout_ms", 1), plan.get("max_attempts", 1))):
        raise Diagnosis(
            f'step "{name}" needs a positive timeout, and a positive integer as max_attempts', code="BadStep"
        )
    return plan


class _Pass:
    """Without a barrier, it only replays."""

    def __init__(self, barrier: BaseBarrier[Any] | None, row: Row, body: bytes, function: "SagaFunction") -> None:
        self.barrier, self.row, self.body, self.function = barrier, row, body, function
        self.request: Json = json.loads(body)
        self.version: int = self.request["version"] or function.version
        self.current: Json | None = self.request.get("step")
        self.entries: list[Json] = self.request["journal"] + ([self.current] if self.current else [])
        # Each round of attempts has its own outcome, so that the refusal of an earlier one stays a fence.
        self.outcome_row = row._replace(op=f"action-{self.request['round']}" if "round" in self.request else "action")
        self.began = time.monotonic()
        self.attempted = False  # this call has started the action, or found that its attempt is over
        self.position = 0
        self.unnamed: Counter[tuple[str, str]] = Counter()  # the steps without an argument, by kind and name
        self.busy = False
        self.returned = False  # the function returned before any step ended the pass
        self.result: Any = None
        self.acting: asyncio.Task[bytes] | None = None
        self.undoing: asyncio.Task[Any] | None = None
        self.end: Response | Exception | None = None

    def stop(self, end: Response | Exception) -> NoReturn:
        """The first end stands, whatever the function does after catching _Stop."""
        if self.end is None:
            self.end = end
        raise _Stop

    def changed(self, why: str) -> NoReturn:
        self.stop(Diagnosis(f"{why}; deploy code that can replay this run", code="CodeChanged"))

    def blame(self, why: str) -> Diagnosis:
        """Names the answer that the function has just received, if any. The coordinator lets it be corrected."""
        last = self.entries[-1] if self.entries and self.position == len(self.entries) and not self.current else {}
        if last.get("kind") not in ("wait", "undoable_wait") or "result" not in last:
            return Diagnosis(why)
        return Diagnosis(
            f'the code cannot read the answer to step "{last["name"]}", so answer it again to correct it: {why}',
            code="BadAnswer",
        )

    def reach(self, plan: Json) -> Json | Response:
        """Returns the plan's entry. Past the last entry, the plan is the response."""
        kind, name = plan["kind"], plan["name"]
        if self.returned:
            log.error(
                'saga %s: step "%s" never runs, because the function has returned; await each step', self.row.gid, name
            )
        if self.end is not None:
            raise _Stop
        self.returned = kind == "done"
        if self.busy:
            what = f'step "{name}" starts' if kind not in ("done", "fail") else "the function ends"
            self.stop(
                Diagnosis(
                    f"{what} while another step is running; steps run one at a time: await each one,"
                    " without gather(), start none inside an action, and limit one with its timeout option",
                    code="ConcurrentSteps",
                )
            )
        if kind in _ACTIONS and "argument" not in plan:
            self.unnamed[kind, name] += 1
        if self.position == len(self.entries):
            self.busy = True
            return self.announce(plan)
        entry = self.entries[self.position]
        self.position += 1
        if (entry["kind"], entry["name"]) != (kind, name):
            self.changed(
                f'step {self.position} was "{entry["name"]}" ({entry["kind"]}), but the code'
                f' now reaches "{name}" ({kind})'
            )
        if "argument" in entry and entry["argument"] != plan.get("argument", _NO_ARGUMENT):
            self.changed(
                f'step {self.position}, "{name}", had another argument; a loop needs a fixed order, which a set lacks'
            )
        # Steps that overlap are no reason to withhold an undo.
        self.busy = self.row.op == "action" or entry is self.current
        return entry

    def announce(self, plan: Json) -> Response:
        name = plan["name"]
        count = 0 if "argument" in plan else self.unnamed[plan["kind"], name]
        if count > 1:
            warning = (
                f'step "{name}" repeats without an argument, so a replay in another order would take one step'
                " for another; give each an argument"
            )
            if self.request.get("strict") if self.function.strict is None else self.function.strict:
                self.stop(Diagnosis(warning, code="RepeatedStep"))
            if count == 2:
                log.warning("saga %s: %s", self.row.gid, warning)
        try:
            return Response(200, encode({"result": self.result, "next": {**plan, "version": self.version}}))
        except (TypeError, ValueError) as error:
            self.stop(Diagnosis(f"the saga's result is stored as JSON: {error}", code="NotJSON"))

    def step(
        self,
        name: str,
        action: Work,
        undo: Work | None,
        pivot: bool,
        harmless: bool,
        argument: Any,
        timeout: float | timedelta | None,
        max_attempts: int | None,
    ) -> Coroutine[Any, Any, Any]:
        try:
            plan = _step_plan(name, undo, pivot, harmless, argument, timeout, max_attempts)
        except Diagnosis as error:
            self.stop(error)
        return self.start(plan, action if self.row.op == "action" else undo)

    def pause(
        self, kind: str, name: str, span: float | timedelta, undo: Work | None = None
    ) -> Coroutine[Any, Any, Any]:
        return self.start(
            {"kind": "undoable_wait" if undo else kind, "name": name, "ms": _milliseconds(span)},
            None if self.row.op == "action" else undo,
        )

    def start(self, plan: Json, work: Work | None) -> Coroutine[Any, Any, Any]:
        if not self.undoing or _working.get() is self or self.end is not None:
            entry = self.reach(plan)
            if entry is not self.current or self.row.op == "action" or not self.function.is_async:
                return self.outcome(plan, entry, work)
            # In a task, so that the undo runs whichever of several overlapping steps is awaited.
            self.undoing = asyncio.create_task(self.outcome(plan, entry, work))
        return self.await_undo()

    async def await_undo(self) -> None:
        if self.undoing and not self.undoing.cancelled():
            await self.undoing

    async def outcome(self, plan: Json, entry: Json | Response, work: Work | None) -> Any:
        if self.function.is_async and (entry is self.current or isinstance(entry, Response)):
            await asyncio.sleep(0)  # lets the other tasks of a gather() reach their steps, before anything runs
            if self.end is not None:
                raise _Stop
        if isinstance(entry, Response):
            self.stop(entry)
        if entry is self.current:
            barrier = self.barrier
            if not barrier:
                self.stop(Response(200, b"{}"))
            # The function sees only outcomes that a replay will see too.
            try:
                if not work:
                    raise Diagnosis(f'step "{entry["name"]}" has nothing to {self.row.op}')
                if not await barrier._has_results():
                    raise Diagnosis(f"a saga as code needs the table {barrier._result_table}")
                if self.row.op == "compensate":
                    await self.undo(barrier, plan, work, entry)
                    self.stop(Response(200, b"{}"))
                if self.function.is_async:
                    # If the function cancelled the action, as wait_for() does, every retry would run it again.
                    self.acting = asyncio.create_task(self.act(barrier, plan, work))
                    stored = await asyncio.shield(self.acting)
                else:
                    stored = await self.act(barrier, plan, work)
            except Exception as error:
                self.stop(error)
            entry = json.loads(stored)
            if "error" in entry:
                self.stop(Response(409, stored))
            self.result = json.loads(stored)["result"]  # a copy, since the function may change its own
        self.busy = False
        if "error" in entry:
            raise Refused(entry["message"], code=entry["error"], xid=self.row.gid)
        return entry["result"]

    async def call(self, plan: Json, work: Work, db: Any, outcome: Json) -> Any:
        token = _working.set(self)
        try:
            result = work(
                db,
                Step(
                    self.row.gid,
                    f"{self.row.gid}/{self.row.branch_id}",
                    json.loads(self.body)["input"],
                    outcome.get("result"),
                    "result" in outcome,
                    plan.get("argument"),
                ),
            )
            if not inspect.isawaitable(result):
                return result
            if not self.function.is_async:
                raise Diagnosis("an `async def` action or undo needs an `async def` saga")
            async with asyncio.timeout(self.time_left(plan) if self.row.op == "action" else None):
                return await result
        finally:
            _working.reset(token)

    def time_left(self, plan: Json) -> float | None:
        """Raises once the step's timeout has passed."""
        if "timeout_ms" not in plan:
            return None
        left: float = self.began + plan["timeout_ms"] / 1000 - time.monotonic()
        if left <= 0:
            raise Diagnosis(f'step "{plan["name"]}" has exceeded its timeout, and is rolled back', code="StepTimeout")
        return left

    async def stored(self, barrier: BaseBarrier[Any], db: Any) -> bytes:
        if outcome := await barrier._load_result(db, self.outcome_row):
            return outcome
        raise Diagnosis(f"step {self.row.branch_id} of {self.row.gid} was compensated, or its result was purged")

    async def load(self, barrier: BaseBarrier[Any], plan: Json) -> bytes | None:
        """In a transaction of its own, because InnoDB's gap lock would deadlock two steps."""
        wait_s = min(max(plan.get("timeout_ms", math.inf) / 2000, _POOL_WAIT_MIN_S), _POOL_WAIT_MAX_S)
        async with AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(wait_s) if self.function.is_async else nullcontext():
                    db = await stack.enter_async_context(barrier._begin())
            except Exception as error:
                if "Timeout" not in type(error).__name__:  # each pool has its own class
                    raise
                raise Diagnosis(
                    "the barrier's pool gave no connection in time: steps that hang may hold them all,"
                    " or the database is down",
                    code="NoConnection",
                ) from error
            return await barrier._load_result(db, self.outcome_row)

    async def refuse(self, barrier: BaseBarrier[Any], error: str, message: str) -> bytes:
        """Stores the refusal, unless the step has an outcome. An attempt that still runs can then not commit."""
        async with barrier._begin() as db:
            await barrier._insert_result(db, self.outcome_row, encode({"error": error, "message": message}))
            return await self.stored(barrier, db)

    async def act(self, barrier: BaseBarrier[Any], plan: Json, action: Work) -> bytes:
        """Returns the step's stored outcome. The result table's primary key admits only one."""
        row = self.row
        if outcome := await self.load(barrier, plan):
            return outcome
        if "give_up" in self.request:
            return await self.refuse(
                barrier,
                "attempts_exhausted",
                f'step "{plan["name"]}" has used up its attempts: {self.request["give_up"]}',
            )
        try:
            async with barrier._attempt(row) as (db, attempt):
                verdict = await barrier._claim_and_enter(db, attempt)
                if verdict is not Verdict.RUN:
                    return await self.stored(barrier, db)
                self.time_left(plan)
                self.attempted = True
                if self.request.get("poll"):
                    raise Diagnosis("the attempt has ended without a result; see the participant's log")
                encoded = _to_json("a step's result", {"result": await self.call(plan, action, db, {})})
                self.time_left(plan)  # the action may have ignored it

                async def store(db: Any) -> None:
                    if not await barrier._insert_result(db, self.outcome_row, encoded):
                        raise Diagnosis("this step was refused or given up while the attempt ran")

                await barrier._confirm_and_store(db, attempt, store)
            return encoded
        except Refused as refusal:
            if type(refusal) is not Refused:
                raise Diagnosis(
                    f"an action raised {type(refusal).__name__}, but a replay cannot restore a subclass of"
                    " Refused; raise Refused itself, and compare its code",
                    code="RefusalSubclass",
                ) from refusal
            return await self.refuse(barrier, refusal_name(refusal), str(refusal))

    async def undo(self, barrier: BaseBarrier[Any], plan: Json, undo: Work, outcome: Json) -> None:
        action = self.row._replace(op="action")
        if "result" not in outcome:
            async with barrier._begin() as db:
                async with barrier._claiming(db, action):
                    await barrier._insert(db, action, "compensate")  # fences a late action
                if await barrier._reason(db, action) == "action":
                    outcome = json.loads(await self.stored(barrier, db))
        with suppress(_Discard):
            async with barrier._attempt(self.row) as (db, attempt):
                verdict = await barrier._claim_and_enter(db, attempt)
                if verdict is Verdict.DUPLICATE:
                    return
                await self.call(plan, undo, db, outcome)
                if "result" not in outcome:
                    raise _Discard  # the action's writes were rolled back, so only outside effects are undone
                await barrier._confirm_intact(db, attempt)

    def finish(self, plan: Json) -> NoReturn:
        response = self.reach(plan)
        assert isinstance(response, Response)  # no entry has the kind of an end
        self.stop(response)

    async def run_function(self) -> Response | Exception:
        function = self.function
        with suppress(_Stop):
            if self.request["saga"] != function.name or self.version > function.version:
                self.changed(
                    f'the run is "{self.request["saga"]}" version {self.version}, but this URL serves'
                    f' "{function.name}" version {function.version}'
                )
            try:
                if function.is_async:
                    try:
                        result = await function.code(AsyncSagaRun(self), self.request["input"])
                    finally:
                        if self.acting:
                            await asyncio.gather(self.acting, return_exceptions=True)
                        await self.await_undo()
                else:
                    result = function.code(SagaRun(self), self.request["input"])
            except Refused as refusal:
                self.finish({"kind": "fail", "name": refusal_name(refusal), "message": str(refusal)})
            except (Exception, BaseExceptionGroup) as error:
                cause = error if isinstance(error, Exception) else Error(repr(error))
                if not self.barrier or is_diagnosis(cause):
                    self.stop(cause)
                failure = self.blame(
                    f"the saga's function failed with {type(error).__name__} outside its steps;"
                    " see the participant's log"
                )
                failure.__cause__ = cause
                self.stop(failure)
            self.finish({"kind": "done", "name": "", "result": result})
        assert self.end is not None
        return self.end


class _BaseRun:
    def __init__(self, this_pass: _Pass) -> None:
        self._pass = this_pass
        self.xid = this_pass.row.gid
        self.version = this_pass.version


class SagaRun(_BaseRun):
    """The first argument of a saga's function. `version` is the version that began the run."""

    def step(
        self,
        name: str,
        action: Work,
        *,
        undo: Work | None = None,
        point_of_no_return: bool = False,
        harmless: bool = False,
        argument: Any = _NO_ARGUMENT,
        timeout: float | timedelta | None = None,
        max_attempts: int | None = None,
    ) -> Any:
        """Runs `action(db, step)` in a local transaction, and returns its result as JSON.

        The action may raise Refused, which is final and which the saga can catch. After any
        other exception the coordinator retries. If the saga fails, `undo(db, step)` runs.

        `argument` is JSON that tells the steps of a loop apart; a replay compares it. A `harmless`
        step needs no undo, and does not suspend the deadline. An attempt cannot commit after `timeout`,
        which interrupts only an `async def` action. After `max_attempts`, the step raises Refused
        with the code "attempts_exhausted", and its undo still runs.
        """
        return run(self._pass.step(name, action, undo, point_of_no_return, harmless, argument, timeout, max_attempts))

    def sleep(self, name: str, seconds: float | timedelta) -> None:
        """Pauses the saga. No process has to stay alive meanwhile."""
        run(self._pass.pause("sleep", name, seconds))

    def wait(self, name: str, *, timeout: float | timedelta, undo: Work | None = None) -> Any:
        """Returns the result of complete_step(). Raises Refused after refuse_step(), or with the code "timeout".

        If the saga fails after a completion, `undo(db, step)` runs with that result.
        """
        return run(self._pass.pause("wait", name, timeout, undo))


class AsyncSagaRun(_BaseRun):
    """The first argument of an `async def` saga. `version` is the version that began the run."""

    def step(
        self,
        name: str,
        action: AsyncWork,
        *,
        undo: AsyncWork | None = None,
        point_of_no_return: bool = False,
        harmless: bool = False,
        argument: Any = _NO_ARGUMENT,
        timeout: float | timedelta | None = None,
        max_attempts: int | None = None,
    ) -> Awaitable[Any]:
        """Runs `action(db, step)` in a local transaction, and returns its result as JSON.

        The action may raise Refused, which is final and which the saga can catch. After any
        other exception the coordinator retries. If the saga fails, `undo(db, step)` runs.

        `argument` is JSON that tells the steps of a loop apart; a replay compares it. A `harmless`
        step needs no undo, and does not suspend the deadline. An attempt cannot commit after `timeout`,
        which interrupts only an `async def` action. After `max_attempts`, the step raises Refused
        with the code "attempts_exhausted", and its undo still runs.
        """
        return self._pass.step(name, action, undo, point_of_no_return, harmless, argument, timeout, max_attempts)

    def sleep(self, name: str, seconds: float | timedelta) -> Awaitable[None]:
        """Pauses the saga. No process has to stay alive meanwhile."""
        return self._pass.pause("sleep", name, seconds)

    def wait(self, name: str, *, timeout: float | timedelta, undo: AsyncWork | None = None) -> Awaitable[Any]:
        """Returns the result of complete_step(). Raises Refused after refuse_step(), or with the code "timeout".

        If the saga fails after a completion, `undo(db, step)` runs with that result.
        """
        return self._pass.pause("wait", name, timeout, undo)


Code = Callable[[Any, Any], Any]


class SagaFunction:
    """A function that @treaty.saga has decorated."""

    def __init__(self, code: Code, name: str, version: int, strict: bool | None = None) -> None:
        if version < 1:
            raise ValueError("a saga's version must be at least 1")
        self.code, self.name, self.version, self.strict = code, name, version, strict
        self.is_async = inspect.iscoroutinefunction(code)

    def endpoint[DB](self, barrier: BaseBarrier[DB]) -> Endpoint[DB]:
        """The endpoint that the coordinator calls. Mount it like a Participant."""
        return _SagaEndpoint(barrier, self)

    def at(self, url: str) -> dict[str, str]:
        """The definition for start_saga(), given the endpoint's URL."""
        return {"name": self.name, "code": url}

    def replay(self, stored: str | bytes | Mapping[str, Any]) -> None:
        """For tests: raises Error unless this code can replay a stored run. No action or undo runs.

        `stored` is the output of `treaty saga show --json`, or the `run` of a Saga.
        """
        (asyncio.run if self.is_async else run)(self.replay_async(stored))

    async def replay_async(self, stored: str | bytes | Mapping[str, Any]) -> None:
        """For async tests: raises Error unless this code can replay a stored run. No action or undo runs.

        `stored` is the output of `treaty saga show --json`, or the `run` of a Saga.
        """
        document = json.loads(stored) if isinstance(stored, str | bytes) else stored
        found = document.get("run", document) or {}
        if "journal" not in found:
            raise Error("the stored run has no journal, so it is no saga as code")
        journal = list(found["journal"])
        current = journal.pop() if journal and not {"result", "error"} & journal[-1].keys() else None
        data = {key: value for key, value in found["data"].items() if (key, found["status"]) != ("result", "succeeded")}
        body = encode(
            {
                "saga": found["machine"],
                "version": found.get("code_version"),
                "input": data,
                "journal": journal,
                "step": current,
            }
        )
        row = Row("saga", document.get("xid", "replay"), "0", "action")
        end = await _Pass(None, row, body, self).run_function()
        if isinstance(end, Exception):
            why = end if isinstance(end, Diagnosis) else repr(end)
            raise Error(f"saga {self.name} cannot replay {document.get('xid', 'the run')}: {why}") from end


class _SagaEndpoint[DB](Endpoint[DB]):
    _method = "POST"

    def __init__(self, barrier: BaseBarrier[DB], function: SagaFunction) -> None:
        super().__init__(barrier)
        if function.is_async != self._is_async:
            raise TypeError("a saga must be `async def` if, and only if, the barrier is an AsyncBarrier")
        self._function = function

    async def _answer(self, row: Row, body: bytes, deadline: float | None) -> Response:
        this_pass = None
        with suppress(ValueError, KeyError, TypeError):
            this_pass = _Pass(self._barrier, row, body, self._function)
        if not this_pass or row.op not in (("action", "compensate") if this_pass.current else ("action",)):
            return error_response(400, "BadRequest", "this URL serves only a saga as code")
        # Giving up overtakes an attempt that hangs.
        async with nullcontext() if "give_up" in this_pass.request else self._alone(row):
            end = await this_pass.run_function()
        if isinstance(end, Response):
            return end
        response = failure_response(row, end)
        if this_pass.attempted or row.op != "action" or isinstance(end, InProgress):
            return response
        return response._replace(body=encode({**json.loads(response.body), "started": False}))


@overload
def saga(code: Code, /) -> SagaFunction: ...
@overload
def saga(
    *, name: str | None = None, version: int = 1, strict: bool | None = None
) -> Callable[[Code], SagaFunction]: ...
def saga(
    code: Code | None = None, /, *, name: str | None = None, version: int = 1, strict: bool | None = None
) -> SagaFunction | Callable[[Code], SagaFunction]:
    """Makes `function(saga, input)` a saga. It is replayed from its start at every step, so
    the code between steps must be deterministic and free of effects.

    A step's name that repeats without an argument is an error. It is only a warning with `strict=False`,
    and by default in a run whose definition treatyd 0.9.0 or older has stored.
    """

    def decorate(function: Code) -> SagaFunction:
        return SagaFunction(function, name or function.__name__, version, strict)

    return decorate(code) if code else decorate
