"""The barrier: a table that makes a participant's operations idempotent.

The table and the algorithm are those of docs/reference/barrier.md. The algorithm
is written once, as coroutines; see _io.py.
"""
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    closing,
    contextmanager,
    suppress,
)
from enum import Enum, auto
from typing import Any, Generic, Literal, NamedTuple, TypeVar

from ._errors import Error
from ._io import as_async, run

DB = TypeVar("DB")

_UNDOES = {"cancel": "try", "compensate": "action", "rollback": "action"}
_KEY = "gid, branch_id, op, barrier_id"
_COLUMNS = ", ".join(f"{name} varchar({size}) NOT NULL DEFAULT ''" for name, size in (
    ("trans_type", 45), ("gid", 128), ("branch_id", 128), ("op", 45), ("barrier_id", 45),
    ("reason", 45)))
# For each dialect: the id column, the type of the two times, and the current time.
_DIALECTS = {
    "postgresql": ("bigserial PRIMARY KEY", "timestamptz(0) DEFAULT now()", "now()"),
    "mysql": ("bigint PRIMARY KEY AUTO_INCREMENT", "datetime DEFAULT NULL", "UTC_TIMESTAMP()"),
    "sqlite": ("integer PRIMARY KEY AUTOINCREMENT", "datetime DEFAULT CURRENT_TIMESTAMP",
               "datetime('now')"),
}


class Verdict(Enum):
    RUN = auto()
    DUPLICATE = auto()
    EMPTY = auto()
    SUSPENDED = auto()


class Row(NamedTuple):
    trans_type: str
    gid: str
    branch_id: str
    op: str


def sender_row(xid: str) -> Row:
    return Row("msg", xid, "00", "msg")


class Result(NamedTuple):
    rowcount: int
    row: Any  # the first one, or None


class BaseBarrier(ABC, Generic[DB]):
    def __init__(self, dialect: str, table: str) -> None:
        self.dialect = "mysql" if dialect == "mariadb" else dialect
        if self.dialect not in _DIALECTS:
            raise ValueError(f"the barrier supports postgresql, mysql and sqlite, not {dialect}")
        if not re.fullmatch(r"([A-Za-z_]\w*\.)?[A-Za-z_]\w*", table, re.ASCII):
            raise ValueError(f"{table!r} is not a plain table name, or schema.table")
        self.table = table

    @abstractmethod
    def _begin(self) -> AbstractAsyncContextManager[DB]: ...

    @abstractmethod
    async def _query(self, db: DB, sql: str, values: Sequence[str]) -> Result: ...

    def ddl(self) -> list[str]:
        """The statements that create the table, for a migration."""
        serial, time, _ = _DIALECTS[self.dialect]
        start = (f"CREATE TABLE IF NOT EXISTS {self.table} (id {serial}, {_COLUMNS},"
                 f" create_time {time}, update_time {time}, UNIQUE ({_KEY})")
        if self.dialect == "mysql":
            return [start + ", KEY (create_time)) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4"
                    " COLLATE=utf8mb4_bin"]
        # SQLite wants the schema on the index, and PostgreSQL on the table.
        name = self.table.rpartition(".")[2]
        index, table = (self.table, name) if self.dialect == "sqlite" else (name, self.table)
        return [start + ")",
                f"CREATE INDEX IF NOT EXISTS {index}_create_time ON {table} (create_time)"]

    async def _create_table(self) -> None:
        async with self._begin() as db:
            for statement in self.ddl():
                await self._query(db, statement, ())

    async def _insert(self, db: DB, row: Row, reason: str) -> bool:
        now = _DIALECTS[self.dialect][2]
        into = (f"INTO {self.table} (trans_type, {_KEY}, reason, create_time, update_time)"
                f" VALUES (?, ?, ?, ?, '01', ?, {now}, {now})")
        sql = (f"INSERT IGNORE {into}" if self.dialect == "mysql"
               else f"INSERT {into} ON CONFLICT ({_KEY}) DO NOTHING")
        count = (await self._query(db, sql, (*row, reason))).rowcount
        if count not in (0, 1):
            raise Error(f"the driver reported {count} rows for an insert into {self.table}")
        return count == 1

    async def _reason(self, db: DB, row: Row) -> str:
        """Raises if the row is missing or the local transaction has failed."""
        # On MySQL, a plain SELECT may use a snapshot that lacks the row.
        found = (await self._query(
            db, f"SELECT reason FROM {self.table} WHERE gid = ? AND branch_id = ? AND op = ? AND"
            " barrier_id = '01'" + (" LOCK IN SHARE MODE" if self.dialect == "mysql" else ""),
            row[1:])).row
        if found is None:
            raise Error(f"the barrier row of {row.gid} is gone: the local transaction was"
                        " rolled back in the middle of its work", xid=row.gid)
        reason = found["reason"] if isinstance(found, Mapping) else found[0]
        return reason.decode() if isinstance(reason, bytes | bytearray) else str(reason)

    async def _enter(self, db: DB, row: Row) -> Verdict:
        origin = _UNDOES.get(row.op)
        fenced = origin is not None and await self._insert(db, row._replace(op=origin), row.op)
        if await self._insert(db, row, row.op):
            return Verdict.EMPTY if fenced else Verdict.RUN
        return Verdict.DUPLICATE if await self._reason(db, row) == row.op else Verdict.SUSPENDED

    async def _confirm_intact(self, db: DB, row: Row) -> None:
        """The work may have caught an SQL error that ended the local transaction.
        COMMIT would then succeed and store nothing, and a rollback fence may have
        taken the row's place."""
        if await self._reason(db, row) != row.op:
            raise Error(f"the local transaction of {row.gid} was rolled back in the middle of"
                        " its work", xid=row.gid)

    async def _sender_committed(self, xid: str) -> bool:
        async with self._begin() as db:
            await self._insert(db, sender_row(xid), "rollback")
            reason = await self._reason(db, sender_row(xid))
        return reason != "rollback"


class Barrier(BaseBarrier[DB]):
    """A barrier table, and the way to its database. Handlers receive a `DB`."""

    @abstractmethod
    def transaction(self) -> AbstractContextManager[DB]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""

    @abstractmethod
    def execute(self, db: DB, sql: str, values: Sequence[str]) -> Result:
        """Runs a statement that has ? for each value."""

    def create_table(self) -> None:
        run(self._create_table())

    def _begin(self) -> AbstractAsyncContextManager[DB]:
        return as_async(self.transaction())

    async def _query(self, db: DB, sql: str, values: Sequence[str]) -> Result:
        return self.execute(db, sql, values)


class AsyncBarrier(BaseBarrier[DB]):
    """As Barrier, for asyncio."""

    @abstractmethod
    def transaction(self) -> AbstractAsyncContextManager[DB]: ...

    @abstractmethod
    async def execute(self, db: DB, sql: str, values: Sequence[str]) -> Result: ...

    async def create_table(self) -> None:
        await self._create_table()

    def _begin(self) -> AbstractAsyncContextManager[DB]:
        return self.transaction()

    async def _query(self, db: DB, sql: str, values: Sequence[str]) -> Result:
        return await self.execute(db, sql, values)


def execute_on_cursor(cursor: Any, sql: str, values: Sequence[str], placeholder: str) -> Result:
    with closing(cursor):
        cursor.execute(sql.replace("?", placeholder), tuple(values))
        return Result(cursor.rowcount, cursor.fetchone() if cursor.description else None)


class DBAPIBarrier(Barrier[DB]):
    """A barrier on sqlite3, PyMySQL, psycopg or a similar driver.

    `connect` returns a connection for one local transaction, after which it is closed.
    """

    def __init__(self, connect: Callable[[], DB],
                 dialect: Literal["postgresql", "mysql", "sqlite"], table: str = "barrier") -> None:
        super().__init__(dialect, table)
        self._connect = connect

    @contextmanager
    def transaction(self) -> Iterator[DB]:
        db: Any = self._connect()
        with closing(db):
            # PostgreSQL's drivers send BEGIN themselves, unless they are in autocommit.
            if self.dialect != "postgresql" or getattr(db, "autocommit", False):
                self.execute(db, "BEGIN IMMEDIATE" if self.dialect == "sqlite" else "BEGIN", ())
            try:
                yield db
                self.execute(db, "COMMIT", ())
            except BaseException:
                with suppress(Exception):
                    self.execute(db, "ROLLBACK", ())
                raise

    def execute(self, db: Any, sql: str, values: Sequence[str]) -> Result:
        return execute_on_cursor(db.cursor(), sql, values,
                                 "?" if self.dialect == "sqlite" else "%s")
