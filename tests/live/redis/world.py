"""Real Redis servers, a treatyd, relays and consumers for one test case.

The tests talk to Redis only through redis-cli. main() runs the named cases, or all
of them, each in a world of its own.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../script"))
from fixture import Process, Treatyd, check, free_port, select_cases, until  # noqa: E402

__all__ = ["check", "free_port", "until"]

ROUNDS = int(os.environ.get("ROUNDS", "1"))  # of the cases that repeat a failover or a migration
DROPPED = ("Rollbacked", "TimeoutRollbacked")


def barrier_key(tag, xid):
    return f"treaty:{{{tag}}}:barrier:{xid}:00"


class Child(Process):
    def __init__(self, world, name, *argv):
        super().__init__(argv, f"{world.folder}/{len(world.processes)}-{name}.log", cwd=world.folder)
        world.processes.append(self.start())

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)


class Redis(Child):
    """A redis-server with these lines of configuration. Calling it runs redis-cli."""

    def __init__(self, world, *lines, sentinel=False, port=None):
        self.port = port or free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.cli = ["redis-cli", "-2", "--json", "-p", str(self.port), *world.cli_flags]
        listen = ["port 0", f"tls-port {self.port}"] if world.tls else [f"port {self.port}"]
        data = [] if sentinel else ['save ""', "appendonly yes", "appendfsync no", "repl-diskless-sync-delay 0"]
        config = world.write(
            f"redis-{self.port}.conf",
            "\n".join(
                ["bind 127.0.0.1", f"dir {tempfile.mkdtemp(dir=world.folder)}", *listen, *data, *world.tls, *lines, ""]
            ),
        )
        super().__init__(
            world, "sentinel" if sentinel else "redis", "redis-server", config, *(["--sentinel"] if sentinel else [])
        )
        until("Redis answers", lambda: self.text("PING"))

    def text(self, *words):
        return subprocess.run(
            [*self.cli, *map(str, words)], capture_output=True, check=False, timeout=90
        ).stdout.decode("latin-1")

    def __call__(self, *words):
        text = self.text(*words)
        check(f"{words} at {self.address}", text and not text.startswith("error:"), text)
        return text if words[0] == "INFO" else json.loads(text)

    def info(self, name):
        lines = self.text("INFO", "everything").splitlines()
        return next((line.split(":", 1)[1] for line in lines if line.startswith(name + ":")), None)

    def replicates(self, master):
        until(
            f"{self.address} replicates {master.address}",
            lambda: self.info("master_link_status") == "up" and self.info("master_port") == str(master.port),
        )

    def entries(self, stream):
        return [dict(zip(f[::2], f[1::2], strict=True)) for _, f in self("XRANGE", stream, "-", "+")]

    def numbers(self, stream):
        return [int(e["payload"]) for e in self.entries(stream)]


class Consumer(Child):
    """consumer.c, which prints a line for each event."""

    def numbers(self):
        return [int(line.split()[1]) for line in self.log_text().splitlines() if line.startswith("event ")]

    def stops_in_an_event(self, redis, stream):
        redis("XADD", stream, "*", "payload", "stop")
        until("the consumer stops", lambda: os.waitpid(self.process.pid, os.WUNTRACED | os.WNOHANG)[0])

    def goes_on_without_a_loss(self, redis, stream):
        self.thaw()
        for number in 1, 2:
            redis("XADD", stream, "*", "payload", number)
            self.receives_up_to(number)
        until("the consumer has caught up", lambda: redis("XPENDING", stream, "g")[0] == 0)
        redis("XADD", stream, "*", "payload", 3)
        self.receives([1, 2, 3])
        check("no loss is reported", "trimmed" not in self.log_text(), self.log_text())

    def receives_up_to(self, number):
        until(f"the consumer has event {number}", lambda: number in self.numbers())

    def receives(self, numbers):
        """Repetitions are allowed: they are what the consumer's barrier is for."""
        until("the consumer has every event", lambda: set(self.numbers()) >= set(numbers))
        check("the consumer's order", list(dict.fromkeys(self.numbers())) == numbers, self.numbers())


class Sender(threading.Thread):
    """Sends 1, 2, … with one key, each when the one before it is delivered."""

    def __init__(self, world, to):
        super().__init__(daemon=True)
        self.world, self.to, self.delivered, self.stopping = world, to, 0, False
        self.stopped = False
        self.start()

    def run(self):
        while not self.stopping:
            self.world.deliver(self.to, self.delivered + 1, key="k")
            self.delivered += 1
            time.sleep(0.005)
        self.stopped = True

    def goes_on(self, more=20):
        goal = self.delivered + more
        until("events are delivered", lambda: self.delivered >= goal)

    def stop(self):
        self.stopping = True
        self.join()
        check("the last event was delivered", self.stopped)
        return list(range(1, self.delivered + 1))


class World:
    def __init__(self, build):
        self.build, self.processes = os.path.abspath(build), []
        self.folder = tempfile.mkdtemp(prefix="treaty-redis-")
        self.tls, self.cli_flags = [], []
        self.tc = Treatyd(f"{self.build}/bin/treatyd", f"{self.folder}/data", "--retry-first=50ms", "--retry-max=200ms")
        self.agents, self.api, self.treaty = self.tc.address, self.tc.api, self.tc.cli
        self.head = [f"address = {self.agents}"]  # of a relay's configuration
        self.relay_program = os.environ.get("RELAY", f"{self.build}/bin/treaty-relay")

    def start(self):
        self.processes.append(self.tc.start())
        self.tc.ready()

    def close(self, failed):
        for p in reversed(self.processes):
            p.kill()
            if failed:
                print(f"--- {p.log}\n{p.log_text()[-1500:]}")
        shutil.rmtree(self.folder)

    def write(self, name, text):
        path = os.path.join(self.folder, name)
        with open(path, "w", opener=lambda p, flags: os.open(p, flags, 0o600)) as f:
            f.write(text)
        return path

    def relay_config(self, *lines):
        return self.write(f"relay-{len(self.processes)}.conf", "\n".join([*self.head, "[redis://c]", *lines, ""]))

    def check_config(self, *lines, connect=False):
        return subprocess.run(
            [
                self.relay_program,
                "-c",
                self.relay_config(*lines),
                "--check-config",
                *(["--connect"] if connect else []),
            ],
            capture_output=True,
            text=True,
            check=False,
            timeout=90,
        )

    def relay(self, *lines):
        """A relay with the section [redis://c]."""
        relay = Child(self, "relay", self.relay_program, "-c", self.relay_config(*lines))
        relay.says("relaying")
        return relay

    def consumer(self, source, *properties):
        return Consumer(
            self, "consumer", f"{self.build}/tests/live/redis/redis_consumer", self.agents, source, *properties
        )

    def send(self, stream, data, wait_ms=0, **more):
        return self.api(
            "messages",
            {
                "name": "test",
                "submit": True,
                "wait_ms": wait_ms,
                "deliveries": [{"to": f"msg:redis://c/{stream}", "data": data, **more}],
            },
        )

    def deliver(self, stream, data, **more):
        """Sends an event and returns its xid when Treaty reports it as delivered."""
        sent = self.send(stream, data, 10000, **more)
        if sent["status"] != "Committed":
            self.ends(sent["xid"], "Committed")
        return sent["xid"]

    def abandon(self, producer, stream, data):
        """Prepares a message that is never submitted, so its producer is asked."""
        return self.api(
            "messages",
            {
                "name": "test",
                "submit": False,
                "check": producer,
                "timeout_ms": 100,
                "deliveries": [{"to": f"msg:redis://c/{stream}", "data": data}],
            },
        )["xid"]

    def status(self, xid):
        return self.api(f"transactions/{xid}")["status"]

    def ends(self, xid, *statuses):
        until(f"{xid} is {statuses}", lambda: self.status(xid) in statuses)

    def tells(self, xid, text):
        until(f"{xid} tells {text}", lambda: text in json.dumps(self.api(f"transactions/{xid}")))


def main(cases):
    """Arguments: the build folder, and the names of cases."""
    for case in select_cases(cases, sys.argv[2:]):
        world, failed, began = World(sys.argv[1]), True, time.monotonic()
        try:
            world.start()
            case(world)
            failed = False
        finally:
            world.close(failed)
        print(f"ok {case.__name__} ({time.monotonic() - began:.1f} s)", flush=True)
