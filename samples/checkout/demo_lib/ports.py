"""Ports for servers that may be killed and started again."""

import random
import socket

# The system gives those from 32768 on to whoever calls somebody, and one of
# them would take the port of a server that is down for a moment. Database
# servers for tests are from 12000 on.
PORTS = range(10100, 12000)  # browsers and fetch() refuse 10080
mine: list[socket.socket] = []


def free_port() -> int:
    """Ours as long as this process lives, whoever looks for one at the same
    time: a socket's name that only one can have stands for it."""
    while True:
        port = random.choice(PORTS)
        mark = socket.socket(socket.AF_UNIX)
        try:
            mark.bind(f"\0treaty-port-{port}")
            with socket.socket() as s:
                s.bind(("127.0.0.1", port))
                # A child that another thread is starting holds a copy of this
                # socket until its exec. That copy must not block the server.
                s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        except OSError:
            mark.close()
            continue
        mine.append(mark)
        return port
