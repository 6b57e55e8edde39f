{{- /* Made by opkit generate helm (checksum c12d957ea48b): change the handlers or its options, and run it again. */}}
{{- /* The operator's RBAC rules. Those without a namespace are for its ClusterRole. */}}
{{- define "shopoperator-operator.permissions" }}
{{- $namespace := $.Release.Namespace }}
{{- $webhookName := include "shopoperator-operator.webhookName" $ }}
{{- $leaseNamespace := $.Values.leaderElection.leaseNamespace }}
{{- $watchScope := include "shopoperator-operator.watchScope" $ }}
{{- $tokenSource := regexReplaceAll "^/.*" (($.Values.monitoring).token | default "") "file" }}
{{- if ne $watchScope "names" }}
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - create
  - patch
{{- end }}
{{- if eq $watchScope "patterns" }}
- apiGroups:
  - ""
  resources:
  - namespaces
  verbs:
  - list
  - watch
{{- end }}
{{- if eq $.Values.webhooks.certificates "auto" }}
- apiGroups:
  - admissionregistration.k8s.io
  resources:
  - validatingwebhookconfigurations
  resourceNames:
  - "{{ $webhookName }}"
  verbs:
  - get
  - patch
{{- end }}
{{- if ne $watchScope "names" }}
- apiGroups:
  - apiextensions.k8s.io
  resources:
  - customresourcedefinitions
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - apps
  resources:
  - deployments
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
{{- end }}
{{- if eq $tokenSource "kubernetes" }}
- apiGroups:
  - authentication.k8s.io
  resources:
  - tokenreviews
  verbs:
  - create
- apiGroups:
  - authorization.k8s.io
  resources:
  - subjectaccessreviews
  verbs:
  - create
{{- end }}
{{- if ne $watchScope "names" }}
- apiGroups:
  - example.com
  resources:
  - shopoperators
  verbs:
  - get
  - list
  - patch
  - watch
- apiGroups:
  - example.com
  resources:
  - shopoperators/finalizers
  verbs:
  - update
- apiGroups:
  - example.com
  resources:
  - shopoperators/status
  verbs:
  - get
  - patch
{{- end }}
{{- if and (eq $.Values.leaderElection.mode "sharded") $leaseNamespace }}
- namespace: "{{ $leaseNamespace }}"
  apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
  - delete
  - get
  - list
  - update
  - watch
{{- end }}
{{- if and (eq $.Values.leaderElection.mode "single") $leaseNamespace }}
- namespace: "{{ $leaseNamespace }}"
  apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
  - get
  - list
  - update
  - watch
{{- end }}
{{- if eq $.Values.webhooks.certificates "auto" }}
- namespace: "{{ $namespace }}"
  apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - create
- namespace: "{{ $namespace }}"
  apiGroups:
  - ""
  resources:
  - secrets
  resourceNames:
  - "{{ $webhookName }}"
  verbs:
  - get
  - update
{{- end }}
{{- if and (eq $.Values.leaderElection.mode "sharded") (not $leaseNamespace) }}
- namespace: "{{ $namespace }}"
  apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
  - delete
  - get
  - list
  - update
  - watch
{{- end }}
{{- if and (eq $.Values.leaderElection.mode "single") (not $leaseNamespace) }}
- namespace: "{{ $namespace }}"
  apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
  - get
  - list
  - update
  - watch
{{- end }}
{{- if eq $watchScope "names" }}
{{- range $watched := $.Values.watchNamespaces }}
- namespace: "{{ $watched }}"
  apiGroups:
  - ""
  resources:
  - events
  verbs:
  - create
  - patch
- namespace: "{{ $watched }}"
  apiGroups:
  - apps
  resources:
  - deployments
  verbs:
  - create
  - delete
  - get
  - list
  - patch
  - watch
- namespace: "{{ $watched }}"
  apiGroups:
  - example.com
  resources:
  - shopoperators
  verbs:
  - get
  - list
  - patch
  - watch
- namespace: "{{ $watched }}"
  apiGroups:
  - example.com
  resources:
  - shopoperators/finalizers
  verbs:
  - update
- namespace: "{{ $watched }}"
  apiGroups:
  - example.com
  resources:
  - shopoperators/status
  verbs:
  - get
  - patch
{{- end }}
{{- end }}
{{- end }}

{{- $namespace := $.Release.Namespace }}
{{- $roleName := include "shopoperator-operator.roleName" $ }}
{{- $account := include "shopoperator-operator.serviceAccountName" $ }}
{{- $tokenSource := regexReplaceAll "^/.*" (($.Values.monitoring).token | default "") "file" }}
{{- if $.Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "{{ $account }}"
  namespace: "{{ $namespace }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with mergeOverwrite (deepCopy ($.Values.commonAnnotations | default dict)) ($.Values.serviceAccount.annotations | default dict) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- range $scope, $rules := include "shopoperator-operator.rulesByNamespace" $ | fromJson }}
{{- if $scope }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "{{ $roleName }}"
  namespace: "{{ $scope }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
rules:
  {{- toYaml $rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "{{ $roleName }}"
  namespace: "{{ $scope }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: "{{ $roleName }}"
subjects:
- kind: ServiceAccount
  name: "{{ $account }}"
  namespace: "{{ $namespace }}"
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "{{ $roleName }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
rules:
  {{- toYaml $rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: "{{ $roleName }}"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: "{{ $roleName }}"
subjects:
- kind: ServiceAccount
  name: "{{ $account }}"
  namespace: "{{ $namespace }}"
{{- end }}
{{- end }}
{{- if eq $tokenSource "kubernetes" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "{{ $roleName }}:metrics-reader"
  labels:
    {{- include "shopoperator-operator.labels" $ | nindent 4 }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
rules:
- nonResourceURLs:
  - /metrics
  verbs:
  - get
{{- end }}
