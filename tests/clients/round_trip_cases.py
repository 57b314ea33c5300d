"""Counts a barrier's round trips on the wire. The table in clients/README.md is the oracle."""

import re
import select
import socket
import socketserver
import threading
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from cases import Service, case, same, unique
from queue_cases import service_with
from world import ROOT

DATABASES = ["postgresql", "mysql"]  # the table's columns
ROUNDS = 12  # the best one counts, because drivers connect, prepare and validate in some
MYSQL_PREPARE = 0x16
BEGINS = re.compile(rb"(?i)BEGIN|START TRANSACTION|autocommit ?= ?0")


class Tap(socketserver.ThreadingTCPServer):
    """A relay to a database, which records each request that the server has answered."""

    daemon_threads = True

    def __init__(self, url: str) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port = urlsplit(url).port
        self.url = url.replace(f":{self.port}/", f":{self.server_address[1]}/")
        self.requests: list[bytes] = []
        threading.Thread(target=self.serve_forever, args=(3600,), daemon=True).start()

    def finish_request(self, client: socket.socket, _address: object) -> None:
        request, is_warm = b"", False
        with suppress(ConnectionError), socket.create_connection(("127.0.0.1", self.port)) as server:
            for end in client, server:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                if source is client:
                    request += data
                elif request:
                    # Django connects for each call, and the table leaves out a connection's setup.
                    if not is_warm and BEGINS.search(request):
                        self.requests.clear()
                    is_warm |= b"barrier" in request
                    self.requests.append(request)
                    request = b""
                (server if source is client else client).sendall(data)


def counts(request: bytes) -> bool:
    prepares_the_work = request[4] == MYSQL_PREPARE and b"effects" in request
    return not prepares_the_work and b"autocommit" not in request.lower()


@case
def round_trips_are_not_saved_by_inlining_other_text(s: Service, db: str) -> None:
    for suffix in "", "'", "\\", "?", "%s", "$1", "[::1]":
        note = unique()
        for op in "try", "try", "confirm", "confirm":
            same((suffix, s.call(db, note + suffix, op, note=note)), (suffix, (200, {"did": op})))
        gid = "encode(convert_to(gid, 'UTF8'), 'hex')" if db == "postgresql" else "lower(hex(gid))"
        stored = s.world.sql[db](f"SELECT {gid} FROM barrier WHERE gid LIKE '{note}%'")
        same((stored, s.effects(note, db)), ([((note + suffix).encode().hex(),)] * 3, ["confirm", "try"]))


@case
def round_trips_of_a_barrier_stay_within_the_table(s: Service) -> None:
    page = Path(ROOT, "clients/README.md").read_text(encoding="utf-8").partition("## The barrier's round trips")[2]
    limits = {
        (db, op): int(limit)
        for ops, *columns in re.findall(r"(?m)^\| ([a-z, ]+) \| (\d+) \| (\d+) \|", page)
        for op in ops.split(", ")
        for db, limit in zip(DATABASES, columns, strict=True)
    }
    taps = {db: Tap(s.world.urls[db]) for db in DATABASES if db in s.info["barriers"]}
    best: dict[tuple[str, str], list[bytes]] = {}
    with service_with(s, "taps", {db.upper() + "_URL": tap.url for db, tap in taps.items()}) as tapped:
        for db, tap in taps.items():
            for ops in [("try", "confirm"), ("try", "cancel"), ("action", "compensate")] * ROUNDS:
                gid = unique()
                for op in ops:
                    tap.requests.clear()
                    same(tapped.call(db, gid, op, note=gid, result={})[0], 200)
                    requests = list(filter(counts, tap.requests))
                    best[db, op] = min(best.get((db, op), requests), requests, key=len)
                same(s.effects(gid, db), sorted(ops))
    print({" ".join(key): len(requests) for key, requests in best.items()}, flush=True)
    # No call can do without its barrier row, its work and its COMMIT.
    same({key: [r[:80] for r in found] for key, found in best.items() if not 3 <= len(found) <= limits[key]}, {})
