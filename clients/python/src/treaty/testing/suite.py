"""The test mode for a whole pytest suite.

Put `pytest_plugins = ["treaty.testing.suite"]` into conftest.py. A test that wants a recorder names `treaty_test`.
"""

from . import start_suite

pytest_plugins = ["treaty.testing.fixtures"]


def pytest_configure() -> None:
    """Runs before pytest imports the test modules."""
    start_suite()
