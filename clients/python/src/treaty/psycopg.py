"""The hook and the barrier for psycopg 3.

Use Connection or AsyncConnection in place of psycopg's, or as a pool's
`connection_class`, with the address of a database that has capture, or of treaty-proxy.
"""

import sys
from collections import deque
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    ExitStack,
    asynccontextmanager,
    contextmanager,
    nullcontext,
    suppress,
)
from functools import cached_property, partial
from inspect import isgeneratorfunction, signature
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakKeyDictionary, proxy

import psycopg
from psycopg.abc import PQGen
from psycopg.pq import TransactionStatus
from psycopg.rows import Row

from . import _barrier
from ._context import WRITE, Binding, current_binding, log, use
from ._coordinator import in_test_mode
from ._direct.session import Session, Stream, target_of
from ._errors import Error
from ._io import AsyncIO, run
from ._direct.links import Gated, PipelinedRead, PsycopgLink, Status, decode, query_of
from ._direct import pipeline
from ._direct.rows import replay_copy
from ._direct.sql import NO_CONTROL, Kind, classify
from ._hook.conflicts import noting_statement
from ._hook.private import require, require_call, unsupported
from ._hook.proxied import ProxiedWrites
from ._hook.statements import LocalTransaction, ends_transaction, may_write, set_xid_sql, text_of
from ._hook.test_mode import watch_own_write
from ._hook.unbound import refuse_stray_sql

if TYPE_CHECKING:
    from psycopg_pool import AsyncConnectionPool, ConnectionPool

__all__ = ["AsyncBarrier", "AsyncConnection", "Barrier", "Connection"]

type _Gen[T] = Generator[Any, Any, T]

# Every kind of cursor calls _start_query() under the connection's lock, so no other thread or task can get
# between the SET and its statement. No public method can do that. All other SQL goes through _exec_command().
# Without a proxy, both refuse an operation that the hook has not recognized.
#
# psycopg passes each operation to wait() as a generator, also under the lock. These are their names.
_STATEMENTS = {"_execute_gen", "_executemany_gen_pipeline", "_executemany_gen_no_pipeline", "_declare_gen"}
_STREAMS = {"_stream_send_gen", "_start_copy_gen"}
_STREAM_READS = {"_stream_fetchone_gen", "_read_gen", "_read_row_gen"}
_FETCHES = {"ServerCursorMixin._fetch_gen", "ServerCursorMixin._scroll_gen"}
_CONTROLS = {
    "BaseConnection._commit_gen",
    "BaseConnection._rollback_gen",
    "BaseTransaction._enter_gen",
    "BaseTransaction._exit_gen",
    "BaseConnection._tpc_begin_gen",
    "BaseConnection._tpc_prepare_gen",
    "BaseConnection._tpc_finish_gen",
}
_SYNCS = {
    "BasePipeline._sync_gen",
    "BasePipeline._enter_gen",
    "BasePipeline._exit_gen",
    "BaseConnection._set_autocommit_gen",
}
_IN_TRANSACTION = (TransactionStatus.INTRANS, TransactionStatus.INERROR)


def _check_psycopg() -> None:
    """Proves that the names above exist, and that each statement leads to the hook's _start_query()."""
    require("psycopg", psycopg.BaseConnection, "_start_query", "_exec_command")
    require("psycopg", psycopg.Cursor, "_reset", "_tx")
    require_call("psycopg", psycopg.Cursor, "_start_query", "_start_query")
    methods = {
        name: method
        for public in (psycopg.Connection, psycopg.ServerCursor, psycopg.Transaction, psycopg.Pipeline, psycopg.Copy)
        for base in public.__mro__
        for method in vars(base).values()
        if isgeneratorfunction(method)
        for name in (method.__name__, method.__qualname__)
    }
    if missing := (_STATEMENTS | _STREAMS | _STREAM_READS | _FETCHES | _CONTROLS | _SYNCS) - methods.keys():
        raise unsupported("psycopg", f"it has no {min(missing)}")
    for name in _STATEMENTS | _STREAMS:
        require_call("psycopg", psycopg.ServerCursor, name, "_start_query")
        if not {"query", "statement"} & signature(methods[name]).parameters.keys():
            raise unsupported("psycopg", f"its {name} has no parameter for the query")


try:
    _check_psycopg()
except Error as unfit:
    raise ImportError(str(unfit)) from None


class _Hook(psycopg.BaseConnection[Any]):
    # Through a proxy.
    _local: LocalTransaction | None = None
    _writing = False  # the last statement was a write
    # In the test mode.
    _began_in: str | None = None  # the xid under which the open local transaction began
    _begins = 0  # tells that one from later ones
    # Without a proxy.
    _in_statement = False
    _recorded: list[str] | None = None  # the commands of a generator that controls the transaction
    _stream: tuple[AbstractAsyncContextManager[Stream], Stream] | None = None  # of an unfinished copy() or stream()
    _stream_error: BaseException | None = None
    _held: deque[Any] | None = None  # the results that the stream() of a locking statement has not yielded yet
    _batch: Binding | None = None  # of the transaction around a pipeline's statements in autocommit

    async def _send[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        """psycopg's own wait()."""
        raise NotImplementedError

    @cached_property
    def _treaty(self) -> Session:
        # Without a reference cycle, psycopg closes a connection as soon as it is dropped.
        weak: Any = proxy(self)
        link = PsycopgLink(weak, partial(type(self)._send, weak))
        if isinstance(self, psycopg.AsyncConnection):
            link.io = AsyncIO()
        return Session(link, target_of(link))

    @cached_property
    def _proxied(self) -> ProxiedWrites:
        return ProxiedWrites()

    def _statement_of(self, gen: _Gen[Any]) -> object:
        """For noting_statement(). In a pipeline, an error may be that of an earlier statement."""
        if self._pipeline or getattr(gen, "__name__", "") != "_execute_gen":
            return None
        arguments = gen.gi_frame.f_locals  # type: ignore[attr-defined]
        return (arguments["query"], arguments["params"]) if "params" in arguments else None

    async def _send_proxied[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        """Tells an execution of its writes. _start_query() can neither await nor see a statement's result."""
        method = getattr(gen, "__name__", "")
        if not current_binding().execution or method not in _STATEMENTS | _STREAMS:
            return await self._send(gen, *args, **kwargs)
        cursor, arguments = _owner(gen), gen.gi_frame.f_locals  # type: ignore[attr-defined]
        async with self._proxied.statement(
            self._treaty.link.io,
            text_of(arguments.get("query", arguments.get("statement")), cursor),
            cursor if method == "_execute_gen" and not self._pipeline else None,
            lambda: not self.autocommit or self.pgconn.transaction_status in _IN_TRANSACTION,
        ):
            return await self._send(gen, *args, **kwargs)

    async def _dispatch[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        session, name = self._treaty, getattr(gen, "__qualname__", "")
        method = name.rpartition(".")[2]
        if self._stream:
            if self._stream[1].holds_rows and method in _STREAM_READS:
                return await self._read_ahead(gen)
            return await self._continue_stream(gen, *args, **kwargs)
        if self._held is not None:
            if method == "_stream_fetchone_gen":
                return self._next_held(gen)
            self._held = None
        if name in _CONTROLS:
            return await self._control(gen)
        if name in _SYNCS:
            await self._end_batch()
        elif method in _STATEMENTS or method in _STREAMS or name in _FETCHES:
            arguments = dict(gen.gi_frame.f_locals)  # type: ignore[attr-defined]
            cursor = arguments.pop("self")
            sql = "FETCH" if name in _FETCHES else text_of(arguments.get("query", arguments.get("statement")), cursor)
            # A pool's check is an empty text, and the pool would hide the probe's error.
            if session.is_direct or not sql or not ends_transaction(sql) and await session.detect():
                self._in_statement = True
                try:
                    # After the COMMIT, a cursor has only stored rows.
                    if not session.is_direct or name in _FETCHES and session.link.status() is Status.IDLE:
                        return await self._send(gen)
                    query = query_of(cursor, method, (), arguments)
                    if method in _STREAMS:
                        manager = session.statement(sql, query)
                        self._stream = manager, await manager.__aenter__()
                        return await self._continue_stream(gen)
                    # executemany() has a pipeline of its own, which takes no lock.
                    lock = self.lock  # type: ignore[attr-defined]
                    if self._pipeline and getattr(self._pipeline, "_lock", lock) is lock:
                        await self._begin_batch(sql)
                    start = partial(getattr(cursor, method), **arguments)
                    # A pipeline takes single statements in the extended protocol, which a client cursor is meant to avoid.
                    fits_pipeline = (
                        pipeline.IS_SUPPORTED
                        and method == "_execute_gen"
                        and not self._pipeline
                        and ";" not in sql.rstrip("; \t\r\n")
                        and not isinstance(cursor, (psycopg.ClientCursor, psycopg.AsyncClientCursor))
                    )
                    if query and fits_pipeline:
                        query = query._replace(pipelined=PipelinedRead(partial(self._send_probed, cursor, start)))
                    if query and method == "_execute_gen" and not self._pipeline:
                        gated = Gated(lambda text, values: self._send(start(query=text, params=values)))
                        query = query._replace(gated=gated)
                    result: T = await session.execute(
                        sql,
                        lambda: self._send(start()),
                        isinstance(arguments.get("params_seq", ()), Sequence),
                        method == "_declare_gen",
                        cursor._reset,
                        partial(self._send_between, start) if fits_pipeline else None,
                        query,
                    )
                    return result
                finally:
                    self._in_statement = False
        return await self._send_proxied(gen, *args, **kwargs)

    async def _send_probed(self, cursor: Any, start: Callable[[], _Gen[None]], *values: str) -> str | None:
        verdict = None
        try:
            verdict = await self._send_between(start, (), [pipeline.AFTER_TEXT], values)
            return verdict
        finally:
            if verdict != "clear":
                cursor._reset()

    async def _send_between(
        self, start: Callable[[], _Gen[None]], before: Sequence[str], after: Sequence[str], values: Sequence[str] = ()
    ) -> str | None:
        try:
            return decode(self, await self._send(pipeline.surround(self, before, start(), after, values)))
        finally:
            if not self.closed and self.pgconn.pipeline_status:  # the next statement would get the wrong results
                self.pgconn.finish()

    async def _control[T](self, gen: _Gen[T]) -> T:
        """Lets the generator update psycopg's state, and sends its commands afterwards.

        So a failed seal or registration leaves that state as a failed COMMIT does.
        """
        session = self._treaty
        await self._end_batch()
        if session.is_direct and not session.is_involved and not current_binding().xid:
            if gen.__name__ == "_enter_gen" and session.link.status() is not Status.IDLE:  # type: ignore[attr-defined]
                session.savepoints.lose_track()
            return await self._send(gen)
        commands = self._recorded = []
        try:
            result = await self._send(gen)
        finally:
            self._recorded = None
        try:
            for sql in commands:
                if session.is_direct and sql.startswith(
                    "DEALLOCATE "
                ):  # follows a rollback, and must not begin a transaction
                    await self._send(super()._exec_command(sql))
                elif session.is_direct or session.is_involved or not ends_transaction(sql) and await session.detect():
                    await session.execute(sql, partial(self._send, super()._exec_command(sql)))
                else:
                    await self._send(self._exec_command(sql))
            await session.link.flush()
            await session.settle()
        except Exception as error:
            if not (gen.__name__ == "_exit_gen" and commands[:1] and commands[0].startswith("ROLLBACK")):  # type: ignore[attr-defined]
                raise
            log.warning("a rollback failed: %s", error)  # the error that caused it matters more
        return result

    async def _continue_stream[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        assert self._stream
        manager, stream = self._stream
        stream.is_dropped |= isinstance(sys.exception(), GeneratorExit)
        try:
            return await self._send(gen, *args, **kwargs)
        except BaseException as error:
            self._stream_error = self._stream_error or error
            raise
        finally:
            if self.pgconn.transaction_status != TransactionStatus.ACTIVE:
                failure, self._stream, self._stream_error = self._stream_error, None, None
                await manager.__aexit__(type(failure) if failure else None, failure, None)

    async def _read_ahead[T](self, gen: _Gen[T]) -> T:
        """Answers the first read of a locking statement's stream() or copy() after the statement has ended."""
        assert self._stream
        self._stream[1].holds_rows = False
        reader, method = _owner(gen), gen.__name__  # type: ignore[attr-defined]
        is_copy = method != "_stream_fetchone_gen"

        def read_all() -> _Gen[deque[Any]]:
            parts: deque[Any] = deque()
            while part := (yield from reader._read_gen() if is_copy else reader._stream_fetchone_gen(not parts)):
                parts.append(part)
            return parts

        try:
            parts = await self._continue_stream(read_all())
        except BaseException:
            if not is_copy:
                reader._reset()
            raise
        if is_copy:
            replay_copy(reader, parts)
            result: T = await self._send(getattr(reader, method)())
            return result
        self._held = parts
        return self._next_held(gen)

    def _next_held[T](self, gen: _Gen[T]) -> T:
        """Leaves the cursor as `gen` would after it has read the next result."""
        cursor = _owner(gen)
        result: Any = self._held.popleft() if self._held else None
        if result:
            cursor.pgresult = result
            cursor._tx.set_pgresult(result, set_loaders=False)
        return cast(T, result)

    async def _begin_batch(self, sql: str) -> None:
        """In autocommit, a pipeline's statements up to its next sync are one transaction."""
        session, binding = self._treaty, current_binding()
        if self._batch and (
            (self._batch.xid, self._batch.unbound) != (binding.xid, binding.unbound)
            or classify(sql).kind not in NO_CONTROL
        ):
            await self._end_batch()
        if not self._batch and await session.would_wrap(sql):
            self._batch = binding
            await session.link.command("BEGIN")

    async def _end_batch(self) -> None:
        if binding := self._batch:
            self._batch, link = None, self._treaty.link
            await link.flush()
            sql = "ROLLBACK" if link.status() is Status.FAILED else "COMMIT"
            with use(binding):
                await self._treaty.execute(sql, partial(link.command, sql))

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

    def _watch_in_test_mode(self, sql: str) -> None:
        if self.pgconn.transaction_status == TransactionStatus.IDLE:  # the next local transaction begins here
            self._began_in, self._begins = current_binding().xid, self._begins + 1
        begins = self._begins
        if classify(sql).kind is Kind.QUERY:
            watch_own_write(
                sql,
                self._began_in,
                self,
                lambda: self._begins == begins and self.pgconn.transaction_status in _IN_TRANSACTION,
            )

    def _exec_command(self, command: Any, *args: Any, **kwargs: Any) -> PQGen[Any]:
        if in_test_mode():
            self._watch_in_test_mode("")
            return super()._exec_command(command, *args, **kwargs)
        if self._recorded is not None:
            self._recorded.append(
                command.decode(self.info.encoding) if isinstance(command, bytes) else text_of(command, self)
            )
            return _nothing()
        session = self._treaty
        if session.is_direct and not self._in_statement and (session.is_involved or current_binding().xid):
            text = classify(text_of(command, self))  # closing a cursor is harmless
            if text.kind is not Kind.QUERY or text.changes_rows:
                raise unsupported("psycopg", "it sends a command from an operation that the hook does not know")
        self._proxied.note(text_of(command, self))
        self._note_result(command)
        return super()._exec_command(command, *args, **kwargs)

    def _start_query(self) -> PQGen[None]:
        if in_test_mode():
            yield from super()._start_query()
            query = sys._getframe(1).f_locals.get("query")
            return self._watch_in_test_mode("" if query is None else text_of(query, self))
        if self._in_statement:
            return (yield from super()._start_query())
        if self._treaty.is_direct:
            raise unsupported("psycopg", "it runs a statement in an operation that the hook does not know")
        # The cursor does not pass its query on. One that cannot be found counts as a write.
        query = sys._getframe(1).f_locals.get("query")
        sql = None if query is None else text_of(query, self)
        copy = sys._getframe(2).f_locals.get("statement") if query is None else None
        refuse_stray_sql(sql if copy is None else text_of(copy, self), self._treaty)
        self._proxied.note(sql or "")
        self._note_result(sql)
        if self.pgconn.transaction_status == TransactionStatus.INERROR:
            return
        binding = current_binding()
        writes = bool(binding.xid) and may_write(sql) and not ends_transaction(sql)
        with binding.in_flight(WRITE) if writes else nullcontext():
            yield from super()._start_query()
            try:
                yield from self._exec_command(set_xid_sql().encode())
            except psycopg.Error as error:
                self._treaty.note_proxy_error(error)
                raise
            self._writing = writes
            if writes and not self._local:
                # The status is read first: the pool may give the connection to another thread.
                mine: LocalTransaction = LocalTransaction(
                    binding,
                    lambda: (
                        self.pgconn.transaction_status not in (TransactionStatus.IDLE, TransactionStatus.UNKNOWN)
                        and self._local is mine
                    ),
                )
                self._local = mine


def _owner(gen: _Gen[Any]) -> Any:
    return gen.gi_frame.f_locals["self"]  # type: ignore[attr-defined]


def _nothing() -> PQGen[None]:
    yield from ()


class Connection(psycopg.Connection[Row], _Hook):
    """Runs each statement in the caller's global transaction, or in none."""

    async def _send[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        return psycopg.Connection.wait(self, gen, *args, **kwargs)

    def wait[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        """Runs an operation through the hook. Only psycopg calls it."""
        if in_test_mode():
            return run(self._send(gen, *args, **kwargs))
        with noting_statement(self._statement_of(gen)):
            if self._treaty.is_direct is False:
                return run(self._send_proxied(gen, *args, **kwargs))
            return run(self._dispatch(gen, *args, **kwargs))

    def close(self) -> None:
        """Closes the connection, and settles the hook's record of its local transaction."""
        super().close()
        if self.closed and "_treaty" in vars(self):
            run(self._treaty.settle())


class AsyncConnection(psycopg.AsyncConnection[Row], _Hook):
    """Runs each statement in the caller's global transaction, or in none."""

    async def _send[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        return await psycopg.AsyncConnection.wait(self, gen, *args, **kwargs)

    async def wait[T](self, gen: _Gen[T], *args: Any, **kwargs: Any) -> T:
        """Runs an operation through the hook. Only psycopg calls it."""
        if in_test_mode():
            return await self._send(gen, *args, **kwargs)
        with noting_statement(self._statement_of(gen)):
            if self._treaty.is_direct is False:
                return await self._send_proxied(gen, *args, **kwargs)
            return await self._dispatch(gen, *args, **kwargs)

    async def close(self) -> None:
        """Closes the connection, and settles the hook's record of its local transaction."""
        await super().close()
        if self.closed and "_treaty" in vars(self):
            await self._treaty.settle()


@contextmanager
def _no_silent_rollback() -> Iterator[None]:
    """psycopg's transaction block swallows Rollback, which would look like a commit."""
    try:
        yield
    except psycopg.Rollback as error:
        raise Error("work behind a barrier raised psycopg.Rollback; raise treaty.Refused") from error


class Barrier(_barrier.Barrier[psycopg.Connection[Any]]):
    """A barrier on a ConnectionPool. Handlers receive a Connection in a local transaction."""

    def __init__(self, pool: "ConnectionPool[Any]", table: str = "barrier") -> None:
        super().__init__("postgresql", table)
        self._pool = pool
        self._leases: WeakKeyDictionary[psycopg.Connection[Any], Callable[[], None]] = WeakKeyDictionary()

    def _sever(self, db: psycopg.Connection[Any]) -> bool:
        super()._sever(db)
        with db.lock:
            db.pgconn.finish()
        self._leases[db]()  # the pool replaces a closed connection
        return True

    @contextmanager
    def transaction(self) -> Iterator[psycopg.Connection[Any]]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""
        with ExitStack() as lease:
            db = lease.enter_context(self._pool.connection())
            self._leases[db] = lease.close
            with db.transaction(), _no_silent_rollback():
                yield db

    def execute(self, db: psycopg.Connection[Any], sql: str, values: Sequence[str]) -> _barrier.Result:
        """Runs a statement that has ? for each value."""
        return _barrier.execute_on_cursor(db.cursor(), sql, values, "%s")


class AsyncBarrier(_barrier.AsyncBarrier[psycopg.AsyncConnection[Any]]):
    """A barrier on an AsyncConnectionPool. Handlers receive an AsyncConnection in a local transaction."""

    def __init__(self, pool: "AsyncConnectionPool[Any]", table: str = "barrier") -> None:
        super().__init__("postgresql", table)
        self._pool = pool

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[psycopg.AsyncConnection[Any]]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""
        async with self._pool.connection() as db, db.transaction():
            try:
                with _no_silent_rollback():
                    yield db
            except BaseException as error:
                # After a failure, gather() leaves its other tasks running. Their writes would
                # follow a ROLLBACK and be committed, so disconnect; the pool reconnects.
                async with db.lock:
                    try:
                        # The server notices a disconnect only later, so the next call could find this one's locks.
                        if isinstance(error, Exception):
                            with suppress(psycopg.Error):
                                await PsycopgLink(db, partial(psycopg.AsyncConnection.wait, db)).rollback()
                    finally:
                        db.pgconn.finish()
                raise

    async def execute(self, db: psycopg.AsyncConnection[Any], sql: str, values: Sequence[str]) -> _barrier.Result:
        """Runs a statement that has ? for each value."""
        async with db.cursor() as cursor:
            await cursor.execute(sql.replace("?", "%s").encode(), values)
            return _barrier.Result(cursor.rowcount, await cursor.fetchone() if cursor.description else None)
