"""Finds a generator that yields inside a `with` statement. It shares its consumer's context."""

import ast
import asyncio
import linecache
import sys
import threading
from functools import lru_cache
from inspect import CO_ASYNC_GENERATOR, CO_GENERATOR
from types import FrameType


def _is_plumbing(frame: FrameType) -> bool:
    return frame.f_globals.get("__name__") in ("contextlib", "treaty._context")


def _is_generator(frame: FrameType) -> bool:
    return bool(frame.f_code.co_flags & (CO_GENERATOR | CO_ASYNC_GENERATOR))


@lru_cache(maxsize=1024)
def _may_yield(filename: str, line: int) -> bool:
    """False if the source shows that the innermost `with` at that line has no yield."""
    try:
        source = ast.parse("".join(linecache.getlines(filename)))
    except SyntaxError:
        return True
    blocks = [
        node
        for node in ast.walk(source)
        if isinstance(node, ast.With | ast.AsyncWith) and node.lineno <= line <= (node.end_lineno or line)
    ]
    return not blocks or any(isinstance(node, ast.Yield | ast.YieldFrom) for node in ast.walk(blocks[-1]))


def yielding_frame() -> FrameType | None:
    """The generator that is entering a block, if it may yield to a consumer inside it."""
    frame: FrameType | None = sys._getframe(1)
    while frame:
        if _is_plumbing(frame):
            if frame.f_code.co_name in ("call", "call_async", "resume"):  # Block as a decorator
                return None
        elif not _is_generator(frame) or not _may_yield(frame.f_code.co_filename, frame.f_lineno):
            return None
        elif not (frame.f_back and _is_plumbing(frame.f_back)):  # unless it is a @contextmanager
            return frame
        frame = frame.f_back
    return None


def is_on_stack(wanted: FrameType) -> bool:
    frame: FrameType | None = sys._getframe()
    while frame and frame is not wanted:
        frame = frame.f_back
    return frame is wanted


def thread_or_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.current_thread()
