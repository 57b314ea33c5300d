"""Runs clients/receipt_cases.txt against the WSGI middleware, and the code that the HTTP clients' hooks share."""

import json
import os
import secrets
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from types import SimpleNamespace
from unittest.mock import Mock
from wsgiref.headers import Headers
from wsgiref.types import StartResponse, WSGIEnvironment

import pytest

import treaty
from treaty._calls.origins import Origins
from treaty._calls.wire import Targets
from treaty._context import blocks
from treaty._io import BlockingIO, run
from treaty.wsgi import Middleware

XID, URL = "tc:1:5", "http://stock/take"

events: list[str] = []  # of the current case


def read_cases() -> list[SimpleNamespace]:
    cases: list[SimpleNamespace] = []
    defaults = {}
    for line in (Path(__file__).parents[2] / "receipt_cases.txt").read_text(encoding="utf-8").splitlines():
        first, _, rest = line.partition(" ")
        if first == "defaults":
            defaults = json.loads(rest)
        elif first.endswith(":"):
            if "python" in first:
                cases[-1].expected = rest
        elif first not in ("", "#"):
            inputs, expected = rest.split(" |")
            case = defaults | json.loads(inputs)
            cases.append(SimpleNamespace(name=f"{first} {inputs}", kind=first, expected=expected, **case))
    assert cases
    return cases


class MockCoordinator(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        route = self.path.rpartition("/")[2]
        if route != "transactions":
            events.append(body["status"] if route == "work" else route)
        events.extend("presented" for _ in body.get("receipts", []))
        status = {"commit": "Committed", "rollback": "Rollbacked"}.get(route, "Begin")
        reply = json.dumps({"xid": XID, "status": status}).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(reply), reply))


@pytest.fixture(scope="module")
def coordinator() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), MockCoordinator) as server:
        Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


async def call(case: SimpleNamespace) -> None:
    """Takes the steps of treaty.httpx and treaty.requests, whose libraries are optional."""
    origins, io = Origins(["http://stock"]), BlockingIO()
    sent: dict[str, str] = {}
    with origins.call(case.method, URL) as responded:
        outgoing = await origins.start_hop(io, case.method, URL, sent)
        assert outgoing
        token = sent.get("TX-Call", "")
        events.append(token[:1] or "unasked")
        if sent.get("TX-Read-Only") == token:
            events.append("read_only")
        headers = {name.lower(): value.replace("TOKEN", token) for name, value in case.headers.items()}
        keys = "".join(f" tx-call.{secrets.token_hex(8)}" for _ in range(case.keys))
        if case.receipts:
            headers["tx-receipt"] = ", ".join(receipt.replace("TOKEN", token) + keys for receipt in case.receipts)
        response = SimpleNamespace(status_code=case.status, headers=headers, url=URL)
        await origins.check_response(outgoing, io, response, follows_redirects=False)
        await outgoing.hold_keys(io)
        responded(response)


def make_calls(case: SimpleNamespace) -> None:
    for _ in range(case.calls):
        try:
            run(call(case))
        except treaty.Error:
            events.append("raises")


def serve(case: SimpleNamespace) -> None:
    def handler(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        make_calls(case)
        start_response(f"{case.responds} Status", [])
        return []

    request = {"REQUEST_METHOD": case.request, "PATH_INFO": f"/{case.kind}"}
    request |= {"HTTP_TX_READ_ONLY": case.read_only} if case.read_only else {"HTTP_TX_XID": XID}
    if case.tokens:
        request["HTTP_TX_CALL"] = ",".join(case.tokens)
    start_response = Mock()
    list(Middleware(handler, join=["/joined"])(request, start_response))
    headers = Headers(start_response.call_args.args[1])
    for receipt in headers.get_all("TX-Receipt"):
        token, *keys = receipt.split(" ")
        assert token == case.tokens[0]
        events.extend(["receipt"] + ["passed"] * len(keys))
    events.extend(mark for mark in ("thrown", "refused") if headers["TX-" + mark] in case.tokens)
    if "TX-Conflict" in headers:
        events.append("conflict")


@pytest.mark.parametrize("case", read_cases(), ids=lambda case: case.name)
def test_receipts_agree_with_the_shared_case(
    case: SimpleNamespace, coordinator: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    events.clear()
    blocks.clear()  # bind() would find an earlier case's block, which has the same xid
    for name in [name for name in os.environ if name.startswith("TREATY_")]:
        monkeypatch.delenv(name)
    if case.kind == "target":
        try:
            events.append("exempt" if case.to in Targets(case.no_receipts) else "asked")
        except ValueError:
            events.append("malformed")
    else:
        treaty.configure(coordinator_url=coordinator, token="tty_test", no_receipts=case.no_receipts)
        if case.kind in ("joined", "public"):
            serve(case)
        else:  # the coordinator's events show the outcome
            with suppress(treaty.Error), treaty.transaction("case") if case.kind == "block" else treaty.bind(XID):
                make_calls(case)
    assert {f"{event}*{n}".removesuffix("*1") for event, n in Counter(events).items()} == set(case.expected.split())
