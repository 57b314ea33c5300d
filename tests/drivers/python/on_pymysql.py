import pymysql
from steps import INIT_SQL, URL, plain_sql, step

db = pymysql.connect(
    host=URL.hostname,
    port=URL.port,
    user=URL.username,
    password=URL.password,
    database=URL.path[1:],
    autocommit=True,
    init_command=INIT_SQL or None,
)


def run(sql, *values):
    with db.cursor() as cursor:
        return cursor.execute(sql, values or None), cursor.lastrowid, cursor.fetchall()


def many(sql, rows):
    with db.cursor() as cursor:
        return cursor.executemany(sql, rows), cursor.lastrowid


plain_sql(run, many)


@step
def without_autocommit():
    db.autocommit(False)
    kept = run("INSERT INTO tag (name) VALUES ('kept')"), run("SELECT LAST_INSERT_ID()")
    db.commit()
    run("DELETE FROM tag")
    db.rollback()
    db.ping()
    return kept, db.get_autocommit()


@step
def unbuffered():
    with db.cursor(pymysql.cursors.SSDictCursor) as cursor:
        cursor.execute("SELECT * FROM tag ORDER BY id")
        return list(cursor)
