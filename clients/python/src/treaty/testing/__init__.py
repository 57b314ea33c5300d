"""The test mode, for unit tests without a coordinator. It undoes nothing: test rollbacks under `treaty dev`."""

import json
import secrets
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Literal

from .._client import Delivery
from .._coordinator import Coordinator
from .._errors import Error, Rejected, RolledBack

__all__ = ["RecordedBlock", "Recorder", "start_suite", "without_coordinator"]

_STATUSES = {"open": "Begin", "committed": "Committed", "rolled back": "Rollbacked"}
_mode_lock = threading.RLock()


@dataclass
class RecordedBlock:
    """A block that has begun a transaction. One that only joins has no record."""

    name: str
    xid: str
    outcome: Literal["open", "committed", "rolled back"] = "open"
    _pending: list[Delivery] = field(default_factory=list, repr=False)


class Recorder:
    """Stands in for the coordinator.

    `blocks` are in the order of their start. `messages` has the deliveries of publish() and of
    committed blocks, with their data as decoded JSON. None is delivered.
    """

    def __init__(self) -> None:
        self.blocks: list[RecordedBlock] = []
        self.messages: list[Delivery] = []
        self._published: dict[tuple[str, str | None], str] = {}  # xids by name and idempotency key
        self._lock = threading.Lock()

    def _answer(
        self, action: str, path: str, payload: bytes | None, xid: str | None, key: str | None
    ) -> dict[str, Any]:
        body = json.loads(payload or "{}")
        kind, *rest = path.split("/")
        verb = "".join(rest[1:])
        with self._lock:
            if path == "transactions":
                self.blocks.append(RecordedBlock(body["name"], _new_xid()))
                return _state(self.blocks[-1].xid, "open")
            if path == "messages" and body["submit"]:
                if (body["name"], key) not in self._published:
                    self._published[body["name"], key] = _new_xid()
                    self.messages += body["deliveries"]
                return _state(self._published[body["name"], key], "committed")
            if kind != "transactions" or verb not in ("", "commit", "rollback") and body.get("mode") != "MSG":
                why = "imitates only blocks, send() and publish(); mock this call, or run the test under `treaty dev`"
            elif block := next((block for block in self.blocks if block.xid == xid), None):
                return self._apply(action, block, verb, body)
            else:
                why = "has no block with that xid; begin one in the test, and pass its xid on"
        raise Rejected(f"{action} failed: Treaty's test mode {why}", xid=xid, code="test_mode")

    def _apply(self, action: str, block: RecordedBlock, verb: str, body: Mapping[str, Any]) -> dict[str, Any]:
        match verb, block.outcome:
            case "branches", "open":
                delivery: Any = {name: value for name, value in body.items() if name != "mode"}
                block._pending.append(delivery)
            case "commit", "open":
                block.outcome = "committed"
                self.messages += block._pending
            case "rollback", "open":
                block.outcome = "rolled back"
            case ("", _) | ("commit", "committed") | ("rollback", "rolled back"):
                pass
            case _:
                error = Rejected if block.outcome == "committed" else RolledBack
                raise error(f"{action} failed: it is {block.outcome}", xid=block.xid, code="wrong_state", status=409)
        return _state(block.xid, block.outcome) | {"branch": str(len(block._pending))}


def _new_xid() -> str:
    """Is random, because a database may keep the xids of an earlier run."""
    return f"test-mode:0:{secrets.randbits(48) + 1}"


def _state(xid: str, outcome: str) -> dict[str, Any]:
    return {"xid": xid, "status": _STATUSES[outcome], "finished": outcome != "open"}


def start_suite() -> None:
    """Turns the test mode on for the rest of the process.

    Call it in the suite's setup. A test gets its own recorder from without_coordinator().
    """
    Coordinator.stand_in = Coordinator.stand_in or Recorder()._answer


@contextmanager
def without_coordinator() -> Iterator[Recorder]:
    """Turns the test mode on for the whole process.

    A block runs its code once, the hooks pass statements on unchanged, and calls need no receipts.
    It may be nested in one thread, such as in a fixture of a wider scope; the innermost recorder records.
    """
    if not _mode_lock.acquire(blocking=False):
        raise Error("Treaty's test mode is already on; it covers the whole process, so run such tests one at a time")
    recorder, outer = Recorder(), Coordinator.stand_in
    Coordinator.stand_in = recorder._answer
    try:
        yield recorder
    finally:
        Coordinator.stand_in = outer
        _mode_lock.release()
