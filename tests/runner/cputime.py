#!/usr/bin/env python3
"""Runs a test, and records its CPU time with that of every process that it starts.

usage: cputime.py FILE NAME COMMAND…

Appends "CPU-SECONDS ELAPSED-SECONDS NAME" to FILE, and ends as the command did.

Servers detach from the test that starts them, so time(1) would miss them. This process
is a subreaper: Linux makes it the parent of each such orphan.
"""

import contextlib
import ctypes
import os
import resource
import signal
import sys
import time

PR_SET_CHILD_SUBREAPER = 36


def unreaped_cpu_seconds():
    """Of the descendants that nobody has waited for, such as a server that is still stopping."""
    children = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError), open(f"/proc/{pid}/stat", "rb") as stat:
            fields = stat.read().rpartition(b")")[2].split()
            children.setdefault(int(fields[1]), []).append((int(pid), sum(map(int, fields[11:15]))))
    total, parents = 0, [os.getpid()]
    while parents:
        for pid, ticks in children.pop(parents.pop(), []):
            total += ticks
            parents.append(pid)
    return total / os.sysconf("SC_CLK_TCK")


def main(record, name, *command):
    if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        return "cputime: prctl(PR_SET_CHILD_SUBREAPER) failed"
    began = time.monotonic()
    try:
        # Python ignores these two signals, which the test must not inherit.
        test = os.posix_spawnp(command[0], command, os.environ, setsigdef=(signal.SIGPIPE, signal.SIGXFSZ))
    except OSError as error:
        return f"cputime: cannot run {command[0]}: {error.strerror}"
    pid = None
    while pid != test:
        pid, status = os.wait()
    reaped = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = reaped.ru_utime + reaped.ru_stime + unreaped_cpu_seconds()
    with open(record, "a") as file:
        file.write(f"{cpu:.1f} {time.monotonic() - began:.1f} {name}\n")
    if os.WIFSIGNALED(status):  # ctest then names the signal
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with contextlib.suppress(OSError):  # SIGKILL has no handler
            signal.signal(os.WTERMSIG(status), signal.SIG_DFL)
        os.kill(os.getpid(), os.WTERMSIG(status))
    return os.WEXITSTATUS(status)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 3 else __doc__)
