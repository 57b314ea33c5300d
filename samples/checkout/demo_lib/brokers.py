"""What takes "paid" to further services, each by another broker: RabbitMQ, NATS
and, where it can run, Kafka."""

import glob
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import events
from ports import free_port
from stack import HERE, Process, Stack, until

ROOT = os.path.normpath(os.path.join(HERE, "../../.."))
KAFKA = os.path.join(ROOT, "tests/live/kafka/kafka")
RABBITMQ = "/usr/lib/rabbitmq/bin/rabbitmq-server"


class Broker(Process):
    """At the end nobody needs it any more, and how it ends says nothing."""

    def stop(self, seconds: float) -> bool:
        self.kill()
        return True


def lacking() -> str | None:
    """Why there can be none of it; None if there can."""
    for program in (RABBITMQ, "nats-server"):
        if not shutil.which(program):
            name = os.path.basename(program)
            return f"{name} is not installed (Debian: {name})"
    return None


def jars(build: str) -> str:
    return os.path.join(os.path.dirname(build), "kafka")


def lacking_kafka(build: str) -> str | None:
    folder = jars(build)
    if shutil.which("java") and os.path.exists(os.path.join(folder, "done")):
        return None
    return (
        "it needs a JRE and its jars (45 MB). To get them: scripts/setup "
        f"kafka && {os.path.relpath(KAFKA, ROOT)} fetch " + os.path.relpath(folder, ROOT)
    )


def listens(port: int) -> bool:
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=1):
            return True
    except OSError:
        return False


def run(stack: Stack, name: str, argv: list[str], port: int) -> None:
    stack.processes[name] = Broker(name, argv, f"{stack.dir}/{name}.log", lambda: listens(port))
    stack.processes[name].start()


# ---- one of each ----


def start_rabbitmq(stack: Stack, port: int) -> None:
    """With an epmd of its own, by which Erlang's nodes find each other: the one
    that it would start itself would outlive it."""
    home = f"{stack.dir}/rabbitmq"
    epmd, node = free_port(), free_port()
    os.mkdir(home, 0o700)
    with open(f"{home}/rabbitmq.conf", "w", encoding="ascii") as f:
        f.write(f"listeners.tcp.1 = 127.0.0.1:{port}\n")
    with open(f"{home}/plugins", "w", encoding="ascii") as f:
        f.write("[].\n")
    run(stack, "epmd", ["env", "ERL_EPMD_ADDRESS=127.0.0.1", "epmd", "-port", str(epmd)], epmd)
    run(
        stack,
        "rabbitmq",
        [
            "env",
            f"HOME={home}",
            f"ERL_EPMD_PORT={epmd}",
            "ERL_EPMD_ADDRESS=127.0.0.1",
            f"RABBITMQ_DIST_PORT={node}",
            f"RABBITMQ_NODENAME=shop-{port}@localhost",
            f"RABBITMQ_MNESIA_BASE={home}/data",
            f"RABBITMQ_LOG_BASE={home}/log",
            f"RABBITMQ_CONFIG_FILE={home}/rabbitmq.conf",
            f"RABBITMQ_ENABLED_PLUGINS_FILE={home}/plugins",
            f"RABBITMQ_PID_FILE={home}/pid",
            "RABBITMQ_CONF_ENV_FILE=/dev/null",
            "RABBITMQ_LOGS=-",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
            "detached=yes",  # the script becomes the server
            RABBITMQ,
        ],
        port,
    )


def has_queue(stack: Stack) -> bool:
    """RabbitMQ 3 does so half a second after it was made. Who kills it before
    that never gets this quorum queue back."""
    files = glob.glob(f"{stack.dir}/rabbitmq/data/*/quorum/*/names.dets")
    return not files or any(b"_paid" in Path(file).read_bytes() for file in files)


def start_nats(stack: Stack, port: int) -> None:
    run(stack, "nats", ["nats-server", "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", f"{stack.dir}/nats"], port)


def start_kafka(stack: Stack, port: int) -> None:
    where = [jars(stack.build), f"{stack.dir}/kafka"]
    subprocess.run([KAFKA, "make", *where, str(port), str(free_port())], check=True, stdout=subprocess.DEVNULL)
    with open(f"{where[1]}/server.properties", "a", encoding="ascii") as f:
        f.write("auto.create.topics.enable=true\n")
    run(stack, "kafka", [KAFKA, "run", *where], port)


class Kind(NamedTuple):
    scheme: str  # of its targets
    start: Callable[[Stack, int], None]
    consumer: str  # the service that takes the events


KINDS = {
    "rabbitmq": Kind("amqp", start_rabbitmq, "parcels"),
    "nats": Kind("nats", start_nats, "parcels"),
    "kafka": Kind("kafka", start_kafka, "mails"),
}


def there(stack: Stack) -> list[str]:
    return [name for name in KINDS if name in stack.processes]


def together(does: Callable[[str], None], names: list[str]) -> None:
    """They take seconds, and mostly wait."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(does, names))


def start(stack: Stack) -> None:
    if not stack.hearers:
        events.start(stack)
    names = list(KINDS)
    without = lacking_kafka(stack.build)
    if without:
        print(f"demo: without Kafka: {without}", flush=True)
        names.remove("kafka")
    ports = {name: free_port() for name in names}
    together(lambda name: KINDS[name].start(stack, ports[name]), names)
    with open(f"{stack.dir}/relay.conf", "a", encoding="ascii") as f:
        for name in names:
            f.write(f"[{KINDS[name].scheme}://shop]\ntopics = paid\ntimeout = 2s\naddress = 127.0.0.1:{ports[name]}\n")
    stack.processes["relay"].popen.send_signal(signal.SIGHUP)
    until("the relay to read its file", lambda: events.says(f"{stack.dir}/relay.log", "was read again"))
    for name in names:
        scheme, _, service = KINDS[name]
        hearer = f"{service}-{name}"
        events.add_service(
            stack,
            hearer,
            f"{scheme}://127.0.0.1:{ports[name]}/paid",
            [
                os.path.join(stack.build, f"samples/checkout/checkout-{service}"),
                "--treaty",
                stack.agents,
                "--db",
                f"sqlite:{stack.dir}/{hearer}.db",
            ],
        )
        events.subscribe(stack, name, f"{scheme}://shop/paid")
    until("RabbitMQ to write its queue down", lambda: has_queue(stack))
