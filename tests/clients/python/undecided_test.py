"""The guides' cures for work that meets an undecided row: a repeated request, a job, and a Celery worker."""

import re
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import celery
import psycopg
from celery.contrib.testing.worker import start_worker
from psycopg_pool import ConnectionPool
from steps import ENV
from support import ROOT, example, outcome, until
from world import LIMIT_S, Shell

import treaty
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
        app = celery.Celery(broker="memory://", backend="cache+memory://")
        app.conf.update(broker_transport_options={"polling_interval": 0.01}, worker_hijack_root_logger=False)
        page = Path(ROOT, "docs/guides/queues.md").read_text(encoding="utf-8")
        exec(re.search(r"app\.conf\..*", page)[0], {"app": app, "OperationalError": psycopg.OperationalError})

        def add_interest():
            with treaty.outside(), self.pool.connection() as db:
                (read,) = db.execute("SELECT balance FROM saving FOR UPDATE").fetchone()
                db.execute("UPDATE saving SET balance = %s", [read + read // 10])

        task = app.task(add_interest, name="interest")
        with start_worker(app, perform_ping_check=False, loglevel="critical", shutdown_timeout=LIMIT_S):
            self.check_job(lambda: task.delay().get(LIMIT_S, interval=0.01))
