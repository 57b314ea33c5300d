"""Renders the Helm chart, for the tests in this folder."""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests"), str(ROOT / "tests/live/script")]
from fixture import output  # noqa: E402
from libraries import yaml  # noqa: E402
from releases import unpack  # noqa: E402

CHART = ROOT / "packaging/helm/treaty"
RECIPES = sorted((ROOT / "packaging/kubernetes").glob("*.yaml"))
RELEASE, NAMESPACE = "treaty", "shop"


def tool(name):
    return Path(output(ROOT / "scripts/conda", "prefix", "helm"), "bin", name)


def helm_command(*verb, chart=CHART):
    """It reads the values from standard input."""
    return [
        tool("helm"),
        *verb,
        chart,
        "--namespace",
        NAMESPACE,
        "--values=-",
        "--set=image.repository=registry.example/treaty",
    ]


def render(values, chart=CHART):
    text = output(*helm_command("template", RELEASE, chart=chart), input=yaml.safe_dump(values))
    return [manifest for manifest in yaml.safe_load_all(text) if manifest]


def released_chart(folder):
    """Unpacks the last release's chart below the folder."""
    path = CHART.relative_to(ROOT)
    unpack(folder, path)
    return folder / path


def of_kind(manifests, kind):
    return [manifest for manifest in manifests if manifest["kind"] == kind]
