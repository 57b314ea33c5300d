"""A PostgreSQL server, a treatyd, and databases under capture, each behind its own proxy.

    w = CaptureWorld(*sys.argv[1:5])  # SOURCE TREATYD TREATY TREATY_PROXY
    db = w.database("CREATE TABLE t (id int PRIMARY KEY)")
    xid = w.begin()
    db.joined(xid).sql("INSERT INTO t VALUES (1)")
    w.finish(xid, "rollback")

The tables belong to the role `app`, which is no superuser, and which the proxy, the agent and jobs use too.
Its member `service` is the service role, for a Library, unless the install has --no-wait-reads.
With managed=True the admin is no superuser either, so it cannot set session_replication_role.
With CAPTURE_NATIVE=yes an install has the extension, unless its own options decide that.
"""

import itertools
import os
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "script"))
sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", ".."))
import pg_wire  # noqa: E402
from fixture import Process, check, check_equal, fetch, free_port, output, select_cases, until  # noqa: E402
from variant import NATIVE, OFFSET, native_options  # noqa: E402
from proxy_world import Proxy, ProxyWorld, with_port  # noqa: E402

__all__ = [
    "ENVIRONMENT",
    "NATIVE",
    "NATIVE_OPTIONS",
    "OFFSET",
    "Agent",
    "Answer",
    "CaptureWorld",
    "Library",
    "Session",
    "check",
    "check_equal",
    "main",
    "output",
    "pg_wire",
    "threads",
    "until",
    "with_port",
]

ENVIRONMENT = {**os.environ, "PATH": os.path.dirname(sys.argv[4]) + os.pathsep + os.environ["PATH"]}
NATIVE_OPTIONS = native_options(sys.argv[3])
threads = ThreadPoolExecutor(32)


def values_of(body):
    values, at = [], 2
    while at < len(body):
        (size,), at = struct.unpack_from("!i", body, at), at + 4
        values.append("" if size < 0 else body[at : at + size].decode())
        at += max(size, 0)
    return values


class Answer:
    """The rows of a text as psql -At prints them, the last command tag, and the error's fields."""

    def __init__(self, replies):
        self.rows = "\n".join("|".join(values_of(body)) for kind, body in replies if kind == "D")
        self.tag = next((body[:-1].decode() for kind, body in reversed(replies) if kind == "C"), None)
        self.error = next((pg_wire.fields(body) for kind, body in replies if kind == "E"), None)
        if not replies or replies[-1][0] != "Z":
            self.error = self.error or {"C": "08006", "M": "the connection is closed"}
        self.state = self.error and self.error["C"]


class Session(pg_wire.Client):
    def attempt(self, text):
        self.socket.sendall(pg_wire.query(text))
        return Answer(self.read())

    def sql(self, text):
        answer = self.attempt(text)
        check(text, not answer.error, answer.error)
        return answer.rows

    def fails(self, text, state, *words):
        answer = self.attempt(text)
        check(
            f"{text} fails with {state} and {words}",
            answer.state == state and all(word in answer.error["M"] for word in words),
            answer.error,
            answer.rows,
        )

    def later(self, text):
        """A future of the Answer."""
        return threads.submit(self.attempt, text)


class Library:
    """A C service: shell.c, whose path is in CAPTURE_SHELL."""

    def __init__(self, db, dsn=None):
        self.xid = None
        self.shell = subprocess.Popen(
            [os.environ["CAPTURE_SHELL"], db.w.coordinator, dsn or db.service_dsn],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def join(self, xid):
        self.xid = xid

    def attempt(self, text):
        print(self.xid, text, file=self.shell.stdin, flush=True)
        state, tag, *rows = self.shell.stdout.readline().rstrip("\n").split("\t")
        failed = state != "00000"
        return SimpleNamespace(
            state=state if failed else None, tag=tag, rows="\n".join(rows), error=failed and {"M": tag}
        )

    def close(self):
        self.shell.stdin.close()
        check("the shell's exit status", self.shell.wait(60) == 0)


class Agent(Proxy):
    def __init__(self, w, *databases):
        super().__init__(w, (), [])
        self.argv = [
            sys.argv[3],
            "agent",
            "--coordinator",
            w.coordinator,
            f"--metrics-listen=127.0.0.1:{self.http}",
            "--database-check-interval=1s",
            *(f"--database={db.dsn}" for db in databases),
        ]
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(self.argv, stderr=log, env=ENVIRONMENT)
        until(
            "the agent is ready",
            lambda: self.process.poll() is not None or "agent ready" in self.log() and self.get("/readyz")[0] == 200,
        )
        check("the agent runs", self.process.poll() is None, self.log())


class Database:
    def __init__(self, world, name, admin):
        self.w, self.name = world, name
        self.dsn, self.admin_dsn = world.dsn_of("app", name), world.dsn_of(admin, name)
        self.service_dsn = self.dsn  # until an install has made a service role
        self.root = Session(world.dsn_of("treaty", name))
        self.proxy = None

    def install(self, *options):
        argv = ["at", "install", self.admin_dsn, "--grant", "app", *options]
        if "--no-wait-reads" not in options:
            argv += ["--service-role", "service"]
            self.service_dsn = self.w.dsn_of("service", self.name)
        if not any("-native" in option for option in options):
            argv += NATIVE_OPTIONS
        # A managed service lets its admin create event triggers, which PostgreSQL itself does not.
        self.root.sql("ALTER ROLE managed SUPERUSER")
        said = output(self.w.tc.program, *argv)
        self.root.sql("ALTER ROLE managed NOSUPERUSER")
        return said

    def set_reads(self, value):
        """Sets treaty.reads for new sessions of `app`."""
        self.root.sql(f"ALTER ROLE app IN DATABASE {self.name} SET treaty.reads = {value}")

    def serve(self, *options):
        self.proxy = self.w.proxy(*options, databases=[self.dsn])
        self.proxied = with_port(self.dsn, self.proxy.ports["postgresql"])

    def direct(self, dsn=None):
        """A session that may join as a package does. Its scans wait only if the test sends the probes."""
        return Session(dsn or self.dsn, **{"treaty.inherits": "on", "treaty.probes": "on"})

    def admin(self):
        return Session(self.admin_dsn)

    def joined(self, xid):
        session = Session(self.proxied)
        session.sql(f"SET treaty_xid = '{xid}'")
        return session

    def dump(self):
        """The application's schema and rows, without sequences, in an order that ignores row placement."""
        text = output(
            self.w.pg_program("pg_dump"), "-N", "treaty_at", "-T", "undo_log*", self.w.dsn_of("treaty", self.name)
        )
        return sorted(line for line in text.splitlines() if not line.startswith(("SELECT pg_catalog.setval", "\\")))

    def undecided(self):
        """How many rows capture's own tables have."""
        return int(
            self.root.sql(
                "SELECT "
                + " + ".join(
                    f"(SELECT count(*) FROM treaty_at.{table})"
                    for table in ("change", "claim", "branch", "bypassed", "recheck")
                )
            )
        )

    def blocked(self, session, text):
        """Sends a text that must wait in the guard. Returns the future of its Answer."""
        sleepers = f"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = '{self.name}'"
        before = int(self.root.sql(sleepers))
        future = session.later(text)
        until(f"{text} waits", lambda: future.done() or int(self.root.sql(sleepers)) > before)
        check(f"{text} waits", not future.done(), future.done() and vars(future.result()))
        return future

    def stop(self):
        if self.proxy:
            check_equal("the proxy's exit status", self.proxy.stop(), 0)


def start_pooler(w, db, size):
    port, path = free_port(), f"{w.folder}/pgbouncer.ini"
    with open(path, "w", encoding="ascii") as file:
        file.write(
            f"[databases]\n{db.name} = host=127.0.0.1 port={urlsplit(db.dsn).port} user=app\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
            f"pool_mode = transaction\ndefault_pool_size = {size}\n"
            + ("user = postgres\n" if os.geteuid() == 0 else "")
        )
    return Process(["pgbouncer", path], f"{w.folder}/pgbouncer.log").start().listening(port), with_port(db.dsn, port)


class CaptureWorld(ProxyWorld):
    def __init__(self, source, treatyd, treaty, proxy_program, kinds=("postgresql",)):
        super().__init__(source, treatyd, treaty, proxy_program, kinds=kinds)
        self.numbers = itertools.count(1)
        self.root = Session(self.dsn["postgresql"])
        self.root.sql(
            "CREATE ROLE app LOGIN; CREATE ROLE managed LOGIN IN ROLE app; CREATE ROLE service LOGIN IN ROLE app"
        )
        self.version = int(self.root.sql("SHOW server_version_num")) // 10000
        self.bin = self.root.sql("SELECT setting FROM pg_config WHERE name = 'BINDIR'")

    def pg_program(self, name):
        return os.path.join(self.bin, name)

    def dsn_of(self, user, name):
        url = urlsplit(self.dsn["postgresql"])
        return f"postgresql://{user}@{url.hostname}:{url.port}/{name}"

    def database(self, schema, *options, managed=False, install=True, serve=True):
        name = f"db{next(self.numbers)}"
        self.root.sql(f"CREATE DATABASE {name} OWNER app")
        db = Database(self, name, "managed" if managed else "treaty")
        db.root.sql("SET ROLE app")
        db.root.sql(schema)
        db.root.sql("RESET ROLE")
        if install:
            db.root.close()  # the install waits for other sessions to notice it
            db.root = self.root
            db.install(*options)
            db.root = Session(self.dsn_of("treaty", name))
        if serve:
            db.serve()
        return db

    def request(self, path, body=None):
        """The text of the response, whatever its status."""
        return self.respond(path, body)[1]

    def respond(self, path, body=None):
        with open(os.path.join(self.tc.data, "token"), encoding="ascii") as token:
            return fetch(
                f"http://127.0.0.1:{self.tc.http}{path}",
                body,
                {"Authorization": "Bearer " + token.read().strip()},
                raw=True,
            )

    def hangs(self, xid):
        """Rolls back, and returns the branch that needs an operator."""
        self.tc.decide(xid, "rollback")
        until(f"{xid} hangs", lambda: self.tc.status(xid) in ("RollbackFailed", "Rollbacked"))
        found = self.tc.api("transactions/" + xid)
        check_equal("its status", found["status"], "RollbackFailed")
        return next(b for b in found["branches"] if "Unretryable" in b["status"])

    def finish(self, xid, decision):
        self.tc.decide(xid, decision)
        until(f"phase two of {xid}", lambda: self.tc.status(xid) in ("Committed", "Rollbacked", "RollbackFailed"))
        found = self.tc.api("transactions/" + xid)
        check(
            f"the {decision} of {xid}",
            found["status"] == {"commit": "Committed", "rollback": "Rollbacked"}[decision],
            found,
        )


def main(tests):
    """Runs the functions named test_…, or those that the further arguments select."""
    # A script may divide its tests among several calls, so a word may match in another one.
    names = [name for name in vars(sys.modules["__main__"]) | tests if name.startswith("test_")]
    wanted = select_cases(names, sys.argv[5:])
    if chosen := {name: test for name, test in tests.items() if name in wanted}:
        w = CaptureWorld(*sys.argv[1:5])
        for name, test in chosen.items():
            print(name, flush=True)
            test(w)
