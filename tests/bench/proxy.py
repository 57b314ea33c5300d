#!/usr/bin/env python3
"""What treaty-proxy costs while it passes statements through.

usage: proxy.py BUILD [--seconds N] [--connections N] [--only KIND] [--baseline BUILD]… [cpu] [connections] [outside]

cpu          CPU time per statement of the proxy and of PgBouncer in session mode, under
             pgbench with one client. They take turns; the median of five rounds counts.
connections  opens that many connections on each protocol, uses each one, and reports the
             proxy's memory per idle connection. Fails if one does not work, or at 100 kB.
outside      CPU time of the proxy, the server and treatyd for an UPDATE by key without an xid, with
             the parser and --strict=no. It is compared with the first baseline's proxy, in turns.
"""

import argparse
import ctypes
import os
import re
import resource
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

SOURCE = os.path.abspath(os.path.join(os.path.dirname(__file__), "../.."))
sys.dont_write_bytecode = True
os.environ["SERVERS_TLS"] = "no"  # as in measure.py
sys.path.insert(0, SOURCE + "/tests/live/script")
from fixture import check, free_port, until  # noqa: E402
from proxy_world import KINDS, Proxy, ProxyWorld, with_port  # noqa: E402

ROUNDS = 5
UPDATES = 500
STATEMENTS = {
    "SELECT by key": "SELECT * FROM item WHERE id = 7",
    "UPDATE by key": "UPDATE item SET n = n + 1 WHERE id = 7",
    "20,000 rows": "SELECT * FROM item",
}
POINTER = ctypes.c_void_p


def cpu_seconds(pid: int) -> float:
    """Of all threads of a process, including those that have ended."""
    clock = ctypes.c_int()
    check("clock_getcpuclockid", ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) == 0)
    return time.clock_gettime(clock.value)


def start_pgbouncer(w: ProxyWorld) -> tuple[subprocess.Popen[bytes], str]:
    server, port = urlsplit(w.dsn["postgresql"]), free_port()
    path = w.folder + "/pgbouncer.ini"
    with open(path, "w", encoding="ascii") as file:
        file.write(
            f"[databases]\n* = host=127.0.0.1 port={server.port} user={server.username}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n"
            "unix_socket_dir =\nauth_type = any\npool_mode = session\n"
        )
    os.chmod(path, 0o644)
    program = shutil.which("pgbouncer") or "/usr/sbin/pgbouncer"
    process = subprocess.Popen([program, "-q", *["-u", "postgres"] * (os.getuid() == 0), path])
    dsn = with_port(w.dsn["postgresql"], port)
    until("PgBouncer is up", lambda: w.attempt(dsn, "SELECT 1").returncode == 0)
    return process, dsn


def microseconds_per_statement(pid: int, dsn: str, statement: str, seconds: int) -> float:
    before = cpu_seconds(pid)
    done = subprocess.run(
        ["pgbench", "-n", "-M", "prepared", "-T", str(seconds), "-f", "-", dsn],
        input=statement,
        capture_output=True,
        text=True,
        check=True,
    )
    count = int(re.findall(r"actually processed: (\d+)", done.stdout)[0])
    return (cpu_seconds(pid) - before) * 1e6 / count


def measure_cpu(w: ProxyWorld, seconds: int) -> None:
    w.sql(
        w.dsn["postgresql"],
        "CREATE UNLOGGED TABLE item AS SELECT id, 0 AS n, md5(id::text)"
        " FROM generate_series(1, 20000) id;"
        "ALTER TABLE item ADD PRIMARY KEY (id); ANALYZE item",
    )
    proxy = w.proxy()
    pgbouncer, pooled = start_pgbouncer(w)
    print("| CPU per statement, µs | PgBouncer | treaty-proxy |\n|---|---|---|")
    try:
        sides = ((pgbouncer.pid, pooled), (proxy.process.pid, proxy.dsn["postgresql"]))
        for name, statement in STATEMENTS.items():
            rounds = [
                [microseconds_per_statement(pid, dsn, statement, seconds) for pid, dsn in sides] for _ in range(ROUNDS)
            ]
            theirs, ours = (statistics.median(side) for side in zip(*rounds, strict=True))
            print(f"| {name} | {theirs:.1f} | {ours:.1f} |", flush=True)
    finally:
        pgbouncer.terminate()
        pgbouncer.wait()
        proxy.stop()


def connect_postgresql(dsn: str) -> Callable[[str], None]:
    """Returns a function that runs a statement; the connection stays open."""
    pq = ctypes.CDLL("libpq.so.5")
    pq.PQconnectdb.restype = pq.PQexec.restype = POINTER
    connection = POINTER(pq.PQconnectdb(dsn.encode()))

    def run(statement: str) -> None:
        result = POINTER(pq.PQexec(connection, statement.encode()))
        check(statement, pq.PQresultStatus(result) in (1, 2))  # COMMAND_OK, TUPLES_OK
        pq.PQclear(result)

    return run


def connect_mysql(dsn: str) -> Callable[[str], None]:
    my, url = ctypes.CDLL("libmariadb.so.3"), urlsplit(dsn)
    my.mysql_init.restype = my.mysql_real_connect.restype = my.mysql_store_result.restype = POINTER
    connection = POINTER(my.mysql_init(None))
    login = (url.hostname, url.username, url.password, url.path[1:])
    my.mysql_error.restype = ctypes.c_char_p
    connected = my.mysql_real_connect(
        connection, *(str(part).encode() for part in login), url.port, None, ctypes.c_ulong(0)
    )
    check("a connection", connected, my.mysql_error(connection))

    def run(statement: str) -> None:
        check(statement, my.mysql_query(connection, statement.encode()) == 0)
        my.mysql_free_result(POINTER(my.mysql_store_result(connection)))

    return run


def tree_cpu_seconds(pid: int) -> float:
    """Of a process and its living children."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text("ascii").split()
    return cpu_seconds(pid) + sum(cpu_seconds(int(child)) for child in children)


def measure_outside(w: ProxyWorld, builds: list[str]) -> None:
    print(f"| CPU per UPDATE, µs (ratio) | {' | '.join(builds)} |\n|---|{'---|' * len(builds)}")
    for kind in w.kinds:
        is_mysql, rows = kind == "mysql", ", ".join(f"({n}, 0, 'user {n}')" for n in range(UPDATES))
        w.sql(w.dsn[kind], "CREATE TABLE login (id int PRIMARY KEY, n int, name varchar(40) UNIQUE)")
        w.sql(w.dsn[kind], f"INSERT INTO login VALUES {rows}")
        pid_file = "@@pid_file" if is_mysql else "current_setting('data_directory') || '/postmaster.pid'"
        server = int(Path(w.sql(w.dsn[kind], f"SELECT {pid_file}")).read_text("ascii").split()[0])
        sides = []
        for build in builds:
            w.proxy_program = f"{build}/bin/treaty-proxy"
            proxy = w.proxy("--strict=no", databases=[w.dsn[kind]])
            sides.append((proxy, (connect_mysql if is_mysql else connect_postgresql)(proxy.dsn[kind])))

        def cost(proxy: Proxy, run: Callable[[str], None], server: int = server) -> float:
            pids = proxy.process.pid, server, w.tc.process.pid
            before = sum(map(tree_cpu_seconds, pids))
            for n in range(UPDATES):
                run(f"UPDATE login SET n = n + 1 WHERE id = {n}")
            return (sum(map(tree_cpu_seconds, pids)) - before) * 1e6 / UPDATES

        rounds = [[cost(*side) for side in sides] for _ in range(1 + 3 * ROUNDS)][1:]
        cells = (
            f"{statistics.median(r[i] for r in rounds):.0f} ({statistics.median(r[i] / r[0] for r in rounds):.2f})"
            for i in range(len(sides))
        )
        print(f"| {kind} | {' | '.join(cells)} |", flush=True)
        for proxy, _ in sides:
            proxy.stop()


def idle_kb(proxy: Proxy) -> int:
    time.sleep(4)  # the proxy releases the memory of sessions that stay idle
    return proxy.resident_kb()


def measure_connections(w: ProxyWorld, count: int) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    if "postgresql" in w.kinds:
        w.sql(w.dsn["postgresql"], f"ALTER SYSTEM SET max_connections = {count + 20}")
        w.stop_servers()
        w.start_servers()
    if "mysql" in w.kinds:
        w.sql(w.dsn["mysql"], f"SET GLOBAL max_connections = {count + 20}")
    print(f"\n| kB per idle connection, of {count} | after a read | after a write in an xid |\n|---|---|---|")
    largest = 0.0
    for kind in w.kinds:
        connect = connect_postgresql if kind == "postgresql" else connect_mysql
        w.sql(w.dsn[kind], "CREATE TABLE visit (id int PRIMARY KEY)")
        proxy, xid = w.proxy(databases=[w.dsn[kind]]), w.begin()
        before = proxy.resident_kb()
        clients = [connect(proxy.dsn[kind]) for _ in range(count)]
        for run in clients:
            run("SELECT repeat('x', 100000)")
        after_reads = idle_kb(proxy)
        # A session's first write reads the catalog, which is slow on a crowded server.
        writers = clients[::10]
        for i, run in enumerate(writers):
            run(f"SET treaty_xid = '{xid}'")
            run(f"INSERT INTO visit VALUES ({i})")
        sizes = [(after_reads - before) / count]
        sizes.append(sizes[0] + (idle_kb(proxy) - after_reads) / len(writers))
        print(f"| {kind} | {sizes[0]:.0f} | {sizes[1]:.0f} |", flush=True)
        check("all are open", proxy.metric("treaty_proxy_connections") == count)
        w.finish(xid, "rollback")
        check("all are undone", w.sql(w.dsn[kind], "SELECT count(*) FROM visit") == "0")
        check("the proxy stops", proxy.stop() == 0)
        largest = max(largest, *sizes)
    check("an idle connection takes under 100 kB", largest < 100)


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("build")
    parser.add_argument("parts", nargs="*", default=["cpu", "connections"])
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--connections", type=int, default=1000)
    parser.add_argument("--only", choices=KINDS)
    parser.add_argument("--baseline", action="append", default=[])
    args = parser.parse_intermixed_args()
    w = ProxyWorld(
        SOURCE,
        *(os.path.abspath(f"{args.build}/{program}") for program in ("bin/treatyd", "bin/treaty", "bin/treaty-proxy")),
        kinds=(args.only,) if args.only else KINDS,
    )
    if "cpu" in args.parts and "postgresql" in w.kinds:
        measure_cpu(w, args.seconds)
    if "connections" in args.parts:
        measure_connections(w, args.connections)
    if "outside" in args.parts:
        measure_outside(w, [*args.baseline, args.build])


main()
