#!/usr/bin/env python3
"""A commit waits for its XA branches, and `treaty agent` finishes those of a program that has gone.

usage: xa_agent.py SOURCE TREATYD TREATY TREATY_PROXY XA_JOB [CASE…]
"""

import atexit
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

from fixture import Process, check, check_equal, free_port, output, select_cases, until
from proxy_world import KINDS, ProxyWorld

w = ProxyWorld(*sys.argv[1:5])
TREATY, JOB = sys.argv[3], sys.argv[5]
PG, MY = (w.dsn[kind] for kind in KINDS)


def as_user(dsn: str, user: str) -> str:
    url = urlsplit(dsn)
    return url._replace(netloc=f"{user}:secret@{url.hostname}:{url.port}").geturl()


def balance(dsn: str) -> int:
    return int(w.sql(dsn, "SELECT balance FROM account"))


def prepared(dsn: str) -> str:
    return w.sql(dsn, "SELECT gid FROM pg_prepared_xacts" if dsn == PG else "XA RECOVER")


def await_error(xid: str, text: str) -> None:
    until(f"the branch's error has {text}", lambda: text in json.dumps(w.tc.api(f"transactions/{xid}")))


@contextmanager
def agent(*dsns: str) -> Iterator[None]:
    argv = [TREATY, "agent", "--coordinator", w.coordinator, *(f"--database={dsn}" for dsn in dsns)]
    process = Process(argv, w.folder + "/agent.log").start()
    try:
        process.says("agent ready")
        yield
    finally:
        check("the agent stops", process.stop() == 0, process.tail())


def prepare(dsn: str) -> tuple[str, subprocess.Popen[str]]:
    xid = w.begin()
    job = subprocess.Popen(
        [JOB, w.coordinator, dsn, "join", xid], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    atexit.register(job.kill)
    assert job.stdout
    check_equal("the program", job.stdout.readline(), "prepared\n")
    return xid, job


def kill(job: subprocess.Popen[str]) -> None:
    job.kill()
    job.wait()


def a_read_after_a_commit_sees_its_rows() -> None:
    statuses = output(JOB, w.coordinator, PG, "add", "50").split()
    # Only a machine that stalls for three seconds ends a wait early.
    late = sum(status != "Committed" for status in statuses)
    check("the commits have waited", len(statuses) == 50 and late < 5, statuses)
    check("no increment is lost", balance(PG) >= 50 - late, balance(PG))


def the_agent_finishes_the_branch_of_a_dead_program() -> None:
    with agent(PG, MY):
        for dsn in PG, MY:
            for decision, expected in ("rollback", 0), ("commit", 1):
                xid, job = prepare(dsn)
                kill(job)
                w.finish(xid, decision)
                check_equal(f"after the {decision}", (balance(dsn), prepared(dsn)), (expected, ""))
        agents = [a for a in w.tc.api("agents")["agents"] if a["application"] == "treaty-agent"]
        check("it offers no XA resource", agents and "xa:" not in json.dumps(agents[0]["resources"]), agents)


def the_branch_of_a_living_program_is_left_to_it() -> None:
    """treatyd drops a frozen program, but its database session lives."""
    with agent(PG, MY):
        for dsn in PG, MY:
            xid, job = prepare(dsn)
            job.send_signal(signal.SIGSTOP)
            w.tc.stop()
            w.tc.start()
            w.tc.decide(xid, "commit")
            await_error(xid, "its database session lives")
            until("it has tried often", lambda xid=xid: w.tc.api(f"transactions/{xid}")["branches"][0]["attempts"] > 3)
            check("the branch is still prepared", prepared(dsn) and balance(dsn) == 0)
            job.send_signal(signal.SIGCONT)
            until("the program commits it", lambda xid=xid: w.tc.status(xid) == "Committed")
            job.communicate(timeout=90)
            check_equal("the end", (job.returncode, balance(dsn)), (0, 1))


def start_pgbouncer() -> str:
    server, port, path = urlsplit(PG), free_port(), Path(w.folder, "pgbouncer.ini")
    path.write_text(
        f"[databases]\n* = host=127.0.0.1 port={server.port} user={server.username} password={server.password}\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n"
        "unix_socket_dir =\nauth_type = any\npool_mode = transaction\n"
        + ("user = postgres\n" if os.geteuid() == 0 else "")
    )
    Process(["pgbouncer", path], w.folder + "/pgbouncer.log").start().listening(port)
    return PG.replace(f":{server.port}/", f":{port}/")


def start_mysql_pooler() -> str:
    """Stands for a pooler by making up the thread id in the server's greeting."""
    port, listener = urlsplit(MY).port, socket.create_server(("127.0.0.1", 0))

    def copy(source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def serve() -> None:
        while True:
            client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            greeting = bytearray(server.recv(65536))
            greeting[greeting.index(0, 5) + 4] ^= 0x40  # the id follows the version
            client.sendall(greeting)
            for ends in (client, server), (server, client):
                threading.Thread(target=copy, args=ends, daemon=True).start()

    threading.Thread(target=serve, daemon=True).start()
    return MY.replace(f":{port}/", f":{listener.getsockname()[1]}/")


def a_branch_that_names_no_session_is_left_to_its_program_or_an_operator() -> None:
    with agent(PG, MY):
        for dsn, pooler in (PG, start_pgbouncer()), (MY, start_mysql_pooler()):
            for done, lives in enumerate((True, False)):
                xid, job = prepare(pooler)
                if lives:
                    job.send_signal(signal.SIGSTOP)
                    w.tc.stop()
                    w.tc.start()
                else:
                    kill(job)
                w.tc.decide(xid, "commit")
                await_error(xid, "may live: a pooler or libtreaty 0.9 hides its database session")
                await_error(xid, "the statement that `treaty tx show` gives")
                check("the branch is still prepared", prepared(dsn) and balance(dsn) == done)
                if lives:
                    job.send_signal(signal.SIGCONT)
                else:
                    w.sql(dsn, w.tc.api(f"transactions/{xid}")["branches"][0]["prepared"]["statement"])
                until("it is committed", lambda xid=xid: w.tc.status(xid) == "Committed")
                job.communicate(timeout=90)
                check_equal("the balance", balance(dsn), done + 1)


def a_missing_right_is_named() -> None:
    w.sql(PG, "CREATE ROLE payer LOGIN PASSWORD 'secret'; CREATE ROLE keeper LOGIN PASSWORD 'secret'")
    w.sql(MY, "CREATE USER keeper IDENTIFIED BY 'secret'; GRANT ALL ON test.* TO keeper")
    with agent(PG):  # creates its tables
        until("the undo table", lambda: w.sql(PG, "SELECT to_regclass('undo_log_home')"))
    w.sql(PG, "GRANT ALL ON ALL TABLES IN SCHEMA public TO payer, keeper")
    for dsn, program, right, grant in (
        (PG, as_user(PG, "payer"), "GRANT payer TO keeper", "GRANT payer TO keeper"),
        (MY, MY, "GRANT PROCESS ON", "GRANT PROCESS ON *.* TO keeper"),
    ):
        with agent(as_user(dsn, "keeper")):
            xid, job = prepare(program)
            kill(job)
            w.tc.decide(xid, "commit")
            await_error(xid, right)
            listed = w.tc.good("tx", "list")
            check("tx list names it", right in listed, listed)
            doctor = w.tc.treaty("doctor").stdout
            check("the doctor names it", right in doctor, doctor)
            w.sql(dsn, grant)
            if dsn == MY and "MariaDB" not in w.sql(MY, "SELECT version()"):
                await_error(xid, "GRANT XA_RECOVER_ADMIN ON")
                w.sql(MY, "GRANT XA_RECOVER_ADMIN ON *.* TO keeper")
            until("the agent commits it", lambda xid=xid: w.tc.status(xid) == "Committed")
            check_equal("the balance", balance(dsn), 1)
            check("the doctor is content", right not in w.tc.treaty("doctor").stdout)


CASES = [
    a_read_after_a_commit_sees_its_rows,
    the_agent_finishes_the_branch_of_a_dead_program,
    the_branch_of_a_living_program_is_left_to_it,
    a_branch_that_names_no_session_is_left_to_its_program_or_an_operator,
    a_missing_right_is_named,
]
for each in PG, MY:
    w.sql(each, "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 0)")
for case in select_cases(CASES, sys.argv[6:]):
    print(case.__name__, flush=True)
    for each in PG, MY:
        w.sql(each, "UPDATE account SET balance = 0")
    case()
