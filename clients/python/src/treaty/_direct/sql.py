"""Classifies a PostgreSQL text by what it does to the local transaction."""
import re
from collections.abc import Iterator
from enum import Enum, IntEnum, auto
from functools import lru_cache
from typing import NamedTuple

from .._hook.statements import may_write


class Kind(Enum):
    PASSIVE = auto()  # takes no snapshot and writes nothing, so it needs no join
    READ = auto()
    CALL = auto()  # looks like a read, but may run a function
    WRITE = auto()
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


class Text(NamedTuple):
    kind: Kind
    changes_rows: bool  # it may, and it can run in a transaction block
    lock: Lock = Lock.NONE
    cursor_lock: Lock = Lock.NONE  # of the cursors that it declares, which lock rows as they are read
    fetches: bool = False
    states_write: bool = False  # its keywords say that it writes, also as MySQL's SQL


_DATA = (Kind.PASSIVE, Kind.READ, Kind.CALL, Kind.WRITE)  # by rising effect
_KINDS = {word: kind for kind, words in {
    Kind.PASSIVE: "SET SHOW LOCK", Kind.CALL: "CALL DO EXECUTE COPY FETCH MOVE", Kind.BEGIN: "BEGIN START",
    Kind.SAVEPOINT: "SAVEPOINT", Kind.RELEASE: "RELEASE", Kind.COMMIT: "COMMIT END",
    Kind.ROLLBACK: "ROLLBACK ABORT"}.items() for word in words.split()}
_ROW_WRITERS = frozenset("INSERT UPDATE DELETE MERGE TRUNCATE COPY WITH SELECT VALUES TABLE EXPLAIN CALL DO EXECUTE".split())
_CACHED_LENGTH_MAX = 2000

_LETTER = r"A-Za-z_\x80-\U0010ffff"
_WORD_START = rf"(?<![{_LETTER}0-9$])"
# After a newline, a further quoted part continues the string and keeps its escapes.
_ESCAPED = r"'(?:[^'\\]++|\\.|''|'(?:[ \t\f]|--[^\n\r]*+)*+[\n\r](?:\s|--[^\n\r]*+)*+')*+'?"
_OTHER_TOKENS = (rf"""{_WORD_START}[Ee]{_ESCAPED}|"[^"]*+"?|--[^\n\r]*+|/\*|;"""
                 rf"|{_WORD_START}(\$(?:[{_LETTER}][{_LETTER}0-9]*+)?\$).*?(?:\1|\Z)")
_TOKENS = {False: re.compile(_OTHER_TOKENS + "|'[^']*+'?", re.DOTALL),
           True: re.compile(_OTHER_TOKENS + "|" + _ESCAPED, re.DOTALL)}
_COMMENT_EDGE = re.compile(r"/\*|\*/")
_WORDS = re.compile(r"[\s(]*+(\w*)\s*(\w*)\s*(\w*)")
_STATED_WRITE = re.compile(
    r"[\s(]*+(?:(?:INSERT|UPDATE|DELETE|MERGE|REPLACE|CALL|TRUNCATE|LOAD\s+DATA)\b|COPY\b(?!.*\bTO\b)"
    r"|WITH\b.*[()]\s*(?:INSERT|UPDATE|DELETE|MERGE)\b(?!\())", re.IGNORECASE | re.DOTALL)
_GAP = r"(?:\s|--[^\n\r]*+|/\*.*?\*/)++"  # the body of a DO still has its comments
_LOCKING_CLAUSE = re.compile(rf"(?<![\w$])FOR{_GAP}(?:(KEY{_GAP})?SHARE|(?:NO{_GAP}KEY{_GAP})?UPDATE)(?![\w$])",
                             re.IGNORECASE | re.DOTALL)


def _split(sql: str, backslash_escapes: bool) -> Iterator[str]:
    """Yields the statements, without their comments, strings and quoted names."""
    parts, position = [], 0
    while token := _TOKENS[backslash_escapes].search(sql, position):
        parts.append(sql[position:token.start()])
        position, start = token.end(), sql[token.start():token.start() + 2]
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


def _classify_statement(sql: str, source: str) -> Text:
    """`source` is the whole text, with its strings."""
    words = _WORDS.match(sql)
    assert words
    first, second, third = map(str.upper, words.groups())
    kind = _KINDS.get(first)
    if kind is Kind.ROLLBACK and "TO" in (second, third):
        kind = Kind.ROLLBACK_TO
    elif kind in (Kind.COMMIT, Kind.ROLLBACK) and second == "PREPARED":  # ends another transaction
        kind = Kind.PASSIVE
    elif (first, second) == ("PREPARE", "TRANSACTION"):
        kind = Kind.ESCAPE
    elif not kind:
        reads = first in ("DECLARE", "CLOSE") or not may_write(sql)
        kind = Kind.WRITE if not reads else Kind.CALL if "(" in sql else Kind.READ
    clauses = _LOCKING_CLAUSE.findall(source if first == "DO" else sql)
    lock = Lock.KEY_SHARE if any(clauses) else Lock.ROWS if clauses or first == "EXECUTE" else Lock.NONE
    return Text(kind, first in _ROW_WRITERS and kind is not Kind.READ, lock,
                lock if first == "DECLARE" else Lock.NONE, first in ("FETCH", "MOVE"), bool(_STATED_WRITE.match(sql)))


def _classify(sql: str, backslash_escapes: bool) -> Text:
    texts = [_classify_statement(part, sql) for part in _split(sql, backslash_escapes) if part.strip()]
    if len(texts) == 1:
        return texts[0]
    if any(text.kind not in _DATA for text in texts):
        return Text(Kind.ESCAPE, False, states_write=any(text.states_write for text in texts))
    return Text(max((text.kind for text in texts), key=_DATA.index, default=Kind.PASSIVE),
                any(text.changes_rows for text in texts),
                max((text.lock for text in texts), default=Lock.NONE),
                max((text.cursor_lock for text in texts), default=Lock.NONE),
                any(text.fetches for text in texts), any(text.states_write for text in texts))


_classify_cached = lru_cache(1024)(_classify)


def classify(sql: str, backslash_escapes: bool = False) -> Text:
    """`backslash_escapes` is true if standard_conforming_strings is off."""
    return (_classify_cached if len(sql) <= _CACHED_LENGTH_MAX else _classify)(sql, backslash_escapes)
