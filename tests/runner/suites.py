"""Which of ctest's tests each suite has. CONTRIBUTING.md describes them, and scripts/test runs them."""

import json
import re
import subprocess
from typing import NamedTuple

# Each mode once on real servers.
MODES = (
    r"live/(tcc_test|saga_test|msg_order_test|xa_program_test|mixed_test|crash_test|proxy_sql_side|capture_guard_short)"
    r"|clients/python_short|conformance/(capture|proxy-mariadb)|demo/embedded"
)
# These are slow under the sanitizer, so only asan_sim runs them there.
SWEEPS = r"(fault/(store|core_saga)|unit/(store_finished|store_reader|sqlparse_script|saga_random)_test).*"


class Test(NamedTuple):
    name: str
    command: list[str]
    properties: dict


class Suite(NamedTuple):
    preset: str
    labels: set[str]
    only: str = ".*"
    but: str = ""

    def select(self, tests, without_modes):
        but = f"{self.but}|{MODES}" if without_modes and self.preset == "dev" and self.only != MODES else self.but
        return [
            test
            for test in tests
            if self.labels.intersection(test.properties.get("LABELS", ()))
            and re.fullmatch(self.only, test.name)
            and not re.fullmatch(but, test.name)
        ]

    def key(self, test):
        """The test's name in costs.txt."""
        return test.name if self.preset == "dev" else f"{self.preset}:{test.name}"


# The suites that CI divides into shares.
SLOW = {
    **{name: Suite("dev", {name}) for name in "live conformance demo long clients mysql console".split()},
    "asan_fault": Suite("asan", {"fault"}, but=SWEEPS),
    "asan": Suite("asan", {"unit", "listeners"}, but=SWEEPS),
}
# The suites that CI runs whole.
WHOLE = {
    "tidy": Suite("dev", {"tidy", "install"}),
    "packages": Suite("dev", {"packages"}),
    "lint": Suite("dev", {"lint"}),
    "unit": Suite("dev", {"unit"}),
    "fault": Suite("dev", {"fault"}),
    "sim": Suite("dev", {"sim"}),
    "modes": Suite("dev", {"live", "conformance", "demo"}, only=MODES),
}
SOAK = {
    "asan_sim": Suite("asan", {"unit", "fault", "sim"}),
    "tsan": Suite("tsan", {"tsan"}),
    "extra": Suite("dev", {"extra"}),
    "oracle": Suite("oracle", {"oracle"}),
}
SUITES = SLOW | WHOLE | SOAK


def list_tests(build):
    """ctest gives no command for a program that is not built, so such a test fails when it is run."""
    listed = json.loads(subprocess.check_output(["ctest", "--test-dir", build, "--show-only=json-v1"]))
    return [
        Test(test["name"], test.get("command", ["not-built"]), {p["name"]: p["value"] for p in test["properties"]})
        for test in listed["tests"]
    ]
