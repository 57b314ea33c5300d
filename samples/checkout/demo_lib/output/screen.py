"""The demo's output. Modes run in parallel, so it comes in sections that are printed in a fixed order."""

import json
import os
import signal
import sys
import threading
from typing import TextIO

BAR = 30
ERASE = "\r\033[K"


class Screen:
    """Prints a section's lines as soon as all earlier sections are closed. On a
    terminal, a progress bar stays below them. It can stand in for sys.stdout."""

    def __init__(self, sections: list[str], steps: int, out: TextIO = sys.stdout) -> None:
        self.pending: dict[str, list[str]] = {name: [] for name in sections}
        self.closed: set[str] = set()
        self.steps, self.done, self.out = steps, 0, out
        self.has_bar = out.isatty() and os.environ.get("TERM") != "dumb"
        self.bar_is_drawn, self.is_in_line = False, False
        self.lock = threading.RLock()

    def add(self, section: str, text: str) -> None:
        with self.lock:
            self.pending[section].append(text + "\n")
            self.print_ready()

    def close(self, section: str) -> None:
        with self.lock:
            self.closed.add(section)
            self.print_ready()

    def is_open(self, section: str) -> bool:
        return section in self.pending and section not in self.closed

    def step(self) -> None:
        with self.lock:
            self.done += 1
            self.write("")

    def wait_for_stories(self) -> None:
        """Only a child has to wait, for the stories of the others."""

    def remove_bar(self) -> None:
        with self.lock:
            self.has_bar = False
            self.write("")

    def print_ready(self) -> None:
        for name, lines in self.pending.items():
            self.write("".join(lines))
            lines.clear()
            if name not in self.closed:
                break

    def write(self, text: str) -> int:
        with self.lock:
            if text:
                self.is_in_line = not text.endswith("\n")
            erase = ERASE if self.bar_is_drawn else ""
            self.bar_is_drawn = self.has_bar and not self.is_in_line
            bar = f"  [{'#' * (BAR * self.done // self.steps):<{BAR}}] {self.done} of {self.steps} scenarios"
            try:
                self.out.write(erase + text + (bar if self.bar_is_drawn else ""))
                self.out.flush()
            except BrokenPipeError:  # as with `| head`: stop everything, and print nothing more
                os.dup2(os.open(os.devnull, os.O_WRONLY), self.out.fileno())
                os.kill(os.getpid(), signal.SIGTERM)
        return len(text)

    def flush(self) -> None:
        """write() has flushed."""

    def replay(self, line: str) -> None:
        """Takes a line of a child's output: a call that its RemoteScreen made, or plain text."""
        if line.startswith(RemoteScreen.MARK):
            method, *args = json.loads(line.removeprefix(RemoteScreen.MARK))
            getattr(self, method)(*args)
        else:
            self.write(line)


class RemoteScreen(Screen):
    """The screen of a child process, whose parent passes each line to Screen.replay()."""

    MARK = "screen: "

    def __init__(self) -> None:
        super().__init__([], 1)

    def send(self, *call: str) -> None:
        self.write(self.MARK + json.dumps(call) + "\n")

    def add(self, section: str, text: str) -> None:
        self.send("add", section, text)

    def close(self, section: str) -> None:
        self.send("close", section)

    def step(self) -> None:
        self.send("step")

    def wait_for_stories(self) -> None:
        sys.stdin.read()  # until the parent closes it
