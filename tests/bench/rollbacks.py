#!/usr/bin/env python3
"""What a rollback under capture costs the database.

usage: rollbacks.py BUILD [TREATY]

TREATY is another release's CLI, whose capture is then installed. The figures are those of the server's
session that runs the undo: the median CPU time, and the peak memory apart from shared buffers.
"""

import re
import statistics
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/live/script"))
import pg_wire  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

SCHEMA = """CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(1, 100000), 0;
CREATE TABLE entry (id int PRIMARY KEY, account int REFERENCES account); CREATE TABLE request (id int PRIMARY KEY);
CREATE TABLE form (id int PRIMARY KEY, n int, lock_version int); INSERT INTO form VALUES (1, 0, 0);
CREATE TABLE item (id int PRIMARY KEY, n int, created_at timestamp, updated_at timestamp); INSERT INTO item VALUES (1, 0);
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at := now(); RETURN NEW; END';
CREATE TRIGGER touch BEFORE UPDATE ON item FOR EACH ROW EXECUTE FUNCTION touch();
CREATE TABLE file (mb int PRIMARY KEY, content bytea, seen bool);
INSERT INTO file SELECT mb, string_agg(sha256(int4send(n)), ''), false
FROM unnest('{4,16}'::int[]) mb, generate_series(1, mb * 1000000 / 32) n GROUP BY mb; ANALYZE"""
WRITES = [
    ("One updated row", "UPDATE account SET balance = 1 WHERE id = 1", 21),
    ("One updated row with a counter", "UPDATE form SET n = 1, lock_version = lock_version + 1", 21),
    ("One updated row whose trigger sets a time", "UPDATE item SET n = 1", 21),
    ("One inserted row", "INSERT INTO request VALUES (1)", 21),
    ("One inserted row with a foreign key", "INSERT INTO entry VALUES (1, 1)", 21),
    ("One inserted row of a referenced table", "INSERT INTO account VALUES (0, 0)", 21),
    (
        "An updated row, and three new ones with a reference",
        "UPDATE account SET balance = 1 WHERE id = 1; INSERT INTO account VALUES (0, 0);"
        " INSERT INTO entry VALUES (1, 0); INSERT INTO request VALUES (1)",
        21,
    ),
    ("10,000 updated rows", "UPDATE account SET balance = 1 WHERE id <= 10000", 3),
    ("10,000 inserted rows", "INSERT INTO request SELECT generate_series(1, 10000)", 3),
    ("An updated row with a 4 MB value", "UPDATE file SET seen = true WHERE mb = 4", 1),
    ("An updated row with a 16 MB value", "UPDATE file SET seen = true WHERE mb = 16", 1),
    (
        "The same, and one inserted row",
        "UPDATE file SET seen = true WHERE mb = 16; INSERT INTO request VALUES (1)",
        1,
    ),
    ("An inserted row with a 16 MB value", "INSERT INTO file SELECT 0, content FROM file WHERE mb = 16", 1),
    ("A deleted row with a 16 MB value", "DELETE FROM file WHERE mb = 16", 1),
]


def main(build: Path, treaty: str | None = None) -> None:
    w = ProxyWorld(
        str(SOURCE),
        *(str(build / "bin" / name) for name in ("treatyd", "treaty", "treaty-proxy")),
        kinds=("postgresql",),
    )
    dsn = w.dsn["postgresql"]
    w.sql(dsn, SCHEMA)
    subprocess.run([treaty or build / "bin/treaty", "at", "install", dsn], check=True, stdout=subprocess.DEVNULL)
    writer = pg_wire.Client(dsn)
    for _ in range(2):  # as an agent's rounds do, this lets a session keep what it has read of the catalog
        writer.sql("SELECT treaty_at.publish('bench', '1.1.1.1.1.0', 'bench', '')")
    print("| A rollback of | CPU time, ms | Memory, MB |\n|---|---|---|")
    for number, (title, write, rounds) in enumerate(WRITES):
        agent, spent_ms = pg_wire.Client(dsn), []
        process = Path(f"/proc/{int(pg_wire.column(agent.sql('SELECT pg_backend_pid()'))[0])}")
        for xid in (f"bench:{number}:{n}" for n in range(rounds)):
            writer.sql(f"SELECT treaty_at.enter('{xid}'); {write}")
            before_ns = int((process / "schedstat").read_text().split()[0])
            if pg_wire.column(agent.sql(f"SELECT n FROM treaty_at.undo('{xid}')")):
                sys.exit(f"{title}: a row is dirty")
            spent_ms.append((int((process / "schedstat").read_text().split()[0]) - before_ns) / 1e6)
        kb = {name: int(n) for name, n in re.findall(r"(\w+):\s+(\d+) kB", (process / "status").read_text())}
        print(
            f"| {title} | {statistics.median(spent_ms):.1f} | {(kb['VmHWM'] - kb['RssShmem'] - kb['RssFile']) / 1000:.0f} |",
            flush=True,
        )
        agent.close()


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve(), *sys.argv[2:]) if len(sys.argv) in (2, 3) else __doc__)
