"""Transactions, TCC branches, sagas and messages. All durations are in seconds."""

import inspect
import logging
import math
import os
import time
import uuid
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial, wraps
from typing import Any, Concatenate, TypedDict, Unpack
from urllib.parse import quote, urlencode

from ._barrier import AsyncBarrier, Barrier, BaseBarrier, Verdict, sender_row
from ._calls.deadline import TIMEOUT_HEADER
from ._calls.execution import open_key
from ._calls.wire import PARTICIPANT, RECEIPT_HEADER, without_secrets
from ._context import (
    Binding,
    Block,
    Outcome,
    ScopeKind,
    blocks,
    checked,
    current_binding,
    enter,
    outside,
    xid_headers,
)
from ._coordinator import Coordinator, Settings, in_test_mode
from ._dependency import in_dependency
from ._errors import (
    Conflict,
    Error,
    Refused,
    Rejected,
    RolledBack,
    Unavailable,
    Unknown,
    is_conflict,
    may_come_from_open_transaction,
    rollback_hung,
)
from ._escape import check_beside_barrier, check_independent_call, check_unjoined
from ._hook.attempts import Attempt, new_attempt
from ._hook.driver_errors import comes_from_conflict, is_driver_error, may_follow_rollback
from ._io import AsyncIO, BlockingContext, BlockingIO, Connections, NoReply, backoff, encode, run, tls_context
from ._queue import Queue, QueueFailed, QueueTimeout

log = logging.getLogger("treaty")

ROLLBACK_WAIT = 3.0
IN_FLIGHT_WAIT = 2.0
UNDO_POLL = 0.25
STATUS_TIME = 2.0
COMMIT_STATUSES = (
    "Committing",
    "AsyncCommitting",
    "CommitRetrying",
    "CommitRetryTimeout",
    "StopCommitOrCommitRetry",
    "CommitFailed",
    "Committed",
)
_UNDONE = ("PhaseTwo_Rollbacked", "PhaseOne_Failed", "PhaseOne_RDONLY")  # a branch that has left no write
_REUSED_SESSION = (
    "treaty.retry() ran this function again after a lock conflict. If its connection outlives an attempt,"
    " the function must call rollback() on it when it fails"
)
# Apart from the coordinator's, whose CA and client certificate are not for participants.
_participants = Connections(tls_context)


class Delivery(TypedDict, total=False):
    """A delivery of a message, with the members of the HTTP API, whose reference has the rarer ones.

    Attributes:
        to: The receiver's URL, or a resource such as "msg:mail". Give either this or `topic`.
        topic: The topic whose subscribers receive it.
        data: The body, as JSON.
        headers: Further headers of the call.
        receipt: False for a URL that sends no receipt, such as a partner's webhook.
        deliver_after_ms: The delay before the first attempt.
    """

    to: str
    topic: str
    data: Any
    data_base64: str
    content_type: str
    tombstone: bool
    key: str
    headers: Mapping[str, str]
    refused: Sequence[Any]
    receipt: bool
    timeout_ms: int
    deliver_after_ms: int
    schedule_ms: Sequence[int]


class BlockOptions(TypedDict, total=False):
    """The options of transaction()."""

    timeout: float | None
    wait: float
    ordered: bool
    new: bool
    business_key: str | None


@dataclass(frozen=True)
class Transaction:
    """A block's global transaction, which transaction() yields."""

    xid: str
    _binding: Binding = field(default_factory=current_binding, repr=False, compare=False)
    _attempt: Attempt = field(default_factory=Attempt, repr=False, compare=False)

    @property
    def hung(self) -> bool:
        """The block rolled back, but some changes remain until an operator acts."""
        return self._binding.hung

    def after_commit(self, callback: Callable[[], object]) -> None:
        """Runs the callback, outside any transaction, once this block has committed."""
        self._binding.after(True, callback)

    def after_rollback(self, callback: Callable[[], object]) -> None:
        """Runs the callback, outside any transaction, once this block has rolled back."""
        self._binding.after(False, callback)


@dataclass(frozen=True)
class Saga:
    """`status` is Committed after success, and Rollbacked after compensation.
    `run` has the data and the error, or is None after a start while the saga is running."""

    xid: str
    status: str
    finished: bool
    existed: bool
    run: Mapping[str, Any] | None


@dataclass(frozen=True)
class Message[DB]:
    """A prepared message. `db` is the connection of its open local transaction."""

    xid: str
    db: DB
    _added: list[Delivery] = field(default_factory=list, repr=False)

    def add(self, **delivery: Unpack[Delivery]) -> None:
        """Adds a delivery, such as one with an id that the transaction has computed."""
        self._added.append(delivery)


def _ms(seconds: float | None) -> int | None:
    return None if seconds is None else math.ceil(seconds * 1000)


def _new_key() -> str:
    """The prefix tells the coordinator that the caller has not chosen this key."""
    return "tx-resend." + uuid.uuid4().hex


def _require_transaction(function: str) -> tuple[Binding, str]:
    binding = current_binding()
    if not binding.xid:
        raise Error(f"{function}() needs a global transaction: call it in a transaction block")
    return binding, binding.xid


def _hold_response(request: Binding, block: Binding, outcome: Outcome) -> None:
    """FastAPI responds before its dependencies end. A block that is open then must commit."""
    was_open = False

    def is_unfinished() -> bool:
        nonlocal was_open
        was_open |= not block.ended
        return was_open and not outcome.committed

    request.watch(block, is_unfinished, f"the block of {block.xid} in a dependency has not committed")


def _add_note(error: BaseException, note: str) -> None:
    """Unlike add_note(), this also works on a frozen dataclass."""
    vars(error)["__notes__"] = [*getattr(error, "__notes__", ()), note]


def _may_come_from_reused_session(error: Exception, failed: Attempt) -> bool:
    if failed.kept_session and type(error) is Error:  # a flush of the failed attempt's changes is refused
        return True
    return not isinstance(error, RolledBack) and may_come_from_open_transaction(error)


def _has_no_record(error: Exception, xid: str) -> bool:
    return isinstance(error, Rejected) and error.xid == xid and error.code in ("transaction_not_found", "other_life")


def _lost(xid: str) -> RolledBack:
    """For a block that has sent no commit. A begin is not stored before the first branch, so a crash can lose it."""
    return RolledBack(
        f"{xid} cannot commit, because the coordinator has no record of it, as after a restart; begin a new transaction",
        xid=xid,
    )


def _mark_hung(error: BaseException, note: str) -> None:
    """Marks the caller's own exception, which its `except` clauses must still match."""
    log.error("%s", note)
    vars(error)["treaty_hung"] = True
    _add_note(error, note)


def _report_hung(binding: Binding, error: BaseException) -> None:
    if binding.hung and not rollback_hung(error):
        _mark_hung(
            error,
            f"the rollback of {binding.xid} is hung, so some of its changes remain; see `treaty tx show {binding.xid}`",
        )


class AsyncClient:
    """A client for asyncio. Tasks and event loops can share it."""

    _io = AsyncIO()

    def __init__(self, **settings: Unpack[Settings]) -> None:
        self._coordinator = Coordinator(settings)

    async def _create(
        self, action: str, path: str, body: Mapping[str, Any], key: str | None, harmless: bool = False
    ) -> dict[str, Any]:
        return await self._coordinator.request(
            self._io, action, path, {**body, "application": self._coordinator.application}, key=key, harmless=harmless
        )

    async def _post(
        self, kind: str, xid: str, verb: str, body: Mapping[str, Any], key: str | None = None, harmless: bool = False
    ) -> dict[str, Any]:
        action = f"registering a branch of {xid}" if verb == "branches" else f"{verb} of {xid}"
        return await self._coordinator.request(
            self._io,
            action,
            f"{kind}/{quote(checked(xid), safe=':')}/{verb}",
            body,
            xid=xid,
            key=key,
            harmless=harmless,
        )

    async def _clean_up(self, request: Coroutine[Any, Any, object]) -> None:
        """Runs a request whose failure the coordinator's timeout makes up for."""

        async def attempt() -> None:
            try:
                await request
            except Exception as error:
                log.warning("%s; the coordinator settles it at its timeout", error)

        await self._io.shield(attempt())

    async def _fail(self, binding: Binding, xid: str, error: BaseException) -> None:
        """Rolls back at once, so that a caller who catches the error cannot commit the rest."""
        binding.note_error(error)
        if not binding.failed:
            binding.failed = True
            # Only the type: the error's text may have the user's data.
            await self._clean_up(self._roll_back_block(binding, xid, type(error).__name__))

    async def _roll_back_block(self, binding: Binding, xid: str, why: str | None) -> None:
        try:
            answer = await self._post("transactions", xid, "rollback", {"why": why, "wait_ms": _ms(ROLLBACK_WAIT)})
        except RolledBack:
            answer = await self._read(xid)
        except Rejected as error:
            if error.code == "wrong_state":  # committed by its xid, so no callback applies
                binding.outcome = None
            raise
        binding.hung = bool(answer.get("hung"))
        binding.undone = bool(answer.get("finished")) and not answer.get("ended")

    async def begin(
        self, name: str, *, timeout: float | None = None, ordered: bool = False, business_key: str | None = None
    ) -> str:
        """Begins a transaction and returns its xid, without binding it."""
        check_beside_barrier(current_binding(), "a global transaction")
        check_unjoined(current_binding(), "a global transaction")
        return await self._begin(name, timeout, ordered, business_key)

    async def _begin(self, name: str, timeout: float | None, ordered: bool, business_key: str | None) -> str:
        answer = await self._create(
            f"begin of {name!r}",
            "transactions",
            {"name": name, "timeout_ms": _ms(timeout), "ordered": ordered, "business_key": business_key},
            _new_key(),
            harmless=True,
        )
        return checked(answer["xid"])

    async def commit(self, xid: str, *, wait: float = 0) -> None:
        """Returns once the commit is decided, after waiting up to `wait` for phase two.

        Raises RolledBack or Unknown. It is always safe to repeat.
        """
        try:
            await self._commit(xid, wait)
        except Unavailable as error:  # an earlier call may have committed it
            raise Unknown(f"{error}; repeat the commit to learn the outcome", xid=xid) from error

    async def _commit(self, xid: str, wait: float) -> None:
        keys = block.keys if (block := blocks.get(xid)) else []
        try:
            await self._post("transactions", xid, "commit", {"wait_ms": _ms(wait), "receipts": keys or None})
        except Rejected as error:
            if error.code in ("transaction_not_found", "other_life"):
                raise Unknown(
                    f"the coordinator has no record of {xid}, which may have been committed; check your own data",
                    xid=xid,
                    code=error.code,
                    status=error.status,
                ) from error
            if error.code != "wrong_state":
                raise
            found = await self._read(xid)
            if (found["kind"], found["status"]) != ("plain", "Begin"):  # such as a running saga
                raise
            await self.rollback(xid, why="a branch failed in phase one")
            raise RolledBack(str(error), xid=xid, code=error.code, status=error.status) from error

    async def rollback(self, xid: str, *, why: str | None = None, wait: float = ROLLBACK_WAIT) -> None:
        """Returns once the rollback is decided, after waiting up to `wait` for phase two."""
        with suppress(RolledBack):
            await self._post("transactions", xid, "rollback", {"why": why, "wait_ms": _ms(wait)})

    async def _read(self, xid: str, within: float | None = None) -> dict[str, Any]:
        path = "transactions/" + quote(checked(xid), safe=":")
        return await self._coordinator.request(
            self._io, f"reading {xid}", path, None, xid=xid, harmless=True, within=within
        )

    async def status(self, xid: str) -> str:
        """The status of a transaction, saga or message, such as Begin or Committed."""
        return str((await self._read(xid))["status"])

    @asynccontextmanager
    async def transaction(
        self,
        name: str,
        *,
        timeout: float | None = None,
        wait: float = 0,
        ordered: bool = False,
        new: bool = False,
        business_key: str | None = None,
    ) -> AsyncIterator[Transaction]:
        """Runs a block in a global transaction, and commits unless the block raises.

        Inside another transaction the block joins that one; its failure then rolls back the whole.

        Args:
            name: What operators see, such as "checkout".
            timeout: Seconds until the coordinator rolls back. None takes the coordinator's default.
            wait: Seconds for which the commit waits for phase two.
            ordered: Runs phase two one branch at a time.
            new: Begins an independent transaction instead of joining.
            business_key: What operators search for. A block that joins ignores it.

        Raises:
            RolledBack: The transaction could not commit.
            Conflict: It has met a lock conflict.
            Unknown: The commit may have been applied. Repeat commit() with the error's xid.
        """
        outer = current_binding()
        if outer.xid and not new:
            # A callee's block is exempt, because it may span its streamed response.
            with outer.in_flight("a nested block") if outer.outcome else nullcontext():
                async with self._join(outer, outer.xid):
                    yield Transaction(outer.xid, outer)
            return
        attempt = new_attempt(outer, is_async=not isinstance(self._io, BlockingIO))
        await attempt.prepare()
        if new and not outer.barrier and not outer.is_read_only:
            xid = await self._begin(name, timeout, ordered, business_key)
        else:
            xid = await self.begin(name, timeout=timeout, ordered=ordered, business_key=business_key)
        outcome = Outcome(xid, is_async=not isinstance(self._io, BlockingIO))
        binding = blocks[xid] = Binding(
            xid, ScopeKind.BLOCK, outcome=outcome, pid=os.getpid(), coordinator=self._coordinator
        )
        if in_dependency():
            _hold_response(outer, binding, outcome)
        committing = False
        try:
            with attempt.running(binding):
                async with self._body(binding):
                    yield Transaction(xid, binding, attempt)
            committing = True
            await self._commit(xid, wait)
        except BaseException as error:
            if committing and not isinstance(error, RolledBack):
                if not isinstance(error, Exception):  # a cancellation cannot carry the xid
                    log.warning("commit of %s was interrupted; its outcome is unknown", xid)
                raise
            replacement = None
            try:
                if isinstance(error, Exception):
                    await attempt.roll_back()  # first, because the undo needs the rows that a session has locked
                    replacement = await self._documented_error(binding, xid, error)
                    if note := attempt.explain(error):
                        _add_note(error, note)
            finally:
                await self._fail(binding, xid, error)
                _report_hung(binding, replacement or error)
                if binding.outcome:
                    await self._io.shield(outcome.decide(False))
            if replacement and binding.outcome:  # else it was committed by its xid
                raise replacement from error
            if isinstance(error, Unknown) and error.xid == xid:
                # After Unknown the caller would repeat the commit, here of half the work.
                raise RolledBack(f"{xid} is rolled back: {error}", xid=xid) from error
            raise
        await self._io.shield(outcome.decide(True))

    async def _documented_error(self, binding: Binding, xid: str, error: Exception) -> Error | None:
        """The error that leaves a block in place of a driver's, or of "not found". It must precede the rollback."""
        if _has_no_record(error, xid):
            return _lost(xid)
        if not is_driver_error(error):
            return None
        if comes_from_conflict(error, has_swallowed_one=bool(binding.conflicts)):
            cause = str(error).partition("\n")[0]
            why = f"{xid} has failed with a lock conflict; run the transaction again: {cause}"
            return Conflict(why, xid=xid, code="lock_conflict")
        if not may_follow_rollback(error):
            return None
        try:
            status = (await self._read(xid, STATUS_TIME))["status"]
        except Error as unread:  # if nothing is confirmed, the driver's error says more
            return _lost(xid) if _has_no_record(unread, xid) else None
        if "Rollback" not in status:
            return None
        fate = "timed out, and was rolled back" if status.startswith("Timeout") else "was rolled back"
        return RolledBack(
            f"{xid} {fate} before its function ended, so a statement was refused; begin a new transaction",
            xid=xid,
        )

    @asynccontextmanager
    async def _join(self, binding: Binding, xid: str) -> AsyncIterator[None]:
        binding.check_open("a nested block")
        end = Outcome(xid, is_async=not isinstance(self._io, BlockingIO))
        binding.joined_block = binding.joined_block or end
        binding.coordinator = binding.coordinator or self._coordinator
        try:
            with enter(binding):
                yield
        except BaseException as error:
            await self._fail(binding, xid, error)
            _report_hung(binding, error)
            raise
        finally:
            if binding.joined_block is end:
                binding.joined_block = None
                await end.decide(not binding.failed)

    @asynccontextmanager
    async def _body(self, binding: Binding) -> AsyncIterator[None]:
        """Runs the body of a block, and raises unless all of its work is complete."""
        try:
            with enter(binding):
                yield
            binding.closing = True
            # An open local transaction is not waited for: it might still roll back unnoticed.
            why = None if binding.calls else binding.unfinished()
            await self._io.sleep(0)  # lets a task that was only just created start its call
            deadline = time.monotonic() + IN_FLIGHT_WAIT
            while binding.calls and time.monotonic() < deadline:
                await self._io.sleep(0.005)
        finally:
            binding.ended = True
        if not binding.failed:  # else a try has already rolled it back
            binding.check_conflicts()
        if why := why or binding.unfinished() or ("a part of it failed" if binding.failed else ""):
            raise RolledBack(f"{binding.xid} is rolled back, because {why}", xid=binding.xid)

    async def retry[T](
        self, name: str, work: Callable[[], Awaitable[T]], *, attempts: int = 10, **options: Unpack[BlockOptions]
    ) -> T:
        """Runs work() as one global transaction, and returns its result or raises its error.

        After a lock conflict it runs work() again in a new transaction, so read everything inside it.
        A callee's conflict counts too, and so does one that work() swallows or replaces. A block that
        only joins is not repeated. If work() fails, it must roll back a connection that outlives it.

        An attempt starts once the last one's AT branches are undone. If they hang or outlast its
        timeout, this raises that attempt's error with a note, and rollback_hung() is true for it.
        An attempt waits only briefly for a held row, and the next one queues for it.

        Args:
            name: What operators see, such as "checkout".
            work: An `async def` function without arguments.
            attempts: The most runs of work().
            **options: `timeout`, `wait`, `ordered`, `new` and `business_key`, as for transaction().
                `timeout` is in seconds for each attempt, including its wait for a row.

        Raises:
            RolledBack: The transaction could not commit.
            Conflict: A lock conflict has outlasted the attempts.
            Unknown: The commit may have been applied. Repeat commit() with the error's xid, not work().
        """
        if attempts < 1:
            raise ValueError("attempts must be at least 1")
        if in_test_mode():  # nothing would undo the first attempt
            attempts = 1
        joins = current_binding().xid and not options.get("new")
        queue = Queue(self._coordinator, self._io, not joins)
        failures = 0
        conflict: Exception | None = None
        failed = Attempt()  # the last one that has run work()
        while True:
            block, attempt = Binding(None), Attempt()
            try:
                async with self.transaction(name, **options) as transaction:
                    block, attempt = transaction._binding, transaction._attempt
                    if not joins:
                        await queue.take_turn(block, transaction.xid, is_last=failures + 1 >= attempts)
                        await attempt.follow(failed)
                    return await work()
            except QueueTimeout as timeout:
                assert conflict
                _add_note(conflict, str(timeout))
                break
            except QueueFailed:
                pass
            except Exception as error:
                failures, conflict = failures + 1, error
                hidden_conflict = block.conflicts or block.conflicted
                conflicted = is_conflict(error) or block.failed and hidden_conflict
                if failures > 1 and not conflicted and _may_come_from_reused_session(error, failed):
                    _add_note(error, failed.kept_session or _REUSED_SESSION)
                failed = attempt
                if (
                    joins
                    or failures >= attempts
                    or not conflicted
                    or isinstance(error, Unknown)
                    or rollback_hung(error)
                ):
                    raise
                if block.xid and not block.undone and (why := await self._await_undo(block.xid)):
                    _mark_hung(
                        error,
                        f"retry gave up, because the rollback of {block.xid} {why}; some of its"
                        f" changes may remain, see `treaty tx show {block.xid}`",
                    )
                    raise
                if attempt.lost_change:
                    _add_note(error, attempt.lost_change)
                    raise
                if queue.note_conflict(block, error):
                    continue
            await self._io.sleep(backoff(failures))
        raise conflict

    async def _await_undo(self, xid: str) -> str | None:
        """Waits until the AT branches are undone, or returns why it stopped waiting.

        An attempt that started sooner would see rows that the undo then takes away.
        """
        while True:
            try:
                if (found := await self._read(xid))["status"] == "Begin":  # the block's rollback request was lost
                    await self.rollback(xid, wait=0)
                    found = await self._read(xid)
            except Error as error:  # a transaction without a record has no undo to come
                return None if error.code == "transaction_not_found" else f"is in an unknown state ({error})"
            branches = [branch for branch in found.get("branches", ()) if branch["mode"] == "AT"]
            if found.get("hung"):
                return "is hung"
            if (
                found["status"] in COMMIT_STATUSES
                or found.get("ended") == "deleted"
                or any(branch["given_up"] for branch in branches)
            ):
                return "was overruled"
            if found.get("finished") or all(branch["status"] in _UNDONE for branch in branches):
                return None
            if found["age_ms"] > found["timeout_ms"]:
                return "has outlasted the transaction's timeout"
            await self._io.sleep(UNDO_POLL)

    async def _register(self, binding: Binding, xid: str, branch: Mapping[str, Any]) -> str:
        await open_key(binding, self._io)
        try:
            return str((await self._post("transactions", xid, "branches", branch, _new_key()))["branch"])
        except BaseException as error:
            if isinstance(error, Unknown) or not isinstance(error, Exception):
                await self._fail(binding, xid, error)  # the branch may exist
            raise

    async def tcc(
        self,
        url: str,
        data: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
        timeout: float = 30,
        lock_keys: Sequence[Mapping[str, Any]] | None = None,
        lock_wait: float | None = None,
    ) -> Any:
        """Registers a TCC branch at a Participant's URL, calls try, and returns its JSON.

        If try fails, the transaction is rolled back, and this raises Refused or Unknown.
        It raises Conflict if try met a lock conflict, and retry() repeats the block.
        """
        binding, xid = _require_transaction("tcc")
        with binding.in_flight("a try"):
            branch = await self._register(
                binding,
                xid,
                {
                    "mode": "TCC",
                    "confirm": url,
                    "cancel": url,
                    "data": data,
                    "headers": dict(headers) if headers else None,
                    "lock_keys": lock_keys,
                    "lock_wait_ms": _ms(lock_wait),
                },
            )
            return await self._try(binding, xid, branch, url, data, headers, timeout)

    async def _try(
        self,
        binding: Binding,
        xid: str,
        branch: str,
        url: str,
        data: Any,
        headers: Mapping[str, str] | None,
        timeout: float,
    ) -> Any:
        query = urlencode({"gid": xid, "trans_type": "tcc", "branch_id": branch, "op": "try"})
        own_headers = {"Idempotency-Key": f"{xid}/{branch}/try", TIMEOUT_HEADER: str(_ms(timeout))}
        subject = f"try of {xid} at {without_secrets(url)}"
        try:
            try:
                reply = await self._io.call(
                    partial(
                        _participants.request,
                        url + ("&" if "?" in url else "?") + query,
                        b"" if data is None else encode(data),
                        {**(headers or {}), **xid_headers(), **own_headers},
                        timeout,
                    )
                )
            except NoReply as error:
                raise Unknown(f"{subject} got no response: {error}", xid=xid) from error
            answer = reply.json()
            said = answer if isinstance(answer, dict) else {}
            if reply.status == 409:
                raise Refused(
                    said.get("message") or subject + " was refused", xid=xid, code=said.get("error"), status=409
                )
            if reply.status >= 400 and said.get("conflict") is True:
                binding.conflicted = binding.callee_conflicted = True
                why = f"{subject} returned {reply.status} after a lock conflict; run the transaction again"
                raise Conflict(why, xid=xid, code="lock_conflict", status=reply.status)
            if not 200 <= reply.status < 300:
                raise Unknown(f"{subject} returned {reply.status}", xid=xid, status=reply.status)
            if reply.headers.get(RECEIPT_HEADER) != PARTICIPANT and url not in self._coordinator.no_receipts:
                raise Unknown(
                    f"try of {xid}, POST {without_secrets(url)}, answered {reply.status} without a receipt: a gateway,"
                    " a login check or an exception handler may have answered in the participant's place."
                    " If that participant gives no receipts, list it in TREATY_NO_RECEIPTS and, for its confirm"
                    " and cancel, in treatyd's no_receipt_targets",
                    xid=xid,
                    status=reply.status,
                )
            return answer
        except BaseException as error:
            await self._fail(binding, xid, error)
            raise

    async def start_saga(
        self,
        machine: str | Mapping[str, Any],
        input: Mapping[str, Any] | None = None,
        *,
        version: str | None = None,
        business_key: str | None = None,
        idempotency_key: str | None = None,
        headers: Mapping[str, str] | None = None,
        deadline: float | None = None,
        wait: float = 0,
    ) -> Saga:
        """Starts a deployed machine by its name, or a definition."""
        check_independent_call("start_saga()", "start_saga_on_commit()")
        answer = await self._create(
            "the start of a saga",
            "sagas",
            {
                "machine" if isinstance(machine, str) else "definition": machine,
                "version": version,
                "input": input,
                "business_key": business_key,
                "deadline_ms": _ms(deadline),
                "headers": dict(headers) if headers else None,
                "wait_ms": _ms(wait),
            },
            idempotency_key or (None if business_key else _new_key()),
        )
        return Saga(answer["xid"], answer["status"], answer["finished"], answer["existed"], answer["run"])

    async def start_saga_on_commit(
        self,
        machine: str | Mapping[str, Any],
        input: Mapping[str, Any] | None = None,
        *,
        version: str | None = None,
        business_key: str | None = None,
        headers: Mapping[str, str] | None = None,
        deadline: float | None = None,
    ) -> None:
        """Starts a saga if and only if the current global transaction commits. Find the run by its business key.

        Raises Rejected if the coordinator would refuse this start now.
        """
        _require_transaction("start_saga_on_commit")
        start = {
            "machine" if isinstance(machine, str) else "definition": machine,
            "version": version,
            "input": input,
            "business_key": business_key,
            "deadline_ms": _ms(deadline),
            "application": self._coordinator.application,
        }
        await self.send(to="sagas:start", data=start, headers=dict(headers or {}))

    async def saga_state(self, xid: str) -> Saga:
        """The state of a saga, always with its `run` while the coordinator's archive has it."""
        answer = await self._coordinator.request(
            self._io, f"reading {xid}", "sagas/" + quote(checked(xid), safe=":"), None, xid=xid, harmless=True
        )
        return Saga(answer["xid"], answer["status"], answer["finished"], True, answer["run"])

    async def complete_step(
        self,
        step: str,
        result: Any = None,
        *,
        xid: str | None = None,
        business_key: str | None = None,
        machine: str | None = None,
        reason: str | None = None,
    ) -> None:
        """Completes a saga's waiting step, also before the saga reaches it. It is safe to repeat.

        Identify the saga by `xid`, or by `business_key` and its name as `machine`.
        """
        await self._answer("complete", xid, business_key, machine, {"step": step, "result": result, "reason": reason})

    async def refuse_step(
        self,
        step: str,
        error: str,
        *,
        xid: str | None = None,
        business_key: str | None = None,
        machine: str | None = None,
        reason: str | None = None,
    ) -> None:
        """Refuses a saga's waiting step with the name `error`, and `reason` as its message.

        Identify the saga by `xid`, or by `business_key` and its name as `machine`.
        """
        await self._answer("refuse", xid, business_key, machine, {"step": step, "error": error, "reason": reason})

    async def complete_step_on_commit(
        self,
        step: str,
        result: Any = None,
        *,
        xid: str | None = None,
        business_key: str | None = None,
        machine: str | None = None,
        reason: str | None = None,
    ) -> None:
        """Completes a saga's waiting step if and only if the current global transaction commits.

        Raises Rejected if the saga would refuse this answer now.
        """
        answer = {"step": step, "result": result, "reason": reason}
        await self._answer_on_commit("complete", xid, business_key, machine, answer)

    async def refuse_step_on_commit(
        self,
        step: str,
        error: str,
        *,
        xid: str | None = None,
        business_key: str | None = None,
        machine: str | None = None,
        reason: str | None = None,
    ) -> None:
        """Refuses a saga's waiting step if and only if the current global transaction commits.

        Raises Rejected if the saga would refuse this answer now.
        """
        answer = {"step": step, "error": error, "reason": reason}
        await self._answer_on_commit("refuse", xid, business_key, machine, answer)

    async def _answer_on_commit(
        self, verb: str, xid: str | None, business_key: str | None, machine: str | None, answer: Mapping[str, Any]
    ) -> None:
        if (xid is None) == (business_key is None):
            raise TypeError("identify the saga by either xid or business_key")
        _require_transaction(verb + "_step_on_commit")
        await self.send(
            to="sagas:" + verb, data={**answer, "xid": xid, "business_key": business_key, "machine": machine}
        )

    async def _answer(
        self, verb: str, xid: str | None, business_key: str | None, machine: str | None, body: Mapping[str, Any]
    ) -> None:
        if (xid is None) == (business_key is None):
            raise TypeError("identify the saga by either xid or business_key")
        check_independent_call(verb + "_step()", verb + "_step_on_commit()")
        if xid is not None:
            await self._post("sagas", xid, verb, body)
        else:
            await self._coordinator.request(
                self._io,
                f"the answer to step {body['step']!r}",
                "sagas/" + verb,
                {**body, "business_key": business_key, "machine": machine},
            )

    async def cancel_message(self, xid: str, *, remaining: bool = False, why: str | None = None) -> None:
        """Cancels a delayed message, and raises Rejected if it is too late. It is safe to repeat.

        `remaining` drops the deliveries that are not due, even if others were made.
        """
        check_independent_call("cancel_message()")
        await self._post("messages", xid, "cancel", {"why": why, "remaining": remaining or None})

    async def publish(
        self,
        name: str,
        deliveries: Iterable[Delivery],
        *,
        idempotency_key: str | None = None,
        wait: float = 0,
        business_key: str | None = None,
    ) -> str:
        """Sends a message that is tied to no transaction, and returns its xid."""
        check_independent_call("publish()")
        answer = await self._create(
            f"publishing {name!r}",
            "messages",
            {
                "name": name,
                "submit": True,
                "deliveries": list(deliveries),
                "wait_ms": _ms(wait),
                "business_key": business_key,
            },
            idempotency_key or _new_key(),
        )
        if "Rollback" in answer["status"]:  # the key belongs to a cancelled message
            raise RolledBack(f"message {answer['xid']} was rolled back", xid=answer["xid"])
        return str(answer["xid"])

    async def send(self, **delivery: Unpack[Delivery]) -> None:
        """Adds a delivery to the current global transaction; it is made on commit.

        The keywords are those of treaty.Delivery: `to` or `topic`, `data`, and its options.
        """
        binding, xid = _require_transaction("send")
        with binding.in_flight("a send()"):
            await self._register(binding, xid, {"mode": "MSG", **delivery})

    @asynccontextmanager
    async def message[DB](
        self,
        name: str,
        barrier: BaseBarrier[DB],
        *,
        check: str,
        deliveries: Iterable[Delivery] = (),
        timeout: float | None = None,
        headers: Mapping[str, str] | None = None,
        business_key: str | None = None,
    ) -> AsyncIterator[Message[DB]]:
        """Runs a block in a local transaction, and sends the message if that commits.

        `check` is the URL of the barrier's CheckBack, and `headers` are for that call.
        The block is not part of any global transaction. Raises Unknown if COMMIT fails.
        """
        if isinstance(barrier, AsyncBarrier) == isinstance(self._io, BlockingIO):
            raise TypeError("Client needs a Barrier, and AsyncClient an AsyncBarrier")
        check_independent_call("message()")
        deliveries = list(deliveries)
        xid = (
            await self._create(
                f"preparing {name!r}",
                "messages",
                {
                    "name": name,
                    "submit": False,
                    "deliveries": deliveries or None,
                    "check": check,
                    "headers": dict(headers) if headers else None,
                    "timeout_ms": _ms(timeout),
                    "business_key": business_key,
                },
                _new_key(),
                harmless=True,
            )
        )["xid"]
        committing = False
        try:
            with outside():
                async with barrier._attempt(sender_row(xid)) as (db, attempt):
                    if await barrier._enter(db, attempt) is not Verdict.RUN:
                        raise RolledBack(
                            f"message {xid} timed out before its local transaction began; send a new one", xid=xid
                        )
                    message = Message(xid, db)
                    yield message
                    await barrier._confirm_intact(db, attempt)
                    # Harmless, because a failure rolls the local transaction back.
                    for delivery in message._added:
                        await self._post(
                            "transactions", xid, "branches", {"mode": "MSG", **delivery}, _new_key(), harmless=True
                        )
                    if any(delivery.get("key") for delivery in deliveries + message._added):
                        await self._post("messages", xid, "reserve", {}, harmless=True)
                    attempt.row_id = 0
                    committing = True
        except BaseException as error:
            if not committing:
                await self._clean_up(self._post("messages", xid, "abort", {"why": type(error).__name__}))
            elif isinstance(error, Exception):
                raise Unknown(
                    f"the local COMMIT of message {xid} failed; the check-back sends"
                    " the message if the commit took effect",
                    xid=xid,
                ) from error
            raise
        await self._clean_up(self._post("messages", xid, "submit", {}))


def _blocking[**P, T](
    method: Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Client", P], T]:
    @wraps(method)
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run(method(self._core, *args, **kwargs))

    return call


class Client:
    """A blocking client with the methods of AsyncClient. Threads can share it."""

    def __init__(self, **settings: Unpack[Settings]) -> None:
        self._core = AsyncClient(**settings)
        self._core._io = BlockingIO()

    begin = _blocking(AsyncClient.begin)
    commit = _blocking(AsyncClient.commit)
    rollback = _blocking(AsyncClient.rollback)
    status = _blocking(AsyncClient.status)
    tcc = _blocking(AsyncClient.tcc)
    start_saga = _blocking(AsyncClient.start_saga)
    start_saga_on_commit = _blocking(AsyncClient.start_saga_on_commit)
    saga_state = _blocking(AsyncClient.saga_state)
    complete_step = _blocking(AsyncClient.complete_step)
    complete_step_on_commit = _blocking(AsyncClient.complete_step_on_commit)
    refuse_step = _blocking(AsyncClient.refuse_step)
    refuse_step_on_commit = _blocking(AsyncClient.refuse_step_on_commit)
    cancel_message = _blocking(AsyncClient.cancel_message)
    publish = _blocking(AsyncClient.publish)
    send = _blocking(AsyncClient.send)

    def transaction(
        self,
        name: str,
        *,
        timeout: float | None = None,
        wait: float = 0,
        ordered: bool = False,
        new: bool = False,
        business_key: str | None = None,
    ) -> Block[Transaction]:
        """Runs a block in a global transaction, and commits unless the block raises. It also decorates a function.

        Inside another transaction the block joins that one; its failure then rolls back the whole.

        Args:
            name: What operators see, such as "checkout".
            timeout: Seconds until the coordinator rolls back. None takes the coordinator's default.
            wait: Seconds for which the commit waits for phase two.
            ordered: Runs phase two one branch at a time.
            new: Begins an independent transaction instead of joining.
            business_key: What operators search for. A block that joins ignores it.

        Raises:
            RolledBack: The transaction could not commit.
            Conflict: It has met a lock conflict.
            Unknown: The commit may have been applied. Repeat commit() with the error's xid.
        """
        return Block(
            lambda: BlockingContext(
                self._core.transaction(
                    name, timeout=timeout, wait=wait, ordered=ordered, new=new, business_key=business_key
                )
            ),
            does_io=True,
        )

    def retry[T](self, name: str, work: Callable[[], T], *, attempts: int = 10, **options: Unpack[BlockOptions]) -> T:
        """Runs work() as one global transaction, and returns its result or raises its error.

        After a lock conflict it runs work() again in a new transaction, so read everything inside it.
        A callee's conflict counts too, and so does one that work() swallows or replaces. A block that
        only joins is not repeated. If work() fails, it must roll back a connection that outlives it.

        An attempt starts once the last one's AT branches are undone. If they hang or outlast its
        timeout, this raises that attempt's error with a note, and rollback_hung() is true for it.
        An attempt waits only briefly for a held row, and the next one queues for it.

        Args:
            name: What operators see, such as "checkout".
            work: A function without arguments.
            attempts: The most runs of work().
            **options: `timeout`, `wait`, `ordered`, `new` and `business_key`, as for transaction().
                `timeout` is in seconds for each attempt, including its wait for a row.

        Raises:
            RolledBack: The transaction could not commit.
            Conflict: A lock conflict has outlasted the attempts.
            Unknown: The commit may have been applied. Repeat commit() with the error's xid, not work().
        """

        async def call() -> T:
            if inspect.iscoroutine(result := work()):
                result.close()
                raise TypeError("retry an `async def` function with treaty.aio.retry()")
            return result

        return run(self._core.retry(name, call, attempts=attempts, **options))

    def message[DB](
        self,
        name: str,
        barrier: Barrier[DB],
        *,
        check: str,
        deliveries: Iterable[Delivery] = (),
        timeout: float | None = None,
        headers: Mapping[str, str] | None = None,
        business_key: str | None = None,
    ) -> AbstractContextManager[Message[DB], None]:
        """Runs a block in a local transaction, and sends the message if that commits.

        `check` is the URL of the barrier's CheckBack, and `headers` are for that call.
        The block is not part of any global transaction. Raises Unknown if COMMIT fails.
        """
        return BlockingContext(
            self._core.message(
                name,
                barrier,
                check=check,
                deliveries=deliveries,
                timeout=timeout,
                headers=headers,
                business_key=business_key,
            )
        )
