"""cases.py SOURCE BUILD_DIR KIND… [CASE…]: rollbacks reach the database that was written.

KIND is postgresql, mariadb or sqlite. The oracle is the balance on each server.
"""

import atexit
import itertools
import os
import shutil
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import quote

from fleet import (
    BUILD,
    COORDINATOR,
    FOLDER,
    MYSQL,
    Endpoint,
    Proxy,
    Server,
    attempt,
    await_end,
    begin,
    check,
    decide,
    start_proxy,
    tc,
    until,
)
from fixture import Treatyd, free_port, select_cases
from proxy_world import with_port

DEBIT = "UPDATE acct SET n = n - 30 WHERE id = {}"
SCHEMAS = ["public", "missing,%22Shop%22,public"]  # search paths, as in a URL
NO_SUCCESSOR = "not known to be its successor;"


class Service:
    def __init__(self, dsn: str) -> None:
        self.process = subprocess.Popen(
            [BUILD + "/tests/live/failover_service", COORDINATOR, dsn],
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        atexit.register(self.kill)
        check("the service starts", (said := self.call()) == "ok", said)

    def call(self, *words: str) -> str:
        assert self.process.stdout
        print(*words, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()

    def debit(self, mode: str, account: int) -> str:
        xid = begin()
        check("it writes", (said := self.call(mode, xid, DEBIT.format(account))) == "ok", said)
        return xid

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def try_debit(proxy: Proxy, account: int, xid: str = "") -> str:
    """Returns the error."""
    (dsn,) = proxy.dsn.values()
    return attempt(dsn, f"SET treaty_xid = '{xid or begin()}'; " + DEBIT.format(account)).stderr


def debit(proxy: Proxy, account: int) -> str:
    xid = begin()
    check("the proxy writes", not (error := try_debit(proxy, account, xid)), error, proxy.log())
    return xid


def lose_commit(server: Server, xid: str, account: int) -> None:
    """Leaves the database as if the branch had registered and never committed."""
    server.sql(f"DELETE FROM undo_log WHERE xid = '{xid}';UPDATE acct SET n = 100 WHERE id = {account}")


def roll_back(*xids: str) -> None:
    for xid in xids:
        decide(xid, "rollback")
        check("it is rolled back", await_end(xid) == "Rollbacked")


def hangs(xid: str, reason: str, decision: str = "rollback") -> None:
    def shows_reason() -> bool:
        tx = tc.api("transactions/" + xid)
        check("it does not end", tx["status"] not in ("Rollbacked", "Committed"), tx)
        return reason in str(tx)

    decide(xid, decision)
    until(f"{xid} waits because of: {reason}", shows_reason)


def names_both(error: str, a: Server, b: Server) -> None:
    check("the refusal names both servers", a.address in error and b.address in error, error)


def start_native_proxy(server: Server) -> Proxy:
    """A proxy whose branches name the server's native id, as those that 0.3.0 has stored do."""
    options = ()
    if not server.pg:
        uid = server.sql("SELECT @@server_uuid" if MYSQL else "SELECT @@server_uid")
        options = (f"--resource=mysql:{uid}/test",)
    return start_proxy([server], *options)


def a_copy_answers_for_no_branch_of_its_original(original: Server) -> None:
    proxy, service = start_proxy([original]), Service(original.dsn)
    inherited, prepared, lost = debit(proxy, 0), service.debit("xa", 1), debit(proxy, 2)
    lose_commit(original, lost, 2)
    proxy.stop()
    service.kill()
    copy = original.copies(1)[0].start()
    proxy.start()
    roll_back(lost)  # a restart of the server and the proxy needs no operator
    later = debit(proxy, 3)
    name = tc.good("database", "init", original.dsn)
    done = subprocess.run(
        [BUILD + "/bin/treaty", "database", "rename", original.dsn], capture_output=True, text=True, check=False
    )
    check("an open branch prevents a rename", done.returncode == 5 and later in done.stderr, done)
    check("the id stays", name == tc.good("database", "init", original.dsn))
    proxy.stop()

    wrong, wrong_service = start_proxy([copy]), Service(copy.dsn)
    names_both(try_debit(wrong, 4), original, copy)
    for mode in ("at", "xa"):
        names_both(wrong_service.call(mode, begin(), DEBIT.format(4)), original, copy)
    hangs(inherited, NO_SUCCESSOR)
    hangs(later, NO_SUCCESSOR)
    hangs(prepared, NO_SUCCESSOR, "commit")
    # One proxy for both servers, with the copy first.
    second = with_port(original.dsn, port := free_port())
    both = start_proxy([copy], f"--listen={original.scheme}://127.0.0.1:{port}", "--database", original.dsn)
    names_both(try_debit(both, 4), original, copy)
    done = attempt(second, f"SET treaty_xid = '{(xid := begin())}'; " + DEBIT.format(4))
    check("the original keeps working", done.returncode == 0, done.stderr)
    roll_back(xid, inherited, later)
    both.stop()
    proxy.start()
    service = Service(original.dsn)
    await_end(prepared)
    check("the original has the outcomes", [original.balance(i) for i in range(5)] == [100, 70, 100, 100, 100])

    name = tc.good("database", "rename", copy.dsn)
    check("the copy has its own id", name != tc.good("database", "init", original.dsn))
    check("a repeated rename keeps it", name == tc.good("database", "rename", copy.dsn))
    roll_back(debit(proxy, 4), debit(wrong, 4))  # they share no locks
    check("both are restored", original.balance(4) == copy.balance(4) == 100)
    for end in (proxy.stop, wrong.stop, service.kill, wrong_service.kill, copy.kill):
        end()


def the_coordinator_finds_a_copy_that_has_no_lineage(original: Server, copy: Server) -> None:
    """On MariaDB, the same resource name stands for the same server_uid."""
    same = () if original.pg else ("--resource=shard",)
    proxy = start_proxy([original], *same)
    held = debit(proxy, 5)
    wrong = start_proxy([copy.start()], *same)
    names_both(try_debit(wrong, 6), original, copy)
    wrong.stop()
    named = start_proxy([copy], urls=[f"{copy.dsn}?resource={copy.kind}-2"])
    roll_back(debit(named, 5), debit(proxy, 6), held)
    check("both are restored", original.balance(5) == copy.balance(5) == 100)
    for end in (proxy.stop, named.stop, copy.kill):
        end()


def a_dump_under_another_name_has_its_own_id(server: Server) -> None:
    server.sql(
        "CREATE DATABASE twin TEMPLATE postgres"
        if server.pg
        else "CREATE DATABASE twin; CREATE TABLE twin.undo_log_identity SELECT * FROM undo_log_identity"
    )
    name = tc.good("database", "init", server.dsn.rpartition("/")[0] + "/twin")
    check("it is named after itself", name.endswith("/twin\n"), name)


def only_an_operator_adds_the_table_to_a_publication(server: Server) -> None:
    def is_published() -> bool:
        return "undo_log_identity" in attempt(dsn, "TABLE pg_publication_tables").stdout

    server.sql("CREATE DATABASE source")
    dsn = server.dsn.rpartition("/")[0] + "/source"
    attempt(
        dsn,
        "CREATE TABLE acct (id int PRIMARY KEY, n int); INSERT INTO acct VALUES (0, 100);"
        "CREATE PUBLICATION everything FOR ALL TABLES",
    )
    proxy = start_proxy([server], urls=[dsn])
    done = attempt(
        proxy.dsn["postgresql"].rpartition("/")[0] + "/source",
        f"SET treaty_xid = '{(xid := begin())}'; " + DEBIT.format(0),
    )
    check("the proxy writes", done.returncode == 0, done.stderr)
    roll_back(xid)
    check("the row is restored", attempt(dsn, "SELECT n FROM acct").stdout.split() == ["100"])
    check("the proxy only warns", not is_published() and "logical subscribers" in proxy.log())
    tc.good("database", "init", dsn)
    check("the command creates the table", is_published())
    proxy.stop()


def new_database(server: Server, name: str, schema: str) -> tuple[str, str]:
    """The operator's DSN, and that of a service whose accounts are in `schema` on PostgreSQL."""
    server.sql(f"CREATE DATABASE {name}")
    dsn = server.dsn.rpartition("/")[0] + "/" + name
    own = dsn + (f"?options=-csearch_path%3D{schema}" if server.pg else "")
    done = attempt(
        own,
        ('CREATE SCHEMA "Shop";' if server.pg else "")
        + "CREATE TABLE acct (id int PRIMARY KEY, n int); INSERT INTO acct VALUES (0, 100)",
    )
    check("the database is set up", done.returncode == 0, done.stderr)
    return dsn, own


def an_agent_creates_the_table_unless_it_would_be_published(server: Server) -> None:
    """The oracle is whether PostgreSQL publishes another new table of that service."""
    for n, schema in enumerate(SCHEMAS):
        _, dsn = new_database(server, f"published_{n}", schema)
        for tables in ("TABLE acct", "ALL TABLES", "TABLES IN SCHEMA public", 'TABLES IN SCHEMA "Shop"'):
            done = attempt(
                dsn,
                "DROP PUBLICATION IF EXISTS p; DROP TABLE IF EXISTS probe, undo_log_identity;"
                f"CREATE PUBLICATION p FOR {tables}; CREATE TABLE probe (); TABLE pg_publication_tables",
            )
            check("the publication is set up", done.returncode == 0, done.stderr)
            Service(dsn).kill()
            created = attempt(dsn, "TABLE undo_log_identity").returncode == 0
            check(f"{tables} with {schema}", created != ("probe" in done.stdout), done.stdout)


def no_rename_voids_a_lock(server: Server) -> None:
    """For each schema of the service, time zone, and command since its write."""
    for n, (schema, zone) in enumerate(itertools.product(SCHEMAS if server.pg else [""], ("-11:00", "+11:00"))):
        server.sql(f"ALTER ROLE treaty SET timezone = '{zone}'" if server.pg else f"SET GLOBAL time_zone = '{zone}'")
        dsn, own = new_database(server, f"renamed_{n}", schema)
        service = Service(own)
        xid = service.debit("at", 0)
        for command, target in itertools.product(("init", "adopt"), dict.fromkeys((own, dsn))):
            name = tc.good("database", command, target)
            done = subprocess.run(
                [BUILD + "/bin/treaty", "database", "rename", target], capture_output=True, text=True, check=False
            )
            check(f"refused with {schema} at {zone} after {command}", done.returncode == 5 and xid in done.stderr, done)
        roll_back(xid)
        check("the row is restored", attempt(own, "SELECT n FROM acct").stdout.split() == ["100"])
        check("the rename then succeeds", tc.good("database", "rename", dsn) != name)
        service.kill()


def start_pooler(server: Server) -> str:
    """Returns the DSN of the database `live` behind a PgBouncer."""
    port, path = free_port(), f"{FOLDER}/pooler.ini"
    with open(path, "w", encoding="ascii") as file:
        file.write(
            f"[databases]\nlive = host={server.address.replace(':', ' port=')} user=treaty\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n"
            "auth_type = any\npool_mode = transaction\nserver_login_retry = 0\n"
            + ("user = postgres\n" if os.geteuid() == 0 else "")
        )
    atexit.register(subprocess.Popen(["pgbouncer", "-q", path]).kill)
    dsn = f"postgresql://treaty@127.0.0.1:{port}/live"
    until("the pooler listens", lambda: attempt(dsn, "SELECT 1").returncode == 0)
    return dsn


def a_database_that_takes_the_name_is_no_successor(server: Server) -> None:
    def balances(name: str) -> list[str]:
        return attempt(f"{host}/{name}", "SELECT n FROM acct WHERE id > 17").stdout.split()

    def swap() -> None:
        server.sql(
            "ALTER DATABASE live ALLOW_CONNECTIONS false;"
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'live';"
            "BEGIN; ALTER DATABASE live RENAME TO aside; ALTER DATABASE spare RENAME TO live;"
            "ALTER DATABASE aside RENAME TO spare; COMMIT;"
            "ALTER DATABASE spare ALLOW_CONNECTIONS true"
        )

    def write(account: int) -> str:
        done = attempt(
            proxy.dsn["postgresql"].rpartition("/")[0] + "/live",
            f"SET treaty_xid = '{(xid := begin())}'; " + DEBIT.format(account),
        )
        check("the proxy writes", done.returncode == 0, done.stderr)
        return xid

    host = server.dsn.rpartition("/")[0]
    server.sql("CREATE DATABASE live TEMPLATE postgres; CREATE DATABASE spare TEMPLATE postgres")
    proxy = start_proxy([server], urls=[host + "/live"])
    held = write(18)
    swap()
    hangs(held, "has taken the name")
    roll_back(write(19))
    proxy.stop()
    swap()
    proxy.start()
    roll_back(held)
    check("both are restored", balances("live") == balances("spare") == ["100"] * 2)
    held = write(18)
    proxy.stop()
    swap()
    proxy.start()
    hangs(held, "has taken the name")
    tc.good("database", "adopt", host + "/live")
    await_end(held)
    proxy.stop()
    # Behind a pooler, phase two's connection survives the swap.
    proxy = start_proxy([server], urls=[start_pooler(server)])
    roll_back(write(19))
    held = write(19)
    swap()
    hangs(held, "has taken the name")
    swap()
    roll_back(held)
    proxy.stop()


def a_failover_keeps_locks_and_branches(primary: Server) -> Server:
    (replica,) = primary.copies(1)
    replica.follow(primary)
    urls = [primary.dsn.replace(primary.address, f"{primary.address},{replica.address}")]
    name = tc.good("database", "init", primary.dsn).strip()
    proxy, service = start_proxy([primary], urls=urls), Service(primary.dsn)
    held, lost = debit(proxy, 7), debit(proxy, 8)
    lose_commit(primary, lost, 8)
    kept, undone = service.debit("xa", 9), service.debit("xa", 10)
    check("the try runs", service.call("barrier", held, "try") == "run")
    start_proxy([replica], urls=[replica.dsn + "?allow_replica=1"]).stop()
    service.kill()
    primary.kill()
    replica.promote()
    roll_back(debit(proxy, 11))

    key = str(FOLDER / f"{primary.kind}.key")
    tc.good("key", "create", primary.kind, "--resources", name, "--out", key)
    limited = start_proxy([replica], "--key-file", key, application=primary.kind)
    check("the lock holds", held in (error := try_debit(limited, 7)), error)
    roll_back(debit(limited, 11))
    limited.stop()

    native = start_native_proxy(replica)
    ours, theirs = debit(proxy, 12), debit(native, 13)
    check("they exclude each other", ours in try_debit(native, 12) and theirs in try_debit(proxy, 13))
    native.stop()
    roll_back(ours, theirs, held, lost)

    service = Service(replica.dsn)
    check("the barrier has the try", [service.call("barrier", held, op) for op in ("try", "cancel")] == ["skip", "run"])
    decide(kept, "commit")
    await_end(kept)
    roll_back(undone)
    check(
        "the replica has the outcomes", [replica.balance(i) for i in range(7, 14)] == [100, 100, 70, 100, 100, 100, 100]
    )
    proxy.stop()
    service.kill()
    return replica


def an_unseen_move_needs_an_operator_only_for_a_missing_record(old: Server) -> Server:
    proxy = start_proxy([old])
    held, lost = debit(proxy, 14), debit(proxy, 15)
    lose_commit(old, lost, 15)
    proxy.stop()
    old.end("stop")
    (old.folder / f"{old.kind}.port").write_text(f"{free_port()}\n")
    new = old.start()
    proxy = start_proxy([new])
    roll_back(debit(proxy, 16), held)
    hangs(lost, NO_SUCCESSOR)
    tc.good("database", "adopt", new.dsn)
    await_end(lost)
    check("all is restored", [new.balance(i) for i in (14, 15, 16)] == [100] * 3)
    proxy.stop()
    return new


def a_copy_does_not_replace_a_stopped_original(original: Server) -> None:
    proxy = start_proxy([original])
    inherited = debit(proxy, 2)
    proxy.stop()
    original.end("stop")
    copy = Server(original.kind, original).start()
    wrong = start_proxy([copy])
    hangs(inherited, NO_SUCCESSOR)
    original.start()
    roll_back(debit(proxy.start(), 3), inherited)
    check("the original is restored", original.balance(2) == original.balance(3) == 100)
    until("the copy is refused", lambda: "same resource id" in try_debit(wrong, 4))
    for end in (proxy.stop, wrong.stop, copy.kill):
        end()


def a_replica_under_a_new_dsn_finishes_rollbacks(primary: Server) -> None:
    (replica,) = primary.copies(1)
    replica.follow(primary)
    proxy = start_proxy([primary])
    held = debit(proxy, 19)
    proxy.stop()
    primary.kill()
    replica.promote()
    proxy = start_proxy([replica])
    roll_back(held)
    check("the replica is restored", replica.balance(19) == 100)
    proxy.stop()
    replica.kill()


def an_older_copy_at_the_same_address_is_no_restart(server: Server) -> None:
    def swap_files() -> None:
        server.end("stop")
        aside = server.data.rename(server.folder / "aside")
        image.data.rename(server.data)
        aside.rename(image.data)
        server.start()

    def write_log(table: str) -> None:
        server.sql(f"CREATE TABLE {table} AS SELECT repeat('x', 200) AS x FROM acct a, acct b, acct c")

    tc.good("database", "init", server.dsn)
    (image,) = server.copies(1)
    write_log("history")
    time.sleep(1)  # MariaDB's start time has whole seconds
    proxy = start_proxy([server])
    xid, second = debit(proxy, 0), debit(proxy, 1)
    proxy.stop()
    swap_files()
    proxy.start()
    hangs(xid, NO_SUCCESSOR)
    # Neither a longer log nor a restart makes it the successor.
    write_log("more")
    write_log("still_more")
    server.kill()
    server.start()
    hangs(second, NO_SUCCESSOR)
    proxy.stop()
    swap_files()
    proxy.start()
    roll_back(xid, second)
    check("the original is restored", server.balance(0) == server.balance(1) == 100)
    proxy.stop()


def a_crash_needs_no_operator_without_the_table(server: Server) -> None:
    server.sql("DROP TABLE undo_log_identity")
    proxy = start_proxy([server], "--create-undo-table=no")
    check("the proxy warns", "identity cannot be stored" in proxy.log())
    held, lost = debit(proxy, 17), debit(proxy, 18)
    lose_commit(server, lost, 18)
    proxy.stop()
    server.kill()
    server.start()
    roll_back(debit(proxy.start(), 19), held, lost)
    check("all is restored", [server.balance(i) for i in (17, 18, 19)] == [100] * 3)
    proxy.stop()
    server.kill()


def another_sqlite_file_at_the_same_path_is_no_answer() -> None:
    path, copy, aside = (FOLDER / name for name in ("bank.db", "copy.db", "aside.db"))
    with closing(sqlite3.connect(path)) as db:
        db.executescript("CREATE TABLE acct (id INTEGER PRIMARY KEY, n int);INSERT INTO acct VALUES (0, 100)")
    shutil.copy(path, copy)
    service = Service(f"sqlite:{path}")
    xid = service.debit("at", 0)
    service.kill()
    path.rename(aside)
    copy.rename(path)
    service = Service(f"sqlite:{path}")
    hangs(xid, "another file")
    service.kill()
    for journal in FOLDER.glob("bank.db-*"):
        journal.unlink()
    aside.rename(path)
    Service(f"sqlite:{path}")
    await_end(xid)
    with closing(sqlite3.connect(path, timeout=90)) as db:
        check("the file is restored", db.execute("SELECT n FROM acct").fetchall() == [(100,)])


def phase_two_follows_a_rotated_password(server: Server) -> None:
    def rotate(user: str, password: str) -> str:
        """Ends the sessions of both users, and leaves only this login valid."""
        for each in "blue", "green":
            secret = password if each == user else "revoked"
            if server.pg:
                server.sql(
                    f"ALTER USER {each} PASSWORD '{secret}'; SELECT pg_terminate_backend(pid, 9000) "
                    f"FROM pg_stat_activity WHERE usename = '{each}'"
                )
            else:
                server.sql(f"ALTER USER {each} IDENTIFIED BY '{secret}'")
                for session in server.sql(
                    f"SELECT id FROM information_schema.processlist WHERE user = '{each}'"
                ).split():
                    attempt(server.dsn, f"KILL {session}")
        dsn = f"{server.scheme}://{user}:{quote(password, safe='')}@{server.address}/{server.database}"
        return dsn + ("?ssl=1" if MYSQL and not server.pg else "")

    if server.pg:
        rules = server.data / "pg_hba.conf"
        rules.write_text("host all blue,green 127.0.0.1/32 scram-sha-256\n" + rules.read_text())
        server.sql("CREATE USER blue SUPERUSER; CREATE USER green SUPERUSER; SELECT pg_reload_conf()")
    else:
        server.sql("CREATE USER blue, green; GRANT ALL ON *.* TO blue, green")
    service = Service(rotate("blue", "first"))
    for user, password in ("blue", "se&cond?@/"), ("green", "third"):
        service.call("dsn", "-", rotate(user, password))
        roll_back(service.debit("at", 0), service.debit("xa", 1))
        check("both are undone", [server.balance(0), server.balance(1)] == [100, 100])
    service.kill()


def a_read_only_default_of_phase_two_is_no_fence(server: Server) -> None:
    server.sql("CREATE USER careful SUPERUSER; ALTER USER careful SET default_transaction_read_only = on")
    listed = server.dsn.replace(server.address, f"127.0.0.1:{free_port()},{server.address}")
    for url in listed.replace("treaty@", "careful@"), server.dsn + "?options=-cdefault_transaction_read_only%3Don":
        proxy = start_proxy([server], urls=[url])
        roll_back(debit(proxy, 2))
        check("it is undone", server.balance(2) == 100)
        proxy.stop()


def a_fenced_primary_gets_no_phase_two(old: Server) -> None:
    """As in a managed switchover. The agents' user could override the fence."""
    (new,) = old.copies(1)
    new.follow(old)
    name = Endpoint(old)
    service = Service(name.dsn)
    undone, kept, dropped = service.debit("at", 3), service.debit("xa", 4), service.debit("xa", 5)
    if old.pg:
        old.sql(
            "ALTER SYSTEM SET default_transaction_read_only = on; ALTER SYSTEM RESET synchronous_standby_names;"
            "SELECT pg_reload_conf()"
        )
        until("the fence is up", lambda: old.sql("SHOW default_transaction_read_only") == "on")
    else:
        old.sql(f"SET GLOBAL read_only = ON, GLOBAL rpl_semi_sync_{'source' if MYSQL else 'master'}_enabled = OFF")
    new.promote()
    for xid, decision in (undone, "rollback"), (kept, "commit"), (dropped, "rollback"):
        hangs(xid, "it is read-only (", decision)
    name.server = new
    check("they end", [await_end(xid) for xid in (undone, kept, dropped)] == ["Rollbacked", "Committed", "Rollbacked"])
    check("the new primary has the outcomes", [new.balance(i) for i in (3, 4, 5)] == [100, 70, 100])
    check("the old one was not written", [old.balance(i) for i in (3, 4, 5)] == [70, 100, 100])
    service.kill()
    new.kill()


def a_reader_with_innodb_read_only_is_passed_over(writer: Server) -> None:
    writer.sql("SET GLOBAL innodb_fast_shutdown = 0")
    (reader,) = writer.copies(1)
    with open(reader.data.parent / "more.cnf", "a", encoding="ascii") as options:
        options.write("innodb_read_only=1\nskip_log_bin\n")
    reader.start()
    beside = start_proxy([reader], application="reports")
    proxy = start_proxy([writer], urls=[writer.dsn.replace(writer.address, f"{reader.address},{writer.address}")])
    roll_back(debit(proxy, 6))
    check("it is undone", writer.balance(6) == 100)
    check("the reader is no rival", "one resource id" not in beside.log() + proxy.log(), beside.log(), proxy.log())
    proxy.stop()
    beside.stop()
    store = f"mysql://treaty@{reader.address},{writer.address}/test"
    (password := FOLDER / "store.password").write_text("treaty")
    password.chmod(0o600)
    node = (
        Treatyd(
            BUILD + "/bin/treatyd",
            str(FOLDER / "node"),
            f"--store={store}",
            "--coordinator=orders:1",
            f"--store-password-file={password}",
        )
        .start()
        .ready()
    )
    check("the group store is on the writer", writer.sql("SHOW TABLES LIKE 'treaty%'").count("\n") > 2)
    node.kill()
    reader.kill()


def xa_refuses_a_log_of_statements(server: Server) -> None:
    server.sql("SET GLOBAL binlog_format = STATEMENT")
    said = subprocess.run(
        [BUILD + "/tests/live/failover_service", COORDINATOR, server.dsn],
        text=True,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=False,
    ).stdout
    check("the error says what to set", "set binlog_format = ROW" in said, said)


def logins(server: Server) -> None:
    phase_two_follows_a_rotated_password(server)
    if server.pg:
        a_read_only_default_of_phase_two_is_no_fence(server)
    else:
        a_reader_with_innodb_read_only_is_passed_over(server)
        xa_refuses_a_log_of_statements(server)


def copies(server: Server) -> None:
    the_coordinator_finds_a_copy_that_has_no_lineage(server, *server.copies(1))
    a_copy_answers_for_no_branch_of_its_original(server)
    a_dump_under_another_name_has_its_own_id(server)
    no_rename_voids_a_lock(server)
    if server.pg:
        only_an_operator_adds_the_table_to_a_publication(server)
        an_agent_creates_the_table_unless_it_would_be_published(server)
        a_database_that_takes_the_name_is_no_successor(server)


def failovers(server: Server) -> None:
    server = a_failover_keeps_locks_and_branches(server)
    server = an_unseen_move_needs_an_operator_only_for_a_missing_record(server)
    a_crash_needs_no_operator_without_the_table(server)


def lookalikes(server: Server) -> None:
    an_older_copy_at_the_same_address_is_no_restart(server)
    a_copy_does_not_replace_a_stopped_original(server)
    a_replica_under_a_new_dsn_finishes_rollbacks(server)


def run(kind: str, cases: Callable[[Server], None]) -> None:
    cases(server := Server(kind).start().open_accounts(20))
    server.kill()
    print(kind, cases.__name__, "passed", flush=True)


# The cases mostly wait for servers, so each group has its own and all run at once.
GROUPS = [copies, failovers, lookalikes, logins, a_fenced_primary_gets_no_phase_two]
KINDS = [word for word in sys.argv[3:] if word in ("postgresql", "mariadb")]
ON_SQLITE = [another_sqlite_file_at_the_same_path_is_no_answer] if "sqlite" in sys.argv[3:] else []
check("a KIND is given", KINDS or ON_SQLITE, __doc__)
chosen = select_cases(
    (GROUPS if KINDS else []) + ON_SQLITE, [word for word in sys.argv[3:] if word not in (*KINDS, "sqlite")]
)
with ThreadPoolExecutor(len(GROUPS) * len(sys.argv[3:])) as pool:
    runs = [pool.submit(run, kind, group) for kind in KINDS for group in GROUPS if group in chosen]
    if another_sqlite_file_at_the_same_path_is_no_answer in chosen:
        another_sqlite_file_at_the_same_path_is_no_answer()
    for finished in runs:
        finished.result()
