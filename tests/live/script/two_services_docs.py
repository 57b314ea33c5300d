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

import doc_page


def main(source, build, compiler, *flags):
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
