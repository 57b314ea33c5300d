"""python -m order --port PORT: creates the tables, and serves until SIGTERM."""

import argparse
import os
import signal
import sys

import waitress
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application

import treaty
import treaty.django

parser = argparse.ArgumentParser()
parser.add_argument("--port", type=int, required=True)
port = parser.parse_args().port

os.environ["DJANGO_SETTINGS_MODULE"] = "order.settings"
treaty.configure(application="order")
application = get_wsgi_application()
with treaty.outside():
    call_command("migrate", run_syncdb=True, verbosity=0)
treaty.django.Barrier().create_table()
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
waitress.serve(application, host="127.0.0.1", port=port, threads=48)
