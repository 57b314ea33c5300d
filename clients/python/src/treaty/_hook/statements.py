"""What the drivers' hooks share: the SET before a statement, and the watch on local transactions.

A branch registers at its local COMMIT. After the global commit that would be
refused, and the other branches would stay committed without it.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

lazy import psycopg.sql

from .._context import Binding, current_binding
from .private import require_call

_ENDS_TRANSACTION = re.compile(r"\s*(COMMIT|ROLLBACK|RELEASE)\b", re.IGNORECASE)
_ONLY_READS = re.compile(
    r"(?:[\s(]|--[^\n]*|/\*(?!M?!).*?\*/)*+(?:\Z|(?:SELECT|SHOW|SET|SAVEPOINT|VALUES|TABLE)\b"
    r"|(?:WITH|EXPLAIN)\b(?!.*\b(?:INSERT|UPDATE|DELETE|MERGE)\b))",
    re.IGNORECASE | re.DOTALL,
)
_MYSQL_DEADLOCK = 1213
_MYSQL_DRIVERS = {"pymysql": "PyMySQL", "MySQLdb": "mysqlclient"}  # by module
# Cursor methods that need the xid but store nothing under one: the proxy refuses COPY FROM there.
UNTRACKED_METHODS = ("copy", "copy_expert", "copy_from", "copy_to")
FETCH_METHODS = ("fetchone", "fetchmany", "fetchall", "scroll")
STILL_OPEN = "one of its local transactions is still open; commit that before the block or the request ends"
LOST_WRITES = (
    "a local transaction lost its writes to an SQL error that was caught inside it; catch the error"
    " outside a savepoint, such as a nested atomic()"
)


def set_xid_sql() -> str:
    binding = current_binding()
    if enclosing := binding.outside_of:
        return f"SET treaty_xid_once = '' /* outside {enclosing} */"
    return f"SET treaty_xid_once = '{binding.xid or ''}'" + (
        " /* unbound */" if binding.must_not_write else " /* queue */" if binding.queues else ""
    )


@contextmanager
def keeping_xid(cursor: Any) -> Iterator[None]:
    """For callproc() of PyMySQL and mysqlclient, which first sets a variable for each argument.

    In autocommit that uses the xid up, so the SET is repeated. A transaction around the call
    would not do: its COMMIT would discard the procedure's result sets.
    """
    for base in type(cursor).__mro__:
        if (driver := _MYSQL_DRIVERS.get(base.__module__.partition(".")[0])) and "callproc" in vars(base):
            require_call(driver, base, "callproc", "_query")
    if not callable(getattr(type(cursor), "_query", None)):
        yield
        return
    query, is_first = cursor._query, True

    def send(sql: Any) -> Any:
        nonlocal is_first
        if not is_first:
            query(set_xid_sql())
        is_first = False
        return query(sql)

    cursor._query = send
    try:
        yield
    finally:
        del cursor._query


def text_of(query: Any, context: Any) -> str:
    """The SQL of a string, of bytes, or of psycopg's composed query or template."""
    if isinstance(query, str):
        return query
    if isinstance(query, bytes):
        return query.decode("latin-1")
    if hasattr(query, "interpolations"):
        return psycopg.sql.as_string(query, context)
    return str(query.as_string(context) if hasattr(query, "as_string") else query)


def ends_transaction(sql: object) -> bool:
    """Such a statement needs no xid, and must work in a failed transaction."""
    return isinstance(sql, str) and bool(_ENDS_TRANSACTION.match(sql))


def may_write(sql: object) -> bool:
    return not (isinstance(sql, str) and _ONLY_READS.match(sql))


def aborts_transaction(dialect: str, error: BaseException) -> bool:
    return dialect == "postgresql" or error.args[:1] == (_MYSQL_DEADLOCK,)


class LocalTransaction:
    """A local transaction that writes in a global one."""

    def __init__(self, binding: Binding, is_open: Callable[[], bool]) -> None:
        self.binding = binding
        self.wrote = False  # a write has succeeded
        self.aborted = False  # by an error, so that COMMIT will store nothing and raise nothing
        self.committing = False
        binding.watch(self, is_open, STILL_OPEN)

    def report_lost_writes(self) -> None:
        self.binding.lose(LOST_WRITES)

    def before_commit(self) -> None:
        self.committing = True
        if self.wrote and self.aborted:
            self.report_lost_writes()
