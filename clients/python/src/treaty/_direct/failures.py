"""What a direct session needs to make an error wait; clients/README.md has the steps, under "Errors that wait"."""

import re
from typing import Any

from .._errors import _causes, sqlstate
from .sql import Kind

# These classes of SQLSTATE do not depend on a row's values.
_OTHER_CAUSE = re.compile(r"0[8A]|2[5-8]|3[4BDF]|4[02]|5|XX")
_OUTCOMES = ("08", "25", "3B", "40", "55", "57")
_PADDING = r"(?:[\s;]|--[^\n\r]*+|/\*[^*]*+\*/)*+"
# It matches only a name that the server neither shortens nor folds by its locale.
_SAVEPOINT_NAME = re.compile(
    _PADDING + r"(?:SAVEPOINT|(?:RELEASE|ROLLBACK(?:\s+\w+)?\s+TO)(?:\s+SAVEPOINT)?)\s+"
    r'("[ !#-~]{1,63}"|[a-z_][\w$]{0,62})' + _PADDING,
    re.IGNORECASE | re.ASCII,
)
# Each field's name for capture, in psycopg's diagnostics, and in asyncpg's error.
_FIELDS = (
    ("schema", "schema_name", "schema_name"),
    ("table", "table_name", "table_name"),
    ("constraint", "constraint_name", "constraint_name"),
    ("detail", "message_detail", "detail"),
    ("context", "context", "context"),
)


def fields_of(error: BaseException) -> dict[str, Any] | None:
    """The fields of a server's error that an undecided change can cause, or None for any other."""
    state = sqlstate(error)
    if not isinstance(state, str) or _OTHER_CAUSE.match(state):
        return None
    for cause in _causes(error):
        if diag := getattr(cause, "diag", None):
            return {"state": state} | {name: getattr(diag, field) for name, field, _ in _FIELDS}
        if hasattr(cause, "severity"):
            return {"state": state} | {name: getattr(cause, field, None) for name, _, field in _FIELDS}
    return None


def replaces(failure: BaseException) -> bool:
    """True if the wait has failed, so that the statement's own error does not count."""
    return str(sqlstate(failure) or "08").startswith(_OUTCOMES)


def _name_in(sql: str) -> str | None:
    """The quoted name in a SAVEPOINT, RELEASE or ROLLBACK TO, or None for an unusual one."""
    match = _SAVEPOINT_NAME.fullmatch(sql)
    return match and (match[1] if match[1].startswith('"') else f'"{match[1].lower()}"')


class Savepoints:
    """Those of the open local transaction."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self._names: list[str] = []  # of the innermost savepoints, as far as they are known
        self._has_unknown = False  # there may be further savepoints around those names
        self._has_own = False  # treaty_rewind lies between the unknown savepoints and the known ones

    def lose_track(self) -> None:
        self._names, self._has_unknown, self._has_own = [], True, False

    def prepare(self, kind: Kind, sql: str) -> str | None:
        """The command that must precede a statement, so that its error can be rewound. If it fails, lose_track()."""
        if self._names or not self._has_unknown:
            return None
        if kind is Kind.QUERY and not self._has_own:
            self._has_own = True
            return "SAVEPOINT treaty_rewind"
        if kind is Kind.SAVEPOINT and self._has_own and not _name_in(sql):  # else a loop would nest ever deeper
            self._has_own = False
            return "RELEASE treaty_rewind"
        return None

    def note(self, kind: Kind, sql: str) -> None:
        """Follows a statement that has succeeded."""
        if kind is Kind.ROLLBACK:
            return self.clear()
        if kind in (Kind.PASSIVE, Kind.QUERY, Kind.BEGIN):
            return
        name = None if kind is Kind.ESCAPE else _name_in(sql)
        if name and kind is Kind.SAVEPOINT:
            self._names.append(name)
        elif name in self._names:
            while self._names.pop() != name:
                pass
            if kind is Kind.ROLLBACK_TO:
                self._names.append(name)
        else:
            self.lose_track()

    def rewind_sql(self) -> str | None:
        """Takes an aborted transaction back to where it has already fallen. None if that is unknown."""
        if self._names:
            return f"ROLLBACK TO {self._names[-1]}"
        if self._has_own:
            return "ROLLBACK TO treaty_rewind"
        return None if self._has_unknown else "ROLLBACK AND CHAIN"
