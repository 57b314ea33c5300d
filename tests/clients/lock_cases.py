"""The rows of a locking read stay locked until the decision. tests/live/capture/kept_locks.py has the rules."""

import time
from concurrent.futures import ThreadPoolExecutor

from cases import Service, about_probes, block, catch, direct_case, in_every_way, outside, same, sql, unique
from direct_cases import UNDECIDED
from swallowed_cases import call
from world import fetch, until


def new_item(s: Service, hook: str) -> str:
    item = unique()
    s.need_proxy(hook)
    s.world.sql[s.info["hooks"][hook]](f"INSERT INTO items VALUES ('{item}', 100)")
    return item


def lock(item: str) -> str:
    return f"SELECT n FROM items WHERE id = '{item}' FOR UPDATE"


def kept(s: Service, xid: str) -> list[str]:
    return [key for (key,) in s.world.admin(f"SELECT new_key FROM treaty_at.change WHERE xid = '{xid}' ORDER BY 1")]


@in_every_way
def a_callee_that_only_locks_keeps_the_row_until_the_decision(s: Service, hook: str) -> None:
    item, holder = new_item(s, hook), s.tc.begin()
    write = sql(hook, "commit", f"UPDATE items SET n = n + 1 WHERE id = '{item}'")
    # The harness asks for a receipt, and then commits without presenting a key.
    headers = {"TX-XID": holder, "TX-Call": "w0123456789abcdef"}
    same(fetch(s.url + "/run", {"steps": [sql(hook, "commit", lock(item))], "client": {}}, headers)[1]["error"], None)
    s.run(block(sql(hook, "commit", f"SELECT n FROM items WHERE id = '{item}'")))
    patience = ["SET LOCAL treaty.lock_wait = '1ms'"] * (s.way != "proxy")
    rival = write | {"statements": [*patience, *write["statements"]]}
    error = fetch(s.url + "/run", {"steps": [block(rival)], "client": {}})[1]["error"]
    assert error and (error["kind"] == "conflict" or error["code"] in ("40001", "1213")), error
    same(s.tc.decide(holder, "commit"), "Committed")
    s.run(block(write))


@in_every_way
def a_blocks_own_outside_write_of_a_kept_row_is_refused(s: Service, hook: str) -> None:
    item = new_item(s, hook)
    for local in "auto", "commit":
        write = sql(hook, local, f"UPDATE items SET n = 0 WHERE id = '{item}'")
        steps = [block(sql(hook, "commit", lock(item)), outside(write), attempts=3)]
        answer = fetch(s.url + "/run", {"steps": steps, "client": {}})[1]
        assert "own outside block or TCC try" in answer["error"]["text"], answer
        (xid,) = answer["results"]  # so retry has not repeated it
        same(s.tc.outcome(xid), "Rollbacked")


@in_every_way
def nowait_fails_at_once_and_may_be_caught(s: Service, hook: str) -> None:
    item, other, holder = new_item(s, hook), new_item(s, hook), s.tc.begin()
    s.run(sql(hook, "commit", f"UPDATE items SET n = 0 WHERE id = '{item}'"), xid=holder)
    write = sql(hook, "commit", f"UPDATE items SET n = n + 1 WHERE id = '{other}'")
    for local in "auto", "commit":
        busy, began = sql(hook, local, lock(item) + " NOWAIT"), time.monotonic()
        s.run(block(catch(busy), write))
        assert time.monotonic() - began < 8, "it has waited for treaty.lock_wait"
        same(call(s, catch(busy), write), (200, False))
    rows = s.world.sql[s.info["hooks"][hook]]
    same(rows(f"SELECT n FROM items WHERE id = '{other}'"), [("104",)])
    same(s.tc.decide(holder, "rollback"), "Rollbacked")


@direct_case
def nowait_is_a_conflict_if_its_error_leaves_the_block(s: Service, hook: str) -> None:
    item, holder, name = new_item(s, hook), s.tc.begin(), unique()
    busy = sql(hook, "commit", lock(item) + " NOWAIT")
    s.run(sql(hook, "commit", lock(item)), xid=holder)
    s.run(block(busy), error="conflict")
    assert call(s, busy, headers={"TX-Call": "w0123456789abcdef"}, throws=True) in ((500, True), (423, True))
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(s.run, block(busy, attempts=50, name=name))
        until("a second attempt", lambda: running.done() or len(s.tc.named(name)) > 1)
        same(s.tc.decide(holder, "rollback"), "Rollbacked")
        running.result()


@direct_case
def nowait_ends_with_its_statement(s: Service, hook: str) -> None:
    item, free, holder = new_item(s, hook), new_item(s, hook), s.tc.begin()
    s.run(sql(hook, "commit", lock(item)), xid=holder)
    impatient = "SET LOCAL treaty.lock_wait = '1ms'"
    # A wait that ends is a swallowed conflict, as NOWAIT's error would not be.
    s.run(block(catch(sql(hook, "commit", impatient, lock(free) + " NOWAIT", lock(item)))), error="conflict")
    same(s.tc.decide(holder, "rollback"), "Rollbacked")


@direct_case
def a_function_keeps_its_lock_in_a_text_without_a_plan(s: Service, hook: str) -> None:
    for kind in ["batch"] + ["several"] * ("asyncpg" not in hook):  # asyncpg prepares each text
        p, xid = unique(), s.tc.begin()
        s.world.admin(f"INSERT INTO quiet VALUES ('{p}', 1)")
        batch = {"do": "query", "hook": hook, "local": "commit", "values": [["text", p]], "batch": 101}
        batch["text"] = "SELECT lock_quiet(?)"
        s.run(batch if kind == "batch" else sql(hook, "commit", f"SELECT 1; SELECT lock_quiet('{p}')"), xid=xid)
        same((kind, kept(s, xid)), (kind, [f"({p})"]))
        same(s.tc.decide(xid, "rollback"), "Rollbacked")


@direct_case
def a_repeated_locking_read_keeps_the_rows_of_its_values(s: Service, hook: str) -> None:
    """From its third use on, a text has a compiled probe."""
    items, xid = sorted(new_item(s, hook) for _ in range(6)), s.tc.begin()
    until("the schema has an epoch", lambda: s.world.admin("SELECT 1 WHERE treaty_at.epoch() IS NOT NULL"))
    for n, item in enumerate(items[1:]):
        text = "SELECT id FROM items WHERE id = ? FOR UPDATE"
        local = "auto" if n % 2 else "commit"
        s.run({"do": "query", "hook": hook, "local": local, "text": text, "values": [["text", item]]}, xid=xid)
    same(kept(s, xid), [f"({item})" for item in items[1:]])
    same(s.tc.decide(xid, "rollback"), "Rollbacked")


@direct_case
def a_lock_is_kept_beside_undecided_reads_and_dropped_after_the_decision(s: Service, hook: str) -> None:
    item, xid = new_item(s, hook), s.tc.begin()
    s.run(sql(hook, "commit", *UNDECIDED, lock(item)), xid=xid)
    same(kept(s, xid), [f"({item})"])
    same(s.tc.decide(xid, "commit"), "Committed")
    until("phase two", lambda: not kept(s, xid))
    s.run(sql(hook, "commit", lock(item)), xid=xid)
    same((kept(s, xid), s.world.admin(f"SELECT 1 FROM treaty_at.claim WHERE xid = '{xid}'")), ([], []))


@direct_case
@about_probes
def a_locking_read_that_only_a_scan_could_follow_is_refused(s: Service, hook: str) -> None:
    item, xid = new_item(s, hook), s.tc.begin()
    text = f"SELECT n FROM items JOIN (VALUES ('{item}'), ('')) v (name) ON id = name FOR UPDATE OF items"
    error = fetch(s.url + "/run", {"steps": [block(sql(hook, "commit", text))], "client": {}})[1]["error"]
    assert error and "treaty.scan_for_locks" in error["text"], error
    s.run(sql(hook, "commit", "SET LOCAL treaty.scan_for_locks = on", text), xid=xid)
    same(kept(s, xid), [f"({item})"])
    same(s.tc.decide(xid, "rollback"), "Rollbacked")
