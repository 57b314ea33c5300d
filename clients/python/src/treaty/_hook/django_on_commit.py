"""Keeps Django's on_commit() from running before the global commit.

A block runs its callbacks after its commit. A callee cannot keep one until then: Python's servers
recycle their workers, which would lose the callbacks of committed transactions, or stall while they wait.
"""

import sys
from collections.abc import Callable
from fnmatch import fnmatchcase
from functools import partial, wraps
from types import ModuleType
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings

from .._context import Binding, Block, current_binding, use
from .._errors import Error


def load_celery_hook() -> ModuleType | None:
    """A project that uses Celery has imported it, and so has a worker."""
    if not sys.modules.get("celery"):
        return None
    from . import celery_tasks

    return celery_tasks


def register(on_commit: Callable[..., None], connection: Any, func: Any, robust: bool = False) -> None:
    binding = current_binding()
    if not callable(func):
        return on_commit(connection, func, robust)
    if binding.xid and not binding.outcome:
        func = _for_callee(binding, binding.xid, func)
    outcome = binding.outcome or binding.joined_block
    if not outcome:
        return on_commit(connection, func, robust)

    @wraps(func)
    def after_local_commit() -> None:
        in_event_loop = outcome.is_async and outcome.committed is None
        outcome.add(True, sync_to_async(func) if in_event_loop else func)

    return on_commit(connection, after_local_commit, robust)


def _for_callee(binding: Binding, xid: str, func: Callable[[], object]) -> Callable[[], object]:
    """Returns what runs at the local commit."""
    celery_hook = load_celery_hook()
    target: Any = func
    while isinstance(target, partial):
        target = target.func
    if not (celery_hook and celery_hook.only_sends_task(target)):
        named = target if hasattr(target, "__qualname__") else type(target)
        name = f"{getattr(named, '__module__', None) or 'builtins'}.{named.__qualname__}"
        _check_early(binding, name, "Celery's delay_on_commit()")
    elif celery_hook.runs_eagerly(target):
        _check_early(binding, target.__self__.name, "turn task_always_eager off")
    func = Block(lambda: use(binding))(func)  # a later rollback must undo the callback's writes
    return Block(partial(celery_hook.tasks_await, xid))(func) if celery_hook else func


def _check_early(binding: Binding, name: str, remedy: str) -> None:
    allowed = getattr(settings, "TREATY_EARLY_ON_COMMIT", ())
    if any(fnmatchcase(name, pattern) for pattern in ([allowed] if isinstance(allowed, str) else allowed)):
        return
    why = f"on_commit() refuses {name}, which would run although {binding.xid} may still roll back"
    binding.lose(why)  # a signal's send_robust() swallows the error
    raise Error(
        f"{why}; use treaty.send() or {remedy}. If the callback only writes to the database"
        " or does no harm after a rollback, list its name in the setting TREATY_EARLY_ON_COMMIT",
        xid=binding.xid,
    )
