#!/usr/bin/env python3
"""A wallet, a stock, mail and orders behind HTTP: shop.py PORT

The participants of the examples in docs/reference/http-api.md. All state is in
memory. A real service keeps `done` in its database, and writes it in the same
local transaction as the work: see wallet.py.
"""

import json
import sys
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock
from typing import Any
from urllib.parse import parse_qsl, urlsplit

Json = dict[str, Any]
Branch = tuple[str, str]  # gid, branch_id
Response = tuple[int, Json]

wallet = {"balance": 100, "frozen": 0}
stock = {"apple": 10}
prepared: dict[Branch, Json] = {}  # XA: work that waits for the decision
sent: list[str] = []  # mail
orders: dict[str, bool] = {}  # by a message's xid: did the order commit?
done: dict[tuple[Branch, str], Response] = {}  # the barrier
lock = Lock()


def freeze(_: Branch, data: Json) -> Response:
    if wallet["balance"] < data["amount"]:
        return 409, {"error": "short", "message": "not enough money"}
    wallet["balance"] -= data["amount"]
    wallet["frozen"] += data["amount"]
    return 200, dict(wallet)


def confirm(_: Branch, data: Json) -> Response:
    wallet["frozen"] -= data["amount"]
    return 200, dict(wallet)


def cancel(_: Branch, data: Json) -> Response:
    wallet["frozen"] -= data["amount"]
    wallet["balance"] += data["amount"]
    return 200, dict(wallet)


def take(_: Branch, data: Json) -> Response:
    if stock[data["what"]] < data["n"]:
        return 409, {"error": "sold_out", "message": f"{data['what']}: sold out"}
    stock[data["what"]] -= data["n"]
    return 200, {"left": stock[data["what"]]}


def back(_: Branch, data: Json) -> Response:
    stock[data["what"]] += data["n"]
    return 200, {"left": stock[data["what"]]}


def prepare(branch: Branch, data: Json) -> Response:
    prepared[branch] = data
    return 200, {}


def commit(branch: Branch, _: Json) -> Response:
    data = prepared.pop(branch)
    stock[data["what"]] += data["n"]
    return 200, {}


def rollback(branch: Branch, _: Json) -> Response:
    prepared.pop(branch, None)
    return 200, {}


def mail(_: Branch, data: Json) -> Response:
    sent.append(data["text"])
    return 200, {"sent": len(sent)}


# path: (operation, the path that it undoes)
PATHS: dict[str, tuple[Callable[[Branch, Json], Response], str | None]] = {
    "/wallet/try": (freeze, None),
    "/wallet/confirm": (confirm, None),
    "/wallet/cancel": (cancel, "/wallet/try"),
    "/stock/take": (take, None),
    "/stock/back": (back, "/stock/take"),
    "/mail": (mail, None),
    "/xa/prepare": (prepare, None),
    "/xa/commit": (commit, None),
    "/xa/rollback": (rollback, "/xa/prepare"),
}


def call(path: str, branch: Branch, data: Json) -> Response:
    """Applies an operation once, however often and in whatever order it arrives."""
    operation, undoes = PATHS[path]
    if (branch, path) in done:
        return done[branch, path]
    if undoes:
        # If the operation never ran, this entry refuses it when it comes late.
        status, _ = done.setdefault((branch, undoes), (409, {"error": "undone"}))
        if status != 200:
            return 200, {}
    done[branch, path] = operation(branch, data)
    return done[branch, path]


class Shop(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self, status: int, body: Json) -> None:
        text = json.dumps(body).encode()
        self.send_response(status)
        if "op=" in self.path:  # tells treatyd that no gateway has answered
            self.send_header("TX-Receipt", "participant")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def do_POST(self) -> None:
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        length = int(self.headers.get("Content-Length") or 0)
        data = json.loads(self.rfile.read(length) or "{}")
        if isinstance(data, list):  # a state machine's Input is a list
            data = data[0]
        with lock:
            if url.path == "/orders":  # the local transaction; data is the xid
                self.respond(200 if orders.setdefault(data, True) else 409, {})
            elif url.path in PATHS:
                branch = (query["gid"], query["branch_id"])
                self.respond(*call(url.path, branch, data))
            else:
                self.respond(404, {})

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        if url.path == "/orders/check":
            # A "no" is recorded, so that the order can no longer commit.
            with lock:
                committed = orders.setdefault(query["gid"], False)
            self.respond(200 if committed else 409, {})
        else:
            self.respond(200, {"wallet": wallet, "stock": stock, "mail": sent})

    def log_message(self, *_: object, **__: object) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Shop).serve_forever()
