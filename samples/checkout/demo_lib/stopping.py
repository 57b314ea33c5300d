"""Being told to end: at any moment, and nothing that was started is left."""

import signal
import sys
import threading
from types import FrameType, TracebackType

TOLD_BY = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def stop_for_good() -> None:
    """Who is told to end once more while it ends would leave something."""
    for told in TOLD_BY:
        signal.signal(told, signal.SIG_IGN)
    Starting.over = True


def interrupted(_: int = 0, __: FrameType | None = None) -> None:
    if Starting.now:
        Starting.told = True
        return
    stop_for_good()
    raise KeyboardInterrupt


def listen() -> None:
    """Told to end, or its terminal closed, this program stops everything it
    started, as when it is interrupted."""
    for told in TOLD_BY:
        if signal.getsignal(told) != signal.SIG_IGN:  # by nohup
            signal.signal(told, interrupted)


class Starting:
    """Around starting a process and noting it: who is told to end in between
    ends behind it, as it would leave a process that it does not know yet.
    Python interrupts the main thread only. Another one may be starting
    something when all is over: it asks `over` behind it."""

    now = told = over = False

    def __enter__(self) -> None:
        if Starting.over:
            sys.exit()
        if threading.current_thread() is threading.main_thread():
            Starting.now = True

    def __exit__(self, _: type[BaseException] | None, __: BaseException | None, ___: TracebackType | None) -> None:
        if threading.current_thread() is threading.main_thread():
            Starting.now = False
            if Starting.told:
                interrupted()
