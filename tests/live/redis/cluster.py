"""A Redis Cluster of three shards, the first of which has a replica."""

import time

from single import add_documented_users
from world import DROPPED, ROUNDS, Redis, Sender, barrier_key, check, free_port, main, until

RANGES = (0, 5460), (5461, 10922), (10923, 16383)
STREAMS = "{shop}:s", "orders", "b", "c", "d", "a{b", "a}b"


class Cluster:
    def __init__(self, w):
        buses = [free_port() for _ in range(4)]
        self.nodes = [
            Redis(
                w,
                "cluster-enabled yes",
                f"cluster-port {bus}",
                "cluster-node-timeout 8000",
                "cluster-replica-no-failover yes",
            )
            for bus in buses
        ]
        *masters, self.replica = self.nodes
        for i, node in enumerate(self.nodes):
            node.id = node("CLUSTER", "MYID")
            node("CLUSTER", "SET-CONFIG-EPOCH", i + 1)
            add_documented_users(node)
            node("ACL", "SETUSER", "relay", *(f"~{s}" for s in STREAMS))
            node("ACL", "SETUSER", "points", *(f"~{s}" for s in STREAMS))
        for node, slots in zip(masters, RANGES, strict=True):
            node("CLUSTER", "ADDSLOTSRANGE", *slots)
        for i, node in enumerate(self.nodes):
            for other, bus in list(zip(self.nodes, buses, strict=True))[:i]:
                node("CLUSTER", "MEET", "127.0.0.1", other.port, bus)
        for node in self.nodes:
            until("the cluster is up", lambda n=node: "cluster_state:ok" in n.text("CLUSTER", "INFO"))
        self.replica("CLUSTER", "REPLICATE", masters[0].id)
        self.replica.replicates(masters[0])

    def relay(self, w, seed, *section):
        return w.relay(
            f"address = {seed.address}",
            f"topics = {' '.join(STREAMS)}",
            "user = relay",
            f"password_file = {w.write('password', 'secret')}",
            *section,
        )

    def consumer(self, w, seed, stream, scheme="redis", *properties):
        return w.consumer(f"{scheme}://{seed.address}/{stream}", "user", "points", "password", "secret", *properties)

    def owner(self, key):
        alive = [n for n in self.nodes if n.process.poll() is None]
        return until(
            f"a node has {key}",
            lambda: next((n for n in alive if not n.text("EXISTS", key).startswith("error:")), None),
        )

    def numbers(self, stream):
        return self.owner(stream).numbers(stream)


def migrate(cluster, w, consumer, sender):
    """Moves the slot of {shop}:s by the steps of redis-cli --cluster reshard."""
    source = cluster.owner("{shop}:s")
    target = next(n for n in cluster.nodes[:3] if n is not source)
    slot = source("CLUSTER", "KEYSLOT", "{shop}:s")
    target("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id)
    source("CLUSTER", "SETSLOT", slot, "MIGRATING", target.id)
    # A new key belongs to the target already.
    xid = w.abandon("producer:redis://c/shop", "b", 0)
    w.ends(xid, *DROPPED)
    check("the fence is on the target", barrier_key("shop", xid) in target("KEYS", "*barrier*"))

    def move(*keys):
        source("MIGRATE", "127.0.0.1", target.port, "", 0, 60000, "KEYS", *keys)

    target("CONFIG", "RESETSTAT")
    move("{shop}:s")
    until(
        "the consumer follows ASK", lambda: not (target.info("cmdstat_xreadgroup") or "calls=0").startswith("calls=0")
    )
    until("the relay follows ASK", lambda: target.info("errorstat_TRYAGAIN"))
    while keys := source("CLUSTER", "GETKEYSINSLOT", slot, 1000):
        move(*keys)
    for node in target, source, *cluster.nodes[:3]:
        node("CLUSTER", "SETSLOT", slot, "NODE", target.id)
    sender.goes_on()
    consumer.receives_up_to(sender.delivered)


def streams_are_followed_across_shards_and_migrations(w):
    cluster = Cluster(w)
    cluster.relay(w, cluster.replica, "barrier_tags = shop")
    for stream in STREAMS[1:-1]:
        w.deliver(stream, 1)
        check(f"{stream} has its event", cluster.numbers(stream) == [1])
    check("every shard was used", len({cluster.owner(s) for s in STREAMS[1:-1]}) == 3)
    refused = w.send("a}b", 1)["xid"]
    w.ends(refused, "CommitFailed")
    w.tells(refused, "needs a hash tag")
    checked = w.check_config(f"address = {cluster.replica.address}", "topics = a}b", connect=True)
    check("--check-config foresees it", checked.returncode and "CROSSSLOT" in checked.stderr, checked)

    consumer, sender = cluster.consumer(w, cluster.replica, "{shop}:s"), Sender(w, "{shop}:s")
    sender.goes_on()
    consumer.receives_up_to(20)
    for _ in range(ROUNDS):
        migrate(cluster, w, consumer, sender)
    delivered = sender.stop()
    check("the stream", cluster.numbers("{shop}:s") == delivered)
    consumer.receives(delivered)


def promote(replica, master):
    """Redis gives a manual failover five seconds, and its masters do not vote twice for the
    same shard within twice the node timeout. A promotion is reverted if the old master has not
    heard of it in time."""
    for _ in range(20):
        replica.text("CLUSTER", "FAILOVER")  # an error while it is a master
        end = time.monotonic() + 6
        while time.monotonic() < end:
            if replica.info("role") == "master" and master.info("role") == "slave":
                return
            time.sleep(0.05)
    check("the replica takes over", False)


def a_shard_is_followed_through_its_failovers(w):
    """Relay and consumer are given one address: that of the master that dies."""
    cluster = Cluster(w)
    first, second = cluster.nodes[0], cluster.replica
    check("the stream is on the first shard", cluster.owner("b") is first)
    relay = cluster.relay(w, first, "wait_replicas = 1", "barrier_tags = b")
    consumer, sender = cluster.consumer(w, first, "b"), Sender(w, "b")
    held = w.consumer(f"redis://{first.address}/{{b}}held")
    held.stops_in_an_event(first, "{b}held")
    for _ in range(ROUNDS):
        for old, new in (first, second), (second, first):
            sender.goes_on()
            until(
                "the others know the replica",
                lambda new=new: all(
                    new.id in n.text("CLUSTER", "REPLICAS", cluster.owner("b").id) for n in cluster.nodes
                ),
            )
            promote(new, old)
            old.replicates(new)
            if held:
                held.goes_on_without_a_loss(new, "{b}held")
                held = None
    sender.goes_on()
    consumer.receives_up_to(sender.delivered)
    first.kill()
    second("CLUSTER", "FAILOVER", "TAKEOVER")
    relay.says(f"{second.address}: 0 replicas have acknowledged")
    spare = Redis(w, "cluster-enabled yes", f"cluster-port {(bus := free_port())}")
    second("CLUSTER", "MEET", "127.0.0.1", spare.port, bus)
    until("a new replica joins", lambda: "OK" in spare.text("CLUSTER", "REPLICATE", second.id))
    sender.goes_on()
    delivered = sender.stop()
    check("the new master's stream", second.numbers("b") == delivered)
    consumer.receives(delivered)
    w.ends(w.abandon("producer:redis://c/b", "b", 0), *DROPPED)


if __name__ == "__main__":
    main([streams_are_followed_across_shards_and_migrations, a_shard_is_followed_through_its_failovers])
