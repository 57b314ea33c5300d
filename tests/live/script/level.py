"""The setup that the tests run on: the newest TREATY_COMPAT, with reads that wait.

LEVEL=0.6 selects another value, and LEVEL=unset none. READS=undecided turns waiting reads off.
CAPTURE_NATIVE=yes installs capture with the extension of the build.
A case that is about one level, or about reads that do not wait, names that itself.
tests/live/support/level.c does the same for the tests in C.
"""

import atexit
import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

NEWEST = "0.9"
ADVISED = "0.9"  # what hints name: the newest level that has behaviours of its own
LEVEL = os.environ.get("LEVEL") or NEWEST
READS = os.environ.get("READS") or "wait"
if LEVEL not in ("unset", "0.5", "0.6", "0.7", "0.8", NEWEST) or READS not in ("wait", "undecided"):
    raise SystemExit(f"LEVEL must be unset or from 0.5 to {NEWEST}, and READS must be wait or undecided")
os.environ.pop("TREATY_COORDINATOR_URL", None)  # the developer's own would select a level, and a coordinator
OFFSET = int(os.environ.get("OFFSET") or 0)  # moves a sample, so that CI tries another one in later series
READS_WAIT = READS == "wait"
INSTALL_OPTIONS = ("--wait-reads",) if READS_WAIT else ()
NATIVE = os.environ.get("CAPTURE_NATIVE") == "yes"
LEVEL_ENV = {} if LEVEL == "unset" else {"TREATY_COMPAT": LEVEL}


def has_level(since: str, level: str = LEVEL) -> bool:
    """Whether the level has the behaviours that begin with `since`."""
    return int(level.replace("unset", "0.5")[2:]) >= int(since[2:])


def at_least(since: str) -> str:
    """The level for a case about a behaviour that begins with `since`."""
    return LEVEL if has_level(since) else since


def environ_at(level: str = LEVEL) -> dict[str, str]:
    """This process's environment, with that level in place of its own."""
    inherited = {name: value for name, value in os.environ.items() if name != "TREATY_COMPAT"}
    return inherited if level == "unset" else inherited | {"TREATY_COMPAT": level}


@functools.cache
def native_library(treaty: str | Path) -> str:
    """A copy that the server can read of the extension that was built with this program."""
    folder = tempfile.mkdtemp(prefix="native-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    servers = Path(__file__).resolve().parents[3] / "scripts/servers"
    return subprocess.check_output([servers, "library", folder, Path(treaty).resolve().parents[1]], text=True).strip()


def native_options(treaty: str | Path) -> tuple[str, ...]:
    """What CAPTURE_NATIVE adds to this program's `at install`."""
    return ("--native-library", native_library(treaty)) if NATIVE else ()
