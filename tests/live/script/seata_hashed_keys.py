#!/usr/bin/env python3
"""Lock keys that are a Java object's hash, as Seata's clients before 2.6.0 send a binary primary key.

usage: seata_hashed_keys.py TREATYD [CASE…]

../seata/clients.py has the real client send them.
"""

import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import Treatyd, check, check_equal, free_port, select_cases, until  # noqa: E402
from seata_peer import UNRETRYABLE, Peer  # noqa: E402

OWN, SHARED = "jdbc:mysql://db/shop", "jdbc:mysql://db/shared"
WARNING = "lock key is a Java object's hash"


def start(data: str, *flags: str) -> tuple[Treatyd, Peer]:
    port = free_port()
    tc = Treatyd(
        sys.argv[1], data, f"--seata-listen=tcp://127.0.0.1:{port}", f"--seata-databases={SHARED}=shared", *flags
    )
    tc.start().ready()
    return tc, Peer(port, "shop", [OWN, SHARED], lambda *_: UNRETRYABLE)


def conflict(tc: Treatyd, peer: Peer, resource: str, first: str, second: str) -> bool:
    one, other = peer.begin(), peer.begin()
    peer.register(one, resource, first)
    admitted = peer.try_register(other, resource, second)[0] == 1
    for xid in one, other:
        tc.api(f"transactions/{xid}/commit", {"reason": "test"})
    return not admitted


def warnings(tc: Treatyd) -> list[str]:
    return [
        line for line in Path(tc.data + ".log").read_text().splitlines() if WARNING in line and "incident" not in line
    ]


def rollback_error(tc: Treatyd, peer: Peer, resource: str, lock_keys: str) -> str:
    xid = peer.begin()
    peer.register(xid, resource, lock_keys)
    tc.api(f"transactions/{xid}/rollback", {"reason": "test"})
    until("the rollback fails", lambda: tc.status(xid) == "RollbackFailed")
    error = str(tc.api("transactions/" + xid)["last_error"])
    tc.cli("tx", "give-up", xid, "--reason", "test", "--yes")
    return error


def failed_rollbacks_name_the_cause(tc: Treatyd, peer: Peer) -> None:
    for resource in OWN, SHARED:
        for keys in "[B@5a1,[B@5a2", "[-10, 11],[12, 13]":  # the second as 2.6.0 sends them
            error = rollback_error(tc, peer, resource, "names:a,b;coupon:" + keys)
            check("the cause", "binary primary key of table coupon" in error, error)
        error = rollback_error(tc, peer, resource, "names:a")
        check("another cause", "changed outside Treaty" in error, error)


def each_table_is_logged_once(data: str) -> None:
    tc, peer = start(data)
    for lookalike in "ann@49612baf", "x[B@1", "[B@", "[B@123456789", "[B@12z":
        peer.register(peer.begin(), OWN, "names:" + lookalike)
    check_equal("other keys", warnings(tc), [])
    conflict(tc, peer, OWN, "coupon:[B@49612baf", "coupon:[B@1b57bff9")
    peer.register(peer.begin(), OWN, "names:z;line:7_[B@f")
    check_equal("the tables", [line.split("table=")[1].split()[0] for line in warnings(tc)], ["coupon", "line"])
    peer.close()
    tc.kill()


def the_table_is_locked(data: str) -> None:
    """Also with the lines of the treaty.conf that 0.9.0 installs."""
    kept = Path(data + ".conf")
    kept.write_text("seata_hashed_keys_lock_table = no\nsaga_compare_starts = yes\n")
    tc, peer = start(data, f"--config={kept}", "--seata-hashed-keys-lock-table=no")
    for resource in OWN, SHARED:
        for first, second, expected in (
            ("coupon:[B@49612baf", "coupon:[B@1b57bff9", True),
            ("line:7_[B@1", "LINE:[B@2_7", True),
            ("coupon:[B@1", "coupon:[10, 11]", True),  # a newer client's key
            ("coupon:[10, 11]", "names:a;coupon:[B@1", True),
            ("coupon:[B@1", "line:[B@1", False),
            ("names:a;coupon:[B@1,[B@2", "names:b", False),
        ):
            check_equal(f"{second} beside {first}", conflict(tc, peer, resource, first, second), expected)
    check("it warns", all("whole table" in line for line in warnings(tc)) and warnings(tc))
    failed_rollbacks_name_the_cause(tc, peer)
    peer.close()
    tc.kill()


with tempfile.TemporaryDirectory(prefix="treaty-seata-") as folder:
    for case in select_cases((each_table_is_logged_once, the_table_is_locked), sys.argv[2:]):
        case(f"{folder}/{case.__name__}")
print("passed")
