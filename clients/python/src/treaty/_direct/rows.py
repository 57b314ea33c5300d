"""Keeps the rows of a locking statement from the application until the wait for their holders has succeeded."""

import io
from collections.abc import Callable, Generator, Iterable
from contextlib import suppress
from functools import partial
from typing import Any

from .._hook.private import require_call


def is_server_side(cursor: Any) -> bool:
    return bool(getattr(cursor, "name", None) or getattr(cursor, "server_side", False))


def discard_rows(cursor: Any) -> None:
    """Empties a DBAPI cursor, in a local transaction that has failed."""
    with suppress(Exception):
        while cursor.fetchone() is not None:
            pass
    is_held = getattr(cursor, "withhold", False)
    if is_held or not is_server_side(cursor):  # a statement that fails leaves no result to scroll back in
        with suppress(Exception):
            cursor.execute("SELECT")
    if is_held:  # the rollback drops it, so a later CLOSE would fail and hide the conflict
        with suppress(Exception):
            cursor.close()


def replay_copy(copy: Any, chunks: Iterable[Any]) -> None:
    """Makes a psycopg Copy that has been read to its end return those chunks."""
    require_call("psycopg", type(copy), "read", "_read_gen")
    rest = iter(chunks)

    def read() -> Generator[Any, Any, Any]:
        yield from ()
        return next(rest, memoryview(b""))

    copy._read_gen = read


def spool_copy(copy_expert: "partial[Any]", run: Callable[[Callable[[], Any]], Any]) -> None:
    """Lets `run` send psycopg2's copy_expert(), and writes the application's file only afterwards."""
    args, keywords = list(copy_expert.args), dict(copy_expert.keywords)
    file = keywords["file"] if "file" in keywords else next(arg for arg in args if hasattr(arg, "write"))
    spool = io.StringIO(newline="") if isinstance(file, io.TextIOBase) else io.BytesIO()
    run(
        partial(
            copy_expert.func,
            *(spool if arg is file else arg for arg in args),
            **{name: spool if arg is file else arg for name, arg in keywords.items()},
        )
    )
    spool.seek(0)
    for line in spool:
        file.write(line)
