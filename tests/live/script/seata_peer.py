"""A minimal Seata client for tests in Python: one connection, as TM and RM at once."""

import queue
import socket
import struct
import threading

ROLLED_BACK, RETRYABLE, UNRETRYABLE = 8, 9, 10


def s16(text):
    return struct.pack(">H", len(text.encode())) + text.encode()


def s32(text):
    return struct.pack(">I", len(text.encode())) + text.encode()


def take16(data, at):
    end = at + 2 + struct.unpack_from(">H", data, at)[0]
    return data[at + 2 : end].decode(), end


class Peer:
    """`undo(xid, branch, resource)` returns the branch's status, or an error text."""

    def __init__(self, port, application, resources, undo):
        self.undo, self.answers, self.lock = undo, queue.Queue(), threading.Lock()
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.address = "127.0.0.1:%d" % self.socket.getsockname()[1]
        self.closed = threading.Event()
        threading.Thread(target=self.listen, daemon=True).start()
        threading.Thread(target=self.ping, daemon=True).start()
        for resource in resources:
            hello = s16("2.6.0") + s16(application) + s16("group") + s16("")
            assert self.ask(103, hello + s32(resource))[0] == 1

    def close(self):
        self.closed.set()
        self.socket.shutdown(socket.SHUT_RDWR)

    def send(self, kind, number, body):
        with self.lock:
            self.socket.sendall(struct.pack(">HBIHBBBI", 0xDADA, 1, 16 + len(body), 16, kind, 1, 0, number) + body)

    def ping(self):
        while not self.closed.wait(2):
            self.send(3, 0, b"")

    def listen(self):
        stream = self.socket.makefile("rb")
        while len(head := stream.read(16)) == 16:
            _, _, size, head_size, kind, _, _, number = struct.unpack(">HBIHBBBI", head)
            body = stream.read(size - 16)[head_size - 16 :]
            if kind == 1:
                self.answers.put(body[2:])
            elif kind == 0 and body[1] == 5:
                self.roll_back_branch(number, body)
        self.closed.set()

    def roll_back_branch(self, number, body):
        xid, at = take16(body, 2)
        branch = struct.unpack_from(">Q", body, at)[0]
        status = self.undo(xid, branch, take16(body, at + 9)[0])
        result = b"\1\0"
        if isinstance(status, str):
            result, status = b"\0" + s16(status) + b"\0", RETRYABLE
        self.send(1, number, b"\0\6" + result + s16(xid) + struct.pack(">QB", branch, status))

    def ask(self, code, body):
        self.send(0, 1, struct.pack(">H", code) + body)
        return self.answers.get(timeout=90)

    def begin(self, name="checkout"):
        return take16(self.ask(1, struct.pack(">I", 600000) + s16(name)), 2)[0]

    def report_saga(self, xid, status):
        answer = self.ask(17, s16(xid) + s16("") + bytes([status]))
        assert answer[0] == 1, answer

    def try_register(self, xid, resource, lock_keys):
        return self.ask(11, s16(xid) + b"\0" + s16(resource) + s32(lock_keys) + s32(""))

    def register(self, xid, resource, lock_keys):
        answer = self.try_register(xid, resource, lock_keys)
        assert answer[0] == 1, answer
        return struct.unpack_from(">Q", answer, 2)[0]
