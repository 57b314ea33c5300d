"""Virtual environments of Python for tests, under build/."""

import fcntl
import os
import shutil
import subprocess
import sys


def python_env(out: str, pins: str, python: str = sys.executable, *options: str) -> str:
    """The folder of its programs. Made once, for whoever asks at the same time,
    and again when the file of pinned versions has changed. The options are those
    of Python's venv."""
    done = os.path.join(out, os.path.basename(pins))
    os.makedirs(out, exist_ok=True)
    with open(os.path.join(out, "lock"), "w") as lock, open(pins) as f:
        fcntl.flock(lock, fcntl.LOCK_EX)
        wanted = f.read()
        if os.path.exists(done):
            with open(done) as was:
                if was.read() == wanted:
                    return os.path.join(out, "env/bin")
            os.remove(done)
        for command in (
            [python, "-m", "venv", "--clear", *options, "env"],
            ["env/bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", pins],
        ):
            tried = subprocess.run(command, cwd=out, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            if tried.returncode:
                sys.exit(
                    f"{tried.stdout}cannot install what {pins} names into"
                    f" {out}; python3-venv and a package index are needed"
                )
        shutil.copy(pins, done)
    return os.path.join(out, "env/bin")
