#!/usr/bin/env python3
"""Runs the one set of cases against a client package. README.md has the contract.

usage: run.py BUILD_DIR LANGUAGE[/VARIANT] [WORD…] [-WORD…]

LANGUAGE is python, go, typescript or java. With words, only the cases whose names contain
one of them run; -WORD leaves cases out. Each module of the language's script `check` is
a case named extras/MODULE. LONG=1 selects the long form, and ROUNDS=N repeats the cases.
SAMPLE=1 selects CI's covering sample, and SHARE=N one share of the cases and modules; see sampling.py.
WAYS=proxy,direct,pgbouncer,bare lists the ways in which the hooks reach PostgreSQL.
NEWEST=1 installs each library's newest release into build/newest, in place of the pinned one,
and OLDEST=1 the oldest supported one into build/oldest.
"""

import glob
import os
import subprocess
import sys
import time
import traceback
from functools import cache

sys.dont_write_bytecode = True
import barrier_cases  # noqa: E402, F401
import barrier_wait_cases  # noqa: E402, F401
import block_cases  # noqa: E402, F401
import capacity_cases  # noqa: E402, F401
import cases  # noqa: E402
import cause_cases  # noqa: E402, F401
import deadlock_cases  # noqa: E402, F401
import direct_cases  # noqa: E402, F401
import error_cases  # noqa: E402, F401
import escape_cases  # noqa: E402, F401
import lock_cases  # noqa: E402, F401
import mark_cases  # noqa: E402, F401
import native_cases  # noqa: E402, F401
import outsider_cases  # noqa: E402, F401
import probe_cases  # noqa: E402, F401
import provider_cases  # noqa: E402, F401
import queue_cases  # noqa: E402, F401
import read_cases  # noqa: E402, F401
import receipt_cases  # noqa: E402, F401
import retry_cases  # noqa: E402, F401
import rival_cases  # noqa: E402, F401
import round_trip_cases  # noqa: E402, F401
import saga_cases  # noqa: E402, F401
import sampling  # noqa: E402
import setup_cases  # noqa: E402, F401
import shop_cases  # noqa: E402, F401
import swallowed_cases  # noqa: E402, F401
import tcc_cases  # noqa: E402, F401
import timeout_cases  # noqa: E402, F401
import unfinished_cases  # noqa: E402, F401
import wallet_cases  # noqa: E402, F401
import work_cases  # noqa: E402, F401
from direct_world import Direct, Pooled  # noqa: E402
from world import ROOT, SAMPLE, Process, World, command_for, output  # noqa: E402

MODULE_LIMIT_S = 900
SHARE = os.environ.get("SHARE") or "all"
ALL_WAYS = ["proxy", "direct", "pgbouncer", "bare"]
WAYS = os.environ["WAYS"].split(",") if os.environ.get("WAYS") else ALL_WAYS


def is_wanted(name, words):
    def matches(word):  # a word for the shared cases, such as "reads", must not select a module
        return word in ("extras", name) if name.startswith("extras/") else word in name

    chosen, dropped = [w for w in words if not w.startswith("-")], [w[1:] for w in words if w.startswith("-")]
    return not any(map(matches, dropped)) and (not chosen or any(map(matches, chosen)))


class Report:
    """Runs cases, and keeps the command that repeats each failed one."""

    def __init__(self, build):
        self.build, self.passed, self.commands = build, 0, []
        self.names = [function.__name__ for function in cases.CASES]  # also those that this setup leaves out

    def attempt(self, target, way, name, function, *arguments):
        began, title = time.monotonic(), f"{target}, {way}: {name}" if way else f"{target}: {name}"
        self.names.append(name)
        try:
            function(*arguments)
        except Exception, SystemExit:
            print(f"FAILED {title}\n{traceback.format_exc()}", flush=True)
            self.commands.append(command_for(__file__, self.build, target, name, WAYS=way))
            return False
        print(f"ok {time.monotonic() - began:5.2f}s {title}", flush=True)
        self.passed += 1
        return True

    def finish(self, words):
        unknown = [w for w in words if not w.startswith("-") and not any(is_wanted(name, [w]) for name in self.names)]
        for command in dict.fromkeys(self.commands):
            print("to repeat:", command)
        if unknown:
            print("no case matches", ", ".join(unknown))
        elif not self.passed and not self.commands:
            print("none of those cases runs for that variant with this WAYS")
        print(f"{self.passed} passed, {len(self.commands)} failed")
        return 0 if self.passed and not self.commands and not unknown else 1


def run_cases(report, world, way, program, hook_sets, covered, words):
    """`hook_sets` and `covered` have the hooks and cases of this way's earlier services, and get this one's."""
    language, variant = program.split("/")[-2:]
    target = f"{language}/{variant.removeprefix('service-')}"
    process = Process([program], f"{world.folder}/{variant}.log", world.service_env())
    world.service = process.start().listening(world.service_port)
    service = cases.Service(world, way, language)
    hooks = set(service.info["hooks"])
    chosen = list(cases.all_for(service, way, not hook_sets, hooks not in hook_sets))
    if SAMPLE:
        if way == "proxy" and not hook_sets:
            direct = cases.all_for(cases.Service(world, "direct", language), "direct", True, True)
            covered.update(case for _, case, _ in direct)
        chosen = list(sampling.select(chosen, covered, language, len(hook_sets)))
        covered.update(case for _, case, _ in chosen)
    hook_sets.append(hooks)
    if way == "proxy" and "lacks" in service.info:
        print(f"{target}: left out, because the package lacks them: {', '.join(service.info['lacks'])}", flush=True)
    rounds = 1 if way == "bare" else int(os.environ.get("ROUNDS", 1))  # its case installs capture
    results = [
        report.attempt(target, way, name, case, service, *arguments)
        for _ in range(rounds)
        for name, case, arguments in chosen
        if is_wanted(name, words) and sampling.has_case(SHARE, case, language)
    ]
    service.cleanup.close()
    process.kill()
    if not all(results):
        for server in (process, *world.proxies.values()):
            print(f"--- the end of {os.path.basename(server.log)}\n{server.tail()}")


@cache
def world_for(world, way, reads_wait):
    if way == "proxy":
        return world
    if way == "pgbouncer":
        return Pooled(world_for(world, "direct", reads_wait))
    direct = Direct(world)
    direct.install(reads_wait)
    return direct


def run_module(module):
    """Shows the output only after a failure, because many tests log the errors that they provoke."""
    try:
        status = module.start().process.wait(MODULE_LIMIT_S)
    except subprocess.TimeoutExpired:
        module.kill()
        status = f"none after {MODULE_LIMIT_S} s"
    assert status == 0, f"its exit status is {status}:\n{module.log_text()}"


def run_extras(report, world, language, out, words):
    """Their reads wait, unless the module's name ends with /undecided."""
    check = [f"{ROOT}/tests/clients/{language}/check", out]
    repeated = sampling.REPEATED_MODULES.get(language, []) if SAMPLE else []
    modules = [module for module in output(*check).split() if module not in repeated]
    for module in modules:
        if not is_wanted("extras/" + module, words) or not sampling.has_module(SHARE, modules, module, language):
            continue
        for db in world.urls:
            world.need_proxy(db)
        pooled = world_for(world, "pgbouncer", not module.endswith("/undecided"))
        env = {
            **world.service_env(),
            "POSTGRESQL_DIRECT_URL": pooled.url("shop"),
            "POSTGRESQL_ADMIN_URL": pooled.url("treaty"),
            "POSTGRESQL_PGBOUNCER_URL": pooled.pooled_url,
            "POSTGRESQL_BARE_URL": Direct(world).url("shop"),
        }
        process = Process([*check, module.removesuffix("/undecided")], world.folder + "/extras.log", env)
        report.attempt(language, None, "extras/" + module, run_module, process)


def main(build, target, *words):
    language, _, variant = target.partition("/")
    if language not in sampling.LANGUAGES:
        return f"there is no language {language}; use python, go, typescript or java"
    if unknown := set(WAYS) - set(ALL_WAYS):
        return f"there is no way {', '.join(unknown)}; use {', '.join(ALL_WAYS)}"
    if not os.path.exists(build + "/bin/treatyd"):
        return f"{build} has no bin/treatyd; run make, and name build/dev"
    folder = next((name for name in ("newest", "oldest") if os.environ.get(name.upper())), "clients")
    out = f"{ROOT}/build/{folder}/{language}"
    os.makedirs(out, exist_ok=True)
    subprocess.run([f"{ROOT}/tests/clients/{language}/build", out], check=True)
    world, report = World(build), Report(build)
    programs = [
        program
        for program in sorted(glob.glob(out + "/service") + glob.glob(out + "/service-*"))
        if program.endswith(variant) and os.path.isfile(program) and os.access(program, os.X_OK)
    ]
    ways = WAYS
    if words and all(word.startswith("extras") for word in words):  # they need the tables that a service creates
        ways, programs = ["proxy"], programs[:1]
    for way in ways:
        hook_sets, covered = [], set()
        for program in programs:
            place = Direct(world) if way == "bare" else world_for(world, way, True)
            run_cases(report, place, way, program, hook_sets, covered, words)
    run_extras(report, world, language, out, words)
    return report.finish(words)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
