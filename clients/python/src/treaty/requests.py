"""Passes the xid on with requests."""
from collections.abc import Iterable
from typing import Any

import requests

from ._context import Origins

__all__ = ["Session"]


class Session(requests.Session):
    """A session that sends the caller's xid to those origins only."""

    def __init__(self, origins: Iterable[str]) -> None:
        super().__init__()
        self._origins = Origins(origins)

    def send(self, request: requests.PreparedRequest, **kwargs: Any) -> requests.Response:
        self._origins.set_headers(request.url or "", request.headers)
        with self._origins.call(request.method, request.url or "") as responded:
            response = super().send(request, **kwargs)
            responded(response.status_code)
        return response
