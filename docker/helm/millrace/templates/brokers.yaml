{{ include "millrace.nodes" (set (include "millrace.brokers" . | fromJson) "root" .) }}
---
# Where clients connect first.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "millrace.name" . | quote }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
  annotations: {millrace/predates-racks: {{ include "millrace.predatesRacks" . | quote }} }
spec:
  selector: {{- include "millrace.pods" (list . "brokers") | nindent 4 }}
  ports:
    - {name: clients, port: 9092}
