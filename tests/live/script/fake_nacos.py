"""A stand-in for a Nacos server with authentication, since no distribution packages one.

Paths, parameters and replies follow Nacos's source: InstanceController and UserController for
v1, InstanceOpenApiController and UserControllerV3 for v3.
"""

import json
import secrets
import socket
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from fixture import free_port


class FakeNacos:
    """`generation` is the one API that it has; the other's paths get the status `missing`."""

    def __init__(self, generation, missing, password, tls=None):
        self.generation, self.missing, self.password, self.tls = generation, missing, password, tls
        self.port = free_port()
        self.instances, self.tokens = set(), set()
        self.issued, self.connections = [], []
        self.beats = 0
        self.override = None  # (status, text) for all requests but logins
        self.responsive = threading.Event()
        self.responsive.set()

    def start(self):
        nacos = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def serve(self):
                nacos.connections.append(self.connection)
                url = urlsplit(self.path)
                form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
                nacos.responsive.wait()
                status, reply = nacos.answer(self.command, url.path, dict(parse_qsl(url.query + "&" + form)))
                body = (reply if isinstance(reply, str) else json.dumps(reply)).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            do_POST = do_PUT = do_DELETE = serve

            def log_message(self, *args):
                pass

        class Server(ThreadingHTTPServer):
            def handle_error(self, request, client_address):
                """treatyd hangs up on a late or overlong reply."""

        self.server = Server(("127.0.0.1", self.port), Handler)
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def kill(self):
        self.server.shutdown()
        # A child that another thread is just starting has copies of the sockets, so closing is not enough.
        for connection in {self.server.socket, *self.connections}:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self.server.server_close()
        self.instances.clear()
        self.tokens.clear()

    def answer(self, method, path, params):
        v1 = self.generation == 1
        instance_path = "/nacos/v1/ns/instance" if v1 else "/nacos/v3/client/ns/instance"
        if (method, path) == ("POST", "/nacos/v1/auth/users/login" if v1 else "/nacos/v3/auth/user/login"):
            if (params.get("username"), params.get("password")) != ("nacos", self.password):
                return 403, "user not found!"
            token = secrets.token_urlsafe(600)
            self.tokens.add(token)
            self.issued.append(token)
            return 200, {"accessToken": token, "tokenTtl": 18000, "globalAdmin": True, "username": "nacos"}
        if not path.startswith(instance_path):
            return self.missing, {"status": self.missing, "path": path}
        if self.override:
            return self.override[0], self.override[1].format(**params)
        if params.get("accessToken") not in self.tokens:
            return 403, {"status": 403, "error": "Forbidden", "message": "token expired!", "path": path}
        instance = (
            params.get("namespaceId", "public"),
            params.get("groupName", "DEFAULT_GROUP"),
            params["serviceName"],
            params.get("clusterName", "DEFAULT"),
            f"{params['ip']}:{params['port']}",
        )
        success = "ok" if v1 else {"code": 0, "message": "success", "data": "ok"}
        if (
            (method, path) == ("PUT", instance_path + "/beat")
            if v1
            else method == "POST" and params.get("heartBeat") == "true"
        ):
            known = instance in self.instances
            self.beats += known
            if v1:
                return 200, {"clientBeatInterval": 5000, "code": 10200 if known else 20404, "lightBeatEnabled": True}
            return 200, success if known else {"code": 21003, "message": "instance not found", "data": None}
        if path != instance_path or method == "PUT":
            return 405, ""
        (self.instances.add if method == "POST" else self.instances.discard)(instance)
        return 200, success
