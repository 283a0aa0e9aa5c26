{{- if and .Values.tokens.keys (not .Values.tls.secretName) }}
{{- fail "tokens.keys needs tls.secretName" }}
{{- else if and .Values.tls.clientSecretName (not .Values.tls.secretName) }}
{{- fail "tls.clientSecretName needs tls.secretName" }}
{{- else if and .Values.tokens.grants (not .Values.tokens.keys) }}
{{- fail "tokens.grants needs tokens.keys" }}
{{- else if .Values.tokens.keys }}
{{- $account := printf "system:serviceaccount:%s:%s" .Release.Namespace .Release.Name }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-tokens
  labels: {{- include "gossip.labels" . | nindent 4 }}
data:
  keys.json: {{ toJson .Values.tokens.keys }}
  grants: |
    {{- if .Values.backup.enabled }}
    {{ $account }}-backup operator
    {{- end }}
    {{- if .Values.example.enabled }}
    {{ $account }}-example operator/example
    {{- end }}
    {{- range $subject, $roles := .Values.tokens.grants }}
    {{ $subject }} {{ join " " $roles }}
    {{- end }}
{{- end }}
