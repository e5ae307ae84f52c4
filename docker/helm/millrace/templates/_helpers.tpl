{{- define "millrace.name" -}}
{{ .Release.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "millrace.labels" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* Labels that choose the pods of a role: (list $ "controllers") */}}
{{- define "millrace.pods" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ (index . 0).Release.Name }}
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
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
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
{{- $readsNode := and (eq $role "brokers") (include "millrace.readsNode" $root) -}}
{{- $ownRack := or (hasKey $root.Values.config "broker.rack") (hasKey $values.config "broker.rack") -}}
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
spec:
  serviceName: {{ $name }}
  replicas: {{ $values.replicas }}
  # A quorum forms only when several are there. Updates go one by one all the same.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "millrace.pods" (list $root $role) | nindent 6 }}
  template:
    metadata:
      labels: {{- include "millrace.pods" (list $root $role) | nindent 8 }}
      # What most installations of Prometheus look for.
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "11001", prometheus.io/path: /metrics}
    spec:
      {{- include "millrace.podDefaults" (list $root $values) | nindent 6 }}
      # Leaders move away before a node stops.
      terminationGracePeriodSeconds: 60
      {{- if $readsNode }}
      serviceAccountName: {{ $name }}
      initContainers:
        - {{- include "millrace.zoneContainer" $root | nindent 10 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: {{ if $root.Values.requireSpreading }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
          labelSelector:
            matchLabels: {{- include "millrace.pods" (list $root $role) | nindent 14 }}
        {{- end }}
      containers:
        - name: {{ trimSuffix "s" $role }}
          {{- include "millrace.containerDefaults" $root | nindent 10 }}
          command: [sh, -c]
          # The number of the pod makes the id of the node, and its name the host that others use.
          args:
            - >-
              exec /etc/kafka/docker/run KAFKA_NODE_ID=$(({{ .first }} + ${HOSTNAME##*-})) {{ .arguments }}
              {{- if and $readsNode (not $ownRack) }} "KAFKA_BROKER_RACK=`cat /tmp/zone`"{{ end }}
          env:
            {{- $common := dict
              "process.roles" (trimSuffix "s" $role)
              "controller.quorum.voters" (include "millrace.voters" $root)
              "controller.listener.names" "CONTROLLER"
              "ssl.keystore.type" "PEM"
              "ssl.keystore.location" "/etc/kafka/secrets/tls/tls-combined.pem"
              "ssl.truststore.type" "PEM"
              "ssl.truststore.location" "/etc/kafka/secrets/tls/ca.crt"
              "ssl.principal.mapping.rules" "RULE:^CN=([^,]+).*$/$1/,DEFAULT"
              "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" }}
            {{- $all := mergeOverwrite $common .settings $root.Values.config $values.config }}
            {{- /* The nodes get a principal that no SCRAM user has by accident. Values add to these two settings. */}}
            {{- $nodes := printf "RULE:^CN=%s(,.*)?$/millrace-node@%s/" (include "millrace.name" $root) (include "millrace.name" $root) }}
            {{- $_ := set $all "ssl.principal.mapping.rules" (printf "%s,%s" $nodes (get $all "ssl.principal.mapping.rules")) }}
            {{- $superUsers := list "User:admin" (printf "User:millrace-node@%s" (include "millrace.name" $root)) (get $all "super.users") }}
            {{- $_ := set $all "super.users" ($superUsers | compact | join ";") }}
            {{- range $key, $value := $all }}
            - name: {{ include "millrace.variable" $key }}
              value: {{ include "millrace.value" $value | quote }}
            {{- end }}
            {{- if eq $role "brokers" }}
            - name: KAFKA_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: MILLRACE_BOOTSTRAP_SERVER
              value: "{{ include "millrace.name" $root }}.{{ $root.Release.Namespace }}.svc:9092"
            - name: MILLRACE_COMMAND_CONFIG
              value: /etc/kafka/secrets/admin/admin.properties
            {{- end }}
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
          resources: {{- toYaml $values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: tls, mountPath: /etc/kafka/secrets/tls, readOnly: true}
            - {name: admin, mountPath: /etc/kafka/secrets/admin, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if $readsNode }}
        - {{- include "millrace.zoneVolume" $root | nindent 10 }}
        {{- end }}
        - name: tls
          secret: {secretName: {{ include "millrace.tlsSecret" $root }}, defaultMode: 0440}
        - name: admin
          secret: {secretName: {{ include "millrace.adminSecret" $root }}, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $values.storage.size }}
{{- end }}

{{/* A value as Kafka reads it. Helm reads numbers as floats, which it would print with an exponent. */}}
{{- define "millrace.value" -}}
{{- if kindIs "slice" . -}}
{{- range $at, $item := . }}{{ if $at }},{{ end }}{{ include "millrace.value" $item }}{{ end -}}
{{- else if and (kindIs "float64" .) (eq (floor .) .) -}}
{{- printf "%.0f" . -}}
{{- else -}}
{{- toString . -}}
{{- end -}}
{{- end -}}
