{{/* Non-empty if the nodes use the chart's own certificates. */}}
{{- define "gossip.createsCerts" -}}
{{ if not (or .Values.insecure .Values.tls.secretName) }}yes{{ end }}
{{- end }}

{{/* The Secret with the nodes' certificate and ca.crt. */}}
{{- define "gossip.tlsSecret" -}}
{{ .Values.tls.secretName | default (printf "%s-certs" .Release.Name) }}
{{- end }}

{{/* Selects the files of "node" or "operator" from the chart's Secret. No pod gets the key of the CA. */}}
{{- define "gossip.certItems" -}}
[{ key: ca.crt, path: ca.crt }, { key: {{ . }}.crt, path: tls.crt }, { key: {{ . }}.key, path: tls.key }]
{{- end }}

{{/* A pod that runs files/certs.sh. */}}
{{- define "gossip.createCerts" -}}
{{ include "gossip.pod" . }}
serviceAccountName: {{ .Release.Name }}-certs
restartPolicy: OnFailure
containers:
  - name: certs
    {{- include "gossip.container" . | nindent 4 }}
    {{- include "gossip.smallResources" . | nindent 4 }}
    args: {{ include "gossip.script" (dict "root" . "name" "certs") }}
    env:
      - { name: NAMESPACE, value: {{ .Release.Namespace | quote }} }
      - { name: SECRET, value: {{ .Release.Name }}-certs }
      - { name: CREDENTIALS, value: /etc/gossip/api }
    volumeMounts:
      - { name: api, mountPath: /etc/gossip/api, readOnly: true }
      - { name: tmp, mountPath: /tmp }
volumes:
  - { name: tmp, emptyDir: { medium: Memory } }
  {{- include "gossip.apiVolume" . | nindent 2 }}
{{- end }}
