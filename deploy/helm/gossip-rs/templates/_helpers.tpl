{{- define "gossip.selector" -}}
app.kubernetes.io/name: gossip-rs
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end }}

{{- define "gossip.labels" -}}
app.kubernetes.io/name: gossip-rs
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* NAME=HOST:PORT of every node. */}}
{{- define "gossip.peers" -}}
{{- range $index := until (int .Values.replicas) -}}
{{- $pod := printf "%s-%d" $.Release.Name $index -}}
{{ if $index }},{{ end }}{{ $pod }}={{ $pod }}.{{ $.Release.Name }}.{{ $.Release.Namespace }}.svc:7001
{{- end -}}
{{- end }}

{{- define "gossip.endpoints" -}}
{{ regexReplaceAll "[^,=]+=" (include "gossip.peers" .) "" }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "gossip.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "gossip.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* A client's variables. They refer to the volumes of "gossip.clientVolumes". */}}
{{- define "gossip.clientEnv" -}}
- { name: GOSSIP_ENDPOINTS, value: {{ include "gossip.endpoints" . | quote }} }
- { name: GOSSIP_TIMEOUT, value: 60s }
{{- if .Values.tls.secretName }}
- { name: GOSSIP_TLS_CA, value: /etc/gossip/client/ca.crt }
{{- if .Values.tokens.keys }}
- { name: GOSSIP_TOKEN_FILE, value: /etc/gossip/client/token }
{{- else }}
- { name: GOSSIP_TLS_CERT, value: /etc/gossip/client/tls.crt }
- { name: GOSSIP_TLS_KEY, value: /etc/gossip/client/tls.key }
{{- end }}
{{- end }}
{{- end }}

{{- define "gossip.clientMounts" -}}
- { name: tmp, mountPath: /tmp }
{{- if .Values.tls.secretName }}
- { name: client, mountPath: /etc/gossip/client, readOnly: true }
{{- end }}
{{- end }}

{{- define "gossip.clientVolumes" -}}
- { name: tmp, emptyDir: {} }
{{- if .Values.tls.secretName }}
- name: client
  projected:
    defaultMode: 0440
    sources:
      {{- if .Values.tokens.keys }}
      # Only the CA, never the nodes' key.
      - secret: { name: {{ .Values.tls.secretName | quote }}, items: [{ key: ca.crt, path: ca.crt }] }
      - serviceAccountToken: { audience: {{ .Values.tokens.audience | quote }}, expirationSeconds: 3600, path: token }
      {{- else }}
      - secret: { name: {{ .Values.tls.clientSecretName | quote }} }
      {{- end }}
{{- end }}
{{- end }}
