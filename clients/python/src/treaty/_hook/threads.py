"""Context variables that a new thread does not inherit.

With `-X thread_inherit_context`, the default of free-threaded builds, a thread starts with a copy of its starter's
context. A pool's thread would then run every later task in the block, or the outside(), that happened to start it.
"""

import sys
import threading
from contextvars import ContextVar, copy_context
from functools import wraps
from typing import Any

_variables: list[ContextVar[Any]] = []


def uninherited(name: str) -> ContextVar[Any]:
    """A variable that is None at first, also in each thread that is not given a `context`."""
    _variables.append(variable := ContextVar[Any](name, default=None))
    return variable


def _hook_threads() -> None:
    inner = threading.Thread.start

    def start_without_variables(thread: threading.Thread) -> None:
        for variable in _variables:
            variable.set(None)
        inner(thread)

    @wraps(inner)
    def start(thread: threading.Thread) -> None:
        copy_context().run(start_without_variables, thread)

    threading.Thread.start = start  # type: ignore[method-assign,assignment]


if sys.flags.thread_inherit_context:
    _hook_threads()
