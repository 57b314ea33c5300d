"""Keeps a block from storing a change that rests on values from before its attempt.

A read outside a global transaction does not wait, so it may have seen a write that was then rolled back. The values
are therefore compared with the row before the change is stored: an optimistic check, with every column as the version.
"""

from collections.abc import Iterable
from contextlib import suppress
from copy import deepcopy
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from sqlalchemy import Column, ColumnElement, Connection, inspect, or_, select
from sqlalchemy.orm import Session

from .._context import current_binding
from .._errors import Conflict
from .objects import State, Values


def _changed_keys(state: State) -> set[str]:
    """Includes an assignment of the loaded value, which stores nothing. A collection is no part of the row."""
    keys = {*state.mapper.column_attrs.keys(), *(each.key for each in state.mapper.relationships if not each.uselist)}
    return keys - state.unmodified


def _differences(connection: Connection, state: State, values: Values, locks: bool) -> str | None:
    """Reads the object's row, and says how it differs from `values`; None if it does not.

    The read runs inside the block, so it waits for an undecided row. With `locks`, the row cannot change between
    this check and the write. A value that differs only because its column has rounded it is no difference. For a
    number that is decided here, and for a time by a second query.
    """
    mapper = state.mapper
    columns = {key: mapper.column_attrs[key].columns[0] for key in values}
    query = select(*(column.label(None) for column in columns.values())).select_from(mapper.persist_selectable)
    query = query.where(
        *(column == value for column, value in zip(mapper.primary_key, state.identity or (), strict=True))
    )
    if locks:
        query = query.with_for_update(key_share=True)  # FOR NO KEY UPDATE is the lock that the UPDATE would take
    row = connection.execute(query).first()
    if row is None:
        return "no longer exists"
    found = {
        key: now
        for key, now in zip(columns, row, strict=True)
        if columns[key].type.compare_values(values[key], now) is not True
        and not _is_stored_number(columns[key].type, values[key], now)
    }
    times = {key: now for key, now in found.items() if isinstance(now, datetime) and isinstance(values[key], datetime)}
    if times and times.keys() == found.keys():
        conditions = (_is_stored_time(columns[key], values[key], now) for key, now in times.items())
        if connection.execute(query.where(*conditions)).first():
            return None
    return f"now differs in {', '.join(found)}" if found else None


def _is_stored_number(kind: object, value: object, now: object) -> bool:
    """An object that the session has saved keeps the application's value, which its column may have rounded."""
    if isinstance(value, Decimal) and isinstance(now, float):
        return float(value) == now
    if not isinstance(value, float | Decimal) or not isinstance(now, float | Decimal):
        return False
    given, stored = Decimal(str(value)), Decimal(str(now))
    if not given.is_finite() or not stored.is_finite():
        return False
    scale = getattr(kind, "scale", None)
    return given == stored or scale is not None and 2 * abs(given - stored) <= Decimal(1).scaleb(-scale)


def _is_stored_time(column: ColumnElement[Any], value: datetime, now: datetime) -> ColumnElement[bool]:
    """A condition: the column has `value`, perhaps rounded down or up to the precision that `now` shows.

    It is SQL, because only the database knows what it makes of a time zone.
    """
    unit_us = next(unit for unit in (1_000_000, 1000, 1) if now.microsecond % unit == 0)
    below = value - timedelta(microseconds=value.microsecond % unit_us)
    return or_(
        column == value,
        *(column == each for each in (below, below + timedelta(microseconds=unit_us)) if below != value),
    )


class StaleCheck:
    """Knows which values an attempt has read, in any of its sessions, and checks the others before a write.

    note_read() marks the columns that the attempt has loaded, which need no check. At an object's first change,
    note_change() saves its other columns as the base from which that change may have been computed. At the flush,
    before_write() compares the base with the row, and raises a conflict if they differ.
    """

    def __init__(self) -> None:
        self._current: WeakSet[State] = WeakSet()
        self._current_keys: WeakKeyDictionary[State, set[str]] = WeakKeyDictionary()  # of the other objects
        self._bases: WeakKeyDictionary[State, Values] = WeakKeyDictionary()  # at the block's first unflushed change
        self._copies: WeakKeyDictionary[State, Values] = WeakKeyDictionary()

    def copy_mutable_values(self, session: Session) -> None:
        """SQLAlchemy reports a change inside a JSON value or an array only afterwards, and keeps no old value."""
        for instance in session.identity_map.values():
            state: State = inspect(instance, raiseerr=True)
            for key, value in state.dict.items():
                if (
                    isinstance(value, dict | list | set)
                    and key in state.mapper.column_attrs
                    and key in state.unmodified
                ):
                    with suppress(Exception):  # without a copy, such a change counts as a difference
                        self._copies.setdefault(state, {})[key] = deepcopy(value)

    def note_read(self, state: State, keys: Iterable[str] | None = None) -> None:
        if keys is None:
            self._current.add(state)
        elif state not in self._current:
            self._current_keys.setdefault(state, set()).update(keys)

    def forget(self, state: State) -> None:
        self._current.discard(state)
        self._current_keys.pop(state, None)

    def _unconfirmed(self, state: State) -> Values:
        """The columns that were loaded before the attempt, with their values as loaded."""
        if state in self._current:
            return {}
        values, current = {}, self._current_keys.get(state, ())
        for key, attribute in state.mapper.column_attrs.items():
            column = attribute.columns[0]
            if key not in current and isinstance(column, Column) and not column.primary_key:
                history = state.attrs[key].history
                for value in history.deleted or history.unchanged:
                    values[key] = self._copies.get(state, {}).get(key, value)
        return values

    def note_change(self, state: State) -> None:
        """Precedes the change. A later refresh does not confirm the values from which it was computed."""
        if not state.key or state in self._bases and _changed_keys(state):
            return
        self._bases[state] = self._unconfirmed(state)

    def has_earlier_change(self, state: State) -> bool:
        return state not in self._bases and bool(_changed_keys(state))

    def before_write(self, connection: Connection, state: State, deletes: bool) -> None:
        """Checks an object just before its UPDATE or DELETE.

        If the block has changed the object, its whole base must match the row, because the new value may come from
        any column. If the change is from before the block, only the columns that it overwrites must match.
        """
        values, changed = self._bases.pop(state, None), _changed_keys(state)
        if not (changed or deletes):
            return
        is_earlier = values is None
        if values is None:  # the block has not computed this change, so only the columns that it overwrites count
            values = {key: value for key, value in self._unconfirmed(state).items() if deletes or key in changed}
        self._confirm(connection, state, values, locks=True)
        self.note_read(state, changed if is_earlier else None)

    def before_merge(self, connection: Connection, source: State) -> None:
        """merge() copies every loaded value of its source, as a change. This read waits as merge()'s own does."""
        self._confirm(connection, source, self._bases.get(source) or self._unconfirmed(source), locks=False)
        self._bases.pop(source, None)
        self.note_read(source)

    def _confirm(self, connection: Connection, state: State, values: Values, locks: bool) -> None:
        if values and (how := _differences(connection, state, values, locks)):
            binding = current_binding()
            error = Conflict(
                f"{binding.xid} cannot store {state.class_.__name__} {', '.join(map(str, state.identity or ()))},"
                f" because it was loaded before the block and its row {how}; run the transaction again, and get the"
                " object in the block before you change it",
                xid=binding.xid,
                code="lock_conflict",
            )
            binding.note_statement_error(error)  # so the block fails even if it catches the error
            raise error
