"""Sagas as code. Each call of the coordinator is one pass through the saga's function.

A pass replays the journal, runs or undoes at most one step, and stops at the next
one. docs/reference/saga-language.md has the calls.
"""
import inspect
import json
import math
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, NoReturn, overload

from ._barrier import DB, BaseBarrier, Row, Verdict
from ._errors import Error, Refused, refusal_name
from ._io import encode, run
from ._participant import Endpoint, Response, error_response, log

Json = dict[str, Any]


@dataclass(frozen=True)
class Step:
    """What an action or its undo receives, besides the connection.

    `key` is the same in every attempt and in the undo: pass it to outside services as the
    idempotency key. In an undo, `completed` tells whether the action left a `result`.
    """

    xid: str
    key: str
    input: Any
    result: Any = None
    completed: bool = False


Work = Callable[[Any, Step], Any]
AsyncWork = Callable[[Any, Step], Awaitable[Any]]


class _Stop(BaseException):
    """Ends a pass. It is no Exception, so that the saga's `except Exception` lets it through."""


class _Discard(Exception):
    """Rolls a local transaction back."""


def _encode_outcome(result: Any) -> bytes:
    """Rejects a key that the undo and the later steps would not find, because JSON makes it a string."""
    outcome = encode({"result": result})  # first, because it rejects cycles
    pending = [result]
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            if not all(isinstance(key, str) for key in value):
                raise TypeError("a step's result is stored as JSON, whose keys are strings; convert the keys")
            pending.extend(value.values())
        elif isinstance(value, list | tuple):
            pending.extend(value)
    return outcome


class _Pass:
    def __init__(self, barrier: BaseBarrier[Any], row: Row, body: bytes, function: "SagaFunction") -> None:
        self.barrier, self.row, self.body, self.function = barrier, row, body, function
        self.request: Json = json.loads(body)
        self.version: int = self.request["version"] or function.version
        self.current: Json | None = self.request.get("step")
        self.entries: list[Json] = self.request["journal"] + ([self.current] if self.current else [])
        self.position = 0
        self.busy = False
        self.returned = False  # the function returned before any step ended the pass
        self.result: Any = None
        self.end: Response | Exception | None = None

    def stop(self, end: Response | Exception) -> NoReturn:
        """The first end stands, whatever the function does after catching _Stop."""
        if self.end is None:
            self.end = end
        raise _Stop

    def changed(self, why: str) -> NoReturn:
        message = f"{why}; deploy code that can replay this run"
        log.error("saga %s: %s", self.row.gid, message)
        self.stop(error_response(500, "CodeChanged", message))

    def reach(self, plan: Json) -> Json:
        """Returns the plan's entry. Past the last entry, the plan is the response."""
        if self.returned:
            log.error('saga %s: step "%s" never runs, because the function has returned; await each step',
                      self.row.gid, plan["name"])
        if self.end is not None:
            raise _Stop
        self.returned = plan["kind"] == "done"
        if self.busy:
            self.stop(Error("steps run one at a time: await each one, and start none inside an action"))
        if self.position == len(self.entries):
            try:
                body = encode({"result": self.result, "next": {**plan, "version": self.version}})
            except (TypeError, ValueError) as error:
                self.stop(error)
            self.stop(Response(200, body))
        entry = self.entries[self.position]
        self.position += 1
        if (entry["kind"], entry["name"]) != (plan["kind"], plan["name"]):
            self.changed(f'step {self.position} was "{entry["name"]}" ({entry["kind"]}), but the code'
                         f' now reaches "{plan["name"]}" ({plan["kind"]})')
        self.busy = True
        return entry

    def step(self, name: str, action: Work, undo: Work | None, pivot: bool) -> Coroutine[Any, Any, Any]:
        if undo and pivot:
            self.stop(ValueError(f"step {name!r} is a point of no return, so it cannot have an undo"))
        kind = "pivot" if pivot else "undoable" if undo else "step"
        return self.outcome(self.reach({"kind": kind, "name": name}),
                            action if self.row.op == "action" else undo)

    def pause(self, kind: str, name: str, time: float | timedelta) -> Coroutine[Any, Any, Any]:
        seconds = time.total_seconds() if isinstance(time, timedelta) else time
        return self.outcome(self.reach({"kind": kind, "name": name, "ms": max(0, math.ceil(seconds * 1000))}), None)

    async def outcome(self, entry: Json, work: Work | None) -> Any:
        if entry is self.current:
            # The function sees only outcomes that a replay will see too.
            try:
                if not work:
                    raise Error(f"step {entry['name']!r} has nothing to {self.row.op}")
                if not await self.barrier._has_results():
                    raise Error(f"a saga as code needs the table {self.barrier._result_table}")
                if self.row.op == "compensate":
                    await self.undo(work, entry)
                    self.stop(Response(200, b"{}"))
                stored = await self.act(work)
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

    async def call(self, work: Work, db: Any, outcome: Json) -> Any:
        result = work(db, Step(self.row.gid, f"{self.row.gid}/{self.row.branch_id}", json.loads(self.body)["input"],
                               outcome.get("result"), "result" in outcome))
        if not inspect.isawaitable(result):
            return result
        if not self.function.is_async:
            raise TypeError("an `async def` action or undo needs an `async def` saga")
        return await result

    async def stored(self, db: Any, row: Row) -> bytes:
        if outcome := await self.barrier._load_result(db, row):
            return outcome
        raise Error(f"step {row.branch_id} of {row.gid} was compensated, or its result was purged")

    async def act(self, action: Work) -> bytes:
        """Returns the step's stored outcome. The result table's primary key admits only one."""
        barrier, row = self.barrier, self.row
        # In a transaction of its own, because InnoDB's gap lock would deadlock two steps.
        async with barrier._begin() as db:
            if outcome := await barrier._load_result(db, row):
                return outcome
        try:
            async with barrier._attempt(row) as (db, attempt):
                if await barrier._enter(db, attempt) is not Verdict.RUN:
                    return await self.stored(db, row)
                encoded = _encode_outcome(await self.call(action, db, {}))

                async def store(db: Any) -> None:
                    if not await barrier._insert_result(db, row, encoded):
                        raise Error("a concurrent attempt has refused this step")

                await barrier._confirm_and_store(db, attempt, store)
            return encoded
        except Refused as refusal:
            if type(refusal) is not Refused:
                message = (f"an action raised {type(refusal).__name__}, but a replay cannot restore a subclass of"
                           " Refused; raise Refused itself, and compare its code")
                log.error("saga %s: %s", row.gid, message)
                self.stop(error_response(500, "RefusalSubclass", message))
            async with barrier._begin() as db:
                await barrier._insert_result(db, row, encode({"error": refusal_name(refusal), "message": str(refusal)}))
                return await self.stored(db, row)

    async def undo(self, undo: Work, outcome: Json) -> None:
        barrier, action = self.barrier, self.row._replace(op="action")
        if "result" not in outcome:
            async with barrier._begin() as db:
                await barrier._insert(db, action, "compensate")  # waits for a running action, and fences a late one
                if await barrier._reason(db, action) == "action":
                    outcome = json.loads(await self.stored(db, action))
        with suppress(_Discard):
            async with barrier._attempt(self.row) as (db, attempt):
                if await barrier._enter(db, attempt) is Verdict.DUPLICATE:
                    return
                await self.call(undo, db, outcome)
                if "result" not in outcome:
                    raise _Discard  # the action's writes were rolled back, so only outside effects are undone
                await barrier._confirm_intact(db, attempt)

    async def run_function(self) -> None:
        function = self.function
        if self.request["saga"] != function.name or self.version > function.version:
            self.changed(f'the run is "{self.request["saga"]}" version {self.version}, but this URL serves'
                         f' "{function.name}" version {function.version}')
        try:
            if function.is_async:
                result = await function.code(AsyncSagaRun(self), self.request["input"])
            else:
                result = function.code(SagaRun(self), self.request["input"])
        except Refused as refusal:
            self.reach({"kind": "fail", "name": refusal_name(refusal), "message": str(refusal)})
        except (Exception, BaseExceptionGroup) as error:
            self.stop(error if isinstance(error, Exception) else Error(repr(error)))
        else:
            self.reach({"kind": "done", "name": "", "result": result})


class _BaseRun:
    def __init__(self, this_pass: _Pass) -> None:
        self._pass = this_pass
        self.xid = this_pass.row.gid
        self.version = this_pass.version


class SagaRun(_BaseRun):
    """The first argument of a saga's function. `version` is the version that began the run."""

    def step(self, name: str, action: Work, *, undo: Work | None = None, point_of_no_return: bool = False) -> Any:
        """Runs `action(db, step)` in a local transaction, and returns its result as JSON.

        The action may raise Refused, which is final and which the saga can catch. After any
        other exception the coordinator retries. If the saga fails, `undo(db, step)` runs.
        """
        return run(self._pass.step(name, action, undo, point_of_no_return))

    def sleep(self, name: str, seconds: float | timedelta) -> None:
        """Pauses the saga. No process has to stay alive meanwhile."""
        run(self._pass.pause("sleep", name, seconds))

    def wait(self, name: str, *, timeout: float | timedelta) -> Any:
        """Returns the result of complete_step(). Raises Refused after refuse_step(), or with the code "timeout"."""
        return run(self._pass.pause("wait", name, timeout))


class AsyncSagaRun(_BaseRun):
    """As SagaRun, for an `async def` saga."""

    def step(self, name: str, action: AsyncWork, *, undo: AsyncWork | None = None,
             point_of_no_return: bool = False) -> Awaitable[Any]:
        return self._pass.step(name, action, undo, point_of_no_return)

    def sleep(self, name: str, seconds: float | timedelta) -> Awaitable[None]:
        return self._pass.pause("sleep", name, seconds)

    def wait(self, name: str, *, timeout: float | timedelta) -> Awaitable[Any]:
        return self._pass.pause("wait", name, timeout)


Code = Callable[[Any, Any], Any]


class SagaFunction:
    """A function that @treaty.saga has decorated."""

    def __init__(self, code: Code, name: str, version: int) -> None:
        if version < 1:
            raise ValueError("a saga's version must be at least 1")
        self.code, self.name, self.version = code, name, version
        self.is_async = inspect.iscoroutinefunction(code)

    def endpoint(self, barrier: BaseBarrier[DB]) -> Endpoint[DB]:
        """The endpoint that the coordinator calls. Mount it like a Participant."""
        return _SagaEndpoint(barrier, self)

    def at(self, url: str) -> dict[str, str]:
        """The definition for start_saga(), given the endpoint's URL."""
        return {"name": self.name, "code": url}


class _SagaEndpoint(Endpoint[DB]):
    _method = "POST"

    def __init__(self, barrier: BaseBarrier[DB], function: SagaFunction) -> None:
        super().__init__(barrier)
        if function.is_async != self._is_async:
            raise TypeError("a saga must be `async def` if, and only if, the barrier is an AsyncBarrier")
        self._function = function

    async def _answer(self, row: Row, body: bytes) -> Response:
        this_pass = None
        with suppress(ValueError, KeyError, TypeError):
            this_pass = _Pass(self._barrier, row, body, self._function)
        if not this_pass or row.op not in (("action", "compensate") if this_pass.current else ("action",)):
            return error_response(400, "BadRequest", "this URL serves only a saga as code")
        with suppress(_Stop):
            await this_pass.run_function()
        if isinstance(this_pass.end, Response):
            return this_pass.end
        raise Error(f"the saga {self._function.name} failed") from this_pass.end


@overload
def saga(code: Code, /) -> SagaFunction: ...
@overload
def saga(*, name: str | None = None, version: int = 1) -> Callable[[Code], SagaFunction]: ...
def saga(code: Code | None = None, /, *, name: str | None = None,
         version: int = 1) -> SagaFunction | Callable[[Code], SagaFunction]:
    """Makes `function(saga, input)` a saga. It is replayed from its start at every step, so
    the code between steps must be deterministic and free of effects."""
    def decorate(function: Code) -> SagaFunction:
        return SagaFunction(function, name or function.__name__, version)
    return decorate(code) if code else decorate
