"""Recognizes code that runs in a FastAPI dependency, by its call stack.

FastAPI runs the two halves of a `def` dependency and the endpoint in three copies of the
request's context, so a context variable that the first half sets reaches neither of the others.
Starlette does the same with each step of a `def` generator that produces a response.
"""

import ast
import linecache
import sys
from collections.abc import Iterator
from inspect import CO_GENERATOR
from itertools import pairwise
from types import FrameType

from ._hook.private import require


def _stack() -> Iterator[FrameType]:
    frame = sys._getframe() if "starlette" in sys.modules else None
    while frame:
        yield frame
        frame = frame.f_back


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def in_threaded_dependency() -> bool:
    """True if a worker thread was started only to enter a context manager."""
    return any(
        frame.f_code.co_name == "__enter__" and _module(caller).startswith("anyio.")
        for frame, caller in pairwise(_stack())
    )


def in_threaded_stream() -> bool:
    """True if a worker thread was started only to produce one chunk of a response."""
    return any(
        _module(frame) == "starlette.concurrency" and _module(caller).startswith("anyio.")
        for frame, caller in pairwise(_stack())
    )


def in_dependency() -> bool:
    if "fastapi" in sys.modules:
        require("fastapi", sys.modules.get("fastapi.dependencies.utils"), "solve_dependencies")
    return in_threaded_dependency() or any(_module(frame).startswith("fastapi.dependencies.") for frame in _stack())


def spans_yield() -> bool:
    """True if the generator is entering a `with` statement that contains its `yield`."""
    frame = [frame for frame in _stack() if frame.f_code.co_flags & CO_GENERATOR][-1]
    if _module(frame).startswith("treaty."):  # the application's iterator is no generator
        return False
    source = ast.parse("".join(linecache.getlines(frame.f_code.co_filename)))
    return any(
        isinstance(node, ast.With)
        and node.lineno <= frame.f_lineno < node.body[0].lineno
        and any(isinstance(inner, ast.Yield) for inner in ast.walk(node))
        for node in ast.walk(source)
    )
