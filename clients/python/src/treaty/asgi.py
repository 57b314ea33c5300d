"""Middleware and participants for ASGI."""
from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from typing import Any

from ._context import HEADERS, MISSING, bind, incoming_xid
from ._errors import InvalidXid
from ._participant import Endpoint, Response, error_response

__all__ = ["App", "Middleware"]

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[MutableMapping[str, Any]]]
Send = Callable[[MutableMapping[str, Any]], Awaitable[None]]


async def _respond(send: Send, response: Response) -> None:
    await send({"type": "http.response.start", "status": response.status, "headers": [
        (b"content-type", b"application/json"), (b"content-length", b"%d" % len(response.body))]})
    await send({"type": "http.response.body", "body": response.body})


def scope_xid(scope: Scope) -> str | None:
    return incoming_xid(value.decode("latin-1") for name, value in scope["headers"]
                        if name.decode("latin-1").upper() in HEADERS)


class Middleware:
    """Runs each HTTP request in the global transaction that its headers name.

    A malformed xid gets 400. So does a missing one, if the path starts with one
    of the prefixes in `require`.
    """

    def __init__(self, app: Callable[..., Awaitable[None]], *, require: Sequence[str] = ()) -> None:
        self._app = app
        self._require = require if isinstance(require, str) else tuple(require)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return await self._app(scope, receive, send)
        paths = (scope["path"], scope["path"].removeprefix(scope.get("root_path", "")))
        try:
            xid = scope_xid(scope)
            if not xid and any(path.startswith(self._require) for path in paths):
                raise InvalidXid(MISSING)
        except InvalidXid as error:
            return await _respond(send, error_response(400, "InvalidXid", str(error)))
        with bind(xid):
            await self._app(scope, receive, send)


class App:
    """A Participant or CheckBack as an ASGI application."""

    def __init__(self, endpoint: Endpoint[Any]) -> None:
        self._endpoint = endpoint

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        body, more = bytearray(), True
        while more:
            event = await receive()
            if event["type"] == "http.disconnect":
                return
            body += event.get("body", b"")
            more = event.get("more_body", False)
        await _respond(send, await self._endpoint.handle_async(
            scope["method"], scope["query_string"].decode("latin-1"), bytes(body)))
