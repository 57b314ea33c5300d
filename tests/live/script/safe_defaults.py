#!/usr/bin/env python3
"""Every way to start a proxy has the safeguards without an option, and the names that once chose them still work.

usage: safe_defaults.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]

A safeguard counts as on if a statement meets it. No program is asked for its settings.
"""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from fixture import check, check_equal, free_port, select_cases, until
from proxy_world import Proxy, ProxyWorld, with_port

w = ProxyWorld(*sys.argv[1:5])
postgresql, mysql = w.dsn["postgresql"], w.dsn["mysql"]
ACCOUNTS = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 0), (2, 0), (3, 0)"
w.sql(mysql, ACCOUNTS)
ENV = {name: value for name, value in os.environ.items() if not name.startswith("TREATY_")}
URL = f"http://127.0.0.1:{w.tc.http}"
NOWHERE = f"http://127.0.0.1:{free_port()}"
# Prints the safeguards that the proxy of `sql` has. `api` posts to its coordinator.
PROBES = """
begin() { api transactions '{"name": "probe"}' | jq -r .xid; }
meets() { said=$(sql "$3" 2>&1) || case $said in *$2*) echo "$1";; *) echo "$said";; esac; }
holder=$(begin); rival=$(begin); test -n "$holder"
meets strict treaty_xid 'UPDATE account SET n = 1 WHERE id = 1'
sql "SET treaty_xid = '$holder'; UPDATE account SET n = 1 WHERE id = 2;
     BEGIN; SELECT n FROM account WHERE id = 3 FOR UPDATE; COMMIT" > /dev/null
meets waits 40001 "SET treaty_xid = '$rival'; SELECT n FROM account WHERE id = 2"
meets keeps 40001 "SET treaty_xid = '$rival'; UPDATE account SET n = 1 WHERE id = 3"
for xid in $rival $holder; do api transactions/$xid/rollback '{"wait_ms": 60000}' > /dev/null; done
"""
API = """api() { curl -fsS --oauth2-bearer "$TREATY_TOKEN" --json "$2" "$TREATY_COORDINATOR_URL/api/v1/$1"; }\n"""
ALL = ["strict", "waits", "keeps"]
WAITS = "edges", "sessions"  # for a global lock, and under capture
IMPATIENT = "--lock-wait=100ms", "--retries=1"


def run(*argv: str, status: int = 0, **env: str) -> subprocess.CompletedProcess[str]:
    env = ENV | {"XDG_STATE_HOME": w.folder + "/state"} | env
    done = subprocess.run(argv, env=env, capture_output=True, text=True, check=False, timeout=120)
    check(f"{argv[1]} exits with {status}", done.returncode == status, done.stdout, done.stderr)
    return done


def access() -> dict[str, str]:
    with open(os.path.join(w.tc.data, "token"), encoding="ascii") as token:
        return {"TREATY_COORDINATOR_URL": URL, "TREATY_TOKEN": token.read().strip()}


def safeguards_of(command: list[str], *options: str, **env: str) -> list[str]:
    proxy = Proxy(w, [*IMPATIENT, *options], [mysql])
    proxy.argv[:1] = command
    proxy.start(env=ENV | env)
    client = "mariadb --no-defaults -h127.0.0.1 -utreaty -ptreaty"
    sql = f'sql() {{ {client} -P{proxy.ports["mysql"]} {mysql.rpartition("/")[2]} -e "$1"; }}\n'
    found = run("sh", "-ec", API + sql + PROBES, **access()).stdout.split()
    check_equal("it stops", proxy.stop(), 0)
    return found


def the_proxy_has_the_safeguards_under_every_name() -> None:
    for command in [w.proxy_program], [w.tc.program, "proxy"], [w.proxy_program, "--recommended"]:
        check_equal(command[-1], safeguards_of(command), ALL)
    check_equal("with the defaults spelled out", safeguards_of(command, "--strict", "--wait-keys"), ALL)
    check_equal("the opt-outs", safeguards_of(command, "--strict=no", TREATY_PROXY_WAIT_KEYS="no"), ["keeps"])
    alone = Proxy(w, ["--check-config", "--wait-keys"], [postgresql]).argv
    check("PostgreSQL alone is no error", "is good" in run(*alone).stdout)


def treaty_run_reads_the_restored_value() -> None:
    captured = new_database("captured")
    run(w.tc.program, "at", "install", captured)
    w.sql(mysql, "UPDATE account SET n = 0")
    read = "SELECT n FROM account WHERE id = 1"
    for dsn, client in (captured, ["psql", "-qAtXc", read]), (mysql, ["mariadb", "-Ne", read]):
        proxy, xid = w.proxy(databases=[dsn]), w.begin()
        (port,) = proxy.ports.values()
        w.sql(with_port(dsn, port), f"SET treaty_xid = '{xid}'; UPDATE account SET n = 70 WHERE id = 1")
        argv = w.tc.program, "run", "--database", dsn, "--coordinator", w.coordinator, "--", *client
        with ThreadPoolExecutor() as pool:
            reader = pool.submit(run, *argv)
            until("the read waits", lambda reader=reader: reader.done() or any(map(w.tc.api("waits").get, WAITS)))
            w.finish(xid, "rollback")
            check_equal(client[0], reader.result().stdout, "0\n")
        proxy.stop()


def the_proxy_refuses_old_functions_of_capture() -> None:
    """They lack the steps by which a statement waits, with an xid or without."""
    direct = new_database("outdated")
    run(w.tc.program, "at", "install", direct)
    version = w.sql(direct, "SELECT pg_get_functiondef('treaty_at.version'::regproc)")
    w.sql(direct, "CREATE OR REPLACE FUNCTION treaty_at.version() RETURNS int LANGUAGE sql STABLE AS 'SELECT 5'")
    proxy, xid = w.proxy(databases=[direct]), w.begin()
    dsn = with_port(direct, proxy.ports["postgresql"])
    write, read = "UPDATE account SET n = n + 1 WHERE id = 1", "SELECT n FROM account WHERE id = 1"
    for scope, text in (xid, write), (xid, read), ("", write), ("", read + " FOR UPDATE"):
        said = w.attempt(dsn, f"SET treaty_xid = '{scope}'; {text}").stderr
        check(text, "older than 0.10.0" in said and "treaty at install" in said, said)
    check_equal("a plain read without an xid", w.sql(dsn, read), "0")
    w.sql(direct, version)
    w.sql(dsn, f"SET treaty_xid = '{xid}'; {write}")
    w.finish(xid, "commit")
    check_equal("with today's functions, and without a restart", w.sql(direct, read), "1")
    proxy.stop()


def seatas_server_needs_the_opt_out() -> None:
    argv = Proxy(w, ["--check-config"], [mysql]).argv
    argv[argv.index(w.coordinator)] = f"seata://127.0.0.1:{free_port()}"
    said = run(*argv, status=2).stderr
    check("the refusal names the remedy", "Seata's server" in said and "wait_keys = no" in said, said)
    check("with it", "is good" in run(*argv, "--wait-keys=no").stdout)


def new_database(name: str) -> str:
    w.sql(postgresql, f"CREATE DATABASE {name}")
    dsn = postgresql.rpartition("/")[0] + "/" + name
    w.sql(dsn, ACCOUNTS)
    return dsn


def treaty_dev_sets_each_database_up_and_exports_the_address() -> None:
    dev, shop = [w.tc.program, "dev", *IMPATIENT], new_database("shop")
    client = """sql() { echo "$1" | psql -qX -v ON_ERROR_STOP=1 -v VERBOSITY=verbose "$TREATY_DATABASE_1"; }"""
    for dsn, sql in (mysql, 'sql() { mariadb -e "$1"; }'), (shop, client):
        script = f'test "$TREATY_SERVER" = "$TREATY_COORDINATOR_URL"\n{API}{sql}{PROBES}'
        for options in (), ("--recommended", "--capture", "--wait-reads", "--wait-keys"):
            done = run(*dev, *options, "--database", dsn, "--", "sh", "-ec", script)
            check_equal(dsn.partition(":")[0], done.stdout.split(), ALL)
    for options, expected in (["--wait-reads=no"], ["strict", "keeps"]), ([], ALL):
        done = run(*dev, *options, "--database", shop, "--", "sh", "-ec", script)
        check_equal(f"with {options}", done.stdout.split(), expected)

    # This user may not install capture.
    managed = new_database("managed")
    w.sql(managed, "CREATE ROLE member LOGIN; ALTER TABLE account OWNER TO member")
    member = "postgresql://member@" + managed.partition("@")[2]
    said = run(*dev, "--database", member, "--", "true", status=125).stderr
    check("the refusal names both remedies", "treaty at install" in said and "--capture=no" in said, said)
    run(w.tc.program, "at", "install", managed, "--grant", "member")
    done = run(*dev, "--database", member, "--", "sh", "-ec", script)
    check_equal("after the admin's install", done.stdout.split(), ALL)

    show = "--", "sh", "-c", 'echo "$TREATY_COORDINATOR_URL $TREATY_SERVER"'
    url, server = run(*dev, *show, TREATY_COORDINATOR_URL=NOWHERE).stdout.split()
    check("it replaces the user's own address", url == server != NOWHERE, url, server)


def the_cli_reads_the_address() -> None:
    command = w.tc.program, "tx", "list"
    check_equal("alone", run(*command, **access()).stderr.count("warning"), 0)
    for argv in command, (w.tc.program, "ping"):  # a cluster's first node is down
        run(*argv, **access() | {"TREATY_COORDINATOR_URL": f"{NOWHERE}, {URL}"})
    for url, server in (URL, NOWHERE), ("", URL):
        done = run(*command, **access() | {"TREATY_COORDINATOR_URL": url, "TREATY_SERVER": server})
        check("TREATY_COORDINATOR_URL wins if it is set", "warning" not in done.stderr, done.stderr)


CASES = (
    the_proxy_has_the_safeguards_under_every_name,
    treaty_run_reads_the_restored_value,
    the_proxy_refuses_old_functions_of_capture,
    seatas_server_needs_the_opt_out,
    treaty_dev_sets_each_database_up_and_exports_the_address,
    the_cli_reads_the_address,
)
for case in select_cases(CASES, sys.argv[5:]):
    case()
