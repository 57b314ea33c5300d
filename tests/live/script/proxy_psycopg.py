"""psycopg, with its own recent libpq, through treaty-proxy. proxy_pg.py runs it.

usage: proxy_psycopg.py DSN XID OTHER_XID
"""

import sys
from concurrent.futures import ThreadPoolExecutor, wait

import psycopg

dsn, xid, other = sys.argv[1:]


def join(value, **how):
    conn = psycopg.connect(dsn, autocommit=True, options=f"-c treaty_xid={value}", **how)
    assert conn.pgconn.ssl_in_use
    return conn


conn = join(xid, sslnegotiation="direct", sslmode="require", max_protocol_version="latest")
for n in range(8):  # it prepares a statement at its sixth use
    cursor = conn.execute("UPDATE t SET v = %b WHERE id = %b RETURNING v, s", (n, 1), binary=True)
    assert (cursor.fetchall(), cursor.rowcount) == ([(n, "a")], 1)
with conn.transaction(), conn.pipeline():
    conn.cursor().executemany("INSERT INTO t (v) VALUES (%s)", [(n,) for n in range(100)])
with conn.transaction(), conn.cursor("on_server") as cursor:
    assert len(list(cursor.execute("SELECT * FROM t"))) == 103

# After a conflict it must not begin anew and commit the rest.
rival = join(other, sslmode="require", max_protocol_version="latest")
rival.autocommit = False
rival.execute("DELETE FROM t WHERE id = 2")
for sql, sqlstate in (
    ("SELECT v FROM t WHERE id = 1 FOR UPDATE", "40001"),
    ("DELETE FROM t WHERE id = 3", "25P02"),
    ("COMMIT", "25P02"),
):
    try:
        rival.execute(sql)
        sys.exit("no error: " + sql)
    except psycopg.Error as error:
        assert error.sqlstate == sqlstate, error

rival.autocommit = True
with ThreadPoolExecutor() as pool:
    update = pool.submit(rival.execute, "UPDATE t SET v = 0 WHERE id = 1")
    while not wait([update], 0.1).done:
        rival.cancel_safe()
assert isinstance(update.exception(), psycopg.errors.QueryCanceled), update.exception()
