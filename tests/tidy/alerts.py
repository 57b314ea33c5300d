#!/usr/bin/env python3
"""Runs the alert rules through `promtool test rules`.

usage: alerts.py SOURCE_DIR

Each scenario has a sample a minute, and names every alert that fires at any time in it.
Its series are in promtool's notation. Every rule must fire in some scenario.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from libraries import yaml  # noqa: E402

RULES = Path(sys.argv[1], "packaging/prometheus/alerts.yml").resolve()
MINUTES = 75
RISING = f"0+60x{MINUTES}"


def steps(*changes):
    """A value, and then pairs of a minute and the value from then on. None is a failed scrape."""
    starts, values = (0, *changes[1::2], MINUTES + 1), changes[::2]
    return " ".join(
        "stale" if value is None else str(value)
        for value, start, end in zip(values, starts, starts[1:], strict=False)
        for _ in range(start, end)
    )


def target(instance, series, labels='job="treaty"'):
    result = {}
    for selector, values in series.items():
        name, _, own = selector.rstrip("}").partition("{")
        result[f'{name}{{{labels},instance="{instance}",{own}}}'] = values
    return result


def histogram(name, fast, total):
    return {f'{name}_bucket{{le="{le}"}}': values for le, values in (("0.01", fast), ("5", total), ("+Inf", total))}


# For each alert, the metric that fires it: a gauge with its bad value, a counter or a histogram.
GAUGES = {
    "TreatyOnHold": ("treaty_hold", 1),
    "TreatyTransactionHangs": ('treaty_transactions_hung{status="RollbackFailed"}', 1),
    "TreatyTransactionStopped": ('treaty_transactions_hung{status="StopCommitOrCommitRetry"}', 1),
    "TreatyDecisionNotCarriedOut": ("treaty_transaction_oldest_decided_seconds", 400),
    "TreatyTransactionIsOld": ('treaty_transactions_older{seconds="3600"}', 1),
    "TreatyResourceUnserved": ("treaty_resources_unserved", 1),
    "TreatyOrphanedBranches": ("treaty_orphaned_branches", 1),
    "TreatyAgentsSilent": ("treaty_agents_silent", 1),
    "TreatyDeadLetters": ("treaty_dead_letters", 1),
    "TreatyBacklogHigh": ("treaty_backlog_usage_ratio", 0.6),
    "TreatyStoreCheckpointFails": ("treaty_store_checkpoint_failing", 1),
    "TreatyLockWaiters": ("treaty_lock_waiters", 200),
}
COUNTERS = {
    "TreatyWebhookFailed": "treaty_webhook_failed_total",
    "TreatySpansLost": "treaty_spans_lost_total",
    "TreatyRefuses": 'treaty_replies_total{error="limit reached"}',
    "TreatyHttpConnectionsAtLimit": "treaty_http_evicted_total",
    "TreatyAgentsRefused": 'treaty_door_refused_total{door="agents"}',
}
HISTOGRAMS = {"TreatyStoreSyncSlow": "treaty_store_sync_seconds", "TreatyLoopStalls": "treaty_loop_turn_seconds"}
IDLE = {"up": steps(1), "treaty_agents": steps(2)}
IDLE |= {gauge: steps(0) for gauge, _ in GAUGES.values()} | dict.fromkeys(COUNTERS.values(), steps(7))
for metric in HISTOGRAMS.values():
    IDLE |= histogram(metric, steps(5), steps(9))

# A node's treaty_group_leader and treaty_agents.
LEADS, DESERTED, STANDBY, DOWN = (1, 2), (1, 0), (0, 0), (None, None)


def node(instance, *roles, namespace="shop", **gauges):
    """`roles` are as the arguments of steps()."""

    def series(of_role):
        return steps(*(item if isinstance(item, int) else of_role(item) for item in roles))

    own = {
        "up": series(lambda role: int(role != DOWN)),
        "treaty_group_leader": series(lambda role: role[0]),
        "treaty_agents": series(lambda role: role[1]),
    }
    for name, value in ({"nodes": 3, "replicated": 1, "replica_wait_seconds": 0} | gauges).items():
        own["treaty_group_" + name] = series(lambda role, value=value: None if role == DOWN else value)
    return target(instance, own, f'job="treaty",namespace="{namespace}"')


def agent(instance, runs, connected=None):
    database = '{server="db:5432",database="shop"}'
    series = {
        "treaty_proxy_database_served" + database: runs,
        "treaty_proxy_database_reachable" + database: runs,
        "treaty_proxy_coordinator_connected": connected or runs,
    }
    return target(instance, series, 'job="agents"')


def vacuum(instance, dead_rows, blocker="replication slot old", age=None):
    database = 'server="db:5432",database="shop"'
    series = {
        f'treaty_proxy_oldest_snapshot_age_transactions{{{database},blocker="{blocker}"}}': age or steps(50000),
        f'treaty_proxy_table_dead_rows{{{database},table="treaty_at.change"}}': dead_rows,
    }
    return target(instance, series, 'job="agents"')


def alone(changes):
    return target("solo", IDLE | changes)


def incident(cause):
    return alone({f'treaty_incident_transactions{{cause="{cause}",resource="shop"}}': steps(None, 5, 1)})


SCENARIOS = [
    ("an idle hour", alone({}) | agent("x", steps(1))),
    ("an idle hour of a cluster", node("a", LEADS) | node("b", STANDBY)),
    ("services that use only HTTP", alone({"treaty_agents": steps(0)}) | node("a", DESERTED)),
    ("a leader move", node("a", LEADS, 5, STANDBY) | node("b", STANDBY, 5, DESERTED, 6, LEADS)),
    (
        "a rolling upgrade, in which each node is down for three minutes",
        node("a", LEADS, 10, STANDBY, 12, DOWN, 15, STANDBY)
        | node("b", STANDBY, 5, DOWN, 8, STANDBY, 11, LEADS)
        | agent("old", steps(1, 20, None), steps(1, 10, 0, 11, 1, 20, None))
        | agent("new", steps(None, 21, 1)),
    ),
    ("a restart resets the counters", alone(dict.fromkeys(COUNTERS.values(), steps(7, 5, None, 6, 0)))),
    ("an operator's pause", incident("paused")),
    ("a long drain", incident("drain"), "TreatyIncident"),
    ("an agent's failing duty", incident("failing_agents"), "TreatyIncident"),
    ("a single treatyd loses its agents", alone({"treaty_agents": steps(2, 5, 0)}), "TreatyNoAgents"),
    ("the leader loses its agents", node("a", LEADS, 5, DESERTED) | node("b", STANDBY), "TreatyNoAgents"),
    ("no agent follows a move", node("a", LEADS, 5, STANDBY) | node("b", STANDBY, 5, DESERTED), "TreatyNoAgents"),
    ("a single treatyd stops", alone({"up": steps(1, 5, 0)}) | node("a", LEADS), "TreatyDown"),
    ("a standby stays down", node("a", LEADS) | node("b", STANDBY, 5, DOWN), "TreatyNodeDown"),
    ("a cluster stops beside another", node("a", LEADS, 5, DOWN) | node("b", LEADS, namespace="test"), "TreatyDown"),
    (
        "no node takes over",
        node("a", LEADS, 5, STANDBY) | node("b", LEADS, namespace="test"),
        "TreatyGroupHasNoLeader",
    ),
    ("one node is left", node("a", LEADS, nodes=1), "TreatyGroupIsAlone"),
    ("the replica hangs", node("a", LEADS, replica_wait_seconds=5), "TreatyGroupWaitsForReplica"),
    ("there is no replica", node("a", LEADS, replicated=0), "TreatyGroupStoreNotReplicated"),
    ("a clock is wrong", node("a", LEADS, clock_skew_seconds=5), "TreatyGroupClockSkew"),
    ("a database's only agent stops", agent("x", steps(1, 5, None)), "TreatyDatabaseWithoutAgent"),
    ("a stale slot, and a lost sample", vacuum("x", steps(200000, 8, None, 9, 200000)), "TreatyVacuumBlocked"),
    ("a stale slot beside an idle database", vacuum("x", steps(900))),
    ("a short dump", vacuum("x", steps(200000), "session 7", steps(50000, 6, None))),
    ("dead rows between two vacuums", vacuum("x", steps(200000), "", steps(30))),
    ("every gauge is bad", alone({gauge: steps(0, 5, bad) for gauge, bad in GAUGES.values()}), *GAUGES),
    ("every error counter rises", alone(dict.fromkeys(COUNTERS.values(), RISING)), *COUNTERS),
    *((name, alone(histogram(name, steps(0), RISING)), alert) for alert, name in HISTOGRAMS.items()),
]


def unit_test(name, series, *alerts):
    return {
        "name": name,
        "interval": "1m",
        "input_series": [{"series": selector, "values": values} for selector, values in series.items()],
        "promql_expr_test": [
            {
                # promtool reports a failure by its expression, so the comment names the scenario.
                "expr": f'max by (alertname) (max_over_time(ALERTS{{alertstate="firing"}}[2h])) # {name}',
                "eval_time": f"{16 if len(alerts) == 1 else MINUTES}m",  # enough for a single fault
                "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
            }
        ],
    }


def lasting_test():
    """After more than an hour one alert has ended. The other fires once for all agents, and names its cause."""
    series = agent("x", steps(1, 5, None)) | vacuum("y", steps(200000)) | vacuum("z", steps(200000))
    firing = '{alertname="TreatyVacuumBlocked",blocker="replication slot old"}'
    query = {
        "expr": 'count by (alertname, blocker) (ALERTS{alertstate="firing"})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": [{"labels": firing, "value": 1}],
    }
    return unit_test("lasting faults", series) | {"promql_expr_test": [query]}


def quick_test(name, series, minutes, *alerts):
    """With a sample and an evaluation every 15 s. A fault begins in the fifth minute."""
    test = unit_test(name, series, *alerts) | {"interval": "15s"}
    test["promql_expr_test"][0]["eval_time"] = f"{minutes}m"
    return test


def samples(before, *cycle, once=False):
    """Five minutes of one value, and then the cycle: again and again, or with `once` its last value."""
    rest = [*cycle, *cycle[-1:] * 40] if once else [*cycle] * 40
    return " ".join("stale" if value is None else str(value) for value in [before] * 20 + rest[:40])


def failover(instance, led, *ages, once=False):
    """An age is that of the node's failover, or "standby", "heir" after a transfer, or None while it is down."""
    leads = (None if age is None else int(age != "standby") for age in ages)
    series = {
        "up": samples(1, *(int(age is not None) for age in ages), once=once),
        "treaty_uptime_seconds": samples(900, *(age and 5 for age in ages), once=once),
        "treaty_group_leader": samples(int(led), *leads, once=once),
        "treaty_group_failover_age_seconds": samples(0, *(0 if isinstance(a, str) else a for a in ages), once=once),
    }
    return target(instance, series, 'job="treaty",namespace="shop"')


def restarts(*uptimes, once=False):
    up = (int(uptime is not None) for uptime in uptimes)
    return target(
        "solo", {"up": samples(1, *up, once=once), "treaty_uptime_seconds": samples(900, *uptimes, once=once)}
    )


def checkpoints(instance, *failing, once=False):
    return target(instance, {"treaty_store_checkpoint_failing": samples(0, *failing, once=once)})


FAILS, WAITS = "TreatyKeepsFailing", "standby"
QUICK_SCENARIOS = [
    ("each scrape finds a new leader", failover("a", True, WAITS, 2) | failover("b", False, 3, WAITS), 7, FAILS),
    ("a leader now and then", failover("a", True, None, None, 1, None) | failover("b", False, WAITS, None), 7, FAILS),
    ("each leader lasts 40 s", failover("a", True, WAITS, 10, 25, 40) | failover("b", False, WAITS), 7, FAILS),
    ("a single treatyd keeps exiting", restarts(None, 2, 1, None, 9), 7, FAILS),
    (
        "one failover",
        failover("a", True, None, WAITS, once=True) | failover("b", False, WAITS, 8, 23, 38, 53, once=True),
        14,
    ),
    ("leaders resign in turn", failover("a", True, WAITS, "heir") | failover("b", False, "heir", WAITS), 14),
    (
        "no leader can checkpoint",
        checkpoints("a", 1, 0, 0, 0) | checkpoints("b", 0, 0, 1, 0),
        7,
        "TreatyStoreCheckpointFails",
    ),
    ("one checkpoint fails", checkpoints("a", 1, 0, once=True), 14),
    ("one restart", restarts(None, 5, 20, 35, 50, once=True), 14),
    ("a single treatyd stays down", restarts(None), 14, "TreatyDown"),
]


def main():
    rules = {rule["alert"] for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]}
    if untested := rules - {alert for scenario in SCENARIOS for alert in scenario[2:]} - {FAILS}:
        sys.exit(f"no scenario fires {sorted(untested)}")
    slow = [*(unit_test(*scenario) for scenario in SCENARIOS), lasting_test()]
    for interval, tests in ("1m", slow), ("15s", [quick_test(*scenario) for scenario in QUICK_SCENARIOS]):
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
            json.dump({"rule_files": [str(RULES)], "evaluation_interval": interval, "tests": tests}, file)
            file.flush()
            if status := subprocess.run(["promtool", "test", "rules", file.name], check=False).returncode:
                sys.exit(status)


if __name__ == "__main__":
    main()
