#!/usr/bin/env python3
"""Runs a release's own package tests, taken from git history, against this build's servers.

usage: released.py BUILD_DIR LANGUAGE [RELEASE]

RELEASE is a version; the default is the last. The tests run twice: with the release's own package, and with today's.
The short form runs a language's first service, and leaves out the slowest cases, some ways and some of Python's extras.
Of the release's own packages, it runs only Go's. The cases set TREATY_COMPAT as that release did.
WHOLE=1 runs everything. SHARE=N runs one share of the short form.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path += [str(ROOT / "tests"), str(ROOT / "tests/live/script")]
from level import ADVISED  # noqa: E402
from runner.series import SHARES  # noqa: E402

RELEASES = {"0.4.0": "16aaf0e8", "0.5.0": "911d5b97", "0.6.0": "8f06ba67", "0.7.0": "6984afe7", "0.8.0": "d8633cef"}
# A release's tests choose their own levels and libraries.
DROPPED_VARIABLES = (
    "CAPTURE_NATIVE",
    "LEVEL",
    "READS",
    "TREATY_COMPAT",
    "LONG",
    "ROUNDS",
    "WAYS",
    "NEWEST",
    "OLDEST",
    "OFFSET",
    "SHARE",
)
# Words for run.py. Today's tests have these cases too.
SLOW = [
    "-saga_code_survives",
    "-any_",
    "-ledger",
    "-shop_counts",
    "-hung",
    "-hangs",
    "-outlasts",
    "-counts_only",
    "-in_a_pool",
    "-stays_open",
    "-compat_values",
    "-never_overlaps",
    "-evictions",
    "-faulty_relay",
    "-with_an_at_branch",
    "-round_trips",
    "-queues_for_a_held_row",
    "-nobody_presents",
    "-holder_hides",
    "-fallback_swallows",
    "-attempts_are_used_up",
    "-gateways_page",
    "-follows_the_blocks",
    "-keys_are_bounded",
    "-marked_unless",
    "-receipt_survives",
    "-[mysql]",
    "-[sqlite]",
]
PYTHON_EXTRAS = "package_test"  # they run twice on one database, which guide_test cannot
FIRST_SERVICE = {"python": "asgi", "go": "service", "typescript": "service", "java": "service"}
# Text that is appended to a release's files before they meet today's package. It may complete a
# test's own scaffolding, but must change no assertion: a failing one is a broken promise.
ADDITIONS = {
    # The mock lacks this method of its interface, which CreateTable now calls.
    "0.4.0": {
        "go/barrier_test.go": 'func (*statementLog) QueryString(context.Context, int, string, ...any) (string, error) { return "", nil }'
    },
}
# Replacements of the same kind.
REPLACEMENTS = {
    "0.6.0": {
        # Its example of an unknown level has become a known one.
        "compat_cases.py": ('"0.7"', '"0.99"'),
        # The mock sets a private flag, which now holds a level.
        "python/direct_test.py": ('"opted_in", True', '"opted_in", treaty._coordinator.Compat.V0_6'),
        # It lists the private classifier's fields, which have grown by one.
        "python/spec_test.py": ('name != "kind"', 'name not in ("kind", "scans")'),
    },
    "0.7.0": {
        # It scans the private lists of behaviours, which have gained a level. Those of its own levels must still match.
        "compat_cases.py": ("re.findall(pattern, source)}", 're.findall(pattern, source) if "0." + minor in VALUES}'),
        # It imports a private class, which has moved.
        "java/src/openinview/Retries.java": ("internal.HibernateNames", "internal.jpa.HibernateNames"),
    },
}
REPLACEMENTS["0.8.0"] = REPLACEMENTS["0.7.0"]
# These tests find a hint for people by its level, and each hint names the newest one.
HINTS = {
    "escape_cases.py": 'sum("TREATY_COMPAT=0.7',
    "queue_cases.py": "set TREATY_COMPAT=0.6",
    "tcc_cases.py": '"TREATY_COMPAT=0.7',
}
# From 0.8.0 on, they take that level from a constant.
NAMED_HINTS = dict.fromkeys(("escape_cases.py", "mark_cases.py", "queue_cases.py", "tcc_cases.py"), "COMPAT=")


def export(commit: str, tree: Path, *paths: str) -> None:
    """Replaces those paths in the tree. Its folder build/ stays, with the installed drivers."""
    for path in paths:
        shutil.rmtree(tree / path, ignore_errors=True)
    archive = subprocess.run(["git", "archive", commit, *paths], cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"cannot read the commit {commit}; this test needs the clone's history (git fetch --unshallow)")
    subprocess.run(["tar", "-x", "-C", tree], input=archive.stdout, check=True)


def allow_source_folders(tree: Path) -> None:
    """A release's script hashes the TypeScript package's sources, and fails on a folder among them."""
    script = tree / "tests/clients/typescript/build"
    script.write_text(script.read_text().replace('"src/*"', '"src/**/*.ts"'))


def synchronize_racing_steps(tree: Path) -> None:
    """A release's Go service leaves the order of two goroutines to the scheduler, so it gets today's lines for them."""
    path, race = "tests/clients/go/order_saga.go", re.compile(r"if item\.Race != nil \{.*?<-ended\)", re.S)
    (synchronized,) = race.findall((ROOT / path).read_text())
    if (source := tree / path).exists():
        source.write_text(race.sub(lambda _: synchronized, source.read_text()))


def upgrade_guides_pom(tree: Path, release: str) -> None:
    """The pom.xml in a release's guide names that release's starter, so Maven would not take today's."""
    version = re.findall(r"<version>.*?</version>", (ROOT / "clients/java/pom.xml").read_text())[0]
    for guide in tree.glob("docs/*/java.md"):
        guide.write_text(guide.read_text().replace(f"<version>{release}</version>", version))


def words_of_share(tree: Path, language: str, share: str) -> list[str]:
    """The release's run.py knows no shares, so it gets the names of the cases and modules."""
    if share == "all":
        return []
    folder = tree / "tests/clients"
    lister = "import run; print(*(case.__name__ for case in run.cases.CASES))"
    cases = subprocess.check_output([sys.executable, "-Bc", lister], cwd=folder, text=True).split()
    modules = subprocess.check_output([folder / language / "check", tree], text=True).split()
    return [*cases, *("extras/" + module for module in modules)][int(share) % SHARES :: SHARES]


def main(build: str, language: str, release: str = [*RELEASES][-1]) -> int:
    tree = ROOT / f"build/released/{RELEASES[release]}-{language}"
    tree.mkdir(parents=True, exist_ok=True)
    export(RELEASES[release], tree, "LICENSE", "clients", "docs", "samples", "scripts", "tests")
    synchronize_racing_steps(tree)
    env = {name: value for name, value in os.environ.items() if name not in DROPPED_VARIABLES}
    whole = env.get("WHOLE")
    share = words_of_share(tree, language, os.environ.get("SHARE") or "all")

    def run(title: str, ways: str, *short: str) -> int:
        print(f"--- the tests of {release}, with {title}", flush=True)
        began = time.monotonic()
        chosen = [word for word in share if "-extras" not in short or not word.startswith("extras/")]
        words = [language] if whole else [f"{language}/{FIRST_SERVICE[language]}", *short, *chosen]
        status = subprocess.run(
            [sys.executable, tree / "tests/clients/run.py", os.path.abspath(build), *words],
            env=env if whole else env | {"WAYS": ways, "TESTS": PYTHON_EXTRAS},
            check=False,
        ).returncode
        print(f"--- {'FAILED' if status else 'passed'} with {title}, in {time.monotonic() - began:.0f} s", flush=True)
        return status

    # On a direct connection, the package itself calls capture's functions, which are this build's.
    # The packages send the same requests and statements, and Go runs them fastest.
    status = run("its own package", "proxy,direct", *SLOW, "-extras") if whole or language == "go" else 0
    shutil.rmtree(tree / "clients")
    shutil.copytree(ROOT / "clients", tree / "clients", ignore=shutil.ignore_patterns("node_modules", "dist", "target"))
    for path, text in ADDITIONS.get(release, {}).items():
        with open(tree / "tests/clients" / path, "a", encoding="utf-8") as file:
            file.write(f"\n{text}\n")
    for path, (old, new) in REPLACEMENTS.get(release, {}).items():
        script = tree / "tests/clients" / path
        script.write_text(script.read_text().replace(old, new))
    for path, hint in HINTS.items():
        if (script := tree / "tests/clients" / path).exists():
            script.write_text(script.read_text().replace(hint, hint.rpartition("=")[0] + "=" + ADVISED))
    for path, hint in NAMED_HINTS.items():
        if (script := tree / "tests/clients" / path).exists():
            text = script.read_text().replace(hint + "{NEWEST}", hint + ADVISED)
            script.write_text(text.replace(hint + '" + NEWEST', hint + ADVISED + '"'))
    allow_source_folders(tree)
    if language == "java":
        upgrade_guides_pom(tree, release)
    if language != "python" or whole:
        return run("today's package", "proxy", *SLOW) or status
    # The cases leave retries behind, which would reach the servers that Python's extras start on the same port.
    return run("today's package", "proxy", *SLOW, "-extras") | run("today's package", "proxy", "extras") | status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
