"""Notes a statement's lock conflict or refusal in its scope, and forgets it once the same statement succeeds."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from .._context import current_binding


@contextmanager
def noting_statement(statement: object = None) -> Iterator[None]:
    """`statement` has the text and the values. Without it, as for a COMMIT or a fetch, nothing overcomes the failure."""
    binding, repeated = current_binding(), []
    if (binding.conflicts or binding.dropped) and statement is not None:
        for key, earlier in (binding.conflicts | binding.dropped).items():
            with suppress(Exception):  # NumPy's arrays, for example, have no plain equality
                if earlier == statement:
                    repeated.append(key)
    try:
        yield
    except Exception as error:
        binding.note_statement_error(error, statement)
        raise
    for key in repeated:
        binding.conflicts.pop(key, None)
        binding.dropped.pop(key, None)
