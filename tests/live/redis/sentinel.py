"""A master with two replicas under Sentinel. What Treaty reports as delivered must be on
whichever server is the master afterwards, once and in order."""

from single import add_documented_users
from world import DROPPED, ROUNDS, Redis, Sender, barrier_key, check, free_port, main, until

SENTINEL_USERS = (
    "requirepass other",
    "user watcher on >third +sentinel|master +sentinel|get-master-addr-by-name +sentinel|replicas",
)


class Monitored:
    def __init__(self, w, *section, sentinels=2, down_after_ms=60000):
        first = Redis(w)
        self.servers = [first] + [Redis(w, f"replicaof 127.0.0.1 {first.port}") for _ in (1, 2)]
        for server in self.servers:
            add_documented_users(server)
        self.settle(first)
        self.sentinels = [
            Redis(
                w,
                f"sentinel monitor m 127.0.0.1 {first.port} 1",
                *SENTINEL_USERS,
                f"sentinel down-after-milliseconds m {down_after_ms}",
                "sentinel failover-timeout m 5000",
                "sentinel parallel-syncs m 2",
                sentinel=True,
            )
            for _ in range(sentinels)
        ]
        for s in self.sentinels:
            s.cli += ["--no-auth-warning", "-a", "other"]
            if ROUNDS == 1:  # the long form keeps Sentinel's own pace
                # The other Sentinel reverts a promotion that it has not heard of in
                # four publish periods.
                s(
                    "SENTINEL",
                    "DEBUG",
                    "info-period",
                    200,
                    "publish-period",
                    1000,
                    "ping-period",
                    100,
                    "tilt-period",
                    1000,
                )
        for s in self.sentinels:
            until("Sentinel knows the replicas", lambda s=s: "slaves=2" in s.info("master0"))
        # Nothing listens at the first address.
        self.addresses = ",".join([f"127.0.0.1:{free_port()}"] + [s.address for s in self.sentinels])
        self.relay = w.relay(
            f"address = {self.addresses}",
            "topics = orders",
            "barrier_tags = c",
            "sentinel.master = m",
            "sentinel.user = watcher",
            f"sentinel.password_file = {w.write('sentinel', 'third')}",
            "user = relay",
            f"password_file = {w.write('password', 'secret')}",
            *section,
        )

    def consumer(self, w, scheme="redis", *properties):
        return w.consumer(
            f"{scheme}://{self.addresses}/orders",
            "user",
            "points",
            "password",
            "secret",
            "sentinel.master",
            "m",
            "sentinel.password",
            "other",
            *properties,
        )

    def master(self, sentinel=0):
        port = int(self.sentinels[sentinel]("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")[1])
        return next(s for s in self.servers if s.port == port)

    def settle(self, master):
        for server in self.servers:
            if server is not master:
                server.replicates(master)

    def repair(self):
        """A Sentinel that has not heard of a promotion in time reverts it. All Sentinels then
        name a replica as master, and would notice only after down-after-milliseconds."""
        named = {self.master(i) for i in range(len(self.sentinels))}
        if len(named) > 1:
            return False
        (master,) = named
        if master.info("role") == "slave":
            master("REPLICAOF", "NO", "ONE")
        return all(
            server.info("master_link_status") == "up" and server.info("master_port") == str(master.port)
            for server in self.servers
            if server is not master
        )

    def fail_over(self, sentinel):
        old, s = self.master(sentinel), self.sentinels[sentinel]

        def has_failed_over():
            # Sentinel aborts a failover that is slow, or that another Sentinel has reverted.
            running = "failover_in_progress" in s.text("SENTINEL", "MASTER", "m")
            if self.master(sentinel) is not old:
                return True
            if not running and self.repair():
                s.text("SENTINEL", "FAILOVER", "m")
            return False

        until("there is a new master", has_failed_over)
        until("the Sentinels agree, and the other servers replicate their master", self.repair)


def a_planned_failover_loses_nothing(w):
    group = Monitored(w)
    consumer, sender = group.consumer(w), Sender(w, "orders")
    for i in range(ROUNDS):
        sender.goes_on()
        group.fail_over(sentinel=(i + 1) % 2)
    sender.goes_on()
    delivered = sender.stop()
    check("the new master's stream", group.master().numbers("orders") == delivered)
    consumer.receives(delivered)
    w.ends(w.abandon("producer:redis://c", "orders", 0), *DROPPED)


def the_replica_that_stays_does_not_confirm_a_write(w):
    """Holds still the moment at which a replica is promoted and no Sentinel says so yet.
    The old master takes writes, and its other replica satisfies WAIT."""
    group = Monitored(w, "wait_replicas = 1", "timeout = 2s", sentinels=1)
    old, stays, promoted = group.servers
    consumer = w.consumer(f"redis://{group.addresses}/held", "sentinel.master", "m", "sentinel.password", "other")
    consumer.stops_in_an_event(old, "held")
    w.deliver("orders", 1)
    w.ends(w.abandon("producer:redis://c", "orders", 0), *DROPPED)
    group.sentinels[0].kill()
    promoted("REPLICAOF", "NO", "ONE")
    sent, asked = w.send("orders", 2)["xid"], w.abandon("producer:redis://c", "orders", 3)
    promoted("HSET", barrier_key("c", asked), "msg", "msg")
    w.tells(sent, f"{promoted.address}, which Sentinel could promote, does not replicate")
    group.relay.says("cannot answer a check-back")
    until("the other replica has the event", lambda: stays.numbers("orders") == [1, 2])
    check("nothing is decided", w.status(sent) != "Committed" and w.status(asked) == "Begin")

    for server in old, stays:
        server("REPLICAOF", "127.0.0.1", promoted.port)
    Redis(
        w,
        *SENTINEL_USERS,
        f"sentinel monitor m 127.0.0.1 {promoted.port} 1",
        sentinel=True,
        port=group.sentinels[0].port,
    )
    w.ends(sent, "Committed")
    w.ends(asked, "Committed")
    check("the new master's stream", sorted(promoted.numbers("orders")) == [1, 2, 3])
    consumer.goes_on_without_a_loss(promoted, "held")


def a_dead_replica_and_a_dead_master_are_left_behind(w):
    group = Monitored(w, "wait_replicas = 1", sentinels=1, down_after_ms=1000)
    consumer, sender = group.consumer(w), Sender(w, "orders")
    sender.goes_on()
    master, dead, last = group.servers
    dead.kill()
    sender.goes_on()
    master.freeze()
    until("the last replica is promoted", lambda: group.master() is last)
    group.relay.says("wait_replicas is 1")
    Redis(w, f"replicaof 127.0.0.1 {last.port}", "user relay on >secret +info")
    sender.goes_on()
    delivered = sender.stop()
    check("the new master's stream", last.numbers("orders") == delivered)
    consumer.receives(delivered)


if __name__ == "__main__":
    main(
        [
            a_planned_failover_loses_nothing,
            the_replica_that_stays_does_not_confirm_a_write,
            a_dead_replica_and_a_dead_master_are_left_behind,
        ]
    )
