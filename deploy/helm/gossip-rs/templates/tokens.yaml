{{- if include "gossip.hasTokens" . }}
{{- $json := trimPrefix "\ufeff" (.Values.tokens.keys | default "") }}
{{- if .Values.tokens.keys }}
{{- $keys := get (fromJson $json) "keys" }}
{{- if not (and (kindIs "slice" $keys) $keys) }}
{{- fail "tokens.keys must be a JSON Web Key Set in UTF-8, with at least one key. To pass a file, use --set-file tokens.keys=FILE" }}
{{- /* `helm lint` only logs the message above. An error makes it fail too. */}}
{{- mustFirst "invalid tokens.keys" }}
{{- end }}
{{- end }}
{{- if not (or .Values.tokens.keys .Values.tokens.issuer) }}
{{- fail "tokens.issuer is missing: set it to the iss of your tokens. For tokens.fromCluster, see `kubectl get --raw /.well-known/openid-configuration`" }}
{{- end }}
{{- $account := printf "system:serviceaccount:%s:%s" .Release.Namespace .Release.Name }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-tokens
  labels: {{- include "gossip.labels" . | nindent 4 }}
data:
  {{- if $json }}
  keys.json: {{ toJson $json }}
  {{- end }}
  {{- with .Values.tokens.ca }}
  ca.crt: {{ toJson . }}
  {{- end }}
  grants: |
    {{- if include "gossip.needsInit" . }}
    {{ $account }}-init operator
    {{- end }}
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
{{- if .Values.tokens.fromCluster }}
---
# It needs no role, because Kubernetes lets every service account read the keys.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}-node
  labels: {{- include "gossip.labels" . | nindent 4 }}
{{- end }}
