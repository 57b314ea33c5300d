"""The syntax of tokens, receipts and TREATY_NO_RECEIPTS."""

import re
import secrets
from functools import lru_cache
from urllib.parse import urlsplit

CALL_HEADER = "TX-Call"
RECEIPT_HEADER = "TX-Receipt"
# The marks. Each counts only if its value is the call's token.
THROWN_HEADER = "TX-Thrown"
REFUSED_HEADER = "TX-Refused"
READ_ONLY_HEADER = "TX-Read-Only"
RESULT_KEYS = tuple(
    name.lower() for name in (RECEIPT_HEADER, THROWN_HEADER, REFUSED_HEADER)
)  # a response has at most one
PARTICIPANT = "participant"  # the receipt of a participant or a check-back
SAFE_METHODS = ("GET", "HEAD", "OPTIONS")
KEYS_MAX = 32  # in a receipt
COMMIT_KEYS_MAX = 256

_TOKEN = re.compile(r"[rw][0-9a-f]{16}")
_RECEIPT = re.compile(rf"{_TOKEN.pattern}(?: tx-call\.[0-9a-f]{{16}}){{0,{KEYS_MAX}}}")
_HTTP_TARGET = re.compile(r"https?://(?:[\w.-]+|\[[0-9a-f:.]+\])(?::\d{1,5})?(?:/[^?#*\s]*)?", re.IGNORECASE)
_RPC_TARGET = re.compile(r"/?(?!\d)[\w.$]+(?:/[\w$]*)?")


def new_token(may_write: bool) -> str:
    return ("w" if may_write else "r") + secrets.token_hex(8)


def new_key() -> str:
    return "tx-call." + secrets.token_hex(8)


def parse_token(header: str | None) -> str | None:
    return header if header and _TOKEN.fullmatch(header) else None


def parse_receipt(header: str | None, token: str = "") -> list[str] | None:
    """The keys, or None unless the header is a receipt with that token."""
    return header.split()[1:] if header and header.startswith(token) and _RECEIPT.fullmatch(header) else None


def origin_of(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)


def without_secrets(url: str) -> str:
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"


class Targets:
    """The services, routes and RPC methods that give no receipts."""

    def __init__(self, entries: str) -> None:
        self._routes: list[tuple[object, str]] = []
        self._rpcs: set[str] = set()
        for number, entry in enumerate(map(str.strip, entries.split(",")), 1):
            if _HTTP_TARGET.fullmatch(entry):
                self._routes.append((origin_of(entry), urlsplit(entry).path.removesuffix("/") + "/"))
            elif _RPC_TARGET.fullmatch(entry):
                self._rpcs.add(entry.strip("/"))
            elif entry:  # it is not quoted, because it may have a password
                raise ValueError(
                    f"entry {number} of no_receipts (TREATY_NO_RECEIPTS) must have one of the forms"
                    " http://wallet:8080, http://wallet:8080/prefix, shop.Wallet and shop.Wallet/Pay"
                )

    def __contains__(self, target: str) -> bool:
        """`target` is a URL, or an RPC's /package.Service/Method."""
        if target.startswith("/"):
            return target[1:] in self._rpcs or target[1:].partition("/")[0] in self._rpcs
        path = urlsplit(target).path + "/"  # a prefix matches whole segments
        return any(origin_of(target) == origin and path.startswith(prefix) for origin, prefix in self._routes)


parse_targets = lru_cache(16)(Targets)
