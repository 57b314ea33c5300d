"""Ties the unflushed changes of SQLAlchemy's sessions to the global transaction that made them.

A block does not commit while such a change is unflushed, and no flush stores it under another xid.
Nor does a barrier commit while a session on its connection has one.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache, partial, wraps
from typing import Any
from weakref import WeakSet

from sqlalchemy import Dialect, event
from sqlalchemy.orm import InstanceState, Session, SessionTransaction

from ._context import current_binding, current_xid
from ._errors import Error
from ._hook.private import require, require_call

hooked: WeakSet[Dialect] = WeakSet()  # each engine has a dialect object of its own
# The attribute of a session with the changed objects of each xid. Its `info` belongs to the application.
_KEY = "_treaty_changes"
# The changed sessions of each barrier's connection. A handler's session would be freed when it returns.
_barrier_sessions: dict[object, set[Session]] = {}


@contextmanager
def watching(connection: object) -> Iterator[None]:
    _barrier_sessions[connection] = set()
    try:
        yield
    finally:
        del _barrier_sessions[connection]


def check_flushed(connection: object) -> None:
    if any(
        session.new or session.deleted or any(map(session.is_modified, session.dirty))
        for session in _barrier_sessions.get(connection, ())
    ):
        raise Error(
            "an ORM session on the barrier's connection has unflushed changes; call"
            " session.flush() before the work ends"
        )


def _note_change(session: Session | None, state: InstanceState[Any]) -> None:
    if session is None:
        return
    if (sessions := _barrier_sessions.get(session.bind)) is not None:
        sessions.add(session)
    if hooked and (binding := current_binding()).xid:
        vars(session).setdefault(_KEY, {}).setdefault(binding.xid, set()).add(state)
        binding.watch(
            session,
            partial(has_unflushed, session, binding.xid),
            "an ORM session has unflushed changes; commit the session before the block or the request ends",
        )


def is_hooked(session: Session, state: InstanceState[Any]) -> bool:
    try:
        return session.get_bind(state.mapper).dialect in hooked
    except Exception:  # a sharded session cannot tell from the mapper alone
        return True


def has_unflushed(session: Session, xid: str) -> bool:
    deleted = session.deleted
    return any(
        (instance := state.obj()) is not None
        and state.session is session
        and (state.pending or instance in deleted or session.is_modified(instance))
        and is_hooked(session, state)
        for state in list(vars(session).get(_KEY, {}).get(xid, ()))
    )


def _before_flush(session: Session, *rest: Any) -> None:
    for xid in vars(session).get(_KEY, ()):
        if xid != current_xid() and has_unflushed(session, xid):
            raise Error(
                f"this session has changes that were made in {xid}, and cannot store them"
                " outside it; call session.rollback() after a block has failed",
                xid=xid,
            )


def _forget(session: Session, *rest: Any) -> None:
    vars(session).pop(_KEY, None)


def _after_transaction_end(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        _forget(session)


@cache
def install() -> None:
    require("SQLAlchemy", InstanceState, "_modified_event")
    require_call("SQLAlchemy", Session, "delete", "_delete_impl")
    event.listen(Session, "after_attach", _note_change, raw=True)
    event.listen(Session, "before_flush", _before_flush)
    event.listen(Session, "after_flush", _forget)
    event.listen(Session, "after_transaction_end", _after_transaction_end)
    # No session event reports a modified attribute or a delete() before the flush.
    modified, delete = InstanceState._modified_event, Session._delete_impl

    @wraps(modified)
    def on_modified(state: InstanceState[Any], *args: Any, **kwargs: Any) -> None:
        modified(state, *args, **kwargs)
        if state.session_id:
            _note_change(state.session, state)

    @wraps(delete)
    def on_delete(session: Session, state: InstanceState[Any], *args: Any, **kwargs: Any) -> None:
        delete(session, state, *args, **kwargs)
        _note_change(session, state)

    InstanceState._modified_event = on_modified  # type: ignore[method-assign,assignment]
    Session._delete_impl = on_delete  # type: ignore[method-assign,assignment]
