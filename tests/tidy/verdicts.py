"""Remembers which files clang-tidy has passed, outside the checkout, so that other checkouts gain too.

A verdict holds while the options are the same, and so is every file that clang-tidy has read.
Findings are never kept.
"""

import contextlib
import functools
import hashlib
import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

CACHE_SCRIPT = Path(__file__).resolve().parents[2] / "scripts/cache"


class Verdicts:
    def __init__(self, root):
        self.root = root
        self.folder = Path(subprocess.check_output([CACHE_SCRIPT], text=True).strip(), "clang-tidy")
        self.version = re.findall(r".*version.*", subprocess.check_output(["clang-tidy-22", "--version"], text=True))
        self.digest = functools.cache(self.digest)

    def digest(self, path):
        try:
            return hashlib.sha256(Path(self.root, path).read_bytes()).hexdigest()
        except OSError:
            return None

    def entry(self, options):
        key = json.dumps([self.version, options]).replace(self.root, "")
        return self.folder / hashlib.sha256(key.encode()).hexdigest()

    def has_passed(self, options):
        try:
            inputs = json.loads(self.entry(options).read_text())
        except OSError, ValueError:
            return False
        return all(self.digest(path) == digest for path, digest in inputs.items())

    def note_pass(self, options, source, dependency_file):
        """`dependency_file` is the compiler's rule for make, which names what it has read."""
        with contextlib.suppress(OSError):  # a cache that cannot be written only costs time
            words = re.findall(r"(?:\\ |[^\s\\])+", Path(dependency_file).read_text().partition(": ")[2])
            paths = [word.replace("\\ ", " ").removeprefix(self.root + "/") for word in words]
            inputs = {path: self.digest(path) for path in paths}
            if source not in inputs or None in inputs.values():
                return
            self.folder.mkdir(parents=True, exist_ok=True)
            with tempfile.NamedTemporaryFile("w", dir=self.folder, delete=False) as file:
                json.dump(inputs, file)
            os.replace(file.name, self.entry(options))
