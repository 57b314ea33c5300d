#!/usr/bin/env python3
"""With the manual's recipe for an outbox, Debezium's router publishes only the events of committed transactions.

usage: outbox.py SOURCE TREATYD TREATY TREATY_PROXY JARS

It runs under capture, and by the parser on MySQL, whose binary log needs SERVERS_MARIADB=mysql.
The oracle is what Debezium's embedded engine delivers.
"""

import re
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from urllib.parse import urlsplit

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parent / "script"))
from fixture import Process, check, check_equal, output, until  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

JARS = Path(sys.argv[5]).resolve()
COLUMNS = "(id int PRIMARY KEY, aggregatetype varchar(80), aggregateid varchar(80), type varchar(80), payload text)"
PAGE = Path(sys.argv[1], "docs/guides/messages.md").read_text(encoding="utf-8").partition("\n## Outboxes\n")[2]
LIST, DELETE, INSERT = re.findall(r"^((?:SELECT|DELETE|INSERT) .*?);", PAGE, re.MULTILINE)[:3]
CONNECTORS = {
    "postgresql": {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "publication.autocreate.mode": "filtered",
        "table.include.list": "public.outbox_decided",
    },
    "mysql": {
        "connector.class": "io.debezium.connector.mysql.MySqlConnector",
        "database.server.id": "7090",
        "include.schema.changes": "false",
        "schema.history.internal": "io.debezium.relational.history.MemorySchemaHistory",
        "table.include.list": "test.outbox_decided",
    },
}


def start_router(w: ProxyWorld, kind: str) -> Process:
    url = urlsplit(w.dsn[kind])
    properties = CONNECTORS[kind] | {
        "name": "shop",
        "topic.prefix": "shop",
        "database.hostname": url.hostname,
        "database.dbname": url.path[1:],
        "database.port": url.port,
        "database.user": url.username,
        "database.password": url.password or "",
        "offset.storage": "org.apache.kafka.connect.storage.MemoryOffsetBackingStore",
        "converter.schemas.enable": "false",
        "transforms": "outbox",
        "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
    }
    argv = ["java", "-Xmx384m", "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}/*", HERE / "Router.java"]
    return Process(
        [*argv, *(f"{name}={value}" for name, value in properties.items())], f"{w.folder}/{kind}.log"
    ).start()


def published(router: Process) -> list[str]:
    check("the router runs", router.runs(), router.tail())
    return re.findall(r'^event outbox\.event\.order "(.*)"$', router.log_text(), re.MULTILINE)


def move(w: ProxyWorld, dsn: str, event: str) -> None:
    """The recipe's local transaction. The command-line clients cannot branch, so the INSERT tests the count."""
    values = [f"'{value}'" for value in re.split(r"[|\t]", event)]
    delete, insert = DELETE.replace("?", values[0]), INSERT.partition("VALUES")[0] + "SELECT " + ", ".join(values)
    if dsn.startswith("mysql"):
        text = f"SET treaty_xid = ''; BEGIN; {delete}; SET @n = ROW_COUNT(); {insert} FROM DUAL WHERE @n = 1; COMMIT"
    else:
        text = f"BEGIN; {delete};\n{insert} WHERE :ROW_COUNT = 1; COMMIT"
    while (done := w.attempt(dsn, text)).returncode != 0:
        check("only a conflict fails it", "40001" in done.stderr, done.stderr)


def play(w: ProxyWorld, kind: str) -> None:
    direct = w.dsn[kind]
    w.sql(direct, f"CREATE TABLE outbox {COLUMNS}; CREATE TABLE outbox_decided {COLUMNS}")
    if kind == "postgresql":
        w.install_capture(direct, "--safe-tables=outbox")
    proxy = w.proxy("--safe-tables=outbox", databases=[direct])
    job_dsn = direct if kind == "postgresql" else proxy.dsn[kind]
    router = start_router(w, kind)

    def emit(number: int, payload: str) -> str:
        xid = w.begin()
        row = f"({number}, 'order', '{number}', 'OrderPaid', '{payload}')"
        w.sql(proxy.dsn[kind], f"SET treaty_xid = '{xid}'; INSERT INTO outbox VALUES {row}")
        return xid

    expected: list[str] = []
    with ThreadPoolExecutor() as threads:
        for number, decision in enumerate(("commit", "rollback", "commit", "rollback", "commit")):
            xid = emit(number, payload := f"{decision} {number}")
            event = w.sql(job_dsn, LIST)
            check("the job sees the undecided event", payload in event, event)
            jobs = [threads.submit(move, w, job_dsn, event) for _ in range(2)]
            check("both jobs wait for the decision", not wait(jobs, timeout=1).done)
            check_equal("the events before the decision", published(router), expected)
            w.finish(xid, decision)
            for job in jobs:
                job.result()
            if decision == "commit":
                expected.append(payload)
            until(f"the router has {expected}", lambda: len(published(router)) >= len(expected))
    check_equal("the events", published(router), ["commit 0", "commit 2", "commit 4"])
    check_equal("the outbox", w.sql(direct, "SELECT count(*) FROM outbox"), "0")
    router.kill()
    check_equal("the proxy's exit status", proxy.stop(), 0)
    print(kind, "ok", flush=True)


def main() -> None:
    output("mvn", "-q", "-B", "-f", HERE / "pom.xml", "dependency:copy-dependencies", f"-DoutputDirectory={JARS}")
    w = ProxyWorld(*sys.argv[1:5])
    w.sql(w.dsn["postgresql"], "ALTER SYSTEM SET wal_level = logical")
    w.stop_servers()
    w.start_servers()
    for kind in CONNECTORS:
        play(w, kind)


main()
