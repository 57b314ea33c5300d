"""Code outside blocks waits for undecided rows if it writes or locks, and behind a barrier if it reads."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from cases import Service, also_direct, direct_case, in_every_way, needs, outside, pooled_case, same, sql, unique
from lock_cases import new_item
from native_cases import PROBE, Log, extension
from world import fetch, until

PATIENCE_S = 0.5  # a statement that does not wait has ended by then
EMPTY = "UPDATE items SET n = 0 WHERE id = '{}'"


def hold(s: Service, hook: str, text: str) -> str:
    holder = s.tc.begin()
    s.run(sql(hook, "commit", text), xid=holder)
    return str(holder)


def after(s: Service, holder: str, decision: str, work: Callable[[], Any]) -> Any:
    """The result of work that must wait for the holder's decision."""
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(work)
        has_waited = not wait([running], PATIENCE_S).done
        s.tc.decide(holder, decision)
    assert has_waited, f"it has not waited: {running.result()}"
    return running.result()


def job(s: Service, step: dict[str, Any]) -> Any:
    """The step's result. A job repeats its work after a conflict."""
    for _ in range(5):
        answer = fetch(s.url + "/run", {"steps": [outside(step)], "client": {}})[1]
        if not answer["error"] or answer["error"]["code"] not in ("40001", "1213"):
            break
    same((step, answer["error"]), (step, None))
    return answer["results"]


def values(s: Service, hook: str, item: str) -> list[int]:
    rows = s.world.sql[s.info["hooks"][hook]](f"SELECT n FROM items WHERE id LIKE '{item}%' ORDER BY id")
    return [int(n) for (n,) in rows]


def query(hook: str, local: str, text: str, *texts: str) -> dict[str, Any]:
    return {"do": "query", "hook": hook, "local": local, "text": text, "values": [["text", each] for each in texts]}


@in_every_way
def an_outside_write_ends_as_in_one_database(s: Service, hook: str) -> None:
    skipping = "INSERT IGNORE {}" if s.info["hooks"][hook] == "mysql" else "INSERT {} ON CONFLICT DO NOTHING"
    new = "INSERT INTO items VALUES ('{}+', 5)"
    for held, text, local, decision, expected in (
        ("DELETE FROM items WHERE id = '{}'", "DELETE FROM items WHERE id = '{}'", "auto", "rollback", []),
        (EMPTY, "UPDATE items SET n = 7 WHERE id = '{}' AND n = 100", "commit", "rollback", [7]),
        (EMPTY, "UPDATE items SET n = 7 WHERE id = '{}' AND n = 100", "auto", "commit", [0]),
        (
            EMPTY,
            "INSERT INTO items SELECT concat(id, '+'), n FROM items WHERE id = '{}'",
            "auto",
            "rollback",
            [100, 100],
        ),
        (new, skipping.format("INTO items VALUES ('{}+', 9)"), "commit", "rollback", [100, 9]),
        (new, "INSERT INTO items VALUES ('{}+', 9)", "auto", "rollback", [100, 9]),
    ):
        item = new_item(s, hook)
        step = sql(hook, local, text.format(item))
        after(s, hold(s, hook, held.format(item)), decision, lambda step=step: job(s, step))
        same((text, values(s, hook, item)), (text, expected))


@in_every_way
def an_outside_save_of_an_undone_value_is_a_conflict(s: Service, hook: str) -> None:
    for local in "auto", "commit":
        item = new_item(s, hook)
        save = sql(hook, local, f"UPDATE items SET n = 0 + 5 WHERE id = '{item}'")  # the 0 is what it has read
        body = {"steps": [outside(save)], "client": {}}
        for _ in range(2):  # a text's later uses take another path
            holder = hold(s, hook, EMPTY.format(item))
            error = after(s, holder, "rollback", lambda body=body: fetch(s.url + "/run", body))[1]["error"]
            assert error and error["code"] in ("40001", "1213"), error
            same(values(s, hook, item), [100])


@in_every_way
def an_outside_read_waits_only_if_it_locks(s: Service, hook: str) -> None:
    for local in "auto", "commit":
        item = new_item(s, hook)
        holder, read = hold(s, hook, EMPTY.format(item)), f"SELECT concat(n) FROM items WHERE id = '{item}'"
        is_postgresql = s.info["hooks"][hook] == "postgresql"
        make = query if is_postgresql else sql
        same(job(s, make(hook, local, read)), ["0"] * is_postgresql)
        locking = make(hook, local, read + " FOR UPDATE")
        same(after(s, holder, "rollback", lambda step=locking: job(s, step)), ["100"] * is_postgresql)


@direct_case
def an_outside_select_waits_if_its_function_writes(s: Service, hook: str) -> None:
    item = unique()
    s.world.admin(f"INSERT INTO items VALUES ('{item}', 100)")
    holder = hold(s, hook, f"DELETE FROM items WHERE id = '{item}'")
    renaming = query(hook, "auto", f"SELECT concat(rename_item('{item}', '{item}+'))")
    same(after(s, holder, "rollback", lambda: job(s, renaming)), ["100"])
    same(s.items(hook, item), {item + "+"})


@pooled_case
def an_outside_write_by_key_is_probed_only_if_it_misses_its_row(s: Service, hook: str) -> None:
    text = "UPDATE items SET n = n + 1 WHERE id = ? AND n >= 100 RETURNING concat(n)"
    for local in "auto", "commit":
        item = new_item(s, hook)
        step = query(hook, local, text, item)
        for expected in "101", "102", "103":
            same(job(s, step), [expected])
        with extension(s, is_on=False):
            log = Log(s)
            same(job(s, step), ["104"])
            same((log.pids(PROBE), log.pids("enter_outside")), (set(), set()))
        holder = hold(s, hook, EMPTY.format(item))
        same(after(s, holder, "rollback", lambda step=step: job(s, step)), ["105"])
        same(values(s, hook, item), [105])


@direct_case
def an_outside_write_by_key_does_not_fail_for_an_undecided_row(s: Service, hook: str) -> None:
    text = "UPDATE items SET n = 10000 / n WHERE id = ? RETURNING concat(n)"
    for local in "auto", "commit":
        item = new_item(s, hook)
        step = query(hook, local, text, item)
        for _ in range(3):
            job(s, step)
        same(after(s, hold(s, hook, EMPTY.format(item)), "rollback", lambda step=step: job(s, step)), ["100"])


@direct_case
def a_deferred_error_of_an_outside_commit_waits(s: Service, hook: str) -> None:
    for local, decision in ("auto", "rollback"), ("commit", "rollback"), ("commit", "commit"):
        insert = f"INSERT INTO deferred VALUES ('{(item := unique())}')"
        holder, body = hold(s, hook, insert), {"steps": [outside(sql(hook, local, insert))], "client": {}}
        error = after(s, holder, decision, lambda body=body: fetch(s.url + "/run", body))[1]["error"]
        if decision == "commit":
            same(error["code"], "23505")
        elif error:
            same(error["code"], "40001")
            job(s, sql(hook, local, insert))
        same(s.world.admin(f"SELECT id FROM deferred WHERE id = '{item}'"), [(item,)])


@needs("hooked_barriers")
@also_direct
def a_participant_reads_only_decided_rows_and_those_of_its_own_transaction(s: Service) -> None:
    for db, hook in {db: name for name, db in reversed(s.info["hooks"].items())}.items():
        item, gid = new_item(s, hook), unique()
        read = f"SELECT n FROM items WHERE id = '{item}'"

        def call(gid: str, op: str, db: str = db, read: str = read) -> bool:
            return bool(s.call(db + "-hooked", gid, op, note=unique(), sql={op: read})[0] == 200)

        holder = hold(s, hook, EMPTY.format(item))
        for op in "try", "cancel":
            same((op, call(holder, op)), (op, True))
        after(s, holder, "rollback", lambda gid=gid, call=call: until("the step succeeds", lambda: call(gid, "action")))


@needs("hooked_barriers")
@direct_case
def a_participant_that_swallows_a_conflict_is_repeated(s: Service) -> None:
    hook = next(iter(s.info["hooks"]))
    item, gid = new_item(s, hook), unique()
    read = f"SELECT n FROM items WHERE id = '{item}'"
    work = ["SET LOCAL treaty.lock_wait = '20ms'", "SAVEPOINT s", read, "ROLLBACK TO s"]
    holder = hold(s, hook, EMPTY.format(item))
    status, body = s.call("postgresql-hooked", gid, "try", note=gid, work=work)
    same((status, body.get("conflict"), s.effects(gid)), (500, True, []))
    s.tc.decide(holder, "commit")
    same((s.call("postgresql-hooked", gid, "try", note=gid, work=work)[0], s.effects(gid)), (200, ["try"]))
