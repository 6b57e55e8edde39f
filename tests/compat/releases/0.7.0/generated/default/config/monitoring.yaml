# Made by opkit generate: change the handlers or its options, and run it again.
apiVersion: v1
kind: Service
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
spec:
  selector:
    app.kubernetes.io/name: shopoperator-operator
  ports:
  - name: metrics
    port: 8080
    protocol: TCP
    targetPort: metrics
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: shopoperator-operator
  endpoints:
  - port: metrics
    scheme: http
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: shopoperator-operator
  namespace: shopoperator-operator-system
  labels:
    app.kubernetes.io/name: shopoperator-operator
    app.kubernetes.io/managed-by: opkit
spec:
  groups:
  - name: shopoperator-operator
    rules:
    - alert: OperatorDown
      expr: |
        group by (namespace, job) (last_over_time(opkit_info{namespace="shopoperator-operator-system",job="shopoperator-operator"}[1h]))
        unless
        group by (namespace, job) (opkit_info{namespace="shopoperator-operator-system",job="shopoperator-operator"})
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: '{{ $labels.job }} in {{ $labels.namespace }} is down or cannot be scraped.'
        description: Check its pods and their logs. If it was uninstalled, this alert resolves within an hour.
    - alert: OperatorReconcileErrors
      expr: |
        sum by (namespace, job, controller) (rate(controller_runtime_reconcile_errors_total{namespace="shopoperator-operator-system",job="shopoperator-operator"}[10m]))
        / sum by (namespace, job, controller) (rate(controller_runtime_reconcile_total{namespace="shopoperator-operator-system",job="shopoperator-operator"}[10m])) > 0.2
        and
        sum by (namespace, job, controller) (increase(controller_runtime_reconcile_errors_total{namespace="shopoperator-operator-system",job="shopoperator-operator"}[10m])) > 10
        and on (namespace, job) opkit_info{namespace="shopoperator-operator-system",job="shopoperator-operator"}
      for: "15m"
      labels:
        severity: warning
      annotations:
        summary: '{{ $labels.controller }}: {{ $value | humanizePercentage }} of reconciles are failing.'
        description: '`opkit status` lists the failing objects with their errors.'
    - alert: OperatorObjectsFailing
      expr: max by (namespace, job, resource) (opkit_objects_failing{namespace="shopoperator-operator-system",job="shopoperator-operator"}) > 0
      for: "30m"
      labels:
        severity: warning
      annotations:
        summary: '{{ $value }} {{ $labels.resource }} have been failing for half an hour.'
        description: '`opkit status` lists the objects with their errors.'
    - alert: OperatorDeletionStuck
      expr: max by (namespace, job, resource) (opkit_oldest_terminating_seconds{namespace="shopoperator-operator-system",job="shopoperator-operator"}) > 1800
      labels:
        severity: warning
      annotations:
        summary: An object of {{ $labels.resource }} has been terminating for {{ $value | humanizeDuration }}.
        description: One of the operator's finalizers is not completing. `opkit status` names the object.
    - alert: OperatorQueueStuck
      expr: |
        sum by (namespace, job, controller) (workqueue_depth{namespace="shopoperator-operator-system",job="shopoperator-operator"}) > 0
        and
        sum by (namespace, job, controller) (increase(controller_runtime_reconcile_total{namespace="shopoperator-operator-system",job="shopoperator-operator"}[10m])) == 0
        and on (namespace, job) opkit_info{namespace="shopoperator-operator-system",job="shopoperator-operator"}
        or
        max by (namespace, job) (opkit_backlog_waiting{state="due",namespace="shopoperator-operator-system",job="shopoperator-operator"}) > 0
        and
        sum by (namespace, job) (increase(controller_runtime_reconcile_total{namespace="shopoperator-operator-system",job="shopoperator-operator"}[10m])) == 0
      for: "10m"
      labels:
        severity: critical
      annotations:
        summary: '{{ or $labels.controller $labels.job }}: {{ $value }} objects are queued, and no reconcile is finishing.'
        description: Stuck reconciles occupy all workers, or a shared queue has none. `opkit status` lists the reconciles.
    - alert: OperatorQueueDown
      expr: count by (namespace, job) (opkit_backlog_up{namespace="shopoperator-operator-system",job="shopoperator-operator"} == 0) > 0
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: '{{ $value }} processes of {{ $labels.job }} cannot use the shared queue.'
        description: Check the PostgreSQL or Redis server. The operator's log has the error.
    - alert: OperatorRunStuck
      expr: |
        max by (namespace, job, controller) (workqueue_longest_running_processor_seconds{namespace="shopoperator-operator-system",job="shopoperator-operator"}) > 900
        and on (namespace, job) opkit_info{namespace="shopoperator-operator-system",job="shopoperator-operator"}
      labels:
        severity: warning
      annotations:
        summary: '{{ $labels.controller }}: a reconcile has been running for {{ $value | humanizeDuration }}.'
        description: '`opkit status` names the object. Set the handler''s `timeout` to limit a reconcile''s duration.'
    - alert: OperatorStreamSilent
      expr: max by (namespace, job, resource) (opkit_stream_silence_seconds{namespace="shopoperator-operator-system",job="shopoperator-operator"}) > 180
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: The watch on {{ $labels.resource }} has had no response for {{ $value | humanizeDuration }}.
        description: The operator is missing changes to this resource. See its log for the cause.
    - alert: OperatorNoLeader
      expr: |
        sum by (namespace, job, name) (leader_election_master_status{namespace="shopoperator-operator-system",job="shopoperator-operator"}) < 1
        and on (namespace, job) opkit_info{namespace="shopoperator-operator-system",job="shopoperator-operator"}
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: The Lease {{ $labels.name }} has no leader, so nothing is reconciled.
        description: Check the Lease and the replicas' logs.
    - alert: OperatorObjectsUnowned
      expr: |
        sum by (namespace, job) (opkit_slots{state="held",namespace="shopoperator-operator-system",job="shopoperator-operator"})
          < max by (namespace, job) (opkit_slots{state="all",namespace="shopoperator-operator-system",job="shopoperator-operator"})
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: Some shards of {{ $labels.job }} are not held by any replica.
        description: Check `opkit lease --lease NAME` and the replicas' logs.
    - alert: OperatorLoopLate
      expr: max by (namespace, job, instance, pod) (opkit_loop_lag_seconds{namespace="shopoperator-operator-system",job="shopoperator-operator"}) > 1
      for: "5m"
      labels:
        severity: warning
      annotations:
        summary: The event loop of {{ $labels.instance }} lags by {{ $value | humanizeDuration }}.
        description: An `async def` handler is blocking the loop, or the pod has too little CPU.
