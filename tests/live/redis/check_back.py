"""The relay answers check-backs from the barrier in Redis, and never guesses."""

from world import DROPPED, Redis, barrier_key, check, main, until


def the_barrier_decides_each_message(w):
    redis = Redis(w)
    sent, lost = (w.abandon("producer:redis://c", "s", n) for n in (1, 2))
    tagged, other_tag = (w.abandon("producer:redis://c/sale", "s", n) for n in (3, 4))
    for tag, xid in ("c", sent), ("sale", tagged), ("c", other_tag):
        redis("HSET", barrier_key(tag, xid), "msg", "msg")
    w.relay(f"address = {redis.address}", "topics = s", "barrier_tags = other sale")
    for xid in sent, tagged:
        w.ends(xid, "Committed")
    for tag, xid in ("c", lost), ("sale", other_tag):
        w.ends(xid, *DROPPED)
        check("a late sender is fenced", redis("HGET", barrier_key(tag, xid), "msg") == "rollback")
    check("only committed messages arrive", sorted(redis.numbers("s")) == [1, 3])


def an_error_is_no_answer(w):
    redis = Redis(w, "requirepass secret")
    redis.cli += ["--no-auth-warning", "-a", "secret", "-n", "3"]
    xid = w.abandon("producer:redis://c/sale", "s", 1)
    redis("HSET", barrier_key("sale", xid), "msg", "partial")
    section = [f"address = {redis.address}", "database = 3", "barrier_tags = sale"]
    relay = w.relay(*section)
    relay.says("NOAUTH")
    relay.kill()
    relay = w.relay(*section, f"password_file = {w.write('password', 'secret')}")
    relay.says("stopped after it had written")
    check("the message is undecided", w.status(xid) == "Begin", w.status(xid))
    redis("HSET", barrier_key("sale", xid), "msg", "msg")
    until("the message is decided", lambda: w.status(xid) != "Begin")
    check("the message is committed", "Commit" in w.status(xid), w.status(xid))


def only_barrier_tags_make_the_relay_a_producer(w):
    """A relay's key may allow nothing but its topics."""
    key = f"{w.folder}/relay.key"
    w.treaty("key", "create", "relay", "--resources", "msg:*", "--out", key)
    w.head.append(f"key_file = {key}")
    w.relay(f"address = {Redis(w).address}", "topics = s")
    w.deliver("s", 1)


if __name__ == "__main__":
    main([the_barrier_decides_each_message, an_error_is_no_answer, only_barrier_tags_make_the_relay_a_producer])
