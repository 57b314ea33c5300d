"""The hook and the barrier for SQLAlchemy 2."""

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, nullcontext, suppress
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary, WeakSet, WeakValueDictionary

from sqlalchemy import Connection, Engine, TextClause, Transaction, event, text
from sqlalchemy.engine.default import DefaultExecutionContext

from . import _barrier, _raw, _session
from ._sessions import attempt
from ._calls.deadline import sever_connection
from ._context import WRITE, current_binding, current_xid
from ._coordinator import in_test_mode
from ._direct.links import query_of
from ._direct.session import gated_by
from ._direct.session import iterate
from ._errors import Error
from ._hook.conflicts import note_failure, noting_statement
from ._hook.private import require
from ._hook.statements import (
    FETCH_METHODS,
    LocalTransaction,
    aborts_transaction,
    ends_transaction,
    may_write,
)
from ._hook.test_mode import watch_own_write
from ._hook.unbound import refuse_stray_sql

if TYPE_CHECKING:  # the asyncio extension needs greenlet
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine

__all__ = ["AsyncBarrier", "Barrier", "install"]


# An entry lives as long as the block or the request that watches it.
_locals: WeakValueDictionary[int, LocalTransaction] = WeakValueDictionary()
# In the test mode: the xid under which each transaction or savepoint began, and each connection's latest.
_began_in: WeakKeyDictionary[Transaction | Connection, str | None] = WeakKeyDictionary()
_written: WeakSet[Transaction] = WeakSet()  # in the test mode too


def install[AnyEngine: Engine | AsyncEngine](engine: AnyEngine) -> AnyEngine:
    """Runs each statement in the caller's global transaction, or in none.

    The engine must connect to a database that has capture, or to treaty-proxy. Returns the engine.
    """
    target: Any = getattr(engine, "sync_engine", engine)
    require("SQLAlchemy", DefaultExecutionContext, "_is_server_side")
    _session.install()
    attempt.install()
    if target.dialect not in _session.hooked:
        event.listen(target, "checkout", partial(_raw.on_checkout, target.dialect))
        event.listen(target, "checkin", _raw.on_checkin)
    _session.hooked.add(target.dialect)
    _listen_once(target.dialect, handle_error=_on_error, **_EXECUTORS)
    _listen_once(
        target, after_cursor_execute=_after_execute, commit=_before_commit, begin=_note_begin, savepoint=_note_begin
    )
    return engine


def _listen_once(target: Any, **listeners: Any) -> None:
    """event.contains() goes by address, so it can answer for a target that has been freed."""
    for name, listener in listeners.items():
        if listener not in list(getattr(target.dispatch, name)):
            event.listen(target, name, listener)


def _in_autocommit(connection: Connection) -> bool:
    dbapi: Any = connection.connection.dbapi_connection
    return connection.dialect.detect_autocommit_setting(dbapi)


def _local(connection: Connection | None) -> LocalTransaction | None:
    transaction = connection.get_transaction() if connection else None
    return _locals.get(id(transaction)) if transaction else None


class _ServerCursor:
    """Shows the hook each fetch, which runs a part of the query and so may write."""

    def __init__(self, cursor: Any, lock: _raw.ConnectionLock) -> None:
        self._cursor, self._lock = cursor, lock

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._cursor, name)
        return partial(self._lock.fetch, self._cursor, member) if name in FETCH_METHODS else member

    __iter__ = iterate


def _open_transactions(connection: Connection) -> Sequence[Transaction]:
    """The root and the innermost savepoint. A new one has no object yet at its event, so it gets its xid here."""
    found = [each for each in (connection.get_transaction(), connection.get_nested_transaction()) if each]
    for transaction in found:
        _began_in.setdefault(transaction, _began_in.get(connection))
    return found


def _note_begin(connection: Connection, *savepoint: object) -> None:
    if in_test_mode():
        _open_transactions(connection)
        _began_in[connection] = current_xid()


def _watch_in_test_mode(connection: Connection, statement: str) -> None:
    """Inside a fixture's transaction, a session's own transaction is a savepoint."""
    with suppress(NotImplementedError):  # the test's dialect cannot tell
        if _in_autocommit(connection):
            return
    if attempt.is_in_outer_begin(connection):
        return
    transactions = {*_open_transactions(connection)}
    if implicit := attempt.implicit_transaction(connection):
        transactions.add(implicit)
        if implicit not in _written:  # after a login's read, production would begin anew
            _began_in[implicit] = current_xid()
    if may_write(statement):
        _written.update(transactions)
    for transaction in transactions:
        watch_own_write(statement, _began_in[transaction], transaction, partial(getattr, transaction, "is_active"))


def _run_statement(method: str, cursor: Any, statement: str, *rest: Any) -> bool:
    """Replaces the dialect's `method`, so that the SET and the statement run under one lock."""
    if in_test_mode():
        _watch_in_test_mode(rest[-1].root_connection, statement)
        return False
    context, binding = rest[-1], current_binding()
    connection: Connection = context.root_connection
    dialect: Any = connection.dialect
    dbapi, needs_xid = connection.connection.dbapi_connection, not ends_transaction(statement)
    lock = _raw.lock_of(dialect, connection.connection)
    attempt.note_statement(connection)
    lock.note_statement(statement, is_stream=context._is_server_side)
    listeners = list(getattr(dialect.dispatch, method))
    later = listeners[listeners.index(_EXECUTORS[method]) + 1 :]
    noting = noting_statement((statement, rest[:-1]))

    def send() -> None:
        if not any(listener(cursor, statement, *rest) for listener in later):
            getattr(dialect, method)(cursor, statement, *rest)

    if session := lock.direct(statement):
        query = query_of(cursor, method, (statement, *rest[:-1]), {})
        if query and binding.xid and method == "do_execute" and dialect.driver == "psycopg" and not later:
            from ._direct.pipeline import read_on

            query = query._replace(pipelined=read_on(cursor, send))
        if query and method == "do_execute" and not later:
            query = query._replace(gated=gated_by(lambda *call: dialect.do_execute(cursor, *call, context)))
        with noting, lock.statement():
            session.execute(
                statement, send, repeatable=not context._is_server_side, declares=context._is_server_side, query=query
            )
        if context._is_server_side and context.cursor is cursor:
            context.cursor = _ServerCursor(cursor, lock)
        return True
    refuse_stray_sql(statement, lock)
    if needs_xid and binding.xid and may_write(statement):
        # _after_execute() or _on_error() ends it.
        context.treaty_write = ExitStack()
        context.treaty_write.enter_context(binding.in_flight(WRITE))
        transaction = connection.get_transaction()
        if transaction and not _local(connection) and not _in_autocommit(connection):
            _locals[id(transaction)] = LocalTransaction(binding, lambda: transaction.is_active)
    # In autocommit, the first row would use the xid up. asyncpg's executemany() is one transaction already.
    needs_begin = method == "do_executemany" and dialect.driver != "asyncpg" and _in_autocommit(connection)
    with noting, lock.statement(), lock.tracking(dialect, statement, None if method == "do_executemany" else cursor):
        if needs_xid:
            lock.set_xid(dialect)
        with _raw.one_transaction(dialect, dbapi) if needs_begin else nullcontext():
            send()
    return True


_EXECUTORS = {
    method: partial(_run_statement, method) for method in ("do_execute", "do_execute_no_params", "do_executemany")
}


def _after_execute(
    connection: Connection, cursor: Any, statement: str, parameters: Any, context: Any, many: bool
) -> None:
    write = getattr(context, "treaty_write", None)
    if local := _local(connection):
        local.wrote |= write is not None
        local.aborted &= connection.dialect.name != "postgresql"  # a savepoint undid the error
    if write:
        write.close()


def _on_error(failure: Any) -> None:
    error = failure.original_exception
    note_failure(current_binding(), error)
    if (local := _local(failure.connection)) and isinstance(error, failure.dialect.loaded_dbapi.Error):
        local.aborted |= aborts_transaction(failure.dialect.name, error)
        if local.committing:  # another task's COMMIT is queued behind this statement
            local.before_commit()
    if write := getattr(failure.execution_context, "treaty_write", None):
        write.__exit__(type(error), error, error.__traceback__)


def _before_commit(connection: Connection) -> None:
    if local := _local(connection):
        local.before_commit()


@lru_cache(256)
def _statement(sql: str) -> TextClause:
    """Reusing the object spares SQLAlchemy the parsing and the cache key."""
    return text(sql.replace("?", ":v{}").format(*range(sql.count("?"))))


def _execute(db: Connection, sql: str, values: Sequence[str]) -> _barrier.Result:
    if _in_autocommit(db):
        raise ValueError("a barrier needs local transactions, but its engine is in AUTOCOMMIT")
    named = {f"v{i}": value for i, value in enumerate(values)}
    result = db.execute(_statement(sql), named)
    if result.returns_rows:
        return _barrier.Result(result.rowcount, result.first())
    return _barrier.Result(result.rowcount, None, result.lastrowid if db.dialect.name in ("mysql", "mariadb") else None)


class Barrier(_barrier.Barrier[Connection]):
    """A barrier on an Engine. Handlers receive a Connection, and must flush any session on it."""

    def __init__(self, engine: Engine, table: str = "barrier") -> None:
        super().__init__(engine.dialect.name, table)
        self._engine = engine
        _session.install()

    def _check_flushed(self, db: Connection) -> None:
        _session.check_flushed(db)

    def _sever(self, db: Connection) -> bool:
        return sever_connection(db.connection)

    @contextmanager
    def transaction(self) -> Iterator[Connection]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""
        with self._engine.begin() as db, _session.watching(db):
            yield db

    def execute(self, db: Connection, sql: str, values: Sequence[str]) -> _barrier.Result:
        """Runs a statement that has ? for each value."""
        return _execute(db, sql, values)


def _stop_other_tasks(db: Connection) -> None:
    """After a failure, gather() leaves its other tasks running. A write that followed the
    ROLLBACK would be committed by the connection's next user."""

    def refuse(*_: object) -> None:
        raise Error(
            "the handler has failed and the barrier's transaction is rolled back, so the statement was not sent"
        )

    event.listen(db, "before_cursor_execute", refuse)
    # Unlike rollback(), a query waits for the statements in flight.
    with suppress(Exception), closing(db.connection.cursor()) as cursor:
        cursor.execute("SELECT 1")


class AsyncBarrier(_barrier.AsyncBarrier["AsyncConnection"]):
    """A barrier on an AsyncEngine. Handlers receive an AsyncConnection, and must flush any session on it."""

    def __init__(self, engine: "AsyncEngine", table: str = "barrier") -> None:
        super().__init__(engine.dialect.name, table)
        self._engine = engine
        _session.install()

    def _check_flushed(self, db: "AsyncConnection") -> None:
        _session.check_flushed(getattr(db, "sync_connection", None))  # a subclass may yield a session

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator["AsyncConnection"]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""
        async with self._engine.begin() as db:
            try:
                with _session.watching(db.sync_connection):
                    yield db
            except Exception:
                await db.run_sync(_stop_other_tasks)
                raise

    async def execute(self, db: "AsyncConnection", sql: str, values: Sequence[str]) -> _barrier.Result:
        """Runs a statement that has ? for each value."""
        return await db.run_sync(_execute, sql, values)
