#!/usr/bin/env python3
"""Bugs that a linter finds, in new files: lint.py SOURCE BUILD LANGUAGE.

LANGUAGE is c (clang-tidy), go (gofmt and go vet), java (Checkstyle, and javac's warnings on
the client and what uses it), python (ruff, and mypy for what is
not a test), shell (ShellCheck), sql (plpgsql_check, on capture) or typescript (eslint, also on
JavaScript, and tsc on the client package).
Left alone are the files that tidy.OLD names. Prints what the linters say and exits 1
if they say anything.

clang's analyzer takes seconds for a file, so it looks at those that this series has changed
(tests/runner/series.py). With ANALYZE=all it looks at each. verdicts.py spares a file that has passed.
"""

import contextlib
import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

import plpgsql
import tidy
from verdicts import Verdicts

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(os.path.dirname(HERE))
from python_env import python_env  # noqa: E402
from runner.series import Series  # noqa: E402

SUFFIX = {
    "c": (".c", ".h"),
    "go": (".go",),
    "java": (".java",),
    "python": (".py",),
    "shell": (".sh",),
    "sql": (".sql",),
    "typescript": (".ts", ".tsx", ".cts", ".mts", ".js", ".cjs", ".mjs"),
}
TS_PACKAGE, TS_SERVICE = "clients/typescript", "tests/clients/typescript"

# Bugs, no style. bugprone: without those that judge names, layout and C's idioms, and
# without what gcc's own warnings cover. insecureAPI wants functions of C11's
# Annex K, which no libc here has.
CLANG_TIDY = ",".join(
    (
        "-*",
        "bugprone-*",
        "-bugprone-assignment-in-if-condition",
        "-bugprone-branch-clone",
        "-bugprone-casting-through-void",
        "-bugprone-easily-swappable-parameters",
        "-bugprone-inc-dec-in-conditions",
        "-bugprone-invalid-enum-default-initialization",
        "-bugprone-multi-level-implicit-pointer-conversion",
        "-bugprone-narrowing-conversions",
        "-bugprone-reserved-identifier",
    )
)
# VAList does not know C23's va_start().
ANALYZER = ",clang-analyzer-*,-clang-analyzer-security.insecureAPI.*,-clang-analyzer-security.VAList"
# Tests run their own commands, and scan what their own servers print.
IN_TESTS = ",-bugprone-command-processor,-bugprone-unchecked-string-to-number-conversion,-clang-analyzer-optin.taint.*"
# The analyzer sees one file at a time. What these functions of ours return, it
# must know, or it takes a failure for a success: NAME.model is NAME in short.
MODELS = f"{HERE}/models"
# Syntax, names, bugbear's likely bugs, pylint's errors. Not B028 and B904,
# which are about the wording of warnings and tracebacks.
RUFF = [
    "--isolated",
    "--target-version=py315",
    "--no-cache",
    "--quiet",
    "--output-format=concise",
    "--select=E9,F,B,PLE",
    "--ignore=B028,B904",
]
# Every function says its types; old modules that it imports need not.
# requirements.txt has each library that the files import, or its stubs.
MYPY = [
    "--config-file=",
    "--cache-dir=/dev/null",
    "--no-error-summary",
    "--follow-imports=silent",
    "--disallow-untyped-defs",
    "--disallow-incomplete-defs",
    "--check-untyped-defs",
    "--warn-unreachable",
    "--scripts-are-modules",
]
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# classfile and path are about the libraries' jars.
JAVAC = ["--release", "25", "-proc:none", "-Xlint:all,-classfile,-path", "-Xdoclint:all,-missing", "-Werror"]


def language_of(root, path):
    for language, suffixes in SUFFIX.items():
        if path.endswith(suffixes):
            return language
    with open(os.path.join(root, path), "rb") as f:
        first_line = f.readline(200)
    if re.match(rb"#!.*\b(ba)?sh\b", first_line):
        return "shell"
    return "python" if "." not in os.path.basename(path) and re.match(rb"#!.*\bpython", first_line) else None


def new_files(root, language):
    listed = subprocess.run(
        ["git", "-C", root, "ls-files", "-co", "--exclude-standard"], check=True, capture_output=True, text=True
    ).stdout.splitlines()
    with open(os.path.join(root, tidy.OLD)) as f:
        old = set(f.read().splitlines())
    if language == "sql":  # only capture has PL/pgSQL
        listed = [path for path in listed if path.startswith("capture/")]
    return sorted(
        p for p in set(listed) - old if os.path.isfile(os.path.join(root, p)) and language_of(root, p) == language
    )


def run(command, cwd):
    """What it said and whether it was content."""
    done = subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return done.returncode == 0, done.stdout


def write_one_command_per_file(build, folder):
    """clang-tidy runs all commands of a file in one process. Its va_list checker keeps
    pointers from the first, and in later ones takes a random function for va_start."""
    with open(os.path.join(build, "compile_commands.json")) as f:
        commands = {entry["file"]: entry for entry in reversed(json.load(f))}
    with open(os.path.join(folder, "compile_commands.json"), "w") as f:
        json.dump(list(commands.values()), f)
    return commands


def model_options(path, scratch):
    """Leaves out the models of the file's own functions, which would be redefinitions."""
    folder = tempfile.mkdtemp(dir=scratch)
    with open(path, encoding="utf-8") as f:
        defined = re.findall(r"(?m)^\w[\w *]*?(\w+)\([^;{]*\)\n{", f.read())
    for model in os.listdir(MODELS):
        if model.removesuffix(".model") not in defined:
            os.symlink(f"{MODELS}/{model}", f"{folder}/{model}")
    return [f"--extra-arg={word}" for word in ("-Xclang", "-analyzer-config", "-Xclang", f"model-path={folder}")]


def lint_c(root, build, files):
    # A header is read as a source file of a similar name is, which may be one
    # that does not know libtreaty-consume.
    known = [f"--extra-arg=-I{root}/brokers/consume/include", "--extra-arg=-Werror", "--extra-arg=-Wno-unused-function"]
    analyzed = set(files) if os.environ.get("ANALYZE") == "all" else Series(root).changed_files()
    verdicts = Verdicts(root)
    models = {model: verdicts.digest(f"{MODELS}/{model}") for model in sorted(os.listdir(MODELS))}

    def one(path):
        checks = CLANG_TIDY + (ANALYZER if path in analyzed else "") + (IN_TESTS if path.startswith("tests/") else "")
        options = ["--quiet", *known, "--checks=" + checks, "--config={}", "--warnings-as-errors=*"]
        options += ["--header-filter=^$"]  # a new header has its own run, and an old one is left alone
        source = os.path.join(root, path)
        entry = commands.get(source) or commands.get(source.removesuffix(".h") + ".c") or {}
        if not entry and path.startswith("capture/"):  # clang-tidy would guess another folder's command
            options += [f"--extra-arg={option}" for option in tidy.server_options()]
        key = [path, options, entry.get("command"), models]
        if verdicts.has_passed(key):
            return True, ""
        dependencies = os.path.join(tempfile.mkdtemp(dir=database), "dependencies")
        more = [f"--extra-arg=-Wp,-MD,{dependencies}", *model_options(source, database)]
        fine, said = run(["clang-tidy-22", "-p", database, *options, *more, path], root)
        if fine:
            verdicts.note_pass(key, path, dependencies)
        return fine, said

    with tempfile.TemporaryDirectory(prefix="lint-") as database, ThreadPoolExecutor(os.cpu_count()) as pool:
        commands = write_one_command_per_file(build, database)
        yield from pool.map(one, files)


def lint_go(root, build, files):
    fine, said = run(["gofmt", "-l", *files], root)
    yield fine and not said, re.sub(r"(?m)\.go$", ".go: run gofmt -w on it", said)
    # The test of generated clients vets its program, which needs the generated code.
    folders = {os.path.dirname(f) for f in files} - {"tests/live/clients"}
    for folder in sorted(folders):
        # With this tag the tests' SQLite driver does not compile SQLite itself.
        fine, said = run(["go", "vet", "-tags=libsqlite3,nomsgpack", "."], os.path.join(root, folder))
        yield fine, re.sub(r"(?m)^(vet: )?(\./)?(?=\w+\.go:)", folder + "/", said)


def lint_java(root, build, files):
    out = os.path.join(os.path.dirname(build), "clients/java")
    tools = os.path.join(os.path.dirname(build), "lint-java")
    for folder in (out, tools):
        os.makedirs(folder, exist_ok=True)
    with open(f"{HERE}/java/pom.xml", "rb") as f:
        jars = f"{tools}/{hashlib.sha256(f.read()).hexdigest()[:16]}"
    if not os.path.isdir(jars):
        with tempfile.TemporaryDirectory(dir=tools) as fetched:
            shutil.copy(f"{HERE}/java/pom.xml", fetched)
            subprocess.run(
                ["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=jars"],
                cwd=fetched,
                env=os.environ | {"MAVEN_OPTS": " ".join(QUICK_JVM)},
                check=True,
            )
            with contextlib.suppress(OSError):  # the linter's own test may have come first
                os.rename(fetched + "/jars", jars)
    yield run(
        [
            "java",
            *QUICK_JVM,
            "-cp",
            jars + "/*",
            "com.puppycrawl.tools.checkstyle.Main",
            "-c",
            f"{HERE}/java/checkstyle.xml",
            *files,
        ],
        root,
    )

    # The build of the test programs fails on a warning, and has the libraries for the other projects.
    yield run([f"{HERE}/../clients/java/build", out], root)
    projects = {}
    for f in files:
        project = "clients/java" if f.startswith("clients/java/") else f.partition("/src/main/")[0]
        projects.setdefault(project, []).append(f)
    for project, sources in projects.items():
        pom = pathlib.Path(root, project, "pom.xml")
        if project == "clients/java" or pom.is_file() and "invalid.treaty" in pom.read_text():
            with tempfile.TemporaryDirectory(prefix="lint-") as classes:
                yield run(
                    [
                        "javac",
                        *("-J" + option for option in QUICK_JVM),
                        *JAVAC,
                        "-d",
                        classes,
                        "-cp",
                        f"{out}/boot4/jars/*:{jars}/*",
                        *sources,
                    ],
                    root,
                )


def lint_python(root, build, files):
    tools = python_env(os.path.join(os.path.dirname(build), "lint"), os.path.join(HERE, "requirements.txt"))
    yield run([tools + "/ruff", "check", *RUFF, *files], root)
    product = [f for f in files if not f.startswith("tests/")]
    # These have modules with the same names as others, so mypy must see them apart.
    apart = [f for f in product if f.startswith("packaging/")]
    if apart:
        yield run([tools + "/mypy", *MYPY, *apart, f"{HERE}/../python_env.py"], root)
    if rest := [f for f in product if f not in apart]:
        yield run([tools + "/mypy", *MYPY, *rest], root)


def lint_shell(root, build, files):
    if not shutil.which("shellcheck"):
        sys.exit("lint: shellcheck is missing; run `scripts/setup slow`")
    yield run(
        [
            "shellcheck",
            "--norc",
            "--format=gcc",
            "--external-sources",
            "--check-sourced",
            "--source-path=SCRIPTDIR",
            *files,
        ],
        root,
    )
    for path in files:
        for number, line in enumerate(pathlib.Path(root, path).read_text().splitlines(), 1):
            if re.fullmatch(r"\s*# shellcheck disable=\S+\s*", line):
                yield False, f"{path}:{number}: give the reason for this suppression, behind a further #\n"


def lint_sql(root, build, files):
    found = plpgsql.findings(root, files)
    yield not found, "".join(line + "\n" for line in found)


def lint_typescript(root, build, files):
    """In a copy beside the console's packages, where imports have their types."""
    console = os.path.join(root, "tc/console")
    out = os.path.join(os.path.dirname(build), "console")
    if not os.path.exists(out + "/node_modules/eslint"):
        sys.exit(f"lint: {out} has no eslint; build the console first")
    with tempfile.TemporaryDirectory(prefix="lint-", dir=out) as copy:
        shutil.copytree(console, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("node_modules", "dist"))
        # Files from elsewhere keep their paths below this folder.
        rest = copy + "/repository"
        inside = []
        for f in files:
            if f.startswith("tc/console/"):
                inside.append(os.path.relpath(f, "tc/console"))
            else:
                os.makedirs(os.path.dirname(f"{rest}/{f}"), exist_ok=True)
                inside.append(shutil.copy(os.path.join(root, f), f"{rest}/{f}"))
        results = [
            *check_ts_package(root, build, rest),
            run([out + "/node_modules/.bin/eslint", "--max-warnings=0", *inside], copy),
        ]
        for fine, said in results:
            yield fine, said.replace(rest + "/", "").replace(copy, "tc/console")


def check_ts_package(root, build, copy):
    """Gives the copies of the client package and of its tests their types, which
    eslint needs too, and runs tsc on the package."""
    folders = [f for f in (TS_PACKAGE, TS_SERVICE) if os.path.isdir(f"{copy}/{f}")]
    if not folders:
        return
    out = os.path.join(os.path.dirname(build), TS_PACKAGE)
    yield run([f"{HERE}/../../{TS_SERVICE}/build", out], root)
    for folder in folders:
        for name in ("package.json", "tsconfig.json"):
            shutil.copy(f"{root}/{folder}/{name}", f"{copy}/{folder}")
        os.symlink(out + "/app/node_modules", f"{copy}/{folder}/node_modules")
    if os.path.isdir(f"{copy}/{TS_PACKAGE}/test"):  # `npm test` runs tsc on these
        shutil.copy(f"{root}/{TS_PACKAGE}/test/tsconfig.json", f"{copy}/{TS_PACKAGE}/test")
    if TS_PACKAGE in folders:
        yield run([out + "/app/node_modules/.bin/tsc", "--noEmit", "-p", TS_PACKAGE], copy)


LINT = {
    "c": lint_c,
    "go": lint_go,
    "java": lint_java,
    "python": lint_python,
    "shell": lint_shell,
    "sql": lint_sql,
    "typescript": lint_typescript,
}


def main(root, build, language):
    root, build = os.path.abspath(root), os.path.abspath(build)
    files = new_files(root, language)
    content = True
    if files:
        for fine, said in LINT[language](root, build, files):
            content = content and fine
            if not fine:
                print(said.replace(root + "/", ""), end="")
    print(f"{len(files)} new files, " + ("no finding" if content else "see above"))
    return 0 if content else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:4]))
