"""Applies Wagtail's whole history of migrations, each in a drain, while 16 workers commit and roll back.

A worker's order moves money, and adds a user and a page as soon as the migrations have made their
tables. The oracle is the list of orders that the workers saw commit.
"""

import itertools
import json
import logging.handlers
import os
import random
import re
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, Any

import django
import psycopg
import treaty
import treaty.psycopg
from direct_world import Direct
from django.conf import settings
from django.core.management import call_command
from django.db import connection
from django.db.migrations.executor import MigrationExecutor
from world import ROOT, World, output, until

# isort: split

WORKERS, ACCOUNTS, FIRST_ORDER = 16, 40, 1_000_000
APPS = [
    f"django.contrib.{name}"
    for name in ("admin", "auth", "contenttypes", "sessions", "sites", "flatpages", "redirects")
] + [
    "taggit",
    "wagtail",
    *(
        f"wagtail.{name}"
        for name in (
            "admin",
            "users",
            "images",
            "documents",
            "embeds",
            "search",
            "snippets",
            "sites",
            "contrib.forms",
            "contrib.redirects",
            "contrib.search_promotions",
            "contrib.simple_translation",
        )
    ),
]
# For each table: a query that has a row once workers can write it, their INSERT, and their orders in it.
WRITES = {
    "entry": ("SELECT 1", "INSERT INTO entry VALUES (%(order)s)", "SELECT id FROM entry"),
    "auth_user": (
        "SELECT 1",
        "INSERT INTO auth_user (id, username, password, first_name, last_name, email, is_superuser, is_staff, is_active,"
        " last_login, date_joined) VALUES (%(order)s, %(name)s, '', '', '', '', false, false, true, now(), now())",
        "SELECT id FROM auth_user",
    ),
    # A copy of the home page has whatever columns the table has by now.
    "wagtailcore_page": (
        "SELECT 1 FROM wagtailcore_page WHERE slug = 'home'",
        "INSERT INTO wagtailcore_page SELECT copy.* FROM wagtailcore_page p,"
        " jsonb_populate_record(p, %(page)s::jsonb || jsonb_build_object('translation_key',"
        "   CASE WHEN to_jsonb(p) ->> 'translation_key' IS NOT NULL THEN gen_random_uuid() END)) copy WHERE p.slug = 'home'",
        f"SELECT id FROM wagtailcore_page WHERE id >= {FIRST_ORDER}",
    ),
}


class DeclinedError(Exception):
    pass


class Shop:
    def __init__(self, db: Direct) -> None:
        self.db, self.orders, self.stopping = db, itertools.count(FIRST_ORDER), threading.Event()
        self.tables = ["entry"]
        self.committed: list[tuple[int, list[str], dict[int, int]]] = []  # the order, its tables and its amounts
        self.xids: dict[str, list[str]] = {"commit": [], "rollback": [], "paused": []}

    def work(self, seed: int) -> None:
        rng = random.Random(seed)
        with treaty.psycopg.Connection.connect(self.db.url("shop"), autocommit=True) as db:
            while not self.stopping.wait(rng.uniform(0, 0.4)):
                with suppress(DeclinedError):
                    xid, order = treaty.retry("order", lambda: self.place_order(db, rng), attempts=1000, timeout=600)
                    self.committed.append(order)
                    self.xids["commit"].append(xid)

    def place_order(self, db: psycopg.Connection[Any], rng: random.Random) -> tuple[str, Any]:
        xid, order, amount, tables = str(treaty.current_xid()), next(self.orders), rng.randint(1, 99), self.tables
        amounts = dict(zip(sorted(rng.sample(range(ACCOUNTS), 2)), (amount, -amount), strict=True))
        page = {"id": order, "slug": f"p{order}", "path": f"0001{order}"}
        try:
            with db.transaction():
                for table in tables:
                    assert (
                        db.execute(
                            WRITES[table][1], {"order": order, "name": f"u{order}", "page": json.dumps(page)}
                        ).rowcount
                        == 1
                    )
        except psycopg.errors.SerializationFailure as error:
            self.xids["paused"] += [xid] * ("treaty at drain" in str(error))
            raise
        for account, change in amounts.items():
            db.execute("UPDATE account SET balance = balance + %s WHERE id = %s", (change, account))
        if rng.random() < 0.5:
            self.xids["rollback"].append(xid)
            raise DeclinedError
        return xid, (order, tables, amounts)

    def notice_tables(self) -> None:
        self.tables = [
            table
            for table, (is_ready, _, _) in WRITES.items()
            if self.db.admin(f"SELECT 1 WHERE to_regclass('{table}') IS NOT NULL") and self.db.admin(is_ready)
        ]

    def verify(self) -> None:
        until("all transactions have finished", lambda: not self.db.tc.api("transactions")["transactions"])
        for xid in self.xids["rollback"]:
            assert self.db.tc.status(xid) == "Rollbacked", xid
        for table, (_, _, query) in WRITES.items():
            expected = {order for order, tables, _ in self.committed if table in tables}
            found = {int(order) for (order,) in self.db.admin(query)}
            assert expected and found == expected, (table, found ^ expected)
        balances = Counter(dict.fromkeys(range(ACCOUNTS), 0))
        for _, _, amounts in self.committed:
            balances.update(amounts)
        assert {int(i): int(n) for i, n in self.db.admin("SELECT id, balance FROM account")} == dict(balances)
        assert not self.db.admin("SELECT xid FROM treaty_at.change")


def recipe(db: Direct, complaints: IO[bytes]) -> Any:
    """The manual's command, with this test's database and a longer timeout."""
    page = Path(ROOT, "docs/operate/migrations.md").read_text()
    (code,) = re.findall(r"/drained_migrate.py\n(.*?)```", page, re.DOTALL)
    code = code.replace('"treaty"', repr(db.build + "/bin/treaty"))
    code = code.replace('"@shop-agent.dsn"', f'"{db.url("agent")}", "--timeout", "90s"')
    scope: dict[str, Any] = {}
    exec(code, scope)
    scope["Popen"] = partial(subprocess.Popen, stderr=complaints)
    return scope["Command"]


def main(build: str) -> None:
    world = World(build)
    db = Direct(world)
    db.admin(
        "CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL); CREATE TABLE entry (id int PRIMARY KEY);"
        f"INSERT INTO account SELECT generate_series(0, {ACCOUNTS - 1}), 0; GRANT ALL ON account, entry TO shop"
    )
    db.install()
    os.environ.update(TREATY_COORDINATOR_URL=world.tc.url, TREATY_TOKEN_FILE=world.folder + "/token")
    settings.configure(
        INSTALLED_APPS=APPS,
        SECRET_KEY="test",
        STATIC_URL="/static/",
        SITE_ID=1,
        DATABASES={
            "default": {
                "ENGINE": "django.db.backends.postgresql",
                "HOST": "127.0.0.1",
                "PORT": db.port,
                "NAME": db.name,
                "USER": "shop",
                "OPTIONS": {"options": "-ctreaty.strict=off"},
            }
        },
    )
    django.setup()
    logging.getLogger("treaty").addHandler(warnings := logging.handlers.BufferingHandler(1_000_000))
    executor = MigrationExecutor(connection)
    plan = [migration for migration, _ in executor.migration_plan(executor.loader.graph.leaf_nodes())]
    shop, n_busy = Shop(db), 0

    with ThreadPoolExecutor(WORKERS) as pool, open(world.folder + "/drain.log", "wb") as complaints:
        workers = [pool.submit(shop.work, seed) for seed in range(WORKERS)]

        def await_orders() -> None:
            before = {decision: len(shop.xids[decision]) for decision in ("commit", "rollback")}
            until(
                "workers commit and roll back",
                lambda: (
                    [worker.result() for worker in workers if worker.done()]
                    or all(len(shop.xids[decision]) > n for decision, n in before.items())
                ),
            )

        class Observed(recipe(db, complaints)):
            def migration_progress_callback(self, action: str, migration: Any = None, fake: bool = False) -> None:
                nonlocal n_busy
                if action == "apply_start":
                    await_orders()
                    n_busy += bool(db.admin("SELECT 1 FROM treaty_at.change LIMIT 1"))
                    self.began = time.monotonic()
                elif action == "apply_success":
                    shop.notice_tables()
                super().migration_progress_callback(action, migration, fake)
                if action == "apply_success":
                    assert self.drain.returncode == 0 and not complaints.tell(), Path(complaints.name).read_text()
                    print(f"{migration}: paused for {time.monotonic() - self.began:.2f} s", flush=True)

        try:
            call_command(Observed(), verbosity=0)
            await_orders()
        finally:
            shop.stopping.set()
    for worker in workers:
        worker.result()

    shop.verify()
    assert not [record.getMessage() for record in warnings.buffer if record.levelno >= logging.WARNING]
    after = MigrationExecutor(connection)
    assert not after.migration_plan(after.loader.graph.leaf_nodes())
    assert n_busy > len(plan) // 4 and shop.xids["paused"], "the drains met too little load"
    assert "not covered" not in output(world.build + "/bin/treaty", "at", "check", db.url("agent"), "--strict")
    print(
        f"{len(plan)} migrations, {n_busy} met holders;",
        ", ".join(f"{len(xids)} {what}" for what, xids in shop.xids.items()),
    )


main(sys.argv[1])
