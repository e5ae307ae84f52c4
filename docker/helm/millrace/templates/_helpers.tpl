{{- define "millrace.name" -}}
{{ .Release.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "millrace.labels" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* Labels that choose the pods of a role: (list $ "controllers") */}}
{{- define "millrace.pods" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* Domain of the pods of a role. */}}
{{- define "millrace.domain" -}}
{{- $root := index . 0 -}}
{{ include "millrace.name" $root }}-{{ index . 1 }}.{{ $root.Release.Namespace }}.svc.{{ $root.Values.clusterDomain }}
{{- end }}

{{- define "millrace.voters" -}}
{{- $voters := list -}}
{{- range $id := until (int .Values.controllers.replicas) -}}
{{- $voters = append $voters (printf "%d@%s-controllers-%d.%s:9093" $id (include "millrace.name" $) $id (include "millrace.domain" (list $ "controllers"))) -}}
{{- end -}}
{{ join "," $voters }}
{{- end }}

{{/* The variable of a setting: log.dirs is KAFKA_LOG_DIRS. */}}
{{- define "millrace.variable" -}}
KAFKA_{{ . | replace "_" "__" | replace "-" "___" | replace "." "_" | upper }}
{{- end }}

{{- define "millrace.tlsSecret" -}}
{{ .Values.tls.secret | default (printf "%s-tls" (include "millrace.name" .)) }}
{{- end }}

{{- define "millrace.adminSecret" -}}
{{ .Values.admin.secret | default (printf "%s-admin" (include "millrace.name" .)) }}
{{- end }}

{{/* What all pods share: (list $ .Values.brokers) */}}
{{- define "millrace.podDefaults" -}}
{{- $root := index . 0 -}}
{{- $values := index . 1 -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with $root.Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "millrace.containerDefaults" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "millrace.value" (.Values.image.tag | default .Chart.AppVersion)) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The service and the pods of a role: (dict "root" $ "role" "brokers" "first" 100 "settings" … "arguments" "…") */}}
{{- define "millrace.nodes" -}}
{{- $root := .root -}}
{{- $role := .role -}}
{{- $values := index $root.Values $role -}}
{{- $name := printf "%s-%s" (include "millrace.name" $root) $role -}}
{{- $pod := include "millrace.pod" . -}}
{{- include "millrace.guardStorage" (list $root $role) -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "millrace.labels" $root | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "millrace.pods" (list $root $role) | nindent 4 }}
  ports: {{- toYaml .ports | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "millrace.labels" $root | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "millrace.pods" (list $root $role) | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "millrace.labels" $root | nindent 4 }}
  annotations: {millrace/pod-checksum: {{ sha256sum $pod | quote }} }
spec:
  serviceName: {{ $name }}
  replicas: {{ $values.replicas }}
  # A quorum forms only when several are there. Updates go one by one all the same.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "millrace.pods" (list $root $role) | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ include "millrace.value" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "millrace.value" $values.storage.size | quote }}
{{- end }}

{{/* A value as Kafka reads it. Helm reads numbers as floats, which it would print with an exponent. */}}
{{- define "millrace.value" -}}
{{- if kindIs "slice" . -}}
{{- range $at, $item := . }}{{ if $at }},{{ end }}{{ include "millrace.value" $item }}{{ end -}}
{{- else if and (kindIs "float64" .) (eq (floor .) .) -}}
{{- /* Java's Long.MAX_VALUE is rounded up. */ -}}
{{- regexReplaceAll "^9223372036854775808$" (printf "%.0f" .) "9223372036854775807" -}}
{{- else -}}
{{- toString . -}}
{{- end -}}
{{- end -}}

{{/* Empty for `helm template`, which sees no cluster. */}}
{{- define "millrace.isConnected" -}}
{{- if .Capabilities.APIVersions.Has "apps/v1/StatefulSet" }}true{{ end -}}
{{- end -}}
