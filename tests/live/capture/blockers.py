#!/usr/bin/env python3
"""What operators are told of a database's waiters, and of rows that no agent releases.

usage: blockers.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The agent's role has only the install's grant, so it cannot see the waiters' queries.
The oracle is the waiting sessions themselves: their pids, and the errors that they get.
"""

import functools
import json
import time
from concurrent.futures import ThreadPoolExecutor

from capture_world import Agent, Session, check, check_equal, main, start_pooler, until

SCHEMA = """CREATE TABLE stock (id int PRIMARY KEY, n int); INSERT INTO stock SELECT generate_series(1, 3), 100;
CREATE TABLE log (id serial PRIMARY KEY)"""
BUY = "UPDATE stock SET n = n - 1 WHERE id = 1"
ALL_CLEAR = "no lock holder blocks others\n"


@functools.cache
def shop(w):
    w.tc.stop()
    w.tc.start("--late-after=1s")
    db = w.database(SCHEMA, install=False, serve=False)
    db.root.sql("CREATE ROLE watcher LOGIN")
    w.install_capture(db.admin_dsn, "--grant", "watcher,app")
    return db


def start_agent(w, db, dsn=None):
    own, db.dsn = db.dsn, dsn or w.dsn_of("watcher", db.name)
    agent = Agent(w, db)
    db.dsn = own
    return agent


def hold(w, db, text=BUY, xid=None):
    xid, session = xid or w.tc.api("transactions", {"name": "import", "timeout_ms": 600000})["xid"], db.direct()
    session.sql(f"BEGIN; SELECT treaty_at.join('{xid}', true); {text}")
    w.tc.api(f"transactions/{xid}/branches", json.loads(session.sql(f"SELECT treaty_at.seal('{xid}')")))
    session.sql("COMMIT")
    session.close()
    until("the agent reports", lambda: not w.tc.api("blockers")["unwatched"])
    return xid


def metric(w, name):
    return int(
        next(line.split()[1] for line in w.request("/metrics").splitlines() if line.startswith(f"treaty_{name} "))
    )


def incident(w, cause):
    return next((i for i in w.tc.api("incidents")["incidents"] if i["cause"] == cause), None)


def blocked(w):
    return [(b["xid"], b["blocked"], b["waiting"]) for b in w.tc.api("blockers")["blockers"]]


def test_two_agents_report_each_waiter_once(w):
    db = shop(w)
    agents = start_agent(w, db), start_agent(w, db)
    holder, innocent, buyer = hold(w, db), hold(w, db, "UPDATE stock SET n = 0 WHERE id = 2"), w.begin()
    hold(w, db, "INSERT INTO log DEFAULT VALUES", holder)  # a second branch must not repeat the waiters
    check_equal("before anybody waits", w.tc.good("lock", "blockers"), ALL_CLEAR)
    waits, conflicts = metric(w, "lock_waits_total"), metric(w, "lock_conflicts_total")

    cron, checkout, bystander = db.direct(), db.direct(), db.direct()
    pids = [int(s.sql("SET treaty.lock_wait = '1min'; SELECT pg_backend_pid()")) for s in (cron, checkout)]
    row = checkout.sql("INSERT INTO log DEFAULT VALUES RETURNING id")
    # Even with the extension it now waits as a writer, who has the row's own lock.
    checkout.sql(f"BEGIN; SELECT treaty_at.enter('{buyer}'); SET LOCAL treaty.reads = undecided")
    cron.sql("SET application_name = cron")
    bystander.sql("BEGIN; UPDATE stock SET n = 0 WHERE id = 3")
    unrelated = db.direct().later("UPDATE stock SET n = 1 WHERE id = 3")
    first = db.blocked(checkout, BUY)
    second = cron.later(BUY)  # behind the first one's row lock
    until("both are listed", lambda: blocked(w) == [(holder, 2, 2)])
    check_equal(
        "the sessions",
        {
            s["pid"]: (s["user"], s["application"], s["global"], s["holder"], s["table"])
            for s in w.tc.api("waits")["sessions"]
        },
        {pids[0]: ("app", "cron", False, holder, "public.stock"), pids[1]: ("app", "", True, holder, "public.stock")},
    )
    check(
        "lock blockers", "import has blocked 2 others" in w.tc.good("lock", "blockers"), w.tc.good("lock", "blockers")
    )
    check(
        "lock waits",
        all(word in w.tc.good("lock", "waits") for word in ("cron", str(pids[1]), holder)),
        w.tc.good("lock", "waits"),
    )
    check_equal(
        "the locks that are waited for",
        [(x["xid"], x["key"], x["shared"], x["waiters"]) for x in w.tc.api("locks?waited_for=true")["locks"]],
        [(holder, "public.stock(1)", False, 2)],
    )
    check_equal("the waiters' rows", [s["key"] for s in w.tc.api("waits")["sessions"]], ["public.stock(1)"] * 2)
    check_equal("the gauge", metric(w, "lock_waiters"), 2)
    until("the incident", lambda: incident(w, "blocking"))
    check_equal(
        "its transaction", (incident(w, "blocking")["count"], incident(w, "blocking")["oldest_xid"]), (1, holder)
    )
    check_equal("the waiters after further polls", blocked(w), [(holder, 2, 2)])

    w.finish(holder, "commit")
    check("the first waiter proceeds", not first.result().error, first.result().error)
    check_equal(
        "its lastval() and the locks of its announcement",
        checkout.sql(
            "SELECT lastval(), count(*) FROM pg_locks WHERE classid IN (7094, 7095) AND pid = pg_backend_pid()"
        ),
        f"{row}|0",
    )
    checkout.sql("ROLLBACK")
    check(
        "the others proceed",
        not bystander.attempt("ROLLBACK").error and not second.result().error and not unrelated.result().error,
    )
    until("the gauge is back", lambda: metric(w, "lock_waiters") == 0)
    check_equal(
        "the counters", (metric(w, "lock_waits_total") - waits, metric(w, "lock_conflicts_total") - conflicts), (1, 0)
    )

    # This wait is far shorter than a poll, and its transaction leaves nothing.
    failed = cron.attempt("SET lock_timeout = '5ms'; UPDATE stock SET n = 1 WHERE id = 2")
    check(
        "the error does not blame the agent", failed.state == "55P03" and "agent" not in failed.error["M"], failed.error
    )
    until(
        "the brief wait is reported",
        lambda: blocked(w) == [(innocent, 1, 0)] and metric(w, "lock_conflicts_total") == conflicts + 1,
    )
    checkout.fails(
        f"SET treaty.lock_wait = '20ms'; BEGIN; SELECT treaty_at.enter('{buyer}'); UPDATE stock SET n = 1 WHERE id = 2",
        "40001",
        innocent,
        "retry queues",
    )
    checkout.sql("ROLLBACK")
    w.finish(innocent, "rollback")
    w.finish(buyer, "rollback")
    until("a poll that has met the last wait is replaced", lambda: not w.tc.api("waits")["sessions"])
    check_equal(
        "in the end",
        (w.tc.good("lock", "blockers"), w.tc.good("lock", "waits"), metric(w, "locks")),
        (ALL_CLEAR, "no lock waits\n", 0),
    )
    for agent in agents:
        check("an agent with its own connections has no complaint", "pool" not in agent.log(), agent.log())
        agent.stop()


def test_the_queue_for_a_hot_row_reads_as_one_wait_for_each_transaction(w):
    db = shop(w)
    agent = start_agent(w, db)
    holder, failed, session = hold(w, db), w.begin(), db.direct()
    session.sql(f"BEGIN; SELECT treaty_at.enter('{failed}'); SET LOCAL treaty.queue = on")
    row = session.attempt(BUY).error["n"]
    session.close()
    w.finish(failed, "rollback")
    first, second = w.begin(), w.begin()

    def edges():
        return [(e["waiter"], e["holder"], e["held"], e["key"]) for e in w.tc.api("waits")["edges"]]

    def waited_for():
        return [(x["xid"], x["resource"], x["key"], x["waiters"]) for x in w.tc.api("locks?waited_for=true")["locks"]]

    key = "a row of stock"
    with ThreadPoolExecutor() as pool:
        turns = [
            pool.submit(w.tc.api, f"transactions/{xid}/queue", {"rows": [row], "previous": previous, "wait_ms": 20000})
            for xid, previous in ((first, failed), (second, f"{failed}0"))
        ]
        until("both queue", lambda: metric(w, "lock_waiters") == 2 and not w.tc.api("waits")["sessions"])
        check_equal(
            "the waits", edges(), [(first, holder, True, key), (second, holder, True, key), (second, first, False, key)]
        )
        check_equal("the locks that are waited for", waited_for(), [(holder, "queue", key, 2)])
        said = w.tc.good("lock", "blockers")
        check("lock blockers", f"2 waiting now\n  on {key} in queue" in said, said)
        locks, after = w.tc.api("locks")["locks"], w.tc.api("locks?limit=1")["next"]
        check_equal(
            "the next page",
            [x["key"] for x in w.tc.api(f"locks?after={after}")["locks"]],
            [x["key"] for x in locks[1:]],
        )
        check_equal("the holder's count of locks", w.tc.api("blockers")["blockers"][0]["locks"], len(locks) - 1)
        w.finish(holder, "commit")
        for turn in turns:
            turn.result()
    for xid in first, second:
        w.finish(xid, "rollback")
    check_equal("in the end", (edges(), waited_for(), w.tc.good("lock", "blockers")), ([], [], ALL_CLEAR))
    agent.stop()


def test_without_an_agent_committed_rows_are_shown_as_locked(w):
    db = shop(w)
    agent = start_agent(w, db)
    holder = hold(w, db)
    locks = [(x["xid"], x["key"]) for x in w.tc.api("locks")["locks"]]
    check("the row is listed", (holder, "public.stock(1)") in locks, locks)
    agent.stop()
    w.tc.decide(holder, "commit")
    for is_restarted in False, True:
        if is_restarted:
            w.tc.stop()
            w.tc.start("--late-after=1s")
        check_equal("the locks", [(x["xid"], x["key"]) for x in w.tc.api("locks")["locks"]], locks)
        check_equal("the gauge", metric(w, "locks"), len(locks))
        for command in "blockers", "waits":
            said = w.tc.good("lock", command)
            check(f"lock {command}", "is unknown" in said and "treaty agent" in said and "no lock" not in said, said)
    until("the incident", lambda: incident(w, "waiting"))
    said = w.tc.good("incidents")
    check(
        "the incident names the cure",
        "rows stay locked" in said and "treaty agent --database" in said and "retry" not in said,
        said,
    )

    db.root.sql("UPDATE treaty_at.uncovered SET listed = listed - interval '10s'")  # instead of sleeping
    for level in "read committed", "repeatable read":
        db.direct().fails(
            f"SET treaty.lock_wait = '20ms'; COMMIT; BEGIN ISOLATION LEVEL {level}; {BUY}",
            "40001",
            holder,
            "no agent has checked",
            "treaty agent",
        )
    agent = start_agent(w, db)
    until("the release", lambda: w.tc.status(holder) == "Committed")
    check_equal(
        "in the end",
        (w.tc.good("lock", "list"), w.tc.good("lock", "blockers"), metric(w, "locks")),
        ("no global locks\n", ALL_CLEAR, 0),
    )
    agent.stop()


def test_an_agent_needs_only_one_connection_of_a_pooler(w):
    db = shop(w)
    pooler, pooled = start_pooler(w, db, 1)
    agent = start_agent(w, db, pooled)
    for decision in "commit", "rollback":
        w.finish(hold(w, db), decision)
    agent.stop()
    pooler.stop()


def test_an_agent_that_queues_behind_its_waiters_asks_for_its_own_pool(w):
    db = shop(w)
    pooler, pooled = start_pooler(w, db, 2)
    agent = start_agent(w, db, pooled)
    holder = hold(w, db)

    writers = [Session(pooled) for _ in range(2)]
    writers[0].sql("BEGIN; SET LOCAL treaty.lock_wait = '1min'")
    answers = [db.blocked(writers[0], BUY + "; COMMIT")]
    until("the agent reports through the pool's last connection", lambda: blocked(w) == [(holder, 1, 1)])
    check("a pool with room is no problem", "pool" not in agent.log(), agent.log())
    pid = writers[1].sql("BEGIN; SELECT pg_backend_pid()")
    answers.append(writers[1].later(BUY + "; COMMIT"))
    w.tc.decide(holder, "commit")
    time.sleep(2)
    check("phase two is stuck behind the waiters", w.tc.status(holder) != "Committed" and not answers[0].done())
    db.root.sql(f"SELECT pg_terminate_backend({pid})")
    check("the first waiter proceeds", not answers[0].result().error, answers[0].result().error)
    until("the incident", lambda: incident(w, "failing_agents"))
    check("its text", "a pool of its own" in incident(w, "failing_agents")["error"], incident(w, "failing_agents"))
    check("the agent's log", "a pool of its own" in agent.log(), agent.log())
    agent.stop()
    pooler.stop()


main(globals())
