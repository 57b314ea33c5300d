"""Passes the xid on with requests."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

import requests

from ._context import Origins
from ._stream import Stream

__all__ = ["Session"]


def _watch(raw: Any, stream: Stream) -> Iterator[bytes]:
    """Notes the end of urllib3's response, however it is read. Returns its unread chunks."""
    chunks: Iterator[bytes] | None = None
    start = raw.stream

    def iterate(*args: Any, **kwargs: Any) -> Iterator[bytes]:
        nonlocal chunks
        # A reader that stops early must not close the source. A cut body is closed too.
        source = start(*args, **kwargs)
        chunks = chunks or (source if raw.isclosed() else stream.chunks(source))
        return (chunk for chunk in chunks)

    def read(method: Callable[..., bytes], *args: Any, **kwargs: Any) -> bytes:
        was_open = not raw.isclosed()
        data = method(*args, **kwargs)
        if was_open and raw.isclosed() and not raw.length_remaining:
            stream.end()
        return data

    def rest() -> Iterator[bytes]:
        yield from iterate()

    raw.stream = iterate
    for name in ("read", "read1"):
        if hasattr(raw, name):
            setattr(raw, name, partial(read, getattr(raw, name)))
    return rest()


class Session(requests.Session):
    """A session that sends the caller's xid to those origins only."""

    def __init__(self, origins: Iterable[str]) -> None:
        super().__init__()
        self._origins = Origins(origins)

    def send(self, request: requests.PreparedRequest, **kwargs: Any) -> requests.Response:
        self._origins.set_headers(request.url or "", request.headers)
        with self._origins.call(request.method, request.url or "") as responded:
            response = super().send(request, **kwargs)
            binding, raw = responded(response), response.raw
            # After a redirect, an inner send() has seen this response.
            if (
                binding
                and kwargs.get("stream", self.stream)
                and not response.history
                and getattr(raw, "length_remaining", 0) != 0
                and not raw.isclosed()
            ):
                stream = Stream(binding)
                vars(response)["close"] = partial(stream.close, _watch(raw, stream), response.close)
        return response
