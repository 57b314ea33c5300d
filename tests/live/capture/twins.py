#!/usr/bin/env python3
"""The extension does what PL/pgSQL does, and only waits less.

usage: twins.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]

Twin databases, one with the extension and one without, get the same random holders, rivals and DDL. They must
return and store the same. The oracle is a third database, without Treaty, which gets only what is decided:
a global transaction, a write or a locking read that does not wait must get its result. SEEDS schemas from SEED on have ROUNDS rounds each.

Two intended differences are left out: treaty_at.former, in which C stores fewer images, and the statements
in functions and triggers, which wait only with the hook (hook.py).
"""

import json
import os
import re
from collections import Counter
from dataclasses import dataclass, field, replace
from random import Random

from capture_world import OFFSET, Answer, CaptureWorld, Session, check, check_equal, main
from native_world import calls, database, is_conflict, join
from queries import PLANNER, SCHEMA, TABLES, Draw
from reads_world import AFTER, agents_round, undo, with_parameters, xids
from zoo import Table, Zoo

SETTINGS = {
    "TimeZone": ("UTC", "'Asia/Kolkata'", "'America/St_Johns'"),
    "DateStyle": ("ISO", "'SQL, DMY'", "German"),
    "IntervalStyle": ("postgres", "sql_standard", "iso_8601"),
    "extra_float_digits": ("1", "-3"),
    "bytea_output": ("hex", "escape"),
    "quote_all_identifiers": ("off", "on"),
    "plan_cache_mode": ("auto", "force_generic_plan"),
} | {f"enable_{name}": ("on", "off") for name in (*PLANNER, "material", "memoize")}

# Shows `app` its own uncommitted rows. A grant would change which keys a seal may name.
STORED = """
CREATE FUNCTION public.stored(me text) RETURNS SETOF text LANGUAGE sql SECURITY DEFINER
SET search_path = pg_catalog AS $$
  SELECT ROW(rel, lock, old_key, new_key, old_image, new_image, place IS NULL)::text FROM treaty_at.change WHERE xid = me
  UNION ALL SELECT ROW('claim', lock)::text FROM treaty_at.claim WHERE xid = me
  UNION ALL SELECT ROW('branch', image_bytes, sealed, ARRAY(SELECT unnest(tables)::text ORDER BY 1))::text
            FROM treaty_at.branch WHERE xid = me
$$"""
Result = tuple[str | None, list[str]]


@dataclass
class Work:
    """A local transaction. Without an xid it is outside global transactions."""

    statements: list[str]
    xid: str | None
    setup: str = "SELECT"
    level: str = "read committed"
    reads_wait: bool = True
    prepare: str = "SELECT"

    def waits(self) -> bool:
        """Without an xid, DDL and plain reads send no probe."""
        return bool(self.xid) or any(re.search(r"\b(INSERT|UPDATE|DELETE|SHARE)\b", text) for text in self.statements)


@dataclass
class Outcome:
    results: list[Result] = field(default_factory=list)
    error: str | None = None  # an SQLSTATE, or "conflict"
    body: object = None
    stored: list[str] = field(default_factory=list)
    message: object = field(default=None, compare=False)

    def add(self, answer: Answer, is_result: bool = False) -> bool:
        if answer.error:
            self.error, self.message = "conflict" if is_conflict(answer) else answer.state, answer.error
        elif is_result:
            self.results.append((answer.tag, sorted(answer.rows.split("\n"))))
        return not answer.error


class Twin:
    def __init__(self, w: CaptureWorld, schema: str, is_native: bool) -> None:
        self.db, self.is_native = database(w, schema, is_native), is_native
        self.db.root.sql(STORED)
        self.session = self.db.direct()
        self.session.sql("SET treaty.lock_wait = 0; SET treaty.scan_for_locks = on")

    def send(self, text: str, outcome: Outcome) -> bool:
        """Sends a statement as a package does without the hook."""
        session, is_locking = self.session, " FOR " in text
        if text.startswith(("SAVEPOINT", "RELEASE", "ROLLBACK")):
            return outcome.add(session.attempt(text), is_result=True)
        plan = session.attempt(f"EXPLAIN (VERBOSE, FORMAT JSON) {text}")
        if not outcome.add(plan):
            return False
        last = f"SELECT treaty_at.wait_for_locked_rows({'KEY SHARE' in text}); {AFTER}" if is_locking else AFTER
        return (
            outcome.add(session.attempt(f"SELECT treaty_at.before_read($plan${plan.rows}$plan$)"))
            and outcome.add(session.attempt(text), is_result=True)
            and outcome.add(session.attempt(last))
        )

    def run(self, work: Work) -> Outcome:
        """Leaves the local transaction open, and sealed if it is a branch."""
        session, outcome = self.session, Outcome()
        session.sql(f"DEALLOCATE ALL; {work.prepare}")
        setup = f"{work.setup}; SET LOCAL treaty.reads = {'wait' if work.reads_wait else 'undecided'}"
        if not work.xid:
            enters = work.waits() and not self.is_native  # the extension does that itself
            session.sql(
                f"BEGIN ISOLATION LEVEL {work.level}; {setup}" + "; SELECT treaty_at.enter_outside('', false)" * enters
            )
        else:
            join(session, setup, work.level, self.is_native, work.xid)
        for text in work.statements:
            is_probed = work.waits() and not self.is_native
            if not (self.send(text, outcome) if is_probed else outcome.add(session.attempt(text), is_result=True)):
                return outcome
        if work.xid and outcome.add(sealed := session.attempt(f"SELECT treaty_at.seal('{work.xid}')")):
            if sealed.rows:
                body = json.loads(sealed.rows)
                capture = body["capture"] | {"installation": None, "instance": body["capture"]["instance"].count(".")}
                capture["changes"].sort(key=json.dumps)  # a statement's rows come in the order of their places
                outcome.body = body | {"capture": capture}
            rows = session.sql(f"SET LOCAL quote_all_identifiers = off; SELECT stored('{work.xid}')")
            outcome.stored = sorted(rows.splitlines())
        return outcome


class Arena:
    def __init__(self, w: CaptureWorld, seed: int, verdicts: Counter[str]) -> None:
        self.seed, self.random, self.verdicts = seed, Random(seed), verdicts
        self.shop, self.zoo = Draw(self.random), Zoo(self.random, 6)
        schema = SCHEMA.format(deterministic=seed % 2 == 0) + ";" + self.zoo.schema
        self.twins = Twin(w, schema, is_native=True), Twin(w, schema, is_native=False)
        self.oracle: Session = w.database(schema, install=False, serve=False).direct()
        self.oracle.sql("SET synchronous_commit = off; SET jit = off")
        self.history: list[object] = []  # of this round

    def everywhere(self, text: str) -> None:
        self.history += text.split(";")
        states = [session.attempt(text).state for session in (self.oracle, *(twin.session for twin in self.twins))]
        check(f"seed {self.seed}: {text}", len(set(states)) == 1, states)

    def work(self, statements: list[str], is_global: bool = True) -> Work:
        pick, chance = self.random.choice, self.zoo.chance
        settings = [f"SET LOCAL {name} = {pick(values)}" for name, values in SETTINGS.items() if chance(0.6)]
        level = pick(("repeatable read", "serializable")) if chance(0.12) else "read committed"
        return Work(statements, next(xids) if is_global else None, ";".join(["SELECT", *settings]), level)

    def on_oracle(self, work: Work, end: str) -> Outcome:
        outcome = Outcome()
        self.oracle.sql(f"DEALLOCATE ALL; {work.prepare}; BEGIN; {work.setup}")
        all(outcome.add(self.oracle.attempt(text), is_result=True) for text in work.statements)
        self.oracle.sql(end)
        return outcome

    def judge(self, work: Work, native: Outcome, defined: Outcome, alone: Outcome) -> str:
        if work.waits() and work.reads_wait and not native.error and (alone.error or native.results != alone.results):
            return "wrong"
        # A holder's row may violate a constraint, but causes no other error.
        if native.error not in (None, "conflict", alone.error) and not str(native.error).startswith("23"):
            return "wrong"
        if native.error == defined.error == "conflict":
            return "both wait"
        if native == defined:
            return "same error" if native.error else "same branch" if native.stored else "same"
        if "before_read" in str(defined.message):
            # Only the probe may wait more, so without it both must be the same again.
            self.twins[1].session.sql("ROLLBACK")
            if native == self.twins[1].run(replace(work, reads_wait=False)):
                return "waits less"
        return "wrong"

    def compare(self, work: Work, may_commit: bool = False) -> bool:
        """Returns whether both twins have committed."""
        native, defined = (twin.run(work) for twin in self.twins)
        alone = self.on_oracle(work, "ROLLBACK")
        verdict = self.judge(work, native, defined, alone)
        self.verdicts[verdict] += 1
        if verdict == "wrong":
            print(f"wrong with SEED={self.seed}:", *self.history, f"rival {work}", sep="\n  ")
            print(f"  native {native}\n  PL/pgSQL {defined}\n  alone {alone}", flush=True)
        commits = may_commit and verdict == "same branch"
        for twin in self.twins:
            twin.session.sql("COMMIT" if commits else "ROLLBACK")
        return commits

    def shop_write(self) -> list[str]:
        """A write of all rows may leave a join's side empty, or without a key."""
        text: str = self.shop.write(self.random.choice(TABLES))
        return [text.partition(" WHERE")[0] if self.zoo.chance(0.3) else text]

    def shop_rival(self) -> Work:
        text, _ = self.shop.statement()
        work = self.work([text])
        if " FOR " not in text and self.zoo.chance(0.3):
            numbered, types, literals = with_parameters(text)
            prepare = f"PREPARE p ({', '.join(types)}) AS {numbered}"
            if literals and not self.oracle.attempt(f"DEALLOCATE ALL; {prepare}").error:
                work.prepare, work.statements = prepare, [f"EXECUTE p({', '.join(literals)})"]
        return work

    def zoo_rival(self, held: list[Table]) -> Work:
        zoo, pick = self.zoo, self.random.choice
        related = [t for t in zoo.tables if t in held or t.parent in held or any(h.parent is t for h in held)]
        table = pick(related)
        if zoo.chance(0.03):
            return self.work([zoo.ddl(table)], is_global=False)
        if zoo.chance(0.4):
            work = self.work([zoo.read(table)])
        else:
            work = self.work(zoo.write(table), is_global=zoo.chance(0.7))
        work.reads_wait = zoo.chance(0.7)
        return work

    def play(self, is_shop: bool) -> None:
        """Up to three holders write, rivals come and roll back, and the holders are decided."""
        zoo, pick = self.zoo, self.random.choice
        self.history.clear()
        if not is_shop and zoo.chance(0.3):
            self.everywhere(zoo.ddl(pick(zoo.tables)))
        self.everywhere(self.shop.rows() if is_shop else zoo.rows())
        for twin in self.twins:
            twin.db.root.sql("SELECT treaty_at.end_renames()")
            agents_round(twin.db)
        held, holders = [pick(zoo.tables[1::2]), *[pick(zoo.tables)] * 2], []
        for table in held:
            work = self.work(self.shop_write() if is_shop else zoo.write(table))
            if self.compare(work, may_commit=True):
                holders.append(work)
                self.history.append(work)
        for _ in range(12):
            self.compare(self.shop_rival() if is_shop else self.zoo_rival(held))
        for work in holders:
            commits = zoo.chance(0.3)
            for twin in self.twins:
                if commits:
                    twin.db.root.sql(f"SELECT treaty_at.release('{work.xid}')")
                else:
                    undo(twin.db, work.xid)
            if commits:
                self.on_oracle(work, "COMMIT")
        names = TABLES if is_shop else [t.name for t in zoo.tables]
        rows = ";".join(f"SELECT t::text FROM {name} t ORDER BY 1" for name in names)
        for twin in self.twins:
            check(f"the rows with SEED={self.seed}", twin.session.sql(rows) == self.oracle.sql(rows), *self.history)
            check_equal("undecided rows", twin.db.undecided(), 0)

    def close(self) -> list[int]:
        """How often each twin has run a row trigger in PL/pgSQL."""
        counts = []
        for twin in self.twins:
            twin.session.sql("SELECT pg_stat_force_next_flush()")
            total = "SELECT sum(calls) FROM pg_stat_user_functions WHERE funcname ~ '^(try_short_|record$)'"
            counts.append(int(twin.session.sql(total) or 0))
            twin.session.close()
            twin.db.root.close()
        self.oracle.close()
        return counts


def test_random(w: CaptureWorld) -> None:
    first, verdicts, runs = int(os.environ.get("SEED", 1 + OFFSET)), Counter[str](), []
    for seed in range(first, first + int(os.environ.get("SEEDS", "1"))):
        arena = Arena(w, seed, verdicts)
        for n in range(int(os.environ.get("ROUNDS", "36"))):
            arena.play(is_shop=n % 3 == 0)
        runs.append(arena.close())
        print(f"seed {seed}: {dict(verdicts)}; runs of PL/pgSQL {runs[-1]}", flush=True)
    check("no outcome is wrong", not verdicts["wrong"], verdicts)
    check("each outcome occurs", all(verdicts[v] for v in ("both wait", "same", "same branch", "same error")), verdicts)
    check("C has served writes", sum(native for native, _ in runs) < sum(defined for _, defined in runs), runs)


def test_the_usual_cases_run_in_c(w: CaptureWorld) -> None:
    """So the random test does not compare PL/pgSQL with itself."""
    schema = """CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 1), (2, 2);
        CREATE TABLE entry (id uuid PRIMARY KEY, account int REFERENCES account, at timestamptz)"""
    statements = [
        "SELECT n FROM account WHERE id = 1 FOR UPDATE",
        "UPDATE account SET n = n - 1 WHERE n = 1",
        "INSERT INTO entry VALUES (gen_random_uuid(), 1, now())",
    ]
    for is_native in True, False:
        twin = Twin(w, schema, is_native)
        agents_round(twin.db)
        check_equal("a holder", twin.run(Work(["UPDATE account SET n = 3 WHERE id = 2"], next(xids))).error, None)
        twin.session.sql("COMMIT; SELECT pg_stat_force_next_flush()")
        check_equal("a branch", twin.run(Work(statements, next(xids))).error, None)
        names = "enter", "try_short_path", "try_short_insert", "keep_lock", "find_fitting", "close_branch"
        called = {name: calls(twin.session, name) > 0 for name in names}
        check_equal("the functions that have run", called, dict.fromkeys(names, not is_native))


def test_a_release_is_the_same_and_only_a_usual_one_runs_in_c(w: CaptureWorld) -> None:
    schema = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account SELECT generate_series(1, 99), 0"
    update, sealed = "UPDATE account SET n = n + 1 WHERE id = {id}", "SELECT treaty_at.seal('{xid}'); COMMIT"
    unsealed = "SELECT FROM treaty_at.close_branch('{xid}', 9, 9, false); COMMIT"
    # By name: each branch's statements, and what an operator does then.
    holders = {
        "usual": ([[update, "INSERT INTO account VALUES (100 + {id}, 0)", sealed]], "SELECT"),
        "two branches": ([[update, sealed]] * 2, "SELECT"),
        "a claim": ([["DELETE FROM account WHERE id = {id}", sealed]], "SELECT"),
        "a kept lock": ([["SELECT FROM account WHERE id = {id} FOR UPDATE", sealed]], "SELECT"),
        "unsealed": ([[update, "SET LOCAL treaty.commit_check = cursor", "CLOSE ALL", unsealed]], "SELECT"),
        "hung": ([[update, sealed]], "SELECT treaty_at.mark_hung('{xid}')"),
        "overruled": ([[update, sealed]], "SELECT treaty_at.overrule('{xid}', false, false)"),
        "uncommitted": ([[update, "SELECT treaty_at.seal('{xid}')"]], "SELECT"),
    }
    tables = "change", "branch", "claim", "bypassed"
    left = "SELECT " + ", ".join(f"(SELECT count(*) FROM treaty_at.{t} WHERE xid = '{{xid}}')" for t in tables)
    left += ", (SELECT count(*) FROM treaty_at.former WHERE writer = pg_current_xact_id())"
    left += ", current_setting('synchronous_commit')"
    twins = Twin(w, schema, True), Twin(w, schema, False)
    releases = "release('{xid}', true)", "release_many('{{{xid}}}')"
    for n, (release, name) in enumerate(((r, name) for r in releases for name in holders), 1):
        (branches, operator), outcomes, xid = holders[name], [], next(xids)
        for twin in twins:
            for statements in branches:
                join(twin.session, is_hooked=twin.is_native, xid=xid)
                for text in statements:
                    text = text.format(id=n, xid=xid)
                    if " FOR " in text:
                        check(text, twin.send(text, Outcome()))
                    else:
                        twin.session.sql(text)
            stranger = Session(twin.db.dsn)
            tries = f"SELECT treaty_at.native(treaty_at.version(), 'release', '{xid}')"
            check_equal("another role's call of the library", stranger.sql(tries + " IS NULL"), "t")
            stranger.close()
            agent = twin.db.root
            agent.sql(operator.format(xid=xid))
            agent.sql("BEGIN; SET LOCAL synchronous_commit = on; SET LOCAL lock_timeout = '50ms'")
            before = calls(agent, "delete_locks")
            answer = agent.attempt("SELECT treaty_at." + release.format(xid=xid))
            outcomes.append(answer.state or (answer.rows, agent.sql(left.format(xid=xid))))
            if name == "usual":
                check_equal("what is left", outcomes[-1][1], "0|0|0|0|0|off")
                check_equal("whether C has served", calls(agent, "delete_locks") == before, twin.is_native)
            agent.sql("COMMIT")
            twin.session.attempt("ROLLBACK")
        check_equal(f"{release} for {name}", *outcomes)


def test_an_open_session_inserts_after_a_column_of_a_partial_index_has_changed_its_type(w: CaptureWorld) -> None:
    schema = "CREATE TABLE tag (n int, id int PRIMARY KEY, u text); CREATE UNIQUE INDEX ON tag (u) WHERE n > 1"
    for is_native in True, False:
        twin = Twin(w, schema, is_native)
        for new_type in "bigint", "numeric", "int":
            for xid in next(xids), None:
                outcome = twin.run(Work(["INSERT INTO tag VALUES (2, 1, 'u')"], xid))
                check_equal(f"the insert before {new_type} in {xid}", outcome.error, None)
                twin.session.sql("ROLLBACK")
            twin.db.root.sql(f"ALTER TABLE tag ALTER n TYPE {new_type}")


def test_a_session_that_quotes_all_names(w: CaptureWorld) -> None:
    quoting = "SET LOCAL quote_all_identifiers = on"
    schema = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 1), (2, 2)"
    for is_native in True, False:
        twin = Twin(w, schema, is_native)
        for text in "UPDATE account SET n = 0 WHERE id = 2", "SELECT FROM account WHERE id = 1 FOR UPDATE":
            check_equal(text, twin.run(Work([text], next(xids), quoting)).error, None)
            twin.session.sql("COMMIT")
        check_equal("the kept lock", twin.run(Work(["DELETE FROM account WHERE id = 1"], None)).error, "conflict")


main(globals())
