"""The HTTP endpoints that the coordinator calls, independent of any web framework."""
import asyncio
import inspect
import json
import logging
import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeVar
from urllib.parse import parse_qs

from ._barrier import DB, AsyncBarrier, BaseBarrier, Row, Verdict
from ._context import bind
from ._errors import Refused
from ._io import encode, run

log = logging.getLogger("treaty")
Handler = TypeVar("Handler", bound=Callable[..., Any])

# MySQL's INSERT IGNORE would silently cut a longer value.
_LENGTHS = {"trans_type": 45, "gid": 128, "branch_id": 128, "op": 45}


class Response(NamedTuple):
    status: int
    body: bytes  # JSON


def error_response(status: int, error: str, message: str) -> Response:
    return Response(status, encode({"error": error, "message": message}))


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


class Endpoint(ABC, Generic[DB]):
    _method: str

    def __init__(self, barrier: BaseBarrier[DB]) -> None:
        self._barrier = barrier
        self._is_async = isinstance(barrier, AsyncBarrier)

    def handle(self, method: str, query: str, body: bytes) -> Response:
        """Answers a request, given its raw query string."""
        if self._is_async:
            raise TypeError("this barrier is asynchronous: use handle_async() or treaty.asgi.App")
        return run(self._handle(method, query, body))

    async def handle_async(self, method: str, query: str, body: bytes) -> Response:
        """As handle(). With a synchronous barrier, the work runs in a thread."""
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
                return error_response(400, "BadRequest", f"the query needs one {name}, of 1 to"
                                      f" {length} printable ASCII characters without spaces")
        row = Row(*(given[name][0] for name in Row._fields))
        try:
            # The request has the header TX_XID, but AT mode must not undo this work too.
            with bind(None):
                return await self._answer(row, body)
        except Refused as refusal:
            return error_response(409, refusal.code or "Refused", str(refusal))
        except Exception:
            log.exception("%s of %s, branch %s, failed", row.op, row.gid, row.branch_id)
            return error_response(500, "Failed", f"{row.op} failed; see the participant's log")

    @abstractmethod
    async def _answer(self, row: Row, body: bytes) -> Response: ...


class Participant(Endpoint[DB]):
    """One URL that serves a TCC action, a saga step or a message's consumer.

    Each handler runs at most once for a branch, in a local transaction that it
    must not end itself. It receives the connection and the Call, returns JSON or
    None, and raises Refused to refuse permanently.
    """

    _method = "POST"

    def __init__(self, barrier: BaseBarrier[DB]) -> None:
        super().__init__(barrier)
        self._handlers: dict[str, Callable[[DB, Call], Any]] = {}

    def on(self, *ops: str) -> Callable[[Handler], Handler]:
        """Registers the handler of try, confirm, cancel, action or compensate.

        A message's delivery is an action.
        """
        if not ops or not set(ops) <= {"try", "confirm", "cancel", "action", "compensate"}:
            raise ValueError("an op is try, confirm, cancel, action or compensate")

        def register(handler: Handler) -> Handler:
            if inspect.iscoroutinefunction(handler) != self._is_async:
                raise TypeError("a handler must be `async def` if, and only if, the barrier is"
                                " an AsyncBarrier")
            self._handlers.update(dict.fromkeys(ops, handler))
            return handler
        return register

    async def _answer(self, row: Row, body: bytes) -> Response:
        handler = self._handlers.get(row.op)
        if not handler:
            return error_response(400, "BadRequest", "this participant has no handler for " + row.op)
        output = b"{}"
        async with self._barrier._begin() as db:
            verdict = await self._barrier._enter(db, row)
            if verdict is Verdict.SUSPENDED:
                raise Refused(f"{row.op} of {row.gid} arrived after its branch was rolled back",
                              code="Suspended")
            if verdict is Verdict.RUN:
                result = handler(db, Call(row.gid, row.branch_id, row.op, body))
                if self._is_async:
                    result = await result
                output = encode({} if result is None else result)
                await self._barrier._confirm_intact(db, row)
        return Response(200, output)


class CheckBack(Endpoint[DB]):
    """The URL at which the coordinator asks whether a message's sender committed."""

    _method = "GET"

    async def _answer(self, row: Row, body: bytes) -> Response:
        if row.op != "msg":
            return error_response(400, "BadRequest", "this URL answers only check-backs")
        if await self._barrier._sender_committed(row.gid):
            return Response(200, b"{}")
        raise Refused(f"the local transaction of {row.gid} did not commit", code="RolledBack")
