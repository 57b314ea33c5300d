"""What a service needs from its environment and its database."""

import json
from itertools import product
from pathlib import Path
from unittest.mock import ANY

from cases import Service, adapter_case, block, case, insert, outside, runs_in, same, sql, unique
from escape_cases import in_block, is_refusal, publish
from queue_cases import service_with


def check_is_safe(s: Service) -> None:
    """A block reaches the coordinator, needs a receipt, and refuses work that would escape."""
    (xid,) = s.run(block())
    same(s.tc.outcome(xid), "Committed")
    error = in_block(s, {"do": "call", "url": s.world.peer.on(lambda _: (200, {}, b"{}")), "body": {}})
    assert error and "without a receipt" in error["text"], error
    assert is_refusal(in_block(s, publish(s, unique())))


@case
def setup_with_treaty_server_alone_is_safe(s: Service) -> None:
    env = {"TREATY_SERVER": s.tc.url, "TREATY_COORDINATOR_URL": None}
    with service_with(s, "server", env) as service:
        check_is_safe(service)


@case
def setup_prefers_treaty_coordinator_url_to_treaty_server(s: Service) -> None:
    with service_with(s, "both", {"TREATY_SERVER": s.world.nowhere}) as service:
        check_is_safe(service)
        assert "TREATY_SERVER" not in service.process.log_text(), service.process.tail()


@case
def setup_prefers_an_option_to_both_variables(s: Service) -> None:
    env: dict[str, str | None] = dict.fromkeys(["TREATY_SERVER", "TREATY_COORDINATOR_URL"], s.world.nowhere)
    options = {"coordinator_url": [s.tc.url]}
    if s.language == "java":
        env["SPRING_APPLICATION_JSON"], options = json.dumps({"treaty.coordinator-url": s.tc.url}), {}
    with service_with(s, "option", env) as service:
        (xid,) = service.run(block(), **options)
    same(s.tc.outcome(xid), "Committed")


@runs_in("direct")
def setup_with_functions_below_version_6_is_refused_until_the_install(s: Service) -> None:
    def set_version(number: int | str) -> None:
        s.world.admin(
            f"CREATE OR REPLACE FUNCTION treaty_at.version() RETURNS int LANGUAGE sql STABLE AS 'SELECT {number}'"
        )

    p, ((version,),) = unique(), s.world.admin("SELECT treaty_at.version()")
    writes = [sql(hook, local, insert(p + hook + local)) for hook in s.info["hooks"] for local in ("auto", "commit")]
    set_version(5)
    try:
        with service_with(s, "version", {}) as service:
            for write in writes:
                service.run(block(write), error=ANY)
                assert service.error and "treaty at install" in service.error["text"], (write, service.error)
            same(s.world.admin(f"SELECT id FROM items WHERE id LIKE '{p}%'"), [])
            set_version(version)
            for write in writes:
                service.run(block(write))
    finally:
        set_version(version)
    same(len(s.world.admin(f"SELECT id FROM items WHERE id LIKE '{p}%'")), len(writes))


@adapter_case
def setup_with_a_mysql_replica_passes_only_statements_outside_blocks(s: Service) -> None:
    hooks, admin = [hook for hook, db in s.info["hooks"].items() if db == "mysql"], s.world.sql["mysql"]
    if not hooks:
        return
    read = "SELECT count(*) FROM items"
    admin("SET GLOBAL read_only = ON")
    try:
        with service_with(s, "replica", {"MYSQL_PROXY_URL": s.world.urls["mysql"]}) as other:
            for hook, local in product(hooks, ("auto", "commit")):
                other.run(sql(hook, local, read, read))
                other.run(block(sql(hook, local, read)), error=ANY)
                assert "read on the primary" in other.error["text"], (hook, other.error)
                other.run(block(outside(sql(hook, local, read))))
            admin("SET GLOBAL read_only = OFF")  # a promotion leaves the connections open
            for hook in hooks:
                item = unique()
                other.run(outside(sql(hook, "auto", insert(item))), error=ANY)
                assert "connect through treaty-proxy" in other.error["text"], (hook, other.error)
                same(s.items(hook, item), set())
    finally:
        admin("SET GLOBAL read_only = OFF")


@case
def setup_with_a_token_file_in_utf16_names_the_encoding(s: Service) -> None:
    path = Path(s.world.service_env()["TREATY_TOKEN_FILE"])
    token = path.read_text()
    path.write_text(token, "utf-16")  # as Windows PowerShell saves it
    try:
        s.run(block(), error=ANY, retry_ms=1)
    finally:
        path.write_text(token)
    assert "is UTF-16" in s.error["text"], s.error
