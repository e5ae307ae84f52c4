{{/* The pod of a node. It takes the argument of millrace.nodes. */}}
{{- define "millrace.pod" -}}
{{- $root := .root -}}
{{- $role := .role -}}
{{- $values := index $root.Values $role -}}
{{- $variables := include "millrace.variables" . | fromJson -}}
{{- $readsNode := and (eq $role "brokers") (include "millrace.readsNode" $root) -}}
{{- $ownRack := hasKey $variables "KAFKA_BROKER_RACK" -}}
metadata:
  labels: {{- include "millrace.pods" (list $root $role) | nindent 4 }}
  annotations:
    # What most installations of Prometheus look for.
    prometheus.io/scrape: "true"
    prometheus.io/port: "11001"
    prometheus.io/path: /metrics
    {{- with $root.Values.tls.newCa }}
    millrace/new-ca: {{ . }}
    {{- end }}
spec:
  {{- include "millrace.podDefaults" (list $root $values) | nindent 2 }}
  # Leaders move away before a node stops.
  terminationGracePeriodSeconds: 60
  {{- if or $readsNode $root.Values.serviceAccount }}
  serviceAccountName: {{ include "millrace.serviceAccount" $root | quote }}
  {{- end }}
  {{- if $readsNode }}
  initContainers:
    - {{- include "millrace.zoneContainer" $root | nindent 6 }}
  {{- end }}
  topologySpreadConstraints:
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - maxSkew: 1
      topologyKey: {{ . }}
      whenUnsatisfiable: {{ if $root.Values.requireSpreading }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
      labelSelector:
        matchLabels: {{- include "millrace.pods" (list $root $role) | nindent 10 }}
    {{- end }}
  containers:
    - name: {{ trimSuffix "s" $role }}
      {{- include "millrace.containerDefaults" $root | nindent 6 }}
      command: [sh, -c]
      # The number of the pod makes the id of the node, and its name the host that others use.
      args:
        - >-
          exec /etc/kafka/docker/run KAFKA_NODE_ID=$(({{ .first }} + ${HOSTNAME##*-})) {{ .arguments }}
          {{- if and $readsNode (not $ownRack) }} "KAFKA_BROKER_RACK=`cat /tmp/zone`"{{ end }}
      env:
        {{- range $name, $value := $variables }}
        - name: {{ $name | quote }}
          value: {{ include "millrace.literal" $value }}
        {{- end }}
        {{- if and (eq $role "brokers") (not $ownRack) }}
        - name: KAFKA_BROKER_RACK
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        {{- end }}
      {{- with include "millrace.environmentSecret" $root }}{{ . | nindent 6 }}{{ end }}
      ports:
        {{- range .ports }}
        - {name: {{ .name }}, containerPort: {{ .port }}}
        {{- end }}
      livenessProbe:
        httpGet: {path: /livez, port: http}
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: http}
        periodSeconds: 5
        timeoutSeconds: 5
      resources: {{- toYaml $values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/kafka/data}
        - {name: tls, mountPath: /etc/kafka/secrets/tls, readOnly: true}
        - {name: admin, mountPath: /etc/kafka/secrets/admin, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- with include "millrace.furtherMounts" $root }}{{ trim . | nindent 8 }}{{ end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- if $readsNode }}
    - {{- include "millrace.zoneVolume" $root | nindent 6 }}
    {{- end }}
    - {{- include "millrace.tlsVolume" $root | nindent 6 }}
    - name: admin
      secret: {secretName: {{ include "millrace.adminSecret" $root | quote }}, defaultMode: 0440}
    {{- with include "millrace.furtherVolumes" $root }}{{ trim . | nindent 4 }}{{ end }}
{{- end }}

{{- define "millrace.environmentSecret" -}}
{{- with .Values.environmentSecret -}}
envFrom:
  - secretRef: {name: {{ . | quote }} }
{{- end }}
{{- end }}

{{- define "millrace.furtherMounts" -}}
{{- range $at, $secret := .Values.secrets }}
- {name: secret-{{ $at }}, mountPath: {{ printf "/etc/millrace/secrets/%v" $secret | quote }}, readOnly: true}
{{- end }}
{{- end }}

{{- define "millrace.furtherVolumes" -}}
{{- range $at, $secret := .Values.secrets }}
- name: secret-{{ $at }}
  secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "millrace.tlsVolume" -}}
name: tls
{{- if .Values.tls.newCa }}
{{- $new := printf "%s-tls-2" (include "millrace.name" .) }}
projected:
  defaultMode: 0440
  sources:
    - secret:
        name: {{ $new }}
        items: [{key: ca.crt, path: ca.crt}]
    - secret:
        name: {{ eq .Values.tls.newCa "use" | ternary $new (include "millrace.tlsSecret" .) }}
        items: [{key: tls-combined.pem, path: tls-combined.pem}]
{{- else }}
secret: {secretName: {{ include "millrace.tlsSecret" . | quote }}, defaultMode: 0440}
{{- end }}
{{- end }}
