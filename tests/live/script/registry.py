#!/usr/bin/env python3
"""treatyd lists its Seata listener in a service registry.

usage: registry.py SOURCE_DIR TREATYD TREATY [CASE…]

Redis, Consul and etcd are real servers; Nacos is fake_nacos.py. The cases run at the same
time, because they mostly wait for the next renewal.
"""

import os
import signal
import ssl
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from fixture import check, free_port, select_cases, until
from cluster_world import Node, Servers, folder, leader, nodes, output, source, treatyd, write_secret
from fake_nacos import FakeNacos

sys.path.append(source + "/samples/spring")
import registries  # noqa: E402
from registries import PASSWORD  # noqa: E402

CLUSTER = "shop-1"


class Process:
    @contextmanager
    def frozen(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)  # until every thread has stopped
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


class Redis(Process, registries.Redis):
    def forget(self, address):
        self.call("DEL", f"registry.redis.{CLUSTER}_{address}")

    def end_sessions(self):
        self.call("CLIENT", "KILL", "TYPE", "normal")

    def wait_for_renewal(self, address):
        key = f"registry.redis.{CLUSTER}_{address}"
        first = int(self.call("PEXPIRETIME", key))
        check("the key expires", 0 < first <= (time.time() + 11) * 1000, first)
        until("the expiry moves", lambda: int(self.call("PEXPIRETIME", key)) > first)


class Consul(Process, registries.Consul):
    def forget(self, address):
        self.call("PUT", f"agent/service/deregister/{CLUSTER}-{address}")

    def end_sessions(self):
        """Its tokens are static."""

    def wait_for_renewal(self, address):
        self.call("PUT", f"agent/check/fail/service:{CLUSTER}-{address}")
        until(
            "the check passes again",
            lambda: self.call("GET", "agent/checks")[f"service:{CLUSTER}-{address}"]["Status"] == "passing",
        )


class Etcd(Process, registries.Etcd):
    def forget(self, address):
        self.call("kv/deleterange", {"key": self.entries(CLUSTER)[0]["key"]})

    def end_sessions(self):
        self.call("auth/user/changepw", {"name": "root", "password": PASSWORD})

    def wait_for_renewal(self, address):
        lowest = {}

        def rises():
            lease = self.entries(CLUSTER)[0]["lease"]
            left = int(self.call("lease/timetolive", {"ID": lease})["TTL"])
            lowest[lease] = min(left, lowest.get(lease, left))
            return left > lowest[lease]

        until("the lease is extended", rises)


class Nacos(FakeNacos):
    def __init__(self, generation, missing, query, place, tls=None):
        super().__init__(generation, missing, PASSWORD, tls)
        self.place = place
        # Nothing listens at the first address.
        self.url = f"nacos{'+https' if tls else ''}://nacos@127.0.0.1:{free_port()},127.0.0.1:{self.port}{query}"

    def listed(self, cluster):
        return sorted(i[4] for i in set(self.instances) if i[:4] == (*self.place, cluster))

    def forget(self, address):
        self.instances.clear()

    def end_sessions(self):
        self.tokens.clear()

    def wait_for_renewal(self, address):
        first = self.beats
        until("a heartbeat arrives", lambda: self.beats > first)

    @contextmanager
    def frozen(self):
        self.responsive.clear()
        try:
            yield
        finally:
            self.responsive.set()


def start_node(name, registry, *flags, store="sqlite", password=PASSWORD):
    port = free_port()
    secret = write_secret(f"{folder}/{name}.password", password)
    node = Node(
        name,
        store,
        f"--seata-listen=tcp://127.0.0.1:{port}",
        "--registry-url=" + registry.url,
        "--registry-cluster=" + CLUSTER,
        "--registry-password-file=" + secret,
        *flags,
    )
    if store == "sqlite":
        node.store = node.data  # Node.api() must not take the others for its cluster
    node.address, node.secret = f"127.0.0.1:{port}", secret
    return node


def lists(registry, *members):
    want = sorted(node.address for node in members)
    until(f"{registry.url} lists {want}", lambda: registry.listed(CLUSTER) == want)


def is_registered(node):
    return node.metric("treaty_registry_registered") == 1


def stop(node):
    node.process.terminate()
    check("treatyd stops in order", node.process.wait(60) == 0)


def check_no_secret(node, registry):
    shown = node.log_text() + node.request("/api/v1/stats")[1] + node.cli("status")
    for secret in ("s3cret", "wrong-one", *getattr(registry, "issued", [])):
        check("no secret is shown", secret[:20] not in shown, shown)


def life_cycle(name, registry):
    """The entry is added, renewed, restored and removed."""
    registry.start()
    node = start_node(name, registry)
    lists(registry, node)
    registry.wait_for_renewal(node.address)
    registry.forget(node.address)
    lists(registry, node)
    node.says("the registry had lost the entry")
    registry.end_sessions()
    registry.wait_for_renewal(node.address)
    check("a new login is no failure", "registry_password_file" not in node.log_text())
    until(
        "the status has the entry",
        lambda: (
            node.api("stats")["registry"]
            == {"url": registry.url, "cluster": CLUSTER, "address": "tcp://" + node.address, "registered": True}
        ),
    )
    until("treaty status has it", lambda: f"registered as tcp://{node.address}" in node.cli("status"))
    check_no_secret(node, registry)
    registry.end_sessions()
    stop(node)
    node.says("left the registry")
    lists(registry)


def outage(name, registry):
    """The registry is down at the start, then refuses the password."""
    node = leader(start_node(name, registry, password="wrong-one"))
    until("two attempts fail", lambda: node.metric("treaty_registry_failures_total") >= 2)
    check("the failure is logged once", node.log_text().count("cannot register") == 1)
    check("the status says why", "not registered: 127.0.0.1:" in node.cli("status"))
    node.commit(node.begin())
    registry.start()
    node.says("registry_password_file")
    check("nothing is listed", not is_registered(node) and registry.listed(CLUSTER) == [])
    check_no_secret(node, registry)
    write_secret(node.secret + ".new", PASSWORD)
    os.rename(node.secret + ".new", node.secret)
    lists(registry, node)
    until("the metric recovers", lambda: is_registered(node))


def hang(name, registry):
    """The registry accepts connections and does not answer; then it restarts."""
    registry.start()
    node = start_node(name, registry)
    until("it is registered", lambda: is_registered(node))
    with registry.frozen():
        node.says("cannot register")
        # From here on a request to the registry is always pending. An event loop that waited
        # for it would answer once for each failure.
        until(
            "treatyd answers meanwhile",
            lambda: len({node.metric("treaty_registry_failures_total") for _ in range(5)}) == 1,
        )
        check("the metric shows the failure", not is_registered(node))
        node.commit(node.begin())
        registry.kill()
    registry.start()
    until("it is registered again", lambda: is_registered(node))
    lists(registry, node)
    with registry.frozen():
        stop(node)
    node.says("cannot leave the registry")


def scenarios(name, make):
    return [
        lambda run=run: run(f"{name}-{run.__name__}", make(f"{folder}/{name}-{run.__name__}"))
        for run in (life_cycle, outage, hang)
    ]


def expiry(name, registry):
    """The entry of a killed node disappears."""
    registry.start()
    node = start_node(name, registry)
    lists(registry, node)
    node.kill()
    lists(registry)


def nacos_v1(_=None, tls=None):
    return Nacos(1, 404, "", ("public", "SEATA_GROUP", "seata-server"), tls)


def nacos_v3(_=None, missing=404):
    return Nacos(3, missing, "/nacos/?namespace=prod&group=TX&service=tc", ("prod", "TX", "tc"))


def nacos_with_v1_off():
    for status in (410, 501):
        nacos = nacos_v3(missing=status)
        nacos.start()
        node = start_node(f"v1-off-{status}", nacos, "--advertise-seata=tcp://[::1]:8091")
        node.address = "::1:8091"
        lists(nacos, node)
        check(
            "leader discovery names the advertised address",
            '"transaction":{"host":"::1","port":8091}' in node.request("/metadata/v1/cluster")[1],
        )


def nacos_with_bad_replies():
    nacos = nacos_v1()
    nacos.override = 200, "<html>Welcome</html>"
    nacos.start()
    node = leader(start_node("bad-replies", nacos))
    for override, error in (
        (nacos.override, "HTTP 200: <html>Welcome</html>"),
        ((500, "bad token {accessToken}"), "HTTP 500"),
        ((200, "x" * 100000), "too long"),
    ):
        nacos.override = override
        until(error, lambda error=error: error in node.api("stats")["registry"].get("error", ""))
        check("it does not count as registered", not is_registered(node))
        check_no_secret(node, nacos)


def nacos_with_tls():
    certificate, key = folder + "/nacos.pem", folder + "/nacos.key"
    output(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-subj",
        "/CN=nacos",
        "-addext",
        "subjectAltName=IP:127.0.0.1",
        "-keyout",
        key,
        "-out",
        certificate,
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    nacos = nacos_v1(tls=tls)
    nacos.start()
    node = start_node("untrusting", nacos)
    until("the certificate is refused", lambda: "certificate" in node.api("stats")["registry"].get("error", ""))
    lists(nacos, start_node("trusting", nacos, "--registry-ca-file=" + certificate))


def redis_with_user():
    redis = Redis(folder + "/redis-user")
    redis.start()
    redis.call("ACL", "SETUSER", "tc", "on", ">its own", "~registry.redis.*", "+select", "+setex", "+expire", "+del")
    redis.url = redis.url.replace("//", "//tc@")
    node = start_node("redis-user", redis, password="its own")
    lists(redis, node)
    stop(node)
    check("the key is deleted", redis.listed(CLUSTER) == [])


def cluster():
    """Only the leader is listed."""
    redis, servers = Redis(folder + "/redis-cluster"), Servers("store")
    redis.start()
    store = f"postgresql://treaty@127.0.0.1:{servers.start('postgresql')}/postgres"
    a = leader(start_node("a", redis, "--lease=3s", store=store))
    b = start_node("b", redis, "--lease=3s", store=store)
    b.says("standing by")
    lists(redis, a)

    def move(to):
        a.api("group/move", {"node": to.name})
        leader(to)

    until("a knows b", lambda: len(a.api("group")["nodes"]) == 2)
    move(b)
    a.says("left the registry")
    lists(redis, b)
    with redis.frozen():
        b.kill()
        leader(a)
        a.commit(a.begin())
    until("the new leader is listed", lambda: a.address in redis.listed(CLUSTER))
    servers.do("kill")
    until("a leader without a lease leaves", lambda: a.log_text().count("left the registry") == 2)
    check("its key is deleted", a.address not in redis.listed(CLUSTER))


def settings():
    good = write_secret(folder + "/good", PASSWORD)
    password = "--registry-password-file="

    def verdict(url, *flags):
        done = subprocess.run(
            [
                treatyd,
                "--check-config",
                f"--data-dir={folder}/unused",
                "--allow-unauthenticated=yes",
                "--seata-listen=tcp://127.0.0.1:0",
                "--registry-url=" + url,
                *flags,
            ],
            capture_output=True,
            text=True,
            check=False,
        )
        return done.returncode, done.stdout + done.stderr

    for accepted in (
        ["nacos://localhost"],
        ["nacos+https://u@[::1]:1,localhost/?group=G", password + good],
        ["consul://localhost/", password + good, "--registry-cluster=a_b.c"],
        ["etcd://localhost:1,localhost:2"],
        ["redis://localhost/15", password + good],
        ["redis://localhost", "--seata-listen=tcp://0.0.0.0:8091", "--advertise-seata=tcp://localhost:1"],
        ["", "--seata-listen=tcp://0.0.0.0:8091"],
    ):
        check(f"{accepted} is accepted", verdict(*accepted)[0] == 0, verdict(*accepted))
    for words, *refused in (
        ("must begin with", "zk://localhost"),
        ("no host", "nacos://"),
        ("port", "etcd://localhost:0"),
        ("more than 8", "etcd://" + ",".join(["localhost"] * 9)),
        ("several hosts", "redis://localhost,localhost"),
        ("database number", "redis://localhost/x"),
        ("no path", "consul://localhost/v1"),
        ("fragment", "nacos://localhost#s3cret"),
        ("given twice", "nacos://localhost?group=a&group=b"),
        ("must consist of", "nacos://localhost?group="),
        ("unknown parameter", "nacos://localhost?password=s3cret"),
        ("unknown parameter", "etcd://localhost?group=a"),
        ("registry_password_file", "redis://:s3cret@localhost"),
        ("registry_password_file", "nacos://u:s3cret/x@localhost"),
        ("registry_password_file", "consul://s3cret@localhost"),
        ("set registry_password_file", "etcd://root@localhost"),
        ("needs a user", "nacos://localhost", password + good),
        ("others may read it", "redis://localhost", password + write_secret(folder + "/open", "x", 0o644)),
        ("one line", "consul://localhost", password + write_secret(folder + "/two", "s3cret\nb")),
        ("needs TLS", "etcd://localhost", "--registry-ca-file=" + good),
        ("No such file", "etcd+https://localhost", f"--registry-ca-file={folder}/none"),
        ("registry_cluster", "redis://localhost", "--registry-cluster=a_b"),
        ("registry_cluster", "nacos://localhost", "--registry-cluster=a.b"),
        ("registry_cluster", "etcd://localhost", "--registry-cluster="),
        ("set seata_listen", "redis://localhost", "--seata-listen=off"),
        ("set advertise_seata", "redis://localhost", "--seata-listen=tcp://0.0.0.0:8091"),
        ("set advertise_seata", "redis://localhost", "--seata-listen=tcp://[::]:8091"),
        ("set advertise_seata", "redis://localhost", f"--seata-listen=ipc://{folder}/s"),
        *(
            ("advertise_seata:", "redis://localhost", "--advertise-seata=" + address)
            for address in (
                "tcp://0.0.0.0:1",
                "tcp://[::]:1",
                "tcp://localhost",
                "localhost:1",
                "tcp://a_b.localhost:1",
            )
        ),
    ):
        status, text = verdict(*refused)
        check(f"{refused} is refused: {words}", status == 2 and words in text and "s3cret" not in text, text)


CASES = {
    "settings": [settings],
    "nacos": [
        *scenarios("nacos1", nacos_v1),
        *scenarios("nacos3", nacos_v3),
        nacos_with_v1_off,
        nacos_with_bad_replies,
        nacos_with_tls,
    ],
    "redis": [*scenarios("redis", Redis), redis_with_user],
    "consul": [*scenarios("consul", Consul), lambda: expiry("consul-expiry", Consul(folder + "/consul-expiry"))],
    "etcd": [
        *scenarios("etcd", lambda place: Etcd(place, secured=True)),
        lambda: expiry("etcd-expiry", Etcd(folder + "/etcd-expiry", secured=True)),
    ],
    "cluster": [cluster],
}


def main():
    jobs = [job for case in select_cases(CASES, sys.argv[4:]) for job in CASES[case]]
    try:
        with ThreadPoolExecutor(len(jobs)) as pool:
            for future in [pool.submit(job) for job in jobs]:
                future.result()
    except BaseException:
        for node in nodes:
            print(f"---- {node.name}\n{node.log_text()}")
        raise
    print(f"{len(jobs)} passed, 0 failed")


main()
