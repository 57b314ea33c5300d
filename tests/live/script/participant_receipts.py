#!/usr/bin/env python3
"""A page's 200 is no participant's success, unless the target is declared to give no receipt.

participant_receipts.py TREATYD TREATY
"""

import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from cli_world import World, check, until


class Page(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.end_headers()

    do_GET = do_POST

    def log_message(self, *args: Any) -> None:
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Page)
threading.Thread(target=server.serve_forever, daemon=True).start()
PAGE = f"http://127.0.0.1:{server.server_port}/page"
FLAGS = "--http-targets", PAGE, "--retry-first=20ms", "--retry-max=100ms", "--late-after=1s"
w = World(*sys.argv[1:3])
OWN = {"to": w.url + "/ship"}


def start_work(name: str, **declared: bool) -> dict[str, str]:
    """Starts each kind of work that calls the page, and returns the xids."""
    xids = {}
    for decision in "commit", "rollback":
        xid = xids[decision] = w.api("transactions", {"name": name})["xid"]
        w.api(f"transactions/{xid}/branches", {"mode": "TCC", "confirm": PAGE, "cancel": PAGE, **declared})
        w.api(f"transactions/{xid}/{decision}", {"wait_ms": 0})
    w.api(f"topics/{name}/subscribers", {"subscriber": "page", "to": PAGE, **declared})
    for kind, message in {
        "delivery": {"submit": True, "deliveries": [{"to": PAGE, **declared}]},
        "subscriber": {"submit": True, "deliveries": [{"topic": name}]},
        "check-back": {"submit": False, "check": PAGE, "timeout_ms": 2000, "deliveries": [OWN], **declared},
    }.items():
        xids[kind] = w.api("messages", {"name": name, **message})["xid"]
    for kind, in_step, in_start in ("step", declared, {}), ("run", {}, declared):
        steps = [{"name": "pay", "action": PAGE, "http": in_step, "retry": {"attempts": 0}}]
        xids[kind] = w.api("sagas", {"definition": {"name": name, "steps": steps}, **in_start})["xid"]
    return xids


def await_end(xids: dict[str, str]) -> None:
    for kind, xid in xids.items():
        wanted = "Rollbacked" if kind == "rollback" else "Committed"
        until(f"the {kind} ends", lambda xid=xid, wanted=wanted: w.status(xid) == wanted)


def await_errors(xids: dict[str, str]) -> None:
    for kind, xid in xids.items():
        path = f"{'sagas' if kind in ('step', 'run') else 'transactions'}/{xid}"
        until(f"the {kind} names the remedy", lambda path=path: "no_receipt_targets" in str(w.api(path)))
        check(f"the {kind} goes on", not w.api(path)["finished"])


w.start(*FLAGS)
await_end(start_work("declared", receipt=False))
w.calls.clear()

waiting = start_work("undeclared")
await_errors(waiting)
until("an incident names the remedy", lambda: "no_receipt_targets" in str(w.api("incidents")))
w.stop(signal.SIGKILL)
w.start(*FLAGS)
await_errors(waiting)
check("no message leaves for an unconfirmed sale", not w.calls, w.calls)
receipts = {s["topic"]: s["receipt"] for s in w.api("topics")["subscribers"]}
check("subscriptions keep their declaration", receipts == {"declared": False, "undeclared": True}, receipts)
w.stop()

w.start(*FLAGS, "--no-receipt-targets", PAGE)
await_end(waiting)
w.stop()
