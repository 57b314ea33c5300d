"""Holds back the Celery tasks of a callee's on_commit() until the global transaction is decided.

The callee sends the task at its local commit, with the xid in a header, and the worker asks the
coordinator. So the task waits in the broker, and a restart of the callee cannot lose it.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partialmethod
from inspect import getattr_static
from typing import Any

from celery import Task, signals
from celery.canvas import Signature
from celery.exceptions import Ignore, Reject

from .. import commit, rollback, status

log = logging.getLogger("treaty")
HEADER = "treaty_after"
POLL_INTERVAL = 1.0

_awaited_xid: ContextVar[str | None] = ContextVar("treaty_awaited_xid", default=None)


def only_sends_task(function: object) -> bool:
    """True for the method that delay_on_commit() registers, and its like. A lambda may do anything else too."""
    is_method = isinstance(getattr(function, "__self__", None), (Task, Signature))
    return is_method and getattr(function, "__name__", "") in ("delay", "apply_async")


@contextmanager
def tasks_await(xid: str) -> Iterator[None]:
    """A task that is sent inside starts only after that transaction's commit."""
    token = _awaited_xid.set(xid)
    try:
        yield
    finally:
        _awaited_xid.reset(token)


def _add_header(headers: dict[str, Any], **signal: Any) -> None:
    # The transaction itself waits for a JoinedTask.
    if (xid := _awaited_xid.get()) and "treaty_xid" not in headers:
        headers[HEADER] = xid


def _may_run(name: str, xid: str) -> bool | None:
    """None if the worker must ask again."""
    try:
        found = status(xid)
        # A read can show a decision before its fsync, but the response to its repeat cannot.
        if "Commit" in found:
            if found != "Committed":
                commit(xid)
            return True
        if "Rollback" in found:
            if not found.endswith("Rollbacked"):
                rollback(xid, wait=0)
            return False
        if found == "Begin":
            return None
    except Exception as error:  # a wrong setting must not fail the task either
        if getattr(error, "code", None) not in ("transaction_not_found", "other_life"):
            log.error(
                "the task %s waits for the outcome of %s: %s; check TREATY_SERVER and the token", name, xid, error
            )
            return None
    # Records expire, as before a task with a distant ETA. Dropping it could lose a committed order's task.
    log.warning("the task %s runs, although the coordinator no longer knows the outcome of %s", name, xid)
    return True


def _before_start(task: Any, own_handler: Any, /, *args: Any, **kwargs: Any) -> None:
    request = task.request
    if xid := (request.headers or {}).get(HEADER):
        may_run = _may_run(task.name, xid)
        if may_run is None:
            try:  # retry() would use up the task's own attempts
                task.signature_from_request(countdown=POLL_INTERVAL).apply_async()
            except Exception as error:
                raise Reject(error, requeue=True) from error
            raise Ignore
        if not may_run:
            log.info("the task %s[%s] is dropped, because %s is rolled back", task.name, request.id, xid)
            task.backend.mark_as_revoked(request.id, f"{xid} is rolled back", request, not task.ignore_result)
            raise Ignore
        del request.headers[HEADER]  # the task's retries need not ask
    own_handler.__get__(task, type(task))(*args, **kwargs)


def _hook_tasks(sender: Any, **signal: Any) -> None:
    """A signal cannot stop a task, and Celery calls before_start() only if the task's class overrides it."""
    for task_class in {type(task) for task in sender.app.tasks.values()}:
        task_class.before_start = partialmethod(_before_start, getattr_static(task_class, "before_start"))


signals.before_task_publish.connect(_add_header)
signals.worker_init.connect(_hook_tasks)
