"""Tells an execution whether its handler has returned, below a framework's middleware and exception handlers."""

import sys
from collections.abc import MutableMapping
from functools import cache, wraps
from traceback import walk_tb
from typing import Any

from .._context import Execution

EXECUTION = "treaty.execution"  # in a WSGI environment or an ASGI scope
DROPPED = "treaty.dropped"  # in a scope: a list that gets an exception which Starlette may not pass on
_UNROUTED = "treaty.unrouted"  # in a scope: the Starlette application whose middleware has the request


def watch_flask() -> None:
    if flask := sys.modules.get("flask"):
        try:
            flask.request_started.connect(_on_flask_request)
        except RuntimeError:  # before 2.3 and without blinker, Flask sends to a stand-in that takes no receivers
            flask.request_started.send = _on_flask_request


def _on_flask_request(app: Any, **signal: Any) -> None:
    """No signal reports an exception that has a handler, or a before_request function that answers."""
    request = sys.modules["flask"].request
    if not (execution := request.environ.get(EXECUTION)):
        return
    execution.unreturned.add(id(app))
    if "treaty" in app.extensions:
        return
    inner = app.dispatch_request

    @wraps(inner)
    def dispatch_request(*args: Any, **kwargs: Any) -> Any:
        current = request.environ.get(EXECUTION)
        try:
            result = inner(*args, **kwargs)
        except Exception:
            if current and not request.routing_exception:
                current.has_thrown = True
            raise
        if current:
            current.unreturned.discard(id(app))
        return result

    app.dispatch_request = app.extensions["treaty"] = dispatch_request


def watch_starlette() -> None:
    if "starlette.applications" in sys.modules:
        _watch_router(sys.modules["starlette.middleware.exceptions"].ExceptionMiddleware)


def enter_starlette(scope: MutableMapping[str, Any]) -> None:
    """The request has reached an application's outermost layer, before or after Treaty's middleware."""
    if "app" in scope:
        scope[_UNROUTED] = id(scope["app"])
        if execution := scope.get(EXECUTION):
            execution.unreturned.add(scope[_UNROUTED])


def watch_asgi(scope: MutableMapping[str, Any], execution: Execution) -> None:
    scope[EXECUTION] = execution
    if _UNROUTED in scope:
        execution.unreturned.add(scope[_UNROUTED])


def note_thrown(execution: Execution, error: BaseException) -> None:
    """An error of the framework itself, as for a missing route, means that the handler was never reached."""
    modules = ["", *(frame.f_globals.get("__name__", "") for frame, _ in walk_tb(error.__traceback__))]
    execution.has_thrown |= not modules[-1].startswith(("starlette.", "fastapi.", "litestar."))


def note_handled_exception(execution: Execution, at_entry: BaseException | None, in_router: bool = False) -> None:
    """Starlette and Litestar send an exception handler's response from their `except` clause.

    `at_entry` is the exception that a caller in the same process was already handling.
    """
    if (error := sys.exception()) is not None and error is not at_entry:
        execution.withhold()
        if in_router or not execution.unreturned:  # else a middleware may have raised it
            note_thrown(execution, error)


def _drops_late_exceptions() -> bool:
    """Before 0.46, BaseHTTPMiddleware drops an exception that follows the response, such as a dependency's failed commit."""
    return [int(part) for part in sys.modules["starlette"].__version__.split(".")[:2]] < [0, 46]


@cache
def _watch_router(layer: Any) -> None:
    """`layer` lies below all of an application's middleware."""
    inner = layer.__call__

    @wraps(inner)
    async def call(self: object, scope: MutableMapping[str, Any], receive: Any, send: Any) -> None:
        app, execution, at_entry = scope.pop(_UNROUTED, None), scope.get(EXECUTION), sys.exception()
        is_complete = False

        async def send_noting(event: MutableMapping[str, Any]) -> None:
            nonlocal is_complete
            is_complete = event["type"] == "http.response.body" and not event.get("more_body")
            if execution and event["type"] == "http.response.start":
                execution.unreturned.discard(app)
                note_handled_exception(execution, at_entry, in_router=True)
            await send(event)

        try:
            await inner(self, scope, receive, send_noting)
        except Exception as error:
            if execution and not is_complete:
                note_thrown(execution, error)
            if is_complete and _drops_late_exceptions():
                scope.get(DROPPED, []).append(error)
            raise

    layer.__call__ = call
