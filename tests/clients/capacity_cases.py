"""A package against a coordinator that is at http_connections_max."""

import socket
from concurrent.futures import ThreadPoolExecutor

from cases import Service, block, case, same, unique
from kept_connection import keep_busy, serve_tls
from world import LIMIT_S, Coordinator, until

LIMIT = 4


def meet_the_limit(s: Service, tc: Coordinator, evict: dict[str, object]) -> None:
    client, name = {"coordinator_url": [tc.url], "token": tc.service_token()}, unique()
    # The commit finds that the begin's connection was closed.
    xids = s.run(block(evict, name=name), **client)[:1]
    same(tc.metric("treaty_http_evicted_total") >= 2, True)
    # Each begin is refused at first, and responses close their connections.
    with ThreadPoolExecutor() as pool, keep_busy(tc, LIMIT, s.world.peer.url + "/"):
        runs = [pool.submit(s.run, *[block(name=name)] * 3, **client) for _ in range(LIMIT)]
        until("requests are refused", lambda: tc.metric("treaty_http_overloaded_total") >= LIMIT)
    xids += [xid for run in runs for xid in run.result()]
    same([tc.outcome(xid) for xid in xids], ["Committed"] * (1 + 3 * LIMIT))
    until("no block began twice", lambda: tc.named(name) == set(xids))


def evict_all(tc: Coordinator) -> None:
    """Eviction goes by age, so the older connections are gone when the first of these ends."""
    crowd = [socket.create_connection(("127.0.0.1", tc.http), LIMIT_S) for _ in range(LIMIT + 1)]
    same(crowd[0].recv(1), b"")
    for one in crowd:
        one.close()


@case
def evictions_and_refusals_at_the_connection_limit_fail_no_request(s: Service) -> None:
    # Behind a proxy, one address may hold all TLS connections without a request.
    plain, secure = (
        Coordinator(s.world, unique(), f"--http-connections-max={LIMIT}", "--http-behind-proxy=yes") for _ in range(2)
    )
    serve_tls(secure, s.world.folder + "/both.pem")
    with ThreadPoolExecutor() as pool:
        runs = [
            pool.submit(meet_the_limit, s, tc.start().ready(), s.meanwhile(lambda _, tc=tc: evict_all(tc)))
            for tc in (plain, secure)
        ]
    plain.kill()
    secure.kill()
    for run in runs:
        run.result()
