"""Middleware and participants for ASGI."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from contextlib import suppress
from functools import cache, partial, wraps
from traceback import walk_tb
from typing import Any

from ._callee import (
    HOLD_BYTES_MAX,
    HOLD_TIME,
    Answer,
    Routes,
    declared_length,
    exception_answer,
    marked,
    matches,
    refuse_success,
)
from ._calls.execution import end_execution, start_execution
from ._calls.frameworks import DROPPED, enter_starlette, note_handled_exception, watch_asgi, watch_starlette
from ._calls.wire import SAFE_METHODS
from ._context import HEADERS, QUEUE_HEADER, Binding, incoming_xid, inherited_xid, use
from ._errors import Error, InvalidXid, is_conflict
from ._io import AsyncIO
from ._once import BODY_MAX, FAILED, Once, OnceCall
from ._participant import Endpoint, Response, error_response

__all__ = ["App", "Middleware"]

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[MutableMapping[str, Any]]]
Send = Callable[[MutableMapping[str, Any]], Awaitable[None]]
Event = MutableMapping[str, Any]

# How long a response without unfinished work waits for background tasks.
BACKGROUND_WAIT = 0.25
_JOINED = "treaty.joined"  # in a scope: a list that gets the request's binding


async def _respond(send: Send, response: Response) -> None:
    headers = [(name.lower(), value) for name, value in response.headers.items()]
    await _answer(send, Answer(response.status, [*headers, ("content-length", str(len(response.body)))], response.body))


def scope_xid(scope: Scope) -> str | None:
    return incoming_xid(
        value.decode("latin-1") for name, value in scope["headers"] if name.decode("latin-1").upper() in HEADERS
    )


def _headers(event: Event) -> list[tuple[str, str]]:
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in event.get("headers", ())]


def _encoded(headers: list[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    return [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers]


def _marking(send: Send, joined: list[Binding], is_outermost: bool = False) -> Send:
    """Adds the request's receipt or its lock conflict to the response."""

    async def send_marked(event: Event) -> None:
        if event["type"] == "http.response.start" and joined:
            binding = joined[-1]
            # A response that an outer middleware has made must get no receipt.
            if execution := binding.execution:
                marks = not is_outermost or binding.has_open_conflict or execution.is_withheld
            else:
                marks = binding.conflicted
            if marks or binding.was_busy and event["status"] >= 400:
                event = {**event, "headers": _encoded(marked(binding, event["status"], _headers(event)))}
        await send(event)

    return send_marked


@cache
def _mark_outermost(layer: Any) -> None:
    """Starlette answers an uncaught exception outside all middleware, so its outermost layer must mark too."""
    inner = layer.__call__

    @wraps(inner)
    async def call(self: object, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http" and _JOINED not in scope:
            send = _marking(send, scope.setdefault(_JOINED, []), is_outermost=True)
        enter_starlette(scope)
        await inner(self, scope, receive, send)

    layer.__call__ = call


async def _answer(send: Send, answer: Answer) -> None:
    await send({"type": "http.response.start", "status": answer.status, "headers": _encoded(answer.headers)})
    await send({"type": "http.response.body", "body": answer.body})


async def _answer_conflict(binding: Binding, serve: Callable[[Send], Awaitable[None]], send: Send) -> None:
    """Keeps the exception of a routine conflict, or of a refusal, from the server.

    uvicorn would close the connection without notice, and so fail the caller's next request.
    """
    status, is_complete = 0, False

    async def send_noting(event: Event) -> None:
        nonlocal status, is_complete
        status = event.get("status", status)
        is_complete = event["type"] == "http.response.body" and not event.get("more_body")
        await send(event)

    try:
        await serve(send_noting)
    except Exception as error:
        conflicted = binding.has_open_conflict if binding.execution else binding.conflicted
        if not (conflicted or binding.refusal) or status and not (status >= 400 and is_complete):
            raise
        answer = exception_answer(binding, error)
        if not status:
            await _answer(send, answer)


async def _read_body(receive: Receive) -> bytes | None:
    """None if the client has disconnected."""
    body, more = bytearray(), True
    while more:
        event = await receive()
        if event["type"] == "http.disconnect":
            return None
        body += event.get("body", b"")
        more = event.get("more_body", False)
    return bytes(body)


class _HeldResponse:
    """Holds a response until the application has returned.

    FastAPI sends the response, runs the background tasks, and only then ends the dependencies,
    which may commit. A stream passes once no work is unfinished, except for its last event.
    """

    def __init__(self, scope: Scope, send: Send, binding: Binding, hold: float) -> None:
        self._scope, self._send, self._binding, self._hold = scope, send, binding, hold
        self._held: list[Event] = []
        self._status = self._size = 0
        self._length = float("inf")
        self._complete = self._started = self._passes = self._refused = False
        self._awaited: str | None = None  # why only the application's return can release it
        self._finished_at_response = False
        self._at_entry = sys.exception()
        self._lock = asyncio.Lock()
        self._timer: asyncio.Task[None] | None = None

    async def send(self, event: Event) -> None:
        async with self._lock:
            if event["type"] == "http.response.start":
                event["headers"] = list(event.get("headers", ()))
                self._status, self._length = event["status"], declared_length(_headers(event))
                if execution := self._binding.execution:
                    note_handled_exception(execution, self._at_entry)
                self._passes = not self._binding.xid and not execution and not self._unfinished()
                if self._status in (204, 304):
                    self._length = 0
            if self._refused:
                raise OSError("the response was replaced by an error")
            if self._passes or not self._status:
                return await self._send(event)
            self._held.append(event)
            self._size += len(event.get("body", b""))
            is_body = event["type"] != "http.response.start"
            if self._size >= self._length or is_body and not event.get("more_body"):
                self._complete = True
                self._awaited = self._awaited or self._unfinished()
                self._finished_at_response = not self._awaited
                if dependencies := self._scope.get("fastapi_inner_astack"):
                    dependencies.callback(self._dependencies_end)
            elif is_body:
                why = None if self._started else self._unfinished(final=False)
                if not why:
                    return await self._release()
                if self._size > HOLD_BYTES_MAX:
                    return await self._refuse(why)
            if not self._timer:
                with suppress(RuntimeError):  # under trio, only the return releases it
                    self._timer = asyncio.get_running_loop().create_task(self._wait())

    def _unfinished(self, final: bool = True) -> str | None:
        return self._binding.unfinished(final, reports_success=self._status < 400)

    def _dependencies_end(self) -> None:
        self._awaited = self._awaited or "its dependencies have not ended"

    async def _wait(self) -> None:
        deadline = time.monotonic() + self._hold
        while self._held:
            await asyncio.sleep(min(BACKGROUND_WAIT, self._hold))
            async with self._lock:
                why = self._awaited or self._unfinished(final=self._complete)
                if not why or self._status >= 400 and not self._binding.execution:
                    await self._release()
                elif self._binding.refusal or time.monotonic() >= deadline:
                    await self._refuse(self._binding.refusal or why)

    def _take(self) -> list[Event]:
        if self._timer and self._timer is not asyncio.current_task():
            self._timer.cancel()
        held, self._held, self._timer = self._held, [], None
        return held

    async def _release(self) -> None:
        if self._complete or self._status >= 300:  # the caller counts such a status at once
            await end_execution(self._binding, AsyncIO())
        self._started, self._passes = True, self._complete
        for event in self._take():
            await self._send(event)

    async def _refuse(self, why: str) -> None:
        await end_execution(self._binding, AsyncIO(), failed=True)
        if self._status >= 400 and not self._binding.refusal:
            return await self._release()
        self._take()
        self._refused = True
        answer = refuse_success(self._binding, why)
        if not self._started:
            await _answer(self._send, answer)

    def _is_harmless(self, error: Exception) -> bool:
        """A background task's failure does not change a response whose work had finished."""
        return self._finished_at_response and any(
            frame.f_globals.get("__name__") == "starlette.background" for frame, _ in walk_tb(error.__traceback__)
        )

    async def run(self, app: Callable[..., Awaitable[None]], receive: Receive) -> None:
        why: str | None = "it raised an exception after its response; see the service's log"
        dropped = self._scope.setdefault(DROPPED, [])
        try:
            with use(self._binding):
                await app(self._scope, receive, self.send)
            if dropped and self._held and not self._is_harmless(dropped[0]):
                raise dropped[0]
            why = self._unfinished()
        except Exception as error:
            self._binding.note_error(error)
            if self._is_harmless(error):
                why = None
            elif is_conflict(error):  # no log shows its traceback
                why = "it met a lock conflict after its response; its caller retries"
            raise
        finally:
            async with self._lock:
                why = self._binding.refusal or why
                if self._held:
                    await (self._refuse(why) if why else self._release())
                await end_execution(self._binding, AsyncIO(), failed=True)  # unless the response has ended whole
        if self._refused and self._started:  # makes the server cut the stream
            raise Error("a streamed response ended before its work", xid=self._binding.xid)


class Middleware:
    """Runs the routes in `join` in their caller's global transaction, and all others outside.

    Routes are path prefixes. Those in `join` or `require` answer 400 without an xid, and
    those in `may_join` run outside then. Without `join` and `may_join`, every route may join.
    With `once`, the routes in `join` apply a repeated call once. A success is held for up to
    `hold` seconds (10) until the request's work is committed locally, and otherwise becomes 500.
    """

    def __init__(
        self,
        app: Callable[..., Awaitable[None]],
        *,
        join: Sequence[str] | None = None,
        may_join: Sequence[str] | None = None,
        require: Sequence[str] = (),
        once: Once | None = None,
        hold: float = HOLD_TIME,
    ) -> None:
        if once and not join:
            raise ValueError("once applies to the routes in join, so name those")
        self._app, self._once, self._hold = app, once, hold
        self._routes = Routes(join, may_join, require, bool(once and once.optional))
        if errors := sys.modules.get("starlette.middleware.errors"):
            _mark_outermost(errors.ServerErrorMiddleware)
        watch_starlette()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":  # stays unbound, like the queue workers that it starts
            return await self._app(scope, receive, send)
        if scope["type"] != "http":
            with use(Binding(inherited_xid())):
                return await self._app(scope, receive, send)
        paths = (scope["path"], scope["path"].removeprefix(scope.get("root_path", "")))
        headers = dict(_headers(scope))
        try:
            binding = self._routes.binding(paths, lambda: scope_xid(scope), headers.get(QUEUE_HEADER.lower()))
        except InvalidXid as error:
            return await _respond(send, error_response(400, "InvalidXid", str(error)))
        start_execution(binding, headers.get, scope.get("method", ""), scope["path"])
        if binding.execution:
            watch_asgi(scope, binding.execution)
        if binding.xid or binding.execution:
            scope.get(_JOINED, []).append(binding)
            send = _marking(send, [binding])
        serve = partial(self._serve, paths, binding, scope, receive)
        await (_answer_conflict(binding, serve, send) if binding.queues or binding.execution else serve(send))

    async def _serve(self, paths: Sequence[str], binding: Binding, scope: Scope, receive: Receive, send: Send) -> None:
        if self._once and binding.xid and matches(paths, self._routes.join) and scope["method"] not in SAFE_METHODS:
            return await self._call_once(self._once, binding, scope, receive, send)
        await _HeldResponse(scope, send, binding, self._hold).run(self._app, receive)

    async def _call_once(self, once: Once, binding: Binding, scope: Scope, receive: Receive, send: Send) -> None:
        body = await _read_body(receive)
        if body is None:
            return
        call = OnceCall(
            once,
            AsyncIO(),
            binding,
            dict(_headers(scope)).get("idempotency-key", ""),
            scope["method"],
            scope["path"],
            scope["query_string"].decode("latin-1"),
            body,
        )
        if answer := await call.claim():
            return await _answer(send, answer)
        # The application sees no disconnect before its response, which a retry will need.
        incoming: asyncio.Queue[Event] = asyncio.Queue()
        incoming.put_nowait({"type": "http.request", "body": body})
        start: Event = {}
        output, stored = bytearray(), False

        async def store(answer: Answer) -> None:
            nonlocal stored
            if not stored:
                stored = True
                await _answer(send, await call.store(answer))
                incoming.put_nowait({"type": "http.disconnect"})

        async def collect(event: Event) -> None:
            if event["type"] == "http.response.start":
                start.update(event)
            elif event["type"] == "http.response.body" and not stored:
                output.extend(event.get("body", b""))
                if not event.get("more_body") or len(output) > BODY_MAX:
                    await store(Answer(start["status"], _headers(start), bytes(output)))

        try:
            await _HeldResponse(scope, collect, binding, self._hold).run(self._app, incoming.get)
        finally:
            await store(FAILED)


class App:
    """A Participant or CheckBack as an ASGI application."""

    def __init__(self, endpoint: Endpoint[Any]) -> None:
        self._endpoint = endpoint

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        body = await _read_body(receive)
        if body is None:
            return
        query, headers = scope["query_string"].decode("latin-1"), dict(_headers(scope))
        await _respond(send, await self._endpoint.handle_async(scope["method"], query, body, headers))
