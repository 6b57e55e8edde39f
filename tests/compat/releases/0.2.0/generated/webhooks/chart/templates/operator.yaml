{{- /* Made by opkit generate helm (checksum b7a5fb2e1346): change the handlers or its options, and run it again. */}}
{{- $name := include "shopoperator-operator.fullname" $ }}
{{- $namespace := $.Release.Namespace }}
{{- $webhookName := include "shopoperator-operator.webhookName" $ }}
{{- $account := include "shopoperator-operator.serviceAccountName" $ }}
{{- $lease := $.Values.leaderElection.leaseName | default (include "shopoperator-operator.fullname" $) }}
{{- $leaseNamespace := $.Values.leaderElection.leaseNamespace }}
{{- $watchScope := include "shopoperator-operator.watchScope" $ }}
{{- if eq $.Values.leaderElection.mode "single" }}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: "{{ $lease }}"
  {{- if not $leaseNamespace }}
  namespace: "{{ $namespace }}"
  {{- else }}
  namespace: "{{ $leaseNamespace }}"
  {{- end }}
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: "{{ $webhookName }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
spec:
  selector:
    app.kubernetes.io/name: "{{ $name }}"
  ports:
  - name: webhook
    port: 443
    protocol: TCP
    targetPort: webhook
{{- if eq $.Values.webhooks.certificates "cert-manager" }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: "{{ $webhookName }}-selfsigned"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: "{{ $webhookName }}-ca"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
spec:
  isCA: true
  commonName: "{{ $webhookName }}"
  secretName: "{{ $webhookName }}-ca"
  duration: "87600h0m0s"
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Never
  issuerRef:
    kind: Issuer
    name: "{{ $webhookName }}-selfsigned"
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: "{{ $webhookName }}-ca"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
spec:
  ca:
    secretName: "{{ $webhookName }}-ca"
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: "{{ $webhookName }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
spec:
  dnsNames:
  - "{{ $webhookName }}.{{ $namespace }}.svc"
  - "{{ $webhookName }}.{{ $namespace }}.svc.cluster.local"
  secretName: "{{ $webhookName }}-tls"
  duration: "2160h0m0s"
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    kind: Issuer
    name: "{{ $webhookName }}-ca"
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "{{ $name }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
spec:
  replicas: {{ int $.Values.replicaCount }}
  revisionHistoryLimit: 3
  strategy:
    {{- if eq $.Values.leaderElection.mode "none" }}
    type: Recreate
    {{- else }}
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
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
        {{- if ne $watchScope "all" }}
        {{- range $watched := $.Values.watchNamespaces }}
        - "--watch-namespace={{ $watched }}"
        {{- end }}
        {{- else }}
        - "--all-namespaces"
        {{- end }}
        {{- if eq $.Values.leaderElection.mode "sharded" }}
        - "--leader-election=sharded"
        {{- end }}
        {{- if eq $.Values.leaderElection.mode "single" }}
        - "--leader-election=single"
        {{- end }}
        {{- if ne $.Values.leaderElection.mode "none" }}
        - "--lease={{ $lease }}"
        {{- end }}
        {{- if and (ne $.Values.leaderElection.mode "none") $leaseNamespace }}
        - "--lease-namespace={{ $leaseNamespace }}"
        {{- end }}
        - "--log-format=json"
        - "--liveness=http://*:8081/healthz"
        - "--metrics=*:8080"
        {{- if $.Values.monitoring.tls }}
        - "--metrics-tls=/etc/metrics-tls"
        {{- end }}
        - "--ui=127.0.0.1:8091"
        - "--webhook=*:9443"
        {{- if eq $.Values.webhooks.certificates "cert-manager" }}
        - "--webhook-certs=/etc/webhook-tls"
        {{- else }}
        - "--webhook-certs=auto"
        - "--webhook-service={{ $namespace }}/{{ $webhookName }}"
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        {{- if ne $.Values.leaderElection.mode "none" }}
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        {{- end }}
        - name: OPKIT_INSTALLATION
          value: "{{ $name }}.{{ $namespace }}"
        {{- if ne $.Values.leaderElection.mode "none" }}
        - name: CONTAINER_NAME
          value: operator
        {{- end }}
        {{- with $.Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: health
          containerPort: 8081
        - name: metrics
          containerPort: 8080
        - name: webhook
          containerPort: 9443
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
          periodSeconds: 2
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
        {{- if eq $.Values.webhooks.certificates "cert-manager" }}
        - name: webhook-tls
          mountPath: /etc/webhook-tls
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
      {{- if eq $.Values.webhooks.certificates "cert-manager" }}
      - name: webhook-tls
        secret:
          secretName: "{{ $webhookName }}-tls"
      {{- end }}
      {{- with $.Values.volumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.affinity }}
      affinity:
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
