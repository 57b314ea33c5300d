#!/usr/bin/env python3
"""Ctrl-C, twice by somebody impatient: the demo ends soon, says so, and leaves
neither a process nor a file.

  interrupted.py DEMO BUILD
"""
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time


def running(folder):
    """The command lines of processes that name it there or in their environment."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        line, environment = "", b""
        with contextlib.suppress(OSError):
            with open(f"/proc/{pid}/cmdline", "rb") as f:
                line = f.read().replace(b"\0", b" ").decode()
            with open(f"/proc/{pid}/environ", "rb") as f:
                environment = f.read()
        if folder in line or folder.encode() in environment:
            yield line


def interrupt_a_start(demo):
    """Told to end between the start of a process and the note of it."""
    sys.path.insert(0, os.path.join(os.path.dirname(demo), "demo_lib"))
    import stopping
    stopping.listen()
    noted = False
    try:
        with stopping.Starting():
            os.kill(os.getpid(), signal.SIGINT)
            noted = True
    except KeyboardInterrupt:
        if noted:
            return
    sys.exit("what is being started would be left")


def main():
    demo, build = sys.argv[1:]
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o711)
        process = subprocess.Popen(
            [demo, "--build", build], text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            env={**os.environ, "TMPDIR": folder, "PYTHONUNBUFFERED": "1"})
        for line in process.stdout:
            if line.startswith("TCC"):
                break
        if not list(running(folder)):
            sys.exit("nothing runs in " + folder)
        process.send_signal(signal.SIGINT)
        time.sleep(0.05)
        process.send_signal(signal.SIGINT)
        said = process.stdout.read()
        if process.wait(60) != 1 or "interrupted" not in said \
                or "Traceback" in said:
            sys.exit(f"it ended with {process.returncode}:\n{said}")
        left = [*running(folder), *os.listdir(folder)]
        if left:
            sys.exit("it left:\n" + "\n".join(left))
    interrupt_a_start(demo)


if __name__ == "__main__":
    main()
