{{- $set := dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" (list .Release.Name) }}
{{- if and (include "gossip.rollsOut" .) (not .Values.maintenance) }}
{{- $name := printf "%s-rollout" .Release.Name }}
{{- $pods := list }}
{{- range until (int .Values.replicas) }}
{{- $pods = append $pods (printf "%s-%d" $.Release.Name .) }}
{{- end }}
{{- $rules := list
  (merge (dict "verbs" (list "get")) $set)
  (dict "apiGroups" (list "") "resources" (list "pods") "resourceNames" $pods "verbs" (list "get" "delete"))
  (dict "apiGroups" (list "") "resources" (list "pods/eviction") "resourceNames" $pods "verbs" (list "create")) }}
---
{{ include "gossip.account" (dict "root" . "name" $name "rules" $rules) }}
---
# It also runs after the installation, because --wait does not wait for a StatefulSet with the strategy OnDelete.
{{ include "gossip.rolloutJob" (dict "root" . "name" $name "hook" "post-install,post-upgrade,post-rollback" "args" list) }}
{{- end }}

{{- /* Earlier charts left the strategy at its default, whose field rollingUpdate a server-side apply cannot remove. */}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if dig "spec" "updateStrategy" "rollingUpdate" nil $installed }}
{{- if not (include "gossip.rollsOut" .) }}
{{- $patch := `{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}` }}
{{- fail (printf "with rollout.enabled=false, first run: kubectl --namespace %s patch statefulset %s --patch '%s'" .Release.Namespace .Release.Name $patch) }}
{{- end }}
{{- $name := printf "%s-on-delete" .Release.Name }}
{{- $annotations := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
---
{{ include "gossip.account" (dict "root" . "name" $name "annotations" $annotations "rules" (list (merge (dict "verbs" (list "patch")) $set))) }}
---
{{ include "gossip.rolloutJob" (dict "root" . "name" $name "hook" "pre-upgrade" "args" (list "on-delete")) }}
{{- end }}
