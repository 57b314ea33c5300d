#!/usr/bin/env python3
"""Clients that are generated from the API's description work with a real treatyd.

usage: clients.py TREATYD TREATY BUILD_DIR [CASE…]

For Python, Go and TypeScript: generate a client from the document that treatyd
serves, compile use.* with it, and run that. Each program commits a TCC
transaction, is refused the commit of one that was rolled back, and runs a saga.
"""

import json
import os
import shutil
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.dont_write_bytecode = True
sys.path += [HERE + "/../script", HERE + "/../.."]
from fixture import World, check, select_cases  # noqa: E402
from python_env import python_env  # noqa: E402

EXPECTED = """commit: Committed
refused: 409 wrong_state
saga: Committed, n = 7
"""


def run(folder, *command, **env):
    check(command[0] + " is installed", shutil.which(command[0]))
    done = subprocess.run(command, cwd=folder, env=os.environ | env, text=True, capture_output=True, check=False)
    check(" ".join(command), done.returncode == 0, done.stdout, done.stderr)
    return done.stdout


def prepare(name, *files):
    folder = os.path.join(out, name)
    os.makedirs(folder, exist_ok=True)
    for file in files:
        shutil.copy(os.path.join(HERE, file), folder)
    return folder


def python():
    folder = prepare("python", "use.py")
    tools = python_env(folder, HERE + "/requirements.txt")
    run(
        folder,
        tools + "/openapi-python-client",
        "generate",
        "--path",
        document,
        "--meta",
        "none",
        "--output-path",
        "client",
        "--overwrite",
        "--fail-on-warning",
        PATH=tools + os.pathsep + os.environ["PATH"],
    )
    run(
        folder,
        tools + "/python",
        "-c",
        "import client, importlib, pkgutil\n"
        "for m in pkgutil.walk_packages(client.__path__, 'client.'):\n"
        "    importlib.import_module(m.name)",
    )
    return folder, [tools + "/python", "use.py"]


def go():
    folder = prepare("go", "use.go", "go.mod", "go.sum")
    quick = {"GOFLAGS": "-gcflags=all=-N -buildvcs=false"}  # halves the compile time
    run(
        folder,
        "go",
        "tool",
        "oapi-codegen",
        "-generate",
        "types,client",
        "-package",
        "main",
        "-o",
        "client.go",
        document,
        **quick,
    )
    run(folder, "go", "vet", ".", **quick)
    run(folder, "go", "build", "-o", "use", ".", **quick)
    return folder, [folder + "/use"]


def typescript():
    folder = prepare("typescript", "use.ts", "package.json")
    run(folder, "npm", "install", "--no-audit", "--no-fund", "--ignore-scripts")
    run(folder, "npx", "--no", "openapi-typescript", document, "-o", "api.d.ts")
    run(
        folder,
        "npx",
        "--no",
        "--",
        "tsc",
        "--strict",
        "--skipLibCheck",
        "--target",
        "es2022",
        "--module",
        "nodenext",
        "use.ts",
    )
    return folder, ["node", "use.js"]


w = World(*sys.argv[1:3])
out = os.path.join(os.path.abspath(sys.argv[3]), "clients")
os.makedirs(out, exist_ok=True)
document = os.path.join(out, "openapi.json")
w.start()
with open(document, "w", encoding="utf-8") as f:
    json.dump(w.api("openapi.json"), f)
with open(os.path.join(w.data, "token"), encoding="ascii") as f:
    token = f.read().strip()
for generate in select_cases((python, go, typescript), sys.argv[4:]):
    folder, command = generate()
    said = run(
        folder,
        *command,
        SERVER="http://127.0.0.1:%d" % w.http,
        TOKEN=token,
        SHOP=w.url,
        no_proxy="127.0.0.1",
        NO_PROXY="127.0.0.1",
    )
    check("the %s client" % generate.__name__, said == EXPECTED, said)
w.stop()
