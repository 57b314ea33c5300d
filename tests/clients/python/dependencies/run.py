#!/usr/bin/env python3
"""Runs the package with only its declared dependencies: none, each extra alone, and the guide's `pip install`.

usage: run.py BUILD_DIR [SETUP…]

The other tests install every library at once, so they cannot see that the package needs one that it does not declare.
A setup imports its public modules, and runs the function of its name in programs.py. The table is the oracle.
"""

import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parents[1]))
from cases import same  # noqa: E402
from direct_world import Direct  # noqa: E402
from world import LIMIT_S, ROOT, Process, World, output  # noqa: E402

PACKAGE, OUT = Path(ROOT, "clients/python"), Path(ROOT, "build/clients/python")
MODULES = {
    "bare": ["asgi", "testing", "wsgi"],
    "celery": ["celery"],
    "django": ["django", "django_test"],
    "grpc": ["grpc"],
    "httpx": ["httpx"],
    "psycopg": ["psycopg"],
    "requests": ["requests"],
    "sqlalchemy": ["sqlalchemy"],
    "guide": ["asgi", "httpx", "psycopg", "sqlalchemy", "testing.fixtures", "testing.suite"],
}
DRIVERS = {"django": ["psycopg"], "sqlalchemy": ["psycopg"]}  # an application brings its own


def setups() -> dict[str, list[str]]:
    project = tomllib.loads((PACKAGE / "pyproject.toml").read_text())["project"]
    (line,) = re.findall(
        r'pip install -q "\$clone/clients/python" (.*)', Path(ROOT, "docs/guides/python.md").read_text()
    )
    further = {"bare": [], **project["optional-dependencies"], "guide": shlex.split(line)}
    return {name: project.get("dependencies", []) + wanted + DRIVERS.get(name, []) for name, wanted in further.items()}


def public_modules() -> set[str]:
    source = PACKAGE / "src/treaty"
    names = (".".join(path.relative_to(source).with_suffix("").parts) for path in source.rglob("*.py"))
    return {name for each in names if not re.search(r"(^|\.)_", name := each.removesuffix(".__init__"))}


def install(name: str, requirements: list[str]) -> Path:
    """Returns a folder with those libraries, in the pinned versions, and with the package as `build` has installed it."""
    folder = OUT / "dependencies" / name
    files = HERE.parent / "requirements.txt", PACKAGE / "tests/requirements.txt"
    pins = dict(pin.split("==") for path in files for pin in path.read_text().split())
    stamp, wanted = folder / "installed", repr((requirements, pins))
    if not stamp.exists() or stamp.read_text() != wanted:
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        (constraints := folder / "constraints.txt").write_text("\n".join(map("==".join, pins.items())))
        if requirements:
            options = "--quiet", "--disable-pip-version-check", "--no-compile", "--target", folder, "-c", constraints
            output(OUT / "env/bin/pip", "install", *options, *requirements)
        stamp.write_text(wanted)
    (package,) = OUT.glob("env/lib/python*/site-packages/treaty")
    shutil.rmtree(folder / "treaty", ignore_errors=True)
    shutil.copytree(package, folder / "treaty")
    return folder


def main(build: str, *chosen: str) -> None:
    same(setups().keys(), MODULES.keys())
    same({module for modules in MODULES.values() for module in modules}, public_modules())
    OUT.mkdir(parents=True, exist_ok=True)
    subprocess.run([HERE.parent / "build", OUT], check=True)
    world = Direct(World(build))
    world.admin("SET ROLE shop; CREATE TABLE buyer (id int PRIMARY KEY, balance int); RESET ROLE")
    world.install()
    for name in chosen or MODULES:
        world.admin("DELETE FROM buyer; INSERT INTO buyer VALUES (1, 100)")
        env = world.service_env() | {"PYTHONPATH": str(install(name, setups()[name]))}
        # Without site-packages, only that folder has libraries.
        argv = [OUT / "env/bin/python", "-S", "-B", HERE / "programs.py", name, *MODULES[name]]
        program = Process(argv, f"{world.folder}/{name}.log", env, world.folder).start()
        assert program.process.wait(LIMIT_S) == 0, f"{name}:\n{program.log_text()}"
        outcomes = sorted(world.tc.outcome(xid) for xid in world.tc.named(name))
        balance = "70" if name in ("django", "psycopg", "sqlalchemy", "guide") else "100"
        same(
            (name, outcomes, world.admin("SELECT balance FROM buyer")),
            (name, ["Committed", "Rollbacked"], [(balance,)]),
        )
        print("ok", name, flush=True)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
