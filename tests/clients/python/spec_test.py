"""The shared SQL cases of clients/README.md, and the trace context of a begin."""

import asyncio
import json
import os
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue
from threading import Thread

from opentelemetry import trace

import treaty
from treaty._direct.sql import Kind, classify

ROOT = Path(__file__).resolve().parents[3]
TRACE, SPAN = "0af7651916cd43dd8448eb211c80319c", "00f067aa0ba902b7"


class Specification(unittest.TestCase):
    def test_classify_agrees_with_the_shared_cases(self) -> None:
        cases: list[str] = []
        for line in Path(ROOT, "clients/sql_cases.txt").read_text(encoding="utf-8").splitlines():
            first, _, rest = line.partition(" ")
            if first == "python:":
                cases[-1] = rest
            elif first == "scans:":
                expected, _, quoted = rest.partition(" | ")
                self.assertEqual(classify(json.loads(quoted)).scans.name.lower(), expected, quoted)
            elif first not in ("", "#") and not first.endswith(":"):
                cases.append(line)
        self.assertTrue(cases)
        for line in cases:
            expected, _, quoted = line.partition(" | ")
            text = classify(json.loads(quoted), "backslashes" in expected)
            words = {
                name if value is True else f"{name}={value.name.lower()}"
                for name, value in text._asdict().items()
                if value and name not in ("kind", "scans") and text.kind is not Kind.ESCAPE
            }
            with self.subTest(line):  # Python learns of a chained transaction from the driver
                self.assertEqual({text.kind.name.lower(), *words}, set(expected.split()) - {"backslashes", "chains"})

    def test_a_begin_joins_the_current_trace(self) -> None:
        received: Queue[str | None] = Queue()

        class Participant(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")
                if self.path.startswith("/traced"):
                    received.put(self.headers["traceparent"])

        # The coordinator may call only the service's port, where earlier tests may have left retries.
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Participant))
        Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        url = f"http://127.0.0.1:{server.server_port}/traced"
        delivery = {"to": url, "data": {}}

        def in_block(compat: str) -> None:
            client = treaty.Client(compat=compat)
            with client.transaction("traced"):
                client.send(**delivery)

        begins = {
            "transaction": in_block,
            "saga": lambda compat: treaty.Client(compat=compat).start_saga(
                {"name": "traced", "steps": [{"name": "one", "action": url, "compensation": url}]}
            ),
            "message with asyncio": lambda compat: asyncio.run(
                treaty.AsyncClient(compat=compat).publish("traced", [delivery])
            ),
        }
        for name, begin in begins.items():
            for compat, flags, expected in (
                ("0.5", 1, None),
                ("0.6", None, None),
                ("0.6", 1, f"00-{TRACE}-{SPAN}-01"),
                ("0.6", 0, f"00-{TRACE}-{SPAN}-00"),
            ):
                span = (
                    trace.INVALID_SPAN
                    if flags is None
                    else trace.NonRecordingSpan(
                        trace.SpanContext(int(TRACE, 16), int(SPAN, 16), False, trace.TraceFlags(flags))
                    )
                )
                with self.subTest(name, compat=compat, flags=flags), trace.use_span(span):
                    begin(compat)
                    self.assertEqual(received.get(timeout=60), expected)
