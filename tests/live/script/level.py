"""The setup that the tests run on: the newest TREATY_COMPAT, with reads that wait.

LEVEL=0.6 selects another value, and LEVEL=unset none. READS=undecided turns waiting reads off.
A case that is about one level, or about reads that do not wait, names that itself.
tests/live/support/level.c does the same for the tests in C.
"""

import os

NEWEST = "0.9"
ADVISED = "0.9"  # what hints name: the newest level that has behaviours of its own
LEVEL = os.environ.get("LEVEL") or NEWEST
READS = os.environ.get("READS") or "wait"
if LEVEL not in ("unset", "0.5", "0.6", "0.7", "0.8", NEWEST) or READS not in ("wait", "undecided"):
    raise SystemExit(f"LEVEL must be unset or from 0.5 to {NEWEST}, and READS must be wait or undecided")
os.environ.pop("TREATY_COORDINATOR_URL", None)  # the developer's own would select a level, and a coordinator
OFFSET = int(os.environ.get("OFFSET") or 0)  # moves a sample, so that CI tries another one in later series
READS_WAIT = READS == "wait"
INSTALL_OPTIONS = ("--wait-reads",) if READS_WAIT else ()
LEVEL_ENV = {} if LEVEL == "unset" else {"TREATY_COMPAT": LEVEL}


def has_level(since: str, level: str = LEVEL) -> bool:
    """Whether the level has the behaviours that begin with `since`."""
    return int(level.replace("unset", "0.5")[2:]) >= int(since[2:])


def at_least(since: str) -> str:
    """The level for a case about a behaviour that begins with `since`."""
    return LEVEL if has_level(since) else since


def environ_at(level: str = LEVEL) -> dict[str, str]:
    """This process's environment, with that level in place of its own."""
    inherited = {name: value for name, value in os.environ.items() if name != "TREATY_COMPAT"}
    return inherited if level == "unset" else inherited | {"TREATY_COMPAT": level}
