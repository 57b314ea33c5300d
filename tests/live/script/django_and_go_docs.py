#!/usr/bin/env python3
"""docs/start/django-and-go.md is true: its commands print what it shows, its diffs are
the patches that it applies, and the README's first example is the patched code.

usage: django_and_go_docs.py SOURCE_DIR BUILD_DIR
"""
import re
import shutil
import subprocess
import sys
import tempfile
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
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(sample, folder, dirs_exist_ok=True)
        subprocess.run(["git", "apply", "shop.patch"], cwd=folder, check=True)
        code = {line.strip() for line in Path(folder, "shop/views.py").read_text().splitlines()}
    for line in blocks(source / "README.md", "python")[0].splitlines():
        if line.split("#")[0].strip() not in code:
            sys.exit(f"README.md has a line that the patched shop lacks: {line}")


def main(source, build):
    check_listings(Path(source))
    return doc_page.check_with_servers(source, build, PAGE, 13)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
