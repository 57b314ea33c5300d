#!/usr/bin/env python3
"""The examples of the help texts give a setup that the doctor passes, and print no word that a first run lacks.

usage: first_run.py SOURCE TREATYD TREATY TREATY_PROXY

Each example runs as printed, with loopback addresses in place of its hosts and its port.
"""

import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import Process, check, check_equal, free_port, until
from proxy_world import ProxyWorld

# The README, the model and the language guides teach none of these, and a first run has no earlier release.
UNTAUGHT = re.compile(
    r"\b(parser|levels?|barrier|Once|hold|resource id|blocks?|images?|home|format|[Rr]elease|0\.\d+\.0)\b"
)
SCHEMA = "CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE stock (id int PRIMARY KEY, n int);"

w = ProxyWorld(*sys.argv[1:5])
PG, MY = (urlsplit(w.dsn[kind]).netloc.rpartition("@")[2] for kind in w.kinds)
LISTEN = f"127.0.0.1:{free_port()}"
ADDRESSES = {
    "agent@db/": f"agent@{PG}/",
    "me@localhost/shop": f"treaty@{PG}/dev",
    "shop@db/": f"shop@{MY}/",
    "tcp://tc:7090": w.coordinator,
    "127.0.0.1:6306": LISTEN,
}
ENV = w.tc.environment() | {"TREATY_TOKEN_FILE": f"{w.tc.data}/token"}
ENV["PATH"] = os.pathsep.join([w.folder, *(os.path.dirname(os.path.abspath(p)) for p in sys.argv[2:5]), ENV["PATH"]])


def examples(*command: str) -> list[str]:
    text = w.tc.good(*command, "--help").split("Example:\n")[1].replace("\\\n", "")
    for name, address in ADDRESSES.items():
        text = text.replace(name, address)
    hosts = set(re.findall(r"://(?:[^@ ]*@)?([^:/ ]*)", text))
    check("the example reaches only this test's servers", hosts <= {"127.0.0.1"}, text)
    return text.strip().splitlines()


def check_words(text: str) -> str:
    words = UNTAUGHT.findall(re.sub(r"\b(level|version)=\S+", "", text))
    check(f"a first run prints none of {words}", not words, text)
    return text


def run(line: str, **variables: str) -> str:
    done = subprocess.run(
        ["sh", "-c", line], env=ENV | variables, cwd=w.folder, capture_output=True, text=True, check=False, timeout=120
    )
    check(line, done.returncode == 0, done.stdout, done.stderr)
    print("$", line.strip(), "\n" + done.stdout + done.stderr)
    return check_words(done.stdout + done.stderr)


def start(*command: str) -> Process:
    (line,) = examples(*command)
    process = Process(["sh", "-c", "exec " + line], f"{w.folder}/{command[0]}.log", ENV, w.folder).start()
    until(f"{command[0]} is ready", lambda: f"{command[0]} ready" in process.log_text() or not process.runs())
    check(f"{command[0]} runs", process.runs(), process.log_text())
    process.says("connected to the coordinator")
    return process


def write(name: str, text: str) -> Path:
    path = Path(w.folder, name)
    path.touch(0o600)
    path.write_text(text + "\n")
    return path


def check_setup(dsn: str) -> None:
    write("shop.dsn", dsn)
    said = run(*examples("doctor"), TREATY_TOKEN_FILE=f"{w.folder}/checkout.token")
    check("the doctor's verdict", "Problems: 0," in said, said)
    check("the schema", "Ready for AT mode" in w.tc.good("at", "check", dsn, *examples("at", "check")[0].split()[4:]))


first = re.findall(r"^  treaty (\S+(?: \S+)?)  ", w.tc.good("--help"), re.M)[:5]
check_equal("the first commands of the help", first, ["dev", "at install", "agent", "proxy", "doctor"])

w.sql(w.dsn["postgresql"], "CREATE ROLE shop LOGIN; CREATE ROLE agent LOGIN; CREATE DATABASE shop; CREATE DATABASE dev")
w.sql(f"postgresql://treaty@{PG}/dev", SCHEMA)
w.sql(f"postgresql://treaty@{PG}/shop", SCHEMA + "GRANT SELECT, INSERT, UPDATE ON orders, stock TO shop")
w.sql(
    w.dsn["mysql"],
    f"CREATE DATABASE shop; USE shop; {SCHEMA} CREATE USER shop IDENTIFIED BY 'secret';"
    " GRANT ALL ON shop.* TO shop; GRANT PROCESS ON *.* TO shop",
)
write("shop-admin.dsn", f"postgresql://treaty@{PG}/shop")
write("mysql-admin.dsn", f"mysql://treaty:treaty@{MY}/shop")
write("db.password", "secret")
write("admin.token", Path(w.tc.data, "token").read_text().strip())

for example in *examples("at", "install"), *examples("token", "create"), *examples("key", "create"):
    said = run(example)
    check("an install says what comes next", "at install" not in example or "\nNext: " in said, said)
agent, proxy = start("agent", "run"), start("proxy")
until(
    "the agent has checked the server",
    lambda: w.sql(f"postgresql://treaty@{PG}/shop", "SELECT treaty_at.has_agent()") == "t",
)
check_setup(f"postgresql://shop@{PG}/shop")
check_setup(f"mysql://shop:secret@{LISTEN}/shop")
for process in agent, proxy:
    check_equal("the exit status", process.stop(), 0)
    print(check_words(process.log_text()))

write("pytest", '#!/bin/sh\nexec treaty doctor "$TREATY_DIRECT_1"').chmod(0o700)
said = run(*examples("dev"))
check("treaty dev says which URL to use", "direct, use this one: " in said and "Problems: 0," in said, said)
