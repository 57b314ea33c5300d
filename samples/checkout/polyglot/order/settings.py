"""Django's settings. The database's port is that of treaty-proxy."""

import os

INSTALLED_APPS = ["treaty.django.Hook", "order"]
MIDDLEWARE = ["treaty.django.route_middleware"]  # no view joins, so callers' xids are ignored
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "127.0.0.1",
        "PORT": os.environ["PGPORT"],
        "NAME": os.environ["PGDATABASE"],
        "USER": os.environ["PGUSER"],
        "CONN_MAX_AGE": None,
        "CONN_HEALTH_CHECKS": True,
    }
}
ORDER_URL = os.environ["ORDER_URL"]
GOODS_URL = os.environ["GOODS_URL"]
USER_URL = os.environ["USER_URL"]

ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "order.urls"
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"stderr": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["stderr"]},
}
