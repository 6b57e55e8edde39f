{{- /* Made by opkit generate helm (checksum 8804bf2a8b4d): change the handlers or its options, and run it again. */}}
{{- /* The name of the release's objects. It has no dots, because it also names Services. An alias may be camelCase. */}}
{{- define "shopoperator-operator.fullname" -}}
{{- $name := regexReplaceAll "([a-z0-9])([A-Z])" .Chart.Name "${1}-${2}" | lower | replace "_" "-" }}
{{- $name = .Values.nameOverride | default $name }}
{{- $name = ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) }}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 63 | trimAll "-" }}
{{- end }}

{{- /* The name of the roles and bindings, which is unique in the cluster. */}}
{{- define "shopoperator-operator.roleName" -}}
{{- $name := include "shopoperator-operator.fullname" . }}
{{- ternary $name (printf "%s.%s" $name .Release.Namespace) (eq .Release.Namespace (printf "%s-system" $name)) }}
{{- end }}

{{- /* The name of the webhooks' Service, configurations and Secret, which is unique in the cluster. */}}
{{- define "shopoperator-operator.webhookName" -}}
{{- $role := include "shopoperator-operator.roleName" . }}
{{- $start := regexReplaceAll "^[0-9]" (replace "." "-" $role) "svc-${0}" }}
{{- if gt (len $start) 55 }}
{{- $start = printf "%s-%s" (trunc 46 $start) (sha256sum $role | trunc 8) }}
{{- end }}
{{- $start }}-webhook
{{- end }}

{{- /* A Service's name must start with a letter, unlike a release's. */}}
{{- define "shopoperator-operator.metricsServiceName" -}}
{{- regexReplaceAll "^[0-9]" (include "shopoperator-operator.fullname" .) "svc-${0}" | trunc 63 | trimAll "-" }}
{{- end }}

{{- define "shopoperator-operator.leaseName" -}}
{{- .Values.leaderElection.leaseName | default (include "shopoperator-operator.fullname" .) }}
{{- end }}

{{- define "shopoperator-operator.serviceAccountName" -}}
{{- .Values.serviceAccount.name | default (include "shopoperator-operator.fullname" .) }}
{{- end }}

{{- define "shopoperator-operator.image" -}}
{{- $tag := .Values.image.tag | default "" }}
{{- .Values.image.repository }}
{{- with regexFind "^[^@]*" $tag | default .Chart.AppVersion }}:{{ . }}{{ end }}
{{- with .Values.image.digest | default (regexReplaceAll "^[^@]*@?" $tag "") }}@{{ . }}{{ end }}
{{- end }}

{{- /* The names in extraEnv, as the keys of a JSON object. */}}
{{- define "shopoperator-operator.extraEnvNames" -}}
{{- $names := dict }}
{{- range .Values.extraEnv }}{{ $_ := set $names .name true }}{{ end }}
{{- toJson $names }}
{{- end }}

{{- /* "true" unless the operator has created its Lease itself, in which case Helm would refuse to take it over. */}}
{{- define "shopoperator-operator.hasLease" -}}
{{- $namespace := .Values.leaderElection.leaseNamespace | default .Release.Namespace }}
{{- $lease := lookup "coordination.k8s.io/v1" "Lease" $namespace (include "shopoperator-operator.leaseName" .) }}
{{- if or (not $lease) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $lease) }}true{{ end }}
{{- end }}

{{- /* "true" if the installed pods would not see the new ones' Lease, and so must stop before those start. */}}
{{- define "shopoperator-operator.changesElection" -}}
{{- $election := .Values.leaderElection }}
{{- $wanted := list }}
{{- if ne $election.mode "none" }}
  {{- $wanted = list (print "--leader-election=" $election.mode) (print "--lease=" (include "shopoperator-operator.leaseName" .)) }}
  {{- with $election.leaseNamespace }}{{ $wanted = append $wanted (print "--lease-namespace=" .) }}{{ end }}
{{- end }}
{{- with lookup "apps/v1" "Deployment" .Release.Namespace (include "shopoperator-operator.fullname" .) }}
  {{- $installed := list }}
  {{- range .spec.template.spec.containers }}
    {{- range .args }}{{ if regexMatch "^--(leader-election|lease)" . }}{{ $installed = append $installed . }}{{ end }}{{ end }}
  {{- end }}
  {{- if ne (toJson $installed) (toJson $wanted) }}true{{ end }}
{{- end }}
{{- end }}

{{- /*
"true" if several replicas get a PodDisruptionBudget that can't block a drain forever. Before Kubernetes 1.27, pods that
all fail would do so. So would a second budget for the same pods.
*/}}
{{- define "shopoperator-operator.hasDisruptionBudget" -}}
{{- $isEnabled := dig "enabled" true (.Values.podDisruptionBudget | default dict) }}
{{- if and $isEnabled (gt (int .Values.replicaCount) 1) (semverCompare ">=1.27-0" .Capabilities.KubeVersion.Version) }}
  {{- $name := include "shopoperator-operator.fullname" . }}
  {{- $labels := dict "app.kubernetes.io/name" $name "app.kubernetes.io/instance" .Release.Name }}
  {{- $labels = merge $labels (.Values.podLabels | default dict) }}
  {{- $hasOther := false }}
  {{- range get (lookup "policy/v1" "PodDisruptionBudget" .Release.Namespace "") "items" | default list }}
    {{- $selects := hasKey .spec "selector" }}
    {{- range $key, $value := dig "selector" "matchLabels" dict .spec }}
      {{- $selects = and $selects (eq (get $labels $key) $value) }}
    {{- end }}
    {{- range dig "selector" "matchExpressions" list .spec }}
      {{- $isFound := and (hasKey $labels .key) (or (not .values) (has (get $labels .key) (.values | default list))) }}
      {{- $selects = and $selects (eq $isFound (has .operator (list "In" "Exists"))) }}
    {{- end }}
    {{- $isOurs := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name }}
    {{- $hasOther = or $hasOther (ternary (not $isOurs) $selects (eq .metadata.name $name)) }}
  {{- end }}
  {{- if not $hasOther }}true{{ end }}
{{- end }}
{{- end }}

{{- /* How the watched namespaces are given: all, names or patterns. */}}
{{- define "shopoperator-operator.watchScope" -}}
{{- $items := .Values.watchNamespaces | default list }}
{{- if and (regexMatch "(^| )!" (join " " $items)) (regexMatch "[*?![]" (join "" (rest $items))) }}
{{- fail "an item of watchNamespaces that starts with ! selects all other namespaces; put an exclusion into the item that it narrows, as in \"team-*,!*-test\"" }}
{{- end }}
{{- if not .Values.watchNamespaces }}all
{{- else if regexMatch "[*?![]" (join "" .Values.watchNamespaces) }}patterns
{{- else }}names
{{- end }}
{{- end }}

{{- define "shopoperator-operator.selectorLabels" -}}
app.kubernetes.io/name: {{ include "shopoperator-operator.fullname" . | quote }}
{{- end }}

{{- define "shopoperator-operator.labels" -}}
{{ include "shopoperator-operator.selectorLabels" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
{{- with .Chart.AppVersion }}
app.kubernetes.io/version: {{ replace "+" "_" . | trunc 63 | trimAll "-._" | quote }}
{{- end }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-._" | quote }}
{{- end }}

{{- /*
The RBAC rules as JSON, by namespace; "" stands for the cluster. The permissions in rbac.yaml may name a namespace
twice, as when the operator watches its own. Their verbs are merged by resource, and then the resources by verbs.
*/}}
{{- define "shopoperator-operator.rulesByNamespace" -}}
{{- $namespaces := dict }}
{{- range $rule := include "shopoperator-operator.permissions" . | fromYamlArray }}
  {{- $resources := get $namespaces (get $rule "namespace") | default dict }}
  {{- $_ := set $namespaces (get $rule "namespace") $resources }}
  {{- range $resource := $rule.resources }}
    {{- $key := concat $rule.apiGroups (list $resource) ($rule.resourceNames | default list) | join " " }}
    {{- $verbs := dig $key "verbs" list $resources | concat $rule.verbs | uniq | sortAlpha }}
    {{- $_ := set $resources $key (merge (dict "resources" (list $resource) "verbs" $verbs) (omit $rule "namespace")) }}
  {{- end }}
{{- end }}
{{- $result := dict }}
{{- range $namespace, $resources := $namespaces }}
  {{- $rules := list }}
  {{- $seen := dict }}
  {{- range $rule := $resources }}
    {{- $key := omit $rule "resources" | toJson }}
    {{- with get $seen $key }}
      {{- $_ := set . "resources" (concat .resources $rule.resources) }}
    {{- else }}
      {{- $_ := set $seen $key $rule }}
      {{- $rules = append $rules $rule }}
    {{- end }}
  {{- end }}
  {{- $_ := set $result $namespace $rules }}
{{- end }}
{{- toJson $result }}
{{- end }}
