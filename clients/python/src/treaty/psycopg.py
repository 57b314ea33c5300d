"""The hook and the barrier for psycopg 3.

Use Connection or AsyncConnection in place of psycopg's, or as a pool's
`connection_class`, with the address of treaty-proxy.
"""
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Any

import psycopg
from psycopg.abc import PQGen
from psycopg.pq import TransactionStatus
from psycopg.rows import Row

from . import _barrier
from ._context import current_xid, set_xid_sql, watch_local_transaction
from ._errors import Error

if TYPE_CHECKING:
    from psycopg_pool import AsyncConnectionPool, ConnectionPool

__all__ = ["AsyncBarrier", "AsyncConnection", "Barrier", "Connection"]

# Every kind of cursor calls _start_query() under the connection's lock, so no other
# thread or task can get between the SET and its statement. No public method can do that.
if not all(hasattr(psycopg.BaseConnection, name) for name in ("_start_query", "_exec_command")):
    raise ImportError(f"treaty.psycopg does not support psycopg {psycopg.__version__}")


class _Hook(psycopg.BaseConnection[Any]):
    # Identifies the open local transaction for watch_local_transaction().
    _local_transaction: object = None

    def _forget_ended_transaction(self) -> None:
        if self.pgconn.transaction_status == TransactionStatus.IDLE:
            self._local_transaction = None

    def _exec_command(self, *args: Any, **kwargs: Any) -> PQGen[Any]:
        self._forget_ended_transaction()  # the command may be a BEGIN
        return super()._exec_command(*args, **kwargs)

    def _start_query(self) -> PQGen[None]:
        yield from super()._start_query()
        if self.pgconn.transaction_status == TransactionStatus.INERROR:
            return
        yield from self._exec_command(set_xid_sql().encode())
        if current_xid():
            mine = self._local_transaction = self._local_transaction or object()
            # The status is read first: the pool may give the connection to another thread.
            watch_local_transaction(self, lambda: self.pgconn.transaction_status in (
                TransactionStatus.INTRANS, TransactionStatus.INERROR,
            ) and self._local_transaction is mine)


class Connection(psycopg.Connection[Row], _Hook):
    """Runs each statement in the caller's global transaction, or in none."""


class AsyncConnection(psycopg.AsyncConnection[Row], _Hook):
    """Runs each statement in the caller's global transaction, or in none."""


@contextmanager
def _no_silent_rollback() -> Iterator[None]:
    """psycopg's transaction block swallows Rollback, which would look like a commit."""
    try:
        yield
    except psycopg.Rollback as error:
        raise Error("work behind a barrier raised psycopg.Rollback; raise treaty.Refused") from error


class Barrier(_barrier.Barrier[psycopg.Connection[Any]]):
    def __init__(self, pool: "ConnectionPool[Any]", table: str = "barrier") -> None:
        super().__init__("postgresql", table)
        self._pool = pool

    @contextmanager
    def transaction(self) -> Iterator[psycopg.Connection[Any]]:
        with self._pool.connection() as db, db.transaction(), _no_silent_rollback():
            yield db

    def execute(self, db: psycopg.Connection[Any], sql: str,
                values: Sequence[str]) -> _barrier.Result:
        return _barrier.execute_on_cursor(db.cursor(), sql, values, "%s")


class AsyncBarrier(_barrier.AsyncBarrier[psycopg.AsyncConnection[Any]]):
    def __init__(self, pool: "AsyncConnectionPool[Any]", table: str = "barrier") -> None:
        super().__init__("postgresql", table)
        self._pool = pool

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[psycopg.AsyncConnection[Any]]:
        async with self._pool.connection() as db, db.transaction():
            with _no_silent_rollback():
                yield db

    async def execute(self, db: psycopg.AsyncConnection[Any], sql: str,
                      values: Sequence[str]) -> _barrier.Result:
        async with db.cursor() as cursor:
            await cursor.execute(sql.replace("?", "%s").encode(), values)
            return _barrier.Result(cursor.rowcount,
                                   await cursor.fetchone() if cursor.description else None)
