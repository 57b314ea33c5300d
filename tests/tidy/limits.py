#!/usr/bin/env python3
"""What a refusal calls a limit is the name of its setting.

limits.py ROOT
"""

import glob
import os
import re
import sys


def read(*path: str) -> str:
    with open(os.path.join(*path), encoding="utf-8") as source:
        return source.read()


def main(root: str) -> int:
    settings = set(re.findall(r'^\t\{ "(\w+)"', read(root, "tc/host/setting.c"), re.M))
    breaches = [
        f"{os.path.relpath(path, root)}: {name} is no setting"
        for folder in ("tc/core", "tc/saga")
        for path in sorted(glob.iglob(os.path.join(root, folder, "**/*.c"), recursive=True))
        for text in re.findall(r'"[^"\n]*"', read(path))
        for name in re.findall(r"\b[a-z_]+_max\b", text)
        if name not in settings
    ]
    if not settings:
        breaches = ["tc/host/setting.c: no setting was found"]
    print(*breaches, sep="\n", end="\n" if breaches else "")
    return 1 if breaches else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
