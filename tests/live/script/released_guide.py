#!/usr/bin/env python3
"""A language guide of the last release, unchanged, is true for this build and its packages.

usage: released_guide.py SOURCE_DIR BUILD_DIR PAGE COMPILER [FLAGS…]
"""

import os
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[2]))
import guide_docs  # noqa: E402
from releases import unpack  # noqa: E402


def main(source: str, *arguments: str) -> int:
    """Runs guide_docs.py in a tree that has the release's manual, and links to everything else of today."""
    with tempfile.TemporaryDirectory(prefix="treaty-released-") as tree:
        os.chmod(tree, 0o755)  # under root, the servers run as other users
        unpack(tree, "docs")
        for path in Path(source).resolve().iterdir():
            if path.name != "docs":
                Path(tree, path.name).symlink_to(path)
        return guide_docs.main(tree, *arguments)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 4 else __doc__)
