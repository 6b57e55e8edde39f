{{- /* Made by opkit generate helm (checksum ce1659759e38): change the handlers or its options, and run it again. */}}
{{- $name := include "shopoperator-operator.fullname" $ }}
{{- $namespace := $.Release.Namespace }}
{{- if ($.Values.networkPolicy).enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "{{ $name }}-ports"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "{{ $name }}"
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: "{{ $name }}"
  - ports:
    - port: 8081
      protocol: TCP
  - ports:
    - port: 8080
      protocol: TCP
    from:
    - podSelector: {}
    {{- range $source := ($.Values.networkPolicy).metricsFrom }}
    {{- if contains "/" $source }}
    - ipBlock:
        cidr: "{{ $source }}"
    {{- end }}
    {{- if not (contains "/" $source) }}
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: "{{ $source }}"
    {{- end }}
    {{- end }}
{{- end }}
