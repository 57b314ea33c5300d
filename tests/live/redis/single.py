"""One Redis master: replicas, markers, late deliveries and rights."""

import base64
import os
import re
import time
from typing import Any

from world import DROPPED, Redis, barrier_key, check, main, until

GUIDE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../docs/guides/events.md")


def add_documented_users(redis):
    """Runs the guide's ACL commands, which are for the stream "orders"."""
    with open(GUIDE, encoding="utf-8") as f:
        commands = re.findall(r"^    (ACL SETUSER .*(?:\n        .*)*)", f.read(), re.MULTILINE)
    check("the guide has a user for the relay and one for a consumer", len(commands) == 2)
    for command in commands:
        redis(*command.split())


def nothing_counts_before_the_replicas_have_it(w):
    master = Redis(w)
    replica = Redis(w, f"replicaof 127.0.0.1 {master.port}")
    replica.replicates(master)
    relay = w.relay(
        f"address = {master.address}", "topics = s", "wait_replicas = 1", "barrier_tags = c", "timeout = 1s"
    )
    w.deliver("s", 1)
    replica.freeze()
    sent, asked = w.send("s", 2)["xid"], w.abandon("producer:redis://c", "s", 3)
    w.tells(sent, "0 replicas have acknowledged the write, and wait_replicas is 1")
    relay.says("cannot answer a check-back")
    check("the master has the fence", master("HGET", barrier_key("c", asked), "msg") == "rollback")
    check("nothing is decided", w.status(sent) != "Committed" and w.status(asked) == "Begin")
    replica.thaw()
    w.ends(sent, "Committed")
    w.ends(asked, *DROPPED)
    check("the replica has each event once", replica.numbers("s") == [1, 2])


def the_markers_of_0_2_0_prevent_duplicates(w):
    redis = Redis(w)
    sent = {stream: w.send(stream, 1)["xid"] for stream in ("s", "{shop}:s")}
    for stream, xid in sent.items():
        branch = w.api(f"transactions/{xid}")["branches"][0]["id"]
        entry = redis("XADD", stream, "*", "payload", 1)
        redis("SET", f"treaty:{{{stream}}}:{xid}/{branch}/action", entry)
    w.relay(f"address = {redis.address}", "topics = s {shop}:s")
    for stream, xid in sent.items():
        w.ends(xid, "Committed")
        w.deliver(stream, 2)
        check(f"{stream} has no duplicate", redis.numbers(stream) == [1, 2])


def redis_rejects_a_delivery_after_its_deadline(w):
    """The command waits in a socket, as that of a frozen relay may."""
    redis = Redis(w)
    relay = w.relay(f"address = {redis.address}", "topics = s", "timeout = 2s")
    w.deliver("s", 1)
    redis("CONFIG", "RESETSTAT")
    redis.freeze()
    xid = w.send("s", 2)["xid"]
    w.tells(xid, "no answer in time")
    relay.kill()
    time.sleep(1.1)  # the other half of the timeout
    redis.thaw()
    until("Redis rejects it", lambda: redis.info("errorstat_LATE"))
    check("nothing was appended", redis.numbers("s") == [1])
    w.relay(f"address = {redis.address}", "topics = s")
    w.ends(xid, "Committed")
    check("the next attempt arrives", redis.numbers("s") == [1, 2])


def the_documented_rights_are_enough(w):
    redis = Redis(w)
    add_documented_users(redis)
    w.relay(
        f"address = {redis.address}",
        "topics = orders",
        "user = relay",
        "database = 1",
        "barrier_tags = c",
        f"password_file = {w.write('password', 'secret')}",
    )
    w.deliver("orders", 1)
    w.ends(w.abandon("producer:redis://c", "orders", 2), *DROPPED)
    w.relay(
        f"address = {redis.address}",
        "topics = other",
        "user = relay",
        f"password_file = {w.write('password', 'secret')}",
    )
    w.tells(w.send("other", 1)["xid"], "NOPERM")
    redis("XADD", "orders", "*", "payload", 7)
    w.consumer(f"redis://{redis.address}/orders", "user", "points", "password", "secret").receives([7])
    denied = {entry[entry.index("object") + 1] for entry in redis("ACL", "LOG")}
    check("only the other stream was denied", denied == {"other"}, denied)


def the_rights_that_0_2_0_needed_are_enough_with_weak_durability(w):
    redis = Redis(w, "user old on >secret ~s ~treaty:* +script|load +evalsha +get +set +xadd")
    section = (
        f"address = {redis.address}",
        "topics = s",
        "user = old",
        f"password_file = {w.write('password', 'secret')}",
    )
    holding = w.relay(*section)
    xid = w.send("s", 1)["xid"]
    w.tells(xid, "allow the command INFO")
    holding.kill()
    relay = w.relay(*section, "weak_durability = yes")
    w.ends(xid, "Committed")
    relay.says("allow the relay's user the command TIME")
    check("it arrived", redis.numbers("s") == [1])


def events_wait_until_redis_persists_them(w: Any) -> None:
    redis = Redis(w, "appendonly no")
    section = f"address = {redis.address}", "topics = s"
    refused = w.check_config(*section, connect=True)
    check("the check names both remedies", re.search("appendonly yes.*weak_durability", refused.stderr), refused)
    check(
        "it accepts the loss by name", w.check_config(*section, "weak_durability = yes", connect=True).returncode == 0
    )
    w.relay(*section)
    xid = w.send("s", 1)["xid"]
    w.tells(xid, "set appendonly yes in Redis, or accept that loss with weak_durability = yes")
    check("nothing was written", redis("DBSIZE") == 0)
    redis("CONFIG", "SET", "appendonly", "yes")
    w.ends(xid, "Committed")
    check("it arrived", redis.numbers("s") == [1])


def unrelated_servers_are_not_taken_for_a_cluster(w):
    a, b = Redis(w), Redis(w)
    w.relay(f"address = {a.address},{b.address}", "topics = s", "timeout = 1s")
    w.tells(w.send("s", 1)["xid"], "not a cluster node")
    check("nothing was written", a("DBSIZE") + b("DBSIZE") == 0)


def tls_is_never_dropped_silently(w):
    """Without TLS in the build it is refused; with it, a plain server is."""
    redis = Redis(w)
    section = (f"address = rediss://{redis.address}", "topics = s", "timeout = 1s")
    checked = w.check_config(*section)
    if checked.returncode == 0:
        w.relay(*section)
        w.tells(w.send("s", 1)["xid"], "SSL_connect failed")
    else:
        check("the reason", "this build has no TLS for Redis" in checked.stderr, checked.stderr)
        w.consumer(f"rediss://{redis.address}/s").says("this build has no TLS for Redis")
    check("nothing was written", redis("DBSIZE") == 0)


def check_config_tries_the_section_and_writes_nothing(w):
    master = Redis(w)
    replica = Redis(w, f"replicaof 127.0.0.1 {master.port}")
    add_documented_users(master)
    master("SET", "text", 1)
    user = ("user = relay", f"password_file = {w.write('password', 'secret')}")
    at = f"address = {master.address}"
    for section, reason in [
        ((at, "topics = orders", "barrier_tags = sale", *user), None),
        ((at, "topics = orders other", *user), "other cannot be written: NOPERM"),
        ((at, "topics = text"), "the key text is a string"),
        ((at, "topics = s", "wait_replicas = 2", "timeout = 2s"), "wait_replicas is 2"),
        ((at, "topics = s", "sentinel.master = m"), "no Sentinel names the master m"),
        ((f"address = {replica.address}", "barrier_tags = sale"), "READONLY"),
    ]:
        replica.replicates(master)
        done = w.check_config(*section, connect=True)
        check(
            f"the verdict on {section}",
            reason in done.stderr if reason else done.returncode == 0,
            done.stdout,
            done.stderr,
        )
    check("nothing was written", master("KEYS", "*") == ["text"])


def payloads_stay_bytes(w):
    redis = Redis(w)
    w.relay(f"address = {redis.address}", "topics = s")
    for payload in b"\x08\x00\xff\r\n", b"":
        w.ends(
            w.api(
                "messages",
                {
                    "name": "test",
                    "submit": True,
                    "deliveries": [
                        {
                            "to": "msg:redis://c/s",
                            "data_base64": base64.b64encode(payload).decode(),
                            "content_type": "application/avro",
                        }
                    ],
                },
            )["xid"],
            "Committed",
        )
    w.deliver("s", 1)
    entries = redis.entries("s")
    check("the payloads", [e["payload"] for e in entries] == ["\x08\x00\xff\r\n", "", "1"], entries)
    check("the types", [e.get("content-type") for e in entries] == ["application/avro"] * 2 + [None])


if __name__ == "__main__":
    main(
        [
            nothing_counts_before_the_replicas_have_it,
            the_markers_of_0_2_0_prevent_duplicates,
            redis_rejects_a_delivery_after_its_deadline,
            the_documented_rights_are_enough,
            the_rights_that_0_2_0_needed_are_enough_with_weak_durability,
            events_wait_until_redis_persists_them,
            unrelated_servers_are_not_taken_for_a_cluster,
            tls_is_never_dropped_silently,
            check_config_tries_the_section_and_writes_nothing,
            payloads_stay_bytes,
        ]
    )
