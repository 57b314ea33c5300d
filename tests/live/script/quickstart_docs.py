#!/usr/bin/env python3
"""`make quickstart` restores both databases, and the README quotes the script that it runs.

usage: quickstart_docs.py SOURCE_DIR BUILD_DIR
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import doc_page

PRINTS = """bank_a: capture uses its extension
bank_b: capture uses its extension
treaty dev: ready
  console      http://127.0.0.1:…
…
before [('ann', 100), ('bob', 100)]
during [('ann', 70), ('bob', 130)]
…
after  [('ann', 100), ('bob', 100)]
…
"""


def main(source: str, build: str) -> int | str:
    sample = Path(source, "samples/quickstart")
    script = (sample / "rollback.py").read_text()
    (excerpt,) = re.findall(r"(?ms)^```python\n(.*?)^```", Path(source, "README.md").read_text())
    if excerpt not in script:
        return f"README.md differs from {sample}/rollback.py"
    done = subprocess.run(
        [sample / "run"],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=os.environ | {"PATH": f"{build}/bin:{os.environ['PATH']}"},
        check=False,
    )
    # Another process writes this line, before or after the script's last one.
    logged = "name=transfer status=Rollbacked\n" in done.stdout
    if done.returncode != 0 or not logged or not doc_page.fits(PRINTS, done.stdout):
        return f"{sample}/run exits with {done.returncode}, and prints:\n{done.stdout}"
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
