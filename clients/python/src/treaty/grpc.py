"""Interceptors that pass the xid through gRPC, for grpcio and its asyncio API."""
import asyncio
import inspect
import re
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import Context, copy_context
from functools import partial
from typing import Any

import grpc
import grpc.aio

from ._callee import HOLD_TIME, marked
from ._context import (
    CONFLICT_HEADER,
    HEADERS,
    QUEUE_HEADER,
    ROW_HEADER,
    Binding,
    current_binding,
    incoming_xid,
    inherited_xid,
    log,
    request_binding,
    use,
)
from ._errors import InvalidXid, row_token
from ._io import run
from ._stream import Stream

__all__ = ["AsyncServerInterceptor", "ServerInterceptor", "async_client_interceptors", "intercept_channel"]

_XID_KEYS = tuple(name.lower() for name in HEADERS)
_QUEUE_KEY = QUEUE_HEADER.lower()
_POLL_TIME = 0.005
_WARNINGS_MAX = 100
# By whether the requests and the responses are streams.
_KINDS = {(False, False): "unary_unary", (False, True): "unary_stream",
          (True, False): "stream_unary", (True, True): "stream_stream"}


def _iterate_in(context: Context, messages: Iterable[Any]) -> Iterator[Any]:
    """gRPC advances an application's generator in its own threads."""
    source, end = context.run(iter, messages), object()
    try:
        while (message := context.run(next, source, end)) is not end:
            yield message
    finally:
        if inspect.isgenerator(source):
            context.run(source.close)


class _Outgoing:
    """A call, which is its caller's work until its status arrives."""

    def __init__(self, details: Any, kind: str) -> None:
        self._binding = binding = current_binding()
        self._method = details.method.decode() if isinstance(details.method, bytes) else details.method
        self._is_stream = "stream" in kind
        self._work, self._lock = ExitStack(), threading.RLock()
        # Metadata that is forwarded from another call may name another transaction.
        self.metadata = [pair for pair in details.metadata or () if pair[0] not in (*_XID_KEYS, _QUEUE_KEY)]
        if binding.xid:
            self.metadata += [(key, binding.xid) for key in _XID_KEYS + (_QUEUE_KEY,) * binding.queues]
        # After the block's end there is no work, and the callee can register no write.
        self.is_open = bool(binding.xid) and not binding.ended
        if self.is_open and kind.endswith("stream"):
            self._work.callback(Stream(binding).end)
        elif self.is_open:
            self._work.enter_context(binding.in_flight(f"a call to {self._method}"))

    def finish(self, code: grpc.StatusCode, trailers: Any = None) -> None:
        """Only the first status counts."""
        binding = self._binding
        with self._lock, self._work:
            was_open, self.is_open = self.is_open, False
            if not was_open or code == grpc.StatusCode.OK:
                return
            marks = dict(tuple(trailers or ()))
            if marks.get(CONFLICT_HEADER.lower()) == binding.xid:
                binding.conflicted = True
                binding.conflict_row = row_token(marks.get(ROW_HEADER.lower())) or binding.conflict_row
            if self._is_stream or binding.closing:
                subject = "the stream" if self._is_stream else "an unawaited call to"
                binding.watch(self, lambda: True, f"{subject} {self._method} ended with {code.name}")


@grpc.Call.register
@grpc.Future.register
class _PendingCall:
    """A future or a stream. gRPC wakes its waiter before it runs its callbacks, so the waiter notes the status too."""

    def __init__(self, call: Any, note_status: Callable[[Any], None], is_stream: bool) -> None:
        self._call, self._note_status, self._is_stream = call, note_status, is_stream

    def _invoke(self, method: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        try:
            return method(*args, **kwargs)
        finally:
            if self._call.done():
                self._note_status(self._call)

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._call, name)
        return partial(self._invoke, member) if callable(member) else member

    def add_done_callback(self, callback: Callable[[Any], None]) -> None:
        self._invoke(self._call.add_done_callback, lambda _: callback(self))

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        return self._invoke(next, self._call)

    def __del__(self) -> None:
        if self._is_stream:  # gRPC would do so, but the callback keeps its call alive
            self._call.cancel()


class _Details(grpc.ClientCallDetails):
    def __init__(self, inner: Any, metadata: Any) -> None:
        self._inner, self.metadata = inner, metadata

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)


def _send(kind: str, continuation: Any, details: Any, request: Any) -> Any:
    outgoing = _Outgoing(details, kind)
    try:
        call = continuation(_Details(details, outgoing.metadata),
                            _iterate_in(copy_context(), request) if kind.startswith("stream") else request)
    except BaseException:
        outgoing.finish(grpc.StatusCode.CANCELLED)
        raise

    def note_status(done: Any) -> None:
        outgoing.finish(done.code(), done.trailing_metadata())

    if outgoing.is_open:
        call.add_done_callback(note_status)
    return _PendingCall(call, note_status, kind.endswith("stream")) if outgoing.is_open else call


async def _send_async(kind: str, continuation: Any, details: Any, request: Any) -> Any:
    outgoing = _Outgoing(details, kind)

    def note_status(done: Any) -> None:
        # These coroutines do not suspend once the call is done. A task could run after the call's waiter.
        outgoing.finish(run(done.code()), run(done.trailing_metadata()))

    try:
        call = await continuation(details._replace(metadata=grpc.aio.Metadata(*outgoing.metadata)), request)
        if outgoing.is_open and kind == "unary_unary":
            with suppress(grpc.aio.AioRpcError):
                await call  # after the interceptors have returned, gRPC cancels a call that nothing refers to
    except grpc.aio.AioRpcError as error:  # a later interceptor has awaited the call
        outgoing.finish(error.code(), error.trailing_metadata())
        raise
    except BaseException:
        outgoing.finish(grpc.StatusCode.CANCELLED)
        raise
    if outgoing.is_open and call.done():
        note_status(call)
    elif outgoing.is_open:
        call.add_done_callback(note_status)
    return call


def _client_interceptors(api: Any, send: Callable[..., Any]) -> list[Any]:
    """One for each kind of call, because an asyncio channel uses an interceptor for only one."""
    bases = (api.UnaryUnaryClientInterceptor, api.UnaryStreamClientInterceptor,
             api.StreamUnaryClientInterceptor, api.StreamStreamClientInterceptor)
    return [type("Treaty" + base.__name__, (base,), {"intercept_" + kind: staticmethod(partial(send, kind))})()
            for kind, base in zip(_KINDS.values(), bases, strict=True)]


def intercept_channel(channel: grpc.Channel) -> grpc.Channel:
    """Returns a channel that sends the caller's xid. Use it only for your own services.

    A block waits for each call's status, and rolls back unless each of its streams has ended with OK.
    """
    if not isinstance(channel, grpc.Channel):
        raise TypeError("expected a grpc.Channel; give an asyncio channel interceptors=async_client_interceptors()")
    return grpc.intercept_channel(channel, *_client_interceptors(grpc, _send))


def async_client_interceptors() -> list[grpc.aio.ClientInterceptor]:
    """The `interceptors` of a grpc.aio channel, with the rules of intercept_channel()."""
    return _client_interceptors(grpc.aio, _send_async)


@grpc.ServicerContext.register
class _JoinedContext:
    """A handler's context, which adds a conflict's marks to an error. With asyncio, abort() sends its status at once."""

    def __init__(self, inner: Any, binding: Binding) -> None:
        self._inner, self._binding = inner, binding
        self._trailers: Any = ()
        self.has_failed = False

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
        self.mark_failure()
        return self._inner.abort(code, details)

    def abort_with_status(self, status: grpc.Status) -> Any:
        return self.abort(status.code, status.details, status.trailing_metadata)

    def mark_failure(self) -> None:
        self.has_failed = True
        if self._binding.conflicted:
            # The context of a blocking handler on an asyncio server has no getters.
            trailers = getattr(self._inner, "trailing_metadata", lambda: self._trailers)()
            self.set_trailing_metadata(tuple(marked(self._binding, 500, list(trailers or ()))))


class _Incoming:
    """Runs one call's handler in its binding. gRPC inspects a handler, so each form has a wrapper of the same form."""

    def __init__(self, handler: Any, binding: Binding, hold: float) -> None:
        self._handler, self._binding, self._hold = handler, binding, hold
        self._why_unfinished: str | None = None

    @contextmanager
    def _serving(self, context: Any) -> Iterator[Any]:
        if not self._binding.xid:
            yield context
            return
        joined = _JoinedContext(context, self._binding)
        try:
            yield joined
        except Exception as error:
            self._binding.note_error(error)
            joined.has_failed = True
            raise
        finally:
            if joined.has_failed:
                joined.mark_failure()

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
        with self._serving(context) as context, use(self._binding):
            response = self._handler(request, context)
            self._settle(context)
            return response

    def generator(self, request: Any, context: Any) -> Iterator[Any]:
        with use(self._binding):
            bound = copy_context()
        with self._serving(context) as context:
            for response in _iterate_in(bound, bound.run(self._handler, request, context)):
                if response is None:  # gRPC would end the stream with OK
                    break
                yield response
            self._settle(context)

    async def coroutine(self, request: Any, context: Any) -> Any:
        with self._serving(context) as context, use(self._binding):
            response = await self._handler(request, context)
            await self._settle_async(context)
            return response

    async def async_generator(self, request: Any, context: Any) -> AsyncIterator[Any]:
        binding, end = self._binding, object()
        with self._serving(context) as context:
            responses = self._handler(request, context)
            try:
                while True:
                    with use(binding):
                        response = await anext(responses, end)
                        binding = current_binding()  # the handler may yield inside a block of its own
                    if response is end:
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
        xids = [value for key, value in metadata if key in _XID_KEYS]
        if not names & self._join and not names & self._may_join:
            if xids and method not in self._warned and len(self._warned) < _WARNINGS_MAX:
                self._warned.add(method)
                log.warning("%s got an xid, but is not listed to join, so a rollback will not undo its writes", method)
            return Binding(inherited_xid())
        xid = incoming_xid(xids)
        if not xid and names & self._join:
            raise InvalidXid(f"{method} needs a global transaction, but the call has no tx-xid metadata;"
                             " the caller must be in one, and use Treaty's client interceptor")
        return request_binding(xid, dict(metadata).get(_QUEUE_KEY))

    def _wrap(self, handler: Any, details: Any) -> Any:
        if handler is None:
            return None
        kind = _KINDS[handler.request_streaming, handler.response_streaming]
        inner = getattr(handler, kind)
        try:
            binding = self._binding(details)
        except InvalidXid as error:
            binding, inner = Binding(None), _refusal(inner, str(error))
        if not binding.xid and getattr(inner, "experimental_non_blocking", False):
            return handler  # such as the health service's Watch, which would otherwise occupy a thread
        call = _Incoming(inner, binding, self._hold)
        wrapper = (call.coroutine if inspect.iscoroutinefunction(inner)
                   else call.async_generator if inspect.isasyncgenfunction(inner)
                   else call.generator if handler.response_streaming else call.function)
        return getattr(grpc, kind + "_rpc_method_handler")(wrapper, handler.request_deserializer, handler.response_serializer)


def _refusal(handler: Any, why: str) -> Any:
    """A handler of the same form that only refuses."""
    def function(request: Any, context: Any) -> Iterable[Any]:
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, why)
        return ()  # on an asyncio server, that abort() returns

    async def coroutine(request: Any, context: Any) -> None:
        await context.abort(grpc.StatusCode.FAILED_PRECONDITION, why)

    async def async_generator(request: Any, context: Any) -> AsyncIterator[None]:
        yield await context.abort(grpc.StatusCode.FAILED_PRECONDITION, why)

    return (coroutine if inspect.iscoroutinefunction(handler)
            else async_generator if inspect.isasyncgenfunction(handler) else function)


class ServerInterceptor(_Methods, grpc.ServerInterceptor):
    """Runs the listed methods in their caller's global transaction, and all others outside.

    A name is "/package.Service/Method", or "/package.Service/" for all of its methods. Without an xid, those in
    `join` answer FAILED_PRECONDITION, and those in `may_join` run outside. The status OK is held for up to `hold`
    seconds until the call's work is committed locally, and otherwise becomes INTERNAL.
    """

    def intercept_service(self, continuation: Any, handler_call_details: Any) -> Any:
        return self._wrap(continuation(handler_call_details), handler_call_details)


class AsyncServerInterceptor(_Methods, grpc.aio.ServerInterceptor):
    """ServerInterceptor for grpc.aio.server()."""

    async def intercept_service(self, continuation: Any, handler_call_details: Any) -> Any:
        return self._wrap(await continuation(handler_call_details), handler_call_details)
