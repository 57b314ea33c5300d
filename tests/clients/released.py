#!/usr/bin/env python3
"""Runs the last release's own cases for a package, taken from git history, against this build's servers.

usage: released.py BUILD_DIR LANGUAGE

The cases run twice: with the release's own package, and with today's.
The short form runs a language's first service, and leaves out the slowest cases and some ways.
Of the release's own packages, it runs only Go's.
WHOLE=1 runs every case. SHARE=N runs one share of the short form.
"""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path.append(str(ROOT / "tests"))
from releases import LAST_COMMIT, LAST_VERSION, unpack  # noqa: E402
from runner.series import SHARES  # noqa: E402

# The release's tests choose their own setup and libraries.
DROPPED_VARIABLES = ("CAPTURE_NATIVE", "LONG", "ROUNDS", "WAYS", "NEWEST", "OLDEST", "OFFSET", "SHARE")
# Words for run.py. Today's tests have these cases too.
SLOW = [
    "-extras",
    "-saga_code_survives",
    "-any_",
    "-ledger",
    "-shop_counts",
    "-hung",
    "-hangs",
    "-outlasts",
    "-counts_only",
    "-in_a_pool",
    "-stays_open",
    "-never_overlaps",
    "-evictions",
    "-faulty_relay",
    "-with_an_at_branch",
    "-round_trips",
    "-queues_for_a_held_row",
    "-nobody_presents",
    "-holder_hides",
    "-fallback_swallows",
    "-attempts_are_used_up",
    "-gateways_page",
    "-follows_the_blocks",
    "-keys_are_bounded",
    "-marked_unless",
    "-receipt_survives",
    "-[mysql]",
    "-[sqlite]",
]
# The cases about what the changelog says is gone. Any other failing case is a broken promise.
ABOUT_DELETED = ["-setup_with_a_low_or_unknown_treaty_compat_stops_the_service"]
FIRST_SERVICE = {"python": "asgi", "go": "service", "typescript": "service", "java": "service"}


def export(tree: Path) -> Path:
    """Puts the release's packages and tests into the tree. Its folder build/ stays, with the installed drivers."""
    paths = "LICENSE", "clients", "docs", "samples", "scripts", "tests"
    tree.mkdir(parents=True, exist_ok=True)
    for path in paths:
        shutil.rmtree(tree / path, ignore_errors=True)
    unpack(tree, *paths)
    return tree


def upgrade_packages(tree: Path) -> Path:
    """Gives an exported tree today's packages."""
    shutil.rmtree(tree / "clients")
    shutil.copytree(ROOT / "clients", tree / "clients", ignore=shutil.ignore_patterns("node_modules", "dist", "target"))
    return tree


def build_service(tree: Path, language: str) -> Path:
    """The language's first test service."""
    out = tree / "build/clients" / language
    out.mkdir(parents=True, exist_ok=True)
    subprocess.run([tree / "tests/clients" / language / "build", out], check=True)
    return out / ("service-asgi" if language == "python" else "service")


def words_of_share(tree: Path, share: str) -> list[str]:
    if share == "all":
        return []
    lister = "import run; print(*(case.__name__ for case in run.cases.CASES))"
    cases = subprocess.check_output([sys.executable, "-Bc", lister], cwd=tree / "tests/clients", text=True).split()
    return cases[int(share) % SHARES :: SHARES]


def main(build: str, language: str) -> int:
    tree = export(ROOT / f"build/released/{LAST_COMMIT}-{language}")
    env = {name: value for name, value in os.environ.items() if name not in DROPPED_VARIABLES}
    whole = env.get("WHOLE")
    share = words_of_share(tree, os.environ.get("SHARE") or "all")
    words = [language] if whole else [f"{language}/{FIRST_SERVICE[language]}", *SLOW, *share]

    def run(title: str, ways: str) -> int:
        print(f"--- the tests of {LAST_VERSION}, with {title}", flush=True)
        began = time.monotonic()
        status = subprocess.run(
            [sys.executable, tree / "tests/clients/run.py", os.path.abspath(build), *words, *ABOUT_DELETED],
            env=env if whole else env | {"WAYS": ways},
            check=False,
        ).returncode
        print(f"--- {'FAILED' if status else 'passed'} with {title}, in {time.monotonic() - began:.0f} s", flush=True)
        return status

    # On a direct connection, the package itself calls capture's functions, which are this build's.
    # The packages send the same requests and statements, and Go runs them fastest.
    status = run("its own package", "proxy,direct") if whole or language == "go" else 0
    upgrade_packages(tree)
    return run("today's package", "proxy") or status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 3 else __doc__)
