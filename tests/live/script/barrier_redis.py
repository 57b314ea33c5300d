#!/usr/bin/env python3
"""The barrier for Redis, on a real server and a real cluster.

usage: barrier_redis.py SOURCE_DIR [CASE…]

The oracle is the SQL barrier as docs/reference/barrier.md describes it: its table
in SQLite, and its algorithm.
"""

import itertools
import os
import re
import socket
import sqlite3
import subprocess
import sys
import tempfile
import unittest

from fixture import free_port, run_unittests, until

SOURCE = sys.argv[1]
WEEK = 604800


def read(path):
    with open(os.path.join(SOURCE, path), encoding="utf-8") as f:
        return f.read()


PRELUDE = read("rm-agent/barrier/barrier.lua")
CHECK = read("rm-agent/barrier/barrier_check.lua")
DDL = re.search(r"### SQLite\n\n```sql\n(.*?)```", read("docs/reference/barrier.md"), re.S)[1]
# KEYS[2] lists the operations whose work has run. ARGV[2] says how the work ends.
WORK = (
    PRELUDE
    + """
return treaty_barrier(function()
  if ARGV[2] == 'refuses' then return treaty_refuse('no') end
  if ARGV[2] == 'fails' then error('no') end
  redis.call('RPUSH', KEYS[2], ARGV[1])
end)"""
)
numbers = itertools.count(1)


class RedisError(Exception):
    pass


class Redis:
    def __init__(self, *options):
        self.port = free_port()
        folder = tempfile.TemporaryDirectory(prefix="treaty-redis-")
        unittest.addModuleCleanup(folder.cleanup)
        process = subprocess.Popen(
            [
                "redis-server",
                "--port",
                str(self.port),
                "--bind",
                "127.0.0.1",
                "--dir",
                folder.name,
                "--save",
                "",
                *options,
            ],
            stdout=subprocess.DEVNULL,
        )
        unittest.addModuleCleanup(process.wait)
        unittest.addModuleCleanup(process.kill)
        until("Redis to start", self.connect)

    def connect(self):
        try:
            with socket.create_connection(("127.0.0.1", self.port)) as s:
                self.file = s.makefile("rwb")
        except OSError:
            return False
        unittest.addModuleCleanup(self.file.close)
        return True

    def reply(self):
        line = self.file.readline().decode()
        kind, rest = line[0], line[1:-2]
        if kind == "-":
            raise RedisError(rest)
        if kind in "$*" and rest == "-1":
            return None
        if kind == "$":
            return self.file.read(int(rest) + 2)[:-2].decode()
        if kind == "*":
            return [self.reply() for _ in range(int(rest))]
        return int(rest) if kind == ":" else rest

    def __call__(self, *words):
        parts = [str(word).encode() for word in words]
        self.file.write(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts))
        self.file.flush()
        return self.reply()


class SqlBarrier:
    """One branch of the oracle."""

    db = sqlite3.connect(":memory:")
    db.executescript(DDL)

    def __init__(self):
        self.gid, self.effects = str(next(numbers)), []

    def insert(self, op, reason):
        return (
            self.db.execute(
                "INSERT INTO barrier (gid, op, reason) VALUES (?, ?, ?) ON CONFLICT DO NOTHING", (self.gid, op, reason)
            ).rowcount
            == 1
        )

    def rows(self):
        return dict(self.db.execute("SELECT op, reason FROM barrier WHERE gid = ?", (self.gid,)))

    def check(self):
        self.insert("msg", "rollback")
        self.db.commit()
        return "never" if self.rows()["msg"] == "rollback" else "committed"

    def call(self, op, work):
        origin = {"cancel": "try", "compensate": "action", "rollback": "action"}.get(op)
        fenced = origin and self.insert(origin, op)
        cancelled = op == "confirm" and not self.insert("cancel", op)
        if not self.insert(op, op):
            verdict = "duplicate" if self.rows()[op] == op else "suspended"
        elif cancelled:
            verdict = "suspended"
        elif fenced:
            verdict = "empty"
        else:
            verdict = {"works": "run", "refuses": "refused", "fails": "error"}[work]
        if verdict in ("suspended", "refused", "error"):
            self.db.rollback()
        self.db.commit()
        if verdict == "run":
            self.effects.append(op)
        if (op, verdict) == ("msg", "refused"):
            self.check()  # the one addition: a refusal is as final as the answer "never"
        return verdict


class RedisBarrier:
    """One branch in Redis."""

    def __init__(self, redis, tag="t"):
        self.redis, n = redis, next(numbers)
        self.key, self.data = f"treaty:{{{tag}}}:barrier:host:7090:{n}:00", f"{{{tag}}}:{n}"

    def check(self):
        return self.redis("EVAL", CHECK, 1, self.key)

    def call(self, op, work="works"):
        try:
            return self.redis("EVAL", WORK, 2, self.key, self.data, op, work)[0]
        except RedisError as e:
            if "changed nothing" not in str(e):
                raise
            return "error"

    def script(self, op, body, keep="nil"):
        return self.redis(
            "EVAL", f"{PRELUDE}return treaty_barrier(function() {body} end, {keep})", 2, self.key, self.data, op
        )

    def rows(self):
        flat = self.redis("HGETALL", self.key)
        return dict(zip(flat[::2], flat[1::2], strict=True))

    def ttl(self):
        return self.redis("TTL", self.key)


class Case(unittest.TestCase):
    def compare(self, redis, calls, tag="t"):
        ours, oracle = RedisBarrier(redis, tag), SqlBarrier()
        said = [[b.check() if op == "check" else b.call(op, work) for op, work in calls] for b in (ours, oracle)]
        self.assertEqual(
            (said[0], ours.rows(), redis("LRANGE", ours.data, 0, -1)), (said[1], oracle.rows(), oracle.effects), calls
        )
        return said[0]


class OneServer(Case):
    @classmethod
    def setUpClass(cls):
        cls.redis = Redis()

    def setUp(self):
        self.b = RedisBarrier(self.redis)

    def configure(self, name, value):
        self.addCleanup(self.redis, "CONFIG", "SET", *self.redis("CONFIG", "GET", name))
        self.redis("CONFIG", "SET", name, value)

    def test_every_order_and_repetition_has_the_verdicts_of_sql(self):
        seen = set()
        for ops in (
            ["try", "confirm", "cancel"],
            ["action", "compensate", "rollback"],
            ["msg", "check"],
            ["event", "event:2"],
        ):
            for order in itertools.product(ops, repeat=4):
                seen.update(self.compare(self.redis, [(op, "works") for op in order]))
            calls = [(op, work) for op in ops[:1] + ops[-1:] for work in ("works", "refuses", "fails")]
            for order in itertools.product(calls, repeat=3):
                seen.update(self.compare(self.redis, order))
        self.assertEqual(seen, {"run", "duplicate", "empty", "suspended", "refused", "error", "committed", "never"})

    def test_the_reply_has_the_result_or_the_reason(self):
        self.assertEqual(self.b.script("try", "return treaty_refuse('sold out')"), ["refused", "sold out"])
        self.assertEqual(self.b.script("try", "return {redis.call('INCR', KEYS[2]), 'x'}"), ["run", [1, "x"]])
        self.assertEqual(self.b.script("confirm", ""), ["run"])

    def test_a_script_may_use_resp3(self):
        script = WORK.replace("\nreturn treaty_barrier", "\nredis.setresp(3) return treaty_barrier")
        self.assertIn("\nredis.setresp", script)
        self.assertEqual(
            [self.redis("EVAL", script, 2, self.b.key, self.b.data, "try", "works") for _ in range(2)],
            [["run"], ["duplicate"]],
        )

    def test_work_that_stops_after_a_write_is_unknown_until_it_is_repaired(self):
        for ending in (
            "error('bug')",
            "redis.call('LPUSH', KEYS[2], 'x')",
            "return treaty_refuse('no')",
            "return redis.error_reply('no')",
            "return redis.pcall('LPUSH', KEYS[2], 'x')",
        ):
            for op, others in (("msg", ["msg"]), ("try", ["try", "confirm", "cancel"])):
                b = RedisBarrier(self.redis)
                with self.assertRaisesRegex(RedisError, "stopped after it had written"):
                    b.script(op, "redis.call('INCR', KEYS[2]) " + ending)
                for other in others:
                    self.assertRaisesRegex(RedisError, "HDEL", b.call, other)
                self.assertEqual((self.redis("GET", b.data), b.ttl()), ("1", -1))
                if op == "msg":
                    self.assertRaisesRegex(RedisError, "HDEL", b.check)
                    self.redis("HSET", b.key, "msg", "msg")
                    self.assertEqual(b.check(), "committed")
                else:
                    self.redis("HDEL", b.key, "try")
                    self.assertEqual(b.call("cancel"), "empty")

    def test_a_write_that_fails_or_has_no_effect_leaves_no_mark(self):
        self.redis("SADD", self.b.data, "x")
        for command in (
            "'SADD', KEYS[2], 'x'",
            "'SET', KEYS[2], 'x', 'NX'",
            "'LPOP', KEYS[2] .. 'none'",
            "'sIsMember', KEYS[2], 'x'",
        ):
            self.assertEqual(
                self.b.script("try", f"redis.call({command}) return treaty_refuse()"), ["refused", "refused"]
            )
        with self.assertRaisesRegex(RedisError, "changed nothing.*WRONGTYPE"):
            self.b.script("try", "redis.call('INCR', KEYS[2])")
        self.assertEqual(self.b.rows(), {})

    def test_a_write_that_replies_zero_or_nil_still_counts(self):
        for command in ("'INCRBY', KEYS[2], 0", "'SET', KEYS[2], 'x', 'GET'"):
            with self.assertRaisesRegex(RedisError, "stopped after it had written"):
                RedisBarrier(self.redis).script("try", f"redis.call({command}) error('bug')")

    def test_a_sender_that_returns_zero_for_sold_out_does_not_commit(self):
        self.assertRaisesRegex(RedisError, "treaty_refuse", self.b.script, "msg", "return 0")
        self.assertEqual(self.b.check(), "never")

    def test_a_write_outside_the_barrier_is_rejected(self):
        with self.assertRaisesRegex(RedisError, "inside treaty_barrier"):
            self.redis("EVAL", PRELUDE + "redis.call('INCR', KEYS[2])", 2, self.b.key, self.b.data, "try")
        self.assertEqual(self.redis("EXISTS", self.b.data), 0)

    def test_a_committed_message_expires_only_when_its_sender_says_so(self):
        self.b.script("msg", "redis.call('INCR', KEYS[2])", keep=1)
        self.assertEqual((self.b.check(), self.b.call("msg"), self.b.ttl()), ("committed", "duplicate", -1))
        self.redis("EXPIRE", self.b.key, WEEK)
        self.assertEqual((self.b.check(), self.b.call("msg")), ("committed", "duplicate"))
        self.assertGreater(self.b.ttl(), 0)

    def test_a_try_expires_only_after_its_confirm_or_cancel(self):
        for op in ("confirm", "cancel"):
            b = RedisBarrier(self.redis)
            b.call("try")
            self.assertEqual(b.ttl(), -1)
            b.call(op)
            self.assertAlmostEqual(b.ttl(), WEEK, delta=600)

    def test_an_action_expires_only_after_its_compensation(self):
        for op in ("compensate", "rollback"):
            b = RedisBarrier(self.redis)
            b.call("action")
            self.assertEqual(b.ttl(), -1)
            b.call(op)
            self.assertAlmostEqual(b.ttl(), WEEK, delta=600)

    def test_a_delivery_expires_and_a_saga_step_does_not(self):
        for branch, ttl in (
            ("1017875648000000031", WEEK),
            ("1017875648000000031#2", WEEK),
            ("4294967295", -1),
            ("7#2", -1),
            ("reserve", -1),
        ):
            b = RedisBarrier(self.redis)
            b.key = b.key.removesuffix("00") + branch
            b.call("action")
            self.assertAlmostEqual(b.ttl(), ttl, delta=600 if ttl > 0 else 0)

    def test_a_duplicate_gets_the_first_result(self):
        for result in (
            "redis.call('INCR', KEYS[2])",
            "0",
            "2^53 - 1",
            "'partial'",
            "'ä\\0'",
            "{}",
            "false",
            "nil",
            "{1, {'x', false}, nil, 2}",
            "redis.call('SET', KEYS[2], 1)",
        ):
            b = RedisBarrier(self.redis)
            first = b.script("action", "return " + result)
            self.assertEqual(b.script("action", "return 'again'"), ["duplicate", *first[1:]])

    def test_confirm_needs_a_try_if_the_script_says_so(self):
        self.assertEqual(
            [self.b.script(op, "", "nil, {require_try = true}")[0] for op in ("confirm", "try", "confirm")],
            ["refused", "run", "run"],
        )

    def test_a_command_is_a_write_if_and_only_if_its_key_changes(self):
        commands = {
            "ZADD 1 a": "ZADD NX 2 a,ZADD XX 2 a,ZADD XX 2 b,ZADD GT 0 a,ZADD LT 0 a,ZADD CH 1 a,"
            "ZADD 1 a,ZADD 2 nx,ZADD 2 a,ZADD NX INCR 0 a,ZADD INCR -1 a,ZPOPMIN,"
            "ZPOPMAX 2,ZREMRANGEBYSCORE 5 6,ZRANDMEMBER,GEOADD NX 1 1 a,GEOADD 1 1 a",
            "SETBIT 3 1": "SETBIT 3 1,SETBIT 2 1,BITPOS 1",
            "SET 0": "SET x NX GET,SET x XX GET,SET x GET,SET x EX 999 NX,SET x XX,GETDEL,PERSIST,EXPIRE 999",
            "SADD a": "SPOP 2,SPOP",
            "PFADD a": "PFADD a",
            "HSET a 1 b 2": "HSET a 1 b 2,HSET a 1 b 3,HSETNX a 2",
            "RPUSH a": "LPOP 2,LPUSHX b,LINSERT BEFORE z b,LINSERT BEFORE a b",
            "XADD 1 a b": "XDEL 2,XTRIM MAXLEN 0,XADD NOMKSTREAM 2 a b",
        }
        state = "return {redis.sha1hex(redis.call('DUMP', KEYS[1]) or ''), redis.call('TTL', KEYS[1])}"
        for setup, listed in commands.items():
            for command, exists, resp in itertools.product(listed.split(","), (True, False), (2, 3)):
                b, (name, *args) = RedisBarrier(self.redis), command.split()
                if exists:
                    self.redis(setup.split()[0], b.data, *setup.split()[1:])
                before = self.redis("EVAL", state, 1, b.data)
                call = ", ".join([repr(name), "KEYS[2]", *map(repr, args)])
                with self.assertRaisesRegex(RedisError, "bug"):
                    b.script("try", f"redis.setresp({resp}) redis.call({call}) error('bug')")
                changed = self.redis("EVAL", state, 1, b.data) != before
                self.assertEqual(b.rows(), {"try": "partial"} if changed else {}, (command, exists, resp))

    def test_a_sender_may_assign_the_value_that_was_there(self):
        self.redis("HSET", self.b.data, "a", 1)
        self.assertEqual(self.b.script("msg", "redis.call('HSET', KEYS[2], 'a', 1)"), ["run"])

    def test_all_other_keys_expire(self):
        for use in (
            lambda b: b.check(),
            lambda b: b.call("msg", "refuses"),
            lambda b: b.call("cancel"),
            lambda b: b.call("event"),
        ):
            b = RedisBarrier(self.redis)
            use(b)
            self.assertAlmostEqual(b.ttl(), WEEK, delta=600)
        self.b.script("action", "", keep=30 * 86400)
        self.assertAlmostEqual(self.b.ttl(), 30 * 86400, delta=600)

    def test_a_missing_key_is_unknown_if_redis_may_evict_it(self):
        self.configure("maxmemory-policy", "allkeys-lru")
        self.assertEqual(RedisBarrier(self.redis).check(), "never")
        self.configure("maxmemory", "1gb")
        self.assertRaisesRegex(RedisError, "noeviction", self.b.check)
        self.assertEqual((self.b.call("msg"), self.b.check()), ("run", "committed"))

    def test_no_work_runs_if_the_barrier_cannot_be_written(self):
        self.redis("ACL", "SETUSER", "default", "-hset")
        self.addCleanup(self.redis, "ACL", "SETUSER", "default", "+hset")
        self.assertEqual(self.b.call("msg"), "error")
        self.assertRaises(RedisError, self.b.check)
        self.assertEqual(self.redis("EXISTS", self.b.data, self.b.key), 0)

    def test_a_full_redis_changes_nothing(self):
        self.configure("maxmemory", "1")
        self.assertEqual(self.b.call("msg"), "error")
        self.assertEqual(self.redis("EXISTS", self.b.data, self.b.key), 0)

    def test_malformed_calls_run_no_work(self):
        for key, op in (
            (self.b.data, "try"),
            ("app:" + self.b.key, "try"),
            ("treaty:{}:barrier:x:00", "try"),
            ("treaty:{t}:barrier:x:0", "msg"),
            (self.b.key, ""),
            (self.b.key, "a b"),
            (self.b.key, "partial"),
        ):
            with self.assertRaisesRegex(RedisError, "must be"):
                self.redis("EVAL", WORK, 2, key, self.b.data, op, "works")
        for keep in (0, 1.5, "'week'", "1e18"):
            with self.assertRaisesRegex(RedisError, "seconds"):
                self.b.script("action", "redis.call('INCR', KEYS[2])", keep)
        self.assertRaisesRegex(RedisError, "must be", self.redis, "EVAL", WORK, 0)
        self.assertRaisesRegex(RedisError, "must be", self.redis, "EVAL", CHECK, 1, self.b.data)
        self.assertEqual(self.redis("EXISTS", self.b.data), 0)

    def test_a_replica_answers_no_check_back(self):
        self.configure("repl-diskless-sync-delay", "0")
        replica = Redis("--replicaof", "127.0.0.1", str(self.redis.port))
        self.addCleanup(replica, "REPLICAOF", "NO", "ONE")
        self.b.call("msg")
        until(
            "the replica",
            lambda: "master_link_status:up" in replica("INFO", "replication") and replica("EXISTS", self.b.key),
        )
        for key in (self.b.key, RedisBarrier(replica).key):
            self.assertRaisesRegex(RedisError, "READONLY", replica, "EVAL", CHECK, 1, key)


class Cluster(Case):
    def test_the_hash_tag_keeps_barrier_and_data_on_one_node(self):
        buses = [free_port(), free_port()]
        nodes = [Redis("--cluster-enabled", "yes", "--cluster-port", str(bus)) for bus in buses]
        nodes[0]("CLUSTER", "ADDSLOTS", *range(8192))
        nodes[1]("CLUSTER", "ADDSLOTS", *range(8192, 16384))
        nodes[0]("CLUSTER", "MEET", "127.0.0.1", nodes[1].port, buses[1])
        until("the cluster", lambda: all("cluster_state:ok" in n("CLUSTER", "INFO") for n in nodes))
        for node, tag in zip(nodes, "ba", strict=True):  # slots 3300 and 15495
            for ops in (["try", "cancel"], ["msg", "check"]):
                for order in itertools.product(ops, repeat=3):
                    self.compare(node, [(op, "works") for op in order], tag)
        self.assertRaisesRegex(RedisError, "MOVED", RedisBarrier(nodes[0], "a").check)
        stray = RedisBarrier(nodes[0], "b")
        stray.data = "stock"
        self.assertRaisesRegex(RedisError, "CROSSSLOT", stray.call, "msg")


if __name__ == "__main__":
    run_unittests(sys.argv[2:])
