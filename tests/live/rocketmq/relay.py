#!/usr/bin/env python3
"""relay.py BUILD JARS [CASE…]: treaty-relay sends to a real RocketMQ broker with access control, and Java's consumer reads what arrived.

The jars (80 MB) are fetched by maven unless JARS has them. One of the broker's ports listens on every address, so the test moves into a
network namespace of its own, which also makes fixed ports safe. The name server is a stand-in: see Peer.java."""

import base64
import json
import os
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "script"))
from fixture import Treatyd, listens, select_cases, until  # noqa: E402

until = partial(until, seconds=300)  # Java starts slowly
BUILD, JARS = (Path(argument).resolve() for argument in sys.argv[1:3])
NAME_SERVER, BROKER, QUEUES = 9876, 10911, 7
ACCESS_KEY, SECRET_KEY = "treaty-test", "not-a-real-secret"
AUTHENTICATION = "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider"
AUTHORIZATION = "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider"
JAVA = [
    "java",
    "-Xmx384m",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-cp",
    f"{JARS}/*",
    *(
        f"--add-opens=java.base/{package}=ALL-UNNAMED"
        for package in ("java.nio", "sun.nio.ch", "jdk.internal.misc", "jdk.internal.ref")
    ),
]


class World:
    def __init__(self, folder):
        self.dir, self.processes = Path(folder), []
        self.forms = 0  # the messages that the topic "forms" must have

    def write(self, name, text):
        path = self.dir / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o600)
        return path

    def start(self, name, *argv, **streams):
        with open(self.dir / f"{name}.log", "a") as log:
            process = subprocess.Popen(
                [str(a) for a in argv],
                cwd=self.dir,
                env={**os.environ, "ROCKETMQ_HOME": str(self.dir)},
                **{"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **streams},
            )
        self.processes.append(process)
        return process

    def start_broker(self):
        self.broker = self.start(
            "broker", *JAVA, f"-Duser.home={self.dir}", "org.apache.rocketmq.broker.BrokerStartup", "-c", "broker.conf"
        )

    def start_relay(self):
        self.relay = self.start("relay", BUILD / "bin/treaty-relay", "--config", "relay.conf")

    def up(self):
        self.write(
            "broker.conf",
            "\n".join(
                [
                    "brokerName=broker-a",
                    "brokerIP1=127.0.0.1",
                    "brokerIP2=127.0.0.1",
                    f"listenPort={BROKER}",
                    f"storePathRootDir={self.dir}/store",
                    "authenticationEnabled=true",
                    "authenticationMetadataProvider=" + AUTHENTICATION,
                    "authorizationEnabled=true",
                    "authorizationMetadataProvider=" + AUTHORIZATION,
                    "initAuthenticationUser=" + json.dumps({"username": ACCESS_KEY, "password": SECRET_KEY}),
                    "autoCreateTopicEnable=false",
                    "flushDiskType=SYNC_FLUSH",
                    "maxMessageSize=200000",
                    "timerWheelEnable=false",
                    "mappedFileSizeCommitLog=16777216",
                    "maxHashSlotNum=10000",
                    "maxIndexNum=40000",
                    "mappedFileSizeConsumeQueue=200000",
                ]
            ),
        )
        self.write(
            "store/config/topics.json",
            json.dumps(
                {
                    "dataVersion": {"counter": 1, "timestamp": 1},
                    "topicConfigTable": {
                        topic: {"topicName": topic, "readQueueNums": QUEUES, "writeQueueNums": QUEUES, "perm": 6}
                        for topic in ("orders", "forms")
                    },
                }
            ),
        )
        self.start_broker()
        self.peer = self.start(
            "peer",
            *JAVA,
            f"-Duser.home={self.dir}",
            HERE / "Peer.java",
            NAME_SERVER,
            f"127.0.0.1:{BROKER}",
            QUEUES,
            ACCESS_KEY,
            SECRET_KEY,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.tc = Treatyd(BUILD / "bin/treatyd", f"{self.dir}/treatyd", "--retry-first=100ms", "--retry-max=1s")
        self.processes.append(self.tc.start().ready().process)
        section = f"address = 127.0.0.1:{NAME_SERVER}\nuser = {ACCESS_KEY}\n"
        self.write(
            "relay.conf",
            f"address = {self.tc.address}\n"
            f"[rocketmq://mq]\n{section}password_file = {self.write('right', SECRET_KEY)}\ntopics = orders forms missing\n"
            f"[rocketmq://wrong]\n{section}password_file = {self.write('wrong', 'another-secret')}\ntopics = forms\n",
        )
        until("RocketMQ", lambda: listens(NAME_SERVER) and listens(BROKER))
        self.start_relay()

    def down(self):
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def send(self, to, **delivery):
        return self.tc.api(
            "messages", {"name": "test", "submit": True, "deliveries": [{"to": "msg:rocketmq://" + to, **delivery}]}
        )["xid"]

    def wait_delivered(self, xid):
        until("the delivery of " + xid, lambda: self.tc.api("transactions/" + xid)["status"] == "Committed")

    def wait_error(self, xid, text):
        until(
            f"the error '{text}'",
            lambda: text in (self.tc.api("transactions/" + xid)["branches"][0]["last_error"] or ""),
        )

    def read(self, topic):
        self.peer.stdin.write(topic.encode() + b"\n")
        self.peer.stdin.flush()
        while not (line := self.peer.stdout.readline()).startswith(b"["):
            assert line, "the consumer has ended"
        return json.loads(line)


def test_bytes_and_properties_arrive(w):
    payload, key = bytes(range(256)), "客户😀7"
    xid = w.send(
        "mq/forms",
        key=key,
        data_base64=base64.b64encode(payload).decode(),
        content_type="application/x-protobuf",
        headers={"tags": "paid", "city": '杭州 "west"'},
    )
    w.wait_delivered(xid)
    w.forms += 1
    [message] = until("the message", lambda: w.read("forms"))
    assert base64.b64decode(message["body"]) == payload
    assert message["queue"] == message["java_queue"]
    wanted = {
        "KEYS": key,
        "TAGS": "paid",
        "city": '杭州 "west"',
        "content-type": "application/x-protobuf",
        "treaty-xid": xid,
    }
    assert wanted.items() <= message["properties"].items(), message


def test_refusals_name_their_cause(w):
    large = w.send("mq/forms", data="x" * 300000)
    w.wait_error(large, "code 13")
    w.wait_error(w.send("wrong/forms", data=1), "signature")
    w.wait_error(w.send("mq/missing", data=1), "does not exist")
    assert [letter["xid"] for letter in w.tc.api("dead-letters")["dead_letters"]] == [large]
    assert len(w.read("forms")) == w.forms


def test_check_config_tries_the_keys(w):
    def check(login):
        conf = w.write(
            "check.conf",
            f"address = {w.tc.address}\n[rocketmq://mq]\naddress = 127.0.0.1:{NAME_SERVER}\ntopics = forms\n{login}",
        )
        return subprocess.run(
            [BUILD / "bin/treaty-relay", "--config", conf, "--check-config", "--connect"],
            capture_output=True,
            text=True,
        )

    right, wrong = (check(f"user = {ACCESS_KEY}\npassword_file = {w.dir / name}\n") for name in ("right", "wrong"))
    assert right.returncode == 0, right
    assert wrong.returncode != 0 and "signature" in wrong.stderr, wrong
    assert check("").returncode != 0
    assert len(w.read("forms")) == w.forms


def test_keys_keep_their_order_through_kills(w):
    count, keys, xids = 600, 20, []
    for n in range(count):
        xids.append(w.send("mq/orders", key=f"customer {n % keys}", data=n))
        if n == count // 3:
            w.relay.kill()
            w.start_relay()
        if n == count * 2 // 3:
            w.wait_delivered(xids[count // 2])
            w.broker.kill()
            w.broker.wait()
            w.start_broker()
    for xid in xids[-keys:]:
        w.wait_delivered(xid)
    messages = until("every message", lambda: len({m["body"] for m in w.read("orders")}) == count and w.read("orders"))
    ids, newest = {}, {}
    for message in messages:
        n = int(base64.b64decode(message["body"]))
        assert message["queue"] == message["java_queue"], message
        if n not in ids:
            assert newest.get(n % keys, n % keys - keys) == n - keys, f"{n} is out of order"
            newest[n % keys] = n
        assert ids.setdefault(n, message["id"]) == message["id"]
    assert len(set(ids.values())) == count
    print(f"{count} messages, {len(messages) - count} duplicates")


def main():
    cases = (
        test_bytes_and_properties_arrive,
        test_refusals_name_their_cause,
        test_check_config_tries_the_keys,
        test_keys_keep_their_order_through_kills,
    )
    chosen = select_cases(cases, sys.argv[3:])
    if not os.environ.get("TREATY_IN_NAMESPACE"):
        if not (JARS / "done").exists():
            subprocess.run(
                [
                    "mvn",
                    "-q",
                    "-B",
                    "-f",
                    HERE / "pom.xml",
                    "dependency:copy-dependencies",
                    "-DincludeScope=runtime",
                    f"-DoutputDirectory={JARS}",
                ],
                check=True,
            )
            (JARS / "done").touch()
        os.execvpe(
            "unshare",
            ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv],
            {**os.environ, "TREATY_IN_NAMESPACE": "1"},
        )
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True, env={"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"})
    with tempfile.TemporaryDirectory() as folder:
        world = World(folder)
        try:
            world.up()
            for test in chosen:
                test(world)
                print("ok", test.__name__, flush=True)
        except BaseException:
            for log in sorted(world.dir.glob("*.log")):
                print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n", file=sys.stderr)
            raise
        finally:
            world.down()


if __name__ == "__main__":
    main()
