"""Each hook against a library in whose source one private name is renamed, as a later release might do.

As a program, it takes the library, the name and the hook, writes once in a global transaction, and prints the result.
"""

import importlib.machinery
import importlib.metadata
import os
import re
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

# The distribution, the name, and a function below that meets it. The short form takes the first of each function.
RENAMES = [
    *(
        ("psycopg", name, "on_psycopg")
        for name in (
            "_enter_gen",
            "_execute_gen",
            "_fetch_gen",
            "_sync_gen",
            "_start_query",
            "_exec_command",
            "query",
            "_get_tx_start_command",
        )
    ),
    *(
        ("SQLAlchemy", name, "on_asyncpg")
        for name in ("_start_transaction", "_is_server_side", "_delete_impl", "_modified_event")
    ),
    ("asyncpg", "_addr", "on_asyncpg"),
    *(("Django", name, "on_django") for name in ("_prepare_cursor", "_commit")),
    ("PyMySQL", "_query", "on_callproc"),
    ("fastapi", "solve_dependencies", "on_fastapi"),
]
WRITE = "INSERT INTO items (id) VALUES ('renamed')"


def rename(package: str, name: str) -> None:
    def get_code(loader: Any, module: str) -> Any:
        if module.partition(".")[0] != package or name not in (source := loader.get_source(module)):
            return original(loader, module)
        return loader.source_to_code(
            re.sub(rf"(?<![\w\"']){name}\b|(?<=[\"']){name}(?=[\"'])", name + "_2", source), loader.path
        )

    original = importlib.machinery.SourceFileLoader.get_code
    importlib.machinery.SourceFileLoader.get_code = get_code  # type: ignore[method-assign]


def on_psycopg() -> None:
    import treaty.psycopg

    with treaty.psycopg.Connection.connect(os.environ["POSTGRESQL_DIRECT_URL"]) as db, db.transaction():
        db.execute(WRITE)


def on_asyncpg() -> None:
    import asyncio

    from sqlalchemy.ext.asyncio import create_async_engine

    import treaty.sqlalchemy

    async def write() -> None:
        engine = treaty.sqlalchemy.install(
            create_async_engine(os.environ["POSTGRESQL_DIRECT_URL"].replace(":", "+asyncpg:", 1))
        )
        async with engine.begin() as db:
            await db.exec_driver_sql(WRITE)

    asyncio.run(write())


def on_django() -> None:
    import support  # noqa: F401
    from django.db import connection

    connection.cursor().execute(WRITE)


def on_callproc() -> None:
    import steps

    import treaty.sqlalchemy

    treaty.sqlalchemy.install(steps.engine("MYSQL_PROXY_URL", "pymysql")).raw_connection().cursor().callproc(
        "missing", [1]
    )


def on_fastapi() -> None:
    import fastapi  # noqa: F401

    import treaty

    with treaty.transaction("inner", new=True):
        pass


def on_stream() -> None:
    """A block that spans the yield of a response needs the middleware, so the package must recognize the stream."""
    import asyncio

    from starlette.concurrency import iterate_in_threadpool

    import treaty

    def chunks() -> Any:
        with treaty.outside():
            yield b""

    async def read() -> None:
        async for _ in iterate_in_threadpool(chunks()):
            pass

    asyncio.run(read())


def run(*arguments: str) -> str:
    return subprocess.run(
        [sys.executable, "-B", __file__, *arguments], capture_output=True, text=True, check=True
    ).stdout


class Renamed(unittest.TestCase):
    def test_a_hook_refuses_and_names_the_library(self) -> None:
        renames = RENAMES if os.environ.get("LONG") else list({each[2]: each for each in reversed(RENAMES)}.values())
        with ThreadPoolExecutor(2) as pool:
            for (library, name, _), result in zip(renames, pool.map(lambda each: run(*each), renames), strict=True):
                with self.subTest(name):
                    self.assertIn(f"treaty does not support {library} {importlib.metadata.version(library)}: ", result)

    def test_starlettes_stream_is_recognized_under_any_name(self) -> None:
        self.assertIn("needs treaty.asgi.Middleware", run("starlette", "_next", "on_stream"))

    def test_psycopg_cannot_send_from_an_unknown_operation(self) -> None:
        import treaty.psycopg

        def new_operation(sql: bytes) -> Any:
            yield from db._exec_command(sql)

        with (
            treaty.psycopg.Connection.connect(os.environ["POSTGRESQL_DIRECT_URL"], autocommit=True) as db,
            treaty.transaction("test"),
        ):
            db.execute("SELECT 1")
            for sql in WRITE.encode(), b"SAVEPOINT one", b"FETCH c":
                self.assertRaisesRegex(treaty.Error, "does not support psycopg", db.wait, new_operation(sql))


if __name__ == "__main__":
    rename(sys.argv[1].lower(), sys.argv[2])
    import treaty

    xid = treaty.begin("renamed")
    try:
        if sys.argv[3] == "on_stream":
            on_stream()
        with treaty.bind(xid):
            globals()[sys.argv[3]]()
    except Exception as error:
        print(repr(error))
    treaty.rollback(xid)
