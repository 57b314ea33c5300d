#!/usr/bin/env python3
"""A database that 0.8.0 left keeps its undecided and former rows beside its floor, and its service roles.

usage: dump_0_8_0.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The fixture is as in dump_0_7_0.py, after an install with --service-role shop and an agent's round.
Before that, the role had treaty.reads = undecided.
"""

from pathlib import Path

from capture_world import check, check_equal, main
from dump_0_7_0 import check_rows, restore, upgrade

FIXTURE = Path(__file__).parents[2] / "fakes" / "capture_0_8_0.sql.xz"
SERVICE_ROLES = "SELECT treaty_at.settings() -> 'service_roles'"


def restored(w):
    """A dump has neither roles nor their settings, so this makes them as the install did."""
    w.root.attempt("CREATE ROLE shop LOGIN")
    db = restore(w, FIXTURE)
    for setting in "strict = on", "reads = wait":
        db.root.sql(f"ALTER ROLE shop IN DATABASE {db.name} SET treaty.{setting}")
    check_equal("the fixture has a floor", db.root.sql("SELECT count(holding) > 0 FROM treaty_at.floor"), "t")
    return db


def test_the_rows_are_resolved_without_an_install(w):
    check_rows(restored(w))


def test_an_install_keeps_the_rows_and_the_service_role(w):
    db = restored(w)
    roles = db.root.sql(SERVICE_ROLES)
    said = upgrade(db)
    check("the install says what it did", "upgraded from version 4" in said, said)
    check_equal("the service roles", db.root.sql(SERVICE_ROLES), roles)
    check_rows(db)

    w.tc.good("at", "uninstall", db.admin_dsn)
    own = f"SELECT setconfig FROM pg_db_role_setting, pg_database d WHERE d.oid = setdatabase AND datname = '{db.name}'"
    check_equal("the role's settings from before 0.8.0", db.root.sql(own), "{treaty.reads=undecided}")


main(globals())
