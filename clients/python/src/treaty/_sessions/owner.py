"""Identifies the code that uses a session, so that a block never ends the session of another task.

A thread is no identity: FastAPI runs a request's dependencies and its endpoint in different worker threads, and each
of those serves other requests in between. So code is identified by its task, and in a thread by its outermost call.
"""

import asyncio
import sys
import threading
from contextvars import ContextVar
from functools import cache, wraps
from importlib import import_module
from importlib.util import find_spec
from types import FrameType
from typing import Any, NamedTuple

from .._hook.threads import uninherited

_THREAD_STARTERS = ("threading", "concurrent.futures.", "anyio.")
_request_task: ContextVar[asyncio.Task[Any] | None] = uninherited("treaty_request_task")


def _current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def _outermost_call(frame: FrameType | None) -> FrameType | None:
    """The stack's outermost frame that is not a thread pool's own. It identifies one job of a worker thread."""
    outermost = None
    while frame:
        if not frame.f_globals.get("__name__", "").startswith(_THREAD_STARTERS):
            outermost = frame
        frame = frame.f_back
    return outermost


class Owner(NamedTuple):
    task: asyncio.Task[Any] | None  # in a worker thread, that of its Starlette request
    call: FrameType | None = None  # None in a task
    thread: int = 0

    @staticmethod
    def current() -> Owner:
        if task := _current_task():
            return Owner(task)
        return Owner(_request_task.get(), _outermost_call(sys._getframe()), threading.get_ident())

    def _is_in_call(self) -> bool:
        return self.call is not None and _outermost_call(sys._current_frames().get(self.thread)) is self.call

    def has_ended(self) -> bool:
        return not self._is_in_call() if self.call else bool(self.task and self.task.done())

    def precedes(self, other: Owner) -> bool:
        """True if `other` is the same code, or a later step of the same request.

        Either way, this owner is not using its session at the same time. A step in a worker thread counts only once
        its call has returned.
        """
        return self == other or self.task is not None and self.task is other.task and not self._is_in_call()


@cache
def watch_requests() -> None:
    """Records each Starlette request's task in a context variable, which its worker threads inherit.

    It wraps Starlette's own ExceptionMiddleware, and so needs no middleware of Treaty's. It imports Starlette if
    that is installed, because the application may do so only after it has made its engine.
    """
    if "starlette" not in sys.modules and not find_spec("starlette"):
        return
    layer = import_module("starlette.middleware.exceptions").ExceptionMiddleware  # in the endpoint's own task
    inner = layer.__call__

    @wraps(inner)
    async def call(*args: Any) -> None:
        token = _request_task.set(_current_task())
        try:
            await inner(*args)
        finally:
            _request_task.reset(token)

    layer.__call__ = call
