#!/usr/bin/env python3
"""docs/reference/c.md names each call that stands in for a native one, and no other.

porting.py SOURCE
"""

import os
import re
import sys

PREFIX = {"pq.h": "treaty_PQ", "mysql.h": "treaty_mysql_", "sqlite.h": "treaty_sqlite3_"}


def read(*path: str) -> str:
    with open(os.path.join(*path), encoding="utf-8") as f:
        return f.read()


def declared(source: str) -> set[str]:
    calls: set[str] = set()
    for header, prefix in PREFIX.items():
        text = re.sub(r"/\*.*?\*/", "", read(source, "rm-agent/include/treaty", header), flags=re.S)
        calls |= set(re.findall(rf"\b({prefix}\w+)\(", text))
    return calls


def main(source: str) -> int:
    page = read(source, "docs/reference/c.md").split("### Calls to replace")[1].split("\n#")[0]
    named = set(re.findall(r"`(treaty_\w+)`", page))
    calls = declared(source)
    for name in sorted(calls - named):
        print(f"docs/reference/c.md does not name {name}")
    for name in sorted(named - calls):
        print(f"docs/reference/c.md names {name}, which no header has")
    return 1 if calls != named or not calls else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
