"""The test service on FastAPI, with the asyncio forms of psycopg, SQLAlchemy and httpx."""

import asyncio
import contextvars
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import fastapi_shop
import httpx
import order_saga
import psycopg
import sqlalchemy
import steps
import uvicorn
from fastapi import FastAPI
from fastapi.responses import JSONResponse, StreamingResponse
from psycopg_pool import AsyncConnectionPool
from sqlalchemy.ext.asyncio import create_async_engine
from steps import ENV, LONG, PEERS, connect_args, effect_sql, seconds

import treaty.asgi
import treaty.httpx
import treaty.psycopg
import treaty.sqlalchemy


def engine(variable, driver, **options):
    return create_async_engine(
        ENV[variable].replace(":", f"+{driver}:", 1), connect_args=connect_args(driver), **options
    )


def psycopg_hook(pool):
    async def run(statements, local, values=None):
        async with pool.connection() as db:
            await db.set_autocommit(local == "auto")
            if isinstance(values, list):
                return await db.cursor().executemany(*statements, values)
            for statement in statements:
                with steps.allowing(statement):
                    cursor = await db.execute(statement, values)
            if local == "rollback":
                await db.rollback()
            return None if values is None else (await cursor.fetchone())[0]

    return "postgresql", run


def sqlalchemy_hook(db, driver):
    pool = treaty.sqlalchemy.install(engine(db.upper() + "_PROXY_URL", driver, pool_size=2, max_overflow=0))

    async def run(statements, local, values=None):
        async with pool.connect() as connection:
            if local == "auto":
                await connection.execution_options(isolation_level="AUTOCOMMIT")
            for statement in statements:
                with steps.allowing(statement):
                    result = await connection.execute(steps.clause_of(statement), values)
            if local == "commit":
                await connection.commit()
            return result.scalar() if isinstance(values, dict) else None

    return db, run


async def execute(db, sql):
    await (db.execute if isinstance(db, psycopg.AsyncConnection) else db.exec_driver_sql)(sql)


class Service(steps.Service):
    async def work(self, db, lines):
        for line in lines:
            with suppress(Exception):
                await (asyncio.to_thread(steps.post, line) if line.startswith("http") else execute(db, line))

    async def handle(self, db, call):
        await execute(db, effect_sql(call.xid, call.op, call.data["note"]))
        await self.work(db, call.data.get("work", ()))
        if statement := call.data.get("sql", {}).get(call.op):
            await execute(db, statement)
        if "stopped" in call.data:
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            await asyncio.to_thread(steps.post, call.data["stopped"])
        if "steps" in call.data:
            return await self.run({"steps": call.data["steps"]})
        if "task" in call.data:
            self.tasks.append(asyncio.create_task(self.work(db, call.data["task"])))
            for _ in range(call.data["head_start"]):
                await asyncio.sleep(0)
            return steps.finish_call(call)
        return await asyncio.to_thread(steps.finish_call, call)

    async def run(self, request):
        results = []
        try:
            await self.steps(steps.client_of(request, treaty.AsyncClient, treaty.aio), request["steps"], results)
        except Exception as error:
            if request.get("declines"):
                raise steps.Decline from error
            if request.get("throws"):
                raise
            return {"results": results, "error": steps.describe(error)}
        finally:
            while self.tasks:
                await self.tasks.pop()
        return {"results": results, "error": None}

    async def steps(self, client, todo, results):
        for step in todo:
            match step["do"]:
                case "outside":
                    with treaty.outside():
                        await self.steps(client, step["steps"], results)
                case "bind":
                    with treaty.bind(None):
                        await self.steps(client, step["steps"], results)
                case "transaction" if "attempts" in step:
                    async with asyncio.timeout(seconds(step, "cancel_ms")):
                        await client.retry(
                            step["name"],
                            partial(self.steps, client, [{"do": "xid"}, *step["steps"]], results),
                            attempts=step["attempts"],
                            timeout=seconds(step, "timeout_ms"),
                        )
                case "transaction":
                    async with client.transaction(
                        step["name"],
                        new=step.get("new", False),
                        business_key=step.get("business_key"),
                        timeout=seconds(step, "timeout_ms"),
                    ) as tx:
                        results.append(tx.xid)
                        await self.steps(client, step["steps"], results)
                case "commit":
                    await client.commit(step["xid"])
                case "catch":
                    with suppress(Exception):
                        await self.steps(client, step["steps"], results)
                case "task":
                    self.tasks.append(asyncio.create_task(self.steps(client, [step | {"do": "catch"}], results)))
                case "unbound":
                    await asyncio.create_task(self.steps(client, step["steps"], results), context=contextvars.Context())
                case "leave_open":
                    steps.leave_open(step["statements"])
                case "sleep":
                    await asyncio.sleep(seconds(step, "wait_ms"))
                case "call":
                    response = await self.callers["httpx"].request(**steps.request_of(step))
                    results.append(steps.result_of(step, response))
                case "sql":
                    await self.hooks[step["hook"]][1](step["statements"], step["local"])
                case "query":
                    results.append(await self.hooks[step["hook"]][1](*steps.query_of(step)))
                case "tcc":
                    results.append(await client.tcc(step["url"], step["data"], lock_keys=step.get("lock_keys")))
                case "saga":
                    saga = await client.start_saga(
                        step["definition"],
                        step["input"],
                        business_key=step.get("business_key"),
                        wait=seconds(step, "wait_ms", 0),
                    )
                    results.append({"xid": saga.xid, "status": saga.status})
                case "publish":
                    results.append(
                        await client.publish(
                            step["name"],
                            step["deliveries"],
                            business_key=step.get("business_key"),
                            idempotency_key=step.get("idempotency_key"),
                        )
                    )
                case "complete" | "refuse" | "cancel":
                    await order_saga.answer_or_cancel(client, step)
                case "on_commit":
                    await order_saga.on_commit(client, step)
                case "send":
                    await client.send(**step["delivery"])
                case "message":
                    async with client.message(
                        step["name"],
                        self.barriers[step["db"]],
                        business_key=step.get("business_key"),
                        check=step["check"],
                        timeout=seconds(step, "timeout_ms"),
                    ) as message:
                        results.append(message.xid)
                        await execute(message.db, effect_sql(message.xid, "sent", step["note"]))
                        await self.work(message.db, step.get("work", ()))
                        for delivery in step["deliveries"]:
                            message.add(**delivery)
                        await self.steps(client, step["steps"], results)
                case _:
                    super().steps(client, [step], results)


def application(service):
    app = FastAPI()
    app.add_middleware(
        treaty.asgi.Middleware,
        join=["/shop/pay", "/once/"],
        once=fastapi_shop.once,
        may_join=["/run", "/stream/run", "/shop/reserve"],
        require=["/required", "/shop/pay"],
    )
    app.include_router(fastapi_shop.router)
    app.add_exception_handler(sqlalchemy.exc.DBAPIError, fastapi_shop.database_error)
    app.add_exception_handler(steps.Decline, lambda request, error: JSONResponse({"declined": True}))
    for path, endpoint in service.endpoints.items():
        app.add_route("/" + path, treaty.asgi.App(endpoint))

    @app.get("/info")
    def info():
        return service.info | {
            "shop": "postgresql",
            "once": "postgresql",
            "shares_connections": True,
            "cancels": True,
            "hooked_barriers": True,
        }

    @app.post("/required")
    def required():
        return {"xid": treaty.current_xid()}

    @app.post("/run")
    @app.post("/once/run")
    @app.post("/public/run")
    async def run(request: dict):
        return JSONResponse(await service.run(request), request.get("status", 200))

    @app.post("/stream/run")
    async def stream(request: dict):
        async def chunks():
            yield " "
            yield json.dumps(await service.run(request))

        return StreamingResponse(chunks(), media_type="application/json")

    return app


async def main():
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(256))  # a hung post keeps its thread
    async with (
        AsyncConnectionPool(ENV["POSTGRESQL_URL"], open=False) as direct,
        AsyncConnectionPool(
            ENV["POSTGRESQL_PROXY_URL"],
            min_size=0,
            max_size=2,
            open=False,
            connection_class=treaty.psycopg.AsyncConnection,
            kwargs=connect_args("psycopg"),
        ) as proxied,
    ):
        service = Service(
            {
                "psycopg": psycopg_hook(proxied),
                # In autocommit, asyncpg needs a pooler that has prepared statements.
                **({} if steps.POOLED else {"sqlalchemy-asyncpg": sqlalchemy_hook("postgresql", "asyncpg")}),
                **(
                    {
                        "sqlalchemy-psycopg": sqlalchemy_hook("postgresql", "psycopg"),
                        "sqlalchemy-aiomysql": sqlalchemy_hook("mysql", "aiomysql"),
                    }
                    if LONG
                    else {}
                ),
            },
            {
                "postgresql": treaty.psycopg.AsyncBarrier(direct),
                "mysql": treaty.sqlalchemy.AsyncBarrier(engine("MYSQL_URL", "aiomysql")),
                **(
                    {
                        "postgresql-" + driver: treaty.sqlalchemy.AsyncBarrier(engine("POSTGRESQL_URL", driver))
                        for driver in ("asyncpg", "psycopg")
                    }
                    if LONG
                    else {}
                ),
                "sqlite": treaty.sqlalchemy.AsyncBarrier(
                    create_async_engine("sqlite+aiosqlite:///" + ENV["SQLITE_PATH"], connect_args={"timeout": 60})
                ),
            },
            {
                "httpx": treaty.httpx.install(
                    httpx.AsyncClient(follow_redirects=True, trust_env=False, timeout=60), PEERS
                )
            },
            execute,
        )
        for barrier in service.barriers.values():
            await barrier.create_table()
        for db, barrier in {
            "postgresql": treaty.psycopg.AsyncBarrier(proxied),
            "mysql": treaty.sqlalchemy.AsyncBarrier(treaty.sqlalchemy.install(engine("MYSQL_PROXY_URL", "aiomysql"))),
        }.items():
            participant = service.endpoints[f"participant/{db}-hooked"] = treaty.Participant(barrier)
            participant.on(*steps.OPS)(service.handle)
        await uvicorn.Server(
            uvicorn.Config(
                application(service), host="127.0.0.1", port=int(ENV["PORT"]), lifespan="off", log_level="warning"
            )
        ).serve()


asyncio.run(main())
