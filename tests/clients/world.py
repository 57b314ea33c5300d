"""What the cases run against: coordinators, databases, proxies and mock servers.

Everything starts at its first use and stops when the process ends.
"""

import atexit
import http.client
import json
import os
import shlex
import shutil
import sqlite3
import ssl
import subprocess
import sys
import tempfile
import threading
from functools import cached_property
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "../.."))
sys.path.append(ROOT + "/tests/live/script")
from fixture import ENV, LIMIT_S, Process, Treatyd, fetch, free_port, output, until  # noqa: E402
from variant import NATIVE, OFFSET, native_library, native_options  # noqa: E402

# For the cases.
__all__ = ["LIMIT_S", "NATIVE", "OFFSET", "fetch", "native_library", "native_options", "output"]

LONG = bool(os.environ.get("LONG"))
SAMPLE = bool(os.environ.get("SAMPLE")) and not LONG
VERSION_COLUMNS = "--version-columns=*.version"  # the optimistic locks of the ORMs' entities
TABLES = [
    "CREATE TABLE effects (gid varchar(128), op varchar(45), note varchar(64), bound varchar(128))",
    "CREATE TABLE items (id varchar(64) PRIMARY KEY, n int NOT NULL DEFAULT 0)",
    (
        "CREATE TABLE treaty_calls (id varchar(64) PRIMARY KEY, xid varchar(128) NOT NULL,"
        " request varchar(64) NOT NULL, response text, created bigint NOT NULL)"
    ),
]


def command_for(script, build, *words, **variables):
    """The command that runs these cases again from the clone's root, with this run's settings."""
    names = "LONG NEWEST OLDEST BOOT SEED TESTS PROBES SERVERS_MARIADB SERVERS_POSTGRESQL".split()
    variables = {name: os.environ.get(name) for name in [*names, "CAPTURE_NATIVE"]} | variables
    settings = [f"{name}={shlex.quote(value)}" for name, value in variables.items() if value]
    return " ".join([*settings, shlex.join([os.path.relpath(script, ROOT), os.path.relpath(build, ROOT), *words])])


class Coordinator(Treatyd):
    def __init__(self, world, name, *more):
        super().__init__(
            world.build + "/bin/treatyd",
            f"{world.folder}/{name}",
            "--retry-first",
            "50ms",
            "--http-targets",
            f"{world.service_url}/ {world.peer.url}/",
            *more,
        )

    def start(self):
        return super().start().listening(self.http)

    def service_token(self):
        """It has the local token's name, so the service owns what a case begins through api()."""
        return self.api("tokens", {"label": "local", "scopes": ["service"]})["token"]

    def begin_as(self, label):
        token = self.api("tokens", {"label": label, "scopes": ["service"]})["token"]
        body = {"name": "case", "timeout_ms": 600000}
        return fetch(self.url + "/api/v1/transactions", body, {"Authorization": "Bearer " + token})[1]["xid"]

    def begin(self):
        return self.api("transactions", {"name": "case", "timeout_ms": 600000})["xid"]

    def decide(self, xid, how):
        return self.api(f"transactions/{xid}/{how}", {"wait_ms": 60000})["status"]

    def outcome(self, xid):
        until(xid + " completes", lambda: self.api("transactions/" + xid)["finished"])
        return self.status(xid)

    def named(self, name):
        """The xids of all transactions with that name."""
        return {t["xid"] for t in self.api(f"transactions?state=all&name={name}")["transactions"]}


class Mock:
    """An HTTP server. `answer(request, body)` returns (status, headers, body), or
    None to close the connection without a response."""

    def __init__(self, tls=None):
        mock = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self):
                answer = mock.answer(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
                if answer is None:
                    self.close_connection = True
                    return
                status, headers, body = answer
                self.send_response(status)
                for name, value in (
                    {"Content-Type": "application/json", "Content-Length": len(body)} | headers
                ).items():
                    self.send_header(name, str(value))
                self.end_headers()
                self.wfile.write(body)
                self.close_connection |= "Content-Length" in headers  # a cut body

            do_GET = do_POST

            def log_message(self, *args):
                pass

        class Server(ThreadingHTTPServer):
            request_queue_size = 128

            def handle_error(self, request, address):
                if not isinstance(sys.exc_info()[1], ConnectionError):  # a killed client
                    super().handle_error(request, address)

        self.server = Server(("127.0.0.1", 0), Handler)
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=(3600,), daemon=True).start()


class Peer(Mock):
    """Another service. It returns the request's headers and a receipt, unless the path has an action."""

    def __init__(self, tls=None):
        super().__init__(tls)
        self.actions = {}

    def on(self, action):
        """The URL that runs `action(request)`; a tuple that it returns is the response."""
        path = f"/action/{len(self.actions)}"
        self.actions[path] = action
        return self.url + path

    def answer(self, request, body):
        action = self.actions.get(urlsplit(request.path).path)
        request.body = body
        result = action and action(request)
        if isinstance(result, tuple):
            return result
        receipt = "participant" if "op=" in request.path else request.headers["TX-Call"]
        headers = {"TX-Receipt": receipt} if receipt else {}
        return 200, headers, json.dumps({k.lower(): v for k, v in request.headers.items()}).encode()


class Relay(Mock):
    """Stands between a service and a coordinator, and injects faults.

    `faults` maps the last segment of a path to a list, with one entry for each
    request: a function that gets `forward` and returns as Mock.answer does.
    """

    def __init__(self, coordinator, **faults):
        super().__init__()
        self.coordinator, self.faults, self.seen = coordinator, faults, []

    def answer(self, request, body):
        def forward():
            connection = http.client.HTTPConnection("127.0.0.1", self.coordinator.http)
            try:
                connection.request(
                    request.command,
                    request.path,
                    body,
                    {k: v for k, v in request.headers.items() if k.lower() != "host"},
                )
                response = connection.getresponse()
                return (response.status, {"Content-Type": response.headers["Content-Type"]}, response.read())
            except OSError:
                return None
            finally:
                connection.close()

        route = request.path.rsplit("/", 1)[1]
        self.seen.append(route)
        faults = self.faults.get(route)
        return faults.pop(0)(forward) if faults else forward()


class Shell:
    """A database's own command-line client, connected directly and kept open."""

    def __init__(self, url):
        self.url, parts = url, urlsplit(url)
        argv = (
            ["psql", "-XqAt", "-F", "\t", "-v", "ON_ERROR_STOP=1", url]
            if parts.scheme == "postgresql"
            else [
                shutil.which("mariadb") or "mysql",
                "--no-defaults",
                "-NBn",
                "-h127.0.0.1",
                f"-P{parts.port}",
                "-utreaty",
                parts.path[1:],
            ]
        )
        self.process = subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=ENV | {"MYSQL_PWD": "treaty"}
        )
        self.lock = threading.Lock()

    def __call__(self, sql):
        with self.lock:
            print(sql + ";\nSELECT 'end of rows';", file=self.process.stdin, flush=True)
            rows = []
            while (line := self.process.stdout.readline()) != "end of rows\n":
                assert line, "failed: " + sql
                rows.append(tuple(line[:-1].split("\t")))
            return rows


class World:
    def __init__(self, build):
        self.build = os.path.abspath(build)
        self.folder = tempfile.mkdtemp(prefix="treaty-clients-")
        os.chmod(self.folder, 0o755)  # under root, the databases run as other users
        atexit.register(shutil.rmtree, self.folder, ignore_errors=True)
        self.service_port = free_port()
        self.service_url = f"http://127.0.0.1:{self.service_port}"
        self.peer, self.stranger = Peer(), Peer()
        self.nowhere = f"http://127.0.0.1:{free_port()}"
        self.proxy_ports = {"postgresql": free_port(), "mysql": free_port()}
        self.proxies = {}
        self.make_certificates()
        self.start_databases()
        self.tc = Coordinator(self, "tc").start().ready()
        with open(self.folder + "/token", "w") as f:
            print(self.tc.service_token(), file=f)

    def make_certificates(self):
        """ca.pem, and both.pem: one key and certificate for the server and its clients."""

        def make(name, *more):
            subprocess.run(
                [
                    "openssl",
                    "req",
                    "-x509",
                    "-newkey",
                    "ec",
                    "-pkeyopt",
                    "ec_paramgen_curve:P-256",
                    "-nodes",
                    "-subj",
                    "/CN=" + name,
                    "-keyout",
                    name + ".pem",
                    "-out",
                    name + ".pem",
                    *more,
                ],
                cwd=self.folder,
                check=True,
                capture_output=True,
            )

        make("ca", "-addext", "keyUsage=keyCertSign")
        make(
            "both",
            "-CA",
            "ca.pem",
            "-addext",
            "basicConstraints=CA:FALSE",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-addext",
            "extendedKeyUsage=serverAuth,clientAuth",
        )

    def start_databases(self):
        servers = subprocess.Popen(
            [ROOT + "/scripts/servers", "run", self.folder + "/db", str(os.getpid())],
            stdout=subprocess.PIPE,
            stdin=subprocess.DEVNULL,
            text=True,
            env=os.environ
            | {"TREATY_TEMPLATES": ROOT + "/build/server-templates", "SERVERS_PRELOAD": "pg_stat_statements"},
            start_new_session=True,
        )
        atexit.register(lambda: (servers.terminate(), servers.wait()))
        words = servers.stdout.read().split()
        assert words[-1:] == ["ready"], "the databases did not start"
        self.urls = {urlsplit(url).scheme: url for url in words if "://" in url}
        self.sql = {db: Shell(url) for db, url in self.urls.items()}
        self.sql["sqlite"] = self.sqlite
        for run in self.sql.values():
            for table in TABLES:
                run(table)
        # Ends the caller's transaction as a deadlock does.
        self.sql["mysql"](
            "DELIMITER //\nCREATE PROCEDURE deadlock() BEGIN ROLLBACK; SIGNAL SQLSTATE '40001'; END//\n"
            "DELIMITER ;\nDO 0"
        )

    def sqlite(self, sql):
        db = sqlite3.connect(self.folder + "/sqlite.db", timeout=LIMIT_S, isolation_level=None)
        try:
            return [tuple(map(str, row)) for row in db.execute(sql)]
        finally:
            db.close()

    def proxy_url(self, db):
        port = urlsplit(self.urls[db]).port
        return self.urls[db].replace(f":{port}/", f":{self.proxy_ports[db]}/")

    def need_proxy(self, db):
        if db not in self.proxies:
            port = self.proxy_ports[db]
            self.proxies[db] = (
                Process(
                    [
                        self.build + "/bin/treaty",
                        "proxy",
                        "--listen",
                        f"{db}://127.0.0.1:{port}",
                        "--database",
                        self.urls[db],
                        "--application",
                        "cases-" + db,
                        VERSION_COLUMNS,
                        "--coordinator",
                        f"tcp://127.0.0.1:{self.tc.agents}",
                    ],
                    f"{self.folder}/proxy-{db}.log",
                )
                .start()
                .listening(port)
            )

    @cached_property
    def mortal(self):
        """A coordinator that cases may kill, and a token for it."""
        tc = Coordinator(self, "mortal").start().ready()
        return tc, tc.service_token()

    @cached_property
    def secure(self):
        """The URL of a coordinator that requires mutual TLS, and a token for it."""
        ca, both = self.folder + "/ca.pem", self.folder + "/both.pem"
        tc = Coordinator(self, "secure", "--http-tls-cert", both, "--http-tls-key", both, "--http-tls-client-ca", ca)
        tc.url, tc.tls = tc.url.replace("http", "https"), ssl.create_default_context(cafile=ca)
        tc.tls.load_cert_chain(both)
        return tc.url, tc.start().ready().service_token()

    @cached_property
    def misnamed(self):
        """The URL of a server whose certificate is trusted, but is not for its address."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.folder + "/ca.pem")
        return Peer(context).url

    @cached_property
    def group(self):
        """Two nodes on a PostgreSQL store, and a token for them."""
        self.sql["postgresql"]("CREATE DATABASE store")
        store = self.urls["postgresql"].rsplit("/", 1)[0] + "/store"
        a, b = (
            Coordinator(self, "node-" + name, "--node", name, "--store", store, "--coordinator", "orders:1")
            for name in "ab"
        )
        token = a.start().ready().service_token()
        return [a, b.start()], token

    def service_env(self):
        return {
            "PORT": str(self.service_port),
            "PEERS": self.peer.url,
            "TREATY_COORDINATOR_URL": self.tc.url,
            "TREATY_TOKEN_FILE": self.folder + "/token",
            "TREATY_CA_FILE": self.folder + "/ca.pem",
            "TREATY_CERT": self.folder + "/both.pem",
            "SQLITE_PATH": self.folder + "/sqlite.db",
            **{db.upper() + "_URL": url for db, url in self.urls.items()},
            **{db.upper() + "_PROXY_URL": self.proxy_url(db) for db in self.urls},
        }
