"""Database servers, a treatyd and proxies, for the tests of treaty-proxy.

    w = ProxyWorld(SOURCE, TREATYD, TREATY, TREATY_PROXY)
    proxy = w.proxy("--require-xid")
    xid = w.begin()
    w.sql(proxy.dsn["mysql"], f"SET treaty_xid = '{xid}'; UPDATE ...")
    w.finish(xid, "rollback")

Everything that is started here ends with the test.
"""

import atexit
import os
import shutil
import signal
import subprocess
import tempfile
import urllib.error
from urllib.parse import urlsplit

from fixture import World, check, free_port, opener, until
from variant import native_options

KINDS = ("postgresql", "mysql")


def with_port(dsn, port):
    url = urlsplit(dsn)
    return url._replace(netloc=f"{url.netloc.rpartition(':')[0]}:{port}").geturl()


def client_command(dsn):
    """psql or mariadb: reads SQL, prints bare rows, and stops at an error."""
    url = urlsplit(dsn)
    if url.scheme == "postgresql":
        return ["psql", "-qAtXw", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=verbose", dsn]
    return [
        "mariadb",
        "--no-defaults",
        "-Nn",
        "--skip-reconnect",
        "-h",
        url.hostname,
        "-P",
        str(url.port),
        "-u" + url.username,
        "-p" + url.password,
        url.path[1:],
    ]


class Proxy:
    """One treaty-proxy with a listener for each kind of database; it keeps its ports."""

    def __init__(self, world, options, databases):
        kinds = {urlsplit(dsn).scheme for dsn in databases}
        self.ports = {kind: free_port() for kind in KINDS if kind in kinds}
        self.dsn = {kind: with_port(world.dsn[kind], port) for kind, port in self.ports.items() if kind in world.dsn}
        self.http = free_port()
        self.log_path = os.path.join(world.folder, f"proxy-{self.http}.log")
        self.argv = [
            world.proxy_program,
            "--coordinator",
            world.coordinator,
            "--application",
            "shop",
            f"--metrics-listen=127.0.0.1:{self.http}",
            *(f"--listen={k}://127.0.0.1:{port}" for k, port in self.ports.items()),
            *(word for dsn in databases for word in ("--database", dsn)),
            *options,
        ]
        self.process = None
        atexit.register(self.stop, signal.SIGKILL)

    def start(self, **popen):
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(self.argv, stderr=log, **popen)
        until("the proxy is ready", lambda: "proxy ready" in self.log() or self.process.poll() is not None)
        check("the proxy runs", self.process.poll() is None, self.log())
        return self

    def stop(self, how=signal.SIGTERM):
        """Returns its exit status."""
        if not self.process:
            return None
        self.process.send_signal(how)
        return self.process.wait(90)

    def log(self):
        with open(self.log_path, encoding="utf-8", errors="replace") as log:
            return log.read()

    def get(self, path):
        """The status and the text of a page of its metrics listener."""
        try:
            with opener.open(f"http://127.0.0.1:{self.http}{path}", timeout=90) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def metric(self, name, **labels):
        """The sum of the samples that have these labels."""
        return sum(
            int(line.split()[-1])
            for line in self.get("/metrics")[1].splitlines()
            if line.startswith((name + "{", name + " "))
            and all(f'{key}="{value}"' in line for key, value in labels.items())
        )

    def resident_kb(self):
        """Its heap and stacks, without the pages of the program itself."""
        with open(f"/proc/{self.process.pid}/status", encoding="ascii") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("RssAnon"))


class ProxyWorld:
    def __init__(self, source, treatyd, treaty, proxy_program, kinds=KINDS):
        self.source, self.proxy_program, self.kinds = source, proxy_program, kinds
        self.folder = tempfile.mkdtemp(prefix="treaty-proxy-")
        os.chmod(self.folder, 0o711)  # the servers run as users of their own
        atexit.register(shutil.rmtree, self.folder, ignore_errors=True)
        self.tc = World(treatyd, treaty)
        atexit.register(shutil.rmtree, self.tc.folder, ignore_errors=True)
        self.coordinator = f"tcp://127.0.0.1:{self.tc.agents}"
        self.servers = None
        atexit.register(self.stop_servers)
        self.dsn = self.start_servers()
        self.tc.start()

    def start_servers(self):
        """Also after stop_servers(), with the same data and ports."""
        names = [kind.replace("mysql", "mariadb") for kind in self.kinds]
        self.servers = subprocess.Popen(
            [self.source + "/scripts/servers", "run", self.folder + "/servers", str(os.getpid()), *names],
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | {"TREATY_TEMPLATES": os.path.abspath(self.source + "/build/server-templates")},
        )
        dsns = {kind: self.servers.stdout.readline().split()[1] for kind in self.kinds}
        check("the servers are up", self.servers.stdout.readline() == "ready\n")
        return dsns

    def stop_servers(self):
        if self.servers:
            self.servers.terminate()
            self.servers.wait(90)

    def proxy(self, *options, databases=None, **popen):
        return Proxy(self, options, databases or list(self.dsn.values())).start(**popen)

    def attempt(self, dsn, text):
        return subprocess.run(client_command(dsn), input=text, text=True, capture_output=True, check=False, timeout=90)

    def sql(self, dsn, text):
        done = self.attempt(dsn, text)
        check(text, done.returncode == 0, done.stderr)
        return done.stdout.strip()

    def install_capture(self, admin_dsn, *options):
        self.tc.good("at", "install", admin_dsn, *native_options(self.tc.program), *options)

    def begin(self, name="test"):
        return self.tc.api("transactions", {"name": name, "timeout_ms": 600000})["xid"]

    def finish(self, xid, decision):
        """Commits or rolls back, and waits for phase two."""
        self.tc.decide(xid, decision)
        until(f"phase two of {xid}", lambda: self.tc.status(xid) in ("Committed", "Rollbacked"))
