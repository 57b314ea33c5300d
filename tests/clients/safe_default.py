#!/usr/bin/env python3
"""A service that has only the coordinator's address and a token is safe. The tables are the oracle.

usage: safe_default.py BUILD_DIR LANGUAGE

PostgreSQL has capture from a bare `treaty at install`, and MariaDB is behind a proxy without options.
A second database is behind PgBouncer, and has a service role from an admin that is no superuser.
LONG=1 runs each of the language's services.
"""

import re
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
import direct_cases  # noqa: E402
import read_cases  # noqa: E402
from cases import Service, block, insert, outside, same, sql, unique  # noqa: E402
from direct_world import Direct, Pooled  # noqa: E402
from queue_cases import service_with  # noqa: E402
from receipt_cases import Order, call, repeat  # noqa: E402
from receipt_world import Gateway  # noqa: E402
from world import LONG, ROOT, Process, World, fetch, native_options, output, until  # noqa: E402

DATABASES = {"postgresql", "mysql"}
gateway = Gateway()


def with_only(process: Process, *kept: str) -> Process:
    """Removes Treaty's other variables."""
    process.env = {name: value for name, value in process.env.items() if name in kept or not name.startswith("TREATY_")}
    return process


class Plain(Direct):
    """Capture, its agent and the proxy have no option beyond their databases and listeners."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        treaty, coordinator = self.build + "/bin/treaty", ("--coordinator", self.tc.address)
        self.agent = with_only(
            Process([treaty, "agent", "--database", self.url("treaty"), *coordinator], self.agent.log)
        )
        output(treaty, "at", "install", self.url("treaty"), env=self.agent.env)
        self.start_agent()
        port = self.proxy_ports["mysql"]
        argv = [
            self.build + "/bin/treaty-proxy",
            "--listen",
            f"mysql://127.0.0.1:{port}",
            "--database",
            self.urls["mysql"],
        ]
        proxy = with_only(Process([*argv, "--application", "shop", *coordinator], f"{self.folder}/proxy.log"))
        world.proxies["mysql"] = proxy.start().listening(port)

    def need_proxy(self, db: str) -> None:
        assert db in DATABASES, db


class Managed(Direct):
    """The admin `dba` may not give a role settings. The service role is `shop`, and `rotated` is its member."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.admin("CREATE ROLE rotated LOGIN IN ROLE shop; CREATE ROLE dba LOGIN SUPERUSER CREATEROLE IN ROLE shop")
        install, env = (self.build + "/bin/treaty", "at", "install", self.url("dba")), with_only(self.agent).env
        # A managed service lets its admin create event triggers, which PostgreSQL itself does not.
        output(*install, *native_options(install[0]), env=env)
        self.admin("ALTER ROLE dba NOSUPERUSER")
        output(*install, "--grant", "agent", "--service-role", "shop", env=env)
        same(self.admin("SELECT setconfig FROM pg_db_role_setting WHERE setconfig::text ~ 'treaty'"), [])
        self.start_agent()


class Row(read_cases.Row):
    """The same on either database, and its holder is the service."""

    def __init__(self, s: Service, hook: str) -> None:
        self.reader, self.db, self.tc, self.holder, self.id = s, s.world, s.tc, s.tc.begin(), unique()
        self.sql, self.where = s.world.sql[s.info["hooks"][hook]], f"WHERE id = '{self.id}'"
        self.sql(f"INSERT INTO items VALUES ('{self.id}', 1)")
        s.run(sql(hook, "auto", f"UPDATE items SET n = 0 {self.where}"), xid=self.holder)

    def values(self) -> list[int]:
        return [int(n) for (n,) in self.sql(f"SELECT n FROM items {self.where}")]


def a_block_beside_a_holder_that_rolls_back_reads_the_restored_value(s: Service, hook: str) -> None:
    # With the holder's 0, exp() overflows, and the UPDATE finds no row. On MySQL a read runs before its wait.
    column = "exp(1000 - 1000 * n)" if s.info["hooks"][hook] == "postgresql" else "n"
    for text, expected in (
        (f"SELECT {column} FROM items {{}}", [1]),
        ("UPDATE items SET n = n + 10 {} AND n = 1", [11]),
    ):
        row = Row(s, hook)
        body = {"steps": [block(sql(hook, "commit", text.format(row.where)), attempts=5)], "client": {}}
        with ThreadPoolExecutor(1) as pool:
            reader = pool.submit(fetch, s.url + "/run", body)
            until(
                "the reader waits or ends",
                lambda reader=reader, row=row: (
                    reader.done() or row.holder in (edge["holder"] for edge in s.tc.api("waits")["edges"])
                ),
            )
            has_waited = not reader.done()
            s.tc.decide(row.holder, "rollback")
        same((text, reader.result()[1]["error"], has_waited, row.values()), (text, None, True, expected))


def a_lost_write_is_refused(s: Service, hook: str) -> None:
    p = unique()
    # Only the server sees the write in a function, and it refuses that only for a service role.
    for write in [insert(p), *[direct_cases.put(p)] * isinstance(s.world, Pooled)]:
        s.run(block({"do": "unbound", "steps": [sql(hook, "auto", write)]}), error=direct_cases.ANY)
        assert s.error and re.search("outside", s.error["text"]), s.error
    s.run(outside(sql(hook, "auto", insert(p + "meant"))))
    same(s.items(hook, p), {p + "meant"})


def a_repeated_call_is_rolled_back(s: Service, hook: str) -> None:
    order = Order(s, hook)
    xid, *_ = s.run(
        block(order.add("ordered"), call(gateway.to(s.url + "/run", repeat), order.add())), error="rolled_back"
    )
    same((s.tc.outcome(xid), order.books()), ("Rollbacked", {}))
    xid, *_ = s.run(block(order.add("ordered"), call(gateway.to(s.url + "/run"), order.add())))
    same((s.tc.outcome(xid), order.books()), ("Committed", {"ordered": 1, "paid": 1}))


def a_write_without_the_hook_is_refused(s: Service) -> None:
    p, port = unique(), s.world.proxy_ports["mysql"]
    mariadb = "mariadb", "--no-defaults", "-h127.0.0.1", f"-P{port}", "-utreaty", "-ptreaty"
    for db, client in (
        ("postgresql", ("psql", "-X", s.world.pooled_url, "-c")),
        ("mysql", (*mariadb, s.world.urls["mysql"].rpartition("/")[2], "-e")),
    ):
        done = subprocess.run([*client, insert(p)], capture_output=True, text=True, check=False)
        assert "refused" in done.stderr, done
        same(s.world.sql[db](f"SELECT id FROM items WHERE id = '{p}'"), [])


def a_member_must_be_named(s: Service, hook: str) -> None:
    env: dict[str, str | None] = {"POSTGRESQL_PROXY_URL": s.world.url("rotated")}
    output("psql", "-X", s.world.url("rotated"), "-c", insert(unique()))  # a member is not strict
    p = unique()
    with service_with(s, "member", env) as member:
        for mode in "auto", "commit":
            member.run(block(sql(hook, mode, insert(p))), error=direct_cases.ANY)
            assert member.error and "--service-role rotated" in member.error["text"], member.error
    same(s.items(hook, p), set())


EVERYWHERE = (
    a_block_beside_a_holder_that_rolls_back_reads_the_restored_value,
    a_lost_write_is_refused,
    a_repeated_call_is_rolled_back,
)
WITH_A_SERVICE_ROLE = (
    direct_cases.outside_code_writes_on_a_strict_role,
    read_cases.reads_wait_for_a_row_that_a_holder_hides,
    read_cases.reads_wait_only_in_a_transaction_for_rows_that_fit,
)


def start(world: Plain | Pooled, program: Path, way: str, language: str) -> Service:
    process = Process([program], f"{world.folder}/{program.name}.log", world.service_env() | {"PEERS": gateway.url})
    world.service = with_only(process, "TREATY_COORDINATOR_URL", "TREATY_TOKEN_FILE").start()
    world.service.listening(world.service_port)
    return Service(world, way, language)


def main(build: str, language: str) -> None:
    out = Path(ROOT, "build/clients", language)
    out.mkdir(parents=True, exist_ok=True)
    subprocess.run([f"{ROOT}/tests/clients/{language}/build", out], check=True)
    first, *others = (path for path in sorted([*out.glob("service"), *out.glob("service-*")]) if path.is_file())
    world = World(build)
    plain, managed = Plain(world), Pooled(Managed(world))
    covered: set[str] = set()

    def run(case: Callable[..., None], *hook: str) -> None:
        case(s, *hook)
        print(f"ok {language}/{program.name}, {s.way}: {case.__name__}", *hook, flush=True)

    for program in first, *others:
        if covered == DATABASES and not LONG:
            break
        s = start(plain, program, "proxy", language)  # that way has the hooks of both databases
        for hook in s.info["hooks"]:
            for case in EVERYWHERE:
                run(case, hook)
        covered.update(s.info["hooks"].values())
        plain.service.kill()

        s = start(managed, program, "pgbouncer", language)
        for hook in s.info["hooks"]:
            for case in EVERYWHERE + WITH_A_SERVICE_ROLE:
                run(case, hook)
        if program == first:
            run(a_write_without_the_hook_is_refused)
            run(a_member_must_be_named, next(iter(s.info["hooks"])))
        managed.service.kill()
    same(covered, DATABASES)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 3 else __doc__)
