"""The shared cases for stored results, and for the order of try, confirm and cancel."""

import json
import os
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from cases import Service, adapter_case, case, same, unique
from queue_cases import service_with
from replica import replica_of, start_replica
from world import LIMIT_S, fetch, until


@adapter_case
def barrier_keeps_the_ledger_balanced_when_responses_are_lost_and_repeated(s, db):
    """Each delivery of `hold` draws another ticket, which the participant books and returns.
    The next step and the compensations must get the ticket that was booked."""
    attempts = Counter()

    def deliver(query, data):
        ticket = data.get("note") or unique()
        return fetch(f"{s.participant(db)}?{query}", {"note": ticket, "result": {"ticket": ticket}})

    def network(request):
        query, data = urlsplit(request.path).query, json.loads(request.body)
        with ThreadPoolExecutor(data["copies"]) as pool:
            copies = [pool.submit(deliver, query, data) for _ in range(data["copies"])]
        status, answer = copies[-1].result()
        attempts[query] += 1
        if attempts[query] <= data["losses"]:
            return (200, {"Content-Length": 99}, b"") if attempts[query] == 1 else (504, {}, b"")
        return status, {"TX-Receipt": "participant"}, json.dumps(answer).encode()

    url, refuse = s.world.peer.on(network), s.world.peer.on(lambda _: (409, {}, b"{}"))
    runs = {}
    for losses, copies in ((1, 1), (0, 3), (2, 2)):
        faults = {"losses": losses, "copies": copies}
        booked = faults | {"note": "$.[hold].ticket ?: 'lost'"}
        steps = [
            {"name": name, "action": url, "input": data, "compensation": url, "compensation_input": booked}
            for name, data in (("hold", faults), ("pay", booked))
        ]
        for outcome, last in (("Committed", []), ("Rollbacked", [{"name": "no", "action": refuse}])):
            runs[s.tc.api("sagas", {"definition": {"name": unique(), "steps": steps + last}})["xid"]] = outcome
    for xid, outcome in runs.items():
        same(s.tc.outcome(xid), outcome)
        ledger = s.world.sql[db](f"SELECT op, note FROM effects WHERE gid = '{xid}' ORDER BY op")
        ops = ["action"] * 2 + ["compensate"] * 2 * (outcome == "Rollbacked")
        same(ledger, [(op, ledger[0][1]) for op in ops])


@adapter_case
def barrier_replays_any_json_value(s, db):
    for result in ({"text": "ä€😀\0 ' \" \\ %s ? :v0 {}", "long": "x" * 70000}, [2**62 + 1], 0, False, ""):
        note = unique()
        first, second = (s.call(db, note, "try", note=note, result=given) for given in (result, "second"))
        if result is False and s.language == "java":  # it has failed, and so stores nothing
            same((first[0], first[1]["error"], second), (500, "ReturnedFalse", (200, "second")))
        else:
            same([first, second], [(200, result)] * 2)


@case
def barrier_stores_nothing_for_a_refusal_or_an_error(s, db):
    note = unique()
    same([s.call(db, note, "action", note=note, **{how: ["action"]})[0] for how in ("refuse", "fail")], [409, 500])
    for table in ("barrier", "barrier_result"):
        same(s.world.sql[db](f"SELECT op FROM {table} WHERE gid = '{note}'"), [])


@case
def barrier_shares_its_table_with_programs_that_store_no_results(s, db):
    note = unique()
    s.call(db, note, "action", note=note, result=1)
    s.world.sql[db](f"DELETE FROM barrier WHERE gid = '{note}'")  # their purge
    same([s.call(db, note, "action", note=note, result=n) for n in (2, 3)], [(200, 2)] * 2)
    s.world.sql[db](f"DELETE FROM barrier_result WHERE gid = '{note}'")  # as after their action
    same(s.call(db, note, "action", note=note), (200, {}))


@adapter_case
def barrier_creates_a_missing_result_table(s, db):
    note = unique()
    s.call(db, unique(), "action", note="first")
    s.world.sql[db]("DROP TABLE barrier_result")
    same((s.call(db, note, "action", note=note)[0], s.effects(note, db)), (500, []))
    same([s.call(db, note, "action", note=note, result=n) for n in (1, 2)], [(200, 1)] * 2)


@case
def barrier_runs_only_one_of_confirm_and_cancel(s, db):
    for first, second in (("cancel", "confirm"), ("confirm", "cancel")):
        note = unique()
        same(
            [s.call(db, note, op, note=note)[0] for op in ("try", first, second, second, first)],
            [200, 200, 409, 409, 200],
        )
        same(s.effects(note, db), [first, "try"])
    note = unique()
    same([s.call(db, note, op, note=note)[0] for op in ("cancel", "confirm")], [200, 409])
    same(s.effects(note, db), [])
    rows = s.world.sql[db](f"SELECT op, reason FROM barrier WHERE gid = '{note}' ORDER BY op")
    same(rows, [("cancel", "cancel"), ("try", "cancel")])


@case
def barrier_lets_unrelated_branches_overlap_under_serializable(s):
    """Neighbouring xids share an index page, so a read of the table before the insert would make them conflict."""
    sql, role, url = s.world.sql["postgresql"], "role" + unique(), urlsplit(s.world.urls["postgresql"])
    sql(f'CREATE ROLE "{role}" LOGIN SUPERUSER')
    sql(f'ALTER ROLE "{role}" SET default_transaction_isolation = serializable')
    sql(f'ALTER ROLE "{role}" SET enable_seqscan = off')  # as for a table of a real size
    env = {"POSTGRESQL_URL": url._replace(netloc=f"{role}@{url.hostname}:{url.port}").geturl()}
    # The work fails at any other isolation level.
    work = ["SELECT 1 / CAST(current_setting('transaction_isolation') = 'serializable' AS int)"]
    with service_with(s, "serializable", env) as strict, ThreadPoolExecutor(3) as pool:

        def start(note, op):
            entered, release = threading.Event(), threading.Event()
            hold = s.world.peer.on(lambda _: entered.set() or release.wait(LIMIT_S))
            call = pool.submit(strict.call, "postgresql", note, op, note=note, work=work, call=hold)
            until("the work runs", lambda: entered.is_set() or call.done())
            return release, call

        for ops in ("try", "confirm"), ("try", "cancel"), ("action", "compensate"):
            prefix = unique()
            notes = [prefix + letter for letter in "abc"]
            for op in ops:
                running = [start(note, op) for note in notes]
                # PostgreSQL fails the middle one of a chain of conflicts if the last one commits first.
                statuses = [release.set() or call.result()[0] for release, call in reversed(running)]
                same((op, statuses), (op, [200] * 3))
            same([s.effects(note, "postgresql") for note in notes], [sorted(ops)] * 3)


@case
def barrier_makes_confirm_wait_for_a_running_try_or_cancel(s, db):
    def confirm_during(op, note):
        confirms = []
        with ThreadPoolExecutor(1) as pool:

            def confirm(_):
                confirms.append(pool.submit(s.call, db, note, "confirm", note=note))
                time.sleep(0.1)  # either order must give the same result

            same(s.call(db, note, op, note=note, call=s.world.peer.on(confirm))[0], 200)
        return confirms[0].result()[0], s.effects(note, db)

    same(confirm_during("try", unique()), (200, ["confirm", "try"]))
    note = unique()
    s.call(db, note, "try", note=note)
    same(confirm_during("cancel", note), (409, ["cancel", "try"]))


@adapter_case
def barrier_is_not_held_up_by_hung_work_when_it_is_repeated_or_a_replica_starts(s):
    note, entered, release = unique(), threading.Semaphore(0), threading.Event()
    hang = s.world.peer.on(lambda _: entered.release() or release.wait(3 * LIMIT_S))
    dbs = [db for db in s.info["barriers"] if db != "sqlite"]
    with ThreadPoolExecutor(len(dbs)) as pool:
        try:
            hung = [pool.submit(s.call, db, note, "action", note=note, call=hang) for db in dbs]
            assert all(entered.acquire(timeout=LIMIT_S) for _ in dbs)
            replica = start_replica(s)  # it creates the tables
            for db in dbs:
                # On MySQL a replica waits a second for the row.
                for service, repeats in ((s, 6), (replica, 6 if db == "postgresql" else 1)):
                    same({service.call(db, note, op, note=note)[0] for op in ("action", "compensate") * repeats}, {425})
                same([service.call(db, unique(), "action", note="other")[0] for service in (s, replica)], [200, 200])
            assert not any(call.done() for call in hung)
        finally:
            release.set()
    for db, call in zip(dbs, hung, strict=True):
        same([call.result(), replica.call(db, note, "action", note=note)], [(200, {"did": "action"})] * 2)
        same(s.effects(note, db), ["action"])


@case
def barrier_lets_other_branches_work_during_phase_two(s):
    for first, second in (("try", "confirm"), ("try", "cancel"), ("action", "compensate")):
        note = unique()
        other = note + "z"  # beyond the gaps that MariaDB locks
        s.call("mysql", note, first, note=note)
        meanwhile = s.world.peer.on(lambda _, other=other: s.call("mysql", other, "try", note=other)[0])
        same(s.call("mysql", note, second, note=note, call=meanwhile)[0], 200)
        same(s.effects(other, "mysql"), ["try"])


@case
def barrier_hangs_a_branch_that_is_confirmed_without_a_try(s, db):
    note, xid, url = unique(), s.tc.begin(), s.participant(db)
    s.tc.api(f"transactions/{xid}/branches", {"mode": "TCC", "confirm": url, "cancel": url, "data": {"note": note}})
    s.tc.api(f"transactions/{xid}/commit", {})
    until("the branch hangs", lambda: s.tc.status(xid) == "CommitFailed")
    assert "no successful try" in json.dumps(s.tc.api("transactions/" + xid))
    same((s.effects(note, db), s.world.sql[db](f"SELECT op FROM barrier WHERE gid = '{xid}'")), ([], []))


EARLY_COMMITS = (("postgresql", "COMMIT"), ("mysql", "COMMIT"), ("mysql", "BEGIN"))


@adapter_case
def barrier_gives_no_verdict_on_work_that_committed_and_then_failed(s):
    failures = (
        ([], "try", "refuse", ["confirm", "cancel"]),
        ([], "action", "fail", ["compensate"]),
        (["try"], "confirm", "fail", ["cancel"]),
        (["try"], "cancel", "fail", ["confirm"]),
    )
    for i, (db, end) in enumerate(EARLY_COMMITS):
        for before, op, how, later in failures if os.environ.get("LONG") else failures[i :: len(EARLY_COMMITS)]:
            note = unique()
            for earlier in before:
                s.call(db, note, earlier, note=note)
            same(s.call(db, note, op, note=note, work=[end], **{how: [op]})[0], 500)
            same({s.call(db, note, other, note=note)[0] for other in (op, *later)}, {500})
            same(s.effects(note, db), sorted([*before, op]))
            # The repair that the manual describes.
            s.world.sql[db](f"DELETE FROM effects WHERE gid = '{note}' AND op = '{op}'")
            s.world.sql[db](f"DELETE FROM barrier WHERE gid = '{note}' AND reason = 'partial'")
            same((s.call(db, note, op, note=note)[0], s.effects(note, db)), (200, sorted([*before, op])))
        note = unique()
        (xid,) = s.run(s.message(db, note, {"do": "fail"}) | {"work": [end]}, error="unknown")
        same((s.tc.outcome(xid), s.effects(note, db)), ("Rollbacked", ["sent"]))


@case
def barrier_accepts_work_that_committed_and_succeeded(s):
    for db, end in EARLY_COMMITS:
        note = unique()
        same([s.call(db, note, op, note=note, work=[end])[0] for op in ("try", "try", "cancel")], [200] * 3)
        same(s.effects(note, db), ["cancel", "try"])


@case
def barrier_keeps_the_row_of_a_duplicate_that_overtook_failed_work(s):
    replica = replica_of(s)
    for db in ("postgresql", "mysql"):
        note = unique()
        duplicate = s.world.peer.on(lambda _, db=db, note=note: replica.call(db, note, "try", note=note)[0])
        same(s.call(db, note, "try", note=note, work=["ROLLBACK"], call=duplicate, fail=["try"])[0], 500)
        same(s.effects(note, db), ["try"])
        same((s.call(db, note, "try", note=note)[0], s.effects(note, db)), (200, ["try"]))


@case
def barrier_flushes_its_commit_and_keeps_a_stronger_setting(s: Service) -> None:
    """A deferred trigger sees the setting with which each work commits."""
    db, admin = "postgresql", s.world.sql["postgresql"]
    admin(
        "CREATE TABLE commits (note text, op text, setting text);"
        " CREATE FUNCTION record_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN"
        " INSERT INTO commits VALUES (NEW.note, NEW.op, current_setting('synchronous_commit')); RETURN NULL; END $$;"
        " CREATE CONSTRAINT TRIGGER record_commit AFTER INSERT ON effects INITIALLY DEFERRED"
        " FOR EACH ROW EXECUTE FUNCTION record_commit()"
    )
    try:
        for setting, expected in ("off", "on"), ("remote_apply", "remote_apply"):
            admin(f"ALTER ROLE CURRENT_USER SET synchronous_commit = {setting}")
            note = unique()
            with service_with(s, setting, {}) as other:
                same([other.call(db, note, op, note=note)[0] for op in ("try", "confirm")], [200, 200])
                (xid,) = other.run(s.message(db, note))  # treatyd may call only the first service
                same(s.tc.outcome(xid), "Committed")
            found = admin(f"SELECT op, setting FROM commits WHERE note = '{note}' AND op <> 'action' ORDER BY op")
            same(found, [(op, expected) for op in ("confirm", "sent", "try")])
    finally:
        admin("ALTER ROLE CURRENT_USER RESET synchronous_commit")
        admin("DROP TRIGGER record_commit ON effects; DROP FUNCTION record_commit; DROP TABLE commits")
