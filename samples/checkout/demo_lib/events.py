"""What takes "paid" to two services that know nothing of the shop: a relay, a
Redis stream, and the services `mails` and `stamps`, each a consumer group."""

import os
import shutil
import socket

from ports import free_port
from stack import HERE, Stack, ask


def lacking(build: str) -> str | None:
    """Why there can be none of it; None if there can."""
    if not shutil.which("redis-server"):
        return "redis-server is not installed (Debian: redis-server)"
    if not os.path.exists(os.path.join(build, "bin/treaty-relay")):
        return "treaty-relay was not built, as it needs the brokers' libraries"
    return None


def answers(port: int) -> bool:
    """Not while it loads its data."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=1) as s:
            s.sendall(b"PING\r\n")
            return s.recv(100).startswith(b"+PONG")
    except OSError:
        return False


def says(log: str, text: str) -> bool:
    try:
        with open(log, encoding="utf-8") as f:
            return text in f.read()
    except OSError:
        return False


def add_service(stack: Stack, name: str, stream: str, argv: list[str]) -> None:
    before = stack.audit()["to_tell"]
    port = free_port()
    stack.url[name] = f"http://127.0.0.1:{port}"
    stack.add(
        name,
        [*argv, "--port", str(port), "--events", stream],
        lambda: ask("GET", stack.url[name] + "/audit")[0] == 200,
        under=[] if name == "stamps" else None,
    )
    stack.hearers[name] = before


def subscribe(stack: Stack, name: str, to: str) -> None:
    """From then on each order that is paid by message is an event there."""
    done = stack.treaty("topic", "subscribe", "checkout-paid", name, "msg:" + to)
    if done.returncode != 0:
        raise RuntimeError(done.stdout)


def start_redis_and_relay(stack: Stack, redis: int, name: str, settings: str) -> None:
    """`redis` is the port; `settings` go into the relay's section redis://NAME."""
    config = f"{stack.dir}/relay.conf"
    with open(config, "w", encoding="ascii") as f:
        f.write(f"address = {stack.agents}\n[redis://{name}]\naddress = 127.0.0.1:{redis}\n{settings}\ntimeout = 2s\n")
    stack.add(
        "redis",
        [
            "redis-server",
            "--port",
            str(redis),
            "--bind",
            "127.0.0.1",
            "--dir",
            stack.dir,
            "--save",
            "",
            "--appendonly",
            "yes",
            "--appendfsync",
            "always",
        ],
        lambda: answers(redis),
        under=[],
    )
    stack.add(
        "relay",
        [os.path.join(stack.build, "bin/treaty-relay"), "--config", config],
        lambda: says(f"{stack.dir}/relay.log", "relaying"),
        under=[],
    )


def start(stack: Stack) -> None:
    redis = free_port()
    stream = f"redis://127.0.0.1:{redis}/paid"
    start_redis_and_relay(stack, redis, "shop", "topics = paid")
    add_service(
        stack,
        "mails",
        stream,
        [
            os.path.join(stack.build, "samples/checkout/checkout-mails"),
            "--treaty",
            stack.agents,
            "--db",
            f"sqlite:{stack.dir}/mails.db",
        ],
    )
    add_service(stack, "stamps", stream, [os.path.join(HERE, "../events/stamps"), "--db", f"{stack.dir}/stamps.db"])
    subscribe(stack, "redis", "redis://shop/paid")
