"""Reloads the objects that a session had before a block, once a query or get() in the block finds them.

Expiring them at the block's start would be simpler. But reading `user.id` would then fail under asyncio, and
otherwise take a connection. So an object keeps its values until SQLAlchemy looks it up in order to return it.
"""

from collections.abc import Iterable
from typing import Any

from sqlalchemy import inspect
from sqlalchemy.orm import QueryContext, Session
from sqlalchemy.orm.attributes import set_committed_value
from sqlalchemy.orm.collections import collection_adapter

from . import filters
from .filters import State

__all__ = ["EarlierObjects", "State", "Values"]

Values = dict[str, Any]

_EAGER = ("joined", "selectin", "subquery", "immediate", False)  # a relationship's `lazy`


def _stored_values(state: State) -> Values:
    """The loaded attributes that have no unflushed change."""
    mapper, loaded = state.mapper, state.dict
    if state.expired and loaded.keys().isdisjoint(state.manager):  # as most are in a job that commits in a loop
        return {}
    unmodified = state.unmodified
    values = {key: loaded[key] for key in mapper.column_attrs.keys() if key in loaded and key in unmodified}
    for key, relationship in mapper.relationships.items():
        if key in loaded and key in unmodified and relationship.lazy not in ("dynamic", "write_only"):
            values[key] = list(collection_adapter(loaded[key])) if relationship.uselist else loaded[key]
    return values


def _restore(state: State, values: Values) -> None:
    if (instance := state.obj()) is not None:
        for key in values.keys() & state.unloaded:
            set_committed_value(instance, key, values[key])


class EarlierObjects:
    """The objects that one session had at its first use in a block, with a copy of their loaded values.

    Each starts as stale. At its first lookup, expire() drops its unchanged attributes, the query's row fills its
    columns, and complete() loads whatever else it had. If the lookup loads nothing, end() puts the old values back.
    After a rollback, restore() does so for all objects, so the code after the block can still read them.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        states: list[State] = [inspect(instance, raiseerr=True) for instance in session.identity_map.values()]
        self._values = {state: _stored_values(state) for state in states}
        self._stale: set[State] = set(self._values)
        self._loading: dict[State, Values] = {}  # expired, and not loaded again yet
        self._changed: set[State] = set()
        self._filtered = {state: keys for state in states if (keys := filters.of(state).intersection(state.dict))}

    def add_stale(self, state: State) -> None:
        self._stale.add(state)
        self._values.setdefault(state, _stored_values(state))
        if keys := filters.of(state).intersection(state.dict):
            self._filtered.setdefault(state, keys)

    def take_filters(self, failed: "EarlierObjects") -> None:
        """For a repeat, whose collections the failed attempt's rollback has expired."""
        self._filtered = dict(failed._filtered)
        for state, keys in self._filtered.items():
            if state.session is self._session and state.obj() is not None:
                self._session.expire(state.obj(), list(keys))
                self._loading.setdefault(state, {})
                filters.forbid_lazy_load(state, keys)

    def forget_filters(self) -> None:
        self._filtered = {}

    def note_change(self, state: State) -> None:
        if state in self._values:
            self._changed.add(state)

    def is_stale(self, state: State) -> bool:
        return state in self._stale

    def expire(self, state: State) -> None:
        """Expires a stale object's unchanged attributes, so that the query or get() that has found it loads them.

        Expiring by name neither cascades to other objects nor drops an unflushed change.
        """
        self._stale.discard(state)
        if values := _stored_values(state):
            self._loading[state] = values
            self._session.expire(state.obj(), list(values))
            state.expired = True  # get() tests it
            if state in self._filtered:
                filters.forbid_lazy_load(state, self._filtered[state])

    def complete(self, state: State, context: QueryContext | None = None) -> None:
        """After a row has refreshed the object, loads the relationships and deferred columns that it had.

        It leaves a filtered collection to the query, which alone can have that filter.
        """
        if state not in self._loading:
            return
        filtered = self._filtered.get(state, frozenset())
        for key in filtered - filters.filtered_by(context, state) if context else ():
            if state.mapper.relationships[key].lazy in _EAGER:
                raise filters.refusal(state, key)
        missing = (self._loading.pop(state).keys() & state.unloaded) - filtered
        is_stream = context and (context.yield_per or (context.execution_options or {}).get("stream_results"))
        if missing and not is_stream:  # on MySQL, another statement would cut the stream
            self._session.refresh(state.obj(), list(missing))

    def end(self) -> None:
        """At the block's end, gives back the values that expire() has dropped and nothing has loaded again."""
        while self._loading:
            _restore(*self._loading.popitem())
        for state in self._filtered:
            filters.allow_lazy_load(state)
            if state.session is self._session and not state.expired:
                self._restore_filtered(state)

    def _restore_filtered(self, state: State) -> None:
        keys = self._filtered[state]
        _restore(state, {key: value for key, value in self._values.get(state, {}).items() if key in keys})
        filters.add(state, keys.intersection(state.dict))

    def restore(self, can_load_lazily: bool) -> None:
        """Gives the objects their values from before the block, after its rollback has expired them.

        An object that the block has changed stays expired, and so loads its row at its next use. An asynchronous
        session cannot do that, so there it gets its old values too, except those that may have been changed in
        place.
        """
        for state, values in self._values.items():
            if state.session is not self._session:
                continue
            if state not in self._changed:
                _restore(state, values)
            elif not can_load_lazily:  # a JSON value may have been changed in place
                _restore(state, {key: value for key, value in values.items() if not _is_mutable(state, key, value)})
            filters.add(state, self._filtered.get(state, frozenset()).intersection(state.dict))

    def changed(self) -> Iterable[State]:
        return [state for state in self._changed if state.session is self._session and state.obj() is not None]


def _is_mutable(state: State, key: str, value: object) -> bool:
    return key in state.mapper.column_attrs and isinstance(value, dict | list | set)
