"""The test service on plain WSGI, with psycopg, SQLAlchemy, requests and httpx."""

import json
import sqlite3
from functools import partial
from http import HTTPStatus

import httpx
from psycopg_pool import ConnectionPool
from steps import ENV, PEERS, Decline, Service, allowing, connect_args, engine, sqlalchemy_hook, wsgi_server

import treaty.httpx
import treaty.psycopg
import treaty.requests
import treaty.sqlalchemy
import treaty.wsgi


def psycopg_hook():
    pool = ConnectionPool(
        ENV["POSTGRESQL_PROXY_URL"],
        min_size=0,
        max_size=2,
        open=True,
        connection_class=treaty.psycopg.Connection,
        kwargs=connect_args("psycopg"),
        check=ConnectionPool.check_connection,
    )

    def run(statements, local, values=None):
        with pool.connection() as db:
            db.autocommit = local == "auto"
            if isinstance(values, list):
                return db.cursor().executemany(*statements, values)
            for statement in statements:
                with allowing(statement):
                    cursor = db.execute(statement, values)
            if local == "rollback":
                db.rollback()
            return None if values is None else cursor.fetchone()[0]

    return "postgresql", run


def execute(db, sql):
    (db.cursor().execute if hasattr(db, "cursor") else db.exec_driver_sql)(sql)


service = Service(
    {
        "psycopg": psycopg_hook(),
        "sqlalchemy-psycopg": sqlalchemy_hook("postgresql", "psycopg"),
        "sqlalchemy-pymysql": sqlalchemy_hook("mysql", "pymysql"),
    },
    {
        "postgresql": treaty.psycopg.Barrier(ConnectionPool(ENV["POSTGRESQL_URL"], open=True)),
        "mysql": treaty.sqlalchemy.Barrier(engine("MYSQL_URL", "pymysql")),
        "mysql-dbapi": treaty.DBAPIBarrier(
            engine("MYSQL_URL", "pymysql", isolation_level="AUTOCOMMIT").raw_connection, "mysql"
        ),
        "sqlite": treaty.DBAPIBarrier(partial(sqlite3.connect, ENV["SQLITE_PATH"], timeout=60), "sqlite"),
    },
    {
        "requests": treaty.requests.Session(PEERS),
        "httpx": treaty.httpx.install(httpx.Client(follow_redirects=True, trust_env=False), PEERS),
    },
    execute,
)
service.callers["requests"].trust_env = False


def app(environ, start_response):
    """A generator, so that the work runs while the server reads the response."""
    path = environ["PATH_INFO"][1:]
    if path in service.endpoints:
        yield from treaty.wsgi.App(service.endpoints[path])(environ, start_response)
        return
    request = json.loads(environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)) or "{}")
    headers, status = [("Content-Type", "application/json")], 200
    if path == "stream/run":
        start_response("200 OK", headers)
        yield from service.stream(request)
        return
    if path in ("run", "public/run", "once/run"):
        try:
            answer, status = service.run(request), request.get("status", 200)
        except Decline:
            body = b'{"declined": true}'
            start_response("200 OK", [*headers, ("Content-Length", str(len(body)))])
            yield body
            return
    elif path in ("info", "required"):
        answer = service.info | {"once": "postgresql"} if path == "info" else {"xid": treaty.current_xid()}
    else:
        treaty.withhold_receipt()
        answer, status = {}, 404
    body = json.dumps(answer).encode()
    start_response(f"{status} {HTTPStatus(status).phrase}", [*headers, ("Content-Length", str(len(body)))])
    yield body


for barrier in service.barriers.values():
    barrier.create_table()
calls = treaty.sqlalchemy.install(engine("POSTGRESQL_PROXY_URL", "psycopg"))
once = treaty.Once(treaty.sqlalchemy.Barrier(calls), optional=True)
wsgi_server(
    treaty.wsgi.Middleware(
        app,
        join=["/once/"],
        once=once,
        may_join=["/run", "/stream/", "/participant/", "/saga/", "/check/"],
        require=["/required"],
    )
).serve_forever()
