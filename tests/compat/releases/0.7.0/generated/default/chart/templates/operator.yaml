{{- /* Made by opkit generate helm (checksum c8b296180e46): change the handlers or its options, and run it again. */}}
{{- $name := include "shopoperator-operator.fullname" $ }}
{{- $namespace := $.Release.Namespace }}
{{- $account := include "shopoperator-operator.serviceAccountName" $ }}
{{- $lease := include "shopoperator-operator.leaseName" $ }}
{{- $leaseNamespace := $.Values.leaderElection.leaseNamespace }}
{{- $watchScope := include "shopoperator-operator.watchScope" $ }}
{{- $tokenSource := regexReplaceAll "^/.*" (($.Values.monitoring).token | default "") "file" }}
{{- $tokenDir := ($.Values.monitoring).token | default "" | dir }}
{{- $tokenFile := ($.Values.monitoring).token | default "" | base }}
{{- $extraEnv := include "shopoperator-operator.extraEnvNames" $ | fromJson }}
{{- if and (ne $.Values.leaderElection.mode "none") $leaseNamespace }}
{{- if include "shopoperator-operator.hasLease" $ }}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: "{{ $lease }}"
  namespace: "{{ $leaseNamespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
{{- if and (ne $.Values.leaderElection.mode "none") (not $leaseNamespace) }}
{{- if include "shopoperator-operator.hasLease" $ }}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: "{{ $lease }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "{{ $name }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ int $.Values.replicaCount }}
  revisionHistoryLimit: 3
  strategy:
    {{- if eq $.Values.leaderElection.mode "none" }}
    type: Recreate
    {{- else }}
    {{- if (or (and $.Values.leaderElection.recreate (le (int $.Values.replicaCount) 1)) (include "shopoperator-operator.changesElection" $)) }}
    type: Recreate
    {{- end }}
    {{- if not (or (and $.Values.leaderElection.recreate (le (int $.Values.replicaCount) 1)) (include "shopoperator-operator.changesElection" $)) }}
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    {{- end }}
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: "{{ $name }}"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: "{{ $name }}"
        app.kubernetes.io/instance: {{ quote $.Release.Name }}
        {{- with $.Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $.Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: "{{ $account }}"
      terminationGracePeriodSeconds: {{ int $.Values.terminationGracePeriodSeconds }}
      {{- with $.Values.podSecurityContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: operator
        image: {{ include "shopoperator-operator.image" $ | quote }}
        args:
        - run
        - /app/handlers.py
        {{- if eq $watchScope "all" }}
        {{- if not (pick $extraEnv "OPKIT_RUN_ALL_NAMESPACES" "OPKIT_RUN_WATCH_NAMESPACE") }}
        - "--all-namespaces"
        {{- end }}
        {{- else }}
        {{- if (pick $extraEnv "OPKIT_RUN_WATCH_NAMESPACE") }}
        {{- fail "extraEnv cannot set OPKIT_RUN_WATCH_NAMESPACE, because other objects depend on that option; set watchNamespaces instead" }}
        {{- end }}
        {{- range $watched := $.Values.watchNamespaces }}
        - "--watch-namespace={{ $watched }}"
        {{- end }}
        {{- end }}
        {{- if ne $.Values.leaderElection.mode "none" }}
        {{- if (pick $extraEnv "OPKIT_RUN_LEADER_ELECTION") }}
        {{- fail "extraEnv cannot set OPKIT_RUN_LEADER_ELECTION, because other objects depend on that option; set leaderElection.mode instead" }}
        {{- end }}
        {{- end }}
        {{- if eq $.Values.leaderElection.mode "sharded" }}
        - "--leader-election=sharded"
        {{- end }}
        {{- if eq $.Values.leaderElection.mode "single" }}
        - "--leader-election=single"
        {{- end }}
        {{- if ne $.Values.leaderElection.mode "none" }}
        {{- if (pick $extraEnv "OPKIT_RUN_LEASE") }}
        {{- fail "extraEnv cannot set OPKIT_RUN_LEASE, because other objects depend on that option; set leaderElection.leaseName instead" }}
        {{- end }}
        - "--lease={{ $lease }}"
        {{- end }}
        {{- if and (ne $.Values.leaderElection.mode "none") $leaseNamespace }}
        {{- if (pick $extraEnv "OPKIT_RUN_LEASE_NAMESPACE") }}
        {{- fail "extraEnv cannot set OPKIT_RUN_LEASE_NAMESPACE, because other objects depend on that option; set leaderElection.leaseNamespace instead" }}
        {{- end }}
        - "--lease-namespace={{ $leaseNamespace }}"
        {{- end }}
        {{- if ne $tokenSource "" }}
        {{- if (pick $extraEnv "OPKIT_RUN_METRICS_TOKEN") }}
        {{- fail "extraEnv cannot set OPKIT_RUN_METRICS_TOKEN, because other objects depend on that option; set monitoring.token instead" }}
        {{- end }}
        {{- end }}
        {{- if eq $tokenSource "file" }}
        - "--metrics-token={{ $tokenDir }}/{{ $tokenFile }}"
        {{- end }}
        {{- if eq $tokenSource "kubernetes" }}
        - "--metrics-token=kubernetes"
        {{- end }}
        {{- if not (pick $extraEnv "OPKIT_RUN_LOG_FORMAT") }}
        - "--log-format=json"
        {{- end }}
        {{- if not (pick $extraEnv "OPKIT_RUN_LIVENESS") }}
        - "--liveness=http://*:8081/healthz"
        {{- end }}
        {{- if not (pick $extraEnv "OPKIT_RUN_METRICS") }}
        - "--metrics=*:8080"
        {{- end }}
        {{- if $.Values.monitoring.tls }}
        {{- if not (pick $extraEnv "OPKIT_RUN_METRICS_TLS") }}
        - "--metrics-tls=/etc/metrics-tls"
        {{- end }}
        {{- end }}
        {{- if and (not $.Values.monitoring.tls) (ne $tokenSource "") }}
        {{- if not (pick $extraEnv "OPKIT_RUN_METRICS_TLS") }}
        - "--metrics-tls=auto"
        {{- end }}
        {{- end }}
        {{- if not (pick $extraEnv "OPKIT_RUN_UI") }}
        - "--ui=127.0.0.1:8091"
        {{- end }}
        env:
        {{- if not (pick $extraEnv "POD_NAME") }}
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        {{- end }}
        {{- if not (pick $extraEnv "POD_NAMESPACE") }}
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        {{- end }}
        {{- if ne $.Values.leaderElection.mode "none" }}
        {{- if not (pick $extraEnv "POD_UID") }}
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        {{- end }}
        {{- end }}
        {{- if not (pick $extraEnv "OPKIT_INSTALLATION") }}
        - name: OPKIT_INSTALLATION
          value: "{{ $name }}.{{ $namespace }}"
        {{- end }}
        {{- if ne $.Values.leaderElection.mode "none" }}
        {{- if not (pick $extraEnv "CONTAINER_NAME") }}
        - name: CONTAINER_NAME
          value: operator
        {{- end }}
        {{- end }}
        {{- with $.Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: health
          containerPort: 8081
        - name: metrics
          containerPort: 8080
        startupProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 2
          failureThreshold: 60
        livenessProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 20
          timeoutSeconds: 5
        readinessProbe:
          httpGet:
            path: /readyz
            port: health
          periodSeconds: 10
          timeoutSeconds: 5
        {{- with $.Values.resources }}
        resources:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with $.Values.securityContext }}
        securityContext:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        volumeMounts:
        - name: tmp
          mountPath: /tmp
        {{- if $.Values.monitoring.tls }}
        - name: metrics-tls
          mountPath: /etc/metrics-tls
          readOnly: true
        {{- end }}
        {{- if eq $tokenSource "file" }}
        - name: metrics-token
          mountPath: "{{ $tokenDir }}"
          readOnly: true
        {{- end }}
        {{- with $.Values.volumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with $.Values.image.pullPolicy }}
        imagePullPolicy:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      volumes:
      - name: tmp
        emptyDir: {}
      {{- if $.Values.monitoring.tls }}
      - name: metrics-tls
        secret:
          secretName: "{{ $name }}-metrics-tls"
      {{- end }}
      {{- if eq $tokenSource "file" }}
      - name: metrics-token
        secret:
          secretName: "{{ $name }}-metrics-token"
          items:
          - key: token
            path: "{{ $tokenFile }}"
      {{- end }}
      {{- with $.Values.volumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- if eq $.Values.leaderElection.mode "none" }}
      {{- with $.Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- else }}
      affinity:
        {{- if not (hasKey ($.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: "{{ $name }}"
        {{- end }}
        {{- with $.Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.priorityClassName }}
      priorityClassName:
        {{- toYaml . | nindent 8 }}
      {{- end }}
