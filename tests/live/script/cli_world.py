"""A treatyd and a participant for tests of the treaty command.

The participant answers 200, or what `say(path, status)` told it. `treaty()`
runs the command; its environment knows where the treatyd is and who may ask.
"""
import atexit
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from free_port import free_port

opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def until(what, true, seconds=90):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        got = true()
        if got:
            return got
        time.sleep(0.02)
    sys.exit("never: " + what)


def check(what, true, *said):
    if not true:
        sys.exit("wrong: %s\n%s" % (what, "\n".join(map(str, said))))


class World:
    def __init__(self, treatyd, treaty):
        self.treatyd, self.program = treatyd, treaty
        self.folder = tempfile.mkdtemp(prefix="treaty-cli-")
        self.data = os.path.join(self.folder, "data")
        self.http, self.agents = free_port(), free_port()
        self.answers = {}
        self.calls = []  # the path and query of each request
        world = self

        class Participant(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                world.calls.append(self.path)
                status = world.answers.get(self.path.split("?")[0], 200)
                self.send_response(status)
                self.send_header("TX-Receipt", "participant")
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *args):
                pass

        self.shop = ThreadingHTTPServer(("127.0.0.1", 0), Participant)
        self.shop.daemon_threads = True
        self.url = "http://127.0.0.1:%d" % self.shop.server_port
        threading.Thread(target=self.shop.serve_forever, daemon=True).start()

        self.process = None
        atexit.register(self.kill)

    def kill(self):
        if self.process and self.process.poll() is None:
            self.process.kill()

    def start(self, *more, probe="ping"):
        self.process = subprocess.Popen(
            [self.treatyd, "--data-dir", self.data,
             "--coordinator", "127.0.0.1:7090",
             "--agents-listen", "tcp://127.0.0.1:%d" % self.agents,
             "--http-listen", "127.0.0.1:%d" % self.http,
             "--http-targets", self.url + "/", "--log-level", "error", *more],
            stderr=open(os.path.join(self.folder, "log"), "ab"))
        until("treatyd is up", lambda: self.treaty(probe).returncode == 0)

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        return self.process.wait(90)

    def environment(self):
        path = os.pathsep.join([os.path.dirname(self.program),
                                os.environ["PATH"]])
        found = {"PATH": path, "HOME": self.folder, "TERM": "xterm",
                 "LC_ALL": "C.UTF-8",
                 "TREATY_COORDINATOR_URL": "http://127.0.0.1:%d" % self.http}
        token = os.path.join(self.data, "token")
        if os.path.exists(token):
            found["TREATY_TOKEN_FILE"] = token
        return found

    def treaty(self, *argv, timeout=90, **more):
        return subprocess.run([self.program, *map(str, argv)], timeout=timeout,
                              capture_output=True, text=True, check=False,
                              stdin=subprocess.DEVNULL,
                              env=self.environment() | more)

    def good(self, *argv):
        done = self.treaty(*argv)
        check("treaty " + " ".join(map(str, argv)), done.returncode == 0,
              done.returncode, done.stdout, done.stderr)
        return done.stdout

    def request(self, path, body=None):
        """The status and the JSON of the response."""
        request = urllib.request.Request(
            "http://127.0.0.1:%d/api/v1/%s" % (self.http, path),
            None if body is None else json.dumps(body).encode())
        request.add_header("Content-Type", "application/json")
        token = os.path.join(self.data, "token")
        if os.path.exists(token):
            with open(token, encoding="ascii") as f:
                request.add_header("Authorization", "Bearer " + f.read().strip())
        try:
            with opener.open(request, timeout=90) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as e:
            return e.code, json.load(e)

    def api(self, path, body=None):
        status, answer = self.request(path, body)
        if status >= 300:
            sys.exit("%s %s: %s" % (path, body, json.dumps(answer, separators=(",", ":"))))
        return answer

    def begin(self, name, path="/wallet", timeout_ms=600000):
        """A transaction with one participant; its xid."""
        xid = self.api("transactions", {"name": name,
                                        "timeout_ms": timeout_ms})["xid"]
        self.api("transactions/%s/branches" % xid,
                 {"mode": "TCC", "confirm": self.url + path + "/confirm",
                  "cancel": self.url + path + "/cancel"})
        return xid

    def decide(self, xid, what):
        return self.api("transactions/%s/%s" % (xid, what), {})

    def status(self, xid):
        return self.api("transactions/" + xid)["status"]

    def hang(self, name, path="/wallet"):
        """One whose participant refuses for good."""
        self.answers[path + "/confirm"] = 409
        xid = self.begin(name, path)
        self.decide(xid, "commit")
        until("it hangs", lambda: self.api("transactions/" + xid)["hung"])
        return xid
