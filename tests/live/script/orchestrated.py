#!/usr/bin/env python3
"""What an orchestrator needs: mounted secrets, a first start from secrets, scraping by
any name, readiness of standbys, and a warning for misspelt variables.

usage: orchestrated.py SOURCE_DIR TREATYD TREATY TREATY_PROXY [CASE…]
"""

import atexit
import http.client
import json
import os
import secrets
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
from fixture import World, check, until  # noqa: E402
from cluster_world import Node, Servers, cluster, folder, run, treaty, treatyd, write_secret  # noqa: E402
from mounts import mounted  # noqa: E402

proxy = sys.argv[4]
TOKEN, PASSWORD = "tty_" + secrets.token_urlsafe(32), secrets.token_urlsafe(16)
KEY = f"key_id = first\nsecret = {secrets.token_urlsafe(32)}"
FILES = {"admin-password": PASSWORD, "prometheus.read.token": TOKEN, "treaty-bench.key": KEY}
BENCH = ["bench", "--mode=empty", "--clients=1", "--duration=100ms", "--in-use", "--agent-key"]


def secret_folder(files):
    """On disk; `folder` may be a tmpfs."""
    path = Path(tempfile.mkdtemp(dir="/var/tmp"))
    atexit.register(shutil.rmtree, path)
    for name, text in files.items():
        write_secret(path / name, text)
    return path


def new_world():
    w = World(treatyd, treaty)
    atexit.register(shutil.rmtree, w.folder)
    return w


def outcome(*argv, env=None):
    done = subprocess.run(
        argv,
        capture_output=True,
        text=True,
        check=False,
        timeout=90,
        env={"PATH": os.environ["PATH"] + ":/usr/sbin"} | (env or {}),
    )
    return done.returncode, done.stdout + done.stderr


def check_config(*flags, start=(), env=None):
    return outcome(*start, treatyd, "--check-config", f"--data-dir={folder}/new", *flags, env=env)


def status(port, path, body=None, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=90)
    try:
        connection.request(
            "POST" if body else "GET", path, body and json.dumps(body), {"Content-Type": "application/json", **headers}
        )
        return connection.getresponse().status
    finally:
        connection.close()


def every_program_accepts_mounted_secrets_and_refuses_lookalikes():
    w, target = new_world(), secret_folder({})
    w.start(f"--credentials-dir={secret_folder(FILES)}", "--agents-auth=required")
    source = secret_folder(FILES)
    outcome(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ed25519",
        "-nodes",
        "-subj",
        "/CN=localhost",
        "-keyout",
        source / "tls.pem",
        "-out",
        source / "tls.crt",
    )
    daemon = [treatyd, "--check-config", f"--data-dir={folder}/new"]
    commands = [
        [*daemon, f"--admin-password-file={target}/admin-password"],
        [*daemon, f"--credentials-dir={target}"],
        [*daemon, f"--http-tls-cert={target}/tls.crt", f"--http-tls-key={target}/tls.pem"],
        [treaty, f"--data-dir={w.data}", *BENCH, f"{target}/treaty-bench.key"],
        [
            proxy,
            "--check-config",
            "--application=shop",
            f"--coordinator=tcp://127.0.0.1:{w.agents}",
            f"--listen=postgresql://127.0.0.1:{w.http}",
            "--database=postgresql://u@127.0.0.1/db",
            f"--password-file={target}/admin-password",
        ],
    ]
    for layout, mode, accepted in (
        ("kubernetes", 0o644, True),
        ("kubernetes", 0o440, True),
        ("swarm", 0o444, True),
        ("read-only tmpfs", 0o644, False),
        ("writable volume", 0o644, False),
        ("files on disk", 0o444, False),
    ):
        for command in commands:
            code, said = outcome(*mounted(layout, mode, source, target), *command)
            check(
                f"{layout}, mode {mode:o}: {command}",
                code == 0 if accepted else code != 0 and "chmod 600" in said,
                code,
                said,
            )
    w.stop()


def a_first_start_takes_its_credentials_and_a_later_one_does_not():
    w, source = new_world(), secret_folder(FILES)
    flags = [
        f"--credentials-dir={source}",
        f"--admin-password-file={source}/admin-password",
        "--agents-auth=required",
        "--log-level=warn",
    ]
    bearer = {"Authorization": "Bearer " + TOKEN}
    w.start(*flags)
    w.stop(9)
    w.start(*flags)
    log = Path(w.folder, "log")
    check("no file is reported", "ignored" not in log.read_text(), log.read_text())
    check("the password works", status(w.http, "/api/v1/login", {"user": "admin", "password": PASSWORD}) == 200)
    w.good(*BENCH, source / "treaty-bench.key", f"--agents=tcp://127.0.0.1:{w.agents}")
    check(
        "the token only reads",
        status(w.http, "/api/v1/stats", **bearer) == 200
        and status(w.http, "/api/v1/transactions", {"name": "pay"}, **bearer) == 403,
    )
    audit = w.good("audit")
    check("both are audited", "token_create" in audit and "key_create" in audit, audit)
    for host in "treaty-0.treaty:7091", "10.1.2.3:7091":
        check(
            "only /metrics takes any Host, and still needs the token",
            [
                status(w.http, "/metrics", Host=host, **bearer),
                status(w.http, "/metrics", Host=host),
                status(w.http, "/api/v1/stats", Host=host, **bearer),
            ]
            == [200, 401, 421],
        )
    [token] = w.api("tokens")["tokens"]
    w.good("token", "revoke", token["id"])
    w.stop()
    w.start(*flags)
    check("a revoked token stays revoked", status(w.http, "/metrics", **bearer) == 401)
    said = log.read_text()
    check(
        "its file is reported, without secrets",
        "prometheus.read.token" in said and "treaty-bench.key" not in said and TOKEN not in said,
        said,
    )
    w.stop()


def bad_credential_files_are_named():
    three = {f"{n}.key": f"application = shop\n{KEY}".replace("first", n) for n in "abc"}
    for files, says in (
        ({"prometheus.token": TOKEN}, "LABEL.SCOPE.token"),
        ({"prometheus.raed.token": TOKEN}, "LABEL.SCOPE.token"),
        ({"a.read.token": TOKEN[:-1]}, "32 random bytes"),
        ({"a.read.token": ""}, "32 random bytes"),
        ({"a.read.token": TOKEN, "b.admin.token": TOKEN}, "the same token"),
        ({"shop.key": "key_id = a"}, "needs the lines"),
        ({"shop.key": KEY + "\nresources = db1"}, "has only the lines"),
        ({"shop.key": KEY.replace("first", "x" * 65)}, "too long"),
        (three, "at most two keys"),
    ):
        source = secret_folder(files)
        code, said = check_config(f"--credentials-dir={source}")
        check(says, code == 2 and says in said and f"{source}/" in said and TOKEN[4:-1] not in said, said)
    w = new_world()
    code, said = outcome(treatyd, "--port=0", f"--data-dir={w.data}", f"--credentials-dir={source}")
    check("treatyd does not start", code == 1 and "at most two keys" in said, said)
    w.start()
    check("and has stored none of them", w.api("applications/shop/keys")["keys"] == [])
    w.stop()


def only_misspelt_variables_are_reported():
    known = {"TREATY_LATE_AFTER": "1s", "TREATY_TOKEN": "x", "TREATY_KEY_FILE": "x", "TREATY_TLS_CA_FILE": "x"}
    known |= {"TREATY_OUTSIDE": "yes", "TREATY_DIRECT_1": "x"}
    for service in "TREATY", "TREATY_NODES":
        known |= {
            f"{service}_{name}": value
            for name, value in {
                "SERVICE_HOST": "10.0.0.1",
                "SERVICE_PORT": "7090",
                "SERVICE_PORT_AGENTS": "7090",
                "PORT": "tcp://10.0.0.1:7090",
                "PORT_7090_TCP": "tcp://10.0.0.1:7090",
                "PORT_7090_TCP_PROTO": "tcp",
                "PORT_7090_TCP_PORT": "7090",
                "PORT_7090_TCP_ADDR": "10.0.0.1",
            }.items()
        }
    code, said = check_config(env=known)
    check("known variables pass in silence", (code, said) == (0, "configuration is good\n"), said)
    for name, similar in (
        ("TREATY_LATE_AFTR", "late_after"),
        ("TREATY_STORE_PASSWORD", "none"),
        ("TREATY_PORT", "none"),
        ("TREATY_" + "X" * 300, "none"),
    ):
        code, said = check_config(env={name: "s3cr3t"})
        check(
            name + " is reported without its value",
            code == 0
            and f"variable={name[:50]}" in said
            and f"similar_setting={similar}" in said
            and "s3cr3t" not in said,
            said,
        )
    node = Node("a", "sqlite", env={"TREATY_LATE_AFTR": "1s"})
    node.says("TREATY_LATE_AFTR")
    until("it starts nevertheless", node.leads)


def the_command_reaches_a_wildcard_listener():
    """In a network namespace, where 0.0.0.0 is only loopback."""
    code, said = outcome(
        "unshare",
        "--map-root-user",
        "--net",
        "--pid",
        "--kill-child",
        "sh",
        "-ec",
        f"""
        ip link set lo up
        {treatyd} --data-dir={folder}/wildcard --http-listen=0.0.0.0:7091 --http-behind-proxy=yes &
        until {treaty} --data-dir={folder}/wildcard ping; do sleep 0.1; done
        {treaty} --data-dir={folder}/wildcard token list""",
    )
    check("the local token works", code == 0, said)


def a_standby_is_ready_only_when_asked_for():
    port = Servers("pg").start("postgresql")
    first, second = cluster("ab", f"postgresql://treaty@127.0.0.1:{port}/postgres", "--lease=30s")
    until("the standby is ready", lambda: status(second.http, "/readyz?standby=1") == 200)
    check("so is the leader", status(first.http, "/readyz?standby=1&prober=x") == 200)
    check(
        "the plain probe finds the leader",
        [status(second.http, "/readyz" + query) for query in ("", "?standby=0", "?standby=maybe")] == [503, 503, 400],
    )
    check("a standby is scraped by its pod's address", status(second.http, "/metrics", Host="10.1.2.3") == 200)


run(
    every_program_accepts_mounted_secrets_and_refuses_lookalikes,
    a_first_start_takes_its_credentials_and_a_later_one_does_not,
    bad_credential_files_are_named,
    only_misspelt_variables_are_reported,
    the_command_reaches_a_wildcard_listener,
    a_standby_is_ready_only_when_asked_for,
    words=sys.argv[5:],
)
