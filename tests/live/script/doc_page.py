#!/usr/bin/env python3
"""A page of the manual is true: its commands print what it shows.

usage: doc_page.py SOURCE_DIR BUILD_DIR PAGE STEPS [SESSION]

Runs the page's commands in one bash, in a folder that looks like a clone after
`make`, and compares what they print (standard output and standard error). The
page must have at least STEPS steps. A step is one of:

  - a ```sh block, which can be pasted. It prints the ```text block that follows
    it as the next block, or else nothing;
  - a line behind "$ " in a ```console block, with its "> " continuation lines.
    It prints the lines below it;
  - a comment "<!-- run: COMMAND -->", which readers do not see. It prints nothing;
  - in a language guide, a listing. Its first line is a comment with the name of the
    file that the step writes. A guide has no block that is not run.

A block directly below "<!-- not run -->" is skipped. In expected output "…"
stands for any text within a line, and a line of only "…" for any lines. Ids,
instants, durations and the width of columns are made the same first.

The comment "<!-- new session -->" starts steps that need a shell of their own.
SESSION selects those by their number; the page begins with session 0.

The ports of PORTS are replaced by free ones, also where treatyd and treaty use
them by default; a guide names every address itself. Processes that the page leaves running are killed.
"""

import contextlib
import glob
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile

from fixture import free_port, listens, until

AGENTS, HTTP = "7090", "7091"
PORTS = [AGENTS, HTTP, "6306", "6307", "6432", *map(str, range(8080, 8090))]
TREATYD = "bin/treatyd"


def wait_for(port):
    until(f"a server listens on port {port}", lambda: listens(int(port)))


def commands(blocks):
    """[(command, what it prints)]"""
    out = []
    for block in blocks:
        for line in block.splitlines():
            if line.startswith("$ "):
                out.append([line[2:], []])
            elif line.startswith(">") and not out[-1][1]:
                out[-1][0] += "\n" + line[2:]
            else:
                out[-1][1].append(line)
    return [(command, "\n".join(said)) for command, said in out]


def save_listing(block):
    """The command that writes a listing to the file that it names."""
    name = re.match(r"(?:#|//|<!--) ([\w/.]+\.\w+)(?: -->)?\n", block)
    if not name:
        sys.exit(f"this block is not run, because it names no file:\n{block}")
    return f"cat > {name[1]} <<'END_OF_LISTING'\n{block}END_OF_LISTING"


def steps_of(text, guide=False):
    """[(command, what it prints)] of a whole page."""
    steps, previous = [], None
    for hidden, skipped, language, block in re.findall(
        r"^<!-- run: (.*?) -->$|^(<!-- not run -->\n)?```(\w*)\n(.*?)^```", text, re.S | re.M
    ):
        if hidden:
            steps.append((hidden, ""))
        elif skipped and not guide:
            language = None
        elif language == "console":
            steps += commands([block])
        elif language == "sh":
            steps.append((block.rstrip(), ""))
        elif language == "text" and previous == "sh":
            steps[-1] = (steps[-1][0], block)
        elif guide:
            steps.append((save_listing(block), ""))
        previous = language
    return steps


def same(text):
    """Without what differs from run to run."""
    text = re.sub(
        r"\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?Z?|"
        r"\b\d\d:\d\d:\d\d(\.\d+)?",
        "TIME",
        text,
    )
    text = re.sub(r"\b\d+(\.\d+)? ?(us|ms|s)\b", "DURATION", text)
    text = re.sub(r"\b\d{10,}\b", "N", text)
    # `treaty dev` prints these lines concurrently with its command.
    lines = sorted(text.splitlines(), key=lambda line: line.startswith("treaty dev: transaction"))
    return "".join(" ".join(line.split()) + "\n" for line in lines if line.strip())


def fits(said, really):
    pattern = "".join(
        "(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + "\n"
        for line in same(said).splitlines()
    )
    return re.fullmatch(pattern, same(really))


def with_ports(text, ports):
    return re.sub(r"\b\d{4,5}\b", lambda m: ports.get(m[0], m[0]), text)


def link_all_but(there, here, path):
    """Links to all that is in `there`, except the relative path."""
    for left_out in path.split("/"):
        os.makedirs(here, exist_ok=True)
        for name in set(os.listdir(there)) - {left_out}:
            os.symlink(os.path.join(there, name), os.path.join(here, name))
        there, here = os.path.join(there, left_out), os.path.join(here, left_out)


def make_clone(folder, source, build, ports):
    """Only what a checkout has, and build/dev with a treatyd on free ports."""
    os.mkdir(folder)
    for name in os.listdir(source):
        if name != "build" and (os.path.isfile(f"{source}/{name}") or not os.path.exists(f"{source}/{name}/treaty.db")):
            os.symlink(f"{source}/{name}", f"{folder}/{name}")
    link_all_but(build, folder + "/build/dev", TREATYD)
    with open(f"{folder}/build/dev/{TREATYD}", "w", encoding="utf-8") as f:
        f.write(
            f"#!/bin/sh\nexec {shlex.quote(f'{build}/{TREATYD}')} "
            f"--agents-listen tcp://127.0.0.1:{ports[AGENTS]} "
            f'--http-listen 127.0.0.1:{ports[HTTP]} "$@"\n'
        )
        os.fchmod(f.fileno(), 0o755)


def run(steps, source, build, variables=None, guide=False):
    """What each step printed. `variables` are added to the environment."""
    ports = {port: str(free_port()) for port in PORTS}
    script = "".join(f"echo '<<<{i}>>>'\n{with_ports(command, ports)}\n" for i, (command, _) in enumerate(steps))
    with (
        tempfile.TemporaryDirectory(prefix="treaty-page-") as folder,
        tempfile.TemporaryFile("a+", encoding="utf-8") as out,
    ):
        make_clone(folder + "/clone", source, build, ports)
        env = {name: value for name, value in os.environ.items() if not name.startswith("TREATY_")}
        env.update(
            TREATY_COORDINATOR_URL="http://127.0.0.1:" + ports[HTTP],
            XDG_CONFIG_HOME=folder,
            XDG_STATE_HOME=folder,
            TMPDIR=folder,
        )
        if guide:
            del env["TREATY_COORDINATOR_URL"]
            os.remove(f"{folder}/clone/build/dev/{TREATYD}")
            os.symlink(f"{build}/{TREATYD}", f"{folder}/clone/build/dev/{TREATYD}")
        env.update(variables or {})
        shell = subprocess.Popen(
            ["bash", "-c", script],
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=out,
            cwd=folder + "/clone",
            env=env,
            start_new_session=True,
        )
        try:
            with contextlib.suppress(subprocess.TimeoutExpired):
                shell.wait(500)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
        out.seek(0)
        printed = with_ports(out.read(), {v: k for k, v in ports.items()})
    if shell.returncode == -signal.SIGKILL:
        printed += "\n(this step did not end in time)\n"
    return re.split(r"<<<\d+>>>\n", printed)[1:]


def check(source, build, page, least, variables=None, session=0, guide=False):
    """Runs the page and reports each difference; returns an exit status."""
    with open(os.path.join(source, page), encoding="utf-8") as f:
        steps = steps_of(f.read().split("<!-- new session -->")[session], guide)
    if len(steps) < least:
        sys.exit(f"{page} has only {len(steps)} steps")
    printed = run(steps, os.path.abspath(source), os.path.abspath(build), variables, guide)
    wrong = [
        f"$ {command}\n{page} says:\n{said}\nbut it is:\n{really}"
        for (command, said), really in zip(steps, printed, strict=False)
        if not fits(said, really)
    ]
    if len(printed) != len(steps):
        wrong.append(f"{len(steps)} steps, {len(printed)} were run")
    for text in wrong:
        print(text)
    return 1 if wrong else 0


def check_with_servers(source, build, page, least, variables=None, guide=False):
    """check() for a page that runs scripts/servers in a folder from mktemp."""
    with tempfile.TemporaryDirectory(prefix="treaty-page-") as folder:
        # Under root, the servers run as other users.
        os.chmod(folder, 0o711)
        try:
            return check(source, build, page, least, {**(variables or {}), "TMPDIR": folder}, guide=guide)
        finally:
            # The servers leave the shell's process group, so they outlive a
            # page that did not reach its last step.
            for port in glob.glob(folder + "/*/*.port"):
                subprocess.run([source + "/scripts/servers", "stop", os.path.dirname(port)], check=False)


if __name__ == "__main__":
    sys.exit(check(*sys.argv[1:4], int(sys.argv[4]), session=int(sys.argv[5]) if sys.argv[5:] else 0))
