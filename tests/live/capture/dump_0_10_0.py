#!/usr/bin/env python3
"""Reads find the changes that 0.10.0 has stored with tags, and an agent finishes them.

usage: dump_0_10_0.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME … | --record]

A build that hashed a tag in another way, under the same layout, would let such a read pass.
--record writes the fixture; give it the programs of 0.10.0.
With CAPTURE_NATIVE=yes the fixture is one that 0.10.0's extension has written.
"""

import sys
from pathlib import Path

from capture_world import NATIVE, CaptureWorld, check, check_equal, main
from dump_0_9_0 import check_database, check_reads_by_tag, record, restored, upgrade

FAKES = Path(__file__).parents[2] / "fakes"
FIXTURE = FAKES / f"capture_0_10_0{'_native' * NATIVE}.sql.xz"
TAGGED = "SELECT count(*) FROM treaty_at.change WHERE rel = 'account'::regclass AND tag1 IS NOT NULL AND layout <> 0"


def check_after_an_install(w: CaptureWorld, fixture: Path) -> None:
    db = restored(w, fixture, version="6")
    said = upgrade(db)
    check("the install says what it did", "upgraded from version 6" in said, said)
    check_equal("the changes of accounts that have tags", db.root.sql(TAGGED), "2")
    check_reads_by_tag(db)
    check_database(db)


def test_an_agent_finishes_the_branches_without_an_install(w: CaptureWorld) -> None:
    check_database(restored(w, FIXTURE, version="6"))


def test_stored_tags_still_find_their_changes(w: CaptureWorld) -> None:
    check_after_an_install(w, FIXTURE)


def test_so_do_those_of_the_first_build_with_tags(w: CaptureWorld) -> None:
    check_after_an_install(w, FAKES / "capture_tags.sql.xz")


if "--record" in sys.argv:
    record(CaptureWorld(*sys.argv[1:5]), FIXTURE)
else:
    main(globals())
