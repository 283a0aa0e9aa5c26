{{- if .Values.backup.enabled }}
{{- $name := printf "%s-backup" .Release.Name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
{{- if not .Values.backup.claimName }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: { storage: {{ .Values.backup.size | quote }} }
---
# With WaitForFirstConsumer, the claim stays Pending until a pod uses it, and `helm install --wait` would fail.
{{- $spec := include "gossip.bindBackup" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so its name depends on its pod.
  name: {{ $name }}-bind-{{ sha256sum $spec | trunc 8 }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
spec:
  template:
    spec: {{- $spec | nindent 6 }}
{{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  suspend: {{ .Values.maintenance }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would block all later backups.
      activeDeadlineSeconds: 3600
      template:
        spec:
          {{- include "gossip.pod" . | nindent 10 }}
          serviceAccountName: {{ $name }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "gossip.container" . | nindent 14 }}
              # Old backups are deleted only after a successful one. The prefix lets releases share a claim.
              args:
                - sh
                - -ec
                - |
                  prefix=/backup/{{ .Release.Name }}.{{ .Release.Namespace }}
                  gossipctl backup "$prefix.`date -u +%Y%m%dT%H%M%SZ`"
                  ls "$prefix".????????T??????Z | head -n -{{ int .Values.backup.keep }} | xargs -r rm
              env: {{- include "gossip.clientEnv" . | nindent 16 }}
              volumeMounts: {{- include "gossip.clientMounts" . | nindent 16 }}
                - { name: backup, mountPath: /backup }
          volumes: {{- include "gossip.clientVolumes" . | nindent 12 }}
            - { name: backup, persistentVolumeClaim: { claimName: {{ .Values.backup.claimName | default $name | quote }} } }
{{- end }}
