"""The variables by which a run varies the tests.

CAPTURE_NATIVE=yes installs capture with the extension of the build.
OFFSET moves a sample, so that CI tries another one in later series.
"""

import atexit
import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

OFFSET = int(os.environ.get("OFFSET") or 0)
NATIVE = os.environ.get("CAPTURE_NATIVE") == "yes"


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
