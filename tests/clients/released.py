#!/usr/bin/env python3
"""Runs the last release's own cases for a package, taken from git history, against this build's servers.

usage: released.py BUILD_DIR LANGUAGE

The cases run twice: with the release's own package, and with today's.
The short form runs a language's first service, and leaves out the slowest cases and some ways.
Of the release's own packages, it runs only Go's.
WHOLE=1 runs every case. SHARE=N runs one share of the short form.
"""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path.append(str(ROOT / "tests"))
from runner.series import SHARES  # noqa: E402

RELEASE, COMMIT = "0.9.0", "a720dfe4"
# The release's tests choose their own setup and libraries.
DROPPED_VARIABLES = ("CAPTURE_NATIVE", "LONG", "ROUNDS", "WAYS", "NEWEST", "OLDEST", "OFFSET", "SHARE")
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
# These ask for a behaviour, a treatyd or capture's functions from before that release. So do most of the extras.
ABOUT_EARLIER_RELEASES = [
    "-extras",
    "-compat",
    "-a_wait_for_the_own_caller_fails_only_with_0_9",
    "-an_old_coordinator_has_no_queue",
    "-escape_only_warns_once_below_0_7",
    "-mark_rules_only_warn_once_at_0_7",
    "-receipt_is_not_asked_of_listed_targets_or_by_older_callers",
    "-receipt_keys_are_closed_one_by_one_for_an_older_coordinator",
    "-repeated_conflicts_name_the_queue_once",
    "-saga_code_refuses_options_that_its_coordinator_would_ignore",
    "-the_coordinators_url_alone_selects_the_level",
    "-the_test_mode_fails_a_block_that_leaves_a_write_open",
    "-with_older_functions_a_locking_read_warns_once_and_waits_after_the_upgrade",
]
FIRST_SERVICE = {"python": "asgi", "go": "service", "typescript": "service", "java": "service"}
# The changelog's upgrade steps, applied to the release's test services before they meet today's package.
# They must change no assertion about 0.9.0's behaviour: a failing one is a broken promise.
REPLACEMENTS = [
    # A block only reads from an unlisted origin.
    (
        "cases.py",
        '    if has_level("0.7"):  # a redirected',
        '    call[1]["method"] = "GET"\n    if has_level("0.7"):  # a redirected',
    ),
    (
        "error_cases.py",
        's.run(block(crash, send), error="rejected", servers=[tc.url], token=token, compat="0.8")',
        "pass",
    ),
    ("go/steps.go", "Servers: options.Servers", 'CoordinatorURL: strings.Join(options.Servers, ",")'),
    ("go/steps.go", " Compat: options.Compat,", ""),
    (
        "java/src/service/Steps.java",
        '.servers(options.texts("servers"))',
        '.coordinatorUrl(String.join(",", options.texts("servers")))',
    ),
    ("java/src/service/Steps.java", '.compat(options.text("compat"))', ""),
    ("java/src/service/Service.java", "null, false));", "null));"),  # a private class
    ("java/build", '"$here"/src/*/*.java "$here/$boot"/*/*.java', '"$here"/src/service/*.java'),
    (
        "python/steps.py",
        '    if "retry_ms"',
        '    if "servers" in settings:\n        settings["coordinator_url"] = ",".join(settings.pop("servers"))\n    if "retry_ms"',
    ),
    ("typescript/service.ts", "servers: client?.servers,", "coordinatorUrl: client?.servers?.join(),"),
    ("typescript/service.ts", ", compat: client?.compat", ""),
    ("typescript/service.ts", " type Compat,", ""),
    ("typescript/service.ts", "; compat?: Compat", ""),
    ("typescript/tsconfig.json", '"*.ts", "*.cts"', '"service.ts"'),
]


def replace(tree: Path, path: str, old: str, new: str) -> None:
    source = tree / "tests/clients" / path
    assert old in source.read_text(), (path, old)
    source.write_text(source.read_text().replace(old, new))


def export(tree: Path) -> Path:
    """Puts the release's packages and tests into the tree. Its folder build/ stays, with the installed drivers."""
    paths = "LICENSE", "clients", "docs", "samples", "scripts", "tests"
    tree.mkdir(parents=True, exist_ok=True)
    for path in paths:
        shutil.rmtree(tree / path, ignore_errors=True)
    archive = subprocess.run(["git", "archive", COMMIT, *paths], cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"cannot read the commit {COMMIT}; this test needs the clone's history (git fetch --unshallow)")
    subprocess.run(["tar", "-x", "-C", tree], input=archive.stdout, check=True)
    replace(tree, "world.py", "/proxy/treaty-proxy", "/bin/treaty-proxy")  # the release's build had a link there
    # As the changelog says, targets without receipts are declared: the mock's relays drop them.
    replace(tree, "world.py", '"--http-targets",', '"--no-receipt-targets", world.peer.url, "--http-targets",')
    # As the changelog says, tokens that steer the same work get one name: the cases begin some with the local token.
    replace(tree, "world.py", '"label": "cases"', '"label": "local"')
    # Python 3.15 takes this argument of sqlite3.connect() only by name.
    replace(tree, "world.py", '"/sqlite.db", LIMIT_S', '"/sqlite.db", timeout=LIMIT_S')
    replace(tree, "python/on_wsgi.py", 'ENV["SQLITE_PATH"], 60', 'ENV["SQLITE_PATH"], timeout=60')
    # One case needs a row lock that capture cannot see. As the changelog says, a function's lock now waits.
    function = "FUNCTION lock_item(id text) RETURNS int LANGUAGE sql AS 'SELECT n FROM items WHERE id = $1 FOR UPDATE'"
    replace(tree, "direct_world.py", function, "VIEW locked_items AS SELECT * FROM items FOR UPDATE")
    replace(tree, "direct_cases.py", "SELECT lock_item('{p}')", "SELECT n FROM locked_items WHERE id = '{p}'")
    return tree


def upgrade_packages(tree: Path) -> Path:
    """Gives an exported tree today's packages."""
    shutil.rmtree(tree / "clients")
    shutil.copytree(ROOT / "clients", tree / "clients", ignore=shutil.ignore_patterns("node_modules", "dist", "target"))
    for replacement in REPLACEMENTS:
        replace(tree, *replacement)
    return tree


def build_service(tree: Path, language: str) -> Path:
    """The language's first test service."""
    out = tree / "build/clients" / language
    out.mkdir(parents=True, exist_ok=True)
    subprocess.run([tree / "tests/clients" / language / "build", out], check=True)
    return out / ("service-asgi" if language == "python" else "service")


def words_of_share(tree: Path, share: str) -> list[str]:
    if share == "all":
        return []
    lister = "import run; print(*(case.__name__ for case in run.cases.CASES))"
    cases = subprocess.check_output([sys.executable, "-Bc", lister], cwd=tree / "tests/clients", text=True).split()
    return cases[int(share) % SHARES :: SHARES]


def main(build: str, language: str) -> int:
    tree = export(ROOT / f"build/released/{COMMIT}-{language}")
    env = {name: value for name, value in os.environ.items() if name not in DROPPED_VARIABLES}
    whole = env.get("WHOLE")
    share = words_of_share(tree, os.environ.get("SHARE") or "all")
    words = [language] if whole else [f"{language}/{FIRST_SERVICE[language]}", *SLOW, *share]

    def run(title: str, ways: str) -> int:
        print(f"--- the tests of {RELEASE}, with {title}", flush=True)
        began = time.monotonic()
        status = subprocess.run(
            [sys.executable, tree / "tests/clients/run.py", os.path.abspath(build), *words, *ABOUT_EARLIER_RELEASES],
            env=env if whole else env | {"WAYS": ways},
            check=False,
        ).returncode
        print(f"--- {'FAILED' if status else 'passed'} with {title}, in {time.monotonic() - began:.0f} s", flush=True)
        return status

    # On a direct connection, the package itself calls capture's functions, which are this build's.
    # The packages send the same requests and statements, and Go runs them fastest.
    status = run("its own package", "proxy,direct") if whole or language == "go" else 0
    upgrade_packages(tree)
    return run("today's package", "proxy") or status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 3 else __doc__)
