"""Turns a driver's parameters into the texts that a compiled probe takes.

Invariant: each text, read as its parameter's type, means what the driver sends. On any doubt a
function here raises, and the statement is explained with the driver's own binding.
"""

import re
import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from typing import Any, NamedTuple
from uuid import UUID

from .sql import code_of

SIZE_MAX = 16 * 1024  # of a text, and of all its values
LITERAL = re.compile(r"'|\$\D|(?<![\w$])\d")  # what pg_stat_statements must not keep

UNKNOWN, BOOL, BYTEA, INT8, INT2, INT4, TEXT, FLOAT8, BPCHAR, VARCHAR = 0, 16, 17, 20, 21, 23, 25, 701, 1042, 1043
DATE, TIME, TIMESTAMP, TIMESTAMPTZ, INTERVAL, NUMERIC, UUID_OID = 1082, 1083, 1114, 1184, 1186, 1700, 2950
_PARAMETER = re.compile(r"\$(\d+)")


class Doubt(Exception):
    """The statement gets no compiled probe."""


class Bound(NamedTuple):
    """One execution of a statement."""

    text: str  # with $1, $2…
    declared: tuple[int, ...]
    texts: Callable[[Sequence[int]], Sequence[str | None]]  # of its values, for the types that the server has found
    # Turns a gate into the driver's text and values, given those types. None if it cannot.
    with_gate: Callable[[str, Sequence[int]], tuple[str, Any] | None]


def array_text(texts: Iterable[str | None]) -> str:
    items = ("NULL" if text is None else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"' for text in texts)
    return "{" + ",".join(items) + "}"


def is_plain(value: object) -> bool:
    """True for small data, which adapting neither consumes nor changes."""
    if isinstance(value, (str, bytes)):
        return len(value) <= SIZE_MAX
    if type(value) is list or type(value) is tuple:
        return len(value) <= SIZE_MAX and all(map(is_plain, value))
    return value is None or isinstance(value, (int, float, Decimal, UUID, date, time, timedelta, Enum))


# psycopg's binding on the server. Decoding what it sends also covers the application's own dumpers.


def _number(layout: str, data: bytes) -> Any:
    return struct.unpack(layout, data)[0]


def _timestamp(data: bytes) -> datetime:
    return datetime(2000, 1, 1) + timedelta(microseconds=_number("!q", data))


_DECODERS: dict[int, Callable[[bytes], object]] = {
    BOOL: partial(_number, "?"),
    INT2: partial(_number, "!h"),
    INT4: partial(_number, "!i"),
    INT8: partial(_number, "!q"),
    FLOAT8: partial(_number, "!d"),
    TEXT: bytes.decode,
    BYTEA: lambda data: "\\x" + data.hex(),
    UUID_OID: bytes.hex,
    DATE: lambda data: date(2000, 1, 1) + timedelta(_number("!i", data)),
    TIME: lambda data: timedelta(microseconds=_number("!q", data)),
    TIMESTAMP: _timestamp,
    TIMESTAMPTZ: lambda data: f"{_timestamp(data)}+00",
    # Under IntervalStyle = sql_standard, a field without a sign would get that of the first.
    INTERVAL: lambda data: "{2:+} months {1:+} days {0:+} microseconds".format(*struct.unpack("!qii", data)),
}


def wire_text(data: bytes | memoryview | None, oid: int, is_binary: int) -> str | None:
    if data is None:
        return None
    if is_binary and oid not in _DECODERS:
        raise Doubt
    return str(_DECODERS[oid](bytes(data))) if is_binary else str(data, "utf-8")


@lru_cache(1000)
def with_marks(gate: str, sql: str) -> str | None:
    """The gate with the placeholders of `sql`. The gate's own use of a value stays $1, which psycopg passes on."""
    found = [mark for mark in _MARK.finditer(sql) if mark[0] != "%%"]
    marks, used = list({mark[1] or n: mark[0] for n, mark in enumerate(found)}.values()), 0

    def replace(parameter: re.Match[str]) -> str:
        nonlocal used
        if int(parameter[1]) != used + 1:
            return parameter[0]
        used += 1
        return marks[used - 1]

    return None if "$" in sql else _PARAMETER.sub(replace, gate.replace("%", "%%"))


# Binding on the client. Each constant in the driver's literals becomes a parameter of the type that the parser gives it.

_MARK = re.compile(r"%(?:%|(?:\(([^)]+)\))?[sbt])")
# In these two, NUL stands for a mark. A literal merges with an adjacent token, and an interval's fields give it a unit.
_NO_PARAMETER = re.compile(
    r"[\w.&\0\x80-\U0010ffff]\0|\0[\w.]|\$|\bINTERVAL\s+(?:YEAR|MONTH|DAY|HOUR|MINUTE)", re.IGNORECASE
)
_COLUMN_NUMBER = re.compile(r"(?:[,(]|\b(?:BY|ON|ALL|DISTINCT|ROLLUP|CUBE|SETS))[\s-]*+\Z", re.IGNORECASE)
_COLUMN_LIST = re.compile(r"\b(?:BY|DISTINCT\s+ON)\b", re.IGNORECASE)
_LITERAL_TOKEN = re.compile(
    r"(?P<number>-?[0-9]++(?:\.[0-9]++)?(?:[eE][-+]?[0-9]++)?)(?![^\s,)\]])|(?P<bool>true|false)\b"
    r"|'(?P<string>(?:[^']++|'')*+)'|E'(?P<escaped>(?:[^'\\]++|''|\\\\)*+)'"
    r"|(?P<syntax>NULL\b|ARRAY\b|::\w++|[][(), ])|.",
    re.DOTALL,
)


class _Mark(NamedTuple):
    key: str | int
    tail: str  # the text up to the next mark
    may_number_column: bool  # as in ORDER BY 2
    has_cast: bool  # which binds tighter than a minus sign


@lru_cache(1000)
def _parse_marks(sql: str) -> tuple[str, list[_Mark]] | None:
    """The text before the first mark, and the marks. None unless each of them is a token of its own."""
    names = [mark[1] for mark in _MARK.finditer(sql) if mark[0] != "%%"]
    marked = _MARK.sub(lambda mark: "%" if mark[0] == "%%" else "\0", sql)
    code = code_of(marked)
    if code.count("\0") != len(names) or _NO_PARAMETER.search(code):
        return None
    if "\0" in sql or "%" in _MARK.sub("", sql):
        return None
    (head, *tails), parts = marked.split("\0"), code.split("\0")
    marks, lists_columns = [], False
    for n, name in enumerate(names):
        lists_columns = lists_columns or bool(_COLUMN_LIST.search(parts[n]))
        may_number_column = lists_columns and bool(_COLUMN_NUMBER.search(parts[n]))
        marks.append(_Mark(name or n, tails[n], may_number_column, parts[n + 1].lstrip().startswith("::")))
    return head, marks


def _type_of_number(text: str) -> int:
    if not text.lstrip("-").isdigit():
        return NUMERIC
    return INT4 if -(2**31) <= int(text) < 2**31 else INT8 if -(2**63) <= int(text) < 2**63 else NUMERIC


_KEY_TYPES = {INT2: "int2", INT4: "int4", INT8: "int8", TEXT: "text", VARCHAR: "varchar", UUID_OID: "uuid"}
_KEY_TYPES |= {BOOL: "bool", 1005: "int2[]", 1007: "int4[]", 1016: "int8[]", 1009: "text[]", 2951: "uuid[]"}


def _with_literals(
    texts: Sequence[str], declared: Sequence[int], gate: str, types: Sequence[int]
) -> tuple[str, None] | None:
    """The gate's own use of a value has a cast, because only its first use tells the type."""
    parts, used = _PARAMETER.split(gate), 0
    for at in range(1, len(parts), 2):
        n = int(parts[at]) - 1
        text = "'" + texts[n].replace("'", "''") + "'" if declared[n] == UNKNOWN else f"({texts[n]})"
        if n == used:
            parts[at], used = text, used + 1
        elif name := _KEY_TYPES.get(types[n]):
            parts[at] = f"({text}::pg_catalog.{name})"
        else:
            return None
    return "".join(parts), None


def bind_literals(sql: str, values: Any, quote: Callable[[Any], bytes]) -> Bound:
    """`quote` returns the driver's literal for a value."""
    if values is None:
        return Bound(sql, (), lambda _: (), lambda gate, _: (gate, None))
    parsed = _parse_marks(sql)
    if not parsed or not isinstance(values, Mapping) and len(values) != len(parsed[1]):
        raise Doubt
    parts, types, texts = [parsed[0]], [], []
    for mark in parsed[1]:
        value = values[mark.key]
        for token in _LITERAL_TOKEN.finditer("NULL" if value is None else quote(value).decode()):
            if not (kind := token.lastgroup):
                raise Doubt
            text = token[kind].replace("\\\\", "\\") if kind == "escaped" else token[kind]
            if kind == "syntax" or kind == "number" and (mark.may_number_column or mark.has_cast and text[0] == "-"):
                parts.append(text)
            else:
                types.append(_type_of_number(text) if kind == "number" else BOOL if kind == "bool" else UNKNOWN)
                texts.append(text.replace("''", "'"))
                parts.append(f"${len(texts)}")
        parts.append(mark.tail)
    with_gate = (lambda *_: None) if "$" in sql else partial(_with_literals, texts, types)
    return Bound("".join(parts), tuple(types), lambda _: texts, with_gate)


# asyncpg, which converts each value to the type that the server has inferred.

_UNCONVERTED: dict[int, tuple[type, ...]] = {
    **dict.fromkeys((INT2, INT4, INT8), (int,)),
    **dict.fromkeys((TEXT, BPCHAR, VARCHAR), (str,)),
    **dict.fromkeys((TIMESTAMP, TIMESTAMPTZ), (datetime,)),
    BOOL: (bool,),
    FLOAT8: (float, int),
    NUMERIC: (Decimal, int),
    UUID_OID: (UUID, str),
    DATE: (date,),
    TIME: (time,),
}
_ELEMENTS = {
    1000: BOOL,
    1005: INT2,
    1007: INT4,
    1009: TEXT,
    1014: BPCHAR,
    1015: VARCHAR,
    1016: INT8,
    1022: FLOAT8,
    1115: TIMESTAMP,
    1182: DATE,
    1183: TIME,
    1185: TIMESTAMPTZ,
    1231: NUMERIC,
    2951: UUID_OID,
}


def inferred_text(value: Any, oid: int, has_custom_codec: Callable[[int], bool]) -> str | None:
    if value is None:
        return None
    if oid in _ELEMENTS and type(value) in (list, tuple):
        return array_text(inferred_text(item, _ELEMENTS[oid], has_custom_codec) for item in value)
    is_own_uuid = isinstance(value, UUID) and type(value).__module__.startswith("asyncpg.")
    if (UUID if is_own_uuid else type(value)) not in _UNCONVERTED.get(oid, ()) or has_custom_codec(oid):
        raise Doubt
    if isinstance(value, date) and value.year in (date.min.year, date.max.year):  # it may stand for infinity
        raise Doubt
    # A naive value would get the process's time zone, and its text the session's.
    if isinstance(value, (datetime, time)) and (value.utcoffset() is None) == (oid == TIMESTAMPTZ):
        raise Doubt
    return str(value)
