#!/usr/bin/env python3
"""Django and SQLAlchemy, which know nothing of Treaty, do their usual work in
global transactions on PostgreSQL, MariaDB and SQLite.

usage: orm.py SOURCE_DIR BUILD_DIR TREATYD PRELOAD [CASE…]

The work is in tests/live/orm, and there is a library that is preloaded to send
the calls of their drivers through Treaty's. Each step must give what it gives
without Treaty, leave the same rows if the global transaction commits, and none if
it is rolled back.
"""

import json
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from fixture import Treatyd, select_cases

source, build, treatyd, preload = map(os.path.abspath, sys.argv[1:5])
sys.path.append(os.path.join(source, "tests"))
from python_env import python_env  # noqa: E402

WORK = os.path.join(source, "tests/live/orm")
FRAMEWORKS = ["django", "sqlalchemy"]
LIMIT_S = 300


class World:
    """The databases and a treatyd."""

    def __init__(self, folder: str) -> None:
        self.servers = subprocess.Popen(
            [source + "/scripts/servers", "run", folder, str(os.getpid())], stdout=subprocess.PIPE, text=True
        )
        self.dsns = {"sqlite": "sqlite:" + folder}
        assert self.servers.stdout
        for line in iter(self.servers.stdout.readline, "ready\n"):
            if not line:
                sys.exit("the databases do not start")
            dsn = line.split()[1]
            self.dsns[urlsplit(dsn).scheme] = dsn
        self.treatyd = Treatyd(treatyd, folder + "/treatyd", "--log-level=error", logs=False)
        self.address = self.treatyd.start().ready().address

    def close(self) -> None:
        for process in self.treatyd.process, self.servers:
            process.terminate()
            process.wait(LIMIT_S)

    def database(self, scheme: str, name: str) -> str:
        """The DSN of a new one."""
        dsn = self.dsns[scheme]
        if scheme == "sqlite":
            return f"{dsn}/{name}.db"
        place = urlsplit(dsn)
        client = (
            ["psql", "-q", "-c"]
            if scheme == "postgresql"
            else ["mariadb", "-h127.0.0.1", f"-P{place.port}", f"-u{place.username}", f"-p{place.password}", "-e"]
        )
        subprocess.run([*client, f"CREATE DATABASE {name}", *([dsn] if scheme == "postgresql" else [])], check=True)
        return place._replace(path="/" + name).geturl()


def work(world: World, python: str, framework: str, scheme: str, mode: str) -> list[dict]:
    """What player.py says of its steps."""
    more = {} if mode == "PLAIN" else {"LD_PRELOAD": preload, "TREATY_ADDRESS": world.address, "TREATY_OUTSIDE": "yes"}
    done = subprocess.run(
        [python, "-B", f"{WORK}/{framework}_work.py", mode, world.database(scheme, f"{framework}_{mode.lower()}")],
        env={**os.environ, **more},
        stdout=subprocess.PIPE,
        text=True,
        timeout=LIMIT_S,
    )
    if done.returncode:
        sys.exit(f"{framework} on {scheme}, {mode}: exit {done.returncode}")
    return json.loads(done.stdout)


def changed(plain: dict, step: dict) -> dict:
    """By table the rows that only one of both has."""
    return {
        table: {
            "Treaty": [r for r in step["tables"][table] if r not in rows],
            "without": [r for r in rows if r not in step["tables"][table]],
        }
        for table, rows in plain["tables"].items()
        if rows != step["tables"][table]
    }


def wrong(mode: str, plain: dict, step: dict) -> str | None:
    if step.get("left"):
        return f"is not undone: {step['left']}"
    if step.get("failed") != plain.get("failed"):
        return f"fails: {step.get('text')}; without Treaty: {plain.get('text')}"
    if mode == "ROLLBACK":  # sequences have gone on, so keys differ
        return None
    if step.get("gave") != plain.get("gave"):
        return f"gave {step.get('gave')}; without Treaty: {plain.get('gave')}"
    if step["tables"] != plain["tables"]:
        return f"left other rows: {changed(plain, step)}"
    return None


def compare(world: World, python: str, framework: str, scheme: str) -> int:
    """How many steps went wrong; says which."""
    plain = work(world, python, framework, scheme, "PLAIN")
    count = 0
    for mode in "COMMIT", "ROLLBACK":
        steps = work(world, python, framework, scheme, mode)
        assert len(steps) == len(plain) > 0
        for without, step in zip(plain, steps, strict=True):
            what = wrong(mode, without, step)
            if what:
                count += 1
                print(f"WRONG: {framework}, {scheme}, {mode}: {step['step']} {what}")
                if mode == "COMMIT":
                    break  # the next ones begin with other rows
    return count


def main() -> int:
    frameworks = select_cases(FRAMEWORKS, sys.argv[5:])
    python = python_env(os.path.join(os.path.dirname(build), "orm"), WORK + "/requirements.txt") + "/python"
    with tempfile.TemporaryDirectory(prefix="treaty-orm-") as folder:
        world = World(folder)
        try:
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                return sum(
                    pool.map(
                        lambda pair: compare(world, python, *pair), [(f, s) for f in frameworks for s in world.dsns]
                    )
                )
        finally:
            world.close()


sys.exit(1 if main() else 0)
