{{- $name := include "manager.name" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name | quote }}
  labels: {{- include "manager.labels" . | nindent 4 }}
data:
  kubernetes.json: {{ include "manager.config" . | quote }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name | quote }}
  labels: {{- include "manager.labels" . | nindent 4 }}
spec:
  selector: {{- include "manager.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 9650}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  labels: {{- include "manager.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name | quote }}
  replicas: 1
  # Otherwise an upgrade does not replace a pod that fails to start.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "manager.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "manager.selector" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "manager.config" . | sha256sum | quote }}
    spec:
      serviceAccountName: {{ $name | quote }}
      enableServiceLinks: false
      # The manager has no shutdown procedure.
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.manager.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.manager.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: manager
          image: {{ include "manager.image" (list . .Values.managerImage) | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          workingDir: /var/lib/millrace/manager
          command: [sh, -ec]
          # The links let the operator's files change with their Secret.
          args:
            - |
              for name in broker.properties application-environment.properties; do
                ln -sf "/etc/millrace/settings/$name" .
              done
              for name in secrets certificate-authorities; do
                ln -sfn /etc/millrace/settings "$name"
              done
              if [ -e /etc/millrace/settings/master-keys ]; then
                ln -sf /etc/millrace/settings/master-keys .
              fi
              case $POD_IP in
                *:*) all='[::]' ;;
                *) all=0.0.0.0 ;;
              esac
              exec millrace manager --listen "$all:9650" --keys /etc/millrace/keys/access-keys.json \
                --tls-keystore /etc/millrace/tls/tls-combined.pem
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- $own := dict "MILLRACE_MANAGER_DIR" "/var/lib/millrace/manager" "MILLRACE_MANAGER_KUBERNETES" "/etc/millrace/config/kubernetes.json" }}
            {{- range $variable, $value := merge $own (.Values.manager.env | default dict) }}
            - {name: {{ $variable | quote }}, value: {{ include "manager.literal" $value }} }
            {{- end }}
          {{- with .Values.manager.environmentSecret }}
          envFrom:
            - secretRef: {name: {{ . | quote }} }
          {{- end }}
          ports:
            - {name: api, containerPort: 9650}
          readinessProbe:
            tcpSocket: {port: api}
            periodSeconds: 2
          resources: {{- toYaml .Values.manager.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/millrace/manager}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/millrace/config}
            - {name: keys, mountPath: /etc/millrace/keys}
            - {name: tls, mountPath: /etc/millrace/tls}
            {{- range $at, $secret := .Values.manager.secrets }}
            - {name: secret-{{ $at }}, mountPath: {{ printf "/etc/millrace/secrets/%s" $secret | quote }} }
            {{- end }}
            {{- if .Values.manager.settingsSecret }}
            - {name: settings, mountPath: /etc/millrace/settings}
            {{- end }}
            {{- if .Values.filesSecret }}
            - {name: files, mountPath: /etc/millrace/files}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: config
          configMap: {name: {{ $name | quote }} }
        {{- $secrets := dict "keys" (include "manager.keysSecret" .) "tls" (include "manager.tlsSecret" .)
          "settings" .Values.manager.settingsSecret "files" .Values.filesSecret }}
        {{- range $at, $secret := .Values.manager.secrets }}
        {{- $_ := set $secrets (printf "secret-%d" $at) $secret }}
        {{- end }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.manager.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.manager.storage.size }}
