#!/usr/bin/env python3
"""scripts/servers gives back the pipes that it was called with.

usage: servers.py SOURCE_DIR [CASE…]

Who reads what it prints to the end gets the end when the servers are up, though
they run on: `servers start DIR | cat`, $(servers start DIR), or a program that
captures it.
"""

import os
import socket
import subprocess
import sys
import tempfile
from urllib.parse import urlsplit

from fixture import select_cases

SCRIPT = os.path.join(sys.argv[1], "scripts/servers")
NAMES = ["postgresql", "mariadb"]
LIMIT_S = 200


def listens(dsn: str) -> bool:
    port = urlsplit(dsn).port
    assert port
    try:
        socket.create_connection(("127.0.0.1", port), 20).close()
    except ConnectionRefusedError:
        return False
    return True


def started(said: str) -> list[str]:
    """The DSNs in what it printed; all of them answer."""
    lines = [line.split() for line in said.splitlines()]
    found = [line[1] for line in lines if line[0] in NAMES]
    if len(found) != len(NAMES) or not all(map(listens, found)):
        sys.exit("not all servers are up:\n" + said)
    return found


def servers(*argv: str) -> str:
    """What it prints to both pipes, up to their end."""
    return subprocess.run(
        [SCRIPT, *argv],
        stdout=subprocess.PIPE,
        text=True,
        stderr=subprocess.STDOUT,
        stdin=subprocess.DEVNULL,
        timeout=LIMIT_S,
        check=True,
    ).stdout


def check_start(folder: str) -> None:
    try:
        first = started(servers("start", folder))
        servers("kill", folder)
        again = started(servers("start", folder))
        if first != again:
            sys.exit(f"{first} is {again} after a crash")
    finally:
        servers("stop", folder)


def check_run(folder: str) -> None:
    with subprocess.Popen(
        [SCRIPT, "run", folder, str(os.getpid())],
        text=True,
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        start_new_session=True,
    ) as process:
        try:
            assert process.stdout
            said = process.stdout.read()
            found = started(said)
            if not said.endswith("ready\n") or process.poll() is not None:
                sys.exit("it does not stay:\n" + said)
        finally:
            process.terminate()
            process.wait(LIMIT_S)
    if any(map(listens, found)):
        sys.exit("a server has outlived it")


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="treaty-servers-") as folder:
        for case in select_cases((check_start, check_run), sys.argv[2:]):
            case(folder)


main()
