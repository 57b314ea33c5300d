"""The caller's side of one request, over any transport: its token, its receipt, and the callee's conflict."""

import threading
from collections.abc import Mapping

from .._context import CONFLICT_HEADER, HEADERS, QUEUE_HEADER, ROW_HEADER, current_binding, log
from .._coordinator import in_test_mode
from .._errors import Conflict, Diagnosis, Error, RolledBack, row_token
from .._escape import PARTICIPANT_REMEDY, check_unbound_call
from .._io import AsyncIO
from .execution import open_key, post_work, report_failure
from .wire import (
    CALL_HEADER,
    COMMIT_KEYS_MAX,
    KEYS_MAX,
    READ_ONLY_HEADER,
    RECEIPT_HEADER,
    REFUSED_HEADER,
    THROWN_HEADER,
    new_token,
    parse_receipt,
)

OWN_HEADERS = (*HEADERS, QUEUE_HEADER, CALL_HEADER, READ_ONLY_HEADER)

_keys_lock = threading.Lock()  # never held across I/O, so it is safe with asyncio and gevent
_unverified_call_warning = threading.Lock()  # the first warning takes it for good


class Outgoing:
    """A transport calls start(), then check() with the response, and hold_keys() once that has ended whole.

    `name` is the subject of errors. `target` is for TREATY_NO_RECEIPTS, and None for a call that is not the
    application's, such as a health check.
    """

    def __init__(self, name: str, target: str | None, may_write: bool) -> None:
        self.binding = binding = current_binding()
        self._name, self._may_write = name, may_write and target is not None
        self.keys: list[str] = []
        self._is_read_only = binding.is_read_only or bool(binding.barrier)
        # An execution that has not joined asks too, so that its callees cannot write either.
        asks = (binding.xid or binding.execution or self._is_read_only) and not in_test_mode()
        self.token = new_token(may_write) if asks and target and target not in binding.client.no_receipts else None

    async def start(self, io: AsyncIO) -> dict[str, str]:
        """Returns the request's headers."""
        binding = self.binding
        if self._may_write:
            check_unbound_call(binding, self._name)
            if not self.token:
                await open_key(binding, io)
            elif binding.xid:
                binding.check_open(self._name)
        headers = dict.fromkeys(HEADERS + (QUEUE_HEADER,) * binding.queues, binding.xid) if binding.xid else {}
        if self.token and self._is_read_only:
            headers[READ_ONLY_HEADER] = self.token
        return headers | {CALL_HEADER: self.token} if self.token else headers

    def note_conflict(self, headers: Mapping[str, str]) -> bool:
        binding = self.binding
        if not binding.xid or headers.get(CONFLICT_HEADER.lower()) != binding.xid:
            return False
        binding.conflicted = binding.callee_conflicted = True
        binding.conflict_row = row_token(headers.get(ROW_HEADER.lower())) or binding.conflict_row
        return True

    def note_refusal(self, headers: Mapping[str, str]) -> str | None:
        """The reason, if the call must fail for its response's TX-Refused."""
        if not self.token or headers.get(REFUSED_HEADER.lower()) != self.token:
            return None
        if self._is_read_only:
            why = f"{self._name} has refused a write: {PARTICIPANT_REMEDY}"
        else:
            why = (
                f"{self._name} has refused a read or write: that route does not join, so a rollback would miss its"
                " work; let it join, or make the call in treaty.outside() if that does no harm."
                " A login check's read counts too, also before a 403 or 404"
            )
        if self.binding.execution and not self.binding.xid:
            self.binding.execution.refusal = why
        elif self._is_read_only:  # nothing else remains of it, if the participant's code swallows the error
            log.warning("%s", why)
        return why

    async def check(self, io: AsyncIO, headers: Mapping[str, str], success: str | None, cause: str = "") -> None:
        """Raises for a refusal, or a success without its receipt. `success` is the status of a success, or None."""
        binding, xid = self.binding, self.binding.xid
        conflicted = self.note_conflict(headers)
        if not self.token:
            return
        keys = parse_receipt(headers.get(RECEIPT_HEADER.lower()), self.token)
        self.keys = keys or []
        refusal = self.note_refusal(headers)
        if keys is not None or not (success or refusal and xid) or not self._may_write:
            if refusal:
                raise Diagnosis(refusal, xid=xid)
            return
        if conflicted:
            raise Conflict(
                f"{self._name} met a lock conflict; run the transaction again", xid=xid, code="lock_conflict"
            )
        has_thrown = not refusal and headers.get(THROWN_HEADER.lower()) == self.token
        why = refusal or self._explain_missing_receipt(success or "", has_thrown, cause)
        if not xid:
            if binding.execution:
                binding.execution.has_escaped = True
            if not self._is_read_only:
                raise Error(why)
            if refusal or has_thrown:
                raise Diagnosis(why)
            if _unverified_call_warning.acquire(blocking=False):  # each redelivery would repeat a write that was kept
                log.warning("a participant's call may have written, or done nothing: %s", why)
            return
        cannot_commit = False
        try:
            cannot_commit = not binding.is_callee or await report_failure(binding, io, self._name)
        finally:  # also after a cancellation
            if hands_over := has_thrown and cannot_commit:
                binding.decline = binding.decline or why
            else:
                binding.lose(why)
        if not hands_over:
            raise RolledBack(f"{xid} cannot commit, because {why}", xid=xid)

    def _explain_missing_receipt(self, status: str, has_thrown: bool, cause: str) -> str:
        start = f"{self._name} answered {status} without a receipt"
        if has_thrown:
            return f"{start}: its handler has thrown, and an exception handler has answered"
        cause = cause or "a gateway, a login check or an exception handler may have answered in the handler's place"
        return f"{start}: {cause}. If that service gives no receipts, list it in TREATY_NO_RECEIPTS"

    async def hold_keys(self, io: AsyncIO) -> None:
        """Keeps the keys for the commit or the scope's own receipt, and closes those that it cannot pass on."""
        binding, execution = self.binding, self.binding.execution
        received, self.keys = self.keys, []
        if not received or binding.ended or not binding.xid:  # a late key stays open, and so fails the commit
            return
        with _keys_lock:
            keys = [key for key in dict.fromkeys(received) if key not in binding.keys]  # Once replays a key
            passes_on = not execution.is_streaming if execution else not binding.is_callee
            limit = KEYS_MAX - 1 if execution else COMMIT_KEYS_MAX
            room = limit - len(binding.keys) if passes_on else 0
            binding.keys += keys[:room]
        for key in keys[room:]:
            await open_key(binding, io)  # it stands for the closed ones, if this execution's response is lost
            await post_work(binding, io, f"closing the work of {self._name}", {"key": key, "status": "committed"})
