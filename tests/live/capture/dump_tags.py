#!/usr/bin/env python3
"""Reads find the changes that an earlier build has stored with tags, and an agent finishes them.

usage: dump_tags.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME … | --record]

A build that hashed a tag in another way, under the same layout, would let such a read pass. --record writes the fixture.
"""

import sys

from capture_world import CaptureWorld, check_equal, main
from dump_0_9_0 import FIXTURE, check_database, check_reads_by_tag, record, restored, upgrade

TAGGED = FIXTURE.with_name("capture_tags.sql.xz")


def test_stored_tags_still_find_their_changes(w: CaptureWorld) -> None:
    db = restored(w, TAGGED, version="6")
    upgrade(db)
    tagged = (
        "SELECT count(*) FROM treaty_at.change WHERE rel = 'account'::regclass AND tag1 IS NOT NULL AND layout <> 0"
    )
    check_equal("the changes of accounts that have tags", db.root.sql(tagged), "2")
    check_reads_by_tag(db)
    check_database(db)


if "--record" in sys.argv:
    record(CaptureWorld(*sys.argv[1:5]), TAGGED)
else:
    main(globals())
