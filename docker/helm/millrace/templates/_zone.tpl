{{/* Kubernetes labels a pod with its zone from version 1.35 on. Before that, an init container reads the node's label. */}}
{{- define "millrace.readsNode" -}}
{{- $reads := and (dig "readNodeZone" true .Values.brokers) (not (include "millrace.predatesRacks" .)) -}}
{{- if and $reads (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}true{{ end -}}
{{- end -}}

{{/* A release from before 0.3.0 has no ClusterRole, and its owner may not be allowed to create one. */}}
{{- define "millrace.predatesRacks" -}}
{{- $service := lookup "v1" "Service" .Release.Namespace (include "millrace.name" .) -}}
{{- $isOld := regexMatch "^0[.][12][.]" (dig "metadata" "labels" "app.kubernetes.io/version" "" $service) -}}
{{- $wasOld := dig "metadata" "annotations" "millrace/predates-racks" "" $service -}}
{{- if and (or $isOld $wasOld) (not .Values.brokers.addRacks) }}true{{ end -}}
{{- end -}}

{{- define "millrace.serviceAccount" -}}
{{ .Values.serviceAccount | default (printf "%s-brokers" (include "millrace.name" .)) }}
{{- end -}}

{{/* Writes /tmp/zone. It needs only the shell and openssl, so it works with the images of earlier releases. */}}
{{- define "millrace.zoneContainer" -}}
name: zone
{{ include "millrace.containerDefaults" . }}
command: [sh, -ec]
args:
  - |
    api=kubernetes.default.svc
    token=`cat /var/run/node-reader/token`
    node=`printf 'GET /api/v1/nodes/%s HTTP/1.0\r\nAuthorization: Bearer %s\r\n\r\n' "$NODE" "$token" |
      openssl s_client -quiet -verify_quiet -verify_return_error -verify_hostname $api \
        -CAfile /var/run/node-reader/ca.crt -connect $api:443` || true
    if ! echo "$node" | head -n 1 | grep -q ' 200 '; then
      echo "failed to read node $NODE: $node" >&2
      exit 1
    fi
    echo "$node" | sed -n 's|.*"topology.kubernetes.io/zone": *"\([^"]*\)".*|\1|p' | head -n 1 > /tmp/zone
    [ -s /tmp/zone ] || echo "node $NODE has no zone, so this broker has no rack" >&2
env:
  - name: NODE
    valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
resources: {{- toYaml .Values.brokers.resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: tmp, mountPath: /tmp}
  - {name: node-reader, mountPath: /var/run/node-reader, readOnly: true}
{{- end -}}

{{- define "millrace.zoneVolume" -}}
name: node-reader
projected:
  sources:
    - serviceAccountToken: {path: token}
    - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
{{- end -}}
