#!/usr/bin/env python3
"""A worker takes the next free row: by SKIP LOCKED with the extension, and by is_free() with or without it.

usage: queues.py SOURCE TREATYD TREATY TREATY_PROXY [WORD…]
"""

import itertools
from collections import Counter

from capture_world import check, check_equal, main, threads
from native_world import database, is_conflict, join
from reads_world import AFTER, before, hold, undo

PLAIN = "CREATE TABLE job (id int PRIMARY KEY, state text)"
PARTITIONED = f"""{PLAIN} PARTITION BY HASH (id);
CREATE TABLE job0 PARTITION OF job FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE job1 PARTITION OF job FOR VALUES WITH (MODULUS 2, REMAINDER 1)"""
ROWS = "INSERT INTO job SELECT generate_series(1, 200), 'new'"
NEXT = "SELECT id FROM job WHERE state = 'new' {} ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
FREE = "AND treaty_at.is_free(job)"
# By name: whether the extension serves, and the query for the next job.
FORMS = {
    "extension": (True, NEXT.format("")),
    "both": (True, NEXT.format(FREE)),
    "predicate": (False, NEXT.format(FREE)),
}
# What a holder does, and the job that another worker then gets.
HOLDERS = (
    ("UPDATE job SET state = 'done' WHERE id = 1", "2"),
    ("UPDATE job SET state = 'new' WHERE id <= 150", "151"),
    ("DELETE FROM job WHERE id = 1", "2"),
    ("INSERT INTO job VALUES (0, 'new'), (999, 'new')", "1"),
    ("SELECT id FROM job WHERE id IN (1, 2) FOR UPDATE", "3"),
    ("SELECT id FROM job WHERE id = 1 FOR SHARE", "2"),
)


def read(session, is_native, text):
    """A locking read as a client sends it. Returns the first answer that is an error, or the statement's."""
    if is_native:
        return session.attempt(text)
    answers = []
    for step in before(session, text), text, "SELECT treaty_at.wait_for_locked_rows()", AFTER:
        answers.append(session.attempt(step))
        if answers[-1].error:
            return answers[-1]
    return answers[1]


def commit(session, xid):
    session.sql(f"SELECT treaty_at.seal('{xid}'); COMMIT")


def test_a_worker_passes_a_holder_without_a_wait(w):
    for (form, (is_native, text)), table in itertools.product(FORMS.items(), (PLAIN, PARTITIONED)):
        db = database(w, f"{table}; {ROWS}", is_native)
        first, second = db.direct(), db.direct()
        for work, expected in HOLDERS:
            holder = join(first, is_hooked=is_native)
            check_equal(work, read(first, is_native, work).error, None)
            commit(first, holder)
            join(second, "SET LOCAL treaty.lock_wait = 0", is_hooked=is_native)
            answer = read(second, is_native, text)
            check_equal(f"{form}, beside {work}", (answer.error, answer.rows), (None, expected))
            undo(db, holder)  # the worker has locked none of its rows
            second.sql("ROLLBACK")


def test_the_hook_skips_in_a_subquery_and_shares_a_shared_lock(w):
    db = database(w, f"{PLAIN}; {ROWS}")
    first, second = db.direct(), db.direct()
    holder = join(first)
    first.sql("UPDATE job SET state = 'done' WHERE id = 1; SELECT FROM job WHERE id = 2 FOR SHARE")
    commit(first, holder)
    text = NEXT.format("")
    for statement, expected in (
        (f"UPDATE job SET state = 'done' WHERE id = ({text}) RETURNING id", "3"),
        (f"DELETE FROM job WHERE id IN ({text}) RETURNING id", "3"),
        (f"WITH next AS ({text}) UPDATE job SET state = 'done' FROM next WHERE job.id = next.id RETURNING job.id", "3"),
        (text.replace("FOR UPDATE", "FOR SHARE"), "2"),
    ):
        join(second, "SET LOCAL treaty.lock_wait = 0")
        answer = second.attempt(statement)
        second.sql("ROLLBACK")
        check_equal(statement, (answer.error, answer.rows), (None, expected))


def test_only_the_rows_that_are_skipped_need_no_wait(w):
    for form, (is_native, text) in FORMS.items():
        db = database(w, f"{PLAIN}; {ROWS}", is_native)
        reader = db.direct()
        hold(db, "UPDATE job SET state = 'done' WHERE id = 1")
        for statement in (
            text.replace("SELECT id", "SELECT (SELECT state FROM job j WHERE j.id = 1)"),
            "SELECT id FROM job WHERE state = 'done' OR treaty_at.is_free(job)",
            "SELECT id FROM job WHERE NOT treaty_at.is_free(job)",
        ):
            join(reader, "SET LOCAL treaty.lock_wait = 0", is_hooked=is_native)
            answer = read(reader, is_native, statement)
            reader.sql("ROLLBACK")
            check(f"{form}: {statement} waits", is_conflict(answer), vars(answer))


def test_a_version_that_is_undone_during_the_statement_is_not_free(w):
    db = database(w, f"{PLAIN}; {ROWS}", is_native=False)
    reader, holder = db.direct(), hold(db, "UPDATE job SET state = 'undone' WHERE id = 1")
    reader.sql("BEGIN; DECLARE c CURSOR FOR SELECT state FROM job WHERE id = 1 AND treaty_at.is_free(job)")
    undo(db, holder)
    check_equal("its rows", reader.sql("FETCH ALL FROM c"), "")


def drain_queue(db, is_native, text):
    """Four workers take all jobs, and every fifth attempt is undone. Returns how often each job was done."""
    done, attempts = [], itertools.count()

    def work():
        session, admin = db.direct(), db.admin()
        while True:
            xid = join(session, is_hooked=is_native)
            answer = read(session, is_native, text)
            if is_conflict(answer):
                session.sql("ROLLBACK")
                continue
            check_equal("the worker's error", answer.error, None)
            if not answer.rows:
                return session.sql("ROLLBACK")
            session.sql(f"UPDATE job SET state = 'done' WHERE id = {answer.rows}")
            commit(session, xid)
            decision = "release" if next(attempts) % 5 else "undo"
            admin.sql(f"SELECT treaty_at.{decision}('{xid}')")
            done.extend([int(answer.rows)] * (decision == "release"))

    for worker in [threads.submit(work) for _ in range(4)]:
        worker.result()
    return Counter(done)


def test_each_job_is_done_once(w):
    for form, (is_native, text) in FORMS.items():
        db = database(w, f"{PLAIN}; {ROWS}", is_native)
        check_equal(form, drain_queue(db, is_native, text), Counter(range(1, 201)))


main(globals())
