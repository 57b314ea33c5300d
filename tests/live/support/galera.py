#!/usr/bin/env python3
"""Three MariaDB servers that are one Galera cluster, for tests; thrown away.

usage: galera.py run DIR PID       start them, and end them as soon as PID is gone or
                                   this process is told to end. Prints a line for each,
                                   `galera1 mysql://treaty:treaty@127.0.0.1:PORT/test`,
                                   and `ready`
       galera.py kill DIR N        kill -9 of the N-th (1 to 3)
       galera.py again DIR N       start it again; it fetches what it missed

In Python: Cluster below, whose nodes may live in network namespaces. Run by root the
servers are the user mysql's. TREATY_TEMPLATES=DIR keeps a copy of a fresh data folder
there.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
import uuid
from dataclasses import dataclass, field
from pathlib import Path
from random import randrange

LIMIT_S = 180
PROVIDERS = ("/usr/lib/galera/libgalera_smm.so", "/usr/lib64/galera-4/libgalera_smm.so")
READY = "Synchronized with group, ready for connections"
# The user may do everything, as that of scripts/servers.
INIT = """\
CREATE DATABASE IF NOT EXISTS test CHARACTER SET utf8mb4;
CREATE USER IF NOT EXISTS treaty@'%' IDENTIFIED BY 'treaty';
GRANT ALL ON *.* TO treaty@'%' WITH GRANT OPTION;
"""
SETTINGS = """\
[mariadbd]
datadir={home}/data
socket={home}/sock
pid-file={home}/server.pid
log-error={home}/log.err
tmpdir={home}
port={sql}
bind-address={address}
skip-name-resolve
max_connections=300
character-set-server=utf8mb4
binlog_format=ROW
innodb_autoinc_lock_mode=2
innodb_flush_log_at_trx_commit=1
innodb_buffer_pool_size=64M
innodb_log_file_size=32M
wsrep_on=ON
wsrep_provider={provider}
wsrep_cluster_name=treaty
wsrep_cluster_address=gcomm://{group}
wsrep_node_name={name}
wsrep_node_address={address}:{gcs}
wsrep_sst_method=rsync
wsrep_sst_receive_address={address}:{sst}
wsrep_provider_options="gmcast.listen_addr=tcp://{address}:{gcs};\
ist.recv_addr={address}:{ist};gcache.size=64M;{options}"
"""


def free_ports(count: int) -> list[int]:
    """None that somebody listens on, nor one that a client may be given."""
    taken = set()
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        for line in Path(table).read_text(encoding="ascii").splitlines()[1:]:
            taken.add(int(line.split()[1].rsplit(":", 1)[1], 16))
    ports: list[int] = []
    while len(ports) < count:
        port = randrange(12000, 32000)
        if port not in taken and port not in ports:
            ports.append(port)
    return ports


def as_mysql(argv: list[str]) -> list[str]:
    return ["runuser", "-u", "mysql", "--", *argv] if os.getuid() == 0 else argv


def own(folder: Path) -> None:
    if os.getuid() == 0:
        subprocess.run(["chown", "-R", "mysql:", str(folder)], check=True)


def is_alive(pid: int) -> bool:
    try:
        state = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8")
    except OSError:
        return False
    return state.rsplit(")", 1)[1].split()[0] not in "ZX"


@dataclass
class Node:
    """One server. `inside` are words in front of its command, as `ip netns exec a`."""

    home: Path
    address: str = "127.0.0.1"
    inside: list[str] = field(default_factory=list)

    @property
    def port(self) -> int:
        found = re.search(r"^port=(\d+)", (self.home / "my.cnf").read_text(), re.M)
        assert found
        return int(found[1])

    @property
    def dsn(self) -> str:
        return f"mysql://treaty:treaty@{self.address}:{self.port}/test"

    @property
    def pid(self) -> int:
        """0: it does not run."""
        try:
            pid = int((self.home / "server.pid").read_text())
        except OSError, ValueError:
            return 0
        return pid if is_alive(pid) else 0

    def command(self, *more: str) -> list[str]:
        return self.inside + as_mysql(["setsid", "mariadbd", f"--defaults-file={self.home}/my.cnf", *more])

    def position(self) -> str:
        """Up to where it has everything, after a crash, too."""
        log = self.home / "recover.err"
        log.unlink(missing_ok=True)
        subprocess.run(
            self.command("--wsrep-recover", f"--log-error={log}"),
            check=True,
            timeout=LIMIT_S,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        return re.findall(r"Recovered position:? *(\S+)", log.read_text())[-1]

    def start(self, *more: str) -> None:
        """Without waiting for it."""
        for name in ("log.err", "server.pid"):
            (self.home / name).unlink(missing_ok=True)
        with open(self.home / "out", "ab") as out:
            subprocess.Popen(self.command(*more), stdin=subprocess.DEVNULL, stdout=out, stderr=out)

    def await_ready(self) -> None:
        end = time.monotonic() + LIMIT_S
        log = self.home / "log.err"
        while not log.exists() or READY not in log.read_text(errors="replace"):
            if time.monotonic() > end:
                sys.exit(f"{self.home.name} does not start, see {log}")
            time.sleep(0.05)

    def again(self) -> None:
        self.start(f"--wsrep-start-position={self.position()}")
        self.await_ready()

    def kill(self, how: int = signal.SIGKILL) -> None:
        pid = self.pid
        if pid:
            os.kill(pid, how)
        while pid and is_alive(pid):
            time.sleep(0.02)


class Cluster:
    """`places`: for each node its address, and what stands in front of its command.
    `options` are more of wsrep_provider_options."""

    def __init__(self, folder: str, places: list[tuple[str, list[str]]] | None = None, options: str = "") -> None:
        self.folder = Path(folder)
        places = places or [("127.0.0.1", [])] * 3
        self.nodes = [
            Node(self.folder / f"galera{i}", address, inside) for i, (address, inside) in enumerate(places, 1)
        ]
        self.options = options

    def configure(self) -> None:
        provider = next((p for p in PROVIDERS if os.path.exists(p)), None)
        if not provider:
            sys.exit("Galera is not installed (Debian: galera-4)")
        free = free_ports(4 * len(self.nodes))
        ports = [free[i : i + 4] for i in range(0, len(free), 4)]
        group = ",".join(f"{n.address}:{p[1]}" for n, p in zip(self.nodes, ports, strict=True))
        for node, (sql, gcs, ist, sst) in zip(self.nodes, ports, strict=True):
            node.home.mkdir()
            (node.home / "my.cnf").write_text(
                SETTINGS.format(
                    home=node.home,
                    name=node.home.name,
                    address=node.address,
                    sql=sql,
                    gcs=gcs,
                    ist=ist,
                    sst=sst,
                    provider=provider,
                    group=group,
                    options=self.options,
                )
            )

    def make_data(self, data: Path) -> None:
        """Of a cluster of one, that ended in order: who begins with a copy of it has
        hardly anything to fetch."""
        first = self.nodes[0]
        own(self.folder)
        subprocess.run(
            as_mysql(
                [
                    "env",
                    f"TMPDIR={first.home}",
                    "mariadb-install-db",
                    "--no-defaults",
                    f"--datadir={first.home}/data",
                    "--skip-test-db",
                    "--auth-root-authentication-method=normal",
                ]
            ),
            check=True,
            timeout=LIMIT_S,
            stdout=subprocess.DEVNULL,
        )
        init = first.home / "init.sql"
        init.write_text(INIT)
        first.start("--wsrep-new-cluster", f"--init-file={init}")
        first.await_ready()
        first.kill(signal.SIGTERM)
        for name in ("galera.cache", "gvwstate.dat"):
            (first.home / "data" / name).unlink(missing_ok=True)
        shutil.move(first.home / "data", data)

    def start(self) -> None:
        self.folder.mkdir(exist_ok=True)
        if os.getuid() == 0:
            self.folder.chmod(self.folder.stat().st_mode | 0o111)
        self.configure()
        templates = Path(os.environ.get("TREATY_TEMPLATES", self.folder))
        data = templates / f"galera-{os.getuid()}"
        if not data.exists():
            templates.mkdir(parents=True, exist_ok=True)
            mine = templates / f"galera-{uuid.uuid4()}"
            self.make_data(mine)
            try:
                mine.rename(data)
            except OSError:  # somebody else was quicker
                shutil.rmtree(mine)
        for node in self.nodes:
            subprocess.run(["cp", "-a", str(data), str(node.home / "data")], check=True)
        own(self.folder)
        self.nodes[0].start("--wsrep-new-cluster")
        self.nodes[0].await_ready()
        for node in self.nodes[1:]:
            node.start()
        for node in self.nodes[1:]:
            node.await_ready()

    def stop(self) -> None:
        for node in self.nodes:
            node.kill()


def run(folder: str, watched: int) -> None:
    cluster = Cluster(folder)
    for name in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(name, lambda *_: sys.exit(0))
    try:
        cluster.start()
        for node in cluster.nodes:
            print(node.home.name, node.dsn)
        print("ready", flush=True)
        while is_alive(watched):
            time.sleep(0.5)
    finally:
        cluster.stop()


def main() -> None:
    match sys.argv[1:]:
        case ["run", folder, pid]:
            run(folder, int(pid))
        case ["kill", folder, n]:
            Cluster(folder).nodes[int(n) - 1].kill()
        case ["again", folder, n]:
            Cluster(folder).nodes[int(n) - 1].again()
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
