"""The cases of a hook that reaches PostgreSQL without a proxy. direct_world.py has their tables and functions."""

import itertools
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import ANY

from cases import (
    BRIEFLY_MS,
    FAIL,
    READ,
    Service,
    about_probes,
    block,
    catch,
    check_all,
    direct_case,
    insert,
    lose_request,
    lose_response,
    needs,
    pooled_case,
    problem,
    runs_in,
    same,
    slow,
    sql,
    unique,
)
from world import LONG, Relay, fetch, until

Step = dict[str, Any]
Forward = Callable[[], Any]
LOCALS = ("auto", "commit")
GATE = "SELECT gate()"
UNDECIDED = ["SET LOCAL treaty.reads = 'undecided'"]  # for cases about the wait of locking reads
HIDDEN_WRITES = (
    "SELECT put('{}')",
    "/* a report */ select n FROM put('{}') AS n",
    "CALL store('{}')",
    "WITH new AS (INSERT INTO items (id) VALUES ('{}') RETURNING id) SELECT * FROM new",
    "DO $$ BEGIN PERFORM put('{}'); END $$",
    "INSERT INTO postponed VALUES ('{}')",
)


def put(item: str) -> str:
    return f"SELECT put('{item}')"


def check_both_outcomes(s: Service, hook: str, local: str, statements: list[str], kept: list[str]) -> None:
    """The statements insert the items `kept`, whose names follow the prefix {}, and a rollback removes them."""
    for decision in ("rollback", "commit"):
        p, seen = unique(), []
        xid, *_ = s.run(
            block(
                sql(hook, local, *(text.replace("{}", p) for text in statements)),
                s.meanwhile(lambda _, p=p, seen=seen: seen.append(s.items(hook, p))),
                *[FAIL] * (decision == "rollback"),
            ),
            error="application" if decision == "rollback" else None,
        )
        written = {p + name for name in kept}
        same(
            (seen, s.tc.outcome(xid), s.items(hook, p)),
            ([written], *(("Committed", written) if decision == "commit" else ("Rollbacked", set()))),
        )


def check_pool_is_usable(s: Service, hook: str) -> None:
    """No connection is left in a local transaction, and each one still works."""
    until(
        "no local transaction is open",
        lambda: (
            not s.world.admin(
                "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND usename = 'shop'"
                " AND state LIKE 'idle in transaction%'"
            )
        ),
        5,
    )
    p = unique()
    s.run(
        sql(hook, "auto", insert(p + "a")),
        block(sql(hook, "commit", insert(p + "b")), sql(hook, "auto", insert(p + "c"))),
    )
    same(s.items(hook, p), {p + "a", p + "b", p + "c"})


def callee_succeeds(s: Service, xid: str, step: Step, **client: Any) -> bool:
    """The middleware may replace the response with a 500."""
    status, answer = fetch(s.url + "/run", {"steps": [step], "client": client}, {"TX-XID": xid})
    assert status in (200, 500), (status, answer)
    return status == 200 and not answer["error"]


def branches(s: Service, xid: str) -> int:
    return len(s.tc.api("transactions/" + xid)["branches"])


# Statements


@pooled_case
def a_hidden_write_follows_its_global_transaction(s: Service, hook: str) -> None:
    for local in LOCALS:
        check_both_outcomes(
            s,
            hook,
            local,
            [text.replace("{}", "{}" + str(i)) for i, text in enumerate(HIDDEN_WRITES)],
            [str(i) for i in range(len(HIDDEN_WRITES))],
        )


@pooled_case
def retry_repeats_a_block_that_a_drain_has_refused(s: Service, hook: str) -> None:
    for local in LOCALS:
        p, leases = unique(), ["0s", "1min"]
        pause = s.meanwhile(lambda _, leases=leases: s.world.admin(f"SELECT treaty_at.pause('case', '{leases.pop()}')"))
        refused, repeated = (
            xid for xid in s.run(block(pause, sql(hook, local, insert(p)), attempts=2)) if isinstance(xid, str)
        )
        same((s.tc.outcome(refused), s.tc.outcome(repeated), s.items(hook, p)), ("Rollbacked", "Committed", {p}))
    check_pool_is_usable(s, hook)


@direct_case
def a_rollback_restores_updated_and_deleted_rows(s: Service, hook: str) -> None:
    for local in LOCALS:
        p = unique()
        s.world.admin(f"INSERT INTO items VALUES ('{p}a', 1), ('{p}b', 2)")
        work = sql(
            hook, local, f"UPDATE items SET n = n + 10 WHERE id = '{p}a'", f"DELETE FROM items WHERE id = '{p}b'"
        )
        for steps, rows in (([work, FAIL], [("1",), ("2",)]), ([work], [("11",)])):
            (xid,) = s.run(block(*steps), error="application" if FAIL in steps else None)
            s.tc.outcome(xid)
            same(s.world.admin(f"SELECT n FROM items WHERE id LIKE '{p}%' ORDER BY id"), rows)


@direct_case
def only_a_local_commit_that_wrote_registers_a_branch(s: Service, hook: str) -> None:
    p, relay = unique(), Relay(s.tc)
    (xid,) = s.run(
        block(
            sql(hook, "auto", READ, f"DELETE FROM items WHERE id = '{p}'"),
            sql(hook, "commit", READ),
            sql(hook, "rollback", insert(p), put(p + "a")),
        ),
        coordinator_url=[relay.url],
    )
    same((relay.seen, s.tc.outcome(xid), s.items(hook, p)), (["transactions", "commit"], "Committed", set()))
    relay = Relay(s.tc)
    s.run(block(sql(hook, "commit", insert(p), put(p + "a"))), coordinator_url=[relay.url])
    same(relay.seen, ["transactions", "branches", "commit"])


@pooled_case
def savepoints_keep_the_local_transaction_joined(s: Service, hook: str) -> None:
    a, b, c = (insert("{}" + name) for name in "abc")
    check_all(
        check_both_outcomes,
        s,
        [
            (hook, "commit", *shape)
            for shape in (
                (["SAVEPOINT one", a, "ROLLBACK TO SAVEPOINT one", b], ["b"]),
                ([a, "SAVEPOINT one", b, "rollback to one", c, "RELEASE one"], ["a", "c"]),
                (["SAVEPOINT one", "ROLLBACK TO one", a, "ROLLBACK TO one"], []),
                ([a, "SAVEPOINT one", "ROLLBACK TO one", b, "ROLLBACK TO one"], ["a"]),
                (["SAVEPOINT one", a, "ROLLBACK WORK TO one"], []),
            )
        ],
    )


@direct_case
def a_local_transaction_can_set_its_isolation_level(s: Service, hook: str) -> None:
    check_both_outcomes(
        s,
        hook,
        "commit",
        [
            "SET LOCAL statement_timeout = '1min'",
            "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ",
            "INSERT INTO items (id) VALUES ('{}' || current_setting('transaction_isolation'))",
        ],
        ["repeatable read"],
    )
    (xid,) = s.run(block(sql(hook, "commit", "SET TRANSACTION READ ONLY", READ)))
    same(s.tc.outcome(xid), "Committed")


@direct_case
def a_chained_local_transaction_joins_again(s: Service, hook: str) -> None:
    a, b = insert("{}a"), insert("{}b")
    check_all(
        check_both_outcomes,
        s,
        [
            (hook, "commit", [a, "COMMIT AND CHAIN", b], ["a", "b"]),
            (hook, "commit", [a, "ROLLBACK AND CHAIN", b], ["b"]),
        ],
    )


@direct_case
def transaction_control_inside_a_text_is_refused_before_it_is_sent(s: Service, hook: str) -> None:
    """The texts lift the role's strictness, so only the hook can stop their writes."""

    def check_text(s: Service, local: str, text: str) -> None:
        p = unique()
        (xid,) = s.run(
            block(sql(hook, local, text.replace("{}", f"SET LOCAL treaty.strict = off; {insert(p)}"))), error=ANY
        )
        same((s.error is not None, s.tc.outcome(xid), s.items(hook, p)), (True, "Rollbacked", set()))

    check_all(
        check_text,
        s,
        [
            (local, text)
            for local in LOCALS
            for text in (
                "SELECT 1; COMMIT; {}; COMMIT",
                "ROLLBACK; {}; END",
                "SELECT ';' /* ' */;\n-- '\nabort; {}; commit",
                "SELECT E'\\'', $a$ ' $$ $a$ AS \"'\"; /* /* */ ' */ END; {}; END",
                "PREPARE TRANSACTION 'escaped'",
            )
        ],
    )
    same(s.world.admin("SELECT gid FROM pg_prepared_xacts"), [])
    check_pool_is_usable(s, hook)


@direct_case
def transaction_control_inside_a_string_or_comment_is_only_text(s: Service, hook: str) -> None:
    for local in LOCALS:
        check_both_outcomes(
            s,
            hook,
            local,
            [
                insert("{}a; COMMIT; "),
                "SELECT put($x${}b; COMMIT; $x$)",
                "SELECT put(E'{}c\\'; END; ')",
                "SELECT put('{}d') AS \"; COMMIT; \" /* /* */ ; COMMIT; */ -- ; COMMIT;",
                "SELECT CASE WHEN true THEN put('{}e') END;",
            ],
            ["a; COMMIT; ", "b; COMMIT; ", "c'; END; ", "d", "e"],
        )


@pooled_case
def a_deferred_constraint_fails_before_the_registration(s: Service, hook: str) -> None:
    for local in LOCALS:
        p, relay = unique(), Relay(s.tc)
        (xid,) = s.run(
            block(sql(hook, local, f"INSERT INTO deferred SELECT '{p}' FROM put('{p}'), generate_series(1, 2)")),
            error="database",
            coordinator_url=[relay.url],
        )
        same(
            (s.error["code"], "branches" in relay.seen, s.tc.outcome(xid), s.items(hook, p)),
            ("23505", False, "Rollbacked", set()),
        )
    check_pool_is_usable(s, hook)


@direct_case
def a_write_that_cannot_be_undone_is_refused(s: Service, hook: str) -> None:
    for local in LOCALS:
        for text in (
            "CREATE TABLE escaped (id int)",
            "SELECT lo_from_bytea(0, 'escaped')",
            "NOTIFY escaped",
            "SELECT pg_notify('escaped', '')",
        ):
            s.run(block(sql(hook, local, text)), error="database")
            same(s.error["code"], "0A000")
    same(s.world.admin("SELECT to_regclass('escaped') IS NULL, count(*) FROM pg_largeobject"), [("t", "0")])
    check_pool_is_usable(s, hook)


@direct_case
def a_held_row_is_a_conflict_and_autocommit_outlasts_its_rollback(s: Service, hook: str) -> None:
    p, holder = unique(), s.tc.begin()
    add = f"UPDATE items SET n = n + 1 WHERE id = '{p}'"
    s.world.admin(insert(p))
    s.run(sql(hook, "auto", add, add), xid=holder)
    s.run(block(sql(hook, "commit", "SET LOCAL treaty.lock_wait = '20ms'", add)), error=ANY)
    assert s.error and (s.error["kind"] == "conflict" or s.error["code"] == "40001"), s.error
    with ThreadPoolExecutor(1) as pool:
        waiter = pool.submit(s.run, block(sql(hook, "auto", add)))
        s.world.await_session("wait_event = 'PgSleep'")
        same(s.tc.decide(holder, "rollback"), "Rollbacked")
        same(s.tc.outcome(waiter.result()[0]), "Committed")
    same(s.world.admin(f"SELECT n FROM items WHERE id = '{p}'"), [("1",)])


# Locking reads


def deposit(s: Service, hook: str) -> tuple[str, str]:
    """Returns an item whose n has gone from 100 to 1000, and the undecided transaction that did that."""
    p, holder = unique(), s.tc.begin()
    s.world.admin(f"INSERT INTO items VALUES ('{p}', 100)")
    s.run(sql(hook, "auto", f"UPDATE items SET n = n + 900 WHERE id = '{p}'"), xid=holder)
    return p, holder


def meets_conflict(s: Service, step: Step) -> bool:
    """Runs a block. Several threads may call this."""
    error = fetch(s.url + "/run", {"steps": [block(step)], "client": {}})[1]["error"]
    assert not error or error["kind"] == "conflict" or error["code"] == "40001", error
    return bool(error)


@pooled_case
def a_rival_lends_only_a_deposit_that_is_decided(s: Service, hook: str) -> None:
    def check_rival(s: Service, clause: str, level: str, decision: str) -> None:
        p, holder = deposit(s, hook)
        source = f"FROM items WHERE id = '{p}' {clause}"
        lend = (
            sql(hook, "auto", f"INSERT INTO items SELECT '{p}loan', n {source}")
            if level == "auto"
            else sql(
                hook,
                "commit",
                f"SET TRANSACTION ISOLATION LEVEL {level}",
                f"SELECT set_config('shop.n', n || '', true) {source}",
                f"INSERT INTO items VALUES ('{p}loan', CAST(current_setting('shop.n') AS int))",
            )
        )
        with ThreadPoolExecutor(1) as pool:
            rival = pool.submit(meets_conflict, s, lend)
            until(
                "the rival waits",
                lambda: (
                    rival.done()
                    or s.world.admin("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND usename = 'shop'")
                ),
            )
            s.tc.decide(holder, decision)
        # The rival alone would lend the balance. Only one that must give way to an undo, and is not repeated, may fail.
        balance = [("1000" if decision == "commit" else "100",)]
        assert not rival.result() or (decision == "rollback" and level != "auto"), "a needless conflict"
        same(s.world.admin(f"SELECT n FROM items WHERE id LIKE '{p}%'"), balance * (1 if rival.result() else 2))

    rivals = list(
        itertools.product(
            ("FOR UPDATE", "FOR NO KEY UPDATE", "FOR SHARE", "FOR KEY SHARE"),
            ("auto", "READ COMMITTED", "REPEATABLE READ"),
            ("rollback", "commit"),
        )
    )
    # The hook may repeat this one just as the undo commits, and FOR KEY SHARE does not protect n from that.
    rivals.remove(("FOR KEY SHARE", "auto", "rollback"))
    check_all(check_rival, s, rivals if LONG else rivals[::7])


@direct_case
@about_probes
def only_a_locking_statement_waits_for_the_locked_rows(s: Service, hook: str) -> None:
    """A view has locked the undecided row, so each wait that the hook sends is a conflict."""

    def check_texts(s: Service, waits: bool, *texts: str) -> None:
        same(meets_conflict(s, sql(hook, "commit", *UNDECIDED, "SET LOCAL treaty.lock_wait = '1ms'", *texts)), waits)

    p, holder = deposit(s, hook)
    hidden, none, row = (
        f"SELECT n FROM locked_items WHERE id = '{p}'",
        "SELECT n FROM items WHERE false",
        f"SELECT n FROM items WHERE id = '{p}'",
    )
    check_all(
        check_texts,
        s,
        [
            *(
                (True, hidden, text)
                for text in (
                    none + " for/* /* */ */no--\nKey\tupdate OF items",
                    f"WITH a AS ({none} FOR SHARE SKIP LOCKED) TABLE a",
                    f"DO $$ BEGIN PERFORM FROM ({none} FOR -- x\n UPDATE) a; END $$",
                )
            ),
            (True, f"PREPARE s{p} AS {none}", hidden, f"EXECUTE s{p}"),
            (True, f"DECLARE c CURSOR FOR {row} FOR KEY SHARE", "MOVE c"),
            (True, "SAVEPOINT one", f"DECLARE c CURSOR FOR {row} FOR UPDATE", "RELEASE one", "FETCH c"),
            (False, f"DECLARE c CURSOR FOR {row} FOR UPDATE", hidden),
            (
                False,
                hidden,
                f"DECLARE c CURSOR FOR {row}",
                "FETCH c",
                "DO $$ BEGIN END $$",
                insert(p + "a"),
                "SELECT 'FOR UPDATE', $$ FOR SHARE $$ AS \"FOR UPDATE\" /* FOR UPDATE */ -- FOR UPDATE",
                "SELECT 1 AS for_update",
            ),
        ],
    )
    s.run(sql(hook, "commit", row + " FOR UPDATE"), xid=holder)
    same(s.tc.decide(holder, "rollback"), "Rollbacked")
    check_pool_is_usable(s, hook)


# The registration


@direct_case
def the_local_commit_waits_for_the_registration(s: Service, hook: str) -> None:
    for local in LOCALS:
        p, seen = unique(), []

        def delay(forward: Forward, p: str = p, seen: list[set[str]] = seen) -> Any:
            response = forward()
            time.sleep(0.05)
            seen.append(s.items(hook, p))
            return response

        (xid,) = s.run(block(sql(hook, local, put(p))), coordinator_url=[Relay(s.tc, branches=[delay]).url])
        same((seen, s.tc.outcome(xid), s.items(hook, p)), ([set()], "Committed", {p}))


@direct_case
def a_rollback_that_overtakes_the_local_commit_undoes_it(s: Service, hook: str) -> None:
    for local in LOCALS:
        p, xid = unique(), s.tc.begin()

        def overtake(forward: Forward, xid: str = xid) -> Any:
            response = forward()
            s.tc.api(f"transactions/{xid}/rollback", {"wait_ms": 100})
            return response

        callee_succeeds(s, xid, block(sql(hook, local, put(p))), coordinator_url=[Relay(s.tc, branches=[overtake]).url])
        same((s.tc.outcome(xid), s.items(hook, p)), ("Rollbacked", set()))


@direct_case
def a_registration_whose_response_is_lost_is_repeated_once(s: Service, hook: str) -> None:
    for local in LOCALS:
        p, seen = unique(), []
        relay = Relay(s.tc, branches=[lose_response, problem(504, "outcome_unknown", applied=True)])
        xid, _ = s.run(
            block(sql(hook, local, put(p)), s.meanwhile(lambda xid, seen=seen: seen.append(branches(s, xid))), FAIL),
            error="application",
            coordinator_url=[relay.url],
        )
        same((seen, relay.seen.count("branches"), s.tc.outcome(xid), s.items(hook, p)), ([1], 3, "Rollbacked", set()))


@direct_case
def a_failed_registration_rolls_back_and_is_no_unknown_outcome(s: Service, hook: str) -> None:
    def check_fault(s: Service, local: str, fault: Callable[[Forward], Any], wrap: Callable[[Step], Step]) -> None:
        p = unique()
        relay = Relay(s.tc, branches=[fault] * 1000)
        (xid,) = s.run(
            block(wrap(sql(hook, local, put(p)))), error=ANY, coordinator_url=[relay.url], retry_ms=BRIEFLY_MS
        )
        kind = s.error and s.error["kind"]
        assert kind != "unknown" and (kind or wrap is catch), s.error
        same((s.tc.outcome(xid), s.items(hook, p)), ("Rollbacked" if kind else "Committed", set()))

    check_all(
        check_fault,
        s,
        [
            ("auto", problem(401, "unauthenticated"), dict),
            ("commit", problem(401, "unauthenticated", applied=True), catch),
            ("auto", lose_response, dict),
            ("commit", lose_request, dict),
        ],
    )
    check_pool_is_usable(s, hook)


@direct_case
def a_write_for_a_decided_transaction_is_refused(s: Service, hook: str) -> None:
    for decision in ("commit", "rollback"):
        p, xid = unique(), s.tc.begin()
        s.tc.decide(xid, decision)
        for local in LOCALS:
            same((callee_succeeds(s, xid, sql(hook, local, put(p))), s.items(hook, p)), (False, set()))
            s.run(sql(hook, local, READ), xid=xid)
    check_pool_is_usable(s, hook)


# Unfinished work


@direct_case
def a_block_waits_for_a_hidden_write_of_its_task(s: Service, hook: str) -> None:
    def open_soon(_: str) -> None:
        s.world.await_gate()
        opener.start()

    for local, statements in (("auto", ["SELECT gate(), put('{}')"]), ("commit", [put("{}"), "SELECT * FROM gated"])):
        p, opener, began = unique(), threading.Thread(target=s.world.open_gate, args=(0.1,)), time.monotonic()
        with s.world.closed_gate():
            task = {"do": "task", "steps": [sql(hook, local, *(text.format(p) for text in statements))]}
            xid, _ = s.run(block(task, s.meanwhile(open_soon)), error=ANY)
            opener.join()
        # A block may roll back at once for an open local transaction, and a slow machine may exhaust the wait.
        assert not s.error or local == "commit" or time.monotonic() - began > 2, s.error
        same((s.tc.outcome(xid), s.items(hook, p)), ("Rollbacked", set()) if s.error else ("Committed", {p}))


@direct_case
def a_commit_waits_for_the_open_local_transaction_of_a_callee(s: Service, hook: str) -> None:
    for write, local in ((insert, "commit"), (put, "commit"), (put, "rollback")):
        p, xid, began = unique(), s.tc.begin(), time.monotonic()
        with ThreadPoolExecutor(2) as pool, s.world.closed_gate():
            callee = pool.submit(callee_succeeds, s, xid, sql(hook, local, write(p), GATE))
            s.world.await_gate()
            commit = pool.submit(s.tc.request, f"/api/v1/transactions/{xid}/commit", {})
            s.world.open_gate(0.1)
        commit.result()
        if s.tc.outcome(xid) == "Committed":
            same((callee.result(), s.items(hook, p)), (True, {p} if local == "commit" else set()))
        else:  # work that is withdrawn during the wait prevents the commit, and a slow machine may exhaust the wait
            same((local == "rollback" or time.monotonic() - began > 2, s.items(hook, p)), (True, set()))

    xid = s.tc.begin()
    s.run(sql(hook, "rollback", put(unique())), xid=xid)
    same(s.tc.decide(xid, "commit"), "Committed")


@direct_case
def a_callee_that_only_read_does_not_hold_the_commit(s: Service, hook: str) -> None:
    xid = s.tc.begin()
    with ThreadPoolExecutor(1) as pool, s.world.closed_gate():
        callee = pool.submit(s.run, sql(hook, "commit", READ, GATE), xid=xid)
        s.world.await_gate()
        same(s.tc.decide(xid, "commit"), "Committed")
    callee.result()


@slow
@direct_case
def a_local_transaction_that_stays_open_in_a_callee_prevents_the_commit(s: Service, hook: str) -> None:
    p, xid = unique(), s.tc.begin()
    with ThreadPoolExecutor(1) as pool, s.world.closed_gate():
        callee = pool.submit(callee_succeeds, s, xid, sql(hook, "commit", put(p), GATE))
        s.world.await_gate()
        s.tc.request(f"/api/v1/transactions/{xid}/commit", {})
    same((callee.result(), s.tc.outcome(xid), s.items(hook, p)), (False, "Rollbacked", set()))


@direct_case
def a_callee_that_loses_its_connection_prevents_the_commit(s: Service, hook: str) -> None:
    p, xid = unique(), s.tc.begin()
    with ThreadPoolExecutor(1) as pool, s.world.closed_gate():
        callee = pool.submit(callee_succeeds, s, xid, sql(hook, "commit", insert(p), GATE))
        s.world.await_gate()
        s.world.admin(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'advisory' AND usename = 'shop'"
        )
        callee.result()
    s.tc.request(f"/api/v1/transactions/{xid}/commit", {})
    same((callee.result(), s.tc.outcome(xid), s.items(hook, p)), (False, "Rollbacked", set()))


@direct_case
def a_callee_commits_only_work_that_it_has_announced(s: Service, hook: str) -> None:
    refusal = problem(401, "unauthenticated")
    p, xid = unique(), s.tc.begin()
    assert not callee_succeeds(
        s, xid, block(sql(hook, "commit", put(p))), coordinator_url=[Relay(s.tc, work=[refusal] * 9).url]
    )
    same(s.items(hook, p), set())
    s.tc.decide(xid, "rollback")

    # A failed report of the end does not fail a COMMIT that succeeded.
    xid = s.tc.begin()
    s.run(
        block(sql(hook, "commit", put(p))),
        xid=xid,
        coordinator_url=[Relay(s.tc, work=[lambda forward: forward(), refusal]).url],
    )
    same(s.items(hook, p), {p})
    same((s.tc.decide(xid, "rollback"), s.items(hook, p)), ("Rollbacked", set()))


# The strict role


@pooled_case
def outside_code_writes_on_a_strict_role(s: Service, hook: str) -> None:
    p = unique()
    s.run(
        sql(
            hook,
            "auto",
            insert(p + "a"),
            put(p + "b"),
            "VACUUM deferred",
            f"CREATE TABLE t{p} (id int)",
            f"DROP TABLE t{p}",
        ),
        sql(hook, "commit", "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", put(p + "c")),
        sql(hook, "commit", "SAVEPOINT one", insert(p + "x"), "ROLLBACK TO one", insert(p + "d")),
        sql(hook, "rollback", insert(p + "y")),
    )
    same(s.items(hook, p), {p + name for name in "abcd"})


@needs("unbound")
@pooled_case
def unbound_code_reads_but_cannot_write_on_a_strict_role(s: Service, hook: str) -> None:
    p = unique()
    for local in LOCALS:
        outside = sql(hook, local, insert(unique()))  # its mark must not stay on the connection
        # Only the server sees the write in a function. The next case has the hook's own refusal.
        s.run(outside, block({"do": "unbound", "steps": [sql(hook, local, put(p))]}), error="database")
        same((s.error["code"], s.items(hook, p)), ("0A000", set()))
        s.run({"do": "unbound", "steps": [sql(hook, local, READ)]})


@needs("unbound")
@runs_in("proxy", "direct")
def the_hook_itself_refuses_an_unbound_write(s: Service) -> None:
    """The text of the error tells its refusal from that of the strict role or proxy."""

    def check_hook(s: Service, hook: str, local: str) -> None:
        p = unique()
        writes = [insert(p), f"/* a */ update items SET n = 1 WHERE id = '{p}'", "CALL deadlock()", "TRUNCATE effects"]
        if s.info["hooks"][hook] == "postgresql":  # MariaDB could not even prepare these
            writes += [f"WITH a AS (SELECT 1) DELETE FROM items WHERE id = '{p}'", f"SELECT 1; {insert(p)}"]
        for write in writes:
            s.run({"do": "unbound", "steps": [sql(hook, local, write)]}, error=ANY)
            assert s.error and "nor deliberately outside" in s.error["text"], (write, s.error)
        s.run(
            {
                "do": "unbound",
                "steps": [
                    sql(
                        hook,
                        local,
                        "WITH a AS (SELECT '; DELETE (UPDATE ' AS b) SELECT count(*) FROM a",
                        f"SELECT n FROM items WHERE id = '{p}' FOR UPDATE",
                    )
                ],
            },
            sql(hook, local, insert(p + "outside")),
            block(sql(hook, local, insert(p + "joined"))),
        )
        same(s.items(hook, p), {p + "outside", p + "joined"})

    for hook in s.info["hooks"]:
        s.need_proxy(hook)
    check_all(check_hook, s, list(itertools.product(s.info["hooks"], LOCALS)))
    for db in s.info["barriers"]:
        note = unique()
        same((s.call(db, note, "try", note=note)[0], s.effects(note, db)), (200, ["try"]))


@runs_in("direct")
def a_barriers_handler_writes_on_a_strict_role(s: Service) -> None:
    for barrier in s.info["barriers"] + s.info.get("variants", []):
        if barrier.startswith("postgresql"):
            note = unique()
            xid, _ = s.run(block(s.tcc(note, barrier)))
            same((s.tc.outcome(xid), s.effects(note, "postgresql")), ("Committed", ["confirm", "try"]))


# The setup


@runs_in("direct")
def phase_two_waits_for_an_agent_that_is_down(s: Service) -> None:
    hook, p = next(iter(s.info["hooks"])), unique()
    kept, undone = s.tc.begin(), s.tc.begin()
    s.world.agent.kill()
    try:
        for xid, name, decision in ((kept, "kept", "commit"), (undone, "undone", "rollback")):
            s.run(sql(hook, "auto", insert(p + name)), xid=xid)
            s.tc.api(f"transactions/{xid}/{decision}", {"wait_ms": 50})
        same((s.tc.api("transactions/" + undone)["finished"], s.items(hook, p)), (False, {p + "kept", p + "undone"}))
    finally:
        s.world.start_agent()
    same((s.tc.outcome(kept), s.tc.outcome(undone), s.items(hook, p)), ("Committed", "Rollbacked", {p + "kept"}))
    s.run(sql(hook, "auto", f"DELETE FROM items WHERE id = '{p}kept'"))


@runs_in("bare")
def without_capture_or_a_proxy_each_statement_fails_until_the_install(s: Service) -> None:
    p = unique()
    for hook in s.info["hooks"]:
        for local in LOCALS:
            for step in (block(sql(hook, local, insert(p))), sql(hook, local, insert(p))):
                s.run(step, error=ANY)
                assert s.error and all(
                    cure in s.error["text"]
                    for cure in ("neither capture nor a proxy", "treaty at install", "treaty agent", "treaty-proxy")
                ), (hook, s.error)
        same(s.items(hook, p), set())
    s.world.install()
    for hook in s.info["hooks"]:
        check_both_outcomes(s, hook, "auto", [insert("{}")], [""])
