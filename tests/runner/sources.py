"""Finds the files that a test is made of, so that CI can run each test that a series has changed.

They are what its command names: scripts, pages, and the sources of its C program. To those come ctest's
REQUIRED_FILES, and what a script imports or quotes, unless that is a fixture of many tests.
areas.py adds the product's folders.
"""

import functools
import json
import os
import re
from collections import Counter, defaultdict

from areas import selects

USERS_MAX = 6  # a file that more tests import is a fixture
IMPORT = re.compile(r"(?m)^\s*(?:from|import) (\w+)|from '\./([\w.]+)'|\b((?:docs|samples)/[\w/.-]+\.md)")


class Sources:
    def __init__(self, root, build, tests):
        self.root, self.programs = f"{root}/", defaultdict(list)
        with open(f"{build}/compile_commands.json") as file:
            for entry in json.load(file):
                if entry["file"].startswith(self.root + "tests/"):
                    target = re.search(r"CMakeFiles/([^/]+)\.dir/", entry["command"])[1]
                    self.programs[target] += [entry["file"], *re.findall(r'=\\"([^"]+)\\"', entry["command"])]
        self.imports = functools.cache(self.imports)
        self.named = {test.name: self.named_by(test) for test in tests}
        self.reached = {name: self.reached_from(paths) for name, paths in self.named.items()}
        self.users = Counter(path for paths in self.reached.values() for path in paths)

    def existing(self, paths):
        """Those that are sources in the checkout, relative to it."""
        relative = {path.removeprefix(self.root) for path in paths}
        return {p for p in relative if re.match(r"(tests|docs|samples)/", p) and os.path.exists(self.root + p)}

    def named_by(self, test):
        words = [word for argument in test.command for word in (argument, *argument.split())]
        sources = [path for word in words for path in self.programs.get(os.path.basename(word), ())]
        return self.existing(words + sources + test.properties.get("REQUIRED_FILES", []))

    def imports(self, path):
        if not path.endswith((".py", ".mjs")):
            return set()
        with open(self.root + path, encoding="utf-8") as file:
            found = IMPORT.findall(file.read())
        folder = os.path.dirname(path)
        return self.existing(page or f"{folder}/{script or module + '.py'}" for module, script, page in found)

    def reached_from(self, paths):
        reached, pending = set(), list(paths)
        while pending:
            if (path := pending.pop()) not in reached:
                reached.add(path)
                pending += self.imports(path)
        return reached

    def is_changed(self, test, changed_files):
        own = self.named[test.name] | {path for path in self.reached[test.name] if self.users[path] <= USERS_MAX}
        is_edited = any(file == path or file.startswith(path + "/") for path in own for file in changed_files)
        return is_edited or selects(changed_files, test.name)
