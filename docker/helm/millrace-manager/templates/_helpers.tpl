{{- define "manager.name" -}}
{{ .Release.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "manager.selector" -}}
app.kubernetes.io/name: millrace-manager
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "manager.labels" -}}
{{ include "manager.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* (list $ .Values.brokerImage) */}}
{{- define "manager.image" -}}
{{ (index . 1).repository }}:{{ (index . 1).tag | default (index . 0).Chart.AppVersion }}
{{- end }}

{{- define "manager.keysSecret" -}}
{{ .Values.manager.keysSecret | default (printf "%s-keys" (include "manager.name" .)) }}
{{- end }}

{{- define "manager.tlsSecret" -}}
{{ .Values.manager.tlsSecret | default (printf "%s-tls" (include "manager.name" .)) }}
{{- end }}

{{/* The file of `millrace manager --kubernetes`. */}}
{{- define "manager.config" -}}
{{- range $subnet, $zone := .Values.subnets }}
{{- if not (has $zone $.Values.zones) }}{{ fail (printf "subnets puts %s into %s; add that to zones" $subnet $zone) }}{{ end }}
{{- end }}
{{- $config := pick .Values "imagePullPolicy" "imagePullSecrets" "clusterDomain" "zones" "subnets" "requireSpreading"
  "nodeSelector" "tolerations" "loadBalancer" }}
{{- $_ := set $config "brokerImage" (include "manager.image" (list . .Values.brokerImage)) }}
{{- $_ := set $config "managerImage" (include "manager.image" (list . .Values.managerImage)) }}
{{- $_ := set $config "startTimeoutSeconds" (int .Values.startTimeoutSeconds) }}
{{- range $key := list "storageClass" "stateUrl" "filesSecret" "brokerServiceAccount" }}
{{- with get $.Values $key }}{{ $_ := set $config $key . }}{{ end }}
{{- end }}
{{- toPrettyJson $config }}
{{- end }}

{{/* A variable's value in YAML. Kubernetes would expand $(NAME), and reduce $$ to $. */}}
{{- define "manager.literal" -}}
{{- regexMatch "[$][$(]" . | ternary (replace "$" "$$" .) . | quote -}}
{{- end -}}
