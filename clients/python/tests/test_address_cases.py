"""Runs address_cases.txt, and the test mode of a whole suite. A level lasts, so each case has its own process."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import treaty

LINES = (Path(__file__).parents[2] / "address_cases.txt").read_text().splitlines()
CLIENT = """
import sys, urllib.parse, treaty
from treaty._coordinator import Coordinator, process_compat, warn_if_level_is_unset
client = Coordinator({k: v for k, v in zip(("coordinator_url", "servers", "compat"), sys.argv[1:]) if v != "-"})
level = process_compat()  # before the client's first use
warn_if_level_is_unset()
print(urllib.parse.urlsplit(client._servers[0]).hostname, client.compat, level)
"""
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
    done = subprocess.run([sys.executable, *arguments], env=env, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


@pytest.mark.parametrize("line", [line for line in LINES if not line.startswith("#")])
def test_the_settings_select_an_address_and_a_level(line: str) -> None:
    cells = line.split()
    names = "TREATY_COORDINATOR_URL", "TREATY_SERVER", "TREATY_COMPAT"
    variables = {name: value for name, value in zip(names, cells[:3], strict=True) if value != "-"}
    done = run_python(variables, "-c", CLIENT, *cells[3:6])
    warnings = ["differ"] * done.stderr.count(" differ, ") + ["unset"] * done.stderr.count("set TREATY_COORDINATOR_URL")
    assert [*done.stdout.split(), ",".join(warnings) or "-"] == cells[6:]


def test_one_line_gives_a_suite_the_test_mode_and_the_level(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["treaty.testing.suite"]\n')
    (tmp_path / "test_shop.py").write_text(SUITE)
    assert "3 passed" in run_python({}, "-m", "pytest", "-W", "error", cwd=tmp_path).stdout
