"""Enumerates what work can do to its barrier's local transaction, and judges the answers by the tables.

The work makes a numbered write before and after each act, and catches every SQL error.
"""

import threading
from itertools import cycle, product
from unittest.mock import ANY

from cases import FAIL, adapter_case, case, check_all, same, unique
from replica import replica_of
from world import LIMIT_S, LONG

SQL = {
    "commit": "COMMIT",
    "begin": "BEGIN",
    "rollback": "ROLLBACK",
    "error": "INSERT INTO items (id, n) VALUES ('', NULL)",
    "deadlock": "CALL deadlock()",
}
# SQLite's barriers cannot recognise their own row, so they promise nothing after a commit or a duplicate.
ACTS = {
    "postgresql": ("commit", "begin", "rollback", "error", "duplicate"),
    "mysql": (*SQL, "duplicate"),
    "sqlite": ("rollback", "error"),
}
EARLIER = {"confirm": "try", "cancel": "try", "compensate": "action"}
OPPOSITE = {"try": "cancel", "action": "compensate", "confirm": "cancel", "cancel": "confirm"}
POOL_SIZE = 5
OPS = ("try", "action", *EARLIER)


def transaction_ends(db, acts):
    """For each act, how it may end a transaction: commit, rollback, deadlock or None."""
    failed = False
    for act in acts:
        if act == "commit" or (act, db) == ("begin", "mysql"):
            yield "rollback" if failed else "commit"
        else:
            yield act if act in ("rollback", "deadlock") else None
        failed = db == "postgresql" and (act == "error" or failed and act not in ("commit", "rollback"))


def first_end(db, acts):
    return next(filter(None, transaction_ends(db, acts)), None)


def sequences(db, length_max):
    """A duplicate can overtake the work only after the work has lost its barrier row."""
    found = [acts for length in range(length_max + 1) for acts in product(ACTS[db], repeat=length)]
    if (db, length_max) == ("postgresql", 2):  # some drivers send this BEGIN themselves
        found += [("commit", "begin", act) for act in ACTS[db]]
    return [
        acts
        for acts in found
        if "duplicate" not in acts or first_end(db, acts[: acts.index("duplicate")]) in ("rollback", "deadlock")
    ]


def promised_writes(db, acts):
    """The writes that must be atomic. docs/reference/barrier.md names the exceptions."""
    ends, first = list(transaction_ends(db, acts)), first_end(db, acts)

    def is_exempt(n):  # write n precedes act n
        before, following = ends[:n], next(filter(None, ends[n:]), None)
        if first == "commit":
            return any(before) and following in ("rollback", "deadlock")
        return any(before) and (first == "rollback" or following == "commit")

    return {str(n) for n in range(len(acts) + 1) if not is_exempt(n)}


def write(note, name):
    return f"INSERT INTO effects VALUES ('{note}', '{name}', '{note}', '')"


def script(note, acts, duplicate=None):
    return [
        write(note, 0),
        *(line for n, act in enumerate(acts, 1) for line in (SQL.get(act, duplicate), write(note, n))),
    ]


def check_participant(s, barrier, acts, ending, op, head_start=None):
    db, gid = barrier.partition("-")[0], unique()

    def retry(service=s):
        return service.call(barrier, gid, op, note=gid + "retry")[0]

    if op in EARLIER:
        same(s.call(barrier, gid, EARLIER[op], note="earlier")[0], 200)
    replica = "duplicate" in acts and replica_of(s)  # the same process would answer "in progress"
    body = {"note": "work", "work": script(gid, acts, s.world.peer.on(lambda _: retry(replica)))}
    if ending != "return":
        body["fail" if ending == "fail" else "refuse"] = [op]
    task_ended = threading.Event()
    if head_start is not None:
        body["head_start"] = head_start
        body["task"] = [*[write(gid, "late")] * 6, s.world.peer.on(lambda _: task_ended.set())]
    status = s.call(barrier, gid, op, **body)[0]
    assert "task" not in body or task_ended.wait(LIMIT_S)
    # A late write may sit on any pooled connection, until the next user commits it.
    retried = max(retry() for _ in range(POOL_SIZE if "task" in body else 1))

    promised = promised_writes(db, acts)
    if "task" in body and first_end(db, acts) != "rollback":
        promised.add("late")
    stored, reruns = promised & set(s.effects(gid, db)), len(s.effects(gid + "retry", db))
    seen = f"answers {status} and {retried}, writes {sorted(stored)} of {sorted(promised)}, {reruns} reruns"
    if retried != 200:  # only work that committed may block its branch
        assert (status, retried, reruns, first_end(db, acts)) == (500, 500, 0, "commit"), seen
        assert ending != "return" or "error" in acts, seen
        same(s.call(barrier, gid, OPPOSITE.get(op, op), note=gid)[0], 500)
    elif reruns:
        assert status != 200 and reruns == 1 and not stored, seen
    else:
        assert ending == "return" and stored == promised, seen
    if not acts:
        same(status, {"return": 200, "refuse": 409, "fail": 500}[ending])


def check_sender(s, db, acts, fails):
    note = unique()
    (xid,) = s.run(s.message(db, note, *[FAIL] * fails) | {"work": script(note, acts)}, error=ANY)
    outcome, error = s.tc.outcome(xid), s.error and s.error["kind"]
    promised = promised_writes(db, acts) | {"action"}  # the delivery
    stored = promised & set(s.effects(note, db))
    if error == "unknown":
        same((outcome, first_end(db, acts)), ("Rollbacked", "commit"))
    else:
        same((outcome, stored), ("Rollbacked", set()) if error or fails else ("Committed", promised))


@adapter_case
def any_work_applies_once_or_blocks_its_branch(s, barrier):
    endings = ["return", "refuse", "fail"]
    ops = cycle(OPS)
    check_all(
        check_participant,
        s,
        [
            (barrier, acts, ending, next(ops))
            for acts in sequences(barrier.partition("-")[0], 3 if LONG else 2)
            for ending in (endings if LONG or len(acts) < 2 else endings[:1])
        ],
    )


@adapter_case
def any_work_that_fails_takes_its_tasks_writes_with_it(s, barrier):
    check_all(
        check_participant,
        s,
        list(
            product([barrier], sequences(barrier.partition("-")[0], int(LONG)), ("refuse", "fail"), ["try"], range(4))
        ),
    )


any_work_that_fails_takes_its_tasks_writes_with_it.needs = "shares_connections"


@case
def any_work_of_a_sender_agrees_with_its_message(s, db):
    check_all(
        check_sender,
        s,
        [
            (db, acts, fails)
            for acts in sequences(db, 3 if LONG else 2)
            for fails in (False, True)
            if "duplicate" not in acts and (LONG or len(acts) < 2 or acts[0] == "commit")
        ],
    )
