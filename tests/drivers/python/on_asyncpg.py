import asyncio
import itertools
import re

import asyncpg
from steps import INIT_SQL, URL, plain_sql, show

wait = asyncio.new_event_loop().run_until_complete


async def join(connection):
    if INIT_SQL:
        await connection.execute(INIT_SQL)


async def open_pool():
    return await asyncpg.create_pool(URL.geturl(), min_size=1, max_size=1, setup=join)


def numbered(sql):
    numbers = itertools.count(1)
    return re.sub("%s", lambda _: f"${next(numbers)}", sql)


def run(sql, *values):
    call = db.fetch if re.search("SELECT|RETURNING", sql) else db.execute
    return wait(call(numbered(sql), *values))


async def cursor():
    async with db.transaction():
        pay = await db.prepare("UPDATE book SET price = price + 1 WHERE id = $1 RETURNING price")
        return [await pay.fetchval(row["id"]) async for row in db.cursor("SELECT id FROM book ORDER BY id", prefetch=4)]


async def after_pool_reset():
    return [await pool.fetchval("INSERT INTO tag (name) VALUES ($1) RETURNING id", name) for name in "abc"]


pool = wait(open_pool())
db = wait(pool.acquire())
plain_sql(run, lambda sql, rows: wait(db.executemany(numbered(sql), rows)))
show("cursor", wait, cursor())
wait(pool.release(db))
show("after pool reset", wait, after_pool_reset())
wait(pool.close())
