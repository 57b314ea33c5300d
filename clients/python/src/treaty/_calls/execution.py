"""The callee's side of receipts: opens an execution's key, withdraws it, and issues the receipt."""

from collections.abc import Callable, Mapping
from urllib.parse import quote

from .._context import HEADERS, Binding, Execution, current_binding, log
from .._errors import Error, RolledBack
from .._io import AsyncIO
from .wire import CALL_HEADER, READ_ONLY_HEADER, SAFE_METHODS, new_key, parse_token

RESOURCE_MAX = 128


def start_execution(binding: Binding, header: Callable[[str], str | None], method: str, path: str) -> None:
    """Does nothing unless the request's TX-Call asks for a receipt. `header` takes a name in lower case."""
    if token := parse_token(header(CALL_HEADER.lower())):
        route = " ".join(filter(None, (binding.client.application or header("host"), method, path)))
        resource = quote(route, safe=" /:[]", errors="replace")[:RESOURCE_MAX]
        binding.execution = Execution(
            token,
            new_key(),
            resource,
            caller_has_xid=any(header(name.lower()) for name in HEADERS),
            is_read_only=not binding.xid and header(READ_ONLY_HEADER.lower()) == token,
        )
        if token[0] == "w" and method in SAFE_METHODS:  # a redirect has changed the method
            binding.execution.withhold()


def withhold_receipt() -> None:
    """Keeps the current response from counting as a success in its caller's transaction.

    Call it in a login check or an error handler that answers 200 where the middleware cannot see that.
    """
    if execution := current_binding().execution:
        execution.withhold()


async def post_work(binding: Binding, io: AsyncIO, action: str, work: Mapping[str, str]) -> None:
    xid = binding.xid or ""
    await binding.client.request(
        io, f"{action} in {xid}", f"transactions/{quote(xid, safe=':')}/work", work, xid=xid, harmless=True
    )


async def report_failure(binding: Binding, io: AsyncIO, resource: str) -> bool:
    """Makes the commit roll back, whichever caller swallows the error. False if that is not certain."""
    try:
        work = {"key": new_key(), "status": "failed", "resource": resource[:RESOURCE_MAX]}
        await post_work(binding, io, f"reporting the failure of {resource}", work)
    except Error as error:
        if not isinstance(error, RolledBack):
            log.error("%s", error)
            return False
    return True


async def open_key(binding: Binding, io: AsyncIO, effect: object = None) -> None:
    """Precedes work that can leave something in the transaction.

    Given an `effect`, the caller removes it from the execution's once that work has certainly left nothing.
    """
    execution = binding.execution
    if not execution or not binding.xid:
        return
    effect = effect or object()
    execution.has_attempted = True
    execution.effects.add(effect)  # before `ended` is read, so that end_execution() cannot miss it
    try:
        binding.check_open("further work")
        await _open(binding, execution, io)
    except BaseException:
        execution.effects.discard(effect)
        raise


async def _open(binding: Binding, execution: Execution, io: AsyncIO) -> None:
    if execution.is_open:  # concurrent writes may each send the request, which is idempotent
        return
    try:
        work = {"key": execution.key, "status": "open", "resource": execution.resource}
        await post_work(binding, io, f"opening the work of {execution.resource}", work)
    except Error as error:
        binding.drop_work(error)
        if error.code != "wrong_state":
            error.args = (
                f"{error}; this service needs the coordinator to give a receipt. If that is running,"
                " set TREATY_COORDINATOR_URL and a token here, or list this service in its caller's TREATY_NO_RECEIPTS",
            )
        raise
    execution.is_open = True


async def end_execution(binding: Binding, io: AsyncIO, failed: bool = False) -> None:
    """Refuses further work, and withdraws a key that has no effect. It must precede the end of the response."""
    execution = binding.execution
    if not execution or execution.has_ended:
        return
    binding.ended = execution.has_ended = True
    if failed:
        execution.withhold()
    if not binding.xid:
        return
    try:
        if failed and execution.is_streaming and (execution.token[0] == "w" or execution.effects):
            # Over HTTP/1.0, as behind nginx's defaults, a cut body looks whole.
            await report_failure(binding, io, execution.resource)
        elif execution.effects:
            await _open(binding, execution, io)  # xid_headers() cannot open it
        elif execution.is_open:
            work = {"key": execution.key, "status": "rolled_back"}
            await post_work(binding, io, f"withdrawing the work of {execution.resource}", work)
            execution.is_open = False
    except Error as error:
        if error.code != "wrong_state":
            log.warning("%s", error)


def issue_receipt(binding: Binding, status: int) -> str | None:
    """The TX-Receipt of a response that starts now. Before end_execution(), that response is a stream."""
    execution = binding.execution
    if not execution:
        return None
    streams = not execution.has_ended
    if (
        status >= 500
        or execution.is_withheld
        or execution.unreturned
        or binding.lacks_result()
        or binding.unfinished(final=not streams)
        or (300 <= status < 400 and status != 304 and not execution.has_attempted and not binding.keys)
    ):
        return None
    execution.is_streaming |= streams
    own = [execution.key] if execution.is_open or streams and binding.xid else []
    return " ".join([execution.token, *own, *binding.keys])
