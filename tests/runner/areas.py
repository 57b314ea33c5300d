"""The slow tests that a change to the product's code selects, whatever their share.

Each folder has its cheapest tests that would show a wrong result. Its other tests still wait for their share.
A file also selects the tests of the folders above it. runner_test.py fails if a product's file selects none.
"""

import re

# A path's prefix, and a pattern for the names of its tests.
AREAS = {
    "base/": r"live/(treatyd_test|at_program_test|http_money)",
    "base/conf/": r"live/(first_run|proxy_environment)",
    "base/myclient/": r"live/(db_errors|store_my_crash)_test",
    "base/net/": r"live/(agent_tls_test|agents_tls)",
    "base/sidecar/": r"live/orchestrated",
    "base/wire/": r"live/(protocol_docs|agent_test|seata_test)",
    "brokers/": r"live/(relay|relay_nats|consume|consume_loss)_test|live/redis_single",
    "capture/": r"live/capture_(twins|hook|undo|deadlocks)",
    "clients/go/": r"clients/(safe_default_go|go_bare|go_pgbouncer)",
    "clients/java/": r"clients/(safe_default_java|java_bare|java_pgbouncer)",
    "clients/python/": r"clients/(safe_default_python|python_bare|python_pgbouncer)",
    "clients/typescript/": r"clients/(safe_default_typescript|typescript_bare|typescript_pgbouncer)",
    "proxy/": r"live/(safe_defaults|proxy_(pg|mysql|strict|run))|random/proxy-(mariadb|postgresql)",
    "rm-agent/": r"live/(agent_test|at_program_test|fault_coordinator_test)",
    "rm-agent/at/": r"live/at_(strict|undo|lock|locking_read)_test|random/(mariadb|postgresql|sqlite)",
    "rm-agent/at/capture/": r"live/capture_(undo|reads)|random/capture-proxy",
    "rm-agent/at/mysql/": r"live/proxy_wait_keys|isolation/anomalies_mysql",
    "rm-agent/barrier/": r"live/barrier(_claim|_result)?_test",
    "rm-agent/calls/": r"clients/c_and_go|live/cxx_service",
    "rm-agent/db/": r"live/db_(catalog|errors|values)_test",
    "rm-agent/identity/": r"live/failover_cases",
    "rm-agent/listed/": r"live/proxy_unconverted_my",
    "rm-agent/msg/": r"live/msg_(later_|payload_)?test",
    "rm-agent/saga/": r"live/saga_answer_test",
    "rm-agent/xa/": r"live/xa_(my|pg)_test",
    "sqlparse/": r"conformance/sqlite|random/(mariadb|postgresql)",
    "tc/auth/": r"live/(credentials|key_test|keyless|login|permissions)",
    "tc/cli/": r"live/cli_(operate|select|store)",
    "tc/cli/doctor/": r"mysql/cli_doctor",
    "tc/cli/mysql/": r"(live|mysql)/proxy_roles_my|live/proxy_unconverted_my",
    "tc/console/": r"console/(code|on_call)",
    "tc/core/": r"live/(fault_coordinator_test|http_money|operator_actions|recall)",
    "tc/core/deadlock/": r"live/capture_deadlocks",
    "tc/door/": r"live/(treatyd_test|keyless|permissions)",
    "tc/door/caller/": r"live/(http_participant|msg_url)_test",
    "tc/door/http/": r"live/http_(abuse|docs|money|repeat)|live/openapi",
    "tc/door/seata/": r"live/seata_(test|hashed_keys)",
    "tc/host/": r"live/(treatyd_test|restore_test|first_run|hold)",
    "tc/host/group/": r"live/cluster_pg|live/partition_test",
    "tc/host/oidc/": r"console/(sso|id_token)|live/login",
    "tc/host/registry/": r"live/registry",
    "tc/host/secret/": r"live/(credentials|login)",
    "tc/host/telemetry/": r"live/(incidents|metrics|traces|webhook)",
    "tc/saga/": r"conformance/saga.*|live/saga_(code|http|repeat)",
    "tc/store/": r"live/store_(\d_.*|copy|pg_crash_test)",
    "undo/": r"live/at_(types|undo)_test|random/(mariadb|postgresql|sqlite)",
}


def selects(changed_files, name):
    code = [file for file in changed_files if not file.endswith(".md")]
    return any(
        re.fullmatch(pattern, name) and any(file.startswith(prefix) for file in code)
        for prefix, pattern in AREAS.items()
    )
