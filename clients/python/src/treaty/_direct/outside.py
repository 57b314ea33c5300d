"""Decides how a statement without an xid waits for undecided rows. clients/README.md has the rules."""

import re
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import lru_cache
from time import monotonic

from .._context import Binding
from .links import Link, Query
from .probes import ENTRIES_MAX, REUSE_TIME
from .sql import Kind, Scans, Text, literal
from .values import SIZE_MAX, is_plain

_is_own_sql: ContextVar[bool] = ContextVar("treaty_own_sql", default=False)
_UPDATES = re.compile(r"(?:\s|--[^\n]*+|/\*.*?\*/)*+(?:UPDATE|DELETE)\b", re.IGNORECASE | re.DOTALL)


@contextmanager
def own_sql() -> Iterator[None]:
    """For the statements of a barrier or of Once, whose tables have no undecided rows."""
    token = _is_own_sql.set(True)
    try:
        yield
    finally:
        _is_own_sql.reset(token)


def is_behind_barrier(binding: Binding) -> bool:
    return bool(binding.barrier and binding.barrier.has_started)


def own_xid_sql(binding: Binding) -> str:
    """The global transaction that the code belongs to, and does not wait for."""
    return literal(binding.barrier.gid if binding.barrier else binding.outside_of or "")


def entry_sql(binding: Binding) -> str:
    """It takes the place of the join, and returns a row if the extension's hook is active."""
    return f"SELECT 1 WHERE treaty_at.enter_outside({own_xid_sql(binding)}, {is_behind_barrier(binding)})"


def needs_extension(text: Text) -> bool:
    """True for a text that writes between its own transaction control, where no probe fits."""
    return text.kind is Kind.ESCAPE and text.states_write and not _is_own_sql.get()


def must_wait(binding: Binding, text: Text) -> bool | None:
    """None if that depends on the routines that the text calls."""
    if text.kind is not Kind.QUERY or _is_own_sql.get():
        return False
    if text.states_write or text.lock or text.scans is Scans.CODE:
        return True
    if is_behind_barrier(binding):
        return bool(text.scans or text.changes_rows)
    return None if text.may_write and text.changes_rows and text.scans else False


@dataclass(slots=True)
class WritingRoutines:
    """The routines of one database by which a SELECT may write or lock rows."""

    call: re.Pattern[str] | None = None
    expires_at: float = 0.0

    def is_due(self) -> bool:
        return monotonic() >= self.expires_at

    def note(self, names: str) -> None:
        words = "|".join(map(re.escape, names.split()))
        self.call = re.compile(rf'(?<![\w$])(?:{words})"?\s*\(', re.IGNORECASE) if words else None
        self.expires_at = monotonic() + REUSE_TIME


@dataclass(slots=True)
class _Write:
    is_known: bool = False  # the text has had a use
    is_by_key: bool = False
    expires_at: float = 0.0


@lru_cache(ENTRIES_MAX)
def _write(target: Hashable, sql: str) -> _Write:
    return _Write()


async def is_by_key(link: Link, target: Hashable, sql: str, text: Text, query: Query | None) -> bool:
    """True for a single write that needs no probe if it finds its row, and has no effect otherwise."""
    if not (query and text.writes and text.scans is Scans.PLAN and len(sql) <= SIZE_MAX):
        return False
    if not isinstance(query.rows, Sequence) or len(query.rows) != 1:
        return False
    write, now = _write(target, sql), monotonic()
    if write.is_known and now >= write.expires_at and _UPDATES.match(sql):
        values = query.rows[0]
        try:
            values_list = list(values.values() if isinstance(values, Mapping) else values or ())
            # psycopg2 would make a list of any length from a tuple.
            is_usual = is_plain(values_list) and tuple not in map(type, values_list)
            bound = link.bind(query, values).text if is_usual else "\0"
        except Exception:  # a Doubt, or an error that the driver will raise again
            bound = "\0"
        if "\0" not in bound:
            write.is_by_key = await link.test(f"treaty_at.is_by_key({literal(bound)})")
            write.expires_at = now + REUSE_TIME
    write.is_known = True
    return write.is_by_key and now < write.expires_at
