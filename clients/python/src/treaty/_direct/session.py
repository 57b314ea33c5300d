"""AT mode on PostgreSQL with capture and no proxy: the state machine that all hooks share.

A local transaction joins before its first statement. Before its COMMIT it is sealed, and the
branch is registered. A statement in autocommit gets a local transaction of its own.

Invariant: a sealed local transaction is committed only after its registration has succeeded.
Otherwise it is rolled back, or its connection is closed.

After a locking statement, and before the application sees its result, the local transaction
waits for the global transactions that hold the locked rows. With treaty.reads, each statement
that scans a table also waits for the undecided changes that fit its plan. Capture also
finds the locked rows by the plan, and keeps them locked until the decision. Where a join finds the
extension's hook active, the server does all that within each statement of that local transaction.

A write or locking read without an xid takes the same steps, apart from the seal; see outside.py.
"""

import json
import logging
import re
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, asynccontextmanager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from typing import Any, cast

from .._calls.execution import open_key
from .._context import WRITE, Binding, current_binding
from .._errors import Conflict, Error, can_repeat, conflict_row, row_token, sqlstate
from .._io import BlockingContext, run
from .failures import Savepoints, fields_of, replaces
from .links import Gated, Link, Query, Status
from .outside import WritingRoutines, entry_sql, is_behind_barrier, is_by_key, must_wait, needs_extension, own_xid_sql
from .probes import before_statement, is_clear
from .rows import discard_rows, is_server_side, replay_copy, spool_copy
from .sql import NO_CONTROL, Guard, Kind, Lock, Scans, Text, classify, literal
from .._hook.conflicts import noting_statement
from .._hook.statements import LOST_WRITES, STILL_OPEN, ends_transaction
from .._hook.unbound import refuse_stray_sql

log = logging.getLogger("treaty")
# Sends a statement between two lists of commands in one round trip, and returns the last command's value.
Pipeline = Callable[[Sequence[str], Sequence[str]], Awaitable[str | None]]

REPEAT_FIRST, REPEAT_MAX, REPEAT_TIME = 0.005, 0.2, 10.0
STRICT_REUSE_TIME = 1.0
VERDICT_TIME = 2.0  # the application's own cancel must not wait long for a coordinator that is down
PLANS_MAX = 100  # a larger batch waits for its whole tables
# So does a batch that changes a setting, because all its plans are made before it runs.
_SETS = re.compile(r"\b(?:set_config|pg_settings)\b", re.IGNORECASE)
NEITHER = (
    'this database has neither capture nor a proxy: run "treaty at install DSN" and "treaty agent",'
    " or connect through treaty-proxy"
)
_ESCAPES = (
    "refused: in a global transaction, a text with several statements must not control the local"
    " transaction, and PREPARE TRANSACTION is not supported; send each statement by itself"
)
VERSION_MIN = 6  # of capture's functions
REREADS_MAX = 10
_CREATES = re.compile(r"\b(?:DECLARE|INTO)\b", re.IGNORECASE)  # a plan does not show these effects
_CHECKS = re.compile(r"\bCONSTRAINTS\b", re.IGNORECASE)  # SET CONSTRAINTS can fail on a row, as a query can
_OUTDATED = 'refused: capture\'s functions in this database are too old for this package; run "treaty at install" again'
_HAS_CAPTURE = "pg_catalog.to_regprocedure('treaty_at.version()') IS NOT NULL"
_ONLY_LOCKS = re.compile(r'"verb" *: *"LOCK"')  # in the result of a seal
# For the cursor methods whose first argument is no SQL.
METHOD_TEXTS = {"callproc": "SELECT f()", "copy_from": "COPY", "copy_to": "COPY t TO STDOUT"}
# A session's value of a setting. Without one, _ASK for its login's default, unless capture has been uninstalled.
_ASK = "ask capture"
_SETTING = f"coalesce(nullif(pg_catalog.current_setting('{{}}', true), ''), CASE WHEN {_HAS_CAPTURE} THEN '{_ASK}' END)"
_NO_WORK: AbstractContextManager[None] = nullcontext()


@dataclass(eq=False)
class Target:
    """What this process has learnt about one address."""

    is_direct: bool | None = None
    is_strict: bool = False
    strict_until: float = 0.0  # new connections may reuse is_strict until then
    probes: bool = False
    probes_until: float = 0.0  # as strict_until
    routines: WritingRoutines = field(default_factory=WritingRoutines)


_targets: dict[object, Target] = {}


def target_of(link: Link) -> Target:
    return _targets.setdefault(link.address(), Target())


class _Mark(Enum):
    """Whether SET LOCAL has marked a local transaction as deliberately outside."""

    UNSET = auto()
    SET = auto()
    UNKNOWN = auto()


class _Membership(Enum):
    """Whether the server has a local transaction's xid; clients/README.md specifies the states."""

    NONE = auto()
    JOINED = auto()
    MUST_REJOIN = auto()  # a ROLLBACK TO or an interruption has made that unknown


@dataclass(eq=False)
class _Local:
    """An open local transaction that the hook has touched."""

    is_wrapper: bool = False  # the hook began it, around one statement
    is_open: bool = True
    binding: Binding | None = None  # of the last statement that had an xid
    xid: str = ""  # of the last join that succeeded
    membership: _Membership = _Membership.NONE
    is_hooked: bool = False  # that join has found the extension's hook active
    outside_mark: _Mark = _Mark.UNSET
    outside_entry: str = ""  # the entry_sql() that is known to be in effect
    writes: int = 0
    is_sealed: bool = False  # by the pipeline of its only statement
    registration: str | None = None  # the result of that seal
    is_registered: bool = False
    cursor_lock: Lock = Lock.NONE  # of the cursors that it has declared
    watchers: list[Binding] = field(default_factory=list)
    work_key: str | None = None  # the coordinator may have it as open work
    refusal: BaseException | None = None  # why it must not commit
    failure: str | None = None  # why the global transaction must not commit


class _Reread(Exception):
    """A read that had no effect has seen a state that it must not return."""


class Stream:
    is_dropped = False  # before its end, so that the application sees no further error
    holds_rows = False  # the application must get no row until the statement's context has ended


def _waits(binding: Binding, text: Text) -> bool:
    return bool(binding.xid) or text.guard is Guard.ALL


def _in_flight(binding: Binding, text: Text) -> AbstractContextManager[None]:
    """After the end of its block, a call runs, and is refused only if it has written."""
    if binding.xid and (text.writes or text.may_write and not binding.ended):
        if binding.execution and text.writes:
            binding.execution.has_attempted = True
        return binding.in_flight(WRITE)
    return _NO_WORK


class Session:
    """The state of one connection. Its user serializes the calls."""

    def __init__(self, link: Link, target: Target, is_short_lived: bool = False) -> None:
        self.link, self._target, self._is_short_lived = link, target, is_short_lived
        self.is_direct = target.is_direct
        self._is_strict: bool | None = None
        self._probes: bool | None = None
        self._local: _Local | None = None
        self.savepoints = Savepoints()

    # Detection

    async def detect(self) -> bool:
        """True for a server with capture, and False for a proxy. Raises if it is neither, or too old."""
        if self.is_direct is None:
            self.is_direct = self._target.is_direct
        if self.is_direct is not None:
            return self.is_direct
        link = self.link
        await link.flush()
        if link.status() is Status.FAILED:  # the statement will fail, or roll back
            return False
        in_transaction = link.status() is Status.OPEN
        if in_transaction:
            await link.command("SAVEPOINT treaty_probe")
        try:
            await link.ask_aside(link.command("SET treaty_xid_once = '' /* unbound */"))
            is_direct = False
        except Exception as error:
            if sqlstate(error) != "42704":
                raise
            is_direct = True
        if in_transaction:
            await link.command("ROLLBACK TO treaty_probe")
            await link.command("RELEASE treaty_probe")
        if is_direct and not await link.ask_aside(link.test(_HAS_CAPTURE)):
            raise link.error("42704", f"{NEITHER} (the server rejects SET treaty_xid_once)")
        if is_direct and await link.ask_aside(link.test(f"treaty_at.version() < {VERSION_MIN}")):
            raise link.error("0A000", _OUTDATED)
        self.is_direct = self._target.is_direct = is_direct
        return is_direct

    def note_proxy_error(self, error: BaseException) -> None:
        """An address that led to a proxy may lead to the server later."""
        if sqlstate(error) == "42704":
            self.is_direct = self._target.is_direct = None

    async def _role_is_strict(self) -> bool:
        target, link = self._target, self.link
        if self._is_strict is not None:
            return self._is_strict
        if self._is_short_lived and time.monotonic() < target.strict_until:
            return target.is_strict
        await link.flush()
        if link.status() is Status.FAILED:
            return False
        setting = await link.ask_aside(link.value(_SETTING.format("treaty.strict"))) or ""
        if setting == _ASK:
            setting = "on" if await link.ask_aside(link.test("treaty_at.is_enforced()")) else ""
        is_strict = setting.lower() not in ("", "off", "false", "no", "0")
        if is_strict or not setting or link.status() is Status.IDLE:  # else it may be the application's SET LOCAL
            self._is_strict = target.is_strict = is_strict
            target.strict_until = time.monotonic() + STRICT_REUSE_TIME
        return is_strict

    def _forget_strict(self) -> None:
        self._is_strict, self._target.strict_until = None, 0

    async def probes(self) -> bool:
        """True if the connection has treaty.reads, or a default. After a stale False, the server refuses the join."""
        target, link = self._target, self.link
        if self._probes is None and self._is_short_lived and time.monotonic() < target.probes_until:
            self._probes = target.probes
        if self._probes is None:
            # A join follows, so the driver may begin.
            setting = await link.value(_SETTING.format("treaty.reads"))
            probes = await link.test("treaty_at.waits_by_default(true)") if setting == _ASK else bool(setting)
            self._probes = target.probes = probes
            target.probes_until = time.monotonic() + STRICT_REUSE_TIME
        return self._probes

    def _forget_probes(self) -> None:
        if not self._probes:
            self._probes, self._target.probes_until = None, 0

    def _join_sql(self, xid: str, binding: Binding, in_pipeline: bool = False) -> str:
        return (
            "SELECT pg_catalog.set_config('treaty.deadlocks', 'full', true), "
            + ("pg_catalog.set_config('treaty.probes', 'on', true), " if self._probes else "")
            + "pg_catalog.set_config('treaty.inherits', 'on', true), "
            + (f"treaty_at.enter('{xid}')" if in_pipeline else f"treaty_at.join('{xid}', seal => true)")
            + (", pg_catalog.set_config('treaty.queue', 'on', true)" if binding.queues else "")
            + ", pg_catalog.set_config('treaty.keeps', 'on', true)"
        )

    # Statements

    @property
    def is_involved(self) -> bool:
        """True if the end of the open local transaction concerns the hook."""
        return self._local is not None

    @property
    def write_count(self) -> int:
        """The statements of the open local transaction that have written, or may have after the first."""
        return self._local.writes if self._local else 0

    async def _inspect(self, binding: Binding, sql: str) -> Text | None:
        """None if the statement passes untouched."""
        link = self.link
        if link.has_own_hook:
            return None
        if not binding.xid:
            refuse_stray_sql(sql, self)
        if "treaty.reads" in sql and classify(sql).kind is Kind.PASSIVE:  # the application's own SET
            self._forget_probes()
        if binding.xid or self._local:
            await link.flush()
            await self.settle()
        is_involved = binding.xid or self._local
        if not is_involved and "savepoint" in sql.lower():
            self.savepoints.lose_track()
        text = classify(sql, "\\" in sql and link.setting("standard_conforming_strings") == "off")
        if not binding.xid and await self._waits_outside(binding, sql, text):
            return text._replace(guard=Guard.ALL)
        if not binding.xid and needs_extension(text):
            await self._require_hook()
        if not is_involved:
            if not await self._needs_mark(binding, text):
                return None
            await link.flush()
        elif text.kind is Kind.PASSIVE and binding.xid and self._local and self._local.xid and _CHECKS.search(sql):
            return text._replace(kind=Kind.QUERY)
        return text

    async def _require_hook(self) -> None:
        link = self.link
        await link.flush()
        if link.status() is not Status.FAILED and await link.ask_aside(link.test(_HAS_CAPTURE)):
            await link.ask_aside(link.test("treaty_at.require_hook()"))

    async def _needs_mark(self, binding: Binding, text: Text) -> bool:
        return text.changes_rows and not binding.must_not_write and await self._role_is_strict()

    async def _waits_outside(self, binding: Binding, sql: str, text: Text) -> bool:
        link, routines = self.link, self._target.routines
        waits = bool(text.fetches and self._local and self._local.cursor_lock) or must_wait(binding, text)
        if waits is False:
            return False
        if waits is None and routines.is_due():
            await link.flush()
            if link.status() is not Status.FAILED and await link.ask_aside(link.test(_HAS_CAPTURE)):
                names = await link.ask_aside(link.value("treaty_at.writing_routines()"))
                routines.note(names or "")
        if waits is None and not (routines.call and routines.call.search(sql)):
            return False
        await link.flush()
        if link.status() is Status.FAILED and not link.infers_failure:
            return False
        await self.probes()
        return True

    def _needs_wrapper(self, text: Text) -> bool:
        return text.kind is Kind.QUERY and self.link.status() is Status.IDLE and self.link.autocommits()

    async def would_wrap(self, sql: str) -> bool:
        text = await self._inspect(current_binding(), sql)
        return bool(text and self._needs_wrapper(text))

    async def execute[T](
        self,
        sql: str,
        send: Callable[[], Awaitable[T]],
        repeatable: bool = False,
        declares: bool = False,
        discard: Callable[[], None] | None = None,
        pipeline: Pipeline | None = None,
        query: Query | None = None,
    ) -> T:
        """Runs a statement of the application. If it is `repeatable`, `send` may be called again.

        `declares` says that the driver makes it a server-side cursor. `discard` empties the
        driver's cursor if the wait for locked rows fails. `pipeline` can replace a `send` that
        has a single statement and returns None. Without `query`, a read waits for its whole tables.
        """
        binding = current_binding()
        if not (text := await self._inspect(binding, sql)):
            return await send()
        if declares:
            text = text._replace(cursor_lock=text.lock)
        if query and (declares or not repeatable):
            query = query._replace(gated=None)
        if text.scans and query and isinstance(query.rows, Sequence) and len(query.rows) > 1 and _SETS.search(sql):
            text = text._replace(scans=Scans.TABLES)
        rereads = REREADS_MAX if repeatable and not declares and self._can_reread(sql, text, query) else 0
        if repeatable and text.guard is Guard.ALL and query and await self._is_by_key(sql, text, query):
            if found := await self._write_by_key(binding, sql, text._replace(guard=Guard.ERRORS), send, query):
                return found[0]
        repeatable = repeatable and _waits(binding, text) and self._needs_wrapper(text)
        pause, deadline = REPEAT_FIRST, time.monotonic() + REPEAT_TIME
        with _in_flight(binding, text):
            while True:
                try:
                    if pipeline and await self._run_pipelined(binding, sql, text, pipeline):
                        return cast(T, None)
                    if read := query.pipelined if query else None:
                        read.is_clear = False
                    if gated := query.gated if query else None:
                        gated.result, gated.is_plain = None, False
                    async with self._step(binding, text, discard, query, sql, rereads > 0):
                        if gated and gated.result:
                            return cast(T, gated.result[0])
                        return cast(T, None) if read and read.is_clear else await send()
                except _Reread:
                    rereads -= 1
                    continue
                except Exception as error:
                    await self._raise_verdict(binding, error)
                    if repeatable and not binding.xid and sqlstate(error) == "2D000" and text.scans is Scans.CODE:
                        if not await self._needs_mark(binding, text):  # a procedure commits, which no wrapper allows
                            await self._require_hook()
                            return await send()
                    if not (repeatable and can_repeat(error)) or binding.ended or time.monotonic() > deadline:
                        raise
                    if binding.queues and conflict_row(error):  # a repeat would keep the connection
                        raise
                await self.link.io.sleep(pause)
                pause = min(2 * pause, REPEAT_MAX)

    async def _is_by_key(self, sql: str, text: Text, query: Query) -> bool:
        if self.link.status() is Status.IDLE:
            self.savepoints.clear()
        return bool(self.savepoints.rewind_sql()) and await is_by_key(self.link, self._target, sql, text, query)

    async def _write_by_key[T](
        self, binding: Binding, sql: str, text: Text, send: Callable[[], Awaitable[T]], query: Query
    ) -> tuple[T] | None:
        """Runs it without a probe. None if it has had no effect, and needs one after all."""
        in_autocommit = self._needs_wrapper(text)
        try:
            if self._local or await self._needs_mark(binding, text):
                async with self._step(binding, text, query=query, sql=sql):
                    result = await send()
            else:
                sent = time.monotonic()
                try:
                    result = await send()
                    await self.link.flush()
                except Exception as error:
                    await self._await_causes(error, sent, sql, text, query)
                    raise
                if not in_autocommit:  # the COMMIT can fail on an undecided row
                    self._local = self._local or _Local()
        except Exception as error:
            if in_autocommit and fields_of(error):
                return None
            if sqlstate(error) == "0A000":
                self._forget_strict()
            raise
        return (result,) if query.cursor.rowcount else None

    def _can_reread(self, sql: str, text: Text, query: Query | None) -> bool:
        """True for a single plain read in an explicit local transaction."""
        return (
            text.scans is Scans.PLAN
            and not (text.writes or text.lock or self._needs_wrapper(text))
            and bool(query and isinstance(query.rows, Sequence) and len(query.rows) == 1)
            and not _CREATES.search(sql)
        )

    async def _raise_verdict(self, binding: Binding, error: BaseException) -> None:
        """If the deadlock detector has caused this cancel, raises an error that says why."""
        if not binding.xid or sqlstate(error) != "57014":
            return
        try:
            verdict = await binding.client.request(
                self.link.io,
                f"asking why a statement of {binding.xid} was cancelled",
                f"transactions/{_path(binding.xid)}/victim",
                {},
                harmless=True,
                within=VERDICT_TIME,
            )
        except Error:
            return
        if reason := verdict.get("reason"):
            binding.conflict_row = row_token(verdict.get("row")) or binding.conflict_row
            raise self.link.error("40001" if reason == "deadlock" else "25000", verdict["message"]) from error

    @asynccontextmanager
    async def _awaiting_causes(
        self, sql: str = "", text: Text | None = None, query: Query | None = None
    ) -> AsyncIterator[None]:
        """Surrounds a statement, or the seal. Its error waits for the undecided changes that may have caused it."""
        sent = time.monotonic()
        try:
            yield
        except Exception as error:
            await self._await_causes(error, sent, sql, text, query)
            raise

    async def _await_causes(
        self, error: Exception, sent: float, sql: str, text: Text | None, query: Query | None
    ) -> None:
        """Raises unless the error stands. The local transaction is then aborted as before."""
        local, link, rewind = self._local, self.link, self.savepoints.rewind_sql()
        await link.note_failure(error)
        if not (self._probes and rewind and link.status() is Status.FAILED and (fields := fields_of(error))):
            return
        if local and local.xid and local.binding:
            join = self._join_sql(local.xid, local.binding)
        elif text and (text.guard is Guard.ALL or text.guard is Guard.ERRORS and not (local and local.is_wrapper)):
            join, local = entry_sql(current_binding()), local or _Local()
            self._local, local.outside_entry = local, ""
        else:
            return
        if sql:
            fields["statement"] = sql.replace("\0", " ")  # jsonb has no NUL
        fields["age_ms"] = (time.monotonic() - sent) * 1000
        refusal = local.refusal
        local.refusal = link.error("25000", "the wait after an error was interrupted; roll back")
        try:
            await link.command(f"{rewind}; {join}; SELECT treaty_at.after_error({_json_literal(fields)})")
            if text and text.scans:
                await self._before_read(sql, text, query, compiles=False)
            await link.command("SELECT treaty_at.fail_again()")
        except Exception as failure:
            await link.note_failure(failure)
            if link.status() is Status.FAILED:
                local.refusal = refusal
            if replaces(failure):
                raise

    async def _run_pipelined(self, binding: Binding, sql: str, text: Text, pipeline: Pipeline) -> bool:
        """One attempt at a write in autocommit, as capture/phase_one/direct.sql shows. False if _step() must run it."""
        xid = binding.xid
        if not (xid and text.writes and not text.lock and self._needs_wrapper(text)):
            return False
        if await self.probes() and text.scans:
            return False
        local = self._local = _Local(is_wrapper=True, binding=binding, xid=xid, membership=_Membership.JOINED)
        self.savepoints.clear()
        try:
            async with self._awaiting_causes(sql):
                local.registration = await pipeline(
                    ("BEGIN", self._join_sql(xid, binding, in_pipeline=True)),
                    ("SET CONSTRAINTS ALL IMMEDIATE", f"SELECT treaty_at.seal_wrapped('{xid}')"),
                )
            local.is_sealed = True
            async with self._committing():
                await self.link.command("COMMIT")
        except BaseException as error:
            if self._local:
                await self._abort(error)
            if sqlstate(error) == "0A000":
                self._forget_probes()
            if not local.is_sealed and sqlstate(error) in ("3F000", "42883") and not await self.link.test(_HAS_CAPTURE):
                return False  # _enter() reports that
            raise
        return True

    @asynccontextmanager
    async def statement(self, sql: str, query: Query | None = None) -> AsyncIterator[Stream]:
        """As execute(), for a statement that streams its rows while the context is open."""
        binding, stream, succeeded = current_binding(), Stream(), False
        if not (text := await self._inspect(binding, sql)):
            yield stream
            return
        with noting_statement(), _in_flight(binding, text):
            try:
                async with self._step(binding, text, query=query, sql=sql) as stream.holds_rows:
                    yield stream
                    succeeded = True
            except BaseException as error:
                if stream.is_dropped and binding.xid and (succeeded or text.writes):
                    binding.lose("a statement failed after its stream was dropped; read it to its end")
                await self._raise_verdict(binding, error)
                raise

    @asynccontextmanager
    async def _step(
        self,
        binding: Binding,
        text: Text,
        discard: Callable[[], None] | None = None,
        query: Query | None = None,
        sql: str = "",
        rereads: bool = False,
    ) -> AsyncIterator[bool]:
        """Surrounds one attempt at a statement. Yields whether a wait for undecided rows may follow its rows.

        If the caller `rereads`, this may raise _Reread in place of a conflict.
        """
        link, kind = self.link, text.kind
        # A wrapper is open here only if an event listener runs a statement inside another one.
        if (
            self._local
            and self._local.is_wrapper
            and kind not in NO_CONTROL
            or (kind is Kind.ESCAPE and (binding.xid or self._local and self._local.binding))
        ):
            raise link.error("0A000", _ESCAPES)
        if link.status() is Status.IDLE:
            self.savepoints.clear()
        if wraps := self._needs_wrapper(text):
            self._local = _Local(is_wrapper=True)
        try:
            if kind is Kind.COMMIT:
                async with self._committing():
                    yield False
                    await link.flush()
                self.savepoints.clear()
                return
            if self._local and kind in (Kind.ROLLBACK_TO, Kind.ESCAPE):
                self._local.membership = _Membership.MUST_REJOIN if self._local.binding else _Membership.NONE
                self._local.outside_entry = ""
                if self._local.outside_mark is _Mark.SET:  # ROLLBACK TO may revert SET LOCAL
                    self._local.outside_mark = _Mark.UNKNOWN
            joins = (
                kind is Kind.QUERY
                and (link.status() is not Status.FAILED or link.infers_failure)
                or kind is Kind.SAVEPOINT
                and link.in_transaction()
            )
            if text.locks_table and binding.xid and not joins and link.in_transaction():
                if not (self._local and self._local.xid):
                    await link.name_locker(binding.xid)
            is_hooked = joins and await self._enter(binding, text, wraps)
            is_guarded = joins and _waits(binding, text)
            if is_guarded and self._probes and (command := self.savepoints.prepare(kind, sql)):
                try:
                    await link.command(command)
                except BaseException:
                    self.savepoints.lose_track()
                    raise
            sends_waits = is_guarded and not is_hooked
            lock = self._lock_to_wait_for(text) if sends_waits else Lock.NONE
            async with self._not_waiting() if sends_waits and text.nowait else nullcontext():
                try:
                    waits = [f"wait_for_locked_rows({'true' if lock is Lock.KEY_SHARE else 'false'})"] if lock else []
                    is_probed = sends_waits and (self._probes or lock and binding.xid) and text.scans
                    if is_probed and await self._before_read(sql, text, query, discard):
                        waits.append("after_read()")
                    async with self._awaiting_causes(sql, text, query):
                        yield bool(text.lock if is_hooked else waits)
                        if is_guarded or text.guard is Guard.ERRORS:  # a pipeline reports the error only now
                            await link.flush()
                except Exception as error:
                    await link.note_failure(error)
                    if not binding.xid and sqlstate(error) == "0A000":  # the role may have become strict
                        self._forget_strict()
                    raise
                await link.note_success(kind)
                self.savepoints.note(kind, sql)
                if waits:
                    await self._wait_for_rows(waits, discard, rereads)
            if wraps:
                async with self._committing():
                    await link.command("COMMIT")
            elif kind is Kind.ROLLBACK:
                await self._end("rolled_back")
            elif joins and binding.xid and not (query and query.gated and query.gated.is_plain):
                await self._note_writes(binding, text)
        except BaseException as error:
            if kind is Kind.ESCAPE or kind not in NO_CONTROL and not sqlstate(error):  # the server may have run it
                self.savepoints.lose_track()
            if wraps and self._local:
                await self._abort(error)
            raise
        finally:
            if self._local:
                await self.settle()

    @asynccontextmanager
    async def _not_waiting(self) -> AsyncIterator[None]:
        """Tells capture of a NOWAIT, which no plan shows. A failed transaction loses the setting by its rollback."""
        await self.link.command("SET LOCAL treaty.nowait = on")
        try:
            yield
        except Exception:
            if self.link.status() is Status.OPEN:
                with suppress(Exception):  # the status may be a guess
                    await self.link.command("SET LOCAL treaty.nowait = off")
            raise
        await self.link.command("SET LOCAL treaty.nowait = off")

    async def _enter(self, binding: Binding, text: Text, wraps: bool) -> bool:
        """Gives the local transaction the statement's xid, or the mark of outside code. True if it is hooked."""
        local = self._local = self._local or _Local()
        if local.refusal:
            raise local.refusal
        xid, commands = binding.xid or "", []
        if xid and not self._probes and await self.probes():
            local.membership = _Membership.MUST_REJOIN  # an earlier join has not set treaty.probes
        mark = local.outside_mark
        if not xid and (text.changes_rows or mark is not _Mark.UNSET):
            needs_mark = not binding.must_not_write and (mark is not _Mark.UNSET or await self._role_is_strict())
            mark = _Mark.SET if needs_mark else _Mark.UNSET
            if mark is not local.outside_mark:
                commands.append(f"SET LOCAL treaty.strict = {'off' if needs_mark else 'on'}")
                if needs_mark and (enclosing := binding.outside_of):
                    commands.append(f"SET LOCAL treaty.outside_of = '{enclosing}'")
        is_hooked = local.is_hooked
        if joins := local.membership is _Membership.MUST_REJOIN or local.xid != xid:
            # Of several statements, asyncpg gives only the last one's count. OFFSET keeps the test after the join.
            commands.append(
                f"SELECT hooked FROM ({self._join_sql(xid, binding)},"
                f" pg_catalog.current_setting('treaty.hooked', true) AS hooked OFFSET 0) joined WHERE hooked = '{xid}'"
            )
            local.membership = _Membership.MUST_REJOIN
        entry = "" if joins else local.outside_entry
        if enters := text.guard is Guard.ALL and entry != (wanted := entry_sql(binding)):
            commands.append(entry := wanted)
        if joins or enters:
            local.outside_entry = ""
        if xid and not local.binding:
            local.binding = binding
        if commands or wraps:
            try:
                has_row = await self.link.begin("; ".join(commands), wraps)
            except Exception as error:
                if sqlstate(error) == "0A000":
                    self._forget_probes()
                if sqlstate(error) not in ("3F000", "42883"):
                    raise
                self.is_direct = self._target.is_direct = None
                await self._abort(error)
                raise self.link.error("42704", NEITHER) from error
            if joins or enters:
                is_hooked = bool(xid or enters) and has_row
        if local.xid != xid and (local.watchers or local.work_key):  # the join proves that no write is left
            await self._end("rolled_back")
            local = self._local = _Local(local.is_wrapper, binding=local.binding)
        local.xid, local.is_hooked, local.outside_mark, local.outside_entry = xid, is_hooked, mark, entry
        local.membership = _Membership.JOINED if xid else _Membership.NONE
        if xid:
            local.binding = binding
            if text.writes and not local.is_wrapper:
                self._watch(local, binding)
        return is_hooked and _waits(binding, text)

    def _lock_to_wait_for(self, text: Text) -> Lock:
        local = self._local
        assert local
        local.cursor_lock = max(local.cursor_lock, text.cursor_lock)
        return max(text.lock, local.cursor_lock) if text.fetches else text.lock

    async def _before_read(
        self,
        sql: str,
        text: Text,
        query: Query | None,
        discard: Callable[[], None] | None = None,
        compiles: bool = True,
    ) -> bool:
        """True if after_read() must follow the statement."""
        if query and text.scans is Scans.PLAN and isinstance(query.rows, Sequence) and len(query.rows) <= PLANS_MAX:
            probe = partial(self._probe, sql, text, discard) if compiles else partial(before_statement, self.link)
            return any([await probe(query, values) for values in query.rows])
        # Capture finds the routines in a text without a plan.
        is_due = await self.link.test(f"treaty_at.before_read({_json_literal([{'Call': sql.replace('\0', ' ')}])})")
        return is_due if text.scans is Scans.CODE else await self.link.test("treaty_at.before_read(NULL)") or is_due

    async def _probe(self, sql: str, text: Text, discard: Callable[[], None] | None, query: Query, values: Any) -> bool:
        surrounds = partial(self._awaiting_causes, sql, text, query), partial(self._withholding, discard)
        if self._probes and await is_clear(self.link, self._target, query, values, *surrounds):
            return not (query.pipelined and query.pipelined.is_clear or query.gated and query.gated.result)
        return await before_statement(self.link, query, values)

    @asynccontextmanager
    async def _withholding(self, discard: Callable[[], None] | None) -> AsyncIterator[None]:
        """Surrounds a wait that follows the statement. If it fails, the application gets no row."""
        try:
            yield
        except BaseException as error:
            if self._local and self.link.status() is Status.OPEN:  # the statement has failed only for the application
                self._local.refusal = self.link.error("25000", "the wait for locked rows was interrupted; roll back")
            if discard and isinstance(error, Exception):
                discard()
            raise

    async def _wait_for_rows(self, waits: list[str], discard: Callable[[], None] | None, rereads: bool) -> None:
        async with self._withholding(discard):
            if not rereads:
                return await self.link.command("; ".join("SELECT treaty_at." + call for call in waits))
            if not await self.link.test("treaty_at.after_read_or_repeat()"):
                return
        if discard:
            discard()
        raise _Reread

    def _watch(self, local: _Local, binding: Binding) -> None:
        if binding not in local.watchers:
            local.watchers.append(binding)
            binding.watch(local, lambda: local.is_open, STILL_OPEN)

    async def _note_writes(self, binding: Binding, text: Text) -> None:
        """Makes an explicit local transaction that has written the work of its global one."""
        local = self._local
        if (
            not local
            or local.is_wrapper
            or not (text.writes or text.may_write and (local.writes or await self.link.test("treaty_at.has_written()")))
        ):
            return
        local.writes += 1
        self._watch(local, binding)
        try:
            binding.check_open("a write")
            if binding.execution:
                with self._as_driver_error():
                    await open_key(binding, self.link.io, local)
            elif binding.is_callee and not local.work_key:
                local.work_key = uuid.uuid4().hex
                await self._post(
                    binding, "work", {"key": local.work_key, "status": "open", "resource": self.link.database()}
                )
        except BaseException as error:
            local.refusal = (
                error
                if isinstance(error, Exception)
                else self.link.error(
                    "25000",
                    f"the local transaction was interrupted while it was announced in {binding.xid}; roll it back",
                )
            )
            raise

    # The end of a local transaction

    async def commit(self, send: Callable[[], Awaitable[None]]) -> None:
        """The driver's commit(), which does nothing if the driver has not begun the transaction."""
        await self.link.flush()
        await self.settle()
        if not self._local or not self.link.driver_has_begun():
            return await send()
        try:
            async with self._step(current_binding(), Text(Kind.COMMIT)):
                await send()
        except Exception as error:  # a deferred constraint can wait
            await self._raise_verdict(current_binding(), error)
            raise

    async def rollback(self, send: Callable[[], Awaitable[None]]) -> None:
        try:
            await send()
        finally:
            await self.settle()

    @asynccontextmanager
    async def _committing(self) -> AsyncIterator[None]:
        """Surrounds the COMMIT."""
        local, link = self._local, self.link
        if not local or not local.xid or not local.binding or link.status() is Status.FAILED:
            if local and local.writes:  # the server will roll back, and report no error
                local.failure = LOST_WRITES
            sent = time.monotonic()
            try:
                yield
            except Exception as error:
                await self._after_failed_commit(error, sent)
                raise
            await link.note_success(Kind.COMMIT)
            await self._end("rolled_back")
            return
        with ExitStack() as flights:
            try:
                if local.refusal:
                    raise local.refusal
                if local.membership is _Membership.MUST_REJOIN:
                    await link.command(self._join_sql(local.xid, local.binding))
                self.savepoints.clear()  # a deferred constraint's error ends them all
                async with self._awaiting_causes():
                    body = local.registration if local.is_sealed else await link.value(f"treaty_at.seal('{local.xid}')")
                if body and _ONLY_LOCKS.search(body):
                    await self._register_locks(local.binding, body)
                    body = None
                if body:
                    for binding in {local.binding, *local.watchers}:
                        flights.enter_context(binding.in_flight(WRITE))
                        with self._as_driver_error():
                            await open_key(binding, self.link.io, local)
                    await self._post(local.binding, "branches", body.encode(), uuid.uuid4().hex)
                    local.is_registered = True
            except BaseException as error:
                await self._abort(error)
                raise
            try:
                yield
            except BaseException as error:
                # These classes of SQLSTATE are errors of the connection or the server, not of the transaction.
                is_refused = (
                    not str(sqlstate(error) or "08").startswith(("08", "57", "58", "XX"))
                    and link.status() is not Status.GONE
                )
                if body and not (is_refused and local.is_wrapper):
                    local.failure = "the COMMIT of a local transaction failed, or its result is unknown"
                    local.work_key = local.work_key or (uuid.uuid4().hex if local.binding.is_callee else None)
                await self._abort(error)
                raise
            await self._end("committed")

    async def _after_failed_commit(self, error: Exception, sent: float) -> None:
        """Raises unless the error of a COMMIT without an xid stands."""
        link, binding = self.link, current_binding()
        if binding.xid or not (fields := fields_of(error)):
            return
        await link.note_failure(error)
        fields["age_ms"] = (time.monotonic() - sent) * 1000
        try:
            await link.command(f"SELECT treaty_at.after_failed_commit({own_xid_sql(binding)}, {_json_literal(fields)})")
        except Exception as failure:
            await link.note_failure(failure)
            await self._abort(failure)
            if replaces(failure):
                raise

    async def _register_locks(self, binding: Binding, body: str) -> None:
        """A branch that only keeps locks is no work. After the decision, nobody needs them."""
        try:
            await self._post(binding, "branches", body.encode(), uuid.uuid4().hex)
        except Exception as error:
            if sqlstate(error) != "25000":
                raise
            await self.link.command("SELECT treaty_at.drop_kept_locks()")

    async def _abort(self, cause: BaseException) -> None:
        link, is_lost = self.link, self.link.status() is Status.GONE
        try:
            # After an interruption, the driver may not have seen the result of a BEGIN yet.
            if not is_lost and (link.status() is not Status.IDLE or not isinstance(cause, Exception)):
                await link.rollback()
        except BaseException as error:
            link.kill()
            if not isinstance(error, Exception):
                raise
        finally:
            self.savepoints.clear()
            await (self.abandon() if is_lost else self._end("rolled_back"))

    async def settle(self) -> None:
        """Notices that the local transaction has ended. The database has refused a COMMIT that was not sealed."""
        if self._local and (status := self.link.status()) in (Status.IDLE, Status.GONE):
            self.savepoints.clear()
            await (self.abandon() if status is Status.GONE else self._end("rolled_back"))

    async def abandon(self) -> None:
        """The connection is lost or closed."""
        if self._local and self._local.writes:
            self._local.failure = self._local.failure or "a connection was lost or closed before its COMMIT"
        await self._end("rolled_back")

    def fail(self, why: str) -> None:
        """The open local transaction has lost writes, and the application does not know."""
        if self._local:
            self._local.failure = why

    async def _end(self, status: str) -> None:
        local, self._local = self._local, None
        if not local or not local.binding:
            return
        for binding in {local.binding, *local.watchers}:
            if binding.execution and local.failure:
                local.work_key = local.work_key or uuid.uuid4().hex
            elif binding.execution and not (local.is_registered and status == "committed"):
                binding.execution.effects.discard(local)
            if local.failure:
                binding.lose(local.failure)
            elif local.writes and status != "committed" and binding.closing:
                binding.lose("a local transaction that it did not wait for was rolled back")
        local.is_open = False
        if local.work_key:
            await self.link.io.shield(self._report(local.binding, local, "failed" if local.failure else status))

    async def _report(self, binding: Binding, local: _Local, status: str) -> None:
        try:
            await binding.client.request(
                self.link.io,
                f"reporting the end of a local transaction of {local.xid}",
                f"transactions/{_path(local.xid)}/work",
                {"key": local.work_key, "status": status},
                harmless=True,
            )
        except Exception as error:
            if not (isinstance(error, Error) and error.code == "wrong_state"):
                log.warning(
                    "%s; if the coordinator has recorded its start, the global transaction cannot commit", error
                )

    async def _post(self, binding: Binding, verb: str, body: Mapping[str, Any] | bytes, key: str | None = None) -> None:
        """Harmless, because the local transaction does not commit after a failure. Raises the driver's error."""
        xid = binding.xid or ""
        action = f"registering a branch of {xid}" if key else f"announcing a local transaction of {xid}"
        with self._as_driver_error():
            await binding.client.request(
                self.link.io, action, f"transactions/{_path(xid)}/{verb}", body, xid=xid, key=key, harmless=True
            )

    @contextmanager
    def _as_driver_error(self) -> Iterator[None]:
        try:
            yield
        except Error as error:
            state = "40001" if isinstance(error, Conflict) else "25000" if error.status in (404, 409, 410) else "58000"
            raise self.link.error(state, str(error)) from error


def _json_literal(value: object) -> str:
    return literal(json.dumps(value))


def _path(xid: str) -> str:
    return xid.replace("[", "%5B").replace("]", "%5D")


class BlockingSession:
    """A Session for DBAPI code, whose link never suspends."""

    def __init__(self, session: Session) -> None:
        self.core = session

    def detect(self, sql: str) -> bool:
        """As Session.detect(). The end of a transaction must work in any database, so it starts no probe."""
        if self.core.is_direct is None and not ends_transaction(sql):
            run(self.core.detect())
        return bool(self.core.is_direct)

    def execute[T](
        self,
        sql: str,
        send: Callable[[], T],
        repeatable: bool = False,
        cursor: Any = None,
        declares: bool = False,
        query: Query | None = None,
    ) -> T:
        """`cursor` is the driver's, if the application has it. Its methods must not lead back to the hook."""
        return run(
            self.core.execute(
                sql,
                _awaitable(send),
                repeatable,
                declares or is_server_side(cursor),
                None if cursor is None else partial(discard_rows, cursor),
                query=query,
            )
        )

    def end(self, verb: str, send: Callable[[], None]) -> None:
        if not self.core.is_involved:
            return send()
        run((self.core.commit if verb == "commit" else self.core.rollback)(_awaitable(send)))

    def fetch[T](self, send: Callable[[], T], cursor: Any) -> T:
        """A server-side cursor runs its query as it is read. After a COMMIT, it has only stored rows."""
        return send() if self.core.link.status() is Status.IDLE else self.execute("FETCH", send, cursor=cursor)

    def call(
        self, name: str, sql: str, send: "partial[Any]", repeatable: bool, cursor: Any, query: Query | None
    ) -> Any:
        """Runs a cursor's method. psycopg's copy() and stream() send nothing until their result is used."""
        # As a DO, a function's call is code that may write, and capture finds its tables by its name.
        reads_wait = (binding := current_binding()).xid or is_behind_barrier(binding)
        sql = f"{'DO' if reads_wait else 'SELECT'} {sql}()" if name == "callproc" else METHOD_TEXTS.get(name, sql)
        if name == "copy":
            return self._copy(sql, send())
        if name == "stream":
            return self._stream(sql, send(), query)
        if name in ("copy_expert", "copy_to"):
            if (text := classify(sql)).lock or reads_wait and text.scans and run(self.core.probes()):
                return spool_copy(send, partial(self.execute, sql))
        return self.execute(sql, send, repeatable, cursor, query=query)

    @contextmanager
    def _copy(self, sql: str, manager: AbstractContextManager[Any]) -> Iterator[Any]:
        with BlockingContext(self.core.statement(sql)) as stream, manager as copy:
            if not stream.holds_rows:
                yield copy
                return
            replay_copy(copy, list(copy))
        yield copy

    def _stream[T](self, sql: str, rows: Iterator[T], query: Query | None) -> Iterator[T]:
        with BlockingContext(self.core.statement(sql, query)) as stream:
            held = list(rows) if stream.holds_rows else []
            try:
                yield from rows
            except GeneratorExit:
                stream.is_dropped = True
                if self.core.link.status() is not Status.OPEN:  # else it ended before psycopg could cancel it
                    raise
        yield from held


def iterate(cursor: Any) -> Iterator[Any]:
    """A server-side cursor's __iter__(), through its hooked fetchmany()."""
    while rows := cursor.fetchmany(getattr(cursor, "itersize", 100)):
        yield from rows


def gated_by(send: Callable[[str, Any], Any]) -> Gated:
    async def call(text: str, values: Any) -> Any:
        return send(text, values)

    return Gated(call)


def _awaitable[T](function: Callable[[], T]) -> Callable[[], Awaitable[T]]:
    async def call() -> T:
        return function()

    return call
