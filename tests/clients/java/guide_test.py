#!/usr/bin/env python3
"""Builds the reference's pom.xml, properties and classes as a project outside the clone, runs it, and counts the money.

It runs on MySQL through the proxy. LONG=1 adds PostgreSQL under capture, and BOOT=3 follows its note for Boot 3.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parent.parent))
from cases import same  # noqa: E402
from world import LONG, ROOT, Process, Shell, fetch, until  # noqa: E402

GUIDE = Path(ROOT, "docs/reference/java.md").read_text(encoding="utf-8").partition("\n## Spring Cloud\n")[0]
PORT = os.environ["PORT"]
HEAD = "package bank;\n" + "".join(
    f"import {name}.*;\n"
    for name in (
        "jakarta.persistence",
        "treaty",
        "treaty.spring",
        *(
            "org.springframework." + name
            for name in (
                "beans.factory.annotation",
                "boot",
                "boot.autoconfigure",
                "context.annotation",
                "http",
                "jdbc.core",
                "web.bind.annotation",
                "web.client",
                "web.server",
                "web.servlet.function",
            )
        ),
    )
)
MAIN = "@SpringBootApplication public class Bank { public static void main(String[] a) { SpringApplication.run(Bank.class, a); } }\n"
# On MariaDB, this dialect makes Hibernate take ids from a counter table, as on MySQL.
DIALECT = """package bank;
import org.hibernate.dialect.sequence.*;
public class NoSequences extends org.hibernate.dialect.MariaDBDialect {
    public SequenceSupport getSequenceSupport() { return NoSequenceSupport.INSTANCE; }
}
"""


def blocks(language: str) -> str:
    return "".join(re.findall(f"(?ms)^```{language}\n(.*?)^```", GUIDE)).replace(":8080", ":" + PORT)


def build(project: Path, scheme: str) -> None:
    pom = blocks("xml")
    if scheme == "postgresql":
        pom = pom.replace("com.mysql", "org.postgresql").replace("mysql-connector-j", "postgresql")
    if os.environ.get("BOOT") == "3":
        versions = Path(__file__).with_name("pom.xml").read_text(encoding="utf-8")
        version = re.findall(r"<boot.version>(3\..*)<", versions)[0]
        pom = re.sub(r"(starter-parent</artifactId><version>)[^<]*", rf"\g<1>{version}", pom)
        pom = re.sub(r".*starter-restclient<.*\n", "", pom).replace("starter-webmvc", "starter-web")
    (project / "pom.xml").write_text(pom, encoding="utf-8")
    (project / "src/main/java/bank").mkdir(parents=True)
    (project / "src/main/java/bank/Bank.java").write_text(HEAD + MAIN + blocks("java"), encoding="utf-8")
    (project / "src/main/java/bank/NoSequences.java").write_text(DIALECT, encoding="utf-8")
    subprocess.run(["mvn", "-q", "-B", "package"], cwd=project, check=True)


def check(project: Path, url: str, admin_url: str) -> None:
    sql, parts = Shell(admin_url), urlsplit(url)
    build(project, parts.scheme)
    sql("CREATE TABLE account (id varchar(9) PRIMARY KEY, balance int)")
    sql("INSERT INTO account VALUES ('ann', 100), ('bob', 0)")
    sql("CREATE TABLE entry (id bigint PRIMARY KEY, account varchar(9), amount int)")
    properties = blocks("properties")
    if "MariaDB" in sql("SELECT version()")[0][0]:  # Hibernate does not recognize it behind MySQL's driver
        properties += "spring.jpa.database-platform: bank.NoSequences\n"
    if parts.scheme == "postgresql":
        sql("CREATE SEQUENCE entry_seq INCREMENT 50")
        for name in "account", "entry", "entry_seq":
            sql(f"ALTER TABLE {name} OWNER TO {parts.username}")
        properties = re.sub("jdbc:mysql.*", "jdbc:postgresql://127.0.0.1:6306/bank", properties)
    else:  # Hibernate updates it beside the barrier's connection
        sql("CREATE TABLE entry_seq (next_val bigint)")
        sql("INSERT INTO entry_seq VALUES (1)")
    for example, real in (
        ("http://127.0.0.1:7091", os.environ["TREATY_COORDINATOR_URL"]),
        ("/etc/bank/token", os.environ["TREATY_TOKEN_FILE"]),
        ("6306/bank", f"{parts.port}{parts.path}"),
        ("=bank", f"={parts.username}"),
        ("=secret", f"={parts.password or ''}"),
    ):
        assert example in properties, example
        properties = properties.replace(example, real)
    (project / "application.properties").write_text(properties, encoding="utf-8")
    if parts.scheme == "mysql":
        sql("FLUSH PRIVILEGES")  # MySQL forgets who has logged in

    def post(route: str, body: object = None) -> int:
        return fetch(f"http://127.0.0.1:{PORT}/{route}", body or {})[0]

    def balances() -> list[int]:
        return [int(balance) for (balance,) in sql("SELECT balance FROM account ORDER BY id")]

    # Without the harness's TREATY_ variables, the properties alone lead to the coordinator.
    bank = Process(
        [
            "env",
            "-i",
            "PATH=" + os.environ["PATH"],
            "java",
            *os.environ["MAVEN_OPTS"].split(),
            "-jar",
            f"{project}/target/bank-1.jar",
            "--server.address=127.0.0.1",
            "--server.port=" + PORT,
            f"--spring.config.location={project}/application.properties",
        ],
        f"{project}/bank.log",
    ).start()
    try:
        bank.listening(int(PORT))
        same((post("transfer?from=ann&to=bob&amount=30"), balances()), (200, [70, 30]))
        same((post("transfer?from=ann&to=nobody&amount=30"), balances()), (500, [70, 30]))
        same((post("credit?to=bob&amount=30"), bank.log_text().count("sent 30")), (400, 1))
        same([post("pay", {"account": "ann", "amount": amount}) for amount in (20, 51)], [200, 500])
        same([post("give?from=ann", {"account": "bob", "amount": amount}) for amount in (51, 5)], [500, 200])
        until("the gift arrives", lambda: balances() == [45, 35])
        same([int(amount) for (amount,) in sql("SELECT amount FROM entry ORDER BY id")], [-20, -5, 5])
    except BaseException:
        print(bank.tail())
        raise
    finally:
        bank.kill()
    print("ok the guide on", parts.scheme)


if __name__ == "__main__":
    for variables in [("MYSQL_PROXY_URL", "MYSQL_URL"), *[("POSTGRESQL_DIRECT_URL", "POSTGRESQL_ADMIN_URL")] * LONG]:
        with tempfile.TemporaryDirectory(prefix="treaty-java-guide-") as folder:
            check(Path(folder), *(os.environ[name] for name in variables))
