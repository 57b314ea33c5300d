"""How the hook sends its own SQL on each PostgreSQL driver, and reads the driver's state.

All of it but a read's probe uses the simple query protocol, so it leaves no prepared statement in the session.
"""

import json
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, NamedTuple

# An application has only the drivers that it uses.
lazy import asyncpg
lazy import psycopg
lazy import psycopg2.errors
lazy import psycopg2.extensions

from .._errors import sqlstate
from .._io import AsyncIO, BlockingIO
from .._hook.private import require
from .sql import Kind
from .values import (
    LITERAL,
    SIZE_MAX,
    TEXT,
    Bound,
    Doubt,
    array_text,
    bind_literals,
    inferred_text,
    wire_text,
    with_marks,
)


class Status(Enum):
    IDLE = auto()
    OPEN = auto()
    FAILED = auto()
    GONE = auto()


# By libpq's PGTransactionStatusType.
_STATUSES = (Status.IDLE, Status.OPEN, Status.OPEN, Status.FAILED, Status.GONE)


_ARGUMENTS = "$1, $2::pg_catalog.text::pg_catalog.{}[]"
_EXPLAIN = "EXPLAIN (VERBOSE, FORMAT JSON) "
_JSON_OID = 114
_LOCKER = "treaty lock "


@dataclass
class PipelinedRead:
    """Lets a plain SELECT and its only probe share a round trip."""

    send: Callable[[str, str], Awaitable[str | None]]  # runs the statement, and after_text() with these arguments
    is_clear: bool = False  # the cursor has the statement's rows, and the application may see them


@dataclass
class Gated:
    """Lets a text with a gate take the statement's place."""

    send: Callable[[str, Any], Awaitable[Any]]  # runs it with these values, on the application's cursor
    result: tuple[Any] | None = None  # of `send`, once the application may see it
    is_plain: bool = False  # that was a read which has called no function of the application


def _call_sql(function: str, arguments: str, types: Sequence[int]) -> str:
    declared = f", '{{{','.join(map(str, types))}}}'" if types else ""
    return f"SELECT treaty_at.{function}({arguments}{declared})::pg_catalog.text"


class Query(NamedTuple):
    """A statement as the application has given it to the driver, for EXPLAIN."""

    cursor: Any
    text: Any
    rows: Any  # the parameters of each execution
    pipelined: PipelinedRead | None = None
    gated: Gated | None = None


def query_of(cursor: Any, method: str, args: Sequence[Any], keywords: Mapping[str, Any]) -> Query | None:
    """From a call of a cursor's method, whose arguments each driver names differently."""
    names = "query", "operation", "params", "vars", "parameters", "params_seq", "vars_list", "seq_of_parameters"
    text, values, *_ = *args, *(keywords[name] for name in names if name in keywords), None, None
    if "executemany" in method:
        return Query(cursor, text, values)
    return None if "copy" in method or method == "callproc" else Query(cursor, text, [values])


def _sql_of(query: Query, context: Any) -> str:
    text = query.text.as_string(context) if hasattr(query.text, "as_string") else query.text
    if not isinstance(text, (str, bytes)) or len(text) > SIZE_MAX:
        raise Doubt
    return text if isinstance(text, str) else text.decode()


class Link(ABC):
    io: AsyncIO = BlockingIO()
    has_own_hook = False  # a framework uses a connection of treaty.psycopg
    infers_failure = False  # Status.FAILED is a guess

    @abstractmethod
    def status(self) -> Status: ...

    @abstractmethod
    def autocommits(self) -> bool:
        """True if the driver would send the next statement of an idle connection without a BEGIN."""

    @abstractmethod
    def driver_has_begun(self) -> bool: ...

    @abstractmethod
    def address(self) -> object: ...

    @abstractmethod
    def database(self) -> str: ...

    @abstractmethod
    def setting(self, name: str) -> str | None:
        """A parameter that the server reports by itself."""

    @abstractmethod
    def error(self, state: str, message: str) -> Exception:
        """The driver's exception for that SQLSTATE."""

    @abstractmethod
    def kill(self) -> None: ...

    @abstractmethod
    async def command(self, sql: str) -> None: ...

    @abstractmethod
    async def value(self, expression: str) -> str | None: ...

    @abstractmethod
    async def begin(self, sql: str, wraps: bool) -> bool:
        """Runs the commands after the hook's BEGIN if it `wraps`, else after any that the driver owes.

        True if the last one has returned a row, which must start with a value.
        """

    @abstractmethod
    async def before_read(self, query: Query, values: Any) -> bool:
        """Passes the statement's plan to capture's function of that name. The application's cursor stays as it is.

        A text with literals and parameters is explained by the result of plan_query().
        """

    @abstractmethod
    def bind(self, query: Query, values: Any) -> Bound:
        """The statement for a compiled probe, given UTF-8 and standard strings. Raises on any doubt."""

    def inline(self, query: Query, values: Any) -> str | None:
        """The text with its values, if the driver binds them on the client."""
        return None

    @abstractmethod
    async def call(
        self, function: str, text: str, array: str, element_type: str, types: Sequence[int] = ()
    ) -> str | None:
        """Calls a function of capture with a text and an array, which are bound if the driver can, and any `types`."""

    @contextmanager
    def notices(self) -> Iterator[list[str | None] | None]:
        """Collects the SQLSTATEs of the server's notices. None if the driver does not tell them."""
        yield None

    async def rollback(self) -> None:
        await self.command("ROLLBACK")

    def in_transaction(self) -> bool:
        """True if the next statement runs in a transaction block that has not failed."""
        return self.status() is Status.OPEN or self.status() is Status.IDLE and not self.autocommits()

    async def name_locker(self, xid: str) -> None:
        """Shows the xid to the deadlock detector without taking the snapshot; see capture/locks/detector.sql."""
        sql, name = f"SET LOCAL application_name = '{_LOCKER}{xid[-51:]}'", self.setting("application_name") or ""
        if not name.startswith(_LOCKER):
            sql += "; SET LOCAL treaty.application_name = E'" + name.replace("\\", "\\\\").replace("'", "''") + "'"
        await self.begin(sql, wraps=False)

    async def test(self, condition: str) -> bool:
        return await self.value(f"({condition})::pg_catalog.text") == "true"

    async def ask_aside[T](self, query: Coroutine[Any, Any, T]) -> T:
        """Runs a query of this link, and leaves an idle connection idle."""
        return await query

    async def flush(self) -> None:
        """Completes the statements that the driver has queued, so that status() is true."""
        return

    async def note_success(self, kind: Kind) -> None:
        await self.flush()

    async def note_failure(self, error: Exception) -> None:
        with suppress(Exception):
            await self.flush()


def decode(connection: Any, value: bytes | None) -> str | None:
    """The text of a value that a psycopg connection has received."""
    if value is None:
        return None
    encoding = "ascii" if value.isascii() else connection.info.encoding
    return str(value, "utf-8" if encoding == "ascii" else encoding, "replace")


class PsycopgLink(Link):
    """`wait` consumes one of psycopg's generators, under the connection's lock."""

    def __init__(self, connection: Any, wait: Callable[[Any], Coroutine[Any, Any, Any]]) -> None:
        require("psycopg", connection, "_pipeline", "_check_connection_ok", "_get_tx_start_command")
        require("psycopg", psycopg.Pipeline, "_sync_gen")
        self._connection, self._pgconn, self._wait = connection, connection.pgconn, wait
        self.has_own_hook = hasattr(type(connection), "_treaty")  # that hook's own link gets a weak proxy
        self._execute = psycopg.generators.execute

    def status(self) -> Status:
        return _STATUSES[int(self._pgconn.transaction_status)]

    def autocommits(self) -> bool:
        return bool(self._connection.autocommit)

    def driver_has_begun(self) -> bool:
        return True

    def address(self) -> object:
        pgconn = self._pgconn
        return pgconn.host, pgconn.port, pgconn.db, pgconn.user, pgconn.options

    def database(self) -> str:
        return str(self._connection.info.dbname)

    def setting(self, name: str) -> str | None:
        return (self._pgconn.parameter_status(name.encode()) or b"").decode() or None

    def error(self, state: str, message: str) -> Exception:
        return psycopg.errors.lookup(state)(message)

    def kill(self) -> None:
        self._pgconn.finish()

    def _query(self, sql: str) -> Generator[Any, Any, bytes | None]:
        return self._exchange(self._pgconn.send_query, sql.encode())

    def _exchange(self, send: Callable[..., None], *args: Any) -> Generator[Any, Any, bytes | None]:
        pgconn, in_pipeline = self._pgconn, self._connection._pipeline
        self._connection._check_connection_ok()
        if in_pipeline:  # it has been flushed
            pgconn.exit_pipeline_mode()
        send(*args)
        result = (yield from self._execute(pgconn))[-1]
        if in_pipeline and not self._connection.closed:
            pgconn.enter_pipeline_mode()
        if result.status not in (1, 2):  # PGRES_COMMAND_OK, PGRES_TUPLES_OK
            raise psycopg.errors.error_from_result(result, encoding=self._connection.info.encoding)
        return result.get_value(0, 0) if result.ntuples else None

    async def command(self, sql: str) -> None:
        await self._wait(self._query(sql))

    async def value(self, expression: str) -> str | None:
        return decode(self._connection, await self._wait(self._query("SELECT " + expression)))

    async def begin(self, sql: str, wraps: bool) -> bool:
        if self.status() is Status.IDLE:
            sql = f"{'BEGIN' if wraps else self._connection._get_tx_start_command().decode()}; {sql}"
        return await self._wait(self._query(sql)) is not None

    async def before_read(self, query: Query, values: Any) -> bool:
        cursor = getattr(query.cursor, "_cursor", query.cursor)  # inside SQLAlchemy's adapter for asyncio
        send = self._pgconn.send_query_params
        require("psycopg", cursor, "_query_cls")  # it knows the cursor's placeholders, and on which side it binds
        bound = cursor._query_cls(psycopg.adapt.Transformer(cursor))
        bound.convert(query.text, values)
        params = (bound.params, bound.types, bound.formats) if bound.types else (None,)  # or they are in the text
        plan = None
        if bound.types and LITERAL.search(bound.query.decode("latin-1")):
            declared = array_text(map(str, bound.types)).encode()
            ask = b"SELECT treaty_at.plan_query($1, $2)"
            if sql := await self._wait(self._exchange(send, ask, [bound.query, declared])):
                plan = await self._wait(self._exchange(send, sql, *params))
        plan = plan or await self._wait(self._exchange(send, _EXPLAIN.encode() + bound.query, *params))
        return bool(await self._wait(self._exchange(send, b"SELECT treaty_at.before_read($1)", [plan])) == b"t")

    def inline(self, query: Query, values: Any) -> str | None:
        cursor = getattr(query.cursor, "_cursor", query.cursor)
        if values is not None and cursor._query_cls is not psycopg.ClientCursor._query_cls:
            return None
        bound = cursor._query_cls(psycopg.adapt.Transformer(cursor))
        bound.convert(query.text, values)
        return str(bound.query, self._connection.info.encoding)

    def bind(self, query: Query, values: Any) -> Bound:
        cursor = getattr(query.cursor, "_cursor", query.cursor)
        sql, transformer = _sql_of(query, cursor), psycopg.adapt.Transformer(cursor)
        if cursor._query_cls is psycopg.ClientCursor._query_cls:
            return bind_literals(sql, values, transformer.as_literal)
        bound = cursor._query_cls(transformer)
        bound.convert(sql, values)
        texts = list(map(wire_text, bound.params or (), bound.types, bound.formats or (), strict=True))

        def with_gate(gate: str, _: Sequence[int]) -> tuple[str, Any] | None:
            is_raw = values is None or cursor._query_cls is not psycopg.Cursor._query_cls
            text = gate if is_raw else with_marks(gate, sql)
            return (text, values) if text else None

        return Bound(bound.query.decode(), bound.types, lambda _: texts, with_gate)

    async def call(
        self, function: str, text: str, array: str, element_type: str, types: Sequence[int] = ()
    ) -> str | None:
        sql = _call_sql(function, _ARGUMENTS.format(element_type), types).encode()
        values = [text.encode(self._connection.info.encoding), array.encode()]
        return decode(self._connection, await self._wait(self._exchange(self._pgconn.send_query_params, sql, values)))

    @contextmanager
    def notices(self) -> Iterator[list[str | None] | None]:
        states: list[str | None] = []

        def note(notice: Any) -> None:
            states.append(notice.sqlstate)

        self._connection.add_notice_handler(note)
        try:
            yield states
        finally:
            self._connection.remove_notice_handler(note)

    async def flush(self) -> None:
        if self._connection._pipeline and not self._connection.closed:
            await self._wait(self._connection._pipeline._sync_gen())


class Psycopg2Link(Link):
    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def status(self) -> Status:
        return Status.GONE if self._connection.closed else _STATUSES[int(self._connection.info.transaction_status)]

    def autocommits(self) -> bool:
        # After a COMMIT as a statement, psycopg2 believes that its transaction is still open.
        return self._connection.autocommit or self.driver_has_begun()

    def driver_has_begun(self) -> bool:
        return bool(self._connection.status != psycopg2.extensions.STATUS_READY)

    def address(self) -> object:
        info = self._connection.info
        return info.host, info.port, info.dbname, info.user, info.options

    def database(self) -> str:
        return str(self._connection.info.dbname)

    def setting(self, name: str) -> str | None:
        return str(self._connection.info.parameter_status(name) or "") or None

    def error(self, state: str, message: str) -> Exception:
        error: Exception = psycopg2.errors.lookup(state)(message)
        error.__setstate__({"pgcode": state, "pgerror": message})  # the attributes are read-only
        return error

    def kill(self) -> None:
        self._connection.close()

    def _query(self, sql: str, *values: Any) -> str | None:
        with closing(self._connection.cursor(cursor_factory=psycopg2.extensions.cursor)) as cursor:
            cursor.execute(sql, values or None)
            value: str | None = cursor.fetchone()[0] if cursor.description and cursor.rowcount else None
            return value

    async def command(self, sql: str) -> None:
        self._query(sql)

    async def value(self, expression: str) -> str | None:
        return self._query("SELECT " + expression)

    async def begin(self, sql: str, wraps: bool) -> bool:
        return self._query("BEGIN; " + sql if wraps else sql) is not None

    async def before_read(self, query: Query, values: Any) -> bool:
        extensions = psycopg2.extensions
        with closing(self._connection.cursor(cursor_factory=extensions.cursor)) as cursor:
            extensions.register_type(extensions.new_type((_JSON_OID,), "PLAN", lambda text, _: text), cursor)
            cursor.execute(_EXPLAIN.encode() + cursor.mogrify(query.text, values))
            cursor.execute("SELECT WHERE treaty_at.before_read(%s)", cursor.fetchone())
            return bool(cursor.rowcount)

    def inline(self, query: Query, values: Any) -> str | None:
        with closing(self._connection.cursor(cursor_factory=psycopg2.extensions.cursor)) as cursor:
            text: bytes = cursor.mogrify(query.text, values)
        return text.decode(psycopg2.extensions.encodings[self._connection.encoding])

    def bind(self, query: Query, values: Any) -> Bound:
        with closing(self._connection.cursor(cursor_factory=psycopg2.extensions.cursor)) as cursor:
            # With empty values, psycopg2 leaves %% as it is.
            return bind_literals(_sql_of(query, cursor), values or None, lambda value: cursor.mogrify("%s", (value,)))

    async def call(
        self, function: str, text: str, array: str, element_type: str, types: Sequence[int] = ()
    ) -> str | None:
        quoted = psycopg2.extensions.QuotedString  # the application may have its own adapter for str
        return self._query(_call_sql(function, "%s, %s", types), quoted(text), quoted(array))

    async def rollback(self) -> None:
        if self.driver_has_begun():
            self._connection.rollback()
        else:
            self._query("ROLLBACK")

    async def ask_aside[T](self, query: Coroutine[Any, Any, T]) -> T:
        connection, autocommit = self._connection, self._connection.autocommit
        if connection.closed or self.driver_has_begun():
            return await query
        connection.autocommit = True  # a rollback would invalidate the named cursor that is about to run
        try:
            return await query
        finally:
            if not connection.closed:
                connection.rollback()  # the driver has begun only inside "with connection"
                connection.autocommit = autocommit


class AsyncpgLink(Link):
    """For SQLAlchemy's adapter, whose run_async() waits without suspending the caller."""

    infers_failure = True

    def __init__(self, adapter: Any) -> None:
        require("SQLAlchemy", adapter, "_transaction", "_start_transaction", "_handle_exception")
        require("asyncpg", adapter.driver_connection, "_addr", "_params")
        self._adapter, self._connection = adapter, adapter.driver_connection
        self._has_failed = False  # asyncpg does not tell

    def status(self) -> Status:
        if self._connection.is_closed():
            return Status.GONE
        if not self._connection.is_in_transaction():
            self._has_failed = False
            return Status.IDLE
        return Status.FAILED if self._has_failed else Status.OPEN

    def autocommits(self) -> bool:
        return self._adapter.autocommit or self.driver_has_begun()

    def driver_has_begun(self) -> bool:
        return self._adapter._transaction is not None

    def address(self) -> object:
        return self._connection._addr, self.database(), self._connection._params.user

    def database(self) -> str:
        return str(self._connection._params.database)

    def setting(self, name: str) -> str | None:
        return getattr(self._connection.get_settings(), name, None)

    def error(self, state: str, message: str) -> Exception:
        try:
            self._adapter._handle_exception(asyncpg.PostgresError.new({"C": state, "M": message}))
        except Exception as error:
            return error
        raise AssertionError("the adapter has swallowed an error")

    def kill(self) -> None:
        self._connection.terminate()

    def _run(self, function: Callable[[Any], Any]) -> Any:
        try:
            result = self._adapter.run_async(function)
        except Exception as error:
            self._has_failed |= bool(sqlstate(error)) and self.status() is Status.OPEN
            self._adapter._handle_exception(error)
        self._has_failed = False
        return result

    async def command(self, sql: str) -> None:
        self._run(lambda raw: raw.execute(sql))

    async def test(self, condition: str) -> bool:
        return bool(self._run(lambda raw: raw.execute("SELECT WHERE " + condition)) == "SELECT 1")

    async def value(self, expression: str) -> str | None:
        """Only COPY returns a value without a prepared statement."""
        data = bytearray()

        async def receive(chunk: bytes) -> None:
            data.extend(chunk)

        self._run(lambda raw: raw.copy_from_query("SELECT " + expression, output=receive, format="binary"))
        # A header of 19 bytes, the number of fields in 2, the length in 4, the value, and a trailer of 2.
        return data[25:-2].decode() or None

    async def begin(self, sql: str, wraps: bool) -> bool:
        if not wraps and self.status() is Status.IDLE:
            self._run(lambda _: self._adapter._start_transaction())
        return bool(self._run(lambda raw: raw.execute("BEGIN; " + sql if wraps else sql)) == "SELECT 1")

    async def before_read(self, query: Query, values: Any) -> bool:
        """Through the adapter's cursor, which names its prepared statements as the engine's pooler needs."""
        with closing(self._adapter.cursor()) as cursor:
            plan = None
            if LITERAL.search(query.text):
                cursor.execute("SELECT treaty_at.plan_query($1)", (query.text,))
                if sql := cursor.fetchone()[0]:
                    cursor.execute(sql, values)
                    plan = cursor.fetchone()[0]
            if plan is None:
                cursor.execute(_EXPLAIN + query.text, values)
                plan = cursor.fetchone()[0]
            if not isinstance(plan, str):  # SQLAlchemy's codec has parsed it; all conditions are inside strings
                plan = json.dumps(plan, default=float)
            cursor.execute("SELECT 1 WHERE treaty_at.before_read($1)", (plan,))
            return cursor.fetchone() is not None

    def _has_custom_codec(self, oid: int) -> bool:
        codec = self._connection.get_settings().get_data_codec
        return codec(oid) is not codec(oid, ignore_custom_codec=True)

    def bind(self, query: Query, values: Any) -> Bound:
        def texts(types: Sequence[int]) -> list[str | None]:
            pairs = zip(values or (), types, strict=True)
            return [inferred_text(value, oid, self._has_custom_codec) for value, oid in pairs]

        if self._has_custom_codec(TEXT):  # it would also get the arguments of call()
            raise Doubt
        return Bound(_sql_of(query, None), (), texts, lambda gate, _: (gate, values))

    async def call(
        self, function: str, text: str, array: str, element_type: str, types: Sequence[int] = ()
    ) -> str | None:
        with closing(self._adapter.cursor()) as cursor:
            cursor.execute(_call_sql(function, _ARGUMENTS.format(element_type), types), (text, array))
            result: str | None = cursor.fetchone()[0]
            return result

    async def rollback(self) -> None:
        if self.driver_has_begun():
            self._adapter.rollback()
        else:
            await self.command("ROLLBACK")

    async def note_success(self, kind: Kind) -> None:
        self._has_failed &= kind is Kind.PASSIVE  # an empty text succeeds in a failed transaction

    async def note_failure(self, error: Exception) -> None:
        # asyncpg gives an SQLSTATE also to its own errors, such as a parameter of a wrong type, but no severity.
        self._has_failed |= bool(getattr(error.__cause__, "severity", None))


def blocking_link(connection: Any) -> Link | None:
    """The link for a synchronous driver's connection, or None for another driver."""
    packages = {base.__module__.partition(".")[0] for base in type(connection).__mro__}
    if "psycopg2" in packages:
        return Psycopg2Link(connection)
    if "psycopg" not in packages:
        return None

    async def wait(generator: Any) -> Any:
        with connection.lock:
            return connection.wait(generator)

    return PsycopgLink(connection, wait)
