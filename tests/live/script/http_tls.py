#!/usr/bin/env python3
"""https, mutual TLS, names and proxies, with a real treatyd.

usage: http_tls.py TREATYD [TREATY [CASE…]]

Certificates are made by openssl: of the server, of clients (right, of another
CA, over, made for servers). Then what is to work does, and what is not to be
let in is not; a stream lives over https; certificates are read again on SIGHUP
and a bad one leaves the old one in use; the start is refused where others
could come in without TLS, or read the key.
"""
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import warnings

from fixture import select_cases

warnings.simplefilter("ignore", DeprecationWarning)  # of old TLS
treatyd = sys.argv[1]
treaty = sys.argv[2] if len(sys.argv) > 2 else None
wrong, running = [], []


def check(that, what):
    if not that:
        wrong.append(what)
        print("WRONG:", what)


# ---- certificates ----

def openssl(*argv):
    subprocess.run(["openssl", *argv], check=True, capture_output=True,
                   cwd=world)


def make_ca(name):
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt",
            "ec_paramgen_curve:P-256", "-nodes", "-keyout", name + ".key",
            "-out", name + ".pem", "-days", "30", "-subj", "/CN=" + name,
            "-addext", "keyUsage=keyCertSign")


def make_cert(name, ca, usage, *more):
    """A key NAME.key and a certificate NAME.pem of that CA."""
    openssl("req", "-new", "-newkey", "ec", "-pkeyopt",
            "ec_paramgen_curve:P-256", "-nodes", "-keyout", name + ".key",
            "-out", name + ".csr", "-subj", "/CN=" + name)
    with open(path(name + ".ext"), "w", encoding="ascii") as f:
        f.write("extendedKeyUsage=%s\nsubjectAltName=DNS:localhost,"
                "DNS:tc.example,IP:127.0.0.1\n" % usage)
    if more:  # a time of its own
        for extra in ("index", "index.attr"):
            with open(path(extra), "w", encoding="ascii"):
                pass
        with open(path("ca.conf"), "w", encoding="ascii") as f:
            f.write("[ca]\ndefault_ca=d\n[d]\ndatabase=%s\nnew_certs_dir=%s\n"
                    "default_md=sha256\npolicy=p\nrand_serial=yes\n"
                    "[p]\ncommonName=supplied\n" % (path("index"), world))
        openssl("ca", "-batch", "-config", "ca.conf", "-in", name + ".csr",
                "-cert", ca + ".pem", "-keyfile", ca + ".key", "-out",
                name + ".pem", "-notext", "-extfile", name + ".ext", *more)
        return
    openssl("x509", "-req", "-in", name + ".csr", "-CA", ca + ".pem", "-CAkey",
            ca + ".key", "-CAcreateserial", "-out", name + ".pem", "-days",
            "30", "-extfile", name + ".ext")


def path(name):
    return os.path.join(world, name)


# ---- treatyd ----

class Treatyd:
    def __init__(self, *flags):
        self.data = tempfile.mkdtemp(dir=world)
        self.log = open(os.path.join(self.data, "log"), "w+",
                        encoding="utf-8")
        self.process = subprocess.Popen(
            [treatyd, "--data-dir", os.path.join(self.data, "data"),
             "--agents-listen", "tcp://127.0.0.1:0", *flags],
            stderr=self.log, env={"PATH": os.environ["PATH"]})
        self.listen = {}
        running.append(self.process)

    def wait_ready(self):
        address = os.path.join(self.data, "data", "address")
        end = time.monotonic() + 90
        while time.monotonic() < end and self.process.poll() is None:
            if os.path.exists(address):
                with open(address, encoding="utf-8") as f:
                    self.listen = dict(line.split(" ", 1) for line in
                                       f.read().splitlines())
                break
            time.sleep(0.02)
        if not self.listen:
            sys.exit("treatyd does not start: " + self.said())
        at = self.listen.get("https") or self.listen["http"]
        self.port = int(at.rsplit(":", 1)[1])
        return self

    def token(self):
        with open(os.path.join(self.data, "data", "token"),
                  encoding="ascii") as f:
            return f.read().strip()

    def said(self):
        self.log.flush()
        with open(self.log.name, encoding="utf-8") as f:
            return f.read()

    def says(self, text, seconds=90):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            if text in self.said():
                return True
            time.sleep(0.02)
        return False

    def stop(self):
        began = time.monotonic()
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(timeout=90)
        check(code == 0, "treatyd ended with %d: %s" % (code, self.said()))
        return time.monotonic() - began


def refuses(text, *flags):
    """The start ends with a message that has this text."""
    d = Treatyd(*flags)
    try:
        code = d.process.wait(timeout=90)
    except subprocess.TimeoutExpired:
        d.process.kill()
        check(False, "it starts with %s" % (flags,))
        return
    check(code != 0 and text in d.said(),
          "%s: %d, %s" % (flags, code, d.said()))


# ---- clients ----

def context(client=None, ca="ca", version=None):
    c = ssl.create_default_context(cafile=path(ca + ".pem"))
    if version:
        c.minimum_version = c.maximum_version = version
    if client:
        c.load_cert_chain(path(client + ".pem"), path(client + ".key"))
    return c


def connect(d, tls=None):
    if tls is None:
        return http.client.HTTPConnection("127.0.0.1", d.port, timeout=90)
    return http.client.HTTPSConnection("localhost", d.port, timeout=90,
                                       context=tls)


def ask(d, connection, method="GET", target="/api/v1/stats", body=None,
        **headers):
    sent = {k.replace("_", "-"): v for k, v in headers.items()}
    sent.setdefault("Authorization", "Bearer " + d.token())
    if not sent["Authorization"]:
        del sent["Authorization"]  # a cookie, or nobody
    if body is not None:
        sent["Content-Type"] = "application/json"
        body = json.dumps(body)
    connection.request(method, target, body, sent)
    answer = connection.getresponse()
    answer.text = answer.read().decode()
    return answer


def status(d, tls=None, **more):
    """Of one request on a connection of its own; or why there is none."""
    connection = connect(d, tls)
    try:
        return ask(d, connection, **more).status
    except (OSError, http.client.HTTPException) as e:
        return type(e).__name__
    finally:
        connection.close()


def is_refused(got, what):
    check(not isinstance(got, int), "%s: %s" % (what, got))


# ---- the tests ----

SERVER, PASSWORD = (), "correct horse battery"


def https(d):
    check("https" in d.listen and "http" not in d.listen,
          "DIR/address says %s" % d.listen)
    connection = connect(d, context())
    for _ in range(3):
        check(ask(d, connection).status == 200, "https")
    # What the core has to be asked for sleeps in between.
    xids = set()
    for _ in range(20):
        answer = ask(d, connection, "POST", "/api/v1/transactions",
                     {"name": "t"})
        check(answer.status == 201, "begin: " + answer.text)
        xids.add(json.loads(answer.text)["xid"])
    check(len(xids) == 20, "twenty transactions")
    for xid in xids:
        answer = ask(d, connection, "POST",
                     "/api/v1/transactions/%s/rollback" % xid, {})
        check(answer.status == 200, "rollback: " + answer.text)
    many = json.loads(ask(d, connection,
                          target="/api/v1/transactions").text)
    check(many["transactions"] == [], "all are rolled back")
    large = ask(d, connection, target="/api/v1/openapi.json")
    check(large.status == 200 and len(large.text) > 50000, "a large answer")
    connection.close()


def versions(d):
    v = ssl.TLSVersion
    check(status(d, context(version=v.TLSv1_2)) == 200, "TLS 1.2")
    check(status(d, context(version=v.TLSv1_3)) == 200, "TLS 1.3")
    for old in (v.TLSv1, v.TLSv1_1):
        c = context()
        c.set_ciphers("ALL:@SECLEVEL=0")
        c.minimum_version = c.maximum_version = old
        is_refused(status(d, c), old.name)
    c = context(version=v.TLSv1_2)
    c.set_ciphers("AES128-GCM-SHA256")  # no forward secrecy
    is_refused(status(d, c), "RSA key exchange")


def plaintext(d):
    """http to the https port gets no answer, and harms nobody."""
    for text in (b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n",
                 b"\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00", b"\x00" * 4000,
                 os.urandom(2000)):
        with socket.create_connection(("127.0.0.1", d.port)) as s:
            s.settimeout(90)
            got = b""
            try:
                s.sendall(text)
                s.shutdown(socket.SHUT_WR)
                while part := s.recv(4096):
                    got += part
            except OSError:
                pass
            check(not got.startswith(b"HTTP"), "plain http is answered")
    check(status(d, context()) == 200, "https after nonsense")


def stalls(d):
    """A handshake that goes on for too long is ended (request time: 5 s)."""
    hello = ssl.MemoryBIO()
    with socket.create_connection(("127.0.0.1", d.port)) as silent, \
            socket.create_connection(("127.0.0.1", d.port)) as half:
        outgoing = ssl.MemoryBIO()
        tls = context().wrap_bio(hello, outgoing, server_hostname="localhost")
        try:
            tls.do_handshake()
        except ssl.SSLWantReadError:
            pass
        text = outgoing.read()
        half.sendall(text[:len(text) // 2])
        began = time.monotonic()
        check(status(d, context()) == 200, "https beside a stalled handshake")
        for s in (silent, half):
            s.settimeout(90)
            try:
                check(s.recv(100) == b"", "a stalled handshake is answered")
            except ConnectionError:
                pass
        took = time.monotonic() - began
        check(took < 40, "a stalled handshake is kept for %.1f s" % took)


def listen_to(d, who):
    s = context().wrap_socket(
        socket.create_connection(("127.0.0.1", d.port)),
        server_hostname="localhost")
    s.settimeout(90)
    s.sendall(("GET /api/v1/events HTTP/1.1\r\nHost: localhost\r\n%s\r\n"
               "\r\n" % who).encode())
    return s


def stream(d):
    s = listen_to(d, "Authorization: Bearer " + d.token())
    got = b""
    while b"event: overview" not in got:
        got += s.recv(65536)
    time.sleep(6)  # longer than a request may take
    check(status(d, context(), method="POST",
                 target="/api/v1/transactions", body={"name": "x"}) == 201,
          "begin")
    while b"event: changed" not in got:
        part = s.recv(65536)
        if not part:
            break
        got += part
    check(b"event: changed" in got, "a stream over https: %r" % got[-200:])
    took = d.stop()  # the transaction is unfinished
    check(took < 30, "stopping takes %.1f s" % took)
    s.close()


def reload(d):
    """New certificates are used by new connections, bad ones by none."""
    old = connect(d, context())
    check(ask(d, old).status == 200, "before")
    for name in ("server.pem", "server.key"):
        os.rename(path(name), path("kept." + name))
    make_cert("server", "ca2", "serverAuth")
    d.process.send_signal(signal.SIGHUP)
    for _ in range(2000):
        if status(d, context(ca="ca2")) == 200:
            break
        time.sleep(0.02)
    else:
        check(False, "the new certificate is not used")
    is_refused(status(d, context()), "the old certificate")
    check(ask(d, old).status == 200, "a connection of before goes on")
    old.close()
    shutil.copy(path("ca.pem"), path("server.pem"))  # not of this key
    d.process.send_signal(signal.SIGHUP)
    check(d.says("TLS files not reloaded"), "a bad certificate is told")
    check(status(d, context(ca="ca2")) == 200, "the good one stays")
    for name in ("server.pem", "server.key"):
        os.rename(path("kept." + name), path(name))
    os.chmod(path("server.key"), 0o644)
    d.process.send_signal(signal.SIGHUP)
    check(d.says("other users could read"), "a key that others can read")
    os.chmod(path("server.key"), 0o600)
    d.process.send_signal(signal.SIGHUP)
    for _ in range(2000):
        if status(d, context()) == 200:
            break
        time.sleep(0.02)
    else:
        check(False, "back again")


def origins(d):
    def post(**headers):
        return status(d, context(), method="POST", body={"name": "t"},
                      target="/api/v1/transactions", **headers)

    here = "localhost:%d" % d.port
    check(post(Origin="https://" + here) == 201, "our own origin")
    check(post(Origin="http://" + here) == 403, "http is another origin")
    check(post(Origin="https://evil.example") == 403, "another origin")
    check(status(d, context(), Host="tc.example") == 200, "a name of ours")
    check(status(d, context(), Host="TC.example:7091") == 200, "with a port")
    check(status(d, context(), Host="second.example") == 200, "another name")
    check(status(d, context(), Host="example") == 421, "not one of ours")
    check(status(d, context(), Host="evil.example") == 421, "nor this")
    check(status(d, context(), Host="0.0.0.0") == 421, "nor everywhere")


def log_in(d, tls):
    """The cookie, as it is set; and the CSRF token."""
    connection = connect(d, tls)
    answer = ask(d, connection, "POST", "/api/v1/login",
                 {"user": "admin", "password": PASSWORD}, Authorization="")
    connection.close()
    check(answer.status == 200, "login: " + answer.text)
    return answer.headers["Set-Cookie"], json.loads(answer.text)["csrf"]


def sessions():
    """A cookie of https is for https only; who logs out hears no more."""
    with open(path("password"), "w", encoding="ascii") as f:
        f.write(PASSWORD + "\n")
    os.chmod(path("password"), 0o600)
    admin = ("--admin-password-file", path("password"))
    d = Treatyd("--http-listen", "127.0.0.1:0", *admin).wait_ready()
    cookie, _ = log_in(d, None)
    check("Secure" not in cookie and "HttpOnly" in cookie, cookie)
    d.stop()
    d = Treatyd(*SERVER, *admin).wait_ready()
    cookie, csrf = log_in(d, context())
    check("; Secure" in cookie and "SameSite=Strict" in cookie, cookie)
    mine = {"Cookie": cookie.split(";")[0], "Authorization": ""}
    s = listen_to(d, "Cookie: " + mine["Cookie"])
    got = s.recv(65536)
    while b"event: overview" not in got:
        got += s.recv(65536)
    check(status(d, context(), method="POST", target="/api/v1/logout",
                 body={}, X_Treaty_CSRF=csrf,
                 Origin="https://localhost:%d" % d.port, **mine) == 200,
          "logout")
    began = time.monotonic()
    while part := s.recv(65536):
        got += part
        if got.endswith(b"0\r\n\r\n"):
            break
    check(got.endswith(b"0\r\n\r\n") and time.monotonic() - began < 60,
          "a stream of who has logged out: %r" % got[-100:])
    s.close()
    d.stop()


def knocks():
    """Handshakes of one address are bounded; those on which somebody says who
    it is don't count."""
    d = Treatyd(*SERVER, "--http-rate", "1", "--http-burst",
                "10").wait_ready()
    for _ in range(30):
        check(status(d, context()) == 200, "one that is known")
    taken, began = [], time.monotonic()
    for _ in range(30):
        try:
            taken.append(context().wrap_socket(
                socket.create_connection(("127.0.0.1", d.port), 20),
                server_hostname="localhost"))
        except OSError:
            pass
    took = time.monotonic() - began  # each second there is one more
    check(8 <= len(taken) <= 11 + took, "%d handshakes in %.1f s" %
          (len(taken), took))
    for s in taken:
        s.close()
    time.sleep(2.5)
    check(status(d, context()) == 200, "after a while")
    d.stop()


def greed():
    """Who holds connections and says nothing leaves places for others."""
    d = Treatyd(*SERVER, "--http-connections-max", "9",
                "--http-request-timeout", "60s").wait_ready()
    held = [socket.create_connection(("127.0.0.1", d.port), 20)
            for _ in range(20)]
    s = socket.create_connection(("127.0.0.1", d.port), 20,
                                 ("127.0.0.2", 0))
    try:
        s = context().wrap_socket(s, server_hostname="localhost")
        s.sendall(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
        check(s.recv(100).startswith(b"HTTP/1.1 200"), "beside a greedy one")
    except OSError as error:
        check(False, "beside a greedy one: %s" % error)
    for one in (s, *held):
        one.close()
    d.stop()


def mutual():
    flags = (*SERVER, "--http-tls-client-ca", path("ca.pem"))
    d = Treatyd(*flags).wait_ready()
    check(status(d, context("alice")) == 200, "a client of the CA")
    is_refused(status(d, context()), "a client without certificate")
    for name in ("mallory", "over", "early", "server"):
        is_refused(status(d, context(name)), name)
    check(d.says("a client's certificate is refused"), "the log says it")
    c = context("alice", version=ssl.TLSVersion.TLSv1_2)
    check(status(d, c) == 200, "TLS 1.2, too")
    c = context("mallory", version=ssl.TLSVersion.TLSv1_2)
    is_refused(status(d, c), "TLS 1.2, too")
    d.stop()
    d = Treatyd(*flags, "--http-tls-client", "optional").wait_ready()
    check(status(d, context("alice")) == 200, "optional: a client of the CA")
    check(status(d, context()) == 200, "optional: none")
    for name in ("mallory", "over"):
        is_refused(status(d, context(name)), "optional: " + name)
    if treaty:
        command(d)
    d.stop()


def command(d):
    def run(*more, **env):
        done = subprocess.run(
            [treaty, "ping", "--server", "https://localhost:%d" % d.port,
             *more], capture_output=True, text=True, check=False, timeout=90,
            env=dict({"PATH": os.environ["PATH"],
                      "TREATY_TOKEN": d.token()}, **env))
        return done.returncode

    ca = ("--ca-file", path("ca.pem"))
    check(run(*ca) == 0, "treaty --ca-file")
    check(run() == 4, "treaty believes no unknown CA")
    check(run("--ca-file", path("ca2.pem")) == 4, "treaty, another CA")
    check(run(*ca, "--cert", path("alice.pem"), "--key", path("alice.key")) ==
          0, "treaty --cert --key")
    check(run(*ca, "--cert", path("mallory.pem"), "--key",
              path("mallory.key")) == 4, "treaty, another client")
    check(run(TREATY_CA_FILE=path("ca.pem"), TREATY_CERT=path("alice.pem"),
              TREATY_KEY=path("alice.key")) == 0, "by the environment")
    found = subprocess.run(
        [treaty, "tx", "list", *ca, "--data-dir", os.path.join(d.data, "data")],
        capture_output=True, text=True, check=False, timeout=90,
        env={"PATH": os.environ["PATH"]})
    check(found.returncode == 0, "by the data directory: " + found.stderr)


def several(d, *headers):
    """Who a stranger that asks too much is, by the answer."""
    with socket.create_connection(("127.0.0.1", d.port)) as s:
        s.settimeout(90)
        text = "".join("%s: %s\r\n" % header for header in headers)
        one = "GET /api/v1/stats HTTP/1.1\r\nHost: localhost\r\n" + text
        s.sendall((one + "\r\n").encode() * 5 +
                  (one + "Connection: close\r\n\r\n").encode())
        got = b""
        while part := s.recv(65536):
            got += part
    found = re.search(rb"too many requests from (\S+);", got)
    return found and found[1].decode()


def proxy():
    d = Treatyd("--http-listen", "127.0.0.1:0", "--http-behind-proxy", "yes",
                "--http-names", "tc.example", "--http-rate", "1",
                "--http-burst", "3").wait_ready()
    there = {"method": "POST", "body": {"name": "t"},
             "target": "/api/v1/transactions", "Host": "tc.example",
             "Origin": "https://tc.example"}
    check(status(d, X_Forwarded_Proto="https", **there) == 201,
          "https at the proxy")
    check(status(d, X_Forwarded_Proto="http", **there) == 403,
          "http at the proxy")
    # The client's own line does not count, nor what it put in front.
    for line, who in (("192.0.2.1", "192.0.2.1"),
                      ("192.0.2.1, 192.0.2.2", "192.0.2.2")):
        said = several(d, ("X-Forwarded-For", "203.0.113.9"),
                       ("X-Forwarded-For", line))
        check(said == who, "%s is %s" % (line, said))
    d.stop()
    d = Treatyd("--http-listen", "127.0.0.1:0").wait_ready()
    there.update(Host="localhost", Origin="https://localhost")
    check(status(d, X_Forwarded_Proto="https", **there) == 403,
          "nobody is believed without the setting")
    d.stop()


def starts():
    pair = ("--http-tls-cert", path("server.pem"), "--http-tls-key",
            path("server.key"))
    here = ("--http-listen", "127.0.0.1:0")
    refuses("http_tls_cert and http_tls_key", "--http-listen", "0.0.0.0:0")
    refuses("belong together", *here, *pair[:2])
    refuses("belong together", *here, *pair[2:])
    refuses("client certificates require TLS", *here, "--http-tls-client-ca", path("ca.pem"))
    refuses("cannot be read", *here, *pair[:3], path("nothing"))
    refuses("contains no certificate", *here, *pair, "--http-tls-client-ca",
            path("server.key"))
    refuses("http_tls_cert", *here, "--http-tls-cert", path("ca.pem"),
            *pair[2:])  # not the key's
    with open(path("broken.pem"), "w", encoding="ascii") as f:
        f.write("-----BEGIN CERTIFICATE-----\nAAAA\n")
    refuses("http_tls_cert", *here, "--http-tls-cert", path("broken.pem"),
            *pair[2:])
    for mode in (0o644, 0o620, 0o604, 0o601, 0o660):
        os.chmod(path("server.key"), mode)
        refuses("chmod 600", *here, *pair)
    os.chmod(path("server.key"), 0o640)
    d = Treatyd("--http-listen", "0.0.0.0:0", *pair).wait_ready()
    check(status(d, context()) == 200, "on all addresses")
    d.stop()
    os.chmod(path("server.key"), 0o600)


def main():
    global SERVER
    shared = (https, versions, plaintext, stalls, origins, reload, stream)
    apart = (sessions, knocks, greed, mutual, proxy)
    chosen = select_cases((starts, *shared, *apart), sys.argv[3:])
    for ca in ("ca", "ca2", "other"):
        make_ca(ca)
    make_cert("server", "ca", "serverAuth")
    make_cert("alice", "ca", "clientAuth")
    make_cert("mallory", "other", "clientAuth")
    make_cert("over", "ca", "clientAuth", "-startdate", "20200101000000Z",
              "-enddate", "20200102000000Z")
    make_cert("early", "ca", "clientAuth", "-startdate", "20400101000000Z",
              "-enddate", "20400102000000Z")
    SERVER = ("--http-listen", "127.0.0.1:0", "--http-tls-cert",
              path("server.pem"), "--http-tls-key", path("server.key"),
              "--http-request-timeout", "5s", "--http-names",
              "tc.example  second.example")
    if starts in chosen:
        starts()
    d = Treatyd(*SERVER).wait_ready()
    for test in shared:
        if test in chosen:
            test(d)
    d.stop()
    for test in apart:
        if test in chosen:
            test()
    return 1 if wrong else 0


with tempfile.TemporaryDirectory(prefix="treaty-tls-") as world:
    try:
        sys.exit(main())
    finally:
        for process in running:
            process.kill()
