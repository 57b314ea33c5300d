"""A coordinator, and databases that are set up as the checklist says. The arguments are BUILD_DIR and the kind."""

import itertools
import os
import random
import sys
import threading
import time
from pathlib import Path
from urllib.parse import urlsplit

import sqlalchemy

sys.path.insert(0, str(Path(__file__).parents[1] / "clients"))
from world import LONG, NATIVE, ROOT, Process, Shell, World, free_port, native_options, output, until  # noqa: E402

__all__ = [
    "KIND",
    "LONG",
    "NATIVE",
    "ROOT",
    "SEED",
    "Database",
    "await_decisions",
    "query",
    "run_clients",
    "treaty",
    "world",
]

KIND, SEED = sys.argv[2], int(os.environ.get("SEED", random.randrange(10**6)))
FROZEN_S = 45  # below MySQL's lock wait timeout, which would end a cycle by itself

world = World(sys.argv[1])
os.environ.update(TREATY_COORDINATOR_URL=world.tc.url, TREATY_TOKEN_FILE=world.folder + "/token")
import treaty  # noqa: E402
import treaty.sqlalchemy  # noqa: E402

if KIND == "postgresql":
    world.sql[KIND]("CREATE ROLE shop LOGIN; CREATE ROLE agent LOGIN")


class Database:
    """`admin` runs SQL past Treaty, and returns rows of texts. On MySQL, connections alternate between two proxies."""

    def __init__(self, name, schema):
        self.engines, self.lock = {}, threading.Lock()
        server, log = world.urls[KIND].rpartition("/")[0], f"{world.folder}/{name}.log"
        world.sql[KIND](f"CREATE DATABASE {name}" + " OWNER shop" * (KIND == "postgresql"))
        self.admin = Shell(f"{server}/{name}")
        env, cli = {"PATH": world.build + "/bin" + os.pathsep + os.environ["PATH"]}, world.build + "/bin/treaty"
        if KIND == "postgresql":
            self.admin(";\n".join(["SET ROLE shop", *schema, "RESET ROLE", "ANALYZE"]))
            urls = [f"postgresql+psycopg://shop@{urlsplit(server).netloc.partition('@')[2]}/{name}"]
            options = "--grant", "agent", "--service-role", "shop", *native_options(cli)
            output(cli, "at", "install", self.admin.url, *options, env=env)
            url = self.admin.url.replace("treaty@", "agent@")
            agent = Process([cli, "agent", "--database", url, "--coordinator", world.tc.address], log, env).start()
            until("the agent is ready", lambda: "agent ready" in agent.log_text())
        else:
            self.admin(";\n".join(schema))
            urls = []
            for number in range(2):
                port = free_port()
                urls.append(f"mysql+pymysql://treaty:treaty@127.0.0.1:{port}/{name}")
                options = ["--listen", f"mysql://127.0.0.1:{port}", "--database", self.admin.url, "--application", name]
                options += ["--coordinator", world.tc.address]
                Process([cli, "proxy", *options], f"{log}.{number}", env).start().listening(port)
        self.urls = itertools.cycle(urls)

    def connect(self, isolation=None):
        with self.lock:
            key = url, _ = next(self.urls), isolation
            if key not in self.engines:
                options = {"isolation_level": isolation} if isolation else {}
                self.engines[key] = sqlalchemy.create_engine(url, pool_size=20, **options)
                treaty.sqlalchemy.install(self.engines[key])
        return self.engines[key].connect()


def query(connection, text):
    result = connection.exec_driver_sql(text)
    return [tuple(row) for row in result] if result.returns_rows else result.rowcount


def await_decisions():
    until("all transactions have ended", lambda: not world.tc.api("transactions?state=unfinished")["transactions"])


def run_clients(count, rounds, one_round):
    """Each client calls one_round(rng) so often. Fails if one raises, or takes FROZEN_S for a round."""
    started, failures, longest = {}, [], [0.0]

    def client(number):
        rng = random.Random(f"{SEED} {number}")
        try:
            for _ in range(rounds):
                started[number] = time.monotonic()
                one_round(rng)
                longest[0] = max(longest[0], time.monotonic() - started[number])
        except Exception as error:
            failures.append(f"{error!r} {getattr(error, '__notes__', '')}")
        del started[number]

    threads = [threading.Thread(target=client, args=(n,), daemon=True) for n in range(count)]
    for thread in threads:
        thread.start()
    while any(thread.is_alive() for thread in threads):
        time.sleep(0.1)
        frozen = [n for n, since in dict(started).items() if time.monotonic() - since > FROZEN_S]
        assert not frozen, f"SEED={SEED}: the clients {frozen} are frozen: {world.tc.api('waits')}"
    assert not failures, f"SEED={SEED}: clients gave up: {failures}"
    await_decisions()
    return longest[0]
