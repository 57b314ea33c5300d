#!/usr/bin/env python3
"""Runs the one set of cases against a client package. README.md has the contract.

usage: run.py BUILD_DIR LANGUAGE[/VARIANT] [WORD…] [-WORD…]

LANGUAGE is python, go or typescript. With words, only the cases whose names contain
one of them run; -WORD leaves cases out. The language's own script `check` counts
as a case named "extras". LONG=1 selects the long form, and ROUNDS=N repeats the cases.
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
import cases  # noqa: E402
import saga_cases  # noqa: E402, F401
import shop_cases  # noqa: E402, F401
import work_cases  # noqa: E402, F401
from world import ROOT, Process, World  # noqa: E402


def is_wanted(name, words):
    chosen = [w for w in words if not w.startswith("-")]
    return (not any(w[1:] in name for w in words if w.startswith("-"))
            and (not chosen or any(w in name for w in chosen)))


def attempt(name, function, *arguments):
    began = time.monotonic()
    try:
        function(*arguments)
    except (Exception, SystemExit):
        print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
        return False
    print(f"ok {time.monotonic() - began:5.2f}s {name}", flush=True)
    return True


def run_cases(world, program, is_first, words):
    variant = os.path.basename(program)
    process = Process([program], f"{world.folder}/{variant}.log",
                      world.service_env()).start().listening(world.service_port)
    world.service = process
    service = cases.Service(world)
    results = [attempt(f"{variant}: {name}", case, service, *arguments)
               for _ in range(int(os.environ.get("ROUNDS", 1)))
               for name, case, arguments in cases.all_for(service, is_first)
               if is_wanted(name, words)]
    process.kill()
    if not all(results):
        for server in (process, *world.proxies.values()):
            print(f"--- the end of {os.path.basename(server.log)}\n{server.tail()}")
    return results


def main(build, target, *words):
    language, _, variant = target.partition("/")
    source, out = f"{ROOT}/tests/clients/{language}", f"{ROOT}/build/clients/{language}"
    os.makedirs(out, exist_ok=True)
    subprocess.run([source + "/build", out], check=True)
    world = World(build)
    results = []
    for program in sorted(glob.glob(out + "/service") + glob.glob(out + "/service-*")):
        if program.endswith(variant) and os.path.isfile(program) and os.access(program, os.X_OK):
            results += run_cases(world, program, not results, words)
    if os.path.exists(source + "/check") and is_wanted("extras", words):
        for db in world.urls if is_wanted("extras hook", words) else ():
            results.append(attempt("the proxy for " + db, world.need_proxy, db))
        results.append(attempt("extras", lambda: subprocess.run(
            [source + "/check", out], check=True, env=os.environ | world.service_env())))
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
