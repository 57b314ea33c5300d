#!/usr/bin/env python3
"""The reconciliation of the flash sale finds each planted discrepancy, and the
demo fails when check-backs are answered without the barrier's fence.

  reconcile.py DEMO BUILD [CASE…]
"""

import contextlib
import json
import os
import sqlite3
import subprocess
import sys
import tempfile
import unittest

DEMO, BUILD = sys.argv[1:3]
sys.path.insert(0, os.path.join(os.path.dirname(DEMO), "demo_lib"))
sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../live/script"))
from fixture import run_unittests  # noqa: E402
from sale import SaleStack  # noqa: E402
from sale_scenarios import Sale  # noqa: E402

LOG, STOCK = "{sale}:hat:log", "{sale}:hat:stock"


class PlantedDiscrepancies(unittest.TestCase):
    """Ann has paid, and Bob's order is cancelled. Each test damages that state."""

    @classmethod
    def setUpClass(cls):
        stack = cls.stack = SaleStack(BUILD, "embedded").__enter__()
        cls.addClassCleanup(stack.__exit__, None)
        with Sale(stack, "hat", 5, pay_ms=1) as sale:
            cls.ann, cls.bob = (sale.click(b)[1]["xid"] for b in ("ann", "bob"))
            stack.settle()
            cls.dropped, answer = sale.stall("cat", "before")
            sale.await_check_back(cls.dropped)
            stack.go_on("shop", "cat")
            answer.result()
            stack.settle()

    def sql(self, script):
        with contextlib.closing(sqlite3.connect(self.stack.dir + "/shop.db")) as db:
            db.executescript(script)

    def setUp(self):
        self.sql(f"""DELETE FROM sale_order; UPDATE sale_item SET quantity = 5, remaining = 4;
            INSERT INTO sale_order VALUES ('{self.ann}', 'hat', 'ann', 'paid'),
                                          ('{self.bob}', 'hat', 'bob', 'cancelled')""")
        self.stack.redis("DEL", LOG)
        self.stack.redis("RPUSH", LOG, f"sold {self.ann} ann", f"sold {self.bob} bob", f"returned {self.bob} bob")
        self.stack.redis("SET", STOCK, "4")

    def reconcile(self, *more):
        return subprocess.run([*self.stack.reconcile_command(), *more], capture_output=True, text=True)

    def finds(self, text):
        done = self.reconcile()
        self.assertEqual(done.returncode, 1, done)
        self.assertIn("DISCREPANCY " + text, done.stdout)
        self.assertNotIn("agree", done.stdout)

    def test_the_undamaged_state_agrees(self):
        done = self.reconcile()
        self.assertEqual(done.returncode, 0, done)

    def test_a_deduction_that_redis_lost(self):
        self.stack.redis("LPOP", LOG)
        self.stack.redis("INCR", STOCK)
        self.finds(f"{self.ann}: Redis has lost the deduction")

    def test_a_return_that_redis_lost(self):
        self.stack.redis("RPOP", LOG)
        self.stack.redis("DECR", STOCK)
        self.finds(f"{self.bob}: wrong number of returns")

    def test_a_second_return(self):
        self.stack.redis("RPUSH", LOG, f"returned {self.bob} bob")
        self.stack.redis("INCR", STOCK)
        self.finds(f"{self.bob}: wrong number of returns")

    def test_a_missing_order(self):
        self.sql("DELETE FROM sale_order WHERE buyer = 'bob'")
        self.finds(f"{self.bob}: deducted in Redis, but there is no order")

    def test_a_second_order(self):
        self.sql("INSERT INTO sale_order SELECT * FROM sale_order WHERE buyer = 'bob'")
        self.finds(f"{self.bob}: deducted or ordered twice")

    def test_an_order_for_the_wrong_buyer(self):
        self.sql("UPDATE sale_order SET buyer = 'dan' WHERE buyer = 'ann'")
        self.finds(f"{self.ann}: the order has another item or buyer")

    def test_an_order_whose_message_was_dropped(self):
        self.sql(f"UPDATE sale_order SET xid = '{self.dropped}' WHERE buyer = 'ann'")
        self.stack.redis("LSET", LOG, "0", f"sold {self.dropped} ann")
        self.finds(f"{self.dropped}: an order without a committed message")

    def test_a_committed_message_without_any_effect(self):
        self.sql("DELETE FROM sale_order WHERE buyer = 'bob'")
        self.stack.redis("LTRIM", LOG, "0", "0")
        self.finds(f"{self.bob}: Redis has lost the deduction")

    def test_an_order_that_stays_unpaid(self):
        self.sql("UPDATE sale_order SET status = 'unpaid' WHERE buyer = 'ann'")
        self.finds(f"{self.ann}: neither paid nor cancelled")

    def test_a_wrong_counter(self):
        self.stack.redis("INCR", STOCK)
        self.finds("hat: the stock is 5 by Redis' counter, 4 by Redis' log")

    def test_more_orders_than_items(self):
        self.sql("UPDATE sale_item SET quantity = 0, remaining = -1")
        self.stack.redis("SET", STOCK, "-1")
        self.finds("hat: oversold, 1 of 0")

    def test_a_source_that_cannot_be_read_is_no_agreement(self):
        done = self.reconcile("--db", f"sqlite:{self.stack.dir}/none.db")
        self.assertEqual((done.returncode, done.stdout), (2, ""))


class NaiveCheck(unittest.TestCase):
    def test_a_late_script_undersells_and_the_demo_fails(self):
        with tempfile.TemporaryDirectory() as folder:
            done = subprocess.run(
                [
                    sys.executable,
                    DEMO,
                    "--build",
                    BUILD,
                    "--mode",
                    "flash-sale",
                    "--naive-check",
                    "--only",
                    "a script comes after the check-back",
                    "--report",
                    folder + "/report.json",
                ],
                capture_output=True,
                text=True,
                env={**os.environ, "TMPDIR": folder},
            )
            self.assertEqual(done.returncode, 1, done)
            self.assertIn("deducted in Redis, but there is no order", done.stdout, done)
            with open(folder + "/report.json", encoding="utf-8") as f:
                book = json.load(f)["audit"]["items"]["book"]
        self.assertEqual((book["left_in_redis"], book["left_in_database"]), (4, 5))


if __name__ == "__main__":
    run_unittests(sys.argv[3:], warnings="ignore")
