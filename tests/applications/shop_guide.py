#!/usr/bin/env python3
"""docs/guides/shop.md is true, and its shop keeps its books under shop_rivals.py.

usage: shop_guide.py SOURCE_DIR BUILD_DIR OUTAGE_SECONDS

The packages come from a git repository with the tree's files, so that uncommitted changes count.
"""

import os
import shlex
import shutil
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parent / "live/script"))
import doc_page  # noqa: E402
from fixture import output  # noqa: E402


def make_repository(source: Path, folder: Path) -> None:
    for name in "clients/typescript", "clients/go":
        shutil.copytree(source / name, folder / name, ignore=shutil.ignore_patterns("node_modules", "dist", "build"))
    for name in "package.json", ".gitignore":
        shutil.copy(source / name, folder)
    for command in "init -q", "add .", "-c user.name=test -c user.email=test@example.com commit -qm tree":
        output("git", *command.split(), cwd=folder)


def main(source: str, build: str, outage_s: str) -> int:
    with tempfile.TemporaryDirectory(prefix="treaty-shop-") as folder:
        make_repository(Path(source), Path(folder, "repository"))
        text = Path(source, "docs/guides/shop.md").read_text()
        rivals = shlex.join([sys.executable, "-B", str(HERE / "shop_rivals.py"), outage_s])
        before, fence, last_block = text.rpartition("```sh\n")
        page = Path(folder, "shop.md")
        assert text.count("repo=file://$PWD") == 1
        page.write_text(
            before.replace("repo=file://$PWD", f"repo=file://{folder}/repository")
            + f"<!-- run: {rivals} $admin -->\n{fence}{last_block}"
        )
        variables = {"PYTHONPATH": os.pathsep.join(str(HERE.parent / name) for name in ("clients", "live/script"))}
        return doc_page.check_with_servers(source, build, str(page), 8, variables, guide=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 4 else __doc__)
