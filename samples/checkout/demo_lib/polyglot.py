"""The checkout with the services of ../polyglot, each behind its own treaty-proxy."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from urllib.parse import urlsplit

from agent_link import POINTS, AgentLink
from lossy import LossyProxy
from ports import free_port
from stack import HERE, Process, Stack, ask

SERVICES = ("order", "user", "goods")


def folder_of(build: str) -> str:
    return os.path.join(os.path.dirname(build), "polyglot")


def install(build: str, wallet: str = "go") -> None:
    if not os.path.exists(os.path.join(build, "bin/treaty-proxy")):
        sys.exit(f"demo: there is no treaty-proxy in {build}; `make demo SERVICES=polyglot` builds it")
    installer = subprocess.Popen(
        [sys.executable, os.path.join(HERE, "../polyglot/install"), folder_of(build), wallet], start_new_session=True
    )
    try:
        if installer.wait():
            sys.exit("demo: the services could not be installed")
    except KeyboardInterrupt:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(installer.pid, signal.SIGKILL)
        installer.wait()
        raise


class Pod(Process):
    """A service and its sidecar. kill() ends both, as the loss of their machine would."""

    def __init__(self, name: str, argv: list[str], log: str, url: str, sidecar: Process) -> None:
        super().__init__(name, argv, log, lambda: ask("GET", url + "/audit")[0] == 200)
        self.sidecar = sidecar

    def start(self) -> None:
        if self.sidecar.popen is None or self.sidecar.popen.poll() is not None:
            self.sidecar.start()
        super().start()

    def kill(self) -> None:
        self.sidecar.kill()
        self.kill_service()

    def kill_service(self) -> None:
        super().kill()


class PolyglotStack(Stack):
    """Phase two runs in the proxies, so its breakpoints are in their links to treatyd."""

    services: tuple[str, ...] = SERVICES
    wallet = "Go"

    def start(self) -> None:
        print("demo: starting PostgreSQL, MariaDB, treatyd, three proxies and three services", flush=True)
        servers = self.start_servers("db")
        subprocess.run(["psql", "-qX", servers["postgresql"], "-c", "CREATE DATABASE goods"], check=True)
        self.dsn = {
            "order": servers["postgresql"],
            "user": servers["mariadb"],
            "goods": servers["postgresql"].rsplit("/", 1)[0] + "/goods",
        }
        ports = {name: free_port() for name in SERVICES}
        self.url = {name: f"http://127.0.0.1:{port}" for name, port in ports.items()}
        self.lossy = LossyProxy(ports["user"])
        sagas = self.url["order"] + "/saga/"
        self.start_treatyd([*self.heartbeat_options(), "--http-targets", sagas])
        for name in SERVICES:
            made = self.treaty("token", "create", name, "--scope", "service", "--out", f"{self.dir}/{name}.token")
            if made.returncode:
                raise RuntimeError(made.stdout)
        self.links = {name: AgentLink(urlsplit(self.agents).port) for name in SERVICES}
        for name in SERVICES:
            port = free_port()
            proxy = self.proxy(name, f"{name}-proxy", port, self.links[name].address)
            self.processes[proxy.name] = proxy
            self.processes[name] = self.pod(name, ports[name], proxy, port)
            self.processes[name].start()
        self.fill()

    def pod(self, service: str, port: int, proxy: Process, proxy_port: int) -> Pod:
        return Pod(
            service,
            [*self.command(service, proxy_port), "--port", str(port)],
            f"{self.dir}/{service}.log",
            self.url[service],
            proxy,
        )

    def proxy(self, service: str, name: str, port: int, coordinator: str) -> Process:
        metrics = f"127.0.0.1:{free_port()}"
        return Process(
            name,
            [
                os.path.join(self.build, "bin/treaty"),
                "proxy",
                "--listen",
                f"{urlsplit(self.dsn[service]).scheme}://127.0.0.1:{port}",
                "--database",
                self.dsn[service],
                "--coordinator",
                coordinator,
                "--application",
                service,
                "--metrics-listen",
                metrics,
            ],
            f"{self.dir}/{name}.log",
            lambda: ask("GET", f"http://{metrics}/readyz")[0] == 200,
        )

    def variables(self, service: str) -> list[str]:
        """A callee needs the coordinator too, for its receipts."""
        token = f"{self.dir}/{service}.token"
        return [f"TREATY_COORDINATOR_URL={self.url['treatyd']}", f"TREATY_TOKEN_FILE={token}"]

    def command(self, service: str, proxy_port: int) -> list[str]:
        home = os.path.join(folder_of(self.build), service)
        db = urlsplit(self.dsn[service])
        return [
            "env",
            *self.variables(service),
            *{
                "order": [
                    f"PGPORT={proxy_port}",
                    f"PGUSER={db.username}",
                    f"PGDATABASE={db.path[1:]}",
                    f"GOODS_URL={self.url['goods']}",
                    f"USER_URL=http://127.0.0.1:{self.lossy.port}",
                    f"ORDER_URL={self.url['order']}",
                    f"PYTHONPATH={home}",
                    home + "/env/bin/python",
                    "-m",
                    "order",
                ],
                "user": [
                    f"DATABASE_DSN={db.username}:{db.password}@tcp(127.0.0.1:{proxy_port}){db.path}",
                    home + "/user",
                ],
                "goods": [
                    f"DATABASE_URL=postgresql://{db.username}@127.0.0.1:{proxy_port}{db.path}",
                    "node",
                    home + "/main.js",
                ],
            }[service],
        ]

    def use(self, mode: str) -> None:
        self.mode = mode

    def describe(self) -> str:
        return (
            f"order in Django on PostgreSQL, user in {self.wallet} on MariaDB, goods in Node.js on "
            "PostgreSQL, each behind a treaty-proxy"
        )

    @contextlib.contextmanager
    def another(self, name: str) -> Iterator[None]:
        """A second proxy for the service's database, which can take over phase two."""
        second = self.proxy(name, f"{name}-proxy-2", free_port(), self.agents)
        self.processes[second.name] = second
        try:
            second.start()
            yield
        finally:
            self.clean = second.stop(60) and self.clean
            del self.processes[second.name]

    @contextlib.contextmanager
    def frozen(self, name: str) -> Iterator[None]:
        with super().frozen(name), super().frozen(f"{name}-proxy"):
            yield
            self.links[name].release("phase two")  # the proxy wakes up to these commands

    def holds(self, service: str) -> list[dict[str, str]]:
        return self.links[service].holding() + super().holds(service)

    def arm(self, service: str, point: str) -> None:
        if point in POINTS:
            self.links[service].arm(point)
        else:
            super().arm(service, point)

    def go_on(self, service: str, point: str) -> None:
        if point in POINTS:
            self.links[service].release(point)
        else:
            super().go_on(service, point)


class JavaWalletStack(PolyglotStack):
    """The same, with ../polyglot/user-java as the wallet."""

    wallet = "Java"

    def pod(self, service: str, port: int, proxy: Process, proxy_port: int) -> Pod:
        if service != "user":
            return super().pod(service, port, proxy, proxy_port)
        db = urlsplit(self.dsn[service])
        pod = Pod(
            service,
            [
                "env",
                *self.variables(service),
                f"SERVER_PORT={port}",
                f"SPRING_DATASOURCE_URL=jdbc:mariadb://127.0.0.1:{proxy_port}{db.path}",
                f"SPRING_DATASOURCE_USERNAME={db.username}",
                f"SPRING_DATASOURCE_PASSWORD={db.password}",
                "java",
                "-XX:TieredStopAtLevel=1",
                "-XX:+UseSerialGC",  # it restarts often
                "-Dcom.zaxxer.hikari.aliveBypassWindowMs=0",  # so does its proxy: test each pooled connection
                "-jar",
                os.path.join(folder_of(self.build), "user-java/target/wallet-1.jar"),
            ],
            f"{self.dir}/{service}.log",
            self.url[service],
            proxy,
        )
        pod.clean_status = 128 + signal.SIGTERM  # a JVM's, after an orderly shutdown
        return pod
