# A worker's REST API has a password, but no TLS.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "manager.name" . }}-workers
  labels: {{- include "manager.labels" . | nindent 4 }}
  # Workers outlive the release.
  annotations: {helm.sh/resource-policy: keep}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/managed-by: millrace-manager, app.kubernetes.io/component: connect-worker}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 8083}]
      from:
        - podSelector:
            matchLabels: {{- include "manager.selector" . | nindent 14 }}
        - podSelector:
            matchLabels: {app.kubernetes.io/managed-by: millrace-manager, app.kubernetes.io/component: connect-worker}
