#!/usr/bin/env python3
"""A database changes between the parser and capture under load, and is in one mode at a time.

usage: switch.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import itertools
import time
from collections import Counter
from functools import partial

from capture_world import NATIVE_OPTIONS, check, check_equal, main, until
from fixture import Process
from load import COMMITTED, ROLLED_BACK, Coordinator, Link, Workers

SHARED_ACCOUNTS = 6
OWN_ACCOUNT = SHARED_ACCOUNTS + 1  # of a writer that bypasses the proxy, against which the parser protects nothing
BANK = f"""
    CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL DEFAULT 0);
    CREATE TABLE entry (id int PRIMARY KEY, account int NOT NULL, amount int NOT NULL);
    INSERT INTO account SELECT generate_series(1, {OWN_ACCOUNT})"""
TWO_TABLES = """
    CREATE TABLE a (id int PRIMARY KEY, n int); INSERT INTO a VALUES (1, 0), (2, 0), (3, 0);
    CREATE TABLE b (id int PRIMARY KEY, n int); INSERT INTO b VALUES (1, 0), (2, 0), (3, 0)"""
SEATA_UNDO_LOG = """
    CREATE TABLE undo_log (
      id SERIAL PRIMARY KEY, branch_id BIGINT NOT NULL, xid VARCHAR(128) NOT NULL, context VARCHAR(128) NOT NULL,
      rollback_info BYTEA NOT NULL, log_status INT NOT NULL, log_created TIMESTAMP(0) NOT NULL,
      log_modified TIMESTAMP(0) NOT NULL, UNIQUE (xid, branch_id))"""


def start(db, verb, *options):
    """`treaty at install` or `treaty at uninstall`, in the background."""
    setup = ["--grant", "app", "--service-role", "service", *NATIVE_OPTIONS] if verb == "install" else []
    return Process(
        [db.w.tc.program, "at", verb, db.admin_dsn, *setup, *options], f"{db.w.folder}/{db.name}-{verb}.log"
    ).start()


def ends(command, status, *words):
    until(f"{command.argv} ends", lambda: not command.runs())
    check(
        f"{command.argv} exits with {status} and says {words}",
        command.process.returncode == status and all(word in command.log_text() for word in words),
        command.process.returncode,
        command.log_text(),
    )


def check_mode(db, mode):
    """A global write leaves its image where the mode says, and rolls back."""
    before, xid = db.root.sql("TABLE a ORDER BY id"), db.w.begin()
    db.joined(xid).sql("UPDATE a SET n = n + 1000 WHERE id = 3")
    table = {"parser": "undo_log", "capture": "treaty_at.change"}[mode]
    check_equal(f"images in {table}", db.root.sql(f"SELECT count(*) > 0 FROM {table} WHERE xid = '{xid}'"), "t")
    db.w.finish(xid, "rollback")
    check_equal("the rows after the rollback", db.root.sql("TABLE a ORDER BY id"), before)


class Bank:
    """Global transfers, deposits through the proxy, and deposits that bypass it."""

    def __init__(self, db):
        self.db, self.coordinator, self.workers = db, Coordinator(db.w.tc), Workers(1)
        self.numbers, self.entries, self.errors = itertools.count(1), [], []
        self.done = Counter(dict.fromkeys(("commit", "rollback", "proxied", "direct"), 0))
        self.stalls = {}  # the longest statement of each kind of writer
        for _ in range(3):
            self.workers.add(partial(self.transfer, Link(db.proxied)))
        for kind, dsn in ("proxied", db.proxied), ("proxied", db.proxied), ("direct", db.dsn):
            self.workers.add(partial(self.deposit, kind, Link(dsn)))

    def post(self, rng, kind, link, xid, account, amount):
        """Returns the entry, or None after an error. Only a global transaction can take back half of it."""
        entry = next(self.numbers), account, amount
        texts = [
            f"UPDATE account SET balance = balance + {amount} WHERE id = {account}",
            f"INSERT INTO entry VALUES {entry}",
        ]
        if not xid or rng.random() < 0.5:
            texts = ["BEGIN", *texts, "COMMIT"]
        for text in texts if xid is None else [f"SET treaty_xid = '{xid}'", *texts]:
            started = time.monotonic()
            answer = link.attempt(text)
            self.stalls[kind] = max(self.stalls.get(kind, 0), time.monotonic() - started)
            if answer.error:
                check(f"{text} of a {kind} writer fails only with 40001", answer.state == "40001", answer.error)
                self.errors.append((kind, answer.error["M"]))
                check("the connection survives", not link.attempt("ROLLBACK").error)
                time.sleep(0.05)
                return None
            check(f"the tag of {text}", answer.tag in ("SET", text, "UPDATE 1", "INSERT 0 1"), answer.tag)
        return entry

    def transfer(self, link, rng):
        xid, amount, entries = self.coordinator.begin(), rng.randint(1, 99), []
        # In the order of the accounts, so that no wait is a deadlock of the test's own making.
        for account, sign in zip(sorted(rng.sample(range(1, SHARED_ACCOUNTS + 1), 2)), (1, -1), strict=True):
            if all(entries):
                entries.append(self.post(rng, "global", link, xid, account, sign * amount))
        decision = "commit" if all(entries) and rng.random() < 0.5 else "rollback"
        check(f"the {decision} of {xid} is accepted", self.coordinator.decide(xid, decision))
        status = self.coordinator.outcome(xid)
        check(f"the {decision} of {xid}", status in (COMMITTED if decision == "commit" else ROLLED_BACK), status)
        self.entries += entries if decision == "commit" else []
        self.done[decision] += all(entries)

    def deposit(self, kind, link, rng):
        xid, account = ("", rng.randint(1, SHARED_ACCOUNTS)) if kind == "proxied" else (None, OWN_ACCOUNT)
        if entry := self.post(rng, kind, link, xid, account, rng.randint(1, 99)):
            self.entries.append(entry)
            self.done[kind] += 1
        time.sleep(0.01)

    def work(self):
        before = dict(self.done)
        self.workers.until(
            "each kind of work goes on", lambda: all(self.done[kind] >= n + 8 for kind, n in before.items())
        )

    def verify(self):
        self.workers.stop()
        found = Counter(self.db.root.sql("TABLE entry").split())
        found.subtract("|".join(map(str, entry)) for entry in self.entries)
        check_equal("entries that are extra or missing", {entry: n for entry, n in found.items() if n}, {})
        check_equal(
            "the balances",
            self.db.root.sql("TABLE account ORDER BY id").split(),
            [f"{n}|{sum(e[2] for e in self.entries if e[1] == n)}" for n in range(1, OWN_ACCOUNT + 1)],
        )
        check_equal("errors of the writer that shares no row", [e for e in self.errors if e[0] == "direct"], [])


def test_the_books_stay_right_while_capture_is_installed_and_removed(w):
    db = w.database(BANK, install=False)
    bank = Bank(db)
    bank.work()
    for verb in ("install", "uninstall") * 2:
        bank.stalls, started, errors = {}, time.monotonic(), len(bank.errors)
        ends(start(db, verb, "--wait", "80s"), 0)
        took = time.monotonic() - started
        bank.work()
        check_equal(
            "whether the schema exists",
            db.root.sql("SELECT to_regnamespace('treaty_at') IS NOT NULL"),
            "t" if verb == "install" else "f",
        )
        errors = bank.errors[errors:]
        print(
            f"  {verb} took {took:.1f} s; {len(errors)} errors 40001, of which",
            sum("being " + verb in message for _, message in errors),
            "name it; the longest statements:",
            ", ".join(f"{kind} {seconds:.2f} s" for kind, seconds in sorted(bank.stalls.copy().items())),
            flush=True,
        )
    bank.verify()
    print(f"  done: {dict(bank.done)}")
    until("no undo record is left", lambda: db.root.sql("SELECT count(*) FROM undo_log WHERE log_status = 0") == "0")
    db.stop()


def test_a_switch_is_refused_while_rows_are_undecided_and_disturbs_no_one(w):
    db = w.database(TWO_TABLES, install=False)
    direct, written = db.direct(), 0
    for verb, mode, next_mode in ("install", "parser", "capture"), ("uninstall", "capture", "parser"):
        holder = w.begin()
        db.joined(holder).sql("UPDATE a SET n = 7 WHERE id = 1")
        command, running = start(db, verb, "--wait", "1s"), True
        while running:  # the last round comes after the refusal
            running = command.runs()
            check_mode(db, mode)
            direct.sql("UPDATE b SET n = n + 1 WHERE id = 1")
            written += 1
        ends(command, 5, "undecided")  # on a slow machine it may name one of the others
        ends(start(db, verb, "--wait", "100ms"), 5, holder, "undecided")
        db.joined(holder).sql("UPDATE a SET n = 8 WHERE id = 2")
        w.finish(holder, "rollback")
        check_equal("the rows", db.root.sql("SELECT sum(n) FROM a UNION ALL SELECT sum(n) FROM b"), f"0\n{written}")
        ends(start(db, verb), 0)
        check_mode(db, next_mode)
    db.stop()


def test_an_install_behind_a_long_transaction_lets_writers_pass_and_can_be_killed(w):
    db = w.database(TWO_TABLES, install=False)
    long, writer = db.direct(), db.direct()
    long.sql("BEGIN; UPDATE b SET n = 7 WHERE id = 1")

    def write_behind(command):
        """An install that stayed in the table's queue would block this until `long` ends."""
        until(
            "the install waits for the table",
            lambda: (
                not command.runs()
                or db.root.sql("SELECT count(*) FROM pg_locks WHERE relation = 'b'::regclass AND NOT granted") != "0"
            ),
        )
        started = time.monotonic()
        writer.sql("UPDATE b SET n = n + 1 WHERE id = 2")
        check("the install is still waiting", command.runs(), command.log_text())
        return time.monotonic() - started

    ends(start(db, "install", "--wait", "100ms"), 5, "long transaction")
    killed = start(db, "install", "--wait", "10m")
    stalls = [write_behind(killed)]
    killed.kill()
    check_mode(db, "parser")

    command = start(db, "install", "--wait", "10m")
    stalls += [write_behind(command) for _ in range(3)]
    check_mode(db, "parser")
    long.sql("COMMIT")
    ends(command, 0)
    print(f"  the longest stall of a writer: {max(stalls):.2f} s")
    check_mode(db, "capture")
    xid = w.begin()
    db.joined(xid).sql("DELETE FROM b")
    w.finish(xid, "rollback")
    check_equal("the busy table", db.root.sql("SELECT n FROM b ORDER BY id"), "7\n4\n0")
    db.stop()


def test_former_rows_refuse_no_transaction_of_the_parser(w):
    db, holder = w.database(TWO_TABLES, install=False), w.begin()
    db.joined(holder).sql("UPDATE a SET n = 7 WHERE id = 1")
    ends(start(db, "install", "--wait", "100ms"), 5, "undecided")
    check_mode(db, "parser")
    check_equal("former rows", db.root.sql("SELECT count(*) FROM treaty_at.former"), "0")
    w.finish(holder, "rollback")

    late = db.joined(w.begin())
    late.sql("BEGIN; UPDATE a SET n = 1 WHERE id = 1")
    db.root.sql("SELECT treaty_at.switch('on')")
    late.sql("UPDATE b SET n = 1 WHERE id = 1")
    late.fails("COMMIT", "40001")
    db.stop()


def test_older_agents_and_seata_can_write_neither_undo_records_nor_fences(w):
    def insert(xid, log_status, part):
        return (
            f"INSERT INTO undo_log (xid, branch_id, context, rollback_info, log_status, log_created, log_modified{', part' * part})"
            f" VALUES ('{xid}', 1, 'serializer=jackson', '{{}}', {log_status}, now(), now(){', 0' * part})"
        )

    for treatys_table in True, False:
        db = w.database(TWO_TABLES, install=not treatys_table, serve=treatys_table)
        old = db.direct()
        if treatys_table:
            db.install()
        else:
            old.sql(SEATA_UNDO_LOG)
            db.serve()
        xid = w.begin()
        # For a minute the error asks for a retry, because a current agent may not have noticed the install.
        for since, state in ("now() + '1h'", "40001"), ("now() - '2min'::interval", "0A000"):
            db.root.sql(f"SELECT treaty_at.configure(jsonb_build_object('since', {since}))")
            old.sql("BEGIN; UPDATE a SET n = 5 WHERE id = 1")
            old.fails(
                insert(xid, 0, treatys_table),
                state,
                "this database uses capture",
                "Treaty 0.5 or later",
                "Seata's client",
            )
            check_equal("the tag of its COMMIT", old.attempt("COMMIT").tag, "ROLLBACK")

        db.joined(xid).sql("UPDATE a SET n = 7 WHERE id = 1")
        old.fails(insert(xid, 1, treatys_table), "55000", xid, "were captured", "upgrade this service")
        # The rollback of a refused branch must be able to end.
        old.sql(insert(w.begin(), 1, treatys_table))
        w.finish(xid, "rollback")
        check_equal("the rows", db.root.sql("SELECT sum(n) FROM a"), "0")
        check_equal("capture's rows", db.undecided(), 0)
        db.stop()


if __name__ == "__main__":
    main(globals())
