"""What the shared cases cannot express, because only Python has it."""

import asyncio
import contextlib
import json
import os
import re
import sqlite3
import ssl
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from unittest import mock
from urllib.parse import urlsplit

import psycopg
import pymysql
import sqlalchemy
from django.db import connections, transaction
from django.http import StreamingHttpResponse
from django.test import AsyncRequestFactory, RequestFactory
from psycopg_pool import ConnectionPool
from steps import ENV
from support import ROOT, SQL, URL, api, outcome, until
from world import Peer

import treaty
import treaty.django
import treaty.psycopg
import treaty.sqlalchemy

INSERT = "INSERT INTO items (id) VALUES (%s)"


class Failure(Exception):
    pass


def connect_mysql():
    url = urlsplit(ENV["MYSQL_URL"])
    return pymysql.connect(
        host=url.hostname, port=url.port, user=url.username, password=url.password, database=url.path[1:]
    )


def query(gid, op):
    return f"gid={gid}&branch_id=1&trans_type=tcc&op={op}"


class Case(unittest.TestCase):
    def setUp(self):
        self.prefix = uuid.uuid4().hex

    def count(self, db):
        return len(SQL[db](f"SELECT id FROM items WHERE id LIKE '{self.prefix}%'"))


class Hooks(Case):
    def engine(self, db, **options):
        driver = {"postgresql": "+psycopg:", "mysql": "+pymysql:"}[db]
        engine = treaty.sqlalchemy.install(
            sqlalchemy.create_engine(ENV[db.upper() + "_PROXY_URL"].replace(":", driver, 1), **options)
        )
        self.addCleanup(engine.dispose)
        return engine

    def psycopg(self, **options):
        return self.enterContext(treaty.psycopg.Connection.connect(ENV["POSTGRESQL_PROXY_URL"], **options))

    def test_a_hook_on_sqlite_names_treaty(self):
        engine = treaty.sqlalchemy.install(sqlalchemy.create_engine("sqlite://"))
        self.addCleanup(engine.dispose)
        with self.assertRaisesRegex(sqlalchemy.exc.OperationalError, "Treaty's hook needs"), engine.connect() as db:
            db.exec_driver_sql("SELECT 1")

    def test_a_barrier_on_a_hooked_pool_is_outside(self):
        for db in ("postgresql", "mysql"):
            barrier = treaty.sqlalchemy.Barrier(self.engine(db), "b" + self.prefix)
            participant = treaty.Participant(barrier)
            participant.on("try", "confirm")(
                lambda db, call: db.exec_driver_sql(INSERT, (self.prefix + call.op,)).rowcount
            )
            with self.assertNoLogs("treaty", "WARNING"):
                barrier.create_table()
                self.assertEqual(
                    [participant.handle("POST", query("a", op), b"") for op in ("try", "confirm") * 2],
                    [(200, b"1")] * 4,
                )
                self.assertEqual((barrier.purge(3600), self.count(db)), (0, 2))

    def test_once_purges_all_old_calls_beside_an_undecided_one(self):
        # A strict proxy makes one DELETE of over 10,000 rows wait for every global lock.
        insert = "INSERT INTO treaty_calls (id, xid, request, created) VALUES "
        for db, old in (("postgresql", 1100), ("mysql", 10100), ("mysql", 3)):
            engine, xid = self.engine(db), uuid.uuid4().hex
            once = treaty.Once(treaty.sqlalchemy.Barrier(engine))
            for first in range(0, old, 500):
                ids = range(first, min(first + 500, old))
                SQL[db](insert + ",".join(f"('{xid}{2 * i:032}', '{xid}', '', 1)" for i in ids))
            with treaty.transaction("test", timeout=600):
                with engine.begin() as connection:
                    connection.exec_driver_sql(insert + f"('{xid}{1:032}', '{xid}', '', {2**40})")
                self.assertEqual(once.purge(86400), old)
            self.assertEqual(len(SQL[db](f"SELECT id FROM treaty_calls WHERE xid = '{xid}'")), 1)
            SQL[db](f"DELETE FROM treaty_calls WHERE xid = '{xid}'")

    def assert_undone(self, db, rows, work):
        with self.subTest(db):
            with self.assertRaises(Failure), treaty.transaction("test") as tx:
                work()
                self.assertEqual(self.count(db), rows)
                raise Failure
            self.assertEqual((outcome(tx.xid), self.count(db)), ("Rollbacked", 0))

    def test_an_engine_at_the_address_of_a_freed_one_is_hooked(self):
        url = ENV["MYSQL_PROXY_URL"].replace(":", "+pymysql:", 1)
        dialects = {}  # they outlive their engines, as behind a pool that awaits the garbage collector
        while id(engine := treaty.sqlalchemy.install(sqlalchemy.create_engine(url))) not in dialects:
            dialects[id(engine)] = engine.dialect
            self.assertLess(len(dialects), 20_000, "no address was reused")
        self.addCleanup(engine.dispose)
        with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            self.assert_undone("mysql", 1, partial(connection.exec_driver_sql, INSERT, (self.prefix,)))

    def test_an_engine_and_its_copy_can_both_be_installed(self):
        engine = treaty.sqlalchemy.install(self.engine("mysql"))
        with treaty.sqlalchemy.install(engine.execution_options(isolation_level="AUTOCOMMIT")).connect() as connection:
            self.assert_undone("mysql", 1, partial(connection.exec_driver_sql, INSERT, (self.prefix,)))

    def test_executemany_in_autocommit_is_undone(self):
        # PyMySQL runs this form row by row.
        sql = "INSERT INTO items (id) SELECT %s"
        rows = [(f"{self.prefix}{i}",) for i in range(3)]
        for db, alias in (("postgresql", "default"), ("mysql", "mysql")):
            with self.engine(db, isolation_level="AUTOCOMMIT").connect() as connection:
                self.assert_undone(db, 3, partial(connection.exec_driver_sql, sql, rows))
            self.assert_undone(db, 3, partial(connections[alias].cursor().executemany, sql, rows))
        self.assert_undone("postgresql", 3, partial(self.psycopg(autocommit=True).cursor().executemany, sql, rows))

    def test_callproc_keeps_its_binding_and_leaves_none(self):
        SQL["mysql"](
            f"DELIMITER //\nCREATE PROCEDURE p{self.prefix}(name text) BEGIN INSERT INTO items (id) VALUES (name);"
            " SELECT 7; END//\nDELIMITER ;\nDO 0"
        )
        raw = self.enterContext(contextlib.closing(self.engine("mysql", isolation_level="AUTOCOMMIT").raw_connection()))
        for i, (cursor, driver) in enumerate(
            ((connections["mysql"].cursor(), connections["mysql"].connection), (raw.cursor(), raw.driver_connection))
        ):
            with treaty.outside():
                cursor.callproc("p" + self.prefix, [f"{self.prefix}{i}"])
            self.assertEqual(list(cursor.fetchall()), [(7,)])
            self.assertRaisesRegex(pymysql.Error, "has not said", driver.cursor().execute, INSERT, [self.prefix])
            self.assertRaisesRegex(
                Exception, "nor deliberately outside", cursor.callproc, "p" + self.prefix, [self.prefix]
            )
        self.assertEqual(self.count("mysql"), 2)

    def test_prepared_and_pipelined_statements_are_undone(self):
        db = self.psycopg(autocommit=True, prepare_threshold=1)

        def work():
            for i in range(3):
                db.execute(INSERT, [f"{self.prefix}a{i}"])
            with db.pipeline():
                for i in range(3):
                    db.execute(INSERT, [f"{self.prefix}b{i}"])

        self.assert_undone("postgresql", 6, work)

    def test_a_savepoint_recovers_from_an_error(self):
        def work(execute, begin, savepoint):
            with begin():
                execute(INSERT, (self.prefix,))
                with self.assertRaisesRegex(Exception, "(?i)duplicate"), savepoint():
                    execute(INSERT, (self.prefix,))
                execute(INSERT, (self.prefix + "b",))

        for db, alias in (("postgresql", "default"), ("mysql", "mysql")):
            atomic = partial(transaction.atomic, alias)
            self.assert_undone(db, 2, partial(work, connections[alias].cursor().execute, atomic, atomic))
            with self.engine(db).connect() as c:
                self.assert_undone(db, 2, partial(work, c.exec_driver_sql, c.begin, c.begin_nested))
        c = self.psycopg()
        self.assert_undone("postgresql", 2, partial(work, c.execute, c.transaction, c.transaction))

    def test_a_block_does_not_commit_before_its_local_transaction(self):
        plain, alchemy = self.psycopg(), self.enterContext(self.engine("postgresql").connect())
        for begin, execute in (
            (plain.transaction, plain.execute),
            (alchemy.begin, alchemy.exec_driver_sql),
            (transaction.atomic, connections["default"].cursor().execute),
        ):
            with self.assertRaisesRegex(treaty.Error, "still open"), begin(), treaty.transaction("test") as tx:
                execute(INSERT, (self.prefix,))
            self.assertEqual((outcome(tx.xid), self.count("postgresql")), ("Rollbacked", 0))

    def test_the_next_user_of_a_connection_does_not_stop_a_block(self):
        db = self.psycopg()
        with treaty.transaction("test") as tx:
            db.execute(INSERT, [self.prefix])
            db.commit()
            with treaty.outside():
                db.execute("SELECT 1")
        self.assertEqual((outcome(tx.xid), self.count("postgresql")), ("Committed", 1))

    def test_an_address_with_neither_capture_nor_a_proxy_fails(self):
        with (
            treaty.psycopg.Connection.connect(ENV["POSTGRESQL_URL"]) as db,
            self.assertRaisesRegex(psycopg.Error, "neither capture nor a proxy"),
        ):
            db.execute(INSERT, [self.prefix])


class Sagas(Case):
    def refuse(self, refusal: treaty.Refused) -> tuple[int, object]:
        barrier = treaty.DBAPIBarrier(partial(sqlite3.connect, ENV["SQLITE_PATH"]), "sqlite")
        barrier.create_table()
        order = treaty.saga(name="order")(lambda saga, _: saga.step("a", mock.Mock(side_effect=refusal)))
        call = {"saga": "order", "version": 1, "input": {}, "journal": [], "step": {"kind": "step", "name": "a"}}
        response = order.endpoint(barrier).handle("POST", query(self.prefix, "action"), json.dumps(call).encode())
        return response.status, json.loads(response.body)["error"]

    def test_a_subclass_of_refused_fails_until_the_code_is_fixed(self) -> None:
        class OutOfStock(treaty.Refused):
            pass

        with self.assertLogs("treaty"):
            self.assertEqual(self.refuse(OutOfStock("none left")), (500, "RefusalSubclass"))
        self.assertEqual(self.refuse(treaty.Refused("none left", code="SoldOut")), (409, "SoldOut"))

    def test_a_step_after_the_return_is_logged(self) -> None:
        barrier = treaty.DBAPIBarrier(partial(sqlite3.connect, ENV["SQLITE_PATH"]), "sqlite")
        runs = []
        order = treaty.saga(name="order")(lambda saga, _: runs.append(saga))
        call = {"saga": "order", "version": 1, "input": {}, "journal": []}
        with self.assertNoLogs("treaty"):
            order.endpoint(barrier).handle("POST", query(self.prefix, "action"), json.dumps(call).encode())
        with self.assertLogs("treaty") as logs, self.assertRaisesRegex(BaseException, "^$"):
            runs[0].step("ship", mock.Mock())
        self.assertIn('step "ship" never runs', logs.output[0])

    def test_a_finished_run_is_fetched_with_its_data(self) -> None:
        xid = treaty.start_saga(
            {"name": "nap", "steps": [{"name": "nap", "sleep_ms": 1}]}, {"seat": "14C"}, wait=30
        ).xid
        state = treaty.saga_state(xid)
        self.assertEqual(
            (state.status, state.finished, state.run and state.run["data"]["seat"]), ("Committed", True, "14C")
        )

    def test_an_integer_code_is_sent_as_text(self) -> None:
        self.assertEqual(self.refuse(treaty.Refused("declined", code=402)), (409, "402"))

    def test_an_oversized_input_is_rejected(self) -> None:
        definition = {"name": "wait", "steps": [{"name": "approve", "wait_for_answer_ms": 1000}]}
        with self.assertRaisesRegex(treaty.Rejected, "saga_data_max"):
            treaty.start_saga(definition, {"text": "x" * 300_000})


class Barriers(Case):
    def barriers(self):
        pool = self.enterContext(ConnectionPool(ENV["POSTGRESQL_URL"], min_size=1))
        return [
            treaty.DBAPIBarrier(connect_mysql, "mysql"),
            treaty.psycopg.Barrier(pool),
            *(
                treaty.DBAPIBarrier(
                    partial(psycopg.connect, ENV["POSTGRESQL_URL"], autocommit=auto, row_factory=psycopg.rows.dict_row),
                    "postgresql",
                )
                for auto in (False, True)
            ),
        ]

    def test_once_purges_on_each_driver_and_if_mysql_cuts_its_list_of_ids(self):
        def connect_cutting():
            db = connect_mysql()
            db.query("SET group_concat_max_len = 1024")
            return db

        sqlite = treaty.DBAPIBarrier(partial(sqlite3.connect, ENV["SQLITE_PATH"]), "sqlite")
        for barrier in [*self.barriers(), treaty.DBAPIBarrier(connect_cutting, "mysql"), sqlite]:
            once = treaty.Once(barrier)
            once.create_table()
            rows = ",".join(f"('{uuid.uuid4().hex * 2}', '', '', '', 1)" for _ in range(600))
            with barrier.transaction() as db:
                barrier.execute(db, "INSERT INTO treaty_calls VALUES " + rows, ())
            self.assertEqual(once.purge(86400), 600)
            with barrier.transaction() as db:
                self.assertIsNone(barrier.execute(db, "SELECT 1 FROM treaty_calls WHERE created = 1", ()).row)

    def test_once_runs_no_ddl_for_a_table_that_exists(self):
        for read_only in ("off", "on"):  # a read-only session fails at any DDL
            connect = partial(
                psycopg.connect, ENV["POSTGRESQL_URL"], options="-c default_transaction_read_only=" + read_only
            )
            treaty.Once(treaty.DBAPIBarrier(connect, "postgresql")).create_table()
        treaty.django.Once().create_table()
        with mock.patch.object(treaty.django.Once, "ddl", side_effect=AssertionError("DDL")):
            treaty.django.Once().create_table()

    def test_replicas_can_create_the_tables_at_once(self) -> None:
        connect = partial(psycopg.connect, ENV["POSTGRESQL_URL"])
        barrier = treaty.DBAPIBarrier(connect, "postgresql", "b" + self.prefix[:20])
        waiting = "SELECT 1 FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))"
        with ThreadPoolExecutor() as pool, connect() as rival:
            rival.execute(";".join(barrier.ddl()))
            creating = pool.submit(barrier.create_table)
            while not creating.done() and not rival.execute(waiting).fetchone():
                time.sleep(0.01)
            rival.commit()
            creating.result()
            rival.execute(f"DROP TABLE {barrier.table}, {barrier.table}_result")

    def test_the_ddl_is_the_documented_one(self):
        with open(ROOT + "/docs/reference/barrier.md") as f:
            blocks = re.findall(r"```sql\n(CREATE.*?)```", f.read(), re.DOTALL)
        barriers = [treaty.DBAPIBarrier(None, dialect) for dialect in ("postgresql", "mysql", "sqlite")]
        for ddl, text in zip((ddl for b in barriers for ddl in (b.ddl(), b.result_ddl())), blocks, strict=True):
            self.assertEqual(
                re.findall(r"\w+|\S", ";".join(ddl) + ";"), re.findall(r"\w+|\S", text.replace("UNIQUE KEY", "UNIQUE"))
            )
        with self.assertRaises(ValueError):
            treaty.DBAPIBarrier(None, "sqlite", "barrier; DROP TABLE items")

    def test_work_whose_transaction_failed_is_not_reported_as_done(self):
        def swallow(db, call):
            db.cursor().execute(INSERT, [call.xid])
            if call.body == b"rollback" and isinstance(db, psycopg.Connection):
                raise psycopg.Rollback
            if call.body:
                with contextlib.suppress(psycopg.Error):
                    # A deadlock does to MySQL's transaction what ROLLBACK does.
                    db.cursor().execute("SELECT 1 / 0" if isinstance(db, psycopg.Connection) else "ROLLBACK")

        for barrier in self.barriers():
            self.setUp()
            barrier.create_table()
            participant = treaty.Participant(barrier)
            participant.on("try")(swallow)
            with self.assertLogs("treaty"):
                statuses = [
                    participant.handle("POST", query(self.prefix, "try"), body).status
                    for body in (b"error", b"rollback", b"", b"")
                ]
            self.assertEqual((statuses, self.count(barrier.dialect)), ([500, 500, 200, 200], 1))

    def test_a_duplicate_is_answered_until_its_rows_are_purged(self):
        sqlite = treaty.DBAPIBarrier(partial(sqlite3.connect, ENV["SQLITE_PATH"]), "sqlite")
        for barrier in [*self.barriers(), sqlite]:
            barrier.create_table()
            old, new = uuid.uuid4().hex, uuid.uuid4().hex
            participant = treaty.Participant(barrier)
            participant.on("try")(lambda db, call: 1)
            participant.on("duplicate")(lambda db, call: 2)
            for gid in (old, new):
                participant.handle("POST", query(gid, "try"), b"")
            with barrier.transaction() as db:
                for table in ("barrier", "barrier_result"):
                    barrier.execute(db, f"UPDATE {table} SET create_time = '2020-01-01' WHERE gid = ?", [old])
            self.assertEqual(barrier.purge(86400), 1)
            with barrier.transaction() as db:
                self.assertEqual(
                    [
                        bool(barrier.execute(db, "SELECT 1 FROM barrier_result WHERE gid = ?", [gid]).row)
                        for gid in (old, new)
                    ],
                    [False, True],
                )
            self.assertEqual(
                [participant.handle("POST", query(gid, "try"), b"").body for gid in (old, new)], [b"1", b"2"]
            )
            self.assertEqual(participant.handle("POST", query(new, "duplicate"), b"").status, 400)
            self.assertRaises(ValueError, barrier.purge, 0)

    def test_a_result_fails_its_call_until_the_result_table_is_granted(self):
        user = "u" + self.prefix[:20]
        url = urlsplit(ENV["MYSQL_URL"])
        for owner, role, connect in (
            (
                self.barriers()[0],
                f"{user}@'127.0.0.1'",
                partial(pymysql.connect, host=url.hostname, port=url.port, user=user, database=url.path[1:]),
            ),
            (self.barriers()[1], user, partial(psycopg.connect, ENV["POSTGRESQL_URL"], user=user)),
        ):
            sql = SQL[owner.dialect]
            owner.create_table()
            sql(f"CREATE USER {role}; GRANT SELECT, INSERT ON barrier TO {role}")
            participant = treaty.Participant(treaty.DBAPIBarrier(connect, owner.dialect))
            participant.on("try")(lambda db, call: 1)
            participant.on("action")(lambda db, call: None)
            with self.assertLogs("treaty", "WARNING") as logged:
                for _ in "12":
                    status, body = participant.handle("POST", query(self.prefix, "try"), b"")
                    self.assertEqual(status, 500)
                    self.assertIn(b"create the table barrier_result, and grant", body)
                    self.assertEqual(participant.handle("POST", query(user, "action"), b""), (200, b"{}"))
            self.assertEqual(sum("cannot use the table" in line for line in logged.output), 1)
            sql(f"GRANT SELECT, INSERT ON barrier_result TO {role}")
            self.assertEqual(
                [participant.handle("POST", query(self.prefix, "try"), b"") for _ in "12"], [(200, b"1")] * 2
            )

    def test_confirm_needs_a_try_only_if_try_uses_the_barrier(self):
        barrier = self.barriers()[0]
        barrier.create_table()
        for require_try, status in ((True, 409), (False, 200)):
            participant = treaty.Participant(barrier, require_try=require_try)
            participant.on("confirm")(lambda db, call: None)
            self.assertEqual(participant.handle("POST", query(self.prefix, "confirm"), b"").status, status)

    def test_a_handler_that_would_never_run_is_refused(self):
        async def handler(db, call):
            pass

        with self.assertRaises(TypeError):
            treaty.Participant(treaty.DBAPIBarrier(sqlite3.connect, "sqlite")).on("try")(handler)

    def test_a_failed_local_commit_leaves_the_message_to_the_checkback(self):
        barrier = self.barriers()[1]
        barrier.create_table()
        with (
            self.assertRaises(treaty.Unknown) as caught,
            treaty.message("test", barrier, check=URL + "/check") as message,
        ):
            message.db.execute("CREATE TEMP TABLE t (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
            message.db.execute("INSERT INTO t VALUES (1), (1)")
        self.assertEqual(api("transactions/" + caught.exception.xid)["status"], "Begin")
        self.assertEqual(treaty.CheckBack(barrier).handle("GET", query(message.xid, "msg"), b"").status, 409)


class Blocks(Case):
    def test_a_cancelled_task_rolls_back(self):
        async def work(xids):
            async with treaty.aio.transaction("test") as tx:
                await xids.put(tx.xid)
                await asyncio.sleep(600)

        async def cancel():
            task = asyncio.create_task(work(xids := asyncio.Queue()))
            xid = await xids.get()
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task
            return xid

        self.assertEqual(outcome(asyncio.run(cancel())), "Rollbacked")

    def test_any_exception_rolls_back_and_propagates(self):
        for kind in (StopIteration, GeneratorExit, KeyboardInterrupt):
            with self.assertRaises(kind), treaty.transaction("test") as tx:
                raise kind
            self.assertEqual((outcome(tx.xid), treaty.current_xid()), ("Rollbacked", None))

    def test_a_block_joins_the_transaction_of_treaty_run(self):
        xid = treaty.begin("test")
        with mock.patch.dict(os.environ, TREATY_XID=xid), treaty.transaction("test") as tx:
            self.assertEqual(tx.xid, xid)
        self.assertEqual(api("transactions/" + xid)["status"], "Begin")

    def test_a_frozen_node_does_not_use_up_the_retry_time(self):
        frozen, done = Peer(), []
        frozen.answer = lambda *_: until("the test ends", lambda: done) and None
        self.addCleanup(done.append, True)
        with mock.patch("treaty._coordinator.RESPONSE_TIMEOUT", 0.3):
            xid = treaty.Client(coordinator_url=[frozen.url, ENV["TREATY_COORDINATOR_URL"]]).begin("test")
        self.assertEqual(api("transactions/" + xid)["status"], "Begin")

    def test_tls_is_verified_and_a_redirect_cannot_drop_it(self):
        pem = self.enterContext(tempfile.TemporaryDirectory()) + "/pem"
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
                "-nodes",
                "-subj",
                "/CN=test",
                "-addext",
                "subjectAltName=IP:127.0.0.1",
                "-keyout",
                pem + ".key",
                "-out",
                pem,
            ],
            check=True,
            capture_output=True,
        )
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=pem)
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_cert_chain(pem, pem + ".key")
        server = Peer(context)
        server.answer = lambda *_: (201, {}, b'{"xid": "orders:1:5"}')
        client = partial(treaty.Client, coordinator_url=server.url, cert=pem, key=pem + ".key", retry_time=0)
        self.assertEqual(client(ca_file=pem).begin("test"), "orders:1:5")
        with self.assertRaisesRegex(treaty.Unavailable, "CERTIFICATE_VERIFY_FAILED"):
            client().begin("test")
        server.answer = lambda *_: (307, {"Location": ENV["TREATY_COORDINATOR_URL"]}, b"")
        with self.assertRaisesRegex(treaty.Unavailable, "307"):
            client(ca_file=pem).begin("test")

    def test_a_ca_needs_no_key_usage_extension(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        signed = "-CA ca -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
        for name, more in ("ca", ""), ("stranger", ""), ("server", signed):
            command = f"{request} -subj /CN={name} -keyout {name} -out {name} {more}"
            subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder + "/server")
        server = Peer(context)
        server.answer = lambda *_: (201, {}, b'{"xid": "orders:1:5"}')
        client = partial(treaty.Client, coordinator_url=server.url, retry_time=0)
        self.assertEqual(client(ca_file=folder + "/ca").begin("test"), "orders:1:5")
        with self.assertRaisesRegex(treaty.Unavailable, "CERTIFICATE_VERIFY_FAILED"):
            client(ca_file=folder + "/stranger").begin("test")


class Imports(unittest.TestCase):
    def test_aio_can_be_imported_and_stays_a_client(self):
        program = """
import asyncio, treaty
assert isinstance(treaty.aio, treaty.AsyncClient)
async def main():
    async with begin("imported"):
        print(treaty.current_xid())
asyncio.run(main())
"""
        for first in (
            "import treaty.aio; begin = treaty.aio.transaction",
            "import treaty.aio as aio; begin = aio.transaction",
            "from treaty.aio import transaction as begin",
            "from treaty import aio; begin = aio.transaction",
        ):
            with self.subTest(first):
                xid = subprocess.check_output([sys.executable, "-c", first + program], text=True).strip()
                self.assertEqual(outcome(xid), "Committed")


class DjangoMiddleware(unittest.TestCase):
    def test_a_streamed_response_keeps_the_xid(self):
        handle = treaty.django.middleware(lambda request: StreamingHttpResponse(treaty.current_xid() for _ in range(1)))
        response = handle(RequestFactory().get("/", headers={"TX-XID": "orders:1:5"}))
        self.assertEqual(list(response), [b"orders:1:5"])

    def test_a_stream_keeps_a_binding_of_its_own_across_chunks(self):
        def chunks():
            with treaty.bind("orders:1:6"):
                yield treaty.current_xid()
                yield treaty.current_xid()
            yield treaty.current_xid()

        async def async_chunks():
            for chunk in chunks():
                yield chunk

        async def read(response):
            return [chunk async for chunk in response]

        def get(body):
            return treaty.django.middleware(lambda request: StreamingHttpResponse(body))(
                RequestFactory().get("/", headers={"TX-XID": "orders:1:5"})
            )

        expected = [b"orders:1:6", b"orders:1:6", b"orders:1:5"]
        self.assertEqual(list(get(chunks())), expected)
        self.assertEqual(asyncio.run(read(get(async_chunks()))), expected)
        self.assertIsNone(treaty.current_xid())

    def test_asgi_has_the_header_with_an_underscore(self):
        async def chunks():
            yield treaty.current_xid()

        @treaty.django.require_xid
        async def view(request):
            return StreamingHttpResponse(chunks())

        async def get(*headers):
            request = AsyncRequestFactory().get("/")
            request.scope["headers"] = headers
            response = await treaty.django.middleware(view)(request)
            return [c async for c in response] if response.streaming else response.status_code

        self.assertEqual(asyncio.run(get((b"tx_xid", b"orders:1:5"))), [b"orders:1:5"])
        self.assertEqual(asyncio.run(get()), 400)
