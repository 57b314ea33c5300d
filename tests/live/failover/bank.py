"""bank.py SOURCE BUILD_DIR [TRANSFERS]: money is counted through failovers, copies and new passwords.

Tellers move money from PostgreSQL to MariaDB through two proxies, and roll half of the transfers
back. Meanwhile both primaries are killed and their replicas promoted, a copy of each is started
with a third proxy, and the passwords of phase two change. TRANSFERS more commit after each step.
Every balance must match the ledger of committed transfers.
"""

import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from fleet import FOLDER, Server, attempt, await_end, begin, check, decide, start_proxy, until

TRANSFERS = int(sys.argv[3]) if len(sys.argv) > 3 else 5
ACCOUNTS, TELLERS = 30, 3
PASSWORD_FILE = FOLDER / "password"
ledger: list[tuple[str, str, int, int]] = []  # xid, decision, account, amount
closed = threading.Event()


def set_password(servers: list[Server], password: str) -> None:
    pg, my = servers
    pg.sql(
        f"ALTER ROLE two PASSWORD '{password}';"
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'two'"
    )
    my.sql(f"ALTER USER two IDENTIFIED BY '{password}'")
    for session in my.sql("SELECT id FROM information_schema.processlist WHERE user = 'two'").split():
        attempt(my.dsn, "KILL " + session)
    PASSWORD_FILE.touch(0o600)
    PASSWORD_FILE.write_text(password)


def start_pair(kind: str) -> tuple[Server, Server]:
    primary = Server(kind).start().open_accounts(ACCOUNTS + 1)
    if primary.pg:
        primary.sql("CREATE ROLE two LOGIN SUPERUSER")
        rules = primary.data / "pg_hba.conf"
        rules.write_text("host all two 127.0.0.1/32 scram-sha-256\n" + rules.read_text())
    else:
        primary.sql("CREATE USER two; GRANT ALL ON *.* TO two")
    (replica,) = primary.copies(1)
    replica.follow(primary)
    return primary, replica


def book(dsn: str, xid: str, account: int, amount: int) -> str:
    """Returns the error."""
    done = attempt(dsn, f"SET treaty_xid = '{xid}';UPDATE acct SET n = n + {amount} WHERE id = {account}")
    return (done.stderr or "failed") if done.returncode else ""


def transfer(xid: str, account: int, amount: int) -> bool:
    return not any(
        book(random.choice(proxies).dsn[scheme], xid, account, sign * amount)
        for scheme, sign in (("postgresql", -1), ("mysql", 1))
    )


def teller() -> None:
    while not closed.is_set():
        xid, account, amount = begin(), random.randrange(ACCOUNTS), random.randint(1, 50)
        booked = transfer(xid, account, amount)
        decision = random.choice(("commit", "rollback")) if booked else "rollback"
        decide(xid, decision)
        ledger.append((xid, decision, account, amount))
        closed.wait(0 if booked else 0.2)


def await_commits(when: str) -> None:
    start = len(ledger)
    until(
        "transfers commit " + when,
        lambda: sum(entry[1] == "commit" for entry in ledger[start:]) >= TRANSFERS,
        90 + TRANSFERS,
    )


with ThreadPoolExecutor(TELLERS + 2) as pool:
    pairs = list(pool.map(start_pair, ("postgresql", "mariadb")))
    primaries, replicas = [pair[0] for pair in pairs], [pair[1] for pair in pairs]
    set_password(primaries, "first")
    urls = [f"{a.scheme}://two@{a.address},{b.address}/{a.database}" for a, b in pairs]
    proxies = [start_proxy(primaries, f"--password-file={PASSWORD_FILE}", urls=urls) for _ in range(2)]
    spanning = begin()
    check("a transfer stays open throughout", transfer(spanning, ACCOUNTS, 30))
    tellers = [pool.submit(teller) for _ in range(TELLERS)]
    try:
        await_commits("at first")
        for primary, replica in pairs:
            primary.kill()
            replica.promote()
            await_commits(f"after the failover of {primary.kind}")

        # The copies have the undo records of the open transfer, too.
        copies = list(pool.map(lambda dead: Server(dead.kind, dead).start(), primaries))
        stray = start_proxy(copies)
        for copy, replica in zip(copies, replicas, strict=True):
            error = book(stray.dsn[copy.scheme], begin(), 0, 1)
            check("the copy is refused", copy.address in error and replica.address in error, error)
            error = book(proxies[1].dsn[copy.scheme], begin(), ACCOUNTS, 1)
            check("the open transfer has its lock", spanning in error, error)
        await_commits("beside the copies")

        set_password(replicas, "second")
        await_commits("with the new passwords")
        for proxy in proxies:  # from now on, any of the three may get a rollback
            proxy.stop()
            proxy.start()
        decide(spanning, "rollback")
        ledger.append((spanning, "rollback", ACCOUNTS, 30))
        await_commits("after the proxies' restart")
    finally:
        closed.set()
    for future in tellers:
        future.result()

moved = [0] * (ACCOUNTS + 1)
for xid, decision, account, amount in ledger:
    check(f"{xid} ends as decided", (await_end(xid) == "Committed") == (decision == "commit"))
    moved[account] += amount if decision == "commit" else 0
for replica, sign in zip(replicas, (-1, 1), strict=True):
    balances = [int(n) for n in replica.sql("SELECT n FROM acct ORDER BY id").split()]
    check(
        f"the balances of {replica.kind} match the ledger",
        balances == [100 + sign * amount for amount in moved],
        balances,
        moved,
    )
print(f"{len(ledger)} transfers moved {sum(moved)}")
