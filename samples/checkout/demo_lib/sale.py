"""The processes of the flash sale, and the reconciliation that ends it."""

import json
import os
import shlex
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

import events
import report
from matrix import Scenario
from ports import free_port
from stack import HERE, Stack, ask, until

FOLDER = os.path.normpath(os.path.join(HERE, "../flash_sale"))


class NaiveCheck(BaseHTTPRequestHandler):
    """The obvious answer to a check-back: is the xid in Redis? It is wrong,
    because a script that is merely late can still run after the answer "no"."""

    stack: "SaleStack"

    def do_GET(self) -> None:
        xid = parse_qs(urlsplit(self.path).query)["gid"][0]
        found = self.stack.redis("HGET", f"treaty:{{sale}}:barrier:{xid}:00", "msg")
        self.send_response(503 if found is None else 200 if found == "msg" else 409)
        self.send_header("TX-Receipt", "participant")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


class SaleStack(Stack):
    """treatyd, Redis, the relay, the shop and its database."""

    def __init__(self, build: str, db: str, valgrind: bool = False, naive_check: bool = False) -> None:
        super().__init__(build, db, valgrind)
        self.naive_check = naive_check
        self.problems: set[str] = set()
        self.redis_port = free_port()
        self.shop_dsn = f"sqlite:{self.dir}/shop.db"

    def start(self) -> None:
        if self.db == "servers":
            self.shop_dsn = self.start_servers("db", "postgresql")["postgresql"]
        port = free_port()
        self.url = {"shop": f"http://127.0.0.1:{port}"}
        check = self.start_naive_check() if self.naive_check else None
        self.start_treatyd(
            ["--retry-first", "100ms", "--retry-max", "1s", *(["--http-targets", check] if check else [])]
        )
        events.start_redis_and_relay(self, self.redis_port, "cache", "barrier_tags = sale")
        self.add(
            "shop",
            [
                os.path.join(self.build, "samples/checkout/checkout-shop"),
                "--port",
                str(port),
                "--db",
                self.shop_dsn,
                "--treaty",
                self.agents,
                "--redis",
                str(self.redis_port),
                "--scripts",
                FOLDER,
                *(["--producer", check] if check else []),
            ],
            lambda: ask("GET", self.url["shop"] + "/holding")[0] == 200,
        )

    def start_naive_check(self) -> str:
        NaiveCheck.stack = self
        server = ThreadingHTTPServer(("127.0.0.1", free_port()), NaiveCheck)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"http://127.0.0.1:{server.server_port}/check"

    def redis(self, *words: str) -> str | None:
        """The reply; None if Redis failed."""
        done = subprocess.run(["redis-cli", "-e", "-p", str(self.redis_port), *words], capture_output=True, text=True)
        return None if done.returncode else done.stdout.strip()

    def reconcile_command(self) -> list[str]:
        return [
            sys.executable,
            os.path.join(FOLDER, "reconcile"),
            "--redis",
            str(self.redis_port),
            "--db",
            self.shop_dsn,
            "--data-dir",
            f"{self.dir}/treatyd",
            "--treaty",
            os.path.join(self.build, "bin/treaty"),
        ]

    # ---- what report.run_one() calls around each scenario ----

    def settle(self) -> int:
        try:
            until("all messages to finish", lambda: not self.transactions())
            return 0
        except TimeoutError:
            return len(self.transactions())

    def audit(self) -> dict[str, Any]:
        done = subprocess.run([*self.reconcile_command(), "--json"], stdout=subprocess.PIPE, text=True)
        if not done.stdout:
            raise RuntimeError("the reconciliation could not be run")
        return json.loads(done.stdout)

    def is_conserved(self, audit: dict[str, Any]) -> bool:
        """Only the scenario that caused a discrepancy is blamed for it."""
        known, self.problems = self.problems, set(audit["problems"])
        return self.problems <= known

    def discrepancy(self, audit: dict[str, Any]) -> str:
        return "see the reconciliation"

    def revive(self) -> None:
        for process in self.processes.values():
            if process.popen.poll() is not None:
                process.start()
        self.let_go()

    def let_go(self) -> None:
        for held in ask("GET", self.url["shop"] + "/holding")[1].get("holding", []):
            ask("POST", self.url["shop"] + "/release", {"token": held["token"]})

    def invitation(self) -> str:
        """What --keep prints."""
        console = ask("GET", self.url["treatyd"] + "/")[0] != 404
        return (
            "\nStill running. "
            + (f"The console is at {self.url['treatyd']}/\n{self.login_hint()}" if console else "")
            + (
                "Try in another terminal:\n"
                f"""  curl -s {self.url["shop"]}/stock -d '{{"item":"hat","quantity":1}}'\n"""
                f"""  curl -s {self.url["shop"]}/buy -d '{{"item":"hat","buyer":"me","pay_ms":5000}}'\n"""
                f"  redis-cli -p {self.redis_port} LRANGE '{{sale}}:hat:log' 0 -1\n"
                f"  {shlex.join(self.reconcile_command())}"
            )
        )


def play(stack: SaleStack, scenarios: list[Scenario], path: str) -> bool:
    """Run the scenarios, reconcile and write the report. True if all is well."""
    print(
        "flash sale: stock in Redis, orders in "
        + ("PostgreSQL" if stack.db == "servers" else "SQLite")
        + "; check-backs are answered "
        + ("naively, WITHOUT the barrier's fence" if stack.naive_check else "by treaty-relay"),
        flush=True,
    )
    rows = []
    for scenario in scenarios:
        row, text = report.run_one(stack, "flash-sale", scenario)
        rows.append(row)
        print(text, flush=True)
    print("\nreconciliation:", flush=True)
    agree = subprocess.run(stack.reconcile_command()).returncode == 0
    report.write({"scenarios": rows, "audit": stack.audit()}, path)
    fine = agree and all(map(report.good, rows))
    print(f"{'All as expected' if fine else 'SOMETHING IS OFF'}; report in {os.path.relpath(path)}", flush=True)
    return fine
