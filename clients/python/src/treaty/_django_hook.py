"""Django's hook: the xid of each statement, the end of local transactions, and on_commit()."""
import sys
import warnings
from collections.abc import Callable
from contextlib import closing, nullcontext
from functools import cache, partial, wraps
from typing import Any

from asgiref.sync import sync_to_async
from django.db import DatabaseError, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.signals import connection_created

from ._context import Binding, Block, current_binding, use
from ._statements import (
    UNTRACKED_METHODS,
    LocalTransaction,
    aborts_transaction,
    ends_transaction,
    may_write,
    set_xid_sql,
)


class _Local(LocalTransaction):
    """Also recognizes an atomic() that rolls back for a caught error, and raises nothing."""

    def __init__(self, binding: Binding, connection: Any) -> None:
        connection.treaty_local = self
        super().__init__(binding, lambda: connection.treaty_local is self)
        self.savepoints: list[str] = []  # of the atomic() blocks around the last write
        self.error_in_atomic = False
        self.handling: BaseException | None = None  # by the code around the failed statement

    def before_rollback(self, loses_writes: bool) -> None:
        if loses_writes and self.error_in_atomic and sys.exception() is self.handling:
            self.report_lost_writes()
        self.error_in_atomic = self.aborted = False


def _local(connection: Any) -> _Local | None:
    return getattr(connection, "treaty_local", None)


def _execute(execute: Callable[..., Any], sql: Any, params: Any, many: bool,
             context: dict[str, Any]) -> Any:
    connection = context["connection"]
    if ends_transaction(sql):
        return execute(sql, params, many, context)
    if many and connection.autocommit:  # the first row would use the xid up
        with transaction.atomic(connection.alias):
            return _execute(execute, sql, params, many, context)
    connection.validate_no_broken_transaction()
    binding, local, handling = current_binding(), _local(connection), sys.exception()
    writes = binding.xid and may_write(sql)
    with binding.in_flight("a write") if writes else nullcontext():
        if writes and not local and not connection.autocommit:
            local = _Local(binding, connection)
        try:
            with connection.wrap_database_errors, closing(connection.connection.cursor()) as cursor:
                cursor.execute(set_xid_sql())
            result = execute(sql, params, many, context)
        except DatabaseError as error:
            if local:
                local.aborted |= aborts_transaction(connection.vendor, error)
                local.error_in_atomic, local.handling = connection.in_atomic_block, handling
            raise
        if local and connection.vendor == "postgresql":
            local.aborted = False  # the error was the driver's, or a savepoint undid it
        if local and writes:
            local.wrote, local.savepoints = True, list(connection.savepoint_ids)
        return result


@cache
def _hooked_cursor(base: type) -> type:
    """Adds the hook to the cursor methods that bypass Django's execute wrappers."""
    def hooked(name: str) -> property:
        def get(cursor: Any) -> Callable[..., Any]:
            method = (partial(getattr(base, name), cursor) if hasattr(base, name)
                      else getattr(cursor.cursor, name))

            def call(*args: Any, **kwargs: Any) -> Any:
                # On PostgreSQL, callproc() is a SELECT.
                sql = (args[0] if name == "stream" and args
                       else "" if cursor.db.vendor == "postgresql" else "CALL")
                return _execute(lambda *_: method(*args, **kwargs), sql, None, False,
                                {"connection": cursor.db})
            return call
        return property(get)
    return type(base.__name__, (base,),
                {name: hooked(name) for name in ("callproc", "stream", *UNTRACKED_METHODS)})


def _prepare_cursor(prepare: Callable[..., Any], connection: Any, cursor: Any) -> Any:
    wrapper = prepare(connection, cursor)
    if _execute in connection.execute_wrappers:
        wrapper.__class__ = _hooked_cursor(wrapper.__class__)
    return wrapper


def _commit(commit: Callable[..., None], connection: Any) -> None:
    if local := _local(connection):
        local.before_commit()
        local.error_in_atomic = False
    commit(connection)
    connection.treaty_local = None


def _rollback(rollback: Callable[..., None], connection: Any) -> None:
    if local := _local(connection):
        local.before_rollback(local.wrote)
    connection.treaty_local = None
    rollback(connection)


def _close(close: Callable[..., None], connection: Any) -> None:
    if (local := _local(connection)) and local.wrote and not sys.exception():
        local.binding.watch(local, lambda: True, "a connection was closed before its COMMIT")
    connection.treaty_local = None
    close(connection)


def _savepoint_rollback(rollback: Callable[..., None], connection: Any, sid: str) -> None:
    if local := _local(connection):
        local.before_rollback(sid in local.savepoints)
    rollback(connection, sid)


def _set_rollback(set_rollback: Callable[..., None], connection: Any, rollback: bool) -> None:
    if local := _local(connection):
        local.error_in_atomic = False  # the application knows of the rollback
    set_rollback(connection, rollback)


def _on_commit(on_commit: Callable[..., None], connection: Any, func: Any,
               robust: bool = False) -> None:
    binding = current_binding()
    if binding.xid and not binding.outcome:
        warnings.warn("on_commit() runs before the global outcome is known, because another"
                      " service decides it; use treaty.send()", RuntimeWarning, stacklevel=4)
        if callable(func):  # a later rollback must undo the callback's writes
            func = Block(lambda: use(binding))(func)
    outcome = binding.outcome or binding.joined_block
    if not outcome or not callable(func):
        return on_commit(connection, func, robust)

    @wraps(func)
    def after_local_commit() -> None:
        in_event_loop = outcome.is_async and outcome.committed is None
        outcome.add(True, sync_to_async(func) if in_event_loop else func)
    return on_commit(connection, after_local_commit, robust)


def _hook(connection: BaseDatabaseWrapper, **signal: Any) -> None:
    if (connection.vendor in ("postgresql", "mysql")
            and connection.settings_dict.get("TREATY", True)
            and _execute not in connection.execute_wrappers):
        # Not at the end, from where an enclosing execute_wrapper() block would pop it.
        connection.execute_wrappers.insert(0, _execute)


@cache
def _wrap(name: str, wrapper: Callable[..., None]) -> None:
    method = getattr(BaseDatabaseWrapper, name)
    setattr(BaseDatabaseWrapper, name,
            wraps(method)(lambda *args, **kwargs: wrapper(method, *args, **kwargs)))


def install() -> None:
    connection_created.connect(_hook)
    for connection in connections.all(initialized_only=True):
        _hook(connection)
    # Django has no signals for these.
    _wrap("_prepare_cursor", _prepare_cursor)
    _wrap("commit", _commit)
    _wrap("rollback", _rollback)
    _wrap("close", _close)
    _wrap("savepoint_rollback", _savepoint_rollback)
    _wrap("set_rollback", _set_rollback)
    _wrap("on_commit", _on_commit)
