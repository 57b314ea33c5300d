"""Passes the xid on with httpx."""
from collections.abc import Iterable
from typing import Any, TypeVar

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

    # No event hook runs when a request fails.
    inner: Any = client.send

    def send(request: httpx.Request, **options: Any) -> Any:
        with allowed.call(request.method, str(request.url)) as responded:
            response = inner(request, **options)
            responded(response.status_code)
        return response

    async def async_send(request: httpx.Request, **options: Any) -> Any:
        with allowed.call(request.method, str(request.url)) as responded:
            response = await inner(request, **options)
            responded(response.status_code)
        return response

    is_async = isinstance(client, httpx.AsyncClient)
    client.event_hooks["request"].append(async_hook if is_async else hook)
    vars(client)["send"] = async_send if is_async else send
    return client
