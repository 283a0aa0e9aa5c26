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
{{ include "gossip.rolloutJob" (dict "root" . "name" $name) }}
{{- end }}
