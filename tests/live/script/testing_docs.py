#!/usr/bin/env python3
"""The commands of docs/guides/testing.md run, and their assertions hold.

usage: testing_docs.py SOURCE_DIR TREATYD TREATY
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile

source, *programs = sys.argv[1:]
with open(os.path.join(source, "docs/guides/testing.md"), encoding="utf-8") as f:
    script = "".join(re.findall(r"^```sh\n(.*?)^```", f.read(), re.S | re.M))
if len(re.findall(r"^test ", script, re.M)) < 10:
    sys.exit("the page's assertions were not found")

path = [os.path.dirname(os.path.abspath(p)) for p in programs]
with tempfile.TemporaryDirectory() as folder:
    env = dict(os.environ, TMPDIR=folder, XDG_STATE_HOME=folder, PATH=os.pathsep.join([*path, os.environ["PATH"]]))
    shell = subprocess.Popen(
        ["treaty", "dev", "--", "bash", "-exo", "pipefail", "-c", script], cwd=source, env=env, start_new_session=True
    )
    try:
        status = shell.wait(timeout=300)
    finally:
        # A failed assertion leaves the wallet running.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
sys.exit(status)
