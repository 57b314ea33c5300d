#!/usr/bin/env python3
"""Runs unmodified drivers and ORMs directly and through treaty-proxy, and compares.

usage: run.py BUILD_DIR [SERVER…] [CLIENT or LANGUAGE…]

table.py has the names; without any, everything runs. README.md has the contract.
"""

import difflib
import os
import subprocess
import sys
import time

sys.dont_write_bytecode = True
import schema  # noqa: E402
from table import CLIENTS, HERE, PG, REFUSALS, SERVERS, check_page  # noqa: E402

ROOT = HERE.parents[1]
sys.path.append(str(ROOT / "tests/live/script"))
from fixture import until  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

OUT = ROOT / "build/drivers"
LIMIT_S = 300


class Fault(Exception):
    pass


def differences(what, expected, got):
    lines = difflib.unified_diff(expected, got, lineterm="", n=0)
    changed = [line[:600] for line in list(lines)[2:] if not line.startswith("@@")]
    return [f"{what}:", *changed] if changed else []


def step_of(line):
    return line.partition("\t")[0]


class Server:
    """One database server, with a coordinator and a proxy."""

    def __init__(self, build, name):
        self.name, self.kind = name, "postgresql" if name in PG else "mysql"
        os.environ["SERVERS_POSTGRESQL" if name in PG else "SERVERS_MARIADB"] = name
        self.world = ProxyWorld(
            str(ROOT), build + "/bin/treatyd", build + "/bin/treaty", build + "/bin/treaty-proxy", [self.kind]
        )
        self.direct = self.world.dsn[self.kind]
        self.sql(schema.create(self.kind))
        self.proxy = self.world.proxy()

    def stop(self):
        self.proxy.stop()
        self.world.tc.stop()
        self.world.stop_servers()

    def sql(self, text):
        return self.world.sql(self.direct, text)

    def tables(self):
        return self.sql(schema.dump(self.kind)).splitlines()

    def run(self, client, url, xid=None):
        """Runs the client's program, and returns the lines that it prints. The xid "" tells the proxy "none"."""
        done = subprocess.run(
            [OUT / client.language / "program", client.name, url],
            capture_output=True,
            encoding="utf-8",
            timeout=LIMIT_S,
            stdin=subprocess.DEVNULL,
            env=os.environ
            | {
                "TZ": "UTC",
                "LC_ALL": "C.UTF-8",
                "DIRECT_URL": self.direct,
                "INIT_SQL": "" if xid is None else f"SET treaty_xid = '{xid}'",
            },
        )
        if done.returncode:
            raise Fault(
                f"exit status {done.returncode} on {url} with xid '{xid}':\n{done.stdout[-1500:]}{done.stderr[-3000:]}"
            )
        return done.stdout.splitlines()

    def reset(self):
        self.sql(schema.reset(self.kind))

    def decide(self, xid, decision):
        tc = self.world.tc
        tc.decide(xid, decision)
        until(f"phase two of {xid}", lambda: tc.api("transactions/" + xid)["finished"])
        until("undo_log is empty", lambda: self.sql("SELECT count(*) FROM undo_log") == "0")
        return tc.status(xid)

    def check_global(self, client, decision, output, tables):
        """Returns the number of branches and the faults of a run in a global transaction."""
        self.reset()
        xid = self.world.begin(client.name)
        try:
            got = self.run(client, self.proxy.dsn[self.kind], xid)
            branches = len(self.world.tc.api("transactions/" + xid)["branches"])
        finally:
            status = self.decide(xid, decision)
        faults = [] if branches else ["no branch was registered"]
        if status != {"commit": "Committed", "rollback": "Rollbacked"}[decision]:
            faults.append(f"{decision} ended as {status}")
        for refusal in REFUSALS:
            if refusal.client == client.name and self.name in refusal.servers:
                if not any(line.startswith(refusal.step + "\tERROR") and refusal.message in line for line in got):
                    faults.append(
                        f"not refused with '{refusal.message}': "
                        f"{[line for line in got if step_of(line) == refusal.step]}"
                    )
                output, got = ([line for line in lines if step_of(line) != refusal.step] for lines in (output, got))
        return branches, (
            faults
            + differences(f"output, {decision}", output, got)
            + differences(f"tables, {decision}", tables, self.tables())
        )

    def check(self, client):
        self.reset()
        before = self.tables()
        output = self.run(client, self.direct)
        after = self.tables()
        errors = [line for line in output if "\tERROR" in line]
        if errors or not output or after == before:
            raise Fault("\n".join(["the direct run fails or changes nothing:", *errors]))
        self.reset()
        faults = differences("output, passing", output, self.run(client, self.proxy.dsn[self.kind], ""))
        faults += differences("tables, passing", after, self.tables())
        for decision, tables in (("commit", after), ("rollback", before)):
            branches, more = self.check_global(client, decision, output, tables)
            faults += more
        if faults:
            raise Fault("\n".join(faults))
        return f"{len(output)} steps, {branches} branches"


def attempt(server, client):
    began = time.monotonic()
    try:
        said = server.check(client)
    except (Fault, subprocess.TimeoutExpired) as fault:
        print(f"FAILED {client.name} on {server.name}\n{fault}\n", flush=True)
        return False
    print(f"ok {time.monotonic() - began:5.1f}s {client.name} on {server.name}: {said}", flush=True)
    return True


def main(build, *words):
    check_page()
    names = set(words) - set(SERVERS)
    known = {name for c in CLIENTS for name in (c.name, c.language)}
    if names - known:
        sys.exit("\n  ".join([f"{__doc__}\nThe names are:", *SERVERS, *sorted(known)]))
    clients = [c for c in CLIENTS if not names or names & {c.name, c.language}]
    for language in sorted({client.language for client in clients}):
        (OUT / language).mkdir(parents=True, exist_ok=True)
        subprocess.run([HERE / language / "build", OUT / language], check=True)
    results = []
    for name in [word for word in words if word in SERVERS] or SERVERS:
        if wanted := [client for client in clients if name in client.servers]:
            server = Server(os.path.abspath(build), name)
            results += [attempt(server, client) for client in wanted]
            server.stop()
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
