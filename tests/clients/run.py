#!/usr/bin/env python3
"""Runs the one set of cases against a client package. README.md has the contract.

usage: run.py BUILD_DIR LANGUAGE[/VARIANT] [WORD…] [-WORD…]

LANGUAGE is python, go, typescript or java. With words, only the cases whose names contain
one of them run; -WORD leaves cases out. The language's own script `check` counts
as a case named "extras". LONG=1 selects the long form, and ROUNDS=N repeats the cases.
WAYS=direct,pgbouncer limits the ways in which the hooks reach PostgreSQL.
NEWEST=1 installs each library's newest release into build/newest, in place of the pinned one.
"""

import glob
import os
import subprocess
import sys
import time
import traceback

sys.dont_write_bytecode = True
import barrier_cases  # noqa: E402, F401
import block_cases  # noqa: E402, F401
import capacity_cases  # noqa: E402, F401
import cases  # noqa: E402
import compat_cases  # noqa: E402, F401
import direct_cases  # noqa: E402, F401
import escape_cases  # noqa: E402, F401
import queue_cases  # noqa: E402, F401
import read_cases  # noqa: E402
import receipt_cases  # noqa: E402, F401
import retry_cases  # noqa: E402, F401
import rival_cases  # noqa: E402, F401
import round_trip_cases  # noqa: E402, F401
import saga_cases  # noqa: E402, F401
import shop_cases  # noqa: E402, F401
import swallowed_cases  # noqa: E402, F401
import tcc_cases  # noqa: E402, F401
import wallet_cases  # noqa: E402, F401
import work_cases  # noqa: E402, F401
from direct_world import Direct, Pooled  # noqa: E402
from world import ROOT, Process, World  # noqa: E402

WAYS = os.environ.get("WAYS", "proxy,direct,pgbouncer,bare").split(",")


def is_wanted(name, words):
    chosen = [w for w in words if not w.startswith("-")]
    return not any(w[1:] in name for w in words if w.startswith("-")) and (not chosen or any(w in name for w in chosen))


def attempt(name, function, *arguments):
    began = time.monotonic()
    try:
        function(*arguments)
    except (Exception, SystemExit):
        print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
        return False
    print(f"ok {time.monotonic() - began:5.2f}s {name}", flush=True)
    return True


def run_cases(world, way, program, hook_sets, words):
    """`hook_sets` has the hooks of the services that have run in this way, and gets this one's."""
    variant = os.path.basename(program) + ("" if way == "proxy" else ", " + way)
    process = (
        Process([program], f"{world.folder}/{os.path.basename(program)}.log", world.service_env())
        .start()
        .listening(world.service_port)
    )
    world.service = process
    service = cases.Service(world, way, os.path.basename(os.path.dirname(program)))
    hooks = set(service.info["hooks"])
    chosen = list(cases.all_for(service, way, not hook_sets, hooks not in hook_sets))
    hook_sets.append(hooks)
    if way == "proxy" and "lacks" in service.info:
        print(f"{variant}: left out, because the package lacks them: {', '.join(service.info['lacks'])}", flush=True)
    rounds = 1 if way == "bare" else int(os.environ.get("ROUNDS", 1))  # its case installs capture
    results = [
        attempt(f"{variant}: {name}", case, service, *arguments)
        for _ in range(rounds)
        for name, case, arguments in chosen
        if is_wanted(name, words)
    ]
    service.cleanup.close()
    process.kill()
    if not all(results):
        for server in (process, *world.proxies.values()):
            print(f"--- the end of {os.path.basename(server.log)}\n{server.tail()}")
    return results


def main(build, target, *words):
    language, _, variant = target.partition("/")
    source, out = (
        f"{ROOT}/tests/clients/{language}",
        f"{ROOT}/build/{'newest' if os.environ.get('NEWEST') else 'clients'}/{language}",
    )
    os.makedirs(out, exist_ok=True)
    subprocess.run([source + "/build", out], check=True)
    world = World(build)
    direct = Direct(world)
    direct.install()
    worlds = {"proxy": world, "direct": direct, "pgbouncer": Pooled(direct)}
    programs = [
        program
        for program in sorted(glob.glob(out + "/service") + glob.glob(out + "/service-*"))
        if program.endswith(variant) and os.path.isfile(program) and os.access(program, os.X_OK)
    ]
    results = []
    for way in WAYS:
        hook_sets = []
        for program in programs:
            results += run_cases(Direct(world) if way == "bare" else worlds[way], way, program, hook_sets, words)
    if os.path.exists(source + "/check") and is_wanted("extras", words):
        for db in world.urls if is_wanted("extras hook", words) else ():
            results.append(attempt("the proxy for " + db, world.need_proxy, db))
        env = (
            os.environ
            | world.service_env()
            | {
                "POSTGRESQL_DIRECT_URL": direct.url("shop"),
                "POSTGRESQL_ADMIN_URL": direct.url("treaty"),
                "POSTGRESQL_PGBOUNCER_URL": worlds["pgbouncer"].pooled_url,
                "POSTGRESQL_WAITING_URL": read_cases.waiting_database(world).url("shop"),
                "POSTGRESQL_BARE_URL": Direct(world).url("shop"),
            }
        )
        results.append(attempt("extras", lambda: subprocess.run([source + "/check", out], check=True, env=env)))
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
