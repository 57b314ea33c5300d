#!/usr/bin/env python3
"""treaty-proxy follows new passwords, certificates and primaries, and reads its variables.

usage: proxy_environment.py SOURCE TREATYD TREATY TREATY_PROXY [TEST…]
"""

import atexit
import os
import socket
import ssl
import struct
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import check, free_port, select_cases, until  # noqa: E402
from proxy_world import KINDS, Proxy, ProxyWorld, client_command  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
PG, MY = (w.dsn[kind] for kind in KINDS)
FOLDER = Path(w.folder)
OFTEN = "--database-check-interval=200ms"
WITHDRAW = "UPDATE account SET balance = balance - 30 WHERE id = 1;"
for direct in PG, MY:
    w.sql(direct, "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 100)")


def replace_file(name: str, text: str, mode: int = 0o600) -> str:
    new = FOLDER / "new"
    new.write_text(text)
    new.chmod(mode)
    return str(new.rename(FOLDER / name))


def balance(dsn: str) -> int:
    return int(w.sql(dsn, "SELECT balance FROM account"))


def withdraw(proxy: Proxy) -> str:
    xid = w.begin()
    for dsn in proxy.dsn.values():
        w.sql(dsn, f"SET treaty_xid = '{xid}';\n{WITHDRAW}")
        check("it has written", balance(dsn) == 70)
    return xid


def servers(*argv: str | Path) -> list[str]:
    return subprocess.run(
        [w.source + "/scripts/servers", *argv], stdout=subprocess.PIPE, text=True, check=True
    ).stdout.split()


def port_of(dsn: str) -> str:
    return str(urlsplit(dsn).port)


def with_hosts(dsn: str, *ports: int | str) -> str:
    return dsn.replace("127.0.0.1:" + port_of(dsn), ",".join(f"127.0.0.1:{port}" for port in ports))


def incidents() -> list[dict[str, Any]]:
    return [i for i in w.tc.api("incidents")["incidents"] if i["cause"] == "failing_agents"]


def a_changed_password_is_reported_and_then_read() -> None:
    rules = Path(w.sql(PG, "SHOW hba_file"))
    rules.write_text("host all undoer 127.0.0.1/32 scram-sha-256\n" + rules.read_text())
    w.sql(PG, "CREATE USER undoer SUPERUSER PASSWORD 's3cr3t 1'; SELECT pg_reload_conf()")
    w.sql(MY, "CREATE USER undoer IDENTIFIED BY 's3cr3t 1'; GRANT ALL ON test.* TO undoer")
    w.tc.stop()
    w.tc.start("--late-after=1s")
    options = [OFTEN, "--password-file", replace_file("password", "s3cr3t 1")]
    urls = [PG.replace("treaty@", "undoer@"), MY.replace("treaty:treaty", "undoer")]
    proxy = w.proxy(*options, databases=urls)
    picky = w.proxy(
        *options, "--ready-needs-database", databases=[with_hosts(url, free_port(), port_of(url)) for url in urls]
    )
    until("both are ready", lambda: proxy.get("/readyz")[0] == picky.get("/readyz")[0] == 200)
    xid = withdraw(proxy)

    w.sql(
        PG,
        "ALTER USER undoer PASSWORD 's3cr3t/@2';"
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'undoer'",
    )
    w.sql(MY, "ALTER USER undoer IDENTIFIED BY 's3cr3t/@2'; KILL USER undoer")
    until("the metric", lambda: all(p.metric("treaty_proxy_database_reachable") == 0 for p in (proxy, picky)))
    check("the log", "phase two cannot reach its database" in proxy.log(), proxy.log())
    check("readiness includes it on request", (proxy.get("/readyz")[0], picky.get("/readyz")[0]) == (200, 503))
    check("clients still connect", [balance(dsn) for dsn in picky.dsn.values()] == [70, 70])
    [incident] = until("one incident has both proxies", lambda: [i for i in incidents() if i["count"] == 2])
    check(
        "it names the cause",
        incident["summary"] == "2 agents (shop) report a problem"
        and "cannot reach database" in incident["error"]
        and incident["filter"] is None,
        incident,
    )
    check("no transaction is stuck", w.tc.api("incidents")["stuck"] == 0)
    shown = w.tc.good("incidents")
    check("the CLI shows it", "undoer" in shown, shown)
    check("no password is shown", "s3cr3t" not in shown + proxy.log() + picky.log())

    replace_file("password", "s3cr3t/@2")
    w.finish(xid, "rollback")
    check("the rollback is done", [balance(PG), balance(MY)] == [100, 100])
    until("all is well again", lambda: picky.get("/readyz")[0] == 200 and not incidents())
    check("they stop", proxy.stop() == picky.stop() == 0)

    pipe, writer = os.pipe()
    os.write(writer, b"s3cr3t/@2\n")
    os.close(writer)
    proxy = w.proxy("--password-file=/dev/stdin", databases=urls[:1], stdin=pipe)
    w.finish(withdraw(proxy), "rollback")
    check("a pipe is read once", [balance(PG), balance(MY)] == [100, 100] and proxy.stop() == 0)


def a_renewed_certificate_is_served() -> None:
    def issue() -> tuple[str, str]:
        pem = subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
                "-nodes",
                "-subj",
                "/CN=proxy",
                "-keyout",
                "-",
            ],
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        at = pem.index("-----BEGIN CERTIFICATE")
        return pem[at:], pem[:at]

    def served() -> str:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with socket.create_connection(("127.0.0.1", proxy.ports["postgresql"]), 90) as plain:
            plain.sendall(struct.pack("!II", 8, 80877103))
            check("it offers TLS", plain.recv(1) == b"S")
            with context.wrap_socket(plain) as secure:
                return ssl.DER_cert_to_PEM_cert(secure.getpeercert(True))

    (first, first_key), (second, second_key) = issue(), issue()
    proxy = w.proxy(
        "--tls-cert-file",
        replace_file("crt", first),
        "--tls-key-file",
        replace_file("key", first_key, 0o644),
        databases=[PG],
    )
    check("a readable key only gets a warning", served() == first and "chmod 600" in proxy.log(), proxy.log())
    client = open_client(proxy.dsn["postgresql"] + "?sslmode=require")
    replace_file("crt", second)
    until("half a renewal keeps the old pair", lambda: served() == first and "not reloaded" in proxy.log())
    replace_file("key", second_key)
    until("the new one is served", lambda: served() == second)
    check("an open connection goes on", client.communicate("SELECT 7;\n", 90)[0] == "7\n")
    check("it stops", proxy.stop() == 0)


def open_client(dsn: str) -> "subprocess.Popen[str]":
    client = subprocess.Popen(
        client_command(dsn), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    print("SELECT 42;", file=client.stdin, flush=True)
    check("the client is connected", client.stdout.readline() == "42\n")
    return client


def variables_stand_between_the_file_and_the_options() -> None:
    proxy = Proxy(w, [], [PG, MY])
    proxy.argv[1:] = [
        "--connections-max=33",
        "--config",
        replace_file("conf", "require_xid = false\napplication = shop"),
    ]
    variables = {
        "TREATY_PROXY_LISTEN": " ".join(f"{kind}://:{port}" for kind, port in proxy.ports.items()),
        "TREATY_PROXY_DATABASE": f"{PG}\n{MY}\n",
        "TREATY_PROXY_COORDINATOR": w.coordinator,
        "TREATY_PROXY_METRICS_LISTEN": f"127.0.0.1:{proxy.http}",
        "TREATY_PROXY_REQUIRE_XID": "true",
        "TREATY_PROXY_CONNECTIONS_MAX": "22",
        "TREATY_PROXY_STOP_DELAY": "1h",
        "TREATY_PROXY_LOCK_WAITT": "1s",
        "TREATY_REQUIRE_TLS": "yes",
        "TREATY_COORDINATOR": "orders:1",
        # Kubernetes sets all of these for a Service named treaty-proxy.
        "TREATY_PROXY_SERVICE_HOST": "127.0.0.1",
        "TREATY_PROXY_SERVICE_PORT": "7093",
        "TREATY_PROXY_SERVICE_PORT_METRICS": "7093",
        "TREATY_PROXY_PORT": "tcp://127.0.0.1:7093",
        "TREATY_PROXY_PORT_7093_TCP": "tcp://127.0.0.1:7093",
        "TREATY_PROXY_PORT_7093_TCP_PROTO": "tcp",
        "TREATY_PROXY_PORT_7093_TCP_PORT": "7093",
        "TREATY_PROXY_PORT_7093_TCP_ADDR": "127.0.0.1",
    }
    proxy.start(env=variables)
    check("a variable overrides the file", "25000" in w.attempt(proxy.dsn["mysql"], WITHDRAW).stderr)
    check("an option overrides a variable", proxy.metric("treaty_proxy_connections_max") == 33)
    check(
        "two variables get a warning",
        {name for name in variables if name in proxy.log()} == {"TREATY_PROXY_LOCK_WAITT", "TREATY_REQUIRE_TLS"},
        proxy.log(),
    )

    proxy.process.terminate()
    until("it is not ready during stop_delay", lambda: proxy.get("/readyz") == (503, "stopping\n"))
    w.finish(withdraw(proxy), "rollback")
    check("clients and phase two are served meanwhile", [balance(PG), balance(MY)] == [100, 100])
    check("a second signal ends the delay", proxy.stop() == 0)
    check("so does its time", proxy.start(env=variables | {"TREATY_PROXY_STOP_DELAY": "100ms"}).stop() == 0)

    for more, conf, says in (
        ({"TREATY_PROXY_LOCK_WAIT": "5"}, "", "TREATY_PROXY_LOCK_WAIT: "),
        ({"TREATY_PROXY_DATABASE": "postgresql://u:a s3cr3t@127.0.0.1/db"}, "", "%20"),
        ({"TREATY_PROXY_DATABASE": with_hosts(MY, *range(1, 18))}, "", "more than 16 hosts"),
        ({"TREATY_PROXY_DATABASE": with_hosts(PG, 1, 2) + "?port=1,2,3"}, "", "differ in length"),
        ({"TREATY_PROXY_DATABASE": ""}, "", "postgresql://USER@HOST:PORT/NAME"),
        ({}, "REQUIRE_XID = yes", "lower case: require_xid"),
    ):
        replace_file("conf", "application = shop\n" + conf)
        done = subprocess.run(
            [*proxy.argv, "--check-config"], env=variables | more, capture_output=True, text=True, check=False
        )
        check(says, done.returncode == 2 and says in done.stderr and "s3cr3t" not in done.stderr, done.stderr)


def a_demoted_mariadb_gets_neither_rollbacks_nor_clients() -> None:
    atexit.register(servers, "stop", FOLDER / "other")
    other = servers("start", FOLDER / "other", "mariadb")[1]
    url = with_hosts(MY, port_of(other), port_of(MY))
    w.sql(other, f"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port_of(MY)}; START SLAVE SQL_THREAD")
    for query, chosen in ("", MY), ("?allow_replica=1", other):
        proxy = w.proxy(databases=[url + query])
        check("a writable replica" + query, w.sql(proxy.dsn["mysql"], "SELECT @@port") == port_of(chosen))
        proxy.stop()
    w.sql(other, "STOP SLAVE; SET GLOBAL read_only = 1")
    proxy = w.proxy("--database-check-interval=0s", databases=[url])
    xid = withdraw(proxy)
    w.sql(MY, "SET GLOBAL read_only = 1")  # the proxy's user could write all the same
    w.tc.decide(xid, "rollback")
    until("the rollback waits", lambda: "no writable host" in w.tc.good("tx", "show", xid))
    check("it has not written", balance(MY) == 70)
    check("a client learns why", "it is read-only" in w.attempt(proxy.dsn["mysql"], "SELECT 1").stderr)
    w.sql(MY, "SET GLOBAL read_only = 0")
    w.finish(xid, "rollback")
    check("the rollback is done", balance(MY) == 100 and proxy.stop() == 0)

    proxy = w.proxy(OFTEN, databases=[with_hosts(MY, port_of(MY), port_of(other))])
    dsn = proxy.dsn["mysql"]
    client = open_client(dsn)
    w.sql(MY, "SET GLOBAL read_only = 1")
    w.sql(other, "SET GLOBAL read_only = 0")
    until("clients follow a switchover", lambda: w.attempt(dsn, "SELECT @@port").stdout.strip() == port_of(other))
    client.communicate(WITHDRAW + "\n", 90)
    check("an older connection is closed", client.returncode != 0 and balance(MY) == 100)
    w.sql(MY, "SET GLOBAL read_only = 0")
    w.sql(
        other,
        "CREATE USER admin IDENTIFIED BY 'admin'; GRANT ALL ON test.* TO admin;SET PASSWORD = PASSWORD('changed')",
    )
    until("the check fails", lambda: proxy.metric("treaty_proxy_database_reachable") == 0)
    check(
        "a refused login does not lead back to the former primary",
        w.sql(dsn.replace("treaty:treaty", "admin:admin"), "SELECT @@port") == port_of(other),
    )
    check("it stops", proxy.stop() == 0)


def clients_and_phase_two_follow_a_postgresql_failover() -> None:
    standby = servers("replica", FOLDER / "servers")[1]
    proxy = w.proxy("--database-check-interval=0s", databases=[with_hosts(PG, port_of(standby), port_of(PG))])
    dsn, xid = proxy.dsn["postgresql"], withdraw(proxy)
    until("the standby has the write", lambda: balance(standby) == 70)
    servers("kill", FOLDER / "servers", "postgresql")
    said = w.attempt(dsn, "SELECT 1").stderr
    check("a client learns each host's reason", "standby" in said and "refused" in said, said)
    servers("promote", FOLDER / "servers")
    until("clients follow", lambda: w.attempt(dsn, "SHOW port").stdout.strip() == port_of(standby))
    w.finish(xid, "rollback")
    check("the rollback reaches the new primary", balance(standby) == 100 and proxy.stop() == 0)


CASES = (
    a_changed_password_is_reported_and_then_read,
    a_renewed_certificate_is_served,
    variables_stand_between_the_file_and_the_options,
    a_demoted_mariadb_gets_neither_rollbacks_nor_clients,
    clients_and_phase_two_follow_a_postgresql_failover,
)
for test in select_cases(CASES, sys.argv[5:]):
    print(test.__name__, flush=True)
    test()
