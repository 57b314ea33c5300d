"""Notes a statement's lock conflict or refusal in its scope, and forgets it once the same statement succeeds."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from .._context import Binding, current_binding
from .._direct.sql import classify
from .._errors import _causes, conflict_row, is_conflict, is_nowait_error
from .statements import text_of


def _is_busy(error: BaseException, statement: object) -> bool:
    """True for the conflict that a statement has asked for with NOWAIT. Its code may catch that."""
    if is_nowait_error(error) or any("treaty_busy" in vars(cause) for cause in _causes(error)):
        return True
    with suppress(Exception):  # psycopg2 composes a text only with its connection
        if isinstance(statement, tuple) and is_conflict(error) and classify(text_of(statement[0], None)).nowait:
            vars(error)["treaty_busy"] = True  # an outer layer may not know the text
    return "treaty_busy" in vars(error)


def note_failure(binding: Binding, error: BaseException, statement: object = None) -> None:
    if not _is_busy(error, statement):
        binding.note_statement_error(error, statement)
        if binding.barrier and binding.barrier.has_started and is_conflict(error):
            binding.barrier.conflict = error
    elif binding.xid:
        binding.was_busy, binding.conflict_row = True, conflict_row(error) or binding.conflict_row


@contextmanager
def noting_statement(statement: object = None) -> Iterator[None]:
    """`statement` has the text, then the values. Without it, as for a COMMIT or a fetch, nothing overcomes a failure."""
    binding, repeated = current_binding(), []
    if (binding.conflicts or binding.dropped) and statement is not None:
        for key, earlier in (binding.conflicts | binding.dropped).items():
            with suppress(Exception):  # NumPy's arrays, for example, have no plain equality
                if earlier == statement:
                    repeated.append(key)
    try:
        yield
    except Exception as error:
        note_failure(binding, error, statement)
        raise
    for key in repeated:
        binding.conflicts.pop(key, None)
        binding.dropped.pop(key, None)
