"""The entry points of the wheel treaty-server. Each replaces Python with a bundled program."""

import os
import signal
import sys
from typing import NoReturn


def _exec(program: str) -> NoReturn:
    # Python ignores these signals, and the command of `treaty dev` would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    path = os.path.join(os.path.dirname(__file__), program)
    os.execv(path, [path, *sys.argv[1:]])


def treaty() -> NoReturn:
    _exec("bin/treaty")


def treatyd() -> NoReturn:
    _exec("sbin/treatyd")


def treaty_proxy() -> NoReturn:
    _exec("sbin/treaty-proxy")
