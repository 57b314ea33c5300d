"""Sends a statement of psycopg between the hook's own commands, in one round trip.

psycopg's Pipeline waits on the socket for each command, so this module only lets it queue the statement.
"""

import re
from collections.abc import Generator, Sequence
from contextlib import suppress
from typing import Any

import psycopg
from psycopg import generators
from psycopg.errors import error_from_result
from psycopg.pq import ConnStatus, ExecStatus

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
    connection: Any, before: Sequence[str], statement: Generator[Any, Any, None], after: Sequence[str]
) -> Generator[Any, Any, bytes | None]:
    """Returns the last command's value, or raises the first error once the server has answered everything.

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
        pgconn.send_query_params(sql.encode(), None)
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
