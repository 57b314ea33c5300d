"""Oracles and Django's settings for guide_test.py and package_test.py."""

import os
import re
import sys
from pathlib import Path

import django
import pymysql
from django.conf import settings
from steps import ENV, database

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
from world import ROOT, Shell, fetch, until  # noqa: E402

URL = "http://127.0.0.1:" + ENV["PORT"]
SQL = {db: Shell(ENV[db.upper() + "_URL"]) for db in ("postgresql", "mysql")}


def api(path):
    with open(ENV["TREATY_TOKEN_FILE"]) as f:
        return fetch(
            f"{ENV['TREATY_COORDINATOR_URL']}/api/v1/{path}", headers={"Authorization": "Bearer " + f.read().strip()}
        )[1]


def outcome(xid):
    until(xid + " completes", lambda: api("transactions/" + xid)["finished"])
    return api("transactions/" + xid)["status"]


def guides() -> str:
    """The guides whose Python examples guide_test.py runs. tests/applications/queues.py runs that of job queues."""
    return "".join(
        Path(ROOT, f"docs/{page}.md").read_text(encoding="utf-8").split("\n## Job queues\n")[0]
        for page in ("reference/python", "guides/at", "guides/sagas", "guides/messages", "guides/errors")
    )


def example(name, scope):
    """Runs the guides' code block of that name, with this test's addresses."""
    code = dict(re.findall(r"```python\n# (\S+)\n(.*?)```", guides(), re.DOTALL))[name]
    for shown, real in {
        "http://stock:8080": URL,
        "http://wallet:8080": URL,
        "http://shop:8000": URL,
        "postgresql://shop@127.0.0.1:5433/shop": ENV["POSTGRESQL_PROXY_URL"],
        "://shop@127.0.0.1:5432/shop": ENV["POSTGRESQL_DIRECT_URL"].removeprefix("postgresql"),
        "://shop@127.0.0.1:3307/shop": ENV["MYSQL_PROXY_URL"].removeprefix("mysql"),
    }.items():
        code = code.replace(shown, real)
    scope["__name__"] = name.removesuffix(".py")
    exec(compile(code, name, "exec"), scope)
    return scope


pymysql.install_as_MySQLdb()
settings.configure(
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF="guide_test",
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    DATABASES={"default": database("POSTGRESQL_PROXY_URL"), "mysql": database("MYSQL_PROXY_URL")},
    **{
        name: value
        for name, value in example("settings.py", {"INSTALLED_APPS": [], "MIDDLEWARE": []}).items()
        if name.isupper()
    },
)
django.setup()
