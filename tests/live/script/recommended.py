#!/usr/bin/env python3
"""The forms that select level 0.9 by themselves: TREATY_COORDINATOR_URL, `treaty proxy` and `treaty dev --recommended`.

usage: recommended.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]

A safeguard counts as on if a statement meets it. No program is asked for its settings.
"""

import os
import subprocess
import sys

from fixture import check, check_equal, free_port, select_cases
from level import environ_at
from proxy_world import Proxy, ProxyWorld

w = ProxyWorld(*sys.argv[1:5])
postgresql, mysql = w.dsn["postgresql"], w.dsn["mysql"]
ACCOUNTS = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 0), (2, 0), (3, 0)"
w.sql(mysql, ACCOUNTS)
ENV = {name: value for name, value in environ_at("unset").items() if not name.startswith("TREATY_")}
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
meets level 40001 "SET treaty_xid = '$rival'; UPDATE account SET n = 1 WHERE id = 3"
for xid in $rival $holder; do api transactions/$xid/rollback '{"wait_ms": 60000}' > /dev/null; done
"""
API = """api() { curl -fsS --oauth2-bearer "$TREATY_TOKEN" --json "$2" "$TREATY_COORDINATOR_URL/api/v1/$1"; }\n"""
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


def treaty_proxy_has_the_safeguards_and_the_old_command_keeps_its_defaults() -> None:
    old, new = [w.proxy_program], [w.tc.program, "proxy"]
    check_equal("treaty proxy", safeguards_of(new), ["strict", "waits", "level"])
    check_equal("an explicit level wins", safeguards_of(new, TREATY_COMPAT="0.8"), ["strict", "waits"])
    check_equal("so do settings", safeguards_of(new, "--strict=no", TREATY_PROXY_WAIT_KEYS="no"), ["level"])
    check_equal("treaty-proxy", safeguards_of(old), [])
    check_equal("the variable gives it only the level", safeguards_of(old, TREATY_COORDINATOR_URL=URL), ["level"])
    alone = Proxy(w, ["--check-config"], [postgresql]).argv[1:]
    check("PostgreSQL alone is no error", "is good" in run(*new, *alone).stdout)


def new_database(name: str) -> str:
    w.sql(postgresql, f"CREATE DATABASE {name}")
    dsn = postgresql.rpartition("/")[0] + "/" + name
    w.sql(dsn, ACCOUNTS)
    return dsn


def has_level(dsn: str) -> bool:
    return w.sql(dsn, "SELECT treaty_at.has_compat_0_6()") == "t"


def treaty_dev_sets_each_database_up_and_exports_the_address() -> None:
    dev, shop = [w.tc.program, "dev", *IMPATIENT], new_database("shop")
    client = """sql() { echo "$1" | psql -qX -v ON_ERROR_STOP=1 -v VERBOSITY=verbose "$TREATY_DATABASE_1"; }"""
    for dsn, sql in (mysql, 'sql() { mariadb -e "$1"; }'), (shop, client):
        script = (
            f'test -z "${{TREATY_COMPAT+set}}"; test "$TREATY_SERVER" = "$TREATY_COORDINATOR_URL"\n{API}{sql}{PROBES}'
        )
        done = run(*dev, "--recommended", "--database", dsn, "--", "sh", "-ec", script)
        check_equal(dsn.partition(":")[0], done.stdout.split(), ["strict", "waits", "level"])
    check("the install has the level", has_level(shop))

    # This user may not alter its role, but its reads wait as those of a service role's member.
    managed = new_database("managed")
    w.sql(managed, "CREATE ROLE web LOGIN; CREATE ROLE member LOGIN IN ROLE web; ALTER TABLE account OWNER TO member")
    run(w.tc.program, "at", "install", managed, "--service-role", "web", "--grant", "member")
    member = "postgresql://member@" + managed.partition("@")[2]
    done = run(*dev, "--recommended", "--database", member, "--", "sh", "-ec", API + client + PROBES)
    check_equal("a member", done.stdout.split(), ["strict", "waits", "level"])

    show = "--", "sh", "-c", 'echo "${TREATY_COORDINATOR_URL-unset} $TREATY_SERVER"'
    check_equal("without the option it exports none", run(*dev, *show).stdout.split()[0], "unset")
    url, server = run(*dev, *show, TREATY_COORDINATOR_URL=NOWHERE).stdout.split()
    check("it replaces the user's own", url == server != NOWHERE, url, server)


def the_cli_reads_the_address() -> None:
    command = w.tc.program, "tx", "list"
    check_equal("alone", run(*command, **access()).stderr.count("warning"), 0)
    for argv in command, (w.tc.program, "ping"):  # a cluster's first node is down
        run(*argv, **access() | {"TREATY_COORDINATOR_URL": f"{NOWHERE}, {URL}"})
    done = run(*command, **access() | {"TREATY_COORDINATOR_URL": NOWHERE, "TREATY_SERVER": URL})
    check("the old name wins, with a warning", "TREATY_COORDINATOR_URL is ignored" in done.stderr, done.stderr)

    for name, earlier, expected in ("plain", {}, True), ("named", {"TREATY_COMPAT": "0.5"}, False):
        dsn = new_database(name)
        run(w.tc.program, "at", "install", dsn, **earlier)
        check("a plain install has no level", not has_level(dsn))
        run(w.tc.program, "at", "install", dsn, **access())
        check_equal(f"the level after a {name} install", has_level(dsn), expected)


CASES = (
    treaty_proxy_has_the_safeguards_and_the_old_command_keeps_its_defaults,
    treaty_dev_sets_each_database_up_and_exports_the_address,
    the_cli_reads_the_address,
)
for case in select_cases(CASES, sys.argv[5:]):
    case()
