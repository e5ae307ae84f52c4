{{- /* Generated at the first installation, and kept afterwards. `helm template` cannot see them, so it needs your own. */ -}}
{{- $name := include "manager.name" . }}
{{- if not .Values.manager.keysSecret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "manager.keysSecret" . }}
  labels: {{- include "manager.labels" . | nindent 4 }}
  # Clusters outlive the release, and their IAM clients use these keys.
  annotations: {helm.sh/resource-policy: keep}
data:
  {{- with lookup "v1" "Secret" .Release.Namespace (include "manager.keysSecret" .) }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- $key := dict "UserName" "admin" "AccessKeyId" (printf "MILL%s" (randAlphaNum 16 | upper)) "SecretAccessKey" (randAlphaNum 40) }}
  access-keys.json: {{ dict "AccessKeys" (list $key) | toPrettyJson | b64enc }}
  {{- end }}
{{- end }}
{{- if not .Values.manager.tlsSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "manager.tlsSecret" . }}
  labels: {{- include "manager.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  {{- with lookup "v1" "Secret" .Release.Namespace (include "manager.tlsSecret" .) }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- $authority := genCA (printf "%s-ca" $name) 3650 }}
  {{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
  {{- $hosts := list "localhost" $service (printf "%s.%s" $service .Values.clusterDomain) }}
  {{- $certificate := genSignedCert $name (list "127.0.0.1") $hosts 3650 $authority }}
  ca.crt: {{ $authority.Cert | b64enc }}
  tls-combined.pem: {{ printf "%s%s" $certificate.Key $certificate.Cert | b64enc }}
  {{- end }}
{{- end }}
