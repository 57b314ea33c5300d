#!/usr/bin/env python3
"""docs/operate/runbook.md has a place for every reason that a transaction waits.

usage: runbook.py SOURCE_DIR

The reasons are the texts of `why_…` in tc/core/inspect/views.c, what an XA branch says
(rm-agent/xa/verdict.c), and the statuses that hang. The page quotes them, cut
by "…" if they are long.
"""
import os
import re
import sys


def read(root, path):
    with open(os.path.join(root, path), encoding="utf-8") as f:
        return f.read()


def texts(code):
    """Its strings, those that stand side by side put together."""
    code = re.sub(r"^#include.*$", "", code, flags=re.M).replace("\\\n", "")
    for found in re.findall(r'"[^"]*"(?:\s*"[^"]*")*', code):
        text = re.sub(r'"\s*"', "", found)[1:-1]
        if len(text) > 12:
            yield text


def reasons(root):
    views = read(root, "tc/core/inspect/views.c")
    for why in re.findall(r"^static const char \*why_.*?^}", views, re.M | re.S):
        yield from texts(why)
    yield from texts(read(root, "rm-agent/xa/verdict.c"))


def hung(root):
    code = read(root, "base/status.c")
    names = dict(re.findall(r'\[(GTX_\w+)\] = "(\w+)"', code))
    body = re.search(r"^bool gtx_status_hung.*?^}", code, re.M | re.S)[0]
    return [names[status] for status in re.findall(r"GTX_\w+", body)]


def main(root):
    page = read(root, "docs/operate/runbook.md")
    quoted = [text.partition("…")[0] for text in re.findall(r"`([^`\n]+)`", page)]
    quoted = [text for text in quoted if len(text) > 12]
    wanted = list(dict.fromkeys(reasons(root)))
    missing = [text for text in wanted
               if not any(text.startswith(said) for said in quoted)]
    missing += [name for name in hung(root) if not re.search(
        rf"\b{name}\b", re.sub(r"^```.*?^```", "", page, flags=re.M | re.S))]
    if len(wanted) < 20 or len(hung(root)) < 5:
        sys.exit(f"runbook.py: only {len(wanted)} reasons were found")
    for text in missing:
        print("docs/operate/runbook.md has no place for:", text)
    return 1 if missing else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
