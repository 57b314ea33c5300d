"""The HTTP endpoints that the coordinator calls, independent of any web framework."""

import asyncio
import inspect
import json
import logging
import re
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, NamedTuple
from urllib.parse import parse_qs

from ._barrier import AsyncBarrier, BaseBarrier, InProgress, Row, Verdict, is_diagnosis, work_key
from ._calls.wire import PARTICIPANT, RECEIPT_HEADER
from ._context import Binding, use
from ._errors import Diagnosis, Error, Refused, is_conflict, refusal_name
from ._io import AsyncIO, BlockingIO, encode, run

log = logging.getLogger("treaty")

_OPS = ("try", "confirm", "cancel", "action", "compensate")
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

    @property
    def data(self) -> Any:
        """The body as JSON; None if it is empty."""
        return json.loads(self.body) if self.body else None


class Endpoint[DB](ABC):
    _method: str

    def __init__(self, barrier: BaseBarrier[DB]) -> None:
        self._barrier = barrier
        self._is_async = isinstance(barrier, AsyncBarrier)
        self._io = AsyncIO() if self._is_async else BlockingIO()
        self._running: dict[str, float] = {}  # when each call began, by its work key
        self._running_lock = threading.Lock()

    def handle(self, method: str, query: str, body: bytes) -> Response:
        """Answers a request, given its raw query string."""
        if self._is_async:
            raise TypeError("this barrier is asynchronous: use handle_async() or treaty.asgi.App")
        return run(self._handle(method, query, body))

    async def handle_async(self, method: str, query: str, body: bytes) -> Response:
        """Answers a request, given its raw query string. With a synchronous barrier, the work runs in a thread."""
        if self._is_async:
            return await self._handle(method, query, body)
        return await asyncio.to_thread(self.handle, method, query, body)

    async def _handle(self, method: str, query: str, body: bytes) -> Response:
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
                return await self._answer(row, body)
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
    async def _answer(self, row: Row, body: bytes) -> Response: ...


class Participant[DB](Endpoint[DB]):
    """One URL that serves a TCC action, a saga step or a message's consumer.

    Each handler runs at most once for a branch, in a local transaction that it
    must not end itself. It receives the connection and the Call, returns JSON or
    None, and raises Refused to refuse permanently. A repeated call gets the first result.

    A confirm without a try is refused if there is a handler for try, or with
    `require_try`, which says that try uses the same barrier table elsewhere.
    """

    _method = "POST"

    def __init__(self, barrier: BaseBarrier[DB], *, require_try: bool = False) -> None:
        super().__init__(barrier)
        self._require_try = require_try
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

    async def _call(self, name: str, db: DB, row: Row, body: bytes) -> bytes:
        result = self._handlers[name](db, Call(row.gid, row.branch_id, row.op, body))
        if self._is_async:
            result = await result
        return encode({} if result is None else result)

    async def _answer(self, row: Row, body: bytes) -> Response:
        if row.op not in _OPS or row.op not in self._handlers:
            return error_response(400, "BadRequest", "this participant has no handler for " + row.op)
        async with self._alone(row):
            return await self._apply(row, body)

    async def _apply(self, row: Row, body: bytes) -> Response:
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
                output = await self._call(row.op, db, row, body)
                if output == b"{}":
                    await barrier._confirm_intact(db, attempt)
                elif has_results:
                    await barrier._confirm_and_store(db, attempt, lambda db: barrier._store_result(db, row, output))
                else:
                    raise barrier._unstorable_result(row)
            elif row.op in ("try", "action") and "duplicate" in self._handlers:
                try:
                    output = await self._call("duplicate", db, row, body)
                except Refused as refusal:
                    raise Diagnosis("the work is done, so a duplicate cannot be refused") from refusal
            elif verdict is Verdict.DUPLICATE and has_results:
                output = await barrier._load_result(db, row) or output
        return Response(200, output)


class CheckBack[DB](Endpoint[DB]):
    """The URL at which the coordinator asks whether a message's sender committed."""

    _method = "GET"

    async def _answer(self, row: Row, body: bytes) -> Response:
        if row.op != "msg":
            return error_response(400, "BadRequest", "this URL answers only check-backs")
        async with self._alone(row):
            if await self._barrier._sender_committed(row.gid):
                return Response(200, b"{}")
        raise Refused(f"the local transaction of {row.gid} did not commit", code="RolledBack")
