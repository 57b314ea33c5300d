"""The queue of retry(): after a lock conflict, the next attempt waits for the row at the coordinator.

It holds no database connection there, so the row's holder can always get one from the pool.
"""

import asyncio
import logging
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from ._context import Binding
from ._coordinator import Coordinator
from ._errors import Error, conflict_row
from ._io import AsyncIO, BlockingIO

log = logging.getLogger("treaty")

WAIT_MS = 20000
ROWS_MAX = 16
NEW_ROW = "/new_"  # in the name of a row that its holder has inserted


class QueueFailed(Exception):
    """Rolls back a transaction whose function has not run."""


class QueueTimeout(QueueFailed):
    """Its text is the note for the last conflict's error."""


class _OwnThreadIO(AsyncIO):
    """Waiters would exhaust the shared threads, which the holder needs to commit."""

    async def call[T](self, function: Callable[[], T]) -> T:
        thread = ThreadPoolExecutor(1, "treaty-queue")
        try:
            return await asyncio.get_running_loop().run_in_executor(thread, function)
        finally:
            thread.shutdown(wait=False)


class Queue:
    """The state of one call of retry()."""

    def __init__(self, coordinator: Coordinator, io: AsyncIO, is_on: bool) -> None:
        self._coordinator, self._is_on = coordinator, is_on
        self._io = io if isinstance(io, BlockingIO) else _OwnThreadIO()
        self._rows: list[str] = []
        self._previous: str | None = None

    def note_conflict(self, block: Binding, error: BaseException) -> bool:
        """True if the next attempt queues for this conflict's row, and so needs no backoff."""
        row = conflict_row(error) or block.conflict_row
        self._previous = block.xid or self._previous
        if not (row and block.queues):
            return False
        self._rows = [*self._rows, row][-ROWS_MAX:]
        return True

    async def take_turn(self, block: Binding, xid: str, is_last: bool) -> None:
        """Raises QueueFailed, after which the call's attempts wait in the database."""
        began = time.monotonic()
        while self._is_on and self._rows:
            try:
                await self._coordinator.request(
                    self._io,
                    f"queueing {xid}",
                    f"transactions/{quote(xid, safe=':')}/queue",
                    {"rows": self._rows, "previous": self._previous, "wait_ms": WAIT_MS},
                    xid=xid,
                    harmless=True,
                )
                break
            except Error as error:
                if error.code == "lock_conflict":  # the coordinator has no room for another long request
                    await self._io.sleep(random.uniform(0.5, 1.5))
                if error.code in ("lock_conflict", "lock_timeout"):
                    continue
                if "Timeout" in error._transaction_status:
                    raise QueueTimeout(
                        f"retry gave up, because {xid} timed out after {time.monotonic() - began:.1f} s in the queue"
                        f" for the row {self._rows[-1].rpartition('@')[0]}; raise the transaction's timeout,"
                        " unless `treaty lock blockers` shows a stuck holder"
                    ) from error
                log.warning("%s; retry waits in the database instead", error)
                self._is_on = False
                raise QueueFailed from error
        # A reader that has met two new rows would meet another each time, so it waits in the database.
        block.queues = self._is_on and not is_last and sum(NEW_ROW in row for row in self._rows) < 2
