"""Django's hook: the xid of each statement, the end of local transactions, and the pool."""

import logging
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import closing, nullcontext
from functools import cache, partial, wraps
from typing import Any

from asgiref.sync import sync_to_async
from django.core.management.commands import migrate
from django.db import DatabaseError, connections, transaction
from django.db.backends.base.base import NO_DB_ALIAS, BaseDatabaseWrapper
from django.db.backends.signals import connection_created

from ._context import WRITE, Binding, current_binding, outside
from ._coordinator import in_test_mode
from ._direct.session import METHOD_TEXTS, BlockingSession, Session, gated_by, iterate, target_of
from ._errors import conflict_row, sqlstate
from ._io import BlockingIO, run
from ._direct.links import Query, blocking_link, query_of
from ._hook import django_on_commit
from ._hook.conflicts import noting_statement
from ._hook.private import require_call
from ._hook.proxied import ProxiedWrites
from ._hook.replica import Announcer
from ._hook.statements import (
    FETCH_METHODS,
    LOST_WRITES,
    UNTRACKED_METHODS,
    LocalTransaction,
    aborts_transaction,
    ends_transaction,
    keeping_xid,
    may_write,
    text_of,
)
from ._hook.test_mode import watch_own_write
from ._hook.unbound import refuse_stray_sql

log = logging.getLogger("treaty")


class _Local(LocalTransaction):
    """Also recognizes an atomic() that rolls back for a caught error, and raises nothing."""

    def __init__(self, binding: Binding, connection: Any) -> None:
        connection.treaty_local, self._session = self, _session(connection)
        super().__init__(binding, lambda: connection.treaty_local is self)
        self.savepoints: list[str] = []  # of the atomic() blocks around the last write
        self.write_count = 0  # the session's, at the last write
        self.error_in_atomic = False
        self.handling: BaseException | None = None  # by the code around the failed statement

    def before_rollback(self, loses_writes: bool) -> None:
        if loses_writes and self.error_in_atomic and sys.exception() is self.handling:
            self.report_lost_writes()
            if self._session:
                self._session.core.fail(LOST_WRITES)
        self.error_in_atomic = self.aborted = False


def _local(connection: Any) -> _Local | None:
    return getattr(connection, "treaty_local", None)


def _proxied(connection: Any) -> ProxiedWrites:
    writes: ProxiedWrites = vars(connection).setdefault("treaty_proxied", ProxiedWrites())
    return writes


def _announcer(connection: Any) -> Announcer:
    """That of the current driver connection."""
    driver, announcer = getattr(connection, "treaty_announcer", (None, None))
    if not isinstance(announcer, Announcer) or driver is not connection.connection:
        announcer = Announcer()
        connection.treaty_announcer = connection.connection, announcer
    return announcer


def _session(connection: Any) -> BlockingSession | None:
    """That of the current driver connection, if it is a hooked one to PostgreSQL."""
    driver, session = getattr(connection, "treaty_session", (None, None))
    if driver is not connection.connection:
        driver, session = connection.connection, None
        if (
            connection.vendor == "postgresql"
            and _execute in connection.execute_wrappers
            and (link := blocking_link(driver))
        ):
            with connection.wrap_database_errors:
                session = BlockingSession(Session(link, target_of(link), is_short_lived=True))
            connection.treaty_session = driver, session
    return session


def _direct(connection: Any, sql: str) -> BlockingSession | None:
    """The session, if the connection leads to PostgreSQL without a proxy."""
    session = _session(connection)
    with connection.wrap_database_errors:
        try:
            return session if session and session.detect(sql) else None
        except connection.Database.Error as error:
            # The test runner creates its database from the database "postgres", which needs no capture.
            if connection.alias != NO_DB_ALIAS or sqlstate(error) != "42704" or current_binding().xid:
                if sqlstate(error) == "42704":
                    error.args = (
                        f"{error} (database {connection.settings_dict['NAME']}). For tests, install capture there and pass --keepdb,"
                        ' or set "TREATY": False in DATABASES',
                    )
                raise
            return session


def _run_direct(connection: Any, session: BlockingSession, statement: Callable[[], Any]) -> Any:
    """The session tracks the local transaction. This adds what only atomic() knows."""

    def note_writes() -> _Local | None:
        local, count = _local(connection), session.core.write_count
        if count and connection.in_atomic_block and count != (local and local.write_count):
            local = local or _Local(current_binding(), connection)
            local.wrote, local.savepoints, local.write_count = True, list(connection.savepoint_ids), count
        return local

    local, handling = note_writes(), sys.exception()  # a copy() writes after its call has returned
    try:
        with connection.wrap_database_errors:
            result = statement()
    except DatabaseError as error:
        binding = current_binding()
        will_queue = binding.outcome and binding.queues and conflict_row(error)
        if will_queue and connection.pool and getattr(connection, "treaty_taken_in", None) != binding.xid:
            _warn_of_kept_connection()
        if local:
            local.error_in_atomic, local.handling = connection.in_atomic_block, handling
        raise
    note_writes()
    return result


def _watch_in_test_mode(connection: Any, sql: Any) -> None:
    """atomic() turns autocommit off, as an application's manual transaction does."""
    if not connection.autocommit:
        writes = vars(connection).setdefault("treaty_test_writes", object())  # until the local transaction ends
        watch_own_write(
            sql,
            getattr(connection, "treaty_began_in", None),
            connection,
            lambda: vars(connection).get("treaty_test_writes") is writes,
        )


def _execute(execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
    if in_test_mode():
        _watch_in_test_mode(context["connection"], sql)
        return execute(sql, params, many, context)
    with noting_statement((sql, params)):
        return _execute_hooked(execute, sql, params, many, context)


def _execute_hooked(execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
    connection = context["connection"]
    text = text_of(sql, connection.connection) if _session(connection) else ""
    if session := _direct(connection, text):
        connection.validate_no_broken_transaction()
        cursor = context["cursor"].cursor
        gated = None if many else gated_by(lambda *call: execute(*call, False, context))
        query = Query(cursor, sql, params if many else [params], gated=gated)
        repeatable = (not many or isinstance(params, Sequence)) and not getattr(cursor, "name", None)
        return _run_direct(
            connection,
            session,
            partial(
                session.execute, text, partial(execute, sql, params, many, context), repeatable, cursor, query=query
            ),
        )
    refuse_stray_sql(text or str(sql), connection)
    return _execute_proxied(execute, sql, params, many, context)


def _execute_proxied(execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
    connection = context["connection"]
    if ends_transaction(sql):
        _proxied(connection).note(sql)
        return execute(sql, params, many, context)
    if many and connection.autocommit:  # the first row would use the xid up
        with transaction.atomic(connection.alias):
            return _execute_proxied(execute, sql, params, many, context)
    connection.validate_no_broken_transaction()
    binding, local, handling = current_binding(), _local(connection), sys.exception()
    writes = binding.xid and may_write(sql)
    text, counted = text_of(sql, connection.connection), None if many else context.get("cursor")
    with (
        binding.in_flight(WRITE) if writes else nullcontext(),
        _proxied(connection).blocking(BlockingIO(), text, counted, lambda: not connection.autocommit),
    ):
        if writes and not local and not connection.autocommit:
            local = _Local(binding, connection)
        try:
            with connection.wrap_database_errors, closing(connection.connection.cursor()) as cursor:
                _announcer(connection).announce(cursor.execute)
            result = execute(sql, params, many, context)
        except DatabaseError as error:
            if "treaty_xid_once" in str(error) and (session := _session(connection)):
                session.core.note_proxy_error(error)
            if local:
                local.aborted |= aborts_transaction(connection.vendor, error)
                local.error_in_atomic, local.handling = connection.in_atomic_block, handling
            raise
        if local and connection.vendor == "postgresql":
            local.aborted = False  # the error was the driver's, or a savepoint undid it
        if local and writes:
            local.wrote, local.savepoints = True, list(connection.savepoint_ids)
        return result


@noting_statement()
def call_method(connection: Any, cursor: Any, name: str, method: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """The hook for the cursor methods that bypass Django's execute wrappers."""
    send = partial(method, *args, **kwargs)
    if in_test_mode():
        return send()
    query = args[0] if args else kwargs.get("query", "COPY" if name in UNTRACKED_METHODS else "")
    text = text_of(query, connection.connection) if _session(connection) and name not in FETCH_METHODS else ""
    if session := _direct(connection, text):
        if name in FETCH_METHODS:
            return _run_direct(connection, session, partial(session.fetch, send, cursor))
        connection.validate_no_broken_transaction()
        call = partial(session.call, name, text, send, name == "callproc", cursor, query_of(cursor, name, args, kwargs))
        return _run_direct(connection, session, call)
    if name in FETCH_METHODS:
        return send()
    # On PostgreSQL, callproc() is a SELECT.
    refuse_stray_sql(METHOD_TEXTS.get(name, text) if connection.vendor == "postgresql" else "CALL", connection)
    sql = query if name == "stream" else "" if connection.vendor == "postgresql" else "CALL"
    with keeping_xid(cursor) if name == "callproc" else nullcontext():
        return _execute_proxied(lambda *_: send(), sql, None, False, {"connection": connection})


@cache
def _hooked_cursor(base: Any, is_server_side: bool) -> type:
    def hooked(name: str) -> property:
        def get(cursor: Any) -> Callable[..., Any]:
            method = partial(getattr(base, name), cursor) if hasattr(base, name) else base.__getattr__(cursor, name)
            return lambda *args, **kwargs: call_method(
                cursor.db, getattr(cursor.cursor, "cursor", cursor.cursor), name, method, *args, **kwargs
            )

        return property(get)

    members: dict[str, Any] = {
        name: hooked(name)
        for name in ("callproc", "stream", *UNTRACKED_METHODS, *(FETCH_METHODS if is_server_side else ()))
    }
    return type(base.__name__, (base,), members | ({"__iter__": iterate} if is_server_side else {}))


def _prepare_cursor(prepare: Callable[..., Any], connection: Any, cursor: Any) -> Any:
    wrapper = prepare(connection, cursor)
    if _execute in connection.execute_wrappers:
        wrapper.__class__ = _hooked_cursor(
            wrapper.__class__, bool(_session(connection) and getattr(cursor, "name", None))
        )
    return wrapper


def _end_in_session(verb: str, end: Callable[..., None], connection: Any) -> None:
    _proxied(connection).note(verb)
    vars(connection).pop("treaty_test_writes", None)
    if not (session := _session(connection)):
        return end(connection)
    was_involved = session.core.is_involved
    try:
        with connection.wrap_database_errors:
            session.end(verb, partial(end, connection))
    except BaseException:
        # The session has rolled back, but atomic() cleans up only after a DatabaseError.
        if was_involved and not session.core.is_involved:
            connection.run_on_commit, connection.treaty_local = [], None
        raise


@noting_statement()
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
    session: BlockingSession | None = getattr(connection, "treaty_session", (None, None))[1]
    try:
        close(connection)
    finally:
        if session and (connection.connection is None or connection.closed_in_transaction):
            del connection.treaty_session  # a pool may have given the connection to another thread
            run(session.core.abandon())


def _savepoint_rollback(rollback: Callable[..., None], connection: Any, sid: str) -> None:
    if local := _local(connection):
        local.before_rollback(sid in local.savepoints)
    rollback(connection, sid)


def _set_rollback(set_rollback: Callable[..., None], connection: Any, rollback: bool) -> None:
    if local := _local(connection):
        local.error_in_atomic = False  # the application knows of the rollback
    set_rollback(connection, rollback)


def _set_autocommit(set_autocommit: Callable[..., None], connection: Any, *args: Any, **kwargs: Any) -> None:
    _proxied(connection).note("SET autocommit")
    if in_test_mode():
        connection.treaty_began_in = current_binding().xid
    set_autocommit(connection, *args, **kwargs)


def _migrate(handle: Callable[..., None], *args: Any, **options: Any) -> None:
    """Else the hook would refuse to record a migration whose DDL has run, also for a test's database."""
    with outside() if current_binding().unbound else nullcontext():
        return handle(*args, **options)


@cache
def _warn_of_kept_connection() -> None:
    log.warning(
        "retry queues for a row with a connection that Django took from its pool earlier, so waiters can"
        " exhaust the pool; call connection.close() before retry"
    )


def _release_after_rollback(connection: Any, **signal: Any) -> None:
    """Django keeps a pool's connection until the request ends, even while retry() queues for a row.

    One that was taken before the block stays, because it may have a tenant's search_path or a cursor.
    """
    binding, thread = current_binding(), threading.get_ident()
    if not (binding.queues and binding.outcome and not binding.ended and getattr(connection, "pool", None)):
        return

    def release() -> None:
        if threading.get_ident() == thread and not connection.in_atomic_block:
            connection.close()

    connection.treaty_taken_in = binding.xid
    binding.outcome.add(False, sync_to_async(release) if binding.outcome.is_async else release)


def _hook(connection: BaseDatabaseWrapper, **signal: Any) -> None:
    if (
        connection.vendor in ("postgresql", "mysql")
        and connection.settings_dict.get("TREATY", True)
        and _execute not in connection.execute_wrappers
    ):
        # Not at the end, from where an enclosing execute_wrapper() block would pop it.
        connection.execute_wrappers.insert(0, _execute)


_commit_in_session, _rollback_in_session = partial(_end_in_session, "commit"), partial(_end_in_session, "rollback")


@cache
def _wrap(name: str, wrapper: Callable[..., None], owner: type = BaseDatabaseWrapper) -> None:
    method = getattr(owner, name)
    setattr(owner, name, wraps(method)(lambda *args, **kwargs: wrapper(method, *args, **kwargs)))


@cache
def _check_django() -> None:
    """Proves that Django calls the private methods that install() wraps."""
    for caller, name in ("_cursor", "_prepare_cursor"), ("commit", "_commit"), ("rollback", "_rollback"):
        require_call("Django", BaseDatabaseWrapper, caller, name)


def install() -> None:
    _check_django()
    django_on_commit.load_celery_hook()
    connection_created.connect(_hook)
    connection_created.connect(_release_after_rollback)
    for connection in connections.all(initialized_only=True):
        _hook(connection)
    # Django has no signals for these.
    _wrap("_prepare_cursor", _prepare_cursor)
    _wrap("commit", _commit)
    _wrap("rollback", _rollback)
    _wrap("_commit", _commit_in_session)
    _wrap("_rollback", _rollback_in_session)
    _wrap("close", _close)
    _wrap("savepoint_rollback", _savepoint_rollback)
    _wrap("set_rollback", _set_rollback)
    _wrap("set_autocommit", _set_autocommit)
    _wrap("on_commit", django_on_commit.register)
    _wrap("handle", _migrate, migrate.Command)
