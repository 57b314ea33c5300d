#!/usr/bin/env python3
"""The checkout in Django, Go and Node.js: a few scenarios pass, --keep leaves what it
says, and Ctrl-C leaves neither a process nor a file. scripts/soak runs all scenarios.

  polyglot.py DEMO BUILD REPORT
"""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile

import interrupted
import keep

SCENARIOS = (
    "success",
    "the same checkout twice",
    "balance too low",
    "timeout",
    "two buyers of the last item",
    "an answer lost on the network",
    "a request that comes after the end",
    "a repeat with another wallet and item",
    "one token for two buyers",
    "a gateway repeats a call to user",
    "a gateway answers 200 for user",
    "goods killed before its commit",
    "order proxy killed after its rollback",
    "user proxy killed once it has registered",
    "goods proxy killed before its rollback",
    "saga as code: confirmed",
    "saga as code: cancelled and killed",
    "saga as code: a gateway answers a step",
)


def check_what_is_kept(text):
    left = dict(re.findall(r"^  (\S+:\d+)  (hung|undecided)", text, re.M))
    listed = keep.copied(text)
    if sorted(left.values()) != ["hung", "undecided"] or not all(
        (xid in listed) == (state == "hung") for xid, state in left.items()
    ):
        sys.exit(f"the transactions that it names are not there:\n{text}\n{listed}")
    curl = re.search(r"^  (curl .*/checkout .*)$", text, re.M)[1]
    if "order" not in json.loads(subprocess.check_output(curl, shell=True)):
        sys.exit("this buys nothing: " + curl)


def main(demo, build, report):
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o711)
        process = subprocess.Popen(
            [
                demo,
                "--build",
                build,
                "--services",
                "polyglot",
                "--keep",
                "--report",
                report,
                *(f"--only={name}" for name in SCENARIOS),
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "TMPDIR": folder, "PYTHONUNBUFFERED": "1"},
        )
        try:
            text = keep.said(process)
            print(text)
            check_what_is_kept(text)
        finally:
            process.send_signal(signal.SIGINT)
            print(process.communicate()[0])
        if process.returncode != 0 or len(re.findall(r"^ok ", text, re.M)) != len(SCENARIOS):
            sys.exit(f"not every scenario passed; the demo ended with {process.returncode}")
        left = [*interrupted.running(folder), *os.listdir(folder)]
        if left:
            sys.exit("it left:\n" + "\n".join(left))


if __name__ == "__main__":
    main(*sys.argv[1:])
