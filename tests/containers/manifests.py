#!/usr/bin/env python3
"""Validates each variant of the Helm chart, the recipes for Kubernetes and the compose file. No pod is started.

usage: manifests.py BUILD_DIR TREATYD TREATY_PROXY [PART OF A CASE'S NAME …]
"""

import base64
import re
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
from chart import CHART, RECIPES, RELEASE, ROOT, helm_command, of_kind, render, tool  # noqa: E402
from fixture import Treatyd, check, fetch, output, select_cases  # noqa: E402
from libraries import yaml  # noqa: E402
from python_env import python_env  # noqa: E402

build, treatyd, proxy = sys.argv[1:4]
STORE = {"url": "postgresql://treaty@db1,db2/treaty", "passwordSecret": "store"}
VARIANTS = {
    "single": {"credentials": {"applications": ["order"]}},
    "agent": {
        "credentials": {"applications": ["treaty-agent"]},
        "phaseTwo": {"databases": ["postgresql://treaty@db/shop"]},
    },
    "group": {"store": STORE, "podMonitor": {"enabled": True}},
    "migration": {"store": STORE | {"migrate": True, "passwordKey": "pw"}, "userId": "auto"},
    "everything": {
        "store": STORE,
        "group": {"replicas": 5},
        "image": {"pullSecrets": ["pull"]},
        "persistence": {"storageClass": "fast"},
        "credentials": {"existingSecret": "mine"},
        "agents": {"tlsSecret": "tls", "clientCASecret": "ca"},
        "phaseTwo": {
            "databases": ["postgresql://treaty@db1,db2/shop", "mysql://treaty@my/wallet"],
            "passwordSecret": "db",
            "tlsSecret": "client",
            "secrets": ["db-ca"],
        },
        "http": {"tlsSecret": "tls", "names": ["treaty.example"]},
        "podMonitor": {"enabled": True, "labels": {"release": "prometheus"}, "tokenKey": "p.metrics.token"},
        "settings": {"archive_max": 2000000, "core_dumps": False, "late_after": "5min"},
        "secrets": ["webhook"],
        "podAnnotations": {"team": "pay"},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "db", "operator": "Exists"}],
        "priorityClassName": "high",
        "ipv6": True,
        "userId": 1000660000,
        "podLabels": {"team": "pay"},
        "serviceAccount": {"create": True},
        "extraEnv": [{"name": "TREATY_LATE_AFTER", "value": "1min"}],
        "extraVolumes": [{"name": "more", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
        "affinity": {"podAntiAffinity": {}},
    },
}


def check_selectors(name, manifests):
    """Whatever selects pods finds exactly one workload, which has the ports that it names."""
    pods = [m["spec"]["template"] for m in of_kind(manifests, "StatefulSet") + of_kind(manifests, "Deployment")]
    for manifest in manifests:
        spec = manifest.get("spec", {})
        if "selector" not in spec:
            continue
        labels = spec["selector"].get("matchLabels", spec["selector"])
        found = [pod for pod in pods if labels.items() <= pod["metadata"]["labels"].items()]
        check(f"{name}: one workload matches", len(found) == 1, manifest)
        wanted = {port["targetPort"] for port in spec.get("ports", [])} | {
            endpoint["port"] for endpoint in spec.get("podMetricsEndpoints", [])
        }
        check(
            f"{name}: the ports exist",
            wanted <= {port["name"] for port in found[0]["spec"]["containers"][0]["ports"]},
            manifest,
        )


def check_settings(name, variables):
    """treatyd knows each variable, and accepts the whole."""
    printed = output(treatyd, "--print-config", env=variables).splitlines()
    settings = {line.partition(" = ")[0] for line in printed}
    unknown = [key for key in variables if key.removeprefix("TREATY_").lower() not in settings]
    check(f"{name}: all variables are settings", not unknown, unknown)


def check_agent(name, manifests):
    """Its files are mounted, and it accepts its other settings."""
    [agent] = (m for m in of_kind(manifests, "Deployment") if m["metadata"]["name"].endswith("-agent"))
    [container] = agent["spec"]["template"]["spec"]["containers"]
    variables = {v["name"]: v["value"] for v in container["env"]}
    files = {key: value for key, value in variables.items() if key.endswith("_FILE")}
    check(
        f"{name}: the agent's files",
        {str(Path(path).parent) for path in files.values()}
        <= {mount["mountPath"] for mount in container["volumeMounts"]},
        files,
    )
    check(f"{name}: the agent's variables", set(variables) <= proxy_variables(), variables)
    output(
        proxy,
        *container["command"][1:],
        "--check-config",
        env={key: variables[key] for key in variables.keys() - files},
    )


def proxy_variables():
    return {"TREATY_PROXY_" + name.upper() for name in re.findall(r"^#(\w+) =", output(proxy, "--print-config"), re.M)}


def check_variant(name, values, folder):
    output(*helm_command("lint", "--strict"), input=yaml.safe_dump(values))
    manifests = render(values)
    check_selectors(name, manifests)
    [container] = of_kind(manifests, "StatefulSet")[0]["spec"]["template"]["spec"]["containers"]
    variables = {v["name"]: v["value"].replace("$(POD_NAME)", "treaty-0") for v in container["env"] if "value" in v}
    check_settings(name, {key: value for key, value in variables.items() if key != "TREATY_CA_FILE"})  # the CLI's
    check(f"{name}: TLS", variables["TREATY_AGENTS_LISTEN"][:4] == "tls:" and "TREATY_HTTP_TLS_CERT" in variables)
    check(f"{name}: no variable is repeated", len(container["env"]) == len(variables) + 1)
    user = values.get("userId", 65532)
    for pod in (m["spec"]["template"] for m in manifests if "template" in m.get("spec", {})):
        check(
            f"{name}: the user",
            {pod["spec"]["securityContext"].get(key, "auto") for key in ("runAsUser", "runAsGroup", "fsGroup")}
            == {user},
        )
        check(f"{name}: the labels", values.get("podLabels", {}).items() <= pod["metadata"]["labels"].items())
    mounts = {mount["mountPath"] for mount in container["volumeMounts"]}
    for value in variables.values():
        check(f"{name}: {value} is mounted", value[0] != "/" or mounts & {value, str(Path(value).parent)})
    check(
        f"{name}: a group and the agent have budgets",
        len(of_kind(manifests, "PodDisruptionBudget")) == 2 * ("store" in values) + ("phaseTwo" in values),
    )
    if "phaseTwo" in values:
        check_agent(name, manifests)
    # The validator has no schema for the Prometheus Operator's resources.
    path = Path(folder, name + ".yaml")
    path.write_text(yaml.safe_dump_all(m for m in manifests if m["kind"] != "PodMonitor"))
    return path


def each_variant_of_the_chart_is_valid():
    validate = python_env(f"{build}/kubernetes-validate", str(Path(__file__).resolve().with_name("requirements.txt")))
    with tempfile.TemporaryDirectory() as folder:
        files = [check_variant(name, values, folder) for name, values in VARIANTS.items()]
        output(f"{validate}/kubernetes-validate", "--strict", *RECIPES, *files)


def wrong_values_are_refused():
    for values, says in (
        ({"stoer": STORE}, "stoer"),
        ({"credentials": {"existingSecret": "mine"}}, "cannot keep generated certificates"),
        ({"store": {"migrate": True}}, "needs store.url"),
        ({"userId": 0}, "userId"),
        ({"phaseTwo": {"databases": ["postgresql://treaty@db/shop"]}}, "phaseTwo needs a key"),
        ({"podLabels": {"app.kubernetes.io/name": "x"}}, "the chart sets"),
        ({"store": {"passwordSecret": "store"}}, "needs store.url"),
    ):
        done = subprocess.run(
            helm_command("template", RELEASE), input=yaml.safe_dump(values), capture_output=True, text=True, check=False
        )
        check(f"{values} is refused", done.returncode != 0 and says in done.stderr, done.stderr)


def a_new_install_serves_with_its_certificate_and_token():
    """The real programs, on the files that the pods would mount."""
    manifests = render({"podMonitor": {"enabled": True}})
    [scrape] = of_kind(manifests, "PodMonitor")[0]["spec"]["podMetricsEndpoints"]
    with tempfile.TemporaryDirectory() as folder:
        for secret in of_kind(manifests, "Secret"):
            for key, value in secret["data"].items():
                path = Path(folder, secret["metadata"]["name"], key)
                path.parent.mkdir(exist_ok=True)
                path.touch(0o600)
                path.write_bytes(base64.b64decode(value))
        token, ca = (
            Path(folder, source["name"], source["key"])
            for source in (scrape["authorization"]["credentials"], scrape["tlsConfig"]["ca"]["secret"])
        )
        tls = [f"--http-tls-cert={folder}/treaty-tls/tls.crt", f"--http-tls-key={folder}/treaty-tls/tls.key"]
        node = Treatyd(treatyd, folder + "/data", f"--credentials-dir={token.parent}", *tls)
        node.tls, node.url = ssl.create_default_context(cafile=ca), node.url.replace("http:", "https:")
        node.start().ready()
        bearer = {"Authorization": "Bearer " + token.read_text()}
        found = [fetch(node.url + path, None, bearer, tls=node.tls)[0] for path in ("/metrics", "/api/v1/transactions")]
        check("Prometheus reads metrics, and no data", found == [200, 403], found)
        node.kill()


def an_upgrade_needs_both_certificates():
    for own in [], ["agents"], ["http"], ["agents", "http"]:
        done = subprocess.run(
            helm_command("template", RELEASE, "--is-upgrade"),
            input=yaml.safe_dump({listener: {"tlsSecret": "mine"} for listener in own}),
            capture_output=True,
            text=True,
            check=False,
        )
        named = ["TREATY_TLS_CA_FILE" in done.stderr, "TREATY_CA_FILE" in done.stderr]
        check(f"with {own}, the steps name the rest", named == ["agents" not in own, "http" not in own], done.stderr)
        check("it stops unless nothing is left", bool(done.returncode) == any(named), done.stderr)


def the_compose_file_and_the_recipe_fit_this_version():
    compose = ROOT / "packaging/container/compose.yaml"
    services = yaml.safe_load(output(tool("docker-compose"), "--file", compose, "config"))["services"]
    check_settings("compose", services["treatyd"]["environment"] | {"TREATY_AGENTS_AUTH": "required"})
    known, text = proxy_variables(), "".join(path.read_text() for path in (compose, *RECIPES))
    used = set(re.findall(r"TREATY_PROXY_\w+", text))
    check("the proxy knows its variables", used and used <= known, used - known)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    versions = {
        chart["version"],
        chart["appVersion"],
        *re.findall(r"image: \S*treaty.*:(\S+)", text),
    }
    check("the versions are treatyd's", versions == {output(treatyd, "--version").split()[1]}, versions)


for case in select_cases(
    [
        each_variant_of_the_chart_is_valid,
        wrong_values_are_refused,
        a_new_install_serves_with_its_certificate_and_token,
        an_upgrade_needs_both_certificates,
        the_compose_file_and_the_recipe_fit_this_version,
    ],
    sys.argv[4:],
):
    case()
