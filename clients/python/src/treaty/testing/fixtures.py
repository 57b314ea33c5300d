"""The test mode for pytest. Put `pytest_plugins = ["treaty.testing.fixtures"]` into conftest.py."""

from collections.abc import Iterator
from importlib import import_module

from . import Recorder, without_coordinator

__all__ = ["treaty_test"]


def _treaty_test() -> Iterator[Recorder]:
    """Runs the test without a coordinator, and records its blocks and messages. It undoes nothing."""
    with without_coordinator() as recorder:
        yield recorder


# pytest is no dependency, so the package must pass a type check without it.
treaty_test = import_module("pytest").fixture(_treaty_test, name="treaty_test")
"""The fixture that runs a test without a coordinator, and yields its Recorder. It undoes nothing."""
