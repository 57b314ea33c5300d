"""A try or a consumer that outlasts its timeout is told to stop, cannot commit, and frees its connection."""

import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlencode

from cases import Service, adapter_case, also_direct, block, case, needs, same, unique
from world import LIMIT_S, Shell, fetch, until

MORE_THAN_A_POOL = 16
TIMEOUTS_MS = [250 << n for n in range(7)]  # on a loaded machine, a short one ends before the handler begins


def call_within(s: Service, barrier: str, gid: str, op: str, timeout_ms: int, **data: Any) -> tuple[int, Any]:
    query = urlencode({"gid": gid, "branch_id": "7", "op": op, "trans_type": "tcc" if op == "try" else "msg"})
    return fetch(f"{s.participant(barrier)}?{query}", {"note": gid, **data}, {"TX-Timeout": str(timeout_ms)})


@case
def timeout_is_sent_with_a_try_and_a_delivery(s: Service) -> None:
    seen: dict[str, str | None] = {}
    url = s.world.peer.on(lambda r: seen.update({r.headers["Idempotency-Key"].split("/")[-1]: r.headers["TX-Timeout"]}))
    xid, *_ = s.run(block({"do": "tcc", "url": url, "data": {}}, {"do": "send", "delivery": {"to": url, "data": {}}}))
    same(s.tc.outcome(xid), "Committed")
    same((seen["try"], seen["confirm"]), ("30000", None))
    assert 0 < int(seen["action"] or 0) <= 30000, seen  # command_timeout


@adapter_case
def timeout_stops_a_handler_and_discards_its_success(s: Service, barrier: str) -> None:
    db, entered, stopped = barrier.split("-")[0], threading.Event(), threading.Event()
    urls = {"work": [s.world.peer.on(lambda _: entered.set())], "stopped": s.world.peer.on(lambda _: stopped.set())}
    for op in "try", "action":
        entered.clear()
        stopped.clear()
        for timeout_ms in TIMEOUTS_MS:
            status, body = call_within(s, barrier, gid := unique(), op, timeout_ms, **urls)
            same((status, s.effects(gid, db)), (500, []))
            if entered.is_set():
                break
        assert stopped.wait(LIMIT_S)
        same(body["message"], op + " has exceeded its timeout, and is rolled back")
        until("the repeat runs", lambda gid=gid, op=op: call_within(s, barrier, gid, op, 600000)[0] == 200)
        same(s.effects(gid, db), [op])


def free_hung_tries(s: Service, barrier: str) -> None:
    db, release = barrier.split("-")[0], threading.Event()
    entered: list[str] = []
    gids: list[str] = []
    hang = s.world.peer.on(lambda request: entered.append(request.path.split("?")[1]) or release.wait(3 * LIMIT_S))

    def cancel(gid: str) -> None:
        """It needs a connection, and waits for the local transaction of its try; on MySQL, a second at a time."""
        until("the cancel succeeds", lambda: s.call(barrier, gid, "cancel", note=gid)[0] == 200)

    with ThreadPoolExecutor(MORE_THAN_A_POOL * len(TIMEOUTS_MS)) as pool:
        try:
            hung = []
            for timeout_ms in TIMEOUTS_MS[2:]:
                gids += (batch := [unique() for _ in range(MORE_THAN_A_POOL)])
                calls = [pool.submit(call_within, s, barrier, g, "try", timeout_ms, call=f"{hang}?{g}") for g in batch]
                hung += calls
                until("a try hangs", lambda calls=calls: entered or all(call.done() for call in calls))
                if entered:
                    break
            cancel(entered[0])
            until("another try succeeds", lambda: s.call(barrier, unique(), "try", note="other")[0] == 200)
            until(
                "each try hangs or has ended",
                lambda: all(c.done() or g in entered for g, c in zip(gids, hung, strict=True)),
            )
            for gid in gids:
                cancel(gid)
        finally:
            release.set()
        same({call.result()[0] for call in hung} - {425}, {500})  # on MySQL, a waiting cancel can block a neighbour
    same([gid for gid in gids if s.effects(gid, db)], [])


@adapter_case
def timeout_takes_the_connection_from_a_hung_try(s: Service, barrier: str) -> None:
    if not barrier.startswith("sqlite"):  # a thread cannot take another one's connection
        free_hung_tries(s, barrier)


@needs("hooked_barriers")
@also_direct
def timeout_takes_a_hooked_connection_too(s: Service) -> None:
    for db, hook in {db: name for name, db in s.info["hooks"].items()}.items():
        s.need_proxy(hook)
        free_hung_tries(s, db + "-hooked")


def cancel_running_statement(s: Service, barrier: str) -> None:
    """PostgreSQL does not notice a closed socket during a statement, so the session would keep its locks."""
    statement = f"SELECT pg_sleep({10 * LIMIT_S}) AS n{unique()}"
    running = f"SELECT pid FROM pg_stat_activity WHERE state = 'active' AND query LIKE '%{statement[-33:]}%'"

    def is_running() -> bool:
        return bool(s.world.sql["postgresql"](running + " AND pid <> pg_backend_pid()"))

    seen = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        for timeout_ms in TIMEOUTS_MS[2:]:
            call = pool.submit(call_within, s, barrier, gid := unique(), "try", timeout_ms, sql={"try": statement})
            until("the try has ended", lambda call=call: is_running() and seen.set() or call.done())
            same((call.result()[0], s.effects(gid, "postgresql")), (500, []))
            if seen.is_set():
                break
    assert seen.is_set(), "the statement has never begun"
    until("the statement is cancelled", lambda: not is_running())


def cancel_lock_waits(s: Service, barrier: str) -> None:
    """Nor does MySQL notice it. Here more tries than a pool has connections wait for one row."""
    sql, holder, table = s.world.sql["mysql"], Shell(s.world.urls["mysql"]), f"hot_{unique()}"
    statement = f"UPDATE {table} SET n = n + 1 WHERE id = 1"
    ages = f"SELECT time FROM information_schema.processlist WHERE info LIKE '%{table}%' AND id <> CONNECTION_ID()"
    limit_s = int(sql("SELECT @@innodb_lock_wait_timeout")[0][0])

    def waits() -> bool:
        found = [int(age) for (age,) in sql(ages)]
        assert max(found, default=0) < limit_s - 5, "a wait lasts until the server ends it"
        return bool(found)

    sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int); INSERT INTO {table} VALUES (1, 0)")
    holder(f"BEGIN; {statement}")
    gids: list[str] = []
    seen = threading.Event()
    try:
        with ThreadPoolExecutor(MORE_THAN_A_POOL) as pool:
            for timeout_ms in TIMEOUTS_MS[2:]:
                gids += (batch := [unique() for _ in range(MORE_THAN_A_POOL)])
                calls = [
                    pool.submit(call_within, s, barrier, g, "try", timeout_ms, sql={"try": statement}) for g in batch
                ]
                until("the tries end", lambda calls=calls: waits() and seen.set() or all(c.done() for c in calls))
                same({call.result()[0] for call in calls} - {425}, {500})
                if seen.is_set():
                    break
        assert seen.is_set(), "no statement has begun"
        until("the statements are cancelled", lambda: not waits())
        for gid in gids:  # it needs a connection, and the lock on its try's row
            until("the cancel succeeds", lambda gid=gid: s.call(barrier, gid, "cancel", note=gid)[0] == 200)
    finally:
        holder.process.communicate()
    same((sql(f"SELECT n FROM {table}"), [gid for gid in gids if s.effects(gid, "mysql")]), ([("0",)], []))


@adapter_case
def timeout_cancels_the_running_statement(s: Service, barrier: str) -> None:
    if barrier.startswith("postgresql"):
        cancel_running_statement(s, barrier)
    elif barrier.startswith("mysql"):
        cancel_lock_waits(s, barrier)


@needs("hooked_barriers")
@case
def timeout_cancels_a_lock_wait_behind_the_proxy(s: Service) -> None:
    s.world.need_proxy("mysql")
    cancel_lock_waits(s, "mysql-hooked")


@needs("hooked_barriers")
@also_direct
def timeout_cancels_a_hooked_statement_too(s: Service) -> None:
    s.world.need_proxy("postgresql")
    cancel_running_statement(s, "postgresql-hooked")
