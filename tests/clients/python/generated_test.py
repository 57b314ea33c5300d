"""Enumerates saga results, late steps, and responses behind the middleware."""

import asyncio
import io
import json
import sqlite3
import sys
import unittest
import uuid
from collections import Counter
from contextlib import closing, suppress
from datetime import date
from decimal import Decimal
from http import HTTPStatus
from itertools import product
from unittest import mock
from wsgiref.handlers import BaseCGIHandler

import treaty
import treaty.asgi
import treaty.wsgi

XID = "orders:1:5"


class Failure(Exception):
    pass


def nested(value, depth):
    yield value
    for outer in ([value], (0, value), {"key": value}) if depth else ():
        yield from nested(outer, depth - 1)


def with_lists(value):
    """A tuple is replayed as a list."""
    if isinstance(value, dict):
        return {key: with_lists(item) for key, item in value.items()}
    return list(map(with_lists, value)) if isinstance(value, list | tuple) else value


class Sagas(unittest.TestCase):
    def setUp(self):
        def connect():
            return sqlite3.connect("file:sagas?mode=memory&cache=shared", uri=True)

        self.db = self.enterContext(closing(connect()))
        self.barrier = treaty.DBAPIBarrier(connect, "sqlite")
        self.barrier.create_table()
        self.log = self.enterContext(mock.patch("logging.Logger.error"))

    def call(self, code, gid, op, **body):
        return (
            treaty.saga(name="s")(code)
            .endpoint(self.barrier)
            .handle(
                "POST",
                f"gid={gid}&branch_id=1&trans_type=saga&op={op}",
                json.dumps({"saga": "s", "version": 1, "input": {}, "journal": []} | body).encode(),
            )
        )

    def check_result(self, value, must_pass):
        def code(saga, _):
            seen.append(saga.step("a", lambda *_: value, undo=lambda _, step: seen.append(step.result)))

        seen, gid, step = [], uuid.uuid4().hex, {"kind": "undoable", "name": "a"}
        if self.call(code, gid, "action", step=step).status == 200 or must_pass:
            self.call(code, gid, "compensate", step=step)
            self.assertEqual(seen, [with_lists(value)] * 2)
        else:
            self.assertEqual(self.db.execute("SELECT op FROM barrier WHERE gid = ?", [gid]).fetchall(), [])

    def test_any_result_is_replayed_equal_or_rejected(self):
        plain = [
            None,
            False,
            0,
            "",
            [],
            {},
            2**53 + 1,
            -(2**70),
            0.1,
            1e300,
            "ä😀\0\udc80",
            HTTPStatus.OK,
            Counter("a"),
        ]
        other = [
            float("nan"),
            float("inf"),
            {1},
            b"a",
            Decimal("0.1"),
            date.min,
            uuid.UUID(int=1),
            Failure(),
            range(1),
            {1: "a", "1": "b"},
            *({key: 0} for key in (7, 0.5, True, None, (1,))),
        ]
        for leaf in plain + other:
            with self.subTest(leaf=leaf):
                for value in nested(leaf, 2):
                    self.check_result(value, leaf in plain)

    def test_a_repeated_name_is_logged_once_and_goes_on(self):
        for n in range(3):
            with mock.patch("logging.Logger.warning") as warning:
                response = self.call(
                    lambda saga, _: [saga.step("item", self.fail) for _ in range(3)],
                    "a",
                    "action",
                    journal=[{"kind": "step", "name": "item", "result": None}] * n,
                )
            self.assertEqual((json.loads(response.body)["next"]["name"], warning.called), ("item", n == 1))

    def test_any_late_step_is_logged_if_the_run_succeeded_without_it(self):
        steps = (
            lambda saga: saga.step("late", self.fail),
            lambda saga: saga.step("late", self.fail, undo=self.fail),
            lambda saga: saga.sleep("late", 0),
            lambda saga: saga.wait("late", timeout=0),
        )
        journals = ([], [{"kind": "sleep", "name": "first", "result": None}])
        runs = []
        for step, journal, ending in product(steps, journals, (None, treaty.Refused("no"), Failure())):

            def code(saga, _, ending=ending):
                runs.append(saga)
                saga.sleep("first", 0)
                if ending:
                    raise ending

            response = self.call(code, "a", "action", journal=journal)
            self.log.reset_mock()
            self.assertRaisesRegex(BaseException, "^$", step, runs.pop())
            self.assertEqual(self.log.called, bool(journal and not ending), response)


def serve_wsgi(middleware, acts, lazy):
    def body(start_response):
        write = None
        for act in acts:
            if act == "raise":
                raise Failure
            if act == "body":
                yield b"text"
                continue
            try:
                raise Failure
            except Failure:  # only an error handler may replace the status
                write = start_response(f"{act} Status", [], write and sys.exc_info())

    out, errors = io.BytesIO(), io.StringIO()
    environ = {"REQUEST_METHOD": "POST", "SERVER_PROTOCOL": "HTTP/1.1", "HTTP_TX_XID": XID}
    BaseCGIHandler(io.BytesIO(), out, errors, environ).run(
        middleware(lambda _, start: body(start) if lazy else list(body(start)))
    )
    head, _, content = out.getvalue().partition(b"\r\n\r\n")
    return "failure" if errors.getvalue() else (head.split()[1], content)


def serve_asgi(middleware, acts, streamed):
    async def app(_scope, _receive, send):
        for act in acts:
            if act == "raise":
                raise Failure
            await send(
                {"type": "http.response.body", "body": b"text", "more_body": streamed}
                if act == "body"
                else {"type": "http.response.start", "status": act, "headers": []}
            )

    async def record(event):
        events.append(event)

    events, scope = [], {"type": "http", "method": "POST", "path": "/", "headers": [(b"tx-xid", XID.encode())]}
    with suppress(Failure):
        asyncio.run(middleware(app)(scope, None, record))
        return events
    return "failure"


class Responses(unittest.TestCase):
    def test_any_response_is_as_without_the_middleware(self):
        self.enterContext(mock.patch("logging.Logger.error"))
        servers = {serve_wsgi: treaty.wsgi.Middleware, serve_asgi: treaty.asgi.Middleware}
        for serve, length, streamed in product(servers, range(4), (False, True)):
            for acts in product((201, 504, "body", "raise"), repeat=length):
                with self.subTest(server=serve.__name__, acts=acts, streamed=streamed):
                    self.assertEqual(serve(servers[serve], acts, streamed), serve(lambda app: app, acts, streamed))
