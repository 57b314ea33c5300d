#!/usr/bin/env python3
"""A service with libtreaty that speaks Seata's protocol, as in a cluster of Seata's.

usage: join.py SOURCE_DIR BUILD_DIR FOLDER

It shares a database and its transactions with a service on Seata's published Java
client: either begins, both change rows, neither gets the other's. Each is killed
when it has done its part, and so is the coordinator; then all is undone, and no undo
record is left. The coordinator is treatyd's door for such clients.
"""

import tempfile
from collections.abc import Callable

import clients
from clients import Service, add, check_equal, exclude, until


def pair(db: clients.Database) -> tuple[int, int]:
    return db.money(7), db.money(8)


def together(java: Service, c: Service, db: clients.Database) -> None:
    for begins, joins in ((java, c), (c, java)):
        for end in "commit", "rollback":
            before = pair(db)
            xid = begins.do("begin 60000")
            joins.do("join " + xid)
            java.do("at " + add(-1, 7))
            c.do("at " + add(1, 8))
            joins.do("leave")
            begins.do(end)
            moved = int(end == "commit")
            check_equal("together", pair(db), (before[0] - moved, before[1] + moved))


def known_by_its_key(java: Service, c: Service, db: clients.Database) -> None:
    """Text, and two columns whose order is that of Java's hash map."""
    db.ask("CREATE TABLE item (shop VARCHAR(20), amount DECIMAL(6, 2), n INT, PRIMARY KEY (shop, amount))")
    db.ask("INSERT INTO item VALUES ('Märkt', 1.50, 0)")
    db.ask("CREATE TABLE who (name VARCHAR(20) PRIMARY KEY, n INT)")
    db.ask("INSERT INTO who VALUES ('Ann', 0)")
    for sql in "UPDATE item SET n = n + 1", "UPDATE who SET n = n + 1":
        exclude(java, sql, c, sql)
        exclude(c, sql, java, sql)


def other_modes(java: Service, c: Service, db: clients.Database) -> None:
    for end, what in ("commit", "confirm"), ("rollback", "cancel"):
        before = db.money(6)
        xid = java.do("begin 60000")
        c.do("join " + xid)
        c.do("try")
        c.do("xa " + add(1, 6))
        c.do("leave")
        java.do(end)
        after = before + int(end == "commit")
        until("TCC: " + what, lambda xid=xid, what=what: db.points(xid) == what)
        until("XA: " + end, lambda after=after: db.money(6) == after)


def dies(victim: Service, other: Service, db: clients.Database, start: Callable[[], Service]) -> Service:
    """Of the two in a transaction; the next of its kind undoes what it did."""
    before = pair(db)
    xid = other.do("begin 60000")
    victim.do("join " + xid)
    victim.do("at " + add(-5, 7))
    other.do("at " + add(5, 8))
    victim.kill()
    other.do("rollback")
    again = start()
    until("what a dead service did is undone", lambda: pair(db) == before)
    return again


def coordinator_dies(c: Service, tc: clients.Coordinator, db: clients.Database) -> None:
    """On rows of its own: what was just undone may still be locked after a crash."""
    for end, one, other in ("commit", 2, 3), ("rollback", 4, 5):
        before = db.money(one), db.money(other)
        c.do("begin 60000")
        c.do("at " + add(-5, one))
        tc.kill()
        tc.start()
        c.do("at " + add(5, other))
        c.do(end)
        moved = 5 * int(end == "commit")
        after = before[0] - moved, before[1] + moved
        until("after a crash", lambda rows=(one, other), after=after: (db.money(rows[0]), db.money(rows[1])) == after)


def play(client: tuple[str, str, str], kind: str, dsn: str) -> None:
    classes = clients.fetch(*client)
    with tempfile.TemporaryDirectory(prefix="treaty-join-") as place:
        db = clients.Database(kind, dsn, "join_" + client[1].replace(".", "_"))
        tc = clients.Coordinator(place, db.resource)

        def start_c() -> Service:
            return Service(clients.agent, f"seata://127.0.0.1:{tc.seata}", db.dsn, db.resource)

        def start_java() -> Service:
            return clients.shop(classes, tc, db)

        java, c = start_java(), start_c()
        together(java, c, db)
        if kind == "postgresql":
            other_modes(java, c, db)
        exclude(java, add(1, 7), c, add(1, 7))
        exclude(c, add(1, 7), java, add(1, 7))
        known_by_its_key(java, c, db)
        c = dies(c, java, db, start_c)
        java = dies(java, c, db, start_java)
        coordinator_dies(c, tc, db)
        for table in "undo_log", "treaty_undo_log":
            until(
                "no undo record is left",
                lambda table=table: db.ask(f"SELECT count(*) FROM {table} WHERE log_status = 0") == "0",
            )
        clients.end_all()
    print(f"libtreaty beside seata-all {client[1]} on {kind} works", flush=True)


if __name__ == "__main__":
    clients.with_servers(play, *clients.UNDO_LOG)
