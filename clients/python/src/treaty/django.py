"""The hook, the middleware and the barrier for Django.

    INSTALLED_APPS = ["treaty.django.Hook", ...]
    MIDDLEWARE = ["treaty.django.middleware", ...]
"""
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import wraps
from typing import Any, TypeVar, cast

from asgiref.sync import iscoroutinefunction
from django.apps import AppConfig
from django.db import DEFAULT_DB_ALIAS, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.signals import connection_created
from django.http import HttpRequest, HttpResponse
from django.utils.decorators import sync_and_async_middleware
from django.views.decorators.csrf import csrf_exempt

from . import _barrier, _context
from ._context import MISSING, Binding, current_binding, current_xid, use
from ._errors import InvalidXid
from ._participant import Endpoint, Response, error_response
from .asgi import scope_xid
from .wsgi import BoundBody, environ_xid

__all__ = ["Barrier", "Hook", "middleware", "require_xid", "view"]

View = TypeVar("View", bound=Callable[..., Any])


class Hook(AppConfig):
    """Runs each statement in the caller's global transaction, or in none.

    Every PostgreSQL and MySQL database must connect to treaty-proxy, unless its
    entry in DATABASES has "TREATY": False.
    """

    name = "treaty.django"
    label = "treaty"

    def ready(self) -> None:
        connection_created.connect(_install)
        for connection in connections.all(initialized_only=True):
            _install(connection)


def _install(connection: BaseDatabaseWrapper, **signal: Any) -> None:
    if (connection.vendor in ("postgresql", "mysql")
            and connection.settings_dict.get("TREATY", True)
            and _execute not in connection.execute_wrappers):
        # Not at the end, from where an enclosing execute_wrapper() block would pop it.
        connection.execute_wrappers.insert(0, _execute)


def _execute(execute: Callable[..., Any], sql: Any, params: Any, many: bool,
             context: dict[str, Any]) -> Any:
    connection = context["connection"]
    if _context.ends_transaction(sql):
        return execute(sql, params, many, context)
    if many and connection.autocommit:  # the first row would use the xid up
        with transaction.atomic(connection.alias):
            return _execute(execute, sql, params, many, context)
    connection.validate_no_broken_transaction()
    with connection.wrap_database_errors, closing(connection.connection.cursor()) as cursor:
        cursor.execute(_context.set_xid_sql())
    if connection.atomic_blocks and _context.may_write(sql):
        outermost = connection.atomic_blocks[:1]
        _context.watch_local_transaction(connection,
                                         lambda: connection.atomic_blocks[:1] == outermost)
    return execute(sql, params, many, context)


def _http(response: Response) -> HttpResponse:
    return HttpResponse(response.body, status=response.status, content_type="application/json")


def _request_binding(request: HttpRequest) -> Binding:
    # Under ASGI, Django leaves headers with an underscore out of META.
    scope = getattr(request, "scope", None)
    return Binding(scope_xid(scope) if scope else environ_xid(request.META))


async def _bound_chunks(chunks: AsyncIterator[bytes], binding: Binding) -> AsyncIterator[bytes]:
    while True:
        with use(binding):
            chunk = await anext(chunks, None)
            binding = current_binding()  # the body may yield inside a block of its own
        if chunk is None:
            return
        yield chunk


def _bind_stream(response: Any, binding: Binding) -> Any:
    if binding.xid and response.streaming:
        wrap = _bound_chunks if response.is_async else BoundBody
        response.streaming_content = wrap(response.streaming_content, binding)
    return response


@sync_and_async_middleware
def middleware(get_response: Callable[[HttpRequest], Any]) -> Callable[[HttpRequest], Any]:
    """Runs each request in the global transaction that its headers name."""
    def handle(request: HttpRequest) -> Any:
        try:
            binding = _request_binding(request)
        except InvalidXid as error:
            return _http(error_response(400, "InvalidXid", str(error)))
        with use(binding):
            return _bind_stream(get_response(request), binding)

    async def handle_async(request: HttpRequest) -> Any:
        try:
            binding = _request_binding(request)
        except InvalidXid as error:
            return _http(error_response(400, "InvalidXid", str(error)))
        with use(binding):
            return _bind_stream(await get_response(request), binding)

    return handle_async if iscoroutinefunction(get_response) else handle


def require_xid(function: View) -> View:
    """Makes a view answer 400 to a request without an xid."""
    missing = error_response(400, "InvalidXid", MISSING)

    def guarded(*args: Any, **kwargs: Any) -> Any:
        return function(*args, **kwargs) if current_xid() else _http(missing)

    async def guarded_async(*args: Any, **kwargs: Any) -> Any:
        return await function(*args, **kwargs) if current_xid() else _http(missing)

    return cast(View, wraps(function)(guarded_async if iscoroutinefunction(function) else guarded))


def view(endpoint: Endpoint[Any]) -> Callable[[HttpRequest], HttpResponse]:
    """A Participant or CheckBack as a view, exempt from CSRF and ATOMIC_REQUESTS."""
    def handle(request: HttpRequest) -> HttpResponse:
        return _http(endpoint.handle(request.method or "", request.META.get("QUERY_STRING", ""),
                                     request.body))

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

    @contextmanager
    def transaction(self) -> Iterator[BaseDatabaseWrapper]:
        connection = connections[self._using]
        if not connection.in_atomic_block and not connection.get_autocommit():
            raise ValueError("a barrier commits its own transaction, so it needs AUTOCOMMIT")
        with transaction.atomic(self._using, durable=True):
            yield connection

    def execute(self, db: BaseDatabaseWrapper, sql: str, values: Sequence[str]) -> _barrier.Result:
        return _barrier.execute_on_cursor(db.cursor(), sql, values, "%s")
