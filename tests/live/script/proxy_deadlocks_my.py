#!/usr/bin/env python3
"""Waits for InnoDB's own row locks: a cycle across services ends, and no other wait does.

usage: proxy_deadlocks_my.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]

Two banks share one server, which sees no cycle, because each transfer uses two sessions. A holder and its waiter use
different proxies. The oracles are the server's own list of sessions, and the tables. The cases use different rows and
run side by side, except those that need the server to themselves.
"""

import itertools
import json
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import NamedTuple
from urllib.parse import urlsplit

from fixture import check, check_equal, select_cases, until
from mysql_wire import MULTI_STATEMENTS, NEW, Client, Result
from proxy_world import Proxy, ProxyWorld

CONFLICT, INTERRUPTED, LOCK_TIMEOUT, BY_TREATY = 1213, 1317, 1205, 29999
LONG_S = 4.5  # the detector would have acted by then
BANKS = ("east", "west")
DEBIT = "UPDATE account SET balance = balance - 10 WHERE id = {}"
CREDIT = "UPDATE account SET balance = balance + 10 WHERE id = {}"

w = ProxyWorld(*sys.argv[1:5], kinds=("mysql",))
DIRECT = urlsplit(w.dsn["mysql"])
pool, accounts = ThreadPoolExecutor(64), itertools.count(1)
w.sql(DIRECT.geturl(), "DO 0")  # a bare client needs MySQL's cache of the password
admin = Client(DIRECT.geturl())
for name in BANKS:
    admin.run(
        f"CREATE DATABASE {name}",
        f"CREATE TABLE {name}.account (id int PRIMARY KEY, balance int)",
        f"INSERT INTO {name}.account VALUES " + ", ".join(f"({n}, 100)" for n in range(1, 200)),
    )


def start_proxy(user: str) -> Proxy:
    netloc = f"{user}:treaty@{DIRECT.hostname}:{DIRECT.port}"
    databases = [DIRECT._replace(netloc=netloc, path=bank).geturl() for bank in BANKS]
    return w.proxy(databases=databases)


def create_user(user: str, *grants: str) -> None:
    admin.run(f"CREATE USER {user} IDENTIFIED BY 'treaty'")
    admin.run(*(f"GRANT {grant} TO {user}" for grant in (*grants, *(f"ALL ON {bank}.*" for bank in BANKS))))


# What a managed database grants. The service's sessions are the proxies' own user's.
SEES = ["PROCESS ON *.*"] + ([] if admin.mariadb else ["SELECT ON performance_schema.data_lock_waits"])
create_user("shop", *SEES)
create_user("operator", *SEES, f"CONNECTION{' ' if admin.mariadb else '_'}ADMIN ON *.*")
create_user("stranger", *SEES)
create_user("of_process", SEES[0])
create_user("blind")
callers, callees, of_operator = start_proxy("shop"), start_proxy("shop"), start_proxy("operator")


def connect(proxy: Proxy, bank: str, xid: str, *texts: str, user: str = "shop") -> Client:
    client = Client(f"mysql://{user}:treaty@127.0.0.1:{proxy.ports['mysql']}/{bank}", NEW | MULTI_STATEMENTS)
    client.run(f"SET treaty_xid = '{xid}'", *texts)
    return client


def balances(account: int) -> list[int | None]:
    direct = Client(DIRECT.geturl())
    found = [direct.run(f"SELECT balance FROM {bank}.account WHERE id = {account}").rows for bank in BANKS]
    return [int(rows[0][0]) if rows else None for rows in found]


def await_statement(client: Client) -> None:
    """Until the server has run one statement of that session for a while."""
    direct = Client(DIRECT.geturl())
    query = f"SELECT 1 FROM information_schema.processlist WHERE id = {client.id} AND command <> 'Sleep' AND time > 0"
    until("the statement waits", lambda: direct.run(query).rows)


def send_text(client: Client, text: str) -> Result:
    return client.query(text)


def send_prepared(client: Client, text: str) -> Result:
    return client.execute(client.prepare(text))


class Cycle(NamedTuple):
    """Each of two callers runs `held` in its own bank, and its callee `wanted` in the other."""

    held: str = DEBIT
    wanted: str = CREDIT
    begin: tuple[str, ...] = ("BEGIN",)
    send: Callable[[Client, str], Result] = send_text
    proxy: Proxy = callees
    first_account: int = 0


class Transfer(NamedTuple):
    xid: str
    caller: Client
    callee: Client
    answer: Future[Result]


def close_cycle(cycle: Cycle, account: int) -> list[Transfer]:
    xids = [w.begin(), w.begin()]
    holders = [connect(callers, b, x, "BEGIN", cycle.held.format(account)) for b, x in zip(BANKS, xids, strict=True)]
    waiters = [connect(cycle.proxy, b, x, *cycle.begin) for b, x in zip(BANKS[::-1], xids, strict=True)]
    return [
        Transfer(xid, caller, callee, pool.submit(cycle.send, callee, cycle.wanted.format(account)))
        for xid, caller, callee in zip(xids, holders, waiters, strict=True)
    ]


def abandon(*transfers: Transfer) -> None:
    for transfer in transfers:
        transfer.caller.run("ROLLBACK")
    for transfer in transfers:
        transfer.answer.result()
        transfer.callee.run("ROLLBACK")
    for transfer in transfers:
        w.finish(transfer.xid, "rollback")


def find_victim(cycle: Cycle, account: int) -> tuple[Transfer, Transfer]:
    transfers = close_cycle(cycle, account)
    wait([t.answer for t in transfers], 40, "FIRST_COMPLETED")
    victim, survivor = sorted(transfers, key=lambda t: not t.answer.done())
    check(f"{cycle}: one wait ends", victim.answer.done())
    got = victim.answer.result()
    check_equal(f"{cycle}: {got}", (got.error, got.sqlstate), (CONFLICT, "40001"))
    check("the error names the other transaction", survivor.xid in got.message, got)
    return victim, survivor


def a_cycle_has_one_victim() -> None:
    account, other = next(accounts), next(accounts)
    victim, survivor = find_victim(Cycle(begin=("BEGIN", CREDIT.format(other))), account)
    # Its earlier write has gone with its lock, and nothing more can commit in its place.
    bank = victim.callee.url.path[1:]
    Client(DIRECT.geturl()).run(f"SELECT 1 FROM {bank}.account WHERE id = {other} FOR UPDATE NOWAIT")
    check("the rest is refused", victim.callee.query(CREDIT.format(other)).error)
    time.sleep(1.5)
    check("the other one waits on", not survivor.answer.done())
    abandon(victim)
    check_equal("then it gets its row", survivor.answer.result().affected, 1)
    survivor.callee.run("COMMIT")
    survivor.caller.run("COMMIT")
    w.finish(survivor.xid, "commit")
    check_equal("only its transfer is done", (sorted(balances(account)), sum(balances(other))), ([90, 110], 210))


def each_kind_of_statement_can_be_the_victim() -> None:
    def play(cycle: Cycle) -> None:
        account = cycle.first_account + next(accounts)
        before = balances(account)
        victim, survivor = find_victim(cycle, account)
        abandon(victim)
        check_equal(f"{cycle}: the other one succeeds", survivor.answer.result().error, None)
        abandon(survivor)
        check_equal(f"{cycle}: nothing remains", balances(account), before)

    insert = "INSERT INTO account VALUES ({}, 0)"
    cycles = [
        Cycle(begin=()),
        Cycle(begin=("SET autocommit = 0",), send=send_prepared),
        Cycle(held="SELECT * FROM account WHERE id = {} FOR UPDATE", wanted="DELETE FROM account WHERE id = {}"),
        Cycle(wanted="SELECT * FROM account WHERE id = {} FOR UPDATE"),
        Cycle(wanted=f"SELECT 1; {CREDIT}; SELECT 2"),
        Cycle(held=insert, wanted=insert, first_account=1000, begin=()),
        Cycle(
            wanted="SELECT * FROM account WHERE id = {}",
            begin=("SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE", "BEGIN"),
        ),
        Cycle(proxy=of_operator),
    ]
    list(pool.map(play, cycles))


def a_wait_without_a_cycle_goes_on() -> None:
    account, xids = next(accounts), [w.begin() for _ in range(4)]
    holder = connect(callers, "east", xids[0], "BEGIN", DEBIT.format(account))
    waiters = [connect(callees, "east", xid, "BEGIN") for xid in xids[1:]]
    waiters[2].run("SET innodb_lock_wait_timeout = 2")
    answers = [pool.submit(waiter.query, CREDIT.format(account)) for waiter in waiters]
    until("the wait is listed", lambda: all(x.split(":")[-1] in w.tc.good("lock", "waits") for x in xids[:2]))
    await_statement(waiters[1])
    Client(DIRECT.geturl()).run(f"KILL QUERY {waiters[1].id}")
    check_equal("a user's cancel and timeout", [a.result().error for a in answers[1:]], [INTERRUPTED, LOCK_TIMEOUT])
    check("the third one waits on", not wait(answers[:1], LONG_S - 2).done)
    holder.run("ROLLBACK")
    check_equal("and gets its row", answers[0].result().affected, 1)


def a_wait_ends_with_its_global_transaction() -> None:
    account, other, xid = next(accounts), next(accounts), w.begin()
    outsider = Client(DIRECT.geturl(), database="east")
    outsider.run("BEGIN", DEBIT.format(account))
    waiter = connect(callees, "east", xid, "BEGIN", CREDIT.format(other))
    answer = pool.submit(waiter.query, CREDIT.format(account))
    await_statement(waiter)
    w.tc.decide(xid, "rollback")
    got = answer.result(40)
    check("it is no conflict, and names the xid", got.error == BY_TREATY and xid in got.message, got)
    outsider.run(f"SELECT 1 FROM account WHERE id = {other} FOR UPDATE NOWAIT", "ROLLBACK")


def a_callee_does_not_wait_for_its_caller() -> None:
    account, xid = next(accounts), w.begin()
    caller = connect(callers, "east", xid, "BEGIN", DEBIT.format(account))
    got = pool.submit(connect(callees, "east", xid).query, CREDIT.format(account)).result(40)
    check("it is no conflict, and names the cause", got.error == BY_TREATY and "caller" in got.message, got)
    caller.run("COMMIT")


def a_shared_lock_can_close_a_cycle() -> None:
    """MariaDB gives its holder no id, so there it must be the server's only such transaction."""
    account, xids = next(accounts), [w.begin(), w.begin()]
    texts = f"SELECT * FROM account WHERE id = {account} LOCK IN SHARE MODE", DEBIT.format(account)
    holders = [connect(callers, b, x, "BEGIN", text) for b, x, text in zip(BANKS, xids, texts, strict=True)]
    waiters = [connect(callees, b, x, "BEGIN") for b, x in zip(BANKS[::-1], xids, strict=True)]
    answers = [pool.submit(waiter.query, CREDIT.format(account)) for waiter in waiters]
    done = wait(answers, 40, "FIRST_COMPLETED").done
    check_equal("one is the victim", [answer.result().error for answer in done], [CONFLICT])
    abandon(*map(Transfer, xids, holders, waiters, answers, strict=True))


def a_stale_view_cancels_nothing() -> None:
    """A monitor that reads without a pause keeps a cycle in InnoDB's cache, after the cycle has ended."""
    monitor, stop = Client(DIRECT.geturl()), threading.Event()

    def count_waits() -> int:
        return len(monitor.run("SELECT 1 FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'").rows)

    def freeze() -> None:
        while not stop.wait(0.01):
            count_waits()

    transfers = close_cycle(Cycle(), next(accounts))
    until("the cache has the cycle", lambda: time.sleep(0.11) or count_waits() == 2)
    threading.Thread(target=freeze, daemon=True).start()
    for transfer in transfers:
        admin.run(f"KILL QUERY {transfer.callee.id}")
        transfer.answer.result()
        transfer.callee.run("ROLLBACK")
    sleep = f"UPDATE account SET balance = 100 WHERE id = {next(accounts)} AND SLEEP({LONG_S / 2}) = 0"
    answers = [pool.submit(transfer.callee.query, sleep) for transfer in transfers]
    check_equal("their next statements run on", [answer.result().error for answer in answers], [None, None])
    stop.set()
    abandon(*transfers)


def ask_doctor(user: str, port: int | None) -> dict[str, str]:
    report = json.loads(w.tc.treaty("doctor", "--json", f"mysql://{user}:treaty@127.0.0.1:{port}/east").stdout)
    found = {finding["code"]: finding for finding in report["findings"]}
    check("the doctor looks", "deadlocks" in found, report)
    return found["deadlocks"]


def without_the_rights_a_wait_is_left_alone() -> None:
    def play(user: str, remedy: str) -> None:
        proxy = start_proxy(user)
        transfers = close_cycle(Cycle(proxy=proxy), next(accounts))
        check(f"{user}: both wait on", not wait([t.answer for t in transfers], LONG_S).done)
        abandon(*transfers)
        found = ask_doctor("shop", proxy.ports["mysql"])
        check(f"{user}: the doctor warns", found["status"] == "warning" and remedy in str(found), found)

    list(pool.map(play, ["blind", "stranger"], ["GRANT PROCESS", "CONNECTION_ADMIN"]))
    for user, port, status in (
        ("shop", callees.ports["mysql"], "ok"),
        ("shop", of_operator.ports["mysql"], "ok"),
        ("shop", DIRECT.port, "ok"),
        ("blind", DIRECT.port, "warning"),
        ("of_process", DIRECT.port, "ok" if admin.mariadb else "warning"),
    ):
        check_equal(f"the doctor, as {user} at {port}", ask_doctor(user, port)["status"], status)
    if not admin.mariadb:
        found = ask_doctor("treaty", of_operator.ports["mysql"])
        check("a service has SYSTEM_USER", found["status"] == "warning" and "GRANT SYSTEM_USER" in str(found), found)
        check_equal("so has the proxy's user", ask_doctor("shop", start_proxy("treaty").ports["mysql"])["status"], "ok")


TOGETHER = [
    a_cycle_has_one_victim,
    each_kind_of_statement_can_be_the_victim,
    a_wait_without_a_cycle_goes_on,
    a_wait_ends_with_its_global_transaction,
    a_callee_does_not_wait_for_its_caller,
    without_the_rights_a_wait_is_left_alone,
]
ALONE = [a_shared_lock_can_close_a_cycle, a_stale_view_cancels_nothing]
selected = select_cases(TOGETHER + ALONE, sys.argv[5:])
for case, running in [(case, pool.submit(case)) for case in selected if case in TOGETHER]:
    print(case.__name__, flush=True)
    running.result()
for case in selected:
    if case in ALONE:
        print(case.__name__, flush=True)
        case()
