"""Refuses SQL that belongs to no transaction: from unbound code, a route that does not join, or beside a barrier."""

import re

from .._context import current_binding
from .._direct.sql import classify, code_of
from .._errors import Error
from .._escape import check_beside_barrier, check_unjoined, check_unjoined_read

_MYSQL_COMMENTS = re.compile(r"(?:\s|#[^\n]*+)*+")
# Any function may read a table, except those that drivers and pools call to set up or check a connection.
_NAMES_TABLE_OR_FUNCTION = re.compile(
    r"\b(?:FROM(?!\s+DUAL\b)|TABLE|EXECUTE|COPY)\b|['`]\s*\("
    r"|\b(?!(?:version|database|current_schema|current_setting|set_config|now|convert_tz)\b)\w++\s*\(",
    re.IGNORECASE,
)


def _may_read(sql: str) -> bool:
    return bool(classify(sql).scans and _NAMES_TABLE_OR_FUNCTION.search(code_of(sql)))


def refuse_stray_sql(sql: str | None, connection: object) -> None:
    """Goes by keywords, so a read costs no round trip. A strict role or proxy also stops a write inside a function.

    `connection` is any object that the hook keeps for the statement's connection.
    """
    binding = current_binding()
    if work := binding.barrier:
        if not work.has_started:
            work.connections.add(connection)
        if connection in work.connections:
            return
    if not sql or binding.xid or not (work or binding.execution or binding.unbound):
        return
    sql = _MYSQL_COMMENTS.sub("", sql, count=1)
    # Whether a backslash escapes depends on the server, and a string must not pass for a write.
    if not (classify(sql).states_write and classify(sql, True).states_write):
        if binding.execution and binding.execution.caller_has_xid and _may_read(sql):
            check_unjoined_read(binding.execution)
        return
    check_beside_barrier(binding, "a write on another connection")
    check_unjoined(binding, "a write")
    if binding.unbound:
        raise Error(
            "refused: this code writes, but is neither in a global transaction nor deliberately outside; pass the"
            " transaction on with treaty.bind(), or use treaty.outside() (for a whole process, TREATY_OUTSIDE=yes)"
        )
