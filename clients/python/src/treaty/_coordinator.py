"""Requests to the coordinator: settings, retries, failover, and the meaning of a failure."""

import logging
import os
import random
import re
import ssl
import sys
import threading
import time
import warnings
from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from functools import cache, cached_property, partial
from typing import Any, ClassVar, TypedDict
from urllib.parse import urlsplit

from ._calls.wire import Targets, parse_targets
from ._errors import Conflict, Error, Rejected, RolledBack, Unavailable, Unknown
from ._io import AsyncIO, Connections, NoReply, Reply, encode

RETRY_TIME = 30.0
RESPONSE_TIMEOUT = 5.0
BACKOFF_FIRST, BACKOFF_MAX = 0.05, 1.0
_BEGIN_PATHS = ("transactions", "sagas", "messages")


class _Since:
    """An attribute of Compat that is true from a level on."""

    def __init__(self, level: int) -> None:
        self._level = level

    def __get__(self, compat: object, owner: type) -> bool:
        return isinstance(compat, int) and compat >= self._level


class _Behaviours:
    """The rows of the table in docs/operate/older-releases.md, each with the minor version of its first level."""

    renews_sessions = _Since(9)
    wraps_driver_errors = _Since(9)
    fails_open_test_transactions = _Since(9)
    relies_on_detector = _Since(9)
    keeps_row_locks = _Since(9)
    inherits_waiting_reads = _Since(9)
    hands_over_declines = _Since(8)
    refuses_unjoined_reads = _Since(8)
    fails_swallowed_conflicts = _Since(8)
    refuses_participant_writes = _Since(8)
    asks_for_receipts = _Since(7)
    refuses_unjoined_writes = _Since(7)
    refuses_independent_calls = _Since(7)
    refuses_writes_beside_barrier = _Since(7)
    refuses_unbound_calls = _Since(7)
    retries_try_conflicts = _Since(7)
    refuses_unbound_writes = _Since(6)
    refuses_missing_xid = _Since(6)
    queues_for_rows = _Since(6)
    fails_dropped_work = _Since(6)
    joins_traces = _Since(6)
    refuses_early_on_commit = _Since(6)
    holds_celery_tasks = _Since(6)
    retries_callee_conflicts = _Since(5)
    answers_repeats_at_once = _Since(5)
    hangs_on_early_completion = _Since(5)
    defers_on_commit = _Since(4)
    fails_on_late_calls = _Since(4)
    fails_on_late_writes = _Since(4)
    compares_saga_starts = _Since(4)


class Compat(_Behaviours, IntEnum):
    """The release whose behaviour a program gets, by TREATY_COMPAT or the option `compat`."""

    V0_3 = 3
    V0_4 = 4
    V0_5 = 5
    V0_6 = 6
    V0_7 = 7
    V0_8 = 8
    V0_9 = 9

    def __str__(self) -> str:
        return f"0.{self.value}"


# For hints: the newest level that has behaviours of its own.
NEWEST_LEVEL = f"TREATY_COMPAT={Compat.V0_9!s} (see docs/operate/upgrade.md)"
_unset_warning = threading.Lock()  # taken for good by the warning, or by a client that has the option


def _nodes(urls: str | Sequence[str]) -> set[str]:
    """The URLs in a form that compares equal for the same nodes."""
    listed = urls.split(",") if isinstance(urls, str) else urls
    plain = (url.strip().rstrip("/").lower() for url in listed if url.strip())
    return {url.removesuffix(":443" if url.startswith("https:") else ":80") for url in plain}


@cache
def _warn_of_difference(old_name: str, new_name: str) -> None:
    logging.getLogger("treaty").warning(
        "%s and %s differ, so %s is ignored, and selects no level; unset %s", old_name, new_name, new_name, old_name
    )


def _select_urls(
    old_name: str, old: str | Sequence[str] | None, new_name: str, new: str | Sequence[str] | None
) -> str | Sequence[str] | None:
    """The old setting wins if the two differ. Otherwise the new one selects the process's level."""
    if old and new and _nodes(old) != _nodes(new):
        _warn_of_difference(old_name, new_name)
    elif new:
        Coordinator.implies_level = True
    return old or new


def _urls_of_environment() -> str | Sequence[str] | None:
    old, new = "TREATY_SERVER", "TREATY_COORDINATOR_URL"
    return _select_urls(old, os.environ.get(old), new, os.environ.get(new))


def warn_if_level_is_unset() -> None:
    if not _unset_warning.acquire(blocking=False):
        return
    _urls_of_environment()
    if not Coordinator.implies_level and not os.environ.get("TREATY_COMPAT"):
        text = (
            "TREATY_COORDINATOR_URL is not in use, and TREATY_COMPAT is not set,"
            " so Treaty's newer safeguards are off, and a repeated call can commit twice;"
            f" set TREATY_COORDINATOR_URL in place of TREATY_SERVER, or {NEWEST_LEVEL},"
            " or 0.5 to keep this behaviour without the warning"
        )
        if in_test_mode():  # pytest hides the log of a test that passes
            warnings.warn(f"{text}. In tests, use the plugin treaty.testing.suite, or start_suite()", stacklevel=1)
        else:
            logging.getLogger("treaty").warning("%s", text)


def parse_compat(value: str) -> Compat:
    for level in Compat:
        if value == str(level):
            return level
    raise ValueError(f'compat (TREATY_COMPAT) must be "0.3", "0.4", "0.5", "0.6", "0.7", "0.8" or "0.9", not {value!r}')


class Settings(TypedDict, total=False):
    """The keyword arguments of configure(), Client and AsyncClient. They override the environment.

    Attributes:
        coordinator_url: The coordinator's URL, or those of all nodes, as a list or with commas. It selects level 0.9
            for the whole process. Default: TREATY_COORDINATOR_URL.
        servers: The same, but it selects no level. It wins if the two differ. Default: TREATY_SERVER.
        token: An API token. Default: TREATY_TOKEN.
        token_file: A file with the token, read for each request. Default: TREATY_TOKEN_FILE.
        ca_file: The CA for HTTPS. Default: TREATY_CA_FILE.
        cert: The client certificate's file. Default: TREATY_CERT.
        key: The file of that certificate's key. Default: TREATY_KEY.
        application: This service's name, which the coordinator records with its transactions.
        retry_time: Seconds for which a request is repeated. Default: 30.
        compat: The release whose behaviour applies, "0.3" to "0.9". Default: TREATY_COMPAT, or else "0.9" with
            coordinator_url, and "0.5" without.
        no_receipts: The services, routes and RPC methods that give no receipts. Default: TREATY_NO_RECEIPTS.
    """

    coordinator_url: str | Sequence[str]
    servers: str | Sequence[str]
    token: str
    token_file: str
    ca_file: str
    cert: str
    key: str
    application: str
    retry_time: float
    compat: str
    no_receipts: str | Sequence[str]


def _tls_context(settings: Settings) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=settings.get("ca_file") or os.environ.get("TREATY_CA_FILE") or None)
    if cert := settings.get("cert") or os.environ.get("TREATY_CERT"):
        context.load_cert_chain(cert, settings.get("key") or os.environ.get("TREATY_KEY") or None)
    return context


def _redirect_target(server: str, reply: Reply) -> str | None:
    """The leader that a standby names, unless the token would then lose its TLS."""
    to = urlsplit(reply.headers.get("Location", ""))
    if to.netloc and to.scheme in ("https", urlsplit(server).scheme):
        return f"{to.scheme}://{to.netloc}"
    return None


def _is_oversized(problem: Mapping[str, Any]) -> bool:
    """True for a size limit, which no retry can pass. Capacity limits have the same code."""
    return problem.get("code") == "limit_reached" and bool(
        re.search(r" longer than \w+_max$", str(problem.get("detail")))
    )


def _traceparent() -> str | None:
    """The W3C header for OpenTelemetry's current span. A program that has one has imported the module."""
    current_span = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    if not current_span or not (span := current_span().get_span_context()).is_valid:
        return None
    return f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"


class _ClientLevel:
    """The attribute Coordinator.compat. It is computed at each use, but a test can replace it, unlike a property."""

    def __get__(self, client: "Coordinator", owner: type) -> Compat:
        """A level that this or another client names wins over the implied one. Both defaults hold in every release."""
        if level := client._named_compat:
            return level
        return (Coordinator.opted_in or Compat.V0_9) if Coordinator.implies_level else Compat.V0_5


class Coordinator:
    compat = _ClientLevel()
    default: ClassVar["Coordinator"]  # that of the module's functions
    opted_in: ClassVar[Compat | None] = None  # the highest option `compat` among the process's clients
    implies_level: ClassVar[bool] = False  # by the address's new name, or by treaty.testing.start_suite()
    stand_in: ClassVar[Callable[..., dict[str, Any]] | None] = None  # only treaty.testing sets it

    def __init__(self, settings: Settings) -> None:
        if unknown := settings.keys() - Settings.__annotations__.keys():
            raise TypeError("unknown setting: " + ", ".join(sorted(unknown)))
        self._settings = settings
        self._connections = Connections(partial(_tls_context, settings))
        self._leader: str | None = None
        self.application = settings.get("application")
        _ = self.no_receipts  # a malformed entry fails at startup
        if settings.get("compat"):
            _unset_warning.acquire(blocking=False)
        for level in Compat:
            if settings.get("compat") == str(level) and level > (Coordinator.opted_in or 0):
                Coordinator.opted_in = level
        self._given_urls = _select_urls(
            "servers", settings.get("servers"), "coordinator_url", settings.get("coordinator_url")
        )

    @cached_property
    def _named_compat(self) -> Compat | None:
        """The option overrides the environment, which is read at the first use."""
        _urls_of_environment()
        value = self._settings.get("compat") or os.environ.get("TREATY_COMPAT")
        return parse_compat(value) if value else None

    @property
    def no_receipts(self) -> Targets:
        given = self._settings.get("no_receipts", os.environ.get("TREATY_NO_RECEIPTS", ""))
        return parse_targets(given if isinstance(given, str) else ",".join(given))

    @cached_property
    def _servers(self) -> list[str]:
        given = self._given_urls or _urls_of_environment() or "http://127.0.0.1:7091"
        urls = [url.strip().rstrip("/") for url in (given.split(",") if isinstance(given, str) else given)]
        if not all(re.fullmatch(r"https?://[^/@?#\s]+(/[^?#\s]*)?", url) for url in urls):
            raise ValueError(
                "each of coordinator_url (TREATY_COORDINATOR_URL) or servers (TREATY_SERVER) must be the coordinator's"
                " HTTP address without a password, such as http://127.0.0.1:7091"
            )
        return urls

    def _authorization(self) -> dict[str, str]:
        token, path = self._settings.get("token"), self._settings.get("token_file")
        if not token and not path:
            token, path = os.environ.get("TREATY_TOKEN"), os.environ.get("TREATY_TOKEN_FILE")
        if not token and path:
            with open(path, "rb", buffering=0) as file:
                token = "".join(file.read().decode("latin-1").split()[:1])
        if token and not re.fullmatch(r"[!-~]+", token.strip()):
            # http.client would reject it too, but would quote it.
            raise ValueError("the Treaty token contains a space or a control character")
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
        if not (self.compat.compares_saga_starts and self.compat.hangs_on_early_completion):
            headers["Treaty-Compat"] = str(self.compat)
        return self._connections.request(url, payload, headers, timeout, lean=True)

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
        warn_if_level_is_unset()
        members = {} if isinstance(body, bytes) else {k: v for k, v in (body or {}).items() if v is not None}
        payload = body if body is None or isinstance(body, bytes) else encode(members)
        if stand_in := Coordinator.stand_in:
            return stand_in(action, path, payload, xid, key)
        timeout = within or RESPONSE_TIMEOUT + (members.get("wait_ms", 0) + members.get("lock_wait_ms", 0)) / 1000
        deadline = time.monotonic() + (within or self._settings.get("retry_time", RETRY_TIME))
        # With asyncio, _send() runs in a thread that lacks the caller's context.
        traceparent = _traceparent() if path in _BEGIN_PATHS and self.compat.joins_traces else None
        backoff, maybe_applied = BACKOFF_FIRST, False
        while True:
            queue = list(dict.fromkeys([self._leader or self._servers[0], *self._servers]))
            tried: set[str] = set()
            pause = backoff * random.uniform(0.5, 1)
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
                elif reply.status == 429 and not _is_oversized(document):
                    retry_after = reply.headers.get("Retry-After", "")
                    pause = max(pause, int(retry_after) if retry_after.isdecimal() else 0)
                    break
                elif 400 <= reply.status < 500:
                    raise _rejection(action, reply.status, document, maybe_applied, xid, key)
                else:
                    maybe_applied |= not harmless
            if time.monotonic() + pause > deadline:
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


def process_compat() -> Compat:
    """The level of code that belongs to no client, such as a write without a context.

    It is the highest level above 0.5 that an option has asked for, and otherwise that of the default client.
    """
    highest = Coordinator.opted_in
    return highest if highest and highest > Compat.V0_5 else Coordinator.default.compat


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
