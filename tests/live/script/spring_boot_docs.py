#!/usr/bin/env python3
"""docs/start/spring-boot.md is true: its commands print what it shows, and its listings are the sample's files.

usage: spring_boot_docs.py SOURCE_DIR BUILD_DIR
"""

import re
import sys
from pathlib import Path

import doc_page
from django_and_go_docs import blocks

PAGE = "docs/start/spring-boot.md"


def check_listings(source):
    sample = source / "samples/spring-mysql/src/main"
    files = [path for path in sample.rglob("*.*") if path.name != "Main.java"]
    texts = [re.sub(r"(?m)^(package|import) .*\n+", "", path.read_text()) for path in files]
    if sorted(blocks(source / PAGE, "(?:java|properties)")) != sorted(texts):
        sys.exit(f"the listings in {PAGE} are not the files in {sample}")


def main(source, build):
    check_listings(Path(source))
    return doc_page.check_with_servers(
        source, build, PAGE, 7, {"MAVEN_OPTS": "-XX:TieredStopAtLevel=1 -Djansi.noreset=true"}
    )


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
