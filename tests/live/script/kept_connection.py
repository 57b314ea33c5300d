"""Keep-alive HTTP connections to a treatyd, for the tests of its connection limits."""

import http.client
import json
import resource
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from fixture import LIMIT_S, Treatyd, check, check_equal, output, until


def allow_open_files(n: int) -> None:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    check(f"the hard limit on open files (ulimit -Hn) is at least {n}", hard >= n, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def serve_tls(tc: Treatyd, pem: str | None = None) -> str:
    """Before its start. Returns the file with its key and certificate, by default a self-signed one."""
    if not pem:
        pem = tc.data + ".pem"
        request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=treatyd"
        output("openssl", *request.split(), "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", pem, "-out", pem)
    tc.argv += ["--http-tls-cert", pem, "--http-tls-key", pem]
    tc.url, tc.tls = tc.url.replace("http", "https"), ssl.create_default_context(cafile=pem)
    tc.tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return pem


class KeptConnection:
    """It never reconnects, so a response proves that treatyd has kept it."""

    def __init__(self, tc: Treatyd) -> None:
        self.token = Path(tc.data, "token").read_text().strip()
        self.socket = socket.create_connection(("127.0.0.1", tc.http), LIMIT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tc.tls:
            self.socket = tc.tls.wrap_socket(self.socket, server_hostname="127.0.0.1")

    def send(self, path: str, body: object = None) -> None:
        text = "" if body is None else json.dumps(body)
        self.socket.sendall(
            f"{'POST' if text else 'GET'} /api/v1/{path} HTTP/1.1\r\nHost: localhost\r\n"
            f"Authorization: Bearer {self.token}\r\nContent-Type: application/json\r\n"
            f"Content-Length: {len(text)}\r\n\r\n{text}".encode()
        )

    def receive(self) -> tuple[int, Any]:
        with http.client.HTTPResponse(self.socket) as response:
            response.begin()
            return response.status, json.load(response)

    def ask(self, path: str, body: object = None) -> tuple[int, Any]:
        self.send(path, body)
        return self.receive()

    def close(self) -> None:
        self.socket.close()


def keep_idle(tc: Treatyd, n: int) -> list[KeptConnection]:
    """Opens n connections, and makes one request on each."""
    connections = []
    for _ in range(n):
        connections.append(KeptConnection(tc))
        check_equal("a new connection is served", connections[-1].ask("hold")[0], 200)
    return connections


@contextmanager
def keep_busy(tc: Treatyd, n: int, participant: str) -> Iterator[None]:
    """Meanwhile n requests wait for global locks. Afterwards their holder commits, and each must succeed."""
    holder, *waiters = (tc.api("transactions", {"name": "busy", "timeout_ms": 600000})["xid"] for _ in range(n + 1))
    branch = {"mode": "TCC", "confirm": participant, "cancel": participant, "lock_wait_ms": 60000}
    tc.api(f"transactions/{holder}/branches", branch | {"lock_keys": [{"table": "t", "key": [x]} for x in waiters]})
    connections = []
    for xid in waiters:
        connections.append(KeptConnection(tc))
        connections[-1].send(f"transactions/{xid}/branches", branch | {"lock_keys": [{"table": "t", "key": [xid]}]})
    until("all of them wait", lambda: tc.metric("treaty_lock_waiters") == n)
    yield
    tc.api(f"transactions/{holder}/commit", {})
    for connection in connections:
        check_equal("a waiting request is answered", connection.receive()[0], 201)
        connection.close()
