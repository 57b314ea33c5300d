"""Passes the xid on with httpx."""
from collections.abc import Iterable
from typing import TypeVar

import httpx

from ._context import Origins

__all__ = ["install"]

Client = TypeVar("Client", bound=httpx.Client | httpx.AsyncClient)


def install(client: Client, origins: Iterable[str]) -> Client:
    """Makes the client send the caller's xid to those origins only, and returns it."""
    allowed = Origins(origins)

    def hook(request: httpx.Request) -> None:
        allowed.set_headers(str(request.url), request.headers)

    async def async_hook(request: httpx.Request) -> None:
        hook(request)

    client.event_hooks["request"].append(
        async_hook if isinstance(client, httpx.AsyncClient) else hook)
    return client
