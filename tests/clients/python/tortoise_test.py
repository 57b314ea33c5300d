"""Runs the guide's recipe for Tortoise ORM under capture, with a strict role."""

import asyncio
import sys
import unittest
from contextlib import asynccontextmanager, suppress
from types import ModuleType

from steps import ENV
from support import example, outcome
from tortoise import Tortoise, fields, models
from tortoise.exceptions import IntegrityError
from tortoise.expressions import F
from tortoise.transactions import in_transaction
from world import Shell

import treaty.aio

admin = Shell(ENV["POSTGRESQL_ADMIN_URL"])


class Declined(Exception):
    pass


class Shelf(models.Model):
    id = fields.IntField(primary_key=True)
    stock = fields.IntField()


class Sale(models.Model):
    id = fields.IntField(primary_key=True)
    shelf = fields.ForeignKeyField("models.Shelf")

    class Meta:
        table = "shelf_sale"  # session_test.py leaves a table "sale" in this database


@asynccontextmanager
async def shop(stock):
    engine = sys.modules["tortoise_config"] = ModuleType("tortoise_config")
    config = example("tortoise_config.py", vars(engine))["TORTOISE_ORM"]
    config["apps"]["models"]["models"] = [__name__]
    await Tortoise.init(config)
    try:
        with treaty.outside():
            await Tortoise.generate_schemas()
            await Shelf.all().delete()
            await Shelf.create(id=1, stock=stock)
        yield
    finally:
        await Tortoise.close_connections()


def tables():
    return admin("SELECT id, stock FROM shelf ORDER BY id"), [
        int(n) for (n,) in admin("SELECT id FROM shelf_sale ORDER BY id")
    ]


class Recipe(unittest.IsolatedAsyncioTestCase):
    async def test_each_kind_of_write_commits_or_leaves_no_trace(self):
        async def write():
            shelf = await Shelf.get(id=1)
            shelf.stock = 4
            await shelf.save()
            await Sale.bulk_create([Sale(id=n, shelf=shelf) for n in (1, 2, 3)])
            async with in_transaction():
                await Sale.filter(id=2).delete()
                with suppress(IntegrityError):
                    async with in_transaction():
                        await Sale.create(id=4, shelf=shelf)
                        await Sale.create(id=1, shelf=shelf)
                await Shelf.get_or_create(id=2, defaults={"stock": 9})

        async with shop(5):
            with self.assertRaises(Declined):
                async with treaty.aio.transaction("sale") as tx:
                    await write()
                    raise Declined
            self.assertEqual((outcome(tx.xid), tables()), ("Rollbacked", ([("1", "5")], [])))
            async with treaty.aio.transaction("sale") as tx:
                await write()
            self.assertEqual((outcome(tx.xid), tables()), ("Committed", ([("1", "4"), ("2", "9")], [1, 3])))

    async def test_more_buyers_than_connections_share_a_hot_row(self):
        xids = []

        async def buy(number):
            async def attempt():
                xids.append(treaty.current_xid())
                if number % 2:
                    await Shelf.filter(id=1).update(stock=F("stock") - 1)
                    await Sale.create(id=number, shelf_id=1)
                else:
                    async with in_transaction():
                        shelf = await Shelf.select_for_update().get(id=1)
                        shelf.stock -= 1
                        await shelf.save()
                        await Sale.create(id=number, shelf=shelf)
                if number % 3 == 0:
                    raise Declined

            with suppress(Declined):
                await treaty.aio.retry("sale", attempt)

        async with shop(20):
            await asyncio.gather(*map(buy, range(1, 13)))
            for xid in xids:
                outcome(xid)
            self.assertEqual(tables(), ([("1", "12")], [1, 2, 4, 5, 7, 8, 10, 11]))

    async def test_a_write_without_a_context_is_refused(self):
        async with shop(5):
            with self.assertRaisesRegex(treaty.Error, "outside"):
                await Shelf.filter(id=1).update(stock=0)
            self.assertEqual(tables(), ([("1", "5")], []))
