#!/usr/bin/env python3
"""treatyd with thousands of clients, and at its limits on connections and open files.

usage: fleet.py TREATYD TREATY [CASE…]
"""

import atexit
import os
import shutil
import socket
import sys
import tempfile
import time

from fixture import Treatyd, World, check, check_equal, free_port, select_cases, until
from kept_connection import KeptConnection, allow_open_files, keep_busy, keep_idle, serve_tls

FLEET = 5000
HTTP_NOW = 'treaty_door_connections{door="http"}'
folder = tempfile.mkdtemp(prefix="treaty-fleet-")
atexit.register(shutil.rmtree, folder, ignore_errors=True)
participant = World(*sys.argv[1:3])
atexit.register(os.rmdir, participant.folder)
CONFIRM = participant.url + "/confirm"


def coordinator(*flags: str, ulimit: str = "-Sn 1024") -> Treatyd:
    """Its timeouts are long, so that a slow machine closes no connection."""
    patient = "--http-request-timeout=10min", "--hello-timeout=10min"
    tc = Treatyd(sys.argv[1], tempfile.mkdtemp(dir=folder), f"--http-targets={participant.url}/", *patient, *flags)
    tc.argv = ["sh", "-c", f'ulimit {ulimit} && exec "$@"', "sh", *tc.argv]
    return tc


def commit_one(tc: Treatyd) -> str:
    xid = tc.api("transactions", {"name": "pay"})["xid"]
    tc.api(f"transactions/{xid}/branches", {"mode": "TCC", "confirm": CONFIRM, "cancel": CONFIRM})
    check_equal("it commits", tc.api(f"transactions/{xid}/commit", {"wait_ms": 60000})["status"], "Committed")
    return xid


def check_all_are_kept(tc: Treatyd, n: int) -> None:
    fleet = keep_idle(tc.start().ready(), n)
    commit_one(tc)
    for connection in fleet:
        check_equal("a kept connection is served", connection.ask("hold")[0], 200)
        connection.close()
    tc.kill()


def the_defaults_keep_a_fleet() -> None:
    check_all_are_kept(coordinator(), FLEET)


def one_address_may_use_all_tls_connections() -> None:
    """The defaults in scale, because handshakes are slow. tests/bench/fleet.py keeps 5,000."""
    tc = coordinator("--http-connections-max=110", "--http-rate=1", "--http-burst=30")
    serve_tls(tc)
    check_all_are_kept(tc, 100)


def without_an_idle_connection_only_services_are_refused() -> None:
    for tls, refusals in (False, 300), (True, 20):  # 300 are more than the spare connections
        tc = coordinator("--http-connections-max=8")
        if tls:
            serve_tls(tc)
        with keep_busy(tc.start().ready(), 8, CONFIRM):
            begun = tc.api("stats")["core"]["begun"]
            for _ in range(refusals):
                status, problem = KeptConnection(tc).ask("transactions", {"name": "late"})
                check_equal("a begin is refused", (status, problem["code"]), (429, "limit_reached"))
            check("the refusal names the setting", "raise http_connections_max" in problem["detail"], problem)
            check_equal("none was applied", tc.api("stats")["core"]["begun"], begun)
            for path in "/healthz", "/readyz", "/api/v1/waits", "/api/v1/users":
                check_equal(path, tc.request(path)[0], 200)
            check_equal("the metric counts them", tc.metric("treaty_http_overloaded_total"), refusals)
            lines = tc.log_text().count("http_connections_max is reached and no connection is idle")
            check("the log has a few lines", 1 <= lines < 10, tc.tail())
        commit_one(tc)
        tc.kill()


def clients_leave_descriptors_for_the_store_and_for_each_other() -> None:
    for order in ("http", "agents", "seata"), ("seata", "agents", "http"):
        seata = free_port()
        tc = coordinator(f"--seata-listen=tcp://127.0.0.1:{seata}", "--core-dumps=yes", ulimit="-n 512").start().ready()
        tc.says("connection limits are lowered")
        held: list[socket.socket] = []
        for door in order:
            if door == "http":
                held += [connection.socket for connection in keep_idle(tc, 600)]
                continue
            held += [
                socket.create_connection(("127.0.0.1", seata if door == "seata" else tc.agents)) for _ in range(600)
            ]
            refused = f'treaty_door_refused_total{{door="{door}"}}'
            until(f"{door} are refused", lambda tc=tc, refused=refused: tc.metric(refused))
        tc.says("agents' connections are refused; raise the limit of open files")
        agents = sum(tc.metric(f'treaty_door_connections{{door="{door}"}}') for door in ("agents", "seata"))
        check("both kinds have room", agents >= 50 and tc.metric("treaty_http_connections_max") >= 50, agents)
        # A burst also takes the spare connections for a second.
        held += [socket.create_connection(("127.0.0.1", tc.http)) for _ in range(100)]
        until(
            "the burst gives way", lambda tc=tc: 0 < tc.metric(HTTP_NOW) <= tc.metric("treaty_http_connections_max") + 1
        )
        xid = commit_one(tc)
        used = len(os.listdir(f"/proc/{tc.process.pid}/fd"))
        check("descriptors are free", used <= 512 - 100, used)
        tc.kill()
        check("the store has the commit", tc.start().ready().status(xid).startswith("Commit"))
        tc.kill()
        for one in held:
            one.close()


def the_log_names_each_limit_that_refuses() -> None:
    tc = coordinator("--connections-max=1", "--http-rate=1", "--http-burst=5").start().ready()
    with socket.create_connection(("127.0.0.1", tc.agents)), socket.create_connection(("127.0.0.1", tc.agents)):
        tc.says("agents' connections are refused; raise connections_max")
    stranger = KeptConnection(tc)
    stranger.token = "none"
    until("it is limited", lambda: stranger.ask("hold")[0] == 429)
    tc.says("setting=http_rate")
    tc.kill()


allow_open_files(9000)
for case in select_cases(
    (
        the_defaults_keep_a_fleet,
        one_address_may_use_all_tls_connections,
        without_an_idle_connection_only_services_are_refused,
        clients_leave_descriptors_for_the_store_and_for_each_other,
        the_log_names_each_limit_that_refuses,
    ),
    sys.argv[3:],
):
    began = time.monotonic()
    case()
    print(f"{case.__name__}: {time.monotonic() - began:.1f} s", flush=True)
