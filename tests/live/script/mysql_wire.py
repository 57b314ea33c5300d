"""A MySQL client that sends any packet with any capabilities, and a relay that records."""

import hashlib
import socket
import struct
import threading
from urllib.parse import urlsplit

FOUND_ROWS, COMPRESS, LOCAL_FILES, SSL = 1 << 1, 1 << 5, 1 << 7, 1 << 11
MULTI_STATEMENTS, SESSION_TRACK, DEPRECATE_EOF = 1 << 16, 1 << 23, 1 << 24
QUERY_ATTRIBUTES, BULK, EXTENDED_METADATA, CACHE_METADATA = 1 << 27, 1 << 34, 1 << 35, 1 << 36
# CONNECT_WITH_DB, PROTOCOL_41, TRANSACTIONS, SECURE_CONNECTION, MULTI_RESULTS, PLUGIN_AUTH
OLD = 8 | 1 << 9 | 1 << 13 | 1 << 15 | 1 << 17 | 1 << 18 | 1 << 19 | LOCAL_FILES | BULK
CONNECT_ATTRS = 1 << 20
NEW = OLD | FOUND_ROWS | SESSION_TRACK | DEPRECATE_EOF | QUERY_ATTRIBUTES | EXTENDED_METADATA | CACHE_METADATA
IN_TRANSACTION, MORE_RESULTS, CURSOR_EXISTS = 1, 8, 64
PAYLOAD_MAX = 0xFFFFFF


def lenenc(data):
    n = len(data)
    return (bytes([n]) if n < 251 else b"\xfe" + struct.pack("<Q", n)) + data


def frame(payload, seq=0):
    return b"".join(
        len(piece := payload[at : at + PAYLOAD_MAX]).to_bytes(3, "little") + bytes([seq + i]) + piece
        for i, at in enumerate(range(0, len(payload) + 1, PAYLOAD_MAX))
    )


class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def raw(self, n):
        self.at += n
        return self.data[self.at - n : self.at]

    def int(self, n):
        return int.from_bytes(self.raw(n), "little")

    def lenenc(self):
        first = self.int(1)
        return self.int({252: 2, 253: 3, 254: 8}[first]) if first > 251 else first

    def string(self):
        return self.raw(self.lenenc())


class Result:
    """One result: .error is a number or None."""

    error, sqlstate, message, info, columns = None, "", "", b"", ()
    affected = insert_id = status = warnings = 0

    def __init__(self):
        self.rows = []

    def end(self, packet):
        r = Reader(packet)
        if r.int(1) == 255:
            self.error, self.sqlstate = r.int(2), r.raw(6)[1:].decode()
            self.message = packet[9:].decode(errors="replace")
        elif len(packet) == 5:
            self.warnings, self.status = r.int(2), r.int(2)
        else:
            self.affected, self.insert_id = r.lenenc(), r.lenenc()
            self.status, self.warnings = r.int(2), r.int(2)
            self.info = r.string()
        return self

    def seen(self):
        """What a client can tell, except the flags about the use of indexes."""
        return (
            self.error,
            self.sqlstate,
            self.message,
            self.affected,
            self.insert_id,
            self.info,
            self.status & 0x200B,
            self.warnings,
            [c[0] for c in self.columns],
            self.rows,
        )

    def __repr__(self):
        return repr(self.seen())[:600]


class Client:
    def __init__(self, dsn, capabilities=NEW, database=None, unoffered=0, driver=b""):
        self.url = urlsplit(dsn)
        self.socket = socket.create_connection((self.url.hostname, self.url.port), 90)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.seq, self.sent, self.received, self.cached = 0, b"", bytearray(), {}
        version, rest = self.read()[1:].split(b"\0", 1)
        self.mariadb = b"MariaDB" in version
        self.id, low, high, extended = struct.unpack("<I9xH3xH7xI", rest[:31])
        self.nonce = rest[4:12] + rest[31:43]
        self.offered = low | high << 16 | (0 if low & 1 else extended << 32)
        self.capabilities = capabilities & self.offered | unoffered | (CONNECT_ATTRS if driver else 0)
        attribute = b"\x0c_client_name" + bytes([len(driver)]) + driver
        self.send(
            struct.pack("<IIB19xI", self.capabilities & 0xFFFFFFFF, 1 << 30, 45, self.capabilities >> 32)
            + self.login(database, b"")
            + (bytes([len(attribute)]) + attribute if driver else b""),
            self.seq,
        )
        self.verdict = self.authenticate()
        assert unoffered or not self.verdict.error
        self.sent, self.received = b"", bytearray()

    def login(self, database, collation):
        """It names a plugin that no account has, so the server asks to switch."""
        return (
            self.url.username.encode()
            + b"\0\0"
            + (database or self.url.path[1:]).encode()
            + b"\0"
            + collation
            + b"client_ed25519\0"
        )

    def authenticate(self):
        while (packet := self.read())[0] not in (0, 255):
            if packet[0] != 254:
                continue
            plugin, nonce = packet[1:].split(b"\0", 1)
            native = plugin == b"mysql_native_password"
            digest = hashlib.sha1 if native else hashlib.sha256
            once = digest(self.url.password.encode()).digest()
            twice = digest(once).digest()
            mask = digest(nonce[:20] + twice if native else twice + nonce[:20]).digest()
            self.send(bytes(a ^ b for a, b in zip(once, mask, strict=True)), self.seq)
        return Result().end(packet)

    def close(self):
        self.input.close()
        self.socket.close()

    def send(self, payload, seq=0):
        self.write(frame(payload, seq))
        self.seq = seq + 1 + len(payload) // PAYLOAD_MAX

    def write(self, data):
        self.sent += data
        self.socket.sendall(data)

    def read(self):
        message = b""
        while True:
            header = self.input.read(4)
            assert len(header) == 4, "the connection is closed"
            assert header[3] == self.seq % 256, "packets out of order"
            self.seq += 1
            payload = self.input.read(int.from_bytes(header[:3], "little"))
            self.received += header + payload
            message += payload
            if len(payload) < PAYLOAD_MAX:
                return message

    def read_columns(self, n):
        columns = []
        for _ in range(n):
            r = Reader(self.read())
            name = [r.string() for _ in range(6)][4].decode()
            columns.append((name, r.data[-6]))
        return columns

    def read_rows(self, result, binary):
        while (packet := self.read())[0] < 254 or len(packet) >= PAYLOAD_MAX:
            r = Reader(packet)
            nulls = r.int(1 + (len(result.columns) + 9) // 8) >> 10 if binary else 0
            row = []
            for i, (_, kind) in enumerate(result.columns):
                width = {1: 1, 2: 2, 3: 4, 8: 8}.get(kind) if binary else None
                if nulls >> i & 1 or (not binary and packet[r.at] == 251 and r.raw(1)):
                    row.append(None)
                else:
                    row.append(
                        str(int.from_bytes(r.raw(width), "little", signed=True)) if width else r.string().decode()
                    )
            result.rows.append(tuple(row))
        return result.end(packet)

    def result(self, statement=None, file=b""):
        result, packet = Result(), self.read()
        if packet[0] == 251:
            for piece in (file, b""):
                self.send(piece, self.seq)
            packet = self.read()
        if packet[0] in (0, 254, 255):
            return result.end(packet)
        skipped = len(packet) == 2 and packet[1] == 0
        result.columns = self.cached[statement] if skipped else self.read_columns(packet[0])
        self.cached[statement] = result.columns
        if not self.capabilities & DEPRECATE_EOF and result.end(self.read()).status & CURSOR_EXISTS:
            return result
        return self.read_rows(result, statement is not None)

    def query_packet(self, sql):
        """With the query attribute who = 'me' where that is possible."""
        attributes = b"\1\1\0\1\xfe\0\3who\2me" * bool(self.capabilities & QUERY_ATTRIBUTES)
        return b"\3" + attributes + sql.encode(errors="surrogateescape")

    def results(self, sql):
        self.send(self.query_packet(sql))
        results = [self.result()]
        while results[-1].status & MORE_RESULTS and not results[-1].error:
            results.append(self.result())
        return results

    def query(self, sql):
        return self.results(sql)[-1]

    def run(self, *texts):
        for sql in texts:
            result = self.query(sql)
            assert not result.error, (sql[:200], result)
        return result

    def command(self, payload):
        self.send(payload)
        return Result().end(self.read())

    def change_user(self):
        self.send(b"\x11" + self.login(None, b"\x2d\0"))
        return self.authenticate()

    def prepare(self, sql):
        self.send(b"\x16" + sql.encode())
        return self.prepared()

    def prepared(self):
        packet = self.read()
        assert packet[0] == 0, Result().end(packet)
        statement, n_columns, n_params = struct.unpack("<IHH", packet[1:9])
        for n in (n_params, n_columns):
            self.cached[statement] = self.read_columns(n)
            if n and not self.capabilities & DEPRECATE_EOF:
                self.read()
        return statement

    def execute_packet(self, statement, params, types=True, cursor=False):
        """A parameter is an int, a str, None, or Ellipsis for long data."""
        named = bool(self.capabilities & QUERY_ATTRIBUTES)
        packet = struct.pack("<BIBI", 0x17, statement, cursor, 1)
        if not params:
            return packet
        nulls = sum(1 << i for i, p in enumerate(params) if p is None)
        packet += bytes([len(params)]) * named + nulls.to_bytes((len(params) + 7) // 8, "little")
        packet += bytes([types])
        for p in params if types else ():
            packet += (b"\x08\0" if isinstance(p, int) else b"\xfe\0") + b"\0" * named
        return packet + b"".join(map(binary_value, params))

    def execute(self, statement, *params, **how):
        self.send(self.execute_packet(statement, params, **how))
        return self.result(statement)

    def long_data(self, statement, index, text):
        self.send(struct.pack("<BIH", 0x18, statement, index) + text.encode())

    def fetch(self, statement, n):
        self.send(struct.pack("<BII", 0x1C, statement, n))
        result = Result()
        result.columns = self.cached[statement]
        return self.read_rows(result, True)

    def bulk(self, statement, rows):
        types = b"".join(b"\x08\0" if isinstance(p, int) else b"\xfe\0" for p in rows[0])
        values = b"".join({None: b"\1", ...: b"\2"}.get(p, b"\0") + binary_value(p) for row in rows for p in row)
        return self.command(struct.pack("<BIH", 0xFA, statement, 128) + types + values)


def binary_value(value):
    if isinstance(value, int):
        return struct.pack("<q", value)
    return lenenc(value.encode(errors="surrogateescape")) if isinstance(value, str) else b""


class Recording:
    def __init__(self):
        self.clear()

    def clear(self):
        self.up, self.down, self.trips, self.answered = bytearray(), bytearray(), 0, True


class Recorder:
    """A relay to a loopback port, or to the path of a Unix socket. .sessions has a Recording for each connection."""

    def __init__(self, target):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.sessions = self.listener.getsockname()[1], []
        threading.Thread(target=self.accept, args=(target,), daemon=True).start()

    def accept(self, target):
        while True:
            client = self.listener.accept()[0]
            is_path = isinstance(target, str)
            server = socket.socket(socket.AF_UNIX if is_path else socket.AF_INET)
            server.connect(target if is_path else ("127.0.0.1", target))
            self.sessions.append(recording := Recording())
            for ends in ((client, server, True), (server, client, False)):
                if ends[0].family == socket.AF_INET:
                    ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.copy, args=(recording, *ends), daemon=True).start()

    def session_of(self, client):
        """The recording of a client's server session, cleared."""
        token = f"SELECT {client.id}, 'recorded'"
        client.run(token)
        recording = next(s for s in self.sessions if token.encode() in s.up)
        recording.clear()
        client.sent, client.received = b"", bytearray()
        return recording

    @staticmethod
    def copy(recording, source, target, up):
        try:
            while data := source.recv(1 << 16):
                (recording.up if up else recording.down).extend(data)
                recording.trips += up and recording.answered
                recording.answered = not up
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)
        except OSError:
            target.close()
