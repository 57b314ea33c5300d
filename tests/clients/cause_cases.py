"""A statement's error counts only once the holders that may have caused it have committed."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from itertools import chain
from typing import Any

from cases import MAY_FAIL, Service, block, direct_case, insert, pooled_case, same, sql, unique
from direct_cases import check_both_outcomes
from world import Shell, fetch, until

shell_of = cache(Shell)


def error_of(s: Service, write: str, step: dict[str, Any], decision: str) -> object:
    """Runs the step in a block of one attempt. A holder's write is still uncommitted when the step meets it."""
    db, holder = s.world, s.tc.begin()
    rival = shell_of(db.url("treaty"))
    body = rival(f"BEGIN; SET LOCAL treaty.reads = undecided; SELECT treaty_at.join('{holder}'); {write}")[0][0]
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(fetch, s.url + "/run", {"steps": [block(step)], "client": {}})
        db.await_session("wait_event = 'transactionid'")
        s.tc.api(f"transactions/{holder}/branches", json.loads(body))
        rival("COMMIT")
        sleepers = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
        until("the step waits or ends", lambda: running.done() or db.admin(sleepers))
        has_waited = not running.done()
        s.tc.decide(holder, decision)
    error = running.result()[1]["error"]
    assert has_waited, error
    return error and ("conflict" if error["kind"] == "conflict" else error["code"])


def expected(local: str, decision: str, state: str) -> object:
    """A statement in autocommit is repeated."""
    return state if decision == "commit" else None if local == "auto" else "conflict"


@pooled_case
def an_error_waits_for_an_undecided_duplicate(s: Service, hook: str) -> None:
    for table, local, decision in (
        ("items", "auto", "rollback"),
        ("items", "commit", "rollback"),
        ("items", "commit", "commit"),
        ("deferred", "auto", "rollback"),
        ("deferred", "commit", "rollback"),
    ):
        p = unique()
        s.world.admin(f"INSERT INTO {table} (id) VALUES ('{p}')")
        new = f"'{p} it''s é'"
        step = sql(hook, local, f"UPDATE {table} SET id = {new} WHERE id = '{p}'")
        error = error_of(s, f"INSERT INTO {table} (id) VALUES ({new})", step, decision)
        same((table, local, decision, error), (table, local, decision, expected(local, decision, "23505")))


@direct_case
def an_error_waits_for_a_holder_that_came_after_the_probe(s: Service, hook: str) -> None:
    """From its third use on, the text has a compiled probe."""
    for local, decision in ("auto", "commit"), ("commit", "rollback"), ("auto", "rollback"), ("commit", "rollback"):
        p = unique()
        s.world.admin(f"INSERT INTO items VALUES ('{p}', 1)")
        text = "UPDATE items SET n = 10 / n WHERE id = ? RETURNING n::text"
        step = {"do": "query", "hook": hook, "local": local, "text": text, "values": [["text", p]]}
        error = error_of(s, f"UPDATE items SET n = 0 WHERE id = '{p}'", step, decision)
        same((local, decision, error), (local, decision, expected(local, decision, "22012")))


@pooled_case
def an_error_waits_where_no_plan_shows_its_row(s: Service, hook: str) -> None:
    """Capture gets the text, so its comment has the characters that could end a literal or be taken for a mark."""
    comment = '/* it\'s \\ "é" $1 $$ */'
    upsert = f"INSERT INTO items AS i VALUES (?, 1) {comment} ON CONFLICT (id) DO UPDATE SET n = 10 / i.n RETURNING 'x'"
    update = f"UPDATE items SET n = 10 / n {comment} WHERE id = ? RETURNING 'x'"
    kinds = ["upsert", "batch"] + ["several"] * ("asyncpg" not in hook)  # asyncpg prepares each text
    for decision in "rollback", "commit":
        for kind in kinds:
            time.sleep(0.1)  # without a plan, any rollback in the table counts for so long
            p = unique()
            s.world.admin(f"INSERT INTO items VALUES ('{p}', 1)")
            query = {"do": "query", "hook": hook, "local": "commit", "values": [["text", p]]}
            several = f"SELECT 7 % 4 -- why?\n; UPDATE items SET n = 10 / n {comment} WHERE id = '{p}'"
            step = {
                "upsert": query | {"text": upsert},
                "several": sql(hook, "commit", several),
                "batch": query | {"text": update, "batch": 101},
            }[kind]
            error = error_of(s, f"UPDATE items SET n = 0 WHERE id = '{p}'", step, decision)
            same((kind, decision, error), (kind, decision, expected("commit", decision, "22012")))


@direct_case
def an_error_waits_inside_a_savepoint(s: Service, hook: str) -> None:
    p = unique()
    s.world.admin(insert(p))
    for savepoints in ["SAVEPOINT one"], ['SAVEPOINT "é"'], ['SAVEPOINT "é"', "SELECT 1", 'ROLLBACK TO "é"']:
        step = sql(hook, "commit", *savepoints, f"UPDATE items SET id = '{p}b' WHERE id = '{p}'")
        same((savepoints, error_of(s, insert(p + "b"), step, "rollback")), (savepoints, "conflict"))


@direct_case
def an_error_waits_when_set_constraints_raises_it(s: Service, hook: str) -> None:
    for decision in "rollback", "commit":
        p = unique()
        s.world.admin(f"INSERT INTO deferred VALUES ('{p}')")
        rename = f"UPDATE deferred SET id = '{p}b' WHERE id = '{p}'"
        step = sql(hook, "commit", 'SAVEPOINT "é"', rename, 'RELEASE "é"', "SET CONSTRAINTS ALL IMMEDIATE")
        error = error_of(s, f"INSERT INTO deferred VALUES ('{p}b')", step, decision)
        same(error, expected("commit", decision, "23505"))


@direct_case
def an_unknown_savepoint_does_not_nest_subtransactions_ever_deeper(s: Service, hook: str) -> None:
    """Each open subtransaction that has written holds the lock of its own transaction id."""
    p = unique()
    locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'transactionid' AND pid = pg_backend_pid()"
    loop = [[insert(f"{p}-{i}"), 'SAVEPOINT "é"', insert(f"{p}+{i}"), 'RELEASE "é"'] for i in range(5)]
    writes = [insert(f"{p}.{i}") for i in range(5)]
    s.run(block(sql(hook, "commit", *chain(*loop), *writes, f"INSERT INTO items VALUES ('{p}', ({locks}))")))
    same(s.world.admin(f"SELECT n FROM items WHERE id = '{p}'"), [("2",)])


@pooled_case
def an_error_that_stands_leaves_the_savepoints_as_they_were(s: Service, hook: str) -> None:
    a, b, c, d = (insert("{}" + name) for name in "abcd")
    again = MAY_FAIL + a
    for statements, kept in (
        ([a, "SAVEPOINT one", b, again, MAY_FAIL + c, "ROLLBACK TO one", d], ["a", "d"]),
        ([a, "SAVEPOINT one", b, 'SAVEPOINT "One"', c, again, 'ROLLBACK TO "One"', d], ["a", "b", "d"]),
        ([a, "SAVEPOINT x", b, "SAVEPOINT y", "SAVEPOINT x", "RELEASE X", again, "ROLLBACK TO y", d], ["a", "b", "d"]),
        ([a, "savepoint x /* to y */", "SAVEPOINT y", "ROLLBACK TO x", b, again, "ROLLBACK TO x", c], ["a", "c"]),
        ([a, 'SAVEPOINT "é"', b, again, MAY_FAIL + c, 'ROLLBACK TO "é"', d, again, 'ROLLBACK TO "é"', c], ["a", "c"]),
        ([a, "SAVEPOINT x", b, 'SAVEPOINT "é"', c, 'SAVEPOINT "è"', again, 'ROLLBACK TO "è"', d], ["a", "b", "c", "d"]),
        ([a, "SAVEPOINT x", b, 'SAVEPOINT "é"', c, 'RELEASE "é"', again, "ROLLBACK TO x", d], ["a", "d"]),
    ):
        check_both_outcomes(s, hook, "commit", statements, kept)


@direct_case
def an_error_that_stands_leaves_the_local_transaction_aborted(s: Service, hook: str) -> None:
    p = unique()
    s.run(block(sql(hook, "commit", insert(p), MAY_FAIL + insert(p), insert(p + "b"))), error="database")
    same((s.error["code"], s.world.admin(f"SELECT id FROM items WHERE id LIKE '{p}%'")), ("25P02", []))
