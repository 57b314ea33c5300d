# Alerting rules for Treaty. docs/operate/monitoring.md explains the setup,
# docs/reference/metrics.md the metrics, docs/operate/runbook.md the remedies.
# The thresholds assume transactions that last seconds; raise them if yours
# run longer. Give each cluster its own job or namespace.
groups:
  - name: treaty
    rules:
      # A node of a cluster that still has a leader is left to TreatyNodeDown.
      - alert: TreatyDown
        expr: >-
          up{job="treaty"} == 0 unless on (job, instance)
          (max_over_time(treaty_group_leader[1d]) and on (job, namespace) treaty_group_leader == 1)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: treatyd on {{ $labels.instance }} is down
          description: >-
            No transaction can start and phase two is paused; no data is lost.
            Check `systemctl status treatyd` and the log, then start it.

      - alert: TreatyNodeDown
        expr: up{job="treaty"} == 0 and on (job, namespace) treaty_group_leader == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: the cluster node {{ $labels.instance }} is down
          description: >-
            Another node leads, so transactions go on. Check this node's log,
            then start it.

      - alert: TreatyOnHold
        expr: treaty_hold > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: treatyd on {{ $labels.instance }} is on hold after a restore
          description: >-
            No transaction can start. `treaty hold` lists the transactions in
            doubt; decide them, then run `treaty hold release`. See
            docs/operate/backup.md.

      # The rules below it report most of the same faults without naming the
      # resource. Drop or inhibit them if you want one page for each cause.
      - alert: TreatyIncident
        expr: treaty_incident_transactions{cause!~"paused|backlog"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Incident {{ $labels.cause }} {{ $labels.resource }}: {{ $value }} affected"
          description: >-
            `treaty incidents` gives the last error and the command that suits
            the cause. See docs/operate/monitoring.md.

      - alert: TreatyTransactionHangs
        expr: sum by (instance) (treaty_transactions_hung{status!~"Stop.*"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} transactions need an operator"
          description: >-
            `treaty tx list --hung` lists them. `treaty tx show XID` gives the
            cause and each branch's last error. See docs/operate/runbook.md.

      - alert: TreatyTransactionStopped
        expr: sum by (instance) (treaty_transactions_hung{status=~"Stop.*"}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} transactions are paused by an operator"
          description: >-
            They keep their locks until `treaty tx resume`. `treaty tx show XID`
            shows the operator and the reason.

      - alert: TreatyDecisionNotCarriedOut
        expr: treaty_transaction_oldest_decided_seconds > 300
        for: 1m
        labels: {severity: page}
        annotations:
          summary: phase two has been pending for {{ $value | humanizeDuration }}
          description: >-
            A participant is unresponsive or keeps failing. treatyd retries
            automatically; `treaty tx list --late` lists the overdue
            transactions.

      - alert: TreatyTransactionIsOld
        expr: sum by (instance) (treaty_transactions_older{seconds="3600"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} transactions have been active for over an hour"
          description: >-
            This can be normal for sagas and delayed messages, but not for plain
            transactions. `treaty tx list` shows the oldest first.

      - alert: TreatyResourceUnserved
        expr: treaty_resources_unserved > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} resources have pending tasks and no agent connected"
          description: >-
            The services that own them are down or cannot reach the agent
            listener. `treaty agent list` shows the resources.

      # From the metrics of proxies and of `treaty agent`. It needs no waiting transaction.
      - alert: TreatyDatabaseWithoutAgent
        expr: >-
          max by (server, database) (max_over_time(treaty_proxy_database_served[1h]))
          unless on (server, database)
          (treaty_proxy_database_reachable == 1 and on (job, instance) treaty_proxy_coordinator_connected == 1)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "no agent can run phase two for {{ $labels.database }} at {{ $labels.server }}"
          description: >-
            Rollbacks wait, and under capture so do writers of committed rows.
            Start `treaty agent` for this database, or read its /readyz.
            The alert ends an hour after the last agent's metrics, even if none
            is back. `treaty at check` tells whether one runs.

      # Raise `for` above the duration of your nightly dump, if the database copes with that.
      - alert: TreatyVacuumBlocked
        expr: >-
          max by (server, database, blocker)
          (max_over_time(treaty_proxy_oldest_snapshot_age_transactions{blocker!=""}[2m]))
          and on (server, database) max_over_time(treaty_proxy_table_dead_rows[2m]) > 100000
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.blocker }} holds vacuum back in {{ $labels.database }} at {{ $labels.server }}"
          description: >-
            Treaty's tables grow, and hot rows get slower, until it ends.
            `treaty at check` has the remedy; see docs/operate/databases.md.

      - alert: TreatyOrphanedBranches
        expr: treaty_orphaned_branches > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} XA or captured branches are orphaned"
          description: >-
            They hold their database locks until an operator commits or rolls
            them back. `treaty status` lists them, and says why.

      - alert: TreatyAgentsSilent
        expr: treaty_agents_silent > 0 or treaty_http_participants_silent > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} participants are unresponsive"
          description: >-
            Their commands time out. Check their logs and databases. treatyd
            sends them one command at a time until they respond.

      # A standby has no agents, and a new leader should get those of the former one.
      - alert: TreatyNoAgents
        expr: >-
          (treaty_agents == 0 and max_over_time(treaty_agents[1h]) > 0 unless treaty_group_leader)
          or (treaty_agents == 0 and treaty_group_leader == 1
          and on (job, namespace) max_over_time(treaty_agents[1h]) > 0)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: all agents have disconnected
          description: >-
            Agents were connected within the last hour. Check the network,
            firewalls, and the agents' keys and certificates.

      - alert: TreatyDeadLetters
        expr: treaty_dead_letters > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} dead letters need an operator"
          description: >-
            `treaty message dead` lists them with the consumers' last errors.
            Fix the cause, then run `treaty message replay`.

      - alert: TreatyBacklogHigh
        expr: treaty_backlog_usage_ratio >= 0.5
        for: 1m
        labels: {severity: page}
        annotations:
          summary: a target's backlog is at {{ $value | humanizePercentage }} of its limit
          description: >-
            At the limit, sends to that target are refused. treatyd's log names
            it; check its consumer, relay or broker. See docs/operate/runbook.md.

      - alert: TreatyStoreCheckpointFails
        expr: max by (job, namespace) (max_over_time(treaty_store_checkpoint_failing[45s])) > 0
        for: 75s
        labels: {severity: page}
        annotations:
          summary: treatyd cannot write the tables of its store
          description: >-
            Transactions go on until the unwritten batches reach their limit; no
            data is lost. The leader's log has the database's error.

      - alert: TreatyStoreSyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le)
          (rate(treaty_store_sync_seconds_bucket[5m]))) > 0.05
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: p99 fsync latency is {{ $value | humanizeDuration }}
          description: >-
            Branch registrations and commit decisions wait for fsync. Look for
            other processes that write to the disk of treatyd's data directory.

      - alert: TreatyLoopStalls
        expr: >-
          histogram_quantile(0.99, sum by (instance, le)
          (rate(treaty_loop_turn_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: p99 event loop iteration takes {{ $value | humanizeDuration }}
          description: >-
            One thread serves all requests, so long iterations delay every
            client. The usual causes are overload and a slow disk (see
            TreatyStoreSyncSlow).

      - alert: TreatyLockWaiters
        expr: treaty_lock_waiters > 100
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} requests are waiting for global locks"
          description: >-
            A row is hot, or a slow transaction holds many locks. See `treaty
            lock waits`, and the oldest transactions in `treaty tx list`.

      - alert: TreatyWebhookFailed
        expr: increase(treaty_webhook_failed_total[1h]) > 0
        for: 0m
        labels: {severity: page}
        annotations:
          summary: a webhook alert could not be delivered
          description: >-
            The receiver at webhook_url did not accept it within webhook_keep.
            Run `treaty webhook test`, then `treaty tx list --hung` and `treaty
            tx list --late`. See docs/operate/monitoring.md.

      - alert: TreatySpansLost
        expr: rate(treaty_spans_lost_total[10m]) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: trace spans are being dropped
          description: >-
            The collector at otlp_url is down or too slow, or active
            transactions exceed otlp_transactions_max. Transactions are not
            affected. See docs/operate/monitoring.md.

      - alert: TreatyRefuses
        expr: >-
          sum by (instance)
          (rate(treaty_replies_total{error=~"limit reached|out of memory"}[5m]))
          > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: treatyd is rejecting requests at a resource limit
          description: >-
            A limit in treaty.conf(5) is reached, or treatyd is out of memory.
            The log and the error responses name the limit.

      - alert: TreatyHttpConnectionsAtLimit
        expr: increase(treaty_http_evicted_total[5m]) > 0 or increase(treaty_http_overloaded_total[5m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: treatyd is at http_connections_max
          description: >-
            treatyd closes idle HTTP connections, and refuses requests while none
            is idle. Raise http_connections_max, or the limit on open files if
            the log names it.

      - alert: TreatyAgentsRefused
        expr: increase(treaty_door_refused_total{door=~"agents|seata"}[5m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: treatyd refuses agents' connections
          description: >-
            The log says why. At a limit, raise connections_max and peers_max,
            or the limit on open files.

      - alert: TreatyGroupHasNoLeader
        expr: sum by (job, namespace) (treaty_group_leader) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: the cluster has no leader
          description: >-
            No transaction can start and phase two is paused; no data is lost.
            Run `treaty group` and read each node's log for the reason that it
            cannot take over. Usually the store is unreachable.

      # treatyd exits when its store fails, and its successor may work for some
      # seconds. That would reset the timers of the two rules for an outage.
      - alert: TreatyKeepsFailing
        expr: >-
          (group by (job, namespace) (max_over_time(treaty_group_leader[2m]))
          unless on (job, namespace)
          (treaty_group_leader == 1 unless treaty_group_failover_age_seconds > 0 < 45)
          or
          (group by (job, namespace, instance) (max_over_time(treaty_uptime_seconds[2m]))
          unless on (job, namespace, instance)
          (treaty_uptime_seconds >= 45 or max_over_time(treaty_group_leader[2m]))
          and on (job, namespace, instance) up))
          unless on (job, namespace) ALERTS{alertname=~"TreatyDown|TreatyGroupHasNoLeader",alertstate="firing"}
        for: 90s
        labels: {severity: page}
        annotations:
          summary: no treatyd has kept working for 45 seconds
          description: >-
            Each leader or restart fails again, usually because the store cannot
            write. No data is lost. Read the last lines of each node's log, and
            see "Store failure" in docs/operate/runbook.md.

      - alert: TreatyGroupIsAlone
        expr: max by (job, namespace) (treaty_group_nodes) < 2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: only one cluster node is up
          description: >-
            Failover is not possible if it fails. `treaty group` shows the
            unresponsive nodes and when they were last seen.

      - alert: TreatyGroupWaitsForReplica
        expr: max by (job, namespace) (treaty_group_replica_wait_seconds) > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: the cluster's store is waiting for a synchronous replica
          description: >-
            No transaction can start and phase two is paused; no data is lost.
            Bring the replica back, or stop the primary and promote the replica.

      - alert: TreatyGroupClockSkew
        expr: treaty_group_clock_skew_seconds > 2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: a node's clock differs from the database's
          description: >-
            Delays and timeouts follow the database's clock. Check time
            synchronization on the node and on the database servers.

      - alert: TreatyGroupStoreNotReplicated
        expr: max by (job, namespace) (treaty_group_replicated) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: the cluster's store has no synchronous replica
          description: >-
            A database failover would lose the most recent acknowledged writes.
            See docs/operate/high-availability.md.
