#!/usr/bin/env python3
"""Generates the references for settings, metrics, routes and the CLI, and the man pages.

The programs print their tables with --help and --print-config. That output fills the
@placeholders@ of the *.md.in files here, and the Markdown is then translated to mdoc.
The metrics' descriptions come from their HELP texts in the source, the HTTP routes from
openapi.json.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
DOCS = HERE.parent.parent / "docs"
BEGIN = '.\\" Begin of the part that `make reference` generates.\n'
END = '.\\" End of the generated part.\n'
# A command refers to an earlier one for this many options in common, instead of repeating them.
SHARED_OPTIONS_MIN = 4
METRIC_SOURCES = (
    "tc/host/telemetry/metrics_text.c",
    "tc/host/telemetry/incident_text.c",
    "tc/host/group/report.c",
    "proxy/metrics.c",
)
Row = tuple[str, str]


def output(program: Path, *args: str) -> str:
    """Runs a program without the TREATY_ variables, which would replace its defaults."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("TREATY_")}
    return subprocess.run(
        [str(program), *args], env=env, check=True, stdout=subprocess.PIPE, encoding="utf-8", timeout=60
    ).stdout


def prose(text: str) -> str:
    """Turns plain text into one line of Markdown, with options, names and URLs as code."""

    def mark(found: re.Match[str]) -> str:
        word = found[0]
        if re.fullmatch(r"docs/\S+\.md", word):
            title = (DOCS.parent / word).read_text("utf-8").partition("\n")[0].removeprefix("# ")
            return f"[{title}](..{word.removeprefix('docs')})"
        return f"`{word}`" if word[0] != "`" and re.search(r"^--|://|[_*<]", word) else word

    word = r'`[^`]*`|\S+\$\(.*?\)|[^\s("`](?:\S*[^\s.,:;()"])?(?:\(\))?'
    return re.sub(word, mark, " ".join(text.split()))


def table(heading: str, rows: list[Row]) -> str:
    cells = [(f"`{name}`".replace("|", "\\|"), prose(text).replace("|", "\\|")) for name, text in rows]
    return f"| {heading} | Meaning |\n|---|---|\n" + "\n".join(f"| {a} | {b} |" for a, b in cells)


def settings_markdown(printed: str) -> str:
    """A setting is a block of comment lines that ends in `name = default`."""
    groups: dict[str, list[Row]] = {}
    heading = ""
    for block in printed.strip().split("\n\n"):
        *comments, last = [line.lstrip("#").strip() for line in block.splitlines()]
        if group := re.fullmatch("---- (.*) ----", last):
            heading = f"### {group[1].replace('`', '')}\n\n"
        elif setting := re.fullmatch(r"(\w+) =(.*)", last):
            text = re.sub(r" \(units [^)]*\)|; needs a restart", "", " ".join(comments))
            # The default of data_dir depends on the machine, as its help says.
            name = last if setting[2] and setting[1] != "data_dir" else setting[1]
            groups.setdefault(heading, []).append((name, text))
    return "\n\n".join(heading + table("Setting", rows) for heading, rows in groups.items())


def help_blocks(text: str) -> Iterator[str | list[Row]]:
    """Splits help into blocks of Markdown and lists of options."""
    for block in re.finditer(r"(?:^  -.*\n(?:   .*\n)*)+|(?:^ .*\n)+|(?:^\S.*\n)+", text, re.M):
        if block[0].startswith("  -"):
            yield re.findall(r"^  (-\S+(?: \S+)*)(.*\n(?:   .*\n)*)", block[0], re.M)
        elif block[0].startswith(" "):
            yield "\n".join("  " + line for line in block[0].splitlines())
        else:
            yield prose(block[0])


def command_markdown(command: str, page: str, first_use: dict[Row, str]) -> Iterator[str]:
    usage, _, body = page.partition("\n\n")
    yield f"### {command}"
    yield "\n".join("    " + line[len("usage: ") :] for line in usage.splitlines())
    for block in help_blocks(body):
        if isinstance(block, str):
            yield block
            continue
        rows: list[Row] = []
        for owner, run in groupby(block, lambda option: first_use.setdefault(option, command)):
            options = list(run)
            if owner == command or len(options) < SHARED_OPTIONS_MIN:
                rows += options
            else:
                names = ", ".join(re.findall(r"--[a-z-]+", " ".join(name for name, _ in options)))
                rows.append((names, f"as for [{owner}](#{owner.replace(' ', '-')})"))
        yield table("Option", rows)


def commands_markdown(treaty: Path) -> Iterator[str]:
    """Takes the sections, and the order of the commands, from `treaty --help`."""
    first_use: dict[Row, str] = {}
    offered = [line.split("\t")[0] for line in output(treaty, "__complete", "").splitlines()]
    remaining = set(offered) - {"help"}
    for title, lines in re.findall(r"^(\S.*):\n(  treaty .*\n(?: .*\n)*)", output(treaty, "--help"), re.M):
        yield f"## {title}"
        for word in re.findall(r"[\w-]+", " ".join(re.findall(r"(?<=  treaty )\S+|(?<=see also ).*", lines))):
            if word not in remaining:
                continue
            remaining.remove(word)
            page = output(treaty, "help", word)
            is_group = page.startswith(f"usage: treaty {word} COMMAND")
            for command in re.findall(r"^  treaty (\S+ \S+)", page, re.M) if is_group else [word]:
                yield from command_markdown(command, output(treaty, "help", *command.split()), first_use)
    if remaining:
        sys.exit(f"treaty --help omits {', '.join(sorted(remaining))}; add a line in tc/cli/help.c")


def roff(text: str) -> str:
    escaped = text.replace("\\", "\\e").replace("…", "...")
    escaped = re.sub(r"[^\x00-\x7f]", lambda c: f"\\[u{ord(c[0]):04X}]", escaped)
    return re.sub(r"^(?=[.'])", r"\\&", escaped, flags=re.M)


def roff_prose(text: str) -> str:
    text = re.sub(r"\[([^]]*)\]\(\.\.(.*?)\)", r"\1 (docs\2)", " ".join(text.split()))
    text = roff(re.sub(r"\[([^]]*)\]\(#.*?\)", r"\1", text))
    text = re.sub(r"`(.*?)`", lambda code: "\\fB" + code[1].replace("-", "\\-") + "\\fP", text)
    return re.sub(r"(?<=\.) (?=[A-Z\\])", "\n", text)


def mdoc_table(lines: list[str]) -> Iterator[str]:
    yield ".Bl -tag -width Ds"
    for line in lines[2:]:
        name, text = (cell.replace("\\|", "|") for cell in line[2:-2].split(" | "))
        name = roff(name.strip("`"))
        if lines[0].startswith("| Setting"):
            name = "Va " + name.replace(" = ", " No = ")
        elif lines[0].startswith("| Option"):
            name = " , ".join("Fl " + part[1:].replace(" ", " Ar ", 1) for part in name.split(", "))
        yield f".It {name}\n{roff_prose(text)}".rstrip()
    yield ".El"


def mdoc(markdown: str) -> str:
    """Translates headings, paragraphs, indented code, numbered lists and two-column tables."""
    out: list[str] = []
    for block in markdown.strip().split("\n\n"):
        lines = block.splitlines()
        if block.startswith("## "):
            out.append(".Sh " + block[3:].upper())
        elif block.startswith("### "):
            out.append(".Ss " + block[4:])
        elif block.startswith("    "):
            out += [".Bd -literal -offset 2n", *(roff(line[4:]) for line in lines), ".Ed"]
        elif block.startswith("1. "):
            out += [".Bl -enum", *(".It\n" + roff_prose(line[3:]) for line in lines), ".El"]
        elif block.startswith("|"):
            out += mdoc_table(lines)
        else:
            if out and not out[-1].startswith((".Sh", ".Ss")):
                out.append(".Pp")
            out.append(roff_prose(block))
    return "\n".join(out) + "\n"


def metrics_table(listed: str) -> str:
    """Takes metrics as `name{label=value,value;label}`. The live tests check types and labels against the programs."""
    code = "".join((DOCS.parent / path).read_text("utf-8") for path in METRIC_SOURCES)
    rows = ["| Metric | Type | Labels | Description |", "|---|---|---|---|"]
    for name, labels in re.findall(r"(\w+)(?:\{(.*?)\})?", listed):
        # The HELP text is the first sentence after the name.
        found = re.search(rf'"{name}"(.*?)"([^"\n]*\.)"', code, re.S)
        if not found:
            sys.exit(f"metrics.md.in lists {name}, which no program has")
        kind = "counter" if name.endswith("_total") else "histogram" if "METRIC_HISTOGRAM" in found[1] else "gauge"
        shown = "; ".join(re.sub(r"^\w+", r"`\g<0>`", label) for label in labels.split(";"))
        rows.append(f"| `{name}` | {kind} | {shown.replace('=', ': ').replace(',', ', ')} | {prose(found[2])} |")
    return "\n".join(rows)


def routes_markdown() -> str:
    """One table for each tag, with a route's query parameters and the members of its body."""
    api = json.loads((DOCS / "openapi.json").read_text("utf-8"))

    def resolve(node: Any) -> Any:
        while "$ref" in node:
            _, _, kind, name = node["$ref"].split("/")
            node = api["components"][kind][name]
        return node

    tables = {
        tag["name"]: [f"## {tag['name']}\n", "| Route | Purpose | Takes |", "|---|---|---|"] for tag in api["tags"]
    }
    for path, methods in api["paths"].items():
        for method, route in methods.items():
            takes = {
                "?" + p["name"]: p.get("required", False)
                for p in map(resolve, route.get("parameters", []))
                if p["in"] == "query"
            }
            if "requestBody" in route:
                body = resolve(resolve(route["requestBody"])["content"]["application/json"]["schema"])
                takes |= {name: name in body.get("required", []) for name in body.get("properties", {})}
            names = ", ".join(f"**`{name}`**" if required else f"`{name}`" for name, required in takes.items())
            purpose = prose(f"{route['summary']}. {route.get('description', '')}")
            tables[route["tags"][0]].append(
                f"| `{method.upper()} {path.removeprefix('/api/v1/')}` | {purpose} | {names} |"
            )
    return "\n\n".join("\n".join(rows) for rows in tables.values())


def from_template(name: str, fill: Callable[[str], str]) -> tuple[str, str]:
    """Returns the page of NAME.in, and its body without the title."""
    title, _, template = (HERE / f"{name}.in").read_text("utf-8").partition("\n")
    body = re.sub(r"^@([^@]+)@$", lambda found: fill(found[1]), template, flags=re.M)
    notice = f"<!-- `make reference` generates this page from the programs and scripts/manual/{name}.in. -->"
    return f"{title}\n\n{notice}\n{body}", body


def generate(programs: Path) -> Iterator[tuple[Path, str]]:
    treaty = programs / "treaty"
    relay, section = output(programs / "treaty-relay", "--print-config").split("# [redis://cache]\n")
    parts = {
        "options": table(
            "Option",
            [row for block in help_blocks(output(treaty, "--help")) if isinstance(block, list) for row in block],
        ),
        "commands": "\n\n".join(commands_markdown(treaty)),
        "treatyd": settings_markdown(output(programs / "treatyd", "--config", os.devnull, "--print-config")),
        "treaty-proxy": settings_markdown(output(programs / "treaty-proxy", "--print-config")),
        "treaty-relay": settings_markdown(relay),
        "section": settings_markdown(section.partition("# [")[0]),
    }
    bodies = {}
    for name in ("cli.md", "settings.md"):
        page, bodies[name] = from_template(name, parts.__getitem__)
        yield DOCS / "reference" / name, page
    yield (
        DOCS / "reference/metrics.md",
        from_template("metrics.md", lambda text: metrics_table(text.removeprefix("metrics")))[0],
    )
    yield DOCS / "reference/http-routes.md", from_template("http-routes.md", lambda _: routes_markdown())[0]
    sections = [bodies["cli.md"], *re.split(r"^## .*", bodies["settings.md"], flags=re.M)[1:]]
    for name, body in zip(("treaty.1", "treaty.conf.5", "treaty-proxy.8", "treaty-relay.8"), sections, strict=True):
        old = (DOCS / "man" / name).read_text("utf-8")
        yield DOCS / "man" / name, old[: old.index(BEGIN)] + BEGIN + mdoc(body) + old[old.index(END) :]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with the four programs")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a page is out of date")
    args = parser.parse_args()
    status = 0
    for path, text in generate(args.programs.resolve()):
        if path.exists() and path.read_text("utf-8") == text:
            continue
        if args.check:
            print(f"{path} differs from its sources; run `make reference`")
            status = 1
        else:
            path.write_text(text, "utf-8")
    return status


if __name__ == "__main__":
    sys.exit(main())
