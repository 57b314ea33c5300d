"""With the compat level 0.6, the hooks refuse a write from code that has no context."""

import re

from .._context import current_binding
from .._coordinator import Compat, process_compat
from .._direct.sql import classify
from .._errors import Error

_MYSQL_COMMENTS = re.compile(r"(?:\s|#[^\n]*+)*+")


def lacks_context() -> bool:
    return current_binding().unbound and process_compat() >= Compat.V0_6


def refuse_unbound_write(sql: str | None) -> None:
    """Goes by keywords, so a read costs no round trip. A strict role or proxy also stops a write inside a function."""
    if not sql or not lacks_context():
        return
    sql = _MYSQL_COMMENTS.sub("", sql, count=1)
    # Whether a backslash escapes depends on the server, and a string must not pass for a write.
    if classify(sql).states_write and classify(sql, True).states_write:
        raise Error(
            "refused: this code writes, but is neither in a global transaction nor deliberately outside; pass the"
            " transaction on with treaty.bind(), or use treaty.outside() (for a whole process, TREATY_OUTSIDE=yes)"
        )
