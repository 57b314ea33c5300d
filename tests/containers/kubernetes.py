#!/usr/bin/env python3
"""Runs the manual's helm and kubectl commands against a real API server and controller manager.

usage: kubernetes.py BUILD_DIR      as root

Everything runs in a private network namespace, with the control plane on its loopback.
There is no kubelet: cluster.py runs the pods that the API server has admitted.
"""

import base64
import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from chart import NAMESPACE, ROOT, released_chart, tool  # noqa: E402
from fixture import check, output, until  # noqa: E402
from cluster import GATEWAY, Network, Pod, Release, fetch  # noqa: E402

Object = dict[str, Any]
BUILD = Path(sys.argv[1]).resolve()
TREATYD, TREATY, PROXY = (BUILD / path for path in ("bin/treatyd", "bin/treaty", "bin/treaty-proxy"))
UPGRADE = "helm upgrade treaty packaging/helm/treaty --reuse-values "


def sh(command: str) -> str:
    return output("sh", "-ec", command)


def manual(heading: str) -> list[str]:
    """The commands of a section."""
    section = (ROOT / "docs/operate/containers.md").read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    return re.findall(r"^    \$ (.*)", section.replace("\\\n", "").replace("|\n", "|"), re.M)


def get(*what: str) -> list[Object]:
    return json.loads(output("kubectl", "get", "--output=json", *what))["items"]


def pods(selector: str, count: int) -> list[Object]:
    until(f"{count} pods have {selector}", lambda: len(get("pods", "-l", selector)) == count)
    return get("pods", "-l", selector)


def apply(version: str, kind: str, name: str, **members: Any) -> None:
    output(
        "kubectl",
        "apply",
        "-f-",
        input=json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **members}),
    )


def start_control_plane() -> None:
    def start(command: str) -> None:
        with open(command.split()[0] + ".log", "w", encoding="utf-8") as log:
            subprocess.Popen(command.split(), stdout=log, stderr=log)

    token = secrets.token_hex()
    Path("tokens").write_text(f"{token},admin,admin,system:masters\n")
    sh(f"""openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:127.0.0.1 -keyout key -out crt
        kubectl config set-cluster test --server=https://127.0.0.1:6443 --certificate-authority=crt
        kubectl config set-credentials admin --token={token}
        kubectl config set-context test --cluster=test --user=admin --namespace={NAMESPACE}
        kubectl config use-context test""")
    start("etcd --unsafe-no-fsync")
    start("""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=127.0.0.1
        --endpoint-reconciler-type=none --tls-cert-file=crt --tls-private-key-file=key --token-auth-file=tokens
        --authorization-mode=RBAC --service-account-issuer=test --service-account-key-file=key
        --service-account-signing-key-file=key --service-cluster-ip-range=10.96.0.0/24""")
    until(
        "the API server is ready",
        lambda: fetch("https", ("127.0.0.1", 6443), "/readyz", Authorization="Bearer " + token)[0] == 200,
        300,
    )
    start("kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0")
    sh(f"""kubectl create namespace {NAMESPACE}
        kubectl label namespace {NAMESPACE} pod-security.kubernetes.io/enforce=restricted""")
    apply("storage.k8s.io/v1", "StorageClass", "disk", provisioner="disk.example", allowVolumeExpansion=True)
    apply(
        "v1",
        "PersistentVolume",
        "disk",
        spec={
            "storageClassName": "disk",
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "csi": {"driver": "disk.example", "volumeHandle": "disk"},
        },
    )


def secret(name: str) -> dict[str, str]:
    [found] = get("secrets", "--field-selector=metadata.name=" + name)
    return {key: base64.b64decode(value).decode() for key, value in found["data"].items()}


def the_last_release_keeps_its_secrets_and_refuses_to_lose_them() -> None:
    def scraped_with() -> str:
        [endpoint] = get("podmonitors")[0]["spec"]["podMetricsEndpoints"]
        return secret("treaty-credentials")[endpoint["authorization"]["credentials"]["key"]]

    def state() -> list[Object]:
        objects = get("secrets,configmaps,statefulsets,deployments,services,podmonitors")
        return [{key: o.get(key) for key in ("spec", "data")} for o in objects]

    def check_refusal(options: str, words: str) -> None:
        before = state()
        refused = subprocess.run(UPGRADE + options, shell=True, capture_output=True, text=True, check=False)
        check("the upgrade names the remedy", refused.returncode and words in refused.stderr, refused)
        check("and changes nothing", state() == before)

    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    apply(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        "podmonitors.monitoring.coreos.com",
        spec={
            "group": "monitoring.coreos.com",
            "scope": "Namespaced",
            "names": {"kind": "PodMonitor", "plural": "podmonitors"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    )
    sh("""kubectl wait --for=condition=established crd --all
        kubectl create namespace old; kubectl config set-context test --namespace=old
        helm install treaty released/packaging/helm/treaty --set image.repository=treaty,podMonitor.enabled=true \
            --set store.url=postgresql://treaty@db/treaty,persistence.storageClass=none""")
    certificates, token = secret("treaty-tls"), scraped_with()
    sh(UPGRADE)
    check("the certificates stay", secret("treaty-tls") == certificates)
    check("so does Prometheus's token", scraped_with() == token)
    check_refusal("--set podMonitor.tokenKey=absent.token", "has no absent.token")

    sh(
        UPGRADE
        + "--set agents.tlsSecret=mine,http.tlsSecret=mine; kubectl delete secret/treaty-ca-key configmap/treaty-ca"
    )
    check_refusal("--set agents.tlsSecret=,http.tlsSecret=", "1. Create the CA")
    create, _, upgrade = manual("Move to the generated certificate")
    sh(create)
    ca = get("configmaps", "--field-selector=metadata.name=treaty-ca")[0]["data"]["ca.crt"]
    sh(upgrade)
    check("the CA that services have stays", secret("treaty-tls")["ca.crt"] == ca)
    sh(f"helm uninstall treaty; kubectl config set-context test --namespace={NAMESPACE}")


def the_chart_installs_and_grows() -> None:
    install, store_secret, _ = manual("The Helm chart")
    sh(store_secret)
    notes = sh(
        install + " --set ipv6=true,userId=1000660000,podLabels.team=pay,serviceAccount.create=true"
        ",persistence.storageClass=disk --set-string 'extraEnv[0].name=PGAPPNAME,extraEnv[0].value=pay'"
    )
    [pod] = pods("team=pay", 1)
    check("it has its service account", pod["spec"]["serviceAccountName"] == "treaty" and "WARNING" not in notes)
    check("and its variable", {"name": "PGAPPNAME", "value": "pay"} in pod["spec"]["containers"][0]["env"])
    read_secret = "kubectl get secret treaty-credentials -o jsonpath={.data}"
    credentials, certificates = sh(read_secret), secret("treaty-tls")
    notes = sh(UPGRADE + "--set 'credentials.applications={treaty-agent,order,billing}'")
    check("the notes name a missing key", re.findall(r"no key for (\w+)", notes) == ["billing"], notes)
    check("an upgrade keeps the credentials", sh(read_secret) == credentials)
    check("and the certificates", secret("treaty-tls") == certificates)

    until("the claim is bound", lambda: get("pvc")[0]["status"]["phase"] == "Bound")
    for command in manual("Grow the volume"):
        sh(command)
    claims = get("pvc") + get("statefulsets")[0]["spec"]["volumeClaimTemplates"]
    check("the size is new", {claim["spec"]["resources"]["requests"]["storage"] for claim in claims} == {"20Gi"})
    until(
        "the same pod is adopted",
        lambda: any(
            p["metadata"]["uid"] == pod["metadata"]["uid"] and "ownerReferences" in p["metadata"] for p in get("pods")
        ),
    )

    sh(UPGRADE + "--set 'http.names={treaty.example,192.0.2.1}'")
    for name in "ca.crt", "tls.crt":
        Path(name).write_text(secret("treaty-tls")[name])
    check("a new name keeps the CA", Path("ca.crt").read_text() == certificates["ca.crt"])
    sh("openssl verify -x509_strict -CAfile ca.crt -verify_hostname treaty.example -verify_ip 192.0.2.1 tls.crt")


def inside(pod: Pod, *command: str | Path) -> str:
    return output("ip", "netns", "exec", pod.namespace, *command)


def answers_on_ipv6(pod: Pod) -> None:
    for port in pod.container["ports"]:
        inside(pod, "bash", "-c", f": </dev/tcp/::1/{port['containerPort']}")
    probe = pod.container.get("startupProbe", pod.container.get("readinessProbe"))["httpGet"]
    inside(pod, "curl", "-fsSk", f"{pod.scheme()}://[::1]:{pod.port(probe['port'])}{probe['path']}")


def run_release(network: Network) -> Release:
    manifests = get("secrets", "--field-selector=type=Opaque") + get(
        "configmaps,statefulsets,deployments", "-l", "app.kubernetes.io/name=treaty"
    )
    manifests = [m for m in manifests if m["metadata"]["name"] != "treaty-agent"]  # or it would run as HAProxy
    release = Release(network, Path.cwd(), manifests, {}, TREATYD)
    for pod in release.pods + release.proxies:
        answers_on_ipv6(pod)
    network.addresses["treaty-0.treaty-nodes"] = release.pods[0].address
    return release


def run_proxy(release: Release, pod: Object, command: str) -> Pod:
    name, spec = pod["metadata"]["name"], pod["spec"]
    [container] = spec.get("initContainers", spec["containers"])
    [settings] = get("configmaps", "--field-selector=metadata.name=" + container["envFrom"][0]["configMapRef"]["name"])
    container["env"] = [{"name": key, "value": value} for key, value in settings["data"].items()] + container.get(
        "env", []
    )
    check(f"it runs treaty {command}", container["command"] == ["/usr/bin/treaty", *command.split()])
    # That command executes this one; a pod here has only one program.
    container["command"] = ["treaty-proxy"] if command == "proxy" else ["treaty-proxy", "--agent"]
    proxy = Pod(release, name, name, spec | {"containers": [container]}, PROXY)
    proxy.wait_for("startupProbe")
    answers_on_ipv6(proxy)
    check("it uses all its variables", "is ignored" not in proxy.log.read_text())
    return proxy


def post(release: Release, path: str, **body: Any) -> Object:
    leader = release.leader()
    token = (leader.volume / "data/token").read_text().strip()
    return json.loads(
        inside(
            leader,
            "curl",
            "-fsS",
            "--cacert",
            release.files / "treaty-tls/ca.crt",
            "--oauth2-bearer",
            token,
            "--json",
            json.dumps(body),
            "https://[::1]:7091/api/v1/transactions" + path,
        )
    )


def migrate(release: Release) -> Release:
    begin, wait, end = manual("Turn one node into a cluster")
    sh(begin)
    pods("app.kubernetes.io/component=coordinator", 0)
    [job] = pods("app.kubernetes.io/component=migration", 1)
    check(
        "the Job mounts the node's volume",
        {"claimName": get("pvc")[0]["metadata"]["name"]}
        in (v.get("persistentVolumeClaim") for v in job["spec"]["volumes"]),
    )

    def copy() -> int:
        return Pod(release, "treaty-0", "job", job["spec"], TREATY).process.wait(90)

    check("the copy is refused while treatyd runs", copy() != 0)
    release.uninstall()
    check("then it succeeds", copy() == 0)
    output(
        "kubectl",
        "patch",
        "pod",
        job["metadata"]["name"],
        "--subresource=status",
        "-p",
        json.dumps({"status": {"phase": "Succeeded"}}),
    )
    sh(wait)
    sh(end)
    pods("app.kubernetes.io/component=coordinator", 3)
    pods("app.kubernetes.io/component=leader-proxy,team=pay", 2)
    return run_release(release.network)


def a_service_on_postgresql_writes(release: Release, xid: str) -> Pod:
    """Returns one of the chart's agents."""
    [service, _] = pods("app=order", 2)
    check("it has no sidecar", "initContainers" not in service["spec"])
    pod = pods("app.kubernetes.io/component=agent", 2)[0]
    agent = Pod(release, "agent", "agent", pod["spec"], PROXY)
    agent.wait_for("readinessProbe")
    answers_on_ipv6(agent)
    url = service["spec"]["containers"][0]["env"][0]["value"]
    statements = (
        "BEGIN",
        "SET LOCAL treaty.reads = 'undecided'",
        f"SELECT treaty_at.join('{xid}')",
        "UPDATE account SET balance = 70 WHERE id = 1",
        "COMMIT",
    )
    branch = inside(agent, "psql", "-XAtq", "--set=ON_ERROR_STOP=1", url, *(f"--command={s}" for s in statements))
    post(release, f"/{xid}/branches", **json.loads(branch))
    sh("kubectl delete deployment order")
    pods("app=order", 0)
    return agent


def a_service_on_mysql_writes(release: Release, xid: str) -> Pod:
    """Returns the recipe's agent."""
    service = pods("app=order", 2)[0]
    check("the sidecar is native", service["spec"]["initContainers"][0]["restartPolicy"] == "Always")
    sidecar = run_proxy(release, service, "proxy")
    agent = run_proxy(release, *pods("app=order-phase-two", 1), "agent run")
    agent.wait_for("readinessProbe")
    url = urlsplit(service["spec"]["containers"][0]["env"][0]["value"])
    inside(
        sidecar,
        "mariadb",
        f"--host={url.hostname}",
        f"--port={url.port}",
        f"--user={url.username}",
        url.path[1:],
        f"--execute=SET treaty_xid = '{xid}'; UPDATE account SET balance = 70 WHERE id = 1",
    )
    sh("kubectl scale deployment order --replicas=0")
    pods("app=order", 0)
    sidecar.delete()
    check("the sidecar delays its stop", sidecar.process.returncode == 0 and "stop_delay" in sidecar.log.read_text())
    return agent


def start_databases(folder: Path) -> list[list[str]]:
    """Returns for each server a command that runs a statement in the database "orders"."""
    folder.mkdir()
    (folder / "postgresql.port").write_text("5432")  # the manual's URLs name no port
    (folder / "mariadb.port").write_text("3306")
    output(ROOT / "scripts/servers", "start", folder, env=os.environ | {"SERVERS_HOST": GATEWAY})
    psql = ["psql", "-XAt", f"--host={GATEWAY}", "--username=treaty"]
    mariadb = ["mariadb", "-N", f"--host={GATEWAY}", "--user=treaty", "--password=treaty"]
    roles = 'CREATE USER "order"; CREATE USER agent; CREATE USER postgres SUPERUSER'
    output(*psql, "postgres", "-c", "CREATE DATABASE treaty", "-c", "CREATE DATABASE orders", "-c", roles)
    output(*mariadb, "-e", "CREATE DATABASE orders; CREATE USER `order`; GRANT ALL ON *.* TO `order`")
    clients = [[*psql, "orders", "-c"], [*mariadb, "orders", "-e"]]
    for client in clients:
        output(*client, "CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account VALUES (1, 100)")
    output(*clients[0], 'GRANT SELECT, UPDATE ON account TO "order"')
    return clients


def play(top: Path) -> None:
    def balances() -> list[str]:
        return [output(*client, "SELECT balance FROM account") for client in clients]

    network = Network(top)
    network.addresses |= dict.fromkeys(("db", "db1", "db2"), GATEWAY)
    clients = start_databases(top / "servers")
    start_control_plane()
    the_last_release_keeps_its_secrets_and_refuses_to_lose_them()
    the_chart_installs_and_grows()

    _, *commands = manual("A service on PostgreSQL")  # the first needs a kubelet
    sh("\n".join([f"PATH={TREATY.parent}:$PATH token=tty_order", *commands]))
    release = run_release(network)
    ca_file = release.leader().variables()["TREATY_CA_FILE"].replace("/run/treaty/http-tls", "files/treaty-tls")
    data = release.leader().volume / "data"
    inside(release.leader(), TREATY, "--data-dir", data, "--ca-file", ca_file, "key", "create", "billing")
    xid = post(release, "", name="order", timeout_ms=3600000)["xid"]
    agents = [a_service_on_postgresql_writes(release, xid)]
    for command in manual("The proxy as a sidecar"):
        sh(command)
    release.write_files(get("secrets", "--field-selector=metadata.name=order-database"), {})
    agents.append(a_service_on_mysql_writes(release, xid))

    release = migrate(release)
    check("the writes are still there", balances() == ["70", "70"])
    post(release, f"/{xid}/rollback")
    until("the agents undo them", lambda: balances() == ["100", "100"])
    for agent in agents:
        agent.delete()
    release.uninstall()
    sh("helm uninstall treaty; kubectl get secret/treaty-credentials secret/treaty-ca-key pvc/data-treaty-0")
    print("the chart and the recipes work on", output("kube-apiserver", "--version"))


def main() -> None:
    if os.getpid() == 1:
        play(Path.cwd())
        return
    # Outside /tmp, which a pod replaces.
    with tempfile.TemporaryDirectory(prefix="treaty-kubernetes-", dir="/var/tmp") as name:
        top = Path(name)
        top.chmod(0o711)
        shutil.copytree(ROOT / "packaging", top / "packaging")
        (top / "released").mkdir()
        released_chart(top / "released")
        (top / "password").write_text("treaty")  # MariaDB's; PostgreSQL trusts this network
        path = [os.environ["PATH"], "/usr/sbin"]
        path[:0] = output(ROOT / "scripts/conda", "prefix", "kubernetes") + "/bin", str(tool("helm").parent)
        # As the first process of a PID namespace, it leaves nothing running.
        status = subprocess.call(
            [
                "unshare",
                "--net",
                "--ipc",
                "--pid",
                "--mount-proc",
                "--kill-child",
                sys.executable,
                Path(__file__).resolve(),
                BUILD,
            ],
            cwd=top,
            env={"PATH": ":".join(path), "HOME": name, "KUBECONFIG": f"{top}/kubeconfig"},
        )
        for log in top.glob("*.log") if status else ():
            print(f"---- {log.name}", *log.read_text().splitlines()[-8:], sep="\n")
        sys.exit(status)


main()
