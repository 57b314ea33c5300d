#!/usr/bin/env python3
"""`make demo` as a newcomer sees it on a terminal; then into a pipe, without PostgreSQL and with wrong results.

embedded.py DEMO BUILD REPORT
"""

import contextlib
import json
import os
import pty
import re
import runpy
import subprocess
import sys
import tempfile

# A lamp costs 30. The columns are before, during and after a purchase that commits, and one that is declined.
AT_ONCE = {"wallet": "100 70 70 | 70 40 70", "stock": "10 9 9 | 9 8 9"}
STORIES = {
    "AT": {**AT_ONCE, "order": "none paid paid | none paid none", "undo records": "0 3 0 | 0 3 0"},
    "TCC": {
        **AT_ONCE,
        "frozen money": "0 30 0 | 0 30 0",
        "frozen stock": "0 1 0 | 0 1 0",
        "order": "none pending paid | none pending cancelled",
    },
    "SAGA": {**AT_ONCE, "order": "none none paid | none none none"},
    "XA": {
        "wallet": "100 100 70 | 70 70 70",
        "stock": "10 10 9 | 9 9 9",
        "order": "none none paid | none none none",
        "prepared": "0 3 0 | 0 3 0",
    },
}
MODES = "AT TCC XA SAGA MACHINE MSG DELAY MIXED EVENTS".split()


def stories_in(text):
    return {
        mode: {label: " ".join(cells.split()) for label, cells in re.findall(r"^  (\w+(?: \w+)?)  +(.*)", body, re.M)}
        for mode, body in re.findall(r"^([A-Z]+) \((.*?)\n\n", text, re.M | re.S)
    }


def test_a_terminal_shows_the_purchases_progress_and_a_line_for_each_mode(demo, build, report):
    ours, theirs = pty.openpty()
    process = subprocess.Popen(
        [demo, "--build", build, "--report", report], stdout=theirs, stderr=theirs, env={**os.environ, "TERM": "xterm"}
    )
    os.close(theirs)
    raw = b""
    with contextlib.suppress(OSError):  # EIO: the terminal has no writer left
        while chunk := os.read(ours, 65536):
            raw += chunk
    text = re.sub(r"[^\n]*\r\x1b\[K", "", raw.decode().replace("\r\n", "\n"))
    print(text)
    assert process.wait() == 0
    with open(report, encoding="utf-8") as f:
        modes = [row["mode"] for row in json.load(f)["scenarios"]]
    assert len(modes) > 200
    assert stories_in(text) == STORIES
    counts = re.findall(r"^  ok  ([A-Z]+) +(\d+) of +\2 as expected", text, re.M)
    assert counts == [(mode, str(modes.count(mode))) for mode in MODES]
    steps = {int(n) for n in re.findall(rf"\] (\d+) of {len(modes)} scenarios", raw.decode())}
    assert steps >= set(range(1, len(modes) + 1)) and "scenarios" not in text
    lines = [line for line in text.splitlines() if "report in" not in line]
    assert len(lines) <= 75 and max(map(len, lines)) <= 80
    assert re.search(r"money +([\d,]+) before, +\1 after.*Try next\n  make demo KEEP=1", text, re.S)


def run_with_wrong_scenarios(demo, *args):
    """In a process of its own, as the demo's main() takes over the signals."""
    main = runpy.run_path(demo)["main"]
    import matrix
    import scenarios

    matrix.SCENARIOS.clear()
    matrix.scenario("a right one", "committed", "at xa")(scenarios.success)
    matrix.scenario("a wrong ending", "committed")(scenarios.poor)
    matrix.scenario("a broken one", "committed")(lambda stack: matrix.check(False, "the check's own words"))
    matrix.scenario("lost money", "done")(lambda stack: scenarios.write_wallet(stack, "u3", 1) or "done")
    sys.argv = [demo, *args]
    sys.exit(main())


def test_a_pipe_gets_wrong_results_in_full_and_the_command_for_xa(demo, build, report):
    with tempfile.TemporaryDirectory() as folder:
        done = subprocess.run(
            [sys.executable, __file__, "--wrong", demo, "--build", build, "--report", f"{folder}/report.json"],
            stdout=subprocess.PIPE,
            env={**os.environ, "SERVERS_POSTGRESQL": "none", "TMPDIR": folder},
        )
    text = done.stdout.decode()
    print(text)
    assert done.returncode == 1 and "\r" not in text and "\x1b" not in text
    assert stories_in(text)["AT"] == STORIES["AT"]
    for pattern in (
        r"^XA \([^|]*\n  Not run: .*make demo MODE=xa$",
        r"^OFF +AT +a wrong ending +rolled back .*balance too low\n +expected: committed$",
        r"^Traceback.*\n(  .*\n)+AssertionError: the check's own words$",
        r"^OFF +AT +lost money .*NOT CONSERVED",
        r"^  OFF AT +1 of +4 as expected",
        r"^SOMETHING IS OFF",
    ):
        assert re.search(pattern, text, re.M), pattern
    assert "a right one" not in text


if __name__ == "__main__":
    if sys.argv[1] == "--wrong":
        run_with_wrong_scenarios(*sys.argv[2:])
    test_a_terminal_shows_the_purchases_progress_and_a_line_for_each_mode(*sys.argv[1:])
    test_a_pipe_gets_wrong_results_in_full_and_the_command_for_xa(*sys.argv[1:])
