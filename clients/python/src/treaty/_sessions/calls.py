"""Wraps the public calls that no event of SQLAlchemy reports: a merge, and a delete before its flush."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from functools import partial, wraps
from typing import Any

from sqlalchemy import Row, inspect, orm
from sqlalchemy.engine import FrozenResult
from sqlalchemy.orm import InstanceState, Session, loading

from .objects import State

# Each call's owner, its name, and its parameters up to the one with the objects. Those with _all came with 2.1.
_DELETES = [(Session, "delete", "self instance"), (Session, "delete_all", "self instances")]
_MERGES = [
    (Session, "merge", "self instance"),
    (Session, "merge_all", "self instances"),
    *((module, "merge_frozen_result", "session statement frozen_result") for module in (orm, loading)),
    *((module, "merge_result", "query iterator") for module in (orm, loading)),
]
_Around = Callable[[Session, list[State], bool, Callable[[], Any]], Any]


def _states(values: Iterable[object]) -> Iterator[State]:
    """Skips what is not mapped: a row's other columns, or an argument that the call itself will reject."""
    for value in values:
        if isinstance(state := inspect(value, raiseerr=False), InstanceState):
            yield state
        elif isinstance(value, Row | tuple | list):
            yield from _states(value)


def _wrap(owner: object, name: str, parameters: str, is_watched: Callable[[], object], around: _Around) -> None:
    """Replaces a function of SQLAlchemy's with one that, inside a block, passes its objects to `around`.

    `parameters` names the function's first parameters: the first is a session or a query, and the last has the
    objects. An iterable of objects is made a list, because both the wrapper and the function must read it.
    """
    if not (inner := getattr(owner, name, None)):
        return
    names = parameters.split()

    @wraps(inner)
    def wrapper(*args: Any, **options: Any) -> Any:
        if not is_watched():
            return inner(*args, **options)
        given = dict(zip([*names, "load"], args, strict=False)) | options
        if not given.keys() >= set(names):  # the call raises its TypeError
            return inner(*args, **options)
        first, objects = given[names[0]], given[names[-1]]
        if names[-1] == "instance":
            objects = [objects]
        elif isinstance(objects, FrozenResult):
            objects = objects.data
        else:
            objects = given[names[-1]] = list(objects)  # it may be a generator
            args, options = tuple(given.pop(each) for each in names), given
        session = first if isinstance(first, Session) else first.session  # of a Query
        return around(session, list(_states(objects)), given.get("load", True), partial(inner, *args, **options))

    setattr(owner, name, wrapper)


def _merge_sources(session: Session, roots: list[State]) -> list[State]:
    """The stored objects whose values a merge copies. It ends at an object that the session has already."""

    def is_own(state: State) -> bool:
        return bool(state.key) and state.session is session

    found: list[State] = []
    for root in roots:
        if not is_own(root):
            found += [root, *(state for _, _, state, _ in root.mapper.cascade_iterator("merge", root, is_own))]
    return [state for state in dict.fromkeys(found) if state.key]


def watch_merges(
    is_watched: Callable[[], object], merging: Callable[[Session, list[State], bool], AbstractContextManager[None]]
) -> None:
    def around(session: Session, roots: list[State], load: bool, call: Callable[[], Any]) -> Any:
        with merging(session, _merge_sources(session, roots), load):
            return call()

    for each in _MERGES:
        _wrap(*each, is_watched, around)


def watch_deletes(is_watched: Callable[[], object], before: Callable[[Session, State], None]) -> None:
    def around(session: Session, states: list[State], load: bool, call: Callable[[], Any]) -> Any:
        for state in states:
            before(session, state)
        return call()

    for each in _DELETES:
        _wrap(*each, is_watched, around)
