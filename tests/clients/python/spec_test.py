"""The trace context of a begin."""

import asyncio
import os
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Queue
from threading import Thread

from opentelemetry import trace

import treaty

TRACE, SPAN = "0af7651916cd43dd8448eb211c80319c", "00f067aa0ba902b7"


class Specification(unittest.TestCase):
    def test_a_begin_joins_the_current_trace(self) -> None:
        received: Queue[str | None] = Queue()

        class Participant(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                self.wfile.write(b"HTTP/1.0 200 OK\r\nTX-Receipt: participant\r\nContent-Length: 2\r\n\r\n{}")
                if self.path.startswith("/traced"):
                    received.put(self.headers["traceparent"])

        # The coordinator may call only the service's port, where earlier tests may have left retries.
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Participant))
        Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        url = f"http://127.0.0.1:{server.server_port}/traced"
        delivery = {"to": url, "data": {}}

        def in_block() -> None:
            with treaty.transaction("traced"):
                treaty.send(**delivery)

        begins = {
            "transaction": in_block,
            "saga": lambda: treaty.start_saga(
                {"name": "traced", "steps": [{"name": "one", "action": url, "compensation": url}]}
            ),
            "message with asyncio": lambda: asyncio.run(treaty.aio.publish("traced", [delivery])),
        }
        for name, begin in begins.items():
            for flags, expected in (
                (None, None),
                (1, f"00-{TRACE}-{SPAN}-01"),
                (0, f"00-{TRACE}-{SPAN}-00"),
            ):
                span = (
                    trace.INVALID_SPAN
                    if flags is None
                    else trace.NonRecordingSpan(
                        trace.SpanContext(int(TRACE, 16), int(SPAN, 16), False, trace.TraceFlags(flags))
                    )
                )
                with self.subTest(name, flags=flags), trace.use_span(span):
                    begin()
                    self.assertEqual(received.get(timeout=60), expected)
