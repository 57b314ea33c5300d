"""Receipts with the real frameworks and clients. The oracle is the table of payments.

Each wallet has a login check and a catch-all exception handler that answer 200. Its route's last part says what it does.
"""

import asyncio
import logging
import socket
import sqlite3
import threading
import unittest
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial, wraps
from typing import Any
from unittest import mock

import fastapi
import flask
import grpc
import httpx
import httpx2
import litestar
import uvicorn
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.test import override_settings
from django.urls import path
from django.utils.deprecation import MiddlewareMixin
from opentelemetry.instrumentation.grpc import GrpcInstrumentorClient, client_interceptor, intercept_channel
from psycopg.errors import SerializationFailure
from psycopg_pool import ConnectionPool
from steps import ENV, wsgi_server
from support import URL, outcome, until
from world import LIMIT_S, Shell

import treaty
import treaty.asgi
import treaty.django
import treaty.grpc
import treaty.httpx
import treaty.psycopg
import treaty.requests
import treaty.wsgi

admin = Shell(ENV["POSTGRESQL_ADMIN_URL"])
pool = ConnectionPool(
    ENV["POSTGRESQL_DIRECT_URL"], min_size=1, max_size=4, connection_class=treaty.psycopg.Connection, open=False
)
urlpatterns: list[Any] = []
PAY = "INSERT INTO payment VALUES (gen_random_uuid())"


class Declined(Exception):
    pass


def setUpModule() -> None:
    admin("CREATE TABLE payment (id uuid PRIMARY KEY); GRANT ALL ON payment TO shop")
    admin(f"CREATE FUNCTION pay() RETURNS void LANGUAGE sql AS '{PAY}'")
    pool.open()
    logging.disable(logging.ERROR)


def tearDownModule() -> None:
    logging.disable(logging.NOTSET)
    pool.close()
    admin("DROP TABLE payment; DROP FUNCTION pay")


def act(how: str) -> str:
    if how == "throw":
        raise ValueError
    if how == "withhold":
        treaty.withhold_receipt()
    if how == "read-outside":
        return treaty.outside()(act)("read")
    with pool.connection() as db:
        db.execute({"read": "SELECT count(*) FROM payment", "function": "SELECT pay()"}.get(how, PAY))
        if how == "decline":
            raise Declined
    if how == "late-decline":
        raise Declined
    return "paid"


def status_of(error: Exception) -> int:
    return 402 if isinstance(error, Declined) else 200


def flask_wallet() -> Any:
    app = flask.Flask("wallet")
    app.wsgi_app = treaty.wsgi.Middleware(app.wsgi_app, join=["/joined/"])
    app.before_request(lambda: "log in" if "login" in flask.request.path else None)
    app.register_error_handler(Exception, lambda error: ("sorry", status_of(error)))
    app.post("/<kind>/<how>", endpoint="act")(lambda kind, how: act(how))
    app.get("/thanks", endpoint="thanks")(lambda: "thanks")
    app.get("/joined/stream", endpoint="stream")(lambda: map(act, ["read", "pay"]))
    app.post("/joined/form", endpoint="form")(lambda: act("pay") and flask.redirect("/thanks", 303))
    app.post("/joined/far/<int:hops>", endpoint="far")(
        lambda hops: flask.redirect(f"/joined/far/{hops - 1}" if hops else "/joined/pay", 307)
    )
    app.post("/joined/guarded", endpoint="guarded")(lambda: flask.redirect("/thanks"))
    return app


def fastapi_wallet(place: str) -> Any:
    app, router = fastapi.FastAPI(), fastapi.APIRouter()
    router.post("/{kind}/{how}")(act)
    app.include_router(router)
    for kind in 404, ValueError, Declined, Exception:
        app.add_exception_handler(kind, lambda request, error: fastapi.Response("sorry", status_of(error)))

    @app.middleware("http")
    async def login(request: fastapi.Request, call_next: Any) -> Any:
        return fastapi.Response("log in") if "login" in request.url.path else await call_next(request)

    if place == "around":
        return treaty.asgi.Middleware(app, join=["/joined/"])
    if place == "parent":
        app, mounted = fastapi.FastAPI(), app
        app.mount("/", mounted)
    app.add_middleware(treaty.asgi.Middleware, join=["/joined/"])
    return app


class DjangoGuard(MiddlewareMixin):
    def process_view(self, request: Any, *rest: Any) -> HttpResponse | None:
        return HttpResponse("log in") if "login" in request.path else None

    def process_exception(self, request: Any, error: Exception) -> HttpResponse:
        return HttpResponse("sorry", status=status_of(error))

    def process_response(self, request: Any, response: HttpResponse) -> HttpResponse:
        return HttpResponse("sorry") if response.status_code == 404 else response


def django_view(request: Any, how: str) -> HttpResponse:
    return HttpResponse(act(how))


class Receipts(unittest.TestCase):
    def setUp(self) -> None:
        self.http = self.enterContext(treaty.requests.Session([URL]))
        self.http.trust_env = False

    def serve_wsgi(self, app: Any) -> None:
        server = wsgi_server(app)
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

    def serve_asgi(self, app: Any) -> None:
        self.http.headers["Connection"] = "close"  # uvicorn closes it without notice after an exception
        server = uvicorn.Server(uvicorn.Config(app, lifespan="off", log_level="critical"))
        listener = socket.create_server(("127.0.0.1", int(ENV["PORT"])))
        (thread := threading.Thread(target=server.run, args=[[listener]])).start()
        self.addCleanup(thread.join)
        self.addCleanup(setattr, server, "should_exit", True)
        until("uvicorn listens", lambda: server.started)

    def order(self, *calls: Callable[[], object]) -> tuple[str, int]:
        """The outcome and the payments of a block that swallows its calls' errors, except for a status 500."""
        before = len(admin("SELECT id FROM payment"))
        with suppress(treaty.RolledBack, LookupError), treaty.transaction("order") as tx:
            for call in calls:
                with suppress(treaty.Error, grpc.RpcError):
                    if getattr(call(), "status_code", 0) == 500:
                        raise LookupError
        return outcome(tx.xid), len(admin("SELECT id FROM payment")) - before

    def post(self, *routes: str) -> tuple[str, int]:
        return self.order(*(partial(self.http.post, URL + route, timeout=LIMIT_S) for route in routes))

    def mark_of(self, route: str) -> str:
        headers = {"TX-XID": treaty.begin("order"), "TX-Call": "w0123456789abcdef"}
        found = httpx.post(URL + route, headers=headers, trust_env=False, timeout=LIMIT_S).headers
        treaty.rollback(headers["TX-XID"])
        outcome(headers["TX-XID"])
        return " ".join(name for name in ("TX-Receipt", "TX-Thrown", "TX-Refused") if name in found)

    def check_wallet(self, has_public_routes: bool = True) -> None:
        self.assertEqual(self.post("/public/read-outside", "/joined/decline", "/joined/pay"), ("Committed", 1))
        routes = [f"/joined/{how}" for how in ("login", "throw", "no/route", "withhold", "late-decline")]
        for route in routes + ["/public/pay", "/public/login"] * has_public_routes:
            self.assertEqual(self.post(route), ("Rollbacked", 0), route)
        for route, mark in [("/joined/throw", "TX-Thrown"), ("/joined/no/route", ""), ("/joined/withhold", "")]:
            self.assertEqual(self.mark_of(route), mark, route)
        self.assertEqual(self.mark_of("/public/read"), "TX-Refused" if has_public_routes else "TX-Receipt")

    def test_flask(self) -> None:
        self.serve_wsgi(flask_wallet())
        self.check_wallet()
        self.assertEqual(self.post("/public/function"), ("Rollbacked", 0))
        self.assertEqual(self.post("/joined/function"), ("Committed", 1))

    def test_fastapi(self) -> None:
        self.serve_asgi(fastapi_wallet("inside"))
        self.check_wallet()

    def test_fastapi_that_the_middleware_wraps(self) -> None:
        self.serve_asgi(fastapi_wallet("around"))
        self.check_wallet()

    def test_fastapi_that_is_mounted(self) -> None:
        self.serve_asgi(fastapi_wallet("parent"))
        self.check_wallet()

    def test_litestar(self) -> None:
        def login(connection: Any, handler: Any) -> None:
            if "login" in connection.url.path:
                raise PermissionError

        app = litestar.Litestar(
            [litestar.post("/{kind:str}/{how:str}", sync_to_thread=True, guards=[login])(act)],
            exception_handlers={Exception: lambda _, error: litestar.Response("sorry", status_code=status_of(error))},
            logging_config=None,
        )
        self.serve_asgi(treaty.asgi.Middleware(app, join=["/joined/"]))
        self.check_wallet()

    def configure_django(self, middleware: str, joined: Any, public: Any = django_view) -> None:
        urlpatterns[:] = [path("joined/<how>", joined), path("public/<how>", public)]
        chain = ["treaty.django." + middleware, __name__ + ".DjangoGuard"]
        self.enterContext(override_settings(ROOT_URLCONF=__name__, MIDDLEWARE=chain))

    def test_django(self) -> None:
        joined = treaty.django.require_xid(django_view)
        guarded = wraps(joined)(lambda request, how: HttpResponse() if how == "guarded" else joined(request, how))
        self.configure_django("route_middleware", guarded)
        self.serve_wsgi(get_wsgi_application())
        self.check_wallet()
        self.assertEqual(self.post("/joined/guarded"), ("Rollbacked", 0))

    def test_django_lets_a_login_check_read_before_the_view_joins(self) -> None:
        joined = treaty.django.require_xid(django_view)

        def guarded(request: Any, how: str) -> HttpResponse:
            act("read")
            return HttpResponse(status=401) if how == "stranger" else joined(request, how)

        self.configure_django("route_middleware", guarded)
        self.serve_wsgi(get_wsgi_application())
        with treaty.transaction("order"):
            self.assertEqual(self.http.post(URL + "/joined/stranger", timeout=LIMIT_S).status_code, 401)
        self.assertEqual(self.post("/joined/pay"), ("Committed", 1))

    def test_starlettes_catch_all_handler_answers_a_decline(self) -> None:
        app = fastapi_wallet("inside")
        del app.exception_handlers[ValueError]
        self.serve_asgi(app)
        self.assertEqual([self.mark_of("/joined/throw"), self.mark_of("/joined/login")], ["TX-Thrown", ""])

    def test_a_conflict_stays_if_the_same_list_is_sent_with_other_values(self) -> None:
        admin(
            "CREATE FUNCTION conflict_if(b bool) RETURNS void LANGUAGE plpgsql"
            " AS 'BEGIN IF b THEN RAISE serialization_failure; END IF; END'"
        )
        self.addCleanup(admin, "DROP FUNCTION conflict_if")
        values: list[bool] = []
        with self.assertRaises(treaty.Conflict), treaty.transaction("order"):
            for fails in True, False:
                values[:] = [fails]
                with suppress(SerializationFailure), pool.connection() as db:
                    db.execute("SELECT conflict_if(%s)", values)

    def test_django_on_asgi_where_every_view_joins(self) -> None:
        async def view(request: Any, how: str) -> HttpResponse:
            return await asyncio.to_thread(django_view, request, how)

        self.configure_django("middleware", view)
        self.serve_asgi(get_asgi_application())
        self.check_wallet(has_public_routes=False)

    def test_django_rest_framework(self) -> None:
        self.enterContext(override_settings(REST_FRAMEWORK={"UNAUTHENTICATED_USER": None}))
        from rest_framework.response import Response
        from rest_framework.views import APIView

        class Public(APIView):
            authentication_classes = ()

            def get_exception_handler(self) -> Any:
                return lambda error, context: Response("sorry", status_of(error))

            def post(self, request: Any, how: str) -> Response:
                return Response(act(how))

        class Joined(Public):
            post = treaty.django.require_xid(Public.post)

        self.configure_django("route_middleware", Joined.as_view(), Public.as_view())
        self.serve_wsgi(get_wsgi_application())
        self.check_wallet()
        self.assertEqual(self.post("/public/throw"), ("Rollbacked", 0))

    def test_each_client_checks_each_hop_of_a_redirect_and_the_end_of_a_stream(self) -> None:
        self.serve_wsgi(flask_wallet())
        client = self.enterContext(
            treaty.httpx.install(httpx.Client(follow_redirects=True, trust_env=False, timeout=LIMIT_S), [URL])
        )
        client.event_hooks["response"] = []
        url = URL + "/joined/"
        for post in partial(self.http.post, allow_redirects=False), partial(client.post, follow_redirects=False):
            self.assertEqual(self.order(partial(post, url + "far/0")), ("Rollbacked", 0))
        for http, open_stream in (
            (self.http, partial(self.http.get, url + "stream", stream=True)),
            (client, lambda: client.send(client.build_request("GET", url + "stream"), stream=True)),
        ):
            self.assertEqual(self.order(*(partial(http.post, url + to) for to in ("form", "far/2"))), ("Committed", 2))
            self.assertEqual(self.order(partial(http.post, url + "guarded")), ("Rollbacked", 0))
            self.assertEqual(self.order(lambda start=open_stream: list(start().iter_lines())), ("Committed", 1))

    def test_httpx2_serves_as_httpx_does(self) -> None:
        async def post(route: str) -> None:
            async with treaty.httpx.install(httpx2.AsyncClient(trust_env=False, timeout=LIMIT_S), [URL]) as client:
                await client.post(url + route)

        self.serve_wsgi(flask_wallet())
        url = URL + "/joined/"
        client = self.enterContext(treaty.httpx.install(httpx2.Client(trust_env=False, timeout=LIMIT_S), [URL]))
        for call in (lambda route: client.post(url + route)), (lambda route: asyncio.run(post(route))):
            self.assertEqual(self.order(partial(call, "pay")), ("Committed", 1))
            self.assertEqual(self.order(partial(call, "guarded")), ("Rollbacked", 0))

    def test_a_refusal_that_a_participant_swallows_is_logged(self) -> None:
        def paid(db: object, call: treaty.Call) -> None:
            with suppress(treaty.Error):
                self.http.post(URL + "/public/pay")

        self.serve_wsgi(flask_wallet())
        barrier = treaty.DBAPIBarrier(lambda: sqlite3.connect(ENV["SQLITE_PATH"]), "sqlite")
        barrier.create_table()
        consumer = treaty.Participant(barrier)
        consumer.on("action")(paid)
        with mock.patch.object(logging.getLogger("treaty"), "warning") as warning:
            response = consumer.handle("POST", f"gid={uuid.uuid4().hex}&branch_id=1&trans_type=msg&op=action", b"{}")
        self.assertEqual(response.status, 200)
        self.assertRegex(str(warning.call_args_list), "POST .*/public/pay has refused a write.*outside")

    def test_a_callee_in_the_callers_task_is_called_from_an_except_clause(self) -> None:
        async def pay() -> None:
            transport = httpx.ASGITransport(fastapi_wallet("inside"))
            async with treaty.httpx.install(httpx.AsyncClient(transport=transport), [URL]) as client:
                try:
                    (await client.post(URL + "/joined/decline")).raise_for_status()
                except httpx.HTTPStatusError:
                    await client.post(URL + "/joined/pay")

        self.assertEqual(self.order(lambda: asyncio.run(pay())), ("Committed", 1))

    def test_an_explicit_binding_closes_its_keys_or_fails_the_commit(self) -> None:
        self.serve_wsgi(flask_wallet())
        for how, expected in ("pay", "Committed"), ("login", "Rollbacked"):
            with treaty.bind(xid := treaty.begin("order")), suppress(treaty.RolledBack):
                self.http.post(f"{URL}/joined/{how}")
            with suppress(treaty.RolledBack):
                treaty.commit(xid)
            self.assertEqual(outcome(xid), expected)

    def test_a_malformed_target_is_refused_at_startup_without_its_password(self) -> None:
        for entry in "wallet:8080", "http://ann:secret@wallet", "http://wallet/?a", "http://*", "a/b/c":
            with self.assertRaisesRegex(ValueError, "^(?!.*secret)entry 2 .*TREATY_NO_RECEIPTS"):
                treaty.Client(no_receipts=["http://[::1]:80/old", entry])

    def test_a_grpc_stream_under_opentelemetry(self) -> None:
        def pay_each(hows: bytes, context: Any) -> Iterator[bytes]:
            return (act(how).encode() for how in hows.decode().split())

        service = grpc.method_handlers_generic_handler(
            "Wallet", {"Pay": grpc.unary_stream_rpc_method_handler(pay_each)}
        )
        server = grpc.server(ThreadPoolExecutor(2), [service], [treaty.grpc.ServerInterceptor(join=["/Wallet/"])])
        address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        self.addCleanup(server.stop, 0)

        def pay(channel: grpc.Channel, hows: bytes) -> tuple[str, int]:
            return self.order(lambda: list(channel.unary_stream("/Wallet/Pay")(hows, timeout=LIMIT_S)))

        around = intercept_channel(treaty.grpc.intercept_channel(grpc.insecure_channel(address)), client_interceptor())
        GrpcInstrumentorClient().instrument()
        self.addCleanup(GrpcInstrumentorClient().uninstrument)
        below = treaty.grpc.intercept_channel(grpc.insecure_channel(address))
        for channel in around, below:
            self.assertEqual(
                [pay(channel, b"pay pay"), pay(channel, b"pay throw")], [("Committed", 2), ("Rollbacked", 0)]
            )
        self.assertEqual([pay(around, b""), pay(below, b"")], [("Committed", 0), ("Rollbacked", 0)])

    def test_an_asyncio_rpc_aborts_inside_its_local_transaction_and_another_card_pays(self) -> None:
        async def decline(request: bytes, context: Any) -> None:
            async with await treaty.psycopg.AsyncConnection.connect(ENV["POSTGRESQL_DIRECT_URL"]) as db:
                await db.execute(PAY)
                await context.abort(grpc.StatusCode.OUT_OF_RANGE, "declined")

        async def pay(requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
            async for how in requests:
                yield act(how.decode()).encode()

        async def buy() -> None:
            methods = {
                "Decline": grpc.unary_unary_rpc_method_handler(decline),
                "Pay": grpc.stream_stream_rpc_method_handler(pay),
            }
            service = grpc.method_handlers_generic_handler("Wallet", methods)
            server = grpc.aio.server(None, [service], [treaty.grpc.AsyncServerInterceptor(join=["/Wallet/"])])
            address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
            await server.start()
            async with grpc.aio.insecure_channel(address, interceptors=treaty.grpc.async_client_interceptors()) as to:
                with self.assertRaisesRegex(grpc.RpcError, "(?s)OUT_OF_RANGE.*declined"):
                    await to.unary_unary("/Wallet/Decline")(b"")
                chat = to.stream_stream("/Wallet/Pay")()
                await chat.write(b"pay")
                await chat.done_writing()
                self.assertEqual([await chat.read(), await chat.read()], [b"paid", grpc.aio.EOF])
            await server.stop(0)

        self.assertEqual(self.order(lambda: asyncio.run(buy())), ("Committed", 1))
