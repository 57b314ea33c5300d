"""The holders and rivals of tests/live/capture/pairs.py, with the rival behind a package's hook.

The oracle is the same rival, run alone through psql. The short form draws a sample, and LONG=1 a larger one with a new seed.
"""

import itertools
import json
import random
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cases import Service, block, check_all, direct_case, same, sql
from world import LONG, Shell, fetch, until

sys.path.append(str(Path(__file__).resolve().parents[1] / "live/capture"))
from pairs import CONFLICTS, HOLDERS, RIVALS, ROWS, SCHEMA, STATE, VIOLATIONS, can_meet, runs_in_autocommit

LEVELS = ("auto", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")
WAITERS = "SELECT 1 FROM pg_stat_activity WHERE usename = 'shop' AND wait_event_type IN ('Lock', 'Timeout')"
# The first fails also alone, and the second skips a row that is locked locally.
LEFT_OUT = ("reference", "skip locked")
CASES = [
    (holder, rival, level, is_open)
    for holder, rival, level, is_open in itertools.product(HOLDERS, RIVALS, LEVELS, (False, True))
    if can_meet(holder, rival, is_open) and rival not in LEFT_OUT and (level != "auto" or runs_in_autocommit(rival))
]


@direct_case
def a_rollback_leaves_no_trace_in_a_rival(s: Service, hook: str) -> None:
    admin, holders = s.world.admin, Shell(s.world.url("treaty"))

    def check_pair(s: Service, holder: str, rival: str, level: str, is_open: bool) -> None:
        statements = RIVALS[rival].statements
        untouched = admin(";".join([*ROWS, STATE]))
        alone = admin(";".join(["BEGIN", *statements, STATE, "ROLLBACK"]))[-1:]

        xid = s.tc.begin()
        body = holders(";".join(["BEGIN", f"SELECT treaty_at.join('{xid}')", *HOLDERS[holder].statements]))[0][0]
        s.tc.api(f"transactions/{xid}/branches", json.loads(body))
        if not is_open:
            holders("COMMIT")
        step = (
            sql(hook, "auto", *statements)
            if level == "auto"
            else sql(hook, "commit", f"SET TRANSACTION ISOLATION LEVEL {level}", *statements)
        )
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(fetch, s.url + "/run", {"steps": [block(step)], "client": {}})
            until("the rival waits or ends", lambda: running.done() or admin(WAITERS))
            if is_open:
                holders("COMMIT")
            s.tc.decide(xid, "rollback")
        error = running.result()[1]["error"]
        until(
            "phase two of both",
            lambda: not admin("SELECT 1 FROM treaty_at.change WHERE rel::text IN ('account', 'card', 'loan')"),
        )
        violations = ["23505"] * is_open + [code for pair, code in VIOLATIONS.items() if pair == (holder, rival)]
        assert not error or error["kind"] == "conflict" or error["code"] in (*CONFLICTS, *violations), error
        same(admin(STATE), untouched if error else alone)

    if not admin("SELECT 1 FROM pg_class WHERE relname = 'loan'"):
        admin(f"SET ROLE shop; {SCHEMA}; RESET ROLE")
    check_all(check_pair, s, random.Random(None if LONG else hook).sample(CASES, 150 if LONG else 4))
    holders.process.communicate()
