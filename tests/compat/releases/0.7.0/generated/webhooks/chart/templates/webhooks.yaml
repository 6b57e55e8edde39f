{{- /* Made by opkit generate helm (checksum 02faf67b7429): change the handlers or its options, and run it again. */}}
{{- $namespace := $.Release.Namespace }}
{{- $webhookName := include "shopoperator-operator.webhookName" $ }}
{{- $watchScope := include "shopoperator-operator.watchScope" $ }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: "{{ $webhookName }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- if eq $.Values.webhooks.certificates "auto" }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- else }}
  annotations:
    cert-manager.io/inject-ca-from: "{{ $namespace }}/{{ $webhookName }}"
    {{- with omit ($.Values.commonAnnotations | default dict) "cert-manager.io/inject-ca-from" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
webhooks:
- name: validate.shopoperators.example.com
  admissionReviewVersions:
  - v1
  clientConfig:
    service:
      namespace: "{{ $namespace }}"
      name: "{{ $webhookName }}"
      port: 443
      path: /validate/validate.shopoperators.example.com
  rules:
  - apiGroups:
    - example.com
    apiVersions:
    - v1
    operations:
    - CREATE
    - UPDATE
    resources:
    - shopoperators
    scope: Namespaced
  matchPolicy: Equivalent
  failurePolicy: Fail
  timeoutSeconds: 5
  sideEffects: None
  {{- if or (and (eq $watchScope "all") (not (eq $namespace "kube-system"))) (eq $watchScope "names") (and (eq $watchScope "patterns") (not (eq $namespace "kube-system"))) }}
  namespaceSelector:
    matchExpressions:
    {{- if eq $watchScope "names" }}
    - key: kubernetes.io/metadata.name
      operator: In
      values:
        {{- toYaml (sortAlpha $.Values.watchNamespaces) | nindent 8 }}
    {{- else }}
    - key: kubernetes.io/metadata.name
      operator: NotIn
      values:
      - kube-system
    {{- end }}
  {{- end }}
