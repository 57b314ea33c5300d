"""A new database with Seata's table undo_log, on a PostgreSQL or MariaDB server."""

import subprocess
from urllib.parse import urlsplit

from fixture import check

UNDO_LOG = """
CREATE TABLE undo_log (
  id int, branch_id bigint NOT NULL, xid varchar(128) NOT NULL, context varchar(128) NOT NULL,
  rollback_info %s NOT NULL, log_status int NOT NULL, log_created %s NOT NULL,
  log_modified %s NOT NULL, UNIQUE (xid, branch_id))"""


class Database:
    def __init__(self, server, name):
        self.dsn, self.kind = server, urlsplit(server).scheme
        self.sql("CREATE DATABASE " + name)
        self.dsn = urlsplit(server)._replace(path="/" + name).geturl()
        if self.kind == "postgresql":
            self.sql("CREATE SEQUENCE undo_log_id_seq")
        self.sql(
            UNDO_LOG
            % (
                ("longblob", "datetime(6)", "datetime(6)")
                if self.kind == "mysql"
                else ("bytea", "timestamp(0)", "timestamp(0)")
            )
        )

    def sql(self, text):
        url = urlsplit(self.dsn)
        command = ["psql", "-qAtX", "-F", "\t", "-v", "ON_ERROR_STOP=1", self.dsn]
        if self.kind == "mysql":
            command = [
                "mariadb",
                "--no-defaults",
                "-N",
                "--default-character-set=utf8mb4",
                "-h",
                url.hostname,
                "-P",
                str(url.port),
                "-u" + url.username,
                "-p" + url.password,
                url.path[1:],
            ]
        done = subprocess.run(
            command, input=text, capture_output=True, check=False, encoding="utf-8", errors="backslashreplace"
        )
        check(text, done.returncode == 0, done.stderr)
        return done.stdout.strip()
