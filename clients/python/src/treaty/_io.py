"""HTTP connections, and the means to write each protocol once for both kinds of caller.

The protocols are coroutines. For a synchronous caller they get BlockingIO, whose
methods never suspend, so run() completes them without an event loop.
"""

import asyncio
import http.client
import json
import os
import random
import re
import select
import ssl
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    suppress,
)
from dataclasses import dataclass
from functools import cache
from types import SimpleNamespace, TracebackType
from typing import Any, cast
from urllib.parse import urlsplit


CONNECT_TIMEOUT = 2.0
IDLE_CONNECTIONS_MAX = 32  # for each origin
THREADS_MAX = 256
_ENCODER = json.JSONEncoder(allow_nan=False, separators=(",", ":"))
_PRINTABLE = re.compile(r"[!-~]+")
_LENGTH = re.compile(rb"\r\ncontent-length: (\d{1,9})\r\n")


def run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    coroutine.close()
    raise TypeError("asynchronous code was called through a synchronous interface")


class BlockingContext[T]:
    """An asynchronous context manager that never suspends, for a plain `with`."""

    def __init__(self, manager: AbstractAsyncContextManager[T]) -> None:
        self._manager = manager

    def __enter__(self) -> T:
        return run(self._manager.__aenter__())

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        run(self._manager.__aexit__(kind, error, traceback))


@asynccontextmanager
async def as_async[T](manager: AbstractContextManager[T]) -> AsyncIterator[T]:
    with manager as value:
        yield value


@cache
def _threads(pid: int) -> ThreadPoolExecutor:
    """Not asyncio's default pool, which a few long waits would exhaust."""
    return ThreadPoolExecutor(THREADS_MAX, "treaty")


class AsyncIO:
    async def call[T](self, function: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(_threads(os.getpid()), function)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def shield(self, coroutine: Coroutine[Any, Any, None]) -> None:
        await asyncio.shield(coroutine)


class BlockingIO(AsyncIO):
    async def call[T](self, function: Callable[[], T]) -> T:
        return function()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def shield(self, coroutine: Coroutine[Any, Any, None]) -> None:
        await coroutine


def backoff(failures: int) -> float:
    """The pause after that many lock conflicts: from 50 ms to 2 s, with jitter."""
    return min(0.025 * 2.0 ** min(failures, 7), 2) * random.uniform(0.5, 1)


def encode(value: object) -> bytes:
    return _ENCODER.encode(value).encode()


@dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage | dict[str, str]
    body: bytes

    def json(self) -> Any:
        """None if the body is not JSON."""
        try:
            return json.loads(self.body)
        except ValueError:
            return None


class NoReply(Exception):
    def __init__(self, cause: Exception, sent: bool) -> None:
        super().__init__(str(cause) or type(cause).__name__)
        self.sent = sent


def tls_context(ca_file: str | None = None) -> ssl.SSLContext:
    """Verifies the chain and the host name, as libtreaty and the other packages do.

    Python's default also enforces RFC 5280's profile, and so rejects a CA that a plain `openssl req -x509` has made.
    """
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


class Connections:
    """Keep-alive connections. They follow no redirect and use no HTTP proxy."""

    def __init__(self, tls: Callable[[], ssl.SSLContext]) -> None:
        self._tls = cache(tls)
        # No lock: pop() and append() are atomic, and a lock from before gevent's patching
        # would block every greenlet.
        # The key has the process id, because a forked worker must not share sockets.
        self._idle: dict[tuple[int, str, str], list[http.client.HTTPConnection]] = {}

    def __del__(self) -> None:
        for connections in self._idle.values():
            for connection in connections:
                connection.close()

    def _take(self, key: tuple[int, str, str]) -> http.client.HTTPConnection:
        with suppress(KeyError, IndexError):
            while True:
                connection = self._idle[key].pop()
                if not _closed_by_peer(connection):
                    return connection
                connection.close()
        _, scheme, address = key
        if scheme == "https":
            return http.client.HTTPSConnection(address, timeout=CONNECT_TIMEOUT, context=self._tls())
        return http.client.HTTPConnection(address, timeout=CONNECT_TIMEOUT)

    def request(
        self, url: str, body: bytes | None, headers: Mapping[str, str], timeout: float, lean: bool = False
    ) -> Reply:
        """POSTs the body, or GETs without one. Raises NoReply.

        If `lean`, the reply to a success may lack its headers.
        """
        parts = urlsplit(url)
        target = (parts.path or "/") + ("?" + parts.query if parts.query else "")
        key = (os.getpid(), parts.scheme, parts.netloc)
        connection = self._take(key)
        sent = keep = False
        try:
            if not connection.sock:
                connection.connect()
            connection.sock.settimeout(timeout)
            sent = True
            if lean and body is not None and _PRINTABLE.fullmatch(url + "".join(headers.values()).replace(" ", "")):
                reply, keep = _post(connection.sock, parts.netloc, target, body, headers)
                return reply
            connection.request(
                "GET" if body is None else "POST", target, body, {"Content-Type": "application/json", **headers}
            )
            response = connection.getresponse()
            reply = Reply(response.status, response.headers, response.read())
            keep = not response.will_close
            return reply
        except (OSError, http.client.HTTPException) as error:
            raise NoReply(error, sent) from error
        finally:
            if keep and len(self._idle.setdefault(key, [])) < IDLE_CONNECTIONS_MAX:
                self._idle[key].append(connection)
            else:
                connection.close()


def _post(sock: Any, host: str, target: str, body: bytes, headers: Mapping[str, str]) -> tuple[Reply, bool]:
    """Returns the reply, and whether the connection can be kept.

    http.client's parser would cost more CPU than all the rest of a block. It gets only a
    response that is not a success of known length in one piece.
    """
    lines = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
    sock.sendall(
        f"POST {target} HTTP/1.1\r\nHost: {host}\r\nAccept-Encoding: identity\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n{lines}\r\n".encode()
        + body
    )
    with sock.makefile("rb") as stream:
        head, _, content = stream.peek().partition(b"\r\n\r\n")
        head = head.lower() + b"\r\n"
        if (
            content
            and head.startswith((b"http/1.1 200 ", b"http/1.1 201 "))
            and (length := _LENGTH.search(head))
            and int(length[1]) == len(content)
            and b"close" not in head
            and b"transfer-encoding" not in head
        ):
            return Reply(int(head[9:12]), {}, content), True
        with http.client.HTTPResponse(
            cast(Any, SimpleNamespace(makefile=lambda mode: stream)), method="POST"
        ) as response:
            response.begin()
            return Reply(response.status, response.headers, response.read()), not response.will_close


def _closed_by_peer(connection: http.client.HTTPConnection) -> bool:
    if not hasattr(select, "poll"):
        return bool(select.select([connection.sock], [], [], 0)[0])
    poll = select.poll()  # select() fails on descriptors above 1,023
    poll.register(connection.sock, select.POLLIN)
    return bool(poll.poll(0))
