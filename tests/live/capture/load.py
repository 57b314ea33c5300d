"""Clients that keep working while servers go away, for the tests that put capture under load."""

import http.client
import random
import struct
import threading
import time
import traceback
from pathlib import Path

from capture_world import Answer, Session, check, until
from fixture import fetch

COMMITTED = ("Committed",)
ROLLED_BACK = ("Rollbacked", "TimeoutRollbacked")
FORGOTTEN = "forgotten"  # a crash of the coordinator may lose a transaction that has no branch


class Link:
    """A connection that is opened on demand. A lost one answers 08006, and a silent one fails the test."""

    def __init__(self, dsn):
        self.dsn, self.session = dsn, None

    def attempt(self, text):
        try:
            if not self.session:
                self.session = Session(self.dsn)
                greeting = Answer(self.session.greeting)
                if greeting.error:
                    self.close()
                    return greeting
            answer = self.session.attempt(text)
        except TimeoutError:
            check(f"{text} gets an answer", False, self.dsn)
        except OSError, struct.error:
            answer = Answer([])
        if answer.error and answer.error.get("S", "FATAL") != "ERROR":
            self.close()
        return answer

    def close(self):
        if self.session:
            self.session.close()
        self.session = None


class Coordinator:
    """The HTTP API of a treatyd that may be restarting. Each call repeats until it is answered."""

    def __init__(self, tc):
        self.url = f"http://127.0.0.1:{tc.http}/api/v1/transactions"
        self.token = Path(tc.data, "token")  # each start writes a new one

    def request(self, path, body=None):
        def answered():
            try:
                status, found = fetch(
                    self.url + path, body, {"Authorization": "Bearer " + self.token.read_text().strip()}
                )
            except OSError, http.client.HTTPException:
                return None
            return status < 500 and status != 401 and (status, found)

        return until(f"treatyd answers for transactions{path}", answered)

    def begin(self):
        status, found = self.request("", {"name": "load", "timeout_ms": 600000})
        check("a transaction begins", status // 100 == 2, found)
        return found["xid"]

    def decide(self, xid, decision):
        """Whether the coordinator has accepted the decision."""
        return self.request(f"/{xid}/{decision}", {})[0] // 100 == 2

    def outcome(self, xid):
        """Waits for the end of phase two, and returns the final status."""
        deadline = time.monotonic() + 90
        while True:
            status, found = self.request("/" + xid)
            if status == 410:
                return FORGOTTEN
            check(f"{xid} does not hang", status == 200 and not found["hung"] and time.monotonic() < deadline, found)
            if found["status"] in COMMITTED + ROLLED_BACK:
                return found["status"]
            time.sleep(0.02)


class Workers:
    """Threads that each repeat a step, with a random generator of their own, until stop()."""

    def __init__(self, seed):
        self.seed, self.threads, self.failures = seed, [], []
        self.stopping = threading.Event()

    def add(self, step):
        def repeat(rng):
            try:
                while not self.stopping.is_set():
                    step(rng)
            except SystemExit as failure:
                self.failures.append(failure.code)
            except Exception:
                self.failures.append(traceback.format_exc())

        rng = random.Random(f"{self.seed}/{len(self.threads)}")
        self.threads.append(threading.Thread(target=repeat, args=(rng,), daemon=True))
        self.threads[-1].start()

    def check(self):
        check("no client has failed", not self.failures, *self.failures)

    def until(self, what, true, seconds=90):
        until(what, lambda: self.check() or true(), seconds)

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        self.check()
