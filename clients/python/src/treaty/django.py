"""The hook, the middleware and the barrier for Django.

INSTALLED_APPS = ["treaty.django.Hook", ...]
MIDDLEWARE = ["treaty.django.route_middleware", ...]
"""

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache, partial, wraps
from typing import Any, cast

from asgiref.sync import async_to_sync, iscoroutinefunction, sync_to_async
from django.apps import AppConfig
from django.core.handlers.base import BaseHandler
from django.core.handlers.exception import response_for_exception
from django.db import DEFAULT_DB_ALIAS, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.http import HttpRequest, HttpResponse, RawPostDataException
from django.utils.decorators import sync_and_async_middleware
from django.views.decorators.csrf import csrf_exempt

from . import _barrier, _django_hook, _once
from ._callee import Answer, exception_answer, marked, refuse_success
from ._calls.execution import end_execution, start_execution
from ._calls.wire import RESULT_KEYS, SAFE_METHODS, parse_token
from ._context import (
    MISSING,
    Binding,
    Block,
    current_binding,
    inherited_xid,
    noting_errors,
    outside,
    request_binding,
    use,
)
from ._errors import Error, InvalidXid
from ._escape import check_unjoined_read
from ._hook.private import require_call
from ._hook.threads import uninherited
from ._io import AsyncIO, BlockingIO, run
from ._participant import Endpoint, Response, error_response
from .asgi import scope_xid
from .wsgi import BoundBody, environ_header, environ_xid, read_limited

__all__ = ["Barrier", "Hook", "Once", "may_join", "middleware", "require_xid", "route_middleware", "view"]


class Hook(AppConfig):
    """Runs each statement in the caller's global transaction, or in none.

    Every PostgreSQL and MySQL database must have capture or connect to treaty-proxy,
    unless its entry in DATABASES has "TREATY": False.
    """

    name = "treaty.django"
    label = "treaty"

    def ready(self) -> None:
        """Installs the hook. Django calls it at startup."""
        _django_hook.install()


def _http(response: Response) -> HttpResponse:
    return HttpResponse(response.body, status=response.status, headers=response.headers)


def _answer(answer: Answer) -> HttpResponse:
    response = HttpResponse(answer.body, status=answer.status)
    for name, value in answer.headers:
        if name.lower() == "set-cookie":
            response.cookies.load(value)
        else:
            response[name] = value
    return response


@dataclass
class _Request:
    """A request behind a middleware. A view that joins replaces its binding."""

    http: HttpRequest
    binding: Binding

    @property
    def token(self) -> str | None:
        return parse_token(self.http.META.get("HTTP_TX_CALL"))

    def rebind(self, xid: str | None) -> None:
        http = self.http
        if xid != self.binding.xid or self.token and not self.binding.execution:
            self.binding = request_binding(xid, http.META.get("HTTP_TX_QUEUE"))
            start_execution(self.binding, partial(environ_header, http.META), http.method or "", http.path)
            if self.binding.execution:  # _joins() cannot see a decorator below another, such as @api_view
                self.binding.execution.may_still_join = not xid

    def join(self) -> None:
        # Under ASGI, Django leaves headers with an underscore out of META.
        scope = getattr(self.http, "scope", None)
        self.rebind(scope_xid(scope) if scope else environ_xid(self.http.META))

    @contextmanager
    def bound(self) -> Iterator[None]:
        token = _request.set(self)
        try:
            with use(self.binding):
                yield
        finally:
            _request.reset(token)


_request: ContextVar[_Request | None] = uninherited("treaty_request")


def _check_end_of_stream(binding: Binding) -> None:
    if why := binding.unfinished():
        raise Error(f"the stream of {binding.xid} is cut, because {why}", xid=binding.xid)


def _bound_chunks(chunks: Iterator[bytes], binding: Binding) -> Iterator[bytes]:
    failed = True
    try:
        yield from BoundBody(chunks, binding)
        _check_end_of_stream(binding)
        failed = False
    finally:
        run(end_execution(binding, BlockingIO(), failed))


async def _bound_chunks_async(chunks: AsyncIterator[bytes], binding: Binding) -> AsyncIterator[bytes]:
    current, failed = binding, True
    try:
        while True:
            with use(current):
                chunk = await anext(chunks, None)
                current = current_binding()  # the body may yield inside a block of its own
            if chunk is None:
                break
            yield chunk
        _check_end_of_stream(binding)
        failed = False
    finally:
        await end_execution(binding, AsyncIO(), failed)


async def _checked(response: Any, binding: Binding, io: AsyncIO) -> Any:
    if execution := binding.execution:
        execution.may_still_join = False
        try:
            if execution.has_read and response.status_code != 401:  # else a login check has kept it from joining
                check_unjoined_read(execution)
        except Error as error:
            await end_execution(binding, io, failed=True)
            return _answer(exception_answer(binding, error))
    status = response.status_code
    streams = response.streaming and (getattr(response, "file_to_stream", None) is None or binding.streams)
    if (status < 400 or binding.refusal) and (why := binding.unfinished(final=not response.streaming)):
        await end_execution(binding, io, failed=True)
        return _answer(refuse_success(binding, why))
    if execution:
        for name in RESULT_KEYS:
            del response[name]
        if getattr(response, "exception", False):  # REST framework's exception handler has made it
            execution.is_withheld = execution.has_thrown = True
        if not streams or status >= 300:  # the caller counts such a status at once
            await end_execution(binding, io)
    for name, value in marked(binding, status, []):
        response[name] = value
    if streams:
        wrap = _bound_chunks_async if response.is_async else _bound_chunks
        response.streaming_content = wrap(response.streaming_content, binding)
    return response


@contextmanager
def _running_view(binding: Binding, layer: object) -> Iterator[None]:
    """Withholds the receipt after an exception, unless an outer decorator runs the view again."""
    unreturned = binding.execution.unreturned if binding.execution else set()
    unreturned.discard(layer)
    try:
        with use(binding), noting_errors():
            yield
    except BaseException:
        unreturned.add(layer)
        if binding.execution:
            binding.execution.has_thrown = True
        raise


def _joins(view: Any, method: str) -> bool:
    """True if the view, or its class's handler for that method, has one of the decorators that join."""
    view_class = getattr(view, "view_class", None) or getattr(view, "cls", None)
    name = (getattr(view, "actions", None) or {}).get(method, method)  # of a ViewSet
    return hasattr(view, "treaty_joins") or hasattr(getattr(view_class, name, None), "treaty_joins")


@cache
def _watch_views() -> None:
    """Surrounds each view. process_view() and process_exception() would miss the answers of later middleware."""
    require_call("Django", BaseHandler, "_get_response", "make_view_atomic")
    make_view_atomic = BaseHandler.make_view_atomic

    @wraps(make_view_atomic)
    def make_watched(handler: BaseHandler, view: Any) -> Any:
        atomic, request = make_view_atomic(handler, view), _request.get()
        if not request or not request.token:
            return atomic

        @contextmanager
        def watching() -> Iterator[None]:
            binding = current_binding()
            if binding is request.binding and not _joins(view, (request.http.method or "").lower()):
                request.rebind(binding.xid)
                binding = request.binding
            try:
                with _running_view(binding, BaseHandler):
                    yield
            except BaseException:  # the view may have joined, before the COMMIT of ATOMIC_REQUESTS failed
                if request.binding.execution:
                    request.binding.execution.withhold()
                raise

        async def watched_async(*args: Any, **kwargs: Any) -> Any:
            with watching():
                return await cast(Any, atomic)(*args, **kwargs)

        return watched_async if iscoroutinefunction(atomic) else watching()(atomic)

    BaseHandler.make_view_atomic = make_watched  # type: ignore[method-assign,assignment]


@sync_and_async_middleware
def route_middleware(get_response: Callable[[HttpRequest], Any]) -> Callable[[HttpRequest], Any]:
    """Runs each request outside any global transaction, unless its view joins one.

    The success of a view that has joined becomes 500 if its work is not committed locally.
    """
    _watch_views()

    def handle(http: HttpRequest) -> Any:
        request = _Request(http, Binding(inherited_xid()))
        with request.bound():
            return run(_checked(get_response(http), request.binding, BlockingIO()))

    async def handle_async(http: HttpRequest) -> Any:
        request = _Request(http, Binding(inherited_xid()))
        with request.bound():
            return await _checked(await get_response(http), request.binding, AsyncIO())

    return handle_async if iscoroutinefunction(get_response) else handle


@sync_and_async_middleware
def middleware(get_response: Callable[[HttpRequest], Any]) -> Callable[[HttpRequest], Any]:
    """Lets every view join its caller's global transaction.

    It replaces route_middleware in a service without public routes.
    """
    return route_middleware(_joining(get_response, required=False, is_view=False))


def _joining[View: Callable[..., Any]](function: View, required: bool, is_view: bool = True) -> View:
    def join() -> Binding | HttpResponse:
        binding, request = current_binding(), _request.get()
        try:
            if request and binding is request.binding:
                request.join()
                binding = request.binding
            if binding.execution and not is_view:
                binding.execution.unreturned.add(BaseHandler)  # until the request reaches its view
            if required and not binding.xid:
                raise InvalidXid(
                    MISSING
                    if request
                    else "this view joins a global transaction, so MIDDLEWARE needs treaty.django.route_middleware"
                )
        except InvalidXid as error:
            return _http(error_response(400, "InvalidXid", str(error)))
        return binding

    def joined(*args: Any, **kwargs: Any) -> Any:
        if not isinstance(found := join(), Binding):
            return found
        # The dispatch() of an asynchronous class-based view returns a coroutine.
        return Block(lambda: _running_view(found, join))(function)(*args, **kwargs)

    async def joined_async(*args: Any, **kwargs: Any) -> Any:
        if not isinstance(found := join(), Binding):
            return found
        with _running_view(found, join):
            return await function(*args, **kwargs)

    wrapper: Any = wraps(function)(joined_async if iscoroutinefunction(function) else joined)
    wrapper.treaty_joins = True
    return cast(View, wrapper)


def require_xid[View: Callable[..., Any]](function: View) -> View:
    """Runs a view in its caller's global transaction. A request without an xid gets 400."""
    return _joining(function, required=True)


def may_join[View: Callable[..., Any]](function: View) -> View:
    """Runs a view in its caller's global transaction. A request without an xid runs outside."""
    return _joining(function, required=False)


def _body(request: Any) -> bytes:
    try:
        return bytes(request.body)
    except RawPostDataException:  # REST framework has parsed it, as for a permission check
        if not hasattr(request, "parser_context"):
            raise
        return repr(request.data).encode()


def _finalized(request: Any, run_view: Callable[[], Any]) -> Any:
    """Inside a REST framework view, does what its dispatch() would do only after the response is stored."""
    api_view = getattr(request, "parser_context", {}).get("view")
    if api_view is None:
        return run_view()
    try:
        with noting_errors():
            response = run_view()
    except Exception as error:
        response = api_view.handle_exception(error)
    return api_view.finalize_response(request, response, *api_view.args, **api_view.kwargs)


class Once(_once.Once):
    """A decorator like require_xid, whose view applies a repeated call once. With `optional`, it is like may_join."""

    def __init__(self, using: str = DEFAULT_DB_ALIAS, *, optional: bool = False) -> None:
        super().__init__(Barrier(using), optional=optional)
        self._using = using

    def create_table(self) -> None:
        """Creates the table treaty_calls unless it exists."""
        select = _barrier.select_table(self._database.dialect, "treaty_calls")
        with outside(), connections[self._using].cursor() as cursor:
            cursor.execute(select)
            if cursor.fetchone() is not None:
                return
            try:
                cursor.execute(self.ddl()[0])
            except Exception:
                # PostgreSQL's IF NOT EXISTS fails if another session creates the table at the same time.
                if connections[self._using].in_atomic_block:
                    raise
                cursor.execute(select)
                if cursor.fetchone() is None:
                    raise

    def __call__[View: Callable[..., Any]](self, function: View) -> View:
        is_async = iscoroutinefunction(function)
        exempt = set(getattr(function, "_non_atomic_requests", ()))

        def run_view(*args: Any, **kwargs: Any) -> Any:
            with ExitStack() as atomic:  # ATOMIC_REQUESTS must not include the call's row
                for alias in connections:
                    if connections.settings[alias]["ATOMIC_REQUESTS"] and alias not in exempt:
                        atomic.enter_context(transaction.atomic(alias))
                return (async_to_sync(function) if is_async else function)(*args, **kwargs)

        def call_once(*args: Any, **kwargs: Any) -> Any:
            request = next(arg for arg in (*args, *kwargs.values()) if hasattr(arg, "META"))  # a method has self first
            binding = current_binding()
            if request.method in SAFE_METHODS or not binding.xid:
                return run_view(*args, **kwargs)
            call = _once.OnceCall(
                self,
                BlockingIO(),
                binding,
                request.headers.get("Idempotency-Key", ""),
                request.method or "",
                request.path,
                request.META.get("QUERY_STRING", ""),
                _body(request),
            )
            if answer := run(call.claim()):
                return _answer(answer)
            try:
                response = _finalized(request, partial(run_view, *args, **kwargs))
                if hasattr(response, "render"):
                    response = response.render()
                response = run(_checked(response, binding, BlockingIO()))
                body = read_limited(response)
            except Exception as error:
                binding.note_error(error)
                if binding.execution:
                    binding.execution.is_withheld = binding.execution.has_thrown = True
                response = response_for_exception(getattr(request, "_request", request), error)
                body = response.content
            cookies = [("set-cookie", c.OutputString()) for c in response.cookies.values()]
            return _answer(run(call.store(Answer(response.status_code, [*response.items(), *cookies], body))))

        async def call_once_async(*args: Any, **kwargs: Any) -> Any:
            return await sync_to_async(call_once)(*args, **kwargs)

        wrapper: Any = _joining(wraps(function)(call_once_async if is_async else call_once), required=not self.optional)
        wrapper._non_atomic_requests = set(connections)
        return cast(View, wrapper)


def view(endpoint: Endpoint[Any]) -> Callable[[HttpRequest], HttpResponse]:
    """A Participant or CheckBack as a view, exempt from CSRF and ATOMIC_REQUESTS."""

    def handle(request: HttpRequest) -> HttpResponse:
        return _http(
            endpoint.handle(request.method or "", request.META.get("QUERY_STRING", ""), request.body, request.headers)
        )

    for alias in connections:
        transaction.non_atomic_requests(alias)(handle)
    return csrf_exempt(handle)


class Barrier(_barrier.Barrier[BaseDatabaseWrapper]):
    """A barrier in one of DATABASES. Handlers run in atomic(), and can use the ORM."""

    def __init__(self, using: str = DEFAULT_DB_ALIAS, table: str = "barrier") -> None:
        super().__init__(connections[using].vendor, table)
        self._using = using

    async def _run_ddl(self, statements: list[str]) -> None:
        with connections[self._using].cursor() as cursor:  # MySQL has no DDL in atomic()
            for statement in statements:
                cursor.execute(statement)

    async def _kill_statement(self, session: str) -> None:
        with closing(connections[self._using]):  # the thread ends here, and no request closes its connection
            await super()._kill_statement(session)

    def _sever(self, db: BaseDatabaseWrapper) -> bool:
        raw = db.connection
        is_severed = super()._sever(raw)
        if pool := getattr(db, "pool", None):
            # As db.close(), but the flags come first, so that the handler cannot connect again in between.
            db.closed_in_transaction = db.needs_rollback = True
            with raw.lock:
                raw.pgconn.finish()
            pool.putconn(raw)
        return is_severed

    @contextmanager
    def transaction(self) -> Iterator[BaseDatabaseWrapper]:
        """A new local transaction. It commits at the end, or rolls back and re-raises."""
        connection = connections[self._using]
        if not connection.in_atomic_block and not connection.get_autocommit():
            raise ValueError("a barrier commits its own transaction, so it needs AUTOCOMMIT")
        with transaction.atomic(self._using, durable=True):
            yield connection

    def execute(self, db: BaseDatabaseWrapper, sql: str, values: Sequence[str]) -> _barrier.Result:
        """Runs a statement that has ? for each value."""
        return _barrier.execute_on_cursor(db.cursor(), sql, values, "%s")
