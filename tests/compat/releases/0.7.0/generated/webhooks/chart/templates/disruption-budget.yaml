{{- /* Made by opkit generate helm (checksum f5cd4bd65237): change the handlers or its options, and run it again. */}}
{{- $name := include "shopoperator-operator.fullname" $ }}
{{- $namespace := $.Release.Namespace }}
{{- if include "shopoperator-operator.hasDisruptionBudget" $ }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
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
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: "{{ $name }}"
{{- end }}
