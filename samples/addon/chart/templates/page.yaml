{{- if .Values.title }}
apiVersion: site.example.org/v1
kind: Page
metadata:
  name: {{ .Release.Name | quote }}
spec:
  title: {{ .Values.title | toJson }}
{{- end }}
