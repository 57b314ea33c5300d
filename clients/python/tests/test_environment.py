"""The settings of a whole process, so each case has its own."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import treaty

SUITE = """
import pytest, treaty

with treaty.transaction("at import"):
    pass

def test_a_missing_xid_is_refused_without_a_fixture():
    with pytest.raises(ValueError), treaty.bind(None):
        pass

def test_a_recorder_has_only_its_own_blocks(treaty_test):
    with treaty.transaction("pay"):
        pass
    assert [block.name for block in treaty_test.blocks] == ["pay"]

def test_the_mode_outlasts_that_fixture():
    with treaty.transaction("later"):
        assert treaty.current_xid().startswith("test-mode:")
"""


def run_python(variables: dict[str, str], *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
    env = {name: value for name, value in os.environ.items() if not name.startswith("TREATY_")}
    env |= variables | {"PYTHONPATH": str(Path(treaty.__file__).parents[1])}
    return subprocess.run([sys.executable, *arguments], env=env, cwd=cwd, capture_output=True, text=True, check=False)


def test_an_unknown_option_is_refused() -> None:
    with pytest.raises(TypeError, match="unknown setting: address"):
        treaty.Client(address="http://127.0.0.1:1")  # type: ignore[call-arg]


def test_one_line_gives_a_suite_the_test_mode(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["treaty.testing.suite"]\n')
    (tmp_path / "test_shop.py").write_text(SUITE)
    assert "3 passed" in run_python({}, "-m", "pytest", "-W", "error", cwd=tmp_path).stdout
