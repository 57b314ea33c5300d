"""TLS to Redis, in a build whose hiredis has it: `scripts/soak 1 1 redis-tls`."""

import subprocess

from cluster import Cluster
from sentinel import Monitored
from world import DROPPED, Redis, Sender, check, main


def certificate(w, name, issuer=None, names=None):
    signed = (
        ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key", "-addext", "basicConstraints=CA:FALSE"] if issuer else []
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
            f"/CN={name}",
            "-keyout",
            f"{name}.key",
            "-out",
            f"{name}.pem",
            *signed,
            *(["-addext", f"subjectAltName={names}"] if names else []),
        ],
        cwd=w.folder,
        check=True,
        capture_output=True,
    )


def use_tls(w, names):
    """Servers started from here on speak only TLS, and require a client certificate."""
    certificate(w, "ca")
    certificate(w, "server", "ca", names)
    certificate(w, "client", "ca")
    at = w.folder
    w.tls = [
        f"tls-cert-file {at}/server.pem",
        f"tls-key-file {at}/server.key",
        f"tls-ca-cert-file {at}/ca.pem",
        "tls-replication yes",
        "tls-cluster yes",
    ]
    w.cli_flags = ["--tls", "--cacert", f"{at}/ca.pem", "--cert", f"{at}/client.pem", "--key", f"{at}/client.key"]
    return {"tls.ca_file": f"{at}/ca.pem", "tls.cert_file": f"{at}/client.pem", "tls.key_file": f"{at}/client.key"}


def lines(settings):
    return [f"{name} = {value}" for name, value in settings.items()]


def words(settings):
    return [word for pair in settings.items() for word in pair]


def events_and_check_backs_pass_through_tls(w):
    tls = use_tls(w, "IP:127.0.0.1")
    redis = Redis(w)
    w.relay(f"address = rediss://{redis.address}", "topics = s large", "barrier_tags = c", *lines(tls))
    consumer = w.consumer(f"rediss://{redis.address}/s", *words(tls))
    burst = [w.send("s", n, key=str(n % 7))["xid"] for n in range(500)]
    for xid in burst:
        w.ends(xid, "Committed")
    check("the stream", sorted(redis.numbers("s")) == list(range(500)))
    consumer.receives(redis.numbers("s"))
    w.deliver("large", "x" * 300000)
    check("many TLS records", len(redis.entries("large")[0]["payload"]) == 300002)
    w.consumer(f"rediss://{redis.address}/large", *words(tls)).says("x" * 300000)
    w.ends(w.abandon("producer:redis://c", "s", 0), *DROPPED)


def a_certificate_that_does_not_fit_is_refused(w):
    tls = use_tls(w, "DNS:cache.example")
    certificate(w, "stranger")
    redis = Redis(w)
    xid = w.send("s", 1)["xid"]
    named = tls | {"tls.server_name": "cache.example"}
    for settings, reason in [
        (tls, "IP address mismatch"),
        (tls | {"tls.server_name": "other.example"}, "hostname mismatch"),
        (named | {"tls.ca_file": f"{w.folder}/stranger.pem"}, "certificate is not valid"),
        ({}, "certificate is not valid"),
    ]:
        for client in (
            w.relay(f"address = rediss://{redis.address}", "topics = s", *lines(settings)),
            w.consumer(f"rediss://{redis.address}/s", *words(settings)),
        ):
            client.says(reason)
            client.kill()
    check("nothing was written", redis("DBSIZE") == 0)
    w.relay(f"address = {redis.address}", "topics = s", *lines(named))
    w.ends(xid, "Committed")


def check_config_loads_the_files(w):
    tls = use_tls(w, "IP:127.0.0.1")
    for wrong in (
        {},
        {"tls.ca_file": "missing.pem"},
        {"tls.cert_file": f"{w.folder}/client.key"},
        {"tls.key_file": f"{w.folder}/server.key"},
    ):
        done = w.check_config("address = rediss://127.0.0.1:1", "topics = s", *lines(tls | wrong))
        check(f"the verdict on {wrong}", (done.returncode != 0) == bool(wrong), done.stderr)
        for name, path in wrong.items():
            check("the reason", f"{name} {path} cannot be loaded" in done.stderr, done.stderr)


def sentinel_is_followed_through_tls(w):
    tls = use_tls(w, "DNS:cache.example") | {"tls.server_name": "cache.example"}
    group = Monitored(w, *lines(tls))
    consumer, sender = group.consumer(w, "rediss", *words(tls)), Sender(w, "orders")
    sender.goes_on()
    group.fail_over(sentinel=1)
    sender.goes_on()
    delivered = sender.stop()
    check("the new master's stream", group.master().numbers("orders") == delivered)
    consumer.receives(delivered)


def a_cluster_is_followed_through_tls(w):
    tls = use_tls(w, "IP:127.0.0.1")
    cluster = Cluster(w)
    cluster.relay(w, cluster.replica, *lines(tls))
    for stream in "b", "c", "d":
        w.deliver(stream, 1)
        cluster.consumer(w, cluster.replica, stream, "rediss", *words(tls)).receives([1])


if __name__ == "__main__":
    main(
        [
            events_and_check_backs_pass_through_tls,
            a_certificate_that_does_not_fit_is_refused,
            check_config_loads_the_files,
            sentinel_is_followed_through_tls,
            a_cluster_is_followed_through_tls,
        ]
    )
