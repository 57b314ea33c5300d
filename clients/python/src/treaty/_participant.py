"""The HTTP endpoints that the coordinator calls, independent of any web framework."""

import asyncio
import inspect
import json
import logging
import re
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple, Protocol
from urllib.parse import parse_qs

from ._barrier import AsyncBarrier, BaseBarrier, InProgress, Row, Verdict, is_diagnosis, work_key
from ._calls.deadline import deadline_of, severing
from ._calls.wire import PARTICIPANT, RECEIPT_HEADER
from ._context import Binding, use
from ._errors import Diagnosis, Error, Refused, is_conflict, refusal_name
from ._io import AsyncIO, BlockingIO, encode, run

log = logging.getLogger("treaty")

_kills: set[asyncio.Task[None]] = set()  # the event loop does not keep its tasks alive
_OPS = ("try", "confirm", "cancel", "action", "compensate")
_PROVIDER_HOOKS = {"try": "authorize", "confirm": "capture", "cancel": "release"}
# MySQL's INSERT IGNORE would silently cut a longer value.
_LENGTHS = {"trans_type": 45, "gid": 128, "branch_id": 128, "op": 45}
# A repeat waits for a call that is younger than this, so duplicates of quick work get its result.
_QUICK_CALL_S = 1.0
_QUICK_POLL_S = 0.01


class Response(NamedTuple):
    """An endpoint's HTTP response. Send its `status`, `body` and `headers`."""

    status: int
    body: bytes  # JSON

    @property
    def headers(self) -> dict[str, str]:
        """The headers to send with it: the content type, and the receipt of a success."""
        return {"Content-Type": "application/json", **({RECEIPT_HEADER: PARTICIPANT} if self.status < 300 else {})}


def error_response(status: int, error: str, message: str, conflict: bool = False) -> Response:
    """`conflict` tells the caller of a try that a new transaction can succeed."""
    return Response(status, encode({"error": error, "message": message, **({"conflict": True} if conflict else {})}))


def failure_response(row: Row, error: Exception) -> Response:
    """Operators see the response, so the text of the user's exception goes to the log alone."""
    if isinstance(error, InProgress):
        return error_response(
            425, "InProgress", "an earlier call for this branch is still running", conflict=row.op == "try"
        )
    log.error("%s of %s, branch %s, failed", row.op, row.gid, row.branch_id, exc_info=error)
    if isinstance(error, Error) and is_diagnosis(error):
        return error_response(500, error.code or "Failed", str(error))
    message = f"{row.op} failed with {type(error).__name__}; see the participant's log"
    return error_response(500, "Failed", message, conflict=row.op == "try" and is_conflict(error))


@dataclass(frozen=True)
class Call:
    """One call of a participant."""

    xid: str
    branch: str
    op: str
    body: bytes
    deadline: float | None = None  # by time.monotonic()

    @property
    def key(self) -> str:
        """The same in all calls of a branch. Pass it to outside services as the idempotency key."""
        return f"{self.xid}/{self.branch}"

    @property
    def time_left(self) -> float | None:
        """The seconds until the call's timeout, if it has one. Pass it to blocking calls, which nothing interrupts."""
        return None if self.deadline is None else max(self.deadline - time.monotonic(), 0.001)

    @property
    def _is_late(self) -> bool:
        return self.deadline is not None and time.monotonic() >= self.deadline

    @property
    def data(self) -> Any:
        """The body as JSON; None if it is empty."""
        return json.loads(self.body) if self.body else None


class _TimedOut(Diagnosis):
    def __init__(self, call: Call) -> None:
        super().__init__(f"{call.op} has exceeded its timeout, and is rolled back", code="Timeout")


def _late_cause(error: BaseException | None) -> _TimedOut | None:
    while error and not isinstance(error, _TimedOut):
        error = error.__context__
    return error if isinstance(error, _TimedOut) else None


class Provider(Protocol):
    """A TCC participant's calls to an outside service, such as a card provider.

    Each runs after the barrier's local transaction has committed, and again for a repeated
    call, so pass `call.key` as the idempotency key. With an AsyncBarrier they are `async def`.
    """

    def authorize(self, call: Call, /) -> Any:
        """Follows the try, and its result, unless None, is the try's response. It declines by raising Refused."""

    def capture(self, call: Call, /) -> Any:
        """Follows the confirm."""

    def release(self, call: Call, /) -> Any:
        """Follows the cancel, and an authorization that a cancel has overtaken. It must succeed for an unknown key."""


class Endpoint[DB](ABC):
    _method: str

    def __init__(self, barrier: BaseBarrier[DB]) -> None:
        self._barrier = barrier
        self._is_async = isinstance(barrier, AsyncBarrier)
        self._io = AsyncIO() if self._is_async else BlockingIO()
        self._running: dict[str, float] = {}  # when each call began, by its work key
        self._running_lock = threading.Lock()

    def handle(self, method: str, query: str, body: bytes, headers: Mapping[str, str] | None = None) -> Response:
        """Answers a request, given its raw query string. Its `headers` have the timeout of a try or a delivery."""
        if self._is_async:
            raise TypeError("this barrier is asynchronous: use handle_async() or treaty.asgi.App")
        return run(self._handle(method, query, body, deadline_of(headers or {})))

    async def handle_async(
        self, method: str, query: str, body: bytes, headers: Mapping[str, str] | None = None
    ) -> Response:
        """Is handle() for asyncio. With a synchronous barrier, the work runs in a thread."""
        deadline = deadline_of(headers or {})
        if self._is_async:
            return await self._handle(method, query, body, deadline)
        return await asyncio.to_thread(lambda: run(self._handle(method, query, body, deadline)))

    async def _handle(self, method: str, query: str, body: bytes, deadline: float | None) -> Response:
        if method != self._method:
            return error_response(405, "BadRequest", "the method must be " + self._method)
        given = parse_qs(query, keep_blank_values=True)
        for name, length in _LENGTHS.items():
            values = given.get(name, [])
            if len(values) != 1 or not re.fullmatch(f"[!-~]{{1,{length}}}", values[0]):
                return error_response(
                    400,
                    "BadRequest",
                    f"the query needs one {name}, of 1 to {length} printable ASCII characters without spaces",
                )
        row = Row(*(given[name][0] for name in Row._fields))
        try:
            # The request has the header TX_XID, but AT mode must not undo this work too.
            with use(Binding(None)):
                return await self._answer(row, body, deadline)
        except Refused as refusal:
            return error_response(409, refusal_name(refusal), str(refusal))
        except Exception as error:
            return failure_response(row, error)

    @asynccontextmanager
    async def _alone(self, row: Row) -> AsyncIterator[None]:
        """Raises InProgress for a repeat, which would hold a connection while it waits for the barrier row."""
        key = work_key(row)
        while True:
            with self._running_lock:
                if key not in self._running:
                    self._running[key] = time.monotonic()
                    break
                if time.monotonic() - self._running[key] > _QUICK_CALL_S:
                    raise InProgress
            await self._io.sleep(_QUICK_POLL_S)
        try:
            yield
        finally:
            with self._running_lock:
                del self._running[key]

    @abstractmethod
    async def _answer(self, row: Row, body: bytes, deadline: float | None) -> Response: ...


class Participant[DB](Endpoint[DB]):
    """One URL that serves a TCC action, a saga step or a message's consumer.

    Each handler runs at most once for a branch, in a local transaction that it
    must not end itself. It receives the connection and the Call, returns JSON or
    None, and raises Refused to refuse permanently. A repeated call gets the first result.

    A confirm without a try is refused if there is a handler for try, or with
    `require_try`, which says that try uses the same barrier table elsewhere.

    At the timeout of a try or a delivery, its handler loses its connection, and is cancelled if it is `async def`.

    A `provider` calls an outside service after each TCC operation, whose handlers are then optional. Its
    calls may outlast the try, because a late authorization can be released only after its answer.
    """

    _method = "POST"

    def __init__(
        self,
        barrier: BaseBarrier[DB],
        *,
        require_try: bool = False,
        provider: Provider | None = None,
        provider_timeout: float = 60,
    ) -> None:
        super().__init__(barrier)
        hooks = [] if provider is None else [getattr(provider, name) for name in _PROVIDER_HOOKS.values()]
        if any(inspect.iscoroutinefunction(hook) != self._is_async for hook in hooks):
            raise TypeError("a provider's methods must be `async def` if, and only if, the barrier is an AsyncBarrier")
        self._require_try = require_try or provider is not None
        self._provider, self._provider_timeout = provider, provider_timeout
        self._handlers: dict[str, Callable[[DB, Call], Any]] = {}

    def on[Handler: Callable[..., Any]](self, *ops: str) -> Callable[[Handler], Handler]:
        """Registers the handler of try, confirm, cancel, action or compensate.

        A message's delivery is an action. The handler of "duplicate" answers a repeated
        try or action in place of the stored result, and must change nothing.
        """
        if not ops or not set(ops) <= {*_OPS, "duplicate"}:
            raise ValueError("an op is try, confirm, cancel, action, compensate or duplicate")

        def register(handler: Handler) -> Handler:
            if inspect.iscoroutinefunction(handler) != self._is_async:
                raise TypeError("a handler must be `async def` if, and only if, the barrier is an AsyncBarrier")
            self._handlers.update(dict.fromkeys(ops, handler))
            return handler

        return register

    def _sever(self, db: DB, session: str | None) -> None:
        is_severed = self._barrier._sever(db)
        if not session:
            return
        # The handler's exit waits for this call, and the kill may wait for the handler's place in a pool.
        killer = threading.Thread(target=lambda: run(self._barrier._kill_statement(session)), daemon=True)
        killer.start()
        if not is_severed:  # a later kill could hit the connection's next user
            killer.join()

    async def _kill_if_abandoned(self, db: DB, session: str) -> None:
        """A driver that is cancelled during a statement gives up its connection, but MySQL goes on."""
        try:
            await self._barrier._mysql_session(db)
        except Exception:
            task = asyncio.create_task(self._barrier._kill_statement(session), context=Context())
            _kills.add(task)
            task.add_done_callback(_kills.discard)

    async def _call(self, name: str, db: DB, call: Call) -> bytes:
        """Raises _TimedOut in place of a late result, refusal or error."""
        handler = self._handlers.get(name)
        if handler is None:  # the provider does all the work
            return b"{}"
        session = None if call.time_left is None else await self._barrier._mysql_session(db)
        time_left, starts_late = call.time_left, call._is_late
        try:
            if starts_late:
                result = None
            elif self._is_async:
                try:
                    async with asyncio.timeout(time_left):
                        result = await handler(db, call)
                finally:
                    if session and call._is_late:
                        await self._kill_if_abandoned(db, session)
            elif time_left is None:
                result = handler(db, call)
            else:
                with severing(time_left, partial(self._sever, db, session)):
                    result = handler(db, call)
        except Exception as error:
            if call._is_late:
                raise _TimedOut(call) from error
            raise
        if call._is_late:
            raise _TimedOut(call)
        return encode({} if result is None else result)

    async def _answer(self, row: Row, body: bytes, deadline: float | None) -> Response:
        is_provided = self._provider is not None and row.op in _PROVIDER_HOOKS
        if not is_provided and (row.op not in _OPS or row.op not in self._handlers):
            return error_response(400, "BadRequest", "this participant has no handler for " + row.op)
        async with self._alone(row):
            try:
                response = await self._apply(row, Call(row.gid, row.branch_id, row.op, body, deadline))
            except Exception as error:
                # The rollback on a lost connection raises an error of its own.
                if not is_diagnosis(error) and (late := _late_cause(error)):
                    raise late from late.__cause__
                raise
        if not is_provided:
            return response
        if row.op != "try":
            await self._call_provider(_PROVIDER_HOOKS[row.op], row, body)
            return response
        authorizing = self._authorize(row, body)
        # A server may cancel the request's task when the try's caller gives up.
        result = await (asyncio.shield(authorizing) if self._is_async else authorizing)
        return response if result is None else Response(200, encode(result))

    async def _call_provider(self, hook: str, row: Row, body: bytes) -> Any:
        call = Call(row.gid, row.branch_id, row.op, body, time.monotonic() + self._provider_timeout)
        if not self._is_async:
            return getattr(self._provider, hook)(call)
        async with asyncio.timeout(call.time_left):
            return await getattr(self._provider, hook)(call)

    async def _authorize(self, row: Row, body: bytes) -> Any:
        """A cancel commits its row before it releases. So without that row, its release follows the authorization."""
        late = Refused(f"try of {row.gid} arrived after its branch was rolled back", code="Suspended")
        if await self._barrier._is_cancelled(row):
            raise late
        try:
            return await self._call_provider("authorize", row, body)
        finally:
            try:
                if is_cancelled := await self._barrier._is_cancelled(row):
                    await self._call_provider("release", row, body)
            except Exception as error:
                raise Diagnosis(
                    f"the authorization {row.gid}/{row.branch_id} may be held after its cancel; check it at the provider"
                ) from error
            if is_cancelled:
                raise late

    async def _apply(self, row: Row, call: Call) -> Response:
        barrier, output = self._barrier, b"{}"
        has_results = await barrier._has_results()
        async with barrier._attempt(row) as (db, attempt):
            verdict = await barrier._claim_and_enter(db, attempt, self._require_try or "try" in self._handlers)
            if verdict is Verdict.SUSPENDED:
                ended = "confirmed" if row.op == "cancel" else "rolled back"
                raise Refused(f"{row.op} of {row.gid} arrived after its branch was {ended}", code="Suspended")
            if verdict is Verdict.UNTRIED:
                raise Refused(
                    f"branch {row.branch_id} of {row.gid} has no successful try to"
                    " confirm; run the try and retry, or resolve the branch by hand",
                    code="NoTry",
                )
            if verdict is Verdict.RUN:
                output = await self._call(row.op, db, call)
                if output == b"{}":
                    await barrier._confirm_intact(db, attempt)
                elif has_results:
                    await barrier._confirm_and_store(db, attempt, lambda db: barrier._store_result(db, row, output))
                else:
                    raise barrier._unstorable_result(row)
            elif row.op in ("try", "action") and "duplicate" in self._handlers:
                try:
                    output = await self._call("duplicate", db, call)
                except Refused as refusal:
                    raise Diagnosis("the work is done, so a duplicate cannot be refused") from refusal
            elif verdict is Verdict.DUPLICATE and has_results:
                output = await barrier._load_result(db, row) or output
        return Response(200, output)


class CheckBack[DB](Endpoint[DB]):
    """The URL at which the coordinator asks whether a message's sender committed."""

    _method = "GET"

    async def _answer(self, row: Row, body: bytes, deadline: float | None) -> Response:
        if row.op != "msg":
            return error_response(400, "BadRequest", "this URL answers only check-backs")
        async with self._alone(row):
            if await self._barrier._sender_committed(row.gid):
                return Response(200, b"{}")
        raise Refused(f"the local transaction of {row.gid} did not commit", code="RolledBack")
