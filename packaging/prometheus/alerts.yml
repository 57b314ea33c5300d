# Alerts for treatyd; what each metric means is in docs/reference/metrics.md, what to do
# in docs/operate/runbook.md. Thresholds are for a coordinator whose transactions
# take seconds: change those of time if yours take longer.
groups:
  - name: treaty
    rules:
      - alert: TreatyDown
        expr: up{job="treaty"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: treatyd on {{ $labels.instance }} does not answer
          description: >-
            Nothing can begin, and nothing decided goes on. Nothing is lost
            either: start it, see its log and `systemctl status treatyd`.

      - alert: TreatyTransactionHangs
        expr: sum by (instance) (treaty_transactions_hung{status!~"Stop.*"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} transactions wait for an operator"
          description: >-
            `treaty tx list --hung` names them, `treaty tx show XID` says why
            and what the branches' last errors were.

      - alert: TreatyTransactionStopped
        expr: sum by (instance) (treaty_transactions_hung{status=~"Stop.*"}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} transactions are stopped by an operator"
          description: >-
            They keep their locks until somebody goes on: `treaty tx resume`.
            `treaty tx show XID` says who stopped it, and why.

      - alert: TreatyDecisionNotCarriedOut
        expr: treaty_transaction_oldest_decided_seconds > 300
        for: 1m
        labels: {severity: page}
        annotations:
          summary: a decision is {{ $value | humanizeDuration }} old and not carried out everywhere
          description: >-
            A participant does not answer or keeps failing. It is tried again
            by itself; `treaty tx list` shows which branch waits, and for whom.

      - alert: TreatyTransactionIsOld
        expr: sum by (instance) (treaty_transactions_older{seconds="3600"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} transactions are unfinished after an hour"
          description: >-
            Sagas and delayed messages may be meant so; a plain transaction
            is not. `treaty tx list` has the oldest first.

      - alert: TreatyResourceUnserved
        expr: treaty_resources_unserved > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: nobody is connected for {{ $value }} resources that have work
          description: >-
            The applications that have them are down or cannot reach the
            agents' door. `treaty tx list` shows which resources wait.

      - alert: TreatyAgentsSilent
        expr: treaty_agents_silent > 0 or treaty_http_participants_silent > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} participants let commands time out"
          description: >-
            They are connected but do not answer in time; see their logs and
            their databases. They get one command at a time until they answer.

      - alert: TreatyNoAgents
        expr: treaty_agents == 0 and max_over_time(treaty_agents[1h]) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: no agent is connected any more
          description: >-
            There were some within the last hour. The network, a firewall, or
            the agents' keys or certificates.

      - alert: TreatyDeadLetters
        expr: treaty_dead_letters > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} deliveries were given up"
          description: >-
            `treaty message dead` lists them with the consumers' last errors;
            `treaty message replay` delivers again when the cause is gone.

      - alert: TreatyStoreSyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le)
          (rate(treaty_store_sync_seconds_bucket[5m]))) > 0.05
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: the disk needs {{ $value | humanizeDuration }} to sync
          description: >-
            Every begin and every commit waits for that. Look for what else
            writes to the disk of treatyd's data directory.

      - alert: TreatyLoopStalls
        expr: >-
          histogram_quantile(0.99, sum by (instance, le)
          (rate(treaty_loop_turn_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: treatyd answers nobody for {{ $value | humanizeDuration }}
          description: >-
            One thread does everything in turns, and they take too long: too
            much load, or a slow disk (see TreatyStoreSyncSlow).

      - alert: TreatyLockWaiters
        expr: treaty_lock_waiters > 100
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} requests wait for row locks"
          description: >-
            One transaction holds what many want, or something slow holds a
            lot. Old transactions first: `treaty tx list`.

      - alert: TreatyWebhookFailed
        expr: increase(treaty_webhook_failed_total[1h]) > 0
        for: 0m
        labels: {severity: page}
        annotations:
          summary: a hung transaction could not be told of
          description: >-
            The receiver of webhook_url did not take it within webhook_keep.
            `treaty webhook test` says what it answers, `treaty tx list
            --hung` what hangs.

      - alert: TreatySpansLost
        expr: rate(treaty_spans_lost_total[10m]) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: spans are lost
          description: >-
            The collector of otlp_url is down or too slow, or there are more
            transactions than otlp_transactions_max. Transactions are not
            affected. See docs/operate/traces.md.

      - alert: TreatyRefuses
        expr: >-
          sum by (instance)
          (rate(treaty_replies_total{error=~"limit reached|out of memory"}[5m]))
          > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: requests are refused for want of room
          description: >-
            A limit of treaty.conf(5) is reached, or memory; treatyd's log and
            the answers name which.

      - alert: TreatyGroupHasNoLeader
        expr: sum by (job) (treaty_group_leader) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: no coordinator of the group leads
          description: >-
            Nothing can begin, and nothing decided goes on; nothing is lost. The
            log of each node says what keeps it from taking over, mostly that the
            store does not answer: `treaty group`.

      - alert: TreatyGroupIsAlone
        expr: max by (job) (treaty_group_nodes) < 2
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: only one coordinator of the group is up
          description: >-
            If it fails nobody takes over. `treaty group` says which nodes are
            silent, and since when.

      - alert: TreatyGroupStoreNotReplicated
        expr: max by (job) (treaty_group_replicated) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: the group's store commits without a replica
          description: >-
            If the database fails over now, what was promised last is lost. See
            "What the database must do" in docs/operate/high-availability.md.
