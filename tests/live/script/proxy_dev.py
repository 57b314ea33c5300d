#!/usr/bin/env python3
"""treaty dev, with PostgreSQL and MariaDB. Direct connections are the oracle.

usage: proxy_dev.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]
"""

import atexit
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import quote

sys.dont_write_bytecode = True
from fixture import check, free_port, select_cases, until  # noqa: E402
from proxy_world import ProxyWorld, client_command  # noqa: E402

w = ProxyWorld(*sys.argv[1:5])
direct = list(w.dsn.values())
for dsn in direct:
    w.sql(dsn, "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 0)")
w.sql(direct[1], "CREATE TABLE legacy (id int PRIMARY KEY) ENGINE=MyISAM")
tenant = direct[0] + "?options=-csearch_path%3Dtenant"
state = Path(w.folder, "it's state")
PRELUDE = """
api() { curl -sS --oauth2-bearer "$TREATY_TOKEN" --json "$2" "$TREATY_COORDINATOR_URL/api/v1/$1"; }
begin() { xid=$(api transactions '{"name": "'$1'", "timeout_ms": 600000, "ordered": '${2:-false}'}' | jq -r .xid); }
add='UPDATE account SET balance = balance + 1'
write() { begin $1; psql -qX "$TREATY_DATABASE_1" -c "SET treaty_xid = '$xid'" -c "$add"
          mariadb -e "SET treaty_xid = '$xid'; $add"; }
pause() { echo "paused $xid"; exec cat; }
"""


class Dev:
    def __init__(self, script: str | None, *options: str, databases: list[str] = direct, **env: str) -> None:
        handle, self.log = tempfile.mkstemp(dir=w.folder)
        self.process = subprocess.Popen(
            [
                w.tc.program,
                "dev",
                *options,
                *(f"--database={dsn}" for dsn in databases),
                *(["--", "sh", "-ec", PRELUDE + script] if script else []),
            ],
            stdin=subprocess.PIPE,
            stdout=handle,
            stderr=handle,
            start_new_session=True,
            env=os.environ | env | {"XDG_STATE_HOME": str(state), "TREATY_STORE": "not for its treatyd"},
        )
        os.close(handle)
        atexit.register(self.process.kill)

    def text(self) -> str:
        return Path(self.log).read_text()

    def says(self, pattern: str) -> str:
        until(pattern, lambda: re.search(pattern, self.text()) or self.process.poll() is not None)
        found = re.findall(pattern, self.text())
        check(f"it says {pattern}", found, self.text())
        return found[0]

    def ends(self, status: int, pattern: str = "") -> str:
        self.process.communicate(timeout=120)
        check(f"it exits with {status}", self.process.returncode == status, self.process.returncode, self.text())
        self.says(pattern)
        return self.text()

    def stop(self, number: int) -> "Dev":
        os.killpg(self.process.pid, number)
        self.process.wait(120)
        return self


def stores() -> list[Path]:
    return list(state.glob("treaty/*"))


def set_balance(balance: int) -> None:
    for dsn in direct:
        w.sql(dsn, f"UPDATE account SET balance = {balance}")


def is_clean(what: str, balance: int) -> None:
    images = "treaty_at.change", "undo_log WHERE log_status = 0"
    found = [
        w.sql(dsn, f"SELECT balance FROM account; SELECT count(*) FROM {table}")
        for dsn, table in zip(direct, images, strict=True)
    ]
    check(what, found == [f"{balance}\n0"] * 2 and not stores(), found, stores())


def http_status(*arguments: str) -> str:
    return subprocess.check_output(["curl", "-so", "/dev/null", "-w", "%{http_code}", *arguments], text=True)


def a_command_commits_or_is_undone():
    said = Dev(
        """write kept; api transactions/$xid/commit {}
              for i in $(seq 12); do echo "$add;"; done | psql -qX 2> /dev/null
              echo "$TREATY_DATABASE_2" | grep -q treaty:treaty@
              write abandoned; exit 7""",
    ).ends(7, "cannot protect.* table=legacy")
    check(
        "each transaction and refusal has one line",
        said.count("statement refused") == 12
        and re.findall(r"finished: xid=\S+ name=(\w+) status=(\w+)", said)
        == [("kept", "Committed"), ("abandoned", "Rollbacked")],
        said,
    )
    check(
        "it prints no database password, and no needless warning",
        "treaty:treaty" not in said and said.count("installed capture") == 1 and said.count("treaty dev:") == 17,
        said,
    )
    is_clean("the commit stays, and the undecided transaction is undone", 1)


def without_a_command_it_serves_until_ctrl_c():
    set_balance(1)
    dev = Dev(None)
    variables, url, password = (
        dev.says(r"variables +(.*)\n"),
        dev.says(r"(http:\S+)/console"),
        Path(dev.says(r"the password in (.*)\n")).read_text().strip(),
    )
    check("a log does not get the password", password not in dev.text())
    subprocess.run(["sh", "-ec", f"{variables}{PRELUDE} write elsewhere"], check=True)
    check("the API needs a token", http_status(url + "/api/v1/transactions") == "401")
    check(
        "the file's password logs in",
        http_status(url + "/api/v1/login", "--json", json.dumps({"user": "admin", "password": password})) == "200",
    )
    for port in set(re.findall(r"127\.0\.0\.1:(\d+)", dev.text())):
        check(
            "it listens on loopback only",
            subprocess.check_output(["ss", "-Hltn", f"sport = :{port}"], text=True).split()[3::5]
            == [f"127.0.0.1:{port}"],
        )
    Dev("true").ends(125, "another treaty dev is running")
    with subprocess.Popen(
        client_command(direct[0]), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
    ) as blocker:
        blocker.stdin.write(b"BEGIN; SELECT id FROM account FOR UPDATE;\n")
        blocker.stdout.readline()
        os.killpg(dev.process.pid, signal.SIGINT)
        dev.says("waiting for phase two")
    dev.ends(0, "name=elsewhere status=Rollbacked")
    is_clean("Ctrl-C rolls back, and waits for a slow rollback", 1)


def the_next_run_recovers_from_a_kill():
    set_balance(1)
    # A kill leaves an undecided transaction, and may leave the record of a committed one.
    dev = Dev("""write kept; mariadb -e "SET treaty_xid = ''; CREATE TABLE saved AS SELECT * FROM undo_log"
             api transactions/$xid/commit '{"wait_ms": 60000}'; write killed; pause""")
    dev.says("paused")
    dev.stop(signal.SIGKILL)
    w.sql(direct[1], "INSERT IGNORE INTO undo_log SELECT * FROM saved; DROP TABLE saved")
    (killed,) = stores()
    Dev("true", databases=direct[:1]).ends(125, "from another treaty dev.* --data-dir " + re.escape(str(killed)))
    Dev("echo sees $(psql -XAtc 'SELECT balance FROM account')", databases=direct[::-1]).ends(0, "sees 2")
    is_clean("the next run recovers before its command starts", 2)


def the_command_takes_part_in_the_recovery():
    set_balance(2)
    # The command is a TCC participant. The transaction is ordered, so only the write after its try
    # can be undone without it.
    port = free_port()
    wallet = f"http://127.0.0.1:{port}/"
    participant = f"""
from http.server import BaseHTTPRequestHandler, HTTPServer
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("TX-Receipt", "participant")
        self.end_headers()
HTTPServer(("127.0.0.1", {port}), Handler).handle_request()"""
    dev = Dev(f"""begin mixed true; psql -qX -c "SET treaty_xid = '$xid'" -c "$add"
              api transactions/$xid/branches '{{"mode": "TCC", "confirm": "{wallet}", "cancel": "{wallet}", "data": {{}}}}'
              mariadb -e "SET treaty_xid = '$xid'; $add"; pause""")
    dev.says("paused")
    dev.stop(signal.SIGKILL)
    said = Dev(
        f"""echo sees $(psql -XAtc 'SELECT balance FROM account') $(mariadb -Ne 'SELECT balance FROM account')
               PGOPTIONS='-c treaty_xid= -c lock_timeout=200' psql -qXc "$add" || true
               {sys.executable} -c '{participant}'""",
        "--finish-timeout=10min",
    ).ends(0, "sees 3 2")
    check(
        "a lock wait is not shown as a transaction",
        "lock_timeout has passed" in said
        and re.findall(r"finished: xid=\S+ name=(.*)", said) == ["mixed status=Rollbacked"],
        said,
    )
    is_clean("the command starts, and its cancel lets the rollback finish", 2)


def a_later_run_repairs_a_hung_rollback():
    set_balance(2)
    dev = Dev("write dirty; pause")
    xid = dev.says(r"paused (\S+)")
    w.sql(direct[1], "UPDATE account SET balance = 50")
    dev.ends(122, "1 hung.*The store is kept")
    w.sql(direct[1], "UPDATE account SET balance = 3")
    Dev(f"{w.tc.program} tx retry {xid} -y -r repaired").ends(0, "an earlier run is unfinished")
    is_clean("a later run can repair a hung rollback", 2)


def a_unix_socket_gets_no_port():
    set_balance(2)
    path = w.sql(direct[1], "SELECT @@socket")
    Dev(
        """begin socket; mariadb -e "SET treaty_xid = '$xid'; $add" """,
        databases=[f"mysql://treaty:treaty@localhost/test?socket={path}"],
    ).ends(0, r"database 1 .*\?socket=.*%20state/")
    is_clean("a Unix socket gets no port", 2)


def a_named_store_stays():
    set_balance(2)
    named = Path(w.folder, "named")
    dev = Dev("echo token $TREATY_TOKEN; write orphan; pause", f"--data-dir={named}")
    token = dev.says(r"(?m)^token (\S+)")
    dev.says("paused")
    os.kill(int((named / "address").read_text().split()[-1]), signal.SIGKILL)
    dev.process.wait(120)
    dev.ends(123, "treatyd has died")
    Dev("true").ends(125, "only its own coordinator can finish")
    dev = Dev(f"test $TREATY_TOKEN = {token}; write interrupted; pause", f"--data-dir={named}")
    dev.says("paused")
    dev.stop(signal.SIGTERM).ends(128 + signal.SIGTERM, "name=orphan status=Rollbacked")
    is_clean("a named store recovers too", 2)
    check("a named store stays", (named / "treaty.db").exists() and not (named / "env").exists())
    Dev(
        f"""{w.tc.program} token revoke $({w.tc.program} token list --json | jq -r '.tokens[0].id')""",
        f"--data-dir={named}",
        databases=[],
    ).ends(0)
    Dev(f"test $TREATY_TOKEN != {token}; {w.tc.program} user list", f"--data-dir={named}", databases=[]).ends(
        0, "admin"
    )

    Dev(
        """api messages '{"name": "later", "submit": true,
         "deliveries": [{"to": "'$TREATY_COORDINATOR_URL'/healthz", "deliver_after_ms": 3600000}]}'
       api sagas '{"definition": {"name": "nap", "steps": [{"name": "nap", "sleep_ms": 3600000}]}}'""",
        f"--data-dir={named}",
        databases=[],
    ).ends(0, "0 in phase two.* 2 scheduled")


def the_options_of_a_url_apply():
    set_balance(2)
    w.sql(
        direct[0],
        "CREATE SCHEMA tenant; CREATE TABLE tenant.account (LIKE account INCLUDING ALL);"
        "INSERT INTO tenant.account VALUES (1, 40)",
    )
    Dev(
        f"""begin undone; psql -qX "$TREATY_DATABASE_1" -c "SET treaty_xid = '$xid'" -c 'INSERT INTO account VALUES (2, 0)'
        {w.tc.program} run --database '{tenant}' -- psql -qXc "$add WHERE id = 1"
        echo sees $(psql -XAtc 'SELECT count(*) FROM tenant.account') $(psql -XAtc 'SHOW search_path' template1) \\
            $(PGOPTIONS=-csearch_path=own psql -XAtc 'SHOW search_path')""",
        databases=[tenant],
    ).ends(0, 'sees 2 ".user", public own')
    check("a URL's options apply to the command", w.sql(direct[0], "SELECT balance FROM tenant.account") == "41")
    is_clean("the default schema is untouched", 2)

    # psql on the direct URL is the oracle for each pair of option spellings.
    show = "SELECT current_setting('search_path'), current_setting('TimeZone')"
    options = ["-csearch_path=tenant", r'--search-path="a\ b&c",public', "-c  TimeZone=Etc/GMT+3"]
    for pair in itertools.combinations(options, 2):
        url = direct[0] + "?options=" + quote(" ".join(pair))
        Dev(f'psql -XAt "$TREATY_DATABASE_1" -c "{show}"', databases=[url]).ends(0, re.escape(w.sql(url, show)))


def a_failed_start_leaves_nothing():
    set_balance(2)
    Dev("true", databases=[tenant, direct[0]]).ends(125, "with other options")
    Dev("true", databases=["", direct[0]]).ends(125, "--database is empty")
    os.environ.pop("PGHOST", None)
    Dev("true", databases=["postgresql:///shop?port=1"]).ends(125, "database shop: connection to server on socket")
    Dev("true", "--capture=no", databases=["postgresql:///shop?port=1"]).ends(
        125, r'at (/\S+): cannot connect.* socket "\1"'
    )
    Dev("true", f"--data-dir={w.tc.data}").ends(125, "has files that treaty dev did not make")
    Dev("true", databases=[direct[0] + "_missing"]).ends(125, "postgres_missing")
    Dev(None, "--", "/nonexistent", databases=[]).ends(127, "treaty dev: cannot run")
    is_clean("a failed start leaves nothing", 2)


# Capture. psql and curl act as a package's hook does.
DIRECT = r"""
pg() { psql -qXAt -v ON_ERROR_STOP=1 "$TREATY_DIRECT_1" "$@"; }
direct() { begin $1; pg <<END
BEGIN; SELECT treaty_at.join('$xid', seal => true); $add; SELECT treaty_at.seal('$xid') AS body \gset
\setenv BODY :body
\! curl -fsS --oauth2-bearer "\$TREATY_TOKEN" --json "\$BODY" "\$TREATY_COORDINATOR_URL/api/v1/transactions/$xid/branches"
COMMIT;
END
}
"""
w.sql(direct[0], "CREATE ROLE boss LOGIN SUPERUSER PASSWORD 'hush'; CREATE ROLE clerk LOGIN")
w.sql(direct[0], "CREATE DATABASE shop OWNER clerk")
server = direct[0].split("@")[1].split("/")[0]
shop = f"postgresql://boss:hush@{server}/shop?application_name=a%20b&options=-cwork_mem%3D7MB"
w.sql(
    shop,
    """CREATE TABLE account (balance int); INSERT INTO account VALUES (0); CREATE TABLE audit (n int);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (1); RETURN NULL; END';
    CREATE TRIGGER note AFTER UPDATE ON account FOR EACH ROW EXECUTE FUNCTION note()""",
)


def has_capture() -> bool:
    return w.sql(shop, "SELECT to_regnamespace('treaty_at') IS NOT NULL") == "t"


def is_settled(what: str, balance: int) -> None:
    found = w.sql(shop, "SELECT balance, (SELECT count(*) FROM treaty_at.change) FROM account").replace("\t", "|")
    check(what, found == f"{balance}|0" and not stores(), found, stores())


def capture_is_installed_recovered_and_checked():
    Dev("true", databases=[f"postgresql://clerk@{server}/shop"]).ends(125, "cannot install capture in database shop")
    Dev('test -z "$TREATY_DIRECT_1"', "--capture=no", databases=[shop]).ends(0, "cannot protect.* table=account")
    check("the opt-out installs none", not has_capture())

    said = Dev(
        DIRECT
        + """direct kept; api transactions/$xid/commit '{"wait_ms": 60000}'
    test -z "$TREATY_DIRECT_2"; echo "$TREATY_DIRECT_1" | grep -q boss:hush@
    pg -c 'SELECT inet_server_port()' -c 'SHOW application_name' -c 'SHOW work_mem' | xargs echo sees
    pg -c "$add" || pg -c 'SET treaty.strict = off' -c "$add"
    begin proxied; psql -qX "$TREATY_DATABASE_1" -c "SET treaty_xid = '$xid'" -c "$add"; api transactions/$xid/commit '{"wait_ms": 60000}'
    direct abandoned""",
        databases=[shop, direct[1]],
    ).ends(0, "name=abandoned status=Rollbacked")
    check(
        "the direct URL is strict, and keeps the parameters",
        f"sees {server.split(':')[1]} a b 7MB" in said and "treaty.strict is on" in said,
        said,
    )
    check(
        "it prints no password, and no verdict of the parser", "hush" not in said and "table=account" not in said, said
    )
    is_settled("the direct URL and the proxy both work", 3)
    check("no role has changed", w.sql(shop, "SELECT count(*) FROM pg_db_role_setting") == "0")

    dev = Dev(DIRECT + 'pg -c "$add"; direct killed; pause', "--strict=no", databases=[shop])
    dev.says("paused")
    dev.stop(signal.SIGKILL)
    Dev("true", f"--data-dir={w.folder}/other", databases=[shop]).ends(125, "dev-[0-9a-f]{8}:")
    said = Dev(DIRECT + "echo sees $(pg -c 'TABLE account')", databases=[shop]).ends(0, "sees 4")
    check("capture is installed once", "installed capture" not in said, said)
    is_settled("the next run recovers under capture too", 4)

    w.sql(shop, "ALTER EVENT TRIGGER " + w.sql(shop, "SELECT min(evtname) FROM pg_event_trigger") + " DISABLE")
    hosts = f"postgresql://boss@{server},{server}/shop"
    Dev(DIRECT + "pg -c 'TABLE account'", databases=[hosts]).ends(
        0, f"(?s)capture has a problem.*direct, use this one: {hosts}.target_session_attrs="
    )


def another_coordinators_database_gets_no_capture():
    w.sql(direct[0], "CREATE DATABASE parsed")
    parsed, named = f"postgresql://boss@{server}/parsed", f"--data-dir={w.folder}/parsed"
    w.sql(parsed, "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 0)")
    write = """begin orphan; psql -qX -c "SET treaty_xid = '$xid'" -c "$add"; pause"""
    dev = Dev(write, named, "--capture=no", databases=[parsed])
    dev.says("paused")
    dev.stop(signal.SIGKILL)
    Dev("true", databases=[parsed]).ends(125, "only its own coordinator can finish")
    check("it is not installed", w.sql(parsed, "SELECT to_regnamespace('treaty_at')") == "")
    Dev("true", named, databases=[parsed]).ends(0, "name=orphan status=Rollbacked")
    check("its own coordinator recovers first", w.sql(parsed, "SELECT balance FROM account") == "0")
    check("and then installs capture", w.sql(parsed, "SELECT to_regnamespace('treaty_at')") == "treaty_at")


def capture_adds_no_table_and_takes_version_columns():
    w.sql(direct[0], "CREATE DATABASE fresh")
    fresh = f"postgresql://boss@{server}/fresh"
    w.sql(fresh, "CREATE TABLE account (balance int); INSERT INTO account VALUES (0)")
    Dev(
        """begin undone; psql -qX "$TREATY_DATABASE_1" -c "SET treaty_xid = '$xid'" -c "$add" """,
        databases=[fresh],
    ).ends(0, "(?s)installed capture.*name=undone status=Rollbacked")
    tables = w.sql(fresh, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
    check("capture creates no table among the user's", tables == "account", tables)
    w.sql(fresh, "ALTER TABLE account ADD id int PRIMARY KEY DEFAULT 1, ADD version int DEFAULT 1")
    Dev(
        """begin undone; psql -qX "$TREATY_DATABASE_1" -c "SET treaty_xid = '$xid'" -c 'UPDATE account SET version = 2' """,
        "--version-columns=*.version",
        databases=[fresh, direct[1]],
    ).ends(0, "name=undone status=Rollbacked")
    check("an existing capture gets the version columns", w.sql(fresh, "SELECT version FROM account") == "3")
    w.sql(fresh, "CREATE OR REPLACE FUNCTION treaty_at.version() RETURNS int LANGUAGE sql AS 'SELECT 6'")
    Dev("true", databases=[fresh]).ends(0, 'outdated; run "treaty at install" again: resource=')


CASES = (
    a_command_commits_or_is_undone,
    without_a_command_it_serves_until_ctrl_c,
    the_next_run_recovers_from_a_kill,
    the_command_takes_part_in_the_recovery,
    a_later_run_repairs_a_hung_rollback,
    a_unix_socket_gets_no_port,
    a_named_store_stays,
    the_options_of_a_url_apply,
    a_failed_start_leaves_nothing,
    capture_is_installed_recovered_and_checked,
    another_coordinators_database_gets_no_capture,
    capture_adds_no_table_and_takes_version_columns,
)
chosen = select_cases(CASES, sys.argv[5:])
if a_command_commits_or_is_undone not in chosen:
    Dev("true").ends(0)  # the first run installs capture and creates the undo table, which is_clean() reads
for case in chosen:
    case()
