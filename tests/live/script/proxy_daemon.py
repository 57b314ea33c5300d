#!/usr/bin/env python3
"""treaty-proxy as a daemon: settings, secrets, phase two, limits, TLS, metrics, stopping.

usage: proxy_daemon.py SOURCE TREATYD TREATY TREATY_PROXY [TEST…]
"""

import itertools
import os
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import quote, urlsplit

sys.dont_write_bytecode = True
from fixture import check, free_port, select_cases, until  # noqa: E402
from proxy_world import KINDS, Proxy, ProxyWorld, client_command, with_port  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
PG, MY = (w.dsn[kind] for kind in KINDS)
PASSWORD = "s3cr3t/@ x"
ADD = "UPDATE account SET balance = balance + 1 WHERE id = 1;"
for dsn in w.dsn.values():
    w.sql(dsn, "CREATE TABLE account (id int PRIMARY KEY, balance int);INSERT INTO account VALUES (1, 0)")


def write_file(name, text, mode=0o600):
    path = os.path.join(w.folder, name)
    with open(path, "w", encoding="utf-8") as file:
        file.write(text + "\n")
    os.chmod(path, mode)
    return path


def balances():
    return [int(w.sql(dsn, "SELECT balance FROM account")) for dsn in (PG, MY)]


def write_in_xid(proxy):
    xid, before = w.begin(), balances()
    for dsn in proxy.dsn.values():
        w.sql(dsn, f"SET treaty_xid = '{xid}';\n{ADD}")
    check("it has written", balances() != before)
    return xid, before


def undone(xid, before):
    w.finish(xid, "rollback")
    check("the rollback restores the rows", balances() == before, balances(), before)


def open_client(dsn, text=""):
    """A psql or mariadb that has run `text` and waits for more."""
    client = subprocess.Popen(
        client_command(dsn), stdin=subprocess.PIPE, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )
    client.stdin.write(text + "SELECT 42;\n")
    client.stdin.flush()
    line = client.stdout.readline()
    check("the client is connected", line == "42\n", line)
    return client


def bad_settings_are_explained_without_secrets():
    listen = f"--listen=postgresql://127.0.0.1:{free_port()}"
    base = ["--coordinator", w.coordinator, "--application=shop", "--check-config"]
    host = urlsplit(PG).netloc.rpartition("@")[2]
    url = f"postgresql://u:s3cr3t@{host}/db"
    for options, says in (
        ([listen, "--database", url], None),
        (["--database", url], "no listener"),
        ([listen, "--databse=" + url], "unknown option --databse"),
        ([listen, url], "no option"),
        ([listen, "--database", url + "?sslmod=require"], "libpq cannot read it"),
        ([listen, "--database", url + "?sslmode=verify-ca"], "needs sslrootcert"),
        ([listen, "--database", url + "?service=undefined"], "cannot read its service"),
        ([listen, "--database", url.replace("s3cr3t", "a@s3cr3t")], "%40"),
        ([listen, "--database", url.replace("s3cr3t", "1/s3cr3t")], "%2F"),
        ([listen, "--database", url.replace("s3cr3t", "a s3cr3t")], "%20"),
        ([listen, "--database", url, "--database", MY], "mysql:// has 0 listeners"),
        (["--listen", url, "--database", url], "without a user"),
        ([listen, "--database", url, "--lock-wait=5"], "must be a time"),
        ([listen, "--database", url, "--require-tls"], "needs tls_cert_file"),
        ([listen, "--database", PG, "--password-file", write_file("open", "s3cr3t", 0o644)], "chmod 600"),
        (["--config", write_file("bad.conf", f"\ndatabase {url}")], "bad.conf:2: expected"),
    ):
        done = subprocess.run(
            [w.proxy_program, *base, *options], capture_output=True, text=True, check=False, env=w.tc.environment()
        )
        check(
            f"{options}: {says}",
            done.returncode == (2 if says else 0) and (says or "") in done.stderr and "s3cr3t" not in done.stderr,
            done.stderr,
        )


def phase_two_survives_kill_9_and_shows_no_password():
    w.sql(MY, f"CREATE USER undoer IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON test.* TO undoer")
    inline = MY.replace("treaty:treaty", "undoer:" + quote(PASSWORD, safe=""))
    proxy = w.proxy("--log-level=debug", databases=[PG, inline])
    xid, before = write_in_xid(proxy)
    with open(f"/proc/{proxy.process.pid}/cmdline", encoding="utf-8") as arguments:
        shown = arguments.read() + proxy.log() + proxy.get("/metrics")[1]
    check("the password is not shown", "s3cr3t" not in shown, shown)
    proxy.stop(signal.SIGKILL)
    w.tc.decide(xid, "rollback")

    # Its successor has a file, a Unix socket and a password file, and gets no client.
    path = os.path.join(w.folder, "my.sock")
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(path)
    proxy.argv[1:] = [
        "--config",
        write_file(
            "proxy.conf",
            f"""
        listen = postgresql://:{proxy.ports["postgresql"]}
        listen = mysql://{path}  # a comment
        database = {PG}
        database = {MY.replace("treaty:treaty", "undoer")}?password_file={write_file("pw", PASSWORD)}
        coordinator = tcp://127.0.0.1:{free_port()},{w.coordinator}
        application = shop""",
        ),
    ]
    proxy.start()
    undone(xid, before)
    done = subprocess.run(
        ["mariadb", "--no-defaults", "-N", "-S", path, "-utreaty", "-ptreaty", "-e", "SELECT 42"],
        capture_output=True,
        text=True,
        check=False,
    )
    check("the Unix socket leads to the server", done.stdout == "42\n", done.stderr)
    check("it stops and removes its socket", proxy.stop() == 0 and not os.path.exists(path))


def it_starts_before_its_database_and_its_coordinator():
    key = os.path.join(w.folder, "key")
    w.tc.good("key", "create", "shop", "--out", key)
    w.tc.stop()
    proxy = w.proxy("--key-file", key, databases=[PG, PG + "_late", MY])
    status, text = proxy.get("/readyz")
    check("it is not ready", status == 503 and "coordinator" in text and "_late" in text, text)
    check("it is alive", proxy.get("/healthz")[0] == 200)
    check("statements pass meanwhile", w.sql(proxy.dsn["postgresql"], "SELECT 42") == "42")
    w.sql(PG, "CREATE DATABASE postgres_late")
    w.tc.start("--agents-auth=required")
    until("it is ready", lambda: proxy.get("/readyz")[0] == 200)
    undone(*write_in_xid(proxy))
    proxy.stop()


def limits_hold_and_are_counted():
    proxy = w.proxy("--connections-max=2", "--login-timeout=2s", "--require-xid")
    clients = [open_client(dsn) for dsn in proxy.dsn.values()]
    for dsn in proxy.dsn.values():
        done = w.attempt(dsn, "SELECT 1")
        check("one too many", done.returncode and "too many connections" in done.stderr, done.stderr)
    for client in clients:
        check("--require-xid", "25000" in client.communicate(ADD + "\n", 90)[0])
    until("they are closed", lambda: proxy.metric("treaty_proxy_connections") == 0)
    for kind in KINDS:
        counts = [
            proxy.metric("treaty_proxy_connections_total", protocol=kind),
            proxy.metric("treaty_proxy_connections_rejected_total", protocol=kind),
            proxy.metric("treaty_proxy_statements_total", protocol=kind, outcome="refused"),
        ]
        check("accepted, rejected, refused", counts == [1, 1, 1], kind, counts)
    with open(w.source + "/docs/reference/metrics.md", encoding="utf-8") as page:
        listed = set(re.findall(r"^\| `(treaty_proxy_\w+)` \| (\w+)", page.read(), re.M))
    served = set(re.findall(r"^# TYPE (\w+) (\w+)", proxy.get("/metrics")[1], re.M))
    check("the manual lists its metrics", listed == served, listed ^ served)
    for silent in [socket.create_connection(("127.0.0.1", port), 90) for port in proxy.ports.values()]:
        with silent:
            while silent.recv(4096):  # until the proxy closes it
                pass
    proxy.stop()
    proxy = w.proxy(preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (100, 400)))
    check(
        "connections_max fits the hard limit on files",
        50 < proxy.metric("treaty_proxy_connections_max") < 200,
        proxy.log(),
    )
    proxy.stop()


def trusted_tables_are_a_setting():
    w.sql(
        MY,
        "CREATE TABLE audit (n int); CREATE TABLE watched (id int PRIMARY KEY);"
        "CREATE TRIGGER note AFTER INSERT ON watched FOR EACH ROW INSERT INTO audit VALUES (1)",
    )
    for options, refused in (([], True), (["--trust-tables=other,watched"], False)):
        proxy, xid = w.proxy(*options, databases=[MY]), w.begin()
        done = w.attempt(proxy.dsn["mysql"], f"SET treaty_xid = '{xid}'; INSERT INTO watched VALUES (1)")
        check(f"a trigger, with {options}", bool(done.returncode) == refused, done.stderr)
        w.finish(xid, "rollback")
        proxy.stop()


def certificate(name):
    key, cert = (os.path.join(w.folder, name + ending) for ending in (".key", ".crt"))
    subprocess.run(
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
            "/CN=" + name,
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-keyout",
            key,
            "-out",
            cert,
        ],
        capture_output=True,
        check=True,
    )
    return cert, key


def tls_is_verified_on_both_sides():
    """A proxy that only copies bytes, with a certificate, stands for a server with TLS."""
    (cert, key), (other, other_key) = certificate("server"), certificate("other")
    server = w.proxy("--strict=no", "--wait-keys=no", "--tls-cert-file", cert, "--tls-key-file", key, "--require-tls")
    pg, my = (server.dsn[kind] for kind in KINDS)
    for dsn in (pg + "?sslmode=disable", my):
        done = subprocess.run(
            client_command(dsn) + ["--skip-ssl"] * (dsn == my),
            input="SELECT 1",
            capture_output=True,
            text=True,
            check=False,
        )
        check("require_tls", done.returncode and "TLS" in done.stderr, done.stderr)
    large = "SELECT repeat('x', 3000000)"
    for ca, host, trusted in (
        (cert, "127.0.0.1", True),
        (other, "127.0.0.1", False),
        (cert, "elsewhere.invalid", False),
    ):
        databases = [pg.replace("127.0.0.1", host) + f"?hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert={ca}"]
        databases += [my + f"?ssl_verify_server_cert=1&ssl_ca={ca}"] * (host == "127.0.0.1")
        proxy = w.proxy("--tls-cert-file", other, "--tls-key-file", other_key, databases=databases)
        check("the warning at start", "channel binding" in proxy.log(), proxy.log())
        for dsn in proxy.dsn.values():
            done = w.attempt(dsn, large)
            check(
                f"{dsn} with {ca} and {host}",
                len(done.stdout) == 3000001
                if trusted
                else done.returncode and "certificate" in done.stderr + proxy.log(),
                done.stderr,
            )
        proxy.stop()
    server.stop()


def the_proxy_trusts_the_same_servers_as_libpq() -> None:
    """psql is the oracle, for each source of the parameters and each change of the CA file."""
    (cert, key), (other, _) = certificate("server"), certificate("other")
    server = w.proxy("--strict=no", "--wait-keys=no", "--tls-cert-file", cert, "--tls-key-file", key)
    pg, my = (server.dsn[kind] for kind in KINDS)
    ca = write_file("ca", Path(other).read_text())
    services = write_file(
        "services",
        f"[shop]\nport={urlsplit(pg).port}\nsslmode=verify-full\n"
        f"sslrootcert={ca}\noptions=-c search_path=tenant,public",
    )
    env = os.environ | {"PGSERVICEFILE": services, "PGPORT": str(free_port())}
    direct, bare = pg + f"?sslmode=verify-full&sslrootcert={ca}", pg.replace(f":{urlsplit(pg).port}", "")
    named = [(bare + "?service=shop", env), (bare, env | {"PGSERVICE": "shop"})]
    proxies = [w.proxy(databases=[url], env=variables) for url, variables in named]
    proxies.append(w.proxy(databases=[direct, my + f"?ssl_verify_server_cert=1&ssl_ca={ca}"]))
    dsns = [dsn for proxy in proxies for dsn in proxy.dsn.values()]
    clients = []
    for replace, source in itertools.product((os.link, os.symlink, shutil.copy, None), (other, cert)):
        if replace:
            replace(source, f"{ca}.new")
            os.rename(f"{ca}.new", ca)
        else:
            write_file("ca", Path(source).read_text())
        for dsn in direct, *dsns:
            done = w.attempt(dsn, "SELECT 1")
            check(f"{dsn} with {source}", (done.returncode == 0) == (source == cert), done.stderr)
        if source == cert:
            clients.append(open_client(dsns[0]))
    for client in clients:
        check("an open connection goes on", client.communicate("SELECT 7;\n", 90)[0] == "7\n")
    for url, variables in named:
        done = subprocess.run(
            [
                sys.argv[3],
                "run",
                "--coordinator",
                w.coordinator,
                "--database",
                with_port(pg, urlsplit(PG).port) + "?sslmode=disable&" + urlsplit(url).query,
                "--",
                "sh",
                "-c",
                "psql -XAtc 'SHOW search_path'",
            ],
            env=variables,
            capture_output=True,
            text=True,
            check=False,
        )
        check(
            "a command gets the service's options",
            done.stdout == "tenant,public\n",
            done.stdout + done.stderr,
        )
    write_file("ca", "truncated")
    check("an unusable file is logged", w.sql(dsns[0], "SELECT 1") == "1" and "not reloaded" in proxies[0].log())
    check("they stop", all(proxy.stop() == 0 for proxy in (*proxies, server)))


def required_encryption_is_enforced_or_warned_of() -> None:
    """The server has no encryption, so any session that reaches it is in clear text."""
    for query, variables, warns in (
        ("gssencmode=require", {}, True),
        ("sslmode=disable", {"PGGSSENCMODE": "require"}, True),
        ("gssencmode=require&sslmode=require", {}, False),
        ("gssencmode=prefer", {}, False),
    ):
        proxy = Proxy(w, [], [f"{PG}?{query}"]).start(env=os.environ | variables)
        [dsn] = proxy.dsn.values()
        done = w.attempt(dsn, "SELECT 1")
        check(query, (done.returncode != 0) == ("sslmode=require" in query), done.stderr)
        check(f"the warning for {query}", ("in clear text" in proxy.log()) == warns, proxy.log())
        proxy.stop()


def a_stop_waits_for_open_transactions_only():
    for kind in KINDS:
        proxy = w.proxy()
        dsn, xid, before = proxy.dsn[kind], w.begin(), balances()
        idle = open_client(dsn)
        busy = open_client(dsn, f"SET treaty_xid = '{xid}';\nBEGIN;\n{ADD}\n")
        proxy.process.terminate()
        until("the idle one is closed", lambda p=proxy: p.metric("treaty_proxy_connections") == 1)
        check("no new connection", w.attempt(dsn, "SELECT 1").returncode != 0)
        check("not ready", proxy.get("/readyz") == (503, "stopping\n"))
        said = busy.communicate("COMMIT;\n", 90)[0]
        check("the open one commits", busy.returncode == 0 and balances() != before, said)
        check("then it exits", proxy.process.wait(90) == 0, proxy.log())
        idle.communicate("", 90)

        proxy = w.proxy("--stop-timeout=100ms")
        undone(xid, before)
        busy = open_client(proxy.dsn[kind], f"SET treaty_xid = '';\nBEGIN;\n{ADD}\n")
        check("stop_timeout", proxy.stop() == 0 and "busy connections" in proxy.log(), proxy.log())
        busy.communicate("COMMIT;\n", 90)
        check("that transaction is rolled back", busy.returncode != 0 and balances() == before)


def a_server_that_is_down_is_named():
    port = free_port()
    proxy = Proxy(w, [], [with_port(dsn, port) for dsn in (PG, MY)]).start()
    for dsn in proxy.dsn.values():
        done = w.attempt(dsn, "SELECT 1")
        check("the error names it", f"database at 127.0.0.1:{port}" in done.stderr, done.stderr)
    check("it is counted", proxy.metric("treaty_proxy_server_connect_errors_total") >= 2)
    check("it stops while it retries", proxy.stop() == 0)


CASES = (
    bad_settings_are_explained_without_secrets,
    phase_two_survives_kill_9_and_shows_no_password,
    limits_hold_and_are_counted,
    trusted_tables_are_a_setting,
    tls_is_verified_on_both_sides,
    the_proxy_trusts_the_same_servers_as_libpq,
    required_encryption_is_enforced_or_warned_of,
    a_stop_waits_for_open_transactions_only,
    a_server_that_is_down_is_named,
    it_starts_before_its_database_and_its_coordinator,
)
for test in select_cases(CASES, sys.argv[5:]):
    print(test.__name__, flush=True)
    test()
