"""Works out which writes through a proxy have left nothing, so that their execution can withdraw its key.

Only the proxy knows its branches, so this goes by row counts, errors and rollbacks. In doubt, a write stays.
"""

import re
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from typing import Any

from .._calls.execution import open_key
from .._context import Execution, current_binding
from .._direct.sql import Kind, classify
from .._errors import is_server_error
from .._io import AsyncIO, BlockingContext
from .statements import may_write

_GAP = r"(?:[\s(]|--[^\n]*|/\*(?!M?!).*?\*/)*+"
# Its row count covers all that it writes, unlike that of a WITH, a CALL or several statements.
_PLAIN_WRITE = re.compile(_GAP + r"(?:INSERT|UPDATE|DELETE|REPLACE)\b[^;]*+[;\s]*", re.IGNORECASE | re.DOTALL)
# Other statements may commit, as DDL, BEGIN and SET autocommit do on MySQL.
_NEVER_COMMITS = re.compile(
    _GAP + r"(?:INSERT|UPDATE|DELETE|REPLACE|MERGE|SELECT|WITH|SHOW|SAVEPOINT|RELEASE|ROLLBACK|DEALLOCATE|CLOSE"
    r"|SET(?!.*autocommit))\b[^;]*+[;\s]*",
    re.IGNORECASE | re.DOTALL,
)


class ProxiedWrites:
    """The uncommitted writes of one connection."""

    def __init__(self) -> None:
        self._uncommitted: list[tuple[Execution, object]] = []

    def note(self, sql: str) -> None:
        """Must see each statement, COMMIT and ROLLBACK before it is sent, from any context."""
        if not self._uncommitted:
            return
        if classify(sql).kind is Kind.ROLLBACK:
            for execution, effect in self._uncommitted:
                execution.effects.discard(effect)
        elif _NEVER_COMMITS.fullmatch(sql):
            return
        self._uncommitted = []

    @asynccontextmanager
    async def statement(
        self, io: AsyncIO, sql: str, cursor: Any, in_transaction: Callable[[], bool]
    ) -> AsyncIterator[None]:
        """Surrounds a statement of the application. `cursor` is None, unless it runs a plain execute()."""
        binding, text = current_binding(), classify(sql)
        execution = binding.execution
        if not (execution and binding.xid and (text.states_write or text.kind is Kind.QUERY and may_write(sql))):
            yield
            return
        effect, is_plain = object(), cursor is not None and _PLAIN_WRITE.fullmatch(sql)
        await open_key(binding, io, effect)
        try:
            yield
            if is_plain and cursor.rowcount == 0:
                execution.effects.discard(effect)
        except Exception as error:
            if is_plain and is_server_error(error):
                execution.effects.discard(effect)
            raise
        finally:
            if _NEVER_COMMITS.fullmatch(sql) and in_transaction():
                self._uncommitted.append((execution, effect))

    def blocking(
        self, io: AsyncIO, sql: str, cursor: Any, in_transaction: Callable[[], bool]
    ) -> AbstractContextManager[None]:
        """note() and statement(), for DBAPI code."""
        self.note(sql)
        if not current_binding().execution:
            return nullcontext()
        return BlockingContext(self.statement(io, sql, cursor, in_transaction))
