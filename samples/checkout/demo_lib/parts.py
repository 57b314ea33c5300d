"""Modes that run in child processes, each with its own treatyd and services. They mostly wait, so they run at once."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from typing import Any

import stopping
from output.screen import Screen
from output.story import section_of


class Parts:
    def __init__(self, commands: dict[str, list[str]], screen: Screen) -> None:
        """`commands` has each mode's command line, without --report."""
        self.commands, self.screen = commands, screen
        self.children: dict[str, subprocess.Popen[str]] = {}
        self.readers: list[threading.Thread] = []
        self.clean = True
        self.folder = tempfile.mkdtemp(prefix="treaty-demo-")
        os.chmod(self.folder, 0o711)  # a database server runs as another user

    def __enter__(self) -> "Parts":
        try:
            for mode, command in self.commands.items():
                with stopping.Starting():
                    self.children[mode] = subprocess.Popen(
                        [*command, "--report", os.path.join(self.folder, mode)],
                        stdin=subprocess.PIPE,
                        stdout=subprocess.PIPE,
                        text=True,
                        start_new_session=True,
                        env={**os.environ, "TMPDIR": self.folder},
                    )
            with stopping.Starting():
                for mode in self.children:
                    self.readers.append(threading.Thread(target=self.read, args=(mode,)))
                    self.readers[-1].start()
            self.start_failures()
        except BaseException:
            self.__exit__()
            raise
        return self

    def read(self, mode: str) -> None:
        for line in self.children[mode].stdout or ():
            self.screen.replay(line)
            self.start_failures()
        if not stopping.Starting.over:  # if it has failed, the later sections must not wait for it
            self.screen.close(section_of(mode))
            self.screen.close(mode)
            self.start_failures()

    def start_failures(self) -> None:
        """Once every child has told its story. The failures would starve XA's server while it starts."""
        with self.screen.lock:
            if not any(self.screen.is_open(section_of(mode)) for mode in self.children):
                for child in self.children.values():
                    if child.stdin:
                        child.stdin.close()

    def results(self) -> list[dict[str, Any]]:
        """Waits for all, and returns their reports."""
        self.clean = not any([child.wait() for child in self.children.values()])
        for reader in self.readers:
            reader.join()
        reports = []
        for mode in self.children:
            try:
                with open(os.path.join(self.folder, mode), encoding="utf-8") as f:
                    reports.append(json.load(f))
            except FileNotFoundError:
                sys.exit(f"demo: it could not be run to its end in mode {mode}")
        return reports

    def __exit__(self, *_: object) -> None:
        stopping.stop_for_good()
        for child in self.children.values():
            child.terminate()
        for child in self.children.values():
            child.wait()
        for reader in self.readers:
            reader.join()
        if self.clean:  # else it has the logs that a child has named
            shutil.rmtree(self.folder, ignore_errors=True)
