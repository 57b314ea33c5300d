"""Waits for the database's own locks, which the coordinator's deadlock detector ends.

The other local transactions are psql's, which stay open while the service runs. Under capture, psql is a client without
the detector's protocol.
"""

import itertools
import json
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from cases import (
    Service,
    also_direct,
    block,
    direct_case,
    in_every_way,
    insert,
    same,
    slow,
    sql,
    unique,
)
from world import Shell, fetch, until


def bump(item: str) -> str:
    return f"UPDATE items SET n = n + 1 WHERE id = '{item}'"


def postgresql_hook(s: Service) -> str:
    return next(hook for hook, db in s.info["hooks"].items() if db == "postgresql")


def new_items(s: Service, hook: str, count: int) -> list[str]:
    s.need_proxy(hook)
    items = [unique() for _ in range(count)]
    s.world.sql[s.info["hooks"][hook]](";".join(map(insert, items)))
    return items


def is_direct(s: Service) -> bool:
    return hasattr(s.world, "admin")


@contextmanager
def local_transaction(s: Service, hook: str, xid: str) -> Iterator[Shell]:
    shell = Shell(s.world.url("shop") if is_direct(s) else s.world.proxy_url(s.info["hooks"][hook]))
    if is_direct(s):
        shell(f"BEGIN; SET LOCAL treaty.reads = 'undecided'; SELECT treaty_at.join('{xid}', seal => true)")
    else:
        shell(f"SET treaty_xid = '{xid}'; BEGIN")
    try:
        yield shell
    finally:
        shell.process.kill()
        shell.process.communicate()


def run(s: Service, step: Any, xid: str = "") -> Any:
    """A callee answers with an error status, because its middleware would replace a success."""
    return fetch(s.url + "/run", {"steps": [step], "client": {}, "status": 422}, {"TX-XID": xid} if xid else {})[1]


def blocked_by(s: Service, xid: str) -> list[Any]:
    return [wait for wait in s.tc.api("waits")["blocked"] if wait.get("holder") == xid]


@in_every_way
def a_deadlocks_victim_is_repeated(s: Service, hook: str) -> None:
    db = s.info["hooks"][hook]
    (first, second), other = new_items(s, hook, 2), s.tc.begin()
    before = s.world.sql[db](f"SELECT n + 1 FROM items WHERE id IN ('{first}', '{second}')")
    with ThreadPoolExecutor(1) as pool:
        with local_transaction(s, hook, other) as caller, local_transaction(s, hook, other) as callee:
            caller(bump(first))
            running = pool.submit(run, s, block(sql(hook, "commit", bump(second), bump(first)), attempts=3))
            (wait,) = until("the block waits", lambda: blocked_by(s, other))
            callee(bump(second))  # returns once the block's first attempt has rolled back
        s.tc.decide(other, "rollback")
    same(running.result()["error"], None)
    attempts = [result for result in running.result()["results"] if isinstance(result, str)]
    same(([s.tc.outcome(xid) for xid in attempts], attempts[0]), (["Rollbacked", "Committed"], wait["waiter"]))
    same(s.world.sql[db](f"SELECT n FROM items WHERE id IN ('{first}', '{second}')"), before)


@direct_case
def a_cycle_through_lock_table_ends(s: Service, hook: str) -> None:
    """Each attempt notes what it sees. The second must see the row that is committed while its last LOCK waits."""
    first, second, other = "a" + uuid.uuid4().hex, "b" + uuid.uuid4().hex, s.tc.begin()
    shop = s.world.sql["postgresql"]
    shop(f"CREATE TABLE {first} (id int PRIMARY KEY); CREATE TABLE {second} (n int PRIMARY KEY, name text)")
    shop(f"GRANT ALL ON {first}, {second} TO PUBLIC")
    statements = (
        "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        r"SET LOCAL application_name = E'it''s \\ me'",
        f"LOCK TABLE {second} IN EXCLUSIVE MODE",
        f"LOCK TABLE {first} IN EXCLUSIVE MODE",
        f"INSERT INTO {second} SELECT count(*), current_setting('application_name') FROM {first}",
    )
    waiters = f"SELECT 1 FROM pg_locks WHERE relation = '{first}'::regclass AND NOT granted"
    with ThreadPoolExecutor(1) as pool:
        with local_transaction(s, hook, other) as caller:
            caller(f"LOCK TABLE {first} IN EXCLUSIVE MODE")
            running = pool.submit(run, s, block(sql(hook, "commit", *statements), attempts=3))
            (wait,) = until("the block waits", lambda: blocked_by(s, other))
            with local_transaction(s, hook, other) as callee:
                callee(f"LOCK TABLE {second} IN EXCLUSIVE MODE")  # returns once the first attempt has rolled back
            caller("SELECT treaty_at.join('', true); SET LOCAL treaty.strict = off")
            s.tc.decide(other, "rollback")
            until("the second attempt waits", lambda: shop(waiters))
            caller(f"INSERT INTO {first} VALUES (1); COMMIT")
    same(running.result()["error"], None)
    attempts = [result for result in running.result()["results"] if isinstance(result, str)]
    same(([s.tc.outcome(xid) for xid in attempts], attempts[0]), (["Rollbacked", "Committed"], wait["waiter"]))
    same(shop(f"SELECT n, name = 'it''s ' || chr(92) || ' me' FROM {second}"), shop("SELECT 1, true"))


@also_direct
def a_wait_for_the_own_caller_fails(s: Service) -> None:
    hook = postgresql_hook(s)
    (item,), xid, stranger = new_items(s, hook, 1), s.tc.begin(), s.tc.begin()
    with ThreadPoolExecutor(1) as pool, local_transaction(s, hook, xid) as caller:
        caller(bump(item))
        waiting = pool.submit(run, s, sql(hook, "commit", bump(item)), stranger)
        until("it waits", lambda: blocked_by(s, xid))
        error = run(s, sql(hook, "commit", bump(item)), xid)["error"]
        assert error["kind"] != "conflict" and "its own caller" in error["text"], error
        assert not waiting.done(), waiting.result()

        s.tc.decide(stranger, "rollback")
        error = waiting.result(10)["error"]
        assert error["kind"] != "conflict" and "has ended, by" in error["text"], error
    s.tc.decide(xid, "rollback")


@direct_case
def a_statement_timeout_is_no_conflict(s: Service, hook: str) -> None:
    (item,), other = new_items(s, hook, 1), s.tc.begin()
    with local_transaction(s, hook, other) as holder:
        holder(bump(item))
        answer = run(s, block(sql(hook, "commit", "SET LOCAL statement_timeout = 100", bump(item)), attempts=3))
    s.tc.decide(other, "rollback")
    assert answer["error"]["kind"] != "conflict" and "statement timeout" in answer["error"]["text"], answer
    same(len(answer["results"]), 1)


@slow
@direct_case
def a_reader_of_the_oldest_rows_does_not_starve(s: Service, hook: str) -> None:
    (oldest,), done = new_items(s, hook, 1), threading.Event()

    def keep_inserting() -> None:
        """Each row stays undecided until the next two are there, and so for over a second."""
        undecided = []
        for n in itertools.count():
            undecided.append(xid := s.tc.begin())
            with local_transaction(s, hook, xid) as buyer:
                ((body,),) = buyer(f"{insert(f'{oldest}-{n}')}; SELECT treaty_at.seal('{xid}')")
                s.tc.api(f"transactions/{xid}/branches", json.loads(body))
                buyer("COMMIT")
            if len(undecided) > 2:
                s.tc.decide(undecided.pop(0), "commit")
            if done.wait(0.6):
                break
        for xid in undecided:
            s.tc.decide(xid, "commit")

    with ThreadPoolExecutor(1) as pool:
        buyers = pool.submit(keep_inserting)
        until("a row is undecided", lambda: len(s.items(hook, oldest)) > 1)
        take = f"SELECT id FROM items WHERE id LIKE '{oldest}%' ORDER BY id LIMIT 1 FOR UPDATE"
        answer = run(s, block(sql(hook, "commit", take), attempts=4))
        done.set()
        buyers.result()
    same((answer["error"], sum(isinstance(result, str) for result in answer["results"])), (None, 3))
