"""Watches a callee's streamed response. The callee may write until it ends, and cuts it on failure."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from .._context import Binding

DRAIN_TIME = 2.0


class Stream:
    def __init__(self, binding: Binding, on_end: Callable[[], None] = lambda: None, is_work: bool = True) -> None:
        self._binding, self._on_end = binding, on_end
        if is_work:
            binding.streams.add(self)

    def is_awaited(self) -> bool:
        return self in self._binding.streams and not self._binding.ended

    def end(self) -> None:
        self._on_end()
        self._binding.streams.discard(self)

    def chunks(self, source: Iterator[bytes]) -> Iterator[bytes]:
        yield from source
        self.end()

    def close(self, rest: Iterator[bytes], close: Callable[[], None]) -> None:
        """Discards the rest first, in a thread, because a read may have no timeout."""
        if not self.is_awaited():
            return close()
        deadline = time.monotonic() + DRAIN_TIME

        def drain() -> None:
            with suppress(Exception):  # the stream stays unfinished
                for _ in rest:
                    if time.monotonic() > deadline:
                        break
            close()

        thread = threading.Thread(target=drain, daemon=True)
        thread.start()
        return thread.join(DRAIN_TIME)
