#!/usr/bin/env python3
"""The tested clients, and the table of docs/reference/drivers.md.

usage: table.py [--write]

Checks that the page has the table, or writes it. run.py checks that the table is true.
"""

import re
import sys
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[1] / "docs/reference/drivers.md"
SERVERS = {
    "postgresql": "PostgreSQL 15",
    "postgresql18": "PostgreSQL 18",
    "mariadb": "MariaDB 10.11",
    "mysql": "MySQL 9",
}
PG, MY = ("postgresql", "postgresql18"), ("mariadb", "mysql")
# For each language, the file of pinned versions and the text in front of a version.
PINS = {
    "python": ("requirements.txt", "(?m)^{}=="),
    "go": ("go.mod", r"\t{} v"),
    "java": ("pom.xml", "<artifactId>{}</artifactId><version>"),
    "node": ("package.json", '"{}": "'),
}


class Client(NamedTuple):
    name: str
    title: str
    language: str
    package: str
    servers: tuple
    covers: str


class Refusal(NamedTuple):
    """A step that works directly and fails in AT mode, with `message` in its error."""

    client: str
    step: str
    servers: tuple
    message: str
    advice: str


CLIENTS = [
    Client("psql", "psql", "shell", "", PG, r"multi-statement strings, `\copy` out, cursors, `ON_ERROR_ROLLBACK`"),
    Client("pgbench", "pgbench", "shell", "", PG, "only its own script: simple, extended, prepared, pipeline"),
    Client("psycopg", "psycopg", "python", "psycopg", PG, "binary, pipeline, cursors, cancel, notifications"),
    Client("asyncpg", "asyncpg", "python", "asyncpg", PG, "pool, prepared statements, cursors"),
    Client("pymysql", "PyMySQL", "python", "PyMySQL", MY, "autocommit on and off, unbuffered cursors"),
    Client("sqlalchemy", "SQLAlchemy", "python", "SQLAlchemy", PG + MY, "on psycopg2 and PyMySQL"),
    Client("django", "Django", "python", "Django", PG + MY, "on psycopg and PyMySQL"),
    Client("pgx", "pgx", "go", "github.com/jackc/pgx/v5", PG, "all five query modes, batches"),
    Client(
        "go-sql-driver",
        "go-sql-driver",
        "go",
        "github.com/go-sql-driver/mysql",
        MY,
        "prepared and interpolated parameters",
    ),
    Client("gorm", "GORM", "go", "gorm.io/gorm", PG + MY, "a record with children"),
    Client("pgjdbc", "pgJDBC", "java", "postgresql", PG, "server statements, rewritten batches, `updateRow()`"),
    Client(
        "connector-j",
        "Connector/J",
        "java",
        "mysql-connector-j",
        MY,
        "client and server statements, rewritten batches, `updateRow()`",
    ),
    Client("hibernate", "Hibernate", "java", "hibernate-core", PG + MY, "with HikariCP; a bulk update over a relation"),
    Client("node-pg", "node-pg", "node", "pg", PG, "named statements"),
    Client("mysql2", "mysql2", "node", "mysql2", MY, "`query()` and `execute()`"),
    Client("sequelize", "Sequelize", "node", "sequelize", PG + MY, "on node-pg and mysql2"),
    Client(
        "prisma",
        "Prisma",
        "node",
        "prisma",
        PG + MY,
        "with the `pg` and `mariadb` adapters; [a pool](typescript.md#prisma) needs the `pg` adapter",
    ),
    Client("activerecord", "ActiveRecord (Rails)", "ruby", "", PG + MY, "many-to-many, on a join table without a key"),
    Client("eloquent", "Eloquent (Laravel)", "php", "", PG + MY, "many-to-many, on a pivot table without a key"),
]

REFUSALS = [
    Refusal(
        "psycopg",
        "NOTIFY",
        PG,
        "a notification cannot be recalled",
        "Send it from an after-commit callback. Receiving notifications works",
    ),
    Refusal("psycopg", "COPY FROM", PG, "bulk load", "Use `executemany()`"),
    Refusal(
        "sequelize",
        "findOrCreate()",
        PG,
        "schema changes are not allowed",
        "It creates a function in `pg_temp`. Use `findCreateFind()`",
    ),
]


def version(client):
    if client.language not in PINS:
        return "the system's"
    name, prefix = PINS[client.language]
    pins = (HERE / client.language / name).read_text()
    return re.search(prefix.format(re.escape(client.package)) + r"([\w.]+)", pins)[1]


def tables():
    def row(*cells):
        return "| " + " | ".join(cells) + " |"

    def result(client, server):
        if server not in client.servers:
            return "–"
        refused = sum(r.client == client.name and server in r.servers for r in REFUSALS)
        return f"works; {refused} refused" if refused else "works"

    titles = {client.name: client.title for client in CLIENTS}
    return "\n".join(
        [
            row("Client", "Version", *SERVERS.values(), "Notes"),
            "|---" * (3 + len(SERVERS)) + "|",
            *(row(c.title, version(c), *(result(c, s) for s in SERVERS), c.covers) for c in CLIENTS),
            "",
            "## Refused in a global transaction",
            "",
            row("Client", "Call", "Servers", "The error says", "What to do"),
            "|---" * 5 + "|",
            *(
                row(titles[r.client], f"`{r.step}`", ", ".join(SERVERS[s] for s in r.servers), r.message, r.advice)
                for r in REFUSALS
            ),
            "",
        ]
    )


def check_page(write=False):
    page = PAGE.read_text()
    wanted = page[: page.index("| Client |")] + tables()
    if write:
        PAGE.write_text(wanted)
    elif page != wanted:
        sys.exit(f"{PAGE} is out of date: run {__file__} --write")


if __name__ == "__main__":
    check_page(sys.argv[1:] == ["--write"])
