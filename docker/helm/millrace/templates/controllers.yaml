{{- if not (has (int .Values.controllers.replicas) (list 1 3 5)) }}
{{- fail (printf "controllers.replicas=%v: a quorum has one, three or five controllers" .Values.controllers.replicas) }}
{{- end }}
{{- include "millrace.guardQuorum" . }}
{{ include "millrace.nodes" (set (include "millrace.controllers" . | fromJson) "root" .) }}
