#!/usr/bin/env python3
"""Builds the container images with buildah, and moves money with the programs in them.

usage: image.py PACKAGES BASE_TAR      as root

PACKAGES is the folder of `make deb`, and BASE_TAR a root of the same Debian release.
No container engine runs. Each service of compose.yaml is a process in its exported
image, with the image's user, a read-only root, and the file's command, variables and
volumes. They share one private network, and this machine's PostgreSQL.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
from chart import ROOT  # noqa: E402
from fixture import check, output, select_cases, until  # noqa: E402
from libraries import yaml  # noqa: E402

CONTAINER = ROOT / "packaging/container"
SERVICES = yaml.safe_load((CONTAINER / "compose.yaml").read_text())["services"]
PACKED_MAX = 40 << 20


def build_images(packages, base, folder):
    buildah = ["buildah", f"--root={folder}/storage", f"--runroot={folder}/run", "--storage-driver=vfs"]
    container = output(*buildah, "from", "scratch")
    output(*buildah, "add", container, base, "/")
    output(*buildah, "commit", "--rm", container, "localhost/base")
    output(
        CONTAINER / "build",
        packages,
        timeout=3600,
        env=os.environ | {"ENGINE": " ".join(buildah), "BASE": "localhost/base", "BUILDAH_ISOLATION": "chroot"},
    )
    for service in "treatyd", "sender":
        image = SERVICES[service]["image"]
        name = image.split(":")[0]
        output(*buildah, "push", "localhost/" + image, f"oci:{folder}/{name}.oci:image")
        output("umoci", "unpack", f"--image={folder}/{name}.oci:image", folder / name)


class Container:
    def __init__(self, folder, service):
        self.service = service
        bundle = folder / service["image"].split(":")[0]
        self.root, self.image = bundle / "rootfs", json.loads((bundle / "config.json").read_text())["process"]
        check("it is confined", service["read_only"] and self.image["user"]["uid"] != 0)
        for name in "dev", "proc":
            (self.root / name).mkdir(exist_ok=True)
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost {' '.join(SERVICES)}\n")
        self.mounts = ""
        for volume in service.get("volumes", []):
            name, path, *options = volume.split(":")
            (self.root / path[1:]).mkdir(exist_ok=True)
            if not (folder / name).exists():  # a new volume starts as a copy
                output("cp", "-a", self.root / path[1:], folder / name)
            self.mounts += f"mount -o {','.join(['bind', *options])} {folder / name} {self.root}{path}\n"

    def spawn(self, *command, **more):
        user = self.image["user"]
        script = f"""mount -o bind,ro {self.root} {self.root}; mount --rbind /dev {self.root}/dev
            mount -t proc proc {self.root}/proc; {self.mounts}
            exec {shutil.which("chroot")} --userspec={user["uid"]}:{user["gid"]} --groups= {self.root} "$@" """
        variables = {"PATH": "/usr/local/bin:/usr/bin"} | dict(v.split("=", 1) for v in self.image["env"])
        return subprocess.Popen(
            [
                shutil.which("unshare"),
                "--mount",
                "sh",
                "-ec",
                script,
                "sh",
                *(command or self.service.get("command") or self.service.get("entrypoint") or self.image["args"]),
            ],
            env=variables | self.service.get("environment", {}),
            text=True,
            **more,
        )

    def execute(self, *command):
        """The exit status and the output."""
        process = self.spawn(*command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        said = process.communicate(timeout=90)[0]
        return process.returncode, said

    def output(self, *command):
        code, said = self.execute(*command)
        check(f"{command} succeeds", code == 0, said)
        return said

    def wait_until_healthy(self):
        until("treatyd is healthy", lambda: self.execute(*SERVICES["treatyd"]["healthcheck"]["test"][1:])[0] == 0)


def stop(process):
    process.terminate()
    check("it stops in order", process.wait(30) == 0)


def a_bare_first_start_makes_its_credentials(folder):
    bare = Container(
        folder, {"image": SERVICES["treatyd"]["image"], "read_only": True, "volumes": ["bare:/var/lib/treaty"]}
    )
    process = bare.spawn(stderr=subprocess.PIPE)
    bare.wait_until_healthy()
    check("it makes a key", "secret" in bare.output("treaty", "key", "create", "order"))
    check(
        "the manual's command gives a password",
        "one-time password: " in bare.output("treaty", "user", "set", "admin", "--reset-password"),
    )
    for program in "treaty-proxy", "treaty-relay":
        bare.output(program, "--version")
    bare.output("treaty", "dev", "--", "treaty", "tx", "list")
    stop(process)
    log = process.stderr.read()
    warnings = [line for line in log.splitlines() if "level=warn" in line]
    check("it only names the password's file", len(warnings) == 1 and "file=admin-password" in warnings[0], log)
    check("it prints no password", "password: " not in log, log)


def the_compose_file_moves_money(folder):
    server = output(ROOT / "scripts/servers", "start", folder / "pg", "postgresql").split()[1]
    output(
        "psql",
        "-Xq",
        "-v",
        "ON_ERROR_STOP=1",
        server,
        "-c",
        "CREATE ROLE postgres LOGIN SUPERUSER",
        "-f",
        CONTAINER / "banks.sql",
    )
    port = re.search(r":(\d+)/", server)[1]
    containers = {
        name: Container(folder, service | {"environment": service.get("environment", {}) | {"PGPORT": port}})
        for name, service in SERVICES.items()
        if name != "postgres"
    }

    def transfer(to):
        return containers["sender"].output(
            "curl",
            "-sS",
            "--retry",
            "30",
            "--retry-connrefused",
            "-X",
            "POST",
            f"http://127.0.0.1:8081/?from=alice&to={to}&amount=30",
        )

    for balances in ["70", "30"], ["40", "60"]:  # the second start finds the first one's volumes
        for name in "credentials", "capture-a", "capture-b":
            containers[name].output()
        treatyd = containers["treatyd"].spawn()
        containers["treatyd"].wait_until_healthy()
        services = [containers[name].spawn() for name in ("agent", "receiver", "sender")]
        until("the receiver listens", lambda: containers["sender"].execute("curl", "http://127.0.0.1:8082/")[0] == 0)
        committed, refused = transfer("bob"), transfer("carol")
        check(
            "one commits and one rolls back",
            committed.startswith("committed") and refused.startswith("rolled back"),
            committed,
            refused,
        )
        until(
            "the balances are right",
            lambda balances=balances: (
                balances
                == [
                    output("psql", "-XAt", server.removesuffix("postgres") + bank, "-c", "SELECT balance FROM account")
                    for bank in ("bank_a", "bank_b")
                ]
            ),
        )
        until("the agent has run phase two", lambda: not containers["treatyd"].output("treaty", "tx", "list", "-q"))
        containers["treatyd"].output("treaty", "tx", "show", committed.split()[1])
        bypass = ["psql", "-X", f"postgresql://bank@127.0.0.1:{port}/bank_a", "-c", "UPDATE account SET balance = 0"]
        said = subprocess.run(bypass, capture_output=True, text=True, check=False).stderr
        check("the services' role is strict", "treaty.strict" in said, said)
        password = (folder / "credentials/admin-password").read_text().strip()
        containers["sender"].output(
            "curl",
            "-fsS",
            "--json",
            json.dumps({"user": "admin", "password": password}),
            "http://127.0.0.1:7091/api/v1/login",
        )
        for process in services:
            stop(process)
        stop(treatyd)


def main():
    os.environ["PATH"] += ":/usr/sbin"
    if os.getpid() == 1:
        output("ip", "link", "set", "lo", "up")
        for case in select_cases([a_bare_first_start_makes_its_credentials, the_compose_file_moves_money], ()):
            case(Path(sys.argv[1]))
        return
    with tempfile.TemporaryDirectory(prefix="treaty-image-") as name:
        folder = Path(name)
        folder.chmod(0o711)
        build_images(*sys.argv[1:], folder)
        # As the first process of a PID namespace, it leaves nothing running.
        subprocess.run(
            ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, __file__, folder], check=True
        )
        packed, unpacked = (
            int(output("du", "-sb", folder / part).split()[0]) for part in ("treaty.oci", "treaty/rootfs")
        )
        check(
            "the image is small, and has no shell",
            packed < PACKED_MAX and not (folder / "treaty/rootfs/usr/bin/sh").exists(),
            packed,
        )
        print(f"the image has {unpacked / 1e6:.0f} MB, {packed / 1e6:.0f} MB compressed")


main()
