#!/usr/bin/env python3
"""Runs the last release's own package tests, taken from git history, against this build's servers.

usage: released.py BUILD_DIR LANGUAGE

They run twice: with today's package, and with the release's own.
The short form leaves out the slowest cases, and runs the release's package in only one service. WHOLE=1 runs them all.
"""
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RELEASE = "16aaf0e8"  # 0.4.0
# Words for run.py. Today's tests have these cases too.
SLOW = ["-saga_code_survives", "-any_", "-ledger", "-shop_counts"]
FIRST_SERVICE = {"python": "asgi", "go": "service", "typescript": "service"}
# Text that is appended to the release's files before they meet today's package. It may complete a
# test's own scaffolding, but must change no assertion: a failing one is a broken promise.
ADDITIONS = {
    # The mock lacks this method of its interface, which CreateTable now calls.
    "go/barrier_test.go": 'func (*statementLog) QueryString(context.Context, int, string, ...any) (string, error) { return "", nil }',
}


def export(tree: Path, *paths: str) -> None:
    """Replaces those paths in the tree. Its folder build/ stays, with the installed drivers."""
    for path in paths:
        shutil.rmtree(tree / path, ignore_errors=True)
    archive = subprocess.run(["git", "archive", RELEASE, *paths], cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"cannot read the commit {RELEASE}; this test needs the clone's history (git fetch --unshallow)")
    subprocess.run(["tar", "-x", "-C", tree], input=archive.stdout, check=True)


def main(build: str, language: str) -> int:
    tree = ROOT / f"build/released/{RELEASE}-{language}"
    tree.mkdir(parents=True, exist_ok=True)
    export(tree, "LICENSE", "clients", "docs", "samples", "scripts", "tests")
    env = {name: value for name, value in os.environ.items() if name not in ("LONG", "ROUNDS")}

    def run(title: str, *short: str) -> int:
        print(f"--- the tests of {RELEASE}, with {title}", flush=True)
        began = time.monotonic()
        status = subprocess.run([sys.executable, tree / "tests/clients/run.py", os.path.abspath(build),
                                 *([language] if env.get("WHOLE") else short)], env=env, check=False).returncode
        print(f"--- {'FAILED' if status else 'passed'} with {title}, in {time.monotonic() - began:.0f} s", flush=True)
        return status

    status = run("its own package", f"{language}/{FIRST_SERVICE[language]}", *SLOW, "-extras")
    shutil.rmtree(tree / "clients")
    shutil.copytree(ROOT / "clients", tree / "clients", ignore=shutil.ignore_patterns("node_modules", "dist"))
    for path, text in ADDITIONS.items():
        with open(tree / "tests/clients" / path, "a", encoding="utf-8") as file:
            file.write(f"\n{text}\n")
    if language != "python" or env.get("WHOLE"):
        return run("today's package", language, *SLOW) or status
    # The cases leave retries behind, which would reach the servers that Python's extras start on the same port.
    return run("today's package", language, *SLOW, "-extras") | run("today's package", language, "extras") | status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
