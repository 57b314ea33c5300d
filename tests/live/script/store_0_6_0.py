#!/usr/bin/env python3
"""A store that treatyd 0.6.0 left when it was killed opens whole.

usage: store_0_6_0.py TREATYD TREATY [--record]

The fixture holds the store's files, and 0.6.0's own responses about their content.
--record writes it; give it the programs of 0.6.0.
"""

import json
import shutil
import signal
import sys
import tarfile
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
from fixture import World, check, check_equal, until  # noqa: E402

FIXTURE = Path(__file__).parents[2] / "fakes" / "store_0_6_0_killed.tar.xz"
# The fixture ages, and its finished transactions must not expire.
KEEP = ("--tombstone-keep=365d", "--archive-keep=3650d", "--history-keep=3650d")
# These members depend on the clock.
VOLATILE = {"age_ms", "late_ms", "next_due_ms"}


def fill(w: World, name: str) -> list[str]:
    """Returns the paths that show what it has stored."""
    ended = [w.begin(f"{name} {how}") for how in ("commit", "rollback")]
    w.decide(ended[0], "commit")
    w.decide(ended[1], "rollback")
    url = w.url + "/step"
    definition = {"name": name, "steps": [{"name": "pay", "action": url, "compensation": url}]}
    w.api("machines", definition)
    saga = w.api("sagas", {"machine": name, "input": {"price": 10}, "business_key": name})["xid"]
    message = w.api("messages", {"name": name, "submit": True, "deliveries": [{"to": url, "data": 7}]})["xid"]
    ended += [saga, message]
    until("they have ended", lambda: all(w.api("transactions/" + xid)["finished"] for xid in ended))
    hung, undecided = w.hang(name + " hung", "/refuses"), w.begin(name + " undecided")
    lock = {"table": "account", "key": [name]}
    w.api(f"transactions/{undecided}/branches", {"mode": "TCC", "confirm": url, "cancel": url, "lock_keys": [lock]})
    return [*("transactions/" + xid for xid in (*ended, hung, undecided)), "sagas/" + saga, "machines/" + name]


def record(w: World, data: Path) -> None:
    w.start(*KEEP)
    paths = fill(w, "tables")
    w.stop()
    w.start(*KEEP)
    paths += [*fill(w, "journal"), "locks"]
    w.stop(signal.SIGKILL)
    with tarfile.open(FIXTURE, "w:xz", format=tarfile.USTAR_FORMAT) as tar:
        for path in sorted(data.glob("treaty.db*")):
            tar.add(path, path.name)
        w.start(*KEEP)
        (data / "responses.json").write_text(json.dumps({path: w.api(path) for path in paths}, indent=1))
        w.stop()
        tar.add(data / "responses.json", "responses.json")


def differences(old: Any, new: Any, where: str) -> list[str]:
    """A later release may add members."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [d for key in old.keys() - VOLATILE for d in differences(old[key], new.get(key), f"{where}.{key}")]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [d for pair in zip(old, new, strict=True) for d in differences(*pair, where + "[]")]
    return [] if old == new else [f"{where}: {old!r} became {new!r}"]


def main() -> None:
    w = World(*sys.argv[1:3])
    data = Path(w.data)
    if "--record" in sys.argv:
        record(w, data)
        shutil.rmtree(data)
    data.mkdir(0o700)
    with tarfile.open(FIXTURE) as tar:
        for member in tar:
            (data / member.name).write_bytes(tar.extractfile(member).read())
            (data / member.name).chmod(0o600)
    responses = json.loads((data / "responses.json").read_text())
    for when in "as 0.6.0 left it", "after another kill":
        w.good("store", "check", w.data)
        w.start(*KEEP)
        check_equal(when, [d for path, old in responses.items() for d in differences(old, w.api(path), path)], [])
        check("a new xid is unused", "transactions/" + w.begin(when) not in responses)
        w.stop(signal.SIGKILL)
    shutil.rmtree(w.folder)


if __name__ == "__main__":
    main()
