import os
import threading
import time

import psycopg
from steps import INIT_SQL, SAMPLE, URL, error_of, plain_sql, show, step

db = psycopg.connect(URL.geturl(), autocommit=True)
other = psycopg.connect(os.environ["DIRECT_URL"], autocommit=True)
if INIT_SQL:
    db.execute(INIT_SQL)


def result(cursor):
    return cursor.statusmessage, cursor.description and cursor.fetchall()


def run(sql, *values):
    return result(db.execute(sql, values or None))


def many(sql, rows):
    with db.cursor() as cursor:
        cursor.executemany(sql, rows)
        return cursor.rowcount


plain_sql(run, many)


@step
def binary():
    return result(
        db.execute(
            "UPDATE sample SET raw = %b, amount = %b, numbers = %b WHERE id = %b RETURNING *",
            (b"\0", SAMPLE["amount"], [7, None], 1),
            binary=True,
        )
    )


@step
def pipeline():
    with db.pipeline():
        cursors = [db.execute("INSERT INTO tag (name) VALUES (%s) RETURNING id", [str(n)]) for n in range(10)] + [
            db.execute("SELECT count(*) FROM tag")
        ]
    return list(map(result, cursors))


@step
def failed_pipeline():
    def fail():
        with db.pipeline():
            db.execute("UPDATE author SET balance = -1 WHERE id = 2")
            db.execute("INSERT INTO author (name) VALUES ('ann')")

    return error_of(fail), run("SELECT balance FROM author WHERE id = 2")


@step
def server_cursor():
    with db.transaction(), db.cursor("books") as cursor:
        cursor.execute("SELECT id FROM book WHERE id > %s ORDER BY id", [1])
        first = cursor.fetchmany(3)
        return first, run("DELETE FROM book WHERE id = %s", *first[0]), cursor.fetchall()


@step
def cancel():
    def once_it_sleeps():
        while not other.execute("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'").fetchone():
            time.sleep(0.02)
        db.cancel_safe()

    thread = threading.Thread(target=once_it_sleeps, daemon=True)
    thread.start()
    error = error_of(run, "SELECT pg_sleep(200)")
    thread.join(60)
    return error, run("SELECT 1")


@step
def listen():
    run("LISTEN news")
    other.execute("NOTIFY news, 'hello'")
    return [(n.channel, n.payload) for n in db.notifies(timeout=60, stop_after=1)]


def copy_from():
    with db.transaction(force_rollback=True), db.cursor().copy("COPY tag FROM STDIN") as copy:
        copy.write_row((100, "copied"))


show("NOTIFY", run, "NOTIFY elsewhere")
show("COPY FROM", copy_from)
