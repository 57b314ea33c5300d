"""Middleware and participants for WSGI."""
from collections.abc import Iterable, Iterator, Sequence
from http import HTTPStatus
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from ._context import MISSING, Binding, current_binding, incoming_xid, use
from ._errors import InvalidXid
from ._participant import Endpoint, Response, error_response

__all__ = ["App", "Middleware"]


def _respond(start_response: StartResponse, response: Response) -> list[bytes]:
    start_response(f"{response.status} {HTTPStatus(response.status).phrase}", [
        ("Content-Type", "application/json"), ("Content-Length", str(len(response.body)))])
    return [response.body]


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
        if close := getattr(self._body, "close", None):
            with use(self._binding):
                close()


class Middleware:
    """Runs each request in the global transaction that its headers name.

    A malformed xid gets 400. So does a missing one, if the path starts with one
    of the prefixes in `require`.
    """

    def __init__(self, app: WSGIApplication, *, require: Sequence[str] = ()) -> None:
        self._app = app
        self._require = require if isinstance(require, str) else tuple(require)

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        try:
            binding = Binding(environ_xid(environ))
            if not binding.xid and environ.get("PATH_INFO", "").startswith(self._require):
                raise InvalidXid(MISSING)
        except InvalidXid as error:
            return _respond(start_response, error_response(400, "InvalidXid", str(error)))
        with use(binding):
            body = self._app(environ, start_response)
        return BoundBody(body, binding) if binding.xid else body


class App:
    """A Participant or CheckBack as a WSGI application."""

    def __init__(self, endpoint: Endpoint[Any]) -> None:
        self._endpoint = endpoint

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        length = int(environ.get("CONTENT_LENGTH") or 0)
        body = environ["wsgi.input"].read(length)
        if len(body) != length:
            return _respond(start_response, error_response(400, "BadRequest", "incomplete body"))
        return _respond(start_response, self._endpoint.handle(
            environ["REQUEST_METHOD"], environ.get("QUERY_STRING", ""), body))
