"""Runs plpgsql_check on capture's functions, for lint.py.

PostgreSQL parses a function's statements only when they first run, so a misspelt column on a rare path passes an install.
This installs capture on a server of its own, and has plpgsql_check plan every statement of every function.
"""

import json
import re
import subprocess
import tempfile
from pathlib import Path

SERVERS = Path(__file__).resolve().parents[2] / "scripts/servers"
# The tables that the functions name, and that the script does not create. Enrolling generates the functions of a table.
SURROUNDINGS = """
CREATE TABLE parent (id int PRIMARY KEY, name text UNIQUE);
CREATE TABLE sample (id int PRIMARY KEY, parent int REFERENCES parent, login text UNIQUE, lock_version int);
CREATE TABLE undo_log (xid text, branch_id bigint, context text, rollback_info bytea, log_status int);
DO $$ BEGIN
  IF to_regproc('treaty_at.enrol') IS NOT NULL THEN -- this linter's own test has no such function
    PERFORM treaty_at.set_wait_reads(true);
    PERFORM treaty_at.enrol(rel) FROM treaty_at.coverage();
    PERFORM treaty_at.set_internal(true);
  END IF;
END $$;
CREATE TABLE treaty_at.trial (id int PRIMARY KEY, n int); -- as in test_install()
CREATE SCHEMA _timescaledb_catalog CREATE TABLE hypertable (schema_name name, table_name name);
SET allow_system_table_mods = on;
CREATE TABLE pg_catalog.pg_dist_partition (logicalrelid regclass); -- of Citus
"""
# Patterns for "function: message: detail" of the findings that are no faults, each with its reason.
ACCEPTED = [
    # A literal or a setting is text. The assignment converts it by the target type's input function, as a cast would.
    r'\w+: target type is different type than source type: cast "text" value to .*',
    # Capture assigns a call's result to this variable, because that is faster than PERFORM.
    r'\w+: never read variable "ignored": ',
    # Opening the cursor is the function's effect.
    r'shut: never read variable "mark": ',
    # The checker knows no fields of a parameter of type record. A running session still needs this signature.
    r'raise_row_conflict: (record "reasons" is not assigned yet|unused parameter "reasons"): .*',
    # RETURN QUERY EXECUTE fills them.
    r'as_owner: OUT variable "\w+" is maybe unmodified: .*',
]
GENERATOR = "capture/phase_one/row_trigger.sql"
# A trigger's function is checked with a table that has the trigger, and with its transition tables.
CHECK = """
SELECT coalesce(json_agg(finding), '[]') FROM (
  SELECT p.prosrc AS body, coalesce(c.lineno, 1) AS line, concat(p.proname, ': ', c.message, ': ', c.detail) AS text
  FROM pg_proc p
  LEFT JOIN LATERAL (SELECT * FROM pg_trigger WHERE tgfoid = p.oid LIMIT 1) t ON true,
  plpgsql_check_function_tb(
    p.oid, CASE WHEN p.prorettype = 'trigger'::regtype THEN coalesce(t.tgrelid, 'sample'::regclass) ELSE 0 END,
    fatal_errors => false, extra_warnings => true, oldtable => t.tgoldtable, newtable => t.tgnewtable) c
  WHERE p.pronamespace = 'treaty_at'::regnamespace AND p.prolang = (SELECT oid FROM pg_language WHERE lanname = 'plpgsql')
) finding
"""


def psql(dsn: str, script: str) -> subprocess.CompletedProcess[str]:
    command = ["psql", "-qXAt1", "-v", "ON_ERROR_STOP=1", "-f-", dsn]
    return subprocess.run(command, input=script, capture_output=True, text=True, check=False)


def place_of(finding: dict, sources: dict[str, str]) -> tuple[str, int]:
    """The file and the line of a finding. A generated function has none, so this names its generator."""
    for path, text in sources.items():
        if (start := text.find(finding["body"])) >= 0:
            return path, text.count("\n", 0, start) + finding["line"]
    return GENERATOR, 1


def findings(root: str, files: list[str]) -> list[str]:
    """A line for each finding in these files."""
    order = re.findall(r"(?m)^\w.*\.sql$", Path(root, "capture/order.txt").read_text())
    sources = {"capture/" + name: Path(root, "capture", name).read_text() for name in order}
    with tempfile.TemporaryDirectory(prefix="treaty-lint-") as folder:
        try:
            dsn = subprocess.check_output([SERVERS, "start", folder, "postgresql"], text=True).split()[1]
            if (done := psql(dsn, "CREATE EXTENSION plpgsql_check")).returncode:
                return [f"plpgsql_check is missing; run `scripts/setup slow`\n{done.stderr}"]
            if (done := psql(dsn, "\n".join([*sources.values(), SURROUNDINGS]))).returncode:
                return [f"capture does not install:\n{done.stderr}"]
            if (done := psql(dsn, CHECK)).returncode:
                return [f"plpgsql_check fails:\n{done.stderr}"]
        finally:
            subprocess.run([SERVERS, "stop", folder], check=True)
    lines = []
    for finding in json.loads(done.stdout):
        path, line = place_of(finding, sources)
        if path in files and not any(re.fullmatch(pattern, finding["text"]) for pattern in ACCEPTED):
            lines.append(f"{path}:{line}: {finding['text'].removesuffix(': ')}")
    return sorted(lines)
