#!/usr/bin/env python3
"""treaty bench: each mode for a moment, against a real treatyd.

usage: cli_bench.py TREATYD TREATY [CASE…]

What it counts is what treatyd counts, and nothing is left; who is in the way of
others is refused; what ends early is cleaned up. Nobody asserts a speed.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from html.parser import HTMLParser
from typing import Any

sys.dont_write_bytecode = True
from fixture import World, check, free_port, select_cases, until  # noqa: E402

w = World(*sys.argv[1:3])
listen = "127.0.0.1:%d" % free_port()
w.start("--http-targets", "http://%s/" % listen, "--seata-listen", "tcp://127.0.0.1:0")
MODES = ("empty", "at", "tcc", "xa", "message", "saga", "rollback", "hot-row")
WHERE = ("bench", "--data-dir", w.data)


def core() -> dict[str, Any]:
    counters: dict[str, Any] = w.api("stats")["core"]
    return counters


def left() -> int:
    return len(w.api("transactions?application=treaty-bench")["transactions"])


# ---- each mode ----

AGENTS = [(mode, ()) for mode in MODES]
HTTP = [(mode, ("--door", "http", "--listen", listen)) for mode in MODES if mode != "at"]
SEATA = [(mode, ("--door", "seata")) for mode in MODES if mode not in ("message", "saga")]
DEFERRED = [(mode, ("--deferred",)) for mode in ("at", "rollback", "hot-row")]


def each_mode_is_counted_alike() -> None:
    for mode, door in AGENTS + HTTP + SEATA + DEFERRED:
        before = core()
        done = w.treaty(*WHERE, "-m", mode, "-d", "500ms", "-c", "4", "-b", "2", "--in-flight", "2", "--json", *door)
        check(mode, done.returncode == 0 and done.stderr == "", done.stderr, done.stdout)
        run = json.loads(done.stdout)["runs"][0]
        after = core()
        begun, ended, undone = (after[name] - before[name] for name in ("begun", "committed", "rolled_back"))
        branches = 0 if mode in ("empty", "saga") else 2
        check(
            mode + " is counted alike",
            0 < run["transactions"] <= begun == ended + undone
            and (undone == begun if mode == "rollback" else undone == 0)
            and after["branches"] - before["branches"] == branches * begun,
            run,
            before,
            after,
        )
        check(
            mode + " leaves nothing",
            run["audit"] == {"unfinished": 0, "locks": 0} and after["transactions_now"] == after["locks_now"] == 0,
            run,
            after,
        )
        times = run["latency_us"]
        check(
            mode + " has times and costs",
            0 < times["p50"] <= times["p99"] <= times["max"]
            and run["refused"] == 0
            and run["cpu_us_per_transaction"] > 0
            and run["memory_after_bytes"] > 1e6
            and (mode == "empty" or run["syncs_per_transaction"] > 0)
            and sum(m["transactions"] for m in run["timeline"]) == run["transactions"],
            run,
        )
    check("the saga's machine is gone", w.api("machines")["machines"] == [])


def undecided_transactions_are_rolled_back() -> None:
    # Beside others that stay undecided.
    before = core()
    run = json.loads(w.good(*WHERE, "-d", "200ms", "-c", "2", "--unfinished", "2500", "--json"))["runs"][0]
    after = core()
    check(
        "2500 are rolled back",
        run["unfinished"] == 2500
        and after["rolled_back"] - before["rolled_back"] == 2500
        and after["transactions_now"] == 0
        and run["audit"] == {"unfinished": 0, "locks": 0},
        run,
        after,
    )


def the_report_is_readable() -> None:
    text = w.good(*WHERE, "-m", "empty,at", "-d", "300ms", "--rate", "200")
    check(
        "for people",
        re.search(r"^empty +0 .*\nat +1 ", text, re.M)
        and "target rate 200 tx/s" in text
        and "no active transactions" in text,
        text,
    )


# A page by itself, which a browser would take for what it says.
class Page(HTMLParser):
    def __init__(self, text: str) -> None:
        super().__init__()
        self.tags: list[str] = []
        self.links: list[str] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append(tag)
        self.links += [name for name, _ in attrs if name in ("src", "href")]


def the_page_stands_alone() -> None:
    path = os.path.join(w.folder, "page.html")
    w.good(*WHERE, "-m", "at,tcc", "-d", "2500ms", "-c", "4", "--html", path)
    with open(path, encoding="utf-8") as f:
        text = f.read()
    page = Page(text)
    check(
        "the page",
        page.tags.count("svg") == 8
        and page.tags.count("tr") == 3
        and text.count("clean") == 2
        and not page.links
        and "url(" not in text
        and "@import" not in text
        and "nan" not in text,
        text,
    )
    done = w.treaty(*WHERE, "--html", "/nowhere/page.html")
    check("no place for it", done.returncode == 2 and "/nowhere" in done.stderr)


def agents_use_a_key() -> None:
    path = os.path.join(w.folder, "no-key")
    with open(path, "w", encoding="ascii") as f:
        f.write("<!doctype html>\n")
    # Agents that must have a key.
    key = os.path.join(w.folder, "key")
    w.good("key", "create", "treaty-bench", "--out", key)
    done = w.treaty(*WHERE, "-d", "200ms")
    check("no key", done.returncode == 5 and "sign" in done.stderr, done)
    w.good(*WHERE, "-d", "200ms", "--agent-key", key)
    done = w.treaty(*WHERE, "-d", "200ms", "--agent-key", path)
    check("no key file", done.returncode in (2, 5) and path in done.stderr, done)
    listed = json.loads(w.good("key", "list", "treaty-bench", "--json"))
    w.good("key", "revoke", "treaty-bench", listed["keys"][0]["key_id"], "--allow-unsigned")


# ---- ended early ----


def begin(*more: str) -> "subprocess.Popen[str]":
    """A measurement that is under way."""
    was = core()["begun"]
    process = subprocess.Popen(
        [w.program, *WHERE, "-c", "4", "--in-flight", "2", "-d", "10m", *more],
        env=w.environment(),
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    until("it is under way", lambda: core()["begun"] > was + 100)
    return process


def an_early_end_leaves_nothing() -> None:
    bench = begin()
    done = w.treaty(*WHERE, "-d", "200ms")
    check("two at a time", done.returncode == 5 and "another benchmark" in done.stderr, done)
    bench.send_signal(signal.SIGINT)
    said, complaint = bench.communicate(timeout=90)
    check("^C", bench.returncode == 1 and "no active transactions" in said, said, complaint)
    check("^C leaves nothing", left() == 0)

    for door in (), ("--door", "seata"):
        bench = begin("-m", "rollback", *door)
        bench.kill()
        bench.communicate()
        w.good(*WHERE, "-d", "200ms", "-c", "1", *door)
        check("the next one cleans up", left() == 0 and core()["locks_now"] == 0)

    bench = begin()
    w.stop(signal.SIGKILL)
    said, complaint = bench.communicate(timeout=90)
    check(
        "treatyd is gone",
        bench.returncode == 1 and "lost the connection" in complaint,
        bench.returncode,
        said,
        complaint,
    )
    w.start()


def wrong_options_are_refused() -> None:
    w.stop()
    w.start()  # without a listener for Seata
    for wrong in (
        ("-m", "tcp"),
        ("-m", ""),
        ("-c", "0"),
        ("-c", "x"),
        ("-b", "-1"),
        ("-d", "0s"),
        ("-d", "400d"),
        ("--rate", "1e3"),
        ("--in-flight", "99999999"),
        ("--agents", "localhost"),
        ("--door", "seata"),
        ("--door", "http", "-m", "at"),
        ("--unfinished", "many"),
        ("--deferred", "-m", "saga"),
    ):
        done = w.treaty(*WHERE, "-d", "100ms", *wrong)
        check("bad usage", done.returncode == 2 and done.stderr.startswith("treaty: ") and not done.stdout, wrong, done)
    done = w.treaty(*WHERE, "--agents", "tcp://127.0.0.1:%d" % free_port())
    check("nobody there", done.returncode == 4 and "cannot connect" in done.stderr, done)

    for duration in ("200ms", "1ms"):  # the shorter run ends before its first refusal arrives
        done = w.treaty(*WHERE, "-d", duration, "--door", "http", "--listen", "127.0.0.1:%d" % free_port())
        check("not allowed to call us", done.returncode == 5 and "http_targets" in done.stderr, done)

    other = World(*sys.argv[1:3])
    other.start("--coordinator", "127.0.0.1:7190")
    done = w.treaty(*WHERE, "--agents", "tcp://127.0.0.1:%d" % other.agents)
    check("two coordinators", done.returncode == 2 and "the coordinator 127.0.0.1:7190" in done.stderr, done)
    other.stop()
    shutil.rmtree(other.folder)


def a_coordinator_in_use_is_refused() -> None:
    xid = w.begin("real money")
    begun = core()["begun"]
    done = w.treaty(*WHERE, "-d", "100ms")
    check("it is in use", done.returncode == 5 and "1 active" in done.stderr and core()["begun"] == begun, done)
    w.decide(xid, "commit")
    until(
        "it is among the finished",
        lambda: any(one["xid"] == xid for one in w.api("transactions?state=finished&limit=20")["transactions"]),
    )
    done = w.treaty(*WHERE, "-d", "100ms")
    check("its outcome is not pushed out", done.returncode == 5 and "1 completed" in done.stderr, done)
    xid = w.begin("more of it")
    w.good(*WHERE, "-d", "200ms", "--in-use")
    check("the other's stays", w.status(xid) == "Begin")


CASES = (
    each_mode_is_counted_alike,
    undecided_transactions_are_rolled_back,
    the_report_is_readable,
    the_page_stands_alone,
    agents_use_a_key,
    an_early_end_leaves_nothing,
    wrong_options_are_refused,
    a_coordinator_in_use_is_refused,
)
for case in select_cases(CASES, sys.argv[3:]):
    case()
w.stop()
shutil.rmtree(w.folder)
