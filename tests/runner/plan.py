#!/usr/bin/env python3
"""Writes a folder for ctest, with those of a suite's tests that this run has.

usage: plan.py SUITE FOLDER [--without-modes]

Each test runs under cputime.py, which appends to FOLDER/times.txt. The longest ones start first.
SHARE=N selects one share and the changed tests; the default is all. FOLDER/over_budget.txt then names
the changed tests that are left out.
--without-modes leaves out what the suite `modes` runs.
"""

import os
import sys
from pathlib import Path

sys.dont_write_bytecode = True
import shares  # noqa: E402
from series import SHARES, Series  # noqa: E402
from sources import Sources  # noqa: E402
from suites import SUITES, list_tests  # noqa: E402


def quoted(*words):
    return " ".join(f"[==[{';'.join(word) if isinstance(word, list) else word}]==]" for word in words)


def main(name, folder, *options):
    suite, series, costs = SUITES[name], Series(shares.ROOT), shares.read_costs()
    build = shares.ROOT / "build" / suite.preset
    everything = list_tests(build)
    chosen = tests = suite.select(everything, "--without-modes" in options)
    share = os.environ.get("SHARE") or "all"
    over_budget = []
    if share != "all" and name in shares.SLOW:
        # Each suite must divide the one budget alike, and only the preset dev builds every test.
        dev = shares.ROOT / "build/dev"
        built = everything if build == dev else list_tests(dev)
        is_changed = Sources(shares.ROOT, dev, built).is_changed
        changed, over_budget = shares.fit_changed(built, int(share), costs, series.changes(), is_changed)
        chosen = shares.select(name, tests, int(share), costs, changed)
    left_out = [test for test in tests if test not in chosen]
    number = series.number if share == "all" else int(share)
    # A share's test runs for every fourth number, so the number itself would give it the same half each time.
    offset = os.environ.get("OFFSET") or (number // SHARES if name in shares.SLOW else number)

    folder = Path(folder).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "times.txt").write_text("")
    (folder / "left_out.txt").write_text("".join(test.name + "\n" for test in left_out))
    (folder / "over_budget.txt").write_text("".join(t.name + "\n" for t in left_out if suite.key(t) in over_budget))
    launcher = sys.executable, "-IS", Path(__file__).resolve().with_name("cputime.py"), folder / "times.txt"
    with open(folder / "CTestTestfile.cmake", "w") as file:
        for test in chosen:
            variables = [f"OFFSET={offset}", f"SHARE={share if shares.divides_itself(test) else 'all'}"]
            properties = test.properties | {"ENVIRONMENT": variables + test.properties.get("ENVIRONMENT", [])}
            if cost := costs.get(suite.key(test)):
                properties["COST"] = cost.elapsed_s
            file.write(f"add_test({quoted(test.name, *launcher, test.name, *test.command)})\n")
            for each in properties.items():
                file.write(f"set_tests_properties({quoted(test.name)} PROPERTIES {quoted(*each)})\n")


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
