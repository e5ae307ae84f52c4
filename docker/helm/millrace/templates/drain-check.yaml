{{- /* An upgrade to fewer brokers fails unless those that would stop have no replicas. */ -}}
{{- $name := include "millrace.name" . }}
{{- $leaving := list }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-brokers" $name) }}
{{- $leaving = untilStep (add 100 (int $.Values.brokers.replicas) | int) (add 100 (int .spec.replicas) | int) 1 }}
{{- end }}
{{- if $leaving }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-drain-check
  labels: {{- include "millrace.labels" . | nindent 4 }}
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- include "millrace.podDefaults" (list . .Values.brokers) | nindent 6 }}
      containers:
        - name: check
          {{- include "millrace.containerDefaults" . | nindent 10 }}
          command: [sh, -ec]
          args:
            - |
              brokers=`millrace broker list -o name`
              for id in {{ join " " $leaving }}; do
                echo "$brokers" | grep -qx "$id" || continue
                described=`millrace broker describe "$id"`
                if ! echo "$described" | grep -Eq '^replicas:? +0$'; then
                  echo "broker $id has replicas; run 'millrace broker drain $id' first" >&2
                  exit 1
                fi
              done
          env:
            - {name: MILLRACE_BOOTSTRAP_SERVER, value: "{{ $name }}.{{ .Release.Namespace }}.svc:9092"}
            - {name: MILLRACE_COMMAND_CONFIG, value: /etc/kafka/secrets/admin/admin.properties}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml .Values.controllers.resources | nindent 12 }}
          volumeMounts:
            - {name: tls, mountPath: /etc/kafka/secrets/tls, readOnly: true}
            - {name: admin, mountPath: /etc/kafka/secrets/admin, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: {{ include "millrace.tlsSecret" . }}, defaultMode: 0440}
        - name: admin
          secret: {secretName: {{ include "millrace.adminSecret" . }}, defaultMode: 0440}
{{- end }}
