"""The hook and the barrier for SQLAlchemy 2."""
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from typing import TYPE_CHECKING, Any, TypeVar

from sqlalchemy import Connection, Engine, event, text

from . import _barrier
from ._context import ends_transaction, may_write, set_xid_sql, watch_local_transaction

if TYPE_CHECKING:  # the asyncio extension needs greenlet
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine

__all__ = ["AsyncBarrier", "Barrier", "install"]

AnyEngine = TypeVar("AnyEngine", bound="Engine | AsyncEngine")


def install(engine: AnyEngine) -> AnyEngine:
    """Runs each statement in the caller's global transaction, or in none.

    The engine must connect to treaty-proxy. Returns the engine.
    """
    target = getattr(engine, "sync_engine", engine)
    for name, listener in (("do_execute", _before_execute),
                           ("do_execute_no_params", _before_execute),
                           ("do_executemany", _execute_many)):
        if not event.contains(target, name, listener):
            event.listen(target, name, listener)
    return engine


def _run_unprepared(connection: Connection, sql: str) -> None:
    """Bypasses the driver's statement cache, which each new xid would pollute."""
    dbapi: Any = connection.connection.dbapi_connection
    driver = connection.dialect.driver
    if driver == "asyncpg":
        dbapi.run_async(lambda raw: raw.execute(sql))
        return
    with closing(dbapi.cursor()) as cursor:
        cursor.execute(sql, **({"prepare": False} if driver == "psycopg" else {}))


def _in_autocommit(connection: Connection) -> bool:
    dbapi: Any = connection.connection.dbapi_connection
    return connection.dialect.detect_autocommit_setting(dbapi)


def _before_execute(cursor: Any, statement: str, *rest: Any) -> None:
    if ends_transaction(statement):
        return
    connection: Connection = rest[-1].root_connection
    _run_unprepared(connection, set_xid_sql())
    transaction = connection.get_transaction()
    if transaction and may_write(statement) and not _in_autocommit(connection):
        watch_local_transaction(transaction, lambda: transaction.is_active)


def _execute_many(cursor: Any, statement: str, parameters: Any, context: Any) -> bool:
    """In autocommit, the first row would use the xid up, so all share a transaction."""
    connection: Connection = context.root_connection
    _before_execute(cursor, statement, context)
    if not _in_autocommit(connection) or connection.dialect.driver == "asyncpg":
        return False  # asyncpg's executemany() is one transaction already
    _run_unprepared(connection, "BEGIN")
    try:
        connection.dialect.do_executemany(cursor, statement, parameters, context)
    except BaseException:
        with suppress(Exception):
            _run_unprepared(connection, "ROLLBACK")
        raise
    _run_unprepared(connection, "COMMIT")
    return True


def _execute(db: Connection, sql: str, values: Sequence[str]) -> _barrier.Result:
    if _in_autocommit(db):
        raise ValueError("a barrier needs local transactions, but its engine is in AUTOCOMMIT")
    named = {f"v{i}": value for i, value in enumerate(values)}
    result = db.execute(text(sql.replace("?", ":{}").format(*named)), named)
    return _barrier.Result(result.rowcount, result.first() if result.returns_rows else None)


class Barrier(_barrier.Barrier[Connection]):
    def __init__(self, engine: Engine, table: str = "barrier") -> None:
        super().__init__(engine.dialect.name, table)
        self._engine = engine

    @contextmanager
    def transaction(self) -> Iterator[Connection]:
        with self._engine.begin() as db:
            yield db

    def execute(self, db: Connection, sql: str, values: Sequence[str]) -> _barrier.Result:
        return _execute(db, sql, values)


class AsyncBarrier(_barrier.AsyncBarrier["AsyncConnection"]):
    def __init__(self, engine: "AsyncEngine", table: str = "barrier") -> None:
        super().__init__(engine.dialect.name, table)
        self._engine = engine

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator["AsyncConnection"]:
        async with self._engine.begin() as db:
            yield db

    async def execute(self, db: "AsyncConnection", sql: str,
                      values: Sequence[str]) -> _barrier.Result:
        return await db.run_sync(_execute, sql, values)
