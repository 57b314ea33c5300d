"""Keeps Alembic's autogenerate from dropping Treaty's tables.

Alembic loads this plugin while it is itself being imported, and by default runs only the
comparators of plugins whose names start with `alembic.autogenerate.`.
"""

from typing import Any

from alembic.util import DispatchPriority, PriorityDispatchResult

# An application may have a table of the same name, so a column confirms it.
_TABLES = {
    "undo_log": "rollback_info",
    "undo_log_home": "coordinator",
    "undo_log_identity": "predecessor",
    "undo_log_tables": "names",
    "treaty_undo_log": "rollback_info",
    "treaty_undo_log_home": "coordinator",
    "barrier": "barrier_id",
    "barrier_result": "gid",
    "treaty_calls": "xid",
    "treaty_xa": "gtrid",
}


def _keep_tables(context: object, upgrade: Any) -> PriorityDispatchResult:
    from alembic.operations.ops import DropTableOp

    kept = {
        (op.schema, op.table_name)
        for op in upgrade.ops
        if isinstance(op, DropTableOp)
        and (op.schema == "treaty_at" or _TABLES.get(op.table_name, "") in op.to_table().columns)
    }
    # That also removes the operations that drop their indexes.
    upgrade.ops = [
        op for op in upgrade.ops if (getattr(op, "schema", None), getattr(op, "table_name", None)) not in kept
    ]
    return PriorityDispatchResult.CONTINUE


def setup(plugin: Any) -> None:
    plugin.add_autogenerate_comparator(_keep_tables, "autogenerate", priority=DispatchPriority.LAST)
