"""A way to a server that can be cut, as a bad switch does it: nothing is
refused, nothing arrives, and what was on its way comes when it is whole again."""

import contextlib
import socket
import threading


class Cable:
    def __init__(self, port: int) -> None:
        self.to = port
        self.whole = threading.Event()
        self.whole.set()
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=64)
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                threading.Thread(target=self.connect, args=(client,), daemon=True).start()

    def connect(self, client: socket.socket) -> None:
        """Where nobody listens any more connections are refused from now on."""
        self.whole.wait()
        with client:
            try:
                server = socket.create_connection(("127.0.0.1", self.to))
            except OSError:
                with contextlib.suppress(OSError):
                    self.listener.shutdown(socket.SHUT_RDWR)
                return
            self.carry_both(client, server)

    def carry_both(self, client: socket.socket, server: socket.socket) -> None:
        with server:
            back = threading.Thread(target=self.carry, args=(server, client), daemon=True)
            back.start()
            self.carry(client, server)
            back.join()

    def carry(self, source: socket.socket, sink: socket.socket) -> None:
        """Until one of them has closed; then the other one has, too."""
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self.whole.wait()
                sink.sendall(data)
        self.whole.wait()
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
