"""Sends the xid, and counts each call as its caller's work."""

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from contextvars import copy_context
from functools import partial
from typing import Any

import grpc
import grpc.aio

from .._context import CONFLICT_HEADER, ROW_HEADER, current_binding
from .._errors import row_token
from .._io import run
from .._stream import Stream
from ._shared import KINDS, QUEUE_KEY, XID_KEYS, iterate_in


class _Outgoing:
    """A call, which is its caller's work until its status arrives."""

    def __init__(self, details: Any, kind: str) -> None:
        self._binding = binding = current_binding()
        self._method = details.method.decode() if isinstance(details.method, bytes) else details.method
        self._is_stream = "stream" in kind
        self._work, self._lock = ExitStack(), threading.RLock()
        # Metadata that is forwarded from another call may name another transaction.
        self.metadata = [pair for pair in details.metadata or () if pair[0] not in (*XID_KEYS, QUEUE_KEY)]
        if binding.xid:
            self.metadata += [(key, binding.xid) for key in XID_KEYS + (QUEUE_KEY,) * binding.queues]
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
        call = continuation(
            _Details(details, outgoing.metadata),
            iterate_in(copy_context(), request) if kind.startswith("stream") else request,
        )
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
    bases = (
        api.UnaryUnaryClientInterceptor,
        api.UnaryStreamClientInterceptor,
        api.StreamUnaryClientInterceptor,
        api.StreamStreamClientInterceptor,
    )
    return [
        type("Treaty" + base.__name__, (base,), {"intercept_" + kind: staticmethod(partial(send, kind))})()
        for kind, base in zip(KINDS.values(), bases, strict=True)
    ]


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
