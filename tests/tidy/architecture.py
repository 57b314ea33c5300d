#!/usr/bin/env python3
"""docs/internals/architecture.md and the parts' READMEs lead to what is there.

usage: architecture.py SOURCE_DIR

Each function or table that it names in a row with a file is defined in that
file, and each folder that it names exists.
"""

import os
import re
import sys


def read(root: str, path: str) -> str:
    with open(os.path.join(root, path), encoding="utf-8") as f:
        return f.read()


def defines(path: str, code: str, name: str) -> bool:
    """Whether `name()` or `name[]` has a body there."""
    if path.endswith(".py"):
        return re.search(rf"\bdef {name[:-2]}[(\[]", code) is not None
    if path.endswith(".sql"):
        return f"REPLACE FUNCTION treaty_at.{name[:-1]}" in code
    if name.endswith("[]"):
        return re.search(rf"\b{name[:-2]}\[.*?\] = {{", code) is not None
    return re.search(rf"^\w[^;{{}}]*\b{name[:-2]}\([^;{{}}]*\)\n{{", code, re.M) is not None


def folders_of(root: str) -> list[str]:
    found = []
    for at, inside, _ in os.walk(root):
        inside[:] = [name for name in inside if name not in (".git", "build", "node_modules")]
        found += [os.path.relpath(os.path.join(at, name), root) + "/" for name in inside]
    return found


def main(root: str) -> int:
    page = "".join(
        read(root, path)
        for path in (
            "docs/internals/architecture.md",
            "tc/core/README.md",
            "tc/door/README.md",
            "rm-agent/at/README.md",
            "brokers/README.md",
        )
    )
    places = re.findall(r"`(\w+(?:\(\)|\[\]))`[^|]*\| `([\w/.-]+\.(?:c|py|sql))`", page)
    folders = re.findall(r"`((?:[\w-]+/)+)`", page)
    if len(places) < 20 or len(folders) < 20:
        sys.exit(f"architecture.py: only {len(places)} functions and {len(folders)} folders were found")
    wrong = [
        f"{name} is not defined in {path}"
        for name, path in places
        if not os.path.exists(os.path.join(root, path)) or not defines(path, read(root, path), name)
    ]
    rooms = folders_of(root)
    wrong += [
        f"there is no folder {name}" for name in folders if not any(("/" + room).endswith("/" + name) for room in rooms)
    ]
    for line in wrong:
        print("architecture.md or a part's README:", line)
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
