"""Runs transaction blocks inside Django's TestCase, without a coordinator or a proxy."""

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from itertools import count
from typing import Any
from unittest import mock

from asgiref.sync import sync_to_async
from django.db import connections, transaction

from . import _django_hook
from ._client import AsyncClient
from ._context import Binding, outside
from ._coordinator import Coordinator
from ._errors import Error
from ._io import BlockingIO

__all__ = ["savepoint_blocks"]


@contextmanager
def savepoint_blocks() -> Iterator[None]:
    """Makes each block a savepoint in the test's databases. Enter it in setUp().

    TestCase never commits, so a real global transaction would have no branch to undo.
    """
    databases = [db for db in connections.all(initialized_only=True) if db.in_atomic_block]
    if not databases:
        raise Error("savepoint_blocks() needs the open transaction of a django.test.TestCase")
    numbers, real_body = count(1), AsyncClient._body

    async def request(
        coordinator: Coordinator, io: Any, action: str, path: str, body: Any, xid: str | None = None, **options: Any
    ) -> dict[str, Any]:
        if path.rpartition("/")[2] not in ("transactions", "commit", "rollback"):
            raise Error(f"{action} needs a coordinator: mock it, or use a TransactionTestCase")
        return {"xid": xid or f"test:0:{next(numbers)}"}

    @asynccontextmanager
    async def body(client: AsyncClient, binding: Binding) -> AsyncIterator[None]:
        async def call(function: Callable[..., Any], *args: Any) -> None:
            if isinstance(client._io, BlockingIO):
                function(*args)
            else:
                await sync_to_async(function)(*args)

        savepoints = ExitStack()
        for db in databases:
            atomic: Any = transaction.atomic(db.alias)
            atomic._from_testcase = True  # permits atomic(durable=True) inside
            await call(savepoints.enter_context, atomic)
        try:
            async with real_body(client, binding):
                yield
        except BaseException as error:
            await call(savepoints.__exit__, type(error), error, error.__traceback__)
            raise
        await call(savepoints.close)

    @outside()
    def without_xid(execute: Callable[..., Any], *args: Any) -> Any:
        return execute(*args)

    with ExitStack() as patches:
        patches.enter_context(mock.patch.object(Coordinator, "request", request))
        patches.enter_context(mock.patch.object(AsyncClient, "_body", body))
        patches.enter_context(mock.patch.object(_django_hook, "call_method", outside()(_django_hook.call_method)))
        for db in databases:
            patches.enter_context(mock.patch.object(db, "execute_wrappers", [without_xid, *db.execute_wrappers]))
        yield
