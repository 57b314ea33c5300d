"""MkDocs hooks that put the packages' API references in place of comments in their pages.

`<!-- mkdocstrings: MODULE -->` becomes a Python module's reference, and `<!-- typedoc -->` the
list of the pages that TypeDoc generates. Both tools only read the source.
"""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from mkdocs.structure.files import File, InclusionLevel

HERE = Path(__file__).resolve().parent
TYPEDOC = "<!-- typedoc -->"
TITLES = {  # by TypeDoc's file name
    "index.md": "treaty",
    "index.Namespace.web.md": "treaty: web",
    "rpc.grpc.md": "treaty/grpc",
    "testing.md": "treaty/testing",
}


def typedoc_pages() -> dict[str, str]:
    """Runs TypeDoc on a copy of the package beside the tools, where its imports find Node's types."""
    modules = Path(os.environ["MANUAL_NODE_MODULES"])
    package = HERE.parents[1] / "clients/typescript"
    with tempfile.TemporaryDirectory(dir=modules.parent) as copy:
        shutil.copytree(package / "src", Path(copy, "src"))
        for path in (package / "package.json", package / "tsconfig.json", HERE / "typedoc.json"):
            shutil.copy(path, copy)
        # In a run this short, V8's optimizing compiler costs more than it saves.
        subprocess.run(["node", "--no-opt", modules / ".bin/typedoc"], cwd=copy, check=True)
        return {name: Path(copy, "out", name).read_text("utf-8") for name in TITLES}


def on_files(files: Any, config: Any) -> None:
    page = files.get_file_from_path("reference/typescript.md")
    if not page:
        return
    for name, text in typedoc_pages().items():
        body = text.partition("\n")[2].replace("__namedParameters", "options")
        # As headings, these labels would fill the table of contents and the search results.
        body = re.sub(r"(?m)^#+ ((Type )?Parameters|Returns|Extends|Extended by|Overrides)$", r"**\1**", body)
        content = f"# {TITLES[name]} (TypeScript)\n{body}"
        path = f"reference/typescript-api/{name}"
        files.append(File.generated(config, path, content=content, inclusion=InclusionLevel.NOT_IN_NAV))
    links = "".join(f"- [`{title}`](typescript-api/{name})\n" for name, title in TITLES.items())
    page.content_string = page.content_string.replace(TYPEDOC, links)


def on_page_markdown(markdown: str, **_: Any) -> str:
    return re.sub(r"(?m)^<!-- mkdocstrings: (\S+) -->$", r"::: \1\n", markdown)
