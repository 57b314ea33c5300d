#!/usr/bin/env python3
"""Runs real applications beside capture.

usage: run.py BUILD_DIR history|outsiders|queues

history    applies all of Wagtail's migrations, each in a drain, while 16 workers commit and roll back
outsiders  runs a saga, a consumer, an admin, a job queue and a copy beside checkouts that are often declined
queues     runs the recipes of docs/guides/messages.md with Procrastinate and pg-boss
"""

import os
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parent))
from python_env import python_env  # noqa: E402

if len(sys.argv) != 3 or sys.argv[2] not in ("history", "outsiders", "queues"):
    sys.exit(__doc__)
python = python_env(str(ROOT / "build/applications/python"), str(HERE / "requirements.txt")) + "/python"
os.execve(
    python,
    [python, str(HERE / f"{sys.argv[2]}.py"), sys.argv[1]],
    os.environ
    | {
        "PYTHONPATH": f"{ROOT}/clients/python/src:{ROOT}/tests/clients",
        "PYTHONPYCACHEPREFIX": f"{ROOT}/build/applications/cache",
    },
)
