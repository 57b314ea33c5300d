"""Virtual environments of Python for tests, under build/."""

import fcntl
import os
import subprocess
import sys
import sysconfig
from pathlib import Path


def python_env(out: str, pins: str) -> str:
    """The folder of its programs. Made once, for whoever asks at the same time,
    and again when the file of pinned versions or the interpreter has changed."""
    done = Path(out, "installed")
    wanted = f"# Python {sys.version}\n{Path(pins).read_text()}"
    os.makedirs(out, exist_ok=True)
    with open(os.path.join(out, "lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists() or done.read_text() != wanted:
            done.unlink(missing_ok=True)
            for command in (
                [sys.executable, "-m", "venv", "--clear", "env"],
                ["env/bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", pins],
            ):
                tried = subprocess.run(command, cwd=out, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
                if tried.returncode:
                    sys.exit(
                        f"{tried.stdout}cannot install what {pins} names into"
                        f" {out}; Python 3.15 and a package index are needed"
                    )
            done.write_text(wanted)
    return os.path.join(out, "env/bin")


def site_packages(out: str, pins: str) -> str:
    """As python_env(), but the folder of its libraries."""
    return sysconfig.get_path("purelib", "venv", {"base": os.path.dirname(python_env(out, pins))})
