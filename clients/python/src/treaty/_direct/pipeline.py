"""Sends a statement of psycopg between the hook's own commands, in one round trip.

psycopg's Pipeline waits on the socket for each command, so surround() only lets it queue the statement.
"""

import re
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from typing import Any

import psycopg
from psycopg import generators
from psycopg.errors import error_from_result
from psycopg.pq import ConnStatus, ExecStatus
from psycopg.types.string import StrDumperUnknown

from .links import PipelinedRead

AFTER_TEXT = "SELECT treaty_at.after_text($1, $2::pg_catalog.text::pg_catalog.text[])"

# psycopg must forget a statement that an aborted pipeline did not prepare. This is the oldest release tested for that.
_VERSION_MIN = [3, 3, 11]
# If this is false, the hook sends the commands one by one.
IS_SUPPORTED = (
    [int(number) for number in re.findall(r"\d+", psycopg.__version__)] >= _VERSION_MIN
    and psycopg.Pipeline.is_supported()
    and all(hasattr(generators, name) for name in ("send", "fetch_many"))
    and all(hasattr(psycopg.Pipeline, name) for name in ("_communicate_gen", "_process_results"))
)


class _Queue(psycopg.Pipeline):
    def _communicate_gen(self) -> Generator[Any, Any, None]:
        yield from ()


def surround(
    connection: Any,
    before: Sequence[str],
    statement: Generator[Any, Any, None],
    after: Sequence[str],
    values: Sequence[str] = (),
) -> Generator[Any, Any, bytes | None]:
    """Returns the last command's value, or raises the first error once the server has answered everything.

    The commands of `after` get the `values`.
    After an interruption the connection may still be in pipeline mode, and must then be closed.
    """
    pgconn, queue = connection.pgconn, _Queue(connection)
    failure: Exception | None = None
    value = None
    pgconn.enter_pipeline_mode()
    for sql in before:
        pgconn.send_query_params(sql.encode(), None)
    try:
        connection._pipeline = queue
        yield from statement
        while queue.command_queue:
            queue.command_queue[0]()
            queue.command_queue.popleft()
    except Exception as error:  # such as a parameter that cannot be adapted
        failure, after = error, ()
    finally:
        connection._pipeline = None
    for sql in after:
        pgconn.send_query_params(sql.encode(), [text.encode() for text in values])
    pgconn.pipeline_sync()
    yield from generators.send(pgconn)

    sent = list(queue.result_queue)[: len(queue.result_queue) - len(queue.command_queue)]
    for receiver in [*(None for _ in before), *sent, *(None for _ in after), None]:  # the last is for the Sync
        try:
            results = yield from generators.fetch_many(pgconn)
            if not results:
                raise psycopg.OperationalError("the connection is lost")
            if receiver:  # also after an error, so that psycopg learns whether the statement was prepared
                queue._process_results(receiver, results)
            elif results[0].status == ExecStatus.FATAL_ERROR:
                raise error_from_result(results[0], encoding=connection.info.encoding)
            elif results[0].ntuples:
                value = results[0].get_value(0, 0)
        except Exception as error:
            failure = failure or error
            if pgconn.status == ConnStatus.BAD:
                raise failure from None
    if failure:
        with suppress(psycopg.OperationalError):
            pgconn.exit_pipeline_mode()
        raise failure
    pgconn.exit_pipeline_mode()
    return value


def read_on(cursor: Any, execute: Callable[[], None]) -> PipelinedRead | None:
    """For a connection without treaty.psycopg. A subclass of the cursor, such as a tracer's, would miss the result."""
    if not IS_SUPPORTED or type(cursor) is not psycopg.Cursor or cursor.connection.pgconn.pipeline_status:
        return None
    connection = cursor.connection

    async def send(compiled: str, texts: str) -> str | None:
        probe = psycopg.RawCursor(connection)
        probe.adapters.register_dumper(str, StrDumperUnknown)  # the application may have its own
        failure: Exception | None = None
        try:
            with connection.pipeline():
                try:
                    execute()
                    probe.execute(AFTER_TEXT, (compiled, texts), prepare=False)
                except Exception as error:  # if it left the block, psycopg would log the aborted probe
                    failure = error
        except Exception as error:
            failure = failure or error
        finally:
            if not connection.closed and connection.pgconn.pipeline_status:  # it was interrupted
                connection.pgconn.finish()
        if failure:
            raise failure
        assert probe.pgresult
        return (probe.pgresult.get_value(0, 0) or b"").decode()

    return PipelinedRead(send)
