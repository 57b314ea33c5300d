#!/usr/bin/env python3
"""docs/start/shop.md is true: its commands print what it shows, and its listings are the files that it runs.

usage: shop_docs.py SOURCE_DIR BUILD_DIR
"""

import sys
from pathlib import Path

import doc_page
from django_and_go_docs import blocks

PAGE = "docs/start/shop.md"


def main(source, build):
    sample = Path(source, "samples/shop")
    files = [(sample / name).read_text() for name in ("wallet.py", "orders.py", "test_orders.py")]
    if blocks(Path(source, PAGE), "python") != files:
        return f"the listings of {PAGE} are not the files in {sample}"
    return doc_page.check_with_servers(source, build, PAGE, 10, {"PIP_CONSTRAINT": str(sample / "requirements.txt")})


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
