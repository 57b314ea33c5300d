"""Passes the xid on with httpx or httpx2."""

import sys
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import suppress
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any, Protocol

import anyio

from ._calls.origins import Origins
from ._calls.outgoing import Outgoing
from ._calls.stream import DRAIN_TIME, Stream
from ._context import Binding
from ._io import AsyncIO, BlockingIO, run

__all__ = ["install"]


class _AnyClient(Protocol):
    """A Client or AsyncClient of either library. A program may have only one of them."""

    follow_redirects: bool

    @property
    def event_hooks(self) -> dict[str, list[Any]]: ...

    def send(self, request: Any) -> Any: ...


_OUTGOING = "treaty.outgoing"  # in a request's extensions
_FOLLOWS = "treaty.follows_redirects"  # there too; a redirect copies them


class _Body:
    def __init__(self, inner: Any, binding: Binding) -> None:
        self._inner, self._stream = inner, Stream(binding)
        self._chunks = self._stream.chunks(inner)

    def __iter__(self) -> Iterator[bytes]:
        return self._chunks

    def close(self) -> None:
        self._stream.close(self._chunks, self._inner.close)


class _AsyncBody:
    def __init__(self, inner: Any, binding: Binding) -> None:
        self._inner, self._stream = inner, Stream(binding)
        self._chunks = self._read()

    async def _read(self) -> AsyncIterator[bytes]:
        async for chunk in self._inner:
            yield chunk
        self._stream.end()

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self._chunks

    async def aclose(self) -> None:
        try:
            with anyio.move_on_after(DRAIN_TIME), suppress(Exception):  # it stays unfinished
                while self._stream.is_awaited():
                    await anext(self._chunks)
        finally:
            await self._inner.aclose()


class _ReceiptBody:
    """Holds the keys of a response's receipt once its body has ended whole."""

    def __init__(self, inner: Any, outgoing: Outgoing) -> None:
        self._inner, self._outgoing = inner, outgoing

    def __iter__(self) -> Iterator[bytes]:
        yield from self._inner
        run(self._outgoing.hold_keys(BlockingIO()))

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for chunk in self._inner:
            yield chunk
        await self._outgoing.hold_keys(AsyncIO())

    def close(self) -> None:
        self._inner.close()

    async def aclose(self) -> None:
        await self._inner.aclose()


def _library_of(client: object) -> ModuleType:
    fork = sys.modules.get("httpx2")
    return fork if fork and isinstance(client, fork.Client | fork.AsyncClient) else import_module("httpx")


@cache
def _stream_class(body: type, *bases: type) -> type:
    """Each library accepts only streams of its own classes."""
    return type(body.__name__, (body, *bases), {})


def install[Client: _AnyClient](client: Client, origins: Iterable[str]) -> Client:
    """Makes a client of httpx or httpx2 send the caller's xid to those origins only, and returns it."""
    library = _library_of(client)
    allowed, is_async = Origins(origins), isinstance(client, library.AsyncClient)
    body = _stream_class(_Body, library.SyncByteStream)
    async_body = _stream_class(_AsyncBody, library.AsyncByteStream)
    receipt_body = _stream_class(_ReceiptBody, library.SyncByteStream, library.AsyncByteStream)
    io = AsyncIO() if is_async else BlockingIO()

    async def on_request(request: Any) -> None:
        outgoing = await allowed.start_hop(io, request.method, str(request.url), request.headers)
        request.extensions = {**request.extensions, _OUTGOING: outgoing}

    async def on_response(response: Any) -> None:
        if outgoing := response.request.extensions.pop(_OUTGOING, None):
            await allowed.check_response(outgoing, io, response, response.request.extensions.get(_FOLLOWS, True))
            if response.is_closed:
                await outgoing.hold_keys(io)
            elif outgoing.keys:
                response.stream = receipt_body(response.stream, outgoing)

    response_hook = on_response if is_async else lambda response: run(on_response(response))

    # No event hook runs when a request fails.
    unhooked: Any = client.send

    def inner(request: Any, **options: Any) -> Any:
        # It comes first, because the application's hooks may raise. They may also have replaced the list.
        if response_hook not in (hooks := client.event_hooks["response"]):
            hooks.insert(0, response_hook)
        follows = options.get("follow_redirects")
        request.extensions[_FOLLOWS] = follows if isinstance(follows, bool) else client.follow_redirects
        return unhooked(request, **options)

    def send(request: Any, **options: Any) -> Any:
        with allowed.call(request.method, str(request.url)) as responded:
            response = inner(request, **options)
            if (binding := responded(response)) and not response.is_closed:
                response.stream = body(response.stream, binding)
        return response

    async def async_send(request: Any, **options: Any) -> Any:
        with allowed.call(request.method, str(request.url)) as responded:
            response = await inner(request, **options)
            if (binding := responded(response)) and not response.is_closed:
                response.stream = async_body(response.stream, binding)
        return response

    client.event_hooks["request"].append(on_request if is_async else lambda request: run(on_request(request)))
    vars(client)["send"] = async_send if is_async else send
    return client
