#!/usr/bin/env python3
"""libtreaty and the proxy send a repeated statement with its gate, and it still waits for undecided rows.

usage: gated_clients.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

A relay in front of the server shows which statements have had probes. Expected values are those of one
database, in which the holder is an open transaction.
"""

import itertools
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cache
from typing import Any

from capture_world import (
    Answer,
    Library,
    Session,
    check,
    check_equal,
    main,
    pg_wire,
    start_pooler,
    threads,
    until,
    with_port,
)
from reads_world import agents_round

SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, owner int, balance int CHECK (balance >= 0));
CREATE INDEX ON account (owner); CREATE TABLE wide (id int PRIMARY KEY, n int); INSERT INTO wide VALUES (1, 1);
CREATE SEQUENCE fired; CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS
  $$BEGIN PERFORM nextval('fired'); RETURN NULL; END$$"""
ROWS = "DELETE FROM account; INSERT INTO account VALUES (1, 10, 100), (2, 20, 100), (3, 20, 100)"
READ = "SELECT balance FROM account WHERE owner = $1 ORDER BY id"
WRITE = "UPDATE account SET balance = balance - $2 WHERE owner = $1"
HIDE = "UPDATE account SET owner = 99 WHERE id = 1"
PROBES = re.compile(rb"treaty_at\.(before_read|before_statement)")
serials = itertools.count()


class Proxied(Session):
    """The calls of Library, through the proxy."""

    def join(self, xid: str) -> None:
        self.sql(f"SET treaty_xid = '{xid if ':' in xid else ''}'")

    def prepare(self, name: str, text: str) -> None:
        self.parse = b"" if name else pg_wire.parse(text)  # any Query drops the unnamed statement
        replies = self.send(pg_wire.close("S", name) + pg_wire.parse(text, name) + pg_wire.SYNC)
        check_equal(f"the error of preparing {text}", pg_wire.error(replies), None)

    def execute(self, name: str, *values: object) -> Answer:
        replies = self.send(self.parse + pg_wire.bind(*values, statement=name) + pg_wire.execute() + pg_wire.SYNC)
        check("the client gets no notice", "N" not in dict(replies), replies)
        return Answer(replies)


class Linked(Library):
    def prepare(self, name: str, text: str) -> None:
        self.text = text
        if name:
            self.attempt(f"DEALLOCATE {name}")
        check_equal(f"the error of preparing {text}", self.attempt(f"\\prepare {name or '-'} {text}").state, None)

    def execute(self, name: str, *values: object) -> Any:
        if not name:
            self.prepare(name, self.text)
        return self.attempt(" ".join(map(str, ("\\execute", name or "-", *values))))


class Setup:
    def __init__(self, w: Any, is_pooled: bool) -> None:
        self.w, self.db = w, w.database(SCHEMA, "--no-native")
        self.pooler, dsn = start_pooler(w, self.db, 5) if is_pooled else (None, self.db.dsn)
        self.relay = pg_wire.Relay(dsn)
        self.dsn = with_port(dsn, self.relay.port)
        self.proxy = w.proxy("--strict=no", databases=[self.dsn])
        self.name = "" if is_pooled else "statement"  # PgBouncer 1.18 has no named statements

    def clients(self) -> Iterator[Any]:
        for kind in Proxied, Linked:
            print(f"  {kind.__name__}, pooled: {bool(self.pooler)}", flush=True)
            proxied = with_port(self.dsn, self.proxy.ports["postgresql"])
            with closing(Proxied(proxied) if kind is Proxied else Linked(self.db, self.dsn)) as client:
                client.join("outside")
                yield client

    def probes(self) -> int:
        return sum(len(PROBES.findall(bytes(connection.sent))) for connection in self.relay.connections)

    @contextmanager
    def scope(self, client: Any, in_block: bool, is_explicit: bool) -> Iterator[None]:
        client.join(xid := self.w.begin() if in_block else "outside")
        if is_explicit:
            client.attempt("BEGIN")
        yield
        if is_explicit:
            check_equal("the COMMIT's error", client.attempt("COMMIT").state, None)
        client.join("outside")
        if in_block:
            self.w.finish(xid, "commit")

    def warm(self, client: Any, text: str, *values: object, in_block: bool = True) -> str:
        """Prepares a new spelling of the text, and runs it until it has a gate."""
        self.db.root.sql(ROWS)
        client.prepare(self.name, text := f"{text} -- {next(serials)}")
        with self.scope(client, in_block, False):
            for _ in range(4):
                check_equal(text, client.execute(self.name, *values).state, None)
        return text

    def beside(self, write: str, client: Any, *values: object) -> Any:
        """The answer to the prepared statement, which must wait for the holder of that write. The holder commits."""
        sleeper = f"SELECT 1 FROM pg_stat_activity WHERE datname = '{self.db.name}' AND wait_event = 'PgSleep'"
        with closing(self.db.joined(holder := self.w.begin())) as session:
            session.sql(write)
        running = threads.submit(client.execute, self.name, *values)
        until("the statement waits", lambda: running.done() or self.db.root.sql(sleeper) or self.is_awaited(holder))
        check("the statement waits", not running.done(), running.done() and vars(running.result()))
        self.w.finish(holder, "commit")
        return running.result()

    def is_awaited(self, holder: str) -> bool:
        """A statement in autocommit soon waits at the coordinator."""
        return holder in self.w.request("/api/v1/waits")

    def balances(self) -> str:
        return str(self.db.root.sql("SELECT string_agg(balance::text, ' ' ORDER BY id) FROM account"))


setup_of = cache(Setup)


def each_client(w: Any) -> Iterator[tuple[Setup, Any]]:
    for is_pooled in False, True:
        s = setup_of(w, is_pooled)
        for client in s.clients():
            agents_round(s.db)
            yield s, client


def test_a_read_has_no_probe_until_a_holder_may_fit(w: Any) -> None:
    for (s, client), is_explicit in ((pair, e) for pair in each_client(w) for e in (False, True)):
        s.warm(client, READ, 10)
        with s.scope(client, True, is_explicit):
            before = s.probes()
            answers = [client.execute(s.name, owner) for owner in (20, 77)]
            check_equal("the results", [(a.tag, a.rows) for a in answers], [("SELECT 2", "100\n100"), ("SELECT 0", "")])
            check_equal("the probes behind open gates", s.probes(), before)
            check_equal("a row that a holder brings", s.beside(HIDE, client, 99).rows, "100")
            check_equal("one that it takes away", s.beside("DELETE FROM account WHERE id = 2", client, 20).rows, "100")
            check("a shut gate leads to the probes", s.probes() > before)


def test_a_write_happens_once_in_a_block_and_outside(w: Any) -> None:
    for s, client in each_client(w):
        for in_block, is_explicit in itertools.product((True, False), repeat=2):
            s.warm(client, WRITE, 77, 1, in_block=in_block)
            with s.scope(client, in_block, is_explicit):
                before = s.probes()
                tags = [client.execute(s.name, owner, 5).tag for owner in (20, 77)]
                check_equal("behind open gates", (tags, s.probes()), (["UPDATE 2", "UPDATE 0"], before))
                check_equal("behind a shut one", s.beside(HIDE, client, 99, 7).tag, "UPDATE 1")
            check_equal("the balances", s.balances(), "93 95 95")


def test_a_rollback_restores_a_gated_write_and_an_error_stands(w: Any) -> None:
    for s, client in each_client(w):
        s.warm(client, WRITE, 77, 1)
        client.join(xid := w.begin())
        check_equal("the write", client.execute(s.name, 20, 30).tag, "UPDATE 2")
        check_equal("an overdraft", client.execute(s.name, 20, 80).state, "23514")
        check_equal("the balances", s.balances(), "100 70 70")
        client.join("outside")
        w.finish(xid, "rollback")
        check_equal("after the rollback", s.balances(), "100 100 100")


def test_a_sum_without_parameters_gets_a_gate_too(w: Any) -> None:
    for s, client in each_client(w):
        s.db.root.sql(ROWS)
        text = f"SELECT sum(balance), {next(serials)} FROM account WHERE owner = 20"
        with s.scope(client, True, True):
            first = [client.attempt(text).rows for _ in range(5)][0]
            before = s.probes()
            check_equal("the gated run", (client.attempt(text).rows, s.probes()), (first, before))


def test_ddl_neither_fails_a_new_statement_nor_repeats_an_effect(w: Any) -> None:
    for s, client in each_client(w):
        text = s.warm(client, "SELECT * FROM wide WHERE id = $1", 1)
        s.db.root.sql("ALTER TABLE wide ADD more int DEFAULT 5")
        client.prepare(s.name, text)
        with s.scope(client, True, True):
            check_equal("the rows", [client.execute(s.name, 1).rows for _ in range(2)], ["1|1|5"] * 2)
        s.db.root.sql("ALTER TABLE wide DROP more")

        agents_round(s.db)
        s.warm(client, WRITE, 77, 1)
        s.db.root.sql("SELECT setval('fired', 1); CREATE TRIGGER fire AFTER UPDATE ON account EXECUTE FUNCTION fire()")
        with s.scope(client, True, True):
            check_equal("the counts", [client.execute(s.name, n, 1).tag for n in (77, 10)], ["UPDATE 0", "UPDATE 1"])
        check_equal("the trigger's runs", s.db.root.sql("SELECT last_value - 1 FROM fired"), "2")
        s.db.root.sql("DROP TRIGGER fire ON account")


def test_a_session_that_drops_its_statements_goes_on(w: Any) -> None:
    s = setup_of(w, False)
    for client in s.clients():
        agents_round(s.db)
        text = s.warm(client, READ, 10)
        client.attempt("DEALLOCATE ALL")
        client.prepare(s.name, text)
        with s.scope(client, True, True):
            answers = [client.execute(s.name, 10) for _ in range(3)]
            check_equal("the rows", [a.error or a.rows for a in answers], ["100"] * 3)


def test_a_named_statement_keeps_its_gated_plan_even_after_many_others(w: Any) -> None:
    s = setup_of(w, False)
    runs = (
        "SELECT max(generic_plans + custom_plans) FROM pg_prepared_statements WHERE statement LIKE '%last_one%shut()%'"
    )
    for client in s.clients():
        agents_round(s.db)
        text = s.warm(client, READ, 10)
        with s.scope(client, True, True):
            for _ in range(130):  # a connection keeps 128
                client.prepare(s.name, text)
                check_equal("the rows", [client.execute(s.name, 10).rows for _ in range(2)], ["100"] * 2)
        s.warm(client, "SELECT balance AS last_one FROM account WHERE id = $1", 1)
        check_equal("the runs of the prepared text, which the third use compiles", client.attempt(runs).rows, "1")


def test_connections_share_a_gate_only_under_the_same_search_path(w: Any) -> None:
    s = setup_of(w, False)
    s.db.root.sql("SET ROLE app; CREATE SCHEMA other; CREATE TABLE other.account (LIKE account INCLUDING ALL)")
    s.db.root.sql("INSERT INTO other.account VALUES (1, 10, 7); RESET ROLE")
    agents_round(s.db)
    proxied = with_port(s.dsn, s.proxy.ports["postgresql"])
    with closing(Proxied(proxied)) as first:
        text = s.warm(first, READ, 10)
    for settings, expected in ({"search_path": "other"}, ("7", 1)), ({}, ("100", 0)):
        with closing(Proxied(proxied, **settings)) as client, s.scope(client, True, False):
            client.prepare(s.name, text)
            before = s.probes()
            check_equal(f"with {settings}", (client.execute(s.name, 10).rows, s.probes() - before), expected)


if __name__ == "__main__":
    main(globals())
