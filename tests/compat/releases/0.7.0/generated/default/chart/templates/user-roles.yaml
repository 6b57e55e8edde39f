{{- /* Made by opkit generate helm (checksum dd8b678cb67e): change the handlers or its options, and run it again. */}}
{{- $userRoles := ($.Values.userRoles).mode | default "" }}
{{- $roleName := include "shopoperator-operator.roleName" $ }}
{{- $watchScope := include "shopoperator-operator.watchScope" $ }}
{{- if or (eq $userRoles "always") (and (eq $userRoles "auto") (ne $watchScope "names")) (and (ne $userRoles "none") ($.Values.userRoles).aggregate) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "{{ $roleName }}:shopoperators.example.com-viewer"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
    {{- if ($.Values.userRoles).aggregate }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- end }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
rules:
- apiGroups:
  - example.com
  resources:
  - shopoperators
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - example.com
  resources:
  - shopoperators/status
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "{{ $roleName }}:shopoperators.example.com-editor"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
    {{- if ($.Values.userRoles).aggregate }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- end }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
rules:
- apiGroups:
  - example.com
  resources:
  - shopoperators
  verbs:
  - create
  - delete
  - deletecollection
  - get
  - list
  - patch
  - update
  - watch
- apiGroups:
  - example.com
  resources:
  - shopoperators/status
  verbs:
  - get
{{- end }}
