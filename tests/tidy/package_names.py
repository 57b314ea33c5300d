#!/usr/bin/env python3
"""No file asks a public registry for one of our package names, which others may own there.

npm cannot install a subfolder of a git repository, so the root's package.json repeats that of the TypeScript package.

usage: package_names.py SOURCE_DIR
"""

import json
import re
import sys
from pathlib import Path

import tidy

# A bare requirement: not a path, a file or `NAME @ URL`.
NAME = r"treaty(?:[-_]server)?(?![\w./-]|(?:\[[^]]*\])? @)"
RULES = {  # by file name
    r".": rf"\b(?:pip[3x]?|uv|poetry|p?npm|yarn)\"? (?:install|add|i) (?:[^\s`;&|#]+ )*['\"]?{NAME}",
    r"requirements.*\.txt$": rf"^{NAME}",
    r"pyproject\.toml$": rf"(?:^|[\[,])\s*\"{NAME}",
    r"package\.json$": rf"\"{NAME}\":\s*\"(?!file:)",
}
WRONG = [
    ("a.md", "pip install -U 'treaty[django]'"),
    ("a.py", "run npm install treaty@0.5"),
    ("requirements.txt", "treaty-server==0.5.0"),
    ("pyproject.toml", 'all = ["treaty[celery]"]'),
    ("package.json", '"treaty": "^0.5.0"'),
]
RIGHT = [
    ("a.md", "pip install treaty_server-*.whl && treaty dev"),
    ("pyproject.toml", 'name = "treaty"'),
    ("requirements.txt", "treaty[django] @ git+file:///clone"),
]


def requests_in(path: str, text: str) -> list[str]:
    return [
        found for files, pattern in RULES.items() if re.search(files, path) for found in re.findall(pattern, text, re.M)
    ]


def main(source: str) -> int:
    assert all(requests_in(*case) for case in WRONG) and not any(requests_in(*case) for case in RIGHT)
    findings = [
        f"{path}: {found}: install from a path, a file or a git URL"
        for path in tidy.tracked(source)
        if path != "tests/tidy/package_names.py" and Path(source, path).is_file()
        for found in requests_in(path, Path(source, path).read_text(errors="replace"))
    ]
    root, package = (
        json.loads(Path(source, folder, "package.json").read_text()) | {"scripts": None, "type": None}
        for folder in (".", "clients/typescript")
    )
    findings += [
        f"package.json: {name} differs from clients/typescript/package.json"
        for name in root | package
        if root.get(name) != package.get(name)
    ]
    print(*findings, f"{len(findings)} findings", sep="\n")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
