#!/usr/bin/env python3
"""A holder's rollback leaves no trace in a rival's work.

usage: rivals.py SOURCE TREATYD TREATY TREATY_PROXY [capture|parser|waiting]

It enumerates holder, rival, isolation level, moment of arrival and kind of client. The oracle is a twin
database without Treaty, on which the rival ran alone: the rival must get the twin's answers and leave its
tables, or get a conflict and leave nothing. With the extension, SKIP LOCKED may instead skip an undecided row,
and the rival then leaves nothing either.
COUNT cases of each mode are drawn with SEED; COUNT=0 runs all.
ONLY=word,word keeps the cases that have all those words.
"""

import itertools
import os
import random
import sys
from collections import Counter

from capture_world import NATIVE, OFFSET, Answer, Library, Session, check, main, pg_wire, threads, until
from pairs import CONFLICTS, HOLDERS, RIVALS, ROWS, SCHEMA, STATE, VIOLATIONS, can_meet, runs_in_autocommit

LEVELS = ("autocommit", "read committed", "repeatable read", "serializable")
# When the rival arrives: before the holder's local commit, after it, or while its rollback waits for
# its last row. With "snapshot" the rival begins before the rollback, and runs after it.
MOMENTS = ("open", "undecided", "undoing", "snapshot")
NO_ROW = ("SELECT 0", "")
# Every run has these, beside its sample.
ALWAYS = [
    ("deposit", "for UPDATE", "read committed", "undecided"),
    ("deposit", "lock alone", "autocommit", "open"),
    ("deposit", "cursor", "read committed", "undecided"),
    ("deposit", "skip locked", "read committed", "undecided"),
    ("insert", "skip a new login", "read committed", "open"),
    ("new key", "lock after a reference", "read committed", "undecided"),
    ("new key", "upsert if low", "read committed", "undecided"),
    ("delete", "update", "read committed", "undecided"),
    ("swap", "update", "autocommit", "undecided"),
]


class Proxied:
    def __init__(self, db):
        self.session = Session(db.proxied)

    def join(self, xid):
        self.session.sql(f"SET treaty_xid = '{xid}'")

    def attempt(self, text):
        return self.session.attempt(text)

    def close(self):
        self.session.close()


class Extended(Proxied):
    def attempt(self, text):
        self.session.socket.sendall(pg_wire.run(text) + pg_wire.SYNC)
        return Answer(self.session.read())


CLIENTS = {"proxy": Proxied, "extended": Extended, "libtreaty": Library}


def play(client, statements, level):
    """What the rival sees, up to its first error. Its local transaction has begun."""
    seen = []
    for text in statements if level == "autocommit" else [*statements, "COMMIT"]:
        if seen == [NO_ROW] and "SKIP LOCKED" in statements[0] and text != "COMMIT":
            continue  # a worker without a job does nothing
        answer = client.attempt(text)
        seen.append((answer.state, answer.error["M"]) if answer.state else (answer.tag, answer.rows))
        if answer.state:
            if level != "autocommit" and text != "COMMIT":
                client.attempt("ROLLBACK")
            return seen, answer.state
    return seen, None


def begin(client, level):
    if level != "autocommit":
        for text in f"BEGIN ISOLATION LEVEL {level}", "SELECT count(*) FROM loan WHERE false":
            check(text, not client.attempt(text).state)


class Arena:
    def __init__(self, w, mode):
        self.w, self.mode = w, mode
        self.db = w.database(
            SCHEMA + "; CREATE TABLE last_row (id int PRIMARY KEY)",
            *["--no-wait-reads"] * (mode == "capture"),
            install=mode != "parser",
        )
        self.twin = w.database(SCHEMA, install=False, serve=False).root
        self.holder, self.brake = Proxied(self.db), self.db.direct()
        self.clients = {name: kind(self.db) for name, kind in CLIENTS.items()}
        self.alone = {}

    def rival_alone(self, rival):
        if rival not in self.alone:
            self.twin.sql(";".join(ROWS))
            untouched = self.twin.sql(STATE)
            begin(self.twin, "read committed")
            self.alone[rival] = (
                *play(self.twin, RIVALS[rival].statements, "read committed"),
                self.twin.sql(STATE),
                untouched,
            )
        return self.alone[rival]

    def waiters(self):
        in_database = self.db.root.sql(
            "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type IN ('Lock', 'Timeout')"
            " AND datname = current_database()"
        )
        return int(in_database) + ("\ntreaty_lock_waiters 0\n" not in self.w.request("/metrics"))

    def hold(self, xid, holder, moment):
        """Leaves the local transaction open. False if the parser refuses it."""
        self.holder.join(xid)
        # The parser undoes the first write last, and capture locks the last table last.
        for text in [
            "BEGIN",
            *["INSERT INTO last_row VALUES (1)"] * (moment == "undoing"),
            *HOLDERS[holder].statements,
        ]:
            if state := self.holder.attempt(text).state:
                check(text, self.mode == "parser" and state == "0A000", state)
                self.holder.attempt("ROLLBACK")
                return False
        return True

    def race(self, holder, rival, level, moment, client):
        """Returns what the rival saw, and its error; None if there is no race."""
        w, client = self.w, self.clients[client]
        self.db.root.sql(";".join(ROWS))
        held, xid = w.begin(), w.begin()
        if not self.hold(held, holder, moment):
            return None
        if moment != "open":
            self.holder.session.sql("COMMIT")
        if moment == "undoing":
            self.brake.sql("BEGIN; SELECT FROM last_row FOR UPDATE")
            w.tc.decide(held, "rollback")
            until("the rollback waits", self.waiters)
        client.join(xid)
        begin(client, level)
        if moment == "snapshot":
            w.finish(held, "rollback")
        result = threads.submit(play, client, RIVALS[rival].statements, level)
        until("the rival waits or ends", lambda: result.done() or self.waiters() > (moment == "undoing"))
        if moment == "open" and self.holder.attempt("COMMIT").state:  # the rival was first, or has won a deadlock
            self.holder.attempt("ROLLBACK")
        if moment == "undoing":
            self.brake.sql("ROLLBACK")
        w.tc.decide(held, "rollback")
        seen, error = result.result()
        w.finish(xid, "rollback" if error else "commit")
        w.finish(held, "rollback")
        return seen, error

    def judge(self, *case):
        holder, rival, level, moment, _ = case
        if not (outcome := self.race(*case)):
            return "refused"
        (seen, error), tables = outcome, self.db.root.sql(STATE)
        twin_seen, twin_error, twin_tables, untouched = self.rival_alone(rival)
        if error and tables == untouched:
            if error == twin_error:
                return "as alone"
            if error in CONFLICTS:
                return "conflict"
            if self.mode == "parser" and error == "0A000":
                return "refused"
            # PostgreSQL's own answer to a duplicate. Capture waits first if it can see that row.
            if error == "23505" and (self.mode == "parser" or moment == "open"):
                return "violation"
            if error == VIOLATIONS.get((holder, rival)):
                return "violation"
        if not error and tables == twin_tables and seen == twin_seen[: len(seen)]:
            return "as alone"
        may_skip = NATIVE and RIVALS[rival].skips and (level, moment) == ("read committed", "undecided")
        if may_skip and "insert" not in holder and seen == [NO_ROW, ("COMMIT", "")] and tables == untouched:
            return "skipped"
        print(
            f"wrong: {self.mode} {case}\n  saw {seen}, left {tables}\n  alone {twin_seen}, left {twin_tables}",
            flush=True,
        )
        return "wrong"


def cases(mode):
    for case in itertools.product(HOLDERS, RIVALS, LEVELS, MOMENTS, CLIENTS):
        holder, rival, level, moment, _ = case
        if (
            (can_meet(holder, rival, moment == "open") or (mode == "waiting" and moment != "open"))
            and not (RIVALS[rival].skips and (moment in ("open", "undoing") or mode == "parser"))
            and (level != "autocommit" or runs_in_autocommit(rival))
            and not (moment == "snapshot" and level in LEVELS[:2])
        ):
            yield case


def run(w, mode):
    words = [word for word in os.environ.get("ONLY", "").split(",") if word]
    chosen = [case for case in cases(mode) if all(word in case for word in words)]
    check("ONLY matches a case", chosen, *sorted({str(word) for case in cases(mode) for word in case}))
    if 0 < (count := int(os.environ.get("COUNT", "60"))) < len(chosen):
        chosen = [case for case in chosen if case[:4] in ALWAYS] + random.Random(
            int(os.environ.get("SEED", 1 + OFFSET))
        ).sample(chosen, count)
    arena = Arena(w, mode)
    verdicts = Counter(arena.judge(*case) for case in chosen)
    print(dict(verdicts), file=sys.stderr)
    check(f"every rival under {mode}", not verdicts["wrong"], verdicts)
    check("some rivals get through", words or verdicts["as alone"], verdicts)
    for client in arena.clients.values():
        client.close()
    arena.db.stop()


def test_capture(w):
    """After --no-wait-reads, writes and locking reads are still safe."""
    run(w, "capture")


def test_waiting(w):
    """With reads that wait, a rival may also look for a row that the holder hides."""
    run(w, "waiting")


def test_parser(w):
    run(w, "parser")


main(globals())
