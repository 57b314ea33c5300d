"""Runs clients/sql_cases.txt against the classifier."""

import json
from pathlib import Path

import pytest

from treaty._direct.sql import Kind, classify


def read_cases() -> list[str]:
    lines = (Path(__file__).parents[2] / "sql_cases.txt").read_text(encoding="utf-8").splitlines()
    cases = [line for line in lines if line and not line.startswith("#")]
    assert cases
    return cases


@pytest.mark.parametrize("line", read_cases())
def test_classify_agrees_with_the_shared_case(line: str) -> None:
    expected, _, quoted = line.partition(" | ")
    text = classify(json.loads(quoted), "backslashes" in expected)
    if line.startswith("scans:"):
        assert f"scans: {text.scans.name.lower()}" == expected
        return
    words = {
        name if value is True else f"{name}={value.name.lower()}"
        for name, value in text._asdict().items()
        if value and name not in ("kind", "scans") and text.kind is not Kind.ESCAPE
    }
    # Python learns of a chained transaction from the driver.
    assert {text.kind.name.lower(), *words} == set(expected.split()) - {"backslashes", "chains"}
