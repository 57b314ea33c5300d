"""Databases with the extension, and local transactions on them without a coordinator.

NATIVE_LIBRARY names another build of the library than CMake's, such as one with sanitizers.
"""

import os
import sys
from typing import Any

from capture_world import Answer, CaptureWorld, Database, Session, check_equal
from variant import native_library
from reads_world import agents_round, xids

LIBRARY = os.environ.get("NATIVE_LIBRARY") or native_library(sys.argv[3])


def database(w: CaptureWorld, schema: str, is_native: bool = True) -> Database:
    """A database that an agent has accepted, and whose sessions count their functions' calls."""
    options = ("--native-library", LIBRARY) if is_native else ("--no-native",)
    db: Database = w.database(schema, *options, serve=False)
    for setting in "track_functions = pl", "synchronous_commit = off", "jit = off":
        db.root.sql(f"ALTER DATABASE {db.name} SET {setting}; SET {setting}")
    db.root.sql("SELECT treaty_at.publish('test', '1.1.1.1.1.0', 'test', '')")
    agents_round(db)
    return db


def join(
    session: Session, setup: str = "SELECT", level: str = "read committed", is_hooked: bool = True, xid: str = ""
) -> str:
    """Begins a local transaction as a package does. Returns its xid, which by default is a new one."""
    xid = xid or next(xids)
    promises = "SET LOCAL treaty.inherits = on; SET LOCAL treaty.probes = on; SET LOCAL treaty.keeps = on"
    session.sql(f"BEGIN ISOLATION LEVEL {level}; {promises}; {setup}")
    session.sql(f"SELECT treaty_at.join('{xid}', seal => true)")
    hooked = session.sql("SELECT current_setting('treaty.hooked', true)")
    check_equal("whether the hook is active", hooked == xid, is_hooked)
    return xid


def is_conflict(answer: Answer) -> bool:
    error: Any = answer.error
    return answer.state in ("40001", "55P03") and error.get("D", "").startswith("Holder: ")


def calls(session: Session, pattern: str) -> int:
    """How often the session has called these PL/pgSQL functions since it last reported its statistics."""
    counts = f"pg_stat_xact_user_functions WHERE schemaname = 'treaty_at' AND funcname ~ '^({pattern})$'"
    return int(session.sql(f"SELECT coalesce(sum(calls), 0) FROM {counts}"))
