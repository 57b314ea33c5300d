#!/usr/bin/env python3
"""A store that treatyd 0.9.0 left when it was killed opens whole. It has the same kinds of data as 0.7.0's.

usage: store_0_9_0.py TREATYD TREATY [--record]

--record writes the fixture; give it the programs of 0.9.0.
"""

import sys

sys.dont_write_bytecode = True
from store_0_7_0 import FAKES, main  # noqa: E402

main(FAKES / "store_0_9_0_killed.tar.xz")
