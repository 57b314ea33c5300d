"""Checks that "committed" and a callee's success cover all of the work, in ordinary framework code."""

import asyncio
import contextvars
import http.client
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, nullcontext, suppress
from functools import partial
from itertools import product
from typing import Annotated
from unittest import mock

import celery
import gevent
import httpx
import package_test
import requests
import sqlalchemy
import uvicorn
from celery.contrib.testing.worker import start_worker
from django.db import IntegrityError, OperationalError, connections, transaction
from django.http import HttpResponse
from django.test import AsyncRequestFactory, RequestFactory, override_settings
from django.utils.decorators import method_decorator
from django.views import View
from fastapi import BackgroundTasks, Depends, FastAPI
from fastapi.responses import StreamingResponse
from fastapi_shop import Database, Item, once, wallets
from package_test import INSERT, Failure, connect_mysql, query
from psycopg_pool import AsyncConnectionPool
from sqlalchemy.orm import Session
from steps import ENV, wsgi_server
from support import SQL, URL, api, outcome
from urllib3.exceptions import ProtocolError
from urllib3.util import Retry
from world import LIMIT_S

import treaty.asgi
import treaty.celery
import treaty.django
import treaty.httpx
import treaty.psycopg
import treaty.requests
import treaty.sqlalchemy
import treaty.wsgi

direct = SQL["postgresql"]


class Case(package_test.Case):
    def write(self, name="payment"):
        with wallets.begin() as db:
            db.exec_driver_sql(INSERT, (self.prefix + name,))

    def django_write(self, name="order", alias="default"):
        connections[alias].cursor().execute(INSERT, [self.prefix + name])

    def add(self, n):
        with wallets.begin() as db:
            db.exec_driver_sql("UPDATE items SET n = n + %s WHERE id = %s", (n, self.prefix))

    def open_wallet(self):
        direct(f"INSERT INTO items VALUES ('{self.prefix}', 100)")

    def rows(self):
        return {
            name.removeprefix(self.prefix): int(n)
            for name, n in direct(f"SELECT id, n FROM items WHERE id LIKE '{self.prefix}%'")
        }

    def event(self):
        self.addCleanup((event := threading.Event()).set)
        return event

    @contextmanager
    def undone(self, why=None):
        """A block that must roll back for that reason. Without one, it raises at its end."""
        before = self.rows()
        with (
            self.assertRaisesRegex(treaty.RolledBack, why) if why else self.assertRaises(Failure),
            treaty.transaction("test") as tx,
        ):
            self.write("first")
            yield tx
            if not why:
                raise Failure
        self.assertEqual((outcome(tx.xid), self.rows()), ("Rollbacked", before))

    def serve_wsgi(self, app):
        server = wsgi_server(app)
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)


class UnfinishedWork(Case):
    def test_a_nested_block_in_a_task_commits_whole_or_not_at_all(self) -> None:
        async def transfer(resume: asyncio.Event) -> None:
            async with treaty.aio.transaction("inner"):
                self.write("debit")
                await resume.wait()
                self.write("credit")

        async def order(resumes: bool) -> None:
            resume = asyncio.Event()
            async with treaty.aio.transaction("outer") as tx:
                xids.append(tx.xid)
                task = asyncio.create_task(transfer(resume))
                await asyncio.sleep(0)
                if resumes:
                    asyncio.get_running_loop().call_later(0.05, resume.set)
            self.assertTrue(task.done())

        xids: list[str] = []
        with (
            mock.patch("treaty._client.IN_FLIGHT_WAIT", 0.01),
            self.assertRaisesRegex(treaty.RolledBack, "nested block is still in flight"),
        ):
            asyncio.run(order(resumes=False))
        self.assertEqual((outcome(xids[0]), self.rows()), ("Rollbacked", {}))
        with mock.patch("treaty._client.IN_FLIGHT_WAIT", LIMIT_S):
            asyncio.run(order(resumes=True))
        self.assertEqual(self.rows(), {"debit": 0, "credit": 0})

    def test_djangos_manual_transaction(self):
        transaction.set_autocommit(False)
        self.addCleanup(transaction.set_autocommit, True)
        with self.undone("still open"):
            self.django_write()
        transaction.rollback()
        with treaty.transaction("test"):
            self.django_write()
            transaction.commit()
        self.assertEqual(self.rows(), {"order": 0})

    def test_a_commit_that_silently_rolls_back(self):
        plain = self.enterContext(treaty.psycopg.Connection.connect(ENV["POSTGRESQL_PROXY_URL"]))
        alchemy = self.enterContext(wallets.connect())
        for begin, execute in (
            (plain.transaction, plain.execute),
            (alchemy.begin, alchemy.exec_driver_sql),
            (transaction.atomic, connections["default"].cursor().execute),
        ):
            with self.subTest(begin), self.undone("lost its writes"), begin():
                execute(INSERT, (self.prefix,))
                with self.assertRaisesRegex(Exception, "duplicate"):
                    execute(INSERT, (self.prefix,))

    def test_an_error_that_a_savepoint_contains_loses_nothing(self):
        plain = self.enterContext(treaty.psycopg.Connection.connect(ENV["POSTGRESQL_PROXY_URL"]))
        alchemy = self.enterContext(wallets.connect())
        for begin, savepoint, execute in (
            (plain.transaction, plain.transaction, plain.execute),
            (alchemy.begin, alchemy.begin_nested, alchemy.exec_driver_sql),
            (transaction.atomic, transaction.atomic, connections["default"].cursor().execute),
        ):
            self.setUp()
            with treaty.transaction("test"), begin():
                execute(INSERT, (self.prefix,))
                with self.assertRaisesRegex(Exception, "duplicate"), savepoint():
                    execute(INSERT, (self.prefix + "inner",))
                    execute(INSERT, (self.prefix,))
            self.assertEqual(self.rows(), {"": 0})

    def test_an_atomic_that_silently_rolls_back(self):
        def order(alias):
            with transaction.atomic(alias):
                self.django_write(alias=alias)
                # As Model.save() does.
                with suppress(IntegrityError), transaction.mark_for_rollback_on_error(alias):
                    self.django_write(alias=alias)

        for alias in connections:
            with self.undone("lost its writes"):
                order(alias)
            with self.undone("lost its writes"), transaction.atomic(alias):
                order(alias)

    def test_a_local_transaction_that_only_read_may_stay_open(self):
        db = self.enterContext(treaty.psycopg.Connection.connect(ENV["POSTGRESQL_PROXY_URL"]))
        with treaty.transaction("test") as tx:
            db.execute("/* report */ WITH a AS (SELECT 1) SELECT * FROM a")
        self.assertEqual(outcome(tx.xid), "Committed")

    def test_a_sessions_unflushed_changes_are_never_stored_later(self):
        self.open_wallet()
        session = self.enterContext(Session(wallets))
        for change in (
            lambda item: session.add(Item(id=self.prefix + "order")),
            lambda item: setattr(item, "n", 70),
            session.delete,
        ):
            for why, is_in_begin in product(("unflushed", None), (True, False)):
                if is_in_begin:  # so the failed block does not roll it back
                    session.begin()
                item = session.get(Item, self.prefix)
                with self.undone(why):
                    change(item)
                refusal = self.assertRaisesRegex(treaty.Error, "session.rollback") if is_in_begin else nullcontext()
                with treaty.outside(), refusal:
                    session.commit()
                session.rollback()
        with treaty.transaction("test"):
            item.n -= 1
            session.commit()
        self.assertEqual(self.rows(), {"": 99})

    def test_a_call_that_is_not_awaited(self):
        def refuse_late(environ, start_response):
            if environ["PATH_INFO"] != "/" or environ["QUERY_STRING"]:  # treatyd retries an earlier test's call
                start_response("503 Service Unavailable", [])
                return []
            arrived.release()
            returned.acquire(timeout=LIMIT_S)
            time.sleep(0.3)
            start_response("402 Payment Required", [])
            return []

        async def post(url):
            async with treaty.httpx.install(httpx.AsyncClient(), [URL]) as client:
                return await client.post(url)

        arrived, returned = threading.Semaphore(0), threading.Semaphore(0)
        self.serve_wsgi(refuse_late)
        for call in (
            self.enterContext(treaty.requests.Session([URL])).post,
            self.enterContext(treaty.httpx.install(httpx.Client(), [URL])).post,
            lambda url: asyncio.run(post(url)),
        ):
            with ThreadPoolExecutor() as pool, self.undone("a call to a service"):
                pool.submit(contextvars.copy_context().run, call, URL)
                arrived.acquire(timeout=LIMIT_S)
                returned.release()
            with treaty.transaction("a refusal that the block has seen"):
                returned.release()
                self.assertEqual(call(URL).status_code, 402)
                arrived.acquire()

    def test_a_call_lasts_until_its_body_ends(self):
        def callee(environ, start_response):
            start_response("200 OK", [("Content-Length", "2")])
            yield b"a"
            if environ["PATH_INFO"] != "/cut":
                time.sleep(0.05)
                self.write(environ["PATH_INFO"])
                yield b"b"

        def with_httpx(url):
            with treaty.httpx.install(httpx.Client(), [URL]) as client, client.stream("POST", url) as r:
                r.raise_for_status()

        async def with_async(url):
            async with (
                treaty.httpx.install(httpx.AsyncClient(), [URL]) as client,
                client.stream("POST", url) as response,
            ):
                response.raise_for_status()

        def first_chunk(url):
            with post(url) as response:
                next(response.iter_content(1))

        self.serve_wsgi(treaty.wsgi.Middleware(callee))
        post = partial(self.enterContext(treaty.requests.Session([URL])).post, stream=True)
        for i, call in enumerate(
            (
                with_httpx,
                lambda url: asyncio.run(with_async(url)),
                first_chunk,
                lambda url: post(url).close(),
                lambda url: post(url).raw.read(),
            )
        ):
            with treaty.transaction("test"):
                call(f"{URL}/{i}")
            self.assertIn(f"/{i}", self.rows())
            with self.undone("was cut"), suppress(ProtocolError):
                call(URL + "/cut")
        with self.undone("has not ended"):
            self.enterContext(post(URL + "/unread"))

    def test_a_try_that_is_not_awaited(self):
        async def block(answer):
            async with treaty.aio.transaction("test") as tx:
                task = asyncio.create_task(treaty.aio.tcc(f"{URL}/{answer}"))
                task.add_done_callback(lambda task: task.cancelled() or task.exception())
            return tx.xid

        def participant(environ, start_response):
            answer = environ["PATH_INFO"] if "op=try" in environ["QUERY_STRING"] else ""
            if answer == "/never":
                release.wait(LIMIT_S)
            start_response("409 Conflict" if answer == "/no" else "200 OK", [("TX-Receipt", "participant")])
            return [b"{}"]

        self.serve_wsgi(participant)
        release = self.event()
        for answer, wait, why in (("no", LIMIT_S, "Refused"), ("never", 0.2, "still in flight")):
            with (
                mock.patch("treaty._client.IN_FLIGHT_WAIT", wait),
                self.assertRaisesRegex(treaty.RolledBack, why) as caught,
            ):
                asyncio.run(block(answer))
            self.assertEqual(outcome(caught.exception.xid), "Rollbacked")
        with mock.patch("treaty._client.IN_FLIGHT_WAIT", LIMIT_S):
            self.assertEqual(outcome(asyncio.run(block("yes"))), "Committed")


class LostContext(Case):
    def test_a_forked_worker_cannot_write_unless_it_is_bound(self) -> None:
        program = """if True:
            import multiprocessing, sys, treaty.psycopg
            def write():
                try:
                    with treaty.psycopg.Connection.connect(sys.argv[1]) as db:
                        db.execute("DELETE FROM items WHERE id = 'no such item'")
                except Exception as error:
                    return "refused" if "outside" in str(error) else repr(error)
                return "ran"
            def bound(xid):
                with treaty.bind(xid) if xid else treaty.outside():
                    return write()
            for block in treaty.outside(), treaty.transaction("test"):
                with block:
                    for task in (write, ()), (bound, (treaty.current_xid(),)):
                        with multiprocessing.get_context("fork").Pool(1) as pool:
                            print(pool.apply(*task), flush=True)
        """
        done = subprocess.run(
            [sys.executable, "-c", program, ENV["POSTGRESQL_PROXY_URL"]],
            capture_output=True,
            text=True,
            check=True,
            timeout=LIMIT_S,
        )
        self.assertEqual(done.stdout.split(), ["refused", "ran", "refused", "ran"])

    def test_a_worker_is_refused_unless_it_is_bound(self):
        async def in_executor(function):
            await asyncio.get_running_loop().run_in_executor(None, function)

        pool = self.enterContext(ThreadPoolExecutor(1))
        gevent.get_hub().exception_stream = None
        for run in (
            lambda f: pool.submit(f).result(),
            lambda f: gevent.spawn(f).get(),
            lambda f: asyncio.run(in_executor(f)),
        ):
            with self.undone():
                with self.assertRaisesRegex(treaty.Error, "nor deliberately outside"):
                    run(self.write)
                run(treaty.bind(self.write))
                self.assertIn("payment", self.rows())

    def test_a_plain_function_that_returns_a_coroutine(self):
        def hidden():
            return asyncio.to_thread(self.write)

        self.assertRaisesRegex(TypeError, "treaty.aio", treaty.transaction("test")(hidden))
        with self.undone():
            bound = treaty.bind(hidden)
            with treaty.outside():
                asyncio.run(bound())
            self.assertIn("payment", self.rows())

    def test_a_block_that_spans_the_chunks_of_a_stream(self):
        def chunks():
            with self.undone():
                yield "working"
                self.write()
            with treaty.transaction("test"):
                yield ", "
                self.write("order")
            yield "done"

        app = treaty.asgi.Middleware(StreamingResponse(chunks()), join=[])
        client = httpx.AsyncClient(transport=httpx.ASGITransport(app))
        self.assertEqual(asyncio.run(client.get(URL)).text, "working, done")
        self.assertEqual(self.rows(), {"order": 0})

    def test_a_raw_cursor_follows_its_caller(self):
        for db, driver in (("postgresql", "psycopg"), ("mysql", "pymysql")):
            engine = treaty.sqlalchemy.install(
                sqlalchemy.create_engine(ENV[db.upper() + "_PROXY_URL"].replace("://", f"+{driver}://"))
            )
            self.addCleanup(engine.dispose)
            with treaty.outside(), engine.connect() as connection:
                connection.exec_driver_sql("SELECT 1")
                cursor = connection.connection.cursor()
                with self.undone():
                    cursor.execute(INSERT, (self.prefix + "undone",))
                    connection.commit()
                with self.undone("still open"):
                    cursor.execute(INSERT, (self.prefix + "open",))
            for name, block in (("job", treaty.outside()), ("kept", treaty.transaction("test"))):
                with closing(engine.raw_connection()) as raw, block:
                    raw.cursor().execute(INSERT, (self.prefix + name,))
                    raw.commit()
            with self.undone(), engine.execution_options(isolation_level="AUTOCOMMIT").connect() as auto:
                auto.connection.cursor().executemany(INSERT, [(self.prefix + n,) for n in "ab"])
            self.assertEqual(
                sorted(
                    row[0].removeprefix(self.prefix)
                    for row in SQL[db](f"SELECT id FROM items WHERE id LIKE '{self.prefix}%'")
                ),
                ["job", "kept"],
            )

    def test_djangos_copy_follows_its_caller(self):
        def copy(name):
            with connections["default"].cursor().copy("COPY items (id) FROM STDIN") as rows:
                rows.write_row([self.prefix + name])

        for debug in (False, True):
            with mock.patch.object(connections["default"], "force_debug_cursor", debug), treaty.outside():
                copy(str(debug))
                with self.assertRaisesRegex(Exception, "bulk load"), transaction.atomic():
                    connections["default"].cursor().execute("SELECT 1")
                    treaty.transaction("test")(copy)("refused")
        self.assertEqual(self.rows(), {"False": 0, "True": 0})

    def test_a_generator_keeps_outside_from_its_consumer(self):
        def xids():
            with treaty.outside():
                yield treaty.current_xid()
                yield treaty.current_xid()

        async def async_xids():
            with treaty.outside():
                yield treaty.current_xid()

        async def consume():
            async for xid in async_xids():
                self.assertIsNone(xid)
                self.write("async")
                with self.assertRaisesRegex(Exception, "outside"):
                    await asyncio.to_thread(self.write, "ambiguous")
                await asyncio.to_thread(treaty.bind(self.write), "bound")

        @contextmanager
        def job():
            with treaty.outside():
                yield

        with treaty.outside():
            next(early := xids())
            with self.undone():
                list(early)
                asyncio.run(consume())
                for i, pair in enumerate(zip(xids(), xids(), strict=True)):
                    self.assertEqual(pair, (None, None))
                    self.write(str(i))
                with job():
                    self.assertIsNone(treaty.current_xid())
                self.write("last")
                next(abandoned := xids())
            abandoned.close()
            self.assertIsNone(treaty.current_xid())

    def test_a_job_says_that_it_is_outside(self):
        treaty.outside()(self.write)("job")
        with mock.patch.dict(ENV, TREATY_OUTSIDE="yes"):
            self.django_write("migration")
        self.assertEqual(self.rows(), {"job": 0, "migration": 0})

    def test_work_after_its_block_is_refused(self):
        db = self.enterContext(treaty.psycopg.Connection.connect(ENV["POSTGRESQL_PROXY_URL"]))
        with treaty.transaction("test"):
            late = contextvars.copy_context()
        for work in (
            self.write,
            self.django_write,
            partial(db.execute, INSERT, [self.prefix]),
            partial(treaty.tcc, URL),
            partial(treaty.send, to=URL),
        ):
            with self.assertRaisesRegex(treaty.Error, "has ended"):
                late.run(work)
        self.assertEqual((late.run(db.execute, "SELECT 1").fetchone(), self.rows()), ((1,), {}))

    def test_celery(self):
        def write():
            self.write()

        app = celery.Celery(broker="memory://", backend="cache+memory://")
        app.conf.update(broker_transport_options={"polling_interval": 0.01}, worker_hijack_root_logger=False)
        joined = app.task(write, name="joined", base=treaty.celery.JoinedTask)
        plain = app.task(write, name="plain")
        with self.undone("has not succeeded"):
            late = joined.delay()
        with start_worker(app, perform_ping_check=False, loglevel="critical", shutdown_timeout=LIMIT_S), self.undone():
            for result, why in ((late, "Rollbacked"), (plain.delay(), "nor deliberately outside")):
                with self.assertRaisesRegex(Exception, why):
                    result.get(LIMIT_S, interval=0.01)
            joined.delay().get(LIMIT_S, interval=0.01)
            self.assertIn("payment", self.rows())

    def test_gunicorn_with_gevent_and_preload(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        server = self.enterContext(
            subprocess.Popen(
                [
                    sys.executable,
                    "-B",
                    "-Wignore",
                    "-m",
                    "gunicorn",
                    "-k",
                    "gevent",
                    "--preload",
                    "--no-control-socket",
                    "--log-level",
                    "error",
                    "--graceful-timeout",
                    "0",
                    "-b",
                    f"fd://{listener.fileno()}",
                    "preloaded:app",
                ],
                pass_fds=[listener.fileno()],
            )
        )
        self.addCleanup(server.terminate)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        listener.close()
        with ThreadPoolExecutor(12) as pool:
            xids = set(pool.map(lambda _: requests.get(url, timeout=LIMIT_S).text, range(12)))
        self.assertEqual([outcome(xid) for xid in xids], ["Committed"] * 12)


class Outcomes(Case):
    def test_a_callback_that_cannot_be_awaited_is_logged(self) -> None:
        with self.assertLogs("treaty") as logs, treaty.transaction("test"):
            treaty.after_commit(lambda: asyncio.sleep(0))
        self.assertIn("needs an open `async with` block", logs.output[0])

    def test_callbacks_follow_the_decision(self):
        seen = []

        @treaty.transaction("test")
        def block(end):
            xid = treaty.current_xid()
            with treaty.transaction("nested") as tx:
                tx.after_commit(lambda: 1 / 0)
                tx.after_rollback(lambda: seen.append(("undone", treaty.current_xid())))
            with transaction.atomic():
                transaction.on_commit(lambda: seen.append(outcome(xid)))
            with suppress(Failure), transaction.atomic():
                transaction.on_commit(lambda: seen.append("rolled back locally"))
                raise Failure
            end(xid)

        with self.assertLogs("treaty"):
            block(lambda xid: self.assertEqual(seen, []))
        self.assertRaises(ValueError, block, int)
        self.assertRaises(treaty.RolledBack, block, treaty.rollback)
        with mock.patch.object(treaty.AsyncClient, "_commit", side_effect=treaty.Unknown("lost")):
            self.assertRaises(treaty.Unknown, block, str)
        self.assertEqual(seen, ["Committed", ("undone", None), ("undone", None)])
        with treaty.bind("orders:1:5"), self.assertRaisesRegex(treaty.Error, "treaty.send"):
            treaty.after_commit(print)

    def test_a_listed_on_commit_in_a_callee_waits_for_its_block(self):
        seen = []
        for fails in (True, False):
            with (
                override_settings(TREATY_EARLY_ON_COMMIT=["builtins.list.append"]),
                suppress(Failure),
                treaty.bind(treaty.begin("caller")),
                treaty.transaction("callee"),
            ):
                transaction.on_commit(partial(seen.append, fails))
                if fails:
                    raise Failure
        self.assertEqual(seen, [False])

    def test_a_hung_rollback_is_reported_and_not_retried(self):
        def work():
            xids.append(treaty.current_xid())
            with wallets.begin() as db:
                db.exec_driver_sql(f"UPDATE {table} SET n = n - 30")
            direct(f"UPDATE {table} SET n = n + 50")
            raise treaty.Conflict("locked")

        # The row stays undecided, which would make a conflict of other tests' duplicate keys in its table.
        xids, table = [], "hung_" + self.prefix
        direct(f"CREATE TABLE {table} (id int PRIMARY KEY, n int); INSERT INTO {table} VALUES (1, 100)")
        with (
            mock.patch("treaty._client.ROLLBACK_WAIT", 60),
            self.assertLogs("treaty"),
            self.assertRaises(treaty.Conflict) as caught,
        ):
            treaty.retry("test", work)
        self.assertTrue(treaty.rollback_hung(caught.exception))
        self.assertEqual([api("transactions/" + xid)["hung"] for xid in xids], [True])

    def test_a_top_up_waits_for_the_rollback_and_gets_a_conflict(self):
        self.open_wallet()
        top_up = treaty.outside()(partial(self.add, 50))
        with ThreadPoolExecutor(1) as pool, self.assertRaises(Failure), treaty.transaction("test") as tx:
            self.add(-30)
            waiter = pool.submit(contextvars.Context().run, top_up)
            self.assertRaises(TimeoutError, waiter.result, 0.3)
            raise Failure
        self.assertTrue(treaty.is_conflict(waiter.exception()))
        self.assertEqual((outcome(tx.xid), tx.hung, self.rows()), ("Rollbacked", False, {"": 100}))
        top_up()
        self.assertEqual(self.rows(), {"": 150})

    def test_retry_repeats_the_whole_block_after_a_conflict(self):
        def work():
            xids.append(treaty.current_xid())
            if len(xids) == 2:
                treaty.after_rollback(lambda: treaty.commit(holder))
            self.write(str(len(xids)))
            with transaction.atomic():
                self.django_write()
                connections["default"].cursor().execute("UPDATE items SET n = n - 30 WHERE id = %s", [self.prefix])
            return "done"

        self.open_wallet()
        xids, holder = [], treaty.begin("holder")
        with treaty.bind(holder):
            self.add(-1)
        with self.assertRaises(treaty.Conflict) as raised:
            treaty.retry("test", work, attempts=1)
        self.assertIsInstance(raised.exception.__cause__, OperationalError)
        self.assertEqual(treaty.retry("test", work), "done")
        self.assertEqual([outcome(xid) for xid in xids], ["Rollbacked"] * 2 + ["Committed"])
        self.assertEqual(self.rows(), {"": 69, "3": 0, "order": 0})


class FastAPICallee(Case):
    def serve(self, endpoint, *, wrapped=False, middleware=True, **options):
        app = FastAPI()
        app.post("/")(endpoint)
        if wrapped:  # BaseHTTPMiddleware turns every response into a stream
            app.middleware("http")(lambda request, call_next: call_next(request))
        if middleware:
            app.add_middleware(treaty.asgi.Middleware, **{"hold": LIMIT_S, **options})
        listener = socket.create_server(("127.0.0.1", 0))
        server = uvicorn.Server(uvicorn.Config(app, log_level="critical"))
        self.url = f"http://127.0.0.1:{listener.getsockname()[1]}/"
        threading.Thread(target=server.run, args=([listener],), daemon=True).start()
        self.addCleanup(setattr, server, "should_exit", True)

    def post(self, **options):
        return requests.post(self.url, headers=treaty.xid_headers(), timeout=LIMIT_S, **options)

    def test_a_conflict_keeps_the_connection_of_a_caller_that_queues(self):
        self.open_wallet()
        with treaty.bind(holder := treaty.begin("holder")):
            self.add(10)
        self.addCleanup(treaty.rollback, holder)
        self.serve(lambda: self.add(1))
        with (
            closing(http.client.HTTPConnection(self.url.split("/")[2], timeout=LIMIT_S)) as connection,
            self.undone() as tx,
        ):
            for _ in range(2):
                connection.request("POST", "/", headers={"TX-XID": tx.xid, "TX-Queue": tx.xid})
                (response := connection.getresponse()).read()
                self.assertEqual((response.status, response.headers["TX-Conflict"]), (500, tx.xid))

    def test_success_waits_for_the_commit_in_a_dependency(self):
        def slow(db: Database):
            yield db
            time.sleep(0.3)

        def pay(db: Annotated[Session, Depends(slow)], stream: bool):
            db.add(Item(id=self.prefix))
            return StreamingResponse(iter("ok")) if stream else "ok"

        for wrapped, stream in ((False, False), (True, False), (False, True)):
            self.serve(pay, wrapped=wrapped)
            post = partial(self.post, params={"stream": stream}, stream=True)
            with self.undone():
                with post() as response:
                    self.assertEqual((response.status_code, "" in self.rows()), (200, True))
                with self.assertLogs("treaty"), post() as duplicate:
                    self.assertEqual(duplicate.status_code, 500)

    def test_a_commit_that_takes_too_long_is_an_error(self):
        def pay(db: Database, tasks: BackgroundTasks):
            db.add(Item(id=self.prefix))
            tasks.add_task(self.event().wait)

        self.serve(pay, hold=0.1)
        with self.undone(), self.assertLogs("treaty"):
            self.assertEqual(self.post().json()["error"], "Unfinished")

    def test_streams_and_background_tasks_do_not_hold_finished_work(self):
        received, ran = self.event(), self.event()

        def chunks():
            yield "a"
            yield "b" if received.wait(LIMIT_S) else "?"

        def pay(db: Database, tasks: BackgroundTasks, kind: str):
            db.add(Item(id=self.prefix + kind))
            db.commit()
            tasks.add_task(
                {"slow": lambda: received.wait(LIMIT_S) and ran.set(), "failing": lambda: 1 / 0, "stream": str}[kind]
            )
            return StreamingResponse(chunks()) if kind == "stream" else kind

        self.serve(pay)
        with self.undone():
            for kind in ("slow", "failing"):
                self.assertEqual(self.post(params={"kind": kind}).json(), kind)
            body = self.post(params={"kind": "stream"}, stream=True).iter_content()
            self.assertEqual(next(body), b"a")
            received.set()
            self.assertEqual((list(body), ran.wait(LIMIT_S)), ([b"b"], True))

    def test_a_block_in_a_dependency(self):
        def threaded():
            with treaty.transaction("request") as tx:
                xids.append(tx.xid)
                yield tx

        async def awaited():
            async with treaty.aio.transaction("request") as tx:
                xids.append(tx.xid)
                yield tx

        for dependency in (awaited, threaded):

            def buy(tx: Annotated[object, Depends(dependency)], db: Database, end: str):
                self.write(end)
                if end == "raise":
                    raise Failure
                if end == "timeout":
                    return treaty.rollback(tx.xid)
                return db.add(Item(id=self.prefix + "order"))

            xids = []
            self.setUp()
            self.serve(buy, join=[])
            with self.assertLogs("treaty"):
                self.assertEqual(
                    [self.post(params={"end": end}).status_code for end in ("commit", "raise", "timeout")],
                    [200, 500, 500],
                )
            self.assertEqual([outcome(xid) for xid in xids], ["Committed"] + ["Rollbacked"] * 2)
            self.assertEqual(self.rows(), {"commit": 0, "order": 0})
        self.serve(buy, middleware=False)
        with mock.patch.dict(ENV, TREATY_OUTSIDE="yes"):
            self.assertEqual(self.post(params={"end": "lost"}).status_code, 500)
        self.assertNotIn("lost", self.rows())

    def test_a_dependency_may_handle_the_failure_of_a_block_before_its_yield(self):
        def bonus():
            with suppress(Failure), treaty.transaction("bonus"):
                raise Failure
            yield

        def endpoint(_: Annotated[None, Depends(bonus)]):
            return {"xid": treaty.current_xid()}

        for middleware in (True, False):
            self.serve(endpoint, middleware=middleware)
            self.assertEqual(self.post().json(), {"xid": None})

    def test_a_call_that_is_retried_after_a_timeout_debits_once(self):
        def pay():
            self.add(-30)
            time.sleep(0.7)
            return "paid"

        self.open_wallet()
        self.serve(pay, join=["/"], once=once)
        http = self.enterContext(requests.Session())
        http.mount(
            "http://", requests.adapters.HTTPAdapter(max_retries=Retry(100, allowed_methods=None, backoff_factor=0.1))
        )
        with treaty.transaction("test"):
            paid = http.post(self.url, timeout=0.5, headers={"Idempotency-Key": "pay", **treaty.xid_headers()})
        self.assertEqual((paid.json(), paid.headers["Idempotent-Replayed"], self.rows()), ("paid", "true", {"": 70}))
        self.assertEqual(once.purge(86400), 0)
        self.assertGreater(once.purge(-10), 0)
        self.assertEqual(direct("SELECT id FROM treaty_calls"), [])


class OtherCallees(Case):
    def test_wsgi_holds_a_success_and_applies_a_call_once(self):
        db = self.enterContext(wallets.connect())

        def app(environ, start_response):
            db.exec_driver_sql(INSERT, (self.prefix + environ["PATH_INFO"],))
            start_response("200 OK", [("Content-Length", "2")])
            yield b"ok"
            if environ["PATH_INFO"] != "/open":
                db.commit()

        def post(route):
            return requests.post(
                URL + route, b"body", timeout=LIMIT_S, headers={"Idempotency-Key": "pay", **treaty.xid_headers()}
            ).status_code

        self.serve_wsgi(treaty.wsgi.Middleware(app, join=["/once"], may_join=["/"], once=once))
        with self.undone(), self.assertLogs("treaty"):
            self.assertEqual((post("/late"), "/late" in self.rows()), (200, True))
            self.assertEqual([post("/once"), post("/once"), post("/open")], [200, 200, 500])
            db.rollback()

    def test_a_django_view_that_leaves_its_transaction_open_fails(self):
        @treaty.django.require_xid
        def view(request):
            transaction.set_autocommit(False)
            self.django_write()
            return HttpResponse()

        self.addCleanup(transaction.set_autocommit, True)
        for middleware in (treaty.django.middleware, treaty.django.route_middleware):
            with self.undone(), self.assertLogs("treaty"):
                response = middleware(view)(RequestFactory().get("/", headers=treaty.xid_headers()))
                transaction.rollback()
                self.assertEqual(response.status_code, 500)

    def test_an_asynchronous_class_based_view_joins(self):
        write = self.write

        @method_decorator(treaty.django.require_xid, name="dispatch")
        class Pay(View):
            async def post(self, request):
                write()
                return HttpResponse()

        with self.undone():
            request = RequestFactory().post("/", headers=treaty.xid_headers())
            asyncio.run(treaty.django.route_middleware(Pay.as_view())(request))
            self.assertIn("payment", self.rows())

    def test_the_writes_of_a_callees_on_commit_are_undone(self):
        def pay(request):
            transaction.on_commit(self.django_write)
            return HttpResponse()

        for view in (
            transaction.atomic(treaty.django.require_xid(pay)),  # as ATOMIC_REQUESTS does
            treaty.django.require_xid(treaty.transaction("callee")(pay)),
        ):
            with self.undone(), override_settings(TREATY_EARLY_ON_COMMIT=["work_test.*"]):
                request = RequestFactory().post("/", headers=treaty.xid_headers())
                treaty.django.route_middleware(view)(request)
                self.assertIn("order", self.rows())

    def test_an_asynchronous_django_view_applies_a_call_once(self):
        @treaty.django.Once()
        async def view(request):
            await asyncio.to_thread(self.add, -30)
            return HttpResponse("paid")

        self.open_wallet()
        with self.undone() as tx:
            for _ in range(2):
                response = asyncio.run(
                    treaty.django.route_middleware(view)(
                        AsyncRequestFactory().post("/", headers={"TX-XID": tx.xid, "Idempotency-Key": "pay"})
                    )
                )
                self.assertEqual((response.content, self.rows()[""]), (b"paid", 70))

    def test_a_rest_framework_view_applies_a_call_once_wherever_the_decorator_is(self):
        from rest_framework import exceptions, response, views  # it reads the settings

        apply_once = treaty.django.Once()

        class Wallet(views.APIView):
            authentication_classes = ()

            def check_permissions(_, request):
                assert request.data  # the body is gone afterwards

            def post(_, request):
                self.add(-request.data["price"])
                if request.data["price"] > 30:
                    raise exceptions.ValidationError("too dear")
                return response.Response({"receipt": time.monotonic_ns()})

        forms = {
            "method": {"post": apply_once(Wallet.post)},
            "method_decorator": {"post": method_decorator(apply_once)(Wallet.post)},
            "dispatch": {"dispatch": method_decorator(apply_once)(Wallet.dispatch)},
        }
        self.open_wallet()
        for form, members in forms.items():
            view = treaty.django.route_middleware(type("Form", (Wallet,), members).as_view())
            with (
                self.subTest(form),
                override_settings(REST_FRAMEWORK={"UNAUTHENTICATED_USER": None}),
                self.undone() as tx,
            ):
                answers = [
                    view(
                        RequestFactory().post(
                            "/",
                            {"price": price},
                            "application/json",
                            headers={"TX-XID": tx.xid, "Idempotency-Key": key},
                        )
                    )
                    for key, price in (("a", 10), ("a", 10), ("b", 31), ("b", 31), ("a", 11))
                ]
                self.assertEqual(
                    ([answer.status_code for answer in answers], self.rows()[""]), ([200, 200, 400, 400, 422], 59)
                )
                self.assertEqual(
                    (answers[1].content, answers[1]["Content-Type"], answers[3].content),
                    (answers[0].content, "application/json", b'["too dear"]'),
                )


class Conflicts(Case):
    def test_each_hook_shows_a_wsgi_middleware_the_conflict_that_the_application_hides(self):
        update = f"UPDATE items SET n = n + 1 WHERE id = '{self.prefix}'"

        def with_psycopg():
            with closing(treaty.psycopg.Connection.connect(ENV["POSTGRESQL_PROXY_URL"])) as db:
                db.execute(update)
                db.commit()

        def with_raw_connection():
            with closing(wallets.raw_connection()) as db:
                db.cursor().execute(update)
                db.commit()

        def app(environ, start_response):
            try:
                with_psycopg() if environ["PATH_INFO"] == "/psycopg" else with_raw_connection()
                start_response("200 OK", [])
            except Exception:
                start_response("503 Busy", [])
            return [b""]

        def work(route, holder):
            statuses.append(session.get(URL + route, timeout=LIMIT_S).status_code)
            if statuses[-1] != 200:
                treaty.commit(holder)
                raise Failure

        self.open_wallet()
        self.serve_wsgi(treaty.wsgi.Middleware(app))
        session, statuses = treaty.requests.Session([URL]), []
        for route in ("/psycopg", "/raw"):
            with treaty.bind(holder := treaty.begin("holder")):
                self.add(10)
            treaty.retry("test", partial(work, route, holder))
        self.assertEqual((statuses, self.rows()), ([503, 200, 503, 200], {"": 122}))


class FailedHandler(Case):
    def test_its_other_tasks_cannot_write(self) -> None:
        async def attempt(autocommit: bool) -> None:
            async with AsyncConnectionPool(
                ENV["POSTGRESQL_URL"], min_size=1, open=False, kwargs={"autocommit": autocommit}
            ) as pool:
                barrier = treaty.psycopg.AsyncBarrier(pool)
                with self.assertRaises(Failure):
                    async with barrier.transaction() as db:
                        await db.execute(INSERT, [self.prefix + "early"])
                        sibling = asyncio.create_task(db.execute(INSERT, [self.prefix + "late"]))
                        raise Failure
                (error,) = await asyncio.gather(sibling, return_exceptions=True)
                self.assertRegex(str(error), "connection is (closed|lost)")
                async with barrier.transaction() as db:
                    await db.execute("SELECT 1")

        for autocommit in (False, True):
            asyncio.run(attempt(autocommit))
            self.assertEqual(self.rows(), {})

    def test_its_locks_are_free_when_its_error_arrives(self) -> None:
        async def attempt() -> None:
            async with AsyncConnectionPool(ENV["POSTGRESQL_URL"], min_size=1, open=False) as pool:
                with self.assertRaises(Failure):
                    async with treaty.psycopg.AsyncBarrier(pool).transaction() as db:
                        await db.execute("SELECT pg_advisory_xact_lock(425)")
                        os.kill(pid := db.info.backend_pid, signal.SIGSTOP)  # a busy server
                        threading.Timer(0.5, os.kill, (pid, signal.SIGCONT)).start()
                        raise Failure
                self.assertEqual(direct("SELECT pg_try_advisory_xact_lock(425)"), [("t",)])

        asyncio.run(attempt())

    def test_no_write_survives_a_caught_deadlock(self) -> None:
        def attempt(autocommit: bool, duplicate: bool) -> None:
            gid = f"{self.prefix}{autocommit:d}{duplicate:d}"
            pooled = connect_mysql()
            self.addCleanup(pooled.close)
            pooled.close = lambda: None
            pooled.autocommit(autocommit)
            barrier = treaty.DBAPIBarrier(lambda: pooled, "mysql")
            barrier.create_table()
            victim, other = treaty.Participant(barrier), treaty.Participant(treaty.DBAPIBarrier(connect_mysql, "mysql"))
            other.on("try")(lambda _db, _call: None)

            @victim.on("try")
            def work(_db: object, _call: object) -> None:
                with self.assertRaises(pooled.Error):
                    pooled.query("CALL deadlock()")
                if duplicate:
                    statuses.append(other.handle("POST", query(gid, "try"), b"{}").status)
                pooled.cursor().execute(INSERT, [gid])

            statuses: list[int] = []
            statuses.append(victim.handle("POST", query(gid, "try"), b"{}").status)
            self.assertEqual(pooled.cursor().execute("SELECT id FROM items WHERE id = %s", [gid]), 0)
            self.assertEqual(statuses, [200, 500] if duplicate else [500])
            self.assertEqual(pooled.get_autocommit(), autocommit)

        for autocommit in (False, True):
            for duplicate in (False, True):
                with self.subTest(autocommit=autocommit, duplicate=duplicate), self.assertLogs("treaty"):
                    attempt(autocommit, duplicate)
