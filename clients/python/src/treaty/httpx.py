"""Passes the xid on with httpx."""

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import suppress
from typing import Any, TypeVar

import anyio
import httpx

from ._calls.origins import Origins
from ._calls.outgoing import Outgoing
from ._calls.stream import DRAIN_TIME, Stream
from ._context import Binding
from ._io import AsyncIO, BlockingIO, run

__all__ = ["install"]

Client = TypeVar("Client", bound=httpx.Client | httpx.AsyncClient)

_OUTGOING = "treaty.outgoing"  # in a request's extensions
_FOLLOWS = "treaty.follows_redirects"  # there too; a redirect copies them


class _Body(httpx.SyncByteStream):
    def __init__(self, inner: Any, binding: Binding) -> None:
        self._inner, self._stream = inner, Stream(binding)
        self._chunks = self._stream.chunks(inner)

    def __iter__(self) -> Iterator[bytes]:
        return self._chunks

    def close(self) -> None:
        self._stream.close(self._chunks, self._inner.close)


class _AsyncBody(httpx.AsyncByteStream):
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


class _ReceiptBody(httpx.SyncByteStream, httpx.AsyncByteStream):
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


def install(client: Client, origins: Iterable[str]) -> Client:
    """Makes the client send the caller's xid to those origins only, and returns it."""
    allowed, is_async = Origins(origins), isinstance(client, httpx.AsyncClient)
    io = AsyncIO() if is_async else BlockingIO()

    async def on_request(request: httpx.Request) -> None:
        outgoing = await allowed.start_hop(io, request.method, str(request.url), request.headers)
        request.extensions = {**request.extensions, _OUTGOING: outgoing}

    async def on_response(response: httpx.Response) -> None:
        if outgoing := response.request.extensions.pop(_OUTGOING, None):
            await allowed.check_response(outgoing, io, response, response.request.extensions.get(_FOLLOWS, True))
            if response.is_closed:
                await outgoing.hold_keys(io)
            elif outgoing.keys:
                response.stream = _ReceiptBody(response.stream, outgoing)

    response_hook = on_response if is_async else lambda response: run(on_response(response))

    # No event hook runs when a request fails.
    unhooked: Any = client.send

    def inner(request: httpx.Request, **options: Any) -> Any:
        # It comes first, because the application's hooks may raise. They may also have replaced the list.
        if response_hook not in (hooks := client.event_hooks["response"]):
            hooks.insert(0, response_hook)
        follows = options.get("follow_redirects")
        request.extensions[_FOLLOWS] = follows if isinstance(follows, bool) else client.follow_redirects
        return unhooked(request, **options)

    def send(request: httpx.Request, **options: Any) -> Any:
        with allowed.call(request.method, str(request.url)) as responded:
            response = inner(request, **options)
            if (binding := responded(response)) and not response.is_closed:
                response.stream = _Body(response.stream, binding)
        return response

    async def async_send(request: httpx.Request, **options: Any) -> Any:
        with allowed.call(request.method, str(request.url)) as responded:
            response = await inner(request, **options)
            if (binding := responded(response)) and not response.is_closed:
                response.stream = _AsyncBody(response.stream, binding)
        return response

    client.event_hooks["request"].append(on_request if is_async else lambda request: run(on_request(request)))
    vars(client)["send"] = async_send if is_async else send
    return client
