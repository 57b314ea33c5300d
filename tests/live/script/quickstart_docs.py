#!/usr/bin/env python3
"""The first tutorial and `make quickstart` print what the page shows, and the page and
the README quote the script that they run.

usage: quickstart_docs.py SOURCE_DIR BUILD_DIR
"""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import doc_page
from django_and_go_docs import blocks

PAGE = "docs/start/first-transaction.md"


def main(source: str, build: str) -> int | str:
    page, sample = Path(source, PAGE), Path(source, "samples/quickstart")
    script = (sample / "rollback.py").read_text()
    (excerpt,) = blocks(Path(source, "README.md"), "python")
    if blocks(page, "python") != [script] or textwrap.indent(excerpt, "    ") not in script:
        return f"{PAGE} or README.md differs from {sample}/rollback.py"
    done = subprocess.run(
        [sample / "run"],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=os.environ | {"PATH": f"{build}/bin:{os.environ['PATH']}"},
        check=False,
    )
    # Another process writes this line, before or after the script's last one.
    logged = "name=transfer status=Rollbacked\n" in done.stdout
    if done.returncode != 0 or not logged or not doc_page.fits(blocks(page, "text")[0], done.stdout):
        return f"{sample}/run exits with {done.returncode}, and prints:\n{done.stdout}"
    return doc_page.check_with_servers(source, build, PAGE, 4, {"PIP_CONSTRAINT": str(sample / "requirements.txt")})


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
