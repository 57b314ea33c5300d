"""Shared by the benchmarks: a private coordinator driven by `treaty bench`, and
helpers for its results."""

import json
import os
import re
import statistics
import subprocess
import sys
import time
import urllib.request
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, NamedTuple

sys.path.insert(0, str(Path(__file__).parents[1] / "live/script"))
from fixture import check, free_port, listens, until  # noqa: E402

# Some drivers take TLS when it is offered and others do not, which would make rows incomparable.
os.environ["SERVERS_TLS"] = "no"

ROOT = Path(__file__).resolve().parents[2]
treaty = ""  # the command, set by who begins


class Row(NamedTuple):
    what: str
    mode: str
    branches: int = 1
    clients: int = 64
    in_flight: int = 8
    door: str = "agents"
    more: tuple[str, ...] = ()


MANY = Row("one AT branch", "at")
ALONE = Row("single client, one AT branch", "at", 1, 1, 1)
GROUP_ROWS = (MANY, ALONE)


class Server:
    """A coordinator of this run's own, with its data on the disk of BUILD."""

    def __init__(self, name: str, program: Path, folder: Path, *settings: str, keep: bool = False) -> None:
        self.name, self.program, self.settings = name, program, settings
        self.data = folder / name
        self.data.mkdir(mode=0o700, exist_ok=keep)
        self.http, self.agents = free_port(), free_port()
        self.called = "127.0.0.1:%d" % free_port()  # where participants are
        self.process: subprocess.Popen[bytes] | None = None
        # Release 0.1.0 has neither the Seata listener nor the deferred begin.
        self.first_release = (
            name == "old"
            and b"seata" not in subprocess.run([program, "--print-config"], capture_output=True, check=True).stdout
        )

    def begin(self, *more: str) -> None:
        """Without waiting for it."""
        url, agents = "127.0.0.1:%d" % self.http, "tcp://127.0.0.1:%d" % self.agents
        command = [str(self.program), str(self.agents), str(self.http), str(self.data / "file")]
        if self.name != "bare":
            command = [
                str(self.program),
                "--data-dir",
                str(self.data),
                "--agents-listen",
                agents,
                "--http-listen",
                url,
                "--log-level",
                "error",
                "--transactions-max=10000000",
                "--locks-max=10000000",
                "--http-rate-known=0",
                "--http-targets",
                "http://%s/" % self.called,
                *self.settings,
                *more,
            ]
        if self.name in ("new", "old") and not self.first_release:
            command += ["--seata-listen", "tcp://127.0.0.1:0"]
        with open(self.data.parent / (self.name + ".log"), "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def start(self, *more: str) -> float:
        """Seconds until it is ready."""
        began = time.monotonic()
        self.begin(*more)
        while self.process and self.process.poll() is None:
            if (
                subprocess.run(
                    [treaty, "ping", "-s", "http://127.0.0.1:%d" % self.http], capture_output=True, check=False
                ).returncode
                == 0
            ):
                return time.monotonic() - began
            time.sleep(0.02)
        sys.exit("%s does not start; see %s.log" % (self.name, self.data))

    def restart(self) -> tuple[float, float]:
        """After kill(): seconds until it is ready, and those of CPU time. It has
        an address as soon as it takes requests."""
        address = self.data / "address"
        address.unlink(missing_ok=True)
        began = time.monotonic()
        self.begin()
        assert self.process
        while not address.exists():
            if self.process.poll() is not None:
                sys.exit("%s does not start; see %s.log" % (self.name, self.data))
            time.sleep(0.001)
        return time.monotonic() - began, self.cpu_and_memory()[0] / 1e6

    def kill(self) -> None:
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def cpu_and_memory(self) -> tuple[float, int]:
        """Microseconds used so far, resident bytes."""
        assert self.process
        proc = Path("/proc/%d" % self.process.pid)
        times = proc.joinpath("stat").read_text().rsplit(")", 1)[1].split()
        pages = proc.joinpath("statm").read_text().split()[1]
        return (
            (int(times[11]) + int(times[12])) * 1e6 / os.sysconf("SC_CLK_TCK"),
            int(pages) * os.sysconf("SC_PAGESIZE"),
        )

    def counters(self) -> dict[str, int]:
        done = subprocess.run(
            [treaty, "status", "--json", "--data-dir", str(self.data)], capture_output=True, check=True
        )
        core: dict[str, int] = json.loads(done.stdout)["core"]
        return core

    def listen(self) -> AbstractContextManager[object]:
        """To its events, as an open console does."""
        token = (self.data / "token").read_text(encoding="utf-8").strip()
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        stream: AbstractContextManager[object] = direct.open(
            urllib.request.Request(
                "http://127.0.0.1:%d/api/v1/events" % self.http, headers={"Authorization": "Bearer " + token}
            )
        )
        return stream

    def where(self, door: str = "agents") -> list[str]:
        found = ["-s", "http://127.0.0.1:%d" % self.http, "--door", door]
        if door == "http":
            found += ["--listen", self.called]
        elif door == "agents":
            found += ["--agents", "tcp://127.0.0.1:%d" % self.agents]
        return found if self.name == "bare" else [*found, "--data-dir", str(self.data)]

    def bench(self, row: Row, seconds: float) -> dict[str, Any] | None:
        """What `treaty bench --json` says of one run."""
        if self.name == "group" and row not in GROUP_ROWS:
            return None  # it differs by what is stored, and how
        if self.name == "bare" and (row.mode == "saga" or row.door != "agents"):
            return None  # what it would have to know is what treatyd is
        if self.first_release and row.door == "seata":
            return None
        # libtreaty falls back to a plain begin in the same way.
        more = [m for m in row.more if not self.first_release or m != "--deferred"]
        done = subprocess.run(
            [
                treaty,
                "bench",
                *self.where(row.door),
                "--json",
                "-m",
                row.mode,
                "-b",
                str(row.branches),
                "-c",
                str(row.clients),
                "--in-flight",
                str(row.in_flight),
                "-d",
                "%dms" % (seconds * 1000),
                *more,
            ],
            capture_output=True,
            text=True,
            check=False,
            env={"PATH": os.environ["PATH"]},
        )
        if done.returncode:
            sys.exit("%s, %s: %s" % (self.name, row.what, done.stderr))
        run: dict[str, Any] = json.loads(done.stdout)["runs"][0]
        return run

    def fill(self, n: int, *more: str) -> "subprocess.Popen[bytes]":
        """Have n transactions unfinished, as long as that process lives."""
        bench = subprocess.Popen(
            [treaty, "bench", *self.where(), "--unfinished", str(n), "-d", "1h", *more],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        while self.counters()["transactions_now"] < n:
            if bench.poll() is not None:
                sys.exit("%s: they cannot be begun" % self.name)
            time.sleep(0.2)
        return bench


class Distance(subprocess.Popen):
    """The relay of distance.h: at .port, the server answers so much later."""

    def __init__(self, build, port, delay_us):
        super().__init__(
            [build / "tests/bench/distance", str(port), str(delay_us)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.port = int(self.stdout.readline())

    def round_trips(self):
        print(file=self.stdin, flush=True)
        return int(self.stdout.readline())


def wait_for_port(port, process):
    until(f"{process.args[0]} listens", lambda: listens(port) or process.poll() is not None)
    check(f"{process.args[0]} runs", process.poll() is None)


def median(runs: list[dict[str, Any]], *path: str) -> float | None:
    """Of what is at that path; times in ms."""
    values = []
    for run in runs:
        value: Any = run
        for name in path:
            value = value[name]
        if value is not None:
            values.append(value / 1000 if path[0] == "latency_us" else value)
    return statistics.median(values) if values else None


FIGURES = (
    ("tx/s", "%.0f", ("transactions_per_second",)),
    ("p50 ms", "%.1f", ("latency_us", "p50")),
    ("p99 ms", "%.1f", ("latency_us", "p99")),
    ("CPU us/tx", "%.0f", ("cpu_us_per_transaction",)),
    ("fsyncs/tx", "%.3f", ("syncs_per_transaction",)),
)


def table(headings, rows):
    """In Markdown, without the columns that are empty."""
    headings, *rows = zip(*(column for column in zip(headings, *rows, strict=True) if any(column[1:])), strict=True)
    head, *body = ("| " + " | ".join(row) + " |" for row in [headings, *rows])
    return "\n".join([head, "|---" * len(headings) + "|", *body])


def machine() -> str:
    """The sentence in front of a block of tables."""
    with open("/proc/cpuinfo", encoding="utf-8") as f:
        processor = next(line.split(": ")[1].strip() for line in f if line.startswith("model name"))
    version = re.findall(r"project\(treaty VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text("utf-8"))[0]
    released = "\n## Unreleased\n" not in (ROOT / "CHANGELOG.md").read_text("utf-8")
    return "Measured with %s on %s, on %d CPUs (%s)." % (
        "Treaty " + version if released else "a development build after " + version,
        time.strftime("%Y-%m-%d"),
        os.cpu_count() or 1,
        processor,
    )


def write_page(path: Path, block: str, tables: str) -> None:
    """Replaces the text between the page's two comments that name the block."""
    begin, end = "<!-- %s -->\n" % block, "<!-- end of %s -->\n" % block
    head, rest = path.read_text(encoding="utf-8").split(begin)
    _, tail = rest.split(end)
    path.write_text(head + begin + tables + "\n" + end + tail, encoding="utf-8")


def show(tables: str, page: Path | None, block: str) -> None:
    """Prints the tables with the machine's name, and writes them into the page if there is one."""
    print(text := f"{machine()}\n\n{tables}")
    if page:
        write_page(page, block, text)
