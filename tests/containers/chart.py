"""Renders the Helm chart, for the tests in this folder."""
import subprocess
import sys
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests"), str(ROOT / "tests/live/script")]
from cli_world import check  # noqa: E402

CHART = ROOT / "packaging/helm/treaty"
RECIPE = ROOT / "packaging/kubernetes/proxy.yaml"
RELEASE, NAMESPACE = "treaty", "shop"


def output(*argv, timeout=600, **more):
    done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=timeout, **more)
    check(" ".join(map(str, argv)), done.returncode == 0, done.stdout[-4000:], done.stderr[-4000:])
    return done.stdout.strip()


def tool(name):
    return Path(output(ROOT / "scripts/conda", "prefix", "helm"), "bin", name)


def helm_command(*verb):
    """It reads the values from standard input."""
    return [tool("helm"), *verb, CHART, "--namespace", NAMESPACE, "--values=-",
            "--set=image.repository=registry.example/treaty"]


def render(values):
    text = output(*helm_command("template", RELEASE), input=yaml.safe_dump(values))
    return [manifest for manifest in yaml.safe_load_all(text) if manifest]


def of_kind(manifests, kind):
    return [manifest for manifest in manifests if manifest["kind"] == kind]
