#!/usr/bin/env python3
"""treaty doctor names each step that a setup leaves out, and its printed fix clears it.

PostgreSQL is behind PgBouncer in transaction mode, and MySQL behind treaty-proxy. Each case starts
from the safe setup, and returns to it. The last cases are about `treaty at install --service-role`.

usage: cli_doctor.py SOURCE TREATYD TREATY TREATY_PROXY [CASE…]
"""

import json
import os
import shlex
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlencode, urlsplit

sys.dont_write_bytecode = True
sys.path.append(sys.argv[1] + "/clients/python/src")
import treaty
from fixture import Process, check, check_equal, free_port, select_cases, until
from proxy_world import ProxyWorld, client_command, with_port

USAGE, REFUSED, NOT_READY = 2, 5, 9
ACCOUNT = "CREATE TABLE account (id int PRIMARY KEY, n int, version int); INSERT INTO account VALUES (1, 0, 1);"
WRITE = "UPDATE account SET n = n + 1;"
READ = "SELECT n FROM account WHERE id = 1;"
JOIN = "BEGIN; SET LOCAL treaty.probes = on; SELECT treaty_at.join('127.0.0.1:7090:1', true); ROLLBACK;"
SAFE_PROXY = ("--version-columns=account.version",)

w = ProxyWorld(*sys.argv[1:5])
PG, MY = w.kinds
PG_PORT, POOLER_PORT = urlsplit(w.dsn[PG]).port, free_port()
MY_SHOP = w.dsn[MY].replace("//treaty:", "//shop:")
CONFIG = Path(w.folder, "treaty.conf")


class Participant(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.send_header("TX-Receipt", "participant")
        self.end_headers()

    def log_message(self, *args):
        pass


def url(role, port=PG_PORT, database="postgres"):
    return f"postgresql://{role}@127.0.0.1:{port}/{database}"


def admin(text):
    return w.sql(w.dsn[PG], text)


def reconnect(command="RECONNECT", role="shop"):
    w.sql(url("shop", POOLER_PORT, "pgbouncer"), command)
    until("the old sessions end", lambda: not admin(f"SELECT pid FROM pg_stat_activity WHERE usename = '{role}'"))


def shell(command, **variables):
    done = subprocess.run(
        ["sh", "-ec", command], env=ENV | variables, cwd=w.folder, capture_output=True, text=True, check=False
    )
    check(command, done.returncode == 0, done)
    return done


def doctor(*argv, **variables):
    """Its findings. A --token-file in `argv` replaces the admin's token."""
    done = w.tc.treaty("doctor", "--json", "--token-file", ADMIN_TOKEN, *argv, **ENV | variables)
    found = json.loads(done.stdout)["findings"]
    unsafe = any(f["status"] == "problem" and not f["ignored"] for f in found)
    check_equal("the exit status", done.returncode, NOT_READY if unsafe else 0)
    return found


def not_ok(*argv, **variables):
    """Without the codes that are never ok with this treatyd, or for a service's login."""
    standing = {"agents_auth": "warning", "webhook": "warning", "other_writers": "not_checked"}
    standing |= {} if argv else {"database": "not_checked"}
    return {f["code"]: f for f in doctor(*argv, **variables) if f["status"] not in ("ok", standing.get(f["code"]))}


def expect(statuses, *argv, **variables):
    """Returns the command that the first of these codes prints."""
    found = not_ok(*argv, **variables)
    check(f"the doctor finds only {statuses}", {code: f["status"] for code, f in found.items()} == statuses, found)
    return found[next(iter(statuses))]["command"] if statuses else None


def start_agent(dsn, command='treaty agent --database "$AGENT_DSN" --coordinator "$COORDINATOR"'):
    return Process(["sh", "-c", "exec " + command], f"{w.folder}/agents.log", ENV | {"AGENT_DSN": dsn}).start()


def await_agents(n):
    until(f"{n} agents", lambda: sum(bool(a["resources"]) and not a["url"] for a in w.tc.api("agents")["agents"]) == n)


@contextmanager
def proxied(*options, kind=MY):
    proxy = w.proxy(*options, databases=[w.dsn[kind]])
    await_agents(len(agents) + 1)
    yield with_port(MY_SHOP, proxy.ports[MY]) if kind == MY else proxy.dsn[kind]
    check("the doctor causes no refusal", "refused" not in proxy.log(), proxy.log())
    proxy.stop()
    await_agents(len(agents))


def configure(text):
    log = Path(w.tc.folder, "log")
    start = len(log.read_text())
    CONFIG.write_text(text + "\n")
    w.tc.process.send_signal(signal.SIGHUP)
    until("treatyd reloads", lambda: "change=" in log.read_text()[start:])
    return log.read_text()[start:]


def the_safe_setup_passes_and_the_pool_stays_as_it_was():
    state = "SELECT pg_backend_pid(), name, setting FROM pg_settings WHERE name <> 'application_name'"
    before = w.sql(POOLED, state)
    with proxied(*SAFE_PROXY) as dsn:
        expect(
            {}, POOLED, dsn, TREATY_COORDINATOR_URL=f"http://127.0.0.1:{free_port()},{ENV['TREATY_COORDINATOR_URL']}"
        )
        said = shell(f"treaty doctor --data-dir {w.tc.data} --ignore other_writers {POOLED} {dsn}").stdout
        check("the verdict", "\nNo problem found." in said, said)
        check("whose rights it checked", "the rights of this URL's user" in said, said)
    last = shell(f"treaty doctor {POOLED}").stdout.splitlines()[-1]
    check("a service's token", all(text in last for text in ("Partly", " hold,", "--token-file")), last)
    check("a service role need not run an agent", "cannot run" not in w.tc.good("at", "check", POOLED))
    check_equal("the pooled session", w.sql(POOLED, state), before)
    check("a write without the hook", "treaty.strict" in w.attempt(POOLED, WRITE).stderr)


def what_it_cannot_see_is_never_ok():
    hidden = dict.fromkeys(("receipt_targets", "agents_auth", "webhook", "hold", "store_replication"), "not_checked")
    expect(hidden, POOLED, "--token-file", ENV["TREATY_TOKEN_FILE"])
    with proxied(*SAFE_PROXY):
        expect(dict.fromkeys(("strict", "waiting_reads", "version_columns"), "not_checked"), MY_SHOP)
    admin("REVOKE SELECT ON pg_stat_activity FROM PUBLIC; REVOKE SELECT ON barrier FROM shop")
    expect(dict.fromkeys(("old_sessions", "vacuum_blocked", "purge"), "not_checked"), POOLED)
    admin("GRANT SELECT ON pg_stat_activity TO PUBLIC; GRANT SELECT ON barrier TO shop")
    down = url("shop:hunter2", free_port())
    expect({"database": "problem"}, down)
    check("the password stays secret", "hunter2" not in str(doctor(down)))
    expect({"coordinator": "problem", "token": "not_checked"}, TREATY_COORDINATOR_URL=f"http://127.0.0.1:{free_port()}")


def a_right_setup_with_one_treatyd_is_safe():
    admin("CREATE ROLE owners; GRANT ALL ON account, barrier TO owners; GRANT owners TO shop")
    admin("ALTER ROLE shop SET role = owners; CREATE ROLE proxied LOGIN IN ROLE shop")
    reconnect()
    command = f"treaty doctor --token-file {ADMIN_TOKEN} --ignore agents_auth,webhook,other_writers "
    with proxied(*SAFE_PROXY) as dsn:
        said = shell(f"{command} {POOLED} {dsn}").stdout
        check("the verdict", "\nThis setup is safe." in said, said)
    with proxied(kind=PG) as dsn:
        said = shell(command + url("proxied", urlsplit(dsn).port)).stdout
        check("the verdict through a proxy", "\nThis setup is safe." in said, said)
    check_equal("the pooled session's role", w.sql(POOLED, "SELECT current_user"), "owners")
    admin("ALTER ROLE shop RESET role")
    reconnect()


def a_web_server_is_no_coordinator_and_each_node_needs_tls():
    expect({"coordinator": "problem", "token": "not_checked"}, TREATY_COORDINATOR_URL=WALLET)
    bare = ENV["TREATY_COORDINATOR_URL"].removeprefix("http://")
    expect({"coordinator": "problem"}, TREATY_COORDINATOR_URL=bare)
    expect({"tls": "warning"}, TREATY_COORDINATOR_URL=ENV["TREATY_COORDINATOR_URL"] + ", http://127.0.0.2:1")


def localhost_is_the_port_as_for_the_drivers():
    lax = {"strict": "problem", "waiting_reads": "problem", "version_columns": "warning"}
    with proxied("--strict=no", "--wait-keys=no") as dsn:
        local = dsn.replace("127.0.0.1", "localhost")
        for scheme in "mysql", "mysql+pymysql", "mariadb+aiomysql":
            expect(lax, local.replace("mysql", scheme, 1))
    expect({"database": "problem"}, local)


def a_proxy_that_is_cut_off_is_a_problem_beside_other_agents():
    port = free_port()
    argv = [w.proxy_program, *SAFE_PROXY, f"--database={w.dsn[MY]}", f"--listen=mysql://127.0.0.1:{port}"]
    argv += ["--application=cut-off", f"--coordinator=tcp://127.0.0.1:{free_port()}"]
    proxy = Process(argv, f"{w.folder}/cut-off.log").start()
    proxy.listening(port)
    found = not_ok(with_port(w.dsn[MY], port))["agents"]
    check("the finding", found["status"] == "problem" and "this proxy is not connected" in found["what"], found)
    proxy.kill()


def a_long_url_takes_little_memory():
    for query in "&".join(f"p{n}=1" for n in range(15000)), "&".join(["sslmode=disable"] * 7000), "a=" + ":" * 60000:
        said = shell('ulimit -d 100000; treaty doctor "$URL" || true', URL=f"{url('shop')}?{query}").stdout
        check("the doctor has reached the database", "the session is strict" in said, said[-500:])


def a_name_that_a_list_would_split_gets_no_command():
    admin('CREATE TABLE "x,keep" (id int PRIMARY KEY, version int); CREATE ROLE "with,comma" LOGIN')
    check_equal("a table", expect({"version_columns": "warning"}, POOLED), None)
    check_equal("a role", not_ok(url("with%2Ccomma"))["strict"]["command"], None)
    admin('DROP TABLE "x,keep"')


def a_malformed_url_keeps_its_password_secret():
    port = free_port()
    # In each of these, the host that a parser finds is loopback or a missing socket.
    wrong = [url(f"127.0.0.1:{word}", port) for word in ("Xk%q9SEKRET", "SEKRET%00", "SEKRET/x", "1/x?SEKRET=")]
    wrong += [url("shop:x@%2FSEKRET", port), "postgresql://shop:SEKRET@[::1/x", "postgresql://127.0.0.1:SEKRET/x"]
    for dsn in (*wrong, w.dsn[MY] + "SEKRET@x/y"):
        for command in ("doctor", "--json"), ("at", "check"), ("at", "install"):
            done = w.tc.treaty(*command, dsn)
            said = done.stdout + done.stderr
            check("only the remedy", done.returncode != 0 and "SEKRET" not in said and "%XX" in said, done)


def the_urls_of_drivers():
    expect({}, POOLED.replace("postgresql", "postgresql+psycopg"))
    jdbc = f"jdbc:postgresql://127.0.0.1:{PG_PORT}/postgres?user=shop"
    found = not_ok(jdbc + "&schema=public&options=-c+treaty.strict=off&prepareThreshold=0")
    check_equal("the options apply", set(found), {"strict", "url_parameters"})
    check("only names", found["url_parameters"]["what"].endswith(": schema, prepareThreshold"), found)
    expect({}, jdbc, PGOPTIONS="-c treaty.strict=off")
    for tls in "ssl=true", "sslmode=verify-full", "sslaccept=strict":
        expect({"database": "problem"}, f"{jdbc}&{tls}")
    with proxied(*SAFE_PROXY) as dsn:
        my = urlsplit(dsn)
        jdbc = f"jdbc:mysql://localhost:{my.port}{my.path}?user={my.username}&password={my.password or ''}"
        expect({"url_parameters": "not_checked"}, jdbc, jdbc + "&useSSL=false", dsn + "?charset=utf8mb4")
        for tls in "sslMode=REQUIRED", "useSSL=true", "trustCertificateKeyStoreUrl=x":
            expect({"database": "problem"}, f"{jdbc}&{tls}")


def a_wrong_server_database_or_grant():
    wrong = f"http://127.0.0.1:{free_port()}"
    unknown = dict.fromkeys(("token", "database"), "not_checked")
    expect({"coordinator": "problem"} | unknown, "--data-dir", w.tc.data, TREATY_COORDINATOR_URL=wrong)
    w.sql(w.dsn[MY], f"CREATE DATABASE s2; USE s2; {ACCOUNT} GRANT ALL ON s2.* TO shop")
    w.tc.good("at", "install", urlsplit(w.dsn[MY])._replace(path="/s2").geturl(), "--service-role", "shop")
    with proxied(*SAFE_PROXY) as dsn:
        fix = expect({"tables": "problem", "agents": "not_checked"}, urlsplit(dsn)._replace(path="/s2").geturl())
        check("the fix", fix.startswith("--database"), fix)
    w.sql(w.dsn[MY], "CREATE USER clerk; GRANT SELECT, INSERT, UPDATE, CREATE ON s2.* TO clerk")
    clerk = f"mysql://clerk@127.0.0.1:{urlsplit(w.dsn[MY]).port}/s2"
    grants = [f["command"] for f in doctor(clerk) if (f["code"], f["status"]) == ("tables", "problem")]
    check("each GRANT is a command", grants and all(grants), grants)
    w.sql(w.dsn[MY], ";".join(grants))


def each_variable_of_the_environment():
    shell(expect({"outside": "problem"}, TREATY_OUTSIDE="yes") + "; treaty doctor", TREATY_OUTSIDE="yes")
    shell("treaty doctor --ignore outside", TREATY_OUTSIDE="yes")
    shell("treaty doctor --ignore compat,inherited_grant")
    expect({}, TREATY_SERVER=WALLET)
    expect({}, TREATY_COORDINATOR_URL="", TREATY_SERVER=ENV["TREATY_COORDINATOR_URL"])
    check_equal("an unknown code", w.tc.treaty("doctor", "--ignore", "compact").returncode, USAGE)
    w.tc.good("token", "create", "viewer", "--scope", "read", "--out", f"{w.folder}/read.token")
    for wrong in "", f"{w.folder}/none", f"{w.folder}/read.token":
        fix = expect({"token": "problem"}, TREATY_TOKEN_FILE=wrong)
    expect({"token": "problem"}, TREATY_TOKEN="revoked")
    expect({"token": "warning"}, TREATY_TOKEN_FILE=ADMIN_TOKEN)
    shell(fix, SERVICE="wallet", TREATY_TOKEN_FILE=ADMIN_TOKEN)
    expect({}, TREATY_TOKEN_FILE=f"{w.folder}/service.token")


def each_setting_of_the_role_and_then_the_reconnect():
    admin("ALTER ROLE shop IN DATABASE postgres RESET treaty.reads")
    reconnect()
    expect({}, POOLED)  # reads wait without a setting

    for change, code in ("RESET treaty.strict", "strict"), ("SET treaty.reads = 'undecided'", "waiting_reads"):
        admin(f"ALTER ROLE shop IN DATABASE postgres {change}")
        reconnect()
        fix = expect({code: "problem"}, POOLED)
        report = json.loads(w.tc.good("at", "check", POOLED, "--strict", "--json"))
        check_equal("at check's warnings", [(f["code"], f["command"]) for f in report["warnings"]], [(code, fix)])
        pid = w.sql(POOLED, "SELECT pg_backend_pid()")
        said = shell(fix).stderr
        check("the install names the old session", f"pid {pid} " in said and "RECONNECT" in said, said)
        if code == "strict":
            w.sql(POOLED, WRITE)
        expect({"old_sessions": "problem"}, url("shop"))
        reconnect(expect({code: "problem", "old_sessions": "problem"}, POOLED))
        expect({}, POOLED)
        w.sql(POOLED, JOIN)
        check("a write without the hook", "treaty.strict" in w.attempt(POOLED, WRITE).stderr)


def each_part_of_the_install():
    admin("SELECT treaty_at.configure('{\"wait_reads\": false}')")
    shell(expect({"waiting_reads": "problem"}, POOLED))
    admin("CREATE OR REPLACE FUNCTION treaty_at.version() RETURNS int LANGUAGE sql AS 'SELECT 3'")
    unknown = dict.fromkeys(("no_agent", "agents"), "not_checked")
    shell(expect({"capture_version": "problem"} | unknown, POOLED))
    admin("""CREATE TABLE "Ann's cart" (version int PRIMARY KEY, "versionId" int)""")
    shell(expect({"version_columns": "warning"}, POOLED))
    expect({}, POOLED)


def each_version_column_is_named_once():
    def create(schemas, tables):
        admin(
            "".join(
                f"CREATE SCHEMA IF NOT EXISTS tenant{s}; CREATE TABLE tenant{s}.t{t} (id int PRIMARY KEY, version int);"
                for s in schemas
                for t in tables
            )
        )
        (found,) = (f for f in doctor(POOLED) if f["code"] == "version_columns")
        return found["what"].rpartition(": ")[2], found["command"]

    listed, _ = create(range(3), range(2))
    check_equal("a few tables in several schemas", listed, "t0.version,t1.version")
    listed, fix = create([0], range(2, 102))
    check_equal("many tables", listed, "*.version")
    shell(fix)
    check("the fix clears it", "version_columns" not in not_ok(POOLED))
    admin("DROP SCHEMA tenant0, tenant1, tenant2 CASCADE")
    shell('treaty at install "$ADMIN_DSN" --version-columns account.version')


def each_option_of_the_proxy():
    for code, options in (
        ("strict", [*SAFE_PROXY, "--strict=no"]),
        ("waiting_reads", [*SAFE_PROXY, "--wait-keys=no"]),
        ("version_columns", []),
    ):
        with proxied(*options) as dsn:
            fix = expect({code: "warning" if code == "version_columns" else "problem"}, dsn)
            check("at check prints the fix", fix in w.tc.good("at", "check", dsn, "--tables", "account", "--strict"))
        with proxied(*options[:-1], *shlex.split(fix)) as dsn:
            expect({}, dsn)


def a_proxy_under_capture():
    with proxied("--strict=no", kind=PG) as dsn:
        fix = expect({"strict": "problem", "old_sessions": "not_checked"}, dsn)
    with proxied(fix, kind=PG) as dsn:
        expect({}, dsn)


def durable_commits():
    admin("ALTER DATABASE postgres SET synchronous_commit = off")
    reconnect()
    expect({"durable_commits": "problem"}, url("shop"))
    admin(expect({"durable_commits": "problem"}, POOLED))
    reconnect()
    w.sql(w.dsn[MY], "SET GLOBAL innodb_flush_log_at_trx_commit = 2")
    with proxied(*SAFE_PROXY) as dsn:
        w.sql(w.dsn[MY], expect({"durable_commits": "problem"}, dsn))
        expect({}, POOLED, dsn)


def a_read_only_server_and_an_asynchronous_target():
    resource = w.sql(w.dsn[MY], "SELECT DISTINCT resource FROM undo_log_identity")

    def await_count(n):
        path = f"agents/count?{urlencode({'resource': resource})}"
        until(f"the doctor would count {n} agents", lambda: w.tc.api(path)["count"] == n)

    with proxied(*SAFE_PROXY) as dsn:
        await_count(2)
        w.sql(w.dsn[MY], "SET GLOBAL read_only = ON")
        late = w.proxy(*SAFE_PROXY, databases=[w.dsn[MY]])
        for each in dsn, MY_SHOP:
            expect({"no_agent": "problem"}, each)
            check("it names the cause", "it is read-only" in not_ok(each)["no_agent"]["what"])
        until("the late proxy is connected", lambda: len(w.tc.api("agents")["agents"]) == len(agents) + 2)
        await_agents(len(agents) + 1)
        await_count(0)
        xid = w.begin()
        for start, is_refused in ("", False), (f"SET treaty_xid = '{xid}';", True):
            argv = client_command(with_port(MY_SHOP, late.ports[MY]))
            done = subprocess.run(argv, input=start + READ, capture_output=True, text=True, check=False)
            check("only a global read fails", (done.returncode != 0) == is_refused, done)
            check("the remedy", ("read on the primary" in done.stderr) == is_refused, done)
        w.finish(xid, "rollback")
        w.sql(w.dsn[MY], "SET GLOBAL read_only = OFF")
        await_agents(len(agents) + 2)
        await_count(3)
        late.stop()
        await_agents(len(agents) + 1)
    address = f"127.0.0.1:{urlsplit(w.dsn[MY]).port}"
    listing = w.proxy(*SAFE_PROXY, databases=[w.dsn[MY].replace(address, f"{address},127.0.0.1:{free_port()}")])
    await_agents(len(agents) + 1)
    expect({"failover": "problem"}, with_port(MY_SHOP, listing.ports[MY]))
    listing.stop()
    await_agents(len(agents))
    expect({"failover": "problem"}, url("shop", f"{PG_PORT},127.0.0.1:{free_port()}"))


def the_daily_purge():
    with proxied(*SAFE_PROXY) as through_proxy:
        for kind, dsn in (PG, POOLED), (MY, through_proxy):
            w.sql(w.dsn[kind], "INSERT INTO barrier (gid, create_time) VALUES ('old', '2020-01-01')")
            w.sql(w.dsn[kind], "CREATE TABLE barrier_2020 AS SELECT * FROM barrier")
            fixes = [f["command"] for f in doctor(dsn) if f["code"] == "purge"]
            check_equal("which tables get a command", [bool(fix) for fix in fixes], [True, False])
            shell(fixes[0], DSN=dsn, TREATY_TOKEN_FILE=ADMIN_TOKEN)
            check_equal("the archive", w.sql(w.dsn[kind], "SELECT gid FROM barrier_2020"), "old")
            w.sql(w.dsn[kind], "DROP TABLE barrier_2020")
            expect({}, dsn)


def wide_waits_and_an_old_snapshot():
    admin("ALTER TABLE account ENABLE ROW LEVEL SECURITY")
    expect({"wide_waits": "warning"}, POOLED)
    admin("ALTER TABLE account DISABLE ROW LEVEL SECURITY")
    with subprocess.Popen(client_command(w.dsn[PG]), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as dump:
        print("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_backend_pid();", file=dump.stdin, flush=True)
        fix = f"SELECT pg_terminate_backend({dump.stdout.readline().strip()})"
        admin("DO $$ BEGIN FOR i IN 1..10001 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")
        check("the fix", fix in not_ok(POOLED)["vacuum_blocked"]["remedy"])
        admin(fix)
        until("vacuum is free", lambda: not not_ok(POOLED))


def each_agent():
    agents.pop().kill()
    await_agents(2)
    second = expect({"agents": "warning"}, POOLED)
    agents.pop().kill()
    await_agents(1)
    until("their sessions end", lambda: not admin("SELECT pid FROM pg_stat_activity WHERE usename = 'agent'"))
    admin("UPDATE treaty_at.uncovered SET listed = listed - interval '1min'")
    first = expect({"no_agent": "problem", "agents": "problem"}, POOLED)
    cut_off = start_agent(url("agent"), first.replace("$COORDINATOR", f"tcp://127.0.0.1:{free_port()}"))
    until("it has checked the database", lambda: "no_agent" not in not_ok(POOLED))
    found = not_ok(POOLED, "--token-file", ENV["TREATY_TOKEN_FILE"])
    check_equal("a service's token shows that it is cut off", found["agents"]["status"], "problem")
    cut_off.kill()
    agents.extend(start_agent(url("agent"), fix) for fix in (first, second))
    until("both serve the database", lambda: not not_ok(POOLED))


def receipt_targets():
    exempt = f"no_receipt_targets = {WALLET}/pay\n"
    configure(exempt)
    expect({})
    branch = {"mode": "TCC", "confirm": f"{WALLET}/pay/confirm?key=secret", "cancel": f"{WALLET}/pay/cancel"}
    xid = w.begin()
    w.tc.api(f"transactions/{xid}/branches", branch)
    w.finish(xid, "commit")
    fix = expect({"receipt_targets": "problem"})
    for entry in (
        f"{WALLET}/*",
        f"{WALLET}/pay/**",
        f"{WALLET}/pay/confirm;",
        f"{WALLET}/payout",
        "http://127.0.0.1/pay",
        WALLET.replace("http", "https"),
    ):
        check(f"treatyd warns of {entry}", "matches no participant" in configure(f"{exempt}receipt_targets = {entry}"))
        expect({"unmatched_receipt_target": "problem", "receipt_targets": "problem"})
    configure(f"{exempt}receipt_targets = {WALLET}/pay/confirm/")
    expect({"receipt_targets": "problem"})
    for right in "receipt_targets = loopback", fix:
        check(f"treatyd accepts {right}", "matches no participant" not in configure(exempt + right))
        expect({})


def settings_of(dsn):
    return w.sql(dsn, "SELECT current_setting('treaty.strict', true), current_setting('treaty.reads', true)")


def the_script_sets_a_role_up_and_the_uninstall_resets_only_that():
    admin("""CREATE DATABASE fresh; CREATE ROLE team; CREATE ROLE "O'Web" LOGIN; CREATE ROLE own LOGIN;
        ALTER ROLE own IN DATABASE fresh SET treaty.strict = on;
        ALTER ROLE own IN DATABASE fresh SET treaty.reads = 'undecided'""")
    root, web, own = (url(role, database="fresh") for role in ("treaty", "O%27Web", "own"))
    for wrong in "team", "nobody", "":
        check_equal(wrong, w.tc.treaty("at", "install", root, "--service-role", wrong).returncode, REFUSED)
    shell(not_ok(own)["capture"]["command"], ADMIN_DSN=root, AGENT_ROLE="agent", SERVICE_ROLE="own")
    found = not_ok(own)
    check("the install clears it", not {"capture", "strict", "waiting_reads"} & set(found), found)
    w.sql(root, "BEGIN;" + w.tc.good("at", "install", "--sql", "--service-role", "O'Web,own") + "COMMIT;")
    check_equal("the roles", [settings_of(dsn) for dsn in (web, own, url("own"))], ["on|wait", "on|wait", "|"])
    admin("""ALTER ROLE "O'Web" IN DATABASE fresh SET treaty.strict = off""")
    w.tc.good("at", "uninstall", root)
    check_equal("the roles", [settings_of(dsn) for dsn in (web, own)], ["off|", "on|undecided"])


def an_admin_without_the_right_needs_no_superuser():
    def findings(dsn, **variables):
        return {
            code: f
            for code, f in not_ok(dsn, **variables).items()
            if code in ("strict", "waiting_reads", "old_sessions")
        }

    admin("""CREATE ROLE dba LOGIN SUPERUSER; CREATE ROLE web LOGIN; CREATE ROLE web2 LOGIN IN ROLE web;
        CREATE DATABASE managed OWNER dba""")
    dba, web, member = (url(role, database="managed") for role in ("dba", "web", "web2"))
    w.tc.good("at", "install", dba, "--service-role", "shop")
    admin("ALTER ROLE dba NOSUPERUSER")
    pooled = url("web", POOLER_PORT, "managed")
    pid = w.sql(pooled, "SELECT pg_backend_pid()")
    said = shell(findings(pooled)["strict"]["command"], ADMIN_DSN=dba)
    check("the install says so", "All sessions of web are strict" in said.stdout and f"pid {pid}" in said.stderr, said)
    check_equal("without RECONNECT", (findings(pooled), settings_of(web)), ({}, "|"))
    found = findings(web + "?options=-ctreaty.strict%3Doff%20-ctreaty.reads%3Dundecided")
    check_equal(
        "the session's own values",
        {code: f["command"] for code, f in found.items()},
        {"strict": None, "waiting_reads": None},
    )
    check_equal("a member", set(findings(member)), {"strict", "old_sessions"})

    admin("ALTER ROLE web SET treaty.reads = 'undecided'")
    done = w.tc.treaty("at", "install", dba, "--service-role", "web")
    check("against another value the install is incomplete", done.returncode == NOT_READY, done)
    check("advice for a managed service", "options=-c%20treaty.strict" in done.stderr, done)
    admin("".join(line.partition(" to run: ")[2] for line in done.stderr.splitlines()))
    check_equal("the role", settings_of(web), "|wait")
    summary = json.loads(w.tc.good("at", "install", dba, "--service-role", "web", "--json"))["service_roles"]
    check_equal("after it", [(role["enforced"], role["missing_statements"]) for role in summary], [(True, [])])
    said = shell(f"treaty at uninstall {dba}").stderr
    admin("".join(line.partition(" to run: ")[2] for line in said.splitlines()))
    check_equal("the first role", settings_of(url("shop", database="managed")), "|")
    check_equal("the second role", settings_of(web), "|undecided")


def start_pooler():
    users, path = Path(w.folder, "users"), Path(w.folder, "pgbouncer.ini")
    users.write_text('"shop" ""\n"web" ""\n')
    path.write_text(
        f"[databases]\n* = host=127.0.0.1 port={PG_PORT}\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {POOLER_PORT}\nunix_socket_dir =\n"
        f"auth_type = trust\nauth_file = {users}\nadmin_users = shop\npool_mode = transaction\ndefault_pool_size = 1\n"
        + ("user = postgres\n" if os.geteuid() == 0 else "")
    )
    Process(["pgbouncer", path], f"{w.folder}/pgbouncer.log").start().listening(POOLER_PORT)


def at_check_leaves_a_pooled_session_writable():
    admin("CREATE DATABASE parsed OWNER shop")
    dsn = url("shop", POOLER_PORT, "parsed")
    w.sql(dsn, ACCOUNT)
    w.tc.good("at", "check", dsn)
    w.sql(dsn, WRITE)


CASES = (
    the_safe_setup_passes_and_the_pool_stays_as_it_was,
    what_it_cannot_see_is_never_ok,
    a_right_setup_with_one_treatyd_is_safe,
    a_web_server_is_no_coordinator_and_each_node_needs_tls,
    localhost_is_the_port_as_for_the_drivers,
    a_proxy_that_is_cut_off_is_a_problem_beside_other_agents,
    a_long_url_takes_little_memory,
    a_name_that_a_list_would_split_gets_no_command,
    a_malformed_url_keeps_its_password_secret,
    the_urls_of_drivers,
    a_wrong_server_database_or_grant,
    each_variable_of_the_environment,
    each_setting_of_the_role_and_then_the_reconnect,
    each_version_column_is_named_once,
    each_part_of_the_install,
    each_option_of_the_proxy,
    a_proxy_under_capture,
    durable_commits,
    a_read_only_server_and_an_asynchronous_target,
    the_daily_purge,
    wide_waits_and_an_old_snapshot,
    each_agent,
    receipt_targets,
    at_check_leaves_a_pooled_session_writable,
    the_script_sets_a_role_up_and_the_uninstall_resets_only_that,
    an_admin_without_the_right_needs_no_superuser,
)

wallet = ThreadingHTTPServer(("127.0.0.1", 0), Participant)
threading.Thread(target=wallet.serve_forever, daemon=True).start()
WALLET, POOLED = f"http://127.0.0.1:{wallet.server_port}", url("shop", POOLER_PORT)
CONFIG.write_text("")
w.tc.stop()
w.tc.url = f"{WALLET}/pay"  # its http_targets
w.tc.start("--config", str(CONFIG), "--log-level", "info")
ADMIN_TOKEN = f"{w.tc.data}/token"
ENV = w.tc.environment() | {
    "TREATY_TOKEN_FILE": f"{w.folder}/shop.token",
    "ADMIN_DSN": w.dsn[PG],
    "COORDINATOR": w.coordinator,
}
ENV["PATH"] = os.path.dirname(w.proxy_program) + os.pathsep + ENV["PATH"]
w.tc.good("token", "create", "shop", "--scope", "service", "--out", ENV["TREATY_TOKEN_FILE"])
admin(
    "CREATE ROLE shop LOGIN; CREATE ROLE agent LOGIN; ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO shop"
)
for each in w.kinds:
    w.sql(w.dsn[each], ACCOUNT + ";".join(treaty.DBAPIBarrier(None, each).ddl()))
shell('treaty at install "$ADMIN_DSN" --grant agent --service-role shop --version-columns account.version')
w.sql(w.dsn[MY], "CREATE USER shop IDENTIFIED BY 'treaty'; GRANT ALL ON test.* TO shop; GRANT PROCESS ON *.* TO shop")
if "MariaDB" not in w.sql(w.dsn[MY], "SELECT VERSION()"):
    w.sql(w.dsn[MY], "GRANT SELECT ON performance_schema.data_lock_waits TO shop")
w.tc.good("at", "install", w.dsn[MY], "--service-role", "shop")
w.sql(MY_SHOP, "DO 0")  # fills MySQL's cache of the password
start_pooler()
agents = [start_agent(dsn) for dsn in (w.dsn[MY], url("agent"), url("agent"))]
await_agents(3)
until("an agent has checked the database", lambda: "no_agent" not in not_ok(POOLED))
for case in select_cases(CASES, sys.argv[5:]):
    case()
