"""The global transaction of the running thread or task, its unfinished work, and its headers."""

import inspect
import logging
import os
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from copy import deepcopy
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import wraps
from multiprocessing.process import BaseProcess
from typing import Any, cast, overload
from weakref import WeakValueDictionary

from ._coordinator import Coordinator
from ._dependency import in_threaded_dependency, in_threaded_stream, spans_yield
from ._errors import Conflict, Error, InvalidXid, conflict_row, failure_key, is_conflict, is_refusal
from ._generator import is_on_stack, thread_or_task, yielding_frame
from ._hook.threads import uninherited

log = logging.getLogger("treaty")

# libtreaty and Seata use the first. nginx, gunicorn and Django's runserver drop
# headers with an underscore, so every request also carries the second.
HEADERS = ("TX_XID", "TX-XID")
# On an error response, with the xid that met a lock conflict. The caller's retry() then runs its block again.
CONFLICT_HEADER = "TX-Conflict"
ROW_HEADER = "TX-Conflict-Row"  # beside it, with the row for which that retry() can queue
QUEUE_HEADER = "TX-Queue"  # on a request, with the xid of a binding that queues
WRITE = "a write"  # the subject of Binding.in_flight() for one statement
MISSING = "this route runs only in a global transaction, but the header TX-XID is missing"

# No quote, backslash or placeholder, because an xid is written into SQL.
_XID = re.compile(r"[A-Za-z0-9._:\[\]-]{1,108}:[1-9][0-9]{0,18}")
_NEEDS_AIO = "decorate an `async def` function with treaty.aio.transaction()"
_NEEDS_ASYNC_BLOCK = "an `async def` callback needs an open `async with` block"
_NEEDS_MIDDLEWARE = (
    "a block that spans the yield of a FastAPI dependency or stream needs"
    " treaty.asgi.Middleware; add that to the application"
)
_CALLEE_CONFLICT = "a called service met a lock conflict; run the transaction again"
_SWALLOWED = "a statement met a lock conflict, and was not repeated; run the transaction again"
_DROPPED = "a statement met a lock conflict, a refusal or a failed registration, and was not repeated"
_NO_STATEMENT = sentinel("_NO_STATEMENT")


def _new_failure_key(error: BaseException) -> object:
    key = vars(error)["treaty_failure"] = object()
    return key


def _copy_of(statement: object) -> object:
    """The application may fill the same list of values anew. None if they cannot be copied, as a generator."""
    try:
        return deepcopy(statement)
    except Exception:
        return None


class Outcome:
    """The result of a block, and the callbacks that wait for it."""

    def __init__(self, xid: str, is_async: bool) -> None:
        self._xid, self.is_async = xid, is_async
        self.committed: bool | None = None
        self._callbacks: list[tuple[bool, Callable[[], object]]] = []

    def add(self, committed: bool, callback: Callable[[], object]) -> None:
        if not callable(callback):
            raise TypeError("a callback must be callable")
        if inspect.iscoroutinefunction(callback) and not (self.is_async and self.committed is None):
            raise TypeError(_NEEDS_ASYNC_BLOCK)
        if self.committed is None:
            self._callbacks.append((committed, callback))
        elif self.committed == committed:
            with outside():
                callback()

    async def decide(self, committed: bool) -> None:
        self.committed = committed
        callbacks, self._callbacks = self._callbacks, []
        for callback in (callback for when, callback in callbacks if when == committed):
            try:
                with use(Binding(None)):
                    if inspect.iscoroutine(result := callback()):
                        if not self.is_async:  # a lambda hid the function from add()
                            result.close()
                            raise TypeError(_NEEDS_ASYNC_BLOCK)
                        await result
            except Exception:  # the caller would take it for the transaction's failure
                log.exception("a callback after the %s of %s failed", "commit" if committed else "rollback", self._xid)


@dataclass(eq=False)
class Execution:
    """One run of a handler whose caller has asked for a receipt. _calls/execution.py has its protocol."""

    token: str
    key: str
    resource: str  # the service and the route
    caller_has_xid: bool = False
    is_read_only: bool = False  # the call comes from a participant
    may_still_join: bool = False  # so a read is only noted, as `has_read`
    has_read: bool = False
    is_open: bool = False  # the coordinator has the key
    is_streaming: bool = False  # the receipt has left before the handler's end
    has_attempted: bool = False  # a write, a branch or a message
    has_escaped: bool = False  # it has attempted work without joining
    has_thrown: bool = False  # a response without a receipt then has TX-Thrown
    refusal: str | None = None  # why a 500 with TX-Refused replaces the handler's response
    is_withheld: bool = False  # it gives no receipt
    has_ended: bool = False
    effects: set[object] = field(default_factory=set)  # the work that may have left something in the transaction
    unreturned: set[object] = field(default_factory=set)  # the layers that have not seen the handler return

    def withhold(self) -> None:
        self.is_withheld = True


@dataclass(eq=False)
class BarrierWork:
    """The work behind a barrier. A hook recognizes the barrier's connection by the statements before its start."""

    gid: str
    has_started: bool = False
    conflict: BaseException | None = None  # of a statement; the call must be repeated, whoever has caught that
    connections: set[object] = field(default_factory=set)  # one for each hook on that connection


class ScopeKind(Enum):
    """The origin of a Binding."""

    EXPLICIT = auto()  # bind(), outside() or the environment
    UNBOUND = auto()  # the code has lost its context, or never had one
    REQUEST = auto()  # a middleware
    BLOCK = auto()  # it began the transaction


@dataclass(eq=False)
class Binding:
    """The part of one block or request in a global transaction, or in none.

    1. It starts. A block sets `outcome` and `pid`. A middleware sets `execution` if the
       caller asks for a receipt.
    2. Its code runs. Work registers in `calls`, `streams` or watch(), and receipts fill `keys`.
       Each of these then prevents a success:
       - `failed`: a nested block or a try has rolled the transaction back.
       - lose(): work has failed without the application's knowledge.
       - `decline`: a callee has thrown. An execution's response still passes, with TX-Thrown.
       - `callee_conflicted`, for good.
       - `conflicts`, and a request's `dropped`, until the same statement succeeds.
       - An execution's `refusal`, which replaces an error response too.
       - An execution's `has_escaped` and `is_withheld`, which cost only the receipt.
    3. Its code returns. A block or an RPC sets `closing`, and waits for `calls`.
    4. `ended` refuses further work. unfinished() decides between success and failure,
       and lacks_result() whether a success has a receipt.
    5. After a rollback, `hung` and `undone` tell retry() whether it may start again.

    Threads share it without a lock: work registers before it reads `ended`, and a
    block sets `ended` before it looks at the work.
    """

    xid: str | None
    kind: ScopeKind = ScopeKind.EXPLICIT
    outcome: Outcome | None = None
    pid: int | None = None  # of the process whose block began the transaction
    coordinator: Coordinator | None = None  # of the enclosing block's client
    joined_block: Outcome | None = None  # the end of the outermost block that only joined
    failed: bool = False  # a part of the transaction failed, so the block must not commit
    hung: bool = False
    undone: bool = False  # the rollback is known to be complete
    conflicted: bool = False  # the request or a callee has met a lock conflict
    was_busy: bool = False  # a statement with NOWAIT has met one, which counts only if the request fails
    callee_conflicted: bool = False  # no later write overcomes that
    conflict_row: str | None = None  # of the last conflict that named one
    conflicts: dict[object, object] = field(default_factory=dict)  # each one's statement, if that is comparable
    decline: str | None = None  # names the first call whose thrown decline the code has received
    dropped: dict[object, object] = field(default_factory=dict)  # as `conflicts`, for other failures that Treaty caused
    has_dropped_conflict: bool = False  # of no statement, so nothing overcomes it
    queues: bool = False  # retry() will queue for a held row, so a statement waits only briefly
    closing: bool = False  # the block's body has returned, and cannot see further errors
    ended: bool = False
    inner: "Binding | None" = None  # replaces this one while a worker thread's block is open
    resolve: "Callable[[], Binding] | None" = None  # picks a generator's binding or its consumer's
    execution: Execution | None = None
    barrier: BarrierWork | None = None
    enclosing: "Binding | None" = None  # of outside(): the innermost binding around it that has an xid
    keys: list[str] = field(default_factory=list)  # from the receipts of its callees
    calls: dict[object, str] = field(default_factory=dict)
    streams: set[object] = field(default_factory=set)  # callees' responses that have not ended
    _work: dict[object, tuple[Callable[[], bool], str]] = field(default_factory=dict)

    @property
    def client(self) -> Coordinator:
        """That of the block, or in a callee the default one."""
        return self.coordinator or Coordinator.default

    @property
    def unbound(self) -> bool:
        return self.kind is ScopeKind.UNBOUND

    @property
    def is_callee(self) -> bool:
        """True unless a block of this process decides the transaction."""
        return self.pid != os.getpid()

    @property
    def is_read_only(self) -> bool:
        return bool(self.execution and self.execution.is_read_only)

    @property
    def refusal(self) -> str | None:
        return self.execution.refusal if self.execution else None

    @property
    def must_not_write(self) -> bool:
        """True if a strict role or proxy should refuse its writes, including those inside a function."""
        return self.unbound or bool(self.execution and not self.xid)

    @property
    def outside_of(self) -> str | None:
        """The transaction that waits for this outside code, which therefore must not wait for its rows."""
        outer = self.enclosing
        return outer.xid if outer and not outer.ended else None

    @property
    def has_open_conflict(self) -> bool:
        return self.callee_conflicted or self.has_dropped_conflict or bool(self.conflicts)

    def check_conflicts(self) -> None:
        if self.conflicts:
            raise Conflict(f"{self.xid} cannot commit, because {_SWALLOWED}", xid=self.xid, code="lock_conflict")
        if self.callee_conflicted:
            raise Conflict(f"{self.xid} cannot commit, because {_CALLEE_CONFLICT}", xid=self.xid, code="lock_conflict")

    def lacks_result(self) -> str | None:
        """The reason, apart from unfinished work, why an execution must have no receipt."""
        if why := self.refusal or self.decline:
            return why
        if self.execution and self.execution.has_escaped:
            return "it has attempted a write on a route that does not join"
        return _CALLEE_CONFLICT if self.callee_conflicted else _DROPPED if self.dropped or self.conflicts else None

    def check_open(self, subject: str) -> None:
        if self.ended:
            raise Error(
                f"{subject} is refused, because the block of {self.xid} has ended; finish"
                " the work inside the block, or run it in treaty.outside()",
                xid=self.xid,
            )

    def note_error(self, error: BaseException) -> None:
        """Notes a request's conflict, which its framework may turn into a response unseen.

        A block notes only the row, because retry() sees its error.
        """
        if self.xid:
            self.conflict_row = conflict_row(error) or self.conflict_row
        if self.xid and self.kind is not ScopeKind.BLOCK and is_conflict(error):
            self.conflicted = True
        if self.execution and not self.xid and not self.refusal and is_refusal(error):  # a write inside a function
            self.execution.refusal = "the database has refused a write " + (
                "for a participant's call"
                if self.is_read_only
                else "on a route that does not join; let that route join, or use treaty.outside()"
            )
        if failure_key(error) in self.conflicts:
            return
        if self.xid and self.kind is ScopeKind.REQUEST and (is_conflict(error) or is_refusal(error)):
            self.has_dropped_conflict |= is_conflict(error)
            self.drop_work(error)

    def drop_work(self, error: BaseException) -> None:
        """Nothing overcomes the failure, unless note_statement_error() then names its statement."""
        if failure_key(error) not in self.dropped:
            self.dropped[_new_failure_key(error)] = _NO_STATEMENT

    def note_statement_error(self, error: BaseException, statement: object = None) -> None:
        """As note_error(), for a hook. If several layers see one failure, the innermost names its statement."""
        if (
            self.xid
            and self.kind in (ScopeKind.BLOCK, ScopeKind.REQUEST)
            and is_conflict(error)
            and failure_key(error) not in self.conflicts
        ):
            self.conflicts[_new_failure_key(error)] = _copy_of(statement)
        self.note_error(error)
        if self.dropped.get(key := failure_key(error)) is _NO_STATEMENT:
            self.dropped[key] = _copy_of(statement)

    def lose(self, why: str) -> None:
        self.watch(why, lambda: True, why)

    def watch(self, key: object, is_unfinished: Callable[[], bool], why: str) -> None:
        self._work[key] = is_unfinished, why

    @contextmanager
    def in_flight(self, subject: str) -> Iterator[None]:
        """Marks a call for which the end of the block waits."""
        key = object()
        self.calls[key] = subject
        try:
            self.check_open(subject)
            yield
        except BaseException as error:
            if self.closing:
                self.lose(f"{subject} that the block did not wait for failed with {type(error).__name__}")
            raise
        finally:
            del self.calls[key]

    def unfinished(self, final: bool = True, reports_success: bool = True) -> str | None:
        """The reason why the work is not complete, or None.

        The check at the start of a stream is not final: that stream may relay a callee's.
        """
        if self.refusal:
            return self.refusal
        if final and self.streams:
            return "the response of a call to a service was cut or has not ended; read it to its end"
        for subject in self.calls.copy().values():
            return f"{subject} is still in flight; wait for it"
        if self.execution and self.execution.is_streaming and (why := self.lacks_result()):
            return why
        if self.callee_conflicted and reports_success:
            return _CALLEE_CONFLICT
        if self.conflicts and reports_success:
            return _SWALLOWED
        if self.decline and not self.execution:
            return self.decline
        if self.dropped and reports_success:
            return _DROPPED
        return next((why for is_unfinished, why in self._work.copy().values() if is_unfinished()), None)

    def after(self, committed: bool, callback: Callable[[], object]) -> None:
        if not self.outcome:
            raise Error(
                f"{self.xid} is decided by the program that began it, so no callback can"
                " follow its outcome here; use treaty.send()"
                if self.xid
                else "a callback needs a transaction block",
                xid=self.xid,
            )
        self.outcome.add(committed, callback)


_binding: ContextVar[Binding | None] = uninherited("treaty_binding")
# The blocks of this process, so that work under bind(xid) counts as theirs.
blocks: WeakValueDictionary[str, Binding] = WeakValueDictionary()


def checked(xid: str) -> str:
    if not _XID.fullmatch(xid):
        raise InvalidXid(
            f"{xid[:140]!a} is not an xid: expected host:port:number, made of letters, digits and . _ - : [ ]"
        )
    return xid


def inherited_xid() -> str | None:
    """The transaction of `treaty run`, if that started this process."""
    xid = os.environ.get("TREATY_XID")
    return checked(xid) if xid else None


def current_binding() -> Binding:
    binding = _binding.get()
    if not binding:
        xid = inherited_xid()
        is_explicit = xid or os.environ.get("TREATY_OUTSIDE") == "yes"
        return Binding(xid, ScopeKind.EXPLICIT if is_explicit else ScopeKind.UNBOUND)
    return _innermost(binding)


def _innermost(binding: Binding) -> Binding:
    while inner := binding.inner:
        binding = inner
    return binding.resolve() if binding.resolve else binding


@contextmanager
def noting_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        current_binding().note_error(error)
        raise


def _is_in_transaction() -> bool:
    binding = _binding.get()
    return bool(binding and _innermost(binding).xid)


def _unbind_child(started_in_transaction: bool) -> None:
    """A pool's worker runs the tasks of any block, so it must not keep the context of the code that started it."""
    # Under TREATY_OUTSIDE=yes, the default would let a block's own worker escape.
    _binding.set(Binding(None, ScopeKind.UNBOUND) if started_in_transaction else None)


class _UnbindsChild:
    """The start methods forkserver and spawn unpickle the process object in the child, before its code runs."""

    def __reduce__(self) -> tuple[Callable[[bool], None], tuple[bool]]:
        return _unbind_child, (True,)


def _hook_processes() -> None:
    inner = BaseProcess.start

    @wraps(inner)
    def start(process: BaseProcess) -> None:
        if _is_in_transaction():
            vars(process)["treaty_unbinds"] = _UnbindsChild()
        inner(process)

    BaseProcess.start = start  # type: ignore[method-assign,assignment]
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=lambda: _unbind_child(_is_in_transaction()))


_hook_processes()


def current_xid() -> str | None:
    """The global transaction that the caller runs in, or None."""
    return current_binding().xid


@contextmanager
def use(binding: Binding) -> Iterator[None]:
    token = _binding.set(binding)
    try:
        yield
    finally:
        # A generator may end after its consumer has entered or left a block.
        if not binding.resolve or _binding.get() is binding:
            _binding.reset(token)


@contextmanager
def enter(binding: Binding) -> Iterator[None]:
    """As use(), for the application's blocks, which may span a yield in a worker thread."""
    outer = current_binding()
    if binding is outer:
        yield
        return
    if in_threaded_dependency() or in_threaded_stream():
        if _binding.get() and not binding.inner:
            outer.inner = binding
            try:
                yield
            finally:
                outer.inner = None
            return
        if spans_yield():
            raise Error(_NEEDS_MIDDLEWARE, xid=binding.xid)
    with use(binding):
        yield


class Block[T]:
    """A context manager that also decorates a function, with a new block for each call."""

    def __init__(self, new: Callable[[], AbstractContextManager[T]], does_io: bool = False) -> None:
        self._new, self._does_io = new, does_io
        self._manager = new()

    def __enter__(self) -> T:
        return self._manager.__enter__()

    def __exit__(self, *error: Any) -> None:
        self._manager.__exit__(*error)

    def __call__[Function: Callable[..., Any]](self, function: Function) -> Function:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a generator runs after its call has returned: use `with` inside it, between its yields")
        is_async = inspect.iscoroutinefunction(function)
        if is_async and self._does_io:
            raise TypeError(_NEEDS_AIO)

        async def resume(coroutine: Awaitable[Any]) -> Any:
            with self._new():
                return await coroutine

        def call(*args: Any, **kwargs: Any) -> Any:
            with self._new():
                # A lambda or a plain decorator can hide an `async def` function.
                if not inspect.iscoroutine(result := function(*args, **kwargs)):
                    return result
                if self._does_io:
                    result.close()
                    raise TypeError(_NEEDS_AIO)
            return resume(result)

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            with self._new():
                return await function(*args, **kwargs)

        return cast(Function, wraps(function)(call_async if is_async else call))


@contextmanager
def _outside() -> Iterator[None]:
    outer = current_binding()
    own, generator = Binding(None, enclosing=outer if outer.xid else outer.enclosing), yielding_frame()
    if not generator:
        with enter(own):
            yield
        return
    previous, consumer = _binding.get(), thread_or_task()

    def resolve() -> Binding:
        is_consumer = thread_or_task() is consumer
        # A running generator has a caller. SQLAlchemy's greenlets hide it from the stack.
        if not outer.xid or generator and (generator.f_back if is_consumer else is_on_stack(generator)):
            return _innermost(own)
        if is_consumer:
            return previous.resolve() if previous and previous.resolve else outer
        return Binding(None, ScopeKind.UNBOUND)  # either of the two may have started this task

    try:
        with enter(Binding(None, resolve=resolve)):
            yield
    finally:
        generator = None


def outside() -> Block[None]:
    """Runs a block or a function deliberately outside any global transaction."""
    return Block(_outside)


@contextmanager
def _bind_xid(xid: str) -> Iterator[None]:
    outer = _innermost(found) if (found := _binding.get()) else Binding(None)
    if outer.execution and not outer.xid:  # its writes would have no key
        outer.execution.has_escaped = True
    owner = outer if outer.execution and outer.xid == xid else blocks.get(xid)
    with enter(binding := owner or Binding(xid)):
        yield
    if not owner:
        binding.check_conflicts()


@overload
def bind(xid: str | None) -> Block[None]: ...
@overload
def bind[Function: Callable[..., Any]](xid: Function) -> Function: ...
def bind(xid: str | Callable[..., Any] | None) -> Any:
    """Given a function, returns one that runs in the caller's transaction from any thread.

    Given an xid, runs a block in that global transaction, and decides nothing. None raises InvalidXid.
    """
    if xid is None:
        raise InvalidXid(
            "bind() got no xid, so the work would escape its caller's rollback; pass"
            " the xid on, or use treaty.outside() for work in no global transaction"
        )
    if isinstance(xid, str):
        known = checked(xid)
        return Block(lambda: _bind_xid(known))
    binding = current_binding()

    @contextmanager
    def bound() -> Iterator[None]:
        with (
            use(binding),
            binding.in_flight("a bound function") if binding.xid and not binding.ended else nullcontext(),
        ):
            yield

    return Block(bound)(xid)


def after_commit(callback: Callable[[], object]) -> None:
    """Runs the callback, outside any transaction, once the current block has committed."""
    current_binding().after(True, callback)


def after_rollback(callback: Callable[[], object]) -> None:
    """Runs the callback, outside any transaction, once the current block has rolled back."""
    current_binding().after(False, callback)


def incoming_xid(header_values: Iterable[str]) -> str | None:
    """The xid of a request. Servers join repeated headers with commas."""
    xids = {checked(part.strip(" \t")) for value in header_values for part in value.split(",")}
    if len(xids) > 1:
        raise InvalidXid("the headers TX_XID and TX-XID name different transactions")
    return xids.pop() if xids else inherited_xid()


def request_binding(xid: str | None, queue_header: str | None) -> Binding:
    return Binding(xid, ScopeKind.REQUEST, queues=bool(xid) and queue_header == xid)


def xid_headers() -> dict[str, str]:
    """The headers that pass the current xid on, for any HTTP client."""
    binding = current_binding()
    if binding.execution and binding.xid:  # the call may write, and asks for no receipt
        binding.execution.has_attempted = True
        binding.execution.effects.add(xid_headers)
    return dict.fromkeys(HEADERS, binding.xid) if binding.xid else {}
