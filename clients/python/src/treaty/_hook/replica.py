"""Lets statements outside global transactions run on a read-only MySQL server, which has no proxy."""

from collections.abc import Callable

from .._context import current_binding
from .statements import set_xid_sql

_UNKNOWN_VARIABLE, _SEVERAL_ROWS, _NOT_SUPPORTED = 1193, 1242, 1235
# Fails with _SEVERAL_ROWS unless the server is read-only. A promotion leaves connections open.
_REQUIRE_READ_ONLY = (
    "SET @treaty_replica = IF(@@global.innodb_read_only OR CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF'),"
    " 1, (SELECT 1 UNION ALL SELECT 2))"
)


class Announcer:
    """Sends what must precede each statement on one connection."""

    def __init__(self) -> None:
        self._no_proxy: type[Exception] | None = None  # the driver's class, once MySQL itself has answered the SET

    def announce(self, send: Callable[[str], object]) -> None:
        if not self._no_proxy:
            try:
                send(set_xid_sql())
                return
            except Exception as error:
                if error.args[:1] != (_UNKNOWN_VARIABLE,):
                    raise
                self._no_proxy = type(error)
        try:
            send(_REQUIRE_READ_ONLY)
        except Exception as error:
            if error.args[:1] != (_SEVERAL_ROWS,):
                raise
            raise self._no_proxy(
                _UNKNOWN_VARIABLE,
                "this MySQL server is writable, and has no proxy; connect through treaty-proxy,"
                " or set read_only if it is a replica",
            ) from None
        if xid := current_binding().xid:
            raise self._no_proxy(
                _NOT_SUPPORTED,
                f"refused: a statement of {xid} must wait for undecided rows, which a read-only server cannot do;"
                " read on the primary",
            )
