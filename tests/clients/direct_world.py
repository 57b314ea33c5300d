"""The worlds in which a hook reaches PostgreSQL without a proxy. They share the servers of a World."""

import itertools
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlsplit

from world import TABLES, VERSION_COLUMNS, Process, Shell, World, free_port, native_options, output, until

GATE = 64  # an advisory lock
SCHEMA = [
    *TABLES,
    "CREATE TABLE deferred (id text, UNIQUE (id) DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE quiet (id text PRIMARY KEY, n int)",  # for code that waits for all rows of a table
    "CREATE TABLE postponed (id text)",
    "CREATE FUNCTION put(id text) RETURNS int LANGUAGE sql AS 'INSERT INTO items (id) VALUES ($1) RETURNING n'",
    (
        "CREATE FUNCTION rename_item(old text, new text) RETURNS int LANGUAGE sql"
        " AS 'UPDATE items SET id = $2 WHERE id = $1 RETURNING n'"
    ),
    "CREATE PROCEDURE store(id text) LANGUAGE sql AS 'INSERT INTO items (id) VALUES ($1)'",
    "CREATE FUNCTION put_new() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM put(NEW.id); RETURN NULL; END'",
    (
        "CREATE CONSTRAINT TRIGGER put AFTER INSERT ON postponed DEFERRABLE INITIALLY DEFERRED"
        " FOR EACH ROW EXECUTE FUNCTION put_new()"
    ),
    # A row here renames the item ID-old to ID. An INSERT into items would wait for a duplicate before it could fail.
    "CREATE TABLE renames (id text)",
    (
        "CREATE FUNCTION rename_old() RETURNS trigger LANGUAGE plpgsql"
        " AS $$BEGIN PERFORM rename_item(NEW.id || '-old', NEW.id); RETURN NEW; END$$"
    ),
    "CREATE TRIGGER rename BEFORE INSERT ON renames FOR EACH ROW EXECUTE FUNCTION rename_old()",
    f"CREATE FUNCTION gate() RETURNS int LANGUAGE sql AS 'SELECT pg_advisory_xact_lock_shared({GATE}); SELECT 0'",
    (
        "CREATE FUNCTION lock_quiet(k text) RETURNS text LANGUAGE plpgsql"
        " AS 'BEGIN PERFORM FROM quiet WHERE id = k FOR UPDATE; RETURN k; END'"
    ),
    "CREATE VIEW locked_items AS SELECT * FROM items FOR UPDATE",
    "CREATE VIEW gated AS SELECT gate()",
]


class Direct:
    """A database that the service role `shop` owns, and to which the hooks' URL leads. It starts without capture."""

    numbers = itertools.count()

    def __init__(self, world: World) -> None:
        self.world, self.name = world, f"direct{next(self.numbers)}"
        server = world.sql["postgresql"]
        if not server("SELECT 1 FROM pg_roles WHERE rolname = 'shop'"):
            server("CREATE ROLE agent LOGIN; CREATE ROLE shop LOGIN")
        server(f"CREATE DATABASE {self.name} OWNER shop")
        self.port = urlsplit(world.urls["postgresql"]).port
        self.admin = Shell(self.url("treaty"))
        self.admin(";\n".join(["SET ROLE shop", *SCHEMA, "RESET ROLE"]))
        self.sql = world.sql | {"postgresql": self.admin}
        self.proxies: dict[str, Process] = {}  # the processes whose logs explain a failure
        self.agent = Process(
            [world.build + "/bin/treaty", "agent", "--database", self.url("agent"), "--coordinator", world.tc.address],
            f"{world.folder}/agent-{self.name}.log",
            {"PATH": world.build + "/bin" + os.pathsep + os.environ["PATH"]},
        )

    def __getattr__(self, name: str) -> Any:
        return getattr(self.world, name)

    def url(self, role: str, port: int | None = None) -> str:
        return f"postgresql://{role}@127.0.0.1:{port or self.port}/{self.name}"

    def install(self, reads_wait: bool = True) -> None:
        treaty = self.build + "/bin/treaty"
        options = ["--service-role", "shop"] if reads_wait else ["--no-wait-reads"]
        options += ["--grant", "agent", VERSION_COLUMNS, *native_options(treaty)]
        output(treaty, "at", "install", self.url("treaty"), *options, env=self.agent.env)
        if not reads_wait:
            self.admin(f"ALTER ROLE shop IN DATABASE {self.name} SET treaty.strict = on")
        self.start_agent()

    def start_agent(self) -> None:
        self.proxies["agent"] = self.agent.start()
        until("the agent is ready", lambda: "agent ready" in self.agent.log_text() or not self.agent.runs())
        assert self.agent.runs(), self.agent.tail()

    def need_proxy(self, db: str) -> None:
        assert db == "postgresql", db

    def service_env(self) -> dict[str, str]:
        return self.world.service_env() | {"POSTGRESQL_URL": self.url("shop"), "POSTGRESQL_PROXY_URL": self.url("shop")}

    @contextmanager
    def closed_gate(self) -> Iterator[None]:
        """Blocks each statement that calls gate()."""
        self.admin(f"SELECT pg_advisory_lock({GATE})")
        try:
            yield
        finally:
            self.open_gate()

    def open_gate(self, after_s: float = 0) -> None:
        time.sleep(after_s)
        self.admin("SELECT pg_advisory_unlock_all()")

    def await_session(self, condition: str) -> None:
        until(
            "a session has " + condition,
            lambda: self.admin(
                f"SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND usename = 'shop' AND {condition}"
            ),
            20,
        )

    def await_gate(self) -> None:
        self.await_session("wait_event = 'advisory'")


class Pooled:
    """A Direct behind PgBouncer in transaction mode, which gives each transaction another server connection."""

    def __init__(self, direct: Direct, options: str = "") -> None:
        self.direct, port = direct, free_port()
        path = f"{direct.folder}/pgbouncer-{port}.ini"
        with open(path, "w", encoding="ascii") as file:
            file.write(
                f"[databases]\n{direct.name} = host=127.0.0.1 port={direct.port} user=shop {options}\n"
                f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
                "pool_mode = transaction\ndefault_pool_size = 30\nmin_pool_size = 3\nmax_client_conn = 300\n"
                "server_round_robin = 1\nlog_connections = 0\nlog_disconnections = 0\n"
                + ("user = postgres\n" if os.geteuid() == 0 else "")
            )
        direct.proxies["pgbouncer"] = (
            Process(["pgbouncer", path], direct.folder + "/pgbouncer.log").start().listening(port)
        )
        self.pooled_url = direct.url("shop", port)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.direct, name)

    def service_env(self) -> dict[str, str]:
        return self.direct.service_env() | {"POSTGRESQL_PROXY_URL": self.pooled_url, "POOLER": "pgbouncer"}
