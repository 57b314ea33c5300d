"""Sends the xid, and counts each call as its caller's work."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from contextlib import ExitStack, suppress
from contextvars import copy_context
from functools import partial
from typing import Any

import grpc
import grpc.aio

from .._calls.outgoing import OWN_HEADERS, Outgoing
from .._calls.stream import Stream
from .._errors import Error
from .._io import AsyncIO, BlockingIO, run
from ._shared import KINDS, iterate_in

_OWN_KEYS = {name.lower() for name in OWN_HEADERS}
_INFRASTRUCTURE = ("/grpc.health.", "/grpc.reflection.", "/grpc.channelz.")
_HIDDEN_TRAILERS = (
    "another interceptor hides the stream's trailers, as OpenTelemetry's does for an empty stream;"
    " apply that interceptor to the result of intercept_channel()"
)


class _Rpc:
    """A call, which is its caller's work until its status and its receipt are noted."""

    def __init__(self, details: Any, kind: str, io: AsyncIO) -> None:
        self._method = method = details.method.decode() if isinstance(details.method, bytes) else details.method
        self._kind, self._io = kind, io
        self._work, self._lock = ExitStack(), threading.RLock()
        self.outgoing = Outgoing(method, None if method.startswith(_INFRASTRUCTURE) else method, may_write=True)
        # Metadata that is forwarded from another call may name another transaction.
        self.metadata = [pair for pair in details.metadata or () if pair[0] not in _OWN_KEYS]
        self.is_open = False
        self.error: Error | None = None  # replaces the status OK
        self.checking: asyncio.Task[None] | None = None

    async def start(self) -> None:
        binding = self.outgoing.binding
        # After the block's end there is no work, and the callee can register no write.
        is_work = bool(binding.xid) and not binding.ended
        self.is_open = is_work or bool(self.outgoing.token)
        if is_work and self._kind.endswith("stream"):
            self._work.callback(Stream(binding).end)
        elif is_work:
            self._work.enter_context(binding.in_flight(f"a call to {self._method}"))
        self.metadata += [(name.lower(), value) for name, value in (await self.outgoing.start(self._io)).items()]

    def finish(self, code: grpc.StatusCode, trailers: Any = None, cause: str = "") -> None:
        """Only the first status counts."""
        binding, marks, is_stream = self.outgoing.binding, dict(tuple(trailers or ())), "stream" in self._kind
        with self._lock, self._work:
            was_open, self.is_open = self.is_open, False
            if not was_open:
                return
            if code != grpc.StatusCode.OK:
                self.outgoing.note_conflict(marks)
                if (refusal := self.outgoing.note_refusal(marks)) and binding.xid:
                    binding.lose(refusal)
                if binding.xid and (is_stream or binding.closing):
                    subject = "the stream" if is_stream else "an unawaited call to"
                    binding.lose(f"{subject} {self._method} ended with {code.name}")
            elif self.outgoing.token:
                binding.calls[self] = f"a call to {self._method}"
                if isinstance(self._io, BlockingIO):
                    run(self._check_receipt(marks, cause))
                else:
                    self.checking = asyncio.create_task(self._check_receipt(marks, cause))

    async def _check_receipt(self, trailers: dict[str, str], cause: str) -> None:
        try:
            await self.outgoing.check(self._io, trailers, "OK", cause)
            await self.outgoing.hold_keys(self._io)
        except Error as error:
            self.error = error
        finally:
            del self.outgoing.binding.calls[self]

    def raise_error(self) -> None:
        if self.error:
            raise self.error


@grpc.Call.register
@grpc.Future.register
class _PendingCall:
    """A future or a stream. gRPC wakes its waiter before it runs its callbacks, so the waiter notes the status too."""

    def __init__(self, call: Any, rpc: _Rpc, is_stream: bool) -> None:
        self._call, self._rpc, self._is_stream = call, rpc, is_stream

    def _invoke(self, method: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        try:
            return method(*args, **kwargs)
        finally:
            if self._call.done():
                _note_status(self._rpc, self._call)

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._call, name)
        return partial(self._invoke, member) if callable(member) else member

    def add_done_callback(self, callback: Callable[[Any], None]) -> None:
        self._invoke(self._call.add_done_callback, lambda _: callback(self))

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        try:
            return self._invoke(next, self._call)
        except StopIteration:
            self._rpc.raise_error()
            raise

    def result(self, timeout: float | None = None) -> Any:
        response = self._invoke(self._call.result, timeout)
        self._rpc.raise_error()
        return response

    def exception(self, timeout: float | None = None) -> Any:
        return self._invoke(self._call.exception, timeout) or self._rpc.error

    def __del__(self) -> None:
        if self._is_stream:  # gRPC would do so, but the callback keeps its call alive
            self._call.cancel()


@grpc.aio.UnaryUnaryCall.register
class _AsyncCall:
    """An asyncio call whose result, or the end of whose stream, waits for the check of its receipt."""

    def __init__(self, call: Any, rpc: _Rpc) -> None:
        self._call, self._rpc = call, rpc

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    async def _check(self) -> None:
        self._rpc.finish(await self._call.code(), await self._call.trailing_metadata())
        if self._rpc.checking:
            await asyncio.shield(self._rpc.checking)
        self._rpc.raise_error()

    def __await__(self) -> Generator[Any, None, Any]:
        response = yield from self._call.__await__()
        yield from self._check().__await__()
        return response

    async def __aiter__(self) -> AsyncIterator[Any]:
        async for message in self._call:
            yield message
        await self._check()


class _Details(grpc.ClientCallDetails):
    def __init__(self, inner: Any, metadata: Any) -> None:
        self._inner, self.metadata = inner, metadata

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)


def _note_status(rpc: _Rpc, done: Any) -> None:
    rpc.finish(done.code(), done.trailing_metadata())


def _relay(rpc: _Rpc, messages: Iterator[Any]) -> Iterator[Any]:
    """For a stream that an inner interceptor, such as OpenTelemetry's, has wrapped in a generator."""
    call: Any = messages
    try:
        for message in messages:
            while delegate := getattr(call, "gi_yieldfrom", None):
                call = delegate
            yield message
        if isinstance(call, grpc.Call):
            _note_status(rpc, call)
        else:
            rpc.finish(grpc.StatusCode.OK, cause=_HIDDEN_TRAILERS)
        rpc.raise_error()
    except grpc.RpcError as error:
        call = error  # gRPC's own errors are calls too, which its type stubs rule out
        if isinstance(call, grpc.Call):
            _note_status(rpc, call)
        raise
    finally:
        rpc.finish(grpc.StatusCode.CANCELLED)


def _send(kind: str, continuation: Any, details: Any, request: Any) -> Any:
    rpc = _Rpc(details, kind, BlockingIO())
    try:
        run(rpc.start())
        call = continuation(
            _Details(details, rpc.metadata),
            iterate_in(copy_context(), request) if kind.startswith("stream") else request,
        )
    except BaseException:
        rpc.finish(grpc.StatusCode.CANCELLED)
        raise
    if not rpc.is_open:
        return call
    if not hasattr(call, "add_done_callback"):
        return _relay(rpc, call)
    call.add_done_callback(partial(_note_status, rpc))
    return _PendingCall(call, rpc, kind.endswith("stream")) if rpc.outgoing.token or rpc.is_open else call


async def _send_async(kind: str, continuation: Any, details: Any, request: Any) -> Any:
    rpc = _Rpc(details, kind, AsyncIO())

    def note_status(done: Any) -> None:
        # These coroutines do not suspend once the call is done. A task could run after the call's waiter.
        rpc.finish(run(done.code()), run(done.trailing_metadata()))

    try:
        await rpc.start()
        call = await continuation(details._replace(metadata=grpc.aio.Metadata(*rpc.metadata)), request)
        if rpc.is_open and kind == "unary_unary":
            with suppress(grpc.aio.AioRpcError):
                await call  # after the interceptors have returned, gRPC cancels a call that nothing refers to
    except grpc.aio.AioRpcError as error:  # a later interceptor has awaited the call
        rpc.finish(error.code(), error.trailing_metadata())
        raise
    except BaseException:
        rpc.finish(grpc.StatusCode.CANCELLED)
        raise
    if rpc.is_open and call.done():
        note_status(call)
    elif rpc.is_open:
        call.add_done_callback(note_status)
    return _AsyncCall(call, rpc) if rpc.outgoing.token else call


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
