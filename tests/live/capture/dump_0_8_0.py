#!/usr/bin/env python3
"""A database that 0.8.0 left keeps its undecided and former rows beside its floor, and its service roles.

usage: dump_0_8_0.py SOURCE TREATYD TREATY TREATY_PROXY [WORD… | --record]

--record writes the fixture; give it the programs of 0.8.0, and LEVEL=0.8.
"""

import sys
from pathlib import Path

from capture_world import CaptureWorld, check, check_equal, main
from dump_0_7_0 import SCHEMA, check_rows, fill, record, restore
from reads_world import agents_round

FIXTURE = Path(__file__).parents[2] / "fakes" / "capture_0_8_0.sql.xz"
SERVICE_ROLES = "SELECT treaty_at.settings() -> 'service_roles'"


def record_with_floor_and_role(w):
    w.root.sql("CREATE ROLE shop LOGIN")
    db = w.database(SCHEMA, compat="0.8", reads_wait=True)
    db.root.sql(f"ALTER ROLE shop IN DATABASE {db.name} SET treaty.reads = undecided")
    db.install("--service-role", "shop", compat="0.8")
    fill(w, db)
    agents_round(db)
    record(w, db, FIXTURE)


def restored(w):
    """A dump has neither roles nor their settings, so this makes them as the install did."""
    w.root.attempt("CREATE ROLE shop LOGIN")
    db = restore(w, FIXTURE)
    for setting in "strict = on", "reads = wait":
        db.root.sql(f"ALTER ROLE shop IN DATABASE {db.name} SET treaty.{setting}")
    check_equal("the fixture has a floor", db.root.sql("SELECT count(holding) > 0 FROM treaty_at.floor"), "t")
    return db


def test_the_rows_are_resolved_without_an_install(w):
    check_rows(w, restored(w))


def test_an_install_keeps_the_rows_and_the_service_role(w):
    db = restored(w)
    roles = db.root.sql(SERVICE_ROLES)
    said = db.install("--wait", "1s", reads_wait=False)
    check("the install says what it did", "upgraded from version 4" in said, said)
    check_equal("the service roles", db.root.sql(SERVICE_ROLES), roles)
    check_rows(w, db)

    w.tc.good("at", "uninstall", db.admin_dsn)
    own = f"SELECT setconfig FROM pg_db_role_setting, pg_database d WHERE d.oid = setdatabase AND datname = '{db.name}'"
    check_equal("the role's settings from before 0.8.0", db.root.sql(own), "{treaty.reads=undecided}")


if "--record" in sys.argv:
    record_with_floor_and_role(CaptureWorld(*sys.argv[1:5]))
else:
    main(globals())
