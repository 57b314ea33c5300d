"""Passes the xid on with requests."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

import requests

from ._calls.origins import Origins
from ._calls.outgoing import Outgoing
from ._calls.stream import Stream
from ._io import BlockingIO, run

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


class _Hop:
    """The response hook of one request. Unlike send(), it sees a redirect before that is followed."""

    def __init__(self, origins: Origins, outgoing: Outgoing | None, follows_redirects: bool) -> None:
        self._origins, self._outgoing, self._follows_redirects = origins, outgoing, follows_redirects
        self._checked: requests.Response | None = None

    def __call__(self, response: requests.Response, **options: Any) -> None:
        if self._outgoing and response is not self._checked:
            self._checked = response
            try:
                run(self._origins.check_response(self._outgoing, BlockingIO(), response, self._follows_redirects))
            except BaseException:
                response.close()
                raise

    def hold_keys(self) -> None:
        if self._outgoing:
            run(self._outgoing.hold_keys(BlockingIO()))


class Session(requests.Session):
    """A session that sends the caller's xid to those origins only."""

    def __init__(self, origins: Iterable[str]) -> None:
        super().__init__()
        self._origins = Origins(origins)

    def send(self, request: requests.PreparedRequest, **kwargs: Any) -> requests.Response:
        """Sends a request. For a listed origin it adds the xid, and checks any receipt that the call needs."""
        with self._origins.call(request.method, request.url or "") as responded:
            outgoing = run(self._origins.start_hop(BlockingIO(), request.method, request.url or "", request.headers))
            hooks = request.hooks.get("response", [])
            others = [hook for hook in hooks if not isinstance(hook, _Hop)]
            # A later hop has the first one's hook, and the first one's send() follows its redirect.
            hop = _Hop(self._origins, outgoing, kwargs.get("allow_redirects", True) or len(others) < len(hooks))
            # The application's hooks may raise for an error status, or replace the response after a 401.
            request.hooks = {**request.hooks, "response": [hop, *others, hop]}
            try:
                response = super().send(request, **kwargs)
            finally:
                request.hooks["response"] = hooks
            is_work, raw = bool(responded(response)), response.raw
            # After a redirect, an inner send() has seen this response.
            if (
                outgoing
                and (outgoing.keys or is_work and not response.history)
                and kwargs.get("stream", self.stream)
                and getattr(raw, "length_remaining", 0) != 0
                and not raw.isclosed()
            ):
                stream = Stream(outgoing.binding, hop.hold_keys, is_work)
                vars(response)["close"] = partial(stream.close, _watch(raw, stream), response.close)
            else:
                hop.hold_keys()
        return response
