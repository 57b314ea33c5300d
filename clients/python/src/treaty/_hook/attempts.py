"""Callbacks by which an ORM's hook prepares its sessions for a block, and resets them after a failed attempt."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

from .._context import Binding
from .._coordinator import in_test_mode


class Attempt:
    """One run of an outermost block. This class does nothing; _sessions/attempt.py has SQLAlchemy's."""

    kept_session: str | None = None  # after roll_back(): the note for an error of the next attempt
    lost_change: str | None = None  # after roll_back(): why no attempt may follow

    async def prepare(self) -> None:
        """Runs before the global transaction begins."""

    def running(self, block: Binding) -> AbstractContextManager[None]:
        """Surrounds the block's code."""
        return nullcontext()

    async def follow(self, failed: "Attempt") -> None:
        """Runs in the block, after retry() has queued and before the application's code."""

    async def roll_back(self) -> None:
        """Runs after a failure, before the global rollback. It raises no Exception."""

    def explain(self, error: Exception) -> str | None:
        """A note for the block's error, if a session from before the block has caused it."""
        return None


class _TestAttempt(Attempt):
    def explain(self, error: Exception) -> str | None:
        if type(error).__name__ != "InvalidRequestError" or "already begun on this Session" not in str(error):
            return None
        return (
            "In production, a block first ends the transaction of a session that has only read, as for a login check."
            " Treaty's test mode does not, because it may be a fixture's. Call the session's commit() before the"
            " block, or use commit() in place of begin() inside it"
        )


factories: list[Callable[[bool], Attempt]] = []  # at most one; it takes `is_async`


def new_attempt(outer: Binding, is_async: bool) -> Attempt:
    """The sessions around an inner block belong to the enclosing one, and those in the test mode to a fixture."""
    is_inner = outer.xid or outer.barrier or outer.enclosing and not outer.enclosing.ended
    if not factories or is_inner:
        return Attempt()
    return _TestAttempt() if in_test_mode() else factories[0](is_async)
