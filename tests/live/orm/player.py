"""Plays steps of an ORM's work and prints what they gave, as JSON.

usage: FRAMEWORK_work.py PLAIN|COMMIT|ROLLBACK DSN

PLAIN is without Treaty. COMMIT has each step in a global transaction of its own.
ROLLBACK does that for all steps in one and then for each, rolls back, looks whether
the tables are as they were, and takes the step once more without a global
transaction.
"""

import ctypes
import json
import sys
from collections.abc import Callable

COMMITTED, ROLLED_BACK = 9, 11  # enum treaty_status

Tables = dict[str, list[list[str]]]


def begin(name: str) -> None:
    rc = ctypes.CDLL(None).preload_begin(name.encode())
    if rc:
        sys.exit(f"{name}: a global transaction does not begin: {rc}")


def end(name: str, commit: bool) -> None:
    status = ctypes.CDLL(None).preload_end(commit)
    if status != (COMMITTED if commit else ROLLED_BACK):
        sys.exit(f"{name}: the global transaction ends with {status}")


def attempt(step: Callable[[], object]) -> dict:
    """What it returned, or how it failed."""
    try:
        return {"gave": repr(step())}
    except Exception as e:
        return {"failed": type(e).__name__, "text": str(e)}


def left(before: Tables, after: Tables) -> dict:
    return {table: {"before": rows, "after": after[table]} for table, rows in before.items() if rows != after[table]}


def undo_all(steps: list[Callable[[], object]], tables: Callable[[], Tables]) -> None:
    before = tables()
    begin("all steps")
    for step in steps:
        attempt(step)
    end("all steps", False)
    if wrong := left(before, tables()):
        sys.exit(f"all steps together are not undone: {wrong}")


def play(mode: str, steps: list[Callable[[], object]], tables: Callable[[], Tables]) -> None:
    said = []
    if mode == "ROLLBACK":
        undo_all(steps, tables)
    for step in steps:
        name = step.__name__
        before = tables()
        if mode == "PLAIN":
            done = attempt(step)
        else:
            begin(name)
            done = attempt(step)
            commit = mode == "COMMIT" and "gave" in done
            end(name, commit)
            if not commit:
                done["left"] = left(before, tables())
                attempt(step)
        said.append({"step": name, **done, "tables": tables()})
    json.dump(said, sys.stdout)
