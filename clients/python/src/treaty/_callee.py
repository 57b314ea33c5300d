"""What the middlewares share: the routes that join, and the responses that they make themselves."""

import logging
from collections.abc import Callable, Sequence
from typing import NamedTuple

from ._calls.execution import issue_receipt
from ._calls.wire import RECEIPT_HEADER, REFUSED_HEADER, RESULT_KEYS, THROWN_HEADER
from ._context import CONFLICT_HEADER, MISSING, ROW_HEADER, Binding, inherited_xid, request_binding
from ._errors import InvalidXid, is_conflict
from ._participant import error_response

log = logging.getLogger("treaty")

HOLD_TIME = 10.0
HOLD_BYTES_MAX = 16 << 20


class Answer(NamedTuple):
    """A complete HTTP response."""

    status: int
    headers: list[tuple[str, str]]
    body: bytes


def error_answer(status: int, error: str, message: str) -> Answer:
    body = error_response(status, error, message).body
    return Answer(status, [("content-type", "application/json"), ("content-length", str(len(body)))], body)


def marked(binding: Binding, status: int, headers: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """The headers of a response, with the request's receipt, its mark or its lock conflict."""
    fails_busy = binding.was_busy and (status == 423 or status >= 500)
    if execution := binding.execution:
        headers = [header for header in headers if header[0].lower() not in RESULT_KEYS]
        if receipt := issue_receipt(binding, status):
            return [*headers, (RECEIPT_HEADER.lower(), receipt)]
        if execution.refusal:
            return [*headers, (REFUSED_HEADER.lower(), execution.token)]
        if (execution.has_thrown or binding.decline) and not (binding.has_open_conflict or fails_busy):
            return [*headers, (THROWN_HEADER.lower(), execution.token)]
    reports_conflict = binding.has_open_conflict if binding.execution else status >= 400 and binding.conflicted
    if not (reports_conflict or fails_busy) or not binding.xid:
        return headers
    marks = {CONFLICT_HEADER.lower(): binding.xid}
    if binding.conflict_row:
        marks[ROW_HEADER.lower()] = binding.conflict_row
    return [*(header for header in headers if header[0].lower() not in marks), *marks.items()]


def marked_answer(binding: Binding, answer: Answer) -> Answer:
    return answer._replace(headers=marked(binding, answer.status, answer.headers))


def refuse_success(binding: Binding, why: str) -> Answer:
    """The response that replaces a success, or any response after a refusal. The request's further writes are refused."""
    binding.ended = True
    message = f"the request{f' of {binding.xid}' if binding.xid else ''} failed, because {why}"
    log.error("%s", message)
    return marked_answer(binding, error_answer(500, "Refused" if binding.refusal else "Unfinished", message))


def exception_answer(binding: Binding, error: Exception) -> Answer:
    """The response to an exception after a lock conflict or a refusal, which the server's own 500 would not report."""
    if binding.refusal:
        log.error("a request failed after a refusal", exc_info=error)
        return marked_answer(binding, error_answer(500, "Refused", binding.refusal))
    log.log(
        logging.INFO if is_conflict(error) else logging.WARNING,
        "a request of %s met a lock conflict, and ended with %r; its caller retries",
        binding.xid,
        error,
    )
    message = f"{binding.xid} met a lock conflict; roll back and try again"
    return marked_answer(binding, error_answer(500, "Conflict", message))


def declared_length(headers: Sequence[tuple[str, str]]) -> float:
    return next(
        (int(value) for name, value in headers if name.lower() == "content-length" and value.isdecimal()), float("inf")
    )


def matches(paths: Sequence[str], prefixes: Sequence[str] | None) -> bool:
    return any(path.startswith(prefixes if isinstance(prefixes, str) else tuple(prefixes or ())) for path in paths)


class Routes(NamedTuple):
    join: Sequence[str] | None
    may_join: Sequence[str] | None
    require: Sequence[str]
    is_join_optional: bool

    def binding(self, paths: Sequence[str], read_xid: Callable[[], str | None], queue_header: str | None) -> Binding:
        """Raises InvalidXid. `paths` are the spellings of one request's path."""
        joins = matches(paths, self.join)
        required = joins and not self.is_join_optional or matches(paths, self.require)
        every_route = self.join is None and self.may_join is None
        xid = read_xid() if required or joins or every_route or matches(paths, self.may_join) else inherited_xid()
        if required and not xid:
            raise InvalidXid(MISSING)
        return request_binding(xid, queue_header)
