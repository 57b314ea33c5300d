"""Holds back the Celery tasks of a callee's on_commit() until the global transaction is decided.

The callee sends the task at its local commit, with the xid in a header, and the worker asks the
coordinator. So the task waits in the broker, and a restart of the callee cannot lose it.

The coordinator forgets outcomes, so the worker asks as soon as it gets a task, also one with an ETA.
After a commit it sends that task again without the header, to wait for its ETA.
"""

import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime
from functools import partialmethod
from inspect import getattr_static
from typing import Any

from celery import Task, signals
from celery.canvas import Signature
from celery.exceptions import Ignore
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.serialization import registry  # type: ignore[attr-defined]

from .. import commit, rollback, status
from .._client import COMMIT_STATUSES
from .._errors import Unknown
from ..celery import JoinedTask
from .threads import uninherited

log = logging.getLogger("treaty")
HEADER = "treaty_after"
_ASK_AT = "treaty_ask_at"  # a header: the Unix time of the next request
_SERIALIZER = "treaty_serializer"
POLL_INTERVAL = 1.0

_awaited_xid: ContextVar[str | None] = uninherited("treaty_awaited_xid")


def only_sends_task(function: object) -> bool:
    """True for the method that delay_on_commit() registers, and its like. A lambda may do anything else too."""
    is_method = isinstance(getattr(function, "__self__", None), (Task, Signature))
    return is_method and getattr(function, "__name__", "") in ("delay", "apply_async")


def runs_eagerly(method: Any) -> bool:
    """True if that method would run its task at once, and so before the decision. A JoinedTask is meant to."""
    return bool(method.__self__.app.conf.task_always_eager) and not isinstance(method.__self__, JoinedTask)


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
    """None if the worker must ask again. Raises Unknown if the outcome is forgotten."""
    try:
        found = status(xid)
        # A read can show a decision before its fsync, but the response to its repeat cannot.
        if found in COMMIT_STATUSES:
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
                "the task %s waits for the outcome of %s: %s; check TREATY_COORDINATOR_URL and the token",
                name,
                xid,
                error,
            )
            return None
    raise Unknown(
        f"the task {name} has not run, because the coordinator no longer knows the outcome of {xid};"
        " if the data show that it has committed, send the task again",
        xid=xid,
    )


def _on_receipt(request: Any, **signal: Any) -> None:
    headers = request.request_dict
    if HEADER not in headers:
        return
    # A running task's own request does not tell how its arguments were encoded.
    headers[_SERIALIZER] = registry.type_to_name.get(request.content_type)
    # The worker schedules by this attribute. The message keeps the task's own ETA.
    request._eta = datetime.fromtimestamp(headers[_ASK_AT], UTC) if _ASK_AT in headers else None


def _future_eta(task: Any) -> datetime | None:
    if not (given := maybe_iso8601(task.request.eta)):
        return None
    eta = maybe_make_aware(given, task.app.timezone)
    return eta if eta > datetime.now(UTC) else None


def _requeue(task: Any, eta: datetime | None) -> bool:
    """Sends the message again, with the request's headers. retry() would use up the task's own attempts."""
    try:
        again = task.signature_from_request(eta=eta)
        options = {**again.options, "serializer": task.request.get(_SERIALIZER) or task.serializer}
        # The task's own apply_async() may take this message for a duplicate, and drop it.
        Task.apply_async(task, again.args, again.kwargs, **options)
    except Exception as error:
        log.warning(
            "the task %s[%s] waits in its worker, because its requeue failed: %r", task.name, task.request.id, error
        )
        return False
    return True


def _before_start(task: Any, own_handler: Any, /, *args: Any, **kwargs: Any) -> None:
    request = task.request
    if xid := (request.headers or {}).get(HEADER):
        may_run = _may_run(task.name, xid)
        if may_run is None:
            request.headers[_ASK_AT] = time.time() + POLL_INTERVAL
            if _requeue(task, _future_eta(task)):
                raise Ignore
        while may_run is None:  # the message is acknowledged, so a Reject would lose it
            time.sleep(POLL_INTERVAL)
            may_run = _may_run(task.name, xid)
        if not may_run:
            log.info("the task %s[%s] is dropped, because %s is rolled back", task.name, request.id, xid)
            task.backend.mark_as_revoked(request.id, f"{xid} is rolled back", request, not task.ignore_result)
            raise Ignore
        for header in HEADER, _ASK_AT, _SERIALIZER:  # neither the delayed task nor its retries need ask
            request.headers.pop(header, None)
        while eta := _future_eta(task):
            if _requeue(task, eta):
                raise Ignore
            time.sleep(POLL_INTERVAL)
    own_handler.__get__(task, type(task))(*args, **kwargs)


def _hook_tasks(sender: Any, **signal: Any) -> None:
    """A signal cannot stop a task, and Celery calls before_start() only if the task's class overrides it."""
    for task_class in {type(task) for task in sender.app.tasks.values()}:
        task_class.before_start = partialmethod(_before_start, getattr_static(task_class, "before_start"))


signals.before_task_publish.connect(_add_header)
signals.task_received.connect(_on_receipt)
signals.worker_init.connect(_hook_tasks)
