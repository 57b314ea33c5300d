"""A stand-in for Kubernetes that runs rendered manifests with this machine's programs.

A pod is a process with the manifest's variables, user, secret volumes and probes, in
network and mount namespaces of its own. As in a cluster, a recreated pod has a new
address, the old one drops packets, and DNS follows. The caller must be root, and in
private network and mount namespaces itself.
"""

import base64
import http.client
import itertools
import os
import re
import shutil
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

from chart import NAMESPACE, of_kind
from fixture import check, output, until

GATEWAY = "10.77.0.1"


class Network:
    """A bridge, and a DNS server for the names in `addresses`."""

    def __init__(self, folder):
        self.addresses, self.numbers = {}, itertools.count(2)
        (folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        output(
            "sh",
            "-ec",
            f"""mount --bind {folder}/resolv.conf /etc/resolv.conf
            mkdir -p /run/netns; mount -t tmpfs none /run/netns
            ip link set lo up; ip link add pods address 02:00:00:00:00:01 type bridge
            ip address add {GATEWAY}/24 dev pods; ip link set pods up""",
        )
        self.dns = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.dns.bind((GATEWAY, 53))
        threading.Thread(target=self.serve_dns, daemon=True).start()

    def serve_dns(self):
        while True:
            query, client = self.dns.recvfrom(4096)
            labels, at = [], 12
            while query[at]:
                labels.append(query[at + 1 : at + 1 + query[at]].decode())
                at += 1 + query[at]
            address = self.addresses.get(".".join(labels))
            has_record = bool(address) and query[at + 1 : at + 3] == b"\0\1"
            header = query[:2] + bytes([0x81, 0x80 if address else 0x83, 0, 1, 0, has_record, 0, 0, 0, 0])
            record = b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4" + socket.inet_aton(address) if has_record else b""
            self.dns.sendto(header + query[12 : at + 5] + record, client)

    def attach(self, name):
        """Returns a new network namespace and its address."""
        n = next(self.numbers)
        output(
            "sh",
            "-ec",
            f"""ip netns add pod{n}; ip link add pod{n} type veth peer eth0 netns pod{n}
            ip link set pod{n} master pods up; ip -n pod{n} link set lo up
            ip -n pod{n} address add 10.77.0.{n}/24 dev eth0; ip -n pod{n} link set eth0 up""",
        )
        self.addresses[name] = f"10.77.0.{n}"
        return f"pod{n}", self.addresses[name]

    def detach(self, name, namespace):
        del self.addresses[name]
        output("ip", "netns", "delete", namespace)


def fetch(scheme, host, path, timeout=10, body=None, **headers):
    """Status and body; status 0 without a response. Like the kubelet, it verifies no certificate."""
    host, port = host
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = (
        http.client.HTTPSConnection(host, port, timeout=timeout, context=context)
        if scheme.lower() == "https"
        else http.client.HTTPConnection(host, port, timeout=timeout)
    )
    try:
        connection.request("POST" if body else "GET", path, body, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except OSError, http.client.HTTPException:
        return 0, ""
    finally:
        connection.close()


class Pod:
    def __init__(self, release, name, dns_name, spec, program):
        self.release, self.name, self.dns_name, self.spec, self.program = release, name, dns_name, spec, program
        [self.container] = spec["containers"]
        self.volume, self.log = release.folder / name, release.folder / f"{name}.log"
        self.namespace, self.address = release.network.attach(dns_name)
        user = spec["securityContext"]
        if not self.volume.exists():
            self.volume.mkdir()
            os.chown(self.volume, 0, user["fsGroup"])
            self.volume.chmod(0o2775)
        script = "mount -t tmpfs none /var/lib; mount -t tmpfs -o mode=755 none /run\n"
        script += f"touch /run/program; mount --bind {program} /run/program\n"
        script += "".join(self.mount_command(mount) for mount in self.container["volumeMounts"])
        script += (
            f"exec setpriv --reuid={user['runAsUser']} --regid={user['runAsGroup']} --groups={user['fsGroup']}"
            ' --no-new-privs --pdeathsig=KILL /run/program "$@"'
        )
        with open(self.log, "a", encoding="utf-8") as log:
            self.process = subprocess.Popen(
                [
                    "ip",
                    "netns",
                    "exec",
                    self.namespace,
                    "sh",
                    "-ec",
                    script,
                    "sh",
                    *self.container.get("command", [])[1:],
                ],
                env=self.variables(),
                stdout=log,
                stderr=log,
            )
        self.live = True
        if "livenessProbe" in self.container:
            threading.Thread(target=self.watch_liveness, daemon=True).start()

    def variables(self):
        found = {"PATH": os.environ["PATH"]}
        for variable in self.container.get("env", []):
            if "valueFrom" in variable:
                check("a known field", variable["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name")
            found[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda m: found[m[1]], variable.get("value", self.name))
        return found

    def mount_command(self, mount):
        path = mount["mountPath"]
        volume = next((v for v in self.spec["volumes"] if v["name"] == mount["name"]), None)
        if not volume or "persistentVolumeClaim" in volume:
            return f"mkdir -p {path}; mount --bind {self.volume} {path}\n"
        if "emptyDir" in volume:
            return f"mount -t tmpfs none {path}\n"
        source = volume.get("secret") or volume["configMap"]
        files = self.release.files / (source.get("secretName") or source["name"])
        items = [f"cp {files}/{item['key']} ..2026_01_01.1/{item['path']}" for item in source.get("items", [])]
        copy = "; ".join(["mkdir ..2026_01_01.1", *items]) if items else f"cp -r {files} ..2026_01_01.1"
        return f"""mkdir -p {path}; mount -t tmpfs none {path}; cd {path}; {copy}
            chgrp -R {self.spec["securityContext"]["fsGroup"]} .; chmod {source.get("defaultMode", 0o644):o} ..2026*/*
            ln -s ..2026_01_01.1 ..data; ln -s ..data/* .; cd /; mount -o remount,bind,ro {path}\n"""

    def port(self, name):
        return next(port["containerPort"] for port in self.container["ports"] if port["name"] == name)

    def scheme(self):
        probe = self.container.get("startupProbe") or self.container["readinessProbe"]
        return probe["httpGet"].get("scheme", "HTTP").lower()

    def passes(self, kind):
        probe = self.container[kind]
        request = probe["httpGet"]
        return (
            fetch(
                request["scheme"], (self.address, self.port(request["port"])), request["path"], probe["timeoutSeconds"]
            )[0]
            == 200
        )

    def wait_for(self, kind, seconds=0):
        """Until the probe has passed for so many seconds."""
        probe, since, failures = self.container[kind], None, 0
        deadline = time.monotonic() + 90
        while since is None or time.monotonic() < since + seconds:
            check(f"{self.name} passes its {kind}", self.process.poll() is None and time.monotonic() < deadline)
            failures = 0 if self.passes(kind) else failures + 1
            if failures >= probe.get("failureThreshold", 3):
                since = None
            elif since is None and not failures:
                since = time.monotonic()
            time.sleep(probe["periodSeconds"] if seconds else 0.1)

    def watch_liveness(self):
        probe, failures = self.container["livenessProbe"], 0
        while self.process.poll() is None:
            failures = 0 if self.passes("livenessProbe") else failures + 1
            self.live = self.live and failures < probe["failureThreshold"]
            time.sleep(probe["periodSeconds"])

    def delete(self):
        check(f"{self.name} never exited or failed its liveness probe", self.process.poll() is None and self.live)
        self.process.terminate()
        code = self.process.wait(self.spec.get("terminationGracePeriodSeconds", 30))
        check(f"{self.name} stops in order", code == 0 or "command" in self.container, code)
        self.release.network.detach(self.dns_name, self.namespace)


class Release:
    """The installed manifests. `secrets` maps the names of the user's Secrets to their files."""

    def __init__(self, network, folder, manifests, secrets, program):
        self.network, self.folder, self.files = network, folder, folder / "files"
        self.write_files(manifests, secrets)
        [self.set] = of_kind(manifests, "StatefulSet")
        check("the pods start together", self.set["spec"]["podManagementPolicy"] == "Parallel")
        self.pods = [self.create_pod(n, program) for n in range(self.set["spec"]["replicas"])]
        self.proxies = []
        for pod in self.pods:
            pod.wait_for("startupProbe")
        self.replace_proxies(manifests)

    def replace_proxies(self, manifests):
        for pod in self.proxies:
            pod.delete()
        self.proxies = [
            Pod(self, "haproxy", "haproxy", manifest["spec"]["template"]["spec"], Path(shutil.which("haproxy")))
            for manifest in of_kind(manifests, "Deployment")
        ]
        for pod in self.proxies:
            pod.wait_for("readinessProbe")

    def write_files(self, manifests, secrets):
        for manifest in of_kind(manifests, "Secret") + of_kind(manifests, "ConfigMap"):
            decode = (lambda text: base64.b64decode(text).decode()) if manifest["kind"] == "Secret" else str
            secrets = secrets | {manifest["metadata"]["name"]: {k: decode(v) for k, v in manifest["data"].items()}}
        for name, files in secrets.items():
            (self.files / name).mkdir(parents=True, exist_ok=True)
            for key, text in files.items():
                (self.files / name / key).write_text(text)
                (self.files / name / key).chmod(0o600)

    def create_pod(self, ordinal, program):
        name = f"{self.set['metadata']['name']}-{ordinal}"
        return Pod(
            self,
            name,
            f"{name}.{self.set['spec']['serviceName']}.{NAMESPACE}.svc.cluster.local",
            self.set["spec"]["template"]["spec"],
            program,
        )

    def leader(self):
        def leads(pod):
            return fetch(pod.scheme(), (pod.address, pod.port("http")), "/readyz")[0] == 200

        return until("a pod leads", lambda: next(filter(leads, self.pods), None))

    def roll(self, program):
        """A StatefulSet's rolling update: from the highest ordinal down, each pod when the
        one before is available. Yields after each pod."""
        for ordinal in reversed(range(len(self.pods))):
            self.pods[ordinal].delete()
            self.pods[ordinal] = pod = self.create_pod(ordinal, program)
            pod.wait_for("startupProbe")
            pod.wait_for("readinessProbe", self.set["spec"]["minReadySeconds"])
            yield pod

    def uninstall(self):
        for pod in self.proxies + self.pods:
            pod.delete()
