"""The time limit of a participant's call, and the means to take a connection from work that exceeds it."""

import logging
import os
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

log = logging.getLogger("treaty")

TIMEOUT_HEADER = "TX-Timeout"
_CANCEL_TIME_S = 5


def deadline_of(headers: Mapping[str, str]) -> float | None:
    """When the sender of a request stops waiting, by time.monotonic(). None if it has not said."""
    value = next((value for name, value in headers.items() if name.lower() == TIMEOUT_HEADER.lower()), "")
    return time.monotonic() + int(value) / 1000 if re.fullmatch("[1-9][0-9]{0,8}", value) else None


def _cancel_statement(connection: Any) -> None:
    """Cancels the running statement, during which PostgreSQL ignores a disconnect."""
    try:
        if hasattr(connection, "cancel_safe"):
            connection.cancel_safe(timeout=_CANCEL_TIME_S)
        elif hasattr(connection, "cancel"):  # psycopg2
            connection.cancel()
    except Exception as error:
        log.warning("cannot cancel the statement of a handler that has exceeded its timeout: %s", error)


def sever_connection(connection: Any) -> bool:
    """Disconnects a DBAPI connection that another thread may be using. False if it has no socket, as SQLite's."""
    owner = getattr(connection, "_sock", connection)  # PyMySQL has no fileno()
    if not hasattr(owner, "fileno"):
        return False
    with socket.socket(fileno=os.dup(owner.fileno())) as duplicate:
        _cancel_statement(connection)  # first, because a pooler forgets the cancel key of a closed connection
        duplicate.shutdown(socket.SHUT_RDWR)
    if hasattr(connection, "detach"):  # the proxy of SQLAlchemy's pool, which frees its place
        connection.detach()
    return True


@contextmanager
def severing(seconds: float, sever: Callable[[], None]) -> Iterator[None]:
    """Runs `sever` in a thread if the body takes longer. It never runs after the body's exit."""

    def fire() -> None:
        try:
            sever()
        except Exception as error:
            log.warning("cannot disconnect a handler that has exceeded its timeout: %s", error)

    timer = threading.Timer(seconds, fire)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()
