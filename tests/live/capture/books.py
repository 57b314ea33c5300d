#!/usr/bin/env python3
"""The books stay right while global transactions and direct writers share rows, and every process is killed.

The clients remember each statement and its answer, and the application's audit trigger records each
changed row under the statement's number. In the end the audit must have exactly the statements that
count, and replaying it must give exactly the tables. One database has a superuser as its admin, and
the other a managed admin, whose rollbacks do without the replica role.

usage: books.py SOURCE TREATYD TREATY TREATY_PROXY
SECONDS (25) is the least time under load. SEED (1) chooses the statements and the kills.
KEEP=DIR gets the logs of a failed run.
"""

import itertools
import os
import random
import shutil
import signal
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from capture_world import Session, check, check_equal, main, output, threads, until
from load import COMMITTED, FORGOTTEN, Coordinator, Link, Workers

SECONDS, SEED = float(os.environ.get("SECONDS", 25)), int(os.environ.get("SEED", 1))
GLOBAL_CLIENTS, DIRECT_CLIENTS, ACCOUNTS = 4, 2, 6  # the last two for each database
LEVELS = ("read committed", "repeatable read", "serializable")
# After these errors a local transaction has certainly not committed.
REFUSALS = ("40001", "40P01", "23503", "23505")
# Classes of errors that a kill may cause. They leave the outcome open.
OUTAGES = ("08", "57P", "40003")
TABLES = ("account", "entry", "shelf", "box", "tag", "pin", "loan")

SCHEMA = (
    """
CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL DEFAULT 0, visits int NOT NULL DEFAULT 0, stamp int);
CREATE TABLE entry (id bigserial PRIMARY KEY, account int NOT NULL REFERENCES account, amount int NOT NULL);
CREATE TABLE shelf (id int PRIMARY KEY, label text NOT NULL UNIQUE, stamp int);
CREATE TABLE box (shelf int REFERENCES shelf ON UPDATE CASCADE ON DELETE CASCADE, slot int, items int, stamp int,
                  PRIMARY KEY (shelf, slot));
CREATE TABLE tag (shelf int, slot int, colour int, FOREIGN KEY (shelf, slot) REFERENCES box ON UPDATE CASCADE ON DELETE SET NULL);
CREATE TABLE pin (id int PRIMARY KEY, shelf int NOT NULL REFERENCES shelf, stamp int);
CREATE TABLE loan (id int PRIMARY KEY, label text NOT NULL REFERENCES shelf (label) INITIALLY DEFERRED, stamp int);
CREATE TABLE audit (statement int NOT NULL, level text, rel text, verb text, was text, became text);

CREATE FUNCTION post(who int, amount int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  PERFORM FROM account WHERE id = who FOR NO KEY UPDATE;
  INSERT INTO entry (account, amount) VALUES (who, amount);
END $$;
CREATE FUNCTION balance() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  UPDATE account SET balance = balance + NEW.amount WHERE id = NEW.account; RETURN NULL;
END $$;
-- The stamp makes each version of a row different, so the replay notices a write on top of an undone one.
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  NEW.stamp := current_setting('books.statement'); RETURN NEW;
END $$;
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO audit VALUES (current_setting('books.statement')::int, current_setting('transaction_isolation'),
                            TG_TABLE_NAME, TG_OP, OLD::text, NEW::text);
  RETURN NULL;
END $$;
CREATE FUNCTION never() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'append-only'; END $$;

CREATE TRIGGER balance AFTER INSERT ON entry FOR EACH ROW EXECUTE FUNCTION balance();
CREATE TRIGGER never BEFORE UPDATE OR DELETE ON entry EXECUTE FUNCTION never();
CREATE TRIGGER never BEFORE UPDATE OR DELETE ON audit EXECUTE FUNCTION never();
"""
    + "".join(
        f"CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON {t} FOR EACH ROW EXECUTE FUNCTION audit();"
        for t in TABLES
    )
    + "".join(
        f"CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON {t} FOR EACH ROW EXECUTE FUNCTION stamp();"
        for t in TABLES
        if t not in ("entry", "tag")
    )
    + f"""
SET books.statement = 0;
INSERT INTO account SELECT generate_series(1, {ACCOUNTS});
INSERT INTO shelf VALUES (1, 'a'), (2, 'b'), (3, 'c');
INSERT INTO box SELECT id, 1, 0 FROM shelf;
INSERT INTO tag SELECT shelf, slot, 1 FROM box, generate_series(1, 2)"""
)

# What holds in every snapshot. Each query returns the rows that break its rule.
RULES = {
    "a balance is the sum of its entries": "SELECT * FROM account a WHERE balance <> (SELECT coalesce(sum(amount), 0) FROM entry WHERE account = a.id)",
    **{
        f"{child} refers to {parent}": f"SELECT * FROM {child} WHERE ({columns}) IS NOT NULL AND ({columns}) NOT IN (SELECT {key} FROM {parent})"
        for child, columns, parent, key in (
            ("entry", "account", "account", "id"),
            ("box", "shelf", "shelf", "id"),
            ("tag", "shelf, slot", "box", "shelf, slot"),
            ("pin", "shelf", "shelf", "id"),
            ("loan", "label", "shelf", "label"),
        )
    },
    **{
        f"{table} ({key}) is unique": f"SELECT {key} FROM {table} GROUP BY {key} HAVING count(*) > 1"
        for table, key in (
            ("account", "id"),
            ("entry", "id"),
            ("shelf", "id"),
            ("shelf", "label"),
            ("box", "shelf, slot"),
            ("pin", "id"),
            ("loan", "id"),
        )
    },
}
BROKEN_RULES = "SET enable_indexscan = off; SET enable_indexonlyscan = off;" + " UNION ALL ".join(
    f"SELECT '{rule}', r::text FROM ({query}) r" for rule, query in RULES.items()
)

# (weight, statements). Several statements need an explicit local transaction.
# s and t are shelves, k and m labels, and i and j small numbers.
CHANGES = (
    (5, "INSERT INTO shelf VALUES ({s}, '{k}')"),
    (2, "DELETE FROM shelf WHERE id = {s}"),
    (2, "UPDATE shelf SET label = '{k}' WHERE id = {s}"),
    (3, "UPDATE shelf SET id = {t} WHERE id = {s}"),
    (1, "DELETE FROM shelf WHERE label = '{k}'", "INSERT INTO shelf VALUES ({s}, '{k}')"),
    (3, "INSERT INTO box SELECT id, {i}, 0 FROM shelf WHERE id = {s}"),
    (2, "UPDATE box SET items = items + 1 WHERE shelf = {s}"),
    (1, "UPDATE box SET shelf = {t}, slot = {j} WHERE shelf = {s} AND slot = {i}"),
    (1, "DELETE FROM box WHERE shelf = {s} AND slot = {i}"),
    (2, "INSERT INTO tag SELECT shelf, slot, {i} FROM box, generate_series(1, 2) WHERE shelf = {s}"),
    (1, "UPDATE tag SET colour = {j} WHERE shelf = {s}"),
    (1, "DELETE FROM tag WHERE colour = {i} AND (shelf = {s} OR shelf IS NULL)"),
    (2, "INSERT INTO pin VALUES ({i}, {s})"),
    (1, "UPDATE pin SET shelf = {s} WHERE id = {i}"),
    (2, "DELETE FROM pin WHERE id = {i}"),
    (2, "INSERT INTO loan VALUES ({i}, '{k}')"),
    (2, "DELETE FROM loan WHERE id = {i}"),
    (1, "INSERT INTO loan VALUES ({i}, '{k}')", "INSERT INTO shelf VALUES ({s}, '{k}')"),
    (2, "UPDATE shelf SET label = '{m}' WHERE label = '{k}'", "UPDATE loan SET label = '{m}' WHERE label = '{k}'"),
)

numbers = itertools.count(1)


@dataclass
class Statement:
    text: str
    account: int = 0  # with the amount that it posts there, or 0 for a visit
    amount: int = 0
    number: int = field(default_factory=lambda: next(numbers))
    rows: int | None = None  # as its command tag says

    def target(self):
        """The table and the verb of the rows that its command tag counts."""
        words = self.text.split()
        return ("entry", "INSERT") if words[0] == "SELECT" else (words[1 if words[0] == "UPDATE" else 2], words[0])


@dataclass
class Local:
    """A local transaction. It ends 'acknowledged', 'refused' (also by its client), or 'unknown'."""

    db: str
    xid: str | None
    level: str
    explicit: bool
    statements: list[Statement]
    end: str = "unknown"

    def wrote(self):
        return self.end == "acknowledged" and any(s.rows for s in self.statements)


def posting(rng, amount):
    account = rng.randint(1, ACCOUNTS)
    return [Statement(f"SELECT post({account}, {amount})", account, amount)]


def change(rng):
    if rng.random() < 0.1:
        account = rng.randint(1, ACCOUNTS)
        return [Statement(f"UPDATE account SET visits = visits + 1 WHERE id = {account}", account)]
    texts = rng.choices(CHANGES, [c[0] for c in CHANGES])[0][1:]
    values = {
        "s": rng.randint(1, 5),
        "t": rng.randint(1, 5),
        "k": rng.choice("abcdef"),
        "m": rng.choice("abcdef"),
        "i": rng.randint(1, 2),
        "j": rng.randint(1, 2),
    }
    return [Statement(text.format(**values)) for text in texts]


class Books:
    def __init__(self, w):
        self.w, self.coordinator, self.workers = w, Coordinator(w.tc), Workers(SEED)
        # The clients lock in any order. Short waits leave more of the time for work.
        w.root.sql("ALTER ROLE app SET deadlock_timeout = '100ms'; ALTER ROLE app SET treaty.lock_wait = '1s'")
        self.databases = [w.database(SCHEMA, managed=managed, serve=False) for managed in (False, True)]
        for db in self.databases:
            db.serve("--lock-wait=1s")
        self.locals, self.errors, self.kills, self.proxy_logs = [], [], Counter(), []
        self.decisions = {}  # xid: (the client's decision, whether it was accepted)

    # ---- the clients ----

    def run_local(self, rng, link, db, xid, statements):
        local = Local(db.name, xid, rng.choice(LEVELS), len(statements) > 1 or rng.random() < 0.3, statements)
        self.locals.append(local)
        gives_up = local.explicit and rng.random() < 0.05
        script = [(f"SET treaty_xid = '{xid}'", None)] if xid else []
        script.append(
            (
                f"BEGIN ISOLATION LEVEL {local.level}"
                if local.explicit
                else f"SET default_transaction_isolation = '{local.level}'",
                None,
            )
        )
        for statement in statements:
            script += [(f"SET books.statement = {statement.number}", None), (statement.text, statement)]
        if local.explicit:
            script.append(("ROLLBACK" if gives_up else "COMMIT", None))
        for text, statement in script:
            answer = link.attempt(text)
            if answer.error:
                self.errors.append((answer.state, answer.error["M"], xid))
                if answer.state in REFUSALS:
                    local.end = "refused"
                if local.end == "unknown" or local.explicit and link.attempt("ROLLBACK").error:
                    link.close()
                    time.sleep(0.1)
                return local
            if statement:
                statement.rows = int(answer.tag.split()[-1])
                check(f"{text} finds its account", not statement.account or statement.rows == 1, local)
        check("a COMMIT without an error commits", not local.explicit or answer.tag == script[-1][0], local)
        local.end = "refused" if gives_up else "acknowledged"
        return local

    def global_client(self):
        links = {db: Link(db.proxied) for db in self.databases}

        def step(rng):
            amount = rng.randint(1, 99)
            plan = [
                (rng.choice(self.databases), change(rng) + (change(rng) if rng.random() < 0.3 else []))
                for _ in range(rng.randint(1, 3))
            ]
            if rng.random() < 0.5:
                plan[1:] = [(db, posting(rng, sign * amount)) for db, sign in zip(self.databases, (1, -1), strict=True)]
                rng.shuffle(plan)
            decision, overtakes = "commit" if rng.random() < 0.55 else "rollback", rng.random() < 0.2
            xid = self.coordinator.begin()
            for db, statements in plan:
                if decision == "rollback" and overtakes and statements is plan[-1][1]:
                    threads.submit(self.coordinator.decide, xid, decision)  # races with the last branch
                local = self.run_local(rng, links[db], db, xid, statements)
                if local.end != "unknown" and not local.wrote() and not statements[0].amount:
                    local = self.run_local(rng, links[db], db, xid, change(rng))
                if local.end == "unknown" or local.end == "refused" and statements[0].amount:
                    decision = "rollback"
                    break
            self.decisions[xid] = decision, self.coordinator.decide(xid, decision)
            if rng.random() < 0.5:
                self.coordinator.outcome(xid)

        return step

    def direct_client(self, db):
        link = Link(db.dsn)

        def step(rng):
            statements = posting(rng, rng.randint(1, 99)) if rng.random() < 0.25 else change(rng)
            self.run_local(rng, link, db, None, statements + (change(rng) if rng.random() < 0.2 else []))
            time.sleep(rng.random() * 0.02)

        return step

    def inspector(self, db):
        """A later cascade could remove the rows that broke a rule, so the end is too late to look."""
        link = Link(db.dsn)

        def step(rng):
            answer = link.attempt(BROKEN_RULES)
            check(
                f"the rules hold in {db.name}",
                answer.state.startswith(OUTAGES) if answer.error else not answer.rows,
                answer.rows,
                answer.error,
            )
            time.sleep(0.2)

        return step

    # ---- the kills ----

    def restart_treatyd(self, how):
        self.w.tc.stop(how)
        self.w.tc.start("--retry-first=100ms", "--retry-max=1s")

    def kill(self, victim):
        if victim == "treatyd":
            self.restart_treatyd(signal.SIGKILL)
        elif victim == "PostgreSQL":
            for command in ("kill", "start"):
                output(self.w.source + "/scripts/servers", command, self.w.folder + "/servers", "postgresql")
        else:
            proxy = self.databases[int(victim[-1]) - 1].proxy
            check_equal("the proxy ran until its kill", proxy.stop(signal.SIGKILL), -signal.SIGKILL)
            self.proxy_logs.append(proxy.log())
            proxy.start()
        self.kills[victim] += 1

    def run(self):
        self.restart_treatyd(signal.SIGTERM)
        for _ in range(GLOBAL_CLIENTS):
            self.workers.add(self.global_client())
        for db in self.databases:
            self.workers.add(self.inspector(db))
            for _ in range(DIRECT_CLIENTS):
                self.workers.add(self.direct_client(db))
        rng, victims, end = random.Random(SEED), [], time.monotonic() + SECONDS
        while time.monotonic() < end or len(self.kills) < 4:
            victims = victims or rng.sample(["proxy 1", "proxy 2", "treatyd", "PostgreSQL"], 4)
            due, enough = time.monotonic() + rng.uniform(2, 4), len(self.decisions) + 10
            self.workers.until(
                "transactions go on",
                lambda due=due, enough=enough: time.monotonic() > due and len(self.decisions) >= enough,
            )
            self.kill(victims.pop())
        # A slow machine gets more time. The margin is for commits that end as rollbacks.
        self.workers.until(
            "enough work is done",
            lambda: (
                not self.shortfall(
                    {
                        xid: decision == "commit"
                        for xid, (decision, accepted) in self.decisions.copy().items()
                        if accepted
                    },
                    2,
                )
            ),
            240,
        )
        self.workers.stop()

    # ---- the oracle ----

    def work(self, committed):
        """Counts the acknowledged local transactions that changed a row."""
        return Counter(
            (local.db, local.level, "direct" if not local.xid else "committed" if committed[local.xid] else "undone")
            for local in self.locals[:]
            if local.wrote() and (not local.xid or local.xid in committed)
        )

    def shortfall(self, committed, margin=0):
        work = self.work(committed)
        return [
            (kind, work[kind])
            for kind in itertools.product([db.name for db in self.databases], LEVELS, ("direct", "committed", "undone"))
            if work[kind] < 8 + margin
        ]

    def settle(self):
        """Returns, for each xid, whether it has committed."""
        statuses = {xid: self.coordinator.outcome(xid) for xid in self.decisions}
        for local in self.locals:
            check(
                "no transaction with a branch is forgotten",
                statuses.get(local.xid) != FORGOTTEN or not local.wrote(),
                local,
            )
        for xid, (decision, accepted) in self.decisions.items():
            # A commit without branches is not flushed.
            check(
                f"{xid} ends as it was decided",
                (statuses[xid] in COMMITTED) == (decision == "commit")
                or statuses[xid] == FORGOTTEN
                or decision == "commit"
                and not accepted,
                decision,
                accepted,
                statuses[xid],
            )
        return {xid: status in COMMITTED for xid, status in statuses.items()}

    def check_database(self, db, committed):
        db.root = Session(self.w.dsn_of("treaty", db.name))
        until(f"capture's tables in {db.name} are empty", lambda: db.undecided() == 0)
        check_equal(f"the broken rules in {db.name}", db.root.sql(BROKEN_RULES), "")

        audit, replayed = defaultdict(list), Counter()
        for line in db.root.sql("TABLE audit").splitlines():
            number, level, table, verb, was, became = line.split("|")
            audit[int(number)].append((level, table, verb))
            replayed[table, was] -= bool(was)
            replayed[table, became] += bool(became)
        for table in TABLES:
            replayed.subtract((table, row) for row in db.root.sql(f"SELECT t::text FROM {table} t").splitlines())
        check_equal(
            f"rows in which the audit of {db.name} and its tables differ", {k: n for k, n in replayed.items() if n}, {}
        )

        del audit[0]
        balances, visits = Counter(), Counter()
        for local in (local for local in self.locals if local.db == db.name):
            traces = [audit.pop(s.number, []) for s in local.statements]
            if local.xid:
                counts = committed[local.xid] and local.end == "acknowledged"
            else:
                counts = local.end == "acknowledged" or local.end == "unknown" and any(traces)
            if not counts:
                check("what was refused or rolled back leaves no trace", not any(traces), local, traces)
                continue
            for s, trace in zip(local.statements, traces, strict=True):
                found = trace.count((local.level, *s.target()))
                # Without an answer, only a statement on an account has a known count.
                expected = s.rows if s.rows is not None else 1 if s.account else found
                check("a statement is in the books exactly once", found == expected, s, trace, local)
                balances[s.account] += s.amount
                visits[s.account] += not s.amount
        check_equal("statements that no client sent", dict(audit), {})
        check_equal(
            f"the accounts of {db.name}",
            db.root.sql("SELECT id, balance, visits FROM account ORDER BY id").split(),
            [f"{n}|{balances[n]}|{visits[n]}" for n in range(1, ACCOUNTS + 1)],
        )

    def verify(self):
        committed = self.settle()
        work = self.work(committed)
        outcomes = Counter(
            committed[xid] for xid in {local.xid for local in self.locals if local.xid and local.wrote()}
        )
        print(
            f"seed {SEED}: {outcomes[True]} commits and {outcomes[False]} rollbacks with rows; kills: {dict(self.kills)}"
        )
        for db in self.databases:
            print(
                f"{db.name}: local transactions that wrote, at {' / '.join(LEVELS)}:",
                ", ".join(
                    " / ".join(str(work[db.name, level, kind]) for level in LEVELS) + " " + kind
                    for kind in ("committed", "undone", "direct")
                ),
            )
        print("errors:", dict(Counter(state for state, _, _ in self.errors).most_common()), flush=True)

        for db in self.databases:
            self.check_database(db, committed)
        check_equal("too little work of these kinds", self.shortfall(committed), [])
        check_equal(
            "dirty rows in the proxies' logs", [line for line in self.logs().splitlines() if "dirty" in line], []
        )
        # A branch that comes after its transaction's rollback is refused with 25000.
        check_equal(
            "unexpected errors",
            {
                state: message
                for state, message, xid in self.errors
                if not state.startswith(REFUSALS + OUTAGES) and not (state == "25000" and xid and not committed[xid])
            },
            {},
        )

    def logs(self):
        return "".join(self.proxy_logs + [db.proxy.log() for db in self.databases])

    def keep_logs(self, folder):
        os.makedirs(folder, exist_ok=True)
        shutil.copy(self.w.folder + "/servers/postgresql/log", folder + "/postgresql.log")
        shutil.copy(self.w.tc.folder + "/log", folder + "/treatyd.log")
        for name, text in ("proxies", self.logs()), ("clients", "\n".join(map(str, self.locals + self.errors))):
            with open(f"{folder}/{name}.log", "w", encoding="utf-8") as log:
                log.write(text)


def test_every_acknowledged_write_is_in_the_books_exactly_once(w):
    books = Books(w)
    try:
        books.run()
        books.verify()
    except SystemExit:
        if "KEEP" in os.environ:
            books.keep_logs(os.environ["KEEP"])
        raise
    for db in books.databases:
        db.stop()


if __name__ == "__main__":
    main(globals())
