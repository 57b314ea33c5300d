"""Applies a repeated HTTP call once, and replays its response.

The call's row is written under the caller's xid, so a rollback removes it with the call's work.
"""

import json
import logging
import time
from base64 import b64decode, b64encode
from collections.abc import Mapping
from functools import partial
from hashlib import sha256
from typing import Any

from ._barrier import AsyncBarrier, Barrier, Result, select_table
from ._callee import Answer, error_answer, marked_answer
from ._calls.execution import end_execution
from ._calls.wire import RECEIPT_HEADER, THROWN_HEADER, parse_receipt
from ._context import Binding, use
from ._coordinator import in_test_mode
from ._direct.outside import own_sql
from ._errors import Error, is_conflict, is_mysql_duplicate
from ._io import AsyncIO, BlockingIO, backoff, encode, run

log = logging.getLogger("treaty")

BODY_MAX = 1 << 20
REPLAY_WAIT = 30.0
CONFLICT_RETRIES = 5
PURGE_PORTION = 500
# A barrier returns only a query's first row, so the ids come as one text, each followed by a comma.
JOINED_IDS = {
    "postgresql": "COALESCE(string_agg(id || ',', '' ORDER BY id), '')",
    "mysql": "/*+ SET_VAR(group_concat_max_len = 65536) */"
    " COALESCE(GROUP_CONCAT(id, ',' ORDER BY id SEPARATOR ''), '')",
    "sqlite": "COALESCE(group_concat(id || ',', ''), '')",
}
FAILED = error_answer(500, "Failed", "the call failed; see the service's log")


class _MemoryTable:
    """Replaces treaty_calls in the test mode, where the database may be a mock."""

    def __init__(self) -> None:
        self._rows: dict[str, list[str]] = {}  # requests and responses by id

    def execute(self, sql: str, values: tuple[str, ...]) -> Result:
        match sql.split()[:2], values:
            case ["INSERT", _], (call, _, request):
                row = [request, ""]
                return Result(int(self._rows.setdefault(call, row) is row), None)
            case ["UPDATE", _], (response, call):
                self._rows[call][1] = response
                return Result(1, None)
            case ["SELECT", "request,"], (call,):
                return Result(1, self._rows[call])
        return Result(0, None)  # there is nothing to create or purge


class Once:
    """The table treaty_calls. `database` is a barrier on a hooked pool; only its
    connections are used, not its table.

    With `optional`, a request without an xid runs outside, each time, instead of getting 400.
    """

    def __init__(self, database: Barrier[Any] | AsyncBarrier[Any], *, optional: bool = False) -> None:
        self._database, self.optional = database, optional
        self._mysql = database.dialect == "mysql"
        self._memory = _MemoryTable()

    def ddl(self) -> list[str]:
        """The statements that create the table, for a migration."""
        return [
            "CREATE TABLE IF NOT EXISTS treaty_calls (id varchar(64) PRIMARY KEY,"
            " xid varchar(128) NOT NULL, request varchar(64) NOT NULL,"
            f" response {'mediumtext' if self._mysql else 'text'}, created bigint NOT NULL)"
        ]

    def create_table(self) -> None:
        """Creates the table treaty_calls unless it exists."""
        run(self._create_table(BlockingIO()))

    async def create_table_async(self) -> None:
        """Creates the table treaty_calls unless it exists, inside an event loop."""
        await self._create_table(AsyncIO())

    async def _create_table(self, io: AsyncIO) -> None:
        select = select_table(self._database.dialect, "treaty_calls")
        if (await self._execute(io, None, select)).row is not None:
            return
        try:
            await self._execute(io, None, self.ddl()[0])
        except Exception:
            # PostgreSQL's IF NOT EXISTS fails if another session creates the table at the same time.
            if (await self._execute(io, None, select)).row is None:
                raise

    def purge(self, age: float) -> int:
        """Deletes all calls that are older than `age` seconds, in portions, and returns their number.

        `age` must exceed the lifetime of any transaction, hung ones included.
        """
        return run(self._purge(BlockingIO(), age))

    async def purge_async(self, age: float) -> int:
        """Deletes all calls that are older than `age` seconds, in portions, and returns their number.

        `age` must exceed the lifetime of any transaction, hung ones included.
        """
        return await self._purge(AsyncIO(), age)

    async def _purge(self, io: AsyncIO, age: float) -> int:
        """Deletes by key: a range would lock new calls, and a large DELETE waits for every global lock."""
        # Without the hint, MySQL scans and locks all of a small table.
        target, hint = ("treaty_calls", "FORCE INDEX (PRIMARY)") if self._mysql else ("", "")
        old = f"FROM treaty_calls {hint} WHERE created < {int(time.time() - age)}"
        select = (
            f"SELECT {JOINED_IDS[self._database.dialect]}"
            f" FROM (SELECT id {old} AND id > ? ORDER BY id LIMIT {PURGE_PORTION}) old_calls"
        )
        last, deleted = "", 0
        while joined := (await self._execute(io, None, select, last)).text():
            ids = joined.split(",")[:-1]  # MySQL may cut the text in the middle of an id
            if not ids:
                raise Error("cannot purge treaty_calls: raise the server's group_concat_max_len to 1024 or more")
            delete = f"DELETE {target} {old} AND id IN ({', '.join('?' * len(ids))})"
            deleted += (await self._execute(io, None, delete, *ids)).rowcount
            last = ids[-1]
        return deleted

    async def _execute(self, io: AsyncIO, xid: str | None, sql: str, *values: str) -> Result:
        """Runs one statement in a local transaction of its own."""

        def blocking(database: Barrier[Any]) -> Result:
            with use(Binding(xid)), own_sql(), database.transaction() as db:
                return database.execute(db, sql, values)

        if in_test_mode():
            return self._memory.execute(sql, values)
        retries = 0
        while True:
            try:
                if isinstance(self._database, Barrier):
                    return await io.call(partial(blocking, self._database))
                if isinstance(io, BlockingIO):
                    raise TypeError(
                        "this Once has an AsyncBarrier: use its asynchronous methods and treaty.asgi.Middleware"
                    )
                with use(Binding(xid)), own_sql():
                    async with self._database.transaction() as db:
                        return await self._database.execute(db, sql, values)
            except Exception as error:
                if not is_conflict(error) or retries == CONFLICT_RETRIES:
                    raise
            retries += 1
            await io.sleep(backoff(retries))


class OnceCall:
    """One arrival of a call. The handler runs only if claim() returns None."""

    def __init__(
        self, once: Once, io: AsyncIO, binding: Binding, key: str, method: str, path: str, query: str, body: bytes
    ) -> None:
        self._binding, xid = binding, binding.xid or ""
        self._io, self._xid, self._key, self._mysql = io, xid, key, once._mysql
        self._execute = partial(once._execute, io, xid)
        self._id = sha256(f"{xid}\n{path}\n{key}".encode()).hexdigest()
        self._request = sha256(f"{method}\n{query}\n".encode() + body).hexdigest()

    def _unknown(self, why: str) -> Answer:
        return marked_answer(
            self._binding, error_answer(503, "Unknown", f"this call of {self._xid} {why}; roll the transaction back")
        )

    async def claim(self) -> Answer | None:
        answer, binding = await self._claim(), self._binding
        if not answer or not (execution := binding.execution):
            return answer
        headers = {name.lower(): value for name, value in answer.headers}
        execution.has_thrown = THROWN_HEADER.lower() in headers
        keys = parse_receipt(headers.get(RECEIPT_HEADER.lower()))
        if keys is not None:  # the first execution's receipt, which gets this request's token
            binding.keys += keys
            execution.has_attempted, execution.is_withheld = True, False
            execution.unreturned.clear()
        await end_execution(binding, self._io, failed=keys is None)
        return marked_answer(binding, answer)

    async def _claim(self) -> Answer | None:
        if not self._key:
            return error_answer(
                400,
                "BadRequest",
                "this route applies a call once, so it needs"
                " the header Idempotency-Key, with the same value in each retry",
            )
        try:
            return None if await self._insert() else await self._replay()
        except Exception as error:
            self._binding.note_error(error)
            log.exception("cannot record a call of %s in treaty_calls", self._xid)
            return self._unknown("could not be recorded (see the service's log)")

    async def _insert(self) -> bool:
        # In AT mode, INSERT IGNORE takes a gap lock, on which concurrent calls deadlock.
        sql = f"INSERT INTO treaty_calls (id, xid, request, created) VALUES (?, ?, ?, {int(time.time())})" + (
            "" if self._mysql else " ON CONFLICT (id) DO NOTHING"
        )
        try:
            return (await self._execute(sql, self._id, self._xid, self._request)).rowcount == 1
        except Exception as error:
            if is_mysql_duplicate(error):
                return False
            raise

    async def _replay(self) -> Answer:
        deadline = time.monotonic() + REPLAY_WAIT
        while row := (await self._execute("SELECT request, response FROM treaty_calls WHERE id = ?", self._id)).row:
            request, response = row.values() if isinstance(row, Mapping) else row
            if request != self._request:
                return error_answer(
                    422,
                    "KeyReused",
                    f"another request of {self._xid} had this Idempotency-Key; give each call a key of its own",
                )
            if response:
                stored = json.loads(response)
                headers = [(name, value) for name, value in stored["headers"]]
                return Answer(stored["status"], [*headers, ("idempotent-replayed", "true")], b64decode(stored["body"]))
            if time.monotonic() > deadline:
                return self._unknown("repeats one that has not finished")
            await self._io.sleep(0.1)
        return self._unknown("repeats one that was undone")

    async def store(self, answer: Answer) -> Answer:
        """Returns the response to send. Failures are stored too: half of the work may be done."""
        if len(answer.body) > BODY_MAX:
            answer = error_answer(
                500,
                "TooLarge",
                f"the response to this call of {self._xid} exceeds 1 MiB, so it cannot be stored for a retry",
            )
        await end_execution(self._binding, self._io)
        answer = marked_answer(self._binding, answer)
        stored = encode(
            {"status": answer.status, "headers": answer.headers, "body": b64encode(answer.body).decode()}
        ).decode()
        try:
            updated = await self._execute("UPDATE treaty_calls SET response = ? WHERE id = ?", stored, self._id)
        except Exception:
            log.exception("cannot store the response to a call of %s in treaty_calls", self._xid)
            return self._unknown("ran, but its response could not be stored")
        return answer if updated.rowcount == 1 else self._unknown("was undone")
