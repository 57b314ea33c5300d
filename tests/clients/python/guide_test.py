"""Runs the Python examples of the guides."""

import asyncio
import contextlib
import re
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import threading
import unittest
from pathlib import Path
from unittest import mock

import httpx
import psycopg
import requests
import sqlalchemy.orm
import uvicorn
from django.core.wsgi import get_wsgi_application
from django.db import models
from django.test import RequestFactory, override_settings
from django.urls import path
from fastapi import FastAPI
from steps import ENV, engine, wsgi_server
from support import ROOT, SQL, URL, example, guides, outcome, until

import treaty
import treaty.asgi
import treaty.django
import treaty.requests
import treaty.sqlalchemy
import treaty.wsgi

urlpatterns = []


class Order(models.Model):
    id = models.TextField(primary_key=True)

    class Meta:
        app_label, db_table = "shop", "orders"


class Stock(models.Model):
    id = models.TextField(primary_key=True)
    n = models.IntegerField()

    class Meta:
        app_label, db_table = "shop", "stock"


def setUpModule():
    for run in SQL.values():
        run("CREATE TABLE orders (id varchar(20) PRIMARY KEY)")
        run("CREATE TABLE stock (id varchar(20) PRIMARY KEY, n int)")
        run("INSERT INTO stock VALUES ('apple', 5)")


class Guide(unittest.TestCase):
    def serve(self, app):
        server = wsgi_server(app)
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

    def test_every_example_is_run(self):
        self.assertEqual(
            re.findall(r"```python\n(?:# )?(.*)", guides()),
            [
                "effects.py",
                "middleware.py",
                "settings.py",
                "views.py",
                "tests.py",
                "pools.py",
                "buy.py",
                "api.py",
                "tortoise_config.py",
                "wallet.py",
                "routes.py",
                "django_step.py",
                "sqlalchemy_step.py",
                "order.py",
                "job.py",
                "repeated.py",
                "saga.py",
                "checkout.py",
                "cart.py",
                "version.py",
                "send.py",
                "outcomes.py",
            ],
        )

    def test_the_package_installs_from_a_git_url_and_needs_nothing_else(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        shutil.copytree(ROOT + "/clients/python", folder + "/clients/python")
        subprocess.run(
            "git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm a && "
            f'"{sys.executable}" -m pip install -q --disable-pip-version-check --no-index'
            ' --no-build-isolation --target site "git+file://$PWD#subdirectory=clients/python" &&'
            f' cd site && test -f treaty/py.typed && "{sys.executable}" -S -c'
            ' "import treaty, treaty.asgi, treaty.wsgi"',
            shell=True,
            cwd=folder,
            check=True,
        )

    def test_alembics_own_env_py_migrates_through_a_strict_proxy_with_treaty_outside(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

        def alembic(url, *words, **env):
            ini.write_text(re.sub(r"(?m)^sqlalchemy.url = .*", "sqlalchemy.url = " + url, ini.read_text()))
            return subprocess.run(
                [sys.executable, "-Bm", "alembic", *words],
                cwd=folder,
                env=ENV | env,
                capture_output=True,
                text=True,
                check=False,
            )

        for template, db, driver in (
            ("generic", "postgresql", "psycopg"),
            ("generic", "mysql", "pymysql"),
            ("async", "postgresql", "asyncpg"),
        ):
            ini = folder / "alembic.ini"
            ini.unlink(missing_ok=True)
            subprocess.run(
                [sys.executable, "-Bm", "alembic", "-q", "init", "-t", template, driver],
                cwd=folder,
                check=True,
                capture_output=True,
            )
            (folder / driver / "versions/first.py").write_text(
                "from alembic import op\nrevision, down_revision = 'first', None\n"
                "def upgrade():\n    op.execute('CREATE TABLE migrated (id int PRIMARY KEY)')\n    op.execute('INSERT INTO migrated VALUES (1)')\n"
                "def downgrade():\n    op.drop_table('migrated')\n"
            )
            server, proxy = (ENV[db.upper() + name].replace(":", f"+{driver}:", 1) for name in ("_URL", "_PROXY_URL"))
            if driver == "psycopg":
                self.assertIn("has not said", alembic(proxy, "upgrade", "head").stderr)
            done = alembic(proxy, "upgrade", "head", TREATY_OUTSIDE="yes")
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual(SQL[db]("SELECT id, version_num FROM migrated, alembic_version"), [("1", "first")])
            done = alembic(server, "downgrade", "base", TREATY_OUTSIDE="yes")
            self.assertEqual((done.returncode, SQL[db]("SELECT * FROM alembic_version")), (0, []), done.stderr)

    def test_a_participant_and_a_check_back_in_fastapi(self):
        scope, wallet = self.serve_wallet(serves=False)
        app = scope["app"] = FastAPI()
        app.add_middleware(treaty.asgi.Middleware, join=["/internal/"])
        example("routes.py", scope)
        server = uvicorn.Server(uvicorn.Config(app, port=int(ENV["PORT"]), log_level="error"))
        (thread := threading.Thread(target=server.run)).start()
        self.addCleanup(thread.join)
        self.addCleanup(setattr, server, "should_exit", True)
        until("uvicorn listens", lambda: server.started)
        self.assertEqual((example("saga.py", scope)["buy"]("order-9", 30), wallet()), ("Committed", (40, 0)))
        sent = treaty.message(
            "sale",
            scope["barrier"],
            check=URL + "/check",
            timeout=1,
            deliveries=[{"to": URL + "/pay", "data": {"amount": 5}}],
        )
        real = treaty.AsyncClient._post
        with (
            mock.patch.object(treaty.AsyncClient, "_post", lambda *args, **kwargs: real(*args[:3], "lost", {})),
            self.assertLogs("treaty"),
            sent,
        ):
            pass
        until("the check-back has sent the message", lambda: wallet() == (35, 0))

    def test_outcomes(self):
        checkout = example("outcomes.py", {})["checkout"]
        result, xid = checkout(treaty.current_xid)
        self.assertEqual((result, outcome(xid)), ("done", "Committed"))
        self.assertEqual(checkout(lambda: treaty.rollback(treaty.current_xid())), ("failed", None))
        for error, expected in (
            (psycopg.errors.SerializationFailure, "busy"),
            (treaty.Unavailable("down"), "busy"),
            (treaty.Refused("no", code="NoMoney"), "declined"),
        ):
            with mock.patch("treaty._client.backoff", return_value=0):
                self.assertEqual(checkout(mock.Mock(side_effect=error))[0], expected)

    def test_effects(self):
        calls = mock.Mock(**{"work.side_effect": [treaty.Conflict("locked"), 7]})
        scope = example(
            "effects.py",
            {"treaty": treaty, **{name: getattr(calls, name) for name in ("work", "send_receipt", "apologize")}},
        )
        self.assertEqual(
            (scope["order"], [call[0] for call in calls.mock_calls]), (7, ["work", "apologize", "work", "send_receipt"])
        )

    def test_a_view_in_djangos_testcase(self):
        views = example("views.py", {"Order": Order, "session": treaty.requests.Session([URL])})
        urlpatterns.append(path("checkout", views["checkout"]))
        SQL["postgresql"]("DELETE FROM orders")
        result = unittest.defaultTestLoader.loadTestsFromTestCase(example("tests.py", views)["CheckoutTest"]).run(
            unittest.TestResult()
        )
        self.assertEqual((result.testsRun, result.errors, result.failures), (1, [], []))
        self.assertEqual(SQL["postgresql"]("SELECT id FROM orders"), [])

    def test_middleware(self):
        def echo(environ, start_response):
            start_response("200 OK", [])
            return [treaty.current_xid().encode()]

        async def get():
            async with scope["client"] as client:
                return await client.get(URL + "/internal/")

        scope = example("middleware.py", {"asgi_app": None, "wsgi_app": echo})
        self.serve(scope["wsgi_app"])
        with treaty.bind("orders:1:5"):
            self.assertEqual(scope["session"].get(URL + "/internal/").text, "orders:1:5")
            self.assertEqual(asyncio.run(get()).text, "orders:1:5")
        self.assertEqual(scope["session"].get(URL + "/internal/").status_code, 400)

    def test_django(self):
        views = example("views.py", {"Order": Order, "Stock": Stock, "session": treaty.requests.Session([URL])})
        urlpatterns.append(path("internal/take", views["take"]))
        self.serve(get_wsgi_application())
        SQL["postgresql"]("UPDATE stock SET n = 1")
        views["checkout"](RequestFactory().get("/?order=first"))
        with self.assertRaises(requests.HTTPError):
            views["checkout"](RequestFactory().get("/?order=second"))
        until(
            "the second order is undone",
            lambda: (
                SQL["postgresql"](
                    "SELECT orders.id, n FROM orders, stock WHERE orders.id <> 'order-7'",
                )
                == [("first", "0")]
            ),
        )

    def test_pools(self):
        scope = example("pools.py", {})
        self.addCleanup(scope["pool"].close)
        example("order.py", scope)
        with self.assertRaises(psycopg.errors.UniqueViolation):
            example("order.py", scope)
        until("the second apple is back", lambda: SQL["mysql"]("SELECT n FROM stock") == [("4",)])

        async def take_twice(app, key):
            async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client, treaty.aio.transaction("order"):
                return [
                    (await client.post(URL + "/internal/take", headers=key | treaty.xid_headers())).status_code
                    for _ in range(2)
                ]

        SQL["mysql"]("DROP TABLE treaty_calls")
        app = example("api.py", {})["app"]
        self.assertEqual(asyncio.run(take_twice(app, {})), [400, 400])
        self.assertEqual(asyncio.run(take_twice(app, {"Idempotency-Key": "apple"})), [200, 200])
        self.assertEqual(SQL["mysql"]("SELECT n FROM stock"), [("3",)])

    def test_a_route_buys_with_the_session_of_its_login(self) -> None:
        class Base(sqlalchemy.orm.DeclarativeBase):
            pass

        class Buyer(Base):
            __tablename__ = "buyers"
            id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
            balance = sqlalchemy.Column(sqlalchemy.Integer)

        async def buy() -> int:
            async with httpx.AsyncClient(transport=httpx.ASGITransport(scope["app"])) as client:
                return (await client.post(URL + "/buy")).status_code

        SQL["mysql"]("CREATE TABLE buyers (id int PRIMARY KEY, balance int); INSERT INTO buyers VALUES (1, 100)")
        scope = example("buy.py", example("api.py", {"Buyer": Buyer}))
        self.assertEqual((asyncio.run(buy()), SQL["mysql"]("SELECT balance FROM buyers")), (200, [("70",)]))

    def serve_wallet(self, serves=True):
        """Returns the scope of wallet.py, and a function that reads balance and frozen."""
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        db = self.enterContext(contextlib.closing(sqlite3.connect("wallet.db")))
        db.executescript(
            "CREATE TABLE wallet (balance, frozen);"
            "INSERT INTO wallet VALUES (100, 0);"
            "CREATE TABLE sales (id integer PRIMARY KEY)"
        )
        scope = example("wallet.py", {})
        if serves:
            self.serve(lambda environ, start: scope["routes"][environ["PATH_INFO"]](environ, start))
        return scope, lambda: db.execute("SELECT * FROM wallet").fetchall()[0]

    def test_a_step_with_each_orm_takes_refuses_and_compensates(self) -> None:
        for db, driver, alias in ("postgresql", "psycopg", "default"), ("mysql", "pymysql", "mysql"):
            hooked = treaty.sqlalchemy.install(engine(db.upper() + "_PROXY_URL", driver))
            self.addCleanup(hooked.dispose)
            mapped, registry = type("Stock", (), {}), sqlalchemy.orm.registry()
            registry.map_imperatively(mapped, sqlalchemy.Table("stock", registry.metadata, autoload_with=hooked))
            (barrier := treaty.django.Barrier(alias)).create_table()
            SQL[db]("INSERT INTO stock VALUES ('pear', 1)")
            self.addCleanup(SQL[db], "DELETE FROM stock WHERE id = 'pear'")
            with (
                mock.patch("treaty.django.Barrier", return_value=barrier),
                override_settings(DATABASE_ROUTERS=[mock.Mock(**{"db_for_write.return_value": alias})]),
            ):
                for name, model in ("django_step.py", Stock), ("sqlalchemy_step.py", mapped):
                    take = example(name, {"treaty": treaty, "Stock": model, "engine": hooked})["take"]
                    for branch, op, *expected in (
                        (1, "action", 200, "0"),
                        (2, "action", 409, "0"),
                        (1, "compensate", 200, "1"),
                    ):
                        query = f"trans_type=saga&gid={name}&branch_id={branch}&op={op}"
                        status = take.handle("POST", query, b'{"item": "pear"}').status
                        self.assertEqual([status, *SQL[db]("SELECT n FROM stock WHERE id = 'pear'")[0]], expected)

    def test_a_saga_pays_twice_or_refunds_the_deposit(self):
        scope, wallet = self.serve_wallet()
        buy = example("saga.py", scope)["buy"]
        self.assertEqual((buy("order-7", 30), wallet()), ("Committed", (40, 0)))
        self.assertEqual((buy("order-8", 30), wallet()), ("Rollbacked", (40, 0)))

    def test_a_saga_as_code_charges_after_a_refused_voucher(self):
        calls = mock.Mock(
            **{
                "reserve.return_value": "14C",
                "ship.return_value": None,
                "redeem.side_effect": treaty.Refused("expired"),
            }
        )
        treaty.django.Barrier().create_table()
        scope = example(
            "checkout.py",
            {
                "treaty": treaty,
                "path": path,
                "COOL_OFF_SECONDS": 0.01,
                **{name: getattr(calls, name) for name in ("bank", "reserve", "release", "redeem", "restore", "ship")},
            },
        )
        urlpatterns.insert(0, *scope["urlpatterns"])
        self.addCleanup(urlpatterns.pop, 0)
        self.serve(get_wsgi_application())
        self.assertEqual(outcome(scope["run"].xid), "Committed")
        self.assertEqual([call[0] for call in calls.mock_calls], ["reserve", "redeem", "bank.charge", "ship"])
        self.assertEqual(example("version.py", scope)["checkout"].version, 2)

    def test_a_cart_reserves_each_item_and_its_stored_run_replays(self):
        calls = mock.Mock(**{name + ".return_value": None for name in ("reserve", "print_label", "mail")})
        treaty.django.Barrier().create_table()
        cart = example(
            "cart.py",
            {
                "treaty": treaty,
                **{
                    name: getattr(calls, name)
                    for name in ("reserve", "release", "refund", "print_label", "void_label", "mail")
                },
            },
        )["cart"]
        self.serve(treaty.wsgi.App(cart.endpoint(treaty.django.Barrier())))
        xid = treaty.start_saga(cart.at(URL), {"items": ["pear", "apple"]}).xid
        treaty.complete_step("paid", xid=xid)
        self.assertEqual(outcome(xid), "Committed")
        cart.replay(treaty.saga_state(xid).run)
        self.assertEqual(
            [(call[0], call.args[1].argument) for call in calls.mock_calls],
            [("reserve", "apple"), ("reserve", "pear"), ("print_label", None), ("mail", None)],
        )

    def test_messages(self):
        scope, wallet = self.serve_wallet()
        example("send.py", scope)
        until("all three are paid", lambda: wallet() == (100 - 16 - 2 - 8, 0))
