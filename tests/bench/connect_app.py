"""The Django application of connect.py: connect_app.py migrate|plain|new|kept DSN REQUESTS"""

import sys
from contextlib import nullcontext
from typing import Any
from urllib.parse import urlsplit
from wsgiref.util import setup_testing_defaults

import pymysql
import treaty
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, models
from django.http import HttpRequest, HttpResponse
from django.urls import path

WAY, URL = sys.argv[1], urlsplit(sys.argv[2])
WITH_TREATY = WAY in ("new", "kept")
pymysql.install_as_MySQLdb()
settings.configure(
    ROOT_URLCONF=__name__,
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    INSTALLED_APPS=["treaty.django.Hook"] * WITH_TREATY,
    MIDDLEWARE=["treaty.django.middleware"] * WITH_TREATY,
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends." + URL.scheme,
            "NAME": URL.path[1:],
            "HOST": URL.hostname,
            "PORT": URL.port,
            "USER": URL.username,
            "PASSWORD": URL.password or "",
            "CONN_MAX_AGE": None if WAY == "kept" else 0,
        }
    },
)
application = get_wsgi_application()


class Row(models.Model):
    n = models.IntegerField(default=0)

    class Meta:
        abstract = True
        app_label = "shop"


class Account(Row):
    name = models.CharField(max_length=50)


class Stock(Row):
    name = models.CharField(max_length=50)


class Order(Row):
    account = models.ForeignKey(Account, models.CASCADE)


def checkout(request: HttpRequest) -> HttpResponse:
    with treaty.transaction("checkout") if WITH_TREATY else nullcontext():
        Order.objects.create(account_id=1, n=1)
        Stock.objects.filter(id=1).update(n=models.F("n") - 1)
        Account.objects.filter(id=1).update(n=models.F("n") - 5)
    return HttpResponse()


urlpatterns = [path("", checkout)]

if WAY == "migrate":
    with connection.schema_editor() as editor:
        for model in (Account, Stock, Order):
            editor.create_model(model)
    Account.objects.create(name="Ada")
    Stock.objects.create(name="apple")
for _ in range(int(sys.argv[3])):
    environ: dict[str, Any] = {}
    setup_testing_defaults(environ)
    application(environ, lambda *_: None).close()  # Django closes the connection here
