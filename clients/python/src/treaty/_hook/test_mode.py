"""In the test mode, fails a block that leaves its own local transaction open."""

from collections.abc import Callable

from .._context import ScopeKind, current_binding
from .statements import STILL_OPEN, ends_transaction, may_write


def watch_own_write(sql: object, began_in: str | None, transaction: object, is_open: Callable[[], bool]) -> None:
    """`began_in` is the xid under which the statement's local transaction began. A fixture's has none."""
    binding = current_binding()
    if binding.kind is not ScopeKind.BLOCK or binding.xid != began_in:
        return
    if may_write(sql) and not ends_transaction(sql):
        binding.watch(transaction, is_open, STILL_OPEN)
