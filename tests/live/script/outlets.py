"""What the live tests of traces and alerts share: a treatyd, participants that
remember what they were asked, and receivers that can be down or slow."""
import atexit
import json
import os
import re
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from free_port import free_port

opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
wrong = []


def check(ok, what):
    if not ok:
        wrong.append(what)
        print("WRONG:", what, flush=True)


def finish():
    print(len(wrong), "wrong")
    sys.exit(1 if wrong else 0)


def wait_for(what, ready, seconds=90):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        got = ready()
        if got:
            return got
        time.sleep(0.02)
    sys.exit("waited in vain for " + what)


def listens(port):
    try:
        socket.create_connection(("127.0.0.1", port), 0.2).close()
        return True
    except OSError:
        return False


class Server(ThreadingHTTPServer):
    daemon_threads = True
    allow_reuse_address = True


class Receiver:
    """Remembers each POST as (path, headers, body); .status, .delay say how it
    answers, by path if they are dicts."""

    def __init__(self, port=0):
        self.got, self.status, self.delay = [], 200, 0
        self.answer = b"{}"
        self.lock = threading.Lock()
        self.port = port
        self.up()

    def up(self):
        receiver, self.closed = self, False

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                n = int(self.headers.get("Content-Length", 0))
                body = self.rfile.read(n)
                if receiver.closed:  # a connection that was kept open
                    self.close_connection = True
                    return
                path = self.path.split("?")[0]
                with receiver.lock:
                    receiver.got.append((path, dict(self.headers), body))
                    status, delay = receiver.status, receiver.delay
                if isinstance(status, dict):
                    status = status.get(path, 200)
                if isinstance(delay, dict):
                    delay = delay.get(path, 0)
                time.sleep(delay)
                try:
                    self.send_response(status)
                    self.send_header("TX-Receipt", "participant")
                    if status == 302:
                        self.send_header("Location", "/elsewhere")
                    self.send_header("Content-Type", "application/json")
                    self.send_header("Content-Length",
                                     str(len(receiver.answer)))
                    self.end_headers()
                    self.wfile.write(receiver.answer)
                except OSError:
                    pass

            def log_message(self, *args):
                pass

        self.server = Server(("127.0.0.1", self.port), Handler)
        self.port = self.server.server_address[1]
        threading.Thread(target=self.server.serve_forever,
                         daemon=True).start()

    def down(self):
        self.closed = True
        self.server.shutdown()
        self.server.server_close()

    def taken(self):
        with self.lock:
            return list(self.got)


class Treatyd:
    def __init__(self, binary, folder, *flags):
        self.binary, self.folder, self.flags = binary, folder, flags
        self.agents, self.http = free_port(), free_port()
        self.token = os.path.join(folder, "token")
        self.start()

    def start(self):
        if os.path.exists(self.token):
            os.remove(self.token)  # of one that was killed
        self.process = subprocess.Popen(
            [self.binary, "--data-dir", self.folder, "--coordinator",
             "127.0.0.1:7090", "--agents-listen",
             "tcp://127.0.0.1:%d" % self.agents, "--http-listen",
             "127.0.0.1:%d" % self.http, "--log-level", "error",
             *self.flags])
        atexit.register(self.process.kill)  # however the test ends
        wait_for("treatyd", lambda: listens(self.http) and
                 os.path.exists(self.token))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        return self.process.wait(90)

    def request(self, method, path, body=None, headers=None):
        """(status, document) of the answer."""
        all_headers = {"Content-Type": "application/json"}
        with open(self.token) as f:
            all_headers["Authorization"] = "Bearer " + f.read().strip()
        all_headers.update(headers or {})
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            "http://127.0.0.1:%d%s" % (self.http, path), data,
            all_headers, method=method)
        try:
            with opener.open(request, timeout=90) as answer:
                text, status = answer.read(), answer.status
        except urllib.error.HTTPError as error:
            text, status = error.read(), error.code
        try:
            return status, json.loads(text)
        except ValueError:
            return status, text.decode()

    def post(self, path, body, headers=None):
        status, answer = self.request("POST", "/api/v1" + path, body, headers)
        if status not in (200, 201):
            sys.exit("%s: %s %s" % (path, status, answer))
        return answer

    def metric(self, name):
        text = self.request("GET", "/metrics")[1]
        return float(re.search(r"^%s (\S+)$" % name, text, re.M)[1])

    def tcc(self, to, headers=None, paths=("/a", "/b"), wait_ms=60000):
        """A transaction with a TCC branch for each path, committed."""
        xid = self.post("/transactions", {"name": "checkout",
                                          "application": "shop"},
                        headers)["xid"]
        for path in paths:
            self.post("/transactions/%s/branches" % xid,
                      {"mode": "TCC", "confirm": to + path,
                       "cancel": to + path})
        answer = self.post("/transactions/%s/commit" % xid,
                           {"wait_ms": wait_ms})
        return xid, answer["status"]
