{{- /* Made by opkit generate helm (checksum 25897193d80d): change the handlers or its options, and run it again. */}}
{{- /* The name of the release's objects. It has no dots, because it also names Services. */}}
{{- define "shopoperator-operator.fullname" -}}
{{- $name := .Values.nameOverride | default .Chart.Name }}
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
{{- $start := replace "." "-" $role }}
{{- if gt (len $start) 55 }}
{{- $start = printf "%s-%s" (trunc 46 $start) (sha256sum $role | trunc 8) }}
{{- end }}
{{- $start }}-webhook
{{- end }}

{{- define "shopoperator-operator.serviceAccountName" -}}
{{- .Values.serviceAccount.name | default (include "shopoperator-operator.fullname" .) }}
{{- end }}

{{- define "shopoperator-operator.image" -}}
{{- .Values.image.repository }}
{{- with .Values.image.tag | default .Chart.AppVersion }}:{{ . }}{{ end }}
{{- with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{- /* How the watched namespaces are given: all, names or patterns. */}}
{{- define "shopoperator-operator.watchScope" -}}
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
