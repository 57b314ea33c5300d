#!/usr/bin/env python3
"""Divides the slow tests into shares, of which each run of CI has one.

usage: shares.py record [--balance]

`record` copies the times of the suites' last runs into tests/costs.txt, and gives each new test to the
cheapest share. Run it after `SHARE=all .ci/run`. --balance deals all tests anew, which can make one wait
longer for its turn.
"""

import re
import sys
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
from series import SHARES  # noqa: E402
from suites import SLOW, WHOLE, list_tests  # noqa: E402

ROOT = Path(__file__).resolve().parents[2]
COSTS = ROOT / "tests/costs.txt"
HEAD = """# Each test of CI: its CPU seconds with those of its servers, its elapsed seconds beside
# other tests, and its share. Every run has a test marked *, and one that is not listed.
# `tests/runner/shares.py record` writes this file.
"""
CHANGED_CPU_S = 20 * 60  # for the changed tests of other shares
# Every run has a test of each suite, and one of each of these kinds. `make test` has a kill -9.
NATIVE = [f"live/capture_{name}_native" for name in "reads waits guard direct kept_locks short_paths".split()]
KINDS = {
    "live": [r"live/(relay|relay_nats|consume)_test"],
    "long": [r"live/(fault_kill|store_pg_crash|partition)_test|live/cluster_.*", *NATIVE],
    "clients": [
        *(f"clients/{language}_.*" for language in ("python", "go", "typescript", "java")),
        "clients/released_.*",
        "isolation/anomalies_native",
    ],
    "mysql": [r"conformance/mysql_short|random/mysql|mysql/proxy.*(?<!large)", r".*postgresql18|mysql/capture_.*"],
    "console": [r"console/(?!code|id_token).*"],
}


class Cost(NamedTuple):
    cpu_s: float
    elapsed_s: float
    share: str


def read_costs():
    rows = [line.split() for line in COSTS.read_text().splitlines() if not line.startswith("#")]
    return {key: Cost(float(cpu), float(elapsed), share) for cpu, elapsed, share, key in rows}


def divides_itself(test):
    """Such a test gets SHARE, and runs that part of its cases."""
    return "divided" in test.properties["LABELS"]


def is_in_share(cost, number):
    """`cost` is None for a test that is not recorded."""
    return not cost or cost.share in ("*", str(number % SHARES))


def fit_changed(tests, number, costs, changes, is_changed):
    """Returns the keys of the changed tests of other shares: those that fit the budget, and those that do not.

    The budget is for all slow suites together. The newest change gets it first, and of its tests the cheapest.
    """
    waiting = {
        suite.key(test): test
        for suite in SLOW.values()
        for test in suite.select(tests, without_modes=True)
        if not is_in_share(costs.get(suite.key(test)), number)
    }
    taken, left_out, budget_s = [], [], CHANGED_CPU_S
    for files in changes:
        for key in sorted((key for key, test in waiting.items() if is_changed(test, files)), key=costs.get):
            del waiting[key]
            if costs[key].cpu_s <= budget_s:
                budget_s -= costs[key].cpu_s
                taken.append(key)
            else:
                left_out.append(key)
    return taken, left_out


def select(name, tests, number, costs, changed_keys):
    """Those of a suite's tests that the run with this number has."""
    if name not in SLOW:
        return tests
    key = SLOW[name].key
    cost = {test.name: costs.get(key(test), Cost(0, 0, "*")) for test in tests}
    chosen = {t.name for t in tests if is_in_share(cost[t.name], number) or key(t) in changed_keys}
    for kind in *KINDS.get(name, ()), ".*":
        fitting = [test.name for test in tests if re.fullmatch(kind, test.name)]
        if fitting and chosen.isdisjoint(fitting):
            chosen.add(min(fitting, key=lambda each: cost[each].cpu_s))
    return [test for test in tests if test.name in chosen]


def record(balances):
    tests, old, costs = list_tests(ROOT / "build/dev"), read_costs(), {}
    for name, suite in (WHOLE | SLOW).items():
        times = ROOT / f"build/test-runs/{name}/times.txt"
        measured = {row[2]: row[:2] for row in map(str.split, times.read_text().splitlines())} if times.exists() else {}
        for test in suite.select(tests, without_modes=True):
            cost = old.get(key := suite.key(test))
            if test.name in measured:
                cost = Cost(*map(float, measured[test.name]), cost.share if cost else "*")
            if cost and (name in WHOLE or divides_itself(test)):
                costs[key] = cost._replace(share="*")
            elif cost:
                costs[key] = cost._replace(share="") if balances or cost.share == "*" else cost
    loads = {str(n): sum(cost.cpu_s for cost in costs.values() if cost.share == str(n)) for n in range(SHARES)}
    for key, cost in sorted(costs.items(), key=lambda item: -item[1].cpu_s):
        if not cost.share:
            costs[key] = cost._replace(share=min(loads, key=loads.get))
            loads[costs[key].share] += cost.cpu_s
    COSTS.write_text(HEAD + "".join(f"{c[0]:6.1f} {c[1]:4.0f} {c[2]} {key}\n" for key, c in sorted(costs.items())))
    print(*(f"share {share}: {load:.0f} CPU seconds" for share, load in loads.items()), sep="\n")


if __name__ == "__main__":
    if sys.argv[1:] not in (["record"], ["record", "--balance"]):
        sys.exit(__doc__)
    record("--balance" in sys.argv)
