#!/usr/bin/env python3
"""docs/start/two-services.md is true: its commands print what it shows.

usage: two_services_docs.py SOURCE_DIR BUILD_DIR COMPILER [FLAGS…]

The page's `cc` is the build's compiler with the build's flags, because a
sanitized libtreaty links only into sanitized programs.
"""

import os
import shlex
import shutil
import sys
import tempfile
from pathlib import Path

import doc_page


def check_excerpt(source):
    """The C guide's section on calls shows functions of the sender."""
    page = Path(source, "docs/guides/c.md").read_text(encoding="utf-8")
    block = page.partition("## Calls between services")[2].partition("```c\n")[2].partition("```")[0]
    sender = Path(source, "samples/two-services/sender.c").read_text(encoding="utf-8")
    for function in block.split("\n}\n")[:-1] or [None]:
        assert function and function.strip() in sender, f"docs/guides/c.md differs from sender.c: {function}"


def main(source, build, compiler, *flags):
    check_excerpt(source)
    cc = shlex.join([shutil.which(compiler), *shlex.split(" ".join(flags))])
    with tempfile.TemporaryDirectory(prefix="treaty-two-services-") as folder:
        with open(folder + "/cc", "w", encoding="utf-8") as f:
            f.write(f'#!/bin/sh\nexec {cc} "$@"\n')
            os.fchmod(f.fileno(), 0o755)
        return doc_page.check_with_servers(
            source, build, "docs/start/two-services.md", 9, {"PATH": folder + ":" + os.environ["PATH"]}
        )


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
