#!/usr/bin/env python3
"""Capture shows no value to a subscriber, a reader or a view of statistics that the application's tables would not.

usage: leaks.py SOURCE TREATYD TREATY TREATY_PROXY [PART OF A TEST'S NAME …]

The server must have loaded pg_stat_statements. It reads the releases' scripts from the clone's history.
"""

import json
import re
import subprocess
from contextlib import closing
from pathlib import Path

from capture_world import (
    Agent,
    Answer,
    CaptureWorld,
    Database,
    Library,
    Session,
    check,
    check_equal,
    main,
    output,
    pg_wire,
    threads,
    until,
)
from native_world import LIBRARY
from reads_world import agents_round
from releases import LAST_VERSION, capture_script

UNGUARDED = "0.9.0"  # the last release that shows the images to publications and past row-level security
SECRET = "078-05-1120"
SCHEMA = f"""CREATE TABLE customer (id int PRIMARY KEY, tenant text, points int, tax_number text);
INSERT INTO customer VALUES (1, 'acme', 0, '{SECRET}'), (2, 'acme', 0, 'other');
CREATE TABLE note (id int PRIMARY KEY, body text); INSERT INTO note VALUES (1, 'open');"""
SECURE = "ALTER TABLE customer ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON customer USING (tenant = current_user);"
ROLES = {
    "stranger": "",
    "analyst": "IN ROLE pg_read_all_data",
    "editor": "IN ROLE pg_read_all_data, pg_write_all_data",
    "backup": "BYPASSRLS IN ROLE pg_read_all_data",
    "agent": "",
}
FORMS = {"PL/pgSQL": ("--no-native",), "the extension": ("--native-library", LIBRARY)}
ROWS = "SELECT points, body FROM customer JOIN note USING (id)"


def login(db: Database, role: str) -> Session:
    if not db.root.sql(f"SELECT to_regrole('{role}')"):
        db.root.sql(f"CREATE ROLE {role} LOGIN {ROLES[role]}")
    return Session(db.w.dsn_of(role, db.name))


def of_release(w: CaptureWorld, version: str, schema: str) -> Database:
    db: Database = w.database(schema, install=False, serve=False)
    db.root.sql(capture_script(version))
    db.root.sql(
        "SELECT count(treaty_at.enrol(rel)) FROM treaty_at.coverage(); SELECT treaty_at.switch('on');"
        " SELECT treaty_at.set_wait_reads(true); GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO app"
    )
    return db


def hold(db: Database) -> str:
    """An undecided change of both tables, and a former row."""
    xid: str = db.w.begin()
    db.root.sql("UPDATE customer SET points = points WHERE id = 1")
    writes = "UPDATE customer SET points = 5 WHERE id = 1; UPDATE note SET body = 'new'; COMMIT"
    if db.proxy:
        with closing(db.joined(xid)) as session:
            session.sql("BEGIN; " + writes)
    else:  # as a package of that release did, because the proxy refuses such old functions
        with closing(Session(db.dsn)) as session:
            db.w.tc.api(
                f"transactions/{xid}/branches", json.loads(session.sql(f"BEGIN; SELECT treaty_at.join('{xid}')"))
            )
            session.sql(writes)
    return xid


# ---- publications ----


def test_a_publication_of_the_images_is_refused_until_it_is_allowed(w: CaptureWorld) -> None:
    for options in FORMS.values():
        db = w.database(SCHEMA, *options, serve=False)
        db.root.sql("CREATE PUBLICATION shop FOR TABLE customer")
        texts = [
            "CREATE PUBLICATION dbz FOR ALL TABLES",
            "CREATE PUBLICATION dbz FOR TABLES IN SCHEMA public, treaty_at",
            "CREATE PUBLICATION dbz FOR TABLE treaty_at.bypassed",
            "ALTER PUBLICATION shop ADD TABLE treaty_at.change",
            "ALTER PUBLICATION shop SET TABLES IN SCHEMA treaty_at",
        ]
        for text in texts:
            db.root.fails(text, "55000", "undo images", "autocreate.mode = filtered", "--allow-publication")
        db.root.sql("ALTER PUBLICATION shop SET TABLES IN SCHEMA public")
    db.install("--allow-publication")
    db.install()  # the consent stays
    db.root.sql(texts[1])
    check("at check names it", "the publication dbz" in db.root.sql("SELECT problem FROM treaty_at.problems()"))


def test_an_upgrade_stops_at_a_publication_of_the_images(w: CaptureWorld) -> None:
    db = of_release(w, UNGUARDED, SCHEMA)
    db.root.sql("CREATE PUBLICATION dbz FOR ALL TABLES")
    done = w.tc.treaty("at", "install", db.admin_dsn)
    check("the upgrade", done.returncode != 0 and "dbz" in done.stderr and "--allow-publication" in done.stderr, done)
    check_equal("the version", db.root.sql("SELECT treaty_at.version()"), "5")
    db.root.sql("DROP PUBLICATION dbz")
    db.install()
    db.root.fails("CREATE PUBLICATION dbz FOR ALL TABLES", "55000", "undo images")


# ---- row-level security ----


def check_images_are_hidden(db: Database, xid: str) -> None:
    images = (
        "SELECT c::text FROM treaty_at.change c UNION ALL SELECT f::text FROM treaty_at.former f"
        " UNION ALL SELECT image FROM treaty_at.rival_images('customer'::regclass, '{(1)}')"
    )
    check_equal("what the admin sees", db.root.sql(images).count(SECRET) >= 3, True)
    for role in "analyst", "editor":
        with closing(login(db, role)) as reader:
            check_equal(f"the rows of {role}", reader.sql("TABLE customer"), "")
            seen = reader.sql(images)
            check(f"{role} sees only the images of the open table", SECRET not in seen and "(1,open)" in seen, seen)
            reader.fails(f"SELECT treaty_at.images('{xid}')", "42501", "GRANT")
    with closing(login(db, "agent")) as agent:
        db.root.sql("GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO agent")
        check("a role with phase two sees them", SECRET in agent.sql("TABLE treaty_at.change"))


def test_the_images_follow_row_level_security(w: CaptureWorld) -> None:
    """The table gets it before the install, after it, or under a release that ignored it."""
    before, after = (w.database(SCHEMA + SECURE * (n == 0), *form) for n, form in enumerate(FORMS.values()))
    upgraded = of_release(w, UNGUARDED, SCHEMA + SECURE)
    agent = Agent(w, upgraded)
    xids = [hold(db) for db in (before, after, upgraded)]
    login(after, "analyst").close()
    output(w.pg_program("pg_dump"), w.dsn_of("analyst", after.name))  # without it, a dump needs nothing new
    done = w.attempt(after.dsn, SECURE)
    check("the migration warns", done.returncode == 0 and "BYPASSRLS" in done.stderr, done)
    check("the upgrade says so", "BYPASSRLS" in upgraded.install())
    upgraded.serve()
    check_equal("the agent's exit status", agent.stop(), 0)
    for db, xid in zip((before, after, upgraded), xids, strict=True):
        check_images_are_hidden(db, xid)
        w.finish(xid, "rollback")
        check_equal("the rows", db.root.sql(ROWS), "0|open")
        w.finish(hold(db), "commit")
        db.stop()
    after.root.sql("ALTER TABLE customer DISABLE ROW LEVEL SECURITY")
    after.install()
    output(w.pg_program("pg_dump"), w.dsn_of("analyst", after.name))
    before.root.close()
    w.tc.good("at", "uninstall", before.admin_dsn)


def test_a_key_under_row_level_security_is_in_no_error_or_seal(w: CaptureWorld) -> None:
    schema = "CREATE TABLE secret (id text PRIMARY KEY, n int); ALTER TABLE secret ENABLE ROW LEVEL SECURITY;"
    for form, options in FORMS.items():
        db = w.database(schema + "CREATE POLICY adds ON secret FOR INSERT WITH CHECK (true)", *options)
        for session, is_shown in (login(db, "editor"), False), (Session(db.dsn), True):
            with closing(session):
                session.sql("BEGIN; SELECT treaty_at.join('tc:1:1', seal => true)")
                seal = session.sql(f"INSERT INTO secret VALUES ('{SECRET}', 1); SELECT treaty_at.seal('tc:1:1')")
                check_equal(f"whether the seal of {form} has the key", SECRET in seal, is_shown)
                session.sql("ROLLBACK")
        db.stop()


def test_a_backup_under_row_level_security_has_the_undecided_rows(w: CaptureWorld) -> None:
    for options, (role, *flags) in zip(FORMS.values(), (["backup"], ["app", "--enable-row-security"]), strict=True):
        db = w.database(SCHEMA + SECURE, *options)
        db.root.sql("REVOKE DELETE ON ALL TABLES IN SCHEMA treaty_at FROM app" if flags else "SELECT")
        db.root.sql("SELECT treaty_at.enter('tc:1:1'); UPDATE customer SET points = 5; UPDATE note SET body = 'new'")
        login(db, "backup").close()
        dump = output(w.pg_program("pg_dump"), *flags, w.dsn_of(role, db.name))
        db.proxy.stop()

        copy = w.database("SELECT", install=False, serve=False)
        psql = [w.pg_program("psql"), "-qX", "-v", "ON_ERROR_STOP=1", copy.admin_dsn]
        subprocess.run(psql, input=dump, text=True, check=True, stdout=subprocess.DEVNULL)
        check_equal("the restored rows", copy.root.sql(ROWS), "5|new")
        with closing(login(copy, "analyst")) as analyst:
            check("the copy hides the images too", SECRET not in analyst.sql("TABLE treaty_at.change"))
        w.tc.good("at", "resolve", copy.admin_dsn, "tc:1:1", "--undo")
        check_equal("the rows after the undo", copy.root.sql(ROWS), "0|open")
        check_equal("what capture has left", copy.undecided(), 0)


# ---- statistics ----

READS = [
    f"SELECT points FROM customer WHERE tax_number = '{SECRET}'",
    f"/* a; b */ UPDATE customer SET tenant = ';' WHERE tax_number = $${SECRET}$$ RETURNING points",
    f"EXECUTE \"By Number\" ('{SECRET}', 1 + 1)",
]


def beside_holder(db: Database, row: int, read) -> tuple[str, bool]:
    """The rows of read(xid), and whether it has waited for the row's holder, who then rolls back."""
    holder, xid = db.w.begin(), db.w.begin()
    with closing(db.joined(holder)) as session:
        session.sql(f"UPDATE customer SET points = 5 WHERE id = {row}")
    running = threads.submit(read, xid)
    until("the read waits or ends", lambda: running.done() or holder in db.root.sql("SELECT treaty_at.row_waiters()"))
    has_waited = not running.done()
    db.w.finish(holder, "rollback")
    answer = running.result()
    answer = read(xid) if answer.state == "40001" else answer
    check("the read", not answer.error, answer.error)
    db.w.finish(xid, "rollback")
    return answer.rows, has_waited


def run_statements(db: Database) -> None:
    prepare = 'PREPARE "By Number" (text, int) AS SELECT points FROM customer WHERE tax_number = $1 AND id < $2'
    library, proxied = Library(db, db.dsn), Session(db.proxied)

    def by_library(xid: str, text: str) -> Answer:
        library.join(xid)
        return library.attempt(text)

    def by_proxy(xid: str, request: bytes) -> Answer:
        proxied.sql(f"SET treaty_xid = '{xid}'")
        return Answer(proxied.send(request))

    by_library("outside", prepare)
    proxied.sql(prepare)
    mixed = f"{READS[0]} AND id < $1 AND tenant::bytea <> $2 AND $3::int IS NULL"
    bound = pg_wire.run(mixed, b"\0\0\0\0\0\0\0\2", b"\xff", None, types=(20, 17, 0), formats=(1, 1, 0)) + pg_wire.SYNC
    point = pg_wire.run(f"{READS[0]} AND $1 ~= point(0, 0)", bytes(16), types=(600,), formats=(1,)) + pg_wire.SYNC
    reads = [lambda xid, text=text: by_library(xid, text) for text in READS]
    requests = *map(pg_wire.query, READS), bound, point
    reads += [lambda xid, request=request: by_proxy(xid, request) for request in requests]
    for n, read in enumerate(reads):
        for row in 1, 2:
            check_equal(f"read {n} beside the holder of {row}", beside_holder(db, row, read), ("0", row == 1))
    xid = db.w.begin()
    failed = by_proxy(xid, pg_wire.query(f"SELECT 1 / points FROM customer WHERE tax_number = '{SECRET}'"))
    misspelled = by_proxy(xid, pg_wire.query(f"SELECT poinst FROM customer WHERE tax_number = '{SECRET}'"))
    check_equal("the errors", (failed.state, misspelled.state, misspelled.error.get("W")), ("22012", "42703", None))
    db.w.finish(xid, "rollback")
    library.close()
    proxied.close()


def run_compiled_probe(db: Database) -> None:
    """A holder comes after the first probe, so that the second one needs the plan with the values."""
    agents_round(db)
    with closing(db.direct()) as session:
        session.sql("BEGIN; SELECT treaty_at.join('tc:1:1', seal => true)")
        probe = "treaty_at.compile_text('SELECT points FROM customer WHERE tax_number = $1')"
        check_equal("the first probe", session.sql(f"SELECT treaty_at.before_text({probe}, '{{{SECRET}}}')"), "clear")
        for text in READS[0], "SELECT FROM customer WHERE id = 7805 OR points::numeric(9, 2) > 780.5":
            for _ in range(2):  # the session keeps the probe, and the view loses its entry
                db.root.sql("SELECT pg_stat_statements_reset()")
                said = session.sql(f"SELECT treaty_at.before_text(treaty_at.compile_text($text${text}$text$), '{{}}')")
                check_equal(text, said, "clear")
            check_equal(
                text, db.root.sql("SELECT query FROM pg_stat_statements WHERE query ~ '-1120|= 7805|780[.]5'"), ""
            )
        holder = hold(db)
        after = db.blocked(session, "SELECT treaty_at.after_read()")
        db.w.finish(holder, "rollback")
        check_equal("the second probe", after.result().state, "40001")


def test_a_probe_leaves_no_value_in_the_statistics(w: CaptureWorld) -> None:
    for form, options in FORMS.items():
        db = w.database(SCHEMA, *options)
        db.root.sql("CREATE EXTENSION pg_stat_statements; SET pg_stat_statements.track = none")
        for track in "top", "all":
            db.root.sql(f"ALTER DATABASE {db.name} SET pg_stat_statements.track = '{track}'")
            db.root.sql("SELECT pg_stat_statements_reset()")
            if form == "PL/pgSQL":
                run_compiled_probe(db)
            run_statements(db)
            kept = "SELECT left(query, 300) FROM pg_stat_statements WHERE strpos(query, '{}') > 0"
            check("the statements are counted", db.root.sql(kept.format("FROM customer WHERE tax_number = $")))
            check_equal(f"the entries of {form} with track = {track}", db.root.sql(kept.format(SECRET)), "")
        db.stop()


def test_capture_explains_one_statement_and_runs_none(w: CaptureWorld) -> None:
    db = w.database(SCHEMA, serve=False)

    def plan(text: str, texts: str = "{}") -> str:
        return db.root.sql(f"SELECT treaty_at.explain($text${text}$text$, '{texts}')")

    for text in "SELECT 1; DELETE FROM note", "SELECT $1::int; DELETE FROM note", "ANALYZE DELETE FROM note":
        check_equal(text, plan(text, "{1}" if "$1" in text else "{}"), "")
    for text in "DELETE FROM note WHERE id = 1;", "declare c NO SCROLL CURSOR WITH HOLD FOR TABLE note":
        check(text, '"Relation Name": "note"' in plan(text))
    check("a plan has its values", "(note.id = 7)" in plan("DELETE FROM note WHERE id = $1 AND body <> ';'", "{7}"))
    check_equal("the rows", db.root.sql("SELECT count(*) FROM note"), "1")


# ---- the reference's tables ----


def documented(w: CaptureWorld) -> tuple[dict[str, list[str]], dict[str, list[str]]]:
    """The first cells of each function's row, and of each table's."""
    page = Path(w.source, "docs/reference/capture-limits.md").read_text(encoding="utf-8")
    section = page.partition("## Who may call capture's functions")[2].partition("\n#")[0]
    functions, tables = (
        {
            name: cells
            for *cells, names in (row[2:-2].split(" | ") for row in table.splitlines()[2:])
            for name in re.findall(r"`(\w+)`", names)
        }
        for table in re.findall(r"(?:^\|.*\n)+", section, re.MULTILINE)
    )
    return functions, tables


def check_functions(db: Database, rows: dict[str, list[str]]) -> None:
    catalog = db.root.sql(
        "SELECT proname, prosecdef, has_function_privilege('stranger', p.oid, 'EXECUTE'),"
        " has_function_privilege('agent', p.oid, 'EXECUTE') OR has_function_privilege('service', p.oid, 'EXECUTE'),"
        " proconfig::text ~ 'search_path=pg_catalog, pg_temp', proargtypes::regtype[]::text"
        " FROM pg_proc p WHERE pronamespace = 'treaty_at'::regnamespace AND proname !~ '^run_as_'"
    )
    functions = [line.split("|") for line in catalog.splitlines()]
    check_equal("rows without a function", rows.keys() - {name for name, *_ in functions}, set())
    with closing(login(db, "stranger")) as stranger, closing(login(db, "analyst")) as analyst:
        for name, is_definer, is_open, is_granted, has_path, types in functions:
            who, runs_as, _ = rows.get(name, ("Admin", "Either", ""))
            check_equal(
                f"whether others may call {name}, by its row", (is_open, is_granted), ("ft"[who != "Admin"],) * 2
            )
            check(f"{name} runs as its row says", runs_as in ("Either", "Admin" if is_definer == "t" else "Caller"))
            check(f"{name} sets its search_path", is_definer == "f" or has_path == "t")
            if who == "Phase two":
                types = re.findall(r"[\w ]+(?:\[\])?", types.partition("=")[2])
                arguments = ", ".join("'#'" if kind == "text" else f"NULL::{kind}" for kind in types)
                for session in stranger, analyst:
                    session.fails(f"SELECT * FROM treaty_at.{name}({arguments})", "42501", "may not read images")
        seen = stranger.sql(
            "BEGIN; SET LOCAL treaty.seen = '1:1:'; SELECT i::text FROM treaty_at.rival_images('customer'::regclass, NULL) i"
            " UNION ALL SELECT i::text FROM treaty_at.former_images('customer'::regclass) i; COMMIT"
        )
        check("a stranger learns the holder, and no image", ":" in seen and SECRET not in seen, seen)


def check_tables(db: Database, rows: dict[str, list[str]]) -> None:
    for line in db.root.sql(
        "SELECT relname, has_table_privilege('stranger', oid, 'SELECT'), has_table_privilege('agent', oid, 'SELECT'),"
        " has_table_privilege('stranger', oid, 'INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER')"
        " FROM pg_class WHERE relnamespace = 'treaty_at'::regnamespace AND relkind NOT IN ('i', 'c')"
    ).splitlines():
        name, *found = line.split("|")
        check(f"{name} has a row", name in rows)
        check_equal(f"who may use {name}", found, ["ft"[rows[name][0] == "Any role"], "t", "f"])


def test_each_function_and_table_is_as_open_as_the_reference_says(w: CaptureWorld) -> None:
    functions, tables = documented(w)
    for db, options in (
        (w.database(SCHEMA, install=False, serve=False), FORMS["PL/pgSQL"]),
        (of_release(w, UNGUARDED, SCHEMA), FORMS["PL/pgSQL"]),
        (of_release(w, LAST_VERSION, SCHEMA), FORMS["the extension"]),
    ):
        login(db, "stranger").close()
        login(db, "agent").close()
        for kind in "TABLES", "SEQUENCES", "FUNCTIONS":  # they must not open what the install adds
            db.root.sql(f"ALTER DEFAULT PRIVILEGES GRANT ALL ON {kind} TO stranger")
        db.root.sql("CREATE TABLE later (id int PRIMARY KEY)")
        db.install("--grant", "agent", *options)
        db.serve()
        xid = hold(db)
        check_functions(db, functions)
        check_tables(db, tables)
        w.finish(xid, "rollback")
        db.stop()


if __name__ == "__main__":
    main(globals())
