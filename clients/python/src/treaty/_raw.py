"""The hook for the DBAPI connections that SQLAlchemy's pool hands out, whose cursors fire no event."""

import asyncio
import re
import sys
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from functools import partial, partialmethod
from itertools import count
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import Dialect
from sqlalchemy.util.concurrency import in_greenlet

from ._context import WRITE, current_binding, current_xid
from ._coordinator import in_test_mode
from ._direct.rows import is_server_side
from ._direct.session import METHOD_TEXTS, BlockingSession, Session, Target, iterate
from ._errors import Error
from ._io import AsyncIO, BlockingIO, run
from ._direct.links import AsyncpgLink, Link, PsycopgLink, blocking_link, query_of
from ._hook.conflicts import noting_statement
from ._hook.proxied import ProxiedWrites
from ._hook.replica import Announcer
from ._hook.statements import (
    FETCH_METHODS,
    UNTRACKED_METHODS,
    LocalTransaction,
    aborts_transaction,
    ends_transaction,
    keeping_xid,
    may_write,
    text_of,
)
from ._hook.unbound import refuse_stray_sql
from ._sessions.held import held_after


clock = count(1)  # orders checkouts and the transactions of sessions
# Attributes of a pool entry, whose `info` and `record_info` belong to the application.
_KEY = "_treaty_checkout"
_LOCK_KEY = "_treaty_lock"  # it outlives the checkout
_SETS_XID = re.compile(r"\s*SET\s+(?:SESSION\s+)?treaty_xid", re.IGNORECASE)
_ENDS = re.compile(r"\s*(?:(COMMIT)|ROLLBACK)\b(?!.*\bTO\b)", re.IGNORECASE)
_targets: WeakKeyDictionary[Dialect, Target] = WeakKeyDictionary()  # each engine has a dialect object of its own


class _GreenletIO(AsyncIO):
    """Waits as SQLAlchemy's asyncio adapters do: it leaves the greenlet, and the event loop runs on."""

    def __init__(self, dbapi: Any) -> None:
        self._dbapi = dbapi

    def _await[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        result: T = self._dbapi.run_async(lambda _: coroutine)
        return result

    async def call[T](self, function: Callable[[], T]) -> T:
        return self._await(super().call(function))

    async def sleep(self, seconds: float) -> None:
        self._await(super().sleep(seconds))

    async def shield(self, coroutine: Coroutine[Any, Any, None]) -> None:
        if in_greenlet():
            await coroutine
        else:  # the garbage collector returns a connection
            coroutine.close()


def _link(dialect: Dialect, dbapi: Any) -> Link | None:
    if not dialect.is_async:
        return blocking_link(dbapi)
    link: Link
    if dialect.driver == "asyncpg":
        link = AsyncpgLink(dbapi)
    elif dialect.driver == "psycopg":

        async def locked(generator: Any, raw: Any) -> Any:
            async with raw.lock:
                return await raw.wait(generator)

        async def wait(generator: Any) -> Any:
            return dbapi.run_async(partial(locked, generator))

        link = PsycopgLink(dbapi.driver_connection, wait)
    else:
        return None
    link.io = _GreenletIO(dbapi)
    return link


class ConnectionLock:
    """Keeps other tasks from getting between a SET and its statement, where they would replace
    the xid or use it up. The drivers' own locks cover only one statement."""

    def __init__(self, dialect: Dialect, dbapi: Any) -> None:
        self._is_async, self.dbapi = dialect.is_async, dbapi
        self._lock = asyncio.Lock()
        self._owner: object = None
        self.epoch = 0  # counts commits, rollbacks and returns to the pool
        link = _link(dialect, dbapi) if dialect.name == "postgresql" else None
        self.session = link and BlockingSession(Session(link, _targets.setdefault(dialect, Target())))
        self.proxied = ProxiedWrites()
        self._announcer = Announcer()
        self.checked_out_at = 0
        self.holds: str | None = None  # what the end of this checkout's local transaction would store or drop
        self._io = _GreenletIO(dbapi) if dialect.is_async else BlockingIO()

    def note_statement(self, sql: str, is_stream: bool) -> None:
        if not self.holds:
            self.holds = "is streaming a result" if is_stream else held_after(sql)

    def tracking(self, dialect: Dialect, sql: str, cursor: Any) -> AbstractContextManager[None]:
        """Surrounds a statement through a proxy; see ProxiedWrites.statement()."""
        in_transaction = bool(current_binding().execution) and not dialect.detect_autocommit_setting(self.dbapi)
        return self.proxied.blocking(self._io, sql, cursor, lambda: in_transaction)

    def direct(self, sql: str) -> BlockingSession | None:
        """The session, if the connection leads to PostgreSQL without a proxy."""
        if self.session and self.session.core.is_direct is None:
            with self.statement():
                self.session.detect(sql)
        return self.session if self.session and self.session.core.is_direct else None

    def set_xid(self, dialect: Dialect) -> None:
        try:
            self._announcer.announce(partial(run_unprepared, dialect, self.dbapi))
        except Exception as error:
            if self.session:
                self.session.core.note_proxy_error(error)
            if dialect.name not in ("postgresql", "mysql", "mariadb"):
                error.args = (
                    f"Treaty's hook needs PostgreSQL or MySQL, but this engine is for {dialect.name};"
                    f" use one of those, or do not call treaty.sqlalchemy.install() on this engine."
                    f" A unit test can use the fixture treaty_test; SQL at import or in a fixture of a wider scope"
                    f" needs `with treaty.testing.without_coordinator()` ({error})",
                )
            raise

    def fetch[T](self, cursor: Any, method: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Reads from a server-side cursor."""
        send = partial(method, *args, **kwargs)
        if in_test_mode() or not self.session or not self.session.core.is_direct:
            return send()
        with noting_statement(), self.statement():
            return self.session.fetch(send, cursor)

    @contextmanager
    def held(self) -> Iterator[None]:
        # An event listener may run a statement of its own.
        if not self._is_async or not in_greenlet() or self._owner is asyncio.current_task():
            yield
            return
        self.dbapi.run_async(lambda _: self._lock.acquire())
        self._owner = asyncio.current_task()
        try:
            yield
        finally:
            self._owner = None
            self._lock.release()

    @contextmanager
    def statement(self) -> Iterator[None]:
        epoch = self.epoch
        with self.held():
            if epoch != self.epoch:  # the connection may have another user by now
                raise Error(
                    "another task ended the local transaction while this statement waited for the"
                    " connection, so it was not sent; give each task its own connection"
                )
            yield


def lock_of(dialect: Dialect, pooled: Any) -> ConnectionLock:
    """`pooled` is a pool entry or its proxy. That of an engine's first connect takes no attributes."""
    state = vars(getattr(pooled, "_connection_record", None) or pooled)
    lock: ConnectionLock | None = state.get(_LOCK_KEY)
    if not lock or lock.dbapi is not pooled.dbapi_connection:
        lock = state[_LOCK_KEY] = ConnectionLock(dialect, pooled.dbapi_connection)
    return lock


def run_unprepared(dialect: Dialect, dbapi: Any, sql: str) -> None:
    """Bypasses the driver's statement cache, which each new xid would pollute."""
    if dialect.driver == "asyncpg":
        try:
            dbapi.run_async(lambda raw: raw.execute(sql))
        except Exception as error:  # the pool discards a lost connection only after a DBAPI error
            dbapi._handle_exception(error)
    elif dialect.driver == "psycopg" and dialect.is_async:  # the cursor of SQLAlchemy 2.1 takes no options
        dbapi.run_async(lambda raw: raw.execute(sql, prepare=False))
    else:
        with closing(dbapi.cursor()) as cursor:
            cursor.execute(sql, **({"prepare": False} if dialect.driver == "psycopg" else {}))


@contextmanager
def one_transaction(dialect: Dialect, dbapi: Any) -> Iterator[None]:
    """For executemany() in autocommit, whose first row would use the xid up."""
    run_unprepared(dialect, dbapi, "BEGIN")
    try:
        yield
    except BaseException:
        with suppress(Exception):
            run_unprepared(dialect, dbapi, "ROLLBACK")
        raise
    run_unprepared(dialect, dbapi, "COMMIT")


class _Unhooked:
    """A view of a hooked cursor with the methods of the driver's class."""

    def __init__(self, cursor: Any) -> None:
        self._cursor = cursor

    def __getattr__(self, name: str) -> Any:
        return getattr(
            super(type(self._cursor), self._cursor) if name in ("execute", "fetchone") else self._cursor, name
        )


class _Checkout:
    """One use of a pooled connection."""

    def __init__(self, dialect: Dialect, dbapi: Any, lock: ConnectionLock) -> None:
        self._dialect, self._dbapi, self.lock = dialect, dbapi, lock
        self.local: LocalTransaction | None = None
        self._manual = False  # the application sets the xid itself

    def cursor(self, *args: Any, **kwargs: Any) -> Any:
        cursor = self._dbapi.cursor(*args, **kwargs)
        if sys._getframe(1).f_globals.get("__name__", "").startswith("sqlalchemy."):
            return cursor  # the engine's events cover it
        self.lock.holds = self.lock.holds or "has lent its connection to a driver's cursor"
        if in_test_mode() and self._dialect.name == "sqlite":  # its cursor cannot change its class
            return cursor
        # A subclass passes the type checks of the driver's helpers, which a wrapper would fail.
        base = type(cursor)
        members: dict[str, Any] = {
            name: self._hooked(name, getattr(base, name))
            for name in ("execute", "executemany", "callproc", "stream", *UNTRACKED_METHODS)
            if hasattr(base, name)
        }
        if self.lock.session:
            if is_server_side(cursor):
                members |= {
                    name: partialmethod(
                        lambda cursor, method, *args, **kwargs: self.lock.fetch(
                            _Unhooked(cursor), method, cursor, *args, **kwargs
                        ),
                        getattr(base, name),
                    )
                    for name in FETCH_METHODS
                    if hasattr(base, name)
                }
                members |= {"__iter__": iterate, "__next__": lambda cursor: next(iter(cursor.fetchone, None))}
            if self._dialect.is_async and hasattr(base, "__getattr__"):
                members |= {name: property(partial(self._forward, name)) for name in ("copy", "stream")}
        hooked = type(base.__name__, (base,), {"__slots__": (), **members})
        if self._dialect.driver == "psycopg2":  # an instance of a C type cannot change its class
            return self._dbapi.cursor(cursor.name, hooked, cursor.withhold, cursor.scrollable)
        cursor.__class__ = hooked
        return cursor

    def _forward(self, name: str, cursor: Any) -> Any:
        """SQLAlchemy 2.0 hands out these methods of psycopg's AsyncCursor, which run outside its greenlet."""
        if current_xid() and self.lock.session and self.lock.session.core.is_direct:
            raise Error(
                f"{name}() of an asynchronous engine cannot join a global transaction; use"
                " treaty.psycopg.AsyncConnection"
            )
        return cursor.__getattr__(name)

    def execute(self, *args: Any, **kwargs: Any) -> Any:
        cursor = self.cursor()
        result = cursor.execute(*args, **kwargs)
        return cursor if result is None else result

    def end(self, verb: str) -> None:
        with self.lock.held(), noting_statement():
            self.lock.proxied.note(verb)
            if self.local and verb == "commit":
                self.local.before_commit()
            try:
                if self.lock.session:
                    self.lock.session.end(verb, getattr(self._dbapi, verb))
                else:
                    getattr(self._dbapi, verb)()
            finally:
                self.lock.epoch += 1
        self.local = None

    def _in_transaction(self) -> bool | None:
        """None if the driver does not tell."""
        driver = self._dialect.get_driver_connection(self._dbapi)
        if self._dialect.name == "postgresql" and (info := getattr(driver, "info", None)):
            return bool(info.transaction_status)
        status = getattr(driver, "server_status", None)
        return None if status is None else bool(status & 1)

    def _hooked(self, name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        def call(cursor: Any, *args: Any, **kwargs: Any) -> Any:
            sql = text_of(args[0] if args else kwargs.get("query", kwargs.get("operation")), cursor)
            sets_xid = bool(_SETS_XID.match(sql))
            if not (self._manual or sets_xid) and (session := self.lock.direct(sql)):
                rows = (*args[1:], *kwargs.values()) if name == "executemany" else ()
                repeatable = (
                    name in ("execute", "executemany", "callproc")
                    and not getattr(cursor, "name", None)
                    and all(isinstance(value, Sequence | bool) for value in rows)
                )
                with self.lock.statement():
                    return session.call(
                        name,
                        sql,
                        partial(method, cursor, *args, **kwargs),
                        repeatable,
                        _Unhooked(cursor),
                        query_of(cursor, name, args, kwargs),
                    )
            if not self._manual:
                is_call = name == "callproc" and self._dialect.name != "postgresql"
                refuse_stray_sql("CALL" if is_call else METHOD_TEXTS.get(name, sql), self.lock)
            if name in UNTRACKED_METHODS:
                sql = ""
            if self.local and (end := _ENDS.match(sql)):
                if end[1]:
                    self.local.before_commit()
                self.local = None
            if ends_transaction(sql) and self.local and self._dialect.name == "postgresql":
                self.local.aborted = False  # a savepoint undoes the error
            with (
                (
                    self.lock.statement()
                    if self._manual or sets_xid or ends_transaction(sql)
                    else self._statement(sql, name == "executemany")
                ),
                self.lock.tracking(self._dialect, sql, cursor if name == "execute" else None),
                keeping_xid(cursor) if name == "callproc" and not self._manual else nullcontext(),
            ):
                result = method(cursor, *args, **kwargs)
            self._manual |= sets_xid  # only a proxy accepts it
            return result

        def noting(cursor: Any, *args: Any, **kwargs: Any) -> Any:
            if in_test_mode():
                return method(cursor, *args, **kwargs)
            with noting_statement((*args, name, kwargs)):
                return call(cursor, *args, **kwargs)

        return noting

    @contextmanager
    def _statement(self, sql: str, many: bool) -> Iterator[None]:
        dialect, dbapi, binding = self._dialect, self._dbapi, current_binding()
        writes = bool(binding.xid) and may_write(sql)
        autocommit = dialect.detect_autocommit_setting(dbapi)
        with binding.in_flight(WRITE) if writes else nullcontext(), self.lock.statement():
            if writes and not autocommit and not (self.local and self.local.binding is binding):
                mine: LocalTransaction = LocalTransaction(
                    binding, lambda: self.local is mine and self._in_transaction() is not False
                )
                self.local = mine
            try:
                self.lock.set_xid(dialect)
                with (
                    one_transaction(dialect, dbapi)
                    if many and autocommit and self._in_transaction() is False
                    else nullcontext()
                ):
                    yield
            except dialect.loaded_dbapi.Error as error:
                if self.local:
                    self.local.aborted |= aborts_transaction(dialect.name, error)
                raise
            if self.local:
                self.local.wrote |= writes


def on_checkout(dialect: Dialect, dbapi: Any, entry: Any, pooled: Any) -> None:
    checkout = vars(entry)[_KEY] = _Checkout(dialect, dbapi, lock_of(dialect, entry))
    checkout.lock.checked_out_at, checkout.lock.holds = next(clock), None
    vars(pooled)[_LOCK_KEY] = checkout.lock  # detach() leaves the proxy without its entry
    vars(pooled).update(
        cursor=checkout.cursor, commit=partial(checkout.end, "commit"), rollback=partial(checkout.end, "rollback")
    )
    if dialect.driver in ("psycopg", "asyncpg") and hasattr(dbapi, "execute"):
        pooled.execute = checkout.execute


def on_checkin(dbapi: Any, entry: Any) -> None:
    if checkout := vars(entry).pop(_KEY, None):
        checkout.local = None
        checkout.lock.epoch += 1
        if checkout.lock.session:  # an invalidated connection gets no rollback()
            run(checkout.lock.session.core.settle())
