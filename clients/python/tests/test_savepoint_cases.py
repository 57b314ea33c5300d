"""Runs clients/savepoint_cases.txt against a direct session's list of savepoints."""

from pathlib import Path

import pytest

from treaty._direct.failures import Savepoints
from treaty._direct.sql import classify

LINES = (Path(__file__).parents[2] / "savepoint_cases.txt").read_text(encoding="utf-8").splitlines()


@pytest.mark.parametrize("line", [line for line in LINES if line[:1].isalpha()])
def test_savepoints_agree_with_the_shared_case(line: str) -> None:
    expected, *statements = line.split(" | ")
    savepoints, sent = Savepoints(), []
    for sql in (sql for sql in statements if not sql.startswith("+")):
        kind = classify(sql).kind
        if own := savepoints.prepare(kind, sql):
            sent.append("+" + own)
        sent.append(sql)
        savepoints.note(kind, sql)
    assert (savepoints.rewind_sql() or "nothing", sent) == (expected, statements)
