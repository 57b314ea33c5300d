"""MkDocs hooks that build a self-contained site from Markdown written for the repository.

docs/README.md supplies the navigation. A linked man page, or a linked file outside docs/,
becomes a page below source/, so MkDocs checks those links and their anchors too.
"""

import os
import re
import subprocess
from pathlib import Path
from typing import Any

from mkdocs.structure.files import File, InclusionLevel

HERE = Path(__file__).resolve().parent
# Code matches first, so that brackets in it are not taken for a link.
LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]*`|\]\((?P<path>[^)\s#:]+)(?P<anchor>#[^)\s]*)?\)", re.M | re.S)
IMAGES = (".png", ".svg")


def site_path(path: Path, docs: Path) -> str:
    if path.is_relative_to(docs) and path.parent != docs / "man":
        return str(path.relative_to(docs))
    suffix = "" if path.suffix in (".md", *IMAGES) else ".md"
    return f"source/{path.relative_to(docs.parent)}{suffix}"


def as_markdown(path: Path, docs: Path) -> str:
    title = f"# {path.relative_to(docs.parent)}\n\n"
    if path.is_dir():
        names = sorted(child.name for child in path.iterdir() if not child.name.startswith((".", "__py", "node_")))
        return title + "".join(f"- [`{name}`]({path.name}/{name})\n" for name in names)
    if path.suffix == ".md":
        return path.read_text("utf-8")
    if path.parent == docs / "man":
        html = subprocess.check_output(["mandoc", "-Thtml", "-Ofragment", path], encoding="utf-8")
        html = re.sub(r"(</?h)([12])", lambda tag: f"{tag[1]}{int(tag[2]) + 1}", html)
        html = re.sub(r'<a class="Xr"[^>]*>(.*?)</a>', r"\1", html)  # these have no target
        return f"# {path.stem}({path.suffix[1:]})\n\n{html}"
    code = path.read_text("utf-8", errors="replace")
    return f"---\nsearch: {{exclude: true}}\n---\n{title}````{path.suffix[1:]}\n{code}\n````\n"


def relink(path: Path, docs: Path) -> tuple[str, list[Path]]:
    """Returns a page with its links translated, and their targets. MkDocs reports the missing ones."""
    targets = []

    def translate(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (path.parent / link["path"]).resolve()
        if not target.exists() or not target.is_relative_to(docs.parent):
            return link[0]
        targets.append(target)
        relative = os.path.relpath(site_path(target, docs), Path(site_path(path, docs)).parent)
        return f"]({relative}{link['anchor'] or ''})"

    return LINK.sub(translate, as_markdown(path, docs)), targets


def on_config(config: Any) -> None:
    docs = Path(config.docs_dir).resolve()
    config.nav = [{"Overview": "README.md"}]
    for section in relink(docs / "README.md", docs)[0].split("\n## ")[1:]:
        pages = re.findall(r"^- \[(.*?)\]\((.*?)\)", section, re.M)
        if pages:
            config.nav.append({section.partition("\n")[0]: [{title: page} for title, page in pages]})


def on_files(files: Any, config: Any) -> None:
    docs = Path(config.docs_dir).resolve()
    pending = sorted(docs.rglob("*.md"))
    for path in pending:
        name = site_path(path, docs)
        if name not in files.src_uris:
            files.append(File.generated(config, name, abs_src_path=str(path), inclusion=InclusionLevel.NOT_IN_NAV))
        if name.endswith(".md"):
            files.src_uris[name].content_string, targets = relink(path, docs)
            pending += sorted(set(targets) - set(pending))

    modules = Path(os.environ["MANUAL_NODE_MODULES"])
    for name, path in (
        ("manual.css", HERE / "manual.css"),
        ("mermaid.js", modules / "@mermaid-js/tiny/dist/mermaid.tiny.js"),
        ("iframe-worker.js", modules / "iframe-worker/shim/index.js"),
    ):
        files.append(File.generated(config, f"assets/{name}", abs_src_path=str(path)))
    # The theme's source maps and its stemmers for other languages are never loaded.
    for file in list(files):
        if file.src_uri.endswith(".map") or "/lunr/" in file.src_uri:
            files.remove(file)


def on_page_markdown(markdown: str, **_: Any) -> str:
    """Reformats CommonMark lists for Python-Markdown, which needs four spaces a level and more blank lines."""
    out = []
    margins = [0]  # the column at which the content of each open list item begins
    fenced = in_item = False
    for line in markdown.splitlines():
        text = line.lstrip(" ")
        indent = len(line) - len(text)
        while text and not fenced and indent < margins[-1]:
            margins.pop()
        item = None if fenced or indent >= margins[-1] + 4 else re.match(r"([-*]|\d\d?\.) ", text)
        if item and not in_item:
            out.append("")
        out.append("    " * (len(margins) - 1) + " " * (indent - margins[-1]) + text)
        if item:
            margins.append(indent + item.end())
        fenced ^= text.startswith("```")
        in_item = bool(item or (in_item and text and not fenced))
    return "\n".join(out)


def on_page_content(html: str, page: Any, **_: Any) -> str:
    # In a table's code, Python-Markdown keeps the backslash that escapes a bar.
    html = re.sub(r"<td.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)
    if 'class="diagram"' in html:
        html += (
            f'<script src="{"../" * page.url.count("/")}assets/mermaid.js"></script><script>'
            'mermaid.initialize({startOnLoad: false, theme: "neutral"});'
            'mermaid.run({querySelector: ".diagram"})</script>'
        )
    return html
