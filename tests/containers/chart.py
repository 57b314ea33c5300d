"""Renders the Helm chart, for the tests in this folder."""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests"), str(ROOT / "tests/live/script")]
from fixture import output  # noqa: E402
from libraries import yaml  # noqa: E402

CHART = ROOT / "packaging/helm/treaty"
RECIPE = ROOT / "packaging/kubernetes/proxy.yaml"
RELEASE, NAMESPACE = "treaty", "shop"


def tool(name):
    return Path(output(ROOT / "scripts/conda", "prefix", "helm"), "bin", name)


def helm_command(*verb):
    """It reads the values from standard input."""
    return [
        tool("helm"),
        *verb,
        CHART,
        "--namespace",
        NAMESPACE,
        "--values=-",
        "--set=image.repository=registry.example/treaty",
    ]


def render(values):
    text = output(*helm_command("template", RELEASE), input=yaml.safe_dump(values))
    return [manifest for manifest in yaml.safe_load_all(text) if manifest]


def of_kind(manifests, kind):
    return [manifest for manifest in manifests if manifest["kind"] == kind]
