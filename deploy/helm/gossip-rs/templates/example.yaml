{{- if .Values.example.enabled }}
{{- $account := printf "%s-example" .Release.Name }}
{{- /* A Job cannot be changed, so each revision has its own Job and run. */}}
{{- $run := printf "%s-%d" $account (int .Release.Revision) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
---
# Every pod creates the run, which is safe to repeat, and works until all items are done.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $run }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
spec:
  parallelism: {{ .Values.example.pods }}
  template:
    spec:
      {{- include "gossip.pod" . | nindent 6 }}
      serviceAccountName: {{ $account }}
      restartPolicy: OnFailure
      initContainers:
        - name: create
          {{- include "gossip.container" . | nindent 10 }}
          args: [gossipctl, --tenant, example, run, create, {{ $run }}, --ids, {{ .Values.example.ids | quote }}]
          env: {{- include "gossip.clientEnv" . | nindent 12 }}
          volumeMounts: {{- include "gossip.clientMounts" . | nindent 12 }}
      containers:
        - name: work
          {{- include "gossip.container" . | nindent 10 }}
          args: {{ concat (list "gossipctl" "--tenant" "example" "work" $run "-j" "2" "--") .Values.example.command | toJson }}
          env: {{- include "gossip.clientEnv" . | nindent 12 }}
          volumeMounts: {{- include "gossip.clientMounts" . | nindent 12 }}
        # Optional. Its log shows the progress of the whole run.
        - name: progress
          {{- include "gossip.container" . | nindent 10 }}
          args: [gossipctl, --tenant, example, wait, {{ $run }}]
          env: {{- include "gossip.clientEnv" . | nindent 12 }}
          volumeMounts: {{- include "gossip.clientMounts" . | nindent 12 }}
      volumes: {{- include "gossip.clientVolumes" . | nindent 8 }}
{{- end }}
