#!/usr/bin/env python3
"""A language guide is true: with its listings saved as files, its commands print what it shows.

usage: guide_docs.py SOURCE_DIR BUILD_DIR PAGE COMPILER [FLAGS…]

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


def main(source, build, page, compiler, *flags):
    cc = shlex.join([shutil.which(compiler), *shlex.split(" ".join(flags)), "-Wall"])
    with tempfile.TemporaryDirectory(prefix="treaty-guide-") as folder:
        with open(folder + "/cc", "w", encoding="utf-8") as f:
            f.write(f'#!/bin/sh\nexec {cc} "$@"\n')
            os.fchmod(f.fileno(), 0o755)
        variables = {
            "PATH": folder + ":" + os.environ["PATH"],
            "PIP_CONSTRAINT": f"{source}/tests/clients/python/requirements.txt {source}/clients/python/tests/requirements.txt",
            "PIP_DISABLE_PIP_VERSION_CHECK": "1",
            "PIP_COMPILE": "0",
            "PYTHONDONTWRITEBYTECODE": "",  # four processes import the same libraries
            "MAVEN_OPTS": "-XX:TieredStopAtLevel=1 -Djansi.noreset=true",
        }
        text = Path(source, page).read_text()
        if "(rehearsal.md)" in text:  # that page continues it
            text += Path(source, "docs/guides/rehearsal.md").read_text()
            Path(page := folder + "/guide.md").write_text(text)
        return doc_page.check_with_servers(source, build, page, 17, variables, guide=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
