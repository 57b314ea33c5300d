#!/usr/bin/env python3
"""The releases that tests take from the clone's history. As a program, it prints the last one's commit."""

import functools
import subprocess
import sys
from pathlib import Path

# Oldest first. Every test of compatibility guards the last one.
RELEASES = {
    "0.5.0": "911d5b97",
    "0.6.0": "8f06ba67",
    "0.7.0": "6984afe7",
    "0.8.0": "d8633cef",
    "0.9.0": "a720dfe4",
    "0.10.0": "f4d21d1e0",
}
LAST_VERSION, LAST_COMMIT = next(reversed(RELEASES.items()))


def git(*arguments: Path | str) -> bytes:
    done = subprocess.run(
        ["git", *arguments], cwd=Path(__file__).resolve().parents[1], stdout=subprocess.PIPE, check=False
    )
    if done.returncode:
        sys.exit("cannot read a release; this test needs the clone's history (git fetch --unshallow)")
    return done.stdout


def unpack(folder: Path | str, *paths: Path | str) -> None:
    """Writes the last release's files at these paths below the folder."""
    subprocess.run(["tar", "-x", "-C", folder], input=git("archive", LAST_COMMIT, *paths), check=True)


@functools.cache
def capture_script(version: str) -> str:
    """The SQL that a release's `treaty at install` runs first."""
    folder = RELEASES[version] + ":capture/"
    names = git("ls-tree", "-r", "--name-only", folder).decode().split()
    if "order.txt" in names:
        names = git("show", folder + "order.txt").decode().splitlines()
    return "".join(git("show", folder + name).decode() + "\n" for name in names if name.endswith(".sql"))


if __name__ == "__main__":
    print(LAST_COMMIT)
