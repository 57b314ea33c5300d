#!/usr/bin/env python3
"""Clients of the HTTP door that are slow, wrong, greedy or gone.

usage: http_abuse.py TREATYD [CASE…]

Each part does something to a real treatyd that it must not suffer from. After
each, an ordinary request is answered at once; in the end nobody is connected,
no transaction has begun that was not meant, and its memory is what it was.
"""
import http.client
import json
import os
import random
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time

from fixture import select_cases

treatyd = sys.argv[1]
SEED, REQUEST_S, CONNECTIONS, STREAMS, DRAIN_S = 20261121, 5, 220, 100, 3
BODY_MAX = 1 << 20
wrong, running = [], []
random.seed(SEED)


def check(that, what):
    if not that:
        wrong.append(what)
        print("WRONG:", what)


class Treatyd:
    def __init__(self, where, *flags):
        self.data = os.path.join(where, "data%d" % len(running))
        self.process = subprocess.Popen(
            [treatyd, "--data-dir", self.data, "--agents-listen",
             "tcp://127.0.0.1:0", "--http-listen", "127.0.0.1:0",
             "--http-request-timeout", "%ds" % REQUEST_S,
             "--http-connections-max", str(CONNECTIONS),
             "--http-streams-max", str(STREAMS), "--drain", "%ds" % DRAIN_S,
             "--http-burst", "100000", *flags],
            stderr=subprocess.DEVNULL, env={"PATH": os.environ["PATH"]})
        running.append(self.process)
        end = time.monotonic() + 90
        while not os.path.exists(os.path.join(self.data, "address")):
            if time.monotonic() > end or self.process.poll() is not None:
                sys.exit("treatyd does not start")
            time.sleep(0.02)
        with open(os.path.join(self.data, "address"), encoding="utf-8") as f:
            address = dict(line.split(" ", 1) for line in f)
        self.port = int(address["http"].rsplit(":", 1)[1])
        with open(os.path.join(self.data, "token"), encoding="ascii") as f:
            self.token = f.read().strip()

    def dial(self, **options):
        s = socket.socket()
        for option, value in options.items():
            s.setsockopt(socket.SOL_SOCKET, getattr(socket, option), value)
        s.settimeout(90)
        s.connect(("127.0.0.1", self.port))
        return s

    def head(self, first="GET /healthz HTTP/1.1", *more):
        lines = [first, "Host: localhost", "Authorization: Bearer " +
                 self.token, *more, "", ""]
        return "\r\n".join(lines).encode()

    def ask(self, target, method="GET", body=None):
        c = http.client.HTTPConnection("127.0.0.1", self.port, timeout=90)
        headers = {"Authorization": "Bearer " + self.token}
        if body is not None:
            headers["Content-Type"] = "application/json"
        c.request(method, target, body, headers)
        answer = c.getresponse()
        answer.text = answer.read().decode()
        c.close()
        return answer

    def metric(self, name):
        for line in self.ask("/metrics").text.splitlines():
            if line.startswith(name + " "):
                return float(line.rsplit(" ", 1)[1])
        return sys.exit("no metric " + name)

    def is_sanitized(self):
        """What is freed is not used again then."""
        with open("/proc/%d/exe" % self.process.pid, "rb") as f:
            return b"__asan_init" in f.read()  # clang links its runtime statically

    def rss_kb(self):
        with open("/proc/%d/status" % self.process.pid,
                  encoding="ascii") as f:
            return int(next(line for line in f if
                            line.startswith("VmRSS")).split()[1])


def rest(s):
    """All that comes until the end."""
    got = b""
    try:
        while part := s.recv(65536):
            got += part
    except ConnectionError:
        pass
    except TimeoutError:
        check(False, "a connection is kept for ever")
    return got


def send_all(s, data):
    """As much as the other side takes before it hangs up."""
    try:
        s.sendall(data)
        return True
    except OSError:
        return False


def statuses(got):
    return [int(part[:3]) for part in got.split(b"HTTP/1.1 ")[1:]]


# ---- what is done to it ----

def trickle(d):
    """A request byte by byte, and a body byte by byte: cut off in time."""
    body = d.head("POST /api/v1/transactions HTTP/1.1",
                  "Content-Type: application/json", "Content-Length: 100")
    for text, start in ((d.head(), 0), (body, len(body))):
        with d.dial() as s:
            s.sendall(text[:start])
            began = time.monotonic()
            for byte in (text + b" " * 100)[start:]:
                if not send_all(s, bytes([byte])):
                    break
                time.sleep(0.1)
            check(not statuses(rest(s)), "a trickled request is answered")
            took = time.monotonic() - began
            check(REQUEST_S - 1 < took < REQUEST_S + 30,
                  "a trickling client is kept for %.1f s" % took)


def silent(d):
    """Connections that say nothing, or stop in the middle."""
    sockets = [d.dial() for _ in range(20)]
    for s in sockets[::2]:
        s.sendall(d.head()[:-3])
    check(d.ask("/healthz").status == 200, "beside silent ones")
    began = time.monotonic()
    for s in sockets:
        rest(s)
        s.close()
    took = time.monotonic() - began
    check(took < REQUEST_S + 30, "silent ones are kept for %.1f s" % took)


def oversized(d):
    url = "GET /api/v1/transactions?text=%s HTTP/1.1" % ("a" * 60000)
    for what, text in (
            ("a long URL", d.head(url)),
            ("a long header", d.head("GET /healthz HTTP/1.1",
                                     "X: " + "a" * 60000)),
            ("many headers", d.head("GET /healthz HTTP/1.1", *(
                "X-%d: a" % i for i in range(5000)))),
            ("a long method", d.head("G" * 60000 + " /healthz HTTP/1.1")),
            ("no end of line", b"A" * 100000)):
        with d.dial() as s:
            send_all(s, text)
            got = statuses(rest(s))
            check(all(400 <= status < 500 for status in got),
                  "%s: %s" % (what, got))
    for n, expect in ((BODY_MAX + 1, 413), (10 ** 18, 413), (10 ** 30, 413)):
        with d.dial() as s:
            s.sendall(d.head("POST /api/v1/transactions HTTP/1.1",
                             "Content-Type: application/json",
                             "Content-Length: %d" % n))
            got = statuses(rest(s))
            # The library itself refuses what is no number of 64 bits.
            # Of what is no number of 64 bits the library says it twice itself.
            check(set(got) == {expect} and len(got) <= 1 + (n > 2 ** 64),
                  "a body of %d: %s" % (n, got))


def chunked(d):
    def chunks(*parts):
        return b"".join(b"%x\r\n%s\r\n" % (len(p), p) for p in (*parts, b""))

    head = d.head("POST /api/v1/transactions HTTP/1.1",
                  "Content-Type: application/json", "Transfer-Encoding: chunked")
    small, blanks = (b'{"na', b'me":"t"}'), [b" " * 65536]
    for what, text, expect in (
            ("in parts", chunks(*small), [201, 200]),
            ("just within the limit", chunks(*small, *blanks * 15), [201, 200]),
            ("too large", chunks(*small, *blanks * 17), [413, 200]),
            ("without an end", chunks(*small, *blanks * 200), []),
            ("of no size", b"x\r\n{}\r\n0\r\n\r\n", [400])):
        with d.dial() as s:
            send_all(s, head + text +
                     d.head("GET /healthz HTTP/1.1", "Connection: close"))
            got = statuses(rest(s))
            check(got == expect, "chunks %s: %s" % (what, got))
    for more in (("Content-Length: 12",), ("Content-Length: 0",)):
        with d.dial() as s:
            s.sendall(d.head("POST /api/v1/transactions HTTP/1.1",
                             "Content-Type: application/json",
                             "Transfer-Encoding: chunked", *more) +
                      b'c\r\n{"name":"t"}\r\n0\r\n\r\n')
            got = statuses(rest(s))
            check(got and all(400 <= one < 500 for one in got),
                  "chunks %s: %s" % (more, got))


def smuggled(d):
    """What two readers could understand in two ways is not understood."""
    inner = b'POST /api/v1/transactions HTTP/1.1\r\n'
    post = "POST /api/v1/transactions HTTP/1.1"
    json_type = "Content-Type: application/json"
    for what, text in (
            ("two lengths", d.head(post, json_type, "Content-Length: 2",
                                   "Content-Length: 40")),
            ("the same length twice", d.head(post, json_type,
                                             "Content-Length: 2",
                                             "Content-Length: 2")),
            ("two hosts", d.head(post, json_type, "Content-Length: 2",
                                 "Host: evil.example")),
            ("a signed length", d.head(post, json_type,
                                       "Content-Length: +2")),
            ("a hexadecimal length", d.head(post, json_type,
                                            "Content-Length: 0x2")),
            ("a blank before the colon", d.head(post, json_type,
                                                "Content-Length : 2")),
            ("an encoding of its own", d.head(post, json_type,
                                              "Content-Length: 2",
                                              "Transfer-Encoding: xchunked")),
            ("an encoding alone", d.head(post, json_type,
                                         "Transfer-Encoding: xchunked"))):
        with d.dial() as s:
            send_all(s, text + b"{}" + inner)
            s.shutdown(socket.SHUT_WR)
            text = rest(s)
            got = statuses(text)
            check(all(400 <= status < 500 for status in got),
                  "%s: %s" % (what, got))
            check(len(got) <= 1 or b"<html>" in text, "%s: what is behind it is read" % what)


def malformed(d):
    lines = [b"GET", b"GET /healthz", b"GET  /healthz  HTTP/1.1",
             b"/healthz GET HTTP/1.1", b"GET /healthz HTTP/3.0",
             b"GET /healthz HTTP/1.1\r\nHost", b"\x00" * 50,
             b"GET /\xff\xfe HTTP/1.1", b"GET /healthz\x00 HTTP/1.1",
             b"CONNECT localhost:1 HTTP/1.1", b"PRI * HTTP/2.0",
             b"GET http://evil/healthz HTTP/1.1", b"OPTIONS * HTTP/1.1",
             b"GET /..%2f..%2fetc/passwd HTTP/1.1", b"GET /%zz HTTP/1.1",
             b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"]
    lines += [random.randbytes(random.randrange(1, 400)) for _ in range(60)]
    for line in lines:
        with d.dial() as s:
            if send_all(s, line + b"\r\n" + d.head()[24:]):
                try:
                    s.shutdown(socket.SHUT_WR)
                except OSError:
                    pass
            got = statuses(rest(s))
            check(all(status >= 400 for status in got),
                  "%r: %s" % (line[:60], got))


def pipelined(d):
    """Many requests in one piece are answered in their order."""
    n = 50
    text = b"".join(
        d.head("GET /api/v1/transactions/%s HTTP/1.1" % ("x%d" % i))
        for i in range(n))
    with d.dial() as s:
        s.sendall(text + d.head("GET /healthz HTTP/1.1",
                                "Connection: close"))
        got = rest(s)
        check(statuses(got) == [400] * n + [200], "pipelined: %s" %
              statuses(got))
        at = [got.find(b'\\"x%d\\"' % i) for i in range(n)]
        check(all(a >= 0 for a in at) and at == sorted(at),
              "pipelined: in another order")


def half_closed(d):
    """Who asks and closes its side is answered."""
    with d.dial() as s:
        s.sendall(d.head("GET /healthz HTTP/1.1", "Connection: close"))
        s.shutdown(socket.SHUT_WR)
        got = statuses(rest(s))
        check(got in ([200], []), "half-closed: %s" % got)
    with d.dial() as s:
        s.sendall(d.head()[:20])
        s.shutdown(socket.SHUT_WR)
        check(not any(200 <= status < 300 for status in statuses(rest(s))),
              "half a request is answered")


def reset(d):
    """RST in the middle of a request, and while it is being answered."""
    begin = d.head("POST /api/v1/transactions/1/rollback HTTP/1.1",
                   "Content-Type: application/json", "Content-Length: 2")
    for text in (d.head()[:30], d.head() * 20, begin + b"{", begin + b"{}",
                 d.head("GET /api/v1/openapi.json HTTP/1.1") * 20,
                 d.head("GET /api/v1/events HTTP/1.1")):
        for _ in range(5):
            s = d.dial()
            s.sendall(text)
            s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER,
                         struct.pack("ii", 1, 0))
            s.close()


def deaf(d):
    """Who asks for much and reads nothing is cut off."""
    sockets = []
    for _ in range(10):
        s = d.dial(SO_RCVBUF=4096)
        send_all(s, d.head("GET /api/v1/openapi.json HTTP/1.1") * 20)
        sockets.append(s)
    check(d.ask("/healthz").status == 200, "beside deaf ones")
    end = time.monotonic() + REQUEST_S + 60
    while d.metric('treaty_door_connections{door="http"}') > 1:
        if time.monotonic() > end:
            check(False, "deaf clients are kept")
            break
        time.sleep(0.2)
    for s in sockets:
        s.close()


def crowd(d):
    """As many connections as there are places: the others wait or are refused,
    and when they are gone there is room."""
    sockets = []
    for _ in range(CONNECTIONS + 50):
        try:
            sockets.append(d.dial())
        except OSError:
            break
    for s in sockets:
        send_all(s, d.head())
    time.sleep(0.5)
    for s in sockets:
        s.close()
    check(d.ask("/healthz").status == 200, "behind a crowd")


def strangers(where):
    """One that asks without end and says not who it is does no harm to those
    that do, at the same address."""
    d = Treatyd(where, "--http-rate", "1", "--http-burst", "40")
    began = time.monotonic()
    with d.dial() as s:
        text = b"GET /api/v1/stats HTTP/1.1\r\nHost: localhost\r\n\r\n"
        s.sendall(text * 99 + text[:-2] + b"Connection: close\r\n\r\n")
        got = rest(s)
    said, took = statuses(got), time.monotonic() - began
    check(len(said) == 100 and set(said) == {401, 429} and
          40 <= said.count(401) <= 41 + took, "strangers: %s" % said)
    check(b"\r\nRetry-After: 1\r\n" in got, "when to come again")
    for _ in range(100):
        check(d.ask("/api/v1/stats").status == 200, "who is known")
    check(d.metric("treaty_http_limited_total") == said.count(429),
          "the metric of what was refused")
    d.process.terminate()
    d.process.wait(timeout=90)


def streams(d):
    """Listeners: some read, some do not, and none of them holds up the stop."""
    listen = d.head("GET /api/v1/events HTTP/1.1")
    sockets = []
    for i in range(STREAMS):
        sockets.append(d.dial(**({"SO_RCVBUF": 4096} if i % 2 else {})))
        sockets[-1].sendall(listen)
    for s in sockets[::2]:
        got = b""
        while b"event: overview" not in got:
            got += s.recv(65536)
    check(d.metric("treaty_http_streams") == STREAMS, "all of them listen")
    with d.dial() as s:
        s.sendall(listen[:-2] + b"Connection: close\r\n\r\n")
        check(statuses(rest(s)) == [429], "one more")
    xid = json.loads(d.ask("/api/v1/transactions", "POST",
                           '{"name":"t"}').text)["xid"]
    d.ask("/api/v1/transactions/%s/rollback" % xid, "POST", "{}")
    for s in sockets[::2]:
        got = b""
        while b"event: changed" not in got:
            part = s.recv(65536)
            if not part:
                break
            got += part
        check(b"event: changed" in got, "a listener is not told")
    began = time.monotonic()
    d.process.send_signal(signal.SIGTERM)
    code = d.process.wait(timeout=DRAIN_S + 20)
    took = time.monotonic() - began
    check(code == 0 and took < DRAIN_S + 20,
          "a stop with %d listeners: %d, %.1f s" % (STREAMS, code, took))
    for s in sockets[::2]:
        check(b"event: closing" in rest(s), "no farewell")
    for s in sockets:
        s.close()


def main(where):
    parts = (trickle, silent, oversized, chunked, smuggled, malformed,
             pipelined, half_closed, reset, deaf, crowd)
    chosen = select_cases((*parts, streams, strangers), sys.argv[2:])
    d = Treatyd(where)
    pipelined(d)  # what it needs once
    before = d.rss_kb()
    for part in parts:
        if part not in chosen:
            continue
        began = time.monotonic()
        part(d)
        if d.process.poll() is not None:
            sys.exit("%s: treatyd has ended" % part.__name__)
        asked = time.monotonic()
        check(d.ask("/healthz").status == 200, part.__name__)
        check(time.monotonic() - asked < 10, part.__name__ + ": slow")
        print("%s: %.1f s" % (part.__name__, time.monotonic() - began))
    end = time.monotonic() + 90
    while d.metric('treaty_door_connections{door="http"}') != 1 and \
            time.monotonic() < end:
        time.sleep(0.2)  # who listened and was reset is looked for every 5 s
    check(d.metric('treaty_door_connections{door="http"}') == 1, "all are gone")
    check(d.metric("treaty_http_streams") == 0, "nobody listens")
    stats = json.loads(d.ask("/api/v1/stats").text)["core"]
    # Only the two well-formed requests of chunked() began a transaction.
    check(stats["begun"] == (2 if chunked in chosen else 0),
          "%d transactions began" % stats["begun"])
    grown = d.rss_kb() - before
    check(grown < 20000 or d.is_sanitized(), "it has grown by %d kB" % grown)
    if streams in chosen:
        streams(d)
    if strangers in chosen:
        strangers(where)
    return 1 if wrong else 0


with tempfile.TemporaryDirectory(prefix="treaty-abuse-") as folder:
    try:
        sys.exit(main(folder))
    finally:
        for process in running:
            process.kill()
