{{- if include "gossip.createsCerts" . }}
{{- $name := printf "%s-certs" .Release.Name }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if and $installed (not (contains "GOSSIP_TLS_CERT" (toJson $installed.spec))) (not (get .Values.env "GOSSIP_PLAIN")) }}
{{- fail "this release runs without TLS: set insecure=true to keep that, or env.GOSSIP_PLAIN=allow to move to TLS" }}
{{- end }}
# The Job below adds the data, so no upgrade or rollback changes it, and Helm's history contains no key.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
---
{{- $rule := dict "apiGroups" (list "") "resources" (list "secrets") "resourceNames" (list $name) "verbs" (list "get" "patch") }}
{{ include "gossip.account" (dict "root" . "name" $name "rules" (list $rule)) }}
---
# Helm's own functions cannot put a role into a certificate. The other pods wait until the Secret has their files.
{{- $spec := include "gossip.createCerts" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so its name depends on its pod. Each revision runs it again, in case the Secret was deleted.
  name: {{ $name }}-{{ print .Release.Revision $spec | sha256sum | trunc 8 }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
spec:
  template:
    spec: {{- $spec | nindent 6 }}
{{- end }}
