"""Classifies a PostgreSQL text by what it does to the local transaction. clients/README.md defines the terms."""

import re
from collections.abc import Iterator
from enum import Enum, IntEnum, auto
from functools import lru_cache
from typing import NamedTuple


class Kind(Enum):
    PASSIVE = auto()  # takes no snapshot and writes nothing, so it needs no join
    QUERY = auto()
    BEGIN = auto()
    SAVEPOINT = auto()
    RELEASE = auto()
    ROLLBACK_TO = auto()
    COMMIT = auto()
    ROLLBACK = auto()
    ESCAPE = auto()  # would end a local transaction where no hook can see it


class Lock(IntEnum):
    """The locking clauses of a text. A higher value needs a wider wait."""

    NONE = 0
    ROWS = 1
    KEY_SHARE = 2  # a foreign key's check takes this lock too, so the wait ignores it unless told


class Scans(IntEnum):
    """How a session with treaty.reads learns which rows a text reads."""

    NONE = 0
    PLAN = 1
    TABLES = 2  # EXPLAIN cannot take the text
    CODE = 3  # capture finds the tables in the text of a CALL or DO


class Guard(IntEnum):
    """What a statement without an xid waits for."""

    NONE = 0
    ERRORS = 1  # a write by key needs no probe, unless it fails
    ALL = 2  # as in a block


class Text(NamedTuple):
    kind: Kind
    writes: bool = False  # by INSERT, UPDATE, DELETE or MERGE
    may_write: bool = False  # it writes, or can run a function
    changes_rows: bool = False  # it may write, and can run in a transaction block
    lock: Lock = Lock.NONE
    cursor_lock: Lock = Lock.NONE  # of the cursors that it declares, which lock rows as they are read
    fetches: bool = False
    states_write: bool = False  # its keywords say that it writes, also as MySQL's SQL
    scans: Scans = Scans.NONE
    locks_table: bool = False
    nowait: bool = False  # in a locking clause
    guard: Guard = Guard.NONE  # the session sets it


NO_CONTROL = (Kind.PASSIVE, Kind.QUERY)
_KINDS = {
    word: kind
    for kind, words in {
        Kind.PASSIVE: "SET SHOW LOCK RESET DISCARD",
        Kind.BEGIN: "BEGIN START",
        Kind.SAVEPOINT: "SAVEPOINT",
        Kind.RELEASE: "RELEASE",
        Kind.COMMIT: "COMMIT END",
        Kind.ROLLBACK: "ROLLBACK ABORT",
    }.items()
    for word in words.split()
}
_WRITES = frozenset("INSERT UPDATE DELETE MERGE WITH".split())
_RUNS = frozenset("CALL DO EXECUTE COPY FETCH MOVE TRUNCATE".split())
_READS = frozenset("SELECT WITH VALUES TABLE DECLARE EXPLAIN".split())
_SCANS = frozenset("SELECT WITH VALUES TABLE UPDATE DELETE MERGE DECLARE EXECUTE".split())
_SUBQUERY = re.compile(r"(?<![\w$])(?:SELECT|TABLE)(?![\w$])", re.IGNORECASE)
# A placeholder's parenthesis calls nothing. Right after a name it may, because psycopg2 puts a tuple in parentheses.
_NAMED_MARK = re.compile(r"(?<![\w%])%\(\w+\)[sbt]")
_CACHED_LENGTH_MAX = 2000

_LETTER = r"A-Za-z_\x80-\U0010ffff"
_WORD_START = rf"(?<![{_LETTER}0-9$])"
# After a newline, a further quoted part continues the string and keeps its escapes.
_ESCAPED = r"'(?:[^'\\]++|\\.|''|'(?:[ \t\f]|--[^\n\r]*+)*+[\n\r](?:\s|--[^\n\r]*+)*+')*+'?"
_OTHER_TOKENS = (
    rf"""{_WORD_START}[Ee]{_ESCAPED}|"[^"]*+"?|--[^\n\r]*+|/\*|;"""
    rf"|{_WORD_START}(\$(?:[{_LETTER}][{_LETTER}0-9]*+)?\$).*?(?:\1|\Z)"
)
_TOKENS = {
    False: re.compile(_OTHER_TOKENS + "|'[^']*+'?", re.DOTALL),
    True: re.compile(_OTHER_TOKENS + "|" + _ESCAPED, re.DOTALL),
}
_COMMENT_EDGE = re.compile(r"/\*|\*/")
_WORDS = re.compile(r"[\s(]*+(\w*)\s*(\w*)\s*(\w*)")
_STATED_WRITE = re.compile(
    r"[\s(]*+(?:(?:INSERT|UPDATE|DELETE|MERGE|REPLACE|CALL|TRUNCATE|LOAD\s+DATA)\b|COPY\b(?!.*\bTO\b)"
    r"|WITH\b.*[()]\s*(?:INSERT|UPDATE|DELETE|MERGE)\b(?!\())",
    re.IGNORECASE | re.DOTALL,
)
_GAP = r"(?:\s|--[^\n\r]*+|/\*.*?\*/)++"  # the body of a DO still has its comments
_LOCKING_CLAUSE = re.compile(
    rf"(?<![\w$])FOR{_GAP}(?:(KEY{_GAP})?SHARE|(?:NO{_GAP}KEY{_GAP})?UPDATE)(?![\w$])", re.IGNORECASE | re.DOTALL
)
_NOWAIT = re.compile(r"(?<![\w$])NOWAIT(?![\w$])", re.IGNORECASE)
_SHARE_MODE = re.compile(r"(?<![\w$])SHARE\s+MODE(?![\w$])", re.IGNORECASE)  # MariaDB's locking clause


def _split(sql: str, backslash_escapes: bool) -> Iterator[str]:
    """Yields the statements, without their comments, strings and quoted names."""
    parts, position = [], 0
    while token := _TOKENS[backslash_escapes].search(sql, position):
        parts.append(sql[position : token.start()])
        position, start = token.end(), sql[token.start() : token.start() + 2]
        if start[0] == ";":
            yield "".join(parts)
            parts = []
            continue
        parts.append(" " if start in ("--", "/*") else " '' ")
        depth = int(start == "/*")
        while depth:  # comments nest
            edge = _COMMENT_EDGE.search(sql, position)
            position, depth = (edge.end(), depth + (1 if edge[0] == "/*" else -1)) if edge else (len(sql), 0)
    yield "".join(parts) + sql[position:]


def literal(value: str) -> str:
    return "E'" + re.sub(r"['\\]", r"\g<0>\g<0>", value) + "'"


def code_of(sql: str) -> str:
    """The text without its comments, strings and quoted names."""
    return ";".join(_split(sql, backslash_escapes=False))


def _classify_statement(sql: str, source: str) -> Text:
    """`source` is the whole text, with its strings."""
    words = _WORDS.match(sql)
    assert words
    first, second, third = map(str.upper, words.groups())
    kind = _KINDS.get(first, Kind.QUERY)
    if kind is Kind.ROLLBACK and "TO" in (second, third):
        kind = Kind.ROLLBACK_TO
    elif kind in (Kind.COMMIT, Kind.ROLLBACK) and second == "PREPARED":  # ends another transaction
        kind = Kind.QUERY
    elif (first, second) == ("PREPARE", "TRANSACTION") and third != "AS":
        kind = Kind.ESCAPE
    if kind is not Kind.QUERY:
        return Text(kind, locks_table=first == "LOCK")
    states_write = bool(_STATED_WRITE.match(sql))
    writes = states_write and first in _WRITES
    runs = writes or first in _RUNS or first == "EXPLAIN" and second in ("ANALYZE", "ANALYSE")
    clauses = _LOCKING_CLAUSE.findall(source if first == "DO" else sql)
    lock = Lock.KEY_SHARE if any(clauses) else Lock.ROWS if clauses or first == "EXECUTE" else Lock.NONE
    has_plan = first in _SCANS or first == "INSERT" and _SUBQUERY.search(sql)
    scans_tables = first in ("CREATE", "NOTIFY") or first == "COPY" and not states_write
    without_plan = Scans.CODE if first in ("CALL", "DO") else Scans.TABLES if scans_tables else Scans.NONE
    clause = _NOWAIT.search(sql) and (_LOCKING_CLAUSE.search(sql) or _SHARE_MODE.search(sql))
    return Text(
        kind,
        writes,
        may_write=runs or "(" in _NAMED_MARK.sub("", sql),
        changes_rows=runs or "(" in sql and first in _READS,
        lock=lock,
        cursor_lock=lock if first == "DECLARE" else Lock.NONE,
        fetches=first in ("FETCH", "MOVE"),
        states_write=states_write,
        scans=Scans.PLAN if has_plan else without_plan,
        nowait=bool(clause and _NOWAIT.search(sql, clause.end())),
    )


def _classify(sql: str, backslash_escapes: bool) -> Text:
    parts = list(_split(sql, backslash_escapes))
    texts = [_classify_statement(part, sql) for part in parts if part.strip()]
    if len(texts) == 1:  # EXPLAIN cannot precede an empty statement
        return texts[0]._replace(scans=Scans.TABLES) if texts[0].scans and not parts[0].strip() else texts[0]
    if any(text.kind not in NO_CONTROL for text in texts):
        return Text(Kind.ESCAPE, states_write=any(text.states_write for text in texts))
    return Text(
        Kind.QUERY if any(text.kind is Kind.QUERY for text in texts) else Kind.PASSIVE,
        any(text.writes for text in texts),
        any(text.may_write for text in texts),
        any(text.changes_rows for text in texts),
        max((text.lock for text in texts), default=Lock.NONE),
        max((text.cursor_lock for text in texts), default=Lock.NONE),
        any(text.fetches for text in texts),
        any(text.states_write for text in texts),
        Scans.TABLES if any(text.scans for text in texts) else Scans.NONE,
        any(text.locks_table for text in texts),
        any(text.nowait for text in texts),
    )


_classify_cached = lru_cache(1024)(_classify)


def classify(sql: str, backslash_escapes: bool = False) -> Text:
    """`backslash_escapes` is true if standard_conforming_strings is off."""
    return (_classify_cached if len(sql) <= _CACHED_LENGTH_MAX else _classify)(sql, backslash_escapes)
