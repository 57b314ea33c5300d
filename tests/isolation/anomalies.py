"""Produces this database's columns of the table of anomalies in docs/concepts/guarantees.md, and compares them.

A schedule is a list of steps such as `1 write a 11`. The rows a and b start as 10 and 20, and the row c or d is new.
"""

import itertools
import queue
import sys
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

from lab import KIND, ROOT, Database, query, treaty, world

LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
BOTH = {"1", "2"}
# Each has a schedule, and a test of what its transactions saw, which of them committed, and the final rows.
ANOMALIES = {
    "G0": (
        "1 write a 11, 2 write a 12, 2 write b 22, 1 write b 21, 1 commit, 2 commit",
        lambda o: o.rows not in ([10, 20], [11, 21], [12, 22]),
    ),
    "G1a": ("1 write a 99, 2 read a, 1 abort, 2 commit", lambda o: "2" in o.committed and o.saw["2"] == [99]),
    "G1b": (
        "1 write a 99, 2 read a, 1 write a 11, 1 commit, 2 commit",
        lambda o: "2" in o.committed and o.saw["2"] == [99],
    ),
    "G1c": (
        "1 write a 11, 2 write b 22, 1 read b, 2 read a, 1 commit, 2 commit",
        lambda o: o.committed == BOTH and o.saw == {"1": [22], "2": [11]},
    ),
    "OTV": (
        "1 write a 11, 1 write b 21, 1 commit, 2 write a 12, 3 read a, 3 read b, 2 write b 22, 2 commit, 3 commit",
        lambda o: "3" in o.committed and o.saw["3"] == [12, 21],
    ),
    "PMP": (
        "1 count, 2 insert c 30, 2 commit, 1 count, 1 commit",
        lambda o: "1" in o.committed and o.saw["1"] == [0, 1],
    ),
    "P4": (
        "1 read a, 2 read a, 1 write a 11, 1 commit, 2 write a 11, 2 commit",
        lambda o: o.committed == BOTH and o.saw["1"] == o.saw["2"],
    ),
    "G-single": (
        "1 read a, 2 write a 12, 2 write b 18, 2 commit, 1 read b, 1 commit",
        lambda o: "1" in o.committed and o.saw["1"] == [10, 18],
    ),
    "G2-item": (
        "1 read b, 2 read a, 1 write a 11, 2 write b 21, 1 commit, 2 commit",
        lambda o: o.committed == BOTH and o.saw == {"1": [20], "2": [10]},
    ),
    "G2": (
        "1 count, 2 count, 1 insert c 30, 2 insert d 40, 1 commit, 2 commit",
        lambda o: o.committed == BOTH and o.saw == {"1": [0], "2": [0]},
    ),
}
# Further schedules of an anomaly, for reads that wait without a key.
VARIANTS = {
    "G1b": (
        "1 write a 31, 2 count, 3 write b 99, 1 commit, 3 write b 22, 3 commit, 2 commit",  # 3 begins while 2 waits
        lambda o: "2" in o.committed and o.saw["2"] == [2],
    ),
}
READS = {
    "key": "SELECT n FROM {table} WHERE id = '{row}'",
    "scan": "SELECT n FROM {table} WHERE tag = '{row}'",
    "lock": "SELECT n FROM {table} WHERE id = '{row}' FOR UPDATE",
}
# By name: the number of databases, and whether each statement commits locally.
SHAPES = {"whole": (1, False), "two databases": (2, False), "calls": (2, True)}

if KIND == "mysql":  # MariaDB does not say who holds only shared locks, so this must end their cycles
    world.sql[KIND]("SET GLOBAL innodb_lock_wait_timeout = 5")
LANES = [f"lane{n}" for n in range(6)]
SCHEMA = [f"CREATE TABLE {table} (id char(1) PRIMARY KEY, tag char(1), n int)" for table in LANES]
DATABASES = [Database(name, SCHEMA) for name in ("one", "two")]
free_lanes = queue.Queue()
for lane in LANES:
    free_lanes.put(lane)


class Abort(Exception):
    pass


class Actor(threading.Thread):
    """One global transaction, which takes a step whenever the schedule allows it."""

    def __init__(self, name, steps, play):
        super().__init__(name=name, daemon=True)
        self.steps, self.play, self.connections = steps, play, {}
        self.allowed, self.taken, self.error, self.xid = threading.Semaphore(0), 0, None, None

    def sql(self, db, text):
        if db not in self.connections:
            self.connections[db] = db.connect(self.play.level)
        return query(self.connections[db], text)

    def take(self, verb, row="a", value=None):
        p = self.play
        home = p.databases["abcd".index(row) % len(p.databases)]
        if verb == "write":
            self.sql(home, f"UPDATE {p.table} SET n = {value} WHERE id = '{row}'")
        elif verb == "insert":
            self.sql(home, f"INSERT INTO {p.table} VALUES ('{row}', '{row}', {value})")
        elif verb == "count":
            text = f"SELECT n FROM {p.table} WHERE n >= 30" + " FOR UPDATE" * (p.read == "lock")
            p.saw[self.name].append(sum(len(self.sql(db, text)) for db in p.databases))
        else:
            p.saw[self.name].append(self.sql(home, READS[p.read].format(table=p.table, row=row))[0][0])

    def run(self):
        *statements, (end,) = self.steps
        try:
            self.allowed.acquire()
            with treaty.transaction("anomaly") as transaction:
                self.xid = transaction.xid
                try:
                    for step in statements:
                        self.take(*step)
                        if self.play.commits_each or step is statements[-1]:
                            for connection in self.connections.values():
                                connection.commit()
                        self.taken += 1
                        self.allowed.acquire()
                finally:
                    for connection in self.connections.values():
                        connection.close()
                if end == "abort":
                    raise Abort
            self.play.committed.add(self.name)
        except Abort:
            pass
        except Exception as error:
            self.error = None if treaty.is_conflict(error) else error
        if self.xid:
            world.tc.outcome(self.xid)  # a late phase two would turn an anomaly into a conflict


def shows(schedule, level, shape, read, patience_s):
    """A step that outlasts `patience_s` counts as blocked, and the schedule goes on without it."""
    steps, is_anomaly = schedule
    steps = [step.split() for step in steps.split(", ")]
    count, commits_each = SHAPES[shape]
    play = SimpleNamespace(level=level, read=read, commits_each=commits_each, databases=DATABASES[:count])
    play.table, play.saw, play.committed = free_lanes.get(), defaultdict(list), set()
    for n, db in enumerate(play.databases):
        rows = ", ".join(["('a', 'a', 10)", "('b', 'b', 20)"][n::count])
        db.admin(f"DELETE FROM {play.table}; INSERT INTO {play.table} VALUES {rows}")
    actors = {who: Actor(who, [step for other, *step in steps if other == who], play) for who, *_ in steps}
    allowed = dict.fromkeys(actors, 0)
    for actor in actors.values():
        actor.start()
    for who, *_ in steps:
        actor, deadline = actors[who], time.monotonic() + patience_s
        allowed[who] += 1
        actor.allowed.release()
        while actor.is_alive() and actor.taken < allowed[who] and time.monotonic() < deadline:
            time.sleep(0.005)
    for actor in actors.values():
        actor.join(45)
        assert not actor.is_alive() and not actor.error, (steps, level, shape, read, actor.error or "it is frozen")
    final = sorted(row for db in play.databases for row in db.admin(f"SELECT id, n FROM {play.table}"))
    play.rows = [int(n) for _, n in final]
    free_lanes.put(play.table)
    return is_anomaly(play)


def cell(name, level, patience_s):
    schedules = [ANOMALIES[name], *([VARIANTS[name]] if name in VARIANTS and KIND == "postgresql" else [])]

    def occurs(shapes, read):
        plays = itertools.product(schedules, shapes)
        return any(shows(schedule, level or LEVELS[0], shape, read, patience_s) for schedule, shape in plays)

    if not level:
        return "Yes" if occurs(SHAPES, "lock") else "No"
    whole, *split = SHAPES
    if occurs([whole], "key"):
        return "Yes"
    if occurs(split, "key"):
        return "Split"
    return "Scan" if " read " in ANOMALIES[name][0] and occurs(SHAPES, "scan") else "No"


def documented():
    """By anomaly and level; the column of locking reads has the level None."""
    heading = "**PostgreSQL**" if KIND == "postgresql" else "**MySQL and MariaDB**"
    page = Path(ROOT, "docs/concepts/guarantees.md").read_text(encoding="utf-8")
    lines = page.partition(heading)[2].split("\n\n")[1].splitlines()[2:] if heading in page else []
    rows = [[text.strip() for text in line.strip("|").split("|")] for line in lines]
    return {
        (row[0].rpartition("(")[2].rstrip(")"), level): text
        for row in rows
        for level, text in zip([*LEVELS, None], row[1:], strict=True)
    }


def observe(key):
    """On a busy machine a slow step looks blocked, which hides an anomaly. So a difference is tried again."""
    order = ["No", "Scan", "Split", "Yes"]
    for patience_s in 0.3, 1, 3:
        text = cell(*key, patience_s)
        if order.index(text) >= order.index(expected.get(key, text)):
            break
    return text


expected = documented()
keys = list(itertools.product(ANOMALIES, [*LEVELS, None]))
# PostgreSQL's serializable transactions can fail each other across tables.
alone = [key for key in keys if KIND == "postgresql" and key[1] == "SERIALIZABLE"]
with ThreadPoolExecutor(len(LANES)) as pool:
    together = [key for key in keys if key not in alone]
    seen = dict(zip(together, pool.map(observe, together), strict=True))
seen |= {key: observe(key) for key in alone}
for name in ANOMALIES:
    print(f"| {name} | " + " | ".join(seen[name, level] for level in [*LEVELS, None]) + " |")
wrong = {key: (seen[key], expected.get(key)) for key in keys if seen[key] != expected.get(key)}
sys.exit(f"seen, and documented: {wrong}" if wrong else 0)
