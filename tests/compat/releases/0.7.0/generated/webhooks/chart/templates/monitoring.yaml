{{- /* Made by opkit generate helm (checksum 7f0571dd5ec9): change the handlers or its options, and run it again. */}}
{{- $name := include "shopoperator-operator.fullname" $ }}
{{- $namespace := $.Release.Namespace }}
{{- $roleName := include "shopoperator-operator.roleName" $ }}
{{- $metricsService := include "shopoperator-operator.metricsServiceName" $ }}
{{- $tokenSource := regexReplaceAll "^/.*" (($.Values.monitoring).token | default "") "file" }}
{{- if $.Values.monitoring.enabled }}
{{- if eq $tokenSource "kubernetes" }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "{{ $name }}-metrics-reader"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: "{{ $roleName }}:metrics-reader"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: "{{ $roleName }}:metrics-reader"
subjects:
- kind: ServiceAccount
  name: "{{ $name }}-metrics-reader"
  namespace: "{{ $namespace }}"
---
apiVersion: v1
kind: Secret
metadata:
  name: "{{ $name }}-metrics-reader"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: "{{ $name }}-metrics-reader"
    {{- with omit ($.Values.commonAnnotations | default dict) "kubernetes.io/service-account.name" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
type: kubernetes.io/service-account-token
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: "{{ $metricsService }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    app.kubernetes.io/name: "{{ $name }}"
  ports:
  - name: metrics
    port: 8080
    protocol: TCP
    targetPort: metrics
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: "{{ $name }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: "{{ $name }}"
  endpoints:
  {{- if and $.Values.monitoring.tls (eq $tokenSource "file") }}
  - port: metrics
    scheme: https
    tlsConfig:
      ca:
        secret:
          name: "{{ $name }}-metrics-tls"
          key: ca.crt
      serverName: "{{ $metricsService }}.{{ $namespace }}.svc"
    authorization:
      type: Bearer
      credentials:
        name: "{{ $name }}-metrics-token"
        key: token
  {{- end }}
  {{- if and $.Values.monitoring.tls (eq $tokenSource "kubernetes") }}
  - port: metrics
    scheme: https
    tlsConfig:
      ca:
        secret:
          name: "{{ $name }}-metrics-tls"
          key: ca.crt
      serverName: "{{ $metricsService }}.{{ $namespace }}.svc"
    authorization:
      type: Bearer
      credentials:
        name: "{{ $name }}-metrics-reader"
        key: token
  {{- end }}
  {{- if and $.Values.monitoring.tls (eq $tokenSource "") }}
  - port: metrics
    scheme: https
    tlsConfig:
      ca:
        secret:
          name: "{{ $name }}-metrics-tls"
          key: ca.crt
      serverName: "{{ $metricsService }}.{{ $namespace }}.svc"
  {{- end }}
  {{- if and (not $.Values.monitoring.tls) (eq $tokenSource "file") }}
  - port: metrics
    scheme: https
    tlsConfig:
      insecureSkipVerify: true
    authorization:
      type: Bearer
      credentials:
        name: "{{ $name }}-metrics-token"
        key: token
  {{- end }}
  {{- if and (not $.Values.monitoring.tls) (eq $tokenSource "kubernetes") }}
  - port: metrics
    scheme: https
    tlsConfig:
      insecureSkipVerify: true
    authorization:
      type: Bearer
      credentials:
        name: "{{ $name }}-metrics-reader"
        key: token
  {{- end }}
  {{- if and (not $.Values.monitoring.tls) (eq $tokenSource "") }}
  - port: metrics
    scheme: http
  {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: "{{ $name }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  groups:
  - name: "{{ $name }}"
    rules:
    - alert: OperatorDown
      expr: |
        group by (namespace, job) (last_over_time(opkit_info{namespace="{{ $namespace }}",job="{{ $name }}"}[1h]))
        unless
        group by (namespace, job) (opkit_info{namespace="{{ $namespace }}",job="{{ $name }}"})
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: '{{ "{{" }} $labels.job }} in {{ "{{" }} $labels.namespace }} is down or cannot be scraped.'
        description: Check its pods and their logs. If it was uninstalled, this alert resolves within an hour.
    - alert: OperatorReconcileErrors
      expr: |
        sum by (namespace, job, controller) (rate(controller_runtime_reconcile_errors_total{namespace="{{ $namespace }}",job="{{ $name }}"}[10m]))
        / sum by (namespace, job, controller) (rate(controller_runtime_reconcile_total{namespace="{{ $namespace }}",job="{{ $name }}"}[10m])) > 0.2
        and
        sum by (namespace, job, controller) (increase(controller_runtime_reconcile_errors_total{namespace="{{ $namespace }}",job="{{ $name }}"}[10m])) > 10
        and on (namespace, job) opkit_info{namespace="{{ $namespace }}",job="{{ $name }}"}
      for: "15m"
      labels:
        severity: warning
      annotations:
        summary: '{{ "{{" }} $labels.controller }}: {{ "{{" }} $value | humanizePercentage }} of reconciles are failing.'
        description: '`opkit status` lists the failing objects with their errors.'
    - alert: OperatorObjectsFailing
      expr: "max by (namespace, job, resource) (opkit_objects_failing{namespace=\"{{ $namespace }}\",job=\"{{ $name }}\"}) > 0"
      for: "30m"
      labels:
        severity: warning
      annotations:
        summary: '{{ "{{" }} $value }} {{ "{{" }} $labels.resource }} have been failing for half an hour.'
        description: '`opkit status` lists the objects with their errors.'
    - alert: OperatorDeletionStuck
      expr: "max by (namespace, job, resource) (opkit_oldest_terminating_seconds{namespace=\"{{ $namespace }}\",job=\"{{ $name }}\"}) > 1800"
      labels:
        severity: warning
      annotations:
        summary: An object of {{ "{{" }} $labels.resource }} has been terminating for {{ "{{" }} $value | humanizeDuration }}.
        description: One of the operator's finalizers is not completing. `opkit status` names the object.
    - alert: OperatorQueueStuck
      expr: |
        sum by (namespace, job, controller) (workqueue_depth{namespace="{{ $namespace }}",job="{{ $name }}"}) > 0
        and
        sum by (namespace, job, controller) (increase(controller_runtime_reconcile_total{namespace="{{ $namespace }}",job="{{ $name }}"}[10m])) == 0
        and on (namespace, job) opkit_info{namespace="{{ $namespace }}",job="{{ $name }}"}
        or
        max by (namespace, job) (opkit_backlog_waiting{state="due",namespace="{{ $namespace }}",job="{{ $name }}"}) > 0
        and
        sum by (namespace, job) (increase(controller_runtime_reconcile_total{namespace="{{ $namespace }}",job="{{ $name }}"}[10m])) == 0
      for: "10m"
      labels:
        severity: critical
      annotations:
        summary: '{{ "{{" }} or $labels.controller $labels.job }}: {{ "{{" }} $value }} objects are queued, and no reconcile is finishing.'
        description: Stuck reconciles occupy all workers, or a shared queue has none. `opkit status` lists the reconciles.
    - alert: OperatorQueueDown
      expr: "count by (namespace, job) (opkit_backlog_up{namespace=\"{{ $namespace }}\",job=\"{{ $name }}\"} == 0) > 0"
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: '{{ "{{" }} $value }} processes of {{ "{{" }} $labels.job }} cannot use the shared queue.'
        description: Check the PostgreSQL or Redis server. The operator's log has the error.
    - alert: OperatorRunStuck
      expr: |
        max by (namespace, job, controller) (workqueue_longest_running_processor_seconds{namespace="{{ $namespace }}",job="{{ $name }}"}) > 900
        and on (namespace, job) opkit_info{namespace="{{ $namespace }}",job="{{ $name }}"}
      labels:
        severity: warning
      annotations:
        summary: '{{ "{{" }} $labels.controller }}: a reconcile has been running for {{ "{{" }} $value | humanizeDuration }}.'
        description: '`opkit status` names the object. Set the handler''s `timeout` to limit a reconcile''s duration.'
    - alert: OperatorStreamSilent
      expr: "max by (namespace, job, resource) (opkit_stream_silence_seconds{namespace=\"{{ $namespace }}\",job=\"{{ $name }}\"}) > 180"
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: The watch on {{ "{{" }} $labels.resource }} has had no response for {{ "{{" }} $value | humanizeDuration }}.
        description: The operator is missing changes to this resource. See its log for the cause.
    - alert: OperatorNoLeader
      expr: |
        sum by (namespace, job, name) (leader_election_master_status{namespace="{{ $namespace }}",job="{{ $name }}"}) < 1
        and on (namespace, job) opkit_info{namespace="{{ $namespace }}",job="{{ $name }}"}
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: The Lease {{ "{{" }} $labels.name }} has no leader, so nothing is reconciled.
        description: Check the Lease and the replicas' logs.
    - alert: OperatorObjectsUnowned
      expr: |
        sum by (namespace, job) (opkit_slots{state="held",namespace="{{ $namespace }}",job="{{ $name }}"})
          < max by (namespace, job) (opkit_slots{state="all",namespace="{{ $namespace }}",job="{{ $name }}"})
      for: "5m"
      labels:
        severity: critical
      annotations:
        summary: Some shards of {{ "{{" }} $labels.job }} are not held by any replica.
        description: Check `opkit lease --lease NAME` and the replicas' logs.
    - alert: OperatorLoopLate
      expr: "max by (namespace, job, instance, pod) (opkit_loop_lag_seconds{namespace=\"{{ $namespace }}\",job=\"{{ $name }}\"}) > 1"
      for: "5m"
      labels:
        severity: warning
      annotations:
        summary: The event loop of {{ "{{" }} $labels.instance }} lags by {{ "{{" }} $value | humanizeDuration }}.
        description: An `async def` handler is blocking the loop, or the pod has too little CPU.
{{- end }}
