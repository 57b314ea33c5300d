"""Runs the table of TREATY_COMPAT in docs/operate/older-releases.md.

The table is the oracle. Each row has a probe, which tells whether a service has the row's behaviour,
or names the test that covers it for a program other than the test service.
"""

import json
import re
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from cases import FAIL, Service, block, case, catch, insert, runs_in, same, slow, sql, unique
from error_cases import wraps_a_conflict
from escape_cases import independent_call, unbound_call, write_beside_barrier
from lock_cases import keeps_a_lock
from mark_cases import (
    calls_read_only,
    hands_over_a_decline,
    keeps_a_conflict_after_another_write,
    refuses_an_unjoined_read,
)
from queue_cases import service_with
from saga_cases import Order, Script, hanging_at, hasty_coordinator, undoable
from swallowed_cases import swallowed_conflict
from tcc_cases import failing_try, repeats_a_try
from world import LIMIT_S, LONG, NEWEST, ROOT, Shell, fetch, until

VALUES = ["0.3", "0.4", "0.5", "0.6", "0.7", "0.8", "0.9"]
DEFAULT = "0.5"
LATE_S = 0.5  # well within a block's wait for unfinished work


class Row(NamedTuple):
    since: str
    behaviour: str
    programs: str


def table() -> list[Row]:
    page = Path(ROOT, "docs/operate/older-releases.md").read_text(encoding="utf-8")
    lines = (
        page.partition("| From | Behaviour | With a lower value | Programs |\n")[2]
        .partition("\n\n")[0]
        .splitlines()[1:]
    )
    return [
        Row(cells[1], cells[2], cells[4]) for line in lines for cells in [[cell.strip() for cell in line.split("|")]]
    ]


def attempt(s: Service, *steps: Any, **client: str) -> dict[str, Any] | None:
    """Returns the error of the steps."""
    status, answer = fetch(s.url + "/run", {"steps": steps, "client": client})
    same(status, 200)
    error: dict[str, Any] | None = answer["error"]
    return error


def fails_its_block(s: Service, work: Any, is_running: Callable[[], object], fail: Callable[[], object]) -> bool:
    """The work runs in a task, and fails after the block's code has ended."""
    timer = threading.Timer(LATE_S, fail)
    error = attempt(
        s,
        block(
            {"do": "task", "steps": [work]},
            s.meanwhile(lambda _: (until("the work runs", is_running), timer.start()) and None),
        ),
    )
    timer.join()
    assert not error or error["kind"] == "rolled_back", error
    return bool(error)


def late_call(s: Service) -> bool:
    arrived, release = threading.Event(), threading.Event()
    url = s.world.peer.on(lambda _: arrived.set() or release.wait(LIMIT_S) and (500, {}, b"{}"))
    return fails_its_block(s, {"do": "call", "url": url, "body": {}}, arrived.is_set, release.set)


def late_write(s: Service) -> bool:
    item, holder = unique(), Shell(s.world.url("treaty"))
    holder("BEGIN; " + insert(item))
    ((pid,),) = holder("SELECT pg_backend_pid()")
    waits = f"SELECT 1 FROM pg_stat_activity WHERE {pid} = ANY (pg_blocking_pids(pid))"
    # With psycopg2, the service runs Django's statements in a bound function, whose failure counts at every level.
    hook = "sqlalchemy-psycopg2" if "sqlalchemy-psycopg2" in s.info["hooks"] else next(iter(s.info["hooks"]))
    with holder.process:
        return fails_its_block(
            s,
            sql(hook, "auto", insert(item)),
            lambda: s.world.admin(waits),
            lambda: holder("COMMIT"),
        )


def other_start(s: Service) -> bool:
    note, url = unique(), s.world.peer.url + "/step"
    start = {
        "do": "saga",
        "business_key": note,
        "input": {"at": 1},
        "definition": {"name": note, "steps": [{"name": "one", "action": url}]},
    }
    s.run(start)
    error = attempt(s, start | {"input": {"at": 2}})
    assert not error or error["code"] == "idempotency_key_reused", error
    return bool(error)


def callees_conflict(s: Service) -> bool:
    url = s.world.peer.on(lambda request: (409, {"TX-Conflict": request.headers["TX-XID"]}, b"{}"))
    name = unique()
    s.run(block(catch({"do": "call", "url": url, "body": {}}), FAIL, name=name, attempts=2), error="application")
    return len(s.tc.named(name)) == 2


def repeated_call(s: Service) -> bool:
    note, entered, release = unique(), threading.Event(), threading.Event()
    hang = s.world.peer.on(lambda _: entered.set() or release.wait(LIMIT_S))
    with ThreadPoolExecutor(2) as pool:
        try:
            first = pool.submit(s.call, s.db, note, "action", note=note, call=hang)
            assert entered.wait(LIMIT_S)
            repeat = pool.submit(s.call, s.db, note, "action", note=note)
            same(s.call(s.db, note, "compensate", note=note)[0], 425)  # with every value
            time.sleep(LATE_S)
        finally:
            release.set()
    same((first.result(), s.effects(note)), ((200, {"did": "action"}), ["action"]))
    assert repeat.result()[0] == 425 or repeat.result() == first.result(), repeat.result()
    return repeat.result()[0] == 425


def hung_step(s: Service) -> bool:
    with hanging_at("entering charge") as hang:
        run = Script(s, undoable("charge"), fault=lambda point: run.points.count(point) == 1 and hang(point))
        run.begin()
        until(
            "the step is repeated or polled",
            lambda: run.show()["finished"] or run.path() and run.show()["run"]["path"][-1]["attempts"] > 3,
        )
        goes_on = run.points.count("entering charge") == 1
    same(run.tc.outcome(run.xid), "Committed")
    return goes_on


def early_completion(s: Service) -> bool:
    with hanging_at("entering charge") as fault:
        run = Order(s, refuse=("voucher", "charge"), fault=fault).start("complete")
    until("the run ends or hangs", lambda: run.show()["finished"] or run.show()["hung"])
    status = s.tc.status(run.xid)
    assert status in ("RollbackFailed", "Rollbacked"), status
    return status == "RollbackFailed"


def write_without_context(s: Service) -> bool:
    hook, item = next(iter(s.info["hooks"])), unique()
    error = attempt(s, {"do": "unbound", "steps": [sql(hook, "auto", insert(item))]})
    same(s.items(hook, item), set() if error else {item})
    return bool(error)


def missing_xid(s: Service) -> bool:
    hook, item = next(iter(s.info["hooks"])), unique()
    error = attempt(s, {"do": "bind", "steps": [sql(hook, "auto", insert(item))]})
    assert not error or "xid" in error["text"], error
    same(s.items(hook, item), set() if error else {item})
    return bool(error)


def queueing_attempt(s: Service) -> bool:
    xid, headers = s.run(block({"do": "call", "url": s.world.peer.url + "/", "body": {}}, attempts=2))
    return bool(headers.get("tx-queue") == xid)


def missing_receipt(s: Service) -> bool:
    error = attempt(s, block({"do": "call", "url": s.world.peer.on(lambda _: (200, {}, b"{}")), "body": {}}))
    assert not error or "without a receipt" in error["text"], error
    return bool(error)


def unjoined_write(s: Service) -> bool:
    hook, item = next(iter(s.info["hooks"])), unique()
    body = {"steps": [sql(hook, "auto", insert(item))], "client": {}}
    error = fetch(s.url + "/public/run", body, {"TX-XID": "orders:1:5", "TX-Call": "w" + "0" * 16})[1]["error"]
    assert not error or "does not join" in error["text"], error
    same(s.items(hook, item), set() if error else {item})
    return bool(error)


# Each key is a part of one row's behaviour.
PROBES: dict[str, Callable[[Service], bool]] = {
    "stay locked until the decision": keeps_a_lock,
    "the package's own error": wraps_a_conflict,
    "a call is still running": late_call,
    "a write in autocommit": late_write,
    "repeats a business key": other_start,
    "its callee met a lock conflict": callees_conflict,
    "with 425": repeated_call,
    "step's context": hung_step,
    "early completion": early_completion,
    "code that has no context": write_without_context,
    "missing or empty xid": missing_xid,
    "queues for that row": queueing_attempt,
    "swallows a failure": swallowed_conflict,
    "TCC try that meets": repeats_a_try,
    "asks for receipts": missing_receipt,
    "a route that does not join": unjoined_write,
    "An independent call": independent_call,
    "beside a barrier": write_beside_barrier,
    "has lost its context": unbound_call,
    "its callee has thrown": hands_over_a_decline,
    "refuses reads": refuses_an_unjoined_read,
    "swallows or replaces": keeps_a_conflict_after_another_write,
    "listed service cannot write": calls_read_only,
}
STRICT_TESTS = "tests/live/at/at_strict_test.c"
SESSION_TESTS = "tests/clients/python/session_test.py"
XA_TESTS = "tests/live/modes/xa_program_test.c"
ELSEWHERE = {
    "its request's session": (SESSION_TESTS, "test_only_the_outermost_block_acts_and_none_in_the_test_mode_or_below"),
    "leaves its own local transaction open": (
        "clients/python/tests/test_testing.py",
        "test_a_block_must_end_its_own_local_transaction",
    ),
    "its own idle caller": ("tests/clients/deadlock_cases.py", "a_wait_for_the_own_caller_fails_only_with_0_9"),
    "wrapped connection refuses": (STRICT_TESTS, "test_the_variables_decide_for_an_ordinary_handle"),
    "`treaty_at_wait_keys()`": (STRICT_TESTS, "test_a_read_by_key_waits_on_a_strict_handle"),
    "`on_try` runs": (STRICT_TESTS, "test_only_its_cancel_undoes_a_try"),
    "is marked as outside": (STRICT_TESTS, "test_an_outside_write_waits_for_an_undecided_row"),
    "`store_replication`": ("tests/live/script/cli_doctor.py", "a_right_setup_with_one_treatyd_is_safe"),
    "MikroORM's": ("tests/clients/frameworks/orms.test.mjs", "the hook alone is refused"),
    "refreshes an entity": (
        "tests/clients/java/src/openinview/Retries.java",
        "eachKindOfReadRefreshesAnEntityOfTheRequest",
    ),
    "a bare `false`": ("tests/clients/java/neighbours/run.py", "a_participant_that_returns_false_has_failed"),
    "load balancer resolves": ("tests/clients/java/neighbours/run.py", "a_balanced_name_must_be_listed"),
    "`@Scheduled`": ("tests/clients/java/neighbours/run.py", "listeners_and_scheduled_methods_start_outside"),
    "change its session": ("tests/clients/go/compiled_test.go", "TestABatchThatChangesItsSessionStillWaits"),
    "behind waiting DDL": ("tests/live/script/proxy_ddl.py", "a_check_that_ddl_blocks_is_a_conflict"),
    "`treaty_xa_connect()`": (XA_TESTS, "test_a_connection_has_the_settings_of_a_plain_one"),
    "second XA branch": (XA_TESTS, "test_a_second_branch_of_another_agent_is_told"),
    "XA branch that is still open": (XA_TESTS, "test_a_stalled_branch_loses_its_locks_or_is_named"),
    "`treaty_xa_end()`": (XA_TESTS, "test_disjoint_branches_commit"),
    "XA recovery": (XA_TESTS, "test_a_restored_branch_is_not_presumed_aborted"),
    "`ResponseWriter`": ("tests/clients/go/receipt_test.go", "TestASuccessInsideABlockWarnsOnce"),
    "error page": ("tests/clients/java/neighbours/run.py", "a_participants_call_fails_in_an_exception_handler"),
    "`afterCommit`": ("tests/clients/java/neighbours/run.py", "a_synchronization_waits_for_the_global_commit"),
    "`onError()`": ("tests/clients/grpc/grpc_cases.py", "a_status_waits_for_the_handlers_own_block"),
    "`@Retryable`": ("tests/clients/java/neighbours/run.py", "each_retry_has_its_own_transaction"),
    "bulkheads": ("tests/clients/java/neighbours/run.py", "breakers_and_bulkheads_keep_the_xid"),
    "`suspend`": ("tests/clients/java/neighbours/run.py", "deferred_work_is_refused"),
    "`setRollbackOnly()`": ("tests/clients/java/neighbours/run.py", "a_hidden_failure_rolls_back"),
    "tRPC": ("tests/clients/typescript/trpc.test.ts", "with 0.6, either side refuses a batch under an xid"),
    "OpenTelemetry": ("tests/clients/python/spec_test.py", "test_a_begin_joins_the_current_trace"),
    "without an xid waits": ("tests/live/capture/guard.py", "test_with_compat_0_6_a_job_outlasts_a_slow_holder"),
    "adds no lock against writers": (
        "tests/live/capture/renames.py",
        "test_a_rename_takes_the_locks_of_a_database_without_capture",
    ),
    "TREATY_EARLY_ON_COMMIT": (
        "tests/clients/python/undecided_test.py",
        "test_a_callee_refuses_any_other_callback_unless_it_is_listed",
    ),
    "`@TransactionalEventListener`": (
        "tests/clients/java/neighbours/run.py",
        "a_callee_refuses_a_listener_unless_it_is_listed",
    ),
    "open-in-view": (
        "tests/clients/java/src/defaults/Checks.java",
        "openInViewLosesNoChangeOfAnEntityThatARetryHasDetached",
    ),
    "member of a service role": ("tests/live/capture/service_role.py", "test_a_members_reads_wait_from_0_9_on"),
    "A Celery task": ("tests/clients/python/undecided_test.py", "test_a_callees_task_starts_only_after_the_commit"),
    "`on_commit()` in a block": ("tests/clients/python/work_test.py", "test_an_error_in_on_commit_undoes_the_block"),
    "`treaty tx resolve`": (
        "tests/live/script/dirty_rows.py",
        "test_a_script_of_0_4_resolves_while_the_service_is_stopped",
    ),
    "default privileges": (
        "tests/live/script/undo_tables.py",
        "test_a_role_under_row_level_security_is_told_its_grant_or_keeps_it",
    ),
    "read-only": (
        "tests/live/script/undo_tables.py",
        "test_compat_0_4_writes_to_a_primary_that_is_read_only_on_purpose",
    ),
    "an unsupported write": ("tests/live/script/proxy_strict.py", "compat_0_4_waits_with_locks_and_undoes_counters"),
    "id counter": ("tests/live/script/proxy_strict.py", "compat_0_4_waits_with_locks_and_undoes_counters"),
    "`TREATY_E_TIMEOUT`": ("tests/live/modes/barrier_claim_test.c", "test_with_compat_0_4_a_repeat_waits"),
}
# The name of each row in the packages, which spell it in their own case.
NAMES = {
    "its request's session": "renews_sessions",
    "the package's own error": "wraps_driver_errors",
    "leaves its own local transaction open": "fails_open_test_transactions",
    "its own idle caller": "relies_on_detector",
    "stay locked until the decision": "keeps_row_locks",
    "member of a service role": "inherits_waiting_reads",
    "`store_replication`": "accepts_local_store",
    "its callee has thrown": "hands_over_declines",
    "refuses reads": "refuses_unjoined_reads",
    "swallows or replaces": "fails_swallowed_conflicts",
    "listed service cannot write": "refuses_participant_writes",
    "MikroORM's": "refuses_shared_entity_managers",
    "refreshes an entity": "refreshes_loaded_entities",
    "a bare `false`": "fails_false_results",
    "load balancer resolves": "refuses_unlisted_names",
    "`@Scheduled`": "starts_listeners_outside",
    "change its session": "widens_batches_after_calls",
    "asks for receipts": "asks_for_receipts",
    "a route that does not join": "refuses_unjoined_writes",
    "An independent call": "refuses_independent_calls",
    "beside a barrier": "refuses_writes_beside_barrier",
    "has lost its context": "refuses_unbound_calls",
    "`ResponseWriter`": "watches_public_responses",
    "TCC try that meets": "retries_try_conflicts",
    "code that has no context": "refuses_unbound_writes",
    "missing or empty xid": "refuses_missing_xid",
    "queues for that row": "queues_for_rows",
    "swallows a failure": "fails_dropped_work",
    "OpenTelemetry": "joins_traces",
    "tRPC": "refuses_batches",
    "TREATY_EARLY_ON_COMMIT": "refuses_early_on_commit",
    "A Celery task": "holds_celery_tasks",
    "error page": "fails_handled_participant_calls",
    "`afterCommit`": "defers_synchronizations",
    "`onError()`": "rolls_back_error_statuses",
    "`@Retryable`": "begins_inside_retries",
    "bulkheads": "joins_circuit_breakers",
    "`suspend`": "refuses_deferred_work",
    "`setRollbackOnly()`": "rolls_back_handled_errors",
    "`@TransactionalEventListener`": "refuses_early_listeners",
    "open-in-view": "resets_loaded_entities",
    "its callee met a lock conflict": "retries_callee_conflicts",
    "with 425": "answers_repeats_at_once",
    "step's context": "detaches_step_context",
    "early completion": "hangs_on_early_completion",
    "`on_commit()` in a block": "defers_on_commit",
    "a call is still running": "fails_on_late_calls",
    "a write in autocommit": "fails_on_late_writes",
    "repeats a business key": "compares_saga_starts",
    "wrapped connection refuses": "refuses_unbound_writes",
    "`treaty_at_wait_keys()`": "waits_for_keys",
    "`on_try` runs": "runs_tries_outside",
    "is marked as outside": "outside_respects_locks",
    "waiting DDL": "conflicts_behind_waiting_ddl",
    "`treaty_xa_connect()`": "keeps_xa_settings",
    "A second XA branch": "refuses_second_xa_branch",
    "XA branch that is still open": "closes_open_xa_branch",
    "`treaty_xa_end()`": "frees_detached_xa_connection",
    "XA recovery": "leaves_forgotten_xa_branch",
    "Under capture, a": "spares_other_writers",
    "`treaty tx resolve`": "awaits_resolution",
    "default privileges": "revokes_default_privileges",
    "is [read-only]": "stops_on_read_only_servers",
    "an unsupported write": "bounds_wait_with_locks",
    "id counter": "keeps_id_counters",
    "`TREATY_E_TIMEOUT`": "bounds_wait_for_repeats",
}
C_FOLDERS = "base", "brokers", "proxy", "rm-agent", "tc"
C_PROGRAMS = r"libtreaty|[Tt]he (proxy|CLI)|`treaty at install`"
# Rows of the packages that C tests too: treatyd for a request's Treaty-Compat, and the doctor.
TESTED_FOR_PACKAGES = "repeats a business key", "asks for receipts"
# Each language's table, and the pattern of a name with the minor version of its first level.
SOURCES = {
    "C": ("base/conf/compat.c", r"\[(\w+)\] = COMPAT_0_(\d+)"),
    "Python": ("clients/python/src/treaty/_coordinator.py", r"(\w+) = _Since\((\d+)\)"),
    "Go": ("clients/go/internal/scope/compat.go", r"(\w+) += Behaviour\(Compat0(\d+)\)"),
    "TypeScript": ("clients/typescript/src/compat.ts", r"(\w+): COMPAT\['0\.(\d+)'\]"),
    "Java": ("clients/java/client/src/main/java/treaty/internal/Behaviour.java", r"(\w+)\(Compat\.V0_(\d+)\)"),
}


def decides(language: str, row: Row) -> bool:
    if language == "C":
        return bool(re.search(C_PROGRAMS, row.programs)) or any(key in row.behaviour for key in TESTED_FOR_PACKAGES)
    return language in re.findall(r"\w+", row.programs)


@case
def compat_table_matches_the_names_in_each_package(s: Service) -> None:
    for language, (path, pattern) in SOURCES.items():
        source = Path(ROOT, path).read_text(encoding="utf-8")
        declared = {(name.replace("_", "").lower(), "0." + minor) for name, minor in re.findall(pattern, source)}
        documented = {
            (
                next((name.replace("_", "") for key, name in NAMES.items() if key in row.behaviour), row.behaviour),
                row.since,
            )
            for row in table()
            if decides(language, row)
        }
        same((language, declared ^ documented), (language, set()))
    sources = [path for folder in C_FOLDERS for path in Path(ROOT, folder).rglob("*.[ch]") if path.stem != "compat"]
    same([path for path in sources if b"COMPAT_0_" in path.read_bytes()], [])  # all other C tests a name


@case
def compat_table_has_a_test_for_each_row(s: Service) -> None:
    rows, keys = table(), [*PROBES, *ELSEWHERE]
    matches = {row.behaviour: [key for key in keys if key in row.behaviour] for row in rows}
    same({behaviour: found for behaviour, found in matches.items() if len(found) != 1}, {})
    same(sorted(key for (key,) in matches.values()), sorted(keys))
    same([row for row in rows if row.since not in VALUES[1:]], [])
    for path, name in ELSEWHERE.values():
        assert name in Path(ROOT, path).read_text(encoding="utf-8"), f"{path} lacks {name}"


@case
def compat_takes_only_its_own_values(s: Service) -> None:
    for value in ("0.3", "0.4", "0.5"):  # 0.6 would stay on in the process
        s.run(block(), compat=value)
    for value in ("0.2", "0.99", "0.6.0", "0.60", "6"):
        s.run(block(), compat=value, error="other")
        assert "TREATY_COMPAT" in s.error["text"], s.error


@slow
@runs_in("direct")
def the_coordinators_url_alone_selects_the_level(s: Service) -> None:
    """clients/address_cases.txt has the precedence. The role is not strict, so a refusal is the package's own."""
    env = {"POSTGRESQL_PROXY_URL": s.world.url("treaty"), "TREATY_COMPAT": None, "TREATY_SERVER": None}
    if s.language == "java":  # that file covers the variable, but not Spring's property
        env["SPRING_APPLICATION_JSON"] = json.dumps({"treaty.coordinator-url": s.tc.url})
    else:
        env["TREATY_COORDINATOR_URL"] = s.tc.url
    with service_with(s, "url", env) as service:
        # The first probe is a callee's, before the service has begun a block.
        probes = keeps_a_lock, write_without_context, refuses_an_unjoined_read, missing_receipt
        same([probe.__name__ for probe in probes if not probe(service)], [])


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


def deviations(s: Service, value: str, rows: list[Row]) -> list[str]:
    found = []
    for row in rows:
        probe = next((probe for key, probe in PROBES.items() if key in row.behaviour), None)
        if not probe or s.language == "java" and probe in (hung_step, early_completion):  # it has no sagas as code
            continue
        # A package that the row does not name has its behaviour with every value.
        expected = s.language not in row.programs.lower() or VALUES.index(value) >= VALUES.index(row.since)
        if probe(s) != expected:
            found.append(f"{value} should {'' if expected else 'not '}have: {row.behaviour}")
    return found


@slow
@runs_in("direct")
def compat_values_change_what_the_table_says(s: Service) -> None:
    def check(value: str | None) -> list[str]:
        # The role is not strict, so a refusal is the package's own.
        env = {"POSTGRESQL_PROXY_URL": s.world.url("treaty"), "TREATY_COMPAT": value}
        with service_with(s, str(value), env) as service:
            found = deviations(service, value if value in VALUES else DEFAULT, table())
            if value == "0.4":
                a_step_that_outlasts_the_deadline_is_cancelled_or_reported(service)
            if not value:  # the option reaches code that belongs to no client
                service.run(block(), compat="0.6")
                found += deviations(
                    service, "0.6", [row for row in table() if row.since == "0.6" and "`retry`" not in row.behaviour]
                )
                # The default client keeps its level, so this one has the option.
                service.run(block(failing_try(service), attempts=2), compat="0.6", error="rolled_back")
            return found

    hasty_coordinator(s.world)  # before the threads share it
    values = [None, *VALUES] if LONG else [] if s.language == "java" else [None, "0.3", "0.4", NEWEST]
    if s.language == "java":  # it ignores an unknown value, as 0.5.0 did
        values.append("0.99")
    with ThreadPoolExecutor(2) as pool:
        found = [text for texts in pool.map(check, values) for text in texts]
    assert not found, json.dumps(found, indent=1)
