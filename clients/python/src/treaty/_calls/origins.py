"""What the HTTP clients share: the services that receive the xid, and the meaning of a status."""

from collections.abc import Callable, Iterable, Iterator, MutableMapping
from contextlib import contextmanager
from typing import Any
from urllib.parse import urljoin, urlsplit

from .._context import Binding, current_binding
from .._escape import check_unlisted_call
from .._io import AsyncIO
from .outgoing import OWN_HEADERS, Outgoing
from .wire import SAFE_METHODS, origin_of, without_secrets


def _has_result_body(status: int) -> bool:
    return 200 <= status < 300 and status != 204


class Origins:
    """The services that receive the xid."""

    def __init__(self, urls: Iterable[str]) -> None:
        self._origins = set()
        for url in [urls] if isinstance(urls, str) else urls:
            parts = urlsplit(url)
            if parts.scheme not in ("http", "https") or not parts.hostname or parts.path.strip("/"):
                raise ValueError("an origin is a scheme, a host and a port, such as http://stock:8080")
            self._origins.add(origin_of(url))

    @contextmanager
    def call(self, method: str | None, url: str) -> Iterator[Callable[[Any], Binding | None]]:
        """Makes the block wait for a call that may write.

        Given the response, the yielded function returns the binding that must see the body's end.
        """
        binding = current_binding()
        if not binding.xid or binding.ended or method in SAFE_METHODS or origin_of(url) not in self._origins:
            yield lambda response: None
            return

        def responded(response: Any) -> Binding | None:
            status = response.status_code
            if status >= 400 and binding.closing:
                binding.lose(
                    f"a call to a service that the block did not wait for failed with status {status}",
                )
            return binding if _has_result_body(status) else None

        with binding.in_flight("a call to a service"):
            yield responded

    async def start_hop(
        self, io: AsyncIO, method: str | None, url: str, headers: MutableMapping[str, Any]
    ) -> Outgoing | None:
        """Sets the headers of one request. None if it goes to another origin, where a transaction may only read."""
        for name in OWN_HEADERS:  # a redirect copies those of the previous request
            headers.pop(name, None)
        name, may_write = f"{method} {without_secrets(url)}", method not in SAFE_METHODS
        if origin_of(url) not in self._origins:
            if may_write:
                check_unlisted_call(current_binding(), name)
            return None
        outgoing = Outgoing(name, url, may_write)
        headers.update(await outgoing.start(io))
        return outgoing

    async def check_response(self, outgoing: Outgoing, io: AsyncIO, response: Any, follows_redirects: bool) -> None:
        """Takes the head of a response. Keys that remain in `outgoing` wait for the end of its body."""
        status, location = response.status_code, response.headers.get("location")
        # Another origin, such as a login service, is not asked for a receipt.
        asks_again = (
            outgoing.token
            and follows_redirects
            and status in (307, 308)
            and location
            and origin_of(urljoin(str(response.url), location)) in self._origins
        )
        await outgoing.check(io, response.headers, None if status >= 400 or asks_again else str(status))
        if not _has_result_body(status):
            await outgoing.hold_keys(io)
