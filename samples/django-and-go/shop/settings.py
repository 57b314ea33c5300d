import os

INSTALLED_APPS = ["shop"]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "127.0.0.1",
        "PORT": os.environ["DB_PORT"],
        "NAME": "postgres",
        "USER": "treaty",
    }
}
WALLET_URL = os.environ["WALLET_URL"]
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop.views"
SECRET_KEY = "only for the tutorial"
