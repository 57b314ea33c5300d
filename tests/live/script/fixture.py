"""The fixtures that the Python tests share: case selection, checks, waits, child processes and treatyd.

A failed check() or until() raises SystemExit. Child processes end with the test.
World is a treatyd with a mock participant and the CLI's environment; Treatyd is the bare daemon.
"""

import atexit
import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
import unittest
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlsplit

from cli_world import World, check, opener, until
from free_port import free_port
from outlets import Receiver

__all__ = [
    "ENV",
    "LIMIT_S",
    "Process",
    "Receiver",
    "Treatyd",
    "World",
    "check",
    "check_equal",
    "fetch",
    "free_port",
    "listens",
    "opener",
    "output",
    "run_unittests",
    "select_cases",
    "until",
]

LIMIT_S = 90
# The caller's own settings must not reach a coordinator or a service.
ENV = {k: v for k, v in os.environ.items() if not k.startswith("TREATY_")}


def select_cases(cases: Iterable[Any], words: Sequence[str]) -> list[Any]:
    """The cases that the words select, in order. CASE=WORD in the environment narrows them further.

    A case is a function, a partial of one, or a name. A word selects the case of that name, or else
    all whose names contain it. A word that selects nothing ends the test and lists the names.
    """
    named = [(case if isinstance(case, str) else getattr(case, "func", case).__name__, case) for case in cases]
    for group in words, os.environ.get("CASE", "").split():
        names, wanted = list(dict.fromkeys(name for name, _ in named)), set()
        for word in group:
            found = [word] if word in names else [name for name in names if word in name]
            if not found:
                sys.exit("\n  ".join([f'no case matches "{word}"; the cases are:', *names]))
            wanted.update(found)
        named = [(name, case) for name, case in named if name in wanted or not group]
    return [case for _, case in named]


def run_unittests(words: Sequence[str], **options: Any) -> None:
    """unittest.main() on the tests of the main module that the words select."""
    suites = unittest.defaultTestLoader.loadTestsFromModule(sys.modules["__main__"])
    names = [test.id().removeprefix("__main__.") for suite in suites for test in suite]
    unittest.main(argv=[sys.argv[0], *select_cases(names, words)], **options)


def check_equal(what: str, got: object, expected: object) -> None:
    check(what, got == expected, f"got {got!r}, expected {expected!r}")


def output(*argv: str | Path, timeout: float = 600, **more: Any) -> str:
    """Runs a command that must succeed."""
    done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=timeout, **more)
    check(" ".join(map(str, argv)), done.returncode == 0, done.stdout[-4000:], done.stderr[-4000:])
    return done.stdout.strip()


def listens(port: int) -> bool:
    with socket.socket() as s:
        return s.connect_ex(("127.0.0.1", port)) == 0


def fetch(
    url: str,
    body: object = None,
    headers: Any = (),
    method: str | None = None,
    tls: ssl.SSLContext | None = None,
    raw: bool = False,
) -> tuple[int, Any]:
    """Returns the status and the body, which is decoded if it is JSON, unless `raw`."""
    parts = urlsplit(url)
    connection = (
        http.client.HTTPSConnection(parts.netloc, timeout=LIMIT_S, context=tls)
        if tls
        else http.client.HTTPConnection(parts.netloc, timeout=LIMIT_S)
    )
    try:
        connection.request(
            method or ("GET" if body is None else "POST"),
            parts.path + ("?" + parts.query if parts.query else ""),
            None if body is None else json.dumps(body),
            {"Content-Type": "application/json", **dict(headers)},
        )
        response = connection.getresponse()
        text = response.read().decode()
    finally:
        connection.close()
    try:
        return response.status, text if raw else json.loads(text)
    except ValueError:
        return response.status, text


class Process:
    """A child process that can be restarted. Without a log file it writes to the test's output."""

    def __init__(
        self, argv: Sequence[object], log: str | None, env: Mapping[str, str] | None = None, cwd: str | None = None
    ) -> None:
        self.argv, self.log, self.cwd = [str(a) for a in argv], log, cwd
        self.env = {**ENV, **(env or {})}

    def start(self, *more: str) -> Self:
        with open(self.log or os.devnull, "ab") as log:
            self.log_start, out = log.tell(), log if self.log else None
            self.process = subprocess.Popen(
                [*self.argv, *more], stdin=subprocess.DEVNULL, stdout=out, stderr=out, env=self.env, cwd=self.cwd
            )
        atexit.register(self.kill)
        return self

    def listening(self, port: int) -> Self:
        until(f"{self.argv[0]} listens", lambda: listens(port) or not self.runs())
        check(f"{self.argv[0]} runs", self.runs(), self.tail())
        return self

    def runs(self) -> bool:
        return self.process.poll() is None

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(LIMIT_S)

    def log_text(self) -> str:
        """The log since the last start."""
        return Path(self.log or os.devnull).read_bytes()[self.log_start :].decode(errors="replace")

    def tail(self) -> str:
        return "\n".join(self.log_text().splitlines()[-25:])

    def says(self, words: str) -> None:
        until(f"{self.log} says: {words}", lambda: words in self.log_text())


class Treatyd(Process):
    """A coordinator on the free loopback ports .agents and .http. It logs to DATA.log."""

    tls: ssl.SSLContext | None = None

    def __init__(
        self, program: str | Path, data: str, *flags: str, env: Mapping[str, str] | None = None, logs: bool = True
    ) -> None:
        self.data, self.agents, self.http = data, free_port(), free_port()
        self.address, self.url = f"tcp://127.0.0.1:{self.agents}", f"http://127.0.0.1:{self.http}"
        super().__init__(
            [
                program,
                f"--data-dir={data}",
                f"--agents-listen={self.address}",
                f"--http-listen=127.0.0.1:{self.http}",
                *flags,
            ],
            data + ".log" if logs else None,
            env,
        )

    def request(self, path: str, body: object = None) -> tuple[int, str]:
        """The status and the text of the response; status 0 if there is none."""
        token = Path(self.data, "token")
        try:
            headers = {"Authorization": "Bearer " + token.read_text().strip()} if token.exists() else {}
            return fetch(self.url + path, body, headers, tls=self.tls, raw=True)
        except OSError, http.client.HTTPException:
            return 0, ""

    def api(self, path: str, body: object = None) -> Any:
        status, text = self.request("/api/v1/" + path, body)
        check(path, status // 100 == 2, status, text)
        return json.loads(text)

    def status(self, xid: str) -> str:
        return self.api("transactions/" + xid)["status"]

    def leads(self) -> bool:
        return self.request("/readyz")[0] == 200

    def ready(self) -> Self:
        until("treatyd is ready", self.listening(self.http).leads)
        return self

    def metric(self, name: str) -> float:
        lines = self.request("/metrics")[1].splitlines()
        return next((float(line.split()[1]) for line in lines if line.startswith(name + " ")), 0)

    def cli(self, *words: str) -> str:
        return output(Path(self.argv[0]).resolve().with_name("treaty"), f"--data-dir={self.data}", *words, env=ENV)
