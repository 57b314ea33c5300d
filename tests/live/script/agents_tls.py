#!/usr/bin/env python3
"""tls:// between agents and treatyd.

usage: agents_tls.py SOURCE TREATYD TREATY TREATY_PROXY TREATY_RELAY [CASE…]

The agents are treaty-proxy and treaty-relay. OpenSSL makes the certificates, and
checks the listener through Python's ssl module.
"""

import os
import signal
import socket
import ssl
import subprocess
import sys
from functools import partial

from fixture import World, check, free_port, select_cases, until
from proxy_world import ProxyWorld

SOURCE, TREATYD, TREATY, PROXY, RELAY = sys.argv[1:6]
SP_REP = b"\0SP\0\0\x31\0\0"
ROWS = 5000

w = ProxyWorld(SOURCE, TREATYD, TREATY, PROXY, kinds=("postgresql",))
direct = w.dsn["postgresql"]


def path(name):
    return os.path.join(w.folder, name)


def issue(name, ca=None, *extensions):
    """Writes NAME.pem and NAME.key; without `ca` they are a CA's."""
    signer = (
        ["-CA", path(ca + ".pem"), "-CAkey", path(ca + ".key"), "-addext", "basicConstraints=CA:FALSE"]
        if ca
        else ["-addext", "keyUsage=keyCertSign"]
    )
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
            "-days",
            "2",
            "-subj",
            "/CN=" + name,
            "-keyout",
            path(name + ".key"),
            "-out",
            path(name + ".pem"),
            *signer,
            *(word for e in extensions for word in ("-addext", e)),
        ],
        check=True,
        capture_output=True,
    )


def issue_server(ca):
    issue("server", ca, "extendedKeyUsage=serverAuth", "subjectAltName=IP:127.0.0.1")


def listener(port, *more):
    return [
        "--log-level=info",
        f"--agents-listen=tls://127.0.0.1:{port}",
        *more,
        "--agents-tls-cert",
        path("server.pem"),
        "--agents-tls-key",
        path("server.key"),
    ]


def log_of(tc):
    with open(tc.folder + "/log", encoding="utf-8") as file:
        return file.read()


def greeting(ca, version=None):
    """What the listener sends first to a client that trusts `ca`; None if TLS fails."""
    context = ssl.create_default_context(cafile=path(ca + ".pem"))
    context.load_cert_chain(path("client.pem"), path("client.key"))
    if version:
        context.maximum_version = version
    try:
        with context.wrap_socket(
            socket.create_connection(("127.0.0.1", w.tc.agents), 90), server_hostname="127.0.0.1"
        ) as s:
            return s.recv(100)
    except ssl.SSLError:
        return None


def start_proxy(address, ca="ca", client="client"):
    w.coordinator = address
    identity = (
        ["--coordinator-cert-file", path(client + ".pem"), "--coordinator-key-file", path(client + ".key")]
        if client
        else []
    )
    return w.proxy("--coordinator-ca-file", path(ca + ".pem"), *identity)


def says(proxy, text, times=1):
    until(f"the proxy says: {text}", lambda: proxy.log().count(text) >= times)


def wrong_settings_are_refused():
    for flags, text in (
        (["--agents-listen=tls://127.0.0.1:0"], "needs agents_tls_cert"),
        (listener(0, "--agents-listen=tcp://127.0.0.1:0"), "nothing would be encrypted"),
        (listener(0, "--seata-listen=tls://127.0.0.1:0"), "do not speak TLS"),
        (listener(0, "--agents-tls-client-ca", path("none")), "agents_tls_client_ca "),
    ):
        done = subprocess.run(
            [TREATYD, "--data-dir", path("unused"), "--check-config", *flags],
            capture_output=True,
            text=True,
            check=False,
        )
        check(text, done.returncode != 0 and text in done.stderr, done.stderr)


def large_transactions_commit_and_roll_back(proxy):
    """The lock keys fill many TLS records."""
    for decision, total in (("rollback", 0), ("commit", ROWS)):
        xid = w.begin()
        w.sql(proxy.dsn["postgresql"], f"SET treaty_xid = '{xid}'; UPDATE item SET n = n + 1")
        w.finish(xid, decision)
        check(decision, w.sql(direct, "SELECT sum(n) FROM item") == str(total))


def the_relay_connects(address):
    config = path("relay.conf")
    with open(config, "w", encoding="ascii") as file:
        file.write(
            f"address = {address}\ncoordinator_ca_file = {path('ca.pem')}\n"
            f"[redis://c]\naddress = 127.0.0.1:{free_port()}\ntopics = orders\n"
        )
    relay = subprocess.Popen(
        [RELAY, "-c", config],
        stderr=subprocess.DEVNULL,
        env={"TREATY_TLS_CERT_FILE": path("client.pem"), "TREATY_TLS_KEY_FILE": path("client.key")},
    )
    try:
        until("the relay is an agent", lambda: any(a["application"] == "relay" for a in w.tc.api("agents")["agents"]))
    finally:
        relay.kill()
        relay.wait()


def unverified_peers_are_refused(address, plain):
    for proxy, text in (
        (start_proxy(address, ca="other"), "issuer is unknown"),
        (start_proxy(address.replace("127.0.0.1", "localhost")), "name in the certificate"),
        (start_proxy(address, client=None), "may require a client certificate"),
        (start_proxy(address, client="stranger"), "may require a client certificate"),
        (start_proxy(address, client="server"), "may require a client certificate"),
        (start_proxy(f"tls://127.0.0.1:{plain}"), "Is this a tls:// address"),
    ):
        says(proxy, text)
        check("it has not connected", "connected to the" not in proxy.log(), proxy.log())
        proxy.stop(signal.SIGKILL)
    check("treatyd logs it", "an agent cannot connect by TLS" in log_of(w.tc))
    with socket.create_connection(("127.0.0.1", w.tc.agents), 90) as s:
        s.sendall(b"\0SP\0\0\x30\0\0")
        check("a plain client gets no greeting", SP_REP not in s.recv(100))


def certificates_change_without_a_restart(proxy, address):
    says(proxy, "connected to the")
    connections = proxy.log().count("connected to the")
    issue_server("other")
    until("treatyd finds the new certificate", lambda: greeting("other") == SP_REP)
    check("the old connection stays", proxy.log().count("connected to the") == connections)
    with open(path("server.pem"), "w", encoding="ascii") as file:
        file.write("half written")
    w.tc.process.send_signal(signal.SIGHUP)
    until("SIGHUP reports it", lambda: "agents_tls_key" in log_of(w.tc))
    check("the good certificate stays", greeting("other") == SP_REP)

    issue_server("ca")
    os.link(path("other.pem"), path("trusted.pem"))
    until("treatyd is back at the first CA", lambda: greeting("ca") == SP_REP)
    late = start_proxy(address, ca="trusted")
    says(late, "issuer is unknown")
    os.unlink(path("trusted.pem"))
    os.link(path("ca.pem"), path("trusted.pem"))
    says(late, "connected to the coordinator")

    issue("server", "ca", "extendedKeyUsage=clientAuth", "subjectAltName=IP:127.0.0.1")
    until("treatyd shows a client's certificate", lambda: greeting("ca") is None)
    says(start_proxy(address), "intended purpose")
    issue_server("ca")


def a_group_never_sends_an_agent_to_a_plain_address():
    """The agent knows only the standby. It follows it to the leader's tls:// address alone."""
    first, second, plain = World(TREATYD, TREATY), World(TREATYD, TREATY), free_port()
    store = ["--store", direct]
    first.start(
        *listener(first.agents, f"--agents-listen=tcp://127.0.0.1:{plain} tls://127.0.0.1:{first.agents}"),
        *store,
        "--node=a",
    )
    second.start(*listener(second.agents), *store, "--node=b", probe="group")
    proxy = start_proxy(f"tls://127.0.0.1:{second.agents}")
    says(proxy, "the leader's address has no TLS")
    check("it has not connected", "connected to the" not in proxy.log(), proxy.log())

    first.stop(signal.SIGKILL)
    says(proxy, "connected to the coordinator")
    first.start(*listener(first.agents), *store, "--node=a", probe="group")
    says(
        start_proxy(f"tls://127.0.0.1:{first.agents}"),
        f'"connected to the coordinator" address=tls://127.0.0.1:{second.agents}',
    )


def main():
    issue("ca")
    issue("other")
    issue_server("ca")
    issue("client", "ca", "extendedKeyUsage=clientAuth")
    issue("stranger", "other", "extendedKeyUsage=clientAuth")

    plain, address = free_port(), f"tls://127.0.0.1:{w.tc.agents}"
    w.tc.stop()
    w.tc.start(
        *listener(
            w.tc.agents, f"--agents-listen={address} tcp://127.0.0.1:{plain}", "--agents-tls-client-ca", path("ca.pem")
        )
    )
    check("TLS 1.3 and 1.2", greeting("ca") == greeting("ca", ssl.TLSVersion.TLSv1_2) == SP_REP)
    w.sql(
        direct,
        f"CREATE TABLE item AS SELECT id, 0 AS n FROM generate_series(1, {ROWS}) id;"
        "ALTER TABLE item ADD PRIMARY KEY (id)",
    )
    proxy = start_proxy(address)
    cases = (
        wrong_settings_are_refused,
        partial(large_transactions_commit_and_roll_back, proxy),
        partial(the_relay_connects, address),
        partial(unverified_peers_are_refused, address, plain),
        partial(certificates_change_without_a_restart, proxy, address),
        a_group_never_sends_an_agent_to_a_plain_address,
    )
    for case in select_cases(cases, sys.argv[6:]):
        case()


main()
