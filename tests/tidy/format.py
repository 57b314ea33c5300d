#!/usr/bin/env python3
"""Formats new Python files with ruff, and new TypeScript files with Prettier.

usage: format.py SOURCE BUILD python|typescript [--check]

With --check it changes nothing, names the files that it would change, and then exits with 1.
"""

import subprocess
import sys
from pathlib import Path

import lint


def main(source, build, language, *options):
    tools, files = Path(build).resolve().parent, lint.new_files(source, language)
    if language == "python":
        programs = lint.python_env(str(tools / "lint"), lint.HERE + "/requirements.txt")
        command = [programs + "/ruff", "format", "--no-cache", *options]
    else:
        files = [name for name in files if name.endswith(("ts", "tsx"))]
        command = [tools / "console/node_modules/.bin/prettier", "--log-level=warn", *(options or ["--write"])]
    status = subprocess.run([*command, *files], cwd=source, check=False).returncode
    return status and f"run: tests/tidy/format.py . build/dev {language}"


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if sys.argv[3:4] in (["python"], ["typescript"]) else __doc__)
