{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $founders := dig "metadata" "annotations" "gossip-rs/founders" (toString .Values.replicas) $installed }}
{{- if ne $founders (toString .Values.replicas) }}
{{- fail (printf "replicas must stay %s. To resize the cluster, restore a backup into a new release" $founders) }}
{{- end }}
{{- if gt (len .Release.Name) 40 }}
{{- fail "the release name may have at most 40 characters" }}
{{- end }}
{{- /* Kubernetes accepts only strings as annotations. */}}
{{- $annotations := dict }}
{{- range $name, $value := .Values.podAnnotations }}
{{- $_ := set $annotations $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- $resources := deepCopy (.Values.resources | default dict) }}
{{- $memoryLimit := include "gossip.defaultMemoryLimit" . }}
{{- if $memoryLimit }}
{{- $_ := set $resources "limits" (set ($resources.limits | default dict) "memory" $memoryLimit) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "gossip.labels" . | nindent 4 }}
  annotations:
    gossip-rs/founders: {{ .Values.replicas | quote }}
    {{- with $memoryLimit }}
    gossip-rs/memory-limit: {{ quote . }}
    {{- end }}
    gossip-rs/values: {{ include "gossip.valuesHash" . | quote }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  # No founder is ready until all have started.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  # With Parallel, a rolling update stops a healthy node even while another is down. The Job in rollout.yaml replaces the pods.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: {{- include "gossip.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "gossip.selector" . | nindent 8 }}
      annotations: {{ toJson $annotations }}
    spec:
      {{- include "gossip.pod" . | nindent 6 }}
      {{- if .Values.tokens.fromCluster }}
      serviceAccountName: {{ .Release.Name }}-node
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "gossip.selector" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ toJson $term }} }]
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq (.Values.zoneSpread | default "preferred") "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{- include "gossip.selector" . | nindent 14 }}
      containers:
        - name: node
          {{- include "gossip.container" . | nindent 10 }}
          {{- if .Values.maintenance }}
          args: [sleep, infinity]
          {{- else }}
          args: [gossip-worker]
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
          # Passes without a majority too, because a restart would not help then.
          livenessProbe:
            httpGet: { path: /live, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          {{- end }}
          ports:
            - { name: grpc, containerPort: 7001 }
            - { name: http, containerPort: 7080 }
            - { name: metrics, containerPort: 9100 }
          resources: {{ toJson $resources }}
          env:
            - { name: GOSSIP_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: GOSSIP_PEERS, value: {{ include "gossip.peers" . | quote }} }
            {{- if gt (int .Values.replicas) 1 }}
            # A node that lost its volume waits for `gossipctl replace`, and then rejoins through these addresses.
            - { name: GOSSIP_JOIN, value: {{ include "gossip.endpoints" . | quote }} }
            {{- end }}
            # A subfolder, because a volume's root may contain lost+found.
            - { name: GOSSIP_DATA, value: /var/lib/gossip/data }
            {{- $env := dict "GOSSIP_LISTEN" "0.0.0.0:7001" "GOSSIP_HTTP_LISTEN" "0.0.0.0:7080" "GOSSIP_METRICS_LISTEN" "0.0.0.0:9100" }}
            {{- /* Nodes with TLS would reject GOSSIP_INSECURE, so only the value `insecure` sets it. */}}
            {{- range $name, $value := omit (mergeOverwrite $env .Values.env) "GOSSIP_INSECURE" }}
            {{- /* toJson keeps a large number from becoming 1e+06. */}}
            - { name: {{ $name | quote }}, value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }} }
            {{- end }}
            {{- if .Values.insecure }}
            - { name: GOSSIP_INSECURE, value: "true" }
            {{- else }}
            - { name: GOSSIP_TLS_CA, value: /etc/gossip/tls/ca.crt }
            - { name: GOSSIP_TLS_CERT, value: /etc/gossip/tls/tls.crt }
            - { name: GOSSIP_TLS_KEY, value: /etc/gossip/tls/tls.key }
            {{- end }}
            {{- if include "gossip.hasTokens" . }}
            {{- if .Values.tokens.fromCluster }}
            - { name: GOSSIP_TOKEN_KEYS, value: "https://kubernetes.default.svc/openid/v1/jwks" }
            - { name: GOSSIP_TOKEN_KEYS_CA, value: /etc/gossip/api/ca.crt }
            - { name: GOSSIP_TOKEN_KEYS_BEARER, value: /etc/gossip/api/token }
            {{- else }}
            - { name: GOSSIP_TOKEN_KEYS, value: {{ .Values.tokens.url | default "/etc/gossip/tokens/keys.json" | quote }} }
            {{- end }}
            {{- if .Values.tokens.ca }}
            - { name: GOSSIP_TOKEN_KEYS_CA, value: /etc/gossip/tokens/ca.crt }
            {{- end }}
            - { name: GOSSIP_TOKEN_AUDIENCE, value: {{ .Values.tokens.audience | quote }} }
            {{- with .Values.tokens.issuer }}
            - { name: GOSSIP_TOKEN_ISSUER, value: {{ quote . }} }
            {{- end }}
            - { name: GOSSIP_GRANTS, value: /etc/gossip/tokens/grants }
            {{- end }}
          # Without subPath, so that renewed files reach running nodes.
          volumeMounts:
            - { name: data, mountPath: /var/lib/gossip }
            - { name: tmp, mountPath: /tmp }
            {{- if not .Values.insecure }}
            - { name: tls, mountPath: /etc/gossip/tls, readOnly: true }
            {{- end }}
            {{- if include "gossip.hasTokens" . }}
            - { name: tokens, mountPath: /etc/gossip/tokens, readOnly: true }
            {{- end }}
            {{- if .Values.tokens.fromCluster }}
            - { name: api, mountPath: /etc/gossip/api, readOnly: true }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- if not .Values.insecure }}
        - name: tls
          secret:
            secretName: {{ include "gossip.tlsSecret" . | quote }}
            defaultMode: 0440
            {{- if include "gossip.createsCerts" . }}
            items: {{ include "gossip.certItems" "node" }}
            {{- end }}
        {{- end }}
        {{- if include "gossip.hasTokens" . }}
        - { name: tokens, configMap: { name: {{ .Release.Name }}-tokens } }
        {{- end }}
        {{- if .Values.tokens.fromCluster }}
        {{- include "gossip.apiVolume" . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size | quote }} }
