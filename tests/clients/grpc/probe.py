"""The probe for blocking grpcio; see README.md."""

import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache

import grpc
import treaty
import treaty.grpc
import treaty.psycopg

KINDS = {"Unary": "unary_unary", "Upload": "stream_unary", "Download": "unary_stream", "Chat": "stream_stream"}
METHODS = {"join": [os.environ["JOIN"]], "may_join": ["/May/", "/Public/Chat"], "hold": 4}
METADATA = (("tx-xid", "stale:1:1"), ("own", "kept"))
ADDRESS, URL = "127.0.0.1:" + os.environ["PORT"], os.environ["DATABASE_URL"]
OPTIONS = [("grpc.service_config", os.environ.get("SERVICE_CONFIG", "{}"))]
kept = []


def reply():
    return (treaty.current_xid() or "outside").encode()


def services(*handlers):
    methods = {
        name: getattr(grpc, kind + "_rpc_method_handler")(handler, json.loads)
        for (name, kind), handler in zip(KINDS.items(), handlers, strict=True)
    }
    return [grpc.method_handlers_generic_handler(name, methods) for name in ("Join", "May", "Public")]


def prepare(channel, step):
    """The call's kind, stub and arguments."""
    kind, xid = KINDS[step["method"].split("/")[2]], reply()

    def requests():
        for request in step["requests"]:
            assert reply() == xid
            yield request

    return (
        kind,
        getattr(channel, kind)(step["method"], str.encode),
        (requests() if kind.startswith("stream") else step["requests"][0]),
        {"metadata": METADATA, "timeout": step["timeout_ms"] / 1000},
    )


@cache
def channel_to(address):
    return treaty.grpc.intercept_channel(grpc.insecure_channel(address, OPTIONS))


def call(step):
    kind, stub, request, options = prepare(channel_to(step["address"]), step)
    if step["mode"] == "detach":
        stub.future(request, **options)
    elif kind.endswith("stream"):
        (next if step["mode"] == "abandon" else list)(stub(request, **options))
    elif kind == "stream_unary":
        stub.future(request, **options).result()
    else:
        stub(request, **options)


def sql(text):
    with treaty.psycopg.Connection.connect(URL, autocommit=True) as db:
        db.execute(text)


def run(steps, context):
    for step in steps:
        match step["op"]:
            case "sql":
                sql(step["text"])
            case "spawn":
                threading.Thread(target=treaty.bind(sql), args=[step["text"]]).start()
            case "open":
                kept.append(treaty.psycopg.Connection.connect(URL).execute(step["text"]))
            case "fail":
                context.set_trailing_metadata((("own", "kept"),))
                context.set_code(grpc.StatusCode.OUT_OF_RANGE)
                raise LookupError
            case "catch":
                with suppress(Exception):
                    run(step["steps"], context)
            case "block":
                treaty.retry("probe", lambda step=step: run(step["steps"], context))
            case "outside":
                with treaty.outside():
                    run(step["steps"], context)
            case "unbound":
                with ThreadPoolExecutor() as pool:
                    pool.submit(run, step["steps"], context).result()
            case "call":
                call(step)
    return reply()


def upload(requests, context):
    try:
        return [run(steps, context) for steps in requests][-1]
    except LookupError:  # the code is set
        return b""


def download(steps, context):
    yield reply()
    yield run(steps, context)


def chat(requests, context):
    return (run(steps, context) for steps in requests)


SERVICES = services(run, upload, download, chat)

if __name__ == "__main__":
    server = grpc.server(ThreadPoolExecutor(32), SERVICES, interceptors=[treaty.grpc.ServerInterceptor(**METHODS)])
    server.add_insecure_port(ADDRESS)
    server.start()
    server.wait_for_termination()
