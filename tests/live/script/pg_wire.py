"""A PostgreSQL client that sends exactly the messages that a test names, and a relay
that records what reaches the server."""

import socket
import struct
import threading
import time
from urllib.parse import urlsplit


def message(kind, body=b""):
    return kind.encode() + struct.pack("!I", len(body) + 4) + body


def text(value):
    return (value.encode() if isinstance(value, str) else value) + b"\0"


def listed(form, items):
    return struct.pack(f"!H{len(items)}{form}", len(items), *items)


def query(sql):
    return message("Q", text(sql))


def parse(sql, name="", types=()):
    return message("P", text(name) + text(sql) + listed("I", types))


def bind(*values, statement="", portal="", formats=(), results=()):
    body = text(portal) + text(statement) + listed("H", formats) + struct.pack("!H", len(values))
    for value in values:
        raw = value if isinstance(value, bytes) else str(value).encode()
        body += struct.pack("!i", -1) if value is None else struct.pack("!I", len(raw)) + raw
    return message("B", body + listed("H", results))


def describe(kind, name=""):
    return message("D", kind.encode() + text(name))


def close(kind, name=""):
    return message("C", kind.encode() + text(name))


def execute(portal="", limit=0):
    return message("E", text(portal) + struct.pack("!I", limit))


def run(sql, *values, types=(), **how):
    """One statement as libpq sends it, without the Sync."""
    return parse(sql, types=types) + bind(*values, **how) + describe("P") + execute()


SYNC, FLUSH = message("S"), message("H")


def packet(body):
    return struct.pack("!I", len(body) + 4) + body


def fields(body):
    return {chr(field[0]): field[1:].decode(errors="replace") for field in body.split(b"\0") if field}


def error(replies):
    """The SQLSTATE of the first error, or None."""
    return next((fields(body)["C"] for kind, body in replies if kind == "E"), None)


def status(replies):
    return replies[-1][1].decode()


def column(replies):
    """The rows of a result with one column."""
    return [body[6:].decode() for kind, body in replies if kind == "D"]


class Client:
    def __init__(self, dsn, minor=0, tls=None, **parameters):
        url = urlsplit(dsn)
        self.address, self.tls = (url.hostname, url.port), tls
        self.socket = self.connect()
        self.input = self.socket.makefile("rb")
        parameters = {"user": url.username, "database": url.path[1:], **parameters}
        self.socket.sendall(
            packet(
                struct.pack("!HH", 3, minor)
                + b"".join(text(name) + text(value) for name, value in parameters.items())
                + b"\0"
            )
        )
        self.greeting = self.read()
        self.key = dict(self.greeting).get("K")

    def connect(self):
        plain = socket.create_connection(self.address, timeout=90)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if not self.tls:
            return plain
        plain.sendall(packet(struct.pack("!I", 80877103)))
        assert plain.recv(1) == b"S"
        return self.tls.wrap_socket(plain, suppress_ragged_eofs=False)

    def read(self, last="Z", times=1):
        """Replies up to one of the kinds in `last`, or to the end of the connection."""
        replies = []
        while times:
            try:
                head = self.input.read(5)
            except ConnectionResetError:
                break
            if not head:
                break
            replies.append((chr(head[0]), self.input.read(struct.unpack("!I", head[1:])[0] - 4)))
            times -= replies[-1][0] in last
        return replies

    def send(self, data, last="Z", times=1):
        self.socket.sendall(data)
        return self.read(last, times)

    def sql(self, sql):
        replies = self.send(query(sql))
        assert error(replies) is None and replies[-1][0] == "Z", (sql, replies)
        return replies

    def cancel(self):
        with self.connect() as other:
            other.sendall(packet(struct.pack("!I", 80877102) + self.key))
            assert other.recv(1) == b""

    def close(self):
        self.input.close()
        self.socket.close()


class Recorded:
    """One connection: all bytes each way, and how often the server was waited for."""

    def __init__(self):
        self.sent, self.received = bytearray(), bytearray()
        self.trips, self.waiting = 0, False


class Relay:
    def __init__(self, dsn):
        self.server = urlsplit(dsn).hostname, urlsplit(dsn).port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.connections = []
        self.connect_delay = 0
        threading.Thread(target=self.accept, daemon=True).start()

    def of(self, client):
        return next(c for c in self.connections if client.key in c.received)

    def accept(self):
        while True:
            near = self.listener.accept()[0]
            time.sleep(self.connect_delay)
            far, record = socket.create_connection(self.server), Recorded()
            self.connections.append(record)
            for way in (near, far, record, True), (far, near, record, False):
                way[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.copy, args=way, daemon=True).start()

    @staticmethod
    def copy(source, target, record, to_server):
        try:
            while data := source.recv(65536):
                (record.sent if to_server else record.received).extend(data)
                record.trips += to_server and not record.waiting
                record.waiting = to_server
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)
        except OSError:
            target.close()
