{{- if .Values.backup.reader }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-backup-reader
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
spec:
  {{- include "gossip.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: reader
      {{- include "gossip.container" . | nindent 6 }}
      {{- include "gossip.smallResources" . | nindent 6 }}
      # It ends by itself, because a backup on another machine cannot mount the volume while it runs.
      args: [sleep, "3600"]
      volumeMounts:
        - { name: backup, mountPath: /backup, readOnly: true }
  volumes:
    - { name: backup, persistentVolumeClaim: { claimName: {{ .Values.backup.claimName | default (printf "%s-backup" .Release.Name) | quote }} } }
{{- end }}
