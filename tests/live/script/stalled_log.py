#!/usr/bin/env python3
"""treatyd, an agent and the relay go on while nobody reads their standard error.

usage: stalled_log.py TREATYD TREATY_PROXY TREATY_RELAY
"""

import contextlib
import os
import re
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from fixture import check, check_equal, fetch, free_port, listens, until

TREATYD, PROXY, RELAY = sys.argv[1:4]


@contextlib.contextmanager
def stalled(*argv):
    """Yields the process and the reading end of its standard error, which is full from the start."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writer, b"earlier\n")
    os.set_blocking(writer, True)
    with subprocess.Popen(argv, stderr=writer) as process, open(reader, encoding="utf-8") as log:
        os.close(writer)
        try:
            yield process, log
        finally:
            process.kill()


def answers(port, path):
    return listens(port) and fetch(f"http://127.0.0.1:{port}{path}")[0] == 200


with tempfile.TemporaryDirectory() as folder:
    agents, http, metrics, nowhere = (free_port() for _ in range(4))
    address = f"tcp://127.0.0.1:{agents}"
    flags = f"--data-dir={folder}/data", f"--agents-listen={address}", f"--http-listen=127.0.0.1:{http}"
    with stalled(TREATYD, *flags, "--log-level=debug") as (treatyd, log):
        until("treatyd is ready", lambda: answers(http, "/readyz"))

        relay_conf = Path(folder, "relay.conf")
        relay_conf.write_text(
            f"address = {address}\nmetrics_listen = 127.0.0.1:{metrics}\n"
            f"[redis://cache]\naddress = 127.0.0.1:{nowhere}\ntopics = {' '.join(f'topic{n}' for n in range(99))}\n",
            "ascii",
        )
        database = f"--database=postgresql://nobody@127.0.0.1:{nowhere}/none"
        agent = PROXY, "--agent", f"--coordinator={address}", database, f"--metrics-listen=127.0.0.1:{metrics}"
        for argv in agent, (RELAY, "--config", relay_conf):
            with stalled(*argv) as (process, _):
                until(f"{argv[0]} has metrics", lambda: answers(metrics, "/metrics"))
                process.terminate()
                check_equal(f"{argv[0]} stops", process.wait(60), 0)

        for _ in range(LINES := 12000):  # each one is logged, and they exceed the queue
            with socket.create_connection(("127.0.0.1", agents)) as stranger:
                stranger.sendall(b"not the protocol")
                with contextlib.suppress(ConnectionError):
                    while stranger.recv(100):
                        pass
        check("treatyd still answers", answers(http, "/healthz"))
        report = next(line for line in log if "log lines were dropped" in line)
        check("the count", 0 < int(re.findall(r"lines=(\d+)", report)[0]) <= 3 * LINES, report)
