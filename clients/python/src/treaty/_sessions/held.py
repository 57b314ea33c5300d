"""Tells from its statements whether a local transaction has only read. In doubt, it has not."""

import re
from functools import lru_cache

from .._direct.sql import classify, code_of

_READ = re.compile(r"[\s(]*+(?:SELECT|WITH|VALUES|TABLE|SHOW)\b[^;]*+[;\s]*", re.IGNORECASE)
_SETTING = re.compile(r"\s*(?:SET|RESET)\b", re.IGNORECASE)
_LOCK = re.compile(r"^\s*LOCK\b|\bLOCK\s+IN\s+SHARE\s+MODE\b", re.IGNORECASE)
_STORES = re.compile(r"\bINTO\b|:=", re.IGNORECASE)
# code_of() leaves '' for a quoted name. A parenthesis after a cast's type or an alias calls nothing.
_CALL = re.compile(r"(::\s*|\bAS\s+)?(\w++|['`])\s*\(", re.IGNORECASE)
# Keywords, and built-in functions without an effect. Any other function may write, lock or set something.
_HARMLESS = frozenset(
    """all and any array as between by case cast distinct else except exists filter from group having ilike in index
    intersect join lateral like limit materialized not offset on or over row select some then union using values when
    where
    abs array_agg avg bool_and bool_or ceil char_length coalesce concat count current_schema current_setting
    current_timestamp database date date_trunc dense_rank extract floor greatest group_concat ifnull json_agg
    json_build_object json_extract json_unquote jsonb_agg jsonb_build_object least length lower max min now nullif
    rank round row_number string_agg substr substring sum timezone trim unnest upper utc_timestamp version""".split()
)
_CACHED_LENGTH_MAX = 10000


def _held_after(sql: str) -> str | None:
    """Does the work of held_after(), on the statement's text without its strings and comments.

    Only a single query counts as a plain read, and only without a lock, an INTO, an assignment or one of MySQL's
    executable comments. Any name before a parenthesis is taken for a call, which must be of a listed function.
    """
    code, text = code_of(sql), classify(sql)
    if _SETTING.match(code):
        return "has changed a setting"
    if text.lock or _LOCK.search(code):
        return "holds a lock"
    if text.states_write or not _READ.fullmatch(code) or _STORES.search(code) or "/*!" in sql:
        return "has uncommitted writes"
    for is_no_call, name in _CALL.findall(code):
        if not is_no_call and name.lower() not in _HARMLESS:
            return f"has called {name + '()' if name.isidentifier() else 'a function'}, which may write, lock or set something"
    return None


_held_after_cached = lru_cache(1024)(_held_after)


def held_after(sql: str) -> str | None:
    """The predicate of a sentence about a session that has run the statement, or None after a plain read."""
    return (_held_after_cached if len(sql) <= _CACHED_LENGTH_MAX else _held_after)(sql)
