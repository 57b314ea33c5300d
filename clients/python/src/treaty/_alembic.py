"""Applies TREATY_OUTSIDE=yes to Alembic's engine, which env.py makes without the hook.

Alembic imports this module by itself, as a plugin. So it must do nothing without that variable.
"""

import os
import sys
from contextlib import suppress
from typing import Any

import sqlalchemy

from ._context import current_xid


def _go_outside(connection: "sqlalchemy.Connection") -> None:
    from . import _raw, _session  # they need SQLAlchemy 2, unlike Alembic

    dialect = connection.dialect
    # The module alembic.context has a `config` only while env.py runs.
    if (
        not hasattr(sys.modules.get("alembic.context"), "config")
        or dialect in _session.hooked
        or dialect.name not in ("postgresql", "mysql", "mariadb")
        or current_xid()
    ):
        return
    dbapi: Any = connection.connection.dbapi_connection
    # A real server rejects this, and needs none. After any other error, a strict proxy refuses the writes.
    with suppress(dialect.loaded_dbapi.Error):
        _raw.run_unprepared(dialect, dbapi, "SET treaty_xid = ''")
    dbapi.rollback()


def setup(plugin: object) -> None:
    if os.environ.get("TREATY_OUTSIDE") == "yes" and not sqlalchemy.__version__.startswith("1."):
        sqlalchemy.event.listen(sqlalchemy.Engine, "engine_connect", _go_outside)
