#!/usr/bin/env python3
"""lint_test.py SOURCE BUILD LANGUAGE [CASE…]: in a small tree of its own, each linter
must report a bad new file, pass a good one and leave a listed one alone."""

import contextlib
import io
import os
import re
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

import lint
import tidy

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../live/script"))
from fixture import run_unittests  # noqa: E402
from runner.series import COMMITS  # noqa: E402

SOURCE, BUILD, LANGUAGE = sys.argv[1:4]
ESLINT_CONFIG = "tc/console/eslint.config.js"

AGENT_FAIL = """int agent_fail(int err, const char *fmt, ...);
int f(int *n);
static int get(int **p, int *n)
{
	if (!n)
		return agent_fail(-1, "none");
	*p = n;
	return 0;
}
int f(int *n)
{
	int *p = 0;
"""

FUNCTION = "CREATE FUNCTION treaty_at.{}() RETURNS void LANGUAGE plpgsql AS $$\nBEGIN\n  {}\nEND $$;\n"

# language: [(path, bad text, what is said of it, good text)]
CASES = {
    "c": [
        (
            "base/b.c",  # a function that models/ has, whose failure is ignored
            AGENT_FAIL + '\tif (get(&p, n) != 0)\n\t\tagent_fail(-1, "no");\n\treturn *p;\n}\n',
            "clang-analyzer-core.NullDereference",
            AGENT_FAIL + "\tif (get(&p, n) != 0)\n\t\treturn 0;\n\treturn *p;\n}\n",
        ),
        (
            "base/a.c",
            "int f(const int *p);\nint f(const int *p)\n{\n\tif (!p)\n\t\treturn *p;\n\treturn 0;\n}\n",
            "clang-analyzer-core.NullDereference",
            "int f(const int *p);\nint f(const int *p)\n{\n\treturn p ? *p : 0;\n}\n",
        ),
        (
            "base/a.h",
            "static inline int f(const char *s)\n{\n\treturn sizeof(s) / sizeof(s[0]) == 3;\n}\n",
            "bugprone-sizeof-expression",
            "static inline int f(const char *s)\n{\n\treturn s[0] == 'a';\n}\n",
        ),
    ],
    "go": [
        ("clients/go/a.go", "package a\n\nvar  A = 1\n", "gofmt", "package a\n\nvar A = 1\n"),
        (
            "clients/go/b/b.go",
            "package b\n\nfunc B(n int) { n = n }\n",
            "self-assignment",
            "package b\n\nfunc B(n int) {}\n",
        ),
    ],
    "java": [
        (
            "samples/A.java",
            'class A {\n    boolean f(String s) {\n        return s == "a";\n    }\n}\n',
            "StringLiteralEquality",
            "class A { }\n",
        ),
        (
            "clients/java/client/treaty/C.java",
            "public class C { }\n",
            "Missing a Javadoc",
            "/** C. */\npublic class C { }\n",
        ),
        ("clients/java/B.java", "class B {\n    java.util.List list;\n}\n", "[rawtypes]", "class B { }\n"),
    ],
    "python": [
        ("samples/a.py", "def f() -> int:\n    return missing\n", "F821", "def f() -> int:\n    return 1\n"),
        ("samples/b.py", "def f(x):\n    return x\n", "[no-untyped-def]", "def f(x: int) -> int:\n    return x\n"),
        (
            "samples/run",
            "#!/usr/bin/env python3\nx: int = 'a'\n",
            "[assignment]",
            "#!/usr/bin/env python3\nx: int = 1\n",
        ),
        (
            "samples/c.py",  # needs the types of a library that the package hooks
            "import psycopg\n\npsycopg.connect().comit()\n",
            "[attr-defined]",
            "import psycopg\n\npsycopg.connect().commit()\n",
        ),
        ("samples/d.py", "import missing\n\nmissing.f()\n", "[import-not-found]", "import os\n\nos.getpid()\n"),
        ("tests/a.py", "def f(x=[]):\n    return x\n", "B006", "def f(x):\n    return x\n"),
    ],
    "shell": [
        ("scripts/a", "#!/bin/sh\nrm -r $1/build\n", "SC2086", '#!/bin/sh\nrm -r "$1/build"\n'),
        ("packaging/a.postinst", '#!/bin/sh\n[[ -d "$1" ]]\n', "SC3010", '#!/bin/sh\n[ -d "$1" ]\n'),
        (
            "scripts/b.sh",
            "#!/bin/sh\n# shellcheck disable=SC2086\nls $1\n",
            "give the reason",
            "#!/bin/sh\n# shellcheck disable=SC2086 # a list\nls $1\n",
        ),
    ],
    "sql": [
        (
            "capture/a.sql",
            "CREATE SCHEMA treaty_at;" + FUNCTION.format("a", "IF false THEN PERFORM relnam FROM pg_class; END IF;"),
            ':3: a: column "relnam" does not exist',
            "CREATE SCHEMA treaty_at;" + FUNCTION.format("a", "IF false THEN PERFORM relname FROM pg_class; END IF;"),
        ),
        (
            "capture/b.sql",
            FUNCTION.format("b", "PERFORM treaty_at.a(1);"),
            "function treaty_at.a(integer) does not exist",
            FUNCTION.format("b", "PERFORM treaty_at.a();"),
        ),
        (
            "capture/c.sql",
            FUNCTION.format("c", "DECLARE n int; BEGIN n := 1; END;"),
            'never read variable "n"',
            FUNCTION.format("c", "DECLARE ignored int; BEGIN ignored := 1; END;"),
        ),
    ],
    "typescript": [
        (
            "tc/console/src/a.ts",
            "async function f(): Promise<void> {\n\tawait Promise.resolve();\n}\n"
            "export function g(): void {\n\tf();\n}\n",
            "no-floating-promises",
            "async function f(): Promise<void> {\n\tawait Promise.resolve();\n}\n"
            "export function g(): void {\n\tvoid f();\n}\n",
        ),
        (
            "tc/console/tests/a.test.ts",
            "export const same = (a: number): boolean => a === a;\n",
            "no-self-compare",
            "export const one = 1;\n",
        ),
        ("clients/typescript/src/a.ts", "export const one: string = 1;\n", "TS2322", "export const one: number = 1;\n"),
        (
            "clients/typescript/src/b.ts",  # needs the types of Node
            "import { rm } from 'node:fs/promises';\nrm('x');\n",
            "no-floating-promises",
            "import { rm } from 'node:fs/promises';\nvoid rm('x');\n",
        ),
        ("samples/a.mjs", "console.log(proces.argv);\n", "no-undef", "console.log(process.argv);\n"),
    ],
}


def write(root, path, text):
    path = os.path.join(root, path)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as f:
        f.write(text)


class Notices(unittest.TestCase):
    def setUp(self):
        # under the build, where the tools already are
        folder = tempfile.TemporaryDirectory(prefix="lint-test-", dir=BUILD)
        self.addCleanup(folder.cleanup)
        self.root = folder.name
        subprocess.run(["git", "init", "-q", self.root], check=True)
        write(self.root, tidy.OLD, "")
        self.enterContext(
            mock.patch.dict(os.environ, {"TREATY_CACHE": self.root + "/.git/cache"} if LANGUAGE == "c" else {})
        )
        if LANGUAGE == "go":
            write(self.root, "clients/go/go.mod", "module a\n\ngo 1.27\n")
        if LANGUAGE == "sql":
            write(self.root, "capture/order.txt", "a.sql\nb.sql\nc.sql\n")
        if LANGUAGE == "typescript":
            for path in (
                ESLINT_CONFIG,
                *(
                    f"{folder}/{name}"
                    for folder in ("tc/console", lint.TS_PACKAGE)
                    for name in ("package.json", "tsconfig.json")
                ),
            ):
                with open(f"{SOURCE}/{path}") as f:
                    write(self.root, path, f.read())
            write(self.root, ".gitignore", ESLINT_CONFIG)  # not one of the cases

    def lint(self):
        said = io.StringIO()
        with contextlib.redirect_stdout(said):
            status = lint.main(self.root, BUILD, LANGUAGE)
        return status, said.getvalue()

    def test_bad_good_and_old(self):
        cases = CASES[LANGUAGE]
        for path, bad, _, _ in cases:
            write(self.root, path, bad)
        status, said = self.lint()
        self.assertEqual(status, 1, said)
        for path, _, report, _ in cases:
            self.assertRegex(said, f"(?s){re.escape(path)}.*{re.escape(report)}")
        write(self.root, tidy.OLD, "\n".join(path for path, *_ in cases))
        self.assertEqual(self.lint(), (0, "0 new files, no finding\n"))
        write(self.root, tidy.OLD, "")
        for path, _, _, good in cases:
            write(self.root, path, good)
        status, said = self.lint()
        self.assertEqual(status, 0, said)
        self.assertIn(f"{len(cases)} new files", said)

    if LANGUAGE == "c":

        def commit(self, path, text):
            write(self.root, path, text)
            git = ["git", "-C", self.root, "-c", "user.name=test", "-c", "user.email=test@example.invalid"]
            subprocess.run([*git, "add", "."], check=True)
            subprocess.run([*git, "commit", "-qm", path], check=True)

        def test_the_analyzer_sees_the_whole_series(self):
            path, bad, report, _ = CASES["c"][1]
            self.commit("notes", "")
            self.commit(path, bad)
            for n in range(COMMITS - 1):
                self.commit("notes", str(n))
            self.assertIn(report, self.lint()[1])
            self.commit("notes", "one more")
            self.assertEqual(self.lint()[0], 0)

        def test_a_verdict_lasts_until_an_included_file_changes(self):
            write(self.root, "base/a.c", '#include "a.inc"\nint f(void);\nint f(void)\n{\n\treturn 1 / divisor;\n}\n')
            write(self.root, "base/a.inc", "static const int divisor = 1;\n")
            self.assertEqual(self.lint()[0], 0)
            with mock.patch.object(lint, "run", side_effect=AssertionError("clang-tidy runs again")):
                self.assertEqual(self.lint()[0], 0)
            write(self.root, "base/a.inc", "static const int divisor = 0;\n")
            for _ in range(2):
                self.assertRegex(self.lint()[1], "(?i)division by zero")


if __name__ == "__main__":
    run_unittests(sys.argv[4:])
