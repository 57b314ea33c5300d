"""The probe for grpc.aio; see README.md. With the argument "mixed", its server runs the blocking handlers."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context
from functools import cache

import grpc
import treaty
import treaty.grpc
import treaty.psycopg
from probe import ADDRESS, METHODS, OPTIONS, SERVICES, URL, kept, prepare, reply, services


@cache
def channel_to(address):
    return grpc.aio.insecure_channel(address, OPTIONS, interceptors=treaty.grpc.async_client_interceptors())


async def call(step):
    kind, stub, request, options = prepare(channel_to(step["address"]), step)
    started = stub(request, **options)
    if kind.endswith("stream"):
        async for _ in started:
            if step["mode"] == "abandon":
                break
    elif step["mode"] == "wait":
        await started


async def sql(text):
    async with await treaty.psycopg.AsyncConnection.connect(URL, autocommit=True) as db:
        await db.execute(text)


async def run(steps, context):
    for step in steps:
        match step["op"]:
            case "sql":
                await sql(step["text"])
            case "spawn":
                kept.append(asyncio.create_task(sql(step["text"])))
            case "open":
                kept.append(await (await treaty.psycopg.AsyncConnection.connect(URL)).execute(step["text"]))
            case "fail":
                await context.abort(grpc.StatusCode.OUT_OF_RANGE, "failed", (("own", "kept"),))
            case "catch":
                with suppress(Exception):
                    await run(step["steps"], context)
            case "block":
                await treaty.aio.retry("probe", lambda step=step: run(step["steps"], context))
            case "outside":
                with treaty.outside():
                    await run(step["steps"], context)
            case "unbound":
                await asyncio.create_task(run(step["steps"], context), context=Context())
            case "call":
                await call(step)
    return reply()


async def upload(requests, context):
    return [await run(steps, context) async for steps in requests][-1]


async def download(steps, context):
    yield reply()
    yield await run(steps, context)


async def chat(requests, context):
    while (steps := await context.read()) is not grpc.aio.EOF:
        await context.write(await run(steps, context))


async def main():
    server = grpc.aio.server(
        ThreadPoolExecutor(32),
        SERVICES if "mixed" in sys.argv else services(run, upload, download, chat),
        interceptors=[treaty.grpc.AsyncServerInterceptor(**METHODS)],
    )
    server.add_insecure_port(ADDRESS)
    await server.start()
    await server.wait_for_termination()


asyncio.run(main())
