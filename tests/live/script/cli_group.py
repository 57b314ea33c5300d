#!/usr/bin/env python3
"""treaty group move waits for the new leader, also if that node has only just joined.

usage: cli_group.py TREATY

Real nodes meet this order of events too rarely, so each node here answers from a script.
"""

import json
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

sys.dont_write_bytecode = True
from fixture import check, check_equal  # noqa: E402

LIST, MOVE, READY = "/api/v1/group", "/api/v1/group/move", "/readyz"
UNAVAILABLE = 503, {"title": "not the leader"}


class Node(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.answers = {}  # by path, in order
        self.last = {}  # is repeated, because a busy machine can make the command time out and ask again
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def unused(self):
        return [answer for answers in self.answers.values() for answer in answers]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if answers := self.server.answers[self.path]:
            self.server.last[self.path] = answers.pop(0)
        status, value = self.server.last[self.path]
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


a, b = Node(), Node()


def listing(**urls):
    return 200, {"nodes": [{"node": node, "http": url} for node, url in urls.items()]}


def move(lists, readiness):
    a.answers = {LIST: lists, MOVE: [(200, {"to": "b"})]}
    b.answers = {READY: readiness}
    done = subprocess.run(
        [sys.argv[1], "--server", a.url, "group", "move", "b"], capture_output=True, text=True, check=False
    )
    check_equal("the command succeeds", (done.returncode, done.stderr), (0, ""))
    check_equal("it asks until it knows", a.unused() + b.unused(), [])
    return done.stdout


before, after = listing(a=a.url), listing(a=a.url, b=b.url)
for lists in [after], [before, after], [before, UNAVAILABLE, after]:
    said = move(lists, [UNAVAILABLE, UNAVAILABLE, (200, {})])
    check("it names the leader", said.startswith("b became the leader after "), said)

# A node without an HTTP listener cannot be asked.
for lists in [listing(a=a.url, b=None)], [before, listing(a=a.url, b=None)]:
    check_equal("it claims nothing", move(lists, []), "")
