"""The hook and the barrier for psycopg 3.

Use Connection or AsyncConnection in place of psycopg's, or as a pool's
`connection_class`, with the address of treaty-proxy.
"""
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any

import psycopg
from psycopg.abc import PQGen
from psycopg.pq import TransactionStatus
from psycopg.rows import Row
from psycopg.sql import Composable

from . import _barrier
from ._context import current_binding
from ._errors import Error
from ._statements import LocalTransaction, ends_transaction, may_write, set_xid_sql

if TYPE_CHECKING:
    from psycopg_pool import AsyncConnectionPool, ConnectionPool

__all__ = ["AsyncBarrier", "AsyncConnection", "Barrier", "Connection"]

# Every kind of cursor calls _start_query() under the connection's lock, so no other
# thread or task can get between the SET and its statement. No public method can do that.
if not all(hasattr(psycopg.BaseConnection, name) for name in ("_start_query", "_exec_command")):
    raise ImportError(f"treaty.psycopg does not support psycopg {psycopg.__version__}")


class _Hook(psycopg.BaseConnection[Any]):
    _local: LocalTransaction | None = None
    _writing = False  # the last statement was a write

    def _note_result(self, next_sql: object) -> None:
        status = self.pgconn.transaction_status
        if status == TransactionStatus.IDLE:
            self._local = None
        elif self._local:
            self._local.aborted = status == TransactionStatus.INERROR
            self._local.wrote |= self._writing and not self._local.aborted
            if next_sql in (b"COMMIT", "COMMIT"):
                self._local.before_commit()
        self._writing = False

    def _exec_command(self, command: Any, *args: Any, **kwargs: Any) -> PQGen[Any]:
        self._note_result(command)
        return super()._exec_command(command, *args, **kwargs)

    def _start_query(self) -> PQGen[None]:
        # The cursor does not pass its query on. One that cannot be found counts as a write.
        sql = sys._getframe(1).f_locals.get("query")
        sql = (sql.as_string(self) if isinstance(sql, Composable)
               else sql.decode("latin-1") if isinstance(sql, bytes) else sql)
        self._note_result(sql)
        if self.pgconn.transaction_status == TransactionStatus.INERROR:
            return
        binding = current_binding()
        writes = bool(binding.xid) and may_write(sql) and not ends_transaction(sql)
        with binding.in_flight("a write") if writes else nullcontext():
            yield from super()._start_query()
            yield from self._exec_command(set_xid_sql().encode())
            self._writing = writes
            if writes and not self._local:
                # The status is read first: the pool may give the connection to another thread.
                mine: LocalTransaction = LocalTransaction(
                    binding, lambda: self.pgconn.transaction_status not in (
                        TransactionStatus.IDLE, TransactionStatus.UNKNOWN) and self._local is mine)
                self._local = mine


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
            try:
                with _no_silent_rollback():
                    yield db
            except BaseException:
                # After a failure, gather() leaves its other tasks running. Their writes would
                # follow a ROLLBACK and be committed, so disconnect; the pool reconnects.
                async with db.lock:
                    db.pgconn.finish()
                raise

    async def execute(self, db: psycopg.AsyncConnection[Any], sql: str,
                      values: Sequence[str]) -> _barrier.Result:
        async with db.cursor() as cursor:
            await cursor.execute(sql.replace("?", "%s").encode(), values)
            return _barrier.Result(cursor.rowcount,
                                   await cursor.fetchone() if cursor.description else None)
