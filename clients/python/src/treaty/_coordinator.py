"""Requests to the coordinator: settings, retries, failover, and the meaning of a failure."""

import os
import random
import re
import ssl
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from typing import Any, ClassVar, TypedDict
from urllib.parse import urlsplit

from ._calls.wire import Targets, parse_targets
from ._errors import Conflict, Error, Rejected, RolledBack, Unavailable, Unknown
from ._io import AsyncIO, Connections, NoReply, Reply, encode, tls_context

RETRY_TIME = 30.0
RESPONSE_TIMEOUT = 5.0
BACKOFF_FIRST, BACKOFF_MAX = 0.05, 1.0
_BEGIN_PATHS = ("transactions", "sagas", "messages")


class Settings(TypedDict, total=False):
    """The keyword arguments of configure(), Client and AsyncClient. They override the environment.

    Attributes:
        coordinator_url: The coordinator's URL, or those of all nodes, as a list or with commas.
            Default: TREATY_COORDINATOR_URL, or else TREATY_SERVER.
        token: An API token. Default: TREATY_TOKEN.
        token_file: A file with the token, read for each request. Default: TREATY_TOKEN_FILE.
        ca_file: The CA for HTTPS. Default: TREATY_CA_FILE.
        cert: The client certificate's file. Default: TREATY_CERT.
        key: The file of that certificate's key. Default: TREATY_KEY.
        application: This service's name, which the coordinator records with its transactions.
        retry_time: Seconds for which a request is repeated. Default: 30.
        no_receipts: The services, routes and RPC methods that give no receipts. Default: TREATY_NO_RECEIPTS.
    """

    coordinator_url: str | Sequence[str]
    token: str
    token_file: str
    ca_file: str
    cert: str
    key: str
    application: str
    retry_time: float
    no_receipts: str | Sequence[str]


def _tls_context(settings: Settings) -> ssl.SSLContext:
    context = tls_context(settings.get("ca_file") or os.environ.get("TREATY_CA_FILE") or None)
    if cert := settings.get("cert") or os.environ.get("TREATY_CERT"):
        context.load_cert_chain(cert, settings.get("key") or os.environ.get("TREATY_KEY") or None)
    return context


def _redirect_target(server: str, reply: Reply) -> str | None:
    """The leader that a standby names, unless the token would then lose its TLS."""
    to = urlsplit(reply.headers.get("Location", ""))
    if to.netloc and to.scheme in ("https", urlsplit(server).scheme):
        return f"{to.scheme}://{to.netloc}"
    return None


def _traceparent() -> str | None:
    """The W3C header for OpenTelemetry's current span. A program that has one has imported the module."""
    current_span = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    if not current_span or not (span := current_span().get_span_context()).is_valid:
        return None
    return f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"


class Coordinator:
    default: ClassVar["Coordinator"]  # that of the module's functions
    stand_in: ClassVar[Callable[..., dict[str, Any]] | None] = None  # only treaty.testing sets it

    def __init__(self, settings: Settings) -> None:
        if unknown := settings.keys() - Settings.__annotations__.keys():
            raise TypeError("unknown setting: " + ", ".join(sorted(unknown)))
        self._settings = settings
        self._connections = Connections(partial(_tls_context, settings))
        self._leader: str | None = None
        self._outage: tuple[float, float] | None = None  # the first and the last of the rounds without an answer
        self.application = settings.get("application")
        _ = self.no_receipts  # a malformed entry fails at startup

    @property
    def no_receipts(self) -> Targets:
        given = self._settings.get("no_receipts", os.environ.get("TREATY_NO_RECEIPTS", ""))
        return parse_targets(given if isinstance(given, str) else ",".join(given))

    @cached_property
    def _servers(self) -> list[str]:
        """The environment is read at the first request."""
        given = (
            self._settings.get("coordinator_url")
            or os.environ.get("TREATY_COORDINATOR_URL")
            or os.environ.get("TREATY_SERVER")
            or "http://127.0.0.1:7091"
        )
        urls = [url.strip().rstrip("/") for url in (given.split(",") if isinstance(given, str) else given)]
        if not all(re.fullmatch(r"https?://[^/@?#\s]+(/[^?#\s]*)?", url) for url in urls):
            raise ValueError(
                "each of coordinator_url (TREATY_COORDINATOR_URL or TREATY_SERVER) must be the coordinator's"
                " HTTP address without a password, such as http://127.0.0.1:7091"
            )
        return urls

    def _authorization(self) -> dict[str, str]:
        token, path = self._settings.get("token"), self._settings.get("token_file")
        if not token and not path:
            token, path = os.environ.get("TREATY_TOKEN"), os.environ.get("TREATY_TOKEN_FILE")
        if not token and path:
            with open(path, "rb", buffering=0) as file:
                token = "".join(file.read().decode("utf-8-sig", "replace").split()[:1])
            if "\ufffd" in token:
                raise ValueError(f"the token file {path} is UTF-16 or in another encoding; save it as UTF-8")
        if token and not re.fullmatch(r"[!-~]+", token.strip()):
            # http.client would reject it too, but would quote it.
            raise ValueError("the Treaty token is not printable ASCII")
        return {"Authorization": "Bearer " + token.strip()} if token else {}

    def _send(
        self, url: str, payload: bytes | None, key: str | None, timeout: float, traceparent: str | None = None
    ) -> Reply:
        try:
            headers = self._authorization()
        except OSError as error:  # treatyd replaces its token file when it restarts
            raise NoReply(error, sent=False) from error
        if key:
            headers["Idempotency-Key"] = key
        if traceparent:
            headers["traceparent"] = traceparent
        return self._connections.request(url, payload, headers, timeout, lean=True)

    def _note_outage(self, retry_time: float) -> float:
        """Returns the outage's start. After a gap of the retry time, a failure starts a new outage."""
        now, known = time.monotonic(), self._outage
        first = known[0] if known and now - known[1] < retry_time else now
        self._outage = first, now
        return first

    async def request(
        self,
        io: AsyncIO,
        action: str,
        path: str,
        body: Mapping[str, Any] | bytes | None,
        *,
        xid: str | None = None,
        key: str | None = None,
        harmless: bool = False,
        within: float | None = None,
    ) -> dict[str, Any]:
        """Repeats the request until a coordinator answers it or the retry time is over.

        `action` is the subject of error messages. A request is `harmless` if it
        does not matter whether it was applied; it then never raises Unknown. `within` replaces
        the retry time and the time for a response.
        """
        members = {} if isinstance(body, bytes) else {k: v for k, v in (body or {}).items() if v is not None}
        payload = body if body is None or isinstance(body, bytes) else encode(members)
        if stand_in := Coordinator.stand_in:
            return stand_in(action, path, payload, xid, key)
        timeout = within or RESPONSE_TIMEOUT + (members.get("wait_ms", 0) + members.get("lock_wait_ms", 0)) / 1000
        retry_time = self._settings.get("retry_time", RETRY_TIME)
        deadline = time.monotonic() + (within or retry_time)
        # With asyncio, _send() runs in a thread that lacks the caller's context.
        traceparent = _traceparent() if path in _BEGIN_PATHS else None
        backoff, maybe_applied = BACKOFF_FIRST, False
        while True:
            queue = list(dict.fromkeys([self._leader or self._servers[0], *self._servers]))
            tried: set[str] = set()
            pause, end = backoff * random.uniform(0.5, 1), deadline
            while queue:
                tried.add(server := queue.pop(0))
                try:
                    reply = await io.call(
                        partial(self._send, f"{server}/api/v1/{path}", payload, key, timeout, traceparent)
                    )
                except NoReply as error:
                    maybe_applied |= error.sent and not harmless
                    failure = f"{server}: {error}"
                    continue
                if reply.status < 300 or 400 <= reply.status < 500:
                    self._outage = None
                answer = reply.json()
                document = answer if isinstance(answer, dict) else {}
                if reply.status in (200, 201) and "xid" in document:
                    self._leader = server
                    return document
                failure = f"{server}: {reply.status} {document.get('detail', '')}".rstrip()
                xid = xid or document.get("xid")
                if reply.status == 307:
                    if (leader := _redirect_target(server, reply)) and leader not in tried:
                        queue = [leader, *(s for s in queue if s != leader)]
                elif reply.status == 429:
                    retry_after = reply.headers.get("Retry-After", "")
                    pause = max(pause, int(retry_after) if retry_after.isdecimal() else 0)
                    break
                elif 400 <= reply.status < 500:
                    raise _rejection(action, reply.status, document, maybe_applied, xid, key)
                else:
                    maybe_applied |= not harmless
            else:
                outage_end = self._note_outage(retry_time) + retry_time
                # If each new request waited in full, they would take all the application's threads.
                if path in _BEGIN_PATHS and not maybe_applied:
                    end = min(deadline, outage_end)
            if time.monotonic() + pause > end:
                if maybe_applied:
                    raise Unknown(
                        f"{action} may have been applied ({failure}); repeat the request to find out",
                        xid=xid,
                        idempotency_key=key,
                    )
                raise Unavailable(
                    f"{action} failed: no coordinator accepted it ({failure})", xid=xid, idempotency_key=key
                )
            await io.sleep(pause)
            backoff = min(2 * backoff, BACKOFF_MAX)


def in_test_mode() -> bool:
    return Coordinator.stand_in is not None


def _rejection(
    action: str, status: int, problem: Mapping[str, Any], maybe_applied: bool, xid: str | None, key: str | None
) -> Error:
    code, state = problem.get("code"), problem.get("transaction_status") or ""
    kind: type[Error]
    if code == "wrong_state" and "Rollback" in state:
        kind = RolledBack
    elif maybe_applied and not (code == "wrong_state" and state):
        kind = Unknown
    elif code in ("lock_conflict", "lock_timeout", "deadlock"):
        kind = Conflict
    else:
        kind = Rejected
    verdict = "may have been applied, but its repeat failed" if kind is Unknown else "failed"
    error = kind(
        f"{action} {verdict}: {problem.get('detail') or f'HTTP status {status}'}",
        xid=xid,
        code=code,
        status=status,
        idempotency_key=key,
    )
    error._transaction_status = state
    return error
