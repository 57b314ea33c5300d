"""Middleware and participants for WSGI."""

import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from http import HTTPStatus
from http.client import responses
from io import BytesIO
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from ._callee import (
    HOLD_BYTES_MAX,
    HOLD_TIME,
    Answer,
    Routes,
    declared_length,
    error_answer,
    exception_answer,
    marked,
    matches,
    refuse_success,
)
from ._calls.deadline import TIMEOUT_HEADER
from ._calls.execution import end_execution, start_execution
from ._calls.frameworks import EXECUTION, note_handled_exception, watch_flask
from ._calls.wire import SAFE_METHODS
from ._context import Binding, current_binding, incoming_xid, use
from ._errors import Error, InvalidXid
from ._io import BlockingIO, run
from ._once import BODY_MAX, FAILED, Once, OnceCall
from ._participant import Endpoint, Response, error_response

__all__ = ["App", "Middleware"]


def _respond(start_response: StartResponse, response: Response) -> list[bytes]:
    start_response(
        f"{response.status} {HTTPStatus(response.status).phrase}",
        [*response.headers.items(), ("Content-Length", str(len(response.body)))],
    )
    return [response.body]


def environ_header(environ: WSGIEnvironment, name: str) -> str | None:
    return environ.get("HTTP_" + name.upper().replace("-", "_"))


def environ_xid(environ: WSGIEnvironment) -> str | None:
    value = environ.get("HTTP_TX_XID")  # WSGI gives both headers this name
    return incoming_xid([] if value is None else [value])


class BoundBody:
    """Keeps the xid bound while a streamed response runs the application's code."""

    def __init__(self, body: Iterable[bytes], binding: Binding) -> None:
        self._body, self._binding = body, binding

    def __iter__(self) -> Iterator[bytes]:
        with use(self._binding):
            chunks = iter(self._body)
        while True:
            with use(self._binding):
                chunk = next(chunks, None)
                self._binding = current_binding()  # the body may yield inside a block of its own
            if chunk is None:
                return
            yield chunk

    def close(self) -> None:
        body, self._body = self._body, ()
        if close := getattr(body, "close", None):
            with use(self._binding):
                close()


def _answer(start_response: StartResponse, answer: Answer) -> list[bytes]:
    start_response(f"{answer.status} {responses.get(answer.status, 'Unknown')}", answer.headers)
    return [answer.body]


class _HeldResponse:
    """Holds a success while work is unfinished: the body or its close() may still commit."""

    def __init__(
        self,
        app: WSGIApplication,
        environ: WSGIEnvironment,
        start_response: StartResponse,
        binding: Binding,
        hold: float,
    ) -> None:
        self._start_response, self._binding, self._hold = start_response, binding, hold
        self._status, self._started = "", False
        self._headers: list[tuple[str, str]] = []
        self._held: list[bytes] = []
        self._at_entry = sys.exception()
        try:
            with use(binding):
                body = app(environ, self._start)
        except Exception as error:
            body = _answer(self._start, self._answer_exception(error))
        self._body, self._is_list = BoundBody(body, binding), isinstance(body, list | tuple)
        if self._status and not binding.execution and not self._unfinished():
            self._send_start()

    def _end(self, failed: bool) -> None:
        run(end_execution(self._binding, BlockingIO(), failed))

    def _answer_exception(self, error: Exception) -> Answer:
        """Raises the error again, unless the caller must learn of a lock conflict or a refusal."""
        binding = self._binding
        binding.note_error(error)
        self._end(failed=True)
        if self._started or not (binding.execution and binding.has_open_conflict or binding.refusal):
            raise error
        return exception_answer(binding, error)

    def _start(self, status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Callable[[bytes], object]:
        if execution := self._binding.execution:
            note_handled_exception(execution, self._at_entry)
            if exc_info:
                execution.withhold()
        if self._started:
            self._start_response(status, marked(self._binding, int(status[:3]), headers), exc_info)
        self._status, self._headers = status, headers
        self._held.clear()
        return self._held.append

    def _unfinished(self, final: bool = True) -> str | None:
        return self._binding.unfinished(final) if self._status < "400" else self._binding.refusal

    def _send_start(self) -> None:
        if not self._started:
            self._started = True
            self._start_response(self._status, marked(self._binding, int(self._status[:3] or 0), self._headers))

    def _release(self) -> bytes:
        self._send_start()
        data = b"".join(self._held)
        self._held.clear()
        return data

    def __iter__(self) -> Iterator[bytes]:
        try:
            yield from self._chunks()
        except Exception as error:
            yield from _answer(self._start_response, self._answer_exception(error))

    def _chunks(self) -> Iterator[bytes]:
        deadline, size, why = time.monotonic() + self._hold, 0, None
        execution = self._binding.execution
        for chunk in self._body:
            self._held.append(chunk)
            size += len(chunk)
            if size >= declared_length(self._headers):
                continue  # the client would take the response for complete
            # The caller counts these statuses at once, so they cannot be an execution's stream.
            if execution and (self._is_list or self._status >= "300" or self._status.startswith("204")):
                if size <= HOLD_BYTES_MAX and time.monotonic() <= deadline:
                    continue
                self._end(failed=not self._is_list)
            if self._started or not (why := self._unfinished(final=False)):
                yield self._release()
            elif size > HOLD_BYTES_MAX or time.monotonic() > deadline:
                break
        else:
            if self._unfinished() or execution and self._binding.unfinished(reports_success=False):
                self._body.close()
            why = self._unfinished()
        self._end(failed=bool(why))
        if not why:
            yield self._release()
            return
        answer = refuse_success(self._binding, why)
        if self._started:  # makes the server cut the stream
            raise Error("a streamed response ended before its work", xid=self._binding.xid)
        yield from _answer(self._start_response, answer)

    def close(self) -> None:
        try:
            self._body.close()
        finally:
            self._end(failed=True)  # unless the response has ended whole


def read_limited(chunks: Iterable[bytes]) -> bytes:
    """Stops once the body is too large to be stored."""
    body = bytearray()
    for chunk in chunks:
        body += chunk
        if len(body) > BODY_MAX:
            break
    return bytes(body)


class Middleware:
    """Runs the routes in `join` in their caller's global transaction, and all others outside.

    Routes are path prefixes. Those in `join` or `require` answer 400 without an xid, and
    those in `may_join` run outside then. Without `join` and `may_join`, every route may join.
    With `once`, the routes in `join` apply a repeated call once. A success is held for up to
    `hold` seconds (10) until the request's work is committed locally, and otherwise becomes 500.
    """

    def __init__(
        self,
        app: WSGIApplication,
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
        watch_flask()

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        paths = [environ.get("PATH_INFO", "")]
        try:
            binding = self._routes.binding(paths, lambda: environ_xid(environ), environ.get("HTTP_TX_QUEUE"))
        except InvalidXid as error:
            return _respond(start_response, error_response(400, "InvalidXid", str(error)))
        if "HTTP_TX_CALL" in environ:
            start_execution(binding, partial(environ_header, environ), environ["REQUEST_METHOD"], paths[0])
            environ[EXECUTION] = binding.execution
        if (
            self._once
            and binding.xid
            and matches(paths, self._routes.join)
            and environ["REQUEST_METHOD"] not in SAFE_METHODS
        ):
            return _answer(start_response, self._call_once(self._once, binding, environ))
        if binding.xid or binding.execution:
            return _HeldResponse(self._app, environ, start_response, binding, self._hold)
        with use(binding):
            body = self._app(environ, start_response)
        # Servers have fast paths for lists and files, which run none of the application's code.
        plain = type(body) in (list, tuple, environ.get("wsgi.file_wrapper"))
        return body if plain else BoundBody(body, binding)

    def _call_once(self, once: Once, binding: Binding, environ: WSGIEnvironment) -> Answer:
        length = int(environ.get("CONTENT_LENGTH") or 0)
        body = environ["wsgi.input"].read(length or (-1 if environ.get("wsgi.input_terminated") else 0))
        if len(body) < length:
            return error_answer(400, "BadRequest", "incomplete body")
        environ["wsgi.input"] = BytesIO(body)
        call = OnceCall(
            once,
            BlockingIO(),
            binding,
            environ.get("HTTP_IDEMPOTENCY_KEY", ""),
            environ["REQUEST_METHOD"],
            environ["PATH_INFO"],
            environ.get("QUERY_STRING", ""),
            body,
        )
        if answer := run(call.claim()):
            return answer
        heads = []

        def start(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            heads.append((int(status[:3]), headers))

        try:
            with closing(_HeldResponse(self._app, environ, start, binding, self._hold)) as response:
                output = read_limited(response)
        except Exception as error:
            binding.note_error(error)
            run(call.store(FAILED))
            raise
        return run(call.store(Answer(*heads[-1], output)))


class App:
    """A Participant or CheckBack as a WSGI application."""

    def __init__(self, endpoint: Endpoint[Any]) -> None:
        self._endpoint = endpoint

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        length = int(environ.get("CONTENT_LENGTH") or 0)
        body = environ["wsgi.input"].read(length)
        if len(body) != length:
            return _respond(start_response, error_response(400, "BadRequest", "incomplete body"))
        query, headers = environ.get("QUERY_STRING", ""), {TIMEOUT_HEADER: environ.get("HTTP_TX_TIMEOUT", "")}
        return _respond(start_response, self._endpoint.handle(environ["REQUEST_METHOD"], query, body, headers))
