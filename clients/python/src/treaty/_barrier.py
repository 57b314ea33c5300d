"""The barrier: a table that makes a participant's operations idempotent.

The table and the algorithm are those of docs/reference/barrier.md. The algorithm
is written once, as coroutines; see _io.py.
"""

import logging
import re
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    closing,
    contextmanager,
    suppress,
)
from dataclasses import dataclass
from datetime import timedelta
from enum import Enum, auto
from functools import cache
from time import monotonic
from typing import Any, Literal, NamedTuple, cast

from ._context import BarrierWork, current_binding, outside
from ._coordinator import check_environment
from ._direct.outside import own_sql
from ._errors import Diagnosis, Error, Refused, Unknown, is_conflict, is_in_failed_transaction
from ._io import as_async, run

log = logging.getLogger("treaty")

_PURGE_ROWS_MAX = 10000
_CREATE_RETRY_S = 60
_UNDOES = {"cancel": "try", "compensate": "action", "rollback": "action"}
_KEY = "gid, branch_id, op, barrier_id"
_BY_KEY = "WHERE gid = ? AND branch_id = ? AND op = ? AND barrier_id = '01'"
_COLUMNS = ", ".join(
    f"{name} varchar({size}) NOT NULL DEFAULT ''"
    for name, size in (
        ("trans_type", 45),
        ("gid", 128),
        ("branch_id", 128),
        ("op", 45),
        ("barrier_id", 45),
        ("reason", 45),
    )
)
# MySQL has no advisory lock that ends with the transaction, and a second is its shortest wait.
# COALESCE keeps the original value if a cancelled call has not restored it.
_SHORTEN_LOCK_WAIT = (
    "SET @treaty_lock_wait = COALESCE(@treaty_lock_wait, @@innodb_lock_wait_timeout), innodb_lock_wait_timeout = 1"
)
_RESTORE_LOCK_WAIT = "SET innodb_lock_wait_timeout = CAST(@treaty_lock_wait AS UNSIGNED), @treaty_lock_wait = NULL"
# For each dialect: the id column, the type of the two times, and the current time.
_DIALECTS = {
    "postgresql": ("bigserial PRIMARY KEY", "timestamptz(0) DEFAULT now()", "now()"),
    "mysql": ("bigint PRIMARY KEY AUTO_INCREMENT", "datetime DEFAULT NULL", "UTC_TIMESTAMP()"),
    "sqlite": ("integer PRIMARY KEY AUTOINCREMENT", "datetime DEFAULT CURRENT_TIMESTAMP", "datetime('now')"),
}


def is_diagnosis(error: Exception) -> bool:
    return isinstance(error, Diagnosis) or "treaty_partial" in vars(error)


class InProgress(Exception):
    """An earlier call for the same work is still running."""


class Verdict(Enum):
    RUN = auto()
    DUPLICATE = auto()
    EMPTY = auto()
    SUSPENDED = auto()
    UNTRIED = auto()  # a confirm without its try; roll back, as after SUSPENDED


class Row(NamedTuple):
    trans_type: str
    gid: str
    branch_id: str
    op: str


def sender_row(xid: str) -> Row:
    return Row("msg", xid, "00", "msg")


def work_key(row: Row) -> str:
    """Calls with the same key never run together. A compensation would only wait for its action."""
    return f"{row.gid} {row.branch_id} {'action' if row.op == 'compensate' else row.op}"


def select_table(dialect: str, table: str) -> str:
    """A query that returns a row if the table is where CREATE TABLE would put it."""
    schema, _, name = table.rpartition(".")
    if dialect == "postgresql":
        prefix = "'" if schema else "quote_ident(current_schema()) || '."
        found = f"WHERE to_regclass({prefix}{table}') IS NOT NULL"
    elif dialect == "mysql":
        database = f"'{schema}'" if schema else "DATABASE()"
        found = f"FROM information_schema.tables WHERE table_schema = {database} AND table_name = '{name}'"
    else:
        found = f"FROM pragma_table_info('{name}', '{schema or 'main'}')"
    return f"SELECT 1 {found} LIMIT 1"


class Result(NamedTuple):
    rowcount: int
    row: Any  # the first one, or None
    lastrowid: int | None = None

    def text(self) -> str | None:
        """The first value of the first row."""
        if self.row is None:
            return None
        value = next(iter(self.row.values())) if isinstance(self.row, Mapping) else self.row[0]
        return value.decode() if isinstance(value, bytes | bytearray) else str(value)


@dataclass
class Attempt:
    """One attempt at an operation."""

    row: Row
    work: BarrierWork
    # The id of its barrier row, until the work has succeeded. A concurrent duplicate's row has another id.
    row_id: int = 0
    # Stores the result of work that has returned, but whose transaction was no longer usable.
    store: Callable[[Any], Awaitable[None]] | None = None

    def raise_conflict(self) -> None:
        """Work that has caught a lock conflict has gone on without that statement."""
        if self.work.conflict:
            raise self.work.conflict


def _own_rows(row: Row) -> list[Row]:
    """A confirm also takes the cancel's row, so that only one of the two can run."""
    return [row._replace(op="cancel"), row] if row.op == "confirm" else [row]


def _claim_sql(table: str) -> str:
    """PostgreSQL's condition that takes the lock of a work key, unless another transaction has it."""
    seed = f"CAST(CAST(to_regclass('{table}') AS oid) AS bigint)"
    return f"pg_try_advisory_xact_lock(hashtextextended(?, {seed})) IS NOT FALSE"


@cache
def _merged_sql(table: str, op: str, require_try: bool) -> str:
    """PostgreSQL's claim and the rows of _insert_rows() as one statement; clients/README.md says why it has one INSERT.

    It returns the own row's id, the op of a row that was taken, busy, empty or untried. `op` is no user's text.
    """
    ops, cases = [op], ""
    if op == "confirm":
        ops = ["cancel", op] + ["try"] * require_try
        cases = " WHEN 'cancel' NOT IN (SELECT op FROM added) THEN 'cancel'"
        cases += " WHEN (SELECT count(*) FROM added) = 3 THEN 'untried'"
    elif op in _UNDOES:
        ops, cases = [_UNDOES[op], op], " WHEN (SELECT count(*) FROM added) = 2 THEN 'empty'"
    rows = ", ".join(f"('{each}')" for each in ops)
    return (
        "WITH claimed (trans_type, gid, branch_id) AS"
        f" (SELECT CAST(? AS text), CAST(? AS text), CAST(? AS text) WHERE {_claim_sql(table)}),"
        f" added AS (INSERT INTO {table} (trans_type, {_KEY}, reason, create_time, update_time)"
        f" SELECT trans_type, gid, branch_id, op, '01', '{op}', now(), now() FROM claimed, (VALUES {rows}) v (op)"
        f" ON CONFLICT ({_KEY}) DO NOTHING RETURNING id, op)"
        f" SELECT CASE WHEN NOT EXISTS (TABLE claimed) THEN 'busy'{cases}"
        f" ELSE COALESCE((SELECT CAST(id AS text) FROM added WHERE op = '{op}'), '{op}') END"
    )


def _partial_error(row: Row) -> Unknown:
    remedy = (
        "the message is aborted, so check the data"
        if row.op == "msg"
        else "undo its writes, then delete its barrier rows that have the reason 'partial'"
    )
    error = Unknown(
        f"the work of {row.gid}, branch {row.branch_id}, committed the barrier's transaction itself"
        f" (on MySQL, BEGIN and DDL also commit), and may be partly applied; {remedy}",
        xid=row.gid,
    )
    vars(error)["treaty_partial"] = True
    return error


class BaseBarrier[DB](ABC):
    def __init__(self, dialect: str, table: str) -> None:
        check_environment()
        self.dialect = "mysql" if dialect == "mariadb" else dialect
        if self.dialect not in _DIALECTS:
            raise ValueError(f"the barrier supports postgresql, mysql and sqlite, not {dialect}")
        if not re.fullmatch(r"([A-Za-z_]\w*\.)?[A-Za-z_]\w*", table, re.ASCII):
            raise ValueError(f"{table!r} is not a plain table name, or schema.table")
        self.table = table
        self._results_ready = False
        self._create_results_at = 0.0

    @property
    def _result_table(self) -> str:
        return self.table + "_result"

    @abstractmethod
    def _begin(self) -> AbstractAsyncContextManager[DB]: ...

    @abstractmethod
    async def _query(self, db: DB, sql: str, values: Sequence[str]) -> Result: ...

    def _check_flushed(self, db: DB) -> None:  # noqa: B027
        """Raises if an ORM holds changes that the commit would leave out."""

    def ddl(self) -> list[str]:
        """The statements that create the barrier table, for a migration."""
        serial, time, _ = _DIALECTS[self.dialect]
        return self._table_ddl(
            self.table, f"id {serial}, {_COLUMNS}, create_time {time}, update_time {time}, UNIQUE ({_KEY})"
        )

    def result_ddl(self) -> list[str]:
        """The statements that create the result table, for a migration."""
        return self._table_ddl(
            self._result_table,
            "gid varchar(128) NOT NULL, branch_id varchar(128) NOT NULL,"
            " op varchar(45) NOT NULL, barrier_id varchar(45) NOT NULL,"
            f" result {'longtext' if self.dialect == 'mysql' else 'text'} NOT NULL,"
            f" create_time {_DIALECTS[self.dialect][1]}, PRIMARY KEY ({_KEY})",
        )

    def _table_ddl(self, table: str, columns: str) -> list[str]:
        start = f"CREATE TABLE IF NOT EXISTS {table} ({columns}"
        if self.dialect == "mysql":
            return [start + ", KEY (create_time)) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin"]
        # SQLite wants the schema on the index, and PostgreSQL on the table.
        name = table.rpartition(".")[2]
        index, table = (table, name) if self.dialect == "sqlite" else (name, table)
        return [start + ")", f"CREATE INDEX IF NOT EXISTS {index}_create_time ON {table} (create_time)"]

    async def _run_ddl(self, statements: list[str]) -> None:
        async with self._begin() as db:
            for statement in statements:
                await self._query(db, statement, ())

    async def _create_if_missing(self, table: str, statements: list[str]) -> None:
        """DDL for an existing table would wait for open work, and block all other work meanwhile."""
        async with self._begin() as db:
            exists = await self._text(db, select_table(self.dialect, table), ())
        if not exists:
            await self._run_ddl(statements)

    async def _create_table(self) -> None:
        with outside():
            await self._create_if_missing(self.table, self.ddl())
            try:
                await self._create_if_missing(self._result_table, self.result_ddl())
            except Exception as error:
                log.warning("cannot create the table %s: %s", self._result_table, error)

    async def _result_table_state(self) -> str:
        """Returns ready, denied or missing. An error means that the state is unknown."""
        schema, _, name = self._result_table.rpartition(".")
        if self.dialect == "postgresql":
            allowed = "has_table_privilege(attrelid, 'SELECT') AND has_table_privilege(attrelid, 'INSERT')"
            columns = f"pg_attribute WHERE attrelid = to_regclass('{self._result_table}') AND attname"
        elif self.dialect == "mysql":
            allowed = "INSTR(privileges, 'select') AND INSTR(privileges, 'insert')"
            database = f"'{schema}'" if schema else "DATABASE()"
            columns = (
                f"information_schema.columns WHERE table_schema = {database} AND table_name = '{name}' AND column_name"
            )
        else:
            allowed = "1"
            columns = f"pragma_table_info('{name}', NULLIF('{schema}', '')) WHERE name"
        async with self._begin() as db:
            return (
                await self._text(
                    db, f"SELECT CASE WHEN {allowed} THEN 'ready' ELSE 'denied' END FROM {columns} = 'result'", ()
                )
                or "missing"
            )

    async def _has_results(self) -> bool:
        """Tells whether results can be stored, and creates their table if it is missing.
        Call it before the local transaction begins."""
        if self._results_ready:
            return True
        may_create = monotonic() >= self._create_results_at
        state = await self._result_table_state()
        cause = "SELECT or INSERT is denied"
        if state == "missing" and may_create:
            try:
                await self._run_ddl(self.result_ddl())
            except Exception as error:
                cause = str(error)
            state = await self._result_table_state()  # another session may have created it
        if state == "ready":
            self._results_ready = True
        elif may_create:
            self._create_results_at = monotonic() + _CREATE_RETRY_S
            log.warning(
                "the barrier cannot use the table %s (%s), so a repeated call loses its"
                " result; create the table, and grant SELECT, INSERT and DELETE on it",
                self._result_table,
                cause,
            )
        return state == "ready"

    async def _purge(self, age: float | timedelta) -> int:
        seconds = int(age.total_seconds() if isinstance(age, timedelta) else age)
        if seconds < 1:
            raise ValueError(f"cannot purge {self.table}: the age is less than a second")
        old = (
            "create_time < "
            + {
                "postgresql": f"now() - {seconds} * interval '1 second'",
                "mysql": f"UTC_TIMESTAMP() - INTERVAL {seconds} SECOND",
                "sqlite": f"datetime('now', '-{seconds} seconds')",
            }[self.dialect]
            + f" LIMIT {_PURGE_ROWS_MAX}"
        )

        async def delete(table: str) -> int:
            rows = old if self.dialect == "mysql" else f"({_KEY}) IN (SELECT {_KEY} FROM {table} WHERE {old})"
            async with self._begin() as db:
                return (await self._query(db, f"DELETE FROM {table} WHERE {rows}", ())).rowcount

        with outside():
            deleted = await delete(self.table)
            try:
                if await self._result_table_state() != "missing":
                    await delete(self._result_table)
            except Exception as error:
                log.warning("cannot purge the table %s: %s", self._result_table, error)
        return deleted

    async def _text(self, db: DB, sql: str, values: Sequence[str]) -> str | None:
        return (await self._query(db, sql, values)).text()

    async def _select(self, db: DB, column: str, table: str, row: Row) -> str | None:
        # On MySQL, a plain SELECT may use a snapshot that lacks the row.
        lock = " LOCK IN SHARE MODE" if self.dialect == "mysql" else ""
        return await self._text(db, f"SELECT {column} FROM {table} {_BY_KEY}{lock}", row[1:])

    async def _insert_new(
        self, db: DB, table: str, rest: str, values: Sequence[str], attempt: Attempt | None = None
    ) -> bool:
        sql = (
            f"INSERT IGNORE INTO {table} {rest}"
            if self.dialect == "mysql"
            else f"INSERT INTO {table} {rest} ON CONFLICT ({_KEY}) DO NOTHING"
        )
        if attempt and self.dialect == "postgresql":
            sql += " RETURNING id"
        result = await self._query(db, sql, values)
        count = result.rowcount
        if count not in (0, 1):
            raise Error(f"the driver reported {count} rows for an insert into {table}")
        if attempt and count and self.dialect != "sqlite":  # SQLite reuses an id after a rollback
            attempt.row_id = int(result.text() or result.lastrowid or 0)
        return count == 1

    async def _insert(self, db: DB, row: Row, reason: str, attempt: Attempt | None = None) -> bool:
        now = _DIALECTS[self.dialect][2]
        return await self._insert_new(
            db,
            self.table,
            f"(trans_type, {_KEY}, reason, create_time, update_time) VALUES (?, ?, ?, ?, '01', ?, {now}, {now})",
            (*row, reason),
            attempt,
        )

    async def _reason(self, db: DB, row: Row) -> str:
        """Raises if the row is missing or the local transaction has failed."""
        reason = await self._select(db, "reason", self.table, row)
        if reason is None:
            raise Diagnosis(
                f"the barrier row of {row.gid} is gone: the local transaction was"
                " rolled back in the middle of its work",
                xid=row.gid,
            )
        if reason == "partial":
            raise _partial_error(row)
        return reason

    @contextmanager
    def _using_results(self) -> Iterator[None]:
        try:
            yield
        except Exception:
            self._results_ready = False  # the table may be gone, so the retry looks again
            raise

    async def _insert_result(self, db: DB, row: Row, result: bytes) -> bool:
        """Stores JSON from encode(), unless the row has a result already."""
        with self._using_results():
            return await self._insert_new(
                db,
                self._result_table,
                f"({_KEY}, result, create_time) VALUES (?, ?, ?, '01', ?, {_DIALECTS[self.dialect][2]})",
                (*row[1:], result.decode("ascii")),
            )

    async def _store_result(self, db: DB, row: Row, result: bytes) -> None:
        if not await self._insert_result(db, row, result):
            # That result has outlived its barrier row.
            await self._query(db, f"DELETE FROM {self._result_table} {_BY_KEY}", row[1:])
            await self._insert_result(db, row, result)

    async def _load_result(self, db: DB, row: Row) -> bytes | None:
        with self._using_results():
            result = await self._select(db, "result", self._result_table, row)
        return result.encode() if result else None

    @asynccontextmanager
    async def _attempt(self, row: Row) -> AsyncIterator[tuple[DB, Attempt]]:
        """A local transaction for the user's work. Raises Unknown if the work fails but its row is committed."""
        attempt, binding = Attempt(row, BarrierWork(row.gid)), current_binding()
        try:
            async with self._begin() as db:
                binding.barrier = attempt.work
                try:
                    yield db, attempt
                except Refused:
                    attempt.raise_conflict()
                    raise
                finally:
                    binding.barrier = None  # an on_commit() callback is in no transaction
        except Exception as error:
            await self._store_late(attempt)
            if attempt.row_id and await self._mark_if_partial(attempt):
                raise _partial_error(row) from error
            raise

    async def _has_id(self, db: DB, row: Row, row_id: int) -> bool:
        # A constant text stays compiled and prepared. The values are strings, which asyncpg does not convert.
        number = "CAST(? AS UNSIGNED)" if self.dialect == "mysql" else "CAST(CAST(? AS text) AS bigint)"
        sql = f"SELECT op FROM {self.table} {_BY_KEY} AND id = {number}"
        return bool(await self._text(db, sql, (*row[1:], str(row_id))))

    async def _store_late(self, attempt: Attempt) -> None:
        """If the work has committed through its driver, the retry is a duplicate and needs the result."""
        if not attempt.store:
            return
        row = attempt.row
        try:
            async with self._begin() as db:
                if attempt.row_id:
                    committed = await self._has_id(db, row, attempt.row_id)
                else:  # a duplicate's row would have come with its result
                    committed = await self._select(
                        db, "reason", self.table, row
                    ) == row.op and not await self._load_result(db, row)
                if committed:
                    log.warning(
                        "the work of %s committed the barrier's transaction itself; remove that commit", row.gid
                    )
                    await attempt.store(db)
            attempt.row_id = 0
        except Exception as error:
            log.warning("cannot store the result of %s in a new transaction: %s", row.gid, error)

    async def _mark_if_partial(self, attempt: Attempt) -> bool:
        """A row that survived its rollback would make the retry succeed and the compensation run."""
        row, survived = attempt.row, False
        try:
            async with self._begin() as db:
                survived = await self._has_id(db, row, attempt.row_id)
                if survived:
                    for own in _own_rows(row):
                        await self._query(db, f"DELETE FROM {self.table} {_BY_KEY}", own[1:])
                        await self._insert(db, own, "partial")
                    for undo, origin in _UNDOES.items():
                        if origin == row.op:
                            await self._insert(db, row._replace(op=undo), "partial")
        except Exception as error:
            log.warning("cannot check or mark the barrier row of %s after its rollback: %s", row.gid, error)
        return survived

    @asynccontextmanager
    async def _claiming(self, db: DB, row: Row) -> AsyncIterator[None]:
        """Its body inserts barrier rows. Raises InProgress instead of waiting for another process's row."""
        if self.dialect == "postgresql" and not await self._text(
            db, "SELECT 1 WHERE " + _claim_sql(self.table), [work_key(row)]
        ):
            raise InProgress
        if self.dialect != "mysql":
            yield
            return
        await self._query(db, _SHORTEN_LOCK_WAIT, ())
        try:
            yield
        except Exception as error:
            with suppress(Exception):
                await self._query(db, _RESTORE_LOCK_WAIT, ())
            if is_conflict(error):
                raise InProgress from error
            raise
        await self._query(db, _RESTORE_LOCK_WAIT, ())

    async def _claim_and_enter(self, db: DB, attempt: Attempt, require_try: bool = False) -> Verdict:
        """_enter() inside _claiming(). On PostgreSQL, one statement does both."""
        row = attempt.row
        # An application's own execute() may return rows only for a text that starts with SELECT.
        if self.dialect != "postgresql" or not cast(Any, type(self)).execute.__module__.startswith("treaty."):
            async with self._claiming(db, row):
                return await self._enter(db, attempt, require_try)
        sql = _merged_sql(self.table, row.op, require_try)
        found = await self._text(db, sql, (*row[:3], work_key(row))) or ""
        attempt.work.has_started = True
        if found == "busy":
            raise InProgress
        if found.isdecimal():
            attempt.row_id = int(found)
            return Verdict.RUN
        if found in ("empty", "untried"):
            return Verdict.EMPTY if found == "empty" else Verdict.UNTRIED
        # In a new statement, whose snapshot has a row that the insert has waited for.
        return Verdict.DUPLICATE if await self._reason(db, row._replace(op=found)) == row.op else Verdict.SUSPENDED

    async def _enter(self, db: DB, attempt: Attempt, require_try: bool = False) -> Verdict:
        verdict = await self._insert_rows(db, attempt, require_try)
        attempt.work.has_started = True
        return verdict

    async def _insert_rows(self, db: DB, attempt: Attempt, require_try: bool) -> Verdict:
        row = attempt.row
        origin = _UNDOES.get(row.op)
        # On MySQL the own row bounds the gap that _fence() locks, which avoids deadlocks.
        fence_last = self.dialect == "mysql"
        fenced = origin is not None and not fence_last and await self._fence(db, row, origin)
        for own in _own_rows(row):
            if not await self._insert(db, own, row.op, attempt):
                repeated = await self._reason(db, own) == row.op
                return Verdict.DUPLICATE if repeated else Verdict.SUSPENDED
        if origin is not None and fence_last:
            fenced = await self._fence(db, row, origin)
        if row.op == "confirm" and require_try and await self._fence(db, row, "try"):
            return Verdict.UNTRIED
        if fenced:
            attempt.row_id = 0
        return Verdict.EMPTY if fenced else Verdict.RUN

    async def _fence(self, db: DB, row: Row, op: str) -> bool:
        """Takes the row of `op`, and returns whether it was free. Waits for an `op` in flight."""
        fence = row._replace(op=op)
        # On MySQL an ignored insert blocks all other inserts until the commit.
        if self.dialect == "mysql" and await self._select(db, "reason", self.table, fence) is not None:
            return False
        return await self._insert(db, fence, row.op)

    async def _confirm_intact(self, db: DB, attempt: Attempt) -> None:
        """The work may have caught an SQL error that ended the local transaction.
        COMMIT would then succeed and store nothing, and a rollback fence or a duplicate
        may have taken the row's place."""
        attempt.raise_conflict()
        self._check_flushed(db)
        row, row_id = attempt.row, attempt.row_id
        if row.op != "msg":  # a sender has no retry that could find its work done
            attempt.row_id = 0
        try:
            if row_id and await self._has_id(db, row, row_id):
                return
        except Exception as error:
            if is_in_failed_transaction(error):  # the work has failed after all
                attempt.row_id = row_id
            raise
        if await self._reason(db, row) != row.op or row_id:
            raise Diagnosis(
                f"the local transaction of {row.gid} was rolled back in the middle of its work", xid=row.gid
            )

    async def _confirm_and_store(self, db: DB, attempt: Attempt, store: Callable[[DB], Awaitable[None]]) -> None:
        """As _confirm_intact(), for work with a result. It has not succeeded until that is stored."""
        row_id = attempt.row_id
        try:
            await self._confirm_intact(db, attempt)
        except Exception:
            if not attempt.row_id:
                attempt.store = store
            raise
        finally:
            attempt.row_id = row_id
        await store(db)
        attempt.row_id = 0

    async def _sender_committed(self, xid: str) -> bool:
        async with self._begin() as db:
            await self._insert(db, sender_row(xid), "rollback")
            reason = await self._reason(db, sender_row(xid))
        return reason != "rollback"


class Barrier[DB](BaseBarrier[DB]):
    """A barrier table, and the way to its database. Handlers receive a `DB`."""

    @abstractmethod
    def transaction(self) -> AbstractContextManager[DB]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""

    @abstractmethod
    def execute(self, db: DB, sql: str, values: Sequence[str]) -> Result:
        """Runs a statement that has ? for each value."""

    def create_table(self) -> None:
        """Creates the barrier table and its result table, unless they exist."""
        run(self._create_table())

    def purge(self, age: float | timedelta) -> int:
        """Deletes at most 10,000 barrier rows older than `age` seconds, and as many results.

        Returns the number of barrier rows. An operation can run again once its row is
        gone, so keep rows for longer than any call can arrive.
        Schedule `treaty database purge`, or repeat it: `while barrier.purge(age): pass`.
        """
        return run(self._purge(age))

    def _begin(self) -> AbstractAsyncContextManager[DB]:
        return as_async(self.transaction())

    async def _query(self, db: DB, sql: str, values: Sequence[str]) -> Result:
        with own_sql():
            return self.execute(db, sql, values)


class AsyncBarrier[DB](BaseBarrier[DB]):
    """A barrier table, and the way to its database, for asyncio. Handlers receive a `DB`."""

    @abstractmethod
    def transaction(self) -> AbstractAsyncContextManager[DB]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""

    @abstractmethod
    async def execute(self, db: DB, sql: str, values: Sequence[str]) -> Result:
        """Runs a statement that has ? for each value."""

    async def create_table(self) -> None:
        """Creates the barrier table and its result table, unless they exist."""
        await self._create_table()

    async def purge(self, age: float | timedelta) -> int:
        """Deletes at most 10,000 barrier rows older than `age` seconds, and as many results.

        Returns the number of barrier rows. An operation can run again once its row is
        gone, so keep rows for longer than any call can arrive.
        Schedule `treaty database purge`, or repeat it: `while await barrier.purge(age): pass`.
        """
        return await self._purge(age)

    def _begin(self) -> AbstractAsyncContextManager[DB]:
        return self.transaction()

    async def _query(self, db: DB, sql: str, values: Sequence[str]) -> Result:
        with own_sql():
            return await self.execute(db, sql, values)


def execute_on_cursor(cursor: Any, sql: str, values: Sequence[str], placeholder: str) -> Result:
    with closing(cursor):
        cursor.execute(sql.replace("?", placeholder), tuple(values))
        return Result(
            cursor.rowcount, cursor.fetchone() if cursor.description else None, getattr(cursor, "lastrowid", None)
        )


class DBAPIBarrier[DB](Barrier[DB]):
    """A barrier on sqlite3, PyMySQL, psycopg or a similar driver.

    `connect` returns a connection for one local transaction, after which it is closed.
    """

    def __init__(
        self, connect: Callable[[], DB], dialect: Literal["postgresql", "mysql", "sqlite"], table: str = "barrier"
    ) -> None:
        super().__init__(dialect, table)
        self._connect = connect

    @contextmanager
    def transaction(self) -> Iterator[DB]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""
        db: Any = self._connect()
        with closing(db):
            # After a deadlock, MySQL in autocommit would commit each further statement.
            suspend = self.dialect == "mysql" and (not hasattr(db, "get_autocommit") or db.get_autocommit())
            if suspend:
                self.execute(db, "SET @treaty_autocommit = @@autocommit, autocommit = 0", ())

            def end(statement: str) -> None:
                self.execute(db, statement, ())
                if suspend:  # close() may return the connection to a pool
                    self.execute(db, "SET autocommit = @treaty_autocommit", ())

            # PostgreSQL's drivers send BEGIN themselves, unless they are in autocommit.
            if self.dialect != "postgresql" or getattr(db, "autocommit", False):
                self.execute(db, "BEGIN IMMEDIATE" if self.dialect == "sqlite" else "BEGIN", ())
            try:
                yield db
                end("COMMIT")
            except BaseException:
                with suppress(Exception):
                    end("ROLLBACK")
                raise

    def execute(self, db: Any, sql: str, values: Sequence[str]) -> Result:
        """Runs a statement that has ? for each value."""
        return execute_on_cursor(db.cursor(), sql, values, "?" if self.dialect == "sqlite" else "%s")
