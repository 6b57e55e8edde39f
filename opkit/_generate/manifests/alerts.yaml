# Prometheus alert rules for opkit operators. Runbooks: docs/operations/troubleshooting.md.
# For the Prometheus operator, put `groups` into the `spec` of a PrometheusRule.
# Other operators export the same metric names; `and on (namespace, job) opkit_info` excludes them.
groups:
  - name: opkit
    rules:
      # An operator that is down exports no series, so none of the other alerts would fire.
      - alert: OperatorDown
        expr: |
          group by (namespace, job) (last_over_time(opkit_info[1h]))
          unless
          group by (namespace, job) (opkit_info)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} in {{ $labels.namespace }} is down or cannot be scraped."
          description: Check its pods and their logs. If it was uninstalled, this alert resolves within an hour.

      # Requires more than 10 errors; OperatorObjectsFailing covers single failing objects.
      - alert: OperatorReconcileErrors
        expr: |
          sum by (namespace, job, controller) (rate(controller_runtime_reconcile_errors_total[10m]))
          / sum by (namespace, job, controller) (rate(controller_runtime_reconcile_total[10m])) > 0.2
          and
          sum by (namespace, job, controller) (increase(controller_runtime_reconcile_errors_total[10m])) > 10
          and on (namespace, job) opkit_info
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.controller }}: {{ $value | humanizePercentage }} of reconciles are failing."
          description: "`opkit status` lists the failing objects with their errors."

      - alert: OperatorObjectsFailing
        expr: max by (namespace, job, resource) (opkit_objects_failing) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} {{ $labels.resource }} have been failing for half an hour."
          description: "`opkit status` lists the objects with their errors."

      - alert: OperatorDeletionStuck
        expr: max by (namespace, job, resource) (opkit_oldest_terminating_seconds) > 1800
        labels: {severity: warning}
        annotations:
          summary: "An object of {{ $labels.resource }} has been terminating for {{ $value | humanizeDuration }}."
          description: One of the operator's finalizers is not completing. `opkit status` names the object.

      - alert: OperatorQueueStuck
        expr: |
          sum by (namespace, job, controller) (workqueue_depth) > 0
          and
          sum by (namespace, job, controller) (increase(controller_runtime_reconcile_total[10m])) == 0
          and on (namespace, job) opkit_info
          or
          max by (namespace, job) (opkit_backlog_waiting{state="due"}) > 0
          and
          sum by (namespace, job) (increase(controller_runtime_reconcile_total[10m])) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.controller $labels.job }}: {{ $value }} objects are queued, and no reconcile is finishing."
          description: Stuck reconciles occupy all workers, or a shared queue has none. `opkit status` lists the reconciles.

      - alert: OperatorQueueDown
        expr: count by (namespace, job) (opkit_backlog_up == 0) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} processes of {{ $labels.job }} cannot use the shared queue."
          description: Check the PostgreSQL or Redis server. The operator's log has the error.

      - alert: OperatorRunStuck
        expr: |
          max by (namespace, job, controller) (workqueue_longest_running_processor_seconds) > 900
          and on (namespace, job) opkit_info
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.controller }}: a reconcile has been running for {{ $value | humanizeDuration }}."
          description: "`opkit status` names the object. Set the handler's `timeout` to limit a reconcile's duration."

      - alert: OperatorStreamSilent
        expr: max by (namespace, job, resource) (opkit_stream_silence_seconds) > 180
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The watch on {{ $labels.resource }} has had no response for {{ $value | humanizeDuration }}."
          description: The operator is missing changes to this resource. See its log for the cause.

      - alert: OperatorNoLeader
        expr: |
          sum by (namespace, job, name) (leader_election_master_status) < 1
          and on (namespace, job) opkit_info
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The Lease {{ $labels.name }} has no leader, so nothing is reconciled."
          description: Check the Lease and the replicas' logs.

      - alert: OperatorObjectsUnowned
        expr: |
          sum by (namespace, job) (opkit_slots{state="held"})
            < max by (namespace, job) (opkit_slots{state="all"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Some shards of {{ $labels.job }} are not held by any replica."
          description: Check `opkit lease --lease NAME` and the replicas' logs.

      - alert: OperatorLoopLate
        expr: max by (namespace, job, instance, pod) (opkit_loop_lag_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The event loop of {{ $labels.instance }} lags by {{ $value | humanizeDuration }}."
          description: An `async def` handler is blocking the loop, or the pod has too little CPU.
