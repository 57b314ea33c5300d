"""Work that meets an undecided row: a repeated request, a job, and a Celery task.

It needs a process of its own, in which Celery is imported before Django starts, as in a worker.
"""

import re
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import celery
import psycopg
from celery.contrib.django.task import DjangoTask
from celery.contrib.testing.worker import start_worker
from celery.exceptions import TaskRevokedError
from django.db import connections, transaction
from django.http import HttpResponse
from django.test import RequestFactory, override_settings
from psycopg_pool import ConnectionPool
from steps import ENV, database
from support import ROOT, example, outcome, until
from world import LIMIT_S, Shell

import treaty
import treaty.celery
import treaty.django
import treaty.psycopg

admin = Shell(ENV["POSTGRESQL_ADMIN_URL"])
DEBIT = "UPDATE saving SET balance = balance - 30"
# A holder's further statement and its decision, and the balance once a job has added a tenth.
ENDINGS = (None, treaty.rollback, "110"), (None, treaty.commit, "77"), (DEBIT, treaty.commit, "44")


def setUpModule():
    admin("CREATE TABLE request (key text PRIMARY KEY); CREATE TABLE saving (id int PRIMARY KEY, balance int)")
    admin("INSERT INTO saving VALUES (1, 100); GRANT ALL ON request, saving TO shop")


def tearDownModule():
    admin("DROP TABLE request, saving")


def waits():
    return admin("SELECT last_value FROM treaty_at.waits")


def balance():
    return admin("SELECT balance FROM saving")[0][0]


def celery_app():
    app = celery.Celery(broker="memory://", backend="cache+memory://")
    app.conf.update(
        broker_transport_options={"polling_interval": 0.01},
        worker_hijack_root_logger=False,
        worker_prefetch_multiplier=0,
    )
    return app


def worker(app):
    return start_worker(app, perform_ping_check=False, loglevel="critical", shutdown_timeout=LIMIT_S)


class Undecided(unittest.TestCase):
    def setUp(self):
        self.pool = self.enterContext(
            ConnectionPool(ENV["POSTGRESQL_DIRECT_URL"], connection_class=treaty.psycopg.Connection)
        )
        self.threads = self.enterContext(ThreadPoolExecutor())

    def write(self, sql):
        with self.pool.connection() as db:
            db.execute(sql)

    def click_twice(self, first_fails):
        """The second click arrives while the first one's payment is undecided."""
        admin("UPDATE saving SET balance = 100")
        key, paid, decided = uuid.uuid4().hex, threading.Event(), threading.Event()

        def order_and_pay():
            self.write(DEBIT)
            if not paid.is_set():
                paid.set()
                decided.wait(LIMIT_S)
                if first_fails:
                    raise LookupError

        checkout = example("repeated.py", {"pool": self.pool, "order_and_pay": order_and_pay})["checkout"]
        first = self.threads.submit(treaty.retry, "click", lambda: checkout(key))
        self.assertTrue(paid.wait(LIMIT_S))
        before = waits()
        second = self.threads.submit(treaty.retry, "click", lambda: checkout(key))
        until("the second click waits", lambda: waits() != before or second.done())
        answered_early = second.done()
        decided.set()
        second.result(LIMIT_S)
        self.assertEqual((answered_early, bool(first.exception(LIMIT_S)), balance()), (False, first_fails, "70"))

    def test_a_double_click_pays_once_however_the_first_ends(self):
        self.click_twice(first_fails=True)
        self.click_twice(first_fails=False)

    def check_job(self, job):
        for further, decide, expected in ENDINGS:
            admin("UPDATE saving SET balance = 100")
            xid = treaty.begin("holder")
            with treaty.bind(xid):
                self.write(DEBIT)
            before, running = waits(), self.threads.submit(job)
            until("the job waits", lambda before=before: waits() != before)
            if further:
                with treaty.bind(xid):
                    self.write(further)
            decide(xid)
            outcome(xid)
            running.result(LIMIT_S)
            self.assertEqual(balance(), expected)

    def test_a_job_in_retry_builds_on_the_decided_value(self):
        self.check_job(lambda: example("job.py", {"pool": self.pool, "treaty": treaty}))

    def test_celery_repeats_an_unchanged_task(self):
        app = celery_app()
        page = Path(ROOT, "docs/guides/messages.md").read_text(encoding="utf-8")
        exec(re.search(r"app\.conf\..*", page)[0], {"app": app, "OperationalError": psycopg.OperationalError})

        def add_interest():
            with treaty.outside(), self.pool.connection() as db:
                (read,) = db.execute("SELECT balance FROM saving FOR UPDATE").fetchone()
                db.execute("UPDATE saving SET balance = %s", [read + read // 10])

        task = app.task(add_interest, name="interest")
        with worker(app):
            self.check_job(lambda: task.delay().get(LIMIT_S, interval=0.01))

    def send_on_commit(self, xid, send):
        """As a called service does."""
        sent = []
        with treaty.bind(xid), override_settings(TREATY_EARLY_ON_COMMIT=["undecided_test.*"]), transaction.atomic():
            transaction.on_commit(lambda: sent.append(send()))
        return sent[0]

    def test_a_callees_task_starts_only_after_the_commit(self):
        app, ran, started = celery_app(), [], []

        def note(word):
            ran.append(word)

        def send(xid, word):
            return self.send_on_commit(xid, lambda: task.delay(word))

        task = app.task(note, name="note", max_retries=0, before_start=lambda _, id, args, kwargs: started.extend(args))
        joined = app.task(note, name="joined", base=treaty.celery.JoinedTask)
        paid, declined = treaty.begin("paid"), treaty.begin("declined")
        for xid in paid, declined:
            with treaty.bind(xid):
                self.write(f"INSERT INTO request VALUES ('{xid}')")
        with worker(app), psycopg.connect(ENV["POSTGRESQL_ADMIN_URL"]) as brake:  # the worker has one slot
            brake.execute("SELECT FROM treaty_at.change FOR UPDATE")  # keeps phase two running
            chain = self.send_on_commit(paid, (task.si("paid") | task.si("next")).delay)
            dropped = send(declined, "declined")
            self.send_on_commit(paid, lambda: joined.delay("joined"))
            with treaty.bind(paid):
                task.delay("direct").get(LIMIT_S, interval=0.01)
            self.assertEqual(ran, ["joined", "direct"])

            with self.assertLogs("treaty", "ERROR") as logs, mock.patch.dict(ENV, TREATY_TOKEN="wrong"):
                until("the worker is refused", lambda: len(logs.output) > 1)
            treaty.commit(paid)
            treaty.rollback(declined, wait=0)
            chain.get(LIMIT_S, interval=0.01)
            self.assertRaisesRegex(TaskRevokedError, "rolled back", dropped.get, LIMIT_S, interval=0.01)

            forgotten = send(paid.rpartition(":")[0] + ":999999999999", "forgotten")
            self.assertRaisesRegex(treaty.Unknown, "note has not run", forgotten.get, LIMIT_S, interval=0.01)
        self.assertEqual((outcome(paid), outcome(declined)), ("Committed", "Rollbacked"))
        self.assertEqual((ran[2:], started), (["paid", "next"], ran[1:]))

    def test_a_delayed_task_learns_its_outcome_before_its_delay(self) -> None:
        app, ran, sent = celery_app(), [], []
        paid, declined = treaty.begin("paid"), treaty.begin("declined")
        tomorrow = datetime.now(UTC) + timedelta(days=1)

        def note(word: str) -> None:
            ran.append((word, datetime.now(UTC)))

        def record(headers: dict[str, Any], **signal: Any) -> None:
            sent.append(dict(headers))

        def messages(result: Any) -> list[tuple[str | None, datetime]]:
            return [(h.get("treaty_after"), datetime.fromisoformat(h["eta"])) for h in sent if h["id"] == result.id]

        task = app.task(note, name="delayed", shared=False)
        celery.signals.after_task_publish.connect(record)
        self.addCleanup(celery.signals.after_task_publish.disconnect, record)
        with worker(app):
            late, dropped = (
                self.send_on_commit(xid, partial(task.apply_async, ["late"], eta=tomorrow)) for xid in (paid, declined)
            )
            until("the worker has asked", lambda: len(messages(late)) > 1)
            treaty.commit(paid)
            treaty.rollback(declined)
            self.assertRaisesRegex(TaskRevokedError, "rolled back", dropped.get, LIMIT_S, interval=0.01)
            until("the task needs no coordinator", lambda: (None, tomorrow) in messages(late))
            self.assertEqual(set(messages(late)), {(paid, tomorrow), (None, tomorrow)})

            soon = datetime.now(UTC) + timedelta(seconds=1)
            self.send_on_commit(paid, partial(task.apply_async, ["soon"], eta=soon)).get(LIMIT_S, interval=0.01)
        self.assertEqual([(word, at >= soon) for word, at in ran], [("soon", True)])

    def test_a_waiting_task_survives_deduplication_its_serializer_and_a_failed_requeue(self) -> None:
        app, xid, ran, sent = celery_app(), treaty.begin("paid"), [], set()
        app.conf.accept_content = ["json", "pickle"]

        class Unique(celery.Task):
            def apply_async(self, args: Any, *rest: Any, **options: Any) -> Any:
                if args[0] not in sent:
                    sent.add(args[0])
                    return super().apply_async(args, *rest, **options)

        def note(value: object) -> None:
            ran.append(value)

        task = app.task(note, name="unique", base=Unique, shared=False)
        with worker(app):
            with self.assertNoLogs("treaty", "WARNING"):
                self.send_on_commit(xid, partial(task.delay, "unique"))
                self.send_on_commit(xid, partial(task.apply_async, [(1, 2)], serializer="pickle"))
                task.delay("after their requeue").get(LIMIT_S, interval=0.01)
            with self.assertLogs("treaty") as logs, mock.patch.object(app, "send_task", side_effect=OSError):
                until("a requeue fails", lambda: logs.output)
            self.assertEqual(len(ran), 1)
            treaty.commit(xid)
            until("both have run", lambda: len(ran) == 3)
        self.assertCountEqual(ran[1:], ["unique", (1, 2)])

    def test_an_eager_task_is_a_callback_like_any_other(self) -> None:
        app, ran = celery_app(), []
        app.conf.task_always_eager = True

        @app.task(base=DjangoTask, name="shop.mail", shared=False)
        def mail() -> None:
            ran.append("mail")

        with treaty.bind("orders:1:5"):
            self.assertRaisesRegex(treaty.Error, "shop.mail.*task_always_eager", mail.delay_on_commit)
            self.assertRaisesRegex(treaty.Error, "shop.mail", transaction.on_commit, mail.si().delay)
            self.assertEqual(ran, [])
            with override_settings(TREATY_EARLY_ON_COMMIT=["shop.*"]):
                mail.delay_on_commit()
        self.assertEqual(ran, ["mail"])

    def test_a_views_delay_on_commit_reaches_the_broker_before_the_decision(self):
        app, xid = celery_app(), treaty.begin("paid")

        @app.task(base=DjangoTask, queue="mails", shared=False)
        def task():
            pass

        def view(request):
            task.delay_on_commit()
            return HttpResponse()

        treaty.django.middleware(view)(RequestFactory().post("/", headers={"TX-XID": xid}))
        with app.connection() as broker:
            self.assertEqual(broker.SimpleQueue("mails", no_ack=True).get_nowait().headers["treaty_after"], xid)
        treaty.rollback(xid)

    def test_a_callee_refuses_any_other_callback_unless_it_is_listed(self):
        xid, mails = treaty.begin("declined"), []

        def mail(text):
            mails.append(text)

        def view(request):
            try:
                transaction.on_commit(partial(mail, "private"))
            except treaty.Error as error:
                self.assertRegex(str(error), rf"undecided_test.*\.mail, .*{xid}.*TREATY_EARLY_ON_COMMIT")
            return HttpResponse()

        def call(**settings):
            with override_settings(**settings):
                return treaty.django.middleware(view)(RequestFactory().post("/", headers={"TX-XID": xid})).status_code

        self.assertEqual((call(), call(TREATY_EARLY_ON_COMMIT="cacheops.*"), mails), (500, 500, []))
        self.assertEqual((call(TREATY_EARLY_ON_COMMIT=["*.mail"]), len(mails)), (200, 1))
        treaty.rollback(xid)

    def test_retry_returns_its_connection_to_djangos_pool_before_it_queues(self):
        settings = database("POSTGRESQL_DIRECT_URL", OPTIONS={"pool": {"min_size": 1, "timeout": 20}})
        connections.settings["small"] = connections.configure_settings({"default": settings})["default"]
        self.addCleanup(connections["small"].close_pool)
        admin("UPDATE saving SET balance = 200")

        def debit():
            connections["small"].cursor().execute(DEBIT)

        def request(tenant=""):
            with closing(connections["small"]) as db:
                if tenant:
                    db.cursor().execute(f"SET app.tenant = {tenant}")
                taken = db.connection
                treaty.retry("rival", lambda: (self.assertIs(db.connection, taken), debit()))

        with treaty.transaction("holder"), closing(connections["small"]):
            self.write(DEBIT)
            before, rival = waits(), self.threads.submit(request)
            until("the rival waits", lambda: waits() != before)
            debit()
        rival.result(LIMIT_S)

        with treaty.transaction("holder"), self.assertLogs("treaty") as logs:
            self.write(DEBIT)
            rival = self.threads.submit(request, "north")
            until("the warning", lambda: "connection.close()" in str(logs.output))
        rival.result(LIMIT_S)
        self.assertEqual(balance(), "50")
