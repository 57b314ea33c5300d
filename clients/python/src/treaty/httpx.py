"""Passes the xid on with httpx."""

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import suppress
from typing import Any, TypeVar

import anyio
import httpx

from ._context import Binding, Origins
from ._stream import DRAIN_TIME, Stream

__all__ = ["install"]

Client = TypeVar("Client", bound=httpx.Client | httpx.AsyncClient)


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


def install(client: Client, origins: Iterable[str]) -> Client:
    """Makes the client send the caller's xid to those origins only, and returns it."""
    allowed = Origins(origins)

    def hook(request: httpx.Request) -> None:
        allowed.set_headers(str(request.url), request.headers)

    async def async_hook(request: httpx.Request) -> None:
        hook(request)

    # No event hook runs when a request fails.
    inner: Any = client.send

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

    is_async = isinstance(client, httpx.AsyncClient)
    client.event_hooks["request"].append(async_hook if is_async else hook)
    vars(client)["send"] = async_send if is_async else send
    return client
