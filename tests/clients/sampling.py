"""Selects the covering sample of SAMPLE=1: each case once in a language, and each driver at least once.

A hash of the case's name decides, so a run repeats exactly, and a new case does not reshuffle the others.
"""

import zlib
from collections.abc import Callable, Iterable, Iterator

Run = tuple[str, Callable[..., None], tuple[str, ...]]  # name, case, arguments
LANGUAGES = ["python", "go", "typescript", "java"]
REPEAT_EVERY = len(LANGUAGES)  # so one language repeats each case
# Modules of `check` that repeat another one on a second driver, version or database.
REPEATED_MODULES = {
    "python": ["psycopg2/direct_test.LockingReads/undecided", "sqlalchemy-2.1/sqlalchemy_test"],
    "typescript": ["postgres/undecided"],
    "java": ["open-in-view/mysql"],
}


def select(runs: Iterable[Run], covered: set[Callable[..., None]], language: str, service: int) -> Iterator[Run]:
    """Thins the runs of the language's nth service. Another service or way runs the cases in `covered`."""
    by_case: dict[Callable[..., None], list[Run]] = {}
    for run in runs:
        by_case.setdefault(run[1], []).append(run)
    seen = set()
    for case, variants in by_case.items():
        number = zlib.crc32(case.__name__.encode()) + LANGUAGES.index(language) + service
        is_due = case not in covered or number % REPEAT_EVERY == 0
        drawn = variants[(number // REPEAT_EVERY if case in covered else number) % len(variants)]
        for run in variants:
            if is_due and run is drawn or run[2] not in seen:
                seen.add(run[2])
                yield run
