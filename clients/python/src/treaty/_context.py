"""The xid of the running thread or task, and its form in headers and in SQL."""
import os
import re
from collections.abc import Callable, Iterable, Iterator, MutableMapping
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from ._errors import InvalidXid

# libtreaty and Seata use the first. nginx, gunicorn and Django's runserver drop
# headers with an underscore, so every request also carries the second.
HEADERS = ("TX_XID", "TX-XID")
MISSING = "this route runs only in a global transaction, but the header TX-XID is missing"

# No quote, backslash or placeholder, because an xid is written into SQL.
_XID = re.compile(r"[A-Za-z0-9._:\[\]-]{1,108}:[1-9][0-9]{0,18}")
_ENDS_TRANSACTION = re.compile(r"\s*(COMMIT|ROLLBACK|RELEASE)\b", re.IGNORECASE)
_ONLY_READS = re.compile(r"[\s(]*(SELECT|SHOW|SET|SAVEPOINT)\b", re.IGNORECASE)


@dataclass(eq=False)
class Binding:
    xid: str | None
    # A part of the transaction failed, so the block must not commit.
    failed: bool = False
    # Local transactions of this xid, each with a function that says if it is still open.
    local_transactions: dict[object, Callable[[], bool]] = field(default_factory=dict)


_binding: ContextVar[Binding] = ContextVar("treaty_binding")


def checked(xid: str) -> str:
    if not _XID.fullmatch(xid):
        raise InvalidXid(f"{xid[:140]!a} is not an xid: expected host:port:number, made of"
                         " letters, digits and . _ - : [ ]")
    return xid


def _inherited_xid() -> str | None:
    """The transaction of `treaty run`, if that started this process."""
    xid = os.environ.get("TREATY_XID")
    return checked(xid) if xid else None


def current_binding() -> Binding:
    return _binding.get(None) or Binding(_inherited_xid())


def current_xid() -> str | None:
    """The global transaction that the caller runs in, or None."""
    return current_binding().xid


@contextmanager
def use(binding: Binding) -> Iterator[None]:
    token = _binding.set(binding)
    try:
        yield
    finally:
        _binding.reset(token)


def bind(xid: str | None) -> AbstractContextManager[None]:
    """Runs a block in that global transaction, or in none. It decides nothing."""
    return use(Binding(None if xid is None else checked(xid)))


def incoming_xid(header_values: Iterable[str]) -> str | None:
    """The xid of a request. Servers join repeated headers with commas."""
    xids = {checked(part.strip(" \t")) for value in header_values for part in value.split(",")}
    if len(xids) > 1:
        raise InvalidXid("the headers TX_XID and TX-XID name different transactions")
    return xids.pop() if xids else _inherited_xid()


def xid_headers() -> dict[str, str]:
    """The headers that pass the current xid on, for any HTTP client."""
    xid = current_xid()
    return dict.fromkeys(HEADERS, xid) if xid else {}


def _origin(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)


class Origins:
    """The services that receive the xid."""

    def __init__(self, urls: Iterable[str]) -> None:
        self._origins = set()
        for url in [urls] if isinstance(urls, str) else urls:
            parts = urlsplit(url)
            if parts.scheme not in ("http", "https") or not parts.hostname or parts.path.strip("/"):
                raise ValueError("an origin is a scheme, a host and a port, such as http://stock:8080")
            self._origins.add(_origin(url))

    def set_headers(self, url: str, headers: MutableMapping[str, Any]) -> None:
        for name in HEADERS:  # a redirect copies those of the previous request
            headers.pop(name, None)
        if _origin(url) in self._origins:
            headers.update(xid_headers())


def set_xid_sql() -> str:
    return f"SET treaty_xid_once = '{current_xid() or ''}'"


def ends_transaction(sql: object) -> bool:
    """Such a statement needs no xid, and must work in a failed transaction."""
    return isinstance(sql, str) and bool(_ENDS_TRANSACTION.match(sql))


def may_write(sql: object) -> bool:
    return not (isinstance(sql, str) and _ONLY_READS.match(sql))


def watch_local_transaction(key: object, is_open: Callable[[], bool]) -> None:
    """Keeps the current block from committing before this local transaction has ended.

    Its branch registers at the local COMMIT. After the global commit that would
    be refused, and the other branches would stay committed without it.
    """
    binding = current_binding()
    if binding.xid:
        binding.local_transactions[key] = is_open
