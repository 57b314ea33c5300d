"""The slow tests that a change to the product's code selects, whatever their share.

Each folder has its cheapest tests that would show a wrong result. Its other tests still wait for their share.
"""

import re

# A path's prefix, and a pattern for the names of its tests.
AREAS = {
    "brokers/": r"live/(relay|relay_nats|consume|consume_loss)_test|live/redis_single",
    "capture/": r"live/capture_(twins|hook|undo|deadlocks)",
    "clients/go/": r"clients/(safe_default_go|go_bare|go_pgbouncer)",
    "clients/java/": r"clients/(safe_default_java|java_bare|java_pgbouncer)",
    "clients/python/": r"clients/(safe_default_python|python_bare|python_pgbouncer)",
    "clients/typescript/": r"clients/(safe_default_typescript|typescript_bare|typescript_pgbouncer)",
    "proxy/": r"live/(safe_defaults|proxy_(pg|mysql|strict|run))|random/proxy-(mariadb|postgresql)",
    "rm-agent/at/": r"live/at_(strict|undo|lock|locking_read)_test|random/(mariadb|postgresql|sqlite)",
    "rm-agent/at/capture/": r"live/capture_(undo|reads)|random/capture-proxy",
    "rm-agent/at/mysql/": r"live/proxy_wait_keys|isolation/anomalies_mysql",
    "rm-agent/barrier/": r"live/barrier(_claim|_result)?_test",
    "rm-agent/calls/": r"clients/c_and_go|live/cxx_service",
    "rm-agent/db/": r"live/db_(catalog|errors|values)_test",
    "rm-agent/identity/": r"live/failover_cases",
    "rm-agent/msg/": r"live/msg_(later_|payload_)?test",
    "rm-agent/xa/": r"live/xa_(my|pg)_test",
    "sqlparse/": r"conformance/sqlite|random/(mariadb|postgresql)",
    "tc/cli/": r"live/cli_(operate|select|store)",
    "tc/cli/doctor/": r"mysql/cli_doctor",
    "tc/cli/mysql/": r"(live|mysql)/proxy_roles_my|live/proxy_unconverted_my",
    "tc/console/": r"console/(code|on_call)",
    "tc/core/deadlock/": r"live/capture_deadlocks",
    "tc/door/seata/": r"live/seata_(test|hashed_keys)",
    "tc/host/group/": r"live/cluster_pg|live/partition_test",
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
