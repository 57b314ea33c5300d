"""Throwaway service registries on loopback ports, for this sample and for Treaty's tests.

Each reads its entries the way Seata's client does, without any code of treatyd.
"""

import atexit
import base64
import http.client
import json
import os
import subprocess
import sys
import time
from typing import Any

SOURCE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../..")
sys.path.append(os.path.join(SOURCE, "samples/checkout/demo_lib"))
from ports import free_port  # noqa: E402

PASSWORD = "s3cret&=pass+word"


def installed(program: str) -> str:
    prefix = subprocess.check_output([SOURCE + "/scripts/conda", "prefix", "registries"], text=True)
    return os.path.join(prefix.strip(), "bin", program)


class Registry:
    """A server process that requires a password for writing. `url` is for treatyd."""

    url: str
    command: list[str]

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.port = free_port()
        os.makedirs(folder)

    def start(self) -> None:
        with open(self.folder + "/log", "ab") as log:
            self.process = subprocess.Popen(self.command, cwd=self.folder, stdout=log, stderr=log)
        atexit.register(self.kill)
        deadline = time.monotonic() + 120
        while True:
            try:
                self.prepare()
                return
            except (OSError, http.client.HTTPException) as error:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"no registry; see {self.folder}/log") from error
                time.sleep(0.1)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def prepare(self) -> None:
        """Sets up the accounts. Raises OSError while the server is starting."""
        raise NotImplementedError

    def listed(self, cluster: str) -> list[str]:
        """The addresses that a client finds, as HOST:PORT."""
        raise NotImplementedError

    def request(self, method: str, path: str, body: object, headers: dict[str, str]) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
        finally:
            connection.close()
        if response.status != 200:
            raise OSError(f"{path}: {response.status} {text!r}")
        return json.loads(text) if text else None


class Redis(Registry):
    def __init__(self, folder: str) -> None:
        super().__init__(folder)
        self.url = f"redis://127.0.0.1:{self.port}/3"
        self.command = [
            "redis-server",
            "--bind",
            "127.0.0.1",
            "--port",
            str(self.port),
            "--save",
            "",
            "--requirepass",
            PASSWORD,
        ]

    def call(self, *words: str) -> str:
        done = subprocess.run(
            ["redis-cli", "-e", "-p", str(self.port), "-n", "3", *words],
            env=os.environ | {"REDISCLI_AUTH": PASSWORD},
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode != 0:
            raise OSError(done.stderr)
        return done.stdout.strip()

    def prepare(self) -> None:
        self.call("PING")

    def listed(self, cluster: str) -> list[str]:
        return sorted(key.split("_")[1] for key in self.call("KEYS", f"registry.redis.{cluster}_*").split())


class Consul(Registry):
    def __init__(self, folder: str) -> None:
        super().__init__(folder)
        self.url = f"consul://127.0.0.1:{self.port}"
        with open(folder + "/consul.json", "w", encoding="ascii") as file:
            json.dump(
                {
                    "bind_addr": "127.0.0.1",
                    "client_addr": "127.0.0.1",
                    "log_level": "warn",
                    "disable_update_check": True,
                    "connect": {"enabled": False},
                    "ports": {
                        "http": self.port,
                        "server": free_port(),
                        "serf_lan": free_port(),
                        "serf_wan": -1,
                        "dns": -1,
                        "grpc": -1,
                    },
                    "primary_datacenter": "dc1",
                    "acl": {
                        "enabled": True,
                        "default_policy": "deny",
                        "tokens": {"master": PASSWORD, "agent": PASSWORD},
                    },
                },
                file,
            )
        self.command = [installed("consul"), "agent", "-dev", "-config-file=consul.json"]

    def call(self, method: str, path: str) -> Any:
        return self.request(method, "/v1/" + path, None, {"X-Consul-Token": PASSWORD})

    def prepare(self) -> None:
        self.call("GET", "acl/tokens")

    def listed(self, cluster: str) -> list[str]:
        return sorted(
            f"{entry['Service']['Address']}:{entry['Service']['Port']}"
            for entry in self.call("GET", f"health/service/{cluster}?tag=services&passing")
        )


class Etcd(Registry):
    """Seata's client cannot log in to etcd, so `secured` is for tests of treatyd alone."""

    def __init__(self, folder: str, secured: bool = False) -> None:
        super().__init__(folder)
        self.secured = secured
        self.url = f"etcd://{'root@' if secured else ''}127.0.0.1:{self.port}"
        clients, peers = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{free_port()}"
        self.command = [
            installed("etcd"),
            "--data-dir=data",
            "--initial-cluster=default=" + peers,
            "--listen-client-urls=" + clients,
            "--advertise-client-urls=" + clients,
            "--listen-peer-urls=" + peers,
            "--initial-advertise-peer-urls=" + peers,
            "--heartbeat-interval=20",
            "--election-timeout=100",
            "--bcrypt-cost=4",
        ]

    def call(self, path: str, body: object) -> Any:
        headers = {}
        if self.secured:
            login = {"name": "root", "password": PASSWORD}
            headers["Authorization"] = self.request("POST", "/v3/auth/authenticate", login, {})["token"]
        return self.request("POST", "/v3/" + path, body, headers)

    def prepare(self) -> None:
        self.request("GET", "/health", None, {})
        if self.secured and not os.path.exists(self.folder + "/secured"):
            for path, body in (
                ("user/add", {"name": "root", "password": PASSWORD}),
                ("role/add", {"name": "root"}),
                ("user/grant", {"user": "root", "role": "root"}),
                ("enable", {}),
            ):
                self.request("POST", "/v3/auth/" + path, body, {})
            os.mkdir(self.folder + "/secured")

    def entries(self, cluster: str) -> list[dict[str, str]]:
        first = f"registry-seata-{cluster}".encode()
        found = self.call(
            "kv/range",
            {"key": base64.b64encode(first).decode(), "range_end": base64.b64encode(first + b"\xff").decode()},
        )
        return list(found.get("kvs", []))

    def listed(self, cluster: str) -> list[str]:
        return sorted(base64.b64decode(entry["value"]).decode() for entry in self.entries(cluster))
