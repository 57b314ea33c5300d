"""Database servers that are copied, replicated and promoted, and the agents in front of them.

The scripts beside this file take SOURCE and BUILD_DIR as their first arguments.
"""

import atexit
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

sys.path.insert(0, str(Path(__file__).parent.parent / "script"))
from fixture import World, check, until
from proxy_world import Proxy, client_command

SOURCE, BUILD = (os.path.abspath(path) for path in sys.argv[1:3])
MYSQL = os.environ.get("SERVERS_MARIADB") == "mysql"
os.environ.pop("TREATY_TEMPLATES", None)  # PostgreSQL servers from one template share their id
FOLDER = Path(tempfile.mkdtemp(prefix="treaty-failover-"))
FOLDER.chmod(0o711)
atexit.register(shutil.rmtree, FOLDER, ignore_errors=True)
tc = World(BUILD + "/bin/treatyd", BUILD + "/bin/treaty")
atexit.register(shutil.rmtree, tc.folder, ignore_errors=True)
tc.start("--retry-first=50ms", "--retry-max=300ms")
# One case uses a key, while the others run without.
tc.api("applications/unused/keys", {})
for keyless in "shop", "reports", "treaty-agent":
    tc.good("key", "revoke", keyless, tc.api(f"applications/{keyless}/keys", {})["key_id"], "--allow-unsigned")
COORDINATOR = f"tcp://127.0.0.1:{tc.agents}"


def attempt(dsn: str, text: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(client_command(dsn), input=text, text=True, capture_output=True, check=False, timeout=120)


class Server:
    """Stopped until start(). With `original`, it has a copy of that stopped server's files."""

    def __init__(self, kind: str, original: "Server | None" = None) -> None:
        self.kind, self.pg = kind, kind == "postgresql"
        self.scheme, self.database = ("postgresql", "postgres") if self.pg else ("mysql", "test")
        self.folder = Path(tempfile.mkdtemp(dir=FOLDER))
        self.data = self.folder / kind / "data"
        self.dsn = self.address = ""
        self.keeper: subprocess.Popen[str] | None = None
        self.data.parent.mkdir()
        atexit.register(self.kill)
        if original:
            subprocess.run(["cp", "-a", original.data, self.data], check=True)
            for name in ("postmaster.pid", "postgresql.auto.conf", "auto.cnf"):
                (self.data / name).unlink(missing_ok=True)
        if not self.pg:
            (self.data.parent / "more.cnf").write_text(
                f"[mysqld]\nserver_id={time.monotonic_ns() % 2**31}\nlog_bin=bin\nsync_binlog=1\n"
                "binlog_format=ROW\nloose_skip_slave_start\n"
                + ("plugin_load_add=semisync_source.so;semisync_replica.so\n" if MYSQL else "")
            )

    def start(self) -> "Server":
        self.keeper = subprocess.Popen(
            [SOURCE + "/scripts/servers", "run", self.folder, str(os.getpid()), self.kind],
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.keeper.stdout
        self.dsn = self.keeper.stdout.readline().split()[1]
        self.address = self.dsn.split("@")[1].split("/")[0]
        return self

    def end(self, how: str) -> None:
        if self.keeper:
            subprocess.run([SOURCE + "/scripts/servers", how, self.folder], check=True)
            self.keeper.terminate()
            self.keeper.wait(90)
            self.keeper = None

    def kill(self) -> None:
        self.end("kill")

    def sql(self, text: str) -> str:
        done = attempt(self.dsn, text)
        check(text, done.returncode == 0, done.stderr)
        return done.stdout.strip()

    def copies(self, n: int) -> list["Server"]:
        """Restarts this server."""
        self.end("stop")
        made = [Server(self.kind, self) for _ in range(n)]
        self.start()
        return made

    def follow(self, primary: "Server") -> None:
        """Starts as a synchronous replica. The primary must be unchanged since the copy."""
        port = primary.address.split(":")[1]
        if self.pg:
            (self.data / "standby.signal").touch()
            (self.data / "postgresql.auto.conf").write_text(
                f"primary_conninfo = 'host=127.0.0.1 port={port} user=treaty'\n"
            )
            self.start()
            primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()")
            until("the replica streams", lambda: primary.sql("SELECT sync_state FROM pg_stat_replication") == "sync")
            return
        source, replica = ("source", "replica") if MYSQL else ("master", "slave")
        file, position = primary.log_position()
        primary.sql(
            f"SET GLOBAL rpl_semi_sync_{source}_wait_point = AFTER_SYNC, "
            f"GLOBAL rpl_semi_sync_{source}_timeout = 600000, "
            f"GLOBAL rpl_semi_sync_{source}_enabled = ON"
        )
        options = (
            f"#_host='127.0.0.1', #_port={port}, #_user='treaty', #_password='treaty', "
            f"#_log_file='{file}', #_log_pos={position}"
        ).replace("#", source)
        self.start().sql(
            f"SET GLOBAL read_only = ON, GLOBAL rpl_semi_sync_{replica}_enabled = ON;"
            + ("CHANGE REPLICATION SOURCE TO source_ssl=1, " if MYSQL else "CHANGE MASTER TO ")
            + options
            + "; START REPLICA"
        )
        until(
            "the replica streams",
            lambda: primary.sql(f"SHOW STATUS LIKE 'Rpl_semi_sync_{source}_clients'").endswith("1"),
        )

    def log_position(self) -> list[str]:
        return self.sql("SHOW BINARY LOG STATUS" if MYSQL else "SHOW MASTER STATUS").split()[:2]

    def promote(self) -> None:
        if self.pg:
            check("the replica is promoted", self.sql("SELECT pg_promote()") == "t")
            return
        until(
            "the relay log is applied",
            lambda: "has read all relay log" in self.sql("SELECT state FROM information_schema.processlist"),
        )
        self.sql("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = OFF")

    def open_accounts(self, n: int) -> "Server":
        self.sql(
            "CREATE TABLE acct (id int PRIMARY KEY, n int); INSERT INTO acct VALUES "
            + ", ".join(f"({i}, 100)" for i in range(n))
        )
        return self

    def balance(self, account: int) -> int:
        return int(self.sql(f"SELECT n FROM acct WHERE id = {account}"))


class Endpoint:
    """Stands for a DNS name: new connections reach .server, and open ones stay where they are."""

    def __init__(self, server: Server) -> None:
        self.server, self.listener = server, socket.create_server(("127.0.0.1", 0))
        self.dsn = server.dsn.replace(server.address, f"127.0.0.1:{self.listener.getsockname()[1]}")
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            near = self.listener.accept()[0]
            try:
                far = socket.create_connection(("127.0.0.1", int(self.server.address.split(":")[1])))
            except OSError:
                near.close()
                continue
            for ends in (near, far), (far, near):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.forward, args=ends, daemon=True).start()

    @staticmethod
    def forward(source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while chunk := source.recv(1 << 16):
                target.sendall(chunk)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def start_proxy(
    servers: list[Server],
    *options: str,
    urls: list[str] | None = None,
    application: str = "shop",
) -> Proxy:
    world = SimpleNamespace(
        dsn={s.scheme: s.dsn for s in servers},
        folder=FOLDER,
        proxy_program=BUILD + "/bin/treaty-proxy",
        coordinator=COORDINATOR,
    )
    proxy = Proxy(world, ("--lock-wait=200ms", "--retries=1", *options), urls or [s.dsn for s in servers])
    proxy.argv[proxy.argv.index("shop")] = application
    proxy.start()
    until("the proxy is connected", lambda: proxy.get("/readyz")[0] == 200)
    return proxy


def begin() -> str:
    return tc.api("transactions", {"name": "transfer", "timeout_ms": 900000})["xid"]


def decide(xid: str, decision: str) -> None:
    tc.api(f"transactions/{xid}/{decision}", {"wait_ms": 0})


def await_end(xid: str) -> str:
    deadline = time.monotonic() + 90
    while (status := tc.status(xid)) not in ("Committed", "Rollbacked"):
        if time.monotonic() > deadline:
            sys.exit("never ended:\n" + tc.good("tx", "show", xid))
        time.sleep(0.05)
    return status
