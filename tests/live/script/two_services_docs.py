#!/usr/bin/env python3
"""docs/start/two-services.md is true: its commands print what it shows.

usage: two_services_docs.py SOURCE_DIR BUILD_DIR COMPILER [FLAGS…]

The page's `cc` is the build's compiler with the build's flags, because a
sanitized libtreaty links only into sanitized programs.
"""
import glob
import os
import shlex
import shutil
import subprocess
import sys
import tempfile

import doc_page


def main(source, build, compiler, *flags):
    cc = shlex.join([shutil.which(compiler), *shlex.split(" ".join(flags))])
    with tempfile.TemporaryDirectory(prefix="treaty-two-services-") as folder:
        # Under root, PostgreSQL runs as another user.
        os.chmod(folder, 0o711)
        with open(folder + "/cc", "w", encoding="utf-8") as f:
            f.write(f'#!/bin/sh\nexec {cc} "$@"\n')
            os.fchmod(f.fileno(), 0o755)
        try:
            return doc_page.check(
                source, build, "docs/start/two-services.md", 9,
                {"TMPDIR": folder, "PATH": folder + ":" + os.environ["PATH"]})
        finally:
            # PostgreSQL leaves the shell's process group, so it outlives a
            # page that did not reach its last step.
            for port in glob.glob(folder + "/*/postgresql.port"):
                subprocess.run([source + "/scripts/servers", "stop",
                                os.path.dirname(port)], check=False)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
