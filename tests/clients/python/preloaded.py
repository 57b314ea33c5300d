"""An application that gunicorn imports before gevent patches the standard library."""

import time

import treaty


@treaty.transaction("buy")
def app(environ, start_response):
    time.sleep(0.2)
    start_response("200 OK", [])
    return [treaty.current_xid().encode()]
