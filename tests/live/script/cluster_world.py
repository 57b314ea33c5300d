"""Throwaway database servers and cluster nodes, for the tests cluster_*.py.

Their first arguments are SOURCE_DIR TREATYD TREATY. Everything that is started here
ends with the test, and a failure prints the nodes' logs.
"""

import atexit
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time

from fixture import Treatyd, World, check, output, select_cases, until

source, treatyd, treaty = sys.argv[1:4]
LEASE_S = 1
# In memory if there is room, because a slow fsync would outlast the lease.
folder = tempfile.mkdtemp(
    prefix="treaty-cluster-",
    dir="/dev/shm" if os.path.isdir("/dev/shm") and shutil.disk_usage("/dev/shm").free > 2 << 30 else None,
)
os.chmod(folder, 0o711)
atexit.register(shutil.rmtree, folder, ignore_errors=True)
nodes = []
participant = World(treatyd, treaty)
atexit.register(os.rmdir, participant.folder)
shop = participant.url
TARGETS = f"--http-targets={shop}/"


def write_secret(path, text, mode=0o600):
    with open(path, "w", encoding="ascii") as file:
        file.write(text + "\n")
    os.chmod(path, mode)
    return path


class Servers:
    """A folder of scripts/servers."""

    def __init__(self, name):
        self.folder = os.path.join(folder, name)
        os.makedirs(self.folder)

    def start(self, kind):
        """Returns the port."""
        process = subprocess.Popen(
            [os.path.join(source, "scripts/servers"), "run", self.folder, str(os.getpid()), kind],
            stdout=subprocess.PIPE,
            text=True,
        )
        atexit.register(process.wait)
        atexit.register(process.terminate)
        with process.stdout as said:
            check(kind + " starts", said.read().endswith("ready\n"))
        return self.port(kind)

    def do(self, command, *more):
        return output(os.path.join(source, "scripts/servers"), command, self.folder, *more)

    def port(self, name):
        with open(f"{self.folder}/{name}.port", encoding="ascii") as file:
            return int(file.read())


class Node(Treatyd):
    def __init__(self, name, store, *flags, env=None):
        super().__init__(
            treatyd,
            tempfile.mkdtemp(prefix=name, dir=folder),
            f"--node={name}",
            f"--store={store}",
            "--coordinator=orders:1",
            f"--lease={LEASE_S}s",
            "--store-timeout=2s",
            TARGETS,
            *flags,
            env=env,
        )
        self.name, self.store = name, store
        nodes.append(self)
        self.start()

    def refuses(self, words):
        until(f"{self.name} exits or leads", lambda: not self.runs() or self.leads())
        check(f"{self.name} refuses: {words}", self.process.poll() == 1 and words in self.log_text())

    def api(self, path, body=None):
        """Repeats the request until the cluster's leader serves it. With so short a lease,
        a busy machine may cause a failover at any time."""

        def attempt():
            node = next((n for n in nodes if n.store == self.store and n.leads()), self)
            status, text = node.request("/api/v1/" + path, body)
            check(path, status in (0, 200, 201, 202, 307, 401, 503), status, text)
            return status // 100 == 2 and json.loads(text)

        return until(f"{self.name} serves {path}", attempt)

    def commit(self, xid):
        self.api(f"transactions/{xid}/commit", {})
        until("it is committed", lambda: self.committed(xid))

    def committed(self, xid):
        return self.api("transactions/" + xid)["status"] == "Committed"

    def begin(self):
        """A transaction that is in the store, because it has a branch; its xid."""
        xid = self.api("transactions", {"name": "pay", "timeout_ms": 600000})["xid"]
        self.api(
            f"transactions/{xid}/branches", {"mode": "TCC", "confirm": shop + "/confirm", "cancel": shop + "/cancel"}
        )
        return xid


def leader(*among):
    return until("a node leads", lambda: next((n for n in among if n.leads()), None))


def cluster(names, store, *flags):
    """Its nodes, once the first one leads and the others stand by."""
    first = leader(Node(names[0], store, *flags))
    others = [Node(name, store, *flags) for name in names[1:]]
    for node in others:
        node.says("standing by")
    return [first, *others]


def check_replica_wait(members, read_epoch):
    """With the replica down: every node names the cause, and none takes over."""
    for node in members:
        node.says("commits wait for a synchronous replica")
    epoch, logs = read_epoch(), [len(node.log_text()) for node in members]
    for node in members:
        until(
            "the wait outlasts several leases, and store_timeout",
            lambda node=node: node.metric("treaty_group_replica_wait_seconds") >= 3 * LEASE_S,
        )
        check("treaty group names the cause", "waiting for a synchronous replica" in node.cli("group"))
    check("the epoch stays", read_epoch() == epoch)
    for node, start in zip(members, logs, strict=True):
        check(node.name + " does not try to take over", node.runs() and "taking over" not in node.log_text()[start:])


def run(*cases, words):
    """Runs the cases that the words select, in order."""
    for case in select_cases(cases, words):
        began = time.monotonic()
        try:
            case()
        except BaseException:
            for node in nodes:
                print(f"---- {node.name}\n{node.log_text()}")
            raise
        while nodes:
            nodes.pop().kill()
        print(f"{case.__name__}: {time.monotonic() - began:.1f} s", flush=True)
