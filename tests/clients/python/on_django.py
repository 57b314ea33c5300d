"""The test service on Django, with PostgreSQL, MySQL and SQLite.

With the argument "c-drivers" it uses psycopg2 and mysqlclient, also under SQLAlchemy.
"""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pymysql
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connections, transaction
from django.http import HttpRequest, JsonResponse, StreamingHttpResponse
from django.urls import include, path
from django.utils.deprecation import MiddlewareMixin
from steps import ENV, PEERS, Decline, Service, allowing, database, sqlalchemy_hook, wsgi_server

import treaty.django
import treaty.requests


class Declines(MiddlewareMixin):
    def process_exception(self, request: HttpRequest, error: Exception) -> JsonResponse | None:
        return JsonResponse({"declined": True}) if isinstance(error, Decline) else None


C_DRIVERS = sys.argv[1:] == ["c-drivers"]
if C_DRIVERS:
    sys.modules["psycopg"] = None  # Django prefers it to psycopg2
else:
    pymysql.install_as_MySQLdb()
# PyMySQL would load the system's certificates for each request's connection.
NO_TLS = {} if C_DRIVERS else {"ssl_disabled": True}
settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    INSTALLED_APPS=["treaty.django.Hook"],
    MIDDLEWARE=["treaty.django.route_middleware", __name__ + ".Declines"],
    LOGGING={
        "version": 1,
        "handlers": {"stderr": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["stderr"]},
        "disable_existing_loggers": False,
    },
    DATABASES={
        "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ENV["SQLITE_PATH"], "OPTIONS": {"timeout": 60}},
        # A request keeps its connection between saga steps, and one case pauses ten requests.
        "postgresql": database("POSTGRESQL_URL", TREATY=False, OPTIONS={"pool": not C_DRIVERS and {"max_size": 16}}),
        "mysql": database("MYSQL_URL", TREATY=False, OPTIONS=NO_TLS),
        "postgresql-proxy": database(
            "POSTGRESQL_PROXY_URL", OPTIONS={"pool": not C_DRIVERS and {"min_size": 0, "max_size": 2}}
        ),
        "shop": database("MYSQL_PROXY_URL", OPTIONS=NO_TLS),
        "mysql-proxy": database("MYSQL_PROXY_URL", CONN_MAX_AGE=None),
    },
)
app = get_wsgi_application()
# Django has no pool for MySQL or psycopg2: a connection belongs to a worker thread.
workers = ThreadPoolExecutor(2)


def execute(db, sql, values=None):
    with db.cursor() as cursor:
        if isinstance(values, list):
            cursor.executemany(sql, values)
            return None
        cursor.execute(sql, values)
        return None if values is None else cursor.fetchone()[0]


def run_sql(alias, statements, local, values=None):
    try:
        with nullcontext() if local == "auto" else transaction.atomic(alias):
            for statement in statements:
                with allowing(statement):
                    result = execute(connections[alias], statement, values)
            if local == "rollback":
                transaction.set_rollback(True, alias)
        return None if values is None else result
    finally:
        connections[alias].close_if_unusable_or_obsolete()  # as at the end of a request, which a thread has not


def django_hook(db):
    if db == "postgresql" and not C_DRIVERS:
        return db, lambda *step: run_sql(db + "-proxy", *step)
    return db, lambda *step: workers.submit(treaty.bind(run_sql), db + "-proxy", *step).result()


service = Service(
    {
        "django-postgresql": django_hook("postgresql"),
        "django-mysql": django_hook("mysql"),
        **(
            {
                "sqlalchemy-psycopg2": sqlalchemy_hook("postgresql", "psycopg2"),
                "sqlalchemy-mysqlclient": sqlalchemy_hook("mysql", "mysqldb"),
            }
            if C_DRIVERS
            else {}
        ),
    },
    {
        "postgresql": treaty.django.Barrier("postgresql"),
        "mysql": treaty.django.Barrier("mysql"),
        "sqlite": treaty.django.Barrier(),
    },
    {"requests": treaty.requests.Session(PEERS)},
    execute,
)
service.callers["requests"].trust_env = False


def run(request: HttpRequest) -> JsonResponse:
    body = json.loads(request.body)
    return JsonResponse(service.run(body), status=body.get("status", 200))


def stream(request: HttpRequest) -> StreamingHttpResponse:
    return StreamingHttpResponse(service.stream(json.loads(request.body)), content_type="application/json")


def handler500(request: HttpRequest) -> JsonResponse:
    """Once stores its response before process_exception() could run."""
    return JsonResponse({"declined": True}) if isinstance(sys.exception(), Decline) else JsonResponse({}, status=500)


urlpatterns = [
    path("info", lambda request: JsonResponse(service.info | {"shop": "mysql", "once": "mysql"})),
    path("run", treaty.django.may_join(run)),
    path("public/run", run),
    path("once/run", treaty.django.Once("shop", optional=True)(run)),
    path("stream/run", treaty.django.may_join(stream)),
    path("shop/", include("django_shop")),
    path("required", treaty.django.require_xid(lambda request: JsonResponse({"xid": treaty.current_xid()}))),
    *(path(name, treaty.django.view(endpoint)) for name, endpoint in service.endpoints.items()),
]

for barrier in service.barriers.values():
    barrier.create_table()
wsgi_server(app).serve_forever()
