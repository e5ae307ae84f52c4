{{- /* Hooks that refuse a change unless the first pods may stop. Each later pod waits for its predecessor's readiness. */ -}}
{{- if include "millrace.isConnected" . }}
{{- $name := include "millrace.name" . }}
{{- $checksums := dict }}
{{- range $role := list "brokers" "controllers" }}
{{- $_ := set $checksums $role (include "millrace.pod" (set (include (printf "millrace.%s" $role) $ | fromJson) "root" $) | sha256sum) }}
{{- end }}
{{- $pods := printf "%s %s" $checksums.brokers $checksums.controllers }}
# Tells the hooks of other revisions what runs.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-revision
  labels: {{- include "millrace.labels" . | nindent 4 }}
data:
  pods: {{ $pods | quote }}
---
{{- /* This manifest is applied at an unknown time, so it depends on no lookup. */}}
{{ include "millrace.stopCheck" (dict "root" . "hook" "pre-rollback" "roles" (list "brokers" "controllers") "pods" $pods) }}
{{- if .Release.IsUpgrade }}
{{- $restarted := list }}
{{- range $role, $checksum := $checksums }}
{{- /* A StatefulSet is absent while its volumes grow. */}}
{{- $running := dig "data" "pods" "" (lookup "v1" "ConfigMap" $.Release.Namespace (printf "%s-revision" $name)) }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" $name $role) }}
{{- $running = dig "metadata" "annotations" "millrace/pod-checksum" "" . }}
{{- end }}
{{- if not (contains $checksum $running) }}
{{- $restarted = append $restarted $role }}
{{- end }}
{{- end }}
{{- $brokers := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-brokers" $name) }}
{{- $mayShrink := gt (dig "spec" "replicas" 0 $brokers | int) (int .Values.brokers.replicas) }}
{{- if not $brokers }}
{{- $mayShrink = lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-brokers-%d" $name (int .Values.brokers.replicas)) }}
{{- end }}
{{- $isServing := or (not $brokers) (dig "status" "readyReplicas" 0 $brokers) }}
{{- if or $mayShrink (and $restarted $isServing) }}
---
{{ include "millrace.stopCheck" (dict "root" . "hook" "pre-upgrade" "roles" $restarted) }}
{{- end }}
{{- end }}
{{- end }}
