"""Work that is still running when its block ends, or when its saga gives up."""

import threading
from collections.abc import Callable
from typing import Any

from cases import Service, block, case, insert, runs_in, same, sql, unique
from saga_cases import Order, Script, hanging_at, hasty_coordinator, undoable
from world import LIMIT_S, Shell, until

LATE_S = 0.5  # well within a block's wait for unfinished work


def check_late_failure(s: Service, work: Any, is_running: Callable[[], object], fail: Callable[[], object]) -> None:
    """The work runs in a task, and fails after the block's code has ended."""
    timer = threading.Timer(LATE_S, fail)
    start_timer = s.meanwhile(lambda _: (until("the work runs", is_running), timer.start()) and None)
    s.run(block({"do": "task", "steps": [work]}, start_timer), error="rolled_back")
    timer.join()


@case
def a_call_that_fails_late_rolls_its_block_back(s: Service) -> None:
    arrived, release = threading.Event(), threading.Event()
    url = s.world.peer.on(lambda _: arrived.set() or release.wait(LIMIT_S) and (500, {}, b"{}"))
    check_late_failure(s, {"do": "call", "url": url, "body": {}}, arrived.is_set, release.set)


@runs_in("direct")
def a_write_that_fails_late_rolls_its_block_back(s: Service, hook: str) -> None:
    item, holder = unique(), Shell(s.world.url("treaty"))
    holder("BEGIN; " + insert(item))
    ((pid,),) = holder("SELECT pg_backend_pid()")
    waits = f"SELECT 1 FROM pg_stat_activity WHERE {pid} = ANY (pg_blocking_pids(pid))"
    with holder.process:
        check_late_failure(s, sql(hook, "auto", insert(item)), lambda: s.world.admin(waits), lambda: holder("COMMIT"))


@case
def saga_code_step_outlasts_the_coordinators_call(s: Service) -> None:
    with hanging_at("entering charge") as hang:
        run = Script(s, undoable("charge"), fault=lambda point: run.points.count(point) == 1 and hang(point))
        run.begin()
        until(
            "the step is repeated or polled",
            lambda: run.show()["finished"] or run.path() and run.show()["run"]["path"][-1]["attempts"] > 3,
        )
        same(run.points.count("entering charge"), 1)
    same(run.tc.outcome(run.xid), "Committed")


@case
def saga_code_hangs_if_no_wait_took_an_early_completion(s: Service) -> None:
    with hanging_at("entering charge") as fault:
        run = Order(s, refuse=("voucher", "charge"), fault=fault).start("complete")
    until("the run ends or hangs", lambda: run.show()["finished"] or run.show()["hung"])
    same(s.tc.status(run.xid), "RollbackFailed")


@case
def a_step_that_outlasts_the_deadline_is_cancelled_or_reported(s: Service) -> None:
    tc, note = hasty_coordinator(s.world), unique()
    with hanging_at("entering charge") as hang:
        bank = s.world.peer.on(lambda _: hang("entering charge"))
        start = s.saga(note, input={"note": note, "call": bank})
        xids = [
            tc.api("sagas", {"definition": start["definition"], "input": start["input"], "deadline_ms": 500})["xid"]
        ]
        if "saga_code" not in s.info.get("lacks", []):
            xids.append(Script(s, undoable("charge"), fault=hang).begin(deadline_ms=500).xid)
        for xid in xids:
            until("the run ends or hangs", lambda xid=xid: any(map(tc.api("sagas/" + xid).get, ("finished", "hung"))))
            run = tc.api("sagas/" + xid)
            assert run["finished"] or "still_running" in run["last_error"], run
    same({tc.outcome(xid) for xid in xids}, {"Rollbacked"})
