"""Installs the packages, and builds the probes and the guide's examples. Each function returns its probes' commands."""

import hashlib
import os
import re
import shutil
import sys
from pathlib import Path

from world import ROOT, output

HERE = Path(__file__).resolve().parent
CLIENTS = Path(ROOT, "clients")
OUT = Path(os.environ.get("OUT", ROOT + "/build/clients"), "grpc").resolve()
APP = OUT / "app"
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def write_examples():
    """Makes a file of each of the guide's examples, whose first line names it."""
    shutil.rmtree(APP, ignore_errors=True)
    for text, name in re.findall(
        r"(?ms)^```\w+\n((?:#|//) ([\w/]+\.\w+)\n.*?)^```", Path(ROOT, "docs/guides/grpc.md").read_text()
    ):
        (APP / name).parent.mkdir(parents=True, exist_ok=True)
        (APP / name).write_text(text)


def python():
    output(
        sys.executable,
        "-m",
        "pip",
        "install",
        "--no-build-isolation",
        "--no-index",
        "--force-reinstall",
        CLIENTS / "python",
    )
    command = [sys.executable, "-B"]
    return {
        "python": [*command, HERE / "probe.py"],
        "asyncio": [*command, HERE / "probe_async.py"],
        "mixed": [*command, HERE / "probe_async.py", "mixed"],
    }


def run_go(*words):
    proxies = f"file://{APP}/proxy," + output("go", "env", "GOPROXY").strip()
    return output(
        "go",
        *words,
        cwd=APP,
        env=os.environ
        | {
            "GOPROXY": proxies,
            "GONOSUMDB": "treaty.invalid",
            "GOWORK": "off",
            "GOBIN": str(APP / "bin"),
            "GOFLAGS": "-mod=mod -buildvcs=false -ldflags=-s",
        },
    )


def go():
    # Go caches a module by its version, so the version names the content.
    content = b"".join(path.read_bytes() for path in sorted((CLIENTS / "go").rglob("*")) if path.is_file())
    version = "v0.0.0-h" + hashlib.sha256(content).hexdigest()[:16]
    output(CLIENTS / "go/pack", APP / "proxy", version)
    for name in ("probe.go", "go.mod", "go.sum"):
        shutil.copy(HERE / name, APP)
    for module in ("treaty.invalid/treaty", "treaty.invalid/treaty/treatygrpc"):
        run_go("mod", "edit", "-dropreplace", module, "-require", f"{module}@{version}")
    run_go("build", "-o", "bin/probe", ".")
    return {"go": [APP / "bin/probe"]}


def typescript():
    output(HERE / "../typescript/build", OUT.parent / "typescript")
    (APP / "package.json").write_text("{}")  # or Node would take the repository's own for the package
    (APP / "node_modules").symlink_to(OUT.parent / "typescript/app/node_modules")
    return {"typescript": ["node", shutil.copy(HERE / "probe.mjs", APP)]}


def java():
    jars = OUT / ("jars-" + hashlib.sha256((HERE / "pom.xml").read_bytes()).hexdigest()[:16])
    if not jars.exists():
        shutil.copy(HERE / "pom.xml", APP)
        output(
            "mvn",
            "-q",
            "-B",
            "dependency:copy-dependencies",
            "-DoutputDirectory=jars",
            cwd=APP,
            env=os.environ | {"MAVEN_OPTS": " ".join(QUICK_JVM)},
        )
        (APP / "jars").rename(jars)
    output(
        "javac",
        *("-J" + option for option in QUICK_JVM),
        "--release",
        "25",
        "-Xlint:all,-classfile,-path",
        "-Werror",
        "-cp",
        f"{jars}/*",
        "-sourcepath",
        CLIENTS / "java/client/src/main/java",
        "-d",
        APP / "classes",
        HERE / "Probe.java",
        APP / "Wiring.java",
    )
    return {"java": ["java", *QUICK_JVM, "-cp", f"{APP}/classes:{jars}/*", "Probe"]}
