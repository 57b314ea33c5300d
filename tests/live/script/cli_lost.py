#!/usr/bin/env python3
"""Orders of the treaty command whose answers are lost.

usage: cli_lost.py TREATYD TREATY [CASE…]

Between both stands a proxy that can be told to lose what the coordinator
answers, to answer like one that has nobody behind it, or to say nothing. What
was ordered may have been done then, and treaty must say that it doesn't know.
"""
import json
import os
import re
import shutil
import signal
import socket
import sys
import threading

sys.dont_write_bytecode = True
from cli_world import World, check, until  # noqa: E402
from fixture import select_cases  # noqa: E402
from free_port import free_port  # noqa: E402
from terminal import Terminal  # noqa: E402

w = World(*sys.argv[1:3])
w.start()
WHY = ("--reason", "ticket 4711")
lose = {"path": None, "how": None}
held = []       # connections on which nothing is said any more


def whole(f):
    """A request or an answer: its first line, and all bytes."""
    first = head = f.readline()
    length = 0
    while head and not head.endswith(b"\r\n\r\n"):
        line = f.readline()
        if line.lower().startswith(b"content-length:"):
            length = int(line.split(b":")[1])
        head += line
    return first.decode(), head + f.read(length)


def pass_on(client):
    with client, client.makefile("rb") as requests, \
            socket.create_connection(("127.0.0.1", w.http)) as server, \
            server.makefile("rb") as answers:
        while True:
            line, request = whole(requests)
            if not line:
                return
            lost = lose["path"] and re.search(lose["path"], line)
            server.sendall(request)
            _, answer = whole(answers)
            if not lost:
                client.sendall(answer)
            elif lose["how"] == "silent":
                held.append(client.dup())
                return
            elif lose["how"] == "proxy":
                client.sendall(b"HTTP/1.1 502 Bad Gateway\r\n"
                               b"Content-Length: 4\r\n\r\nsad\n")
            else:
                return


def listen(door):
    while True:
        client, _ = door.accept()
        threading.Thread(target=pass_on, args=(client,), daemon=True).start()


proxy = socket.create_server(("127.0.0.1", 0))
threading.Thread(target=listen, args=(proxy,), daemon=True).start()
URL = "http://127.0.0.1:%d" % proxy.getsockname()[1]


def losing(path, how="closed"):
    lose.update(path=path, how=how)


# ---- one ----


def one_order():
    for how in "closed", "proxy":
        losing("/rollback ", how)
        xid = w.begin("lost")
        done = w.treaty("-s", URL, "tx", "rollback", xid, *WHY, "--yes")
        check("it is said to be unknown: " + how, done.returncode == 1 and
              "he outcome is unknown" in done.stderr, done)
        until("it was done", lambda: w.status(xid) == "Rollbacked")

    # Nothing left, nothing was done; a question changes nothing.
    done = w.treaty("-s", "http://127.0.0.1:%d" % free_port(), "tx", "rollback", xid, *WHY, "-y")
    check("nobody there", done.returncode == 4 and "is unknown" not in done.stderr,
          done)
    losing("dry_run|GET ")
    for argv in (["tx", "list"], ["tx", "rollback", xid, "--dry-run"]):
        done = w.treaty("-s", URL, *argv)
        check("no order", done.returncode == 4 and "is unknown" not in done.stderr,
              argv, done)


# ---- a job: its start is repeated, and applied once ----


def a_job_starts_once():
    many = [w.begin("job %d" % i) for i in range(4)]
    losing("/start ", "proxy")
    threading.Timer(0.5, losing, [None]).start()
    done = w.treaty("-s", URL, "tx", "rollback", "--all-matching", "--text", "job", *WHY, "-y")
    check("a job", done.returncode == 0 and "4 done, 0 refused" in done.stdout and
          len(w.api("jobs")["jobs"]) == 1, done)


# ---- ^C ends the wait, and what is known is said ----


def at_terminal(*argv):
    t = Terminal([w.program, "-s", URL, *argv], w.environment(), 24, 100)
    until("it waits", lambda: held)
    t.type("\x03")
    check("^C ends it", t.ends() == -signal.SIGINT, t.text())
    held.clear()
    return re.sub(r"\s+", " ", t.text())


def ctrl_c_ends_the_wait():
    xid = w.begin("waited for")
    losing("/rollback ", "silent")
    out = at_terminal("tx", "rollback", xid, *WHY, "--yes")
    check("unknown after ^C", "the outcome is unknown" in out, out)
    for i in range(4):
        w.begin("broken off %d" % i)
    losing("/start ", "silent")
    out = at_terminal("tx", "rollback", "--all-matching", "--text", "broken off",
                      *WHY, "--yes")
    check("a job after ^C", re.search(r" 0 refused, (\d cancelled, )?\d matched", out), out)


# ---- top ----


def top():
    w.answers["/wallet/confirm"] = 503
    xid = w.begin("slow")
    w.decide(xid, "commit")
    until("it is tried again", lambda: w.status(xid) == "CommitRetrying")
    losing("/stop ")
    t = Terminal([w.program, "-s", URL, "top", "--text", "slow"],
                 w.environment(), 12, 100)
    t.until(xid)
    t.type("t")
    t.until("Reason for pausing: ")
    t.type("it is slow\r")
    t.until("the outcome is unknown")
    for _ in range(5):
        t.read(0.2)
    check("it stays there to be read", "is unknown" in t.text(), t.text())
    t.type("enter")
    t.until("paused by an operator")
    t.type("qq")
    check("top ends", t.ends() == 0)


CASES = (
    one_order,
    a_job_starts_once,
    ctrl_c_ends_the_wait,
    top,
)
for case in select_cases(CASES, sys.argv[3:]):
    losing(None)
    case()
w.stop()
os.close(proxy.detach())
