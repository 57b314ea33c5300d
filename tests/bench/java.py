#!/usr/bin/env python3
"""What one Java program costs with plain SQL, with Seata's client on treatyd, and with Treaty's package.

Treaty takes its default paths: capture with reads that wait on PostgreSQL, and strict proxies with --wait-keys on MySQL.
A transfer is one UPDATE in each of two databases. A checkout has the 15 statements of packages/checkout.txt, and every
tenth is declined. The other works vary those two; see WORKS.

The paths share one warm JVM, and take turns. Each turn begins with a second of load that does not count, so that timed
caches are in their steady state. A figure is the median CPU time for one committed transaction, with phase two and without
the JIT compiler. A ratio compares the runs of one turn. The books are checked after each run.
"""

import argparse
import contextlib
import hashlib
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from measure import ROOT, show, table  # noqa: E402
from transfer import cpu_us  # noqa: E402

sys.path += [str(ROOT / "tests/live/script"), str(ROOT / "tests/clients")]
from fixture import Process, Treatyd, check, check_equal, free_port, output, until  # noqa: E402
from variant import native_library  # noqa: E402
from world import Shell  # noqa: E402

HERE = ROOT / "tests/bench"
DATABASES = {"postgresql": "PostgreSQL", "mysql": "MySQL", "mariadb": "MariaDB"}
PLAIN, SEATA, BASELINE = "Plain SQL", "Seata's client", "Baseline"
UNDECIDED = 300
ACCOUNTS = f"""CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL);
INSERT INTO account VALUES {", ".join(f"({n}, 0)" for n in range(4000))}"""
UNDO_LOG = """CREATE TABLE undo_log ({}branch_id bigint NOT NULL, xid varchar(128) NOT NULL, context varchar(128) NOT NULL,
  rollback_info {} NOT NULL, log_status int NOT NULL, log_created timestamp NOT NULL, log_modified timestamp NOT NULL,
  UNIQUE (xid, branch_id))"""
# The rows of the undecided checkouts follow the 4,000 buyers and 1,999 products of the load.
MORE_ACCOUNTS = f"INSERT INTO account SELECT id + 4000, 0 FROM account WHERE id < {UNDECIDED}"
MORE_BUYERS = f"""INSERT INTO customer SELECT id + 4000, CONCAT('c', id + 4000, '@example.com'), name, joined
  FROM customer WHERE id < {UNDECIDED};
INSERT INTO address SELECT id + 4000, id + 4000, street FROM address WHERE id < {UNDECIDED};
INSERT INTO product SELECT id + 1999, category_id, name, price, stock, updated FROM product WHERE id < {UNDECIDED};
INSERT INTO cart_line (customer_id, product_id, quantity) SELECT customer_id + 4000, customer_id + 1999, quantity
  FROM cart_line WHERE customer_id < {UNDECIDED}"""
# Rewrites packages/checkout.sql. InnoDB indexes each foreign key by itself.
TO_MYSQL = {
    r"\A": "SET sql_mode = CONCAT(@@sql_mode, ',PIPES_AS_CONCAT');\n",
    "INTO customer": "INTO customer (id, email, name)",
    "INTO product": "INTO product (id, category_id, name, price, stock)",
    "bigserial": "bigint AUTO_INCREMENT",
    "timestamptz": "datetime",
    r"(\w+)( bigint NOT NULL) REFERENCES (\w+)": r"\1\2, FOREIGN KEY (\1) REFERENCES \3 (id)",
    r"generate_series\(0, (\d+)\) (\w+)": r"(SELECT id AS \2 FROM account WHERE id <= \1) series",
    "CREATE INDEX.*\n": "",
    "ANALYZE": "ANALYZE TABLE customer, address, category, product, cart_line, orders, order_line, shipment",
}


class Work(NamedTuple):
    program: str  # of Load.java
    decline_every: int = 0  # 0: none is declined; 1: all are, and the figures are for each of them
    rate: int = 0  # transactions a second; 0: as many as the clients can
    undecided: int = 0  # checkouts on other rows; plain SQL has none
    varies: str = ""  # the usual work to compare it with


WORKS = {
    "transfer": Work("transfer"),
    "rare-transfer": Work("transfer", rate=20, varies="transfer"),
    "checkout": Work("checkout", 10),
    "rare-checkout": Work("checkout", 10, rate=20, varies="checkout"),
    "sum": Work("sum", 10, varies="checkout"),
    "committed": Work("checkout", varies="checkout"),
    "declined": Work("checkout", 1, varies="checkout"),
    "undecided": Work("checkout", 10, undecided=UNDECIDED, varies="checkout"),
}


class Run(NamedTuple):
    rate: float
    cpu_ms: float  # the sum of the next three
    java_ms: float
    database_ms: float
    treaty_ms: float  # treatyd, and the agents or proxies


class Site(NamedTuple):
    """The payer's and the payee's database of one path."""

    way: str
    jvm: subprocess.Popen[str]
    urls: list[str]
    shells: list[Shell]
    server_pid: int
    daemon_pids: list[int]


def class_path(out: Path, commit: str | None) -> str:
    """Builds the program with the client of that commit, or of the work tree."""
    pom = HERE / "java/pom.xml"
    jars = out / ("jars-" + hashlib.sha256(pom.read_bytes()).hexdigest()[:16])
    tree = out / (commit or "tree")
    shutil.rmtree(tree, ignore_errors=True)
    tree.mkdir(parents=True)
    if not jars.exists():
        output("mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={tree}/jars")
        (tree / "jars").rename(jars)
    if commit:
        archive = subprocess.check_output(["git", "archive", commit, "clients/java"], cwd=ROOT)
        subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
    else:
        shutil.copytree(ROOT / "clients/java", tree / "clients/java", ignore=shutil.ignore_patterns("target"))
    skips = "-Dmaven.javadoc.skip", "-Dmaven.source.skip"
    output("mvn", "-q", "-B", "-pl", "client", "-am", *skips, "package", cwd=tree / "clients/java")
    (client,) = tree.glob("clients/java/client/target/treaty-client-*.jar")
    path = f"{tree}:{client}:{jars}/*"
    output("javac", "-proc:none", "-cp", path, "-d", tree, HERE / "java/Load.java")
    return path


def java_cpu_us(pid: int) -> float:
    """Without the compiler's threads."""
    total = float(cpu_us(pid))
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if "Compiler" in (task / "comm").read_text():
                total -= int((task / "schedstat").read_text().split()[0]) / 1000
    return total


class Bench:
    def __init__(self, stack: contextlib.ExitStack, build: Path, folder: Path, databases: list[str]) -> None:
        self.stack, self.bin, self.folder, self.seata_port = stack, build / "bin", folder, free_port()
        command = [str(ROOT / "scripts/servers"), "run", f"{folder}/db", str(os.getpid()), *databases]
        servers = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(servers.terminate)
        assert servers.stdout
        self.urls = dict(line.split() for line in servers.stdout if " " in line)
        flags = f"--seata-listen=tcp://127.0.0.1:{self.seata_port}", "--http-rate-known=0", "--log-level=error"
        self.tc = Treatyd(self.bin / "treatyd", f"{folder}/tc", *flags).start().ready()
        stack.callback(self.tc.kill)

    def start_jvm(self, path: str, clients: int, has_seata: bool) -> subprocess.Popen[str]:
        options = ["-XX:-UseDynamicNumberOfCompilerThreads", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
        if has_seata:
            options += ["-Dorg.slf4j.simpleLogger.log.org.apache.seata.config=off"]  # it misses Spring
            options += ["-Dconfig.type=file", "-Dregistry.type=file", "-Dservice.vgroupMapping.bench=default"]
            options += ["-Dconfig.file.name=file.conf", f"-Dservice.default.grouplist=127.0.0.1:{self.seata_port}"]
        env = {name: value for name, value in os.environ.items() if not name.startswith("TREATY_")}
        env |= {"TREATY_COORDINATOR_URL": self.tc.url, "TREATY_TOKEN_FILE": self.tc.data + "/token"}
        argv = ["java", *options, "-cp", path, "Load", str(HERE / "packages/checkout.txt"), str(clients)]
        pipe = subprocess.PIPE
        return self.stack.enter_context(subprocess.Popen(argv, stdin=pipe, stdout=pipe, text=True, env=env))

    def add_site(self, database: str, name: str, way: str, jvm: subprocess.Popen[str], programs: Path) -> Site:
        server, admin = urlsplit(self.urls[database]), Shell(self.urls[database])
        is_postgresql = database == "postgresql"
        pid_file = admin("SHOW data_directory")[0][0] + "/postmaster.pid" if is_postgresql else None
        pid = int(Path(pid_file or admin("SELECT @@pid_file")[0][0]).read_text("ascii").split()[0])
        site = Site("treaty" if way == "native" else way, jvm, [], [], pid, [self.tc.process.pid])
        for side in "payer", "payee":
            admin(f"CREATE DATABASE {name}_{side}")
            sql = Shell(url := server._replace(path=f"/{name}_{side}").geturl())
            sql(f"{ACCOUNTS};\n{MORE_ACCOUNTS}")
            if side == "payer":
                schema = (HERE / "packages/checkout.sql").read_text("utf-8")
                for pattern, replacement in () if is_postgresql else TO_MYSQL.items():
                    schema = re.sub(pattern, replacement, schema)
                sql(schema + MORE_BUYERS)
            port = server.port
            if way == "seata":
                sql(UNDO_LOG.format(*(("id serial PRIMARY KEY, ", "bytea") if is_postgresql else ("", "longblob"))))
            elif way != "plain":
                if is_postgresql:
                    env = {"PATH": f"{programs}:{os.environ['PATH']}"}
                    treaty = programs / "treaty"
                    native = ["--native-library", native_library(treaty)] if way == "native" else []
                    output(treaty, "at", "install", *native, url, env=env)
                    argv = [treaty, "agent"]
                else:
                    listens = f"--listen=mysql://127.0.0.1:{(port := free_port())}"
                    argv = [programs / "treaty", "proxy", "--application=shop", listens]
                argv += ["--database", url, "--coordinator", self.tc.address]
                daemon = Process(argv, f"{self.folder}/{database}_{name}_{side}.log").start()
                self.stack.callback(daemon.kill)
                daemon.says("agent ready" if is_postgresql else "proxy ready")
                site.daemon_pids.append(daemon.process.pid)
            login = "user=treaty&password=treaty&allowPublicKeyRetrieval=true"
            site.urls.append(f"jdbc:{server.scheme}://127.0.0.1:{port}/{name}_{side}?{login}")
            site.shells.append(sql)
        return site

    def send(self, site: Site, *words: object, undecided: int = 0) -> tuple[int, int]:
        """Returns the numbers of commits and declines, once only so many transactions are unfinished."""
        assert site.jvm.stdout
        print(site.way, *site.urls, *words, file=site.jvm.stdin, flush=True)
        answer = site.jvm.stdout.readline()
        check(f"each {words[0]} with {site.way} commits or is declined", bool(answer))
        listing = f"transactions?limit={undecided + 1}"
        until("phase two", lambda: len(self.tc.api(listing)["transactions"]) == undecided)
        committed, declined = map(int, answer.split())
        return committed, declined

    def measure(self, site: Site, work: Work, seconds: float) -> Run:
        undecided = 0 if site.way == "plain" else work.undecided

        def books() -> list[int]:
            payer, payee = site.shells
            money = "SELECT sum(balance) FROM account"
            spent = money if work.program == "transfer" else "SELECT sum(stock) FROM product"
            return [-int(payer(spent)[0][0]), int(payee(money)[0][0])]

        def load(duration: float) -> tuple[int, int]:
            return self.send(site, work.program, duration, work.rate, work.decline_every, undecided=undecided)

        def drain() -> None:
            """Undo records are deleted in batches: by Seata's client once a second."""
            left = "SELECT count(*) FROM undo_log WHERE log_status = 0"
            has_table = site.way == "seata" or (site.way == "treaty" and "postgresql" not in site.urls[0])
            while has_table and any(int(sql(left)[0][0]) > undecided for sql in site.shells):
                check("the undo records are deleted", time.monotonic() < began + seconds + 60)
                time.sleep(0.2)

        def clocks() -> list[float]:
            return [java_cpu_us(site.jvm.pid), cpu_us(site.server_pid), sum(map(cpu_us, site.daemon_pids))]

        (paid, received), began = books(), time.monotonic()
        self.send(site, "hold", undecided, undecided=undecided)
        lead_in = load(1)
        drain()
        before, began = clocks(), time.monotonic()
        committed, declined = load(seconds)
        counted = declined if work.decline_every == 1 else committed
        rate = counted / (time.monotonic() - began)
        drain()
        cpu_ms = [(end - start) / 1000 / counted for start, end in zip(before, clocks(), strict=True)]
        self.send(site, "release")
        kept = declined + lead_in[1] if site.way == "plain" else 0  # plain SQL undoes no declined order
        moved = committed + lead_in[0]
        check_equal("the books", books(), [paid + moved + kept, received + moved])
        return Run(rate, sum(cpu_ms), *cpu_ms)


def report(runs: dict[tuple[str, str, str], list[Run]], bases: list[str]) -> str:
    """Each ratio compares the runs of one turn."""

    def ratio(own: list[Run], base: list[Run]) -> str:
        if not base or base is own:
            return ""
        ratios = [a.cpu_ms / b.cpu_ms for a, b in zip(own, base, strict=True)]
        return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"

    lines = []
    for (database, work, title), own in runs.items():
        rate, *cpu_ms = map(statistics.median, zip(*own, strict=True))
        others = [(database, work, base) for base in bases] + [(database, WORKS[work].varies, title)]
        figures = [f"{rate:.0f}", *(f"{ms:.1f}" for ms in cpu_ms), *(ratio(own, runs.get(key, [])) for key in others)]
        lines.append([DATABASES[database], work, title, *figures])
    headings = ["Database", "Work", "Path", "Transactions/s", "CPU, ms", "JVM", "Database server", "Treaty's daemons"]
    return table([*headings, *(f"CPU over {base}" for base in [*bases, "the usual work"])], lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path)
    parser.add_argument("--databases", nargs="+", choices=list(DATABASES), default=["postgresql", "mysql"])
    parser.add_argument("--works", nargs="+", choices=list(WORKS), default=list(WORKS))
    parser.add_argument("--baseline", type=Path, metavar="BUILD", help="also measure that build's proxies and capture")
    parser.add_argument("--old", metavar="COMMIT", help="also measure that commit's Java client, in a second JVM")
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--warm-up", type=float, default=10, metavar="SECONDS", help="of each program on each path")
    parser.add_argument("--page", type=Path, metavar="FILE", help="write the table into this page")
    args = parser.parse_args()
    build = args.build.resolve()
    paths = {commit: class_path(build.parent / "bench/java", commit) for commit in {None, args.old}}
    runs: dict[tuple[str, str, str], list[Run]] = defaultdict(list)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="treaty-java-")))
        folder.chmod(0o755)  # under root, the databases run as other users
        bench = Bench(stack, build, folder, args.databases)
        jvm = bench.start_jvm(paths[None], args.clients, has_seata=True)
        ways = {PLAIN: ("plain", jvm, bench.bin), SEATA: ("seata", jvm, bench.bin)}
        if args.baseline:
            ways[BASELINE] = "treaty", jvm, args.baseline.resolve() / "bin"
        ways["Treaty"] = "treaty", jvm, bench.bin
        ways["Treaty, with the extension"] = "native", jvm, bench.bin
        if args.old:
            old_jvm = bench.start_jvm(paths[args.old], args.clients, has_seata=False)
            ways[f"Treaty, {args.old}"] = "treaty", old_jvm, bench.bin
        sites = {
            (database, title): bench.add_site(database, f"site{n}", *way)
            for database in args.databases
            for n, (title, way) in enumerate(ways.items())
            if way[0] != "native" or database == "postgresql"
        }
        rows = [(database, work, title) for database in args.databases for work in args.works for title in ways]
        rows = [row for row in rows if (row[0], row[2]) in sites]
        for program in sorted({"transfer" if WORKS[work].program == "transfer" else "checkout" for work in args.works}):
            for site in sites.values():
                bench.send(site, program, args.warm_up, 0, WORKS[program].decline_every)
        for turn in range(args.rounds):
            for database, work, title in rows[:: -1 if turn % 2 else 1]:
                runs[database, work, title].append(bench.measure(sites[database, title], WORKS[work], args.seconds))
    bases = [title for title in (PLAIN, SEATA, BASELINE) if title in ways]
    show(report(runs, bases), args.page, "java figures")


if __name__ == "__main__":
    main()
