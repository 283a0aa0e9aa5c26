{{- if .Values.tokens.keys }}
{{- $json := trimPrefix "\ufeff" .Values.tokens.keys }}
{{- $keys := get (fromJson $json) "keys" }}
{{- if not (and (kindIs "slice" $keys) $keys) }}
{{- fail "tokens.keys must be a JSON Web Key Set in UTF-8, with at least one key. To pass a file, use --set-file tokens.keys=FILE" }}
{{- /* `helm lint` only logs the message above. An error makes it fail too. */}}
{{- mustFirst "invalid tokens.keys" }}
{{- end }}
{{- $account := printf "system:serviceaccount:%s:%s" .Release.Namespace .Release.Name }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-tokens
  labels: {{- include "gossip.labels" . | nindent 4 }}
data:
  keys.json: {{ toJson $json }}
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
