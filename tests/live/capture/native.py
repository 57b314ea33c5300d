#!/usr/bin/env python3
"""An operator turns capture's extension on and off, and a server without its library goes on.

usage: native.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]
"""

import json
import shutil
import subprocess
from pathlib import Path

from capture_world import CaptureWorld, Database, check, check_equal, main, output, until
from variant import native_library
from switch import BANK, Bank

SCHEMA = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 0), (2, 0), (3, 0)"
ROWS = "TABLE account ORDER BY id"
USAGE = 2


def own_library(w: CaptureWorld) -> str:
    """A copy that the test may remove."""
    built = native_library(w.tc.program)
    return shutil.copy(built, f"{Path(built).parent}/copy{next(w.numbers)}.so")


def writer_loads(db: Database, library: str) -> bool:
    """Whether a new session has the library in its memory after a write."""
    session = db.direct()
    session.sql("UPDATE account SET id = id WHERE id = (SELECT max(id) FROM account)")
    loads = library in Path(f"/proc/{session.sql('SELECT pg_backend_pid()')}/maps").read_text()
    session.close()
    return loads


def checked(db: Database) -> dict:
    return json.loads(db.w.tc.good("at", "check", db.dsn, "--json", "--strict"))["capture"]


def doctor_says(db: Database, dsn: str | None = None) -> dict:
    findings = json.loads(db.w.tc.treaty("doctor", "--json", dsn or db.dsn).stdout)["findings"]
    (found,) = [finding for finding in findings if finding["code"] == "native"]
    return found


def check_protects(db: Database) -> None:
    """Another writer waits for an undecided row, and a rollback restores it."""
    before, xid, rival = db.root.sql(ROWS), db.w.begin(), db.direct()
    db.joined(xid).sql("UPDATE account SET n = n + 30 WHERE id = 1; INSERT INTO account VALUES (0, 0)")
    rival.fails("SET treaty.lock_wait = '1ms'; UPDATE account SET n = 5 WHERE id = 1", "40001", xid)
    db.w.finish(xid, "rollback")
    check_equal("the rows after the rollback", db.root.sql(ROWS), before)


def psql(db: Database, dsn: str, script: str, *options: str) -> subprocess.CompletedProcess:
    argv = [db.w.pg_program("psql"), "-qX", *options, "-f", "-", dsn]
    return subprocess.run(argv, input=script, capture_output=True, text=True, check=False)


def test_the_books_stay_right_while_the_extension_is_switched(w):
    library = own_library(w)
    db = w.database(f"{BANK}; CREATE TABLE held AS SELECT generate_series(1, 4) AS id, 0 AS n", "--no-native")
    db.root.sql("ALTER TABLE held ADD PRIMARY KEY (id)")
    bank, rival = Bank(db), db.direct()
    rival.sql("SET treaty.lock_wait = '1ms'")
    bank.work()
    on, off = ("--native-library", library), ("--no-native",)
    for row, (options, decision) in enumerate(
        [(on, "rollback"), (off, "rollback"), (on, "commit"), (off, "commit")], 1
    ):
        holder, write = w.begin(), f"UPDATE held SET n = n + 1 WHERE id = {row}"
        session = db.joined(holder)
        session.sql(write)
        session.sql("BEGIN; " + write)  # this local transaction spans the switch
        db.install(*options, "--wait", "80s")
        session.sql(write + "; COMMIT")
        check_equal(f"whether a writer loads the library after {options}", writer_loads(db, library), options == on)
        bank.work()
        rival.fails(write, "40001", holder)
        w.finish(holder, decision)
    bank.verify()
    check_equal("the rows that were undecided", db.root.sql("SELECT n FROM held ORDER BY id"), "0\n0\n3\n3")
    until("capture has no row left", lambda: db.undecided() == 0)
    db.stop()


def test_check_and_doctor_report_it_and_an_install_keeps_it(w):
    library, db = own_library(w), w.database(SCHEMA, "--no-native")
    check("at check without it", "native" not in checked(db))
    check_equal("the doctor without it", doctor_says(db)["status"], "ok")

    check("the install", f"extension {library} is active" in db.install("--native-library", library))
    w.tc.good("at", "install", db.admin_dsn)
    check("a later install keeps it", writer_loads(db, library))
    check_equal("at check", checked(db)["native"], {"library": library, "active": True})
    for dsn in db.dsn, db.proxied:
        found = doctor_says(db, dsn)
        names_all = all(word in found["what"] for word in ("is active", "standby", "dump", "pg_upgrade"))
        check("the doctor", found["status"] == "warning" and names_all and "--no-native" in found["command"], found)
    check_protects(db)
    db.stop()

    writer = db.direct()
    writer.sql("UPDATE account SET n = 1")
    w.tc.good("at", "uninstall", db.admin_dsn)
    check_equal("what names the library", db.root.sql(f"SELECT oid FROM pg_proc WHERE probin = '{library}'"), "")
    check_equal("a session that has loaded it", writer.sql("UPDATE account SET n = n + 1 RETURNING n"), "2\n2\n2")


def test_a_wrong_library_or_option_is_refused(w):
    db = w.database(SCHEMA, "--no-native")
    for library in "/no/such/treaty_native.so", "$libdir/plpgsql":
        done = w.tc.treaty("at", "install", db.admin_dsn, "--native-library", library)
        check(library, done.returncode != 0 and "--native was not applied" in done.stderr, done)
        check("it stays off", "native" not in checked(db))
    check_protects(db)
    for options in ("--native",), ("--native-library", "/a.so"):
        check_equal(str(options), w.tc.treaty("at", "install", "--sql", "--no-native", *options).returncode, USAGE)
    script = w.tc.good("at", "install", "--sql", "--native")
    check("the default is the server's own folder", script.endswith("set_native(E'$libdir/treaty_native');\n"))
    db.stop()


def test_a_server_whose_library_is_gone_goes_on(w):
    library = own_library(w)
    db, holder = w.database(SCHEMA, "--native-library", library), w.begin()
    db.joined(holder).sql("UPDATE account SET n = 7 WHERE id = 2")
    db.stop()
    Path(library).unlink()
    db.serve()

    db.direct().fails("SET treaty.lock_wait = '1ms'; DELETE FROM account WHERE id = 2", "40001", holder)
    w.finish(holder, "rollback")
    check_equal("the rows", db.root.sql(ROWS), "1|0\n2|0\n3|0")
    check_protects(db)
    db.direct().sql("ALTER TABLE account ADD note text")
    check_protects(db)

    found = checked(db)
    check_equal("at check", found["native"], {"library": library, "active": False})
    check("it says why", any(library in warning["what"] for warning in found["warnings"]), found)
    check("the doctor", "is not active" in doctor_says(db)["what"])
    w.tc.good("at", "install", db.admin_dsn)  # as an upgrade would
    db.install("--no-native")
    check("nothing names it any more", library not in json.dumps(checked(db)))
    check_protects(db)
    db.stop()


def test_a_table_of_capture_with_a_dropped_column_is_left_to_plpgsql(w):
    """Each tuple still has a field for that column, for which the library's arrays have no room."""
    db = w.database(SCHEMA, "--native-library", own_library(w))
    for table in "branch", "former", "server":
        db.root.sql(f"ALTER TABLE treaty_at.{table} " + ", ".join(f"ADD c{i} text" for i in range(5)))
        db.root.sql(f"ALTER TABLE treaty_at.{table} " + ", ".join(f"DROP c{i}" for i in range(5)))
        check_protects(db)
    db.stop()


def test_the_library_moves_while_a_session_has_it(w):
    first, second = own_library(w), own_library(w)
    db = w.database(SCHEMA, "--native-library", first)
    old = db.direct()
    old.sql("UPDATE account SET n = 1")
    db.install("--native-library", second)
    check_equal("at check", checked(db)["native"], {"library": second, "active": True})
    check("a new session has the new file", writer_loads(db, second))

    xid = w.begin()
    old.sql(f"BEGIN; SET LOCAL treaty.inherits = on; SET LOCAL treaty.probes = on; SELECT treaty_at.join('{xid}')")
    check_equal("the first copy serves the old session", old.sql("SHOW treaty.hooked"), xid)
    old.sql("UPDATE account SET n = 7 WHERE id = 1; COMMIT")
    check_equal("its images", db.root.sql("SELECT old_image, new_image FROM treaty_at.change"), "(1,1)|(1,7)")
    db.root.sql(f"SELECT treaty_at.undo('{xid}')")
    check_protects(db)
    db.stop()


def test_a_library_of_another_release_hands_over(w):
    library = own_library(w)
    db = w.database(SCHEMA, "--native-library", library)
    writer = db.direct()
    writer.sql("UPDATE account SET n = 1")
    version = db.root.sql("SELECT treaty_at.version()")
    definition = db.root.sql("SELECT pg_get_functiondef('treaty_at.version'::regproc)")
    db.root.sql(definition.replace(f"SELECT {version}", f"SELECT {version} + 1"))  # as the next release's install would

    xid = w.begin()
    db.joined(xid).sql("UPDATE account SET n = 7 WHERE id = 2")
    writer.fails("SET treaty.lock_wait = '1ms'; UPDATE account SET n = 2", "40001", xid)
    w.finish(xid, "rollback")
    check_equal("a session that had loaded it", writer.sql("UPDATE account SET n = n + 1 RETURNING n"), "2\n2\n2")
    check_protects(db)
    found = checked(db)
    check("at check", not found["native"]["active"] and f"built for version {version}" in str(found["warnings"]), found)
    db.stop()


def test_a_dump_is_restored_with_and_without_the_library(w):
    library = own_library(w)
    db, holder = w.database(SCHEMA, "--native-library", library), w.begin()
    db.joined(holder).sql("UPDATE account SET n = 7 WHERE id = 2")
    dump = output(w.pg_program("pg_dump"), db.admin_dsn)
    w.finish(holder, "rollback")

    for has_library in True, False:
        if not has_library:
            Path(library).unlink()
        copy = w.database("", install=False, serve=False)
        errors = psql(copy, copy.admin_dsn, dump).stderr
        check("the restore names a missing library", errors == "" if has_library else library in errors, errors)
        check_equal("whether a writer loads it", writer_loads(copy, library), has_library)
        copy.direct().fails("SET treaty.lock_wait = '1ms'; DELETE FROM account WHERE id = 2", "40001", holder)
        check_equal("at check", checked(copy)["native"]["active"], has_library)
        copy.install("--no-native")
        w.tc.good("at", "resolve", copy.admin_dsn, holder, "--undo")
        check_equal("the rows", copy.root.sql(ROWS), "1|0\n2|0\n3|0")
        copy.serve()
        check_protects(copy)
        copy.stop()

    db.install("--no-native")
    check("a dump after --no-native", library not in output(w.pg_program("pg_dump"), db.admin_dsn))
    db.stop()


def test_a_superuser_turns_it_on_for_an_admin_that_is_none(w):
    library, db = own_library(w), w.database(SCHEMA, "--no-native", managed=True)
    done = w.tc.treaty("at", "install", db.admin_dsn, "--native-library", library)
    check("the admin's own attempt", done.returncode != 0 and "superuser" in done.stderr, done)

    script = w.tc.good("at", "install", "--sql", "--native-library", library)
    done = psql(db, w.dsn_of("treaty", db.name), script, "-1", "-vON_ERROR_STOP=1")
    check("the superuser's script", done.returncode == 0, done.stderr)
    check("it is on", writer_loads(db, library))
    check_protects(db)

    db.admin().sql("ALTER TABLE account ADD note text UNIQUE")
    check("it is on after DDL", writer_loads(db, library))
    check_protects(db)
    w.tc.good("at", "install", db.admin_dsn)
    check("it is on after the admin's upgrade", writer_loads(db, library) and checked(db)["native"]["active"])
    check_protects(db)

    done = psql(db, db.admin_dsn, w.tc.good("at", "install", "--sql", "--no-native"), "-1", "-vON_ERROR_STOP=1")
    check("the admin turns it off", done.returncode == 0 and not writer_loads(db, library), done.stderr)
    check_protects(db)

    w.tc.good("at", "install", w.dsn_of("treaty", db.name), "--native-library", library)
    db.stop()
    w.tc.good("at", "uninstall", db.admin_dsn)


main(globals())
