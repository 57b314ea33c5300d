"""Makes the SQLAlchemy sessions that outlive a block, such as a request's, safe to use in it.

Such a session brings an open local transaction, and objects whose values were read without waiting for undecided rows.
The listeners that install() adds follow every session, and each attempt of an outermost block does three things:

- At its start, it ends the local transactions of its caller's sessions that have only read.
- While it runs, a query or get() reloads the objects from before it. stale.py checks the others before a flush.
- After a failure, it rolls back the local transactions that began in it.
"""

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache, partial
from types import FrameType
from typing import Any
from weakref import WeakKeyDictionary, ref

from sqlalchemy import Connection, Transaction, event, inspect
from sqlalchemy.orm import (
    Mapper,
    QueryableAttribute,
    QueryContext,
    Session,
    SessionTransaction,
    SessionTransactionOrigin,
)
from sqlalchemy.util.concurrency import in_greenlet

from .. import _raw, _session
from .._context import Binding, current_binding, log
from .._coordinator import in_test_mode
from .._errors import Conflict, is_refusal
from .._hook import attempts
from . import calls, filters
from .objects import EarlierObjects, State
from .owner import Owner, watch_requests
from .stale import StaleCheck

_KEY = "_treaty_transaction"  # an attribute of a session, whose `info` belongs to the application
_BOUND = "is bound to a connection"
_FOREIGN = "belongs to another task or thread"
_LOST_CHANGE = (
    "treaty.retry() did not run this function again: its session had unflushed changes from before the block, which"
    " the next attempt would lack. Commit them before the block, or make them inside it"
)
_STALE_MERGE = (
    "treaty.retry() did not run this function again: it cannot refresh the object that merge() was given. Get the"
    " object in the block instead"
)


@dataclass(eq=False)
class _Local:
    """The open transaction of a session."""

    owner: Owner  # its latest user
    attempt: "_Attempt | None"  # in which it began
    began_at: int
    connections: list[Connection] = field(default_factory=list)
    is_flushing: bool = False
    outer_begin: SessionTransaction | None = None  # in the test mode: a fixture's
    savepoints: dict[Connection, Transaction] = field(default_factory=dict)  # in the test mode: its own, in a fixture


@dataclass(eq=False)
class _Use:
    """A session that a block has used."""

    objects: EarlierObjects
    has_earlier_change: bool  # unflushed at the block's start
    why_kept: str | None = None  # of a transaction from before the block
    has_lost_change: bool = False  # the earlier change was flushed in the block, or discarded
    has_connected: bool = False  # to a hooked engine
    is_rolled_back: bool = False


_open: dict[int, ref[Session]] = {}  # the sessions whose transaction has a hooked connection
_users: WeakKeyDictionary[Connection, ref[Session]] = WeakKeyDictionary()  # of those connections
_running: dict[Binding, "_Attempt"] = {}


def _local(session: Session) -> _Local | None:
    return vars(session).get(_KEY)


def _session_of(connection: Connection) -> Session | None:
    return reference() if (reference := _users.get(connection)) else None


def _has_changes(session: Session) -> bool:
    return bool(session.new or session.deleted or any(map(session.is_modified, session.dirty)))


def _is_bound(session: Session, local: _Local) -> bool:
    """True if the session works on a connection that the application manages, whose transaction is not ours to end.

    That is a connection given as `bind`, or one that was checked out before the session's transaction began.
    """
    return isinstance(session.bind, Connection) or any(
        _raw.lock_of(each.dialect, each.connection).checked_out_at < local.began_at
        for each in local.connections
        if each.dialect in _session.hooked and not each.invalidated and not each.closed
    )


def _held_by(connection: Connection) -> str | None:
    """Why this connection's transaction must not be ended, as a sentence's predicate; None if it has only read."""
    if connection.dialect not in _session.hooked:
        return "also uses an engine without Treaty's hook"
    if connection.invalidated or connection.closed:
        return "has lost its connection"
    if connection.get_execution_options() != connection.engine.get_execution_options():
        return "has set options of its connection"
    return _raw.lock_of(connection.dialect, connection.connection).holds


def _why_kept(session: Session, local: _Local) -> str | None:
    """Why a block must not end the session's transaction, as a predicate for an error's text.

    None if the session has only read, so that ending its transaction stores and drops nothing.
    """
    transaction = session.get_transaction()
    if _is_bound(session, local):
        return _BOUND
    if session.in_nested_transaction() or transaction and transaction.origin is not SessionTransactionOrigin.AUTOBEGIN:
        return "is inside begin()"
    if _has_changes(session):
        return "has unflushed changes"
    if not session.is_active:
        return "has a failed flush"
    return next(filter(None, map(_held_by, local.connections)), None)


def _end_reading(session: Session) -> None:
    """Ends a transaction that has only read. It commits, because a rollback would expire the session's objects."""
    expires, session.expire_on_commit = session.expire_on_commit, False
    try:
        session.commit()
    finally:
        session.expire_on_commit = expires


def _is_async(session: Session) -> bool:
    extension = sys.modules.get("sqlalchemy.ext.asyncio")
    return bool(extension and extension.async_session(session))


def _can_block(session: Session) -> bool:
    """True if the session can run SQL from here; an asynchronous one can only inside SQLAlchemy's greenlet.

    The order of the tests matters: in_greenlet() raises without greenlet, which only such a session is sure to
    have.
    """
    return not _is_async(session) or in_greenlet()


async def _drive(session: Session, function: Callable[[], object]) -> None:
    """Calls a function that uses the session, inside SQLAlchemy's greenlet if the session needs that."""
    if _can_block(session):
        function()
    else:
        await sys.modules["sqlalchemy.ext.asyncio"].async_session(session).run_sync(lambda _: function())


def _roll_back(session: Session, use: _Use) -> None:
    session.rollback()
    session.expire_all()  # the global rollback also undoes what the session has committed
    use.objects.restore(can_load_lazily=not _is_async(session))
    use.is_rolled_back = True


class _Attempt(attempts.Attempt):
    """One run of an outermost block, with the sessions that it has used."""

    def __init__(self, is_async: bool) -> None:
        self._is_async = is_async
        self._xid = ""
        self._uses: dict[Session, _Use] = {}
        self.stale = StaleCheck()

    def use(self, session: Session) -> _Use:
        """Returns the attempt's record of a session, which its first call makes.

        That call notes the session's objects and whether it has unflushed changes, so it must precede the block's
        first change of the session. The attempt takes over an open transaction that is still empty.
        """
        if use := self._uses.get(session):
            return use
        use = self._uses[session] = _Use(EarlierObjects(session), _has_changes(session))
        if (local := _local(session)) and local.attempt is not self:
            use.why_kept = _why_kept(session, local) or (_FOREIGN if local.connections else None)
            if not use.why_kept:  # it has neither a statement nor a change
                local.attempt = self
        return use

    def _can_drive(self, session: Session) -> bool:
        return self._is_async or _can_block(session)

    async def prepare(self) -> None:
        """Ends the caller's local transactions that have only read, so that the block's statements begin new ones.

        A local transaction must join before its first statement, so one that has already read cannot serve the
        block. Only the sessions of the calling code are touched; see owner.py. Any other open transaction stays,
        and explain() names the reason if the block then fails on it.
        """
        caller = Owner.current()
        for reference in _open.copy().values():
            session = reference()
            if not session or not (local := _local(session)) or not local.owner.precedes(caller):
                continue
            self.stale.copy_mutable_values(session)
            if self._can_drive(session) and not _why_kept(session, local):
                await _drive(session, partial(_end_reading, session))

    @contextmanager
    def running(self, block: Binding) -> Iterator[None]:
        self._xid, _running[block] = block.xid or "", self
        try:
            yield
        finally:
            del _running[block]
            for use in self._uses.copy().values():
                use.objects.end()

    async def follow(self, failed: attempts.Attempt) -> None:
        """Before a repeat, discards the values that the failed attempt's rollback has given back to the objects.

        A rival has changed rows meanwhile, so a repeated `user.balance -= 5` must not start from the old value. A
        synchronous session expires all objects, which then load at their next use. An asynchronous session cannot
        load lazily, so the objects that the failed attempt has changed are loaded here.
        """
        for session, earlier in failed._uses.items() if isinstance(failed, _Attempt) else ():
            if not earlier.is_rolled_back:
                continue
            use = self.use(session)
            use.has_connected = True  # so another failure restores the objects
            use.objects.forget_filters()  # the loads below are not the application's
            if not _is_async(session):
                session.expire_all()
            for state in earlier.objects.changed() if _is_async(session) else ():
                await _drive(session, partial(session.get, state.mapper, state.identity))
                use.objects.add_stale(state)  # a locking read must still refresh it
            use.objects.take_filters(earlier.objects)

    async def roll_back(self) -> None:
        """Rolls back each session that the failed attempt has used, and restores its objects from before the block.

        A session stays as it is if its transaction is not this attempt's own to end; `kept_session` then explains a
        later error. If the rollback loses a change that was made before the block, no repeat could make it again,
        so `lost_change` forbids one.
        """
        caller = Owner.current()
        for session, use in self._uses.copy().items():
            if not (use.has_connected or use.objects.changed() or _session.has_unflushed(session, self._xid)):
                continue
            if use.has_lost_change:
                self.lost_change = _LOST_CHANGE
            if why := self._why_not_rolled_back(session, use, caller):
                self.kept_session = (
                    "treaty.retry() ran this function again after a lock conflict, but could not roll back its"
                    f" session, which {why}. End that session's transaction before the block, or give the block a"
                    " session of its own"
                )
                continue
            try:
                await _drive(session, partial(_roll_back, session, use))
            except Exception as error:  # the block's own error matters more
                log.warning("the rollback of a session in %s failed: %s", self._xid, error)

    def explain(self, error: Exception) -> str | None:
        if is_refusal(error) and "open local transaction" in str(error):
            for use in self._uses.copy().values():
                if use.why_kept and use.has_connected:
                    return (
                        f"The block could not end the earlier transaction of its session, which {use.why_kept}."
                        " Commit that session before the block"
                    )
        return None

    def _why_not_rolled_back(self, session: Session, use: _Use, caller: Owner) -> str | None:
        if local := _local(session):
            if _is_bound(session, local):
                return _BOUND
            if local.attempt is not self:
                return use.why_kept or "began its transaction outside the block"
            if not (local.owner.precedes(caller) or local.owner.has_ended()):
                return _FOREIGN
        return None if self._can_drive(session) else "is asynchronous, although the block is not"


def _current_attempt() -> _Attempt | None:
    return _running.get(current_binding()) if _running else None


def _current_use(session: Session) -> _Use | None:
    attempt = _current_attempt()
    return attempt.use(session) if attempt else None


def _on_lookup(instance: object, caller: FrameType) -> None:
    """Expires an object from before the block, just as SQLAlchemy finds it in the identity map.

    The query or get() that has looked it up then fills it from a row that was read inside the block.
    """
    state: State = inspect(instance, raiseerr=True)
    session = state.session
    if not session or not (use := _current_use(session)) or not use.objects.is_stale(state):
        return
    local = _local(session)
    # A flush loads nothing, and neither can an attribute's lazy load under asyncio.
    can_load = not (local and local.is_flushing) and _can_block(session)
    if can_load and _session.is_hooked(session, state):
        use.objects.expire(state)
        if caller.f_globals.get("__name__") == Session.__module__:  # merge() does not load what it finds
            use.objects.complete(state)


@cache
def _watching_map(base: Any) -> type:
    """A subclass of the identity map's class that reports each hit to _on_lookup().

    SQLAlchemy calls IdentityMap.get() before it returns an object from a query, get() or a many-to-one, and has no
    event for that moment.
    """

    def get(identity_map: object, *args: Any, **kwargs: Any) -> object:
        instance = base.get(identity_map, *args, **kwargs)
        if _running and instance is not None:
            _on_lookup(instance, sys._getframe(1))
        return instance

    return type(base.__name__, (base,), {"get": get, "is_watched": True})


def _watch_lookups(session: Session) -> None:
    """Makes the session's identity map report its hits. close() makes a new map, so each transaction calls this."""
    if not hasattr(session.identity_map, "is_watched"):
        base: Any = type(session.identity_map)
        session.identity_map.__class__ = _watching_map(base)


def _on_transaction_create(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        _watch_lookups(session)
        vars(session)[_KEY] = _Local(Owner.current(), _current_attempt(), next(_raw.clock))
        _current_use(session)
    elif transaction.origin is SessionTransactionOrigin.SUBTRANSACTION and (local := _local(session)):
        local.is_flushing = True
    is_explicit = transaction.origin in (SessionTransactionOrigin.BEGIN, SessionTransactionOrigin.BEGIN_NESTED)
    if is_explicit and in_test_mode() and not current_binding().xid and (local := _local(session)):
        local.outer_begin = local.outer_begin if local.outer_begin and local.outer_begin.is_active else transaction


def _on_transaction_end(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        _may_lose_change(session)
        vars(session).pop(_KEY, None)
        _open.pop(id(session), None)
    elif local := _local(session):
        local.is_flushing = False


def _on_begin(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    if not (local := _local(session)):  # it began before install()
        return
    use, key = _current_use(session), id(session)
    if connection not in local.connections:
        local.connections.append(connection)
        if in_test_mode() and session.join_transaction_mode in ("create_savepoint", "conditional_savepoint"):
            if savepoint := connection.get_nested_transaction():
                local.savepoints[connection] = savepoint
    if connection.dialect in _session.hooked:
        _open[key] = _users[connection] = ref(session, lambda _: _open.pop(key, None))
        if use:
            use.has_connected = True


def _on_use(session: Session) -> _Use | None:
    use = _current_use(session)
    if local := _local(session):
        local.owner = Owner.current()
        if use and id(session) in _open:
            use.has_connected = True
    return use


def note_statement(connection: Connection) -> None:
    """The engine's hook calls it. A listener for do_orm_execute would change how SQLAlchemy passes options on."""
    if session := _session_of(connection):
        _on_use(session)


def is_in_outer_begin(connection: Connection) -> bool:
    """True if its session is in a begin() from outside any block, which may have connected only inside one."""
    session = _session_of(connection)
    return bool(session and (local := _local(session)) and local.outer_begin and local.outer_begin.is_active)


def implicit_transaction(connection: Connection) -> Transaction | None:
    """The transaction or savepoint that a session has begun by itself, so that its commit() ends it."""
    session = _session_of(connection)
    if not session or not (local := _local(session)) or not (transaction := session.get_transaction()):
        return None
    if transaction.origin is not SessionTransactionOrigin.AUTOBEGIN:
        return None
    return local.savepoints.get(connection) if _is_bound(session, local) else connection.get_transaction()


def _may_lose_change(session: Session, *flush: object) -> None:
    """Runs at a flush and at a transaction's end. Either uses up a change from before the block, if there is one."""
    if use := _on_use(session):
        use.has_lost_change = use.has_earlier_change


def _before_change(session: Session | None, state: State) -> None:
    if attempt := _current_attempt():
        attempt.stale.note_change(state)
        if session is not None and (use := attempt.use(session)) and _session.is_hooked(session, state):
            use.objects.note_change(state)


def _on_attribute_change(state: State, *details: object) -> None:
    if _running and (state.session_id or state.key):
        _before_change(state.session, state)


def _before_attach(session: Session, state: State) -> None:
    if not (attempt := _current_attempt()):
        return
    use = attempt.use(session)
    if not state.key:
        attempt.stale.note_read(state)  # it is new
        return
    use.objects.add_stale(state)  # another session has loaded it
    use.has_earlier_change |= attempt.stale.has_earlier_change(state)
    if state.modified:
        use.objects.note_change(state)


def _before_write(mapper: object, connection: Connection, state: State, *, deletes: bool) -> None:
    if (attempt := _current_attempt()) and connection.dialect in _session.hooked:
        if deletes and state.session:  # it may be an orphan, or a cascade's
            attempt.use(state.session).objects.note_change(state)
        attempt.stale.before_write(connection, state, deletes)


@contextmanager
def _merging(session: Session, sources: list[State], load: bool) -> Iterator[None]:
    """Surrounds a merge() in a block, which copies values from objects that may have been read before it.

    With `load`, those values become changes, so they are compared with the rows first. A repeat cannot refresh such
    a source, so a difference forbids one. Without `load`, they become the target's loaded values, which then count
    as not read in this attempt.
    """
    attempt = _current_attempt()
    assert attempt
    sources = [source for source in sources if _session.is_hooked(session, source)]
    try:
        for source in sources if load else ():
            attempt.stale.before_merge(session.connection({"mapper": source.mapper, "instance": source.obj()}), source)
    except Conflict:
        attempt.lost_change = _STALE_MERGE
        raise
    yield
    for source in () if load else sources:  # the copied values count as loaded
        if source.key and source.key in session.identity_map:
            attempt.stale.forget(inspect(session.identity_map[source.key]))


def _on_load(state: State, context: QueryContext | None, keys: Iterable[str] | None = None) -> None:
    if not isinstance(context, QueryContext):
        return
    filters.note_load(state, context, keys)
    if attempt := _current_attempt():
        attempt.stale.note_read(state, keys)


def _on_refresh(state: State, context: QueryContext | None, keys: Iterable[str] | None) -> None:
    _on_load(state, context, keys)
    if _running and isinstance(context, QueryContext) and (use := _current_use(context.session)):
        use.objects.complete(state, context)


@cache
def install() -> None:
    watch_requests()
    event.listen(Session, "after_transaction_create", _on_transaction_create)
    event.listen(Session, "after_transaction_end", _on_transaction_end)
    event.listen(Session, "after_begin", _on_begin)
    event.listen(Session, "before_flush", _may_lose_change)
    event.listen(Session, "before_attach", _before_attach, raw=True)
    event.listen(Mapper, "refresh", _on_refresh, raw=True, restore_load_context=True)
    event.listen(Mapper, "load", _on_load, raw=True)
    event.listen(Mapper, "expire", filters.note_expiry, raw=True)
    event.listen(Mapper, "before_update", partial(_before_write, deletes=False), raw=True)
    event.listen(Mapper, "before_delete", partial(_before_write, deletes=True), raw=True)
    for name in "set", "append", "remove", "bulk_replace", "modified":
        event.listen(QueryableAttribute, name, _on_attribute_change, raw=True)
    calls.watch_deletes(_current_attempt, _before_change)
    calls.watch_merges(_current_attempt, _merging)
    attempts.factories.append(_Attempt)
