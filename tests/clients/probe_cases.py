"""Repeated texts with typed parameters never return what a holder then rolls back, also with DDL between the uses.

The oracle is the admin's result of the same text with literals, before the holder writes. SEED=N draws other cases.
"""

import json
import os
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from cases import block, direct_case, outside, pooled_case, same
from queue_cases import QueueRelay
from world import NATIVE, fetch, until

SCHEMA = """SET client_min_messages = warning; DROP TABLE IF EXISTS badge, spare CASCADE; SET ROLE shop;
CREATE TABLE badge (id int PRIMARY KEY, name varchar(9), n int, code uuid, at timestamptz, ok boolean);
CREATE TABLE spare (LIKE badge INCLUDING ALL); CREATE VIEW shown AS SELECT id, ok FROM badge; RESET ROLE"""
# For each kind of value, its type in SQL and three texts.
VALUES = {
    "int": ("int", ["1", "2", "3"]),
    "decimal": ("numeric", ["0.5", "1.5", "2.50"]),
    "text": ("text", ["NULL", "it's", 'É"\\\\,{']),
    "uuid": ("uuid", [f"0000000{n}-0000-4000-8000-00000000000a" for n in range(3)]),
    "time": ("timestamptz", ["2020-01-02T03:04:05.006Z", "2020-01-02T03:04:05.007Z", "2020-01-02T03:04:05.006+05:30"]),
    "bool": ("boolean", ["true", "false", "true"]),
}
COLUMNS = {"id": "int", "name": "text", "n": "int", "code": "uuid", "at": "time", "ok": "bool"}
TEXTS = [
    ("SELECT name FROM badge WHERE id = ?", ["int"]),
    ("SELECT count(*)::text FROM badge WHERE name IN (?, ?)", ["text", "text"]),
    ("SELECT count(*)::text FROM badge WHERE lower(name) = lower(?)", ["text"]),
    ("SELECT sum(n)::text FROM badge WHERE n > CAST(? AS numeric)", ["decimal"]),
    ("SELECT sum(n)::text FROM badge WHERE code = ? OR at = ?", ["uuid", "time"]),
    ("SELECT count(*)::text FROM shown WHERE ok = ? AND id <= ?", ["bool", "int"]),
    ("SELECT a.name FROM badge a JOIN spare b ON a.id = b.n WHERE b.id = ?", ["int"]),
    ("UPDATE badge SET ok = ok WHERE n = ? RETURNING name", ["int"]),
]
DDL = [
    *(f"ALTER TABLE badge ALTER n TYPE {type}" for type in ("bigint", "numeric", "int")),
    *(f"CREATE OR REPLACE VIEW shown AS SELECT id, ok FROM {table}" for table in ("spare", "badge")),
    "ALTER TABLE badge DROP IF EXISTS note, ADD note text",
]
AGENTS_ROUND = "SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0), treaty_at.list_uncovered()"
COMPILED_RUNS = "SELECT coalesce(sum(calls), 0) FROM pg_stat_user_functions WHERE funcname ~ '^(before|after)_text$'"


def count_calls(admin, kind):
    admin(f"ALTER SYSTEM SET track_functions = '{kind}'")
    admin("SELECT pg_reload_conf()")


def literal(kind, text):
    return f"$v${text}$v$::{VALUES[kind][0]}"


def query(hook, local, text, values=()):
    return {"do": "query", "hook": hook, "local": local, "text": text, "values": values}


def beside_holder(s, relay, write, step):
    """The step's result, and whether it has waited for the holder of `write`, who then rolls back."""
    admin, holder, queued = s.world.admin, s.tc.begin(), len(relay.queued)
    registration = admin(f"BEGIN; SELECT treaty_at.join('{holder}'); {write}")[0][0]
    s.tc.api(f"transactions/{holder}/branches", json.loads(registration))
    admin("COMMIT")
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(
            fetch, s.url + "/run", {"steps": [block(step, attempts=9)], "client": {"coordinator_url": [relay.url]}}
        )
        until("the reader waits or ends", lambda: running.done() or len(relay.queued) > queued)
        has_waited = not running.done()
        s.tc.decide(holder, "rollback")
    answer = running.result()[1]
    same((step, answer["error"]), (step, None))
    return answer["results"][-1], has_waited


@pooled_case
def reads_of_random_repeated_texts_are_right(s, hook):
    admin, relay, waits = s.world.admin, QueueRelay(s), Counter()
    draw = random.Random(f"{os.environ.get('SEED', '1')} {hook}")
    held = "SELECT 1 FROM treaty_at.change WHERE rel IN ('badge'::regclass, 'spare'::regclass)"
    rows = ", ".join(f"({', '.join(literal(kind, VALUES[kind][1][n]) for kind in COLUMNS.values())})" for n in range(3))
    admin(f"{SCHEMA}; INSERT INTO badge VALUES {rows}; INSERT INTO spare TABLE badge")
    count_calls(admin, "pl")
    runs = int(admin(COMPILED_RUNS)[0][0])
    texts = draw.sample(TEXTS, len(TEXTS)) * 3 if os.environ.get("LONG") else draw.sample(TEXTS, 4)
    for text, kinds in texts:
        admin(AGENTS_ROUND)
        for use in range(9):
            values = [[kind, draw.choice(VALUES[kind][1])] for kind in kinds]
            if use >= 6 and draw.random() < 0.3:
                admin(draw.choice(DDL))
            alone = admin(text.replace("?", "{}").format(*(literal(*value) for value in values)))[0][0]
            step = query(hook, draw.choice(("auto", "commit")), text, values)
            table, (column, kind) = draw.choice(("badge", "badge", "spare")), draw.choice([*COLUMNS.items()][1:])
            change = f"UPDATE {table} SET {column} = {literal(kind, draw.choice(VALUES[kind][1]))}"
            write = f"{draw.choice((change, f'DELETE FROM {table}'))} WHERE id = {draw.randint(1, 3)}"
            if use < 3:
                result = s.run(block(step))[-1]
            else:
                result, has_waited = beside_holder(s, relay, write, step)
                waits[has_waited] += 1
            same((step, write, result), (step, write, alone))
            until("phase two", lambda: not admin(held))
    assert waits[True] and waits[False], waits
    count_calls(admin, "none")
    if NATIVE:  # nothing is compiled
        return
    until("the drawn texts have used compiled probes", lambda: int(admin(COMPILED_RUNS)[0][0]) >= runs + len(texts))
    # A hook may reconnect, and psycopg deallocates everything after a rollback. This text then finds its own probe.
    admin(AGENTS_ROUND)
    text = f"SELECT count(*)::text FROM pg_prepared_statements WHERE name ~ ? /* {hook} */"
    prepared = block(query(hook, "auto", text, [["text", "^treaty_at_probe"]]))
    until("a session has a compiled probe", lambda: s.run(prepared)[-1] != "0")


@direct_case
def reads_leave_no_value_in_the_statistics(s, hook):
    """Only a value can put the secret there: the server replaces the constants of the application's own statements."""
    admin, relay, secret = s.world.admin, QueueRelay(s), "078-05-11"
    admin(f"{SCHEMA}; CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
    admin(f"INSERT INTO badge (id, name, n) VALUES (1, '{secret}', 7), (2, 'other', 0)")
    uses = (
        ("SELECT n::text FROM badge WHERE name = ?", [["text", secret]]),
        (f"SELECT n::text FROM badge WHERE name = '{secret}'", []),
        (f"SELECT n::text FROM badge WHERE name = '{secret}' AND id < ? AND ';' <> ''", [["int", "3"]]),
        (f"UPDATE badge SET ok = ? WHERE name = '{secret}' RETURNING n::text", [["bool", "true"]]),
        # No package has a sure text for this value.
        (f"SELECT n::text FROM badge WHERE name = '{secret}' AND CAST(? AS jsonb) IS NOT NULL", [["json", '{"a": 1}']]),
    )
    try:
        for track in "top", "all":
            admin(f"ALTER SYSTEM SET pg_stat_statements.track = '{track}'")
            admin("SELECT pg_reload_conf()")
            admin(AGENTS_ROUND)
            for text, values in uses:
                step = query(hook, "commit", f"{text} /* {track} */", values)
                same(s.run(outside(step), *[block(step)] * 4)[-1], "7")
                for row, must_wait in (1, True), (2, False):
                    until(
                        "phase two", lambda: not admin("SELECT 1 FROM treaty_at.change WHERE rel = 'badge'::regclass")
                    )
                    result = beside_holder(s, relay, f"UPDATE badge SET n = 8 WHERE id = {row}", step)
                    same((text, row, result), (text, row, ("7", must_wait)))
            kept = admin(
                "SELECT replace(left(query, 300), E'\\n', ' ') FROM pg_stat_statements WHERE query ~ 'badge|treaty_at'"
            )
            assert any("FROM badge" in text for (text,) in kept), kept
            same(
                (track, admin(f"SELECT left(query, 200) FROM pg_stat_statements WHERE query ~ '{secret}'")), (track, [])
            )
    finally:
        admin("ALTER SYSTEM RESET pg_stat_statements.track")
        admin("SELECT pg_reload_conf()")


@pooled_case
def reads_and_writes_pass_their_gates_without_a_probe(s, hook):
    if NATIVE:  # nothing is compiled
        return
    admin, relay = s.world.admin, QueueRelay(s)
    admin(f"{SCHEMA}; INSERT INTO badge (id, name, n) VALUES (1, '5%', 0), (2, 'other', 0); {AGENTS_ROUND}")
    steps = [
        query(hook, "commit", f"{text} /* {hook} */", values)
        for text, values in (
            ("SELECT n::text FROM badge WHERE name = ? AND id > ?", [["text", "5%"], ["int", "0"]]),
            ("UPDATE badge SET n = n + 1 WHERE id = ? AND n >= 0 RETURNING n::text", [["int", "1"]]),
        )
    ]
    calls = "SELECT coalesce(sum(calls), 0) FROM pg_stat_user_functions WHERE funcname ~ '^({})$'"

    def count(names):
        return int(admin(calls.format(names))[0][0])

    def check_run(results):
        nonlocal writes
        same(results[-2:], [str(writes), str(writes + 1)])
        writes += 1
        until("phase two", lambda: not admin("SELECT 1 FROM treaty_at.change WHERE rel = 'badge'::regclass"))
        return True

    writes, reads, gates = 0, count("fields_are_clear|tags_are_clear"), count("open_write")
    count_calls(admin, "pl")
    try:
        until(
            "both texts have their gates",
            lambda: (
                check_run(s.run(block(*steps)))
                and count("fields_are_clear|tags_are_clear") > reads
                and count("open_write") > gates
            ),
        )
    finally:
        count_calls(admin, "none")
    for step, result in zip(steps, (writes, writes + 1), strict=True):
        same(beside_holder(s, relay, "UPDATE badge SET n = -9 WHERE id = 1", step), (str(result), True))
    admin("DROP VIEW shown; ALTER TABLE badge ALTER id TYPE bigint")
    writes += 1
    for _ in range(3):  # each write runs once, although its gate is stale
        check_run(s.run(block(*steps, attempts=3)))
