"""The servers of receipt_cases.py: services that ask for receipts, a gateway between them, and nginx."""

import http.client
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import cache, cached_property
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from cases import Service, unique
from queue_cases import service_with
from world import LIMIT_S, Mock, Process, Relay, free_port

Response = tuple[int, dict[str, Any], bytes]
# It gets a function that forwards the request, and returns the response, or None to close the connection.
Fault = Callable[[Callable[[], Response]], Response | None]

BAD_GATEWAY: Response = 502, {}, b"{}"
HOP_HEADERS = {"connection", "content-length", "content-type", "date", "host", "http2-settings", "keep-alive"}
HOP_HEADERS |= {"accept-encoding", "server", "transfer-encoding", "upgrade"}


def exchange(url: str, body: bytes, headers: Mapping[str, str], method: str = "POST") -> Response:
    """The response's header names are in lower case. A cut body gets a Content-Length that cuts it again."""

    def end_to_end(pairs: Any) -> dict[str, Any]:
        return {name.lower(): value for name, value in pairs.items() if name.lower() not in HOP_HEADERS}

    parts = urlsplit(url)
    with closing(http.client.HTTPConnection(parts.netloc, timeout=LIMIT_S)) as connection:
        target = url.partition(parts.netloc)[2]
        connection.request(method, target, body or None, end_to_end(headers) | {"Content-Type": "application/json"})
        response = connection.getresponse()
        try:
            return response.status, end_to_end(response.headers), response.read()
        except http.client.IncompleteRead, ConnectionError:
            return response.status, end_to_end(response.headers) | {"Content-Length": 100}, b" "


class Gateway(Mock):
    """Forwards requests from one service to another. `requests` has the headers of each path's last request."""

    def __init__(self) -> None:
        super().__init__()
        self.routes: dict[str, tuple[str, Fault, dict[str, str]]] = {}
        self.requests: dict[str, Any] = {}

    def to(self, url: str, fault: Fault = lambda forward: forward(), prefix: str = "", **headers: str) -> str:
        path = f"{prefix}/{unique()}"
        self.routes[path] = url, fault, headers
        return str(self.url + path)

    def answer(self, request: Any, body: bytes) -> Response | None:
        path, mark, query = request.path.partition("?")
        url, fault, more = self.routes[path]
        self.requests[self.url + path] = request.headers
        headers, method = dict(request.headers) | more, request.command
        return fault(lambda: exchange(url + mark + query, body, headers, method))


class Switch(Relay):
    """The services' way to a coordinator. A `token` replaces theirs."""

    token = None

    def answer(self, request: Any, body: bytes) -> Any:
        if self.token:
            request.headers.replace_header("Authorization", "Bearer " + self.token)
        return super().answer(request, body)


class Services:
    """`shop` and `wallet` start at their first use. They list the gateway and nginx."""

    def __init__(self, s: Service) -> None:
        self.s, self.gateway, self.switch, self.nginx_port = s, Gateway(), Switch(s.tc), free_port()
        self.nginx_url = f"http://127.0.0.1:{self.nginx_port}"
        self.env = {
            "TREATY_COORDINATOR_URL": self.switch.url,
            "TREATY_NO_RECEIPTS": f"exempt.Wallet/Pay, {self.gateway.url}/exempt,{s.world.peer.url}/exempt",
            "PEERS": f"{self.gateway.url},{s.world.peer.url},{self.nginx_url}",
        }

    @cached_property
    def shop(self) -> Service:
        return self.s.cleanup.enter_context(service_with(self.s, "shop", self.env))

    @cached_property
    def wallet(self) -> Service:
        return self.s.cleanup.enter_context(service_with(self.s, "wallet", self.env))

    def replicas_behind_nginx(self, count: int) -> dict[int, Process]:
        """Returns them by port. nginx repeats a POST here as it repeats a PUT by default."""
        first, folder = self.s.world.service, Path(self.s.world.folder, f"nginx-{self.nginx_port}")
        replicas = {
            port: Process(first.argv, f"{first.log}.{port}", first.env | self.env | {"PORT": str(port)}).start()
            for port in [free_port() for _ in range(count)]
        }
        servers = "".join(f"server 127.0.0.1:{port} max_fails=0;" for port in replicas)
        paths = "".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        folder.mkdir()
        (folder / "nginx.conf").write_text(f"""
            daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
            http {{
                access_log off; {paths}
                upstream wallet {{ {servers} }}
                server {{
                    listen 127.0.0.1:{self.nginx_port};
                    location / {{ proxy_pass http://wallet; proxy_next_upstream error timeout non_idempotent; }}
                }}
            }}""")
        nginx = Process(["/usr/sbin/nginx", "-p", folder, "-c", "nginx.conf"], f"{folder}.log").start()
        for port, process in (replicas | {self.nginx_port: nginx}).items():
            self.s.cleanup.callback(process.listening(port).kill)
        return replicas


services_of = cache(Services)
