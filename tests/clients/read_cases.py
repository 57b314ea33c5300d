"""With treaty.reads = 'wait', a hook's statement waits for the undecided changes that fit its conditions."""

import json
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from cases import Service, about_probes, block, direct_case, pooled_case, same, sql, unique
from queue_cases import QueueRelay
from world import fetch, until


class Row:
    """A row with n = 1, which a holder sets to 0. A reader queues for it."""

    def __init__(self, s: Service, table: str = "items") -> None:
        self.table = table
        self.reader, self.db, self.tc, self.holder, self.id = s, s.world, s.tc, s.tc.begin(), unique()
        self.db.admin(f"INSERT INTO {table} VALUES ('{self.id}', 1)")
        # The plan has this text, so the hook must quote it.
        self.where = f"WHERE id IN ('{self.id}', 'it''s \\ $$ \"é\"') AND n = 1"

    def hold(self) -> None:
        write = f"UPDATE {self.table} SET n = 0 WHERE id = '{self.id}'"
        body = self.db.admin(f"BEGIN; SELECT treaty_at.join('{self.holder}'); {write}")[0][0]
        self.tc.api(f"transactions/{self.holder}/branches", json.loads(body))
        self.db.admin("COMMIT")

    @contextmanager
    def read(self, step: dict[str, Any], decision: str) -> Iterator[None]:
        """The step must wait until the holder's decision, and succeed afterwards."""
        relay = QueueRelay(self.reader)
        with ThreadPoolExecutor(1) as pool:
            body = {"steps": [block(step, attempts=5)], "client": {"coordinator_url": [relay.url]}}
            running: Future[Any] = pool.submit(fetch, self.reader.url + "/run", body)
            yield
            until("the reader waits or ends", lambda: running.done() or relay.queued)
            has_waited = not running.done()
            self.tc.decide(self.holder, decision)
        same((step, running.result()[1]["error"], has_waited), (step, None, True))

    def values(self) -> list[int]:
        return [int(n) for (n,) in self.db.admin(f"SELECT n FROM {self.table} WHERE id LIKE '{self.id}%' ORDER BY id")]


@pooled_case
def reads_wait_for_a_row_that_a_holder_hides(s: Service, hook: str) -> None:
    for text, local, decision, expected in (
        ("UPDATE items SET n = n + 10", "auto", "rollback", [11]),
        ("UPDATE items SET n = n + 10", "commit", "commit", [0]),
        ("INSERT INTO items SELECT id || '-copy', n FROM items", "commit", "rollback", [1, 1]),
        ("SELECT n FROM items", "auto", "rollback", [1]),
    ):
        row = Row(s)
        row.hold()
        with row.read(sql(hook, local, f"{text} {row.where}"), decision):
            pass
        same((text, row.values()), (text, expected))


@direct_case
def reads_wait_in_a_do_block_and_a_procedure(s: Service, hook: str) -> None:
    for local in "auto", "commit":
        row = Row(s, "quiet")
        copy = f"INSERT INTO quiet SELECT id || '-copy', n FROM quiet {row.where}"
        row.db.admin(f"CREATE PROCEDURE copy_{row.id}() LANGUAGE sql AS $body$ {copy} $body$")
        row.hold()
        text = f"DO $body$ BEGIN {copy}; END $body$" if local == "auto" else f"CALL copy_{row.id}()"
        with row.read(sql(hook, local, text), "rollback"):
            pass
        same((text, row.values()), (text, [1, 1]))


@direct_case
@about_probes
def a_plain_read_is_repeated_within_its_local_transaction(s: Service, hook: str) -> None:
    """The second holder begins while the first probe waits, and rolls back. The block has one attempt."""
    for clause, error in ("", None), ("AND gate() = 0", "conflict"):
        first, second = Row(s), Row(s)
        text = f"SELECT count(*)::text FROM items WHERE id IN ('{first.id}', '{second.id}') AND n = 1 {clause}"
        step = {"do": "query", "hook": hook, "local": "commit", "text": text, "values": []}
        first.hold()
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(fetch, s.url + "/run", {"steps": [block(step)], "client": {}})
            first.db.await_session("query ~ 'before_(read|statement)' AND wait_event = 'PgSleep'")
            second.hold()
            s.tc.decide(first.holder, "commit")
            first.db.await_session("query ~ 'after_read' AND wait_event = 'PgSleep'")
            s.tc.decide(second.holder, "rollback")
        answer = running.result()[1]
        same((clause, answer["error"] and answer["error"]["kind"]), (clause, error))
        same(answer["results"][1:], [] if error else ["1"])


@pooled_case
@about_probes
def reads_wait_for_a_holder_that_comes_during_the_statement(s: Service, hook: str) -> None:
    for local in "auto", "commit":
        row = Row(s)
        with row.db.closed_gate(), row.read(sql(hook, local, f"SELECT gate() FROM items {row.where}"), "rollback"):
            row.db.await_gate()
            row.hold()
            row.db.open_gate()


@pooled_case
def reads_wait_only_in_a_transaction_for_rows_that_fit(s: Service, hook: str) -> None:
    row = Row(s)
    row.hold()
    try:
        read, impatient = f"SELECT n FROM items {row.where}", "SET LOCAL treaty.lock_wait = 0"
        s.run(sql(hook, "commit", impatient, read))
        s.run(block(sql(hook, "commit", impatient, "SELECT n FROM items WHERE id = 'another'")))
        s.run(block(sql(hook, "commit", impatient, "SET LOCAL treaty.reads = 'undecided'", read)))
        s.run(block(sql(hook, "auto", "SELECT missing FROM items")), error="database")
        same(s.error["code"], "42703")
    finally:
        s.tc.decide(row.holder, "rollback")
