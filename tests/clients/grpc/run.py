#!/usr/bin/env python3
"""Runs one set of gRPC cases against all client packages. README.md has the contract.

usage: run.py BUILD_DIR [WORD…] | run.py BUILD_DIR shop

With words, only the cases whose names contain all of them run. LONG=1 lets each probe call every other.
PROBES=go,asyncio builds and runs only those probes. SAMPLE=1 divides a case's variants among the probes.
"""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path += [str(HERE.parent), str(HERE.parents[1])]
import builds  # noqa: E402
from python_env import python_env  # noqa: E402
from world import World  # noqa: E402


def main(build, *words):
    tools = python_env(str(builds.OUT / "python"), str(HERE / "requirements.txt"))
    if Path(sys.prefix) != Path(tools).parent:  # the cases need grpcio too
        os.execv(tools + "/python", [tools + "/python", *sys.argv])
    import grpc_cases
    import receipt_rpcs
    import shop

    builds.write_examples()
    makers = {"go": builds.go, "typescript": builds.typescript, "java": builds.java}
    names = os.environ.get("PROBES", "go,typescript,python,asyncio,mixed,java").split(",")
    with ThreadPoolExecutor(2) as pool:
        built = pool.map(lambda make: make(), dict.fromkeys(makers.get(name, builds.python) for name in names))
        commands = {name: command for probes in built for name, command in probes.items() if name in names}
    world = World(build)
    return shop.run(world) if words == ("shop",) else grpc_cases.run(world, commands, receipt_rpcs, words)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
