import unittest

import treaty
from orders import app, pool


class OrderTest(unittest.TestCase):
    def test_a_declined_payment_returns_the_item(self) -> None:
        self.addCleanup(pool.close)
        with treaty.outside(), pool.connection() as db:
            db.execute("INSERT INTO item VALUES ('yacht', 1000000, 1) ON CONFLICT DO NOTHING")

        self.assertEqual(app.test_client().post("/buy/ann/yacht/test").text, "declined: too little money\n")

        def stock() -> object:
            with pool.connection() as db:  # a locking read waits if the rollback is still running
                return db.execute("SELECT stock FROM item WHERE name = 'yacht' FOR UPDATE").fetchone()

        self.assertEqual(treaty.retry("count", stock), (1,))
