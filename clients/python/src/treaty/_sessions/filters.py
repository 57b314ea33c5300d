"""Knows which collections a query has loaded in part. SQLAlchemy would reload such a collection whole."""

from collections.abc import Iterable
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy.orm import InstanceState, LoaderCallableStatus, PassiveFlag, QueryContext, RelationshipProperty

from .._context import current_xid
from .._errors import Diagnosis

type State = InstanceState[Any]

_CACHE = "treaty.filters"  # in a query's attributes
_filtered: WeakKeyDictionary[State, frozenset[str]] = WeakKeyDictionary()


def _is_filter(loader: object) -> bool:
    """True for the option of contains_eager(), or of a relationship with and_()."""
    return bool(getattr(loader, "_extra_criteria", None)) or "eager_from_alias" in getattr(loader, "local_opts", ())


def filtered_by(context: QueryContext, state: State) -> frozenset[str]:
    """The object's collections for which the query has a filter."""
    if (found := context.attributes.get(_CACHE)) is None:
        found = context.attributes[_CACHE] = [
            key[1][-1]
            for key, loader in context.attributes.items()
            if isinstance(key, tuple) and key[0] == "loader" and _is_filter(loader)
            if isinstance(key[1][-1], RelationshipProperty) and key[1][-1].uselist
        ]
    return frozenset(each.key for each in found if state.mapper.isa(each.parent))


def of(state: State) -> frozenset[str]:
    return _filtered.get(state, frozenset())


def add(state: State, keys: frozenset[str]) -> None:
    if keys:
        _filtered[state] = of(state) | keys


def note_load(state: State, context: QueryContext, keys: Iterable[str] | None) -> None:
    found = filtered_by(context, state)
    add(state, found if keys is None else found.intersection(keys))


def note_expiry(state: State, keys: Iterable[str] | None) -> None:
    if _filtered and state in _filtered:
        add(state, _filtered.pop(state).difference(state.manager if keys is None else keys))


def refusal(state: State, key: str) -> Diagnosis:
    return Diagnosis(
        f"{state.class_.__name__}.{key} is refused, because it was loaded with a filter before the block, and would be"
        " reloaded without that; repeat the query with its options in the block, or expire the collection before it",
        xid=current_xid(),
    )


def _refuse_load(key: str, state: State, passive: PassiveFlag) -> object:
    if passive & PassiveFlag.SQL_OK:
        raise refusal(state, key)
    return LoaderCallableStatus.PASSIVE_NO_RESULT  # a backref only wants to append


def forbid_lazy_load(state: State, keys: frozenset[str]) -> None:
    """Makes a lazy load of the collections in `keys` raise. A query that loads one of them lifts its ban."""
    state.expired_attributes -= keys  # or they would be loaded with the columns
    state.callables = {**state.callables, **{key: partial(_refuse_load, key) for key in keys}}


def allow_lazy_load(state: State) -> None:
    state.callables = {
        key: each for key, each in state.callables.items() if getattr(each, "func", None) is not _refuse_load
    }
