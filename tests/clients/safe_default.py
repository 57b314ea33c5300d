#!/usr/bin/env python3
"""A service that names no level is safe: it has only TREATY_COORDINATOR_URL. The tables are the oracle.

usage: safe_default.py BUILD_DIR LANGUAGE [released]

PostgreSQL is behind PgBouncer, and its admin is no superuser. MariaDB is behind `treaty proxy`.
LONG=1 runs each of the language's services. With `released`, the last release's service meets that PostgreSQL too, and follows its refusal's advice.
"""

import copy
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

sys.dont_write_bytecode = True
for variable in "LEVEL", "READS":
    os.environ.pop(variable, None)
import direct_cases  # noqa: E402
import read_cases  # noqa: E402
from cases import Service, block, insert, outside, same, sql, unique  # noqa: E402
from direct_world import Direct, Pooled  # noqa: E402
from mixed import build_service, gateway  # noqa: E402
from queue_cases import service_with  # noqa: E402
from receipt_cases import Order, call, repeat  # noqa: E402
from released import RELEASES, ROOT, export  # noqa: E402
from world import ENV, LONG, Process, World, free_port, native_options, output  # noqa: E402

DATABASES = {"postgresql", "mysql"}


def without_level(env: dict[str, str]) -> dict[str, str]:
    return {name: value for name, value in env.items() if name not in ("TREATY_COMPAT", "TREATY_SERVER")}


class Managed(Direct):
    """The admin `dba` may not give a role settings. The service role is `shop`, and `rotated` is its member."""

    def __init__(self, world: World) -> None:
        world.sql["postgresql"](
            "CREATE ROLE agent LOGIN; CREATE ROLE shop LOGIN; CREATE ROLE rotated LOGIN IN ROLE shop;"
            " CREATE ROLE dba LOGIN SUPERUSER CREATEROLE IN ROLE shop"
        )
        super().__init__(world)
        install = self.build + "/bin/treaty", "at", "install", self.url("dba")
        # A managed service lets its admin create event triggers, which PostgreSQL itself does not.
        output(*install, *native_options(install[0]), env=without_level(ENV))
        self.admin("ALTER ROLE dba NOSUPERUSER")
        output(*install, "--grant", "agent", "--service-role", "shop", env=without_level(ENV))
        same(self.admin("SELECT setconfig FROM pg_db_role_setting WHERE setconfig::text ~ 'treaty'"), [])
        self.agent.env = without_level(self.agent.env)
        self.start_agent()

    def need_proxy(self, db: str) -> None:
        if db == "mysql" and db not in self.proxies:
            port = self.proxy_ports[db]
            options = "--listen", f"mysql://127.0.0.1:{port}", "--database", self.urls[db], "--application", "shop"
            argv = [self.build + "/bin/treaty", "proxy", *options, "--coordinator", self.tc.address]
            proxy = Process(argv, f"{self.folder}/proxy.log")
            proxy.env = self.agent.env
            self.proxies[db] = proxy.start().listening(port)


class Row(read_cases.Row):
    """The same on either database, and its holder is the service."""

    def __init__(self, s: Service, hook: str) -> None:
        self.reader, self.db, self.tc, self.holder, self.id = s, s.world, s.tc, s.tc.begin(), unique()
        self.sql, self.where = s.world.sql[s.info["hooks"][hook]], f"WHERE id = '{self.id}'"
        self.sql(f"INSERT INTO items VALUES ('{self.id}', 1)")
        s.run(sql(hook, "auto", f"UPDATE items SET n = 0 {self.where}"), xid=self.holder)

    def values(self) -> list[int]:
        return [int(n) for (n,) in self.sql(f"SELECT n FROM items {self.where}")]


def a_lost_write_is_refused(s: Service, hook: str) -> None:
    p, db = unique(), s.info["hooks"][hook]
    # Only the server sees the write in a function.
    for write in [insert(p), *[direct_cases.put(p)] * (db == "postgresql")]:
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


def an_undecided_row_is_waited_for(s: Service, hook: str) -> None:
    for text, expected in ("SELECT n FROM items {}", [1]), ("UPDATE items SET n = n + 10 {} AND n = 1", [11]):
        row = Row(s, hook)
        with row.read(sql(hook, "commit", text.format(row.where)), "rollback"):
            pass
        same((text, row.values()), (text, expected))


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


def a_members_reads_wait_from_0_9_on(s: Service, hook: str) -> None:
    env: dict[str, str | None] = {"POSTGRESQL_PROXY_URL": s.world.url("rotated")}
    output("psql", "-X", s.world.url("rotated"), "-c", insert(unique()))  # a member is not strict
    with service_with(s, "member", env) as member:
        an_undecided_row_is_waited_for(member, hook)
    with service_with(s, "member", env | {"TREATY_COMPAT": "0.8"}) as member:
        row = Row(member, hook)
        member.run(block(sql(hook, "auto", f"UPDATE items SET n = n + 10 {row.where} AND n = 1")))
        s.tc.decide(row.holder, "rollback")
        same((s.tc.outcome(row.holder), row.values()), ("Rollbacked", [1]))


def a_released_package_is_refused_with_a_remedy(s: Service, hook: str) -> None:
    tree = ROOT / f"build/released/safe-{s.language}"
    tree.mkdir(parents=True, exist_ok=True)
    export(RELEASES["0.8.0"], tree, "LICENSE", "clients", "docs", "samples", "scripts", "tests")
    program = build_service(tree, s.language)

    @contextmanager
    def released(url: str) -> Iterator[Service]:
        old, port = copy.copy(s), free_port()
        env = {"PORT": str(port), "TREATY_COMPAT": "0.8", "POSTGRESQL_PROXY_URL": url}
        env["POOLER"] = "" if "?" in url else "pgbouncer"  # a service then appends its own query
        process = (
            Process([program], f"{s.world.folder}/released.log", s.world.service_env() | env).start().listening(port)
        )
        old.url = f"http://127.0.0.1:{port}"
        yield old
        process.kill()

    with released(s.world.pooled_url) as old:
        old.run(outside(sql(hook, "auto", "UPDATE items SET n = n")), error=direct_cases.ANY)
        assert not old.error or "connect_query" in old.error["text"], old.error  # Java marks every such write
        old.run(block(sql(hook, "auto", insert(unique()))), error="database")
        advice = old.error["text"].replace("\\'", "'")  # Python's service sends a repr
    assert "lacks treaty.reads" in advice, advice
    options, connect_query = (re.findall(pattern, advice)[0] for pattern in (r"options=\S+", "connect_query='.*?'"))
    direct = [f"{s.world.url('shop')}?{options}"] * (s.language != "java")  # its service drops a URL's query
    for url in *direct, Pooled(s.world.direct, connect_query).pooled_url:
        with released(url) as old:
            a_lost_write_is_refused(old, hook)
            an_undecided_row_is_waited_for(old, hook)


EVERYWHERE = a_lost_write_is_refused, a_repeated_call_is_rolled_back, an_undecided_row_is_waited_for
UNDER_CAPTURE = (
    direct_cases.outside_code_writes_on_a_strict_role,
    read_cases.reads_wait_for_a_row_that_a_holder_hides,
    read_cases.reads_wait_only_in_a_transaction_for_rows_that_fit,
)


def main(build: str, language: str, *words: str) -> None:
    first = build_service(ROOT, language)
    world = Pooled(Managed(World(build)))
    world.need_proxy("mysql")
    env = world.service_env() | {"PEERS": gateway.url, "TREATY_COORDINATOR_URL": world.tc.url}
    covered: dict[str, str] = {}  # each hook's database

    def run(case: Callable[..., None], *hook: str) -> None:
        case(s, *hook)
        print(f"ok {language}/{program.name}: {case.__name__}", *hook, flush=True)

    for program in dict.fromkeys([first, *sorted(first.parent.glob("service-*"))]):
        if set(covered.values()) == DATABASES and not LONG:
            break
        world.service = Process([program], f"{world.folder}/{program.name}.log")
        world.service.env = without_level(ENV | env)
        world.service.start().listening(world.service_port)
        s = Service(world, language=language)
        for hook, db in s.info["hooks"].items():
            for case in EVERYWHERE + UNDER_CAPTURE * (db == "postgresql"):
                run(case, hook)
        if program == first:
            hook = next(hook for hook, db in s.info["hooks"].items() if db == "postgresql")
            run(a_write_without_the_hook_is_refused)
            run(a_members_reads_wait_from_0_9_on, hook)
            if "released" in words:
                run(a_released_package_is_refused_with_a_remedy, hook)
        covered |= s.info["hooks"]
        world.service.kill()
    same(set(covered.values()), DATABASES)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
