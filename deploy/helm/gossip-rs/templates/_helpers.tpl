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

{{/* Non-empty if this installation starts a lone founder. Several founders need no `gossipctl init`. */}}
{{- define "gossip.needsInit" -}}
{{ if and .Release.IsInstall (eq (int .Values.replicas) 1) (not .Values.maintenance) }}yes{{ end }}
{{- end }}

{{/* Non-empty if the nodes accept tokens. */}}
{{- define "gossip.hasTokens" -}}
{{ if or .Values.tokens.keys .Values.tokens.url .Values.tokens.fromCluster }}yes{{ end }}
{{- end }}

{{/* A client's variables. They refer to the volumes of "gossip.clientVolumes". */}}
{{- define "gossip.clientEnv" -}}
- { name: GOSSIP_ENDPOINTS, value: {{ include "gossip.endpoints" . | quote }} }
- { name: GOSSIP_TIMEOUT, value: 60s }
{{- if not .Values.insecure }}
- { name: GOSSIP_TLS_CA, value: /etc/gossip/client/ca.crt }
{{- if include "gossip.hasTokens" . }}
- { name: GOSSIP_TOKEN_FILE, value: /etc/gossip/client/token }
{{- else }}
- { name: GOSSIP_TLS_CERT, value: /etc/gossip/client/tls.crt }
- { name: GOSSIP_TLS_KEY, value: /etc/gossip/client/tls.key }
{{- end }}
{{- end }}
{{- end }}

{{- define "gossip.clientMounts" -}}
- { name: tmp, mountPath: /tmp }
{{- if not .Values.insecure }}
- { name: client, mountPath: /etc/gossip/client, readOnly: true }
{{- end }}
{{- end }}

{{- define "gossip.clientVolumes" -}}
- { name: tmp, emptyDir: {} }
{{- if not .Values.insecure }}
- name: client
  projected:
    defaultMode: 0440
    sources:
      {{- if include "gossip.hasTokens" . }}
      # Only the CA, never the nodes' key.
      - secret: { name: {{ include "gossip.tlsSecret" . | quote }}, items: [{ key: ca.crt, path: ca.crt }] }
      - serviceAccountToken: { audience: {{ .Values.tokens.audience | quote }}, expirationSeconds: 3600, path: token }
      {{- else if include "gossip.createsCerts" . }}
      - secret: { name: {{ include "gossip.tlsSecret" . | quote }}, items: {{ include "gossip.certItems" "operator" }} }
      {{- else }}
      - secret: { name: {{ .Values.tls.clientSecretName | quote }} }
      {{- end }}
{{- end }}
{{- end }}

{{/* Non-empty unless rollout.enabled is false. `helm upgrade --reuse-values` omits values that the installed chart lacked. */}}
{{- define "gossip.rollsOut" -}}
{{ if dig "enabled" true (.Values.rollout | default dict) }}yes{{ end }}
{{- end }}

{{/* Lets a rollout Job notice that a later upgrade has changed the release. */}}
{{- define "gossip.valuesHash" -}}
{{ list .Chart.Version .Values | toJson | sha256sum | trunc 16 }}
{{- end }}

{{/* For containers that do almost nothing. A namespace with a quota rejects pods without these fields. */}}
{{- define "gossip.smallResources" -}}
resources:
  requests: { cpu: 50m, memory: 32Mi }
  limits: { cpu: 500m, memory: 128Mi }
{{- end }}

{{/* A service account with a role. Takes root, name and rules. */}}
{{- define "gossip.account" -}}
{{- $labels := include "gossip.labels" .root | fromYaml }}
{{- $metadata := dict "name" .name "labels" $labels | toJson -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules: {{ toJson .rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .name }} }
subjects: [{ kind: ServiceAccount, name: {{ .name }}, namespace: {{ .root.Release.Namespace | quote }} }]
{{- end }}

{{/* The arguments of a container that runs files/NAME.sh. Takes root and name. */}}
{{- define "gossip.script" -}}
{{- $script := print (.root.Files.Get "files/api.sh") (.root.Files.Get (printf "files/%s.sh" .name)) -}}
{{ list "bash" "-c" (replace "\r" "" $script) .name | toJson }}
{{- end }}

{{/* A hook that runs files/rollout.sh. Takes root and name (also of its service account). */}}
{{- define "gossip.rolloutJob" -}}
{{- $root := .root -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .name }}
  labels: {{- include "gossip.labels" $root | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      {{- include "gossip.pod" $root | nindent 6 }}
      serviceAccountName: {{ .name }}
      restartPolicy: Never
      containers:
        # It uses the nodes' new image, so an image that cannot start replaces no node.
        - name: rollout
          {{- include "gossip.container" $root | nindent 10 }}
          {{- include "gossip.smallResources" $root | nindent 10 }}
          args: {{ include "gossip.script" (dict "root" $root "name" "rollout") }}
          env:
            - { name: NAMESPACE, value: {{ $root.Release.Namespace | quote }} }
            - { name: STATEFUL_SET, value: {{ $root.Release.Name | quote }} }
            - { name: REPLICAS, value: {{ $root.Values.replicas | quote }} }
            - { name: VALUES_HASH, value: {{ include "gossip.valuesHash" $root | quote }} }
            - { name: CREDENTIALS, value: /etc/gossip/api }
          volumeMounts:
            - { name: api, mountPath: /etc/gossip/api, readOnly: true }
      volumes:
        {{- include "gossip.apiVolume" $root | nindent 8 }}
{{- end }}

{{/* The credentials for the Kubernetes API. */}}
{{- define "gossip.apiVolume" -}}
- name: api
  projected:
    defaultMode: 0440
    sources:
      - serviceAccountToken: { path: token }
      - configMap: { name: kube-root-ca.crt }
{{- end }}

{{/* A pod that binds the backup's claim, and checks that it is writable. */}}
{{- define "gossip.bindBackup" -}}
{{ include "gossip.pod" . }}
serviceAccountName: {{ .Release.Name }}-backup
restartPolicy: Never
containers:
  - name: bind
    {{- include "gossip.container" . | nindent 4 }}
    {{- include "gossip.smallResources" . | nindent 4 }}
    args: [test, -w, /backup]
    volumeMounts:
      - { name: backup, mountPath: /backup }
volumes:
  - { name: backup, persistentVolumeClaim: { claimName: {{ .Release.Name }}-backup } }
{{- end }}
