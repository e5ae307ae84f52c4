{{- if include "millrace.readsNode" . }}
{{- $account := printf "%s-brokers" (include "millrace.name" .) }}
{{- $role := printf "millrace:%s:%s" .Release.Namespace $account }}
{{- /* The user's own account may have the same name. */}}
{{- $existing := and (eq $account (toString .Values.serviceAccount)) (lookup "v1" "ServiceAccount" .Release.Namespace $account) }}
{{- if or (not $existing) (eq .Release.Name (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing)) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role | quote }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role | quote }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role | quote }} }
subjects:
  {{- range list $account (include "millrace.serviceAccount" .) | uniq }}
  - {kind: ServiceAccount, name: {{ . | quote }}, namespace: {{ $.Release.Namespace | quote }} }
  {{- end }}
{{- end }}
