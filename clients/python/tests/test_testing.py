"""The test mode, as an application's unit tests use it."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import Mock
from wsgiref.types import StartResponse, WSGIEnvironment

import httpx
import pytest
from sqlalchemy import create_engine, text
from sqlalchemy.exc import InvalidRequestError, OperationalError
from sqlalchemy.orm import Session

import treaty
import treaty.httpx
import treaty.sqlalchemy
import treaty.wsgi
from treaty.testing import Recorder, without_coordinator

pytest_plugins = ["treaty.testing.fixtures"]


@pytest.fixture
def client() -> treaty.Client:
    return treaty.Client()


def test_only_a_commit_sends_and_a_conflict_is_not_retried(treaty_test: Recorder, client: treaty.Client) -> None:
    def conflict() -> None:
        client.send(topic="lost")
        raise treaty.Conflict("held")

    mail, order = Mock(), {"id": 7}
    with client.transaction("pay"), client.transaction("nested"):
        client.send(topic="orders", data=order)
        order["id"] = 8
        treaty.after_commit(mail)
        assert not treaty_test.messages
    with pytest.raises(treaty.Conflict):
        client.retry("held", conflict)
    for _ in range(2):
        asyncio.run(treaty.aio.publish("news", [{"to": "msg:mail"}], idempotency_key="k"))
    mail.assert_called_once()
    assert [(b.name, b.outcome) for b in treaty_test.blocks] == [("pay", "committed"), ("held", "rolled back")]
    assert treaty_test.messages == [{"topic": "orders", "data": {"id": 7}}, {"to": "msg:mail"}]
    with pytest.raises(treaty.RolledBack):
        client.commit(treaty_test.blocks[1].xid)


def test_sqlite_gets_unchanged_statements_only_in_the_mode(client: treaty.Client) -> None:
    seen: list[str] = []
    with treaty.sqlalchemy.install(create_engine("sqlite://")).connect() as db:
        with without_coordinator():
            db.execute(text("CREATE TABLE t (n)"))
            db.execute(text("INSERT INTO t VALUES (1)"))
            db.connection.set_trace_callback(seen.append)
            with client.transaction("commits"):
                db.execute(text("UPDATE t SET n = n + 1"))
            with pytest.raises(OperationalError, match="no such table"), client.transaction("fails"):
                db.execute(text("UPDATE t SET n = n * 5"))
                db.execute(text("DELETE FROM missing"))
            assert seen == ["UPDATE t SET n = n + 1", "UPDATE t SET n = n * 5"]
            assert db.connection.cursor().execute("SELECT n FROM t").fetchall() == [(10,)]
            db.rollback()
            assert db.scalar(text("SELECT count(*) FROM t")) == 0
        with pytest.raises(OperationalError, match="treaty.testing"):
            db.execute(text("SELECT 1"))


def test_a_mocked_call_needs_no_receipt(treaty_test: Recorder, client: treaty.Client) -> None:
    mock = httpx.MockTransport(lambda request: httpx.Response(200, text=request.headers.get("TX-XID", "none")))
    http = treaty.httpx.install(httpx.Client(transport=mock), ["http://stock"])
    with client.transaction("pay") as transaction:
        assert http.post("http://stock/take").text == transaction.xid
    assert http.post("http://stock/take").text == "none"


def test_the_rest_is_refused(treaty_test: Recorder, client: treaty.Client) -> None:
    with pytest.raises(treaty.Rejected, match="treaty dev"), client.transaction("pay"):
        client.tcc("http://wallet.invalid/pay")
    with pytest.raises(treaty.Rejected, match="treaty dev"):
        client.start_saga("trip")
    with pytest.raises(treaty.Rejected, match="no block with that xid"):
        client.commit("tc:1:5")
    with pytest.raises(treaty.Error, match="already on"), ThreadPoolExecutor(1) as pool:
        pool.submit(without_coordinator().__enter__).result()
    assert [block.outcome for block in treaty_test.blocks] == ["rolled back"]


def test_a_fixture_of_a_wider_scope_may_hold_the_mode(treaty_test: Recorder, client: treaty.Client) -> None:
    with without_coordinator() as inner:
        client.retry("inner", list)
    client.retry("outer", list)
    assert [[block.name for block in each.blocks] for each in (inner, treaty_test)] == [["inner"], ["outer"]]


def test_once_needs_no_database(treaty_test: Recorder, client: treaty.Client) -> None:
    runs, connect = iter([b"1", b"2", b"3"]), Mock(side_effect=AssertionError)

    def pay(_: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        start_response("200 OK", [])
        return [next(runs)]

    once = treaty.Once(treaty.sqlalchemy.Barrier(create_engine("sqlite://", creator=connect)))
    once.create_table()
    http = httpx.Client(transport=httpx.WSGITransport(treaty.wsgi.Middleware(pay, join=["/pay"], once=once)))

    def post(key: str, body: str = "") -> httpx.Response:
        return http.post("http://wallet/pay", headers={**treaty.xid_headers(), "Idempotency-Key": key}, content=body)

    with client.transaction("first"):
        assert [post(key).text for key in "aab"] == ["1", "1", "2"]
        assert post("a", "other").status_code == 422
    with client.transaction("second"):
        assert post("a").text == "3"
    assert once.purge(60) == 0


@pytest.mark.parametrize("in_fixture", [False, True])
def test_a_block_must_end_its_own_local_transaction(
    treaty_test: Recorder, client: treaty.Client, in_fixture: bool
) -> None:
    engine = treaty.sqlalchemy.install(create_engine("sqlite://"))
    write = text("INSERT INTO t VALUES (1)")

    def commit_and_read() -> None:
        session.execute(write)
        session.commit()
        session.execute(text("SELECT 1"))

    with engine.connect() as db:
        db.execute(text("CREATE TABLE t (n)"))
        db.execute(write) if in_fixture else db.commit()
        session = Session(db, join_transaction_mode="create_savepoint")
        client.retry("commits", commit_and_read)
        session.rollback()
        with pytest.raises(treaty.RolledBack, match="still open"):
            client.retry("forgets", lambda: session.execute(write))
        client.retry("began earlier", lambda: session.execute(write))
    assert [block.outcome for block in treaty_test.blocks] == ["committed", "rolled back", "committed"]


def test_a_session_that_has_only_read_is_no_fixture(treaty_test: Recorder, client: treaty.Client) -> None:
    write = text("INSERT INTO t VALUES (1)")
    with Session(treaty.sqlalchemy.install(create_engine("sqlite://"))) as session:
        session.execute(text("CREATE TABLE t (n)"))
        client.retry("after a fixture's write", lambda: session.execute(write))
        session.commit()
        with session.begin():
            client.retry("in a fixture's begin()", lambda: session.execute(write))
        session.execute(text("SELECT * FROM t"))
        transaction = session.get_transaction()
        with pytest.raises(treaty.RolledBack, match="still open"):
            client.retry("after a login", lambda: session.execute(write))
        assert session.get_transaction() is transaction


@pytest.mark.parametrize("mode", ["create_savepoint", "conditional_savepoint"])
def test_a_savepoint_that_has_only_read_is_no_fixture(treaty_test: Recorder, client: treaty.Client, mode: Any) -> None:
    write = text("INSERT INTO t VALUES (1)")
    with treaty.sqlalchemy.install(create_engine("sqlite://")).connect() as db:
        db.execute(text("CREATE TABLE t (n)"))
        db.begin_nested()
        session = Session(db, join_transaction_mode=mode)

        def commit() -> None:
            session.execute(write)
            session.commit()

        def write_nested() -> None:
            with session.begin_nested():
                session.execute(write)

        for forgets in lambda: session.execute(write), write_nested:
            session.execute(text("SELECT * FROM t"))
            with pytest.raises(treaty.RolledBack, match="still open"):
                client.retry("after a login", forgets)
            session.rollback()
        session.execute(text("SELECT * FROM t"))
        client.retry("commits", commit)
        session.execute(write)
        client.retry("after a fixture's write", lambda: session.execute(write))


def test_a_begin_after_a_login_fails_with_the_cause(treaty_test: Recorder, client: treaty.Client) -> None:
    with Session(treaty.sqlalchemy.install(create_engine("sqlite://"))) as session:
        session.execute(text("SELECT 1"))
        with pytest.raises(InvalidRequestError, match=r"test mode does not.* commit\(\) before the block"):
            client.retry("after a login", session.begin)
        session.commit()
        with client.transaction("after the remedy"), session.begin():
            session.execute(text("SELECT 1"))
