"""What the test services share, and the steps for the synchronous ones."""

import asyncio
import contextvars
import json
import os
import re
import socketserver
import threading
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import Any
from urllib.parse import urlsplit
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

import order_saga
import sqlalchemy

import treaty
import treaty.sqlalchemy
import treaty.testing

ENV = os.environ
LONG = bool(ENV.get("LONG"))
POOLED = bool(ENV.get("POOLER"))
PEERS = ENV["PEERS"].split(",")
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
OPS = ("try", "confirm", "cancel", "action", "compensate")
LEFT_OPEN: list[object] = []

if ENV.get("TEST_MODE"):
    treaty.testing.start_suite()


def allowing(statement):
    return suppress(*[Exception] * str(statement).startswith("/* may fail */"))


def leave_open(statements: list[str]) -> None:
    from treaty.psycopg import Connection  # some modules run without psycopg 3

    LEFT_OPEN.append(db := Connection.connect(ENV["POSTGRESQL_PROXY_URL"]))
    for statement in statements:
        db.execute(statement.encode())


KINDS = {
    treaty.RolledBack: "rolled_back",
    treaty.Unknown: "unknown",
    treaty.Unavailable: "unavailable",
    treaty.Conflict: "conflict",
    treaty.Rejected: "rejected",
    treaty.Refused: "refused",
}


class ApplicationError(Exception):
    pass


class Decline(Exception):
    """The service's exception handler answers it with 200."""


def describe(error):
    found = {
        "kind": KINDS.get(type(error), "other"),
        "text": "\n".join([repr(error), *getattr(error, "__notes__", ())]),
        "code": getattr(error, "code", None),
        "xid": getattr(error, "xid", None),
    }
    if isinstance(error, ApplicationError):
        found["kind"] = "application"
    while error and found["kind"] == "other":
        if type(error).__module__.startswith(("pymysql", "MySQLdb")):
            found |= {"kind": "database", "code": str(error.args[0])}
        elif code := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None):
            found |= {"kind": "database", "code": code}
        error = error.__cause__
    return found


def client_of(request, kind, default):
    settings = dict(request.get("client") or {})
    if "retry_ms" in settings:
        settings["retry_time"] = settings.pop("retry_ms") / 1000
    return kind(**settings) if settings else default


def seconds(step, name, default=None):
    return step[name] / 1000 if name in step else default


def effect_sql(xid, op, note):
    xid = re.sub(r"['\\%]", "_", xid)  # the drivers differ in their placeholders and escapes
    return f"INSERT INTO effects VALUES ('{xid}', '{op}', '{note}', '{treaty.current_xid() or ''}')"


def query_of(step: dict[str, Any]) -> tuple[list[str], str, dict[str, Any] | list[dict[str, Any]]]:
    """A hook's arguments for a query step. The marks are %(v0)s, %(v1)s… A batch has a list of values."""
    parsers = {"int": int, "decimal": Decimal, "uuid": uuid.UUID, "time": datetime.fromisoformat, "bool": json.loads}
    parsers["json"] = lambda text: text.ljust(20_000)  # too long for the package to render
    values = {f"v{n}": parsers.get(kind, str)(text) for n, (kind, text) in enumerate(step["values"])}
    text = step["text"].replace("?", "%({})s").format(*values)
    return [text], step["local"], [values] * step["batch"] if "batch" in step else values


def clause_of(statement: str) -> sqlalchemy.TextClause:
    return sqlalchemy.text(re.sub(r"%\((v\d+)\)s", r":\1", statement))


def post(url):
    OPENER.open(url, b"{}").close()


def request_of(step: dict[str, Any]) -> dict[str, Any]:
    method = step.get("method", "POST")
    return {"method": method, "url": step["url"], "json": None if method == "GET" else step["body"], "timeout": 60}


def result_of(step: dict[str, Any], response: Any) -> Any:
    if step.get("checks") and response.status_code >= 400:
        response.raise_for_status()
    return response.json()


def finish_call(call):
    if "call" in call.data:
        post(call.data["call"])
    if call.op in call.data.get("refuse", ()):
        raise treaty.Refused("too little", code="NoMoney")
    if call.op in call.data.get("fail", ()):
        raise ApplicationError("secret")
    return call.data.get("result", {"did": call.op})


class Provider:
    def ask(self, hook: str, call: treaty.Call, timeout: float | None) -> Any:
        try:
            body = json.dumps({"hook": hook, "key": call.key}).encode()
            with OPENER.open(call.data["provider"], body, timeout) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                if error.code == 402:
                    raise treaty.Refused("by the provider", code="Declined") from error
                raise

    def authorize(self, call: treaty.Call) -> Any:
        return self.ask("authorize", call, call.time_left)

    def capture(self, call: treaty.Call) -> Any:
        return self.ask("capture", call, call.time_left)

    def release(self, call: treaty.Call) -> Any:
        return self.ask("release", call, call.time_left)


class AsyncProvider(Provider):
    async def authorize(self, call: treaty.Call) -> Any:
        return await asyncio.to_thread(self.ask, "authorize", call, None)

    async def capture(self, call: treaty.Call) -> Any:
        return await asyncio.to_thread(self.ask, "capture", call, None)

    async def release(self, call: treaty.Call) -> Any:
        return await asyncio.to_thread(self.ask, "release", call, None)


class Service:
    """`hooks` maps a name to (database, function that runs an sql step, or with values a query step)."""

    def __init__(self, hooks, barriers, callers, execute):
        self.hooks, self.barriers, self.callers, self.execute = hooks, barriers, callers, execute
        self.info = {
            "hooks": {name: db for name, (db, _) in hooks.items()},
            "barriers": [name for name in barriers if "-" not in name],
            "variants": [name for name in barriers if "-" in name],
            "callers": list(callers),
            "unbound": True,
            "receipts": True,
        }
        self.tasks = []
        self.endpoints = {}
        for db, barrier in barriers.items():
            participant = self.endpoints["participant/" + db] = treaty.Participant(barrier)
            participant.on(*OPS)(self.handle)
            provider = Provider() if isinstance(barrier, treaty.Barrier) else AsyncProvider()
            card = self.endpoints[f"participant/{db}-provider"] = treaty.Participant(barrier, provider=provider)
            card.on(*OPS)(self.handle)
            impatient = treaty.Participant(barrier, provider=provider, provider_timeout=0.2)
            self.endpoints[f"participant/{db}-impatient"] = impatient
            self.endpoints["check/" + db] = treaty.CheckBack(barrier)
            saga = order_saga.blocking if isinstance(barrier, treaty.Barrier) else order_saga.asynchronous
            self.endpoints["saga/" + db] = saga(execute).endpoint(barrier)

    def work(self, db, lines):
        for line in lines:
            with suppress(Exception):
                post(line) if line.startswith("http") else self.execute(db, line)

    def handle(self, db, call):
        self.execute(db, effect_sql(call.xid, call.op, call.data["note"]))
        self.work(db, call.data.get("work", ()))
        if statement := call.data.get("sql", {}).get(call.op):
            self.execute(db, statement)
        if "stopped" in call.data:
            time.sleep(call.time_left)
            post(call.data["stopped"])
        if "steps" in call.data:
            return self.run({"steps": call.data["steps"]})
        return finish_call(call)

    def run(self, request):
        results = []
        try:
            self.steps(client_of(request, treaty.Client, treaty), request["steps"], results)
        except Exception as error:
            if request.get("declines"):
                raise Decline from error
            if request.get("throws"):
                raise
            return {"results": results, "error": describe(error)}
        finally:
            while self.tasks:
                self.tasks.pop().join()
        return {"results": results, "error": None}

    def stream(self, request: dict[str, Any]) -> Iterator[bytes]:
        yield b" "
        yield json.dumps(self.run(request)).encode()

    def steps(self, client, steps, results):
        for step in steps:
            match step["do"]:
                case "xid":
                    results.append(treaty.current_xid())
                case "outside":
                    with treaty.outside():
                        self.steps(client, step["steps"], results)
                case "bind":
                    with treaty.bind(None):
                        self.steps(client, step["steps"], results)
                case "transaction" if "attempts" in step:
                    client.retry(
                        step["name"],
                        partial(self.steps, client, [{"do": "xid"}, *step["steps"]], results),
                        attempts=step["attempts"],
                        timeout=seconds(step, "timeout_ms"),
                    )
                case "transaction":
                    with client.transaction(
                        step["name"],
                        timeout=seconds(step, "timeout_ms"),
                        business_key=step.get("business_key"),
                        new=step.get("new", False),
                    ) as tx:
                        results.append(tx.xid)
                        self.steps(client, step["steps"], results)
                case "commit":
                    client.commit(step["xid"])
                case "fail":
                    raise ApplicationError
                case "catch":
                    with suppress(Exception):
                        self.steps(client, step["steps"], results)
                case "task":
                    task = threading.Thread(
                        target=treaty.bind(self.steps), args=(client, [step | {"do": "catch"}], results)
                    )
                    task.start()
                    self.tasks.append(task)
                case "unbound":
                    contextvars.Context().run(self.steps, client, step["steps"], results)
                case "leave_open":
                    leave_open(step["statements"])
                case "sleep":
                    time.sleep(seconds(step, "wait_ms"))
                case "call":
                    caller = self.callers[step.get("caller", self.info["callers"][0])]
                    results.append(result_of(step, caller.request(**request_of(step))))
                case "sql":
                    self.hooks[step["hook"]][1](step["statements"], step["local"])
                case "query":
                    results.append(self.hooks[step["hook"]][1](*query_of(step)))
                case "tcc":
                    results.append(client.tcc(step["url"], step["data"], lock_keys=step.get("lock_keys")))
                case "saga":
                    saga = client.start_saga(
                        step["definition"],
                        step["input"],
                        business_key=step.get("business_key"),
                        wait=seconds(step, "wait_ms", 0),
                    )
                    results.append({"xid": saga.xid, "status": saga.status})
                case "publish":
                    results.append(
                        client.publish(
                            step["name"],
                            step["deliveries"],
                            business_key=step.get("business_key"),
                            idempotency_key=step.get("idempotency_key"),
                        )
                    )
                case "complete" | "refuse" | "cancel":
                    order_saga.answer_or_cancel(client, step)
                case "on_commit":
                    order_saga.on_commit(client, step)
                case "send":
                    client.send(**step["delivery"])
                case "message":
                    with client.message(
                        step["name"],
                        self.barriers[step["db"]],
                        business_key=step.get("business_key"),
                        check=step["check"],
                        deliveries=step["deliveries"],
                        timeout=seconds(step, "timeout_ms"),
                    ) as message:
                        results.append(message.xid)
                        self.execute(message.db, effect_sql(message.xid, "sent", step["note"]))
                        self.work(message.db, step.get("work", ()))
                        self.steps(client, step["steps"], results)


def connect_args(driver: str, pooled: bool = POOLED) -> dict[str, Any]:
    """What a driver needs behind a PgBouncer that has no prepared statements."""
    options: dict[str, dict[str, Any]] = {
        "psycopg": {"prepare_threshold": None},
        "asyncpg": {
            "statement_cache_size": 0,
            "prepared_statement_cache_size": 0,
            "prepared_statement_name_func": lambda: uuid.uuid4().hex,
        },
    }
    return options.get(driver, {}) if pooled else {}


def engine(variable, driver, **options):
    return sqlalchemy.create_engine(
        ENV[variable].replace(":", f"+{driver}:", 1), connect_args=connect_args(driver), **options
    )


def sqlalchemy_hook(db, driver):
    pool = treaty.sqlalchemy.install(
        engine(db.upper() + "_PROXY_URL", driver, pool_size=2, max_overflow=0, pool_pre_ping=True)
    )

    def run(statements, local, values=None):
        with pool.connect() as connection:
            if local == "auto":
                connection.execution_options(isolation_level="AUTOCOMMIT")
            for statement in statements:
                with allowing(statement):
                    result = connection.execute(clause_of(statement), values)
            if local == "commit":
                connection.commit()
            return result.scalar() if isinstance(values, dict) else None

    return db, run


def database(variable, **more):
    """An entry of Django's DATABASES."""
    url = urlsplit(ENV[variable])
    return {
        "ENGINE": "django.db.backends." + url.scheme,
        "NAME": url.path[1:],
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": url.password or "",
        **more,
    }


def wsgi_server(app):
    class Server(socketserver.ThreadingMixIn, WSGIServer):
        request_queue_size = 128

    class Quiet(WSGIRequestHandler):
        def log_message(self, *args):
            pass

    return make_server("127.0.0.1", int(ENV["PORT"]), app, Server, Quiet)
