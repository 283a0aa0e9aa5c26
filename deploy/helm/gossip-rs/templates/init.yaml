{{- if include "gossip.needsInit" . }}
{{- if and .Values.tls.secretName (not .Values.tls.clientSecretName) (not (include "gossip.hasTokens" .)) }}
{{- fail "with one node and TLS, the installation needs tls.clientSecretName or tokens to run `gossipctl init`" }}
{{- end }}
{{- $name := printf "%s-init" .Release.Name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
---
# It runs only at the installation. A node that loses its volume later must not found an empty cluster.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 3600
  template:
    spec:
      {{- include "gossip.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: OnFailure
      containers:
        - name: init
          {{- include "gossip.container" . | nindent 10 }}
          {{- include "gossip.smallResources" . | nindent 10 }}
          args: [gossipctl, init]
          env: {{- include "gossip.clientEnv" . | nindent 12 }}
          volumeMounts: {{- include "gossip.clientMounts" . | nindent 12 }}
      volumes: {{- include "gossip.clientVolumes" . | nindent 8 }}
{{- end }}
