{{- if not (has (int .Values.controllers.replicas) (list 1 3 5)) }}
{{- fail (printf "controllers.replicas=%v: a quorum has one, three or five controllers" .Values.controllers.replicas) }}
{{- end }}
{{- include "millrace.guardQuorum" . }}
{{- $settings := dict
  "listeners" "CONTROLLER://:9093"
  "listener.security.protocol.map" "CONTROLLER:SSL"
  "ssl.client.auth" "required" }}
{{- $ports := list (dict "name" "controller" "port" 9093) (dict "name" "http" "port" 11001) }}
{{ include "millrace.nodes" (dict "root" . "role" "controllers" "first" 0 "settings" $settings "ports" $ports
  "arguments" "--add-scram @/etc/kafka/secrets/admin/admin.scram") }}
