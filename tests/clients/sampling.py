"""Selects the covering sample of SAMPLE=1: each case once in a language, and each driver at least once.

A hash of the case's name decides, so a run repeats exactly, and a new case does not reshuffle the others.
OFFSET=N moves the sample. SHARE=N keeps one share of it, in which each case has one of the languages.
"""

import functools
import inspect
import os
import re
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator

from world import OFFSET, ROOT

sys.path.append(ROOT + "/tests")
from runner.series import SHARES, Series  # noqa: E402

Run = tuple[str, Callable[..., None], tuple[str, ...]]  # name, case, arguments
LANGUAGES = ["python", "go", "typescript", "java"]
REPEAT_EVERY = len(LANGUAGES)  # so one language repeats each case
# Modules of `check` that repeat another one on a second driver, version or database.
REPEATED_MODULES = {
    "python": [
        "psycopg2/direct_test.LockingReads/undecided",
        "sqlalchemy-2.0/sqlalchemy_test",
        "sqlalchemy-2.0/session_test",
    ],
    "typescript": ["postgres/undecided"],
    "java": ["open-in-view/mysql", "checkouts/mysql"],
}
# Further files and folders of some modules of Java.
SOURCES = {"traces": "spec", "reads": "spec", "defaults": "slices", "guide": "guide_test"}


def select(runs: Iterable[Run], covered: set[Callable[..., None]], language: str, service: int) -> Iterator[Run]:
    """Thins the runs of the language's nth service. Another service or way runs the cases in `covered`."""
    by_case: dict[Callable[..., None], list[Run]] = {}
    for run in runs:
        by_case.setdefault(run[1], []).append(run)
    seen = set()
    for case, variants in by_case.items():
        number = zlib.crc32(case.__name__.encode()) + LANGUAGES.index(language) + service + OFFSET
        is_due = case not in covered or number % REPEAT_EVERY == 0
        drawn = variants[(number // REPEAT_EVERY if case in covered else number) % len(variants)]
        for run in variants:
            if is_due and run is drawn or run[2] not in seen:
                seen.add(run[2])
                yield run


@functools.cache
def series() -> tuple[Series, set[str]]:
    return (found := Series(ROOT)), found.changed_files()


def is_changed(case: Callable[..., None]) -> bool:
    (found, changed), path = series(), os.path.relpath(inspect.getfile(case), ROOT)
    return path in changed and inspect.getsource(case).strip() not in found.old_text(path)


def has_case(share: str, case: Callable[..., None], language: str) -> bool:
    number = (zlib.crc32(case.__name__.encode()) >> 8) + LANGUAGES.index(language)  # select() uses the low bits
    return share == "all" or (number - int(share)) % SHARES == 0 or is_changed(case)


def has_module(share: str, modules: list[str], module: str, language: str) -> bool:
    """The modules of `check` take turns. One counts as changed if a changed file or guide has a part of its name."""
    if share == "all" or (modules.index(module) + LANGUAGES.index(language) - int(share)) % SHARES == 0:
        return True
    names = {part.partition(".")[0].replace("-", "") for part in module.split("/")}
    names |= {SOURCES[name] for name in names if name in SOURCES}
    folders = (
        f"tests/clients/{language}/",
        *["docs/guides/", f"docs/reference/{language}.md"] * module.startswith("guide"),
    )
    return any(
        path.startswith("docs/") or names.intersection(re.split("[/.]", path.removeprefix(folders[0])))
        for path in series()[1]
        if path.startswith(folders)
    )
