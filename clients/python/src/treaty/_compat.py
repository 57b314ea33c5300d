"""TREATY_COMPAT and the option `compat`, which select the release whose behaviour a program gets."""
import os
from enum import IntEnum


class Compat(IntEnum):
    V0_3 = 3
    V0_4 = 4
    V0_5 = 5
    V0_6 = 6

    def __str__(self) -> str:
        return f"0.{self.value}"


def parse_compat(option: str | None) -> Compat:
    """The option overrides the environment. With neither, the level is 0.5 in every release."""
    value = option or os.environ.get("TREATY_COMPAT") or "0.5"
    for level in Compat:
        if value == str(level):
            return level
    raise ValueError(f'compat (TREATY_COMPAT) must be "0.3", "0.4", "0.5" or "0.6", not {value!r}')
