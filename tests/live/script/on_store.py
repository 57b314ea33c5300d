#!/usr/bin/env python3
"""Tests again, with treatyd's store in a database instead of a file.

usage: on_store.py SOURCE_DIR postgresql|mariadb COMMAND…

A command may have arguments behind blanks. What it starts as treatyd has its store in
TREATY_STORE; the programs in C give each of theirs one of its own (TREATYD_STORES).
"""

import os
import shlex
import subprocess
import sys
import tempfile

source, kind, *commands = sys.argv[1:]
STORES = 40  # for each command


def start(folder: str) -> tuple[subprocess.Popen[str], str]:
    """The server, and how to get there."""
    process = subprocess.Popen(
        [os.path.join(source, "scripts/servers"), "run", folder, str(os.getpid()), kind],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout
    for line in process.stdout:
        if line.startswith(kind + " "):
            return process, line.split()[1]
    sys.exit(f"no {kind}")


def stores(url: str, command: int) -> str:
    """With a # for their numbers. treatyd makes schemas, but no databases."""
    name = f"s{command}_"
    if kind == "postgresql":
        return f"{url}?schema={name}#"
    server = url.split("@")[1].split("/")[0]
    host, port = server.split(":")
    subprocess.run(
        [
            "mariadb",
            "--no-defaults",
            "-h",
            host,
            "-P",
            port,
            "-u",
            "treaty",
            "-e",
            "".join(f"CREATE DATABASE {name}{n};" for n in range(STORES)),
        ],
        check=True,
        env={**os.environ, "MYSQL_PWD": "treaty"},
    )
    return f"mysql://treaty@{server}/{name}#"


def main() -> None:
    failed = []
    with tempfile.TemporaryDirectory(prefix="treaty-store-") as folder:
        password = os.path.join(folder, "password")
        with open(password, "w", encoding="ascii", opener=lambda path, flags: os.open(path, flags, 0o600)) as f:
            f.write("treaty\n")
        server, url = start(folder)
        try:
            for number, command in enumerate(commands):
                own = stores(url, number)
                if (
                    subprocess.run(
                        shlex.split(command),
                        check=False,
                        env={
                            **os.environ,
                            "TREATYD_STORES": own,
                            "TREATY_STORE": own.replace("#", "0"),
                            "TREATY_STORE_PASSWORD_FILE": password,
                            "TREATY_COORDINATOR": "tc:1",
                        },
                    ).returncode
                    != 0
                ):
                    failed.append(command)
        finally:
            server.terminate()
            server.wait()
    if failed:
        sys.exit(f"on {kind}, these fail: " + ", ".join(failed))


main()
