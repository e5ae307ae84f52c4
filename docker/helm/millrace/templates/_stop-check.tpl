{{/* Fails if a running node and the new pods reject each other's certificates, if a broker that leaves has replicas, or if
the last pods of `roles` may not stop. It has the new pods' image, service account and Secrets, so it also fails if one is
missing: (dict "root" $ "hook" "pre-upgrade" "roles" (list "brokers")) */}}
{{- define "millrace.stopCheck" -}}
{{- $root := .root -}}
{{- $name := include "millrace.name" $root -}}
{{- $isRollback := eq .hook "pre-rollback" -}}
{{- $tls := include "millrace.tlsSecret" $root -}}
{{- /* The upgrade to `trust` creates the second Secret only after this hook. */ -}}
{{- $lacksSecret := and $root.Values.tls.newCa (not $isRollback) (not (lookup "v1" "Secret" $root.Release.Namespace (printf "%s-2" $tls))) -}}
{{- $settings := toJson (list $root.Values.config $root.Values.brokers.config $root.Values.controllers.config $root.Values.env) -}}
{{- $hasOwnStores := regexMatch `(?i)("|KAFKA_|brokers[._]|controller[._])ssl[._](keystore|truststore|endpoint)` $settings -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-drain-check
  labels: {{- include "millrace.labels" $root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- include "millrace.podDefaults" (list $root $root.Values.brokers) | nindent 6 }}
      {{- with $root.Values.serviceAccount }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      containers:
        - name: check
          {{- include "millrace.containerDefaults" $root | nindent 10 }}
          command: [sh, -ec]
          args:
            - |
              {{- if $isRollback }}
              remedy="Helm now refuses upgrades until you roll back to the revision that 'helm history' shows as deployed"
              trap '[ $? = 0 ] || echo "$remedy" >&2' EXIT
              {{- end }}
              {{- if not $hasOwnStores }}

              # Connects as the new pods will. Whether a node that is down matters is decided below.
              handshake() {
                tls=/etc/kafka/secrets/tls
                result=`unset MILLRACE_COMMAND_CONFIG; millrace api-versions -b "$1" --timeout 3 -X security.protocol=SSL \
                  -X ssl.keystore.type=PEM -X ssl.keystore.location=$tls/tls-combined.pem \
                  -X ssl.truststore.type=PEM -X ssl.truststore.location=$tls/ca.crt \
                  -X ssl.endpoint.identification.algorithm= 2>&1` || true
                if echo "$result" | grep -q 'Check ssl.truststore.location'; then
                  echo "$result" >&2
                  echo "the new pods could not connect to $1; for the generated CA, first upgrade with tls.newCa=trust and --wait" >&2
                  exit 1
                fi
              }
              {{- range $role := list "brokers" "controllers" }}
              host={{ $name }}-{{ $role }}-0.{{ include "millrace.domain" (list $root $role) }}
              if openssl x509 -in /etc/kafka/secrets/tls/tls-combined.pem -noout -checkhost $host | grep -q 'NOT match'; then
                echo "the new pods' certificate is not for $host; see tls.secret in values.yaml" >&2
                exit 1
              fi
              {{- end }}
              {{- range $ordinal := until (int $root.Values.controllers.replicas) }}
              handshake {{ $name }}-controllers-{{ $ordinal }}.{{ include "millrace.domain" (list $root "controllers") }}:9093
              {{- end }}
              {{- range $ordinal := until (int $root.Values.brokers.replicas) }}
              handshake {{ $name }}-brokers-{{ $ordinal }}.{{ include "millrace.domain" (list $root "brokers") }}:9094
              {{- end }}
              {{- end }}

              last={{ add 99 (int $root.Values.brokers.replicas) }}
              brokers=`millrace broker list -o name`
              for id in $brokers; do
                [ "$id" -gt $last ] || continue
                described=`millrace broker describe "$id"`
                if ! echo "$described" | grep -Eq '^replicas:? +0$'; then
                  echo "broker $id has replicas; run 'millrace broker drain $id' first" >&2
                  exit 1
                fi
              done
              {{- if $isRollback }}

              # The rollback of a refused upgrade restarts no pod.
              [ "$PODS" != "{{ .pods }}" ] || exit 0
              {{- end }}

              stopping=
              {{- if has "brokers" .roles }}
              # A broker that is being added stops no other before it is ready.
              if echo "$brokers" | grep -qx $last; then stopping=$last; fi
              {{- end }}
              {{- if has "controllers" .roles }}
              stopping="$stopping {{ sub (int $root.Values.controllers.replicas) 1 }}"
              {{- end }}
              [ -n "$stopping" ] || exit 0
              if ! millrace cluster can-stop --help > /dev/null 2>&1; then
                echo "the image is of release 0.3.0 or earlier, and cannot check whether a node may stop" >&2
                exit 0
              fi
              millrace cluster can-stop $stopping --allow-unavoidable --wait 10
          env:
            - {name: MILLRACE_BOOTSTRAP_SERVER, value: "{{ $name }}.{{ $root.Release.Namespace }}.svc:9092"}
            - {name: MILLRACE_COMMAND_CONFIG, value: /etc/kafka/secrets/admin/admin.properties}
            - name: PODS
              valueFrom: {configMapKeyRef: {name: {{ $name }}-revision, key: pods, optional: true}}
          {{- with include "millrace.environmentSecret" $root }}{{ . | nindent 10 }}{{ end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml $root.Values.controllers.resources | nindent 12 }}
          volumeMounts:
            - {name: tls, mountPath: /etc/kafka/secrets/tls, readOnly: true}
            - {name: admin, mountPath: /etc/kafka/secrets/admin, readOnly: true}
            {{- with include "millrace.furtherMounts" $root }}{{ trim . | nindent 12 }}{{ end }}
      volumes:
        {{- if $lacksSecret }}
        - name: tls
          secret: {secretName: {{ $tls | quote }}, defaultMode: 0440}
        {{- else }}
        - {{- include "millrace.tlsVolume" $root | nindent 10 }}
        {{- end }}
        - name: admin
          secret: {secretName: {{ include "millrace.adminSecret" $root | quote }}, defaultMode: 0440}
        {{- with include "millrace.furtherVolumes" $root }}{{ trim . | nindent 8 }}{{ end }}
{{- end }}
