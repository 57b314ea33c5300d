#!/usr/bin/env python3
"""Takes orders for an hour on PostgreSQL and MySQL, beside dumps, purges and migrations.

usage: [MINUTES=60] [RATE=5] [SEED=1] run.py BUILD_DIR

RATE is in orders a second. Of BUILD_DIR it needs only treatyd, treaty and treaty-proxy in bin/.
"""

import os
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parent))
from python_env import python_env  # noqa: E402

if len(sys.argv) != 2:
    sys.exit(__doc__)
python = python_env(f"{ROOT}/build/clients/python", f"{ROOT}/tests/clients/python/requirements.txt") + "/python"
programs = [os.path.abspath(f"{sys.argv[1]}/bin/{name}") for name in ("treatyd", "treaty", "treaty-proxy")]
folders = ("clients/python/src", "tests/live/script", "tests/live/capture")
os.execve(
    python,
    [python, "-Bu", str(HERE / "soak.py"), str(ROOT), *programs],
    os.environ | {"PYTHONPATH": ":".join(f"{ROOT}/{folder}" for folder in folders), "SERVERS_MARIADB": "mysql"},
)
