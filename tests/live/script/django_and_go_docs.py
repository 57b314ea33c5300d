#!/usr/bin/env python3
"""docs/start/django-and-go.md is true: its commands print what it shows, and its diffs are
the patches that it applies.

usage: django_and_go_docs.py SOURCE_DIR BUILD_DIR
"""

import re
import sys
from pathlib import Path

import doc_page

PAGE = "docs/start/django-and-go.md"


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", page.read_text(), re.M | re.S)


def check_listings(source):
    sample = source / "samples/django-and-go"
    patches = [(sample / f"{name}.patch").read_text() for name in ("shop", "wallet")]
    if blocks(source / PAGE, "diff") != patches:
        sys.exit(f"the diffs in {PAGE} are not the patches in {sample}")


def main(source, build):
    check_listings(Path(source))
    return doc_page.check_with_servers(source, build, PAGE, 6)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
