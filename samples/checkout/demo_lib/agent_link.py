"""Breakpoints for a treaty-proxy: a relay on its connection to treatyd, which holds
single messages back. docs/reference/protocol.md describes the messages.

    "registered"       the reply to a branch's registration, before the local commit
    "phase two"        a commit or rollback command, before the proxy receives it
    "phase two done"   the command's result, before treatyd receives it
"""

import contextlib
import io
import socket
import struct
import threading
from collections.abc import Iterator
from dataclasses import dataclass

REGISTER, BRANCH_DONE, REPLY, COMMAND = 4, 11, 66, 67
XID_TAG = 2
POINTS = ("registered", "phase two", "phase two done")


@dataclass
class Message:
    data: bytes
    kind: int
    id: int
    xid: str


def messages(stream: io.BufferedIOBase) -> Iterator[Message]:
    while len(head := stream.read(8)) == 8:
        size = int.from_bytes(head, "big")
        body = stream.read(size)
        if len(body) < size:
            return
        kind, number = struct.unpack_from(">BQ", body, 5)
        at, xid = 14, ""
        while at < size:
            tag, length = struct.unpack_from(">BI", body, at)
            if tag == XID_TAG:
                xid = body[at + 5 : at + 5 + length].decode()
            at += 5 + length
        yield Message(head + body, kind, number, xid)


@dataclass
class Held:
    point: str
    message: Message
    receiver: socket.socket


class AgentLink:
    def __init__(self, treatyd_port: int) -> None:
        self.treatyd_port = treatyd_port
        self.armed: list[str] = []
        self.held: list[Held] = []
        self.changed = threading.Condition()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"tcp://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def arm(self, point: str) -> None:
        with self.changed:
            self.armed.append(point)

    def holding(self) -> list[dict[str, str]]:
        with self.changed:
            return [{"token": held.point, "xid": held.message.xid} for held in self.held]

    def release(self, point: str) -> None:
        with self.changed:
            for held in self.held:
                if held.point == point:
                    with contextlib.suppress(OSError):
                        held.receiver.sendall(held.message.data)
            self.held = [held for held in self.held if held.point != point]
            self.changed.notify_all()

    def accept(self) -> None:
        while True:
            proxy, _ = self.listener.accept()
            threading.Thread(target=self.serve, args=(proxy,), daemon=True).start()

    def serve(self, proxy: socket.socket) -> None:
        with proxy, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.treatyd_port)) as treatyd:
            registrations: dict[int, str] = {}
            down = threading.Thread(target=self.to_proxy, daemon=True, args=(treatyd, proxy, registrations))
            down.start()
            self.carry(proxy, treatyd, registrations)
            with self.changed:  # held messages are lost with the connection
                self.held = [held for held in self.held if held.receiver not in (proxy, treatyd)]
                self.changed.notify_all()
            with contextlib.suppress(OSError):
                treatyd.shutdown(socket.SHUT_RDWR)
            down.join()

    def to_proxy(self, treatyd: socket.socket, proxy: socket.socket, registrations: dict[int, str]) -> None:
        self.carry(treatyd, proxy, registrations)
        with self.changed:  # a command that treatyd has sent arrives even after treatyd's death
            self.changed.wait_for(lambda: all(held.receiver != proxy for held in self.held))
        with contextlib.suppress(OSError):
            proxy.shutdown(socket.SHUT_WR)

    def carry(self, sender: socket.socket, receiver: socket.socket, registrations: dict[int, str]) -> None:
        with contextlib.suppress(OSError), sender.makefile("rb") as stream:
            receiver.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            receiver.sendall(stream.read(8))  # the greeting
            for message in messages(stream):
                point = {COMMAND: "phase two", BRANCH_DONE: "phase two done"}.get(message.kind)
                if message.kind == REGISTER:
                    registrations[message.id] = message.xid
                elif message.kind == REPLY and message.id in registrations:
                    point, message.xid = "registered", registrations.pop(message.id)
                with self.changed, contextlib.suppress(OSError):
                    if point and point in self.armed:
                        self.armed.remove(point)
                        self.held.append(Held(point, message, receiver))
                    else:
                        receiver.sendall(message.data)
