"""Binds each handler to its caller's xid, holds its status, and marks a conflict."""

import asyncio
import inspect
import re
import time
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from contextvars import copy_context
from typing import Any

import grpc
import grpc.aio

from .._callee import HOLD_TIME, marked
from .._calls.execution import end_execution, start_execution
from .._context import Binding, current_binding, incoming_xid, inherited_xid, log, request_binding, use
from .._errors import InvalidXid
from .._io import AsyncIO, BlockingContext, BlockingIO
from ._shared import KINDS, QUEUE_KEY, XID_KEYS, iterate_in

_POLL_TIME = 0.005
_WARNINGS_MAX = 100


@grpc.ServicerContext.register
class _JoinedContext:
    """A handler's context, which adds the receipt or a conflict's marks. With asyncio, abort() sends its status at once."""

    def __init__(self, inner: Any, binding: Binding) -> None:
        self._inner, self._binding = inner, binding
        self._trailers: Any = ()
        self.has_failed = False
        self.deferred_abort: tuple[grpc.StatusCode, str] | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def set_code(self, code: grpc.StatusCode) -> None:
        self.has_failed = code not in (grpc.StatusCode.OK, 0)
        self._inner.set_code(code)

    def set_trailing_metadata(self, trailing_metadata: Any) -> None:
        self._trailers = trailing_metadata
        self._inner.set_trailing_metadata(trailing_metadata)

    def abort(self, code: grpc.StatusCode, details: str = "", trailing_metadata: Any = ()) -> Any:
        if trailing_metadata:
            self.set_trailing_metadata(trailing_metadata)
        self.has_failed = True
        if self._binding.execution:  # the handler must first roll back, so that the key can be withdrawn
            self._inner.set_code(code)
            self._inner.set_details(details)
            self.deferred_abort = self.deferred_abort or (code, details)
            raise grpc.aio.AbortError(details)
        self.mark()
        return self._inner.abort(code, details)

    def abort_with_status(self, status: grpc.Status) -> Any:
        return self.abort(status.code, status.details, status.trailing_metadata)

    def mark(self) -> None:
        if self._binding.execution or self.has_failed and self._binding.conflicted:
            # The context of a blocking handler on an asyncio server has no getters.
            trailers = getattr(self._inner, "trailing_metadata", lambda: self._trailers)()
            self.set_trailing_metadata(
                tuple(marked(self._binding, 500 if self.has_failed else 200, list(trailers or ())))
            )


class _Incoming:
    """Runs one call's handler in its binding. gRPC inspects a handler, so each form has a wrapper of the same form."""

    def __init__(self, handler: Any, binding: Binding, hold: float) -> None:
        self._handler, self._binding, self._hold = handler, binding, hold
        self._why_unfinished: str | None = None

    @asynccontextmanager
    async def _serving(self, context: Any, io: AsyncIO) -> AsyncIterator[Any]:
        if not self._binding.xid and not self._binding.execution:
            yield context
            return
        joined = _JoinedContext(context, self._binding)
        try:
            yield joined
        except BaseException as error:
            self._binding.note_error(error)
            if self._binding.execution and not joined.has_failed:  # an outer interceptor may answer it with OK
                self._binding.execution.has_thrown = True
            joined.has_failed = True
            raise
        finally:
            await end_execution(self._binding, io)
            if refusal := self._binding.refusal:  # the handler's own status must not leave either
                log.error("a call failed, because %s", refusal)
                joined.set_trailing_metadata(())
                joined.deferred_abort = grpc.StatusCode.INTERNAL, refusal
            joined.mark()
            if joined.deferred_abort and inspect.isawaitable(sent := context.abort(*joined.deferred_abort)):
                await sent

    def _pauses(self, context: Any) -> Iterator[float]:
        """Holds a success as a block holds its commit: for work in flight, but not for an idle local transaction."""
        binding = self._binding
        if not binding.xid or context.has_failed:
            return
        binding.closing = True
        why = None if binding.calls else binding.unfinished()
        yield 0  # lets a task that was only just created start its work
        deadline = time.monotonic() + self._hold
        while binding.calls and time.monotonic() < deadline:
            yield _POLL_TIME
        if why := why or binding.unfinished():
            binding.ended = True
            self._why_unfinished = f"the call's work in {binding.xid} is still open or has failed: {why}; roll back"
            log.error("%s", self._why_unfinished)

    def _settle(self, context: Any) -> None:
        for pause in self._pauses(context):
            time.sleep(pause)
        if self._why_unfinished:
            context.abort(grpc.StatusCode.INTERNAL, self._why_unfinished)

    async def _settle_async(self, context: Any) -> None:
        for pause in self._pauses(context):
            await asyncio.sleep(pause)
        if self._why_unfinished:
            await context.abort(grpc.StatusCode.INTERNAL, self._why_unfinished)

    def function(self, request: Any, context: Any) -> Any:
        with BlockingContext(self._serving(context, BlockingIO())) as context, use(self._binding):
            response = self._handler(request, context)
            self._settle(context)
            return response

    def generator(self, request: Any, context: Any) -> Iterator[Any]:
        with use(self._binding):
            bound = copy_context()
        with BlockingContext(self._serving(context, BlockingIO())) as context:
            for response in iterate_in(bound, bound.run(self._handler, request, context)):
                if response is None or self._binding.refusal:  # after None, gRPC would end the stream with OK
                    break
                yield response
            self._settle(context)

    async def coroutine(self, request: Any, context: Any) -> Any:
        async with self._serving(context, AsyncIO()) as context:
            with use(self._binding):
                response = await self._handler(request, context)
            await self._settle_async(context)
            return response

    async def async_generator(self, request: Any, context: Any) -> AsyncIterator[Any]:
        binding, end = self._binding, object()
        async with self._serving(context, AsyncIO()) as context:
            responses = self._handler(request, context)
            try:
                while True:
                    with use(binding):
                        response = await anext(responses, end)
                        binding = current_binding()  # the handler may yield inside a block of its own
                    if response is end or self._binding.refusal:
                        break
                    yield response
            finally:
                with use(binding):
                    await responses.aclose()
            await self._settle_async(context)


class _Methods:
    def __init__(self, *, join: Sequence[str], may_join: Sequence[str] = (), hold: float = HOLD_TIME) -> None:
        self._join, self._may_join = ({names} if isinstance(names, str) else set(names) for names in (join, may_join))
        for name in self._join | self._may_join:
            if not re.fullmatch(r"/[^/*]+/[^/*]*", name):
                raise ValueError(f"{name!r} is not of the form /package.Service/Method or /package.Service/")
        self._hold = hold
        self._warned: set[str] = set()

    def _binding(self, details: Any) -> Binding:
        method, metadata = details.method, tuple(details.invocation_metadata or ())
        names = {method, method.rpartition("/")[0] + "/"}
        xids = [value for key, value in metadata if key in XID_KEYS]
        if not names & self._join and not names & self._may_join:
            if xids and method not in self._warned and len(self._warned) < _WARNINGS_MAX:
                self._warned.add(method)
                log.warning("%s got an xid, but is not listed to join, so a rollback will not undo its writes", method)
            return Binding(inherited_xid())
        xid = incoming_xid(xids)
        if not xid and names & self._join:
            raise InvalidXid(
                f"{method} needs a global transaction, but the call has no tx-xid metadata;"
                " the caller must be in one, and use Treaty's client interceptor"
            )
        return request_binding(xid, dict(metadata).get(QUEUE_KEY))

    def _wrap(self, handler: Any, details: Any) -> Any:
        if handler is None:
            return None
        kind = KINDS[handler.request_streaming, handler.response_streaming]
        inner = getattr(handler, kind)
        try:
            binding = self._binding(details)
        except InvalidXid as error:
            binding, inner = Binding(None), _refusal(inner, str(error))
        if not binding.xid and getattr(inner, "experimental_non_blocking", False):
            return handler  # such as the health service's Watch, which would otherwise occupy a thread
        start_execution(binding, dict(tuple(details.invocation_metadata or ())).get, "", details.method)
        call = _Incoming(inner, binding, self._hold)
        wrapper = (
            call.coroutine
            if inspect.iscoroutinefunction(inner)
            else call.async_generator
            if inspect.isasyncgenfunction(inner)
            else call.generator
            if handler.response_streaming
            else call.function
        )
        return getattr(grpc, kind + "_rpc_method_handler")(
            wrapper, handler.request_deserializer, handler.response_serializer
        )


def _refusal(handler: Any, why: str) -> Any:
    """A handler of the same form that only refuses."""

    def function(request: Any, context: Any) -> Iterable[Any]:
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, why)
        return ()  # on an asyncio server, that abort() returns

    async def coroutine(request: Any, context: Any) -> None:
        await context.abort(grpc.StatusCode.FAILED_PRECONDITION, why)

    async def async_generator(request: Any, context: Any) -> AsyncIterator[None]:
        yield await context.abort(grpc.StatusCode.FAILED_PRECONDITION, why)

    return (
        coroutine
        if inspect.iscoroutinefunction(handler)
        else async_generator
        if inspect.isasyncgenfunction(handler)
        else function
    )


class ServerInterceptor(_Methods, grpc.ServerInterceptor):
    """Runs the listed methods in their caller's global transaction, and all others outside.

    A name is "/package.Service/Method", or "/package.Service/" for all of its methods. Without an xid, those in
    `join` answer FAILED_PRECONDITION, and those in `may_join` run outside. The status OK is held for up to `hold`
    seconds (10) until the call's work is committed locally, and otherwise becomes INTERNAL.
    """

    def intercept_service(self, continuation: Any, handler_call_details: Any) -> Any:
        """Wraps a method's handler. Only gRPC calls it."""
        return self._wrap(continuation(handler_call_details), handler_call_details)


class AsyncServerInterceptor(_Methods, grpc.aio.ServerInterceptor):
    """Runs the listed methods of a grpc.aio.server() in their caller's global transaction, and all others outside.

    It takes the arguments of ServerInterceptor.
    """

    async def intercept_service(self, continuation: Any, handler_call_details: Any) -> Any:
        """Wraps a method's handler. Only gRPC calls it."""
        return self._wrap(await continuation(handler_call_details), handler_call_details)
