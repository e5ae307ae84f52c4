{{- /* Hooks that refuse a change unless the first pods may stop. Each later pod waits for its predecessor's readiness. */ -}}
{{- if include "millrace.isConnected" . }}
{{- /* This manifest is applied at an unknown time, so it depends on no lookup. */}}
{{ include "millrace.stopCheck" (dict "root" . "hook" "pre-rollback" "roles" (list "brokers" "controllers")) }}
{{- if .Release.IsUpgrade }}
{{- $restarted := list }}
{{- range $role := list "brokers" "controllers" }}
{{- $existing := lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" (include "millrace.name" $) $role) }}
{{- $pod := include "millrace.pod" (set (include (printf "millrace.%s" $role) $ | fromJson) "root" $) }}
{{- if ne (dig "metadata" "annotations" "millrace/pod-checksum" "" $existing) (sha256sum $pod) }}
{{- $restarted = append $restarted $role }}
{{- end }}
{{- end }}
{{- /* The StatefulSet is absent while its volumes grow. */}}
{{- $brokers := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-brokers" (include "millrace.name" .)) }}
{{- $mayShrink := or (not $brokers) (gt (dig "spec" "replicas" 0 $brokers | int) (int .Values.brokers.replicas)) }}
{{- $isServing := dig "status" "readyReplicas" 0 $brokers }}
{{- if or $mayShrink (and $restarted $isServing) }}
---
{{ include "millrace.stopCheck" (dict "root" . "hook" "pre-upgrade" "roles" $restarted) }}
{{- end }}
{{- end }}
{{- end }}
