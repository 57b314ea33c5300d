#!/usr/bin/env python3
"""The five commands of docs/operate/high-availability.md make a group, and move its lead.

usage: group_docs.py SOURCE_DIR TREATYD TREATY

They run as they stand there, but for the ports and the address of PostgreSQL.
"""

import os
import re
import shlex
import subprocess
import sys
import tempfile
import time

from fixture import free_port

source, treatyd, treaty = sys.argv[1:]
LIMIT_S = 90


def commands() -> list[str]:
    with open(os.path.join(source, "docs/operate/high-availability.md"), encoding="utf-8") as file:
        found = re.search(r"<!-- a test runs these -->\n```sh\n(.*?)```", file.read(), re.S)
    assert found, "docs/operate/high-availability.md has no such commands"
    text = found[1]
    for port in sorted(set(re.findall(r"127\.0\.0\.1:(\d+)", text))):
        text = text.replace(":" + port, ":%d" % free_port())
    return text.splitlines()


def database(folder: str) -> tuple[subprocess.Popen[str], str]:
    """PostgreSQL, and how to get there."""
    process = subprocess.Popen(
        [os.path.join(source, "scripts/servers"), "run", folder, str(os.getpid()), "postgresql"],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout
    for line in process.stdout:
        if line.startswith("postgresql "):
            return process, line.split()[1]
    sys.exit("no PostgreSQL")


def until(what: str, argv: list[str], where: str) -> str:
    """What it says when it goes well; at first the nodes may not know each
    other yet."""
    end = time.monotonic() + LIMIT_S
    while time.monotonic() < end:
        done = subprocess.run(argv, cwd=where, capture_output=True, text=True, check=False, timeout=LIMIT_S)
        if done.returncode == 0:
            return done.stdout
        time.sleep(0.2)
    sys.exit("%s: %s" % (what, done.stderr))


def run(where: str, url: str, nodes: list[subprocess.Popen[bytes]]) -> None:
    env, said = dict(os.environ), []
    for line in commands():
        words = shlex.split(line.removesuffix("&").replace("postgresql://treaty@127.0.0.1/treaty", url))
        if words[0] == "export":
            env.update(word.split("=", 1) for word in words[1:])
        elif words[0] == "treatyd":
            words[0] = treatyd
            nodes.append(subprocess.Popen(words, cwd=where, env=env))
            folder = re.search(r"--data-dir=(\w+)", line)
            assert folder
            until(line, ["test", "-e", folder[1] + "/address"], where)
        else:
            words[0] = treaty
            said.append(until(line, words, where))
    print("\n".join(said))
    if len(said) != 2 or " leader" not in said[0] or not said[1].startswith("b became the leader after "):
        sys.exit("that is not what they are to say")


def main() -> None:
    nodes: list[subprocess.Popen[bytes]] = []
    with (
        tempfile.TemporaryDirectory(prefix="treaty-group-") as where,
        tempfile.TemporaryDirectory(prefix="treaty-servers-") as folder,
    ):
        server, url = database(folder)
        try:
            run(where, url, nodes)
        finally:
            for node in nodes:
                node.terminate()
            codes = [node.wait(LIMIT_S) for node in nodes]
            server.terminate()
            server.wait(LIMIT_S)
    if any(codes):
        sys.exit("they end with %s" % codes)


main()
