"""Where the extension's hook is active, a package sends no probe. The oracle is the server's statement log."""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cases import Service, block, catch, pooled_case, same, sql
from lock_cases import kept, lock, new_item
from read_cases import Row
from world import NATIVE, native_library, until

# After a quote, a package only asks whether the function exists.
PROBE = re.compile(
    r"EXPLAIN|(?<!')treaty_at\.(?:(?:before|after)_(?:read|text|statement)|explain|parameter_types|plan_query|compile_text|wait_for_locked_rows)\("
)


def switch(s: Service, is_on: bool) -> None:
    library = f"'{native_library(s.world.build + '/bin/treaty')}'" if is_on else "NULL"
    s.world.admin(f"SELECT treaty_at.set_native({library})")


@contextmanager
def extension(s: Service, is_on: bool = True) -> Iterator[None]:
    """Also makes the server log each statement, for the connections that the service has already."""
    switch(s, is_on)
    s.world.admin("ALTER SYSTEM SET log_statement = 'all'; SELECT pg_reload_conf()")
    try:
        until("the server logs", lambda: s.world.admin("SHOW log_statement") == [("all",)])
        yield
    finally:
        s.world.admin("ALTER SYSTEM RESET log_statement; SELECT pg_reload_conf()")
        switch(s, NATIVE)


class Log:
    """The statements that the server has received since this was made."""

    def __init__(self, s: Service) -> None:
        self.path = Path(s.world.folder, "db/postgresql/log")
        self.start = self.path.stat().st_size

    def pids(self, pattern: str | re.Pattern[str]) -> set[str]:
        text = self.path.read_bytes()[self.start :].decode(errors="replace")
        statements = re.findall(r"\[(\d+)\] LOG: +(?:statement|execute [^:]*): (.*)", text)
        return {pid for pid, statement in statements if re.search(pattern, statement)}


@pooled_case
def the_extension_waits_and_keeps_locks_without_a_probe(s: Service, hook: str) -> None:
    with extension(s):
        log = Log(s)
        for text, local, expected in (
            ("UPDATE items SET n = n + 10", "auto", [11]),
            ("INSERT INTO items SELECT id || '-copy', n FROM items", "commit", [1, 1]),
        ):
            row = Row(s)
            row.hold()
            with row.read(sql(hook, local, f"{text} {row.where}"), "rollback"):
                pass
            same((text, row.values()), (text, expected))
        items, xid = sorted(new_item(s, hook) for _ in range(2)), s.tc.begin()
        s.run(sql(hook, "auto", lock(items[0])), sql(hook, "commit", "SELECT 1", lock(items[1])), xid=xid)
        same(kept(s, xid), [f"({item})" for item in items])
        same(s.tc.decide(xid, "rollback"), "Rollbacked")
        assert log.pids(items[1] + "' FOR UPDATE"), "the log has none of the service's statements"
        same(log.pids(PROBE), set())


@pooled_case
def the_extension_fails_a_read_whose_holder_rolls_back(s: Service, hook: str) -> None:
    """The holder comes first, and rolls back after the read has its snapshot. A wrapper hides that by a repeat."""
    with extension(s):
        for local, error in ("auto", None), ("commit", "conflict"):
            row = Row(s)
            row.hold()
            read = sql(hook, local, "INSERT INTO items SELECT id || '-copy', n FROM items " + row.where)
            with ThreadPoolExecutor(1) as pool:
                running = pool.submit(s.run, block(catch(read)), error=error)
                s.world.await_session("wait_event_type IN ('Lock', 'Timeout')")
                s.tc.decide(row.holder, "rollback")
            running.result()
            same(row.values(), [1] if error else [1, 1])


@pooled_case
def the_extension_fails_a_block_that_swallows_a_conflict_after_a_row(s: Service, hook: str) -> None:
    """The subquery meets the held row for the second result row, and the service wants only the first."""
    with extension(s):
        row, free = Row(s), new_item(s, hook)
        row.hold()
        text = "SELECT (SELECT n::text FROM items WHERE id = name) FROM unnest(ARRAY[?, CAST(? AS text)]) name"
        text += " WHERE name <> set_config('treaty.lock_wait', '0', true)"
        read = {"do": "query", "hook": hook, "local": "commit", "text": text}
        s.run(block(read | {"values": [["text", free], ["text", "0"]]}))  # that WHERE drops the second row
        s.run(block(catch(read | {"values": [["text", free], ["text", row.id]]})), error="conflict")
        s.tc.decide(row.holder, "rollback")


@pooled_case
def the_extension_is_switched_between_two_local_transactions(s: Service, hook: str) -> None:
    with extension(s):

        def lock_three(is_on: bool) -> set[str]:
            switch(s, is_on)
            items, xid, log = sorted(new_item(s, hook) for _ in range(3)), s.tc.begin(), Log(s)
            s.run(
                *(sql(hook, local, lock(item)) for item, local in zip(items, ("auto", "commit", "auto"), strict=True)),
                xid=xid,
            )
            same(kept(s, xid), [f"({item})" for item in items])
            same(s.tc.decide(xid, "rollback"), "Rollbacked")
            readers = log.pids("FOR UPDATE")
            same(log.pids(PROBE), set() if is_on else readers)
            assert readers
            return readers

        # A pool may give each round another connection, as Hikari does for each thread.
        hooked = lock_three(True)
        for _ in range(20):
            is_reused = hooked & lock_three(False) or s.way == "pgbouncer"
            hooked |= lock_three(True)
            if is_reused:
                return
        raise AssertionError(f"no connection has served both ways; the hooked ones are {hooked}")
